//! Lists, finds and groups a worker's dead letters.
//!
//! A retry would do harm with some kinds, so only a narrow filter selects them. Their own key always does.
//!
//! | kind | is listed | is counted, retried and dropped |
//! |---|---|---|
//! | `skipped`, `ended-timer` | by a reason | by a reason |
//! | `reused` | always | by its kind as the reason, or by its group |
//! | `reused-quiet` | by its kind as the reason | by its kind as the reason, but never retried that way |

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use fogfun_core::admin::failure::site_of_text;
use fogfun_core::admin::{
    AdminReply, AdminValue, DeadLetterEntry, DeadLetterFilter, DeadLetterGroup, DeadLetterKind,
};
use fogfun_core::limits::ID_BYTES_MAX;
use fogfun_core::state::base::{BaseError, BaseRead, EntryVisitor};
use fogfun_core::state::key::{Key, KeyKind, group_of, id_prefix, kind_prefix};
use fogfun_core::state::value::{DeadLetter, decode_dead_letter};
use fogfun_core::value::Address;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::wiring::Wiring;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::decode_hex;
use super::show::short;
use crate::CONNECTOR_TYPE;
use crate::damage::unless_damaged;
use crate::dead_letters::DeadLetters;
use crate::storage::Storage;
use crate::task_error::TaskError;

/// A view for listing and grouping the stored dead letters. `application` supplies the topic patterns by
/// which they are grouped.
pub(super) struct DeadLetterView<'a, B> {
    pub(super) storage: &'a Storage<B>,
    pub(super) application: &'a dyn Wiring,
}

impl<B: BaseRead> DeadLetterView<'_, B> {
    pub(super) fn list(
        &self,
        letters: &DeadLetterFilter,
        after: &[u8],
        entries_max: usize,
    ) -> Result<AdminReply, TaskError> {
        let mut found = Vec::<DeadLetterEntry>::new();
        let mut is_cut = false;
        let wanted = ParsedLetterFilter::parse(letters)?;
        self.scan(&wanted, after, &mut |key, value| {
            let Some((address, dead)) = wanted.select(self.application, key, value, SelectionPurpose::Show)
            else {
                return ControlFlow::Continue(());
            };
            is_cut = found.len() >= entries_max;
            if is_cut {
                return ControlFlow::Break(());
            }
            found.push(shown(key, address, dead));
            ControlFlow::Continue(())
        })?;
        let next = if is_cut { found.last().map(|last| last.key.clone()) } else { None };
        Ok(AdminReply::DeadLetters { letters: found, next })
    }

    /// Reads up to `count_max` dead letters after `after` in key order, and returns those that match.
    pub(super) fn find(
        &self,
        letters: &DeadLetterFilter,
        after: &[u8],
        count_max: usize,
    ) -> Result<LetterPage, TaskError> {
        let wanted = ParsedLetterFilter::parse(letters)?;
        let mut page = LetterPage::default();
        let mut read = 0;
        self.scan(&wanted, after, &mut |key, value| {
            if wanted.select(self.application, key, value, SelectionPurpose::Change).is_some() {
                page.keys.push(key.to_vec());
            }
            read += 1;
            if read < count_max {
                return ControlFlow::Continue(());
            }
            page.next = Some(key.to_vec());
            ControlFlow::Break(())
        })?;
        Ok(page)
    }

    /// Groups the newest dead letters of each function, ingress and egress by their cause.
    pub(super) fn group(&self, dead_letters: &DeadLetters) -> Result<AdminReply, TaskError> {
        let mut keys = dead_letters.newest_keys(GROUPED_MAX, self.storage);
        keys.sort_unstable();

        let mut groups = BTreeMap::<u64, DeadLetterGroup>::new();
        for key in keys {
            let Some(Key::DeadLetter { id, function_type, .. }) = Key::decode(&key) else { continue };
            let Some(dead) = unless_damaged(self.read(&key))?.flatten() else { continue };
            let number = cause_of(self.application, function_type, id, &dead);
            let topic = dead.letter.topic();
            let letter = DeadLetterGroup {
                key: format!("{number:016x}"),
                function_type: function_type.to_owned(),
                id: Some(id.to_owned()),
                topic: topic.map(str::to_owned),
                pattern: pattern_of(self.application, &dead),
                value: short(&dead.letter.value),
                failure: dead.reason,
                newest_id: id.to_owned(),
                kind: dead.kind.into(),
                count: 1,
                first_at_ms: dead.at_ms,
                last_at_ms: dead.at_ms,
            };
            match groups.get_mut(&number) {
                Some(group) => group.add(letter),
                None => drop(groups.insert(number, letter)),
            }
        }
        Ok(AdminReply::DeadLetterGroups { groups: groups.into_values().collect() })
    }

    /// Lists the newest letters of one of the groups that [`Self::group`] returns.
    pub(super) fn newest(
        &self,
        dead_letters: &DeadLetters,
        group: &str,
        entries_max: usize,
    ) -> Result<AdminReply, TaskError> {
        let cause = parse_cause(group)?;
        let mut letters = Vec::<DeadLetterEntry>::new();
        for key in dead_letters.newest_keys(GROUPED_MAX, self.storage) {
            let Some(Key::DeadLetter { id, function_type, .. }) = Key::decode(&key) else { continue };
            let Some(dead) = unless_damaged(self.read(&key))?.flatten() else { continue };
            if cause_of(self.application, function_type, id, &dead) != cause {
                continue;
            }

            let letter = shown(&key, [function_type, id], dead);
            let position = letters.partition_point(|listed| listed.recency() > letter.recency());
            letters.insert(position, letter);
            letters.truncate(entries_max);
        }

        letters.sort_by(|one, other| one.key.cmp(&other.key));
        Ok(AdminReply::DeadLetters { letters, next: None })
    }

    /// Visits, in key order, this worker's dead letters after `after` whose keys may match.
    fn scan(
        &self,
        wanted: &ParsedLetterFilter<'_>,
        after: &[u8],
        visit: &mut EntryVisitor<'_>,
    ) -> Result<(), TaskError> {
        let mut flow = ControlFlow::Continue(());
        for group in self.storage.groups(after).filter(|group| wanted.group.is_none_or(|only| only == *group))
        {
            let scanned = self.storage.scan(&wanted.prefix(group), after, &mut |key, value| {
                flow = visit(key, value);
                flow
            });
            unless_damaged(scanned)?;
            if flow.is_break() {
                break;
            }
        }
        Ok(())
    }

    pub(super) fn read(&self, key: &[u8]) -> Result<Option<DeadLetter>, BaseError> {
        let value = self.storage.read(key)?;
        Ok(value.and_then(|value| decode_dead_letter(&value)))
    }
}

