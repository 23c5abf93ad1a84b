//! What needs topic ids, which the simulated Kafka lacks.

use std::sync::Arc;

use super::requests::keep_idle_topics;
use super::*;
use crate::config::{ClusterConfig, KafkaConfig, Role};
use crate::wire::TopicMetadata;

#[test]
fn a_topic_that_is_created_again_loses_its_offsets_and_alarms() {
    let ingress = IngressConfig {
        topics: Vec::new(),
        group: None,
        start: StartPosition::Time(LATEST),
        stored_as: None,
        reset: LATEST,
        skips_after_gap: false,
        is_read_committed: true,
        partition_bytes_max: 1,
    };
    let name = TypeName::from_static("a/in");
    let now = Instant::MIN;
    let cluster = ClusterConfig { bootstrap: Vec::new(), client_id: String::new(), tls: None, login: None };
    let config = KafkaConfig { name: name.clone(), cluster, role: Role::Ingress(ingress.clone()) };
    let mut consumer =
        Consumer::new(now, name, ingress, Brokers::new(now, Arc::new(config), 1, 0), Vec::new());
    assert!(!consumer.brokers.may_create);
    let of = |partition| TopicPartition { topic: "in".into(), partition };
    consumer
        .partitions
        .extend([0, 1].map(|index| (of(index), Partition { topic_id: 7, ..Partition::at(20) })));
    consumer
        .brokers
        .retry(now, &PartitionEntry { error: code::UNKNOWN_TOPIC, ..PartitionEntry::at(&of(1), 0) });
    for (id, expected) in [(7, (0, 1)), (0, (0, 1)), (8, (1, 0))] {
        consumer.brokers.topics.insert(
            "in".into(),
            TopicMetadata { error: 0, id, leaders: vec![(0, 0)], ..TopicMetadata::default() },
        );
        assert_eq!((consumer.forget_replaced_topics().len(), consumer.brokers.problems().count()), expected);
    }
    assert_eq!(consumer.partitions.values().map(|it| it.next).collect::<Vec<_>>(), [EARLIEST]);
    assert!(consumer.removed.contains(&of(1)));
}

#[test]
fn a_topic_with_a_backlog_is_left_out_of_the_fetch_for_the_others() {
    let mut all =
        [("good", 0, false), ("slow", 0, false), ("slow", 1, true)].map(|(topic, partition, is_busy)| {
            (TopicPartition { topic: topic.into(), partition }, Partition { is_busy, ..Partition::at(0) })
        });
    let mut partitions = all.iter_mut().map(|(of, partition)| (&*of, partition)).collect();
    assert!(keep_idle_topics(&mut partitions));
    assert_eq!(partitions.iter().map(|(of, _)| of.topic.as_str()).collect::<Vec<_>>(), ["good"]);
    partitions[0].1.is_busy = true;
    assert!(!keep_idle_topics(&mut partitions));
}
