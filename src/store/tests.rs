//! The store on the simulated disk: acknowledged entries are durable, whole and in order under any fault.

mod damage;
mod roots;
mod shared;

use std::collections::BTreeMap;
use std::io::ErrorKind;

use fogfun_core::state::base::BaseRead;
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::{Direction, Key};
use fogfun_core::value::key_group::KeyGroup;
use proptest::prelude::*;

use super::entry::{ENTRY_HEADER_BYTES, StoredEntry};
use super::io::{StoreCommand, StoreEvent, StoreFailure};
use super::segment::{PAGE_BYTES, SEGMENT_HEADER_BYTES, SegmentHeader};
use super::*;
use crate::fake::base::SimBase;
use crate::fake::disk::{CrashMode, DiskFault, SimDisk};

type Values = BTreeMap<Vec<u8>, Vec<u8>>;
type SimStore = Store<SimDisk, SimBase>;

const TINY: StoreLimits = StoreLimits {
    segment_bytes: 4096 + 1200,
    log_bytes_max: 2000,
    fold_keys: 3,
    compression: CompressionMode::Lz4,
};

/// The state that a node sees after a start: the log applied over the base.
struct Seen {
    values: Values,
    recovered: RecoveredState,
}

fn open(disk: &SimDisk, base: &SimBase, entropy: u64) -> Result<(SimStore, Seen), OpenError> {
    let mut values = base.values();
    let (store, recovered) = Store::open(disk.clone(), base.clone(), TINY, entropy, &mut |key, value| {
        match value {
            Some(value) => values.insert(key.to_vec(), value.to_vec()),
            None => values.remove(key),
        };
    })?;
    Ok((store, Seen { values, recovered }))
}

fn state_key(number: u64) -> Vec<u8> {
    let key = Key::State { id: &format!("id-{}", number % 11), function_type: "a/b", name: "n", subkey: &[] };
    key.to_vec()
}

fn progress_key() -> Vec<u8> {
    let key = Key::Progress { id: "session", incarnation: 1, direction: Direction::Out };
    key.to_vec()
}

/// The frame of an epoch: every epoch writes its number under `epoch`, and some state. Every 13th frame is
/// large enough to be compressed.
fn frame(epoch: u64) -> LogEntry {
    let mut builder = FrameBuilder::default();
    builder.put(&Key::Counter { group: group(0) }, |out| out.extend(epoch.to_be_bytes()));
    builder.put(&Key::Counter { group: group(127) }, |out| out.extend(epoch.to_be_bytes()));
    for number in [epoch, epoch + 3] {
        let key = state_key(number);
        let key = Key::decode(&key).unwrap();
        if epoch % 5 == 4 && number == epoch {
            builder.delete(&key);
        } else {
            let length =
                if epoch.is_multiple_of(13) { 4_500 } else { usize::try_from(epoch * 37 % 90).unwrap() };
            builder.put(&key, |out| out.extend(vec![u8::try_from(epoch % 251).unwrap(); length]));
        }
    }
    let mut sections = Vec::new();
    builder.finish(&mut sections);
    LogEntry::Frame {
        view: 1,
        epoch: Epoch(epoch),
        time: EpochTimestamp { runtime_ms: epoch * 10, proven: None },
        sections: vec![sections],
    }
}

fn session_record(number: u64) -> LogEntry {
    LogEntry::SessionEntries { records: vec![(progress_key(), number.to_be_bytes().to_vec())] }
}

fn group(number: u16) -> KeyGroup {
    KeyGroup::from_number(number).unwrap()
}

/// The expected values after `epoch`, without session entries.
fn model(epoch: u64) -> Values {
    let mut values = Values::new();
    for epoch in 1..=epoch {
        let LogEntry::Frame { sections, .. } = frame(epoch) else { unreachable!() };
        let visit = |key: &[u8], value: Option<&[u8]>| {
            match value {
                Some(value) => values.insert(key.to_vec(), value.to_vec()),
                None => values.remove(key),
            };
        };
        fogfun_core::state::frame::read_sections(&sections[0], visit).unwrap();
    }
    values
}

