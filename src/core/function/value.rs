//! A single persisted value per id.

use std::marker::PhantomData;

use smol_str::SmolStr;

use crate::function::effects::{Change, StateValue};
use crate::function::kinds::StateKind;
use crate::function::{Context, Expiration, FunctionError};
use crate::limits::STATE_NAME_BYTES_MAX;
use crate::value::payload::Payload;
use crate::value::{Value, ValueError};

/// One value per id. This handle holds only a name and an expiration; access goes through the [`Context`].
///
/// Absent and zero are different: a value never written, cleared or expired is `None`.
///
/// ```
/// # use fogfun_core as fogfun;
/// use fogfun::function::{Expiration, PersistedValue};
/// use std::time::Duration;
///
/// let count = PersistedValue::<i64>::new("count");
/// let minute = Expiration::AfterWrite(Duration::from_secs(60));
/// let alarm = PersistedValue::<String>::with_expiration("alarm", minute);
/// ```
#[derive(Clone, Debug)]
pub struct PersistedValue<T> {
    name: SmolStr,
    expiration: Expiration,
    holds: PhantomData<fn() -> T>,
}

impl<T: Value> PersistedValue<T> {
    /// Declares a state without expiration. Keep its name once it is in use: stored data depends on it. Its
    /// type may change if the new one declares the old type as its
    /// [earlier form](crate::json_value#an-earlier-form).
    ///
    /// # Panics
    /// If the name is empty or longer than 64 bytes. In a `const` this fails at compile time.
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        Self::with_expiration(name, Expiration::None)
    }

    /// The state of this name, with an expiration.
    ///
    /// # Panics
    /// As [`new`](Self::new).
    #[must_use]
    pub const fn with_expiration(name: &'static str, expiration: Expiration) -> Self {
        Self { name: state_name(name), expiration, holds: PhantomData }
    }

    /// The value, or `None` if there is none.
    ///
    /// # Errors
    /// If the stored value is of another type or malformed, or storage cannot be read.
    pub fn get(&self, context: &mut Context<'_>) -> Result<Option<T>, FunctionError> {
        let name = self.name(context)?;
        context.read(name, &Payload::EMPTY, self.expiration, |value| decode_state(name, value))
    }

    /// The value, or the type's default if there is none.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub fn get_or_default(&self, context: &mut Context<'_>) -> Result<T, FunctionError>
    where
        T: Default,
    {
        Ok(self.get(context)?.unwrap_or_default())
    }

    /// Sets the value.
    ///
    /// # Errors
    /// If the value is larger than the board's limit, by default 256 KiB, or could not be decoded again, like
    /// JSON with a number that is NaN.
    pub fn set(&self, context: &mut Context<'_>, value: T) -> Result<(), FunctionError> {
        self.put(context, &value)
    }

    /// Replaces the value with the result of `change`, and returns the new value.
    ///
    /// # Errors
    /// As [`get`](Self::get) and [`set`](Self::set).
    pub fn update(
        &self,
        context: &mut Context<'_>,
        change: impl FnOnce(Option<T>) -> T,
    ) -> Result<T, FunctionError> {
        let value = change(self.get(context)?);
        self.put(context, &value)?;
        Ok(value)
    }

    /// Removes the value.
    ///
    /// # Errors
    /// If the invocation's effects exceed their size limit.
    pub fn clear(&self, context: &mut Context<'_>) -> Result<(), FunctionError> {
        let name = self.name(context)?;
        context.stage(name, Change::Delete { subkey: Payload::EMPTY })
    }

    fn put(&self, context: &mut Context<'_>, value: &T) -> Result<(), FunctionError> {
        let name = self.name(context)?;
        context.put(name, Payload::EMPTY, self.expiration, T::TYPENAME, encode(name, value)?)
    }

    /// Returns the state's name. Fails if the function also uses that name for another kind of state.
    fn name(&self, context: &mut Context<'_>) -> Result<&SmolStr, FunctionError> {
        context.note_kind(&self.name, StateKind::Value)?;
        Ok(&self.name)
    }
}

