//! Decides which fields an object must publish again, and which it must announce.
//!
//! This is the rule of docs/internals/protocols/objects.md. A row has only the object's stored states.

use std::collections::BTreeMap;
use std::sync::Arc;

use fogfun_advice::table::{Row, cell_of};
use fogfun_core::admin::objects::{Class, Field, ObjectAsk, ObjectRequest};
use fogfun_core::connector::ConnectorConfig;
use fogfun_core::connector::io::ConnectorIndex;
use fogfun_core::limits::STATE_NAME_BYTES_MAX;
use fogfun_module::{Application, DeclaredSettings};
use fogfun_mqtt::config::{DiscoveryEntity, Role, SessionConfig};
use fogfun_mqtt::home_assistant::{discovery_topic, is_control};

use super::plain_fields::{EgressSession, may_repeat};
use super::retained::RetainedValues;
use super::settings::{EgressSettings, entities_of};

/// Applies the rule to the objects of one class, as they are listed.
pub(super) struct ClassRefreshPlanner {
    pub(super) function_type: String,
    application: Arc<Application>,
    class: Class,
    fields: Vec<PublishedField>,
    owner: TopicOwner,
}

/// The retained values that an attempt has read. `None` means that they are unknown.
#[derive(Default)]
pub(super) struct RetainedValuesByLocation {
    pub(super) at_broker: Option<RetainedValues>,
    pub(super) at_listener: Option<RetainedValues>,
}

/// The object that restores the topics without `{id}`: the one with the class's fixed id, or the only one.
enum TopicOwner {
    NotListed,
    Listed(Row),
    Ambiguous,
}

struct PublishedField {
    field: Field,
    /// The field's topic, in which `{id}` is not filled in.
    topic: String,
    egress: String,
    is_control: bool,
    /// Where the field's values are retained; `None` if the node never repeats them.
    place: Option<RetainedLocation>,
    announcement: DiscoveryState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RetainedLocation {
    Broker(ConnectorIndex),
    Listener,
}

enum DiscoveryState {
    /// The field is not an entity. It is restored for this session of its egress.
    Plain(EgressSession),
    /// The stored settings cannot be read, so nothing is announced.
    Unknown,
    Current,
    /// The settings have changed. The egress has had the `replaced` entities, and no longer has them.
    Due {
        replaced: Vec<DiscoveryEntity>,
    },
}

impl ClassRefreshPlanner {
    /// Returns a rule for each class whose entities may have something to publish or announce.
    pub(super) fn for_entities(
        application: &Arc<Application>,
        classes: &BTreeMap<String, Class>,
        settings: Option<&EgressSettings>,
    ) -> Vec<Self> {
        Self::for_all_classes(application, classes, |rule, field| rule.add_entities(field, classes, settings))
    }

    /// Returns a rule for each class that has plain fields in one of the `due` sessions.
    pub(super) fn for_plain_fields(
        application: &Arc<Application>,
        classes: &BTreeMap<String, Class>,
        due: &[EgressSession],
    ) -> Vec<Self> {
        Self::for_all_classes(application, classes, |rule, field| rule.add_plain(field, classes, due))
    }

    fn for_all_classes(
        application: &Arc<Application>,
        classes: &BTreeMap<String, Class>,
        add_field: impl Fn(&mut Self, &Field),
    ) -> Vec<Self> {
        let mut rules = Vec::new();
        for (function_type, class) in classes {
            let mut rule = Self {
                function_type: function_type.clone(),
                application: Arc::clone(application),
                class: class.clone(),
                fields: Vec::new(),
                owner: TopicOwner::NotListed,
            };
            for field in &class.fields {
                add_field(&mut rule, field);
            }
            if rule.fields.iter().any(|field| field.place.is_some() || field.is_due()) {
                rules.push(rule);
            }
        }
        rules
    }

    fn add_entities(
        &mut self,
        field: &Field,
        classes: &BTreeMap<String, Class>,
        settings: Option<&EgressSettings>,
    ) {
        let Some(topic) = &field.topic else { return };
        let is_contested = is_contested(topic, classes);
        let egresses = egresses_of(&self.application, field);
        for (place, session) in egresses.filter(|(_, session)| !entities_of(session).is_empty()) {
            let egress = session.name.to_string();
            let announcement = match settings {
                None => DiscoveryState::Unknown,
                Some(settings) if settings.is_announced(&egress, &self.name_of(field)) => {
                    DiscoveryState::Current
                }
                Some(settings) => DiscoveryState::Due { replaced: settings.replaced(&egress) },
            };
            self.fields.push(PublishedField {
                field: field.clone(),
                topic: topic.clone(),
                egress,
                is_control: entities_of(session).iter().any(is_control),
                place: (may_repeat(session) && !is_contested).then_some(place),
                announcement,
            });
        }
    }