/// Checks that the state is that of exactly one epoch. Returns the progress, which belongs to no epoch.
fn check(seen: &Seen) -> Option<u64> {
    let mut values = seen.values.clone();
    let progress = values.remove(&progress_key());
    assert_eq!(values, model(seen.recovered.epoch.0), "half an epoch {}", seen.recovered.epoch);
    assert_eq!(seen.recovered.time.runtime_ms, seen.recovered.epoch.0 * 10);
    progress.map(|bytes| u64::from_be_bytes(bytes.try_into().unwrap()))
}

fn append(store: &mut SimStore, entries: Vec<LogEntry>) -> bool {
    matches!(store.handle(StoreCommand::Append(entries)), StoreEvent::Appended { .. })
}

/// What a node knows to be durable.
#[derive(Clone, Copy, Default, Debug)]
struct Known {
    epoch: u64,
    progress: u64,
    /// The last epoch given to the store, acknowledged or not.
    epoch_asked: u64,
}

/// Appends, folds and restarts as a node would, until `epochs` are committed or the power goes.
fn work(disk: &SimDisk, base: &SimBase, epochs: u64, known: &mut Known) {
    let Ok((mut store, seen)) = open(disk, base, disk.operations()) else {
        return;
    };
    let mut next = seen.recovered.epoch.0 + 1;
    known.epoch = known.epoch.max(next - 1);
    while next <= epochs && !disk.is_crashed() {
        let mut batch = vec![frame(next)];
        if next % 3 == 0 {
            batch.push(session_record(next));
        }
        known.epoch_asked = known.epoch_asked.max(next);
        let mut event = store.handle(StoreCommand::Append(batch));
        for _ in 0..3 {
            if matches!(event, StoreEvent::Failed { .. }) && !disk.is_crashed() {
                event = store.handle(StoreCommand::Rewrite);
            }
        }
        let StoreEvent::Appended { log, .. } = event else {
            return;
        };
        known.epoch = next;
        if next % 3 == 0 {
            known.progress = next;
        }
        next += 1;
        if log != LogFill::Room || next % 6 == 0 {
            // One step now and then: appends come between the steps of a fold.
            store.handle(StoreCommand::Fold);
        }
    }
}

/// Checks that a restart finds every acknowledged epoch whole, and none that was never appended.
fn verify(disk: &SimDisk, base: &SimBase, known: Known) -> Result<(), String> {
    let (store, seen) = open(disk, base, 99).map_err(|error| error.to_string())?;
    let epoch = seen.recovered.epoch.0;
    if let Some(lost) = store.status().lost() {
        return Err(format!("{lost}: {:?}", seen.recovered));
    }
    if seen.recovered.created && known.epoch > 0 {
        return Err("a directory in use is taken for a new one".to_owned());
    }
    if epoch < known.epoch || epoch > known.epoch_asked {
        return Err(format!("epoch {epoch}, known {known:?}"));
    }
    let mut values = seen.values;
    let progress = values.remove(&progress_key());
    let progress = progress.map_or(0, |bytes| u64::from_be_bytes(bytes.try_into().unwrap()));
    if progress < known.progress {
        return Err(format!("progress {progress}, known {known:?}"));
    }
    if values != model(epoch) {
        return Err(format!("half of epoch {epoch}"));
    }
    Ok(())
}

fn new_disk() -> (SimDisk, SimBase) {
    let disk = SimDisk::default();
    let base = SimBase::new(&disk);
    (disk, base)
}

/// A store with these epochs, each appended by itself.
fn written(epochs: u64) -> (SimDisk, SimBase, SimStore) {
    let (disk, base) = new_disk();
    let (mut store, _) = open(&disk, &base, 1).unwrap();
    for epoch in 1..=epochs {
        assert!(append(&mut store, vec![frame(epoch)]));
    }
    (disk, base, store)
}

fn fold_whole(store: &mut SimStore) {
    for _ in 0..1000 {
        match store.handle(StoreCommand::Fold) {
            StoreEvent::Folded { complete: true, .. } => return,
            StoreEvent::Folded { complete: false, .. } => {}
            event => panic!("{event:?}"),
        }
    }
    panic!("a fold ends");
}

