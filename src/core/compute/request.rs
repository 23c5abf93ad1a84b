//! A request to a helper process: an address's next messages, and the state that they are likely to read.

use minicbor::bytes::ByteVec;
use minicbor::{Decode, Decoder, Encode};

use crate::limits::SizeLimits;
use crate::state::value::{Envelope, StateValue, encode_envelope, encode_state, to_cbor};
use crate::value::Address;
use crate::value::payload::Payload;

#[derive(Debug, Encode, Decode)]
pub struct HelperRequest {
    #[n(0)]
    pub function_type: String,
    #[n(1)]
    pub id: String,
    /// The runtime time at which the state was read, and which all invocations see.
    #[n(2)]
    pub(crate) now_ms: u64,
    /// The most bytes that the response may have. The worker has reserved this much memory for the effects.
    #[n(3)]
    pub(crate) response_bytes_max: usize,
    #[n(4)]
    pub(super) facts: Vec<ReadResult>,
    #[n(5)]
    pub(super) envelopes: Vec<ByteVec>,
    /// The leader's wall clock, which all invocations see. The clock of the board that runs the call may not
    /// be set yet.
    #[n(6)]
    pub(super) wall_ms: u64,
    /// The leader's size limits. They apply even if the board that runs the call has different limits.
    #[n(7)]
    pub sizes: SizeLimits,
    /// The [features](crate::support::DataFeatures) of all boards. The last release uses the number 8.
    #[n(9)]
    pub features: Option<u8>,
}

/// A function's read of a state: one entry, all entries, or the last subkey. The string is the state's name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub enum StateRead {
    /// One entry, by its subkey. A persisted value is the entry with the empty subkey.
    #[n(0)]
    Entry(#[n(0)] String, #[cbor(n(1), with = "minicbor::bytes")] Vec<u8>),
    /// All entries of a table or buffer.
    #[n(1)]
    Whole(#[n(0)] String),
    /// The highest subkey of an appending buffer.
    #[n(2)]
    Last(#[n(0)] String),
}

/// The result of a [`StateRead`]. Values are encoded as on storage.
#[derive(Debug, Encode, Decode)]
pub(super) enum ReadResult {
    #[n(0)]
    Entry(#[n(0)] String, #[n(1)] ByteVec, #[n(2)] Option<ByteVec>),
    #[n(1)]
    Whole(#[n(0)] String, #[n(1)] Vec<(ByteVec, ByteVec)>),
    #[n(2)]
    Last(#[n(0)] String, #[n(1)] Option<ByteVec>),
}

impl HelperRequest {
    pub fn new(address: &Address, now_ms: u64, wall_ms: u64, response_bytes_max: usize) -> Self {
        let function_type = address.function_type().as_str().to_owned();
        let id = address.id().to_owned();
        Self {
            function_type,
            id,
            now_ms,
            response_bytes_max,
            facts: Vec::new(),
            envelopes: Vec::new(),
            wall_ms,
            sizes: SizeLimits::DEFAULT,
            features: None,
        }
    }

    pub fn add_message(&mut self, envelope: &Envelope) {
        self.envelopes.push(written(|out| encode_envelope(envelope, out)));
    }

    pub fn add_entry(&mut self, name: &str, subkey: &[u8], value: Option<&StateValue>) {
        self.facts.push(ReadResult::Entry(name.to_owned(), subkey.to_vec().into(), value.map(encoded)));
    }

    pub fn add_whole<'a>(
        &mut self,
        name: &str,
        entries: impl Iterator<Item = (&'a Payload, &'a StateValue)>,
    ) {
        let entries = entries.map(|(subkey, value)| (subkey.to_vec().into(), encoded(value)));
        self.facts.push(ReadResult::Whole(name.to_owned(), entries.collect()));
    }

    pub fn add_last(&mut self, name: &str, subkey: Option<&[u8]>) {
        self.facts.push(ReadResult::Last(name.to_owned(), subkey.map(|subkey| subkey.to_vec().into())));
    }

    pub fn encode(&self) -> Vec<u8> {
        to_cbor(self)
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        minicbor::decode(bytes).ok()
    }
}

impl StateRead {
    pub fn name(&self) -> &str {
        let (Self::Entry(name, _) | Self::Whole(name) | Self::Last(name)) = self;
        name
    }
}

/// Reads only the function type of an encoded request. It is empty if the request is malformed.
pub fn function_type_of(request: &[u8]) -> &str {
    let mut decoder = Decoder::new(request);
    decoder.array().and_then(|_| decoder.str()).unwrap_or_default()
}

pub(super) fn encoded(value: &StateValue) -> ByteVec {
    written(|out| encode_state(value, out))
}

pub(super) fn written(write: impl FnOnce(&mut Vec<u8>)) -> ByteVec {
    let mut bytes = Vec::new();
    write(&mut bytes);
    bytes.into()
}
