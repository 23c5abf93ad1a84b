//! The trace of a run: a hash of all events and, on request, the last events as text.
//!
//! Events are hashed field by field: numbers as eight little-endian bytes, byte strings after their length.
//! So the hash is the same in every build on every 64-bit machine, and costs a copy instead of formatting.
//! Only rare events, such as admin requests, are hashed as their `Debug` text.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt;
use std::rc::Rc;

use embassy_time::Instant;
use fogfun_cluster::{MemberInput, RaftInput, ReplicatedInput};
use fogfun_engine::coordinator::CoordinatorInput;
use fogfun_mqtt::client::session::ConnectorInput;
use fogfun_mqtt::fake_broker::BrokerInput;
use fogfun_store::{StoreCommand, StoreEvent};
use fogfun_worker::io::{AddressedEnvelope, Broadcast, ChannelItem, WorkerInput};

use super::event::ProgramEvent;
use super::{BoardEvent, BoardIndex, Event};

/// Keeps the last events of a run as text. Clones share the lines, so these survive a run that panics.
#[derive(Clone, Default)]
pub struct RecentEvents {
    lines: Rc<RefCell<VecDeque<String>>>,
    /// If set, it gets the remarks, and the recorder keeps nothing.
    remarks: Option<Rc<OnRemark>>,
}

type OnRemark = dyn Fn(Instant, &str);

impl fmt::Debug for RecentEvents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recorder").field("lines", &self.lines).finish_non_exhaustive()
    }
}

impl RecentEvents {
    /// A recorder that only passes on the remarks about faults.
    pub(crate) fn for_remarks(on_remark: impl Fn(Instant, &str) + 'static) -> Self {
        Self { remarks: Some(Rc::new(on_remark)), ..Self::default() }
    }

    /// The last events, the oldest first.
    pub fn lines(&self) -> Vec<String> {
        self.lines.borrow().iter().cloned().collect()
    }

    fn add(&self, now: Instant, what: &dyn fmt::Debug) {
        let mut line = format!("{:>12} us  {what:?}", now.as_ticks());
        if let Some((end, _)) = line.char_indices().nth(LINE_CHARACTERS_MAX) {
            line.truncate(end);
            line.push('…');
        }
        let mut lines = self.lines.borrow_mut();
        if lines.len() == LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(line);
    }
}

#[derive(Debug, Default)]
pub(super) struct Trace {
    hash: u64,
    scratch: HashBuffer,
    pub(super) recorder: Option<RecentEvents>,
}

impl Trace {
    pub(super) fn hash(&self) -> u64 {
        self.hash
    }

    pub(super) fn note(&mut self, now: Instant, event: &Event) {
        self.scratch.0.clear();
        self.scratch.number(now.as_ticks());
        self.scratch.event(event);
        self.hash = xxhash_rust::xxh3::xxh3_64_with_seed(&self.scratch.0, self.hash);
        if let Some(recorder) = &self.recorder
            && recorder.remarks.is_none()
            && is_worth_reading(event)
        {
            recorder.add(now, event);
        }
    }

    /// Adds a remark for the reader to the recorder. Remarks are not hashed.
    pub(super) fn remark(&self, now: Instant, what: &str) {
        match &self.recorder {
            Some(RecentEvents { remarks: Some(on_remark), .. }) => on_remark(now, what),
            Some(recorder) => recorder.add(now, &format_args!("--- {what}")),
            None => {}
        }
    }
}

/// False for routine events: runs of a worker, admin requests and pings.
fn is_worth_reading(event: &Event) -> bool {
    match event {
        Event::Board { event, .. } => !matches!(
            **event,
            BoardEvent::Run { .. } | BoardEvent::Worker { input: WorkerInput::Admin { .. }, .. }
        ),
        Event::Broker(BrokerInput::Received { bytes, .. }) | Event::FromBroker { bytes, .. } => {
            bytes.len() > PING_BYTES
        }
        _ => true,
    }
}

fn kind_of(command: &StoreCommand) -> u64 {
    match command {
        StoreCommand::Append(entries) => 3 + entries.len() as u64,
        StoreCommand::Write { entries, .. } => 3 + entries.len() as u64,
        StoreCommand::Rewrite => 1,
        StoreCommand::Fold | StoreCommand::FoldUpTo { .. } => 2,
    }
}

/// The bytes for the next step of the hash.
#[derive(Debug, Default)]
struct HashBuffer(Vec<u8>);

