//! The list of protocols. docs/internals/connectors.md has the steps for a new one.
//!
//! MQTT and schedules are in `kinds` instead, because reading their documents depends on other documents and
//! on the board's limits.

use fogfun_core::connector::{LeftoverKeys, SessionCleanupPlan};
use fogfun_core::state::key::{ConnectorKind, Key};
use fogfun_document::protocol::ConnectorProtocol;

/// A stored key belongs to the first protocol that owns it.
pub(crate) const PROTOCOLS: &[&dyn ConnectorProtocol] = &[
    cfg_select! {
        feature = "http" => &fogfun_http::reader::HttpProtocol,
        _ => &fogfun_document::missing_feature::MissingFeature {
            feature: "http",
            kinds: &[
                "fogfun.http.v1/ingress",
                "fogfun.http.v1/egress",
                "io.statefun.playground.v1/ingress",
                "io.statefun.playground.v1/egress",
            ],
            owns: |_| false,
        },
    },
    cfg_select! {
        feature = "flink" => &fogfun_flink::reader::FlinkProtocol,
        _ => &fogfun_document::missing_feature::MissingFeature {
            feature: "flink",
            kinds: &["fogfun.flink.v1/cluster"],
            owns: |key| *key == fogfun_core::connector::flink_move::PHASE_KEY,
        },
    },
    cfg_select! {
        feature = "kafka" => &fogfun_kafka::reader::KafkaProtocol,
        _ => &fogfun_document::missing_feature::MissingFeature {
            feature: "kafka",
            kinds: &["io.statefun.kafka.v1/ingress", "io.statefun.kafka.v1/egress"],
            owns: |key| key.writer() == Some(ConnectorKind::Kafka),
        },
    },
];

/// Decides what becomes of stored keys that no connector uses. Each protocol judges its own keys.
pub(crate) fn retire(mut rest: LeftoverKeys<'_>) -> SessionCleanupPlan {
    let mut retired =
        fogfun_mqtt::connector::retire(take(&mut rest, |key| key.writer() == Some(ConnectorKind::Mqtt)));
    for protocol in PROTOCOLS {
        retired = retired.and(protocol.retire(take(&mut rest, |key| protocol.owns(key))));
    }
    retired.and(SessionCleanupPlan::from_outbox(rest))
}

fn take<'a>(from: &mut LeftoverKeys<'a>, is_own: impl Fn(&Key<'_>) -> bool) -> LeftoverKeys<'a> {
    let own = from.stored.extract_if(.., |(key, _)| Key::decode(key).is_some_and(|key| is_own(&key)));
    LeftoverKeys { stored: own.collect(), ..*from }
}
