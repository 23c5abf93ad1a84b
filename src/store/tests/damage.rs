//! Storage faults other than power cuts: a full or read-only disk, lost files, flipped bits.

use super::*;

#[test]
fn a_full_disk_is_a_state() {
    let (disk, base, mut store) = written(5);
    disk.set_space(Some(disk.used()));
    let mut epoch = 5;
    let failure = loop {
        epoch += 1;
        match store.handle(StoreCommand::Append(vec![frame(epoch)])) {
            StoreEvent::Appended { .. } => {}
            StoreEvent::Failed { failure, .. } => break failure,
            event => panic!("{event:?}"),
        }
    };
    assert_eq!(failure, StoreFailure::DiskFull);
    assert!(store.status().write_blocked.is_some());
    let files = disk.names();
    for _ in 0..5 {
        assert!(matches!(store.handle(StoreCommand::Rewrite), StoreEvent::Failed { .. }));
    }
    assert_eq!(disk.names(), files, "no garbage");
    assert!(!append(&mut store, vec![frame(epoch + 1)]), "latched");
    disk.set_space(None);
    assert!(matches!(store.handle(StoreCommand::Rewrite), StoreEvent::Appended { .. }));
    assert!(store.status().write_blocked.is_none());
    disk.crash(CrashMode::LosesUnsynced);
    let (_, seen) = open(&disk, &base, 2).unwrap();
    assert_eq!(seen.recovered.epoch, Epoch(epoch + 1));
    check(&seen);
}

#[test]
fn a_single_board_starts_on_a_full_disk_and_shows_only_what_is_durable() {
    for fault in [DiskFault::Crash, DiskFault::Fails(ErrorKind::Other)] {
        // The last epoch is written, but its sync has not happened or has failed.
        let (disk, base, mut store) = written(3);
        disk.plan(disk.operations() + 1, fault);
        assert!(!append(&mut store, vec![frame(4)]));
        disk.crash(CrashMode::KillsProcess);
        disk.set_space(Some(disk.used()));
        for (start, crash) in [(2, CrashMode::LosesUnsynced), (3, CrashMode::KillsProcess)] {
            let (_, seen) = open(&disk, &base, start).unwrap();
            assert_eq!(seen.recovered.epoch, Epoch(4));
            disk.crash(crash);
        }

        let (mut store, _) = open(&disk, &base, 4).unwrap();
        assert!(!append(&mut store, vec![frame(5)]));
        disk.set_space(None);
        assert!(matches!(store.handle(StoreCommand::Rewrite), StoreEvent::Appended { .. }));
        disk.crash(CrashMode::LosesUnsynced);
        let (_, seen) = open(&disk, &base, 5).unwrap();
        assert_eq!(seen.recovered.epoch, Epoch(5));
        assert_eq!(seen.recovered.degraded, None);
        check(&seen);
    }
}

#[test]
fn a_start_on_a_full_disk_survives_a_power_cut_after_a_kill_at_any_operation_of_an_append() {
    let mut new_segments = 0;
    for epochs in 1..=14 {
        let (disk, _, mut store) = written(epochs);
        let first_operation = disk.operations();
        let files = disk.names();
        assert!(append(&mut store, vec![frame(epochs + 1)]));
        new_segments += usize::from(disk.names() != files);

        for operation in first_operation..disk.operations() {
            let (disk, base, mut store) = written(epochs);
            disk.plan(operation, DiskFault::Crash);
            append(&mut store, vec![frame(epochs + 1)]);
            disk.crash(CrashMode::KillsProcess);

            // The node acts on what this start shows, so the power cut must not take it back.
            disk.set_space(Some(disk.used()));
            let (_, shown) = open(&disk, &base, 2).unwrap();
            disk.crash(CrashMode::LosesUnsynced);

            let (_, seen) = open(&disk, &base, 3).unwrap();
            assert_eq!(seen.recovered.epoch, shown.recovered.epoch, "{epochs} epochs, operation {operation}");
            assert_eq!(seen.recovered.degraded, None);
            check(&seen);
        }
    }
    assert!(new_segments > 0, "no append has begun a segment");
}

