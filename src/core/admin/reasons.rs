//! Typed reasons on which code branches, and the sentence that represents each in JSON and in stored data.
//!
//! The status, the marker files and the dead letters of released versions have no field for the kind of a
//! reason, so the kind is parsed from the sentence, which must keep its wording. Producers build these types,
//! and only [`sentences`](super::sentences) reads them back.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Why a board is excluded from its cluster. Each variant holds a sentence that says what happened.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
#[serde(from = "String", into = "String")]
pub enum Exclusion {
    /// The other boards have all of this board's data.
    NothingToSave(String),
    /// This board may have data that the other boards do not have.
    MayHaveOwnData(String),
}

impl fmt::Display for Exclusion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NothingToSave(what) => write!(formatter, "{what}, {NOTHING_TO_SAVE}"),
            Self::MayHaveOwnData(what) => formatter.write_str(what),
        }
    }
}

impl From<Exclusion> for String {
    fn from(exclusion: Exclusion) -> Self {
        exclusion.to_string()
    }
}

/// Why a board has no link to a peer.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
#[serde(from = "String", into = "String")]
pub enum LinkFailure {
    /// The peer answers at this address, but has another cluster key.
    OtherKey {
        address: String,
    },
    Other(String),
}

impl From<LinkFailure> for String {
    fn from(failure: LinkFailure) -> Self {
        match failure {
            LinkFailure::OtherKey { address } => format!("{address}: {OTHER_KEY}"),
            LinkFailure::Other(text) => text,
        }
    }
}

/// Ends the sentence of an [`Exclusion::NothingToSave`].
pub(super) const NOTHING_TO_SAVE: &str = "which has no data that they lack";
/// Ends the sentence of a [`LinkFailure::OtherKey`].
pub const OTHER_KEY: &str = "it has another cluster key";
/// The error text, with its remedy, for a function whose namespace has no endpoint in Flink's module.
pub const NAMESPACE_NOT_IN_FLINK: &str =
    "Flink's module lacks this namespace: run `fogfun flink files`, and restart Flink from its checkpoint";
