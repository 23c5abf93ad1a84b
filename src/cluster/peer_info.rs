//! The gossip table: what boards know about each other outside the log.
//!
//! ```text
//!  this board's row ──── when it changes, at most once a second ──▶ each connected board
//!  another board's row ─ when it is new here ─────────────────────▶ each board without a link to that one
//!  the whole table ───── on connecting, and every 10 s ───────────▶ the new board, or one board in turn
//! ```
//! There is no coordinator. Each board numbers the versions of its own row, and the highest number wins
//! whichever way it arrives. So a board with a broken link learns about a peer through a third board, and an
//! idle cluster is quiet.
//!
//! A row's version numbers start at the wall clock's milliseconds and grow by one, more slowly than time. If
//! the clock was set back, the board receives its previous process's row and counts on from there.
//!
//! The caller supplies this board's own row of the table, and the links to other boards.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};

use embassy_time::{Duration, Instant};
use fogfun_core::admin::FaultKind;
use fogfun_core::limits::SizeLimits;
use fogfun_core::state::value::to_cbor;
use fogfun_core::support::{ClusterCapabilities, DataFeatures};
use minicbor::{Decode, Encode};

use super::checkpoint::{CheckpointHash, ReportedCheckpoints};
use super::members::{BoardId, MEMBERS_MAX, Members};

/// What a board reports about itself, as a CBOR array. Later versions append optional fields. The numbers
/// 21, 27, 30 and 31 are free.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct PeerInfo {
    /// The host name, which need not be unique.
    #[n(0)]
    pub host: String,
    /// The version of FogFun.
    #[n(1)]
    pub version: String,
    /// A fingerprint of the module that the board runs.
    #[n(2)]
    pub module: u64,
    /// The messages on which the board's process crashed, so that the next leader does not repeat all the
    /// crashes: hash of the address, hash of the message, number of crashes.
    #[n(3)]
    pub died_on: Vec<(u64, u64, u64)>,
    /// The last log index on the board's disk.
    #[n(4)]
    pub synced: u64,
    /// The last log index that the board has folded into its database.
    #[n(5)]
    pub folded: u64,
    /// The boards to which this one is connected.
    #[n(6)]
    pub hears: BTreeSet<BoardId>,
    /// The hash of the board's database at the last checkpoint.
    #[n(7)]
    pub checkpoint: Option<CheckpointHash>,
    /// The leader's request to probe the brokers, or a follower's result, and when leadership last moved.
    #[n(8)]
    pub reach: Option<BrokerFailoverInfo>,
    /// Faults that need the operator; `None` if there are none.
    #[n(9)]
    pub faults: Option<Vec<BoardFault>>,
    /// The board's `--boards` option.
    #[n(10)]
    pub boards: Option<u64>,
    /// The load of the board's helper processes, which run function calls; `None` with `--compute leader`.
    #[n(11)]
    pub compute: Option<ComputeInfo>,
    /// What would keep the board from [serving](super::fitness); `None` unless it is a member.
    #[n(12)]
    pub obstacles: Option<Vec<BoardFault>>,
    /// Names and fingerprints of the binary and the programs that the board runs.
    #[n(13)]
    pub code: Option<Vec<(String, u64)>>,
    /// The Unix time at which the board's database was last [repaired](super::repair) by copying another
    /// board's.
    #[n(14)]
    pub repaired_ms: Option<u64>,
    /// Set while the board's log may lack entries that it has acknowledged, which restricts its vote.
    #[n(15)]
    pub is_log_damaged: Option<bool>,
    /// The port of the module's MQTT listener, if it has one.
    #[n(16)]
    pub listener_port: Option<u16>,
    /// The listener's address, if it is bound to one specific address of the board and not to all interfaces.
    #[n(17)]
    pub listener_address: Option<IpAddr>,
    /// A fingerprint of the MQTT listener's password file and access list.
    #[n(18)]
    pub users: Option<u64>,
    /// The term in which the board leads; set only if it has listener or HTTP ports. A spare board, which is
    /// not a member, gets no Raft messages, so it learns from this field where to pass its clients.
    #[n(19)]
    pub leads_in: Option<u64>,
    /// Why the board cannot pass clients on to the leader's listener.
    #[n(20)]
    pub relay_failure: Option<String>,
    /// The real board id of a [twin](super::twins), a second process with a copy of a member's data
    /// directory. Set only once the twin is shut out, since it then connects under a random id.
    #[n(22)]
    pub twin_of: Option<BoardId>,
    /// The processes that the board sees refused because they run with a copy of a member's data directory:
    /// that member's id, and the name of the refused process.
    #[n(23)]
    pub twins: Option<Vec<(BoardId, String)>>,
    /// How many committed entries the board has given up because the others had lost them.
    #[n(24)]
    pub given_up: Option<u64>,
    /// The names and addresses of the module's HTTP ports; `None` if it has none.
    #[n(25)]
    pub http_ports: Option<Vec<(String, SocketAddr)>>,
    /// What the leader plans for the boards that ask to join. Set only by the leader, and only while a board
    /// asks.
    #[n(26)]
    pub admission: Option<JoinPlan>,
    /// The board's periodic snapshots; `None` until it has reported them.
    #[n(28)]
    pub snapshots: Option<SnapshotsInfo>,
    /// The memory of each of the board's workers, from which its size limits follow.
    #[n(29)]
    pub worker_memory_bytes: Option<u64>,
    /// The [`DataFeatures`] that the board's version supports.
    #[n(32)]
    pub features: Option<u8>,
    /// Set while the board has little room left on its disk or in its base.
    #[n(33)]
    pub is_short_of_room: Option<bool>,
    /// The free space on the board's disk, rounded down so that it changes rarely. `None` if it is unknown.
    #[n(34)]
    pub free_bytes: Option<u64>,
    /// The address at which the board serves its live page.
    #[n(35)]
    pub page: Option<SocketAddr>,
    /// Set if the board's journal has calls, because the board is active or has been.
    #[n(36)]
    pub has_calls: Option<bool>,
}

