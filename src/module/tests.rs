use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::limits::{INGRESS_TOPICS_MAX, LOAD_ERRORS_MAX, MODULE_BYTES_MAX, MODULE_DEPTH_MAX};
use fogfun_core::value::TypeName;
use fogfun_core::value::credentials::{Secret, TlsFiles};
use fogfun_core::wiring::DeadLetterOverflowPolicy;
use fogfun_mqtt::config::*;
use proptest::prelude::*;

use super::*;

mod app;
mod devices;
mod endpoints;
mod entities;
mod function_outputs;
mod http_egress;
mod http_requests;
mod ignored_keys;
mod kafka;
mod kafka_offsets;
mod line;
mod pasted;
mod plug_ins;
mod schedules;
mod shared_outboxes;
mod sites;

fn environment(name: &str) -> Option<String> {
    (name == "BROKER").then(|| "broker.example".to_owned())
}

fn parse(yaml: &str) -> Result<Specification, String> {
    Specification::parse("module.yaml", yaml, &environment).map_err(|errors| errors.to_string())
}

/// Pins the exact text of every error.
#[test]
fn every_mistake_is_reported_with_its_position_and_a_remedy() {
    let table = include_str!("tests/errors.txt");
    for case in table.split("#### ").skip(1) {
        let (name, rest) = case.split_once('\n').unwrap();
        let (yaml, expected) = rest.split_once("---->\n").unwrap();
        let errors = parse(yaml).expect_err(name);
        assert_eq!(errors.trim_end(), expected.trim_end(), "{name}");
    }
}

#[test]
fn mistakes_at_the_listener_are_reported() {
    let listener = |spec| format!("kind: fogfun.mqtt.v1/listener\nspec: {{{spec}}}\n");
    let ingress = "kind: fogfun.mqtt.v1/ingress\n\
                   spec: {id: a/in, address: listener, topics: [{topic: '$share/g/{id}', targets: [a/f]}]}";
    for (yaml, text) in [
        (listener("address: 0.0.0.0"), "every device in the network"),
        (listener("address: '127.0.0.1:21003'"), "`address: 127.0.0.1` and `port: 21003`"),
        (listener("tls: {certificateFile: a}"), "keyFile"),
        (listener("port: 8883, tls: {certificateFile: a, keyFile: b}"), "with and without TLS"),
        (listener("anonymous: false"), "requires `usersFile`"),
        (listener("port: 1") + "---\n" + &listener("port: 2"), "only one listener"),
        (listener("port: 81") + "---\nkind: fogfun.http.v1/ingress\nspec: {id: a/b, port: 81}", "same port"),
        (ingress.to_owned(), "does not support shared subscriptions"),
        (ingress.replace("listener", "listner"), "did you mean `listener`?"),
        (ingress.replace("listener", "'Listener:1884'"), "did you mean `listener`?"),
    ] {
        let errors = parse(&yaml).unwrap_err();
        assert!(errors.contains(text), "{errors}");
    }
    assert!(parse(&listener("address: 0.0.0.0, anonymous: true")).is_ok());
}

#[test]
fn the_users_of_the_listener_are_checked() {
    let with = |text: &str| {
        let module = parse("kind: fogfun.mqtt.v1/listener\nspec: {usersFile: users}").unwrap();
        let module = module.with_files(&|_| Ok(text.into())).map_err(|errors| errors.to_string())?;
        Ok::<_, String>(module.warnings.len())
    };
    assert!(with("bob:$7$101$a$b").unwrap_err().contains("line 1 is invalid or cut short"));
    assert_eq!(with("\u{feff}\n"), Ok(1), "a byte order mark is no line, so there is no user");
}

