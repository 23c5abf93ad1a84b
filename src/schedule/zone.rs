//! Time zones: from the system's TZif file if it has one, and else from a table that `build.rs` has made.
//!
//! The table lets a zone be named in a container image without zone files. It has each zone's present rule,
//! and the whole TZif file of a zone with irregular changes ahead. An entry is name · 0 · length (u16 LE) ·
//! rule or file.

use std::fmt;
use std::io::Read as _;
use std::path::PathBuf;

use flate2::read::GzDecoder;
use fogfun_core::remote::extension::NamedZone;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

#[derive(Clone)]
pub struct Zone {
    rules: TimeZone,
    /// The IANA name, unless the zone was given as a TZif file or a POSIX `TZ` rule.
    name: Option<String>,
    /// The system's TZif file, which is newer than the built-in table wherever the system gets updates.
    pub file: Option<PathBuf>,
}

impl Zone {
    pub fn utc() -> Self {
        Self { rules: TimeZone::UTC, name: None, file: None }
    }

    /// The zone with this IANA name, in any case. The error lists all names.
    pub fn named(wanted: &str) -> Result<Self, Vec<String>> {
        let mut table = Vec::new();
        let mut names = Vec::new();
        let _built_whole = GzDecoder::new(TABLE).read_to_end(&mut table);
        let mut rest = &table[..];
        while let Some((name, data)) = take_entry(&mut rest) {
            if name.eq_ignore_ascii_case(wanted)
                && let Some(rules) = TimeZone::tzif(name, data).ok().or_else(|| posix(data))
            {
                let file = Some(PathBuf::from(FILES).join(name));
                return Ok(Self { rules, name: Some(name.to_owned()), file });
            }
            names.push(name.to_owned());
        }
        Err(names)
    }

    /// Returns the built-in rules of the time zone with exactly this name, to pass to a function in another
    /// process.
    pub fn built_in(wanted: &str) -> Option<NamedZone> {
        let mut table = Vec::new();
        GzDecoder::new(TABLE).read_to_end(&mut table).ok()?;
        let mut rest = &table[..];
        let (name, rules) = std::iter::from_fn(|| take_entry(&mut rest)).find(|(name, _)| *name == wanted)?;
        Some(NamedZone { name: name.to_owned(), rules: rules.to_vec() })
    }

    /// The system's zone, as the C library finds it by the variable `TZ`. `None` if that names no zone.
    pub fn from_system(variable: Option<&str>) -> Option<Self> {
        let of_file = |path: &str| Some(Self { file: Some(path.into()), ..Self::utc() });
        match variable.map(|text| text.trim_start_matches(':')) {
            None => of_file("/etc/localtime"),
            Some("") => Self::named("UTC").ok(),
            Some(path) if path.starts_with('/') => of_file(path),
            Some(text) => Self::named(text)
                .ok()
                .or_else(|| Some(Self { rules: posix(text.as_bytes())?, ..Self::utc() })),
        }
    }

    /// Takes the rules from the content of [`file`](Self::file). Returns whether that is a zone.
    pub fn load(&mut self, content: &[u8]) -> bool {
        TimeZone::tzif(self.name.as_deref().unwrap_or("Local"), content)
            .map(|rules| self.rules = rules)
            .is_ok()
    }

    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    pub fn rules(&self) -> &TimeZone {
        &self.rules
    }

    /// How far the zone is ahead of UTC at this time.
    pub fn offset_hours(&self, unix_ms: u64) -> f64 {
        self.offset_seconds(unix_ms).map_or(0.0, |seconds| f64::from(seconds) / 3_600.0)
    }

    pub(super) fn offset_seconds(&self, unix_ms: u64) -> Option<i32> {
        self.local(unix_ms).map(|time| time.offset().seconds())
    }

    pub fn local(&self, unix_ms: u64) -> Option<ZonedDateTime> {
        let time = Timestamp::from_millisecond(unix_ms.try_into().ok()?).ok()?;
        Some(time.to_zoned_datetime(self.rules.clone()))
    }

    /// RFC 3339 with the zone's offset, as `2026-03-29T03:00:00+02:00`. Milliseconds are left out if 0.
    pub fn format(&self, unix_ms: u64) -> String {
        let Some(time) = self.local(unix_ms) else { return String::new() };
        let year = time.year();
        let month = time.month();
        let day = time.day();
        let hour = time.hour();
        let minute = time.minute();
        let second = time.second();
        let fraction = if unix_ms.is_multiple_of(1000) { "" } else { &format!(".{:03}", unix_ms % 1000) };
        let offset = time.offset().seconds() / 60;
        let sign = if offset < 0 { '-' } else { '+' };
        let hours = offset.abs() / 60;
        let minutes = offset.abs() % 60;
        format!(
            "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}{fraction}{sign}{hours:02}:{minutes:02}"
        )
    }
}

impl fmt::Debug for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.file.fmt(f)
    }
}

fn posix(rule: &[u8]) -> Option<TimeZone> {
    TimeZone::posix(std::str::from_utf8(rule).ok()?).ok()
}

fn take_entry<'a>(rest: &mut &'a [u8]) -> Option<(&'a str, &'a [u8])> {
    let name = rest.split_off(..rest.iter().position(|byte| *byte == 0)?)?;
    let &[_, low, high] = rest.split_off(..3)? else { return None };
    Some((std::str::from_utf8(name).ok()?, rest.split_off(..u16::from_le_bytes([low, high]).into())?))
}

const TABLE: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/zones.gz"));
const FILES: &str = "/usr/share/zoneinfo";