impl PeerInfo {
    /// An otherwise empty report that lists the features of this version and the workers' memory.
    pub fn for_this_version(worker_memory_bytes: u64) -> Self {
        Self {
            features: Some(DataFeatures::ALL.0),
            worker_memory_bytes: Some(worker_memory_bytes),
            ..Self::default()
        }
    }

    pub fn support(&self) -> ClusterCapabilities {
        // A member that is too old gets none of the data, so it limits no feature.
        let features = DataFeatures(self.features.unwrap_or(0)).max(DataFeatures::LAST_RELEASE);
        ClusterCapabilities {
            features,
            sizes: SizeLimits::from_memory(self.worker_memory_bytes.unwrap_or(0)),
            is_short_of_room: self.is_short_of_room == Some(true),
        }
    }

    /// Whether the board has MQTT or HTTP ports, to which followers relay their clients' connections.
    pub fn has_ports(&self) -> bool {
        self.listener_port.is_some() || self.http_ports.is_some()
    }

    /// Names the code that differs between two boards. A binary's name includes its platform, so across
    /// platforms only the versions are compared.
    pub fn other_code(&self, other: &Self) -> Vec<String> {
        let (Some(own), Some(others), true) = (&self.code, &other.code, self.version == other.version) else {
            return vec!["version of FogFun".to_owned()];
        };
        let differs = |(name, hash): &&(String, u64)| others.iter().any(|it| it.0 == *name && it.1 != *hash);
        own.iter().filter(differs).map(|(name, _)| name.clone()).collect()
    }
}

/// What the leader plans for the boards that ask to join, as a CBOR array in its [`PeerInfo`]. Other boards
/// cannot work that out, because their options and clocks may differ from the leader's.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct JoinPlan {
    /// Whether the cluster has as many voters as the leader's `--boards` asks for.
    #[n(0)]
    pub is_complete: bool,
    #[n(1)]
    pub replacement: Option<ReplacementInfo>,
}

