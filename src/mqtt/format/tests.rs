use bytes::Bytes;
use fogfun_core::connector::DecodedRecord;
use fogfun_core::connector::MessageId;
use fogfun_core::connector::format::*;
use fogfun_core::limits::{ID_BYTES_MAX, MQTT_PAYLOAD_BYTES_MAX};
use fogfun_core::value::protobuf::put_bytes;
use fogfun_core::value::{Address, TypeName};
use fogfun_core::value::{TypedValue, Value};
use proptest::prelude::*;

use super::*;
use crate::config::*;
use crate::publish::{OutboxRecord, ReceivedPublish};
use crate::record::MqttRecord;

fn subscription(format: PayloadFormat, value_type: Option<&str>) -> Subscription {
    Subscription {
        pattern: TopicPattern::parse("fridge/{id}/+").unwrap(),
        qos: Qos::ExactlyOnce,
        retained: RetainedPolicy::Taken,
        format,
        value_type: value_type.map(Into::into),
        targets: Vec::new(),
        method: None,
        id: IdSource::Capture("id".into()),
        message_id: None,
    }
}

fn publish(payload: &[u8]) -> ReceivedPublish {
    ReceivedPublish {
        topic: "fridge/7/t".into(),
        payload: Bytes::copy_from_slice(payload),
        qos: Qos::AtLeastOnce,
        retain: true,
        is_queued: false,
        user_properties: vec![("n".into(), "5".into()), ("p".into(), "q".into()), ("p".into(), "r".into())],
        response_topic: Some("answer".into()),
        correlation_data: Some(Bytes::from_static(b"\xff")),
        subscription_ids: Vec::new(),
        had_by: Vec::new(),
    }
}

fn decoded(subscription: &Subscription, payload: &[u8]) -> Result<DecodedRecord<'static>, String> {
    let record = record_of(subscription, &publish(payload)).map_err(|error| error.to_string())?;
    let DecodedRecord { id, value, headers, repeat_key, reply_to, .. } = record;
    Ok(DecodedRecord { targets: &[], id, value, headers, repeat_key, reply_to })
}

fn value(format: PayloadFormat, value_type: Option<&str>, payload: &[u8]) -> Result<TypedValue, String> {
    decoded(&subscription(format, value_type), payload).map(|decoded| decoded.value)
}

#[test]
fn a_record_says_all_that_its_publish_said() {
    let record = decoded(&subscription(PayloadFormat::Raw, Some("a/b")), b"x").unwrap();
    assert_eq!(record.id.as_deref(), Some("7"));
    assert_eq!(record.value, TypedValue::new("a/b", b"x".as_slice()));
    let headers: Vec<_> = record.headers.as_deref().unwrap().iter().collect();
    let expected: [(&str, &[u8]); 9] = [
        ("topic", b"fridge/7/t"),
        ("retained", b"true"),
        ("qos", b"1"),
        ("response-topic", b"answer"),
        ("correlation-data", b"\xff"),
        ("capture.id", b"7"),
        ("property.n", b"5"),
        ("property.p", b"q"),
        ("property.p", b"r"),
    ];
    assert_eq!(headers, expected);
}

#[test]
fn the_method_is_the_first_header() {
    let subscription =
        Subscription { method: Some("reading".into()), ..subscription(PayloadFormat::Raw, None) };
    let headers = decoded(&subscription, b"x").unwrap().headers.unwrap();
    assert_eq!(headers.iter().next(), Some(("method", b"reading".as_slice())));
}

