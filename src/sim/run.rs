//! Tests an application's module in the simulator, under injected faults.
//!
//! ```text
//! Run::new(module, yaml)? ─ publish, wait ─ expect, expect_state, check ─ seeds(0..100)?
//! ```
//!
//! For each seed, a board runs the module with a simulated broker, disk, clock and network. The seed draws
//! the faults ([`swarm`](super::swarm)): crashes, lost connections, a full disk and others. The faults stop
//! when all records are published. All expectations must then become true within virtual minutes, and stay
//! true. A run also fails if a record or acknowledgement leaves before its sync, an address is invoked
//! concurrently, memory exceeds its bound, or there is a dead letter that the test does not allow.
//!
//! A seed determines its run, so a failure names the seed, and [`seed`](Run::seed) repeats it. The failure
//! also shows the last records, calls, results and faults.

mod outcome;
mod transcript;

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::connector::ConnectorConfig as _;
use fogfun_core::fake::endpoint::Endpoint;
use fogfun_core::function::{TableKey, panic_text};
use fogfun_core::value::Value;
use fogfun_module::{Application, LoadErrors, Module, Specification};
use fogfun_mqtt::codec::Publish;
use fogfun_mqtt::config::Qos;
pub use outcome::Outcome;
use transcript::Transcript;

use super::client::Client;
use super::device::{Device, DeviceBehaviour};
use super::simulation::planted_mistakes::PlantedMistake;
use super::simulation::{RecentEvents, Simulation, SimulationPlan};
use super::swarm::{self, Trouble};
use super::web_server::Service;

type Check = Box<dyn Fn(&mut Outcome<'_>) -> Result<(), String>>;

/// A simulated test: a module, the records to publish to it, and the expected results.
///
/// ```
/// # mod fogfun {
/// #     pub use {fogfun_core::*, fogfun_module::Module, fogfun_mqtt::record::MqttRecord};
/// #     pub mod testing { pub use fogfun_sim::Run; }
/// # }
/// use fogfun::testing::Run;
/// use fogfun::{Context, Module, MqttRecord, PersistedValue, TypeName, TypedValue};
///
/// const COUNT: PersistedValue<i64> = PersistedValue::new("count");
/// const YAML: &str = r"
/// kind: fogfun.mqtt.v1/ingress
/// spec:
///   id: example/in
///   address: mqtt://broker
///   topics: [{topic: 'in/{id}', qos: 2, format: text, targets: [example/counter]}]
/// ---
/// kind: fogfun.mqtt.v1/egress
/// spec: {id: example/out, address: mqtt://broker, qos: 2}
/// ";
///
/// let counter = |context: &mut Context<'_>, _message: &TypedValue| {
///     let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
///     let topic = format!("out/{}", context.self_address().id());
///     context.egress(&TypeName::from_static("example/out"), MqttRecord::new(topic, count.to_string()))
/// };
/// Run::new(Module::new().function("example/counter", move || counter), YAML)?
///     .publish("in/a", "tick")
///     .publish("in/a", "tick")
///     .expect("out/a", ["1", "2"])
///     .expect_state("example/counter", "a", "count", 2_i64)
///     .seeds(0..10)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Run {
    application: Arc<Application>,
    steps: Vec<Step>,
    checks: Vec<Check>,
    services: Vec<(String, Service)>,
    allows_dead_letters: bool,
    without: BTreeSet<Trouble>,
    mistake: PlantedMistake,
    transcript: Transcript,
}

enum Step {
    Publish { topic: String, payload: Vec<u8>, qos: Qos },
    Wait(std::time::Duration),
}

