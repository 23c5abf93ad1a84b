//! An object with windows has the same results after a wait as on time.
//! `src/python/tests/windows/test_backlog.py` has the same tests for a class.

mod cases;
mod outages;

use embassy_time::Instant;
use fogfun_core::function::testing::FIRST_UNIX_MS;
use fogfun_core::state::key::Key;
use fogfun_module::Module;
use fogfun_mqtt::fake_broker::BrokerSettings;
use fogfun_objects::prelude::*;

use crate::tests::bench::{Bench, address, limits, with_effects};
use crate::tests::linked::{Linked, application};

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Default, State)]
struct Charger {
    kwh: f64,
    /// The step that the method of a closed hour takes.
    at_hour: Option<String>,
}

#[function("test/charger")]
impl Charger {
    const OUT: Output<String> = Output::new("out/{id}");
    const DAYS: Windows = Windows::tumbling("days", Duration::from_secs(86_400));
    const HOURS: Windows = Windows::tumbling("hours", Duration::from_secs(3600));
    const SLIDES: Windows = Windows::sliding("slides", Duration::from_secs(7200), Duration::from_secs(3600));

    /// Each step is a verb and a number. A time is in minutes since the start of the test.
    #[on("in/{id}")]
    fn record(&mut self, cx: &mut Cx<Self>, steps: String) -> Result {
        for step in steps.split(", ") {
            if let Some(later) = step.strip_prefix("at-hour ") {
                self.at_hour = Some(later.to_owned());
                continue;
            }

            let (verb, number) = step.split_once(' ').unwrap_or((step, "0"));
            let number: i32 = number.parse()?;
            let seconds = (FIRST_UNIX_MS / 1000).cast_signed() + 60 * i64::from(number);
            let time = Self::HOURS.parse_time(cx, &seconds.to_string())?;
            let removal = Call::<()>::to("test/charger", "x", "forget");
            match verb {
                "untimed" => Self::SLIDES.add(cx, 1.0)?,
                "count" => Self::HOURS.add(cx, 1.0)?,
                "days" => Self::DAYS.add_at(cx, time, 1.0)?,
                "again" => cx.send(cx.me().record(format!("hours {number}"))),
                "remind" => cx.after(MINUTE * number.unsigned_abs(), cx.me().record("bill".to_owned())),
                "hours" => Self::HOURS.add_at(cx, time, (1 + number.rem_euclid(7)).into())?,
                "slides" => Self::SLIDES.add_at(cx, time, 1.0)?,
                "bill" => cx.publish(Self::OUT, format!("bill {}", self.kwh)),
                "forget" => cx.forget(),
                "expire" => cx.after(MINUTE * number.unsigned_abs(), removal),
                "expire-with-key" => cx.after(MINUTE * number.unsigned_abs(), removal.key("k")),
                "stay" => cx.cancel(removal.key("k")),
                "expire-by-desk" => cx.send(Charger::of("desk").record(format!("expire-x {number}"))),
                "expire-x" => cx.after(MINUTE * number.unsigned_abs(), removal),
                "ask" => cx.ask(Charger::of("tariff").price(), MINUTE, cx.me().priced()),
                "tell" => cx.send(cx.me().record("bill".to_owned())),
                "forward" => cx.send(Charger::of("total").record(format!("hours {number}"))),
                "upload" => {
                    for minute in 0..number {
                        Self::SLIDES.add_at(cx, time - MINUTE * (2 * number - minute).unsigned_abs(), 1.0)?;
                        cx.cancel(cx.me().record(String::new()));
                        cx.after(MINUTE, cx.me().record("bill".to_owned()));
                    }
                }
                _ => return reject(format!("rejected at {}", self.kwh)),
            }
        }
        Ok(())
    }

    #[on_window(Self::DAYS)]
    fn day(&self, cx: &mut Cx<Self>, day: Window) {
        cx.publish(Self::OUT, format!("day {}", day.value.count));
    }

    #[on_window(Self::HOURS)]
    fn hour(&mut self, cx: &mut Cx<Self>, hour: Window) -> Result {
        if hour.value.sum > 6.0 {
            return reject("too much");
        }
        self.kwh += hour.value.sum;
        cx.publish(Self::OUT, format!("hour {}", self.kwh));
        cx.after(600 * MINUTE, cx.me().record("bill".to_owned()).key(self.kwh));
        self.at_hour.take().map_or(Ok(()), |step| self.record(cx, step))
    }

    fn price(&self) -> f64 {
        self.kwh + 30.0
    }

