//! A worker's part in [a move](fogfun_core::connector::flink_move) to Flink: its phase, the queries of the
//! gateway, and the stand-in for functions that have moved.
//!
//! All code for a move to Flink is here and in `drive`. The other parts only read the phase: it closes the
//! ingresses, holds the timers, and sends messages and timers through [`relayed`] and [`relayed_timer`].
//!
//! Invariants:
//! - A worker counts its remaining work only after its ingresses know the phase.
//! - The gateway's worker counts last, so it has all messages that the others sent before they counted.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use embassy_time::Instant;
use fogfun_core::connector::flink_move::{
    FAILED, GATEWAY, MovePhase, MoveQuery, MoveReport, OPERATION, PHASE_KEY, RELAYED, RemainingCounts, TIMER,
    is_phase_key,
};
use fogfun_core::connector::io::ConnectorIndex;
use fogfun_core::function::Directory;
use fogfun_core::function::effects::{Effects, OperationEffect};
use fogfun_core::state::base::BaseRead;
use fogfun_core::state::key::{CONNECTOR_TYPE, KeyKind, group_of, kind_prefix};
use fogfun_core::state::value::{
    DeadLetter, Envelope, decode_dead_letter, decode_operation, encode_delayed, encode_unsent,
};
use fogfun_core::value::key_group::{KeyGroup, Placement, WorkerIndex};
use fogfun_core::value::{Address, TypedValue};

use crate::admin::StateSearch;
use crate::channels::WorkerChannels;
use crate::damage::UncheckedReader;
use crate::delayed::{DelayedMessage, TimerKey};
use crate::instances::{Instances, SchedulingState};
use crate::invocation_outcome::InvocationOutcome;
use crate::io::AddressedEnvelope;
use crate::io::{ChannelItem, FlinkMoveItem};
use crate::storage::Storage;

mod drive;

#[derive(Default)]
pub(crate) struct MoveState {
    gateway: Option<ConnectorIndex>,
    phase: MovePhase,
    /// Whether the replayed log contains the phase of the move to Flink, so that the copy in the LMDB base is
    /// outdated.
    is_replayed: bool,
    /// Whether the ingresses were last told that the move to Flink has closed them.
    is_closed: bool,
    /// The queries and reports about the move to Flink that wait to be handled, each with the worker that
    /// sent it.
    inbox: VecDeque<(WorkerIndex, FlinkMoveItem)>,
    due: Option<Instant>,
    /// While the gateway counts all workers' remaining work (a census): the number of reports still missing,
    /// and the sum of those received.
    gathering: Option<(usize, MoveReport)>,
}

impl MoveState {
    pub(super) fn new(gateway: Option<ConnectorIndex>) -> Self {
        Self { gateway, ..Self::default() }
    }

    fn gateway(&self) -> Option<ConnectorIndex> {
        self.gateway
    }

    #[inline]
    pub(crate) fn phase(&self) -> MovePhase {
        self.phase
    }

    /// Picks up the phase of the move to Flink if this replayed log record holds it. Every worker does so,
    /// not only the key's owner.
    pub(crate) fn replay(&mut self, key: &[u8], value: Option<&[u8]>) {
        if is_phase_key(key) {
            self.phase = MovePhase::decode(value.unwrap_or_default());
            self.is_replayed = true;
        }
    }

    /// Reads the phase from the base, unless the log contained it. If damage makes the phase unreadable, the
    /// node must accept no records.
    pub(crate) fn recover(&mut self, base: &impl BaseRead) {
        if self.is_replayed {
            return;
        }
        let key = PHASE_KEY.to_vec();
        let mut value = Vec::new();
        let read = if self.gateway.is_some() {
            base.get(&key, &mut value)
        } else {
            UncheckedReader(base).get(&key, &mut value)
        };
        self.phase = match read {
            Ok(true) => MovePhase::decode(&value),
            Err(_) if self.gateway.is_some() => MovePhase::Resting,
            _ => MovePhase::Here,
        };
    }

