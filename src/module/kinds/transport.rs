//! `transport` of an endpoint. StateFun has two HTTP transports, each with its own fields and defaults.
//!
//! - `io.statefun.transports.v1/async` (the default): `call`, `connect`, a pool and TLS. It also accepts
//!   `timeouts`, for modules migrated from `okhttp`. That overrides `call` and `connect`, and has its own
//!   defaults.
//! - `io.statefun.transports.v1/okhttp`: four `timeouts`; follows redirects.

use std::path::PathBuf;
use std::time::Duration;

use fogfun_core::remote::config::TransportSettings;
use fogfun_core::value::credentials::TlsFiles;

use crate::error::{ErrorCollector, Span};
use crate::fields::{self, MappingReader};
use crate::settings::{FileUse, ReferencedFile};
use crate::yaml::Yaml;
use crate::{plug_in, suggest};

/// Reads `transport`. Omitted and invalid fields get their defaults.
pub(super) fn read(
    node: Option<&Yaml>,
    files: &mut Vec<ReferencedFile>,
    errors: &mut ErrorCollector,
) -> TransportSettings {
    let Some(mut fields) = node.and_then(|node| MappingReader::new(node, "`transport`", errors)) else {
        return transport(ASYNC_CALL, ASYNC_CONNECT);
    };
    let type_node = fields.optional("type");
    let name = type_node.map_or(Some(ASYNC), |node| fields::text(node, errors));
    match name {
        Some(ASYNC) => read_async(fields, files, errors),
        Some(OKHTTP) => {
            let transport = okhttp(fields.optional("timeouts"), errors);
            fields.finish_leniently(hint, errors);
            transport
        }
        other => {
            if let (Some(node), Some(other)) = (type_node, other) {
                report_unknown(other, node.place, errors);
            }
            okhttp(None, errors)
        }
    }
}

fn report_unknown(name: &str, place: Span, errors: &mut ErrorCollector) {
    if plug_in::defines(name, &[ASYNC, OKHTTP]) {
        let message =
            format!("unknown transport `{name}`: only a Java plug-in can define it, and FogFun runs no Java");
        errors.add(place, message, format!("serve the functions over HTTP, and use `{ASYNC}`"));
    } else {
        errors.add(place, format!("there is no transport `{name}`"), suggest::help(name, [ASYNC, OKHTTP]));
    }
}

pub(super) fn okhttp(timeouts: Option<&Yaml>, errors: &mut ErrorCollector) -> TransportSettings {
    let mut times =
        TransportSettings { read: Some(SILENCE), write: Some(SILENCE), ..transport(CALL, CONNECT) };
    if let Some(mut fields) = timeouts.and_then(|node| MappingReader::new(node, "`timeouts`", errors)) {
        times.call = fields.duration("call", TIME_MIN, TIME_MAX, errors).unwrap_or(CALL);
        let call = times.call;
        let mut part = |key, default: Duration| {
            let node = fields.optional(key);
            let given = node.and_then(|node| fields::duration(node, TIME_MIN, TIME_MAX, errors));
            if let (Some(node), Some(given)) = (node, given)
                && call < given
            {
                let message = format!("`{key}` is longer than the whole call ({call:?})");
                errors.add(node.place, message, "raise `call`, or lower this timeout".to_owned());
            }
            given.unwrap_or(default).min(call)
        };
        times.connect = part("connect", CONNECT);
        times.read = Some(part("read", SILENCE));
        times.write = Some(part("write", SILENCE));
        fields.finish_leniently(hint, errors);
    }
    TransportSettings { redirects_max: OKHTTP_REDIRECTS_MAX, pool_ttl: OKHTTP_POOL_TTL, ..times }
}

/// Says where a key of an endpoint belongs that is often written elsewhere.
pub(super) fn hint(key: &str) -> Option<&'static str> {
    Some(match key {
        "functions"
        | "urlPathTemplate"
        | "maxNumBatchRequests"
        | "program"
        | "batch"
        | "retry"
        | "onFailure"
        | "headers" => "it belongs directly under `spec`",
        "call" | "connect" => "it belongs under `timeouts`",
        "timeout" => "to limit the time of a request, set `call` under `timeouts`",
        "read" | "write" => "it belongs under `timeouts` of the transport `io.statefun.transports.v1/okhttp`",
        "pool_ttl"
        | "pool_size"
        | "payload_max_bytes"
        | "trust_cacerts"
        | "client_cert"
        | "client_key"
        | "client_key_password" => {
            "it belongs directly under `transport`, with the type `io.statefun.transports.v1/async`"
        }
        _ => return None,
    })
}

/// Removes `pool_size` and `payload_max_bytes` from a `transport` of the type `okhttp`, which ignores them.
pub(super) fn remove_ignored(transport: &mut Yaml) {
    if transport.find("type").and_then(Yaml::text) == Some(OKHTTP) {
        transport.remove("pool_size");
        transport.remove("payload_max_bytes");
    }
}

