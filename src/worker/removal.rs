//! Removes all that an id has stored, and cancels single timers.
//!
//! A function removes itself by cancelling the token `fogfun.forget`, or `fogfun.end` if ended objects
//! remain. An operator can also remove an id directly. Either way its states and its own timers go in one
//! epoch. Timers between two addresses stay, since the other may rely on them. An HTTP client that waits for
//! one of its continuations gets a failure.

use embassy_time::Instant;
use fogfun_core::admin::ended;
use fogfun_core::admin::objects::FORGET_TOKEN;
use fogfun_core::admin::questions::{self, TOKEN_PREFIX};
use fogfun_core::function::effects::{Change, DelayedEffect, Effects, Mutation};
use fogfun_core::remote::method;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::value::Address;

use super::admin::StateSearch;
use super::delayed::{DelayedMessage, TimerKey, Timers};
use super::epochs::EpochTracker;
use super::instances::InstanceIndex;
use super::storage::Storage;
use super::task_error::TaskError;
use super::waiting_clients::{
    client_of_continuation, clients_of_questions, clients_of_timers, is_state_with_questions,
};
use super::{InvocationMonitor, Worker};

pub(super) type FoundTimers = Vec<(TimerKey, DelayedMessage)>;

/// What the removal of an object ends, beside its states.
#[derive(Default)]
pub(super) struct RemovedWork {
    pub(super) timers: FoundTimers,
    /// The HTTP clients whose continuations will not run.
    pub(super) clients: Vec<Address>,
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// If a call removes its own object, adds the necessary deletes to its effects, and returns what else
    /// must end. Effects after the removal come from later messages, which create a new object.
    #[inline]
    pub(super) fn prepare_removal(
        &mut self,
        now: Instant,
        index: InstanceIndex,
        effects: &mut Effects,
    ) -> Result<RemovedWork, TaskError> {
        if effects.delayed.iter().any(DelayedEffect::is_removal) {
            self.complete_removal(now, index, effects)
        } else {
            Ok(RemovedWork::default())
        }
    }

    #[cold]
    fn complete_removal(
        &mut self,
        now: Instant,
        index: InstanceIndex,
        effects: &mut Effects,
    ) -> Result<RemovedWork, TaskError> {
        let address = self.instances.at(index).address.clone();
        // Going backwards, this is the removal that cancels the most of what precedes it.
        let mut widest: Option<DelayedEffect> = None;
        effects.delayed.reverse();
        effects.delayed.retain(|effect| match effect {
            DelayedEffect::Send { message, token, .. } => {
                message.target != address || widest.as_ref().is_none_or(|it| !it.removes(token.as_deref()))
            }
            DelayedEffect::Cancel { token } => {
                if token == FORGET_TOKEN || effect.is_removal() && widest.is_none() {
                    widest = Some(effect.clone());
                }
                true
            }
        });
        effects.delayed.reverse();
        let Some(removal) = widest else { return Ok(RemovedWork::default()) };

        // Search for the stored states, because the function does not know those that an earlier version
        // wrote.
        let names = StateSearch::new(now, &self.storage, &self.instances).state_names(&address)?;
        let has_questions = names.iter().any(|name| is_state_with_questions(name));
        // An object that has ended has moved its open questions into `_ended`.
        let keeps_questions =
            !removal.clears(ended::STATE) && effects.mutations.iter().any(|it| it.name == ended::STATE);
        for name in names {
            if removal.clears(&name) && effects.mutations.iter().all(|mutation| mutation.name != name) {
                effects.mutations.push(Mutation { name: name.into(), change: Change::Clear });
            }
        }

        let mut timers = self.timers.own_timers(&address, &self.storage)?;
        if !has_questions || keeps_questions {
            timers.retain(|(_, timer)| removal.removes(timer.token.as_deref()));
            return Ok(RemovedWork { timers, clients: Vec::new() });
        }

        // The stored questions include those that this call has closed. Their clients get its reply, or that
        // of the continuation which it sends.
        let mut clients = if removal.clears(ended::STATE) {
            self.waiting_clients(now, &address, &timers)?
        } else {
            self.spare_ended(now, &address, &mut timers)?
        };
        for message in &effects.messages {
            let served = client_of_continuation(&message.argument).unwrap_or_else(|| message.target.clone());
            clients.retain(|client| *client != served);
        }
        Ok(RemovedWork { timers, clients })
    }

