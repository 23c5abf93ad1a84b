//! The upgrade of a base of format 1, and files that this machine cannot open as a base.
//!
//! | the power is cut | what is there | the next start |
//! |---|---|---|
//! | while entries are added up | format 1, byte for byte | begins again |
//! | while LMDB writes pages that nothing points to yet | format 1, and some of those pages | begins again |
//! | after the write of the page that points to them | format 2 | has nothing to do |

use std::path::PathBuf;

use fogfun_core::state::base::BaseRead;

use super::*;

const MAP_BYTES: usize = 1 << 20;
const PAGE_BYTES: usize = 4096;

/// Creates a base of format 1 with 300 entries, one longer than a page. Returns its expected digest.
fn format_1(directory: &Path) -> u64 {
    let (mut base, _) = LmdbBase::open(directory, MAP_BYTES).unwrap();
    let keys: Vec<Vec<u8>> =
        (0..300_u16).map(|id| [&(id % 128).to_be_bytes()[..], &id.to_be_bytes()].concat()).collect();
    for (length, key) in keys.iter().enumerate().map(|(at, key)| (if at == 7 { 9_000 } else { at }, key)) {
        base.apply(
            &mut std::iter::once((&key[..], Some(&vec![1; length][..]))),
            Some(&LogPosition::default()),
        )
        .unwrap();
    }
    let SharedDatabase { env, meta, .. } = &*base.shared;
    let mut transaction = env.write_txn().unwrap();
    assert!(meta.delete(&mut transaction, SUMS).unwrap());
    transaction.commit().unwrap();
    base.digest()
}

fn bytes(directory: &Path) -> Vec<u8> {
    std::fs::read(directory.join(DATA)).unwrap()
}

/// Opens the base as a start does, and checks every entry.
fn assert_whole(directory: &Path, digest: u64) {
    let (mut base, reader) = LmdbBase::open(directory, MAP_BYTES).unwrap();
    assert_eq!((base.digest(), base.audit(usize::MAX).unwrap()), (digest, Vec::new()));
    let mut count = 0;
    let mut see = |_: &[u8], _: &[u8]| {
        count += 1;
        ControlFlow::Continue(())
    };
    reader.seek(&[], &mut see).unwrap();
    assert_eq!((count, base.position().unwrap()), (300, Some(LogPosition::default())));
    assert!(!reader.meta(SUMS).unwrap().is_empty());
}

#[test]
fn a_base_of_format_1_becomes_one_of_format_2_wherever_the_power_is_cut() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let digest = format_1(path);
    let before = bytes(path);
    let mut told = Vec::new();
    let upgraded = LmdbBase::open_reporting(path, MAP_BYTES, &mut |done, all| {
        told.push((done, all));
        assert!(bytes(path) == before, "nothing is written while entries are added up");
    });
    assert_eq!(upgraded.unwrap().0.digest(), digest);
    assert!(told.len() == 300 && told.last() == Some(&(300, 300)), "{told:?}");
    let after = bytes(path);
    drop(LmdbBase::open_reporting(path, MAP_BYTES, &mut |_, _| panic!("once")).unwrap());
    assert!(bytes(path) == after, "the second start writes nothing");

    // LMDB's first two pages are its meta pages, which it writes alternately.
    let is_changed = |page: &usize| {
        let range = page * PAGE_BYTES..(page + 1) * PAGE_BYTES;
        before.get(range.clone()) != after.get(range)
    };
    let changed: Vec<usize> = (2..after.len() / PAGE_BYTES).filter(is_changed).collect();
    assert!((1..10).contains(&changed.len()), "{changed:?}");
    for some in 0..1 << changed.len() {
        let mut torn = before.clone();
        torn.resize(after.len(), 0);
        for (_, page) in changed.iter().enumerate().filter(|(at, _)| some >> at & 1 == 1) {
            let range = page * PAGE_BYTES..(page + 1) * PAGE_BYTES;
            torn[range.clone()].copy_from_slice(&after[range]);
        }
        let cut = tempfile::tempdir().unwrap();
        std::fs::write(cut.path().join(DATA), torn).unwrap();
        assert_whole(cut.path(), digest);
    }
    assert_whole(path, digest);
}

#[test]
fn a_directory_of_the_first_version_is_known_for_good() {
    let data = tempfile::tempdir().unwrap();
    let base = data.path().join("base");
    drop(LmdbBase::open(&base, MAP_BYTES).unwrap());
    assert!(!is_of_first_version(data.path()));
    std::fs::write(base.join(LOCK), [0; 8192]).unwrap();
    for _ in 0..3 {
        assert!(is_of_first_version(data.path()));
        drop(LmdbBase::open(&base, MAP_BYTES).unwrap());
    }
}

