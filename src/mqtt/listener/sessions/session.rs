//! A client session: its filters, queue and unreleased QoS 2 packet ids, and its connection if it has one.
//!
//! A *persistent* session (`is_persistent`) is stored and outlives its connection; its client is then
//! *absent*. A *clean* session stores nothing but a retained will and its entry in the list of connected
//! subscribers.

mod packets;
mod sending;
mod suspended_will;

use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{AlarmKind, ClientStatus};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::value::to_cbor;
use smol_str::SmolStr;
use xxhash_rust::xxh3::xxh3_64;

use self::suspended_will::SuspendedWill;
use super::connection::Connection;
use super::filters::SessionSubscriptions;
use super::queue::DeliveryQueue;
use super::unreleased_ids::UnreleasedIds;
use super::waiting_publishes::WaitingByteLimits;
use crate::codec::cursor::{DisconnectReason, code};
use crate::listener::access::ClientIdentity;
use crate::listener::client_faults::ClientFaults;
use crate::listener::context::{LAZILY, ListenerContext, quoted_excerpt};
use crate::listener::declarations::DeclaredSession;
use crate::listener::io::ClientRoute;
use crate::listener::records::record::Record;
use crate::listener::records::will::{DeviceKey, Will};
use crate::listener::storage_format::{StoredDeclaration, StoredSession, client_key};
use crate::listener::wire::handshakes::CompletedConnect;
use crate::listener::wire::reader::Publish;
use crate::listener::wire::writer::ConnAckFields;

#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) session_number: u64,
    pub(crate) id: SmolStr,
    /// The hash of the client id.
    pub(crate) origin: u64,
    /// The user whose password was checked.
    pub(crate) user: Option<String>,
    pub(crate) is_persistent: bool,
    /// Set if module.yaml declares the session.
    pub(crate) declared: Option<Arc<DeclaredSession>>,
    /// For the session of a site (a remote node): since when its login has been missing from `usersFile`.
    pub(crate) removed_at: Option<Instant>,
    /// Whether a client has ever connected. Only a session that module.yaml declares exists before that.
    pub(crate) has_connected: bool,
    /// Whether a stop or crash of the node closed the client's connection, so that the client is likely to
    /// reconnect with queued records.
    pub(crate) is_expected: bool,
    /// Whether this client has ever published a record to an ingress. Also true if an older version stored
    /// the session without that fact.
    pub(crate) may_feed_ingress: bool,
    pub(crate) filters: SessionSubscriptions,
    pub(crate) unreleased: UnreleasedIds,
    pub(crate) queue: DeliveryQueue,
    pub(crate) connection: Option<Box<Connection>>,
    /// How many records were dropped from this session's queue since the node's start.
    pub(crate) dropped: u64,
    /// How many queued records a restore from a snapshot discarded. It is reset when the operator accepts the
    /// loss.
    pub(crate) lost_in_restore: u64,
    /// Whether the client has published with QoS 2.
    pub(crate) uses_qos_2: bool,
    /// The start of the current counting period, and how often a new connection took over this client id
    /// since.
    pub(crate) takeovers: (Instant, u32),
    /// When the client's last connection first arrived at any board; `None` if an older version stored the
    /// session.
    pub(crate) reached_at: Option<Instant>,
    /// The route of the client's last connection; `None` if that was before the node's start.
    pub(crate) route: Option<ClientRoute>,
    /// The device of the client's last connection, if that had a will. Only `SessionTable::set_device` may
    /// change it, because the table has an index of these keys.
    pub(super) device: Option<DeviceKey>,
    expiry_s: u32,
    pub(crate) absent_since: Instant,
    /// A record number above all that the queue has used. If the queue is empty after a restart, its
    /// numbering continues here.
    unused_number: Option<u64>,
    pub(crate) will: Option<Box<Will>>,
    suspended_will: Option<Box<SuspendedWill>>,
    /// Whether the connection counts as the return of a device whose earlier connection a board has lost.
    pub(crate) has_returned: bool,
    /// How many devices with this session's key have returned and left again since its client was last
    /// heard. That many new connections are theirs, and leave this session's will alone.
    pub(crate) departed_siblings: u16,
    /// Whether this session is currently written to storage.
    is_stored: bool,
    /// Whether a retained will is still to be stored, because storage had no room.
    owes_will: bool,
    /// When to forget the unreleased QoS 2 packet ids that the client has not repeated on the current
    /// connection.
    forget_at: Option<Instant>,
}

