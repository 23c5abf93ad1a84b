//! A snapshot: the complete state of a node at one log entry, in one portable file
//! (docs/internals/formats/storage.md).
//!
//! ```text
//! head: which node, when, which entry, sums │ part │ part │ … │ gaps, if any │ the last part
//! ```
//! The node folds its log into the LMDB base, takes a consistent view of that, and streams it through the
//! admin socket while it keeps running. The client verifies the stream ([`IncomingSnapshot`]) and writes [a
//! file](crate::snapshots).
//!
//! A snapshot of damaged storage says what is missing from it. Its header repeats the losses that the node
//! has recorded. The writer compares each key group with its checksum, and lists the groups that differ in
//! `MissingDataBlock`.

use std::fmt::Display;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::{Duration, Instant};

use fogfun_cluster::Members;
use fogfun_core::admin::AdminReply;
use fogfun_core::limits::{KEY_GROUPS, SizeLimits};
use fogfun_core::state::base::BaseError;
use fogfun_core::state::frame::take_record;
use fogfun_core::state::key::group_number;
use fogfun_core::value::key_group::named;
use fogfun_disk::base::{LmdbReader, decode_position};
use fogfun_process::clock::wall_ms;
use fogfun_process::spawn_thread;
use fogfun_store::audit::{self, weight};
use fogfun_store::part::{BaseChunk, PART_BYTES};
use fogfun_store::{LogPosition, StoreStatus, sealed_block};

use super::snapshot_status::SnapshotStatus;
use super::threads::{StoreHandle, StoreJob};
use super::view::SnapshotView;
use crate::operator::admin;

#[derive(minicbor::Encode, minicbor::Decode)]
#[cbor(map)]
pub struct SnapshotHeader {
    #[n(0)]
    format: u32,
    /// The identity of the cluster, or of a single board's data directory. Message ids and client ids contain
    /// it.
    #[n(1)]
    pub identity: u64,
    /// The board's wall time, in Unix milliseconds.
    #[n(2)]
    pub made_ms: u64,
    #[cbor(n(3), with = "minicbor::bytes")]
    position: Vec<u8>,
    #[cbor(n(4), with = "minicbor::bytes")]
    pub sums: Vec<u8>,
    /// In a cluster, the board that wrote the snapshot.
    #[n(5)]
    pub board: Option<u64>,
    /// The losses that the node had on record, and that the operator had not accepted.
    #[n(6)]
    pub lacks: Option<String>,
}

/// An extra block, written only if a damaged base left the snapshot incomplete, so that its entries do not
/// match the checksums in its header.
#[derive(minicbor::Encode, minicbor::Decode)]
#[cbor(map)]
struct MissingDataBlock {
    /// For each key group, the checksum of the entries that the snapshot really contains.
    #[cbor(n(0), with = "minicbor::bytes")]
    sums: Vec<u8>,
}

/// For each key group, the checksum of the entries that were written or read so far.
struct KeyGroupChecksums([u64; KEY_GROUPS as usize]);

impl KeyGroupChecksums {
    fn new() -> Self {
        Self([0; KEY_GROUPS as usize])
    }

    fn add(&mut self, part: &BaseChunk) {
        let mut records = &part.records[..];
        let mut sealed = Vec::new();
        while let Some((key, Some(value))) = take_record(&mut records) {
            sealed.clear();
            sealed.extend_from_slice(value);
            audit::seal(key, &mut sealed);
            let sum = &mut self.0[usize::from(group_number(key))];
            *sum = sum.wrapping_add(weight(key, &sealed));
        }
    }

    fn encode(&self) -> Vec<u8> {
        self.0.map(u64::to_le_bytes).concat()
    }

    /// Describes the key groups whose checksums differ from the `committed` ones, and which are therefore
    /// incomplete. `None` if all match.
    fn lacks(&self, committed: &[u8]) -> Option<String> {
        let pairs = (0..).zip(self.0.iter().zip(committed.as_chunks().0));
        let differ = pairs.filter(|(_, (sum, committed))| sum.to_le_bytes() != **committed);
        let groups: Vec<u16> = differ.map(|(group, _)| group).collect();
        (!groups.is_empty()).then(|| format!("{}: {}", named(&groups), audit::SUM_DIFFERS))
    }
}

/// The parts of a running node that a snapshot needs.
#[derive(Clone)]
pub struct SnapshotSource {
    pub store: StoreHandle,
    pub reader: LmdbReader,
    pub identity: u64,
    pub kept: SnapshotStatus,
    /// A lock that lets only one snapshot run at a time, because the LMDB base can hold only one consistent
    /// view open.
    pub turn: Arc<Mutex<()>>,
}

