//! Holds timers and ticks back after a downtime, until its records are handled. Then it releases them in the
//! order in which they were due.
//!
//! A catch-up begins at a start or a failover, after the process was frozen, and when the clock is set. It
//! consists of *rounds*, which the [`CatchUpCoordinator`] on worker 0 opens. In a round each worker applies a
//! [`TimerHold`], and reports when:
//!
//! 1. its ingresses have delivered what waited for them;
//! 2. the messages have arrived that other workers had sent before their last report;
//! 3. it has sent the timers and ticks that the hold releases;
//! 4. its functions have handled the messages that were in their mailboxes by then. A reading cancels a timer
//!    only when its function runs.
//!
//! So each round advances all messages by one address, however many new records arrive during it. Once the
//! module's `catchUp` time has passed, the rounds skip conditions 1 and 4. No round waits for the messages or
//! ticks of a failing address, and [`LiveTimers`] fire despite the hold.
//!
//! Invariants:
//! - A worker that holds timers or ticks back gets `CatchUpItem::Over` later, unless the node stops.
//! - Records and messages are never held. Nothing here is stored: after a crash the catch-up begins again.

mod coordinator;
mod live_timers;

use std::collections::VecDeque;
use std::fmt;

use coordinator::CatchUpCoordinator;
use embassy_time::{Duration, Instant};
use fogfun_core::admin::AlarmKind;
use fogfun_core::backoff::ticks;
use fogfun_core::connector::flink_move::MovePhase;
use fogfun_core::connector::io::{ClockSyncStatus, TimerHold, WallClock};
use fogfun_core::value::{Address, TypeName};
pub(super) use live_timers::LiveTimers;

use super::WorkerConfig;
use super::channels::WorkerChannels;
use super::connectors::Connectors;
use super::delayed::Timers;
use super::instances::{Instance, Instances, SchedulingState};
use super::io::{CatchUpItem, CatchUpRound, ChannelItem, RoundReport, WorkerIndex};
use super::outputs::OutputQueue;
use super::remote::RemoteCalls;

/// One worker's part in the catch-ups of its node.
#[derive(Debug)]
pub(super) struct CatchUp {
    own: WorkerIndex,
    workers: usize,
    /// Only worker 0 has one.
    coordinator: Option<CatchUpCoordinator>,
    hold: TimerHold,
    /// Which due timers and ticks must wait, as last passed to the timers and the connectors.
    applied: TimerHold,
    /// The catch-up round that the coordinator has opened, until this worker reports it as done.
    round: Option<OpenRound>,
    /// What this worker was waiting for when it last checked the open catch-up round.
    awaited: Option<WaitReason>,
    /// The last reading of the wall clock. `None` unless a connector of the module uses the clock.
    clock: Option<WallClock>,
    /// Whether the node has learned its downtime, and the connectors have not seen the new time yet.
    is_clock_outdated: bool,
    /// After the process was frozen, timers wait until this time, so that the host can first read its
    /// sockets.
    reading_until: Instant,
    /// The timers set by new records during the catch-up, which may fire although overdue ones wait. `None`
    /// outside a catch-up.
    live: Option<LiveTimers>,
    /// The addresses, on any worker, whose invocations have failed during this catch-up.
    failing: Vec<Address>,
    /// When to look again for failing addresses, which a catch-up does not wait for. `None` outside a
    /// catch-up.
    search_at: Option<Instant>,
    outbox: VecDeque<(WorkerIndex, CatchUpItem)>,
}

#[derive(Debug)]
struct OpenRound {
    round: CatchUpRound,
    /// What the worker was still waiting for when the catch-up's time ran out.
    given_up: Option<String>,
    /// Set once the catch-up round waits only for the functions to handle their messages.
    mailboxes: Option<MailboxScan>,
    check_at: Instant,
}

/// A scan over the instances. It stops at each instance that still has a message from before the scan began.
#[derive(Debug)]
struct MailboxScan {
    /// The last arrival number of each key group when the scan began.
    last_arrivals: Vec<u64>,
    position: usize,
}

/// What keeps a worker from reporting a catch-up round as done.
#[derive(Debug)]
enum WaitReason {
    Connector { name: TypeName, what: &'static str },
    Clock,
    Sockets,
    OtherWorkers,
    EarlierTimers,
    Function(TypeName),
}

/// The parts of the worker that `CatchUp::step` uses to check whether a catch-up round is done.
pub(super) struct CatchUpContext<'a> {
    pub(super) connectors: &'a Connectors,
    pub(super) timers: &'a Timers,
    pub(super) instances: &'a Instances,
    pub(super) remote: &'a RemoteCalls,
    /// The last arrival number of each key group.
    pub(super) arrivals: &'a [u64],
    /// Whether a downtime that was learned late is being subtracted from the timers.
    pub(super) are_timers_moving: bool,
    pub(super) channels: &'a mut WorkerChannels,
    pub(super) outputs: &'a mut OutputQueue,
}

