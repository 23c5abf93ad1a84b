//! A worker's memory account: one bound for everything that is queued or cached. As the account fills, the
//! worker spills, then closes the intake, then suspends addresses. It never drops a message.
//!
//! Each component counts its own bytes, and the account is their sum. Debug builds recount at each commit.

use embassy_time::{Duration, Instant};

use crate::admin::IntakeClosed;
use crate::admin::judgement::intake::words;
use crate::connector::MemoryUse;
use crate::connector::io::{Intake, SessionInput};
use crate::module::WhenFull;
use crate::state::epoch::Epoch;
use crate::store::BaseRead;

use super::channels::Channel;
use super::instances::{InstanceIndex, Status};
use super::intake::{IntakeChange, IntakeGate};
use super::io::WorkerOutput;
use super::{Logged, Notes, Worker, WorkerLimits};

/// The bound of a worker's memory, and the backpressure that is in force.
#[derive(Default, Debug)]
pub(crate) struct Account {
    limit: usize,
    /// Bytes that the working epoch made dirty.
    epoch_bytes: usize,
    messages_max: u64,
    is_fold_wanted: bool,
    /// Set while memory stays short after a fold.
    next_fold: Option<NextFold>,
    /// Folds do not keep up with the log, or fail.
    pub(crate) is_log_full: bool,
    /// The log is full, and the last fold has failed.
    pub(crate) is_fold_failing: bool,
    /// A session's backlog has reached its bound.
    pub(super) is_backlog_full: bool,
    intake: IntakeGate,
    /// The working epoch has reached its size bound, which pauses the intake and channel credit until the
    /// cut. Invocations continue, since a message consumed before the cut need not be stored.
    is_epoch_full: bool,
}

/// When another fold is worth the disk wear, if memory is still short after the last one.
#[derive(Debug)]
struct NextFold {
    /// Fold when this much memory is in use.
    used_bytes: usize,
    /// Fold at this time if the intake is closed, because memory use cannot grow then.
    at: Instant,
}

impl Account {
    pub(crate) fn new(limits: &WorkerLimits) -> Self {
        Self { limit: limits.memory_bytes, messages_max: limits.messages_max, ..Self::default() }
    }

    /// Counts bytes that the working epoch's frame will carry and that are not in the builder yet.
    pub(crate) fn add_dirty(&mut self, bytes: usize) {
        self.epoch_bytes += bytes;
    }

    pub(crate) fn begin_epoch(&mut self) {
        self.epoch_bytes = 0;
    }

    pub(crate) fn is_intake_open(&self) -> bool {
        self.intake.closed_since().is_none()
    }

    /// The state of the intake, as connectors see it.
    fn intake(&self) -> Intake {
        match (self.is_intake_open(), self.is_epoch_full) {
            (true, false) => Intake::Open,
            (true, true) => Intake::Paused,
            (false, _) => Intake::Closed,
        }
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    /// Bytes reserved for the request and reply of one remote call.
    pub(crate) fn call_bytes_max(&self) -> usize {
        self.share(CALL_PERCENT)
    }

    /// Bytes of memory to read back from the base at a time. A single message may exceed them.
    pub(crate) fn page_bytes(&self) -> usize {
        PAGE_BYTES_MAX.min(self.share(PAGE_PERCENT))
    }

    /// Bytes that an invocation's effects may take together with the deletes of its clears.
    pub(super) fn clear_bytes_max(&self) -> usize {
        self.share(CLEAR_PERCENT).min(CLEAR_BYTES_MAX)
    }

    /// Bytes that the outboxes may take while records wait in backlogs.
    pub(super) fn outboxes_bytes(&self) -> usize {
        self.share(OUTBOXES_PERCENT)
    }

    /// Bytes by which a backlog may grow while its peer is connected.
    pub(super) fn backlog_growth_bytes(&self) -> usize {
        self.share(INTAKE_OPENS_PERCENT)
    }

    /// Whether a bound on storage stops the intake and all invocations.
    pub(super) fn is_storage_full(&self) -> bool {
        self.is_log_full || self.is_backlog_full
    }

    fn share(&self, percent: usize) -> usize {
        percent_of(self.limit, percent)
    }
}

/// The largest capacity of a channel, in bytes. A full account must still have room for the contents of all
/// incoming channels.
pub(crate) fn channel_bytes_max(memory_bytes: usize, workers: usize) -> u32 {
    let all = percent_of(memory_bytes, CHANNELS_PERCENT);
    u32::try_from(all / workers.saturating_sub(1).max(1)).unwrap_or(u32::MAX)
}

fn percent_of(bytes: usize, percent: usize) -> usize {
    bytes / 100 * percent
}

impl<B: BaseRead, N: Notes> Worker<B, N> {
    /// Approximate bytes of everything that is queued or cached.
    pub(crate) fn memory_used(&self) -> usize {
        self.instances.memory_bytes()
            + self.channels.iter().map(Channel::memory_bytes).sum::<usize>()
            + self.delayed.memory_bytes()
            + self.operations.memory_bytes()
            + self.remote.memory_bytes()
            + self.offload.memory_bytes()
            + self.overlay.memory_bytes()
            + self.dead_letters.memory_bytes()
            + self.logged.memory_bytes()
            + self.connectors.bytes().all
    }

