//! The function's side of the protocol: reads a `ToFunction`, and writes a `FromFunction`.
//!
//! [`request`](super::request) and [`reply`](super::reply) list the fields of both messages.

use prost::encoding::{WireType, encode_key, encode_varint};

use super::value::{ValueToWrite, WireAddress, WireValue, address_length, put_address};
use crate::limits::STATES_PER_FUNCTION_TYPE_MAX;
use crate::state::value::{Envelope, StateValue};
use crate::value::protobuf::{Reader, WireError, put_bool, put_bytes, put_length};
use crate::value::{Address, TypedValue};

/// A request that borrows from its bytes. All its messages are validated up front, and decoded one at a time.
#[derive(Default, Debug)]
pub struct BatchRequest<'a> {
    pub target: WireAddress<'a>,
    /// The states that the caller knows, each with its value if it has one.
    pub states: Vec<(&'a str, Option<StateValue>)>,
    invocations: Vec<&'a [u8]>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    #[error("the body is not a ToFunction message of StateFun: {0}")]
    Malformed(#[from] WireError),
    #[error("the request names no function")]
    NoTarget,
    #[error("the request has too many states or messages")]
    TooMany,
}

impl<'a> BatchRequest<'a> {
    pub fn decode(body: &'a [u8]) -> Result<Self, RequestError> {
        let mut request = Self::default();
        for batch in Reader::new(body) {
            let batch = batch?;
            for field in Reader::new(if batch.number == 100 { batch.bytes()? } else { &[] }) {
                let field = field?;
                match field.number {
                    1 => request.target.merge(field.bytes()?)?,
                    2 => request.states.push(read_state(field.bytes()?)?),
                    3 => request.invocations.push(read_invocation(field.bytes()?).and(field.bytes())?),
                    _ => {}
                }
                if request.states.len() > 2 * STATES_PER_FUNCTION_TYPE_MAX
                    || request.count() > INVOCATIONS_MAX
                {
                    return Err(RequestError::TooMany);
                }
            }
        }
        if request.target.namespace.is_empty() { Err(RequestError::NoTarget) } else { Ok(request) }
    }

    /// The number of messages.
    pub fn count(&self) -> usize {
        self.invocations.len()
    }

    /// Decodes the message at this position in the batch. Its `caller` is `None` if that address exceeds
    /// FogFun's limits.
    pub fn message(&self, position: usize) -> Option<Envelope> {
        let (caller, argument) = read_invocation(self.invocations.get(position)?).ok()?;
        Some(Envelope::new(caller.to_address().ok(), argument.to_typed_value(), None))
    }

    /// Returns the value of a state in the request. The outer `None` means that the request does not list the
    /// state, and the inner one that it has no value.
    pub fn state(&self, name: &str) -> Option<Option<&StateValue>> {
        self.states.iter().find(|(known, _)| *known == name).map(|(_, value)| value.as_ref())
    }
}

fn read_state(message: &[u8]) -> Result<(&str, Option<StateValue>), WireError> {
    let mut name = "";
    let mut value = WireValue::default();
    for field in Reader::new(message) {
        let field = field?;
        match field.number {
            1 => name = field.text()?,
            2 => value.merge(field.bytes()?)?,
            _ => {}
        }
    }
    Ok((name, value.has_value.then(|| value.to_state_value(None))))
}

fn read_invocation(message: &[u8]) -> Result<(WireAddress<'_>, WireValue<'_>), WireError> {
    let mut caller = WireAddress::default();
    let mut argument = WireValue::default();
    for field in Reader::new(message) {
        let field = field?;
        match field.number {
            1 => caller.merge(field.bytes()?)?,
            2 => argument.merge(field.bytes()?)?,
            _ => {}
        }
    }
    Ok((caller, argument))
}

/// Builds the reply with the effects of a batch. The caller of the function applies the effects of each kind
/// in the order in which they were added.
#[derive(Default)]
pub struct ResponseBuilder {
    fields: Vec<u8>,
}

impl ResponseBuilder {
    /// Returns the reply that asks the caller to repeat its request with this state, which does not expire.
    pub fn missing(name: &str, typename: &str) -> Vec<u8> {
        let mut spec = Vec::new();
        let mut fields = Vec::new();
        put_bytes(1, name.as_bytes(), &mut spec);
        put_bytes(3, typename.as_bytes(), &mut spec);
        put_bytes(1, &spec, &mut fields);
        Self { fields }.under(101)
    }

    /// Sets a state, or deletes it.
    pub fn set(&mut self, name: &str, value: Option<&StateValue>) {
        let mut field = Vec::new();
        put_number(1, value.is_some().into(), &mut field);
        put_bytes(2, name.as_bytes(), &mut field);
        if let Some(value) = value {
            put_value(3, value.into(), &mut field);
        }
        put_bytes(1, &field, &mut self.fields);
    }

    pub fn send(&mut self, target: &Address, argument: &TypedValue) {
        let mut field = Vec::new();
        put_message(1, target, argument, &mut field);
        put_bytes(2, &field, &mut self.fields);
    }

    /// Adds a delayed message to the reply. A cancellation of the same token is added first, because a
    /// duplicate token would fail Flink's job.
    pub fn send_after(
        &mut self,
        delay_ms: u64,
        target: &Address,
        argument: &TypedValue,
        token: Option<&str>,
    ) {
        if let Some(token) = token {
            self.cancel(token);
        }
        let mut field = Vec::new();
        put_number(1, delay_ms, &mut field);
        put_message(2, target, argument, &mut field);
        put_bytes(11, token.unwrap_or_default().as_bytes(), &mut field);
        put_bytes(3, &field, &mut self.fields);
    }

    /// Adds the cancellation of a delayed message to the reply. An empty token cancels nothing.
    pub fn cancel(&mut self, token: &str) {
        let mut field = Vec::new();
        put_bool(10, !token.is_empty(), &mut field);
        put_bytes(11, token.as_bytes(), &mut field);
        put_bytes(3, &field, &mut self.fields);
    }

    pub fn egress(&mut self, namespace: &str, name: &str, argument: &TypedValue) {
        let mut field = Vec::new();
        put_bytes(1, namespace.as_bytes(), &mut field);
        put_bytes(2, name.as_bytes(), &mut field);
        put_value(3, argument.into(), &mut field);
        put_bytes(4, &field, &mut self.fields);
    }

    pub fn byte_count(&self) -> usize {
        self.fields.len()
    }

    pub fn finish(self) -> Vec<u8> {
        self.under(100)
    }

    fn under(self, number: u32) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.fields.len() + 12);
        put_length(number, self.fields.len(), &mut out);
        out.extend_from_slice(&self.fields);
        out
    }
}

/// Appends the target address as protobuf field `number`, and the argument as field `number + 1`.
fn put_message(number: u32, target: &Address, argument: &TypedValue, out: &mut Vec<u8>) {
    put_length(number, address_length(target), out);
    put_address(target, out);
    put_value(number + 1, argument.into(), out);
}

fn put_value(number: u32, value: ValueToWrite<'_>, out: &mut Vec<u8>) {
    put_length(number, value.length(), out);
    value.put(out);
}

fn put_number(number: u32, value: u64, out: &mut Vec<u8>) {
    if value != 0 {
        encode_key(number, WireType::Varint, out);
        encode_varint(value, out);
    }
}

/// The most messages that a request may have; indexing each takes 16 bytes. The limit is high because Flink
/// sends all messages that are queued for an address at once.
const INVOCATIONS_MAX: usize = 1_000_000;
