//! What a worker counts without logging it.

use super::catalogue::catalogue;

catalogue! {
    /// A counter of a worker.
    pub enum Counter;

    "Counters":
    "These are counted in `fogfun_counted_total{counter}`, but not logged." {
        Invocations = "invocations" => "A function has consumed a message.";
        RecordsIn = "records-in" => "The node has accepted a record.";
        RecordsRepeated = "records-repeated" => "A record was skipped, because its message id was known.";
        RecordsEmpty = "records-empty" =>
            "An empty payload was skipped, because the `format` is `number` or `json`.";
        RecordsRetainedIgnored = "records-retained-ignored" =>
            "A retained record was skipped because of the topic's settings.";
        RecordsUnmatched = "records-unmatched" =>
            "A record was skipped, because its topic lacks the text around a capture, as in `{id}_motion`.";
        RecordsSkipped = "records-skipped" =>
            "A Python class has skipped a record that lacks a field of its method. `fogfun dev` names the \
             field, and so does `status` if the method has skipped all its records.";
        RecordsRefused = "records-refused", RepliesOverHttp = "replies-over-http" =>
            "A record that came over HTTP was refused, or got a reply.";
        FieldsLeftOut = "fields-left-out" => "A field of a point for InfluxDB was null, NaN or infinite.";
        OperationsEnded = "operations-ended" => "An asynchronous operation has ended.";
        IntakeClosed = "intake-closed", IntakeOpened = "intake-opened" =>
            "The ingresses have closed for lack of room, or opened again. If that is frequent, the board is \
             too slow.";
        EpochFull = "epoch-full" =>
            "Work has waited for a commit at `epoch_bytes`. If that is frequent, the storage is slow.";
        TooLargeForHelper = "too-large-for-helper" =>
            "An invocation ran in the node's own process because of its size.";
        WaitedForMemory = "waited-for-memory", FoldWanted = "fold-wanted" =>
            "A lack of memory has delayed an invocation, or caused a compaction.";
    }
}
