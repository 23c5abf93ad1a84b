//! The base, into which the log is compacted: an LMDB environment with two databases and checksummed values.
//!
//! - `values`: key → the value, then the CRC32C of key and value (u32 LE). LMDB has no checksums, so a bit
//!   flip on the disk would otherwise be returned as state.
//! - `meta`: `mark` → CBOR map (0 entry, 1 epoch, 2 view, 3 runtime ms, 4 proven pair, 5 term, 6 members, 7
//!   later), and `sums` → the sum of each key group ([`audit`](fogfun_store::audit)). Both end with a
//!   checksum too. After damage it also takes the diverted changes.
//!
//! LMDB does not validate its pages, so this module lets it read only pages that have been checked.
//!
//! A transaction with puts must leave a part of the map free: deletes also need pages, and they are the only
//! way to make room in a full base.

use std::fs::File;
use std::io::{self, Read};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use fogfun_core::limits::KEY_GROUPS;
use fogfun_core::state::base::BaseError;
use fogfun_core::state::base::{bounds_of, group_in};
use fogfun_core::state::value::encode;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_process::failpoint::{self, FailPoint};
use fogfun_process::inbox::Inbox;
use fogfun_process::thread_bytes_written;
use fogfun_store::audit::{CheckError, GroupChecksums, seal, unseal};
use fogfun_store::{BaseWriter, LogPosition};
use heed::types::Bytes;
use heed::{CommitOrAbort, Database, Env, EnvFlags, EnvOpenOptions, MdbError, RoTxn, RwTxn, WithoutTls};
use rustix::fs::{StatVfs, statvfs};

use self::checks::DatabaseCheckState;
use self::guard::LmdbGuard;
use self::pages::{DataFile, KeyRange, PageSource};
use self::position::LogPositionOnDisk;
pub use self::scrubber::Scrubber;
use self::upgrade::{UpgradeProgress, remember_first_version};
pub use self::upgrade::{is_of_first_version, under_way};
use super::files::{allocate, create_directory, private, sync_directory};
use super::page::{Page, SIGNED_BYTES};

mod checks;
mod diverted_changes;
mod guard;
mod pages;
mod position;
mod read;
mod scrubber;
mod upgrade;

/// Map sizes are multiples of this many bytes: the largest page size of any board.
pub const MAP_ALIGNMENT: usize = 64 * 1024;

/// The only writer of the LMDB base. It runs on the store's thread.
#[derive(Debug)]
pub struct LmdbBase {
    shared: Arc<SharedDatabase>,
    audit: GroupChecksums,
    /// Whether `audit` holds the key groups' sums. A database of format 1 stores none, so a read-only one
    /// computes them on demand.
    has_sums: bool,
    /// The number of the key group that is checked for damage next.
    audit_next: u16,
    /// Bytes that the damage check has read beyond its budget, because it checks whole key groups. They count
    /// against the next budget.
    audit_ahead: usize,
    buffer: Vec<u8>,
    bytes_written: u64,
}

/// A progress callback: takes the number of entries done, and the total.
type OnProgress<'t> = dyn FnMut(u64, u64) + 't;

/// Reads the LMDB base; each worker has a clone. Each call runs in its own short transaction.
#[derive(Clone, Debug)]
pub struct LmdbReader {
    shared: Arc<SharedDatabase>,
    /// The fixed transaction of a reader from [`hold`](LmdbReader::hold).
    moment: Option<Arc<ReadSnapshot>>,
}

#[derive(Debug)]
struct SharedDatabase {
    env: Env<WithoutTls>,
    values: Values,
    meta: Values,
    held: Mutex<Weak<ReadSnapshot>>,
    pages: DataFile,
    checks: DatabaseCheckState,
    /// Whether the database `meta` may hold changes that were [diverted] there because `values` is damaged.
    is_frozen: AtomicBool,
    /// Asks the background thread that searches for damage to check all key groups soon.
    passes: Inbox<()>,
}

