//! The option `--listener`, and the stack's Mosquitto when its board is new or missing.

use fogfun_core::admin::{ConnectionStatus, ConnectorStatus, Status, WorkerStatus};

use super::*;
use crate::cli::commands::deploy::application::listener;
use crate::cli::commands::deploy::application::users::UserList;
use crate::cli::commands::deploy::application::values::StoredSettings;
use crate::cli::commands::deploy::rollout::devices;
use crate::cli::commands::deploy::rollout::old_broker::{QueueProgress, QueueWatch};
use crate::cli::commands::deploy::swarm::admission::is_subscribed;

#[test]
fn the_fridge_moves_to_a_listener_with_users_and_access_list() {
    let fridge = include_str!("../../../../../examples/fridge/module.yaml");
    for text in [fridge.to_owned(), fridge.replace('\n', "\r\n"), fridge.trim_end().to_owned()] {
        let text = listener::rewrite(&text, Some("access.acl"));
        let module = Specification::parse("module.yaml", &text, &|_| None).unwrap();
        assert_eq!((module.at_brokers.len(), module.at_listener.len()), (0, 3));
        assert!(listener::is_added(&text));

        let added = listener::read(&text, &|_| None).unwrap();
        assert!(!added.is_loopback());
        assert_eq!(added.users_file, Some("devices-users".into()));
        assert_eq!(added.access_file, Some("access.acl".into()));
    }
}

#[test]
fn only_mqtt_addresses_with_exactly_that_variable_are_replaced() {
    for (kind, spec, replaced) in [
        (
            "mqtt.v1/broker",
            "{address: 'mqtt://${BROKER}:1884', user: ä}",
            Some("{address: 'listener', user: ä}"),
        ),
        ("mqtt.v1/egress", "\n  address: ${BROKER} # ${BROKER}", Some("\n  address: listener # ${BROKER}")),
        ("metrics.v1/mqtt", "\n  address:\n    \"${BROKER:-a}\"", Some("\n  address:\n    \"listener\"")),
        ("mqtt.v1/broker", "{address: 'mqtt://${BROKER}', name: hub}", None),
        ("mqtt.v1/egress", "{address: 'mqtt://${BROKER_CLOUD}'}", None),
        ("kafka.v1/egress", "{address: '${BROKER}:9092'}", None),
    ] {
        let document = |spec| format!("# mqtt://${{BROKER}}:1884\nkind: fogfun.{kind}\nspec: {spec}\n");
        let text = listener::rewrite(&document(spec), None);
        assert!(text.starts_with(&document(replaced.unwrap_or(spec))), "{text}");
    }
}

#[test]
fn a_cloud_broker_never_gets_the_password_of_the_stack() {
    let line = "  address: mqtt://${BROKER_CLOUD}\n";
    assert_eq!(with_login(line), line);
}

#[test]
fn a_modules_own_listener_keeps_its_users_and_port() {
    let own = "kind: fogfun.mqtt.v1/listener\nspec: {address: 0.0.0.0, port: 1900, usersFile: users}";
    let text = listener::rewrite(own, Some("access.acl"));
    assert!(listener::is_rewritten(&text) && !listener::is_added(&text));
    let kept = listener::read(&text, &|_| None).unwrap();
    assert_eq!((kept.port, kept.users_file), (1900, Some("users".into())));
}

#[test]
fn only_a_changed_password_changes_the_list() {
    let first = UserList::default().with_password("devices", "one").unwrap();
    assert_eq!(first.clone().with_password("devices", "one").unwrap(), first);
    let second = first.clone().with_password("devices", "two").unwrap();
    assert_ne!(second, first);
    assert_eq!(second.names(), ["devices"]);
}

fn status_with(session: ConnectorStatus) -> Status {
    let mut worker = WorkerStatus::default();
    worker.connectors.push(session);
    Status { workers: vec![worker], ..Status::default() }
}

fn connected() -> ConnectorStatus {
    let connection = ConnectionStatus::Connected;
    ConnectorStatus {
        broker: "a:1883".to_owned(),
        connection,
        intake_open: true,
        ..ConnectorStatus::default()
    }
}

#[test]
fn the_old_queue_is_read_when_the_node_accepts_records_and_few_arrive() {
    let end_of = |session_at: fn(u64) -> ConnectorStatus| {
        let mut watch = QueueWatch::default();
        let poll = |at| (at, watch.handle_poll(Some(&status_with(session_at(at))), &["a:1883".to_owned()]));
        (1..1_000).map(poll).find(|(_, progress)| *progress != QueueProgress::Reading)
    };
    let backlog = |at: u64| ConnectorStatus { received: 500 * at.min(20) + 10 * at, ..connected() };
    assert_eq!(end_of(backlog), Some((23, QueueProgress::Read)));
    let busy = |at| ConnectorStatus { received: 800 * at, ..connected() };
    assert_eq!(end_of(busy), Some((200, QueueProgress::Read)));
    let overloaded = |at| ConnectorStatus { intake_open: at % 3 > 0, ..connected() };
    assert_eq!(end_of(overloaded), None);
    let dead = |_| ConnectorStatus { connection: ConnectionStatus::default(), ..connected() };
    assert_eq!(end_of(dead), Some((35, QueueProgress::Unreachable)));
}

