//! Reads and writes PUBLISH packets in place. The only copy of a payload is into the socket's buffer.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::cursor::PacketCursor;
use super::fields::{PublishLayout, property, put_binary};
use super::reader::PublishStart;
use super::{CodecError, fixed_header, malformed, variable_length};
use crate::config::{Protocol, Qos};

#[derive(Debug, Clone, PartialEq)]
pub struct Publish {
    pub dup: bool,
    pub qos: Qos,
    pub retain: bool,
    /// The packet id, or 0 with QoS 0.
    pub id: u16,
    /// Empty if a topic alias replaces the topic.
    pub topic: Bytes,
    pub alias: Option<u16>,
    pub payload: Bytes,
    pub response_topic: Option<String>,
    pub correlation_data: Option<Bytes>,
    pub user_properties: Vec<(String, String)>,
    /// The subscription identifiers of a received PUBLISH. They are ignored when a packet is encoded.
    pub subscription_ids: Vec<u32>,
}

/// A borrowed PUBLISH, for [`write_publish`].
#[derive(Debug, Clone, Copy)]
pub struct PublishRef<'a> {
    pub dup: bool,
    pub qos: Qos,
    pub retain: bool,
    pub id: u16,
    pub topic: &'a [u8],
    pub payload: &'a [u8],
    pub response_topic: Option<&'a str>,
    pub correlation_data: Option<&'a [u8]>,
    pub user_properties: &'a [(String, String)],
    /// Written as the first user property.
    pub message_id: Option<&'a [u8]>,
    /// The Message Expiry Interval.
    pub expiry_s: Option<u32>,
}

impl Publish {
    /// A PUBLISH without properties. Its packet id is 1, which suffices with one in flight at a time.
    pub fn new(topic: impl Into<Bytes>, payload: impl Into<Bytes>, qos: Qos) -> Self {
        Self {
            dup: false,
            qos,
            retain: false,
            id: u16::from(qos != Qos::AtMostOnce),
            topic: topic.into(),
            alias: None,
            payload: payload.into(),
            response_topic: None,
            correlation_data: None,
            user_properties: Vec::new(),
            subscription_ids: Vec::new(),
        }
    }

    pub fn borrowed(&self) -> PublishRef<'_> {
        PublishRef {
            dup: self.dup,
            qos: self.qos,
            retain: self.retain,
            id: self.id,
            topic: &self.topic,
            payload: &self.payload,
            response_topic: self.response_topic.as_deref(),
            correlation_data: self.correlation_data.as_deref(),
            user_properties: &self.user_properties,
            message_id: None,
            expiry_s: None,
        }
    }
}

/// The user property that carries a record's message id.
pub const MESSAGE_ID_PROPERTY: &str = "fogfun-message-id";

pub fn message_id_of(publish: &Publish) -> Option<&str> {
    let id = publish.user_properties.iter().find(|(name, _)| name == MESSAGE_ID_PROPERTY);
    id.map(|(_, id)| id.as_str())
}

/// The header of a PUBLISH that exceeds the size limit.
#[derive(Debug, Clone, PartialEq)]
pub struct PublishHead {
    /// The packet without its payload, and without its properties if they alone exceed the limit.
    pub publish: Publish,
    /// The length of the whole packet.
    pub bytes: usize,
    /// Bytes of the packet that are left in the stream or still to come.
    pub left: usize,
}

/// Removes the header of a PUBLISH of more than `bytes_max` bytes from `stream`, or returns `None` if the
/// header is incomplete. After an error the stream is unusable.
pub fn read_publish_head(
    stream: &mut BytesMut,
    protocol: Protocol,
    bytes_max: u32,
) -> Result<Option<PublishHead>, CodecError> {
    let (Some(&kind), Some((start, remaining))) = (stream.first(), fixed_header(stream)?) else {
        return Ok(None);
    };
    let body = &stream[start..];
    let &[high, low, ..] = body else { return Ok(None) };
    let id_bytes = if kind & 6 == 0 { 0 } else { 2 };
    let named = 2 + usize::from(u16::from_be_bytes([high, low])) + id_bytes;
    let mut end = named;
    let mut is_kept = true;
    if protocol == Protocol::V5 {
        let Some((length_bytes, length)) = body.get(named..).map(variable_length).transpose()?.flatten()
        else {
            return Ok(None);
        };
        is_kept = usize::try_from(bytes_max).is_ok_and(|bytes_max| length <= bytes_max);
        end += length_bytes + if is_kept { length } else { 0 };
    }
    if remaining < end {
        return Err(malformed("a PUBLISH that ends before its payload"));
    }
    if body.len() < end {
        return Ok(None);
    }
    let head = if is_kept { body[..end].to_vec() } else { [&body[..named], &[0]].concat() };
    stream.advance(start + end);
    let publish = read_publish(kind, head.into(), protocol)?;
    Ok(Some(PublishHead { publish, bytes: start + remaining, left: remaining - end }))
}

