//! Tries the settings of a Kafka ingress or egress once, for `fogfun doctor` and for the boards of a cluster.
//! It changes nothing at Kafka.

use std::sync::Arc;

use embassy_time::Instant;

use super::BATCH_BYTES_MOST;
use super::brokers::Brokers;
use super::config::KafkaConfig;
use crate::connector::io::{ConnectionNumber, ConnectorInput, SocketRequest};

/// Asks for the metadata, and logs in at each broker. Time stands still, so nothing is tried twice.
pub struct Probe(Brokers);

const NOW: Instant = Instant::MIN;

impl Probe {
    pub fn new(config: Arc<KafkaConfig>, seed: u64) -> Self {
        let mut brokers = Brokers::new(NOW, config, BATCH_BYTES_MOST, seed);
        brokers.may_create = false;
        Self(brokers)
    }

    pub fn handle_input(&mut self, input: ConnectorInput) {
        self.0.handle_input(NOW, input);
    }

    /// The probe has ended when it has no requests, and awaits no answer.
    pub fn take_requests(&mut self) -> Vec<SocketRequest> {
        let brokers = &mut self.0;
        brokers.channels.values_mut().for_each(|channel| channel.throttled_until = None);
        brokers.advance(NOW);
        brokers.channels.range_mut(0..).for_each(|(_, channel)| channel.open(&mut brokers.sockets));
        std::mem::take(&mut brokers.sockets.requests)
    }

    pub fn awaits(&self, connection: ConnectionNumber) -> bool {
        self.0
            .channels
            .values()
            .any(|channel| channel.number() == Some(connection) && channel.asked().is_some())
    }

    /// Why a broker does not answer, or refuses the login. A missing topic is no failure.
    pub fn failure(&self) -> Option<&String> {
        self.0.failure()
    }

    /// Returns the number of brokers, or all that is wrong.
    pub fn finish(self) -> Result<usize, String> {
        let brokers = self.0.channels.range(0..).map(|(_, channel)| channel.failure.as_ref());
        let failure = self.0.failure().or_else(|| brokers.clone().flatten().next());
        let problems = self.0.problems().map(|problem| &problem.text);
        let all: Vec<&str> = failure.into_iter().chain(problems).map(String::as_str).collect();
        if all.is_empty() { Ok(brokers.count()) } else { Err(all.join("; ")) }
    }
}
