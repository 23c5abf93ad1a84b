//! The bounds of one worker, which follow from the board file.

use std::time::Duration;

use super::SizeLimits;

/// A worker's bounds. A node divides the bounds of its board profile among its workers.
#[derive(Clone, Debug, PartialEq)]
pub struct WorkerLimits {
    /// Bytes of memory for everything that is queued or cached. As they run out, the worker spills, then
    /// closes the intake, then suspends addresses.
    pub memory_bytes: usize,
    /// Bytes that an epoch may write. At this bound the epoch is cut. If another epoch is still in flight,
    /// invocations pause until it is committed. The intake pauses until the cut.
    pub epoch_bytes: usize,
    /// In a cluster, these are the limits of its smallest member.
    pub sizes: SizeLimits,
    /// Bytes that the calls of remote functions share.
    pub calls_bytes: usize,
    /// Bytes by which any reply may be longer than its request, without a second call.
    pub usual_reply_bytes: usize,
    /// Capacity of a channel between two workers. All channels into one worker together hold at most 12 % of
    /// `memory_bytes`.
    pub channel_bytes: u32,
    /// Messages that may wait in this worker's mailboxes. At this bound the intake closes.
    pub messages_max: u64,
    /// Dead letters kept per function type, or per ingress and kind of reason. The module chooses what
    /// happens at the bound: either the worker keeps the first and the newest and counts the rest, or the
    /// intake closes and addresses keep retrying.
    pub dead_letters_max: usize,
    /// Bytes of keys and values in one dead-letter group, with the policy of `dead_letters_max`.
    pub dead_letter_bytes_max: usize,
    /// Bytes of storage for records that wait for a peer, divided among all egresses. A worker with
    /// a full backlog accepts and invokes nothing.
    pub backlog_bytes_max: u64,
    /// Failed invocations after which a message becomes a dead letter.
    pub attempts_max: u32,
    /// The wait before the second attempt; doubles up to `backoff_max`, with jitter.
    pub backoff_min: Duration,
    pub backoff_max: Duration,
}

/// The share of a worker's account that all channels into it may hold together.
pub const CHANNELS_PERCENT: usize = 12;

/// The largest capacity of a channel, in bytes. A full account must still have room for the contents of all
/// incoming channels.
pub fn channel_bytes_max(memory_bytes: usize, workers: usize) -> u32 {
    let all = memory_bytes / 100 * CHANNELS_PERCENT;
    u32::try_from(all / workers.saturating_sub(1).max(1)).unwrap_or(u32::MAX)
}