    /// Memory in use, excluding records that wait for the intake. Their connectors bound those, and
    /// accepting them takes no further memory.
    pub fn memory_bytes(&self) -> usize {
        self.memory_used() - self.connectors.bytes().held
    }

    /// Checks each component's byte count, in debug builds only.
    pub(crate) fn assert_sums(&self) {
        self.instances.assert_sum();
        self.connectors.assert_sum();
        self.channels.iter().for_each(Channel::assert_sum);
        self.delayed.assert_sum();
        self.operations.assert_sum();
        self.remote.assert_sum();
        self.offload.assert_sum();
        self.overlay.assert_sum();
        self.dead_letters.assert_sum();
    }

    /// Whether effects of this size fit. The rest of the account is reserved for messages from other workers
    /// and for one remote call.
    pub(crate) fn fits(&self, bytes: usize) -> bool {
        self.memory_used() + bytes <= self.account.share(EFFECTS_FIT_PERCENT)
    }

    /// Whether this worker may grant credit to the others: all that they could send must fit, and the worker
    /// must be able to spill meanwhile. A full epoch withholds credit until the next cut.
    ///
    /// Unsent messages cannot be spilled, so two workers that are full of them still grant each other credit.
    /// If outboxes fill the account instead, the other workers wait until the outboxes shrink.
    pub(crate) fn has_room(&self) -> bool {
        let has_unsent = self.channels.iter().any(|channel| 0 < channel.unsent_count());
        let is_full_of_outbox = || {
            let backlogs = if self.connectors.has_backlog() { self.overlay.memory_bytes() } else { 0 };
            self.account.share(MESSAGES_PERCENT) < self.connectors.bytes().outbox + backlogs
        };
        let fits = !self.is_above(CREDIT_PERCENT) || has_unsent && !is_full_of_outbox();
        fits && !self.is_full_of_messages() && !self.account.is_epoch_full && !self.account.is_backlog_full
    }

    /// Whether there is room for writes that can wait, without delaying records.
    pub(super) fn has_spare_room(&self) -> bool {
        self.account.is_intake_open() && !self.is_above(FOLD_WANTED_PERCENT) && !self.is_epoch_full()
    }

    /// Whether a page of a backlog may move to an outbox of this size. A full log prevents it, unless folds
    /// fail: in a full base, the deletes of the records that leave are what makes room.
    pub(super) fn has_room_to_refill(&self, outbox_bytes: usize) -> bool {
        // A worker that full storage has paused frees no memory, so it uses the reserve for pages.
        let is_folded =
            self.account.is_backlog_full && self.overlay.memory_bytes() < self.account.page_bytes();
        let is_reserved = outbox_bytes == 0 && (is_folded || self.account.is_fold_failing);
        let fits = self.memory_bytes() <= self.account.share(EFFECTS_FIT_PERCENT);
        let awaits_fold = self.account.is_log_full && !self.account.is_fold_failing;
        (fits || is_reserved) && !awaits_fold && !self.is_epoch_full()
    }

