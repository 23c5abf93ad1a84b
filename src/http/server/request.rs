//! Interprets a request: its target, the type of its body and its options, or the reason to refuse it.
//!
//! ```text
//! POST <path>/<namespace>/<name>/<id>      the id is the rest of the path: it may be empty or hold slashes
//! content-type: text/plain                 a string (UTF-8)
//!               application/json           JSON, a value of the type `application/json`
//!               application/x-www-form-urlencoded    the fields as a JSON object, as is a query string
//!               <namespace>/<name>         a value of that type, its bytes as they are
//! fogfun-type: <namespace>/<name>          the value's type, if the content type is to say something else
//! ```
//! Beside a body that is not a form, the fields of a query string are properties of the record.
//!
//! This module does no I/O. It splits the path before decoding it, so `%2F` is not a separator.

use std::time::Duration;

use bytes::Bytes;
use fogfun_core::connector::format::{PayloadFormat, PayloadReader};
use fogfun_core::limits::MESSAGE_ID_BYTES_MAX;
use fogfun_core::value::message::{Headers, METHOD};
use fogfun_core::value::percent::percent_decoded;
use fogfun_core::value::{Address, BYTES_TYPENAME, TypeName};
use fogfun_core::value::{TypedValue, Value};
use hyper::header::{
    CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, ORIGIN, TRANSFER_ENCODING, USER_AGENT,
};
use hyper::{Method, StatusCode, Uri};
use smol_str::SmolStr;

use self::url::Url;
use crate::config::{AllowedTargets, HttpIngress, RequestFormat};

pub mod form;
mod url;

/// The functions that the application binds.
pub trait BoundFunctions {
    /// Whether this type is bound, by name or through its namespace.
    fn is_bound(&self, function_type: &TypeName) -> bool;

    /// Suggests what a client may have meant, among the `targets`.
    fn suggest(&self, unbound: &TypeName, targets: &AllowedTargets) -> String;
}

/// The interpreted head of a request.
#[derive(Debug, PartialEq)]
pub struct RequestHead {
    pub target: Address,
    pub body: BodyType,
    pub headers: Option<Headers>,
    /// The idempotency key, and the number of keys that the target remembers.
    pub idempotency: Option<(Vec<u8>, u16)>,
    /// How long the client waits for a reply, capped by the ingress.
    pub wait: Option<Duration>,
}

#[derive(Debug, PartialEq)]
pub enum BodyType {
    /// UTF-8 text, which becomes a string.
    Text,
    /// JSON, which is validated and gets this type name.
    Json(String),
    /// Bytes of this type.
    Bytes(String),
    /// Form fields, which join those of the query string in a JSON object with this type name.
    Form { query: String, typename: String },
}

#[derive(Debug, PartialEq)]
pub struct ErrorResponse {
    pub status: StatusCode,
    pub text: String,
}

impl ErrorResponse {
    pub fn new(status: StatusCode, text: impl Into<String>) -> Self {
        Self { status, text: text.into() }
    }
}

