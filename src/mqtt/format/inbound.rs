//! Converts a PUBLISH into a record: its id, message id, headers and typed value.

use std::sync::Arc;

use fogfun_core::admin::Counter;
use fogfun_core::connector::DecodedRecord;
use fogfun_core::connector::format::{DecodeError, PayloadReader, RECORD_TYPENAME};
use fogfun_core::connector::id::{IdReader, RecordFields};
use fogfun_core::limits::MQTT_PAYLOAD_BYTES_MAX;
use fogfun_core::value::TypedValue;
use fogfun_core::value::message::{Headers, METHOD};
use smol_str::{SmolStr, SmolStrBuilder};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::record_json::described;
use crate::config::{IdSource, PayloadFormat, Qos, Subscription};
use crate::publish::ReceivedPublish;

/// Why a PUBLISH reaches no function.
pub enum Undecoded {
    /// The entry's settings say to ignore it. It is counted under this name.
    Ignored(Counter),
    /// It becomes a dead letter.
    Invalid(DecodeError),
}

/// Decodes a PUBLISH for one entry of an ingress, unless that entry ignores it. `position` counts the earlier
/// entries that match it too. `unconfirmed` says how many of its newest records the broker may still resend.
#[inline]
pub fn decode_for_entry<'a>(
    subscription: &'a Subscription,
    position: usize,
    publish: &ReceivedPublish,
    unconfirmed: u16,
) -> Result<DecodedRecord<'a>, Undecoded> {
    if publish.retain && !subscription.takes_retained_record(&publish.had_by) {
        return Err(Undecoded::Ignored(Counter::RecordsRetainedIgnored));
    }
    // Ignore an empty payload, which is neither a number nor JSON: it only clears a retained topic. The
    // RETAIN flag cannot identify it, because brokers forward it to subscribers without that flag.
    if publish.payload.is_empty()
        && matches!(subscription.format, PayloadFormat::Number | PayloadFormat::Json)
    {
        return Err(Undecoded::Ignored(Counter::RecordsEmpty));
    }

    let mut record = record_of(subscription, publish).map_err(Undecoded::Invalid)?;
    if let Some(key) = &mut record.repeat_key {
        if subscription.has_method_scope() {
            // All the records that the broker may resend can be for this one object.
            key.remembered = key.remembered.max(unconfirmed);
        } else if position > 0 {
            // Deduplicate separately for each matching subscription. Otherwise the record would count as a
            // duplicate of its own copy for an earlier one. The scope of a method is separate already.
            let route = xxh3_64_with_seed(subscription.route_name().as_bytes(), 0);
            key.scope = format!("#{:x}", xxh3_64_with_seed(&key.scope, route)).into_bytes();
        }
    }
    if !record.targets.is_empty() && record.id.as_deref() == Some("") {
        return Err(Undecoded::Invalid(DecodeError::EmptyId));
    }
    Ok(record)
}

/// Decodes a PUBLISH that matched `subscription`. On an error the PUBLISH becomes a dead letter.
pub fn record_of<'a>(
    subscription: &'a Subscription,
    publish: &ReceivedPublish,
) -> Result<DecodedRecord<'a>, DecodeError> {
    check_size("the payload", &publish.payload)?;
    let reader = PayloadReader::from_method(subscription.method.as_ref());
    let corrected =
        subscription.format.check(&publish.payload, subscription.value_type.as_deref(), reader)?;
    if let Some(corrected) = &corrected {
        check_size("the corrected JSON", corrected)?;
    }
    let corrected = corrected.map(|payload| ReceivedPublish { payload, ..publish.clone() });
    let matched = MatchedPublish { subscription, publish: corrected.as_ref().unwrap_or(publish) };
    let mut ids = IdReader::new(&matched);
    let id = ids.id(&subscription.id)?;
    let repeat_key = match &subscription.message_id {
        Some(source) if subscription.has_method_scope() => {
            let mut key = ids.repeat_key(source)?;
            // Different records would all count as repeats of the first one with an empty id.
            if let IdSource::JsonPointer(pointer) = &source.source
                && key.id.is_empty()
            {
                return Err(DecodeError::MessageIdMissing { pointer: pointer.clone() });
            }
            key.scope = method_scope(subscription, id.as_deref().unwrap_or_default(), &key.scope);
            Some(key)
        }
        // The other scopes do not deduplicate QoS 0. It is never retransmitted, so a recurring id belongs to
        // a new record.
        Some(source) if publish.qos != Qos::AtMostOnce => Some(ids.repeat_key(source)?),
        _ => None,
    };
    let value = matched.value()?;
    let headers = Some(Arc::new(matched.headers()?));
    Ok(DecodedRecord { targets: &subscription.targets, id, value, headers, repeat_key, reply_to: None })
}

