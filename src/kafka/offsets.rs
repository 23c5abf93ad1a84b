//! Keeps an edit of `module.yaml` from making a Kafka ingress skip or repeat records, or from hiding that
//! Kafka deleted unread ones.
//!
//! Offsets stay under the id under which they were first stored, and are never copied or deleted. So a module
//! can be rolled out board by board, and rolled back. If an ingress would read a topic whose offsets lie
//! unused under another id, the node refuses to start until the module says `storedAs` or `ignoreOffsetsOf`.

use std::any::Any;
use std::sync::Arc;

use fogfun_core::admin::WorkerStatus;
use fogfun_core::connector::{ConnectorConfig, KeptKeys, LeftoverKeys, SessionCleanupPlan, StoredEntries};
use fogfun_core::state::value::encode;

use super::config::{KafkaConfig, TopicConfig};
use super::values::{ConsumerPosition, position_of, topic_number};

/// Handles the stored keys of a Kafka ingress or egress that the module no longer uses. Offsets are kept, and
/// may make the node refuse to start.
pub fn retire(leftover: LeftoverKeys<'_>) -> SessionCleanupPlan {
    let mut unused = UnusedOffsets::survey(leftover.name, &leftover.stored);
    if unused.topics.is_empty() {
        return SessionCleanupPlan::from_outbox(leftover);
    }
    unused.refusals = refusals(leftover.module, &unused.topics);
    SessionCleanupPlan { kept: Some(Box::new(unused)), ..SessionCleanupPlan::from_outbox(leftover) }
}

/// The Kafka offsets that are stored under an ingress id which the module no longer uses.
#[derive(Default)]
pub struct UnusedOffsets {
    /// Pairs of the id that stores the offsets and the hash of a topic's name, one for each topic with
    /// offsets.
    pub topics: Vec<(String, u64)>,
    /// Describes the records that Kafka deleted before the former ingress read them. Cleared when the
    /// operator accepts that loss.
    pub gap: Option<String>,
    /// The stored offsets without their counts of missed records, to be written when the operator accepts
    /// that loss.
    accepted: StoredEntries,
    refusals: Vec<String>,
}

impl UnusedOffsets {
    pub fn survey(id: &str, stored: &StoredEntries) -> Self {
        let mut unused = Self::default();
        let mut missed = 0_i64;
        for (key, value) in stored {
            let Some((topic, _, position)) = position_of(key, value) else { continue };
            if unused.topics.last().is_none_or(|(_, last)| *last != topic) {
                unused.topics.push((id.to_owned(), topic));
            }
            if let Some(count) = position.missed {
                let mut accepted = Vec::new();
                encode(&ConsumerPosition { missed: None, ..position }, &mut accepted);
                unused.accepted.push((key.clone(), accepted));
                missed = missed.saturating_add(count);
            }
        }
        unused.gap = (missed > 0).then(|| format!("{id}: {}", describe_gap(missed)));
        unused
    }
}

impl KeptKeys for UnusedOffsets {
    fn refusals(&self) -> &[String] {
        &self.refusals
    }

    fn add_status(&self, status: &mut WorkerStatus) {
        status.offsets.extend_from_slice(&self.topics);
        status.gaps.extend(self.gap.clone());
    }

    fn accept_loss(&mut self) -> StoredEntries {
        self.gap = None;
        std::mem::take(&mut self.accepted)
    }
}

pub fn describe_gap(missed: i64) -> String {
    format!("up to {missed} records were missed, because Kafka deleted them before they were read")
}

/// Returns why the node must not start: an ingress would read a topic whose offsets lie unused under another
/// id. `stored` has pairs of such an id and the hash of the topic's name.
pub fn refusals(module: &[Arc<dyn ConnectorConfig>], stored: &[(String, u64)]) -> Vec<String> {
    let module: Vec<&KafkaConfig> =
        module.iter().filter_map(|config| (&**config as &dyn Any).downcast_ref()).collect();
    let mut refusals = Vec::new();
    for (id, number) in stored {
        if module.iter().any(|config| config.home_id() == id && config.read(*number).is_some()) {
            continue;
        }
        for config in &module {
            let is_unanswered =
                |topic: &&TopicConfig| topic.ignored.iter().all(|ignored| ignored.as_str() != id);
            let Some(TopicConfig { name: topic, .. }) = config.read(*number).filter(is_unanswered) else {
                continue;
            };
            refusals.push(format!(
                "the ingress `{}` would skip or repeat records of `{topic}`, whose offsets are stored under \
                 `{id}`. To continue from those offsets, read the topic in an ingress with `storedAs: {id}`. \
                 To ignore them, add `ignoreOffsetsOf: [{id}]` to the topic's entry \
                 (docs/reference/kafka.md)",
                config.name
            ));
        }
    }
    refusals
}

impl KafkaConfig {
    /// The settings of the topic whose name hashes to `number`, if this connector is an ingress that reads
    /// it.
    pub(super) fn read(&self, number: u64) -> Option<&TopicConfig> {
        self.topics_read().iter().rfind(|topic| topic_number(&topic.name) == number)
    }
}
