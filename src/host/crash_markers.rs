//! Records the running invocations in a small mapped file that outlives the process. A message becomes a dead
//! letter once the process has died three times while handling it.
//!
//! The file is never synced: it must survive a crash of the process, but need not survive a power cut. It is
//! below `$RUNTIME_DIRECTORY` if that is set (which needs `RuntimeDirectoryPreserve=yes`), else in the data
//! directory.
//!
//! | offset | content (u64 each) |
//! |---|---|
//! | 0 | magic and version |
//! | 8 | not 0: the process re-executed itself deliberately, and no message is to blame |
//! | 64 + 64 × w | worker w: sequence (odd in an invocation), address hash, message hash, function number |
//! | 64 + 64 × 64 + 24 × n | suspect n: crashes (0: free slot), address hash, message hash |
//!
//! The byte order is the host's, since the file never leaves the board. A message's count is cleared once the
//! epoch that handles it, or makes it a dead letter, is durable. If it were cleared earlier, a restart would
//! retry the message with a count of zero.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use fogfun_core::limits::WORKERS_MAX;
use fogfun_disk::files::{allocate, private};
use fogfun_process::clock::{ClockAnchor, monotonic_micros};
use fogfun_worker::io::WorkerIndex;
use fogfun_worker::{InvocationMonitor, Suspect};

/// The most suspects: messages that were being handled when the process crashed. A new suspect replaces the
/// one with the fewest crashes.
pub const SUSPECTS_MAX: usize = 64;

const MAGIC: u64 = u64::from_be_bytes(*b"fognote1");
const SLOT_WORDS: usize = 8;
const SUSPECT_WORDS: usize = 3;
const SUSPECTS_AT: usize = SLOT_WORDS * (1 + WORKERS_MAX);
const WORDS: usize = SUSPECTS_AT + SUSPECT_WORDS * SUSPECTS_MAX;

/// The mapped file, shared by the workers and the watchdog.
#[derive(Debug)]
pub struct CrashMarkerFile {
    words: &'static [AtomicU64; WORDS],
    /// The names of function types, by worker and by that worker's number for them. They are not in the file.
    names: Mutex<BTreeMap<(usize, usize), String>>,
}

impl CrashMarkerFile {
    /// Maps the file, and counts a crash for each message that the last process was handling when it ended.
    /// Call once per process: the mapping is never released.
    pub fn open(directory: &Path) -> io::Result<Arc<Self>> {
        let file = private().create(true).truncate(false).open(directory.join("notes"))?;
        allocate(&file, WORDS * size_of::<u64>())?;
        let markers = Self::from_words(map(&file)?);
        if markers.word(0).swap(MAGIC, Ordering::Relaxed) != MAGIC {
            markers.words.iter().skip(1).for_each(|word| word.store(0, Ordering::Relaxed));
        }
        let is_unclean = markers.word(1).swap(0, Ordering::Relaxed) == 0;
        for worker in 0..WORKERS_MAX {
            let [sequence, address, message] = markers.slot(worker);
            if sequence.swap(0, Ordering::Relaxed) % 2 == 1 && is_unclean {
                markers.suspect(address.load(Ordering::Relaxed), message.load(Ordering::Relaxed));
            }
        }
        Ok(Arc::new(markers))
    }

    /// Returns an empty record of running invocations, without a file. It is for offline commands, which
    /// invoke nothing.
    pub fn at_rest() -> Arc<Self> {
        Arc::new(Self::from_words(Box::leak(Box::new([const { AtomicU64::new(0) }; WORDS]))))
    }

    fn from_words(words: &'static [AtomicU64; WORDS]) -> Self {
        Self { words, names: Mutex::default() }
    }

    /// Records that the process is about to re-execute itself, so that the running invocations are not blamed
    /// for a crash.
    pub fn replace(&self) {
        self.word(1).store(1, Ordering::Relaxed);
    }

    /// The messages that were being handled at a crash and have not been consumed since.
    pub fn suspects(&self) -> Vec<Suspect> {
        let places = self.places().filter(|(count, ..)| *count > 0);
        let suspect = |(ends, address_hash, message_hash)| Suspect { address_hash, message_hash, ends };
        places.map(suspect).collect()
    }

    /// Forgets which messages were being handled at a crash, because another board has handled them without
    /// crashing.
    pub fn clear_suspects(&self) {
        (0..SUSPECTS_MAX).for_each(|place| self.suspect_words(place)[0].store(0, Ordering::Relaxed));
    }