    fn add_plain(&mut self, field: &Field, classes: &BTreeMap<String, Class>, due: &[EgressSession]) {
        let Some(topic) = &field.topic else { return };
        let has_entities = egresses_of(&self.application, field).any(|(_, it)| !entities_of(it).is_empty());
        if has_entities || is_contested(topic, classes) {
            return;
        }
        for (place, egress) in egresses_of(&self.application, field) {
            let Some(session) = due.iter().find(|it| it.egress == egress.name.as_str()) else { continue };
            self.fields.push(PublishedField {
                field: field.clone(),
                topic: topic.clone(),
                egress: session.egress.clone(),
                is_control: false,
                place: Some(place),
                announcement: DiscoveryState::Plain(session.clone()),
            });
        }
    }

    /// Identifies a field in the stored settings. A new fixed id needs its own controls.
    fn name_of(&self, field: &Field) -> String {
        format!("{}/{}/{}", self.function_type, self.class.id.as_deref().unwrap_or_default(), field.state)
    }

    pub(super) fn reads_listener(&self) -> bool {
        self.fields.iter().any(|field| field.place == Some(RetainedLocation::Listener))
    }

    /// Returns the topic filters of the values to read from the broker, and an egress at that broker.
    pub(super) fn filters_at_broker(&self) -> Option<(ConnectorIndex, Vec<String>)> {
        let mut found = None;
        for field in &self.fields {
            if let Some(RetainedLocation::Broker(egress)) = field.place {
                let (_, filters) = found.get_or_insert((egress, Vec::new()));
                filters.push(field.filter());
            }
        }
        found
    }

    /// Returns the requests for one listed object.
    pub(super) fn asks_of(&mut self, row: Row, retained: &RetainedValuesByLocation) -> Vec<ObjectAsk> {
        let with_id = self.fields.iter().filter(|field| field.topic.contains("{id}"));
        let refresh = self.refresh(&row, with_id, retained);
        // A broker that has lost a value may have lost announcements too, and a control without a value has
        // no record that would bring its own back.
        let has_lost = refresh.is_some();
        let announce = self.announce(&row.id, |field| match &field.announcement {
            DiscoveryState::Plain(_) | DiscoveryState::Unknown => false,
            DiscoveryState::Current => has_lost && field.is_control && !field.is_published(&row),
            DiscoveryState::Due { replaced } => field.is_shown(&row) || !replaced.is_empty(),
        });
        match (&self.class.id, &self.owner) {
            (Some(fixed), _) if *fixed != row.id => {}
            (_, TopicOwner::NotListed) => self.owner = TopicOwner::Listed(row),
            _ => self.owner = TopicOwner::Ambiguous,
        }
        announce.into_iter().chain(refresh).collect()
    }

    /// Notes that damage hides some objects, so that a listed one may not be the only one.
    pub(super) fn on_unlisted_objects(&mut self) {
        if self.class.id.is_none() {
            self.owner = TopicOwner::Ambiguous;
        }
    }

    /// Returns the request that is known only after the last object: for the topics without `{id}`, or for
    /// the controls of a fixed id that has no state yet.
    pub(super) fn last_ask(&self, retained: &RetainedValuesByLocation) -> Option<ObjectAsk> {
        match &self.owner {
            TopicOwner::NotListed => {
                self.announce(self.class.id.as_ref()?, |field| field.is_control && field.is_due())
            }
            TopicOwner::Listed(row) => {
                self.refresh(row, self.fields.iter().filter(|field| !field.topic.contains("{id}")), retained)
            }
            TopicOwner::Ambiguous => None,
        }
    }

    /// Records that all objects of the class have announced the current settings.
    pub(super) fn note_announced(&self, settings: &mut EgressSettings) {
        for field in &self.fields {
            settings.note_announced(&field.egress, self.name_of(&field.field));
        }
    }

    /// Records that all objects of the class have restored those plain fields whose topics could be read.
    pub(super) fn note_restored(&self, settings: &mut EgressSettings, retained: &RetainedValuesByLocation) {
        for field in &self.fields {
            if let DiscoveryState::Plain(session) = &field.announcement
                && field.values_in(retained).is_some()
            {
                settings.restored.note_restored(session);
            }
        }
    }

