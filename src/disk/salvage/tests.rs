//! Damage to each page of a real LMDB file: every key group is right after the repair, or is listed.

use std::collections::BTreeMap;

use fogfun_core::value::key_group::named;
use fogfun_store::fake::base::SimBase;
use fogfun_store::fake::disk::SimDisk;
use fogfun_store::{CompressionMode, LogEntry, Store, StoreCommand, StoreEvent, StoreLimits};

use super::*;
use crate::base::LmdbBase;
use crate::effort::quick_or_thorough;

type Values = BTreeMap<Vec<u8>, Vec<u8>>;

const LIMITS: StoreLimits = StoreLimits {
    segment_bytes: 8192,
    log_bytes_max: 1 << 20,
    fold_keys: 200,
    compression: CompressionMode::None,
};

/// A stopped store, its committed entries, and its base's file after each fold.
struct History {
    directory: tempfile::TempDir,
    disk: SimDisk,
    model: Values,
    files: Vec<Vec<u8>>,
}

#[derive(Debug)]
struct Repaired {
    doubtful: Vec<u16>,
    /// Committed entries that the new base lacks, or has with another value.
    wrong: usize,
    list: String,
}

impl History {
    fn new(rounds: u8, is_closed: bool) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut history =
            Self { directory, disk: SimDisk::default(), model: Values::default(), files: Vec::new() };
        let mut random = fastrand::Rng::with_seed(1);
        for round in 0..=rounds {
            let (base, _) = LmdbBase::open(history.directory.path(), 16 << 20).unwrap();
            let opened = Store::open(history.disk.clone(), base, LIMITS, round.into(), &mut |_, _| ());
            let mut store = opened.unwrap().0;
            // The last round stays in the log.
            let ids = if round < rounds { 0..400 } else { 0..3 };
            let records = ids.map(|id| history.change(id, round, &mut random)).collect();
            store.handle(StoreCommand::Append(vec![LogEntry::SessionEntries { records }]));
            if round < rounds {
                while !matches!(store.handle(StoreCommand::Fold), StoreEvent::Folded { complete: true, .. }) {
                }
                history.files.push(std::fs::read(history.directory.path().join("data.mdb")).unwrap());
            } else if is_closed {
                store.close().unwrap();
            }
        }
        history
    }

    /// Mostly a short value; sometimes none, or one for overflow pages.
    fn change(&mut self, id: u32, round: u8, random: &mut fastrand::Rng) -> (Vec<u8>, Vec<u8>) {
        let key =
            Key::State { id: &format!("id-{id}"), function_type: "a/f", name: "n", subkey: &[] }.to_vec();
        let length = match random.u8(..) {
            0 => 9_000,
            1..20 => 0,
            _ => random.usize(1..60),
        };
        self.model.insert(key.clone(), vec![round; length]);
        self.model.retain(|_, value| !value.is_empty());
        (key, vec![round; length])
    }

    fn file(&self) -> Vec<u8> {
        self.files.last().unwrap().clone()
    }

    /// Repairs this file, and checks that each key group is right or doubtful. `None` if it counts as sound.
    fn repair(&self, file: &[u8]) -> Option<Repaired> {
        let path = self.directory.path().join("data.mdb");
        std::fs::write(&path, file).unwrap();
        let mut disk = self.disk.copied();
        let Some(salvage) = Salvage::survey(&path, &mut LogCoverageReader::read(&mut disk).unwrap()).unwrap()
        else {
            let (base, reader) = LmdbBase::open(self.directory.path(), 16 << 20).unwrap();
            let mut values = Values::new();
            let part = BaseChunk::read(&reader, &[], usize::MAX).unwrap();
            let mut records = &part.records[..];
            while let Some((key, Some(value))) = fogfun_core::state::frame::take_record(&mut records) {
                values.insert(key.to_vec(), value.to_vec());
            }
            assert!(replayed(disk, base, values) == self.model, "a sound base has the committed entries");
            return None;
        };
        let mut base = SimBase::new(&disk);
        let mut list = Vec::new();
        salvage.copy(&mut base, &mut list).unwrap();
        base.apply(&mut std::iter::empty(), Some(salvage.position())).unwrap();
        let values = replayed(disk, base.clone(), base.values());
        let doubtful: Vec<u16> = salvage.doubtful_groups().map(KeyGroup::number).collect();
        let keys: BTreeSet<_> = self.model.keys().chain(values.keys()).collect();
        let wrong: Vec<_> = keys.into_iter().filter(|key| values.get(*key) != self.model.get(*key)).collect();
        assert!(wrong.iter().all(|key| doubtful.contains(&group_number(key))), "{:?}", salvage.losses());
        assert_eq!(doubtful.is_empty(), salvage.losses().is_empty());
        let list = salvage.losses().join("\n") + &String::from_utf8(list).unwrap();
        Some(Repaired { doubtful, wrong: wrong.len(), list })
    }
}

