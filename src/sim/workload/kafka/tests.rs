//! Scenes without random faults: what a connector does when Kafka or a record is not as it should be.

use fogfun_core::admin::{AdminRequest, DeadLetterFilter, Status};

use super::*;
use crate::swarm;

/// A board with a worker of 1 MiB, whose module has these replacements.
fn calm(replaced: &[(&str, &str)]) -> KafkaRun {
    let mut plan = swarm::plan(1, &Trouble::ALL.into());
    plan.limits.memory_bytes = 1 << 20;
    plan.delay_max = Duration::from_micros(500);
    let yaml = replaced.iter().fold(MODULE.to_owned(), |yaml, (old, new)| yaml.replace(old, new));
    KafkaRun::new(Simulation::new(plan, application(&yaml), Vec::new()))
}

impl KafkaRun {
    fn count(&mut self, partition: usize, key: &str, records: usize) {
        self.write(partition, &vec![key.to_owned(); records], None);
    }

    fn assert_balanced(&mut self) {
        self.pass(Duration::from_secs(40));
        assert_eq!(
            (check_results(&mut self.simulation, &self.written), self.simulation.violations()),
            (Ok(()), vec![])
        );
    }

    fn problems(&mut self) -> Vec<String> {
        self.connectors()
            .into_iter()
            .flat_map(|session| session.problems)
            .map(|problem| problem.text)
            .collect()
    }

    fn letters(&mut self) -> Vec<String> {
        let question = AdminRequest::DeadLetterList {
            letters: DeadLetterFilter::default(),
            after: None,
            entries_max: 99,
        };
        let Some(AdminReply::DeadLetters { letters, .. }) = self.simulation.ask(&question) else { panic!() };
        letters.into_iter().map(|letter| letter.reason).collect()
    }
}

#[test]
fn a_start_position_applies_to_each_partition() {
    for (position, expected) in [
        ("earliest", &["a", "b", "c", "d"][..]),
        ("latest", &[]),
        ("group-offsets", &["d"]),
        ("specific-offsets, offsets: [in/0: 1]", &["b", "d"]),
    ] {
        let mut books = calm(&[("latest", position)]);
        for (partition, keys) in [["a", "b"], ["c", "d"]].iter().enumerate() {
            books.write(partition, &keys.map(str::to_owned), None);
        }
        books.simulation.kafka().group.insert(("in".to_owned(), 1), 1);
        books.written.retain(|key, _| expected.contains(&key.as_str()));
        books.assert_balanced();
        let results = books.simulation.kafka().topic("out").iter().flat_map(PartitionLog::records).count();
        assert_eq!(results, expected.len(), "{position}");
    }
}

#[test]
fn results_for_a_missing_topic_wait_on_storage_beyond_the_memory() {
    let mut books = calm(&[("topic: out", "topic: missing")]);
    books.await_start().unwrap();
    (0..20).for_each(|_| books.count(0, "a", 400));
    books.pass(Duration::from_secs(30));
    assert_eq!(books.problems(), ["the topic `missing`: it does not exist"]);
    let sessions = books.connectors();
    assert_eq!((sessions[0].lag, sessions[1].outbox_entries), (Some(0), 8_000));
    books.simulation.kafka().topic("missing");
    books.pass(Duration::from_secs(30));
    assert!(books.problems().is_empty());
    let logs = std::mem::take(books.simulation.kafka().topic("missing"));
    *books.simulation.kafka().topic("out") = logs;
    books.assert_balanced();
}

#[test]
fn a_topic_that_is_created_later_is_read_whole_and_stops_no_other() {
    let mut books = calm(&[("brief", "missing")]);
    books.await_start().unwrap();
    books.count(0, "a", 3);
    books.assert_balanced();
    assert_eq!(books.problems(), ["the topic `missing`: it does not exist"]);
    books.simulation.stop_kafka(Duration::from_secs(10));
    books.simulation.stop();
    books.simulation.kafka().topic("missing")[1].write(&[("b".to_owned(), "1".to_owned())], None);
    books.written.insert("b".to_owned(), 1);
    books.assert_balanced();
}

