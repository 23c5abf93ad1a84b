//! `fogfun.schedule.v1/ingress`: ticks by cron expressions, intervals and the sun.

use std::any::Any;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::connector::ConnectorConfig;
use fogfun_core::value::{Address, TypeName};
use fogfun_schedule::rule::{ScheduleRule, SunRule};
use fogfun_schedule::{ClockTrust, EARLIEST_MS, MissedTickPolicy, Schedule, SchedulesConfig};
use solar_positioning::{Horizon, Location};
use xxhash_rust::xxh3::xxh3_64;

use super::schedule_place;
use super::time::{TimeSettings, has_unit, read_system_zone, read_zone};
use crate::error::ErrorCollector;
use crate::fields::{self, MappingReader, parse_duration};
use crate::origin::SourceLanguage;
use crate::settings::DeclaredSettings;
use crate::suggest;
use crate::yaml::Yaml;

pub(super) fn read(
    spec: &Yaml,
    time: &TimeSettings,
    errors: &mut ErrorCollector,
) -> Option<DeclaredSettings<SchedulesConfig>> {
    let mut fields = MappingReader::new(spec, "`spec` of `fogfun.schedule.v1/ingress`", errors)?;
    let name = fields.required("id", "home/clock").and_then(|node| fields::type_name(node, errors));
    let zone = match fields.optional("timeZone") {
        Some(node) => read_zone(node, errors),
        None if time.has_own_zone => Some(time.zone.clone()),
        None => read_system_zone(spec, errors),
    };
    let trusts = [
        ("auto", ClockTrust::Auto),
        ("synchronised", ClockTrust::Synchronised),
        ("trusted", ClockTrust::Always),
    ];
    let trust = fields.one_of("clock", &trusts, errors).unwrap_or(ClockTrust::Auto);
    let degrees = [("latitude", 90.0), ("longitude", 180.0)];
    let degrees = degrees.map(|(key, most)| Some(read_degrees(fields.optional(key)?, most, errors)));
    let location = degrees[0].zip(degrees[1]).map(|(latitude, longitude)| Location { latitude, longitude });
    let list = fields.required("schedules", "[{cron: '0 0 * * *', targets: [home/plug], ids: all}]");
    fields.finish(errors);

    let nodes = fields::items(list?, errors)?;
    if !(1..=SCHEDULES_MAX).contains(&nodes.len()) {
        let message = format!("expected 1 to {SCHEDULES_MAX} schedules, found {}", nodes.len());
        return errors.reject(list?.place, message, None);
    }

    let mut schedules = Vec::<Schedule>::new();
    for node in nodes {
        let Some(schedule) = read_schedule(node, location, errors) else { continue };
        let mut alike = schedules.iter().filter(|earlier| earlier.number == schedule.number);
        if alike.any(|earlier| earlier.targets.iter().any(|target| schedule.targets.contains(target))) {
            let help = "remove it, or give it a `name`".to_owned();
            errors.add(node.begin(), format!("the schedule `{}` is declared twice", schedule.name), help);
        } else if let Some(zone) = &zone
            && !matches!(schedule.rule, ScheduleRule::Start)
            && schedule.rule.next(EARLIEST_MS, zone).is_none()
        {
            errors.add(
                node.begin(),
                format!("the schedule `{}` never fires, because its time does not exist", schedule.name),
                None,
            );
        }
        schedules.push(schedule);
    }

    Some(DeclaredSettings::new(
        SchedulesConfig { name: name?, zone: zone?, trust, schedules },
        spec,
        Vec::new(),
    ))
}

