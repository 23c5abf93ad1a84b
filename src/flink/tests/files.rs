//! The files for Flink.

use super::*;
use crate::flink::files::{MODULE, files, offset_in};

fn written(application: &Application) -> Vec<(&'static str, String)> {
    let read = |_: &std::path::Path| Ok("a \"secret\"\n".to_owned());
    files(&application.deployment().unwrap(), "http://functions:8000/", -7, &read).unwrap()
}

#[test]
fn m2_flink_reads_only_committed_parcels_and_writes_in_transactions() {
    let [(MODULE, module), (_, settings), (_, compose), (_, topics)] = &written(&application(""))[..] else {
        panic!()
    };
    for line in [
        "functions: \"far/*\"\n  urlPathTemplate: \"http://functions:8000/namespaces-",
        "autoOffsetResetPosition: earliest",
        "functions: \"fogfun/*\"",
        "- isolation.level: read_committed",
        "startupPosition: {type: earliest}",
        "{topic: \"home.in\", valueType: fogfun.types/parcel, targets: [fogfun/door]}",
        "deliverySemantic: {type: exactly-once",
    ] {
        assert!(module.contains(line), "{line} is not in {module}");
    }
    assert_eq!(offset_in(module), Some(-7));
    assert!(
        settings.contains("\nexecution.checkpointing.interval: 1s\n") && compose.starts_with("# UNTESTED")
    );
    assert!(topics.contains("'home.in home.out'") && topics.contains("'kafka:9092'"));
}

#[test]
fn flink_logs_in_as_the_node_does() {
    let flink = FLINK.replace("name: home,", "name: home, user: fog, passwordFile: secret,");
    let module = &written(&link(functions(), &format!("{KAFKA}{flink}")))[0].1;
    assert!(module.contains(r#"username=\"fog\" password=\"a \\\"secret\\\"\";""#), "{module}");
}

#[test]
fn without_a_node_the_module_has_the_applications_topics() {
    let all = written(&link(functions(), KAFKA));
    assert!(all[0].1.contains("{topic: \"far\", valueType: fogfun.topics/far, targets: [\"far/counter\"]}"));
    assert!(all[3].1.contains("'in far out test-in.dead-letters'"));
}

#[test]
fn the_document_is_checked() {
    for (yaml, expected) in [
        (FLINK.replace("home", "Home"), "small letters"),
        (FLINK.replace("http://functions:8000", "functions"), "http://"),
        (format!("{FLINK}{FLINK}"), "declared twice"),
        (
            format!(
                "{FLINK}---\nkind: io.statefun.kafka.v1/egress\nspec: {{id: fogfun/flink, address: 'k:1'}}"
            ),
            "fogfun",
        ),
    ] {
        let errors = Specification::parse("module.yaml", &format!("{KAFKA}{yaml}"), &|_| None).unwrap_err();
        assert!(errors.to_string().contains(expected), "{errors}");
    }
    assert_eq!(application("").egress(&crate::connector::moving::GATEWAY), None);
}
