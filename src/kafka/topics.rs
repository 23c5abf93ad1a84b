//! Creates a missing topic, or finds out how an existing one is set up, within a [probe](super::Probe).

use super::brokers::Brokers;
use super::wire::{Request, Response, code, describe};

/// A topic to create. It gets three replicas, or one on each broker if there are fewer.
#[derive(Clone, Copy, Debug)]
pub struct NewTopic {
    pub partitions: u16,
    pub retention_ms: i64,
}

/// A topic that exists now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PreparedTopic {
    pub is_new: bool,
    pub partitions: usize,
    pub replicas: usize,
    /// The replicas that a new topic gets in this cluster.
    pub replicas_wanted: usize,
    /// The name and value of each setting. It is empty for a new topic, and if the broker refuses to report
    /// them.
    pub settings: Vec<(String, String)>,
}

/// Creates a topic, or queries its settings if it exists. It asks one broker after the other, because without
/// KRaft only the controller creates topics.
pub(super) struct TopicSetup {
    wanted: NewTopic,
    asked: Vec<i32>,
    /// What the topic is, or will be, if the request in flight succeeds.
    expected: Option<PreparedTopic>,
    /// The outcome so far. `is_final` is set once asking another broker could not change it.
    outcome: Option<Result<PreparedTopic, TopicRefusal>>,
    is_final: bool,
}

impl TopicSetup {
    pub(super) fn new(wanted: NewTopic) -> Self {
        Self { wanted, asked: Vec::new(), expected: None, outcome: None, is_final: false }
    }

    /// The topic that was created or found, or why that failed; `None` if no broker has answered.
    pub(super) fn finish(self) -> Option<Result<PreparedTopic, TopicRefusal>> {
        self.outcome
    }

    /// Returns a broker's id, and the request that it must get now.
    pub(super) fn next_request(&mut self, brokers: &Brokers) -> Option<(i32, Request)> {
        if self.is_final || self.expected.is_some() {
            return None;
        }

        let (name, metadata) = brokers.topics.iter().next()?;
        let mut channels = brokers.channels.range(0..);
        let (&id, _) = channels.find(|(id, channel)| channel.is_free() && !self.asked.contains(id))?;

        let replicas_wanted = brokers.channels.range(0..).count().min(REPLICAS);
        let topic = PreparedTopic { replicas_wanted, ..PreparedTopic::default() };
        let (topic, request) = match metadata.error {
            0 => (
                PreparedTopic { partitions: metadata.leaders.len(), replicas: metadata.replicas, ..topic },
                Request::DescribeTopic(name.clone()),
            ),
            code::UNKNOWN_TOPIC => {
                let NewTopic { partitions, retention_ms } = self.wanted;
                let replicas = replicas_wanted;
                (
                    PreparedTopic { is_new: true, partitions: partitions.into(), replicas, ..topic },
                    Request::CreateTopic { name: name.clone(), partitions, replicas, retention_ms },
                )
            }
            error => {
                self.outcome = Some(Err(TopicRefusal::Code(error)));
                self.is_final = true;
                return None;
            }
        };

        self.expected = Some(topic);
        self.asked.push(id);
        Some((id, request))
    }

    pub(super) fn on_reply(&mut self, error: i16, response: Option<Response>) {
        let Some(topic) = self.expected.take() else { return };
        self.is_final = ![code::NETWORK, NOT_CONTROLLER].contains(&error);
        self.outcome = Some(match response {
            Some(Response::Settings(settings)) => Ok(PreparedTopic { settings, ..topic }),
            _ if error == 0 || !topic.is_new => Ok(topic),
            Some(Response::Refusal(Some(why))) => Err(TopicRefusal::Explained { code: error, why }),
            _ if error == code::NETWORK => Err(TopicRefusal::Unanswered),
            _ => Err(TopicRefusal::Code(error)),
        });
    }
}

const REPLICAS: usize = 3;
const NOT_CONTROLLER: i16 = 41;

/// Why a broker has not created or described a topic.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TopicRefusal {
    #[error("{}", describe(*.0))]
    Code(i16),
    #[error("{}: {}", describe(*code), why.escape_debug())]
    Explained { code: i16, why: String },
    #[error("the broker did not answer the request to create it")]
    Unanswered,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_reply(is_new: bool, error: i16, response: Option<Response>) -> TopicSetup {
        let mut preparation = TopicSetup::new(NewTopic { partitions: 8, retention_ms: 1 });
        preparation.expected = Some(PreparedTopic { is_new, ..PreparedTopic::default() });
        preparation.on_reply(error, response);
        preparation
    }

    #[test]
    fn only_a_broker_that_is_away_or_no_controller_is_followed_by_another() {
        for (error, is_final) in [(0, true), (29, true), (NOT_CONTROLLER, false), (code::NETWORK, false)] {
            let preparation = after_reply(true, error, Some(Response::Refusal(None)));
            assert_eq!(preparation.is_final, is_final, "{error}");
            assert_eq!(preparation.finish().unwrap().is_ok(), error == 0);
        }
    }

    #[test]
    fn a_topic_whose_settings_are_secret_still_exists() {
        assert_eq!(after_reply(false, 29, None).finish(), Some(Ok(PreparedTopic::default())));
    }
}
