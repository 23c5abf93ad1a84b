//! The counting application of the simulator's tests, and the checkers for its counts.
//!
//! For a record with id *i*, `sim/counter` *i* increments its count, publishes it on `out/i` and sends it to
//! a `sim/mirror` with another id. Every third time it also sends the mirror a delayed message. The mirror
//! counts and publishes on `mirror/…`. So each record touches two key groups, usually on two workers, and
//! produces up to three egress records whose order is checked.
//!
//! A counter sends its mirror 1, 2, 3 … without delay. Messages from one address to another must stay in
//! order, so the mirror fails on any other number, and the checker finds the unexpected dead letter.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::fake::endpoint::{self, Endpoint};
use fogfun_core::function::{Context, FunctionError, PersistedValue, StatefulFunction};
use fogfun_core::value::{Address, TypeName};
use fogfun_core::value::{TypedValue, Value};
use fogfun_module::{Application, Module, Specification};
use fogfun_mqtt::codec::Publish;
use fogfun_mqtt::record::MqttRecord;

use crate::client::message_id_of;

/// The application with its functions in this process.
pub fn counting(qos_in: u8, qos_out: u8) -> Arc<Application> {
    let (module, yaml) = module(qos_in, qos_out);
    linked(module, &yaml)
}

/// The application with a renamed ingress.
pub(super) fn counting_renamed(qos_in: u8, qos_out: u8) -> Arc<Application> {
    let (module, yaml) = module(qos_in, qos_out);
    linked(module, &yaml.replace("id: sim/in\n", "id: sim/renamed\n"))
}

/// The application with one session for its ingress and its egress.
pub(super) fn counting_in_one_session(qos_in: u8, qos_out: u8, is_remote: bool) -> Arc<Application> {
    let (module, yaml) = module(qos_in, qos_out);
    let yaml = yaml.replace("  address: mqtt://broker\n", "") + ONE_SESSION;
    if is_remote { linked(Module::new(), &(yaml + ENDPOINT)) } else { linked(module, &yaml) }
}

/// The application with remote functions, and the endpoint that serves them.
pub fn counting_remotely(qos_in: u8, qos_out: u8) -> (Arc<Application>, Endpoint) {
    remote(&(yaml(qos_in, qos_out) + ENDPOINT))
}

/// The application with its functions in a program. `stuck/{id}` leads to a second type of counter.
/// `more` has further keys of the endpoint, each in a line.
pub(super) fn counting_by_program(more: &str) -> (Arc<Application>, Endpoint) {
    let stuck = "  topics:\n    - {topic: 'stuck/{id}', qos: 2, format: text, targets: [sim/stuck]}\n";
    remote(&(yaml(2, 2).replace("  topics:\n", stuck) + PROGRAM + more))
}

fn remote(yaml: &str) -> (Arc<Application>, Endpoint) {
    let make = |name: &TypeName| -> Option<Box<dyn StatefulFunction>> {
        match name.as_str() {
            "sim/counter" | "sim/stuck" => Some(Box::new(CounterFunction::new())),
            "sim/mirror" => Some(Box::new(MirrorFunction::new())),
            _ => None,
        }
    };
    (linked(Module::new(), yaml), Endpoint::new(make, STATES.to_vec()))
}

/// Links one of the simulator's own applications, whose `module.yaml` is known to be valid.
pub(super) fn linked(module: Module, yaml: &str) -> Arc<Application> {
    let specification = Specification::parse("module.yaml", yaml, &|_| None);
    match specification.and_then(|specification| Application::link(module, specification)) {
        Ok(application) => Arc::new(application),
        Err(errors) => unreachable!("{errors}"),
    }
}

/// The application's functions and its `module.yaml`.
pub fn module(qos_in: u8, qos_out: u8) -> (Module, String) {
    let yaml = yaml(qos_in, qos_out);
    (
        Module::new()
            .function("sim/counter", CounterFunction::new)
            .function("sim/mirror", MirrorFunction::new),
        yaml,
    )
}

/// The `module.yaml`. With QoS 2 it has no `messageId`, because records must count once without it.
fn yaml(qos_in: u8, qos_out: u8) -> String {
    let yaml = MODULE.replace("QOS_IN", &qos_in.to_string()).replace("QOS_OUT", &qos_out.to_string());
    if qos_in == 2 { yaml.replace(MESSAGE_IDS, "") } else { yaml }
}

/// How many messages a mirror gets for `count` records: one each, and a delayed one for every third.
pub fn mirrored(count: i64) -> i64 {
    count + count / 3
}

/// The id of a counter's mirror.
pub fn mirror_of(id: &str) -> String {
    format!("m{id}")
}

/// Checks that every topic carried the counts 1, 2, 3 … up to its value in `expected`.
pub(crate) fn check_sequences(received: &[Publish], expected: &BTreeMap<String, i64>) -> Result<(), String> {
    let mut counts = BTreeMap::<String, i64>::new();
    for publish in received {
        let topic = String::from_utf8_lossy(&publish.topic).into_owned();
        let count = String::from_utf8_lossy(&publish.payload).parse::<i64>().unwrap_or(-1);
        let last = counts.entry(topic.clone()).or_default();
        if count != *last + 1 {
            return Err(format!("{topic}: {count} came after {last}"));
        }
        *last = count;
    }
    match expected.iter().find(|(topic, count)| counts.get(*topic).copied().unwrap_or(0) != **count) {
        Some((topic, expected)) => {
            let got = counts.get(topic).copied().unwrap_or(0);
            Err(format!("{topic}: {got} records came, {expected} should have"))
        }
        None => Ok(()),
    }
}

