//! Applies a remote function's reply. A `FromFunction` either lists missing states, or becomes the effects of
//! an invocation through the same [`Context`] that embedded functions use.
//!
//! ```text
//! FromFunction         100 invocation_result: InvocationResponse
//!                      | 101 incomplete_invocation_context: 1 missing_values, …
//! InvocationResponse   1 state_mutations, … · 2 outgoing_messages, … · 3 delayed_invocations, …
//!                      · 4 outgoing_egresses, …
//! Invocation           1 target · 2 argument
//! DelayedInvocation    1 delay_in_ms · 2 target · 3 argument · 10 is_cancellation_request
//!                      · 11 cancellation_token
//! EgressMessage        1 egress_namespace · 2 egress_type · 3 argument
//! Mutation             1 mutation_type: 0 DELETE, 1 MODIFY · 2 state_name · 3 state_value
//! ```
//! - Effects apply in StateFun's order, not the wire order: messages, delayed messages and cancellations as
//!   listed, egress records, state.
//! - Repeats of `invocation_result` are merged. In frames, `fogfun.serve` sends one for each message.
//! - After an error there are no effects.
//! - An empty reply, or one with neither arm, consumes the messages without effects. If it has both, the last
//!   one counts.
//! - A mutation without a type is DELETE. MODIFY takes the bytes, and ignores `has_value`.
//! - Nothing is buffered. The bytes are scanned once per kind of effect, and the context bounds the effects.
//! - Names from the reply are truncated in error messages.
//!
//! Source: StateFun's `RequestReplyFunction.handleInvocationResultResponse`, `PersistedRemoteFunctionValues`.

use std::time::Duration;

use smol_str::SmolStr;

use super::specs::{SpecError, StateSpec, StateSpecs};
use super::value::{WireAddress, WireValue, clipped};
use crate::function::effects::Change;
use crate::function::{Context, Expiration, FunctionError};
use crate::limits::STATES_PER_FUNCTION_TYPE_MAX;
use crate::value::payload::Payload;
use crate::value::protobuf::{Field, Reader, WireError};
use crate::value::{Address, NameError, TypedValue};

#[derive(Clone, PartialEq, Debug)]
pub enum ReplyOutcome {
    /// The function ran, and its effects are in the context.
    Done,
    /// The function did not run because the request lacked these states. Register them and repeat the
    /// request.
    Missing(Vec<StateSpec>),
}

/// Adds the effects in `body` to `context`, which must have none yet. `specs` are the function type's states.
///
/// Every state that has a value and expires after a call gets a new expiry time, even if it is unchanged.
pub fn apply_reply(
    body: &[u8],
    specs: &StateSpecs,
    context: &mut Context<'_>,
) -> Result<ReplyOutcome, ReplyError> {
    let applied = apply(body, specs, context);
    if applied.is_err() {
        context.forget_effects();
    }
    applied
}

fn apply(body: &[u8], specs: &StateSpecs, context: &mut Context<'_>) -> Result<ReplyOutcome, ReplyError> {
    let from_function = |source| ReplyError::malformed("FromFunction", source);
    match arm(body).map_err(from_function)? {
        FromFunctionVariant::Neither => refresh(specs, context)?,
        FromFunctionVariant::Missing(parts) => return missing(parts).map(ReplyOutcome::Missing),
        FromFunctionVariant::Result(parts) => {
            send_all(parts, context)?;
            refresh(specs, context)?;
            mutate_all(parts, specs, context)?;
        }
    }
    Ok(ReplyOutcome::Done)
}

/// Splits a reply into one encoded result per message. Returns `None` unless it has exactly one for each of
/// the `handled` messages.
pub fn results_by_message(body: &[u8], handled: u32) -> Option<impl Iterator<Item = &[u8]>> {
    let results = Reader::new(body).map_while(Result::ok).filter(|field| field.number == INVOCATION_RESULT);
    (results.clone().count() == handled as usize).then(|| results.map(|field| field.raw))
}