impl Run {
    /// Creates a run of this module. Endpoints are not available: bind their functions in the module instead.
    /// Environment variables in `module.yaml` take their defaults, and every broker is the simulated one.
    /// A record goes to the listener if an ingress there takes its topic, and results are heard at both. For
    /// an `App` without a `module.yaml`, the text is empty.
    ///
    /// # Errors
    /// Returns the errors that `fogfun check` would report.
    pub fn new(module: Module, yaml: &str) -> Result<Self, LoadErrors> {
        let specification = Specification::parse("module.yaml", &module.with_wiring(yaml), &|_| None)?;
        let transcript = Transcript::default();
        let observer = transcript.clone();
        let module = module.map_functions(move |function| observer.observe(function));
        let application = Arc::new(Application::link(module, specification)?);
        Ok(Self {
            application,
            steps: Vec::new(),
            checks: Vec::new(),
            services: Vec::new(),
            allows_dead_letters: false,
            without: BTreeSet::new(),
            mistake: PlantedMistake::None,
            transcript,
        })
    }

    /// Publishes a record with QoS 2, up to 20 ms of virtual time after the one before.
    #[must_use]
    pub fn publish(self, topic: &str, payload: impl Into<Vec<u8>>) -> Self {
        self.publish_with(topic, payload, Qos::ExactlyOnce)
    }

    /// Publishes a record with the given QoS. With QoS 1 it may arrive twice, with QoS 0 it may be lost.
    #[must_use]
    pub fn publish_with(mut self, topic: &str, payload: impl Into<Vec<u8>>, qos: Qos) -> Self {
        self.steps.push(Step::Publish { topic: topic.to_owned(), payload: payload.into(), qos });
        self
    }

    /// Lets virtual time pass before the next record, in which timers and schedules fire. The node pings its
    /// broker all the while, so use few seeds with a wait of weeks. A wait of over ten years fails the run.
    #[must_use]
    pub fn wait(mut self, time: std::time::Duration) -> Self {
        self.steps.push(Step::Wait(time));
        self
    }

    /// Plays the web service at the URLs that begin with `url`. `service` gets the URL and the body of each
    /// request, and returns the status and the body. A repeat with the same `Idempotency-Key` gets the first
    /// answer again. Faults still delay and lose requests, so a question may time out.
    #[must_use]
    pub fn answer(mut self, url: &str, service: impl Fn(&str, &str) -> (u16, String) + 'static) -> Self {
        self.services.push((url.to_owned(), Rc::new(service)));
        self
    }

    /// Expects exactly these records on a topic, in this order. Duplicates that QoS 1 allows are first
    /// removed by message id.
    #[must_use]
    pub fn expect<T: Into<Vec<u8>>>(self, topic: &str, payloads: impl IntoIterator<Item = T>) -> Self {
        let topic = topic.to_owned();
        let expected: Vec<Vec<u8>> = payloads.into_iter().map(Into::into).collect();
        self.check(move |outcome| {
            let came = outcome.records(&topic);
            if came == expected {
                return Ok(());
            }
            let texts = |records: &[Vec<u8>]| -> Vec<String> {
                records.iter().map(|record| String::from_utf8_lossy(record).into_owned()).collect()
            };
            Err(format!("{topic}: {:?} came, not {:?}", texts(&came), texts(&expected)))
        })
    }

    /// Expects exactly these [requests](Outcome::requests) of HTTP egresses at a URL, in this order.
    #[must_use]
    pub fn expect_requests<T: Into<String>>(self, url: &str, bodies: impl IntoIterator<Item = T>) -> Self {
        let url = url.to_owned();
        let expected: Vec<String> = bodies.into_iter().map(Into::into).collect();
        self.check(move |outcome| match outcome.requests(&url) {
            came if came == expected => Ok(()),
            came => Err(format!("{url}: {came:?} came, not {expected:?}")),
        })
    }

    /// Expects a [`PersistedValue`](fogfun_core::PersistedValue) of one address to equal `expected`.
    #[must_use]
    pub fn expect_state<T>(self, function_type: &str, id: &str, name: &str, expected: T) -> Self
    where
        T: Value + PartialEq + fmt::Debug + 'static,
    {
        let state = [function_type, id, name].map(str::to_owned);
        self.check(move |outcome| outcome.compare_state(&state, &expected))
    }

