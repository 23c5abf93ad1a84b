//! What a worker has stored: its key groups in the base, and the newer values that shadow them.
//!
//! ```text
//! states                                    instances ─▶ replayed log ─▶ base
//! dead letters, backlogs, remembered data   overlay ─▶ base
//! ```
//! Invariants:
//! - A value that shadows the base is dropped only when a fold has carried it there.
//! - A key group is checked before it issues an arrival number, and never issues one twice.
//! - A group with [damage](super::damage) stays stopped.

use fogfun_core::limits::{KEY_GROUPS, SizeLimits};
use fogfun_core::state::base::EntryVisitor;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::group_of;
use fogfun_core::value::Address;
use fogfun_core::value::key_group::KeyGroup;

use super::damage::SurvivingEntries;
use super::overlay::Overlay;
use super::replayed_states::{BaseWithLog, ReplayedStates};
use super::states::{SizeCheck, StateCache, StateView};
use super::{KeyGroupSet, WorkerConfig};

pub(super) struct Storage<B> {
    states: BaseWithLog<B>,
    overlay: Overlay,
    scratch: Vec<u8>,
    /// The size of the memory account, which bounds a whole read of a table.
    account_bytes: usize,
    /// Describes a value that exceeds the size limits, if the current turn has read one.
    too_large: Option<String>,
    owned: KeyGroupSet,
    checked: KeyGroupSet,
    stopped: KeyGroupSet,
    /// The last arrival number issued in each key group; 0 if none.
    arrivals: Vec<u64>,
}

impl<B: BaseRead> Storage<B> {
    pub(super) fn new(config: &WorkerConfig, base: B) -> Self {
        let mut owned = KeyGroupSet::default();
        let is_owned = |group: &KeyGroup| config.placement.owner(*group) == config.index;
        KeyGroup::all().filter(is_owned).for_each(|group| owned.insert(group));
        let states = BaseWithLog { replayed: ReplayedStates::default(), base };
        let arrivals = vec![0; KEY_GROUPS.into()];
        let account_bytes = config.limits.memory_bytes;
        Self {
            states,
            overlay: Overlay::default(),
            scratch: Vec::new(),
            account_bytes,
            too_large: None,
            owned,
            checked: KeyGroupSet::default(),
            stopped: KeyGroupSet::default(),
            arrivals,
        }
    }

    /// The LMDB base alone, without the newer values in memory. Mailboxes and timers use it, because they
    /// track their newer values themselves.
    pub(super) fn base(&self) -> &B {
        &self.states.base
    }

    /// The stored states, from the replayed log and the LMDB base. An instance in memory may have newer
    /// values.
    pub(super) fn states(&self) -> &BaseWithLog<B> {
        &self.states
    }

    pub(super) fn overlay(&self) -> &Overlay {
        &self.overlay
    }