/// Adds to `context` the effects of one of the [`results_by_message`]. It renews no expiry time.
pub fn read_result(result: &[u8], specs: &StateSpecs, context: &mut Context<'_>) -> Result<(), ReplyError> {
    send_all(result, context)?;
    mutate_all(result, specs, context)
}

/// Returns the value of the reply's last record for an egress, in which an asked function has its verdict.
/// Returns `None` if there is none, or the reply is malformed.
pub fn egress_value(body: &[u8]) -> Option<TypedValue> {
    let mut value = None;
    let take = |message| {
        let (_, argument) = read_egress(message)?;
        value = Some(argument.to_typed_value());
        Ok(())
    };
    each(body, INVOCATION_RESULT, OUTGOING_EGRESSES, take).ok()?;
    value
}

fn send_all(parts: &[u8], context: &mut Context<'_>) -> Result<(), ReplyError> {
    each(parts, INVOCATION_RESULT, OUTGOING_MESSAGES, |message| send(message, context))?;
    each(parts, INVOCATION_RESULT, DELAYED_INVOCATIONS, |message| delay(message, context))?;
    each(parts, INVOCATION_RESULT, OUTGOING_EGRESSES, |message| egress(message, context))
}

fn mutate_all(parts: &[u8], specs: &StateSpecs, context: &mut Context<'_>) -> Result<(), ReplyError> {
    each(parts, INVOCATION_RESULT, STATE_MUTATIONS, |message| mutate(message, specs, context))
}

/// Which member of a `FromFunction`'s `oneof` applies: the last one in the message, as in protobuf. A member
/// may occur in several parts, so the slice starts at its first part after any other member.
enum FromFunctionVariant<'a> {
    Neither,
    Result(&'a [u8]),
    Missing(&'a [u8]),
}

fn arm(body: &[u8]) -> Result<FromFunctionVariant<'_>, WireError> {
    let mut arm = FromFunctionVariant::Neither;
    let mut rest = body;
    for field in Reader::new(body) {
        let field = field?;
        match (field.number, &arm) {
            (INVOCATION_RESULT, FromFunctionVariant::Neither | FromFunctionVariant::Missing(_)) => {
                arm = FromFunctionVariant::Result(rest)
            }
            (INCOMPLETE_CONTEXT, FromFunctionVariant::Neither | FromFunctionVariant::Result(_)) => {
                arm = FromFunctionVariant::Missing(rest)
            }
            _ => {}
        }
        (_, rest) = rest.split_at(field.raw.len());
    }
    Ok(arm)
}

/// Calls `take` with each nested message in field `number`, in all occurrences of the `oneof` member `arm`.
fn each<'a>(
    parts: &'a [u8],
    arm: u32,
    number: u32,
    mut take: impl FnMut(&'a [u8]) -> Result<(), ReplyError>,
) -> Result<(), ReplyError> {
    let malformed = |source| ReplyError::malformed("InvocationResponse", source);
    for part in Reader::new(parts) {
        let part = part.map_err(malformed)?;
        if part.number != arm {
            continue;
        }
        for field in Reader::new(part.bytes().map_err(malformed)?) {
            let field = field.map_err(malformed)?;
            if field.number == number {
                take(field.bytes().map_err(malformed)?)?;
            }
        }
    }
    Ok(())
}

fn missing(parts: &[u8]) -> Result<Vec<StateSpec>, ReplyError> {
    let mut specs = Vec::new();
    each(parts, INCOMPLETE_CONTEXT, MISSING_VALUES, |message| {
        if specs.len() == STATES_PER_FUNCTION_TYPE_MAX {
            return Err(SpecError::TooMany.into());
        }
        specs.push(StateSpec::decode(message)?);
        Ok(())
    })?;
    Ok(specs)
}