#[test]
fn timers_wait_after_a_start_until_each_partition_is_read_to_its_end() {
    let waits_for_kafka = |books: &mut KafkaRun| {
        books.pass(Duration::from_millis(10));
        status(&mut books.simulation).into_iter().any(|reply| match reply {
            AdminReply::Status(status) => status.timers_wait_for.is_some_and(|text| text.contains("Kafka")),
            _ => false,
        })
    };
    let mut books = calm(&[("brief", "missing")]);
    books.await_start().unwrap();
    books.simulation.stop_kafka(Duration::from_secs(1));
    books.simulation.stop();
    for (partition, key) in ["a", "b"].into_iter().enumerate() {
        (0..5).for_each(|_| books.count(partition, key, 400));
    }
    assert!((0..1_000).any(|_| waits_for_kafka(&mut books)), "timers never wait");
    assert!((0..2_000).any(|_| !waits_for_kafka(&mut books)), "timers wait until the bound");
    assert_eq!(books.connectors().iter().find_map(|session| session.lag), Some(0));
}

#[test]
fn a_batch_beyond_the_bound_stops_only_its_partition() {
    // A batch with an even number of records is compressed.
    for (records, remedy) in [(1, ""), (2, "; `skipTo: {partition-1: 2}` skips it")] {
        let mut books = calm(&[]);
        books.await_start().unwrap();
        let logs = books.simulation.kafka().topic("in");
        logs[1].leader = logs[0].leader;
        logs[1].write(&vec![("huge".to_owned(), "x".repeat(200_000)); records], None);
        books.count(0, "a", 3);
        books.assert_balanced();
        let expected = "the batch at offset 0 in partition 1 of `in` needs more than 131072 bytes of memory";
        assert_eq!(books.problems(), [format!("{expected}{remedy}")]);
    }
}

#[test]
fn a_record_without_a_key_or_too_large_for_kafka_is_a_dead_letter() {
    let mut books = calm(&[]);
    books.await_start().unwrap();
    books.simulation.kafka().batch_bytes_max = Some(1_000);
    let bad = [("", "1".to_owned()), ("huge", "x".repeat(2_000))].map(|(key, value)| (key.to_owned(), value));
    books.simulation.kafka().topic("in")[0].write(&bad, None);
    (0..8).for_each(|key| books.count(0, &key.to_string(), 20));
    books.assert_balanced();
    let letters = books.letters();
    assert!(
        letters.len() == 2 && letters.concat().contains("no key") && letters.concat().contains("TooLarge"),
        "{letters:?}"
    );
    assert_eq!(books.connectors().iter().map(|session| session.published).sum::<u64>(), 8 * 20);
}

#[test]
fn a_batch_that_cannot_be_read_back_is_repeated_and_counted() {
    let mut books = calm(&[]);
    books.await_start().unwrap();
    books.simulation.kafka().unreadable = Some("out");
    books.count(0, "a", 1);
    while books.simulation.kafka().topic("out").iter().all(|log| log.end == 0) {
        books.pass(Duration::from_micros(10));
    }
    books.simulation.crash_now();
    books.assert_balanced();
    assert_eq!(books.simulation.logged["kafka-doubt"].len(), 1);
}

#[test]
fn after_a_gap_reading_continues_at_the_beginning_unless_the_module_says_otherwise() {
    let latest = "consumerGroupId: sim\n  autoOffsetResetPosition: latest";
    for (keys, offset, kept) in
        [("consumerGroupId: sim", "2 (its beginning,", 3), (latest, "5 (its end, as set by", 0)]
    {
        let mut books = calm(&[("consumerGroupId: sim", keys)]);
        books.await_start().unwrap();
        books.count(0, "deleted", 2);
        books.count(0, "a", 3);
        books.simulation.kafka().topic("in")[0].start = 2;
        books.written.retain(|key, _| key == "a" && kept > 0);
        books.assert_balanced();
        assert_eq!(
            books.simulation.kafka().topic("out").iter().flat_map(PartitionLog::records).count(),
            kept
        );
        assert!(books.problems().concat().contains(&format!("continues at {offset}")), "{keys}");
        books.simulation.crash_now();
        books.assert_balanced();
        assert!(books.problems().concat().starts_with(&format!("up to {} records", 5 - kept)), "{keys}");
    }
}

