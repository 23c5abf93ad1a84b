//! Keeps a board out of the cluster if another board is running with a copy of its state.
//!
//! The data directory may be a clone of another board's, or restored from a snapshot of a live cluster.
//! Brokers would treat both as one node and split the records between them, and a duplicated member would
//! vote twice. So the board that starts later stays out.
//!
//! A board checks for such a clone before it joins. During the check it sets a flag in its handshakes, and
//! gets no link. The check misses a board that does not answer, so [`TwinDetector`] also examines every later
//! handshake.
//!
//! [`TwinDetector`]: fogfun_cluster::twins::TwinDetector

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use fogfun_cluster::twins::ConnectionDecision;
use fogfun_core::admin::AlarmKind;
use fogfun_process::clock;

use super::{HANDSHAKE_TIME_MAX, HandshakeStage, LinkEvent, LinkOrigin, PeerConnection, PeerLinks};
use crate::cluster::handshake::HandshakeMessage;

/// Why a board must not run with its data directory: another board or cluster uses a copy of the same data.
#[derive(Debug, PartialEq, Eq)]
pub enum DataDirectoryConflict {
    /// Another board runs with the same identity.
    Twin { why: String },
    /// This board would found a cluster with its data, but a cluster with a copy of that data is already
    /// running.
    Cluster { why: String },
}

/// The state of the startup check for another board that runs with a copy of this board's data directory.
pub(super) struct CloneCheck {
    /// Set if this board has run alone so far and now brings its data into a cluster. Holds the identity that
    /// it used at the brokers, which a cluster founded from a copy of the data has as its id.
    brings: Option<u64>,
    conflict: Option<DataDirectoryConflict>,
    undecided: Option<UndecidedTwin>,
}

/// A twin (a board with the same identity) that is also still in its startup check, and is expected to stay
/// out of the cluster. It may not have noticed this board, so this board contacts it again.
struct UndecidedTwin {
    address: SocketAddr,
    until: Instant,
}

impl PeerLinks {
    /// Checks whether another board runs with a copy of this board's data, and returns the conflict if so.
    /// `brings` is this board's identity at the brokers if it has run alone so far. Blocks until all peers
    /// have been tried, or for `wait_max`.
    pub fn check_for_clones(
        &mut self,
        brings: Option<u64>,
        wait_max: Duration,
    ) -> Option<DataDirectoryConflict> {
        let until = Instant::now() + wait_max;
        self.twins.begin_check();
        self.clone_check = Some(CloneCheck { brings, conflict: None, undecided: None });
        loop {
            let now = Instant::now();
            let undecided = self.clone_check.as_ref()?.undecided.as_ref();
            let until = undecided.map_or(until, |undecided| undecided.until);
            if until <= now || self.is_checked() {
                break;
            }
            self.turn(Some(until - now));
        }
        self.twins.end_check();
        let now = Instant::now();
        self.peers.iter_mut().for_each(|peer| peer.reset_backoff(now));
        self.clone_check.take()?.conflict
    }

    /// Handles a handshake on connection `number`. Returns whether the connection may become a link.
    pub(super) fn admit(
        &mut self,
        now: Instant,
        number: u64,
        at: SocketAddr,
        other: &HandshakeMessage,
    ) -> bool {
        let Some(contact) = self.connections.get(&number) else { return false };
        let admission = self.twins.handle_introduction(clock::now(), contact.opened, &other.introduction());
        self.note_in_check(at, other);
        match admission {
            ConnectionDecision::Link => {}
            ConnectionDecision::NoLink => self.forget(number),
            ConnectionDecision::AwaitDecision => {
                self.await_decision(now, at);
                self.forget(number);
            }
            ConnectionDecision::Refuse => self.refuse(now, number, at),
            ConnectionDecision::Yield => {
                self.stay_out(at, other);
                self.forget(number);
            }
        }
        self.close_links_of_twins(now);
        admission == ConnectionDecision::Link
    }

    pub(super) fn has_found_conflict(&self) -> bool {
        self.clone_check.as_ref().is_some_and(|check| check.conflict.is_some())
    }

