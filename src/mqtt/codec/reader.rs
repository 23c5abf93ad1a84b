//! Reads the fields of CONNECT, SUBSCRIBE, UNSUBSCRIBE and PUBLISH in place, for the listener and for
//! [`read`](super::read).
//!
//! It refuses what MQTT forbids. Each caller adds its own limits, and chooses how strictly it reads the topic
//! and the properties of a PUBLISH: the listener must close a connection that breaks the standard, while a
//! client accepts whatever it can understand of a broker.

use super::RUN_ID_PROPERTY;
use super::cursor::{DisconnectReason, FixedHeader, PacketCursor, ProtocolVersion, code, is_name, refuse};
use super::fields::{kind, property};
use crate::config::Qos;

pub(crate) struct ConnectFields<'a> {
    /// Whether the client is a Mosquitto bridge, which sets the top bit of its protocol level.
    pub(crate) is_bridge: bool,
    pub(crate) is_clean_start: bool,
    pub(crate) keep_alive_s: u16,
    pub(crate) properties: ConnectProperties<'a>,
    pub(crate) client_id: &'a str,
    pub(crate) will: Option<WillFields<'a>>,
    /// The user's name, which is empty if the packet has none.
    pub(crate) user: &'a str,
    pub(crate) password: &'a [u8],
}

#[derive(Default)]
pub(crate) struct ConnectProperties<'a> {
    /// How long the client wants its session kept. Before MQTT 5, that is either 0 or for ever.
    pub(crate) expiry_s: u32,
    pub(crate) receive_maximum: Option<u16>,
    pub(crate) packet_bytes_max: Option<u32>,
    pub(crate) alias_maximum: u16,
    pub(crate) run_id: Option<&'a str>,
    has_method: bool,
    has_method_data: bool,
}

#[derive(Default)]
pub(crate) struct WillFields<'a> {
    pub(crate) topic: &'a str,
    pub(crate) payload: &'a [u8],
    pub(crate) qos: u8,
    pub(crate) retain: bool,
    pub(crate) delay_s: u32,
    pub(crate) expiry_s: Option<u32>,
    /// The will's properties that are forwarded to subscribers unchanged, in their wire encoding.
    pub(crate) properties: Vec<u8>,
}

/// One filter of a SUBSCRIBE or UNSUBSCRIBE.
pub(crate) struct FilterFields<'a> {
    pub(crate) filter: &'a str,
    /// The subscription options, or 0 in an UNSUBSCRIBE.
    pub(crate) bits: u8,
    /// The packet's subscription identifier, or 0.
    pub(crate) identifier: u32,
}

/// The fields of a PUBLISH before its properties.
pub(crate) struct PublishStart<Topic> {
    pub(crate) is_dup: bool,
    pub(crate) qos: Qos,
    pub(crate) retain: bool,
    pub(crate) topic: Topic,
    /// The packet id, or 0 with QoS 0.
    pub(crate) id: u16,
}

impl<'a> ConnectFields<'a> {
    /// Reads a whole packet whose body begins at `start`. Sets `version` as soon as that is known, since the
    /// answer to an error depends on it.
    pub(crate) fn read(
        packet: &'a [u8],
        start: usize,
        version: &mut ProtocolVersion,
    ) -> Result<Self, DisconnectReason> {
        let mut body = PacketCursor(packet);
        body.take(start)?;
        let name = body.binary()?;
        let level = body.byte()?;
        *version = match (name, level) {
            (b"MQIsdp", 3 | 0x83) => ProtocolVersion::V31,
            (b"MQTT", 4 | 0x84) => ProtocolVersion::V311,
            (b"MQTT", 5) => ProtocolVersion::V5,
            (b"MQTT" | b"MQIsdp", _) => {
                // Refuse a client of a version after MQTT 5 with an MQTT 5 CONNACK, which it is most likely
                // to understand.
                if level & 0x7F > 5 {
                    *version = ProtocolVersion::V5;
                }
                return refuse(code::UNSUPPORTED_VERSION, "an unknown version of MQTT");
            }
            _ => return refuse(code::MALFORMED, "a protocol name other than MQTT"),
        };
        // Check the Remaining Length again now that the version is known: MQTT 5 allows only its shortest
        // encoding.
        FixedHeader::read(packet, *version)?;
        if packet.first() != Some(&kind::CONNECT) && *version != ProtocolVersion::V31 {
            return refuse(code::MALFORMED, "a CONNECT with forbidden flags");
        }
        Ok(Self { is_bridge: level >= 0x80, ..Self::read_body(body, *version)? })
    }

    fn read_body(mut body: PacketCursor<'a>, version: ProtocolVersion) -> Result<Self, DisconnectReason> {
        let flags = body.byte()?;
        let keep_alive_s = body.u16()?;
        let [is_reserved, is_clean_start, has_will, has_password, has_user] =
            [1, 2, 4, 0x40, 0x80].map(|bit| flags & bit != 0);
        let will_qos = flags >> 3 & 3;
        let is_v5 = version == ProtocolVersion::V5;
        // MQTT 3.1 does not prescribe the value of unused bits.
        let has_unused = version != ProtocolVersion::V31 && (is_reserved || !has_will && flags & 0x38 != 0);
        if has_unused || has_will && will_qos == 3 || has_password && !has_user && !is_v5 {
            return refuse(code::MALFORMED, "a CONNECT with forbidden flags");
        }

        let mut properties = ConnectProperties::read(&mut body, version)?;
        if !is_v5 && !is_clean_start {
            properties.expiry_s = u32::MAX;
        }

        let client_id = body.text()?;
        let will = if has_will { Some(WillFields::read(&mut body, version, flags)?) } else { None };
        // MQTT 3.1 allows the packet to end before the user name or password, even if their flags are set.
        let is_omitted = |body: &PacketCursor<'_>| version == ProtocolVersion::V31 && body.0.is_empty();
        let user = if has_user && !is_omitted(&body) { body.text()? } else { "" };
        let password = if has_password && !is_omitted(&body) { body.binary()? } else { &[] };
        body.end()?;

        if properties.has_method {
            return refuse(code::BAD_METHOD, "a request for enhanced authentication");
        } else if properties.has_method_data {
            return refuse(code::PROTOCOL_ERROR, "authentication data without a method");
        }
        Ok(Self {
            is_bridge: false,
            is_clean_start,
            keep_alive_s,
            properties,
            client_id,
            will,
            user,
            password,
        })
    }
}