/// A long read transaction that gives a snapshot a fixed view. The writer aborts it if the database becomes
/// full.
struct ReadSnapshot(Mutex<Option<RoTxn<'static, WithoutTls>>>);

impl ReadSnapshot {
    fn transaction(&self) -> MutexGuard<'_, Option<RoTxn<'static, WithoutTls>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl std::fmt::Debug for ReadSnapshot {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("a moment")
    }
}

type Values = Database<'static, Bytes, Bytes>;

impl LmdbBase {
    /// Opens or creates the environment in `directory`, and upgrades format 1 to format 2. `map_bytes`,
    /// rounded up to 64 KiB, bounds the base and takes that much address space, which matters on a 32-bit
    /// board.
    pub fn open(directory: &Path, map_bytes: usize) -> Result<(Self, LmdbReader), BaseError> {
        let mut progress = UpgradeProgress::read(directory);
        Self::open_reporting(directory, map_bytes, &mut |done, all| progress.step(done, all))
    }

    /// Like [`open`](Self::open), and reports the progress of an upgrade to `report` after each entry.
    fn open_reporting(
        directory: &Path,
        map_bytes: usize,
        report: &mut OnProgress<'_>,
    ) -> Result<(Self, LmdbReader), BaseError> {
        let _guard = LmdbGuard::enter();
        let failed = |error: io::Error| BaseError::Failed(error.to_string());
        create_directory(directory).map_err(failed)?;
        if !directory.join(DATA).try_exists().map_err(failed)? {
            create(directory)?;
        }
        remember_first_version(directory).map_err(failed)?;
        // Sync the directory, because an interrupted start may have left its file names unsynced. They must
        // be durable before any log segment is freed.
        sync_directory(directory).map_err(failed)?;
        let lock = private().create(true).truncate(false).open(directory.join(LOCK));
        lock.and_then(|lock| allocate(&lock, LOCK_BYTES)).map_err(failed)?;
        let env = environment(directory, map_bytes, EnvFlags::NO_READ_AHEAD)?;
        // A crash may have left the file shorter than LMDB expects, so extend it. Only a check of its entries
        // can tell whether data is missing.
        let (length, full_length) = extend(&env)?;
        if length >= full_length {
            let (mut base, reader) = Self::new(env)?;
            base.upgrade(report)?;
            return Ok((base, reader));
        }
        if let Ok((mut base, reader)) = Self::new(env)
            && base.audit(usize::MAX).is_ok_and(|damage| damage.is_empty())
        {
            base.upgrade(report)?;
            return Ok((base, reader));
        }
        set_length(directory, length)?;
        Err(truncated(length, full_length))
    }

    /// Opens the environment in `directory` read-only. The caller must exclude writers.
    pub fn open_read_only(directory: &Path, map_bytes: usize) -> Result<(Self, LmdbReader), BaseError> {
        let _guard = LmdbGuard::enter();
        let file = std::fs::metadata(directory.join(DATA));
        let is_missing = file.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
        // Refuse a missing or empty file, because LMDB would try to write a new database into it.
        if is_missing || file.is_ok_and(|file| file.len() == 0) {
            let what = if is_missing { "missing" } else { "empty" };
            return Err(BaseError::Failed(format!(
                "base/{DATA} in the data directory is {what}; restore a snapshot, or keep the data in the \
                 log with `fogfun doctor --accept`; a board of a cluster copies the data from another board \
                 when it starts"
            )));
        }
        // Opens without a lock file, because LMDB would have to create and write it.
        let flags = EnvFlags::NO_READ_AHEAD | EnvFlags::READ_ONLY | EnvFlags::NO_LOCK;
        let env = environment(directory, map_bytes, flags)?;
        let (length, full_length) = lengths(&env)?;
        if length < full_length { Err(truncated(length, full_length)) } else { Self::new(env) }
    }

    fn new(env: Env<WithoutTls>) -> Result<(Self, LmdbReader), BaseError> {
        let pages = checked_pages(&env)?;
        let (values, meta) = open_databases(&env).map_err(base_error)?;
        let shared = Arc::new(SharedDatabase {
            env,
            values,
            meta,
            held: Mutex::default(),
            pages,
            checks: DatabaseCheckState::new(),
            is_frozen: AtomicBool::new(false),
            passes: Inbox::default(),
        });

        if shared.note_diverted(&*shared.env.read_txn().map_err(base_error)?).map_err(base_error)? {
            shared.checks.note_structure("damage that was found earlier has not been repaired".to_owned());
        }

        let audit = stored_sums(&shared, &*shared.env.read_txn().map_err(base_error)?)?;
        let reader = LmdbReader { shared: Arc::clone(&shared), moment: None };
        let has_sums = audit.is_some();
        let audit = audit.unwrap_or_default();
        Ok((
            Self {
                shared,
                audit,
                has_sums,
                audit_next: 0,
                audit_ahead: 0,
                buffer: Vec::new(),
                bytes_written: 0,
            },
            reader,
        ))
    }

    /// Upgrades the database from format 1 to format 2, by adding each key group's sum of entry hashes in one
    /// transaction. After a crash it has either format, and the next start repeats the upgrade if needed.
    fn upgrade(&mut self, report: &mut OnProgress<'_>) -> Result<(), BaseError> {
        let stored = stored_sums(&self.shared, &*self.shared.env.read_txn().map_err(base_error)?)?;
        if stored.is_some() {
            return Ok(());
        }
        self.add_up(report)?;
        match self.transact(&mut std::iter::empty(), None) {
            // A full database still opens: the next transaction that fits writes the key groups' sums.
            Err(BaseError::Full { .. }) => Ok(()),
            done => done,
        }
    }

    /// Marks these key groups as damaged from the next transaction on. It falsifies their stored sums, so
    /// that every check of them fails.
    pub fn withhold(&mut self, groups: impl Iterator<Item = KeyGroup>) {
        groups.for_each(|group| self.audit.change(&group.number().to_be_bytes(), None, Some(&[])));
    }

    fn add_up(&mut self, report: &mut OnProgress<'_>) -> Result<(), BaseError> {
        if !self.has_sums {
            self.audit = add_up(&self.shared, &*self.shared.env.read_txn().map_err(base_error)?, report)?;
            self.has_sums = true;
        }
        Ok(())
    }

    fn transact(
        &mut self,
        changes: &mut dyn Iterator<Item = (&[u8], Option<&[u8]>)>,
        position: Option<&LogPosition>,
    ) -> Result<(), BaseError> {
        failpoint::pass(FailPoint::DuringFold);
        let _guard = LmdbGuard::enter();
        let shared = Arc::clone(&self.shared);
        let mut transaction = shared.env.write_txn().map_err(base_error)?;
        let mut audit = self.audit.clone();
        let mut has_puts = false;
        let mut changes = changes.inspect(|(_, value)| has_puts |= value.is_some());
        self.write(&mut transaction, &mut audit, &mut changes, position).map_err(|error| {
            if is_damage(&error) {
                // Record the damage, so that the next compaction writes to `meta` instead of the damaged
                // `values` tree, and start a search for the damaged key groups.
                shared.checks.note_structure(format!("a compaction found a damaged page: {error}"));
                shared.passes.push(());
            }
            base_error(error)
        })?;
        if has_puts {
            let map_bytes = shared.env.info().map_size;
            let used = |of: &Values| of.stat(&transaction).map(|stat| stat.non_free_page_size());
            let used = used(&shared.values).map_err(base_error)? + used(&shared.meta).map_err(base_error)?;
            if used > map_bytes - (map_bytes / 16).min(FREE_FOR_DELETES_BYTES_MAX) {
                return Err(full());
            }
        }
        self.commit(transaction, audit)
    }

    fn commit(&mut self, transaction: RwTxn<'_>, audit: GroupChecksums) -> Result<(), BaseError> {
        // LMDB keeps no count of its writes. It writes whole pages, at the commit, on this thread.
        let before = thread_bytes_written();
        let committed = transaction.commit();
        self.bytes_written +=
            before.zip(thread_bytes_written()).map_or(0, |(before, now)| now.saturating_sub(before));
        committed.map_err(|error| commit_error(error, self.shared.env.path()))?;
        self.audit = audit;
        let _next_start_repeats_it = extend(&self.shared.env);
        Ok(())
    }

    fn write(
        &mut self,
        transaction: &mut RwTxn<'_>,
        audit: &mut GroupChecksums,
        changes: &mut dyn Iterator<Item = (&[u8], Option<&[u8]>)>,
        position: Option<&LogPosition>,
    ) -> heed::Result<()> {
        let values = self.shared.values;
        let is_damaged = !self.shared.checks.damage().is_empty();
        for (key, value) in changes {
            if let Some(value) = value {
                sealed(&mut self.buffer, key, |buffer| buffer.extend_from_slice(value));
            }
            let new = value.map(|_| &self.buffer[..]);
            if is_damaged {
                self.shared.divert(transaction, audit, key, new)?;
                continue;
            }
            let old = values.get(transaction, key)?;
            audit.change(key, old, new);
            match new {
                Some(new) => values.put(transaction, key, new)?,
                None if old.is_some() => values.delete(transaction, key).map(drop)?,
                None => {}
            }
        }
        self.write_meta(transaction, audit, position)
    }

    fn write_meta(
        &mut self,
        transaction: &mut RwTxn<'_>,
        audit: &GroupChecksums,
        position: Option<&LogPosition>,
    ) -> heed::Result<()> {
        let meta = self.shared.meta;
        if let Some(position) = position {
            let position = LogPositionOnDisk::from(position);
            sealed(&mut self.buffer, POSITION_KEY, |buffer| encode(&position, buffer));
            meta.put(transaction, POSITION_KEY, &self.buffer)?;
        }
        sealed(&mut self.buffer, SUMS, |buffer| audit.encode(buffer));
        meta.put(transaction, SUMS, &self.buffer)
    }
}

fn sealed(buffer: &mut Vec<u8>, key: &[u8], value: impl FnOnce(&mut Vec<u8>)) {
    buffer.clear();
    value(buffer);
    seal(key, buffer);
}

/// Opens LMDB's file for direct page checks, and verifies the pages that LMDB must read to open its
/// databases.
fn checked_pages(env: &Env<WithoutTls>) -> Result<DataFile, BaseError> {
    let page_bytes = usize::try_from(env.unnamed_database_stat().page_size).unwrap_or(MAP_ALIGNMENT);
    let pages = DataFile::open(env.path().join(DATA), page_bytes)
        .map_err(|error| BaseError::Failed(error.to_string()))?;
    let checked = pages.roots(env.read_txn().map_err(base_error)?.id()).and_then(|roots| {
        pages
            .walk(PageSource::Cache, &roots)
            .entries(roots.meta, KeyRange::default(), &mut |_, _| ControlFlow::Continue(()))
    });
    checked.map(|()| pages).map_err(|why| BaseError::Failed(format!("{why}; {}", guard::ADVICE)))
}

/// Reads each key group's sum of entry hashes; `None` in a database of format 1, which stores none.
fn stored_sums(
    shared: &SharedDatabase,
    transaction: &RoTxn<'_>,
) -> Result<Option<GroupChecksums>, BaseError> {
    match shared.meta.get(transaction, SUMS).map_err(base_error)? {
        Some(stored) => GroupChecksums::decode(unseal(SUMS, stored)?).ok_or_else(|| damaged(SUMS)).map(Some),
        None if shared.values.is_empty(transaction).map_err(base_error)? => {
            Ok(Some(GroupChecksums::default()))
        }
        None => Ok(None),
    }
}

fn add_up(
    shared: &SharedDatabase,
    transaction: &RoTxn<'_>,
    report: &mut OnProgress<'_>,
) -> Result<GroupChecksums, BaseError> {
    let mut audit = GroupChecksums::default();
    let count = shared.values.len(transaction).map_err(base_error)?;
    for (done, entry) in (1..).zip(shared.values.iter(transaction).map_err(base_error)?) {
        let (key, stored) = entry.map_err(base_error)?;
        audit.change(key, None, Some(stored));
        report(done, count);
    }
    Ok(audit)
}

/// Creates an empty base under a temporary name, and renames it once it is durable. LMDB does not write the
/// first pages of a new file atomically, and refuses a file that has only some of them.
fn create(directory: &Path) -> Result<(), BaseError> {
    let failed = |error: io::Error| BaseError::Failed(error.to_string());
    let remove = |name: &str| match std::fs::remove_file(directory.join(name)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(error)),
        _ => Ok(()),
    };
    remove(NEW)?;
    let env = environment(&directory.join(NEW), NEW_MAP_BYTES, EnvFlags::NO_SUB_DIR | EnvFlags::NO_LOCK)?;
    open_databases(&env).map_err(base_error)?;
    env.prepare_for_closing().wait();
    std::fs::rename(directory.join(NEW), directory.join(DATA)).map_err(failed)
}

