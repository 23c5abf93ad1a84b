//! A [`Harness`] tests an application by its topics, without a node or a broker.
//!
//! It uses the node's own code to read the module, to decode a record and to encode a result. It delivers
//! messages itself, in the order in which they were sent. As on a node, closed windows overtake.

mod effects;
mod inputs;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use fogfun_core::admin::carried;
use fogfun_core::admin::ended::overtakes;
use fogfun_core::admin::objects::ANNOUNCE_TYPENAME;
use fogfun_core::admin::questions::TOKEN_PREFIX;
use fogfun_core::compute::helper::FunctionSource;
use fogfun_core::connector::format::PayloadFormat;
use fogfun_core::connector::id::SeenMessageIds;
use fogfun_core::connector::replies::{REFUSED, read_refusal};
use fogfun_core::connector::{FAILURE_TYPENAME, MessageId, OutgoingValue, REFUSAL_TYPENAME, REPLY_TYPE};
use fogfun_core::function::effects::{self as of_call, DelayedEffect, OperationEffect};
use fogfun_core::function::testing::{AcceptAllDirectory, FIRST_UNIX_MS, MemoryState};
use fogfun_core::function::{CallClock, InvocationNote, OperationOutcome, OperationResult};
use fogfun_core::list::{LIST_TYPE, ListScan, Selection};
use fogfun_core::state::key::CONNECTOR_TYPE;
use fogfun_core::state::value::Envelope;
use fogfun_core::support::DataFeatures;
use fogfun_core::value::json::JSON_TYPENAME;
use fogfun_core::value::message::{EgressRecord, Message};
use fogfun_core::value::question::{Question, RawAnswer, is_refusal_status};
use fogfun_core::{Address, Context, FunctionError, StatefulFunction, TypeName, TypedValue};
use fogfun_module::{Application, Module, Specification};
use fogfun_mqtt::config::{Qos, Role};
use fogfun_mqtt::format::outbox_of;
use jiff::Timestamp;
use smol_str::SmolStr;

pub use self::effects::{Effects, Sent};
use crate::Result;
use crate::call::Call;
use crate::deliveries::Delivery;
use crate::encoding::json_value;
use crate::object::Object;
use crate::questions::TaskCall;

/// If one step of a test causes more messages than this, the harness reports a loop.
const MESSAGES_MAX: usize = 1_000_000;

/// An application with its state in memory, and a clock that only the test moves.
///
/// Each step delivers all messages that follow from it, and returns what has left the application. It fails
/// where a node would make a dead letter. The clock begins with the year 2026 in UTC.
pub struct Harness {
    application: Application,
    functions: BTreeMap<TypeName, Box<dyn StatefulFunction>>,
    states: BTreeMap<Address, MemoryState>,
    messages: VecDeque<Message>,
    seen: SeenMessageIds,
    /// In the order in which they were set.
    timers: Vec<Timer>,
    /// The questions to services and tasks that the test has yet to answer, the oldest first.
    open: Vec<OpenQuestion>,
    /// The wall clock in Unix milliseconds, which also serves as the monotonic clock for delays.
    now_ms: u64,
    /// How many values have gone to functions. It numbers the keys of their deliveries.
    deliveries: u64,
    effects: Effects,
}

struct Timer {
    due_ms: u64,
    token: Option<SmolStr>,
    message: Message,
}

struct OpenQuestion {
    asker: Address,
    /// The service or the task.
    asked: TypeName,
    kind: QuestionKind,
}

enum QuestionKind {
    /// A question to a web service. Holds an answer that still lacks the test's response, and the time at
    /// which the egress gives up.
    Service(RawAnswer, u64),
    /// A question to a function, with the same answer and time as one to a web service.
    Function(RawAnswer, u64),
    /// A question to a task. Holds the request that started it.
    Task(TypedValue),
}

impl Harness {
    /// Loads an [`App`](crate::App) without a `module.yaml`.
    ///
    /// # Errors
    /// If `fogfun check` would fail.
    pub fn new(app: impl Into<Module>) -> Result<Self> {
        Self::with_module(app, "")
    }

