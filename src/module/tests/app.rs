//! How the wiring of a Python application joins its module.

use super::parse;
use crate::{App, OwnDocuments, Specification};

const WIRING: &str = "\
kind: fogfun.mqtt.v1/ingress  # app.py:3
spec:
  id: home/mqtt
  topics:
    - {topic: 'door/{id}', format: text, targets: [home/door], method: moved}  # app.py:10
    - {topic: 'bell/{id}', format: text, targets: [home/door], method: rang}  # bell.py:4
";

fn joined(own: &str, wiring: &str) -> Result<Specification, String> {
    let module = format!("{own}\n---\n{}", App::document("app.py"));
    let whole = OwnDocuments::of(&module).join(&module, wiring);
    assert!(App::named_in(&whole).is_none());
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
