//! `fogfun.http.v1/egress`: how records leave as HTTP requests.
//!
//! The URL and the headers may contain secrets, so no error quotes them.

use std::path::PathBuf;
use std::time::Duration;

use fogfun_core::connector::expiry::{AGE_MAX, AGE_MIN};
use fogfun_core::limits::{ENDPOINT_HEADERS_MAX, HEADER_BYTES_MAX};
use fogfun_document::error::ErrorCollector;
use fogfun_document::fields::{self, MappingReader};
use fogfun_document::keys;
use fogfun_document::settings::{DeclaredSettings, FileUse, ReferencedFile};
use fogfun_document::yaml::{MappingEntry, Value, Yaml};
use hyper::Method;
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderName};

use crate::client::is_reserved_header;
use crate::egress::{
    BodyFormat, EgressConfig, InFlightLimit, Template, TemplateError, UrlTemplate, secrets_in,
};

pub(super) mod asked_function;
pub(super) mod function;
mod service;

pub(super) fn read(spec: &Yaml, errors: &mut ErrorCollector) -> Option<DeclaredSettings<EgressConfig>> {
    let mut fields = MappingReader::new(spec, "`spec` of `fogfun.http.v1/egress`", errors)?;
    let mut files = Vec::new();

    let name = fields.required("id", "example/notify").and_then(|node| fields::type_name(node, errors));
    let url_node = fields.required("url", "https://ntfy.example/{caller.id}");
    let url = url_node.and_then(|node| template(node, UrlTemplate::parse, &mut files, errors));
    let format = fields.required("format", "json");
    let format = format.and_then(|node| fields::one_of(node, &BodyFormat::ALL, errors));
    let method = fields.one_of("method", &METHODS, errors).cloned().unwrap_or(Method::POST);

    let headers =
        fields.optional("headers").map(|node| headers(node, &mut files, errors)).unwrap_or_default();
    let entries = fields.optional("headers").map(Yaml::entries).unwrap_or_default();
    let header_names = entries.iter().map(|entry| entry.key.clone()).collect();

    let mut meaning = service::meaning(&mut fields, errors);
    meaning.has_own_login = headers.iter().any(|(name, value)| is_own_login(name, value));
    let answers = fields.optional("answers").and_then(|node| fields::boolean(node, errors)).unwrap_or(false);
    let give_up_after = fields.duration("giveUpAfter", AGE_MIN, AGE_MAX, errors);
    let spacing = keys::spacing(&mut fields, "requests", errors);

    let secret_files: Vec<PathBuf> = files.iter().map(|file| file.path.clone()).collect();
    let timeout = fields.duration("timeout", TIMEOUT_MIN, TIMEOUT_MAX, errors);
    let requests_max = fields.number("requestsMax", 1, REQUESTS_HIGHEST, errors);
    let is_plain = url.as_ref().is_some_and(|url| !url.is_tls());
    let tls = keys::tls_files(&mut fields, is_plain.then_some("http"), &mut files, errors);
    fields.finish(errors);

    let url = url?;
    let private = headers.iter().filter(|(name, _)| ![ACCEPT, CONTENT_TYPE].contains(name));
    let secrets = secrets_in(url.path(), private.map(|(_, value)| value), &errors.variables);

    let config = EgressConfig {
        name: name?,
        url,
        method,
        format: format?,
        headers,
        header_names,
        meaning,
        answers,
        give_up_after,
        spacing,
        timeout,
        places: requests_max.map_or(InFlightLimit::Default, InFlightLimit::Strict),
        tls,
        secret_files,
        secrets,
    };

    let declared = DeclaredSettings::new(config, spec, files);
    if declared.format == BodyFormat::Influx {
        check_influx(&declared, errors);
    }
    Some(declared)
}

/// Parses a text with placeholders, and adds the files that they name.
fn template<T>(
    node: &Yaml,
    parse: impl FnOnce(&str, &mut dyn FnMut(&str) -> usize) -> Result<T, TemplateError>,
    files: &mut Vec<ReferencedFile>,
    errors: &mut ErrorCollector,
) -> Option<T> {
    let text = fields::text(node, errors)?;
    let parsed = parse(text, &mut |path| {
        files.push(ReferencedFile {
            used_as: FileUse::Password,
            path: errors.beside(path),
            place: node.place,
        });
        files.len() - 1
    });
    parsed.map_err(|error| errors.add(node.place, error.to_string(), None)).ok()
}

