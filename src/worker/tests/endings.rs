//! How an object in Rust ends. The numbers are those of docs/internals/protocols/endings.md.

use embassy_time::Instant;
use fogfun_core::admin::{Action, AdminReply, AdminRequest, DeadLetterFilter, MIGRATION_ID, Migration};
use fogfun_core::function::WINDOWS_TYPENAME;
use fogfun_core::function::testing::FIRST_UNIX_MS;
use fogfun_core::limits::SizeLimits;
use fogfun_core::state::key::Key;
use fogfun_core::{Context, PersistedTable, TypedValue};
use fogfun_module::Module;
use fogfun_mqtt::fake_broker::BrokerSettings;
use fogfun_objects::prelude::*;

use super::bench::{Bench, address, limits};
use super::linked::{Linked, application};

const HOUR: Duration = Duration::from_hours(1);

#[derive(Default, State)]
struct Cart {
    #[publish("cents/{id}")]
    cents: u32,
    note: String,
}

#[function("test/cart")]
impl Cart {
    const BILL: Output<u32> = Output::new("bill/{id}");
    const STATE: Output<String> = Output::new("state/{id}").retain();
    const TARIFF: Service<u32, u32> = Service::post("test/tariff", "http://nowhere/tariff");
    const HOURS: Windows = Windows::tumbling("hours", HOUR);
    const ITEMS: PersistedTable<String, i64> = PersistedTable::new("items");

    #[on("in/{id}")]
    fn step(&mut self, cx: &mut Cx<Self>, step: String) -> Result {
        let (verb, rest) = step.split_once(' ').unwrap_or((&step, ""));
        match verb {
            "add" => cx.ask(Cart::of("prices").price(rest.parse()?), HOUR, cx.me().priced()),
            "slow" => cx.ask(Self::TARIFF.with(0), HOUR, cx.me().priced()),
            "use" => Self::HOURS.add(cx, rest.parse()?)?,
            "note" => rest.clone_into(&mut self.note),
            "fill" => self.note = "x".repeat(rest.parse()?),
            "stored" => {
                let own = cx.self_address().clone();
                Context::send(cx, own, TypedValue::new(WINDOWS_TYPENAME, rest.as_bytes().to_vec()))?;
            }
            "pay" => {
                cx.publish(Self::STATE, "paid".to_owned());
                cx.forget();
            }
            _ => cx.forget(),
        }
        Ok(())
    }

    fn price(&self, cents: u32) -> u32 {
        cents
    }

    #[then]
    fn priced(&mut self, cx: &mut Cx<Self>, cents: Answer<u32>) -> Result {
        match self.note.as_str() {
            "asks for ever" => self.step(cx, "add 0".to_owned())?,
            "uses a table" => Self::ITEMS.set(cx, &"tea".to_owned(), 1)?,
            _ => {}
        }
        self.cents += cents.unwrap_or(1000);
        Ok(())
    }

    #[on_window(Self::HOURS)]
    fn hour(&mut self, cx: &mut Cx<Self>, hour: Window) -> Result {
        if self.note == "counts at once" {
            self.cents += hour.value.sum.to_string().parse::<u32>()?;
            return Ok(());
        }
        self.step(cx, format!("add {}", hour.value.sum))
    }

    #[on_forget]
    fn finish(&self, cx: &mut Cx<Self>) {
        cx.publish(Self::BILL, self.cents);
    }
}

fn app() -> App {
    App::new("test").zone("UTC").with::<Cart>()
}

struct Shop(Linked);

impl Shop {
    fn new() -> Self {
        let module = Module::from(app());
        let yaml = module.with_wiring("kind: fogfun.mqtt.v1/broker\nspec: {address: 'mqtt://broker'}\n");
        let mut limits = limits();
        limits.sizes = SizeLimits { value_bytes: 256 * 1024, effects_bytes: 1024 * 1024, ..limits.sizes };
        limits.memory_bytes = limits.memory_bytes.max(32 * 1024 * 1024);
        let mut bench = Bench::with_application(1, limits, application(&yaml, module));
        bench.now = Instant::from_millis(FIRST_UNIX_MS);
        bench.restart(1);
        Self(Linked::at(BrokerSettings::default(), bench))
    }

    fn enqueue(&mut self, steps: &[&str]) {
        for step in steps {
            self.0.bench.send(&address("test/cart", "a"), *step);
        }
    }

    /// Handles the steps as one backlog, and returns all bills so far.
    fn play(&mut self, steps: &[&str]) -> Vec<String> {
        self.enqueue(steps);
        self.0.live();
        self.0.heard_on("bill/a")
    }

    fn reasons(&mut self) -> Vec<String> {
        let list = AdminRequest::DeadLetterList { letters: <_>::default(), after: None, entries_max: 9 };
        let AdminReply::DeadLetters { letters, .. } = self.0.bench.ask_all(list) else { panic!() };
        letters.into_iter().map(|letter| letter.reason).collect()
    }

    fn stored(&mut self) -> usize {
        self.0.bench.fold();
        self.0.bench.stored(|key| matches!(key, Key::State { id: "a", .. } | Key::Delayed { .. }))
    }
}

fn shop() -> Shop {
    Shop::new()
}

