//! Ends an object. Its id is free at once, and its remaining methods run on its own fields.
//!
//! ```text
//! forget() ─► open questions ─► the shortest windows ─► their questions ─► … ─► `on_forget` ─► gone
//! ```
//! Each closed window is a step, which travels as a message with a copy of the fields. A marker behind it
//! begins the next step, so its dead letter holds nothing up. An object that is too large for `_ended` ends
//! in place, and frees the id last. docs/internals/protocols/endings.md has the schedules.

mod entered;

use std::borrow::Cow;
use std::collections::BTreeMap;

use fogfun_core::admin::ended::{self, Ended, MarkerPlace, Role, time_of};
use fogfun_core::admin::objects::{END_TOKEN, FORGET_TOKEN};
use fogfun_core::admin::questions::CONTINUATION_TYPENAME;
use fogfun_core::admin::windows::is_closed_window;
use fogfun_core::function::effects::StateValue;
use fogfun_core::function::owner::Owner;
use fogfun_core::function::rejection;
use fogfun_core::function::removals::{last_messages, removal_delay};
use fogfun_core::remote::method::CALL_TYPENAME;
use fogfun_core::support::DataFeature;
use fogfun_core::{Context, FunctionError, TypedValue};
use smol_str::SmolStr;

pub(crate) use self::entered::{Entered, Guest, Life};
use crate::Result;
use crate::call::{CallMessage, StoredCall};
use crate::class::Method;
use crate::encoding::json_value;
use crate::questions::{Awaited, QUESTIONS_STATE, open_tickets};
use crate::served_class::{PlainOutputs, ServedClass};

const STATE: SmolStr = SmolStr::new_static(ended::STATE);
/// In how many calls an ended object may ask. Chosen: enough for a chain of lookups behind each open question
/// and each window, and for reading many pages.
const ASKS: usize = 100;
const ASKS_PER_MESSAGE: usize = 10;
/// The room that `_ended` keeps for its note, and for the role of a message.
const SPARE_BYTES: usize = 200;
/// What an object's line of JSON needs beside the list of its values.
const HEAD_BYTES: usize = 150;

/// Lets the object's own timer for `forget` wait for the windows that an outage delays, since the object can
/// still cancel it. Returns whether it waits.
pub(crate) fn postpone_removal(context: &mut Context<'_>, served: &ServedClass, key: &str) -> Result<bool> {
    let mut longest = None;
    for name in served.class.methods.iter().filter_map(Method::windows) {
        longest = longest.max(removal_delay(context, name)?);
    }
    let Some(delay) = longest.filter(|_| context.caller() == Some(context.self_address())) else {
        return Ok(false);
    };

    let timer = own_timer(context, key);
    let token = timer.token(context.self_address());
    context.send_after_with_token(delay, timer.to, forget_message(key)?, &token)?;
    Ok(true)
}

/// Returns the call of `forget` for which a stored removal stands. Cancels the timer that 0.1.6 has set as
/// its fallback, because an object's own method `forget` may leave its timers alone, and must not run twice.
pub(crate) fn take_timed_removal(context: &mut Context<'_>) -> Result<TypedValue> {
    context.cancel(&own_timer(context, "windows").token(context.self_address()))?;
    forget_message("")
}

/// Returns the message that calls `forget`.
fn forget_message(key: &str) -> Result<TypedValue> {
    Ok(json_value(CALL_TYPENAME, &serde_json::to_vec(&stored_call(key))?))
}

fn own_timer(context: &Context<'_>, key: &str) -> CallMessage {
    CallMessage { to: context.self_address().clone(), call: stored_call(key), key: SmolStr::new(key) }
}

fn stored_call(key: &str) -> StoredCall {
    let key = (!key.is_empty()).then(|| SmolStr::new(key));
    StoredCall { method: SmolStr::new_static("forget"), key, ..StoredCall::default() }
}

/// Whether a method may have to run after the ending, and so needs the fields.
pub(crate) fn has_more_to_do(context: &mut Context<'_>, served: &ServedClass) -> Result<bool> {
    let has_windows = served.class.methods.iter().any(|method| method.windows().is_some());
    let has_questions = context.stored(&SmolStr::new_static(QUESTIONS_STATE), |_| ())?.is_some();
    Ok(has_windows || has_questions || served.last_method().is_some())
}

/// Keeps a message from joining an object that ends in place. It can come only while that has asked.
pub(crate) fn check_id_is_free(context: &mut Context<'_>, message: &TypedValue) -> Result {
    if context.stored(&STATE, |stored| ended::has_one_in_place(&stored.value))? != Some(true) {
        return Ok(());
    }

    let finds_its_object = [ended::TYPENAME, CONTINUATION_TYPENAME].contains(&message.typename.as_str());
    if finds_its_object || rejection::may_close_question(message) {
        return Ok(());
    }
    Err(FunctionError::terminal(
        "the previous object of this id is too large to make room, and still waits for an answer. Try again \
         when that has come. A retried record goes to the object that the id has then, so do not retry it \
         after its session has ended. To avoid this, empty large fields before `forget()`",
    ))
}

