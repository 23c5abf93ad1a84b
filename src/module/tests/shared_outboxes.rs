//! Which egresses use the sessions that the outputs and the fields of objects share.

use fogfun_core::state::key::Direction;

use super::parse;
use crate::Specification;

const MODULE: &str = "
kind: fogfun.mqtt.v1/broker
spec: {address: 'mqtt://attic', user: home}
---
kind: fogfun.mqtt.v1/broker
spec: {name: hub, address: 'mqtt://attic'}
---
kind: fogfun.mqtt.v1/ingress
spec: {id: home/mqtt, topics: [{topic: 'in/{id}', format: text, targets: [home/a]}]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: home/lamp, source: output, sourceTopic: 'lamp/room-{room}/set'}
---
kind: fogfun.mqtt.v1/egress
spec: {id: home/level, source: field, topic: 'level/{caller.id}', format: text}
";

/// The owners of the sessions of the output and the field.
fn owners(module: &Specification) -> Vec<&str> {
    let egresses = module.mqtt().filter(|session| session.is_egress());
    egresses.map(|egress| egress.owner().map_or("own", |owner| owner.name())).collect()
}

#[test]
fn outputs_share_one_session_and_fields_another_unless_their_settings_need_their_own() {
    for (before, after, expected) in [
        ("user: home", "user: home, oneSession: false", ["own", "own"]),
        ("user: home", "user: home, oneSession: true", ["mqtt", "mqtt"]),
        ("user: home", "user: home, protocol: 3.1.1", ["outputs", "own"]),
        ("'mqtt://attic', user: home", "listener", ["own", "own"]),
        ("id: home/mqtt", "id: home/mqtt, clientId: mine", ["own", "own"]),
        ("source: output", "source: output, qos: 1, giveUpAfter: 1 h", ["outputs", "fields"]),
        ("source: output", "source: output, rate: 1/s", ["own", "fields"]),
        ("source: output", "source: output, user: other", ["own", "fields"]),
        ("source: output", "source: output, clientId: mine", ["own", "fields"]),
        ("source: output", "source: output, keepAlive: 1 min", ["own", "fields"]),
        ("source: output", "source: output, broker: hub", ["own", "fields"]),
        ("source: output", "source: output, address: 'mqtt://attic'", ["own", "fields"]),
        ("'lamp/room-{room}/set'", "'level/{room}', rate: 1/s", ["own", "fields"]),
        ("source: field, ", "", ["outputs", "own"]),
        ("level/{caller.id}", "lamp/{caller.id}/set", ["outputs", "outputs"]),
        ("level/{caller.id}", "lamp/room-hall/set", ["outputs", "outputs"]),
        ("level/{caller.id}", "lamp/floor-{caller.id}/set", ["outputs", "fields"]),
        ("level/{caller.id}", "lamp/room-hall/{caller.id}", ["outputs", "fields"]),
        ("level/{caller.id}", "lamp/{caller.id}-east/set", ["outputs", "fields"]),
        ("level/{caller.id}", "lamp/{caller.id}", ["outputs", "fields"]),
    ] {
        assert_eq!(owners(&parse(&MODULE.replace(before, after)).unwrap()), expected, "{after}");
    }
}

#[test]
fn the_shared_outboxes_log_in_as_the_broker_says_and_are_no_egresses() {
    let module = parse(MODULE).unwrap();
    let ids: Vec<_> = module.sessions().map(|session| session.client_id.as_str()).collect();
    assert_eq!(ids, ["", "-outputs", "-fields"].map(|part| format!("fogfun-home-mqtt{part}-{{identity}}")));
    assert!(module.sessions().all(|session| session.user.as_deref() == Some("home")));
    assert_eq!(module.named(Direction::Out).len(), 2);
    assert_eq!(module.brokered_count(), 3, "an older board compares this number");
}

#[test]
fn nine_hundred_fields_need_one_connection() {
    let field = |number| {
        let spec =
            format!("id: home/f{number}, source: field, topic: 'lamp/{{caller.id}}/f{number}', format: text");
        format!("---\nkind: fogfun.mqtt.v1/egress\nspec: {{{spec}}}\n")
    };
    let yaml = MODULE.to_owned() + &(0..900).map(field).collect::<String>();
    assert_eq!(parse(&yaml).unwrap().sessions().count(), 3);
}

fn warnings(yaml: &str) -> String {
    parse(yaml).unwrap().warnings.iter().map(ToString::to_string).collect()
}

#[test]
fn results_with_qos_2_over_mqtt_311_cause_one_warning_about_the_brokers_window() {
    let count = |yaml: &str| warnings(yaml).matches("`max_inflight_messages` is below 20").count();
    let older = MODULE.replace("user: home", "user: home, protocol: 3.1.1");

    assert_eq!(count(&older), 1);
    assert_eq!(count(&older.replace("source: ", "qos: 1, source: ")), 0);
    assert_eq!(count(MODULE), 0);
}

#[test]
fn give_up_after_causes_a_warning_only_for_retained_results_at_the_listener() {
    let at_broker = MODULE.replace("source: output", "source: output, giveUpAfter: 5 s");
    let at_listener = at_broker.replace("'mqtt://attic', user: home", "listener");

    let retained = at_listener.replace("giveUpAfter", "retain: true, giveUpAfter");
    assert!(warnings(&retained).contains("`giveUpAfter` has no effect at the listener"));
    assert!(!warnings(&at_listener).contains("giveUpAfter"));
    assert!(!warnings(&at_broker).contains("giveUpAfter"));
}