    /// Expects a [`PersistedTable`](fogfun_core::PersistedTable) of one address to have exactly these
    /// entries, in the order of their keys.
    #[must_use]
    pub fn expect_table<K, V>(
        self,
        function_type: &str,
        id: &str,
        name: &str,
        entries: impl IntoIterator<Item = (K, V)>,
    ) -> Self
    where
        K: TableKey + PartialEq + fmt::Debug + 'static,
        V: Value + PartialEq + fmt::Debug + 'static,
    {
        let [function_type, id, name] = [function_type, id, name].map(str::to_owned);
        let expected: Vec<(K, V)> = entries.into_iter().collect();
        self.check(move |outcome| {
            let found = outcome.table::<K, V>(&function_type, &id, &name)?;
            if found == expected {
                return Ok(());
            }
            Err(format!("{function_type} {id} {name} is {found:?}, not {expected:?}"))
        })
    }

    /// Expects `check` to return `Ok`. The run calls it repeatedly, until it succeeds twice in a row.
    #[must_use]
    pub fn check(mut self, check: impl Fn(&mut Outcome<'_>) -> Result<(), String> + 'static) -> Self {
        self.checks.push(Box::new(check));
        self
    }

    /// Allows dead letters. By default, any dead letter fails the run.
    #[must_use]
    pub fn allow_dead_letters(mut self) -> Self {
        self.allows_dead_letters = true;
        self
    }

    /// Disables a kind of fault.
    #[must_use]
    pub fn without(mut self, trouble: Trouble) -> Self {
        self.without.insert(trouble);
        self
    }

    /// Disables all faults, to see whether the run also fails without them.
    #[must_use]
    pub fn calm(mut self) -> Self {
        self.without.extend(Trouble::ALL);
        self
    }

    /// Plants a mistake between the state machines, to test that the run detects it.
    #[cfg(test)]
    fn plant(mut self, mistake: PlantedMistake) -> Self {
        self.mistake = mistake;
        self
    }

    /// Runs one seed.
    ///
    /// # Errors
    /// Returns the failed expectation, and the last records, calls, results and faults.
    pub fn seed(&self, seed: u64) -> Result<(), RunFailure> {
        let attempt = |recorder: Option<RecentEvents>| {
            catch_unwind(AssertUnwindSafe(|| self.run(seed, recorder)))
                .unwrap_or_else(|panic| Err(format!("the run panicked: {}", panic_text(&*panic))))
        };
        let Err(reason) = attempt(None) else {
            return Ok(());
        };
        let transcript = self.transcript.clone();
        let recorder = RecentEvents::for_remarks(move |now, fault| {
            transcript.add(|| format!("--- at {}: {fault}", seconds(now)));
        });
        self.transcript.start();
        let again = attempt(Some(recorder));
        let reason = if again.is_ok() { format!("{reason} (but not when repeated)") } else { reason };
        Err(RunFailure { seed, reason, events: self.transcript.finish() })
    }

    /// Runs a range of seeds. Each takes a few milliseconds.
    ///
    /// # Errors
    /// Returns the failure of the first seed that fails.
    pub fn seeds(&self, seeds: Range<u64>) -> Result<(), RunFailure> {
        seeds.into_iter().try_for_each(|seed| self.seed(seed))
    }

    fn run(&self, seed: u64, recorder: Option<RecentEvents>) -> Result<(), String> {
        let mut subscriber = Client::connect("fogfun-sim-subscriber");
        subscriber.subscribe("#");
        let clients = vec![Client::connect("fogfun-sim-publisher"), subscriber];
        let simulation = Simulation::new(self.plan(seed), Arc::clone(&self.application), clients);
        let mut simulation = simulation.with_endpoint(Endpoint::new(|_| None, Vec::new()));
        simulation.set_recorder(recorder);
        simulation.web_server().services = self.services.clone();
        if self.application.listener.is_some() {
            simulation.add_device(Device::new("fogfun-sim-publisher", DeviceBehaviour::GOOD));
            let subscriber = Device::new("fogfun-sim-subscriber", DeviceBehaviour::GOOD);
            simulation.add_device(subscriber.subscribing("#", Qos::ExactlyOnce));
        }
        if !simulation.run_until_subscribed() {
            return Err("the ingress never subscribes".to_owned());
        }
        let mut random = fastrand::Rng::with_seed(seed ^ 0x0f06);
        let mut noted = TranscribedCounts::default();
        for step in &self.steps {
            let pause = match step {
                Step::Publish { topic, payload, qos } => {
                    let now = simulation.now();
                    self.transcript.add(|| {
                        format!("record   {topic} {} at {}", transcript::payload(payload), seconds(now))
                    });
                    if self.application.at_listener.iter().any(|it| it.pattern_of(topic).is_some()) {
                        simulation.device(PUBLISHER).publish(topic, payload.clone(), *qos);
                    } else {
                        simulation.client(PUBLISHER).publish(topic, payload, *qos, Vec::new());
                    }
                    Duration::from_micros(random.u64(0..PAUSE_US_MAX))
                }
                Step::Wait(time) => {
                    let micros = u64::try_from(time.as_micros()).ok().filter(|micros| *micros <= WAIT_US_MAX);
                    Duration::from_micros(micros.ok_or("a run waits for ten years at most")?)
                }
            };
            simulation.run_until(simulation.now() + pause);
            self.note_results(&mut simulation, &mut noted);
        }
        simulation.heal();
        let settled = self.settle(&mut simulation);
        self.note_results(&mut simulation, &mut noted);
        settled
    }

    /// Writes the results that have arrived since the last call into the transcript.
    fn note_results(&self, simulation: &mut Simulation, noted: &mut TranscribedCounts) {
        let note = |received: &[Publish], count: &mut usize| {
            for result in received.iter().skip(*count) {
                let topic = transcript::payload(&result.topic);
                self.transcript.add(|| format!("result   {topic} {}", transcript::payload(&result.payload)));
            }
            *count = received.len();
        };
        note(simulation.client(SUBSCRIBER).received(), &mut noted.at_broker);
        if let Some(device) = simulation.devices().nth(SUBSCRIBER) {
            note(device.received(), &mut noted.at_listener);
        }
    }

    fn plan(&self, seed: u64) -> SimulationPlan {
        let mut plan = swarm::plan(seed, &self.without);
        // Tiny limits must not restrict the effects that an application's invocation may have.
        plan.limits.memory_bytes = plan.limits.memory_bytes.max(MEMORY_BYTES_MIN);
        plan.limits.sizes.effects_bytes = MEMORY_BYTES_MIN / 4;
        plan.mistake = self.mistake;
        plan
    }

    /// Waits until all expectations hold in two consecutive checks.
    fn settle(&self, simulation: &mut Simulation) -> Result<(), String> {
        let mut held = 0;
        let mut checked = Ok(());
        for _ in 0..CHECKS_MAX {
            simulation.run_until(simulation.now() + BETWEEN_CHECKS);
            checked = self.judge(&mut Outcome { simulation });
            held = if checked.is_ok() { held + 1 } else { 0 };
            if held == 2 {
                break;
            }
        }
        simulation.violations().into_iter().next().map_or(checked, Err)
    }

    fn judge(&self, outcome: &mut Outcome<'_>) -> Result<(), String> {
        if !self.allows_dead_letters
            && let Some(letter) = outcome.dead_letters().first()
        {
            return Err(format!("a dead letter: {letter}"));
        }
        self.checks.iter().try_for_each(|check| check(outcome))
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Run")
            .field("application", &self.application)
            .field("steps", &self.steps.len())
            .field("checks", &self.checks.len())
            .field("without", &self.without)
            .finish_non_exhaustive()
    }
}

/// How many of the subscribers' records the transcript has.
#[derive(Default)]
struct TranscribedCounts {
    at_broker: usize,
    at_listener: usize,
}

fn seconds(time: Instant) -> String {
    format!("{}.{:03} s", time.as_secs(), time.as_millis() % 1_000)
}

/// A failed run. Running its seed again reproduces the failure.
#[derive(Clone, thiserror::Error)]
#[error("seed {seed}: {reason}\nrepeat it alone with `.seed({seed})`; what happened last:\n{}", events.join("\n"))]
pub struct RunFailure {
    /// The seed.
    pub seed: u64,
    /// The expectation or invariant that failed.
    pub reason: String,
    /// The last records, calls, results and faults, the oldest first. A call that a crash has undone is among
    /// them, and appears again after the restart.
    pub events: Vec<String>,
}

/// Formats like `Display`, because a test prints its error with `Debug`.
impl fmt::Debug for RunFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

const PUBLISHER: usize = 0;
const SUBSCRIBER: usize = 1;
/// The longest pause after a record, in microseconds.
const PAUSE_US_MAX: u64 = 20_000;
/// The longest wait between records: ten years.
const WAIT_US_MAX: u64 = 3_653 * 24 * 3600 * 1_000_000;
/// How often the run checks its expectations after the last fault before it fails.
const CHECKS_MAX: u32 = 60;
const BETWEEN_CHECKS: Duration = Duration::from_secs(5);
/// The minimum memory of a worker. One invocation's effects may take a quarter of it.
const MEMORY_BYTES_MIN: usize = 1024 * 1024;

#[cfg(test)]
mod tests {
    use fogfun_core::function::{Context, FunctionError, PersistedTable, PersistedValue};
    use fogfun_core::value::{TypeName, TypedValue};

