//! The function that serves an object: it finds the method for each message, and runs it on a struct freshly
//! loaded from the object's state.
//!
//! | message | method |
//! |---|---|
//! | a record with the header `method` | that one, or the setter of a field |
//! | a tick | the one that the schedule is named after |
//! | a call with the header `operator` | the one that `fogfun.call` names, or else none: see `built_in` |
//! | a call from a function or a timer | the one that its value names |
//! | a question, or a continuation | the asked one, or the one that the question has named |
//! | an answer, a timeout, or the outcome of a task | the continuation, if that closes the question |
//! | a message of windows | the one with `#[on_window]` |
//! | a message of an ended object | that of a window, a continuation, or `#[on_forget]`: see `endings` |
//! | any other | the one with `#[on_message]` |
//!
//! Only the node writes the headers `method` and `operator`, and the caller. So a record's payload never
//! chooses a method.

mod continuations;

use std::fmt::Display;
use std::sync::Arc;

use fogfun_core::admin::ended::{self, TimerLetter};
use fogfun_core::admin::objects::{
    ArgumentTexts, OPERATOR_HEADER, ObjectAnswer, ObjectRequest, OperatorCall,
};
use fogfun_core::admin::questions::{CONTINUATION_TYPENAME, TASK_TYPENAME, TIMEOUT_TYPENAME};
use fogfun_core::admin::windows::is_closed_window;
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::connector::replies::REFUSED;
use fogfun_core::function::removals::{Removal, is_last_window};
use fogfun_core::function::{OperationResult, WINDOWS_TYPENAME, windows_of};
use fogfun_core::remote::method::CALL_TYPENAME;
use fogfun_core::value::json::JSON_TYPENAME;
use fogfun_core::value::message::METHOD;
use fogfun_core::value::question::{ANSWER_TYPENAME, QUESTION_TYPENAME, Question, RawAnswer};
use fogfun_core::wiring::RESERVED_NAMESPACE;
use fogfun_core::{Address, Context, FunctionError, Headers, StatefulFunction, TypedValue};
use serde::Deserialize;

use crate::arguments::{ArgumentSource, Arguments, Called, NoResultReason};
use crate::built_in;
use crate::call::StoredCall;
use crate::class::{InputKind, Method};
use crate::cx::{Cx, UntypedContext};
use crate::egress::Egresses;
use crate::encoding::json_value;
use crate::endings::{self, Entered, Guest, Life};
use crate::fields::{FieldAccessMode, FieldsSnapshot, State};
use crate::garbled_keys::MarkedJson;
use crate::lenient::{JsonNormaliser, json_of_payload};
use crate::object::Object;
use crate::questions::{self, ReplyTo};
use crate::rejection::{is_rejection, refused_status};
use crate::served_class::ServedClass;

/// The function that routes messages to the methods of one type of object. Each worker has its own.
pub(crate) struct MethodDispatcher {
    served: Arc<ServedClass>,
    egresses: Arc<Egresses>,
    run: RunFn,
    snapshot: FieldsSnapshot,
    buffer: Vec<u8>,
    life: Life,
    /// Whether a timer of this call is probably a last action or a retry. It matters for an ended object.
    needs_timers: bool,
}

/// [`run`] for one type of object. It is the only code that is compiled separately for each type.
pub(crate) type RunFn = fn(MethodCall<'_, '_>) -> HandlerResult;

type HandlerResult = Result<(), NoResultReason>;

pub(crate) struct MethodCall<'a, 'c> {
    served: &'a ServedClass,
    index: usize,
    life: Life,
    needs_timers: &'a mut bool,
    snapshot: &'a mut FieldsSnapshot,
    arguments: Arguments<'a>,
    effects: UntypedContext<'a, 'c>,
}

