//! All client sessions, the lists of those that have work to do, and their total use of memory and storage.
//!
//! Invariant: a session that has changed is marked as *touched*, and is served (gets a *turn*) before the
//! listener returns from the current event. So a packet or a commit costs no work for the sessions that it
//! does not concern.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use fogfun_core::connector::io::ConnectionNumber;
use smol_str::SmolStr;

use super::connection::Connection;
use super::session::Session;
use crate::listener::config::STALL_MIN;
use crate::listener::context::ListenerContext;
use crate::listener::records::will::DeviceKey;

#[derive(Default)]
pub(crate) struct SessionTable {
    /// By session number.
    all: BTreeMap<u64, Box<SessionSlot>>,
    by_id: BTreeMap<SmolStr, u64>,
    by_connection: BTreeMap<ConnectionNumber, u64>,
    by_device: BTreeSet<(DeviceKey, u64)>,
    touched: VecDeque<u64>,
    /// The sessions that wait for a commit.
    awaiting: Vec<u64>,
    /// The sessions that [must be retried](Session::is_blocked) once the node accepts records or storage has
    /// room.
    blocked: Vec<u64>,
    usage: ByteUsage,
    persistent: usize,
}

pub(crate) struct SessionSlot {
    pub(crate) session: Session,
    /// The memory and storage that this session contributed to the totals when it was last counted.
    usage: ByteUsage,
    is_touched: bool,
    is_awaiting: bool,
    is_blocked: bool,
}

/// The memory and storage that sessions use, in bytes.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct ByteUsage {
    /// The memory of sessions, filters and connections.
    pub(crate) sessions: usize,
    /// The memory of queues, without the shared records.
    pub(crate) queues: usize,
    /// The bytes that the I/O layer buffers for clients whose sockets are full.
    pub(super) sockets: usize,
    /// The memory of large packets that are partly received, or wait for the worker to accept them.
    pub(crate) large: usize,
    pub(crate) stored: u64,
}

impl SessionTable {
    pub(crate) fn insert(&mut self, session: Session) {
        let session_number = session.session_number;
        let usage = ByteUsage::default();
        self.persistent += usize::from(session.is_persistent);
        self.by_id.insert(session.id.clone(), session_number);
        self.by_device.extend(session.device.map(|device| (device, session_number)));
        let slot = SessionSlot { session, usage, is_touched: false, is_awaiting: false, is_blocked: false };
        self.all.insert(session_number, Box::new(slot));
        self.recount(session_number);
    }

    pub(crate) fn remove(&mut self, session_number: u64) -> Option<Session> {
        self.set_device(session_number, None);
        let slot = self.all.remove(&session_number)?;
        self.persistent -= usize::from(slot.session.is_persistent);
        self.by_id.remove(&slot.session.id);
        self.usage.replace(slot.usage, ByteUsage::default());
        Some(slot.session)
    }

    /// Maps a connection to its session. `None` removes the mapping of a closed connection.
    pub(crate) fn assign(&mut self, connection: ConnectionNumber, session_number: Option<u64>) {
        match session_number {
            Some(session_number) => self.by_connection.insert(connection, session_number),
            None => self.by_connection.remove(&connection),
        };
    }

    /// Notes which device has connected to a session.
    pub(crate) fn set_device(&mut self, session_number: u64, device: Option<DeviceKey>) {
        let Some(session) = self.get_mut(session_number) else { return };
        if let Some(former) = std::mem::replace(&mut session.device, device) {
            self.by_device.remove(&(former, session_number));
        }
        self.by_device.extend(device.map(|device| (device, session_number)));
    }

    /// Returns the other sessions that have this session's device.
    pub(crate) fn of_same_device(&self, session: &Session) -> impl Iterator<Item = &Session> {
        let entries = session.device.map(|device| self.by_device.range((device, 0)..=(device, u64::MAX)));
        let others = entries.into_iter().flatten().filter(|(_, other)| *other != session.session_number);
        others.filter_map(|(_, other)| self.get(*other))
    }

