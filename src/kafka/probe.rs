//! Tries the settings of a Kafka ingress or egress once, for `fogfun doctor` and for the boards of a FogFun
//! cluster. It changes no offset at Kafka, and no topic unless it is told to create one.

use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::connector::flink_move::GATEWAY;
use fogfun_core::connector::io::{ConnectionNumber, ConnectorInput, SocketRequest};
use fogfun_core::connector::probe::{PeerProbe, ProbeGrade, ProbeVerdict};

use super::BATCH_BYTES_MOST;
use super::brokers::{BrokerResponse, Brokers};
use super::config::{KafkaConfig, Role};
use super::topics::{NewTopic, PreparedTopic, TopicRefusal, TopicSetup};
use super::wire::{AclOperation, AuthorizedOperations, TopicPartition, is_retriable};

/// Asks for the metadata, and logs in at each broker. The probe's clock never advances, so nothing is
/// retried.
pub struct ClusterProbe {
    brokers: Brokers,
    has_producer_id: bool,
    group_rights: Option<AuthorizedOperations>,
    preparation: Option<TopicSetup>,
}

/// What a probe has found at a Kafka that the connector can work with.
#[derive(Debug, PartialEq, Eq)]
pub struct ProbeFindings {
    pub brokers: usize,
    /// The missing permissions that do not stop the connector from transferring records.
    pub warnings: Vec<String>,
}

const NOW: Instant = Instant::MIN;

impl ClusterProbe {
    pub fn new(config: Arc<KafkaConfig>, seed: u64) -> Self {
        let mut brokers = Brokers::new(NOW, config, BATCH_BYTES_MOST, seed);
        brokers.may_create = false;
        Self { brokers, has_producer_id: false, group_rights: None, preparation: None }
    }

    /// Makes the probe also ask for the user's permissions and, for an egress, for a producer id.
    #[must_use]
    pub fn with_rights(mut self) -> Self {
        self.brokers.with_rights = true;
        self
    }

    /// Makes the probe also create the egress's topic if it is missing, and otherwise ask for the topic's
    /// settings.
    #[must_use]
    pub fn with_topic(self, wanted: NewTopic) -> Self {
        Self { preparation: Some(TopicSetup::new(wanted)), ..self }
    }

    fn take_answers(&mut self) {
        while let Some(answer) = self.brokers.poll_answer() {
            match (answer, &mut self.preparation) {
                (BrokerResponse::ProducerId(..), _) => self.has_producer_id = true,
                (BrokerResponse::GroupRights(rights), _) => self.group_rights = Some(rights),
                (BrokerResponse::Topic(error, response), Some(preparation)) => {
                    preparation.on_reply(error, response)
                }
                _ => {}
            }
        }
    }

    /// Why a broker does not answer, or refuses the login. A missing topic does not count as a failure.
    pub fn failure(&self) -> Option<&String> {
        self.brokers.failure()
    }

    /// Ends a probe that was made [with a topic](Self::with_topic), and returns the topic that it created or
    /// found.
    pub fn finish_topic(mut self) -> Result<PreparedTopic, TopicSetupError> {
        if let Some(outcome) = self.preparation.take().and_then(TopicSetup::finish) {
            return Ok(outcome?);
        }
        self.finish()?;
        Err(TopicSetupError::NoBroker)
    }

    /// Finishes the probe. An error lists every problem that was found.
    pub fn finish(mut self) -> Result<ProbeFindings, ProbeError> {
        // Ignore a temporary refusal: a new Kafka cluster refuses the first request for a producer id or a
        // coordinator.
        if is_retriable(self.brokers.refusal) {
            self.brokers.clear_problem(&TopicPartition::default());
        }

        let brokers = self.brokers.channels.range(0..).map(|(_, channel)| channel.failure.as_ref());
        let failure = self.failure().or_else(|| brokers.clone().flatten().next());
        let problems = self.brokers.problems().map(|problem| &problem.text);
        let mut errors: Vec<String> = failure.into_iter().chain(problems).cloned().collect();

        let mut warnings = Vec::new();
        match &self.brokers.sockets.config.role {
            Role::Ingress(ingress) => {
                errors.extend(self.lacks(AclOperation::Read));
                if let (Some(group), Some(rights)) = (&ingress.group, self.group_rights)
                    && rights.lack(AclOperation::Read)
                {
                    errors.push(format!("the user has no Read permission on the group `{group}`"));
                }
            }
            Role::Egress(_) => {
                errors.extend(self.lacks(AclOperation::Write));
                let lacks = self.lacks(AclOperation::Read);
                warnings.extend(lacks.map(|text| text + ", so results may arrive twice after a crash"));
            }
        }

        if errors.is_empty() {
            Ok(ProbeFindings { brokers: brokers.count(), warnings })
        } else {
            Err(ProbeError { reasons: errors })
        }
    }

