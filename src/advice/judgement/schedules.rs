//! Schedules that do not fire because the system clock is not set, or was set back.

use super::{AlarmKind, Problem, Status};

pub(super) fn of_schedules(status: &Status) -> Vec<Problem> {
    let waiting = status.schedules().find(|schedule| schedule.waits_for_clock).map(|schedule| {
        let text =
            format!("The clock is not set, so time-of-day schedules such as `{}` do not fire", schedule.name);
        let advice = "They fire once a time server has set the clock. If the clock is right without a time \
            server, add `clock: trusted` to the schedules in module.yaml.";
        Problem::new(AlarmKind::ClockNotSet, text, advice)
    });
    let ahead = status.schedules().find_map(|schedule| {
        let name = &schedule.name;
        let time = schedule.ahead_of_clock.as_ref()?;
        let text = format!("The clock was set back, so `{name}` does not fire before {time}");
        let advice = "No tick is repeated. If the clock was wrong before it was set back, give the schedule \
            a new `name` (in Python and Rust, rename its method).";
        Some(Problem::new(AlarmKind::ClockSetBack, text, advice))
    });
    waiting.into_iter().chain(ahead).collect()
}
