//! Schedules and timers that are late because the system clock was not set in time, or was set back.

use super::{AlarmKind, Problem, Status};

pub(super) fn check_schedules(status: &Status) -> Vec<Problem> {
    let waiting = status.schedules().find(|schedule| schedule.waits_for_clock).map(|schedule| {
        let text =
            format!("The clock is not set, so time-of-day schedules such as `{}` do not fire", schedule.name);
        let advice = "They fire once a time server has set the clock. If the clock is right without a time \
            server, add `clock: trusted` to the schedules. docs/reference/schedules.md#the-clock shows how, \
            for a module and for classes in Python or Rust.";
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
    waiting.into_iter().chain(ahead).chain(check_uncounted_downtime(status)).collect()
}

fn check_uncounted_downtime(status: &Status) -> Option<Problem> {
    let kind = AlarmKind::DowntimeNotCounted;
    if status.is_on_flink() || !status.node.events.contains_key(&kind.to_string()) {
        return None;
    }

    let text = "Some timers may fire late, because the time for which the board was off is not counted";
    let advice = "Check the timers that matter. To prevent this, enable `systemd-time-wait-sync`. This \
        notice clears with a restart.";
    Some(Problem::new(kind, text.to_owned(), advice).with_command("fogfun timers"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_advice_for_an_unset_clock_assumes_no_module_file() {
        let session = json!({ "schedules": [{ "waits_for_clock": true }] });
        let status = Status::from(json!({ "workers": [{ "sessions": [session] }] }));
        let advice = check_schedules(&status)[0].advice;
        assert!(advice.contains("schedules.md#the-clock") && !advice.contains("module.yaml"), "{advice}");
    }

    #[test]
    fn a_downtime_that_was_not_counted_is_a_problem() {
        let status = Status::from(json!({ "node": { "events": { "downtime-not-counted": 1 } } }));
        assert_eq!(check_schedules(&status)[0].kind, AlarmKind::DowntimeNotCounted);
        assert_eq!(check_schedules(&Status::default()), []);
    }
}
