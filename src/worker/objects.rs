//! Passes an operator's built-in messages to objects, and collects their answers.
//!
//! Invariants:
//! - The reply to the operator waits for the commit of what the objects have done.
//! - A message that is reported as unanswered is withdrawn in the epoch that the reply waits for. So no late
//!   call has an effect, and the operator can delete the states directly.
//! - A correction that has waited 5 s is withdrawn, and sent again to pass the waiting messages. It does not
//!   pass them at once, because an older command among them would overwrite it.
//! - A call whose method has run is never reported as unanswered, however late its reply is. Nor is one
//!   that a program or a helper is running.
//! - A failed built-in message does not become a dead letter while its operator still waits for the answer.
//!
//! docs/internals/protocols/objects.md has the protocol and its crash and race scenarios.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::AdminReply;
use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::objects::{
    OPERATOR_HEADER, OVERTAKING_BEGINNING, ObjectAnswer, ObjectAsk, ObjectRequest,
};
use fogfun_core::remote::method::CALL_TYPENAME;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::message::Headers;
use fogfun_core::value::{Address, TypeName, TypedValue};

use super::epochs::EpochTracker;
use super::instances::{Instance, InstanceIndex};
use super::io::ShellRequest;
use super::outputs::OutputQueue;
use super::task_error::TaskError;
use super::{InvocationMonitor, Worker};

/// The admin requests that wait for objects. The admin socket and the live web page limit their number.
#[derive(Default)]
pub(super) struct PendingObjectRequests(Vec<PendingObjectRequest>);

struct PendingObjectRequest {
    number: u64,
    deadline: Instant,
    /// Whether the operator calls a method, rather than only correcting or removing objects.
    is_call: bool,
    /// A correction, until it has been sent again to pass the waiting messages.
    correction: Option<ObjectAsk>,
    is_correction: bool,
    /// The messages that have no final answer yet.
    messages: Vec<UnansweredMessage>,
    answers: Vec<ObjectAnswer>,
}

struct UnansweredMessage {
    address: Address,
    arrival: u64,
    /// Whether the called method has run, and has left its reply to a continuation.
    is_deferred: bool,
    /// The last error of the messages before this one in the mailbox.
    earlier_error: Option<String>,
    /// Whether the messages before this one become dead letters as soon as they fail.
    sets_failures_aside: bool,
}

