//! The questions to egresses that wait for an answer: in the recording, and in the replay.
//!
//! A new question is the *counterpart* of a recorded question with the same asker, egress and value, whatever
//! their tickets are. It gets the recorded question's answer, at the recorded time. A new question without a
//! counterpart times out, and a recorded answer without a counterpart is skipped.
//!
//! The question for a list counts as one to an egress, because the journal lacks the listed objects.
//!
//! After a class is split, another function type may ask in place of the recorded one. So before an answer is
//! skipped, it goes to an equal question of the same id, if that has no counterpart either.

use fogfun_core::journal::{RecordedCall, RecordedEffect};
use fogfun_core::list::LIST_TYPE;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::Address;
use fogfun_core::value::question::{Question, RawAnswer};

use crate::CONNECTOR_TYPE;

#[derive(Default)]
pub(super) struct QuestionMatcher(Vec<QuestionPair>);

/// A recorded question and its counterpart in the replay. At least one of them exists.
struct QuestionPair {
    asker: Address,
    egress: Address,
    text: String,
    recorded_ticket: Option<String>,
    /// The question that the new code asked, and the runtime time of its timeout.
    new: Option<(Question, u64)>,
}

impl QuestionMatcher {
    pub(super) fn add_recorded(&mut self, call: &RecordedCall) {
        for (egress, question) in questions_of(call) {
            let pair = self.pair(&call.address, egress, &question, |pair| pair.recorded_ticket.is_none());
            pair.recorded_ticket = Some(question.ticket);
        }
    }

    pub(super) fn add_new(&mut self, now_ms: u64, call: &RecordedCall) {
        for (egress, question) in questions_of(call) {
            // A list has no timeout of its own. The timer of its asker ends it.
            let due_ms = now_ms.saturating_add(question.timeout_ms.unwrap_or(u64::MAX));
            let pair = self.pair(&call.address, egress, &question, |pair| pair.new.is_none());
            pair.new = Some((question, due_ms));
        }
    }

    /// Returns the oldest pair with this asker, egress and question that `has_room` accepts, or else adds a
    /// new pair.
    fn pair(
        &mut self,
        asker: &Address,
        egress: Address,
        question: &Question,
        has_room: fn(&QuestionPair) -> bool,
    ) -> &mut QuestionPair {
        let text = question.text();
        let fits =
            |it: &QuestionPair| has_room(it) && it.asker == *asker && it.egress == egress && it.text == text;
        let position = self.0.iter().position(fits).unwrap_or(self.0.len());
        if position == self.0.len() {
            self.0.push(QuestionPair {
                asker: asker.clone(),
                egress,
                text,
                recorded_ticket: None,
                new: None,
            });
        }
        &mut self.0[position]
    }

    /// Returns what the new code gets for a recorded message, and at which address. Only an egress's answer
    /// to a replayed question changes: it gets the new question's ticket and asker, or is dropped.
    pub(super) fn translate(&mut self, asker: &Address, message: Envelope) -> Option<(Address, Envelope)> {
        let Some(answer) = RawAnswer::from_value(&message.value) else {
            return Some((asker.clone(), message));
        };
        let is_answered = |pair: &QuestionPair| {
            pair.asker == *asker
                && message.caller.as_ref() == Some(&pair.egress)
                && pair.recorded_ticket.as_ref() == Some(&answer.ticket)
        };
        let Some(position) = self.0.iter().position(is_answered) else {
            return Some((asker.clone(), message));
        };

        let mut pair = self.0.remove(position);
        if pair.new.is_none() {
            pair = self.take_moved(&pair)?;
        }
        let (new, _) = pair.new?;
        let value = RawAnswer { ticket: new.ticket, ..answer }.to_value();
        Some((pair.asker, Envelope { value, ..message }))
    }

    /// Removes the oldest new question that another function type has asked in place of `recorded`.
    fn take_moved(&mut self, recorded: &QuestionPair) -> Option<QuestionPair> {
        let is_moved = |pair: &QuestionPair| {
            pair.recorded_ticket.is_none()
                && pair.asker.id() == recorded.asker.id()
                && pair.egress == recorded.egress
                && pair.text == recorded.text
        };
        let position = self.0.iter().position(is_moved)?;
        Some(self.0.remove(position))
    }

    /// The earliest timeout among the new code's questions that have no recorded counterpart.
    pub(super) fn first_due_ms(&self) -> Option<u64> {
        self.0.iter().filter_map(QuestionPair::due_ms).min()
    }

    /// Removes the earliest question without a recorded counterpart, if it times out by `until_ms`. Returns
    /// the time, the asker and the timeout answer.
    pub(super) fn pop_due(&mut self, until_ms: u64) -> Option<(u64, Address, Envelope)> {
        let first_ms = self.first_due_ms().filter(|due_ms| *due_ms <= until_ms)?;
        let position = self.0.iter().position(|pair| pair.due_ms() == Some(first_ms))?;
        let QuestionPair { asker, egress, new, .. } = self.0.remove(position);
        let answer = new?.0.answer().unknown("the timeout has passed, because a replay sends no request");
        Some((first_ms, asker, Envelope::new(Some(egress), answer.to_value(), None)))
    }

    pub(super) fn forget(&mut self, asker: &Address) {
        self.0.retain(|pair| pair.asker != *asker);
    }
}

impl QuestionPair {
    fn due_ms(&self) -> Option<u64> {
        match self {
            Self { recorded_ticket: None, new: Some((_, due_ms)), .. } => Some(*due_ms),
            _ => None,
        }
    }
}

fn questions_of(call: &RecordedCall) -> impl Iterator<Item = (Address, Question)> {
    call.effects().iter().filter_map(|effect| match effect {
        RecordedEffect::Output(output) => {
            let question = Question::from_value(&output.value)?;
            Some((Address::new(CONNECTOR_TYPE, &output.to).ok()?, question))
        }
        RecordedEffect::Send(sent) if *sent.target.function_type() == LIST_TYPE => {
            Some((sent.target.clone(), Question::from_value(&sent.value)?))
        }
        _ => None,
    })
}