    /// Describes each topic on which the user lacks this right.
    fn lacks(&self, operation: AclOperation) -> impl Iterator<Item = String> {
        let topics = self.brokers.topics.iter().filter(move |(_, topic)| topic.rights.lack(operation));
        topics.map(move |(name, _)| format!("the user has no {operation:?} permission on the topic `{name}`"))
    }
}

impl PeerProbe for ClusterProbe {
    fn take_requests(&mut self) -> Vec<SocketRequest> {
        let brokers = &mut self.brokers;
        brokers.channels.values_mut().for_each(|channel| channel.throttled_until = None);
        brokers.advance(NOW);
        brokers.channels.range_mut(0..).for_each(|(_, channel)| channel.open(&mut brokers.sockets));
        if brokers.with_rights && brokers.failure().is_none() {
            let config = Arc::clone(&brokers.sockets.config);
            match &config.role {
                Role::Egress(_) if self.has_producer_id => {}
                Role::Egress(_) => brokers.ask_for_producer_id(NOW),
                Role::Ingress(ingress) => {
                    if let (Some(group), None) = (&ingress.group, self.group_rights) {
                        brokers.ask_for_group_rights(NOW, group);
                    }
                }
            }
        }
        while let Some(preparation) = &mut self.preparation
            && let Some((id, request)) = preparation.next_request(&self.brokers)
        {
            self.brokers.ask(NOW, id, request);
            // Collect answers now, because a request that fails while it is being sent is answered at once.
            self.take_answers();
        }
        std::mem::take(&mut self.brokers.sockets.requests)
    }

    fn handle_input(&mut self, input: ConnectorInput) {
        self.brokers.handle_input(NOW, input);
        self.take_answers();
    }

    fn awaits(&self, connection: ConnectionNumber) -> bool {
        let mut channels = self.brokers.channels.values();
        channels.any(|channel| channel.number() == Some(connection) && channel.asked().is_some())
    }

    fn obstacle(&self) -> Option<String> {
        let place = self.brokers.sockets.config.cluster.place();
        Some(format!("There is no connection to Kafka at {place}: {}", self.failure()?))
    }

    fn verdict(self: Box<Self>) -> ProbeVerdict {
        let config = Arc::clone(&self.brokers.sockets.config);
        let (text, grade) = match self.finish() {
            Ok(ProbeFindings { brokers, warnings }) if warnings.is_empty() => {
                (format!("reached all brokers ({brokers}) and topics"), ProbeGrade::Ok)
            }
            Ok(ProbeFindings { warnings, .. }) => {
                (warnings.join("; "), ProbeGrade::Warn { advice: ADVICE_FOR_RIGHTS })
            }
            Err(error) if config.name == GATEWAY => {
                (error.to_string(), ProbeGrade::Fail { advice: ADVICE_FOR_GATEWAY })
            }
            Err(error) => (error.to_string(), ProbeGrade::Fail { advice: ADVICE }),
        };
        let text = format!("{}: {text}", config.cluster.place());
        ProbeVerdict { check: format!("kafka {}", config.name), text, grade }
    }
}

const ADVICE: &str = "correct module.yaml, or Kafka's listeners, topics or ACLs. The node keeps trying";
const ADVICE_FOR_RIGHTS: &str = "grant that permission in Kafka's ACLs (docs/reference/kafka.md)";
const ADVICE_FOR_GATEWAY: &str =
    "run `fogfun flink files`, which creates the topics, or fix module.yaml, or Kafka's listeners or ACLs";

