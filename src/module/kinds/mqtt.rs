//! The settings that MQTT ingresses and egresses share: broker, client id, credentials and TLS.

use std::time::Duration;

use fogfun_core::limits::MQTT_PAYLOAD_BYTES_MAX;
use fogfun_core::value::TypeName;
use fogfun_core::value::suggest::nearest;
use fogfun_document::origin::SourceLanguage;
use fogfun_mqtt::config::{
    BrokerConfig, IDENTITY, LISTENER, Protocol, Qos, Role, SessionConfig, TopicTemplate,
};
use fogfun_mqtt::topic::{TopicError, is_url};

use crate::board::BoardProfile;
use crate::broker_url::BrokerUrl;
use crate::error::{ErrorCollector, Span};
use crate::fields::{self, MappingReader};
use crate::keys;
use crate::settings::ReferencedFile;
use crate::yaml::Yaml;

/// Reads the fields that MQTT ingress and egress share. Returns a session even if fields are invalid, so that
/// the checks across documents see it. Returns `None` only without a valid id.
pub(super) fn session(
    fields: &mut MappingReader<'_>,
    role: Role,
    errors: &mut ErrorCollector,
) -> Option<(SessionConfig, Vec<ReferencedFile>)> {
    let id = fields.required("id", "example/fridges").and_then(|node| fields::type_name(node, errors));
    let mut files = Vec::new();
    let broker = broker(fields, &mut files, errors);
    let client_id = fields.optional("clientId").and_then(|node| client_id(node, errors));
    let session_expiry = session_expiry(fields, broker.protocol, errors);
    let user = login(fields, broker.protocol, &mut files, errors);
    let keep_alive = keep_alive(fields, errors);
    let board = BoardProfile::default();
    let receive_maximum = fields.number("receiveMaximum", 1, u16::MAX, errors);
    let packet_bytes_max = fields.number("packetBytesMax", PACKET_BYTES_MIN, PACKET_BYTES_MAX, errors);
    let user_at_named_broker = fields.optional("broker").and(user.as_deref());
    let name = id?;
    let client_id = client_id.or(user_at_named_broker.map(|user| client_id_of_user(user, &name)));
    let config = SessionConfig {
        client_id: client_id.unwrap_or_else(|| default_client_id(&name)),
        name,
        broker,
        session_expiry: session_expiry.unwrap_or(SESSION_EXPIRY),
        user,
        password: None,
        keep_alive,
        receive_maximum: receive_maximum.unwrap_or(board.receive_maximum),
        packet_bytes_max: packet_bytes_max.unwrap_or(board.packet_bytes_max),
        role,
        shared: None,
        is_at_hub: false,
    };
    Some((config, files))
}

/// Reads `qos`. The default is 2, which exactly-once delivery requires.
pub(super) fn qos(fields: &mut MappingReader<'_>, errors: &mut ErrorCollector) -> Qos {
    let words = [("0", Qos::AtMostOnce), ("1", Qos::AtLeastOnce), ("2", Qos::ExactlyOnce)];
    fields.one_of("qos", &words, errors).unwrap_or(Qos::ExactlyOnce)
}

pub(super) fn template(node: &Yaml, errors: &mut ErrorCollector) -> Option<TopicTemplate> {
    let text = fields::text(node, errors)?;

    // Neither error has a place, because its report would then quote a line that may have the URL.
    let to_post = advice_to_post(node, errors);
    if is_url(text) {
        let message = format!("in {}, {}", errors.line(node.place), TopicError::Url);
        return errors.reject(Span::NOWHERE, message, to_post.to_owned());
    }
    if let Some(name) = url_variable(node, errors) {
        reject_missing_scheme(node, &name, "rename the variable", errors);
        return None;
    }

    let template = TopicTemplate::parse(text);
    template.map_err(|error| errors.add(node.place, format!("`{text}`: {error}"), None)).ok()
}

/// Refuses an `Output` that is one variable, and whose default is no topic. The caller has found nothing else
/// that only a topic can have, so the value may be a secret URL without its scheme.
pub(super) fn reject_unexplained_variable(node: &Yaml, errors: &mut ErrorCollector) {
    let Some((_, variable)) = errors.leading_variables.iter().find(|(place, _)| *place == node.place) else {
        return;
    };
    let has_topic_as_default = !variable.default.is_empty() && !is_url(&variable.default);
    if errors.is_wiring(node.place) && variable.is_whole_value && !has_topic_as_default {
        let to_publish = match errors.language(node.place) {
            SourceLanguage::Rust => "write `#[egress(qos = 2)]` above the output",
            SourceLanguage::Python | SourceLanguage::Yaml => "give the output `qos=2`",
        };
        reject_missing_scheme(node, &variable.name.clone(), to_publish, errors);
    }
}