/// The next replacement of an unreachable voter, as a CBOR array in a [`JoinPlan`].
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ReplacementInfo {
    /// The name of the unreachable voter, which a new board has no other way to learn.
    #[n(0)]
    pub lost: String,
    #[n(1)]
    pub new: BoardId,
    /// Whether the new board has the same name as the unreachable voter that it replaces.
    #[n(2)]
    pub has_returned: bool,
    #[n(3)]
    pub in_seconds: u64,
}

/// A board's periodic snapshots, as a CBOR array in its [`PeerInfo`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct SnapshotsInfo {
    /// Whether the board runs with `--snapshots`.
    #[n(0)]
    pub has_destination: bool,
    /// Why the board's last attempt to store a snapshot failed.
    #[n(1)]
    pub failure: Option<String>,
    #[n(2)]
    pub newest: Option<StoredSnapshot>,
}

/// A snapshot in a board's `--snapshots` destination, as a CBOR array in a [`SnapshotsInfo`].
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct StoredSnapshot {
    #[n(0)]
    pub name: String,
    /// The Unix time at which the snapshot was made, by the clock of the board that wrote it.
    #[n(1)]
    pub made_ms: u64,
    /// The board that wrote the snapshot; `None` if it was not in a cluster.
    #[n(2)]
    pub writer: Option<BoardId>,
}

/// The load of a board's helper processes in the last second, as a CBOR array in its [`PeerInfo`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct ComputeInfo {
    /// A fingerprint of module and program. The leader calls only boards whose fingerprint equals its own.
    #[n(0)]
    pub module: u64,
    #[n(1)]
    pub cores: u16,
    /// The time that helper processes spent in calls, as a percentage of the time of all `cores`.
    #[n(2)]
    pub busy_percent: u8,
    /// Invocations a second by function type.
    #[n(3)]
    pub functions: Vec<(String, u64)>,
    /// The number of calls that wait for an idle helper process.
    #[n(4)]
    pub queued: u64,
    /// Why the board cannot start helper processes.
    #[n(5)]
    pub failure: Option<String>,
}

/// A board's part in the [`broker_failover`](super::broker_failover) protocol, as a CBOR array in its
/// [`PeerInfo`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct BrokerFailoverInfo {
    /// Identifies the leader's request to probe the brokers, by the runtime time at which it was made. A
    /// follower repeats it in its answer. 0 if there is no request.
    #[n(0)]
    pub asked_ms: u64,
    /// A follower's answer: the number of MQTT sessions whose broker it reaches. `None` in the leader's
    /// request, and while the follower is probing.
    #[n(1)]
    pub sessions: Option<u32>,
    /// The runtime time at which leadership last moved to a board that can serve; 0 if it never did.
    #[n(2)]
    pub moved_ms: u64,
    /// For this long after `moved_ms`, leadership does not move to a healthier board again.
    #[n(3)]
    pub pause_ms: u64,
}

/// A board's storage fault, or an obstacle that keeps it from serving, as a CBOR array.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct BoardFault {
    /// The fault's name in `status`. A board that does not know the kind shows `text`.
    #[n(0)]
    pub kind: FaultKind,
    /// The error from the operating system or the store.
    #[n(1)]
    pub text: String,
}

impl BoardFault {
    /// Shortens the text, to keep gossip messages small.
    pub fn new(kind: FaultKind, text: &str) -> Self {
        let mut short: String = text.chars().take(Self::TEXT_CHARS_MAX).collect();
        if short.len() < text.len() {
            short.pop();
            short.push('…');
        }
        Self { kind, text: short }
    }

    pub const TEXT_CHARS_MAX: usize = 160;
}

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
struct PeerEntry {
    #[n(0)]
    board: BoardId,
    #[n(1)]
    number: u64,
    #[n(2)]
    peer_info: PeerInfo,
}

