//! Questions that carry their continuation in their ticket, so that each needs only one bit of state.
//!
//! In a backlog, the answers wait behind the records of the object that asks, so its open questions would
//! fill its state. The ticket is `SERIES-NUMBER.CONTINUATION`, the last as JSON in Base64, and the answer
//! repeats it. An asked object that replies later stores only [a short form](fogfun_core::admin::carried).
//!
//! The series are the arguments of the open question `carried`.
//!
//! Invariants:
//! - Only the call that clears a question's bit continues it.
//! - Closing a question never enlarges the state. A series ends with its last open question.

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::admin::questions::CARRIED_ENTRY;
use fogfun_core::value::question::CARRIED_BYTES_MAX;
use serde::{Deserialize, Serialize};
use serde_json::value::to_raw_value;

use super::open_questions::{OpenQuestions, StoredQuestion};
use super::owners::FailedCounts;
use crate::Result;

/// Chosen: the bits then make up most of a series, which takes about 190 bytes.
const SERIES_QUESTIONS: usize = 512;
/// Chosen: with its number, a short ticket is then no longer than the ticket of a stored question.
const NAME_BYTES_MAX: usize = 18;

#[derive(Serialize, Deserialize)]
struct QuestionSeries {
    name: String,
    /// How many questions the series has had.
    count: usize,
    /// One bit for each question, as hexadecimal bytes.
    open: String,
}

impl QuestionSeries {
    /// Sets or clears the bit of a question, and returns its former value.
    fn replace_bit(&mut self, number: usize, value: bool) -> Result<bool> {
        let mut bytes = hex::decode(&self.open).map_err(|error| error.to_string())?;
        let Some(byte) = bytes.get_mut(number / 8) else { return Ok(false) };
        let bit = 1 << (number % 8);
        let former = *byte & bit != 0;

        *byte = if value { *byte | bit } else { *byte & !bit };
        self.open = hex::encode(bytes);
        Ok(former)
    }

    fn has_open_questions(&self) -> bool {
        self.open.bytes().any(|digit| digit != b'0')
    }
}

/// Returns `SERIES-NUMBER` for a new question. If it begins a series, that is named after `new_name`.
pub(super) fn open(questions: &mut OpenQuestions, mut new_name: String, others: &str) -> Result<String> {
    let mut all = take(questions)?;
    let mut series = all.pop_if(|last| last.count < SERIES_QUESTIONS).unwrap_or_else(|| {
        new_name.truncate(NAME_BYTES_MAX);
        while all.iter().any(|series| series.name == new_name) || others.contains(&format!("\"{new_name}\""))
        {
            new_name.push('0');
        }
        QuestionSeries { name: new_name, count: 0, open: hex::encode([0; SERIES_QUESTIONS / 8]) }
    });

    let ticket = format!("{}-{}", series.name, series.count);
    series.replace_bit(series.count, true)?;
    series.count += 1;

    all.push(series);
    put(questions, &all)?;
    Ok(ticket)
}

/// Closes the question `SERIES-NUMBER`, and returns whether it was open.
pub(super) fn close(questions: &mut OpenQuestions, ticket: &str) -> Result<bool> {
    let (name, number) = ticket.rsplit_once('-').unwrap_or_default();
    let mut all = take(questions)?;
    let was_open = match all.iter_mut().find(|series| series.name == name) {
        Some(series) => series.replace_bit(number.parse()?, false)?,
        None => false,
    };

    all.retain(QuestionSeries::has_open_questions);
    put(questions, &all)?;
    Ok(was_open)
}

/// Returns the tickets, series and owner in a state `_questions`, and how many questions it had.
pub(crate) fn open_tickets(stored: &[u8]) -> Result<(Vec<String>, usize)> {
    let mut questions = OpenQuestions::parse(stored)?;
    let owner = FailedCounts::take(&mut questions)?.map(|counts| counts.name);
    let all = take(&mut questions)?;
    let count = questions.0.len() + all.iter().map(|series| series.count).sum::<usize>();
    Ok((
        questions.0.into_keys().chain(all.into_iter().map(|series| series.name)).chain(owner).collect(),
        count,
    ))
}

/// Returns the last part of a ticket, unless the continuation is too large.
pub(super) fn encode(question: &StoredQuestion) -> Result<Option<String>> {
    let json = serde_json::to_vec(question)?;
    Ok((json.len() <= CARRIED_BYTES_MAX).then(|| BASE64_STANDARD.encode(json)))
}

/// Reads the last part of a ticket. Returns `None` for that of a stored question, which is a number.
pub(super) fn decode(suffix: &str) -> Option<StoredQuestion> {
    serde_json::from_slice(&BASE64_STANDARD.decode(suffix).ok()?).ok()
}

fn take(questions: &mut OpenQuestions) -> Result<Vec<QuestionSeries>> {
    let entry = questions.0.remove(CARRIED_ENTRY).unwrap_or_default();
    entry.then.args.iter().map(|series| Ok(serde_json::from_str(series.get())?)).collect()
}

fn put(questions: &mut OpenQuestions, all: &[QuestionSeries]) -> Result {
    if all.is_empty() {
        return Ok(());
    }

    let mut entry = StoredQuestion::default();
    entry.then.method = CARRIED_ENTRY.into();
    for series in all {
        entry.then.args.push(to_raw_value(series)?);
    }
    questions.0.insert(CARRIED_ENTRY.to_owned(), entry);
    Ok(())
}
