//! The inputs and outputs of a [`Member`](super::Member).

use embassy_time::Instant;
use fogfun_core::support::BoardRoom;

use crate::frame::Frame;
use crate::members::BoardId;
use crate::peer_info::{BoardFault, ComputeInfo, JoinPlan, SnapshotsInfo};
use crate::repair::RepairHistory;
use crate::replicated::{NewLeaderContext, ReplicatedInput, ReplicatedOutput};

#[derive(Debug)]
pub enum MemberInput {
    /// A frame from another board. The shell handles `Frame::Copy` and `Frame::Compute` itself, and must not
    /// pass them here.
    Received { from: BoardId, frame: Frame },
    /// An input from the node, the store or the links.
    Replicated(ReplicatedInput),
    /// An MQTT session of this board's node has reached its broker, or lost it.
    Session { session: usize, is_reached: bool },
    /// The answer to [`MemberOutput::ProbeBrokers`]: the number of sessions whose broker accepts this board.
    Probed { asked_ms: u64, sessions: usize },
    /// The answer to [`MemberOutput::Probe`]: the brokers and endpoints that this board cannot use.
    Unreachable(Vec<BoardFault>),
    /// The current faults of this board's programs and function calls, which would keep it from serving.
    Seen(Vec<BoardFault>),
    /// The fingerprints of this board's binary and programs.
    Code(Vec<(String, u64)>),
    /// The fingerprint of the listener's file of users.
    Users(u64),
    /// Why this board cannot pass clients on to the leader's listener; `None` if it can, or has no need to.
    RelayFailure(Option<String>),
    /// The load of this board's helper processes, which run function calls.
    Load(ComputeInfo),
    /// The outcome of this board's periodic snapshots.
    Snapshots(SnapshotsInfo),
    /// A measurement of this board's room.
    Room(BoardRoom),
    /// The processes that this board sees refused because they run with a copy of a member's data directory:
    /// that member's id, and the name of the refused process.
    Twins(Vec<(BoardId, String)>),
    /// On the leader: what it plans for the boards that ask to join. It is gossiped to the other boards.
    Admission(Option<JoinPlan>),
    /// A [twin](crate::twins), a process with a copy of the same data directory, keeps this board's identity.
    /// This process must stop taking part in the cluster.
    ShutOut { why: String },
    /// This board has finished copying another board's database, at the Unix time `wall_ms`.
    Copied { wall_ms: u64 },
    /// The process was asked to stop. [`MemberOutput::MayStop`] follows once the others can continue without
    /// it.
    Leave,
    /// The process is exiting. A leader hands over if another board can take over soon.
    End,
}

impl<T: Into<ReplicatedInput>> From<T> for MemberInput {
    fn from(input: T) -> Self {
        Self::Replicated(input.into())
    }
}

#[derive(Debug)]
pub enum MemberOutput {
    Send {
        to: BoardId,
        frame: Frame,
    },
    /// Send this frame to every connected board.
    Broadcast(Frame),
    /// A command for the store or for the copier of databases, or an answer or request for the node.
    Replicated(ReplicatedOutput),
    /// This board leads. Start the application's node and workers from the log entries through `up_to`.
    Leads {
        up_to: u64,
        leader_context: NewLeaderContext,
        /// The messages on which other boards have crashed: hash of the address, hash of the message, number
        /// of crashes.
        died_on: Vec<(u64, u64, u64)>,
        /// Whether another board was the leader a moment ago.
        is_takeover: bool,
    },
    /// The node must not send anything more, and the process must start again.
    Restart(RestartReason),
    /// Founding the cluster failed on this board. The process must exit; a restart tries again.
    Failed {
        text: String,
    },
    /// The process may stop now, as requested by [`MemberInput::Leave`].
    MayStop,
    /// Whether any board is about to stop. Only a leader reports this. It may soon lack a majority, so it
    /// must delay no commit meanwhile.
    BoardStops(bool),
    /// Probe the module's brokers, and answer with [`MemberInput::Probed`].
    ProbeBrokers {
        asked_ms: u64,
    },
    /// Probe the module's function endpoints, and its brokers if asked. Answer with
    /// [`MemberInput::Unreachable`].
    Probe {
        with_brokers: bool,
    },
    /// Forget the messages on which this board crashed: another board has led for a while, so it has survived
    /// them.
    SuspectsCleared,
    /// The entries up to `index` are committed and on this board's disk. The store should record that for the
    /// next start. Sent at most once per round of gossip, and when the process exits.
    Committed {
        index: u64,
    },
    /// The leader's runtime time, as this follower knows it. Sent at each round of gossip.
    Runtime {
        cluster: u64,
        runtime: Instant,
    },
    Notice(OperatorNotice),
}

/// Why a member's process must start again.
#[derive(Debug, thiserror::Error)]
pub enum RestartReason {
    #[error("this board is no longer active")]
    Deposed,
    /// This board has copied another board's database, and the next start installs the copy. If that was a
    /// repair, this holds the repair history for the next process.
    #[error("this board has copied another board's state")]
    Copied(Option<RepairHistory>),
    /// The other boards were recovered or restored without this one. Keep this board's data, but never serve
    /// it again.
    #[error("{0}")]
    LeftBehind(String),
    /// Another board continues with this board's identity. Keep the data, but never serve it again.
    #[error("{0}")]
    ShutOut(String),
    /// This board was recovered alone although the others kept serving. The next start must set its data
    /// aside, and join the others as a new board.
    #[error("{0}")]
    GivesWay(String),
    /// The leader is missing entries that are committed here. The next start must set this board's database
    /// and log aside, and copy the state of the others.
    #[error("the active board is missing at least {entries} log entries that were committed")]
    GivesUp { entries: u64 },
    /// This board was waiting because a peer had the same state, and no connected peer has it now. The next
    /// start checks again, and then uses the state.
    #[error("this board waited because another board had the same state, but no connected board has it now")]
    Recheck,
}

/// An event to report to the operator. The caller adds the boards' names.
#[derive(Debug)]
pub enum OperatorNotice {
    Malformed {
        from: BoardId,
        why: String,
    },
    HandsOver {
        to: BoardId,
        why: String,
    },
    /// This board repairs its `damage` by copying the database of `from`. `is_again`: its disk has needed a
    /// repair before.
    Repairs {
        from: BoardId,
        damage: String,
        is_again: bool,
    },
    /// This board delays its stop, by at most `seconds`, until the others can continue without it.
    WaitsToStop {
        seconds: u64,
    },
}

/// Why a command that changes the members or the leader has no effect.
#[derive(Debug)]
pub enum CommandRefusal {
    NotMember,
    NotLeader,
    /// Fewer than two empty boards ask to join.
    NoNewBoards,
    /// The change would leave an even number of voters.
    EvenNumber,
    /// A handover is refused, because `board` is away, stopping, behind, or less fit than another board.
    CannotLead {
        board: BoardId,
    },
    /// A recovery was requested, but the cluster has a leader.
    HasLeader,
    MajorityMayRun,
    /// A recovery is refused, because this board has copied a database and not caught up with it.
    MixedBase,
    /// A recovery is refused: the link to `board` opened or closed during the preceding wait, so that member
    /// is alive.
    SignOfLife {
        board: BoardId,
    },
    /// A recovery is refused because a majority is alive: the board `away` has no link to this one, but is
    /// connected to others.
    HeardByOthers {
        away: BoardId,
    },
}
