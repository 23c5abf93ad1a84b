//! The `value_template` of an announcement, with which Home Assistant turns a payload into a state.
//!
//! The template is built in three steps, each around the one before:
//! 1. The user's template; without one the payload, and of a JSON string its text.
//! 2. For a bool, `true`, `false` and their usual words become the payloads that Home Assistant expects.
//! 3. An absent value becomes `None`.

use serde_json::{Map, Value};

use crate::config::{DiscoveryEntity, PayloadFormat};

/// Whether the announcement sets `true` and `false` as the payloads. A light or a fan keeps `ON` and `OFF`,
/// because its commands may need those payloads.
pub(super) fn announces_bools(entity: &DiscoveryEntity) -> bool {
    matches!(entity.component.as_str(), "binary_sensor" | "switch")
}

/// Whether the entity takes its on/off state from `state_value_template`, as a light or a fan does.
fn has_state_template(entity: &DiscoveryEntity) -> bool {
    let schema = entity.discovery.get("schema").and_then(Value::as_str);
    WITH_STATE_TEMPLATE.contains(&entity.component.as_str()) && schema.is_none_or(|schema| schema == "basic")
}

/// Returns the discovery key and the Jinja template that extract the entity's state from a payload. Returns
/// `None` if FogFun adds no template.
pub(super) fn state_template(
    entity: &DiscoveryEntity,
    format: PayloadFormat,
) -> Option<(&'static str, String)> {
    if !has_state_template(entity) {
        return Some(("value_template", template(entity, format)?));
    }
    if entity.discovery.contains_key("stat_val_tpl") {
        return None;
    }
    Some(("state_value_template", template(entity, format)?))
}

fn template(entity: &DiscoveryEntity, format: PayloadFormat) -> Option<String> {
    let component = entity.component.as_str();
    let can_be_unknown = CAN_BE_UNKNOWN.contains(&component) || has_state_template(entity);
    let takes_text = can_be_unknown || component == "text";
    let state = match &entity.value_template {
        Some(template) => Some(template.as_str()),
        None if format == PayloadFormat::Json && takes_text && !expects_quotes(entity) => Some(TEXT_OF_JSON),
        None => None,
    };
    if !can_be_unknown {
        return state.map(str::to_owned);
    }
    let state = with_bool_words(entity, state.unwrap_or("{{ value }}"));
    // Home Assistant would ignore an empty state, and go on showing the last one.
    let unknown = unknown_state(entity);
    Some(["{% if value in ('', 'null') %}", &unknown, "{% else %}", &state, "{% endif %}"].concat())
}

/// Returns the template for the state that Home Assistant shows as unknown.
fn unknown_state(entity: &DiscoveryEntity) -> String {
    let reset = ["pl_rst", "payload_reset"].iter().find_map(|key| entity.discovery.get(*key));
    match reset {
        Some(payload) if WITH_PAYLOAD_RESET.contains(&entity.component.as_str()) => {
            ["{{ ", &payload.to_string(), " }}"].concat()
        }
        _ => "None".to_owned(),
    }
}

/// Whether one of the user's discovery values begins with a quote. The payload's JSON quotes must then be
/// kept.
fn expects_quotes(entity: &DiscoveryEntity) -> bool {
    let is_quoted = |value: &Value| value.as_str().is_some_and(|text| text.starts_with('"'));
    entity.discovery.values().any(|value| match value {
        Value::Array(options) => options.iter().any(is_quoted),
        value => is_quoted(value),
    })
}

