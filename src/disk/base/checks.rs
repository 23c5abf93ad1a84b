//! Decides which parts of the LMDB base are safe to read and write. All threads share the findings.
//!
//! ```text
//!            a read checks it                any check or read fails
//! unchecked ─────────────────▶ trusted ─────────────────────────────▶ damaged, until the base is repaired
//!     ▲──── time, or a takeover ───┘
//! ```
//! A check walks a key group's [pages](super::pages), verifies each entry's checksum, and compares the
//! group's sum ([`audit`](fogfun_store::audit)).
//!
//! Invariants:
//! - A reader uses LMDB only in a trusted group. Only a reader's own check makes a group trusted.
//! - The first write waits for a *survey*: every group has been checked, and the free list names no page that
//!   is in use.
//!
//! Damage that occurs between two checks of a key group may reach functions. The check that finds it cannot
//! tell whether it occurred before or after a read. So the node logs a warning, and raises no lasting alarm.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use fogfun_core::admin::AlarmKind;
use fogfun_core::limits::KEY_GROUPS;
use fogfun_core::state::base::BaseError;
use fogfun_core::state::base::{EntryVisitor, bounds_of};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_process::clock::{utc, wall_ms};
use fogfun_store::audit::{CheckError, ChecksumTally, KnownDamage};
use heed::{RoTxn, WithoutTls};

use super::guard::LmdbGuard;
use super::pages::{KeyRange, PageSource, RootPages};
use super::{SharedDatabase, check_error, stored_sums};

pub(super) struct DatabaseCheckState {
    opened: Instant,
    groups: [KeyGroupCheckState; KEY_GROUPS as usize],
    damage: Mutex<KnownDamage>,
    survey: Mutex<PageCheckState>,
    /// The B-tree root pages of the transaction that was last checked, cached for the next check.
    roots: Mutex<Option<RootPages>>,
    /// A callback that runs whenever new damage is found.
    pub(super) on_damage: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

#[derive(Default)]
struct KeyGroupCheckState {
    /// Until this time the key group may be read without a new damage check, in milliseconds since the
    /// database was opened.
    trusted_until_ms: AtomicU64,
    /// When the last successful check by a reader began: if damage is found, reads since then are in doubt.
    /// Cleared when a check succeeds after `trusted_until_ms`.
    read_since: Mutex<Option<Duration>>,
    is_damaged: AtomicBool,
    peeks: AtomicU32,
}

enum PageCheckState {
    /// The checks before the first write are not finished. `used` flags each page that a checked key group
    /// uses.
    UnderWay {
        unchecked: Vec<KeyGroup>,
        used: Vec<bool>,
    },
    Done,
    /// LMDB's list of free pages is wrong, so a write could overwrite data.
    Failed(Arc<CheckError>),
}

impl DatabaseCheckState {
    pub(super) fn new() -> Self {
        Self {
            opened: Instant::now(),
            groups: std::array::from_fn(|_| KeyGroupCheckState::default()),
            damage: Mutex::default(),
            survey: Mutex::new(PageCheckState::UnderWay {
                unchecked: KeyGroup::all().collect(),
                used: Vec::new(),
            }),
            roots: Mutex::default(),
            on_damage: OnceLock::new(),
        }
    }

    pub(super) fn damage(&self) -> MutexGuard<'_, KnownDamage> {
        locked(&self.damage)
    }

    pub(super) fn is_damaged(&self, group: KeyGroup) -> bool {
        self.groups[group.index()].is_damaged.load(Ordering::SeqCst)
    }

    /// Records damage in a key group, and returns the error with which reads from that group fail.
    pub(super) fn note(&self, group: KeyGroup, why: String) -> BaseError {
        let error = self.damage().note(group, why);
        if !self.groups[group.index()].is_damaged.swap(true, Ordering::SeqCst) {
            if let Some(doubt) = self.doubt(group, self.opened.elapsed(), wall_ms()) {
                log::warn!("{doubt}");
            }
            if let Some(report) = self.on_damage.get() {
                report();
            }
        }
        error
    }

    /// The warning that functions may have run with bad state, for damage that is found `now`. `None` unless
    /// the key group has been read since its last good check.
    pub(super) fn doubt(&self, group: KeyGroup, now: Duration, wall_ms: u64) -> Option<String> {
        let ago = now.saturating_sub((*locked(&self.groups[group.index()].read_since))?);
        Some(format!(
            "{}: key group {} was read before its damage was found: since {} ({} s ago), functions may \
             have run with missing or outdated state for its ids, and a repair cannot undo that",
            AlarmKind::StateDoubtful,
            group.number(),
            utc(wall_ms.saturating_sub(milliseconds(ago))),
            ago.as_secs()
        ))
    }

    /// Records damage that cannot be attributed to a group.
    pub(super) fn note_structure(&self, why: String) {
        self.damage().note_structure(why);
        if let Some(report) = self.on_damage.get() {
            report();
        }
    }