pub fn read(
    ingress: &HttpIngress,
    functions: &impl BoundFunctions,
    method: &Method,
    uri: &Uri,
    headers: &HeaderMap,
) -> Result<RequestHead, ErrorResponse> {
    refuse_pages(&ingress.origins, headers)?;

    let url = match ingress.dialect {
        RequestFormat::Fogfun if !has_body(headers) => Url::from_bare_request(method, uri, &ingress.path)?,
        RequestFormat::Fogfun | RequestFormat::Playground => Url::from_uri(uri),
    };
    let (target, function_method) = target(ingress, functions, url.path)?;
    if headers.contains_key(CONTENT_ENCODING) {
        let text = "compressed bodies are not supported: send a plain body without `content-encoding`";
        return Err(ErrorResponse::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text));
    }

    if ingress.dialect == RequestFormat::Playground {
        if url.query.is_some() {
            let text = "a query string is not allowed here; a `?` in an id is written `%3F`";
            return Err(ErrorResponse::new(StatusCode::BAD_REQUEST, text));
        }
        let body = playground_type(headers);
        return Ok(RequestHead { target, body, headers: None, idempotency: None, wait: None });
    }

    check_method(ingress, method, headers)?;
    let body = if function_method.is_some_and(|name| ingress.is_raw(target.function_type(), name)) {
        BodyType::Bytes(BYTES_TYPENAME.to_owned())
    } else {
        body_type(method, url.query, headers)?
    };
    let properties = match body {
        BodyType::Form { .. } => "",
        BodyType::Text | BodyType::Json(_) | BodyType::Bytes(_) => url.query.unwrap_or_default(),
    };
    Ok(RequestHead {
        target,
        body,
        idempotency: idempotency(ingress, headers)?,
        headers: passed_on(headers, properties, function_method)?,
        wait: wait(ingress, headers),
    })
}

/// Refuses requests from web pages outside `origins`, to prevent cross-site request forgery.
///
/// Browsers send `origin` with every POST, even to the same site, so this also covers DNS rebinding. They
/// send `sec-fetch-site` for links and images, which have no origin. Other clients send neither.
pub fn refuse_pages(origins: &[String], headers: &HeaderMap) -> Result<(), ErrorResponse> {
    let mut of_pages = headers.get_all(ORIGIN).iter().peekable();
    let is_page = match of_pages.peek() {
        Some(_) => !of_pages.all(|origin| origins.iter().any(|allowed| origin == allowed.as_str())),
        None => headers.get("sec-fetch-site").is_some_and(|site| site != "none"),
    };
    if is_page {
        let text = "requests from a web page are refused unless module.yaml lists its site under `origins`";
        return Err(ErrorResponse::new(StatusCode::FORBIDDEN, text));
    }
    Ok(())
}

/// Accepts a POST, and a GET if the ingress allows it and no browser sent it.
///
/// [`refuse_pages`] is not enough for a GET: over plain HTTP, browsers send neither of its headers for links
/// and images. The user agent of every browser begins with `Mozilla/`, and a page cannot change that without
/// a CORS preflight, which fails here.
fn check_method(ingress: &HttpIngress, method: &Method, headers: &HeaderMap) -> Result<(), ErrorResponse> {
    if *method == Method::POST {
        return Ok(());
    }
    if *method != Method::GET || !ingress.allows_get {
        let or = if *method == Method::GET { ", or set `allowGet: true` in module.yaml" } else { "" };
        let text = format!("`{method}` is not allowed here: use `POST`{or}");
        return Err(ErrorResponse::new(StatusCode::METHOD_NOT_ALLOWED, text));
    }
    if headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/")) {
        let text = "a `GET` from a browser is refused, because any web page could cause it; try it with curl";
        return Err(ErrorResponse::new(StatusCode::FORBIDDEN, text));
    }
    Ok(())
}