/// Wraps the template `state`, so that words such as `on`, `1` and `true` become the payloads that Home
/// Assistant expects. If the user has set such a payload, only `true` or `false` is mapped to it. A word that
/// the user has set as a payload is never changed.
fn with_bool_words(entity: &DiscoveryEntity, state: &str) -> String {
    let meanings = match entity.component.as_str() {
        "lock" => &LOCKED_UNLOCKED,
        "cover" | "valve" => &OPEN_CLOSED,
        _ if announces_bools(entity) || has_state_template(entity) => &ON_OFF,
        _ => return state.to_owned(),
    };

    let is_named = |word: &str| {
        meanings.iter().any(|it| it.named_by(entity).is_some_and(|named| named.eq_ignore_ascii_case(word)))
    };
    let mut payloads = Map::new();
    for meaning in meanings {
        let (payload, words) = match meaning.named_by(entity) {
            Some(named) => (named, std::slice::from_ref(&meaning.bool)),
            None if announces_bools(entity) => (meaning.bool, meaning.words),
            None => (meaning.default, meaning.words),
        };
        for word in words.iter().filter(|word| !is_named(word)) {
            payloads.insert((*word).to_owned(), payload.into());
        }
    }
    if payloads.is_empty() {
        return state.to_owned();
    }
    let payloads = Value::Object(payloads).to_string();
    ["{% set word %}", state, "{% endset %}{{ ", &payloads, ".get(word | trim | lower, word) }}"].concat()
}

struct BoolWords {
    /// The payload with which an egress publishes this value: `true` or `false`.
    bool: &'static str,
    /// The payload that Home Assistant expects for this value by default, such as `ON`.
    default: &'static str,
    /// The lower-case words that functions and templates may use for this value, such as `1`, `on` and
    /// `true`.
    words: &'static [&'static str],
    /// The discovery keys, full and abbreviated, with which the user can override this value's payload. The
    /// first one set wins.
    keys: &'static [&'static str],
}

impl BoolWords {
    fn named_by<'a>(&self, entity: &'a DiscoveryEntity) -> Option<&'a str> {
        let named = self.keys.iter().find_map(|key| entity.discovery.get(*key))?;
        // Under an abbreviated key, the user's payload may be a bool or a number instead of a string. Use
        // `true` or `false` then, so that the state is not translated.
        Some(named.as_str().unwrap_or(self.bool))
    }
}

const ON_OFF: [BoolWords; 2] = [
    BoolWords {
        bool: "true",
        default: "ON",
        words: &["1", "on", "true"],
        keys: &["state_on", "stat_on", "payload_on", "pl_on"],
    },
    BoolWords {
        bool: "false",
        default: "OFF",
        words: &["0", "off", "false"],
        keys: &["state_off", "stat_off", "payload_off", "pl_off"],
    },
];

const LOCKED_UNLOCKED: [BoolWords; 2] = [
    BoolWords { bool: "true", default: "LOCKED", words: &["true"], keys: &["stat_locked", "state_locked"] },
    BoolWords {
        bool: "false",
        default: "UNLOCKED",
        words: &["false"],
        keys: &["stat_unlocked", "state_unlocked"],
    },
];

/// `0` and `1` are not among the words, because they may be a valve's position.
const OPEN_CLOSED: [BoolWords; 2] = [
    BoolWords { bool: "true", default: "open", words: &["true"], keys: &["stat_open", "state_open"] },
    BoolWords { bool: "false", default: "closed", words: &["false"], keys: &["stat_clsd", "state_closed"] },
];

/// The template that removes the quotes from a JSON string. It leaves other JSON as it was sent, because
/// Jinja would print the parsed value in Python's syntax.
const TEXT_OF_JSON: &str = "{{ value_json if value_json is string else value }}";

/// The components that Home Assistant 2026.12 shows as unknown if `value_template` yields `None`. For an
/// alarm panel, a cover and a valve, 2024.3 logs a warning instead, and keeps the state.
const CAN_BE_UNKNOWN: [&str; 13] = [
    "alarm_control_panel",
    "binary_sensor",
    "cover",
    "date",
    "datetime",
    "device_tracker",
    "lock",
    "number",
    "select",
    "sensor",
    "switch",
    "time",
    "valve",
];
/// The components for which the key `payload_reset` replaces `None`.
const WITH_PAYLOAD_RESET: [&str; 3] = ["device_tracker", "lock", "number"];
/// The components whose state is on, off or unknown, and comes from `state_value_template`.
const WITH_STATE_TEMPLATE: [&str; 4] = ["fan", "humidifier", "light", "siren"];