    /// Discards the results of earlier damage checks, so that the next read of each key group checks it
    /// again.
    pub(super) fn distrust(&self) {
        for group in &self.groups {
            group.trusted_until_ms.store(0, Ordering::SeqCst);
            group.peeks.store(0, Ordering::SeqCst);
        }
    }

    /// Counts a peek, a read that walks only the pages that it needs, without LMDB and without checking the
    /// whole key group. Returns false once that check is cheaper than further peeks.
    pub(super) fn may_peek(&self, group: KeyGroup) -> bool {
        self.groups[group.index()].peeks.fetch_add(1, Ordering::SeqCst) < PEEKS_MAX
    }

    /// Whether all key groups and the free list have been checked and no damage is known, so that LMDB may
    /// safely read and change every page of `values`.
    pub(super) fn is_all_sound(&self) -> bool {
        matches!(*locked(&self.survey), PageCheckState::Done) && self.damage().is_empty()
    }

    /// Fails if the group is known to be damaged.
    pub(super) fn refuse_damaged(&self, group: KeyGroup) -> Result<(), BaseError> {
        if self.is_damaged(group) { self.damage().check(group) } else { Ok(()) }
    }
}

impl std::fmt::Debug for DatabaseCheckState {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.damage().fmt(formatter)
    }
}

impl SharedDatabase {
    /// Checks a key group for damage before a read, unless a recent check is still valid. Fails if the group
    /// is damaged.
    pub(super) fn trust(&self, group: KeyGroup) -> Result<(), BaseError> {
        self.trust_by(group, || self.checks.opened.elapsed())
    }

    /// Like `trust`, with a `clock` that returns the time since the database was opened.
    pub(super) fn trust_by(
        &self,
        group: KeyGroup,
        mut clock: impl FnMut() -> Duration,
    ) -> Result<(), BaseError> {
        self.checks.refuse_damaged(group)?;
        let KeyGroupCheckState { trusted_until_ms, read_since, .. } = &self.checks.groups[group.index()];
        let begun = clock();
        if milliseconds(begun) < trusted_until_ms.load(Ordering::SeqCst) {
            return Ok(());
        }
        self.check(group, PageSource::Cache);
        let ended = clock();
        let trusted = (ended - begun).saturating_mul(TRUST_PER_CHECK).clamp(TRUST_MIN, TRUST_MAX);
        trusted_until_ms.store(milliseconds(ended.saturating_add(trusted)), Ordering::SeqCst);
        self.checks.refuse_damaged(group).map(|()| *locked(read_since) = Some(begun))
    }

    /// Reads a whole key group to check it for damage, and records any that it finds. Returns the size of its
    /// entries in bytes.
    pub(super) fn check(&self, group: KeyGroup, source: PageSource) -> usize {
        let mut tally = ChecksumTally::default();
        let KeyGroupCheckState { trusted_until_ms, read_since, .. } = &self.checks.groups[group.index()];
        let begun_ms = milliseconds(self.checks.opened.elapsed());
        let used = self.add_up_group(group, source, &mut tally).unwrap_or_else(|error| {
            self.checks.note(group, error.to_string());
            Vec::new()
        });
        let is_confirmed = |_: &mut Duration| {
            trusted_until_ms.load(Ordering::SeqCst) <= begun_ms && !self.checks.is_damaged(group)
        };
        locked(read_since).take_if(is_confirmed);
        if let PageCheckState::UnderWay { unchecked, used: all } = &mut *locked(&self.checks.survey) {
            unchecked.retain(|other| *other != group);
            for page in used {
                position(all, page);
            }
        }
        tally.bytes()
    }

    /// Adds a key group's entries to `tally`, and fails if a checksum or the group's stored sum is wrong.
    /// Returns the numbers of the pages that were read.
    fn add_up_group(
        &self,
        group: KeyGroup,
        source: PageSource,
        tally: &mut ChecksumTally,
    ) -> Result<Vec<usize>, CheckError> {
        let _guard = LmdbGuard::enter();
        let (transaction, roots) = self.rooted()?;
        let (from, until) = bounds_of(group);
        let keys = KeyRange { from: &from, until: until.as_deref() };
        let mut walk = self.pages.walk(source, &roots);
        let mut take = |key: &[u8], sealed: &[u8]| {
            tally.take(key, sealed);
            ControlFlow::Continue(())
        };
        self.with_diverted(
            &transaction,
            keys,
            &mut |visit| walk.entries(roots.values, keys, visit),
            &mut take,
        )?;
        let sums = stored_sums(self, &transaction).map_err(|_| CheckError::DamagedSums)?;
        tally.compare(sums.map(|sums| sums.get(group)))?;
        Ok(walk.used)
    }

