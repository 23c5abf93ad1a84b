//! The listener's key `sites`, which makes a node a hub, and a broker's key `report`, by which a site reports
//! to one.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::admin::SiteReport;
use fogfun_mqtt::config::{Protocol, Role};
use fogfun_mqtt::listener::{ListenerConfig, SiteUsersDeclaration};

use super::mqtt_one_session::is_at;
use super::mqtt_sessions::{self, SessionListOwner};
use super::{Specification, mqtt, mqtt_broker};
use crate::error::{ErrorCollector, LoadError, LoadErrors};
use crate::fields::{self, MappingReader};
use crate::users::PasswordFile;
use crate::yaml::{Value, Yaml};

/// Reads the listener's `sites`. `listener` has the settings that were already read from the same document.
pub(super) fn read(
    node: &Yaml,
    listener: &ListenerConfig,
    errors: &mut ErrorCollector,
) -> Option<SiteUsersDeclaration> {
    let mut fields = MappingReader::new(node, "`sites`", errors)?;
    let users = fields.optional("users").map_or_else(|| vec!["*".to_owned()], |node| names(node, errors));
    let except = fields.optional("except").map(|node| names(node, errors)).unwrap_or_default();
    let away_max = fields.duration("awayMax", Duration::from_secs(1), mqtt::SESSION_EXPIRY_MAX, errors);
    let list = fields.required("sessions", "[{clientId: \"%u-shop-hub\", topics: [\"to/%u/#\"]}]");
    fields.finish(errors);

    if listener.users_file.is_none() {
        let help = "add `usersFile: users`".to_owned();
        errors.add(
            node.begin(),
            "each site is identified by its user, but the listener does not check \
            logins",
            help,
        );
    }
    if listener.packet_bytes_max < SiteReport::PACKET_BYTES_MAX {
        let message = format!(
            "a site's status report can be {} bytes, which exceeds the packet size \
            limit",
            SiteReport::PACKET_BYTES_MAX
        );
        errors.add(node.begin(), message, "raise `packetBytesMax`".to_owned());
    }

    let list = list?;
    if matches!(&list.value, Value::Sequence(items) if items.is_empty()) {
        let help = "add one, such as `{clientId: \"%u-shop-hub\"}`".to_owned();
        return errors.reject(list.place, "a site needs a session", help);
    }
    let sessions = mqtt_sessions::read_list(list, SessionListOwner::Sites, listener, errors);
    Some(SiteUsersDeclaration { users, except, sessions, away_max: away_max.unwrap_or(AWAY_MAX) })
}

/// Reads one name, or a list of names.
fn names(node: &Yaml, errors: &mut ErrorCollector) -> Vec<String> {
    let nodes = if let Value::Sequence(items) = &node.value { items } else { std::slice::from_ref(node) };
    let name = |node: &Yaml| {
        let text = fields::text(node, errors)?;
        if text.matches('*').count() > 1 {
            let help = "write a list, as in `[\"shop-*\", \"*-depot\"]`".to_owned();
            return errors.reject(node.place, "a name may have only one `*`", help);
        }
        Some(text.to_owned())
    };
    nodes.iter().filter_map(name).collect()
}

/// Whether a filter can match a topic of an egress. Only their first levels are compared, since an id in the
/// topic template may expand to several levels.
fn may_match(filter: &str, template: &str) -> bool {
    let [wanted, written] = [filter, template].map(|text| text.split('/').next().unwrap_or_default());
    wanted == written || wanted.contains(['+', '#', '%']) || written.contains('{')
}

/// Returns an access list that confines each site to its own topics, and leaves all topics to other clients.
fn access_list(listener: &ListenerConfig, sites: &SiteUsersDeclaration, users: &[String]) -> Vec<String> {
    let everything = ["topic #", "topic read $fogfun/#"].map(str::to_owned);
    let mut lines = Vec::new();
    if listener.is_login_optional {
        lines.extend(everything.clone());
    }
    for user in users.iter().filter(|user| !sites.includes(user)) {
        lines.push(format!("user {user}"));
        lines.extend(everything.clone());
    }

    lines.push("pattern write from/%u/#".to_owned());
    lines.extend(sites.topics().map(|topic| format!("pattern read {topic}")));
    lines
}

