//! A recorded call as `why` shows it.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::admin::ended;
use fogfun_core::admin::objects::{END_TOKEN, FORGET_TOKEN};
use fogfun_core::admin::objects::{OBJECT_ANSWER_TYPENAME, ObjectAnswer};
use fogfun_core::admin::{
    AdminValue, CallEntry, ChangeEntry, ExpiryEntry, FieldChange, SentEntry, questions, windows,
};
use fogfun_core::function::effects::StateValue;
use fogfun_core::journal::{
    EARLIER_VALUES_MAX, JournalEntry, RecordedCall, RecordedEffect, RecordedOutcome, RecordedOutput,
};
use fogfun_core::remote::method::{CALL_TYPENAME, call_text};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::message::METHOD;
use fogfun_core::value::topic_records;
use fogfun_core::value::{Builtin, TypedValue};

use super::changes::is_same;
use super::expiries::StateExpiry;
use super::fields;

/// The most items that `why` shows in each list of a call: state changes, sent values, cancellations, and
/// batched messages.
const SHOWN_MAX: usize = EARLIER_VALUES_MAX;
/// The approximate bytes that a value adds to a reply, on top of its content.
const VALUE_OVERHEAD_BYTES: usize = 100;

#[derive(Default)]
pub(super) struct CallFormatter {
    /// Whether long values are shown in full instead of being truncated.
    pub(super) is_whole: bool,
    /// The approximate size of all values formatted so far, by which the search limits its reply.
    pub(super) bytes: usize,
}

impl CallFormatter {
    pub(super) fn call(&mut self, entry: &JournalEntry, call: &RecordedCall) -> Option<CallEntry> {
        let mut shown = self.message(entry, call)?;
        if call.messages.len() > 1 {
            shown.batch = call.messages.iter().take(SHOWN_MAX).map(|it| self.typed(&it.value)).collect();
        }
        if let RecordedOutcome::Failed(reason) = &call.outcome {
            let field = if call.refusal.is_some() { &mut shown.refused } else { &mut shown.failed };
            *field = Some(AdminValue::beginning(reason).to_owned());
            shown.detail.clone_from(&call.detail);
        }
        shown.skipped = call.skipped.as_deref().map(|reason| AdminValue::beginning(reason).to_owned());
        shown.unread = call.unread.as_deref().map(|reason| AdminValue::beginning(reason).to_owned());
        shown.left_out = call.omitted_effects.unwrap_or(0);
        for effect in call.effects() {
            self.add(effect, &mut shown);
        }
        Some(shown)
    }

    pub(super) fn expiry(&mut self, StateExpiry { runtime_ms, unix_ms, state }: StateExpiry) -> ExpiryEntry {
        let subkey = BASE64_STANDARD.encode(&state.subkey[..]);
        ExpiryEntry { at_ms: runtime_ms, unix_ms, value: self.state(&state.value), name: state.name, subkey }
    }

    /// Formats a call and its last message for `why`, without the call's effects.
    pub(super) fn message(&mut self, entry: &JournalEntry, call: &RecordedCall) -> Option<CallEntry> {
        let message = call.messages.last()?;
        Some(CallEntry {
            function_type: call.address.function_type().to_string(),
            id: call.address.id().to_owned(),
            at_ms: entry.runtime_ms(),
            unix_ms: Some(entry.unix_ms),
            first_at_ms: entry.runtime_ms(),
            times: 1,
            caller: message.caller.as_ref().map(ToString::to_string),
            topic: message.topic().map(|topic| AdminValue::beginning(topic).to_owned()),
            method: method_of(message).map(str::to_owned),
            schedule: message.schedule().map(|name| AdminValue::beginning(name).to_owned()),
            is_timer: call.is_timer,
            value: self.typed(&message.value),
            batch_size: u32::try_from(call.messages.len()).ok().filter(|size| *size > 1),
            took_us: call.took_us,
            attempt: call.attempt,
            ..CallEntry::default()
        })
    }