impl CatchUp {
    /// Returns `None` if the module disables catch-ups.
    pub(super) fn new(config: &WorkerConfig) -> Option<Self> {
        let time_max = config.application.catch_up_max();
        let workers = config.placement.worker_count();
        (!time_max.is_zero()).then(|| Self {
            own: config.index,
            workers,
            coordinator: (config.index == COORDINATOR)
                .then(|| CatchUpCoordinator::new(workers, ticks(time_max))),
            hold: TimerHold::Nothing,
            applied: TimerHold::Nothing,
            round: None,
            awaited: None,
            clock: None,
            is_clock_outdated: false,
            reading_until: Instant::MIN,
            live: None,
            failing: Vec::new(),
            search_at: None,
            outbox: VecDeque::new(),
        })
    }

    /// Holds back all timers and ticks on this worker, and asks the coordinator on worker 0 to start a
    /// catch-up.
    pub(super) fn begin(&mut self) {
        self.hold = TimerHold::Everything;
        self.outbox.push_back((COORDINATOR, CatchUpItem::Wanted));
    }

    /// Handles a freeze of the process. Records may now be waiting in the sockets and at the peers.
    pub(super) fn on_freeze(&mut self, now: Instant) {
        self.reading_until = now + READING_TIME;
        if let Some(live) = &mut self.live {
            live.pause(self.reading_until);
        }
        self.begin();
    }

    /// Notes whether a call was caused by a new record or by the downtime, which decides whether its timers
    /// must wait. The call consumes the first `messages` of its mailbox; its effects are not applied yet.
    #[inline]
    pub(super) fn on_call(&mut self, instance: &Instance, messages: usize, channels: &mut WorkerChannels) {
        if let Some(live) = &mut self.live
            && let Some(last) = instance.mailbox.in_memory().take(messages).last()
            && let Some(item) = live.on_call(&instance.address, last)
        {
            self.tell_others(&item, channels);
        }
    }

    pub(super) fn live_timers(&mut self) -> Option<&mut LiveTimers> {
        self.live.as_mut()
    }

    /// Starts a catch-up when the node learns how long it was off, because older timers then become overdue.
    pub(super) fn on_downtime(&mut self) {
        self.is_clock_outdated = self.clock.is_some_and(|clock| !is_synchronised(clock));
        self.begin();
    }

    /// Starts a catch-up if the wall clock was just synchronised or set forward, because that can make
    /// schedule ticks overdue.
    pub(super) fn on_clock(&mut self, reading: WallClock) {
        self.is_clock_outdated &= !is_synchronised(reading);
        let Some(before) = self.clock.replace(reading) else { return };
        let expected_ms = before.unix_ms + reading.at.saturating_duration_since(before.at).as_millis();
        let is_set_forward = reading.unix_ms >= expected_ms + CLOCK_STEP_MS;
        if is_set_forward || (is_synchronised(reading) && !is_synchronised(before)) {
            self.begin();
        }
    }

    pub(super) fn receive(&mut self, now: Instant, from: WorkerIndex, item: CatchUpItem) {
        match (item, &mut self.coordinator) {
            (CatchUpItem::Wanted, Some(coordinator)) => coordinator.on_wanted(now),
            (CatchUpItem::Report(report), Some(coordinator)) => coordinator.on_report(now, from, report),
            (CatchUpItem::Wanted | CatchUpItem::Report(_), None) => unreachable!("they go to worker 0"),
            (CatchUpItem::Round(round), _) => {
                let awaited = self.awaited.take();
                let given_up = if round.waits_for_records { None } else { awaited };
                let given_up = given_up.map(|awaited| awaited.to_string());
                self.hold = round.hold;
                self.round = Some(OpenRound { round, given_up, mailboxes: None, check_at: now });
            }
            (CatchUpItem::Live(sender), _) => {
                if let Some(live) = &mut self.live {
                    live.add_sender(sender);
                }
            }
            (CatchUpItem::NotLive(sender), _) => {
                if let Some(live) = &mut self.live {
                    live.remove_sender(sender);
                }
            }
            (CatchUpItem::Failing(address), _) => {
                if self.hold != TimerHold::Nothing {
                    self.failing.push(address);
                }
            }
            (CatchUpItem::Over, _) => {
                self.hold = TimerHold::Nothing;
                self.round = None;
                self.awaited = None;
                self.failing = Vec::new();
            }
        }
    }

