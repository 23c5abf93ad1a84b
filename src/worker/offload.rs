//! Has helpers invoke embedded functions (`--compute`): builds the requests, and applies the responses.
//!
//! ```text
//! queued ─→ held (too many calls) ─→ calling ─→ queued again, and then for each step of the response:
//!   invoked    its effects are applied, and its message is consumed
//!   failed     the message is retried, as after a failure on this worker
//!   needs      the next request carries that part of the state
//!   too long   the next request leaves more room
//! ```
//! - An address has at most one call. Its messages stay in the mailbox until their effects are applied.
//! - A response is discarded if memory is short, or if the operator has changed the state meanwhile.
//! - A request and the room for its response count against the memory account.
//! - A message that has ended its helper [`UNCLEAN_ENDS_MAX`] times becomes a dead letter.
//! - The worker itself invokes a message that needs more state, or has more effects, than a call may carry.

mod reads;

use std::collections::{HashMap, VecDeque};

use embassy_time::Instant;
use foldhash::fast::FixedState;

use crate::compute::Mode;
use crate::compute::cost::Cost;
use crate::compute::message::Outcome;
use crate::compute::request::Request;
use crate::compute::response::{Effect, Step, steps};
use crate::function::effects::Effects;
use crate::function::{Context, FunctionError};
use crate::store::{BaseError, BaseRead};

use super::functions::FunctionIndex;
use super::instances::{Instance, InstanceIndex, Status};
use super::invoke::{Unapplied, check_tokens};
use super::io::ShellRequest;
use super::states::StateView;
use super::{Behind, Notes, UNCLEAN_ENDS_MAX, Worker};
use reads::{MessageReads, TypeReads};

#[derive(Default)]
pub(crate) struct Offload {
    /// What the worker has learned about each function type, by [`FunctionIndex`].
    types: Vec<Learned>,
    batches: HashMap<InstanceIndex, Batch, FixedState>,
    calls: HashMap<u64, InstanceIndex, FixedState>,
    calls_made: u64,
    /// Addresses that wait until there are fewer calls.
    held: VecDeque<InstanceIndex>,
    /// The sum of the batches' `bytes`.
    memory_bytes: usize,
}

#[derive(Default)]
struct Learned {
    cost: Cost,
    reads: TypeReads,
    /// Twice the size of recent responses.
    response_bytes: usize,
}

/// An address's call, and what earlier calls have shown about its first message.
#[derive(Default)]
struct Batch {
    /// The arrival number of the first message.
    first: u64,
    /// The arrival number of the call's last message.
    last: u64,
    reads: MessageReads,
    /// The room that the first message's effects are known to need.
    response_bytes: usize,
    /// How often a helper has ended with the first message.
    ends: u64,
    /// Messages up to this arrival number were in a call whose helper ended. They go one at a time.
    suspects_until: u64,
    /// Whether the worker must invoke the first message itself.
    stays: bool,
    /// Whether the state has changed since the request was built.
    is_outdated: bool,
    outcome: Option<Outcome>,
    /// The memory of the request and its response.
    bytes: usize,
}

impl Offload {
    /// Decides whether a helper invokes an address's first message.
    pub(super) fn sends_out(&mut self, mode: Mode, at: InstanceIndex, function: FunctionIndex) -> bool {
        match self.batches.get(&at) {
            Some(batch) if batch.stays => {
                self.batches.remove(&at);
                false
            }
            Some(_) => true,
            None => self.is_sent_out(mode, function),
        }
    }

    /// Whether new messages of a function type go to helpers.
    pub(super) fn is_sent_out(&self, mode: Mode, function: FunctionIndex) -> bool {
        mode == Mode::All || mode == Mode::Auto && self.cost(function).is_high()
    }

    pub(super) fn cost(&self, function: FunctionIndex) -> Cost {
        self.types.get(function.0).map(|learned| learned.cost).unwrap_or_default()
    }

