//! Calls remote functions. A call carries a batch of an address's first messages, which stay in the mailbox
//! until the reply is applied.
//!
//! ```text
//! queued ─→ held (states unknown, no permit, breaker open) ─→ calling ─→ result:
//!   reply           queued again, then applied; the messages are consumed
//!   partial reply   as a reply for the first messages; the next one has failed, or is rejected
//!   declined        an extra call has not run; it is the next to get a permit
//!   missing states  learned; the call is repeated
//!   another type    the states are learned again, once; the call is repeated
//!   down            backoff, then the identical request if memory allows
//!   refused         by a proxy: half of the messages, after a backoff of this address alone
//!   timed out       as down, with half of the messages
//!   broken, hung    a probe shows whether the endpoint is down or the message is bad
//!   too long        more room for the reply, then smaller batches, then a dead letter
//!   failed          one message at a time, then retries, then a dead letter
//! ```
//! Invariants:
//! - An address has at most one request in flight. Requests are not stored: a crash leaves the messages
//!   waiting.
//! - While a type's states are unknown, one address calls and the others are held briefly. If that call
//!   fails, another address takes over.
//! - Each process of a program has its own breaker, permits and blame, so it holds up no id of another.
//! - A *probe* is a request without messages. An SDK answers it without running the function.
//! - A reply is scheduled like an invocation, so a full epoch delays it.
//! - If the operator changes a state during a call, the reply is discarded and the call is repeated.
//! - The request body and the [room for the reply](sizes) count against the memory account during the call,
//!   up to [`MemoryShare::Call`].
//!
//! Source: StateFun's `RequestReplyFunction`.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use embassy_time::{Duration, Instant};
use fogfun_core::admin::failure::Failure;
use fogfun_core::remote::call::{AttemptFailure, AttemptFailureKind, CallAttempt, CallNumber, EndpointIndex};
use fogfun_core::remote::config::EndpointConfig;
use fogfun_core::remote::extension::RequestExtension;
use fogfun_core::remote::health::FunctionHealth;
use fogfun_core::remote::program::ProcessIndex;
use fogfun_core::remote::request::RecipientKind;
use fogfun_core::remote::size::BatchSizeEstimator;
use fogfun_core::remote::specs::StateSpecs;
use fogfun_core::remote::url::Url;
use fogfun_core::state::base::BaseRead;
use fogfun_core::value::TypeName;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::wiring::Wiring;

use self::batch::{CallPhase, CallProgress, ProbePurpose, ReceivedReply, RequestValidity};
use self::breaker::{CircuitBreaker, UrlHealthSignal};
use self::budget::CallBudget;
use self::extra_calls::permits_with_extra;
use self::history::{CrashSuspicion, FailedCall};
use self::methods::MethodStatsTable;
pub(super) use self::replies::HandledMessages;
use self::requests::RequestBuildError;
use self::sizes::{ReplyBounds, ReplyGrowth};
use super::call_context::{CallContext, NextAction};
use super::call_table::CallTable;
use super::functions::RemoteIndex;
use super::instances::{InstanceIndex, Instances, SchedulingState};
use super::io::ShellRequest;
use super::memory::MemoryShare;
use crate::permits::{CallPermits, CallRiskClass};

mod batch;
mod breaker;
mod budget;
mod delays;
mod extra_calls;
mod failures;
mod history;
mod methods;
mod outcomes;
mod replies;
mod requests;
mod sizes;
mod status;
mod waiting;

pub(crate) struct RemoteCalls {
    types: Vec<RemoteType>,
    /// The types for whose states or permits addresses may be waiting. A turn looks only at these.
    awaited: BTreeSet<usize>,
    breakers: Vec<UrlBreaker>,
    budget: CallBudget,
    calls: CallTable<CallProgress>,
    delay_check: Option<Instant>,
}

/// The calling state of one remote function type at one process of its endpoint. The entries for a type's
/// processes are adjacent in `types`.
struct RemoteType {
    name: TypeName,
    config: Arc<EndpointConfig>,
    endpoint: EndpointIndex,
    process: ProcessIndex,
    extension: RequestExtension,
    breaker: usize,
    specs: StateSpecs,
    learning: StateDiscovery,
    /// Addresses that are held until the function has declared its states.
    held: VecDeque<InstanceIndex>,
    /// Limits the concurrent calls of this type.
    permits: CallPermits<InstanceIndex>,
    size: BatchSizeEstimator,
    reply_growth: ReplyGrowth,
    /// The time per message in each of the last two calls. Two are kept, because a single slow call may only
    /// be due to the function starting up.
    per_message_us: [u64; 2],
    health: FunctionHealth,
    methods: MethodStatsTable,
    /// When the function's process last began to serve.
    serving_since: Instant,
    last_failure: Option<Failure>,
}