#[test]
fn only_a_broker_that_was_stopped_on_a_board_is_not_waited_for() {
    for (host, facts_of_b, is_connected, is_awaited) in [
        ("b", "", false, false),
        ("10.0.0.2", "other-address 10.0.0.2", false, false),
        ("cellar.local", "hostname cellar", false, false),
        ("localhost", "", false, false),
        ("b", "port 1883;deployed-port 1883", false, false),
        ("b", "port 1883", false, true),
        ("b", "mosquitto yes", false, true),
        ("cellar.example.org", "hostname cellar", true, true),
        ("nas", "", false, true),
    ] {
        let broker = format!("{host}:1883");
        let mut boards = cluster(["", facts_of_b, ""]);
        let spec = format!("{{id: home/out, address: 'mqtt://{host}', clientId: home}}");
        boards[0].deployed.module = Some(format!("kind: fogfun.mqtt.v1/egress\nspec: {spec}"));
        let status = status_with(ConnectorStatus { broker: broker.clone(), ..connected() });
        boards[0].node.status = is_connected.then(|| Box::new(status));

        let settings = settings(BackendChoice::Service, &boards);
        let application = Application { has_listener: true, ..home() };
        let goal = RolloutGoal::new("new".to_owned(), None, &settings, &application, &boards);
        assert_eq!(goal.left_brokers, [broker]);
        let steps = plan::steps(&settings, &goal, &files(), &boards);
        let waits = steps.iter().any(|step| matches!(step.action, RolloutAction::ReadOldQueue));
        assert_eq!(waits, is_awaited, "{host} with {facts_of_b}");
        let notes = devices::announce(&settings, &StoredSettings::default(), &application, &goal, &boards);
        assert_eq!(notes.concat().contains("is stopped"), !is_awaited, "{host} with {facts_of_b}");
    }
}

#[test]
fn devices_wait_for_the_subscription_at_their_broker() {
    assert!(is_subscribed(&status_with(connected()), "a:1883"));
    assert!(!is_subscribed(&status_with(connected()), "b:1883"));
    assert!(!is_subscribed(&status_with(ConnectorStatus { subscribing: true, ..connected() }), "a:1883"));
}

#[test]
fn devices_are_held_only_at_a_broker_without_the_nodes_session() {
    let plan = |keeps_broker, boards: &[BoardFacts]| {
        let goal = RolloutGoal { broker: Some(0), keeps_broker, ..goal(BackendChoice::Swarm) };
        outline(&plan::steps(&settings(BackendChoice::Swarm, boards), &goal, &files(), boards), boards)
    };
    let running = "node 1;stack new;version new;mosquitto yes";
    let with_broker = |facts| cluster([&format!("{running};{facts}"), running, running]);

    assert_eq!(plan(true, &with_broker("")), "prepare bca, keep a, start a, admit a, wait bca, clean bca");
    assert_eq!(plan(true, &with_broker("volume home_broker")), "");
    assert_eq!(plan(true, &with_broker("volume home_broker;holds-devices yes")), "admit a");
    assert!(!plan(false, &boards(&[""; 3])).contains("keep"));

    let with_listener = cluster(["node 1;volume home_broker;lacks-mosquitto yes", "node 2", "node 3"]);
    assert_eq!(
        plan(false, &with_listener),
        "prepare bca, keep a, deploy a, start bca, wait bca, clean bca, admit a"
    );
}

#[test]
fn a_failed_switch_returns_mosquitto_to_its_board_and_holds_the_devices() {
    let boards = cluster(["mosquitto yes", "mosquitto yes;volume home_broker", "mosquitto yes"]);
    let goal = RolloutGoal { left_brokers: vec!["b:1883".to_owned()], ..goal(BackendChoice::Swarm) };
    let steps =
        plan::way_back(RolloutAction::Switch, &settings(BackendChoice::Swarm, &boards), &goal, &boards);
    assert_eq!(outline(&steps, &boards), "keep b, return b, admit b, return abc");
}

#[test]
fn an_access_list_without_a_rule_for_the_devices_is_noticed() {
    let lists = ["user devices\r\ntopic #", "pattern %c/#", "user device\ntopic #", "topic #"];
    assert_eq!(lists.map(listener::mentions_devices), [true, true, false, false]);
}

#[test]
fn a_missing_broker_is_named_with_both_ways_out() {
    let boards = cluster([""; 3]);
    let settings = DeploySettings { absent: vec!["a".to_owned()], ..settings(BackendChoice::Swarm, &boards) };
    let announce = |address: &str| {
        let application = Application { mosquitto: Some(address.to_owned()), ..home() };
        let goal = RolloutGoal::new(String::new(), None, &settings, &application, &boards[1..]);
        devices::announce(&settings, &StoredSettings::default(), &application, &goal, &boards[1..]).concat()
    };
    for part in ["missing board a", "a new board", "fogfun deploy --without a --address"] {
        assert!(announce("a").contains(part), "{part}");
    }
    assert_eq!(announce("b"), "");
}

#[test]
fn a_swarm_serves_open_metrics_and_warns_of_other_options() {
    let settings = settings(BackendChoice::Swarm, &boards(&[""; 3]));
    for (options, serves, ignored) in [
        ("--workers 2 --metrics 0.0.0.0:9464", true, "ignores --workers in"),
        ("--metrics 9464", false, "ignores --metrics in"),
    ] {
        let mut application = home();
        application.variables.insert("FOGFUN_OPTIONS".to_owned(), options.to_owned());
        settings.mode.backend().complete(&mut application, &settings, &StoredSettings::default(), &[]);
        let stack = stack_with(None, &[]).whole(&settings, &application).to_string();
        assert_eq!(stack.contains(r#""--metrics","0.0.0.0:9464""#), serves);
        assert_eq!(stack.contains(r#""published":9464"#), serves);
        assert!(application.warnings.concat().contains(ignored));
    }
}
