//! Routes a request to workers and merges their replies. The host and the simulator share this.

use std::collections::BTreeSet;

use super::objects::ENTITY_SETTINGS_ID;
use super::{AdminReply, AdminRequest, DeadLetterGroup, MIGRATION_ID, StateFilter, TimerEntry};
use crate::value::key_group::{KeyGroup, Placement, WorkerIndex, named};

impl AdminRequest {
    /// Returns the workers that must answer the request: the owner of the id if the request names one, or
    /// else all workers. A page of `StoredStates` goes only to the owner of its cursor.
    pub fn workers(&self, placement: Placement) -> Vec<WorkerIndex> {
        if let Self::StoredStates { after, .. } = self {
            return vec![
                placement.owner(after.as_deref().and_then(group_of_cursor).unwrap_or(KeyGroup::FIRST)),
            ];
        }
        self.key_group().map_or_else(|| placement.workers().collect(), |group| vec![placement.owner(group)])
    }

    /// Builds the request that cancels the timer `key`. `sender` is the address that set it, as one text.
    pub fn timer_cancellation(sender: &str, key: &str) -> Option<Self> {
        let (end, _) = sender.match_indices('/').nth(1)?;
        let function_type = sender[..end].to_owned();
        let id = sender[end + 1..].to_owned();
        Some(Self::TimerCancel { function_type, id, key: key.to_owned() })
    }

    /// The key group that holds the whole answer, if there is one. The listener's data is in the first.
    pub fn key_group(&self) -> Option<KeyGroup> {
        match self {
            Self::RetainedList { .. } | Self::ClientList { .. } => Some(KeyGroup::FIRST),
            _ => self.id().map(KeyGroup::from_id),
        }
    }

    fn id(&self) -> Option<&str> {
        match self {
            Self::StateGet { id, .. }
            | Self::StateSet { id, .. }
            | Self::StateDelete { id, .. }
            | Self::ObjectDelete { id, .. }
            | Self::TimerCancel { id, .. }
            | Self::CorrectionCancel { id, .. }
            | Self::MessageSend { id, .. }
            | Self::Trigger { ingress: id, .. }
            | Self::DeadLetterAdd { egress: id }
            | Self::Why { id: Some(id), .. }
            | Self::StateList { states: StateFilter { id: Some(id), .. }, .. }
            | Self::IdList { ids: StateFilter { id: Some(id), .. }, .. } => Some(id),
            Self::Migrate { .. } | Self::MigrationProgress => Some(MIGRATION_ID),
            Self::EntitySettingsGet | Self::EntitySettingsSet { .. } => Some(ENTITY_SETTINGS_ID),
            Self::UnrelatedNamesGet | Self::UnrelatedNamesSet { .. } => Some(ENTITY_SETTINGS_ID),
            Self::Status
            | Self::StateList { .. }
            | Self::IdList { .. }
            | Self::Why { .. }
            | Self::JournalFlush
            | Self::JournalErase
            | Self::Timers { .. }
            | Self::StoredStates { .. }
            | Self::Objects { .. }
            | Self::RetainedList { .. }
            | Self::ClientList { .. }
            | Self::Binds { .. }
            | Self::RecordSend { .. }
            | Self::DeadLetterList { .. }
            | Self::DeadLetterGroups
            | Self::DeadLetterNewest { .. }
            | Self::DeadLetterCount { .. }
            | Self::DeadLetterRetry { .. }
            | Self::DeadLetterDrop { .. }
            | Self::MessageCount { .. }
            | Self::MessageDrop { .. }
            | Self::ClientQueueCount { .. }
            | Self::ClientQueueDrop { .. }
            | Self::MessageSetAside { .. }
            | Self::AcceptDegraded
            | Self::Snapshot
            | Self::Recover
            | Self::AddBoards
            | Self::RemoveBoards { .. }
            | Self::HandOver { .. } => None,
        }
    }

    /// Merges replies, given in the order of workers: lists are joined and counts added. One worker's error
    /// replaces the merged reply, unless that reply is a count above zero. Statuses are not merged; the first
    /// one is returned.
    pub fn merge(&self, answers: Vec<AdminReply>) -> AdminReply {
        merge(answers, usize::try_from(self.entries_max()).unwrap_or(usize::MAX))
    }

