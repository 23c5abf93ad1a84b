//! The store on real files and LMDB, which must behave as the simulator assumes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::ops::ControlFlow;
use std::path::Path;
use std::process::Command;

use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::epoch::{Epoch, EpochTimestamp};
use fogfun_core::state::frame::FrameBuilder;
use fogfun_core::state::key::Key;
use fogfun_kafka::values::{position_of, topic_number};
use fogfun_store::{BaseWriter, CompressionMode, LogEntry, LogPosition, RecoveredState, Store, StoreLimits};
use fogfun_store::{StoreCommand, StoreEvent};

use super::base::{LmdbBase, LmdbReader};
use super::files::{DirectoryError, FileDisk};
use crate::effort::HANG;

const LIMITS: StoreLimits = StoreLimits {
    segment_bytes: 256 * 1024,
    log_bytes_max: 1024 * 1024,
    fold_keys: 50,
    compression: CompressionMode::Lz4,
};

fn open(path: &Path) -> (Store<FileDisk, LmdbBase>, LmdbReader, RecoveredState, usize) {
    // A process that another test is starting holds a copy of the last lock until it executes its program.
    let disk = FileDisk::open_waiting(&path.join("log"), HANG).unwrap();
    let (base, reader) = LmdbBase::open(&path.join("base"), 16 << 20).unwrap();
    let mut records = 0;
    let (store, recovered) = Store::open(disk, base, LIMITS, 1, &mut |_, _| records += 1).unwrap();
    (store, reader, recovered, records)
}

/// The keys and values that the log of `tests/released/NAME.tar.gz` holds.
fn released_log(name: &str) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let directory = tempfile::tempdir().unwrap();
    let archive = format!("{}/../../tests/released/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    assert!(
        Command::new("tar").args(["-xzf", &archive, "-C"]).arg(directory.path()).status().unwrap().success()
    );
    let disk = FileDisk::open(&directory.path().join("data/log")).unwrap();
    let (base, _reader) = LmdbBase::open(&directory.path().join("data/base"), 16 << 20).unwrap();
    let mut entries = BTreeMap::new();
    let mut take = |key: &[u8], value: Option<&[u8]>| {
        match value {
            Some(value) => entries.insert(key.to_vec(), value.to_vec()),
            None => entries.remove(key),
        };
    };
    Store::open_read_only(disk, base, LIMITS, &mut take).unwrap();
    entries
}

fn frame(epoch: u64, bytes: usize) -> LogEntry {
    let mut builder = FrameBuilder::default();
    builder.put(&key(&format!("id-{}", epoch % 100)), |out| out.extend(std::iter::repeat_n(7, bytes)));
    let mut sections = Vec::new();
    builder.finish(&mut sections);
    LogEntry::Frame {
        view: 1,
        epoch: Epoch(epoch),
        time: EpochTimestamp::default(),
        sections: vec![sections],
    }
}

fn key(id: &str) -> Key<'_> {
    Key::State { id, function_type: "a/b", name: "n", subkey: &[] }
}

#[test]
fn the_store_survives_restarts_on_real_files() {
    let directory = tempfile::tempdir().unwrap();
    let mut last = 0;
    for start in 0..4 {
        let (mut store, reader, recovered, records) = open(directory.path());
        assert_eq!(recovered.epoch, Epoch(last));
        assert_eq!(recovered.created, start == 0);
        assert_eq!(records, if start == 0 { 0 } else { 5 });
        for _ in 0..400 {
            last += 1;
            let event = store.handle(StoreCommand::Append(vec![frame(last, 3000)]));
            assert!(matches!(event, StoreEvent::Appended { .. }), "{event:?}");
        }
        let mut steps = 0;
        while !matches!(store.handle(StoreCommand::Fold), StoreEvent::Folded { complete: true, .. }) {
            steps += 1;
            assert!(steps < 200);
        }
        assert!(steps >= 1, "a hundred keys take two transactions");
        for _ in 0..5 {
            last += 1;
            store.handle(StoreCommand::Append(vec![frame(last, 3000)]));
        }
        let mut keys = 0;
        let mut count = |_: &[u8], value: &[u8]| {
            assert_eq!(value.len(), 3000);
            keys += 1;
            ControlFlow::Continue(())
        };
        reader.seek(&[], &mut count).unwrap();
        assert_eq!(keys, 100);
    }
}

