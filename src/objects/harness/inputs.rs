//! Makes the messages that a node would make of a record, a request or a tick.

use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::connector::id::{DeduplicationKey, IdMatch, IdSource, SeenMessageIds};
use fogfun_core::remote::method::CALL_TYPENAME;
use fogfun_core::value::message::{METHOD, Message};
use fogfun_core::{Address, Headers, Tick, TypeName};
use fogfun_module::{Application, DeclaredSettings, has_same_broker};
use fogfun_mqtt::config::{Qos, SessionConfig, Subscription};
use fogfun_mqtt::format::{Undecoded, decode_for_entry, explained};
use fogfun_mqtt::publish::ReceivedPublish;
use fogfun_schedule::SchedulesConfig;

use crate::Result;
use crate::call;
use crate::encoding::json_value;

/// The caller of a test's own messages.
const TEST: TypeName = TypeName::from_static("test/harness");

/// The messages of a record for one entry of an ingress.
pub(super) struct RoutedRecord {
    ingress: TypeName,
    messages: Vec<Message>,
    repeat_key: Option<DeduplicationKey>,
}

/// Routes an MQTT record on `topic` for each entry that has targets. A result of the session `egress` reaches
/// only the ingresses at its broker.
pub(super) fn record(
    application: &Application,
    egress: Option<&DeclaredSettings<SessionConfig>>,
    topic: &str,
    payload: &[u8],
    qos: Qos,
) -> Result<Vec<RoutedRecord>> {
    let mut publish = ReceivedPublish {
        topic: topic.into(),
        payload: payload.to_vec().into(),
        qos,
        retain: false,
        is_queued: false,
        user_properties: Vec::new(),
        response_topic: None,
        correlation_data: None,
        subscription_ids: Vec::new(),
        had_by: Vec::new(),
    };

    let mut routed = Vec::new();
    for session in application.mqtt().filter(|session| egress.is_none_or(|it| has_same_broker(session, it))) {
        let matching = session.subscriptions().matching(topic).enumerate();
        for (position, entry) in matching.filter(|(_, entry)| !entry.targets.is_empty()) {
            publish.qos = session.delivered_qos(entry, qos);
            routed.push(route(&session.name, entry, position, &publish)?);
        }
    }
    Ok(routed)
}

fn route(
    ingress: &TypeName,
    entry: &Subscription,
    position: usize,
    publish: &ReceivedPublish,
) -> Result<RoutedRecord> {
    // A test cannot give a record properties, so it needs no message id in one.
    let mut entry = entry.clone();
    entry.message_id.take_if(|id| matches!(id.source, IdSource::Property(_)));

    let mut routed = RoutedRecord { ingress: ingress.clone(), messages: Vec::new(), repeat_key: None };
    let record = match decode_for_entry(&entry, position, publish, 0) {
        Ok(record) => record,
        Err(Undecoded::Ignored(_)) => return Ok(routed),
        Err(Undecoded::Invalid(error)) => {
            return Err(format!("the record on `{}`: {}", publish.topic, explained(&error)).into());
        }
    };

    for target in record.targets {
        routed.messages.push(Message {
            target: Address::new(target.clone(), record.id.as_deref().unwrap_or_default())?,
            caller: None,
            argument: record.value.clone(),
            headers: record.headers.clone(),
        });
    }
    routed.repeat_key = record.repeat_key;
    Ok(routed)
}

/// Returns the messages for the entries to which a record is new, and remembers its message ids.
pub(super) fn without_repeats(
    routed: Vec<RoutedRecord>,
    now_ms: u64,
    seen: &mut SeenMessageIds,
) -> Result<Vec<Message>> {
    let mut messages = Vec::new();
    for record in routed {
        let is_new = match &record.repeat_key {
            Some(key) => seen.insert(now_ms, record.ingress.as_str(), key)? == IdMatch::New,
            None => true,
        };
        if is_new {
            messages.extend(record.messages);
        }
    }
    Ok(messages)
}

pub(super) fn request(application: &Application, path: &str, json: &str) -> Result<Message> {
    let parts: Vec<&str> = path.trim_start_matches('/').split('/').collect();
    let [namespace, name, id, method] = parts[..] else {
        return Err(format!("`{path}` must have the form /NAMESPACE/NAME/ID/METHOD").into());
    };
    let function_type = TypeName::parse(&format!("{namespace}/{name}"))?;
    if !application.serves_method(&function_type, method) {
        return Err(format!("`{function_type}` has no method `{method}` with `#[on_request]`").into());
    }
    let mut headers = Headers::new();
    headers.push(METHOD, method.as_bytes());
    Ok(Message {
        target: Address::new(function_type, id)?,
        caller: Some(Address::new(REPLY_TYPE, "client")?),
        argument: json_value("application/json", if json.is_empty() { b"{}" } else { json.as_bytes() }),
        headers: Some(headers.into()),
    })
}

pub(super) fn call(message: call::CallMessage) -> Result<Message> {
    let argument = json_value(CALL_TYPENAME, &serde_json::to_vec(&message.call)?);
    Ok(Message { target: message.to, caller: Some(Address::new(TEST, "test")?), argument, headers: None })
}

pub(super) fn next_tick_ms(application: &Application, after_ms: u64) -> Option<u64> {
    let configs = application.connectors_of_kind::<SchedulesConfig>();
    let of_config = |config: &SchedulesConfig| {
        config.schedules.iter().filter_map(|schedule| schedule.rule.next(after_ms, &config.zone)).min()
    };
    configs.iter().filter_map(|(_, config)| of_config(config)).min()
}

/// Returns the ticks that are due at `now_ms`, or none if `now_ms` equals `before_ms`. `stored` are the
/// objects with state.
pub(super) fn ticks(
    application: &Application,
    before_ms: u64,
    now_ms: u64,
    stored: &[&Address],
) -> Result<Vec<Message>> {
    let mut messages = Vec::new();
    for (_, config) in application.connectors_of_kind::<SchedulesConfig>() {
        let time = config.zone.local(now_ms).ok_or("the clock is beyond the year 9999")?;
        for schedule in
            config.schedules.iter().filter(|it| it.rule.next(before_ms, &config.zone) == Some(now_ms))
        {
            for function_type in &schedule.targets {
                let targets = match &schedule.id {
                    Some(id) => vec![Address::new(function_type.clone(), id)?],
                    None => stored
                        .iter()
                        .copied()
                        .filter(|it| it.function_type() == function_type)
                        .cloned()
                        .collect(),
                };
                for target in targets {
                    messages.push(Tick::message(target, &schedule.name, &time)?);
                }
            }
        }
    }
    Ok(messages)
}
