//! The clocks of a board: what a start knows about the time, and when the wall clock is synchronised.

use embassy_time::{Duration, Instant};
use fogfun_core::connector::io::{ClockSyncStatus, ConnectorNotice, WallClock};
use fogfun_core::state::epoch::EpochTimestamp;
use fogfun_engine::coordinator::CoordinatorInput;
use fogfun_engine::time::{StartupClocks, downtime_ms};
use fogfun_worker::io::{Broadcast, WorkerIndex, WorkerInput};

use super::event::{BoardEvent, BoardIndex};
use super::planted_mistakes::PlantedMistake;
use super::{Simulation, WALL_MS};

impl Simulation {
    /// Whether a power cut makes a board lose its time. Otherwise runtime time simply runs on.
    pub(super) fn are_clocks_faulty(&self) -> bool {
        self.plan.faults.clock_jumps || self.plan.faults.syncs_late
    }

    /// Sets the runtime time of a node that is about to be built. The wall clock may have jumped, and is
    /// synchronised at once, late or never.
    pub(super) fn start_clock(
        &mut self,
        index: BoardIndex,
        continued: Option<Instant>,
        stamp: &mut EpochTimestamp,
    ) {
        let mut synchronised_after = None;
        if self.plan.faults.clock_jumps && !self.is_healing {
            let wall_ms = &mut self.boards[index.0].wall_ms;
            match self.random.u8(0..4) {
                0 => *wall_ms += self.random.u64(0..JUMP_MS_MAX),
                1 => *wall_ms -= self.random.u64(0..JUMP_MS_MAX),
                _ => {}
            }
        }
        if self.are_clocks_faulty() {
            synchronised_after = match self.random.u8(0..4) {
                0 => None,
                1 | 2 if self.plan.faults.syncs_late => Some(self.random.u64(1..SYNC_MS_MAX)),
                _ => Some(0),
            };
        }
        let wall_ms = (synchronised_after == Some(0)).then(|| self.wall_ms(index));
        let runtime = StartupClocks { continued, wall_ms, ..StartupClocks::default() }.resume(stamp);
        let board = &mut self.boards[index.0];
        board.set_runtime(self.now, runtime);
        board.has_rebooted = false;
        board.mistake_state.awaited_proof = stamp.proven;
        if let Some(after_ms) = synchronised_after {
            self.schedule_for(index, self.now + Duration::from_millis(after_ms), BoardEvent::Synchronised);
        }
    }

    pub(super) fn prove_clock(&mut self, index: BoardIndex) {
        let wall_ms = self.wall_ms(index);
        let board = &mut self.boards[index.0];
        let runtime = board.runtime(self.now);
        if self.plan.mistake == PlantedMistake::AgesFreshData
            && let Some(before) = board.mistake_state.awaited_proof.take()
        {
            let downtime = Duration::from_millis(downtime_ms(before, (runtime.as_millis(), wall_ms)));
            board.set_runtime(self.now, runtime + downtime);
        }
        self.dispatch(index, BoardEvent::Coordinator(CoordinatorInput::ClockProven { wall_ms }));
    }

    /// Gives a new node's connectors the wall clock. At first it may be a guess, ahead or behind.
    pub(super) fn show_wall_clock(&mut self, index: BoardIndex) {
        if !self.application.follows_clock() {
            return;
        }
        let at = self.boards[index.0].runtime(self.now);
        let unix_ms = self.wall_ms(index);
        let right = WallClock { at, unix_ms, source: ClockSyncStatus::Synchronised };
        let mut readings = vec![(self.now, right)];
        if self.plan.faults.syncs_late && self.chance(2) {
            let unix_ms = unix_ms + self.random.u64(0..2 * JUMP_MS_MAX) - JUMP_MS_MAX;
            let is_trusted = self.plan.mistake == PlantedMistake::TrustsGuess;
            let guess = WallClock {
                at,
                unix_ms,
                source: if is_trusted { right.source } else { ClockSyncStatus::Guess },
            };
            let later = self.now + Duration::from_millis(self.random.u64(1..SYNC_MS_MAX));
            readings = vec![(self.now, guess), (later, right)];
        }
        for (when, reading) in readings {
            for worker in (0..self.boards[index.0].workers()).map(WorkerIndex) {
                let input = WorkerInput::Broadcast(Broadcast::Notice(ConnectorNotice::Clock(reading)));
                self.schedule_for(index, when, BoardEvent::Worker { worker, input });
            }
        }
    }

    /// Makes the wall clock that functions and the journal see wrong by this much, on all boards.
    pub fn set_clock_step(&mut self, step_ms: i64) {
        self.boards.iter().for_each(|board| board.invocations.set_clock_step(step_ms));
    }

    /// The Unix time in milliseconds, by a clock that has never jumped.
    pub fn true_wall_ms(&self) -> u64 {
        WALL_MS + self.now.as_millis()
    }

    /// How much longer than a restart a power cut lasts.
    pub(super) fn draw_outage(&mut self) -> Duration {
        let ticks_max = self.plan.faults.outage_max.as_ticks();
        let is_long = ticks_max > 0 && self.chance(2);
        Duration::from_ticks(if is_long { self.random.u64(0..ticks_max) } else { 0 })
    }

    pub(super) fn wall_ms(&self, board: BoardIndex) -> u64 {
        self.boards[board.0].wall_ms + self.now.as_millis()
    }
}

/// The largest jump of the wall clock, in milliseconds.
const JUMP_MS_MAX: u64 = 120_000;
/// The longest time from a start to a late synchronisation, in milliseconds.
const SYNC_MS_MAX: u64 = 4_000;