#[test]
fn payloads_become_statefun_values() {
    let double = |bytes: &[u8]| value(PayloadFormat::Number, None, bytes).unwrap();
    assert_eq!(double(b"21.5"), TypedValue::from(21.5_f64));
    assert_eq!(double(b" -1e3\n"), TypedValue::from(-1000.0_f64));
    assert_eq!(double(b"0"), TypedValue::new("io.statefun.types/double", Vec::new()));
    assert_eq!(
        value(PayloadFormat::Number, Some("io.statefun.types/int"), b"-7").unwrap(),
        TypedValue::from(-7_i32)
    );
    assert_eq!(
        value(PayloadFormat::Number, Some("io.statefun.types/long"), b"9007199254740993").unwrap(),
        TypedValue::from(9_007_199_254_740_993_i64)
    );
    assert_eq!(
        value(PayloadFormat::Number, Some("io.statefun.types/float"), b"0.1").unwrap(),
        TypedValue::from(0.1_f32)
    );
    assert_eq!(
        value(PayloadFormat::Text, None, b"hi").unwrap(),
        TypedValue::new("io.statefun.types/string", vec![0x0a, 2, b'h', b'i'])
    );
    assert_eq!(
        value(PayloadFormat::Text, Some("a/b"), b"hi").unwrap(),
        TypedValue::new("a/b", b"hi".as_slice())
    );
    assert_eq!(
        value(PayloadFormat::Json, Some("a/b"), b"{}").unwrap(),
        TypedValue::new("a/b", b"{}".as_slice())
    );
}

#[test]
fn a_payload_that_is_not_its_format_is_reported() {
    let long = "io.statefun.types/long";
    for (format, value_type, payload, error) in [
        (PayloadFormat::Number, None, "warm", "`warm` is not a decimal number"),
        (PayloadFormat::Number, None, "", "`` is not a decimal number"),
        (PayloadFormat::Number, None, "inf", "`inf` is not a decimal number"),
        (PayloadFormat::Number, None, "NaN", "`NaN` is not a decimal number"),
        (PayloadFormat::Number, None, "1e999", "`1e999` does not fit io.statefun.types/double"),
        (PayloadFormat::Number, Some(long), "1.5", "`1.5` does not fit io.statefun.types/long"),
        (PayloadFormat::Number, Some(long), "--1", "`--1` is not a decimal number"),
        (
            PayloadFormat::Number,
            Some("io.statefun.types/int"),
            "2147483648",
            "`2147483648` does not fit io.statefun.types/int",
        ),
        (
            PayloadFormat::Number,
            Some("io.statefun.types/float"),
            "1e39",
            "`1e39` does not fit io.statefun.types/float",
        ),
        (
            PayloadFormat::Json,
            Some("a/b"),
            "{",
            "the payload is not JSON: EOF while parsing an object at line 1 column 1",
        ),
    ] {
        assert_eq!(value(format, value_type, payload.as_bytes()).unwrap_err(), error);
    }
    assert_eq!(value(PayloadFormat::Text, None, b"\xff").unwrap_err(), "the payload is not UTF-8");
    assert_eq!(
        value(PayloadFormat::Raw, Some("a/b"), &vec![0; MQTT_PAYLOAD_BYTES_MAX + 1]).unwrap_err(),
        "the payload is 262145 bytes long; the limit is 262144"
    );
}

#[test]
fn json_that_a_correction_makes_too_long_is_refused() {
    let json = [b"\"".as_slice(), &vec![0xb0; MQTT_PAYLOAD_BYTES_MAX - 2], b"\""].concat();
    assert!(value(PayloadFormat::Json, Some("a/b"), &json).unwrap_err().starts_with("the corrected JSON is"));
}

