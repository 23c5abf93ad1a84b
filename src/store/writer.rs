//! The store of a data directory: appends, rewrites after a failure, and folds. [`start`] opens it.
//!
//! - An entry is *synced* on this board exactly when [`handle`](Store::handle) has answered `Appended`. On a
//!   single board that also *commits* it.
//! - Raft may truncate the entries of a [shared](Store::open_shared) log that are not in the database yet. So
//!   the store keeps those entries unmerged, sharing their bytes with Raft, and the caller says where a fold
//!   ends.
//! - After a failed write the store keeps the entries, and writes them to a new segment on command. It never
//!   reads back to see what reached the disk.
//! - An idle store writes nothing.

use std::collections::VecDeque;
use std::io;

use fogfun_core::limits::AUDIT_BYTES;
use fogfun_core::state::base::BaseError;
use fogfun_core::state::epoch::Epoch;

pub use self::start::RecoveredState;
use super::commit_note::CommitNote;
use super::fold::{FoldChanges, PendingChanges, PendingFold};
use super::log::Log;
use super::manifest::{CleanStop, LostEpochs, Manifest, MemberLogEnd, manifest_name};
use super::recovery::{ChangeVisitor, LogScan, scan};
use super::segment::MANIFEST_NEW;
use super::{
    BaseWriter, LogDirectory, LogEntry, LogPosition, ReplicatedEntry, StoreCommand, StoreEvent, StoreFailure,
    StoreLimits, TermAndVote,
};

mod start;

pub struct Store<D: LogDirectory, B: BaseWriter> {
    log: Log<D>,
    base: B,
    limits: StoreLimits,
    is_read_only: bool,
    manifest: Manifest,
    manifest_number: u64,
    /// The position of the last entry that is durable on this board, with the epoch and time of the last
    /// frame.
    synced: LogPosition,
    /// The log position up to which entries have been folded into the LMDB base.
    position: LogPosition,
    /// Bytes of the entries between `position` and `synced`.
    unfolded_bytes: u64,
    /// The changes that are in the log but not yet in the LMDB base, kept in memory for the next fold.
    unfolded: UnfoldedChanges,
    fold: Option<FoldChanges>,
    /// Whether the log files have been checked for damage, which is the first step of each fold.
    is_verified: bool,
    /// View and epoch of the log's last frame, to check that frames are appended in order.
    last_frame: (u64, Epoch),
    /// The last entry that an earlier process [noted](Self::note_committed) as committed.
    commit_note: Option<CommitNote>,
    kept: PendingWrite,
    write_blocked: Option<(StoreFailure, String)>,
    is_disk_full_for_base: bool,
}

enum UnfoldedChanges {
    /// On a single board: the puts and deletes that wait for a fold, except those that a running fold is
    /// writing.
    Alone(PendingChanges),
    /// In a replicated log: each entry, with the `LogPosition` that the database gets if a fold ends
    /// at that entry.
    Shared(VecDeque<(LogPosition, ReplicatedEntry)>),
}

/// The write to the log that is in progress. It is kept if it fails, so that `Rewrite` can repeat it.
struct PendingWrite {
    follows: u64,
    entries: Vec<ReplicatedEntry>,
    term_and_vote: TermAndVote,
}

/// The contents of a cluster member's replicated log, from which Raft starts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicatedLog {
    pub term_and_vote: TermAndVote,
    /// The log position up to which entries have been folded into the LMDB base.
    pub position: LogPosition,
    /// The hash of the database at `position`, from [`Store::digest`].
    pub digest: Option<u64>,
    /// Every entry after `position`.
    pub entries: Vec<ReplicatedEntry>,
    /// The number of the last entry in `entries` that an earlier process [noted](Store::note_committed) as
    /// committed; 0 if there is none.
    pub committed: u64,
    /// If damage has shortened the log: the term and number of the last entry that it may have had. Stays on
    /// record until [`Store::forget_lost_end`]. [`ANY_END`] if the whole log is lost.
    pub lost_end: Option<(u64, u64)>,
    /// Why the store could not write at startup. `term_and_vote` and `entries` are then not known to be
    /// durable until a [`StoreCommand::Rewrite`] has succeeded.
    pub write_blocked: Option<String>,
}