#[test]
fn a_read_only_disk_is_a_state() {
    let (disk, base, mut store) = written(5);
    disk.set_read_only(true);
    let event = store.handle(StoreCommand::Append(vec![frame(6)]));
    let StoreEvent::Failed { failure, .. } = event else { panic!("{event:?}") };
    assert_eq!(failure, StoreFailure::ReadOnly);
    disk.set_read_only(false);
    assert!(matches!(store.handle(StoreCommand::Rewrite), StoreEvent::Appended { .. }));
    let (_, seen) = open(&disk, &base, 2).unwrap();
    assert_eq!(seen.recovered.epoch, Epoch(6));
}

#[test]
fn a_directory_that_lost_a_part_never_starts_as_empty() {
    let lose = |what: &str| {
        let (disk, base, mut store) = written(30);
        fold_whole(&mut store);
        assert!(append(&mut store, vec![frame(31)]));
        drop(store);
        // Every start begins a segment that follows what is proven.
        drop(open(&disk, &base, 9).unwrap());
        let (mut store, _) = open(&disk, &base, 10).unwrap();
        fold_whole(&mut store);
        assert!(append(&mut store, vec![frame(32)]));
        drop(store);
        for name in disk.names().into_iter().filter(|name| name.starts_with(what)) {
            disk.take_away(&name);
        }
        let base = if what == "base" { SimBase::new(&disk) } else { base };
        open(&disk, &base, 11).err()
    };
    assert!(matches!(lose("log-"), Some(OpenError::LogLost)));
    assert!(matches!(lose("base"), Some(OpenError::BaseLost { .. })));
    assert!(lose("nothing").is_none());
}

#[test]
fn a_base_from_elsewhere_begins_a_directory() {
    let (_, base, mut store) = written(30);
    fold_whole(&mut store);
    let mut disk = SimDisk::default();
    set_aside(&mut disk, 77).unwrap();
    for half in [&SimBase::new(&disk), &base] {
        assert!(matches!(open(&disk, half, 3), Err(OpenError::RestoreUnfinished)), "half a base is refused");
    }
    found(&mut disk, 77, None).unwrap();
    let (mut store, seen) = open(&disk, &base, 4).unwrap();
    assert_eq!(
        (seen.recovered.identity, seen.recovered.epoch, seen.recovered.degraded),
        (77, Epoch(30), None)
    );
    assert!(append(&mut store, vec![frame(31)]));
    drop(store);
    assert_eq!(open(&disk, &base, 5).unwrap().1.recovered.epoch, Epoch(31));
}

#[test]
fn a_loss_is_on_record_until_accepted() {
    let (disk, base, store) = written(6);
    drop(store);
    let (name, offset, ..) = entries(&disk)[2].clone();
    assert!(disk.flip(&name, offset + ENTRY_HEADER_BYTES, 0));
    let (store, seen) = open(&disk, &base, 2).unwrap();
    let degraded = seen.recovered.degraded.clone().unwrap();
    assert_eq!((degraded.first(), degraded.last()), (Epoch(3), Epoch(6)));
    drop(store);
    let (mut store, seen) = open(&disk, &base, 3).unwrap();
    assert_eq!(seen.recovered.degraded, Some(degraded));
    assert_eq!(seen.recovered.epoch, Epoch(2));
    store.accept_degraded().unwrap();
    assert!(append(&mut store, vec![frame(3)]));
    drop(store);
    let (_, seen) = open(&disk, &base, 4).unwrap();
    assert_eq!(seen.recovered.epoch, Epoch(3));
    assert!(seen.recovered.degraded.is_none());
}

#[test]
fn damage_before_a_segment_without_an_intact_entry_is_reported() {
    let mut new_segments = 0;
    for epochs in 2..30 {
        let (disk, base, store) = written(epochs);
        drop(store);
        let mut entries = entries(&disk);
        let (newest, torn_offset, ..) = entries.pop().unwrap();
        let (name, offset, size, _) = entries.pop().unwrap();
        if name == newest {
            continue;
        }
        new_segments += 1;

        // The only entry of the new segment is torn. So only that segment's header proves that the damaged
        // entry before it was synced.
        assert!(disk.flip(&newest, torn_offset + 3, 1));
        assert!(disk.flip(&name, offset + size - 1, 1));

        let (_, seen) = open(&disk, &base, 2).unwrap();
        assert_eq!(seen.recovered.epoch, Epoch(epochs - 2));
        let first_lost = seen.recovered.degraded.map(|degraded| degraded.first());
        assert_eq!(first_lost, Some(Epoch(epochs - 1)));
    }
    assert!(new_segments > 0, "no append has begun a segment");
}

