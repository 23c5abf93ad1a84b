//! The error of a failed invocation: a message, an optional source, and whether another attempt can help.

use std::any::Any;
use std::error::Error;
use std::fmt;

use crate::state::base::BaseError;
use crate::value::InvalidRequest;
use crate::value::NameError;
use crate::value::ValueError;

/// The failure of an invocation or a router. A failed invocation has no effect. The runtime retries it a
/// bounded number of times, then its message becomes a dead letter. After a [terminal](Self::terminal) error
/// there is no other attempt.
///
/// `?` converts text, this library's errors, those of I/O, parsing, `serde_json`, `jiff` and `anyhow`, and a
/// boxed error. [`context`](ErrorContext::context) converts any other error. `Display` prints the whole
/// message, and [`source`](Error::source) returns the cause.
///
/// ```
/// # use fogfun_core as fogfun;
/// use fogfun::{ErrorContext, FunctionError};
///
/// fn percent(text: &str) -> Result<u32, FunctionError> {
///     let percent: u32 = text.parse().context("the level of the battery")?;
///     if 100 < percent {
///         return Err(FunctionError::terminal(format!("no battery has {percent} %")));
///     }
///     Ok(percent)
/// }
/// let error = percent("x").unwrap_err();
/// assert_eq!(error.to_string(), "the level of the battery: invalid digit found in string");
/// assert!(percent("120").unwrap_err().is_terminal());
/// ```
pub struct FunctionError(Box<Inner>);

struct Inner {
    text: String,
    source: Option<Box<dyn Error + Send + Sync>>,
    is_terminal: bool,
}

impl FunctionError {
    /// A failure that this text explains; lower case, no full stop.
    #[must_use]
    pub fn new(text: impl Into<String>) -> Self {
        Self(Box::new(Inner { text: text.into(), source: None, is_terminal: false }))
    }

    /// A failure that another attempt cannot fix, such as an impossible reading. The message becomes a dead
    /// letter at once, and its address continues with the next message.
    #[must_use]
    pub fn terminal(text: impl Into<String>) -> Self {
        Self::new(text).into_terminal()
    }

    /// Makes this error [terminal](Self::terminal).
    #[must_use]
    pub fn into_terminal(mut self) -> Self {
        self.0.is_terminal = true;
        self
    }

    /// Whether the message becomes a dead letter without another attempt.
    #[must_use]
    pub fn is_terminal(&self) -> bool {
        self.0.is_terminal
    }

    /// A failure caused by `source`, where `text` says what failed. It is terminal if `source` is.
    #[must_use]
    pub fn caused_by(text: impl Into<String>, source: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        let source = source.into();
        let mut text = text.into();
        if !text.is_empty() {
            text.push_str(": ");
        }
        text.push_str(&source.to_string());
        let is_terminal = source.downcast_ref::<Self>().is_some_and(Self::is_terminal);
        Self(Box::new(Inner { text, source: Some(source), is_terminal }))
    }

    /// Appends what the programmer can do about this error.
    pub(super) fn with_remedy(mut self, remedy: &str) -> Self {
        self.0.text.push_str("; ");
        self.0.text.push_str(remedy);
        self
    }
}

/// Turns any error, or a `None`, into a [`FunctionError`] with a text that says what has failed.
pub trait ErrorContext<T>: Sized {
    /// Puts `text` before the error's own text.
    ///
    /// # Errors
    /// If `self` is an error or `None`.
    fn context(self, text: impl Into<String>) -> Result<T, FunctionError> {
        self.with_context(|| text)
    }

    /// Like [`context`](Self::context), but makes the text only if it is needed.
    ///
    /// # Errors
    /// If `self` is an error or `None`.
    fn with_context<S: Into<String>>(self, text: impl FnOnce() -> S) -> Result<T, FunctionError>;
}

impl<T, E: Into<Box<dyn Error + Send + Sync>>> ErrorContext<T> for Result<T, E> {
    fn with_context<S: Into<String>>(self, text: impl FnOnce() -> S) -> Result<T, FunctionError> {
        self.map_err(|error| FunctionError::caused_by(text(), error))
    }
}

