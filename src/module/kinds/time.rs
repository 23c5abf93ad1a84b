//! `fogfun.time.v1/settings`: the application's time zone, and how long timers may wait after a node starts
//! for the records queued while it was down.

use std::io;
use std::path::Path;
use std::time::Duration;

use fogfun_core::remote::extension::NamedZone;
use fogfun_schedule::zone::Zone;

use super::{Specification, twice};
use crate::error::{ErrorCollector, Span};
use crate::fields::{self, MappingReader};
use crate::suggest;
use crate::yaml::Yaml;

pub(crate) const KIND: &str = "fogfun.time.v1/settings";
const UTC_RULE: &[u8] = b"UTC0";

/// The module's settings of time, with defaults for what it leaves out.
#[derive(Clone, Debug)]
pub struct TimeSettings {
    /// The zone in which functions see the time: the module's, or else the system's.
    pub zone: Zone,
    /// Whether the module names `zone`.
    pub(super) has_own_zone: bool,
    /// Whether the C library cannot find the zone that `TZ` names, so that other processes fall back to UTC.
    is_unknown_to_system: bool,
    /// How long due timers and ticks may wait after a start for the records queued while the node was down.
    pub(crate) catch_up: Duration,
    /// The position of the time settings document in module.yaml, if the module has one.
    place: Option<Span>,
}

impl Default for TimeSettings {
    fn default() -> Self {
        Self {
            zone: Zone::utc(),
            has_own_zone: false,
            is_unknown_to_system: false,
            catch_up: CATCH_UP,
            place: None,
        }
    }
}

impl TimeSettings {
    /// The settings of a module without a time settings document. As in the C library, an invalid `TZ` means
    /// UTC.
    pub(crate) fn from_system(variable: Option<&str>) -> Self {
        let zone = Zone::from_system(variable).unwrap_or_else(Zone::utc);

        // Unlike the node, the C library does not ignore the case of a name.
        let is_unknown_to_system =
            variable.zip(zone.name()).is_some_and(|(text, name)| !text.ends_with(name));
        Self { zone, is_unknown_to_system, ..Self::default() }
    }
}

impl Specification {
    /// The IANA name of the time zone that the module names for the whole application.
    pub fn time_zone(&self) -> Option<&str> {
        if self.time.has_own_zone { self.time.zone.name() } else { None }
    }

    /// The time zone with its built-in rules, to pass to functions in other processes. `None` if they get the
    /// same zone from the system.
    pub fn named_zone(&self) -> Option<NamedZone> {
        if let Some(name) = self.time_zone() {
            return Zone::built_in(name);
        }
        if !self.time.is_unknown_to_system {
            return None;
        }
        Zone::built_in(self.time.zone.name()?).filter(|zone| zone.rules != UTC_RULE)
    }

    /// Reads the system's rules for the zone in which functions see the time. Without that file, a named
    /// zone keeps its built-in rules, and the system's zone is UTC.
    #[must_use]
    pub fn with_zone_file(mut self, read: &dyn Fn(&Path) -> io::Result<Vec<u8>>) -> Self {
        let is_loaded = match self.time.zone.file.as_deref().map(read) {
            Some(Ok(content)) => self.time.zone.load(&content),
            Some(Err(_)) | None => false,
        };
        self.time.is_unknown_to_system |= !is_loaded;
        self
    }
}

pub(super) fn read(spec: &Yaml, module: &mut Specification, errors: &mut ErrorCollector) {
    let settings = &mut module.time;
    if let Some(first) = settings.place {
        return twice(spec.begin(), "the kind", KIND, first, errors);
    }
    settings.place = Some(spec.begin());
    let Some(mut fields) = MappingReader::new(spec, "`spec` of `fogfun.time.v1/settings`", errors) else {
        return;
    };
    if let Some(zone) = fields.optional("timeZone").and_then(|node| read_zone(node, errors)) {
        settings.zone = zone;
        settings.has_own_zone = true;
    }
    if let Some(catch_up) = fields.optional("catchUp").and_then(|node| read_catch_up(node, errors)) {
        settings.catch_up = catch_up;
    }
    fields.finish(errors);
}

