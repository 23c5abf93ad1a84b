//! The request to an endpoint: a POST as StateFun sends it, with the user's own headers.

use bytes::Bytes;
use fogfun_core::remote::call::{AttemptFailure, AttemptFailureKind, CallAttempt};
use fogfun_core::remote::config::TransportSettings;
use fogfun_core::remote::url::Url;
use fogfun_core::remote::url::without_query;
use hyper::header::{HOST, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request, Uri};

use crate::FullBody;

/// The headers of all requests to an endpoint, except `host` and `content-length`.
pub struct Headers {
    /// StateFun's headers and the user's, which may hold secrets.
    own: HeaderMap,
    /// Only StateFun's headers, for redirects to another server.
    redirected: HeaderMap,
}

impl Headers {
    /// Merges StateFun's headers with the user's, which take precedence. An error names an invalid header.
    pub fn new(transport: &TransportSettings) -> Result<Self, InvalidHeader> {
        let mut own = HeaderMap::with_capacity(transport.headers.len() + HEADERS_ROOM);
        for (name, value) in &transport.headers {
            let wrong = || InvalidHeader { name: name.to_string() };
            let mut value = HeaderValue::from_str(&value.0).map_err(|_| wrong())?;
            value.set_sensitive(true);
            let name = HeaderName::from_bytes(name.as_bytes()).map_err(|_| wrong())?;
            if FRAMING_HEADERS.contains(&name.as_str()) {
                return Err(wrong());
            }
            own.append(name, value);
        }
        let mut redirected = HeaderMap::with_capacity(HEADERS_ROOM);
        let keep = if transport.pool_ttl.is_zero() { "close" } else { "keep-alive" };
        for (name, value) in STATEFUN_HEADERS.into_iter().chain([("connection", keep)]) {
            redirected.insert(name, HeaderValue::from_static(value));
            own.entry(name).or_insert(HeaderValue::from_static(value));
        }
        Ok(Self { own, redirected })
    }

    /// Builds the request for `call`. `url` is the call's own or the target of a redirect.
    pub fn request(&self, call: &CallAttempt, url: &Url) -> Result<Request<FullBody>, AttemptFailure> {
        let unfit = |what: &str| {
            let text = format!("`{what}` is not valid in an HTTP request");
            AttemptFailure::new(AttemptFailureKind::Unreachable, text)
        };
        let host = url.host_header();
        let is_own = url.tls == call.url.tls && url.server == call.url.server;
        let mut request = Request::new(FullBody(Some(Bytes::clone(&call.body))));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = Uri::try_from(url.path.as_str()).map_err(|_| unfit(without_query(&url.path)))?;
        *request.headers_mut() = if is_own { self.own.clone() } else { self.redirected.clone() };
        let host = HeaderValue::try_from(host.as_str()).map_err(|_| unfit(&host))?;
        request.headers_mut().entry(HOST).or_insert(host);
        Ok(request)
    }
}

/// Whether module.yaml may not set the header with this lower-case name, for an endpoint or an egress.
pub fn is_reserved_header(name: &str) -> bool {
    FRAMING_HEADERS.contains(&name)
        || ["accept-encoding", "content-encoding", "host", "keep-alive", "trailer"].contains(&name)
}

/// The headers that StateFun's `async` transport sends.
const STATEFUN_HEADERS: [(&str, &str); 4] = [
    ("content-type", "application/octet-stream"),
    ("accept", "application/octet-stream"),
    ("accept-encoding", "gzip,deflate"),
    ("user-agent", "statefun"),
];

/// Capacity for StateFun's headers, `connection`, `host` and `content-length`, so that the map need not grow.
const HEADERS_ROOM: usize = STATEFUN_HEADERS.len() + 3;

/// Headers that control framing, which the user may not set.
const FRAMING_HEADERS: [&str; 6] =
    ["connection", "content-length", "expect", "te", "transfer-encoding", "upgrade"];

/// One of the user's headers is malformed, or would change the framing.
#[derive(Debug, thiserror::Error)]
#[error("the header `{name}` cannot be sent")]
pub struct InvalidHeader {
    name: String,
}
