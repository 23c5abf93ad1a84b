//! The function of a [`Service::to`](crate::Service::to), which gets each question as one [`Delivery`].
//!
//! The module binds that function as an operation, which the node runs with one attempt at a question. The
//! node gives up a call at its timeout, but cannot stop it. So only this file knows which calls still run.

use std::sync::{Arc, Mutex, PoisonError};

use fogfun_core::value::asked_function::{ASKED_TYPENAME, AskedArgument, FunctionVerdict};
use fogfun_core::{FunctionError, TypedValue};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Result;
use crate::deliveries::{Delivery, read_whole};

/// The user's function, with the code that reads its argument and writes its result. Only `Service::to`
/// requires the traits for that.
pub(crate) struct TypedAnswerer<Q, R> {
    function: fn(Delivery<Q>) -> Result<R>,
    read: fn(&str) -> serde_json::Result<Q>,
    write: fn(&R) -> serde_json::Result<Vec<u8>>,
}

impl<Q: Serialize + DeserializeOwned, R: Serialize> TypedAnswerer<Q, R> {
    pub(crate) const fn new(function: fn(Delivery<Q>) -> Result<R>) -> Self {
        Self { function, read: read_whole::<Q>, write: serde_json::to_vec::<R> }
    }
}

impl<Q: 'static, R: 'static> TypedAnswerer<Q, R> {
    pub(crate) fn erase(&self) -> Answerer {
        let Self { function, read, write } = *self;
        let call = move |asked: &AskedArgument| {
            let value = match read(asked.value.get()) {
                Ok(value) => value,
                Err(error) => {
                    let reason = format!("the question does not fit the function's type: {error}");
                    return Ok(FunctionVerdict::UnfitQuestion(reason));
                }
            };
            match function(Delivery::new(&asked.key, &asked.id, value)).map(|answer| write(&answer)) {
                Ok(Ok(json)) => Ok(FunctionVerdict::Returned(json.into())),
                Ok(Err(error)) => {
                    Ok(FunctionVerdict::UnfitAnswer(format!("the function's answer is not JSON: {error}")))
                }
                Err(error) if error.is_terminal() => Ok(FunctionVerdict::Refused(error.to_string())),
                Err(error) => Err(error),
            }
        };
        Answerer { address: function as usize, call: Arc::new(call) }
    }
}

/// The function of a service, whatever the types of its questions and answers.
#[derive(Clone)]
pub struct Answerer {
    /// Identifies the user's function.
    pub(crate) address: usize,
    call: Arc<AskedCall>,
}

type AskedCall = dyn Fn(&AskedArgument) -> Result<FunctionVerdict> + Send + Sync;

impl Answerer {
    /// Returns the operation of the service `name`. `place` is its file and its line.
    pub(crate) fn into_operation(
        self,
        name: &'static str,
        place: &'static str,
        running: Arc<RunningCalls>,
    ) -> impl Fn(&TypedValue) -> Result<TypedValue> + Send + Sync {
        move |argument| {
            if argument.typename != ASKED_TYPENAME {
                return Err(FunctionError::terminal(format!("`{name}` is a service: ask it with `cx.ask`")));
            }
            let asked: AskedArgument = serde_json::from_slice(argument.bytes())?;

            let verdict = match running.begin(&asked) {
                Ok(_call) => (self.call)(&asked).map_err(|error| {
                    FunctionError::caused_by(format!("for the service at {place}"), error)
                })?,
                Err(asker) => FunctionVerdict::Busy(format!("its call for {asker} has not returned")),
            };
            Ok(verdict.into_value())
        }
    }
}

/// The addresses of the askers for which one function runs, the oldest call first.
#[derive(Default)]
pub(crate) struct RunningCalls(Mutex<Vec<String>>);

impl RunningCalls {
    /// Allows one call for each asker, and `calls_max` in all. The error names an asker that is in the way.
    fn begin(&self, asked: &AskedArgument) -> std::result::Result<RunningCall<'_>, String> {
        let asker = format!("{}/{}", asked.asker, asked.id);
        let mut askers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if askers.contains(&asker) {
            return Err(asker);
        }
        if askers.len() >= asked.calls_max {
            return Err(askers.first().cloned().unwrap_or(asker));
        }
        askers.push(asker.clone());
        Ok(RunningCall { all: self, asker })
    }
}

/// Ends its call when it is dropped, which a panic does too.
struct RunningCall<'a> {
    all: &'a RunningCalls,
    asker: String,
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        let mut askers = self.all.0.lock().unwrap_or_else(PoisonError::into_inner);
        askers.retain(|asker| *asker != self.asker);
    }
}
