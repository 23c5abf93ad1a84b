//! The stored list of connected subscribers, which are expected to reconnect after an outage.
//!
//! After a restart of the node or the shutdown of a standby board, the disconnected subscribers get the
//! [results that they have missed](super::missed_results).
//!
//! A change of the subscriber list is written with the next commit that happens anyway, or else after 10 s or
//! at shutdown. A client that connects and disconnects between two writes causes none.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use embassy_time::{Duration, Instant};
use fogfun_core::state::value::to_cbor;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::listener::context::{LAZILY, ListenerContext, SOON};
use crate::listener::sessions::session::Session;
use crate::listener::storage_format::{StoredFilter, number_of, roster_key, roster_prefix};

#[derive(Default)]
pub(crate) struct SubscriberRoster {
    /// The state of each subscriber, by the hash of its client id and user.
    clients: BTreeMap<u64, SubscriberPresence>,
    /// The most clients in the list. It is 0 if no egress publishes at the listener, or if storage is
    /// damaged.
    clients_max: usize,
    /// The clients whose change is not stored yet: they have joined or left since the last write.
    unwritten: BTreeSet<u64>,
    write_at: Option<Instant>,
    /// The earliest time at which a client's chance to receive its missed results expires.
    expire_at: Option<Instant>,
}

#[derive(Clone, Copy)]
enum SubscriberPresence {
    /// A node restart or a standby's shutdown disconnected the client, which has not subscribed since.
    Expected(ResultGap),
    /// The client has reconnected and subscribed. Filters that it adds in time still get the results that it
    /// missed.
    Returned(ResultGap),
    Connected,
}

/// The results that a client has missed.
#[derive(Clone, Copy)]
struct ResultGap {
    /// The number of the first result that the client missed.
    first: u64,
    /// The deadline after which the client no longer gets its missed results.
    until: Instant,
}

impl SubscriberRoster {
    /// Reads the stored list of subscribers, and expects all of them to reconnect. `clients_max` limits its
    /// size.
    pub(crate) fn recover(&mut self, clients_max: usize, context: &mut ListenerContext<'_>) -> Option<()> {
        self.clients_max = clients_max;
        context.scan(&roster_prefix(), &[], &mut |key, _| {
            self.clients.insert(number_of(key), SubscriberPresence::Expected(SINCE_START));
            ControlFlow::Continue(())
        })
    }

    /// Expects a client to reconnect that is not in the stored list, but is known to have been connected
    /// before.
    pub(crate) fn inherit(&mut self, session: &Session) {
        self.set(session, SubscriberPresence::Expected(SINCE_START));
    }

    /// Starts the minute in which the subscribers from before the restart can reconnect and get their missed
    /// results.
    pub(crate) fn begin_wait(&mut self, now: Instant) {
        let until = now + RETURN_TIME;
        for presence in self.clients.values_mut() {
            *presence = SubscriberPresence::Expected(ResultGap { until, ..SINCE_START });
        }
        self.expire_at = Some(until);
    }

    pub(crate) fn on_subscribed(&mut self, session: &Session) {
        let presence =
            self.gap_of(session).map_or(SubscriberPresence::Connected, SubscriberPresence::Returned);
        self.set(session, presence);
    }

    /// Stops delivering to a connected client the results that it missed while disconnected.
    pub(crate) fn owe_nothing(&mut self, session: &Session) {
        self.set(session, SubscriberPresence::Connected);
    }

    /// Gives a subscriber whose connection was interrupted a minute to reconnect and get the results from
    /// `first` on.
    pub(crate) fn on_interrupted(&mut self, now: Instant, session: &Session, first: u64) {
        let until = now + RETURN_TIME;
        self.set(session, SubscriberPresence::Expected(ResultGap { first, until }));
        self.expire_at.get_or_insert(until);
    }

    pub(crate) fn on_left(&mut self, session: &Session) {
        if self.is_subscribed(session) {
            self.remove(hash_of(session));
        }
    }

    /// Stops offering missed results to clients whose time is over, and removes those that did not reconnect.
    /// Returns false if no deadline was due.
    pub(crate) fn expire(&mut self, now: Instant) -> bool {
        if self.expire_at.is_none_or(|due| due > now) {
            return false;
        }
        self.remove_all(|it| matches!(it, SubscriberPresence::Expected(gap) if gap.until <= now));
        for presence in self.clients.values_mut() {
            if presence.gap().is_some_and(|gap| gap.until <= now) {
                *presence = SubscriberPresence::Connected;
            }
        }
        self.expire_at = self.gaps().map(|gap| gap.until).min();
        true
    }