/// The file's real length, and its length according to the last transaction. LMDB trusts the latter, and a
/// read of the mapping beyond the real end raises SIGBUS.
fn lengths(env: &Env<WithoutTls>) -> Result<(u64, u64), BaseError> {
    let pages = env.info().last_page_number as u64 + 1;
    let length = env.real_disk_size().map_err(base_error)?;
    Ok((length, pages * u64::from(env.unnamed_database_stat().page_size)))
}

/// Extends the file to its full length, and returns its earlier [`lengths`]. LMDB does not write the last
/// pages if the same transaction freed them again, so the file would look truncated to a reader.
fn extend(env: &Env<WithoutTls>) -> Result<(u64, u64), BaseError> {
    let (length, full_length) = lengths(env)?;
    if length < full_length {
        set_length(env.path(), full_length)?;
    }
    Ok((length, full_length))
}

fn set_length(directory: &Path, length: u64) -> Result<(), BaseError> {
    let file = File::options().write(true).open(directory.join(DATA));
    file.and_then(|file| file.set_len(length)).map_err(|error| BaseError::Failed(error.to_string()))
}

fn truncated(length: u64, full_length: u64) -> BaseError {
    BaseError::Failed(format!(
        "{DATA} was cut off: it is {length} bytes instead of {full_length}; restore a snapshot, or keep what \
         is left with `fogfun doctor --accept`"
    ))
}

