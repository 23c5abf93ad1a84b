//! A worker's part in questions: it passes answers on, and itself answers a question that would otherwise be
//! refused, dropped, or become a dead letter.
//!
//! Invariants:
//! - The epoch that removes a question also has its answer.
//! - No question of a function is a dead letter, so none can be sent again after its asker has given up.
//! - While a member of the cluster may not know questions, none reaches a channel, a backlog or an outbox.
//!
//! docs/internals/protocols/questions.md has the schedules.

use embassy_time::Instant;
use fogfun_core::admin::{Counter, FailedQuestions};
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::Address;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::message::{Headers, Message};
use fogfun_core::value::question::{Question, RawAnswer};

use crate::channels::credit_of;
use crate::io::ConnectorIndex;
use crate::{Notes, SESSION_TYPE, Worker};

/// The latest failures for `status`, which would show no other trace of them. The oldest is first.
#[derive(Default)]
pub(super) struct Failures(Vec<FailedQuestions>);

impl Failures {
    /// A service that declines a request works, and so ends its failures as a success does. A path that it
    /// does not know may be a mistake.
    fn note(&mut self, now: Instant, asked: &Address, answer: &RawAnswer) {
        let is_egress = *asked.function_type() == SESSION_TYPE;
        let asked = if is_egress { asked.id() } else { asked.function_type().as_str() };
        let earlier = self.0.extract_if(.., |it| it.asked == asked).next();
        let is_declined = answer.rejected && answer.status.is_some_and(|it| ![404, 410].contains(&it));
        if is_declined {
            return;
        }
        let Some(reason) = answer.failure.clone() else { return };
        if self.0.len() == FAILURES_MAX {
            self.0.remove(0);
        }
        let count = earlier.map_or(1, |earlier| earlier.count + 1);
        self.0.push(FailedQuestions { asked: asked.to_owned(), count, reason, last_ms: now.as_millis() });
    }
}

impl<B: BaseRead, N: Notes> Worker<B, N> {
    pub(crate) fn failed_questions(&self) -> Vec<FailedQuestions> {
        self.connectors.failures.0.clone()
    }

    /// Says whether a member of the cluster may not know questions. Call it before the first `run`.
    pub fn set_has_older_board(&mut self, has_older_board: bool) {
        self.connectors.has_older_board = has_older_board;
    }

    /// Passes a question to an egress, or rejects it. `from` is a group of this worker.
    #[cold]
    pub(super) fn pass_question(
        &mut self,
        now: Instant,
        ConnectorIndex(index): ConnectorIndex,
        from: KeyGroup,
        mut question: Envelope,
    ) {
        let config = &self.connectors.slots[index].config;
        let refusal = if !config.answers_questions() {
            Some(format!(
                "`{}` gives no answers: it must be an HTTP egress with `answers: true`",
                config.name()
            ))
        } else if self.connectors.has_older_board {
            Some(OLDER_BOARD.to_owned())
        } else {
            Question::for_egress(question.value.bytes()).err().map(|error| error.to_string())
        };
        if let Some(reason) = refusal
            && let Ok(egress) = Address::new(SESSION_TYPE, config.name().as_str())
            && self.reject_question(now, from, &egress, &question, &reason)
        {
            return;
        }
        // The timeout counts from here, even if the question waits for a channel through a downtime.
        if question.time_ms().is_none()
            && let Some(time_ms) = self.notes.wall_ms()
        {
            Headers::stamp(&mut question.headers, time_ms);
        }
        self.pass_envelope(now, ConnectorIndex(index), from, question);
    }

    /// Tells the asker that its question to `asked` has had no effect. Returns `false`, and does nothing, if
    /// the message is no question of a function.
    pub(crate) fn reject_question(
        &mut self,
        now: Instant,
        from: KeyGroup,
        asked: &Address,
        message: &Envelope,
        reason: &str,
    ) -> bool {
        let Some(asker) = message.caller.as_ref().filter(|it| *it.function_type() != REPLY_TYPE) else {
            return false;
        };
        let Some(question) = Question::of(&message.value) else { return false };
        self.send_answer(now, from, [asked.clone(), asker.clone()], &question.answer().rejected(reason));
        true
    }

    pub(super) fn send_answer(
        &mut self,
        now: Instant,
        from: KeyGroup,
        [asked, asker]: [Address; 2],
        answer: &RawAnswer,
    ) {
        if answer.failure.is_some() {
            self.outputs.count(Counter::QuestionsFailed);
        }
        self.connectors.failures.note(now, &asked, answer);
        let message =
            Message { target: asker, caller: Some(asked), argument: answer.to_value(), headers: None };
        self.epochs.add_dirty(credit_of(&message) as usize);
        self.send(now, from, message);
    }

    /// Refuses an operator's command that would end questions while the states are on their way to Flink.
    pub(super) fn check_may_answer(&self, index: usize) -> Result<(), String> {
        if self.connectors.slots[index].config.answers_questions()
            && self.connectors.phase().closes_ingresses()
        {
            return Err("the application is moving to Flink: wait for the end of the move".to_owned());
        }
        Ok(())
    }
}

/// The egresses and function types whose failures are kept. Chosen: more than `status` can usefully show.
const FAILURES_MAX: usize = 16;
const OLDER_BOARD: &str = "a board of the cluster runs an older FogFun, or has not been heard since its upgrade: \
                           see `fogfun status`, and upgrade or remove that board";