    /// The newest states of an address, as an invocation at `now_ms` sees them.
    pub(super) fn view<'a>(
        &'a mut self,
        address: &'a Address,
        states: &'a mut StateCache,
        now_ms: u64,
        sizes: SizeLimits,
    ) -> StateView<'a> {
        let base = &self.states;
        let scratch = &mut self.scratch;
        let check = SizeCheck { sizes, too_large: &mut self.too_large };
        StateView { states, address, base, now_ms, scratch, account_bytes: self.account_bytes, check }
    }

    /// Takes the description of a state value that was too large to read, if that happened since the last
    /// call.
    #[inline]
    pub(super) fn take_too_large(&mut self) -> Option<String> {
        self.too_large.take()
    }

    /// Reads the newest value of a key, from the unfolded writes or the LMDB base. It is for dead letters,
    /// backlogs and remembered data, not for states, mailboxes or timers.
    pub(super) fn read(&self, key: &[u8]) -> Result<Option<Vec<u8>>, BaseError> {
        self.overlay.read(self.base(), key)
    }

    /// Visits, in order, the newest values of the keys that have `prefix` and are greater than `after`.
    pub(super) fn scan(
        &self,
        prefix: &[u8],
        after: &[u8],
        visit: &mut EntryVisitor<'_>,
    ) -> Result<(), BaseError> {
        self.overlay.scan(self.base(), prefix, after, visit)
    }

    /// Writes a key in the working epoch, or deletes it if `value` is `None`. It is for dead letters,
    /// backlogs and remembered data, not for states, mailboxes or timers.
    pub(super) fn write(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.overlay.write(key, value);
    }

    /// The two places into which a start replays log records: one for states, and the overlay for dead
    /// letters, backlogs and remembered data.
    pub(super) fn replay_into(&mut self) -> (&mut ReplayedStates, &mut Overlay) {
        (&mut self.states.replayed, &mut self.overlay)
    }

    pub(super) fn cut(&mut self, epoch: Epoch, frame: &mut FrameBuilder) {
        self.overlay.cut(epoch, frame);
    }

    /// Drops the copies in memory that a fold up to `epoch` has written into the LMDB base.
    pub(super) fn folded(&mut self, epoch: Epoch) {
        self.overlay.folded(epoch);
        self.states.replayed = ReplayedStates::default();
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.overlay.memory_bytes() + self.states.replayed.memory_bytes()
    }

    pub(super) fn owns(&self, group: KeyGroup) -> bool {
        self.owned.contains(group)
    }

    /// This worker's key groups, beginning with that of the key `from`.
    pub(super) fn groups(&self, from: &[u8]) -> impl Iterator<Item = KeyGroup> + use<B> {
        let first = group_of(from);
        self.owned.iter().filter(move |group| first.is_none_or(|first| *group >= first))
    }

    pub(super) fn next_arrival(&mut self, group: KeyGroup) -> u64 {
        self.check(group);
        let last = &mut self.arrivals[group.index()];
        *last += 1;
        *last
    }

    /// Advances a key group's arrival counter by a random amount, so that two starts from the same data are
    /// unlikely to issue the same message ids. The group must have been checked.
    pub(super) fn skip_arrivals(&mut self, group: KeyGroup, seed: u64) {
        self.arrivals[group.index()] += fastrand::Rng::with_seed(seed).u64(..ARRIVALS_GAP_MAX);
    }

    /// The last arrival number of each key group.
    pub(super) fn arrivals(&self) -> &[u64] {
        &self.arrivals
    }

    /// Raises a key group's arrival counter to at least `number`, so that only higher ones are issued.
    pub(super) fn restore_arrival(&mut self, group: KeyGroup, number: u64) {
        self.arrivals[group.index()] = number.max(self.arrivals[group.index()]);
    }

    /// Whether a key group is undamaged, so that the worker may use it. A group's first use verifies its
    /// checksums.
    #[inline]
    pub(super) fn check_sound(&mut self, group: KeyGroup) -> bool {
        self.check(group);
        if self.base().is_damaged(group) {
            self.stopped.insert(group);
        }
        !self.stopped.contains(group)
    }

    /// Verifies the checksums of a key group, which recovery has read unverified. If the group is damaged,
    /// stops it.
    #[inline]
    pub(super) fn check(&mut self, group: KeyGroup) {
        if !self.checked.contains(group) {
            self.check_now(group);
        }
    }

    #[cold]
    fn check_now(&mut self, group: KeyGroup) {
        self.checked.insert(group);
        if self.base().check(group).is_err() {
            self.stopped.insert(group);
            // The damaged group's arrival counter may be lost or old, and a number that is used twice
            // overwrites a message.
            let highest = self.arrivals.iter().copied().max().unwrap_or(0);
            self.arrivals[group.index()] = highest + ARRIVALS_AHEAD;
        }
    }

    /// Whether a group is known to be damaged. Checks nothing.
    pub(super) fn is_damaged(&self, group: KeyGroup) -> bool {
        self.stopped.contains(group) || self.base().is_damaged(group)
    }

    /// Visits the keys with `prefix` that can still be read in a damaged group. Some may be missing or old.
    pub(super) fn read_surviving(&self, prefix: &[u8], visit: &mut EntryVisitor<'_>) {
        let _never_fails = self.overlay.scan(&SurvivingEntries(self.base()), prefix, &[], visit);
    }
}

/// An upper bound on how far one group's arrival numbers can be ahead of all others: 13 years of 10 messages
/// a second.
const ARRIVALS_AHEAD: u64 = 1 << 32;
/// The most arrival numbers that a worker skips at startup, to avoid reusing message ids. Chosen: two starts
/// rarely skip the same amount, and it takes 30,000 starts to reach [`ARRIVALS_AHEAD`].
const ARRIVALS_GAP_MAX: u64 = 1 << 18;
