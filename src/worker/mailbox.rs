//! The messages that wait for an address, in arrival order: the oldest in memory, a long tail in the base.
//!
//! ```text
//! front (memory) │ spilled (base only, arrival numbers from..=to) │ back (memory)
//! ```
//! Arrival numbers ascend from `front` through the spilled range to `back`. A message may be spilled once its
//! epoch is folded. Messages are consumed in order, so consumed messages that remain in the base form a
//! prefix. Only [closed windows](windows) are handled out of turn.

mod message;
mod timers;
mod windows;

use std::collections::{BTreeSet, VecDeque};
use std::num::NonZeroU64;
use std::ops::{ControlFlow, Range};

use embassy_time::Instant;
use fogfun_core::admin::ended::overtakes;
use fogfun_core::function::rejection;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::{Key, KeyKind, address_prefix};
use fogfun_core::state::value::{
    TimerCancellationTag, decode_closed_window, decode_envelope, encode_tagged_envelope,
};
use fogfun_core::value::{Address, TypedValue};
pub(crate) use message::WaitingMessage;
use timers::CancellableTimers;
use windows::ClosedWindows;

use super::REPLAYED;
use super::damage::damaged;

#[derive(Default, Debug)]
pub(crate) struct Mailbox {
    front: VecDeque<WaitingMessage>,
    spilled: Option<SpilledRange>,
    back: VecDeque<WaitingMessage>,
    memory_bytes: usize,
    timers: CancellableTimers,
    windows: Option<Box<ClosedWindows>>,
}

/// The `count` messages with arrival numbers `from..=to` that only the base holds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SpilledRange {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) count: NonZeroU64,
    /// When the first and the last message entered the mailbox. The others are assumed to be evenly spaced
    /// between them.
    pub(crate) since: [Instant; 2],
}

impl Mailbox {
    pub(crate) fn push(&mut self, waiting: WaitingMessage) {
        if overtakes(&waiting.envelope.value) {
            self.change_windows(|windows| windows.add(waiting.arrival));
        }

        let end = if self.spilled.is_none() { &mut self.front } else { &mut self.back };
        debug_assert!(end.back().is_none_or(|last| last.arrival < waiting.arrival));
        self.memory_bytes += waiting.memory_bytes();
        // Most mailboxes never hold two messages, and the account does not count spare capacity.
        if end.capacity() == 0 {
            end.reserve_exact(1);
        }
        end.push_back(waiting);
    }

    #[inline]
    pub(crate) fn first<B: BaseRead>(
        &mut self,
        address: &Address,
        base: &B,
        page_bytes: usize,
    ) -> Result<Option<&WaitingMessage>, BaseError> {
        if self.front.is_empty() && self.spilled.is_some() {
            self.read_page(address, base, page_bytes)?;
        }
        if self.windows.is_some() {
            self.load_windows(address, base, page_bytes)?;
        }
        Ok(self.leading().front())
    }

    /// The lowest arrival number in the mailbox.
    pub(crate) fn first_arrival(&self) -> Option<u64> {
        self.front.front().map(|first| first.arrival).or(self.spilled.map(|spilled| spilled.from))
    }

    pub(crate) fn oldest_since(&self) -> Option<Instant> {
        self.front.front().map(|first| first.since).or(self.spilled.map(|spilled| spilled.since[0]))
    }

    /// The leading messages that are in memory, in the order of their calls.
    pub(crate) fn in_memory(&self) -> impl Iterator<Item = &WaitingMessage> {
        self.leading().iter()
    }

    /// Whether a message in memory has this header. The search begins with the newest message.
    pub(crate) fn has_header(&self, name: &str, value: &str) -> bool {
        let newest_first = self.front.iter().chain(&self.back).rev();
        let mut headers = newest_first.filter_map(|waiting| waiting.envelope.headers.as_ref());
        headers.any(|headers| headers.text(name) == Some(value))
    }