/// Parses a PUBLISH. `kind` is the packet's first byte; `body` follows the Remaining Length.
pub(super) fn read_publish(kind: u8, mut body: Bytes, protocol: Protocol) -> Result<Publish, CodecError> {
    let mut cursor = PacketCursor(&body);
    let PublishStart { is_dup, qos, retain, topic, id } =
        PublishStart::read(kind, &mut cursor, PacketCursor::binary)?;
    let topic = body.slice_ref(topic);
    let mut publish = Publish { dup: is_dup, retain, id, ..Publish::new(topic, Bytes::new(), qos) };
    if protocol == Protocol::V5 {
        let mut properties = cursor.unchecked_properties()?;
        while !properties.0.is_empty() {
            read_property(&mut properties, &body, &mut publish)?;
        }
    }
    let payload_start = body.len() - cursor.0.len();
    body.advance(payload_start);
    publish.payload = body;
    Ok(publish)
}

/// Reads the next of the `properties`, which are a part of `body`.
fn read_property(
    properties: &mut PacketCursor<'_>,
    body: &Bytes,
    publish: &mut Publish,
) -> Result<(), CodecError> {
    match properties.byte()? {
        property::RESPONSE_TOPIC => publish.response_topic = Some(read_string(properties)?),
        property::CORRELATION_DATA => publish.correlation_data = Some(body.slice_ref(properties.binary()?)),
        property::ALIAS => publish.alias = Some(properties.u16()?),
        property::USER => publish.user_properties.push((read_string(properties)?, read_string(properties)?)),
        property::SUBSCRIPTION_ID => publish.subscription_ids.push(properties.any_variable()?),
        // FogFun does not use the other properties.
        property::PAYLOAD_FORMAT => _ = properties.byte()?,
        property::MESSAGE_EXPIRY => _ = properties.take(4)?,
        property::CONTENT_TYPE => _ = properties.binary()?,
        other => return Err(malformed(format!("a PUBLISH with property {other}"))),
    }
    Ok(())
}

fn read_string(cursor: &mut PacketCursor<'_>) -> Result<String, CodecError> {
    str::from_utf8(cursor.binary()?).map(str::to_owned).map_err(malformed)
}

/// How many bytes [`write_publish`] appends.
pub fn publish_bytes(publish: &PublishRef<'_>, protocol: Protocol) -> usize {
    layout_of(publish, protocol).packet_bytes()
}

#[inline]
fn layout_of<'a>(publish: &PublishRef<'a>, protocol: Protocol) -> PublishLayout<'a> {
    PublishLayout {
        flags: u8::from(publish.retain) | (publish.qos as u8) << 1 | u8::from(publish.dup) << 3,
        topic: publish.topic,
        id: (publish.qos != Qos::AtMostOnce).then_some(publish.id),
        property_bytes: (protocol == Protocol::V5).then(|| properties_length(publish)),
        payload_bytes: publish.payload.len(),
    }
}

fn properties_length(publish: &PublishRef<'_>) -> usize {
    let pair = |name: &str, value: &[u8]| 5 + name.len() + value.len();
    publish.response_topic.map_or(0, |topic| 3 + topic.len())
        + publish.expiry_s.map_or(0, |_| 5)
        + publish.correlation_data.map_or(0, |data| 3 + data.len())
        + publish.message_id.map_or(0, |id| pair(MESSAGE_ID_PROPERTY, id))
        + publish.user_properties.iter().map(|(name, value)| pair(name, value.as_bytes())).sum::<usize>()
}

pub fn write_publish(publish: &PublishRef<'_>, protocol: Protocol, out: &mut BytesMut) {
    let layout = layout_of(publish, protocol);
    out.reserve(layout.packet_bytes());
    layout.put_start(out);
    if protocol == Protocol::V5 {
        if let Some(seconds) = publish.expiry_s {
            out.put_u8(property::MESSAGE_EXPIRY);
            out.put_u32(seconds);
        }
        if let Some(topic) = publish.response_topic {
            out.put_u8(property::RESPONSE_TOPIC);
            put_binary(out, topic.as_bytes());
        }
        if let Some(data) = publish.correlation_data {
            out.put_u8(property::CORRELATION_DATA);
            put_binary(out, data);
        }
        let mut put_pair = |name: &str, value: &[u8]| {
            out.put_u8(property::USER);
            put_binary(out, name.as_bytes());
            put_binary(out, value);
        };
        if let Some(id) = publish.message_id {
            put_pair(MESSAGE_ID_PROPERTY, id);
        }
        publish.user_properties.iter().for_each(|(name, value)| put_pair(name, value.as_bytes()));
    }
    out.put_slice(publish.payload);
}