    pub(crate) fn get(&self, session_number: u64) -> Option<&Session> {
        self.all.get(&session_number).map(|slot| &slot.session)
    }

    pub(crate) fn with_id(&self, id: &str) -> Option<&Session> {
        self.get(*self.by_id.get(id)?)
    }

    /// Returns a session without scheduling it to be served. Use it for the session that is being served
    /// already.
    pub(crate) fn get_mut(&mut self, session_number: u64) -> Option<&mut Session> {
        self.all.get_mut(&session_number).map(|slot| &mut slot.session)
    }

    /// Returns a session's connection without scheduling the session to be served.
    pub(crate) fn connection_mut(&mut self, session_number: u64) -> Option<&mut Connection> {
        self.get_mut(session_number)?.connection.as_deref_mut()
    }

    /// Returns a session for a change, and schedules it to be served before the current event is finished.
    pub(crate) fn touch(&mut self, session_number: u64) -> Option<&mut Session> {
        self.touch_slot(session_number).map(|slot| &mut slot.session)
    }

    pub(crate) fn touch_slot(&mut self, session_number: u64) -> Option<&mut SessionSlot> {
        let slot = self.all.get_mut(&session_number)?;
        if !std::mem::replace(&mut slot.is_touched, true) {
            self.touched.push_back(session_number);
        }
        Some(slot)
    }

    pub(crate) fn touch_connected(&mut self, connection: ConnectionNumber) -> Option<&mut Session> {
        self.touch(*self.by_connection.get(&connection)?)
    }

    pub(crate) fn touch_awaiting(&mut self) {
        for session_number in std::mem::take(&mut self.awaiting) {
            if let Some(slot) = self.all.get_mut(&session_number) {
                slot.is_awaiting = false;
            }
            self.touch(session_number);
        }
    }

    pub(crate) fn touch_blocked(&mut self) {
        for session_number in std::mem::take(&mut self.blocked) {
            if let Some(slot) = self.all.get_mut(&session_number) {
                slot.is_blocked = false;
            }
            self.touch(session_number);
        }
    }

    pub(crate) fn has_blocked(&self) -> bool {
        !self.blocked.is_empty()
    }

    /// Returns the next session that must be served. The caller must call [`end_turn`](Self::end_turn)
    /// afterwards.
    pub(crate) fn pop_touched(&mut self) -> Option<u64> {
        self.touched.pop_front()
    }

    /// Called after a session was served. Notes whether it waits for a commit or a retry, and updates the
    /// totals.
    pub(crate) fn end_turn(&mut self, session_number: u64, context: &ListenerContext<'_>) {
        let Some(slot) = self.all.get_mut(&session_number) else { return };
        slot.is_touched = false;
        if slot.session.awaits_commit(context) && !std::mem::replace(&mut slot.is_awaiting, true) {
            self.awaiting.push(session_number);
        }
        if slot.session.is_blocked() && !std::mem::replace(&mut slot.is_blocked, true) {
            self.blocked.push(session_number);
        }
        self.recount(session_number);
    }

    /// Updates the totals of memory and storage with one session's current use.
    pub(crate) fn recount(&mut self, session_number: u64) {
        let Some(slot) = self.all.get_mut(&session_number) else { return };
        let session = &slot.session;
        let connection = slot.session.connection.as_deref();
        let usage = ByteUsage {
            sessions: session.memory_bytes(),
            queues: session.queue.own_bytes(),
            sockets: connection.map_or(0, |connection| connection.writer.buffered_bytes()),
            large: connection.map_or(0, |connection| connection.large_memory_bytes()),
            stored: session.queue.stored_bytes(),
        };
        self.usage.replace(std::mem::replace(&mut slot.usage, usage), usage);
    }

