//! The responses of a port: status, headers and body.

use std::time::Duration;

use bytes::Bytes;
use fogfun_core::value::{Builtin, TypedValue};
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER};
use hyper::{Response, StatusCode};

use super::request::{ErrorResponse, JSON, TYPE_HEADER};
use crate::FullBody;
use crate::config::RequestFormat;

/// The response for a committed record without a reply. `wait` is the time granted for a reply.
pub fn accepted(dialect: RequestFormat, wait: Option<Duration>) -> Response<FullBody> {
    match dialect {
        RequestFormat::Fogfun => applied(json(StatusCode::ACCEPTED, "accepted"), wait),
        RequestFormat::Playground => whole(StatusCode::OK, None, Bytes::new()),
    }
}

/// The response for a record whose idempotency key was seen before.
pub fn repeated() -> Response<FullBody> {
    json(StatusCode::ACCEPTED, "repeated")
}

/// The response with a function's committed reply.
pub fn replied(value: &TypedValue, wait: Option<Duration>) -> Response<FullBody> {
    let (content_type, body) = body_of(value);
    let status = if value.value.is_none() { StatusCode::NO_CONTENT } else { StatusCode::OK };
    let mut response = whole(status, content_type, body);
    // A remote function may choose a type name that is not a valid header value.
    if let Ok(typename) = HeaderValue::from_str(&value.typename) {
        response.headers_mut().insert(HeaderName::from_static(TYPE_HEADER), typename);
    }
    applied(response, wait)
}

/// The response to a refused request. `methods` are those that the port allows.
pub fn refused(refusal: &ErrorResponse, methods: &'static str) -> Response<FullBody> {
    let mut response = text(refusal.status, &refusal.text);
    let extra = match refusal.status {
        StatusCode::METHOD_NOT_ALLOWED => Some((ALLOW, HeaderValue::from_static(methods))),
        StatusCode::SERVICE_UNAVAILABLE => Some((RETRY_AFTER, HeaderValue::from_static(RETRY_AFTER_SECONDS))),
        _ => None,
    };
    response.headers_mut().extend(extra);
    response
}

/// The bytes of a response with the status 503, for a connection whose request is not parsed.
pub fn unavailable(text: &str) -> String {
    let length = text.len() + 1;
    format!(
        "HTTP/1.1 503 Service Unavailable\r\nretry-after: {RETRY_AFTER_SECONDS}\r\nconnection: close\r\n\
         content-type: {PLAIN_TEXT}\r\ncontent-length: {length}\r\n\r\n{text}\n"
    )
}

pub fn fetched(payload: String) -> Response<FullBody> {
    whole(StatusCode::OK, Some(PLAIN_TEXT), payload.into())
}

/// A response with one line of plain text.
pub fn text(status: StatusCode, text: &str) -> Response<FullBody> {
    whole(status, Some(PLAIN_TEXT), format!("{text}\n").into())
}

/// Renders a string as text, other built-in types and JSON, and everything else as bytes.
fn body_of(value: &TypedValue) -> (Option<&'static str>, Bytes) {
    let Some(payload) = &value.value else { return (None, Bytes::new()) };
    match Builtin::decode(&value.typename, payload) {
        Some(Ok(Builtin::Text(text))) => (Some(PLAIN_TEXT), Bytes::copy_from_slice(text.as_bytes())),
        Some(Ok(other)) if other.is_finite() => (Some(JSON), other.to_string().into()),
        Some(Ok(_)) => (Some(OCTETS), payload.to_bytes()),
        _ if value.typename == JSON || is_json(payload) => (Some(JSON), payload.to_bytes()),
        _ => (Some(OCTETS), payload.to_bytes()),
    }
}

/// Whether the bytes are a JSON object or array. Binary data is unlikely to parse as either.
fn is_json(bytes: &[u8]) -> bool {
    matches!(bytes.first(), Some(b'{' | b'['))
        && serde_json::from_slice::<serde::de::IgnoredAny>(bytes).is_ok()
}