/// The value of `lost_end` if the entire log is lost: the log may have reached any term and any entry.
pub const ANY_END: (u64, u64) = (u64::MAX, u64::MAX);

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoreStatus {
    /// Bytes written to log and base since the start, in whole pages as the disk receives them.
    pub bytes_written: u64,
    /// The number of syncs of the log and of its directory since the start, without those of the base.
    pub syncs: u64,
    pub segments: usize,
    /// The number of spare files, which will be reused as log segments.
    pub spares: usize,
    /// Bytes of log entries that have not been folded into the LMDB base yet, before compression.
    pub log_bytes: u64,
    pub epoch: Epoch,
    /// The last epoch that is wholly in the base.
    pub folded: Epoch,
    pub write_blocked: Option<(StoreFailure, String)>,
    /// Whether the last fold that failed has found the disk full.
    pub is_disk_full_for_base: bool,
    pub degraded: Option<LostEpochs>,
    /// Describes the damage that has been found in the LMDB base. It stays set until the base is replaced.
    pub damaged: Option<String>,
    /// Describes a data loss that neither log nor database shows, such as data missing from a restored
    /// snapshot. It stays set until the operator accepts the loss.
    pub lacks: Option<String>,
    /// How many committed entries this cluster member discarded because the leader had lost them, if that is
    /// the loss that `lacks` describes.
    pub given_up: Option<u64>,
    /// On a member of a cluster: damage that a copy from another board repairs, so the operator need not
    /// accept a loss.
    pub needs_copy: Option<String>,
}

impl StoreStatus {
    /// Describes the data loss that the operator has not accepted yet.
    pub fn lost(&self) -> Option<String> {
        let epochs = self.degraded.as_ref().map(LostEpochs::to_string);
        // The audit also finds the data that a restored snapshot is missing, so do not report it twice.
        let is_new = |text: &&String| self.lacks.as_ref().is_none_or(|lacks| !lacks.contains(*text));
        let base = self
            .damaged
            .as_ref()
            .filter(is_new)
            .map(|text| format!("the node's database is damaged: {text}"));
        let lost: Vec<String> = epochs.into_iter().chain(base).chain(self.lacks.clone()).collect();
        (!lost.is_empty()).then(|| lost.join("; "))
    }
}

impl<D: LogDirectory, B: BaseWriter> Store<D, B> {
    /// Returns the term and vote, the database's log position, and the later entries of a replicated log. The
    /// entries are not copied, but share their bytes with the store. On a single board they are empty.
    pub fn shared_log(&self) -> ReplicatedLog {
        let entries = match &self.unfolded {
            UnfoldedChanges::Alone(_) => Vec::new(),
            UnfoldedChanges::Shared(entries) => entries.iter().map(|(_, entry)| entry.clone()).collect(),
        };
        let is_here = |note: &CommitNote| {
            let found = self.position_at(note.entry);
            found.entry == note.entry && found.term == note.term
        };
        let is_log_lost = self.manifest.is_log_lost == Some(true);
        ReplicatedLog {
            term_and_vote: self.log.term_and_vote(),
            position: self.position.clone(),
            digest: self.digest(),
            entries,
            committed: self.commit_note.filter(is_here).map_or(0, |note| note.entry),
            lost_end: if is_log_lost { Some(ANY_END) } else { self.manifest.lost_end },
            write_blocked: self.write_blocked.as_ref().map(|(_, text)| text.clone()),
        }
    }

    /// A hash of the database, which is equal on all boards at the same log position. `None` on a single
    /// board, and while the database also holds values from after its recorded position.
    pub fn digest(&self) -> Option<u64> {
        let is_shared = matches!(self.unfolded, UnfoldedChanges::Shared(_));
        (is_shared && self.position.later.is_none()).then(|| self.base.digest())
    }

    /// Passes to `replay` the puts and deletes of a replicated log that the database lacks, in order, up to
    /// the entry `last`. Returns the position from which a node built from the database and these records
    /// continues. May be called during a fold.
    pub fn read(&self, last: u64, replay: &mut ChangeVisitor<'_>) -> RecoveredState {
        let UnfoldedChanges::Shared(entries) = &self.unfolded else {
            unreachable!("a board alone has heard everything when its store was opened")
        };
        for (_, entry) in entries.iter().take_while(|(position, _)| position.entry <= last) {
            let shown = entry.content().and_then(|content| content.visit(&mut *replay));
            assert!(shown.is_ok(), "an entry is understood before it comes into the log");
        }
        self.recovered(self.position_at(last), 0)
    }

