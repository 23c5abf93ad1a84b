//! Schedules: an ingress whose records are the ticks of cron expressions, intervals and the sun.
//!
//! ```text
//! wall clock ─▶ clock ─▶ ticks (for each target)  ─▶ connector ─▶ one id, or all ids by pages
//!                          ▲
//!                   rule and zone: when is the next tick?
//! ```
//! | fault | without the rule | rule |
//! |---|---|---|
//! | a crash between a tick and storing the progress | lost or doubled | both are in one commit |
//! | a crash within `ids: all` | lost or doubled for some ids | each page's commit has the cursor |
//! | a clock is set back, or behind after a failover | ticks repeat | only times after the last tick count |
//! | the zone moves west | a daily tick comes again at once | a repeated local time is never missed |
//! | a board boots with yesterday's time | ticks at wrong times | times of day wait for a trusted clock |
//! | a crash and a downtime before the first tick | that tick is lost | the beginning is committed first |
//! | a downtime | ticks overtake records and each other | the worker holds them back, to keep the order |
//! | a million ids, or a function that is down | mailboxes close the intake | a tick waits for the last |
//! | one of all ids is stuck | its ticks pile up | they wait in the progress, and count as missed |
//!
//! Times are Unix milliseconds. This module reads no clock and no file.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

mod busy_ids;
mod clock;
mod connector;
mod lateness;
pub mod rule;
mod tick;
mod ticks;
pub mod zone;

pub use clock::{ClockTrust, EARLIEST_MS};
use fogfun_core::value::TypeName;
use rule::ScheduleRule;
use smol_str::SmolStr;
use zone::Zone;

/// One document of kind `fogfun.schedule.v1/ingress`.
#[derive(Clone, Debug)]
pub struct SchedulesConfig {
    pub name: TypeName,
    pub zone: Zone,
    pub trust: ClockTrust,
    pub schedules: Vec<Schedule>,
}

#[derive(Clone, Debug)]
pub struct Schedule {
    /// The schedule's name, which each tick's message carries in its field `schedule`.
    pub name: String,
    /// A hash of name, rule and id. If it changes, the schedule starts without its stored progress.
    pub number: u64,
    pub rule: ScheduleRule,
    pub targets: Vec<TypeName>,
    /// The id that gets the ticks; `None` sends them to every id that has state.
    pub id: Option<SmolStr>,
    pub missed: MissedTickPolicy,
}

/// What becomes of the ticks that fell into a downtime.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MissedTickPolicy {
    /// Only the last missed tick is sent, with a count of the earlier ones.
    One,
    All,
    /// No missed tick is sent. The next regular tick carries their count.
    None,
}