    /// Whether messages take too much memory to grant credit to other workers.
    fn is_full_of_messages(&self) -> bool {
        // A start with another number of workers may recover more than the account. Messages must spill
        // first.
        let percent = if self.is_above(100) {
            PAGE_PERCENT
        } else if self.is_above(CREDIT_PERCENT) {
            MESSAGES_PERCENT - CHANNELS_PERCENT
        } else {
            MESSAGES_PERCENT
        };
        self.account.share(percent) <= self.instances.held().envelope_bytes
    }

    fn is_above(&self, percent: usize) -> bool {
        self.account.share(percent) < self.memory_used()
    }

    /// Whether invocations must pause: the worker is at rest, storage is full, or the working epoch is full
    /// while the previous one is uncommitted.
    pub(crate) fn must_pause(&self) -> bool {
        let is_shut = self.is_epoch_full() && self.epochs.in_flight.is_some();
        self.is_at_rest || self.account.is_storage_full() || is_shut
    }

    /// Whether the working epoch's frame has reached its size bound.
    pub(crate) fn is_epoch_full(&self) -> bool {
        self.config.limits.epoch_bytes <= self.account.epoch_bytes + self.frame.byte_count()
    }

    /// Requests a fold when memory is short, and opens or closes the intake.
    pub(crate) fn balance_memory(&mut self, now: Instant) {
        if self.would_fold_help(now) {
            self.account.is_fold_wanted = true;
            self.count("fold-wanted");
            self.outputs.push_back(WorkerOutput::FoldWanted);
        }
        let before = self.account.intake();
        self.balance_intake(now);
        let is_full = self.is_epoch_full();
        if is_full && !self.account.is_epoch_full {
            self.count("epoch-full");
        }
        self.account.is_epoch_full = is_full;
        let intake = self.account.intake();
        if intake != before {
            self.notify_connectors(now, || SessionInput::Intake(intake));
        }
        self.wake_memory_waiters();
    }

    fn balance_intake(&mut self, now: Instant) {
        let is_full =
            self.is_full_for_intake() || self.waits_for_dead_letters() || self.account.is_storage_full();
        match self.account.intake.update(now, is_full) {
            Some(IntakeChange::Closed) => self.count("intake-closed"),
            Some(IntakeChange::Opened) => self.count("intake-opened"),
            Some(IntakeChange::StaysClosed) => {
                let (text, advice) = words(self.why_closed());
                self.event("nothing-comes-in", format!("{text}. {advice}"));
            }
            None => {}
        }
    }

    pub(crate) fn intake_status(&self) -> Option<IntakeClosed> {
        let since = self.account.intake.closed_since()?;
        Some(IntakeClosed { why: self.why_closed().to_owned(), since_ms: since.as_millis() })
    }

    fn waits_for_dead_letters(&self) -> bool {
        self.config.application.when_full == WhenFull::Wait && self.dead_letters.is_any_full()
    }

    /// The cause of the closure in one word, which [`words`] explains.
    fn why_closed(&self) -> &'static str {
        if self.account.is_log_full {
            return "log";
        }
        if self.account.is_backlog_full {
            return "backlog";
        }
        if self.waits_for_dead_letters() {
            return "dead-letters";
        }
        if self.has_most_messages() {
            return "messages";
        }
        let held = self.instances.held();
        let unsent: usize = self.channels.iter().map(Channel::memory_bytes).sum();
        let states = self.instances.memory_bytes() - held.envelope_bytes;
        // Until they are folded, the records of a backlog are most of the overlay.
        let overlay = self.overlay.memory_bytes();
        let backlogs = if self.connectors.has_backlog() { overlay } else { 0 };
        let calls = self.remote.memory_bytes() + self.offload.memory_bytes();
        let holders = [
            ("records", self.connectors.bytes().all + backlogs),
            ("messages", held.envelope_bytes + unsent + calls + self.operations.memory_bytes()),
            ("states", states + self.logged.memory_bytes() + overlay - backlogs),
            ("timers", self.delayed.memory_bytes()),
        ];
        holders.into_iter().max_by_key(|(_, bytes)| *bytes).map_or("states", |(why, _)| why)
    }

