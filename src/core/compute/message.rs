//! The messages by which the leader has other boards run function calls, as CBOR.
//! Later versions append optional fields.

use minicbor::{Decode, Encode};

#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum SchedulerMessage {
    #[n(0)]
    Probe(#[n(0)] CapacityProbe),
    #[n(1)]
    Offer(#[n(0)] CapacityOffer),
    /// Asks a board to run this encoded request in a helper process. Only boards with the same module decode
    /// it, so it needs no version.
    #[n(2)]
    Call(#[n(0)] AttemptId, #[cbor(n(1), with = "minicbor::bytes")] Vec<u8>),
    #[n(3)]
    Reply(#[n(0)] AttemptId, #[n(1)] HelperOutcome),
}

/// The leader asks a board whether it runs helper processes, and which calls it has running or queued.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CapacityProbe {
    #[n(0)]
    pub term: u64,
    #[n(1)]
    pub round: u64,
    /// The number of the last call that the dispatcher sent before this probe, to any board.
    #[n(2)]
    pub last_call: u64,
}

/// Answers a [`CapacityProbe`].
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CapacityOffer {
    #[n(0)]
    pub probe: CapacityProbe,
    #[n(1)]
    pub module: u64,
    /// How many of the board's helper processes accept calls; 0 while all are stalled, or none can start.
    #[n(2)]
    pub helpers: u16,
    /// The numbers of the leader's calls that are running or queued on this board.
    #[n(3)]
    pub held: Vec<u64>,
}

/// Identifies one attempt to run a request on a board. If the request is resent to another board, it gets a
/// new number.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct AttemptId {
    #[n(0)]
    pub term: u64,
    #[n(1)]
    pub module: u64,
    #[n(2)]
    pub number: u64,
}

/// The outcome of a request to a helper process.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum HelperOutcome {
    /// Carries an encoded response.
    #[n(0)]
    Returned(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    /// The helper process crashed or exceeded the time limit. The text says which.
    #[n(1)]
    Ended(#[n(0)] String),
}

impl SchedulerMessage {
    pub fn encode(&self, out: &mut Vec<u8>) {
        crate::state::value::encode(self, out);
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        minicbor::decode(bytes).ok()
    }
}