/// Returns the address, and the method if the ingress names methods of that function.
fn target<'i>(
    ingress: &'i HttpIngress,
    functions: &impl BoundFunctions,
    path: &str,
) -> Result<(Address, Option<&'i str>), ErrorResponse> {
    let form = || format!("the path must be `{}/<namespace>/<name>/<id>`", ingress.path);
    let nowhere = |text: String| {
        // StateFun's playground answers 500 to a path without a valid target.
        let status = match ingress.dialect {
            RequestFormat::Fogfun => StatusCode::NOT_FOUND,
            RequestFormat::Playground => StatusCode::INTERNAL_SERVER_ERROR,
        };
        ErrorResponse::new(status, text)
    };

    let rest = path.strip_prefix(ingress.path.as_str()).and_then(|rest| rest.strip_prefix('/'));
    let mut parts = rest.unwrap_or_default().splitn(3, '/');
    let (Some(namespace), Some(name), Some(id)) = (parts.next(), parts.next(), parts.next()) else {
        return Err(nowhere(format!("nothing is at `{path}`: {}", form())));
    };

    let undecodable = || {
        let text = format!("`{path}` is not valid percent-encoded UTF-8");
        ErrorResponse::new(StatusCode::BAD_REQUEST, text)
    };
    let decoded = |text: &str| percent_decoded(text).ok_or_else(undecodable);
    let function_type = format!("{}/{}", decoded(namespace)?, decoded(name)?);
    let function_type =
        TypeName::parse(&function_type).map_err(|error| nowhere(format!("{error}: {}", form())))?;
    if !functions.is_bound(&function_type) || !ingress.targets.allow(&function_type) {
        let help = functions.suggest(&function_type, &ingress.targets);
        let text = format!("no function `{function_type}` is a target of this ingress; {help}");
        return Err(ErrorResponse::new(StatusCode::NOT_FOUND, text));
    }

    let (id, method) = split_method(id, &ingress.methods_of(function_type.as_str()))?;
    let address = Address::new(function_type, &decoded(id)?)
        .map_err(|error| ErrorResponse::new(StatusCode::BAD_REQUEST, format!("the id {error}")))?;
    Ok((address, method))
}

/// Splits the end of a path into the id and one of the function's `methods`, if it has any.
fn split_method<'p, 'i>(
    end: &'p str,
    methods: &[&'i str],
) -> Result<(&'p str, Option<&'i str>), ErrorResponse> {
    if methods.is_empty() {
        return Ok((end, None));
    }
    if let Some((id, last)) = end.rsplit_once('/')
        && let Some(name) = percent_decoded(last)
        && let Some(method) = methods.iter().find(|method| **method == name)
    {
        return Ok((id, Some(method)));
    }
    let text = format!("the path must end with `/<id>/<method>`; the methods are: {}", methods.join(", "));
    Err(ErrorResponse::new(StatusCode::NOT_FOUND, text))
}

/// `application/vnd.<typename>` is a type; all else is a string.
fn playground_type(headers: &HeaderMap) -> BodyType {
    let value = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let essence = value.split(';').next().unwrap_or_default().trim();
    match essence.strip_prefix(VENDOR_PREFIX) {
        Some(typename) if !typename.is_empty() => BodyType::Bytes(typename.to_owned()),
        _ => BodyType::Text,
    }
}

/// Decides where the value is: in the query string, in the body, or for a form in both.
fn body_type(method: &Method, query: Option<&str>, headers: &HeaderMap) -> Result<BodyType, ErrorResponse> {
    let named = one(headers, TYPE_HEADER)?.map(|name| TypeName::parse(name.trim())).transpose();
    let wrong = |error| ErrorResponse::new(StatusCode::BAD_REQUEST, format!("`{TYPE_HEADER}`: {error}"));
    let named = named.map_err(wrong)?;
    let fields = |typename| BodyType::Form { query: query.unwrap_or_default().to_owned(), typename };
    let json_typename = named.as_ref().map_or_else(|| JSON.to_owned(), ToString::to_string);
    let declared = declared_type(headers, named);
    if has_body(headers) {
        return match declared? {
            BodyType::Form { typename, .. } => Ok(fields(typename)),
            other => Ok(other),
        };
    }
    match declared {
        // A request without a body is an empty value if it declares text or bytes. Empty JSON would be
        // invalid.
        Ok(empty @ (BodyType::Text | BodyType::Bytes(_))) if query.is_none() && *method != Method::GET => {
            Ok(empty)
        }
        _ => Ok(fields(json_typename)),
    }
}

/// A request with neither a length nor chunks has no body (RFC 9112, section 6.3).
fn has_body(headers: &HeaderMap) -> bool {
    headers.contains_key(TRANSFER_ENCODING) || headers.get(CONTENT_LENGTH).is_some_and(|length| length != "0")
}

/// The type of a body, from its content type and the type that `fogfun-type` has `named`.
fn declared_type(headers: &HeaderMap, named: Option<TypeName>) -> Result<BodyType, ErrorResponse> {
    let unsupported = |text: String| Err(ErrorResponse::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text));
    let content_type = one(headers, CONTENT_TYPE.as_str())?.unwrap_or_default();
    let (essence, parameters) = content_type.split_once(';').unwrap_or((content_type, ""));
    let essence = essence.trim();
    let media = essence.to_ascii_lowercase();
    let is_string = named.as_ref().is_none_or(|name| name.as_str() == STRING);

    match media.as_str() {
        "text/plain" if is_string => {
            let parameters = parameters.to_ascii_lowercase().replace(['"', ' '], "");
            let charset = parameters.split(';').find_map(|parameter| parameter.strip_prefix("charset="));
            match charset {
                None | Some("utf-8" | "utf8" | "us-ascii") => Ok(BodyType::Text),
                Some(charset) => unsupported(format!("the charset `{charset}` is not supported: use UTF-8")),
            }
        }
        JSON => Ok(BodyType::Json(named.map_or_else(|| JSON.to_owned(), |name| name.to_string()))),
        FORM if named.is_none() => Ok(BodyType::Form { query: String::new(), typename: JSON.to_owned() }),
        "" | "application/octet-stream" | FORM | "multipart/form-data" => match named {
            Some(name) => Ok(BodyType::Bytes(name.to_string())),
            None if media.is_empty() => unsupported(format!("the body has no type: {TYPE_HELP}")),
            None => unsupported(format!("`{media}` is not a value type: {TYPE_HELP}")),
        },
        _ => {
            let plain = essence.strip_prefix(VENDOR_PREFIX).unwrap_or(essence);
            match named.or_else(|| TypeName::parse(plain).or_else(|_| TypeName::parse(essence)).ok()) {
                Some(name) => Ok(BodyType::Bytes(name.to_string())),
                None => unsupported(format!("`{essence}` is not a value type: {TYPE_HELP}")),
            }
        }
    }
}

