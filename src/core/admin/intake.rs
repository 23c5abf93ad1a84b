//! Why a node accepts no input, in the words of both the log and `status`.

use super::IntakeLimit;

/// How long a node may refuse new records before that is reported. Under full load it often refuses them
/// briefly.
pub const CLOSED_GRACE_MS: u64 = 5_000;

/// Returns the problem's text, without a full stop, and the advice for a node that accepts no input
/// ([`IntakeClosed`](crate::admin::IntakeClosed)).
#[must_use]
pub fn words(why: &IntakeLimit) -> (&'static str, &'static str) {
    match why {
        IntakeLimit::Log => (
            "The node is not accepting messages, because the log is full",
            "The node resumes when storage has caught up.",
        ),
        IntakeLimit::DeadLetters => (
            "The node is not accepting messages, because there is no room for more dead letters",
            "Fix the cause, then retry or drop the dead letters.",
        ),
        IntakeLimit::Records => (
            "The node is not accepting messages, because its memory is full of results that wait for a \
             broker or a server",
            "Restore that connection, or raise `memory_bytes` in the board profile and restart.",
        ),
        IntakeLimit::Messages => (
            "The node is not accepting messages, because too many messages are waiting for functions",
            "Fix the functions that fail or do not answer. The node then resumes.",
        ),
        IntakeLimit::Backlog => (
            "The node is not accepting messages, because too many stored results are waiting for a broker or \
             a server",
            "Check that the broker or server is connected and keeps up, and repair any damaged storage. For \
             longer outages, make room on the disk, and raise `base_bytes` in the board profile.",
        ),
        IntakeLimit::Timers => (
            "The node is not accepting messages, because its memory is full of timers",
            "Raise `memory_bytes` in the board profile and restart, or cancel timers in your functions.",
        ),
        IntakeLimit::States | IntakeLimit::Unknown(_) => (
            "The node is not accepting messages, because its memory is full of states that are in use",
            "Raise `memory_bytes` in the board profile and restart.",
        ),
    }
}
