//! Tracks what the node has promised at each instant, and checks a data directory against it.
//!
//! The checker parses log entries as docs/internals/formats/storage.md describes them, without the store's
//! code. An entry is *owed* once its write and its segment's name are synced. The model is the keys and
//! values as of an entry. A start must recover the model of the last owed entry, or of a later entry that was
//! written.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::path::Path;
use std::sync::Arc;

use fogfun::state::base::BaseRead as _;
use fogfun::state::epoch::{Epoch, EpochTimestamp};
use fogfun::state::frame::{FrameBuilder, read_records, read_sections};
use fogfun::state::key::{Key, KeyKind};
use fogfun::state::value::decode_state;
use fogfun::store::{
    CompressionMode, LogEntry, RecoveredState, Store, StoreCommand, StoreEvent, StoreLimits,
};
use fogfun_disk::base::{LmdbBase, LmdbReader};
use fogfun_disk::files::FileDisk;

use super::disk::Disk;
use super::trace::Event;
use crate::support::node::WAIT_MAX;
use crate::support::segments::{
    ENTRY_HEADER_BYTES, KIND_BALLOT, KIND_COMPRESSED_FRAME, KIND_FRAME, SEGMENT_HEADER_BYTES,
};

/// Keys and values; deletes are absent.
type Values = BTreeMap<Vec<u8>, Arc<[u8]>>;

/// One entry of the log.
#[derive(Clone)]
struct Entry {
    /// The epoch of a frame; `None` for session entries.
    epoch: Option<u64>,
    records: Vec<(Vec<u8>, Option<Arc<[u8]>>)>,
}

/// The entries that the node owes, and the packets that it has sent.
#[derive(Default)]
pub struct Books {
    entries: BTreeMap<u64, Entry>,
    /// Entries in each file of the log that may not be synced yet.
    unsynced: BTreeMap<String, u64>,
    /// The last owed entry. `epoch` and `model` are the state as of this entry.
    owed: u64,
    epoch: u64,
    model: Values,
    /// The incomplete packet on each socket; `None` if the socket is not an MQTT connection.
    streams: BTreeMap<String, Option<Vec<u8>>>,
    /// The highest published count of each id.
    told: BTreeMap<String, u64>,
    acknowledged: u64,
}

impl Books {
    /// Applies an event, which `disk` must have applied already.
    ///
    /// # Errors
    /// Fails if a packet left before its entry was durable.
    pub fn note(&mut self, event: &Event, disk: &Disk) -> Result<(), String> {
        match event {
            Event::Write { path, offset, bytes } if path.starts_with("data/log/") => {
                self.read_entries(path, *offset, bytes)
            }
            Event::Rename { from, to } => {
                if let Some(last) = self.unsynced.remove(from) {
                    self.unsynced.insert(to.clone(), last);
                }
                Ok(())
            }
            Event::Sync(path) if path == "data/log" => self.settle(|name| disk.is_synced(name)),
            Event::Sync(path) => self.settle(|name| name == path && name.contains("/log-")),
            Event::Sent { socket, bytes } => self.sent(socket, bytes),
            _ => Ok(()),
        }
    }

    /// The numbers of published and acknowledged records, for the test's output.
    pub fn told(&self) -> (u64, u64) {
        (self.told.values().sum(), self.acknowledged)
    }

    /// The minimum count that each id must have.
    pub fn counts_told(&self) -> &BTreeMap<String, u64> {
        &self.told
    }