fn environment(path: &Path, map_bytes: usize, flags: EnvFlags) -> Result<Env<WithoutTls>, BaseError> {
    guard::install();

    let mut options = EnvOpenOptions::new().read_txn_without_tls();
    options
        .map_size(map_bytes.max(MAP_ALIGNMENT).next_multiple_of(MAP_ALIGNMENT))
        .max_readers(READERS_MAX)
        .max_dbs(2);

    #[expect(
        unsafe_code,
        reason = "memory is mapped: the directory's lock keeps other writers out, and no flag trades safety for speed"
    )]
    // SAFETY: no other process changes the mapped file, because this process holds the data directory's lock.
    // Read-ahead is off because it would only evict pages that a small board needs.
    let env = unsafe {
        options.flags(flags);
        options.open(path).or_else(|error| match error {
            heed::Error::Mdb(MdbError::Invalid) if is_of_other_word_size(path) => {
                Err(other_word_size_error())
            }
            // A 32-bit process that copies a base maps two bases, and may have address space for only one
            // full map.
            heed::Error::Io(error)
                if error.kind() == io::ErrorKind::OutOfMemory && map_bytes > MAP_BYTES_MIN =>
            {
                let half = map_bytes / 2;
                log::warn!(
                    "{}: no address space for a database of {map_bytes} bytes; mapping it with {half}",
                    path.display()
                );
                environment(path, half, flags)
            }
            error => Err(base_error(error)),
        })
    };

    // LMDB lets child processes inherit its writable descriptor of the file.
    fogfun_process::children::close_on_exec(|file| file.ends_with(DATA));
    env
}

