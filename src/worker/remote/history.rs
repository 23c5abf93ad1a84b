//! The failures of a batch so far, which decide how its next call is made and when a message is given up.
//!
//! This is the history of an address's first message across calls. The supervisor knows neither addresses nor
//! messages. It learns of a suspect from the `CallKind` of each call, and forgets it when that call ends.

use embassy_time::Instant;
use fogfun_core::admin::failure::Failure;
use fogfun_core::remote::call::AttemptFailureKind;

#[derive(Default, Debug)]
pub(super) struct FailureHistory {
    /// When the first of the latest consecutive attempts that timed out began.
    pub(super) timed_out_since: Option<Instant>,
    /// The latest call, if a proxy has refused it.
    pub(super) refused: Option<FailedCall>,
    pub(super) suspicion: CrashSuspicion,
    /// The attempts that were blamed on the messages or on the function.
    pub(super) failed_attempts: u32,
    /// When the second failed attempt ended.
    pub(super) failed_again: Option<Instant>,
    /// The failed attempts that were blamed on the first message alone.
    pub(super) blamed_attempts: u32,
    /// The last error that the function itself returned for an attempt that was blamed on the first message.
    pub(super) error: Option<Failure>,
    /// Whether a reply had a state of an unexpected type, so that the function was already asked to declare
    /// its states again.
    pub(super) has_outdated_specs: bool,
}

/// How likely it is that the first message hangs or crashes its program.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) enum CrashSuspicion {
    #[default]
    None,
    /// A request with the message timed out, was interrupted because its program exited, or came from an
    /// address that is quarantined for hanging the program.
    Suspect,
    /// The node has restarted the program because a call with this suspected message timed out.
    PrimeSuspect,
}

impl FailureHistory {
    pub(super) fn has_failed(&self) -> bool {
        self.failed_attempts > 0
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.suspicion != CrashSuspicion::None
    }

    pub(super) fn suspect(&mut self) {
        if self.suspicion == CrashSuspicion::None {
            self.suspicion = CrashSuspicion::Suspect;
        }
    }

    /// Notes how a call or a probe has ended. `failure` is `None` for a reply.
    pub(super) fn note_call(&mut self, began: Instant, failure: Option<AttemptFailureKind>) {
        self.refused = None;
        if failure.is_some_and(AttemptFailureKind::is_timeout) {
            self.timed_out_since.get_or_insert(began);
        } else {
            self.timed_out_since = None;
        }
    }

    pub(super) fn note_failed_attempt(&mut self, now: Instant) {
        self.failed_attempts = self.failed_attempts.saturating_add(1);
        if self.failed_attempts == 2 {
            self.failed_again = Some(now);
        }
    }

    /// Resets the failure history for a new first message. It keeps only the timeout and the proxy refusal
    /// that `status` shows.
    pub(super) fn forget_first_message(&mut self) {
        *self =
            Self { timed_out_since: self.timed_out_since, refused: self.refused.take(), ..Self::default() };
    }
}

#[derive(Clone, Debug)]
pub(super) struct FailedCall {
    /// Its address, its URL and the number of its attempt.
    pub(super) call: String,
    pub(super) failure: Failure,
}

impl FailedCall {
    pub(super) fn into_failure(self) -> Failure {
        self.failure.with_detail(self.call)
    }
}
