//! Encodes and decodes MQTT packets: one [`Packet`] type for MQTT 5 and 3.1.1, client and server.
//!
//! This module handles the packets that every record needs. It parses PUBLISH in place, and accepts any
//! reason code in an acknowledgement, because an unknown code must not end a session. `reader` parses
//! CONNECT, SUBSCRIBE, UNSUBSCRIBE and PUBLISH, also for the listener. rumqttc writes the first three, and
//! reads and writes CONNACK.
//!
//! Invariants:
//! - A packet is split off the stream before it is parsed, so a parse error means "malformed", never
//!   "incomplete".
//! - A packet above the maximum size is an error as soon as its length is read, before its body arrives.

use bytes::{Buf, BufMut, BytesMut};

use super::config::{Protocol, Qos};

pub(crate) mod cursor;
pub(crate) mod fields;
mod publish;
pub(crate) mod reader;
mod translate;

use cursor::{DisconnectReason, PacketCursor, ProtocolVersion};
use fields::{OverlongNumber, kind, put_variable, read_variable};
use publish::read_publish;
pub use publish::{
    MESSAGE_ID_PROPERTY, Publish, PublishHead, PublishRef, message_id_of, publish_bytes, read_publish_head,
    write_publish,
};
use reader::{ConnectFields, read_filters};

/// An MQTT packet, with only the fields that a session or the simulator's broker uses.
#[derive(Debug, Clone, PartialEq)]
pub enum Packet {
    Connect(Connect),
    ConnAck(ConnAck),
    Publish(Publish),
    PubAck { id: u16, reason: u8 },
    PubRec { id: u16, reason: u8 },
    PubRel { id: u16, reason: u8 },
    PubComp { id: u16, reason: u8 },
    Subscribe { id: u16, filters: Vec<Filter> },
    // A SUBSCRIBE of MQTT 5 whose records will carry the subscription identifier.
    SubscribeIdentified { id: u16, filters: Vec<Filter>, identifier: u32 },
    SubAck { id: u16, reasons: Vec<u8> },
    Unsubscribe { id: u16, filters: Vec<String> },
    UnsubAck { id: u16, reasons: Vec<u8> },
    PingReq,
    PingResp,
    Disconnect { reason: u8 },
}

impl Packet {
    /// The packet type, for log lines. The packet's content may be long or secret.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Connect(_) => "CONNECT",
            Self::ConnAck(_) => "CONNACK",
            Self::Publish(_) => "PUBLISH",
            Self::PubAck { .. } => "PUBACK",
            Self::PubRec { .. } => "PUBREC",
            Self::PubRel { .. } => "PUBREL",
            Self::PubComp { .. } => "PUBCOMP",
            Self::Subscribe { .. } | Self::SubscribeIdentified { .. } => "SUBSCRIBE",
            Self::SubAck { .. } => "SUBACK",
            Self::Unsubscribe { .. } => "UNSUBSCRIBE",
            Self::UnsubAck { .. } => "UNSUBACK",
            Self::PingReq => "PINGREQ",
            Self::PingResp => "PINGRESP",
            Self::Disconnect { .. } => "DISCONNECT",
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub struct Connect {
    pub protocol: Protocol,
    pub client_id: String,
    pub clean_start: bool,
    pub keep_alive_seconds: u16,
    pub session_expiry_seconds: u32,
    /// How many unacknowledged QoS 1 and 2 records the client accepts. It is 65,535 if an MQTT 5 packet omits
    /// it.
    pub receive_maximum: u16,
    pub packet_bytes_max: Option<u32>,
    pub topic_alias_maximum: u16,
    /// User name and password.
    pub login: Option<(String, String)>,
    /// A random text that changes with each start of a site. A hub uses it to detect two boards that act as
    /// one site.
    pub run_id: Option<String>,
}

/// The message that a broker publishes if the client leaves without DISCONNECT. It is retained, with QoS 0.
#[derive(Debug, Clone, Copy)]
pub struct Will<'a> {
    pub topic: &'a str,
    pub payload: &'a [u8],
}

