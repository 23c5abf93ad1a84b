//! Tests of an invocation's wall clock.

use std::cell::Cell;
use std::time::Duration;

use jiff::tz::{TimeZone, offset};
use jiff::{Timestamp, ZonedDateTime};

use super::{CallClock, Context};
use crate::function::effects::{DelayedEffect, Effects};
use crate::function::testing::{AcceptAllDirectory, Harness, MemoryState};
use crate::value::{Address, TypeName, TypedValue};

const CLOCK: TypeName = TypeName::from_static("test/clock");

fn noon() -> ZonedDateTime {
    let time: Timestamp = "2027-01-10T12:00:00+01:00".parse().unwrap();
    time.to_zoned_datetime(TimeZone::fixed(offset(1)))
}

#[test]
fn the_harness_drives_the_wall_clock_and_leaves_runtime_time_alone() {
    let mut harness = Harness::new(|context: &mut Context<'_>, _: &TypedValue| {
        context.egress(&CLOCK, format!("{} {}", context.now().datetime(), context.now_ms()))
    });
    harness.advance(Duration::from_secs(5));
    harness.set_now(&noon());
    harness.advance(Duration::from_secs(60));
    let effects = harness.invoke(&Address::new(CLOCK, "x").unwrap(), 0_i64).unwrap();
    assert_eq!(effects.egress[0].value.get::<String>().unwrap(), "2027-01-10T12:01:00 65000");
}

#[test]
fn a_time_becomes_a_delay_which_is_zero_for_the_past() {
    let mut harness = Harness::new(|context: &mut Context<'_>, message: &TypedValue| {
        let time: Timestamp = message.get::<String>()?.parse().unwrap();
        context.send_at_with_token(time, context.self_address().clone(), 0_i64, "alarm")
    });
    harness.set_now(&noon());
    for (time, seconds) in [("2027-01-10T12:30:00Z", 5_400), ("2027-01-10T10:59:59Z", 0)] {
        let effects = harness.invoke(&Address::new(CLOCK, "x").unwrap(), time).unwrap();
        let [DelayedEffect::Send { delay, token, .. }] = &effects.delayed[..] else { panic!("{effects:?}") };
        assert_eq!(*delay, Duration::from_secs(seconds));
        assert_eq!(token.as_deref(), Some("alarm"));
    }
}

#[test]
fn an_invocation_reads_the_clock_once_and_only_on_demand() {
    let readings = Cell::new(0);
    let unix_ms = || readings.replace(readings.get() + 1);
    let address = Address::new(CLOCK, "x").unwrap();
    let mut effects = Effects::default();
    let mut state = MemoryState::default();
    let directory = AcceptAllDirectory { has_operations: false };
    let zone = TimeZone::UTC;
    let context = Context::new(&address, None, None, 0, &mut effects, &mut state, &directory)
        .with_clock(CallClock { unix_ms: &unix_ms, zone: &zone });
    assert_eq!(readings.get(), 0);
    assert_eq!(context.now(), context.now());
    assert_eq!(readings.get(), 1);
}
