//! Records for an absent broker. The simulator's growth workload checks their delivery.

use std::time::Duration;

use fogfun_advice::health::judge;
use fogfun_core::admin::{AdminReply, AdminRequest};
use fogfun_core::limits::WorkerLimits;
use fogfun_core::state::key::{CONNECTOR_TYPE, Key};
use fogfun_core::value::{Address, TypeName};
use fogfun_mqtt::config::Qos;
use fogfun_mqtt::record::MqttRecord;
use fogfun_store::fake::disk::SimDisk;

use super::bench::*;
use super::draw::rounds;
use crate::io::{Broadcast, WorkerInput};
use crate::mailbox::PAGE_MESSAGES;

/// Each message publishes a kilobyte, and the account has 64 KiB.
fn bench(workers: usize, backlog_bytes_max: u64) -> Bench {
    let function = module(|context, text| {
        let qos = if text == "qos 0" { Qos::AtMostOnce } else { Qos::ExactlyOnce };
        context.egress(&OUT, MqttRecord::new("t", "x".repeat(1_000)).qos(qos))
    });
    let limits =
        WorkerLimits { memory_bytes: 64 * 1024, channel_bytes: 2_000, backlog_bytes_max, ..limits() };
    Bench::new(workers, limits, function)
}

fn publish(bench: &mut Bench, records: usize, text: &str) {
    for number in 0..records {
        bench.send(&address("test/a", &(number % 10).to_string()), text);
        bench.live();
    }
}

fn waiting(bench: &mut Bench) -> u64 {
    bench
        .statuses()
        .iter()
        .flat_map(|status| &status.connectors)
        .map(|connector| connector.outbox_entries)
        .sum()
}

impl Bench {
    /// Does what `messages drop EGRESS --yes` does, and returns the number of dropped results.
    pub(super) fn drop_results(&mut self, egress: &TypeName) -> u64 {
        let id = Some(egress.to_string());
        let question = AdminRequest::MessageDrop { function_type: CONNECTOR_TYPE.to_string(), id };
        let mut dropped = 0;
        while let AdminReply::Done { count: count @ 1.. } = self.ask_all(question.clone()) {
            dropped += count;
        }
        dropped
    }
}

#[test]
fn an_absent_broker_costs_storage_and_not_memory() {
    let mut bench = bench(1, u64::MAX);
    for (round, workers) in (1..).zip([3, 2, 1]) {
        publish(&mut bench, 300, "");
        assert_eq!(waiting(&mut bench), 300 * round);
        assert_eq!(bench.counter(0, "intake-closed"), 0);
        assert!(bench.counter(0, "fold-wanted") < 30);
        bench.begin_fold(|at| at % 2 == 0);
        bench.restart(workers);
        assert_eq!(waiting(&mut bench), 300 * round);
        assert!(bench.statuses().iter().all(|status| status.memory_bytes < status.memory_bytes_max / 2));
    }
}

#[test]
fn a_backlog_of_any_length_is_whole_after_a_crash_at_any_point_of_a_fold() {
    for mut draw in rounds(12) {
        let mut bench = bench(draw.workers(), u64::MAX);
        let mut published = 0;
        for _ in 0..3 {
            let records = draw.around("records", PAGE_MESSAGES);
            publish(&mut bench, records, "");
            published += records as u64;

            match draw.one_of("fold", &["none", "half", "whole"]) {
                "half" => bench.begin_fold(|at| at % 2 == 0),
                "whole" => bench.fold(),
                _ => {}
            }
            bench.restart(draw.workers());
            assert_eq!(waiting(&mut bench), published);
        }
        assert_eq!(bench.drop_results(&OUT), published);
    }
}

#[test]
fn a_full_backlog_pauses_the_worker_and_says_why() {
    let mut bench = bench(1, 100_000);
    publish(&mut bench, 150, "");
    let stored = waiting(&mut bench);
    assert!((90..110).contains(&stored), "{stored}");
    assert_eq!(bench.status(0).messages_waiting, 150 - stored);
    bench.pass_time(Duration::from_secs(5));
    assert!(bench.events_of("nothing-comes-in")[0].contains("`base_bytes`"));
    bench.limits.backlog_bytes_max *= 2;
    bench.restart(1);
    bench.live();
    assert_eq!(waiting(&mut bench), 150);
}

