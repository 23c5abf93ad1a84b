//! Time-driven work: firing timers, sweeping expired entries, and subtracting and catching up a downtime.
//!
//! Each of these tasks runs a page at a time, so that records are not delayed.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{AlarmKind, EventText, windows};
use fogfun_core::connector::flink_move::MovePhase;
use fogfun_core::connector::io::{ConnectorInput, ConnectorNotice, WallClock};
use fogfun_core::remote::method::pass_token;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::Key;

use super::catch_up;
use super::channels::credit_of;
use super::connectors::relayed_timer;
use super::delayed::{DelayedMessage, TimerKey};
use super::downtime::{DowntimeAdjustment, DowntimeContext};
use super::expiry::is_newest_in_base;
use super::io::AddressedEnvelope;
use super::migration::{MigrationContext, Migrator};
use super::{InvocationMonitor, Worker};

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    pub(super) fn holds_timers(&self) -> bool {
        self.lifecycle.is_offline() || self.connectors.phase() == MovePhase::Resting
    }

    /// Fires due timers while memory and the epoch have room. [`settle`](Self::settle) fires the rest later.
    /// Once the functions have moved to Flink, all timers are passed to the Flink gateway, due or not.
    pub(crate) fn fire_timers(&mut self, now: Instant) {
        self.overtaking.cancel_timeout();
        if !self.timers.resume(now) || self.holds_timers() {
            return;
        }

        let page_bytes = self.account.page_bytes();
        let has_left = self.connectors.phase().has_left();
        let until_ms = if has_left { Some(u64::MAX) } else { self.timers.released_until_ms(now) };
        let Some(until_ms) = until_ms else { return };

        while self.timers.first_due_ms().is_some_and(|due_ms| due_ms <= until_ms) {
            if self.epochs.is_full() || !self.has_room_to_fire() {
                return self.timers.postpone(Instant::MAX);
            }
            if !self.admit_stored_message() {
                self.overtake_timers(now, until_ms);
                return self.timers.postpone(Instant::MAX);
            }

            match self.timers.pop_due(self.storage.base(), until_ms, page_bytes) {
                Ok(Some((timer, delayed))) => self.fire(now, &timer, delayed),
                Ok(None) => {}
                Err(error @ BaseError::Damaged { .. }) => {
                    self.outputs.event(AlarmKind::TimerDamaged, EventText::new("timers", &error.to_string()))
                }
                Err(error) => {
                    self.timers.postpone(now + UNREAD_RETRY);
                    self.outputs.event(AlarmKind::TimersUnread, EventText::new("timers", &error.to_string()));
                    return;
                }
            }
        }

        // No timer is overdue, so the burst is over.
        self.overtaking.reset();
    }

    pub(super) fn fire(&mut self, now: Instant, timer: &TimerKey, mut delayed: DelayedMessage) {
        if let Some(token) = &delayed.token
            && self.config.application.is_class(delayed.target.function_type())
        {
            pass_token(&mut delayed.envelope, token);
        }
        let has_left = self.connectors.phase().has_left();
        if delayed.envelope.value.typename == windows::MESSAGE_TYPENAME
            && !has_left
            && self.connectors.is_cut_off(now, delayed.target.function_type())
        {
            windows::mark_away(&mut delayed.envelope.headers);
        }

        self.epochs.mark_dirty(now);
        delayed.delete(timer, &mut self.epochs);
        let tag = if has_left { None } else { delayed.tag() };
        let message = if has_left {
            relayed_timer(timer, &delayed)
        } else {
            AddressedEnvelope { target: delayed.target, envelope: delayed.envelope }
        };
        let group = timer.group();
        let to = message.target.key_group();
        self.epochs.add_dirty(credit_of(&message) as usize);
        if let Some(tag) = tag {
            let arrival = self.storage.next_arrival(to);
            self.instances.enqueue_timer(now, message, arrival, tag);
            self.journal.fired(to, arrival);
        } else if self.send(now, group, message).is_here && !has_left {
            self.journal.fired(to, self.storage.arrivals()[to.index()]);
        }
    }

    /// If the process was frozen past a timeout, starts a catch-up for the timers and notifies the
    /// connectors.
    #[inline]
    pub(super) fn watch_for_freeze(&mut self, now: Instant) {
        if !self.lifecycle.wake(now) {
            return;
        }
        let Some(due) = self.poll_timeout() else { return };
        let delay = now.saturating_duration_since(due);
        if delay > WAKE_DELAY_MAX
            && self.timers.count() > 0
            && let Some(catch_up) = self.lifecycle.catch_up_mut()
        {
            catch_up.on_freeze(now);
            self.apply_hold(now);
        }
        if delay > LIVE_DELAY_MAX {
            self.connectors.tell_frozen(now);
        }
    }

    /// Holds back the ticks that a change of the clock makes overdue, before the connectors see the new time.
    pub(super) fn watch_clock(&mut self, now: Instant, reading: WallClock) {
        if let Some(catch_up) = self.lifecycle.catch_up_mut() {
            catch_up.on_clock(reading);
        }
        self.apply_hold(now);
    }

    /// Runs as many steps of a catch-up as are possible without another input.
    #[inline]
    pub(super) fn advance_catch_up(&mut self, now: Instant) {
        while self.lifecycle.catch_up().is_some_and(|catch_up| !catch_up.is_idle()) {
            self.apply_hold(now);
            self.fire_live_timers(now);

            let Self {
                lifecycle,
                connectors,
                remote,
                timers,
                instances,
                storage,
                channels,
                outputs,
                downtime,
                ..
            } = self;
            let are_timers_moving = downtime.as_ref().is_some_and(|downtime| downtime.is_moving_timers());
            let arrivals = storage.arrivals();
            let context = catch_up::CatchUpContext {
                connectors,
                timers,
                instances,
                remote,
                arrivals,
                are_timers_moving,
                channels,
                outputs,
            };
            if !lifecycle.catch_up_mut().is_some_and(|catch_up| catch_up.step(now, context)) {
                return;
            }
        }
    }

    /// Sends the due timers that a catch-up does not hold.
    fn fire_live_timers(&mut self, now: Instant) {
        let Some(live) = self.lifecycle.live_timers() else { return };
        let due = live.find_due(now, &self.timers, self.storage.base(), self.account.page_bytes());
        for (timer, delayed) in due {
            if self.holds_timers() || self.epochs.is_full() || !self.has_room_to_fire() {
                return;
            }
            if !self.admit_stored_message() {
                return;
            }
            self.fire_out_of_turn(now, &timer, delayed);
        }
    }

    /// If the catch-up has changed which timers and ticks must wait, tells the timers and the connectors,
    /// which then send those that are released.
    fn apply_hold(&mut self, now: Instant) {
        let Some(catch_up) = self.lifecycle.catch_up_mut() else { return };
        let Some(hold) = catch_up.take_new_hold(now, self.storage.arrivals()) else { return };
        self.timers.set_hold(hold);
        self.fire_timers(now);
        self.notify_connectors(now, || ConnectorInput::Notice(ConnectorNotice::Hold(hold)));
    }

    /// Continues the sweep for expired entries: after each commit, and when its timeout is due.
    pub(super) fn sweep(&mut self, now: Instant) {
        for bytes in self.expiry.step(now, &self.storage) {
            let is_newest = |key: &Key<'_>| {
                is_newest_in_base(key, &bytes, &self.storage, &self.instances, self.epochs.folded())
            };
            let Some(key) = Key::decode(&bytes).filter(is_newest) else { continue };
            match if matches!(key, Key::State { .. }) { Ok(true) } else { self.may_forget(now, &key) } {
                Ok(true) if self.expiry.delete(bytes) => self.epochs.mark_dirty(now),
                Ok(_) => {}
                Err(_) => return self.expiry.abandon_round(),
            }
        }
    }

    /// Runs a step that rewrites stored timers or states outside any call, and discards what depends on them:
    /// the lanes hold positions in the old firing order, and the journal's baselines hold the old values.
    pub(super) fn run_rewriting_pass(&mut self, step: impl FnOnce(&mut Self)) {
        step(self);
        self.overtaking.reset();
        self.journal.outdate_baselines();
    }

    /// When the running migration takes its next step. `None` while the node stops: the next start resumes
    /// it.
    pub(super) fn poll_migration_timeout(&self) -> Option<Instant> {
        if self.lifecycle.is_stopping() { None } else { self.passes.migrator.poll_timeout() }
    }

    pub(super) fn with_migrator<T>(
        &mut self,
        now: Instant,
        act: impl FnOnce(&mut Migrator, &mut MigrationContext<'_, B>) -> T,
    ) -> T {
        let has_spare_memory = self.has_room_to_list();
        let mut context = MigrationContext {
            now,
            config: &self.config,
            account: &self.account,
            storage: &mut self.storage,
            instances: &mut self.instances,
            timers: &mut self.timers,
            dead_letters: &mut self.dead_letters,
            remote: &mut self.remote,
            offload: &mut self.offload,
            downtime: self.downtime.as_deref_mut(),
            epochs: &mut self.epochs,
            channels: &mut self.channels,
            outputs: &mut self.outputs,
            phase: self.connectors.phase(),
            is_offline: self.lifecycle.is_offline(),
            has_spare_memory,
        };
        let outcome = act(&mut self.passes.migrator, &mut context);

        // A migration renames or deletes states without a call.
        self.large_states.forget(|function_type| self.instances.is_paused_for_migration(function_type));
        outcome
    }

    /// Prepares for [`Broadcast::Downtime`](super::io::Broadcast::Downtime). Call it right after the start.
    pub fn await_downtime(&mut self, now: Instant) {
        self.downtime = Some(Box::new(DowntimeAdjustment::new(self.storage.arrivals())));
        self.handle_notice(now, ConnectorNotice::Downtime(None));
    }

    /// Raises an alarm if timers wait, because they will not count an earlier downtime. Call it right after
    /// the start.
    pub fn report_lost_downtime(&mut self) {
        if self.timers.count() > 0 {
            let text = "the node's previous run ended before the clock was set, so timers from before this \
                        start may fire late by the time for which the board was off: see `fogfun timers`";
            self.outputs.event(AlarmKind::DowntimeNotCounted, text.to_owned());
        }
    }

    /// Handles the news that the board was off for `time` before this start, which is known only once the
    /// clock is synchronised. Begins to subtract that downtime from older timers and expiry times.
    pub(super) fn learn_downtime(&mut self, now: Instant, time: Duration) {
        self.handle_notice(now, ConnectorNotice::Downtime(Some(time)));
        self.downtime.take_if(|_| time == Duration::MIN);
        let Some(downtime) = &mut self.downtime else { return };
        downtime.learn(now, time);
        if let Some(catch_up) = self.lifecycle.catch_up_mut() {
            catch_up.on_downtime();
        }
    }

    pub(super) fn poll_downtime_timeout(&self) -> Option<Instant> {
        if self.lifecycle.is_stopping() {
            return None;
        }
        self.downtime.as_ref()?.poll_timeout()
    }

    /// Subtracts the downtime from the next page of timers or expiring states, if memory and the epoch have
    /// room.
    pub(super) fn subtract_downtime(&mut self, now: Instant) {
        // Wait during a migration, because its scan would miss a timer that this step moves to an earlier
        // time.
        let has_room = self.has_spare_room() && !self.must_pause() && !self.instances.has_migration_pause();
        let Self { downtime: Some(downtime), storage, timers, instances, epochs, account, .. } = self else {
            return;
        };
        if !has_room {
            return downtime.postpone(now);
        }
        match downtime.step(DowntimeContext { now, storage, timers, instances, epochs, account }) {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => self.outputs.event(AlarmKind::DowntimeNotCounted, downtime.explain(&error)),
        }
        self.downtime = None;
    }
}

/// The delay before retrying a failed read of delayed messages.
const UNREAD_RETRY: Duration = Duration::from_secs(1);
/// A process that is not frozen handles a timeout at most this late.
const WAKE_DELAY_MAX: Duration = Duration::from_millis(100);
/// If the process was frozen for longer than this, the connectors are told that the records in their sockets
/// may be stale. A shorter delay is ignored, so that a busy board does not skip commands as stale.
const LIVE_DELAY_MAX: Duration = Duration::from_secs(5);
