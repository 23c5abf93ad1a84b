//! The kinds of dead letters. They are stored as text, so that dead letters of any version can be read.

use super::catalogue::catalogue;

catalogue! {
    /// Why a message or record became a dead letter.
    pub enum DeadLetterKind {
        Failed = "failed",
        Skipped = "skipped",
        EndedTimer = "ended-timer",
        NotUtf8 = "not-utf8",
        NotJson = "not-json",
        NotNumber = "not-number",
        Id = "id",
        Reused = "reused",
        ReusedQuiet = "reused-quiet",
        TooLong = "too-long",
        TooLarge = "too-large",
        Topic = "topic",
        NoValue = "no-value",
        NotParcel = "not-parcel",
        Router = "router",
        Storage = "storage",
        Refused = "refused",
        Expired = "expired",
        NotPublishable = "not-publishable",
        NoSession = "no-session",
        Other = "other",
    }
}

impl DeadLetterKind {
    /// Whether the dead letters with this keyword are *quiet*: records that are probably ordinary traffic,
    /// and that the node keeps in case they are not.
    ///
    /// Quiet letters raise no alarm, are not logged or counted among the dead letters, and never close the
    /// intake. Only their reason or their key selects them.
    pub fn is_quiet(keyword: &str) -> bool {
        Self::Skipped == keyword || Self::EndedTimer == keyword || Self::ReusedQuiet == keyword
    }
}
