//! What the replies of one function in a program show about its methods, for `status`.
//!
//! These statistics are not stored, and do not change how the worker calls the function.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{MethodStatus, SkippedId, UnusedAttribute};
use fogfun_core::remote::extension::{SkipReason, unused_attributes};
use fogfun_core::remote::method;
use fogfun_core::state::value::Envelope;
use smol_str::SmolStr;

#[derive(Default)]
pub(super) struct MethodStatsTable {
    by_name: BTreeMap<SmolStr, MethodStats>,
    /// For each method and id, the records that were skipped in a row, in the order in which these streaks
    /// began.
    streaks: Vec<SkipStreak>,
    /// Pairs of a state's name and the name of an attribute in it that its Python class no longer declares.
    unused_attributes: BTreeSet<(String, String)>,
}

#[derive(Default)]
struct MethodStats {
    taken_at: Option<Instant>,
    skipped: u64,
    /// When the method skipped its latest records, in milliseconds. It is cleared when the method accepts a
    /// record.
    recent_skips_ms: VecDeque<u64>,
    skip_reason: Option<SmolStr>,
    longest: Option<Duration>,
}

impl MethodStats {
    fn on_taken(&mut self, now: Instant) {
        self.taken_at = Some(now);
        self.recent_skips_ms.clear();
    }

    fn on_skipped(&mut self, now: Instant) {
        if self.recent_skips_ms.len() == MethodStatus::RECENT_RECORDS {
            self.recent_skips_ms.pop_front();
        }
        self.recent_skips_ms.push_back(now.as_millis());
    }
}

/// The records of one id that a method has skipped in a row.
struct SkipStreak {
    method: SmolStr,
    id: SmolStr,
    records: usize,
    latest: SkipReason,
}

/// A skipped record, which is counted once its reply is applied.
#[derive(Debug)]
pub(super) struct SkippedRecord {
    method: SmolStr,
    pub(super) reason: SmolStr,
    /// The record itself, if the node keeps it as a dead letter.
    pub(super) kept: Option<Envelope>,
}

