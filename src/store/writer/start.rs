//! Opens a store: reads its directory, and makes what it found durable.
//!
//! ```text
//!  base's position ─┐
//!  manifest ────┼─▶ Found ─▶ Store ─▶ loss on record ─▶ new segment with the unproven end ─▶ Recovered
//!  segments ────┘
//! ```
//! The store writes nothing until it has read everything.

use std::collections::VecDeque;
use std::io;

use bytes::Bytes;
use fogfun_core::state::base::BaseError;
use fogfun_core::state::epoch::{Epoch, EpochTimestamp};

use super::{PendingWrite, Store, TERM_ALONE, UnfoldedChanges};
use crate::commit_note::CommitNote;
use crate::fold::PendingChanges;
use crate::log::Log;
use crate::manifest::{LostEpochs, Manifest};
use crate::recovery::{ChangeVisitor, LogScan, scan};
use crate::segment::DirectoryListing;
use crate::{
    BaseWriter, LogDirectory, LogEntry, LogFill, LogPosition, OpenError, ReplicatedEntry, StoreCommand,
    StoreEvent, StoreFailure, StoreLimits,
};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveredState {
    /// The last entry of the log.
    pub entry: u64,
    pub epoch: Epoch,
    pub view: u64,
    /// The time of the latest frame in the log or the database.
    pub time: EpochTimestamp,
    /// The random number that identifies the data directory.
    pub identity: u64,
    /// A number that goes into message ids. It differs for each leadership of a cluster, so that two leaders
    /// never use the same id.
    pub ids: u64,
    pub created: bool,
    /// Epochs were lost. Until the operator accepts the loss, every start uses clean sessions, because
    /// brokers may be ahead of this store.
    pub degraded: Option<LostEpochs>,
    /// The number of damaged log entries that caused no loss, because the base holds their changes.
    pub damaged_entries: u64,
    pub log: LogFill,
    /// Whether the store is read-only, so that the log is never folded into the base.
    pub is_read_only: bool,
    /// The error text, if a single board found its disk full at the start. Appends fail until a
    /// [`StoreCommand::Rewrite`] has succeeded.
    pub disk_full: Option<String>,
    /// The log is replicated to other boards.
    pub is_shared: bool,
    /// Whether the log lists the members of a cluster. Unlike `is_shared`, a read-only store sets it too.
    pub has_members: bool,
    /// The operator made this board continue without the others.
    pub is_alone: bool,
}

impl<D: LogDirectory, B: BaseWriter> Store<D, B> {
    /// Opens the directory of a single board, or initialises an empty one. Refuses a log that has members,
    /// because a single board must not append to a replicated log.
    ///
    /// Passes every record after the base's position to `replay`, in order. Before returning, rewrites and
    /// syncs the entries that are not proven to be synced: in a new segment that also takes later appends, or
    /// in their place if the disk is full. `entropy` is a fresh random number for each start. After an error,
    /// the caller must discard what was replayed.
    pub fn open(
        mut disk: D,
        base: B,
        limits: StoreLimits,
        entropy: u64,
        replay: &mut ChangeVisitor<'_>,
    ) -> Result<(Self, RecoveredState), OpenError> {
        let found = DirectoryContents::read(
            &mut disk,
            &base,
            entropy,
            UnfoldedChanges::Alone(PendingChanges::default()),
            replay,
        )?;
        if !found.scan.last.members.is_empty() {
            return Err(OpenError::Shared);
        }
        Self::open_found(found, disk, base, limits, entropy)
    }

    /// Opens the directory of a cluster member. Replays nothing, because the commit index is not known yet:
    /// [`shared_log`](Self::shared_log) returns the entries, and [`read`](Self::read) replays them. The log
    /// ends before its first damaged entry, and nothing is salvaged. If the whole log is lost, it begins anew
    /// after the base. On a full disk the store opens write-blocked.
    ///
    /// The log of a single board opens unshared ([`RecoveredState::is_shared`]). The caller must
    /// [`share`](Self::share) it before any other use.
    pub fn open_shared(
        mut disk: D,
        base: B,
        limits: StoreLimits,
        entropy: u64,
    ) -> Result<(Self, RecoveredState), OpenError> {
        let unfolded = UnfoldedChanges::Shared(VecDeque::new());
        let found = DirectoryContents::read(&mut disk, &base, entropy, unfolded, &mut |_, _| ())?;
        let last = &found.scan.last;
        if last.entry > 0 && last.term == TERM_ALONE && last.members.is_empty() {
            return Self::open(disk, base, limits, entropy, &mut |_, _| ());
        }
        Self::open_found(found, disk, base, limits, entropy)
    }