/// Segment name, offset, size and number of every intact entry on the disk that is not superseded.
fn entries(disk: &SimDisk) -> Vec<(String, usize, usize, u64)> {
    let mut found: Vec<(String, usize, usize, u64)> = Vec::new();
    for name in disk.names().into_iter().filter(|name| name.starts_with("log-")) {
        let bytes = disk.bytes(&name).unwrap();
        let header = SegmentHeader::decode(&bytes).unwrap();
        found.retain(|(.., number)| *number <= header.follows);
        let mut offset = SEGMENT_HEADER_BYTES;
        while let Some(entry) =
            bytes.get(offset..).and_then(|bytes| StoredEntry::decode(bytes, header.random))
        {
            let size = ENTRY_HEADER_BYTES + entry.payload.len();
            if entry.term_and_vote().is_none() {
                found.push((name.clone(), offset, size, entry.number));
            }
            offset += entry.size();
        }
    }
    found
}

#[test]
fn what_was_appended_is_there_after_a_restart() {
    for crash in [CrashMode::KillsProcess, CrashMode::LosesUnsynced, CrashMode::Tears(7)] {
        let (disk, base, store) = written(40);
        drop(store);
        disk.crash(crash);
        let (_, seen) = open(&disk, &base, 2).unwrap();
        assert_eq!(seen.recovered.epoch, Epoch(40));
        assert!(!seen.recovered.created && seen.recovered.degraded.is_none());
        check(&seen);
    }
}

#[test]
fn a_compressed_frame_counts_towards_the_next_fold_with_its_full_size() {
    let (disk, base, store) = written(13);
    let log_bytes = store.status().log_bytes;
    let on_disk: usize = entries(&disk).iter().map(|(_, _, size, _)| size).sum();
    assert!(on_disk < 3_000 && log_bytes > 9_000, "{on_disk} B on disk, {log_bytes} B unfolded");
    drop(store);
    assert_eq!(open(&disk, &base, 2).unwrap().0.status().log_bytes, log_bytes);
}

#[test]
fn a_new_directory_says_that_it_is_new_and_keeps_its_identity() {
    let (disk, base) = new_disk();
    let (store, seen) = open(&disk, &base, 5).unwrap();
    assert!(seen.recovered.created);
    drop(store);
    let (_, again) = open(&disk, &base, 6).unwrap();
    assert!(!again.recovered.created);
    assert_eq!(again.recovered.identity, seen.recovered.identity);
}

#[test]
fn a_fold_equals_the_model_and_its_transactions_are_bounded() {
    let (disk, base, mut store) = written(60);
    assert!(append(&mut store, vec![session_record(9), session_record(10)]));
    fold_whole(&mut store);
    let mut values = base.values();
    assert_eq!(values.remove(&progress_key()), Some(10_u64.to_be_bytes().to_vec()));
    assert_eq!(values, model(60));
    assert!(base.transactions().1 <= TINY.fold_keys);
    assert!(base.transactions().0 > 3);
    assert_eq!(store.status().log_bytes, 0);
    assert_eq!(store.status().segments, 1);
    assert!(store.status().spares <= 2 + 1);
    let before = disk.operations();
    fold_whole(&mut store);
    assert_eq!(disk.operations(), before, "nothing to fold, nothing written");
    drop(store);
    let (mut store, seen) = open(&disk, &base, 3).unwrap();
    assert_eq!(check(&seen), Some(10));
    assert!(append(&mut store, vec![frame(61)]));
}

#[test]
fn a_session_record_with_an_empty_value_deletes() {
    let (disk, base, mut store) = written(1);
    assert!(append(&mut store, vec![session_record(3)]));
    fold_whole(&mut store);
    let records = vec![(progress_key(), Vec::new())];
    assert!(append(&mut store, vec![LogEntry::SessionEntries { records }]));
    let (mut store, seen) = open(&disk, &base, 3).unwrap();
    assert_eq!(check(&seen), None);
    fold_whole(&mut store);
    assert_eq!(base.values().get(&progress_key()), None);
}

