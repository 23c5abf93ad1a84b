//! Which entries of an ingress's `topics` have had a topic's retained record, so that each gets it once.
//!
//! A broker sends retained records for a filter, and one filter may serve several entries. So an ingress
//! stores its entries, and compares them with those of module.yaml at each start. An entry has *had* a topic
//! if a stored entry matched that topic, and
//!
//! - is the same entry, or
//! - is gone and shared a target or a method's name with it, as after a rename or a change of its filter.
//!
//! An entry is *due* until the retained records of its filter have been requested for it. MQTT does not mark
//! the last retained record, and some may still come after a restart. So the topics that an entry has had
//! stay as they are until the next request for its filter.
//!
//! The session or the listener stores the entries, requests the records, and passes [`EntryHistory::had_by`]
//! on with each of them.

use minicbor::{Decode, Encode};
use xxhash_rust::xxh3::xxh3_64;

use crate::config::{RetainedPolicy, Subscription, TopicPattern};
use crate::routes;

#[derive(Debug)]
pub(crate) struct EntryHistory {
    entries: Vec<StoredEntry>,
    /// The subscribed filter that serves each of the `entries`.
    filters: Vec<String>,
    /// Each [`StoredEntry::had`] as a parsed pattern, with the [`Subscription::route_hash`] of its entry.
    had: Vec<(u64, TopicPattern)>,
    has_new_entry: bool,
}

/// An entry of an ingress's `topics` (docs/internals/formats/keys.md).
#[derive(Encode, Decode, Clone, PartialEq, Debug)]
#[cbor(map)]
pub(crate) struct StoredEntry {
    #[n(0)]
    topic: String,
    #[n(1)]
    targets: Vec<String>,
    #[n(2)]
    method: Option<String>,
    /// The patterns of the topics that the entry had before the last request for its filter.
    #[cbor(n(3), skip_if = "Vec::is_empty")]
    had: Vec<String>,
    #[cbor(n(4), skip_if = "std::ops::Not::not")]
    is_due: bool,
}

impl EntryHistory {
    /// Compares the ingress's `topics` with its `stored` entries. `held` are the filters to which it has
    /// already subscribed.
    pub(crate) fn recover(topics: &[Subscription], stored: &[StoredEntry], held: &[&str]) -> Self {
        let former = if stored.is_empty() { &presumed_entries(topics, held) } else { stored };
        let current: Vec<_> = topics.iter().map(StoredEntry::new).collect();
        let gone: Vec<_> =
            former.iter().filter(|it| !current.iter().any(|entry| entry.is_same(it))).collect();

        let mut entries = Vec::new();
        let mut has_new_entry = false;
        for (topic, mut entry) in topics.iter().zip(current) {
            if let Some(same) = former.iter().find(|it| it.is_same(&entry)) {
                entries.push(same.clone());
                continue;
            }
            entry.inherit(&gone);
            entry.is_due = takes_retained(topic) && !entry.had.contains(&entry.topic);
            has_new_entry |= entry.is_due;
            entries.push(entry);
        }

        let mut history = Self { entries, filters: serving_filters(topics), had: Vec::new(), has_new_entry };
        history.prepare_requests(topics, held);
        history
    }

    /// A filter that is new or has a due entry brings its retained records again. So this notes that its
    /// other entries have had all their topics.
    fn prepare_requests(&mut self, topics: &[Subscription], held: &[&str]) {
        for (index, topic) in topics.iter().enumerate() {
            let filter = self.filters[index].as_str();
            let is_requested = !held.contains(&filter) || self.is_due(filter);
            let entry = &mut self.entries[index];
            if is_requested && !entry.is_due && takes_retained(topic) {
                entry.had = vec![entry.topic.clone()];
            }

            let patterns = entry.had.iter().flat_map(|text| TopicPattern::parse(text));
            self.had.extend(patterns.map(|pattern| (topic.route_hash(), pattern)));
        }
    }

    /// Makes all entries get all retained records, because the broker has lost the session, and with it the
    /// records that were published in the meantime.
    pub(crate) fn start_over(&mut self, topics: &[Subscription]) {
        *self = Self::recover(topics, &[], &[]);
    }

    /// Whether the filter serves an entry for which its retained records must still be requested.
    pub(crate) fn is_due(&self, filter: &str) -> bool {
        self.entries.iter().zip(&self.filters).any(|(entry, serving)| entry.is_due && serving == filter)
    }

    /// Notes that the filter's retained records are on their way. Returns whether the entries have changed.
    pub(crate) fn on_requested(&mut self, filter: &str) -> bool {
        let was_due = self.is_due(filter);
        for (entry, serving) in self.entries.iter_mut().zip(&self.filters) {
            entry.is_due &= serving != filter;
        }
        was_due
    }

    /// Returns a hash of each entry that must not get this topic's retained record.
    pub(crate) fn had_by(&self, topic: &str) -> Vec<u64> {
        self.had.iter().filter(|(_, pattern)| pattern.matches(topic)).map(|(entry, _)| *entry).collect()
    }

    /// Whether the last requests were the first for all entries.
    pub(crate) fn is_empty(&self) -> bool {
        self.had.is_empty()
    }

    /// Whether an entry has become due with this start.
    pub(crate) fn has_new_entry(&self) -> bool {
        self.has_new_entry
    }

    pub(crate) fn entries(&self) -> &[StoredEntry] {
        &self.entries
    }
}

impl StoredEntry {
    fn new(topic: &Subscription) -> Self {
        Self {
            topic: topic.pattern.text.clone(),
            targets: topic.targets.iter().map(ToString::to_string).collect(),
            method: topic.method.as_deref().map(str::to_owned),
            had: Vec::new(),
            is_due: false,
        }
    }

