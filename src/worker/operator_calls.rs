//! Keeps an operator's call of a method from being retried, because the method may act outside the node.
//!
//! Invariants:
//! - A call travels alone, so the outcome of a request is the outcome of that call.
//! - A call whose attempt has failed is given up at once, and never becomes a dead letter.
//! - A call that is under way when its operator stops waiting can finish, but the worker does not send it
//!   again, not even after a restart.
//!
//! docs/internals/protocols/objects.md#schedules-of-a-call has the schedules, and the repeats that remain.

use embassy_time::Instant;
use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::objects::ObjectAnswer;
use fogfun_core::admin::{AlarmKind, EventText};
use fogfun_core::state::base::BaseRead;
use fogfun_core::value::Address;

use super::call_context::NextAction;
use super::instances::{Instance, InstanceIndex};
use super::mailbox::WaitingMessage;
use super::{InvocationMonitor, Worker};

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// If a program or a helper has an operator's call of this address, makes that attempt the last one.
    /// Returns whether it did.
    pub(super) fn forbid_repeat_of_call(&mut self, now: Instant, index: InstanceIndex) -> bool {
        let Some(call) = self.call_under_way(index) else { return false };
        self.instances.at(index).mailbox.forbid_repeat(call);
        self.instances.touch(index);
        self.epochs.mark_dirty(now);
        true
    }

    fn call_under_way(&self, index: InstanceIndex) -> Option<WaitingMessage> {
        let Instance { address, mailbox, .. } = self.instances.peek(index)?;
        let arrival = mailbox.first_arrival()?;
        let is_sent = self.remote.has_sent_messages(index) || self.offload.has_sent(index, arrival);
        if !is_sent || mailbox.is_overtaking() {
            return None;
        }
        mailbox.read(address, arrival, self.storage.base()).ok().filter(WaitingMessage::is_operator_call)
    }

    /// Ends a call that would need another attempt after its last one.
    #[cold]
    pub(super) fn refuse_repeat(&mut self, now: Instant, index: InstanceIndex) -> NextAction {
        self.abandon_call(now, index);
        let failure = Failure::new(NO_RESULT);
        self.context(now, index).0.record_failure(&failure);
        NextAction::GiveUp(failure)
    }

    /// Reports a message's final failure to the operator who sent it. Returns whether that takes the place
    /// of a dead letter.
    pub(super) fn fail_built_in(
        &mut self,
        now: Instant,
        address: &Address,
        message: &WaitingMessage,
        reason: &str,
    ) -> bool {
        let is_call = message.is_operator_call();
        if is_call {
            let text = format!("an operator's call failed, and is not retried: {reason}");
            self.outputs.event(AlarmKind::InvocationFailed, EventText::from_address(address, &text));
            self.epochs.mark_dirty(now);
        }

        let answer = ObjectAnswer {
            id: address.id().to_owned(),
            ticket: message.arrival,
            error: Some(reason.to_owned()),
            has_begun: is_call,
            ..ObjectAnswer::default()
        };
        let is_awaited = self.open_requests.take_answer(now, answer, &mut self.epochs, &mut self.outputs);
        is_awaited || is_call
    }
}

const NO_RESULT: &str =
    "the node got no result that it could apply, for example because a state was edited meanwhile";