impl HashBuffer {
    fn event(&mut self, event: &Event) {
        match event {
            Event::Start(board) => {
                self.put_board(*board);
                self.number(0);
            }
            Event::Board { board, start, event } => {
                self.put_board(*board);
                self.board(*start, event);
            }
            Event::Return(board) => self.numbers([23, board.0 as u64]),
            Event::Silence { of, to } => self.numbers([24, of.0 as u64, to.0 as u64]),
            Event::Dial(one, other) => self.numbers([13, one.0 as u64, other.0 as u64]),
            Event::Broker(BrokerInput::Received { connection, bytes }) => {
                self.numbers([5, *connection]);
                self.bytes(bytes);
            }
            Event::Broker(BrokerInput::Accepted { connection }) => self.numbers([6, *connection]),
            Event::Broker(BrokerInput::Closed { connection }) => self.numbers([7, *connection]),
            Event::Broker(BrokerInput::Restart { persistent }) => self.numbers([8, u64::from(*persistent)]),
            Event::FromBroker { link, bytes } => {
                self.numbers([9, *link]);
                self.bytes(bytes);
            }
            Event::Kafka(request) => {
                self.numbers([40, request.link]);
                self.bytes(&request.bytes);
            }
            Event::Web(request) => self.text(request),
            Event::Delivery(step) => self.text(step),
            Event::Asked(step) => self.text(step),
            Event::Replica { replica, life, event } => {
                self.numbers([43, *replica as u64, *life]);
                self.program(event);
            }
            Event::ReplicaStarts(replica) => self.numbers([44, *replica as u64]),
            Event::DeviceDials(device) => self.numbers([42, *device as u64]),
            Event::BrokerClosed { link } => self.numbers([10, *link]),
        }
    }

    /// Adds the board's index, except for board 0: runs with a single board need none.
    fn put_board(&mut self, board: BoardIndex) {
        if board != BoardIndex(0) {
            self.numbers([12, board.0 as u64]);
        }
    }

    fn board(&mut self, start: u64, event: &BoardEvent) {
        match event {
            BoardEvent::Worker { worker, input } => {
                self.numbers([1, start, worker.0 as u64]);
                self.worker(input);
            }
            BoardEvent::Run { worker } => self.numbers([2, start, worker.0 as u64]),
            BoardEvent::Coordinator(input) => {
                self.numbers([3, start]);
                self.coordinator(input);
            }
            BoardEvent::Store(command) => self.numbers([4, start, kind_of(command)]),
            BoardEvent::Synchronised => self.numbers([40, start]),
            BoardEvent::End { .. } => self.numbers([11, start]),
            BoardEvent::Member(input) => self.member(start, input),
            BoardEvent::Lead { up_to, leader_context } => {
                self.numbers([16, start, leader_context.term, *up_to])
            }
            BoardEvent::PeerMessage { from, message } => {
                self.numbers([19, start, from.0]);
                self.text(message);
            }
            BoardEvent::ReadPart { to, from_key } => {
                self.numbers([21, start, to.0]);
                self.bytes(from_key);
            }
            BoardEvent::Unanswered { asked } => self.numbers([22, start, *asked]),
            BoardEvent::Compute(input) => {
                self.numbers([30, start]);
                self.text(input);
            }
            BoardEvent::Probed { with_brokers } => self.numbers([20, start, (*with_brokers).into()]),
            BoardEvent::Program(event) => {
                self.numbers([41, start]);
                self.program(event);
            }
            BoardEvent::Thaw => self.numbers([18, start]),
            BoardEvent::Confirmed { question } => self.numbers([17, start, *question]),
            BoardEvent::Tried { asked_ms } => self.numbers([29, start, *asked_ms]),
        }
    }

    /// The outcomes are hashed when they reach a worker.
    fn program(&mut self, event: &ProgramEvent) {
        match event {
            ProgramEvent::Input(_) => self.number(0),
            ProgramEvent::Timeout => self.number(1),
            ProgramEvent::Starts { process, life } => self.numbers([2, process.0 as u64, *life]),
            ProgramEvent::Runs { attempt, .. } => self.numbers([3, attempt.0]),
        }
    }

