//! The inputs and outputs of a [`Member`](super::Member).

use embassy_time::Instant;

use crate::frame::Frame;
use crate::members::BoardId;
use crate::peer_info::{Admission, ComputeInfo, Fault, SnapshotsInfo};
use crate::repair::Repairs;
use crate::replicated::{Handoff, ReplicatedInput, ReplicatedOutput};

#[derive(Debug)]
pub enum MemberInput {
    /// A frame from another board. The shell handles those of copiers and schedulers itself.
    Received { from: BoardId, frame: Frame },
    /// An input from the node, the store or the links.
    Replicated(ReplicatedInput),
    /// A session of this board's node has reached its broker, or lost it.
    Session { session: usize, is_reached: bool },
    /// The answer to [`MemberOutput::ProbeBrokers`]: the number of sessions whose broker accepts this board.
    Probed { asked_ms: u64, sessions: usize },
    /// The answer to [`MemberOutput::Probe`]: the brokers and endpoints that this board cannot use.
    Unreachable(Vec<Fault>),
    /// The obstacles that were observed in this board's programs and function calls.
    Seen(Vec<Fault>),
    /// The fingerprints of this board's binary and programs.
    Code(Vec<(String, u64)>),
    /// The fingerprint of the listener's file of users.
    Users(u64),
    /// Why this board does not reach the leader's listener; `None` if it does, or need not.
    RelayFailure(Option<String>),
    /// The load of this board's helpers.
    Load(ComputeInfo),
    /// The outcome of this board's periodic snapshots.
    Snapshots(SnapshotsInfo),
    /// The twins that this board sees shut out: the member whose identity each has, and the twin's name.
    Twins(Vec<(BoardId, String)>),
    /// How this board treats new boards, if it leads.
    Admission(Option<Admission>),
    /// This process has a [twin](crate::twins), and has to yield.
    ShutOut { why: String },
    /// The copy of another board's base is complete, at this Unix time.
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
    /// A command for the store or the copier, or an answer or request for the node.
    Replicated(ReplicatedOutput),
    /// This board leads. Build node and workers from the entries through `up_to`.
    Leads {
        up_to: u64,
        handoff: Handoff,
        /// The messages on which other boards have crashed, as their gossip names them.
        died_on: Vec<(u64, u64, u64)>,
        /// Whether another board was active a moment ago.
        is_takeover: bool,
    },
    /// The node must not send anything more, and the process must start again.
    Restart(Restart),
    /// Founding the cluster failed on this board. The process must exit; a restart tries again.
    Failed {
        text: String,
    },
    /// The answer to [`MemberInput::Leave`].
    MayStop,
    /// Probe the module's brokers, and answer with [`MemberInput::Probed`].
    ProbeBrokers {
        asked_ms: u64,
    },
    /// Probe the module's endpoints, and its brokers if asked. Answer with [`MemberInput::Unreachable`].
    Probe {
        with_brokers: bool,
    },
    /// Another board has served for a while, so it has survived the messages on which this one crashed.
    SuspectsCleared,
    /// The entries up to `index` are committed and on this board's disk. The store should note that for the
    /// next start. Sent at most at each round of gossip, and at the end.
    Committed {
        index: u64,
    },
    /// The leader's runtime time, as this follower knows it. Sent at each round of gossip.
    Runtime {
        cluster: u64,
        runtime: Instant,
    },
    Notice(Notice),
}

/// Why a member's process must start again.
#[derive(Debug, thiserror::Error)]
pub enum Restart {
    #[error("this board is no longer active")]
    Deposed,
    /// The next start installs the copy. After a repair it also needs the history.
    #[error("this board has copied another board's state")]
    Copied(Option<Repairs>),
    /// A newer branch has superseded this board's. Keep its data, but never serve it again.
    #[error("{0}")]
    LeftBehind(String),
    /// Another board continues with this board's identity. Keep the data, but never serve it again.
    #[error("{0}")]
    ShutOut(String),
    /// The next start must set this board's data aside, and join the others as a new board.
    #[error("{0}")]
    GivesWay(String),
    /// The next start must keep this board's base and log aside, and copy the state of the others.
    #[error("the active board is missing at least {entries} log entries that were committed")]
    GivesUp { entries: u64 },
    /// The next start may use this board's state, unless another board is running with it.
    #[error("no other board has this board's state any more")]
    Recheck,
}

/// What the operator should know. The shell adds the boards' names.
#[derive(Debug)]
pub enum Notice {
    Malformed {
        from: BoardId,
        why: String,
    },
    HandsOver {
        to: BoardId,
        why: String,
    },
    /// `is_again`: this board's disk has needed a repair before.
    Repairs {
        from: BoardId,
        damage: String,
        is_again: bool,
    },
    /// The stop is delayed by this many seconds at most.
    WaitsToStop {
        seconds: u64,
    },
}

/// Why a command that changes the members has no effect.
#[derive(Debug)]
pub enum Refusal {
    NotMember,
    NotLeader,
    /// Fewer than two empty boards ask to join.
    NoNewBoards,
    /// The voters would be an even number.
    EvenNumber,
    /// A recovery is not needed.
    HasLeader,
    MajorityMayRun,
    /// The link to this member opened or closed during the wait before a recovery, so the member is alive.
    SignOfLife {
        board: BoardId,
    },
    /// A majority is alive: the board `away` has no link to this one, but to others.
    HeardByOthers {
        away: BoardId,
    },
}
