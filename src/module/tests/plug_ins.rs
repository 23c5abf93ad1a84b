//! Kinds and transports that only a Java plug-in defines, as opposed to misspelt ones.

use super::ignored_keys::{LEGACY, V2, endpoint};
use super::parse;

#[test]
fn a_name_that_only_a_plug_in_defines_is_explained() {
    for yaml in [
        "kind: io.statefun_tasks.v1/pipeline\nspec: {}".to_owned(),
        "kind: io.statefun.rabbitmq.v1/ingress\nspec: {}".to_owned(),
        "kind: com.example.kafka.v1/ingress\nspec: {}".to_owned(),
        endpoint(V2, "transport: {type: io.statefun.transports.v1/grpc}"),
        LEGACY.replace("io.statefun.kafka/egress", "io.statefun.pulsar/egress"),
        LEGACY.replace("kind: http", "kind: com.example/endpoint"),
    ] {
        let errors = parse(&yaml).unwrap_err();
        assert!(errors.contains("Java plug-in") && !errors.contains("did you mean"), "{errors}");
    }
}

#[test]
fn a_misspelt_kind_and_one_in_fogfuns_namespace_are_not_taken_for_plug_ins() {
    for (kind, help) in [
        ("io.statefun.kafka/ingress", "did you mean `io.statefun.kafka.v1/ingress`?"),
        ("io.statefun.kafak.v1/egress", "did you mean `io.statefun.kafka.v1/egress`?"),
        ("io.statefun.endpoint.v2/http", "did you mean `io.statefun.endpoints.v2/http`?"),
        ("fogfn.mqtt.v1/ingress", "did you mean `fogfun.mqtt.v1/ingress`?"),
        ("fogfun.zigbee.v7/coordinator", "there are `fogfun.mqtt.v1/ingress`"),
    ] {
        let errors = parse(&format!("kind: {kind}\nspec: {{}}")).unwrap_err();
        assert!(errors.contains(help) && !errors.contains("plug-in"), "{errors}");
    }
}