const FULL: &str = "\
kind: fogfun.mqtt.v1/ingress
spec:
  id: example/fridges
  address: mqtts://${BROKER}
  protocol: 5
  clientId: ${CLIENT:-fridges}
  sessionExpiry: 2 h
  user: me
  passwordFile: secret
  caFile: /etc/ca.pem
  clientCertificateFile: c.pem
  clientKeyFile: k.pem
  keepAlive: 1 min
  receiveMaximum: 7
  packetBytesMax: 1000
  topics:
    - topic: fridge/{id}/temperature
      qos: 1
      retained: ignored
      format: number
      valueType: io.statefun.types/float
      targets: [example/fridge, example/house]
      messageId: {property: n, scope: {capture: id}, remembered: 9}
    - topic: $share/g/door/+/#
      format: json
      valueType: example/door
      targets: [example/door]
      id: {jsonPointer: /door}
---

---
kind: fogfun.mqtt.v1/egress
spec:
  id: example/alarms
  address: mqtt://[::1]:1
  protocol: 3.1.1
  topic: alarm/{caller.id}
  qos: 0
  retain: true
  format: text
";

#[test]
fn every_key_means_what_it_says() {
    let specification = Specification::parse("etc/module.yaml", FULL, &environment).unwrap();
    let [ingress, egress] = &specification.at_brokers[..] else {
        panic!("two sessions");
    };
    let pattern = |text| TopicPattern::parse(text).unwrap();
    let fridge = TypeName::from_static("example/fridge");
    let expected = SessionConfig {
        name: TypeName::from_static("example/fridges"),
        broker: BrokerConfig {
            host: "broker.example".into(),
            port: 8883,
            protocol: Protocol::V5,
            tls: Some(TlsFiles {
                key_password: None,
                ca: Some("/etc/ca.pem".into()),
                client: Some(("etc/c.pem".into(), "etc/k.pem".into())),
            }),
            web_socket_path: None,
            alpn: None,
        },
        client_id: "fridges".into(),
        session_expiry: Duration::from_secs(7200),
        user: Some("me".into()),
        password: None,
        keep_alive: Duration::from_secs(60),
        receive_maximum: 7,
        packet_bytes_max: 1000,
        shared: None,
        is_at_hub: false,
        role: Role::Ingress {
            subscriptions: vec![
                Subscription {
                    pattern: pattern("fridge/{id}/temperature"),
                    qos: Qos::AtLeastOnce,
                    retained: RetainedPolicy::Ignored,
                    format: PayloadFormat::Number,
                    value_type: Some("io.statefun.types/float".into()),
                    targets: vec![fridge, TypeName::from_static("example/house")],
                    method: None,
                    id: IdSource::Capture("id".into()),
                    message_id: Some(MessageIdSource {
                        taken_keys: None,
                        source: IdSource::Property("n".into()),
                        scope: IdScope::Capture("id".into()),
                        remembered: 9,
                    }),
                },
                Subscription {
                    pattern: pattern("$share/g/door/+/#"),
                    qos: Qos::ExactlyOnce,
                    retained: RetainedPolicy::Taken,
                    format: PayloadFormat::Json,
                    value_type: Some("example/door".into()),
                    targets: vec![TypeName::from_static("example/door")],
                    method: None,
                    id: IdSource::JsonPointer("/door".into()),
                    message_id: None,
                },
            ]
            .into(),
        },
    };
    assert_eq!(**ingress, expected);
    assert_eq!((egress.broker.host.as_str(), egress.broker.port), ("::1", 1));
    assert_eq!(egress.broker.protocol, Protocol::V311);
    assert_eq!(egress.client_id, "fogfun-example-alarms-{identity}");
    assert_eq!(egress.client_id_of(0xab), "fogfun-example-alarms-00000000000000ab");
    assert_eq!(
        egress.role,
        Role::Egress(EgressConfig {
            topic: TopicTemplate::parse("alarm/{caller.id}").ok(),
            retain: true,
            ..EgressConfig::new(Qos::AtMostOnce, PayloadFormat::Text)
        })
    );
}

