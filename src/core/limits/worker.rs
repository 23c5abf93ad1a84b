//! The bounds of one worker, which follow from the board file.

use std::time::Duration;

use super::SizeLimits;

/// A worker's bounds. A node divides the bounds of its board profile among its workers.
#[derive(Clone, Debug, PartialEq)]
pub struct WorkerLimits {
    /// Bytes of memory for everything that is queued or cached. As they run out, the worker first moves
    /// waiting messages to storage, then stops accepting records, and then stops invoking addresses.
    pub memory_bytes: usize,
    /// Bytes that an epoch (the work committed in one write) may store. At this bound the worker ends the
    /// epoch, and accepts no records until it has ended. If the previous epoch is not committed yet,
    /// invocations pause until it is.
    pub epoch_bytes: usize,
    /// The size limits of values, replies and effects. In a cluster, they are those of the member with the
    /// least memory.
    pub sizes: SizeLimits,
    /// Bytes of memory for all of this worker's calls to remote functions together.
    pub calls_bytes: usize,
    /// Bytes of memory that each remote call reserves for its reply, in addition to the size of its request.
    /// A longer reply may force the call to be repeated with more room.
    pub usual_reply_bytes: usize,
    /// The bytes that the queue from one worker to another may hold. All such channels into one worker
    /// together hold at most 12 % of `memory_bytes`.
    pub channel_bytes: u32,
    /// Messages that may wait in this worker's mailboxes. At this bound the worker stops accepting records.
    pub messages_max: u64,
    /// Dead letters indexed in memory per group: a function type, or an ingress and a kind of reason.
    /// It bounds the groups that cannot use a stored index.
    pub dead_letters_max: usize,
    /// The floor of a group of dead letters: the bytes of keys and values that it may always have.
    pub dead_letter_bytes_max: usize,
    /// Bytes of storage that the groups of dead letters share; with 0, none uses a stored index. The module
    /// chooses what happens at a bound: either the worker keeps the first and the newest letters and counts
    /// the rest, or it stops accepting records and keeps retrying the failed messages.
    pub dead_letter_share_bytes: u64,
    /// Bytes of storage for outgoing records that are not delivered yet, shared by all egresses. A worker
    /// whose backlogs are full accepts and invokes nothing.
    pub backlog_bytes_max: u64,
    /// Failed invocations after which a message becomes a dead letter.
    pub attempts_max: u32,
    /// The wait before the second attempt; doubles up to `backoff_max`, with jitter.
    pub backoff_min: Duration,
    pub backoff_max: Duration,
}

/// The percentage of a worker's memory that the message queues from all other workers may hold together.
pub const CHANNELS_PERCENT: usize = 12;

/// The largest capacity of the message queue from one worker to another, in bytes. A worker whose memory is
/// full must still have room for the contents of all its incoming queues.
pub fn channel_bytes_max(memory_bytes: usize, workers: usize) -> u32 {
    let all = memory_bytes / 100 * CHANNELS_PERCENT;
    u32::try_from(all / workers.saturating_sub(1).max(1)).unwrap_or(u32::MAX)
}
