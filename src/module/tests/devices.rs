//! Tests that a module can name devices as they name themselves, and its broker once.

use fogfun_mqtt::client::session::ReceivedPublish;
use fogfun_mqtt::format::record_of;

use super::*;

/// Returns the id of a record under an ingress whose only topic has these `keys`.
fn id_of(keys: &str, topic: &str, payload: &str) -> Result<String, String> {
    let spec = format!("{{id: a/in, address: mqtt://b, topics: [{{targets: [a/b], {keys}}}]}}");
    let specification = parse(&format!("kind: fogfun.mqtt.v1/ingress\nspec: {spec}"))?;
    let Role::Ingress { subscriptions } = &specification.at_brokers[0].role else { panic!("an ingress") };
    let publish = ReceivedPublish {
        topic: topic.into(),
        payload: payload.to_owned().into(),
        qos: Qos::ExactlyOnce,
        retain: false,
        is_queued: false,
        user_properties: Vec::new(),
        response_topic: None,
        correlation_data: None,
        subscription_ids: Vec::new(),
        had_by: Vec::new(),
    };
    let record = record_of(&subscriptions[0], &publish).map_err(|error| error.to_string())?;
    Ok(record.id.unwrap().into())
}

#[test]
fn a_fixed_id_takes_all_records_of_its_topic() {
    assert_eq!(id_of("topic: meter/power, format: number, id: house", "meter/power", "1").unwrap(), "house");
    assert_eq!(id_of("topic: 'motion/{sensor}', format: text, id: hall", "motion/2", "").unwrap(), "hall");
}

#[test]
fn an_id_joins_json_fields_and_captures() {
    let keys = "topic: 'rtl/{site}', format: json, id: '{site}:{/model}-{/sensor/id}'";
    assert_eq!(id_of(keys, "rtl/roof", r#"{"model":"TH","sensor":{"id":7}}"#).unwrap(), "roof:TH-7");
    let missing = id_of(keys, "rtl/roof", r#"{"model":"TH"}"#).unwrap_err();
    assert_eq!(missing, "there is nothing at the JSON pointer `/sensor/id`");
}

#[test]
fn a_mistaken_id_is_refused_at_the_start() {
    let long = format!("format: text, id: {}", "x".repeat(161));
    for (keys, error) in [
        ("format: json, id: /model", "did you mean `\"{/model}\"`?"),
        ("format: text, id: '{/model}'", "a JSON pointer needs `format: json`"),
        ("format: json, id: '{/a~2}'", "`/a~2` is not a JSON pointer"),
        ("format: text, id: ''", "must not be empty"),
        (long.as_str(), "at most 160 bytes"),
    ] {
        let errors = id_of(&format!("topic: a, {keys}"), "a", "").unwrap_err();
        assert!(errors.starts_with("module.yaml:2:") && errors.contains(error), "{errors}");
    }
}

#[test]
fn the_rest_of_a_topic_is_an_id_with_slashes() {
    assert_eq!(id_of("topic: 'z/{name...}', format: text", "z/attic/lamp 1", "").unwrap(), "attic/lamp 1");
}

const SHARED_BROKER: &str = "\
kind: fogfun.mqtt.v1/ingress
spec: {id: a/in, topics: [{topic: 't/{id}', format: number}]}
---
kind: fogfun.mqtt.v1/broker
spec: {address: 'mqtts://${BROKER}', user: me, passwordFile: secret}
---
kind: fogfun.mqtt.v1/egress
spec: {id: a/out, user: writer}
---
kind: fogfun.mqtt.v1/egress
spec: {id: a/elsewhere, address: mqtt://other}
---
kind: fogfun.metrics.v1/mqtt
spec: {}
";

#[test]
fn the_broker_serves_the_documents_without_an_address_and_no_others() {
    let specification = parse(SHARED_BROKER).unwrap().with_files(&|_| Ok(b"hunter2".to_vec())).unwrap();
    let logins: Vec<_> = specification
        .at_brokers
        .iter()
        .map(|session| (session.broker.host.as_str(), session.user.as_deref(), session.password.is_some()))
        .collect();
    let host = "broker.example";
    assert_eq!(logins, [(host, Some("me"), true), (host, Some("writer"), true), ("other", None, false)]);
    let metrics = specification.metrics.as_ref().unwrap();
    assert_eq!((&metrics.broker, metrics.password.is_some()), (&specification.at_brokers[0].broker, true));
}

#[test]
fn a_mistake_in_the_broker_is_reported_once_at_its_line() {
    for (right, wrong) in [("mqtts:", "http:"), ("user: me", "usr: me"), ("passwordFile", "password")] {
        let errors = parse(&SHARED_BROKER.replace(right, wrong)).unwrap_err();
        assert!(errors.starts_with("module.yaml:5:") && !errors.contains("\n\n"), "{errors}");
    }
    let twice = format!("{SHARED_BROKER}---\nkind: fogfun.mqtt.v1/broker\nspec: {{address: mqtt://b}}");
    let errors = parse(&twice).unwrap_err();
    assert!(errors.starts_with("module.yaml:16:1: a module may have only one"), "{errors}");
}

#[test]
fn every_board_takes_the_largest_payload_by_default() {
    for name in BOARD_NAMES {
        let board = BoardProfile::named(name).unwrap();
        let specification = parse(SHARED_BROKER).unwrap().with_board(&board).unwrap();
        let packet_bytes_max = usize::try_from(specification.at_brokers[0].packet_bytes_max).unwrap();
        assert!(packet_bytes_max > fogfun_core::limits::MQTT_PAYLOAD_BYTES_MAX, "{name}");
    }
}

#[test]
fn a_filter_that_contains_others_is_subscribed_once_with_their_highest_demands() {
    let topics =
        ["z/a, qos: 2", "'z/{id}_b', qos: 0, retained: ignored", "z/+, qos: 1", "y, qos: 0", "$share/g/y"];
    let topics = topics.map(|keys| format!("{{format: text, topic: {keys}}}")).join(", ");
    let yaml =
        format!("kind: fogfun.mqtt.v1/ingress\nspec: {{id: a/in, address: 'mqtt://b', topics: [{topics}]}}");
    let module = super::parse(&yaml).unwrap();
    let filters = fogfun_mqtt::routes::filters(module.at_brokers[0].subscriptions());
    let filters: Vec<_> = filters
        .iter()
        .map(|it| format!("{} {} {:?}", it.pattern.filter, it.qos as u8, it.retained))
        .collect();
    assert_eq!(filters, ["z/+ 2 Taken", "y 0 Taken", "$share/g/y 2 Taken"]);
}