    pub(super) fn observe(&mut self, function: FunctionIndex, took_us: u64) {
        learned(&mut self.types, function).cost.observe(took_us);
    }

    /// Discards the response to an address's current call, now or when it arrives.
    pub(super) fn discard_response(&mut self, at: InstanceIndex) {
        let Some(batch) = self.batches.get_mut(&at) else { return };
        batch.is_outdated = true;
        if batch.outcome.take_if(|outcome| matches!(outcome, Outcome::Returned(_))).is_some() {
            self.hold(at, 0);
        }
    }

    pub(super) fn calls_out(&self) -> usize {
        self.calls.len()
    }

    pub(super) fn held(&self) -> usize {
        self.held.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub(super) fn assert_sum(&self) {
        debug_assert_eq!(self.memory_bytes, self.batches.values().map(|batch| batch.bytes).sum::<usize>());
    }

    fn batch(&mut self, at: InstanceIndex) -> &mut Batch {
        self.batches.entry(at).or_default()
    }

    fn hold(&mut self, at: InstanceIndex, bytes: usize) {
        let before = std::mem::replace(&mut self.batch(at).bytes, bytes);
        self.memory_bytes = self.memory_bytes + bytes - before;
    }
}

impl Batch {
    /// Forgets what concerned only the previous first message.
    fn advance(&mut self, first: u64) {
        if self.first != first {
            let (suspects_until, ends) = (self.suspects_until, u64::from(first <= self.suspects_until));
            *self = Self { first, suspects_until, ends, ..Self::default() };
        }
    }

    fn is_worth_keeping(&self) -> bool {
        let knows = 0 < self.ends || 0 < self.response_bytes || !self.reads.is_empty();
        knows || self.stays || 0 < self.bytes
    }
}

impl<B: BaseRead, N: Notes> Worker<B, N> {
    /// Runs an address whose function is invoked by helpers: handles the outcome of its call, or makes one.
    #[inline(never)]
    pub(super) fn turn_away(
        &mut self,
        now: Instant,
        at: InstanceIndex,
        function: FunctionIndex,
        effects: &mut Effects,
    ) {
        self.offload.hold(at, 0);
        let outcome = self.offload.batch(at).outcome.take();
        let turned = self.load_first(at).map_err(FunctionError::from).and_then(|()| match outcome {
            Some(Outcome::Returned(response)) => self.apply_response(now, at, function, &response, effects),
            Some(Outcome::Ended(why)) => {
                self.blame_for_end(now, at, &why);
                Ok(())
            }
            None => Ok(self.submit(now, at, function)?),
        });
        if let Err(error) = turned {
            self.fail(now, at, &error);
        }
        let instance = self.instances.at(at);
        let (is_dirty, is_empty) = (instance.states.is_dirty(), instance.mailbox.is_empty());
        if is_dirty {
            self.touch(at);
        }
        if is_empty || !self.offload.batch(at).is_worth_keeping() {
            self.offload.batches.remove(&at);
        }
    }

    pub(super) fn handle_computed(&mut self, number: u64, outcome: Outcome) {
        let Some(at) = self.offload.calls.remove(&number) else { unreachable!("a call is answered once") };
        self.offload.hold(at, if let Outcome::Returned(response) = &outcome { response.len() } else { 0 });
        let batch = self.offload.batch(at);
        batch.outcome = Some(outcome);
        if batch.is_outdated {
            self.offload.discard_response(at);
        }
        self.requeue(at);
        // A released address may make no call. Then only another answer would release the next one.
        self.release_held_addresses(if self.offload.calls.is_empty() { usize::MAX } else { 1 });
    }

    /// Forgets the call that an address prepares or has had answered, and lets another address take its turn.
    pub(super) fn abandon_offload(&mut self, at: InstanceIndex) {
        self.offload.hold(at, 0);
        self.offload.batches.remove(&at);
        self.release_held_addresses(1);
    }