/// Whether this worker knows which states a type declares.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum StateDiscovery {
    /// No address has called yet.
    Unknown,
    /// The call of the address `leader` will reveal which states the function declares. Other addresses wait
    /// for it until `until`, and then call too.
    Asking { leader: InstanceIndex, until: Option<Instant> },
    /// A reply has revealed which states the function declares.
    Known,
}

struct UrlBreaker {
    url: Arc<Url>,
    breaker: CircuitBreaker<InstanceIndex>,
    /// How many calls may run at once.
    permits: usize,
    permits_with_extra: usize,
    /// How many replies in a row have asked for [extra calls](extra_calls).
    requests_for_extra: u32,
    down_since: Option<Instant>,
    /// When a request other than a probe was last answered.
    answered: Option<Instant>,
    last_call: Option<FailedCall>,
}

impl RemoteCalls {
    /// The calls to all URLs share `calls_bytes`.
    pub(crate) fn new(calls_bytes: usize) -> Self {
        Self {
            types: Vec::new(),
            awaited: BTreeSet::new(),
            breakers: Vec::new(),
            budget: CallBudget::new(calls_bytes),
            calls: CallTable::default(),
            delay_check: None,
        }
    }

    /// Registers a remote type. Returns its index at the first process, or `None` if its name yields no valid
    /// URL.
    pub(crate) fn add(
        &mut self,
        function_type: &TypeName,
        endpoint: EndpointIndex,
        application: &dyn Wiring,
        workers: usize,
    ) -> Option<RemoteIndex> {
        let config = application.endpoint(endpoint)?;
        let first = RemoteIndex(self.types.len());
        for process in (0..config.url.processes()).map(ProcessIndex) {
            let url = config.url.url_at(process, function_type)?;
            let breaker = self.breaker_of(url, &config, workers);
            self.types.push(RemoteType {
                permits: CallPermits::new(self.breakers[breaker].permits),
                size: BatchSizeEstimator::new(config.batch.invocations_max),
                extension: RecipientKind::from_endpoint(&config).extension(application.named_zone().as_ref()),
                config: Arc::clone(&config),
                endpoint,
                process,
                breaker,
                specs: StateSpecs::default(),
                learning: StateDiscovery::Unknown,
                held: VecDeque::new(),
                reply_growth: ReplyGrowth::default(),
                per_message_us: [0; 2],
                health: FunctionHealth::default(),
                methods: MethodStatsTable::default(),
                serving_since: Instant::MIN,
                name: function_type.clone(),
                last_failure: None,
            });
        }
        Some(first)
    }

    /// Returns the index of a type at the process that serves this key group.
    pub(crate) fn at_process(&self, first: RemoteIndex, group: KeyGroup) -> RemoteIndex {
        let process = ProcessIndex::from_key_group(group, self.types[first.0].config.url.processes());
        RemoteIndex(first.0 + process.0)
    }

    fn breaker_of(&mut self, url: Arc<Url>, config: &EndpointConfig, workers: usize) -> usize {
        if let Some(index) = self.breakers.iter().position(|known| known.url == url) {
            return index;
        }
        let permits = usize::from(config.transport.pool_size).div_ceil(workers).max(1);
        let retry = &config.retry;
        let breaker = CircuitBreaker::new(permits, retry.backoff_first, retry.backoff_max);
        self.breakers.push(UrlBreaker {
            url,
            breaker,
            permits,
            permits_with_extra: permits_with_extra(permits, workers),
            requests_for_extra: 0,
            down_since: None,
            answered: None,
            last_call: None,
        });
        self.budget.add_url();
        self.breakers.len() - 1
    }

