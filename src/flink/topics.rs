//! The topics that belong to an application on Flink: how they are created, and what an existing one needs.

use std::sync::Arc;

use fogfun_kafka::config::{ClusterConfig, KafkaConfig};
use fogfun_kafka::{NewTopic, PreparedTopic};

use super::{FlinkApplication, IngressEgressMode, probe};

/// The settings of the topics that FogFun creates. The number of partitions limits how many Flink tasks read
/// a topic, and must never change. The retention limits how long Flink or the node may be down (chosen:
/// longer than a holiday).
pub const WANTED: NewTopic = NewTopic { partitions: 8, retention_ms: 30 * DAY_MS };
const DAY_MS: i64 = 24 * 3_600 * 1_000;

/// The topics that only FogFun and Flink use, each with the Kafka settings for probing it.
pub fn own(deployment: &FlinkApplication) -> Vec<(String, Arc<KafkaConfig>)> {
    let names = match &deployment.edge {
        IngressEgressMode::Node(config) => vec![config.topic_in(), config.topic_out()],
        IngressEgressMode::Kafka(_) => vec![deployment.own_topic()],
    };
    names.into_iter().map(|name| (name.clone(), probe(own_cluster(deployment), name))).collect()
}

/// The Kafka cluster that has the topics which only FogFun and Flink use. Without a node, it is that of the
/// first ingress or egress; a module always has one.
pub fn own_cluster(deployment: &FlinkApplication) -> &ClusterConfig {
    match &deployment.edge {
        IngressEgressMode::Node(config) => &config.cluster,
        IngressEgressMode::Kafka(all) => &all[0].cluster,
    }
}

/// Describes a topic for the operator, with a further line for each risky setting. Fails if the topic is
/// compacted, since it would lose records.
pub fn judge(name: &str, topic: &PreparedTopic) -> Result<Vec<String>, CompactedTopicError> {
    let PreparedTopic { is_new, partitions, replicas, replicas_wanted, settings } = topic;
    let shape = format!("partitions: {partitions}, replicas: {replicas}");
    let days = WANTED.retention_ms / DAY_MS;
    if *is_new {
        return Ok(vec![format!("created the topic {name} ({shape}, kept for {days} days)")]);
    }

    let setting = |key: &str| settings.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str());
    let bound = |key: &str| setting(key).and_then(|value| value.parse::<i64>().ok()).filter(|it| *it >= 0);
    if setting("cleanup.policy").is_some_and(|policy| policy.contains("compact")) {
        return Err(CompactedTopicError { name: name.to_owned() });
    }

    let mut lines = vec![format!("found the topic {name} ({shape})")];
    if *partitions < WANTED.partitions.into() {
        lines.push(format!(
            "  The number of partitions limits how many Flink tasks share the work, and must not change \
             after the move. To get {} partitions, delete the topic before the move and run this again.",
            WANTED.partitions
        ));
    }
    if replicas < replicas_wanted {
        lines.push(format!(
            "  Records may be lost if a broker fails. Give the topic {replicas_wanted} replicas."
        ));
    }

    if settings.is_empty() {
        lines.push(format!(
            "  Kafka did not report the topic's settings. Check that it keeps records for {days} days."
        ));
    }
    if let Some(ms) = bound("retention.ms").filter(|ms| *ms < WANTED.retention_ms) {
        lines.push(format!(
            "  It keeps records for {} hours, so a longer outage loses some. Set its `retention.ms` to {}.",
            ms / 3_600_000,
            WANTED.retention_ms
        ));
    }
    if let Some(bytes) = bound("retention.bytes") {
        lines.push(format!(
            "  It keeps {bytes} bytes of each partition, so a larger backlog loses records. Set its \
             `retention.bytes` to -1."
        ));
    }
    Ok(lines)
}

/// The error for a topic whose settings would make Kafka drop records that Flink or the node needs.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "The topic {name} is compacted, so Kafka would keep only the last message of each id. Set its \
     `cleanup.policy` to `delete`, and run this again."
)]
pub struct CompactedTopicError {
    name: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(
        partitions: usize,
        replicas: usize,
        setting: (&str, &str),
    ) -> Result<String, CompactedTopicError> {
        let settings = vec![(setting.0.to_owned(), setting.1.to_owned())];
        let topic = PreparedTopic { is_new: false, partitions, replicas, replicas_wanted: 3, settings };
        judge("home.in", &topic).map(|lines| lines[1..].concat())
    }

    #[test]
    fn each_weakness_of_an_existing_topic_is_named() {
        let for_ever = ("retention.ms", "-1");
        assert_eq!(found(8, 3, for_ever), Ok(String::new()));
        assert!(found(1, 3, for_ever).unwrap().contains("To get 8"));
        assert!(found(8, 1, for_ever).unwrap().contains("3 replicas"));
        assert!(found(8, 3, ("retention.ms", "604800000")).unwrap().contains("168 hours"));
        assert!(found(8, 3, ("retention.bytes", "1000")).unwrap().contains("1000 bytes"));
    }

    #[test]
    fn a_compacted_topic_is_refused() {
        assert!(
            found(8, 3, ("cleanup.policy", "compact,delete")).unwrap_err().to_string().contains("compacted")
        );
    }
}