/// Whether LMDB wrote the file with another word size.
fn is_of_other_word_size(directory: &Path) -> bool {
    let mut bytes = [0; SIGNED_BYTES];
    let read = File::open(directory.join(DATA)).and_then(|mut file| file.read_exact(&mut bytes));
    read.is_ok() && Page(&bytes).is_of_other_word_size()
}

fn other_word_size_error() -> BaseError {
    let (other, own) = if size_of::<usize>() == 8 { (32, 64) } else { (64, 32) };
    BaseError::Failed(format!(
        "a {other}-bit fogfun wrote {DATA}, and this {own}-bit fogfun cannot read it. To move the data, run \
         `fogfun snapshot create` with the {other}-bit fogfun. Then restore the snapshot into an empty \
         directory with this fogfun (`fogfun snapshot restore`)"
    ))
}

fn open_databases(env: &Env<WithoutTls>) -> heed::Result<(Values, Values)> {
    // Open existing databases in a read transaction, so that starting an idle node writes nothing to this
    // file.
    let transaction = env.clone().static_read_txn()?;
    let opened = env.open_databases_and_commit(transaction, |open, transaction| -> heed::Result<_> {
        let values = open.open_database(transaction, Some(VALUES))?;
        let meta = open.open_database(transaction, Some(META))?;
        Ok(match values.zip(meta) {
            Some(both) => CommitOrAbort::Commit(both),
            None => CommitOrAbort::Abort(()),
        })
    })?;
    if let Some(both) = opened.commit() {
        return Ok(both);
    }
    if env.flags()?.is_some_and(|flags| flags.contains(EnvFlags::READ_ONLY)) {
        // A database is missing. A new file is renamed into place only after both databases exist, so this
        // file is damaged.
        return Err(MdbError::Corrupted.into());
    }
    let transaction = env.write_txn()?;
    let created = env.create_databases_and_commit(transaction, |create, transaction| -> heed::Result<_> {
        let values = create.create_database(transaction, Some(VALUES))?;
        let meta = create.create_database(transaction, Some(META))?;
        Ok(CommitOrAbort::<_, ()>::Commit((values, meta)))
    })?;
    Ok(created.unwrap_commit())
}

