//! Applies the reply of a remote function, or discards it.

use bytes::Bytes;
use embassy_time::Instant;

use crate::function::effects::Effects;
use crate::function::{Context, FunctionError};
use crate::remote::reply::{Reply, apply_reply};
use crate::store::BaseRead;

use super::super::functions::RemoteIndex;
use super::super::instances::{Instance, InstanceIndex};
use super::super::invoke::{Unapplied, check_tokens};
use super::super::states::StateView;
use super::super::{Behind, Notes, Worker};
use super::failures::Failure;
use super::{Holds, Remote, batch_of};

enum Read {
    /// The reply was decoded into effects.
    Effects,
    /// The reply declared the function's states.
    Learnt,
}

impl<B: BaseRead, N: Notes> Worker<B, N> {
    pub(super) fn apply_remote(
        &mut self,
        now: Instant,
        at: InstanceIndex,
        body: &Bytes,
        effects: &mut Effects,
    ) {
        let read = self.read_reply(now, at, body, effects);
        let batch = self.remote.batch(at);
        let (envelopes, function, began) = (batch.envelopes, batch.function, batch.began);
        let applied = match read {
            Ok(Read::Effects) => {
                self.calls.took_us = Some((now - began).as_micros());
                self.apply(now, at, envelopes, effects).map(|()| self.queue_next(at))
            }
            Ok(Read::Learnt) => {
                self.remote.hold(at, Holds::Nothing);
                self.requeue(at);
                self.learnt(function);
                return;
            }
            Err(error) => Err(Unapplied::Failed(error)),
        };
        if let Err(Unapplied::NoRoom(mut bytes)) = applied {
            if self.forgets_reply(at) {
                bytes += body.len();
            }
            self.wait_for_memory(at, bytes);
            return;
        }
        self.remote.hold(at, Holds::Nothing);
        match applied {
            Err(Unapplied::Failed(error)) => self.fail_remote(now, at, Failure::Error(error.to_string())),
            _ => {
                self.note_answer(now, at, function, envelopes);
                self.finish_batch(at, envelopes);
                self.learnt(function);
            }
        }
    }

    /// Decodes a reply into effects, or registers the states that it reports as missing.
    fn read_reply(
        &mut self,
        now: Instant,
        at: InstanceIndex,
        body: &Bytes,
        effects: &mut Effects,
    ) -> Result<Read, FunctionError> {
        let Self { instances, base, logged, remote, scratch, config, delayed, .. } = self;
        let Remote { types, batches, .. } = remote;
        let batch = batch_of(batches, at);
        let specs = &mut types[batch.function.0].specs;
        let Instance { address, states, .. } = instances.at(at);
        effects.clear();
        let base = &Behind { logged, base };
        let account_bytes = self.account.limit();
        let mut view = StateView { states, address, base, now_ms: now.as_millis(), scratch, account_bytes };
        let application = &*config.application;
        let mut context = Context::new(address, None, None, now.as_millis(), effects, &mut view, application);
        let reply = apply_reply(body, specs, &mut context);
        match reply.map_err(|error| FunctionError::new(error.to_string()))? {
            Reply::Done => {
                effects.round_delays_up();
                check_tokens(effects, |token| delayed.recall(base.base, address.id(), token))?;
                Ok(Read::Effects)
            }
            Reply::Missing(missing) => {
                let new = specs.register(missing).map_err(|error| FunctionError::new(error.to_string()))?;
                if new == 0 && specs.len() == batch.states_sent {
                    return Err(FunctionError::new("it asks for states that it was sent"));
                }
                Ok(Read::Learnt)
            }
        }
    }

    fn note_answer(&mut self, now: Instant, at: InstanceIndex, function: RemoteIndex, envelopes: u32) {
        let took_us = self.remote.batch(at).took.as_micros();
        let function = &mut self.remote.types[function.0];
        self.instances.at(at).timed_size.measured(
            envelopes,
            took_us,
            function.config.transport.work_time_max(),
        );
        let breaker = function.breaker;
        function.size.fits(envelopes);
        if let Some(time) = function.health.answered(now) {
            let name = self.instances.at(at).address.function_type();
            let name = format!("{name} at {}", self.remote.breakers[breaker].url);
            self.tell_up(&name, breaker, time);
        }
    }

    /// Discards an address's reply if another address already waits for memory, and returns whether it did.
    /// If all kept their replies, they could deadlock. The address calls again when there is room.
    pub(in crate::worker) fn forgets_reply(&mut self, at: InstanceIndex) -> bool {
        let forgets = !self.memory_waiters.is_empty() && 0 < self.instances.at(at).called_envelopes;
        if forgets {
            self.discard_reply(at);
        }
        forgets
    }

    pub(super) fn discard_reply(&mut self, at: InstanceIndex) {
        self.remote.batch(at).envelopes = 0;
        self.instances.at(at).called_envelopes = 0;
        self.remote.hold(at, Holds::Nothing);
    }
}
