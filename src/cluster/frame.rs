//! What boards send each other over a link. The first byte of a frame is its kind.

use bytes::Bytes;

use super::founding::MemberList;
use super::message::{MalformedMessage, RaftMessage};

#[derive(Clone, Debug)]
pub enum Frame {
    MemberList(MemberList),
    Raft(RaftMessage),
    /// A message of the protocol by which one board copies another's database.
    Copy(Bytes),
    /// The sender asks to join.
    Join,
    /// The sender's process was asked to stop, and will exit soon.
    Leave,
    /// The answer to [`Leave`](Self::Leave) from a board that was not asked to stop.
    Stay,
    /// Rows of the [gossip table](super::peer_info).
    Gossip(Bytes),
    /// A message of the scheduler, which spreads function calls over the helper processes of all boards.
    Compute(Bytes),
}

impl Frame {
    pub fn encode(&self) -> Bytes {
        let frame = |kind: u8, rest: &[u8]| [&[kind], rest].concat().into();
        match self {
            Self::MemberList(list) => frame(MEMBER_LIST, &list.encode()),
            Self::Raft(message) => frame(RAFT, &message.encode()),
            Self::Copy(rest) => frame(COPY, rest),
            Self::Join => frame(JOIN, &[]),
            Self::Leave => frame(LEAVE, &[]),
            Self::Stay => frame(STAY, &[]),
            Self::Gossip(rest) => frame(GOSSIP, rest),
            Self::Compute(rest) => frame(COMPUTE, rest),
        }
    }

    /// Returns `None` for a frame of a newer version.
    pub fn decode(bytes: &Bytes) -> Result<Option<Self>, MalformedMessage> {
        let Some(&kind) = bytes.first() else { return Ok(None) };
        let rest = bytes.slice(1..);
        Ok(match kind {
            MEMBER_LIST => MemberList::decode(&rest).map(Self::MemberList),
            RAFT => Some(Self::Raft(RaftMessage::decode(rest)?)),
            COPY => Some(Self::Copy(rest)),
            JOIN => Some(Self::Join),
            LEAVE => Some(Self::Leave),
            STAY => Some(Self::Stay),
            GOSSIP => Some(Self::Gossip(rest)),
            COMPUTE => Some(Self::Compute(rest)),
            _ => None,
        })
    }
}

const MEMBER_LIST: u8 = 0;
const RAFT: u8 = 1;
const COPY: u8 = 2;
const JOIN: u8 = 3;
const LEAVE: u8 = 4;
const GOSSIP: u8 = 5;
const COMPUTE: u8 = 6;
const STAY: u8 = 7;
