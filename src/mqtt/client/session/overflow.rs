//! Keeps reading the socket for the outbox's acknowledgements, even when no more PUBLISHes can be buffered.
//!
//! The worker may have stopped accepting records *because* outgoing results await acknowledgement, so a
//! session that stopped reading would deadlock. The session therefore skips further PUBLISHes without an
//! answer. When the worker accepts records again, the session reconnects, and the broker resends them.

use embassy_time::{Duration, Instant};

#[derive(Debug, Default, Clone, Copy, PartialEq)]
pub(super) enum InboundOverflow {
    #[default]
    None,
    /// The socket is not read, although outgoing results wait for the broker's acknowledgements.
    Blocked {
        since: Instant,
    },
    Reading,
    /// The session has discarded a QoS 1 or 2 PUBLISH unanswered, and must reconnect to make the broker
    /// resend it.
    Skipped,
}

impl InboundOverflow {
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

/// How long the socket may stay unread while results await acknowledgement. After that the session skips
/// PUBLISHes to keep reading, which costs a reconnect (chosen: the worker's routine pause to write its
/// changes to the database is shorter).
const BLOCKED_MAX: Duration = Duration::from_secs(1);
