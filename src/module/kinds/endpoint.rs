//! `io.statefun.endpoints.v2/http` and `.v1/http`: which functions are served where.
//!
//! StateFun's fields keep their meaning. FogFun adds `program`, `processes`, `batch`, `retry`, `onFailure`
//! and `headers`. An unknown key is a warning, because StateFun ignores it. Inside the keys that FogFun adds
//! it is an error.

use std::time::Duration;

use fogfun_core::limits::{BATCH_INVOCATIONS_MAX, ENDPOINT_HEADERS_MAX};
use fogfun_core::remote::config::{
    BatchLimits, DOWN_STATUSES, EndpointConfig, OnFailure, RetryPolicy, ServedTypes, UrlTemplate,
};
use fogfun_core::value::TypeName;
use fogfun_core::value::credentials::Secret;
use fogfun_http::client::is_reserved_header;

use super::{program, transport};
use crate::endpoint::check_header_value;
use crate::error::ErrorCollector;
use crate::fields::{self, MappingReader};
use crate::keys;
use crate::settings::{DeclaredSettings, FileUse, ReferencedFile};
use crate::yaml::Yaml;

/// The version of the endpoint kind, which determines how the transport is configured.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EndpointVersion {
    /// The transport is always `okhttp`, and `timeouts` is directly in `spec`.
    V1,
    /// `transport` selects and configures one of two transports.
    V2,
}

pub(super) fn read(
    spec: &Yaml,
    version: EndpointVersion,
    errors: &mut ErrorCollector,
) -> Option<DeclaredSettings<EndpointConfig>> {
    let what = match version {
        EndpointVersion::V1 => "`spec` of `io.statefun.endpoints.v1/http`",
        EndpointVersion::V2 => "`spec` of `io.statefun.endpoints.v2/http`",
    };
    let mut fields = MappingReader::new(spec, what, errors)?;
    let mut files = Vec::new();

    let functions = fields.required("functions", "example/*").and_then(|node| keys::served(node, errors));
    let url = match fields.optional("program") {
        Some(node) => {
            if let Some(url) = fields.optional("urlPathTemplate") {
                let help = "remove the URL: the node starts the `program` itself, or with `--replicas URL` \
                            calls it on other machines";
                let message = "an endpoint cannot have both `program` and `urlPathTemplate`";
                errors.add(url.place, message, help.to_owned());
            }
            program::read(node, fields.optional("processes"), errors)
        }
        None => {
            if let Some(node) = fields.optional("processes") {
                let message = "this key is ignored, because the node starts no process for a URL";
                errors.warn(node.place, message, "remove it".to_owned());
            }
            let url_node = fields.required("urlPathTemplate", "http://functions:8000/statefun");
            url_node.and_then(|node| url(node, functions.as_ref(), errors))
        }
    };

    let threshold = fields.optional("maxNumBatchRequests");
    let threshold = threshold.and_then(|node| threshold_of_batch(node, errors)).unwrap_or(BATCH_INVOCATIONS);
    let batch = batch(fields.optional("batch"), threshold, errors);
    let mut transport = match version {
        EndpointVersion::V1 => transport::okhttp(fields.optional("timeouts"), errors),
        EndpointVersion::V2 => transport::read(fields.optional("transport"), &mut files, errors),
    };
    let retry = retry(fields.optional("retry"), errors);
    let words = [("dead-letter", OnFailure::DeadLetter), ("block", OnFailure::Block)];
    let on_failure = fields.one_of("onFailure", &words, errors);
    transport.headers = headers(fields.optional("headers"), &mut files, errors);

    let hint = match version {
        EndpointVersion::V1 => v1_hint,
        EndpointVersion::V2 => v2_hint,
    };
    fields.finish_leniently(hint, errors);

    let (functions, url) = functions.zip(url)?;
    let is_tls = url.url(&TypeName::from_static("example/name")).is_some_and(|url| url.tls);
    if let (false, Some(file)) = (is_tls, files.iter().find(|file| is_of_tls(file.used_as))) {
        let message = "this file is ignored because the endpoint's URL does not use TLS";
        errors.warn(file.place, message, "did you mean `https://`?".to_owned());
    }

    let on_failure = on_failure.unwrap_or_default();
    let config = EndpointConfig { functions, url, batch, transport, sets_payload: false, retry, on_failure };
    Some(DeclaredSettings::new(config, &without_ignored(spec, version), files))
}