    /// The next time at which a held address may proceed, or the calls are checked for delays.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let probes = self.breakers.iter().filter_map(|url| url.breaker.poll_timeout());
        let waits = |function: &RemoteType| [function.held_until(), function.permits.poll_timeout()];
        probes.chain(self.awaited_types().flat_map(waits).flatten()).chain(self.delay_check).min()
    }

    fn awaited_types(&self) -> impl Iterator<Item = &RemoteType> {
        self.awaited.iter().map(|&function| &self.types[function])
    }

    pub(crate) fn held(&self) -> usize {
        self.types.iter().map(|function| function.held.len()).sum()
    }

    /// Creates an address's batch if it has none, and returns its reply if one waits to be applied.
    pub(super) fn reply(
        &mut self,
        now: Instant,
        index: InstanceIndex,
        function: RemoteIndex,
        instances: &mut Instances,
    ) -> Option<ReceivedReply> {
        let batch = self.calls.open(index, || CallProgress::new(function, now));
        let CallPhase::Replied { reply, is_outdated } = &batch.phase else { return None };
        if !is_outdated {
            return Some(reply.clone());
        }
        self.discard_reply(index, instances);
        None
    }

    /// Gives back an address's permit and its slot at the circuit breaker, and wakes the next in line.
    fn leave(&mut self, context: &mut CallContext<'_, impl BaseRead>) {
        let breaker = self.leave_breaker(context, UrlHealthSignal::Unused);
        self.return_permit(context);
        self.release(context.now, breaker, context.instances);
    }

    /// Ends an address's call at its circuit breaker, and returns the breaker's index.
    fn leave_breaker(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
        ended: UrlHealthSignal,
    ) -> usize {
        let jitter = context.instances.jitter();
        let batch = self.calls.batch(context.index);
        batch.phase = CallPhase::Waiting;
        let function = batch.function.0;
        let began = batch.began;
        let breaker = self.types[function].breaker;
        let url = &mut self.breakers[breaker];
        url.breaker.ended(context.now, ended, began, jitter);
        if url.breaker.is_down().is_some() {
            url.down_since.get_or_insert(context.now);
        } else if ended == UrlHealthSignal::Answered
            && let Some(since) = url.down_since.take()
        {
            let name = url.url.to_string();
            self.report_up(&name, breaker, context.now - since, context.outputs);
        }
        breaker
    }

    fn return_permit(&mut self, context: &mut CallContext<'_, impl BaseRead>) {
        let batch = self.calls.batch(context.index);
        let function = batch.function.0;
        if let Some(risk) = batch.permit.take() {
            self.types[function].permits.leave(risk);
        }
        self.release_permits(context.now, function, context.instances);
    }

    /// Discards an address's call that is being prepared or already has its reply, so that other addresses
    /// can call.
    pub(super) fn abandon(&mut self, context: &mut CallContext<'_, impl BaseRead>) {
        let Some(batch) = self.calls.get(context.index) else { return };
        let function = batch.function;
        if batch.is_admitted() {
            self.leave(context);
        }
        self.return_permit(context);
        let learning = &mut self.types[function.0].learning;
        if *learning == StateDiscovery::Unknown {
            // This address may have been woken to discover the function's declared states while others wait.
            // Make it the asking address, so that `hand_on_learning` wakes the next one.
            *learning = StateDiscovery::Asking { leader: context.index, until: None };
        }
        self.hand_on_learning(context);
        self.discard_reply(context.index, context.instances);
        self.calls.close(context.index);
    }

    /// Sends a request, unless the address must wait for the type's states, memory, a permit or the breaker.
    /// `room` is the memory that effects may still take.
    pub(super) fn call(&mut self, context: &mut CallContext<'_, impl BaseRead>, room: usize) -> NextAction {
        let batch = self.calls.batch(context.index);
        if batch.probe.is_none() {
            batch.waits_since.get_or_insert(context.now);
        }

        let function = &mut self.types[batch.function.0];
        // An address that has a permit does not wait for the function's declared states, because others may
        // wait for that permit.
        if batch.permit.is_none() && !function.learning.admit(context.now, context.index) {
            function.held.push_back(context.index);
            self.awaited.insert(batch.function.0);
            context.instances.set_status(context.index, SchedulingState::Held);
            return NextAction::Nothing;
        }

        let bounds = ReplyBounds {
            usual_bytes: function.reply_growth.room_bytes().max(context.config.limits.usual_reply_bytes),
            body_bytes_max: function.config.body_bytes_max(&context.config.limits.sizes),
        };
        // Reserves room for the reply. One call is always allowed, because only replies free memory.
        let reply_bytes = batch.sizes.needed_bytes(bounds, 0).min(context.account.share(MemoryShare::Call));
        if self.calls.in_flight() > 0 && room < reply_bytes {
            return NextAction::WaitForMemory(reply_bytes);
        }

        if !self.try_admit(context) {
            context.instances.set_status(context.index, SchedulingState::Held);
            return NextAction::Nothing;
        }

        let batch = self.calls.batch(context.index);
        let function = &mut self.types[batch.function.0];
        if let StateDiscovery::Asking { leader, until } = &mut function.learning
            && *leader == context.index
        {
            until.get_or_insert(context.now + HELD_MAX);
        }

        // Probes keep a message that hangs its function from marking a live URL as down. They alternate with
        // real requests, because an endpoint without an SDK may not answer probes.
        let failures = self.breakers[function.breaker].breaker.is_down().map_or(0, |(failures, _)| failures);
        if failures % 2 == 1 {
            batch.probe.get_or_insert(ProbePurpose::Availability);
        }

        let is_extra = self.is_extra(context.index);
        self.calls.batch(context.index).sizes.is_extra = is_extra;
        match self.request(context) {
            Ok(body) => {
                let spare_bytes = context.account.share(MemoryShare::CallsWithoutFold);
                let spare_bytes = spare_bytes.saturating_sub(self.calls.memory_bytes()).min(room);
                self.calls.batch(context.index).sizes.choose_room(bounds, body.len(), spare_bytes);
                self.transmit(context, body)
            }
            Err(RequestBuildError::TooLarge(reason)) => NextAction::WaitForLimit(reason),
            Err(RequestBuildError::Unread(error)) => {
                self.leave(context);
                self.blame(context, &AttemptFailure::new(AttemptFailureKind::BadResponse, error.to_string()))
            }
        }
    }

    /// Asks for the function's permit, and then asks the circuit breaker. Returns whether the call may go.
    #[inline]
    fn try_admit(&mut self, context: &mut CallContext<'_, impl BaseRead>) -> bool {
        let batch = self.calls.batch(context.index);
        let instance = context.instances.at(context.index);
        let function = &mut self.types[batch.function.0];
        if batch.permit.is_none() {
            let risk = match instance.risk {
                _ if !function.is_program() => instance.risk,
                _ if batch.probe.is_some() => CallRiskClass::Probe,
                CallRiskClass::Quick | CallRiskClass::Unproven => match batch.history.suspicion {
                    CrashSuspicion::None => instance.risk,
                    CrashSuspicion::Suspect => CallRiskClass::Suspect,
                    CrashSuspicion::PrimeSuspect => CallRiskClass::PrimeSuspect,
                },
                risk => risk,
            };
            batch.permit = function.permits.ask(context.now, context.index, risk);
            if batch.permit.is_none() {
                self.awaited.insert(batch.function.0);
            }
        }

        if batch.permit == Some(CallRiskClass::Offender) {
            batch.history.suspect();
            batch.envelopes = batch.envelopes.min(1);
        }

        let breaker = &mut self.breakers[function.breaker].breaker;
        breaker.afford(self.budget.window(function.breaker));
        let may_go =
            batch.permit.is_some() && (batch.is_admitted() || breaker.ask(context.now, context.index));
        if may_go && !batch.is_admitted() {
            batch.admit(context.now);
        }
        may_go
    }

    fn transmit(&mut self, context: &mut CallContext<'_, impl BaseRead>, body: Bytes) -> NextAction {
        let batch = self.calls.batch(context.index);
        let function = &self.types[batch.function.0];
        batch.phase = CallPhase::InFlight(RequestValidity::Current);
        context.instances.set_status(context.index, SchedulingState::Calling);
        context.instance().called_envelopes = batch.envelopes;
        batch.is_operator_call = context.instance().mailbox.begins_with_operator_call();

        let endpoint = function.endpoint;
        let url = Arc::clone(&self.breakers[function.breaker].url);
        let kind = batch.call_kind();
        let is_extra = batch.sizes.is_extra;
        self.budget.begin(function.breaker, batch.sizes.budget_bytes());
        let reply_bytes_max = Some(batch.sizes.room_bytes);
        // Capped at the share reserved for a call, so that the account stays within its bound.
        let bytes = (body.len() + batch.sizes.reserved_bytes()).min(context.account.share(MemoryShare::Call));
        let number = CallNumber(self.calls.begin(context.index, bytes));
        context.outputs.request(ShellRequest::Call(CallAttempt {
            number,
            endpoint,
            url,
            body,
            kind,
            is_extra,
            reply_bytes_max,
        }));
        NextAction::Nothing
    }

    /// Ends a batch whose `envelopes` messages were consumed or became dead letters.
    pub(super) fn finish_batch(&mut self, context: &mut CallContext<'_, impl BaseRead>, envelopes: u32) {
        context.instance().called_envelopes = 0;
        let batch = self.calls.batch(context.index);
        batch.pass(envelopes);
        if batch.split.now().is_none() {
            self.calls.close(context.index);
        }
    }

    /// If this address was to discover which states its function declares, and did not, wakes the next
    /// waiting address to try.
    fn hand_on_learning(&mut self, context: &mut CallContext<'_, impl BaseRead>) {
        let function = self.calls.batch(context.index).function;
        let function = &mut self.types[function.0];
        if matches!(function.learning, StateDiscovery::Asking { leader, .. } if leader == context.index) {
            function.learning = StateDiscovery::Unknown;
            if let Some(next) = function.held.pop_front() {
                context.instances.requeue(next);
            }
        }
    }

    /// The error that the function returned for the address's first message, when that message was sent
    /// alone.
    pub(super) fn error_of(&self, index: InstanceIndex) -> Option<Failure> {
        self.calls.get(index).filter(|batch| batch.probe.is_none())?.history.error.clone()
    }

    /// How many leading messages the address's current call carries.
    pub(super) fn envelopes_in_call(&self, index: InstanceIndex) -> usize {
        self.calls.get(index).map_or(0, |batch| batch.envelopes as usize)
    }

    /// Whether a request with the address's first messages is in flight, or its reply waits to be applied.
    pub(super) fn has_sent_messages(&self, index: InstanceIndex) -> bool {
        self.calls.get(index).is_some_and(|batch| match batch.phase {
            CallPhase::InFlight(validity) => validity != RequestValidity::Dropped && batch.probe.is_none(),
            CallPhase::Replied { .. } => true,
            CallPhase::Waiting | CallPhase::Admitted => false,
        })
    }

    /// Makes an address repeat its current call instead of applying the reply.
    pub(super) fn outdate(&mut self, index: InstanceIndex) {
        if let Some(batch) = self.calls.get_mut(index) {
            batch.outdate();
        }
    }

    pub(super) fn specs(&self, function: RemoteIndex) -> &StateSpecs {
        &self.types[function.0].specs
    }

    /// Forgets the declared states and the method statistics of all functions, because their code has
    /// changed.
    pub(super) fn outdate_specs(&mut self) {
        for function in &mut self.types {
            function.specs.outdate();
            function.methods = MethodStatsTable::default();
        }
    }

    pub(super) fn calls(&self) -> &CallTable<impl Sized + use<>> {
        &self.calls
    }
}

