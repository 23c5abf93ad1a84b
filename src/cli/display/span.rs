//! The options `--since` and `--until`, and how the commands that have them show a time or a gap.

use fogfun_core::jiff::Timestamp;
use fogfun_core::jiff::civil::{Date, DateTime, Time};
use fogfun_core::jiff::tz::TimeZone;
use fogfun_core::value::time_text::ParsedTime;
use fogfun_disk::files::read_small;
use fogfun_module::parse_duration;
use fogfun_process::clock::{LocalTime, wall_ms};
use fogfun_schedule::zone::Zone;

use super::words::clock_with_seconds;
use crate::cli::Failure;

const MINUTE_MS: u64 = 60_000;

/// Reads `--since` and `--until` as Unix milliseconds, in this machine's time zone.
pub(crate) fn parse(since: Option<&str>, until: Option<&str>) -> Result<[Option<u64>; 2], Failure> {
    LocalCalendar { zone: zone().rules(), now_ms: wall_ms() }.span(since, until).map_err(Failure::usage)
}

fn zone() -> Zone {
    let mut zone = Zone::from_system(std::env::var("TZ").ok().as_deref()).unwrap_or_else(Zone::utc);
    if let Some(content) = zone.file.as_deref().and_then(|path| read_small(path).ok()) {
        zone.load(&content);
    }
    zone
}

pub(crate) fn time(unix_ms: u64) -> String {
    clock_with_seconds(LocalTime::from_wall_ms(unix_ms), LocalTime::from_wall_ms(wall_ms()))
}

/// Formats a period as `from 02:00:00 to now (UTC+1)`. It shows the offset, because a board and a PC often
/// have different time zones.
pub(crate) fn words(since_unix_ms: Option<u64>, until_unix_ms: Option<u64>) -> String {
    let since = since_unix_ms.map_or("its beginning".to_owned(), time);
    let until = until_unix_ms.map_or("now".to_owned(), time);
    format!("from {since} to {until} (UTC{:+})", zone().offset_hours(wall_ms()))
}

pub(crate) fn gap(from_unix_ms: u64, until_unix_ms: u64, cause: &str) -> String {
    format!("Gap from {} to {}: {cause}.", time(from_unix_ms), time(until_unix_ms))
}

struct LocalCalendar<'a> {
    zone: &'a TimeZone,
    now_ms: u64,
}

impl LocalCalendar<'_> {
    fn span(&self, since: Option<&str>, until: Option<&str>) -> Result<[Option<u64>; 2], String> {
        let read = |option: &str, text: Option<&str>, after_ms| {
            let forms = "02:00, today, yesterday, \"yesterday 22:00\", 3h or 2026-12-24T18:00";
            let wrong = |text| format!("{option} {text}: expected a time such as {forms}");
            text.map(|text| self.read(text.trim(), after_ms).ok_or_else(|| wrong(text))).transpose()
        };
        let since_ms = read("--since", since, None)?;
        let until_ms = read("--until", until, since_ms)?;
        if since_ms.zip(until_ms).is_some_and(|(since_ms, until_ms)| until_ms < since_ms) {
            return Err("--until is before --since".to_owned());
        }

        // One minute as both ends means that whole minute, since its first millisecond would match nothing.
        let is_one_minute = since_ms == until_ms && until_ms.is_some_and(|ms| ms.is_multiple_of(MINUTE_MS));
        Ok([since_ms, until_ms.map(|ms| if is_one_minute { ms + MINUTE_MS - 1 } else { ms })])
    }

    /// Parses a time. A bare time of day means its first occurrence from `after_ms` on, or without `after_ms`
    /// its latest past occurrence.
    fn read(&self, text: &str, after_ms: Option<u64>) -> Option<u64> {
        let today = self.date(self.now_ms)?;
        let (day, rest) = text.split_once(' ').unwrap_or((text, "0:00"));
        match (day, time_of_day(text), after_ms) {
            ("now", ..) => Some(self.now_ms),
            ("today", ..) => self.unix_ms(today.to_datetime(time_of_day(rest)?)),
            ("yesterday", ..) => self.unix_ms(today.yesterday().ok()?.to_datetime(time_of_day(rest)?)),
            (_, Some(time), Some(after_ms)) => {
                let first = self.date(after_ms)?;
                self.at(time, [first, first.tomorrow().ok()?]).find(|at_ms| *at_ms >= after_ms)
            }
            (_, Some(time), None) => {
                self.at(time, [today, today.yesterday().ok()?]).find(|at_ms| *at_ms <= self.now_ms)
            }
            _ => match ParsedTime::parse(text) {
                Some(ParsedTime::Exact { unix_ns }) => u64::try_from(unix_ns / 1_000_000).ok(),
                Some(ParsedTime::Local(local)) => self.unix_ms(local),
                // A number without a unit is refused, because `parse_duration` would read it as milliseconds.
                None if text.ends_with(|last: char| last.is_ascii_digit()) => None,
                None => {
                    let ago = parse_duration(text.trim_end_matches(" ago"))?;
                    Some(self.now_ms.saturating_sub(u64::try_from(ago.as_millis()).ok()?))
                }
            },
        }
    }

    fn at(&self, time: Time, days: [Date; 2]) -> impl Iterator<Item = u64> {
        days.into_iter().filter_map(move |day| self.unix_ms(day.to_datetime(time)))
    }

    fn date(&self, unix_ms: u64) -> Option<Date> {
        Some(self.zone.to_datetime(Timestamp::from_millisecond(unix_ms.try_into().ok()?).ok()?).date())
    }

    fn unix_ms(&self, local: DateTime) -> Option<u64> {
        self.zone.to_timestamp(local).ok()?.as_millisecond().try_into().ok()
    }
}