    fn is_same(&self, other: &Self) -> bool {
        self.topic == other.topic && self.targets == other.targets && self.method == other.method
    }

    /// Takes over the topics of those `gone` entries that this one may continue.
    fn inherit(&mut self, gone: &[&Self]) {
        for former in gone {
            if !self.may_continue(former) {
                continue;
            }
            if former.is_due {
                self.had.extend_from_slice(&former.had);
            } else {
                self.had.push(former.topic.clone());
            }
        }
        self.had.sort();
        self.had.dedup();
    }

    /// Two entries without targets have the same receivers too: the routers of the ingress.
    fn may_continue(&self, former: &Self) -> bool {
        self.targets == former.targets
            || self.targets.iter().any(|target| former.targets.contains(target))
            || self.method.is_some() && self.method == former.method
    }
}

impl Subscription {
    /// Whether this entry gets a retained record that comes with this result of [`EntryHistory::had_by`].
    pub(crate) fn takes_retained_record(&self, had_by: &[u64]) -> bool {
        self.retained == RetainedPolicy::Taken && (had_by.is_empty() || !had_by.contains(&self.route_hash()))
    }

    fn route_hash(&self) -> u64 {
        xxh3_64(self.route_name().as_bytes())
    }
}

/// Returns the entries of an ingress that has stored only its filters, as versions up to 0.1.5 do. Each entry
/// under a held filter has had its topics. If no entry has that filter any more, any of them may have had it.
fn presumed_entries(topics: &[Subscription], held: &[&str]) -> Vec<StoredEntry> {
    let mut entries = Vec::new();
    for filter in held.iter().flat_map(|filter| TopicPattern::parse(filter)) {
        let is_gone = topics.iter().all(|topic| topic.pattern.filter != filter.filter);
        for topic in topics {
            if filter.contains(&topic.pattern) {
                entries.push(StoredEntry::new(topic));
            } else if is_gone && filter.overlaps(&topic.pattern) {
                entries.push(StoredEntry { topic: filter.text.clone(), ..StoredEntry::new(topic) });
            }
        }
    }
    entries
}

/// Returns the filter whose copy of a record goes to each entry: the first that covers it.
fn serving_filters(topics: &[Subscription]) -> Vec<String> {
    let filters = routes::filters(topics);
    let serving = |topic: &Subscription| {
        let widest = filters.iter().find(|filter| filter.pattern.contains(&topic.pattern));
        widest.map_or(&topic.pattern, |filter| filter.pattern).filter.clone()
    };
    topics.iter().map(serving).collect()
}

/// Brokers send no retained records for a shared subscription.
fn takes_retained(topic: &Subscription) -> bool {
    topic.retained == RetainedPolicy::Taken && !topic.pattern.is_shared()
}

#[cfg(test)]
mod tests {
    use fogfun_core::state::value::to_cbor;
    use fogfun_core::value::TypeName;

    use super::*;
    use crate::config::{IdSource, PayloadFormat, Qos};

    fn topic(pattern: &str, target: &str) -> Subscription {
        Subscription {
            pattern: TopicPattern::parse(pattern).unwrap(),
            qos: Qos::ExactlyOnce,
            retained: RetainedPolicy::Taken,
            format: PayloadFormat::Raw,
            value_type: None,
            targets: vec![TypeName::parse(target).unwrap()],
            method: None,
            id: IdSource::None,
            message_id: None,
        }
    }

    /// Returns whether each entry gets a retained record of the topic `name`.
    fn receivers(history: &EntryHistory, topics: &[Subscription], name: &str) -> Vec<bool> {
        let had_by = history.had_by(name);
        topics.iter().map(|it| it.pattern.matches(name) && it.takes_retained_record(&had_by)).collect()
    }

    #[test]
    fn without_stored_entries_those_under_held_filters_are_not_due() {
        let topics = [topic("door/{id}", "t/door"), topic("door/#", "t/log"), topic("new", "t/new")];
        let history = EntryHistory::recover(&topics, &[], &["door/#"]);
        assert!(!history.is_due("door/#"));
        assert!(history.is_due("new"));
    }

    #[test]
    fn without_stored_entries_a_wider_filter_repeats_no_topic_of_a_held_one() {
        let added = [topic("door/{id}", "t/door"), topic("door/#", "t/log")];
        let history = EntryHistory::recover(&added, &[], &["door/+"]);
        assert_eq!(receivers(&history, &added, "door/front"), [false, true]);

        let widened = [topic("door/#", "t/door")];
        let history = EntryHistory::recover(&widened, &[], &["door/+"]);
        assert_eq!(receivers(&history, &widened, "door/front"), [false]);
        assert_eq!(receivers(&history, &widened, "door/side/lock"), [true]);
    }

    #[test]
    fn an_entry_has_these_bytes() {
        let mut entry = StoredEntry {
            topic: "a/#".into(),
            targets: vec!["t/a".into()],
            method: None,
            had: Vec::new(),
            is_due: false,
        };
        assert_eq!(to_cbor(&entry), b"\xA2\x00\x63a/#\x01\x81\x63t/a");
        assert_eq!(minicbor::decode::<StoredEntry>(&to_cbor(&entry)).unwrap(), entry);

        entry.method = Some("m".into());
        entry.had = vec!["a/+".into()];
        entry.is_due = true;
        assert_eq!(to_cbor(&entry), b"\xA5\x00\x63a/#\x01\x81\x63t/a\x02\x61m\x03\x81\x63a/+\x04\xF5");
        assert_eq!(minicbor::decode::<StoredEntry>(&to_cbor(&entry)).unwrap(), entry);
    }
}
