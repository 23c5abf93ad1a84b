//! One attempt at an HTTP request, as the connector passes it to the host: its URL, headers and redirects.
//!
//! A redirect is followed only within the same server, because another one would get the secrets.
//!
//! | status | a result | a question |
//! |---|---|---|
//! | 301, 307, 308 | is sent there | is sent there |
//! | 303 | is not redirected | gets its answer there, unless that looks like a login page |
//! | 302 | is not redirected | as for 303 if its method is GET, and is not redirected otherwise |

use bytes::Bytes;
use embassy_time::Instant;
use fogfun_core::remote::url::Url;
use fogfun_core::value::Address;
use fogfun_core::value::credentials::Secret;
use fogfun_core::value::request::Parameter;
use hyper::header::{
    CONTENT_LENGTH, CONTENT_TYPE, HOST, HeaderMap, HeaderName, HeaderValue, InvalidHeaderValue, USER_AGENT,
};
use hyper::http::uri::InvalidUri;
use hyper::{Method, Response, Uri};

use super::config::{BodyFormat, EgressConfig};
use super::outcome::is_login;
use super::template::{FillError, PlaceholderValues, Template};
use crate::FullBody;
use crate::client::location;

/// The connector's order to the host to send one HTTP request. The host replies with one `RequestReport`,
/// unless the request is aborted.
#[derive(Debug, Clone, PartialEq)]
pub struct OutgoingRequest {
    pub number: u64,
    pub caller: Option<Address>,
    /// The `Idempotency-Key`. A batch of points has none.
    pub key: Option<String>,
    pub format: BodyFormat,
    pub body: Bytes,
    /// Set only for a question: the time at which its asker stops waiting for the complete body of the
    /// answer.
    pub question_ends: Option<Instant>,
    pub parameters: Vec<Parameter>,
    /// The path to which the server redirected an earlier attempt to fetch the answer.
    pub see_other: Option<Secret>,
}

/// The connector's order to the host to abort the request with this number, because its record was removed.
#[derive(Debug)]
pub struct AbortRequest(pub u64);

/// A request whose placeholders are filled. It contains secrets, so it has no `Debug`.
pub struct FilledRequest {
    pub url: Url,
    pub method: Method,
    headers: HeaderMap,
    body: Option<Bytes>,
    is_question: bool,
    /// The last path to which the server redirected the question to fetch its answer.
    pub see_other: Option<Secret>,
}

impl OutgoingRequest {
    /// A batch of points, or an empty one that tests the URL.
    pub fn from_points(number: u64, lines: Bytes) -> Self {
        Self {
            number,
            caller: None,
            key: None,
            format: BodyFormat::Influx,
            body: lines,
            question_ends: None,
            parameters: Vec::new(),
            see_other: None,
        }
    }

    pub fn is_question(&self) -> bool {
        self.question_ends.is_some()
    }

    /// The record's secrets, and the values that it fills into URL parameters whose names suggest a secret.
    pub fn secrets(&self, config: &EgressConfig) -> impl Iterator<Item = &Secret> {
        let is_secret = |it: &&Parameter| it.is_secret || config.url.path().takes_secret(&it.name);
        self.parameters.iter().filter(is_secret).filter_map(|it| it.text.as_ref())
    }

    /// Fills URL and headers. `files` has the contents of the egress's secret files.
    pub fn fill(&self, config: &EgressConfig, files: &[Secret]) -> Result<FilledRequest, RequestBuildError> {
        let is_used = |name: &str| config.templates().flat_map(Template::names).any(|used| used == name);
        let key = self.key.as_deref();
        let filling = PlaceholderValues {
            caller: self.caller.as_ref(),
            value: &self.body,
            key: key.unwrap_or_default(),
            files,
            parameters: &self.parameters,
        };
        let url = config.url.fill(&filling)?;
        if let Some(unused) = self.parameters.iter().find(|parameter| !is_used(&parameter.name)) {
            return Err(RequestBuildError::Unused(unused.name.clone()));
        }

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
            headers.insert(IDEMPOTENCY_KEY, HeaderValue::from_str(key)?);
        }
        for (name, template) in &config.headers {
            let filled = template.fill_header(&filling);
            if let Some(value) =
                filled.map_err(|why| RequestBuildError::Header { name: name.clone(), why })?
            {
                headers.insert(name, value);
            }
        }
        let is_question = self.is_question();
        let mut filled =
            FilledRequest { url, method: config.method.clone(), headers, body, is_question, see_other: None };
        if let Some(Secret(path)) = &self.see_other {
            filled.get_answer_from(path.clone());
        }
        Ok(filled)
    }
}

impl FilledRequest {
    pub fn request(&self) -> Result<hyper::Request<FullBody>, InvalidUri> {
        let mut request = hyper::Request::new(FullBody(self.body.clone()));
        *request.method_mut() = self.method.clone();
        *request.uri_mut() = Uri::try_from(self.url.path.as_str())?;
        *request.headers_mut() = self.headers.clone();
        Ok(request)
    }

    /// Changes this request to follow a redirect. Returns `false` if the response is final.
    pub fn follow(&mut self, response: &Response<Bytes>, config: &EgressConfig) -> bool {
        let status = response.status();
        if !status.is_redirection() || config.meaning.names(status) {
            return false;
        }
        let Some(Ok(next)) = location(&self.url, response) else { return false };
        if next.tls != self.url.tls || next.server != self.url.server {
            return false;
        }
        let may_get_answer =
            self.is_question && !is_login(&without_parameters_of(&self.url.path, &next.path));
        match status.as_u16() {
            301 | 307 | 308 => self.url = next,
            302 if may_get_answer && self.method == Method::GET => self.get_answer_from(next.path),
            303 if may_get_answer => self.get_answer_from(next.path),
            _ => return false,
        }
        true
    }

    fn get_answer_from(&mut self, path: String) {
        self.see_other = Some(Secret(path.clone()));
        self.url.path = path;
        self.method = Method::GET;
        self.body = None;
        for name in [CONTENT_TYPE, CONTENT_LENGTH, IDEMPOTENCY_KEY] {
            self.headers.remove(name);
        }
    }
}

/// Removes from a redirect's target the query parameters that the request had too, so that only those added
/// by the server can make it look like a login page.
fn without_parameters_of(request: &str, target: &str) -> String {
    let Some((path, query)) = target.split_once('?') else { return target.to_owned() };
    let own = request.split_once('?').map_or("", |(_, query)| query);
    let added: Vec<_> = query.split('&').filter(|it| own.split('&').all(|own| own != *it)).collect();
    format!("{path}?{}", added.join("&"))
}

const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// The headers that the egress sets itself.
pub const OWN_HEADERS: [&str; 5] =
    ["Host", "User-Agent", "Content-Type", "Content-Length", "Idempotency-Key"];

/// Why no valid request can be built from a record.
#[derive(Debug, thiserror::Error)]
pub enum RequestBuildError {
    #[error(transparent)]
    Url(#[from] FillError),
    #[error(transparent)]
    OwnHeader(#[from] InvalidHeaderValue),
    #[error("neither the URL nor a header has the placeholder `{{{0}}}`")]
    Unused(String),
    #[error("the header `{name}` cannot be sent: {why}")]
    Header {
        name: HeaderName,
        #[source]
        why: FillError,
    },
}
