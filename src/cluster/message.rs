//! Raft's messages and their encoding.
//!
//! ```text
//! head length (1 byte) · head: postcard (term, RPC) · per entry: postcard (term, kind, length), payload
//! ```
//! Links deliver whole messages and identify the sender. A message may be lost, duplicated or delayed, so
//! each states facts about its term and depends on no other message.
//!
//! Boards of two versions communicate during a rolling upgrade. RPCs and fields are therefore only appended:
//! a decoder reads missing fields as zero and skips unknown ones. It drops a message with an unknown RPC or
//! kind of entry. That would stop replication, so a leader must not write a new kind of entry before all
//! members can read it.

use bytes::Bytes;
use fogfun_store::ReplicatedEntry;
use serde::{Deserialize, Serialize};

use super::log::EntryPosition;
use super::members::{BoardId, Members};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RaftMessage {
    /// The sender's term. In a pre-vote request and its response, the term that the candidate would use.
    pub term: u64,
    pub rpc: Rpc,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Rpc {
    /// Requests a pre-vote or a vote. A request for a vote is sent only once the sender's own vote and its
    /// whole log are durable.
    RequestVote { election: ElectionKind, last: EntryPosition },
    /// Grants a pre-vote, or a vote once the vote is durable. `last` is the end of the sender's log, and
    /// `committed` the highest commit index that it knows of. `runtime_ms` is the sender's copy of the
    /// runtime clock, which it got from the leader of `runtime_term`.
    VoteGranted {
        election: ElectionKind,
        last: EntryPosition,
        committed: u64,
        runtime_ms: u64,
        runtime_term: u64,
    },
    /// The leader's entries after `previous`. Without entries, a heartbeat.
    AppendEntries {
        previous: EntryPosition,
        /// Set if the leader has no entries before these. A follower whose log does not match `previous` must
        /// then copy the leader's database.
        is_oldest: bool,
        committed: u64,
        /// Increases with each heartbeat. A response echoes it, which proves how recent the contact is.
        round: u64,
        /// The time on the leader's runtime clock, which functions and timers use.
        runtime_ms: u64,
        /// One member, and a committed index that its disk is known to have reached. Followers use it to
        /// notice if that member loses data.
        had: Option<(BoardId, u64)>,
        #[serde(skip)]
        entries: Vec<ReplicatedEntry>,
    },
    /// The follower has the leader's log up to `synced` on disk, and up to `held` in memory.
    AppendAck { synced: u64, held: u64, round: u64 },
    /// The follower's log does not match `previous`. The leader should retry after index `common`.
    LogMismatch { common: u64, round: u64 },
    /// The receiver's term is over. The message carries the current term.
    StaleTerm,
    /// Leadership transfer: the receiver has the whole log, and should start an election immediately.
    TimeoutNow,
}

/// The kind of election.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ElectionKind {
    /// Pre-vote: changes no term, so a partitioned board cannot depose a healthy leader.
    PreVote,
    Real,
    /// The leader requested this election to hand over, so boards vote even though they still hear from the
    /// leader.
    HandedOver,
}

impl RaftMessage {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = pack(vec![0], &(self.term, &self.rpc));
        let Ok(length) = u8::try_from(out.len() - 1) else {
            unreachable!("an RPC fits into 255 bytes: it is a few numbers of at most ten bytes each")
        };
        out[0] = length;
        if let Rpc::AppendEntries { entries, .. } = &self.rpc {
            for entry in entries {
                out = pack(out, &(entry.term, entry.kind, entry.payload.len() as u64));
                out.extend_from_slice(&entry.payload);
            }
        }
        out
    }

    /// Decodes without copying payloads, and allocates nothing on the basis of a claimed length.
    ///
    /// # Errors
    ///
    /// The bytes are malformed, or contain an RPC or entry of a newer version.
    pub fn decode(mut bytes: Bytes) -> Result<Self, MalformedMessage> {
        let (length, rest) = bytes.split_first().ok_or(MalformedMessage)?;
        let length = usize::from(*length);
        let (head, _) = rest.split_at_checked(length).ok_or(MalformedMessage)?;
        let mut fields = [0; HEAD_BYTES_MAX + FIELDS_BYTES_MAX];
        fields.iter_mut().zip(head).for_each(|(field, byte)| *field = *byte);
        let ((term, mut rpc), _) = postcard::take_from_bytes(&fields).map_err(|_| MalformedMessage)?;
        let _ = bytes.split_to(1 + length);
        if let Rpc::AppendEntries { entries, .. } = &mut rpc {
            while !bytes.is_empty() {
                let (term, kind, length): (u64, u8, u64) = unpack(&mut bytes)?;
                let length = usize::try_from(length).map_err(|_| MalformedMessage)?;
                if bytes.len() < length {
                    return Err(MalformedMessage);
                }
                let entry = ReplicatedEntry { term, kind, payload: bytes.split_to(length) };
                if !entry.is_understood()
                    || kind == ReplicatedEntry::MEMBERS && Members::decode(&entry.payload).is_none()
                {
                    return Err(MalformedMessage);
                }
                entries.push(entry);
            }
        }
        if bytes.is_empty() { Ok(Self { term, rpc }) } else { Err(MalformedMessage) }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("cannot decode a message from that board: check that all boards run the same version")]