#[test]
fn anchors_and_merge_keys_are_copied_and_what_is_said_itself_wins() {
    let yaml = "\
kind: fogfun.mqtt.v1/egress
spec: &base
  id: a/b
  address: mqtt://${BROKER}
  qos: 1
---
kind: fogfun.mqtt.v1/egress
spec:
  id: a/c
  address: mqtt://x
";
    assert_eq!(parse(yaml).unwrap().at_brokers.len(), 2);
    let topics = "\
kind: fogfun.mqtt.v1/ingress
spec:
  id: a/b
  address: mqtt://x
  topics:
    - &base {topic: 'a/{id}', qos: 1, format: number, targets: [a/b]}
    - {<<: *base, topic: 'b/{id}', qos: 0}
    - <<: [{topic: 'c/{id}'}, *base]
";
    let specification = parse(topics).unwrap();
    let Role::Ingress { subscriptions } = &specification.at_brokers[0].role else {
        panic!("an ingress");
    };
    let read: Vec<_> = subscriptions
        .iter()
        .map(|subscription| (subscription.pattern.text.as_str(), subscription.qos, subscription.format))
        .collect();
    assert_eq!(
        read,
        [
            ("a/{id}", Qos::AtLeastOnce, PayloadFormat::Number),
            ("b/{id}", Qos::AtMostOnce, PayloadFormat::Number),
            ("c/{id}", Qos::AtLeastOnce, PayloadFormat::Number),
        ]
    );
}

#[test]
fn what_is_too_large_or_too_deep_is_refused() {
    let large = format!("# {}", "x".repeat(MODULE_BYTES_MAX));
    assert_eq!(
        parse(&large).unwrap_err(),
        "module.yaml: the file is 1048578 bytes long; the limit is 1048576"
    );
    let deep = format!("{}{}", "[".repeat(MODULE_DEPTH_MAX + 1), "]".repeat(MODULE_DEPTH_MAX + 1));
    assert!(parse(&deep).unwrap_err().starts_with("module.yaml:1:33: nested more than 32 levels deep"));
    // At this depth the scanner's own limit applies first.
    assert!(parse(&"[".repeat(100_000)).unwrap_err().contains("nested more than 32 levels deep"));
    let laughs = "a: &a [x,x,x,x,x,x,x,x,x,x]\nb: &b [*a,*a,*a,*a,*a,*a,*a,*a,*a,*a]\nc: &c [*b,*b,*b,*b,*b,*b,*b,*b,*b,*b]\n\
                  d: &d [*c,*c,*c,*c,*c,*c,*c,*c,*c,*c]\ne: [*d,*d,*d,*d,*d,*d,*d,*d,*d,*d]\n";
    assert!(parse(laughs).unwrap_err().contains("more than 100000 values, with its aliases expanded"));
    let mut topics =
        String::from("kind: fogfun.mqtt.v1/ingress\nspec:\n  id: a/b\n  address: mqtt://b\n  topics:\n");
    for index in 0..=INGRESS_TOPICS_MAX {
        topics.push_str(&format!("    - {{topic: 't/{index}', format: number}}\n"));
    }
    assert!(
        parse(&topics)
            .unwrap_err()
            .contains("an ingress may have at most 2048 topics, but this one has 2049")
    );
    let many: String = (0..LOAD_ERRORS_MAX + 3).map(|_| "--- 1\n").collect();
    assert!(parse(&many).unwrap_err().ends_with("\n\nand 3 more"));
    let id = "x".repeat(300);
    let long = format!("kind: fogfun.mqtt.v1/egress\nspec: {{id: a/b, address: mqtt://b, clientId: {id}}}");
    assert!(
        parse(&long).unwrap_err().contains("a client id may have at most 256 bytes, but this one has 300")
    );
}

fn session(extra: &str) -> Specification {
    parse(&format!("kind: fogfun.mqtt.v1/egress\nspec:\n  id: a/b\n  address: mqtts://b\n{extra}")).unwrap()
}