    /// Loads an [`App`](crate::App) with the text of its `module.yaml`. Variables take their defaults.
    ///
    /// # Errors
    /// If `fogfun check` would fail.
    pub fn with_module(app: impl Into<Module>, yaml: &str) -> Result<Self> {
        let module = app.into();
        let name = if yaml.is_empty() { "App" } else { "module.yaml" };
        let specification = Specification::parse(name, &module.with_wiring(yaml), &|_| None);
        let linked = specification.and_then(|specification| Application::link(module, specification));
        Ok(Self {
            application: linked.map_err(|errors| errors.to_string())?,
            functions: BTreeMap::new(),
            states: BTreeMap::new(),
            messages: VecDeque::new(),
            seen: SeenMessageIds::default(),
            timers: Vec::new(),
            open: Vec::new(),
            now_ms: FIRST_UNIX_MS,
            deliveries: 0,
            effects: Effects::default(),
        })
    }

    /// Sets the clock before the first step, as in `starting_at("2027-03-01T07:00:00+01:00")`.
    ///
    /// # Errors
    /// If the text is not a time with its offset, from 1970 on.
    pub fn starting_at(mut self, time: &str) -> Result<Self> {
        self.now_ms = time.parse::<Timestamp>()?.as_millisecond().try_into()?;
        Ok(self)
    }

    /// Publishes a record. A topic with a message id drops a record whose id is known.
    ///
    /// # Errors
    /// If no method takes the topic, the payload does not fit, a method fails, or ten records in a row reuse
    /// a message id.
    pub fn publish(&mut self, topic: &str, payload: impl AsRef<[u8]>) -> Result<Effects> {
        let routed = inputs::record(&self.application, None, topic, payload.as_ref(), Qos::ExactlyOnce)?;
        if routed.is_empty() {
            return Err(format!("no method handles the topic `{topic}`").into());
        }
        self.messages.extend(inputs::without_repeats(routed, self.now_ms, &mut self.seen)?);
        self.finish_step()
    }

    /// Posts JSON to a path such as `/shop/order/17/place`, as a client that waits for the reply.
    ///
    /// # Errors
    /// If no method has the path, or a method fails or refuses the request.
    pub fn request(&mut self, path: &str, json: &str) -> Result<Effects> {
        self.messages.push_back(inputs::request(&self.application, path, json)?);
        self.finish_step()
    }

    /// Sends a message, such as `Stock::of("tea").refill(10)`.
    ///
    /// # Errors
    /// If a method fails.
    pub fn send<R>(&mut self, call: Call<R>) -> Result<Effects> {
        self.messages.push_back(inputs::call(call.into_message()?)?);
        self.finish_step()
    }

    /// Answers the oldest open question to the service or task of this name. `body` is the service's body
    /// with the status 200, or the result of a task or a function as JSON.
    ///
    /// # Errors
    /// If no such question is open, or a method fails.
    pub fn answer(&mut self, name: &str, body: &str) -> Result<Effects> {
        self.answer_with(name, 200, body)
    }

    /// Like [`answer`](Self::answer), with a status. Any status but 2xx is a failure. As on a node, most 4xx
    /// statuses count as a rejection: the request has had no effect. A task or a function fails with `body`
    /// as the reason. For a timeout, [`advance`](Self::advance) the clock instead.
    ///
    /// # Errors
    /// If no such question is open, or a method fails.
    pub fn answer_with(&mut self, name: &str, status: u16, body: &str) -> Result<Effects> {
        let position = self.open.iter().position(|question| question.asked.as_str() == name);
        let position = position.ok_or_else(|| format!("no question to `{name}` is open"))?;
        self.messages.push_back(self.open.remove(position).answer(Some((status, body)))?);
        self.finish_step()
    }

    /// Lets time pass, in which timers and schedules fire, windows close, and questions time out.
    ///
    /// # Errors
    /// If a method fails. Time then stops at that call.
    pub fn advance(&mut self, time: Duration) -> Result<Effects> {
        let end_ms = self.now_ms.saturating_add(time.as_millis().try_into()?);
        while let Some(next_ms) = self.next_due_ms().filter(|due_ms| *due_ms <= end_ms) {
            let before_ms = self.now_ms;
            self.now_ms = next_ms.max(before_ms);
            self.fire_due(before_ms)?;
        }
        self.now_ms = end_ms;
        self.finish_step()
    }

    /// Returns the object with this id, whose fields a test can read.
    ///
    /// # Errors
    /// If a stored value does not fit its field.
    pub fn object<F: Object>(&mut self, id: &str) -> Result<F> {
        let address = Address::new(F::NAME, id)?;
        let mut state = self.states.get(&address).cloned().unwrap_or_default();
        let mut effects = of_call::Effects::default();
        let directory = AcceptAllDirectory { has_operations: false };
        let mut context =
            Context::new(&address, None, None, self.now_ms, &mut effects, &mut state, &directory);
        let mut object = F::default();
        for (index, field) in F::fields().iter().enumerate() {
            let slot = object.slot(index);
            context
                .stored(&field.state.into(), |stored| slot.load(&stored.typename, &stored.value))?
                .transpose()?;
        }
        Ok(object)
    }