/// The limits that currently apply to a client, given the listener's load and free memory.
#[derive(Clone, Copy)]
pub(crate) struct BackpressureLimits {
    /// Whether the listener can route published records now. The worker must accept input too.
    pub(crate) may_publish: bool,
    pub(crate) waiting: WaitingByteLimits,
    /// The memory that is left for new filters.
    pub(crate) room: usize,
}

/// What the server must do next for a client, after its session has handled one packet.
pub(crate) enum NextStep {
    /// The client has nothing more for now.
    Done,
    Again,
    /// Pass the record to the dispatcher, then call [`Session::acknowledge`].
    Publish(Publish),
    /// Pass the record, which has QoS 0, to its subscribers now if that is possible.
    Relay(Publish),
    /// The client has subscribed, and these filters are new.
    Subscribed(Vec<SmolStr>),
    /// The client has removed these filters.
    Unsubscribed(Vec<SmolStr>),
    /// The client, a site (a remote FogFun node), has answered the PUBREL that tests whether it is alive.
    Alive,
    /// The client has ended its connection.
    Left,
}

impl Session {
    pub(crate) fn new(id: SmolStr, stored: &StoredSession<'_>, is_persistent: bool, now: Instant) -> Self {
        let stored_as = is_persistent.then_some(stored.session_number);
        Self {
            session_number: stored.session_number,
            origin: xxh3_64(id.as_bytes()),
            id,
            user: stored.user.map(str::to_owned),
            is_persistent,
            declared: None,
            removed_at: None,
            has_connected: stored.declaration.as_ref().is_none_or(|declaration| declaration.has_connected),
            is_expected: is_persistent
                && (stored.absent_since_ms.is_none() || stored.is_expected == Some(true)),
            may_feed_ingress: stored.has_fed_no_ingress.is_none(),
            filters: SessionSubscriptions::new(stored.session_number, stored_as),
            unreleased: UnreleasedIds::new(stored_as),
            queue: DeliveryQueue::new(stored_as, stored.unused_number.unwrap_or(0)),
            connection: None,
            dropped: 0,
            lost_in_restore: stored.declaration.as_ref().and_then(|it| it.lost_in_restore).unwrap_or(0),
            uses_qos_2: false,
            takeovers: (now, 0),
            reached_at: stored.reached_ms.map(|ms| Instant::from_millis(ms.min(now.as_millis()))),
            route: None,
            device: stored.device.map(DeviceKey),
            expiry_s: stored.expiry_s,
            absent_since: stored
                .absent_since_ms
                .map_or(now, |ms| Instant::from_millis(ms.min(now.as_millis()))),
            unused_number: stored.unused_number,
            will: stored.will.as_ref().and_then(Will::inherit).map(Box::new),
            suspended_will: None,
            has_returned: false,
            departed_siblings: 0,
            is_stored: is_persistent || stored.will.is_some(),
            owes_will: false,
            forget_at: None,
        }
    }

    /// Attaches a connection to the session. The CONNACK is sent once the epoch `awaited` is committed.
    /// `None` means that the session is resumed, so the CONNACK is sent at once and says "session present".
    pub(crate) fn attach(
        &mut self,
        mut arrival: CompletedConnect,
        awaited: Option<Epoch>,
        context: &mut ListenerContext<'_>,
    ) {
        let expiry_s = self.granted_expiry_s(arrival.connect.expiry_s, context);
        let is_present = awaited.is_none();
        if let Some(faults) = context.state.client_faults.get_mut(&self.id) {
            *faults = ClientFaults::default();
        }

        let config = &context.state.config;
        let is_site = self.is_site();
        let is_declared = self.declared.is_some();
        let welcome = ConnAckFields {
            is_present,
            client_id: &self.id,
            expiry_s,
            is_declared,
            wants_reports: is_site,
            config,
        };
        let connack = (awaited.unwrap_or_default(), welcome.connack(&arrival.connect));

        self.is_expected = false;
        self.has_connected = true;
        self.will = arrival.connect.will.take().map(Box::new);
        self.reached_at = Some(arrival.reached);
        self.route = Some(arrival.route);
        let may_be_given_up = arrival.may_be_given_up(context.now);
        self.connection = Some(Box::new(Connection::new(context.now, arrival, self.origin, connack, config)));
        if may_be_given_up {
            self.await_return(context.now);
        }
        if let Some(connection) = &mut self.connection {
            connection.is_resumed = is_present;
            connection.reader.is_of_site = is_site;
        }
        self.forget_at = (self.unreleased.count() > 0).then(|| context.now + UNMENTIONED_MAX);

        let is_changed = std::mem::replace(&mut self.expiry_s, expiry_s) != expiry_s;
        self.store(context);
        if self.is_persistent && (is_changed || !is_present) {
            context.worker.commit();
        }
    }