/// Ends a call that has asked for the end of its object.
pub(crate) fn end(context: &mut Context<'_>, served: &ServedClass) -> Result {
    let others = stored_objects(context)?;
    let mut objects = None;
    let mut plain = PlainOutputs::Clear;
    let mut staying = BTreeMap::new();
    if has_more_to_do(context, served)? {
        let mut ended = new_object(context, served, &others)?;
        // A repeated end must not clear what the `on_forget` of the first one has published.
        if served.last_method().is_some() && ended.states.is_empty() {
            plain = PlainOutputs::Stay;
        }

        let has_windows = served.windows_by_size().iter().any(|name| ended.states.contains_key(*name));
        let follows = (has_windows && !context.is_on_node()).then_some(MarkerPlace::Windows);
        objects = Some(advance(context, served, &mut ended, [&others, &[]], follows, false)?);
        if ended.in_place {
            staying = ended.states;
        }
    }

    let objects = objects.as_ref().unwrap_or(&others);
    served.free_id(context, if objects.is_empty() { FORGET_TOKEN } else { END_TOKEN }, plain)?;
    // The node deletes each state that this call does not write.
    for (name, value) in staying {
        context.store(&name, Some(value))?;
    }
    if *objects == others { Ok(()) } else { store_objects(context, objects) }
}

fn new_object(context: &mut Context<'_>, served: &ServedClass, others: &[u8]) -> Result<Ended> {
    let waiting = context.take_messages(is_own_step);
    let mut ended = Ended { waiting, states: states_of(context, served)?, ..Ended::default() };

    let content = ended.encode();
    let checksum = crc32c::crc32c_append(crc32c::crc32c(others), &content);
    ended.in_place =
        context.node_has(DataFeature::WholeEndings) && !fits(context, content.len() + HEAD_BYTES);
    ended.name = format!("{:x}-{checksum:x}", context.now().timestamp().as_microsecond());
    ended.calls_last = served.last_method().is_some() && !ended.states.is_empty();
    ended.asks_left = ASKS + ASKS_PER_MESSAGE * open_tickets(ended.questions())?.1;
    Ok(ended)
}

fn states_of(context: &mut Context<'_>, served: &ServedClass) -> Result<BTreeMap<SmolStr, TypedValue>> {
    let mut states = BTreeMap::new();
    for name in served.states() {
        let value = context.stored(&name, value_of)?;
        states.extend(value.map(|value| (name, value)));
    }
    Ok(states)
}

fn fits(context: &Context<'_>, bytes: usize) -> bool {
    bytes + SPARE_BYTES <= context.value_bytes_max()
}

fn value_of(stored: &StateValue) -> TypedValue {
    TypedValue::new(stored.typename.clone(), stored.value.clone())
}

/// Whether a message must run on the object that has sent it, but does not name it.
fn is_own_step(message: &TypedValue) -> bool {
    is_closed_window(message) || message.typename == CONTINUATION_TYPENAME && Owner::read(message).is_none()
}

/// Begins the object's next step, if it can. Returns the new content of `_ended`.
fn advance(
    context: &mut Context<'_>,
    served: &ServedClass,
    ended: &mut Ended,
    [before, after]: [&[u8]; 2],
    follows: Option<MarkerPlace>,
    has_come_back: bool,
) -> Result<Vec<u8>> {
    let by_size = served.windows_by_size();
    let is_idle = ended.awaits.is_none() && follows.is_none();
    let may_go_on = is_idle && !awaits_answers(ended)?;

    // Each `Windows` gets one turn, so a method that adds to its own windows cannot hold the ending up.
    while may_go_on
        && ended.waiting.is_empty()
        && let Some(name) = by_size.get(ended.turn)
    {
        ended.turn += 1;
        ended.waiting = last_messages(name, ended);
        ended.asks_left = ended.asks_left.max(ASKS + ASKS_PER_MESSAGE * ended.waiting.len());
    }

    let has_last_step = ended.in_place && ended.calls_last;
    if may_go_on && ended.waiting.is_empty() && !has_last_step {
        if ended.calls_last {
            ended.asks_left = ASKS;
            send(context, ended)?;
        }
        ended.states.clear();
        return Ok([before, after].concat());
    }

    let bytes = ended.encode().len();
    let mut others = [Cow::Borrowed(before), Cow::Borrowed(after)];
    if !fits(context, before.len() + bytes + after.len()) {
        let mut rest = [before, after].concat();
        if !has_come_back {
            rest = make_room(context, rest, bytes)?;
        }
        if !fits(context, rest.len() + bytes) {
            return send_away(context, ended, &rest, has_come_back);
        }
        others = [rest.into(), Cow::default()];
    }

    if is_idle && !ended.waiting.is_empty() {
        let first = ended.waiting.remove(0);
        send(context, &step(served, ended, vec![first]))?;
        send_marker(context, ended, MarkerPlace::Step)?;
    } else if may_go_on {
        // The object ends in place, so `on_forget` is a step too.
        ended.calls_last = false;
        ended.asks_left = ASKS;
        send(context, &step(served, ended, Vec::new()))?;
        send_marker(context, ended, MarkerPlace::Step)?;
    } else if let Some(place) = follows {
        send_marker(context, ended, place)?;
    }
    Ok([&others[0][..], &ended.encode(), &others[1]].concat())
}

