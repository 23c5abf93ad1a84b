//! The function of an [`Output::to`](crate::Output::to), which gets committed results as [`Delivery`]s.
//!
//! The module binds that function as an operation, which the node runs with one JSON array.

use std::sync::{Arc, Mutex, PoisonError};

use fogfun_core::value::json::DELIVERIES_TYPENAME;
use fogfun_core::{FunctionError, TypedValue};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::Result;

/// A committed result or question, as the function of an [`Output::to`](crate::Output::to) or a
/// [`Service::to`](crate::Service::to) gets it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Delivery<T> {
    /// A text that identifies this result or question. A repeat of it has the same key.
    pub key: String,
    /// The id of the object that has sent the value.
    pub id: String,
    /// The published value, or the question.
    pub value: T,
}

impl<T> Delivery<T> {
    /// Makes a delivery, for a test of the function.
    pub fn new(key: impl Into<String>, id: impl Into<String>, value: T) -> Self {
        Self { key: key.into(), id: id.into(), value }
    }
}

/// The user's function, with the code that reads its argument. Only `Output::to` requires `Deserialize`.
pub(crate) struct TypedReceiver<T> {
    function: fn(Vec<Delivery<T>>) -> Result,
    read: fn(&[u8]) -> serde_json::Result<Vec<Delivery<T>>>,
}

impl<T: Serialize + DeserializeOwned> TypedReceiver<T> {
    pub(crate) const fn new(function: fn(Vec<Delivery<T>>) -> Result) -> Self {
        Self { function, read: read_deliveries::<T> }
    }
}

fn read_deliveries<T: Serialize + DeserializeOwned>(json: &[u8]) -> serde_json::Result<Vec<Delivery<T>>> {
    let stored: Vec<Delivery<&RawValue>> = serde_json::from_slice(json)?;
    stored.into_iter().map(|it| Ok(Delivery::new(it.key, it.id, read_whole(it.value.get())?))).collect()
}

/// Refuses a value that would lose a key, as after the rename of a field that has a default.
pub(crate) fn read_whole<T: Serialize + DeserializeOwned>(json: &str) -> serde_json::Result<T> {
    let mut unknown = None;
    let note = |path: serde_ignored::Path<'_>| _ = unknown.get_or_insert_with(|| path.to_string());
    let value: T = serde_ignored::deserialize(&mut serde_json::Deserializer::from_str(json), note)?;
    let Some(path) = unknown else { return Ok(value) };

    // A type may write a key that it does not read, such as the tag of a struct.
    let rewritten: Value = serde_json::from_str(&serde_json::to_string(&value)?)?;
    if rewritten == serde_json::from_str::<Value>(json)? {
        return Ok(value);
    }

    // `serde_ignored` writes `?` for each `Option` along the path.
    let key = path.replace("?.", "");
    Err(serde_json::Error::custom(format!(
        "it has the key `{key}`, which the type lacks. After a rename, add `#[serde(alias = …)]`"
    )))
}

impl<T: 'static> TypedReceiver<T> {
    pub(crate) fn erase(&self) -> Deliverer {
        let Self { function, read } = *self;
        let call = move |json: &[u8]| {
            // No retry makes a value readable, so it becomes a dead letter and holds up no other.
            let unreadable =
                |error| FunctionError::caused_by("the value does not fit the output's type", error);
            function(read(json).map_err(|error| unreadable(error).into_terminal())?)
        };
        Deliverer { address: function as usize, call: Arc::new(call) }
    }
}

/// The function of an output, whatever the type of its values.
#[derive(Clone)]
pub struct Deliverer {
    /// Identifies the user's function.
    pub(crate) address: usize,
    call: Arc<JsonCall>,
}

type JsonCall = dyn Fn(&[u8]) -> Result + Send + Sync;

impl Deliverer {
    /// Returns the operation of the output `name`. `place` is its file and its line.
    pub(crate) fn into_operation(
        self,
        name: &'static str,
        place: &'static str,
        lock: Arc<Mutex<()>>,
    ) -> impl Fn(&TypedValue) -> Result<TypedValue> + Send + Sync {
        move |deliveries| {
            if deliveries.typename != DELIVERIES_TYPENAME {
                return Err(FunctionError::terminal(format!("`{name}` is an output: publish to it")));
            }
            let _alone = lock.lock().unwrap_or_else(PoisonError::into_inner);
            (self.call)(deliveries.bytes())
                .map_err(|error| FunctionError::caused_by(format!("for the output at {place}"), error))?;
            Ok(TypedValue::default())
        }
    }
}