    /// The leading messages that one call may carry. The batch ends before the address's next own timer,
    /// because these messages may still cancel that timer. Closed windows share no batch with other
    /// messages, which they may overtake. An operator's call travels alone, because it is not retried.
    pub(crate) fn batch(&self) -> impl Iterator<Item = &WaitingMessage> {
        let is_window = |it: &WaitingMessage| self.windows.is_some() && overtakes(&it.envelope.value);
        let first = self.leading().front();
        let is_of_windows = first.is_some_and(is_window);
        let is_alone = self.begins_with_operator_call();
        let may_follow = move |it: &&WaitingMessage| {
            !is_alone
                && !it.is_operator_call()
                && self.timers.tag_of(it.arrival).is_none()
                && is_window(it) == is_of_windows
        };
        first.into_iter().chain(self.in_memory().skip(1).take_while(may_follow))
    }

    /// Whether the message that [`first`](Self::first) returned is an operator's call of a method.
    pub(crate) fn begins_with_operator_call(&self) -> bool {
        self.leading().front().is_some_and(WaitingMessage::is_operator_call)
    }

    /// If the message that [`first`](Self::first) returned is a timer that the address set for itself with a
    /// token, returns the token's hash or `Cancelled`. A window that is handled already is `Cancelled` too.
    #[inline]
    pub(crate) fn first_tag(&self) -> Option<TimerCancellationTag> {
        let first = self.leading().front()?;
        if self.windows.as_ref().is_some_and(|windows| windows.is_handled(first)) {
            return Some(TimerCancellationTag::Cancelled);
        }
        self.timers.tag_of(first.arrival)
    }

    /// The arrival number of the key that must be deleted when the first message is removed. There is none if
    /// the message is not stored, or if it has overtaken another.
    #[inline]
    pub(crate) fn first_key(&self) -> Option<u64> {
        let oldest = self.front.front().filter(|oldest| oldest.persisted != Epoch(0))?;
        (self.leading().front()?.arrival == oldest.arrival).then_some(oldest.arrival)
    }

    /// Makes the closed windows the first messages. The address must be between two calls.
    pub(crate) fn begin_overtaking(&mut self) {
        if self.windows.is_some() {
            self.change_windows(ClosedWindows::begin_overtaking);
        }
    }

    /// Returns to the order of arrival. The address must be between two calls.
    pub(crate) fn end_overtaking(&mut self) {
        if self.windows.is_some() {
            self.change_windows(ClosedWindows::end_overtaking);
        }
    }

    /// Whether closed windows come first. Removing one may leave a tombstone for the next cut.
    #[inline]
    pub(crate) fn is_overtaking(&self) -> bool {
        self.windows.as_ref().is_some_and(|windows| windows.ahead().is_some())
    }

    /// Called at startup for each closed window and each tombstone in the log or the base.
    pub(crate) fn recover_window(&mut self, arrival: u64, tag: Option<TimerCancellationTag>) {
        self.change_windows(|windows| windows.recover(arrival, tag));
    }

    pub(crate) fn tag_timer(&mut self, arrival: u64, tag: TimerCancellationTag) {
        self.timers.tag(arrival, tag);
    }

    pub(crate) fn has_timers(&self) -> bool {
        !self.timers.is_empty()
    }

    /// The token hashes of the address's own timers that wait in this mailbox and are not cancelled.
    pub(crate) fn timer_tags(&self) -> impl Iterator<Item = TimerCancellationTag> {
        self.timers.tags().filter(|tag| *tag != TimerCancellationTag::Cancelled)
    }

    /// The arrival numbers of the timers that have one of these tags.
    pub(crate) fn find_timers(&self, tags: &BTreeSet<TimerCancellationTag>) -> impl Iterator<Item = u64> {
        self.timers.find(tags)
    }

    /// Returns a copy of a message, from memory or from the base.
    pub(crate) fn read(
        &self,
        address: &Address,
        arrival: u64,
        base: &impl BaseRead,
    ) -> Result<WaitingMessage, BaseError> {
        for part in [&self.front, &self.back] {
            if let Ok(index) = part.binary_search_by_key(&arrival, |waiting| waiting.arrival) {
                return Ok(part[index].clone());
            }
        }
        let key = key_of(address, arrival).to_vec();
        let mut value = Vec::new();
        base.get(&key, &mut value)?;
        let envelope = decode_envelope(&value).ok_or_else(|| damaged(&key))?;
        Ok(WaitingMessage::recovered(arrival, envelope))
    }