#[test]
fn e1_300_equal_sessions_wait_at_once_and_have_their_bills() {
    let mut shop = shop();
    assert_eq!(shop.play(&["use 2", "add 5", "end"].repeat(300)), ["7"; 300]);
    assert_eq!((shop.stored(), shop.0.dead_letters()), (0, vec![]));
}

#[test]
fn e1_the_harness_has_the_same_bills() -> Result {
    let mut harness = Harness::new(app())?;
    harness.publish("in/a", "use 2")?;
    harness.publish("in/a", "add 5")?;
    let published = harness.publish("in/a", "end")?.published;
    assert!(published.last().is_some_and(|it| it.to == "bill/a" && it.payload == "7"), "{published:?}");
    Ok(())
}

#[test]
fn e1_an_answer_just_before_the_ending_counts_for_its_session() {
    for calls in 0..12 {
        let mut shop = shop();
        shop.enqueue(&["add 5"]);
        shop.0.bench.run(0, calls);
        assert_eq!(shop.play(&["end", "add 1", "end"]), ["5", "1"], "{calls} calls");
    }
}

#[test]
fn e1_a_crash_after_any_call_changes_no_bill() {
    for calls in 0..30 {
        let mut shop = shop();
        shop.enqueue(&["use 2", "add 5", "end", "use 1", "add 9", "end"]);
        shop.0.bench.run(0, calls);
        shop.0.bench.commit();
        shop.0.restart(1);
        assert_eq!(shop.play(&[]), ["7", "10"], "{calls} calls");
        assert_eq!(shop.stored(), 0, "{calls} calls");
    }
}

#[test]
fn e2_only_its_own_session_waits_for_a_timeout() {
    let mut shop = shop();
    assert_eq!(shop.play(&["slow", "end", "add 5", "end"]), ["5"]);
    shop.0.bench.pass_time(2 * HOUR);
    shop.0.reconnect();
    assert_eq!(shop.play(&[]), ["5", "1000"]);
    assert_eq!(shop.stored(), 0);
}

#[test]
fn e3_the_use_of_a_table_is_a_dead_letter_that_holds_nothing_up() {
    let mut shop = shop();
    assert_eq!(shop.play(&["note uses a table", "add 5", "end"]), ["0"]);
    let letters = shop.reasons();
    assert!(matches!(&letters[..], [it] if it.contains("an ended object has no tables")), "{letters:?}");
}

#[test]
fn e4_sessions_beyond_the_room_are_dead_letters_whose_retry_bills_them() {
    let mut shop = shop();
    let session = [&["fill 60000"][..], &["add 1"; 120], &["end"]].concat();
    assert_eq!(shop.play(&session.repeat(8)), ["120"; 3]);
    for _ in 0..2 {
        shop.0.bench.ask_all(AdminRequest::DeadLetterRetry { letters: DeadLetterFilter::default() });
        shop.0.live();
    }
    assert_eq!(shop.play(&[]), ["120"; 8]);
    assert_eq!((shop.stored(), shop.0.dead_letters()), (0, vec![]));
}

#[test]
fn an_object_of_200_kib_can_end() {
    assert_eq!(shop().play(&["fill 204800", "use 2", "add 5", "end"]), ["7"]);
}

#[test]
fn e5_a_continuation_that_asks_for_ever_becomes_a_dead_letter() {
    let mut shop = shop();
    assert_eq!(shop.play(&["note asks for ever", "add 5", "end"]), ["5"]);
    let letters = shop.reasons();
    assert!(matches!(&letters[..], [it] if it.contains("asks again and again")), "{letters:?}");
}

#[test]
fn a_retained_report_stays_and_an_ended_object_publishes_no_field() {
    let mut shop = shop();
    shop.play(&["add 5", "pay"]);
    assert_eq!(shop.0.heard_on("state/a"), ["", "paid"]);
    assert_eq!(shop.0.heard_on("cents/a"), ["0", ""]);
}

#[test]
fn a_repeated_end_does_not_clear_a_retained_report() {
    let mut shop = shop();
    shop.play(&["add 5", "pay"]);
    shop.play(&["end"]);
    assert_eq!(shop.0.heard_on("state/a"), ["", "paid"]);
}

#[test]
fn the_deletion_of_a_state_reaches_the_ended_objects() {
    let mut shop = shop();
    shop.play(&["add 5"]);
    shop.play(&["slow", "end"]);

    let migration =
        Migration { function_type: "test/cart".into(), name: Some("cents".into()), action: Action::Delete };
    shop.0.bench.ask(MIGRATION_ID, AdminRequest::Migrate { migration });
    for _ in 0..100 {
        shop.0.bench.pass_time(Duration::from_millis(1));
        shop.0.live();
    }

    shop.0.bench.pass_time(2 * HOUR);
    shop.0.reconnect();
    assert_eq!(shop.play(&[]), ["1000"]);
}

#[test]
fn e7_a_removal_that_an_earlier_release_has_stored_ends_the_object() {
    for removal in [r#"{"rounds":1,"is_decided":true}"#, r#"{"rounds":1}"#] {
        let mut shop = shop();
        let stored = format!(r#"stored {{"windows":"","due":0,"removal":{removal}}}"#);
        assert_eq!(shop.play(&["use 2", &stored, "use 3", "end"]), ["2", "3"], "{removal}");
        assert_eq!(shop.stored(), 0);
    }
}
