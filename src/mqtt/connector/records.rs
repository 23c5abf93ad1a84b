//! Passes received PUBLISHes and refused records to the worker.
//!
//! A record that matches several topics of an ingress is accepted once for each, and may fail for only one of
//! them. So the stored raw record names that topic entry (its *route*), and a retry goes only there.

use std::sync::Arc;

use fogfun_core::admin::{Counter, DeadLetterKind};
use fogfun_core::connector::{
    DeadLetterReason, DecodedRecord, RefusedTopic, UNDECODED_TYPENAME, UndecodableReason, WorkerApi,
};
use fogfun_core::limits::MESSAGE_IDS_REMEMBERED_MAX;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::TypedValue;
use fogfun_core::value::message::{Headers, OF_SITE};
use fogfun_core::value::payload::Payload;

use super::post::SessionMessage;
use crate::client::session::RefusalScope;
use crate::config::{Qos, SessionConfig, Subscription};
use crate::format::{Undecoded, decode_for_entry, explained};
use crate::listener::record::Record;
use crate::publish::{OutboxRecord, ReceivedPublish};
use crate::record::MqttRecord;
use crate::routes;

/// How many records count as unconfirmed for a record that does not come straight from its session: one that
/// was stored, or that the owner of a shared session has passed on.
const UNCONFIRMED_ASSUMED: u16 = MESSAGE_IDS_REMEMBERED_MAX;

/// Passes a PUBLISH to the worker, which routes it or makes it a dead letter. No broker will resend it.
pub fn accept(config: &SessionConfig, publish: &ReceivedPublish, worker: &mut dyn WorkerApi) {
    take(config, publish, None, 0, worker);
}

#[inline]
fn accept_decoded(
    decoded: Decoding<'_>,
    publish: &ReceivedPublish,
    route: Option<&str>,
    worker: &mut dyn WorkerApi,
) {
    let undecoded = || envelope_of(publish, route);
    if publish.qos == Qos::AtMostOnce {
        worker.accept_at_most_once(decoded, &undecoded);
    } else {
        worker.accept(decoded, &undecoded);
    }
}

/// Decodes and routes a raw record that was stored as a dead letter or in a backlog.
pub fn accept_again(config: &SessionConfig, undecoded: &Envelope, worker: &mut dyn WorkerApi) {
    let publish = publish_of(undecoded);
    let Some(name) = undecoded.headers.as_deref().and_then(|headers| headers.text(ROUTE)) else {
        return take(config, &publish, None, UNCONFIRMED_ASSUMED, worker);
    };
    let mut matching = config.subscriptions().matching(&publish.topic).enumerate();
    let decoded = match matching.find(|(_, topic)| topic.route_name() == name) {
        Some((position, topic)) => decode(topic, position, &publish, UNCONFIRMED_ASSUMED),
        None => Err(invalid(DeadLetterKind::Topic, &format!("the ingress no longer has the entry `{name}`"))),
    };
    worker.accept(decoded, &|| envelope_of(&publish, Some(name)));
}

/// Routes a client's record from the listener.
pub(super) fn accept_posted(config: &SessionConfig, posted: &Envelope, worker: &mut dyn WorkerApi) {
    let Some((record, purpose)) = Record::from_message(posted) else {
        unreachable!("the caller checked that the message holds a posted record")
    };
    let fields = record.fields();
    let mut publish = record.received(&fields, purpose);
    let qos_max = config.subscriptions().matching(fields.topic).map(|topic| topic.qos).max();
    publish.qos = qos_max.map_or(publish.qos, |qos| qos.min(publish.qos));

    if fields.packet_bytes() <= (config.packet_bytes_max as usize) {
        decode_each(config, &publish, 0, &mut |mut decoded, route| {
            if let (Some(true), Ok(DecodedRecord { headers: Some(headers), .. })) =
                (fields.is_of_site, &mut decoded)
            {
                Arc::make_mut(headers).push(OF_SITE, b"true".as_slice());
            }
            accept_decoded(decoded, &publish, route, worker);
        });
    } else {
        dead_letter_oversized(config, &publish, fields.packet_bytes(), worker);
    }
}