impl SnapshotSource {
    pub(super) fn new(store: StoreHandle, reader: LmdbReader, identity: u64, kept: SnapshotStatus) -> Self {
        Self { store, reader, identity, kept, turn: Arc::default() }
    }
    /// Streams a snapshot, or an error as a line of JSON, on a new thread and at the client's pace.
    pub fn send(&self, to: UnixStream) {
        let source = self.clone();
        let write = move |to: &mut UnixStream| {
            let _turn = source.wait_for_turn();
            // Check the whole LMDB base for damage first, because the store must not fold the log into a
            // damaged base.
            source.reader.check_all();
            let (answer, held) = std::sync::mpsc::sync_channel(1);
            source.store.jobs.push(StoreJob::Hold { reader: source.reader.clone(), answer });
            let held = held.recv().map_err(|_| WriteError::Stopping)?;
            let status = source.store.summary.lock().unwrap_or_else(PoisonError::into_inner).clone();
            let lacks = status.as_ref().and_then(StoreStatus::lost);
            write(&held?, source.identity, lacks, to)
        };
        if let Err(error) = spawn(to, write) {
            log::warn!("cannot start a snapshot: {error}");
        }
    }

    /// Waits until the previous snapshot has finished, and takes the lock. Returns `None` on timeout; this
    /// snapshot then fails, because the LMDB base refuses a second view.
    fn wait_for_turn(&self) -> Option<MutexGuard<'_, ()>> {
        let begin = Instant::now();
        loop {
            match self.turn.try_lock() {
                Ok(turn) => return Some(turn),
                Err(TryLockError::Poisoned(turn)) => return Some(turn.into_inner()),
                Err(TryLockError::WouldBlock) if begin.elapsed() >= TURN_WAIT_MAX => return None,
                Err(TryLockError::WouldBlock) => std::thread::sleep(TURN_WAIT_MAX / 100),
            }
        }
    }
}

/// Runs `write` on a new thread, and sends its error, if any, to the client.
pub fn spawn<E: Display>(
    mut to: UnixStream,
    write: impl FnOnce(&mut UnixStream) -> Result<(), E> + Send + 'static,
) -> std::io::Result<()> {
    to.set_write_timeout(Some(WAIT_MAX))?;
    let body = move || {
        if let Err(error) = write(&mut to) {
            refuse(&to, error.to_string());
        }
    };
    spawn_thread("snapshot", body).map(drop)
}

/// Sends the client an error in place of the snapshot or its remainder.
pub fn refuse(mut to: &UnixStream, text: String) {
    // The client may have disconnected.
    let _gone = to.write_all(format!("{}\n", admin::to_line(&AdminReply::Error { text })).as_bytes());
}

/// Writes a snapshot. `lacks` describes the data that the store is known to have lost, and goes into the
/// header.
pub fn write(
    held: &SnapshotView,
    identity: u64,
    lacks: Option<String>,
    to: &mut dyn Write,
) -> Result<(), WriteError> {
    let position = held.encoded_position()?;
    let sums = held.sums()?;
    let members = decode_position(&position).and_then(|position| Members::decode(&position.members));
    let board = members.as_ref().map(|_| identity);
    let identity = members.map_or(identity, |members| members.cluster);
    let head = SnapshotHeader { format: FORMAT, identity, made_ms: wall_ms(), position, sums, board, lacks };
    let mut block = Vec::new();
    let mut from_key = Vec::new();
    let mut sums = KeyGroupChecksums::new();
    sealed_block::seal(&mut block, MAGIC, &head);
    loop {
        to.write_all(&block).map_err(WriteError::Output)?;
        block.clear();
        let part = held.read_part(from_key)?;
        sums.add(&part);
        let is_last = part.next_key.is_empty();
        if is_last && sums.encode() != head.sums {
            sealed_block::seal(&mut block, GAPS_MAGIC, &MissingDataBlock { sums: sums.encode() });
        }
        part.encode(&mut block);
        if is_last {
            return to.write_all(&block).map_err(WriteError::Output);
        }
        from_key = part.next_key;
    }
}

/// A snapshot that is being read.
pub struct IncomingSnapshot<'r> {
    input: &'r mut dyn Read,
    /// The last block read, still encoded.
    block: Vec<u8>,
    pub head: SnapshotHeader,
    pub position: LogPosition,
}

