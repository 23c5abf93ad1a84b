//! Handles Flink's requests for a remote function, which runs in a child process or at a URL.
//!
//! A failure is judged by the rule in [`blame`], as on a node: a probe shows whether the endpoint works, and
//! other addresses show whether the function does. Only then is a message to blame.
//!
//! docs/internals/protocols/flink.md has the numbered rules that the comments here cite.

use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::function::Context;
use fogfun_core::function::effects::Effects;
use fogfun_core::remote::blame::{self, CallerKind, FailureCause};
use fogfun_core::remote::call::{
    AttemptFailure, AttemptFailureKind, CallAttempt, CallKind, CallNumber, CallOutcome, EndpointIndex,
};
use fogfun_core::remote::config::EndpointConfig;
use fogfun_core::remote::extension::{BatchStop, RequestExtension, StopCause};
use fogfun_core::remote::health::{FunctionHealth, OUTAGE_GRACE};
use fogfun_core::remote::outcome::judge;
use fogfun_core::remote::reply::{ReplyOutcome, apply_reply};
use fogfun_core::remote::request::{RecipientKind, encode_request_for, invocation_bytes};
use fogfun_core::remote::specs::StateSpecs;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::{Address, TypeName};

use super::ServedFunctions;
use super::batch::{Batch, BatchItem, NextRequestStep, own_address};
use super::state::AddressState;
use crate::parcel::MovedStates;

/// What `serve` has learned about each remote function from earlier requests: its declared states and its
/// health.
#[derive(Default)]
pub(super) struct KnownRemoteFunctions(Vec<RemoteFunction>);

struct RemoteFunction {
    function_type: TypeName,
    endpoint: EndpointIndex,
    specs: StateSpecs,
    /// Whether `specs` has all states that the function declares.
    is_declared: bool,
    has_answered: bool,
    health: FunctionHealth,
    /// The address for which a call of this function last failed, and when.
    last_failure: Option<(Address, Instant)>,
}

/// Handles one request from Flink for a function that runs in a program or at a URL.
pub(super) struct RemoteExchange {
    endpoint: EndpointIndex,
    config: Arc<EndpointConfig>,
    extension: RequestExtension,
    began: Instant,
    state: AddressState,
    asked: CallInFlight,
    /// Set once a call has failed. Each further call of this request then carries a single message, to find
    /// the one at fault.
    is_split: bool,
    /// Set once a call has lost its connection or timed out. Further calls then count as suspects, which a
    /// program runs one at a time to find the message that crashes it.
    is_suspect: bool,
    /// After a broken call, which may have crashed the endpoint: until when to wait for the endpoint to
    /// restart.
    restart_until: Option<Instant>,
    others_fail: bool,
    /// Whether failing messages now become dead letters although the function may be at fault. This applies
    /// to all messages of the request, because Flink accepts no partial reply.
    gives_up: bool,
}

/// What this request is waiting for.
enum CallInFlight {
    /// A call of the function. Holds the number of its messages, which is 0 if it only asks for the declared
    /// states, and the version of the state specs that it used.
    Messages(usize, u64),
    /// A probe of the endpoint after a failed call, to see whether the endpoint or the messages are at fault.
    /// Holds the number of failed messages and the reason.
    Probe(usize, String),
    /// The probe found the endpoint down, and is repeated after a pause. Holds the number of failed messages
    /// and the reason.
    Pause(usize, String),
}

impl KnownRemoteFunctions {
    fn find(&mut self, function_type: &TypeName, endpoint: EndpointIndex) -> &mut RemoteFunction {
        let position = self.0.iter().position(|known| known.function_type == *function_type);
        let position = position.unwrap_or_else(|| {
            self.0.truncate(FUNCTIONS_MAX - 1);
            let function_type = function_type.clone();
            self.0.push(RemoteFunction {
                function_type,
                endpoint,
                specs: StateSpecs::default(),
                is_declared: false,
                has_answered: false,
                health: FunctionHealth::default(),
                last_failure: None,
            });
            self.0.len() - 1
        });
        &mut self.0[position]
    }

    /// Chooses the function with which to probe an endpoint after `failed` has failed: one that has answered
    /// before, if possible. An SDK refuses all requests for a function that it does not know, so one that has
    /// never answered says nothing about the endpoint.
    fn witness(&self, failed: &TypeName, endpoint: EndpointIndex) -> TypeName {
        let sound = self.0.iter().filter(|known| known.endpoint == endpoint && known.has_answered);
        let witness = sound.max_by_key(|known| known.function_type == *failed);
        witness.map_or(failed, |known| &known.function_type).clone()
    }
}