    /// Visits the entries in `keys`, checksums included, by parsing the pages without LMDB. That is slower,
    /// but safe even in an unchecked or damaged key group.
    pub(super) fn walk_entries(
        &self,
        keys: KeyRange<'_>,
        visit: &mut EntryVisitor<'_>,
    ) -> Result<(), CheckError> {
        let _guard = LmdbGuard::enter();
        let (transaction, roots) = self.rooted()?;
        let mut walk = self.pages.walk(PageSource::Cache, &roots);
        self.with_diverted(&transaction, keys, &mut |visit| walk.entries(roots.values, keys, visit), visit)
    }

    /// Like [`walk_entries`](Self::walk_entries), but ignores damage in the `values` tree, so that the
    /// changes stored beside that tree are still visited.
    pub(super) fn walk_readable(
        &self,
        keys: KeyRange<'_>,
        visit: &mut EntryVisitor<'_>,
    ) -> Result<(), CheckError> {
        let _guard = LmdbGuard::enter();
        let (transaction, roots) = self.rooted()?;
        let mut walk = self.pages.walk(PageSource::Cache, &roots);
        let mut of_tree = |visit: &mut EntryVisitor<'_>| walk.entries(roots.values, keys, visit).or(Ok(()));
        self.with_diverted(&transaction, keys, &mut of_tree, visit)
    }

    /// Continues the checks that precede the first write (all key groups, then the free list) for about
    /// `bytes_max` bytes, and returns whether they are done. Fails if a write could destroy data.
    pub(super) fn survey(&self, bytes_max: usize) -> Result<bool, Arc<CheckError>> {
        let mut bytes = 0;
        loop {
            let mut survey = locked(&self.checks.survey);
            match &mut *survey {
                PageCheckState::Done => return Ok(true),
                PageCheckState::Failed(error) => return Err(Arc::clone(error)),
                PageCheckState::UnderWay { .. } if bytes >= bytes_max => return Ok(false),
                PageCheckState::UnderWay { unchecked, used } => match unchecked.last().copied() {
                    Some(group) => {
                        drop(survey);
                        bytes += self.check(group, PageSource::Cache);
                    }
                    None => *survey = self.finish_survey(used),
                },
            }
        }
    }

    fn finish_survey(&self, used: &mut Vec<bool>) -> PageCheckState {
        let Err(cause) = self.check_free_list(used) else { return PageCheckState::Done };
        let error = CheckError::FreeList(Box::new(cause));
        self.checks.note_structure(error.to_string());
        PageCheckState::Failed(Arc::new(error))
    }

    fn check_free_list(&self, used: &mut Vec<bool>) -> Result<(), CheckError> {
        let (_transaction, roots) = self.rooted()?;
        let mut walk = self.pages.walk(PageSource::Cache, &roots);
        for root in [roots.main, roots.meta] {
            walk.entries(root, KeyRange::default(), &mut |_, _| ControlFlow::Continue(()))?;
        }
        let free = walk.free_pages(&roots)?;
        for page in walk.used {
            position(used, page);
        }
        let taken = free.into_iter().find(|page| position(used, *page));
        taken.map_or(Ok(()), |page| Err(CheckError::PageInUse(page)))
    }

    /// Begins a read transaction, which keeps LMDB from reusing its pages, and finds the root pages of its
    /// B-trees.
    ///
    /// LMDB first reads the id of the last commit, and then copies that commit's roots from a page that is
    /// overwritten two commits later. So this function starts again if any commit happened in between.
    pub(super) fn rooted(&self) -> Result<(RoTxn<'_, WithoutTls>, RootPages), CheckError> {
        loop {
            let transaction = self.env.read_txn().map_err(check_error)?;
            let id = transaction.id();
            let known = locked(&self.checks.roots).filter(|roots| roots.transaction == id);
            let roots = known.map_or_else(|| self.pages.roots(id), Ok);
            if self.env.read_txn().is_ok_and(|later| later.id() != id) {
                continue;
            }
            let roots = roots?;
            *locked(&self.checks.roots) = Some(roots);
            return Ok((transaction, roots));
        }
    }
}

/// Sets the flag of `page`, and returns whether it was set already.
fn position(pages: &mut Vec<bool>, page: usize) -> bool {
    pages.resize(pages.len().max(page + 1), false);
    std::mem::replace(&mut pages[page], true)
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// After a damage check, a key group is read without a new check for this multiple of the time that the check
/// took. So repeated checks of all groups take at most 0.2 % of a core. A larger multiple leaves
/// damage unnoticed for longer.
const TRUST_PER_CHECK: u32 = 500 * KEY_GROUPS as u32;
const TRUST_MIN: Duration = Duration::from_secs(1);
/// The longest time for which a key group is read without a new damage check, even if slow storage prolonged
/// the last one.
const TRUST_MAX: Duration = Duration::from_secs(600);
/// How many peeks (reads that walk a key group's pages without LMDB) are allowed before the whole group is
/// checked instead. A start needs about 20, and each costs about as much as ten normal reads.
const PEEKS_MAX: u32 = 64;