#[test]
fn a_later_partition_whose_first_records_are_deleted_unread_has_a_gap() {
    let mut books = calm(&[]);
    books.await_start().unwrap();
    books.simulation.kafka().topic("in").push(PartitionLog::led_by(0));
    books.count(2, "deleted", 2);
    books.count(2, "a", 3);
    books.simulation.kafka().topic("in")[2].start = 2;
    books.written.remove("deleted");
    books.assert_balanced();
    assert!(books.problems().concat().ends_with("up to 2 records were missed in all"));
}

#[test]
fn a_deleted_topic_is_one_problem() {
    let mut books = calm(&[("brief", "missing")]);
    books.simulation.kafka().topic("missing");
    books.await_start().unwrap();
    books.simulation.kafka().topics.remove("missing");
    books.pass(Duration::from_secs(30));
    assert_eq!(books.problems(), ["the topic `missing`: it does not exist"]);
}

#[test]
fn a_partition_that_loses_its_tail_is_not_read_again() {
    let mut books =
        calm(&[("consumerGroupId: sim", "consumerGroupId: sim\n  autoOffsetResetPosition: earliest")]);
    books.await_start().unwrap();
    (0..2).for_each(|_| books.count(0, "a", 3));
    books.assert_balanced();
    books.simulation.kafka().topic("in")[0].truncate(3);
    books.assert_balanced();
    books.count(0, "a", 1);
    books.assert_balanced();
    assert_eq!(
        books.problems(),
        ["partition 0 of `in` has shrunk: the node was at offset 6, and continues at 3"]
    );
    books.simulation.stop();
    books.assert_balanced();
    assert!(books.problems().concat().contains("partition 0 of `in` has lost records"));
}

#[test]
fn an_open_transaction_shows_as_lag_and_then_as_a_problem() {
    let mut books = calm(&[]);
    books.await_start().unwrap();
    books.simulation.kafka().topic("in")[0].open_from = Some(0);
    books.count(0, "a", 3);
    books.pass(Duration::from_secs(30));
    assert_eq!((books.connectors()[0].lag, books.problems().len()), (Some(3), 0));
    books.pass(Duration::from_secs(40));
    assert_eq!(books.problems(), ["an open transaction blocks partition 0 of `in` at offset 0"]);
    books.simulation.kafka().topic("in")[0].open_from = None;
    books.assert_balanced();
    assert!(books.problems().is_empty());
}

#[test]
fn results_keep_their_order_when_their_topic_is_created_again_with_fewer_partitions() {
    let mut books = calm(&[]);
    books.await_start().unwrap();
    *books.simulation.kafka().topic("out") = vec![PartitionLog::led_by(0)];
    for _ in 0..3 {
        (0..8).for_each(|key| books.count(0, &key.to_string(), 5));
        books.pass(Duration::from_secs(1));
    }
    books.assert_balanced();
    assert!(books.problems().is_empty());
}

#[test]
fn stored_as_keeps_the_offsets_through_a_rename_a_split_and_the_way_back() {
    let renamed = MODULE.replace("id: sim/in", "id: sim/new\n  storedAs: sim/in");
    let second = "---\nkind: io.statefun.kafka.v1/ingress\nspec:\n  id: sim/second\n  storedAs: sim/in\n  \
                  address: kafka:9092\n  topics:\n    - {topic: brief";
    let split = renamed.replace("    - {topic: brief", second);
    let mut books = calm(&[]);
    books.await_start().unwrap();
    for (yaml, count) in [&renamed, &split, MODULE].into_iter().zip(1..) {
        // The records wait in Kafka during the change, and `latest` would skip them.
        books.simulation.stop_kafka(Duration::from_secs(10));
        books.count(0, "a", 3);
        books.simulation.kafka().topic("brief")[0].write(&[("b".to_owned(), count.to_string())], None);
        books.written.insert("b".to_owned(), count);
        books.simulation.restart_with(application(yaml));
        books.assert_balanced();
    }
}

