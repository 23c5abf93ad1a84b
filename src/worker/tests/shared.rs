//! One session for all ingresses and egresses of a broker. The names begin with the schedules of
//! docs/internals/protocols/shared-session.md.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::limits::WorkerLimits;
use fogfun_core::state::key::Key;
use fogfun_core::value::TypeName;
use fogfun_core::value::key_group::Placement;
use fogfun_module::Application;
use fogfun_mqtt::codec::message_id_of;
use fogfun_mqtt::fake_broker::BrokerSettings;
use fogfun_mqtt::record::MqttRecord;

use super::bench::*;
use super::linked::*;

const MINUTE: Duration = Duration::from_secs(60);
const ONE: &str = ", oneSession: true";
const MODULE: &str = "
kind: fogfun.mqtt.v1/broker
spec: {name: hub, address: 'mqtt://hub', user: north BROKER}
---
kind: fogfun.mqtt.v1/ingress
spec: {id: test/in, broker: hub, receiveMaximum: 4, topics: [{topic: 'in/{id}', format: text, targets: [test/a]}]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: test/out, broker: hub}
---
kind: fogfun.mqtt.v1/egress
spec: {id: test/other, broker: hub, topic: 'other/{caller.id}', format: text OTHER}
";

/// The message `N` sends N and 500 blanks to the topic `out`. `N other` sends it through the second egress,
/// and `N refused` to a topic that the broker refuses.
fn site_of(yaml: &str) -> Arc<Application> {
    let function = module(|context, text| {
        let mut words = text.split(' ');
        let payload = format!("{}{}", words.next().unwrap(), " ".repeat(500));
        match words.next() {
            Some("other") => context.egress(&TypeName::from_static("test/other"), payload),
            Some("refused") => context.egress(&OUT, MqttRecord::new("refused/a", payload)),
            _ => context.egress(&OUT, MqttRecord::new("out", payload)),
        }
    });
    application(yaml, function)
}

fn yaml(of_broker: &str, of_other: &str) -> String {
    MODULE.replace(" BROKER", of_broker).replace(" OTHER", of_other)
}

fn small() -> WorkerLimits {
    WorkerLimits {
        memory_bytes: 512 * 1024,
        channel_bytes: 8_000,
        dead_letters_max: 10,
        backlog_bytes_max: 1 << 40,
        ..limits()
    }
}

fn start(workers: usize, yaml: &str) -> Linked {
    let mut site =
        Linked::at(BrokerSettings::default(), Bench::with_application(workers, small(), site_of(yaml)));
    site.live();
    site
}

fn site(workers: usize) -> Linked {
    start(workers, &yaml(ONE, ""))
}

/// A number of workers at which the egress `test/out` is on another worker than the session.
fn apart() -> usize {
    let is_apart = |workers: &usize| {
        let placement = Placement::new(*workers);
        placement.owner_of("test/in") != placement.owner_of("test/out")
    };
    (2..).find(is_apart).unwrap()
}

/// Has a function get these messages. Nothing crosses the link yet.
fn send(site: &mut Linked, id: &str, numbers: Range<usize>, word: &str) {
    for number in numbers {
        site.bench.send(&address("test/a", id), format!("{number} {word}"));
    }
    site.bench.live();
}

fn command(site: &mut Linked, topic: &str, numbers: Range<usize>, word: &str) {
    for number in numbers {
        site.publish(topic, format!("{number} {word}"));
    }
}

#[test]
fn one_connection_carries_both_directions_and_the_status_counts_each_record_once() {
    for workers in [1, apart()] {
        let mut site = site(workers);
        command(&mut site, "in/a", 0..30, "");
        command(&mut site, "in/b", 0..20, "other");
        site.wait(MINUTE);
        assert_eq!(site.heard_on("out"), numbers(0..30));
        assert_eq!(site.heard_on("other/b"), numbers(0..20));
        assert_eq!(site.client_ids, ["north-test-in"]);
        let result = site.heard.iter().find(|publish| publish.topic == "out").unwrap();
        assert!(message_id_of(result).is_some() && result.user_properties.len() == 1, "{result:?}");
        let status = status(&mut site);
        assert_eq!((status.records_in(), status.records_out()), (50, 50));
        assert_eq!(problems(&mut site), [""; 0]);
    }
}