pub(crate) fn run<F: Object>(call: MethodCall<'_, '_>) -> HandlerResult {
    let MethodCall { served, index, life, needs_timers, snapshot, mut arguments, effects } = call;
    let method = &served.class.methods[index];
    let assigned = arguments.assigned_field();
    let access = match method.is_mutating || assigned.is_some() {
        true => FieldAccessMode::Change,
        false if arguments.is_call() || method.is_request() => FieldAccessMode::Inspect,
        false => FieldAccessMode::Read,
    };
    let mut object = F::default();
    snapshot.load(effects.context, &served.fields, &mut object, access).map_err(NoResultReason::Fault)?;
    if let Some(index) = assigned {
        assign(effects.context, &mut object, served, index, effects.message)?;
    }
    let mut cx = Cx::new(effects);
    let called = object.call(index, &mut cx, &mut arguments);
    *needs_timers |= arguments.has_failed_answer;
    // The empty payload that clears a retained input must not revive an object, or publish a default.
    if arguments.is_empty_text() && !cx.effects.context.has_effects() {
        snapshot.skip_if_unchanged(&mut object);
    }
    finish(served, snapshot, &mut object, cx.effects, called, life)
}

fn finish(
    served: &ServedClass,
    snapshot: &mut FieldsSnapshot,
    object: &mut dyn State,
    effects: UntypedContext<'_, '_>,
    called: Called,
    life: Life,
) -> HandlerResult {
    let UntypedContext { context, reply, fault, is_forgotten, .. } = effects;
    if let Some(fault) = fault {
        return Err(NoResultReason::Fault(fault));
    }
    let outcome = match (called, reply) {
        (Ok(Some(returned)), Some(reply)) => Ok(reply.send_value(context, returned)?),
        (Ok(_), _) => Ok(()),
        (Err(NoResultReason::Error(error)), reply) if let Some(status) = refused_status(&error) => {
            reply.map_or(Ok(()), |reply| Ok(reply.send_refusal(context, status, &error.to_string())?))
        }
        // The method returned an error, but its changes are still stored below. The caller may discard them.
        (Err(error @ NoResultReason::Error(_)), _) => Err(error),
        (Err(stop), _) => return Err(stop),
    };

    if matches!(life, Life::Ended { may_ask: false, .. }) && questions::has_asked(context) {
        return Err(NoResultReason::Error(FunctionError::terminal(
            "this object has ended, but asks again and again. Set a field before `forget()`, and let the \
             continuation check it before it asks",
        )));
    }

    if life != Life::Present || is_last_window(context) {
        snapshot.store_changes(context, &served.fields, object)?;
    } else if !is_forgotten {
        snapshot.store(context, &served.fields, object)?;
    } else {
        if endings::has_more_to_do(context, served)? {
            snapshot.store_changes(context, &served.fields, object)?;
        }
        endings::end(context, served)?;
    }
    outcome
}

fn assign(
    context: &Context<'_>,
    object: &mut dyn State,
    served: &ServedClass,
    index: usize,
    payload: &TypedValue,
) -> HandlerResult {
    let field = &served.fields[index];
    let slot = object.slot(index);
    let Err(error) = slot.assign_payload(payload, &field.shape) else { return Ok(()) };
    let cannot_take =
        |error: &dyn Display| format!("`{}` cannot take this value: {error}", field.declared.name);
    if let Some(marked) = MarkedJson::from_payload(payload) {
        let checked = marked.check_whole(&field.shape, &served.structs);
        checked.map_err(|error| FunctionError::terminal(cannot_take(&error)))?;
        return assign(context, object, served, index, &json_value(JSON_TYPENAME, &marked.bytes));
    }

    let mut reason = cannot_take(&error);
    if let Some(given) = json_of_payload(payload, &field.shape) {
        let respelled =
            JsonNormaliser::new(&served.structs, context).respelled(given, &field.shape).to_string();
        if slot.load(JSON_TYPENAME, respelled.as_bytes()).is_ok() {
            return Ok(());
        }
        reason = format!("{reason}. It is {respelled:.80}");
    }
    Err(if payload.bytes().is_empty() {
        NoResultReason::Skipped(reason)
    } else {
        FunctionError::terminal(reason).into()
    })
}

