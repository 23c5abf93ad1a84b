//! Formats times, counts and sizes for display.

pub(crate) use fogfun_core::admin::wording::{count, duration, grouped, is_or_are};
use fogfun_process::clock::LocalTime;

/// `512 bytes`, `13 KB`, `1.2 MB`.
pub(crate) fn bytes(number: u64) -> String {
    let scaled = |unit: u64, name: &str| {
        let tenths = number / (unit / 10);
        let text =
            if tenths < 100 { format!("{}.{}", tenths / 10, tenths % 10) } else { grouped(tenths / 10) };
        format!("{text} {name}")
    };
    match number {
        0..1_000 => count(number, "byte"),
        1_000..1_000_000 => scaled(1_000, "KB"),
        1_000_000..1_000_000_000 => scaled(1_000_000, "MB"),
        _ => scaled(1_000_000_000, "GB"),
    }
}

/// `13:05` for today, `18 Dec, 13:05` for any other day.
pub(crate) fn clock(at: LocalTime, now: LocalTime) -> String {
    let time = format!("{:02}:{:02}", at.hour, at.minute);
    if (at.day, at.month) == (now.day, now.month) {
        return time;
    }
    let month = MONTHS.get(at.month).copied().unwrap_or_default();
    format!("{} {month}, {time}", at.day)
}

/// `13:05:09` for today, `18 Dec, 13:05:09` for any other day.
pub(crate) fn clock_with_seconds(at: LocalTime, now: LocalTime) -> String {
    format!("{}:{:02}", clock(at, now), at.second)
}

const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_are_told_apart() {
        let texts = [0, 999, 1000, 1_234_567].map(grouped);
        assert_eq!(texts, ["0", "999", "1,000", "1,234,567"]);
    }

    #[test]
    fn times_and_sizes_have_one_unit() {
        let texts = [999, 1_000, 119_999, 3_600_000, 47 * 3_600_000, 48 * 3_600_000].map(duration);
        assert_eq!(texts, ["0 seconds", "1 second", "1 minute", "1 hour", "47 hours", "2 days"]);
        let texts = [1, 999, 1_000, 54_525_952, 1_950_000_000].map(bytes);
        assert_eq!(texts, ["1 byte", "999 bytes", "1.0 KB", "54 MB", "1.9 GB"]);
    }

    #[test]
    fn a_time_names_its_day_if_that_is_not_today() {
        let at = |day, hour| LocalTime { day, month: 11, hour, minute: 5, second: 9 };
        assert_eq!(clock(at(18, 9), at(18, 13)), "09:05");
        assert_eq!(clock(at(17, 23), at(18, 0)), "17 Dec, 23:05");
        assert_eq!(clock_with_seconds(at(17, 23), at(18, 0)), "17 Dec, 23:05:09");
    }
}
