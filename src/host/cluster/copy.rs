//! Copies the LMDB base to a board that needs log entries which the other boards have already deleted.
//!
//! ```text
//!  receiver                                             sender
//!    ├── Ask: from this key on ─────────────────────────▶ │ reads a part
//!    │ ◀──── Part: keys, values, where the next begins ── ┤
//!    └ writes it to `base.part`, and asks for the next
//! ```
//! After the last part, `base.part` is renamed to `base.new` and the process restarts. [`settle`] then swaps
//! the bases. The old base stays until then, so a board never has a partial one.
//!
//! - One part is in flight at a time, so Raft's votes never wait long behind a part.
//! - The sender keeps applying its log to its base, so a part may have values that are newer than the first
//!   part's log position. Replaying the log after that position writes them again. The copy's position
//!   records how new its values may be; the copy is comparable with other bases only from that entry on.
//! - Copying runs on its own thread, because disks are slow.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

use bytes::Bytes;
use fogfun_cluster::repair::RepairHistory;
use fogfun_core::limits::Limit;
use fogfun_core::state::base::BaseError;
use fogfun_disk::base::{LmdbBase, LmdbReader, decode_position};
use fogfun_disk::files::{sync_directory, unless_missing};
use fogfun_process::spawn_thread;
use fogfun_store::part::{BaseChunk, IncomingDatabaseCopy, PART_BYTES};
use fogfun_store::{BaseWriter, LogDirectory, Store};
use serde::{Deserialize, Serialize};

#[derive(Debug)]
pub enum CopierInput {
    /// Start to copy the LMDB base of board `from` to this board.
    Begin { from: u64 },
    /// A frame from the [`DatabaseCopier`] of board `from`.
    Frame { from: u64, frame: Bytes },
}

/// An output of the [`DatabaseCopier`].
#[derive(Debug)]
pub enum CopyOutput {
    /// Send these bytes to the copier of `board`.
    Send { board: u64, bytes: Vec<u8> },
    /// This board has received the complete copy of the LMDB base. The next restart installs it.
    Complete,
    /// The attempt failed, and will be retried.
    Failed { text: String },
}

pub struct DatabaseCopier {
    pub data: PathBuf,
    pub map_bytes: usize,
    pub reader: LmdbReader,
    pub emit: Box<dyn Fn(CopyOutput) + Send>,
}

#[derive(Serialize, Deserialize)]
enum CopyMessage {
    Ask {
        from_key: Vec<u8>,
    },
    Part {
        /// The key at which this part begins, repeated from the `Ask` that it answers.
        from_key: Vec<u8>,
        /// The encoded log position up to which the sender's LMDB base was current when the part was read.
        position: Vec<u8>,
        part: Vec<u8>,
    },
}

/// A copy of another board's LMDB base that this board is receiving.
struct DatabaseDownload {
    from: u64,
    /// `None` between a failed attempt and the next one.
    copy: Option<IncomingDatabaseCopy<LmdbBase>>,
    /// When to repeat the request, or to start the next attempt.
    due: Instant,
}

impl DatabaseCopier {
    /// Starts the copier's thread, which ends when all senders are dropped.
    pub fn spawn(self) -> io::Result<Sender<CopierInput>> {
        let (sender, jobs) = std::sync::mpsc::channel();
        spawn_thread("copier", move || self.run(&jobs))?;
        Ok(sender)
    }

    fn run(self, jobs: &Receiver<CopierInput>) {
        let mut download: Option<DatabaseDownload> = None;
        loop {
            let job = match &download {
                None => jobs.recv().map_err(|_| RecvTimeoutError::Disconnected),
                Some(DatabaseDownload { due, .. }) => {
                    jobs.recv_timeout(due.saturating_duration_since(Instant::now()))
                }
            };
            let done = match job {
                // Replacing `download` closes an unfinished copy before `ask` opens a new one, because an
                // LMDB base must not be opened twice.
                Ok(CopierInput::Begin { from }) => {
                    self.ask(download.insert(DatabaseDownload { from, copy: None, due: Instant::now() }))
                }
                Ok(CopierInput::Frame { from, frame }) => self.handle(from, &frame, &mut download),
                // A part was lost, or the last attempt failed.
                Err(RecvTimeoutError::Timeout) => {
                    download.as_mut().map_or(Ok(()), |download| self.ask(download))
                }
                Err(RecvTimeoutError::Disconnected) => return,
            };
            if let Err(error) = done {
                self.give_up(download.as_mut());
                (self.emit)(CopyOutput::Failed { text: error.to_string() });
            }
        }
    }

