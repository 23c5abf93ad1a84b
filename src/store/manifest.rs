//! The manifest of a data directory: a small file that is written at the first start and at a clean stop.
//!
//! ```text
//! sealed ("FOGFUNMF"), CBOR map
//!   0 format (1) │ 1 identity │ 2 key groups │ 3 hash name │ 4 ready
//!   5 degraded { 0 first epoch │ 1 last epoch │ 2 text │ 3 Unix ms of the last intact epoch }
//!   6 damaged: what an audit found wrong with the base
//!   8 stopped { 0 entry │ 1 epoch │ 2 view │ 3 runtime ms │ 4 proven pair │ 5 folded entry │ 6 digest }
//!   9 lacks: a loss that left no trace in log or base
//!   10 lost end [term, entry]: how far a damaged shared log may have reached
//!   11 shared end { 0 term │ 1 entry │ 2 ballot │ 3 segment }: a member's last clean stop
//!   12 a member has lost its whole log │ 13 the number of committed entries that a member has given up
//! the same once more, in the next block of 4 KiB
//! ```
//! The store writes `manifest.new`, syncs it, renames it to `manifest-` plus the next number, syncs the
//! directory, and removes the previous manifest. The highest number counts. The second manifest sets `ready`
//! once the first segment is durable, so a directory that is ready and has no log has lost it.
//!
//! If neither copy of the manifest can be read, the segments' headers supply the data directory's random id.

use std::cmp::Ordering;
use std::{fmt, io};

use fogfun_core::limits::KEY_GROUPS;
use fogfun_core::state::epoch::{Epoch, EpochTimestamp, utc};

use super::sealed_block::{seal, unseal};
use super::segment::{
    DirectoryListing, FORMAT, LogFileName, MANIFEST_NEW, PAGE_BYTES, SegmentBytes, SegmentHeader,
};
use super::{LogDirectory, LogPosition, OpenError, TermAndVote};

/// Epochs that were committed and that the storage lost.
#[derive(minicbor::Encode, minicbor::Decode, Clone, PartialEq, Eq, Debug)]
#[cbor(map)]
pub struct LostEpochs {
    #[n(0)]
    first: u64,
    #[n(1)]
    last: u64,
    /// The damage and its location, for the operator.
    #[n(2)]
    pub text: String,
    /// The Unix time of the last intact epoch in milliseconds, if the clock was synchronised then.
    #[n(3)]
    since_ms: Option<u64>,
}

impl LostEpochs {
    /// Records that the epochs from `first` on are lost. `last` is the highest epoch that is known to have
    /// existed.
    pub fn new(first: Epoch, last: Epoch, text: String) -> Self {
        Self { first: first.0, last: last.0.max(first.0), text, since_ms: None }
    }

    /// Describes the loss of all epochs after the log position `intact`. `last` is the highest epoch that is
    /// known to have existed.
    pub(super) fn behind(intact: &LogPosition, last: Epoch, text: String) -> Self {
        let EpochTimestamp { runtime_ms, proven } = intact.time;
        let since_ms =
            proven.map(|(then_ms, wall_ms)| wall_ms.saturating_add(runtime_ms).saturating_sub(then_ms));
        Self { since_ms, ..Self::new(intact.epoch.next(), last, text) }
    }

    pub fn first(&self) -> Epoch {
        Epoch(self.first)
    }

    /// The last epoch that is known to be lost. Later epochs may have been lost too, without leaving a trace.
    pub fn last(&self) -> Epoch {
        Epoch(self.last)
    }

    pub(super) fn merged(self, earlier: Option<Self>) -> Self {
        let Some(earlier) = earlier else { return self };
        let first = self.first.min(earlier.first);
        let last = self.last.max(earlier.last);
        Self { first, last, text: self.text, since_ms: self.since_ms.min(earlier.since_ms) }
    }
}

/// Describes the loss to the operator. It lists no ids, because a lost epoch may have changed any id.
impl fmt::Display for LostEpochs {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let since =
            self.since_ms.map_or_else(|| "an unknown time (the clock was not synchronised)".to_owned(), utc);
        write!(
            formatter,
            "lost epochs {} and later: every id's changes since {since} may be lost",
            self.first
        )
    }
}

/// Where the log and the LMDB base of a single board ended at its last clean stop. Without this record, a
/// start could not tell whether the log's last entries were lost or never written.
#[derive(minicbor::Encode, minicbor::Decode, Clone, PartialEq, Eq, Debug)]
#[cbor(map)]
pub(super) struct CleanStop {
    #[n(0)]
    entry: u64,
    #[n(1)]
    epoch: u64,
    #[n(2)]
    view: u64,
    #[n(3)]
    runtime_ms: u64,
    #[n(4)]
    proven: Option<(u64, u64)>,
    /// The last log entry that the database contained at the stop.
    #[n(5)]
    pub(super) folded: u64,
    /// The hash of the database at the stop. A repair uses it to recognise that version if the database's
    /// stored sums are lost.
    #[n(6)]
    pub(super) digest: u64,
}