impl<'r> IncomingSnapshot<'r> {
    pub fn open(input: &'r mut dyn Read) -> Result<Self, ReadError> {
        let mut block = Vec::new();
        read_block(input, &[MAGIC], &mut block)?;
        let head: SnapshotHeader = sealed_block::unseal(&block, MAGIC).ok_or(ReadError::HeaderDamaged)?;
        if head.format != FORMAT {
            return Err(ReadError::Format(head.format));
        }
        let position = if head.position.is_empty() {
            Some(LogPosition::default())
        } else {
            decode_position(&head.position)
        };
        let position = position.ok_or(ReadError::HeaderUnreadable)?;
        Ok(Self { input, block, head, position })
    }

    /// Reads the whole snapshot and passes each block to `take`, encoded and decoded. Returns a description
    /// of the committed state that is missing from the snapshot, if any. Fails if the file is incomplete or
    /// damaged.
    pub fn read(
        mut self,
        take: &mut dyn FnMut(&[u8], &BaseChunk) -> std::io::Result<()>,
    ) -> Result<Option<String>, ReadError> {
        let mut sums = KeyGroupChecksums::new();
        let mut gaps = None::<MissingDataBlock>;
        let none = BaseChunk { records: Vec::new(), next_key: Vec::new() };
        take(&self.block, &none).map_err(ReadError::NotTaken)?;
        loop {
            read_block(self.input, &[BaseChunk::MAGIC, GAPS_MAGIC], &mut self.block)?;
            if let Some(read) = sealed_block::unseal(&self.block, GAPS_MAGIC) {
                gaps = Some(read);
                take(&self.block, &none).map_err(ReadError::NotTaken)?;
                continue;
            }
            let part = BaseChunk::decode(&self.block).ok_or(ReadError::Damaged)?;
            sums.add(&part);
            take(&self.block, &part).map_err(ReadError::NotTaken)?;
            if part.next_key.is_empty() {
                break;
            }
        }
        if sums.encode() != *gaps.as_ref().map_or(&self.head.sums, |gaps| &gaps.sums) {
            return Err(ReadError::LacksEntries);
        }
        let is_new = |gaps: &String| self.head.lacks.as_ref().is_none_or(|lacks| !lacks.contains(gaps));
        let gaps = sums.lacks(&self.head.sums).filter(is_new);
        let lacks: Vec<String> = gaps.into_iter().chain(self.head.lacks).collect();
        Ok((!lacks.is_empty()).then(|| lacks.join("; ")))
    }
}

fn read_block(input: &mut dyn Read, magics: &[[u8; 8]], block: &mut Vec<u8>) -> Result<(), ReadError> {
    let failed = |error: std::io::Error| match error.kind() {
        ErrorKind::UnexpectedEof => ReadError::Truncated,
        ErrorKind::WouldBlock => ReadError::NodeSilent,
        _ => ReadError::Input(error),
    };
    let mut head = [0; sealed_block::HEAD_BYTES];
    input.read_exact(&mut head).map_err(failed)?;
    block.clear();
    block.extend_from_slice(&head);
    // A node that fails sends a line of JSON in place of a block.
    let is_refused = head[0] == b'{';
    if !is_refused && !magics.iter().any(|magic| head.starts_with(magic)) {
        return Err(ReadError::NoSnapshot);
    }
    let length = if is_refused { REFUSAL_BYTES_MAX } else { sealed_block::length(&head).into() };
    if length > BLOCK_BYTES_MAX {
        return Err(ReadError::BlockTooLong(length));
    }
    let read = input.take(length).read_to_end(block).map_err(failed)?;
    if is_refused && let Ok(AdminReply::Error { text }) = AdminReply::decode(block) {
        return Err(ReadError::Refused(text));
    }
    if read as u64 == length { Ok(()) } else { Err(ReadError::Truncated) }
}

const MAGIC: [u8; 8] = *b"FOGFUNSN";
const GAPS_MAGIC: [u8; 8] = *b"FOGFUNGP";
const FORMAT: u32 = 1;
/// How long a reader waits for the next part of a snapshot. It is long because the node first folds its log
/// into the base, and disk or network may stall.
pub const WAIT_MAX: Duration = Duration::from_secs(300);
/// How long a snapshot waits for the previous one, whose destination may hang. Most finish sooner.
const TURN_WAIT_MAX: Duration = Duration::from_secs(5);
const REFUSAL_BYTES_MAX: u64 = 4096;
/// The longest snapshot block that a reader accepts: a full part, and a last record far larger than any
/// stored value.
const BLOCK_BYTES_MAX: u64 = (PART_BYTES + 2 * SizeLimits::HIGHEST.value_bytes) as u64;