/// Replaces the built-in rules of a document's time zone by the system's, if it has them.
pub(crate) fn read_zone_file(
    declared: &mut DeclaredSettings<dyn ConnectorConfig>,
    read: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
    errors: &mut ErrorCollector,
) {
    let Some(mut config) = (&*declared.config as &dyn Any).downcast_ref::<SchedulesConfig>().cloned() else {
        return;
    };
    let is_loaded =
        config.zone.file.clone().map(|path| read(&path).is_ok_and(|file| config.zone.load(&file)));
    if is_loaded == Some(false) && config.zone.name().is_none() {
        let help = "add `timeZone: Europe/Berlin`, or `timeZone: UTC`".to_owned();
        errors.warn(declared.place(&["id"]), "this system has no time zone, so schedules use UTC", help);
    }
    schedule_place::check(&config, declared, errors);
    declared.config = Arc::new(config);
}

fn read_degrees(node: &Yaml, most: f64, errors: &mut ErrorCollector) -> f64 {
    let degrees = node.text().and_then(|text| text.parse::<f64>().ok()).filter(|number| number.abs() <= most);
    let wanted = || format!("degrees from -{most} to {most}, such as 52.52");
    degrees.or_else(|| fields::expected(node.place, &wanted(), &node.value, errors)).unwrap_or_default()
}

fn read_schedule(node: &Yaml, location: Option<Location>, errors: &mut ErrorCollector) -> Option<Schedule> {
    let mut fields = MappingReader::new(node, "a schedule", errors)?;
    let name = fields.optional("name").and_then(|node| fields::text(node, errors));
    let [cron, every, at, offset] = ["cron", "every", "at", "offset"].map(|key| fields.optional(key));
    let targets = fields.required("targets", "[home/light]");
    let id = fields.optional("id");
    let ids = fields.optional("ids");
    let policies =
        [("one", MissedTickPolicy::One), ("all", MissedTickPolicy::All), ("none", MissedTickPolicy::None)];
    let missed = fields.one_of("missed", &policies, errors).unwrap_or(MissedTickPolicy::One);
    let is_misspelt = fields.has_others();
    fields.finish(errors);

    let (expression, rule) = match (cron, every, at) {
        (Some(cron), None, None) => (cron, read_cron(cron, errors)),
        (None, Some(every), None) => (every, read_every(every, errors)),
        (None, None, Some(at)) => (at, read_at(at, offset, location, errors)),
        (None, None, None) if is_misspelt => return None,
        _ => {
            let examples = rule_examples(errors.language(node.begin()));
            let help = format!("for example {examples}");
            return errors.reject(
                node.begin(),
                "a schedule needs exactly one of `cron`, `every` and `at`",
                help,
            );
        }
    };
    if let Some(offset) = offset
        && rule.as_ref().is_some_and(|rule| !matches!(rule, ScheduleRule::Sun(_)))
    {
        errors.add(offset.place, "only a sun event, such as `at: sunset`, can have an `offset`", None);
    }

    let list = targets?;
    let targets = read_targets(list, errors)?;
    let Some(first) = targets.first() else {
        return errors.reject(list.place, "`targets` must not be empty", None);
    };

    let id = match (id, ids) {
        (Some(id), None) => {
            let address = Address::new(first.clone(), fields::text(id, errors)?);
            if id.text() == Some("all") && !errors.is_wiring(id.place) {
                let help = "for every id that has state, write `ids: all`".to_owned();
                errors.warn(id.place, "this selects only the id `all`", help);
            }
            Some(address.map_err(|error| errors.add(id.place, error.to_string(), None)).ok()?.id().into())
        }
        (None, Some(ids)) if ids.text() == Some("all") => None,
        (None, None) if is_misspelt => return None,
        _ => {
            let help = "`id: hall` for one id, or `ids: all` for every id that has state; for several ids write a schedule for each".to_owned();
            return errors.reject(node.begin(), "a schedule needs either `id` or `ids: all`", help);
        }
    };

    let rule = rule?;
    let expression = expression.text()?;
    let name = name.unwrap_or(expression).to_owned();
    let number = schedule_number(&name, expression, &rule, id.as_deref());
    Some(Schedule { name, number, rule, targets, id, missed })
}