fn v1_hint(key: &str) -> Option<&'static str> {
    match key {
        "transport" => Some("it belongs in an endpoint of the kind `io.statefun.endpoints.v2/http`"),
        _ => transport::hint(key),
    }
}

fn v2_hint(key: &str) -> Option<&'static str> {
    match key {
        "type" | "timeouts" | "call" | "connect" => Some("it belongs under `transport`"),
        "timeout" => Some("to limit the time of a request, set `call` under `transport`"),
        _ => transport::hint(key),
    }
}

/// Removes the ignored keys that [`DeclaredSettings::explicit`] would later take for settings.
fn without_ignored(spec: &Yaml, version: EndpointVersion) -> Yaml {
    let mut spec = spec.clone();
    let key_of_other_version = match version {
        EndpointVersion::V1 => "transport",
        EndpointVersion::V2 => "timeouts",
    };
    spec.remove(key_of_other_version);
    if let Some(node) = spec.find_mut("transport") {
        transport::remove_ignored(node);
    }
    spec
}

fn url(node: &Yaml, functions: Option<&ServedTypes>, errors: &mut ErrorCollector) -> Option<UrlTemplate> {
    let text = fields::text(node, errors)?;
    let help =
        "for example `http://functions:8000/statefun`; `{function.name}` stands for the function's name";
    let add_error = |message| {
        errors.add(node.place, format!("`{text}` is not a valid endpoint URL: {message}"), help.to_owned())
    };
    let template = UrlTemplate::parse(text).map_err(add_error).ok()?;
    if let Some(ServedTypes::Function(function_type)) = functions
        && template.url(function_type).is_none()
    {
        let message = format!("the name of `{function_type}` is not valid in the URL `{text}`");
        return errors.reject(node.place, message, "leave `{function.name}` out".to_owned());
    }
    Some(template)
}

/// Reads StateFun's back-pressure threshold as the batch limit. Zero or less selects FogFun's maximum.
fn threshold_of_batch(node: &Yaml, errors: &mut ErrorCollector) -> Option<u32> {
    let Some(number) = node.text().and_then(|text| text.parse::<i64>().ok()) else {
        return fields::expected(node.place, "a whole number", &node.value, errors);
    };
    if number <= 0 {
        return Some(BATCH_INVOCATIONS_MAX);
    }
    let capped = u32::try_from(number).unwrap_or(u32::MAX).min(BATCH_INVOCATIONS_MAX);
    if number > i64::from(capped) {
        let message =
            format!("batches are limited to {BATCH_INVOCATIONS_MAX} invocations instead of {number}");
        errors.warn(node.place, message, None);
    }
    Some(capped)
}

/// Reads `batch`. The byte limit is fitted to the board later, when all endpoints are known.
fn batch(node: Option<&Yaml>, threshold: u32, errors: &mut ErrorCollector) -> BatchLimits {
    let mut limits = BatchLimits { invocations_max: threshold, bytes_max: 0 };
    let Some(mut fields) = node.and_then(|node| MappingReader::new(node, "`batch`", errors)) else {
        return limits;
    };
    limits.invocations_max =
        fields.number("invocations", 1, BATCH_INVOCATIONS_MAX, errors).unwrap_or(threshold);
    fields.number("bytes", 1, u32::MAX, errors);
    fields.finish(errors);
    limits
}