    fn handle(
        &self,
        from: u64,
        frame: &[u8],
        download: &mut Option<DatabaseDownload>,
    ) -> Result<(), BaseError> {
        match postcard::from_bytes(frame) {
            Ok(CopyMessage::Ask { from_key }) => {
                if let Err(error) = self.answer(from, from_key) {
                    (self.emit)(CopyOutput::Failed { text: error.to_string() });
                }
            }
            Ok(CopyMessage::Part { from_key, position, part }) => {
                let now = download.as_mut().filter(|download| download.from == from);
                let Some(now) = now else { return Ok(()) };
                let (Some(copy), Some(part)) = (&mut now.copy, BaseChunk::decode(&part)) else {
                    return Ok(());
                };

                let is_first = copy.wanted().is_some_and(<[u8]>::is_empty);
                if is_first && entry_of(&position) < entry_of(&self.reader.encoded_position()?) {
                    // This board's LMDB base is newer than the offered copy, so its log no longer has the
                    // entries that follow the copy. Ignore the part, and ask again after the timeout.
                    return Ok(());
                }

                if !copy.take(&from_key, decode_position(&position), part)? {
                    return Ok(());
                }
                if copy.wanted().is_some() {
                    return self.ask(now);
                }

                // Close the base before renaming it.
                now.copy = None;
                self.finish().map_err(failed)?;
                *download = None;
            }
            // Ignore a message that cannot be decoded: it comes from a newer version of FogFun.
            Err(_) => {}
        }
        Ok(())
    }

    /// Sends `board` the part of this board's LMDB base that begins at `from_key`.
    fn answer(&self, board: u64, from_key: Vec<u8>) -> Result<(), BaseError> {
        let (position, read) = loop {
            let position = self.reader.encoded_position()?;
            let part = BaseChunk::read(&self.reader, &from_key, PART_BYTES)?;
            // If log entries were folded into the base during the read, `position` (the base's log position)
            // no longer matches the values, so read the part again.
            if self.reader.encoded_position()? == position {
                break (position, part);
            }
        };
        let mut part = Vec::new();
        read.encode(&mut part);
        self.send(board, &CopyMessage::Part { from_key, position, part });
        Ok(())
    }

    /// Requests the next part. After a failed attempt, the copy starts from the beginning.
    fn ask(&self, download: &mut DatabaseDownload) -> Result<(), BaseError> {
        download.due = Instant::now() + ANSWER_TIME_MAX.get();
        if download.copy.is_none() {
            let directory = self.data.join(PART);
            remove(&directory).map_err(failed)?;
            let (base, _) = LmdbBase::open(&directory, self.map_bytes)?;
            download.copy = Some(IncomingDatabaseCopy::into_empty(base));
        }
        if let Some(from_key) = download.copy.as_ref().and_then(IncomingDatabaseCopy::wanted) {
            self.send(download.from, &CopyMessage::Ask { from_key: from_key.to_vec() });
        }
        Ok(())
    }

    /// Deletes the partial copy, since this board's log may need the space.
    fn give_up(&self, download: Option<&mut DatabaseDownload>) {
        if let Some(download) = download {
            download.copy = None;
            download.due = Instant::now() + PAUSE.get();
        }
        let _tried_again = remove(&self.data.join(PART));
    }

    fn finish(&self) -> io::Result<()> {
        std::fs::File::create(self.data.join(PART).join(FRESH))?;
        sync_directory(&self.data.join(PART))?;
        std::fs::rename(self.data.join(PART), self.data.join(NEW))?;
        sync_directory(&self.data)?;
        (self.emit)(CopyOutput::Complete);
        Ok(())
    }

    fn send(&self, board: u64, message: &CopyMessage) {
        match postcard::to_vec(message) {
            Ok(bytes) => (self.emit)(CopyOutput::Send { board, bytes }),
            Err(error) => unreachable!("bytes in memory always encode: {error}"),
        }
    }
}

fn entry_of(position: &[u8]) -> u64 {
    decode_position(position).map_or(0, |position| position.entry)
}

/// Returns the index of the last log entry that the LMDB base in the directory `base` includes, or 0 if that
/// cannot be read.
pub fn folded(base: &Path, map_bytes: usize) -> u64 {
    let opened = LmdbBase::open_read_only(base, map_bytes);
    opened.and_then(|(_, reader)| reader.encoded_position()).map_or(0, |position| entry_of(&position))
}

/// Replaces the LMDB base with the copy received from another board. Deletes the copy instead if it is
/// incomplete, or older than the base, since the log does not reach back to it. The caller must hold the
/// directory's lock.
pub fn settle(data: &Path, map_bytes: usize) -> io::Result<()> {
    remove(&data.join(PART))?;
    if data.join(NEW).try_exists()? {
        let entry = |name: &str| folded(&data.join(name), map_bytes);
        if entry(NEW) < entry("base") {
            // The copy is discarded, so no repair has happened. Delete the record of the repair, which would
            // delay the next attempt.
            let _none_there = std::fs::remove_file(data.join(REPAIRED));
            return remove(&data.join(NEW));
        }
        remove(&data.join("base"))?;
        std::fs::rename(data.join(NEW), data.join("base"))?;
        sync_directory(data)?;
    }
    Ok(())
}