/// Reads `2:05` or `02:05:30`.
fn time_of_day(text: &str) -> Option<Time> {
    let (hour, rest) = text.split_once(':')?;
    let (minute, second) = rest.split_once(':').unwrap_or((rest, "0"));
    Time::new(hour.parse().ok()?, minute.parse().ok()?, second.parse().ok()?, 0).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads the options at 08:00 on the morning after summer time has ended in Berlin.
    fn span(since: &str, until: Option<&str>) -> Result<Vec<String>, String> {
        let zone = Zone::named("Europe/Berlin").unwrap();
        let now: Timestamp = "2026-10-25T08:00+01:00".parse().unwrap();
        let calendar = LocalCalendar { zone: zone.rules(), now_ms: now.as_millisecond().cast_unsigned() };
        Ok(calendar.span(Some(since), until)?.into_iter().flatten().map(|at_ms| zone.format(at_ms)).collect())
    }

    #[test]
    fn a_time_is_read_as_people_say_it() {
        for (text, expected) in [
            ("1:30", "2026-10-25T01:30:00+02:00"),
            ("22:00:05", "2026-10-24T22:00:05+02:00"),
            ("yesterday", "2026-10-24T00:00:00+02:00"),
            ("yesterday 6:00", "2026-10-24T06:00:00+02:00"),
            ("8h", "2026-10-25T01:00:00+02:00"),
            ("2 hours ago", "2026-10-25T06:00:00+01:00"),
            ("2026-10-01 12:00", "2026-10-01T12:00:00+02:00"),
            ("2026-10-01T12:00-03:30", "2026-10-01T17:30:00+02:00"),
            ("2026-10-01T12:00Z", "2026-10-01T14:00:00+02:00"),
        ] {
            assert_eq!(span(text, None).unwrap(), [expected]);
        }
        for text in ["", "2", "25:00", "last night"] {
            assert!(span(text, None).unwrap_err().contains("expected a time"), "{text}");
        }
    }

    #[test]
    fn the_end_of_a_span_follows_its_beginning() {
        assert_eq!(span("23:00", Some("09:00")).unwrap()[1], "2026-10-25T09:00:00+01:00");
        assert_eq!(span("yesterday 2:00", Some("3:00")).unwrap()[1], "2026-10-24T03:00:00+02:00");
        assert!(span("7:00", Some("7:00")).unwrap()[1].starts_with("2026-10-25T07:00:59"));
        assert!(span("today", Some("yesterday")).is_err());
    }
}