    /// Notes that the standby which forwarded this connection has dropped it. The client may be alive, so its
    /// will is delayed.
    pub(crate) fn on_interrupted(&mut self, now: Instant) {
        self.await_return(now);
        if let Some(connection) = &mut self.connection {
            connection.on_closed();
        }
    }

    /// Closes the connection with this reason code. Returns the will, unless it has a delay.
    pub(crate) fn detach(&mut self, reason: Option<u8>, context: &mut ListenerContext<'_>) -> Option<Record> {
        let connection = self.connection.take()?;
        self.is_expected = self.is_persistent && reason == Some(code::SHUTTING_DOWN);
        self.suspended_will = None;
        // No DISCONNECT may precede the CONNACK [3.14.0-1].
        let disconnect = if connection.is_welcomed() { reason } else { None };
        connection.writer.close(disconnect, &mut context.state.wire);
        self.note_unpassed(connection.waiting_at_most_once(), "its connection closed", context);
        if let Some(faults) = context.state.client_faults.get_mut(&self.id) {
            faults.refusal = None;
        }
        self.absent_since = context.now;
        self.forget_at = None;
        self.discard_unstored(context);
        self.unreleased.on_disconnected();
        let will = self.take_will_if_due(context);
        self.store(context);
        will
    }

    /// Notes that the login of this session's site (a remote node) has left `usersFile`. The session expires
    /// `sessionExpiry` after the removal was first noticed.
    pub(crate) fn on_user_removed(&mut self, context: &mut ListenerContext<'_>) {
        self.expiry_s = granted_expiry_s(NEVER_EXPIRES, context);
        if self.removed_at.is_none() {
            self.removed_at = Some(context.now);
            self.store(context);
        }
    }

    /// Notes that the login of this session's site (a remote node) is back in `usersFile`. This is committed
    /// at once, so that a later removal does not count its expiry from the time of the earlier one.
    pub(crate) fn on_user_returned(&mut self, context: &mut ListenerContext<'_>) {
        self.removed_at = None;
        self.store(context);
        context.worker.commit();
    }

    pub(crate) fn is_site(&self) -> bool {
        self.declared.as_ref().is_some_and(|declared| declared.is_site)
    }

    /// Discards the records of an absent client that are only in memory.
    pub(crate) fn discard_unstored(&mut self, context: &mut ListenerContext<'_>) {
        let queued = self.queue.records();
        self.queue.on_disconnected();
        context.state.status.discarded += queued.saturating_sub(self.queue.records());
    }

    /// Disconnects a client that reads a large record too slowly, to free the memory that the record holds.
    pub(super) fn cut_off(&mut self, context: &mut ListenerContext<'_>) {
        let text = format!(
            "{} is disconnected: it reads a large record too slowly, and the listener's memory is full",
            self.name()
        );
        context.event(AlarmKind::ClientTooSlow, &text);
        if let Some(connection) = &mut self.connection {
            connection.close_socket(context);
        }
    }

    pub(crate) fn awaits_commit(&self, context: &ListenerContext<'_>) -> bool {
        self.connection
            .as_ref()
            .is_some_and(|connection| connection.awaits_commit() || self.queue.awaits_commit(context))
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let due = match &self.connection {
            Some(connection) => [connection.poll_timeout(), connection.stuck_at(), self.forget_at],
            None => [self.expires_at(), self.will_due(), None],
        };
        due.into_iter().flatten().min()
    }

    /// Handles the timeouts of the connection.
    pub(crate) fn handle_timeout(
        &mut self,
        context: &mut ListenerContext<'_>,
    ) -> Result<(), DisconnectReason> {
        let Some(connection) = &mut self.connection else { return Ok(()) };
        if self.forget_at.take_if(|due| *due <= context.now).is_some() {
            if connection.has_waiting() {
                self.forget_at = Some(context.now + UNMENTIONED_MAX);
            } else {
                self.unreleased.forget_unmentioned(context);
            }
        }
        connection.handle_timeout(context.now)
    }