    /// The `LogPosition` that the database gets if it is folded up to the entry `last`, or to the end
    /// of the log if that is earlier.
    fn position_at(&self, last: u64) -> &LogPosition {
        match &self.unfolded {
            UnfoldedChanges::Alone(_) => &self.synced,
            UnfoldedChanges::Shared(entries) => {
                let behind = entries.partition_point(|(position, _)| position.entry <= last);
                behind
                    .checked_sub(1)
                    .and_then(|at| entries.get(at))
                    .map_or(&self.position, |(position, _)| position)
            }
        }
    }

    pub fn handle(&mut self, command: StoreCommand) -> StoreEvent {
        match command {
            // A read-only store acknowledges appends and discards them. It serves a stopped node, which sends
            // nothing, so the effects of a delayed message that falls due need not be durable.
            StoreCommand::Append(entries) if self.is_read_only => {
                self.synced.entry += entries.len() as u64;
                self.appended()
            }
            StoreCommand::Write { .. } | StoreCommand::Rewrite if self.is_read_only => self.appended(),
            StoreCommand::Fold | StoreCommand::FoldUpTo { .. } if self.is_read_only => {
                self.folded(true, None)
            }
            StoreCommand::Append(entries) => self.append(&entries),
            StoreCommand::Write { follows, entries, term_and_vote } => {
                self.write(follows, entries, term_and_vote.unwrap_or(self.kept.term_and_vote))
            }
            StoreCommand::Rewrite => self.rewrite(),
            StoreCommand::Fold => self.handle_fold(u64::MAX),
            StoreCommand::FoldUpTo { last } => self.handle_fold(last),
        }
    }

    fn handle_fold(&mut self, last: u64) -> StoreEvent {
        let event = self.fold(last);
        self.audit(AUDIT_BYTES);
        event
    }

    /// The last entry that is durable on this board.
    pub fn synced(&self) -> u64 {
        self.synced.entry
    }

    /// Whether a fold has completed at or after the entry `up_to`, and no fold is running.
    pub fn is_folded(&self, up_to: u64) -> bool {
        self.fold.is_none() && up_to <= self.position.entry
    }

    /// Copies the changes that are in the log but not yet in the database. `None` for a replicated log, whose
    /// end may be uncommitted.
    pub fn pending_fold(&self) -> Option<PendingFold> {
        let UnfoldedChanges::Alone(changes) = &self.unfolded else { return None };
        Some(PendingFold { position: self.synced.clone(), groups: changes.newest(self.fold.as_ref()) })
    }

    pub fn status(&self) -> StoreStatus {
        StoreStatus {
            bytes_written: self.log.bytes_written + self.base.bytes_written(),
            syncs: self.log.syncs,
            segments: self.log.segment_count(),
            spares: self.log.spare_count(),
            log_bytes: self.unfolded_bytes,
            epoch: self.synced.epoch,
            folded: self.position.epoch,
            write_blocked: self.write_blocked.clone(),
            is_disk_full_for_base: self.is_disk_full_for_base,
            degraded: self.manifest.degraded.clone(),
            damaged: self.manifest.damaged.clone(),
            lacks: self.manifest.lacks.clone(),
            given_up: self.manifest.given_up,
            needs_copy: self.needs_copy(),
        }
    }

    fn needs_copy(&self) -> Option<String> {
        let Manifest { degraded, damaged, lacks, lost_end, .. } = &self.manifest;
        let is_alone = self.synced.members.is_empty() && self.kept.term_and_vote == TermAndVote::default();
        if is_alone || lacks.is_some() {
            return None;
        }
        // Report a shortened log only if the node is stopped and its store opened read-only. A running member
        // reports it through gossip instead.
        if lost_end.is_some() && self.is_read_only {
            return Some("its log has lost entries".to_owned());
        }
        if degraded.is_none() { damaged.clone() } else { None }
    }

    /// Notes for the next start that the synced entries up to `last` are committed. Does not sync.
    pub fn note_committed(&mut self, last: u64) {
        let LogPosition { term, entry, .. } = *self.position_at(last);
        let _a_start_does_without = CommitNote { term, entry }.write(&mut self.log.disk);
    }

