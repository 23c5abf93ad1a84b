//! Weighted windows, and times that a device sends.

use std::time::Duration;

use fogfun::jiff::Timestamp;
use fogfun::jiff::tz::TimeZone;
use fogfun::testing::Harness;
use fogfun::{Address, Context, FunctionError, Handlers, Headers, TypeName, Window, Windows};

const PLUG: TypeName = TypeName::from_static("a/plug");
const HOUR: Duration = Duration::from_secs(3600);
const WATTS: Windows = Windows::tumbling("watts", HOUR).weighted();

fn on_reading(context: &mut Context<'_>) -> Result<(), FunctionError> {
    for (text, watts) in [("2027-01-15T08:00:00Z", 0.0), ("2027-01-15T08:45:00Z", 400.0)] {
        let time = WATTS.parse_time(context, text)?;
        WATTS.add_at(context, time, watts)?;
    }
    Ok(())
}

fn on_hour(context: &mut Context<'_>, hour: Window) -> Result<(), FunctionError> {
    assert_eq!(hour.weighted_mean, Some(100.0));
    context.egress(&PLUG, hour.value.mean())
}

#[test]
fn weighted_windows_and_timers() {
    let _: fn(&Headers) -> bool = Headers::is_queued;
    let handlers = Handlers::new().on_window(&WATTS, on_hour).fallback(|context, _| on_reading(context));
    let mut harness = Harness::of(handlers);
    let now: Timestamp = "2027-01-15T08:50:00Z".parse().unwrap();
    harness.set_now(&now.to_zoned_datetime(TimeZone::UTC));
    harness.invoke(&Address::new(PLUG, "desk").unwrap(), 1.0).unwrap();
    assert_eq!(harness.advance_timers(2 * HOUR).unwrap().egress.len(), 1);
}
