//! The command `timers`: lists delayed messages and schedules, and when they are due, or cancels one.

mod cancel;

use std::path::Path;

use fogfun_core::admin::{
    AdminReply, AdminRequest, FlinkStatus, ScheduleStatus, Status, TimerEntry, questions,
};
use fogfun_host::operator::admin::to_line;
use fogfun_process::clock::wall_ms;

use crate::cli::arguments::Timers;
use crate::cli::display::decode;
use crate::cli::display::words::duration;
use crate::cli::node::addresses::CANCEL;
use crate::cli::node::{addresses, ask};
use crate::cli::{Exit, Failure, print};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;

pub(crate) fn timers(arguments: Timers) -> Result<Exit, Failure> {
    let Timers { address, id, after, max, data, json } = arguments;
    let mut words = address.iter().map(String::as_str).peekable();
    let cancels = words.next_if_eq(&CANCEL).is_some();
    let function_type = words.next().map(str::to_owned);
    let id = id.or_else(|| words.next().map(str::to_owned));
    match (cancels, &function_type, &id, &words.collect::<Vec<_>>()[..]) {
        (true, Some(function_type), Some(id), which @ ([] | [_])) => {
            return cancel::cancel(&data, [function_type, id], which.first().copied());
        }
        (false, _, _, []) => {}
        _ => return Err(Failure::usage("expected [TYPE [ID]], or cancel TYPE ID [TIMER]")),
    }

    // Schedules are listed only on the first page, and only by a running node, because they are in its
    // module.
    let status = if after.is_none() { ask::running(&data, &AdminRequest::Status)? } else { None };
    let status = status.map(|line| Status::decode(&line)).transpose()?.unwrap_or_default();
    let is_wanted = |schedule: &&ScheduleStatus| {
        function_type.as_ref().is_none_or(|wanted| *wanted == schedule.target)
            && (id.is_none() || schedule.id.is_none() || id == schedule.id)
    };
    let schedules: Vec<_> = status.schedules().filter(is_wanted).collect();

    if !json && status.flink().is_some_and(FlinkStatus::has_left) {
        print_schedules(&schedules);
        print(
            "the application has moved to Flink, which now holds the delayed messages and cannot list them",
        );
        return Ok(Exit::Done);
    }

    let mut lacks = ask::ReplyCaveats::default();
    let TimerPage { now_ms, timers, next, .. } =
        read(&data, function_type.as_deref(), id.as_deref(), after, max, &mut lacks)?;
    if timers.is_empty()
        && schedules.is_empty()
        && let Some(function_type) = &function_type
    {
        addresses::warn_of_unknown_type(&data, function_type);
    }

    if json {
        let mut line = to_line(&AdminReply::Timers { now_ms, timers, next, is_firing: false });
        if !schedules.is_empty() {
            line.insert_str(line.len() - 1, &format!(",\"schedules\":{}", to_line(&schedules)));
        }
        print(&line);
        return ask::whole(&lacks, Exit::Done);
    }

    print_schedules(&schedules);
    if timers.is_empty() {
        print(ask::whole(
            &lacks,
            if schedules.is_empty() { "no timers are pending" } else { "no delayed messages" },
        )?);
        return Ok(Exit::Done);
    }

    let rows: Vec<Vec<String>> = timers.iter().map(|timer| row(timer, now_ms)).collect();
    print(&ask::table(&["DUE", "FUNCTION TYPE", "ID", "MESSAGE", "TOKEN", "FROM"], &rows));
    if let Some(next) = next {
        print(&format!("there may be more: --after {next}"));
    }
    ask::whole(&lacks, Exit::Done)
}

#[derive(Default)]
pub(crate) struct TimerPage {
    now_ms: u64,
    pub(crate) timers: Vec<TimerEntry>,
    /// The key after which there may be more timers.
    pub(crate) next: Option<String>,
    /// Whether the id is still handling one of its own timers, which is therefore not listed.
    is_firing: bool,
}

