//! Decides whether the endpoint, the function or a message caused a failed call.
//!
//! A message becomes a dead letter only if it appears to have caused the failure. The evidence is the
//! function's replies to other addresses, and a *probe*: a request without messages, which every SDK answers
//! without running the function. docs/internals/protocols/remote-functions.md describes the rule.
//!
//! This module only decides. Its callers, the worker and `fogfun serve`, send the probes, wait, and split
//! batches.

use embassy_time::Instant;

use super::call::AttemptFailureKind;
use super::config::RetryPolicy;
use super::health::FunctionHealth;
use super::outcome::AttemptResult;

/// Who called the remote function. Both callers assign blame for a failure alike, except where this module
/// matches on this enum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallerKind {
    /// A node's worker made the call. It can keep a message and its count of attempts for as long as it
    /// needs.
    Node,
    /// `fogfun serve` made the call for Flink. It must answer Flink's request in time, and its count of
    /// attempts restarts when Flink repeats the request.
    Serve,
}

/// What caused a failed call, as shown by a probe: a following request without messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailureCause {
    /// The endpoint is down. The messages wait, and the failure does not use up one of their attempts.
    Endpoint,
    /// The function also fails on a request without messages. The messages wait, but not forever.
    Function,
    /// The messages are to blame for the failure, so it uses up one of their attempts.
    Messages,
}

impl CallerKind {
    /// Decides what caused a failed call, from the result of the probe, a request without messages, that
    /// followed it.
    pub fn fault(self, failure: AttemptFailureKind, probe: &AttemptResult) -> FailureCause {
        let Err(probe) = probe else { return FailureCause::Messages };
        let is_probe_lost = probe.kind.is_down() || probe.kind == AttemptFailureKind::Broken;
        match self {
            // The endpoint has just responded to the failed call, so it is not down. Its failure on the empty
            // probe request may only mean that it drops such requests.
            Self::Node if failure.has_response() => FailureCause::Function,
            _ if is_probe_lost => FailureCause::Endpoint,
            // The endpoint has responded to the empty probe request, although with an error. So it is up
            // again, and the messages have probably crashed or hung it.
            Self::Node => FailureCause::Messages,
            Self::Serve => FailureCause::Function,
        }
    }

    /// How many failed attempts of this kind a message gets before it is given up.
    pub fn attempts_max(self, failure: AttemptFailureKind, retry: &RetryPolicy) -> u32 {
        match (failure, self) {
            (AttemptFailureKind::Broken, Self::Node) => retry.attempts_max.max(ENDS_MIN),
            // A crash gets as few attempts as a hang, because waiting for the endpoint's restart uses up the
            // time limit of Flink's request.
            (AttemptFailureKind::Broken, Self::Serve) | (AttemptFailureKind::Hung, _) => {
                retry.attempts_max.clamp(ENDS_MIN, HANGS_MAX)
            }
            _ => retry.attempts_max.max(1),
        }
    }
}

/// Whether the function itself seems broken: another address fails too, and no call succeeded after `since`.
pub fn fails_for_all(health: &FunctionHealth, others_fail: bool, since: Instant) -> bool {
    others_fail && !health.has_answered_since(since)
}

/// A message gets at least this many attempts if its endpoint crashed during the call, because another
/// address may have caused the crash.
const ENDS_MIN: u32 = 2;
/// The most attempts at a message that hangs its program. Chosen: each attempt may block all the program's
/// functions for the `call` timeout.
const HANGS_MAX: u32 = 3;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::remote::call::AttemptFailure;
    use crate::remote::outcome::EncodedReply;

    const CAUSES: [AttemptFailureKind; 3] =
        [AttemptFailureKind::Broken, AttemptFailureKind::Hung, AttemptFailureKind::BadResponse];

    #[test]
    fn a_probe_decides_whose_fault_a_failure_is() {
        use FailureCause::{Endpoint, Function, Messages};
        let cases = [
            (Ok(EncodedReply { body: bytes::Bytes::new(), unix_us: None }), [Messages; 3], [Messages; 3]),
            (
                Err(AttemptFailure::new(AttemptFailureKind::Unreachable, "")),
                [Endpoint, Endpoint, Function],
                [Endpoint; 3],
            ),
            (
                Err(AttemptFailure::new(AttemptFailureKind::Broken, "")),
                [Endpoint, Endpoint, Function],
                [Endpoint; 3],
            ),
            (
                Err(AttemptFailure::new(AttemptFailureKind::BadResponse, "")),
                [Messages, Messages, Function],
                [Function; 3],
            ),
        ];
        for (probe, of_node, of_serve) in cases {
            assert_eq!(CAUSES.map(|cause| CallerKind::Node.fault(cause, &probe)), of_node, "{probe:?}");
            assert_eq!(CAUSES.map(|cause| CallerKind::Serve.fault(cause, &probe)), of_serve, "{probe:?}");
        }
    }

    #[test]
    fn an_ended_endpoint_grants_a_second_attempt_and_a_hang_at_most_three() {
        for (attempts_max, of_node, of_serve) in [(1, [2, 2, 1], [2, 2, 1]), (9, [9, 3, 9], [3, 3, 9])] {
            let retry = RetryPolicy {
                attempts_max,
                backoff_first: Duration::ZERO,
                backoff_max: Duration::ZERO,
                down_statuses: Vec::new(),
            };
            assert_eq!(CAUSES.map(|cause| CallerKind::Node.attempts_max(cause, &retry)), of_node);
            assert_eq!(CAUSES.map(|cause| CallerKind::Serve.attempts_max(cause, &retry)), of_serve);
        }
    }
}
