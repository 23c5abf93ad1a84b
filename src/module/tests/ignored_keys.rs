//! Keys that Stateful Functions ignores: warnings in its kinds, and errors in what FogFun adds.

use super::parse;
use crate::{Application, Module, Specification, translate};

const V1: &str = "kind: io.statefun.endpoints.v1/http";
pub(super) const V2: &str = "kind: io.statefun.endpoints.v2/http";
const OKHTTP: &str = "type: io.statefun.transports.v1/okhttp";

pub(super) const LEGACY: &str = "\
version: '3.0'
module:
  meta: {type: remote}
  spec:
    endpoints:
      - endpoint:
          meta: {kind: http}
          spec: {functions: a/*, urlPathTemplate: 'http://a'}
    egresses:
      - egress:
          meta: {type: io.statefun.kafka/egress, id: a/out}
          spec: {address: 'k:1'}
    ingresses:
      - ingress:
          meta: {type: io.statefun.kafka/ingress, id: a/in}
          spec: {address: 'k:2', topics: [{topic: t, valueType: a/v, targets: [a/f]}]}
";

pub(super) fn endpoint(kind: &str, line: &str) -> String {
    format!("{kind}\nspec:\n  functions: a/*\n  urlPathTemplate: http://a\n  {line}\n")
}

fn load(yaml: &str) -> Specification {
    parse(yaml).unwrap_or_else(|errors| panic!("{yaml}\n{errors}"))
}

/// Loads a module whose only warning says that `key` is ignored.
fn load_ignoring(yaml: &str, key: &str, help: &str) -> Specification {
    let module = load(yaml);
    let [warning] = &module.warnings[..] else { panic!("{yaml}\n{:?}", module.warnings) };
    assert!(warning.message.contains(&format!("`{key}`")), "{warning}");
    assert!(warning.message.contains("is ignored"), "{warning}");
    assert!(warning.to_string().split_once("help: ").unwrap().1.contains(help), "{warning}");
    module
}

#[test]
fn an_unknown_key_of_an_endpoint_is_a_warning_that_names_its_place() {
    for (kind, line, key, help) in [
        (V2, "transport: {maxNumBatchRequests: 20}", "maxNumBatchRequests", "directly under `spec`"),
        (V2, "timeouts: {call: 30 s}", "timeouts", "under `transport`"),
        (V2, "timeout: 30s", "timeout", "`call`"),
        (V2, "pool_size: 3", "pool_size", "under `transport`"),
        (V2, "maxNumBatchRequest: 3", "maxNumBatchRequest", "did you mean `maxNumBatchRequests`?"),
        (V2, "transport: {timeouts: {cal: 1 s}}", "cal", "did you mean `call`?"),
        (V2, "transport: {read: 1 s}", "read", "under `timeouts`"),
        (V2, &format!("transport: {{{OKHTTP}, call: 1 s}}"), "call", "under `timeouts`"),
        (V2, "a.b: 1", "a.b", "there are `functions`"),
        (V1, "transport: {call: 1 s}", "transport", "io.statefun.endpoints.v2/http"),
        (V1, "call: 1 s", "call", "under `timeouts`"),
        (V1, "timeouts: {maxNumBatchRequests: 3}", "maxNumBatchRequests", "directly under `spec`"),
    ] {
        load_ignoring(&endpoint(kind, line), key, help);
    }
}

#[test]
fn an_ignored_key_changes_no_setting() {
    let sizes = "pool_size: 3, payload_max_bytes: 2000";
    for (kind, with, without) in [
        (V1, format!("transport: {{{sizes}}}"), String::new()),
        (V2, format!("transport: {{{OKHTTP}, {sizes}}}"), format!("transport: {{{OKHTTP}}}")),
        (V2, "timeouts: {call: 1 s}".to_owned(), String::new()),
    ] {
        let settings = |line: &str| {
            let yaml = endpoint(kind, line).replace("urlPathTemplate: http://a", "program: a");
            let mut module = load(&yaml);
            module.allow_breakpoints();
            module.endpoints.remove(0).config
        };
        assert_eq!(settings(&with), settings(&without), "{with}");
    }
}

#[test]
fn what_fogfun_adds_stays_strict() {
    for yaml in [
        endpoint(V2, "retry: {other: 1}"),
        endpoint(V2, "batch: {other: 1}"),
        endpoint(V2, "headers: [{name: a, value: b, other: 1}]"),
        "kind: fogfun.http.v1/ingress\nspec: {id: a/b, port: 1}\nother: 1".to_owned(),
    ] {
        let errors = parse(&yaml).unwrap_err();
        assert!(errors.contains("unknown key `other`") && !errors.contains("ignored"), "{errors}");
    }
}

#[test]
fn an_unknown_key_beside_one_of_statefuns_kinds_is_a_warning() {
    let yaml = endpoint(V2, "");
    load_ignoring(&format!("{yaml}metadata: {{name: a}}"), "metadata", "`kind` and `spec`");
    load_ignoring(&format!("{yaml}transport: {{call: 1 s}}"), "transport", "under `spec`");
}

#[test]
fn what_the_playground_ignores_is_a_warning() {
    let ingress = "kind: io.statefun.playground.v1/ingress\nspec: {port: 1, topics: [a]}";
    load_ignoring(ingress, "topics", "egress");
    let egress = "kind: io.statefun.playground.v1/egress\nspec: {port: 1, topics: [a]}";
    load_ignoring(&egress.replace("port", "id: a/b, port"), "id", "fixed");
    load_ignoring(&egress.replace("[a]", "[a, a]"), "a", "remove");
}

#[test]
fn topics_of_a_kafka_egress_are_ignored_also_in_a_translation() {
    let egress = "kind: io.statefun.kafka.v1/egress\nspec: {id: a/out, address: 'k:1', topics: [results]}";
    let ingress = "kind: io.statefun.playground.v1/ingress\nspec: {port: 1}";
    let yaml = [egress, ingress, &endpoint(V2, "")].join("\n---\n");
    let translated = translate("m", &yaml).unwrap();
    assert!(!translated.contains("results"), "{translated}");
    for module in [load(&translated), load_ignoring(&yaml, "topics", "each record")] {
        Application::link(Module::new(), module).unwrap_or_else(|errors| panic!("{errors}"));
    }
}

#[test]
fn an_unknown_key_at_any_level_of_a_legacy_module_is_a_warning() {
    for (before, added) in [
        ("module:", "other: 1\n"),
        ("meta: {type: remote}", "other: 1\n  "),
        ("type: remote", "other: 1, "),
        ("endpoints:", "other: 1\n    "),
        ("endpoint:", "other: 1\n        "),
        ("meta: {kind: http}", "other: 1\n          "),
        ("kind: http", "other: 1, "),
        ("functions:", "other: 1, "),
        ("id: a/out", "other: 1, "),
    ] {
        let yaml = LEGACY.replace(before, &format!("{added}{before}"));
        load_ignoring(&yaml, "other", "there ");
        let translated = translate("m", &yaml).unwrap();
        assert!(translated.contains("other"), "{translated}");
        load(&translated);
    }
}

#[test]
fn a_legacy_module_ignores_the_id_in_spec_and_a_type_url_beside_a_value_type() {
    let module = load_ignoring(&LEGACY.replace("address: 'k:1'", "id: a/x, address: 'k:1'"), "id", "`a/out`");
    assert_eq!(module.connectors()[1].name().as_str(), "a/out");
    load_ignoring(&LEGACY.replace("valueType", "typeUrl: a/x, valueType"), "typeUrl", "`valueType`");
}

#[test]
fn a_legacy_module_may_name_the_later_kinds() {
    let yaml = LEGACY.replace("kind: http", V2).replace("kafka/", "kafka.v1/").replace("remote", "REMOTE");
    let module = load(&yaml.replace("functions:", "transport: {call: 7 s}, functions:"));
    assert_eq!(module.endpoints[0].transport.call.as_secs(), 7);
    assert_eq!(module.connectors().len(), 2);
}
