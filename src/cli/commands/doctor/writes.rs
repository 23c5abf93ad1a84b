//! The check of `doctor` on how much a running node writes to its storage.
//!
//! The write rate is the average of the last one to two hours, as on the live page. The writes at startup
//! raise it in the first minutes. It counts the pages of log and database, and not the file system's journal.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use fogfun_core::admin::Status;
use fogfun_core::admin::flow_keys::EGRESS_PREFIX;
use fogfun_module::Hardware;

use crate::cli::display::check_result::CheckResult;
use crate::cli::display::words::{bytes, count, duration};

/// `doctor` warns if a node writes more to an SD card. Chosen: ten results a second stay below it.
const CARD_BYTES_A_DAY_MAX: u64 = 10_000_000_000;
/// The running time from which the rate is judged. Chosen: the writes at startup hardly count by then.
const COUNTED_MS_MIN: u64 = 3_600_000;
/// The most outputs that are named as causes, and the least share of the commits for that. Chosen: a smaller
/// share cannot explain a high rate.
const CAUSES_MAX: usize = 3;
const CAUSE_PERCENT_MIN: u64 = 10;
const CHECK: &str = "writes";
const SHARE_COMMITS: &str = "Three kinds of results share their commits: a sensor with a unit or a state \
    class that the application does not subscribe to, a point for InfluxDB, and a value for a function with \
    a `batch`. Make these outputs one of those, or send fewer results";
const FIND_LOOP: &str = "`fogfun why` shows the latest calls: look for a timer that sets itself in a loop, \
    and correct its code. Records with QoS 1 or 2 are committed at once too";
const MOVE_DATA: &str = "If the load is intended, move the data to an SSD. The rate is an average, so a \
    correction shows fully after two hours, or after a restart";

/// Reports how much the node writes per day.
pub(super) fn check(status: &Status, hardware: &Hardware) -> Option<CheckResult> {
    let node = &status.node;
    let writes = node.store.as_ref()?.recent;

    let rate = match node.bytes_a_day() {
        Some(a_day) => {
            let hundredths = a_day.saturating_add(5_000_000) / 10_000_000;
            format!("{}.{:02} GB a day", hundredths / 100, hundredths % 100)
        }
        None => "the daily rate is shown after one minute".to_owned(),
    };
    let written = bytes(writes.bytes_written);
    let syncs = count(writes.syncs, "sync");
    let text = format!("{rate} ({written} and {syncs} in {})", period(writes.counted_ms));

    // Only a card gets a pause between commits.
    let is_on_card = hardware.epoch_pause_ms() > 0;
    let is_heavy = node.bytes_a_day().is_some_and(|a_day| a_day > CARD_BYTES_A_DAY_MAX);
    let causes = if is_on_card { main_causes(status) } else { None };
    if is_on_card && is_heavy && writes.counted_ms >= COUNTED_MS_MIN {
        return Some(CheckResult::warn(CHECK, text, advice(causes)));
    }
    match causes {
        Some(causes) => {
            Some(CheckResult::ok(CHECK, format!("{text}; the main causes of commits are {causes}")))
        }
        None => Some(CheckResult::ok(CHECK, text)),
    }
}

/// A timer in a loop may be what sends the results, so that advice always applies.
fn advice(causes: Option<String>) -> String {
    let causes = causes.map(|causes| format!("The main causes of commits are {causes}. {SHARE_COMMITS}. "));
    format!("this rate wears out an SD card. {}{FIND_LOOP}. {MOVE_DATA}", causes.unwrap_or_default())
}

/// Names the outputs that have needed most of the commits since the start, each with its share. One commit
/// may count for several of them.
fn main_causes(status: &Status) -> Option<String> {
    let commits = status.node.control.as_ref()?.frames;
    let mut by_name = BTreeMap::<&str, u64>::new();
    for flow in status.workers.iter().flat_map(|worker| &worker.flows) {
        if let Some(name) = flow.to.strip_prefix(EGRESS_PREFIX) {
            *by_name.entry(name).or_default() += flow.prompt_commits;
        }
    }

    let mut causes = Vec::new();
    for (name, own) in by_name {
        let percent = (100 * own.min(commits)).checked_div(commits)?;
        if percent >= CAUSE_PERCENT_MIN {
            causes.push((name, percent));
        }
    }
    causes.sort_by_key(|(_, percent)| Reverse(*percent));
    causes.truncate(CAUSES_MAX);

    let causes: Vec<_> = causes.iter().map(|(name, percent)| format!("`{name}` ({percent} %)")).collect();
    (!causes.is_empty()).then(|| causes.join(", "))
}

