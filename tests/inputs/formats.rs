//! Promise: stored data stays readable forever. Every format has golden files; `BLESS=1` adds missing ones.

use std::collections::BTreeMap;
use std::path::Path;

use fogfun::host::node::snapshot::IncomingSnapshot;
use fogfun::state::epoch::{Epoch, EpochTimestamp};
use fogfun::state::frame::{FrameBuilder, take_record};
use fogfun::state::key::{Direction, Key};
use fogfun::store::part::BaseChunk;
use fogfun::store::{CompressionMode, LogEntry, Store, StoreLimits};
use fogfun::store::{LogFill, StoreCommand, StoreEvent};
use fogfun_store::fake::base::SimBase;
use fogfun_store::fake::disk::SimDisk;

const LIMITS: StoreLimits = StoreLimits {
    segment_bytes: 8192,
    log_bytes_max: 100_000,
    fold_keys: 10,
    compression: CompressionMode::Lz4,
};

/// The entropy for a new store's identity. It uses all 64 bits.
const IDENTITY: u64 = 0xbdd7_3226_2feb_6e95;

fn entries() -> Vec<LogEntry> {
    let mut builder = FrameBuilder::default();
    let state = |id| Key::State { id, function_type: "shop/fridge", name: "sum", subkey: b"x" };
    builder.put(&state("kitchen"), |out| out.extend(b"21.5"));
    builder.delete(&state("cellar"));
    let mut sections = Vec::new();
    builder.finish(&mut sections);
    let progress = Key::Progress { id: "in", incarnation: 2, direction: Direction::In };
    vec![
        LogEntry::Frame {
            view: 1,
            epoch: Epoch(7),
            time: EpochTimestamp { runtime_ms: 1234, proven: Some((1200, 1_700_000_000_000)) },
            sections: vec![sections],
        },
        LogEntry::SessionEntries {
            records: vec![
                (progress.to_vec(), vec![1, 2, 3]),
                (Key::Session { id: "old" }.to_vec(), Vec::new()),
            ],
        },
    ]
}

fn golden(name: &str, written: &[u8]) -> Vec<u8> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
    if std::env::var_os("BLESS").is_some() && !path.exists() {
        std::fs::write(&path, written).unwrap();
    }
    std::fs::read(path).unwrap()
}

#[test]
fn the_log_of_version_1_is_written_and_read_as_ever() {
    let disk = SimDisk::default();
    let ignore = &mut |_: &[u8], _: Option<&[u8]>| ();
    let (mut store, _) = Store::open(disk.clone(), SimBase::new(&disk), LIMITS, IDENTITY, ignore).unwrap();
    let event = store.handle(StoreCommand::Append(entries()));
    assert!(matches!(event, StoreEvent::Appended { log: LogFill::Room, .. }));
    for name in disk.names() {
        let written = disk.bytes(&name).unwrap();
        assert!(golden(&format!("v1-copies-{name}"), &written) == written, "{name} is written as before");
    }
    // Earlier versions wrote neither a second manifest nor a header's copy among the entries.
    for version in ["v1", "v1-copies"] {
        let old = SimDisk::default();
        for name in disk.names() {
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/golden/{version}-{name}"));
            old.put(&name, &std::fs::read(path).unwrap());
        }
        assert_is_read(&old);
    }
}

fn assert_is_read(old: &SimDisk) {
    assert_eq!(old.names().len(), 2, "{:?}", old.names());
    let mut values = BTreeMap::new();
    let (_, recovered) = Store::open(old.clone(), SimBase::new(old), LIMITS, 43, &mut |key, value| {
        values.insert(key.to_vec(), value.map(<[u8]>::to_vec));
    })
    .unwrap();
    assert_eq!((recovered.epoch, recovered.view), (Epoch(7), 1));
    assert_eq!(recovered.time.proven, Some((1200, 1_700_000_000_000)));
    assert_eq!(values.len(), 4);
    assert_eq!(values[&Key::Session { id: "old" }.to_vec()], None);
}

/// Compares only what is read: another version of the LZ4 library may write other bytes.
#[test]
fn a_compressed_frame_is_read_as_ever() {
    let ids: Vec<String> = (0..200).map(|id| id.to_string()).collect();
    let mut builder = FrameBuilder::default();
    let mut expected = BTreeMap::new();
    for id in &ids {
        let key = Key::State { id, function_type: "shop/fridge", name: "sum", subkey: b"" };
        builder.put(&key, |out| out.extend(id.as_bytes()));
        expected.insert(key.to_vec(), Some(id.as_bytes().to_vec()));
    }
    let mut sections = Vec::new();
    builder.finish(&mut sections);
    let frame_bytes = sections.len();
    let frame = LogEntry::Frame {
        view: 1,
        epoch: Epoch(1),
        time: EpochTimestamp::default(),
        sections: vec![sections],
    };
    let disk = SimDisk::default();
    let old = SimDisk::default();
    let ignore = &mut |_: &[u8], _: Option<&[u8]>| ();
    let (mut store, _) = Store::open(disk.clone(), SimBase::new(&disk), LIMITS, IDENTITY, ignore).unwrap();
    store.handle(StoreCommand::Append(vec![frame]));
    for name in disk.names() {
        let bytes = golden(&format!("v1-compressed-{name}"), &disk.bytes(&name).unwrap());
        assert!(bytes.len() < 4_096 + frame_bytes, "{name} holds a compressed frame");
        old.put(&name, &bytes);
    }
    let mut values = BTreeMap::new();
    Store::open(old.clone(), SimBase::new(&old), LIMITS, 43, &mut |key, value| {
        values.insert(key.to_vec(), value.map(<[u8]>::to_vec));
    })
    .unwrap();
    assert_eq!(values, expected);
}

#[test]
fn a_snapshot_of_version_1_is_read_as_ever() {
    let bytes =
        std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/v1.snapshot")).unwrap();
    let mut input = &bytes[..];
    let incoming = IncomingSnapshot::open(&mut input).unwrap();
    assert_eq!((incoming.head.identity, incoming.position.entry), (0x08d5_97ac_0905_cd10, 2));
    let mut ids = Vec::new();
    let mut take = |_: &[u8], part: &BaseChunk| {
        let mut rest = &part.records[..];
        while let Some((key, _)) = take_record(&mut rest) {
            if let Some(Key::State { id, .. }) = Key::decode(key) {
                ids.push(id.to_owned());
            }
        }
        Ok(())
    };
    incoming.read(&mut take).unwrap();
    assert_eq!(ids, ["x", "y"]);
}