    /// Brings an address's first message into memory, since it may have been spilled during the call.
    fn load_first(&mut self, at: InstanceIndex) -> Result<(), BaseError> {
        let Instance { address, mailbox, .. } = self.instances.at(at);
        if let Some(first) = mailbox.first(address, &self.base, self.account.page_bytes())? {
            self.offload.batch(at).advance(first.arrival);
        }
        Ok(())
    }

    fn submit(&mut self, now: Instant, at: InstanceIndex, function: FunctionIndex) -> Result<(), BaseError> {
        if !self.may_call() {
            self.offload.held.push_back(at);
            self.instances.at(at).status = Status::Held;
            return Ok(());
        }
        let Some((request, bytes)) = self.build_request(now, at, function)? else {
            self.keep_here(now, at);
            return Ok(());
        };
        if !self.fits(bytes) {
            self.wait_for_memory(at, bytes);
            return Ok(());
        }
        self.offload.hold(at, bytes);
        self.offload.calls_made += 1;
        let number = self.offload.calls_made;
        self.offload.calls.insert(number, at);
        self.instances.at(at).status = Status::Calling;
        self.shell_request(ShellRequest::Compute { number, request });
        self.release_held_addresses(usize::from(self.may_call()));
        Ok(())
    }

    fn may_call(&self) -> bool {
        let (calls, bytes) = (self.offload.calls.len(), self.offload.memory_bytes);
        calls == 0 || calls < CALLS_MAX && bytes < self.account.call_bytes_max()
    }

    fn release_held_addresses(&mut self, count: usize) {
        for _ in 0..count {
            let Some(at) = self.offload.held.pop_front() else { return };
            self.requeue(at);
        }
    }

    /// Returns the encoded request and the memory that its call takes, or `None` if that is too much.
    fn build_request(
        &mut self,
        now: Instant,
        at: InstanceIndex,
        function: FunctionIndex,
    ) -> Result<Option<(Vec<u8>, usize)>, BaseError> {
        let Self { instances, base, logged, offload, scratch, account, config, .. } = self;
        let Instance { address, mailbox, states, .. } = instances.at(at);
        let (learned, batch) =
            (learned(&mut offload.types, function), offload.batches.entry(at).or_default());
        let bytes_max = config.limits.effects_bytes_max;
        let usual =
            learned.response_bytes.min(account.call_bytes_max().min(bytes_max) / 4).max(RESPONSE_BYTES_MIN);
        let (now_ms, room) = (now.as_millis(), usual.max(batch.response_bytes));
        let mut request = Request::new(address, now_ms, room);
        let mut bytes = 0;
        for waiting in mailbox.in_memory().take(if 0 < batch.ends { 1 } else { learned.cost.batch() }) {
            request.add_message(&waiting.envelope);
            (batch.last, bytes) = (waiting.arrival, bytes + waiting.memory_bytes());
            if account.page_bytes() <= bytes {
                break;
            }
        }
        batch.is_outdated = false;
        let base = &Behind { logged, base };
        let mut view = StateView { states, address, base, now_ms, scratch, account_bytes: account.limit() };
        learned.reads.copy(&mut view, &mut request)?;
        if !batch.reads.copy(&mut view, &mut request, bytes_max / 2)? {
            return Ok(None);
        }
        let request = request.encode();
        let bytes = request.len().saturating_add(room);
        Ok((bytes <= bytes_max).then_some((request, bytes)))
    }

    /// Has this worker invoke the first message, unless it is known to have ended a helper. One end may
    /// be the fault of another message in the same call.
    fn keep_here(&mut self, now: Instant, at: InstanceIndex) {
        if 1 < self.offload.batch(at).ends {
            return self.blame_for_end(now, at, "it is too large for another attempt");
        }
        self.count("too-large-for-helper");
        self.offload.batch(at).stays = true;
        self.requeue(at);
    }

