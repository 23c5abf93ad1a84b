//! Reads from a node's status how its outputs to functions and URLs fare, which the counters of its function
//! types do not show.
//!
//! The node cannot tell a mistake in an output's function from a database that is down, so every failure of
//! such a function counts. It can tell that of a web service, so a URL fails only if it is refused.

use std::collections::{BTreeMap, BTreeSet};

use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::{AlarmKind, ConnectorStatus, DeadLetterKind, Status};

/// Returns each output that fails now, or has given up a result since the node's start, with the failures. A
/// board of an earlier version names none.
pub(super) fn failures(status: &Status) -> BTreeMap<&str, &[Failure]> {
    let failing = outputs(status).filter(|output| has_failed(status, output));
    failing.map(|output| (output.name.as_str(), &output.failures[..])).collect()
}

/// Returns the outputs that have delivered a result since the node's start.
pub(super) fn delivering(status: &Status) -> BTreeSet<String> {
    outputs(status).filter(|output| output.published > 0).map(|output| output.name.clone()).collect()
}

/// Returns the outputs whose function is in a call, and has not completed any.
pub(super) fn in_first_call(status: &Status) -> impl Iterator<Item = &str> {
    outputs(status)
        .filter(|output| output.calls_function && output.outbox_in_flight > 0 && output.published == 0)
        .map(|output| output.name.as_str())
}

fn outputs(status: &Status) -> impl Iterator<Item = &ConnectorStatus> {
    status.connectors().filter(|connector| connector.is_on_demand)
}

fn has_failed(status: &Status, output: &ConnectorStatus) -> bool {
    let alarm = if output.calls_function { AlarmKind::HttpFailing } else { AlarmKind::HttpHeld };
    let has_problem = output.problems.iter().any(|problem| problem.kind == alarm);

    let start_ms = status.node.runtime_ms.saturating_sub(status.node.uptime_ms);
    let is_refusal = |kind: &str| kind == DeadLetterKind::Refused.as_str();
    let refused = status.dead_letters().find(|group| group.of == output.name && is_refusal(&group.kind));
    let newest = refused.and_then(|group| group.newest.as_ref());
    let is_old_refusal = newest.is_some_and(|letter| letter.failure.is_none() && letter.at_ms >= start_ms);

    !output.failures.is_empty() || has_problem || is_old_refusal
}