    fn next_due_ms(&self) -> Option<u64> {
        let timers = self.timers.iter().map(|timer| timer.due_ms);
        let timeouts = self.open.iter().filter_map(OpenQuestion::timeout_ms);
        timers.chain(timeouts).chain(inputs::next_tick_ms(&self.application, self.now_ms)).min()
    }

    /// Fires one message at a time, because its method may cancel the next timer.
    fn fire_due(&mut self, before_ms: u64) -> Result {
        let stored = self.states.iter().filter(|(_, state)| !state.is_empty()).map(|(address, _)| address);
        self.messages.extend(inputs::ticks(
            &self.application,
            before_ms,
            self.now_ms,
            &stored.collect::<Vec<_>>(),
        )?);
        self.deliver_all()?;
        let now_ms = self.now_ms;
        if let Some(position) = self.open.iter().position(|it| it.timeout_ms().is_some_and(|ms| ms <= now_ms))
        {
            self.messages.push_back(self.open.remove(position).answer(None)?);
        } else if let Some(position) = self.timers.iter().position(|timer| timer.due_ms <= now_ms) {
            let Timer { message, token, .. } = self.timers.remove(position);
            let asker = message.target.clone();
            self.messages.push_back(message);
            if let Some(question) = token.as_deref().and_then(|token| token.strip_prefix(TOKEN_PREFIX)) {
                self.end_task(&asker, question)?;
            }
        }
        self.deliver_all()
    }

    /// Times out a task that the test has not answered, so that the object's next task can begin.
    fn end_task(&mut self, asker: &Address, question: &str) -> Result {
        let position = self.open.iter().position(|it| it.asker == *asker && it.is_task_of(question));
        if let Some(position) = position {
            self.messages.push_back(self.open.remove(position).answer(None)?);
        }
        Ok(())
    }

    fn finish_step(&mut self) -> Result<Effects> {
        self.deliver_all()?;
        Ok(std::mem::take(&mut self.effects))
    }

    /// Continues after a failure, as a node would, so that no message of this step is left for the next.
    fn deliver_all(&mut self) -> Result {
        let mut outcome = Ok(());
        for _ in 0..MESSAGES_MAX {
            let Some(mut message) = self.messages.pop_front() else {
                return outcome.inspect_err(|_| self.effects = Effects::default());
            };
            if let Some(answer) = self.restored_answer(&message) {
                message.argument = answer;
            }
            outcome = outcome.and(self.deliver(&message));
        }
        Err(format!("more than {MESSAGES_MAX} messages resulted from one step, so they seem to loop").into())
    }

    /// As on a node, an answer with a short ticket gets its continuation back from its question's timer.
    fn restored_answer(&self, answer: &Message) -> Option<TypedValue> {
        let token = carried::timer_token(&answer.argument)?;
        let is_its = |it: &&Timer| it.token.as_deref() == Some(&token) && it.message.target == answer.target;
        let timer = self.timers.iter().find(is_its)?;
        carried::restored_answer(&answer.argument, &timer.message.argument)
    }

    fn deliver(&mut self, message: &Message) -> Result {
        let target = &message.target;
        if *target.function_type() == REPLY_TYPE {
            return self.note_reply(&message.argument);
        }
        if *target.function_type() == LIST_TYPE {
            return self.answer_list(message);
        }
        let failed =
            |error| FunctionError::caused_by(format!("{} {}", target.function_type(), target.id()), error);
        let effects = self.invoke(message).map_err(failed)?;
        self.apply(target, effects).map_err(failed)
    }

    fn answer_list(&mut self, message: &Message) -> Result {
        let question = Question::from_value(&message.argument);
        let selection = question.as_ref().and_then(Selection::from_question);
        let (Some(asker), Some(question), Some(selection)) = (&message.caller, question, selection) else {
            return Err("the message is not a question for a list".into());
        };

        let function_type = selection.function_type.clone();
        let of_type =
            self.states.iter().filter(|(address, _)| address.function_type().as_str() == function_type);
        let objects = of_type.map(|(address, state)| (address.id(), state.first_entries(self.now_ms)));
        let found = ListScan::evaluate(selection, self.application.zone_rules(), objects);

        let argument = question.answer().with_result(found).to_value();
        let caller = Some(message.target.clone());
        self.messages.push_back(Message { target: asker.clone(), caller, argument, headers: None });
        Ok(())
    }

