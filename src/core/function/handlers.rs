//! [`Handlers`]: a function that consists of one handler for each type of message.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::function::tick::{self, Tick};
use crate::function::windows::{self, Window, Windows};
use crate::function::{Answer, Context, FunctionError, StatefulFunction};
use crate::state::key::CONNECTOR_TYPE;
use crate::value::json::{JSON_TYPENAME, is_plain};
use crate::value::question::{ANSWER_TYPENAME, RawAnswer};
use crate::value::{TypeName, TypedValue, Value, ValueError};

type Call = dyn Fn(&mut Context<'_>, &TypedValue) -> Result<(), FunctionError> + Send + Sync;

/// A function that gives each message to the handler for its type.
///
/// ```
/// # use fogfun_core as fogfun;
/// use fogfun::{Context, FunctionError, Handlers, PersistedValue, Tick, TypeName};
///
/// const TOTALS: TypeName = TypeName::from_static("home/totals");
/// const TODAY: PersistedValue<f64> = PersistedValue::new("today");
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Used {
///     kwh: f64,
/// }
///
/// fogfun::json_value!(Used, "home/used");
///
/// fn used(context: &mut Context<'_>, used: Used) -> Result<(), FunctionError> {
///     let today = TODAY.get_or_default(context)?;
///     TODAY.set(context, today + used.kwh)
/// }
///
/// fn midnight(context: &mut Context<'_>, _tick: Tick) -> Result<(), FunctionError> {
///     let today = TODAY.get_or_default(context)?;
///     context.egress(&TOTALS, today)?;
///     TODAY.clear(context)
/// }
///
/// // `Module::bind` takes this as the function.
/// let meter = Handlers::new().on(used).on_tick(midnight);
/// ```
///
/// # Which handler gets a message
/// 1. A schedule's tick goes to [`on_tick`](Self::on_tick), a closed window to
///    [`on_window`](Self::on_window), and the answer of an egress to [`on_answer`](Self::on_answer).
/// 2. Any other message goes to the handler for its type name, or for a type whose
///    [earlier form](crate::json_value#an-earlier-form) has that name.
/// 3. JSON without a type name, such as a record with `format: json` and no `valueType`, goes to the handler
///    for `serde_json::Value`, or else to that for the only JSON type that is no unit struct.
/// 4. All else goes to the [`fallback`](Self::fallback). So does such JSON if it does not fit that type.
///
/// A message that no handler accepts becomes a dead letter at once, and so does a malformed message.
#[derive(Clone, Default)]
pub struct Handlers {
    typed: Vec<Handler>,
    tick: Option<Arc<Call>>,
    /// The handlers for closed windows, by the name of the windows.
    windows: BTreeMap<&'static str, Arc<Call>>,
    /// The handlers for answers, by the name of the egress that was asked.
    answers: BTreeMap<String, Arc<Call>>,
    fallback: Option<Arc<Call>>,
    /// Mistakes in registering the handlers, such as two for one type, that make some messages always fail.
    /// `check` reports them.
    mistakes: Vec<String>,
}

#[derive(Clone)]
struct Handler {
    typename: &'static str,
    has_typename: fn(&str) -> bool,
    /// Whether the type is JSON, and no unit struct. A timer's type is usually one, which `null` would fit,
    /// and a device must not be able to fire that timer.
    may_take_plain_json: bool,
    /// Whether a message can be decoded as the handler's type.
    fits: fn(&TypedValue) -> bool,
    call: Arc<Call>,
}

impl Handlers {
    /// A function without any handler.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds the handler for messages of the type `T`. If a type has two handlers, its messages fail.
    #[must_use]
    pub fn on<T: Value + 'static>(
        mut self,
        handler: impl Fn(&mut Context<'_>, T) -> Result<(), FunctionError> + Send + Sync + 'static,
    ) -> Self {
        if let Some(earlier) = self.typed.iter_mut().find(|earlier| earlier.typename == T::TYPENAME) {
            let mistake = format!("the function has two handlers for the type `{}`", T::TYPENAME);
            earlier.call = failing(&mut self.mistakes, mistake);
            return self;
        }
        self.typed.push(Handler {
            typename: T::TYPENAME,
            has_typename: T::has_typename,
            may_take_plain_json: T::IS_JSON && !(size_of::<T>() == 0 && T::decode(b"null").is_ok()),
            fits: |message| read::<T>(message).is_ok(),
            call: Arc::new(move |context, message| handler(context, read(message).map_err(unreadable)?)),
        });
        self
    }

    /// Adds the handler for the ticks of all schedules; [`Tick::schedule`] tells them apart. If there are two
    /// such handlers, ticks fail.
    #[must_use]
    pub fn on_tick(
        mut self,
        handler: impl Fn(&mut Context<'_>, Tick) -> Result<(), FunctionError> + Send + Sync + 'static,
    ) -> Self {
        self.tick = Some(match self.tick {
            Some(_) => failing(
                &mut self.mistakes,
                "the function calls `on_tick` twice; match on `tick.schedule`".to_owned(),
            ),
            None => Arc::new(move |context, message| handler(context, Tick::read(message)?)),
        });
        self
    }

    /// Adds the handler that is called with each of these windows when it closes. Without such a handler,
    /// both the closed windows and the timer that closes them fail as messages. They also fail if two
    /// handlers are added for windows of one name.
    #[must_use]
    pub fn on_window<A: Serialize + DeserializeOwned + 'static>(
        mut self,
        windows: &Windows<A>,
        handler: impl Fn(&mut Context<'_>, Window<A>) -> Result<(), FunctionError> + Send + Sync + 'static,
    ) -> Self {
        let name = windows.name();
        let windows = windows.clone();
        let call: Arc<Call> = if self.windows.contains_key(name) {
            failing(&mut self.mistakes, format!("the function has two handlers for the windows `{name}`"))
        } else {
            Arc::new(move |context, message| match windows.handle(context, message)? {
                Some(window) => handler(context, window),
                None => Ok(()),
            })
        };
        self.windows.insert(name, call);
        self
    }

    /// Adds the handler for the answers to the questions that the function [asks](Context::ask) this egress.
    /// If an egress has two handlers, its answers fail.
    #[must_use]
    pub fn on_answer<T: DeserializeOwned + 'static>(
        mut self,
        egress: &TypeName,
        handler: impl Fn(&mut Context<'_>, Answer<T>) -> Result<(), FunctionError> + Send + Sync + 'static,
    ) -> Self {
        let call: Arc<Call> = if self.answers.contains_key(egress.as_str()) {
            failing(
                &mut self.mistakes,
                format!("the function has two handlers for the answers of `{egress}`"),
            )
        } else {
            let egress = egress.clone();
            Arc::new(move |context, message| {
                let raw = RawAnswer::from_value(message).ok_or("the answer is malformed")?;
                let answer = Answer::from_raw(raw, |reason| context.note_unread(egress.as_str(), reason));
                handler(context, answer)
            })
        };
        self.answers.insert(egress.as_str().to_owned(), call);
        self
    }

    /// Sets the handler for the messages that no other handler accepts.
    #[must_use]
    pub fn fallback(
        mut self,
        handler: impl Fn(&mut Context<'_>, &TypedValue) -> Result<(), FunctionError> + Send + Sync + 'static,
    ) -> Self {
        self.fallback = Some(Arc::new(handler));
        self
    }

    #[doc(hidden)]
    pub fn mistakes(&self) -> &[String] {
        &self.mistakes
    }

    /// Says why every record of this type would become a dead letter, if it would.
    #[doc(hidden)]
    pub fn why_not_taken(&self, typename: &str) -> Option<String> {
        let is_taken = self.fallback.is_some()
            || self.typed.iter().any(|handler| (handler.has_typename)(typename))
            || is_plain(typename) && self.json_handlers().next().is_some();
        (!is_taken).then(|| self.not_taken(typename).to_string())
    }

    /// Says why no handler can be chosen for records of this type, if they are JSON without a type name.
    #[doc(hidden)]
    pub fn why_ambiguous(&self, typename: &str) -> Option<String> {
        let is_taken =
            self.fallback.is_some() || self.typed.iter().any(|handler| (handler.has_typename)(JSON_TYPENAME));
        (is_plain(typename) && !is_taken && self.json_handlers().count() > 1).then(|| self.ambiguity())
    }

    /// Chooses the handler for a message that has no handler under its own type name, or is plain JSON.
    #[inline(never)]
    fn choose(&self, context: &Context<'_>, message: &TypedValue) -> Result<&Call, FunctionError> {
        if let Some(schedule) = tick::schedule_of(context, message) {
            let handler = self.tick.as_deref().or(self.fallback.as_deref());
            let missing = || format!("no handler takes the tick of the schedule `{schedule}`; add `on_tick`");
            return handler.ok_or_else(|| FunctionError::terminal(missing()));
        }

        if message.typename == windows::MESSAGE_TYPENAME {
            let name = windows::sender_of(message)?;
            let handler = self.windows.get(name.as_str()).map(Arc::as_ref);
            let missing = || format!("no handler takes the windows `{name}`; add `on_window`");
            return handler.ok_or_else(|| FunctionError::terminal(missing()));
        }

        if message.typename == ANSWER_TYPENAME
            && let Some(egress) = context.caller().filter(|caller| *caller.function_type() == CONNECTOR_TYPE)
        {
            let handler = self.answers.get(egress.id()).map(Arc::as_ref).or(self.fallback.as_deref());
            let missing = || format!("no handler takes the answers of `{}`; add `on_answer`", egress.id());
            return handler.ok_or_else(|| FunctionError::terminal(missing()));
        }

        if let Some(handler) = self.typed.iter().find(|handler| (handler.has_typename)(&message.typename)) {
            return Ok(&*handler.call);
        }

        if is_plain(&message.typename) {
            return self.choose_for_plain_json(context, message);
        }
        self.fallback.as_deref().ok_or_else(|| self.not_taken(&message.typename))
    }

    fn choose_for_plain_json(
        &self,
        context: &Context<'_>,
        message: &TypedValue,
    ) -> Result<&Call, FunctionError> {
        let mut candidates = self.json_handlers();
        let first = candidates.next();
        let has_several = candidates.next().is_some();

        let chosen = if has_several {
            // The record may have waited, or become a dead letter, before its topic got a `valueType`.
            let typename = context.value_type_of_topic();
            typename.and_then(|typename| self.json_handlers().find(|it| (it.has_typename)(&typename)))
        } else {
            first
        };

        match (chosen, self.fallback.as_deref()) {
            (Some(handler), None) => Ok(&*handler.call),
            (Some(handler), Some(_)) if (handler.fits)(message) => Ok(&*handler.call),
            (_, Some(fallback)) => Ok(fallback),
            (None, None) if has_several => Err(FunctionError::terminal(format!(
                "{}; name its type with `valueType` in module.yaml, or with the header `fogfun-type`",
                self.ambiguity()
            ))),
            (None, None) => Err(self.not_taken(&message.typename)),
        }
    }

    fn json_handlers(&self) -> impl Iterator<Item = &Handler> {
        self.typed.iter().filter(|handler| handler.may_take_plain_json)
    }

    fn ambiguity(&self) -> String {
        format!("JSON without a type name may be any of {}", names(self.json_handlers()))
    }

    fn not_taken(&self, typename: &str) -> FunctionError {
        let taken = match (self.typed.is_empty(), self.tick.is_some()) {
            (true, true) => "only ticks".to_owned(),
            (true, false) => "nothing".to_owned(),
            (false, true) => format!("{} and ticks", names(&self.typed)),
            (false, false) => names(&self.typed),
        };
        FunctionError::terminal(format!("no handler takes the type `{typename}`; the function takes {taken}"))
    }
}

impl StatefulFunction for Handlers {
    #[inline]
    fn invoke(&mut self, context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        let typename = message.typename.as_str();
        match self.typed.iter().find(|handler| handler.typename == typename) {
            // Plain JSON does not go straight to its handler, because it may be a schedule's tick.
            Some(handler) if !is_plain(typename) => (handler.call)(context, message),
            _ => self.choose(context, message)?(context, message),
        }
    }
}

impl fmt::Debug for Handlers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handlers")
            .field("types", &names(&self.typed))
            .field("takes_ticks", &self.tick.is_some())
            .field("has_fallback", &self.fallback.is_some())
            .finish()
    }
}

/// Reads a message as a handler's argument. Unlike [`TypedValue::get`], it reads plain JSON as a `Json<T>`.
#[inline]
fn read<T: Value>(message: &TypedValue) -> Result<T, ValueError> {
    match message.get() {
        Err(ValueError::OtherType { found, .. }) if T::IS_JSON && is_plain(&found) => {
            T::decode(message.bytes())
        }
        read => read,
    }
}

/// Makes the error for a message that cannot be decoded. It is terminal, because a retry would read the same
/// bytes.
#[cold]
fn unreadable(error: ValueError) -> FunctionError {
    FunctionError::from(error).into_terminal()
}

fn failing(mistakes: &mut Vec<String>, text: String) -> Arc<Call> {
    mistakes.push(text.clone());
    Arc::new(move |_, _| Err(FunctionError::new(text.clone())))
}

fn names<'a>(handlers: impl IntoIterator<Item = &'a Handler>) -> String {
    let names: Vec<String> = handlers.into_iter().map(|handler| format!("`{}`", handler.typename)).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests;