    fn is_checked(&self) -> bool {
        let Some(CloneCheck { conflict, undecided, .. }) = &self.clone_check else { return true };
        let is_asked = |contact: &PeerConnection| {
            matches!((contact.stage, contact.origin), (HandshakeStage::Handshake(_), LinkOrigin::Dialled(_)))
        };
        conflict.is_some()
            || undecided.as_ref().is_none_or(|undecided| self.has_left(undecided.address))
                && self.peers.iter().all(|peer| peer.was_tried())
                && !self.connections.values().any(is_asked)
    }

    /// Whether the process at `address` is gone, and not merely silent.
    fn has_left(&self, address: SocketAddr) -> bool {
        let mut peers = self.peers.iter().filter(|peer| peer.addresses.contains(&address));
        peers.any(|peer| peer.failure.is_some() && !peer.is_stalled)
    }

    /// During the startup check for clones, examines the handshake of a board with another id. Records a
    /// conflict if that board's cluster was founded with a copy of this board's data.
    fn note_in_check(&mut self, at: SocketAddr, other: &HandshakeMessage) {
        if self.clone_check.is_none() || other.board == self.own.board {
            return;
        }
        let name = self.name_at(at);
        let Some(check) = &mut self.clone_check else { return };
        // A twin (a duplicate of this board) that has given up the shared identity connects under a random
        // id. So if the twin whose decision this board awaits had this address, stop waiting for it.
        check.undecided.take_if(|undecided| undecided.address == at);
        if check.brings == Some(other.cluster) {
            let why = format!("{name} is still running with the state from which this one was copied");
            check.conflict.get_or_insert(DataDirectoryConflict::Cluster { why });
        }
    }

    fn await_decision(&mut self, now: Instant, address: SocketAddr) {
        let Some(check) = &mut self.clone_check else { return };
        check.undecided = Some(UndecidedTwin { address, until: now + DECISION_TIME_MAX });
        for peer in self.peers.iter_mut().filter(|peer| peer.addresses.contains(&address)) {
            peer.failure = None;
            peer.reset_backoff(now);
        }
    }

    /// Refuses a link to a twin (a duplicate of another board) that is barred from the cluster, and informs
    /// the twin.
    fn refuse(&mut self, now: Instant, number: u64, at: SocketAddr) {
        let handshake = self.handshake();
        let Some(contact) = self.connections.get_mut(&number) else { return };
        contact.stage = HandshakeStage::AwaitsClose(now + HANDSHAKE_TIME_MAX.get());
        match contact.origin {
            LinkOrigin::Dialled(_) => contact.connection.push(handshake),
            // This board may have sent its handshake before it barred the duplicate board. After the close,
            // that board dials again and gets the current handshake.
            LinkOrigin::Accepted => self.forget(number),
        }
        let name = self.name_at(at);
        let text = format!("{name} is refused: it has the same identity as another board");
        self.events.push_back(LinkEvent::Alarm { kind: AlarmKind::BoardTwice, text });
    }

    fn stay_out(&mut self, at: SocketAddr, other: &HandshakeMessage) {
        let name = self.name_at(at);
        let why = if other.board == self.own.board {
            format!("{name} is running with a copy of this data directory")
        } else {
            format!("{name} knows another board that is running with a copy of this data directory")
        };
        match &mut self.clone_check {
            Some(check) => check.conflict = Some(DataDirectoryConflict::Twin { why }),
            None => self.events.push_back(LinkEvent::ShutOut { why }),
        }
    }

    fn close_links_of_twins(&mut self, now: Instant) {
        let barred = self.links.values().filter(|link| !self.twins.allows_link(link.start));
        let barred: Vec<u64> = barred.map(|link| link.connection).collect();
        for number in barred {
            self.close(now, number, &io::Error::other("it has another board's identity"));
        }
    }

    /// The name in `--peers` that stands for this address alone, or else the address.
    fn name_at(&self, address: SocketAddr) -> String {
        let peer = self.peers.iter().find(|peer| self.peers.len() > 1 && peer.addresses.contains(&address));
        peer.map_or_else(|| address.to_string(), |peer| peer.short_name())
    }
}

/// How long the startup check waits for a twin (a board with the same identity) that stalls in its own check.
/// If that twin resumes later, a later handshake bars one of the two from the cluster.
const DECISION_TIME_MAX: Duration = Duration::from_secs(10);
