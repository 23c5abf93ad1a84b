//! An object with windows has the same results after a wait as on time.
//! `src/python/tests/windows/test_backlog.py` has the same tests for a class.

use embassy_time::Instant;
use fogfun_core::function::testing::FIRST_UNIX_MS;
use fogfun_core::state::key::Key;
use fogfun_core::support::DataFeatures;
use fogfun_module::Module;
use fogfun_mqtt::fake_broker::BrokerSettings;
use fogfun_objects::prelude::*;

use crate::tests::bench::{Bench, address, limits};
use crate::tests::linked::{Linked, application};

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Default, State)]
struct Charger {
    kwh: f64,
}

#[function("test/charger")]
impl Charger {
    const OUT: Output<String> = Output::new("out/{id}");
    const HOURS: Windows = Windows::tumbling("hours", Duration::from_secs(3600));
    const SLIDES: Windows = Windows::sliding("slides", Duration::from_secs(7200), Duration::from_secs(3600));

    /// Each step is a verb and a number. A time is in minutes since the start of the test.
    #[on("in/{id}")]
    fn record(&mut self, cx: &mut Cx<Self>, steps: String) -> Result {
        for step in steps.split(", ") {
            let (verb, number) = step.split_once(' ').unwrap_or((step, "0"));
            let number: i32 = number.parse()?;
            let seconds = (FIRST_UNIX_MS / 1000).cast_signed() + 60 * i64::from(number);
            let time = Self::HOURS.parse_time(cx, &seconds.to_string())?;
            let removal = Call::<()>::to("test/charger", cx.id(), "forget");
            match verb {
                "untimed" => Self::SLIDES.add(cx, 1.0)?,
                "hours" => Self::HOURS.add_at(cx, time, (1 + number.rem_euclid(7)).into())?,
                "slides" => Self::SLIDES.add_at(cx, time, 1.0)?,
                "bill" => cx.publish(Self::OUT, format!("bill {}", self.kwh)),
                "forget" => cx.forget(),
                "expire" => cx.after(MINUTE * number.unsigned_abs(), removal),
                "expire-with-key" => cx.after(MINUTE * number.unsigned_abs(), removal.key("k")),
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

    #[on_window(Self::HOURS)]
    fn hour(&mut self, cx: &mut Cx<Self>, hour: Window) -> Result {
        if hour.value.sum > 6.0 {
            return reject("too much");
        }
        self.kwh += hour.value.sum;
        cx.publish(Self::OUT, format!("hour {}", self.kwh));
        cx.after(600 * MINUTE, cx.me().record("bill".to_owned()).key(self.kwh));
        Ok(())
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
        let mut bench = Bench::of(1, limits(), application(&yaml, module));
        bench.now = Instant::from_millis(FIRST_UNIX_MS);
        bench.restart(1);
        Self(Linked::at(BrokerSettings::default(), bench))
    }

    /// A node that has handled a record, and was then down for five hours.
    fn after_downtime(record: &str) -> Self {
        let mut node = Self::new();
        node.handle(&[record]);
        node.restart_after_five_hours();
        node
    }

    fn restart_after_five_hours(&mut self) {
        self.0.bench.now += embassy_time::Duration::from_secs(5 * 3600);
        self.0.restart(1);
        self.0.wait(Duration::from_secs(1));
    }

    /// Handles the records as one backlog, and returns the new results.
    fn handle(&mut self, records: &[impl AsRef<str>]) -> Vec<String> {
        for record in records {
            self.0.bench.send(&address("test/charger", "x"), record.as_ref());
        }
        self.0.live();
        self.0.heard.drain(..).map(|result| String::from_utf8_lossy(&result.payload).into_owned()).collect()
    }

    fn wait(&mut self, minutes: u32) -> Vec<String> {
        for _ in 0..12 * minutes {
            self.0.bench.pass_time(Duration::from_secs(5));
            self.0.live();
        }
        self.handle(&[""; 0])
    }

    /// The states, timers and dead letters.
    fn stored(&mut self) -> Vec<String> {
        self.0.bench.fold();
        let mut stored = Vec::new();
        for (key, value) in self.0.bench.base.values().iter() {
            let value = value.escape_ascii();
            match Key::decode(key).unwrap() {
                Key::State { name, .. } => stored.push(format!("state {name} {value}")),
                Key::Delayed { due_ms, .. } => stored.push(format!("timer {due_ms} {value}")),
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
fn a_timed_removal_closes_the_overdue_windows_with_times() {
    for features in [DataFeatures::ALL, DataFeatures::NONE] {
        let mut node = ChargerNode::new();
        node.handle(&["hours 0, slides 0, expire 180"]);
        node.0.bench.features = features;
        node.restart_after_five_hours();
        assert_eq!(node.wait(0), ["hour 1", "slide 1", "slide 1"]);
        assert!(node.stored().is_empty());
    }
}

#[test]
fn a_timed_removal_leaves_the_next_session_alone() {
    let mut node = ChargerNode::after_downtime("hours 0, expire-with-key 180");
    assert_eq!(node.handle(&["hours 1, hours 60"]), ["hour 1", "hour 2"]);
    node.wait(3);
    assert_eq!(node.handle(&["bill"]), ["bill 2"]);
}

#[test]
fn a_timed_removal_follows_a_window_that_fails() {
    let stored = ChargerNode::after_downtime("hours 6, expire 180").stored();
    assert!(matches!(&stored[..], [letter] if letter.starts_with("dead letter")), "{stored:?}");
}

#[test]
fn a_timed_removal_overtakes_the_next_session_through_a_crash() {
    for calls in 0..6 {
        let mut node = ChargerNode::after_downtime("hours 0");
        node.handle(&["expire-with-key 1"]);
        node.0.wait(MINUTE / 2);
        node.0.bench.pass_time(MINUTE / 2);
        node.0.bench.send(&address("test/charger", "x"), "hours 1, hours 60");
        node.0.bench.run(0, calls);
        node.0.bench.commit();
        node.0.restart(1);
        assert_eq!(node.handle(&["bill"]), ["hour 1", "hour 2", "bill 2"], "{calls} calls");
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