pub(crate) fn read(
    data: &Path,
    function_type: Option<&str>,
    id: Option<&str>,
    mut after: Option<String>,
    max: u32,
    lacks: &mut ask::ReplyCaveats,
) -> Result<TimerPage, Failure> {
    let mut page = TimerPage::default();
    // The node scans a limited number of timers per request, and may find no match among them.
    loop {
        let entries_max = max.saturating_sub(u32::try_from(page.timers.len()).unwrap_or(u32::MAX));
        let function_type = function_type.map(str::to_owned);
        let id = id.map(str::to_owned);
        let question = AdminRequest::Timers { function_type, id, after, entries_max };
        let AdminReply::Timers { now_ms, timers, next, is_firing } = ask::part(data, &question, lacks)?
        else {
            return Err(ask::unexpected());
        };

        page.timers.extend(timers);
        page.is_firing |= is_firing;
        if next.is_none() || page.timers.len() >= max as usize {
            return Ok(TimerPage { now_ms, next, ..page });
        }
        after = next;
    }
}

fn print_schedules(schedules: &[&ScheduleStatus]) {
    if !schedules.is_empty() {
        let rows: Vec<_> = schedules.iter().copied().map(schedule_row).collect();
        print(&format!("{}\n", ask::table(&["DUE", "FUNCTION TYPE", "ID", "SCHEDULE", "TIME"], &rows)));
    }
}

fn row(timer: &TimerEntry, now_ms: u64) -> Vec<String> {
    vec![
        due(timer.due_ms, now_ms),
        timer.function_type.clone(),
        timer.id.clone(),
        decode::show_message(&timer.value),
        timer.token.clone().filter(|token| !token.starts_with(questions::TOKEN_PREFIX)).unwrap_or_default(),
        if timer.is_own() { "itself".to_owned() } else { timer.caller.clone() },
    ]
}

fn schedule_row(schedule: &ScheduleStatus) -> Vec<String> {
    vec![
        match schedule.next_ms {
            _ if schedule.sending.is_some() => "under way".to_owned(),
            _ if schedule.waits_for_clock => "waits for the clock".to_owned(),
            Some(next_ms) => due(next_ms, wall_ms()),
            None => "-".to_owned(),
        },
        schedule.target.clone(),
        schedule.id.clone().unwrap_or_else(|| "(all)".to_owned()),
        schedule.name.clone(),
        schedule.sending.clone().or_else(|| schedule.next.clone()).unwrap_or_default(),
    ]
}

/// Formats the time left as `in …`. It adds minutes to hours and hours to days, because `duration` alone
/// rounds down to one unit.
fn due(due_ms: u64, now_ms: u64) -> String {
    if due_ms <= now_ms {
        return "now".to_owned();
    }
    let left_ms = due_ms - now_ms;
    let (unit_ms, finer_ms) = if left_ms < 2 * DAY_MS { (HOUR_MS, MINUTE_MS) } else { (DAY_MS, HOUR_MS) };
    let rest_ms = left_ms % unit_ms;
    if left_ms < unit_ms || rest_ms < finer_ms {
        return format!("in {}", duration(left_ms));
    }
    format!("in {} {}", duration(left_ms), duration(rest_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_wait_has_two_units() {
        let due_in = |ms| due(1_000 + ms, 1_000);
        assert_eq!(due_in(0), "now");
        assert_eq!(due_in(59 * MINUTE_MS), "in 59 minutes");
        assert_eq!(due_in(HOUR_MS + 59_000), "in 1 hour");
        assert_eq!(due_in(2 * HOUR_MS - 1), "in 1 hour 59 minutes");
        assert_eq!(due_in(2 * DAY_MS + 59 * MINUTE_MS), "in 2 days");
        assert_eq!(due_in(3 * DAY_MS - 1), "in 2 days 23 hours");
    }
}