    /// Whether there is nothing to do until the next catch-up is asked for.
    #[inline]
    pub(super) fn is_idle(&self) -> bool {
        self.hold == TimerHold::Nothing
            && self.applied == TimerHold::Nothing
            && self.outbox.is_empty()
            && self.coordinator.as_ref().is_none_or(CatchUpCoordinator::is_idle)
    }

    /// Returns which timers and ticks must wait, if that has changed since the last call. The worker must
    /// pass it to its timers and connectors.
    pub(super) fn take_new_hold(&mut self, now: Instant, arrivals: &[u64]) -> Option<TimerHold> {
        if self.hold == TimerHold::Nothing {
            self.live = None;
            self.search_at = None;
        } else if self.applied == TimerHold::Nothing {
            self.live = Some(LiveTimers::new(arrivals));
            self.search_at = Some(now + SEARCH_INTERVAL);
        }
        (std::mem::replace(&mut self.applied, self.hold) != self.hold).then_some(self.hold)
    }

    /// Advances the catch-up: sends one queued item to a worker, or reports to the coordinator if the open
    /// round is done. Returns whether to call it again at once.
    pub(super) fn step(&mut self, now: Instant, mut context: CatchUpContext<'_>) -> bool {
        if let Some(coordinator) = &mut self.coordinator {
            coordinator.handle_timeout(now);
            self.outbox.extend(std::iter::from_fn(|| coordinator.poll_item()));
            if let Some(text) = coordinator.take_warning() {
                context.outputs.event(AlarmKind::CatchUpIncomplete, text);
            }
        }

        if let Some((to, item)) = self.outbox.pop_front() {
            if to == self.own {
                self.receive(now, to, item);
            } else {
                context.channels.pass(to, ChannelItem::CatchUp(Box::new(item)));
            }
            return true;
        }

        if self.search_at.is_some_and(|due| due <= now) {
            self.search_at = Some(now + SEARCH_INTERVAL);
            self.find_failing(&mut context);
        }

        let Some(mut open) = self.round.take() else { return false };
        // During and after a move to Flink, a round waits for nothing, because the move controls timers and
        // ticks.
        let is_here = context.connectors.phase() == MovePhase::Here;
        self.awaited = if is_here { self.find_awaited(now, &mut open, &mut context) } else { None };
        if self.awaited.is_some() {
            open.check_at = now + CHECK_INTERVAL;
            self.round = Some(open);
            return false;
        }

        let mut queued_for = |to: WorkerIndex| if to == self.own { 0 } else { context.channels.queued(to) };
        let report = RoundReport {
            number: open.round.number,
            sent: (0..self.workers).map(|to| queued_for(WorkerIndex(to))).collect(),
            has_messages: context.instances.held().envelopes > 0,
            first_timer_ms: if is_here { context.timers.overdue_ms(now) } else { None },
            first_tick_ms: if is_here { context.connectors.overdue_ms(now, &self.failing) } else { None },
            given_up: open.given_up,
        };
        self.outbox.push_back((COORDINATOR, CatchUpItem::Report(report)));
        true
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let deadline = self.coordinator.as_ref().and_then(CatchUpCoordinator::poll_timeout);
        let check = self.round.as_ref().map(|open| open.check_at);
        let live = self.live.as_ref().and_then(LiveTimers::poll_timeout);
        [deadline, check, live, self.search_at].into_iter().flatten().min()
    }

    /// What timers and ticks wait for on this worker, in words.
    pub(super) fn status(&self) -> Option<String> {
        self.awaited.as_ref().map(ToString::to_string)
    }

    /// Whether a timer or tick that is due waits on this worker.
    pub(super) fn holds_any(&self, now: Instant, timers: &Timers, connectors: &Connectors) -> bool {
        self.applied != TimerHold::Nothing
            && (timers.overdue_ms(now).is_some() || connectors.overdue_ms(now, &self.failing).is_some())
    }

    fn find_failing(&mut self, context: &mut CatchUpContext<'_>) {
        for (_, instance) in context.instances.iter() {
            if self.failing.len() < FAILING_MAX
                && fails(instance, context.instances, context.remote)
                && !self.failing.contains(&instance.address)
            {
                self.failing.push(instance.address.clone());
                self.tell_others(&CatchUpItem::Failing(instance.address.clone()), context.channels);
            }
        }
    }

    fn tell_others(&self, item: &CatchUpItem, channels: &mut WorkerChannels) {
        for to in (0..self.workers).map(WorkerIndex).filter(|to| *to != self.own) {
            channels.pass(to, ChannelItem::CatchUp(Box::new(item.clone())));
        }
    }