fn idempotency(ingress: &HttpIngress, headers: &HeaderMap) -> Result<Option<(Vec<u8>, u16)>, ErrorResponse> {
    let wrong = |text: String| Err(ErrorResponse::new(StatusCode::BAD_REQUEST, text));
    let mut values = headers.get_all(IDEMPOTENCY_HEADER).iter();
    let Some(key) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return wrong(format!("more than one `{IDEMPOTENCY_HEADER}`"));
    }
    if key.is_empty() || key.len() > MESSAGE_ID_BYTES_MAX {
        return wrong(format!("an `{IDEMPOTENCY_HEADER}` must have 1 to {MESSAGE_ID_BYTES_MAX} bytes"));
    }
    if ingress.idempotency_keys == 0 {
        return wrong(format!("this ingress accepts no `{IDEMPOTENCY_HEADER}`: `idempotencyKeys` is 0"));
    }
    Ok(Some((key.as_bytes().to_vec(), ingress.idempotency_keys)))
}

/// `Prefer: wait=N`, in seconds. A preference that is not understood is ignored (RFC 7240).
fn wait(ingress: &HttpIngress, headers: &HeaderMap) -> Option<Duration> {
    let lines = headers.get_all("prefer").iter().filter_map(|line| line.to_str().ok());
    let seconds = lines.flat_map(|line| line.split(',')).find_map(|preference| {
        let (name, value) = preference.split(';').next()?.split_once('=')?;
        let is_wait = name.trim().eq_ignore_ascii_case("wait");
        is_wait.then(|| value.trim().trim_matches('"').parse::<u32>().ok()).flatten()
    })?;
    let wait = Duration::from_secs(seconds.into()).min(ingress.wait_max);
    (!wait.is_zero()).then_some(wait)
}