impl From<FunctionError> for NoResultReason {
    fn from(error: FunctionError) -> Self {
        Self::Fault(error)
    }
}

impl StatefulFunction for MethodDispatcher {
    fn invoke(&mut self, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        let result = self.route(context, message);
        settle(context, result)
    }
}

/// A skipped message keeps its effects.
fn settle(context: &mut Context<'_>, result: HandlerResult) -> Result<(), FunctionError> {
    match result {
        Ok(()) | Err(NoResultReason::NoCall) => Ok(()),
        Err(NoResultReason::Error(error) | NoResultReason::Fault(error)) => Err(error),
        Err(NoResultReason::Skipped(reason)) => {
            context.note_skipped(reason);
            Ok(())
        }
    }
}

impl MethodDispatcher {
    pub(crate) fn new(served: Arc<ServedClass>, egresses: Arc<Egresses>, run: RunFn) -> Self {
        Self {
            served,
            egresses,
            run,
            snapshot: FieldsSnapshot::default(),
            buffer: Vec::new(),
            life: Life::Present,
            needs_timers: false,
        }
    }

    fn route(&mut self, context: &mut Context<'_>, message: &TypedValue) -> HandlerResult {
        if self.served.has_endings {
            endings::check_id_is_free(context, message)?;
        }

        if let Some(headers) = context.headers() {
            if let Some(method) = headers.text(METHOD) {
                return self.on_record(context, method, message, headers);
            }
            if let Some(schedule) = headers.text("schedule") {
                return self.on_tick(context, schedule, message);
            }
            if let Some(ticket) = headers.text(OPERATOR_HEADER) {
                return match parse(message)? {
                    ObjectRequest::Call(call) => self.on_operator_call(context, ticket, call, message),
                    request => Ok(built_in::handle(context, &self.served, ticket, request)?),
                };
            }
        }
        match context.caller() {
            Some(caller) if *caller.function_type() != REPLY_TYPE => {
                self.on_message(context, caller, message)
            }
            _ => self.on_other(context, message),
        }
    }

    fn on_record(
        &mut self,
        context: &mut Context<'_>,
        name: &str,
        message: &TypedValue,
        headers: &Headers,
    ) -> HandlerResult {
        let Some(index) = self.position(|method| method.stored == name) else {
            return self.set_field(context, name, message);
        };
        if !self.served.class.methods[index].is_request() || headers.bytes("qos").is_some() {
            return self.call(
                context,
                index,
                message,
                ArgumentSource::Record(message, Some(headers), None),
                None,
            );
        }
        let reply = context.caller().map(|client| ReplyTo::new(client, RawAnswer::default()));
        match (self.call(context, index, message, ArgumentSource::Request(message), reply.clone()), reply) {
            (Err(NoResultReason::Error(error)), Some(reply)) if is_rejection(&error) => {
                context.forget_effects();
                Ok(reply.send_refusal(context, REFUSED, &error.to_string())?)
            }
            (other, _) => other,
        }
    }

    fn set_field(&mut self, context: &mut Context<'_>, setter: &str, message: &TypedValue) -> HandlerResult {
        let fields = &self.served.fields;
        let index = fields.iter().position(|field| field.setter.as_deref() == Some(setter));
        let index = index.ok_or_else(|| self.no_method(setter))?;
        if let Some(method) = fields[index].on_set {
            return self.call(
                context,
                method,
                message,
                ArgumentSource::Record(message, context.headers(), Some(index)),
                None,
            );
        }
        let mut object = (self.served.make)();
        self.snapshot.load(context, fields, &mut *object, FieldAccessMode::Change)?;
        assign(context, &mut *object, &self.served, index, message)?;
        Ok(self.snapshot.store(context, fields, &mut *object)?)
    }

