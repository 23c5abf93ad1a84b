//! A worker's part in questions (requests whose answer a function awaits): it passes answers on, and itself
//! answers a question that would otherwise be refused, dropped, or become a dead letter.
//!
//! Invariants:
//! - The epoch that removes a question also has its answer.
//! - No question of a function is a dead letter, so none can be sent again after its asker has given up.
//! - A question or a request that a member of the cluster may not know reaches no backlog and no outbox.
//!
//! docs/internals/protocols/questions.md has the schedules.

use std::collections::BTreeMap;

use embassy_time::Instant;
use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::questions::{QuestionEnd, QuestionFailure};
use fogfun_core::admin::{AlarmKind, Counter, EventText, FailedQuestions, carried};
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::remote::extension::UndecodedAnswer;
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::Address;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::message::Headers;
use fogfun_core::value::question::{ANSWER_TYPENAME, Question, RawAnswer};
use fogfun_core::watch::RecentOutcomes;

use super::Connectors;
use crate::channels::credit_of;
use crate::delayed::Timers;
use crate::epochs::Urgency;
use crate::io::AddressedEnvelope;
use crate::io::ConnectorIndex;
use crate::outputs::OutputQueue;
use crate::storage::Storage;
use crate::{CONNECTOR_TYPE, InvocationMonitor, Worker};

/// The recent failures of questions (requests whose answer a function awaits), for `status`.
#[derive(Default)]
pub(super) struct QuestionFailures {
    /// One entry per asked egress or function and cause, oldest first.
    recent: Vec<FailedQuestions>,
    /// The current outage of each egress that has one.
    outages: BTreeMap<String, QuestionOutage>,
}

/// A series of unanswered questions, which ends when its last asker gets an answer.
struct QuestionOutage {
    last_asker: Address,
    questions: u64,
}

impl QuestionFailures {
    /// Counts a failed question, in the entry with the same `asked` and `cause` if there is one.
    fn add(&mut self, now: Instant, asked: &str, cause: QuestionFailure, reason: &str, end: QuestionEnd) {
        let earlier = self.recent.extract_if(.., |it| it.asked == asked && it.cause == cause).next();
        if self.recent.len() == FAILURES_MAX {
            self.recent.remove(0);
        }
        self.recent.push(FailedQuestions {
            asked: asked.to_owned(),
            count: earlier.map_or(1, |earlier| earlier.count + 1),
            reason: reason.to_owned(),
            last_ms: now.as_millis(),
            cause,
            is_crowded: end == QuestionEnd::Crowded,
            has_raised: end == QuestionEnd::Raised,
        });
    }

    /// Forgets that questions to `asked` went unanswered, because it has answered one. Other failures are
    /// kept: one answer does not prove that an overload is over, or that the asking function can read
    /// answers.
    fn on_service_works(&mut self, asked: &str) {
        self.recent.retain(|it| it.asked != asked || it.cause != QuestionFailure::Unanswered);
    }
}

impl Connectors {
    #[cold]
    pub(crate) fn note_unanswered(&mut self, now: Instant, asked: &str, reason: &str) {
        self.failures.add(now, asked, QuestionFailure::Unanswered, reason, QuestionEnd::Unanswered);
    }

    /// Forgets an egress's refusals when an outage ends, which an answer to its last unanswered asker shows.
    /// An answer to another id shows nothing, because each id may ask a different device.
    fn watch_outage(&mut self, now: Instant, egress: &str, asker: &Address, end: QuestionEnd) {
        let outages = &mut self.failures.outages;
        if matches!(end, QuestionEnd::Unanswered | QuestionEnd::Crowded | QuestionEnd::Raised) {
            let questions = outages.get(egress).map_or(1, |outage| outage.questions + 1);
            outages.insert(egress.to_owned(), QuestionOutage { last_asker: asker.clone(), questions });
        } else if end == QuestionEnd::Ordinary
            && outages.get(egress).is_some_and(|it| it.last_asker == *asker)
        {
            let was_long = outages.remove(egress).is_some_and(|it| it.questions >= OUTAGE_QUESTIONS_MIN);
            if was_long
                && let Some(index) = self.find(egress)
                && self.slots[index].outcomes.status(now, egress).is_mostly_refused()
            {
                self.slots[index].outcomes = RecentOutcomes::default();
            }
        }
    }