fn rule_examples(language: SourceLanguage) -> &'static str {
    match language {
        SourceLanguage::Yaml => "`cron: '0 7 * * MON-FRI'`, `every: 30 s` or `at: sunset`",
        SourceLanguage::Python => r#"`cron="0 7 * * MON-FRI"`, `every=30` (seconds) or `at="sunset"`"#,
        SourceLanguage::Rust => r#"`cron = "0 7 * * MON-FRI"`, `every = "30 s"` or `at = "sunset"`"#,
    }
}

fn read_targets(list: &Yaml, errors: &mut ErrorCollector) -> Option<Vec<TypeName>> {
    let mut targets = Vec::new();
    for target in fields::items(list, errors)? {
        let name = fields::type_name(target, errors)?;
        if targets.contains(&name) {
            return errors.reject(target.place, format!("the target `{name}` appears twice"), None);
        }
        targets.push(name);
    }
    Some(targets)
}

/// The hash under which a schedule's progress is stored.
fn schedule_number(name: &str, expression: &str, rule: &ScheduleRule, id: Option<&str>) -> u64 {
    let sun = match rule {
        ScheduleRule::Sun(SunRule { location, offset_ms, .. }) => {
            format!("{} {} {offset_ms}", location.latitude, location.longitude)
        }
        _ => String::new(),
    };
    let identity = [name, expression, &sun, id.unwrap_or_default()].join("\0");
    xxh3_64(identity.as_bytes())
}

fn read_cron(node: &Yaml, errors: &mut ErrorCollector) -> Option<ScheduleRule> {
    let text = fields::text(node, errors)?;
    let (why, help) = match (ScheduleRule::cron(text), cron_mistake(text)) {
        (Ok(rule), None) => return Some(rule),
        (_, Some(mistake)) => mistake,
        (Err(why), None) => (why.to_string(), CRON_HELP.to_owned()),
    };
    errors.reject(node.place, format!("`{text}` is not a cron expression: {why}"), help)
}

/// Returns a message and a remedy for a common cron mistake. The cron library's own errors name no field.
fn cron_mistake(text: &str) -> Option<(String, String)> {
    let parts: Vec<&str> = text.split_whitespace().collect();
    let names = match parts[..] {
        ["@reboot"] => return Some(("`@reboot` is unsupported".to_owned(), "write `at: start`".to_owned())),
        [one] if one.starts_with('@') => return None,
        [one] if time_of_day(one).is_some() => {
            return Some(("it is a time of day".to_owned(), format!("write `at: '{one}'`")));
        }
        _ if parts.len() == 5 => &CRON_FIELDS[1..],
        _ if (6..=7).contains(&parts.len()) => &CRON_FIELDS[..],
        _ => return Some((format!("expected 5 fields, found {}", parts.len()), CRON_HELP.to_owned())),
    };
    (0..parts.len()).zip(names).find_map(|(at, (name, least, most))| {
        let alone = (0..parts.len()).map(|other| if other == at { parts[at] } else { "*" });
        let step = parts[at].rsplit_once('/').and_then(|(_, step)| step.parse::<u16>().ok());
        let help = if step.is_some_and(|step| step > most - least + 1) {
            "a step counts only within its field: write `every: 90 min` or the like".to_owned()
        } else {
            ScheduleRule::cron(&alone.collect::<Vec<_>>().join(" ")).err()?;
            format!("{least} to {most}, `*`, `*/2`, lists, and ascending ranges: for 22-6 write `22-23,0-6`")
        };
        Some((format!("its {name} cannot be `{}`", parts[at]), help))
    })
}

fn read_every(node: &Yaml, errors: &mut ErrorCollector) -> Option<ScheduleRule> {
    if parse_duration(fields::text(node, errors)?).is_none() {
        return fields::expected(
            node.place,
            "a whole number and a unit, such as `90 min`",
            &node.value,
            errors,
        );
    }
    let period = fields::duration(node, EVERY_MIN, EVERY_MAX, errors)?;
    has_unit(node, errors)?;
    Some(ScheduleRule::Every(period.as_millis().try_into().ok()?))
}

