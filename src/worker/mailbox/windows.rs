//! Lets closed time windows overtake the other messages of their mailbox, so that a backlog of records finds
//! the same state as records that arrive one by one. The messages of ended objects count as closed windows,
//! and so does an operator's correction that has waited long.
//!
//! A closed window joins the end of its mailbox, and is stored and spilled like any message. While windows
//! overtake, the mailbox hands out copies of them in place of its first messages. Recovery relies on stored
//! messages being deleted in order. So a stored window that has overtaken keeps its place, and the worker
//! skips it there. The epoch of its call overwrites it with a *tombstone*, which is marked as cancelled.
//!
//! | a crash comes after the commit that has | the next start finds |
//! |---|---|
//! | closed the window | the window, which overtakes again |
//! | closed and handled it | no message |
//! | handled it in a later epoch | the tombstone, which wins over the window in the log or the base |
//! | skipped it | no message |
//!
//! Invariants:
//! - Windows are handled in arrival order. So one range describes them all, however long the backlog is.
//! - Overtaking begins only between two calls, so the messages of a call stay the first ones.

use std::collections::VecDeque;
use std::ops::Range;

use fogfun_core::admin::ended::overtakes;
use fogfun_core::admin::windows::MESSAGE_TYPENAME;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::Key;
use fogfun_core::state::value::{Envelope, TimerCancellationTag, encode_tagged_envelope};
use fogfun_core::value::TypedValue;

use super::message::WaitingMessage;

/// Tracks the closed windows of one mailbox.
#[derive(Default, Debug)]
pub(super) struct ClosedWindows {
    /// The windows with these arrival numbers wait for their call. All earlier ones are handled.
    waiting: Range<u64>,
    /// Copies of the first waiting windows, as far as they are loaded. `None` unless the windows overtake.
    ahead: Option<VecDeque<WaitingMessage>>,
    /// The arrival numbers of the tombstones that the working epoch must store, in ascending order.
    tombstones: VecDeque<u64>,
}

impl ClosedWindows {
    /// Notes a window that has joined the end of the mailbox.
    pub(super) fn add(&mut self, arrival: u64) {
        if self.waiting.is_empty() {
            self.waiting.start = arrival;
        }
        self.waiting.end = arrival + 1;
    }

    /// Notes a window or a tombstone from the log or the base, in any order.
    pub(super) fn recover(&mut self, arrival: u64, tag: Option<TimerCancellationTag>) {
        self.waiting.end = self.waiting.end.max(arrival + 1);
        if tag == Some(TimerCancellationTag::Cancelled) {
            self.pass(arrival);
        }
    }

    pub(super) fn begin_overtaking(&mut self) {
        if !self.waiting.is_empty() {
            self.ahead.get_or_insert_default();
        }
    }

    pub(super) fn end_overtaking(&mut self) {
        self.ahead = None;
    }

    pub(super) fn ahead(&self) -> Option<&VecDeque<WaitingMessage>> {
        self.ahead.as_ref()
    }

    /// If the windows overtake but none is loaded, returns the arrival numbers among which to look for them.
    pub(super) fn unloaded(&self) -> Option<Range<u64>> {
        self.ahead()?.is_empty().then(|| self.waiting.clone())
    }

    pub(super) fn load(&mut self, page: VecDeque<WaitingMessage>) {
        self.waiting.start = page.front().map_or(self.waiting.end, |first| first.arrival);
        self.ahead = (!page.is_empty()).then_some(page);
    }

    /// Drops the copies, except the first `keep`.
    pub(super) fn spill(&mut self, keep: usize) {
        if let Some(ahead) = &mut self.ahead {
            ahead.truncate(keep);
            ahead.shrink_to_fit();
        }
    }

    /// Takes the first overtaking window, which counts as handled from now on.
    pub(super) fn pop(&mut self) -> Option<WaitingMessage> {
        let window = self.ahead.as_mut()?.pop_front()?;
        self.pass(window.arrival);
        Some(window)
    }

    pub(super) fn is_handled(&self, message: &WaitingMessage) -> bool {
        message.arrival < self.waiting.start && overtakes(&message.envelope.value)
    }

    /// Notes that the mailbox has no more messages up to this arrival number.
    pub(super) fn on_deleted(&mut self, arrival: u64) {
        if arrival >= self.waiting.end - 1 {
            *self = Self::default();
            return;
        }
        self.tombstones.pop_front_if(|tombstone| *tombstone == arrival);
        self.pass(arrival);
    }

    /// Whether the mailbox has neither a waiting nor a handled window.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.end == 0
    }

    pub(super) fn add_tombstone(&mut self, arrival: u64) {
        self.tombstones.push_back(arrival);
    }

    /// Writes the working epoch's tombstones into its frame.
    pub(super) fn cut<'a>(&mut self, key_of: impl Fn(u64) -> Key<'a>, frame: &mut FrameBuilder) {
        for arrival in std::mem::take(&mut self.tombstones) {
            let value = TypedValue::new(MESSAGE_TYPENAME, TOMBSTONE.to_vec());
            let tombstone = Envelope::new(None, value, None);
            let tag = Some(TimerCancellationTag::Cancelled);
            frame.put(&key_of(arrival), |out| encode_tagged_envelope(&tombstone, tag, out));
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.ahead.iter().flatten().map(WaitingMessage::memory_bytes).sum::<usize>()
    }

    fn pass(&mut self, arrival: u64) {
        self.waiting.start = self.waiting.start.max(arrival + 1);
        if self.waiting.is_empty() {
            self.end_overtaking();
        }
    }
}

/// A window without content, so that a release that ignores the tag cannot count the window twice.
const TOMBSTONE: &[u8] = br#"{"closed":{}}"#;
