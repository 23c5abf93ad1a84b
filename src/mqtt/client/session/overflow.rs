//! Keeps reading the socket for the outbox's acknowledgements, even when no more PUBLISHes can be held.
//!
//! The intake may be closed *because* results wait, so a session that stopped reading would deadlock. The
//! session therefore skips further PUBLISHes without an answer. The broker sends them again on the next
//! connection, which the session opens when the intake reopens.

use embassy_time::{Duration, Instant};

#[derive(Debug, Default, Clone, Copy, PartialEq)]
pub(super) enum Overflow {
    #[default]
    None,
    /// The socket is not read, and results wait.
    Blocked {
        since: Instant,
    },
    Reading,
    /// The session has skipped a PUBLISH with QoS 1 or 2.
    Skipped,
}

impl Overflow {
    pub(super) fn observe(&mut self, now: Instant, is_blocked: bool) {
        match self {
            Self::None if is_blocked => *self = Self::Blocked { since: now },
            Self::Blocked { .. } if !is_blocked => *self = Self::None,
            _ => {}
        }
    }

    /// When the session must resume reading the socket.
    pub(super) fn poll_timeout(self) -> Option<Instant> {
        if let Self::Blocked { since } = self { Some(since + BLOCKED_MAX) } else { None }
    }

    pub(super) fn reads_on(self) -> bool {
        matches!(self, Self::Reading | Self::Skipped)
    }
}

/// How long the socket may stay unread while results wait (chosen: an intake that closes only for a fold
/// reopens sooner, so a fold causes no reconnect).
const BLOCKED_MAX: Duration = Duration::from_secs(1);
