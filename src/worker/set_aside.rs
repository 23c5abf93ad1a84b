//! Carries out `dlq add` for a function: turns its failing messages into dead letters.
//!
//! While readings keep coming, new ones fail before the operator can repair the objects. So for a class, the
//! order stays in force for some minutes, but only for the messages that hold up an import or a call. It is
//! not stored.

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::AdminReply;
use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::objects::SET_ASIDE_MINUTES;
use fogfun_core::state::base::BaseRead;
use fogfun_core::value::TypeName;

use super::instances::{Instance, InstanceIndex};
use super::task_error::TaskError;
use super::{InvocationMonitor, Worker};

/// When the last `dlq add` of each function type expires.
#[derive(Default)]
pub(super) struct SetAsideDeadlines(BTreeMap<TypeName, Instant>);

impl SetAsideDeadlines {
    pub(super) fn is_in_force(&self, now: Instant, function_type: &TypeName) -> bool {
        self.0.get(function_type).is_some_and(|until| now < *until)
    }

    fn renew(&mut self, now: Instant, function_type: TypeName) {
        self.0.retain(|_, until| now < *until);
        self.0.insert(function_type, now + Duration::from_secs(60 * SET_ASIDE_MINUTES));
    }
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Makes dead letters of the failed messages that wait for a retry, until the epoch reaches its size
    /// limit or there is no room for more dead letters.
    pub(super) fn set_aside_failing(
        &mut self,
        now: Instant,
        function_type: &str,
    ) -> Result<AdminReply, TaskError> {
        let name = TypeName::parse(function_type).map_err(TaskError::refused)?;
        let mut count = 0;
        for (index, _) in self.instances.mailboxes(function_type, None)? {
            if !self.dead_letters.has_room(&name) {
                if count > 0 {
                    break;
                }
                return Err(TaskError::Refused(format!(
                    "{function_type} has no room for more dead letters: retry or drop some first"
                )));
            }
            if count > 0 && self.epochs.is_full() {
                break;
            }
            if let Some(error) = self.error_of_first(index)
                && self.set_first_aside(now, index, &error)
            {
                count += 1;
            }
        }

        self.set_aside_orders.renew(now, name);
        Ok(AdminReply::Done { count })
    }

    /// The error of an address's first message, if its function has failed on that message.
    pub(super) fn error_of_first(&self, index: InstanceIndex) -> Option<Failure> {
        if self.remote.calls().get(index).is_some() {
            return self.remote.error_of(index);
        }
        let has_failed = self.instances.peek(index)?.failures > 0;
        has_failed.then(|| Failure::new(ERROR_NOT_KEPT))
    }

    /// Makes an address's first message a dead letter if it waits for a retry, and returns whether it did.
    pub(super) fn set_first_aside(&mut self, now: Instant, index: InstanceIndex, error: &Failure) -> bool {
        let Instance { address, mailbox, group, .. } = self.instances.at(index);
        let is_possible = self.dead_letters.has_room(address.function_type())
            && self.storage.check_sound(*group)
            && mailbox.first(address, self.storage.base(), self.account.page_bytes()).is_ok()
            && mailbox.in_memory().next().is_some_and(|first| !mailbox.is_cancelled(first.arrival));
        if !is_possible || !self.instances.cancel_retry(index) {
            return false;
        }

        let (mut context, remote, offload) = self.context(now, index);
        if remote.calls().get(index).is_some() {
            remote.finish_batch(&mut context, 1);
        } else {
            offload.abandon(index, context.instances);
        }
        self.give_up(now, index, error.clone());
        true
    }
}

/// Stands in for the error of an embedded function, which the worker does not keep between two attempts.
const ERROR_NOT_KEPT: &str = "the function failed, and `fogfun why` shows its error";
