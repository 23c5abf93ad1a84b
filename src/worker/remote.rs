//! Calls remote functions. A call carries a batch of an address's first messages, which stay in the mailbox
//! until the reply is applied.
//!
//! ```text
//! queued ─→ held (states unknown, no permit, breaker open) ─→ calling ─→ verdict:
//!   reply           queued again, then applied; the messages are consumed
//!   missing states  learned; the call is repeated
//!   down            backoff, then the identical request if memory allows
//!   timed out       as down, with half of the messages
//!   broken, hung    a probe shows whether the endpoint is down or the message is bad
//!   too long        smaller batches
//!   failed          one message at a time, then retries, then a dead letter
//! ```
//! - An address has at most one request in flight. Requests are not stored: a crash leaves the messages
//!   waiting.
//! - While a type's states are unknown, one address calls and the others are held briefly. If that call
//!   fails, another address takes over.
//! - A *probe* is a request without messages. An SDK answers it without running the function.
//! - A reply is scheduled like an invocation, so a full epoch delays it.
//! - If the operator changes a state during a call, the reply is discarded and the call is repeated.
//! - The request body and the largest possible reply count against the memory account during the call, up to
//!   `call_bytes_max`.
//!
//! Source: StateFun's `RequestReplyFunction`.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use embassy_time::{Duration, Instant};
use foldhash::fast::FixedState;

use crate::function::effects::StateAccess;
use crate::module::Application;
use crate::remote::breaker::{CircuitBreaker, Ended};
use crate::remote::call::{Call, CallFailure, CallNumber, CallOutcome, EndpointIndex, Trial};
use crate::remote::config::{EndpointConfig, UrlTemplate};
use crate::remote::health::Health;
use crate::remote::outcome::{Verdict, judge};
use crate::remote::permits::{Pace, Permits};
use crate::remote::request::{encode_request, invocation_bytes};
use crate::remote::size::{BatchSize, Split};
use crate::remote::specs::Specs;
use crate::remote::url::Url;
use crate::store::{BaseError, BaseRead};
use crate::value::TypeName;

use super::functions::RemoteIndex;
use super::instances::{Instance, InstanceIndex, Status};
use super::io::ShellRequest;
use super::mailbox::Waiting;
use super::states::StateView;
use super::{Behind, Notes, Worker};
use failures::Failure;

mod again;
mod dropped;
mod failures;
mod replies;
mod status;

#[derive(Default)]
pub(crate) struct Remote {
    types: Vec<RemoteType>,
    breakers: Vec<UrlBreaker>,
    /// Addresses with a batch that is not finished.
    batches: Batches,
    calls: HashMap<CallNumber, InstanceIndex, FixedState>,
    calls_made: u64,
    /// Bytes of the requests and replies that batches hold.
    memory_bytes: usize,
}

struct RemoteType {
    name: TypeName,
    config: Arc<EndpointConfig>,
    endpoint: EndpointIndex,
    breaker: usize,
    specs: Specs,
    learning: Learning,
    /// Addresses that are held until the states are known.
    held: VecDeque<InstanceIndex>,
    /// Limits the concurrent calls of this type.
    permits: Permits<InstanceIndex>,
    size: BatchSize,
    health: Health,
    last_error: Option<String>,
}

/// Whether this worker knows which states a type declares.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Learning {
    /// No address has called yet.
    Unknown,
    /// The leader's call will reveal the states. Other addresses wait for it until `until`, then call too.
    Asking { leader: InstanceIndex, until: Option<Instant> },
    /// A reply has revealed the states.
    Known,
}

struct UrlBreaker {
    url: Arc<Url>,
    breaker: CircuitBreaker<InstanceIndex>,
    permits: usize,
    down_since: Option<Instant>,
    last_error: Option<String>,
}

type Batches = HashMap<InstanceIndex, Batch, FixedState>;

