//! The egress behind an output, a service or a published field, and the values that it takes.

use std::any::TypeId;

use fogfun_core::Context;
use fogfun_core::admin::objects::FORGET_TYPENAME;
use fogfun_core::connector::format::PayloadFormat;
use fogfun_core::value::HttpRequest;
use fogfun_core::value::json::JSON_TYPENAME;
use fogfun_core::{FunctionError, TypeName, TypedValue};
use fogfun_mqtt::record::MqttRecord;
use serde_json::Value;

use crate::Result;
use crate::encoding::{json_value, pack, pack_bytes};
use crate::outputs::{Destination, DestinationKind, Placeholders};
use crate::receivers::Receiver;

/// The most characters of a topic that go into a generated egress id. The other half of the id is for the
/// namespace.
const NAME_CHARACTERS_MAX: usize = 60;
/// `fogfun why` masks a URL's placeholder if its name, or that of its query parameter, has one of these
/// words.
const SECRET_WORDS: [&str; 8] = ["token", "secret", "pass", "pw", "sig", "key", "auth", "appid"];

/// The egresses of all objects of an application, since one object may use the constant of another.
pub(crate) struct Egresses(pub(crate) Vec<Egress>);

#[derive(Clone)]
pub(crate) struct Egress {
    pub(crate) id: TypeName,
    pub(crate) destination: Destination,
    /// The name of the constant or the field.
    pub(crate) name: &'static str,
    pub(crate) place: &'static str,
    pub(crate) takes: ValueKind,
    pub(crate) has_answers: bool,
    /// Further options for the egress's `module.yaml` document, as the user has written them.
    pub(crate) keys: Value,
    pub(crate) entities: Vec<Value>,
    /// The placeholders of its topic, apart from `{id}`.
    pub(crate) levels: Vec<&'static str>,
    /// The function of an `Output::to` or a `Service::to`.
    pub(crate) receiver: Option<Receiver>,
}

/// The kind of value that an output sends, from which its egress's format follows. An output's type need not
/// implement `Deserialize`, so no `Shape` is available.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ValueKind {
    Bool,
    Text,
    Bytes,
    Other,
}

impl ValueKind {
    pub(crate) fn from_type<T: 'static>() -> Self {
        fn is<T: 'static, Known: 'static>() -> bool {
            [TypeId::of::<Known>(), TypeId::of::<Option<Known>>()].contains(&TypeId::of::<T>())
        }
        if is::<T, bool>() {
            Self::Bool
        } else if is::<T, String>() || is::<T, &str>() {
            Self::Text
        } else if is::<T, Vec<u8>>() {
            Self::Bytes
        } else {
            Self::Other
        }
    }
}

impl Egresses {
    pub(crate) fn find(&self, destination: &Destination) -> Result<&Egress> {
        self.0.iter().find(|egress| egress.destination == *destination).ok_or_else(|| {
            FunctionError::terminal(format!(
                "the output or service of {}:{} is not declared: make it a constant in the `impl` of a \
                 `#[function]` that the `App` has",
                destination.location.file(),
                destination.location.line()
            ))
        })
    }
}

impl Egress {
    /// Returns the egress's id: the explicit one, or else one derived from the topic. It determines the
    /// session at the broker, so it must not depend on a name in the code.
    pub(crate) fn id_of(namespace: &str, to: DestinationKind, keys: &Value) -> Result<TypeName> {
        let topic = match (to, keys["id"].as_str(), keys["broker"].as_str()) {
            (_, Some(id), _)
            | (
                DestinationKind::Url { name: id, .. }
                | DestinationKind::Egress(id)
                | DestinationKind::Function(id),
                ..,
            ) => {
                return Ok(TypeName::parse(id)?);
            }
            (DestinationKind::Topic(topic), None, Some(broker)) => format!("{broker}/{topic}"),
            (DestinationKind::Topic(topic), None, None) => topic.to_owned(),
        };
        let name = topic.replace(['{', '}'], "").replace('/', ".");
        let is_plain = |letter: &char| letter.is_ascii_alphanumeric() || "_.-".contains(*letter);
        let short: String = name.chars().filter(is_plain).take(NAME_CHARACTERS_MAX).collect();
        if short == name {
            return Ok(TypeName::parse(&format!("{namespace}/{name}"))?);
        }
        let mut checksum = flate2::Crc::new();
        checksum.update(topic.as_bytes());
        Ok(TypeName::parse(&format!("{namespace}/{short}-{:08x}", checksum.sum()))?)
    }

