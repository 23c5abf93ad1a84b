//! One thread's share of the work: its key groups, their functions and connectors, its part of each epoch.
//!
//! A pure state machine. The shell passes it inputs, calls [`run`](Worker::run), and drains its outputs:
//!
//! ```text
//! ingress ─ route ─┬─ mailbox(address) ─ invoke ─ effects ─┬─ states
//!                  │        ▲                              ├─ messages → a local mailbox, or a channel
//!    channel ──────┴────────┴──────────────────────────────┤
//!                                                          ├─ delayed messages
//!                                                          └─ an egress's outbox, directly or by channel
//! ```
//! Invariants:
//!
//! - An address has one invocation at a time, in arrival order. Messages from A to B arrive in the order
//!   sent.
//! - A failed invocation has no effects. All effects of a successful one are applied in a single epoch.
//! - A message is identified by (address, arrival number) until it is consumed. The first epoch that it
//!   outlives puts it, and the epoch that consumes it deletes it.
//! - Records, acknowledgements and answers leave only after their epoch is committed. The status and remote
//!   calls do not wait, so a remote function may see data that a crash rolls back.
//! - No worker blocks on another within an epoch: a message that does not fit a channel stays with its
//!   sender.
//!
//! The worker knows no protocol: each ingress and egress is a [`Connector`](crate::connector::Connector).
//!
//! Sources: Chandy and Lamport, "Distributed Snapshots" (1985); Flink StateFun's feedback loop.

mod admin;
mod channels;
mod connectors;
mod damage;
mod dead_letters;
mod delayed;
mod downtime;
mod epochs;
mod expiry;
mod flows;
mod functions;
mod history;
mod instances;
mod intake;
mod invoke;
pub mod io;
mod logged;
mod mailbox;
mod memory;
mod offload;
mod operations;
mod outputs;
mod overlay;
mod recovery;
mod remembered;
mod remote;
mod states;
mod table;
#[cfg(test)]
mod tests;
mod tokens;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use embassy_time::Instant;
use serde::{Deserialize, Serialize};

use crate::compute::Mode;
use crate::connector::io::{SessionInput, SessionStart};
use crate::connector::{REPLIES_COUNTER, REPLY_TYPE};
use crate::function::effects::Effects;
use crate::limits::{DEAD_LETTER_BYTES_MAX, DEAD_LETTERS_MAX, EFFECTS_BYTES_MAX, KEY_GROUPS};
use crate::module::{Application, BoardProfile};
use crate::state::epoch::Epoch;
use crate::state::frame::FrameBuilder;
use crate::state::key::Key;
use crate::store::BaseRead;
use crate::value::key_group::{KeyGroup, Placement, WorkerIndex};
use crate::value::message::Message;
use crate::value::{Address, TypeName};

use channels::{Channel, Unsent, split};
use connectors::Connectors;
use damage::Trust;
use dead_letters::DeadLetters;
use delayed::DelayedMessages;
use epochs::Epochs;
use expiry::Expiry;
use flows::Flows;
use functions::{FunctionIndex, Functions};
use history::Calls;
use instances::{Instance, InstanceIndex, Instances, Status};
use io::{Activity, Broadcast, ChannelItem, ShellRequest, WorkerInput, WorkerOutput};
use logged::{Behind, Logged};
use mailbox::Waiting;
use memory::Account;
pub(crate) use memory::channel_bytes_max;
use offload::Offload;
use operations::Operations;
use outputs::Promises;
use overlay::Overlay;
use recovery::Replayed;
use remote::Remote;

/// The function type of connectors. Each has an address, so that workers can send it messages.
pub const SESSION_TYPE: TypeName = TypeName::from_static("fogfun/session");

#[derive(Clone)]
pub struct WorkerConfig {
    pub index: WorkerIndex,
    pub placement: Placement,
    pub application: Arc<Application>,
    pub limits: WorkerLimits,
    /// Seeds the jitter, which is the worker's only use of randomness.
    pub seed: u64,
    pub suspects: Vec<Suspect>,
    pub compute: Mode,
}

/// A message whose invocation was running when the process crashed, on this board or another.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub struct Suspect {
    pub address_hash: u64,
    /// Hash of the caller, type, bytes and headers.
    pub message_hash: u64,
    /// How often that board crashed while invoking the message.
    pub ends: u64,
}