/// The progress of an address's current call.
#[derive(Debug)]
struct Batch {
    function: RemoteIndex,
    /// How many leading messages the call carries; 0 until the request is built.
    envelopes: u32,
    split: Split,
    /// The time at which the states are read, so that a retry sends an identical request.
    asked_at: Instant,
    /// When the circuit breaker last admitted the call.
    began: Instant,
    /// When the first of the latest consecutive attempts that timed out began.
    timed_out_since: Option<Instant>,
    /// Whether a request with the first message has timed out.
    is_suspect: bool,
    /// The duration of the latest call.
    took: Duration,
    /// How many states were in the request.
    states_sent: usize,
    /// Whether the operator has changed a state since the request was built.
    is_outdated: bool,
    /// Whether the operator has dropped the messages of the call in flight.
    is_dropped: bool,
    /// The pace under which the batch holds a permit of its function, if it holds one.
    permit: Option<Pace>,
    /// Whether the circuit breaker has admitted the call and counts it as in flight.
    is_granted: bool,
    /// If set, the next request is a probe that finds the cause of this failure.
    probe: Option<Failure>,
    /// Attempts that were answered with an error.
    tries: u32,
    /// When the second failed attempt ended.
    failed_again: Option<Instant>,
    /// Failed attempts that were blamed on the first message alone.
    failed: u32,
    /// The function's error in the latest of these attempts that it answered.
    error: Option<String>,
    holds: Holds,
}

/// The memory that a batch holds besides its messages.
#[derive(Debug)]
enum Holds {
    Nothing,
    /// Bytes reserved for the request in flight and its reply.
    Request(usize),
    /// A reply that waits to be applied.
    Reply(Bytes),
}

impl Remote {
    /// Registers a remote type. Returns `None` if its name yields no valid URL.
    pub(crate) fn add(
        &mut self,
        function_type: &TypeName,
        endpoint: EndpointIndex,
        application: &Application,
        workers: usize,
    ) -> Option<RemoteIndex> {
        let config = Arc::clone(&application.endpoints.get(endpoint.0)?.config);
        let url = config.url.url(function_type)?;
        let breaker = self.breaker_of(url, &config, workers);
        let at = RemoteIndex(self.types.len());
        self.types.push(RemoteType {
            permits: Permits::new(self.breakers[breaker].permits),
            size: BatchSize::new(config.batch.invocations_max),
            config,
            endpoint,
            breaker,
            specs: Specs::default(),
            learning: Learning::Unknown,
            held: VecDeque::new(),
            health: Health::default(),
            name: function_type.clone(),
            last_error: None,
        });
        Some(at)
    }

    fn breaker_of(&mut self, url: Arc<Url>, config: &EndpointConfig, workers: usize) -> usize {
        if let Some(at) = self.breakers.iter().position(|known| known.url == url) {
            return at;
        }
        let permits = usize::from(config.transport.pool_size).div_ceil(workers).max(1);
        let retry = &config.retry;
        let breaker = CircuitBreaker::new(permits, retry.backoff_first, retry.backoff_max);
        self.breakers.push(UrlBreaker { url, breaker, permits, down_since: None, last_error: None });
        self.breakers.len() - 1
    }

    fn batch(&mut self, at: InstanceIndex) -> &mut Batch {
        batch_of(&mut self.batches, at)
    }

    fn hold(&mut self, at: InstanceIndex, holds: Holds) {
        let batch = batch_of(&mut self.batches, at);
        self.memory_bytes += holds.memory_bytes();
        self.memory_bytes -= std::mem::replace(&mut batch.holds, holds).memory_bytes();
    }

    /// Makes an address repeat its current call instead of applying the reply.
    pub(super) fn outdate(&mut self, at: InstanceIndex) {
        if let Some(batch) = self.batches.get_mut(&at) {
            batch.is_outdated = true;
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub(crate) fn assert_sum(&self) {
        let batches = self.batches.values();
        debug_assert_eq!(self.memory_bytes, batches.map(|batch| batch.holds.memory_bytes()).sum::<usize>());
    }

    /// The next time at which a held address may proceed.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let probes = self.breakers.iter().filter_map(|url| url.breaker.poll_timeout());
        let waits = |function: &RemoteType| [function.held_until(), function.permits.poll_timeout()];
        probes.chain(self.types.iter().flat_map(waits).flatten()).min()
    }

    pub(crate) fn calls_out(&self) -> usize {
        self.calls.len()
    }

    /// The number of addresses with a pending call to a URL.
    fn addresses_at(&self, breaker: usize) -> usize {
        self.batches.values().filter(|batch| self.types[batch.function.0].breaker == breaker).count()
    }

    pub(crate) fn held(&self) -> usize {
        self.types.iter().map(|function| function.held.len()).sum()
    }
}

impl<B: BaseRead, N: Notes> Worker<B, N> {
    /// Runs an address whose function is remote: applies the reply if there is one, or else makes a call.
    pub(crate) fn turn_remote(&mut self, now: Instant, at: InstanceIndex, function: RemoteIndex) {
        let new = || Batch::new(function, now);
        let batch = self.remote.batches.entry(at).or_insert_with(new);
        match &batch.holds {
            Holds::Reply(_) if batch.is_outdated => {
                self.discard_reply(at);
                self.ask(now, at);
            }
            Holds::Reply(body) => {
                let body = body.clone();
                let mut effects = std::mem::take(&mut self.effects);
                self.apply_remote(now, at, &body, &mut effects);
                self.effects = effects;
            }
            Holds::Nothing | Holds::Request(_) => self.ask(now, at),
        }
    }