#[test]
fn one_append_is_one_write_and_one_sync() {
    let (disk, _, mut store) = written(1);
    let operations = disk.operations();
    let syncs = disk.syncs().len();
    assert!(append(&mut store, vec![frame(2), session_record(1), session_record(2)]));
    assert_eq!(disk.operations() - operations, 2);
    assert_eq!(disk.syncs().len() - syncs, 1);
}

#[test]
fn recycled_segments_are_used_and_their_old_entries_are_not_taken() {
    let (disk, base, mut store) = written(30);
    for epoch in 31..=200 {
        assert!(append(&mut store, vec![frame(epoch)]));
        if epoch % 20 == 0 {
            fold_whole(&mut store);
        }
        let copy = disk.copied();
        let base = base.copied(&copy);
        copy.crash(CrashMode::LosesUnsynced);
        let (_, seen) = open(&copy, &base, epoch).unwrap();
        assert_eq!(seen.recovered.epoch, Epoch(epoch));
        assert!(seen.recovered.degraded.is_none());
        check(&seen);
    }
    let files = disk.names().len();
    assert!(files < 12, "bounded, not {files}");
}

#[test]
fn a_crash_at_any_operation_loses_nothing_that_was_answered() {
    let (disk, base) = new_disk();
    work(&disk, &base, 36, &mut Known::default());
    let operations = disk.operations();
    assert!(
        base.position().unwrap().is_some_and(|position| position.epoch >= Epoch(6)),
        "a whole fold is among them"
    );
    let first_segment = "log-0000000000000002";
    assert!(!disk.names().iter().any(|name| name == first_segment), "and a segment's release");
    for operation in 0..operations {
        for crash in [
            CrashMode::KillsProcess,
            CrashMode::LosesUnsynced,
            CrashMode::Tears(operation),
            CrashMode::Tears(!operation),
        ] {
            let (disk, base) = new_disk();
            let mut known = Known::default();
            disk.plan(operation, DiskFault::Crash);
            work(&disk, &base, 36, &mut known);
            disk.crash(crash);
            verify(&disk, &base, known).unwrap_or_else(|text| panic!("{operation} {crash:?}: {text}"));
            // Continue after the recovery, and crash again.
            work(&disk, &base, 38, &mut known);
            disk.crash(CrashMode::Tears(operation * 3));
            verify(&disk, &base, known).unwrap_or_else(|text| panic!("{operation} {crash:?} again: {text}"));
        }
    }
}

#[test]
fn a_crash_during_a_start_after_a_crash_loses_nothing() {
    for first in (20..120).step_by(3) {
        for second in 0..12 {
            let (disk, base) = new_disk();
            let mut known = Known::default();
            disk.plan(first, DiskFault::Crash);
            work(&disk, &base, 24, &mut known);
            disk.crash(CrashMode::KillsProcess);
            disk.plan(disk.operations() + second, DiskFault::Crash);
            work(&disk, &base, 24, &mut known);
            disk.crash(CrashMode::Tears(first + second));
            verify(&disk, &base, known).unwrap_or_else(|text| panic!("{first} {second}: {text}"));
        }
    }
}

#[test]
fn a_failed_operation_blocks_writes_and_loses_nothing() {
    let (disk, base) = new_disk();
    work(&disk, &base, 24, &mut Known::default());
    for operation in 8..disk.operations() {
        for kind in [ErrorKind::StorageFull, ErrorKind::Other] {
            for crash in [CrashMode::KillsProcess, CrashMode::LosesUnsynced, CrashMode::Tears(operation)] {
                let (disk, base) = new_disk();
                let mut known = Known::default();
                disk.plan(operation, DiskFault::Fails(kind));
                work(&disk, &base, 24, &mut known);
                disk.crash(crash);
                verify(&disk, &base, known)
                    .unwrap_or_else(|text| panic!("{operation} {kind:?} {crash:?}: {text}"));
                // A second crash reveals entries that were only in the page cache.
                disk.crash(CrashMode::LosesUnsynced);
                verify(&disk, &base, known)
                    .unwrap_or_else(|text| panic!("{operation} {kind:?} later: {text}"));
            }
        }
    }
}