#[test]
fn in_an_outage_each_egress_keeps_its_results_and_the_status_has_one_problem() {
    let mut site = site(apart());
    site.cut();
    send(&mut site, "a", 0..300, "");
    send(&mut site, "a", 0..200, "other");
    site.wait(MINUTE);
    let waiting = ["test/in", "test/out", "test/other"].map(|name| site.connector(name).outbox_entries);
    assert_eq!(waiting, [0, 300, 200]);
    assert_eq!(problems(&mut site), ["disconnected There is no connection to the broker hub:1883: cut"]);
    assert_eq!(site.bench.drop_results(&TypeName::from_static("test/other")), 200);
    site.reconnect();
    assert_eq!((site.heard_on("out"), site.heard_on("other/a")), (numbers(0..300), Vec::new()));
}

#[test]
fn s1_a_full_backlog_drains_although_the_closed_intake_holds_all_that_it_may() {
    let mut site = site(1);
    site.cut();
    send(&mut site, "a", 0..400, "");
    command(&mut site, "in/b", 0..12, &format!("other {}", "x".repeat(40_000)));
    site.bench.limits.backlog_bytes_max = 40_000;
    site.restart(1);
    site.client_ids.clear();
    site.reconnect();
    assert_eq!((site.heard_on("out"), site.heard_on("other/b")), (numbers(0..400), numbers(0..12)));
    assert_eq!(site.client_ids.len(), 2, "the second connection brings the skipped records");
}

#[test]
fn s2_a_crash_at_any_step_keeps_both_directions_exact() {
    for steps in 0..16 {
        let mut site = site(apart());
        for round in 0..3 {
            command(&mut site, "in/a", round * 40..(round + 1) * 40, "");
            send(&mut site, "b", round * 40..(round + 1) * 40, "other");
            for _ in 0..steps {
                site.step();
            }
            site.restart([apart(), 1, 5][round]);
        }
        site.wait(MINUTE);
        assert_eq!((site.heard_on("out"), site.heard_on("other/b")), (numbers(0..120), numbers(0..120)));
    }
}

#[test]
fn s2_a_result_that_crosses_a_cut_on_its_way_to_the_session_survives_a_crash() {
    let mut site = site(apart());
    let placement = Placement::new(apart());
    let egress = placement.owner_of("test/out").0;
    let session = placement.owner_of("test/in").0;
    site.bench.send(&address("test/a", &id_of(egress, apart())), "0");
    site.bench.run(egress, 1);
    site.bench.cut_at(session);
    assert_eq!(keys_of_kind(&site.bench.gather(), "letter fogfun/session/test/in").0.len(), 1);
    site.restart(1);
    send(&mut site, "a", 1..3, "");
    site.wait(MINUTE);
    assert_eq!(site.heard_on("out"), numbers(0..3));
    assert_eq!(site.connector("test/out").outbox_entries, 0);
}

#[test]
fn s3_results_reach_the_session_although_its_worker_grants_no_credit() {
    let placement = Placement::new(apart());
    let mut names = (0..).map(|number| format!("test/far{number}"));
    let far = names.find(|name| placement.owner_of(name) == placement.owner_of("test/in")).unwrap();
    let absent =
        format!("---\nkind: fogfun.http.v1/egress\nspec: {{id: {far}, url: 'http://far', format: text}}");
    let far = TypeName::parse(&far).unwrap();
    let function = module(move |context, text| match text.split_once(" far") {
        Some(_) => context.egress(&far, " ".repeat(500)),
        None => context.egress(&OUT, MqttRecord::new("out", text)),
    });
    let limits = WorkerLimits { backlog_bytes_max: 150_000, ..small() };
    let bench = Bench::with_application(apart(), limits, application(&(yaml(ONE, "") + &absent), function));
    let mut site = Linked::at(BrokerSettings::default(), bench);
    site.live();
    site.cut();
    let session = placement.owner_of("test/in").0;
    send(&mut site, &id_of(placement.owner_of("test/out").0, apart()), 0..300, "");
    send(&mut site, &id_of(session, apart()), 0..300, "far");
    assert!(site.bench.status(session).intake_closed.is_some());
    site.reconnect();
    assert_eq!(site.heard_on("out"), numbers(0..300));
}