    pub(crate) fn handle_called(&mut self, now: Instant, number: CallNumber, outcome: &CallOutcome) {
        let Some(at) = self.remote.calls.remove(&number) else { unreachable!("a call is answered once") };
        self.remote.hold(at, Holds::Nothing);
        let batch = self.remote.batch(at);
        let (began, function, probe) = (batch.began, batch.function, batch.probe.take());
        let timed_out =
            matches!(outcome, CallOutcome::Failed { failure: CallFailure::TimedOut | CallFailure::Hung, .. });
        batch.took = now - began;
        batch.timed_out_since = timed_out.then(|| batch.timed_out_since.unwrap_or(began));
        let function = &self.remote.types[function.0];
        let verdict = judge(outcome, &function.config.retry);
        let is_down = self.remote.breakers[function.breaker].breaker.is_down().is_some();
        let ended = match &verdict {
            // The messages may have caused it. A probe will show.
            Verdict::Broken(_) | Verdict::Hung(_) if probe.is_none() && !is_down => Ended::Unused,
            Verdict::Broken(_) | Verdict::Hung(_) | Verdict::Down(_) => Ended::Down,
            Verdict::Reply(_) | Verdict::TooLong(_) | Verdict::Failed(_) => Ended::Answered,
        };
        let is_reply = matches!(verdict, Verdict::Reply(_));
        let instance = self.instances.at(at);
        if instance.pace != Pace::Offender || is_reply && probe.is_none() {
            instance.pace = if is_reply && now < began + SLOW { Pace::Quick } else { Pace::Unproven };
        }
        if !is_reply {
            instance.called_envelopes = 0;
        }
        if let Some(function) = instance.function {
            let counts = self.functions.counts(function);
            counts.call_latency.observe((now - began).as_micros());
            counts.call_failures += u64::from(!is_reply);
        }
        let breaker = self.leave_breaker(now, at, ended);
        match &verdict {
            // The address keeps its permit for the probe, which the next suspect could hang.
            Verdict::Hung(_) if probe.is_none() => self.note_hang(now, at),
            Verdict::Reply(_) if probe.is_none() => {
                self.note_reply(at);
                self.return_permit(now, at);
            }
            _ => self.return_permit(now, at),
        }
        self.release(now, breaker);
        if std::mem::take(&mut self.remote.batch(at).is_dropped) {
            self.discard_reply(at);
            self.requeue(at);
            return;
        }
        if let Some(failure) = probe {
            self.probed(now, at, failure, &verdict);
            return;
        }
        match verdict {
            Verdict::Reply(body) => {
                self.remote.hold(at, Holds::Reply(body));
                self.requeue(at);
            }
            Verdict::Down(text) if timed_out => self.halve(now, at, &text),
            Verdict::Down(text) => self.stand_by(now, at, &text),
            Verdict::Broken(text) => self.fail_remote(now, at, Failure::Broken(text)),
            Verdict::Hung(text) => self.fail_remote(now, at, Failure::Hung(text)),
            Verdict::TooLong(text) => self.ask_for_less(now, at, &text),
            Verdict::Failed(text) => self.fail_remote(now, at, Failure::Error(text)),
        }
    }

    /// Releases the held addresses whose wait is over.
    pub(crate) fn release_due(&mut self, now: Instant) {
        for breaker in 0..self.remote.breakers.len() {
            self.release(now, breaker);
        }
        for function in 0..self.remote.types.len() {
            if self.remote.types[function].held_until().is_some_and(|until| until <= now) {
                self.release_held(function);
            }
            self.release_permits(now, function);
        }
    }