    /// Converts the log of a single board to a replicated log. Folds all of it into the database first, so
    /// that a joining board gets a copy of the database, which lists the `members`. After a crash the log is
    /// either fully converted or not at all.
    pub fn share(&mut self, members: Bytes) -> Result<(), BaseError> {
        self.fold_all()?;
        self.position.members = members;
        self.synced = self.position.clone();
        self.unfolded = UnfoldedChanges::Shared(VecDeque::new());
        self.base.apply(&mut std::iter::empty(), Some(&self.position))
    }

    /// Folds the whole log at once, and returns the base, which then has all state.
    pub fn fold_all(&mut self) -> Result<&mut B, BaseError> {
        loop {
            match self.handle(StoreCommand::Fold) {
                StoreEvent::Folded { complete: true, .. } => return Ok(&mut self.base),
                StoreEvent::NotFolded { text } => return Err(BaseError::Failed(text)),
                _ => {}
            }
        }
    }

    fn open_found(
        found: DirectoryContents,
        disk: D,
        base: B,
        limits: StoreLimits,
        entropy: u64,
    ) -> Result<(Self, RecoveredState), OpenError> {
        let first_manifest = found.listing.manifests.first().copied().unwrap_or(1);
        let is_manifest_whole = found.is_manifest_whole;
        let (mut store, scan) = Self::new(disk, base, limits, entropy, found);
        let mut recovered = store.recovered(&store.synced, scan.damaged);

        // Save any loss in the manifest before creating the new segment, which hides the damage from later
        // starts.
        if store.manifest_number == 0 || scan.lost.is_some() || scan.lost_end.is_some() {
            store.save_manifest()?;
        }

        match begin_log(&mut store.log, &scan) {
            Ok((synced, unfolded_bytes)) => {
                store.synced = synced;
                store.unfolded_bytes = unfolded_bytes;
            }
            Err(error) => {
                recovered.disk_full = (!recovered.is_shared).then(|| error.to_string());
                store.start_without_segment(scan, error)?;
            }
        }
        recovered.entry = store.synced.entry;
        recovered.log = limits.fill(store.unfolded_bytes);

        if !store.manifest.ready {
            store.manifest.ready = true;
            store.save_manifest()?;
        }

        store.log.release(store.position.entry);
        store.remove_old_manifests(first_manifest);
        if !is_manifest_whole {
            // Rewrite the manifest, which does not have two intact copies. If that fails, as on a full disk,
            // the node still starts, and the next start tries again.
            let _not_renewed = store.replace_manifest(store.manifest.clone());
        }
        Ok((store, recovered))
    }

    /// Lets the store start write-blocked if the disk is too full for a new segment, and returns `error` for
    /// any other failure. A single board first rewrites its possibly unsynced entries in place to make them
    /// durable, because it treats all entries as committed.
    fn start_without_segment(&mut self, scan: LogScan, error: io::Error) -> io::Result<()> {
        let failure = StoreFailure::from_error(&error);
        if failure != StoreFailure::DiskFull || !self.manifest.ready {
            return Err(error);
        }
        // If only the last step of creating the new segment failed, that segment may exist and supersede the
        // unsynced entries, so rewriting them in place would not help.
        let is_log_unchanged = self.log.segment_count() == scan.segments.len();
        self.kept = match self.unfolded {
            UnfoldedChanges::Alone(_) if scan.lost.is_none() && is_log_unchanged => {
                self.log.rewrite_in_place(&scan.tail_bytes)?;
                PendingWrite {
                    follows: scan.last.entry,
                    entries: Vec::new(),
                    term_and_vote: scan.term_and_vote,
                }
            }
            UnfoldedChanges::Shared(_) if !self.synced.members.is_empty() => PendingWrite {
                follows: scan.proven,
                entries: scan.tail.into(),
                term_and_vote: scan.term_and_vote,
            },
            _ => return Err(error),
        };
        self.write_blocked = Some((failure, error.to_string()));
        Ok(())
    }

