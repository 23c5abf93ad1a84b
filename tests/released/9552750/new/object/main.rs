//! Counts the temperature readings of each room. Run it with `fogfun dev`.

use fogfun::objects::prelude::*;

/// Each room has its own count, which survives restarts and crashes.
#[derive(Default, State)]
struct Room {
    count: u64,
}

#[function("example/room")]
impl Room {
    const REPORT: Output<String> = Output::new("example/{id}/report");

    #[on("example/{id}/temperature")]
    fn reading(&mut self, cx: &mut Cx<Self>, celsius: f64) {
        self.count += 1;
        cx.publish(Self::REPORT, format!("reading {}: {celsius} °C", self.count));
    }
}

fn app() -> App {
    App::new("example").with::<Room>()
}

fn main() -> std::process::ExitCode {
    fogfun::run(app().into())
}

#[test]
fn each_room_counts_its_own_readings() -> Result {
    let mut harness = Harness::new(app())?;
    harness.publish("example/kitchen/temperature", "20.5")?;
    harness.publish("example/attic/temperature", "15.5")?;
    let effects = harness.publish("example/kitchen/temperature", "21.5")?;
    assert_eq!(effects.published, [("example/kitchen/report", "reading 2: 21.5 °C")]);
    Ok(())
}
