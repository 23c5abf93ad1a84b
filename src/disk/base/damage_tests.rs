//! A real base on storage that returns wrong pages: every read is right or refused, and folds go on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use fogfun_core::state::base::BaseRead;
use fogfun_core::state::key::Key;

use super::*;
use crate::effort::{HANG, quick_or_thorough};

const MAP_BYTES: usize = 64 << 20;
const IDS: u32 = 1_200;

type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

fn key(id: u32) -> Vec<u8> {
    Key::State { id: &format!("id-{id:05}"), function_type: "a/f", name: "n", subkey: &[] }.to_vec()
}

fn directory() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

/// Applies random puts and deletes in one transaction. A few values take several pages.
fn change(
    base: &mut LmdbBase,
    model: &mut Entries,
    count: u32,
    random: &mut fastrand::Rng,
) -> Result<(), BaseError> {
    let mut draw = |_| {
        let bytes = if random.u8(..) < 2 { random.usize(2_000..12_000) } else { random.usize(0..60) };
        (key(random.u32(0..IDS)), (random.u8(..) > 50).then(|| vec![random.u8(..); bytes]))
    };
    let changes: BTreeMap<Vec<u8>, Option<Vec<u8>>> = (0..count).map(&mut draw).collect();
    base.apply(
        &mut changes.iter().map(|(key, value)| (&key[..], value.as_deref())),
        Some(&LogPosition::default()),
    )?;
    for (key, value) in changes {
        match value {
            Some(value) => model.insert(key, value),
            None => model.remove(&key),
        };
    }
    Ok(())
}

/// Checks that lookups and seeks give the model's entries or fail. Returns the groups in which they fail.
fn refused_groups(reader: &LmdbReader, model: &Entries, case: &str) -> BTreeSet<KeyGroup> {
    let mut refused = BTreeSet::new();
    let mut refuse = |group, error| {
        assert!(
            matches!(error, BaseError::GroupDamaged { .. }) && reader.is_damaged(group),
            "{case}: {error}"
        );
        refused.insert(group);
    };
    let mut value = Vec::new();
    for key in (0..IDS).map(key) {
        match reader.get(&key, &mut value) {
            Ok(is_found) => assert_eq!(is_found.then_some(&value), model.get(&key), "{case}"),
            Err(error) => refuse(group_in(&key), error),
        }
    }
    for group in KeyGroup::all() {
        let mut seen = Entries::new();
        let from = bounds_of(group).0;
        let sought = reader.seek(&from, &mut |key, value| match group_in(key) == group {
            true => {
                seen.insert(key.to_vec(), value.to_vec());
                ControlFlow::Continue(())
            }
            false => ControlFlow::Break(()),
        });
        match sought {
            Ok(()) => assert!(
                seen.iter().eq(model.range(from..).take_while(|(key, _)| group_in(key) == group)),
                "{case}"
            ),
            Err(error) => refuse(group, error),
        }
    }
    let whole = reader.seek(&[], &mut |_, _| ControlFlow::Continue(()));
    assert_eq!(whole.is_ok(), refused.is_empty(), "{case}");
    refused
}

/// A base after several transactions.
struct History {
    model: Entries,
    /// The file after each transaction.
    versions: Vec<Vec<u8>>,
    /// The pages that the last transaction uses, except the first two.
    used: Vec<usize>,
    page_bytes: usize,
}

fn history() -> History {
    let directory = directory();
    let mut model = Entries::new();
    let mut random = fastrand::Rng::with_seed(1);
    let (mut base, _) = LmdbBase::open(directory.path(), MAP_BYTES).unwrap();
    let mut version = |_| {
        change(&mut base, &mut model, 2 * IDS, &mut random).unwrap();
        std::fs::read(directory.path().join(DATA)).unwrap()
    };
    let versions = (0..5).map(&mut version).collect();
    let SharedDatabase { env, pages, .. } = &*base.shared;
    let roots = pages.roots(env.read_txn().unwrap().id()).unwrap();
    let mut walk = pages.walk(PageSource::Cache, &roots);
    for root in [roots.main, roots.meta, roots.values] {
        walk.entries(root, KeyRange::default(), &mut |_, _| ControlFlow::Continue(())).unwrap();
    }
    walk.free_pages(&roots).unwrap();
    History { model, versions, used: walk.used, page_bytes: env.unnamed_database_stat().page_size as usize }
}