    fn note_reply(&mut self, reply: &TypedValue) -> Result {
        if reply.typename == REFUSAL_TYPENAME {
            let (status, reason) = read_refusal(reply.bytes());
            let with = if status == REFUSED { String::new() } else { format!(" with {status}") };
            return crate::reject(format!("the request is refused{with}: {reason}"));
        }
        if reply.typename != FAILURE_TYPENAME {
            let body = PayloadFormat::Text.encode(reply).map_err(|error| error.to_string())?;
            self.effects.reply = Some(String::from_utf8_lossy(&body).into_owned());
        }
        Ok(())
    }

    fn invoke(&mut self, message: &Message) -> Result<of_call::Effects> {
        let Message { target, caller, argument, headers } = message;
        let function_type = target.function_type();
        if !self.functions.contains_key(function_type) {
            let made = self.application.make_function(function_type);
            self.functions.insert(
                function_type.clone(),
                made.ok_or(
                    "this object was not added to the \
                `App`",
                )?,
            );
        }

        let state = self.states.entry(target.clone()).or_default();
        state.expire(self.now_ms);

        let mut effects = of_call::Effects::default();
        let clock = CallClock { unix_ms: &|| self.now_ms, zone: self.application.zone_rules() };
        let context = Context::new(
            target,
            caller.as_ref(),
            headers.as_deref(),
            self.now_ms,
            &mut effects,
            state,
            &self.application,
        );

        if let Some(function) = self.functions.get_mut(function_type) {
            let mut context = context.with_clock(clock).on_node(DataFeatures::ALL);
            function.invoke(&mut context, argument)?;
            if let Some(InvocationNote::Skipped(reason)) = context.take_remark() {
                self.effects.skipped.push(reason);
            }
        }
        state.apply_removal(&effects);
        state.apply(&effects.mutations);
        Ok(effects)
    }

    fn apply(&mut self, sender: &Address, effects: of_call::Effects) -> Result {
        let is_own_window = |it: &Message| it.target == *sender && overtakes(&it.argument);
        let must_overtake =
            effects.messages.iter().any(is_own_window) && self.messages.iter().any(|it| it.target == *sender);
        self.messages.extend(effects.messages);
        if must_overtake {
            self.messages.make_contiguous().sort_by_key(|message| !is_own_window(message));
        }

        for effect in effects.delayed {
            self.apply_delayed(sender, effect)?;
        }
        for OperationEffect { operation, request } in effects.operations {
            let call = serde_json::from_slice::<TaskCall>(request.bytes());
            let argument = call.as_ref().map_or(request.bytes(), |call| call.value.get().as_bytes());
            self.effects.asked.push(Sent::new(operation.as_str(), argument));
            self.open.push(OpenQuestion {
                asker: sender.clone(),
                asked: operation,
                kind: QuestionKind::Task(request),
            });
        }
        effects.egress.into_iter().try_for_each(|record| self.send_out(sender, record))
    }

    fn apply_delayed(&mut self, sender: &Address, effect: DelayedEffect) -> Result {
        let is_of_sender =
            |timer: &Timer| timer.message.caller.as_ref().is_some_and(|it| it.id() == sender.id());
        if effect.is_removal() {
            let is_own =
                |it: &Timer| it.message.target == *sender && it.message.caller.as_ref() == Some(sender);
            self.timers.retain(|it| !is_own(it) || !effect.removes(it.token.as_deref()));
        } else if effect.token().is_some() {
            self.timers.retain(|timer| timer.token.as_deref() != effect.token() || !is_of_sender(timer));
        }
        if let DelayedEffect::Send { delay, message, token } = effect {
            // A timer that renews itself without a delay must not stop the clock.
            let delay_ms = u64::try_from(delay.as_millis())?.max(1);
            self.timers.push(Timer { due_ms: self.now_ms.saturating_add(delay_ms), token, message });
        }
        Ok(())
    }