#[test]
fn a_board_fills_in_what_the_file_leaves_open() {
    let board = BoardProfile::parse(
        "b.toml",
        "receive_maximum = 50\npacket_bytes_max = 5_000\ninvocation_max_ms = 6_000",
    )
    .unwrap();
    let bounds = |specification: Specification| {
        let specification = specification.with_board(&board).unwrap();
        (specification.at_brokers[0].receive_maximum, specification.at_brokers[0].packet_bytes_max)
    };
    assert_eq!(bounds(session("")), (50, 5_000));
    assert_eq!(bounds(session("  receiveMaximum: 3\n")), (3, 5_000));
    assert_eq!(bounds(session("  packetBytesMax: 300\n")), (50, 300));
    let short = session("  keepAlive: 11 s\n").with_board(&board).unwrap_err();
    assert_eq!(
        short.to_string(),
        "module.yaml:5:14: a keep-alive of 11s is less than twice the longest invocation (6s)\n  5 |   keepAlive: 11 s\n    |              ^^^^\n  help: use at least 12s, or lower `invocation_max_ms` in the board profile"
    );
    let large = parse(
        "kind: fogfun.mqtt.v1/ingress\nspec:\n  id: a/b\n  address: mqtts://b\n  receiveMaximum: 65535\n  packetBytesMax: 300000\n  topics: [{topic: 't/{id}', format: number}]\n",
    )
    .unwrap()
    .with_board(&board)
    .unwrap_err();
    assert_eq!(
        large.to_string(),
        "module.yaml:3:7: `receiveMaximum` 65535 × 16384 bytes exceeds half of a worker's memory (27262976 bytes); lower it to 1664\n  3 |   id: a/b\n    |       ^^^"
    );
}

#[test]
fn files_are_read_relative_to_the_module() {
    let read = |path: &Path| -> std::io::Result<Vec<u8>> {
        match path.to_str().unwrap() {
            "etc/good" => Ok(b"hunter2\r\n".to_vec()),
            "etc/empty" => Ok(b"\n".to_vec()),
            "etc/binary" => Ok(b"\xff".to_vec()),
            "etc/long" => Ok(vec![b'x'; 65_536]),
            "etc/ca.pem" => Ok(b"# mine\n-----BEGIN CERTIFICATE-----\n".to_vec()),
            _ => Err(std::io::Error::new(std::io::ErrorKind::NotFound, "no such file")),
        }
    };
    let with = |extra: &str| {
        let yaml = format!("kind: fogfun.mqtt.v1/egress\nspec: {{id: a/b, address: mqtts://b, {extra}}}\n");
        Specification::parse("etc/module.yaml", &yaml, &environment).unwrap().with_files(&read)
    };
    let specification = with("user: me, passwordFile: good, caFile: ca.pem").unwrap();
    let session = Arc::clone(&specification.at_brokers[0].config);
    assert_eq!(session.password, Some(Secret("hunter2".into())));
    assert_eq!(session.broker.tls.as_ref().unwrap().ca, Some(PathBuf::from("etc/ca.pem")));
    for (extra, message) in [
        ("passwordFile: empty", "`etc/empty` is empty"),
        ("passwordFile: binary", "`etc/binary`: line 1 is not UTF-8: save the file as UTF-8"),
        ("passwordFile: long", "`etc/long` is too long for a password: MQTT allows 65,535 bytes"),
        ("passwordFile: gone", "cannot read `etc/gone`: no such file"),
        ("caFile: good", "`etc/good` is not a PEM file"),
    ] {
        let errors = with(extra).unwrap_err();
        assert_eq!(errors.errors[0].message, message);
        assert_eq!((errors.errors[0].place.line, errors.errors.len()), (2, 1));
    }
}