    /// Returns what this worker still waits for in the open catch-up round; `None` if the round is done. It
    /// checks the four conditions of the module comment in order.
    fn find_awaited(
        &self,
        now: Instant,
        open: &mut OpenRound,
        context: &mut CatchUpContext<'_>,
    ) -> Option<WaitReason> {
        let round = &open.round;
        if now < self.reading_until {
            return Some(WaitReason::Sockets);
        }
        if round.waits_for_records && open.mailboxes.is_none() {
            if let Some((name, what)) = context.connectors.awaited(now) {
                return Some(WaitReason::Connector { name: name.clone(), what });
            }
            if context.are_timers_moving || self.is_clock_outdated {
                return Some(WaitReason::Clock);
            }
        }
        for (from, sent) in round.sent_here.iter().enumerate() {
            if from != self.own.0 && context.channels.received_from(WorkerIndex(from)) < *sent {
                return Some(WaitReason::OtherWorkers);
            }
        }
        let mut overdue = context
            .timers
            .overdue_ms(now)
            .into_iter()
            .chain(context.connectors.overdue_ms(now, &self.failing));
        if overdue.any(|due_ms| round.hold.releases(due_ms)) {
            return Some(WaitReason::EarlierTimers);
        }
        if !round.waits_for_records {
            return None;
        }
        let begin_scan = || MailboxScan { last_arrivals: context.arrivals.to_vec(), position: 0 };
        let instance =
            open.mailboxes.get_or_insert_with(begin_scan).advance(context.instances, context.remote)?;
        Some(WaitReason::Function(instance.address.function_type().clone()))
    }
}

impl MailboxScan {
    /// Returns the next instance that has a message from before the scan, and whose function can run.
    fn advance<'a>(&mut self, instances: &'a Instances, remote: &RemoteCalls) -> Option<&'a Instance> {
        if instances.held().envelopes == 0 {
            return None;
        }
        let (position, instance) = instances.find_from(self.position, |instance| {
            let last_arrival = self.last_arrivals[instance.group.index()];
            let has_earlier = instance.mailbox.first_arrival().is_some_and(|first| first <= last_arrival);
            has_earlier && !fails(instance, instances, remote)
        })?;
        self.position = position;
        Some(instance)
    }
}

impl fmt::Display for WaitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Connector { name, what } => write!(f, "{what} (`{name}`)"),
            Self::Clock => f.write_str("a new reading of the clock"),
            Self::Sockets => f.write_str("the records that arrived while the node was frozen"),
            Self::OtherWorkers => f.write_str("messages on their way between workers"),
            Self::EarlierTimers => f.write_str("earlier timers and ticks"),
            Self::Function(function_type) => write!(f, "`{function_type}` to handle its messages"),
        }
    }
}

/// Whether an instance cannot handle its first message. An endpoint that is down does not count as a failure
/// here, because it may only be starting.
fn fails(instance: &Instance, instances: &Instances, remote: &RemoteCalls) -> bool {
    match instance.status() {
        SchedulingState::Idle => false,
        SchedulingState::Unbound | SchedulingState::Damaged | SchedulingState::WaitingForLimit { .. } => true,
        SchedulingState::WaitingForPeer => true,
        // A function that is paused although no migration runs waits for an absent board or for the operator.
        // That may take long, so it counts as failing.
        SchedulingState::PausedForMigration if !instances.has_migration_pause() => true,
        _ => {
            let remotely = instances.find(&instance.address).and_then(|index| remote.has_failed(index));
            let is_retrying = matches!(instance.status(), SchedulingState::Retrying { .. });
            remotely.unwrap_or(instance.failures > 0 || is_retrying)
        }
    }
}

fn is_synchronised(reading: WallClock) -> bool {
    matches!(reading.source, ClockSyncStatus::Synchronised | ClockSyncStatus::OnceSynchronised)
}

const COORDINATOR: WorkerIndex = WorkerIndex(0);
/// How often an open catch-up round is checked without an input, because a peer counts as absent after a
/// timeout.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often a worker searches for failing instances while a catch-up holds its timers back.
const SEARCH_INTERVAL: Duration = Duration::from_millis(250);
/// A worker that knows this many failing addresses looks for no more. Chosen: about 20 KB.
const FAILING_MAX: usize = 256;
/// How long timers wait after the process was frozen, so that the sockets are read first. Chosen: enough to
/// accept the waiting connections, and to pass their records between threads.
const READING_TIME: Duration = Duration::from_millis(200);
/// If the clock jumps forward by this much between two readings, it was set. Chosen: a time server corrects
/// smaller errors gradually.
const CLOCK_STEP_MS: u64 = 2_000;