/// A state's value as a `T`.
pub(crate) fn decode<T: Value>(value: &StateValue) -> Result<T, ValueError> {
    T::decode_named(&value.typename, &value.value).or_else(|error| widened(value).ok_or(error))
}

/// Reads a stored number as a wider type, such as an `i32` as an `i64`. This applies only to state, because
/// the type of a message selects its handler.
#[cold]
fn widened<T: Value>(value: &StateValue) -> Option<T> {
    let bytes = &value.value;
    let wider = match (value.typename.as_str(), T::TYPENAME) {
        (i32::TYPENAME, i64::TYPENAME) => i64::from(i32::decode(bytes).ok()?).encode(),
        (i32::TYPENAME, u64::TYPENAME) => u64::try_from(i32::decode(bytes).ok()?).ok()?.encode(),
        (i32::TYPENAME, f64::TYPENAME) => f64::from(i32::decode(bytes).ok()?).encode(),
        (f32::TYPENAME, f64::TYPENAME) => f64::from(f32::decode(bytes).ok()?).encode(),
        _ => return None,
    };
    T::decode(&wider).ok()
}

/// Decodes a value of the state `name` for a function.
#[inline]
pub(super) fn decode_state<T: Value>(name: &str, value: &StateValue) -> Result<T, FunctionError> {
    decode(value).map_err(|error| unreadable::<T>(name, error))
}

/// Makes the error for a stored state that cannot be decoded. For a serde type it adds advice, because the
/// usual cause is a struct that has changed.
#[cold]
fn unreadable<T: Value>(name: &str, error: ValueError) -> FunctionError {
    let remedy = if matches!(error, ValueError::OtherType { .. }) {
        "if its type has changed, name the earlier form in `json_value!`"
    } else {
        "if its struct has changed, use serde's `default` or `alias`, or name the earlier form in `json_value!`"
    };
    let error = FunctionError::caused_by(format!("state `{name}`"), error);
    if T::IS_JSON { error.with_remedy(remedy) } else { error }
}

/// Encodes a value of the state `name`. Fails if a later invocation could not decode it.
///
/// serde_json writes `null` for NaN and infinity, but cannot read `null` as a number. So JSON that contains
/// `null` is decoded once as a check.
#[inline]
pub(super) fn encode<T: Value>(name: &str, value: &T) -> Result<Payload, FunctionError> {
    let bytes = value.encode();
    if T::IS_JSON
        && std::str::from_utf8(&bytes).is_ok_and(|json| json.contains("null"))
        && let Err(error) = T::decode(&bytes)
    {
        let text =
            format!("state `{name}` could not be read back, probably because a number is NaN or infinite");
        return Err(FunctionError::caused_by(text, error));
    }
    Ok(bytes)
}

/// Checks that the name fits into a storage key.
pub(crate) const fn state_name(name: &'static str) -> SmolStr {
    assert!(!name.is_empty() && name.len() <= STATE_NAME_BYTES_MAX, "a state's name must have 1 to 64 bytes");
    SmolStr::new_static(name)
}

const _: () = assert!(STATE_NAME_BYTES_MAX == 64, "said in the documentation above");

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::UnknownFields;

    fn read<Stored: Value, T: Value>(number: &Stored) -> Option<T> {
        decode(&StateValue {
            typename: Stored::TYPENAME.into(),
            value: number.encode(),
            expires_at_ms: None,
            unknown_fields: UnknownFields::default(),
        })
        .ok()
    }

    #[test]
    fn a_wider_number_reads_a_narrower_one_and_not_the_reverse() {
        assert_eq!(read(&-7_i32), Some(-7_i64));
        assert_eq!(read(&7_i32), Some(7_u64));
        assert_eq!(read(&7_i32), Some(7_f64));
        assert_eq!(read(&0.5_f32), Some(0.5_f64));
        assert_eq!(read(&-7_i32), None::<u64>);
        assert_eq!(read(&7_i64), None::<i32>);
    }
}