    pub(crate) fn failed_questions(&self) -> Vec<FailedQuestions> {
        self.failures.recent.clone()
    }

    /// Checks that a function may send an `HttpRequest` to this egress.
    #[cold]
    pub(super) fn check_request(&self, index: ConnectorIndex) -> Result<(), &'static str> {
        if !self.slots[index].takes_requests {
            return Err("only an HTTP egress has named placeholders: send the plain value");
        }
        Ok(())
    }

    fn check_question(&self, index: ConnectorIndex, question: &Envelope) -> Result<(), String> {
        let slot = &self.slots[index];
        if !slot.answers_questions {
            let name = slot.config.name();
            return Err(format!("`{name}` gives no answers: it must be an HTTP egress with `answers: true`"));
        }
        Question::for_egress(question.value.bytes()).map_err(|error| error.to_string())?;
        Ok(())
    }

    /// Refuses an operator's command that would make an egress answer open questions during a move to Flink,
    /// because the states of the asking functions are in transit.
    pub(super) fn check_may_answer(&self, index: ConnectorIndex) -> Result<(), String> {
        if self.slots[index].answers_questions && self.phase().closes_ingresses() {
            return Err("the application is moving to Flink: wait until the move is complete".to_owned());
        }
        Ok(())
    }

    /// Reports in the log and in `status` that `asker` could not read a question's answer, or has answered
    /// with a failure at one of its limits.
    #[cold]
    pub(crate) fn report_unread(
        &mut self,
        now: Instant,
        asker: &Address,
        unread: &UndecodedAnswer,
        outputs: &mut OutputQueue,
    ) {
        let UndecodedAnswer { asked, reason, is_own, .. } = unread;
        let (cause, text) = if *is_own {
            outputs.count(Counter::QuestionsFailed);
            (QuestionFailure::Unanswered, format!("could not answer a question: {reason}"))
        } else {
            (QuestionFailure::Unread, describe_unread(asked, reason))
        };
        outputs.event(AlarmKind::QuestionsFailing, EventText::from_address(asker, &text));
        self.failures.add(now, asked, cause, reason, QuestionEnd::Unanswered);
    }
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Passes a function's question to an egress, or answers it with a rejection if the egress cannot take
    /// it. `from` is a key group of this worker.
    #[cold]
    pub(super) fn pass_question(
        &mut self,
        now: Instant,
        index: ConnectorIndex,
        from: KeyGroup,
        mut question: Envelope,
    ) {
        let config = &self.connectors.slots[index].config;
        if let Err(reason) = self.connectors.check_question(index, &question)
            && let Ok(egress) = Address::new(CONNECTOR_TYPE, config.name().as_str())
            && self.reject_question(now, from, &egress, &question, &Failure::new(&reason))
        {
            return;
        }
        // Stamp the question now, so that its timeout counts from here even if it waits for another worker
        // across a downtime.
        if question.time_ms().is_none()
            && let Some(time_ms) = self.monitor.wall_ms()
        {
            Headers::stamp(&mut question.headers, time_ms);
        }
        self.pass_envelope(now, index, from, question, Urgency::Prompt);
    }

    /// Tells the asker that its question to `asked` had no effect. Returns `false`, and does nothing, if the
    /// message is not a question from a function. The asker may pass its answer on to a client, so only
    /// `status` gets the failure's line of code.
    pub(crate) fn reject_question(
        &mut self,
        now: Instant,
        from: KeyGroup,
        asked: &Address,
        message: &Envelope,
        failure: &Failure,
    ) -> bool {
        let Some(asker) = message.caller.as_ref().filter(|it| *it.function_type() != REPLY_TYPE) else {
            return false;
        };
        let Some(question) = Question::from_value(&message.value) else { return false };
        let answer = question.answer().rejected(&failure.cause);
        let addresses = [asked.clone(), asker.clone()];
        let reason = question.answer().rejected(&failure.to_string()).failure;
        self.send_answer(now, from, addresses, &answer, QuestionEnd::Unanswered, reason.as_deref());
        true
    }

    /// `reason` is what `status` reports of a failure.
    pub(crate) fn send_answer(
        &mut self,
        now: Instant,
        from: KeyGroup,
        [asked, asker]: [Address; 2],
        answer: &RawAnswer,
        end: QuestionEnd,
        reason: Option<&str>,
    ) {
        if answer.failure.is_some() {
            self.outputs.count(Counter::QuestionsFailed);
        }
        let is_egress = *asked.function_type() == CONNECTOR_TYPE;
        let name = if is_egress { asked.id() } else { asked.function_type().as_str() };
        if is_egress {
            self.connectors.watch_outage(now, name, &asker, end);
        }
        let cause = match end {
            QuestionEnd::Ordinary | QuestionEnd::Refused => None,
            QuestionEnd::Unanswered | QuestionEnd::Crowded | QuestionEnd::Raised => {
                Some(QuestionFailure::Unanswered)
            }
            QuestionEnd::Overload => Some(QuestionFailure::Overload),
            QuestionEnd::Unread => Some(QuestionFailure::Unread),
        };
        if end == QuestionEnd::Unread
            && let Some(reason) = reason
        {
            let text = describe_unread(name, reason);
            self.outputs.event(AlarmKind::QuestionsFailing, EventText::from_address(&asker, &text));
        }
        match cause.zip(reason) {
            Some((cause, reason)) => self.connectors.failures.add(now, name, cause, reason, end),
            None => self.connectors.failures.on_service_works(name),
        }
        let envelope = Envelope::new(Some(asked), answer.to_value(), None);
        let message = AddressedEnvelope { target: asker, envelope };
        self.epochs.add_dirty(credit_of(&message) as usize);
        self.send(now, from, message);
    }
}