/// Reads `retry`. Omitted values are filled in later from the board's defaults.
fn retry(node: Option<&Yaml>, errors: &mut ErrorCollector) -> RetryPolicy {
    let mut policy = RetryPolicy {
        attempts_max: 1,
        backoff_first: BACKOFF_MIN,
        backoff_max: BACKOFF_MIN,
        down_statuses: DOWN_STATUSES.to_vec(),
    };
    let Some(mut fields) = node.and_then(|node| MappingReader::new(node, "`retry`", errors)) else {
        return policy;
    };
    policy.attempts_max = fields.number("attempts", 1, ATTEMPTS_MAX, errors).unwrap_or(policy.attempts_max);

    let mut backoff = |key| {
        let node = fields.optional(key)?;
        Some((fields::duration(node, BACKOFF_MIN, BACKOFF_MAX, errors)?, node.place))
    };
    let first = backoff("backoff");
    let most = backoff("backoffMax");
    if let (Some((first, _)), Some((most, place))) = (first, most)
        && first > most
    {
        errors.add(place, format!("`backoffMax` {most:?} is shorter than `backoff` {first:?}"), None);
    }
    policy.backoff_first = first.map_or(BACKOFF_MIN, |(first, _)| first);
    policy.backoff_max = most.map_or(BACKOFF_MIN, |(most, _)| most);

    if let Some(nodes) = fields.optional("downStatuses").and_then(|node| fields::items(node, errors)) {
        let statuses = nodes.iter().filter_map(|node| fields::number(node, 400, 599, errors));
        policy.down_statuses = statuses.collect();
        policy.down_statuses.sort();
        policy.down_statuses.dedup();
    }

    fields.finish(errors);
    policy
}

fn headers(
    node: Option<&Yaml>,
    files: &mut Vec<ReferencedFile>,
    errors: &mut ErrorCollector,
) -> Vec<(String, Secret)> {
    let Some((node, nodes)) = node.and_then(|node| Some((node, fields::items(node, errors)?))) else {
        return Vec::new();
    };
    if nodes.len() > ENDPOINT_HEADERS_MAX {
        let message = format!("at most {ENDPOINT_HEADERS_MAX} headers are allowed, found {}", nodes.len());
        errors.add(node.place, message, None);
        return Vec::new();
    }

    let mut headers: Vec<(String, Secret)> = Vec::new();
    for node in nodes {
        let Some(mut fields) = MappingReader::new(node, "a header field", errors) else {
            continue;
        };
        let name =
            fields.required("name", "authorization").and_then(|node| header_name(node, &headers, errors));

        let value_node = fields.optional("value");
        let file_node = fields.optional("valueFile");
        let value = value_node.and_then(|node| {
            let text = fields::text(node, errors)?;
            let add_error = |what| errors.add(node.place, format!("this text {what}"), None);
            check_header_value(text).map_err(add_error).ok()?;
            Some(text.to_owned())
        });
        if value_node.is_some() == file_node.is_some() && !fields.has_others() {
            errors.add(fields.place(), "a header needs exactly one of `value` and `valueFile`", None);
        }
        if let Some(file) = file_node
            && let Some(path) = fields::path(file, errors)
        {
            files.push(ReferencedFile { used_as: FileUse::Header(headers.len()), path, place: file.place });
        }

        fields.finish(errors);
        headers.push((name.unwrap_or_default(), Secret(value.unwrap_or_default())));
    }
    headers
}

fn header_name(node: &Yaml, earlier: &[(String, Secret)], errors: &mut ErrorCollector) -> Option<String> {
    let text = fields::text(node, errors)?;
    let name = text.to_ascii_lowercase();
    let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    if !name.bytes().all(is_token) {
        return errors.reject(node.place, format!("`{text}` is not a valid header name"), None);
    }
    if is_reserved_header(&name) || ["accept", "content-type"].contains(&name.as_str()) {
        return errors.reject(
            node.place,
            format!("`{text}` is set by FogFun and cannot be overridden"),
            None,
        );
    }
    if earlier.iter().any(|(earlier, _)| *earlier == name) {
        return errors.reject(node.place, format!("the header field `{text}` appears twice"), None);
    }
    Some(name)
}

fn is_of_tls(used_as: FileUse) -> bool {
    !matches!(used_as, FileUse::Header(_) | FileUse::Password)
}

/// StateFun's default of `maxNumBatchRequests`.
const BATCH_INVOCATIONS: u32 = 1_000;
/// Equal to the upper limit of `attempts_max` in a board file.
const ATTEMPTS_MAX: u32 = 100;
const BACKOFF_MIN: Duration = Duration::from_millis(1);
const BACKOFF_MAX: Duration = Duration::from_secs(3_600);