    fn read_entries(&mut self, path: &str, offset: usize, bytes: &[u8]) -> Result<(), String> {
        if path.contains("manifest") {
            return Ok(());
        }
        let mut at = if offset == 0 { SEGMENT_HEADER_BYTES } else { 0 };
        // What a recycled file held before carries another random number.
        let random = bytes.get(at + 8..at + 16).map(<[u8]>::to_vec).unwrap_or_default();
        while let Some(header) = bytes.get(at..at + ENTRY_HEADER_BYTES) {
            let number = |at: usize| u64::from_le_bytes(header[at..at + 8].try_into().unwrap());
            let length = usize::try_from(number(0) & 0xFFFF_FFFF).unwrap();
            let payload = bytes.get(at + ENTRY_HEADER_BYTES..at + ENTRY_HEADER_BYTES + length);
            let is_entry = header[8..16] == random && header[16..24] != [0; 8];
            let (true, Some(payload)) = (is_entry, payload) else { break };
            if header[32] != KIND_BALLOT {
                let entry =
                    Entry::read(header[32], payload).ok_or_else(|| format!("{path}: no entry at {at}"))?;
                self.entries.insert(number(16), entry);
                self.unsynced.insert(path.to_owned(), number(16));
            }
            at += (ENTRY_HEADER_BYTES + length).next_multiple_of(8);
        }
        Ok(())
    }

    fn settle(&mut self, is_settled: impl Fn(&str) -> bool) -> Result<(), String> {
        let settled = self
            .unsynced
            .iter()
            .filter(|(name, _)| name.contains("/log-") && is_settled(name))
            .map(|it| *it.1);
        let owed = settled.max().unwrap_or(0).max(self.owed);
        self.unsynced.retain(|name, _| !(name.contains("/log-") && is_settled(name)));
        while self.owed < owed {
            self.owed += 1;
            let entry = self.entries.get(&self.owed).ok_or_else(|| format!("no entry {}", self.owed))?;
            self.epoch = entry.epoch.unwrap_or(self.epoch);
            entry.apply(&mut self.model);
        }
        Ok(())
    }

    /// Checks the bytes sent on a socket: every packet must depend only on owed entries.
    fn sent(&mut self, socket: &str, bytes: &[u8]) -> Result<(), String> {
        const CONNECT: u8 = 0x10;
        const CONNACK: u8 = 0x20;
        let is_mqtt = matches!(bytes.first(), Some(&(CONNECT | CONNACK)));
        let stream = self.streams.entry(socket.to_owned()).or_insert_with(|| is_mqtt.then(Vec::new));
        // Connections that begin otherwise belong to the admin socket.
        let Some(stream) = stream else { return Ok(()) };
        stream.extend_from_slice(bytes);
        let mut packets = Vec::new();
        while let Some((body, length)) = packet(stream) {
            packets.push((stream[0], stream[body].to_vec()));
            stream.drain(..length);
        }
        packets.iter().try_for_each(|(first, body)| self.left(first >> 4, body))
    }

    fn left(&mut self, kind: u8, body: &[u8]) -> Result<(), String> {
        if kind == PUBREC {
            let packet_id = u16::from_be_bytes([body[0], body[1]]);
            if !self.model.iter().any(|(key, value)| is_accepted(key, value, packet_id)) {
                return Err(format!("PUBREC {packet_id} left, and no durable frame has accepted it"));
            }
            self.acknowledged += 1;
        } else if kind == PUBLISH {
            let (id, count) = record_in(body).ok_or("a PUBLISH that is none of ours")?;
            let counted = count_of(&self.model, &id);
            if counted < count {
                return Err(format!("{count} left for {id}, which has durably counted {counted}"));
            }
            let told = self.told.entry(id).or_default();
            *told = count.max(*told);
        }
        Ok(())
    }

    /// Starts a store on the directory and compares its content with what is owed. With `goes_on`, it then
    /// appends, folds everything and starts again.
    ///
    /// # Errors
    /// Describes the failed start or the difference.
    pub fn check(&self, data: &Path, goes_on: bool) -> Result<(), String> {
        let (mut opened, mut values) = Opened::start(data)?;
        self.compare(&opened.recovered, &values)?;
        if !goes_on {
            return Ok(());
        }
        let key = Key::State { id: "after", function_type: "after/cut", name: "it", subkey: b"" };
        let mut builder = FrameBuilder::default();
        builder.put(&key, |out| out.extend_from_slice(b"goes on"));
        let mut sections = Vec::new();
        builder.finish(&mut sections);
        values.insert(key.to_vec(), Arc::from(&b"goes on"[..]));
        opened.append(sections)?;
        opened.fold()?;
        drop(opened);
        let (again, found) = Opened::start(data)?;
        match again.recovered.degraded.is_some() || found != values {
            true => Err(format!("after an epoch and a fold more: {:?}", again.recovered)),
            false => Ok(()),
        }
    }

