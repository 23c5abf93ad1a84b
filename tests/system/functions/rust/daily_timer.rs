//! The timer that replaces a schedule for all ids in docs/guide/flink.md.

use super::*;

#[derive(Default, State)]
struct Door {
    today: u32,
    has_timer: bool,
}

#[function("home/door")]
impl Door {
    const REPORT: Output<String> = Output::new("report/{id}");

    #[on("door/{id}")]
    fn opened(&mut self, cx: &mut Cx<Self>) -> Result {
        self.today += 1;
        self.start_timer(cx)
    }

    #[on_schedule(at = "start")]
    fn start_timer(&mut self, cx: &mut Cx<Self>) -> Result {
        if !self.has_timer {
            self.has_timer = true;
            cx.at(cx.now().tomorrow()?.start_of_day()?, cx.me().midnight());
        }
        Ok(())
    }

    fn midnight(&mut self, cx: &mut Cx<Self>) -> Result {
        cx.publish(Self::REPORT, format!("openings: {}", self.today));
        self.today = 0;
        let now = cx.now().checked_add(Duration::from_secs(60))?;
        cx.at(now.tomorrow()?.start_of_day()?, cx.me().midnight());
        Ok(())
    }
}

#[test]
fn the_guide_has_this_code() {
    let (_, rest) = include_str!("../../../../docs/guide/flink.md").split_once("```rust\n").unwrap();
    let (code, _) = rest.split_once("```").unwrap();
    assert_says(&include_str!("daily_timer.rs").replace("\n    ", "\n"), code);
}

#[test]
fn the_timer_fires_at_each_midnight_also_when_summer_time_begins() -> Result {
    let app = App::new("home").zone("Europe/Berlin").with::<Door>();
    let mut harness = Harness::new(app)?.starting_at("2027-03-27T23:00:00+01:00")?;
    harness.publish("door/front", "open")?;

    for (hours, report) in [(1, "openings: 1"), (23, "openings: 0"), (24, "openings: 0")] {
        assert!(harness.advance(Duration::from_secs(hours * 3600 - 1))?.published.is_empty());
        assert_eq!(harness.advance(SECOND)?.published, [("report/front", report)]);
    }
    Ok(())
}
