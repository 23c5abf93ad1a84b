//! What a worker counts without logging it.

use super::catalogue::catalogue;

catalogue! {
    /// A counter of a worker.
    pub enum Counter {
        Invocations = "invocations",
        RecordsIn = "records-in",
        RecordsRepeated = "records-repeated",
        RecordsEmpty = "records-empty",
        RecordsRetainedIgnored = "records-retained-ignored",
        RecordsUnmatched = "records-unmatched",
        RecordsSkipped = "records-skipped",
        RecordsRefused = "records-refused",
        RepliesOverHttp = "replies-over-http",
        RepliesNotKept = "replies-not-kept",
        FieldsLeftOut = "fields-left-out",
        OperationsEnded = "operations-ended",
        QuestionsFailed = "questions-failed",
        AnswersLate = "answers-late",
        IntakeClosed = "intake-closed",
        IntakeOpened = "intake-opened",
        EpochFull = "epoch-full",
        TooLargeForHelper = "too-large-for-helper",
        WaitedForMemory = "waited-for-memory",
        FoldWanted = "fold-wanted",
    }
}