impl RemoteFunction {
    /// Makes the function declare its states again, since it may be a new version.
    fn outdate(&mut self) {
        self.specs.outdate();
        self.is_declared = false;
    }
}

impl RemoteExchange {
    pub(super) fn new(now: Instant, batch: &Batch<'_>, endpoint: EndpointIndex, state: AddressState) -> Self {
        let config = Arc::clone(&batch.deployment.endpoints[endpoint.0]);
        let asked = CallInFlight::Messages(0, 0);
        Self {
            endpoint,
            extension: RecipientKind::from_endpoint(&config).extension(batch.deployment.zone.as_ref()),
            config,
            began: now,
            state,
            asked,
            is_split: false,
            is_suspect: false,
            restart_until: None,
            others_fail: false,
            gives_up: false,
        }
    }

    pub(super) fn advance(
        &mut self,
        now: Instant,
        batch: &mut Batch<'_>,
        remotes: &mut KnownRemoteFunctions,
        functions: &dyn ServedFunctions,
        outcome: Option<CallOutcome>,
    ) -> NextRequestStep {
        if let Some(next) =
            outcome.and_then(|outcome| self.on_outcome(now, batch, remotes, functions, &outcome))
        {
            return next;
        }
        if let CallInFlight::Pause(count, why) = &self.asked
            && let Some(next) = self.probe(batch, remotes, *count, why.clone())
        {
            return next;
        }
        let function = remotes.find(batch.address.function_type(), self.endpoint);
        while let Some(item) = batch.peek(0) {
            match item {
                BatchItem::States(states) if function.is_declared => {
                    let refusal = self.import(&function.specs, &states).err();
                    batch.acknowledge(states.receipt(refusal));
                }
                BatchItem::Message(_) | BatchItem::States(_) => return self.call(batch, &function.specs),
                BatchItem::Sweep => self.state.sweep(batch),
                BatchItem::MovedTimer { token, due_ms } => self.state.note_moved_timer(batch, &token, due_ms),
                BatchItem::Invalid(letter, why) => batch.dead_letter(letter, &why),
            }
        }
        self.state.finish(batch)
    }

