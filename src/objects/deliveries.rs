//! The function of an [`Output::to`](crate::Output::to), which gets committed results as [`Delivery`]s.
//!
//! The module binds that function as an operation, which the node runs with one JSON array.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use fogfun_core::value::json::DELIVERIES_TYPENAME;
use fogfun_core::{FunctionError, TypedValue};
use fogfun_module::Module;
use serde::Deserialize;
use serde::de::DeserializeOwned;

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

impl<T: DeserializeOwned> TypedReceiver<T> {
    pub(crate) const fn new(function: fn(Vec<Delivery<T>>) -> Result) -> Self {
        Self { function, read: |json| serde_json::from_slice(json) }
    }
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