impl MethodStatsTable {
    /// Notes which methods ran for the records among the handled `messages` of `id`. Returns the records that
    /// were skipped.
    pub(super) fn note_records<'a>(
        &mut self,
        now: Instant,
        id: &str,
        messages: impl Iterator<Item = &'a Envelope>,
        skips: &[Option<SkipReason>],
    ) -> Vec<SkippedRecord> {
        let mut skipped = Vec::new();
        for (position, message) in messages.enumerate() {
            let Some(name) = method::find_in_record(message) else { continue };
            match skips.get(position) {
                Some(Some(skip)) => {
                    self.update(name, |method| method.on_skipped(now));
                    self.extend_streak(name, id, skip);
                    let kept = skip.is_kept.then(|| message.clone());
                    skipped.push(SkippedRecord { method: name.into(), reason: skip.reason.clone(), kept });
                }
                _ => {
                    self.update(name, |method| method.on_taken(now));
                    self.streaks.retain(|streak| streak.id != id || streak.method != name);
                }
            }
        }
        skipped
    }

    pub(super) fn count_skipped(&mut self, record: SkippedRecord) {
        self.update(&record.method, |method| {
            method.skipped += 1;
            method.skip_reason = Some(record.reason);
        });
    }

    /// Notes the duration of an answered call. The reply does not say which of its messages was slow.
    pub(super) fn note_duration<'a>(&mut self, messages: impl Iterator<Item = &'a Envelope>, took: Duration) {
        for message in messages {
            let name = method::find_in_message(message).unwrap_or_default();
            self.update(&name, |method| method.longest = method.longest.max(Some(took)));
        }
    }

    pub(super) fn note_unused_attributes(&mut self, reply: &[u8]) {
        for unused in unused_attributes(reply) {
            if self.unused_attributes.len() < UNUSED_ATTRIBUTES_MAX {
                self.unused_attributes.insert(unused);
            }
        }
    }

    /// Counts another record in a row that a method has skipped for an id. If the list is full, a new streak
    /// replaces the shortest one, so that single skips never displace a long streak.
    fn extend_streak(&mut self, method: &str, id: &str, skip: &SkipReason) {
        if let Some(streak) = self.streaks.iter_mut().find(|it| it.id == id && it.method == method) {
            streak.records = streak.records.saturating_add(1);
            streak.latest = skip.clone();
            return;
        }
        if self.streaks.len() == STREAKS_MAX
            && let Some(shortest) = (0..STREAKS_MAX).min_by_key(|at| self.streaks[*at].records)
        {
            self.streaks.remove(shortest);
        }
        self.streaks.push(SkipStreak {
            method: method.into(),
            id: id.into(),
            records: 1,
            latest: skip.clone(),
        });
    }

    fn skipped_ids(&self, method: &str) -> Vec<SkippedId> {
        let is_long = |it: &&SkipStreak| it.records >= SkippedId::RECORDS_MIN && it.method == method;
        let skipped = |it: &SkipStreak| SkippedId {
            id: it.id.to_string(),
            reason: it.latest.reason.to_string(),
            is_kept: it.latest.is_kept,
            records: it.records,
        };
        self.streaks.iter().rev().filter(is_long).map(skipped).collect()
    }

    fn update(&mut self, name: &str, change: impl FnOnce(&mut MethodStats)) {
        if let Some(method) = self.by_name.get_mut(name) {
            change(method);
        } else if self.by_name.len() < METHODS_MAX && name.len() <= NAME_BYTES_MAX {
            change(self.by_name.entry(name.into()).or_default());
        }
    }

    /// Returns the status of each method. `waits` has an item for each id that waits for the program: since
    /// when, and its next message if that is in memory.
    pub(super) fn status<'a>(
        &self,
        function_type: &str,
        waits: impl Iterator<Item = (Instant, Option<&'a Envelope>)>,
    ) -> impl Iterator<Item = MethodStatus> {
        let named = |name: &str| MethodStatus {
            function_type: function_type.to_owned(),
            name: name.to_owned(),
            ..MethodStatus::default()
        };
        let mut all = BTreeMap::new();
        for (name, method) in &self.by_name {
            let status = MethodStatus {
                has_taken_record: method.taken_at.is_some(),
                taken_at_ms: method.taken_at.map(|at| at.as_millis()),
                skipped: method.skipped,
                recent_skips_ms: method.recent_skips_ms.iter().copied().collect(),
                skip_reason: method.skip_reason.as_ref().map(SmolStr::to_string),
                skipped_ids: self.skipped_ids(name),
                longest_ms: method.longest.map(|longest| longest.as_millis()),
                ..named(name)
            };
            all.insert(name.clone(), status);
        }
        for (since, message) in waits {
            let name = message.and_then(method::find_in_message);
            let name = name.filter(|name| name.len() <= NAME_BYTES_MAX && all.len() <= METHODS_MAX);
            let status = all.entry(name.unwrap_or_default()).or_insert_with_key(|name| named(name));
            status.waiting += 1;
            status.waiting_since_ms.push(since.as_millis());
            status.waiting_since_ms.sort_unstable();
            status.waiting_since_ms.truncate(2);
        }
        all.into_values()
    }

    pub(super) fn unused_attributes(&self, function_type: &str) -> impl Iterator<Item = UnusedAttribute> {
        self.unused_attributes.iter().cloned().map(|(state, attribute)| UnusedAttribute {
            function_type: function_type.to_owned(),
            state,
            attribute,
        })
    }
}

/// The methods of one function that a worker watches. Chosen: far more than a class has, and 0.8 MB at most.
const METHODS_MAX: usize = 256;
/// The most streaks of skipped records that are tracked. Chosen: more than the number of devices in a home
/// that omit a key, and 0.7 MB at most. Each record searches the list.
const STREAKS_MAX: usize = 256;
/// The longest method name that is tracked. The name may be a topic, which in Kafka has up to 249 bytes.
const NAME_BYTES_MAX: usize = 255;
/// The most stored attributes that `status` tracks as no longer declared by their Python class. Chosen: more
/// than it can show. The program's log names all of them.
const UNUSED_ATTRIBUTES_MAX: usize = 16;
