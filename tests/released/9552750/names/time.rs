//! Ticks, windows and timers of handlers, and their errors.

use std::time::Duration;

use fogfun::jiff::{Timestamp, ZonedDateTime};
use fogfun::testing::Harness;
use fogfun::{
    Address, Context, ErrorContext, FunctionError, Handlers, Summary, Tick, TypeName, Window, WindowError,
    Windows,
};

const ROOM: TypeName = TypeName::from_static("a/room");
const HOUR: Duration = Duration::from_secs(3600);
const NUMBERS: Windows = Windows::tumbling("numbers", HOUR).with_lateness(Duration::ZERO);
const COUNTS: Windows<i64> = Windows::sliding("counts", HOUR, HOUR);

fn on_tick(context: &mut Context<'_>, tick: Tick) -> Result<(), FunctionError> {
    let _: (String, u64) = (tick.schedule, tick.missed);
    NUMBERS.add(context, 1.0)?;
    NUMBERS.add_at(context, tick.time.timestamp(), 3.0)?;
    COUNTS.reduce(context, |count| *count += 1)?;
    Ok(COUNTS.reduce_at(context, tick.time, |count| *count += 1)?)
}

fn on_numbers(context: &mut Context<'_>, window: Window) -> Result<(), FunctionError> {
    let _: [ZonedDateTime; 3] = [window.start, window.end, context.now()];
    let Summary { count, sum, min, max, first, last, .. } = window.value;
    assert_eq!((count, [sum, min, max, first, last]), (2, [4.0, 1.0, 3.0, 1.0, 3.0]));
    context.egress(&ROOM, window.value.mean())
}

fn set_timers(context: &mut Context<'_>, time: Timestamp) -> Result<(), FunctionError> {
    context.send_at(time, context.self_address().clone(), "ring")?;
    context.send_at_with_token(time, context.self_address().clone(), "ring", "token")
}

#[test]
fn ticks_and_windows() {
    let handlers = Handlers::new()
        .on_tick(on_tick)
        .on_window(&NUMBERS, on_numbers)
        .on_window(&COUNTS, |context, window| context.egress(&ROOM, window.value))
        .fallback(|context, _| set_timers(context, Timestamp::UNIX_EPOCH));
    let mut harness = Harness::of(handlers);
    let attic = Address::new(ROOM, "attic").unwrap();
    harness.set_now(
        &Timestamp::from_second(1_800_000_000).unwrap().to_zoned_datetime(fogfun::jiff::tz::TimeZone::UTC),
    );
    harness.tick(&attic, "noon").unwrap();
    assert_eq!(harness.advance_windows(2 * HOUR).unwrap().egress.len(), 2);
    assert_eq!(harness.invoke(&attic, 1.0).unwrap().delayed.len(), 2);
    assert!(harness.table::<String, i64>(&attic, "none").unwrap().is_empty());
}

#[test]
fn errors() {
    let _: [fn(String) -> WindowError; 2] = [WindowError::Late, WindowError::Unusable];
    let _ = WindowError::Failed(FunctionError::terminal("text"));
    assert!(None::<u8>.context("text").unwrap_err().into_terminal().is_terminal());
    assert!(None::<u8>.with_context(|| "text").is_err());
}