    /// Applies the steps in order, and schedules the address again. An error concerns its first message.
    fn apply_response(
        &mut self,
        now: Instant,
        at: InstanceIndex,
        function: FunctionIndex,
        response: &[u8],
        effects: &mut Effects,
    ) -> Result<(), FunctionError> {
        let usual = &mut learned(&mut self.offload.types, function).response_bytes;
        *usual = (*usual - *usual / 16).max(2 * response.len());
        let last = self.offload.batch(at).last;
        for step in steps(response) {
            let Offload { types, batches, .. } = &mut self.offload;
            let (learned, batch) = (learned(types, function), batches.entry(at).or_default());
            if last < batch.first || self.instances.at(at).mailbox.is_empty() {
                break;
            }
            match step {
                Step::Invoked(took_us, list) => {
                    learned.cost.observe(took_us);
                    self.calls.took_us = Some(took_us);
                    self.replay_effects(now, at, &list, effects)?;
                    match self.apply(now, at, 1, effects) {
                        Ok(()) => self.load_first(at)?,
                        Err(Unapplied::Failed(error)) => return Err(error),
                        Err(Unapplied::NoRoom(bytes)) => {
                            self.wait_for_memory(at, bytes);
                            return Ok(());
                        }
                    }
                }
                Step::Failed(text) => return Err(FunctionError::new(text)),
                Step::Needs(read) if learned.reads.learn(&read) => {}
                Step::Needs(read) => batch.reads.add(read),
                Step::TooLong(bytes) => {
                    batch.response_bytes = bytes.saturating_add(bytes / 4);
                    learned.response_bytes = batch.response_bytes;
                }
            }
        }
        self.queue_next(at);
        Ok(())
    }

    /// Fills `effects` from a step, with the checks that follow an invocation on this worker.
    fn replay_effects(
        &mut self,
        now: Instant,
        at: InstanceIndex,
        list: &[Effect],
        effects: &mut Effects,
    ) -> Result<(), FunctionError> {
        let Self { instances, base, logged, scratch, config, delayed, account, .. } = self;
        let Instance { address, states, .. } = instances.at(at);
        let (base, now_ms) = (&Behind { logged, base }, now.as_millis());
        let mut view = StateView { states, address, base, now_ms, scratch, account_bytes: account.limit() };
        effects.clear();
        let mut context = Context::new(address, None, None, now_ms, effects, &mut view, &*config.application);
        list.iter().try_for_each(|effect| effect.replay(&mut context))?;
        check_tokens(effects, |token| delayed.recall(base.base, address.id(), token))
    }

    /// Counts a helper's end against every message of its call, and gives up the first after too many.
    fn blame_for_end(&mut self, now: Instant, at: InstanceIndex, why: &str) {
        let batch = self.offload.batch(at);
        (batch.ends, batch.suspects_until) = (batch.ends + 1, batch.suspects_until.max(batch.last));
        let ends = batch.ends;
        let address = self.instances.at(at).address.clone();
        self.event("helper-ended", format!("{address}: attempt {ends} ended its helper process: {why}"));
        if ends < UNCLEAN_ENDS_MAX {
            return self.requeue(at);
        }
        let reason = format!("it ended its helper process {ends} times: {why}");
        self.look_at_failure(now, at, &reason);
        self.instances.at(at).failures = u32::try_from(ends).unwrap_or(u32::MAX);
        self.give_up(now, at, &reason);
    }
}

fn learned(types: &mut Vec<Learned>, function: FunctionIndex) -> &mut Learned {
    if types.len() <= function.0 {
        types.resize_with(function.0 + 1, Learned::default);
    }
    &mut types[function.0]
}

/// The calls of one worker: enough to keep seven boards with four cores each busy.
const CALLS_MAX: usize = if cfg!(test) { 4 } else { 256 };
/// The least room for a response. It holds the effects of about five small invocations.
const RESPONSE_BYTES_MIN: usize = 1024;