    /// Records in the manifest a data loss that neither log nor database shows. If that write fails, the loss
    /// is remembered only in memory.
    pub fn note_loss(&mut self, text: &str) {
        self.manifest.lacks.get_or_insert_with(|| text.to_owned());
        let _kept_in_memory = self.replace_manifest(self.manifest.clone());
    }

    /// Records that the operator accepts what is lost. A damaged base stays on record until it is
    /// [replaced](Self::forget_damage). After an error the call may be repeated.
    pub fn accept_degraded(&mut self) -> io::Result<()> {
        let mut accepted = self.manifest.clone();
        accepted.degraded = None;
        accepted.lacks = None;
        accepted.given_up = None;
        if accepted == self.manifest { Ok(()) } else { self.replace_manifest(accepted) }
    }

    /// Records where the log ends, so that a start notices if storage loses that end. No write may follow.
    pub fn close(&mut self) -> io::Result<()> {
        if self.is_read_only || self.synced.entry == 0 {
            return Ok(());
        }
        let mut manifest = self.manifest.clone();
        match self.unfolded {
            UnfoldedChanges::Alone(_) => {
                manifest.stopped =
                    Some(CleanStop::new(&self.synced, self.position.entry, self.base.digest()));
            }
            UnfoldedChanges::Shared(_) => manifest.shared_end = Some(self.shared_end()),
        }
        if manifest == self.manifest { Ok(()) } else { self.replace_manifest(manifest) }
    }

    fn shared_end(&self) -> MemberLogEnd {
        // After a failed write, count the log only up to the entry that the write follows: later entries may
        // or may not have been replaced.
        let last =
            if self.write_blocked.is_some() { self.position_at(self.kept.follows) } else { &self.synced };
        let segment = self.log.segment_numbers().into_iter().max().unwrap_or(0);
        MemberLogEnd { term: last.term, entry: last.entry, term_and_vote: self.log.term_and_vote(), segment }
    }

    /// Clears the recorded damage, because the database has been replaced by a copy or a rebuilt one.
    pub fn forget_damage(&mut self) -> io::Result<()> {
        let mut repaired = self.manifest.clone();
        repaired.damaged.take().map_or(Ok(()), |_| self.replace_manifest(repaired))
    }

    /// Clears the record that this member's log had lost its last entries, because a leader has replaced
    /// them.
    pub fn forget_lost_end(&mut self) -> io::Result<()> {
        let mut repaired = self.manifest.clone();
        repaired.lost_end = None;
        repaired.is_log_lost = None;
        if repaired == self.manifest { Ok(()) } else { self.replace_manifest(repaired) }
    }

    fn replace_manifest(&mut self, manifest: Manifest) -> io::Result<()> {
        let before = self.manifest_number;
        let old = std::mem::replace(&mut self.manifest, manifest);
        if let Err(error) = self.save_manifest() {
            self.manifest = old;
            return Err(error);
        }
        self.remove_old_manifests(before);
        Ok(())
    }

    fn save_manifest(&mut self) -> io::Result<()> {
        // Never reuse a manifest number, because a save that failed late may have left a file with that name.
        self.manifest_number += 1;
        self.manifest.save(&mut self.log.disk, self.manifest_number)
    }

    /// Checks about `bytes_max` further bytes of the database, and records the damage that this check or any
    /// reader has found. Damage stays in the manifest until the database is replaced.
    pub fn audit(&mut self, bytes_max: usize) {
        let damage = match self.base.audit(bytes_max) {
            Ok(damage) => summary(&damage),
            Err(error) => Some(error.to_string()),
        };
        if damage.is_some() && damage != self.manifest.damaged {
            let mut manifest = self.manifest.clone();
            manifest.damaged = damage;
            // If the save fails, remember the damage in memory. After a restart the database check finds it
            // again.
            if self.replace_manifest(manifest.clone()).is_err() {
                self.manifest = manifest;
            }
        }
    }

