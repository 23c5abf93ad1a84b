//! What `fogfun call` and the live page share: the checks before an operator's call of a method, and the
//! meaning of the object's answer.
//!
//! The checks use the stored declarations, so that a mistake sends no message. The object checks again, and
//! only it knows the types of the arguments. docs/internals/protocols/objects.md#calls is the protocol.

use std::fmt;

use fogfun_core::admin::AdminValue;
use fogfun_core::admin::objects::{ArgumentTexts, Class, Method, ObjectAnswer};
use fogfun_core::admin::wording::shell_quoted;
use fogfun_core::value::json::JSON_TYPENAME;
use fogfun_core::value::suggest;

/// What has become of a call. Its text says whether the call has had an effect, and whether it can still
/// happen.
pub enum OperatorCallOutcome {
    Returned(AdminValue),
    /// The method has run, but the continuation that replies for it has not replied in time.
    Deferred,
    /// A program or a helper has the call, and has not answered in time.
    Running,
    /// The node has given up a call whose method may have begun, for example because its program has exited.
    Interrupted(String),
    /// The object has no state, and the call was not allowed to create it.
    NoObject,
    /// The object has refused the method's name or an argument.
    Invalid(String),
    /// The method has raised an error or rejected the call, so its effects are undone.
    Failed(String),
    /// The method has run, but its reply is a failure.
    FailedLater(String),
    NotDelivered(String),
    Unknown,
}

impl OperatorCallOutcome {
    pub fn from_answer(answer: ObjectAnswer) -> Self {
        match answer {
            ObjectAnswer { unanswered: Some(why), .. } => Self::NotDelivered(why),
            ObjectAnswer { value: Some(json), .. } => {
                Self::Returned(AdminValue::new(JSON_TYPENAME, json.as_bytes()))
            }
            ObjectAnswer { error: Some(error), has_run: true, .. } => Self::FailedLater(error),
            ObjectAnswer { error: Some(error), has_begun: true, .. } => Self::Interrupted(error),
            ObjectAnswer { error: Some(error), is_invalid: true, .. } => Self::Invalid(error),
            ObjectAnswer { error: Some(_), is_new: true, .. } => Self::NoObject,
            ObjectAnswer { error: Some(error), .. } => Self::Failed(error),
            ObjectAnswer { has_run: true, .. } => Self::Deferred,
            ObjectAnswer { has_begun: true, .. } => Self::Running,
            ObjectAnswer { .. } => Self::Unknown,
        }
    }

    /// Whether the call may still take effect.
    pub fn is_unfinished(&self) -> bool {
        matches!(self, Self::Deferred | Self::Running | Self::Unknown)
    }
}

impl fmt::Display for OperatorCallOutcome {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Returned(_) => write!(formatter, "the method has run"),
            Self::Deferred => write!(
                formatter,
                "the method has run and has asked a question, but its reply has not come yet. Its changes stay, \
                 so do not repeat the call"
            ),
            Self::Running => write!(
                formatter,
                "the call was sent to the program, which has not answered yet. It may still take effect, so \
                 do not repeat the call"
            ),
            Self::Interrupted(error) => write!(
                formatter,
                "the call failed, and has changed nothing in the node: {error}. It is not retried, but what \
                 the method does outside the node may have happened, or may still happen"
            ),
            Self::NoObject => write!(formatter, "the object has no state, so the method was not called"),
            Self::Invalid(error) => write!(formatter, "{error}. The method was not called"),
            Self::Failed(error) => write!(formatter, "the call failed, and has changed nothing: {error}"),
            Self::FailedLater(error) => {
                write!(
                    formatter,
                    "the method has run, and its changes stay, but its reply is a failure: {error}"
                )
            }
            Self::NotDelivered(why) => {
                write!(formatter, "the call has changed nothing, and will not happen later, because {why}")
            }
            Self::Unknown => {
                write!(formatter, "no answer came, so the call may have happened, or may still happen")
            }
        }
    }
}

pub fn no_class(function_type: &str) -> String {
    format!("no class of `{function_type}` has run on this data, and only a class has methods to call")
}

pub fn method_of<'c>(function_type: &str, class: &'c Class, name: &str) -> Result<&'c Method, String> {
    let Some(methods) = &class.methods else {
        return Err(format!(
            "{function_type} has last run with an older FogFun, whose methods cannot be called: update FogFun \
             and its Python package, and restart the node"
        ));
    };
    match methods.iter().find(|method| method.name == name) {
        Some(method) => Ok(method),
        None if name == "forget" => Err(format!(
            "the built-in `forget` cannot be called: remove an object with `fogfun state delete {} ID`",
            shell_quoted(function_type)
        )),
        None => {
            let help = suggest::help(name, methods.iter().map(|method| method.name.as_str()));
            Err(format!("{function_type} has no method `{name}` that an operator can call; {help}"))
        }
    }
}

/// Fails if an argument has no parameter, or if a required parameter has no argument.
pub fn check_arguments(method: &Method, arguments: &ArgumentTexts) -> Result<(), String> {
    let parameters = &method.parameters;
    if let Some(unknown) = arguments.keys().find(|name| parameters.iter().all(|it| it.name != **name)) {
        return Err(format!("{} has no parameter `{unknown}`", signature_of(method)));
    }
    match parameters.iter().find(|it| it.is_required && !arguments.contains_key(&it.name)) {
        Some(missing) => Err(format!("{} needs a value for `{}`", signature_of(method), missing.name)),
        None => Ok(()),
    }
}

/// Formats a method as `` `refill(litres, [note])` ``, where brackets mark an optional parameter.
pub fn signature_of(method: &Method) -> String {
    let parameters = method.parameters.iter();
    let names: Vec<String> = parameters
        .map(|it| if it.is_required { it.name.clone() } else { format!("[{}]", it.name) })
        .collect();
    format!("`{}({})`", method.name, names.join(", "))
}

/// Returns whether a call may run although its object has no state. A class's fixed id needs no confirmation.
/// Fails if the operator has confirmed an id that no new object can have.
pub fn may_create(function_type: &str, class: &Class, id: &str, is_confirmed: bool) -> Result<bool, String> {
    match &class.id {
        Some(own) if own == id => Ok(true),
        _ if !is_confirmed => Ok(false),
        Some(own) => Err(format!("{function_type} has the fixed id `{own}`, so `{id}` cannot be created")),
        None => class.check_id(id).map(|()| true),
    }
}
