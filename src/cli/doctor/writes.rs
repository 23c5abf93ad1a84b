//! The check of `doctor` on how much a running node writes to its storage.
//!
//! The write rate is the average since the node started, as on the live page, so the writes at startup raise
//! it in the first minutes. It counts the pages of log and database, and not the journal of the file system.

use fogfun_core::admin::status::HostStatus;

use crate::cli::check_result::CheckResult;
use crate::cli::words::{bytes, count, duration};

/// Reports how much the node writes per day. Returns `None` for an older node, which does not report the
/// period that its counters cover.
pub(super) fn check(node: &HostStatus) -> Option<CheckResult> {
    let store = node.store.as_ref().filter(|store| store.counted_ms > 0)?;
    let rate = match node.bytes_a_day() {
        Some(a_day) => {
            let hundredths = a_day.saturating_add(5_000_000) / 10_000_000;
            format!("{}.{:02} GB a day", hundredths / 100, hundredths % 100)
        }
        None => "the daily rate is shown after one minute".to_owned(),
    };
    let written = bytes(store.bytes_written);
    let syncs = count(store.syncs, "sync");
    Some(CheckResult::ok(
        "writes",
        format!("{rate} ({written} and {syncs} in {})", duration(store.counted_ms)),
    ))
}

#[cfg(test)]
mod tests {
    use fogfun_core::admin::Status;
    use serde_json::json;

    use super::*;

    #[test]
    fn the_daily_writes_count_the_time_before_a_takeover_too() {
        let text = |counted_ms: u64| {
            let store = json!({ "bytes_written": 43_750_000, "counted_ms": counted_ms });
            let status = Status::from(json!({ "node": { "uptime_ms": 1_000, "store": store } }));
            check(&status.node).map(|line| line.text)
        };
        assert!(text(3_600_000).unwrap().starts_with("1.05 GB a day"));
        assert!(text(59_000).unwrap().contains("after one minute"));
        assert_eq!(text(0), None);
    }
}