/// Returns the text of an error of [`record_of`], with the remedy for a nested key that is written with dots.
pub fn explained(error: &DecodeError) -> String {
    match error {
        DecodeError::MessageIdMissing { pointer } if pointer.contains('.') => {
            format!("{error}. For a nested key, write `{}`", pointer.replace('.', "/"))
        }
        _ => error.to_string(),
    }
}

/// Returns the stored scope of the message ids that a method of the object `id` gets on `topic`.
///
/// It depends on neither the topic filter nor the other entries of the ingress. So the message ids outlast
/// an edit of those, whose restart is a likely cause of repeats. No topic contains `#`, so no topic's own
/// scope is equal to this one.
fn method_scope(subscription: &Subscription, id: &str, topic: &[u8]) -> Vec<u8> {
    let targets = subscription.targets.iter().map(|target| target.as_str());
    let names = targets.chain(subscription.method.as_deref()).chain([id]);
    let receiver = names.fold(0, |seed, name| xxh3_64_with_seed(name.as_bytes(), seed));
    format!("#{:x}", xxh3_64_with_seed(topic, receiver)).into_bytes()
}

/// Extracts only the target id from a PUBLISH. That may succeed even if the payload cannot be decoded.
pub(crate) fn id_of(subscription: &Subscription, publish: &ReceivedPublish) -> Option<SmolStr> {
    IdReader::new(&MatchedPublish { subscription, publish }).id(&subscription.id).ok()?
}

fn check_size(what: &'static str, payload: &[u8]) -> Result<(), DecodeError> {
    if payload.len() > MQTT_PAYLOAD_BYTES_MAX {
        return Err(DecodeError::TooLong { what, bytes: payload.len(), bytes_max: MQTT_PAYLOAD_BYTES_MAX });
    }
    Ok(())
}

/// A PUBLISH and the subscription that it matched.
struct MatchedPublish<'a> {
    subscription: &'a Subscription,
    publish: &'a ReceivedPublish,
}

impl<'a> MatchedPublish<'a> {
    fn value(&self) -> Result<TypedValue, DecodeError> {
        let Subscription { format, value_type, .. } = self.subscription;
        if value_type.as_deref() != Some(RECORD_TYPENAME) {
            return format.decode(&self.publish.payload, value_type.clone());
        }
        let payload = format.decode(&self.publish.payload, None)?;
        let record = described(self.publish, self.captures()?, *format, &payload);
        check_size("the record with its topic and properties", record.bytes())?;
        Ok(record)
    }

    fn headers(&self) -> Result<Headers, DecodeError> {
        let publish = self.publish;
        let mut headers = Headers::new();
        // Put the method's header first, so that the Python SDK finds it without decoding the other headers.
        if let Some(method) = &self.subscription.method {
            headers.push(METHOD, method.as_bytes());
        }
        headers.push("topic", publish.topic.as_bytes());
        headers.push("retained", if publish.retain { "true" } else { "false" }.as_bytes());
        headers.push("qos", [b'0' + publish.qos as u8].as_slice());
        if publish.is_queued {
            headers.mark_queued();
        }
        if let Some(topic) = &publish.response_topic {
            headers.push("response-topic", topic.as_bytes());
        }
        if let Some(data) = &publish.correlation_data {
            headers.push("correlation-data", data.clone());
        }
        for (capture, part) in self.captures()? {
            push_prefixed(&mut headers, "capture.", capture, part);
        }
        for (property, value) in &publish.user_properties {
            push_prefixed(&mut headers, "property.", property, value);
        }
        Ok(headers)
    }

    fn captures(&self) -> Result<impl Iterator<Item = (&'a str, &'a str)> + use<'a>, DecodeError> {
        let pattern = &self.subscription.pattern;
        let topic = &self.publish.topic;
        let mismatch = || DecodeError::Topic { topic: topic.to_string(), pattern: pattern.text.clone() };
        pattern.captures(topic).ok_or_else(mismatch)
    }
}

impl RecordFields for MatchedPublish<'_> {
    fn topic(&self) -> &str {
        &self.publish.topic
    }

    fn capture(&self, name: &str) -> Result<&str, DecodeError> {
        let found = self.captures()?.find(|(capture, _)| *capture == name);
        found.map(|(_, part)| part).ok_or_else(|| DecodeError::CaptureMissing { name: name.to_owned() })
    }

    fn property(&self, name: &str) -> Option<&str> {
        let mut properties = self.publish.user_properties.iter();
        properties.find(|(property, _)| property == name).map(|(_, value)| value.as_str())
    }

    fn payload(&self) -> &[u8] {
        &self.publish.payload
    }
}

fn push_prefixed(headers: &mut Headers, prefix: &str, rest: &str, value: &str) {
    let mut name = SmolStrBuilder::new();
    name.push_str(prefix);
    name.push_str(rest);
    headers.push(name.as_str(), value.as_bytes());
}