/// The error of a probe: every problem that keeps the connector from working with this Kafka cluster.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", reasons.join("; "))]
pub struct ProbeError {
    reasons: Vec<String>,
}

/// Why a probe could neither create a topic nor confirm that it exists.
#[derive(Debug, thiserror::Error)]
pub enum TopicSetupError {
    #[error(transparent)]
    Refused(#[from] TopicRefusal),
    #[error(transparent)]
    Unusable(#[from] ProbeError),
    #[error("no broker answers")]
    NoBroker,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake_broker::{FakeKafka, RequestContext};
    use crate::wire::{AuthorizedOperations, TopicMetadata};

    const DESCRIBE: i32 = 1 << 8;
    const READ: i32 = DESCRIBE | 1 << 3;
    const WRITE: i32 = DESCRIBE | 1 << 4;

    fn probed(config: &KafkaConfig, mut kafka: FakeKafka) -> ClusterProbe {
        let mut probe = ClusterProbe::new(Arc::new(config.clone()), 0).with_rights();
        let mut requests = probe.take_requests();
        while let Some(request) = requests.pop() {
            match request {
                SocketRequest::Open { connection, .. } => {
                    probe.handle_input(ConnectorInput::Connected { connection });
                }
                SocketRequest::Transmit { connection, bytes } => {
                    let bytes = kafka.answer(RequestContext { broker: 0, link: 0, wall_ms: 0 }, bytes).frame;
                    probe.handle_input(ConnectorInput::Received { connection, bytes });
                }
                _ => {}
            }
            requests.extend(probe.take_requests());
        }
        probe
    }

    /// The simulated Kafka is too old to name rights, so they are put in afterwards.
    fn with(config: &KafkaConfig, on_topic: i32, on_group: i32) -> Result<Vec<String>, ProbeError> {
        let mut probe = probed(config, FakeKafka::default());
        let topic = TopicMetadata { rights: AuthorizedOperations(on_topic), ..TopicMetadata::default() };
        probe.brokers.topics.insert("t".into(), topic);
        probe.group_rights = Some(AuthorizedOperations(on_group));
        probe.finish().map(|usable| usable.warnings)
    }

    #[test]
    fn a_broker_that_names_no_rights_is_usable() {
        for config in [&KafkaConfig::sample_ingress(), &KafkaConfig::sample_egress()] {
            let usable = ProbeFindings { brokers: 3, warnings: Vec::new() };
            assert_eq!(probed(config, FakeKafka::default()).finish(), Ok(usable));
            assert_eq!(with(config, i32::MIN, 0), Ok(Vec::new()));
        }
    }

    #[test]
    fn each_missing_right_is_named() {
        assert_eq!(with(&KafkaConfig::sample_ingress(), READ, READ), Ok(Vec::new()));
        assert_eq!(with(&KafkaConfig::sample_egress(), READ | WRITE, 0), Ok(Vec::new()));
        assert!(
            with(&KafkaConfig::sample_ingress(), WRITE, READ)
                .unwrap_err()
                .to_string()
                .ends_with("Read permission on the topic `t`")
        );
        assert!(
            with(&KafkaConfig::sample_ingress(), READ, DESCRIBE)
                .unwrap_err()
                .to_string()
                .ends_with("Read permission on the group `g`")
        );
        assert!(
            with(&KafkaConfig::sample_egress(), READ, 0)
                .unwrap_err()
                .to_string()
                .ends_with("Write permission on the topic `t`")
        );
        assert!(with(&KafkaConfig::sample_egress(), WRITE, 0).unwrap()[0].contains("may arrive twice"));
    }

    #[test]
    fn a_broker_without_producer_ids_is_reached_but_useless_for_an_egress() {
        let probe = probed(
            &KafkaConfig::sample_egress(),
            FakeKafka { lacks_producer_ids: true, ..FakeKafka::default() },
        );
        assert_eq!(probe.failure(), None);
        assert!(probe.finish().unwrap_err().to_string().contains("InitProducerId"));
    }
}