fn send(message: &[u8], context: &mut Context<'_>) -> Result<(), ReplyError> {
    let mut target = WireAddress::default();
    let mut argument = WireValue::default();
    read("outgoing_messages", message, |field| match field.number {
        1 => target.merge(field.bytes()?),
        2 => argument.merge(field.bytes()?),
        _ => Ok(()),
    })?;
    let to = address(target)?;
    let sent = context.send(to, argument.to_typed_value());
    sent.map_err(|source| ReplyError::Message { target: target.to_text(), source })
}

fn delay(message: &[u8], context: &mut Context<'_>) -> Result<(), ReplyError> {
    let mut target = WireAddress::default();
    let mut argument = WireValue::default();
    let mut delay_ms = 0;
    let mut is_cancellation = false;
    let mut token = "";
    read("delayed_invocations", message, |field| {
        match field.number {
            1 => delay_ms = field.int64()?,
            2 => target.merge(field.bytes()?)?,
            3 => argument.merge(field.bytes()?)?,
            10 => is_cancellation = field.bool()?,
            11 => token = field.text()?,
            _ => {}
        }
        Ok(())
    })?;

    if is_cancellation {
        return context.cancel(token).map_err(|source| ReplyError::Cancellation { source });
    }

    let Ok(millis) = u64::try_from(delay_ms) else {
        return Err(ReplyError::NegativeDelay { target: target.to_text(), delay_ms });
    };
    let to = address(target)?;
    let delay = Duration::from_millis(millis);
    let value = argument.to_typed_value();

    let sent = if token.is_empty() {
        context.send_after(delay, to, value)
    } else {
        context.send_after_with_token(delay, to, value, token)
    };
    sent.map_err(|source| ReplyError::Message { target: target.to_text(), source })
}

fn read_egress(message: &[u8]) -> Result<(WireAddress<'_>, WireValue<'_>), ReplyError> {
    let mut name = WireAddress::default();
    let mut argument = WireValue::default();
    read("outgoing_egresses", message, |field| {
        match field.number {
            1 => name.namespace = field.text()?,
            2 => name.name = field.text()?,
            3 => argument.merge(field.bytes()?)?,
            _ => {}
        }
        Ok(())
    })?;
    Ok((name, argument))
}

fn egress(message: &[u8], context: &mut Context<'_>) -> Result<(), ReplyError> {
    let (name, argument) = read_egress(message)?;
    let egress = name.type_name().map_err(|source| ReplyError::EgressName { source })?;
    context
        .egress(&egress, argument.to_typed_value())
        .map_err(|source| ReplyError::Egress { egress: egress.as_str().into(), source })
}

/// Renews the expiry time of the states with the expiration `AfterCall`.
fn refresh(specs: &StateSpecs, context: &mut Context<'_>) -> Result<(), ReplyError> {
    for spec in specs.iter().filter(|spec| matches!(spec.expiration, Expiration::AfterCall(_))) {
        let refreshed = context.read(&spec.name, &Payload::EMPTY, spec.expiration, |_| Ok(()));
        refreshed.map_err(|source| ReplyError::State { name: spec.name.clone(), source })?;
    }
    Ok(())
}

fn mutate(message: &[u8], specs: &StateSpecs, context: &mut Context<'_>) -> Result<(), ReplyError> {
    let mut kind = DELETE;
    let mut name = "";
    let mut value = WireValue::default();
    read("state_mutations", message, |field| {
        match field.number {
            1 => kind = field.varint()?,
            2 => name = field.text()?,
            3 => value.merge(field.bytes()?)?,
            _ => {}
        }
        Ok(())
    })?;

    let Some(spec) = specs.get(name) else {
        return Err(ReplyError::UndeclaredState { name: clipped(name) });
    };
    let name = spec.name.clone();

    let staged = match kind {
        DELETE => context.stage(&name, Change::Delete { subkey: Payload::EMPTY }),
        MODIFY if spec.takes(value.typename) => {
            let expires_at_ms = spec.expiration.written_at(context.now_ms());
            context.put_value(&name, Payload::EMPTY, value.to_state_value(expires_at_ms))
        }
        MODIFY => {
            let declared = spec.typename.clone();
            let found = clipped(value.typename);
            return Err(ReplyError::StateType { name, declared, found });
        }
        _ => return Err(ReplyError::UnknownMutation { name, kind }),
    };
    staged.map_err(|source| ReplyError::Mutation { source })
}

