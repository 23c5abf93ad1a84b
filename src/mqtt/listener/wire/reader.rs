//! Turns the bytes of a connection into the packets that follow its CONNECT.
//!
//! Invariants:
//! - No announced length is allocated: only bytes that have arrived take memory.
//! - Topic aliases are resolved here, since a client may redefine one while its record waits.

use std::collections::BTreeMap;

use embassy_time::Instant;
use smol_str::SmolStr;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::codec::cursor::{
    DisconnectReason, FixedHeader, PacketCursor, ProtocolVersion, TRUNCATED, code, is_name, refuse,
};
use crate::codec::fields::{kind, property};
use crate::codec::reader::{FORBIDDEN_PUBLISH_FLAGS, FilterFields, PublishStart, read_filters};
use crate::config::Qos;
use crate::listener::filter_tree::SubscriptionOptions;
use crate::listener::records::publish_order::{PublishArrivalOrder, RecordPosition};
use crate::listener::records::record::{Record, RecordFields, expiry_ms};
use crate::listener::records::topic_hash::TopicHash;

#[derive(Debug)]
pub(crate) struct PacketReader {
    version: ProtocolVersion,
    /// The hash of the client id.
    origin: u64,
    pub(crate) is_of_site: bool,
    packet_bytes_max: usize,
    bytes: Vec<u8>,
    /// How many of `bytes` are consumed.
    consumed: usize,
    /// A PUBLISH that is too large, and how many of its bytes are still to be skipped.
    skipping: Option<Box<(usize, Publish)>>,
    aliases: BTreeMap<u32, String>,
    alias_bytes: usize,
}

#[derive(Debug)]
pub(crate) enum ClientPacket {
    Publish(Publish),
    /// PUBACK, PUBREC, PUBREL or PUBCOMP.
    Ack {
        kind: u8,
        id: u16,
        reason: u8,
    },
    Subscribe {
        id: u16,
        filters: Vec<(SmolStr, SubscriptionOptions)>,
    },
    Unsubscribe {
        id: u16,
        filters: Vec<(SmolStr, SubscriptionOptions)>,
    },
    Ping,
    Disconnect {
        reason: u8,
        expiry_s: Option<u32>,
    },
}

#[derive(Debug)]
pub(crate) struct Publish {
    pub(crate) record: Record,
    pub(crate) qos: Qos,
    pub(crate) id: u16,
    pub(crate) is_dup: bool,
    pub(crate) is_retained: bool,
    /// Whether the subscribers have the record already, so that it only waits for the ingresses.
    pub(crate) is_relayed: bool,
    /// The record's position in the arrival order of all connections. It is set only if the record has had to
    /// wait.
    pub(crate) place: Option<Box<RecordPosition>>,
    pub(crate) topic: TopicHash,
    /// The hash of topic and payload; 0 with QoS 0.
    pub(crate) hash: u64,
}

impl Publish {
    /// Whether the record must wait for an earlier record of its topic that waits in some connection.
    pub(crate) fn is_delayed_by(&self, held: &PublishArrivalOrder) -> bool {
        !self.is_relayed && held.delay(self.topic, self.qos, self.place.as_deref())
    }
}

impl PacketReader {
    /// Creates the reader of a connection. `bytes` are those that have already arrived after the CONNECT.
    pub(crate) fn new(
        version: ProtocolVersion,
        origin: u64,
        packet_bytes_max: usize,
        bytes: Vec<u8>,
    ) -> Self {
        Self {
            version,
            origin,
            is_of_site: false,
            packet_bytes_max,
            bytes,
            consumed: 0,
            skipping: None,
            aliases: BTreeMap::default(),
            alias_bytes: 0,
        }
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        // Grow by an eighth instead of doubling, because the spare capacity is not counted in the listener's
        // memory.
        if self.bytes.len() + bytes.len() > self.bytes.capacity() {
            self.bytes.reserve_exact(bytes.len() + self.bytes.len() / 8);
        }
        self.bytes.extend_from_slice(bytes);
    }

    /// The first byte of the next packet.
    pub(crate) fn peek(&self) -> Option<u8> {
        if self.skipping.is_none() { self.bytes.get(self.consumed).copied() } else { None }
    }

    pub(crate) fn unread_bytes(&self) -> usize {
        self.bytes.len() - self.consumed
    }

    pub(crate) fn alias_bytes(&self) -> usize {
        self.alias_bytes
    }

    /// Frees the consumed bytes. An idle connection has no buffer.
    pub(crate) fn compact(&mut self) {
        if self.consumed > 0 {
            self.bytes = self.bytes[std::mem::take(&mut self.consumed)..].to_vec();
        }
    }

