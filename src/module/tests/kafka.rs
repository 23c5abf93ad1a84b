//! What the readers of Kafka's documents accept and refuse.

use fogfun_kafka::config::*;
use fogfun_kafka::reader::*;

use crate::Specification;

fn parse(yaml: &str) -> Result<Specification, String> {
    Specification::parse("m", yaml, &|_| None).map_err(|errors| errors.to_string())
}

fn ingress(more: &str) -> String {
    format!(
        "kind: {INGRESS}\nspec:\n  id: a/in\n  address: k:9092\n  topics: [{{topic: t, valueType: a/v}}]\n{more}"
    )
}

fn with(properties: &[&str]) -> String {
    ingress(&format!("  properties:\n    - {}\n", properties.join("\n    - ")))
}

fn warnings(module: &Specification) -> String {
    module.warnings.iter().map(ToString::to_string).collect()
}

fn settings(module: &Specification) -> IngressConfig {
    let Role::Ingress(ingress) = &module.connectors_of_kind::<KafkaConfig>()[0].1.role else {
        panic!("an ingress")
    };
    ingress.clone()
}

#[test]
fn all_five_start_positions_are_read() {
    for (position, expected) in [
        ("{type: earliest}", StartPosition::Time(EARLIEST)),
        ("{type: latest}", StartPosition::Time(LATEST)),
        ("{type: group-offsets}", StartPosition::Offsets(Vec::new())),
        ("{type: specific-offsets, offsets: [t/2: 91]}", StartPosition::Offsets(vec![("t".into(), 2, 91)])),
        ("{type: date, date: 2020-02-01 04:15:00.00 Z}", StartPosition::Time(1_580_530_500_000)),
        ("{type: date, date: 2024-03-01 00:00:00.250 -0130}", StartPosition::Time(1_709_256_600_250)),
    ] {
        let module =
            parse(&ingress(&format!("  consumerGroupId: g\n  startupPosition: {position}\n"))).unwrap();
        assert_eq!((&settings(&module).start, &warnings(&module)[..]), (&expected, ""));
    }
    assert_eq!(settings(&parse(&ingress("")).unwrap()).start, StartPosition::Time(LATEST));
}

#[test]
fn javas_properties_set_up_tls_and_a_login_without_showing_the_password() {
    let module = parse(&with(&[
        "security.protocol: SASL_SSL",
        "sasl.mechanism: SCRAM-SHA-512",
        r#"sasl.jaas.config: x.ScramLoginModule required username='password=' password = "hunter\"2";"#,
        "ssl.truststore.type: PEM",
        "ssl.truststore.location: ca.pem",
        "group.id: g",
        "auto.offset.reset: EARLIEST",
    ]))
    .unwrap();
    let cluster = &module.connectors_of_kind::<KafkaConfig>()[0].1.cluster;
    let login = cluster.login.as_ref().unwrap();
    assert_eq!((login.mechanism, &login.user[..]), (SaslMechanism::ScramSha512, "password="));
    assert_eq!(login.password.as_ref().unwrap().0, "hunter\"2");
    assert_eq!(cluster.tls.as_ref().unwrap().ca, Some("ca.pem".into()));
    assert_eq!((settings(&module).group.as_deref(), settings(&module).reset), (Some("g"), EARLIEST));
    let shown = warnings(&module) + &format!("{:?}", module.connectors_of_kind::<KafkaConfig>());
    assert!(shown.contains("a password is written") && !shown.contains("hunter"), "{shown}");
}

#[test]
fn what_cannot_work_is_refused_by_name() {
    const SASL: &str = "security.protocol: SASL_SSL";
    for (properties, expected) in [
        (&[SASL, "sasl.mechanism: GSSAPI"][..], "Kerberos is not supported"),
        (&[SASL, "sasl.jaas.config: com.sun.security.auth.module.Krb5LoginModule required;"], "Kerberos"),
        (&[SASL, "sasl.mechanism: OAUTHBEARER"], "OAuth is not supported"),
        (&[SASL, "sasl.mechanism: AWS_MSK_IAM"], "AWS IAM is not supported"),
        (&[SASL], "needs both a user and a password"),
        (&["security.protocol: SSL", "ssl.truststore.location: t.jks"], "a truststore of type JKS"),
        (&["security.protocol: SSL", "ssl.keystore.location: k", "ssl.keystore.type: PKCS12"], "type PKCS12"),
        (&["security.protocol: SSL", "ssl.endpoint.identification.algorithm: ''"], "always checks"),
        (&["partitioner.class: x.Y"], "`partitioner.class` is not supported"),
    ] {
        let errors = parse(&with(properties)).unwrap_err();
        assert!(errors.contains(expected), "{errors}");
    }
}