    /// Returns an address's permit and its slot at the circuit breaker, and wakes the next in line.
    fn leave(&mut self, now: Instant, at: InstanceIndex) {
        let breaker = self.leave_breaker(now, at, Ended::Unused);
        self.return_permit(now, at);
        self.release(now, breaker);
    }

    /// Ends an address's call at its circuit breaker, and returns the breaker's index.
    fn leave_breaker(&mut self, now: Instant, at: InstanceIndex, ended: Ended) -> usize {
        let jitter = self.random.u64(..);
        let batch = self.remote.batch(at);
        batch.is_granted = false;
        let (function, began) = (batch.function.0, batch.began);
        let breaker = self.remote.types[function].breaker;
        let url = &mut self.remote.breakers[breaker];
        url.breaker.ended(now, ended, began, jitter);
        if url.breaker.is_down().is_some() {
            url.down_since.get_or_insert(now);
        } else if let Some(since) = url.down_since.take() {
            let name = url.url.to_string();
            self.tell_up(&name, breaker, now - since);
        }
        breaker
    }

    fn return_permit(&mut self, now: Instant, at: InstanceIndex) {
        let batch = self.remote.batch(at);
        let function = batch.function.0;
        if let Some(pace) = batch.permit.take() {
            self.remote.types[function].permits.leave(pace);
        }
        self.release_permits(now, function);
    }

    fn release_permits(&mut self, now: Instant, function: usize) {
        while let Some((next, pace)) = self.remote.types[function].permits.released(now) {
            self.remote.batch(next).permit = Some(pace);
            self.requeue(next);
        }
    }

    /// Forgets the call that an address prepares or has had answered, and lets other addresses take its turn.
    pub(super) fn abandon_call(&mut self, now: Instant, at: InstanceIndex) {
        let Some(&Batch { function, is_granted, .. }) = self.remote.batches.get(&at) else { return };
        if is_granted {
            self.leave(now, at);
        }
        self.return_permit(now, at);
        let learning = &mut self.remote.types[function.0].learning;
        if *learning == Learning::Unknown {
            // The address may have been woken to ask for the states, and the others wait for it.
            *learning = Learning::Asking { leader: at, until: None };
        }
        self.hand_on_learning(at);
        self.discard_reply(at);
        self.remote.batches.remove(&at);
    }

    fn tell_up(&mut self, name: &str, breaker: usize, time: Duration) {
        let (seconds, waited) = (time.as_secs(), self.remote.addresses_at(breaker));
        self.event(
            "endpoint-up",
            format!("{name} answers again after {seconds} s; {waited} addresses waited"),
        );
    }

    /// Queues the addresses that a circuit breaker admits. Must be called whenever a call ends.
    fn release(&mut self, now: Instant, breaker: usize) {
        while let Some(at) = self.remote.breakers[breaker].breaker.released(now) {
            let batch = self.remote.batch(at);
            (batch.is_granted, batch.began) = (true, now);
            self.requeue(at);
        }
    }

    /// Sends a request, unless the address must wait for the type's states, memory, a permit or the breaker.
    fn ask(&mut self, now: Instant, at: InstanceIndex) {
        let Remote { types, batches, .. } = &mut self.remote;
        let batch = batch_of(batches, at);
        let function = &mut types[batch.function.0];
        match function.learning {
            Learning::Known => {}
            // An address with a permit is never held here, because others may wait for that permit.
            Learning::Unknown | Learning::Asking { .. } if batch.permit.is_some() => {}
            Learning::Unknown => function.learning = Learning::Asking { leader: at, until: None },
            Learning::Asking { leader, until } => {
                if leader != at && until.is_none_or(|until| now < until) {
                    function.held.push_back(at);
                    self.instances.at(at).status = Status::Held;
                    return;
                }
            }
        }
        // Reserves room for the largest reply. One call is always allowed, because only replies free memory.
        let reply_bytes_max = function.config.transport.payload_bytes_max.min(self.account.call_bytes_max());
        if 0 < self.remote.calls_out() && !self.fits(reply_bytes_max) {
            self.wait_for_memory(at, reply_bytes_max);
            return;
        }
        let Remote { types, breakers, batches, .. } = &mut self.remote;
        let (batch, instance) = (batch_of(batches, at), self.instances.at(at));
        let function = &mut types[batch.function.0];
        if batch.permit.is_none() {
            let pace = match instance.pace {
                _ if !function.is_program() => instance.pace,
                _ if batch.probe.is_some() => Pace::Probe,
                Pace::Quick | Pace::Unproven if batch.is_suspect => Pace::Suspect,
                pace => pace,
            };
            batch.permit = function.permits.ask(now, at, pace);
        }
        if batch.permit == Some(Pace::Offender) {
            (batch.is_suspect, batch.envelopes) = (true, batch.envelopes.min(1));
        }
        let may_go =
            batch.permit.is_some() && (batch.is_granted || breakers[function.breaker].breaker.ask(now, at));
        if !may_go {
            instance.status = Status::Held;
            return;
        }
        if !std::mem::replace(&mut batch.is_granted, true) {
            batch.began = now;
        }
        if let Learning::Asking { leader, until } = &mut function.learning
            && *leader == at
        {
            until.get_or_insert(now + HELD_MAX);
        }
        // Probes keep a message that hangs its function from marking a live URL as down. They alternate with
        // real requests, because an endpoint without an SDK may not answer probes.
        let failures = breakers[function.breaker].breaker.is_down().map_or(0, |(failures, _)| failures);
        if failures % 2 == 1 {
            batch.probe.get_or_insert(Failure::Silence);
        }
        match self.request(now, at) {
            Ok(body) => self.transmit_call(at, body, reply_bytes_max),
            Err(error) => {
                self.leave(now, at);
                self.blame(now, at, &Failure::Error(error));
            }
        }
    }