#[test]
fn the_reference_shows_what_loads() {
    let reference = [
        include_str!("../../docs/reference/module-yaml.md"),
        include_str!("../../docs/reference/mqtt.md"),
        include_str!("../../docs/reference/home-assistant.md"),
        include_str!("../../docs/reference/listener.md"),
        include_str!("../../docs/reference/http.md"),
        include_str!("../../docs/reference/kafka.md"),
        include_str!("../../docs/reference/schedules.md"),
        include_str!("../../docs/reference/remote-functions.md"),
    ]
    .concat();
    let pages = [
        reference.as_str(),
        include_str!("../../docs/guide/rust-handlers.md"),
        include_str!("../../docs/guide/recipes.md"),
    ];
    let examples: Vec<&str> = pages
        .iter()
        .flat_map(|page| page.split("```yaml\n").skip(1))
        .filter_map(|rest| rest.split("```").next())
        .collect();
    assert!(!examples.is_empty());
    for example in examples {
        parse(example).unwrap_or_else(|errors| panic!("{example}\n{errors}"));
    }
    // The reference must list every key. The help for an unknown key enumerates them.
    let transport = |name: &str| {
        format!(
            "io.statefun.endpoints.v2/http\nspec: {{functions: a/*, urlPathTemplate: 'http://a', \
             transport: {{type: io.statefun.transports.v1/{name}, nothing-like-it: 1}}}}"
        )
    };
    let specs = super::kinds::kind_names().into_iter().map(|kind| {
        assert!(reference.contains(&format!("`{kind}`")), "the reference lacks {kind}");
        format!("{kind}\nspec: {{nothing-like-it: 1}}")
    });
    let specs: Vec<_> = specs.collect();
    let entity = "fogfun.mqtt.v1/egress\nspec: {topic: a, homeAssistant: {nothing-like-it: 1}}".to_owned();
    let parts = ["batch", "retry"]
        .map(|part| format!("io.statefun.endpoints.v2/http\nspec: {{{part}: {{nothing-like-it: 1}}}}"));
    for yaml in specs.iter().chain(&parts).chain([&entity]).chain(&[transport("async"), transport("okhttp")])
    {
        let reported = match parse(&format!("kind: {yaml}")) {
            Ok(module) => module.warnings[0].to_string(),
            Err(errors) => errors,
        };
        let help = reported.lines().find(|line| line.contains("help: there ")).unwrap();
        for key in help.split('`').skip(1).step_by(2) {
            assert!(reference.contains(&format!("`{key}`")), "{yaml} has {key}");
        }
    }
}

proptest! {
    #![proptest_config(crate::properties::seeded())]

    #[test]
    fn no_text_makes_the_reader_panic(text in "\\PC{0,80}", yaml in "[a&*<:{}\\[\\]\n\t \"'|>!#,~?%@`$-]{0,80}") {
        let _ = parse(&text);
        let _ = parse(&yaml);
    }

    #[test]
    fn no_change_of_a_good_file_makes_the_reader_panic(at in 0..FULL.len(), length in 0_usize..20, with in "[a:{}\\[\\]&*|>\"'\n\t -]{0,5}") {
        let mut text = FULL.to_owned();
        text.replace_range(at..(at + length).min(FULL.len()), &with);
        let _ = parse(&text);
    }
}

const METRICS: &str = "\
kind: fogfun.metrics.v1/mqtt
spec:
  address: mqtts://${BROKER}
  protocol: 3.1.1
  node: kitchen
  interval: 1 min
  clientId: watcher
  user: me
  passwordFile: secret
  caFile: /etc/ca.pem
  keepAlive: 40 s
";