impl BaseWriter for LmdbBase {
    fn apply(
        &mut self,
        changes: &mut dyn Iterator<Item = (&[u8], Option<&[u8]>)>,
        position: Option<&LogPosition>,
    ) -> Result<(), BaseError> {
        let refusal = |why| BaseError::Failed(format!("{why}; a write could destroy data"));
        self.shared.survey(usize::MAX).map_err(refusal)?;
        let applied = self.transact(changes, position);
        if matches!(applied, Err(BaseError::Full { .. }))
            && let Some(moment) = self.shared.held().upgrade()
        {
            *moment.transaction() = None;
        }
        applied
    }

    fn first_key(&self, from: &[u8]) -> Result<Option<Vec<u8>>, BaseError> {
        let _guard = LmdbGuard::enter();
        let shared = &self.shared;
        let mut found = None;
        let mut take =
            |key: &[u8], _: &[u8]| ControlFlow::Break(()).map_break(|()| found = Some(key.to_vec()));
        let sought = if shared.checks.is_all_sound() {
            shared.seek_stored(&*shared.env.read_txn().map_err(base_error)?, from, &mut take)
        } else {
            // Fail in a damaged key group instead of reporting a key as absent, because the key may reappear
            // after a repair.
            shared.checks.refuse_damaged(group_in(from))?;
            let (_, until) = bounds_of(group_in(from));
            let walked = shared.walk_entries(KeyRange { from, until: until.as_deref() }, &mut take);
            found = found.or(until);
            walked
        };
        sought.map(|()| found).map_err(|error| BaseError::Failed(error.to_string()))
    }

    fn position(&self) -> Result<Option<LogPosition>, BaseError> {
        let bytes = LmdbReader { shared: Arc::clone(&self.shared), moment: None }.encoded_position()?;
        if bytes.is_empty() {
            Ok(None)
        } else {
            decode_position(&bytes).map(Some).ok_or_else(|| damaged(POSITION_KEY))
        }
    }

