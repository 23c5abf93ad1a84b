//! The answers to those records that are questions.
//!
//! Invariants:
//! - Each question gets one answer, in the epoch that deletes its record.
//! - A question whose timeout passes during a request of its sender is answered at once. Its record keeps its
//!   place in the lane until that request ends, and is not sent again.
//! - An answer says `rejected` only if no attempt can have been carried out.

use std::collections::BTreeSet;

use fogfun_core::admin::Counter;
use fogfun_core::connector::WorkerApi;
use fogfun_core::value::Address;
use fogfun_core::value::question::RawAnswer;

use super::outcome::{Cause, Failure, Reply};
use super::record::Record;

/// The sets have the numbers of records that are still in a lane.
pub(super) struct Questions {
    /// The records below this number were stored before the start, so the server may have seen them.
    recovered: u64,
    /// The questions with a failed attempt that the server may have carried out.
    in_doubt: BTreeSet<u64>,
    /// The questions that have their answer, and no stored copy any more.
    ended: BTreeSet<u64>,
    /// The answers for the next flush, each with its asker.
    answers: Vec<(Address, RawAnswer)>,
    late_replies: u64,
}

/// How a record has left its lane.
#[derive(Clone, Copy)]
pub(super) enum End<'a> {
    Taken(Option<&'a Reply>),
    Refused(&'a Failure, Option<&'a Reply>),
    /// No answer of the server has finished the record. The text says what has.
    GivenUp(&'a str),
}

impl Questions {
    pub(super) fn new(recovered: u64) -> Self {
        Self {
            recovered,
            in_doubt: BTreeSet::new(),
            ended: BTreeSet::new(),
            answers: Vec::new(),
            late_replies: 0,
        }
    }

    /// Notes an attempt at a question that will be repeated.
    pub(super) fn on_failure(&mut self, number: u64, failure: &Failure) {
        if failure.cause != Cause::Unreachable && !matches!(failure.status, Some(401 | 403 | 429)) {
            self.in_doubt.insert(number);
        }
    }

    pub(super) fn has_ended(&self, number: u64) -> bool {
        self.ended.contains(&number)
    }

    /// Answers a question whose record must stay in its lane for now. The caller deletes its stored copy.
    pub(super) fn end_early(&mut self, number: u64, record: &Record, reason: &str) {
        self.finish(number, record, End::GivenUp(reason));
        self.ended.insert(number);
    }

    /// Answers a question that leaves its lane. Returns `false` if it has had its answer already.
    pub(super) fn finish(&mut self, number: u64, record: &Record, end: End<'_>) -> bool {
        let is_in_doubt = self.in_doubt.remove(&number) || number < self.recovered;
        if self.ended.remove(&number) {
            self.late_replies += u64::from(!matches!(end, End::GivenUp(_)));
            return false;
        }
        let Some((asker, question)) = record.question() else { unreachable!("the record is a question") };
        let answer = question.answer();
        let (answer, reply) = match end {
            End::Taken(reply) => (answer, reply),
            // A redirect may follow a request that the server has carried out.
            End::Refused(failure, reply) if is_in_doubt || matches!(failure.status, Some(300..=399)) => {
                (answer.unknown(&failure.text), reply)
            }
            End::Refused(failure, reply) => (answer.rejected(&failure.text), reply),
            End::GivenUp(reason) => (answer.unknown(reason), None),
        };
        let answer = match reply {
            Some(Reply { status, body }) => answer.with_response(*status, body),
            None => answer,
        };
        self.answers.push((asker, answer));
        true
    }

    pub(super) fn flush(&mut self, worker: &mut dyn WorkerApi) {
        for (asker, answer) in self.answers.drain(..) {
            worker.functions().answer(asker, &answer);
        }
        for _ in 0..std::mem::take(&mut self.late_replies) {
            worker.count(Counter::AnswersLate);
        }
    }
}
