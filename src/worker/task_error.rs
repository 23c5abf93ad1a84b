//! The error of an admin request, or of a step in a pass over the stored data.

use fogfun_core::state::base::BaseError;

/// Operators read these texts, and alarms are grouped by them, so no variant adds words to its cause.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TaskError {
    #[error(transparent)]
    Storage(#[from] BaseError),
    /// Storage returned a state's value, but the value cannot be decoded.
    #[error("the node's database is damaged at {}", .key.escape_ascii())]
    UndecodableState { key: Vec<u8> },
    /// The task is invalid, or is not possible now.
    #[error("{0}")]
    Refused(String),
}

impl TaskError {
    pub(crate) fn refused(reason: impl ToString) -> Self {
        Self::Refused(reason.to_string())
    }
}