    /// Returns the next packet, or `None` if it is incomplete.
    pub(crate) fn next(&mut self, now: Instant) -> Result<Option<ClientPacket>, DisconnectReason> {
        if let Some((left, _)) = self.skipping.as_deref_mut() {
            let skipped = (*left).min(self.bytes.len() - self.consumed);
            *left -= skipped;
            self.consumed += skipped;
            return Ok(self.skipping.take_if(|it| it.0 == 0).map(|it| ClientPacket::Publish(it.1)));
        }
        let bytes = std::mem::take(&mut self.bytes);
        let packet = self.read(now, &bytes[self.consumed..]);
        self.bytes = bytes;
        if self.skipping.is_some() { self.next(now) } else { packet }
    }

    fn read(&mut self, now: Instant, bytes: &[u8]) -> Result<Option<ClientPacket>, DisconnectReason> {
        let Some(FixedHeader { first, start, end }) = FixedHeader::read(bytes, self.version)? else {
            return Ok(None);
        };
        let is_publish = first & 0xF0 == kind::PUBLISH;
        if end > self.packet_bytes_max {
            if self.version == ProtocolVersion::V5 || !is_publish {
                return refuse(code::TOO_LARGE, "a packet that exceeds `packetBytesMax`");
            }
            // Before MQTT 5 a client cannot be told the size limit, and would resend the packet after every
            // disconnect. So skip the payload instead of closing the connection.
            match self.publish(now, first, PacketCursor(&bytes[start..]), u32::try_from(end).ok()) {
                Err(TRUNCATED) => {}
                publish => self.skipping = Some(Box::new((end, publish?))),
            }
            return Ok(None);
        }
        let Some(body) = bytes.get(start..end).map(PacketCursor) else { return Ok(None) };
        self.consumed += end;
        let packet = if is_publish {
            self.publish(now, first, body, None).map(ClientPacket::Publish)
        } else {
            self.control(first, body)
        };
        packet.map(Some)
    }

    fn publish(
        &mut self,
        now: Instant,
        first: u8,
        mut body: PacketCursor<'_>,
        skipped_bytes: Option<u32>,
    ) -> Result<Publish, DisconnectReason> {
        use property::*;
        if first & DUP_AND_QOS == DUP_WITH_QOS_0 {
            return Err(FORBIDDEN_PUBLISH_FLAGS);
        }
        let PublishStart { is_dup, qos, retain, topic, id } =
            PublishStart::read(first, &mut body, PacketCursor::text)?;

        let mut alias = None;
        let mut expires_at_ms = None;
        let mut has_identifier = false;
        let mut properties = Vec::new();
        let allowed = [
            ALIAS,
            MESSAGE_EXPIRY,
            SUBSCRIPTION_ID,
            PAYLOAD_FORMAT,
            CONTENT_TYPE,
            RESPONSE_TOPIC,
            CORRELATION_DATA,
        ];
        body.properties(self.version, &allowed, &mut |one| match one.id {
            ALIAS => alias = Some(one.number),
            MESSAGE_EXPIRY => expires_at_ms = Some(expiry_ms(now, one.number)),
            SUBSCRIPTION_ID => has_identifier = true,
            _ => properties.extend_from_slice(one.encoded),
        })?;

        let origin = Some(self.origin);
        let is_of_site = self.is_of_site.then_some(true);
        let topic = alias.map_or(Ok(topic), |alias| self.resolve(alias, topic))?;
        if has_identifier {
            return refuse(code::PROTOCOL_ERROR, "a PUBLISH with a subscription identifier");
        } else if !is_name(topic) {
            return refuse(code::PROTOCOL_ERROR, "a PUBLISH whose topic is empty or has a wildcard");
        }

        let payload = if skipped_bytes.is_some() { &[] } else { body.0 };
        let properties = &properties[..];
        let fields = RecordFields {
            topic,
            payload,
            qos: qos as u8,
            retain,
            properties,
            origin,
            expires_at_ms,
            skipped_bytes,
            is_of_site,
            ..RecordFields::default()
        };

        let topic = TopicHash::new(topic);
        let hash = if qos == Qos::AtMostOnce { 0 } else { xxh3_64_with_seed(payload, topic.0) };
        let record = Record::new(&fields);
        Ok(Publish {
            record,
            qos,
            id,
            is_dup,
            is_retained: retain,
            is_relayed: false,
            place: None,
            topic,
            hash,
        })
    }

    fn resolve(&mut self, alias: u32, topic: &str) -> Result<&str, DisconnectReason> {
        if !(1..=ALIASES_MAX.into()).contains(&alias) {
            return refuse(code::ALIAS_INVALID, "a topic alias outside of 1 to 16");
        }
        if !topic.is_empty() {
            let before = self.aliases.insert(alias, topic.to_owned());
            self.alias_bytes = self.alias_bytes + topic.len() - before.map_or(0, |before| before.len());
        }
        if self.alias_bytes > ALIAS_BYTES_MAX {
            return refuse(code::QUOTA_EXCEEDED, "topic aliases for more than 4 KiB of topics");
        }
        let unknown =
            DisconnectReason { code: code::PROTOCOL_ERROR, text: "a topic alias that it has not defined" };
        self.aliases.get(&alias).map(String::as_str).ok_or(unknown)
    }

