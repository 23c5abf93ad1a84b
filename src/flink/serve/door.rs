//! FogFun's own functions on Flink: `door` forwards the node's records, `reception` answers its test records.
//!
//! The door remembers only the first mark (numbered test record) of each partition, by which the node notices
//! a loss of state (M7). The reception has one address, which answers hellos and remembers which move has
//! claimed the job (M6).
//!
//! docs/internals/protocols/flink.md has the numbered rules that the comments here cite.

use fogfun_core::admin::reasons::NAMESPACE_NOT_IN_FLINK;
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::limits::DELAY_MS_MAX;
use fogfun_core::list::LIST_TYPE;
use fogfun_core::remote::server::ResponseBuilder;
use fogfun_core::state::key::address_of;
use fogfun_core::state::value::{StateValue, decode_delayed, decode_unsent};
use fogfun_core::value::{TypeName, TypedValue, UnknownFields, Value};

use super::ServedFunctions;
use super::batch::{Batch, NextRequestStep, own_address};
use crate::DOOR;
use crate::parcel::{HelloReply, MARK_PREFIX, Parcel, ParcelDecodeError, TransferReceipt};

pub(super) fn pass_on(batch: &mut Batch<'_>, functions: &dyn ServedFunctions) -> NextRequestStep {
    let mut first_mark = None;
    if batch.address.id().starts_with(MARK_PREFIX) {
        let Some(stored) = batch.request.state(FIRST_MARK) else {
            return NextRequestStep::Reply(ResponseBuilder::missing(FIRST_MARK, i64::TYPENAME));
        };
        first_mark = stored.and_then(number_in);
    }
    for position in 0..batch.request.count() {
        let Some(envelope) = batch.request.message(position) else { break };
        let parcel = TypedValue::new(Parcel::TYPENAME, envelope.value.value.clone().unwrap_or_default());
        if let Err(why) = pass_one_on(batch, functions, &parcel, &mut first_mark) {
            batch.answer.dead_letter(&batch.address, envelope, &why.to_string(), 1);
        }
    }
    batch.finish()
}

/// Handles one record from the node, usually by forwarding it to its target. Checks the target first, because
/// a message for a function without an endpoint makes Flink's job fail.
fn pass_one_on(
    batch: &mut Batch<'_>,
    functions: &dyn ServedFunctions,
    value: &TypedValue,
    first_mark: &mut Option<u64>,
) -> Result<(), DeliveryError> {
    let Batch { answer, address: door, now_ms, .. } = batch;
    match &Parcel::decode(value.bytes())? {
        parcel @ Parcel::Message(message) => match decode_unsent(message).ok_or(DeliveryError::Malformed)? {
            (target, _) if *target.function_type() == REPLY_TYPE => answer.for_node(door.id(), parcel),
            (target, letter) if is_bound(functions, target.function_type()) && !answer.reaches(&target) => {
                answer.dead_letter(&target, letter, NAMESPACE_NOT_IN_FLINK, 1)
            }
            (target, _) if is_bound(functions, target.function_type()) => {
                answer.response.send(&target, value)
            }
            (target, letter) => answer.dead_letter(&target, letter, UNBOUND, 1),
        },
        Parcel::States(mark) if mark.function_type == DOOR.as_str() && door.id().starts_with(MARK_PREFIX) => {
            if let (None, Some(trial)) = (*first_mark, mark.trial) {
                *first_mark = Some(trial);
                answer.response.set(FIRST_MARK, Some(&state_of(trial)));
            }
            let receipt = TransferReceipt { first_mark: *first_mark, ..mark.receipt(None) };
            answer.for_node(door.id(), &Parcel::Receipt(receipt));
        }
        Parcel::States(states) => {
            match address_of(&states.function_type, &states.id).ok_or(DeliveryError::Malformed)? {
                target if is_bound(functions, target.function_type()) && !answer.reaches(&target) => {
                    answer.for_node(door.id(), &Parcel::Receipt(states.receipt(Some(NAMESPACE_NOT_IN_FLINK))))
                }
                target if is_bound(functions, target.function_type()) => answer.response.send(&target, value),
                _ => answer.for_node(door.id(), &Parcel::Receipt(states.receipt(Some(UNBOUND)))),
            }
        }
        Parcel::Timer(number, due_ms, delayed) => {
            let (target, message, token) = decode_delayed(delayed).ok_or(DeliveryError::Malformed)?;
            // Flink scopes a timer's cancellation token to the id that sets the timer. So pass the timer on
            // to this function's instance with the sender's id.
            if let Some(sender) = message.caller.as_ref().filter(|sender| sender.id() != door.id()) {
                answer.response.send(&own_address(DOOR, sender.id()), value);
                return Ok(());
            }

            let delay_ms = due_ms.saturating_sub(*now_ms).min(DELAY_MS_MAX);
            answer.delay_at_door(delay_ms, &target, &message, token.as_deref());

            // An address must know the tokens of its own timers, so that its removal can cancel them.
            let is_own = token.is_some() && message.caller.as_ref() == Some(&target);
            if is_own && is_bound(functions, target.function_type()) && answer.reaches(&target) {
                answer.response.send(&target, value);
            }

            let receipt = TransferReceipt { number: *number, trial: None, refusal: None, first_mark: None };
            answer.for_node(door.id(), &Parcel::Receipt(receipt));
        }
        Parcel::Hello(_) => answer.response.send(&own_address(RECEPTION, "hello"), value),
        Parcel::Welcome(_) | Parcel::Receipt(_) => return Err(DeliveryError::ForNode),
    }
    Ok(())
}