    /// Like [`open`](Self::open), but the store never writes. It discards appends.
    pub fn open_read_only(
        mut disk: D,
        base: B,
        limits: StoreLimits,
        replay: &mut ChangeVisitor<'_>,
    ) -> Result<(Self, RecoveredState), OpenError> {
        let unfolded = UnfoldedChanges::Alone(PendingChanges::default());
        let found = DirectoryContents::read(&mut disk, &base, 0, unfolded, replay)?;
        let (mut store, scan) = Self::new(disk, base, limits, 0, found);
        store.is_read_only = true;
        // The `lost_end` that an earlier start recorded may remain after the repair, until the next term. So
        // report only the damage that this scan found.
        store.manifest.lost_end = scan.lost_end;
        let recovered = store.recovered(&store.synced, scan.damaged);
        Ok((store, recovered))
    }

    fn new(disk: D, base: B, limits: StoreLimits, entropy: u64, found: DirectoryContents) -> (Self, LogScan) {
        let DirectoryContents { listing, position, manifest, unfolded, scan, .. } = found;
        let mut log = Log::new(disk, limits, entropy);
        let commit_note = match unfolded {
            UnfoldedChanges::Alone(_) => None,
            UnfoldedChanges::Shared(_) => CommitNote::read(&mut log.disk),
        };

        // The new segment needs a higher number than the newest one at the last stop, even if that one is
        // lost.
        let after_stop = manifest.shared_end.map_or(0, |end| end.segment + 1);
        let number_next = listing.number_next().max(after_stop);
        log.adopt(manifest.identity, scan.segments.clone(), listing.spares, number_next);

        let store = Self {
            log,
            base,
            limits,
            is_read_only: false,
            manifest,
            manifest_number: listing.manifests.last().copied().unwrap_or(0),
            synced: scan.last.clone(),
            position: position.unwrap_or_default(),
            unfolded_bytes: scan.unfolded_bytes,
            unfolded,
            fold: None,
            is_verified: false,
            last_frame: (scan.last.view, scan.last.epoch),
            commit_note,
            kept: PendingWrite { follows: 0, entries: Vec::new(), term_and_vote: scan.term_and_vote },
            write_blocked: None,
            is_disk_full_for_base: false,
        };
        (store, scan)
    }

    pub(super) fn recovered(&self, last: &LogPosition, damaged_entries: u64) -> RecoveredState {
        RecoveredState {
            entry: last.entry,
            epoch: last.epoch,
            view: last.view,
            time: last.time,
            identity: self.manifest.identity,
            ids: 0,
            created: !self.manifest.ready,
            degraded: self.manifest.degraded.clone(),
            damaged_entries,
            log: self.limits.fill(self.unfolded_bytes),
            is_read_only: self.is_read_only,
            disk_full: None,
            has_members: !last.members.is_empty(),
            is_shared: matches!(self.unfolded, UnfoldedChanges::Shared(_)),
            is_alone: false,
        }
    }
}

/// What a start finds, before it writes anything.
struct DirectoryContents {
    listing: DirectoryListing,
    position: Option<LogPosition>,
    /// The manifest, updated with any data loss that this start has found.
    manifest: Manifest,
    is_manifest_whole: bool,
    unfolded: UnfoldedChanges,
    scan: LogScan,
}

