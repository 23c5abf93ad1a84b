//! Objects for the tests that run them on a node. The variable `OBJECTS` chooses the application.
//!
//! The counter is for benches/python/objects.py. Most others have a counterpart in
//! tests/system/functions/classes.

use std::io::Write as _;
use std::path::PathBuf;

use fogfun::jiff::Timestamp;
use fogfun::jiff::civil::Date;
use fogfun::objects::Delivery;
use fogfun::objects::prelude::*;
use fogfun::{Context, Module, PersistedValue, TypeName};
use serde::{Deserialize, Serialize};

const HOUR: Duration = Duration::from_secs(3600);

fn main() -> std::process::ExitCode {
    let app = match std::env::var("OBJECTS").as_deref() {
        Ok("parcel") => App::new("post").with::<Parcel>(),
        Ok("mixed") => App::new("fast").with::<Stock>(),
        Ok("desk") => App::new("hotel").port(port()).with::<Desk>(),
        Ok("visits") => App::new("city").zone("Europe/Berlin").with::<Visit>(),
        Ok("gate") => App::new("city").with::<Gate>(),
        Ok("pump") => App::new("plant").zone("Europe/Berlin").port(port()).with::<Pump>(),
        Ok("sensor") => App::new("home").with::<Sensor>().with::<Cart>().with::<Price>(),
        Ok("plant") => App::new("plant").with::<Machine>(),
        Ok("cart") => App::new("home").with::<Cart>().with::<Price>(),
        Ok("till") => App::new("shop").port(port()).with::<Till>(),
        Ok("club") => App::new("club").port(port()).with::<Member>(),
        Ok("counter") => App::new("bench").with::<Counter>(),
        Ok("relay") => App::new("bench").with::<Relay>().with::<RelayedCounter>(),
        Ok("handlers") => return fogfun::run(Module::new().bind(Counter::NAME, count)),
        Ok("none") => return fogfun::run(Module::new()),
        _ => App::new("city").with::<Meter>(),
    };
    fogfun::run(app.into())
}

fn port() -> u16 {
    std::env::var("PORT").ok().and_then(|port| port.parse().ok()).expect("the test sets PORT")
}

#[derive(Serialize, Deserialize)]
struct Place {
    street: String,
}

#[derive(State)]
struct Meter {
    #[publish("out/{id}/litres")]
    #[home_assistant(unit = "L")]
    litres: i64,
    #[publish("out/{id}/open", settable)]
    #[home_assistant]
    is_open: bool,
    tariff: f64,
    note: String,
    checked: Option<Date>,
    mean: Option<f64>,
    places: Vec<Place>,
}

impl Default for Meter {
    fn default() -> Self {
        let note = String::new();
        Self { litres: 0, is_open: true, tariff: 0.3, note, checked: None, mean: None, places: Vec::new() }
    }
}

#[function("city/meter")]
impl Meter {
    const VALVE: Output<bool> = Output::new("out/{id}/valve").retain();
    const HOURS: Windows = Windows::tumbling("hours", HOUR);

    #[on("in/{id}")]
    fn reading(&mut self, cx: &mut Cx<Self>, litres: i32) -> Result {
        self.litres += i64::from(litres);
        Self::HOURS.add(cx, litres.into())?;
        cx.publish(Self::VALVE, self.is_open);
        cx.after(HOUR, cx.me().reading(0));
        Ok(())
    }

