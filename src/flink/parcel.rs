//! The records of the two topics between the gateway and `serve`: a byte with the version, then CBOR.
//!
//! Messages, timers and values inside are encoded as in the node's store. docs/internals/formats/parcels.md
//! has the format.
//!
//! docs/internals/protocols/flink.md has the numbered rules that the comments here cite.

use fogfun_core::state::value::{Envelope, StateValue, decode_state, encode, encode_state, encode_unsent};
use fogfun_core::value::Address;
use minicbor::bytes::ByteVec;
use minicbor::{Decode, Encode};

#[derive(Clone, Debug, PartialEq, Encode, Decode)]
pub enum Parcel {
    /// A message with its target. Towards Flink, the target is a function. Towards the node, it is an egress,
    /// a waiting client, or the function for which the node starts an operation or stores a dead letter.
    #[n(0)]
    Message(#[n(0)] ByteVec),
    #[n(1)]
    Hello(#[n(0)] Hello),
    #[n(2)]
    Welcome(#[n(0)] HelloReply),
    #[n(3)]
    States(#[n(0)] MovedStates),
    /// A timer that moves to Flink: the move's id, the due time, and the delayed message.
    #[n(4)]
    Timer(#[n(0)] u64, #[n(1)] u64, #[n(2)] ByteVec),
    #[n(5)]
    Receipt(#[n(0)] TransferReceipt),
}

/// A test record that the node sends through Kafka and Flink to `serve`, whose answer shows that the whole
/// round trip works.
#[derive(Clone, Debug, PartialEq, Encode, Decode)]
pub struct Hello {
    /// Identifies the attempt to move to Flink that sent this hello.
    #[n(0)]
    pub number: u64,
    #[n(1)]
    pub sent_ms: u64,
    /// M6: whether Flink's job should record this move as its owner, so that no other move can use it. An
    /// existing owner stays.
    #[n(2)]
    pub claims: bool,
}

#[derive(Clone, Debug, PartialEq, Encode, Decode)]
pub struct HelloReply {
    #[n(0)]
    pub hello: Hello,
    /// The id of the move that has claimed Flink's job as its own; `None` if no move has.
    #[n(1)]
    pub owner: Option<u64>,
    #[n(2)]
    pub fingerprint: u64,
    /// The time that functions at `serve` see as `now_ms`. The node compares it with its own clock.
    #[n(3)]
    pub now_ms: u64,
    /// Why `serve` recently delayed or refused a request from Flink.
    #[n(4)]
    pub trouble: Option<String>,
}

/// State entries of one address, which the node sends to Flink during a move.
#[derive(Clone, Debug, PartialEq, Encode, Decode)]
pub struct MovedStates {
    #[n(0)]
    pub number: u64,
    /// If set, this is a dry run, and Flink stores nothing. Its receipt repeats this number, and says whether
    /// such entries could be stored.
    #[n(1)]
    pub trial: Option<u64>,
    #[n(2)]
    pub function_type: String,
    #[n(3)]
    pub id: String,
    /// The node's monotonic time (runtime time) when it read these entries.
    #[n(4)]
    pub now_ms: u64,
    #[n(5)]
    pub entries: Vec<StateEntry>,
}

#[derive(Clone, Debug, PartialEq, Encode, Decode)]
pub struct StateEntry {
    #[n(0)]
    pub name: String,
    #[n(1)]
    pub subkey: ByteVec,
    #[n(2)]
    value: ByteVec,
}

/// Flink's acknowledgement, or refusal, of the states or the timer that the node has sent.
#[derive(Clone, Debug, PartialEq, Encode, Decode)]
pub struct TransferReceipt {
    #[n(0)]
    pub number: u64,
    #[n(1)]
    pub trial: Option<u64>,
    /// Why the function on Flink refused the state entries.
    #[n(2)]
    pub refusal: Option<String>,
    /// Set in the answer to a mark (a numbered test record): the number of the first mark that the job's
    /// state remembers in that partition. A later number than before shows that the job has lost its state.
    #[n(3)]
    pub first_mark: Option<u64>,
}

impl Parcel {
    /// The StateFun type name of a value that holds an encoded `Parcel`.
    pub const TYPENAME: &str = "fogfun.types/parcel";

    pub fn message(target: &Address, envelope: &Envelope) -> Self {
        let mut bytes = Vec::new();
        encode_unsent(target, envelope, &mut bytes);
        Self::Message(bytes.into())
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        encode(self, &mut bytes);
        bytes
    }

    /// Decodes a Kafka record's value. Fails if it is malformed or has another format version.
    pub fn decode(bytes: &[u8]) -> Result<Self, ParcelDecodeError> {
        let parcel = bytes.strip_prefix(&[VERSION]).and_then(|rest| minicbor::decode(rest).ok());
        parcel.ok_or(ParcelDecodeError)
    }
}

impl StateEntry {
    pub fn new(name: &str, subkey: &[u8], value: &StateValue) -> Self {
        let mut bytes = Vec::new();
        encode_state(value, &mut bytes);
        Self { name: name.to_owned(), subkey: subkey.to_vec().into(), value: bytes.into() }
    }

    pub fn value(&self) -> Option<StateValue> {
        decode_state(&self.value)
    }
}

impl MovedStates {
    /// Builds the acknowledgement of these entries for the node. `refusal` says why they were refused, if
    /// they were.
    pub fn receipt(&self, refusal: Option<&str>) -> TransferReceipt {
        let what = match self.entries.first() {
            Some(entry) => format!("the state `{}` of {}", entry.name, self.function_type),
            None => self.function_type.clone(),
        };
        let refusal = refusal.map(|why| format!("{what}: {why}"));
        TransferReceipt { number: self.number, trial: self.trial, refusal, first_mark: None }
    }
}

/// The Kafka key of a record for or from this id: the id itself, or `-` if it is empty, because Flink's job
/// fails on a record without a key.
pub(super) fn key_of(id: &str) -> &[u8] {
    if id.is_empty() { b"-" } else { id.as_bytes() }
}

/// The prefix of the Kafka keys of marks, the numbered test records that show whether Flink reads each record
/// once.
pub(super) const MARK_PREFIX: &str = "mark-";
const VERSION: u8 = 1;

/// A record has another version, or does not decode.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the record is not a parcel of this version of FogFun")]
pub struct ParcelDecodeError;