#[test]
fn every_key_of_the_metrics_means_what_it_says() {
    let read = |path: &Path| match path.to_str().unwrap() {
        "etc/secret" => Ok(b"hunter2\n".to_vec()),
        "/etc/ca.pem" => Ok(b"-----BEGIN X-----\n".to_vec()),
        other => panic!("{other}"),
    };
    let specification = Specification::parse("etc/module.yaml", METRICS, &environment)
        .and_then(|specification| specification.with_board(&BoardProfile::default()))
        .and_then(|specification| specification.with_files(&read))
        .unwrap_or_else(|errors| panic!("{errors}"));
    let expected = MetricsConfig {
        broker: BrokerConfig {
            host: "broker.example".into(),
            port: 8883,
            protocol: Protocol::V311,
            tls: Some(TlsFiles { ca: Some("/etc/ca.pem".into()), client: None, key_password: None }),
            web_socket_path: None,
            alpn: None,
        },
        node: Some("kitchen".into()),
        client_id: Some("watcher".into()),
        user: Some("me".into()),
        password: Some(Secret("hunter2".into())),
        keep_alive: Duration::from_secs(40),
        interval: Duration::from_secs(60),
        root: MetricsRoot::Dollar,
    };
    assert_eq!(specification.metrics.as_deref(), Some(&expected));
}

#[test]
fn what_the_metrics_do_not_say_is_a_default() {
    let specification = parse("kind: fogfun.metrics.v1/mqtt\nspec: {address: mqtt://b}\n").unwrap();
    let metrics = specification.metrics.clone().unwrap();
    assert_eq!(
        (metrics.node.clone(), metrics.client_id.clone(), metrics.interval),
        (None, None, Duration::from_secs(10))
    );
    let slow = BoardProfile { invocation_max_ms: 60_000, ..BoardProfile::default() };
    let errors = specification.with_board(&slow).unwrap_err().to_string();
    assert!(errors.contains("a keep-alive of 30s is less than"), "{errors}");
}

#[test]
fn no_error_shows_a_password() {
    let environment = |name: &str| (name == "URL").then(|| "mqtt://me:hunter2@broker".to_owned());
    for line in [
        "password: hunter2",
        "password: 'hunter2', keepAliv: 1 s",
        "passwort: hunter2",
        "brokerSecret: hunter2",
        "address: mqtt://me:hunter2@broker",
        "address: me:hunter2@broker",
        "address: tcp://me:hunter2@broker",
        "address: ${URL}",
        "address: ${URL}:x",
        "keepAlive: ${URL}",
        "password: [hunter2",
        "password: |\n    hunter2\n",
    ] {
        let is_block = line.contains('\n');
        let fields = if is_block { format!("\n  {line}") } else { format!(" {{{line}, id: a/b}}") };
        let yaml = format!("kind: fogfun.mqtt.v1/egress\nspec:{fields}\n");
        let errors = Specification::parse("module.yaml", &yaml, &environment).unwrap_err().to_string();
        assert!(!errors.contains("hunter2"), "{line}: {errors}");
    }
    let endpoint = "kind: io.statefun.endpoints.v2/http\nspec: {functions: a/b, urlPathTemplate: \"http://me:hunter2@host/ x\"}\n";
    let errors = Specification::parse("module.yaml", endpoint, &environment).unwrap_err().to_string();
    assert!(!errors.contains("hunter2"), "{errors}");
}

#[test]
fn what_aliases_copy_counts_as_often_as_it_is_held() {
    let text = format!("a: &a '{}'\nb: [{}]\n", "x".repeat(200_000), "*a, ".repeat(9_000));
    let nested = format!("a: {}{}\n", "&a [".repeat(30), "x, ".repeat(90_000) + &"]".repeat(30));
    for yaml in [text, nested] {
        let taken = allocation_counter::measure(|| {
            let errors = parse(&yaml).unwrap_err();
            assert!(errors.contains("with its aliases expanded"), "{errors:.200}");
        });
        assert!(taken.bytes_max < 64 << 20, "{} MiB", taken.bytes_max >> 20);
    }
}

#[test]
fn dead_letters_are_dropped_or_waited_for_as_the_module_says() {
    let of = |text: &str| parse(&format!("{METRICS}{text}")).unwrap().when_full;
    assert_eq!(of(""), DeadLetterOverflowPolicy::Drop);
    assert_eq!(
        of("---\nkind: fogfun.dead-letters.v1/policy\nspec: {whenFull: wait}\n"),
        DeadLetterOverflowPolicy::Wait
    );
}