impl PendingObjectRequests {
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.0.iter().map(|request| request.deadline).min()
    }

    fn reply_if_complete(
        &mut self,
        now: Instant,
        request: PendingObjectRequest,
        epochs: &mut EpochTracker,
        outputs: &mut OutputQueue,
    ) {
        if !request.messages.is_empty() {
            return self.0.push(request);
        }
        let reply = AdminReply::Objects { answers: request.answers };
        outputs.promise(epochs.await_commit(now), ShellRequest::Admin { request: request.number, reply });
    }

    /// Returns whether a request was waiting for this answer.
    pub(super) fn take_answer(
        &mut self,
        now: Instant,
        answer: ObjectAnswer,
        epochs: &mut EpochTracker,
        outputs: &mut OutputQueue,
    ) -> bool {
        let is_it = |message: &UnansweredMessage| {
            message.arrival == answer.ticket && message.address.id() == answer.id
        };
        let Some(position) = self.0.iter().position(|it| it.messages.iter().any(is_it)) else {
            return false;
        };
        let mut request = self.0.swap_remove(position);
        if !answer.is_deferred() {
            request.messages.retain(|message| !is_it(message));
            request.answers.push(answer);
        } else if let Some(message) = request.messages.iter_mut().find(|message| is_it(message)) {
            message.is_deferred = true;
        }
        epochs.mark_dirty(now);
        self.reply_if_complete(now, request, epochs, outputs);
        true
    }
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Sends the operator's message to each requested object that this worker owns.
    pub(super) fn ask_objects(
        &mut self,
        now: Instant,
        number: u64,
        function_type: &TypeName,
        asks: &[ObjectAsk],
    ) {
        let is_call = asks.iter().any(|ask| matches!(ask.request, ObjectRequest::Call(_)));
        let deadline = now + if is_call { CALL_TIME_MAX } else { ANSWER_TIME_MAX };
        let correction = match asks {
            [ask @ ObjectAsk { request: ObjectRequest::Correct { .. }, .. }] => Some(ask.clone()),
            _ => None,
        };
        let mut request = PendingObjectRequest {
            number,
            deadline,
            is_call,
            is_correction: correction.is_some(),
            correction,
            messages: Vec::new(),
            answers: Vec::new(),
        };
        for ask in asks {
            if self.config.placement.owner_of(&ask.id) != self.config.index {
                continue;
            }
            let id = ask.id.clone();
            if let Some(why) = self.why_not_asked(function_type) {
                let unanswered = Some(why.to_owned());
                let has_no_object = [STOPPED, NO_CLASS].contains(&why);
                request.answers.push(ObjectAnswer {
                    id,
                    unanswered,
                    has_no_object,
                    ..ObjectAnswer::default()
                });
                continue;
            }
            match self.send_built_in(now, function_type, ask, false) {
                Ok(message) => request.messages.push(message),
                Err(error) => {
                    let error = Some(error.to_string());
                    request.answers.push(ObjectAnswer { id, error, ..ObjectAnswer::default() })
                }
            }
        }

        let asked: Vec<_> =
            request.messages.iter().filter_map(|it| self.instances.find(&it.address)).collect();
        self.open_requests.reply_if_complete(now, request, &mut self.epochs, &mut self.outputs);
        // The next retry of a failing message may come only after the request's deadline.
        for index in asked {
            if let Some(error) = self.error_of_first(index) {
                self.on_failing_message(now, index, &error);
            }
        }
    }

    fn why_not_asked(&self, function_type: &TypeName) -> Option<&'static str> {
        let application = &self.config.application;
        if self.lifecycle.is_offline() {
            Some(STOPPED)
        } else if application.held_types().contains(function_type) {
            Some("the class is held, and `fogfun status` says why")
        } else if !application.is_class(function_type) {
            Some(NO_CLASS)
        } else if self.intake_status().is_some() || self.lifecycle.is_stopping() {
            Some("the node is not accepting messages right now")
        } else if self.instances.migrates_or_redirects()
            || self.instances.is_paused_for_migration(function_type)
        {
            Some("states are being renamed or deleted")
        } else {
            None
        }
    }

    fn send_built_in(
        &mut self,
        now: Instant,
        function_type: &TypeName,
        ask: &ObjectAsk,
        overtakes: bool,
    ) -> Result<UnansweredMessage, TaskError> {
        let address = Address::new(function_type.clone(), &ask.id).map_err(TaskError::refused)?;
        let mut call = serde_json::to_vec(&ask.request).map_err(TaskError::refused)?;
        if overtakes {
            call.splice(..1, OVERTAKING_BEGINNING.iter().copied());
        }
        self.config
            .limits
            .sizes
            .check_argument(call.len())
            .map_err(|size| TaskError::Refused(format!("the request is {size}")))?;
        let group = address.key_group();
        self.storage.base().check(group)?;

        let arrival = self.stored_arrival(group);
        let mut marked = Headers::new();
        marked.push(OPERATOR_HEADER, arrival.to_string().into_bytes());
        let mut headers = Some(marked.into());
        if let Some(time_ms) = self.monitor.wall_ms() {
            Headers::stamp(&mut headers, time_ms);
        }
        self.epochs.mark_dirty(now);
        self.epochs.add_dirty(call.len());
        let envelope = Envelope::new(None, TypedValue::new(CALL_TYPENAME, call), headers);
        let index = self.instances.find_or_insert(&address);
        self.instances.enqueue(now, index, arrival, envelope);

        // A correction passes failing messages, and the other commands can edit the states directly.
        let needs_object = matches!(
            ask.request,
            ObjectRequest::Check { .. } | ObjectRequest::Import { .. } | ObjectRequest::Call(_)
        );
        let sets_failures_aside = needs_object && self.set_aside_orders.is_in_force(now, function_type);
        Ok(UnansweredMessage {
            address,
            arrival,
            is_deferred: false,
            earlier_error: None,
            sets_failures_aside,
        })
    }

    /// Handles an object's answer to an operator's message. After a restart no request waits for it, so it is
    /// ignored.
    #[cold]
    pub(super) fn take_object_answer(&mut self, now: Instant, id: &str, json: &[u8]) {
        if let Ok(answer) = serde_json::from_slice::<ObjectAnswer>(json) {
            let answer = ObjectAnswer { id: id.to_owned(), ..answer };
            self.open_requests.take_answer(now, answer, &mut self.epochs, &mut self.outputs);
        }
    }

    /// Notes the error of an address's first message in the requests that wait behind it, and sets that
    /// message aside if the operator has ordered that.
    pub(super) fn on_failing_message(&mut self, now: Instant, index: InstanceIndex, error: &Failure) {
        let Instance { address, mailbox, .. } = self.instances.at(index);
        let Some(first) = mailbox.first_arrival() else { return };

        let mut is_set_aside = false;
        let messages = self.open_requests.0.iter_mut().flat_map(|request| &mut request.messages);
        for message in messages.filter(|message| message.address == *address && message.arrival > first) {
            message.earlier_error = Some(error.to_string().chars().take(ERROR_CHARS_MAX).collect());
            is_set_aside |= message.sets_failures_aside;
        }

        if is_set_aside {
            self.set_first_aside(now, index, error);
        }
    }

    pub(super) fn withdraw_late_requests(&mut self, now: Instant) {
        let late: Vec<_> = self.open_requests.0.extract_if(.., |request| request.deadline <= now).collect();
        for mut request in late {
            for message in std::mem::take(&mut request.messages) {
                let answer = self.end_wait(now, &request, &message);
                let correction = request.correction.take().filter(|_| answer.unanswered.is_some());
                match correction.and_then(|ask| self.send_ahead(now, &message.address, &ask)) {
                    Some(ahead) => {
                        request.deadline = now + (CALL_TIME_MAX - ANSWER_TIME_MAX);
                        request.messages.push(ahead);
                    }
                    None => request.answers.push(answer),
                }
            }
            self.open_requests.reply_if_complete(now, request, &mut self.epochs, &mut self.outputs);
        }
    }

    /// Sends a correction that passes the waiting messages of its object. A call in flight is repeated behind
    /// it. But an operator's call must not be repeated, so the correction then keeps its place.
    fn send_ahead(&mut self, now: Instant, address: &Address, ask: &ObjectAsk) -> Option<UnansweredMessage> {
        let message = self.send_built_in(now, address.function_type(), ask, true).ok()?;
        let index = self.instances.find(address)?;
        if !self.instances.at(index).mailbox.begins_with_operator_call() {
            self.remote.drop_batch(index, &mut self.instances);
            self.offload.discard_response(index);
            self.instances.at(index).mailbox.begin_overtaking();
            self.instances.retry(Instant::MAX, |retrying| retrying == index);
        }
        Some(message)
    }

    /// Withdraws the corrections that wait for an object, and returns their number.
    pub(super) fn cancel_corrections(&mut self, now: Instant, address: &Address) -> u64 {
        let is_it = |request: &mut PendingObjectRequest| {
            request.is_correction && request.messages.iter().any(|message| message.address == *address)
        };
        let cancelled: Vec<_> = self.open_requests.0.extract_if(.., is_it).collect();
        let count = cancelled.len() as u64;

        for mut request in cancelled {
            for message in std::mem::take(&mut request.messages) {
                let answer = self.end_wait(now, &request, &message);
                let unanswered =
                    answer.unanswered.as_ref().map(|_| "the correction was cancelled".to_owned());
                request.answers.push(ObjectAnswer { unanswered, ..answer });
            }
            self.open_requests.reply_if_complete(now, request, &mut self.epochs, &mut self.outputs);
        }
        count
    }

    /// Withdraws a message that has no answer at its deadline, unless it is a call that has begun. Returns
    /// the answer for the operator.
    fn end_wait(
        &mut self,
        now: Instant,
        request: &PendingObjectRequest,
        message: &UnansweredMessage,
    ) -> ObjectAnswer {
        let answer = ObjectAnswer { id: message.address.id().to_owned(), ..ObjectAnswer::default() };
        if message.is_deferred {
            return ObjectAnswer { has_run: true, ..answer };
        }

        if let Some(index) = self.instances.find(&message.address)
            && let Some(first) = self.instances.at(index).mailbox.first_arrival()
        {
            if message.arrival == first && self.forbid_repeat_of_call(now, index) {
                return ObjectAnswer { has_begun: true, ..answer };
            }
            let own_error = self.error_of_first(index).filter(|_| request.is_correction);
            if message.arrival >= first && self.withdraw(now, index, message.arrival).is_ok() {
                let late =
                    if request.is_call || request.is_correction { CALL_UNANSWERED } else { UNANSWERED };
                let why = match (&message.earlier_error, own_error) {
                    (Some(error), _) => format!("{late}, and its earlier messages fail: {error}"),
                    (None, Some(error)) => format!("{late}: {:.ERROR_CHARS_MAX$}", error.cause),
                    (None, None) => late.to_owned(),
                };
                let is_behind_failures = message.earlier_error.is_some();
                return ObjectAnswer { unanswered: Some(why), is_behind_failures, ..answer };
            }
        }

        // An error would mean that a call has no effect, but a moved message can still run.
        if request.is_call {
            answer
        } else {
            ObjectAnswer { error: Some(NOT_WITHDRAWN.to_owned()), ..answer }
        }
    }

    /// Makes the worker skip a message in a mailbox, as it skips a cancelled timer. A call that carries the
    /// message is repeated without it.
    pub(super) fn withdraw(
        &mut self,
        now: Instant,
        index: InstanceIndex,
        arrival: u64,
    ) -> Result<(), BaseError> {
        let called = self.remote.envelopes_in_call(index);
        let Instance { address, mailbox, .. } = self.instances.at(index);
        let is_in_call = mailbox.in_memory().take(called).any(|waiting| waiting.arrival == arrival);
        let message = mailbox.read(address, arrival, self.storage.base())?;
        mailbox.cancel_timer(message);
        if is_in_call {
            self.remote.drop_batch(index, &mut self.instances);
        }
        if self.offload.has_sent(index, arrival) {
            self.offload.discard_response(index);
        }
        self.instances.touch(index);
        self.epochs.mark_dirty(now);
        Ok(())
    }
}

/// How long to wait for an object's answer. Chosen: a healthy object answers in milliseconds, and a person is
/// waiting.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
const STOPPED: &str = "the node is stopped";
const NO_CLASS: &str = "no class serves this function type";
const UNANSWERED: &str = "the object did not answer within 5 s";
/// How long to wait for the answer to a call or a correction. Chosen: a method may ask a web service, and the
/// admin socket's client gives up after 30 s.
const CALL_TIME_MAX: Duration = Duration::from_secs(20);
const CALL_UNANSWERED: &str = "the object did not answer within 20 s";
/// The longest error that an answer quotes. Chosen: a few lines, for each of a request's hundreds of objects.
const ERROR_CHARS_MAX: usize = 400;
const NOT_WITHDRAWN: &str = "the object did not answer, and your request was dropped or moved from its queue";

// In the tests, this module stands in for `fogfun::objects`: see the end of `lib.rs`.
#[cfg(test)]
pub(crate) use fogfun_objects::{Call, Cx, Object, State, Then, generated};