    fn on_tick(&mut self, context: &mut Context<'_>, schedule: &str, message: &TypedValue) -> HandlerResult {
        let index = self.named(schedule)?;
        let names_id = |kind: &InputKind| matches!(kind, InputKind::Schedule(keys) if !keys["id"].is_null());
        let class = &self.served.class;
        let is_directed =
            class.id.is_some() || class.methods[index].inputs.iter().any(|it| names_id(&it.kind));
        if !is_directed && !self.served.exists(context)? {
            return Err(NoResultReason::Skipped(
                "the object was removed while its tick was under way".to_owned(),
            ));
        }
        self.call(context, index, message, ArgumentSource::Tick(message), None)
    }

    fn on_message(
        &mut self,
        context: &mut Context<'_>,
        caller: &Address,
        message: &TypedValue,
    ) -> HandlerResult {
        match message.typename.as_str() {
            ANSWER_TYPENAME => {
                self.close(context, message, |context| questions::on_answer(context, caller, message))
            }
            _ if caller.function_type().namespace() == RESERVED_NAMESPACE => self.on_other(context, message),
            CALL_TYPENAME => self.on_call(context, message),
            QUESTION_TYPENAME => self.on_question(context, caller, message),
            TIMEOUT_TYPENAME => {
                self.close(context, message, |context| questions::on_timeout(context, message))
            }
            CONTINUATION_TYPENAME => self.on_continuation(context, message),
            WINDOWS_TYPENAME => self.on_windows(context, message),
            ended::TYPENAME if caller == context.self_address() => self.on_ended(context, caller, message),
            _ => match message.get::<OperationResult>() {
                Ok(result) if result.request.typename == TASK_TYPENAME => {
                    self.close(context, message, |context| questions::on_outcome(context, result))
                }
                _ => self.on_other(context, message),
            },
        }
    }