/// The broker's answer to CONNECT. Fields that MQTT 3.1.1 lacks have their MQTT 5 default.
#[derive(Debug, Clone, PartialEq)]
pub struct ConnAck {
    pub session_present: bool,
    /// 0 is success; the other codes differ between the versions of the protocol.
    pub reason: u8,
    pub receive_maximum: Option<u16>,
    pub qos_max: Qos,
    pub retain_available: bool,
    /// False under MQTT 3.1.1.
    pub subscription_ids_available: bool,
    pub packet_bytes_max: Option<u32>,
    pub session_expiry_seconds: Option<u32>,
    pub keep_alive_seconds: Option<u16>,
    /// Whether the server is a hub that accepts this client's reports, on [`REPORT_TOPIC`].
    pub wants_reports: bool,
    /// Whether the server is a hub whose module.yaml declares this session. Such a hub distinguishes records
    /// with the same packet id by their message ids.
    pub is_declared: bool,
}

/// The topic on which a site reports to its hub.
pub const REPORT_TOPIC: &str = "$fogfun/report";
/// The user property of a CONNACK that asks for reports. Its value is their topic.
pub(crate) const REPORT_PROPERTY: &str = "report";
/// The name and the value of the user property by which a CONNACK says that its session is declared.
pub(crate) const DECLARED_PROPERTY: [&str; 2] = ["session", "declared"];
/// The user property of a CONNECT that has a site's [run id](Connect::run_id).
pub(crate) const RUN_ID_PROPERTY: &str = "fogfun-run-id";

/// One subscription in a SUBSCRIBE.
#[derive(Debug, Clone, PartialEq)]
pub struct Filter {
    pub filter: String,
    pub qos: Qos,
    pub retain_handling: RetainHandling,
}

/// When a server sends retained records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RetainHandling {
    /// At every SUBSCRIBE. This is the only behaviour in MQTT 3.1.1.
    Always,
    WhenNew,
    Never,
}

/// The peer sent bytes that cannot be decoded. The connection must be closed.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum CodecError {
    #[error("a packet of {bytes} bytes exceeds the limit of {bytes_max}")]
    TooLarge { bytes: usize, bytes_max: u32 },
    #[error("malformed packet: {0}")]
    Malformed(String),
}

impl From<DisconnectReason> for CodecError {
    fn from(refusal: DisconnectReason) -> Self {
        malformed(refusal.text)
    }
}

/// Removes the next packet from `stream`, or returns `None` if it is incomplete. After an error the stream is
/// unusable.
pub fn read(stream: &mut BytesMut, protocol: Protocol, bytes_max: u32) -> Result<Option<Packet>, CodecError> {
    let (Some(&kind), Some((start, remaining))) = (stream.first(), fixed_header(stream)?) else {
        return Ok(None);
    };
    let length = start + remaining;
    if usize::try_from(bytes_max).is_ok_and(|bytes_max| length > bytes_max) {
        return Err(CodecError::TooLarge { bytes: length, bytes_max });
    }
    if stream.len() < length {
        return Ok(None);
    }

    let frame = stream.split_to(length);
    let body = |frame: BytesMut| {
        let mut bytes = frame.freeze();
        bytes.advance(start);
        bytes
    };
    let packet = match kind >> 4 {
        1 => connect(&frame, start, protocol)?,
        3 => Packet::Publish(read_publish(kind, body(frame), protocol)?),
        4 => acknowledgement(&body(frame), |id, reason| Packet::PubAck { id, reason })?,
        5 => acknowledgement(&body(frame), |id, reason| Packet::PubRec { id, reason })?,
        6 => acknowledgement(&body(frame), |id, reason| Packet::PubRel { id, reason })?,
        7 => acknowledgement(&body(frame), |id, reason| Packet::PubComp { id, reason })?,
        8 => subscribe(PacketCursor(&body(frame)), protocol)?,
        9 => reasons(&body(frame), protocol, |id, reasons| Packet::SubAck { id, reasons })?,
        10 => unsubscribe(PacketCursor(&body(frame)), protocol)?,
        11 => reasons(&body(frame), protocol, |id, reasons| Packet::UnsubAck { id, reasons })?,
        12 => Packet::PingReq,
        13 => Packet::PingResp,
        14 => Packet::Disconnect { reason: body(frame).first().copied().unwrap_or(0) },
        _ => translate::read(frame, start, protocol)?,
    };
    Ok(Some(packet))
}

