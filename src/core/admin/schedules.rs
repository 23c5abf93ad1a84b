//! What `status` and `timers` show of a schedule.

use serde::{Deserialize, Serialize};

/// One schedule for one target. Its text fields give times in RFC 3339, in the schedule's time zone.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct ScheduleStatus {
    pub name: String,
    /// The function type that gets the ticks. A schedule with several targets has an entry for each.
    pub target: String,
    /// The id that gets the ticks. `None` if they go to every id that has state.
    pub id: Option<String>,
    /// The next tick in Unix milliseconds, if one is known.
    pub next_ms: Option<u64>,
    pub next: Option<String>,
    /// The time of the schedule's tick that is currently being sent to all ids.
    pub sending: Option<String>,
    /// Whether the schedule is paused because the wall clock is not trusted.
    pub waits_for_clock: bool,
    /// Set if the wall clock was set back: the time up to which the schedule has already fired.
    pub ahead_of_clock: Option<String>,
}