#[test]
fn a_held_base_stays_as_it_was_until_that_leaves_no_room() {
    let directory = tempfile::tempdir().unwrap();
    let (mut base, reader) = LmdbBase::open(directory.path(), 2 << 20).unwrap();
    let mut put = |value: u8| {
        let records: Vec<_> = (0..100_u8).map(|id| (key(&id.to_string()).to_vec(), [value; 1_000])).collect();
        base.apply(&mut records.iter().map(|(key, value)| (&key[..], Some(&value[..]))), None)
    };
    let values = |reader: &LmdbReader| {
        let mut values = BTreeSet::new();
        let read = reader.seek(&[], &mut |_, value| {
            values.extend(value.first());
            ControlFlow::Continue(())
        });
        read.map(|()| values)
    };
    put(1).unwrap();
    let held = reader.hold().unwrap();
    assert!(reader.hold().is_err(), "one at a time");
    let mut value = 1;
    while put(value + 1).is_ok() {
        value += 1;
        assert_eq!(values(&held).unwrap(), [1].into());
        assert_eq!(values(&reader).unwrap(), [value].into());
    }
    assert!(value > 5, "{value}");
    assert!(values(&held).is_err());
    put(value + 1).unwrap();
    drop(held);
    assert_eq!(values(&reader.hold().unwrap()).unwrap(), [value + 1].into());
}

#[test]
fn appends_into_a_filled_segment_do_not_grow_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let (mut store, ..) = open(directory.path());
    let length = || -> u64 {
        let files = std::fs::read_dir(directory.path().join("log")).unwrap();
        files.map(|file| file.unwrap().metadata().unwrap().len()).sum()
    };
    store.handle(StoreCommand::Append(vec![frame(1, 100)]));
    let before = length();
    for epoch in 2..20 {
        store.handle(StoreCommand::Append(vec![frame(epoch, 4000)]));
    }
    assert_eq!(length(), before);
}

#[test]
fn a_directory_in_use_names_its_process() {
    let directory = tempfile::tempdir().unwrap();
    let _held = FileDisk::open(directory.path()).unwrap();
    let error = FileDisk::open(directory.path()).unwrap_err();
    assert!(matches!(error, DirectoryError::InUse { pid, .. } if pid == Some(std::process::id())));
}

#[test]
fn a_transaction_that_does_not_fit_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let (mut base, reader) = LmdbBase::open(directory.path(), 256 * 1024).unwrap();
    let position = LogPosition { entry: 3, term: 2, members: b"these"[..].into(), ..LogPosition::default() };
    base.apply(&mut std::iter::once((&b"k"[..], Some(&b"v"[..]))), Some(&position)).unwrap();
    let large = vec![1; 400 * 1024];
    let later = LogPosition::default();
    let result = base.apply(&mut std::iter::once((&b"k"[..], Some(&large[..]))), Some(&later));
    assert!(matches!(result, Err(BaseError::Full { is_disk_full: false, .. })), "{result:?}");
    assert_eq!(base.position().unwrap(), Some(position));
    let mut value = Vec::new();
    assert!(reader.get(b"k", &mut value).unwrap());
    assert_eq!(value, b"v");
    base.apply(&mut std::iter::once((&b"k"[..], None)), None).unwrap();
    assert!(!reader.get(b"k", &mut value).unwrap());
}

/// Flips a bit in each occurrence of these bytes in the base's file.
fn flip(directory: &Path, of: &[u8]) {
    let file = directory.join("data.mdb");
    let mut bytes = std::fs::read(&file).unwrap();
    let places = bytes.windows(of.len()).enumerate().filter(|(_, window)| *window == of);
    let places: Vec<usize> = places.map(|(place, _)| place).collect();
    assert!(!places.is_empty());
    for place in places {
        bytes[place] ^= 1;
    }
    std::fs::write(&file, bytes).unwrap();
}

#[test]
fn a_flipped_bit_in_a_value_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let (mut base, reader) = LmdbBase::open(directory.path(), 256 * 1024).unwrap();
    let value = b"a value that is easily found";
    base.apply(&mut std::iter::once((&b"k"[..], Some(&value[..]))), None).unwrap();
    drop((base, reader));
    flip(directory.path(), value);
    let (_base, reader) = LmdbBase::open(directory.path(), 256 * 1024).unwrap();
    let result = reader.get(b"k", &mut Vec::new());
    assert!(matches!(result, Err(BaseError::GroupDamaged { .. })), "{result:?}");
}