    fn add(&mut self, effect: &RecordedEffect, shown: &mut CallEntry) {
        match effect {
            // Hide the delete of a state that did not exist. Removing an object deletes each declared state,
            // whether it is stored or not.
            RecordedEffect::State { name, before: None, after: None, .. }
                if shown.changes.iter().all(|it| it.name != *name) => {}
            RecordedEffect::State { name, subkey, before, after } if shown.changes.len() < SHOWN_MAX => {
                let subkey =
                    subkey.as_ref().map(|subkey| BASE64_STANDARD.encode(&subkey[..])).unwrap_or_default();
                let is_unchanged = is_same(before.as_ref(), after.as_ref());
                let fields = changed_fields(before.as_ref(), after.as_ref());
                self.bytes += fields.iter().map(field_bytes).sum::<usize>();
                let [before, after] =
                    [before, after].map(|state| state.as_ref().map(|state| self.state(state)));

                match shown.changes.iter_mut().find(|known| known.name == *name && known.subkey == subkey) {
                    Some(known) => {
                        known.after = after;
                        // The call changed this state again. Each change is recorded against the value before
                        // the call, so the latest list of changed fields replaces the earlier one.
                        known.fields = fields;
                        known.is_unchanged = is_unchanged;
                    }
                    None => shown.changes.push(ChangeEntry {
                        name: name.clone(),
                        subkey,
                        before,
                        after,
                        fields,
                        is_unchanged,
                    }),
                }
            }
            // The answer to an operator's request is shown only if it is a refusal.
            RecordedEffect::Output(sent) if sent.value.typename == OBJECT_ANSWER_TYPENAME => {
                let error =
                    serde_json::from_slice(sent.value.bytes()).ok().and_then(|it: ObjectAnswer| it.error);
                shown.refused = error.map(|error| AdminValue::beginning(&error).to_owned());
            }
            RecordedEffect::Send(sent) if shown.sent.len() < SHOWN_MAX => shown.sent.push(SentEntry {
                to: sent.target.to_string(),
                value: self.typed(&sent.value),
                delay_ms: sent.delay_us.map(|delay_us| delay_us / 1000),
                ..SentEntry::default()
            }),
            RecordedEffect::Output(RecordedOutput { to, value, published })
                if shown.sent.len() < SHOWN_MAX =>
            {
                shown.sent.push(SentEntry {
                    to: to.clone(),
                    value: self.typed(value),
                    delay_ms: None,
                    topic: published.as_ref().map(|(topic, _)| topic.clone()),
                    payload: published.as_ref().map(|(_, payload)| self.value("", payload)),
                });
            }
            // These tokens name no timer, but tell the node that the object is removed.
            RecordedEffect::Cancel(token) if [FORGET_TOKEN, END_TOKEN].contains(&token.as_str()) => {}
            RecordedEffect::Cancel(token) if shown.cancelled.len() < SHOWN_MAX => {
                shown.cancelled.push(token.clone())
            }
            _ => shown.left_out += 1,
        }
    }

    fn typed(&mut self, value: &TypedValue) -> AdminValue {
        self.value(&value.typename, value.bytes())
    }

    fn state(&mut self, state: &StateValue) -> AdminValue {
        self.value(&state.typename, &state.value)
    }

    fn value(&mut self, typename: &str, bytes: &[u8]) -> AdminValue {
        let value =
            if self.is_whole { AdminValue::new(typename, bytes) } else { AdminValue::short(typename, bytes) };
        self.bytes += VALUE_OVERHEAD_BYTES + value.bytes.len();
        value
    }
}

pub(super) fn changed_fields(before: Option<&StateValue>, after: Option<&StateValue>) -> Vec<FieldChange> {
    match before.zip(after) {
        Some((before, after))
            if ![
                windows::STATE_TYPENAME,
                questions::STATE_TYPENAME,
                questions::TASKS_TYPENAME,
                ended::TYPENAME,
            ]
            .contains(&&*after.typename) =>
        {
            let [before, after] = [before, after].map(|state| text_of(&state.typename, &state.value));
            fields::changed(before.as_bytes(), after.as_bytes())
        }
        _ => Vec::new(),
    }
}

fn field_bytes(FieldChange { path, before, after }: &FieldChange) -> usize {
    path.len() + before.iter().chain(after).map(String::len).sum::<usize>()
}

pub(super) fn method_of(message: &Envelope) -> Option<&str> {
    message.headers.as_ref()?.text(METHOD)
}

pub(super) fn text_of<'a>(typename: &str, bytes: &'a [u8]) -> Cow<'a, str> {
    match Builtin::decode(typename, bytes) {
        Some(Ok(value)) => value.to_string().into(),
        _ if typename == CALL_TYPENAME => call_text(bytes).unwrap_or_default().into(),
        _ => questions::text(typename, bytes)
            .or_else(|| topic_records::text(typename, bytes))
            .map_or_else(|| String::from_utf8_lossy(bytes), Cow::from),
    }
}