    fn audit(&mut self, bytes_max: usize) -> Result<Vec<String>, BaseError> {
        let _guard = LmdbGuard::enter();
        self.add_up(&mut |_, _| ())?;
        for _ in KeyGroup::all() {
            if self.audit_ahead >= bytes_max {
                break;
            }
            let Some(group) = KeyGroup::from_number(self.audit_next) else {
                break;
            };
            self.audit_ahead = self.audit_ahead.saturating_add(self.shared.check(group, PageSource::Cache));
            self.audit_next = (self.audit_next + 1) % KEY_GROUPS;
        }
        self.audit_ahead = self.audit_ahead.saturating_sub(bytes_max);
        let _recorded = self.shared.survey(bytes_max.min(1));
        Ok(self.shared.checks.damage().lines())
    }

    fn prepare(&mut self, bytes_max: usize) -> bool {
        !matches!(self.shared.survey(bytes_max), Ok(false))
    }

    fn bytes_written(&self) -> u64 {
        self.bytes_written
    }

    fn digest(&self) -> u64 {
        self.audit.digest()
    }
}

impl SharedDatabase {
    fn held(&self) -> MutexGuard<'_, Weak<ReadSnapshot>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LmdbReader {
    /// Returns a reader that sees the current state of the base despite later writes. Only one may exist.
    ///
    /// Until the reader is dropped, LMDB cannot reuse the pages that are in use now, so the base grows. If
    /// the base becomes full, the writer ends the reader's transaction, and its further reads fail.
    pub fn hold(&self) -> Result<Self, BaseError> {
        let mut held = self.shared.held();
        if held.strong_count() != 0 {
            return Err(BaseError::Failed("another snapshot is being made".to_owned()));
        }
        let transaction = self.shared.env.clone().static_read_txn().map_err(base_error)?;
        let moment = Arc::new(ReadSnapshot(Mutex::new(Some(transaction))));
        *held = Arc::downgrade(&moment);
        Ok(Self { shared: Arc::clone(&self.shared), moment: Some(moment) })
    }

    fn read<T>(&self, read: impl FnOnce(&RoTxn<'_>) -> Result<T, BaseError>) -> Result<T, BaseError> {
        let _guard = LmdbGuard::enter();
        let Some(moment) = &self.moment else {
            return read(&*self.shared.env.read_txn().map_err(base_error)?);
        };
        match &*moment.transaction() {
            Some(transaction) => read(transaction),
            None => {
                Err(BaseError::Failed("the snapshot was cancelled because the database was full".to_owned()))
            }
        }
    }

    /// The bytes of the pages that hold keys and values. The file also has free pages.
    pub fn used_bytes(&self) -> Result<u64, BaseError> {
        let stat = self.read(|transaction| self.shared.values.stat(transaction).map_err(base_error))?;
        Ok(stat.non_free_page_size() as u64)
    }

    /// The size of the base's pages: that of the kernel which created it, up to 32 KiB.
    pub fn page_bytes(&self) -> u64 {
        self.shared.env.unnamed_database_stat().page_size.into()
    }

    /// The log position up to which this database is complete, in the format of [`decode_position`]; empty if
    /// it has none.
    pub fn encoded_position(&self) -> Result<Vec<u8>, BaseError> {
        self.meta(POSITION_KEY)
    }

    /// Each key group's sum of entry hashes, as [`GroupChecksums`] encodes them.
    pub fn sums(&self) -> Result<Vec<u8>, BaseError> {
        self.read(|transaction| {
            let audit = match stored_sums(&self.shared, transaction)? {
                Some(audit) => audit,
                None => add_up(&self.shared, transaction, &mut |_, _| ())?,
            };
            let mut sums = Vec::new();
            audit.encode(&mut sums);
            Ok(sums)
        })
    }

    fn meta(&self, name: &[u8]) -> Result<Vec<u8>, BaseError> {
        self.read(|transaction| {
            let stored = self.shared.meta.get(transaction, name).map_err(base_error)?;
            stored.map_or(Ok(Vec::new()), |stored| unseal(name, stored).map(<[u8]>::to_vec))
        })
    }
}

pub fn encode_position(position: &LogPosition) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(&LogPositionOnDisk::from(position), &mut bytes);
    bytes
}