    fn worker(&mut self, input: &WorkerInput) {
        match input {
            WorkerInput::Channel { from, items } => {
                self.numbers([0, from.0 as u64, items.len() as u64]);
                for item in items {
                    match item {
                        ChannelItem::Message(message) | ChannelItem::Post(message) => self.message(message),
                        ChannelItem::Barrier(epoch) => self.numbers([1, epoch.0]),
                        ChannelItem::Credit(bytes) => self.numbers([2, u64::from(*bytes)]),
                        ChannelItem::IdQuery(_)
                        | ChannelItem::IdPage(_)
                        | ChannelItem::Scan(_)
                        | ChannelItem::Cause(_)
                        | ChannelItem::SessionUpdate(_)
                        | ChannelItem::Move(_)
                        | ChannelItem::Outrun(_)
                        | ChannelItem::CatchUp(_)
                        | ChannelItem::Migration(_) => self.text(item),
                    }
                }
            }
            WorkerInput::Cut { epoch } => self.numbers([1, epoch.0]),
            WorkerInput::Broadcast(Broadcast::Committed(epoch)) => self.numbers([2, epoch.0]),
            WorkerInput::Broadcast(Broadcast::Folded(epoch)) => self.numbers([3, epoch.0]),
            WorkerInput::Synced { connector, record } => self.numbers([4, connector.0 as u64, *record]),
            WorkerInput::Connector { connector, input: ConnectorInput::Received { connection, bytes } } => {
                self.numbers([5, connector.0 as u64, connection.0]);
                self.bytes(bytes);
            }
            WorkerInput::DriverMessage { message, .. } => self.text(message),
            other => self.text(other),
        }
    }

    fn message(&mut self, message: &AddressedEnvelope) {
        self.number(0);
        self.bytes(message.target.function_type().as_str().as_bytes());
        self.bytes(message.target.id().as_bytes());
        self.bytes(message.envelope.value.typename.as_bytes());
        self.bytes(message.envelope.value.bytes());
    }

    fn member(&mut self, start: u64, input: &MemberInput) {
        match input {
            MemberInput::Received { from, frame } => {
                self.numbers([14, start, from.0]);
                self.bytes(&frame.encode());
            }
            MemberInput::Replicated(ReplicatedInput::Coordinator(command)) => {
                self.numbers([25, start, kind_of(command)])
            }
            MemberInput::Replicated(ReplicatedInput::Raft(RaftInput::Confirm { question })) => {
                self.numbers([26, start, *question])
            }
            MemberInput::Replicated(ReplicatedInput::Store(StoreEvent::Appended { synced, log })) => {
                self.numbers([28, start, *synced, *log as u64]);
            }
            _ => {
                self.numbers([15, start]);
                self.text(input);
            }
        }
    }

    fn coordinator(&mut self, input: &CoordinatorInput) {
        match input {
            CoordinatorInput::Activity { worker, activity } => {
                let first = activity.first_effect.map_or(u64::MAX, |at| at.as_ticks());
                let is = [
                    activity.runnable,
                    activity.urgent,
                    activity.delayed,
                    activity.is_deferrable,
                    activity.has_result,
                    activity.expects_reply,
                ];
                self.numbers([
                    0,
                    worker.0 as u64,
                    first,
                    activity.sent,
                    activity.handled,
                    activity.working.0,
                ]);
                self.numbers(is.map(u64::from));
            }
            CoordinatorInput::Section { worker, epoch, sections } => {
                self.numbers([1, worker.0 as u64, epoch.0]);
                self.bytes(sections);
            }
            CoordinatorInput::SessionEntry { worker, connector, number, deadline, key, value } => {
                self.numbers([2, worker.0 as u64, connector.0 as u64, *number, deadline.as_ticks()]);
                self.bytes(key);
                self.bytes(value);
            }
            CoordinatorInput::Store(StoreEvent::Appended { log, .. }) => self.numbers([3, *log as u64]),
            // Omits the fields that only a cluster uses.
            CoordinatorInput::Store(StoreEvent::Folded { epoch, complete, log, damage, .. }) => {
                self.text(&format_args!(
                    "Store(Folded {{ epoch: {epoch:?}, complete: {complete}, log: {log:?}, damage: {damage:?} }})"
                ));
            }
            other => self.text(other),
        }
    }

    fn numbers<const COUNT: usize>(&mut self, numbers: [u64; COUNT]) {
        for number in numbers {
            self.number(number);
        }
    }

    fn number(&mut self, number: u64) {
        self.0.extend_from_slice(&number.to_le_bytes());
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
    }

    fn text(&mut self, what: &dyn fmt::Debug) {
        self.bytes(format!("{what:?}").as_bytes());
    }
}

const PING_BYTES: usize = 2;
/// Events that a recorder keeps.
const LINES_MAX: usize = 60;
/// Characters that a recorder keeps of each event.
const LINE_CHARACTERS_MAX: usize = 240;