    fn would_fold_help(&mut self, now: Instant) -> bool {
        let (used, step) = (self.memory_used(), self.account.share(FOLD_FREES_PERCENT));
        let is_short = self.account.share(FOLD_WANTED_PERCENT) < used;
        let is_open = self.account.is_intake_open();
        if !is_short {
            self.account.next_fold = None;
        }
        let is_worth_it = self.account.next_fold.as_mut().is_none_or(|next| {
            next.used_bytes = next.used_bytes.min(used + step);
            next.used_bytes <= used || !is_open && next.at <= now
        });
        // A fold helps only if something was committed since the last.
        let helps = self.epochs.folded < self.epochs.committed;
        helps && !self.account.is_fold_wanted && (is_short && is_worth_it || self.is_blocked_on_memory())
    }

    /// When to call [`balance_memory`](Self::balance_memory) even if no input arrives.
    pub(crate) fn poll_memory_timeout(&self) -> Option<Instant> {
        self.account.intake.closed_since()?;
        let may_fold = !self.account.is_fold_wanted && self.epochs.folded < self.epochs.committed;
        let fold = self.account.next_fold.as_ref().filter(|_| may_fold).map(|next| next.at);
        self.account.intake.poll_timeout().into_iter().chain(fold).min()
    }

    /// Whether memory use or the number of waiting messages requires a closed intake.
    fn is_full_for_intake(&self) -> bool {
        let percent =
            if self.account.is_intake_open() { INTAKE_CLOSES_PERCENT } else { INTAKE_OPENS_PERCENT };
        let MemoryUse { all, held, .. } = self.connectors.bytes();
        let copies = SESSION_COPIES * (all - held).saturating_sub(self.account.share(SESSIONS_PERCENT));
        self.account.share(percent) < self.memory_bytes() + copies || self.has_most_messages()
    }

    pub(super) fn has_most_messages(&self) -> bool {
        self.account.messages_max <= self.instances.held().envelopes
    }

    /// The base holds every epoch up to `folded`. Drops redundant copies, and evicts if memory is short.
    pub(crate) fn handle_folded(&mut self, now: Instant, folded: Epoch) {
        (self.account.is_fold_wanted, self.account.is_fold_failing) = (false, false);
        let before = self.memory_used();
        self.epochs.folded = folded;
        self.overlay.folded(folded);
        self.delayed.folded(folded);
        self.expiry.folded();
        self.logged = Logged::default();
        if self.is_above(EVICT_ABOVE_PERCENT) || self.is_blocked_on_memory() {
            self.delayed.spill(folded);
            self.evict(folded);
        }
        let (used, step) = (self.memory_used(), self.account.share(FOLD_FREES_PERCENT));
        let has_helped = used + step <= before;
        // The next fold frees what the overlay has gained while this one ran.
        let will_help = step <= self.overlay.memory_bytes();
        let at = if has_helped || will_help { now } else { now + FRUITLESS_WAIT };
        self.account.next_fold = Some(NextFold { used_bytes: used + step, at });
    }

    /// Whether an address, a due timer or another worker is blocked until messages or states leave memory.
    fn is_blocked_on_memory(&self) -> bool {
        let is_closed_to_peers = || self.is_full_of_messages() || self.is_above(CREDIT_PERCENT);
        let holds_delayed = self.delayed_held == Some(Instant::MAX) && !self.has_room_to_fire();
        !self.memory_waiters.is_empty() || holds_delayed || !self.channels.is_empty() && is_closed_to_peers()
    }

