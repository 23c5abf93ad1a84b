//! A stand-in for Flink's job, written after StateFun 3.3. It panics where that job would fail.
//!
//! It reads replies with its own code, so that it shares no mistake with the code that writes them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::remote::call::{AttemptFailureKind, CallOutcome};
use fogfun_core::remote::request::encode_request;
use fogfun_core::remote::server::BatchRequest;
use fogfun_core::remote::value::{WireAddress, WireValue};
use fogfun_core::state::value::{Envelope, StateValue};
use fogfun_core::value::protobuf::{Field, Reader};
use fogfun_core::value::topic_records::KafkaRecord;
use fogfun_core::value::{Address, TypeName, TypedValue};
use fogfun_flink::parcel::Parcel;
use fogfun_flink::serve::{EndpointState, NextRequestStep, OpenRequest};
use fogfun_flink::{DOOR, IngressEgressMode};
use fogfun_module::Application;

pub(super) struct Job {
    application: Arc<Application>,
    endpoint: EndpointState,
    /// The process with the remote functions; `None` while it is down.
    pub(super) far: Option<fogfun_core::fake::endpoint::Endpoint>,
    pub(super) now_ms: u64,
    /// The Unix time at which `now_ms` was 0.
    pub(super) wall_offset_ms: u64,
    /// How long each step of `serve` takes.
    pub(super) step_ms: u64,
    /// How long the process with the remote functions is down after a broken call, and until when.
    pub(super) restart_ms: u64,
    down_until_ms: u64,
    /// The path of its requests.
    pub(super) path: String,
    /// The topic for which its module has an egress of FogFun's.
    pub(super) own_topic: String,
    pub(super) state: State,
    checkpoint: State,
    /// The type of each state that a function has declared since the job started.
    declared: BTreeMap<(TypeName, String), String>,
    /// The topic, key and value of each record since the last checkpoint.
    pub(super) written: Vec<(String, String, Vec<u8>)>,
    /// The answers with status 503.
    pub(super) refusals: Vec<String>,
}

/// What a checkpoint has.
#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) offsets: [i64; 2],
    pub(super) values: BTreeMap<(Address, String), StateValue>,
    /// The due time, the token, the target and the message.
    pub(super) timers: Vec<(u64, String, Address, Envelope)>,
    pub(super) queue: VecDeque<(Address, Envelope)>,
}

impl Job {
    pub(super) fn new(application: Arc<Application>) -> Self {
        let endpoint = application.flink_endpoint().unwrap();
        let far = Some(super::far(&[]));
        let own_topic = application.deployment().unwrap().own_topic();
        Self {
            application,
            endpoint,
            far,
            now_ms: 0,
            // 2026-01-01T00:00:00Z.
            wall_offset_ms: 1_767_225_600_000,
            step_ms: 0,
            restart_ms: 0,
            down_until_ms: 0,
            path: String::new(),
            own_topic,
            state: State::default(),
            checkpoint: State::default(),
            declared: BTreeMap::new(),
            written: Vec::new(),
            refusals: Vec::new(),
        }
    }

    /// Takes a record of the node's topic.
    pub(super) fn read(&mut self, key: &str, value: &[u8]) {
        assert!(!key.is_empty());
        self.send(Address::new(DOOR, key).unwrap(), TypedValue::new(Parcel::TYPENAME, value));
    }

    pub(super) fn send(&mut self, target: Address, argument: TypedValue) {
        self.state.queue.push_back((target, Envelope::new(None, argument, None)));
    }

    /// Returns the records that the checkpoint commits.
    pub(super) fn commit(&mut self) -> Vec<(String, String, Vec<u8>)> {
        self.checkpoint = self.state.clone();
        std::mem::take(&mut self.written)
    }

    /// Starts again from the checkpoint, with a new `serve`. Returns the records that are aborted.
    pub(super) fn crash(&mut self) -> Vec<(String, String, Vec<u8>)> {
        let Self { endpoint, declared, .. } = Self::new(Arc::clone(&self.application));
        self.endpoint = endpoint;
        self.declared = declared;
        self.state = self.checkpoint.clone();
        std::mem::take(&mut self.written)
    }

    /// Delivers messages until none is left but those whose requests are refused.
    pub(super) fn run(&mut self) {
        let State { timers, queue, .. } = &mut self.state;
        timers.sort_by_key(|timer| timer.0);
        queue.extend(timers.extract_if(.., |timer| timer.0 <= self.now_ms).map(|timer| (timer.2, timer.3)));
        let mut refused = Vec::new();
        while let Some((target, _)) = self.state.queue.iter().find(|(target, _)| !refused.contains(target)) {
            let target = target.clone();
            let (batch, rest) = self.state.queue.drain(..).partition(|(other, _)| *other == target);
            self.state.queue = rest;
            if !self.call(&target, &batch) {
                self.state.queue.extend(batch);
                refused.push(target);
            }
        }
    }

