//! An in-memory disk that can lose power: unsynced data may be lost sector by sector, synced data never.
//!
//! Every file has live bytes, which reads see, and durable bytes. A write is pending until its file is
//! synced; a created, renamed or removed name is pending until the directory is. [`crash`](SimDisk::crash)
//! decides which pending changes survive:
//!
//! - Each sector independently holds its durable content or the result of any one of its pending writes.
//!   [`Garbles`](CrashMode::Garbles) may flip a bit of such a write, but never of synced data.
//! - Each pending change of a name independently takes effect or not, along with the changes it implies.
//! - After a failed sync, its data stays visible but is lost at the crash even if a later sync succeeds, as
//!   on Linux.
//!
//! Synced data may [rot](SimDisk::rot): one of its bits then reads wrong.
//!
//! Clones share one disk, so a test can keep a handle beside the store's. After a planned crash, every
//! operation fails.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use crate::LogDirectory;

/// The unit of atomic writes.
pub const SECTOR_BYTES: usize = 512;

/// A disk in memory; clones are the same disk.
#[derive(Clone, Default, Debug)]
pub struct SimDisk(Rc<RefCell<DiskState>>);

/// An open file; not valid beyond a crash.
#[derive(Clone, Copy, Debug)]
pub struct SimFile {
    node: usize,
    boot: u32,
}

/// How much unsynced data survives a crash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CrashMode {
    /// All unsynced data survives: the process was killed, but the computer keeps running.
    KillsProcess,
    /// No unsynced data survives.
    LosesUnsynced,
    /// The seed selects which unsynced data survives.
    Tears(u64),
    /// The seed selects which unsynced data survives, and flips bits in it.
    Garbles(u64),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskFault {
    /// The power fails during the operation. This and every later operation fails.
    Crash,
    /// The operation fails; a write may have written a part.
    Fails(io::ErrorKind),
    /// If the operation is a sync, it reports success and does nothing.
    SkipsSync,
}

/// Which syncs report success and do nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum IgnoredSyncs {
    #[default]
    Never,
    Always,
    /// Syncs of files whose name has this prefix.
    Of(&'static str),
    OfDirectory,
}

#[derive(Default, Debug)]
struct DiskState {
    nodes: Vec<Inode>,
    live: BTreeMap<String, usize>,
    durable: BTreeMap<String, usize>,
    changes: Vec<DirectoryChange>,
    boot: u32,
    operations: u64,
    syncs: Vec<u64>,
    faults: BTreeMap<u64, DiskFault>,
    unreadable: Vec<(usize, u64)>,
    /// Bits that read wrong: node, offset, mask.
    rotten: Vec<(usize, usize, u8)>,
    is_crashed: bool,
    is_read_only: bool,
    space: Option<usize>,
    lie: IgnoredSyncs,
    last_written: Option<usize>,
}

#[derive(Clone, Default, Debug)]
struct Inode {
    live: Vec<u8>,
    durable: Vec<u8>,
    writes: Vec<(usize, Vec<u8>)>,
}

#[derive(Clone, Debug)]
enum DirectoryChange {
    Adds { name: String, node: usize },
    Renames { to: String, node: usize },
    Removes { name: String, node: usize },
}

impl SimDisk {
    /// Plans a fault at the operation with this number. Only operations that change something are numbered,
    /// from 0 and across crashes.
    pub fn plan(&self, operation: u64, fault: DiskFault) {
        self.0.borrow_mut().faults.insert(operation, fault);
    }

    pub fn operations(&self) -> u64 {
        self.0.borrow().operations
    }

    /// Numbers of the operations that were syncs of a file or the directory.
    pub fn syncs(&self) -> Vec<u64> {
        self.0.borrow().syncs.clone()
    }

    pub fn lie(&self, lie: IgnoredSyncs) {
        self.0.borrow_mut().lie = lie;
    }

    /// Whether the most recently written file and the names of all log segments are durable.
    pub fn is_last_write_durable(&self) -> bool {
        let inner = self.0.borrow();
        let is_file = inner.last_written.is_none_or(|node| inner.nodes[node].writes.is_empty());
        let is_renamed = |change: &DirectoryChange| matches!(change, DirectoryChange::Renames { to, .. } if to.starts_with("log-"));
        is_file && !inner.changes.iter().any(is_renamed)
    }

    /// True from a planned crash until the next start.
    pub fn is_crashed(&self) -> bool {
        self.0.borrow().is_crashed
    }

    /// Limits the total size of all files.
    pub fn set_space(&self, bytes: Option<usize>) {
        self.0.borrow_mut().space = bytes;
    }

    /// Bytes that all files take.
    pub fn used(&self) -> usize {
        self.0.borrow().used()
    }

