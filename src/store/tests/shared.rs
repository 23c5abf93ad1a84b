//! A replicated log: truncation, durable votes, and replay up to a given entry.

mod ends;

use super::*;
use crate::audit::{GroupChecksums, seal};
use crate::{ReplicatedEntry, ReplicatedLog, TermAndVote};

/// A model of what a cluster member expects on its disk.
#[derive(Clone, Default, Debug)]
struct Model {
    entries: Vec<ReplicatedEntry>,
    term_and_vote: TermAndVote,
    /// The number of entries that are never truncated and may be folded.
    committed: usize,
    /// The unacknowledged write: the number of entries it keeps, and the resulting log, term and vote.
    asked: Option<(usize, Vec<ReplicatedEntry>, TermAndVote)>,
    steps: u64,
    /// The number of starts at which the base had a digest.
    digests: u64,
}

fn open_shared(disk: &SimDisk, base: &SimBase) -> Result<SimStore, OpenError> {
    Ok(Store::open_shared(disk.clone(), base.clone(), TINY, disk.operations())?.0)
}

fn entry(term: u64, number: u64) -> ReplicatedEntry {
    if number % 7 == 6 {
        return ReplicatedEntry {
            term,
            kind: ReplicatedEntry::MEMBERS,
            payload: number.to_le_bytes().to_vec().into(),
        };
    }
    let mut builder = FrameBuilder::default();
    let id = format!("id-{}", number % 5);
    let key = Key::State { id: &id, function_type: "a/b", name: "n", subkey: &[] };
    builder.put(&key, |out| out.extend(vec![u8::try_from(number % 251).unwrap(); 80]));
    let mut sections = Vec::new();
    builder.finish(&mut sections);
    let time = EpochTimestamp { runtime_ms: number, proven: None };
    ReplicatedEntry::new(
        term,
        &LogEntry::Frame { view: 1, epoch: Epoch(number), time, sections: vec![sections] },
    )
}

fn write(
    store: &mut SimStore,
    follows: usize,
    entries: &[ReplicatedEntry],
    term_and_vote: Option<TermAndVote>,
) -> StoreEvent {
    store.handle(StoreCommand::Write { follows: follows as u64, entries: entries.to_vec(), term_and_vote })
}

/// The values that these entries produce in a fresh store.
fn values_of(entries: &[ReplicatedEntry]) -> Values {
    let disk = SimDisk::default();
    let mut store = open_shared(&disk, &SimBase::new(&disk)).unwrap();
    write(&mut store, 0, entries, None);
    values_of_log(&store, Values::new())
}

fn values_of_log(store: &SimStore, mut values: Values) -> Values {
    store.read(u64::MAX, &mut |key, value| {
        match value {
            Some(value) => values.insert(key.to_vec(), value.to_vec()),
            None => values.remove(key),
        };
    });
    values
}

fn digest_of(values: &Values) -> u64 {
    let mut audit = GroupChecksums::default();
    for (key, value) in values {
        let mut sealed = value.clone();
        seal(key, &mut sealed);
        audit.change(key, None, Some(&sealed));
    }
    audit.digest()
}

impl Model {
    /// Compares the recovered log with the acknowledged writes, then adopts it.
    fn recover(
        &mut self,
        store: &SimStore,
        recovered: &RecoveredState,
        base: &SimBase,
    ) -> Result<(), String> {
        if recovered.damaged_entries != 0 {
            return Err("a power cut is no damage".to_owned());
        }
        let ReplicatedLog { term_and_vote, position, digest, entries, lost_end, .. } = store.shared_log();
        if lost_end.is_some() {
            return Err("a power cut loses no synced entry".to_owned());
        }
        let folded = usize::try_from(position.entry).unwrap();
        if self.committed < folded {
            return Err(format!("{folded} entries are folded, {} committed", self.committed));
        }
        let mut found = self.entries[..folded].to_vec();
        let members = found.iter().rfind(|entry| entry.kind == ReplicatedEntry::MEMBERS);
        let members = members.map_or(&[][..], |entry| &entry.payload);
        if position.term != found.last().map_or(0, |entry| entry.term) || position.members != members {
            return Err(format!("the mark {position:?} is not that of entry {folded}"));
        }
        self.digests += u64::from(digest.is_some());
        if digest.is_some_and(|digest| digest != digest_of(&values_of(&found))) {
            return Err(format!("the base is said to be as at entry {folded}, and is not"));
        }
        found.extend(entries);
        let is_asked = |(kept, asked, _): &(usize, Vec<ReplicatedEntry>, TermAndVote)| {
            // An append may be torn; a write that replaces entries is atomic.
            let is_whole = found.len() == asked.len() || *kept == self.entries.len();
            is_whole && *kept <= found.len() && asked.starts_with(&found)
        };
        if found != self.entries && !self.asked.as_ref().is_some_and(is_asked) {
            return Err(format!("{} entries, answered were {}", found.len(), self.entries.len()));
        }
        if term_and_vote != self.term_and_vote
            && self.asked.as_ref().is_none_or(|(_, _, asked)| term_and_vote != *asked)
        {
            return Err(format!("{term_and_vote:?}, answered was {:?}", self.term_and_vote));
        }
        if values_of_log(store, base.values()) != values_of(&found) {
            return Err("base and log together are not what the entries say".to_owned());
        }
        self.entries = found;
        self.term_and_vote = term_and_vote;
        self.asked = None;
        Ok(())
    }

