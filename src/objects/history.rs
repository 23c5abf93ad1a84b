//! A [`History`] keeps its items as JSON, so that a call converts only those that it adds or reads.
//!
//! It stores what a deque stores in Python, where `src/python/fogfun/_classes/lazy_deque.py` has the layout.

use std::fmt;
use std::marker::PhantomData;

use fogfun_core::value::json::JSON_LINES_BEGIN;
use fogfun_core::{FunctionError, TypedValue};
use memchr::{memchr, memchr_iter, memrchr};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Error;
use serde_json::value::RawValue;

use crate::Result;
use crate::encoding::{Slot, check_read_back, decode, decode_payload, on_one_line};
use crate::shape::{Shape, ShapeTracer};

/// A history with fewer items is stored on one line.
const LINES_MIN: usize = 32;
const BEGIN: &[u8] = JSON_LINES_BEGIN.as_bytes();
const LINE_END: &[u8] = b",\n";
const END: &[u8] = b"]";

/// A field that keeps the last `N` items. Adding one costs about the same however many it has.
///
/// It reads a stored `Vec` or `VecDeque`, and a deque of Python, and they read it. It can only be a field of
/// its own, so pass [`to_vec`](Self::to_vec) to an output or a message.
pub struct History<T, const N: usize> {
    /// The JSON of each item, followed by [`LINE_END`]. The oldest comes first.
    lines: Vec<u8>,
    len: usize,
    item: PhantomData<fn() -> T>,
}

impl<T: Serialize + DeserializeOwned, const N: usize> History<T, N> {
    /// Adds an item. If the history is full, its oldest item leaves.
    ///
    /// # Errors
    /// If the item could not be read back, as when a number is NaN.
    pub fn push(&mut self, item: T) -> Result {
        let json = serde_json::to_string(&item)
            .and_then(|json| check_read_back::<T>(json.as_bytes()).map(|()| json));
        let json = json.map_err(|error| {
            let text = "a history cannot store this item, probably because a number is NaN or infinite";
            FunctionError::caused_by(text, error).into_terminal()
        })?;
        self.push_json(&json);
        Ok(())
    }

    /// Removes the oldest item, and returns it.
    ///
    /// # Errors
    /// If the stored item does not fit its type.
    pub fn pop_front(&mut self) -> Result<Option<T>> {
        let first = self.first()?;
        self.cut_first();
        Ok(first)
    }

    /// Returns the oldest item.
    ///
    /// # Errors
    /// If the stored item does not fit its type.
    pub fn first(&self) -> Result<Option<T>> {
        self.first_line().map(serde_json::from_slice).transpose().map_err(unreadable)
    }

    /// Returns the newest item.
    ///
    /// # Errors
    /// If the stored item does not fit its type.
    pub fn last(&self) -> Result<Option<T>> {
        self.last_line().map(serde_json::from_slice).transpose().map_err(unreadable)
    }

    /// Returns all items, the oldest first.
    ///
    /// # Errors
    /// If a stored item does not fit its type.
    pub fn to_vec(&self) -> Result<Vec<T>> {
        let mut json = Vec::new();
        self.write_json(&mut json);
        serde_json::from_slice(&json).map_err(unreadable)
    }

    /// Takes stored bytes as they are, if they have this layout and their ends have this type.
    fn from_lines(stored: &[u8]) -> Option<Self> {
        let lines = [stored.strip_prefix(BEGIN)?.strip_suffix(END)?, LINE_END].concat();
        let len = memchr_iter(b'\n', &lines).count();
        let history = Self { lines, len, item: PhantomData };
        let fits = |line: Option<&[u8]>| line.is_some_and(|line| serde_json::from_slice::<T>(line).is_ok());
        (len <= N && fits(history.first_line()) && fits(history.last_line())).then_some(history)
    }

    fn from_items(items: &[impl Serialize]) -> Result<Self, Error> {
        let mut history = Self::default();
        for item in &items[items.len().saturating_sub(N)..] {
            history.push_json(&serde_json::to_string(item)?);
        }
        Ok(history)
    }
}

impl<T, const N: usize> History<T, N> {
    /// The number of items.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has no item.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Removes all items.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    fn push_json(&mut self, json: &str) {
        self.lines.extend_from_slice(on_one_line(json).as_bytes());
        self.lines.extend_from_slice(LINE_END);
        self.len += 1;
        if self.len > N {
            self.cut_first();
        }
    }

    fn cut_first(&mut self) {
        if let Some(line_break) = memchr(b'\n', &self.lines) {
            self.lines.drain(..=line_break);
            self.len -= 1;
        }
    }

    fn first_line(&self) -> Option<&[u8]> {
        self.lines[..=memchr(b'\n', &self.lines)?].strip_suffix(LINE_END)
    }

    fn last_line(&self) -> Option<&[u8]> {
        let lines = self.lines.strip_suffix(LINE_END)?;
        Some(&lines[memrchr(b'\n', lines).map_or(0, |line_break| line_break + 1)..])
    }

    fn write_json(&self, out: &mut Vec<u8>) {
        let items = self.lines.strip_suffix(LINE_END).unwrap_or_default();
        if self.len >= LINES_MIN {
            [BEGIN, items, END].iter().for_each(|part| out.extend_from_slice(part));
            return;
        }

        out.push(b'[');
        out.extend(items.iter().filter(|byte| **byte != b'\n'));
        out.push(b']');
    }
}

impl<T: Serialize + DeserializeOwned + 'static, const N: usize> Slot for History<T, N> {
    fn load(&mut self, typename: &str, bytes: &[u8]) -> Result<(), Error> {
        *self = match Self::from_lines(bytes) {
            Some(history) => history,
            None => {
                decode::<Vec<T>>(typename, bytes)?;
                // The items keep the keys that their type does not read.
                Self::from_items(&decode::<Vec<Box<RawValue>>>(typename, bytes)?)?
            }
        };
        Ok(())
    }

    fn assign_payload(&mut self, payload: &TypedValue, shape: &Shape) -> Result<(), Error> {
        *self = Self::from_items(&decode_payload::<Vec<T>>(payload, shape)?)?;
        Ok(())
    }

    fn write(&self, out: &mut Vec<u8>) -> Result<(), Error> {
        self.write_json(out);
        Ok(())
    }

    /// Each item was checked when it was added.
    fn check(&self, _json: &[u8]) -> Result<(), Error> {
        Ok(())
    }

    fn unknown_keys(&self, json: &[u8]) -> Vec<String> {
        Vec::<T>::new().unknown_keys(json)
    }

    fn shape(&self, tracer: &mut ShapeTracer) -> Shape {
        tracer.shape_of::<Vec<T>>()
    }
}

fn unreadable(error: Error) -> FunctionError {
    let text =
        "a stored item of a history does not fit its type: correct the type, and retry the dead letter";
    FunctionError::caused_by(text, error).into_terminal()
}

// These traits are implemented by hand, because deriving them would require `T` to implement them.
impl<T, const N: usize> Default for History<T, N> {
    fn default() -> Self {
        Self { lines: Vec::new(), len: 0, item: PhantomData }
    }
}

impl<T, const N: usize> Clone for History<T, N> {
    fn clone(&self) -> Self {
        Self { lines: self.lines.clone(), ..*self }
    }
}

impl<T, const N: usize> fmt::Debug for History<T, N> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "[{}]", on_one_line(&String::from_utf8_lossy(&self.lines)).trim_end_matches(','))
    }
}