fn read_async(
    mut fields: MappingReader<'_>,
    files: &mut Vec<ReferencedFile>,
    errors: &mut ErrorCollector,
) -> TransportSettings {
    let call_node = fields.optional("call");
    let connect_node = fields.optional("connect");
    let mut time =
        |node: Option<&Yaml>| node.and_then(|node| fields::duration(node, TIME_MIN, TIME_MAX, errors));
    let call = time(call_node).unwrap_or(ASYNC_CALL);
    let connect = time(connect_node).unwrap_or(ASYNC_CONNECT);
    let mut times = transport(call, connect);

    if let Some(mut timeouts) =
        fields.optional("timeouts").and_then(|node| MappingReader::new(node, "`timeouts`", errors))
    {
        for (key, node) in [("call", call_node), ("connect", connect_node)] {
            if let Some(node) = node {
                let message =
                    format!("`{key}` is ignored: `timeouts` overrides it, as in Stateful Functions");
                errors.warn(node.place, message, "keep one of the two".to_owned());
            }
        }
        times.call = timeouts.duration("call", TIME_MIN, TIME_MAX, errors).unwrap_or(CALL);
        times.connect = timeouts.duration("connect", TIME_MIN, TIME_MAX, errors).unwrap_or(CONNECT);
        for key in ["read", "write"] {
            if let Some(node) = timeouts.optional(key) {
                let message = format!("`{key}` is ignored: only `{OKHTTP}` supports it");
                errors.warn(node.place, message, None);
            }
        }
        timeouts.finish_leniently(hint, errors);
    }
    times.connect = times.connect.min(times.call);

    let pool_ttl = fields.duration("pool_ttl", Duration::ZERO, TIME_MAX, errors);
    // These two are only validated here, and fitted to the board when all endpoints are known.
    for (key, least) in [("pool_size", 1), ("payload_max_bytes", PAYLOAD_BYTES_MIN)] {
        fields.number(key, least, u32::MAX, errors);
    }
    let tls = tls(&mut fields, files, errors);
    fields.finish_leniently(hint, errors);
    TransportSettings { pool_ttl: pool_ttl.unwrap_or(ASYNC_POOL_TTL), tls, ..times }
}

fn tls(
    fields: &mut MappingReader<'_>,
    files: &mut Vec<ReferencedFile>,
    errors: &mut ErrorCollector,
) -> TlsFiles {
    let ca = file(fields.optional("trust_cacerts"), FileUse::Ca, files, errors);
    let certificate_node = fields.optional("client_cert");
    let key_node = fields.optional("client_key");
    let password_node = fields.optional("client_key_password");
    let certificate = file(certificate_node, FileUse::ClientCertificate, files, errors);
    let key = file(key_node, FileUse::ClientKey, files, errors);
    file(password_node, FileUse::KeyPassword, files, errors);
    match (certificate_node, key_node, password_node) {
        (Some(node), None, _) => errors.add(node.place, "`client_cert` requires `client_key`", None),
        (None, Some(node), _) => errors.add(node.place, "`client_key` requires `client_cert`", None),
        (None, None, Some(node)) => {
            errors.add(node.place, "`client_key_password` requires `client_key`", None)
        }
        _ => {}
    }
    TlsFiles { ca, client: certificate.zip(key), key_password: None }
}

/// A path, or a URL with `file:`.
fn file(
    node: Option<&Yaml>,
    used_as: FileUse,
    files: &mut Vec<ReferencedFile>,
    errors: &mut ErrorCollector,
) -> Option<PathBuf> {
    let node = node?;
    let text = fields::text(node, errors)?;
    if let Some(name) = text.strip_prefix("classpath:") {
        let help = format!("write the path of the file, relative to the module's directory: `{name}`");
        return errors.reject(node.place, "`classpath:` is not supported", help);
    }
    let path = match text.strip_prefix("file:") {
        // Both `file:///a` and `file:/a` mean `/a`. A host name is not supported.
        Some(rest) => rest.strip_prefix("//").unwrap_or(rest),
        None => text,
    };
    let path = errors.beside(path);
    files.push(ReferencedFile { used_as, path: path.clone(), place: node.place });
    Some(path)
}

/// Creates a transport with these timeouts. The limits that depend on the board are filled in later.
fn transport(call: Duration, connect: Duration) -> TransportSettings {
    TransportSettings {
        call,
        connect,
        read: None,
        write: None,
        pool_size: 1,
        pool_ttl: ASYNC_POOL_TTL,
        payload_bytes_max: 0,
        redirects_max: 0,
        tls: TlsFiles::default(),
        headers: Vec::new(),
    }
}

const ASYNC: &str = "io.statefun.transports.v1/async";
const OKHTTP: &str = "io.statefun.transports.v1/okhttp";

const ASYNC_CALL: Duration = Duration::from_secs(120);
const ASYNC_CONNECT: Duration = Duration::from_secs(20);
const ASYNC_POOL_TTL: Duration = Duration::from_secs(15);
/// The defaults of `okhttp`, and of `timeouts` in either transport.
const CALL: Duration = Duration::from_secs(60);
const CONNECT: Duration = Duration::from_secs(10);
const SILENCE: Duration = Duration::from_secs(10);
/// The value that StateFun uses for its `okhttp` pool.
const OKHTTP_POOL_TTL: Duration = Duration::from_secs(60);
/// OkHttp's own limit.
const OKHTTP_REDIRECTS_MAX: u8 = 20;
/// A timeout of zero would fail every call.
const TIME_MIN: Duration = Duration::from_millis(1);
const TIME_MAX: Duration = Duration::from_secs(86_400);
/// The lowest `payload_max_bytes`. A request hardly fits into less, even without state values.
const PAYLOAD_BYTES_MIN: u32 = 1_024;