    /// Whether there is room to deliver delayed messages and then to apply their effects.
    pub(crate) fn has_room_to_fire(&self) -> bool {
        self.fits(0) && !self.is_full_of_messages()
    }

    /// Suspends an address until `bytes` fit. It releases what it can read again later, so that waiting
    /// addresses do not hold the memory that they wait for.
    pub(crate) fn wait_for_memory(&mut self, at: InstanceIndex, bytes: usize) {
        self.count("waited-for-memory");
        let folded = self.epochs.folded;
        let instance = self.instances.at(at);
        instance.status = Status::WaitingForMemory;
        instance.states.shed(folded);
        let (envelopes, states) = (instance.mailbox.memory_bytes(), instance.states.memory_bytes());
        instance.mailbox.spill(folded, instance.kept_envelopes(1));
        instance.states.give_back(folded);
        let given_back = states - instance.states.memory_bytes();
        // On resuming, the address reads back what it released here or lost to eviction. It must wait for
        // those bytes too, or it would retry forever. A page may exceed its bound by one message.
        let read_back = envelopes.min(2 * self.account.page_bytes());
        self.memory_waiters.push_back((at, bytes + given_back + read_back));
        // If an epoch was committed since the last fold, the next fold evicts.
        if self.is_saturated() && self.epochs.committed <= folded {
            self.evict(folded);
        }
    }

    /// If an address waits for its function and memory is short, releases what the base holds. Otherwise the
    /// first messages of thousands of such addresses would close the intake for all functions.
    pub(super) fn park(&mut self, at: InstanceIndex) {
        if self.instances.at(at).status.waits_for_function() && self.is_above(EVICT_ABOVE_PERCENT) {
            let instance = self.instances.at(at);
            instance.mailbox.spill(self.epochs.folded, instance.kept_envelopes(0));
            instance.states.give_back(self.epochs.folded);
        }
    }

    /// Every address that could run waits for memory.
    pub(crate) fn is_saturated(&self) -> bool {
        self.run_queue.is_empty() && !self.memory_waiters.is_empty()
    }

    /// Evicts everything evictable, as if no memory were left.
    #[cfg(test)]
    pub(super) fn evict_all(&mut self, folded: Epoch) {
        let limit = std::mem::take(&mut self.account.limit);
        self.evict(folded);
        self.account.limit = limit;
    }

    fn evict(&mut self, folded: Epoch) {
        let kept = if self.is_blocked_on_memory() { 0 } else { MAILBOX_KEPT_MESSAGES };
        for _ in 0..self.instances.turns() {
            let Some(at) = self.instances.next_in_turn() else { continue };
            let first_fits = self.memory_waiters.front().is_none_or(|&(_, bytes)| self.fits(bytes));
            if first_fits && !self.is_above(EVICT_DOWN_TO_PERCENT) {
                return;
            }
            let instance = self.instances.at(at);
            let is_parked = instance.status.waits_for_function();
            instance.mailbox.spill(folded, instance.kept_envelopes(if is_parked { 0 } else { kept }));
            instance.states.shed(folded);
            let is_idle = instance.status == Status::Idle && instance.mailbox.is_empty();
            let is_listed = instance.touched == self.epochs.working;
            if is_idle && !is_listed && instance.states.is_evictable(folded) {
                self.instances.evict(at);
            } else if is_parked || instance.status == Status::WaitingForMemory {
                instance.states.give_back(folded);
            }
        }
    }

    /// Resumes addresses whose effects now fit, in FIFO order.
    fn wake_memory_waiters(&mut self) {
        while let Some(&(at, bytes)) = self.memory_waiters.front()
            && self.fits(bytes)
        {
            self.memory_waiters.pop_front();
            self.requeue(at);
        }
    }
}

