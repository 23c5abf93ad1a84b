//! Tracks an address's first messages while a remote function handles them, in one call or in several.
//!
//! ```text
//!            the breaker admits the call           the request is sent
//!   Waiting ────────────────────────────▶ Admitted ───────────────────▶ InFlight
//!     ▲  ▲                                                                 │
//!     │  └────────── the call fails, was a probe, or was dropped ──────────┤
//!     └── the reply is applied or discarded ── Replied ◀───────────────────┘
//! ```
//! The permit is not part of a phase, because an address may keep it from a failed call to its probe.

use bytes::Bytes;
use embassy_time::{Duration, Instant};
use fogfun_core::remote::call::{AttemptFailure, CallKind};
use fogfun_core::remote::size::BatchSplit;

use super::history::FailureHistory;
use super::sizes::CallSizes;
use crate::functions::RemoteIndex;
use crate::permits::CallRiskClass;

/// The progress of an address's current call.
#[derive(Debug)]
pub(super) struct CallProgress {
    pub(super) function: RemoteIndex,
    pub(super) phase: CallPhase,
    pub(super) history: FailureHistory,
    /// If set, the next request or the one in flight is a probe: it has no messages, and only tests the
    /// endpoint.
    pub(super) probe: Option<ProbePurpose>,
    /// If the batch holds one of its function's permits for concurrent calls, the `CallRiskClass` under which
    /// it was taken.
    pub(super) permit: Option<CallRiskClass>,
    /// How many leading messages the call carries; 0 until the request is built.
    pub(super) envelopes: u32,
    /// Whether the last request has carried an operator's call.
    pub(super) is_operator_call: bool,
    pub(super) split: BatchSplit,
    pub(super) sizes: CallSizes,
    /// The version of the function's state declarations from which the request was built.
    pub(super) specs_version: u64,
    /// The time at which the states are read, so that a retry sends an identical request.
    pub(super) asked_at: Instant,
    /// When the circuit breaker last admitted the call.
    pub(super) began: Instant,
    /// Since when the messages have been waiting for their turn or for an answer. An error counts as an
    /// answer.
    pub(super) waits_since: Option<Instant>,
}

#[derive(Debug)]
pub(super) enum CallPhase {
    /// The address waits for its turn, its backoff, the type's states, memory, a permit or the breaker.
    Waiting,
    /// The circuit breaker counts the call as in flight, but the request has not been sent yet.
    Admitted,
    InFlight(RequestValidity),
    /// The reply has arrived, and is applied at the address's next turn. If `is_outdated`, the states have
    /// changed meanwhile, and the reply is discarded instead.
    Replied {
        reply: ReceivedReply,
        is_outdated: bool,
    },
}

/// Whether the request in flight still matches the address's states and messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RequestValidity {
    Current,
    /// The operator has changed a state. A failure still counts, but a reply is discarded.
    Outdated,
    /// The operator has dropped the messages, so neither a reply nor a failure concerns them.
    Dropped,
}

#[derive(Clone, Debug)]
pub(crate) struct ReceivedReply {
    pub(crate) body: Bytes,
    /// The wall-clock time that was sent to the function.
    pub(super) unix_us: Option<u64>,
    /// The duration of the call.
    pub(super) took: Duration,
}

/// What a probe, which is a request without messages, is meant to find out about an endpoint.
#[derive(Debug)]
pub(super) enum ProbePurpose {
    /// Whether the URL is still down.
    Availability,
    /// Whether the messages or the endpoint have caused this failure.
    CauseOf(AttemptFailure),
}

impl CallProgress {
    pub(super) fn new(function: RemoteIndex, now: Instant) -> Self {
        Self {
            function,
            phase: CallPhase::Waiting,
            history: FailureHistory::default(),
            probe: None,
            permit: None,
            envelopes: 0,
            is_operator_call: false,
            split: BatchSplit::default(),
            sizes: CallSizes::default(),
            specs_version: 0,
            asked_at: now,
            began: now,
            waits_since: None,
        }
    }

    /// Whether the call has a slot at the circuit breaker.
    pub(super) fn is_admitted(&self) -> bool {
        matches!(self.phase, CallPhase::Admitted | CallPhase::InFlight(_))
    }

    pub(super) fn is_in_flight(&self) -> bool {
        matches!(self.phase, CallPhase::InFlight(_))
    }

    pub(super) fn call_kind(&self) -> CallKind {
        match (&self.probe, self.history.is_suspect(), self.envelopes) {
            (Some(_), ..) => CallKind::Probe,
            (None, ..) if self.is_operator_call => CallKind::Unrepeatable,
            (None, false, _) => CallKind::Ordinary,
            (None, true, 1) => CallKind::Suspect,
            (None, true, _) => CallKind::Suspects,
        }
    }

    /// Notes that the circuit breaker has admitted the call.
    pub(super) fn admit(&mut self, now: Instant) {
        self.phase = CallPhase::Admitted;
        self.began = now;
    }

    /// Notes that the address's states have changed since the request was sent.
    pub(super) fn outdate(&mut self) {
        match &mut self.phase {
            CallPhase::InFlight(validity @ RequestValidity::Current) => *validity = RequestValidity::Outdated,
            CallPhase::Replied { is_outdated, .. } => *is_outdated = true,
            CallPhase::Waiting | CallPhase::Admitted | CallPhase::InFlight(_) => {}
        }
    }

    /// Discards all information about the first `envelopes` messages, which have left the mailbox.
    pub(super) fn pass(&mut self, envelopes: u32) {
        self.split.consumed(envelopes);
        self.envelopes = 0;
        self.waits_since = None;
        self.history.forget_first_message();
    }

    /// Resets the batch because the operator dropped its messages, so that any reply is ignored. The batch
    /// keeps its permit, its slot at the circuit breaker and its memory.
    pub(super) fn drop_messages(&mut self) {
        let phase = match self.phase {
            CallPhase::Waiting | CallPhase::Replied { .. } => CallPhase::Waiting,
            CallPhase::Admitted => CallPhase::Admitted,
            CallPhase::InFlight(_) => CallPhase::InFlight(RequestValidity::Dropped),
        };
        *self =
            Self { phase, permit: self.permit, sizes: self.sizes, ..Self::new(self.function, self.began) };
    }
}
