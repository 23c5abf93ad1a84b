//! Which messages of a mailbox are timers that its address has set for itself under a token.
//!
//! Such a timer can be cancelled until its call begins. Messages leave a mailbox only in order, so a
//! cancelled timer keeps its place, and the worker skips it when it comes first. The [`TimerCancellationTag`]
//! is stored with the message, and the epoch that cancels the timer stores the message again.
//!
//! | a crash comes after the commit that has | the next start finds |
//! |---|---|
//! | fired the timer | the tag of its token, so a message before it still cancels it |
//! | cancelled it | the tag `Cancelled`, which wins over an older one in the log or the base |
//! | skipped it | no message |
//!
//! A withdrawn request of an operator has the tag `Cancelled` too. A message in its *last attempt* is stored
//! with that tag, but lacks it in memory. So the attempt can still succeed, but a restart skips the message.
//!
//! Invariants:
//! - Each tag belongs to a message of the mailbox, and stays in memory while that message is spilled.
//! - A cancelled timer is stored whole, with its tag.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use fogfun_core::state::value::{Envelope, TimerCancellationTag};

/// Tracks which messages of a mailbox are the address's own timers, which it can still cancel by token.
/// Boxed, because most mailboxes have none and then need only a pointer.
#[derive(Default, Debug)]
pub(super) struct CancellableTimers(Option<Box<TaggedTimers>>);

#[derive(Default, Debug)]
struct TaggedTimers {
    /// Arrival numbers in ascending order, each with its tag.
    tags: VecDeque<(u64, TimerCancellationTag)>,
    /// The stored timers that the working epoch has cancelled. They count towards the epoch's size limit.
    rewrites: BTreeMap<u64, Envelope>,
    /// The arrival number of the message that is in its last attempt.
    last_attempt: Option<u64>,
}

impl CancellableTimers {
    #[inline]
    pub(super) fn tag_of(&self, arrival: u64) -> Option<TimerCancellationTag> {
        let tagged = self.0.as_ref()?;
        Some(tagged.tags[tagged.search(arrival).ok()?].1)
    }

    /// The tag with which a message is stored.
    #[inline]
    pub(super) fn stored_tag_of(&self, arrival: u64) -> Option<TimerCancellationTag> {
        if self.is_last_attempt(arrival) {
            Some(TimerCancellationTag::Cancelled)
        } else {
            self.tag_of(arrival)
        }
    }

    #[inline]
    pub(super) fn is_last_attempt(&self, arrival: u64) -> bool {
        self.0.as_ref().is_some_and(|tagged| tagged.last_attempt == Some(arrival))
    }

    pub(super) fn mark_last_attempt(&mut self, arrival: u64) {
        self.0.get_or_insert_default().last_attempt = Some(arrival);
    }

    /// The arrival numbers of the timers that have one of these tags.
    pub(super) fn find(&self, wanted: &BTreeSet<TimerCancellationTag>) -> impl Iterator<Item = u64> {
        let tags = self.0.iter().flat_map(|tagged| &tagged.tags);
        tags.filter(|(_, tag)| wanted.contains(tag)).map(|(arrival, _)| *arrival)
    }

    pub(super) fn tags(&self) -> impl Iterator<Item = TimerCancellationTag> {
        self.0.iter().flat_map(|tagged| &tagged.tags).map(|(_, tag)| *tag)
    }

    /// Marks the message with this arrival number as a timer with a token, or as cancelled. A cancelled timer
    /// stays cancelled.
    pub(super) fn tag(&mut self, arrival: u64, tag: TimerCancellationTag) {
        let tagged = self.0.get_or_insert_default();
        match tagged.search(arrival) {
            Ok(index) if tag == TimerCancellationTag::Cancelled => tagged.tags[index].1 = tag,
            Ok(_) => {}
            Err(index) => tagged.tags.insert(index, (arrival, tag)),
        }
    }

    pub(super) fn rewrite(&mut self, arrival: u64, envelope: Envelope) {
        self.0.get_or_insert_default().rewrites.insert(arrival, envelope);
    }

    pub(super) fn take_rewrites(&mut self) -> BTreeMap<u64, Envelope> {
        self.0.as_mut().map(|tagged| std::mem::take(&mut tagged.rewrites)).unwrap_or_default()
    }

    /// Forgets a message that has left the mailbox.
    #[inline]
    pub(super) fn remove(&mut self, arrival: u64) {
        let Some(tagged) = &mut self.0 else { return };
        if let Ok(index) = tagged.search(arrival) {
            tagged.tags.remove(index);
        }
        tagged.last_attempt.take_if(|last| *last == arrival);
        tagged.rewrites.remove(&arrival);
        if tagged.tags.is_empty() && tagged.last_attempt.is_none() {
            self.0 = None;
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    #[inline]
    pub(super) fn memory_bytes(&self) -> usize {
        let Some(tagged) = &self.0 else { return 0 };
        size_of::<TaggedTimers>() + tagged.tags.capacity() * size_of::<(u64, TimerCancellationTag)>()
    }
}

impl TaggedTimers {
    fn search(&self, arrival: u64) -> Result<usize, usize> {
        self.tags.binary_search_by_key(&arrival, |(arrival, _)| *arrival)
    }
}