    /// Cancels a timer that [`read`](Self::read) returned.
    pub(crate) fn cancel_timer(&mut self, timer: WaitingMessage) {
        self.timers.tag(timer.arrival, TimerCancellationTag::Cancelled);
        if timer.persisted != Epoch(0) {
            self.timers.rewrite(timer.arrival, timer.envelope);
        }
    }

    /// Whether a message is a cancelled timer or a withdrawn request, which only keeps its place.
    pub(crate) fn is_cancelled(&self, arrival: u64) -> bool {
        self.timers.tag_of(arrival) == Some(TimerCancellationTag::Cancelled)
    }

    /// Makes the current attempt at a message its last one, even if the node restarts.
    pub(crate) fn forbid_repeat(&mut self, message: WaitingMessage) {
        self.timers.mark_last_attempt(message.arrival);
        if message.persisted != Epoch(0) {
            self.timers.rewrite(message.arrival, message.envelope);
        }
    }

    /// Whether the message that [`first`](Self::first) returned must not be sent to its function again.
    #[inline]
    pub(crate) fn is_repeat_forbidden(&self) -> bool {
        self.leading().front().is_some_and(|first| self.timers.is_last_attempt(first.arrival))
    }

    /// Gives the oldest message another value. If the message is stored already, the stored one stays.
    pub(crate) fn replace_first(&mut self, value: TypedValue) {
        if let Some(first) = self.front.front_mut() {
            self.memory_bytes -= first.memory_bytes();
            first.envelope.value = value;
            self.memory_bytes += first.memory_bytes();
        }
    }

    /// Removes the first message like [`pop`](Self::pop), without returning it.
    #[inline]
    pub(crate) fn forget_first(&mut self) {
        if self.windows.is_some() {
            self.pop();
        } else if let Some(waiting) = self.front.pop_front() {
            self.memory_bytes -= waiting.memory_bytes();
            self.timers.remove(waiting.arrival);
        }
    }

    /// Removes the message that [`first`](Self::first) returned.
    #[inline(never)]
    pub(crate) fn pop(&mut self) -> Option<WaitingMessage> {
        let first = if self.is_overtaking() { self.pop_window() } else { self.pop_oldest() };
        if self.is_empty() {
            self.on_deleted(u64::MAX);
        }
        first
    }

    fn pop_oldest(&mut self) -> Option<WaitingMessage> {
        let waiting = self.front.pop_front()?;
        self.memory_bytes -= waiting.memory_bytes();
        self.timers.remove(waiting.arrival);
        self.on_deleted(waiting.arrival);
        Some(waiting)
    }

    fn pop_window(&mut self) -> Option<WaitingMessage> {
        let window = self.change_windows(ClosedWindows::pop)?;
        if self.front.front().is_some_and(|oldest| oldest.arrival == window.arrival) {
            return self.pop_oldest();
        }

        // A window that was never stored needs no tombstone.
        for part in [&mut self.front, &mut self.back] {
            if let Ok(index) = part.binary_search_by_key(&window.arrival, |waiting| waiting.arrival)
                && part[index].persisted == Epoch(0)
            {
                self.memory_bytes -= part[index].memory_bytes();
                return part.remove(index);
            }
        }
        self.change_windows(|windows| windows.add_tombstone(window.arrival));
        Some(window)
    }

    /// Writes the messages that are not stored yet into the frame, and returns whether there were any. Also
    /// writes the timers that this epoch has cancelled, and its tombstones.
    pub(crate) fn cut(&mut self, address: &Address, epoch: Epoch, frame: &mut FrameBuilder) -> bool {
        for (arrival, envelope) in self.timers.take_rewrites() {
            let tag = Some(TimerCancellationTag::Cancelled);
            frame.put(&key_of(address, arrival), |out| encode_tagged_envelope(&envelope, tag, out));
        }
        if let Some(windows) = &mut self.windows {
            windows.cut(|arrival| key_of(address, arrival), frame);
        }

        let mut any = false;
        for waiting in self.front.iter_mut().chain(&mut self.back) {
            if waiting.persisted == Epoch(0) {
                put(address, waiting, &self.timers, epoch, frame);
                any = true;
            }
        }
        any
    }

