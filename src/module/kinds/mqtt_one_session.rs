//! The key `oneSession` of a broker: its ingresses and egresses share the session of the first ingress.
//!
//! For a broker without an ingress, an ingress without topics is added. It has the id that a Python
//! application would give its ingress, so the client id stays the same when inputs or outputs change.

use std::sync::Arc;

use fogfun_core::connector::shared_session::EgressSourceKind;
use fogfun_mqtt::config::IngressTopics;
use fogfun_mqtt::config::{Qos, Role, SessionConfig, SessionSharingMode, SharedSessionMembership};

use super::result_sources::{EgressQueueAssignment, sources_of};
use super::{Specification, mqtt};
use crate::error::{ErrorCollector, Span};
use crate::fields::{self, MappingReader};
use crate::settings::DeclaredSettings;
use crate::yaml::{MappingEntry, Value, Yaml};

/// Checks a broker document's `oneSession`, and rejects session keys such as `keepAlive` without it.
pub(super) fn check(fields: &mut MappingReader<'_>, errors: &mut ErrorCollector) {
    let has_one = fields.optional(KEY).map_or(Some(false), |node| fields::boolean(node, errors));
    for key in SESSION_KEYS {
        if let Some(node) = fields.optional(key)
            && has_one == Some(false)
        {
            let help = format!("add `{KEY}: true`, or move `{key}` to an ingress or egress");
            errors.add(
                node.place,
                format!(
                    "a broker document can set `{key}` only if all its ingresses and \
                egresses share one session"
                ),
                help,
            );
        }
    }
}

/// For each broker with `oneSession`, copies the session's keys into its first ingress, which owns the
/// session. The metrics connect separately to the same broker, so they get only `keepAlive`.
pub(super) fn give_session_keys(documents: &mut [Yaml], brokers: &[Yaml]) {
    for broker in with_one_session(brokers) {
        give_to_first(INGRESS, &SESSION_KEYS, broker, documents);
        give_to_first(METRICS, &["keepAlive"], broker, documents);
    }
}

/// Copies the broker's `keys` into the first document of this kind that uses it. The document's own keys win.
fn give_to_first(kind: &str, keys: &[&str], broker: &Yaml, documents: &mut [Yaml]) {
    let uses_broker = |document: &&mut Yaml| {
        is_of_kind(document, kind) && document.find("spec").is_some_and(|spec| is_at(spec, broker))
    };
    let Some(own) = documents.iter_mut().find(uses_broker).and_then(Yaml::spec_mut) else { return };
    for entry in broker.entries().iter().filter(|entry| keys.contains(&entry.key.as_str())) {
        if own.iter().all(|other| other.key != entry.key) {
            own.push(entry.clone());
        }
    }
}

impl Specification {
    /// Makes the ingresses and egresses of each broker with `oneSession: true` share one MQTT session.
    pub(crate) fn share_sessions(&mut self, documents: &[Yaml], errors: &mut ErrorCollector) {
        for broker in with_one_session(documents) {
            let uses = |session: &&DeclaredSettings<SessionConfig>| is_at(&session.spec, broker);
            let Some(first) = self.at_brokers.iter().find(uses).filter(|it| !it.broker.is_listener()) else {
                continue;
            };
            if self.at_brokers.iter().filter(uses).all(|session| session.is_egress()) {
                self.at_brokers.extend(ingress_without_topics(broker, first, errors));
            }

            let party: Vec<_> = self.at_brokers.iter().filter(uses).cloned().collect();
            let Some(owner) = party.iter().find(|session| !session.is_egress()) else { continue };
            for member in party.iter().filter(|member| member.name != owner.name) {
                check_member(member, owner, errors);
            }
            check_topics(&party, errors);

            let shared = SharedSessionMembership {
                owner: owner.name.clone(),
                sharing: SessionSharingMode::OneSession,
                source: EgressSourceKind::Output,
                spacing: party.iter().map(|session| session.spacing()).max().unwrap_or_default(),
                has_qos_2: party.iter().any(|session| has_qos_2(session)),
            };
            for session in self.at_brokers.iter_mut().filter(|session| is_at(&session.spec, broker)) {
                Arc::make_mut(&mut session.config).shared = Some(shared.clone());
            }

            for EgressQueueAssignment { index, source, .. } in
                sources_of(&self.at_brokers, |session| uses(&session))
            {
                let config = Arc::make_mut(&mut self.at_brokers[index].config);
                config.shared = Some(SharedSessionMembership { source, ..shared.clone() });
            }
        }
    }
}