#[derive(Default)]
pub(super) struct LetterPage {
    pub(super) keys: Vec<Vec<u8>>,
    /// The key after which the next page begins; `None` after the last page.
    pub(super) next: Option<Vec<u8>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SelectionPurpose {
    Show,
    /// A retry or a drop, or the count that precedes either.
    Change,
}

/// A parsed filter for dead letters. `None` matches everything.
struct ParsedLetterFilter<'a> {
    key: Option<Vec<u8>>,
    group: Option<KeyGroup>,
    function_type: Option<&'a str>,
    id: Option<&'a str>,
    reason: Option<&'a str>,
    /// The hash that [`cause_of`] returns.
    letter_group: Option<u64>,
}

impl<'a> ParsedLetterFilter<'a> {
    fn parse(letters: &'a DeadLetterFilter) -> Result<Self, TaskError> {
        let DeadLetterFilter { key, function_type, id, reason, group: letter_group, command: _ } = letters;
        let mut function_type = function_type.as_deref();
        let mut id = id.as_deref();
        let mut exact = None;
        match key.as_deref().map(|key| (key, decode_hex(key))) {
            None => {}
            Some((_, Ok(key))) => exact = Some(key),
            Some((address, Err(_))) => {
                let parts = Address::split(address).ok_or_else(|| {
                    TaskError::Refused(format!(
                        "`{address}` is neither a dead letter's key nor an address `namespace/name/id`"
                    ))
                })?;
                function_type = Some(parts.0);
                id = Some(parts.1);
            }
        }
        let group = exact.as_deref().and_then(group_of).or_else(|| id.map(KeyGroup::from_id));
        let letter_group = letter_group.as_deref().map(parse_cause).transpose()?;
        Ok(Self { key: exact, group, function_type, id, reason: reason.as_deref(), letter_group })
    }

    /// The longest prefix of the matching keys in a key group.
    fn prefix(&self, group: KeyGroup) -> Vec<u8> {
        let of_kind = kind_prefix(group, KeyKind::DeadLetter);
        match (&self.key, self.id) {
            (Some(key), _) if key.starts_with(&of_kind) => key.clone(),
            (None, Some(id)) if id.len() <= ID_BYTES_MAX => id_prefix(KeyKind::DeadLetter, id, None),
            _ => of_kind.to_vec(),
        }
    }