    pub fn writer_for(self: &Arc<Self>, worker: WorkerIndex) -> CrashMarkerWriter {
        CrashMarkerWriter {
            clock: None,
            file: Arc::clone(self),
            worker: worker.0,
            is_named: Vec::new(),
            consumed: Vec::new(),
            cut: Vec::new(),
        }
    }

    /// A worker's running invocation: a number that changes with each invocation, and the address's hash.
    pub fn running(&self, worker: usize) -> Option<(u64, u64)> {
        let [sequence, address, _] = self.slot(worker);
        let sequence = sequence.load(Ordering::Acquire);
        (sequence % 2 == 1).then(|| (sequence, address.load(Ordering::Relaxed)))
    }

    /// The function type that a worker has invoked last.
    pub fn function_of(&self, worker: usize) -> Option<String> {
        let number = usize::try_from(self.function_word(worker).load(Ordering::Relaxed)).ok()?;
        self.names.lock().ok()?.get(&(worker, number)).cloned()
    }

    fn function_word(&self, worker: usize) -> &AtomicU64 {
        self.word(SLOT_WORDS * (1 + worker) + 3)
    }

    fn suspect(&self, address: u64, message: u64) {
        let known = self.places().position(|(count, a, m)| count > 0 && (a, m) == (address, message));
        let weakest =
            || (0..SUSPECTS_MAX).min_by_key(|&place| self.suspect_words(place)[0].load(Ordering::Relaxed));
        if let Some(place) = known.or_else(weakest) {
            let words = self.suspect_words(place);
            let count = if known.is_some() { words[0].load(Ordering::Relaxed) } else { 0 };
            for (word, value) in words.into_iter().zip([count + 1, address, message]) {
                word.store(value, Ordering::Relaxed);
            }
        }
    }

    fn clear(&self, address: u64, message: u64) {
        for (place, (_, a, m)) in self.places().enumerate() {
            if (a, m) == (address, message) {
                self.suspect_words(place)[0].store(0, Ordering::Relaxed);
            }
        }
    }

    fn places(&self) -> impl Iterator<Item = (u64, u64, u64)> {
        (0..SUSPECTS_MAX).map(|place| {
            let [count, address, message] =
                self.suspect_words(place).map(|word| word.load(Ordering::Relaxed));
            (count, address, message)
        })
    }

    fn slot(&self, worker: usize) -> [&AtomicU64; 3] {
        assert!(worker < WORKERS_MAX);
        [0, 1, 2].map(|word| self.word(SLOT_WORDS * (1 + worker) + word))
    }

    fn suspect_words(&self, place: usize) -> [&AtomicU64; 3] {
        [0, 1, 2].map(|word| self.word(SUSPECTS_AT + SUSPECT_WORDS * place + word))
    }

    fn word(&self, place: usize) -> &AtomicU64 {
        &self.words[place]
    }
}

/// One worker's handle for recording its running invocation in the mapped file. That takes four stores and no
/// system call.
#[derive(Debug)]
pub struct CrashMarkerWriter {
    clock: Option<ClockAnchor>,
    file: Arc<CrashMarkerFile>,
    worker: usize,
    /// For each function number, whether its name is already registered in the shared `names`.
    is_named: Vec<bool>,
    /// The messages suspected of a crash that the current epoch has consumed, as hashes of address and
    /// message. Nearly always empty.
    consumed: Vec<(u64, u64)>,
    /// The messages suspected of a crash that were consumed by the epoch being committed. Their crash counts
    /// are cleared once it is durable.
    cut: Vec<(u64, u64)>,
}

impl CrashMarkerWriter {
    pub fn with_clock(self, clock: ClockAnchor) -> Self {
        Self { clock: Some(clock), ..self }
    }
}

impl InvocationMonitor for CrashMarkerWriter {
    fn begin(&mut self, address_hash: u64, message_hash: u64) {
        let [sequence, address, message] = self.file.slot(self.worker);
        address.store(address_hash, Ordering::Relaxed);
        message.store(message_hash, Ordering::Relaxed);
        let number = sequence.load(Ordering::Relaxed);
        sequence.store(number | 1, Ordering::Release);
    }

    fn name_function(&mut self, number: usize, function_type: &str) {
        self.file.function_word(self.worker).store(number as u64, Ordering::Relaxed);
        if self.is_named.get(number) != Some(&true)
            && let Ok(mut names) = self.file.names.lock()
        {
            names.insert((self.worker, number), function_type.to_owned());
            self.is_named.resize(self.is_named.len().max(number + 1), false);
            self.is_named[number] = true;
        }
    }