/// After this many crashes, summed over all boards, a suspect becomes a dead letter without being invoked. A
/// lower value blames harmless messages after power cuts; a higher one prolongs the crash loop.
pub const UNCLEAN_ENDS_MAX: u64 = 3;

/// The part of the store's recovery result that a worker needs.
#[derive(Clone, Copy, Debug)]
pub struct WorkerStart {
    /// The last committed epoch.
    pub epoch: Epoch,
    /// The data directory's identity, part of message ids.
    pub identity: u64,
    /// A further component of message ids: see [`Recovered`](crate::store::Recovered).
    pub ids: u64,
    /// How sessions start. With `None` the worker is at rest: it only answers admin requests.
    pub sessions: Option<SessionStart>,
    /// If set, the worker accepts and invokes nothing until a fold has made room, even in its first turn.
    pub is_log_full: bool,
}

/// A worker's bounds. A node divides the bounds of its board profile among its workers.
#[derive(Clone, Debug, PartialEq)]
pub struct WorkerLimits {
    /// Bytes of memory for everything that is queued or cached. As they run out, the worker spills, then
    /// closes the intake, then suspends addresses.
    pub memory_bytes: usize,
    /// Bytes that an epoch may write. At this bound the epoch is cut. If another epoch is still in flight,
    /// invocations pause until it is committed. The intake pauses until the cut.
    pub epoch_bytes: usize,
    /// Bytes of one invocation's effects. An invocation that exceeds them fails.
    pub effects_bytes_max: usize,
    /// Capacity of a channel between two workers. All channels into one worker together hold at most 12 % of
    /// `memory_bytes`.
    pub channel_bytes: u32,
    /// Messages that may wait in this worker's mailboxes. At this bound the intake closes.
    pub messages_max: u64,
    /// Dead letters kept per function type, or per ingress and kind of reason. The module chooses what
    /// happens at the bound: either the worker keeps the first and the newest and counts the rest, or the
    /// intake closes and addresses keep retrying.
    pub dead_letters_max: usize,
    /// Bytes of keys and values in one dead-letter group, with the policy of `dead_letters_max`.
    pub dead_letter_bytes_max: usize,
    /// Bytes of storage for records that wait for a peer, divided among all egresses. A worker with
    /// a full backlog accepts and invokes nothing.
    pub backlog_bytes_max: u64,
    /// Failed invocations after which a message becomes a dead letter.
    pub attempts_max: u32,
    /// The wait before the second attempt; doubles up to `backoff_max`, with jitter.
    pub backoff_min: Duration,
    pub backoff_max: Duration,
}

impl WorkerLimits {
    pub fn of(board: &BoardProfile) -> Self {
        let bytes = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        let memory_bytes = bytes(board.worker_account_bytes());
        Self {
            memory_bytes,
            epoch_bytes: bytes(board.worker_epoch_bytes()),
            effects_bytes_max: EFFECTS_BYTES_MAX.min(memory_bytes / 2),
            channel_bytes: board.channel_bytes.min(channel_bytes_max(memory_bytes, board.workers.into())),
            messages_max: u64::from(board.waiting_messages_max),
            dead_letters_max: DEAD_LETTERS_MAX,
            dead_letter_bytes_max: DEAD_LETTER_BYTES_MAX,
            // The base's pages may be half empty, and states need room too.
            backlog_bytes_max: board.mapped_base_bytes() / 4,
            attempts_max: board.attempts_max,
            backoff_min: Duration::from_millis(board.retry_first_ms),
            backoff_max: Duration::from_millis(board.retry_max_ms),
        }
    }
}

/// Records which message is being invoked, so that a restart can identify a message that killed the process.
pub trait Notes {
    fn begin(&mut self, address_hash: u64, message_hash: u64);
    /// The invocation returned or panicked, and the process survived. This does not clear a suspect: a
    /// message that only fails on its first attempt may kill the process on its second.
    fn end(&mut self);
    /// The working epoch has consumed a suspect.
    fn consumed(&mut self, address_hash: u64, message_hash: u64);
    fn cut(&mut self);
    /// The epoch that was cut is durable, which clears the suspects that it consumed.
    fn committed(&mut self);
    /// Reads the shell's clock, to measure invocations. `None` if the shell offers no clock.
    fn clock_us(&self) -> Option<u64> {
        None
    }
    /// Reads the runtime time, which invocations have moved beyond the turn's `now`.
    fn runtime(&self) -> Option<Instant> {
        None
    }
}