    /// Decodes a stored dead letter if it matches, and returns it with its function type and id.
    fn select<'k>(
        &self,
        application: &dyn Wiring,
        key: &'k [u8],
        value: &[u8],
        purpose: SelectionPurpose,
    ) -> Option<([&'k str; 2], DeadLetter)> {
        let Key::DeadLetter { id, function_type, .. } = Key::decode(key)? else { return None };
        if !self.has_key(key, function_type, id) {
            return None;
        }
        let dead = decode_dead_letter(value)?;
        let is_selected = self.is_narrow_enough(&dead.kind, purpose)
            && self.has_cause(application, function_type, id, &dead);
        is_selected.then_some(([function_type, id], dead))
    }

    fn has_key(&self, bytes: &[u8], function_type: &str, id: &str) -> bool {
        self.key.as_deref().is_none_or(|wanted| wanted == bytes)
            && self.function_type.is_none_or(|wanted| wanted == function_type)
            && self.id.is_none_or(|wanted| wanted == id)
    }

    /// Whether the filter may select a dead letter of this kind: see the module's table.
    fn is_narrow_enough(&self, kind: &str, purpose: SelectionPurpose) -> bool {
        if self.key.is_some() {
            return true;
        }
        let is_named = self.reason == Some(kind);
        // The reason of an ordinary dead letter may contain the word "skipped" too.
        if self.reason.is_some_and(DeadLetterKind::is_quiet) {
            return is_named;
        }
        match (DeadLetterKind::from_keyword(kind), purpose) {
            (Some(DeadLetterKind::Reused), SelectionPurpose::Change) => {
                is_named || self.letter_group.is_some()
            }
            (Some(DeadLetterKind::ReusedQuiet), _) => is_named,
            _ => self.reason.is_some() || !DeadLetterKind::is_quiet(kind),
        }
    }

    fn has_cause(&self, application: &dyn Wiring, function_type: &str, id: &str, dead: &DeadLetter) -> bool {
        self.reason.is_none_or(|wanted| dead.kind == wanted || dead.reason.to_string().contains(wanted))
            && self.letter_group.is_none_or(|wanted| wanted == cause_of(application, function_type, id, dead))
    }
}

fn shown(key: &[u8], [function_type, id]: [&str; 2], dead: DeadLetter) -> DeadLetterEntry {
    let argument = &dead.letter.value;
    DeadLetterEntry {
        key: hex::encode(key),
        function_type: function_type.to_owned(),
        id: id.to_owned(),
        caller: dead.letter.caller.as_ref().map(ToString::to_string),
        topic: dead.letter.topic().map(str::to_owned),
        reason: dead.reason.to_string(),
        kind: dead.kind.into(),
        attempts: dead.attempts,
        at_ms: dead.at_ms,
        value: AdminValue::new(&argument.typename, argument.bytes()),
    }
}

/// Hashes the cause of a dead letter: the site of its failure, its topic pattern, and its function type,
/// ingress or egress.
fn cause_of(application: &dyn Wiring, function_type: &str, id: &str, dead: &DeadLetter) -> u64 {
    let connector = if function_type == CONNECTOR_TYPE.as_str() { id } else { "" };
    let pattern = pattern_of(application, dead);
    let topic = pattern.as_deref().or(dead.letter.topic()).unwrap_or_default();
    let site = match dead.reason.site {
        None if id.len() >= ID_IN_TEXT_BYTES_MIN => site_of_text(&dead.reason.cause.replace(id, "")),
        _ => dead.reason.site(),
    };
    [function_type, connector, topic].iter().fold(site, |hash, part| xxh3_64_with_seed(part.as_bytes(), hash))
}

/// Reads the key of a [`DeadLetterGroup`], which is the hash of its cause.
fn parse_cause(text: &str) -> Result<u64, TaskError> {
    u64::from_str_radix(text, 16).map_err(|_| TaskError::Refused(format!("`{text}` is not a group")))
}

/// The topic pattern of module.yaml that matches a dead letter's topic.
fn pattern_of(application: &dyn Wiring, dead: &DeadLetter) -> Option<String> {
    let topic = dead.letter.topic()?;
    application.connectors().iter().find_map(|config| config.pattern_of(topic)).map(str::to_owned)
}

/// The newest letters of each group in storage that are grouped by their cause. That suffices to show the
/// causes, and takes the same short time however many letters there are.
const GROUPED_MAX: usize = 1_000;
/// A shorter id is not stripped from a dead letter's reason, because it could be part of a word by chance.
const ID_IN_TEXT_BYTES_MIN: usize = 3;
