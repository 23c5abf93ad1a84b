//! No single block holds the only copy of the manifest or of a segment's header, and a clean stop fixes the
//! log's end.

use super::*;
use crate::segment::PAGE_BYTES;

fn names(disk: &SimDisk, prefix: &str) -> Vec<String> {
    disk.names().into_iter().filter(|name| name.starts_with(prefix)).collect()
}

fn change(disk: &SimDisk, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = disk.bytes(name).unwrap();
    change(&mut bytes);
    disk.put(name, &bytes);
}

/// Starts the store, and checks that it has all epochs. Returns what it reports as lost.
fn start_whole(disk: &SimDisk, base: &SimBase, epoch: u64) -> Option<String> {
    let (store, seen) = open(disk, base, disk.operations()).unwrap();
    assert_eq!((seen.recovered.epoch, seen.recovered.identity), (Epoch(epoch), 1));
    check(&seen);
    store.status().lost()
}

#[test]
fn a_start_renews_a_manifest_that_lost_a_block() {
    let (disk, base, store) = written(5);
    drop(store);
    for block in [0, 1, 0] {
        let name = names(&disk, "manifest-").pop().unwrap();
        change(&disk, &name, |bytes| bytes.chunks_mut(PAGE_BYTES).nth(block).unwrap().fill(0));
        assert_eq!(start_whole(&disk, &base, 5), None);
    }
}

#[test]
fn a_lost_manifest_is_rebuilt_and_reported() {
    for is_removed in [false, true] {
        let (disk, base, mut store) = written(30);
        fold_whole(&mut store);
        drop(store);
        let name = names(&disk, "manifest-").pop().unwrap();
        change(&disk, &name, Vec::clear);
        if is_removed {
            disk.take_away(&name);
        }
        for _ in 0..2 {
            assert!(start_whole(&disk, &base, 30).unwrap().contains("manifest"));
        }
        open(&disk, &base, 2).unwrap().0.accept_degraded().unwrap();
        assert_eq!(start_whole(&disk, &base, 30), None);
        names(&disk, "").iter().for_each(|name| disk.take_away(name));
        assert!(matches!(open(&disk, &base, 3), Err(OpenError::ManifestLost)), "a base alone is refused");
    }
}

#[test]
fn a_segment_survives_the_loss_of_its_first_block() {
    let (disk, base, mut store) = written(40);
    let former = disk.bytes(&names(&disk, "log-")[0]).unwrap();
    fold_whole(&mut store);
    (41..=60).for_each(|epoch| assert!(append(&mut store, vec![frame(epoch)])));
    drop(store);
    for block in [&[0; PAGE_BYTES], &former[..PAGE_BYTES]] {
        let disk = disk.copied();
        for name in names(&disk, "log-") {
            change(&disk, &name, |bytes| bytes[..PAGE_BYTES].copy_from_slice(block));
        }
        assert_eq!(start_whole(&disk, &base.copied(&disk), 60), None);
    }
}

#[test]
fn a_segment_without_entries_does_not_take_those_of_the_files_former_use() {
    let (disk, base, mut store) = written(40);
    fold_whole(&mut store);
    drop(store);
    assert_eq!(start_whole(&disk, &base, 40), None);
    change(&disk, &names(&disk, "log-").pop().unwrap(), |bytes| bytes[..PAGE_BYTES].fill(0));
    assert_eq!(start_whole(&disk, &base, 40), None);
}

#[test]
fn any_end_that_the_log_loses_after_a_clean_stop_is_reported_once() {
    let (disk, base, mut store) = written(12);
    store.close().unwrap();
    let before = disk.operations();
    store.close().unwrap();
    assert_eq!(disk.operations(), before, "an unchanged end is not written again");
    for (name, offset, _, number) in entries(&disk) {
        let disk = disk.copied();
        let base = base.copied(&disk);
        change(&disk, &name, |bytes| bytes.truncate(offset + 1));
        names(&disk, "log-").iter().filter(|later| name < **later).for_each(|later| disk.take_away(later));
        let (mut store, seen) = open(&disk, &base, 2).unwrap();
        let lost = seen.recovered.degraded.unwrap();
        assert_eq!((lost.first(), lost.last()), (Epoch(number), Epoch(12)));
        store.accept_degraded().unwrap();
        assert_eq!(start_whole(&disk, &base, number - 1), None);
    }
}

#[test]
fn a_power_cut_during_a_stop_loses_nothing() {
    for (operation, seed) in (0..8).flat_map(|operation| (0..8).map(move |seed| (operation, seed))) {
        let (disk, base, mut store) = written(5);
        disk.plan(disk.operations() + operation, DiskFault::Crash);
        let _cut = store.close();
        disk.crash(CrashMode::Tears(seed));
        if open(&disk, &base, 2).is_err() {
            // The stop had fewer operations, so the power failed during this start.
            disk.crash(CrashMode::Tears(seed));
        }
        assert_eq!(start_whole(&disk, &base, 5), None);
    }
}

#[test]
fn a_lost_log_is_reported_with_the_time_of_the_last_intact_epoch() {
    for (proven, since) in [
        (Some((2_000, 1_798_284_370_000)), "2026-12-26 11:26:13 UTC"),
        (Some((5_000, 1_709_251_199_999)), "2024-02-29 23:59:59 UTC"),
        (None, "an unknown time (the clock was not synchronised)"),
    ] {
        let (mut disk, base, mut store) = written(3);
        let time = EpochTimestamp { runtime_ms: 5_000, proven };
        assert!(append(
            &mut store,
            vec![LogEntry::Frame { view: 1, epoch: Epoch(4), time, sections: Vec::new() }]
        ));
        fold_whole(&mut store);
        (5..=9).for_each(|epoch| assert!(append(&mut store, vec![frame(epoch)])));
        drop(store);
        names(&disk, "log-").iter().for_each(|name| disk.take_away(name));
        give_up_log(&mut disk, &base.position().unwrap().unwrap(), 1).unwrap();
        let lost = open(&disk, &base, 2).unwrap().0.status().lost().unwrap();
        assert_eq!(lost, format!("lost epochs 5 and later: every id's changes since {since} may be lost"));
    }
}