impl CleanStop {
    pub(super) fn new(synced: &LogPosition, folded: u64, digest: u64) -> Self {
        let LogPosition { entry, epoch, view, time: EpochTimestamp { runtime_ms, proven }, .. } = *synced;
        Self { entry, epoch: epoch.0, view, runtime_ms, proven, folded, digest }
    }

    /// The position at which the log ended at the clean stop.
    pub(super) fn synced(&self) -> LogPosition {
        let time = EpochTimestamp { runtime_ms: self.runtime_ms, proven: self.proven };
        LogPosition {
            entry: self.entry,
            epoch: Epoch(self.epoch),
            view: self.view,
            time,
            ..LogPosition::default()
        }
    }

    /// Describes the lost epochs if the log, which now ends at `last`, was longer at the clean stop.
    pub(super) fn lost_behind(&self, last: &LogPosition) -> Option<LostEpochs> {
        let found = last.entry;
        let synced = self.entry;
        let text =
            format!("the log ends at entry {found}, and ended at entry {synced} when the node stopped");
        (found < synced).then(|| LostEpochs::behind(last, Epoch(self.epoch), text))
    }
}

/// Where the log of a member ended at its last clean stop, and what the member had voted for.
#[derive(minicbor::Encode, minicbor::Decode, Clone, Copy, PartialEq, Eq, Debug)]
#[cbor(map)]
pub(super) struct MemberLogEnd {
    /// The term of `entry`.
    #[n(0)]
    pub(super) term: u64,
    #[n(1)]
    pub(super) entry: u64,
    #[n(2)]
    pub(super) term_and_vote: TermAndVote,
    /// The number of the newest segment.
    #[n(3)]
    pub(super) segment: u64,
}

impl MemberLogEnd {
    /// Whether a log that ends at `last` has lost entries since the last clean stop.
    ///
    /// A leader may truncate the log after the next start, so this record is valid only while no later
    /// segment exists. Every start creates a segment, so no start has to erase the record.
    pub(super) fn is_lost(&self, listing: &DirectoryListing, last: &LogPosition) -> bool {
        let newest = listing.logs.last().copied().unwrap_or(0);
        match newest.cmp(&self.segment) {
            Ordering::Less => true,
            Ordering::Equal => last.entry < self.entry,
            Ordering::Greater => false,
        }
    }
}

#[derive(minicbor::Encode, minicbor::Decode, Clone, Default, PartialEq, Eq, Debug)]
#[cbor(map)]
pub(super) struct Manifest {
    #[n(0)]
    format: u32,
    #[n(1)]
    pub(super) identity: u64,
    #[n(2)]
    key_groups: u16,
    #[n(3)]
    hash: String,
    #[n(4)]
    pub(super) ready: bool,
    #[n(5)]
    pub(super) degraded: Option<LostEpochs>,
    #[n(6)]
    pub(super) damaged: Option<String>,
    #[n(8)]
    pub(super) stopped: Option<CleanStop>,
    #[n(9)]
    pub(super) lacks: Option<String>,
    #[n(10)]
    pub(super) lost_end: Option<(u64, u64)>,
    #[n(11)]
    pub(super) shared_end: Option<MemberLogEnd>,
    /// Set if this cluster member has lost its whole log, until a leader has sent it the missing entries.
    #[n(12)]
    pub(super) is_log_lost: Option<bool>,
    /// How many committed entries this cluster member discarded because the leader had lost them. Cleared
    /// when the operator accepts the loss.
    #[n(13)]
    pub(super) given_up: Option<u64>,
}

impl Manifest {
    pub(super) fn new(identity: u64) -> Self {
        Self { format: FORMAT, identity, key_groups: KEY_GROUPS, hash: HASH.to_owned(), ..Self::default() }
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        seal(&mut out, MAGIC, self);
        let length = out.len();
        out.resize(length.next_multiple_of(PAGE_BYTES), 0);
        out.extend_from_within(..length);
        out
    }

    /// Reads the directory's manifest, or rebuilds it. Also returns whether the file has two intact copies.
    pub(super) fn load<D: LogDirectory>(
        disk: &mut D,
        listing: &DirectoryListing,
    ) -> Result<(Self, bool), OpenError> {
        let Some(&number) = listing.manifests.last() else {
            return Ok((Self::rebuild(disk, listing)?.ok_or(OpenError::ManifestLost)?, false));
        };
        let mut file = SegmentBytes::default();
        file.read(disk, &manifest_name(number))?;
        let places = (0..file.bytes.len()).step_by(PAGE_BYTES);
        let mut copies = places.filter_map(|place| unseal::<Self>(&file.bytes[place..], MAGIC));
        let Some(manifest) = copies.next() else {
            return Ok((Self::rebuild(disk, listing)?.ok_or(OpenError::ManifestDamaged)?, false));
        };
        if manifest.ready && number == SET_ASIDE && listing.logs.is_empty() {
            return Err(OpenError::RestoreUnfinished);
        }
        let is_whole = copies.next().as_ref() == Some(&manifest);
        Ok((manifest.understood()?, is_whole))
    }