/// Ends the alarm about a damaged LMDB base once [`settle`] has replaced that base.
pub fn end_alarm<D: LogDirectory, B: BaseWriter>(data: &Path, store: &mut Store<D, B>) -> io::Result<()> {
    let base = data.join("base");
    if base.join(FRESH).try_exists()? {
        store.forget_damage()?;
        std::fs::remove_file(base.join(FRESH))?;
        sync_directory(&base)?;
    }
    Ok(())
}

/// Reads the file [`REPAIRED`]: when a damaged LMDB base was last replaced, and how many times in a row.
pub fn repairs(data: &Path) -> RepairHistory {
    let text = std::fs::read_to_string(data.join(REPAIRED)).unwrap_or_default();
    let (at_ms, in_a_row) = text.split_once(' ').unwrap_or((&text, "1"));
    let both = at_ms.parse().ok().zip(in_a_row.parse().ok());
    both.map(|(at_ms, in_a_row)| RepairHistory { at_ms, in_a_row }).unwrap_or_default()
}

fn remove(directory: &Path) -> io::Result<()> {
    unless_missing(std::fs::remove_dir_all(directory))
}

fn failed(error: io::Error) -> BaseError {
    BaseError::Failed(error.to_string())
}

/// The file that records when this board's LMDB base was last replaced because it was damaged.
pub const REPAIRED: &str = "log/healed";
/// A marker file in the directory of a copy. It is removed once the store has cleared its record of the
/// previous base's damage.
const FRESH: &str = "fresh";
/// The directory into which another board's LMDB base is being copied.
const PART: &str = "base.part";
/// The directory of a completely copied LMDB base, which the next start installs.
const NEW: &str = "base.new";
/// An unanswered request for a part of the LMDB base is repeated after this long. Reading or writing one part
/// takes less.
const ANSWER_TIME_MAX: Limit<Duration> =
    Limit { real: Duration::from_secs(10), tiny: Duration::from_secs(1) };