#[test]
fn a_base_of_format_1_is_read_without_a_write() {
    let directory = tempfile::tempdir().unwrap();
    let digest = format_1(directory.path());
    let before = bytes(directory.path());
    let (mut base, reader) = LmdbBase::open_read_only(directory.path(), MAP_BYTES).unwrap();
    assert_eq!(base.audit(usize::MAX).unwrap(), Vec::<String>::new());
    assert_eq!((base.digest(), reader.sums().unwrap().len()), (digest, 128 * 8));
    assert!(bytes(directory.path()) == before);
}

#[test]
fn a_base_of_format_1_without_room_opens_and_gets_its_sums_later() {
    let directory = tempfile::tempdir().unwrap();
    let digest = format_1(directory.path());
    // LMDB takes the file's length for a map that is too small.
    let env = environment(directory.path(), 0, EnvFlags::empty()).unwrap();
    let (_, meta) = open_databases(&env).unwrap();
    for filler in 0_u32.. {
        let mut transaction = env.write_txn().unwrap();
        let put = meta.put(&mut transaction, &(!filler).to_be_bytes(), &[0; 128 * 8 + 4]);
        if put.and_then(|()| transaction.commit()).is_err() {
            break;
        }
    }
    env.prepare_for_closing().wait();
    for _ in 0..2 {
        let (base, reader) = LmdbBase::open(directory.path(), 0).unwrap();
        assert!(reader.meta(SUMS).unwrap().is_empty(), "there was room");
        assert_eq!(base.digest(), digest);
        let of_snapshot = GroupChecksums::decode(&reader.sums().unwrap()).unwrap();
        assert_eq!(of_snapshot.digest(), digest);
    }
    assert_whole(directory.path(), digest);
}

#[test]
fn an_empty_file_is_refused_with_the_repair() {
    let directory = tempfile::tempdir().unwrap();
    File::create(directory.path().join(DATA)).unwrap();
    let error = LmdbBase::open_read_only(directory.path(), MAP_BYTES).map(drop).unwrap_err().to_string();
    assert!(error.contains("is empty") && error.contains("doctor --accept"), "{error}");
}

#[test]
fn a_base_of_format_1_that_was_cut_off_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    format_1(directory.path());
    let file = File::options().write(true).open(directory.path().join(DATA)).unwrap();
    let pages = file.metadata().unwrap().len() / PAGE_BYTES as u64;
    for length in (2..pages).map(|pages| pages * PAGE_BYTES as u64) {
        file.set_len(length).unwrap();
        let error = LmdbBase::open(directory.path(), MAP_BYTES).map(drop).unwrap_err().to_string();
        assert!(error.contains("cut off"), "{length} bytes: {error}");
    }
}

/// `tests/released/32-bit.mdb` is the base of a 32-bit program.
#[test]
fn a_base_of_another_word_size_says_how_its_data_moves() {
    let released = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/32-bit.mdb");
    let directory = tempfile::tempdir().unwrap();
    std::fs::copy(released, directory.path().join(DATA)).unwrap();
    for open in [LmdbBase::open, LmdbBase::open_read_only] {
        let opened = open(directory.path(), MAP_BYTES).map(drop);
        if size_of::<usize>() == 4 {
            opened.unwrap();
            continue;
        }
        let error = opened.unwrap_err().to_string();
        assert!(error.contains("32-bit fogfun") && error.contains("snapshot create"), "{error}");
    }
    std::fs::write(directory.path().join(DATA), [7; 2 * PAGE_BYTES]).unwrap();
    let error = LmdbBase::open(directory.path(), MAP_BYTES).map(drop).unwrap_err().to_string();
    assert!(!error.contains("bit"), "{error}");
}

#[test]
fn a_base_whose_last_pages_were_freed_at_once_is_not_cut_off() {
    let directory = tempfile::tempdir().unwrap();
    let key = &b"\0\0key"[..];
    let long = vec![7; 20 * PAGE_BYTES];
    let mut unwritten_ends = 0;
    for length in (1..=20).map(|pages| pages * PAGE_BYTES) {
        let (mut base, reader) = LmdbBase::open(directory.path(), MAP_BYTES).unwrap();
        base.apply(&mut [(key, Some(&long[..length])), (key, None)].into_iter(), None).unwrap();
        let page_bytes = reader.page_bytes();
        drop((base, reader));
        LmdbBase::open_read_only(directory.path(), MAP_BYTES).unwrap();
        // A page that LMDB has written begins with its number.
        let page_bytes = usize::try_from(page_bytes).unwrap();
        unwritten_ends += usize::from(bytes(directory.path()).ends_with(&vec![0; page_bytes]));
    }
    assert!(unwritten_ends > 0, "LMDB has written its last page each time, so this test shows nothing");
}