    /// M5: imports states that the node has sent. Refuses them all unless the function declares each with the
    /// same type.
    fn import(&mut self, specs: &StateSpecs, states: &MovedStates) -> Result<(), &'static str> {
        for entry in &states.entries {
            let spec = specs.current().find(|spec| spec.name == entry.name && entry.subkey.is_empty());
            let spec = spec.ok_or("the function does not declare it")?;
            entry
                .value()
                .filter(|value| spec.takes(&value.typename))
                .ok_or("the function declares it with another type")?;
        }
        self.state.import(states).ok_or("it is malformed")
    }

    /// Calls the function with the next messages, as far as the endpoint's limits allow.
    fn call(&mut self, batch: &mut Batch<'_>, specs: &StateSpecs) -> NextRequestStep {
        let recipient = RecipientKind::from_endpoint(&self.config);
        let count_max = if self.is_split { 1 } else { self.config.batch.invocations_max as usize };
        let mut messages = Vec::<Envelope>::new();
        let mut bytes = 0;
        while messages.len() < count_max
            && let Some(BatchItem::Message(message)) = batch.peek(messages.len())
        {
            bytes += invocation_bytes(recipient, &message);
            if bytes > self.config.batch.bytes_max && !messages.is_empty() {
                break;
            }
            messages.push(message);
        }

        let copy = &self.state.copy;
        let value_of = |name: &str| copy.get(name, &[]).filter(|value| !value.is_expired(copy.now_ms));
        let states = specs.current().map(|spec| (spec.name.as_str(), value_of(&spec.name)));
        let body = encode_request_for(recipient, &self.extension, &batch.address, states, messages.iter());
        self.asked = CallInFlight::Messages(messages.len(), specs.version());

        let kind = match messages.len() {
            0 => CallKind::Probe,
            _ if self.is_suspect => CallKind::Suspect,
            _ => CallKind::Ordinary,
        };
        match self.config.url.url_for(&batch.address) {
            Some(url) => NextRequestStep::Call(CallAttempt {
                number: CallNumber(0),
                endpoint: self.endpoint,
                url,
                body,
                kind,
                reply_bytes_max: None,
                is_extra: false,
            }),
            None => batch.refuse_all("its name is not valid in its endpoint's URL"),
        }
    }

    fn probe(
        &mut self,
        batch: &Batch<'_>,
        remotes: &KnownRemoteFunctions,
        count: usize,
        why: String,
    ) -> Option<NextRequestStep> {
        let witness =
            own_address(remotes.witness(batch.address.function_type(), self.endpoint), batch.address.id());
        let body =
            fogfun_core::remote::request::encode_request(&witness, std::iter::empty(), std::iter::empty());
        self.asked = CallInFlight::Probe(count, why);
        let url = self.config.url.url_for(&witness)?;
        Some(NextRequestStep::Call(CallAttempt {
            number: CallNumber(0),
            endpoint: self.endpoint,
            url,
            body,
            kind: CallKind::Probe,
            reply_bytes_max: None,
            is_extra: false,
        }))
    }

    /// Handles the outcome of a call or probe. Returns what the caller must do, or `None` if the request
    /// continues with its next unhandled message.
    fn on_outcome(
        &mut self,
        now: Instant,
        batch: &mut Batch<'_>,
        remotes: &mut KnownRemoteFunctions,
        functions: &dyn ServedFunctions,
        outcome: &CallOutcome,
    ) -> Option<NextRequestStep> {
        let function = remotes.find(batch.address.function_type(), self.endpoint);
        let asked = std::mem::replace(&mut self.asked, CallInFlight::Messages(0, 0));
        let may_wait = !batch.is_late && self.restart_until.is_some_and(|until| now < until);

        let (count, why) = match (asked, judge(outcome, &self.config.retry)) {
            (CallInFlight::Messages(count, version), Ok(reply)) => {
                match self.apply(now, batch, function, functions, (&reply.body, count, version)) {
                    Ok(None) => return None,
                    Ok(Some(stop)) => (1, self.on_stop(batch, stop)?),
                    Err(why) => (count, why),
                }
            }
            // The call timed out, so retry with a single message, marked as suspect. A smaller batch may
            // finish in time, and only a suspect call can show that its message hangs a program. If a suspect
            // call merely times out, the program may have hung before it.
            (
                CallInFlight::Messages(count @ 1.., _),
                Err(AttemptFailure { kind: AttemptFailureKind::TimedOut, .. }),
            ) if count > 1 || self.config.is_program() => {
                self.is_split = true;
                self.is_suspect = true;
                return None;
            }
            // A single message timed out. The probe that follows shows whether the endpoint is down, or only
            // this message takes too long.
            (
                CallInFlight::Messages(1, _),
                Err(AttemptFailure { kind: AttemptFailureKind::TimedOut, text, .. }),
            ) => {
                self.is_suspect = true;
                (1, text)
            }
            (CallInFlight::Messages(..), Err(failure)) if failure.kind.is_down() && may_wait => {
                return Some(NextRequestStep::Wait(RESTART_POLL));
            }
            (CallInFlight::Messages(..), Err(failure)) if failure.kind.is_down() => {
                return Some(NextRequestStep::Unavailable(failure.text));
            }
            (CallInFlight::Probe(count, why) | CallInFlight::Pause(count, why), result) => {
                let fault = CallerKind::Serve.fault(self.cause(), &result);
                return match (fault, result) {
                    // Wait for the endpoint instead of answering 503. After a 503 the count of attempts
                    // restarts, so a message that crashes its program would block forever.
                    (FailureCause::Endpoint, _) if may_wait => {
                        self.asked = CallInFlight::Pause(count, why);
                        Some(NextRequestStep::Wait(RESTART_POLL))
                    }
                    (FailureCause::Endpoint, Err(failure)) => {
                        Some(NextRequestStep::Unavailable(failure.text))
                    }
                    _ => self.blame(now, batch, function, count, why, fault),
                };
            }
            (CallInFlight::Messages(count, _), Err(failure)) => {
                if matches!(failure.kind, AttemptFailureKind::Broken | AttemptFailureKind::Hung) {
                    self.is_suspect = true;
                    self.restart_until = Some(now + RESTART_TIME);
                }
                (count, failure.text)
            }
        };

        let last = function.last_failure.replace((batch.address.clone(), now));
        self.others_fail |= last.is_some_and(|(address, at)| address != batch.address && at >= self.began);
        self.probe(batch, remotes, count, why)
    }

    /// Handles a reply that stopped at one message. If the function rejected that message, makes a dead
    /// letter of it; if the function failed on it, returns the error.
    fn on_stop(&mut self, batch: &mut Batch<'_>, stop: BatchStop) -> Option<String> {
        self.is_split = true;
        match stop.cause {
            StopCause::Failure => Some(stop.error.to_string()),
            StopCause::ClosedWindow => None,
            StopCause::Rejection => {
                if let Some(BatchItem::Message(letter)) = batch.peek(0) {
                    batch.failures += 1;
                    batch.dead_letter(letter, &stop.error.to_string());
                }
                None
            }
        }
    }

    /// Applies the effects of a function's reply, and consumes the messages that it handled. If it handled
    /// only some, returns where and why it stopped.
    fn apply(
        &mut self,
        now: Instant,
        batch: &mut Batch<'_>,
        function: &mut RemoteFunction,
        functions: &dyn ServedFunctions,
        (body, count, version): (&[u8], usize, u64),
    ) -> Result<Option<BatchStop>, String> {
        let mut effects = Effects::default();
        let now_ms = self.state.copy.now_ms;
        let mut context =
            Context::new(&batch.address, None, None, now_ms, &mut effects, &mut self.state.copy, functions);

        let registered = match apply_reply(body, &function.specs, &mut context) {
            Ok(ReplyOutcome::Done) => {
                let sent = u32::try_from(count).unwrap_or(u32::MAX);
                let stop = BatchStop::read(body, sent).map_err(|error| error.to_string())?;
                let handled = stop.as_ref().map_or(count, |stop| stop.handled as usize);
                function.is_declared |= version == function.specs.version();
                function.has_answered = true;
                if handled > 0 {
                    self.state.apply(&mut effects).map_err(|error| error.to_string())?;
                    function.health.answered(now);
                    batch.answer.add(&batch.address, batch.wall_ms, &mut effects);
                    batch.consume(handled);
                }
                return Ok(stop);
            }
            Ok(ReplyOutcome::Missing(specs)) => {
                function.specs.register(specs).map_err(|error| error.to_string())
            }
            Err(error) => Err(error.to_string()),
        };

        match registered {
            Ok(0) if version == function.specs.version() => {
                Err("it asks for states that it was sent".to_owned())
            }
            Ok(_) => Ok(None),
            Err(why) => {
                function.outdate();
                Err(why)
            }
        }
    }

    /// How to classify this request's failures: as `Broken` once any call has lost its connection or timed
    /// out, and otherwise as `BadResponse`.
    fn cause(&self) -> AttemptFailureKind {
        if self.is_suspect { AttemptFailureKind::Broken } else { AttemptFailureKind::BadResponse }
    }

    /// Decides what becomes of `count` messages whose call failed: a retry, a dead letter, or a 503 to Flink.
    /// `fault` says what the probe of the endpoint found to be at fault.
    fn blame(
        &mut self,
        now: Instant,
        batch: &mut Batch<'_>,
        function: &mut RemoteFunction,
        count: usize,
        why: String,
        fault: FailureCause,
    ) -> Option<NextRequestStep> {
        let letter = match batch.peek(0)? {
            BatchItem::Message(letter) => letter,
            BatchItem::States(states) if states.trial.is_some() => {
                batch.acknowledge(states.receipt(Some(&why)));
                return None;
            }
            BatchItem::Invalid(..) => return None,
            _ => return Some(NextRequestStep::Unavailable(why)),
        };

        // Send the messages one at a time, to find the one that fails.
        if count > 1 {
            self.is_split = true;
            return None;
        }

        batch.failures += 1;
        let works = fault == FailureCause::Messages;
        if works && batch.failures < CallerKind::Serve.attempts_max(self.cause(), &self.config.retry) {
            return Some(batch.pause(&self.config.retry));
        }

        let health = &mut function.health;
        let fails_for_all = blame::fails_for_all(health, self.others_fail, self.began);
        if !self.gives_up && (!works || fails_for_all || health.fails_since().is_some()) {
            // If the function has failed for `OUTAGE_GRACE` although its endpoint works, make dead letters.
            // Bad messages can fill Flink's queues, so that no good one gets through to prove that the
            // function works.
            let is_spent = works && health.fails_since().is_some_and(|since| now >= since + OUTAGE_GRACE);
            self.gives_up = is_spent || health.gives_one_up(now);
            if !self.gives_up {
                return Some(NextRequestStep::Unavailable(why));
            }
        }

        batch.dead_letter(letter, &why);
        None
    }
}

/// How long to wait for an endpoint that may have crashed during a call. It covers a program's longest
/// restart delay, and its startup.
const RESTART_TIME: Duration = Duration::from_secs(60);
const RESTART_POLL: std::time::Duration = std::time::Duration::from_millis(500);
/// The most remote function types that `serve` remembers. An endpoint for a whole namespace can have any
/// number of them.
const FUNCTIONS_MAX: usize = 4_096;