pub(super) fn welcome(batch: &mut Batch<'_>, trouble: Option<String>) -> NextRequestStep {
    let Some(stored) = batch.request.state(OWNER) else {
        return NextRequestStep::Reply(ResponseBuilder::missing(OWNER, i64::TYPENAME));
    };
    let mut owner = stored.and_then(number_in);
    for envelope in (0..batch.request.count()).filter_map(|position| batch.request.message(position)) {
        let Ok(Parcel::Hello(hello)) = Parcel::decode(envelope.value.bytes()) else { continue };
        if hello.claims && owner.is_none() {
            owner = Some(hello.number);
            batch.answer.response.set(OWNER, Some(&state_of(hello.number)));
        }
        let fingerprint = batch.deployment.outline.fingerprint;
        let now_ms = batch.now_ms;
        let welcome = HelloReply { hello, owner, fingerprint, now_ms, trouble: trouble.clone() };
        batch.answer.for_node(batch.address.id(), &Parcel::Welcome(welcome));
    }
    batch.finish()
}

fn state_of(number: u64) -> StateValue {
    let typename = i64::TYPENAME.into();
    let value = number.cast_signed().encode();
    StateValue { typename, value, expires_at_ms: None, unknown_fields: UnknownFields::NONE }
}

fn number_in(state: &StateValue) -> Option<u64> {
    i64::decode(&state.value).ok().map(i64::cast_unsigned)
}

pub(super) fn is_bound(functions: &dyn ServedFunctions, function_type: &TypeName) -> bool {
    ![REPLY_TYPE, LIST_TYPE].contains(function_type) && functions.binds_function(function_type)
}

pub(super) const RECEPTION: TypeName = TypeName::from_static("fogfun/reception");
pub(super) const UNBOUND: &str = "the application has no such function";
const OWNER: &str = "owner";
const FIRST_MARK: &str = "first_mark";

/// Why `fogfun/door` cannot forward a record from the node, which then becomes a dead letter.
#[derive(Debug, thiserror::Error)]
enum DeliveryError {
    #[error(transparent)]
    NotParcel(#[from] ParcelDecodeError),
    #[error("the parcel is malformed")]
    Malformed,
    #[error("the parcel is meant for a node")]
    ForNode,
}