/// Passes the fields of a protobuf message to `take`. An error includes the message's name.
fn read<'a>(
    within: &'static str,
    message: &'a [u8],
    mut take: impl FnMut(Field<'a>) -> Result<(), WireError>,
) -> Result<(), ReplyError> {
    let taken = Reader::new(message).try_for_each(|field| take(field?));
    taken.map_err(|source| ReplyError::malformed(within, source))
}

fn address(target: WireAddress<'_>) -> Result<Address, ReplyError> {
    target.to_address().map_err(|source| ReplyError::Target { source })
}

/// A reply cannot be applied. No state has changed. [`State`](Self::State) may be a storage error; all other
/// variants are the function's fault, and recur until the function is corrected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplyError {
    #[error("the reply is not a valid FromFunction message: in {within}: {source}")]
    Malformed { within: &'static str, source: WireError },
    #[error("a message has an invalid target: {source}")]
    Target { source: NameError },
    /// A message cannot be sent: its target is unknown, its value, delay or token is too large, or there are
    /// too many effects.
    #[error("a message to `{target}`: {source}")]
    Message { target: String, source: FunctionError },
    #[error("a message to `{target}` has a negative delay of {delay_ms} ms")]
    NegativeDelay { target: String, delay_ms: i64 },
    /// A cancellation's token is missing or too long.
    #[error("a cancellation: {source}")]
    Cancellation { source: FunctionError },
    #[error("a record has an invalid egress name: {source}")]
    EgressName { source: NameError },
    /// A record cannot be sent: its egress is unknown, its value is too large, or there are too many effects.
    #[error("a record for egress `{egress}`: {source}")]
    Egress { egress: SmolStr, source: FunctionError },
    #[error("state `{name}` was changed but never declared")]
    UndeclaredState { name: String },
    #[error("state `{name}` is declared with type `{declared}`, but is given a value of type `{found}`")]
    StateType { name: SmolStr, declared: SmolStr, found: String },
    #[error("state `{name}` has the unknown mutation type {kind}")]
    UnknownMutation { name: SmolStr, kind: u64 },
    /// A state cannot be written: its value is too large, or there are too many effects.
    #[error("{source}")]
    Mutation { source: FunctionError },
    /// A state cannot be read from storage, or its expiry cannot be renewed.
    #[error("state `{name}`: {source}")]
    State { name: SmolStr, source: FunctionError },
    #[error(transparent)]
    Spec(#[from] SpecError),
}

impl ReplyError {
    /// Whether a value or the effects exceed a limit, so that no retry can help.
    pub fn is_too_large(&self) -> bool {
        match self {
            Self::Message { source, .. }
            | Self::Cancellation { source }
            | Self::Egress { source, .. }
            | Self::Mutation { source }
            | Self::State { source, .. } => source.is_terminal(),
            _ => false,
        }
    }

    fn malformed(within: &'static str, source: WireError) -> Self {
        Self::Malformed { within, source }
    }
}

// Fields of FromFunction.
const INVOCATION_RESULT: u32 = 100;
const INCOMPLETE_CONTEXT: u32 = 101;
// Fields of IncompleteInvocationContext.
const MISSING_VALUES: u32 = 1;
// Fields of InvocationResponse.
const STATE_MUTATIONS: u32 = 1;
const OUTGOING_MESSAGES: u32 = 2;
const DELAYED_INVOCATIONS: u32 = 3;
const OUTGOING_EGRESSES: u32 = 4;
// Values of MutationType.
const DELETE: u64 = 0;
const MODIFY: u64 = 1;