#[test]
fn a_gap_stays_in_the_status_when_its_topic_or_its_ingress_is_removed() {
    let mut books = calm(&[]);
    books.await_start().unwrap();
    books.count(0, "deleted", 2);
    books.simulation.kafka().topic("in")[0].start = 2;
    books.pass(Duration::from_secs(10));
    let other_topic = MODULE.replace("topic: in,", "topic: other,");
    let other_ingress =
        MODULE.replace("sim/in", "sim/new").replace("topic: in,", "topic: a,").replace("brief", "b");
    for yaml in [other_topic, other_ingress] {
        books.simulation.restart_with(application(&yaml));
        books.pass(Duration::from_secs(40));
        let gaps = |reply| if let AdminReply::Status(status) = reply { status.gaps } else { Vec::new() };
        let gaps: Vec<_> = status(&mut books.simulation).into_iter().flat_map(gaps).collect();
        assert!(gaps.len() == 1 && gaps[0].starts_with("sim/in: up to 2 records"), "{gaps:?}");
    }
}

#[test]
fn skip_to_passes_an_unreadable_batch_and_leaves_the_other_partitions_alone() {
    // A batch with an even number of records is compressed.
    for records in [1, 2] {
        let mut books = calm(&[]);
        books.await_start().unwrap();
        books.simulation.kafka().topic("in")[1]
            .write(&vec![("huge".to_owned(), "x".repeat(200_000)); records], None);
        books.pass(Duration::from_secs(5));
        books.simulation.stop_kafka(Duration::from_secs(10));
        books.count(0, "a", 3);
        books.count(1, "b", 3);
        let keys = format!("topic: in, skipTo: {{partition-0: 2, partition-1: {records}}},");
        books.simulation.restart_with(application(&MODULE.replace("topic: in,", &keys)));
        books.assert_balanced();
        assert!(books.problems().is_empty());
        assert_eq!(books.simulation.logged["kafka-skipped"].len(), 1);
    }
}

#[test]
fn a_skip_to_beyond_the_end_of_the_partition_loses_no_good_record() {
    // Only the compressed batch, with two records, arrives and tells where it ends.
    for records in [1, 2] {
        let mut books = calm(&[]);
        books.await_start().unwrap();
        books.simulation.kafka().topic("in")[1]
            .write(&vec![("huge".to_owned(), "x".repeat(200_000)); records], None);
        books.count(1, "b", 3);
        books.pass(Duration::from_secs(5));
        let skip_to = |offset: usize| {
            let keys = format!("topic: in, skipTo: {{partition-1: {offset}}},");
            application(&MODULE.replace("topic: in,", &keys))
        };
        books.simulation.restart_with(skip_to(410));
        books.pass(Duration::from_secs(20));
        if records == 1 {
            assert!(books.problems().concat().ends_with("`skipTo` is 410, but the partition ends at 4"));
            books.simulation.restart_with(skip_to(1));
        }
        books.assert_balanced();
        assert!(books.problems().is_empty());
    }
}

#[test]
fn a_topic_that_refuses_the_groups_offsets_is_not_blamed_on_the_group() {
    for (error, is_of_group) in [(3, false), (29, false), (30, true)] {
        let mut books = calm(&[]);
        books.await_start().unwrap();
        books.simulation.kafka().commit_error = error;
        books.count(0, "a", 3);
        books.assert_balanced();
        assert_eq!(books.problems().concat().contains("the consumer group"), is_of_group, "{error}");
    }
}

#[test]
fn a_partition_that_specific_offsets_leaves_out_is_reported() {
    for group in ["consumerGroupId: sim", ""] {
        let start = "specific-offsets, offsets: [in/0: 0, brief/0: 0, brief/1: 0]";
        let mut books = calm(&[("latest", start), ("consumerGroupId: sim", group)]);
        books.await_start().unwrap();
        let logged = format!("{:?}", books.simulation.logged["kafka-left-out"]);
        assert!(logged.contains("partition 1 of `in`, so the ingress starts at its end"), "{logged}");
    }
}

#[test]
fn a_producer_id_that_kafka_refuses_is_replaced() {
    for error in [45, 47, 49, 59, 90] {
        let mut books = calm(&[]);
        books.await_start().unwrap();
        books.count(0, "a", 3);
        books.pass(Duration::from_secs(5));
        let kafka = books.simulation.kafka();
        kafka.refusal = Some((error, kafka.producers));
        books.count(0, "a", 3);
        books.assert_balanced();
    }
}