    /// Like [`load`](Self::load); `None` if neither a manifest nor a segment's header can be read.
    pub(super) fn load_if_any<D: LogDirectory>(
        disk: &mut D,
        listing: &DirectoryListing,
    ) -> Result<Option<Self>, OpenError> {
        match Self::load(disk, listing) {
            Err(OpenError::ManifestLost | OpenError::ManifestDamaged) => Ok(None),
            loaded => Ok(Some(loaded?.0)),
        }
    }

    /// Makes a manifest from the newest segment whose header can be read.
    fn rebuild<D: LogDirectory>(disk: &mut D, listing: &DirectoryListing) -> Result<Option<Self>, OpenError> {
        for &number in listing.logs.iter().rev() {
            if let Some(SegmentHeader { format, identity, .. }) = SegmentHeader::read(disk, number)? {
                let lacks = Some(REBUILT.to_owned());
                return Self { format, ready: true, lacks, ..Self::new(identity) }.understood().map(Some);
            }
        }
        Ok(None)
    }

    fn understood(self) -> Result<Self, OpenError> {
        if self.format != FORMAT || self.key_groups != KEY_GROUPS || self.hash != HASH {
            let Self { format, key_groups, hash, .. } = self;
            return Err(OpenError::Incompatible { format, key_groups, hash });
        }
        Ok(self)
    }

    /// Durably saves this as the directory's manifest `number`.
    pub(super) fn save<D: LogDirectory>(&self, disk: &mut D, number: u64) -> io::Result<()> {
        match disk.remove(MANIFEST_NEW) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut file = disk.create(MANIFEST_NEW)?;
        disk.write(&mut file, 0, &self.encode())?;
        disk.sync(&mut file)?;
        disk.rename(MANIFEST_NEW, &manifest_name(number))?;
        disk.sync_directory()
    }
}

/// Reads the data directory's identity (its random id) from the manifest, for use when the store cannot be
/// opened.
pub fn identity<D: LogDirectory>(disk: &mut D) -> Result<u64, OpenError> {
    let listing = DirectoryListing::read(disk)?;
    Ok(Manifest::load(disk, &listing)?.0.identity)
}

/// Marks an empty directory as the target of a restore or copy of a database. Until [`found`] is called,
/// every start and repair refuses the directory.
pub fn set_aside<D: LogDirectory>(disk: &mut D, identity: u64) -> io::Result<()> {
    Manifest { ready: true, ..Manifest::new(identity) }.save(disk, SET_ASIDE)
}

/// Finishes a restore or copy: declares the directory's database complete and durable. The next start
/// continues the log where the database ends, and reports the text `lacks` as data loss.
pub fn found<D: LogDirectory>(disk: &mut D, identity: u64, lacks: Option<String>) -> io::Result<()> {
    Manifest { lacks, ..Manifest::new(identity) }.save(disk, SET_ASIDE + 1)
}

/// Lets a directory that has lost its log continue from its database, which ends at `position`, and records
/// the later epochs as lost. If the directory's identity is lost too, `entropy` becomes the new one.
pub fn give_up_log<D: LogDirectory>(
    disk: &mut D,
    position: &LogPosition,
    entropy: u64,
) -> Result<(), OpenError> {
    let listing = DirectoryListing::read(disk)?;
    let mut manifest = Manifest::load_if_any(disk, &listing)?.unwrap_or_else(|| Manifest::new(entropy));
    let last = manifest.stopped.take().map_or(position.epoch, |stopped| stopped.synced().epoch);
    let lost = LostEpochs::behind(position, last, "the log is lost".to_owned());
    manifest.degraded = Some(lost.merged(manifest.degraded.take()));
    manifest.ready = false;
    Ok(manifest.save(disk, listing.manifests.last().map_or(SET_ASIDE, |last| *last) + 1)?)
}

/// Records in the manifest that this cluster member discards `entries` committed entries. `text` describes
/// the loss to the operator. The store must not be open.
pub fn note_given_up<D: LogDirectory>(disk: &mut D, entries: u64, text: String) -> Result<(), OpenError> {
    let listing = DirectoryListing::read(disk)?;
    let (mut manifest, _) = Manifest::load(disk, &listing)?;
    manifest.given_up = Some(entries);
    manifest.lacks = Some(text);
    Ok(manifest.save(disk, listing.manifests.last().map_or(SET_ASIDE, |last| *last) + 1)?)
}

pub(super) fn manifest_name(number: u64) -> String {
    debug_assert_eq!(LogFileName::parse(&format!("manifest-{number:016x}")), LogFileName::Manifest(number));
    format!("manifest-{number:016x}")
}

const MAGIC: [u8; 8] = *b"FOGFUNMF";
/// The number of the manifest during a restore. If it is `ready` and there is no log, the restore was
/// interrupted, because the first manifest of any other directory is not `ready`.
const SET_ASIDE: u64 = 1;
/// The hash function that maps an id to its key group.
const HASH: &str = "xxh3-64";
const REBUILT: &str = "the manifest could not be read and was rebuilt; it holds no state, but the record of \
    an earlier loss may be gone";