    /// Puts the newest message into the log frame of an epoch that this worker had ended before it arrived.
    pub(crate) fn put_newest(&mut self, address: &Address, epoch: Epoch, frame: &mut FrameBuilder) {
        let newest = if self.back.is_empty() { self.front.back_mut() } else { self.back.back_mut() };
        if let Some(waiting) = newest {
            put(address, waiting, &self.timers, epoch, frame);
        }
    }

    /// Evicts the messages that the base holds, except the first `keep`.
    pub(crate) fn spill(&mut self, folded: Epoch, keep: usize) {
        if self.windows.is_some() {
            self.change_windows(|windows| windows.spill(keep));
        }

        // The base may lack the reason that the first message has got.
        let is_rejected = self.front.front().is_some_and(|it| rejection::split(&it.envelope.value).is_some());
        let keep = keep.max(usize::from(is_rejected));

        let mut freed = 0;
        let mut range = self.spilled;
        let mut evict = |waiting: &WaitingMessage| {
            freed += waiting.memory_bytes();
            match &mut range {
                Some(range) => range.add(waiting.arrival, waiting.since),
                None => range = Some(SpilledRange::at(waiting.arrival, waiting.since)),
            }
        };
        let is_held = |waiting: &WaitingMessage| waiting.persisted != Epoch(0) && waiting.persisted <= folded;

        if self.spilled.is_none() {
            // Move the newer messages to `back`. Otherwise a mailbox that keeps receiving messages would
            // never spill.
            let held = self.front.iter().take_while(|waiting| is_held(waiting)).count();
            if held > keep {
                self.back = self.front.split_off(held);
            }
        }

        // Only a suffix of `front` may be spilled, so that the spilled range stays contiguous.
        while self.front.len() > keep && self.front.back().is_some_and(is_held) {
            if let Some(waiting) = self.front.pop_back() {
                evict(&waiting);
            }
        }
        while self.spilled.is_some() && self.back.front().is_some_and(is_held) {
            if let Some(waiting) = self.back.pop_front() {
                evict(&waiting);
            }
        }

        if freed > 0 {
            self.spilled = range;
            self.front.shrink_to_fit();
            self.back.shrink_to_fit();
        }
        self.memory_bytes -= freed;
    }

    /// Frees the buffers of a mailbox that has no message. The account counts only messages.
    pub(crate) fn free_if_empty(&mut self) {
        if self.is_empty() {
            self.front = VecDeque::new();
            self.back = VecDeque::new();
        }
    }

    /// Called at startup for each message in the LMDB base, in order. Returns whether the message can stay
    /// there unloaded, and then drops its replayed copy. It cannot if the log has an older message that the
    /// base lacks, which happens when a message from another worker was stored in an earlier epoch than its
    /// predecessor.
    pub(crate) fn leave_in_base(&mut self, arrival: u64) -> bool {
        let first = self.front.front().map(|first| first.arrival);
        if first == Some(arrival)
            && let Some(copy) = self.front.pop_front()
        {
            self.memory_bytes -= copy.memory_bytes();
        }
        first.is_none_or(|first| arrival <= first)
    }

    /// At startup, adds a range of messages that stay in the LMDB base. All are older than those in memory.
    pub(crate) fn adopt_spilled(&mut self, spilled: SpilledRange) {
        debug_assert!(self.spilled.is_none() && self.back.is_empty());
        debug_assert!(self.front.front().is_none_or(|first| spilled.to < first.arrival));
        self.back = std::mem::take(&mut self.front);
        self.spilled = Some(spilled);
    }

    /// Inserts a replayed message in arrival order, unless it is present. The log's order can differ, because
    /// a message from another worker may be stored in an earlier epoch than its predecessor.
    pub(crate) fn replay_put(&mut self, waiting: WaitingMessage) {
        if let Err(index) = self.front.binary_search_by_key(&waiting.arrival, |other| other.arrival) {
            self.memory_bytes += waiting.memory_bytes();
            self.front.insert(index, waiting);
        }
    }

