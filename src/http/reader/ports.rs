//! `fogfun.http.v1/ingress` and the two kinds of StateFun's playground: the node's HTTP ports.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use fogfun_core::limits::{MESSAGE_IDS_REMEMBERED_MAX, PLAYGROUND_TOPICS_MAX, SizeLimits};
use fogfun_core::remote::config::ServedTypes;
use fogfun_core::value::TypeName;
use fogfun_document::error::{ErrorCollector, PLAYGROUND_ADDRESS_VARIABLE};
use fogfun_document::fields::{self, MappingReader};
use fogfun_document::keys;
use fogfun_document::settings::DeclaredSettings;
use fogfun_document::yaml::Yaml;

use crate::config::{
    AllowedTargets, HttpConfig, HttpIngress, HttpRole, PLAYGROUND_EGRESS, PLAYGROUND_INGRESS, RequestFormat,
};

pub(super) fn read_ingress(spec: &Yaml, errors: &mut ErrorCollector) -> Option<DeclaredSettings<HttpConfig>> {
    let mut fields = MappingReader::new(spec, "`spec` of `fogfun.http.v1/ingress`", errors)?;
    let name = fields.required("id", "example/orders").and_then(|node| fields::type_name(node, errors));
    let listen = listen(&mut fields, LOOPBACK, errors);
    let path = fields.optional("path").and_then(|node| path(node, errors));
    let targets = fields.optional("targets").map(|node| targets(node, errors));
    let raw_methods = fields.optional("rawMethods").map(|node| function_methods(node, errors));
    let function_methods = fields.optional("methods").map(|node| function_methods(node, errors));
    let origins = fields.optional("origins").map(|node| origins(node, errors));
    let allows_get = fields.optional("allowGet").and_then(|node| fields::boolean(node, errors));
    let payload_bytes_max = fields.number("payloadBytesMax", 1, SizeLimits::HIGHEST.value_bytes, errors);
    let idempotency_keys = fields.number("idempotencyKeys", 0, MESSAGE_IDS_REMEMBERED_MAX, errors);
    let wait_max = fields.duration("waitMax", Duration::ZERO, WAIT_MAX_MAX, errors);
    fields.finish(errors);
    let (name, listen) = name.zip(listen)?;
    let ingress = HttpIngress {
        dialect: RequestFormat::Fogfun,
        path: path.unwrap_or_default(),
        targets: targets.map_or(AllowedTargets::Every, AllowedTargets::Listed),
        function_methods: function_methods.unwrap_or_default(),
        raw_methods: raw_methods.unwrap_or_default(),
        origins: origins.unwrap_or_default(),
        allows_get: allows_get.unwrap_or(false),
        payload_bytes_max,
        idempotency_keys: idempotency_keys.unwrap_or(IDEMPOTENCY_KEYS),
        wait_max: wait_max.unwrap_or(WAIT_MAX),
    };
    let config = HttpConfig { name, listen, role: HttpRole::Ingress(ingress) };
    Some(DeclaredSettings::new(config, spec, Vec::new()))
}

pub(super) fn read_playground_ingress(
    spec: &Yaml,
    errors: &mut ErrorCollector,
) -> Option<DeclaredSettings<HttpConfig>> {
    let mut fields = MappingReader::new(spec, "`spec` of `io.statefun.playground.v1/ingress`", errors)?;
    let listen = listen(&mut fields, playground_address(spec, errors), errors);
    fields.finish_leniently(playground_hint, errors);
    let role = HttpRole::Ingress(HttpIngress {
        dialect: RequestFormat::Playground,
        path: String::new(),
        targets: AllowedTargets::Every,
        function_methods: Vec::new(),
        raw_methods: Vec::new(),
        origins: Vec::new(),
        allows_get: true,
        payload_bytes_max: None,
        idempotency_keys: 0,
        wait_max: Duration::ZERO,
    });
    let config = HttpConfig { name: PLAYGROUND_INGRESS, listen: listen?, role };
    Some(DeclaredSettings::new(config, spec, Vec::new()))
}

pub(super) fn read_playground_egress(
    spec: &Yaml,
    errors: &mut ErrorCollector,
) -> Option<DeclaredSettings<HttpConfig>> {
    let mut fields = MappingReader::new(spec, "`spec` of `io.statefun.playground.v1/egress`", errors)?;
    let listen = listen(&mut fields, playground_address(spec, errors), errors);
    let topics = fields.required("topics", "[greetings]").and_then(|node| topics(node, errors));
    fields.finish_leniently(playground_hint, errors);
    let role = HttpRole::PlaygroundEgress { topics: topics.unwrap_or_default() };
    let config = HttpConfig { name: PLAYGROUND_EGRESS, listen: listen?, role };
    Some(DeclaredSettings::new(config, spec, Vec::new()))
}

