//! The kinds of dead letters. They are stored as text, so that dead letters of any version can be read.

use super::catalogue::catalogue;

catalogue! {
    /// Why a message or record became a dead letter.
    pub enum DeadLetterKind {
        Failed = "failed",
        Skipped = "skipped",
        NotUtf8 = "not-utf8",
        NotJson = "not-json",
        NotNumber = "not-number",
        Id = "id",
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
