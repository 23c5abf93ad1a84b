//! Checks that no packet leaves before its commit. The checker sees only the wire and the log.
//!
//! - PUBREC(p) requires a durable accepted entry with packet id p.
//! - PUBACK(p) requires that the epoch in which its PUBLISH arrived, or a later one, is durable or empty.
//! - PUBLISH with QoS 1 or 2 requires a durable outbox entry with its packet id.
//! - The store's *Appended* requires that the last write and the name of the last segment are durable.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::read_sections;
use fogfun_core::state::key::Key;
use fogfun_mqtt::codec::{Packet, read};
use fogfun_mqtt::config::{Protocol, Qos};
use fogfun_store::LogEntry;
use fogfun_worker::io::ConnectorIndex;

/// Tracks the durable entries that acknowledgements and records depend on, and collects violations.
#[derive(Debug, Default)]
pub struct DurabilityChecker {
    /// Durable accepted (`true`) and outbox entries by key: session and packet ids.
    packets: BTreeMap<Vec<u8>, (String, Vec<u16>, bool)>,
    /// Entries that the store has received and that are not committed yet.
    handed: Vec<LogEntry>,
    covered: Epoch,
    /// For each epoch: how many workers have sent their sections, and whether any section is non-empty.
    sections: BTreeMap<Epoch, (usize, bool)>,
    /// The epoch in which each QoS 1 PUBLISH first arrived, by packet id.
    received: BTreeMap<(ConnectorIndex, u16), Epoch>,
    violations: BTreeSet<String>,
}

impl DurabilityChecker {
    #[must_use]
    pub fn violations(&self) -> Vec<String> {
        self.violations.iter().cloned().collect()
    }

    /// Adds a violation that was seen elsewhere.
    pub(super) fn violation(&mut self, text: String) {
        self.violations.insert(text);
    }

    pub(super) fn started(&mut self, epoch: Epoch, recovered: BTreeMap<Vec<u8>, Option<Vec<u8>>>) {
        let violations = std::mem::take(&mut self.violations);
        *self = Self { covered: epoch, violations, ..Self::default() };
        for (key, value) in recovered {
            self.apply(&key, value.as_deref());
        }
    }

    pub(super) fn handed(&mut self, entries: Vec<LogEntry>) {
        self.handed.extend(entries);
    }

    /// Checks the store's report that all its entries are durable.
    pub(super) fn synced(&mut self, is_durable: bool) {
        if !is_durable {
            self.violations.insert("the store says `appended` before it has synced".to_owned());
        }
    }

    /// How many entries are not committed yet.
    pub(super) fn waiting(&self) -> usize {
        self.handed.len()
    }

    /// Marks this many of the waiting entries as committed.
    pub(super) fn cover(&mut self, entries: usize) {
        for entry in self.handed.drain(..entries.min(self.handed.len())).collect::<Vec<_>>() {
            let LogEntry::Frame { epoch, sections, .. } = entry else {
                continue;
            };
            for section in &sections {
                let applied = read_sections(section, |key, value| self.apply(key, value));
                assert!(applied.is_ok(), "a frame is none");
            }
            self.covered = epoch;
        }
    }

    pub(super) fn section(&mut self, epoch: Epoch, workers: usize, is_empty: bool) {
        let reported = self.sections.entry(epoch).or_default();
        *reported = (reported.0 + 1, reported.1 || !is_empty);
        if *reported == (workers, false) {
            self.covered = self.covered.max(epoch);
        }
    }

    /// Observes bytes from the broker that the board reads during epoch `working`.
    pub(super) fn received(&mut self, of: ConnectorIndex, working: Epoch, protocol: Protocol, bytes: &Bytes) {
        let mut stream = BytesMut::from(&bytes[..]);
        while let Ok(Some(packet)) = read(&mut stream, protocol, u32::MAX) {
            match packet {
                Packet::Publish(publish) if publish.qos == Qos::AtLeastOnce => {
                    let first = self.received.entry((of, publish.id)).or_insert(working);
                    if !publish.dup {
                        *first = working;
                    }
                }
                _ => {}
            }
        }
    }

    pub(super) fn transmitted(
        &mut self,
        of: ConnectorIndex,
        session: &str,
        protocol: Protocol,
        bytes: &Bytes,
    ) {
        let mut stream = BytesMut::from(&bytes[..]);
        while let Ok(Some(packet)) = read(&mut stream, protocol, u32::MAX) {
            let early = match packet {
                Packet::PubRec { id, reason } if reason < 0x80 && !self.holds(session, id, true) => "PUBREC",
                Packet::Publish(publish)
                    if publish.qos != Qos::AtMostOnce && !self.holds(session, publish.id, false) =>
                {
                    "PUBLISH"
                }
                Packet::PubAck { id, .. }
                    if self.received.remove(&(of, id)).is_some_and(|came| self.covered < came) =>
                {
                    "PUBACK"
                }
                _ => continue,
            };
            self.violations.insert(format!("{session}: a {early} leaves before the sync that covers it"));
        }
    }

    fn holds(&self, session: &str, id: u16, is_accepted: bool) -> bool {
        self.packets
            .values()
            .any(|(of, ids, accepted)| of == session && ids.contains(&id) && *accepted == is_accepted)
    }

    fn apply(&mut self, bytes: &[u8], value: Option<&[u8]>) {
        let entry = match (Key::decode(bytes), value) {
            (Some(Key::Accepted { id, .. }), Some(value)) => {
                packet_ids_of(value).map(|packet_ids| (id.to_owned(), packet_ids, true))
            }
            (Some(Key::Outbox { id, number, .. }), Some(_)) => {
                let packet_id = u16::try_from(1 + number % PACKET_IDS).unwrap_or_default();
                Some((id.to_owned(), vec![packet_id], false))
            }
            _ => None,
        };
        match entry {
            Some(entry) => self.packets.insert(bytes.to_vec(), entry),
            None => self.packets.remove(bytes),
        };
    }
}

/// Reads the packet ids of an accepted entry, a CBOR map. Field 0 is its own packet id. In a finished entry,
/// field 2 lists earlier records in six bytes each, which begin with the packet id.
fn packet_ids_of(value: &[u8]) -> Option<Vec<u16>> {
    let mut decoder = minicbor::Decoder::new(value);
    let fields = decoder.map().ok()?;
    (decoder.u8().ok()? == 0).then_some(())?;
    let mut ids = vec![decoder.u16().ok()?];
    if fields == Some(3) {
        decoder.skip().ok()?;
        decoder.skip().ok()?;
        decoder.skip().ok()?;
        let (earlier, _) = decoder.bytes().ok()?.as_chunks::<6>();
        ids.extend(earlier.iter().map(|record| u16::from_be_bytes([record[0], record[1]])));
    }
    Some(ids)
}

/// Packet ids that records use (docs/internals/protocols/mqtt-session.md).
const PACKET_IDS: u64 = 65_534;
