//! The [`HttpRequest`]: a body, and the values for the named placeholders of an HTTP egress.
//!
//! ```json
//! {"parameters": {"page": 2}, "secrets": {"token": "abc"}, "value": {"cents": 990}}
//! ```
//! A question (a request whose response goes back to the function) has these fields too. Invariant: only
//! `secrets` fill placeholders in headers, and no reply to an admin request shows them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};

use super::credentials::Secret;
use super::{Builtin, TypedValue};

pub const REQUEST_TYPENAME: &str = "fogfun.types/http-request";

/// A value for an HTTP egress whose URL or headers have named placeholders, such as `{page}`.
///
/// Pass it to [`Context::egress`](crate::Context::egress) or [`Context::ask`](crate::Context::ask). The
/// default has no body. A placeholder accepts a text, a number or a bool. `None` leaves out its header, or
/// its part of the query.
#[derive(Serialize, Deserialize, Default, Clone)]
#[serde(default)]
#[must_use]
pub struct HttpRequest {
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    parameters: BTreeMap<String, Value>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    secrets: BTreeMap<String, Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Box<RawValue>>,
    /// The body in base64, used instead of `value` if it is binary.
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
}

/// What fills one named placeholder.
#[derive(Clone, Debug, PartialEq)]
pub struct Parameter {
    pub name: String,
    /// The placeholder's value. `None` omits the header, or the part of the query, that contains the
    /// placeholder.
    pub text: Option<Secret>,
    pub is_secret: bool,
}

/// Why a value is not a valid [`HttpRequest`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidRequest {
    /// The JSON is malformed, or the body is a number that JSON cannot represent, such as NaN.
    #[error("the request is malformed: {0}")]
    Malformed(String),
    /// The value for this placeholder is a list or an object.
    #[error("`{0}` must be a string, a number or a bool")]
    NoScalar(String),
}

impl HttpRequest {
    /// Makes a request with this body.
    ///
    /// # Errors
    /// If the body is NaN or infinite.
    pub fn new(body: impl Into<TypedValue>) -> Result<Self, InvalidRequest> {
        Self::from_typed_value(&body.into())
    }

    /// Fills a placeholder in the path or the query.
    pub fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.parameters.insert(name.to_owned(), value.into());
        self
    }

    /// Fills a placeholder in a header, the path or the query. `fogfun why` and the node's web page mask the
    /// value.
    pub fn with_secret(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.secrets.insert(name.to_owned(), value.into());
        self
    }

    /// Decodes a value that is an `HttpRequest`. Any other value becomes the body of a new request: a
    /// built-in value is converted to JSON, and JSON stays as it is.
    pub(super) fn from_typed_value(value: &TypedValue) -> Result<Self, InvalidRequest> {
        let Some(bytes) = &value.value else { return Ok(Self::default()) };
        if value.typename == REQUEST_TYPENAME {
            return Self::parse(bytes);
        }
        let json = match Builtin::decode(&value.typename, bytes) {
            Some(Ok(Builtin::Text(text))) => to_raw_value(text).map_err(malformed)?,
            Some(Ok(other)) => RawValue::from_string(other.to_string()).map_err(malformed)?,
            _ => match serde_json::from_slice::<Box<RawValue>>(bytes) {
                Ok(json) if json.get().len() == bytes.len() => json,
                _ => return Ok(Self { base64: Some(BASE64_STANDARD.encode(&**bytes)), ..Self::default() }),
            },
        };
        Ok(Self { value: Some(json), ..Self::default() })
    }

    /// Reads the JSON of a request or of a question.
    #[doc(hidden)]
    pub fn parse(json: &[u8]) -> Result<Self, InvalidRequest> {
        let request: Self = serde_json::from_slice(json).map_err(malformed)?;
        let mut values = request.parameters.iter().chain(&request.secrets);
        if let Some((name, _)) = values.find(|(_, value)| value.is_array() || value.is_object()) {
            return Err(InvalidRequest::NoScalar(name.clone()));
        }
        BASE64_STANDARD.decode(request.base64.as_deref().unwrap_or_default()).map_err(malformed)?;
        Ok(request)
    }

    #[doc(hidden)]
    pub fn has_parameters(&self) -> bool {
        !self.parameters.is_empty() || !self.secrets.is_empty()
    }

    #[doc(hidden)]
    pub fn parameters(&self) -> Vec<Parameter> {
        let mut all = Vec::new();
        for (values, is_secret) in [(&self.secrets, true), (&self.parameters, false)] {
            for (name, value) in values {
                let text = match value {
                    Value::Null => None,
                    Value::String(text) => Some(text.clone()),
                    other => Some(other.to_string()),
                };
                all.push(Parameter { name: name.clone(), text: text.map(Secret), is_secret });
            }
        }
        all
    }

    /// The body for a service that takes JSON.
    #[doc(hidden)]
    pub fn json_body(&self) -> Vec<u8> {
        match &self.value {
            Some(json) => json.get().into(),
            None => BASE64_STANDARD.decode(self.base64.as_deref().unwrap_or_default()).unwrap_or_default(),
        }
    }

    /// The body for a service that does not expect JSON. A text is sent without its quotes.
    #[doc(hidden)]
    pub fn plain_body(&self) -> Vec<u8> {
        match self.value.as_ref().map(|json| serde_json::from_str::<String>(json.get())) {
            Some(Ok(text)) => text.into(),
            _ => self.json_body(),
        }
    }

    /// Describes the parameters and the body, without the secrets.
    #[doc(hidden)]
    pub fn text(&self) -> String {
        let parameters = self.parameters.iter().map(|(name, value)| format!("{name}={value}"));
        let secrets = self.secrets.keys().map(|name| format!("{name}={MASK}"));
        let body = self.value.as_deref().map(RawValue::get).or(self.base64.as_deref());
        parameters.chain(secrets).chain(body.map(str::to_owned)).collect::<Vec<_>>().join(" ")
    }
}

