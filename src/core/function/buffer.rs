//! An append-only list per id.

use std::marker::PhantomData;

use smol_str::SmolStr;

use crate::function::effects::Change;
use crate::function::kinds::StateKind;
use crate::function::value::{decode_state, encode, state_name};
use crate::function::{Context, Expiration, FunctionError};
use crate::value::Value;
use crate::value::payload::Payload;

/// An append-only list per id. Appending writes only the new elements, and each element expires separately.
///
/// ```
/// # use fogfun_core as fogfun;
/// use fogfun::function::PersistedAppendingBuffer;
///
/// let readings = PersistedAppendingBuffer::<f64>::new("readings");
/// ```
#[derive(Clone, Debug)]
pub struct PersistedAppendingBuffer<T> {
    name: SmolStr,
    expiration: Expiration,
    holds: PhantomData<fn() -> T>,
}

impl<T: Value> PersistedAppendingBuffer<T> {
    /// The buffer of this name, without expiration.
    ///
    /// # Panics
    /// If the name is empty or longer than 64 bytes. In a `const` this fails at compile time.
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        Self::with_expiration(name, Expiration::None)
    }

    /// The buffer of this name, with an expiration for each of its elements.
    ///
    /// # Panics
    /// As [`new`](Self::new).
    #[must_use]
    pub const fn with_expiration(name: &'static str, expiration: Expiration) -> Self {
        Self { name: state_name(name), expiration, holds: PhantomData }
    }

    /// Appends one element.
    ///
    /// # Errors
    /// If the element is larger than the board's limit, by default 256 KiB, or storage cannot be read.
    pub fn append(&self, context: &mut Context<'_>, element: T) -> Result<(), FunctionError> {
        self.append_all(context, [element])
    }

    /// Appends elements in order.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    pub fn append_all(
        &self,
        context: &mut Context<'_>,
        elements: impl IntoIterator<Item = T>,
    ) -> Result<(), FunctionError> {
        let name = self.name(context)?;
        let first = match context.last_subkey(name)? {
            Some(last) => element_number(&last)?.saturating_add(1),
            None => 0,
        };
        self.put_from(context, first, elements)
    }

    /// Replaces all elements by these.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    pub fn replace_with(
        &self,
        context: &mut Context<'_>,
        elements: impl IntoIterator<Item = T>,
    ) -> Result<(), FunctionError> {
        self.clear(context)?;
        self.put_from(context, 0, elements)
    }

    /// The elements, oldest first.
    ///
    /// # Errors
    /// If an element is of another type or malformed, storage cannot be read, or the buffer is larger than a
    /// worker's memory.
    pub fn view(&self, context: &mut Context<'_>) -> Result<Vec<T>, FunctionError> {
        let name = self.name(context)?;
        let elements = context.read_all(name, self.expiration)?;
        elements.values().map(|element| decode_state(name, element)).collect()
    }

    /// Removes all elements.
    ///
    /// # Errors
    /// If the invocation's effects exceed their size limit.
    pub fn clear(&self, context: &mut Context<'_>) -> Result<(), FunctionError> {
        let name = self.name(context)?;
        context.stage(name, Change::Clear)
    }

    fn put_from(
        &self,
        context: &mut Context<'_>,
        first: u64,
        elements: impl IntoIterator<Item = T>,
    ) -> Result<(), FunctionError> {
        let name = self.name(context)?;
        for (number, element) in (first..).zip(elements) {
            let subkey = Payload::copy_from(&number.to_be_bytes());
            context.put(name, subkey, self.expiration, T::TYPENAME, encode(name, &element)?)?;
        }
        Ok(())
    }

    /// The name under which the entries are stored.
    #[must_use]
    #[doc(hidden)]
    pub fn stored_name(&self) -> &SmolStr {
        &self.name
    }

    /// Returns the state's name. Fails if the function also uses that name for another kind of state.
    fn name(&self, context: &mut Context<'_>) -> Result<&SmolStr, FunctionError> {
        context.note_kind(&self.name, StateKind::Buffer)?;
        Ok(&self.name)
    }
}

fn element_number(subkey: &Payload) -> Result<u64, FunctionError> {
    let bytes = <[u8; 8]>::try_from(&**subkey)
        .map_err(|error| FunctionError::caused_by("the stored state is not an appending buffer", error))?;
    Ok(u64::from_be_bytes(bytes))
}
