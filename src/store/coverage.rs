//! Finds out from the log alone which versions of a damaged LMDB base it can bring up to date.
//!
//! A base is usable if the log still has every entry after the base's position. So an older version of the
//! base is as good as the newest, as long as the log reaches back to it.

use fogfun_core::state::epoch::Epoch;

use super::entry::EntryContent;
use super::manifest::{CleanStop, Manifest};
use super::recovery::{LogEntryVisitor, LogScan, scan};
use super::segment::{DirectoryListing, SegmentHeader};
use super::{LogDirectory, LogPosition, LostEpochs, OpenError, TermAndVote};

/// Reads the log without the LMDB base, to tell a repair which versions of the base the log can bring up to
/// date. It writes nothing.
pub struct LogCoverageReader<'d, D> {
    disk: &'d mut D,
    numbers: Vec<u64>,
    /// For each segment, the number of the entry that precedes it, in ascending order.
    beginnings: Vec<u64>,
    has_voted: bool,
    is_lost: bool,
    stopped: Option<CleanStop>,
    degraded: Option<LostEpochs>,
}

impl<'d, D: LogDirectory> LogCoverageReader<'d, D> {
    pub fn read(disk: &'d mut D) -> Result<Self, OpenError> {
        let listing = DirectoryListing::read(disk)?;
        let manifest = Manifest::load_if_any(disk, &listing)?;
        let is_lost = manifest.as_ref().is_none_or(|manifest| manifest.ready && listing.logs.is_empty());
        let Manifest { stopped, degraded, shared_end, .. } = manifest.unwrap_or_default();
        let mut beginnings = Vec::new();
        let mut has_voted = shared_end.is_some();
        for &number in &listing.logs {
            let header = SegmentHeader::read(disk, number)?;
            beginnings.extend(header.map(|header| header.follows));
            has_voted |= header.is_some_and(|header| header.term_and_vote.is_some());
        }
        beginnings.sort_unstable();
        Ok(Self { disk, numbers: listing.logs, beginnings, has_voted, is_lost, stopped, degraded })
    }

    /// Whether the directory once had a log, and has none now.
    pub fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// The loss of committed epochs that an earlier start recorded in the manifest, if any.
    pub fn degraded(&self) -> Option<&LostEpochs> {
        self.degraded.as_ref()
    }

    /// Whether the log has every entry since the directory was created.
    pub fn is_complete(&self) -> bool {
        self.beginnings.first() == Some(&0)
    }

    /// Whether the board belongs to a cluster.
    pub fn is_shared(&mut self) -> Result<bool, OpenError> {
        // Only a cluster member has a term or vote. Scanning the newest segment is enough, since its header
        // repeats the term and vote of the older ones.
        let position =
            LogPosition { entry: self.beginnings.last().copied().unwrap_or(0), ..LogPosition::default() };
        Ok(self.has_voted
            || self.scan(position, &mut |_, _, _| Ok(()))?.term_and_vote != TermAndVote::default())
    }

    /// The last log entry that a start could replay onto a database that has the entries up to `position`.
    /// `None` if the log begins after `position`, so that entries are missing between them.
    pub fn end_from(&mut self, position: &LogPosition) -> Result<Option<u64>, OpenError> {
        match self.scan(position.clone(), &mut |_, _, _| Ok(())) {
            Err(OpenError::BaseLost { .. }) => Ok(None),
            scanned => Ok(Some(scanned?.last.entry)),
        }
    }

    /// The last log entry that the database contained at the last clean stop, and the database's hash then.
    pub fn base_at_stop(&self) -> Option<(u64, u64)> {
        self.stopped.as_ref().map(|stopped| (stopped.folded, stopped.digest))
    }

    /// The entry after which a replay should start if there is no usable database: the earliest segment
    /// boundary from which the replay gets furthest into the log.
    pub fn beginning(&mut self) -> Result<Option<u64>, OpenError> {
        let mut best = None;
        for entry in self.beginnings.clone().into_iter().rev() {
            let end = self.end_from(&LogPosition { entry, ..LogPosition::default() })?;
            best = best.max(end.map(|end| (end, std::cmp::Reverse(entry))));
        }
        Ok(best.map(|(_, entry)| entry.0))
    }

    /// Rebuilds a database's lost `LogPosition` for the log entry `entry`. Epoch and time
    /// come from `older` or from the last clean stop, whichever is later. If a frame follows, the epoch is
    /// the one before that frame's.
    pub fn position_at(&mut self, entry: u64, older: &LogPosition) -> Result<LogPosition, OpenError> {
        let stopped = self.stopped.as_ref().map(CleanStop::synced).filter(|stop| older.entry < stop.entry);
        let mut position = LogPosition { entry, ..stopped.unwrap_or_else(|| older.clone()) };
        let mut next = None;
        self.scan(position.clone(), &mut |_, content, _| {
            if let EntryContent::Frame { head, .. } = content {
                next.get_or_insert(head.epoch());
            }
            Ok(())
        })?;
        position.epoch = next.map_or(position.epoch, |next| Epoch(next.0.saturating_sub(1)));
        Ok(position)
    }

    /// Visits each key in the log, including those that a base already holds.
    pub fn keys(&mut self, visit: &mut dyn FnMut(&[u8])) -> Result<(), OpenError> {
        let Some(entry) = self.beginning()? else { return Ok(()) };
        self.scan(LogPosition { entry, ..LogPosition::default() }, &mut |_, content, _| {
            content.visit(|key, _| visit(key))
        })
        .map(drop)
    }

    fn scan(&mut self, position: LogPosition, visit: &mut LogEntryVisitor<'_>) -> Result<LogScan, OpenError> {
        scan(
            self.disk,
            &self.numbers,
            Some(position).filter(|position| *position != LogPosition::default()),
            visit,
        )
    }
}