fn headers(
    node: &Yaml,
    files: &mut Vec<ReferencedFile>,
    errors: &mut ErrorCollector,
) -> Vec<(HeaderName, Template)> {
    if !matches!(node.value, Value::Mapping(_) | Value::Broken) {
        let help = r#"for example `headers: {Authorization: "Bearer {file:token}"}`"#.to_owned();
        errors.add(node.place, "expected a mapping of names to values", help);
    }
    if node.entries().len() > ENDPOINT_HEADERS_MAX {
        errors.add(node.place, format!("at most {ENDPOINT_HEADERS_MAX} headers are allowed"), None);
    }
    let mut headers = Vec::new();
    for entry in node.entries() {
        let name = header_name(entry, &headers, errors);
        let text = entry.value.text().unwrap_or_default();
        if text.len() > HEADER_BYTES_MAX || text.contains(char::is_control) {
            let message = format!("a header's value must be one line of at most {HEADER_BYTES_MAX} bytes");
            errors.add(entry.value.place, message, None);
        }
        let Some((name, value)) = name.zip(template(&entry.value, Template::parse, files, errors)) else {
            continue;
        };
        if name == "idempotency-key" && !value.has_key() && !value.varies_by_record() {
            let help = r#"for quotation marks, write `'"{idempotencyKey}"'`"#.to_owned();
            errors.add(entry.value.place, "all results would have the same `Idempotency-Key`", help);
        }
        headers.push((name, value));
    }
    headers
}

fn header_name(
    entry: &MappingEntry,
    earlier: &[(HeaderName, Template)],
    errors: &mut ErrorCollector,
) -> Option<HeaderName> {
    let fault = match HeaderName::try_from(&entry.key) {
        Err(_) => "is not a valid header name",
        Ok(name) if is_reserved_header(name.as_str()) => "is set by FogFun and cannot be overridden",
        Ok(name) if earlier.iter().any(|(earlier, _)| *earlier == name) => "appears twice",
        Ok(name) => return Some(name),
    };
    errors.reject(entry.key_place, format!("`{}` {fault}", entry.key), None)
}

/// Whether each record fills this header with credentials, judging by the name of the header or of its
/// placeholder.
fn is_own_login(header: &HeaderName, value: &Template) -> bool {
    let names_login = |name: &str| {
        let name = name.to_ascii_lowercase();
        name.split(['-', '_']).any(|word| LOGIN_WORDS.iter().any(|login| word.ends_with(login)))
    };
    header != "idempotency-key"
        && value.names().any(|placeholder| names_login(header.as_str()) || names_login(placeholder))
}

fn check_influx(egress: &DeclaredSettings<EgressConfig>, errors: &mut ErrorCollector) {
    if egress.varies_by_record() || egress.templates().any(Template::has_key) {
        let message =
            "`format: influx` sends many records in one request, so `{file:…}` is its only placeholder";
        errors.add(egress.place(&["format"]), message, "put the id into a tag of the point".to_owned());
    }
    if egress.answers {
        let message = "`format: influx` sends many records in one request, so it cannot answer a single one";
        errors.add(egress.place(&["answers"]), message, "remove `answers`".to_owned());
    }
    if egress.method == Method::GET {
        errors.add(
            egress.place(&["method"]),
            "a GET has no body for the points",
            "remove `method`".to_owned(),
        );
    }
    let parameters = egress.url.path().literals().flat_map(|text| text.split(['?', '&']));
    let mut precisions = parameters.filter_map(|parameter| parameter.strip_prefix("precision="));
    if precisions.any(|precision| !["n", "ns", "nanosecond"].contains(&precision)) {
        let message = "FogFun sends times in nanoseconds, but the URL sets a different `precision`";
        errors.add(egress.place(&["url"]), message, "remove `precision`".to_owned());
    }
}

const METHODS: [(&str, &Method); 5] = [
    ("POST", &Method::POST),
    ("PUT", &Method::PUT),
    ("PATCH", &Method::PATCH),
    ("DELETE", &Method::DELETE),
    ("GET", &Method::GET),
];

const LOGIN_WORDS: [&str; 11] = [
    "auth",
    "authentication",
    "authorization",
    "cookie",
    "jwt",
    "key",
    "login",
    "password",
    "secret",
    "session",
    "token",
];

/// The highest `requestsMax`. Each request has a socket, and may hold an answer of 256 KiB.
const REQUESTS_HIGHEST: usize = 256;
const TIMEOUT_MIN: Duration = Duration::from_millis(100);
const TIMEOUT_MAX: Duration = Duration::from_secs(3_600);