    /// Returns whether `serve` has taken the batch.
    fn call(&mut self, target: &Address, batch: &VecDeque<(Address, Envelope)>) -> bool {
        let function_type = target.function_type();
        assert!(["test", "far", "fogfun"].contains(&function_type.namespace()), "{target} has no endpoint");
        let names = self.declared.keys().filter(|(of, _)| of == function_type).map(|(_, name)| name);
        let states =
            names.map(|name| (name.as_str(), self.state.values.get(&(target.clone(), name.clone()))));
        let body = encode_request(target, states, batch.iter().map(|(_, envelope)| envelope));
        let Some(reply) = self.exchange(&body) else { return false };
        if let Some(missing) = field(&reply, 101) {
            for spec in fields(missing.bytes().unwrap(), 1) {
                let name = text(spec, 1);
                let typename = text(spec, 3);
                assert!(typename.split('/').count() == 2 && !["batch", "request-state"].contains(&&*name));
                assert!(self.declared.insert((function_type.clone(), name), typename).is_none());
            }
            return self.call(target, batch);
        }
        self.apply(target, field(&reply, 100).unwrap().bytes().unwrap());
        true
    }

    fn exchange(&mut self, body: &[u8]) -> Option<Vec<u8>> {
        let mut exchange = OpenRequest::new(&self.endpoint, BatchRequest::decode(body).unwrap(), self.now_ms);
        let mut outcome = None;
        exchange.read_path(&self.path);
        exchange.set_wall_ms(self.wall_offset_ms + self.now_ms);
        loop {
            match exchange.advance(&mut self.endpoint, Instant::from_millis(self.now_ms), outcome.take()) {
                NextRequestStep::Call(call) if call.body.windows(4).any(|word| word == b"hang") => {
                    outcome = Some(CallOutcome::Failed {
                        failure: AttemptFailureKind::TimedOut,
                        text: "no answer".into(),
                    });
                }
                NextRequestStep::Call(call) => {
                    let down = CallOutcome::Failed {
                        failure: AttemptFailureKind::Unreachable,
                        text: "it is down".into(),
                    };
                    let far = if self.now_ms >= self.down_until_ms { self.far.as_mut() } else { None };
                    outcome = Some(far.map_or(down, |far| far.answer(&call.body)));
                    if let Some(CallOutcome::Failed { failure: AttemptFailureKind::Broken, .. }) = outcome {
                        self.down_until_ms = self.now_ms + self.restart_ms;
                    }
                }
                NextRequestStep::Wait(_) => self.now_ms += self.step_ms,
                NextRequestStep::Reply(reply) => return Some(reply),
                NextRequestStep::Unavailable(why) => {
                    self.refusals.push(why);
                    return None;
                }
            }
        }
    }

    fn apply(&mut self, own: &Address, result: &[u8]) {
        let from_own = |argument| Envelope::new(Some(own.clone()), argument, None);
        for message in fields(result, 2) {
            self.state.queue.push_back((address(message, 1), from_own(value(message, 2).to_typed_value())));
        }
        for delayed in fields(result, 3) {
            // All functions of an id share its tokens.
            let token =
                Some(text(delayed, 11)).filter(|it| !it.is_empty()).map(|it| format!("{} {it}", own.id()));
            let position = self.state.timers.iter().position(|timer| Some(&timer.1) == token.as_ref());
            if number(delayed, 10) == 1 {
                if let Some(position) = position {
                    self.state.timers.remove(position);
                }
                continue;
            }
            assert_eq!(position, None, "the token {token:?} is in use");
            let due_ms = self.now_ms + number(delayed, 1);
            let message = from_own(value(delayed, 3).to_typed_value());
            self.state.timers.push((due_ms, token.unwrap_or_default(), address(delayed, 2), message));
        }
        for egress in fields(result, 4) {
            let name = format!("{}/{}", text(egress, 1), text(egress, 2));
            let deployment = self.application.deployment().unwrap();
            let is_of_module = matches!(deployment.edge, IngressEgressMode::Kafka(_)) && name == "test/out";
            assert!(is_of_module || name == format!("fogfun/{}", self.own_topic), "{name} is no egress");
            let record = KafkaRecord::decode(value(egress, 3).value).unwrap();
            let key = String::from_utf8(record.key.to_vec()).unwrap();
            self.written.push((record.topic.to_owned(), key, record.value.to_vec()));
        }
        for mutation in fields(result, 1) {
            let name = text(mutation, 2);
            let value = value(mutation, 3).to_state_value(None);
            let declared = &self.declared[&(own.function_type().clone(), name.clone())];
            if number(mutation, 1) == 0 {
                self.state.values.remove(&(own.clone(), name));
            } else {
                assert_eq!(value.typename, *declared);
                self.state.values.insert((own.clone(), name), value);
            }
        }
    }
}

fn field(message: &[u8], number: u32) -> Option<Field<'_>> {
    Reader::new(message).map(Result::unwrap).find(|field| field.number == number)
}

fn fields(message: &[u8], number: u32) -> Vec<&[u8]> {
    let all = Reader::new(message).map(Result::unwrap).filter(|field| field.number == number);
    all.map(|field| field.bytes().unwrap()).collect()
}

fn text(message: &[u8], number: u32) -> String {
    field(message, number).map_or("", |field| field.text().unwrap()).to_owned()
}

fn number(message: &[u8], number: u32) -> u64 {
    field(message, number).map_or(0, |field| field.varint().unwrap())
}

fn address(message: &[u8], number: u32) -> Address {
    let mut address = WireAddress::default();
    address.merge(fields(message, number)[0]).unwrap();
    address.to_address().unwrap()
}

fn value(message: &[u8], number: u32) -> WireValue<'_> {
    let mut value = WireValue::default();
    fields(message, number).into_iter().for_each(|bytes| value.merge(bytes).unwrap());
    value
}