    pub(crate) fn topic(&self) -> Option<&'static str> {
        match self.destination.to {
            DestinationKind::Topic(topic) => Some(topic),
            DestinationKind::Url { .. } | DestinationKind::Egress(_) | DestinationKind::Function(_) => None,
        }
    }

    /// Whether the egress leaves retained messages at the broker: the topic's last value, or Home Assistant
    /// entities.
    pub(crate) fn is_kept(&self) -> bool {
        let is_retained = self.destination.is_retained || self.keys["retain"] == true;
        self.topic().is_some() && (is_retained || !self.entities.is_empty())
    }

    /// Clears the retained topic of the calling object, and withdraws its entities.
    pub(crate) fn clear(&self, context: &mut Context<'_>) -> Result {
        context.egress(&self.id, TypedValue { typename: FORGET_TYPENAME.into(), ..TypedValue::default() })
    }

    /// Converts a JSON value of the object `id` to the message for this egress, with its placeholders filled.
    pub(crate) fn value(&self, id: &str, json: &[u8], placeholders: &Placeholders) -> Result<TypedValue> {
        if self.receiver.is_some() {
            if let Some((name, _)) = placeholders.first() {
                let text =
                    format!("`{}` is an output to a function, which has no placeholder `{name}`", self.name);
                return Err(FunctionError::terminal(text));
            }
            return Ok(json_value(JSON_TYPENAME, json));
        }

        let is_bytes = self.takes == ValueKind::Bytes && json != b"null";
        let value = if is_bytes { pack_bytes(json)? } else { pack(json) };
        if placeholders.is_empty() && self.levels.is_empty() {
            return Ok(value);
        }
        let Some(topic) = self.topic() else { return self.request(value, placeholders) };
        let format = if is_bytes { PayloadFormat::Raw } else { PayloadFormat::Text };
        let payload = format.encode(&value).map_err(|error| FunctionError::terminal(error.to_string()))?;
        Ok(MqttRecord::new(self.filled(topic, id, placeholders)?, &*payload).into())
    }

    fn filled(&self, topic: &str, id: &str, placeholders: &Placeholders) -> Result<String> {
        if let Some((name, _)) = placeholders.iter().find(|(name, _)| !self.levels.contains(name)) {
            return Err(FunctionError::terminal(format!("the topic `{topic}` has no placeholder `{name}`")));
        }
        let mut filled = String::new();
        let mut rest = topic;
        while let Some((before, name, after)) = next_placeholder(rest) {
            filled += before;
            match placeholders.iter().find(|(given, _)| *given == name) {
                Some((_, Value::String(text))) => filled += text,
                Some((_, other)) => filled += &other.to_string(),
                None if name == "id" => filled += id,
                None => {
                    let remedy = format!("write `Self::{}.fill(\"{name}\", …)`", self.name);
                    return Err(FunctionError::terminal(format!(
                        "the topic `{topic}` needs `{name}`: {remedy}"
                    )));
                }
            }
            rest = after;
        }
        Ok(filled + rest)
    }

    fn request(&self, body: TypedValue, placeholders: &Placeholders) -> Result<TypedValue> {
        let mut request = HttpRequest::new(body)?;
        for (name, value) in placeholders {
            request = if self.is_shown(name) {
                request.with(name, value.clone())
            } else {
                request.with_secret(name, value.clone())
            };
        }
        Ok(request.into())
    }

    /// Whether `fogfun why` may show this placeholder's value: only if it is in the URL, fills no header, and
    /// has no name that suggests a secret.
    fn is_shown(&self, name: &str) -> bool {
        let DestinationKind::Url { url, .. } = self.destination.to else { return false };
        let braced = format!("{{{name}}}");
        let Some((before, _)) = url.split_once(&braced) else { return false };
        let parameter = before.rsplit_once(['?', '&']).map_or("", |(_, parameter)| parameter);
        let words = format!("{parameter} {name}").to_lowercase();
        !SECRET_WORDS.iter().any(|word| words.contains(word))
            && !self.keys["headers"].to_string().contains(&braced)
    }
}

/// Returns the names in braces.
pub(crate) fn placeholders_in(mut text: &str) -> Vec<&str> {
    let mut names = Vec::new();
    while let Some((_, name, after)) = next_placeholder(text) {
        names.push(name);
        text = after;
    }
    names
}

/// Splits a text at its first `{name}` or `{name...}`. `${NAME}` is a variable of the environment.
fn next_placeholder(text: &str) -> Option<(&str, &str, &str)> {
    let (start, _) = text.match_indices('{').find(|(start, _)| !text[..*start].ends_with('$'))?;
    let (name, after) = text[start + 1..].split_once('}')?;
    Some((&text[..start], name.trim_end_matches('.'), after))
}