    fn compare(&self, recovered: &RecoveredState, values: &Values) -> Result<(), String> {
        if let Some(degraded) = &recovered.degraded {
            return Err(format!("degraded: {degraded:?}"));
        }
        if recovered.damaged_entries != 0 {
            return Err(format!("{} damaged entries", recovered.damaged_entries));
        }
        let mut model = self.model.clone();
        let mut epoch = self.epoch;
        let mut entry = self.owed;
        loop {
            if epoch == recovered.epoch.0 && model == *values {
                return Ok(());
            }
            entry += 1;
            let Some(next) = self.entries.get(&entry) else { break };
            epoch = next.epoch.unwrap_or(epoch);
            next.apply(&mut model);
        }
        let found = recovered.epoch;
        let Self { epoch, owed, .. } = self;
        let differing = values.iter().filter(|(key, value)| self.model.get(*key) != Some(value)).count();
        Err(format!(
            "started at epoch {found} with {} values, {differing} of them not those of epoch {epoch}, entry {owed}, \
             which is owed; nor is it a later one",
            values.len()
        ))
    }
}

impl Entry {
    fn read(kind: u8, payload: &[u8]) -> Option<Self> {
        if kind == KIND_COMPRESSED_FRAME {
            return Self::read(KIND_FRAME, &lz4_flex::block::decompress_size_prepended(payload).ok()?);
        }
        let mut records = Vec::new();
        let mut take = |key: &[u8], value: Option<&[u8]>| records.push((key.to_vec(), value.map(Arc::from)));
        let epoch = if kind == KIND_FRAME {
            type Head = (u64, u64, u64, Option<(u64, u64)>);
            let ((_, epoch, ..), sections) = postcard::take_from_bytes::<Head>(payload).ok()?;
            read_sections(sections, take).ok()?;
            Some(epoch)
        } else {
            let taken = read_records(payload, |key, value| {
                take(key, value);
                Ok(())
            });
            taken.ok()?;
            None
        };
        Some(Self { epoch, records })
    }

    fn apply(&self, values: &mut Values) {
        for (key, value) in &self.records {
            match value {
                Some(value) => values.insert(key.clone(), Arc::clone(value)),
                None => values.remove(key),
            };
        }
    }
}

/// A store on a data directory, as a node opens it.
struct Opened {
    store: Store<FileDisk, LmdbBase>,
    recovered: RecoveredState,
}

impl Opened {
    /// Opens the store, and also returns the keys and values of base and log combined.
    fn start(data: &Path) -> Result<(Self, Values), String> {
        // A child that another test is just starting holds a copy of the previous lock until its `exec`.
        let disk = FileDisk::open_waiting(&data.join("log"), WAIT_MAX).map_err(|error| error.to_string())?;
        let opened = LmdbBase::open(&data.join("base"), MAP_BYTES);
        let (base, reader) = opened.map_err(|error| error.to_string())?;
        let mut replayed = Vec::new();
        let mut replay = |key: &[u8], value: Option<&[u8]>| {
            replayed.push((key.to_vec(), value.map(Arc::<[u8]>::from)));
        };
        let opened = Store::open(disk, base, LIMITS, 7, &mut replay);
        let (store, recovered) = opened.map_err(|error| error.to_string())?;
        let mut values = values_of(&reader)?;
        Entry { epoch: None, records: replayed }.apply(&mut values);
        Ok((Self { store, recovered }, values))
    }