    /// Removes a message that the replayed log deletes.
    pub(crate) fn replay_delete(&mut self, arrival: u64) {
        self.timers.remove(arrival);
        self.on_deleted(arrival);
        let found = self.front.binary_search_by_key(&arrival, |waiting| waiting.arrival);
        if let Some(waiting) = found.ok().and_then(|index| self.front.remove(index)) {
            self.memory_bytes -= waiting.memory_bytes();
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes + self.mark_bytes()
    }

    /// The memory used to track which waiting messages are cancellable timers. It cannot be evicted.
    pub(crate) fn mark_bytes(&self) -> usize {
        self.timers.memory_bytes()
    }

    pub(crate) fn assert_sum(&self) {
        let envelopes = self.front.iter().chain(&self.back);
        debug_assert_eq!(
            self.memory_bytes - self.window_bytes(),
            envelopes.map(WaitingMessage::memory_bytes).sum::<usize>()
        );
    }

    /// The number of messages, in memory or spilled, including the cancelled ones.
    pub(crate) fn count(&self) -> u64 {
        (self.front.len() + self.back.len()) as u64 + self.spilled_count()
    }

    /// The number of messages that the function will still get, which is the number that an operator sees.
    pub(crate) fn waiting_count(&self) -> u64 {
        let cancelled = self.timers.tags().filter(|tag| *tag == TimerCancellationTag::Cancelled).count();
        self.count().saturating_sub(cancelled as u64)
    }

    pub(crate) fn spilled_count(&self) -> u64 {
        self.spilled.map_or(0, |spilled| spilled.count.get())
    }

    /// Whether the newest message has not been written to a log frame yet.
    pub(crate) fn has_unstored(&self) -> bool {
        self.back.back().or(self.front.back()).is_some_and(|newest| newest.persisted == Epoch(0))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.front.is_empty() && self.spilled.is_none() && self.back.is_empty()
    }

    #[inline]
    fn leading(&self) -> &VecDeque<WaitingMessage> {
        self.windows.as_ref().and_then(|windows| windows.ahead()).unwrap_or(&self.front)
    }

    fn on_deleted(&mut self, arrival: u64) {
        if self.windows.is_some() {
            self.change_windows(|windows| windows.on_deleted(arrival));
        }
    }

    /// Changes what the mailbox knows about its closed windows, and accounts for the memory.
    #[cold]
    fn change_windows<T>(&mut self, change: impl FnOnce(&mut ClosedWindows) -> T) -> T {
        self.memory_bytes -= self.window_bytes();
        let result = change(self.windows.get_or_insert_default());
        self.windows.take_if(|windows| windows.is_empty());
        self.memory_bytes += self.window_bytes();
        result
    }

    fn window_bytes(&self) -> usize {
        self.windows.as_ref().map_or(0, |windows| windows.memory_bytes())
    }

    /// Copies a page of the overtaking windows, unless one is loaded.
    #[cold]
    fn load_windows(
        &mut self,
        address: &Address,
        base: &impl BaseRead,
        page_bytes: usize,
    ) -> Result<(), BaseError> {
        let Some(arrivals) = self.windows.as_ref().and_then(|windows| windows.unloaded()) else {
            return Ok(());
        };

        let mut page = VecDeque::new();
        let mut bytes = 0;
        let mut add = |window: WaitingMessage| {
            bytes += window.memory_bytes();
            page.push_back(window);
            let is_full = page.len() >= PAGE_MESSAGES || bytes >= page_bytes;
            if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        if windows_in(&self.front, &arrivals).try_for_each(&mut add).is_continue()
            && self.visit_spilled_windows(address, base, &arrivals, &mut add)?.is_continue()
        {
            _ = windows_in(&self.back, &arrivals).try_for_each(&mut add);
        }

        self.change_windows(|windows| windows.load(page));
        Ok(())
    }

    fn visit_spilled_windows(
        &self,
        address: &Address,
        base: &impl BaseRead,
        arrivals: &Range<u64>,
        mut visit: impl FnMut(WaitingMessage) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, BaseError> {
        let mut flow = ControlFlow::Continue(());
        let Some(spilled) = self.spilled.filter(|spilled| spilled.to >= arrivals.start) else {
            return Ok(flow);
        };

        let first = key_of(address, spilled.from.max(arrivals.start)).to_vec();
        let last = key_of(address, spilled.to.min(arrivals.end - 1)).to_vec();
        base.seek(&first, &mut |key, value| {
            if key > last.as_slice() {
                return ControlFlow::Break(());
            }
            if let Some(window) = decode_closed_window(value)
                && let Some(Key::Mailbox { arrival, .. }) = Key::decode(key)
            {
                flow = visit(WaitingMessage::recovered(arrival, window));
            }
            flow
        })?;
        Ok(flow)
    }

    fn read_page<B: BaseRead>(
        &mut self,
        address: &Address,
        base: &B,
        page_bytes: usize,
    ) -> Result<(), BaseError> {
        let Some(spilled) = self.spilled else {
            return Ok(());
        };

        let prefix = address_prefix(KeyKind::Mailbox, address, None);
        let mut from = prefix.clone();
        from.extend_from_slice(&spilled.from.to_be_bytes());

        let mut damage = Ok(());
        let mut last = spilled.from;
        let front = &mut self.front;
        let mut bytes = 0;
        let mut ended = true;
        base.seek(&from, &mut |key, value| {
            let arrival = match Key::decode(key) {
                Some(Key::Mailbox { arrival, .. }) if key.starts_with(&prefix) => arrival,
                _ => return ControlFlow::Break(()),
            };
            if spilled.to < arrival {
                return ControlFlow::Break(());
            }
            if front.len() >= PAGE_MESSAGES || bytes >= page_bytes {
                ended = false;
                return ControlFlow::Break(());
            }

            let Some(envelope) = decode_envelope(value) else {
                damage = Err(damaged(key));
                return ControlFlow::Break(());
            };
            last = arrival;
            let since = spilled.since_of(front.len() as u64);
            let waiting = WaitingMessage { arrival, persisted: REPLAYED, since, envelope };
            bytes += waiting.memory_bytes();
            self.memory_bytes += waiting.memory_bytes();
            front.push_back(waiting);
            ControlFlow::Continue(())
        })?;
        damage?;

        let unread = spilled.count.get().saturating_sub(front.len() as u64);
        if !ended && let Some(count) = NonZeroU64::new(unread) {
            let since = [spilled.since_of(front.len() as u64), spilled.since[1]];
            self.spilled = Some(SpilledRange { from: last + 1, to: spilled.to, count, since });
        } else {
            self.spilled = None;
            self.front.append(&mut self.back);
        }
        Ok(())
    }
}

impl SpilledRange {
    /// A range of one message.
    pub(crate) fn at(arrival: u64, since: Instant) -> Self {
        Self { from: arrival, to: arrival, count: NonZeroU64::MIN, since: [since; 2] }
    }

    pub(crate) fn add(&mut self, arrival: u64, since: Instant) {
        self.from = self.from.min(arrival);
        self.to = self.to.max(arrival);
        self.count = self.count.saturating_add(1);
        self.since = [self.since[0].min(since), self.since[1].max(since)];
    }

    /// Estimates when the message at this position entered the mailbox.
    fn since_of(&self, position: u64) -> Instant {
        let [first, last] = self.since.map(|since| since.as_ticks());
        let step = (last - first) / (self.count.get() - 1).max(1);
        Instant::from_ticks((first + step * position).min(last))
    }
}

/// Copies the closed windows that have one of these arrival numbers.
fn windows_in(
    part: &VecDeque<WaitingMessage>,
    arrivals: &Range<u64>,
) -> impl Iterator<Item = WaitingMessage> {
    let position = |arrival| part.partition_point(|waiting| waiting.arrival < arrival);
    let messages = part.range(position(arrivals.start)..position(arrivals.end));
    messages.filter(|waiting| overtakes(&waiting.envelope.value)).cloned()
}

fn put(
    address: &Address,
    waiting: &mut WaitingMessage,
    timers: &CancellableTimers,
    epoch: Epoch,
    frame: &mut FrameBuilder,
) {
    let tag = timers.stored_tag_of(waiting.arrival);
    frame.put(&key_of(address, waiting.arrival), |out| encode_tagged_envelope(&waiting.envelope, tag, out));
    waiting.persisted = epoch;
}

pub(super) fn key_of(of: &Address, arrival: u64) -> Key<'_> {
    Key::Mailbox { id: of.id(), function_type: of.function_type().as_str(), arrival }
}

/// Messages read from the base at a time.
pub(crate) const PAGE_MESSAGES: usize = 64;