fn describe_unread(asked: &str, reason: &str) -> String {
    format!("could not read an answer from `{asked}`, so the question failed: {reason}")
}

/// Completes an answer from the timer of its question, before the answer enters a mailbox. The timer is on
/// the asker's worker, so any other worker leaves the answer as it is.
///
/// - The answer goes to the class that holds the timer. A question keeps the former type of a renamed asker,
///   because its key depends on that type. The rename has moved the timer to the new type, and the timer is
///   still found, because tokens belong to the id.
/// - A [short ticket](carried) gets its continuation back.
/// - An egress's answer gets the call that asked as its cause.
#[inline]
pub(crate) fn complete_answer(
    message: &mut AddressedEnvelope,
    timers: &mut Timers,
    storage: &Storage<impl BaseRead>,
) {
    if message.envelope.value.typename == ANSWER_TYPENAME {
        complete_from_timer(message, timers, storage);
    }
}

#[cold]
fn complete_from_timer(
    answer: &mut AddressedEnvelope,
    timers: &mut Timers,
    storage: &Storage<impl BaseRead>,
) {
    let Some(token) = carried::timer_token(&answer.envelope.value) else { return };
    let Ok(Some(timer)) = timers.recall(storage.base(), answer.target.id(), &token) else { return };

    if let Some(asker) = timer.sender() {
        answer.target = asker;
    }
    let Some(delayed) = timers.recalled(&timer) else { return };
    answer.envelope.cause = answer.envelope.cause.or(delayed.envelope.cause);
    if let Some(restored) = carried::restored_answer(&answer.envelope.value, &delayed.envelope.value) {
        answer.envelope.value = restored;
    }
}

/// The most entries in the list of failed questions. Chosen: more than `status` can usefully show.
const FAILURES_MAX: usize = 16;
/// The shortest outage whose refusals are forgotten. Chosen: a shorter one cannot raise `mostly-refused` by
/// itself, so the alarm then means that the service fails repeatedly.
const OUTAGE_QUESTIONS_MIN: u64 = 10;
