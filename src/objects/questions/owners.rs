//! Ties a continuation that has failed to the object that has asked.
//!
//! The entry `failed` of the open questions has the name of the [`Owner`], and counts the messages that are
//! under way or dead letters.
//!
//! Invariants:
//! - A message is counted from the call that sends it until the call in which it succeeds, or hears of its
//!   drop.
//! - An ended object stays while a message that holds it is counted.

use fogfun_core::Context;
use fogfun_core::admin::ended;
use fogfun_core::admin::questions::FAILED_ENTRY;
use fogfun_core::function::owner::Owner;
use serde::{Deserialize, Serialize};
use serde_json::value::to_raw_value;

use super::open_questions::{OpenQuestions, StoredQuestion};
use crate::Result;

#[derive(Serialize, Deserialize)]
pub(super) struct FailedCounts {
    pub(super) name: String,
    holding: usize,
    others: usize,
}

impl FailedCounts {
    pub(super) fn take(questions: &mut OpenQuestions) -> Result<Option<Self>> {
        let entry = questions.0.remove(FAILED_ENTRY).unwrap_or_default();
        Ok(entry.then.args.first().map(|counts| serde_json::from_str(counts.get())).transpose()?)
    }

    fn of_kind(&mut self, holds: bool) -> &mut usize {
        if holds { &mut self.holding } else { &mut self.others }
    }

    fn store(&self, mut questions: OpenQuestions, context: &mut Context<'_>) -> Result {
        if self.holding + self.others > 0 {
            let mut entry = StoredQuestion::default();
            entry.then.method = FAILED_ENTRY.into();
            entry.then.args.push(to_raw_value(self)?);
            questions.0.insert(FAILED_ENTRY.to_owned(), entry);
        }
        questions.store(context)
    }
}

/// Counts a continuation that the call is about to send, and returns its owner.
pub(crate) fn count_failed(
    context: &mut Context<'_>,
    question: &StoredQuestion,
    holds: bool,
) -> Result<Owner> {
    let mut questions = OpenQuestions::load(context)?;
    let mut counts = match FailedCounts::take(&mut questions)? {
        Some(counts) => counts,
        None => FailedCounts { name: new_name(context, question)?, holding: 0, others: 0 },
    };

    *counts.of_kind(holds) += 1;
    counts.store(questions, context)?;
    Ok(Owner { name: counts.name, holds, is_dropped: false })
}

fn new_name(context: &mut Context<'_>, question: &StoredQuestion) -> Result<String> {
    let of_others = context.stored(&ended::STATE.into(), |stored| crc32c::crc32c(&stored.value))?;
    let checksum = crc32c::crc32c_append(of_others.unwrap_or(0), &serde_json::to_vec(question)?);
    Ok(format!("{:x}-{checksum:x}", context.now().timestamp().as_microsecond()))
}

/// Stops counting a failed continuation. Returns whether the call runs on its owner.
pub(crate) fn uncount_failed(context: &mut Context<'_>, owner: &Owner) -> Result<bool> {
    let mut questions = OpenQuestions::load(context)?;
    let Some(mut counts) = FailedCounts::take(&mut questions)?.filter(|it| it.name == owner.name) else {
        return Ok(false);
    };

    let count = counts.of_kind(owner.holds);
    *count = count.saturating_sub(1);
    counts.store(questions, context)?;
    Ok(true)
}

/// What the content of a state `_questions` says that its object waits for.
pub(crate) struct Awaited {
    pub(crate) answers: bool,
    pub(crate) failed_continuations: bool,
}

impl Awaited {
    pub(crate) fn read(stored: &[u8]) -> Result<Self> {
        let mut questions = OpenQuestions::parse(stored)?;
        let counts = FailedCounts::take(&mut questions)?;
        let failed_continuations = counts.is_some_and(|counts| counts.holding > 0);
        Ok(Self { answers: !questions.0.is_empty(), failed_continuations })
    }
}
