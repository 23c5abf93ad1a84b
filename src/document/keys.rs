//! The keys that documents of several kinds have: formats, targets, rates, logins and the files for TLS.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use fogfun_core::connector::format::{JSON_TYPENAME, PayloadFormat, RECORD_TYPENAME};
use fogfun_core::limits::FUNCTION_TYPE_BYTES_MAX;
use fogfun_core::remote::config::ServedTypes;
use fogfun_core::value::credentials::TlsFiles;
use fogfun_core::value::{TypeName, Value, suggest};
use fogfun_core::wiring::RESERVED_NAMESPACE;
use smol_str::SmolStr;

use crate::error::ErrorCollector;
use crate::fields::{self, MappingReader, parse_duration};
use crate::settings::{FileUse, ReferencedFile};
use crate::yaml::Yaml;

pub fn format(node: &Yaml, errors: &mut ErrorCollector) -> Option<PayloadFormat> {
    let words = [
        ("raw", PayloadFormat::Raw),
        ("text", PayloadFormat::Text),
        ("json", PayloadFormat::Json),
        ("number", PayloadFormat::Number),
    ];
    fields::one_of(node, &words, errors)
}

pub fn value_type(
    fields: &mut MappingReader<'_>,
    format: Option<PayloadFormat>,
    errors: &mut ErrorCollector,
) -> Option<SmolStr> {
    let says_nothing = fields.key_place("format").is_none() && fields.key_place("valueType").is_none();
    let node = match format {
        Some(PayloadFormat::Raw) if says_nothing => {
            let help = "add `format: number`, `json` or `text`; for bytes, `valueType: example/reading`";
            errors.add(fields.place(), "a topic is missing `format`", help.to_owned());
            fields.optional("valueType")
        }
        Some(PayloadFormat::Raw) => fields.required("valueType", "example/reading"),
        _ => fields.optional("valueType"),
    };
    let Some(node) = node else {
        return (format == Some(PayloadFormat::Json)).then(|| JSON_TYPENAME.into());
    };
    let text = fields::text(node, errors)?;

    let allowed: &[&str] = match format? {
        PayloadFormat::Raw => &BUILTINS,
        PayloadFormat::Text => &[String::TYPENAME],
        PayloadFormat::Number => &[f64::TYPENAME, f32::TYPENAME, i32::TYPENAME, i64::TYPENAME, JSON_TYPENAME],
        PayloadFormat::Json => &[],
    };
    let is_builtin = text.starts_with(BUILTIN_NAMESPACE);
    if text == RECORD_TYPENAME
        || allowed.contains(&text)
        || !is_builtin && format != Some(PayloadFormat::Number)
    {
        return Some(text.into());
    }

    let (message, help) = match format? {
        PayloadFormat::Raw => (format!("there is no built-in type `{text}`"), suggest::help(text, BUILTINS)),
        PayloadFormat::Number => (
            format!("`format: number` cannot produce `{text}`"),
            suggest::help(text, allowed.iter().copied()),
        ),
        PayloadFormat::Text => (
            format!("`format: text` cannot produce `{text}`"),
            format!("leave `valueType` out for `{}`, or use a custom type name", String::TYPENAME),
        ),
        PayloadFormat::Json => (
            format!("`format: json` cannot produce `{text}`"),
            "use a custom type name; the value is the unchanged JSON text".into(),
        ),
    };
    errors.reject(node.place, message, help)
}

pub fn targets(node: Option<&Yaml>, errors: &mut ErrorCollector) -> Vec<TypeName> {
    let nodes = node.and_then(|node| fields::items(node, errors)).unwrap_or_default();
    let mut targets = Vec::new();
    for node in nodes {
        let Some(target) = fields::type_name(node, errors) else {
            continue;
        };
        if targets.contains(&target) {
            let help = "a record goes to each target once".to_owned();
            errors.add(node.place, format!("the target `{target}` appears twice"), help);
            continue;
        }
        targets.push(target);
    }
    targets
}

/// Reads a function name (`namespace/name`), or a wildcard for a whole namespace (`namespace/*`).
pub fn served(node: &Yaml, errors: &mut ErrorCollector) -> Option<ServedTypes> {
    let text = fields::text(node, errors)?;
    let served = match text.strip_suffix("/*") {
        Some(namespace) if !namespace.is_empty() && !namespace.contains(['*', '/']) => {
            if text.len() > FUNCTION_TYPE_BYTES_MAX {
                return errors.reject(node.place, format!("the namespace `{namespace}` is too long"), None);
            }
            ServedTypes::Namespace(namespace.to_owned())
        }
        None if !text.contains('*') => ServedTypes::Function(fields::type_name(node, errors)?),
        _ => {
            let message = format!("`{text}` is neither a function nor a namespace");
            let help = "`namespace/name` is one function, `namespace/*` all of a namespace; a star stands for a whole name";
            return errors.reject(node.place, message, help.to_owned());
        }
    };
    let namespace = match &served {
        ServedTypes::Function(function_type) => function_type.namespace(),
        ServedTypes::Namespace(namespace) => namespace,
    };
    if namespace == RESERVED_NAMESPACE {
        return errors.reject(
            node.place,
            format!("the namespace `{RESERVED_NAMESPACE}` is reserved for FogFun"),
            None,
        );
    }
    Some(served)
}