    /// Takes the timeouts of ended objects out of an id's own timers. Returns the clients that wait for the
    /// id's present object.
    fn spare_ended(
        &self,
        now: Instant,
        address: &Address,
        timers: &mut FoundTimers,
    ) -> Result<Vec<Address>, TaskError> {
        let states = StateSearch::new(now, &self.storage, &self.instances);
        let objects: Vec<_> = ended::objects(&states.content(address, ended::STATE)?).collect();
        timers.retain(|(_, timer)| !objects.iter().any(|object| object.has_timeout(timer.token.as_deref())));

        let clients = clients_of_questions(&states.content(address, questions::STATE)?);
        Ok(clients.into_values().chain(clients_of_timers(timers)).collect())
    }

    /// Removes an id's present object without calling its function. Returns the number of removed states and
    /// timers.
    pub(super) fn delete_object(&mut self, now: Instant, address: &Address) -> Result<u64, TaskError> {
        if StateSearch::new(now, &self.storage, &self.instances).ends_in_place(address)? {
            return Ok(0);
        }

        let mut timers = self.timers.own_timers(address, &self.storage)?;
        let mut names = StateSearch::new(now, &self.storage, &self.instances).state_names(address)?;
        names.retain(|name| name != ended::STATE);
        let clients = self.spare_ended(now, address, &mut timers)?;
        for name in &names {
            self.change_state(now, [address.function_type().as_str(), address.id(), name], Change::Clear)?;
        }
        self.timers.cancel_found(now, &timers, &mut self.epochs);
        self.journal.outdate_baselines();
        for client in clients {
            self.fail_client(now, client);
        }

        let mut count = names.len() + timers.len();
        if let Some(index) = self.instances.find(address) {
            let mailbox = &self.instances.at(index).mailbox;
            let fired: Vec<u64> = mailbox.find_timers(&mailbox.timer_tags().collect()).collect();
            count += fired.len();
            for arrival in fired {
                self.withdraw(now, index, arrival)?;
            }
        }
        Ok(count as u64)
    }

    /// Cancels one timer of `sender`, and returns whether it was pending. `key` is the timer's key in
    /// hexadecimal digits, or its token.
    pub(super) fn cancel_timer(
        &mut self,
        now: Instant,
        sender: &Address,
        key: &str,
    ) -> Result<bool, TaskError> {
        let mut timers = self.timers.sent_by(self.storage.base(), sender)?;
        timers.retain(|(found, timer)| {
            timer.token.as_deref() == Some(key) || hex::encode(found.bytes()) == key
        });
        if let Some(why) = timers.iter().find_map(|(_, timer)| why_not_cancelled(timer)) {
            return Err(TaskError::refused(why));
        }
        if timers.is_empty() {
            return Ok(false);
        }

        self.timers.cancel_found(now, &timers, &mut self.epochs);
        self.journal.outdate_baselines();
        Ok(true)
    }
}

/// Returns why an operator must not cancel a timer, if the runtime of its object has set it.
fn why_not_cancelled(timer: &DelayedMessage) -> Option<&'static str> {
    if timer.token.as_ref().is_some_and(|token| token.starts_with(TOKEN_PREFIX)) {
        Some("this timer is the timeout of an open question: wait for it, or remove the object")
    } else if method::find_in_message(&timer.envelope).is_some_and(|name| name == EXPIRY_METHOD) {
        Some("this timer publishes the default when a field expires: wait for it, or set or delete the field")
    } else {
        None
    }
}

/// The built-in method of a Python class that the timer of an expiring field calls.
const EXPIRY_METHOD: &str = "_expired";

impl Timers {
    fn own_timers(
        &self,
        address: &Address,
        storage: &Storage<impl BaseRead>,
    ) -> Result<FoundTimers, BaseError> {
        let mut timers = self.sent_by(storage.base(), address)?;
        timers.retain(|(_, timer)| timer.target == *address);
        Ok(timers)
    }

    pub(super) fn cancel_found(
        &mut self,
        now: Instant,
        timers: &[(TimerKey, DelayedMessage)],
        epochs: &mut EpochTracker,
    ) {
        for (key, timer) in timers {
            self.take_shown(key, timer, epochs);
            epochs.mark_dirty(now);
        }
    }
}
