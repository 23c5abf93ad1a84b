//! One attempt at a request, as the connector passes it to the shell, and its URL and headers.

use bytes::Bytes;
use embassy_time::Instant;
use fogfun_core::remote::url::Url;
use fogfun_core::value::Address;
use fogfun_core::value::credentials::Secret;
use hyper::header::{
    CONTENT_LENGTH, CONTENT_TYPE, HOST, HeaderMap, HeaderName, HeaderValue, InvalidHeaderValue, USER_AGENT,
};
use hyper::http::uri::InvalidUri;
use hyper::{Method, Uri};

use super::config::{BodyFormat, EgressConfig};
use super::template::{FillError, Filling};
use crate::Whole;

/// The parcel with one attempt. The shell answers it exactly once, with an `Answered` of this number.
#[derive(Debug, Clone, PartialEq)]
pub struct Request {
    pub number: u64,
    pub caller: Option<Address>,
    /// The `Idempotency-Key`. A batch of points has none.
    pub key: Option<String>,
    pub format: BodyFormat,
    pub body: Bytes,
    /// Only a question has this. Its asker waits for the whole body of the answer, and gives up at this time.
    pub question_ends: Option<Instant>,
}

/// A request whose placeholders are filled. It contains secrets, so it has no `Debug`.
pub struct Filled {
    pub url: Url,
    method: Method,
    headers: HeaderMap,
    body: Option<Bytes>,
}

impl Request {
    /// A batch of points, or an empty one that tests the URL.
    pub fn of_points(number: u64, lines: Bytes) -> Self {
        Self { number, caller: None, key: None, format: BodyFormat::Influx, body: lines, question_ends: None }
    }

    pub fn is_question(&self) -> bool {
        self.question_ends.is_some()
    }

    /// Fills URL and headers. `files` has the contents of the egress's secret files.
    pub fn fill(&self, config: &EgressConfig, files: &[Secret]) -> Result<Filled, UnfitRecord> {
        let key = self.key.as_deref();
        let filling =
            Filling { caller: self.caller.as_ref(), value: &self.body, key: key.unwrap_or_default(), files };
        let url = config.url.fill(&filling)?;

        let body = (config.method != Method::GET).then(|| self.body.clone());
        let mut headers = HeaderMap::with_capacity(config.headers.len() + OWN_HEADERS.len());
        headers.insert(HOST, HeaderValue::from_str(&url.host_header())?);
        headers.insert(USER_AGENT, HeaderValue::from_static("fogfun"));
        if let Some(body) = &body {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(self.format.content_type()));
            // hyper leaves out the length of an empty body, and some servers answer that with 411.
            headers.insert(CONTENT_LENGTH, body.len().into());
        }
        if let Some(key) = key {
            headers.insert(HeaderName::from_static("idempotency-key"), HeaderValue::from_str(key)?);
        }
        for (name, template) in &config.headers {
            let value = template.fill_header(&filling);
            headers.insert(name, value.map_err(|why| UnfitRecord::Header { name: name.clone(), why })?);
        }
        Ok(Filled { url, method: config.method.clone(), headers, body })
    }
}

impl Filled {
    /// The request for `url`, which is its own or the target of a redirect within the same server.
    pub fn to(&self, url: &Url) -> Result<hyper::Request<Whole>, InvalidUri> {
        let mut request = hyper::Request::new(Whole(self.body.clone()));
        *request.method_mut() = self.method.clone();
        *request.uri_mut() = Uri::try_from(url.path.as_str())?;
        *request.headers_mut() = self.headers.clone();
        Ok(request)
    }
}

/// The headers that the egress sets itself.
pub const OWN_HEADERS: [&str; 5] =
    ["Host", "User-Agent", "Content-Type", "Content-Length", "Idempotency-Key"];

/// Why no request can carry a record.
#[derive(Debug, thiserror::Error)]
pub enum UnfitRecord {
    #[error(transparent)]
    Url(#[from] FillError),
    #[error(transparent)]
    OwnHeader(#[from] InvalidHeaderValue),
    #[error("the header `{name}` cannot be sent: {why}")]
    Header {
        name: HeaderName,
        #[source]
        why: FillError,
    },
}
