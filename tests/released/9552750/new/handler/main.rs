//! Counts the temperature readings of each room. Run it with `fogfun dev`.

use fogfun::{Context, FunctionError, Module, PersistedValue, TypeName};

const ROOM: TypeName = TypeName::from_static("example/room");
const REPORTS: TypeName = TypeName::from_static("example/reports");
/// Each room has its own count, which survives restarts and crashes.
const COUNT: PersistedValue<i32> = PersistedValue::new("count");

fn room(context: &mut Context<'_>, celsius: f64) -> Result<(), FunctionError> {
    let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
    context.egress(&REPORTS, format!("reading {count}: {celsius} °C"))
}

fn main() -> std::process::ExitCode {
    fogfun::run(Module::new().bind(ROOM, room))
}

#[test]
fn a_room_counts_its_readings() -> Result<(), Box<dyn std::error::Error>> {
    let mut harness = fogfun::testing::Harness::of(room);
    let kitchen = fogfun::Address::new(ROOM, "kitchen")?;
    harness.invoke(&kitchen, 20.5)?;
    let effects = harness.invoke(&kitchen, 21.5)?;
    assert_eq!(effects.egress[0].value.get::<String>()?, "reading 2: 21.5 °C");
    Ok(())
}
