//! The progress of those records that are questions, and their answers.
//!
//! Invariants:
//! - Each question gets one answer, in the epoch that deletes its record.
//! - The connector does not time out a question whose request is in flight. The shell ends its request at
//!   that time, and reports that, so nothing leaves after the failure.
//! - An answer says `rejected` only if no attempt can have been carried out.
//! - An asker may show a reason to its client. So the answer of an asked function quotes only the failure of
//!   the question's own call, and never that of another question.

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::questions::QuestionEnd;
use fogfun_core::connector::WorkerApi;
use fogfun_core::value::Address;
use fogfun_core::value::credentials::Secret;
use fogfun_core::value::question::RawAnswer;

use super::answer_times::AnswerTimes;
use super::outcome::{FailureCause, RequestFailure, RequestOutcome, RequestReport};
use super::record::QueuedRecord;
use super::reply::Reply;

pub(super) struct OpenQuestions {
    /// The questions that are in a lane, by the numbers of their records.
    open: BTreeMap<u64, QuestionProgress>,
    times: AnswerTimes,
    /// Records below this number were stored before the node started, so the server may have received them
    /// already.
    recovered: u64,
    start: Instant,
    /// The answers that the next flush passes to the worker.
    answers: Vec<FinishedQuestion>,
    last_answer: Option<Instant>,
    /// Until this time, a timeout is blamed on too many concurrent requests.
    crowded_until: Instant,
    /// The asker of the last question that has timed out. Timeouts of a single id do not prove an overload,
    /// because only that id's target may be down.
    last_crowded: Option<Address>,
}

struct QuestionProgress {
    /// When the question entered its sender's queue.
    queued: Instant,
    /// When its request in flight began.
    attempt: Option<Instant>,
    /// Whether the server may have carried out an attempt that has ended.
    is_in_doubt: bool,
    /// Whether the last attempt has failed after the server may have begun to carry it out.
    has_own_failure: bool,
    last_status: Option<u16>,
    /// Whether an attempt timed out while the server answered other requests, which suggests an overload.
    is_crowded: bool,
    /// The path to fetch the answer from, if the server has carried out the request and redirected it.
    see_other: Option<Secret>,
}

struct FinishedQuestion {
    asker: Address,
    answer: RawAnswer,
    meaning: QuestionEnd,
    /// Why the question has failed, for the operator.
    cause: Option<String>,
}