pub fn ip_address(node: &Yaml, errors: &mut ErrorCollector) -> Option<IpAddr> {
    let text = fields::text(node, errors)?;
    let help = match text.parse::<SocketAddr>() {
        Ok(both) => format!("the port has its own key: `address: {}` and `port: {}`", both.ip(), both.port()),
        Err(_) => "for example `127.0.0.1`, `::1`, or `0.0.0.0` for every interface".to_owned(),
    };
    text.parse().map_err(|_| errors.add(node.place, format!("`{text}` is not an IP address"), help)).ok()
}

/// Reads `user` and `passwordFile`.
pub fn login(
    fields: &mut MappingReader<'_>,
    files: &mut Vec<ReferencedFile>,
    errors: &mut ErrorCollector,
) -> Option<String> {
    let user = fields.optional("user").and_then(|node| fields::text(node, errors)).map(str::to_owned);
    file(fields.optional("passwordFile"), FileUse::Password, files, errors);
    if let Some(node) = fields.optional("password") {
        let help = "write it into a file that only FogFun can read, and refer to it with `passwordFile: \
             …`"
        .to_owned();
        // Point to the key: a value on its own line would be printed unmasked.
        let place = fields.key_place("password").unwrap_or(node.place);
        errors.add(place, "a password must not be written in module.yaml", help);
    }
    user
}

/// Reads a `rate` such as `20/min`, and returns the minimum interval that it implies; zero without the key.
/// `counted` names what is limited, for the error message.
pub fn spacing(fields: &mut MappingReader<'_>, counted: &str, errors: &mut ErrorCollector) -> Duration {
    let Some(node) = fields.optional("rate") else { return Duration::ZERO };
    let wanted = format!("{counted} per time, such as `20/min` or `1/5s`");
    let spacing = node.text().and_then(parse_spacing);
    spacing.or_else(|| fields::expected(node.place, &wanted, &node.value, errors)).unwrap_or_default()
}

fn parse_spacing(text: &str) -> Option<Duration> {
    let (count, time) = text.split_once('/')?;
    if !time.ends_with(char::is_alphabetic) {
        return None;
    }
    let time = parse_duration(time).or_else(|| parse_duration(&format!("1 {}", time.trim())))?;
    time.checked_div(count.trim().parse().ok()?).filter(|spacing| !spacing.is_zero())
}

/// Reads the keys that name the files for TLS. `plain_scheme` is the address's scheme, if that has no TLS.
pub fn tls_files(
    fields: &mut MappingReader<'_>,
    plain_scheme: Option<&str>,
    files: &mut Vec<ReferencedFile>,
    errors: &mut ErrorCollector,
) -> TlsFiles {
    let ca_node = fields.optional("caFile");
    let certificate_node = fields.optional("clientCertificateFile");
    let key_node = fields.optional("clientKeyFile");
    let ca = file(ca_node, FileUse::Ca, files, errors);
    let certificate = file(certificate_node, FileUse::ClientCertificate, files, errors);
    let key = file(key_node, FileUse::ClientKey, files, errors);
    if let (Some(scheme), Some(node)) = (plain_scheme, ca_node.or(certificate_node).or(key_node)) {
        let help = format!("did you mean `{scheme}s://`?");
        errors.add(node.place, format!("this file is for TLS, but `{scheme}://` does not use TLS"), help);
    }
    match (certificate_node, key_node) {
        (Some(node), None) => errors.add(node.place, "a client certificate requires `clientKeyFile`", None),
        (None, Some(node)) => errors.add(node.place, "a client key requires `clientCertificateFile`", None),
        _ => {}
    }
    TlsFiles { ca, client: certificate.zip(key), key_password: None }
}

pub fn file(
    node: Option<&Yaml>,
    used_as: FileUse,
    files: &mut Vec<ReferencedFile>,
    errors: &mut ErrorCollector,
) -> Option<PathBuf> {
    let node = node?;
    let path = fields::path(node, errors)?;
    files.push(ReferencedFile { used_as, path: path.clone(), place: node.place });
    Some(path)
}

const BUILTINS: [&str; 6] =
    [bool::TYPENAME, i32::TYPENAME, i64::TYPENAME, f32::TYPENAME, f64::TYPENAME, String::TYPENAME];

const BUILTIN_NAMESPACE: &str = "io.statefun.types/";