/// Delay after a failed attempt, so that a disk without room for a copy is not filled continually.
const PAUSE: Limit<Duration> = Limit { real: Duration::from_secs(60), tiny: Duration::from_secs(1) };

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use fogfun_core::state::base::BaseRead;
    use fogfun_store::LogPosition;

    use super::*;

    const MAP_BYTES: usize = 16 * 1024 * 1024;

    fn values(reader: &LmdbReader) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut values = Vec::new();
        let mut take = |key: &[u8], value: &[u8]| {
            values.push((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        };
        reader.seek(&[], &mut take).unwrap();
        values
    }

    /// Starts a copier on an empty base. Returns its input and output channels.
    fn copier(data: &Path) -> (Sender<CopierInput>, Receiver<CopyOutput>) {
        let (_, reader) = LmdbBase::open(&data.join("base"), MAP_BYTES).unwrap();
        let (sender, outputs) = std::sync::mpsc::channel();
        let emit = Box::new(move |output| drop(sender.send(output)));
        let copier = DatabaseCopier { data: data.to_owned(), map_bytes: MAP_BYTES, reader, emit };
        (copier.spawn().unwrap(), outputs)
    }

    fn asks(outputs: &Receiver<CopyOutput>) -> (u64, Vec<u8>) {
        match outputs.recv_timeout(Duration::from_secs(20)).unwrap() {
            CopyOutput::Send { board, bytes } => match postcard::from_bytes(&bytes).unwrap() {
                CopyMessage::Ask { from_key } => (board, from_key),
                CopyMessage::Part { .. } => panic!("no part was requested"),
            },
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_copy_resumes_after_lost_parts_and_restarts_with_another_source() {
        let data = tempfile::tempdir().unwrap();
        let (jobs, outputs) = copier(data.path());
        // The copier repeats its last request each second, also while its next job is on the way.
        let asks_after = |last: (u64, Vec<u8>)| {
            std::iter::repeat_with(|| asks(&outputs)).take(20).find(|ask| *ask != last).unwrap()
        };
        jobs.send(CopierInput::Begin { from: 1 }).unwrap();
        assert_eq!(asks(&outputs), (1, vec![]));
        let part = BaseChunk { records: Vec::new(), next_key: b"k".to_vec() };
        let mut encoded = Vec::new();
        part.encode(&mut encoded);
        let message = CopyMessage::Part { from_key: Vec::new(), position: Vec::new(), part: encoded };
        let frame = Bytes::from(postcard::to_vec(&message).unwrap());
        jobs.send(CopierInput::Frame { from: 1, frame }).unwrap();
        assert_eq!(
            [asks_after((1, vec![])), asks(&outputs)],
            [(1, b"k".to_vec()), (1, b"k".to_vec())],
            "it asks again"
        );
        // Board 1 is gone for good.
        jobs.send(CopierInput::Begin { from: 2 }).unwrap();
        assert_eq!(asks_after((1, b"k".to_vec())), (2, vec![]));
    }

    #[test]
    fn a_vote_waits_behind_one_part_at_most() {
        let data = tempfile::tempdir().unwrap();
        let (jobs, outputs) = copier(data.path());
        let begin = Instant::now();
        jobs.send(CopierInput::Begin { from: 1 }).unwrap();
        assert_eq!([asks(&outputs), asks(&outputs)], [(1, vec![]), (1, vec![])]);
        assert!(begin.elapsed() >= ANSWER_TIME_MAX.get(), "more than one part is under way");
        let on_100_mbit = Duration::from_micros(PART_BYTES as u64 * 8 / 100);
        assert!(on_100_mbit < Duration::from_millis(30), "{on_100_mbit:?}");
    }

    #[test]
    fn a_copy_that_fails_is_tried_again_and_takes_no_room_meanwhile() {
        let data = tempfile::tempdir().unwrap();
        let (jobs, outputs) = copier(data.path());
        std::fs::write(data.path().join(PART), "in the way").unwrap();
        jobs.send(CopierInput::Begin { from: 1 }).unwrap();
        assert!(matches!(outputs.recv().unwrap(), CopyOutput::Failed { .. }));
        std::fs::remove_file(data.path().join(PART)).unwrap();
        assert_eq!(asks(&outputs), (1, vec![]));
    }

    #[test]
    fn a_copy_is_like_the_base_and_takes_its_place_when_it_is_whole() {
        let data = tempfile::tempdir().unwrap();
        let (mut base, reader) = LmdbBase::open(&data.path().join("other"), MAP_BYTES).unwrap();
        let records: Vec<_> = (0..500_u16).map(|key| (key.to_be_bytes(), vec![7; 99])).collect();
        let position =
            LogPosition { entry: 9, term: 3, members: b"these"[..].into(), ..LogPosition::default() };
        let mut changes = records.iter().map(|(key, value)| (&key[..], Some(&value[..])));
        base.apply(&mut changes, Some(&position)).unwrap();

        LmdbBase::open(&data.path().join("base"), MAP_BYTES).unwrap();
        let (copy, _) = LmdbBase::open(&data.path().join(PART), MAP_BYTES).unwrap();
        let mut copy = IncomingDatabaseCopy::into_empty(copy);
        let mut parts = 0;
        while let Some(from_key) = copy.wanted().map(<[u8]>::to_vec) {
            let read = || BaseChunk::read(&reader, &from_key, 5_000).unwrap();
            assert!(
                copy.take(&from_key, decode_position(&reader.encoded_position().unwrap()), read()).unwrap()
            );
            assert!(
                !copy.take(&from_key, None, read()).unwrap(),
                "an answer that comes twice changes nothing"
            );
            parts += 1;
        }
        assert!(parts > 5, "{parts}");
        assert_eq!(copy.into_base().audit(usize::MAX).unwrap(), Vec::<String>::new());
        std::fs::rename(data.path().join(PART), data.path().join(NEW)).unwrap();
        settle(data.path(), MAP_BYTES).unwrap();
        let (copy, of_copy) = LmdbBase::open(&data.path().join("base"), MAP_BYTES).unwrap();
        assert_eq!((copy.position().unwrap(), values(&of_copy)), (Some(position), values(&reader)));
        assert!(!data.path().join(NEW).exists());
        drop((copy, of_copy));

        // An older copy is discarded.
        let (mut older, _) = LmdbBase::open(&data.path().join(NEW), MAP_BYTES).unwrap();
        older
            .apply(&mut std::iter::empty(), Some(&LogPosition { entry: 8, ..LogPosition::default() }))
            .unwrap();
        drop(older);
        std::fs::create_dir(data.path().join("log")).unwrap();
        std::fs::write(data.path().join(REPAIRED), "1").unwrap();
        settle(data.path(), MAP_BYTES).unwrap();
        assert!(!data.path().join(REPAIRED).exists(), "no repair has happened");
        let (kept, _) = LmdbBase::open(&data.path().join("base"), MAP_BYTES).unwrap();
        assert_eq!((kept.position().unwrap().unwrap().entry, data.path().join(NEW).exists()), (9, false));
    }
}