    /// Writes the subscriber list's changes if a commit is coming anyway, or if they have waited for 10 s.
    pub(crate) fn advance(&mut self, context: &mut ListenerContext<'_>) {
        let due = self.write_at.unwrap_or(context.now + LAZILY);
        while let Some(&hash) = self.unwritten.first()
            && (due <= context.now || context.worker.uncommitted().is_some())
            && context.worker.has_room()
        {
            self.write(hash, due.saturating_duration_since(context.now), context);
        }
        let next = if due <= context.now { context.now + SOON } else { due };
        self.write_at = (!self.unwritten.is_empty()).then_some(next);
    }

    /// Writes all changes of the subscriber list now, at shutdown.
    pub(crate) fn write_all(&mut self, context: &mut ListenerContext<'_>) {
        while let Some(&hash) = self.unwritten.first() {
            self.write(hash, Duration::MIN, context);
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.write_at.into_iter().chain(self.expire_at).min()
    }

    /// Whether this client is still entitled to the results that it missed while it was disconnected.
    pub(crate) fn is_owed(&self, session: &Session) -> bool {
        self.gap_of(session).is_some()
    }

    /// The number of the first result that the client has missed, if it still gets them.
    pub(crate) fn first_owed_to(&self, session: &Session) -> Option<u64> {
        self.gap_of(session).map(|gap| gap.first)
    }

    /// The number of the first result that any client may still get.
    pub(crate) fn first_owed(&self) -> Option<u64> {
        self.gaps().map(|gap| gap.first).min()
    }

    /// The number of subscribers that have not reconnected and subscribed since an outage.
    pub(crate) fn expected(&self) -> usize {
        self.clients.values().filter(|it| matches!(it, SubscriberPresence::Expected(_))).count()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    pub(crate) fn is_subscribed(&self, session: &Session) -> bool {
        matches!(
            self.clients.get(&hash_of(session)),
            Some(SubscriberPresence::Returned(_) | SubscriberPresence::Connected)
        )
    }

    fn gap_of(&self, session: &Session) -> Option<ResultGap> {
        self.clients.get(&hash_of(session))?.gap()
    }

    fn gaps(&self) -> impl Iterator<Item = ResultGap> {
        self.clients.values().filter_map(|presence| presence.gap())
    }

    fn set(&mut self, session: &Session, presence: SubscriberPresence) {
        let hash = hash_of(session);
        if let Some(listed) = self.clients.get_mut(&hash) {
            *listed = presence;
            return;
        }
        // If the list is full, evict a client that has not reconnected. Restarts in quick succession may have
        // filled it with client ids that never return.
        if self.clients.len() >= self.clients_max {
            let is_absent = |it: &SubscriberPresence| matches!(it, SubscriberPresence::Expected(_));
            let Some((&absent, _)) = self.clients.iter().find(|(_, it)| is_absent(it)) else { return };
            self.remove(absent);
        }
        self.clients.insert(hash, presence);
        self.note_change(hash);
    }

    fn remove_all(&mut self, is_gone: impl Fn(SubscriberPresence) -> bool) {
        let removed: Vec<_> = self.clients.extract_if(.., |_, it| is_gone(*it)).collect();
        for (hash, _) in removed {
            self.note_change(hash);
        }
    }

    fn remove(&mut self, hash: u64) {
        self.clients.remove(&hash);
        self.note_change(hash);
    }

    /// Marks a client's addition to or removal from the subscriber list as unwritten. If the opposite change
    /// is still unwritten, the two cancel.
    fn note_change(&mut self, hash: u64) {
        if !self.unwritten.remove(&hash) {
            self.unwritten.insert(hash);
        }
    }

    fn write(&mut self, hash: u64, delay: Duration, context: &mut ListenerContext<'_>) {
        self.unwritten.remove(&hash);
        let value = self.clients.contains_key(&hash).then(|| to_cbor(&StoredFilter::default()));
        context.write_lazily(roster_key(hash), value, delay);
    }
}

impl SubscriberPresence {
    fn gap(self) -> Option<ResultGap> {
        match self {
            Self::Expected(gap) | Self::Returned(gap) => Some(gap),
            Self::Connected => None,
        }
    }
}

fn hash_of(session: &Session) -> u64 {
    xxh3_64_with_seed(session.user.as_deref().unwrap_or_default().as_bytes(), session.origin)
}

/// How long a subscriber has to reconnect and get its missed results (chosen: devices retry within ten
/// seconds, and then slow down).
const RETURN_TIME: Duration = Duration::from_secs(60);
/// What a client that was connected before the node's start has missed: all results. Its deadline is set once
/// the listener accepts connections.
const SINCE_START: ResultGap = ResultGap { first: 0, until: Instant::MAX };
