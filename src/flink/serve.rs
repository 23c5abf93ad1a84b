//! The application's functions as an endpoint for Flink. It stores nothing, so any number may run.
//!
//! ```text
//! ToFunction ─▶ door       passes each parcel of the node to its address
//!            ─▶ embedded   invokes a Rust function
//!            ─▶ remote     calls a program or a URL                    ─▶ answer ─▶ FromFunction
//! ```
//! Invariants:
//! - A reply contains nothing that would make Flink's job fail: every effect has passed a `Context`, as on a
//!   node.
//! - A message that keeps failing becomes a dead letter, and its batch goes on.
//! - Only an endpoint that is down, or a function that fails for every id, makes Flink repeat a request.
//!
//! The HTTP server makes an `OpenRequest` for each request, and does what its `advance` asks for.

use std::sync::{Arc, Weak};

use embassy_time::{Duration, Instant};
use fogfun_core::admin::reasons::NAMESPACE_NOT_IN_FLINK;
use fogfun_core::admin::{AlarmKind, EventText};
use fogfun_core::compute::helper::{FunctionSource, HelperFunctions};
use fogfun_core::remote::call::{CallOutcome, EndpointIndex};
use fogfun_core::remote::server::BatchRequest;
use fogfun_core::value::{Address, TypeName};

use super::files::{JOB, NAMESPACES};
use super::{DOOR, FlinkApplication, is_name};

mod answer;
mod batch;
mod door;
mod embedded;
mod remote;
mod state;
mod timers;

use batch::Batch;
pub use batch::NextRequestStep;
use state::AddressState;

/// What `fogfun serve` needs to know about the application's functions.
pub trait ServedFunctions: FunctionSource {
    /// The endpoint of a function that is not written in Rust.
    fn endpoint_of(&self, function_type: &TypeName) -> Option<EndpointIndex>;
}

/// The state of `fogfun serve` that all of Flink's requests share. It holds no durable data, so a restart may
/// discard it.
pub struct EndpointState {
    functions: Arc<dyn ServedFunctions>,
    deployment: Arc<FlinkApplication>,
    helper: HelperFunctions,
    remotes: remote::KnownRemoteFunctions,
    /// The time, address and reason of a request that was refused with 503. Cleared when a request for that
    /// address succeeds.
    refused: Option<(Instant, Address, String)>,
    /// The start time and target of each request from Flink that has called a remote function, oldest first.
    /// An entry is dead once its request is answered.
    waiting: Vec<Weak<(Instant, Address)>>,
    /// The events that the HTTP server must log, each with its alarm kind.
    pub events: Vec<(AlarmKind, EventText)>,
}

impl EndpointState {
    pub fn new(functions: Arc<dyn ServedFunctions>, deployment: FlinkApplication) -> Self {
        Self {
            functions,
            deployment: Arc::new(deployment),
            helper: HelperFunctions::default(),
            remotes: remote::KnownRemoteFunctions::default(),
            refused: None,
            waiting: Vec::new(),
            events: Vec::new(),
        }
    }

    /// Describes a request from Flink that is slow or was recently refused, if any. The node gets this text
    /// with the answer to its next hello (test record).
    pub fn trouble(&mut self, now: Instant) -> Option<String> {
        let oldest =
            self.waiting.iter().find_map(Weak::upgrade).filter(|oldest| now >= oldest.0 + SLOW_AFTER);
        if let Some((since, address)) = oldest.as_deref() {
            let text = format!("{address} has not answered for {} s", (now - *since).as_secs());
            self.events
                .push((AlarmKind::EndpointFailing, EventText::new(address.function_type().as_str(), &text)));
            return Some(text);
        }
        self.refused.take_if(|(at, ..)| now >= *at + TROUBLE_TIME);
        self.refused.as_ref().map(|(_, address, why)| format!("{address}: {why}"))
    }

    /// Records the outcome of a request from Flink. Keeps the first address that was refused with 503,
    /// because later refusals may only be a consequence of the first.
    fn note(&mut self, now: Instant, address: &Address, next: &NextRequestStep) {
        match next {
            NextRequestStep::Reply(_) => _ = self.refused.take_if(|refused| refused.1 == *address),
            NextRequestStep::Unavailable(why) => {
                self.events.push((AlarmKind::EndpointFailing, EventText::from_address(address, why)));
                if self.refused.as_ref().is_none_or(|refused| refused.1 == *address) {
                    let why = &why[..why.floor_char_boundary(TROUBLE_BYTES_MAX)];
                    self.refused = Some((now, address.clone(), why.to_owned()));
                }
            }
            NextRequestStep::Call(_) | NextRequestStep::Wait(_) => {}
        }
    }
}

