//! The calls to remote functions that a worker asks the node's I/O layer to make, and their outcomes.

use std::sync::Arc;

use bytes::Bytes;

use super::url::Url;
use crate::admin::failure::Failure;

/// The index of an endpoint in the module.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct EndpointIndex(pub usize);

/// Identifies a call among those of its worker since the node started.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct CallNumber(pub u64);

/// One attempt to send a request to a remote function. The node's I/O layer reports its outcome exactly once,
/// within the endpoint's `call` timeout. For a program that the node runs, that time starts when the request
/// is sent, and again whenever it is resent.
#[derive(Clone, Debug)]
pub struct CallAttempt {
    pub number: CallNumber,
    pub endpoint: EndpointIndex,
    pub url: Arc<Url>,
    /// A `ToFunction` message.
    pub body: Bytes,
    pub kind: CallKind,
    /// Whether the call exceeds the endpoint's limit on concurrent calls. It only keeps a program busy, which
    /// must [decline](AttemptFailureKind::Declined) it rather than run it beside another call.
    pub is_extra: bool,
    /// This call's size limit for the response body, if it overrides the transport's `payload_bytes_max`.
    pub reply_bytes_max: Option<usize>,
}

/// Tells the supervisor what a call's timeout would say about whether the program hangs, and whether it may
/// repeat the call. Calls to a URL ignore it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallKind {
    Ordinary,
    /// The request has no messages, so only a program that hangs leaves it unanswered.
    Probe,
    /// The request has several messages, and a call to its address has timed out since the last success. One
    /// of the messages may hang the program.
    Suspects,
    /// The request has one message, and a call to its address has timed out since the last success. The
    /// message may hang the program.
    Suspect,
    /// The request is an operator's call of a method, which may act outside the node. Once a program may have
    /// it, the supervisor fails it instead of repeating it.
    Unrepeatable,
}

impl CallKind {
    /// Whether a timeout of this call shows that the program's process hangs, so that the node replaces the
    /// process.
    pub fn timeout_replaces_process(self) -> bool {
        matches!(self, Self::Probe | Self::Suspect)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum CallOutcome {
    /// An HTTP response with any status arrived, after the redirects that the transport allows.
    Answered {
        status: u16,
        /// The `content-type` header, if it is present and valid text.
        content_type: Option<String>,
        /// The body, decompressed; never longer than the call allows.
        body: Bytes,
        /// The wall clock time that was passed to the function, if the transport passes one.
        unix_us: Option<u64>,
        /// Whether the program now runs its calls in turn, and takes [extra](CallAttempt::is_extra) ones.
        takes_extra_calls: bool,
    },
    Failed {
        failure: AttemptFailureKind,
        /// The cause, for the operator. It contains neither the URL nor the function.
        text: String,
    },
}

impl CallOutcome {
    pub const DECLINED: Self = Self::Failed { failure: AttemptFailureKind::Declined, text: String::new() };

    pub fn takes_extra_calls(&self) -> bool {
        matches!(self, Self::Answered { takes_extra_calls: true, .. })
    }
}

/// How an attempt has failed. A transport reports only failures without a valid response, and
/// [`judge`](super::outcome::judge) adds those that a response shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptFailureKind {
    /// Connecting failed, or the response has a status which says that the endpoint is down.
    Unreachable,
    /// A proxy in front of the function servers (`fogfun replica`) refused this request, for example for its
    /// size, but forwards others.
    Refused,
    /// The response was not complete in time.
    TimedOut,
    /// A single message that is suspected of hanging the program ([`CallKind::Suspect`]) timed out, although
    /// the program was healthy before. The node replaces the program's process.
    Hung,
    /// The connection broke before the response was complete. The message may have crashed the endpoint.
    Broken,
    /// The response is longer than the call allows, or the effects of its reply exceed a limit.
    TooLarge,
    /// The response is not valid HTTP, reports an error, or has a reply that cannot be applied.
    BadResponse,
    /// The program has not run an [extra](CallAttempt::is_extra) call. Neither it nor a message is at fault.
    Declined,
}

impl AttemptFailureKind {
    /// Whether the endpoint was unavailable for this call, which is not the fault of a message.
    pub fn is_down(self) -> bool {
        matches!(self, Self::Unreachable | Self::Refused | Self::TimedOut)
    }

    pub fn is_timeout(self) -> bool {
        matches!(self, Self::TimedOut | Self::Hung)
    }

    /// Whether the endpoint has responded, though not with a reply that can be used.
    pub fn has_response(self) -> bool {
        matches!(self, Self::TooLarge | Self::BadResponse)
    }
}

/// How a call has failed, and why.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AttemptFailure {
    pub kind: AttemptFailureKind,
    /// The cause, for the operator: lower case, without full stop, function or URL.
    pub text: String,
    /// The failure as a value, if it has more than a cause.
    value: Option<Box<Failure>>,
}

impl AttemptFailure {
    pub fn new(kind: AttemptFailureKind, text: impl Into<String>) -> Self {
        Self { kind, text: text.into(), value: None }
    }

    /// The function has answered with this failure.
    pub fn raised(failure: Failure) -> Self {
        Self {
            kind: AttemptFailureKind::BadResponse,
            text: failure.to_string(),
            value: Some(Box::new(failure)),
        }
    }

    pub fn value(&self) -> Failure {
        self.value.as_deref().cloned().unwrap_or_else(|| Failure::new(&self.text))
    }

    pub fn too_large(bytes_max: usize) -> Self {
        Self::new(AttemptFailureKind::TooLarge, format!("it has more than the limit of {bytes_max} bytes"))
    }

    pub fn announced_too_large(bytes: usize, bytes_max: usize) -> Self {
        Self::new(
            AttemptFailureKind::TooLarge,
            format!("it is {bytes} bytes long; the limit is {bytes_max} bytes"),
        )
    }
}