    pub(crate) fn is_expired(&self, now: Instant) -> bool {
        self.connection.is_none() && self.expires_at().is_some_and(|at| at <= now)
    }

    /// Since when the client has been offline, if the session can be evicted: it is persistent, is not
    /// declared in module.yaml (or its user is removed), and holds no records, QoS 2 packet ids or will.
    pub(super) fn abandoned_since(&self) -> Option<Instant> {
        let is_empty = self.queue.is_empty() && self.unreleased.count() == 0 && self.will.is_none();
        let may_end = self.is_persistent && (self.declared.is_none() || self.removed_at.is_some());
        (may_end && self.connection.is_none() && is_empty).then_some(self.absent_since)
    }

    /// Returns the will of an absent client whose delay has passed [3.1.3-9].
    pub(crate) fn take_will_if_due(&mut self, context: &mut ListenerContext<'_>) -> Option<Record> {
        self.will_due().filter(|due| self.connection.is_none() && *due <= context.now)?;
        let will = self.take_will(context);
        self.store(context);
        will
    }

    /// Removes the will, and returns its record unless the access list forbids it.
    pub(crate) fn take_will(&mut self, context: &mut ListenerContext<'_>) -> Option<Record> {
        let record = self.will.take()?.record(context.now, self.origin);
        self.may_publish(&record, context).then_some(record)
    }

    /// Discards a will that was kept across a restart to see whether its client reconnects.
    pub(crate) fn discard_held_will(&mut self, context: &mut ListenerContext<'_>) {
        if self.will.take_if(|will| will.is_held()).is_some() {
            self.store(context);
        }
    }

