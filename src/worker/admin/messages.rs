//! Counts and drops the messages that wait for a function, such as one that was renamed.

use embassy_time::Instant;

use crate::admin::AdminReply;
use crate::store::{BaseError, BaseRead};
use crate::value::TypeName;
use crate::worker::instances::{Instance, InstanceIndex, Status};
use crate::worker::{Notes, Worker};

impl<B: BaseRead, N: Notes> Worker<B, N> {
    pub(super) fn count_messages(&self, function_type: &str, id: Option<&str>) -> Result<AdminReply, String> {
        let mailboxes = self.mailboxes(function_type, id)?;
        Ok(AdminReply::Done { count: mailboxes.iter().map(|(_, count)| count).sum() })
    }

    /// Drops messages until the epoch is full, and at least one. Damaged mailboxes are skipped.
    pub(super) fn drop_messages(
        &mut self,
        now: Instant,
        function_type: &str,
        id: Option<&str>,
    ) -> Result<AdminReply, String> {
        let (mut count, mut unread) = (0, None);
        for (at, _) in self.mailboxes(function_type, id)? {
            while count == 0 || !self.is_epoch_full() {
                match self.drop_first(now, at) {
                    Ok(true) => count += 1,
                    Ok(false) => break,
                    Err(error) => {
                        unread = Some(error);
                        break;
                    }
                }
            }
        }
        if 0 < count {
            self.event("messages-dropped", format!("{function_type}: the operator dropped {count} messages"));
        } else if let Some(error) = unread {
            return Err(error.to_string());
        }
        Ok(AdminReply::Done { count })
    }

    /// Returns whether the address had a message.
    fn drop_first(&mut self, now: Instant, at: InstanceIndex) -> Result<bool, BaseError> {
        let group = self.instances.at(at).group;
        if !self.is_sound(group) {
            return Ok(false);
        }
        let Instance { address, mailbox, .. } = self.instances.at(at);
        if mailbox.first(address, &self.base, self.account.page_bytes())?.is_none() {
            return Ok(false);
        }
        self.drop_batch(at);
        self.offload.discard_response(at);
        self.consume_first(now, at);
        let instance = self.instances.at(at);
        instance.mailbox.forget_first();
        if instance.status == Status::Unbound && instance.mailbox.is_empty() {
            instance.status = Status::Idle;
        }
        Ok(true)
    }

    /// The matching instances that have messages, with the number of them.
    fn mailboxes(&self, function_type: &str, id: Option<&str>) -> Result<Vec<(InstanceIndex, u64)>, String> {
        let function_type = TypeName::parse(function_type).map_err(|error| error.to_string())?;
        let matching = self.instances.iter().filter(|(_, Instance { address, mailbox, .. })| {
            *address.function_type() == function_type
                && id.is_none_or(|id| id == address.id())
                && !mailbox.is_empty()
        });
        Ok(matching.map(|(at, instance)| (at, instance.mailbox.count())).collect())
    }
}