impl DirectoryContents {
    fn read<D: LogDirectory, B: BaseWriter>(
        disk: &mut D,
        base: &B,
        entropy: u64,
        mut unfolded: UnfoldedChanges,
        replay: &mut ChangeVisitor<'_>,
    ) -> Result<Self, OpenError> {
        let listing = DirectoryListing::read(disk)?;
        let position = base.position()?;
        let is_new = listing.manifests.is_empty() && listing.logs.is_empty() && position.is_none();
        let (mut manifest, is_manifest_whole) =
            if is_new { (Manifest::new(entropy), true) } else { Manifest::load(disk, &listing)? };

        // Missing segments mean a lost log only if the manifest is `ready`. A directory that was just
        // restored has a database and no log either.
        let is_log_lost = listing.logs.is_empty() && manifest.ready;
        let has_members = position.as_ref().is_some_and(|position| !position.members.is_empty());
        if is_log_lost && !(has_members && matches!(unfolded, UnfoldedChanges::Shared(_))) {
            return Err(OpenError::LogLost);
        }

        let mut scan =
            scan(
                disk,
                &listing.logs,
                position.clone(),
                &mut |entry, content, position| match &mut unfolded {
                    UnfoldedChanges::Alone(changes) => content.visit(|key, value| {
                        changes.note(key, value, Some(base));
                        replay(key, value);
                    }),
                    UnfoldedChanges::Shared(entries) => {
                        entries.push_back((position.clone(), entry.to_entry()));
                        content.visit(|_, _| ())
                    }
                },
            )?;

        compare_with_last_stop(&mut scan, &mut manifest, &listing);
        if is_log_lost {
            manifest.is_log_lost = Some(true);
            // Also mark the log's end as lost, because Raft reads only `lost_end`.
            scan.lost_end = scan.lost_end.max(Some((scan.last.term, u64::MAX)));
        }

        match &mut unfolded {
            UnfoldedChanges::Alone(changes) => {
                for (key, value) in &scan.salvage {
                    let value = (!value.is_empty()).then_some(&value[..]);
                    changes.note(key, value, Some(base));
                    replay(key, value);
                }
            }
            // A cluster member salvages nothing and reports no lost epochs: the other boards have the lost
            // entries, and only the leader may choose the next entry.
            UnfoldedChanges::Shared(_) => {
                scan.damaged += u64::from(scan.lost.take().is_some());
                scan.salvage.clear();
                manifest.lost_end = manifest.lost_end.max(scan.lost_end);
            }
        }

        if let Some(lost) = scan.lost.clone() {
            manifest.degraded = Some(lost.merged(manifest.degraded));
        }
        Ok(Self { listing, position, manifest, is_manifest_whole, unfolded, scan })
    }
}

/// Notes a loss in `scan` if the log ends earlier than the manifest recorded at the last stop. A member also
/// keeps the term and vote of that stop, unless the log has later ones.
fn compare_with_last_stop(scan: &mut LogScan, manifest: &mut Manifest, listing: &DirectoryListing) {
    if let Some(end) = manifest.stopped.as_ref().and_then(|stopped| stopped.lost_behind(&scan.last)) {
        scan.lost = Some(scan.lost.take().unwrap_or_else(|| end.clone()).merged(Some(end)));
        // Drop the record of the last clean stop: new entries will reuse the numbers of the lost ones, so
        // it no longer applies.
        manifest.stopped = None;
    }

    if let Some(end) = manifest.shared_end {
        scan.term_and_vote = scan.term_and_vote.max(end.term_and_vote);
        if end.is_lost(listing, &scan.last) {
            scan.lost_end = scan.lost_end.max(Some((end.term, end.entry)));
            scan.damaged += u64::from(scan.lost.is_none());
        }
    }
}

/// Creates the new log segment that is begun each time the store is opened. It repeats the entries that are
/// not proven to be synced, and adds the MQTT session entries salvaged after a corruption.
fn begin_log<D: LogDirectory>(log: &mut Log<D>, scan: &LogScan) -> io::Result<(LogPosition, u64)> {
    let records = scan.salvage.iter().map(|(key, value)| (key.clone(), value.clone())).collect::<Vec<_>>();
    let mut entries: Vec<ReplicatedEntry> = scan.tail.iter().cloned().collect();
    assert_eq!(scan.proven + entries.len() as u64, scan.last.entry, "the tail begins behind what is proven");
    let mut synced = scan.last.clone();
    let mut unfolded_bytes = scan.unfolded_bytes;
    if !records.is_empty() {
        let salvage = ReplicatedEntry::new(TERM_ALONE, &LogEntry::SessionEntries { records });
        synced.entry += 1;
        unfolded_bytes += salvage.size();
        entries.push(salvage);
    }
    log.begin(scan.proven, &entries, scan.term_and_vote)?;
    Ok((synced, unfolded_bytes))
}
