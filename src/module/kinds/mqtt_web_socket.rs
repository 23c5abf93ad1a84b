//! The listener's key `webSocket`: `true`, or a mapping with a further port and the origins of web pages.

use fogfun_mqtt::listener::{ListenerConfig, WebSocketConfig};

use crate::error::ErrorCollector;
use crate::fields::{self, MappingReader};
use crate::yaml::{Value, Yaml};

/// Reads the listener's `webSocket`. A `port` that `listener` already uses is ignored.
pub(super) fn read(
    node: &Yaml,
    listener: &ListenerConfig,
    errors: &mut ErrorCollector,
) -> Option<WebSocketConfig> {
    if !matches!(node.value, Value::Mapping(_)) {
        return fields::boolean(node, errors)?.then(WebSocketConfig::default);
    }
    let mut fields = MappingReader::new(node, "`webSocket`", errors)?;
    // The listener's own ports accept WebSocket anyway.
    let port = fields.number("port", 1, u16::MAX, errors).filter(|port| !listener.ports().contains(port));
    let origins = fields.optional("origins").and_then(|node| fields::items(node, errors)).unwrap_or_default();
    let origins = origins.iter().filter_map(|node| origin(node, errors)).collect();
    fields.finish(errors);
    Some(WebSocketConfig { port, origins })
}

/// Refuses the origin `null`, which any web page can have.
fn origin(node: &Yaml, errors: &mut ErrorCollector) -> Option<String> {
    let text = fields::text(node, errors)?;
    let is_origin = text.split_once("://").is_some_and(|(_, host)| !host.contains(['/', '*', ',', ' ']));
    if !is_origin {
        let help = "write a page's scheme, host and port, without a path or a wildcard: `http://pi:8080`";
        return errors.reject(node.place, format!("`{text}` is not the origin of one site"), help.to_owned());
    }
    Some(text.to_owned())
}