fn reject_missing_scheme(node: &Yaml, name: &str, to_publish: &str, errors: &mut ErrorCollector) {
    let message = format!(
        "in {}, the value of `{name}` does not begin with `http://` or `https://`, so it would be published as \
         a topic",
        errors.line(node.place)
    );
    let remedy = match errors.language(node.place) {
        SourceLanguage::Python => "add the scheme to the value".to_owned(),
        SourceLanguage::Rust | SourceLanguage::Yaml => {
            format!("add the scheme to the value, and {}", advice_to_post(node, errors))
        }
    };
    errors.add(Span::NOWHERE, message, format!("{remedy}. If it is a topic, {to_publish}"));
}

fn advice_to_post(node: &Yaml, errors: &ErrorCollector) -> &'static str {
    match errors.language(node.place) {
        SourceLanguage::Rust => "to post to it, write `Output::post(\"home/webhook\", URL)`",
        SourceLanguage::Python | SourceLanguage::Yaml => {
            "to post to it, make it the `url` of a `fogfun.http.v1/egress`"
        }
    }
}

/// Returns the name of the variable with which this value begins, if that name says that it is a URL.
fn url_variable(node: &Yaml, errors: &ErrorCollector) -> Option<String> {
    let (_, variable) = errors.leading_variables.iter().find(|(place, _)| *place == node.place)?;
    variable.name.to_ascii_uppercase().ends_with("URL").then(|| variable.name.clone())
}

/// Reads `user` and `passwordFile`.
pub(super) fn login(
    fields: &mut MappingReader<'_>,
    protocol: Protocol,
    files: &mut Vec<ReferencedFile>,
    errors: &mut ErrorCollector,
) -> Option<String> {
    let user = keys::login(fields, files, errors);
    if let Some(node) = fields.optional("passwordFile")
        && files.iter().any(|file| file.place == node.place)
        && protocol == Protocol::V311
        && fields.optional("user").is_none()
    {
        let message = format!("a password ({}) without `user`", node.text().unwrap_or_default());
        errors.add(node.place, message, "add `user`: MQTT 3.1.1 requires it with a password".to_owned());
    }
    user
}

/// Reads `keepAlive`. The default is 30 seconds.
pub(super) fn keep_alive(fields: &mut MappingReader<'_>, errors: &mut ErrorCollector) -> Duration {
    fields.duration("keepAlive", KEEP_ALIVE_MIN, KEEP_ALIVE_MAX, errors).unwrap_or(KEEP_ALIVE)
}

pub(super) fn broker(
    fields: &mut MappingReader<'_>,
    files: &mut Vec<ReferencedFile>,
    errors: &mut ErrorCollector,
) -> BrokerConfig {
    let address_node = fields.required("address", "mqtt://localhost");
    let is_listener = address_node.and_then(Yaml::text) == Some(LISTENER);
    let url_node = if is_listener { None } else { address_node };
    let url = url_node.and_then(|node| {
        let text = fields::text(node, errors)?;
        let meant = "did you mean `listener`?".to_owned();
        let word = text.split(':').next().unwrap_or_default();
        match BrokerUrl::parse(text) {
            Ok(url) if url.host == LISTENER => {
                let help = "for the node's own listener the whole address is `listener`, without `mqtt://`";
                errors.warn(node.place, "this is a broker on a host named `listener`", help.to_owned());
                Some(url)
            }
            Ok(url) => Some(url),
            Err((message, help)) => {
                errors.add(
                    node.place,
                    message,
                    if nearest(word, [LISTENER]).is_some() { meant } else { help },
                );
                None
            }
        }
    });

    let protocols = [("5", Protocol::V5), ("3.1.1", Protocol::V311)];
    let protocol = fields.one_of("protocol", &protocols, errors).unwrap_or(Protocol::V5);

    let tls = url.as_ref().is_some_and(|url| url.tls);
    let web_socket_path = url.as_ref().and_then(|url| url.web_socket_path.clone());
    let scheme = if web_socket_path.is_some() { "ws" } else { "mqtt" };
    let plain_scheme = (url.is_some() && !tls).then_some(scheme);
    let tls_files = keys::tls_files(fields, plain_scheme, files, errors);
    let alpn = fields.optional("alpn").and_then(|node| alpn(node, plain_scheme, errors));

    let without_url = if is_listener { LISTENER } else { "" };
    let (host, port) = url.map_or_else(|| (without_url.to_owned(), 0), |url| (url.host, url.port));
    BrokerConfig { host, port, protocol, tls: tls.then_some(tls_files), web_socket_path, alpn }
}