#[test]
fn an_id_that_is_not_utf_8_is_refused_but_another_text_is_not() {
    let pointer = IdSource::JsonPointer("/room".into());
    let subscription = Subscription { id: pointer, ..subscription(PayloadFormat::Json, Some("a/b")) };
    let id = |payload| decoded(&subscription, payload).map(|record| record.id);

    assert_eq!(id(b"{\"room\":\"hall\",\"unit\":\"\xb0C\"}"), Ok(Some("hall".into())));
    let error = id(b"{\"room\":\"K\xfcche\"}").unwrap_err();
    assert!(error.contains("`/room`") && error.ends_with(r#"["not UTF-8",[75,252,99,104,101]]"#), "{error}");
    assert_eq!(id("{\"room\":\"K\u{fffd}che\"}".as_bytes()), Ok(Some("K\u{fffd}che".into())));
}

#[test]
fn an_id_comes_from_where_the_topic_says() {
    let id = |source, payload: &str| {
        let subscription = Subscription { id: source, ..subscription(PayloadFormat::Raw, Some("a/b")) };
        decoded(&subscription, payload.as_bytes()).map(|decoded| decoded.id)
    };
    let pointer = |pointer: &str| IdSource::JsonPointer(pointer.into());
    assert_eq!(id(pointer("/a/0"), r#"{"a":["x"]}"#), Ok(Some("x".into())));
    assert_eq!(id(pointer("/a"), r#"{"a":18446744073709551615}"#), Ok(Some("18446744073709551615".into())));
    assert_eq!(id(pointer("/a"), r#"{"a":4711.0}"#), Ok(Some("4711".into())));
    assert_eq!(id(pointer("/a"), r#"{"a":true}"#), Ok(Some("true".into())));
    assert_eq!(id(pointer("/b"), r#"{"a":true}"#).unwrap_err(), "there is nothing at the JSON pointer `/b`");
    for odd in ["1.5", "1e15", "null", "{}", "18446744073709551616"] {
        let error = id(pointer("/a"), &format!(r#"{{"a":{odd}}}"#)).unwrap_err();
        assert!(
            error.starts_with("the value at the JSON pointer `/a` is not a string, bool or 64-bit"),
            "{error}"
        );
    }
    assert_eq!(id(IdSource::Property("p".into()), ""), Ok(Some("q".into())));
    assert_eq!(id(IdSource::Property("x".into()), "").unwrap_err(), "there is no user property `x`");
    assert_eq!(id(IdSource::Capture("x".into()), "").unwrap_err(), "the topic has no capture `x`");
    assert_eq!(id(IdSource::None, ""), Ok(None));
    assert_eq!(
        id(pointer(""), &format!("\"{}\"", "x".repeat(ID_BYTES_MAX + 1))).unwrap_err(),
        "the id is 161 bytes long; the limit is 160"
    );
    let elsewhere = ReceivedPublish { topic: "oven/7/t".into(), ..publish(b"") };
    assert_eq!(
        record_of(&subscription(PayloadFormat::Raw, Some("a/b")), &elsewhere).unwrap_err().to_string(),
        "the topic `oven/7/t` does not match `fridge/{id}/+`"
    );
}

#[test]
fn a_message_id_is_unique_within_its_scope() {
    let message_id = |scope, source| {
        let subscription = Subscription {
            message_id: Some(MessageIdSource { source, scope, remembered: 1, taken_keys: None }),
            ..subscription(PayloadFormat::Raw, Some("a/b"))
        };
        decoded(&subscription, b"{}")
            .map(|decoded| decoded.repeat_key.map(|key| (key.scope, key.id)).unwrap())
    };
    let property = || IdSource::Property("n".into());
    assert_eq!(message_id(IdScope::Ingress, property()), Ok((b"".to_vec(), b"5".to_vec())));
    assert_eq!(message_id(IdScope::Topic, property()), Ok((b"fridge/7/t".to_vec(), b"5".to_vec())));
    assert_eq!(message_id(IdScope::Capture("id".into()), property()), Ok((b"7".to_vec(), b"5".to_vec())));
    assert_eq!(
        message_id(IdScope::Topic, IdSource::Property("gone".into())).unwrap_err(),
        "there is no user property `gone`"
    );
}

fn egress(topic: Option<&str>, format: PayloadFormat) -> EgressConfig {
    let topic = topic.map(|text| TopicTemplate::parse(text).unwrap());
    EgressConfig { topic, ..EgressConfig::new(Qos::AtLeastOnce, format) }
}

fn sent(config: &EgressConfig, value: impl Into<TypedValue>) -> Result<OutboxRecord, String> {
    let caller = Address::new(TypeName::from_static("example/fridge"), "7").unwrap();
    outbox_of(config, Some(&caller), &value.into(), MessageId::from_text("m-1").unwrap())
        .map_err(|error| error.to_string())
}

#[test]
fn built_ins_go_out_as_plain_text() {
    let cases: [(PayloadFormat, TypedValue, &str); 10] = [
        (PayloadFormat::Text, "hi".into(), "hi"),
        (PayloadFormat::Text, false.into(), "false"),
        (PayloadFormat::Text, 21.5_f64.into(), "21.5"),
        (PayloadFormat::Number, 21.5_f64.into(), "21.5"),
        (PayloadFormat::Number, i64::MIN.into(), "-9223372036854775808"),
        (PayloadFormat::Number, 0_i32.into(), "0"),
        (PayloadFormat::Number, 0.1_f32.into(), "0.1"),
        (PayloadFormat::Json, "a\"b".into(), r#""a\"b""#),
        (PayloadFormat::Json, true.into(), "true"),
        (PayloadFormat::Json, 1e300_f64.into(), "1e300"),
    ];
    for (format, value, text) in cases {
        let record = sent(&egress(Some("out/{caller.id}"), format), value).unwrap();
        assert_eq!(&*record.payload, text.as_bytes());
        assert_eq!((record.topic.as_str(), record.message_id.as_str()), ("out/7", "m-1"));
    }
    let absent = TypedValue { typename: "io.statefun.types/int".into(), ..TypedValue::default() };
    assert_eq!(&*sent(&egress(Some("a"), PayloadFormat::Number), absent).unwrap().payload, b"");
}

#[test]
fn own_types_go_out_as_they_are_if_the_format_allows() {
    let own = |bytes: &[u8]| TypedValue::new("a/b", bytes);
    assert_eq!(&*sent(&egress(Some("a"), PayloadFormat::Raw), own(b"\xff")).unwrap().payload, b"\xff");
    assert_eq!(&*sent(&egress(Some("a"), PayloadFormat::Text), own(b"x")).unwrap().payload, b"x");
    assert_eq!(&*sent(&egress(Some("a"), PayloadFormat::Json), own(b"[1]")).unwrap().payload, b"[1]");
    for (format, value, error) in [
        (PayloadFormat::Text, own(b"\xff"), "the value of type a/b is not UTF-8 text"),
        (
            PayloadFormat::Json,
            own(b"[1"),
            "the value of type a/b is not JSON: EOF while parsing a list at line 1 column 2",
        ),
        (PayloadFormat::Number, own(b"1"), "a value of type a/b is not a finite number"),
        (
            PayloadFormat::Number,
            "1".into(),
            "a value of type io.statefun.types/string is not a finite number",
        ),
        (
            PayloadFormat::Json,
            f64::NAN.into(),
            "a value of type io.statefun.types/double is not a finite number",
        ),
        (
            PayloadFormat::Text,
            TypedValue::new("io.statefun.types/int", b"1".as_slice()),
            "the bytes are not a valid io.statefun.types/int",
        ),
    ] {
        assert_eq!(sent(&egress(Some("a"), format), value).unwrap_err(), error);
    }
    assert_eq!(
        sent(&egress(Some("a"), PayloadFormat::Raw), own(&vec![0; MQTT_PAYLOAD_BYTES_MAX + 1])).unwrap_err(),
        "the payload is 262145 bytes long; the limit for MQTT is 262144 on every board"
    );
}

#[test]
fn the_key_of_a_record_for_a_keyed_topic_is_its_last_level() {
    let config = EgressConfig { keyed_topics: vec!["bills".to_owned()], ..egress(None, PayloadFormat::Raw) };
    let topic_of = |topic, key| {
        let record = fogfun_core::value::topic_records::KafkaRecord { key, value: b"v", topic }.encode();
        sent(&config, TypedValue::new(KAFKA_PRODUCER_RECORD, record)).map(|record| record.topic)
    };
    assert_eq!(
        (topic_of("bills", b"ann"), topic_of("paid", b"ann")),
        (Ok("bills/ann".into()), Ok("paid".into()))
    );
    assert!(topic_of("bills", b"").is_err() && topic_of("bills", b"a/b").is_err());
}

#[test]
fn records_choose_their_own_topic() {
    let kafka = |topic: &str| {
        // The key may be arbitrary bytes, as the Java SDK writes them.
        let mut record = Vec::new();
        put_bytes(1, &[0xff], &mut record);
        put_bytes(2, b"v", &mut record);
        put_bytes(3, topic.as_bytes(), &mut record);
        TypedValue::new(KAFKA_PRODUCER_RECORD, record)
    };
    let any = egress(None, PayloadFormat::Number);
    let record = sent(&any, kafka("k/1")).unwrap();
    assert_eq!((record.topic.as_str(), &*record.payload, record.qos), ("k/1", &b"v"[..], Qos::AtLeastOnce));
    assert_eq!(sent(&any, kafka("")).unwrap_err(), "neither the egress nor the record names a topic");
    assert_eq!(
        sent(&any, kafka("a/#")).unwrap_err(),
        "a topic to publish to must not contain a wildcard (`+`, `#`)"
    );
    assert_eq!(sent(&egress(Some("t"), PayloadFormat::Raw), kafka("")).unwrap().topic, "t");
    // Fields that a fork added are skipped.
    let mut forked = kafka("k").bytes().to_vec();
    forked.extend_from_slice(b"\x22\x01h");
    assert_eq!(sent(&any, TypedValue::new(KAFKA_PRODUCER_RECORD, forked)).unwrap().topic, "k");
    assert!(
        sent(&any, TypedValue::new(KAFKA_PRODUCER_RECORD, b"\x08".as_slice()))
            .unwrap_err()
            .starts_with("not a KafkaProducerRecord: ")
    );

    let own = MqttRecord::new("m", "p").qos(Qos::ExactlyOnce).retain(true).property("a", "b");
    let record = sent(&any, own).unwrap();
    assert_eq!((record.topic.as_str(), record.qos, record.retain), ("m", Qos::ExactlyOnce, true));
    assert_eq!(record.properties, [("a".to_string(), "b".to_string())]);
    assert_eq!(sent(&any, MqttRecord::new("m", "")).unwrap().qos, Qos::AtLeastOnce);
    assert!(
        sent(&any, TypedValue::new(MqttRecord::TYPENAME, b"x".as_slice()))
            .unwrap_err()
            .starts_with("not an MQTT record: ")
    );
    assert_eq!(sent(&any, 1_i32).unwrap_err(), "neither the egress nor the record names a topic");
}

#[test]
fn nothing_for_a_topic_of_its_own_is_null_only_in_json() {
    for (format, payload) in
        [(PayloadFormat::Raw, ""), (PayloadFormat::Text, ""), (PayloadFormat::Json, "null")]
    {
        let record =
            sent(&egress(None, format), TypedValue::new("fogfun.types/nothing-at", b"a/b".as_slice()));
        let record = record.unwrap();
        assert_eq!((record.topic.as_str(), &*record.payload), ("a/b", payload.as_bytes()));
    }
}

#[test]
fn a_number_in_a_record_for_kafka_names_the_way_to_send_it() {
    let kafka = |value: &[u8]| {
        let mut record = Vec::new();
        put_bytes(2, value, &mut record);
        put_bytes(3, b"t", &mut record);
        TypedValue::new(KAFKA_PRODUCER_RECORD, record)
    };
    // The encodings of `kafka_egress_message` and of the built-in types in StateFun's Python SDK 3.3.0.
    let typed = [
        TypedValue::from(42_i32),
        TypedValue::from(21.5_f64),
        TypedValue::from(true),
        TypedValue::from("a text of more than thirty-two letters"),
    ];
    let doubles = [21.5, 21.0, -1.0, 0.0].map(|value: f64| value.to_be_bytes().to_vec());
    let ints = [0, 42, -7].map(|value: i32| value.to_be_bytes().to_vec());
    let encoded = typed.iter().map(|value| value.bytes().to_vec()).chain(doubles).chain(ints);
    for value in encoded {
        for format in [PayloadFormat::Text, PayloadFormat::Number, PayloadFormat::Json] {
            let error = sent(&egress(Some("t"), format), kafka(&value)).unwrap_err();
            assert!(error.contains("`egress_message_builder`"), "{value:?}: {error}");
        }
        assert_eq!(&*sent(&egress(None, PayloadFormat::Raw), kafka(&value)).unwrap().payload, value);
    }
    for text in ["", "21.5", "a\nb\t", "12345678", "\n{\"a\": 1}", "größer", "{}"] {
        let record = sent(&egress(Some("t"), PayloadFormat::Text), kafka(text.as_bytes())).unwrap();
        assert_eq!(&*record.payload, text.as_bytes());
    }
}

/// Generates proto3 encodings in which field 1 has this wire type, is repeated and is mixed with other
/// fields.
fn foreign_encoding(tag: u8, value: Vec<u8>) -> impl Strategy<Value = Vec<u8>> {
    let ours = [&[tag], &value[..]].concat();
    let other = [&[0x18, 0x96, 0x01][..], &[0x22, 1, 0xff], &[0x2d, 1, 2, 3, 4], &ours];
    let other: Vec<Vec<u8>> = other.iter().map(|field| field.to_vec()).collect();
    prop::collection::vec(prop::sample::select(other), 0..5).prop_map(|fields| fields.concat())
}

fn leaves<T: Value + std::fmt::Debug + std::str::FromStr>(bytes: &[u8]) {
    let Ok(read) = T::decode(bytes) else { return };
    let record = sent(&egress(Some("a"), PayloadFormat::Text), TypedValue::new(T::TYPENAME, bytes));
    let payload = record.unwrap_or_else(|error| panic!("{read:?} as {bytes:?}: {error}")).payload;
    let Ok(left) = std::str::from_utf8(&payload).unwrap().parse::<T>() else { panic!("{payload:?}") };
    assert_eq!(format!("{left:?}"), format!("{read:?}"), "{bytes:?}");
}

proptest! {
    #![proptest_config(crate::properties::seeded())]

    #[test]
    fn what_a_function_can_read_can_leave(
        bool in foreign_encoding(0x08, vec![2]),
        int in foreign_encoding(0x0d, vec![1, 0, 0, 0]),
        long in foreign_encoding(0x09, vec![2, 0, 0, 0, 0, 0, 0, 0]),
        float in foreign_encoding(0x0d, vec![0, 0, 0xc0, 0x3f]),
        double in foreign_encoding(0x09, vec![0, 0, 0, 0, 0, 0, 0xf8, 0x3f]),
        text in foreign_encoding(0x0a, vec![2, b'h', b'i']),
        any: Vec<u8>,
    ) {
        for bytes in [&bool, &int, &long, &float, &double, &text, &any] {
            leaves::<bool>(bytes);
            leaves::<i32>(bytes);
            leaves::<i64>(bytes);
            leaves::<f32>(bytes);
            leaves::<f64>(bytes);
            leaves::<String>(bytes);
        }
    }
}

/// `tests/system/brokers/session_mosquitto.rs` checks these characters against the real broker.
#[test]
fn what_a_broker_would_close_the_connection_for_is_refused() {
    let refused = ["\n", "\u{1}", "\u{7f}", "\u{85}", "\u{fdd0}", "\u{ffff}", "\u{1fffe}"];
    let any = egress(None, PayloadFormat::Raw);
    let caller = |id: &str| Address::new(TypeName::from_static("a/b"), id).unwrap();
    for character in refused {
        let code = format!("U+{:04X}", u32::from(character.chars().next().unwrap()));
        let name = format!("a{character}b");
        let record = || MqttRecord::new("t", "");
        for value in [
            MqttRecord::new(&*name, ""),
            record().property(&*name, "x"),
            record().property("x", &*name),
            record().property("x", "y").property("response-topic", &*name),
        ] {
            assert!(sent(&any, value).unwrap_err().contains(&code));
        }
        let templated = egress(Some("out/{caller.id}"), PayloadFormat::Raw);
        let outbox = outbox_of(&templated, Some(&caller(&name)), &1_i32.into(), MessageId::NONE);
        assert!(outbox.unwrap_err().to_string().contains(&code));
    }
    let bytes = MqttRecord::new("t", "\n").property("x", "ü €").property("correlation-data", "\n");
    let properties =
        [("correlation-data", "\n"), ("x", "ü €")].map(|(name, value)| (name.into(), value.into()));
    assert_eq!(
        sent(&any, bytes).unwrap().properties,
        properties,
        "bytes may be any; what is reserved comes first"
    );
}

#[test]
fn a_property_that_no_packet_can_carry_is_refused() {
    let sent = |name: &str, value: &str| {
        sent(&egress(None, PayloadFormat::Raw), MqttRecord::new("a", "b").property(name, value)).map(|_| ())
    };
    let longest = "x".repeat(65_535);
    let long = "x".repeat(65_536);
    assert_eq!(sent(&longest, &longest), Ok(()));
    for (name, value) in [("name", &*long), (&*long, "value"), ("response-topic", &long)] {
        let error = sent(name, value).unwrap_err();
        assert!(error.contains("65536 bytes long; MQTT allows 65535") && error.len() < 200, "{error}");
    }
}

#[test]
fn a_record_that_is_asked_for_says_where_it_came_from() {
    let described = |format, payload: &[u8]| {
        let value = value(format, Some(RECORD_TYPENAME), payload).unwrap();
        assert_eq!(value.typename, RECORD_TYPENAME);
        serde_json::from_slice::<serde_json::Value>(value.bytes()).unwrap()
    };
    let record = described(PayloadFormat::Json, br#"{"b": [1, "c"]}"#);
    let expected = serde_json::json!({
        "topic": "fridge/7/t", "captures": {"id": "7"}, "retained": true, "qos": 1,
        "properties": [["n", "5"], ["p", "q"], ["p", "r"]], "responseTopic": "answer", "correlationData": "/w==",
        "format": "json", "payload": {"b": [1, "c"]},
    });
    assert_eq!(record, expected);
    assert_eq!(described(PayloadFormat::Number, b" 5 ")["payload"], serde_json::json!(5.0));
    assert_eq!(described(PayloadFormat::Text, "a\"ä".as_bytes())["payload"], "a\"ä");
    assert_eq!(described(PayloadFormat::Raw, b"\xff")["payload"], "/w==");
    let full = vec![b'x'; MQTT_PAYLOAD_BYTES_MAX];
    assert!(value(PayloadFormat::Text, Some(RECORD_TYPENAME), &full).unwrap_err().contains("with its topic"));
}

#[test]
fn an_id_may_have_several_captures() {
    let parts = ["fridge ", "id", "/", "id"].into_iter().zip([false, true, false, true]);
    let part = |(text, is_capture): (&str, bool)| match is_capture {
        true => IdPart::Capture(text.into()),
        false => IdPart::Text(text.into()),
    };
    let id = IdSource::Template(parts.map(part).collect());
    let subscription = Subscription { id, ..subscription(PayloadFormat::Text, None) };
    assert_eq!(decoded(&subscription, b"").unwrap().id.as_deref(), Some("fridge 7/7"));
}

#[test]
fn json_with_a_number_that_a_sensor_does_not_have_is_read() {
    let value = value(PayloadFormat::Json, Some(JSON_TYPENAME), b"{\"t\": nan, \"h\": 4}").unwrap();
    assert_eq!(value.bytes(), b"{\"t\": null, \"h\": 4}");
    assert!(self::value(PayloadFormat::Json, Some(JSON_TYPENAME), b"{\"t\": nan").is_err());
}

#[test]
fn json_under_a_custom_type_name_is_never_changed() {
    assert!(value(PayloadFormat::Json, Some("a/b"), b"{\"t\": nan, \"h\": 4}").is_err());
}

#[test]
fn a_number_as_json_keeps_every_digit_of_an_integer() {
    let json = fogfun_core::connector::format::JSON_TYPENAME;
    let decode = |text: &'static str| PayloadFormat::Number.decode(&text.into(), Some(json.into()));
    for (text, expected) in [
        ("18446744073709551617", "18446744073709551617"),
        (" +007 ", "7"),
        ("-010", "-10"),
        ("-0", "0"),
        (".5", "0.5"),
        ("1e3", "1000.0"),
    ] {
        assert_eq!(decode(text).unwrap().bytes(), expected.as_bytes(), "{text}");
    }
    assert!(["nan", "1e999", "+-1", "-"].iter().all(|text| decode(text).is_err()));
}