#[test]
fn s4_refused_results_wait_at_their_egress_and_hold_up_no_other() {
    for workers in [1, apart()] {
        let mut site = site(workers);
        site.cut();
        send(&mut site, "a", 0..200, "refused");
        send(&mut site, "a", 0..200, "");
        send(&mut site, "a", 0..200, "other");
        site.reconnect();
        assert_eq!((site.heard_on("out"), site.heard_on("other/a")), (numbers(0..200), numbers(0..200)));
        assert_eq!((site.dead_letters().len(), site.connector("test/out").outbox_entries), (10, 190));
        site.restart(workers);
        site.wait(MINUTE);
        site.broker.set_refusal(0);
        site.wait(MINUTE);
        assert_eq!(site.heard_on("refused/a"), numbers(10..200));
    }
}

#[test]
fn s5_former_sessions_finish_before_the_shared_one_connects() {
    for steps in 0..8 {
        let mut site = start(apart(), &yaml("", ""));
        send(&mut site, "a", 0..100, "");
        site.step();
        site.cut();
        send(&mut site, "a", 100..300, "");
        command(&mut site, "in/b", 0..10, "other");
        site.bench.application = site_of(&yaml(ONE, ""));
        site.restart(apart());
        site.connections_max = 0;
        site.client_ids.clear();
        site.uncut();
        for _ in 0..steps * 4 {
            site.step();
        }
        site.restart(1);
        site.wait(MINUTE);
        assert_eq!((site.heard_on("out"), site.heard_on("other/b")), (numbers(0..300), numbers(0..10)));
        site.client_ids.dedup();
        assert_eq!(site.client_ids, ["north-test-out", "north-test-in"]);
        assert_eq!(site.connections_max, 1);
    }
}

#[test]
fn s6_the_results_of_a_session_that_never_connected_need_no_connection_of_their_own() {
    let mut site =
        Linked::at(BrokerSettings::default(), Bench::with_application(2, small(), site_of(&yaml("", ""))));
    site.cut();
    send(&mut site, "a", 0..100, "");
    site.bench.application = site_of(&yaml(ONE, ""));
    for workers in [apart(), 1] {
        site.restart(workers);
        site.live();
    }
    site.reconnect();
    assert_eq!(site.heard_on("out"), numbers(0..100));
    assert_eq!(site.client_ids, ["north-test-in"]);
    site.bench.commit();
    site.bench.fold();
    assert_eq!(site.bench.stored(|key| matches!(key, Key::Outbox { id: "test/out", .. })), 0);
}

#[test]
fn s7_a_new_card_keeps_the_queue_and_loses_no_result_to_a_stale_packet_id() {
    let mut site = site(1);
    // The broker has these records under the first packet ids, and has not had their PUBREL.
    send(&mut site, "a", 0..5, "");
    site.step();
    site.cut();
    command(&mut site, "in/b", 0..5, "other");
    site.bench = Bench::with_application(1, small(), site_of(&yaml(ONE, "")));
    site.bench.now += embassy_time::Duration::from_secs(1);
    send(&mut site, "a", 5..10, "");
    site.reconnect();
    assert_eq!((site.heard_on("out"), site.heard_on("other/b")), (numbers(0..10), numbers(0..5)));
}

#[test]
fn s7_a_new_card_starts_clean_if_the_broker_frees_no_packet_id() {
    let mut site = site(1);
    send(&mut site, "a", 0..5, "");
    site.step();
    site.cut();
    site.bench = Bench::with_application(1, small(), site_of(&yaml(ONE, "")));
    site.ignores_pubrel = true;
    site.reconnect();
    site.wait(4 * MINUTE);
    site.ignores_pubrel = false;
    command(&mut site, "in/a", 5..10, "");
    site.wait(MINUTE);
    assert_eq!(site.heard_on("out"), numbers(5..10));
}

#[test]
fn s8_a_damaged_egress_does_not_keep_the_session_from_connecting() {
    let mut site = site(1);
    site.cut();
    send(&mut site, "a", 0..5, "");
    site.bench.fold();
    site.bench.damage(|key| matches!(key, Key::Mailbox { id: "test/out", .. }));
    site.restart(1);
    command(&mut site, "in/b", 0..5, "other");
    site.reconnect();
    assert_eq!(site.heard_on("other/b"), numbers(0..5));
}