/// One worker: a state machine without a clock, thread or socket.
///
/// First pass the log's records to [`replay`](Self::replay), in order, then call [`start`](Self::start) once.
/// After that, call these methods in any order, with a `now` that never goes back:
///
/// - [`handle_input`](Self::handle_input), when an input has arrived;
/// - [`handle_timeout`](Self::handle_timeout), when [`poll_timeout`](Self::poll_timeout) is due;
/// - [`run`](Self::run), after either of them, until it returns `false`.
///
/// After `start` and after each of these calls, call [`poll_output`](Self::poll_output) until it returns
/// `None`. Each call may change the result of every method; the passing of time alone changes nothing. So
/// once the outputs are drained and `run` has returned `false`, the shell may sleep until the next input or
/// timeout.
pub struct Worker<B, N> {
    config: WorkerConfig,
    base: B,
    notes: N,
    outputs: VecDeque<WorkerOutput>,
    epochs: Epochs,
    /// Collects the working epoch's deletes as they happen.
    frame: FrameBuilder,
    /// Instances with messages or states that the working epoch's frame must carry.
    touched: Vec<InstanceIndex>,
    /// The last arrival number issued in each key group; 0 if none.
    arrivals: Vec<u64>,
    /// Groups whose arrival number the working epoch's frame must carry.
    arrivals_used: GroupSet,
    trust: Trust,
    instances: Instances,
    run_queue: VecDeque<InstanceIndex>,
    retries: BTreeSet<(Instant, InstanceIndex)>,
    /// Instances whose effects did not fit in memory, with the bytes that each needs.
    memory_waiters: VecDeque<(InstanceIndex, usize)>,
    /// One per other worker.
    channels: Vec<Channel>,
    delayed: DelayedMessages,
    /// Postpones delayed messages that are due until this time. `Instant::MAX` means until there is room.
    delayed_held: Option<Instant>,
    operations: Operations,
    overlay: Overlay,
    dead_letters: DeadLetters,
    /// States that were replayed from the log and are not in the base yet.
    logged: Logged,
    expiry: Expiry,
    downtime: Option<Box<downtime::Downtime>>,
    connectors: Connectors,
    functions: Functions,
    remote: Remote,
    offload: Offload,
    /// Reused from one invocation to the next.
    effects: Effects,
    scratch: Vec<u8>,
    account: Account,
    activity: Activity,
    reported: Activity,
    promises: Promises,
    counters: BTreeMap<&'static str, u64>,
    invocations: u64,
    flows: Flows,
    calls: Calls,
    random: fastrand::Rng,
    is_at_rest: bool,
    stop: Option<Instant>,
    is_stopped: bool,
    replayed: Replayed,
}

/// Where a message went.
struct Sent {
    is_here: bool,
    /// The target's function. `None` for a connector or a waiting client.
    to: Option<FunctionIndex>,
}

#[derive(Clone, Copy, Default, Debug)]
struct GroupSet(u128);

const _: () = assert!(KEY_GROUPS as u32 <= u128::BITS);

impl GroupSet {
    fn insert(&mut self, group: KeyGroup) {
        self.0 |= 1 << group.number();
    }

    fn contains(self, group: KeyGroup) -> bool {
        self.0 >> group.number() & 1 == 1
    }

    fn iter(self) -> impl Iterator<Item = KeyGroup> {
        KeyGroup::all().filter(move |group| self.contains(*group))
    }
}