/// Damages one page that is in use, and says how.
fn damage(file: &mut [u8], history: &History, random: &mut fastrand::Rng) -> String {
    let &History { ref versions, ref used, page_bytes, .. } = history;
    let pages = file.len() / page_bytes;
    let at = used[random.usize(..used.len())] * page_bytes;
    let other = random.usize(2..pages) * page_bytes;
    let old = &versions[random.usize(..versions.len() - 1)];
    let page = at..at + page_bytes;
    let kind = random.u8(0..7);
    match kind {
        0 => file[at + random.usize(..page_bytes)] ^= 1 << random.u8(0..8),
        1 => file[at + random.usize(..40)] ^= 1 << random.u8(0..8),
        2 => file[at + random.usize(..page_bytes / 512) * 512..][..512].fill(0),
        3 => file[page].fill(0),
        4 => file[at + 16..at + page_bytes].fill_with(|| random.u8(..)),
        5 => file.copy_within(other..other + page_bytes, at),
        _ => file[page.clone()].copy_from_slice(old.get(page).unwrap_or(&vec![0; page_bytes])),
    }
    format!("damage {kind} in page {}", at / page_bytes)
}

#[test]
fn whatever_a_page_returns_reads_are_right_or_refused_and_other_groups_go_on() {
    let history = history();
    let cases = if std::env::var_os("FOGFUN_NIGHTLY").is_some() { 5_000 } else { 100 };
    let mut unopened = 0;
    let mut unwritten = 0;
    let mut hit = 0;
    let mut wide = 0;
    for seed in 0..cases {
        let directory = directory();
        let mut model = history.model.clone();
        let mut random = fastrand::Rng::with_seed(seed);
        let mut file = history.versions.last().unwrap().clone();
        let case = format!("seed {seed}: {}", damage(&mut file, &history, &mut random));
        std::fs::write(directory.path().join(DATA), file).unwrap();
        let Ok((mut base, reader)) = LmdbBase::open(directory.path(), MAP_BYTES) else {
            unopened += 1;
            continue;
        };
        let refused = refused_groups(&reader, &model, &case);
        let is_written = (0..3).all(|_| change(&mut base, &mut model, IDS / 3, &mut random).is_ok());
        assert_eq!(refused_groups(&reader, &model, &case), refused, "{case}");
        assert_eq!(base.audit(usize::MAX).unwrap().is_empty(), is_written && refused.is_empty(), "{case}");
        drop((base, reader));
        let (_base, reader) = LmdbBase::open(directory.path(), MAP_BYTES).unwrap();
        assert!(refused_groups(&reader, &model, &case).is_subset(&refused), "{case}");
        unwritten += u64::from(!is_written);
        hit += u64::from(!refused.is_empty());
        // A leaf has entries of up to ten groups.
        wide += u64::from(refused.len() > 12);
    }
    let counts =
        format!("{cases} cases: {hit} hit, {wide} widely, {unopened} not opened, {unwritten} not written");
    println!("{counts}");
    // Four of some forty pages concern the whole base: the root, the free list, the databases and the sums.
    assert!(cases / 2 < hit && wide + unopened + unwritten < cases / 5, "{counts}");
}

#[test]
fn a_sound_base_is_never_called_damaged() {
    let directory = directory();
    let mut model = Entries::new();
    let mut random = fastrand::Rng::with_seed(2);
    for round in 0..quick_or_thorough(4, 20) {
        let (mut base, reader) = LmdbBase::open(directory.path(), MAP_BYTES).unwrap();
        let _scrubber = reader.start_scrubber(|| ()).unwrap();
        // An old transaction makes the free list long.
        let _held = (round % 2 == 0).then(|| reader.hold().unwrap());
        for _ in 0..20 {
            reader.distrust();
            change(&mut base, &mut model, random.u32(0..IDS / 4), &mut random).unwrap();
        }
        assert_eq!(base.audit(usize::MAX).unwrap(), Vec::<String>::new());
        assert_eq!(refused_groups(&reader, &model, "sound"), BTreeSet::new());
    }
}

/// A check compares the pages below the roots with the sums that LMDB reads, so both must be of one commit.
/// Each time the writer wakes up, it may suspend a reader that is just beginning its transaction. That
/// happens about once in 10,000 rounds, so only a thorough run is likely to meet it.
#[test]
fn a_transaction_has_the_entries_of_its_roots_although_commits_overtake_it() {
    let directory = directory();
    let (mut base, reader) = LmdbBase::open(directory.path(), 16 * MAP_BYTES).unwrap();
    let key = key(0);
    let mut store_next_commit = || {
        let commit = reader.shared.env.info().last_txn_id + 1;
        base.apply(&mut [(&key[..], Some(&commit.to_le_bytes()[..]))].into_iter(), None)
    };
    store_next_commit().unwrap();
    let is_writing = AtomicBool::new(true);
    let read = || {
        while is_writing.load(Ordering::Relaxed) {
            let (transaction, roots) = reader.shared.rooted().unwrap();
            let sealed = reader.shared.stored(&transaction, &key).unwrap().unwrap();
            assert_eq!(unseal(&key, sealed).unwrap(), roots.transaction.to_le_bytes());
        }
    };
    std::thread::scope(|threads| {
        for _ in 0..4 {
            threads.spawn(read);
        }
        let written = (0..quick_or_thorough(1_000, 50_000)).try_for_each(|_| {
            std::thread::sleep(std::time::Duration::from_micros(200));
            store_next_commit()?;
            store_next_commit()
        });
        is_writing.store(false, Ordering::Relaxed);
        written.unwrap();
    });
}