    /// The most entries that the merged reply may have.
    fn entries_max(&self) -> u32 {
        match self {
            Self::StateList { entries_max, .. }
            | Self::IdList { entries_max, .. }
            | Self::Timers { entries_max, .. }
            | Self::DeadLetterList { entries_max, .. } => *entries_max,
            Self::Status
            | Self::Why { .. }
            | Self::JournalFlush
            | Self::JournalErase
            | Self::StateGet { .. }
            | Self::StateSet { .. }
            | Self::StateDelete { .. }
            | Self::Migrate { .. }
            | Self::MigrationProgress
            | Self::StoredStates { .. }
            | Self::Objects { .. }
            | Self::EntitySettingsGet
            | Self::EntitySettingsSet { .. }
            | Self::UnrelatedNamesGet
            | Self::UnrelatedNamesSet { .. }
            | Self::RetainedList { .. }
            | Self::ClientList { .. }
            | Self::ObjectDelete { .. }
            | Self::TimerCancel { .. }
            | Self::CorrectionCancel { .. }
            | Self::Binds { .. }
            | Self::RecordSend { .. }
            | Self::DeadLetterGroups
            | Self::DeadLetterNewest { .. }
            | Self::DeadLetterCount { .. }
            | Self::DeadLetterRetry { .. }
            | Self::DeadLetterDrop { .. }
            | Self::DeadLetterAdd { .. }
            | Self::MessageCount { .. }
            | Self::MessageDrop { .. }
            | Self::ClientQueueCount { .. }
            | Self::ClientQueueDrop { .. }
            | Self::MessageSetAside { .. }
            | Self::MessageSend { .. }
            | Self::Trigger { .. }
            | Self::AcceptDegraded
            | Self::Snapshot
            | Self::Recover
            | Self::AddBoards
            | Self::RemoveBoards { .. }
            | Self::HandOver { .. } => u32::MAX,
        }
    }
}

/// Returns the key group of a paging cursor. A cursor is a key in hexadecimal, and a key begins with its
/// group.
fn group_of_cursor(cursor: &str) -> Option<KeyGroup> {
    KeyGroup::from_number(u16::from_str_radix(cursor.get(..4)?, 16).ok()?)
}

fn merge(answers: Vec<AdminReply>, entries_max: usize) -> AdminReply {
    let mut merged = None;
    let mut error = None;
    let mut lacks = IncompleteReasons::default();
    for answer in answers.into_iter().filter_map(|answer| lacks.take(answer)) {
        merged = match (merged, answer) {
            (merged, AdminReply::Error { text }) => {
                error.get_or_insert(text);
                merged
            }
            (None, answer) => Some(answer),
            (Some(merged), answer) => Some(joined(merged, answer, entries_max)),
        };
    }
    let rest = match (merged, error) {
        (merged @ Some(AdminReply::Done { count: 1.. }), _) | (merged, None) => merged,
        (_, Some(text)) => Some(AdminReply::Error { text }),
    };
    if lacks.groups.is_empty() {
        return rest.unwrap_or_else(|| AdminReply::Error { text: "no worker answered".into() });
    }
    AdminReply::Damaged { groups: lacks.groups.into_iter().collect(), rest: rest.map(Box::new) }
}

/// Records why replies are incomplete: key groups are damaged, or the replies were not committed.
#[derive(Default, Debug)]
pub struct IncompleteReasons {
    groups: BTreeSet<u16>,
    /// Why commits fail, if a reply was sent before its commit.
    pub commit_failure: Option<String>,
}

impl IncompleteReasons {
    /// If the reply reports damaged key groups, records them and returns its part for the other groups, if
    /// any. Any other reply is returned unchanged.
    pub fn take(&mut self, reply: AdminReply) -> Option<AdminReply> {
        let AdminReply::Damaged { groups, rest } = reply else { return Some(reply) };
        self.groups.extend(groups);
        rest.map(|rest| *rest)
    }

    /// Returns the warning that the data of damaged key groups is left out. `None` if no group is damaged.
    pub fn text(&self) -> Option<String> {
        let groups = named(&self.groups.iter().copied().collect::<Vec<_>>());
        let text = format!(
            "storage is damaged: the data in {groups} cannot be read, and is left out; run `fogfun doctor`"
        );
        (!self.groups.is_empty()).then_some(text)
    }