    fn send_out(&mut self, sender: &Address, EgressRecord { egress, value }: EgressRecord) -> Result {
        if value.typename == ANNOUNCE_TYPENAME {
            return Ok(());
        }
        if let Some(question) = Question::from_value(&value) {
            let delivery = self.delivery_for(sender, &egress, &question.request.json_body());
            let is_to_function = delivery.is_some();
            self.effects
                .asked
                .push(Sent { delivery, ..Sent::new(egress.as_str(), question.text().as_bytes()) });

            let timeout_ms = self.now_ms.saturating_add(question.timeout_ms.unwrap_or_default());
            let kind = if is_to_function {
                QuestionKind::Function(question.answer(), timeout_ms)
            } else {
                QuestionKind::Service(question.answer(), timeout_ms)
            };
            self.open.push(OpenQuestion { asker: sender.clone(), asked: egress, kind });
            return Ok(());
        }
        if let Some(session) = self.application.mqtt().find(|session| session.name == egress)
            && let Role::Egress(config) = &session.role
        {
            let record = outbox_of(config, Some(sender), &value, MessageId::NONE)
                .map_err(|error| error.to_string())?;
            self.effects.published.push(Sent::new(&record.topic, &record.payload));
            let routed =
                inputs::record(&self.application, Some(session), &record.topic, &record.payload, record.qos)?;
            self.messages.extend(inputs::without_repeats(routed, self.now_ms, &mut self.seen)?);
        } else if let Some(config) = self.application.connectors().iter().find(|it| *it.name() == egress) {
            let envelope = Envelope::new(Some(sender.clone()), value, None);
            let (_, body) = config.show(&OutgoingValue {
                envelope: &envelope,
                message_id: MessageId::NONE,
                has_room: true,
            })?;
            let delivery = self.delivery_for(sender, &egress, &body);
            self.effects.published.push(Sent { delivery, ..Sent::new(egress.as_str(), &body) });
        }
        Ok(())
    }

    /// Returns `None` unless the egress has a function.
    fn delivery_for(&mut self, sender: &Address, egress: &TypeName, json: &[u8]) -> Option<Delivery<String>> {
        // The function of an output is bound as the operation with the name of its egress.
        if !self.application.operations.contains_key(egress) {
            return None;
        }
        self.deliveries += 1;
        let key = format!("harness-{}", self.deliveries);
        Some(Delivery::new(key, sender.id(), String::from_utf8_lossy(json).into_owned()))
    }
}

impl OpenQuestion {
    fn timeout_ms(&self) -> Option<u64> {
        match self.kind {
            QuestionKind::Service(_, timeout_ms) | QuestionKind::Function(_, timeout_ms) => Some(timeout_ms),
            QuestionKind::Task(_) => None,
        }
    }

    fn is_task_of(&self, question: &str) -> bool {
        let QuestionKind::Task(request) = &self.kind else { return false };
        serde_json::from_slice::<TaskCall>(request.bytes()).is_ok_and(|call| call.is_part_of(question))
    }

    /// `response` has the status and the body, or is `None` for a timeout.
    fn answer(self, response: Option<(u16, &str)>) -> Result<Message> {
        let Self { asker, asked, kind } = self;
        let (caller, argument) = match kind {
            QuestionKind::Service(answer, _) => {
                (Address::new(CONNECTOR_TYPE, asked.as_str())?, with_response(answer, response).to_value())
            }
            QuestionKind::Function(answer, _) => {
                (Address::new(CONNECTOR_TYPE, asked.as_str())?, with_result(answer, response).to_value())
            }
            QuestionKind::Task(request) => {
                let outcome = match response.unwrap_or_default() {
                    (200..=299, json) => {
                        OperationOutcome::Success(json_value(JSON_TYPENAME, json.as_bytes()))
                    }
                    (_, reason) => OperationOutcome::Failure(reason.to_owned()),
                };
                (asker.clone(), OperationResult { operation: asked, request, outcome }.into())
            }
        };
        Ok(Message { target: asker, caller: Some(caller), argument, headers: None })
    }
}

/// A function has no status, so the test's status only chooses between a result and the two kinds of failure.
fn with_result(answer: RawAnswer, response: Option<(u16, &str)>) -> RawAnswer {
    match response {
        Some((200..=299, json)) => answer.with_body(json.as_bytes()),
        Some((status, reason)) if is_refusal_status(status) => answer.rejected(reason),
        Some((_, reason)) => answer.unknown(reason),
        None => answer.complete_for_test(None),
    }
}

/// As on a node, only a 304 or a refusal (most 4xx statuses) rules out that a failed request has had an
/// effect.
fn with_response(answer: RawAnswer, response: Option<(u16, &str)>) -> RawAnswer {
    let is_unknown =
        response.is_some_and(|(status, _)| status >= 300 && status != 304 && !is_refusal_status(status));
    let answer = answer.complete_for_test(response);
    RawAnswer { rejected: answer.rejected && !is_unknown, ..answer }
}