    fn end(&mut self) {
        let [sequence, ..] = self.file.slot(self.worker);
        let number = sequence.load(Ordering::Relaxed);
        sequence.store((number | 1).wrapping_add(1), Ordering::Release);
    }

    fn consumed(&mut self, address_hash: u64, message_hash: u64) {
        self.consumed.push((address_hash, message_hash));
    }

    fn cut(&mut self) {
        self.cut.append(&mut self.consumed);
    }

    fn clock_us(&self) -> Option<u64> {
        Some(monotonic_micros())
    }

    fn runtime(&self) -> Option<embassy_time::Instant> {
        self.clock.as_ref().map(ClockAnchor::now)
    }

    fn wall_ms(&self) -> Option<u64> {
        Some(fogfun_process::clock::wall_ms())
    }

    fn committed(&mut self) {
        for (address, message) in self.cut.drain(..) {
            self.file.clear(address, message);
        }
    }
}

#[expect(unsafe_code, reason = "a mapping outlives the process without a system call for each invocation")]
fn map(file: &File) -> io::Result<&'static [AtomicU64; WORDS]> {
    use rustix::mm::{MapFlags, ProtFlags, mmap};
    let bytes = WORDS * size_of::<u64>();
    // SAFETY: the mapping is fresh, shared, page-aligned, within the file and never unmapped, and all access
    // is atomic. No other process truncates the file, because the data directory is locked.
    unsafe {
        let flags = ProtFlags::READ | ProtFlags::WRITE;
        let start = mmap(std::ptr::null_mut(), bytes, flags, MapFlags::SHARED, file, 0)?;
        Ok(&*start.cast::<[AtomicU64; WORDS]>())
    }
}

#[cfg(test)]
mod tests {
    use fogfun_worker::CRASHES_MAX;

    use super::*;

    #[test]
    fn three_unclean_ends_are_poison_until_a_commit_consumes_it() {
        let directory = tempfile::tempdir().unwrap();
        for ends in 0..3 {
            let file = CrashMarkerFile::open(directory.path()).unwrap();
            assert!(poison(&file).is_empty(), "after {ends}");
            let mut innocent = file.writer_for(WorkerIndex(0));
            innocent.begin(1, 1);
            innocent.end();
            file.writer_for(WorkerIndex(1)).begin(7, 9);
        }
        let file = CrashMarkerFile::open(directory.path()).unwrap();
        assert_eq!(poison(&file), [(7, 9)]);
        let mut markers = file.writer_for(WorkerIndex(2));
        markers.begin(7, 9);
        assert_eq!(file.running(2).unwrap().1, 7);
        markers.end();
        markers.cut();
        markers.committed();
        assert!(file.running(2).is_none());
        assert_eq!(poison(&file), [(7, 9)], "an end is no proof: it may fail, be tried again and kill then");
        markers.consumed(7, 9);
        markers.committed();
        assert_eq!(poison(&file), [(7, 9)], "an epoch that is not durable may never have been");
        markers.cut();
        markers.committed();
        assert!(file.suspects().is_empty());
    }

    fn poison(file: &CrashMarkerFile) -> Vec<(u64, u64)> {
        let suspects = file.suspects().into_iter().filter(|suspect| suspect.ends >= CRASHES_MAX);
        suspects.map(|suspect| (suspect.address_hash, suspect.message_hash)).collect()
    }

    #[test]
    fn a_process_that_is_replaced_dies_on_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let open = || CrashMarkerFile::open(directory.path()).unwrap();
        open().writer_for(WorkerIndex(0)).begin(7, 9);
        let mut file = open();
        for _ in 0..CRASHES_MAX {
            assert_eq!(file.suspects().len(), 1);
            file.writer_for(WorkerIndex(0)).begin(8, 9);
            file.replace();
            file = open();
        }
        assert_eq!(file.suspects().len(), 1);
        file.writer_for(WorkerIndex(0)).begin(8, 9);
        assert_eq!(open().suspects().len(), 2, "the next end counts again");
    }

    #[test]
    fn room_for_a_suspect_is_made_by_the_least_suspicious() {
        let directory = tempfile::tempdir().unwrap();
        let file = CrashMarkerFile::open(directory.path()).unwrap();
        (0..3).for_each(|_| file.suspect(7, 9));
        (100..100 + 2 * SUSPECTS_MAX as u64).for_each(|address| file.suspect(address, 0));
        assert_eq!(poison(&file), [(7, 9)]);
    }
}