    fn transmit_call(&mut self, at: InstanceIndex, body: Bytes, reply_bytes_max: usize) {
        let Remote { types, breakers, batches, calls, calls_made, .. } = &mut self.remote;
        let batch = batch_of(batches, at);
        let function = &types[batch.function.0];
        *calls_made += 1;
        let number = CallNumber(*calls_made);
        calls.insert(number, at);
        let instance = self.instances.at(at);
        instance.status = Status::Calling;
        instance.called_envelopes = batch.envelopes;
        let (endpoint, url) = (function.endpoint, Arc::clone(&breakers[function.breaker].url));
        let trial = batch.trial();
        // Capped at the share reserved for a call, so that the account stays within its bound.
        let bytes = (body.len() + reply_bytes_max).min(self.account.call_bytes_max());
        self.remote.hold(at, Holds::Request(bytes));
        self.shell_request(ShellRequest::Call(Call { number, endpoint, url, body, trial }));
    }

    /// Builds a request from messages and states. The caller has already loaded the first message.
    fn request(&mut self, now: Instant, at: InstanceIndex) -> Result<Bytes, String> {
        let Self { instances, base, logged, remote, scratch, .. } = self;
        let Remote { types, batches, .. } = remote;
        let batch = batch_of(batches, at);
        let RemoteType { config, specs, size, .. } = &types[batch.function.0];
        let Instance { address, mailbox, states, timed_size, .. } = instances.at(at);
        if batch.probe.is_some() {
            return Ok(encode_request(address, std::iter::empty(), std::iter::empty()));
        }
        let text = |error: BaseError| error.to_string();
        if batch.envelopes == 0 {
            let most = size.now().min(timed_size.now()).min(batch.split.now().unwrap_or(u32::MAX));
            let most = if batch.permit == Some(Pace::Offender) { 1 } else { most };
            batch.envelopes = letters_of(mailbox.in_memory(), most, config.batch.bytes_max);
            batch.asked_at = now;
        }
        // Some messages of an earlier attempt may have been spilled since.
        batch.envelopes = batch.envelopes.min(mailbox.in_memory().count().try_into().unwrap_or(u32::MAX));
        let behind = &Behind { logged, base };
        let account_bytes = self.account.limit();
        let mut view = StateView {
            states,
            address,
            base: behind,
            now_ms: batch.asked_at.as_millis(),
            scratch,
            account_bytes,
        };
        let mut values = Vec::with_capacity(specs.len());
        for spec in specs.iter() {
            values.push((spec.name.as_str(), view.entry(&spec.name, &[]).map_err(text)?.cloned()));
        }
        (batch.states_sent, batch.is_outdated) = (values.len(), false);
        let envelopes = mailbox.in_memory().take(batch.envelopes as usize).map(|waiting| &waiting.envelope);
        let named = values.iter().map(|(name, value)| (*name, value.as_ref()));
        let body = encode_request(address, named, envelopes);
        if config.transport.payload_bytes_max < body.len() {
            let (bytes, bound) = (body.len(), config.transport.payload_bytes_max);
            return Err(format!("the request has {bytes} bytes, `payload_max_bytes` is {bound}"));
        }
        Ok(body)
    }

