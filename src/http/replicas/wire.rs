//! The HTTP requests of a node to a `fogfun replica`, which runs functions for it, and their responses.
//!
//! | header | of | content |
//! |---|---|---|
//! | `authorization` | each request | `Bearer` and the secret, if there is one |
//! | `fogfun-version` | each request | the fingerprint of the code |
//! | `fogfun-endpoint`, `fogfun-trial`, `fogfun-reply-bytes` | a call | those of the [`CallAttempt`] |
//! | `fogfun-unrepeatable` | an operator's call | `true`. Its kind is `ordinary` |
//! | `fogfun-outcome` | a response | the program's status, or the name of an [`AttemptFailureKind`] |
//! | `fogfun-time` | a response | the Unix microseconds that the function was told |
//!
//! A call is a POST of the `ToFunction`, and a probe is a GET. A replica that has passed a call on answers
//! with the status 200 whatever the outcome is, so that no proxy repeats the call. A response without
//! `fogfun-outcome` is a refusal, or comes from a proxy. It is not blamed on the call's messages. A status
//! from 400 to 499 is about that request alone, and any other about the replica.

use bytes::Bytes;
use fogfun_core::remote::call::{
    AttemptFailure, AttemptFailureKind, CallAttempt, CallKind, CallOutcome, EndpointIndex,
};
use fogfun_core::remote::outcome::printable;
use fogfun_core::remote::url::Url;
use fogfun_core::value::credentials::is_same;
use hyper::header::{HOST, HeaderMap, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};

use super::Credentials;
use crate::FullBody;
use crate::server::answer;
use crate::server::request::ErrorResponse;

/// Builds the request for a call, or a probe if there is no call. `url` is the URL that the user configured.
pub fn request(
    credentials: &Credentials,
    url: &Url,
    call: Option<&CallAttempt>,
) -> Result<Request<FullBody>, AttemptFailure> {
    let mut request =
        Request::get(&url.path).header(HOST, url.host_header()).header(VERSION, credentials.version);
    if let Some(secret) = &credentials.secret {
        request = request.header(AUTHORIZATION, format!("{BEARER}{}", secret.0));
    }
    if let Some(call) = call {
        request = request
            .method(Method::POST)
            .header(ENDPOINT, call.endpoint.0)
            .header(CALL_KIND, name_of(&CALL_KINDS, call.kind));
        if call.kind == CallKind::Unrepeatable {
            request = request.header(UNREPEATABLE, "true");
        }
        if let Some(bytes) = call.reply_bytes_max {
            request = request.header(REPLY_BYTES, bytes);
        }
    }
    let body = FullBody(call.map(|call| call.body.clone()));
    request
        .body(body)
        .map_err(|error| AttemptFailure::new(AttemptFailureKind::Unreachable, error.to_string()))
}

/// A node's HTTP request to a `fogfun replica`, which runs functions for it: a health probe or a call.
#[derive(Debug, PartialEq, Eq)]
pub enum ReplicaRequest {
    Probe,
    Call { endpoint: EndpointIndex, kind: CallKind, reply_bytes_max: Option<usize> },
}

/// Parses the head of a request to a `fogfun replica`. Refuses it unless secret and code version match.
pub fn read_request<B>(
    credentials: &Credentials,
    request: &Request<B>,
) -> Result<ReplicaRequest, ErrorResponse> {
    let headers = request.headers();
    // Refuses browsers. After DNS rebinding a web page could send `fogfun-version`, but its browser would
    // also send one of these headers.
    if headers.contains_key("origin") || headers.contains_key("sec-fetch-site") {
        return Err(ErrorResponse::new(StatusCode::FORBIDDEN, NOT_A_NODE));
    }
    let Some(version) = number::<u64>(headers, VERSION) else {
        return Err(ErrorResponse::new(StatusCode::BAD_REQUEST, NOT_A_NODE));
    };
    let sent = text(headers, AUTHORIZATION).and_then(|value| value.strip_prefix(BEARER)).unwrap_or_default();
    if credentials.secret.as_ref().is_some_and(|secret| !is_same(secret.0.as_bytes(), sent.as_bytes())) {
        return Err(ErrorResponse::new(StatusCode::UNAUTHORIZED, OTHER_SECRET));
    }
    if version != credentials.version {
        return Err(ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, OTHER_VERSION));
    }
    if request.method() == Method::GET {
        return Ok(ReplicaRequest::Probe);
    }
    let endpoint = number(headers, ENDPOINT).map(EndpointIndex);
    let kind = text(headers, CALL_KIND).and_then(|name| named(&CALL_KINDS, name));
    let (Some(endpoint), Some(kind)) = (endpoint, kind) else {
        return Err(ErrorResponse::new(StatusCode::BAD_REQUEST, NOT_A_NODE));
    };
    let kind = if headers.contains_key(UNREPEATABLE) { CallKind::Unrepeatable } else { kind };
    Ok(ReplicaRequest::Call { endpoint, kind, reply_bytes_max: number(headers, REPLY_BYTES) })
}