    fn append(&mut self, sections: Vec<u8>) -> Result<(), String> {
        let RecoveredState { view, epoch, time, .. } = self.recovered;
        let time = EpochTimestamp { runtime_ms: time.runtime_ms, proven: time.proven };
        let frame =
            LogEntry::Frame { view: view.max(1), epoch: Epoch(epoch.0 + 1), time, sections: vec![sections] };
        match self.store.handle(StoreCommand::Append(vec![frame])) {
            StoreEvent::Appended { .. } => Ok(()),
            event => Err(format!("{event:?}")),
        }
    }

    fn fold(&mut self) -> Result<(), String> {
        loop {
            match self.store.handle(StoreCommand::Fold) {
                StoreEvent::Folded { complete: true, .. } => return Ok(()),
                StoreEvent::Folded { .. } => {}
                event => return Err(format!("{event:?}")),
            }
        }
    }
}

fn values_of(reader: &LmdbReader) -> Result<Values, String> {
    let mut values = Values::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        values.insert(key.to_vec(), Arc::from(value));
        ControlFlow::Continue(())
    };
    reader.seek(&[], &mut visit).map_err(|error| error.to_string())?;
    Ok(values)
}

/// Where the body of the first packet lies, and where the packet ends; `None` if more must come.
fn packet(bytes: &[u8]) -> Option<(Range<usize>, usize)> {
    let mut length = 0;
    let mut shift = 0;
    let mut at = 1;
    loop {
        let byte = *bytes.get(at)?;
        length |= usize::from(byte & 0x7F) << shift;
        shift += 7;
        at += 1;
        if byte & 0x80 == 0 {
            break;
        }
    }
    (at + length <= bytes.len()).then_some((at..at + length, at + length))
}

/// Parses id and count from the body of a QoS 2 PUBLISH, which sends `<count> <text>` to `out/<id>`.
fn record_in(body: &[u8]) -> Option<(String, u64)> {
    let (length, rest) = body.split_first_chunk::<2>()?;
    let (topic, rest) = rest.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
    let id = std::str::from_utf8(topic).ok()?.strip_prefix("out/")?;
    let (_packet_id, rest) = rest.split_first_chunk::<2>()?;
    let (&properties, rest) = rest.split_first()?;
    assert!(properties < 0x80, "our records have few properties");
    let text = std::str::from_utf8(rest.get(usize::from(properties)..)?).ok()?;
    Some((id.to_owned(), text.split(' ').next()?.parse().ok()?))
}

/// How often an id has counted, by the state of its function.
fn count_of(values: &Values, id: &str) -> u64 {
    let key = Key::State { id, function_type: "counting/count", name: "count", subkey: b"" }.to_vec();
    let count = || {
        let state = decode_state(values.get(&key)?)?;
        // A StateFun long: a tag, then eight bytes little-endian.
        Some(u64::from_le_bytes(state.value.get(1..9)?.try_into().ok()?))
    };
    count().unwrap_or(0)
}

/// Whether this is the entry of a session or of the listener for an unfinished PUBLISH with this packet id.
fn is_accepted(key: &[u8], value: &[u8], packet_id: u16) -> bool {
    if key.get(2) == Some(&(KeyKind::Held as u8)) {
        return key.ends_with(&packet_id.to_be_bytes());
    }
    let field = || {
        let mut decoder = minicbor::Decoder::new(value);
        decoder.map().ok()?;
        (decoder.u8().ok()? == 0).then(|| decoder.u16().ok())?
    };
    matches!(Key::decode(key), Some(Key::Accepted { .. })) && field() == Some(packet_id)
}

/// The limits of the recorded node's board file.
const LIMITS: StoreLimits = StoreLimits {
    segment_bytes: 1_048_576,
    log_bytes_max: 4_194_304,
    fold_keys: 100,
    compression: CompressionMode::None,
};
const MAP_BYTES: usize = 64 * 1024 * 1024;

const PUBLISH: u8 = 3;
const PUBREC: u8 = 5;