pub struct MalformedMessage;

fn pack(mut out: Vec<u8>, value: &impl Serialize) -> Vec<u8> {
    match postcard::to_extend(value, &mut out) {
        Ok(()) => out,
        Err(error) => unreachable!("numbers in memory always encode: {error}"),
    }
}

fn unpack<T: for<'bytes> Deserialize<'bytes>>(bytes: &mut Bytes) -> Result<T, MalformedMessage> {
    let (value, rest) = postcard::take_from_bytes(bytes).map_err(|_| MalformedMessage)?;
    let rest = bytes.len() - rest.len();
    let _ = bytes.split_to(rest);
    Ok(value)
}

/// The size limit of a message's head (term and RPC), whose length is encoded in one byte.
const HEAD_BYTES_MAX: usize = 255;
/// The decoder pads a message's head with this many zero bytes, so that fields which an older version omits
/// read as zero.
const FIELDS_BYTES_MAX: usize = 100;

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(payloads: &[&'static [u8]]) -> RaftMessage {
        let entries = payloads.iter().map(|payload| ReplicatedEntry {
            term: 300,
            kind: ReplicatedEntry::LEADS,
            payload: Bytes::from_static(payload),
        });
        let rpc = Rpc::AppendEntries {
            previous: EntryPosition { term: 7, index: 1 << 40 },
            is_oldest: true,
            committed: 5,
            round: 9,
            runtime_ms: 1 << 42,
            had: Some((BoardId(u64::MAX), 4)),
            entries: entries.collect(),
        };
        RaftMessage { term: 301, rpc }
    }

    #[test]
    fn messages_come_back_from_their_bytes() {
        let last = EntryPosition { term: 1, index: 2 };
        let rpcs = [
            Rpc::RequestVote { election: ElectionKind::PreVote, last },
            Rpc::VoteGranted {
                election: ElectionKind::HandedOver,
                last,
                committed: 3,
                runtime_ms: 4,
                runtime_term: 5,
            },
            Rpc::AppendAck { synced: 1, held: 2, round: 3 },
            Rpc::LogMismatch { common: 1, round: 2 },
            Rpc::StaleTerm,
            Rpc::TimeoutNow,
        ];
        let messages = rpcs.map(|rpc| RaftMessage { term: 1 << 55, rpc });
        for message in messages.into_iter().chain([entries(&[]), entries(&[b"one", b"", b"three"])]) {
            assert_eq!(RaftMessage::decode(message.encode().into()), Ok(message));
        }
    }

    #[test]
    fn an_rpc_with_more_or_fewer_fields_is_understood() {
        let message = RaftMessage { term: 5, rpc: Rpc::AppendAck { synced: 1, held: 2, round: 0 } };
        let mut bytes = message.encode();
        assert_eq!(bytes, [5, 5, 3, 1, 2, 0]);
        let older = [4, 5, 3, 1, 2];
        assert_eq!(RaftMessage::decode(older.to_vec().into()).as_ref(), Ok(&message));
        bytes[0] += 2;
        bytes.extend([8, 9]);
        assert_eq!(RaftMessage::decode(bytes.into()), Ok(message));
    }

    #[test]
    fn what_only_a_newer_version_knows_is_refused_with_all_beside_it() {
        let unknown_rpc = [2, 5, 200];
        assert_eq!(RaftMessage::decode(unknown_rpc.to_vec().into()), Err(MalformedMessage));
        let with = |kind, payload: Vec<u8>| {
            let mut message = entries(&[b"one"]);
            if let Rpc::AppendEntries { entries, .. } = &mut message.rpc {
                entries.push(ReplicatedEntry { term: 300, kind, payload: payload.into() });
            }
            RaftMessage::decode(message.encode().into()).is_ok()
        };
        assert!(with(ReplicatedEntry::CHECKPOINT, Vec::new()));
        assert!(!with(200, Vec::new()), "a kind of entry");
        assert!(!with(ReplicatedEntry::FRAME, vec![0xFF; 80]), "another form of frame");
        assert!(with(ReplicatedEntry::MEMBERS, Members::new([BoardId(1)]).encode()));
        assert!(!with(ReplicatedEntry::MEMBERS, vec![7]), "another form of members");
    }

    #[test]
    fn what_was_cut_short_or_changed_is_an_error_or_another_message() {
        let message = entries(&[b"one", b"two"]);
        let bytes = message.encode();
        for length in 0..bytes.len() {
            assert_ne!(RaftMessage::decode(bytes[..length].to_vec().into()).as_ref(), Ok(&message));
        }
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 0x41;
            assert_ne!(RaftMessage::decode(changed.into()).as_ref(), Ok(&message));
        }
        // An entry whose length exceeds the message.
        let mut greedy = entries(&[]).encode();
        greedy.extend_from_slice(&[1, 1, 0xFF, 0xFF, 0xFF, 0xFF, 0x0F]);
        assert_eq!(RaftMessage::decode(greedy.into()), Err(MalformedMessage));
    }
}