/// Returns the offset and length of the body of the first packet in `stream`.
pub fn fixed_header(stream: &[u8]) -> Result<Option<(usize, usize)>, CodecError> {
    let length = variable_length(stream.get(1..).unwrap_or_default())?;
    Ok(length.map(|(bytes, remaining)| (1 + bytes, remaining)))
}

/// Decodes a Variable Byte Integer into (encoded size, value). Returns `None` if it is incomplete.
fn variable_length(bytes: &[u8]) -> Result<Option<(usize, usize)>, CodecError> {
    let read =
        read_variable(bytes).map_err(|OverlongNumber| malformed("a length field of more than four bytes"))?;
    Ok(read.map(|(size, length)| (size, length as usize)))
}

fn malformed(cause: impl ToString) -> CodecError {
    CodecError::Malformed(cause.to_string())
}

fn acknowledgement(body: &[u8], packet: impl FnOnce(u16, u8) -> Packet) -> Result<Packet, CodecError> {
    match body {
        [high, low, rest @ ..] => {
            Ok(packet(u16::from_be_bytes([*high, *low]), rest.first().copied().unwrap_or(0)))
        }
        _ => Err(malformed("an acknowledgement without packet id")),
    }
}

fn reasons(
    body: &[u8],
    protocol: Protocol,
    packet: impl FnOnce(u16, Vec<u8>) -> Packet,
) -> Result<Packet, CodecError> {
    let mut body = PacketCursor(body);
    let id = body.u16()?;
    if protocol == Protocol::V5 {
        body.unchecked_properties()?;
    }
    Ok(packet(id, body.0.to_vec()))
}

fn connect(frame: &[u8], start: usize, protocol: Protocol) -> Result<Packet, CodecError> {
    let mut version = version_of(protocol);
    let fields = ConnectFields::read(frame, start, &mut version)?;
    if version != version_of(protocol) {
        return Err(malformed("a CONNECT for another MQTT version"));
    }
    let ConnectFields { properties, user, .. } = fields;
    let password = str::from_utf8(fields.password).map_err(malformed)?;
    let has_login = !user.is_empty() || !password.is_empty();
    let default_maximum = if protocol == Protocol::V5 { u16::MAX } else { RECEIVE_MAXIMUM_V311 };
    Ok(Packet::Connect(Connect {
        protocol,
        client_id: fields.client_id.to_owned(),
        clean_start: fields.is_clean_start,
        keep_alive_seconds: fields.keep_alive_s,
        session_expiry_seconds: properties.expiry_s,
        receive_maximum: properties.receive_maximum.unwrap_or(default_maximum),
        packet_bytes_max: properties.packet_bytes_max,
        topic_alias_maximum: properties.alias_maximum,
        login: has_login.then(|| (user.to_owned(), password.to_owned())),
        run_id: properties.run_id.map(str::to_owned),
    }))
}

fn subscribe(mut body: PacketCursor<'_>, protocol: Protocol) -> Result<Packet, CodecError> {
    let id = body.packet_id()?;
    let mut filters = Vec::new();
    let mut identifier = 0;
    read_filters(kind::SUBSCRIBE, &mut body, version_of(protocol), &mut |fields| {
        identifier = fields.identifier;
        let qos = Qos::from_number(fields.bits & 3).unwrap_or(Qos::ExactlyOnce);
        let retain_handling = match fields.bits >> 4 {
            0 => RetainHandling::Always,
            1 => RetainHandling::WhenNew,
            _ => RetainHandling::Never,
        };
        filters.push(Filter { filter: fields.filter.to_owned(), qos, retain_handling });
        Ok(())
    })?;
    match identifier {
        0 => Ok(Packet::Subscribe { id, filters }),
        _ => Ok(Packet::SubscribeIdentified { id, filters, identifier }),
    }
}

