//! Problems of endpoints and functions whose messages wait.

use std::collections::BTreeMap;

use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::sentences::serves_classes;
use fogfun_core::admin::wording::shell_quoted;
use fogfun_core::admin::{EndpointStatus, IdsTooLarge};

use super::programs::{explains_outage, slow_replicas};
use super::stalls::StalledProgram;
use super::{
    AlarmKind, GRACE_MS, HANGS_AFTER_MS, Problem, Status, UnixTimeConverter, because, earlier, followed_by,
    short_with_remedy,
};

/// Returns one problem per URL that does not answer, or where a function fails on every message.
pub(super) fn check_endpoints(
    status: &Status,
    clock: &UnixTimeConverter,
    stalls: &[StalledProgram<'_>],
) -> Vec<Problem> {
    let mut problems = BTreeMap::<&str, Problem>::new();
    for endpoint in status.workers.iter().flat_map(|worker| &worker.endpoints) {
        let lasting = |since: Option<u64>, time_ms| since.filter(|since| clock.age_ms(*since) >= time_ms);
        let down = lasting(endpoint.down_since_ms, GRACE_MS);
        if down.is_some() && explains_outage(&status.node, endpoint) {
            continue;
        }

        // Do not report an unanswered call twice: other rules cover a function that hangs for every id, and a
        // stalled program.
        let address = endpoint.unanswered.as_deref();
        let is_reported = endpoint.failing.iter().any(|function| {
            lasting(Some(function.since_ms), GRACE_MS).is_some()
                && address.is_some_and(|address| address.starts_with(&format!("{}/", function.function_type)))
        });
        let is_stalled = stalls.iter().any(|stall| endpoint.program.as_deref() == Some(stall.program));
        let slow = if is_reported || is_stalled {
            None
        } else {
            lasting(endpoint.unanswered_since_ms, HANGS_AFTER_MS)
        };
        let Some(since) = down.or(slow) else {
            continue;
        };

        let url = &endpoint.url;
        let cause = endpoint.last_failure.as_ref().map(|failure| &failure.cause);
        let error = cause.or(endpoint.last_error.as_ref()).map_or("", String::as_str);
        let text = |what: &str| because(what.to_owned(), error);
        let problem = problems.entry(url).or_insert_with(|| match down {
            Some(_) => {
                let text = text("Functions do not answer");
                let advice = if endpoint.program.is_some() {
                    "Their messages wait, and nothing is lost. The log of the node, or of its replicas, says \
                     why the program does not answer."
                } else {
                    "Start the program that serves them. Their messages wait, and nothing is lost."
                };
                Problem::new(AlarmKind::EndpointDown, text, advice).with_detail(Some(format!("(at {url})")))
            }
            None => describe_unanswered_call(status, endpoint),
        });
        problem.since_ms = earlier(problem.since_ms, clock.wall(since));
    }
    problems.into_values().collect()
}

fn describe_unanswered_call(status: &Status, endpoint: &EndpointStatus) -> Problem {
    let url = &endpoint.url;
    let address = endpoint.unanswered.as_deref();
    let mut text = format!("{} has not answered a call yet (at {url})", address.unwrap_or("A function"));
    if endpoint.program.is_some() {
        text += &slow_replicas(&status.node);
    }

    let advice = if endpoint.program.is_some() {
        "Its messages wait. If it is not meant to take this long, look for a call without a \
         timeout, or one that blocks in an `async` function. The node restarts a hung program \
         automatically."
    } else {
        "Its messages wait. If it is not meant to take this long, fix it, and restart its server."
    };
    Problem::new(AlarmKind::EndpointSlow, text, advice)
}

/// Returns one problem per remote function that fails for every id, while its endpoint answers.
pub(super) fn check_failing(status: &Status, clock: &UnixTimeConverter) -> Vec<Problem> {
    let mut problems = BTreeMap::<&str, Problem>::new();
    let endpoints = status.workers.iter().flat_map(|worker| &worker.endpoints);
    // Skip only endpoints that have been down for a while: a function that crashes its server causes brief
    // outages, and must still be reported.
    let is_down = |since| clock.age_ms(since) >= GRACE_MS;

    for endpoint in endpoints.filter(|endpoint| !endpoint.down_since_ms.is_some_and(is_down)) {
        for function in endpoint.failing.iter().filter(|function| clock.age_ms(function.since_ms) >= GRACE_MS)
        {
            let name = &function.function_type;
            let problem = problems.entry(name).or_insert_with(|| {
                if let Some(problem) = describe_withdrawn(status, AlarmKind::EndpointFailing, name) {
                    return problem;
                }

                let failure = endpoint.failures_by_type.get(name).cloned();
                let failure = failure.unwrap_or_else(|| Failure::new(&function.error));
                let text = followed_by(format!("{name} fails for every id"), &short_with_remedy(&failure.cause));
                let is_class = endpoint.program.as_deref().is_some_and(serves_classes);
                let advice = match (function.has_bad_messages, is_class) {
                    (true, true) => "Fix the class: its messages wait. If the messages are at fault, raise \
                        `Reject` for them. Or turn the failing messages into dead letters, so that the \
                        others continue.",
                    (true, false) => "Fix the function: its messages wait. If the messages are at fault, \
                        turn the failing ones into dead letters, so that the others continue.",
                    (false, true) => "Fix the class: its messages wait. If you have renamed it, keep its stored name with `name=\"OLD_NAME\"`. If you have removed it, drop the messages.",
                    (false, false) => "Fix the function: its messages wait. If it was renamed or removed, drop them.",
                };

                let command = if function.has_bad_messages {
                    format!("fogfun dlq add {}", shell_quoted(name))
                } else {
                    drop_command(name)
                };
                let detail = failure.with_detail(format!("at {}", endpoint.url)).detail;
                Problem::new(AlarmKind::EndpointFailing, text, advice).with_detail(detail).with_command(&command)
            });
            problem.since_ms = earlier(problem.since_ms, clock.wall(function.since_ms));
        }
    }
    problems.into_values().collect()
}

pub(super) fn check_unbound(status: &Status) -> Vec<Problem> {
    let mut waiting = BTreeMap::<&str, u64>::new();
    for (function_type, count) in status.workers.iter().flat_map(|worker| &worker.messages_unbound) {
        *waiting.entry(function_type).or_default() += count;
    }
    let problem = |(function_type, count): (&str, u64)| {
        if let Some(problem) = describe_withdrawn(status, AlarmKind::MessagesUnbound, function_type) {
            return problem;
        }

        let messages = if count == 1 { "message waits" } else { "messages wait" };
        let text = format!("{count} {messages} for {function_type}, and the module has no such function");
        let advice =
            "Add the function to the module again, and they are delivered. Or drop them, which loses them.";
        Problem::new(AlarmKind::MessagesUnbound, text, advice).with_command(&drop_command(function_type))
    };
    waiting.into_iter().map(problem).collect()
}

/// Returns the problem of messages that arrived while a renamed class waited, if it has its old type again.
fn describe_withdrawn(status: &Status, kind: AlarmKind, function_type: &str) -> Option<Problem> {
    let heir = status.node.withdrawn_types.get(function_type)?;
    let text = format!("Messages wait for {function_type}, whose class is stored as {heir} again");
    let command = format!("fogfun state rename {} {}", shell_quoted(function_type), shell_quoted(heir));
    Some(Problem::new(kind, text, "Move them to that class, which then handles them.").with_command(&command))
}

/// Returns one problem per function that has ids which are blocked by a state or message above a size limit.
pub(super) fn check_too_large(status: &Status) -> Vec<Problem> {
    let mut by_type = BTreeMap::new();
    for waiting in status.workers.iter().flat_map(|worker| &worker.too_large) {
        let (ids, _) = by_type.entry(&waiting.function_type).or_insert((0, waiting));
        *ids += waiting.ids;
    }
    let smaller = status.node.cluster.as_ref().map_or(&[][..], |cluster| &cluster.lower_limits);
    let problem = |(ids, IdsTooLarge { function_type, id, reason, .. }): (u64, &IdsTooLarge)| {
        let mut text = match ids {
            1 => format!("{function_type}/{id} waits, because {reason}"),
            _ => format!("{ids} ids wait, such as {function_type}/{id}, because {reason}"),
        };
        if !smaller.is_empty() {
            text += &format!(". These boards have less memory: {}", smaller.join(", "));
        }
        let advice = "Other ids keep running, and nothing is lost. Raise the limit, and restart. \
             `state delete` or `messages drop` also unblocks an \
             id, but loses that data.";
        Problem::new(AlarmKind::ValueTooLarge, text, advice)
    };
    by_type.into_values().map(problem).collect()
}

/// Returns the command that drops a function's messages. The name is shell-quoted, because an HTTP client may
/// have chosen it.
fn drop_command(function_type: &str) -> String {
    format!("fogfun messages drop {}", shell_quoted(function_type))
}
