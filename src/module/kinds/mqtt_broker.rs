//! `fogfun.mqtt.v1/broker`: an address with its login. One with a `name` serves the MQTT documents that have
//! that name as their `broker`. The one without a name serves those that have no `broker` and no `address`.
//!
//! A broker's keys are copied into the documents that use it before those are read. They keep their
//! positions, so an error points to the line that the user wrote.

use std::sync::Arc;

use fogfun_mqtt::config::SessionConfig;

use super::{Specification, mqtt, mqtt_one_session, twice};
use crate::error::{ErrorCollector, Span};
use crate::fields::{self, MappingReader};
use crate::settings::DeclaredSettings;
use crate::suggest;
use crate::yaml::{MappingEntry, Value, Yaml};

pub(super) const KIND: &str = "fogfun.mqtt.v1/broker";

/// Copies each broker's keys into the documents that use it. A document's own keys win. A document with its
/// own `address` gets none, so that a login never goes to another broker.
pub(crate) fn share_broker(documents: &mut [Yaml], errors: &mut ErrorCollector) {
    let brokers: Vec<_> = documents.iter().filter(|document| kind_of(document) == KIND).cloned().collect();
    for (index, broker) in brokers.iter().enumerate() {
        if let Some(first) = find(&brokers[..index], name_of(broker)) {
            report_second(broker, first, errors);
        }
    }
    for document in documents.iter_mut().filter(|document| CLIENTS.contains(&kind_of(document))) {
        let Some(spec) = document.find("spec") else { continue };
        let shared = shared_with(spec, &brokers, errors);
        let Some(own) = document.spec_mut() else { continue };
        for entry in shared {
            if own.iter().all(|other| other.key != entry.key) {
                own.push(entry);
            }
        }
    }
    mqtt_one_session::give_session_keys(documents, &brokers);
}

/// Returns the broker document with this name.
pub(super) fn find<'n>(documents: &'n [Yaml], name: Option<&str>) -> Option<&'n Yaml> {
    documents.iter().find(|document| kind_of(document) == KIND && name_of(document) == name)
}

/// Returns the keys that an ingress or egress gets from its broker.
fn shared_with(spec: &Yaml, brokers: &[Yaml], errors: &mut ErrorCollector) -> Vec<MappingEntry> {
    let has_address = spec.find("address").is_some();
    let Some(node) = spec.find("broker").filter(|node| node.value != Value::Null) else {
        return if has_address { Vec::new() } else { find(brokers, None).map(keys_of).unwrap_or_default() };
    };
    if has_address {
        errors.add(
            node.place,
            "the document has both `broker` and `address`",
            "remove one of them".to_owned(),
        );
    } else if let Some(name) = fields::text(node, errors) {
        if let Some(broker) = find(brokers, Some(name)) {
            return keys_of(broker);
        }
        let add = || format!("add a document of kind `{KIND}` with `name: {name}` and its `address`");
        let near = suggest::nearest(name, brokers.iter().filter_map(name_of));
        let help = near.map_or_else(add, |near| format!("did you mean `{near}`?"));
        errors.add(node.place, format!("module.yaml has no broker with the name `{name}`"), help);
    }
    vec![broken_address(node.place)]
}

pub(super) fn keys_of(broker: &Yaml) -> Vec<MappingEntry> {
    let entries = broker.find("spec").map_or(&[][..], Yaml::entries);
    let mut keys: Vec<MappingEntry> =
        entries.iter().filter(|entry| KEYS.contains(&entry.key.as_str())).cloned().collect();
    // `check` reports a missing address at the broker's document.
    if keys.iter().all(|entry| entry.key != "address") {
        keys.push(broken_address(broker.begin()));
    }
    keys
}

/// Returns an `address` that is marked as broken, so that a mistake about a broker causes no second error
/// about a missing address.
fn broken_address(place: Span) -> MappingEntry {
    MappingEntry { key: "address".to_owned(), key_place: place, value: Yaml { value: Value::Broken, place } }
}

fn name_of(broker: &Yaml) -> Option<&str> {
    broker.find("spec")?.find("name")?.text()
}

fn report_second(second: &Yaml, first: &Yaml, errors: &mut ErrorCollector) {
    if let Some(name) = name_of(second) {
        return twice(second.begin(), "the broker", name, first.begin(), errors);
    }
    let help = format!("the first is in line {}; give this one a `name`", first.begin().line);
    errors.add(second.begin(), format!("a module may have only one `{KIND}` without a name"), help);
}

/// Reports the mistakes in the document, even if no other document uses it.
pub(super) fn check(spec: &Yaml, errors: &mut ErrorCollector) {
    let Some(mut fields) = MappingReader::new(spec, "`spec` of `fogfun.mqtt.v1/broker`", errors) else {
        return;
    };
    if let Some(node) = fields.optional("name")
        && let Some(name) = fields::text(node, errors)
        && !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    {
        let help = "use letters, digits, `-` and `_`, as in `hub`".to_owned();
        errors.add(node.place, format!("`{name}` is not a valid name for a broker"), help);
    }
    let files = &mut Vec::new();
    let broker = mqtt::broker(&mut fields, files, errors);
    mqtt::login(&mut fields, broker.protocol, files, errors);
    mqtt_one_session::check(&mut fields, errors);
    // `choose_reporters` reads this key.
    fields.optional("report");
    fields.finish(errors);
}

impl Specification {
    /// For `fogfun dev`: gives the sessions at named brokers client ids that are unique to this data
    /// directory, and turns off site reports. The node would otherwise take over the sessions of the site's
    /// real service, and empty their queues.
    pub fn use_own_client_ids(&mut self) {
        self.reporters.clear();
        for session in
            self.at_brokers.iter_mut().filter(|it| it.broker_name().is_some() && !it.names_client_id())
        {
            let config = Arc::make_mut(&mut session.config);
            config.client_id = mqtt::default_client_id(&config.name);
        }
    }
}

pub(super) fn kind_of(document: &Yaml) -> &str {
    document.find("kind").and_then(Yaml::text).unwrap_or_default()
}

/// The kinds that connect to a broker.
const CLIENTS: [&str; 3] = ["fogfun.mqtt.v1/ingress", "fogfun.mqtt.v1/egress", "fogfun.metrics.v1/mqtt"];
pub(super) const KEYS: [&str; 8] = [
    "address",
    "protocol",
    "user",
    "passwordFile",
    "caFile",
    "clientCertificateFile",
    "clientKeyFile",
    "alpn",
];

/// Whether the subscriptions of one session get what the other publishes. In a test, brokers with different
/// names may have one address.
pub fn has_same_broker(
    one: &DeclaredSettings<SessionConfig>,
    other: &DeclaredSettings<SessionConfig>,
) -> bool {
    one.broker_name() == other.broker_name() && one.broker.place() == other.broker.place()
}