fn replayed(disk: SimDisk, base: impl BaseWriter, mut values: Values) -> Values {
    let opened = Store::open_read_only(disk, base, LIMITS, &mut |key, value| match value {
        Some(value) => drop(values.insert(key.to_vec(), value.to_vec())),
        None => drop(values.remove(key)),
    });
    assert_eq!(opened.unwrap().1.degraded, None);
    values
}

fn page_bytes() -> usize {
    usize::try_from(fogfun_process::page_bytes().unwrap()).unwrap().min(32_768)
}

fn pages_of(file: &[u8]) -> impl Iterator<Item = std::ops::Range<usize>> + use<> {
    let size = page_bytes();
    (0..file.len()).step_by(size).map(move |at| at..at + size)
}

#[test]
fn an_undamaged_base_is_sound() {
    for rounds in [1, 2, 6] {
        let history = History::new(rounds, true);
        assert!(history.repair(&history.file()).is_none(), "{rounds}");
    }
}

#[test]
fn a_zeroed_page_costs_only_its_own_entries() {
    let history = History::new(3, true);
    let mut lossless = 0;
    let mut lossy = 0;
    for page in pages_of(&history.file()) {
        let mut file = history.file();
        file[page.clone()].fill(0);
        let Some(repaired) = history.repair(&file) else { continue };
        let own = history.file()[page.clone()].windows(3).filter(|bytes| bytes == b"id-").count();
        // An overflow page holds a part of one value, and no key.
        assert!(repaired.wrong <= own.max(1), "{page:?}: {repaired:?}");
        assert!(repaired.doubtful.len() <= own + 2, "{page:?}: {repaired:?}");
        lossless += usize::from(repaired.doubtful.is_empty());
        lossy += usize::from(repaired.list.contains("lost      a/f id-"));
    }
    assert!(lossless >= 6, "headers, directory, sums, free list and branch cost nothing: {lossless}");
    assert!(lossy > 0);
}

#[test]
fn what_was_folded_after_the_damage_is_kept() {
    let mut history = History::new(3, false);
    let mut random = fastrand::Rng::with_seed(7);
    let path = history.directory.path().join("data.mdb");
    let mut file = history.file();
    let (victim, _) = history.model.iter().nth(100).unwrap();
    for page in pages_of(&history.file()) {
        let field = |at: usize| {
            usize::from(u16::from_ne_bytes([0, 1].map(|byte| file[page.start + WORD + at + byte])))
        };
        // The free space of any page may hold remains of others.
        let nodes = file.get(page.start + field(6)..page.end).unwrap_or_default();
        let is_leaf = field(2) == 2;
        if is_leaf && nodes.windows(victim.len()).any(|bytes| bytes == victim) {
            file[page].fill(0);
        }
    }
    std::fs::write(&path, file).unwrap();
    let (base, _) = LmdbBase::open(history.directory.path(), 16 << 20).unwrap();
    let mut store = Store::open(history.disk.clone(), base, LIMITS, 9, &mut |_, _| ()).unwrap().0;
    for round in 10..14 {
        let records = (200..500).map(|id| history.change(id, round, &mut random)).collect();
        store.handle(StoreCommand::Append(vec![LogEntry::SessionEntries { records }]));
        while !store.is_folded(store.synced()) {
            assert!(matches!(store.handle(StoreCommand::Fold), StoreEvent::Folded { .. }));
        }
    }
    assert!(store.status().damaged.is_some());
    drop(store);
    let file = std::fs::read(&path).unwrap();
    let repaired = history.repair(&file).unwrap();
    assert!(repaired.doubtful.len() < 30 && repaired.wrong < 50, "{repaired:?}");
    // A second fault is listed too, wherever it is.
    for page in pages_of(&file).step_by(3) {
        let mut file = file.clone();
        file[page].fill(0);
        history.repair(&file).unwrap();
    }
}

