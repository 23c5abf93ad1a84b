//! When the ticks of a schedule are due.

use croner::errors::CronError;
use croner::parser::{CronParser, FixedTimeRule};
use croner::{Cron, JobType};
use solar_positioning::{Horizon, Location, SolarEvents};

use super::zone::Zone;

#[derive(Clone, Debug)]
pub enum ScheduleRule {
    Cron(Box<Cron>),
    /// Whenever Unix time is a multiple of this many milliseconds.
    Every(u64),
    Sun(SunRule),
    /// Each time that the node starts or takes over as a cluster's leader.
    Start,
}

#[derive(Clone, Copy, Debug)]
pub struct SunRule {
    pub location: Location,
    pub horizon: Horizon,
    pub is_rising: bool,
    pub offset_ms: i64,
}

impl ScheduleRule {
    /// As in Vixie cron, a time without `*` or `/` fires once in an hour that is skipped or repeated. Day
    /// and weekday must both match if one of them begins with `*`, and else either. As in Quartz,
    /// `5/15` means `5-59/15`, and `/15` means `*/15`.
    pub fn cron(expression: &str) -> Result<Self, CronError> {
        let mut fields: Vec<_> = expression.split_whitespace().map(str::to_owned).collect();
        let weekdays_at = if fields.len() == 5 { 4 } else { 5 };
        if let Some(weekdays) = fields.get_mut(weekdays_at) {
            *weekdays = weekdays.split(',').map(step_until_sunday).collect::<Vec<_>>().join(",");
        }

        let mut days = fields.iter().skip(if fields.len() == 5 { 2 } else { 3 }).step_by(2).take(2);
        let needs_both = days.any(|field| field.starts_with(['*', '/']));
        let parser = CronParser::builder().fixed_time_rule(FixedTimeRule::NoWildcard).dom_and_dow(needs_both);
        let parser = parser.sloppy_ranges(true).build();
        parser.parse(&fields.join(" ")).map(|cron| Self::Cron(Box::new(cron)))
    }

    /// The first tick that is later than `after_ms`, if there is one.
    pub fn next(&self, after_ms: u64, zone: &Zone) -> Option<u64> {
        match self {
            Self::Cron(cron) => {
                let next = cron.find_next_occurrence(&zone.local(after_ms - after_ms % 1000)?, false).ok()?;
                next.timestamp().as_millisecond().try_into().ok()
            }
            Self::Every(period_ms) => (after_ms / period_ms + 1).checked_mul(*period_ms),
            Self::Sun(sun) => sun.next(after_ms),
            Self::Start => None,
        }
    }

    /// Whether the ticks mean a time of day, and so need a clock that is right.
    pub(super) fn is_time_of_day(&self) -> bool {
        matches!(self, Self::Cron(_) | Self::Sun(_))
    }

    /// Whether the rule names local times without `*` or `/`, as a daily report does.
    pub(super) fn is_fixed_local_time(&self) -> bool {
        matches!(self, Self::Cron(cron) if cron.determine_job_type() == JobType::FixedTime)
    }
}

/// Lets a step after a single weekday run until 7, which is Sunday. croner would end it on Saturday.
fn step_until_sunday(weekdays: &str) -> String {
    match weekdays.split_once('/') {
        Some((first, step)) if !first.is_empty() && first.chars().all(char::is_alphanumeric) => {
            format!("{first}-7/{step}")
        }
        _ => weekdays.to_owned(),
    }
}

impl SunRule {
    /// Searches whole days of UTC, so that an event has the same time wherever a search begins.
    fn next(self, after_ms: u64) -> Option<u64> {
        let Self { location, horizon, is_rising, offset_ms } = self;
        let events = SolarEvents::grena3();
        let after_ms = after_ms.checked_add_signed(-offset_ms)?;
        let search =
            if is_rising { SolarEvents::next_rise_from_julian } else { SolarEvents::next_set_from_julian };
        for day in (after_ms / DAY_MS..).take(DAYS_SEARCHED_MAX) {
            let mut from = UNIX_EPOCH_JULIAN + day as f64;
            let end = from + 1.0;
            while let Some(event) = search(&events, from, end, location, DELTA_T_SECONDS, horizon).ok()? {
                let seconds = std::time::Duration::from_secs_f64((event - UNIX_EPOCH_JULIAN) * 86_400.0);
                let event_ms = seconds.as_secs() * 1000;
                if event_ms > after_ms {
                    return event_ms.checked_add_signed(offset_ms);
                }
                from = event;
            }
        }
        None
    }
}

const DAY_MS: u64 = 86_400_000;
const UNIX_EPOCH_JULIAN: f64 = 2_440_587.5;
/// At a pole the sun rises once a year.
const DAYS_SEARCHED_MAX: usize = 368;
/// Terrestrial time minus universal time in 2026. An error of a minute moves a sunset by under a second.
const DELTA_T_SECONDS: f64 = 69.0;