/// Builds the record's headers from the method's name, the fields of `query`, and the few HTTP headers that a
/// function may see. None of those HTTP headers is meant for secrets.
fn passed_on(
    headers: &HeaderMap,
    query: &str,
    method: Option<&str>,
) -> Result<Option<Headers>, ErrorResponse> {
    if headers.get_all(USER_HEADER).iter().count() > 1 {
        return Err(ErrorResponse::new(StatusCode::BAD_REQUEST, format!("more than one `{USER_HEADER}`")));
    }

    let mut passed = Headers::new();
    if let Some(method) = method {
        passed.push(METHOD, method.as_bytes());
    }
    for (name, value) in form::decoded_fields(&[query], QUERY_PROPERTIES_MAX)? {
        // A proxy sets such a header, and its client chooses the query.
        if !headers.contains_key(format!("{PROPERTY_PREFIX}{name}")) {
            // nginx omits the header at a location without a login.
            let origin = if name == "user" { "query." } else { "" };
            passed.push(&format!("property.{origin}{name}"), value.as_bytes());
        }
    }
    for (name, value) in headers {
        let name = name.as_str();
        if let Some(property) = name.strip_prefix(PROPERTY_PREFIX).filter(|property| !property.is_empty()) {
            passed.push(&format!("property.{property}"), value.as_bytes());
        } else if HEADERS_PASSED_ON.contains(&name) {
            passed.push(&format!("header.{name}"), value.as_bytes());
        }
    }
    let is_empty = passed.iter().next().is_none();
    Ok((!is_empty).then_some(passed))
}

fn one<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, ErrorResponse> {
    let mut values = headers.get_all(name).iter();
    let first = values.next();
    let second = values.next();
    match (first.map(|value| value.to_str()), second) {
        (None, _) => Ok(None),
        (Some(Ok(text)), None) => Ok(Some(text)),
        (Some(_), _) => Err(ErrorResponse::new(
            StatusCode::BAD_REQUEST,
            format!("header `{name}` is repeated or not ASCII"),
        )),
    }
}

impl BodyType {
    pub fn value(self, body: Bytes, reader: PayloadReader) -> Result<TypedValue, ErrorResponse> {
        let (format, typename): (_, Option<SmolStr>) = match self {
            Self::Text => (PayloadFormat::Text, None),
            Self::Json(typename) => (PayloadFormat::Json, Some(typename.into())),
            Self::Bytes(typename) => (PayloadFormat::Raw, Some(typename.into())),
            Self::Form { query, typename } => {
                return Self::Json(typename).value(form::json_of(&query, &body)?.into(), reader);
            }
        };
        let checked = format.check(&body, typename.as_deref(), reader);
        let value = checked.and_then(|corrected| format.decode(&corrected.unwrap_or(body), typename));
        value.map_err(|error| ErrorResponse::new(StatusCode::BAD_REQUEST, error.to_string()))
    }
}

/// The most fields of a query string that become properties: as many as a request may have lines of headers.
pub const QUERY_PROPERTIES_MAX: usize = 100;

pub const STRING: &str = <String as Value>::TYPENAME;
pub const JSON: &str = "application/json";
pub const FORM: &str = "application/x-www-form-urlencoded";
/// Names a value's type where the content type does not, in requests and responses.
pub(crate) const TYPE_HEADER: &str = "fogfun-type";
const IDEMPOTENCY_HEADER: &str = "idempotency-key";
const PROPERTY_PREFIX: &str = "fogfun-property-";
const USER_HEADER: &str = "fogfun-property-user";
const VENDOR_PREFIX: &str = "application/vnd.";
const HEADERS_PASSED_ON: [&str; 4] = [IDEMPOTENCY_HEADER, "traceparent", "tracestate", "x-request-id"];
const TYPE_HELP: &str = "use `content-type: text/plain`, `application/json`, or the name of the value's type";
