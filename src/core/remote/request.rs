//! Encodes the request to a remote function, a `ToFunction`: the target address, its states and its messages.
//!
//! ```text
//! ToFunction               100 invocation: InvocationBatchRequest
//! InvocationBatchRequest   1 target · 2 state: PersistedValue, … · 3 invocations: Invocation, …
//!                          · 1000 extension, see the module `extension`
//! PersistedValue           1 state_name · 2 state_value, left out if the state is empty
//! Invocation               1 caller, left out if the message comes from an ingress · 2 argument
//!                          · 1000 headers: Headers, left out if there are none
//! Headers                  1 header: Header, …
//! Header                   1 name · 2 value
//! ```
//! - Every known state is listed, sorted by name and even without a value, because an SDK asks for any state
//!   whose name is missing. An expired state has no value.
//! - Only `has_value` says whether a value is present, because 0, `false` and `""` have no bytes. The unknown
//!   fields of a `TypedValue` are kept, and follow the known ones.
//! - The encoding is canonical proto3, because StateFun's Java SDK parses parts of it by hand.
//! - A record's headers are not part of StateFun's protocol. Only programs get them, in a field that the SDKs
//!   skip and that the Python module reads. They are those of routers, and `time`, which is when the node
//!   accepted the record, in Unix milliseconds.

use bytes::Bytes;

use super::config::EndpointConfig;
use super::extension::{NamedZone, RequestExtension};
use super::value::{ValueToWrite, address_length, put_address};
use crate::state::value::{Envelope, StateValue};
use crate::value::Address;
use crate::value::message::Headers;
use crate::value::protobuf::{bytes_length, message_length, put_bytes, put_length};

/// Who reads a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecipientKind {
    /// Any HTTP server at a URL. It does not get the headers of records.
    Url,
    /// A program that the node has started. It also gets the headers of records.
    Program,
}

impl RecipientKind {
    pub fn from_endpoint(endpoint: &EndpointConfig) -> Self {
        if endpoint.is_program() { Self::Program } else { Self::Url }
    }

    pub fn extension(self, zone: Option<&NamedZone>) -> RequestExtension {
        match self {
            Self::Url => RequestExtension::for_url(zone),
            Self::Program => RequestExtension::for_program(zone),
        }
    }

    fn headers(self, envelope: &Envelope) -> Option<&Headers> {
        if self == Self::Program { envelope.headers.as_deref() } else { None }
    }
}

/// Encodes a `ToFunction` message as StateFun does.
pub fn encode_request<'a>(
    target: &Address,
    states: impl Iterator<Item = (&'a str, Option<&'a StateValue>)>,
    envelopes: impl Iterator<Item = &'a Envelope>,
) -> Bytes {
    encode_request_for(RecipientKind::Url, &RequestExtension::default(), target, states, envelopes)
}

/// Encodes a `ToFunction` message deterministically, into one buffer that grows as needed.
pub fn encode_request_for<'a>(
    recipient: RecipientKind,
    extension: &RequestExtension,
    target: &Address,
    states: impl Iterator<Item = (&'a str, Option<&'a StateValue>)>,
    envelopes: impl Iterator<Item = &'a Envelope>,
) -> Bytes {
    // The batch's length precedes it but is known only afterwards, so leave room for it.
    let mut out = Vec::with_capacity(REQUEST_BYTES_FIRST);
    out.resize(BEFORE_BATCH_BYTES_MAX, 0);
    put_length(TARGET, address_length(target), &mut out);
    put_address(target, &mut out);
    for (name, value) in states {
        put_state(name, value, &mut out);
    }
    for envelope in envelopes {
        put_invocation(recipient, envelope, &mut out);
    }
    out.extend_from_slice(extension.bytes());
    let mut before = Vec::with_capacity(BEFORE_BATCH_BYTES_MAX);
    put_length(INVOCATION, out.len() - BEFORE_BATCH_BYTES_MAX, &mut before);
    let begin = BEFORE_BATCH_BYTES_MAX - before.len();
    out[begin..BEFORE_BATCH_BYTES_MAX].copy_from_slice(&before);
    Bytes::from(out).slice(begin..)
}

/// Returns how many bytes this message adds to a request.
pub fn invocation_bytes(recipient: RecipientKind, envelope: &Envelope) -> usize {
    message_length(INVOCATIONS, invocation_length(recipient, envelope))
}

fn put_state(name: &str, value: Option<&StateValue>, out: &mut Vec<u8>) {
    let value = value.map(ValueToWrite::from);
    let value_length = value.map_or(0, |value| message_length(STATE_VALUE, value.length()));
    put_length(STATE, bytes_length(STATE_NAME, name.as_bytes()) + value_length, out);
    put_bytes(STATE_NAME, name.as_bytes(), out);
    if let Some(value) = value {
        put_length(STATE_VALUE, value.length(), out);
        value.put(out);
    }
}

fn invocation_length(recipient: RecipientKind, envelope: &Envelope) -> usize {
    let caller = envelope.caller.as_ref().map_or(0, |caller| message_length(CALLER, address_length(caller)));
    let headers =
        recipient.headers(envelope).map_or(0, |headers| message_length(HEADERS, headers_length(headers)));
    caller + message_length(ARGUMENT, ValueToWrite::from(&envelope.value).length()) + headers
}

fn headers_length(headers: &Headers) -> usize {
    headers.iter().map(|header| message_length(HEADER, header_length(header))).sum()
}

fn header_length((name, value): (&str, &[u8])) -> usize {
    bytes_length(HEADER_NAME, name.as_bytes()) + bytes_length(HEADER_VALUE, value)
}

fn put_invocation(recipient: RecipientKind, envelope: &Envelope, out: &mut Vec<u8>) {
    put_length(INVOCATIONS, invocation_length(recipient, envelope), out);
    if let Some(caller) = &envelope.caller {
        put_length(CALLER, address_length(caller), out);
        put_address(caller, out);
    }
    let argument = ValueToWrite::from(&envelope.value);
    put_length(ARGUMENT, argument.length(), out);
    argument.put(out);
    if let Some(headers) = recipient.headers(envelope) {
        put_headers(headers, out);
    }
}

fn put_headers(headers: &Headers, out: &mut Vec<u8>) {
    put_length(HEADERS, headers_length(headers), out);
    for (name, value) in headers.iter() {
        put_length(HEADER, header_length((name, value)), out);
        put_bytes(HEADER_NAME, name.as_bytes(), out);
        put_bytes(HEADER_VALUE, value, out);
    }
}

/// The initial capacity of a request, in bytes (chosen: less causes reallocations, more is seldom needed).
const REQUEST_BYTES_FIRST: usize = 1_024;

/// The room reserved before a batch for its protobuf tag (two bytes) and its length (at most ten).
const BEFORE_BATCH_BYTES_MAX: usize = 12;

// Fields of ToFunction.
const INVOCATION: u32 = 100;
// Fields of InvocationBatchRequest.
const TARGET: u32 = 1;
const STATE: u32 = 2;
const INVOCATIONS: u32 = 3;
// Fields of PersistedValue.
const STATE_NAME: u32 = 1;
const STATE_VALUE: u32 = 2;
// Fields of Invocation.
const CALLER: u32 = 1;
const ARGUMENT: u32 = 2;
const HEADERS: u32 = 1_000;
// Fields of Headers.
const HEADER: u32 = 1;
// Fields of Header.
const HEADER_NAME: u32 = 1;
const HEADER_VALUE: u32 = 2;
