//! What the connector needs to know of an egress, whether a web service or an asked function is behind it.

use std::time::Duration;

use fogfun_core::connector::outlasts_late_commit;
use fogfun_core::value::TypeName;

use super::config::{BodyFormat, EgressConfig};
use super::places::InFlightLimit;

pub(super) struct LaneSettings {
    pub(super) name: TypeName,
    pub(super) peer: LanePeer,
    pub(super) format: BodyFormat,
    /// Whether functions may send questions to this egress.
    pub(super) answers: bool,
    /// The age at which a waiting result becomes a dead letter.
    pub(super) give_up_after: Option<Duration>,
    /// The least time between the starts of two requests; zero without `rate`.
    pub(super) spacing: Duration,
    pub(super) places: InFlightLimit,
}

pub(super) enum LanePeer {
    Server {
        /// The scheme, the host and the port of the URL.
        origin: String,
        /// Whether the URL or a header depends on the sender or the value.
        varies_by_record: bool,
    },
    /// A function of the application, which takes only questions.
    Function,
}

impl LaneSettings {
    pub(super) fn from_config(config: &EgressConfig) -> Self {
        Self {
            name: config.name.clone(),
            peer: LanePeer::Server {
                origin: config.url.origin(),
                varies_by_record: config.varies_by_record(),
            },
            format: config.format,
            answers: config.answers,
            give_up_after: config.give_up_after,
            spacing: config.spacing,
            places: config.places,
        }
    }

    pub(super) fn calls_function(&self) -> bool {
        matches!(self.peer, LanePeer::Function)
    }

    /// Whether the values are readings, as points for InfluxDB are.
    pub(super) fn has_readings(&self) -> bool {
        self.format == BodyFormat::Influx && outlasts_late_commit(self.give_up_after)
    }

    pub(super) fn varies_by_record(&self) -> bool {
        matches!(self.peer, LanePeer::Server { varies_by_record: true, .. })
    }
}
