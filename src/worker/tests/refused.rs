//! Refused results that an egress holds, because its dead letters are full. The names begin with the
//! schedules of docs/internals/protocols/refused-results.md.

use std::collections::BTreeSet;
use std::time::Duration;

use fogfun_advice::health::judge;
use fogfun_core::admin::AdminRequest;
use fogfun_core::limits::WorkerLimits;
use fogfun_core::state::key::Key;
use fogfun_mqtt::codec::message_id_of;
use fogfun_mqtt::fake_broker::BrokerSettings;
use fogfun_mqtt::record::MqttRecord;
use serde_json::json;

use super::bench::*;
use super::linked::*;

/// The dead letters that a group keeps.
const KEPT: usize = 10;
const MINUTE: Duration = Duration::from_secs(60);

/// Each message `TOPIC PAYLOAD` becomes a result. The broker refuses the topics below `refused/`.
fn site_with(keys: &str, backlog_bytes_max: u64) -> Linked {
    let function = module(|context, text| {
        let (topic, payload) = text.split_once(' ').unwrap();
        context.egress(&OUT, MqttRecord::new(topic, payload))
    });
    let yaml = format!(
        "kind: fogfun.http.v1/ingress\nspec: {{id: test/in, port: 8090}}\n---\n\
         kind: fogfun.mqtt.v1/egress\nspec: {{id: test/out, address: 'mqtt://hub'{keys}}}"
    );
    let limits =
        WorkerLimits { memory_bytes: 256 * 1024, dead_letters_max: KEPT, backlog_bytes_max, ..limits() };
    let one_at_a_time = BrokerSettings { receive_maximum: 1, ..BrokerSettings::default() };
    let mut site =
        Linked::at(one_at_a_time, Bench::with_application(1, limits, application(&yaml, function)));
    site.live();
    site
}

fn site() -> Linked {
    site_with("", u64::MAX)
}

fn send(site: &mut Linked, topic: &str, numbers: std::ops::Range<usize>) {
    for number in numbers {
        site.bench.send(&address("test/a", "a"), format!("{topic} {number}"));
    }
    site.live();
}

fn fill_dead_letters(site: &mut Linked) {
    send(site, "refused/first", 0..KEPT);
}

fn waiting(site: &mut Linked) -> u64 {
    site.connector("test/out").outbox_entries
}

fn stored(site: &mut Linked) -> usize {
    site.bench.commit();
    site.bench.fold();
    site.bench.stored(|key| matches!(key, Key::Mailbox { .. }))
}

#[test]
fn a_refused_backlog_drops_no_dead_letter_and_arrives_in_order_once_it_is_allowed() {
    let mut site = site();
    site.cut();
    send(&mut site, "refused/a", 0..1_500);
    site.reconnect();
    assert_eq!((site.dead_letters().len(), waiting(&mut site)), (KEPT, 1_490));
    assert!(site.bench.events_of("dead-letters-dropped").is_empty());
    site.broker.set_refusal(0);
    site.wait(MINUTE);
    assert_eq!(site.heard_on("refused/a"), numbers(KEPT..1_500));
    assert_eq!((waiting(&mut site), stored(&mut site)), (0, 0));
    assert!(site.connector("test/out").problems.is_empty());
}

#[test]
fn other_topics_pass_and_the_status_asks_for_the_owner() {
    let mut site = site();
    fill_dead_letters(&mut site);
    for number in 0..300 {
        send(&mut site, "refused/a", number..number + 1);
        send(&mut site, "allowed", number..number + 1);
    }
    assert_eq!(site.heard_on("allowed"), numbers(0..300));
    site.wait(MINUTE);
    let node = json!({ "serving": true, "runtime_ms": site.bench.now.as_millis() });
    let problems = judge(&json!({ "node": node, "workers": site.bench.statuses() }).into(), 0).problems;
    let problem = problems.iter().find(|problem| problem.kind == "results-refused").unwrap();
    assert!(
        problem.text.contains("300 refused results wait: refused/a: the broker says 0x87"),
        "{problem:?}"
    );
    assert!(problems.iter().all(|problem| !problem.halts), "{problems:?}");
}

#[test]
fn a_pass_tries_one_result_of_each_topic() {
    let mut site = site();
    fill_dead_letters(&mut site);
    send(&mut site, "refused/a", 0..100);
    send(&mut site, "refused/b", 0..100);
    site.attempts = 0;
    site.wait(MINUTE);
    assert!((10..=24).contains(&site.attempts), "{}", site.attempts);
}