/// A base with a thousand states.
fn filled(directory: &Path) -> (LmdbBase, LmdbReader) {
    let (mut base, reader) = LmdbBase::open(directory, 16 << 20).unwrap();
    let keys: BTreeSet<Vec<u8>> = (0..1_000).map(|id| key(&format!("id-{id:04}")).to_vec()).collect();
    base.apply(&mut keys.iter().map(|key| (key.as_slice(), Some(&[7; 100][..]))), None).unwrap();
    assert_eq!(base.audit(usize::MAX).unwrap(), Vec::<String>::new());
    (base, reader)
}

#[test]
fn a_flipped_bit_in_a_key_is_told() {
    let directory = tempfile::tempdir().unwrap();
    drop(filled(directory.path()));
    flip(directory.path(), b"id-0500");
    let (mut base, reader) = LmdbBase::open(directory.path(), 16 << 20).unwrap();
    reader.get(&key("id-0500").to_vec(), &mut Vec::new()).unwrap_err();
    let stop = |seen: &[u8], _: &[u8]| match seen[..2] == key("id-0500").to_vec()[..2] {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(()),
    };
    reader.seek(&[], &mut { stop }).expect("a seek may stop at the damage");
    reader.seek(&[], &mut |_, _| ControlFlow::Continue(())).unwrap_err();
    let told = base.audit(usize::MAX).unwrap();
    assert!(
        told.len() == 1 && told[0].starts_with(&format!("key group {}:", key("id-0500").group().number())),
        "{told:?}"
    );
}

#[test]
fn a_base_that_was_cut_off_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    drop(filled(directory.path()));
    let file = File::options().write(true).open(directory.path().join("data.mdb")).unwrap();
    let length = file.metadata().unwrap().len();
    // Truncate the file at each page after the first two.
    for length in (2..length / 4096).map(|pages| pages * 4096) {
        file.set_len(length).unwrap();
        let open = [LmdbBase::open, LmdbBase::open_read_only];
        for open in open.into_iter().chain(open) {
            let error = open(directory.path(), 16 << 20).map(drop).unwrap_err();
            assert!(error.to_string().contains("cut off"), "{length} bytes: {error}");
        }
        assert_eq!(file.metadata().unwrap().len(), length);
    }
}

#[test]
fn the_bytes_written_are_the_pages_of_log_and_base() {
    let directory = tempfile::tempdir().unwrap();
    let (mut store, ..) = open(directory.path());
    let mut written_by = |command| {
        let before = store.status().bytes_written;
        store.handle(command);
        store.status().bytes_written - before
    };
    assert_eq!(written_by(StoreCommand::Append(vec![frame(1, 10)])), 4096);
    written_by(StoreCommand::Append(vec![frame(2, 1_000_000)]));
    let of_fold: u64 = (0..3).map(|_| written_by(StoreCommand::Fold)).sum();
    assert!((1_000_000..1_500_000).contains(&of_fold), "{of_fold}");
}

#[test]
#[cfg_attr(target_pointer_width = "32", ignore = "a 64-bit program wrote the sample's base")]
fn the_offset_that_638647f_has_stored_is_read() {
    let entries = released_log("638647f/moved");
    let key = Key::Accepted { id: "example/fridges", incarnation: topic_number("readings"), number: 0 };
    let (key, value) = entries.iter().find(|(stored, _)| Key::decode(stored) == Some(key)).unwrap();
    let (_, _, position) = position_of(key, value).unwrap();
    assert_eq!(position.next, 40);
}

/// The listener's tests decode these bytes.
#[test]
#[cfg_attr(target_pointer_width = "32", ignore = "a 64-bit program wrote the sample's base")]
fn the_sample_of_0b7a19d_has_the_client_with_a_will() {
    let stored = include_bytes!("../../tests/golden/0b7a19d-client-with-will");
    assert_eq!(released_log("0b7a19d/home")[&b"\x00\x00\x10lamp"[..]], stored);
}

/// The listener's tests decode these bytes.
#[test]
#[cfg_attr(target_pointer_width = "32", ignore = "a 64-bit program wrote the sample's base")]
fn the_sample_of_fab3bac_has_the_client_with_a_will_and_its_device() {
    let stored = include_bytes!("../../tests/golden/fab3bac-client-with-will");
    assert_eq!(released_log("fab3bac/home")[&b"\x00\x00\x10lamp"[..]], stored);
}