    /// Returns whether the move to Flink has closed or reopened the ingresses since the last call. The caller
    /// must then notify them.
    pub(crate) fn take_change(&mut self) -> bool {
        let is_closed = self.phase.closes_ingresses();
        std::mem::replace(&mut self.is_closed, is_closed) != is_closed
    }

    /// Passes a query of the gateway, which runs on this worker, to the workers that answer it.
    pub(super) fn ask(
        &mut self,
        now: Instant,
        query: MoveQuery,
        (own, placement): (WorkerIndex, Placement),
        channels: &mut WorkerChannels,
    ) {
        let mut asked: Vec<_> = placement.workers().filter(|worker| *worker != own).collect();
        match &query {
            MoveQuery::Remaining(phase) => {
                self.phase = *phase;
                self.gathering =
                    Some((placement.worker_count(), MoveReport::Remaining(RemainingCounts::default())));
            }
            MoveQuery::States(after) => {
                let owner = group_of(after).map_or(WorkerIndex(0), |group| placement.owner(group));
                asked.retain(|worker| *worker == owner);
            }
        }
        for worker in &asked {
            channels.pass(*worker, ChannelItem::Move(Box::new(FlinkMoveItem::Query(query.clone()))));
        }
        if asked.is_empty() {
            self.receive(now, own, FlinkMoveItem::Query(query));
        }
    }

    /// Queues a query or report about the move to Flink. A new phase in it applies at once, because the
    /// messages that follow may depend on it.
    pub(crate) fn receive(&mut self, now: Instant, from: WorkerIndex, item: FlinkMoveItem) {
        if let FlinkMoveItem::Query(MoveQuery::Remaining(phase)) = item {
            self.phase = phase;
        }
        self.inbox.push_back((from, item));
        self.due = Some(now);
    }

