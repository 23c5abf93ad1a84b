//! Replicates the epoch log across boards with Raft.
//!
//! **The log of committed work (epochs) is a Raft log, and its leader is the active board.** Followers keep a
//! copy and are ready to take over.
//!
//! - [`member`] is the machine that a shell drives. It wires all others together; [`frame`] is its protocol.
//! - [`membership`] founds a cluster, admits boards, and notices when this board was left behind.
//! - [`replicated`] runs inside it once the board is a member, between the node and its store. Start there.
//! - [`raft`] is the Raft core inside that, in three parts: election, follower and leader.
//! - [`message`] defines Raft's messages, [`members`] its configuration, and [`log`] the log in memory.
//! - [`peer_info`] is the gossip table, and [`checkpoint`] compares the boards' bases.
//! - [`fitness`] and [`broker_failover`] move leadership to a board that can serve, and reaches the brokers.
//! - [`repair`] decides when a damaged board copies another's base.
//! - [`twins`] shuts out one of two processes that run with copies of one data directory.
//!
//! A single board uses none of this. This crate does no I/O, has no threads, and does not interpret the
//! application's entries. Assertions carry the names of the Raft paper's invariants.
//! docs/internals/protocols/replication.md describes the protocol.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

pub mod broker_failover;
pub mod checkpoint;
mod commit_index;
mod disk;
pub mod fitness;
pub mod founding;
pub mod frame;
pub mod leader_periods;
pub mod log;
pub mod member;
pub mod members;
pub mod membership;
pub mod message;
pub mod peer_info;
pub mod raft;
pub mod repair;
pub mod replicated;
pub mod runtime;
pub mod scheduler;
pub mod twins;

pub use disk::LogWrite;
pub use frame::Frame;
pub use log::{EntryPosition, FoldedPrefix};
pub use member::{
    CommandRefusal, Member, MemberInput, MemberOutput, MemberSettings, MissingMemberWatch, OperatorNotice,
    RestartReason,
};
pub use members::{BoardId, Members};
pub use membership::Membership;
pub use message::{ElectionKind, MalformedMessage, RaftMessage, Rpc};
pub use raft::{RaftEvent, RaftInput, RaftStart};
pub use replicated::{
    MemberStart, MemberStatus, NewLeaderContext, ReplicatedInput, ReplicatedOutput, ReplicatedStore,
};

#[cfg(test)]
#[path = "../../tests/support/effort.rs"]
mod effort;
#[cfg(test)]
#[path = "../../tests/support/properties.rs"]
mod properties;