/// An object in place waits for no dead letter, because it keeps its id meanwhile.
fn awaits_answers(ended: &Ended) -> Result<bool> {
    let awaited = Awaited::read(ended.questions())?;
    Ok(awaited.answers || awaited.failed_continuations && !ended.in_place)
}

fn step(served: &ServedClass, ended: &Ended, waiting: Vec<TypedValue>) -> Ended {
    let mut states = ended.states.clone();
    states.retain(|name, _| served.fields.iter().any(|field| field.state == *name));
    let Ended { name, in_place, .. } = ended;
    let role = Some(Role::Step);
    Ended {
        name: name.clone(),
        states,
        waiting,
        asks_left: ASKS,
        role,
        in_place: *in_place,
        ..Ended::default()
    }
}

/// Sends away the oldest objects that wait for a dead letter, until this many more bytes fit.
fn make_room(context: &mut Context<'_>, mut others: Vec<u8>, bytes: usize) -> Result<Vec<u8>> {
    let is_held = |ended: &Ended| Awaited::read(ended.questions()).is_ok_and(|it| it.failed_continuations);
    while fits(context, bytes)
        && !fits(context, others.len() + bytes)
        && let Some(mut held) = Entered::find(&others, is_held)
    {
        others = leave_as_message(context, &mut held.ended, &[held.before, held.after].concat())?;
    }
    Ok(others)
}

/// Lets an object for which `_ended` has no room become a dead letter.
fn send_away(
    context: &mut Context<'_>,
    ended: &mut Ended,
    others: &[u8],
    has_come_back: bool,
) -> Result<Vec<u8>> {
    if has_come_back || ended.in_place {
        return Err(FunctionError::terminal(
            "too many ended objects of this id wait at once. Retry this dead letter when they have finished, and \
             give each session its own id",
        ));
    }
    leave_as_message(context, ended, others)
}

fn leave_as_message(context: &mut Context<'_>, ended: &mut Ended, others: &[u8]) -> Result<Vec<u8>> {
    ended.awaits = None;
    send(context, ended)?;
    with_note(others, 1, ended)
}

/// Counts an object with open questions that leaves `_ended` or comes back. The note stands first.
fn with_note(objects: &[u8], change: isize, ended: &Ended) -> Result<Vec<u8>> {
    if !awaits_answers(ended)? {
        return Ok(objects.to_vec());
    }

    let note = Ended::decode(objects).filter(|(first, _)| first.name.is_empty());
    let (mut note, rest) = note.unwrap_or((Ended::default(), objects));
    for time in open_tickets(ended.questions())?.0.iter().filter_map(|ticket| time_of(ticket)) {
        let (first, last) = note.asked.unwrap_or((time, time));
        note.asked = Some((first.min(time), last.max(time)));
    }
    note.away = note.away.saturating_add_signed(change);
    Ok(if note.away > 0 { [&note.encode(), rest].concat() } else { rest.to_vec() })
}

fn send_marker(context: &mut Context<'_>, ended: &mut Ended, place: MarkerPlace) -> Result {
    ended.awaits = Some(place);
    send(context, &Ended { name: ended.name.clone(), role: Some(Role::Marker), ..Ended::default() })
}

fn send(context: &mut Context<'_>, ended: &Ended) -> Result {
    let content = ended.encode();
    let limit = context.value_bytes_max();
    if ended::TYPENAME.len() + content.len() > limit {
        return Err(FunctionError::terminal(format!(
            "this object cannot end, because it takes {} bytes with its open questions and windows; the limit is \
             {limit}. Empty its large fields before `forget()`",
            content.len()
        )));
    }
    context.send(context.self_address().clone(), json_value(ended::TYPENAME, &content))
}

fn stored_objects(context: &mut Context<'_>) -> Result<Vec<u8>> {
    Ok(context.stored(&STATE, |stored| stored.value.to_vec())?.unwrap_or_default())
}

fn store_objects(context: &mut Context<'_>, objects: &[u8]) -> Result {
    context.store(&STATE, (!objects.is_empty()).then(|| json_value(ended::TYPENAME, objects)))
}
