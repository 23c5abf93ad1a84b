//! A member's log loses its end after a clean stop, while only one other disk has the lost entries.
//!
//! ```text
//! one board is cut off ─▶ the other two commit, and stop ─▶ the log of one loses its end
//!   ─▶ that one meets the board that was cut off ─▶ the board with the intact log returns
//! ```
//! The two boards that meet first are a majority, and must not elect a leader that lacks committed entries.
//! No other fault begins meanwhile, because a second lost disk would be more than three boards can bear.

use embassy_time::Duration;
use fogfun_store::BaseWriter;

use super::event::BoardIndex;
use super::{Event, Simulation, below};

/// The board that is cut off, and misses the entries that will be lost.
pub struct LaggingBoard(BoardIndex);

impl Simulation {
    /// Cuts off a follower, and suspends other faults until [`lose_log_end`](Self::lose_log_end). Does
    /// nothing if other faults leave no opportunity.
    pub fn prepare_log_loss(&mut self) -> Option<LaggingBoard> {
        self.recovery.returning.insert(BoardIndex(0));
        let is_whole = self.run_for_condition(Self::is_whole);
        let follower = if is_whole { self.all_boards().find(|board| !self.leads(*board)) } else { None };
        match follower {
            Some(board) => self.isolate(board, self.now + CUT_OFF_MAX),
            None => drop(self.recovery.returning.remove(&BoardIndex(0))),
        }
        follower.map(LaggingBoard)
    }

    /// Plays the rest of the schedule. Fails if the damaged log is never repaired.
    pub fn lose_log_end(&mut self, lagging: &LaggingBoard) -> Result<(), String> {
        self.run_until(self.now + RESTART_TIME_MAX);
        let mut others: Vec<BoardIndex> = self.all_boards().filter(|board| *board != lagging.0).collect();
        self.random.shuffle(&mut others);
        let mut is_repaired = true;
        if let [damaged, intact] = others[..]
            && self.boards[intact.0].store.is_some()
            && self.boards[damaged.0].store.as_mut().is_some_and(|store| store.close().is_ok())
        {
            is_repaired = self.restart_with_damage(damaged, intact);
        }
        self.restore_cables();
        self.recovery.returning.remove(&BoardIndex(0));
        if is_repaired { Ok(()) } else { Err("a log that has lost its end is never repaired".to_owned()) }
    }

    /// Returns whether the damaged log was repaired in the end.
    fn restart_with_damage(&mut self, damaged: BoardIndex, intact: BoardIndex) -> bool {
        for board in [damaged, intact] {
            self.boards[board.0].is_off = true;
            self.replace(board, "is switched off");
        }
        self.damage_log(damaged);
        self.run_until(self.now + RESTART_TIME_MAX);
        self.restore_cables();
        for board in [damaged, intact] {
            self.boards[board.0].is_off = false;
            self.schedule_at(self.now, Event::Start(board));
            let time = Duration::from_millis(self.random.u64(1..ALONE_MS_MAX));
            self.run_until(self.now + time);
        }
        self.run_for_condition(|simulation| {
            let store = simulation.boards[damaged.0].store.as_ref();
            simulation.is_whole() && store.is_some_and(|store| store.shared_log().lost_end.is_none())
        })
    }

    /// Zeroes the end of the newest segment, or removes that segment, or all of them.
    fn damage_log(&mut self, index: BoardIndex) {
        let disk = self.boards[index.0].disk.clone();
        let segments: Vec<String> =
            disk.names().into_iter().filter(|name| name.starts_with("log-")).collect();
        let Some(newest) = segments.last() else { return };
        // Without members in its base, a board that has no log must fetch a base first, which only the host
        // does.
        let position = self.boards[index.0].base.position().ok().flatten();
        let may_lose_all = position.is_some_and(|position| !position.members.is_empty());
        match self.random.u8(0..4) {
            0 if may_lose_all => segments.iter().for_each(|name| disk.take_away(name)),
            1 if may_lose_all || segments.len() > 1 => disk.take_away(newest),
            _ => {
                let mut bytes = disk.bytes(newest).unwrap_or_default();
                let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
                let lost = below(&mut self.random, used.saturating_sub(HEADER_BYTES).max(1) as u64);
                bytes[used - lost..].fill(0);
                disk.put(newest, &bytes);
            }
        }
        self.counts.log_ends_lost += 1;
        self.trace.remark(self.now, &format!("the log of board {} loses its end", index.0));
    }

    /// Runs until the condition holds. Returns false on timeout.
    pub(super) fn run_for_condition(&mut self, holds: impl Fn(&Self) -> bool) -> bool {
        let end = self.now + CATCH_UP_TIMEOUT;
        while !holds(self) && self.now < end {
            self.run_until(self.now + Duration::from_millis(250));
        }
        holds(self)
    }
}

/// The bytes before the entries of a segment.
const HEADER_BYTES: usize = 4096;
/// The board stays cut off until the schedule restores its cables.
const CUT_OFF_MAX: Duration = Duration::from_secs(24 * 3_600);
/// A process that has ended is due to start again within this time.
const RESTART_TIME_MAX: Duration = Duration::from_secs(1);
/// The longest time until the next board starts, in milliseconds: several elections.
const ALONE_MS_MAX: u64 = 8_000;
/// Faults that have begun are over within this time, and a board has caught up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(300);

#[cfg(test)]
mod tests {
    use crate::simulation::planted_mistakes::PlantedMistake;
    use crate::workload::SimulationCase;

    /// Otherwise the planted mistake would be "found" whether or not it has any effect.
    #[test]
    fn a_lost_log_end_costs_nothing_unless_a_mistake_is_planted() {
        let losses = (0..12).map(|seed| {
            let case = SimulationCase {
                mistake: PlantedMistake::None,
                ..SimulationCase::planted(seed, PlantedMistake::ForgetsLogEnd)
            };
            case.run().unwrap_or_else(|error| panic!("seed {seed}: {error}")).counts.log_ends_lost
        });
        assert!(losses.sum::<u64>() > 6);
    }
}