#[test]
fn the_newest_session_records_behind_a_corruption_are_kept() {
    let (disk, base, mut store) = written(4);
    assert!(append(&mut store, vec![session_record(6), session_record(7)]));
    assert!(append(&mut store, vec![frame(5)]));
    drop(store);
    let (name, offset, ..) = entries(&disk)[1].clone();
    assert!(disk.flip(&name, offset, 0), "the length: where the next begins is not told");
    for entropy in 2..4 {
        let (_, seen) = open(&disk, &base, entropy).unwrap();
        assert_eq!(seen.recovered.epoch, Epoch(1));
        assert_eq!(check(&seen), Some(7));
        disk.crash(CrashMode::LosesUnsynced);
    }
}

#[test]
fn a_log_that_ends_before_the_position_of_the_base_is_corrupt() {
    let (disk, base, mut store) = written(3);
    fold_whole(&mut store);
    drop(store);
    let (name, offset, ..) = entries(&disk).pop().unwrap();
    assert!(disk.flip(&name, offset + 9, 3));
    let (_, seen) = open(&disk, &base, 2).unwrap();
    assert_eq!(seen.recovered.epoch, Epoch(3), "the base holds it");
    assert!(seen.recovered.degraded.is_some());
    check(&seen);
}

#[test]
fn damage_that_the_base_makes_good_costs_nothing() {
    for damaged in 0..3 {
        let (disk, base, mut store) = written(3);
        fold_whole(&mut store);
        assert!(append(&mut store, vec![frame(4)]));
        drop(store);
        let (name, offset, ..) = entries(&disk)[damaged].clone();
        assert!(disk.flip(&name, offset + 1, 3));
        let (mut store, seen) = open(&disk, &base, 2).unwrap();
        assert_eq!(seen.recovered.epoch, Epoch(4));
        assert_eq!(seen.recovered.damaged_entries, 1);
        assert!(seen.recovered.degraded.is_none());
        check(&seen);
        fold_whole(&mut store);
        assert_eq!(base.values(), model(4));
    }
}

#[test]
fn damage_that_comes_while_the_store_runs_costs_nothing() {
    for is_unreadable in [false, true] {
        let (disk, base, mut store) = written(6);
        let (name, offset, ..) = entries(&disk)[2].clone();
        if is_unreadable {
            disk.damage_sector(&name, offset as u64);
        } else {
            assert!(disk.flip(&name, offset + ENTRY_HEADER_BYTES, 0));
        }
        for epoch in 7..=40 {
            assert!(append(&mut store, vec![frame(epoch)]));
        }
        let first = store.handle(StoreCommand::Fold);
        assert!(matches!(&first, StoreEvent::Folded { damage: Some(_), .. }), "told, not {first:?}");
        fold_whole(&mut store);
        assert_eq!(base.values(), model(40));
        drop(store);
        let (_, seen) = open(&disk, &base, 2).unwrap();
        assert_eq!(seen.recovered.epoch, Epoch(40));
        assert!(seen.recovered.degraded.is_none());
        check(&seen);
    }
}

#[test]
fn a_full_base_is_left_by_deleting() {
    let (disk, base, mut store) = written(9);
    fold_whole(&mut store);
    base.set_space(Some(base.used()));
    let append_records = |store: &mut SimStore, records| {
        assert!(append(store, vec![LogEntry::SessionEntries { records }]));
    };
    let is_stuck = |store: &mut SimStore| {
        (0..3).any(|_| matches!(store.handle(StoreCommand::Fold), StoreEvent::NotFolded { .. }))
    };
    let long = (b"\0\0long".to_vec(), vec![7; 300]);
    append_records(&mut store, vec![long.clone()]);
    assert!(is_stuck(&mut store));
    // Commits go on, and a start changes nothing.
    assert!(append(&mut store, vec![frame(10)]));
    drop(store);
    let (mut store, seen) = open(&disk, &base, 2).unwrap();
    assert_eq!(seen.recovered.epoch, Epoch(10));
    assert!(is_stuck(&mut store));
    let deleted = base.values().into_keys().map(|key| (key, Vec::new()));
    append_records(&mut store, deleted.collect());
    fold_whole(&mut store);
    assert_eq!(base.values(), Values::from([long]));
}