    pub fn set_read_only(&self, is_read_only: bool) {
        self.0.borrow_mut().is_read_only = is_read_only;
    }

    /// Flips one bit of a file, live and durable. Returns false if there is no such byte.
    pub fn flip(&self, name: &str, offset: usize, bit: u8) -> bool {
        let mut inner = self.0.borrow_mut();
        let Some(&node) = inner.live.get(name) else {
            return false;
        };
        let Some(node) = inner.nodes.get_mut(node) else {
            return false;
        };
        let mask = 1 << (bit % 8);
        if let Some(byte) = node.durable.get_mut(offset) {
            *byte ^= mask;
        }
        node.live.get_mut(offset).map(|byte| *byte ^= mask).is_some()
    }

    /// Makes the sector at `offset` of a file permanently unreadable.
    pub fn damage_sector(&self, name: &str, offset: u64) {
        let mut inner = self.0.borrow_mut();
        if let Some(&node) = inner.live.get(name) {
            inner.unreadable.push((node, offset / SECTOR_BYTES as u64));
        }
    }

    /// Makes one bit in the entries of some segment read wrong. The fault lasts until the byte is rewritten
    /// or the board restarts, so a run can end in a crash without losing data. `choice` selects the bit.
    /// Returns false if the selected segment has no entries.
    pub fn rot(&self, choice: u64) -> bool {
        let mut inner = self.0.borrow_mut();
        let mut choose = choices(choice);
        let mut choose = |count: usize| usize::try_from(choose(count as u64)).unwrap_or(0);
        let segments: Vec<usize> =
            inner.live.iter().filter(|(name, _)| name.starts_with("log-")).map(|(_, node)| *node).collect();
        let Some(&node) = segments.get(choose(segments.len())) else {
            return false;
        };
        // The zeros after the last entry hold no data.
        let length = inner.nodes[node].live.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        if length <= HEADER_BYTES {
            return false;
        }
        let offset = HEADER_BYTES + choose(length - HEADER_BYTES);
        inner.rotten.push((node, offset, 1 << choose(8)));
        true
    }

    /// A file's live bytes.
    pub fn bytes(&self, name: &str) -> Option<Vec<u8>> {
        let inner = self.0.borrow();
        let node = inner.live.get(name)?;
        Some(inner.nodes.get(*node)?.live.clone())
    }

    /// Makes or replaces a file, live and durable.
    pub fn put(&self, name: &str, bytes: &[u8]) {
        let mut inner = self.0.borrow_mut();
        let node = inner.nodes.len();
        inner.nodes.push(Inode { live: bytes.to_vec(), durable: bytes.to_vec(), writes: Vec::new() });
        inner.live.insert(name.to_owned(), node);
        inner.durable.insert(name.to_owned(), node);
    }

    /// Removes a file, live and durable.
    pub fn take_away(&self, name: &str) {
        let mut inner = self.0.borrow_mut();
        inner.live.remove(name);
        inner.durable.remove(name);
    }

    pub fn names(&self) -> Vec<String> {
        self.0.borrow().live.keys().cloned().collect()
    }

    /// Returns an independent disk with the same live and durable content.
    pub fn copied(&self) -> Self {
        let inner = self.0.borrow();
        Self(Rc::new(RefCell::new(DiskState {
            nodes: inner.nodes.clone(),
            live: inner.live.clone(),
            durable: inner.durable.clone(),
            changes: inner.changes.clone(),
            ..DiskState::default()
        })))
    }

    /// Crashes the computer or the process, and restarts with the surviving data. Clears planned faults.
    pub fn crash(&self, crash: CrashMode) {
        let mut inner = self.0.borrow_mut();
        inner.boot += 1;
        inner.is_crashed = false;
        inner.faults.clear();
        inner.rotten.clear();
        match crash {
            CrashMode::KillsProcess => {}
            CrashMode::LosesUnsynced => inner.lose(&mut |_| 0, false),
            CrashMode::Tears(seed) => inner.lose(&mut choices(seed), false),
            CrashMode::Garbles(seed) => inner.lose(&mut choices(seed), true),
        }
    }

    /// Counts an operation of the base, which shares the disk's numbering for planned faults.
    pub(crate) fn begin_operation(&self) -> io::Result<Option<DiskFault>> {
        self.0.borrow_mut().begin()
    }

    /// A planned crash hit an operation of the base.
    pub(crate) fn lose_power(&self) {
        self.0.borrow_mut().is_crashed = true;
    }

    fn change<R>(
        &self,
        file: Option<&SimFile>,
        change: impl FnOnce(&mut DiskState, Option<DiskFault>) -> io::Result<R>,
    ) -> io::Result<R> {
        let mut inner = self.0.borrow_mut();
        let inner = &mut *inner;
        inner.check(file)?;
        let fault = inner.begin()?;
        if inner.is_read_only {
            return Err(io::ErrorKind::ReadOnlyFilesystem.into());
        }
        let is_crash = fault == Some(DiskFault::Crash);
        let result = change(inner, fault);
        if is_crash {
            inner.is_crashed = true;
            return Err(no_power());
        }
        result
    }
}