#[test]
fn r1_a_new_result_does_not_overtake_the_held_ones_of_its_topic() {
    let mut site = site();
    fill_dead_letters(&mut site);
    send(&mut site, "refused/a", 0..5);
    site.wait(MINUTE);
    site.broker.set_refusal(0);
    send(&mut site, "refused/a", 5..8);
    site.wait(MINUTE);
    assert_eq!(site.heard_on("refused/a"), numbers(0..8));
}

#[test]
fn r2_a_crash_at_any_step_loses_and_repeats_no_result() {
    for steps in 0..24 {
        let mut site = site();
        fill_dead_letters(&mut site);
        send(&mut site, "refused/a", 0..60);
        send(&mut site, "refused/b", 0..60);
        if steps % 2 == 0 {
            site.bench.fold();
        }
        // The crash comes within a pass that is refused, and then within one that succeeds.
        for refusal in [0x87, 0] {
            site.broker.set_refusal(refusal);
            site.bench.pass_time(MINUTE);
            for _ in 0..steps {
                site.step();
            }
            site.bench.begin_fold(|at| at % 3 == 0);
            site.restart(1 + steps % 3);
            site.wait(Duration::from_secs(2));
        }
        site.wait(MINUTE);
        assert_eq!(site.heard_on("refused/a"), numbers(0..60), "after {steps} steps");
        assert_eq!(site.heard_on("refused/b"), numbers(0..60), "after {steps} steps");
        let ids: BTreeSet<_> = site.heard.iter().map(message_id_of).collect();
        assert_eq!(ids.len(), 120);
        assert_eq!(stored(&mut site), 0);
    }
}

#[test]
fn r3_a_new_leaders_short_fold_brings_no_delivered_result_back() {
    let mut site = site();
    fill_dead_letters(&mut site);
    site.bench.fold();
    send(&mut site, "refused/a", 0..5);
    let held = site.bench.log_records();
    // The broker takes one result at a time, and refuses only the second one again.
    site.attempts = 0;
    site.broker.set_refusal(0);
    site.bench.pass_time(Duration::from_secs(10));
    while site.step() {
        site.broker.set_refusal(if site.attempts == 1 { 0x87 } else { 0 });
    }
    assert_eq!(site.heard_on("refused/a"), ["0", "2", "3", "4"]);
    site.bench.is_shared = true;
    site.restart(1);
    site.bench.fold_first(held);
    site.wait(MINUTE);
    assert_eq!(site.heard_on("refused/a"), ["0", "2", "3", "4", "1"]);
}

#[test]
fn r4_a_result_that_is_refused_for_its_content_holds_up_no_other() {
    let mut site = site();
    fill_dead_letters(&mut site);
    site.broker.set_refusal(0x99);
    send(&mut site, "refused/a", 0..1);
    site.broker.set_refusal(0);
    send(&mut site, "refused/a", 1..2);
    assert_eq!(site.heard_on("refused/a"), ["1"]);
    site.wait(MINUTE);
    assert_eq!(site.heard_on("refused/a"), ["1", "0"]);
}

#[test]
fn r5_held_results_expire_although_they_are_retried() {
    let mut site = site_with(", giveUpAfter: 2 min", u64::MAX);
    fill_dead_letters(&mut site);
    send(&mut site, "refused/a", 0..3);
    site.wait(MINUTE);
    assert_eq!(waiting(&mut site), 3);
    site.wait(2 * MINUTE);
    assert_eq!(site.dead_letters().iter().filter(|kind| *kind == "expired").count(), 3);
    assert_eq!(waiting(&mut site), 0);
}

#[test]
fn held_results_take_the_place_of_dead_letters_that_the_operator_drops() {
    let mut site = site();
    send(&mut site, "refused/a", 0..KEPT + 4);
    site.bench.ask_all(AdminRequest::DeadLetterDrop { letters: <_>::default() });
    site.wait(MINUTE);
    assert_eq!((site.dead_letters().len(), waiting(&mut site)), (4, 0));
}

#[test]
fn the_operator_can_drop_held_results() {
    let mut site = site();
    fill_dead_letters(&mut site);
    send(&mut site, "refused/a", 0..200);
    site.cut();
    send(&mut site, "allowed", 0..200);
    assert_eq!(site.bench.drop_results(&OUT), 400);
    site.reconnect();
    assert_eq!((waiting(&mut site), stored(&mut site), site.heard.len()), (0, 0, 0));
}

#[test]
fn held_results_that_fill_the_backlog_pause_the_worker_until_they_leave() {
    let mut site = site_with("", 20_000);
    fill_dead_letters(&mut site);
    for number in 0..400 {
        send(&mut site, "refused/a", number..number + 1);
    }
    assert!(site.bench.status(0).messages_waiting > 0);
    site.broker.set_refusal(0);
    site.wait(MINUTE);
    assert_eq!(site.heard_on("refused/a"), numbers(0..400));
}