#[test]
fn backlogs_leave_as_much_of_the_disk_free_as_they_take() {
    let mut bench = bench(1, u64::MAX);
    let tell_free = |bench: &mut Bench, bytes| {
        bench.tell(0, WorkerInput::Broadcast(Broadcast::DiskFree { bytes }));
        bench.live();
    };
    tell_free(&mut bench, 200_000);
    publish(&mut bench, 150, "");
    let stored = waiting(&mut bench);
    assert!((90..110).contains(&stored), "{stored}");
    assert_eq!(bench.status(0).messages_waiting, 150 - stored);

    bench.pass_time(Duration::from_secs(60));
    let status = bench.status(0);
    let egress = status.connectors.iter().find(|connector| connector.backlog_percent.is_some()).unwrap();
    assert!(egress.backlog_percent >= Some(100) && egress.is_backlog_bound_by_disk, "{egress:?}");

    tell_free(&mut bench, 0);
    assert_eq!((waiting(&mut bench), bench.status(0).dead_letters), (stored, 0));
    tell_free(&mut bench, 300_000);
    assert_eq!((waiting(&mut bench), bench.status(0).intake_closed), (150, None));
}

#[test]
fn a_small_disk_closes_the_intake_and_folds_the_log_before_waiting_messages_fill_it() {
    for (free_bytes, is_small) in [(8 << 20, true), (64 << 20, false)] {
        let limits = WorkerLimits { memory_bytes: 64 << 20, ..limits() };
        let mut bench = Bench::new(1, limits, module(|_, _| Ok(())));
        bench.tell(0, WorkerInput::Broadcast(Broadcast::DiskFree { bytes: free_bytes }));
        for _ in 0..30 {
            bench.send(&address("test/a", "1"), "x".repeat(100_000).as_str());
        }
        bench.commit();
        assert_eq!((bench.workers[0].account.is_intake_open(), bench.fold_wanted), (!is_small, is_small));

        bench.live();
        assert!(bench.workers[0].account.is_intake_open());
    }
}

#[test]
fn results_that_wait_for_the_worker_of_a_full_backlog_close_the_intake_before_they_fill_a_small_disk() {
    let function = module(|context, _| {
        context.egress(&OUT, MqttRecord::new("t", "x".repeat(50_000)).qos(Qos::ExactlyOnce))
    });
    let mut bench = Bench::new(2, WorkerLimits { memory_bytes: 8 << 20, ..limits() }, function);
    let other = 1 - bench.owner(&Address::new(CONNECTOR_TYPE, OUT.as_str()).unwrap());
    for worker in 0..2 {
        bench.tell(worker, WorkerInput::Broadcast(Broadcast::DiskFree { bytes: 8 << 20 }));
    }

    let mut results = 0;
    while bench.workers[other].account.is_intake_open() && results < 200 {
        bench.send(&address("test/a", &id_of(other, 2)), "");
        bench.live();
        results += 1;
    }
    assert!((80..150).contains(&results), "{results}");
}

#[test]
fn the_backlog_of_a_connected_broker_may_grow_beyond_the_memory() {
    let mut bench = bench(1, u64::MAX);
    publish(&mut bench, 100, "");
    bench.connect_egress();
    publish(&mut bench, 100, "");
    assert_eq!((waiting(&mut bench), bench.status(0).intake_closed), (200, None));
}

#[test]
fn a_backlog_drains_into_a_full_log_if_folds_fail() {
    let mut bench = bench(1, u64::MAX);
    publish(&mut bench, 300, "");
    bench.fold();
    // With more memory, the outbox has room for all of them.
    bench.limits.memory_bytes *= 100;
    bench.is_log_full = true;
    bench.restart(1);
    bench.tell(0, WorkerInput::Broadcast(Broadcast::NotFolded));
    bench.live();
    assert_eq!(bench.workers[0].storage.overlay().memory_bytes(), 0, "no fold is needed to free memory");
    bench.fold();
    assert_eq!((waiting(&mut bench), bench.stored(|key| matches!(key, Key::Mailbox { .. }))), (300, 0));
}

#[test]
fn qos_0_records_do_not_enter_a_backlog() {
    let mut bench = bench(1, u64::MAX);
    publish(&mut bench, 50, "");
    publish(&mut bench, 5, "qos 0");
    assert_eq!((waiting(&mut bench), bench.events_of("qos-0-dropped").len()), (50, 5));
}

#[test]
fn a_removed_egress_keeps_its_backlog() {
    let mut bench = bench(1, u64::MAX);
    publish(&mut bench, 50, "");
    bench.remove_egress();
    bench.live();
    assert!(bench.events_of("egress-removed")[0].contains("50 records"));
    assert_eq!(bench.status(0).records_without_session, 50);
    bench.restart_with(1, module(|_, _| Ok(())));
    assert_eq!(waiting(&mut bench), 50);
}