fn read_catch_up(node: &Yaml, errors: &mut ErrorCollector) -> Option<Duration> {
    let catch_up = fields::duration(node, Duration::ZERO, CATCH_UP_MAX, errors)?;
    if !catch_up.is_zero() {
        has_unit(node, errors)?;
    }
    Some(catch_up)
}

/// StateFun reads a bare number as milliseconds, which no user means here.
pub(super) fn has_unit(node: &Yaml, errors: &mut ErrorCollector) -> Option<()> {
    let text = node.text()?.trim();
    if text.ends_with(|last: char| last.is_ascii_digit()) {
        return errors.reject(
            node.place,
            format!("`{text}` has no unit"),
            format!("`{text} s` or `{text} min`"),
        );
    }
    Some(())
}

/// Reads the value of a key `timeZone`.
pub(super) fn read_zone(node: &Yaml, errors: &mut ErrorCollector) -> Option<Zone> {
    let text = fields::text(node, errors)?;
    match Zone::named(text) {
        Ok(zone) => Some(zone),
        Err(names) => errors.reject(node.place, format!("unknown time zone `{text}`"), advise(text, &names)),
    }
}

/// Reads the system's zone for the document `spec`, which names none.
pub(super) fn read_system_zone(spec: &Yaml, errors: &mut ErrorCollector) -> Option<Zone> {
    if let Some(zone) = Zone::from_system(errors.time_zone.as_deref()) {
        return Some(zone);
    }

    let text = errors.time_zone.as_deref().unwrap_or_default();
    let names = Zone::named(text).err().unwrap_or_default();
    let help = format!("its value is `{text}`; {}", advise(text, &names));
    errors.reject(spec.begin(), "the environment variable `TZ` is not a valid time zone", help)
}

/// Returns the help for an unknown time zone. It suggests only zones named after places, because an offset or
/// an abbreviation that differs in one character is hours off.
fn advise(text: &str, names: &[String]) -> String {
    if text.contains(|character: char| character.is_ascii_digit()) {
        return format!("an offset says nothing about summer time, so name a city in your zone, {EXAMPLE}");
    }
    let places = || names.iter().map(String::as_str).filter(|name| is_place(name));
    let city = city_of(text).replace(' ', "_");
    let of_city = |wanted: &str| places().find(|name| city_of(name).eq_ignore_ascii_case(wanted));
    if let Some(name) = of_city(&city) {
        return format!("did you mean `{name}`?");
    }
    if city.len() <= ABBREVIATION_BYTES_MAX && !text.contains('/') {
        return format!("an abbreviation may stand for several zones, so name a city in yours, {EXAMPLE}");
    }
    match suggest::nearest(&city, places().map(city_of)).and_then(of_city) {
        Some(name) => format!("did you mean `{name}`?"),
        None => format!("name a city in your zone, {EXAMPLE}"),
    }
}

fn is_place(name: &str) -> bool {
    name.contains('/') && !name.starts_with("Etc/")
}

fn city_of(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or_default()
}

const EXAMPLE: &str = "such as `Europe/Berlin` or `America/Los_Angeles`; on a machine with systemd, `timedatectl list-timezones` lists them";
/// A name up to this long, like `CEST`, is taken for the abbreviation of a time zone.
const ABBREVIATION_BYTES_MAX: usize = 4;
/// The default `catchUp`: how long timers wait after a start for the records queued while the node was down.
/// Chosen: a Raspberry Pi handles some ten thousand records in this time, and a timer this late is still
/// useful.
const CATCH_UP: Duration = Duration::from_secs(30);
const CATCH_UP_MAX: Duration = Duration::from_secs(86_400);

#[cfg(test)]
mod tests;