/// Routes a record that a broker has sent, or makes it a dead letter if it was too large. `oversize` is the
/// size of a packet whose payload was skipped. `unconfirmed` says how many of its newest records the broker
/// may still resend.
#[inline]
pub(super) fn take(
    config: &SessionConfig,
    publish: &ReceivedPublish,
    oversize: Option<usize>,
    unconfirmed: u16,
    worker: &mut dyn WorkerApi,
) {
    match oversize {
        None => decode_each(config, publish, unconfirmed, &mut |decoded, route| {
            accept_decoded(decoded, publish, route, worker);
        }),
        Some(bytes) => dead_letter_oversized(config, publish, bytes, worker),
    }
}

/// Handles a message from another connector: routes a received record, or makes a refused result a dead
/// letter. `post` is the decoded message, or `None` if it comes from the listener or is unreadable.
pub(super) fn take_posted(
    config: &SessionConfig,
    posted: &Envelope,
    post: Option<SessionMessage>,
    worker: &mut dyn WorkerApi,
) {
    match post {
        Some(SessionMessage::Received { publish, oversize }) => {
            take(config, &publish, oversize, UNCONFIRMED_ASSUMED, worker);
        }
        Some(SessionMessage::Refused { record, reason, scope }) => {
            dead_letter_refused(record, &reason, scope, worker)
        }
        None if Record::from_message(posted).is_some() => accept_posted(config, posted, worker),
        Some(SessionMessage::Result(_)) | None => {
            worker.dead_letter(
                posted.clone(),
                DeadLetterReason::new(DeadLetterKind::Storage, "it cannot be read"),
            );
        }
    }
}

type Decoding<'a> = Result<DecodedRecord<'a>, UndecodableReason>;

/// Decodes a record once for each matching topic of the ingress, and passes the result to `take`. If several
/// match, `take` also gets the name of the topic entry.
fn decode_each(
    config: &SessionConfig,
    publish: &ReceivedPublish,
    unconfirmed: u16,
    take: &mut dyn FnMut(Decoding<'_>, Option<&str>),
) {
    let topics = config.subscriptions();
    let delivery = routes::ReceivedCopy::new(topics, &publish.topic, &publish.subscription_ids);
    let mut matching = topics.matching(&publish.topic);
    match (matching.next(), matching.next()) {
        (Some(only), None) if delivery.is_for(only) => take(decode(only, 0, publish, unconfirmed), None),
        (Some(_), Some(_)) if topics.matching(&publish.topic).any(|topic| delivery.is_for(topic)) => {
            let matching = topics.matching(&publish.topic).enumerate();
            for (position, topic) in matching.filter(|(_, topic)| delivery.is_for(topic)) {
                take(decode(topic, position, publish, unconfirmed), Some(&topic.route_name()));
            }
        }
        _ if topics.has_filter_for(&publish.topic) => {
            take(Err(UndecodableReason::Ignored(Counter::RecordsUnmatched)), None);
        }
        _ => take(Err(invalid(DeadLetterKind::Topic, "no topic of the ingress matches")), None),
    }
}

fn decode<'a>(
    subscription: &'a Subscription,
    position: usize,
    publish: &ReceivedPublish,
    unconfirmed: u16,
) -> Decoding<'a> {
    decode_for_entry(subscription, position, publish, unconfirmed).map_err(|undecoded| match undecoded {
        Undecoded::Ignored(counter) => UndecodableReason::Ignored(counter),
        Undecoded::Invalid(error) => invalid(error.kind(), &explained(&error)),
    })
}

fn invalid(kind: DeadLetterKind, text: &str) -> UndecodableReason {
    UndecodableReason::Invalid(DeadLetterReason::new(kind, text))
}