    fn append(&mut self, entries: &[LogEntry]) -> StoreEvent {
        assert!(
            matches!(self.unfolded, UnfoldedChanges::Alone(_)),
            "a shared log has a leader, who says what comes next"
        );
        for entry in entries {
            if let LogEntry::Frame { view, epoch, .. } = entry {
                let (last_view, last_epoch) = std::mem::replace(&mut self.last_frame, (*view, *epoch));
                assert!(
                    (last_view, last_epoch) < (*view, *epoch),
                    "epochs ascend: {epoch} of view {view} after {last_epoch} of {last_view}"
                );
            }
        }
        let follows = self.synced.entry + self.kept.entries.len() as u64;
        let entries = entries.iter().map(|entry| ReplicatedEntry::new(TERM_ALONE, entry)).collect();
        self.write(follows, entries, self.kept.term_and_vote)
    }

    fn write(
        &mut self,
        follows: u64,
        mut entries: Vec<ReplicatedEntry>,
        term_and_vote: TermAndVote,
    ) -> StoreEvent {
        let kept = &mut self.kept;
        kept.term_and_vote = term_and_vote;
        if kept.entries.is_empty() {
            kept.follows = self.synced.entry;
        }
        let last = kept.follows + kept.entries.len() as u64;
        assert!(follows <= last, "a log has no gap: entries follow {follows}, the last is {last}");
        let rest = follows.saturating_sub(kept.follows);
        kept.entries.truncate(usize::try_from(rest).unwrap_or(usize::MAX));
        kept.entries.append(&mut entries);
        kept.follows = kept.follows.min(follows);
        match &self.write_blocked {
            Some((failure, text)) => StoreEvent::Failed { failure: *failure, text: text.clone() },
            None => self.write_kept(false),
        }
    }

    fn rewrite(&mut self) -> StoreEvent {
        let was_write_blocked = self.write_blocked.take().is_some();
        self.write_kept(was_write_blocked)
    }

    fn write_kept(&mut self, in_new_segment: bool) -> StoreEvent {
        let PendingWrite { follows, ref entries, term_and_vote } = self.kept;
        let is_new =
            !entries.is_empty() || follows != self.synced.entry || term_and_vote != self.log.term_and_vote();
        if !is_new && !in_new_segment {
            return self.appended();
        }
        let written = if in_new_segment {
            self.log.begin(follows, entries, term_and_vote)
        } else {
            self.log.append(follows, entries, term_and_vote)
        };
        match written {
            Ok(()) => {
                self.truncate(follows);
                for entry in std::mem::take(&mut self.kept.entries) {
                    self.take_synced(entry);
                }
                self.kept.follows = self.synced.entry;
                self.appended()
            }
            Err(error) => {
                let failure = StoreFailure::from_error(&error);
                let text = error.to_string();
                self.write_blocked = Some((failure, text.clone()));
                StoreEvent::Failed { failure, text }
            }
        }
    }

    /// Drops the entries after `last` from the in-memory copy of a replicated log.
    fn truncate(&mut self, last: u64) {
        let UnfoldedChanges::Shared(entries) = &mut self.unfolded else { return };
        while let Some((_, entry)) = entries.pop_back_if(|(position, _)| last < position.entry) {
            self.unfolded_bytes -= entry.size();
        }
        self.synced = entries.back().map_or(&self.position, |(position, _)| position).clone();
        let folded = self.fold.as_ref().map_or(self.position.entry, |fold| fold.target.entry);
        assert!(folded <= self.synced.entry, "what is folded was committed, and is never cut off");
    }

    fn take_synced(&mut self, entry: ReplicatedEntry) {
        self.unfolded_bytes += entry.size();
        let Ok(content) = entry.content() else {
            unreachable!("an entry is understood before it comes into the log")
        };
        self.synced.pass(self.synced.entry + 1, entry.term, &content);
        match &mut self.unfolded {
            UnfoldedChanges::Alone(changes) => {
                changes.take(&entry, self.fold.is_none().then_some(&self.base))
            }
            UnfoldedChanges::Shared(entries) => entries.push_back((self.synced.clone(), entry)),
        }
    }

    fn appended(&self) -> StoreEvent {
        StoreEvent::Appended { synced: self.synced.entry, log: self.limits.fill(self.unfolded_bytes) }
    }