/// The response to a health probe, from a `fogfun replica` whose programs are serving.
pub fn probe_response() -> Response<FullBody> {
    let mut response = answer::text(StatusCode::OK, "the replica serves");
    response.headers_mut().insert(OUTCOME, StatusCode::OK.as_u16().into());
    response
}

pub fn response(outcome: CallOutcome) -> Response<FullBody> {
    match outcome {
        CallOutcome::Answered { status, content_type, body, unix_us, .. } => {
            let mut response = Response::new(FullBody(Some(body)));
            let headers = response.headers_mut();
            headers.insert(OUTCOME, status.into());
            if let Some(content_type) = content_type.and_then(|text| text.try_into().ok()) {
                headers.insert(CONTENT_TYPE, content_type);
            }
            if let Some(unix_us) = unix_us {
                headers.insert(TIME, unix_us.into());
            }
            response
        }
        CallOutcome::Failed { failure, text } => {
            let mut response = Response::new(FullBody(Some(text.into())));
            response.headers_mut().insert(OUTCOME, HeaderValue::from_static(name_of(&FAILURES, failure)));
            response
        }
    }
}

/// Parses the response of a `fogfun replica`: the outcome of the function call, or why the call was not made.
pub fn read_response(response: &Response<Bytes>) -> CallOutcome {
    let headers = response.headers();
    let body = response.body();
    if let Some(status) = number(headers, OUTCOME) {
        let content_type = text(headers, CONTENT_TYPE).map(str::to_owned);
        let unix_us = number(headers, TIME);
        return CallOutcome::Answered {
            status,
            content_type,
            body: body.clone(),
            unix_us,
            takes_extra_calls: false,
        };
    }
    let status = response.status();
    let refusal = || format!("status {}: {}", status.as_u16(), printable(body));
    let (failure, text) = match text(headers, OUTCOME).and_then(|name| named(&FAILURES, name)) {
        Some(failure) => (failure, printable(body)),
        None if status.is_success() => {
            (AttemptFailureKind::Unreachable, "the server is not a `fogfun replica`".to_owned())
        }
        None if status.is_client_error() => (AttemptFailureKind::Refused, refusal()),
        None => (AttemptFailureKind::Unreachable, refusal()),
    };
    CallOutcome::Failed { failure, text }
}

fn text<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers.get(name)?.to_str().ok()
}

fn number<T: std::str::FromStr>(headers: &HeaderMap, name: &str) -> Option<T> {
    text(headers, name)?.parse().ok()
}

fn name_of<T: PartialEq + Copy>(names: &[(&'static str, T)], value: T) -> &'static str {
    let Some((name, _)) = names.iter().find(|(_, known)| *known == value) else {
        unreachable!("each variant has a name")
    };
    name
}

fn named<T: Copy>(names: &[(&'static str, T)], name: &str) -> Option<T> {
    names.iter().find(|(known, _)| *known == name).map(|(_, value)| *value)
}

/// A name is read as its first kind. So `Unrepeatable` comes last, and only its own header selects it.
pub(super) const CALL_KINDS: [(&str, CallKind); 5] = [
    ("ordinary", CallKind::Ordinary),
    ("probe", CallKind::Probe),
    ("suspects", CallKind::Suspects),
    ("suspect", CallKind::Suspect),
    ("ordinary", CallKind::Unrepeatable),
];
pub(super) const FAILURES: [(&str, AttemptFailureKind); 8] = [
    ("unreachable", AttemptFailureKind::Unreachable),
    ("refused", AttemptFailureKind::Refused),
    ("timed-out", AttemptFailureKind::TimedOut),
    ("hung", AttemptFailureKind::Hung),
    ("broken", AttemptFailureKind::Broken),
    ("too-large", AttemptFailureKind::TooLarge),
    ("malformed", AttemptFailureKind::BadResponse),
    ("declined", AttemptFailureKind::Declined),
];

const VERSION: &str = "fogfun-version";
const ENDPOINT: &str = "fogfun-endpoint";
const CALL_KIND: &str = "fogfun-trial";
const UNREPEATABLE: &str = "fogfun-unrepeatable";
const REPLY_BYTES: &str = "fogfun-reply-bytes";
const OUTCOME: &str = "fogfun-outcome";
const TIME: &str = "fogfun-time";
const AUTHORIZATION: &str = "authorization";
const CONTENT_TYPE: &str = "content-type";
const BEARER: &str = "Bearer ";

const NOT_A_NODE: &str =
    "this is a replica, which only answers a node that was started with `--replicas URL`";
const OTHER_SECRET: &str = "the replica has another secret than the node's `--replica-secret`";
const OTHER_VERSION: &str = "the replica's folder has other code than the node's, or its time zone differs";