impl From<HttpRequest> for TypedValue {
    fn from(request: HttpRequest) -> Self {
        json_value(REQUEST_TYPENAME, &request)
    }
}

impl fmt::Debug for HttpRequest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("HttpRequest").field(&self.text()).finish()
    }
}

/// Masks the secrets in the JSON of a request or of a question.
pub fn without_secrets(json: &[u8]) -> Cow<'_, [u8]> {
    let masked = || {
        let mut fields: BTreeMap<String, Box<RawValue>> = serde_json::from_slice(json).ok()?;
        let field = fields.get_mut("secrets")?;
        let mut secrets: BTreeMap<String, Value> = serde_json::from_str(field.get()).unwrap_or_default();
        for value in secrets.values_mut() {
            *value = MASK.into();
        }
        *field = to_raw_value(&secrets).ok()?;
        serde_json::to_vec(&fields).ok()
    };
    masked().map_or(json.into(), Cow::Owned)
}

pub(super) fn json_value(typename: &'static str, value: &impl Serialize) -> TypedValue {
    let Ok(json) = serde_json::to_vec(value) else {
        unreachable!("the fields are strings, numbers and JSON")
    };
    TypedValue::new(typename, json)
}

fn malformed(error: impl ToString) -> InvalidRequest {
    InvalidRequest::Malformed(error.to_string())
}

const MASK: &str = "***";

#[cfg(test)]
mod tests {
    use super::*;

    fn request() -> HttpRequest {
        HttpRequest::new(5_i64)
            .unwrap()
            .with("page", 2)
            .with("after", None::<&str>)
            .with_secret("token", "abc")
    }

    #[test]
    fn a_request_has_its_golden_bytes() {
        let golden = r#"{"parameters":{"after":null,"page":2},"secrets":{"token":"abc"},"value":5}"#;
        assert_eq!(TypedValue::from(request()).bytes(), golden.as_bytes());
    }

    #[test]
    fn a_secret_is_neither_told_nor_shown() {
        assert_eq!(request().text(), "after=null page=2 token=*** 5");
        let value = TypedValue::from(request());
        let shown = r#"{"parameters":{"after":null,"page":2},"secrets":{"token":"***"},"value":5}"#;
        assert_eq!(&*without_secrets(value.bytes()), shown.as_bytes());
    }

    #[test]
    fn a_list_fills_no_placeholder() {
        let error = HttpRequest::parse(br#"{"secrets": {"ids": [1]}}"#).unwrap_err();
        assert_eq!(error.to_string(), "`ids` must be a string, a number or a bool");
    }

    #[test]
    fn a_body_is_the_value_as_the_service_takes_it() {
        let bodies = |value: TypedValue| {
            let sent = TypedValue::from(HttpRequest::new(value).unwrap());
            let request = HttpRequest::parse(sent.bytes()).unwrap();
            [request.json_body(), request.plain_body()].map(|body| body.escape_ascii().to_string())
        };
        assert_eq!(bodies("on".into()), [r#"\"on\""#, "on"]);
        assert_eq!(bodies(21.5_f64.into()), ["21.5", "21.5"]);
        assert_eq!(bodies(TypedValue::new("a/b", &b"\xff 1"[..])), [r"\xff 1", r"\xff 1"]);
        assert_eq!(bodies(TypedValue::new("a/b", &b"1\n"[..])), [r"1\n", r"1\n"]);
        assert_eq!(bodies(TypedValue::default()), ["", ""]);
    }
}