    #[then]
    fn priced(&self, cx: &mut Cx<Self>, price: Answer<f64>) {
        cx.publish(Self::OUT, format!("cost {}", self.kwh * price.unwrap()));
    }

    #[on_window(Self::SLIDES)]
    fn slide(&mut self, cx: &mut Cx<Self>, slide: Window) {
        cx.publish(Self::OUT, format!("slide {}", slide.value.count));
    }
}

fn app() -> App {
    App::new("test").zone("UTC").with::<Charger>()
}

struct ChargerNode(Linked);

impl ChargerNode {
    fn new() -> Self {
        let module = Module::from(app());
        let yaml = module.with_wiring("kind: fogfun.mqtt.v1/broker\nspec: {address: 'mqtt://broker'}\n");
        let mut limits = limits();
        // A call keeps its first changes of timers unmerged, which need this room.
        limits.sizes = with_effects(128 * 1024);
        let mut bench = Bench::with_application(1, limits, application(&yaml, module));
        bench.now = Instant::from_millis(FIRST_UNIX_MS);
        bench.restart(1);
        Self(Linked::at(BrokerSettings::default(), bench))
    }

    /// A node that has handled a record, and was then down for five hours.
    fn after_downtime(record: &str) -> Self {
        let mut node = Self::new();
        node.handle(&[record]);
        node.0.bench.now += embassy_time::Duration::from_secs(5 * 3600);
        node.0.restart(1);
        node.0.wait(Duration::from_secs(1));
        node
    }

    /// Handles the records as one backlog, and returns the new results.
    fn handle(&mut self, records: &[impl AsRef<str>]) -> Vec<String> {
        for record in records {
            self.0.bench.send(&address("test/charger", "x"), record.as_ref());
        }
        self.0.live();
        let results = self.0.heard.drain(..).filter(|record| record.topic.starts_with(b"out/"));
        results.map(|result| String::from_utf8_lossy(&result.payload).into_owned()).collect()
    }

    fn wait(&mut self, minutes: u32) -> Vec<String> {
        self.pass_minutes(minutes);
        self.handle(&[""; 0])
    }

    fn pass_minutes(&mut self, minutes: u32) {
        for _ in 0..12 * minutes {
            self.0.bench.pass_time(Duration::from_secs(5));
            self.0.live();
        }
    }

    /// The timers, the dead letters, and the states of all objects but the desk.
    fn stored(&mut self) -> Vec<String> {
        self.0.bench.fold();
        let mut stored = Vec::new();
        for (key, value) in self.0.bench.base.values().iter() {
            let value = value.escape_ascii();
            match Key::decode(key).unwrap() {
                Key::State { id: "desk", .. } => {}
                Key::State { name, .. } => stored.push(format!("state {name} {value}")),
                Key::Delayed { due_ms, .. } => stored.push(format!("timer {due_ms} {value}")),
                // The method of a last window sets a timer, which becomes a quiet dead letter.
                Key::DeadLetter { .. } if value.to_string().contains("ended-timer") => {}
                Key::DeadLetter { .. } => stored.push(format!("dead letter {value}")),
                _ => {}
            }
        }
        stored
    }
}

fn draw_records(seed: u64) -> Vec<String> {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut minute = -10_000;
    let mut draw_step = |random: &mut fastrand::Rng| {
        minute += random.i32(-10..45);
        match random.u8(..16) {
            0 => "forget".to_owned(),
            1 => "reject".to_owned(),
            2..5 => "bill".to_owned(),
            5..9 => format!("slides {minute}"),
            _ => format!("hours {minute}"),
        }
    };
    let draw_record = |_| (0..random.u8(1..4)).map(|_| draw_step(&mut random)).collect::<Vec<_>>().join(", ");
    (0..30).map(draw_record).collect()
}

#[test]
fn a_backlog_has_the_outcome_of_single_records_on_a_node_and_in_the_harness() {
    for seed in 0..12 {
        let records = draw_records(seed);
        let mut live = ChargerNode::new();
        let mut harness = Harness::new(app()).unwrap();
        let mut results = Vec::new();
        for record in &records {
            let letters = live.0.bench.status(0).dead_letters;
            let of_node = live.handle(&[record]);
            let has_failed = live.0.bench.status(0).dead_letters > letters;

            let effects = harness.publish("in/x", record).ok();
            let of_harness = effects.map(|it| it.published.into_iter().map(|sent| sent.payload).collect());
            assert_eq!(of_harness, (!has_failed).then(|| of_node.clone()), "seed {seed}: {record}");
            results.extend(of_node);
        }

        let mut late = ChargerNode::new();
        assert_eq!(late.handle(&records), results, "seed {seed}");
        assert_eq!(late.stored(), live.stored(), "seed {seed}");
    }
}

