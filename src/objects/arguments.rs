//! Fills the parameters of a method from a record, a request, a call, a tick or a window.

use fogfun_core::admin::objects::ArgumentTexts;
use fogfun_core::value::json::is_plain;
use fogfun_core::value::question::RawAnswer;
use fogfun_core::{Context, FunctionError, Headers, Tick, TypedValue, Value as _, Window, Windows};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Value};

use crate::call::{Reply, StoredCall};
use crate::class::{Argument, Method, Parameter};
use crate::encoding::{decode_payload, decode_text, lacks_float};
use crate::garbled_keys::MarkedJson;
use crate::lenient::{JsonNormaliser, json_of_payload, json_of_text, list_at};
use crate::questions::Answers;
use crate::rejection::rejection;
use crate::served_class::ServedClass;
use crate::shape::Kind;

/// What a method has returned as JSON, if a caller waits for the result and the reply is not deferred.
pub type Called = Result<Option<Box<RawValue>>, NoResultReason>;

/// Why a call has no result.
pub enum NoResultReason {
    /// The method has returned this error, or a request does not fit its parameters.
    Error(FunctionError),
    /// The method could not run, or one of its effects has failed. Unlike the method's own error, this never
    /// counts as a rejection of the call.
    Fault(FunctionError),
    /// The message is skipped for this reason, such as an empty payload or an operator's wrong argument.
    Skipped(String),
    /// The message was a window timer, and the windows handled it without calling a method.
    NoCall,
}

pub struct Arguments<'a> {
    served: &'a ServedClass,
    method: &'a Method,
    source: ArgumentSource<'a>,
    /// How many of the method's parameters have been read so far, which is the index of the next one.
    filled: usize,
    is_awaited: bool,
    /// Whether the method has got a `Failed`.
    pub(crate) has_failed_answer: bool,
}