/// Why writing a snapshot failed.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    #[error("the node is stopping")]
    Stopping,
    #[error(transparent)]
    Base(#[from] BaseError),
    #[error(transparent)]
    Output(std::io::Error),
}

/// Why reading a snapshot failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("the file is not a snapshot, or is damaged")]
    NoSnapshot,
    #[error("the snapshot's header is damaged")]
    HeaderDamaged,
    #[error("the snapshot's header is unreadable; a newer version may have written it")]
    HeaderUnreadable,
    #[error("the snapshot has format {0}, which this version cannot read")]
    Format(u32),
    #[error("the snapshot is damaged")]
    Damaged,
    #[error("the snapshot is damaged: a block claims to have {0} bytes")]
    BlockTooLong(u64),
    #[error("entries are missing from the snapshot")]
    LacksEntries,
    #[error("the snapshot is truncated")]
    Truncated,
    #[error("the node does not answer")]
    NodeSilent,
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Input(std::io::Error),
    /// The callback that receives the snapshot's blocks returned this error.
    #[error(transparent)]
    NotTaken(std::io::Error),
}

#[cfg(test)]
mod tests {
    use fogfun_disk::base::LmdbBase;
    use fogfun_store::StoreLimits;

    use super::*;

    #[test]
    fn a_node_that_has_nothing_yet_has_a_snapshot() {
        let directory = tempfile::tempdir().unwrap();
        let (_base, reader) = LmdbBase::open(directory.path(), 1 << 20).unwrap();
        let mut file = Vec::new();
        write(&reader.into(), 7, None, &mut file).unwrap();
        let mut input = &file[..];
        let mut keys = 0;
        let mut count = |_: &[u8], part: &BaseChunk| {
            keys += part.records.len();
            Ok(())
        };
        IncomingSnapshot::open(&mut input).unwrap().read(&mut count).unwrap();
        assert_eq!(keys, 0);
    }

    #[test]
    fn a_view_with_a_pending_fold_reads_as_the_base_does_after_that_fold() {
        use fogfun_core::state::key::Key;
        use fogfun_disk::files::FileDisk;
        use fogfun_store::{LogEntry, Store, StoreCommand};
        let directory = tempfile::tempdir().unwrap();
        let disk = FileDisk::open(&directory.path().join("log")).unwrap();
        let (base, reader) = LmdbBase::open(&directory.path().join("base"), 1 << 26).unwrap();
        let compression = fogfun_module::BoardProfile::default().log_compression();
        let limits =
            StoreLimits { segment_bytes: 1 << 20, log_bytes_max: 1 << 24, fold_keys: 30, compression };
        let (mut store, _) = Store::open(disk, base, limits, 1, &mut |_, _| ()).unwrap();
        let content = |view: SnapshotView| {
            let mut file = Vec::new();
            let mut records = Vec::new();
            write(&view, 7, None, &mut file).unwrap();
            let mut input = &file[..];
            let incoming = IncomingSnapshot::open(&mut input).unwrap();
            let head = (incoming.position.clone(), incoming.head.sums.clone());
            let lacks = incoming.read(&mut |_, part| {
                records.extend_from_slice(&part.records);
                Ok(())
            });
            assert_eq!(lacks.unwrap(), None);
            (head, records)
        };
        let mut random = fastrand::Rng::with_seed(3);
        for round in 0..8 {
            // A third of the changes are deletes. The steps leave a fold unfinished.
            for steps in [round, 0] {
                let change = |_| {
                    let key = Key::Session { id: &random.u16(..400).to_string() }.to_vec();
                    (key, vec![random.u8(..); 2000 * random.usize(..3)])
                };
                let records = (0..150).map(change).collect();
                store.handle(StoreCommand::Append(vec![LogEntry::SessionEntries { records }]));
                (0..steps).for_each(|_| drop(store.handle(StoreCommand::Fold)));
            }
            let before = content(SnapshotView { base: reader.clone(), pending: store.pending_fold() });
            while !store.is_folded(store.synced()) {
                store.fold_all().unwrap();
            }
            assert!(before == content(reader.clone().into()), "round {round}");
            assert!(round == 0 || before.1.len() > PART_BYTES);
        }
    }

    #[test]
    fn a_damaged_length_is_refused_before_the_block_is_read() {
        let file = [&MAGIC[..], &[0xff; 8], b"the rest"].concat();
        let mut input = &file[..];
        let error = IncomingSnapshot::open(&mut input).err().unwrap().to_string();
        assert!(error.contains("damaged") && input == b"the rest", "{error}");
    }
}