    #[on_window(Self::HOURS)]
    fn hours(&mut self, hour: Window) {
        self.mean = Some(hour.value.mean());
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Scan {
    grams: f64,
    seconds: i64,
}

#[derive(Default, State)]
struct Parcel {
    scans: Vec<Scan>,
}

#[function("post/parcel")]
impl Parcel {
    const DEPOT: Service<String, String> = Service::post("post/depot", "${DEPOT}");
    const REPORT: Output<String> = Output::new("out/{id}");
    const HOURS: Windows = Windows::tumbling("hours", HOUR).with_silence(HOUR);

    #[on("scan/{id}")]
    fn scanned(&mut self, cx: &mut Cx<Self>, scan: Scan) -> Result {
        Self::HOURS.add_at(cx, fogfun::jiff::Timestamp::from_second(scan.seconds)?, scan.grams)?;
        self.scans.push(scan);
        Ok(())
    }

    #[on_window(Self::HOURS)]
    fn hours(&self, cx: &mut Cx<Self>, hour: Window) {
        cx.publish(Self::REPORT, format!("Rust: {} of {} scans", hour.value.count, self.scans.len()));
    }

    /// Leaves a timer to cancel, one to fire, and an open question.
    #[on("leave/{id}")]
    fn leave(&self, cx: &mut Cx<Self>, key: String) {
        cx.after(HOUR, cx.me().remind("never".to_owned()).key(&key));
        cx.after(HOUR, Self::of("Köln").remind("never".to_owned()).key(&key));
        cx.after(Duration::from_secs(2), cx.me().remind("timer of Rust".to_owned()));
        cx.ask(Self::DEPOT.with(key), HOUR, cx.me().routed("question of Rust".to_owned()));
    }

    #[on("cancel/{id}")]
    fn cancel_reminders(&self, cx: &mut Cx<Self>, key: String) {
        cx.cancel(cx.me().remind(String::new()).key(&key));
        cx.cancel(Self::of("Köln").remind(String::new()).key(&key));
    }

    fn remind(&self, cx: &mut Cx<Self>, text: String) {
        cx.publish(Self::REPORT, format!("Rust: {text}"));
    }

    #[then]
    fn routed(&self, cx: &mut Cx<Self>, route: Answer<String>, text: String) -> Result {
        cx.publish(Self::REPORT, format!("Rust: {text}, {}", route?));
        Ok(())
    }
}

/// Python asks it, and it asks Python for the price.
#[derive(Default, State)]
struct Stock {
    sold: u32,
}

#[function("shop/stock")]
impl Stock {
    const SCALE: Task<u32, u32> = Task::new("shop/scale", |count| Ok(count * 250));

    fn reserve(&mut self, cx: &mut Cx<Self>, count: u32) -> Result<Reply<String>> {
        if self.sold + count > 5 {
            return reject("sold out");
        }
        self.sold += count;
        let price = Call::<u32>::to("shop/prices", "all", "price").with(cx.id()).with(count);
        Ok(cx.ask_and_reply((price, Self::SCALE.with(count)), HOUR, cx.me().priced()))
    }

    #[then]
    fn priced(&self, (cents, grams): (Answer<u32>, Answer<u32>)) -> Result<String> {
        Ok(format!("{} cents, {} grams", cents?, grams?))
    }
}

#[derive(Default, State)]
struct Visit {
    #[stored("time")]
    seen: Option<Timestamp>,
    planned: Vec<(Timestamp, Option<u8>)>,
}

#[function("city/visit")]
impl Visit {
    #[on("in/{id}")]
    fn arrive(&mut self, cx: &mut Cx<Self>) {
        self.seen = Some(cx.now().timestamp());
    }
}

/// Stores only a table.
#[derive(Default, State)]
struct Gate {}

#[function("city/gate")]
impl Gate {
    const SEEN: PersistedTable<u8, bool> = PersistedTable::new("seen");
    const REPORT: Output<String> = Output::new("out/{id}");

    #[on("in/{id}")]
    fn badge(&self, cx: &mut Cx<Self>, number: u8) -> Result {
        Self::SEEN.set(cx, &number, true)?;
        if number == u8::MAX {
            cx.forget();
        }
        Ok(())
    }

    #[on_schedule(every = "1 s")]
    fn report(&self, cx: &mut Cx<Self>) -> Result {
        let seen = Self::SEEN.keys(cx)?;
        cx.publish(Self::REPORT, format!("{seen:?}"));
        Ok(())
    }
}

#[derive(Default, State)]
struct Desk {
    #[publish("out/{id}/guests")]
    guests: u32,
}

#[function("hotel/desk")]
impl Desk {
    const PRINTER: Task<(), String> = Task::new("hotel/printer", |()| Err("out of paper".into()));

    #[on_request]
    fn check_in(&mut self, guests: u32) -> Result<u32> {
        self.guests += guests;
        if self.guests > 3 { reject("the house is full") } else { Ok(self.guests) }
    }

    #[on_request]
    fn guests(&self) -> u32 {
        self.guests
    }

    #[on_request]
    fn dry_run(&self) -> String {
        format!("dry run: {}", std::env::var("FOGFUN_DRY_RUN").unwrap_or_default())
    }

    #[on_request]
    fn receipt(&self, cx: &mut Cx<Self>) -> Reply<String> {
        cx.ask_and_reply(Self::PRINTER, HOUR, cx.me().printed())
    }

    #[then]
    fn printed(&self, receipt: Answer<String>) -> Result<String> {
        Ok(receipt?)
    }
}

#[derive(Serialize, Deserialize)]
struct Step {
    litres: i64,
}

#[derive(Default, State)]
struct Pump {
    #[publish("out/{id}/litres")]
    litres: i64,
    inputs: u32,
}

#[function("plant/pump")]
impl Pump {
    const DEPOT: Service<String, String> = Service::post("plant/depot", "${DEPOT}");

    #[on("in/{id}")]
    fn reading(&mut self) {
        self.inputs += 1;
    }

    #[on("dose/{id}")]
    fn dose(&mut self) -> Result {
        if self.litres == 0 {
            return Err("the pump is dry".into());
        }
        self.litres -= 1;
        Ok(())
    }

    #[on_request]
    fn ping(&mut self) {
        self.inputs += 1;
    }

    #[on_message]
    fn other(&mut self) {
        self.inputs += 1;
    }

    fn refill(&mut self, litres: i64, note: Option<String>) -> Result<String> {
        self.litres += litres;
        if self.litres > 100 {
            return reject("it would overflow");
        }
        Ok(format!("{}{}", self.litres, note.unwrap_or_default()))
    }

    fn level(&self) -> i64 {
        self.litres
    }

    fn plan(&self, steps: Vec<Step>, start: Timestamp, is_urgent: bool) -> (i64, i64, bool) {
        (steps.into_iter().map(|step| step.litres).sum(), start.as_second(), is_urgent)
    }

    fn share(&mut self, parts: i64) {
        self.litres += 1;
        self.litres /= parts;
    }

    fn burst(&mut self) -> Result {
        self.litres += 1;
        Err("the pipe has burst".into())
    }

    fn lend(&mut self, cx: &mut Cx<Self>, other: String, litres: i64) -> Reply<String> {
        self.litres += 1;
        cx.ask_and_reply(Self::of(other).refill(litres, None), HOUR, cx.me().answered())
    }

    fn order(&mut self, cx: &mut Cx<Self>) -> Reply<String> {
        self.litres += 1;
        cx.ask_and_reply(Self::DEPOT.with("water".to_owned()), HOUR, cx.me().answered())
    }

    #[then]
    fn answered(&mut self, answer: Answer<String>) -> Result<String> {
        let text = answer.or_else(|failed| reject(failed.to_string()))?;
        self.litres += 10;
        Ok(text)
    }
}

#[derive(Default, State)]
struct Till {}

#[function("shop/till")]
impl Till {
    #[egress(batch = 50)]
    const BOOKS: Output<i64> = Output::to("shop/books", append);
    const PRICE: Service<i64, i64> = Service::to("shop/price", price_of);

    #[on_request]
    fn sell(&self, cx: &mut Cx<Self>, cents: i64) {
        cx.publish(Self::BOOKS, cents);
    }

    #[on_request]
    fn scan(&self, cx: &mut Cx<Self>, code: i64) {
        cx.ask(Self::PRICE.with(code), HOUR, cx.me().priced());
    }

    #[then]
    fn priced(&self, cx: &mut Cx<Self>, cents: Answer<i64>) -> Result {
        cx.publish(Self::BOOKS, cents?);
        Ok(())
    }
}

/// Notes its call among the sales, and blocks as `append` does.
fn price_of(code: Delivery<i64>) -> Result<i64> {
    let cents = 100 * code.value;
    append(vec![code])?;
    Ok(cents)
}

/// Appends the sales to a file in `FOLDER`, and then blocks while that folder has a file `hang`.
fn append(sales: Vec<Delivery<i64>>) -> Result {
    if sales.iter().any(|sale| sale.value < 0) {
        return reject("there are no refunds");
    }
    let folder = PathBuf::from(std::env::var("FOLDER").context("FOLDER")?);
    let mut file = std::fs::File::options().append(true).open(folder.join("sales.csv"))?;
    for Delivery { key, id, value, .. } in sales {
        file.write_all(format!("{key},{id},{value}\n").as_bytes())?;
    }

    while folder.join("hang").exists() {
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

#[derive(Default, State)]
struct Counter {
    count: i64,
    sum: f64,
}

#[function("bench/counter")]
impl Counter {
    const OUT: Output<i64> = Output::new("out/{id}");

    #[on("in/{id}")]
    fn reading(&mut self, cx: &mut Cx<Self>, celsius: f64) {
        self.count += 1;
        self.sum += celsius;
        cx.publish(Self::OUT, self.count);
    }
}

/// Passes each reading on to a second object, which does the work of `Counter`.
#[derive(Default, State)]
struct Relay {}

#[function("bench/relay")]
impl Relay {
    #[on("in/{id}")]
    fn reading(&self, cx: &mut Cx<Self>, celsius: f64) {
        cx.send(RelayedCounter::of(cx.id()).add(celsius));
    }
}

#[derive(Default, State)]
struct RelayedCounter {
    count: i64,
    sum: f64,
}

#[function("bench/counter")]
impl RelayedCounter {
    const OUT: Output<i64> = Output::new("out/{id}");

    fn add(&mut self, cx: &mut Cx<Self>, celsius: f64) {
        self.count += 1;
        self.sum += celsius;
        cx.publish(Self::OUT, self.count);
    }
}

/// Does the work of `Counter` as a handler.
fn count(context: &mut Context<'_>, celsius: f64) -> Result {
    const COUNT: PersistedValue<i64> = PersistedValue::new("count");
    const SUM: PersistedValue<f64> = PersistedValue::new("sum");
    const OUT: TypeName = TypeName::from_static("bench/out.id");
    let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
    SUM.update(context, |sum| sum.unwrap_or(0.0) + celsius)?;
    context.egress(&OUT, count)
}

/// The counterpart of the class in tests/trials/flink/home.py.
#[derive(Default, State)]
struct Sensor {
    #[publish("sensor/{id}/watches")]
    #[home_assistant]
    watches: u32,
}

#[function("home/sensor")]
impl Sensor {
    const SAY: Output<String> = Output::new("said/{id}");

    #[on("in/{id}/watch")]
    fn watch(&mut self, cx: &mut Cx<Self>, seconds: u64) {
        let peer = format!("{}-peer", cx.id());
        self.watches += 1;
        cx.after(Duration::from_secs(seconds), cx.me().ring("plain".to_owned()));
        cx.after(Duration::from_secs(seconds + 3), cx.me().ring("keyed".to_owned()).key("second"));
        cx.after(Duration::from_secs(seconds + 6), cx.me().ring("last".to_owned()).key("third"));
        cx.after(Duration::from_secs(seconds), Self::of(&peer).ring("peer".to_owned()));
        cx.publish(Self::SAY, "watching");
    }

    fn ring(&self, cx: &mut Cx<Self>, text: String) {
        cx.publish(Self::SAY, text);
    }

    #[on("in/{id}/calm")]
    fn calm(&self, cx: &mut Cx<Self>) {
        let peer = format!("{}-peer", cx.id());
        cx.cancel(cx.me().ring(String::new()));
        cx.cancel(cx.me().ring(String::new()).key("second"));
        cx.cancel(Self::of(&peer).ring(String::new()));
        cx.publish(Self::SAY, "calm");
    }

    #[on("in/{id}/retire")]
    fn retire(&mut self, cx: &mut Cx<Self>) {
        cx.publish(Self::SAY, "retired");
        cx.forget();
    }
}

/// The counterpart of tests/trials/endings/app.py.
#[derive(Default, State)]
struct Cart {
    session: u32,
    cents: f64,
}

#[derive(Serialize, Deserialize)]
struct CartStep {
    verb: String,
    number: u32,
}

#[function("home/cart")]
impl Cart {
    const BILL: Output<String> = Output::new("bill/{id}");
    const HOURS: Windows = Windows::tumbling("hours", HOUR);

    #[on("carts", id = "{/cart}")]
    fn step(&mut self, cx: &mut Cx<Self>, step: CartStep) -> Result {
        match step.verb.as_str() {
            "buy" => cx.ask(Price::of("list").of_amount(step.number.into()), HOUR, cx.me().priced()),
            "use" => Self::HOURS.add(cx, step.number.into())?,
            _ => {
                self.session = step.number;
                cx.forget();
            }
        }
        Ok(())
    }

    #[on_window(Self::HOURS)]
    fn hour(&self, cx: &mut Cx<Self>, hour: Window) {
        cx.ask(Price::of("list").of_amount(hour.value.sum), HOUR, cx.me().priced());
    }

    #[then]
    fn priced(&mut self, cents: Answer<f64>) -> Result {
        self.cents += cents?;
        Ok(())
    }

    #[on_forget]
    fn finish(&self, cx: &mut Cx<Self>) {
        cx.publish(Self::BILL, format!("{}: {}", self.session, self.cents));
    }
}

#[derive(Default, State)]
struct Price {}

#[function("home/price")]
impl Price {
    fn of_amount(&self, amount: f64) -> f64 {
        amount
    }
}

/// The counterpart of benches/python/histories_app.py.
#[derive(Default, State)]
struct Machine {
    recent: History<(f64, f64), 6_000>,
}

#[function("plant/machine")]
impl Machine {
    #[on("machine/{id}", qos = 1)]
    fn reading(&mut self, sample: (f64, f64)) -> Result {
        if self.recent.is_empty() {
            let items = std::env::var("ITEMS").map_err(|error| error.to_string())?;
            (0..items.parse()?).try_for_each(|_: usize| self.recent.push(sample))?;
        }
        self.recent.pop_front()?;
        self.recent.push(sample)
    }
}

/// The counterpart of the class in benches/python/lists.py.
#[derive(Default, State)]
struct Member {
    name: String,
    cents: i64,
    visits: u32,
    active: bool,
}

#[derive(Serialize, Deserialize)]
struct Debt {
    id: String,
    name: String,
    cents: i64,
}

#[function("club/member")]
impl Member {
    #[on("member/{id}", qos = 1)]
    fn charged(&mut self, cx: &mut Cx<Self>, cents: i64) {
        self.name = format!("Member {}", cx.id());
        self.cents = cents;
        self.visits += 1;
        self.active = true;
    }

    #[on_request]
    fn debts(&self, cx: &mut Cx<Self>) -> Reply<Found<Debt>> {
        let owing = Self::all(&["name", "cents"]).filter("active", "==", true).filter("cents", ">", 0);
        cx.ask_and_reply(owing.order_by("-cents").limit(50), HOUR, cx.me().found())
    }

    #[then]
    fn found(&self, debts: Answer<Found<Debt>>) -> Answer<Found<Debt>> {
        debts
    }
}