fn unsubscribe(mut body: PacketCursor<'_>, protocol: Protocol) -> Result<Packet, CodecError> {
    let id = body.packet_id()?;
    let mut filters = Vec::new();
    read_filters(kind::UNSUBSCRIBE, &mut body, version_of(protocol), &mut |fields| {
        filters.push(fields.filter.to_owned());
        Ok(())
    })?;
    Ok(Packet::Unsubscribe { id, filters })
}

fn version_of(protocol: Protocol) -> ProtocolVersion {
    match protocol {
        Protocol::V5 => ProtocolVersion::V5,
        Protocol::V311 => ProtocolVersion::V311,
    }
}

/// How many unacknowledged records are sent under MQTT 3.1.1, which announces no limit. Mosquitto
/// acknowledges and drops any beyond 20.
pub const RECEIVE_MAXIMUM_V311: u16 = 20;

/// Appends a packet to `out`. Appends nothing if rumqttc cannot encode it, which happens only for a string
/// above 65,535 bytes. Such strings are rejected on input.
pub fn write(packet: &Packet, protocol: Protocol, out: &mut BytesMut) {
    match packet {
        Packet::Publish(publish) => write_publish(&publish.borrowed(), protocol, out),
        Packet::PubAck { id, reason } => write_acknowledgement(kind::PUBACK, *id, *reason, protocol, out),
        Packet::PubRec { id, reason } => write_acknowledgement(kind::PUBREC, *id, *reason, protocol, out),
        Packet::PubRel { id, reason } => write_acknowledgement(kind::PUBREL, *id, *reason, protocol, out),
        Packet::PubComp { id, reason } => write_acknowledgement(kind::PUBCOMP, *id, *reason, protocol, out),
        Packet::SubAck { id, reasons } => write_reasons(kind::SUBACK, *id, reasons, protocol, out),
        Packet::UnsubAck { id, reasons } => match protocol {
            Protocol::V5 => write_reasons(kind::UNSUBACK, *id, reasons, protocol, out),
            Protocol::V311 => write_reasons(kind::UNSUBACK, *id, &[], protocol, out),
        },
        Packet::PingReq => out.put_slice(&[kind::PINGREQ, 0]),
        Packet::PingResp => out.put_slice(&[kind::PINGRESP, 0]),
        Packet::Disconnect { reason: 0 } => out.put_slice(&[kind::DISCONNECT, 0]),
        Packet::Disconnect { reason } => match protocol {
            Protocol::V5 => out.put_slice(&[kind::DISCONNECT, 1, *reason]),
            Protocol::V311 => out.put_slice(&[kind::DISCONNECT, 0]),
        },
        Packet::Connect(connect) => write_connect(connect, None, out),
        Packet::ConnAck(_)
        | Packet::Subscribe { .. }
        | Packet::SubscribeIdentified { .. }
        | Packet::Unsubscribe { .. } => {
            translate::write(packet, None, protocol, out);
        }
    }
}

/// Appends a CONNECT with an optional will. Like [`write()`], appends nothing if it cannot be encoded.
pub fn write_connect(connect: &Connect, will: Option<Will<'_>>, out: &mut BytesMut) {
    translate::write(&Packet::Connect(connect.clone()), will, connect.protocol, out);
}

fn write_acknowledgement(kind: u8, id: u16, reason: u8, protocol: Protocol, out: &mut BytesMut) {
    let [high, low] = id.to_be_bytes();
    if reason == 0 || protocol == Protocol::V311 {
        out.put_slice(&[kind, 2, high, low]);
    } else {
        out.put_slice(&[kind, 3, high, low, reason]);
    }
}

fn write_reasons(kind: u8, id: u16, reasons: &[u8], protocol: Protocol, out: &mut BytesMut) {
    let properties = usize::from(protocol == Protocol::V5);
    out.put_u8(kind);
    put_variable(out, 2 + properties + reasons.len());
    out.put_u16(id);
    if properties == 1 {
        out.put_u8(0);
    }
    out.put_slice(reasons);
}

#[cfg(test)]
mod tests;
