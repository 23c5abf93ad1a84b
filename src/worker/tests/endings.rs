//! How an object in Rust ends: the cart of the shared [`cases`], and what only a node or only Rust can show.

mod cases;

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, PoisonError};

use embassy_time::Instant;
use fogfun_core::admin::objects::{ObjectAsk, ObjectRequest};
use fogfun_core::admin::{
    Action, AdminReply, AdminRequest, DeadLetterEntry, DeadLetterFilter, MIGRATION_ID, Migration,
};
use fogfun_core::function::WINDOWS_TYPENAME;
use fogfun_core::function::testing::FIRST_UNIX_MS;
use fogfun_core::limits::{SizeLimits, WorkerLimits};
use fogfun_core::state::key::Key;
use fogfun_core::support::{ClusterCapabilities, DataFeatures};
use fogfun_core::{Context, FunctionError, PersistedTable, TypedValue};
use fogfun_module::Module;
use fogfun_mqtt::fake_broker::BrokerSettings;
use fogfun_objects::prelude::*;

use super::bench::{Bench, address, limits};
use super::linked::{Linked, application, problems};
use crate::io::{Broadcast, WorkerInput};

const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);

/// The faults of the code, which its methods read. The test that holds `TURN` owns them.
static IS_MENDED: AtomicBool = AtomicBool::new(false);
static HAS_FAILED: AtomicBool = AtomicBool::new(false);
static TURN: Mutex<()> = Mutex::new(());

#[derive(Default, State)]
struct Article {}

#[function("test/article")]
impl Article {
    fn price(&self, cents: u32) -> u32 {
        cents
    }

    fn echo(&self, cx: &mut Cx<Self>, record: String) {
        cx.send(Cart::of("a").step(record));
    }

    #[on("buy/{id}")]
    fn buy(&self, cx: &mut Cx<Self>, cents: u32) {
        cx.ask(Cart::of("a").order(cents), HOUR, cx.me().bought());
    }

    #[then]
    fn bought(&self, cx: &mut Cx<Self>, answer: Answer<()>) {
        cx.publish(Cart::OUT, answer.map_or_else(|failed| failed.reason, |()| "bought".to_owned()));
    }
}

#[derive(State)]
struct Cart {
    #[publish("cents/{id}")]
    cents: u32,
    note: String,
    filling: String,
    overflow: String,
}

impl Default for Cart {
    fn default() -> Self {
        Self { cents: 0, note: "unnamed".to_owned(), filling: String::new(), overflow: String::new() }
    }
}

#[function("test/cart")]
impl Cart {
    const OUT: Output<String> = Output::new("out/{id}");
    const STATE: Output<String> = Output::new("state/{id}").retain();
    const TARIFF: Service<u32, u32> = Service::post("test/tariff", "http://nowhere/tariff");
    const HOURS: Windows = Windows::tumbling("hours", HOUR);
    const ITEMS: PersistedTable<String, i64> = PersistedTable::new("items");

