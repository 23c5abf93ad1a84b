//! Delivers the retained values to the filters of ingresses, as a broker would after a SUBSCRIBE.
//!
//! A filter gets them if it is new, or serves a new entry of its ingress. The [`EntryHistory`] keeps each
//! value from the entries that have had it. A key of kind Filter stores how far the filter has read, so each
//! value is delivered only once. The listener accepts no record until that is done.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::sync::Arc;

use fogfun_core::connector::io::ConnectorIndex;
use fogfun_core::state::key::KeyKind;
use fogfun_core::state::value::to_cbor;

use crate::config::{RetainedPolicy, SessionConfig};
use crate::entry_history::EntryHistory;
use crate::listener::context::ListenerContext;
use crate::listener::records::record::ForwardReason;
use crate::listener::retained;
use crate::listener::storage_format::{DISPATCHER, StoredFilter, filter_key, roster_prefix, session_prefix};
use crate::routes;

#[derive(Default)]
pub(super) struct RetainedForIngresses {
    readings: Vec<IngressRetainedCursor>,
}

/// A topic filter of an ingress, and how far the matching retained values have been delivered to it.
struct IngressRetainedCursor {
    ingress: ConnectorIndex,
    history: Rc<EntryHistory>,
    key: Vec<u8>,
    filter: String,
    identifier: Option<u32>,
    after: Vec<u8>,
}

/// The values of the ingresses' keys of kind Filter.
type StoredKeys = BTreeMap<Vec<u8>, Vec<u8>>;

impl RetainedForIngresses {
    /// Compares the ingresses with their stored filters and entries: notes which filters still need retained
    /// values, and deletes those that the module no longer has. It requests a commit only if the entries of
    /// an ingress have changed, so an idle node writes nothing.
    pub(super) fn recover(
        ingresses: &[(ConnectorIndex, Arc<SessionConfig>)],
        context: &mut ListenerContext<'_>,
    ) -> Option<Self> {
        let mut stored = StoredKeys::new();
        let roster = roster_prefix();
        context.scan(&session_prefix(KeyKind::Filter, DISPATCHER), &[], &mut |key, value| {
            if !key.starts_with(&roster) {
                stored.insert(key.to_vec(), value.to_vec());
            }
            ControlFlow::Continue(())
        })?;

        let mut all = Self::default();
        for (ingress, config) in ingresses {
            all.recover_ingress(*ingress, config, &mut stored, context);
        }

        for key in stored.into_keys() {
            context.worker.keys().write(key, None);
        }
        Some(all)
    }

    /// Removes from `stored` the keys that the ingress still needs.
    fn recover_ingress(
        &mut self,
        ingress: ConnectorIndex,
        config: &SessionConfig,
        stored: &mut StoredKeys,
        context: &mut ListenerContext<'_>,
    ) {
        let key_of = |filter: &str| filter_key(DISPATCHER, &format!("{}\0{filter}", config.name));
        let former = stored.remove(&key_of("")).and_then(|value| decode(&value).entries).unwrap_or_default();
        let filters = stored.iter().map(|(key, value)| (key, decode(value).filter));
        let held: Vec<_> =
            filters.filter(|(key, filter)| **key == key_of(filter)).map(|(_, it)| it).collect();
        let mut history = EntryHistory::recover(config.subscriptions(), &former, &held);
        let has_run = !former.is_empty() || !held.is_empty();

        let mut unread = Vec::new();
        for widest in routes::filters(config.subscriptions()) {
            let filter = widest.pattern.filter.as_str();
            let is_due = history.on_requested(filter);
            if widest.retained == RetainedPolicy::Ignored {
                continue;
            }
            match stored.remove(&key_of(filter)) {
                Some(value) if !is_due => {
                    unread.extend(decode(&value).retained_after.map(|after| (widest, after.to_vec())));
                }
                // The cursor is written with the entries, because those no longer say that the filter is due.
                _ => {
                    write_cursor(key_of(filter), filter, Some(&[]), context);
                    unread.push((widest, Vec::new()));
                }
            }
        }

        if history.entries() != former {
            let value = StoredFilter { entries: Some(history.entries().to_vec()), ..StoredFilter::default() };
            context.worker.keys().write(key_of(""), Some(to_cbor(&value)));
            // The next edit must be compared with this one, even if no record comes in between.
            if has_run {
                context.worker.commit();
            }
        }

        let history = Rc::new(history);
        for (widest, after) in unread {
            self.readings.push(IngressRetainedCursor {
                ingress,
                history: Rc::clone(&history),
                key: key_of(&widest.pattern.filter),
                filter: widest.pattern.filter.clone(),
                identifier: widest.identifier,
                after,
            });
        }
    }

    /// Delivers the next values, unless the worker of an ingress is among the `closed` ones, which accept no
    /// records. Returns whether all have been delivered.
    pub(super) fn deliver(&mut self, closed: &[ConnectorIndex], context: &mut ListenerContext<'_>) -> bool {
        while let Some(reading) = self.readings.last_mut() {
            let is_open = closed.is_empty() && context.worker.is_intake_open();
            let page = retained::read_page(&reading.filter, &reading.after, context);
            let Some(page) = page.filter(|page| is_open || page.records.is_empty()) else { return false };

            for value in page.records {
                let had_by = reading.history.had_by(value.record().fields().topic);
                let record = value.record().for_subscription(reading.identifier, &had_by);
                context.worker.post(reading.ingress, record.into_message(ForwardReason::Retained));
            }

            write_cursor(reading.key.clone(), &reading.filter, page.after.as_deref(), context);
            if let Some(after) = page.after {
                reading.after = after;
                context.resume_soon();
                return false;
            }
            self.readings.pop();
        }
        true
    }
}

fn decode(value: &[u8]) -> StoredFilter<'_> {
    minicbor::decode(value).unwrap_or_default()
}

fn write_cursor(key: Vec<u8>, filter: &str, after: Option<&[u8]>, context: &mut ListenerContext<'_>) {
    let value = StoredFilter { filter, retained_after: after.map(Into::into), ..StoredFilter::default() };
    context.worker.keys().write(key, Some(to_cbor(&value)));
}