#[test]
fn the_way_back_to_sessions_of_their_own_loses_no_result() {
    let mut site = site(apart());
    send(&mut site, "a", 0..100, "");
    site.step();
    site.bench.application = site_of(&yaml("", ""));
    site.restart(1);
    site.wait(MINUTE);
    let mut heard = site.heard_on("out");
    heard.sort_by_key(|number| number.parse::<usize>().unwrap());
    assert_eq!(heard, numbers(0..100));
}

#[test]
fn a_second_ingress_gets_its_own_records() {
    let second = "---\nkind: fogfun.mqtt.v1/ingress\n\
                  spec: {id: test/more, broker: hub, topics: [{topic: 'more/{id}', format: text, targets: [test/a]}]}";
    for workers in [1, 4] {
        let mut site = start(workers, &(yaml(ONE, "") + second));
        command(&mut site, "in/a", 0..10, "");
        command(&mut site, "more/b", 0..20, "other");
        site.wait(MINUTE);
        assert_eq!((site.heard_on("out"), site.heard_on("other/b")), (numbers(0..10), numbers(0..20)));
        assert_eq!(["test/in", "test/more"].map(|name| site.connector(name).received), [10, 20]);
        assert_eq!(site.client_ids, ["north-test-in"]);
    }
}

#[test]
fn home_assistants_birth_makes_an_egress_announce_its_entities_again() {
    let mut site = start(apart(), &yaml(ONE, ", homeAssistant: {component: sensor}"));
    let announcements = |site: &Linked| site.heard.iter().filter(|it| it.topic.ends_with(b"/config")).count();
    send(&mut site, "a", 0..2, "other");
    site.wait(MINUTE);
    assert_eq!(announcements(&site), 1);
    site.publish("homeassistant/status", "online".to_owned());
    site.wait(MINUTE);
    assert_eq!((announcements(&site), site.dead_letters().len()), (2, 0));
}

#[test]
fn the_lowest_rate_holds_for_the_whole_session_and_is_no_stall() {
    let mut site = start(apart(), &yaml(ONE, ", rate: 1/s"));
    send(&mut site, "a", 0..60, "");
    send(&mut site, "a", 0..20, "other");
    site.wait(Duration::from_secs(40));
    assert!((39..=41).contains(&site.attempts), "{}", site.attempts);
    assert_eq!(problems(&mut site), [""; 0]);
    site.wait(MINUTE);
    assert_eq!((site.heard_on("out"), site.heard_on("other/a")), (numbers(0..60), numbers(0..20)));
}

#[test]
fn a_publish_without_an_answer_is_sent_again_on_a_new_connection() {
    let mut site = site(apart());
    site.discards = 1;
    send(&mut site, "a", 0..1, "");
    site.wait(MINUTE);
    assert_eq!((site.heard_on("out"), site.client_ids.len()), (numbers(0..1), 2));
    assert_eq!(site.dead_letters(), [""; 0]);
}

#[test]
fn with_a_rate_a_result_does_not_wait_for_the_backlog_of_another_egress() {
    let mut site = start(apart(), &yaml(ONE, ", rate: 1/s"));
    send(&mut site, "a", 0..100, "other");
    site.wait(Duration::from_secs(7));
    send(&mut site, "a", 0..1, "");
    site.wait(Duration::from_secs(12));
    assert_eq!(site.heard_on("out"), numbers(0..1));
    site.wait(Duration::from_secs(85));
    assert_eq!(site.heard_on("other/a"), numbers(0..100));
}

#[test]
fn results_with_a_qos_that_the_broker_ignores_leave_once_the_module_has_lowered_it() {
    let mut site = site(apart());
    site.ignores_qos_2 = true;
    send(&mut site, "a", 0..5, "other");
    site.wait(2 * MINUTE);
    assert_eq!(site.heard_on("other/a"), numbers(0..0));
    assert!(problems(&mut site).concat().contains("`qos: 1`"), "{:?}", problems(&mut site));
    let lowered = yaml(ONE, ", qos: 1").replace("id: test/out,", "id: test/out, qos: 1,");
    site.bench.application = site_of(&lowered);
    site.restart(apart());
    site.wait(MINUTE);
    assert_eq!(site.heard_on("other/a"), numbers(0..5));
}