    /// Returns the warning that commits fail, so the data shown may not be committed. `None` if it is
    /// committed.
    pub fn commit_warning(&self) -> Option<String> {
        let why = self.commit_failure.as_ref()?;
        Some(format!("commits are failing ({why}), so this data may not be committed; see `fogfun status`"))
    }
}

fn joined(one: AdminReply, other: AdminReply, entries_max: usize) -> AdminReply {
    match (one, other) {
        (AdminReply::State { entries, next }, AdminReply::State { entries: more, next: then }) => {
            let (entries, next) =
                joined_lists((entries, next), (more, then), entries_max, |entry| &entry.key);
            AdminReply::State { entries, next }
        }
        (AdminReply::Ids { ids, next }, AdminReply::Ids { ids: more, next: then }) => {
            let (ids, next) = joined_lists((ids, next), (more, then), entries_max, |id| &id.key);
            AdminReply::Ids { ids, next }
        }
        (
            AdminReply::DeadLetters { letters, next },
            AdminReply::DeadLetters { letters: more, next: then },
        ) => {
            let (letters, next) =
                joined_lists((letters, next), (more, then), entries_max, |letter| &letter.key);
            AdminReply::DeadLetters { letters, next }
        }
        (
            AdminReply::Timers { now_ms, mut timers, next, is_firing },
            AdminReply::Timers { timers: more, next: then, is_firing: is_other_firing, .. },
        ) => {
            // Merges the timers of two workers. Each list is complete only up to its cursor, so the merged
            // list must end at the earlier cursor.
            timers.extend(more);
            TimerEntry::sort(&mut timers);
            let end = next.into_iter().chain(then).min();
            timers.retain(|timer| end.as_ref().is_none_or(|end| timer.key <= *end));
            let is_cut = timers.len() > entries_max;
            timers.truncate(entries_max);
            let next = if is_cut { timers.last().map(|last| last.key.clone()) } else { end };
            AdminReply::Timers { now_ms, timers, next, is_firing: is_firing || is_other_firing }
        }
        (AdminReply::DeadLetterGroups { mut groups }, AdminReply::DeadLetterGroups { groups: more }) => {
            for group in more {
                match groups.iter_mut().find(|known| known.key == group.key) {
                    Some(known) => known.add(group),
                    None => groups.push(group),
                }
            }
            AdminReply::DeadLetterGroups { groups }
        }
        (AdminReply::Objects { mut answers }, AdminReply::Objects { answers: more }) => {
            answers.extend(more);
            AdminReply::Objects { answers }
        }
        (AdminReply::Done { count }, AdminReply::Done { count: more }) => {
            AdminReply::Done { count: count + more }
        }
        (
            AdminReply::LetterBatch { count, has_more, refusal },
            AdminReply::LetterBatch { count: other_count, has_more: other_has_more, refusal: other_refusal },
        ) => AdminReply::LetterBatch {
            count: count + other_count,
            has_more: has_more || other_has_more,
            refusal: refusal.or(other_refusal),
        },
        // All workers give the same kind of reply to one request, so these arms are only for completeness.
        (one @ (AdminReply::State { .. } | AdminReply::Ids { .. } | AdminReply::DeadLetters { .. }), _) => {
            one
        }
        (one @ (AdminReply::Timers { .. } | AdminReply::DeadLetterGroups { .. }), _) => one,
        (
            one @ (AdminReply::Objects { .. } | AdminReply::Done { .. } | AdminReply::LetterBatch { .. }),
            _,
        ) => one,
        // These replies are not joined, so the first worker's counts.
        (
            one @ (AdminReply::Status(_)
            | AdminReply::Why(_)
            | AdminReply::StoredJson { .. }
            | AdminReply::Retained { .. }
            | AdminReply::Clients { .. }
            | AdminReply::Migration { .. }
            | AdminReply::StoredStates { .. }
            | AdminReply::Damaged { .. }
            | AdminReply::Error { .. }),
            _,
        ) => one,
    }
}

/// Entries, and the key after which the list continues, if it does.
type Page<T> = (Vec<T>, Option<String>);

/// Joins the pages of two workers into one of at most `entries_max` entries. All keys of `other` sort after
/// those of `one`, so `other` is used only if `one` has no further page.
fn joined_lists<T>(one: Page<T>, other: Page<T>, entries_max: usize, key: fn(&T) -> &String) -> Page<T> {
    let (mut entries, next) = one;
    if next.is_some() {
        return (entries, next);
    }
    entries.extend(other.0);
    if entries.len() > entries_max {
        entries.truncate(entries_max);
        let last = entries.last().map(|last| key(last).clone());
        return (entries, last);
    }
    (entries, other.1)
}