    pub(crate) fn identity(&self) -> ClientIdentity<'_> {
        ClientIdentity { client_id: &self.id, user: self.user.as_deref() }
    }

    /// Names the client for a log line, with its address if it is connected.
    pub(crate) fn name(&self) -> String {
        let place = self
            .connection
            .as_ref()
            .map(|connection| format!(" at {}", connection.peer.ip()))
            .unwrap_or_default();
        format!("the client {}{place}", quoted_excerpt(&self.id))
    }

    pub(crate) fn status(&self) -> ClientStatus {
        ClientStatus {
            id: self.id.to_string(),
            user: self.user.clone(),
            address: self.connection.as_ref().map(|connection| connection.peer.to_string()),
            is_kept: self.is_persistent,
            uses_qos_2: self.uses_qos_2,
            queued: self.queue.records(),
            dropped: self.dropped,
        }
    }

    /// The memory of the session and its connection, without the queue and large packets.
    pub(crate) fn memory_bytes(&self) -> usize {
        let suspended = self.suspended_will.as_ref().map(|suspended| &suspended.will);
        let of_will = self.will.as_ref().or(suspended).map_or(0, |will| will.memory_bytes());
        let of_connection = self.connection.as_deref().map_or(0, Connection::memory_bytes);
        SESSION_BYTES
            + self.id.len()
            + self.filters.memory_bytes()
            + self.unreleased.memory_bytes()
            + of_will
            + of_connection
    }

    /// Stores how far the queue's numbering has advanced, so that packet ids do not start over after a
    /// restart. libmosquitto keeps a second copy of a repeated QoS 2 record, and would deliver that in place
    /// of the next record with the same id.
    pub(crate) fn reserve_numbers(&mut self, context: &mut ListenerContext<'_>) {
        let next = self.queue.next_number();
        if self.is_persistent && next > self.unused_number.unwrap_or(0) {
            self.unused_number = Some(next.next_multiple_of(NUMBERS_RESERVED));
            self.store(context);
        }
    }

    /// Writes the session to storage without requesting a commit, if it is persistent or has a retained will.
    pub(crate) fn store(&mut self, context: &mut ListenerContext<'_>) {
        let will = self.will.as_deref().and_then(Will::to_stored);
        // Do not store a new will while storage is stuck: unwritten wills would pile up in memory with each
        // new client id.
        let stores_will =
            will.is_some() && (self.is_stored || !context.state.is_damaged && context.worker.has_room());
        self.owes_will = will.is_some() && !self.is_persistent && !stores_will;
        if !self.is_persistent && !stores_will {
            return self.delete_stored_will(context);
        }

        // The format has a session with a will as if its client were connected.
        let is_absent = self.connection.is_none() && will.is_none();
        let absent_since_ms = is_absent.then(|| self.absent_since.as_millis());
        let declaration = self.declared.as_ref().map(|declared| StoredDeclaration {
            absent_since_ms,
            has_connected: self.has_connected,
            topics: declared.topics.iter().map(String::as_str).collect(),
            lost_in_restore: (self.lost_in_restore > 0).then_some(self.lost_in_restore),
        });
        let removed_ms = self.removed_at.map(|time| time.as_millis());
        let stored = StoredSession {
            session_number: self.session_number,
            user: self.user.as_deref(),
            expiry_s: self.expiry_s,
            absent_since_ms: if declaration.is_some() { removed_ms } else { absent_since_ms },
            unused_number: self.unused_number,
            reached_ms: self.reached_at.map(|time| time.as_millis()),
            is_expected: self.is_expected.then_some(true),
            device: will.as_ref().and(self.device).map(|device| device.0),
            will,
            is_clean: (!self.is_persistent).then_some(true),
            has_fed_no_ingress: (self.is_persistent && !self.may_feed_ingress).then_some(true),
            declaration,
        };

        context.write_lazily(client_key(&self.id), Some(to_cbor(&stored)), LAZILY);
        self.is_stored = true;
    }

    /// Deletes a clean session from storage, where it is kept only for its retained will.
    pub(crate) fn delete_stored_will(&mut self, context: &mut ListenerContext<'_>) {
        if std::mem::take(&mut self.is_stored) {
            context.write_lazily(client_key(&self.id), None, LAZILY);
        }
    }

    /// Logs and counts QoS 0 records that were dropped while they waited in the connection.
    pub(super) fn note_unpassed(&self, count: u64, why: &str, context: &mut ListenerContext<'_>) {
        if count > 0 {
            let text = format!("dropped QoS 0 records that {} had published, because {why}", self.name());
            context.refuse(AlarmKind::Qos0Dropped, count, &text);
            context.state.status.dropped += count;
        }
    }

    /// Delays the client's will if this connection closes soon. If the client reconnects in time, the will is
    /// discarded.
    fn await_return(&mut self, now: Instant) {
        if self.will.is_some()
            && let Some(connection) = &mut self.connection
        {
            connection.await_return(now);
        }
    }

    fn granted_expiry_s(&self, wanted_s: u32, context: &ListenerContext<'_>) -> u32 {
        if self.declared.is_some() { NEVER_EXPIRES } else { granted_expiry_s(wanted_s, context) }
    }

    /// When the session expires. Returns `None` while module.yaml declares it and its user is not removed,
    /// and while it holds a will from before a restart whose countdown has not begun.
    pub(crate) fn expires_at(&self) -> Option<Instant> {
        let since = if self.declared.is_some() { self.removed_at? } else { self.absent_since };
        let at = since + Duration::from_secs(self.expiry_s.into());
        match &self.will {
            Some(will) if will.is_held() => Some(at.max(self.will_due()?)),
            _ => Some(at),
        }
    }

    fn will_due(&self) -> Option<Instant> {
        self.will.as_ref()?.due(self.absent_since)
    }
}

/// Lowers the expiry that a client asks for to `sessionExpiry`, or to 0 if no session can be stored.
pub(crate) fn granted_expiry_s(wanted_s: u32, context: &ListenerContext<'_>) -> u32 {
    if context.state.is_damaged {
        return 0;
    }
    wanted_s.min(u32::try_from(context.state.config.session_expiry.as_secs()).unwrap_or(u32::MAX))
}

/// The Session Expiry Interval that means "never", which a declared session has [3.1.2.11.2].
pub(crate) const NEVER_EXPIRES: u32 = u32::MAX;
/// About the memory of a session without filters, with its entries in the tables.
pub(crate) const SESSION_BYTES: usize = size_of::<Session>() + 256;
/// Even if memory is full, a session gets this many bytes for its filters, and as many for its will (chosen:
/// six filters, where Tasmota has three). `connectionsMax` bounds the number of such sessions.
pub(crate) const SMALL_SESSION_BYTES: usize = 2 * 1024;
/// How many record numbers one write of the session reserves. A restart skips at most this many packet ids.
const NUMBERS_RESERVED: u64 = 64;
/// A client that resumes its session repeats its unfinished QoS 2 records at once. A packet id that it has
/// not repeated within this time is forgotten.
const UNMENTIONED_MAX: Duration = Duration::from_secs(60);