    #[on("in/{id}")]
    fn step(&mut self, cx: &mut Cx<Self>, record: String) -> Result {
        let (verb, rest) = record.split_once(' ').unwrap_or((&record, ""));
        match verb {
            "add" => cx.ask(Article::of("a").price(rest.parse()?), 2 * HOUR, cx.me().priced()),
            "slow" => cx.ask(Self::TARIFF.with(0), HOUR, cx.me().priced()),
            "use" => Self::HOURS.add(cx, rest.parse()?)?,
            "echo" => cx.send(Article::of("a").echo(rest.to_owned())),
            "note" => rest.clone_into(&mut self.note),
            "fill" => self.filling = "x".repeat(rest.parse()?),
            "overfill" => self.overflow = "x".repeat(rest.parse()?),
            "remind" => cx.after(5 * MINUTE, cx.me().ring()),
            "show" => cx.publish(Self::OUT, format!("{} {}", self.note, self.cents)),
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

    fn order(&mut self, cx: &mut Cx<Self>, cents: u32) -> Reply<()> {
        cx.ask_and_reply(Article::of("a").price(cents), HOUR, cx.me().priced())
    }

    #[then]
    fn priced(&mut self, cx: &mut Cx<Self>, cents: Answer<u32>) -> Result {
        let note = self.note.clone();
        let fault = if IS_MENDED.load(Relaxed) { "" } else { &note };
        if fault == "raises" || fault == "raises once" && !HAS_FAILED.swap(true, Relaxed) {
            return Err(FunctionError::new("a bug"));
        }
        if fault == "rejects" {
            return reject("sold out");
        }

        let price = cents.as_ref().ok().copied();
        self.cents += price.unwrap_or(1000);
        match (note.as_str(), price) {
            ("rejects late", _) if !IS_MENDED.load(Relaxed) => return reject("sold out"),
            ("refuses", _) => return refuse(402, "sold out"),
            ("asks for ever", _) => self.step(cx, "add 0".to_owned())?,
            ("uses a table", _) => Self::ITEMS.set(cx, &"tea".to_owned(), 1)?,
            ("asks last", Some(3)) => cx.publish(Self::OUT, format!("priced {}", self.cents)),
            ("retries", None) => cx.after(2 * MINUTE, cx.me().charge()),
            ("retries", Some(3)) => cx.publish(Self::OUT, format!("charged {note} {}", self.cents)),
            ("watches", _) => cx.after(5 * MINUTE, cx.me().ring()),
            ("expires", _) => {
                cx.after(5 * MINUTE, cx.me().ring());
                cx.cancel(cx.me().ring());
                cx.after(MINUTE, Call::<()>::to("test/cart", "a", "forget"));
            }
            _ => {}
        }
        Ok(())
    }

    fn charge(&mut self, cx: &mut Cx<Self>) -> Result {
        self.step(cx, "add 3".to_owned())
    }

    fn ring(&self, cx: &mut Cx<Self>) {
        cx.publish(Self::OUT, format!("ring {}", self.note));
    }

    #[on_window(Self::HOURS)]
    fn hour(&mut self, cx: &mut Cx<Self>, hour: Window) -> Result {
        let sum = hour.value.sum.to_string();
        match self.note.as_str() {
            "hour fails" if IS_MENDED.load(Relaxed) => cx.publish(Self::OUT, format!("hour fails {sum}")),
            "hour fails" => return reject("no tariff"),
            "counts at once" => self.cents += sum.parse::<u32>()?,
            _ => self.step(cx, format!("add {sum}"))?,
        }
        Ok(())
    }

    #[on_forget]
    fn finish(&mut self, cx: &mut Cx<Self>) -> Result {
        cx.publish(Self::OUT, format!("bill {}", self.cents));
        match self.note.as_str() {
            "asks last" => self.charge(cx)?,
            "reminds last" => cx.after(MINUTE, cx.me().ring()),
            "cancels last" => cx.cancel(cx.me().ring()),
            "reminds another" => cx.after(MINUTE, Cart::of("b").ring()),
            _ => {}
        }
        Ok(())
    }
}

fn app() -> (App, MutexGuard<'static, ()>) {
    let turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    IS_MENDED.store(false, Relaxed);
    HAS_FAILED.store(false, Relaxed);
    (App::new("test").zone("UTC").with::<Cart>().with::<Article>(), turn)
}

struct Shop(Linked, #[expect(dead_code, reason = "it is only held")] MutexGuard<'static, ()>);

impl Shop {
    fn new() -> Self {
        Self::with_limits(limits())
    }

    fn with_limits(mut limits: WorkerLimits) -> Self {
        let (app, turn) = app();
        let module = Module::from(app);
        let yaml = module.with_wiring("kind: fogfun.mqtt.v1/broker\nspec: {address: 'mqtt://broker'}\n");
        limits.sizes = SizeLimits { value_bytes: 256 * 1024, effects_bytes: 1024 * 1024, ..limits.sizes };
        limits.memory_bytes = limits.memory_bytes.max(32 * 1024 * 1024);
        let mut bench = Bench::with_application(1, limits, application(&yaml, module));
        bench.now = Instant::from_millis(FIRST_UNIX_MS);
        bench.restart(1);
        Self(Linked::at(BrokerSettings::default(), bench), turn)
    }

    fn enqueue(&mut self, records: &[&str]) {
        for record in records {
            self.0.bench.send(&address("test/cart", "a"), *record);
        }
    }

    /// Lets the node work until each message that fails has used its attempts.
    fn work_off(&mut self) {
        self.0.live();
        while self.0.bench.workers[0].instances.held().envelopes > 0 {
            self.0.wait(Duration::from_secs(1));
        }
    }

    /// Handles the records as one backlog, and returns all results so far.
    fn play(&mut self, records: &[&str]) -> Vec<String> {
        self.enqueue(records);
        self.work_off();
        self.heard("out")
    }

    fn heard(&self, level: &str) -> Vec<String> {
        let heard = self.0.heard.iter().filter(|it| it.topic.starts_with(level.as_bytes()));
        heard.map(|it| String::from_utf8_lossy(&it.payload).into_owned()).collect()
    }

    fn wait(&mut self, time: Duration) {
        self.0.bench.pass_time(time);
        self.0.reconnect();
        self.work_off();
    }

    fn letters(&mut self, letters: DeadLetterFilter) -> Vec<DeadLetterEntry> {
        let list = AdminRequest::DeadLetterList { letters, after: None, entries_max: 99 };
        let AdminReply::DeadLetters { letters, .. } = self.0.bench.ask_all(list) else { panic!() };
        letters
    }

    fn reasons(&mut self) -> Vec<String> {
        self.letters(DeadLetterFilter::default()).into_iter().map(|letter| letter.reason).collect()
    }

    fn remove(&mut self) {
        let asks = vec![ObjectAsk { id: "a".to_owned(), request: ObjectRequest::Remove {} }];
        self.0.bench.ask_worker(0, AdminRequest::Objects { function_type: "test/cart".to_owned(), asks });
        self.work_off();
    }

    fn stored(&mut self, is_it: impl Fn(&Key<'_>) -> bool) -> usize {
        self.0.bench.commit();
        self.0.bench.fold();
        self.0.bench.stored(is_it)
    }

    fn is_empty(&mut self) -> bool {
        self.stored(|key| matches!(key, Key::State { id: "a", .. } | Key::Delayed { .. })) == 0
    }

    fn migrate(&mut self, name: &str, action: Action) {
        let migration = Migration { function_type: "test/cart".into(), name: Some(name.into()), action };
        self.0.bench.ask(MIGRATION_ID, AdminRequest::Migrate { migration });
        for _ in 0..100 {
            self.0.bench.pass_time(Duration::from_millis(1));
            self.0.live();
        }
    }
}

#[test]
fn e1_an_answer_just_before_the_ending_counts_for_its_session() {
    for calls in 0..12 {
        let mut shop = Shop::new();
        shop.enqueue(&["add 5"]);
        shop.0.bench.run(0, calls);
        assert_eq!(shop.play(&["end", "add 1", "end"]), ["bill 5", "bill 1"], "{calls} calls");
        assert!(shop.is_empty(), "{calls} calls");
    }
}

#[test]
fn the_use_of_a_table_is_a_dead_letter_that_holds_nothing_up() {
    let mut shop = Shop::new();
    assert_eq!(shop.play(&["note uses a table", "add 5", "end"]), ["bill 0"]);
    let letters = shop.reasons();
    assert!(matches!(&letters[..], [it] if it.contains("an ended object has no tables")), "{letters:?}");
}

#[test]
fn the_deletion_of_a_state_reaches_the_ended_objects() {
    let mut shop = Shop::new();
    shop.play(&["add 5"]);
    shop.play(&["slow", "end"]);
    shop.migrate("cents", Action::Delete);
    shop.wait(2 * HOUR);
    assert_eq!(shop.play(&[]), ["bill 1000"]);
}

#[test]
fn e7_a_removal_that_an_earlier_release_has_stored_ends_the_object() {
    for removal in [r#"{"rounds":1,"is_decided":true}"#, r#"{"rounds":1}"#] {
        let mut shop = Shop::new();
        let stored = format!(r#"stored {{"windows":"","due":0,"removal":{removal}}}"#);
        assert_eq!(shop.play(&["use 2", &stored, "use 3", "end"]), ["bill 2", "bill 3"], "{removal}");
        assert!(shop.is_empty());
    }
}

#[test]
fn e8_status_names_an_object_that_waits_and_its_letter() {
    let mut shop = Shop::new();
    let is_named =
        |shop: &mut Shop| problems(&mut shop.0).iter().any(|it| it.contains("test/cart/a has ended"));
    shop.play(&["note raises", "add 5"]);
    assert!(!is_named(&mut shop));

    shop.play(&["end"]);
    assert!(is_named(&mut shop));
    let letter = shop.letters(DeadLetterFilter::default()).remove(0);
    assert_eq!(shop.0.bench.status(0).waiting_endings[0].letter, letter.key);
}

#[test]
fn e9_a_letter_that_a_bound_drops_lets_its_object_finish() {
    let mut shop = Shop::with_limits(WorkerLimits { dead_letters_max: 12, ..limits() });
    for _ in 0..15 {
        shop.play(&["note raises", "add 5", "end"]);
    }
    assert_eq!((shop.play(&[]).len(), shop.reasons().len()), (3, 12));
}

#[test]
fn e9_a_continuation_that_is_dropped_between_its_attempts_lets_its_object_finish() {
    let mut shop = Shop::new();
    shop.enqueue(&["note raises", "add 5", "end"]);
    shop.0.live();

    let drop = AdminRequest::MessageDrop { function_type: "test/cart".to_owned(), id: None };
    assert_eq!(shop.0.bench.ask_all(drop), AdminReply::Done { count: 1 });
    assert_eq!(shop.play(&[]), ["bill 0"]);
    assert!(shop.is_empty());
}

#[test]
fn a_removal_without_the_object_spares_an_earlier_session_too() {
    let mut shop = Shop::new();
    shop.play(&["slow", "end", "slow", "remind"]);
    shop.0
        .bench
        .ask_all(AdminRequest::ObjectDelete { function_type: "test/cart".to_owned(), id: "a".to_owned() });
    assert_eq!(shop.stored(|key| matches!(key, Key::Delayed { .. })), 1);

    shop.wait(2 * HOUR);
    assert_eq!(shop.play(&[]), ["bill 1000"]);
    assert!(shop.is_empty());
}

#[test]
fn a_removal_cancels_only_the_timeouts_of_the_present_object() {
    let mut shop = Shop::new();
    shop.play(&["slow", "end", "slow"]);
    shop.remove();
    assert_eq!(shop.stored(|key| matches!(key, Key::Delayed { .. })), 1);
}

#[test]
fn a_rejection_after_a_change_is_a_dead_letter_even_if_a_caller_waits() {
    for (note, cents, letters) in [("rejects", 0, 0), ("rejects late", 0, 1), ("refuses", 5, 0)] {
        let mut shop = Shop::new();
        shop.play(&[&format!("note {note}")]);
        shop.0.publish("buy/a", "5".to_owned());
        shop.work_off();
        assert_eq!(shop.play(&["show"]), ["sold out".to_owned(), format!("{note} {cents}")]);

        let reasons = shop.reasons();
        assert_eq!(reasons.iter().filter(|it| it.contains("Return `refuse(")).count(), letters);
        assert_eq!(reasons.len(), letters);
    }
}

#[test]
fn a_board_of_the_last_release_gets_none_of_the_new_data() {
    let mut shop = Shop::new();
    let newest = ClusterCapabilities::newest(shop.0.bench.limits.sizes);
    let support = ClusterCapabilities { features: DataFeatures::LAST_RELEASE, ..newest };
    shop.0.bench.tell(0, WorkerInput::Broadcast(Broadcast::Support(support)));

    shop.play(&["note raises", "add 5"]);
    assert_eq!(shop.play(&["note reminds last", "end"]), ["bill 0"]);
    shop.play(&["fill 150000", "overfill 150000", "end"]);
    let reasons = shop.reasons();
    assert!(
        matches!(&reasons[..], [bug, large] if bug == "a bug" && large.contains("cannot end")),
        "{reasons:?}"
    );
}

#[test]
fn the_harness_fails_for_an_ordinary_timer_and_lists_a_quiet_one() -> Result {
    let (app, _turn) = app();
    let mut harness = Harness::new(app)?;
    harness.publish("in/a", "note reminds last")?;
    assert!(harness.publish("in/a", "end").unwrap_err().to_string().contains("has set a timer for `ring`"));

    harness.publish("in/a", "note watches")?;
    harness.publish("in/a", "use 2")?;
    assert!(harness.publish("in/a", "end")?.skipped[0].contains("has set a timer for `ring`"));
    Ok(())
}
