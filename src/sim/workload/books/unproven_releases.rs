//! Accounts for the records that the node has logged as `release-unproven`.

use std::collections::{BTreeMap, BTreeSet};

use fogfun_mqtt::codec::Publish;

use super::arrivals::TopicArrivals;
use crate::client::message_id_of;
use crate::simulation::Simulation;

/// Counts, by topic, the records that the node logged as possibly lost and that never arrived
/// (docs/internals/decisions/0007-releases-after-a-lost-session.md).
pub(crate) fn lost_counts(simulation: &Simulation, received: &[Publish]) -> BTreeMap<String, i64> {
    let logged = simulation.logged.get("release-unproven").map(Vec::as_slice).unwrap_or_default();
    let named = logged.iter().filter_map(|text| {
        let (place, rest) = text.split_once(": message ")?;
        Some((place.rsplit(": ").next()?, rest.split(':').next()?))
    });
    let came: BTreeSet<&str> = received.iter().filter_map(message_id_of).collect();
    let mut losses = BTreeMap::new();
    for (topic, id) in named.collect::<BTreeSet<_>>() {
        *losses.entry(topic.to_owned()).or_default() += i64::from(!came.contains(id));
    }
    losses
}

/// Whether all records arrived in order, except logged losses, which may include a topic's last record.
pub(super) fn is_loss_logged(
    simulation: &Simulation,
    received: &[Publish],
    expected: &BTreeMap<String, i64>,
) -> bool {
    let losses = lost_counts(simulation, received);
    expected.iter().all(|(topic, &expected)| {
        let lost_at_most = losses.get(topic).copied().unwrap_or(0);
        TopicArrivals::from_received(received, topic, expected)
            .is_ok_and(|arrivals| arrivals.late == 0 && expected - arrivals.came <= lost_at_most)
    })
}