#[test]
fn a_segment_that_was_released_before_an_older_one_is_no_damage() {
    // The power failed before the directory sync, and only a middle one of several renames persisted.
    let (disk, base, mut store) = written(40);
    let before = disk.copied();
    fold_whole(&mut store);
    drop(store);
    let logs: Vec<String> = before.names().into_iter().filter(|name| name.starts_with("log-")).collect();
    assert!(logs.len() >= 3, "{logs:?}");
    for released in &logs[1..logs.len() - 1] {
        let disk = before.copied();
        disk.take_away(released);
        let base = base.copied(&disk);
        let (_, seen) = open(&disk, &base, 2).unwrap();
        assert_eq!(seen.recovered.epoch, Epoch(40));
        assert!(seen.recovered.degraded.is_none());
        assert_eq!(seen.recovered.damaged_entries, 0, "{released}");
    }
}

#[test]
fn an_unreadable_sector_is_never_a_torn_end() {
    let (disk, base, store) = written(4);
    drop(store);
    let (name, offset, ..) = entries(&disk).pop().unwrap();
    disk.damage_sector(&name, offset as u64);
    let (_, seen) = open(&disk, &base, 2).unwrap();
    assert!(seen.recovered.degraded.is_some());
    check(&seen);
}

#[test]
fn an_unreadable_page_behind_an_intact_entry_header_is_never_a_torn_end() {
    let (disk, base, mut store) = written(4);
    let mut random = fastrand::Rng::with_seed(1);
    let long = (0..2 * PAGE_BYTES).map(|_| random.u8(..)).collect();
    let records = vec![(b"\0\0long".to_vec(), long)];
    assert!(append(&mut store, vec![LogEntry::SessionEntries { records }]));
    drop(store);

    let (name, offset, size, _) = entries(&disk).pop().unwrap();
    disk.damage_sector(&name, (offset + size - 1) as u64);
    assert!(open(&disk, &base, 2).unwrap().1.recovered.degraded.is_some());
}

#[test]
fn a_first_segment_without_a_header_is_damage_and_is_refused_only_without_a_base() {
    let start = |is_base_lost| {
        let (disk, base, mut store) = written(1);
        fold_whole(&mut store);
        for epoch in 2..=12 {
            assert!(append(&mut store, vec![frame(epoch)]));
        }
        drop(store);
        let (first, ..) = entries(&disk)[0].clone();
        disk.put(&first, &[0; SEGMENT_HEADER_BYTES]);
        let base = if is_base_lost { SimBase::new(&disk) } else { base };
        open(&disk, &base, 2).map(|(_, seen)| (seen.recovered.epoch, seen.recovered.degraded.is_some()))
    };
    assert_eq!(start(false).unwrap(), (Epoch(1), true));
    assert!(matches!(start(true), Err(OpenError::BaseLost { .. })));
}

#[test]
fn a_key_that_changes_in_the_base_is_told_until_the_base_is_replaced() {
    for number in 0..200 {
        let (disk, base, mut store) = written(30);
        fold_whole(&mut store);
        assert_eq!(store.status().damaged, None);
        assert_eq!(base.violation(), None);
        let key = base.rot(number).unwrap();
        base.reopen();
        assert!(base.get(&key, &mut Vec::new()).is_err(), "a lookup is refused");
        assert!(append(&mut store, vec![frame(31)]));
        fold_whole(&mut store);
        fold_whole(&mut store);
        let told = store.status().damaged;
        assert!(told.is_some(), "{number}: {}", key.escape_ascii());
        drop(store);
        let (mut store, _) = open(&disk, &base, 2).unwrap();
        assert_eq!(store.status().damaged, told, "a start does not forget it");
        store.accept_degraded().unwrap();
        assert_eq!(store.status().damaged, told, "the base is as damaged as before");
        store.forget_damage().unwrap();
        assert_eq!(store.status().damaged, None);
    }
}