impl LogDirectory for SimDisk {
    type File = SimFile;

    fn list(&mut self) -> io::Result<Vec<String>> {
        self.0.borrow().check(None)?;
        Ok(self.names())
    }

    fn create(&mut self, name: &str) -> io::Result<SimFile> {
        self.change(None, |inner, fault| {
            fails(fault)?;
            if inner.live.contains_key(name) {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            if inner.space.is_some_and(|space| space <= inner.used()) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let node = inner.nodes.len();
            inner.nodes.push(Inode::default());
            inner.live.insert(name.to_owned(), node);
            inner.changes.push(DirectoryChange::Adds { name: name.to_owned(), node });
            Ok(SimFile { node, boot: inner.boot })
        })
    }

    fn open(&mut self, name: &str) -> io::Result<SimFile> {
        let inner = self.0.borrow();
        inner.check(None)?;
        let node = *inner.live.get(name).ok_or(io::ErrorKind::NotFound)?;
        Ok(SimFile { node, boot: inner.boot })
    }

    fn length(&mut self, file: &mut SimFile) -> io::Result<u64> {
        let inner = self.0.borrow();
        inner.check(Some(file))?;
        Ok(inner.nodes[file.node].live.len() as u64)
    }

    fn read(&mut self, file: &mut SimFile, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let inner = self.0.borrow();
        inner.check(Some(file))?;
        let sector = SECTOR_BYTES as u64;
        let sectors = offset / sector..(offset + buffer.len() as u64).div_ceil(sector);
        if inner.unreadable.iter().any(|(node, bad)| *node == file.node && sectors.contains(bad)) {
            return Err(io::Error::other("simulated unreadable sector"));
        }
        let start = usize::try_from(offset).map_err(io::Error::other)?;
        let bytes = inner.nodes[file.node]
            .live
            .get(start..start + buffer.len())
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        buffer.copy_from_slice(bytes);
        for &(node, offset, mask) in &inner.rotten {
            let byte = offset.checked_sub(start).and_then(|at| buffer.get_mut(at));
            if node == file.node
                && let Some(byte) = byte
            {
                *byte ^= mask;
            }
        }
        Ok(())
    }

    fn write(&mut self, file: &mut SimFile, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let start = usize::try_from(offset).map_err(io::Error::other)?;
        self.change(Some(file), |inner, fault| {
            let mut error = fails(fault).err();
            let mut bytes = if error.is_some() { &bytes[..bytes.len() / 2] } else { bytes };
            let length = inner.nodes[file.node].live.len();
            if let Some(space) = inner.space {
                let free = space.saturating_sub(inner.used());
                let end_max = length.max(length + free);
                if start + bytes.len() > end_max {
                    bytes = &bytes[..end_max.saturating_sub(start).min(bytes.len())];
                    error = Some(io::ErrorKind::StorageFull.into());
                }
            }
            // A member's note of its commit index is never synced.
            if inner.live.get("committed") != Some(&file.node) {
                inner.last_written = Some(file.node);
            }
            let written = start..start + bytes.len();
            inner.rotten.retain(|(node, offset, _)| *node != file.node || !written.contains(offset));
            let node = &mut inner.nodes[file.node];
            write_at(&mut node.live, start, bytes);
            node.writes.push((start, bytes.to_vec()));
            error.map_or(Ok(()), Err)
        })
    }

    fn sync(&mut self, file: &mut SimFile) -> io::Result<()> {
        self.change(Some(file), |inner, fault| {
            inner.syncs.push(inner.operations - 1);
            let lies = inner.lies_of(file.node);
            let node = &mut inner.nodes[file.node];
            match fault {
                None if lies => {}
                None => {
                    for (start, bytes) in node.writes.drain(..) {
                        write_at(&mut node.durable, start, &bytes);
                    }
                }
                // The pages now count as clean, although they are not on the disk.
                Some(DiskFault::Fails(_)) => node.writes.clear(),
                Some(DiskFault::Crash | DiskFault::SkipsSync) => {}
            }
            fails(fault)
        })
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.change(None, |inner, fault| {
            fails(fault)?;
            if inner.live.contains_key(to) {
                return Err(io::ErrorKind::AlreadyExists.into());
            }
            let node = inner.live.remove(from).ok_or(io::ErrorKind::NotFound)?;
            inner.live.insert(to.to_owned(), node);
            inner.changes.push(DirectoryChange::Renames { to: to.to_owned(), node });
            Ok(())
        })
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.change(None, |inner, fault| {
            fails(fault)?;
            let node = inner.live.remove(name).ok_or(io::ErrorKind::NotFound)?;
            inner.changes.push(DirectoryChange::Removes { name: name.to_owned(), node });
            Ok(())
        })
    }

    fn sync_directory(&mut self) -> io::Result<()> {
        self.change(None, |inner, fault| {
            inner.syncs.push(inner.operations - 1);
            if fault.is_none() && !matches!(inner.lie, IgnoredSyncs::Always | IgnoredSyncs::OfDirectory) {
                inner.durable = inner.live.clone();
                inner.changes.clear();
            }
            fails(fault)
        })
    }
}

impl DiskState {
    fn check(&self, file: Option<&SimFile>) -> io::Result<()> {
        if self.is_crashed || file.is_some_and(|file| file.boot != self.boot) {
            return Err(no_power());
        }
        Ok(())
    }

