//! A member's log that has lost its end, that is lost altogether, or that cannot be written at a start.

use super::*;

const VOTE: TermAndVote = TermAndVote { term: 2, vote: 7 };

/// The storage of a member that has stopped cleanly after entry 8, which is of term 2. Entry 6 has members.
fn stopped() -> (SimDisk, SimBase) {
    let (disk, base, mut store) = with_entries(7);
    fold_up_to(&mut store, 6);
    write(&mut store, 7, &[entry(2, 8)], Some(VOTE));
    store.close().unwrap();
    (disk, base)
}

fn segments(disk: &SimDisk) -> Vec<String> {
    disk.names().into_iter().filter(|name| name.starts_with("log-")).collect()
}

/// Zeroes the newest segment behind its header.
fn lose_end(disk: &SimDisk) {
    let newest = segments(disk).pop().unwrap();
    let mut bytes = disk.bytes(&newest).unwrap();
    bytes[SEGMENT_HEADER_BYTES..].fill(0);
    disk.put(&newest, &bytes);
}

#[test]
fn a_member_notices_an_end_that_was_lost_after_its_stop_and_keeps_its_vote() {
    let (disk, base) = stopped();
    lose_end(&disk);
    let at_rest = Store::open_read_only(disk.clone(), base.clone(), TINY, &mut |_, _| ()).unwrap().0;
    assert_eq!(at_rest.status().needs_copy.as_deref(), Some("its log has lost entries"));
    for _start in 0..2 {
        let log = open_shared(&disk, &base).unwrap().shared_log();
        assert!(log.entries.len() < 2);
        assert_eq!((log.lost_end, log.term_and_vote), (Some((2, 8)), VOTE));
    }
}

#[test]
fn entries_that_a_leader_truncates_after_the_next_start_are_no_loss() {
    let (disk, base) = stopped();
    let mut store = open_shared(&disk, &base).unwrap();
    assert_eq!(store.shared_log().lost_end, None);
    write(&mut store, 6, &[entry(3, 9)], Some(TermAndVote { term: 3, vote: 0 }));
    drop(store);
    assert_eq!(open_shared(&disk, &base).unwrap().shared_log().lost_end, None);
}

#[test]
fn a_member_without_its_log_may_have_had_anything_until_it_is_repaired() {
    let (disk, base) = stopped();
    segments(&disk).iter().for_each(|name| disk.take_away(name));
    assert!(matches!(open(&disk, &base, 1), Err(OpenError::LogLost)), "a single board has no other copy");
    for _start in 0..2 {
        let log = open_shared(&disk, &base).unwrap().shared_log();
        assert_eq!((log.position.entry, log.lost_end), (6, Some(ANY_END)));
    }
    open_shared(&disk, &base).unwrap().forget_lost_end().unwrap();
    assert_eq!(open_shared(&disk, &base).unwrap().shared_log().lost_end, None);
}

#[test]
fn a_member_starts_on_a_full_disk_and_writes_once_there_is_room() {
    let (disk, base) = stopped();
    disk.names().iter().filter(|name| name.starts_with("spare-")).for_each(|name| disk.take_away(name));
    disk.set_space(Some(disk.used()));
    let mut store = open_shared(&disk, &base).unwrap();
    let blocked = store.shared_log();
    assert!(blocked.write_blocked.is_some());
    assert_eq!(blocked.entries, [entry(1, 7), entry(2, 8)]);
    let refused = store.handle(StoreCommand::Rewrite);
    assert!(matches!(refused, StoreEvent::Failed { failure: StoreFailure::DiskFull, .. }));

    disk.set_space(None);
    assert!(matches!(store.handle(StoreCommand::Rewrite), StoreEvent::Appended { synced: 8, .. }));
    drop(store);
    disk.crash(CrashMode::LosesUnsynced);
    let log = open_shared(&disk, &base).unwrap().shared_log();
    assert_eq!(log, ReplicatedLog { write_blocked: None, ..blocked });
}

#[test]
fn entries_that_were_given_up_are_reported_until_that_is_accepted() {
    let (mut disk, base) = stopped();
    note_given_up(&mut disk, 30, "thirty entries".to_owned()).unwrap();
    let mut store = open_shared(&disk, &base).unwrap();
    assert_eq!(store.status().given_up, Some(30));
    assert_eq!(store.status().lost().as_deref(), Some("thirty entries"));
    store.accept_degraded().unwrap();
    assert_eq!((store.status().given_up, store.status().lost()), (None, None));
}

#[test]
fn a_noted_commit_counts_only_while_the_log_has_that_entry() {
    let (disk, base) = stopped();
    open_shared(&disk, &base).unwrap().note_committed(8);
    let mut store = open_shared(&disk, &base).unwrap();
    assert_eq!(store.shared_log().committed, 8);
    write(&mut store, 7, &[entry(3, 9)], Some(TermAndVote { term: 3, vote: 0 }));
    drop(store);
    assert_eq!(open_shared(&disk, &base).unwrap().shared_log().committed, 0);
}