/// Reads `alpn`, a protocol name for TLS. `plain_scheme` is the address's scheme if that has no TLS, which is
/// an error.
fn alpn(node: &Yaml, plain_scheme: Option<&str>, errors: &mut ErrorCollector) -> Option<String> {
    let text = fields::text(node, errors)?;
    if let Some(scheme) = plain_scheme {
        let message = format!("`alpn` is for TLS, but `{scheme}://` does not use TLS");
        return errors.reject(node.place, message, format!("did you mean `{scheme}s://`?"));
    }
    if !(1..=ALPN_BYTES_MAX).contains(&text.len()) {
        let message = format!("a protocol name must have 1 to {ALPN_BYTES_MAX} bytes");
        return errors.reject(node.place, message, None);
    }
    Some(text.to_owned())
}

pub(super) fn client_id(node: &Yaml, errors: &mut ErrorCollector) -> Option<String> {
    let text = fields::text(node, errors)?;
    if text.len() > CLIENT_ID_BYTES_MAX {
        let message = format!(
            "a client id may have at most {CLIENT_ID_BYTES_MAX} bytes, but this one has {}",
            text.len()
        );
        return errors.reject(node.place, message, None);
    }
    Some(text.to_owned())
}

fn session_expiry(
    fields: &mut MappingReader<'_>,
    protocol: Protocol,
    errors: &mut ErrorCollector,
) -> Option<Duration> {
    let node = fields.optional("sessionExpiry")?;
    if protocol == Protocol::V311 {
        let message = "MQTT 3.1.1 has no session expiry";
        return errors.reject(
            node.place,
            message,
            "leave it out: the broker's own setting applies".to_owned(),
        );
    }
    let expiry = fields::duration(node, SESSION_EXPIRY_MIN, SESSION_EXPIRY_MAX, errors)?;
    if expiry.subsec_nanos() > 0 {
        return errors.reject(node.place, "MQTT counts session expiry in whole seconds", None);
    }
    Some(expiry)
}

/// Returns `north-example-fridges` for the user `north` and the id `example/fridges`. The user name
/// distinguishes sites that run the same module, and a site with a new SD card resumes its old session.
fn client_id_of_user(user: &str, name: &TypeName) -> String {
    format!("{user}-{}-{}", name.namespace(), name.name())
}

/// Returns `fogfun-example-fridges-{identity}` for `example/fridges`. Without the identity, boards with the
/// same module.yaml would take over each other's sessions.
pub(super) fn default_client_id(name: &TypeName) -> String {
    format!("fogfun-{}-{}-{IDENTITY}", name.namespace(), name.name())
}

/// The default `sessionExpiry`. A week is longer than the repair of a board, and does not burden the broker.
const SESSION_EXPIRY: Duration = Duration::from_secs(7 * 86_400);
const SESSION_EXPIRY_MIN: Duration = Duration::from_secs(1);
/// The highest `sessionExpiry`. MQTT counts seconds with 32 bits, and the highest value means "never
/// expires".
pub(super) const SESSION_EXPIRY_MAX: Duration = Duration::from_secs(u32::MAX as u64 - 1);
const KEEP_ALIVE: Duration = Duration::from_secs(30);
/// A loaded board on a slow network cannot meet a shorter keep-alive.
const KEEP_ALIVE_MIN: Duration = Duration::from_secs(1);
/// MQTT counts seconds with 16 bits.
const KEEP_ALIVE_MAX: Duration = Duration::from_secs(u16::MAX as u64);
/// The longest client id, in bytes: long enough for any name, and short enough for any broker.
const CLIENT_ID_BYTES_MAX: usize = 256;
/// The longest `alpn` protocol name. TLS stores its length in 8 bits.
const ALPN_BYTES_MAX: usize = 255;
/// The lowest `packetBytesMax`: room for a topic, some properties and a sensor reading.
const PACKET_BYTES_MIN: u32 = 256;
/// The highest `packetBytesMax`: the largest payload, plus 64 KiB for topic and properties.
#[expect(clippy::cast_possible_truncation, reason = "asserted below")]
const PACKET_BYTES_MAX: u32 = MQTT_PAYLOAD_BYTES_MAX as u32 + 65_536;
const _: () = assert!(MQTT_PAYLOAD_BYTES_MAX < 1 << 28);