impl Specification {
    /// Fails for a hub without an access list, at which each site could act as any other. Such a module still
    /// loads, so that a hub with data can serve its other clients.
    pub fn check_access_of_sites(
        &self,
        read: &dyn Fn(&Path) -> io::Result<Vec<u8>>,
    ) -> Result<(), LoadErrors> {
        let Some(listener) = self.listener.as_ref().filter(|it| it.access_file.is_none()) else {
            return Ok(());
        };
        let Some((sites, node)) = listener.sites.as_ref().zip(listener.spec.find("sites")) else {
            return Ok(());
        };

        let bytes = listener.users_file.as_deref().and_then(|path| read(path).ok());
        let users = bytes.and_then(|bytes| PasswordFile::read(&bytes).ok());
        let users = match users {
            Some(users) => users.names().into_iter().collect(),
            None => sites.except.clone(),
        };

        let help = format!(
            "add `accessFile: access`, and write these lines to that file. If a site publishes to other topics \
             than `from/SITE/#`, change the line with `write`. Only the sites lose rights:\n\n{}",
            access_list(listener, sites, &users).join("\n")
        );
        let mut errors = ErrorCollector::new(Arc::clone(&self.source));
        let message =
            "a hub needs an access list, or each site could read and write the topics of all others";
        errors.add(node.begin(), message, help);
        errors.finish(())
    }

    /// Returns the warning that no result can reach a site. `topics` has the topic templates that only the
    /// program knows, as (egress id, template).
    pub fn warning_of_unreached_sites(&self, topics: &[(String, String)]) -> Option<LoadError> {
        let mut errors = ErrorCollector::new(Arc::clone(&self.source));
        self.check_results_for_sites(topics, &mut errors);
        errors.take_warnings().pop()
    }

    /// Warns if the listener has egresses, but no topic filter of the sites' queues can match their results.
    pub(crate) fn check_results_for_sites(&self, topics: &[(String, String)], errors: &mut ErrorCollector) {
        let Some(listener) = &self.listener else { return };
        let Some((sites, node)) = listener.sites.as_ref().zip(listener.spec.find("sites")) else { return };
        let mut has_egress = false;
        for session in self.at_listener.iter().filter(|session| !session.is_shared_outbox()) {
            let Role::Egress(egress) = &session.role else { continue };
            let of_program = topics.iter().filter(|(id, _)| id == session.name.as_str()).map(|(_, it)| it);
            let templates: Vec<_> = egress.topic.iter().map(|it| &it.text).chain(of_program).collect();
            let collects =
                |filter: &String| templates.is_empty() || templates.iter().any(|it| may_match(filter, it));
            if sites.topics().any(collects) {
                return;
            }
            has_egress = true;
        }
        let names_topics = node.items_of("sessions").iter().any(|session| session.find("topics").is_some());
        let only_send = names_topics && sites.topics().next().is_none();
        if has_egress && !only_send {
            let help = "make a session's `topics` match the topic of an egress or `Output`, as `to/%u/#` \
                        matches `to/{id}/set`. Write `[]` if the sites only send";
            errors.warn(
                node.begin(),
                "no egress publishes to a topic that is queued for the sites",
                help.to_owned(),
            );
        }
    }

    /// For each broker with `report: true`, marks its sessions as connected to a hub, and chooses the first
    /// one to carry this site's status reports.
    pub(crate) fn choose_reporters(&mut self, documents: &[Yaml], errors: &mut ErrorCollector) {
        let brokers = documents.iter().filter(|document| mqtt_broker::kind_of(document) == mqtt_broker::KIND);
        for broker in brokers.filter_map(|document| document.find("spec")) {
            let Some(node) = broker.find("report").filter(|node| node.value != Value::Null) else { continue };
            if fields::boolean(node, errors) != Some(true) {
                continue;
            }
            for session in self.at_brokers.iter_mut().filter(|session| is_at(&session.spec, broker)) {
                Arc::make_mut(&mut session.config).is_at_hub = true;
            }
            let first = self.sessions().find(|session| is_at(&session.spec, broker));
            match first.map(|session| (session.name.clone(), session.broker.protocol)) {
                Some((name, Protocol::V5)) => self.reporters.push(name),
                Some((_, Protocol::V311)) => {
                    errors.add(node.place, "a report needs MQTT 5", "leave `protocol` out".to_owned());
                }
                None => {
                    let help = "give an ingress or egress this `broker`".to_owned();
                    errors.warn(
                        node.place,
                        "the site cannot send reports, because no ingress or egress uses \
                        this broker",
                        help,
                    );
                }
            }
        }
    }
}

/// The default `awayMax`: how long a site may be offline without an alarm. Chosen: longer than the restart of
/// a board or of a router.
const AWAY_MAX: Duration = Duration::from_secs(600);