/// One request from Flink, from its arrival until it is answered.
pub struct OpenRequest<'a> {
    batch: Batch<'a>,
    /// When `advance` was first called for this request, and the request's target address.
    begun: Option<Arc<(Instant, Address)>>,
    embedded: Option<AddressState>,
    remote: Option<remote::RemoteExchange>,
}

impl<'a> OpenRequest<'a> {
    /// Starts handling a request from Flink. `now_ms` is the monotonic time (runtime time) that functions
    /// see.
    pub fn new(endpoint: &EndpointState, request: BatchRequest<'a>, now_ms: u64) -> Self {
        let batch = Batch::new(Arc::clone(&endpoint.deployment), request, now_ms);
        Self { batch, begun: None, embedded: None, remote: None }
    }

    /// Sets the wall clock that functions see from the next `advance` on, in Unix milliseconds.
    pub fn set_wall_ms(&mut self, wall_ms: u64) {
        self.batch.wall_ms = wall_ms;
    }

    /// Learns from the request's path which namespaces Flink knows, and the name of its job.
    pub fn read_path(&mut self, path: &str) {
        let segment = path.rsplit('/').nth(1).filter(|segment| segment.starts_with(NAMESPACES));
        self.batch.answer.namespaces = segment.map(str::to_owned);
        let job = path.rsplit('/').nth(2).and_then(|segment| segment.strip_prefix(JOB));
        if let Some(name) = job.filter(|name| is_name(name)) {
            self.batch.answer.write_for(name);
        }
    }

    /// Processes the request until the caller must make a call, wait, or answer Flink. `outcome` is the
    /// result of the call that the previous `advance` asked for.
    pub fn advance(
        &mut self,
        endpoint: &mut EndpointState,
        now: Instant,
        outcome: Option<CallOutcome>,
    ) -> NextRequestStep {
        let begun = Arc::clone(self.begun.get_or_insert_with(|| Arc::new((now, self.batch.address.clone()))));
        self.batch.elapsed_ms = now.saturating_duration_since(begun.0).as_millis();
        self.batch.is_late = now >= begun.0 + Duration::from_secs(endpoint.deployment.call_seconds() / 2);
        let next = self.dispatch(endpoint, now, outcome);
        if matches!(next, NextRequestStep::Call(_)) && Arc::weak_count(&begun) == 0 {
            endpoint.waiting.retain(|other| other.strong_count() > 0);
            endpoint.waiting.push(Arc::downgrade(&begun));
        }
        endpoint
            .events
            .extend(self.batch.answer.dead_letters.drain(..).map(|text| (AlarmKind::DeadLetter, text)));
        endpoint.note(now, &begun.1, &next);
        next
    }

    fn dispatch(
        &mut self,
        endpoint: &mut EndpointState,
        now: Instant,
        outcome: Option<CallOutcome>,
    ) -> NextRequestStep {
        let batch = &mut self.batch;
        let function_type = match batch.request.target.to_address() {
            Ok(address) => address.function_type().clone(),
            Err(error) => return batch.refuse_all(&error.to_string()),
        };

        if function_type == door::RECEPTION {
            let lacking = endpoint.deployment.outline.namespaces.iter().find(|it| !batch.answer.knows(it));
            let lacking = lacking.map(|namespace| format!("{namespace}/*: {NAMESPACE_NOT_IN_FLINK}"));
            return door::welcome(batch, endpoint.trouble(now).or(lacking));
        }

        let EndpointState { functions, helper, remotes, .. } = endpoint;
        let functions = &**functions;
        if function_type == DOOR {
            return door::pass_on(batch, functions);
        } else if !door::is_bound(functions, &function_type) {
            return batch.refuse_all(door::UNBOUND);
        } else if let Some(remote) = &mut self.remote {
            return remote.advance(now, batch, remotes, functions, outcome);
        }

        let state = match self.embedded.take().map_or_else(|| AddressState::open(batch), Ok) {
            Ok(state) => state,
            Err(next) => return next,
        };
        match functions.endpoint_of(&function_type) {
            Some(index) => {
                let remote = self.remote.insert(remote::RemoteExchange::new(now, batch, index, state));
                remote.advance(now, batch, remotes, functions, outcome)
            }
            None => embedded::advance(self.embedded.insert(state), batch, helper, functions),
        }
    }
}

/// A request that has waited this long for a remote function is reported to the node as a problem.
const SLOW_AFTER: Duration = Duration::from_secs(10);
/// The reason for a refused request is cut to this length for the node (chosen: room for an error and its
/// remedy).
const TROUBLE_BYTES_MAX: usize = 512;
/// A refused request is reported to the node for at most this long, because Flink may have retried it
/// successfully at another `serve`.
const TROUBLE_TIME: Duration = Duration::from_secs(300);