    use super::*;
    use crate::counting;

    const BILL: TypeName = TypeName::from_static("test/bill");
    const DAY: std::time::Duration = std::time::Duration::from_secs(24 * 3_600);

    /// Notes each reading under the number of days since the first.
    fn bill(context: &mut Context<'_>, used: f64) -> Result<(), FunctionError> {
        if used < 0.0 {
            return Err(FunctionError::terminal("nothing is negative"));
        }
        let now_ms = context.now_ms();
        let first_ms = PersistedValue::new("first").update(context, |first| first.unwrap_or(now_ms))?;
        let day = (now_ms - first_ms + 60_000) / (1_000 * DAY.as_secs());
        PersistedTable::<String, f64>::new("days").set(context, &day.to_string(), used)?;
        context.egress(&TypeName::from_static("test/out"), used)
    }

    fn bills() -> Run {
        let yaml = "
kind: fogfun.mqtt.v1/ingress
spec: {id: test/in, address: mqtt://broker, topics: [{topic: 'used/{id}', format: number, targets: [test/bill]}]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: test/out, address: mqtt://broker, topic: 'out/{caller.id}', format: number}
";
        Run::new(Module::new().bind(BILL, bill), yaml).unwrap()
    }

    fn counters() -> Run {
        counters_at(2, ["mqtt://broker"; 2])
    }

    fn counters_at(qos_out: u8, addresses: [&str; 2]) -> Run {
        let (module, yaml) = counting::module(2, qos_out);
        let yaml = yaml.replace("mqtt://broker", "ADDRESS");
        let yaml = addresses.iter().fold(yaml, |yaml, address| yaml.replacen("ADDRESS", address, 1));
        // Records carry no message id here.
        let yaml: String = yaml
            .lines()
            .filter(|line| !line.contains("messageId"))
            .map(|line| line.to_owned() + "\n")
            .collect();
        let records = (0..30).map(|number| format!("in/{}", number % 3));
        let run = Run::new(module, &yaml).unwrap();
        let run = records.fold(run, |run, topic| run.publish(&topic, "counts"));
        let counts: Vec<String> = (1..=10).map(|count| count.to_string()).collect();
        run.expect("out/0", counts.clone()).expect("out/2", counts).expect_state(
            "sim/counter",
            "1",
            "count",
            10_i64,
        )
    }

    #[test]
    fn a_module_counts_exactly_once_whatever_fails() {
        counters().seeds(0..20).unwrap();
    }

    #[test]
    fn a_module_counts_exactly_once_at_the_listener_and_beside_a_broker() {
        counters_at(2, ["listener"; 2]).seeds(0..20).unwrap();
        counters_at(1, ["mqtt://broker", "listener"]).seeds(0..10).unwrap();
        counters_at(2, ["listener", "mqtt://broker"]).seeds(0..10).unwrap();
    }

    #[test]
    fn a_module_sends_each_request_once_whatever_fails() {
        let yaml = "
kind: fogfun.mqtt.v1/ingress
spec: {id: test/in, address: mqtt://broker, topics: [{topic: 'used/{id}', format: number, targets: [test/bill]}]}
---
kind: fogfun.http.v1/egress
spec: {id: test/out, url: 'https://bills.example/{file:key}/{caller.id}', format: number}
";
        let run = Run::new(Module::new().bind(BILL, bill), yaml).unwrap();
        let run = run.publish("used/ann", "2").publish("used/ann", "2").publish("used/ann", "3");
        run.expect_requests("https://bills.example/secret/ann", ["2", "2", "3"]).seeds(0..20).unwrap();
    }

    #[test]
    fn a_module_with_an_output_to_a_function_runs_without_calling_it() {
        let yaml = "
kind: fogfun.mqtt.v1/ingress
spec: {id: test/in, address: mqtt://broker, topics: [{topic: 'used/{id}', format: number, targets: [test/bill]}]}
---
kind: fogfun.http.v1/egress
spec: {id: test/out, function: test/out}
";
        let write = |_: &TypedValue| -> Result<TypedValue, FunctionError> { panic!("it was called") };
        let run = Run::new(Module::new().bind(BILL, bill).operation("test/out", write), yaml).unwrap();
        let run = run.publish("used/ann", "2").publish("used/ann", "2").check(|outcome| {
            let rows = outcome.simulation.database().rows("test/out");
            if rows.len() == 2 { Ok(()) } else { Err(format!("the rows are {rows:?}")) }
        });
        run.seeds(0..5).unwrap();
    }

    #[test]
    fn what_is_not_as_expected_names_its_seed() {
        let failure = counters().expect("out/1", ["1"]).calm().seed(3).unwrap_err();
        assert_eq!(failure.seed, 3);
        let text = failure.to_string();
        assert!(text.contains("out/1") && text.contains(".seed(3)") && !failure.events.is_empty(), "{text}");
    }

    #[test]
    fn a_failure_shows_records_calls_and_results() {
        let failure =
            bills().publish("used/ann", "2").expect("out/ann", ["none"]).calm().seed(1).unwrap_err();
        let text = failure.events.join("\n");
        for part in [
            "record   used/ann 2 at ",
            "call     test/bill/ann with 2",
            "sets days[0] to 2",
            "result   out/ann 2",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn a_state_of_another_type_is_named_as_such() {
        let failure = counters().expect_state("sim/counter", "1", "count", 10).calm().seed(1).unwrap_err();
        let reason = "sim/counter 1 count is of the type `io.statefun.types/long`, but the expected 10 is Rust's `i32`";
        assert_eq!(failure.reason, reason);
    }

    #[test]
    fn a_wait_may_be_longer_than_a_day_and_tables_can_be_read() {
        let run = bills().publish("used/ann", "2").wait(2 * DAY).publish("used/ann", "3").calm();
        let run = run.expect_table(&BILL, "ann", "days", [("0".to_owned(), 2.0), ("2".to_owned(), 3.0)]);
        run.seed(1).unwrap();
        let failure = bills().wait(std::time::Duration::MAX).calm().seed(1).unwrap_err();
        assert_eq!(failure.reason, "a run waits for ten years at most");
    }

    #[test]
    fn a_terminal_error_is_a_dead_letter_after_one_call() {
        let failure = bills().publish("used/ann", "-1").calm().seed(1).unwrap_err();
        assert_eq!(failure.reason, "a dead letter: test/bill ann: nothing is negative");
        assert_eq!(failure.events.iter().filter(|event| event.starts_with("call")).count(), 1);
    }

    #[test]
    fn an_unexpected_dead_letter_is_a_failure() {
        let run = || counters().publish("in/5", counting::FAILS).calm();
        let failure = run().seed(1).unwrap_err();
        assert!(failure.reason.starts_with("a dead letter: sim/counter 5"), "{failure}");
        run().allow_dead_letters().seed(1).unwrap();
    }

    #[test]
    fn a_planted_mistake_is_found() {
        let run = counters().plant(PlantedMistake::AnswersBeforeSync);
        let failure = run.seeds(0..50).unwrap_err();
        assert!(failure.reason.contains("before"), "{failure}");
    }
}