    fn control(&self, mut first: u8, mut body: PacketCursor<'_>) -> Result<ClientPacket, DisconnectReason> {
        use property::*;
        let version = self.version;
        // Ignore the DUP bit, which MQTT 3.1 sets on any repeated packet, not only on PUBLISH.
        if version == ProtocolVersion::V31 {
            first &= !8;
        }

        let mut expiry_s = None;
        let mut tail = |body: &mut PacketCursor<'_>, allowed: &[u8]| {
            let reason = if version == ProtocolVersion::V5 {
                body.byte().unwrap_or(code::SUCCESS)
            } else {
                code::SUCCESS
            };
            if !is_reason_of(first, reason) {
                return refuse(code::PROTOCOL_ERROR, "a reason code that is not allowed in its packet type");
            } else if !body.0.is_empty() {
                body.properties(version, allowed, &mut |one| {
                    expiry_s = expiry_s.or((one.id == SESSION_EXPIRY).then_some(one.number));
                })?;
            }
            Ok(reason)
        };

        let packet = match first {
            kind::PUBACK | kind::PUBREC | kind::PUBREL | kind::PUBCOMP => ClientPacket::Ack {
                kind: first,
                id: body.packet_id()?,
                reason: tail(&mut body, &[REASON_STRING])?,
            },
            kind::SUBSCRIBE => {
                ClientPacket::Subscribe { id: body.packet_id()?, filters: self.filters(first, &mut body)? }
            }
            kind::UNSUBSCRIBE => {
                ClientPacket::Unsubscribe { id: body.packet_id()?, filters: self.filters(first, &mut body)? }
            }
            kind::PINGREQ => ClientPacket::Ping,
            kind::DISCONNECT => {
                let reason = tail(&mut body, &[SESSION_EXPIRY, REASON_STRING, SERVER_REFERENCE])?;
                ClientPacket::Disconnect { reason, expiry_s }
            }
            kind::CONNECT | kind::CONNACK | kind::SUBACK | kind::UNSUBACK | kind::PINGRESP | AUTH => {
                return refuse(code::PROTOCOL_ERROR, "a packet type that it must not send");
            }
            _ => return refuse(code::MALFORMED, "a packet with forbidden flags"),
        };
        body.end().map(|()| packet)
    }

    /// Reads the rest of a SUBSCRIBE, or of an UNSUBSCRIBE, which has no options.
    fn filters(
        &self,
        first: u8,
        body: &mut PacketCursor<'_>,
    ) -> Result<Vec<(SmolStr, SubscriptionOptions)>, DisconnectReason> {
        let mut filters = Vec::new();
        read_filters(first, body, self.version, &mut |FilterFields { filter, bits, identifier }| {
            if filters.len() >= FILTERS_MAX {
                return refuse(code::TOO_LARGE, "more than 8,192 filters in one packet");
            }
            filters.push((filter.into(), SubscriptionOptions { bits, identifier }));
            Ok(())
        })?;
        Ok(filters)
    }
}

/// Whether MQTT 5 defines the reason code for this acknowledgement or DISCONNECT.
fn is_reason_of(first: u8, reason: u8) -> bool {
    match first {
        kind::PUBACK | kind::PUBREC => {
            matches!(reason, 0 | 0x10 | 0x80 | 0x83 | 0x87 | 0x90 | 0x91 | 0x97 | 0x99)
        }
        kind::PUBREL | kind::PUBCOMP => matches!(reason, 0 | code::ID_NOT_FOUND),
        _ => matches!(reason, 0 | 4 | 0x80..=0x83 | 0x87 | 0x89 | 0x8B..=0x90 | 0x93..=0xA2),
    }
}

const AUTH: u8 = 0xF0;
/// The bits for DUP and QoS in the first byte of a PUBLISH.
const DUP_AND_QOS: u8 = 0b1110;
const DUP_WITH_QOS_0: u8 = 0b1000;
/// The most topic aliases that one connection may define. That is more than the 10 of Mosquitto.
pub(super) const ALIASES_MAX: u8 = 16;
/// The most bytes that the aliased topics of one connection may total (chosen: 256 for each).
const ALIAS_BYTES_MAX: usize = 4 * 1024;
/// The most filters in one SUBSCRIBE or UNSUBSCRIBE. They take 256 KiB when decoded. Home Assistant sends a
/// few hundred.
const FILTERS_MAX: usize = 8_192;