    /// Appends, truncates, votes, folds and restarts like a member, until `steps` are done or the power
    /// fails.
    fn work(&mut self, disk: &SimDisk, base: &SimBase, steps: u64) -> Result<(), String> {
        let opened = Store::open_shared(disk.clone(), base.clone(), TINY, disk.operations());
        let Ok((mut store, recovered)) = opened else { return Ok(()) };
        self.recover(&store, &recovered, base)?;
        while self.steps < steps && !disk.is_crashed() {
            self.steps += 1;
            let step = self.steps;
            let last = self.entries.len();
            let term = step / 4 + 1;
            let follows = if step.is_multiple_of(4) { self.committed } else { last };
            let count = if step % 5 == 2 && follows == last { 0 } else { 1 + step % 2 };
            let new: Vec<ReplicatedEntry> = (0..count).map(|at| entry(term, 2 * step + at)).collect();
            let term_and_vote = TermAndVote { term, vote: if step % 4 < 2 { 0 } else { 7 } };
            let asked = [&self.entries[..follows], &new].concat();
            self.asked = Some((follows, asked.clone(), term_and_vote));
            let mut event = write(&mut store, follows, &new, Some(term_and_vote));
            for _ in 0..3 {
                if matches!(event, StoreEvent::Failed { .. }) && !disk.is_crashed() {
                    event = store.handle(StoreCommand::Rewrite);
                }
            }
            let StoreEvent::Appended { synced, .. } = event else { return Ok(()) };
            assert_eq!(synced, asked.len() as u64);
            self.entries = asked;
            self.term_and_vote = term_and_vote;
            self.asked = None;
            self.committed = self.committed.max(self.entries.len().saturating_sub(2));
            store.handle(StoreCommand::FoldUpTo { last: self.committed as u64 });
        }
        Ok(())
    }

    fn verify(&mut self, disk: &SimDisk, base: &SimBase) -> Result<(), String> {
        let opened = Store::open_shared(disk.clone(), base.clone(), TINY, 99);
        let (store, recovered) = opened.map_err(|error| error.to_string())?;
        store.status().lost().map_or_else(|| self.recover(&store, &recovered, base), Err)
    }
}

#[test]
fn a_crash_at_any_operation_leaves_what_was_answered_or_what_was_asked_for() {
    let (disk, base) = new_disk();
    let mut model = Model::default();
    model.work(&disk, &base, 40).unwrap();
    assert!(base.position().unwrap().unwrap().entry > 20, "folds are among them");
    let mut digests = 0;
    for operation in 0..disk.operations() {
        for crash in [
            CrashMode::KillsProcess,
            CrashMode::LosesUnsynced,
            CrashMode::Tears(operation),
            CrashMode::Tears(!operation),
        ] {
            let (disk, base) = new_disk();
            let mut model = Model::default();
            disk.plan(operation, DiskFault::Crash);
            let check = |model: &mut Model, result: Result<(), String>| {
                result.unwrap_or_else(|text| panic!("{operation} {crash:?}, step {}: {text}", model.steps));
            };
            let worked = model.work(&disk, &base, 40);
            check(&mut model, worked);
            disk.crash(crash);
            let found = model.verify(&disk, &base);
            check(&mut model, found);
            let worked = model.work(&disk, &base, 44);
            check(&mut model, worked);
            disk.crash(CrashMode::Tears(operation * 3));
            let found = model.verify(&disk, &base);
            check(&mut model, found);
            digests += model.digests;
        }
    }
    assert!(digests > 100, "{digests} digests");
}

#[test]
fn a_failed_write_is_there_after_the_next_one() {
    let (disk, base) = new_disk();
    Model::default().work(&disk, &base, 24).unwrap();
    for operation in 8..disk.operations() {
        for crash in [CrashMode::KillsProcess, CrashMode::LosesUnsynced, CrashMode::Tears(operation)] {
            let (disk, base) = new_disk();
            let mut model = Model::default();
            disk.plan(operation, DiskFault::Fails(ErrorKind::Other));
            model.work(&disk, &base, 24).unwrap_or_else(|text| panic!("{operation}: {text}"));
            disk.crash(crash);
            model.verify(&disk, &base).unwrap_or_else(|text| panic!("{operation} {crash:?}: {text}"));
        }
    }
}