/// Makes a dead letter, without the payload, of a PUBLISH of `bytes` that exceeds the ingress's size bound.
fn dead_letter_oversized(
    config: &SessionConfig,
    publish: &ReceivedPublish,
    bytes: usize,
    worker: &mut dyn WorkerApi,
) {
    let topic = &publish.topic;
    let bytes_max = config.packet_bytes_max;
    let text = format!(
        "the record on `{topic}` is {bytes} bytes long, `packetBytesMax` is {bytes_max}: its payload was not kept"
    );
    worker.accept(Err(invalid(DeadLetterKind::TooLarge, &text)), &|| {
        let mut envelope = envelope_of(publish, None);
        envelope.value.value = None;
        envelope
    });
}

/// Makes a dead letter of a record that the broker refused.
pub(super) fn dead_letter_refused(
    record: OutboxRecord,
    reason: &str,
    scope: RefusalScope,
    worker: &mut dyn WorkerApi,
) {
    let envelope = letter_of(&record);
    let cause = DeadLetterReason::new(scope.letter_kind(), reason);
    if scope == RefusalScope::Topic && record.qos != Qos::AtMostOnce {
        let topic = RefusedTopic { name: &record.topic, message_id: record.message_id };
        worker.peer().refuse_topic(envelope, cause, topic);
    } else {
        worker.dead_letter(envelope, cause);
    }
}

/// Wraps a result as a dead letter, whose retry publishes it again.
pub(super) fn letter_of(record: &OutboxRecord) -> Envelope {
    let mut headers = Headers::new();
    headers.push("topic", record.topic.as_bytes());
    let mut again =
        MqttRecord::new(record.topic.clone(), &*record.payload).qos(record.qos).retain(record.retain);
    again.properties = record.published_properties().to_vec();
    Envelope::new(None, again.into(), Some(Arc::new(headers)))
}

/// Makes a dead letter of a result in an ingress's outbox, whose egress no longer shares the session. A retry
/// returns the result to this outbox.
pub(super) fn dead_letter_shared(
    record: OutboxRecord,
    reason: &str,
    scope: RefusalScope,
    worker: &mut dyn WorkerApi,
) {
    let mut headers = Headers::new();
    headers.push("topic", record.topic.as_bytes());
    // The retry of an expired result must not expire at once.
    let result = SessionMessage::Result(OutboxRecord { expires_at_ms: None, ..record });
    let letter = Envelope::new(None, result.into_value(), Some(Arc::new(headers)));
    worker.dead_letter(letter, DeadLetterReason::new(scope.letter_kind(), reason));
}

/// Wraps an undecoded record for storage as a dead letter or in a backlog.
fn envelope_of(publish: &ReceivedPublish, route: Option<&str>) -> Envelope {
    let mut headers = Headers::new();
    headers.push("topic", publish.topic.as_bytes());
    if let Some(route) = route {
        headers.push(ROUTE, route.as_bytes());
    }
    if publish.is_queued {
        headers.mark_queued();
    }
    for (name, value) in &publish.user_properties {
        headers.push(&format!("property.{name}"), value.as_bytes());
    }
    let argument = TypedValue::new(UNDECODED_TYPENAME, Payload::from(publish.payload.clone()));
    Envelope::new(None, argument, Some(Arc::new(headers)))
}

/// The inverse of [`envelope_of`], for routing a record again.
pub(super) fn publish_of(envelope: &Envelope) -> ReceivedPublish {
    let headers = envelope.headers.as_deref();
    let properties = headers.into_iter().flat_map(Headers::iter).filter_map(|(name, value)| {
        let name = name.strip_prefix("property.")?;
        Some((name.to_owned(), String::from_utf8_lossy(value).into_owned()))
    });
    ReceivedPublish {
        topic: headers.and_then(|headers| headers.text("topic")).unwrap_or_default().into(),
        payload: envelope.value.value.as_ref().map(Payload::to_bytes).unwrap_or_default(),
        qos: Qos::AtLeastOnce,
        retain: false,
        is_queued: headers.is_some_and(Headers::is_queued),
        user_properties: properties.collect(),
        response_topic: None,
        correlation_data: None,
        subscription_ids: Vec::new(),
        had_by: Vec::new(),
    }
}

/// The header in which a stored raw record names the topic entry that it is for:
/// [`Subscription::route_name`].
pub(super) const ROUTE: &str = "route";