/// The gossip table. After each call, drain [`poll_output`](Self::poll_output).
pub struct GossipTable {
    own: BoardId,
    rows: BTreeMap<BoardId, PeerEntry>,
    checkpoints: ReportedCheckpoints,
    /// The boards whose rows have changed since the last round.
    changed: BTreeSet<BoardId>,
    turn_at: Instant,
    turns: usize,
    outputs: VecDeque<(BoardId, Vec<u8>)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("cannot decode a status report from that board: check that all boards run the same version")]
pub struct MalformedPeerInfo;

impl GossipTable {
    /// Creates a table with only this board's row. `number` is that row's first version: the wall clock's
    /// milliseconds.
    pub fn new(now: Instant, own: BoardId, number: u64, peer_info: PeerInfo) -> Self {
        let rows = BTreeMap::from([(own, PeerEntry { board: own, number, peer_info })]);
        Self {
            own,
            rows,
            checkpoints: ReportedCheckpoints::default(),
            changed: BTreeSet::new(),
            turn_at: now,
            turns: 0,
            outputs: VecDeque::new(),
        }
    }

    /// Sends the whole table to a board that has connected.
    pub fn handle_opened(&mut self, board: BoardId) {
        self.outputs.push_back((board, encode(self.rows.values())));
    }

    /// Merges the rows that another board has sent.
    ///
    /// # Errors
    ///
    /// The bytes are malformed or too long. The table is unchanged.
    pub fn handle_gossip(&mut self, bytes: &[u8]) -> Result<(), MalformedPeerInfo> {
        for row in decode(bytes)? {
            let has_room = self.rows.len() < BOARDS_MAX;
            match self.rows.get_mut(&row.board) {
                // A peer sent this board's own row. If its version is not older than ours, the previous
                // process wrote it and the clock has been set back since, so continue above that version.
                Some(own) if row.board == self.own => {
                    if own.number <= row.number && *own != row {
                        own.number = row.number.saturating_add(1);
                        self.changed.insert(self.own);
                    }
                }
                Some(known) if row.number <= known.number => {}
                None if !has_room => {}
                known => {
                    // If the board has been repaired, drop its earlier checkpoints: they describe the
                    // database that was replaced.
                    if known.is_some_and(|known| known.peer_info.repaired_ms != row.peer_info.repaired_ms) {
                        self.checkpoints.note(row.board, None);
                    }
                    self.changed.insert(row.board);
                    self.checkpoints.note(row.board, row.peer_info.checkpoint);
                    self.rows.insert(row.board, row);
                }
            }
        }
        Ok(())
    }

    pub fn poll_timeout(&self) -> Instant {
        self.turn_at
    }

    /// Runs a round of gossip with `peer_info` as this board's row. Drops the rows of boards that are neither
    /// members nor connected.
    pub fn handle_timeout(&mut self, now: Instant, peer_info: PeerInfo, members: &Members) {
        self.turn_at = now + TURN_EVERY;
        self.turns = self.turns.wrapping_add(1);
        let hears = peer_info.hears.clone();
        if let Some(own) = self.rows.get_mut(&self.own)
            && own.peer_info != peer_info
        {
            own.number = own.number.saturating_add(1);
            own.peer_info = peer_info;
            self.checkpoints.note(self.own, own.peer_info.checkpoint);
            self.changed.insert(self.own);
        }
        let is_known = |board| board == self.own || members.contains(board) || hears.contains(&board);
        self.rows.retain(|board, _| is_known(*board));
        self.checkpoints.retain(is_known);
        let whole_for = hears.iter().nth(self.turns / TURNS_PER_TABLE % hears.len().max(1));
        let whole_for = if self.turns.is_multiple_of(TURNS_PER_TABLE) { whole_for } else { None };
        for board in &hears {
            let is_wanted = |row: &&PeerEntry| {
                let is_heard = row.board != self.own && row.peer_info.hears.contains(board);
                self.changed.contains(&row.board) && row.board != *board && !is_heard
            };
            let is_whole = whole_for == Some(board);
            let mut rows = self.rows.values().filter(|row| is_whole || is_wanted(row)).peekable();
            if rows.peek().is_some() {
                self.outputs.push_back((*board, encode(rows)));
            }
        }
        self.changed.clear();
    }