/// Returns the default address of the playground's ports. FogFun's images set the variable, because a port
/// that a container publishes does not reach the container's loopback interface.
fn playground_address(spec: &Yaml, errors: &mut ErrorCollector) -> IpAddr {
    let Some(text) = errors.playground_address.clone() else { return LOOPBACK };
    text.parse().unwrap_or_else(|_| {
        let message = format!("the variable `{PLAYGROUND_ADDRESS_VARIABLE}` is not an IP address");
        errors.add(spec.begin(), message, "for example `0.0.0.0` for every interface".to_owned());
        LOOPBACK
    })
}

fn playground_hint(key: &str) -> Option<&'static str> {
    match key {
        "id" => Some("remove it: the ids of the playground's ingress and egress are fixed"),
        "topics" => Some("it belongs under `spec` of `io.statefun.playground.v1/egress`"),
        _ => None,
    }
}

fn listen(
    fields: &mut MappingReader<'_>,
    default: IpAddr,
    errors: &mut ErrorCollector,
) -> Option<SocketAddr> {
    let address = fields.optional("address").and_then(|node| keys::ip_address(node, errors));
    let port = fields::number(fields.required("port", "8090")?, 1, u16::MAX, errors)?;
    Some(SocketAddr::new(address.unwrap_or(default), port))
}

/// Reads a path such as `/a/b`, and removes a trailing slash.
fn path(node: &Yaml, errors: &mut ErrorCollector) -> Option<String> {
    let text = fields::text(node, errors)?;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~/".contains(&byte);
    if !text.starts_with('/') || text.contains("//") || !text.bytes().all(is_plain) {
        let help = "for example `/records`; letters, digits and `-._~/`".to_owned();
        return errors.reject(node.place, format!("`{text}` is not a valid path"), help);
    }
    Some(text.trim_end_matches('/').to_owned())
}

fn targets(node: &Yaml, errors: &mut ErrorCollector) -> Vec<ServedTypes> {
    let nodes = fields::items(node, errors).unwrap_or_default();
    if nodes.is_empty() {
        let help = "without `targets` every function can be addressed".to_owned();
        errors.add(node.place, "`targets` must not be empty", help);
    }
    nodes.iter().filter_map(|node| keys::served(node, errors)).collect()
}

fn function_methods(node: &Yaml, errors: &mut ErrorCollector) -> Vec<(TypeName, String)> {
    let mut methods = Vec::new();
    for node in fields::items(node, errors).unwrap_or_default() {
        let Some(text) = fields::text(node, errors) else { continue };
        let (function, method) = text.rsplit_once('/').unwrap_or_default();
        match TypeName::parse(function) {
            Ok(function) if !method.is_empty() => methods.push((function, method.to_owned())),
            _ => errors.add(node.place, format!("`{text}` is not of the form `namespace/name/method`"), None),
        }
    }
    methods
}

/// Reads origins in the form that browsers send: lower case, without path or default port.
fn origins(node: &Yaml, errors: &mut ErrorCollector) -> Vec<String> {
    let mut origins = Vec::new();
    for node in fields::items(node, errors).unwrap_or_default() {
        let Some(text) = fields::text(node, errors) else { continue };
        let is_site = text.split_once("://").is_some_and(|(scheme, host)| {
            let port = if scheme == "https" { ":443" } else { ":80" };
            let is_plain = |byte: u8| byte.is_ascii_graphic() && !byte.is_ascii_uppercase() && byte != b'/';
            !host.is_empty() && host.bytes().all(is_plain) && !host.ends_with(port)
        });
        if is_site {
            origins.push(text.to_owned());
        } else {
            let help = "write it as a browser sends it: `https://panel.example` or `http://panel.local:3000`"
                .to_owned();
            errors.add(node.place, format!("`{text}` is not a valid origin"), help);
        }
    }
    origins
}

fn topics(node: &Yaml, errors: &mut ErrorCollector) -> Option<Vec<String>> {
    let nodes = fields::items(node, errors)?;
    if nodes.len() > PLAYGROUND_TOPICS_MAX {
        let message = format!("at most {PLAYGROUND_TOPICS_MAX} topics are allowed, found {}", nodes.len());
        return errors.reject(node.place, message, None);
    }
    let mut topics: Vec<String> = Vec::new();
    for node in nodes {
        let Some(topic) = fields::text(node, errors) else {
            continue;
        };
        if topics.iter().any(|earlier| earlier == topic) {
            let message = format!("the topic `{topic}` appears twice, so this entry is ignored");
            errors.warn(node.place, message, "remove it".to_owned());
            continue;
        }
        topics.push(topic.to_owned());
    }
    Some(topics)
}

/// The default address of these ports. They have no authentication, so only this board can reach them by
/// default.
const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// The default of `idempotencyKeys`. It equals the default number of remembered MQTT message ids.
const IDEMPOTENCY_KEYS: u16 = 32;
const WAIT_MAX: Duration = Duration::from_secs(30);
/// The highest `waitMax`. It is bounded because each request that waits for a reply occupies a connection.
const WAIT_MAX_MAX: Duration = Duration::from_secs(600);