impl<B: BaseRead, N: Notes> Worker<B, N> {
    pub fn new(config: WorkerConfig, base: B, notes: N) -> Self {
        let others = config.placement.workers().filter(|&other| other != config.index);
        let channels = others.map(|peer| Channel::new(peer, config.limits.channel_bytes)).collect();
        Self {
            epochs: Epochs::after(REPLAYED),
            frame: FrameBuilder::default(),
            touched: Vec::new(),
            arrivals: vec![0; usize::from(KEY_GROUPS)],
            arrivals_used: GroupSet::default(),
            trust: Trust::default(),
            instances: Instances::default(),
            run_queue: VecDeque::new(),
            retries: BTreeSet::new(),
            memory_waiters: VecDeque::new(),
            channels,
            delayed: DelayedMessages::default(),
            delayed_held: None,
            operations: Operations::default(),
            overlay: Overlay::default(),
            dead_letters: DeadLetters::new(&config.limits),
            logged: Logged::default(),
            expiry: Expiry::default(),
            downtime: None,
            connectors: Connectors::new(&config.application.connectors()),
            functions: Functions::default(),
            remote: Remote::default(),
            offload: Offload::default(),
            effects: Effects::default(),
            scratch: Vec::new(),
            account: Account::new(&config.limits),
            activity: Activity::default(),
            reported: Activity::default(),
            promises: Promises::default(),
            counters: BTreeMap::new(),
            invocations: 0,
            flows: Flows::default(),
            calls: Calls::default(),
            random: fastrand::Rng::with_seed(config.seed),
            is_at_rest: false,
            stop: None,
            is_stopped: false,
            replayed: Replayed::default(),
            outputs: VecDeque::new(),
            config,
            base,
            notes,
        }
    }

    pub fn handle_input(&mut self, now: Instant, input: WorkerInput) {
        match input {
            WorkerInput::Channel { from, items } => self.handle_channel(now, from, items),
            WorkerInput::Cut { epoch } => self.cut(now, epoch, None),
            WorkerInput::Broadcast(Broadcast::Committed(epoch)) => self.handle_committed(now, epoch),
            WorkerInput::Broadcast(Broadcast::Folded(epoch)) => self.handle_folded(now, epoch),
            WorkerInput::Broadcast(Broadcast::LogFull(is_full)) => {
                (self.account.is_log_full, self.account.is_fold_failing) = (is_full, false);
                if is_full {
                    self.delete_all_expired(now);
                }
            }
            WorkerInput::Broadcast(Broadcast::NotFolded) => self.account.is_fold_failing = true,
            WorkerInput::Broadcast(Broadcast::GiveWay(session, until)) => self.give_way(now, session, until),
            WorkerInput::Broadcast(Broadcast::Downtime(time)) => self.handle_downtime(now, time),
            WorkerInput::Broadcast(Broadcast::Notice(notice)) => {
                self.notify_connectors(now, || SessionInput::Notice(notice))
            }
            WorkerInput::Broadcast(Broadcast::Serving(endpoint)) => self.ask_again(now, endpoint),
            WorkerInput::Broadcast(Broadcast::Stop(deadline)) => self.handle_stop(now, deadline),
            WorkerInput::Synced { session, record } => {
                self.handle_session(now, session, SessionInput::Synced { record });
            }
            WorkerInput::Session { session, input } => self.handle_session(now, session, input),
            WorkerInput::Called { call, outcome } => self.handle_called(now, call, &outcome),
            WorkerInput::Computed { number, outcome } => self.handle_computed(number, outcome),
            WorkerInput::Left(leaving) => self.handle_left(now, leaving.of),
            WorkerInput::Parcel { session, parcel } => {
                self.drive(now, session, |connector, port| connector.handle_parcel(&parcel, port));
            }
            WorkerInput::Operated { number, result } => self.handle_operated(now, number, result),
            WorkerInput::Admin { request, question } => self.handle_admin(now, request, question),
        }
        self.settle(now);
    }

    /// Runs at most `invocations_max` invocations. Returns whether more are runnable.
    pub fn run(&mut self, now: Instant, invocations_max: usize) -> bool {
        let mut effects = std::mem::take(&mut self.effects);
        for _ in 0..invocations_max {
            if self.must_pause() {
                break;
            }
            let Some(at) = self.run_queue.pop_front() else {
                break;
            };
            self.invoke_first(now, at, &mut effects);
        }
        self.effects = effects;
        self.settle(now);
        !self.run_queue.is_empty() && !self.must_pause()
    }