#[test]
fn only_the_errors_that_java_gives_up_at_make_dead_letters() {
    let mut books = calm(&[]);
    books.await_start().unwrap();
    // 46 acknowledges the batch. The others refuse its size, its topic or a record.
    for error in (-1..=140).filter(|error| ![0, 46, 10, 18, 17, 87].contains(error)) {
        books.simulation.kafka().refusal = Some((error, i64::MAX));
        books.count(0, "a", 1);
        books.pass(Duration::from_secs(if error == 2 { 60 } else { 6 }));
    }
    books.simulation.kafka().refusal = None;
    books.assert_balanced();
    assert!(books.letters().is_empty());
}

#[test]
fn a_quota_is_waited_out_and_named_and_starves_no_partition() {
    let mut books = calm(&[]);
    books.await_start().unwrap();
    let kafka = books.simulation.kafka();
    kafka.throttle_ms = 40_000;
    kafka.topic("out")[1].leader = 0;
    for _ in 0..6 {
        (0..8).for_each(|key| books.count(0, &key.to_string(), 1));
        books.pass(Duration::from_secs(30));
    }
    assert_eq!(
        books.problems(),
        ["the node is over its quota, so Kafka delays each request by up to 40000 ms"]
    );
    let kafka = books.simulation.kafka();
    assert!(kafka.produced_at_ms.is_sorted_by(|one, next| one + 40_000 <= *next));
    assert!(kafka.topic("out").iter().all(|log| log.end >= 8));
    kafka.throttle_ms = 0;
    books.pass(Duration::from_secs(40));
    books.assert_balanced();
    assert!(books.problems().is_empty() && !books.simulation.logged.contains_key("kafka-away"));
}

#[test]
fn a_batch_in_flight_does_not_lower_the_count_of_results_that_went_out() {
    let mut books = calm(&[]);
    books.await_start().unwrap();
    books.count(0, "a", 50);
    books.assert_balanced();
    books.simulation.kafka().refusal = Some((19, i64::MAX));
    books.count(0, "a", 30);
    books.pass(Duration::from_secs(5));
    let status = Status::from(serde_json::json!({ "workers": [{ "sessions": books.connectors() }] }));
    assert_eq!(status.records_out(), 50);
}

#[test]
fn the_group_gets_its_offsets_back_after_a_reset() {
    let mut books = calm(&[]);
    books.await_start().unwrap();
    books.count(0, "a", 3);
    books.assert_balanced();
    let partition = ("in".to_owned(), 0);
    books.simulation.kafka().group.insert(partition.clone(), 0);
    books.assert_balanced();
    assert_eq!(books.simulation.kafka().group.get(&partition), Some(&3));
}

#[test]
fn a_broker_without_producer_ids_is_a_steady_problem() {
    let mut books = calm(&[]);
    books.simulation.kafka().lacks_producer_ids = true;
    books.await_start().unwrap();
    books.count(0, "a", 1);
    books.pass(Duration::from_secs(5));
    for _ in 0..20 {
        books.pass(Duration::from_millis(700));
        assert!(books.problems().concat().contains("InitProducerId"));
    }
    assert!(!books.simulation.logged.contains_key("kafka-away"));
}

#[test]
fn a_tombstone_is_a_dead_letter_unless_its_topic_ignores_them() {
    let mut books = calm(&[("topic: in,", "topic: in, ignoreTombstones: true,")]);
    books.await_start().unwrap();
    for topic in ["in", "in", "brief"] {
        books.simulation.kafka().topic(topic)[0].write_tombstone("a");
    }
    books.count(0, "a", 1);
    books.assert_balanced();
    assert_eq!((books.letters().len(), books.connectors()[0].tombstones_ignored), (1, Some(2)));
}

#[test]
fn a_topic_without_an_id_that_is_created_again_and_refilled_is_reported() {
    for is_stopped in [false, true] {
        let mut books = calm(&[]);
        books.await_start().unwrap();
        books.count(0, "old", 3);
        books.assert_balanced();
        books.simulation.crash_now();
        books.assert_balanced();
        assert!(books.problems().is_empty());
        books.simulation.stop_kafka(Duration::from_secs(10));
        if is_stopped {
            books.simulation.crash_now();
        }
        books.simulation.kafka().topic("in")[0] = PartitionLog::led_by(0);
        books.count(0, "skipped", 3);
        books.written.remove("skipped");
        books.count(0, "new", 2);
        books.assert_balanced();
        assert!(
            books.problems().concat().starts_with("partition 0 of `in` has a different record at offset 2")
        );
    }
}