    /// Ends a batch whose `envelopes` messages were consumed or became dead letters.
    fn finish_batch(&mut self, at: InstanceIndex, envelopes: u32) {
        self.instances.at(at).called_envelopes = 0;
        let batch = self.remote.batch(at);
        batch.split.consumed(envelopes);
        (batch.envelopes, batch.is_suspect) = (0, false);
        (batch.tries, batch.failed_again, batch.failed, batch.error) = (0, None, 0, None);
        if batch.split.now().is_none() {
            self.remote.batches.remove(&at);
        }
    }

    /// Marks a type's states as known, and releases the held addresses.
    fn learnt(&mut self, function: RemoteIndex) {
        self.remote.types[function.0].learning = Learning::Known;
        self.release_held(function.0);
    }

    fn release_held(&mut self, function: usize) {
        for at in std::mem::take(&mut self.remote.types[function].held) {
            self.requeue(at);
        }
    }

    /// If this address has failed to learn its type's states, lets another one try.
    fn hand_on_learning(&mut self, at: InstanceIndex) {
        let function = self.remote.batch(at).function;
        let function = &mut self.remote.types[function.0];
        if matches!(function.learning, Learning::Asking { leader, .. } if leader == at) {
            function.learning = Learning::Unknown;
            if let Some(next) = function.held.pop_front() {
                self.requeue(next);
            }
        }
    }
}

/// The batch of an address with an unfinished call.
fn batch_of(batches: &mut Batches, at: InstanceIndex) -> &mut Batch {
    match batches.get_mut(&at) {
        Some(batch) => batch,
        None => unreachable!("a batch lives until its letters are consumed or given up"),
    }
}

impl RemoteType {
    fn is_program(&self) -> bool {
        matches!(self.config.url, UrlTemplate::Program(_))
    }

    /// The deadline of the addresses that wait for this type's states.
    fn held_until(&self) -> Option<Instant> {
        match self.learning {
            Learning::Asking { until, .. } if !self.held.is_empty() => until,
            Learning::Asking { .. } | Learning::Unknown | Learning::Known => None,
        }
    }
}

impl Holds {
    fn memory_bytes(&self) -> usize {
        match self {
            Self::Nothing => 0,
            Self::Request(bytes) => *bytes,
            Self::Reply(body) => body.len(),
        }
    }
}

impl Batch {
    fn new(function: RemoteIndex, now: Instant) -> Self {
        Self {
            function,
            envelopes: 0,
            split: Split::default(),
            asked_at: now,
            began: now,
            timed_out_since: None,
            is_suspect: false,
            took: Duration::MIN,
            states_sent: 0,
            is_outdated: false,
            is_dropped: false,
            permit: None,
            is_granted: false,
            probe: None,
            tries: 0,
            failed_again: None,
            failed: 0,
            error: None,
            holds: Holds::Nothing,
        }
    }

    fn trial(&self) -> Trial {
        match (&self.probe, self.is_suspect, self.envelopes) {
            (Some(_), ..) => Trial::Probe,
            (None, false, _) => Trial::Ordinary,
            (None, true, 1) => Trial::Suspect,
            (None, true, _) => Trial::Suspects,
        }
    }

    fn note_failure(&mut self, now: Instant) {
        self.tries = self.tries.saturating_add(1);
        if self.tries == 2 {
            self.failed_again = Some(now);
        }
    }
}

/// How many of these messages fit in one request; at least one.
fn letters_of<'a>(envelopes: impl Iterator<Item = &'a Waiting>, most: u32, bytes_max: usize) -> u32 {
    let (mut count, mut bytes) = (0, 0);
    for waiting in envelopes {
        bytes += invocation_bytes(&waiting.envelope);
        if 0 < count && (most <= count || bytes_max < bytes) {
            break;
        }
        count += 1;
    }
    count
}

/// How long addresses wait while another learns the states. Chosen: an SDK answers at once, and an address
/// that stops waiting only wastes one call.
const HELD_MAX: Duration = Duration::from_millis(200);
/// An address whose call took longer counts as slow, and cannot take the last permits. Chosen.
const SLOW: Duration = Duration::from_secs(1);
