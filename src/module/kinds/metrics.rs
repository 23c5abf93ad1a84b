//! `fogfun.metrics.v1/mqtt`: the broker to which the node publishes metrics.

use std::time::Duration;

use fogfun_mqtt::client::metrics::{NODE_BYTES_MAX, is_node_name};
use fogfun_mqtt::config::{MetricsConfig, MetricsRoot};

use super::mqtt;
use crate::error::ErrorCollector;
use crate::fields::{self, MappingReader};
use crate::settings::DeclaredSettings;
use crate::yaml::Yaml;

pub(super) fn read(spec: &Yaml, errors: &mut ErrorCollector) -> Option<DeclaredSettings<MetricsConfig>> {
    let mut fields = MappingReader::new(spec, "`spec` of `fogfun.metrics.v1/mqtt`", errors)?;
    let mut files = Vec::new();
    let broker = mqtt::broker(&mut fields, &mut files, errors);
    let node_node = fields.optional("node");
    let node = node_node.and_then(|node| fields::text(node, errors)).map(str::to_owned);
    if let (Some(name), Some(node)) = (&node, node_node)
        && !is_node_name(name)
    {
        let message = format!("`{name}` is not a valid node name");
        let help = format!("one level of a topic: at most {NODE_BYTES_MAX} bytes without `/`, `+` and `#`");
        errors.add(node.place, message, help);
    }
    let client_id = fields.optional("clientId").and_then(|node| mqtt::client_id(node, errors));
    let user = mqtt::login(&mut fields, broker.protocol, &mut files, errors);
    let user_at_named_broker = fields.optional("broker").and(user.as_deref());
    // Prefer an id based on the user: the default id contains the host name, which sites often share.
    let client_id = client_id.or(user_at_named_broker.map(|user| format!("{user}-fogfun-metrics")));
    let keep_alive = mqtt::keep_alive(&mut fields, errors);
    let interval = fields.duration("interval", INTERVAL_MIN, INTERVAL_MAX, errors).unwrap_or(INTERVAL);
    fields.finish(errors);
    let root = MetricsRoot::default();
    let config = MetricsConfig { broker, node, client_id, user, password: None, keep_alive, interval, root };
    Some(DeclaredSettings::new(config, spec, files))
}

/// The default interval, as for Mosquitto's `$SYS` topics. Collecting the metrics takes worker 0 about a
/// millisecond on a Pi.
const INTERVAL: Duration = Duration::from_secs(10);
/// Collecting the metrics more often would distort them.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Metrics that are published less often are useless for monitoring.
const INTERVAL_MAX: Duration = Duration::from_secs(3_600);
