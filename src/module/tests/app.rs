//! How the wiring of a Python application joins its module.

use super::parse;
use crate::{PythonApp, Specification, UserDocumentFacts};

const WIRING: &str = "\
kind: fogfun.mqtt.v1/ingress  # app.py:3
spec:
  id: home/mqtt
  topics:
    - {topic: 'door/{id}', format: text, targets: [home/door], method: moved}  # app.py:10
    - {topic: 'bell/{id}', format: text, targets: [home/door], method: rang}  # bell.py:4
";

fn joined(own: &str, wiring: &str) -> Result<Specification, String> {
    let module = format!("{own}\n---\n{}", PythonApp::document("app.py"));
    let whole = UserDocumentFacts::from_text(&module).join(&module, wiring);
    assert!(PythonApp::named_in(&whole).is_none());
    parse(&whole)
}

#[test]
fn the_broker_is_that_of_the_module_or_its_listener_or_the_variable() {
    for (own, place) in [
        ("kind: fogfun.mqtt.v1/broker\nspec: {address: 'mqtt://attic'}", "attic:1883"),
        ("kind: fogfun.mqtt.v1/listener\nspec: {}", "listener"),
        ("kind: fogfun.mqtt.v1/broker\nspec: {name: hub, address: 'mqtt://hub'}", "broker.example:1883"),
        ("", "broker.example:1883"),
    ] {
        assert_eq!(joined(own, WIRING).unwrap().mqtt().next().unwrap().broker.place(), place);
    }
}

#[test]
fn a_document_of_the_module_adds_keys_but_replaces_no_topics() {
    let with =
        |keys| joined(&format!("kind: fogfun.mqtt.v1/ingress\nspec: {{id: home/mqtt, {keys}}}"), WIRING);
    let module = with("clientId: mine").unwrap();
    let [ingress] = &module.at_brokers[..] else { panic!("one ingress") };
    assert_eq!((ingress.client_id.as_str(), ingress.subscriptions().len()), ("mine", 2));
    let error = with("topics: [{topic: a, format: text}]").unwrap_err();
    assert!(error.starts_with("module.yaml:2:23: `topics` is already set by line 3 of app.py"), "{error}");
}

#[test]
fn an_error_in_the_wiring_names_the_lines_of_python() {
    let older = "kind: fogfun.mqtt.v1/broker\nspec: {address: 'mqtt://attic', protocol: 3.1.1}";
    let error = joined(older, &WIRING.replace("bell/{id}", "{id}/bell")).unwrap_err();
    let expected = "bell.py:4: `{id}/bell` overlaps `door/{id}` in line 10 of app.py\n  help: ";
    assert!(error.starts_with(expected), "{error}");
}

#[test]
fn advice_for_a_schedule_is_in_the_language_of_its_file() {
    for (file, keys, advice) in [
        ("app.py", "at: sunset,", "`App(…, latitude=52.52, longitude=13.40)`"),
        ("src/main.rs", "at: sunset,", "`App::new(…).position(52.52, 13.40)`"),
        ("app.py", "", "`every=30`"),
        ("src/main.rs", "", r#"`every = "30 s"`"#),
    ] {
        let wiring = format!(
            "kind: fogfun.schedule.v1/ingress  # {file}:3\nspec:\n  id: home/schedules\n  schedules:\n    \
             - {{{keys} targets: [home/door], id: a}}  # {file}:10\n"
        );
        let error = joined("", &wiring).unwrap_err();
        assert!(error.contains(advice), "{error}");
    }
}

#[test]
fn an_output_to_a_topic_refuses_an_argument_for_a_url_by_its_name() {
    let egress = "kind: fogfun.mqtt.v1/egress  # app.py:5\nspec:\n  id: home/pump\n  requestsMax: 2\n";
    let error = joined("", &format!("{WIRING}---\n{egress}")).unwrap_err();
    let expected = "app.py:5: `requests_max` is only for an output to a URL\n  \
                    help: remove it, because this output publishes to an MQTT topic";
    assert_eq!(error, expected);
}

#[test]
fn a_wrong_word_in_the_wiring_is_reported_with_its_argument() {
    let error = joined("", &WIRING.replace("method: moved", "method: moved, retained: false")).unwrap_err();
    let expected = "app.py:10: expected `taken` or `ignored` for `retained`, found `false`";
    assert!(error.starts_with(expected), "{error}");
}

#[test]
fn a_broker_without_an_address_is_reported_only_at_its_document() {
    for (spec, message) in [("{adress: x}", "unknown key `adress`"), ("{user: a}", "is missing `address`")] {
        let error = joined(&format!("kind: fogfun.mqtt.v1/broker\nspec: {spec}"), WIRING).unwrap_err();
        assert!(error.contains(message) && !error.contains("app.py"), "{error}");
    }
}