    /// The next receiver, and the bytes to send to it.
    pub fn poll_output(&mut self) -> Option<(BoardId, Vec<u8>)> {
        self.outputs.pop_front()
    }

    pub fn get(&self, board: BoardId) -> Option<&PeerInfo> {
        self.rows.get(&board).map(|row| &row.peer_info)
    }

    /// The features and size limits that this board and all members have in common. A member that has
    /// gossiped nothing counts as `unknown`, but not as short of room, which only it could take back.
    pub fn support(&self, members: &Members, unknown: ClusterCapabilities) -> ClusterCapabilities {
        let unknown = ClusterCapabilities { is_short_of_room: false, ..unknown };
        let of_board = |board| self.get(board).map_or(unknown, PeerInfo::support);
        members.all().map(of_board).fold(of_board(self.own), ClusterCapabilities::common)
    }

    /// The free space that a majority of the voters has, and the board that has no more. It counts only the
    /// boards that are here, since no commit waits for the others. A board that does not report its free
    /// space counts as roomy, and so does this board, whose caller has a newer figure.
    pub fn free_bytes_of_majority(
        &self,
        members: &Members,
        is_here: impl Fn(BoardId) -> bool,
    ) -> Option<(u64, BoardId)> {
        let others = members.voters.iter().copied().filter(|board| *board != self.own && is_here(*board));
        let free_bytes_of = |board| self.get(board).and_then(|row| row.free_bytes).unwrap_or(u64::MAX);
        let mut others: Vec<_> = others.map(|board| (free_bytes_of(board), board)).collect();
        others.sort_unstable_by(|a, b| b.cmp(a));

        let needed = others.into_iter().take(members.majority().saturating_sub(1));
        needed.min().filter(|(bytes, _)| *bytes < u64::MAX)
    }

    pub fn checkpoints(&self) -> &ReportedCheckpoints {
        &self.checkpoints
    }

    /// The rows of all other boards.
    pub fn others(&self) -> impl Iterator<Item = (BoardId, &PeerInfo)> {
        let others = self.rows.iter().filter(|(board, _)| **board != self.own);
        others.map(|(board, row)| (*board, &row.peer_info))
    }

    /// Forgets the messages that other boards suspect of causing crashes, once a leader has survived them.
    /// Each board does so itself.
    pub fn clear_suspect(&mut self) {
        self.rows
            .values_mut()
            .filter(|row| row.board != self.own)
            .for_each(|row| row.peer_info.died_on.clear());
    }
}

fn decode(bytes: &[u8]) -> Result<Vec<PeerEntry>, MalformedPeerInfo> {
    if bytes.len() > TABLE_BYTES_MAX {
        return Err(MalformedPeerInfo);
    }
    minicbor::decode(bytes).map_err(|_| MalformedPeerInfo)
}

fn encode<'s>(rows: impl Iterator<Item = &'s PeerEntry>) -> Vec<u8> {
    to_cbor(&rows.collect::<Vec<_>>())
}

/// Interval between rounds, which is enough for the operator; urgent information goes with the whole table
/// when a link opens. Under load each board sends each peer about 150 bytes per round.
const TURN_EVERY: Duration = Duration::from_secs(1);
/// Rounds of gossip between two sends of the whole table. A lost row is repaired within 10 s times the number
/// of connected boards.
const TURNS_PER_TABLE: usize = 10;
/// Rows in the table: the members, as many joining boards, and some spares.
const BOARDS_MAX: usize = 3 * MEMBERS_MAX;
/// Maximum size of one message. The row of a board with 64 suspects takes 2 KB.
const TABLE_BYTES_MAX: usize = 64 * 1024;

#[cfg(test)]
mod tests;