    fn fold(&mut self, last: u64) -> StoreEvent {
        if self.fold.is_none() && self.position_at(last).entry == self.position.entry {
            return self.folded(true, None);
        }
        if !self.base.prepare(AUDIT_BYTES) {
            return self.folded(false, None);
        }
        if !std::mem::replace(&mut self.is_verified, true) {
            let damage = self.find_damage();
            return self.folded(false, damage);
        }

        let mut fold = match self.fold.take() {
            Some(fold) => fold,
            None => self.begin_fold(last),
        };
        let is_shared = matches!(self.unfolded, UnfoldedChanges::Shared(_));
        if is_shared {
            fold.target.later = self.position.later.filter(|later| *later > fold.target.entry);
            self.position.later = self.position.later.max(Some(fold.target.entry));
        }

        match fold.step(&mut self.base, self.limits.fold_keys, is_shared.then_some(&self.position)) {
            Ok(false) => {
                self.fold = Some(fold);
                self.folded(false, None)
            }
            Ok(true) => {
                self.position = fold.target;
                self.unfolded_bytes -= fold.bytes;
                if let UnfoldedChanges::Shared(entries) = &mut self.unfolded {
                    entries.drain(
                        ..entries.partition_point(|(position, _)| position.entry <= self.position.entry),
                    );
                }
                self.is_verified = false;
                self.log.release(self.position.entry);
                self.folded(true, None)
            }
            Err(error) => {
                // The fold failed, so keep its unwritten changes for the next one. A replicated log needs
                // nothing here, since it keeps its entries until a fold completes.
                if let UnfoldedChanges::Alone(changes) = &mut self.unfolded {
                    *changes = fold.undone(changes, &self.base);
                }
                self.is_disk_full_for_base = matches!(error, BaseError::Full { is_disk_full: true, .. });
                StoreEvent::NotFolded { text: error.to_string() }
            }
        }
    }

    fn begin_fold(&mut self, last: u64) -> FoldChanges {
        let target = self.position_at(last).clone();
        match &mut self.unfolded {
            UnfoldedChanges::Alone(changes) => {
                FoldChanges::new(target, self.unfolded_bytes, std::mem::take(changes))
            }
            UnfoldedChanges::Shared(entries) => {
                let mut changes = PendingChanges::default();
                let mut bytes = 0;
                for (_, entry) in entries.iter().take_while(|(position, _)| position.entry <= target.entry) {
                    changes.take(entry, None::<&B>);
                    bytes += entry.size();
                }
                FoldChanges::new(target, bytes, changes)
            }
        }
    }

    fn folded(&self, complete: bool, damage: Option<String>) -> StoreEvent {
        let log = self.limits.fill(self.unfolded_bytes);
        let digest = if complete { self.digest() } else { None };
        StoreEvent::Folded { epoch: self.position.epoch, complete, log, damage, digest }
    }

    /// Verifies that a start could read the log now. Nothing else reads the log while the node runs, and the
    /// operator should learn of a failing disk early.
    fn find_damage(&mut self) -> Option<String> {
        let numbers = self.log.segment_numbers();
        match scan(&mut self.log.disk, &numbers, Some(self.position.clone()), &mut |_, _, _| Ok(())) {
            Ok(LogScan { lost: Some(lost), .. }) => Some(lost.text),
            Ok(LogScan { last, .. }) if last.entry < self.synced.entry => {
                Some(format!("entry {} is damaged", last.entry + 1))
            }
            Ok(_) => None,
            Err(error) => Some(error.to_string()),
        }
    }

    /// Removes superseded manifests. A failure is harmless, because the highest number counts.
    fn remove_old_manifests(&mut self, first: u64) {
        for number in first..self.manifest_number {
            let _ = self.log.disk.remove(&manifest_name(number));
        }
        let _ = self.log.disk.remove(MANIFEST_NEW);
    }
}

/// Joins the first `DAMAGE_LINES_MAX` descriptions of damage into one text, and counts the rest. `None` if
/// there are none.
fn summary(damage: &[String]) -> Option<String> {
    let (first, rest) = damage.split_at(damage.len().min(DAMAGE_LINES_MAX));
    let more = if rest.is_empty() { String::new() } else { format!("; and {} more", rest.len()) };
    (!first.is_empty()).then(|| first.join("; ") + &more)
}

/// The most findings that the manifest and `status` list. A line is up to 2 KiB if it quotes a damaged key.
const DAMAGE_LINES_MAX: usize = 8;
/// The term of a single board's log entries, which no Raft leader has proposed.
const TERM_ALONE: u64 = 0;