pub(crate) enum ArgumentSource<'a> {
    /// A record's payload and headers. For a `…/set` topic, also the index of the field that gets the payload
    /// before the method runs.
    Record(&'a TypedValue, Option<&'a Headers>, Option<usize>),
    Request(&'a TypedValue),
    /// A call, and the answers if it is a continuation.
    Call(&'a StoredCall, Option<Vec<RawAnswer>>),
    Operator(&'a ArgumentTexts),
    Tick(&'a TypedValue),
    Window(&'a TypedValue),
}

impl<'a> ArgumentSource<'a> {
    /// If the payload has JSON keys that are not UTF-8, returns it in a form that serde can read. Fails if
    /// the method may need such a key.
    #[inline]
    pub(crate) fn readable_payload(
        &self,
        served: &ServedClass,
        method: &Method,
    ) -> Result<Option<TypedValue>, NoResultReason> {
        let (Self::Record(payload, ..) | Self::Request(payload)) = self else { return Ok(None) };
        let Some(marked) = MarkedJson::from_payload(payload) else { return Ok(None) };
        let is_request = matches!(self, Self::Request(_));

        for Parameter { name, shape, .. } in method.parameters.iter().filter(|it| it.capture.is_none()) {
            let takes_whole = !is_request || method.parameters.len() == 1;
            let whole = if takes_whole { marked.check_whole(shape, &served.structs) } else { Ok(()) };
            let field = if is_request { marked.check_field(name, shape, &served.structs) } else { Ok(()) };
            if let Err(error) = whole.and(field) {
                let reason = format!("{}::{} cannot read `{name}`: {error}", served.class.title, method.name);
                return Err(match is_request {
                    true => NoResultReason::Error(rejection(reason)),
                    false => NoResultReason::Fault(FunctionError::terminal(reason)),
                });
            }
        }
        Ok(Some(TypedValue::new(payload.typename.clone(), marked.bytes)))
    }

    pub(crate) fn with_payload(self, payload: Option<&'a TypedValue>) -> Self {
        match (self, payload) {
            (Self::Record(_, headers, field), Some(payload)) => Self::Record(payload, headers, field),
            (Self::Request(_), Some(payload)) => Self::Request(payload),
            (other, _) => other,
        }
    }
}

impl<'a> Arguments<'a> {
    pub(crate) fn new(
        served: &'a ServedClass,
        method: &'a Method,
        source: ArgumentSource<'a>,
        is_awaited: bool,
    ) -> Self {
        Self { served, method, source, filled: 0, is_awaited, has_failed_answer: false }
    }

    pub(crate) fn assigned_field(&self) -> Option<usize> {
        if let ArgumentSource::Record(.., field) = self.source { field } else { None }
    }

    /// Whether the message is an MQTT record with an empty payload, which the method takes as a text.
    pub(crate) fn is_empty_text(&self) -> bool {
        let ArgumentSource::Record(payload, Some(headers), None) = &self.source else { return false };
        payload.bytes().is_empty()
            && headers.bytes("qos").is_some()
            && self.method.payloads().any(|parameter| parameter.shape.present().kind() == Kind::Text)
    }

    /// Whether the arguments are those of a message, a timer, a question, a continuation or an operator.
    pub(crate) fn is_call(&self) -> bool {
        matches!(self.source, ArgumentSource::Call(..) | ArgumentSource::Operator(_))
    }

    pub fn take<T: Argument>(&mut self, context: &Context<'_>) -> Result<T, NoResultReason> {
        let parameter = &self.method.parameters[self.filled];
        self.filled += 1;

        match self.read::<T::Read>(parameter) {
            Ok(value) => Ok(value.into()),
            Err(error) => self.read_leniently::<T::Read>(parameter, context, error).map(Into::into),
        }
    }

    /// Reads a value that serde has refused with `error` again, in the spelling that it accepts.
    #[cold]
    fn read_leniently<T: DeserializeOwned>(
        &self,
        parameter: &Parameter,
        context: &Context<'_>,
        mut error: serde_json::Error,
    ) -> Result<T, NoResultReason> {
        let respeller = JsonNormaliser::new(&self.served.structs, context);
        if let Some(given) = self.given_by_device(parameter) {
            let respelled = respeller.respelled(given.clone(), &parameter.shape);
            let remaining = match serde_path_to_error::deserialize(&respelled) {
                Ok(value) => return Ok(value),
                Err(remaining) => remaining,
            };

            let found = list_at(&respelled, remaining.path());
            let reason = match remaining.path().iter().next() {
                Some(_) => format!("{} in `{}`", remaining.inner(), remaining.path()),
                // The first error names a spelling that is now accepted.
                None if respelled != given => remaining.inner().to_string(),
                None => error.to_string(),
            };
            error = serde::de::Error::custom(reason + &found);
        }
        Err(self.unfit(parameter, &error))
    }

    /// Returns what a record, a request or an operator has for a parameter. The arguments of another object's
    /// call are stored values, so they stay strict.
    fn given_by_device(&self, parameter: &Parameter) -> Option<Value> {
        let shape = &parameter.shape;
        match (&self.source, &parameter.capture) {
            (ArgumentSource::Record(payload, ..), None) => json_of_payload(payload, shape),
            (ArgumentSource::Record(_, headers, _), Some(header)) => {
                Some(json_of_text((*headers)?.text(header)?, shape))
            }
            (ArgumentSource::Request(body), _) => {
                let whole = json_of_payload(body, shape)?;
                match whole.get(parameter.name) {
                    Some(Value::String(text)) => Some(json_of_text(text, shape)),
                    Some(field) => Some(field.clone()),
                    None => (self.method.parameters.len() == 1).then_some(whole),
                }
            }
            (ArgumentSource::Operator(texts), _) => Some(json_of_text(texts.get(parameter.name)?, shape)),
            (ArgumentSource::Call(..) | ArgumentSource::Tick(_) | ArgumentSource::Window(_), _) => None,
        }
    }

    fn read<T: DeserializeOwned>(&self, parameter: &Parameter) -> serde_json::Result<T> {
        let absent = || T::deserialize(Value::Null).or(Err(serde::de::Error::custom("it is missing")));
        match (&self.source, &parameter.capture) {
            (ArgumentSource::Record(payload, ..), None) => decode_payload(payload, &parameter.shape),
            (ArgumentSource::Record(_, headers, _), Some(header)) => {
                match headers.and_then(|it| it.text(header)) {
                    Some(text) => decode_text(text, &parameter.shape),
                    None => absent(),
                }
            }
            (ArgumentSource::Request(body), _) => self.read_request(body, parameter)?.map_or_else(absent, Ok),
            (ArgumentSource::Call(call, answers), _) => {
                let position = self.filled - 1 - usize::from(answers.is_some());
                let argument = call.args.get(position).or_else(|| call.kwargs.get(parameter.name));
                argument.map_or_else(absent, |json| serde_json::from_str(json.get()))
            }
            (ArgumentSource::Operator(texts), _) => {
                texts.get(parameter.name).map_or_else(absent, |text| decode_text(text, &parameter.shape))
            }
            (ArgumentSource::Tick(_) | ArgumentSource::Window(_), _) => absent(),
        }
    }

    /// Reads one parameter from an HTTP request's body. A method's only parameter gets the whole body if its
    /// type fits. Otherwise each parameter gets the JSON field of its name.
    fn read_request<T: DeserializeOwned>(
        &self,
        body: &TypedValue,
        parameter: &Parameter,
    ) -> serde_json::Result<Option<T>> {
        let whole = (self.method.parameters.len() == 1).then(|| decode_payload(body, &parameter.shape));
        if let Some(Ok(value)) = whole {
            return Ok(Some(value));
        }
        let fields: Option<Map<String, Value>> = serde_json::from_slice(body.bytes()).ok();
        if fields.is_none() && whole.is_none() && !is_empty(body) && !body.bytes().is_empty() {
            return Err(serde::de::Error::custom(
                "the body is neither a JSON object nor a form. Send JSON with `content-type: \
                 application/json`",
            ));
        }

        let is_whole_meant = fields.is_none() || parameter.shape.kind() == Kind::Struct;
        match fields.and_then(|mut fields| fields.remove(parameter.name)) {
            // The fields of a form or a query string are all texts.
            Some(Value::String(text)) => decode_text(&text, &parameter.shape).map(Some),
            Some(field) => T::deserialize(field).map(Some),
            None if is_whole_meant => whole.transpose(),
            None => Ok(None),
        }
    }

    #[cold]
    fn unfit(&self, parameter: &Parameter, error: &serde_json::Error) -> NoResultReason {
        let method = format!("{}::{}", self.served.class.title, self.method.name);
        let name = parameter.name;
        let remedy = match self.source {
            ArgumentSource::Record(payload, Some(headers), _)
                if is_empty(payload)
                    && parameter.capture.is_none()
                    && let Some(topic) = headers.text("topic") =>
            {
                return NoResultReason::Skipped(format!(
                    "{topic}: {method} needs `{name}`, but the payload has no value"
                ));
            }
            ArgumentSource::Record(..) if error.to_string().starts_with("missing field") => {
                ". If only some records have that field, make it an `Option`"
            }
            ArgumentSource::Call(..) if lacks_float(error) => {
                ". A message has no value in place of NaN or infinity, so make that number an `Option`, and \
                 retry the dead letter"
            }
            ArgumentSource::Call(..) => {
                ". If the method has changed, make a new parameter an `Option`, and retry the dead letter"
            }
            _ => "",
        };

        let reason = format!("{method} cannot read `{name}`: {error}{remedy}");
        match self.source {
            ArgumentSource::Request(_) => NoResultReason::Error(rejection(reason)),
            ArgumentSource::Operator(_) => NoResultReason::Skipped(reason),
            _ => NoResultReason::Fault(FunctionError::terminal(reason)),
        }
    }

    pub fn answer<A: Answers>(&mut self, context: &mut Context<'_>) -> Result<A, NoResultReason> {
        self.filled += 1;
        let ArgumentSource::Call(_, Some(answers)) = &mut self.source else {
            return Err(self.only_for("an answer"));
        };
        let mut answers = std::mem::take(answers).into_iter();
        let error = match A::read(&mut answers, context) {
            Ok(answer) if answers.len() == 0 => {
                self.has_failed_answer = answer.has_failed();
                return Ok(answer);
            }
            Ok(_) => "there are more answers than the method takes".into(),
            Err(error) => error,
        };
        Err(NoResultReason::Fault(FunctionError::terminal(format!(
            "the answer does not fit {}::{}: {error}. Correct its type, and retry the dead letter",
            self.served.class.title, self.method.name
        ))))
    }

    pub fn tick(&mut self) -> Result<Tick, NoResultReason> {
        self.filled += 1;
        let ArgumentSource::Tick(message) = self.source else { return Err(self.only_for("a tick")) };
        Tick::read(message).map_err(NoResultReason::Fault)
    }

    pub fn window<A: Serialize + DeserializeOwned>(
        &mut self,
        context: &mut Context<'_>,
        windows: &Windows<A>,
    ) -> Result<Window<A>, NoResultReason> {
        self.filled += 1;
        let ArgumentSource::Window(message) = self.source else { return Err(self.only_for("a window")) };
        windows.handle(context, message).map_err(NoResultReason::Fault)?.ok_or(NoResultReason::NoCall)
    }

    fn only_for(&self, what: &str) -> NoResultReason {
        let text = format!(
            "{}::{} takes {what}, but got another message",
            self.served.class.title, self.method.name
        );
        NoResultReason::Fault(FunctionError::terminal(text))
    }

    pub fn value<T: Returnable>(&self, returned: T) -> Called {
        if !self.is_awaited {
            return Ok(None);
        }
        returned.to_json().map(Some).map_err(|error| NoResultReason::Fault(error.into()))
    }

    pub fn reply<T: Returnable>(&self, Reply(returned): Reply<T>) -> Called {
        returned.map_or(Ok(None), |returned| self.value(returned))
    }
}

#[diagnostic::on_unimplemented(
    message = "a message cannot return `{Self}`",
    note = "derive `serde::Serialize` for a type of your own",
    note = "each method of a `#[function]` is a message, so move a helper into a second `impl`"
)]
pub trait Returnable {
    fn to_json(&self) -> serde_json::Result<Box<RawValue>>;
}

#[diagnostic::do_not_recommend]
impl<T: Serialize> Returnable for T {
    fn to_json(&self) -> serde_json::Result<Box<RawValue>> {
        to_raw_value(self)
    }
}

pub fn succeeded<T>(returned: Result<T, impl Into<FunctionError>>) -> Result<T, NoResultReason> {
    returned.map_err(|error| NoResultReason::Error(error.into()))
}

/// Devices send an empty payload or `null` for "no reading".
fn is_empty(payload: &TypedValue) -> bool {
    let is_null = is_plain(&payload.typename) && payload.bytes().trim_ascii() == b"null";
    is_null || payload.typename == String::TYPENAME && payload.bytes().is_empty()
}
