//! A simulated card processor with its own ledger (the book). It knows nothing of epochs, and may fail to
//! answer.
//!
//! ```text
//! charge(key, cents) ─→ key in the book? ─ yes → the same receipt again
//!                            │ no
//!                            └→ a new line in the book → receipt   (or busy, slow, or the answer is lost)
//! ```
//! - **Invariant.** Each key is charged once, which makes it safe to retry after a lost answer.
//! - The book is an append-only file with one write per line, so it stays correct when the process is killed.

use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use fogfun::{ErrorContext, FunctionError, TypeName, json_value};
use serde::{Deserialize, Serialize};

pub(crate) const CHARGE: TypeName = TypeName::from_static("payment/charge");

/// The duration of a slow call: long enough for a node to die meanwhile.
const SLOW: Duration = Duration::from_millis(600);
const BRISK: Duration = Duration::from_millis(40);

/// What a function asks the processor for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Charge {
    /// Identifies a charge across all its attempts.
    pub(crate) idempotency_key: String,
    pub(crate) cents: i64,
}

json_value!(Charge, "payment/charge");

/// The processor, as the node reaches it.
pub(crate) struct Processor {
    book: PathBuf,
    /// Ignores keys and charges at every call, to show that the example's check detects double charges.
    is_forgetful: bool,
    /// One entry at a time.
    writing: Mutex<()>,
}

/// How a call goes. A retry may go differently.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mood {
    Well,
    Slow,
    /// Nothing is charged.
    Busy,
    /// The card is charged, but the answer is lost.
    AnswerLost,
}

impl Processor {
    /// `PAYMENT_BOOK` says where its book is, `PAYMENT_FORGETFUL=1` that it forgets keys.
    pub(crate) fn from_environment() -> Self {
        let book = std::env::var_os("PAYMENT_BOOK").map_or_else(|| "payment-book".into(), PathBuf::from);
        let is_forgetful = std::env::var("PAYMENT_FORGETFUL").is_ok_and(|value| value == "1");
        Self { book, is_forgetful, writing: Mutex::new(()) }
    }

    /// The operation: charges the key of a [`Charge`] and returns a receipt. Runs on a thread of its own, and
    /// may block it.
    pub(crate) fn run(&self, charge: &Charge) -> Result<String, FunctionError> {
        let mood = self.take_call(charge)?;
        std::thread::sleep(if mood == Mood::Slow { SLOW } else { BRISK });
        if mood == Mood::Busy {
            return Err(FunctionError::new("the processor is busy"));
        }

        self.charge_once(charge)?;
        if mood == Mood::AnswerLost {
            return Err(FunctionError::new("the connection broke"));
        }
        Ok(format!("receipt-{}", charge.idempotency_key))
    }

    /// Records the call and picks its mood from the key and the attempt's number, never the same twice in a
    /// row.
    fn take_call(&self, charge: &Charge) -> Result<Mood, FunctionError> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let line = format!("called {}", charge.idempotency_key);
        let before = self.lines()?.iter().filter(|earlier| **earlier == line).count();
        self.append(&line)?;

        let key: usize = charge.idempotency_key.bytes().map(usize::from).sum();
        Ok(match (key + before) % 5 {
            0 => Mood::Busy,
            1 => Mood::Slow,
            3 => Mood::AnswerLost,
            _ => Mood::Well,
        })
    }

    fn charge_once(&self, charge: &Charge) -> Result<(), FunctionError> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let line = format!("charged {} {}", charge.idempotency_key, charge.cents);
        if !self.is_forgetful && self.lines()?.contains(&line) {
            return Ok(());
        }
        self.append(&line)
    }

    fn lines(&self) -> Result<Vec<String>, FunctionError> {
        match std::fs::read_to_string(&self.book) {
            Ok(text) => Ok(text.lines().map(str::to_owned).collect()),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(FunctionError::caused_by("the book", error)),
        }
    }

    fn append(&self, line: &str) -> Result<(), FunctionError> {
        let mut book = File::options().create(true).append(true).open(&self.book).context("the book")?;
        book.write_all(format!("{line}\n").as_bytes()).context("the book")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Retries until there is a receipt. Returns the numbers of charges in the book.
    fn charged(is_forgetful: bool) -> Vec<usize> {
        let directory = tempfile::tempdir().unwrap();
        let book = directory.path().join("book");
        let processor = Processor { book, is_forgetful, writing: Mutex::new(()) };

        let keys = (0..5).map(|key| key.to_string());
        let mut counts = Vec::new();
        for idempotency_key in keys {
            let charge = Charge { idempotency_key, cents: 5 };
            while processor.run(&charge).is_err() {}
            processor.run(&charge).unwrap_or_default();
            let line = format!("charged {} 5", charge.idempotency_key);
            counts.push(processor.lines().unwrap().iter().filter(|other| **other == line).count());
        }
        counts
    }

    #[test]
    fn a_key_is_charged_once_unless_keys_are_forgotten() {
        assert_eq!(charged(false), [1; 5]);
        assert!(charged(true).iter().any(|count| *count > 1));
    }
}
