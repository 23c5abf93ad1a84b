//! Decodes an MQTT record from the journal of past calls again, to find its targets or to apply new settings.

use std::sync::Arc;

use bytes::Bytes;
use fogfun_core::connector::format::DecodeError;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::Address;
use fogfun_core::value::message::Headers;

use super::records::{ROUTE, publish_of};
use crate::config::{Qos, SessionConfig, Subscription};
use crate::format::{id_of, record_of};
use crate::publish::ReceivedPublish;

pub(super) fn addressees(config: &SessionConfig, undecoded: &Envelope) -> Vec<Address> {
    let publish = publish_of(undecoded);
    let route = undecoded.headers.as_deref().and_then(|headers| headers.text(ROUTE));
    let mut addressees = Vec::new();
    for subscription in config.subscriptions().matching(&publish.topic) {
        if route.is_none_or(|route| route == subscription.route_name())
            && let Some(id) = id_of(subscription, &publish).filter(|id| !id.is_empty())
        {
            let targets = subscription.targets.iter();
            addressees.extend(targets.filter_map(|target| Address::new(target.clone(), &id).ok()));
        }
    }
    addressees
}

/// Decodes `payload` with the settings of `subscription`, as if it had arrived with the topic and headers of
/// `recorded`, a message from the journal of past calls.
pub fn decode_again(
    subscription: &Subscription,
    recorded: &Envelope,
    payload: Bytes,
) -> Result<Envelope, DecodeError> {
    let headers = recorded.headers.as_ref().map(Arc::clone).unwrap_or_default();
    let publish = ReceivedPublish {
        payload,
        qos: match headers.text("qos") {
            Some("0") => Qos::AtMostOnce,
            Some("2") => Qos::ExactlyOnce,
            _ => Qos::AtLeastOnce,
        },
        retain: headers.text("retained") == Some("true"),
        response_topic: headers.text("response-topic").map(str::to_owned),
        correlation_data: headers.bytes("correlation-data").map(Bytes::copy_from_slice),
        ..publish_of(recorded)
    };
    let mut decoded = record_of(subscription, &publish)?;
    if let Some(time_ms) = recorded.time_ms() {
        Headers::stamp(&mut decoded.headers, time_ms);
    }
    Ok(Envelope::new(None, decoded.value, decoded.headers))
}