const WORD: usize = size_of::<usize>();

#[test]
fn a_zeroed_first_sector_costs_few_entries() {
    let history = History::new(3, true);
    for page in pages_of(&history.file()) {
        let mut file = history.file();
        file[page.start..][..512].fill(0);
        assert!(history.repair(&file).is_none_or(|repaired| repaired.wrong <= 12), "{page:?}");
    }
}

#[test]
fn a_flipped_bit_costs_at_most_one_large_value() {
    let history = History::new(3, true);
    let mut random = fastrand::Rng::with_seed(2);
    let mut lossless = 0;
    for page in pages_of(&history.file()) {
        for range in [page.start..page.start + 20, page.start..page.start + 160, page.end - 100..page.end] {
            let mut file = history.file();
            let at = random.usize(range);
            file[at] ^= 1 << random.u8(..8);
            let Some(repaired) = history.repair(&file) else { continue };
            assert!(repaired.wrong <= 1, "{at}: {repaired:?}");
            lossless += usize::from(repaired.doubtful.is_empty());
        }
    }
    assert!(lossless > 5, "{lossless}");
}

#[test]
fn older_and_misplaced_pages_are_never_taken_for_committed() {
    let history = History::new(3, false);
    let pages: Vec<_> = pages_of(&history.file()).collect();
    let mut found = 0;
    for (index, page) in pages.iter().enumerate() {
        let older = history.files[..2].iter().filter_map(|file| file.get(page.clone()));
        for block in older.chain([&history.files[2][pages[(index + 5) % pages.len()].clone()]]) {
            let mut file = history.file();
            file[page.clone()].copy_from_slice(block);
            found += usize::from(history.repair(&file).is_some());
        }
    }
    assert!(found > 5, "{found}");
}

#[test]
fn a_truncated_file_keeps_what_it_has() {
    let history = History::new(1, true);
    let file = history.file();
    for page in pages_of(&file).step_by(quick_or_thorough(4, 1)) {
        let rest = &file[..page.start];
        let repaired = history.repair(rest).unwrap();
        let has = |key: &&Vec<u8>| rest.windows(key.len()).any(|bytes| bytes == &key[..]);
        let gone = history.model.len() - history.model.keys().filter(has).count();
        let large = history.model.values().filter(|value| value.len() > 1_000).count();
        assert!(repaired.wrong <= gone + large, "{page:?}: {gone} are gone, {repaired:?}");
    }
}

#[test]
fn a_base_that_is_older_than_the_log_is_doubtful_everywhere() {
    let history = History::new(3, true);
    let repaired = history.repair(&history.files[0]).unwrap();
    assert!(
        repaired.doubtful.len() == usize::from(KEY_GROUPS) && repaired.list.contains("doubtful  a/f id-7 ")
    );
}

#[test]
fn an_empty_file_costs_nothing_while_the_log_is_complete() {
    assert!(History::new(0, true).repair(&[]).unwrap().doubtful.is_empty());
}

#[test]
fn an_empty_file_is_one_loss_and_the_log_names_its_sessions() {
    let history = History::new(3, false);
    let (base, reader) = LmdbBase::open(history.directory.path(), 16 << 20).unwrap();
    let mut store = Store::open(history.disk.clone(), base, LIMITS, 9, &mut |_, _| ()).unwrap().0;
    let records = vec![(Key::Session { id: "a/out" }.to_vec(), Vec::new())];
    store.handle(StoreCommand::Append(vec![LogEntry::SessionEntries { records }]));
    drop((store, reader));
    let session =
        format!("doubtful  MQTT session a/out  ({})\n", named(&[KeyGroup::from_id("a/out").number()]));
    assert_eq!(history.repair(&[]).unwrap().list, ALL_DOUBTFUL.to_owned() + &session);
}

#[test]
fn neighbouring_groups_with_the_same_loss_share_a_line() {
    let history = History::new(1, true);
    let mut ranges = 0;
    for page in pages_of(&history.file()) {
        let mut file = history.file();
        file[page].fill(0);
        let list = history.repair(&file).map(|repaired| repaired.list).unwrap_or_default();
        assert!(list.matches(ANY_LOST).count() <= 1, "{list}");
        ranges +=
            list.lines().filter(|line| line.starts_with("key groups ") && line.contains(ANY_LOST)).count();
    }
    assert!(ranges > 0);
}