#[test]
fn damage_after_a_check_is_found_after_a_takeover() {
    let directory = directory();
    let mut model = Entries::new();
    let mut random = fastrand::Rng::with_seed(3);
    let (mut base, reader) = LmdbBase::open(directory.path(), MAP_BYTES).unwrap();
    change(&mut base, &mut model, IDS, &mut random).unwrap();
    assert!(refused_groups(&reader, &model, "sound").is_empty());
    let file = directory.path().join(DATA);
    let key = model.keys().nth(100).unwrap();
    let at = std::fs::read(&file).unwrap().windows(key.len()).position(|bytes| bytes == key).unwrap();
    let file = File::options().write(true).open(file).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, b"x", at as u64 + 4).unwrap();
    reader.distrust();
    let (tell, told) = std::sync::mpsc::channel();
    let _scrubber = reader.start_scrubber(move || tell.send(()).unwrap()).unwrap();
    told.recv_timeout(HANG).expect("the audit's thread finds it without a read");
    assert_eq!(refused_groups(&reader, &model, "a key"), BTreeSet::from([group_in(key)]));
}

#[test]
fn a_group_is_checked_again_ten_minutes_after_a_slow_check() {
    let directory = directory();
    let key = key(1);
    let (mut base, _) = LmdbBase::open(directory.path(), MAP_BYTES).unwrap();
    base.apply(&mut std::iter::once((&key[..], Some(&b"value"[..]))), None).unwrap();
    // Each check takes a second.
    let trust_at = |second: u64| {
        let mut times = (second..).map(std::time::Duration::from_secs);
        base.shared.trust_by(group_in(&key), || times.next().unwrap())
    };
    trust_at(0).unwrap();
    let file = directory.path().join(DATA);
    let at = std::fs::read(&file).unwrap().windows(key.len()).position(|bytes| bytes == key).unwrap();
    let file = File::options().write(true).open(file).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, b"x", at as u64 + 4).unwrap();
    trust_at(600).unwrap();
    assert!(matches!(trust_at(601), Err(BaseError::GroupDamaged { .. })));
}

#[test]
fn damage_casts_doubt_only_on_a_group_that_was_read_since_its_last_good_check() {
    let directory = directory();
    let (base, _) = LmdbBase::open(directory.path(), MAP_BYTES).unwrap();
    let shared = &base.shared;
    let group = group_in(&key(1));
    // `check` reads the real clock, which must not reach these times.
    let seconds = |seconds: u64| std::time::Duration::from_secs(86_400 + seconds);
    let doubt = || shared.checks.doubt(group, seconds(160), 100_000);
    shared.check(group, PageSource::Cache);
    assert_eq!(doubt(), None, "the audit's check allows no read");
    shared.trust_by(group, || seconds(100)).unwrap();
    shared.check(group, PageSource::Cache);
    let warning = doubt().expect("reads may follow a check while the group is trusted");
    assert!(warning.contains(&format!("key group {} was", group.number())), "{warning}");
    assert!(warning.contains("since 19700101T000040Z"), "{warning}");
    shared.checks.distrust();
    shared.check(group, PageSource::Cache);
    assert_eq!(doubt(), None);
}

#[test]
fn the_daily_pass_reads_the_storage_although_the_pages_are_cached() {
    let read_bytes = || {
        let text = std::fs::read_to_string("/proc/thread-self/io").ok()?;
        text.lines().find_map(|line| line.strip_prefix("read_bytes: ")?.parse::<u64>().ok())
    };
    let directory = tempfile::tempdir().unwrap();
    let (mut base, _) = LmdbBase::open(directory.path(), MAP_BYTES).unwrap();
    change(&mut base, &mut Entries::new(), IDS, &mut fastrand::Rng::with_seed(4)).unwrap();
    let pass = |source| {
        let before = read_bytes();
        let bytes: usize = KeyGroup::all().map(|group| base.shared.check(group, source)).sum();
        (bytes as u64, before.zip(read_bytes()).map(|(before, after)| after - before))
    };
    let (bytes, _) = pass(PageSource::Cache);
    let (direct_bytes, from_storage) = pass(PageSource::Storage);
    assert!(base.shared.checks.damage().is_empty() && bytes == direct_bytes);
    // Only a file system on a block device counts its reads.
    let is_on_device = rustix::fs::major(rustix::fs::stat(directory.path()).unwrap().st_dev) != 0;
    assert!(!is_on_device || from_storage.is_none_or(|read| read >= bytes), "{from_storage:?} of {bytes}");
}