    /// Returns the envelope to store in a message's dead letter. A function that has moved to Flink returns
    /// its failed messages in a wrapper, which this removes.
    pub(crate) fn letter_of(&self, target: &Address, envelope: Envelope) -> Envelope {
        match MovedMessageAction::new(target, &envelope) {
            MovedMessageAction::Failed(dead) if self.phase.has_left() => dead.letter,
            _ => envelope,
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.due
    }

    fn pop(&mut self) -> Option<(WorkerIndex, FlinkMoveItem)> {
        self.due.take_if(|_| self.inbox.len() <= 1);
        self.inbox.pop_front()
    }

    /// Adds one worker's report to the answer for the Flink gateway. Returns that answer once every worker
    /// that was asked has reported.
    fn gather(&mut self, now: Instant, own: WorkerIndex, report: MoveReport) -> Option<MoveReport> {
        let Some((awaited, all)) = &mut self.gathering else { return Some(report) };
        match (all, report) {
            (MoveReport::Remaining(sum), MoveReport::Remaining(one)) => {
                sum.waiting += one.waiting;
                sum.undelivered += one.undelivered;
                sum.sent += one.sent;
                sum.received += one.received;
            }
            (_, MoveReport::Remaining(_)) => {}
            (all, obstacle) => *all = obstacle,
        }
        *awaited -= 1;
        if *awaited == 1 {
            self.receive(now, own, FlinkMoveItem::Query(MoveQuery::Remaining(self.phase)));
        }
        self.gathering.take_if(|(awaited, _)| *awaited == 0).map(|(_, all)| all)
    }
}

/// Reads the page that follows the key `after`, which lies in one of this worker's key groups.
fn read_page(
    now: Instant,
    storage: &Storage<impl BaseRead>,
    instances: &Instances,
    after: &[u8],
    mut room: usize,
) -> MoveReport {
    let mut entries = Vec::new();
    let end = StateSearch::new(now, storage, instances).visit_some(after, &mut |key, value| {
        room = room.saturating_sub(key.len() + value.value.len());
        entries.push((key.to_vec(), value));
        if room == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    let following = storage.groups(after).last().and_then(|last| KeyGroup::from_number(last.number() + 1));
    match (damage(storage), end) {
        (Some(text), _) => MoveReport::Obstacle(text),
        (None, Err(error)) => MoveReport::Obstacle(error.to_string()),
        (None, Ok(end)) => MoveReport::States(
            entries,
            end.or_else(|| Some(kind_prefix(following?, KeyKind::State).to_vec())),
        ),
    }
}

fn damage(storage: &Storage<impl BaseRead>) -> Option<String> {
    let is_damaged = storage.groups(&[]).any(|group| storage.is_damaged(group));
    is_damaged.then(|| "storage is damaged: run `fogfun doctor`".to_owned())
}

/// Reports messages for a function that is not in the module. They are never handled, so the node would never
/// become idle.
fn unbound(instances: &Instances) -> Option<String> {
    let (_, instance) =
        instances.iter().find(|(_, instance)| instance.status() == SchedulingState::Unbound)?;
    let name = instance.address.function_type();
    Some(format!("messages wait for {name}, which is not in the module: run `fogfun messages drop {name}`"))
}

/// Wraps a message for a function that has moved to Flink into a message for the gateway, which forwards it.
pub(super) fn relayed(message: AddressedEnvelope) -> AddressedEnvelope {
    let AddressedEnvelope { target, envelope } = message;
    let mut bytes = Vec::new();
    encode_unsent(&target, &envelope, &mut bytes);
    for_gateway(Some(target), TypedValue::new(RELAYED, bytes))
}

pub(crate) fn relayed_timer(timer: &TimerKey, delayed: &DelayedMessage) -> AddressedEnvelope {
    let mut bytes = timer.due_ms().to_be_bytes().to_vec();
    encode_delayed(&delayed.target, &delayed.envelope, delayed.token.as_deref(), &mut bytes);
    for_gateway(timer.sender(), TypedValue::new(TIMER, bytes))
}

fn for_gateway(caller: Option<Address>, argument: TypedValue) -> AddressedEnvelope {
    let Ok(target) = Address::new(CONNECTOR_TYPE, GATEWAY.as_str()) else {
        unreachable!("the name is short")
    };
    AddressedEnvelope { target, envelope: Envelope::new(caller, argument, None) }
}

/// Handles a message in place of its function, which has moved to Flink.
#[cold]
pub(crate) fn stand_in(
    target: &Address,
    envelope: &Envelope,
    directory: &dyn Directory,
    effects: &mut Effects,
) -> InvocationOutcome {
    match MovedMessageAction::new(target, envelope) {
        MovedMessageAction::Operation(effect) if directory.has_operation(&effect.operation) => {
            effects.clear();
            effects.operations.push(effect);
            InvocationOutcome::Succeeded
        }
        MovedMessageAction::Operation(effect) => {
            InvocationOutcome::Failed(format!("this node has no operation `{}`", effect.operation).into())
        }
        MovedMessageAction::Failed(dead) => InvocationOutcome::GivenUp(Box::new(dead)),
        MovedMessageAction::Relay => InvocationOutcome::Left,
    }
}

/// What the node does with a message whose function has moved to Flink.
enum MovedMessageAction {
    Operation(OperationEffect),
    Failed(DeadLetter),
    /// Forward the message to Flink. Examples are the outcome of an operation, and a retried dead letter.
    Relay,
}

impl MovedMessageAction {
    fn new(target: &Address, Envelope { caller, value: argument, .. }: &Envelope) -> Self {
        let work = match &*argument.typename {
            _ if caller.as_ref() != Some(target) => None,
            OPERATION => decode_operation(argument.bytes())
                .map(|(operation, request)| Self::Operation(OperationEffect { operation, request })),
            FAILED => decode_dead_letter(argument.bytes()).map(Self::Failed),
            _ => None,
        };
        work.unwrap_or(Self::Relay)
    }
}
