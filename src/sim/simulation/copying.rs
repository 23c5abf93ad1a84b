//! Copies a base to a board that is too far behind to catch up from the log.
//!
//! As in the host's copier, the base travels in parts while folds continue.

use embassy_time::Duration;
use fogfun_cluster::{BoardId, MemberInput};
use fogfun_store::fake::base::SimBase;
use fogfun_store::part::{BaseChunk, IncomingDatabaseCopy};
use fogfun_store::{BaseWriter, LogPosition};

use super::event::{BoardEvent, BoardIndex, PeerMessage};
use super::planted_mistakes::PlantedMistake;
use super::{PipeId, Simulation};

/// An incoming copy of a base.
pub(super) struct DatabaseDownload {
    from: BoardId,
    copy: IncomingDatabaseCopy<SimBase>,
    /// Counts this process's requests for parts.
    asked: u64,
}

impl Simulation {
    /// Replaces the base with a complete copy, unless the base is newer by now. Returns whether it did.
    pub(super) fn settle_copy(&mut self, index: BoardIndex) -> bool {
        let board = &mut self.boards[index.0];
        let copy = board.arrived.take().filter(|copy| entry_of(&board.base) <= entry_of(copy));
        copy.map(|copy| board.base = copy).is_some()
    }

    pub(super) fn begin_copy(&mut self, index: BoardIndex, from: BoardId) {
        let base = SimBase::new(&self.boards[index.0].disk);
        let Some(cluster_machines) = &mut self.boards[index.0].member else { return };
        let download = &mut cluster_machines.download;
        let asked = download.as_ref().map_or(0, |download| download.asked);
        self.trace.remark(self.now, &format!("board {} asks for a base", index.0));
        *download = Some(DatabaseDownload { from, copy: IncomingDatabaseCopy::into_empty(base), asked });
        self.ask_for_part(index);
    }

    fn ask_for_part(&mut self, index: BoardIndex) {
        let member = self.boards[index.0].member.as_mut();
        let Some(download) = member.and_then(|member| member.download.as_mut()) else { return };
        let Some(from_key) = download.copy.wanted().map(<[u8]>::to_vec) else { return };
        download.asked += 1;
        let from = download.from;
        let asked = download.asked;
        self.send_to_peer(index, from, PeerMessage::Ask { from_key });
        self.schedule_for(index, self.now + ANSWER_TIME_MAX, BoardEvent::Unanswered { asked });
    }

    /// Restarts the copy if request number `asked` is still unanswered.
    pub(super) fn ask_again(&mut self, index: BoardIndex, asked: u64) {
        if let Some(download) = self.boards[index.0].member.as_ref().and_then(|it| it.download.as_ref())
            && download.asked == asked
        {
            self.begin_copy(index, download.from);
        }
    }

    /// Schedules the read of a part. The disk may be slow, and folds continue meanwhile.
    pub(super) fn read_part_soon(&mut self, index: BoardIndex, to: BoardId, from_key: Vec<u8>) {
        if self.chance(self.plan.faults.disk_hangs_one_in) {
            self.hang(PipeId::Copier(index), 2 * ANSWER_TIME_MAX);
        }
        let at = self.arrival(PipeId::Copier(index));
        self.schedule_for(index, at, BoardEvent::ReadPart { to, from_key });
    }

    pub(super) fn read_part(&mut self, index: BoardIndex, to: BoardId, from_key: Vec<u8>) {
        let base = &self.boards[index.0].base;
        // The position is read first: the values may be newer than the position, but never older.
        if let (Ok(position), Ok(part)) = (base.position(), BaseChunk::read(base, &from_key, PART_BYTES)) {
            self.send_to_peer(index, to, PeerMessage::Part { from_key, position, part });
        }
    }

    pub(super) fn take_part(
        &mut self,
        index: BoardIndex,
        from: BoardId,
        from_key: &[u8],
        position: Option<LogPosition>,
        part: BaseChunk,
    ) {
        let own = entry_of(&self.boards[index.0].base);
        let Some(cluster_machines) = &mut self.boards[index.0].member else { return };
        let download = &mut cluster_machines.download;
        let Some(now) = download.as_mut().filter(|download| download.from == from) else { return };
        let is_first = now.copy.wanted().is_some_and(<[u8]>::is_empty);
        if is_first && position.as_ref().map_or(0, |position| position.entry) < own {
            // The log that follows the other base is gone. The timeout will repeat the request.
            return;
        }
        let last_position = position.clone();
        // Fails if the disk has failed, or if the part answers an abandoned request.
        let Ok(true) = now.copy.take(from_key, position, part) else { return };
        let is_planted =
            matches!(self.plan.mistake, PlantedMistake::HalfACopy | PlantedMistake::CopyBehindFold);
        if now.copy.wanted().is_some() && self.plan.mistake != PlantedMistake::HalfACopy {
            return self.ask_for_part(index);
        }
        let Some(mut base) = download.take().map(|download| download.copy.into_base()) else { return };
        if is_planted {
            let _failed = base.apply(&mut std::iter::empty(), last_position.as_ref());
        }
        self.counts.copies += 1;
        self.boards[index.0].arrived = Some(base);
        if !self.draws_crash(index, self.plan.store_crash_one_in) {
            return self.handle_member(index, MemberInput::Copied { wall_ms: self.wall_ms(index) });
        }
        // The copy's name is durable only after a sync of the directory.
        if self.random.bool() {
            self.boards[index.0].arrived = None;
        }
        self.crash(index);
    }
}

fn entry_of(base: &SimBase) -> u64 {
    base.position().ok().flatten().map_or(0, |position| position.entry)
}

/// Bytes of a part: a few keys, so that a base has many.
const PART_BYTES: usize = 300;
/// The timeout of a request for a part.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