impl DeadLetterGroup {
    /// Merges in another summary of the same group of dead letters.
    pub fn add(&mut self, other: Self) {
        self.count += other.count;
        self.first_at_ms = self.first_at_ms.min(other.first_at_ms);
        if self.id != other.id {
            self.id = None;
        }
        if self.topic != other.topic {
            self.topic.clone_from(&self.pattern);
        }
        if self.last_at_ms < other.last_at_ms {
            self.last_at_ms = other.last_at_ms;
            self.value = other.value;
            self.failure = other.failure;
            self.newest_id = other.newest_id;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::{AdminValue, TimerEntry};

    fn done(count: u64) -> AdminReply {
        AdminReply::Done { count }
    }

    fn unknown() -> AdminReply {
        AdminReply::Error { text: "no such letter".into() }
    }

    fn timers(due_ms: &[u64], is_cut: bool) -> AdminReply {
        let entry = |due_ms: &u64| TimerEntry {
            key: format!("{due_ms:04}"),
            due_ms: *due_ms,
            function_type: String::new(),
            id: String::new(),
            caller: String::new(),
            token: None,
            value: AdminValue::default(),
        };
        let timers: Vec<TimerEntry> = due_ms.iter().map(entry).collect();
        let next = if is_cut { timers.last().map(|last| last.key.clone()) } else { None };
        AdminReply::Timers { now_ms: 0, timers, next, is_firing: false }
    }

    #[test]
    fn an_id_is_firing_if_any_worker_says_so() {
        let reply = |is_firing| AdminReply::Timers { now_ms: 0, timers: Vec::new(), next: None, is_firing };
        assert_eq!(merge(vec![reply(true), reply(false)], 9), reply(true));
        assert_eq!(merge(vec![reply(false), reply(true)], 9), reply(true));
        assert_eq!(merge(vec![reply(false), reply(false)], 9), reply(false));
    }

    #[test]
    fn timers_of_all_workers_stand_in_order_of_time() {
        let merged = merge(vec![timers(&[1, 5, 7], true), timers(&[2, 3], false)], 3);
        assert_eq!(merged, timers(&[1, 2, 3], true));
        let merged = merge(vec![timers(&[5], false), timers(&[2], false)], 3);
        assert_eq!(merged, timers(&[2, 5], false));
    }

    #[test]
    fn a_list_goes_on_where_the_first_worker_that_has_more_ended() {
        let page = |keys: &[&str], next: Option<&str>| {
            (keys.iter().map(|key| (*key).to_owned()).collect::<Vec<_>>(), next.map(str::to_owned))
        };
        let join = |one, other, max| joined_lists(one, other, max, |key: &String| key);
        // The second list waits until the first is exhausted.
        assert_eq!(join(page(&["a"], Some("b")), page(&["x"], None), 9), page(&["a"], Some("b")));
        assert_eq!(join(page(&["a"], None), page(&["x", "y"], None), 2), page(&["a", "x"], Some("x")));
        assert_eq!(join(page(&["a"], None), page(&["x"], Some("z")), 2), page(&["a", "x"], Some("z")));
        assert_eq!(join(page(&["a"], None), page(&["x"], None), 2), page(&["a", "x"], None));
    }

    #[test]
    fn a_list_that_lacks_a_part_is_never_merged_into_a_whole_one() {
        assert_eq!(merge(vec![timers(&[1], false), unknown()], 9), unknown());
        let damaged = |groups: &[u16], rest| AdminReply::Damaged {
            groups: groups.to_vec(),
            rest: Some(Box::new(rest)),
        };
        let merged = merge(vec![timers(&[1], false), damaged(&[70], timers(&[2], false))], 9);
        assert_eq!(merged, damaged(&[70], timers(&[1, 2], false)));
    }

    #[test]
    fn one_worker_that_knows_outweighs_those_that_do_not() {
        let merged = merge(vec![unknown(), done(2), done(0)], usize::MAX);
        assert_eq!(merged, done(2));
        assert_eq!(merge(vec![unknown(), done(0)], usize::MAX), unknown());
        assert_eq!(merge(vec![done(0)], usize::MAX), done(0));
    }
}
