//! The call of a method as a value, its stored form, and the token of its timer.
//!
//! ```text
//! home/door.still_open                 the object's own timer
//! home/door.remind:17                  with the key 17
//! home/door>home/lamp("hall").off      for another object
//! home/door.#5d41402abc4b2a76b9719d91  with a hash in place of a long ending
//! ```
//! The tokens are those of `src/python/fogfun/_classes/tokens.py`.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};
use std::marker::PhantomData;

use fogfun_core::limits::TOKEN_BYTES_MAX;
use fogfun_core::{Address, FunctionError, TypeName};
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use smol_str::{SmolStr, format_smolstr};

use crate::Result;

/// The longest part of a timer's token after the function types; a longer one is hashed. It is half of a
/// token's limit, so that renaming a type cannot make the token too long.
const REST_BYTES_MAX: usize = 64;
const DIGEST_CHARACTERS: usize = 24;

/// A message to a method that returns an `R`, as `Stock::of("tea").reserve(2)` makes it.
///
/// Nothing happens until [`Cx`](crate::Cx) sends it, sets it as a timer, or asks it.
#[must_use = "pass the call to `cx.send`, `cx.after`, `cx.cancel` or `cx.ask`"]
pub struct Call<R> {
    message: Result<CallMessage>,
    returns: PhantomData<fn() -> R>,
}

/// A `#[then]` method of the object `F` with its further arguments. It takes an `A`, and returns an `R`.
#[must_use = "pass the continuation to `cx.ask`"]
pub struct Then<F, A, R>(Call<(F, A, R)>);

/// The return type of a method that may reply only after a question of its own is answered.
///
/// [`Cx::ask_and_reply`](crate::Cx::ask_and_reply) makes one, and [`now`](Self::now) one that does not wait.
#[must_use = "return the reply from the method"]
pub struct Reply<T>(pub(crate) Option<T>);

/// An object's address, or why its id is invalid.
#[doc(hidden)]
pub struct CallTarget(Result<Address, String>);

pub(crate) struct CallMessage {
    pub(crate) to: Address,
    pub(crate) call: StoredCall,
    pub(crate) key: SmolStr,
}

/// The JSON of a call. Only Python passes arguments by name.
#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
pub(crate) struct StoredCall {
    pub(crate) method: SmolStr,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) args: Vec<Box<RawValue>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) kwargs: BTreeMap<String, Box<RawValue>>,
    /// The key of a timer for `forget`, which tells it from a message. An object's own timer without a
    /// key omits it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<SmolStr>,
}

impl StoredCall {
    pub(crate) fn is_removal(&self) -> bool {
        self.method == "forget" && self.args.is_empty() && self.kwargs.is_empty()
    }
}

impl<R> Call<R> {
    /// Calls a method of a class in Python, whose types the compiler cannot check.
    /// [`with`](Self::with) adds each argument.
    pub fn to(function_type: &str, id: impl AsRef<str>, method: &'static str) -> Self {
        let address = TypeName::parse(function_type).and_then(|name| Address::new(name, id.as_ref()));
        Self::new(&CallTarget(address.map_err(|error| error.to_string())), method)
    }

    #[doc(hidden)]
    pub fn new(CallTarget(address): &CallTarget, method: &'static str) -> Self {
        let call = StoredCall { method: SmolStr::new_static(method), ..StoredCall::default() };
        let message = match address {
            Ok(to) => Ok(CallMessage { to: to.clone(), call, key: SmolStr::default() }),
            Err(error) => Err(FunctionError::terminal(format!("cannot call `{method}`: {error}"))),
        };
        Self { message, returns: PhantomData }
    }

    /// Adds an argument to a call that [`to`](Self::to) has begun.
    pub fn with(self, argument: impl Serialize) -> Self {
        let message = self.message.and_then(|mut message| {
            message.call.args.push(to_raw_value(&argument)?);
            Ok(message)
        });
        Self { message, ..self }
    }

    /// Tells several timers of one method apart. `after` replaces only the timer with the same key, and
    /// `cancel` needs that key.
    pub fn key(self, key: impl Display) -> Self {
        let message = self.message.map(|message| CallMessage { key: format_smolstr!("{key}"), ..message });
        Self { message, ..self }
    }

    pub(crate) fn into_message(self) -> Result<CallMessage> {
        self.message
    }
}

impl<F, A, R> Then<F, A, R> {
    #[doc(hidden)]
    pub fn new(target: &CallTarget, method: &'static str) -> Self {
        Self(Call::new(target, method))
    }

    #[doc(hidden)]
    pub fn with(self, argument: impl Serialize) -> Self {
        Self(self.0.with(argument))
    }

    pub(crate) fn into_message(self) -> Result<CallMessage> {
        self.0.message
    }
}

impl<T> Reply<T> {
    /// Replies with `value` when this method ends.
    pub fn now(value: impl Into<T>) -> Self {
        Self(Some(value.into()))
    }
}

impl CallTarget {
    pub fn new(function_type: TypeName, id: &str) -> Self {
        Self(Address::new(function_type, id).map_err(|error| error.to_string()))
    }
}

impl CallMessage {
    /// The token of this call as a timer of `sender`. The token does not depend on the arguments.
    pub(crate) fn token(&self, sender: &Address) -> SmolStr {
        let Self { to, call, key } = self;
        let own_type = sender.function_type();
        let colon = if key.is_empty() { "" } else { ":" };
        let (types, id) = if to == sender {
            (own_type.as_str().into(), String::new())
        } else {
            (format_smolstr!("{own_type}>{}", to.function_type()), format!("({})", ascii_json(to.id())))
        };
        let rest = format_smolstr!("{id}.{}{colon}{key}", call.method);
        let token = if rest.len() <= REST_BYTES_MAX {
            format_smolstr!("{types}{rest}")
        } else {
            format_smolstr!("{types}.#{}", &sha256(&rest)[..DIGEST_CHARACTERS])
        };
        if token.len() <= TOKEN_BYTES_MAX { token } else { sha256(&token).into() }
    }
}

/// Quotes a text as Python's `json.dumps` does.
fn ascii_json(text: &str) -> String {
    let mut quoted = String::new();
    for unit in serde_json::Value::from(text).to_string().encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ ..0x7f) => quoted.push(byte.into()),
            _ => _ = write!(quoted, "\\u{unit:04x}"),
        }
    }
    quoted
}

fn sha256(text: &str) -> String {
    hex::encode(digest(&SHA256, text.as_bytes()))
}