/// Above this share of the account the worker requests a fold, which makes data evictable.
const FOLD_WANTED_PERCENT: usize = 40;
/// While memory stays short, the worker requests another fold when its use has grown by this share.
const FOLD_FREES_PERCENT: usize = 5;
/// The pause after a fold that freed little, while the intake is closed. A shorter one wears the disk; a
/// longer one keeps the intake closed needlessly.
const FRUITLESS_WAIT: Duration = Duration::from_secs(10);
/// Above this share, the worker evicts instances and spills mailboxes after a fold.
const EVICT_ABOVE_PERCENT: usize = 30;
/// The deletes of a clear share one frame, which a link between boards (64 MiB) must be able to carry.
const CLEAR_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Eviction stops at this share, unless the first address that waits for memory needs more.
const EVICT_DOWN_TO_PERCENT: usize = 20;
/// Beyond this share, records for an absent peer wait on storage. Chosen: on a Raspberry Pi it holds some
/// thousand small records, which is more than a peer's window.
const OUTBOXES_PERCENT: usize = 10;
/// Sessions' entries cannot be spilled, and exist this many more times outside the account: in the store's
/// unfolded changes, and while a fold or a start merges those. Beyond [`SESSIONS_PERCENT`] the intake counts
/// these copies too.
const SESSION_COPIES: usize = 2;
/// With this share, results for a slow peer close the intake at 47 % of the account.
const SESSIONS_PERCENT: usize = 38;
/// The largest share that a clear may take. It must fit after an eviction, or its address would wait forever.
const CLEAR_PERCENT: usize = 50;
/// Above this share the intake closes.
const INTAKE_CLOSES_PERCENT: usize = 65;
/// Below this share the intake reopens.
const INTAKE_OPENS_PERCENT: usize = 50;
/// Effects are applied up to this share. The rest is reserved for data that cannot wait.
const EFFECTS_FIT_PERCENT: usize = 75;
/// Reserved for messages that other workers already have credit for.
const CHANNELS_PERCENT: usize = 12;
/// Reserved for one call of a remote function, because only its reply frees memory.
const CALL_PERCENT: usize = 8;
/// Reserved for messages that are read back from the base.
const PAGE_PERCENT: usize = 5;
/// The most bytes that are read back from the base at a time.
const PAGE_BYTES_MAX: usize = 64 * 1024;
/// Up to this share the worker grants credit, because all that the other workers can send still fits.
const CREDIT_PERCENT: usize = 100 - CHANNELS_PERCENT - CREDIT_SLACK_PERCENT;
/// Messages cost their receiver more than their credit: the last one overdraws it, and each new address needs
/// an instance.
const CREDIT_SLACK_PERCENT: usize = 6;
/// The worker grants no credit while messages take this share. Above [`CREDIT_PERCENT`], a worker with
/// unsent messages still grants credit if messages take less than this share minus [`CHANNELS_PERCENT`], and
/// outboxes at most this share.
const MESSAGES_PERCENT: usize = 100 - EFFECTS_FIT_PERCENT;
/// Messages that a spilled mailbox keeps in memory, unless it waits for its function, or an address or
/// another worker waits for memory.
const MAILBOX_KEPT_MESSAGES: usize = 16;

const _: () =
    assert!(EVICT_DOWN_TO_PERCENT < EVICT_ABOVE_PERCENT && EVICT_ABOVE_PERCENT < FOLD_WANTED_PERCENT);
const _: () = assert!(INTAKE_CLOSES_PERCENT < EFFECTS_FIT_PERCENT && EFFECTS_FIT_PERCENT < CREDIT_PERCENT);
const _: () = assert!(EFFECTS_FIT_PERCENT + CHANNELS_PERCENT + CALL_PERCENT + PAGE_PERCENT <= 100);
const _: () =
    assert!(INTAKE_OPENS_PERCENT < INTAKE_CLOSES_PERCENT && FOLD_WANTED_PERCENT < INTAKE_OPENS_PERCENT);
const _: () = assert!(EVICT_DOWN_TO_PERCENT + CLEAR_PERCENT < EFFECTS_FIT_PERCENT);
