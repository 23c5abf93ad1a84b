//! Reads a time that a device has written as text, for windows and for the points of InfluxDB.
//!
//! `src/python/fogfun/_values/time_text.py` has the same rules. `tests/golden/times.jsonl` tests both.

use jiff::Timestamp;
use jiff::civil::DateTime;

/// A number needs at least this many digits to be read as Unix seconds, because eight digits are a date.
const UNIX_DIGITS_MIN: usize = 9;

/// What the text of a time says.
#[doc(hidden)]
pub enum ParsedTime {
    /// An absolute time. It may be far outside any calendar if the device's unit is not seconds.
    Exact { unix_ns: i128 },
    /// A time without an offset.
    Local(DateTime),
}

impl ParsedTime {
    /// Reads Unix seconds or ISO 8601.
    pub fn parse(text: &str) -> Option<Self> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
        if whole.len() >= UNIX_DIGITS_MIN && is_digits(whole) && is_digits(fraction) {
            return Some(Self::Exact { unix_ns: seconds_to_ns(text.parse().ok()?) });
        }
        match text.parse::<Timestamp>() {
            Ok(time) => Some(Self::Exact { unix_ns: time.as_nanosecond() }),
            // Rejects a time zone in brackets, because parsing the text as a local time would ignore that
            // zone.
            Err(_) if text.contains('[') => None,
            Err(_) => text.parse().ok().map(Self::Local),
        }
    }
}

/// Rounds Unix seconds to microseconds, because a float has no more digits.
#[expect(clippy::cast_possible_truncation, reason = "the cast saturates, beyond any calendar")]
#[doc(hidden)]
pub fn seconds_to_ns(seconds: f64) -> i128 {
    i128::from((seconds * 1e6).round() as i64) * 1000
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}
