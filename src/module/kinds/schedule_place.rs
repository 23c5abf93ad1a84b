//! Compares the schedules' latitude and longitude with their time zone, to find a forgotten minus sign.

use fogfun_core::connector::ConnectorConfig;
use fogfun_schedule::rule::ScheduleRule;
use fogfun_schedule::{EARLIEST_MS, SchedulesConfig};
use solar_positioning::Location;

use crate::error::ErrorCollector;
use crate::settings::DeclaredSettings;

/// Warns if the latitude or longitude does not fit the time zone. UTC is not checked, because users choose it
/// anywhere.
pub(super) fn check(
    config: &SchedulesConfig,
    declared: &DeclaredSettings<dyn ConnectorConfig>,
    errors: &mut ErrorCollector,
) {
    let Some(Location { latitude, longitude }) = location(config) else { return };
    let january_hours = config.zone.offset_hours(EARLIEST_MS);
    let july_hours = config.zone.offset_hours(EARLIEST_MS + HALF_YEAR_MS);
    if january_hours == 0.0 && july_hours == 0.0 {
        return;
    }
    let standard_hours = january_hours.min(july_hours);
    let hours_apart = hours_from_sun(longitude, standard_hours);
    if hours_apart > HOURS_APART_MAX {
        let message = format!(
            "solar time at this longitude is {hours_apart:.0} hours away from the time \
            zone"
        );
        let help = if hours_from_sun(-longitude, standard_hours) <= HOURS_APART_MAX {
            format!("did you mean `longitude: {}`? West is negative", -longitude)
        } else {
            "check `longitude` and `timeZone`".to_owned()
        };
        errors.warn(declared.place(&["longitude"]), message, help);
    }
    let has_summer_in_january = july_hours < january_hours;
    let has_summer_in_july = july_hours > january_hours;
    if (has_summer_in_january && latitude > 0.0) || (has_summer_in_july && latitude < 0.0) {
        let message = "the time zone has the summer time of the other hemisphere";
        let help = format!("did you mean `latitude: {}`? South is negative", -latitude);
        errors.warn(declared.place(&["latitude"]), message, help);
    }
}

/// The configured latitude and longitude, if any schedule follows the sun.
fn location(config: &SchedulesConfig) -> Option<Location> {
    config.schedules.iter().find_map(|schedule| match schedule.rule {
        ScheduleRule::Sun(sun) => Some(sun.location),
        _ => None,
    })
}

/// How far a time zone's 12:00 is from solar noon, from 0 to 12 hours.
fn hours_from_sun(longitude: f64, offset_hours: f64) -> f64 {
    let hours = (offset_hours - longitude / DEGREES_PER_HOUR).rem_euclid(24.0);
    hours.min(24.0 - hours)
}

const DEGREES_PER_HOUR: f64 = 15.0;
/// The largest plausible difference between solar time and the time zone, in hours. The west of China is
/// about three hours from its zone, further than any other populated region.
const HOURS_APART_MAX: f64 = 3.5;
const HALF_YEAR_MS: u64 = 182 * 86_400_000;