/// Skips one sync and cuts the power after each later operation. Returns whether the checker notices a loss.
fn is_missed(sync: u64, last: u64) -> bool {
    (sync + 1..last + 2).any(|operation| {
        let tears = (0..12).map(|seed| CrashMode::Tears(operation + seed * 1000));
        std::iter::once(CrashMode::LosesUnsynced).chain(tears).any(|crash| {
            let (disk, base) = new_disk();
            let mut known = Known::default();
            disk.plan(sync, DiskFault::SkipsSync);
            disk.plan(operation, DiskFault::Crash);
            work(&disk, &base, 12, &mut known);
            disk.crash(crash);
            verify(&disk, &base, known).is_err()
        })
    })
}

#[test]
fn removing_any_sync_is_noticed() {
    let (disk, base) = new_disk();
    work(&disk, &base, 12, &mut Known::default());
    let last = disk.operations();
    let unnoticed: Vec<u64> = disk.syncs().into_iter().filter(|sync| !is_missed(*sync, last)).collect();
    assert_eq!(unnoticed, Vec::<u64>::new(), "of {:?}", disk.syncs());
}

#[test]
fn removing_a_sync_of_recovery_is_noticed() {
    // Killed between the write and the sync of an epoch: the next start sees it, but it is not durable.
    let prepare = || {
        let (disk, base, mut store) = written(3);
        disk.plan(disk.operations() + 1, DiskFault::Crash);
        assert!(!append(&mut store, vec![frame(4)]));
        disk.crash(CrashMode::KillsProcess);
        (disk, base)
    };
    let (disk, base) = prepare();
    let syncs = disk.syncs().len();
    let (_, seen) = open(&disk, &base, 2).unwrap();
    assert_eq!(seen.recovered.epoch, Epoch(4));
    let of_recovery = disk.syncs().split_off(syncs);
    assert_eq!(of_recovery.len(), 2, "the new segment and the directory");
    disk.crash(CrashMode::LosesUnsynced);
    let (_, seen) = open(&disk, &base, 3).unwrap();
    assert_eq!(seen.recovered.epoch, Epoch(4));
    for sync in of_recovery {
        let (disk, base) = prepare();
        disk.plan(sync, DiskFault::SkipsSync);
        open(&disk, &base, 2).unwrap();
        disk.crash(CrashMode::LosesUnsynced);
        let is_kept = open(&disk, &base, 3).is_ok_and(|(_, seen)| seen.recovered.epoch == Epoch(4));
        assert!(!is_kept, "sync {sync}");
    }
}

#[test]
fn removing_the_sync_before_a_spare_is_filled_is_noticed() {
    // A superseded segment became a spare, and is overwritten before the rename is durable.
    let is_healthy = |skipped: bool, seed: u64| {
        let (disk, base, store) = written(3);
        drop(store);
        drop(open(&disk, &base, 2).unwrap());
        let (mut store, _) = open(&disk, &base, 3).unwrap();
        assert!(store.status().spares >= 1);
        let mut epoch = 4;
        loop {
            let before = disk.operations();
            let is_last = epoch == 30;
            assert!(!is_last, "a segment is full at some time");
            assert!(append(&mut store, vec![frame(epoch)]));
            if disk.operations() - before > 2 {
                break;
            }
            epoch += 1;
        }
        let (disk, base, store) = written(3);
        drop(store);
        drop(open(&disk, &base, 2).unwrap());
        let (mut store, _) = open(&disk, &base, 3).unwrap();
        for epoch in 4..epoch {
            assert!(append(&mut store, vec![frame(epoch)]));
        }
        if skipped {
            disk.plan(disk.operations(), DiskFault::SkipsSync);
        }
        // Directory sync, write, sync, and then the rename.
        disk.plan(disk.operations() + 3, DiskFault::Crash);
        assert!(!append(&mut store, vec![frame(epoch)]));
        disk.crash(CrashMode::Tears(seed));
        open(&disk, &base, 4).is_ok_and(|(_, seen)| seen.recovered.degraded.is_none())
    };
    assert!((0..40).all(|seed| is_healthy(false, seed)));
    assert!(!(0..40).all(|seed| is_healthy(true, seed)));
}