pub(super) fn has_qos_2(session: &SessionConfig) -> bool {
    matches!(&session.role, Role::Egress(egress) if egress.qos == Qos::ExactlyOnce)
}

pub(super) fn text_entry(key: &str, text: String, place: Span) -> MappingEntry {
    MappingEntry { key: key.to_owned(), key_place: place, value: Yaml { place, value: Value::Text(text) } }
}

/// The `spec` of each broker document with `oneSession: true`.
fn with_one_session(documents: &[Yaml]) -> impl Iterator<Item = &Yaml> {
    let brokers = documents.iter().filter(|document| is_of_kind(document, BROKER));
    let unheard = || ErrorCollector::new(Arc::default());
    let has_one = move |spec: &&Yaml| spec.find(KEY).and_then(|node| fields::boolean(node, &mut unheard()));
    brokers.filter_map(|broker| broker.find("spec")).filter(move |spec| has_one(spec) == Some(true))
}

fn is_of_kind(document: &Yaml, kind: &str) -> bool {
    document.find("kind").and_then(Yaml::text) == Some(kind)
}

/// Whether the document `spec` uses this broker. If so, it has a copy of the broker's `address`, with the
/// same position in the file.
pub(super) fn is_at(spec: &Yaml, broker: &Yaml) -> bool {
    spec.find("address").is_some_and(|address| Some(address) == broker.find("address"))
}

fn ingress_without_topics(
    broker: &Yaml,
    egress: &SessionConfig,
    errors: &mut ErrorCollector,
) -> Option<DeclaredSettings<SessionConfig>> {
    let place = broker.find(KEY)?.place;
    let entry = |key, text| text_entry(key, text, place);
    let name = broker.find("name").and_then(Yaml::text);
    let mut entries = broker.entries().to_vec();
    entries.push(entry("id", format!("{}/{}", egress.name.namespace(), name.unwrap_or("mqtt"))));
    entries.extend(name.map(|name| entry("broker", name.to_owned())));
    let spec = Yaml { place: broker.place, value: Value::Mapping(entries) };
    let mut fields = MappingReader::new(&spec, "`spec` of `fogfun.mqtt.v1/broker`", errors)?;
    let (config, files) =
        mqtt::session(&mut fields, Role::Ingress { subscriptions: IngressTopics::default() }, errors)?;
    Some(DeclaredSettings::new(config, &spec, files))
}

fn check_member(
    member: &DeclaredSettings<SessionConfig>,
    owner: &DeclaredSettings<SessionConfig>,
    errors: &mut ErrorCollector,
) {
    let shares = format!("`{}` shares the session of `{}`", member.name, owner.name);
    let login = |session: &DeclaredSettings<SessionConfig>| {
        (session.broker.clone(), session.user.clone(), session.password_file().map(ToOwned::to_owned))
    };
    if login(member) != login(owner) {
        let help = "write the protocol, the login and the files for TLS only in the broker's document";
        errors.add(member.place(&["id"]), format!("{shares}, but connects differently"), help.to_owned());
    }
    for key in SESSION_KEYS {
        if let Some(node) = member.explicit(key) {
            let help = "move it to the broker's document".to_owned();
            errors.warn(node.place, format!("{shares}, so its `{key}` has no effect"), help);
        }
    }
}

/// Rejects overlapping topics of ingresses that share a session. A broker may send one copy of a record or
/// several, so the node could not tell which ingresses a copy is for.
fn check_topics(party: &[DeclaredSettings<SessionConfig>], errors: &mut ErrorCollector) {
    for (index, ingress) in party.iter().enumerate() {
        for (topic, node) in ingress.subscriptions().iter().zip(ingress.spec.items_of("topics")) {
            let overlaps = |other: &&DeclaredSettings<SessionConfig>| {
                other.subscriptions().iter().any(|theirs| theirs.pattern.overlaps(&topic.pattern))
            };
            if let Some(other) = party[..index].iter().find(overlaps) {
                let message = format!(
                    "the ingress `{}` gets records of this topic too, in the same session",
                    other.name
                );
                let help = "put both topics into one ingress".to_owned();
                errors.add(node.find("topic").unwrap_or(node).place, message, help);
            }
        }
    }
}

pub(super) const KEY: &str = "oneSession";
const BROKER: &str = "fogfun.mqtt.v1/broker";
const INGRESS: &str = "fogfun.mqtt.v1/ingress";
const METRICS: &str = "fogfun.metrics.v1/mqtt";
/// The keys that belong to a session, and not to an ingress or egress.
pub(super) const SESSION_KEYS: [&str; 5] =
    ["clientId", "keepAlive", "sessionExpiry", "receiveMaximum", "packetBytesMax"];