#[test]
fn removing_any_sync_of_a_shared_log_is_noticed() {
    let (disk, base) = new_disk();
    Model::default().work(&disk, &base, 12).unwrap();
    let last = disk.operations();
    let is_noticed = |sync: u64| {
        (sync + 1..last + 2).any(|operation| {
            let tears = (0..12).map(|seed| CrashMode::Tears(operation + seed * 1000));
            std::iter::once(CrashMode::LosesUnsynced).chain(tears).any(|crash| {
                let (disk, base) = new_disk();
                let mut model = Model::default();
                disk.plan(sync, DiskFault::SkipsSync);
                disk.plan(operation, DiskFault::Crash);
                let worked = model.work(&disk, &base, 12);
                disk.crash(crash);
                worked.is_err() || model.verify(&disk, &base).is_err()
            })
        })
    };
    let unnoticed: Vec<u64> = disk.syncs().into_iter().filter(|sync| !is_noticed(*sync)).collect();
    assert_eq!(unnoticed, Vec::<u64>::new(), "of {:?}", disk.syncs());
}

/// A store with entries 1 to `last` of term 1.
fn with_entries(last: u64) -> (SimDisk, SimBase, SimStore) {
    let (disk, base) = new_disk();
    let mut store = open_shared(&disk, &base).unwrap();
    for number in 1..=last {
        write(&mut store, usize::try_from(number - 1).unwrap(), &[entry(1, number)], None);
    }
    (disk, base, store)
}

fn fold_up_to(store: &mut SimStore, last: u64) {
    while !matches!(store.handle(StoreCommand::FoldUpTo { last }), StoreEvent::Folded { complete: true, .. })
    {
    }
}

#[test]
fn what_was_cut_off_is_neither_folded_nor_read() {
    let (disk, base, mut store) = with_entries(3);
    let other = entry(2, 4);
    write(&mut store, 1, std::slice::from_ref(&other), None);
    let expected = values_of(&[entry(1, 1), other]);
    assert_eq!(values_of_log(&store, Values::new()), expected);
    fold_up_to(&mut store, u64::MAX);
    assert_eq!(base.values(), expected);
    assert_eq!(store.status().log_bytes, 0);
    drop(store);
    let store = open_shared(&disk, &base).unwrap();
    assert_eq!(store.shared_log().position.term, 2);
    assert_eq!(store.shared_log().entries, []);
}

#[test]
fn a_start_appends_nothing_of_its_own() {
    let (disk, base, mut store) = with_entries(2);
    let records = LogEntry::SessionEntries { records: vec![(progress_key(), vec![9])] };
    write(&mut store, 2, &[ReplicatedEntry::new(1, &records), entry(1, 4)], None);
    drop(store);
    let (name, offset, ..) = entries(&disk)[1].clone();
    assert!(disk.flip(&name, offset + ENTRY_HEADER_BYTES, 1));
    let store = open_shared(&disk, &base).unwrap();
    assert_eq!(store.shared_log().entries, [entry(1, 1)], "entry 2 is the other boards' to say");
}

#[test]
fn no_board_alone_appends_to_a_log_that_others_have() {
    let (disk, base, store) = with_entries(6);
    drop(store);
    let before = disk.operations();
    assert!(matches!(open(&disk, &base, 1), Err(OpenError::Shared)));
    let changes = disk.syncs().into_iter().filter(|sync| before <= *sync).count();
    assert_eq!(changes, 0);
    assert_eq!(open_shared(&disk, &base).unwrap().shared_log().entries.len(), 6);
}

#[test]
fn a_log_of_a_board_alone_is_shared_as_a_whole_or_not_yet() {
    let written = || {
        let (disk, base, store) = super::written(9);
        drop(store);
        (disk, base)
    };
    let share = |disk: &SimDisk, base: &SimBase| {
        let Ok((mut store, recovered)) = Store::open_shared(disk.clone(), base.clone(), TINY, 7) else {
            return;
        };
        if !recovered.is_shared {
            let _power_went = store.share(b"us"[..].into());
        }
    };
    let (disk, base) = written();
    let before = disk.operations();
    share(&disk, &base);
    for operation in before..=disk.operations() {
        let (disk, base) = written();
        disk.plan(operation, DiskFault::Crash);
        share(&disk, &base);
        disk.crash(CrashMode::LosesUnsynced);
        share(&disk, &base);
        let (store, recovered) = Store::open_shared(disk.clone(), base.clone(), TINY, 7).unwrap();
        let ReplicatedLog { position, entries, .. } = store.shared_log();
        assert!(recovered.is_shared && entries.is_empty() && position.members[..] == b"us"[..]);
        assert_eq!((base.values(), position.epoch), (model(9), Epoch(9)));
    }
}