#[test]
fn overdue_windows_without_times_close_at_once() {
    let mut node = ChargerNode::after_downtime("untimed, expire 180");
    assert_eq!(node.wait(0), ["slide 1", "slide 1"]);
    assert!(node.stored().is_empty());
}

#[test]
fn a_timed_removal_waits_for_overdue_windows_with_times() {
    let mut node = ChargerNode::after_downtime("slides 0, expire 180");
    assert!(node.wait(1).is_empty());
    node.handle(&["slides 0"]);
    assert_eq!(node.wait(63), ["slide 2", "slide 2"]);
    assert!(node.stored().is_empty());
}

#[test]
fn a_removal_that_waits_can_be_cancelled() {
    let mut node = ChargerNode::after_downtime("hours 0, expire-with-key 180");
    node.handle(&["stay"]);
    assert_eq!(node.wait(3), ["hour 1"]);
    assert_eq!(node.handle(&["bill"]), ["bill 1"]);
}

#[test]
fn a_removal_by_another_object_closes_the_overdue_windows() {
    let mut node = ChargerNode::after_downtime("hours 0, slides 0, expire-by-desk 180");
    assert_eq!(node.wait(0), ["hour 1", "slide 1"]);
    assert!(node.stored().is_empty());
}

#[test]
fn a_timed_removal_follows_a_window_that_the_method_of_another_window_closes() {
    let mut node = ChargerNode::after_downtime("hours 0, slides 0, at-hour slides 300, expire-by-desk 180");
    assert_eq!(node.wait(3), ["hour 1", "slide 1", "slide 1", "slide 1"]);
    assert_eq!(node.stored(), [""; 0]);
}

#[test]
fn a_removal_by_another_object_overtakes_the_next_session_through_a_crash() {
    for calls in 0..6 {
        let mut node = ChargerNode::after_downtime("hours 0");
        node.handle(&["expire-by-desk 1"]);
        node.0.wait(MINUTE / 2);
        node.0.bench.pass_time(MINUTE / 2);
        node.0.bench.send(&address("test/charger", "x"), "hours 1, hours 60");
        node.0.bench.run(0, calls);
        node.0.bench.commit();
        node.0.restart(1);

        assert_eq!(node.wait(1), ["hour 1", "hour 2"], "{calls} calls");
        assert_eq!(node.handle(&["bill"]), ["bill 2"], "{calls} calls");
    }
}

#[test]
fn what_an_overdue_window_starts_has_its_live_outcome() {
    for (removal, step, expected) in [
        ("expire", "ask", "hour 1, cost 30, bill 0"),
        ("expire", "tell", "hour 1, bill 1, bill 0"),
        ("expire", "expire 1440", "hour 1, bill 1"),
        ("expire-with-key", "stay", "hour 1, bill 1"),
        ("expire-by-desk", "ask", "hour 1, cost 30, bill 0"),
        ("expire-by-desk", "expire 1440", "hour 1, bill 0"),
    ] {
        let record = format!("hours 0, at-hour {step}, {removal} 180");
        let mut node = ChargerNode::after_downtime(&record);
        node.0.wait(3 * MINUTE);
        let results = node.handle(&["bill"]);
        assert_eq!(results.join(", "), expected, "{record}");
    }
}

#[test]
fn a_timed_removal_follows_a_window_that_fails() {
    for (removal, minutes) in [("expire", 3), ("expire-by-desk", 0)] {
        let mut node = ChargerNode::after_downtime(&format!("hours 6, {removal} 180"));
        node.wait(minutes);
        let stored = node.stored();
        assert!(matches!(&stored[..], [letter] if letter.starts_with("dead letter")), "{stored:?}");
    }
}

#[test]
fn neither_an_earlier_nor_a_direct_removal_waits() {
    assert!(ChargerNode::after_downtime("hours 0, expire 30").stored().is_empty());

    let mut node = ChargerNode::after_downtime("hours 0");
    node.handle(&["forget"]);
    assert!(node.stored().is_empty());
}

#[test]
fn a_long_upload_sets_each_timer_once() {
    let mut node = ChargerNode::new();
    assert_eq!(node.handle(&["upload 4320"]).len(), 71);
    assert_eq!(node.wait(2), ["bill 0"]);
}

#[test]
fn a_late_reading_from_another_object_names_the_recipe() {
    let error = Harness::new(app()).unwrap().publish("in/x", "forward -10, forward -200").unwrap_err();
    assert!(error.to_string().contains("A total over several devices"), "{error}");
}