    /// Enforces the limits on memory and storage, by dropping records of the clients that hold the most.
    pub(crate) fn shed(&mut self, context: &mut ListenerContext<'_>) {
        self.shed_from_memory(context);
        if self.usage.stored > context.state.queues_bytes_max()
            && let Some(session) = self.touch_longest(|session| session.queue.stored_bytes())
        {
            let bytes_max = session.queue.stored_bytes() / 16 * 15;
            let session_number = session.session_number;
            let dropped = session.queue.drop_from_storage(bytes_max, context);
            session.note_dropped(dropped, "is the longest, and the storage for queues is full", context);
            self.recount(session_number);
        }
    }

    pub(crate) fn shed_from_memory(&mut self, context: &mut ListenerContext<'_>) {
        while self.memory_bytes(context.state.pool.bytes()) > context.state.config.memory_bytes
            && let Some(session_number) = self.shed_one(context)
        {
            self.recount(session_number);
        }
    }

    pub(crate) fn usage(&self) -> ByteUsage {
        self.usage
    }

    pub(crate) fn memory_bytes(&self, shared_bytes: usize) -> usize {
        self.usage.sessions + self.usage.queues + self.usage.sockets + self.usage.large + shared_bytes
    }

    pub(crate) fn connections(&self) -> usize {
        self.by_connection.len()
    }

    pub(crate) fn persistent(&self) -> usize {
        self.persistent
    }

    /// The persistent session that has been absent the longest, among those that hold nothing but filters.
    pub(crate) fn longest_abandoned(&self) -> Option<&Session> {
        self.iter()
            .filter_map(|session| Some((session.abandoned_since()?, session)))
            .min_by_key(|(since, _)| *since)
            .map(|(_, session)| session)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Session> {
        self.all.values_mut().map(|slot| &mut slot.session)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Session> {
        self.all.values().map(|slot| &slot.session)
    }

    pub(crate) fn in_order_of_ids(&self) -> impl Iterator<Item = &Session> {
        self.by_id.values().filter_map(|session_number| self.get(*session_number))
    }

    /// Frees memory of one session, and returns that session's number. A client that has stopped reading a
    /// large record is disconnected first, so that other clients lose no records because of it.
    fn shed_one(&mut self, context: &mut ListenerContext<'_>) -> Option<u64> {
        let in_sockets = self.iter().filter_map(|session| {
            let writer = &session.connection.as_ref().filter(|it| it.writer.holds_large_packet())?.writer;
            Some((writer.draining_since().unwrap_or(context.now), session.session_number))
        });
        let slowest = in_sockets.min();
        if slowest.is_none_or(|(since, _)| context.now < since + STALL_MIN)
            && let Some(session) = self.touch_longest(|session| session.queue.entry_bytes() as u64)
        {
            let dropped = session.queue.drop_from_memory(session.queue.entry_bytes() / 2);
            session.note_dropped(dropped, "is the longest, and the listener's memory is full", context);
            return Some(session.session_number);
        }
        let (_, session_number) = slowest?;
        self.touch(session_number)?.cut_off(context);
        Some(session_number)
    }

    fn touch_longest(&mut self, length: fn(&Session) -> u64) -> Option<&mut Session> {
        let longest =
            self.iter().max_by_key(|session| length(session)).filter(|session| length(session) > 0)?;
        self.touch(longest.session_number)
    }
}

impl SessionSlot {
    /// Whether the queue's size differs from what the totals have counted. Most records fit into memory that
    /// is counted already.
    pub(crate) fn has_queue_grown(&self) -> bool {
        let queue = &self.session.queue;
        self.usage.queues != queue.own_bytes() || self.usage.stored != queue.stored_bytes()
    }
}

impl ByteUsage {
    fn replace(&mut self, old: Self, new: Self) {
        self.sessions = self.sessions - old.sessions + new.sessions;
        self.queues = self.queues - old.queues + new.queues;
        self.sockets = self.sockets - old.sockets + new.sockets;
        self.large = self.large - old.large + new.large;
        self.stored = self.stored - old.stored + new.stored;
    }
}