#[test]
fn a_damaged_record_stops_its_backlog_and_none_is_deleted() {
    let mut bench = bench(1, u64::MAX);
    publish(&mut bench, 300, "");
    bench.fold();
    // With more memory, the outbox has room for all of them.
    bench.limits.memory_bytes *= 100;
    bench.restart(1);
    let whole = bench.base.copied(&SimDisk::default());
    let arrivals = bench.base.values().into_keys().filter_map(|key| match Key::decode(&key)? {
        Key::Mailbox { arrival, .. } => Some(arrival),
        _ => None,
    });
    let damaged = arrivals.max().unwrap() - 50;
    bench.damage(|key| matches!(key, Key::Mailbox { arrival, .. } if *arrival == damaged));
    bench.live();
    assert!(bench.status(0).stopped.is_some_and(|stopped| stopped.messages > 50));
    bench.base.read_as(&whole, |_| true);
    bench.restart(1);
    bench.live();
    assert_eq!((waiting(&mut bench), bench.status(0).stopped), (300, None));
}

#[test]
fn a_backlog_that_waits_for_a_fold_is_not_blamed_on_states() {
    let mut bench = bench(1, u64::MAX);
    while bench.status(0).intake_closed.is_none() {
        bench.send(&address("test/a", "x"), "");
        bench.settle();
    }
    assert_eq!(bench.status(0).intake_closed.unwrap().why, "records");
    // This fold precedes the commit and frees nothing, which must not postpone the next one.
    bench.fold();
    bench.live();
    assert!(bench.status(0).intake_closed.is_none());
}

#[test]
fn the_backlog_of_an_egress_that_damage_keeps_closed_has_the_same_bound() {
    let mut bench = bench(1, 100_000);
    publish(&mut bench, 1, "");
    bench.fold();
    let whole = bench.base.copied(&SimDisk::default());
    bench.damage(|key| matches!(key, Key::Outbox { .. }));
    bench.restart(1);
    publish(&mut bench, 150, "");
    let status = bench.status(0);
    let stopped = status.stopped.unwrap();
    assert!((90..100).contains(&stopped.results) && stopped.messages == 0, "{stopped:?}");
    assert_eq!(status.messages_waiting, 150 - stopped.results);
    assert!(status.memory_bytes < status.memory_bytes_max && status.intake_closed.unwrap().why == "backlog");
    bench.base.read_as(&whole, |key| matches!(Key::decode(key), Some(Key::Outbox { .. })));
    bench.limits.backlog_bytes_max *= 2;
    bench.restart(1);
    bench.live();
    assert_eq!(waiting(&mut bench), 151);
}

#[test]
fn a_backlog_that_fills_is_reported_with_the_time_that_is_left() {
    let mut bench = bench(1, 1_000_000);
    for _ in 0..110 {
        publish(&mut bench, 1, "");
        bench.pass_time(Duration::from_secs(600));
    }
    let status = serde_json::json!({ "node": { "serving": true }, "workers": bench.statuses() });
    let problem =
        judge(&status.into(), 0).problems.into_iter().find(|it| it.kind == "backlog-filling").unwrap();
    assert!(
        problem.text.contains("fill 11 % of its storage. It will be full in about 5 days"),
        "{}",
        problem.text
    );
    assert_eq!(problem.command.unwrap(), "fogfun messages drop test/out");
}

#[test]
fn dropped_results_are_gone_whether_the_module_names_their_egress_or_not() {
    for is_removed in [false, true] {
        let mut bench = bench(2, u64::MAX);
        publish(&mut bench, 100, "");
        if is_removed {
            bench.remove_egress();
        }
        assert_eq!(bench.drop_results(&OUT), 100);
        assert_eq!(waiting(&mut bench), 0);
        assert!(bench.statuses().iter().all(|status| status.records_without_session == 0));
        bench.fold();
        assert_eq!(bench.stored(|key| matches!(key, Key::Mailbox { .. } | Key::Outbox { .. })), 0);
    }
}

#[test]
fn the_results_for_an_absent_kafka_can_be_dropped() {
    const KAFKA: TypeName = TypeName::from_static("test/kafka");
    let yaml = "---\nkind: io.statefun.kafka.v1/egress\nspec: {id: test/kafka, address: 'k:1', topic: t, format: text}";
    let mut bench = Bench::with_application(
        1,
        limits(),
        linked_with(module(|context, text| context.egress(&KAFKA, text)), yaml),
    );
    publish(&mut bench, 5, "x");
    assert_eq!(bench.drop_results(&KAFKA), 5);
    bench.restart(1);
    assert_eq!(waiting(&mut bench), 0);
}
