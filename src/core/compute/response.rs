//! A helper process's response: a sequence of CBOR items, one [`InvocationResult`] for each message that it
//! has tried.
//!
//! Only the last step may be something other than [`InvocationResult::Invoked`]. The messages after the last
//! step stay in their mailbox.

use std::time::Duration;

use minicbor::bytes::ByteVec;
use minicbor::{Decode, Decoder, Encode};

use super::request::{StateRead, encoded, written};
use crate::function::effects::{Change, DelayedEffect, Effects};
use crate::function::{Context, FunctionError};
use crate::limits::{STATE_NAME_BYTES_MAX, TABLE_KEY_BYTES_MAX};
use crate::state::value::{
    Envelope, decode_delayed, decode_operation, decode_state, encode_delayed, encode_operation,
};
use crate::value::message::Message;
use crate::value::payload::Payload;

#[derive(Debug, Encode, Decode)]
pub enum InvocationResult {
    /// The invocation succeeded in this many microseconds.
    #[n(0)]
    Invoked(#[n(0)] u64, #[n(1)] Vec<EncodedEffect>),
    /// The function returned this error, or panicked.
    #[n(1)]
    Failed(#[n(0)] String),
    /// The function read state that the request does not contain.
    #[n(2)]
    Needs(#[n(0)] StateRead),
    /// The effects of the first message take this many bytes, which is more than the request allows.
    #[n(3)]
    TooLong(#[n(0)] usize),
    /// The function returned this terminal error.
    #[n(4)]
    Rejected(#[n(0)] String),
}

/// One effect. Messages, records and values are encoded as on storage.
#[derive(Debug, Encode, Decode)]
pub enum EncodedEffect {
    /// A message, and its delay if it is a delayed one.
    #[n(0)]
    Send(#[n(0)] ByteVec, #[n(1)] Option<Duration>),
    #[n(1)]
    Cancel(#[n(0)] String),
    #[n(2)]
    Egress(#[n(0)] ByteVec),
    #[n(3)]
    Operate(#[n(0)] ByteVec),
    /// Writes or deletes one state entry. Holds the state's name, the subkey, and the new value or `None` to
    /// delete.
    #[n(4)]
    Set(#[n(0)] String, #[n(1)] ByteVec, #[n(2)] Option<ByteVec>),
    #[n(5)]
    Clear(#[n(0)] String),
}

impl EncodedEffect {
    pub(super) fn all_of(effects: &Effects) -> Vec<Self> {
        let send = |message: &Message, delay, token| {
            let envelope = Envelope::new(None, message.argument.clone(), None);
            Self::Send(written(|out| encode_delayed(&message.target, &envelope, token, out)), delay)
        };
        let messages = effects.messages.iter().map(|message| send(message, None, None));
        let delayed = effects.delayed.iter().map(|effect| match effect {
            DelayedEffect::Send { delay, message, token } => send(message, Some(*delay), token.as_deref()),
            DelayedEffect::Cancel { token } => Self::Cancel(token.to_string()),
        });
        let named = |name, value| written(|out| encode_operation(name, value, out));
        let records = effects.egress.iter().map(|record| Self::Egress(named(&record.egress, &record.value)));
        let operations = effects.operations.iter().map(|it| Self::Operate(named(&it.operation, &it.request)));
        let mutations = effects.mutations.iter().map(|mutation| {
            let name = mutation.name.to_string();
            match &mutation.change {
                Change::Put { subkey, value } => {
                    Self::Set(name, subkey.to_vec().into(), Some(encoded(value)))
                }
                Change::Delete { subkey } => Self::Set(name, subkey.to_vec().into(), None),
                Change::Clear => Self::Clear(name),
            }
        });
        messages.chain(delayed).chain(records).chain(operations).chain(mutations).collect()
    }

    /// Repeats a helper process's effect on the leader's `context`, which checks names and sizes as if the
    /// function had run on the leader.
    pub fn replay(&self, context: &mut Context<'_>) -> Result<(), FunctionError> {
        match self {
            Self::Send(message, delay) => {
                let (target, Envelope { value: argument, .. }, token) =
                    decode_delayed(message).ok_or(MALFORMED)?;
                match (*delay, token) {
                    (None, _) => context.send(target, argument),
                    (Some(delay), None) => context.send_after(delay, target, argument),
                    (Some(delay), Some(token)) => {
                        context.send_after_with_token(delay, target, argument, &token)
                    }
                }
            }
            Self::Cancel(token) => context.cancel(token),
            Self::Egress(record) => {
                let (egress, value) = decode_operation(record).ok_or(MALFORMED)?;
                context.egress(&egress, value)
            }
            Self::Operate(request) => {
                let (operation, request) = decode_operation(request).ok_or(MALFORMED)?;
                context.register_operation(&operation, request)
            }
            Self::Set(name, ..) | Self::Clear(name) if !is_state_name(name) => Err(MALFORMED.into()),
            Self::Set(name, subkey, Some(value)) => {
                let value = if subkey.len() <= TABLE_KEY_BYTES_MAX { decode_state(value) } else { None };
                context.put_value(&name.into(), Payload::copy_from(subkey), value.ok_or(MALFORMED)?)
            }
            Self::Set(name, subkey, None) => {
                context.stage(&name.into(), Change::Delete { subkey: Payload::copy_from(subkey) })
            }
            Self::Clear(name) => context.stage(&name.into(), Change::Clear),
        }
    }
}

/// Decodes the steps of a response. An empty or malformed response ends with a failure.
pub fn steps(response: &[u8]) -> impl Iterator<Item = InvocationResult> {
    let mut decoder = Some(Decoder::new(response));
    std::iter::from_fn(move || {
        let mut reading = decoder.take()?;
        let step = reading.decode().ok().filter(|step| match step {
            InvocationResult::Needs(read) => is_state_name(read.name()),
            _ => true,
        });
        let goes_on =
            matches!(step, Some(InvocationResult::Invoked(..))) && reading.position() < response.len();
        decoder = goes_on.then_some(reading);
        Some(step.unwrap_or_else(|| InvocationResult::Failed(MALFORMED.to_owned())))
    })
}

/// Counts the successful invocations in a helper process's response, without decoding their effects.
pub fn invocations_in(response: &[u8]) -> u64 {
    let mut decoder = Decoder::new(response);
    let mut count = 0;
    while let (Ok(_), Ok(0), Ok(())) = (decoder.array(), decoder.u8(), decoder.skip()) {
        count += 1;
    }
    count
}

fn is_state_name(name: &str) -> bool {
    (1..=STATE_NAME_BYTES_MAX).contains(&name.len())
}

pub(super) const MALFORMED: &str = "the data exchanged with a helper process is malformed";
