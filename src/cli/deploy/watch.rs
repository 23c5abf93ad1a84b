//! Judges a new version by its first calls, from the active node's status before and after. It is pure.
//!
//! A failure is new unless the function has failed in the same way before. Its values and line numbers do not
//! count for that, so a device that keeps sending nonsense does not blame each update.

use std::time::Duration;

use fogfun_core::admin::reasons::FailedCall;
use fogfun_core::admin::{FunctionStatus, Status};

/// Chosen: it covers the devices that report every few seconds, and is short beside an update.
const WATCH_TIME: Duration = Duration::from_secs(6);
/// Chosen: enough for the messages that have waited during the restart.
const QUIET_WATCH_TIME: Duration = Duration::from_secs(1);

#[derive(Debug, PartialEq, Eq)]
pub(super) struct NewFailure {
    pub(super) function_type: String,
    pub(super) cause: Option<String>,
}

/// Returns how long to watch. A node that had no call in such a time, on average, is not expected to get one.
pub(super) fn time(before: Option<&Status>, now: &Status) -> Duration {
    let calls = |status: &Status| status.functions().map(|function| function.r#in).sum::<u64>();
    let was_busy = before.is_some_and(|before| {
        let uptime = Duration::from_millis(before.node.uptime_ms);
        calls(before) > 0 && u128::from(calls(before)) * WATCH_TIME.as_millis() >= uptime.as_millis()
    });
    if was_busy || calls(now) > 0 { WATCH_TIME } else { QUIET_WATCH_TIME }
}

/// Whether a function has raised an error. A call that gets no answer may still succeed when it is repeated.
pub(super) fn has_raised(status: &Status, failure: &NewFailure) -> bool {
    status.functions().any(|it| it.function_type == failure.function_type && it.invocation_failures > 0)
}

pub(super) fn new_failures(before: Option<&Status>, now: &Status) -> Vec<NewFailure> {
    let mut failures = Vec::new();
    for function_type in failing(now) {
        let known: Vec<String> = before.iter().flat_map(|it| causes(it, function_type)).map(kind).collect();
        let has_failed = before.is_some_and(|before| failing(before).contains(&function_type));
        let cause =
            causes(now, function_type).into_iter().find(|cause| !known.contains(&kind(cause.clone())));
        let is_new = match cause {
            Some(_) => !has_failed || !known.is_empty(),
            None => !has_failed && causes(now, function_type).is_empty(),
        };
        if is_new {
            failures.push(NewFailure { function_type: function_type.to_owned(), cause });
        }
    }
    failures
}

/// Returns the function types that have failed since the node's start.
fn failing(status: &Status) -> Vec<&str> {
    let has_failed =
        |function: &&FunctionStatus| function.invocation_failures > 0 || function.ids_failing > 0;
    let mut types: Vec<&str> = status.functions().filter(has_failed).map(|it| &*it.function_type).collect();
    types.sort_unstable();
    types.dedup();
    types
}

/// Returns the latest reasons for which a function has failed since the node's start.
fn causes(status: &Status, function_type: &str) -> Vec<String> {
    let mut causes = Vec::new();
    for endpoint in status.workers.iter().flat_map(|worker| &worker.endpoints) {
        let last = endpoint.last_error.iter().filter(|it| it.call.starts_with(&format!("{function_type}/")));
        causes.extend(last.map(|failed| failed.cause.clone()));
        let failing = endpoint.failing.iter().filter(|it| it.function_type == function_type);
        causes.extend(failing.map(|failing| failing.error.clone()));
    }
    let start_ms = status.node.runtime_ms.saturating_sub(status.node.uptime_ms);
    let newest =
        status.dead_letters().filter(|it| it.of == function_type).filter_map(|it| it.newest.as_ref());
    let recent = newest.filter(|letter| letter.at_ms >= start_ms);
    causes.extend(recent.map(|letter| FailedCall::from(letter.reason.clone()).cause));
    causes
}

/// Removes the numbers and the quoted values from a cause.
fn kind(cause: String) -> String {
    let outside_quotes = cause.split(['\'', '"']).step_by(2);
    outside_quotes.flat_map(str::chars).filter(|letter| !letter.is_ascii_digit() && *letter != '.').collect()
}

/// Returns what the programs have printed, from their first traceback on.
pub(super) fn tracebacks(status: &Status) -> Vec<&str> {
    let mut lines = Vec::new();
    for program in &status.node.programs {
        let first = program.output.iter().position(|line| line.starts_with("Traceback"));
        lines.extend(program.output[first.unwrap_or(0)..].iter().map(String::as_str));
    }
    lines
}