fn json(status: StatusCode, word: &str) -> Response<FullBody> {
    whole(status, Some(JSON), format!("{{\"status\":\"{word}\"}}\n").into())
}

fn applied(mut response: Response<FullBody>, wait: Option<Duration>) -> Response<FullBody> {
    let applied = wait.and_then(|wait| HeaderValue::try_from(format!("wait={}", wait.as_secs())).ok());
    let name = HeaderName::from_static("preference-applied");
    response.headers_mut().extend(applied.map(|applied| (name, applied)));
    response
}

pub fn whole(status: StatusCode, content_type: Option<&'static str>, body: Bytes) -> Response<FullBody> {
    let mut response = Response::new(FullBody((!body.is_empty()).then_some(body)));
    *response.status_mut() = status;
    let content_type = content_type.map(|name| (CONTENT_TYPE, HeaderValue::from_static(name)));
    response.headers_mut().extend(content_type);
    response
}

const PLAIN_TEXT: &str = "text/plain; charset=utf-8";
const OCTETS: &str = "application/octet-stream";
/// The `Retry-After` of a 503. Its cause, such as full memory or a shutdown, rarely lasts longer than a
/// second.
const RETRY_AFTER_SECONDS: &str = "1";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::request::STRING;

    fn replied_as(value: &TypedValue) -> (u16, String, Vec<u8>) {
        let response = replied(value, None);
        let content_type = response.headers().get(CONTENT_TYPE);
        let content_type = content_type.map(|value| value.to_str().unwrap().to_owned());
        let status = response.status().as_u16();
        let body = response.into_body().0.unwrap_or_default();
        (status, content_type.unwrap_or_default(), body.to_vec())
    }

    #[test]
    fn a_reply_is_as_readable_as_its_type_allows() {
        let cases: [(TypedValue, u16, &str, &[u8]); 8] = [
            ("hi".into(), 200, PLAIN_TEXT, b"hi"),
            ("".into(), 200, PLAIN_TEXT, b""),
            (0_i64.into(), 200, JSON, b"0"),
            (true.into(), 200, JSON, b"true"),
            (f64::NAN.into(), 200, OCTETS, &f64::NAN.to_le_bytes()),
            (TypedValue::new("a/b", &b"{\"x\":1}"[..]), 200, JSON, b"{\"x\":1}"),
            (TypedValue::new("a/b", &b"{\"x\":"[..]), 200, OCTETS, b"{\"x\":"),
            (TypedValue { typename: "a/b".into(), ..TypedValue::default() }, 204, "", b""),
        ];
        for (value, status, content_type, body) in cases {
            let (found_status, found_type, found_body) = replied_as(&value);
            assert_eq!((found_status, found_type.as_str()), (status, content_type), "{value:?}");
            assert!(
                found_body.ends_with(body) && (content_type == OCTETS || found_body == body),
                "{value:?}"
            );
        }
        assert_eq!(replied(&TypedValue::new(STRING, &b""[..]), None).headers()[TYPE_HEADER], STRING);
        assert!(replied(&TypedValue::new("a/\n", &b""[..]), None).headers().get(TYPE_HEADER).is_none());
    }

    #[test]
    fn refusals_say_what_would_be_right() {
        let refusal = |status| refused(&ErrorResponse::new(status, "why"), "POST");
        assert_eq!(refusal(StatusCode::METHOD_NOT_ALLOWED).headers()[ALLOW], "POST");
        assert_eq!(refusal(StatusCode::SERVICE_UNAVAILABLE).headers()[RETRY_AFTER], "1");
        let not_found = refusal(StatusCode::NOT_FOUND);
        assert_eq!(not_found.headers().len(), 1);
        assert_eq!(not_found.into_body().0.unwrap(), "why\n");
    }

    #[test]
    fn a_preference_that_was_applied_is_said() {
        let wait = Some(Duration::from_secs(7));
        assert_eq!(accepted(RequestFormat::Fogfun, wait).headers()["preference-applied"], "wait=7");
        assert!(accepted(RequestFormat::Fogfun, None).headers().get("preference-applied").is_none());
    }
}