/// Formats the first hours in minutes, because whole hours would not match the rate and the bytes.
fn period(ms: u64) -> String {
    match ms / 60_000 {
        minutes @ 60..180 => count(minutes, "minute"),
        _ => duration(ms),
    }
}

#[cfg(test)]
mod tests {
    use fogfun_module::Disk;
    use serde_json::json;

    use super::*;
    use crate::cli::display::check_result::Severity;

    #[test]
    fn over_10_gb_a_day_are_a_warning_on_a_card_after_an_hour() {
        let severity = |megabytes_a_day: u64, minutes: u64, disk: &str| {
            let written = megabytes_a_day * 1_000_000 * minutes / (24 * 60);
            let store = json!({ "recent": { "bytes_written": written, "counted_ms": minutes * 60_000 } });
            let status = Status::from(json!({ "node": { "store": store } }));
            let disks = vec![Disk { name: disk.to_owned(), is_removable: false }];
            check(&status, &Hardware { model: None, disks }).unwrap().severity
        };

        assert_eq!(severity(10_010, 60, "mmcblk0"), Severity::Warn);
        assert_eq!(severity(10_000, 60, "mmcblk0"), Severity::Ok);
        assert_eq!(severity(14_600, 59, "mmcblk0"), Severity::Ok);
        assert_eq!(severity(14_600, 60, "sda"), Severity::Ok);
    }

    #[test]
    fn a_card_gets_the_names_of_the_outputs_that_cause_most_commits() {
        let check_with = |bytes_in_an_hour: u64, commits: &[(&str, u64)]| {
            let store = json!({ "recent": { "bytes_written": bytes_in_an_hour, "counted_ms": 3_600_000 } });
            let flow = |(to, count): &(&str, u64)| json!({ "to": to, "prompt_commits": count });
            let workers = json!([{ "flows": Vec::from_iter(commits.iter().map(flow)) }]);
            let node = json!({ "store": store, "control": { "frames": 1_000 } });
            let disks = vec![Disk { name: "mmcblk0".to_owned(), is_removable: false }];
            let status = Status::from(json!({ "node": node, "workers": workers }));
            check(&status, &Hardware { model: None, disks }).unwrap()
        };
        let commits = [("out:home/alarm", 99), ("out:home/lamp", 200), ("out:home/state", 900)];
        let causes = "causes of commits are `home/state` (90 %), `home/lamp` (20 %)";

        let heavy = format!("{:?}", check_with(600_000_000, &commits));
        assert!(heavy.contains(&format!("{causes}. Three kinds")), "{heavy}");
        assert!(heavy.contains("the application does not subscribe to"), "a sensor can be a cause too");
        assert!(check_with(200_000_000, &commits).text.ends_with(causes));

        let without_cause = format!("{:?}", check_with(600_000_000, &commits[..1]));
        assert!(without_cause.contains("SD card. `fogfun why`"), "{without_cause}");
    }

    #[test]
    fn the_recent_rate_is_judged_however_long_the_node_has_run() {
        let check_after_a_month = |bytes_in_all: u64, bytes_in_an_hour: u64| {
            let recent = json!({ "bytes_written": bytes_in_an_hour, "counted_ms": 3_600_000 });
            let store =
                json!({ "bytes_written": bytes_in_all, "counted_ms": 30 * 86_400_000_u64, "recent": recent });
            let status = Status::from(json!({ "node": { "store": store } }));
            let disks = vec![Disk { name: "mmcblk0".to_owned(), is_removable: false }];
            check(&status, &Hardware { model: None, disks }).unwrap()
        };

        let new_loop = check_after_a_month(20_000_000_000, 600_000_000);
        assert_eq!(new_loop.severity, Severity::Warn);
        assert!(new_loop.text.starts_with("14.40 GB a day") && new_loop.text.ends_with("in 60 minutes)"));

        let ended_loop = check_after_a_month(430_000_000_000, 30_000_000);
        assert_eq!(ended_loop.severity, Severity::Ok);
    }

    #[test]
    fn the_daily_writes_count_the_time_before_a_takeover_too() {
        let text = |counted_ms: u64| {
            let store = json!({ "recent": { "bytes_written": 43_750_000, "counted_ms": counted_ms } });
            let status = Status::from(json!({ "node": { "uptime_ms": 1_000, "store": store } }));
            check(&status, &Hardware::default()).map(|line| line.text)
        };
        assert!(text(3_600_000).unwrap().starts_with("1.05 GB a day"));
        assert!(text(59_000).unwrap().contains("after one minute"));
    }
}