    pub fn poll_output(&mut self) -> Option<WorkerOutput> {
        self.outputs.pop_front()
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        let delayed = self.delayed.first_due_ms().filter(|_| !self.is_at_rest).map(Instant::from_millis);
        let delayed = delayed.max(self.delayed_held).filter(|at| *at != Instant::MAX);
        let retry = self.retries.first().map(|&(at, _)| at);
        let connectors = self.connectors.poll_timeout();
        let remote = self.remote.poll_timeout();
        let memory = self.poll_memory_timeout();
        let expiry = self.expiry.poll_timeout().into_iter().chain(self.poll_downtime_timeout()).min();
        [delayed, retry, connectors, remote, memory, expiry, self.stop.filter(|_| !self.is_stopped)]
            .into_iter()
            .flatten()
            .min()
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        if !self.is_at_rest {
            self.fire_delayed(now);
        }
        self.retry_failed(now);
        self.subtract_downtime(now);
        self.release_due(now);
        if self.expiry.poll_timeout().is_some_and(|due| due <= now) {
            self.look_for_expired(now);
        }
        self.handle_connector_timeouts(now);
        self.settle(now);
    }

    /// The bytes of all backlogs of this worker.
    pub(crate) fn backlog_bytes(&self) -> u64 {
        self.connectors.backlog_bytes()
    }

    pub fn working_epoch(&self) -> Epoch {
        self.epochs.working
    }

    /// Delivers a message locally or over a channel. `from` is the sender's key group.
    fn send(&mut self, now: Instant, from: KeyGroup, message: Message) -> Sent {
        if let Some(at) = self.instances.find(&message.target) {
            // An instance in memory belongs to one of this worker's groups, and is never a session.
            let Self { instances, functions, .. } = self;
            let Instance { address, function, group, .. } = instances.at(at);
            let function = *function.get_or_insert_with(|| functions.place(address.function_type()));
            let group = *group;
            let arrival = self.next_arrival(group);
            let (_, envelope) = split(message);
            self.mark_dirty(now);
            self.enqueue_at(at, Waiting { arrival, persisted: Epoch(0), envelope });
            return Sent { is_here: true, to: Some(function) };
        }
        let group = message.target.key_group();
        let owner = self.config.placement.owner(group);
        let target = message.target.function_type();
        let to = (*target != SESSION_TYPE && *target != REPLY_TYPE).then(|| self.functions.place(target));
        if owner == self.config.index {
            self.deliver(now, group, message);
            return Sent { is_here: true, to };
        }
        let channel = self.channel_to(owner);
        match self.channels[channel].try_send(message) {
            Ok(()) => self.activity.sent += 1,
            Err(message) => {
                let number = self.next_arrival(from);
                let unsent = Unsent { group: from, number, persisted: Epoch(0), message };
                self.channels[channel].wait(unsent);
            }
        }
        self.mark_dirty(now);
        Sent { is_here: false, to }
    }

    /// Puts a message into its mailbox, or passes it to its connector. `group` is the target's key group.
    fn deliver(&mut self, now: Instant, group: KeyGroup, message: Message) {
        self.mark_dirty(now);
        if *message.target.function_type() == REPLY_TYPE {
            self.count(REPLIES_COUNTER);
            self.promise(ShellRequest::Replied {
                waiter: message.target.id().into(),
                value: message.argument,
            });
            return;
        }
        if *message.target.function_type() == SESSION_TYPE {
            self.deliver_to_connector(now, message, None);
            return;
        }
        let arrival = self.next_arrival(group);
        let (target, envelope) = split(message);
        self.enqueue(&target, Waiting { arrival, persisted: Epoch(0), envelope });
    }

    fn enqueue(&mut self, target: &Address, waiting: Waiting) -> InstanceIndex {
        let at = self.instances.find_or_insert(target);
        self.enqueue_at(at, waiting);
        at
    }

    fn enqueue_at(&mut self, at: InstanceIndex, waiting: Waiting) {
        self.touch(at);
        let instance = self.instances.at(at);
        instance.mailbox.push(waiting);
        if instance.status == Status::Idle {
            self.requeue(at);
        }
    }

    fn touch(&mut self, at: InstanceIndex) {
        let working = self.epochs.working;
        let instance = self.instances.at(at);
        if instance.touched != working {
            instance.touched = working;
            self.touched.push(at);
        }
    }

    fn next_arrival(&mut self, group: KeyGroup) -> u64 {
        self.prove(group);
        let next = &mut self.arrivals[group.index()];
        *next += 1;
        *next
    }