    /// Runs `call` on an ended object, or else on the present one.
    fn on_object(
        &mut self,
        context: &mut Context<'_>,
        ended: Option<Entered>,
        call: impl FnOnce(&mut Self, &mut Context<'_>) -> HandlerResult,
    ) -> HandlerResult {
        let Some(ended) = ended else { return call(self, context) };
        let life = ended.life();
        let mut on_ended = Self { life, ..Self::new(self.served.clone(), self.egresses.clone(), self.run) };
        Ok(ended.run(context, &self.served, |context| {
            let result = call(&mut on_ended, context);
            settle(context, result)?;
            Ok(on_ended.needs_timers)
        })?)
    }

    fn on_ended(
        &mut self,
        context: &mut Context<'_>,
        caller: &Address,
        message: &TypedValue,
    ) -> HandlerResult {
        // A node makes this dead letter itself.
        if let Some((TimerLetter { reason, is_quiet }, _)) = ended::split_letter(message) {
            return Err(if is_quiet {
                NoResultReason::Skipped(reason)
            } else {
                FunctionError::terminal(reason).into()
            });
        }

        let Some((ended, guest)) = Entered::for_message(context, &self.served, message)? else {
            return Ok(());
        };
        self.on_object(context, Some(ended), |this, context| match (guest, this.served.last_method()) {
            (Guest::Message(step), _) if is_closed_window(&step) => this.run_window(context, &step),
            (Guest::Message(step), _) => this.on_message(context, caller, &step),
            (Guest::LastMethod, Some(index)) => {
                this.needs_timers = true;
                this.call(context, index, message, ArgumentSource::Call(&StoredCall::default(), None), None)
            }
            (Guest::LastMethod | Guest::Nothing, _) => Ok(()),
        })
    }

    fn on_call(&mut self, context: &mut Context<'_>, message: &TypedValue) -> HandlerResult {
        let call: StoredCall = parse(message)?;
        let key = call.key.as_deref().unwrap_or_default();
        if call.is_removal() && endings::postpone_removal(context, &self.served, key)? {
            return Ok(());
        }
        self.run_call(context, message, &call)
    }

    fn run_call(
        &mut self,
        context: &mut Context<'_>,
        message: &TypedValue,
        call: &StoredCall,
    ) -> HandlerResult {
        match (self.named(&call.method), call.method.as_str()) {
            (Ok(index), _) => self.call(context, index, message, ArgumentSource::Call(call, None), None),
            // Every Python class has the methods `forget` and `_expired`, so accept calls to them in Rust
            // too.
            (Err(_), "forget") => Ok(endings::end(context, &self.served)?),
            (Err(_), "_expired") => {
                Err(NoResultReason::Skipped("the fields of an object in Rust do not expire".to_owned()))
            }
            (Err(error), _) => Err(error.into()),
        }
    }

    /// Runs the method that another object has asked, and answers with its result or rejection. For any other
    /// error the worker sends the answer, and reports the error in `status`.
    fn on_question(
        &mut self,
        context: &mut Context<'_>,
        caller: &Address,
        message: &TypedValue,
    ) -> HandlerResult {
        #[derive(Deserialize)]
        struct QuestionBody {
            call: StoredCall,
        }
        let QuestionBody { call } = parse(message)?;
        let question = Question::from_value(message)
            .ok_or_else(|| FunctionError::terminal("the question is malformed"))?;
        let reply = ReplyTo::new(caller, question.answer());
        match self.call(
            context,
            self.named(&call.method)?,
            message,
            ArgumentSource::Call(&call, None),
            Some(reply.clone()),
        ) {
            Err(NoResultReason::Error(error)) if error.is_terminal() => {
                context.forget_effects();
                Ok(reply.send_failure(context, &error.to_string(), true)?)
            }
            other => other,
        }
    }

    /// Runs the method that an operator has called. The operator waits, so any error is an answer at once.
    fn on_operator_call(
        &mut self,
        context: &mut Context<'_>,
        ticket: &str,
        OperatorCall { name, arguments, may_create }: OperatorCall,
        message: &TypedValue,
    ) -> HandlerResult {
        let reply = ReplyTo::operator(context, ticket);
        let refusal = |error: String| ObjectAnswer { error: Some(error), ..ObjectAnswer::default() };
        let answer = match self.callable(&name, &arguments) {
            Err(error) => ObjectAnswer { is_invalid: true, ..refusal(error) },
            Ok(_) if !may_create && !self.served.exists(context)? => {
                ObjectAnswer { is_new: true, ..refusal("the object has no state".to_owned()) }
            }
            Ok(index) => {
                match self.call(
                    context,
                    index,
                    message,
                    ArgumentSource::Operator(&arguments),
                    Some(reply.clone()),
                ) {
                    Ok(()) | Err(NoResultReason::NoCall) => return Ok(()),
                    Err(NoResultReason::Skipped(error)) => {
                        ObjectAnswer { is_invalid: true, ..refusal(error) }
                    }
                    Err(NoResultReason::Error(error) | NoResultReason::Fault(error)) => {
                        refusal(error.to_string())
                    }
                }
            }
        };
        context.forget_effects();
        Ok(reply.send_to_operator(context, answer)?)
    }

    /// Finds the method that an operator has named, if it has a parameter for each of the arguments.
    fn callable(&self, name: &str, arguments: &ArgumentTexts) -> Result<usize, String> {
        let title = self.served.class.title;
        let index = self.position(|method| method.name == name && method.is_callable());
        let index =
            index.ok_or_else(|| format!("{title} has no method `{name}` that an operator can call"))?;
        let parameters = &self.served.class.methods[index].parameters;
        match arguments.keys().find(|given| parameters.iter().all(|parameter| parameter.name != *given)) {
            Some(unknown) => Err(format!("{title}::{name} has no parameter `{unknown}`")),
            None => Ok(index),
        }
    }

    fn on_windows(&mut self, context: &mut Context<'_>, message: &TypedValue) -> HandlerResult {
        if let Some(removal) = Removal::from_message(message) {
            if removal.is_decided {
                return Ok(endings::end(context, &self.served)?);
            }
            let forget = endings::take_timed_removal(context)?;
            return self.run_call(context, &forget, &parse(&forget)?);
        }

        let may_be_late = !context.is_on_node() && is_closed_window(message);
        let ended = if may_be_late { Entered::for_late_window(context)? } else { None };
        self.on_object(context, ended, |this, context| this.run_window(context, message))
    }

    fn run_window(&mut self, context: &mut Context<'_>, message: &TypedValue) -> HandlerResult {
        let state = windows_of(message)?;
        let index = self.position(|method| method.windows() == Some(&state)).ok_or_else(|| {
            FunctionError::terminal(format!(
                "no method takes the windows `{state}`: mark one with `#[on_window(…)]`"
            ))
        })?;
        self.call(context, index, message, ArgumentSource::Window(message), None)
    }

    fn on_other(&mut self, context: &mut Context<'_>, message: &TypedValue) -> HandlerResult {
        let is_of_operator = context.caller().is_none() && context.headers().is_none();
        let mut index = self.position(Method::takes_any_message);
        if index.is_none() && is_of_operator {
            index = self.only_input();
        }
        let index = index.ok_or_else(|| {
            FunctionError::terminal(format!(
                "no method of {} handles this message. Publish it to a method's topic, or mark a method with \
                 `#[on_message]` and retry the dead letter",
                self.served.class.title
            ))
        })?;
        self.call(context, index, message, ArgumentSource::Record(message, context.headers(), None), None)
    }

    /// Returns the only method that handles records, if there is just one. It gets test messages from the
    /// live page, which have no topic.
    fn only_input(&self) -> Option<usize> {
        let takes_records = |method: &Method| method.topics().next().is_some() || method.is_request();
        let count = self.served.class.methods.iter().filter(|method| takes_records(method)).count();
        if count == 1 { self.position(takes_records) } else { None }
    }

    fn call(
        &mut self,
        context: &mut Context<'_>,
        index: usize,
        message: &TypedValue,
        source: ArgumentSource<'_>,
        reply: Option<ReplyTo>,
    ) -> HandlerResult {
        let Self { served, egresses, run, snapshot, buffer, life, needs_timers } = self;
        let method = &served.class.methods[index];
        if let ArgumentSource::Call(call, answers) = &source
            && call.args.len() + usize::from(answers.is_some()) > method.parameters.len()
        {
            return Err(too_many_arguments(served.class.title, method).into());
        }
        let readable = source.readable_payload(served, method)?;
        let source = source.with_payload(readable.as_ref());
        let arguments = Arguments::new(served, method, source, reply.is_some());
        let effects =
            UntypedContext { context, egresses, message, buffer, reply, fault: None, is_forgotten: false };
        run(MethodCall { served, index, life: *life, needs_timers, snapshot, arguments, effects })
    }

    fn position(&self, is_it: impl Fn(&Method) -> bool) -> Option<usize> {
        self.served.class.methods.iter().position(is_it)
    }

    fn named(&self, stored: &str) -> Result<usize, FunctionError> {
        self.position(|method| method.stored == stored).ok_or_else(|| self.no_method(stored))
    }

    #[cold]
    fn no_method(&self, stored: &str) -> FunctionError {
        FunctionError::terminal(format!(
            "{} has no method `{stored}`. If you have renamed it, mark it with `#[stored(\"{stored}\")]`, and \
             retry the dead letter",
            self.served.class.title
        ))
    }
}

#[cold]
fn too_many_arguments(title: &str, method: &Method) -> FunctionError {
    FunctionError::terminal(format!(
        "a stored call has more arguments than {title}::{} takes. Put its parameters back, and retry the dead letter",
        method.name
    ))
}

fn parse<'a, T: Deserialize<'a>>(message: &'a TypedValue) -> Result<T, FunctionError> {
    serde_json::from_slice(message.bytes()).map_err(|error| FunctionError::from(error).into_terminal())
}