    fn refresh<'a>(
        &self,
        row: &Row,
        fields: impl Iterator<Item = &'a PublishedField>,
        retained: &RetainedValuesByLocation,
    ) -> Option<ObjectAsk> {
        let is_subscribed = |topic: &str| self.application.mqtt().any(|it| it.pattern_of(topic).is_some());
        let outdated =
            fields.filter(|it| it.is_outdated(row, retained) && !is_subscribed(&it.topic_of(&row.id)));
        let mut states: Vec<_> = outdated.map(|it| it.field.state.clone()).collect();
        // A field is listed once for each egress that has its topic.
        states.dedup();
        if states.is_empty() { None } else { self.ask(&row.id, ObjectRequest::Refresh { states }) }
    }

    fn announce(&self, id: &str, is_wanted: impl Fn(&PublishedField) -> bool) -> Option<ObjectAsk> {
        let wanted = self.fields.iter().filter(|field| is_wanted(field));
        let states: BTreeMap<_, _> =
            wanted.map(|it| (it.field.state.clone(), it.replaced_topics(id))).collect();
        if states.is_empty() { None } else { self.ask(id, ObjectRequest::Announce { states }) }
    }

    /// Returns `None` for an id that cannot be in a topic, because its records would become dead letters.
    fn ask(&self, id: &str, request: ObjectRequest) -> Option<ObjectAsk> {
        self.class.check_id(id).ok()?;
        Some(ObjectAsk { id: id.to_owned(), request })
    }
}

/// Whether several fields have this topic without an id, so that its last value is unknown.
fn is_contested(topic: &str, classes: &BTreeMap<String, Class>) -> bool {
    let all_fields = classes.values().flat_map(|class| &class.fields);
    let has_topic = |field: &&Field| field.topic.as_deref() == Some(topic) && !field.has_broker;
    !topic.contains("{id}") && all_fields.filter(has_topic).count() > 1
}

/// Returns the egresses that have the field's topic.
fn egresses_of<'a>(
    application: &'a Application,
    field: &'a Field,
) -> impl Iterator<Item = (RetainedLocation, &'a DeclaredSettings<SessionConfig>)> {
    let template = field.topic_of("{caller.id}");
    let at_brokers =
        (0..).map(|index| RetainedLocation::Broker(ConnectorIndex(index))).zip(&application.at_brokers);
    let at_listener = application.at_listener.iter().map(|session| (RetainedLocation::Listener, session));
    at_brokers.chain(at_listener).filter(move |(_, session)| {
        let Role::Egress(egress) = &session.role else { return false };
        egress.topic.as_ref().map(|topic| &topic.text) == template.as_ref()
            && (session.broker_name().is_some() || !field.has_broker)
    })
}

impl PublishedField {
    fn is_due(&self) -> bool {
        matches!(self.announcement, DiscoveryState::Due { .. })
    }

    /// A field that expires has a second state while its default is what it has last published.
    fn is_published(&self, row: &Row) -> bool {
        let mut of_default = format!("_published_{}", self.field.state);
        of_default.truncate(of_default.floor_char_boundary(STATE_NAME_BYTES_MAX));
        row.cells.contains_key(&self.field.state) || row.cells.contains_key(&of_default)
    }

    /// A sensor whose default is `None` appears with its first value, because a device may never report it.
    fn is_shown(&self, row: &Row) -> bool {
        self.is_control || self.field.default.is_some() || self.is_published(row)
    }

    fn values_in<'a>(&self, retained: &'a RetainedValuesByLocation) -> Option<&'a RetainedValues> {
        match self.place? {
            RetainedLocation::Broker(_) => retained.at_broker.as_ref(),
            RetainedLocation::Listener => retained.at_listener.as_ref(),
        }
    }

    fn is_outdated(&self, row: &Row, retained: &RetainedValuesByLocation) -> bool {
        let Some(values) = self.values_in(retained) else { return false };
        let topic = self.topic_of(&row.id);
        // A different value on the topic of a plain field may be another writer's command.
        if matches!(self.announcement, DiscoveryState::Plain(_)) && values.contains(&topic) {
            return false;
        }

        if let Some(stored) = row.cells.get(&self.field.state) {
            return !values.shows(&topic, stored);
        }
        match self.field.default_value() {
            Some(default) => self.is_published(row) && !values.shows(&topic, &cell_of(&default)),
            None => values.contains(&topic),
        }
    }

    /// The discovery topics of the object's entities that the current ones replace.
    fn replaced_topics(&self, id: &str) -> Vec<String> {
        let DiscoveryState::Due { replaced } = &self.announcement else { return Vec::new() };
        replaced.iter().map(|entity| discovery_topic(entity, &self.topic_of(id))).collect()
    }

    fn topic_of(&self, id: &str) -> String {
        self.topic.replace("{id}", id)
    }

    fn filter(&self) -> String {
        let levels = self.topic.split('/').map(|level| if level.contains("{id}") { "+" } else { level });
        levels.collect::<Vec<_>>().join("/")
    }
}