    fn channel_to(&self, peer: WorkerIndex) -> usize {
        if peer < self.config.index { peer.0 } else { peer.0 - 1 }
    }

    fn handle_channel(&mut self, now: Instant, from: WorkerIndex, items: Vec<ChannelItem>) {
        let channel = self.channel_to(from);
        debug_assert_eq!(self.channels[channel].peer, from);
        for item in items {
            match item {
                ChannelItem::Message(message) => {
                    self.activity.handled += 1;
                    self.channels[channel].take(&message);
                    self.take_from_channel(now, channel, message);
                }
                ChannelItem::Barrier(epoch) => self.handle_barrier(now, channel, epoch),
                ChannelItem::Credit(bytes) => {
                    self.channels[channel].add_credit(bytes);
                    self.hand_over_waiting(now, channel);
                }
            }
        }
    }

    /// Sends the messages that waited for a channel's credit, and deletes their stored copies.
    fn hand_over_waiting(&mut self, now: Instant, channel: usize) {
        let Self { channels, frame, activity, .. } = self;
        let mut any = false;
        channels[channel].hand_over_waiting(|unsent| {
            activity.sent += 1;
            any = true;
            if unsent.persisted != Epoch(0) {
                frame.delete(&Key::Unsent { group: unsent.group, number: unsent.number });
            }
        });
        if any {
            self.mark_dirty(now);
        }
    }

    fn handle_stop(&mut self, now: Instant, deadline: Instant) {
        self.stop = Some(deadline);
        self.notify_connectors(now, || SessionInput::Stop { deadline });
    }

    fn mark_dirty(&mut self, now: Instant) {
        self.activity.first_effect.get_or_insert(now);
    }

    fn count(&mut self, kind: &'static str) {
        *self.counters.entry(kind).or_default() += 1;
    }

    fn event(&mut self, kind: &'static str, text: String) {
        self.count(kind);
        self.shell_request(ShellRequest::Event { kind, text });
    }

    fn shell_request(&mut self, shell_request: ShellRequest) {
        self.outputs.push_back(WorkerOutput::ShellRequest(shell_request));
    }

    /// Follows each input and run: grants credit, opens or closes the intake, flushes the channels, and
    /// reports the worker's activity.
    fn settle(&mut self, now: Instant) {
        if self.delayed_held == Some(Instant::MAX) {
            self.fire_delayed(now);
        }
        self.flush_connectors(now);
        self.advance_backlogs(now);
        self.balance_memory(now);
        let has_room = !self.channels.is_empty() && self.has_room();
        for at in 0..self.channels.len() {
            if has_room {
                self.channels[at].give(self.config.limits.channel_bytes);
            }
            if let Some(items) = self.channels[at].take_outgoing() {
                self.outputs.push_back(WorkerOutput::Channel { to: self.channels[at].peer, items });
            }
        }
        self.activity.runnable = !self.run_queue.is_empty() && !self.must_pause();
        self.activity.urgent = self.is_epoch_full() || self.promises.are_urgent() || self.stop.is_some();
        self.activity.delayed = 0 < self.delayed.count();
        self.activity.working = self.epochs.working;
        if self.activity != self.reported {
            self.reported = self.activity;
            self.outputs.push_back(WorkerOutput::Activity(self.activity));
            // The node counts a worker with uncommitted effects as running until it reports `Stopped` again.
            self.is_stopped &= self.activity.first_effect.is_none();
        }
        self.check_stopped(now);
    }

    fn check_stopped(&mut self, now: Instant) {
        let Some(deadline) = self.stop else { return };
        // Messages that a full log or backlog blocks are already durable.
        let is_quiet = self.connectors.are_stopped()
            && (self.run_queue.is_empty() || self.account.is_storage_full())
            && self.activity.first_effect.is_none()
            && self.epochs.in_flight.is_none();
        let is_stopped = is_quiet || deadline <= now;
        if is_stopped && !self.is_stopped {
            self.outputs.push_back(WorkerOutput::Stopped);
        }
        self.is_stopped = is_stopped;
    }
}

/// Stands for the unknown epoch that wrote a recovered entry. The first fold after a start covers all of
/// them.
const REPLAYED: Epoch = Epoch(1);
