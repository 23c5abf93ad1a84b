//! The connectors to which the listener delivers records: ingresses, and egresses that watch Home Assistant.
//!
//! An ingress's new topic filter first gets the retained values, as it would from a broker. A key of kind
//! Filter stores how far it has read them, so each is delivered only once. The listener accepts no record
//! until that is done.

use std::any::Any;
use std::cmp::Reverse;
use std::ops::ControlFlow;
use std::sync::Arc;

use fogfun_core::connector::ConnectorConfig;
use fogfun_core::connector::io::ConnectorIndex;
use fogfun_core::state::key::KeyKind;
use fogfun_core::state::value::to_cbor;
use fogfun_core::value::suggest;

use crate::config::{RetainedPolicy, Role, SessionConfig, Subscription};
use crate::home_assistant::{BIRTH, birth_topics};
use crate::listener::context::ListenerContext;
use crate::listener::records::record::{ForwardReason, Record, RecordFields};
use crate::listener::retained;
use crate::listener::storage_format::{DISPATCHER, StoredFilter, filter_key, roster_prefix, session_prefix};
use crate::near_miss::is_near_miss;
use crate::routes;

#[derive(Default)]
pub(crate) struct SubscribedConnectors {
    ingresses: Vec<(ConnectorIndex, Arc<SessionConfig>)>,
    /// The topics of Home Assistant's birth message, each with an egress that has entities.
    births: Vec<(String, ConnectorIndex)>,
    /// The ingresses whose workers currently accept no records.
    closed: Vec<ConnectorIndex>,
    readings: Vec<IngressRetainedCursor>,
    has_egress: bool,
}

/// A new topic filter of an ingress, and how far the matching retained values have been delivered to it.
struct IngressRetainedCursor {
    ingress: ConnectorIndex,
    key: Vec<u8>,
    filter: String,
    identifier: Option<u32>,
    after: Vec<u8>,
}

impl SubscribedConnectors {
    pub(crate) fn new(module: &[Arc<dyn ConnectorConfig>]) -> Self {
        let mut connectors = Self::default();
        for (index, config) in module.iter().enumerate() {
            let config = (Arc::clone(config) as Arc<dyn Any + Send + Sync>).downcast::<SessionConfig>();
            let Some(config) = config.ok().filter(|config| config.broker.is_listener()) else { continue };
            match &config.role {
                Role::Ingress { .. } => connectors.ingresses.push((ConnectorIndex(index), config)),
                Role::Egress(egress) => {
                    connectors.has_egress = true;
                    connectors
                        .births
                        .extend(birth_topics(egress).into_iter().map(|it| (it, ConnectorIndex(index))));
                }
            }
        }
        connectors
    }

    /// Compares the ingresses' filters with the stored ones: notes which still need retained values, and
    /// deletes those that the module no longer has. It requests no commit, so an idle node writes nothing.
    pub(crate) fn recover(&mut self, context: &mut ListenerContext<'_>) -> Option<()> {
        let mut stored = Vec::new();
        context.scan(&session_prefix(KeyKind::Filter, DISPATCHER), &[], &mut |key, value| {
            let value: StoredFilter<'_> = minicbor::decode(value).unwrap_or_default();
            stored.push((key.to_vec(), value.retained_after.map(|after| after.to_vec())));
            ControlFlow::Continue(())
        })?;
        let roster = roster_prefix();
        stored.retain(|(key, _)| !key.starts_with(&roster));

        self.readings.clear();
        for (ingress, config) in &self.ingresses {
            let filters = routes::filters(config.subscriptions());
            for subscription in filters.iter().filter(|it| it.retained == RetainedPolicy::Taken) {
                let filter = subscription.pattern.filter.clone();
                let key = filter_key(DISPATCHER, &format!("{}\0{filter}", config.name));
                let known =
                    stored.iter().position(|(other, _)| *other == key).map(|at| stored.swap_remove(at));
                if let Some(after) = known.map_or(Some(Vec::new()), |(_, after)| after) {
                    let identifier = subscription.identifier;
                    self.readings.push(IngressRetainedCursor {
                        ingress: *ingress,
                        key,
                        filter,
                        identifier,
                        after,
                    });
                }
            }
        }

        if !stored.iter().any(|(key, _)| *key == mark_key()) {
            context.worker.keys().write(mark_key(), Some(to_cbor(&StoredFilter::default())));
        }
        stored
            .into_iter()
            .filter(|(key, _)| *key != mark_key())
            .for_each(|(key, _)| context.worker.keys().write(key, None));
        Some(())
    }