impl RemoteType {
    fn is_program(&self) -> bool {
        self.config.is_program()
    }

    /// The deadline of the addresses that wait for this function to declare its states.
    fn held_until(&self) -> Option<Instant> {
        match self.learning {
            StateDiscovery::Asking { until, .. } if !self.held.is_empty() => until,
            StateDiscovery::Asking { .. } | StateDiscovery::Unknown | StateDiscovery::Known => None,
        }
    }
}

impl StateDiscovery {
    /// Returns whether an address may call now. While the function's states are unknown, the first address
    /// asks for them, and the others wait.
    #[inline]
    fn admit(&mut self, now: Instant, index: InstanceIndex) -> bool {
        match *self {
            Self::Known => true,
            Self::Unknown => {
                *self = Self::Asking { leader: index, until: None };
                true
            }
            Self::Asking { leader, until } => leader == index || until.is_some_and(|until| now >= until),
        }
    }
}

/// How long addresses wait while another's call finds out which states the function declares. Chosen: an SDK
/// answers at once, and an address that stops waiting only wastes one call.
const HELD_MAX: Duration = Duration::from_millis(200);
/// An address whose last call took this long counts as slow. Slow addresses together may use only three
/// quarters of their function's concurrent calls.
const SLOW_AFTER: Duration = Duration::from_secs(1);