fn read_at(
    node: &Yaml,
    offset: Option<&Yaml>,
    location: Option<Location>,
    errors: &mut ErrorCollector,
) -> Option<ScheduleRule> {
    let text = fields::text(node, errors)?;
    let (horizon, is_rising) = match text {
        "start" => return Some(ScheduleRule::Start),
        "dawn" | "dusk" => (Horizon::CivilTwilight, text == "dawn"),
        "sunrise" | "sunset" => (Horizon::SunriseSunset, text == "sunrise"),
        _ => {
            let words = ["dawn", "sunrise", "sunset", "dusk", "start"];
            let help = match words.into_iter().find(|word| text.starts_with(word)) {
                Some(word) => Some(format!("write `at: {word}`, and a key such as `offset: -15 min`")),
                None => suggest::nearest(text, words).map(|word| format!("did you mean `{word}`?")),
            };
            let message =
                format!("expected a time such as `07:30`, or one of {}; found `{text}`", words.join(", "));
            return time_of_day(text).or_else(|| errors.reject(node.place, message, help));
        }
    };
    let offset_ms = offset.map_or(Some(0), |offset| read_offset(offset, errors))?;
    let Some(location) = location else {
        let remedy = match errors.language(node.place) {
            SourceLanguage::Yaml => "add `latitude: 52.52` and `longitude: 13.40` to `spec`",
            SourceLanguage::Python => "add it to the application: `App(…, latitude=52.52, longitude=13.40)`",
            SourceLanguage::Rust => "add it to the application: `App::new(…).position(52.52, 13.40)`",
        };
        let help = format!("{remedy}; south and west are negative");
        return errors.reject(node.place, format!("`{text}` needs the board's location"), help);
    };
    Some(ScheduleRule::Sun(SunRule { location, horizon, is_rising, offset_ms }))
}

/// Reads `7:30` or `07:30:15`.
fn time_of_day(text: &str) -> Option<ScheduleRule> {
    let parts = text.split(':').map(|part| part.parse().ok()).collect::<Option<Vec<u8>>>()?;
    let (hour, minute, second) = match parts[..] {
        [hour, minute] => (hour, minute, 0),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    ScheduleRule::cron(&format!("{second} {minute} {hour} * * *")).ok()
}

fn read_offset(node: &Yaml, errors: &mut ErrorCollector) -> Option<i64> {
    let text = fields::text(node, errors)?.trim();
    let size =
        parse_duration(text.strip_prefix(['-', '+']).unwrap_or(text)).filter(|size| *size <= OFFSET_MAX);
    let Some(size_ms) = size.and_then(|size| i64::try_from(size.as_millis()).ok()) else {
        return fields::expected(node.place, "at most 24 h, such as `-15 min` or `1 h`", &node.value, errors);
    };
    if size_ms != 0 {
        has_unit(node, errors)?;
    }
    Some(if text.starts_with('-') { -size_ms } else { size_ms })
}

const CRON_HELP: &str = "minute, hour, day, month and weekday in quotes, as in '30 7,19 * * MON-FRI'";
/// The fields of the longest cron expression, each with its least and its greatest value.
const CRON_FIELDS: [(&str, u16, u16); 7] = [
    ("second", 0, 59),
    ("minute", 0, 59),
    ("hour", 0, 23),
    ("day", 1, 31),
    ("month", 1, 12),
    ("weekday", 0, 7),
    ("year", 1, 5000),
];
/// The most schedules in one document. All of them may be due at the same moment.
const SCHEDULES_MAX: usize = 256;
/// The shortest interval. It is limited because each tick causes a disk write.
const EVERY_MIN: Duration = Duration::from_millis(10);
const EVERY_MAX: Duration = Duration::from_secs(366 * 86_400);
const OFFSET_MAX: Duration = Duration::from_secs(86_400);