pub fn decode_position(bytes: &[u8]) -> Option<LogPosition> {
    minicbor::decode::<LogPositionOnDisk>(bytes).ok().map(LogPosition::from)
}

fn damaged(key: &[u8]) -> BaseError {
    BaseError::Damaged { key: key.escape_ascii().to_string() }
}

fn full() -> BaseError {
    let text = "the limit `base_bytes` is reached. Raise it in the board profile and restart the node, or \
                delete state: `fogfun state delete`";
    let limit = if usize::BITS <= 32 { ". A 32-bit system maps about 1 GiB at most" } else { "" };
    BaseError::Full { text: format!("{text}{limit}"), is_disk_full: false }
}

/// Converts the error of a commit. An I/O error on a nearly full disk becomes `Full`, because LMDB reports a
/// short write as EIO.
fn commit_error(error: heed::Error, directory: &Path) -> BaseError {
    let has_no_room = |disk: StatVfs| disk.f_bavail.saturating_mul(disk.f_frsize) < FULL_DISK_FREE_BYTES;
    match error {
        heed::Error::Io(error) if statvfs(directory).is_ok_and(has_no_room) => BaseError::Full {
            text: format!("no space is left on its disk; free some, and the node continues: {error}"),
            is_disk_full: true,
        },
        error => base_error(error),
    }
}

fn is_damage(error: &heed::Error) -> bool {
    use MdbError::{BadTxn, Corrupted, CursorFull, PageNotFound};
    matches!(error, heed::Error::Mdb(Corrupted | PageNotFound | CursorFull | BadTxn))
}

fn check_error(error: heed::Error) -> CheckError {
    CheckError::Lmdb(Box::new(error))
}

fn base_error(error: heed::Error) -> BaseError {
    let text = error.to_string();
    match error {
        heed::Error::Mdb(MdbError::MapFull) => full(),
        _ if is_damage(&error) || matches!(error, heed::Error::Mdb(MdbError::Invalid)) => {
            BaseError::Failed(format!("{text}; {}", guard::ADVICE))
        }
        heed::Error::Io(error)
            if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) =>
        {
            BaseError::Full { text, is_disk_full: true }
        }
        _ => BaseError::Failed(text),
    }
}

/// The name of LMDB's file in the base's directory. LMDB prescribes it.
pub const DATA: &str = "data.mdb";
/// The temporary name of a new database file, until it is durable and renamed.
const NEW: &str = "data.new";
/// The map size for creating a new database file: room for its first pages at any page size.
const NEW_MAP_BYTES: usize = 16 * MAP_ALIGNMENT;
/// If the address space is too small, LMDB's map size is halved, but not below this, the lowest allowed
/// `base_bytes`.
const MAP_BYTES_MIN: usize = 16 * 1024 * 1024;
/// The name of LMDB's lock file, which holds its table of readers. LMDB prescribes it.
const LOCK: &str = "lock.mdb";
/// The size to which LMDB's lock file is preallocated: room for [`READERS_MAX`] readers, with a margin. LMDB
/// would extend a shorter file sparsely, which risks SIGBUS on a full disk.
const LOCK_BYTES: usize = 16 * 1024;
const VALUES: &str = "values";
const META: &str = "meta";
const POSITION_KEY: &[u8] = b"mark";
const SUMS: &[u8] = b"sums";
/// Puts must leave a sixteenth of LMDB's map free, but at most this many bytes, because deletes need pages
/// too.
const FREE_FOR_DELETES_BYTES_MAX: usize = 16 * 1024 * 1024;
/// A disk with less free space counts as full: a file system may refuse a write before its last block.
const FULL_DISK_FREE_BYTES: u64 = 1024 * 1024;
/// Concurrent read transactions at most: one per worker, and a few for the command line.
const READERS_MAX: u32 = 126;

#[cfg(test)]
mod damage_tests;
#[cfg(test)]
mod tests;