#[test]
fn a_header_survives_a_damaged_copy() {
    let (disk, base, store) = written(20);
    drop(store);
    for name in disk.names().into_iter().filter(|name| name.starts_with("log-")) {
        assert!(disk.flip(&name, 20, 1));
    }
    let (_, seen) = open(&disk, &base, 2).unwrap();
    assert_eq!(seen.recovered.epoch, Epoch(20));
    assert!(seen.recovered.degraded.is_none());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..crate::properties::seeded() })]

    #[test]
    fn any_flipped_bit_is_told_from_a_torn_end(epochs in 2_u64..20, entry: prop::sample::Index, byte: prop::sample::Index, bit in 0_u8..8) {
        let (disk, base, store) = written(epochs);
        drop(store);
        let entries = entries(&disk);
        prop_assert_eq!(entries.len() as u64, epochs);
        let (name, offset, size, number) = entry.get(&entries).clone();
        prop_assert!(disk.flip(&name, offset + byte.index(size), bit));
        let (_, seen) = open(&disk, &base, 2).unwrap();
        prop_assert_eq!(seen.recovered.epoch, Epoch(number - 1));
        prop_assert_eq!(seen.recovered.degraded.is_some(), number < epochs);
        check(&seen);
    }

    #[test]
    fn any_prefix_of_the_log_is_the_last_epoch_in_it(epochs in 1_u64..5, cut: prop::sample::Index, garbage: Vec<u8>) {
        let (disk, base, store) = written(epochs);
        drop(store);
        let whole = entries(&disk);
        let name = whole[0].0.clone();
        prop_assert!(whole.iter().all(|entry| entry.0 == name));
        let mut bytes = disk.bytes(&name).unwrap();
        let cut = SEGMENT_HEADER_BYTES + cut.index(bytes.len() - SEGMENT_HEADER_BYTES);
        bytes.truncate(cut);
        bytes.extend(garbage);
        disk.put(&name, &bytes);
        let expected = whole.iter().filter(|(_, offset, size, _)| offset + size <= cut).count() as u64;
        let (_, seen) = open(&disk, &base, 2).unwrap();
        prop_assert!(expected <= seen.recovered.epoch.0 && seen.recovered.epoch.0 <= expected + 1);
        prop_assert!(seen.recovered.degraded.is_none());
        check(&seen);
    }

    #[test]
    fn any_loss_of_unsynced_entries_is_a_normal_start(epochs in 1_u64..4, batch in 1_u64..5, seed: u64, operation in 0_u64..2) {
        let (disk, base, mut store) = written(epochs);
        disk.plan(disk.operations() + operation, DiskFault::Crash);
        let batch: Vec<LogEntry> = (epochs + 1..=epochs + batch).map(frame).collect();
        let asked = epochs + batch.len() as u64;
        prop_assert!(!append(&mut store, batch));
        disk.crash(CrashMode::Tears(seed));
        let (_, seen) = open(&disk, &base, 2).unwrap();
        prop_assert!((epochs..=asked).contains(&seen.recovered.epoch.0));
        prop_assert!(seen.recovered.degraded.is_none());
        check(&seen);
    }

    #[test]
    fn any_bytes_are_a_log_or_an_error(bytes: Vec<u8>, at: prop::sample::Index, seed: u64) {
        let (disk, base, mut store) = written(12);
        fold_whole(&mut store);
        assert!(append(&mut store, vec![frame(13)]));
        drop(store);
        let names = disk.names();
        let name = &names[usize::try_from(seed % names.len() as u64).unwrap()];
        let mut old = disk.bytes(name).unwrap();
        let at = at.index(old.len());
        old.truncate(at);
        old.extend(bytes);
        disk.put(name, &old);
        let _ = open(&disk, &base, 3);
    }
}
