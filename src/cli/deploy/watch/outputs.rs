//! Reads from a node's status how its outputs to functions and URLs fare, which the counters of its function
//! types do not show.
//!
//! The node cannot tell a mistake in an output's function from a database that is down, so every failure of
//! such a function counts. It can tell that of a web service, so a URL fails only if it is refused.

use std::collections::{BTreeMap, BTreeSet};

use fogfun_core::admin::sentences::{delivery_error, why_results_wait, without_response_body};
use fogfun_core::admin::{AlarmKind, ConnectorStatus, DeadLetterKind, Status};

/// Returns each output that fails now, or has given up a result since the node's start, with the errors.
pub(super) fn failures(status: &Status) -> BTreeMap<&str, Vec<&str>> {
    let mut failures = BTreeMap::new();
    for output in outputs(status) {
        let errors =
            if output.calls_function { errors_of_function(status, output) } else { refusals(status, output) };
        if !errors.is_empty() {
            failures.insert(output.name.as_str(), errors);
        }
    }
    failures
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

fn errors_of_function<'s>(status: &'s Status, output: &'s ConnectorStatus) -> Vec<&'s str> {
    // A call that exceeds its timeout has no error of its own.
    let present = problems(output, AlarmKind::HttpFailing).map(|why| delivery_error(why).unwrap_or(why));
    // The problem ends when the last result expires, but that dead letter quotes the error.
    let given_up = [DeadLetterKind::Refused, DeadLetterKind::Expired]
        .into_iter()
        .filter_map(|kind| delivery_error(newest_letter(status, output, kind)?));
    present.chain(given_up).collect()
}

/// The bodies of the responses are left out, because they may differ for each request.
fn refusals<'s>(status: &'s Status, output: &'s ConnectorStatus) -> Vec<&'s str> {
    let present = problems(output, AlarmKind::HttpHeld).map(|why| without_response_body(why).unwrap_or(why));
    let given_up = newest_letter(status, output, DeadLetterKind::Refused).and_then(without_response_body);
    present.chain(given_up).collect()
}

fn problems(output: &ConnectorStatus, kind: AlarmKind) -> impl Iterator<Item = &str> {
    let problems = output.problems.iter().filter(move |problem| problem.kind == kind);
    problems.map(|problem| why_results_wait(&problem.text))
}

/// Returns the reason of the output's newest dead letter of this kind, unless that is older than the start.
fn newest_letter<'s>(status: &'s Status, output: &ConnectorStatus, kind: DeadLetterKind) -> Option<&'s str> {
    let start_ms = status.node.runtime_ms.saturating_sub(status.node.uptime_ms);
    let group = status.dead_letters().find(|group| group.of == output.name && group.kind == kind.as_str())?;
    let letter = group.newest.as_ref()?;
    (letter.at_ms >= start_ms).then_some(&letter.reason)
}