impl<T> ErrorContext<T> for Option<T> {
    fn with_context<S: Into<String>>(self, text: impl FnOnce() -> S) -> Result<T, FunctionError> {
        self.ok_or_else(|| FunctionError::new(text()))
    }
}

impl fmt::Display for FunctionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.text)
    }
}

impl fmt::Debug for FunctionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // `Debug` prints the same text as `Display`, which includes the source, so that a test that returns
        // this error prints a readable message.
        fmt::Display::fmt(self, f)
    }
}

impl Error for FunctionError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.0.source.as_deref().map(|source| source as &(dyn Error + 'static))
    }
}

impl From<&str> for FunctionError {
    fn from(text: &str) -> Self {
        Self::new(text)
    }
}

impl From<String> for FunctionError {
    fn from(text: String) -> Self {
        Self::new(text)
    }
}

/// The text has each context of the error. A terminal error stays terminal under them.
impl From<anyhow::Error> for FunctionError {
    fn from(error: anyhow::Error) -> Self {
        let mut text = String::new();
        let mut is_terminal = false;
        for cause in error.chain() {
            if !text.is_empty() {
                text.push_str(": ");
            }
            text.push_str(&cause.to_string());
            // The text of a `FunctionError` already has its causes.
            if let Some(own) = cause.downcast_ref::<Self>() {
                is_terminal = own.is_terminal();
                break;
            }
        }
        Self(Box::new(Inner { text, source: Some(error.into()), is_terminal }))
    }
}

/// Implements `From` for each listed error type. A blanket implementation for every `Error` would overlap
/// with `From<T> for T`, because `FunctionError` is itself an `Error`.
macro_rules! from_errors {
    ($($error:ty,)*) => {$(
        impl From<$error> for FunctionError {
            fn from(error: $error) -> Self {
                Self::caused_by("", error)
            }
        }
    )*};
}

from_errors! {
    Box<dyn Error + Send + Sync>,
    BaseError,
    InvalidRequest,
    NameError,
    ValueError,
    jiff::Error,
    serde_json::Error,
    std::array::TryFromSliceError,
    std::char::ParseCharError,
    std::fmt::Error,
    std::io::Error,
    std::net::AddrParseError,
    std::num::ParseFloatError,
    std::num::ParseIntError,
    std::num::TryFromIntError,
    std::str::ParseBoolError,
    std::str::Utf8Error,
    std::string::FromUtf8Error,
}

/// The error that stands for a caught panic.
#[doc(hidden)]
pub fn panicked(panic: &(dyn Any + Send)) -> FunctionError {
    FunctionError::new(format!("it panicked: {}", panic_text(panic)))
}

#[doc(hidden)]
pub fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("no text").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_behind_is_kept() {
        let error = FunctionError::from(BaseError::Failed("no disk".into()));
        assert_eq!(error.to_string(), "the node's database failed: no disk");
        assert!(error.source().unwrap().downcast_ref::<BaseError>().is_some());
        assert!(FunctionError::from("text").source().is_none());
    }

    #[test]
    fn a_terminal_error_stays_terminal_under_a_context() {
        let error = Err::<(), _>(FunctionError::terminal("too hot")).context("the reading").unwrap_err();
        assert_eq!(error.to_string(), "the reading: too hot");
        assert!(error.is_terminal());
        assert!(!None::<()>.context("no reading").unwrap_err().is_terminal());
    }

    #[test]
    fn the_question_mark_takes_the_error_of_a_request() {
        fn request(json: &[u8]) -> Result<crate::value::HttpRequest, FunctionError> {
            Ok(crate::value::HttpRequest::parse(json)?)
        }
        assert!(request(b"{").unwrap_err().source().unwrap().is::<InvalidRequest>());
    }

    #[test]
    fn the_question_mark_takes_ordinary_errors() {
        fn read(bytes: &[u8]) -> Result<u8, FunctionError> {
            let text: String = serde_json::from_str(&std::io::read_to_string(bytes)?)?;
            Ok(u8::try_from(text.parse::<i64>()?)?)
        }
        assert_eq!(read(br#""7""#).unwrap(), 7);
        for bad in [&b"\xff"[..], b"{", br#""x""#, br#""300""#] {
            assert!(read(bad).unwrap_err().source().is_some());
        }
    }
}