    fn begin(&mut self) -> io::Result<Option<DiskFault>> {
        self.check(None)?;
        let fault = self.faults.remove(&self.operations);
        self.operations += 1;
        Ok(fault)
    }

    fn lies_of(&self, node: usize) -> bool {
        match self.lie {
            IgnoredSyncs::Never | IgnoredSyncs::OfDirectory => false,
            IgnoredSyncs::Always => true,
            IgnoredSyncs::Of(start) => {
                self.live.iter().any(|(name, other)| *other == node && name.starts_with(start))
            }
        }
    }

    fn used(&self) -> usize {
        self.live.values().map(|node| self.nodes[*node].live.len()).sum()
    }

    /// Drops a part of the pending changes. `choose(n)` returns a number below n; 0 keeps the durable state.
    fn lose(&mut self, choose: &mut dyn FnMut(u64) -> u64, is_garbling: bool) {
        for node in &mut self.nodes {
            let writes = std::mem::take(&mut node.writes);
            let end = writes.iter().map(|(start, bytes)| start + bytes.len()).max();
            for sector in 0..end.unwrap_or(0).div_ceil(SECTOR_BYTES) {
                let range = sector * SECTOR_BYTES..(sector + 1) * SECTOR_BYTES;
                let touching: Vec<_> = writes
                    .iter()
                    .filter(|(start, bytes)| *start < range.end && range.start < start + bytes.len())
                    .collect();
                let applied = usize::try_from(choose(touching.len() as u64 + 1)).unwrap_or(0);
                for (start, bytes) in touching.into_iter().take(applied) {
                    let from = range.start.max(*start);
                    let to = range.end.min(start + bytes.len());
                    let mut written = bytes[from - start..to - start].to_vec();
                    if is_garbling && choose(GARBLED_ONE_IN) == 0 {
                        let at = usize::try_from(choose(written.len() as u64)).unwrap_or(0);
                        if let Some(byte) = written.get_mut(at) {
                            *byte ^= 1 << choose(8);
                        }
                    }
                    write_at(&mut node.durable, from, &written);
                }
            }
            node.live = node.durable.clone();
        }
        for change in std::mem::take(&mut self.changes) {
            if choose(2) == 1 {
                self.keep(change);
            }
        }
        self.live = self.durable.clone();
    }

    fn keep(&mut self, change: DirectoryChange) {
        match change {
            DirectoryChange::Adds { name, node } => {
                self.durable.insert(name, node);
            }
            DirectoryChange::Renames { to, node } => {
                // If not even its creation was durable, the file appears under its last name or not at all.
                self.durable.retain(|_, other| *other != node);
                self.durable.insert(to, node);
            }
            DirectoryChange::Removes { name, node } => {
                if self.durable.get(&name) == Some(&node) {
                    self.durable.remove(&name);
                }
            }
        }
    }
}

/// Returns a seeded generator of numbers below its argument.
fn choices(seed: u64) -> impl FnMut(u64) -> u64 {
    let mut state = seed;
    move |count| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % count.max(1)
    }
}

/// The size of a segment's header, which precedes its entries.
const HEADER_BYTES: usize = 4096;
/// [`CrashMode::Garbles`] garbles one in this many surviving writes to a sector.
const GARBLED_ONE_IN: u64 = 4;

fn fails(fault: Option<DiskFault>) -> io::Result<()> {
    match fault {
        Some(DiskFault::Fails(kind)) => Err(io::Error::new(kind, "simulated")),
        _ => Ok(()),
    }
}

fn no_power() -> io::Error {
    io::Error::other("simulated power loss")
}

fn write_at(bytes: &mut Vec<u8>, start: usize, new: &[u8]) {
    let end = start + new.len();
    if bytes.len() < end {
        bytes.resize(end, 0);
    }
    bytes[start..end].copy_from_slice(new);
}