    /// Delivers retained values to the ingresses' new filters while the workers accept records. Returns
    /// whether all have been delivered.
    pub(crate) fn read_retained(&mut self, context: &mut ListenerContext<'_>) -> bool {
        while let Some(reading) = self.readings.last_mut() {
            let is_open = self.closed.is_empty() && context.worker.is_intake_open();
            let page = retained::read_page(&reading.filter, &reading.after, context);
            let Some(page) = page.filter(|page| is_open || page.records.is_empty()) else { return false };
            for value in page.records {
                let record = value.record().for_subscription(reading.identifier);
                context.worker.post(reading.ingress, record.into_message(ForwardReason::Retained));
            }
            let retained_after = page.after.as_deref().map(Into::into);
            let value =
                to_cbor(&StoredFilter { filter: &reading.filter, retained_after, ..StoredFilter::default() });
            context.worker.keys().write(reading.key.clone(), Some(value));
            if let Some(after) = page.after {
                reading.after = after;
                context.resume_soon();
                return false;
            }
            self.readings.pop();
        }
        true
    }

    /// Sends a record to each ingress or egress that subscribes to its topic. Returns whether there was any.
    pub(crate) fn pass(
        &self,
        record: &Record,
        fields: &RecordFields<'_>,
        context: &mut ListenerContext<'_>,
    ) -> bool {
        let mut is_taken = false;
        for to in self.matching(fields) {
            context.worker.post(to, record.clone().into_message(ForwardReason::Published));
            is_taken = true;
        }
        is_taken
    }

    pub(crate) fn is_taken(&self, fields: &RecordFields<'_>) -> bool {
        self.matching(fields).next().is_some()
    }

    pub(crate) fn has_ingress_for(&self, topic: &str) -> bool {
        let mut all = self.ingresses.iter().flat_map(|(_, config)| config.subscriptions());
        all.any(|subscription| subscription.pattern.captures(topic).is_some())
    }

    pub(crate) fn on_intake(&mut self, ingress: ConnectorIndex, is_closed: bool) {
        self.closed.retain(|other| *other != ingress);
        self.closed.extend(is_closed.then_some(ingress));
    }

    pub(crate) fn has_egress(&self) -> bool {
        self.has_egress
    }

    pub(super) fn are_open(&self) -> bool {
        self.closed.is_empty()
    }

    /// Returns the ingress topic of which `topic` is probably a misspelling.
    pub(crate) fn meant_pattern(&self, topic: &str) -> Option<&str> {
        let all = self.ingresses.iter().flat_map(|(_, config)| config.subscriptions());
        all.map(|subscription| subscription.pattern.text.as_str()).find(|text| is_near_miss(text, topic))
    }

    /// Returns the ingress topic that differs from `topic` in the fewest levels, as a hint for `status`. Of
    /// several, it prefers one whose differing levels are spelt similarly.
    pub(crate) fn nearest(&self, topic: &str) -> Option<&str> {
        if let Some(meant) = self.meant_pattern(topic) {
            return Some(meant);
        }

        let distance = |it: &&Subscription| {
            let own = it.pattern.filter.split('/');
            let other = topic.split('/');
            let differing = own.clone().zip(other.clone()).filter(|(own, other)| own != other && *own != "+");
            let misspelt = differing.clone().filter(|(own, other)| suggest::nearest(other, [*own]).is_some());
            (differing.count() + own.count().abs_diff(other.count()), Reverse(misspelt.count()))
        };
        let all = self.ingresses.iter().flat_map(|(_, config)| config.subscriptions());
        all.min_by_key(distance).map(|subscription| subscription.pattern.text.as_str())
    }

    fn matching(&self, fields: &RecordFields<'_>) -> impl Iterator<Item = ConnectorIndex> {
        let takes = move |it: &Subscription| it.pattern.captures(fields.topic).is_some();
        let ingresses =
            self.ingresses.iter().filter(move |(_, config)| config.subscriptions().iter().any(takes));
        let births = self.births.iter().filter(|(topic, _)| fields.payload == BIRTH && topic == fields.topic);
        ingresses.map(|(index, _)| *index).chain(births.map(|(_, index)| *index))
    }
}

/// The marker key that the listener stores with its first commit. If it exists, the listener has stored data
/// before, so it need not wait for older boards to be upgraded.
pub(crate) fn mark_key() -> Vec<u8> {
    filter_key(DISPATCHER, "")
}