/// The topic below `in/` and the size of records that exceed the ingress's limit.
pub const OVERSIZED: (&str, usize) = ("oversized", 3_000);
/// A record with this payload always fails.
pub const FAILS: &str = "fails";
pub const PANICS: &str = "panics";
/// A payload that is not valid UTF-8.
pub const GARBAGE: &[u8] = &[0xff, 0xfe];
/// A record with this payload always fails; a remote function then closes the connection.
pub const CLOSES: &str = "closes";
pub const FAILS_ONCE: &str = "fails once";

/// Drops repeats by their message id, as a consumer of QoS 1 does.
pub fn without_repeats(received: &[Publish]) -> Vec<Publish> {
    let mut seen = BTreeSet::new();
    received
        .iter()
        .filter(|publish| message_id_of(publish).is_none_or(|id| seen.insert(id)))
        .cloned()
        .collect()
}

/// Records with these payloads count, and make the function publish to a topic that the broker rejects.
pub const MISNAMES: [&str; 2] = ["misnames", "misnames in a way that only the broker knows"];

struct CounterFunction {
    count: PersistedValue<i64>,
    /// Ids whose first message has failed once. A panic or crash clears the set, so the message fails again.
    failed: BTreeSet<String>,
}

impl CounterFunction {
    fn new() -> Self {
        Self { count: PersistedValue::new("count"), failed: BTreeSet::new() }
    }
}

impl StatefulFunction for CounterFunction {
    fn invoke(&mut self, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        let id = context.self_address().id().to_owned();
        match message.get::<String>()?.as_str() {
            FAILS => return Err(FunctionError::new("as asked")),
            CLOSES => return Err(FunctionError::new(endpoint::CLOSES)),
            endpoint::HANGS => return Err(FunctionError::new(endpoint::HANGS)),
            // `resume_unwind` skips the panic hook, which would print every panic.
            PANICS => std::panic::resume_unwind(Box::new("as asked")),
            FAILS_ONCE if !self.failed.remove(&id) => {
                self.failed.insert(id);
                return Err(FunctionError::new("as asked, once"));
            }
            text if text == MISNAMES[0] => publish(context, "out/\n".to_owned(), 0)?,
            text if text == MISNAMES[1] => publish(context, "unbearable/x".to_owned(), 0)?,
            _ => {}
        }
        let count = self.count.get_or_default(context)? + 1;
        self.count.set(context, count)?;
        let id = context.self_address().id();
        publish(context, format!("out/{id}"), count)?;
        if context.caller().is_some() {
            // The record came over HTTP.
            context.reply(count)?;
        }
        let mirror = Address::new(MIRROR, &mirror_of(id))?;
        if count % 3 == 0 {
            context.send_after(Duration::from_millis(20), mirror.clone(), DELAYED)?;
        }
        context.send(mirror, count)
    }
}

struct MirrorFunction {
    count: PersistedValue<i64>,
    /// The last number that the counter sent.
    last: PersistedValue<i64>,
}

impl MirrorFunction {
    fn new() -> Self {
        Self { count: PersistedValue::new("count"), last: PersistedValue::new("last") }
    }
}

impl StatefulFunction for MirrorFunction {
    fn invoke(&mut self, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        let sent: i64 = message.get()?;
        if sent != DELAYED {
            let last = self.last.get_or_default(context)?;
            if sent != last + 1 {
                return Err(FunctionError::new(format!(
                    "{sent} came after {last}: messages are not in order"
                )));
            }
            self.last.set(context, sent)?;
        }
        let count = self.count.get_or_default(context)? + 1;
        self.count.set(context, count)?;
        let id = context.self_address().id();
        publish(context, format!("mirror/{id}"), count)
    }
}

fn publish(context: &mut Context<'_>, topic: String, count: i64) -> Result<(), FunctionError> {
    context.egress(&OUT, MqttRecord::new(topic, count.to_string()))
}

/// The value of a delayed message to a mirror. Delayed messages have no guaranteed order.
const DELAYED: i64 = -1;
const MIRROR: TypeName = TypeName::from_static("sim/mirror");
const OUT: TypeName = TypeName::from_static("sim/out");

const STATES: [(&str, &str); 2] = [("count", i64::TYPENAME), ("last", i64::TYPENAME)];
pub(super) const ENDPOINT: &str = r"
---
kind: io.statefun.endpoints.v2/http
spec:
  functions: sim/*
  urlPathTemplate: http://endpoint/{function.name}
  transport:
    type: io.statefun.transports.v1/async
    call: 2s
    pool_size: 3
    payload_max_bytes: 4096
  batch: {invocations: 5}
  retry: {attempts: 12, backoff: 1ms, backoffMax: 50ms}
";

const PROGRAM: &str = r"
---
kind: io.statefun.endpoints.v2/http
spec:
  functions: sim/*
  program: functions
  transport: {call: 2s, payload_max_bytes: 4096}
  batch: {invocations: 5}
";

const MESSAGE_IDS: &str = "      messageId: {property: n, scope: {capture: id}, remembered: 64}\n";
const ONE_SESSION: &str = r"
---
kind: fogfun.mqtt.v1/broker
spec: {address: 'mqtt://broker', oneSession: true}
";

const MODULE: &str = r"
kind: fogfun.mqtt.v1/ingress
spec:
  id: sim/in
  address: mqtt://broker
  packetBytesMax: 1024
  topics:
    - topic: in/{id}
      qos: QOS_IN
      format: text
      id: {capture: id}
      messageId: {property: n, scope: {capture: id}, remembered: 64}
      targets: [sim/counter]
---
kind: fogfun.mqtt.v1/egress
spec:
  id: sim/out
  address: mqtt://broker
  qos: QOS_OUT
---
kind: fogfun.http.v1/ingress
spec: {id: sim/posts, port: 8090}
";