#[test]
fn a_fold_may_end_before_the_log() {
    let (_, base, mut store) = with_entries(4);
    fold_up_to(&mut store, 2);
    assert_eq!(base.values(), values_of(&[entry(1, 1), entry(1, 2)]));
    assert_eq!(store.shared_log().entries, [entry(1, 3), entry(1, 4)]);
    // Entry 4 may still be cut off.
    write(&mut store, 3, &[entry(2, 5)], None);
    fold_up_to(&mut store, u64::MAX);
    assert_eq!(base.values(), values_of(&[entry(1, 1), entry(1, 2), entry(1, 3), entry(2, 5)]));
}

#[test]
fn bases_that_were_folded_in_different_steps_have_the_same_digest() {
    let digest_at_9 = |ends: &[u64]| {
        let (_, _, mut store) = with_entries(9);
        for last in ends {
            store.handle(StoreCommand::FoldUpTo { last: *last });
            assert!(store.digest().is_none_or(|_| store.is_folded(0)), "a fold is under way");
            fold_up_to(&mut store, *last);
        }
        store.digest().unwrap()
    };
    let digest = digest_at_9(&[9]);
    assert_eq!([digest_at_9(&[1, 2, 9]), digest_at_9(&[8, 9])], [digest, digest]);
    assert_ne!(digest_at_9(&[8]), digest);
}

#[test]
fn a_node_begins_with_the_entries_that_it_is_told_to() {
    let (_, _, store) = with_entries(4);
    let mut count = 0;
    let recovered = store.read(3, &mut |_, _| count += 1);
    assert_eq!((recovered.entry, recovered.epoch, count), (3, Epoch(3), 3));
}

#[test]
fn no_fold_frees_a_vote() {
    let (disk, base, mut store) = with_entries(1);
    let term_and_vote = TermAndVote { term: 9, vote: u64::MAX };
    write(&mut store, 1, &[], Some(term_and_vote));
    for number in 2..80 {
        write(&mut store, usize::try_from(number - 1).unwrap(), &[entry(9, number)], None);
        fold_up_to(&mut store, number);
    }
    assert!(!disk.names().iter().any(|name| name == "log-0000000000000002"), "its segment is free");
    drop(store);
    assert_eq!(open_shared(&disk, &base).unwrap().shared_log().term_and_vote, term_and_vote);
}

#[test]
fn a_damaged_ballot_costs_no_entry() {
    let (disk, base, mut store) = with_entries(1);
    let (name, offset, size, _) = entries(&disk).pop().unwrap();
    write(&mut store, 1, &[entry(2, 2), entry(2, 3)], Some(TermAndVote { term: 2, vote: 7 }));
    drop(store);
    assert!(disk.flip(&name, (offset + size).next_multiple_of(8) + 9, 1));
    assert_eq!(open_shared(&disk, &base).unwrap().shared_log().entries.len(), 3);
}

#[test]
fn the_end_of_a_damaged_log_stays_on_record_until_it_is_repaired() {
    let (disk, base, mut store) = with_entries(1);
    let (name, offset, ..) = entries(&disk).pop().unwrap();
    write(&mut store, 1, &[entry(2, 2), entry(2, 3)], Some(TermAndVote { term: 2, vote: 7 }));
    drop(store);
    let at_rest = || {
        let opened = Store::open_read_only(disk.clone(), base.clone(), TINY, &mut |_, _| ());
        opened.unwrap().0.status().needs_copy
    };
    assert_eq!(at_rest(), None);
    assert!(disk.flip(&name, offset + 9, 1));
    assert_eq!(at_rest().as_deref(), Some("its log has lost entries"));
    for _ in 0..2 {
        let log = open_shared(&disk, &base).unwrap().shared_log();
        assert_eq!((log.entries.len(), log.lost_end), (0, Some((2, 3))));
    }
    assert_eq!(at_rest(), None, "a start has taken over the repair");
    open_shared(&disk, &base).unwrap().forget_lost_end().unwrap();
    assert_eq!(open_shared(&disk, &base).unwrap().shared_log().lost_end, None);
}

#[test]
fn a_loss_of_the_cluster_is_reported_until_it_is_accepted() {
    let (disk, base, mut store) = with_entries(1);
    store.note_loss("the last records");
    drop(store);
    let mut store = open_shared(&disk, &base).unwrap();
    assert_eq!(store.status().lost().as_deref(), Some("the last records"));
    store.accept_degraded().unwrap();
    assert_eq!(store.status().lost(), None);
}
