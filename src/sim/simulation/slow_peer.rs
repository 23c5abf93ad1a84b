//! A peer that answers one egress late, although nothing fails. Healing does not make it faster.

use embassy_time::Duration;
use fogfun_core::value::TypeName;
use fogfun_core::wiring::Wiring;
use fogfun_worker::io::ConnectorIndex;

use super::{PipeId, Simulation};

#[derive(Clone, Copy)]
pub(super) struct SlowPeer {
    egress: ConnectorIndex,
    answer_time: Duration,
}

impl Simulation {
    /// Delays each answer to this egress by this time, whatever its kind.
    pub(crate) fn set_slow_peer(&mut self, slow: Option<(&TypeName, Duration)>) {
        self.slow_peer = slow.and_then(|(egress, answer_time)| {
            Some(SlowPeer { egress: ConnectorIndex(self.application.egress(egress)?), answer_time })
        });
    }

    /// The time by which a connector's peer delays its answers.
    pub(super) fn slowness_for(&self, connector: ConnectorIndex) -> Duration {
        self.slow_peer.filter(|slow| slow.egress == connector).map_or(Duration::MIN, |slow| slow.answer_time)
    }

    /// The time by which a broker delays what it sends through this pipe.
    pub(super) fn slowness_of(&self, pipe: PipeId) -> Duration {
        let PipeId::FromBroker(link) = pipe else { return Duration::MIN };
        let connector = self.links.get(&link).map(|link| link.connector).or(self.kafka.connector_of(link));
        connector.map_or(Duration::MIN, |connector| self.slowness_for(connector))
    }
}
