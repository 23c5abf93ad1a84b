//! The function of an [`Output::to`](crate::Output::to), which gets committed results as [`Delivery`]s.
//!
//! The module binds that function as an operation, which the node runs with one JSON array.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use fogfun_core::value::json::DELIVERIES_TYPENAME;
use fogfun_core::{FunctionError, TypedValue};
use fogfun_module::Module;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::Result;

/// A committed result, as the function of an [`Output::to`](crate::Output::to) gets it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Delivery<T> {
    /// A text that identifies this result. A repeat of the result has the same key.
    pub key: String,
    /// The id of the object that has published the value.
    pub id: String,
    /// The published value.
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
    pub(crate) fn erase(&self) -> Receiver {
        let Self { function, read } = *self;
        let call = move |json: &[u8]| {
            // No retry makes a value readable, so it becomes a dead letter and holds up no other.
            let unreadable =
                |error| FunctionError::caused_by("the value does not fit the output's type", error);
            function(read(json).map_err(|error| unreadable(error).into_terminal())?)
        };
        Receiver { address: function as usize, call: Arc::new(call) }
    }
}

/// The function of an output, whatever the type of its values.
#[derive(Clone)]
pub struct Receiver {
    /// Identifies the user's function.
    address: usize,
    call: Arc<JsonCall>,
}

type JsonCall = dyn Fn(&[u8]) -> Result + Send + Sync;

/// Binds the functions of an application's outputs as operations.
#[derive(Default)]
pub(crate) struct ReceiverBinder {
    /// A lock for each function, by its address, because two outputs may have the same function.
    locks: BTreeMap<usize, Arc<Mutex<()>>>,
}

impl ReceiverBinder {
    /// `place` is the file and the line of the output.
    pub(crate) fn bind(
        &mut self,
        module: Module,
        name: &'static str,
        place: &'static str,
        receiver: Receiver,
    ) -> Module {
        let lock = Arc::clone(self.locks.entry(receiver.address).or_default());
        module.operation(name, move |deliveries: &TypedValue| -> Result<TypedValue> {
            if deliveries.typename != DELIVERIES_TYPENAME {
                return Err(FunctionError::terminal(format!("`{name}` is an output: publish to it")));
            }
            let _alone = lock.lock().unwrap_or_else(PoisonError::into_inner);
            (receiver.call)(deliveries.bytes())
                .map_err(|error| FunctionError::caused_by(format!("for the output at {place}"), error))?;
            Ok(TypedValue::default())
        })
    }
}