impl<'a> ConnectProperties<'a> {
    fn read(body: &mut PacketCursor<'a>, version: ProtocolVersion) -> Result<Self, DisconnectReason> {
        use property::*;
        let mut read = Self::default();
        let limits = [SESSION_EXPIRY, RECEIVE_MAXIMUM, PACKET_MAXIMUM, ALIAS_MAXIMUM];
        let allowed = [limits, [WANTS_PROBLEMS, WANTS_RESPONSE, METHOD, METHOD_DATA]];
        body.properties(version, allowed.as_flattened(), &mut |one| match one.id {
            SESSION_EXPIRY => read.expiry_s = one.number,
            RECEIVE_MAXIMUM => read.receive_maximum = u16::try_from(one.number).ok(),
            PACKET_MAXIMUM => read.packet_bytes_max = Some(one.number),
            ALIAS_MAXIMUM => read.alias_maximum = u16::try_from(one.number).unwrap_or(u16::MAX),
            METHOD => read.has_method = true,
            METHOD_DATA => read.has_method_data = true,
            USER if one.name == RUN_ID_PROPERTY => read.run_id = Some(one.text),
            _ => {}
        })?;
        Ok(read)
    }
}

impl<'a> WillFields<'a> {
    fn read(
        body: &mut PacketCursor<'a>,
        version: ProtocolVersion,
        flags: u8,
    ) -> Result<Self, DisconnectReason> {
        use property::*;
        let mut will = Self { qos: flags >> 3 & 3, retain: flags & 0x20 != 0, ..Self::default() };
        let allowed =
            [WILL_DELAY, MESSAGE_EXPIRY, PAYLOAD_FORMAT, CONTENT_TYPE, RESPONSE_TOPIC, CORRELATION_DATA];
        body.properties(version, &allowed, &mut |one| match one.id {
            WILL_DELAY => will.delay_s = one.number,
            MESSAGE_EXPIRY => will.expiry_s = Some(one.number),
            _ => will.properties.extend_from_slice(one.encoded),
        })?;
        will.topic = body.text()?;
        will.payload = body.binary()?;
        if !is_name(will.topic) {
            return refuse(code::TOPIC_INVALID, "a will whose topic is empty or has a wildcard");
        }
        Ok(will)
    }
}

/// Visits the filters that follow the packet id of a SUBSCRIBE or UNSUBSCRIBE, whose first byte is `first`.
pub(crate) fn read_filters<'a>(
    first: u8,
    body: &mut PacketCursor<'a>,
    version: ProtocolVersion,
    visit: &mut dyn FnMut(FilterFields<'a>) -> Result<(), DisconnectReason>,
) -> Result<(), DisconnectReason> {
    let has_options = first == kind::SUBSCRIBE;
    let mut identifier = 0;
    let allowed: &[u8] = if has_options { &[property::SUBSCRIPTION_ID] } else { &[] };
    body.properties(version, allowed, &mut |one| identifier = one.number.max(identifier))?;
    if body.0.is_empty() {
        return refuse(code::PROTOCOL_ERROR, "a packet without topic filters");
    }
    while !body.0.is_empty() {
        let filter = body.text()?;
        let bits = if has_options { body.byte()? } else { 0 };
        if bits & if version == ProtocolVersion::V5 { 0xC0 } else { 0xFC } != 0 {
            return refuse(code::MALFORMED, "a subscription with reserved bits");
        } else if bits & 3 == 3 || bits >> 4 == 3 || bits & 4 != 0 && filter.starts_with("$share/") {
            return refuse(code::PROTOCOL_ERROR, "a subscription with forbidden options");
        }
        visit(FilterFields { filter, bits, identifier })?;
    }
    Ok(())
}

impl<Topic> PublishStart<Topic> {
    /// Reads the flags, topic and packet id of a PUBLISH. `first` is the packet's first byte.
    #[inline]
    pub(crate) fn read<'a>(
        first: u8,
        body: &mut PacketCursor<'a>,
        read_topic: impl FnOnce(&mut PacketCursor<'a>) -> Result<Topic, DisconnectReason>,
    ) -> Result<Self, DisconnectReason> {
        let qos = Qos::from_number(first >> 1 & 3).ok_or(FORBIDDEN_PUBLISH_FLAGS)?;
        let topic = read_topic(body)?;
        let id = if qos == Qos::AtMostOnce { 0 } else { body.packet_id()? };
        Ok(Self { is_dup: first & 8 != 0, qos, retain: first & 1 != 0, topic, id })
    }
}

pub(crate) const FORBIDDEN_PUBLISH_FLAGS: DisconnectReason =
    DisconnectReason { code: code::MALFORMED, text: "a PUBLISH with forbidden flags" };