/// How a record left its sender's queue.
#[derive(Clone, Copy)]
pub(super) enum RecordOutcome<'a> {
    Taken(Option<&'a Reply>),
    Refused(&'a RequestFailure, Option<&'a Reply>),
    /// The egress gave up the record before the server accepted or refused it. The text says why.
    GivenUp(&'a str),
    /// The egress gave up a question that other failures held up. Only the operator is told the `cause`.
    HeldUp {
        reason: &'a str,
        cause: &'a str,
    },
    /// Like `HeldUp`, but the failures are errors of the asked function, and may be the question's own.
    Raised {
        reason: &'a str,
        cause: &'a str,
    },
    /// The question waited so long for its turn that it is not sent.
    TooLate,
}

impl OpenQuestions {
    pub(super) fn new(start: Instant, recovered: u64) -> Self {
        Self {
            open: BTreeMap::new(),
            times: AnswerTimes::default(),
            recovered,
            start,
            answers: Vec::new(),
            last_answer: None,
            crowded_until: Instant::MIN,
            last_crowded: None,
        }
    }

    /// Starts tracking a record that was queued for sending, if it is a question.
    pub(super) fn on_queued(&mut self, now: Instant, number: u64, record: &QueuedRecord) {
        if !record.is_question() {
            return;
        }
        // After a restore, a record from the snapshot's backlog may already have been sent.
        let is_older = record.sent.is_some_and(|sent| sent.runtime_ms < self.start.as_millis());
        let is_in_doubt = number < self.recovered || is_older;
        let progress = QuestionProgress {
            queued: now,
            attempt: None,
            is_in_doubt,
            has_own_failure: false,
            last_status: None,
            is_crowded: false,
            see_other: None,
        };
        self.open.insert(number, progress);
    }

    /// Whether a question should fail unsent, because its answer would arrive after `deadline`. False if an
    /// earlier attempt may have had an effect.
    pub(super) fn is_too_late(&self, now: Instant, number: u64, deadline: Instant) -> bool {
        let Some(progress) = self.open.get(&number) else { return false };
        !progress.is_in_doubt && now + self.times.needed(progress.queued) > deadline
    }

    pub(super) fn answer_time(&self) -> Duration {
        self.times.needed(Instant::MIN)
    }

    /// Notes the start of a request. Returns the path to fetch the answer from, if the server redirected an
    /// earlier attempt.
    pub(super) fn on_start(&mut self, now: Instant, number: u64) -> Option<Secret> {
        let progress = self.open.get_mut(&number)?;
        progress.attempt = Some(now);
        progress.see_other.clone()
    }

    pub(super) fn on_attempt_ended(&mut self, now: Instant, number: u64, answered: &RequestReport) {
        let Some(progress) = self.open.get_mut(&number) else { return };
        let began = progress.attempt.take().unwrap_or(now);
        let took = now.saturating_duration_since(began);
        if answered.see_other.is_some() {
            progress.see_other.clone_from(&answered.see_other);
            progress.is_in_doubt = true;
        }
        let RequestOutcome::Failed(failure) = &answered.outcome else {
            self.last_answer = Some(now);
            return self.times.on_answer(now, took);
        };
        progress.is_in_doubt |= failure.may_have_effect;
        progress.has_own_failure = failure.may_have_effect;
        progress.last_status = failure.status.or(progress.last_status);
        // A failure that will be retried says little about how long an answer takes.
        if failure.cause.ends_question() {
            self.times.on_answer(now, took);
        } else if failure.cause == FailureCause::Unanswered {
            self.times.on_no_answer(now, took);
            // Blame the timeout on overload if the server answered another request meanwhile, or was
            // overloaded recently. A server that still works on abandoned requests soon answers none in time.
            if self.last_answer.is_some_and(|at| at > began) || began < self.crowded_until {
                progress.is_crowded = true;
                self.crowded_until = now + CROWDED_FOR;
            }
        }
    }

    /// Creates the answer for a finished record, if the record is a question.
    pub(super) fn finish(&mut self, number: u64, record: &QueuedRecord, end: RecordOutcome<'_>) {
        let Some(progress) = self.open.remove(&number) else { return };
        let Some((asker, question)) = record.question() else { unreachable!("the record is a question") };

        let failed = |reason| {
            let answer = RawAnswer { status: progress.last_status, ..question.answer() };
            let may_have_effect = progress.is_in_doubt || progress.attempt.is_some();
            if may_have_effect { answer.unknown(reason) } else { answer.rejected(reason) }
        };
        let (mut answer, reply) = match end {
            RecordOutcome::Taken(reply) => (question.answer(), reply),
            RecordOutcome::Refused(failure, reply) => (failed(&failure.text), reply),
            RecordOutcome::GivenUp(reason)
            | RecordOutcome::HeldUp { reason, .. }
            | RecordOutcome::Raised { reason, .. } => (failed(reason), None),
            RecordOutcome::TooLate => (failed(TOO_LATE), None),
        };
        if let Some(reply) = reply {
            answer = reply.add_to(answer, question.answer_format.unwrap_or_default());
        }

        let meaning = match end {
            // The service declined this attempt, but an earlier attempt may have taken effect, so the outcome
            // is unknown.
            RecordOutcome::Refused(failure, _) if !failure.may_have_effect && !answer.rejected => {
                QuestionEnd::Unanswered
            }
            RecordOutcome::Refused(failure, _) if failure.is_ordinary_refusal() => {
                if failure.is_of_request() { QuestionEnd::Refused } else { QuestionEnd::Ordinary }
            }
            RecordOutcome::TooLate => QuestionEnd::Overload,
            RecordOutcome::Raised { .. } => QuestionEnd::Raised,
            RecordOutcome::Refused(failure, _) if failure.cause == FailureCause::Raised => {
                QuestionEnd::Raised
            }
            _ if answer.failure.is_none() => QuestionEnd::Ordinary,
            RecordOutcome::Taken(Some(reply)) if reply.is_of_function() => QuestionEnd::Unread,
            _ if progress.is_crowded => match self.last_crowded.replace(asker.clone()) {
                Some(last) if last != asker => QuestionEnd::Crowded,
                _ => QuestionEnd::Unanswered,
            },
            _ => QuestionEnd::Unanswered,
        };

        let cause = match end {
            RecordOutcome::HeldUp { cause, .. } | RecordOutcome::Raised { cause, .. } => {
                Some(cause.to_owned())
            }
            _ => answer.failure.clone(),
        };
        self.answers.push(FinishedQuestion { asker, answer, meaning, cause });
    }

    pub(super) fn flush(&mut self, worker: &mut dyn WorkerApi) {
        for FinishedQuestion { asker, answer, meaning, cause } in self.answers.drain(..) {
            worker.functions().answer(asker, &answer, meaning, cause.as_deref());
        }
    }

    /// Whether the record is a question whose last attempt has failed, and may have reached the server.
    pub(super) fn has_own_failure(&self, number: u64) -> bool {
        self.open.get(&number).is_some_and(|progress| progress.has_own_failure)
    }

    /// Whether the record is a question whose request is in flight.
    pub(super) fn is_at_server(&self, number: u64) -> bool {
        self.open.get(&number).is_some_and(|progress| progress.attempt.is_some())
    }

    pub(super) fn count(&self) -> u64 {
        self.open.len() as u64
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.open.len() * 2 * size_of::<(u64, QuestionProgress)>()
    }
}

const TOO_LATE: &str = "it waited so long in the queue that the answer would arrive too late";
/// How long after an overload further timeouts are blamed on it. Chosen: longer than a typical polling
/// interval.
const CROWDED_FOR: Duration = Duration::from_secs(60);