#[test]
fn what_statefun_ignores_is_a_warning_with_a_hint() {
    let module =
        parse(&ingress("  targets: [a/f]\n  consumerGroupID: g\n  properties: [foo: bar]\n")).unwrap();
    let text = warnings(&module);
    for expected in
        ["it belongs in an entry of an ingress's `topics`", "`consumerGroupId`?", "`foo` has no effect"]
    {
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn a_mistake_in_a_topics_entry_gets_a_hint_that_works() {
    let entry = |keys: &str| parse(&ingress("").replace("a/v}", &format!("a/v, {keys}}}")));
    let errors = entry("target: [a/f]").unwrap_err();
    assert!(errors.contains("did you mean `targets`?"), "{errors}");
    let text = warnings(&entry("targets: [a/f], id: /name").unwrap());
    assert!(text.contains("The record's key is the id of the target function"), "{text}");
}

#[test]
fn the_old_form_loads_and_an_ingress_may_have_the_id_of_an_egress() {
    let module = parse(
        "
version: '3.0'
module:
  meta: {type: remote}
  spec:
    ingresses:
      - ingress:
          meta: {type: io.statefun.kafka/ingress, id: a/b}
          spec: {address: 'PLAINTEXT://k:1, [::1]:2', topics: [{topic: t, valueType: a/v, targets: [a/f]}]}
    egresses:
      - egress:
          meta: {type: io.statefun.kafka/egress, id: a/b}
          spec: {address: 'k:1', deliverySemantic: {type: exactly-once, transactionTimeoutMillis: 100000}}
",
    )
    .unwrap();
    let all: Vec<_> = module.connectors().iter().map(|it| format!("{} {}", it.name(), it.place())).collect();
    assert_eq!(all, ["a/b-in k:1,[::1]:2", "a/b k:1"]);
}

#[test]
fn boards_compare_only_the_connectors_that_have_brokers() {
    let http = "kind: fogfun.http.v1/ingress\nspec: {id: a/http, port: 1}";
    let mqtt = "kind: fogfun.mqtt.v1/egress\nspec: {id: a/out, address: 'mqtt://m', topic: t, format: raw}";
    let module = parse(&[http, &ingress(""), mqtt].join("\n---\n")).unwrap();
    let positions =
        [0, 1, 2].map(|index| module.brokered_position(fogfun_core::connector::io::ConnectorIndex(index)));
    assert_eq!((module.brokered_count(), positions), (2, [Some(0), None, Some(1)]));
}

#[test]
fn only_ingresses_with_different_topics_share_a_stored_id() {
    let second = ingress("  storedAs: a/in").replace("id: a/in", "id: a/second");
    let beside = |first: &str, second: &str| parse(&format!("{first}\n---\n{second}"));
    for first in [ingress(""), format!("kind: {EGRESS}\nspec: {{id: a/in, address: 'k:1'}}")] {
        assert!(beside(&first, &second).unwrap_err().contains("`a/in` stores its data under `a/in` too"));
    }
    assert_eq!(warnings(&beside(&ingress(""), &second.replace("topic: t", "topic: u")).unwrap()), "");
    let ignoring = parse(&second.replace("topic: t", "topic: t, ignoreOffsetsOf: [a/in]")).unwrap();
    assert!(warnings(&ignoring).contains("has no effect: `a/second` uses those offsets of `t`"));
}

#[test]
fn skip_to_takes_an_offset_for_each_partition() {
    let with = |value: &str| parse(&ingress("").replace("topic: t", &format!("topic: t, skipTo: {value}")));
    let module = with("{partition-0: 2, partition-3: 91}").unwrap();
    assert_eq!(settings(&module).topics[0].skip_to, [(0, 2), (3, 91)]);
    assert!(with("{t/0: 2}").unwrap_err().contains("like `partition-0`"));
}
