//! Reads MQTT's data types strictly, and names the reason codes. [3.1.2-3] cites a statement of MQTT 5.

use super::fields::{OverlongNumber, property, read_variable};

/// The reason codes of MQTT 5.
pub(crate) mod code {
    pub(crate) const SUCCESS: u8 = 0;
    pub(crate) const NO_SUBSCRIBERS: u8 = 0x10;
    pub(crate) const NO_SUBSCRIPTION: u8 = 0x11;
    /// This code and all higher ones are failures.
    pub(crate) const FAILURE: u8 = 0x80;
    pub(crate) const MALFORMED: u8 = 0x81;
    pub(crate) const PROTOCOL_ERROR: u8 = 0x82;
    pub(crate) const UNSUPPORTED_VERSION: u8 = 0x84;
    pub(crate) const CLIENT_ID_INVALID: u8 = 0x85;
    pub(crate) const WRONG_LOGIN: u8 = 0x86;
    pub(crate) const NOT_AUTHORIZED: u8 = 0x87;
    pub(crate) const UNAVAILABLE: u8 = 0x88;
    pub(crate) const SHUTTING_DOWN: u8 = 0x8B;
    pub(crate) const BAD_METHOD: u8 = 0x8C;
    pub(crate) const KEEP_ALIVE_TIMEOUT: u8 = 0x8D;
    pub(crate) const TAKEN_OVER: u8 = 0x8E;
    pub(crate) const FILTER_INVALID: u8 = 0x8F;
    pub(crate) const TOPIC_INVALID: u8 = 0x90;
    pub(crate) const ID_NOT_FOUND: u8 = 0x92;
    pub(crate) const RECEIVE_MAXIMUM_EXCEEDED: u8 = 0x93;
    pub(crate) const ALIAS_INVALID: u8 = 0x94;
    pub(crate) const TOO_LARGE: u8 = 0x95;
    pub(crate) const QUOTA_EXCEEDED: u8 = 0x97;
    pub(crate) const SHARED_UNSUPPORTED: u8 = 0x9E;
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ProtocolVersion {
    V31,
    V311,
    V5,
}

/// Why a packet cannot be read, or why the listener closes a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DisconnectReason {
    pub(crate) code: u8,
    /// What the peer did wrong, as a phrase for the log, such as "a truncated packet".
    pub(crate) text: &'static str,
}

pub(crate) fn refuse<T>(code: u8, text: &'static str) -> Result<T, DisconnectReason> {
    Err(DisconnectReason { code, text })
}

/// The unread part of a packet.
pub(crate) struct PacketCursor<'a>(pub(crate) &'a [u8]);

#[derive(Default)]
pub(crate) struct Property<'a> {
    pub(crate) id: u8,
    pub(crate) number: u32,
    /// The name of a user property.
    pub(crate) name: &'a str,
    pub(crate) text: &'a str,
    pub(crate) bytes: &'a [u8],
    /// The whole property as it was sent.
    pub(crate) encoded: &'a [u8],
}

impl<'a> PacketCursor<'a> {
    pub(crate) fn take(&mut self, count: usize) -> Result<&'a [u8], DisconnectReason> {
        self.0.split_off(..count).ok_or(TRUNCATED)
    }

    pub(crate) fn byte(&mut self) -> Result<u8, DisconnectReason> {
        self.0.split_off_first().copied().ok_or(TRUNCATED)
    }

    pub(crate) fn u16(&mut self) -> Result<u16, DisconnectReason> {
        Ok(u16::from_be_bytes([self.byte()?, self.byte()?]))
    }

    pub(crate) fn packet_id(&mut self) -> Result<u16, DisconnectReason> {
        match self.u16()? {
            0 => refuse(code::PROTOCOL_ERROR, "the packet id 0"),
            id => Ok(id),
        }
    }

    /// Reads a Variable Byte Integer. MQTT 5 allows only the shortest form [1.5.5-1].
    pub(crate) fn variable(&mut self, version: ProtocolVersion) -> Result<u32, DisconnectReason> {
        let (size, number) = match read_variable(self.0) {
            Ok(Some(read)) => read,
            Ok(None) => return Err(TRUNCATED),
            Err(OverlongNumber) => return refuse(code::MALFORMED, "a length field of more than four bytes"),
        };
        if matches!(self.take(size)?, [_, .., 0]) && version == ProtocolVersion::V5 {
            return refuse(code::MALFORMED, "a length field that is longer than necessary");
        }
        Ok(number)
    }

    /// Reads a Variable Byte Integer in any of the forms that MQTT 3.1.1 allows.
    pub(super) fn any_variable(&mut self) -> Result<u32, DisconnectReason> {
        self.variable(ProtocolVersion::V311)
    }

    pub(crate) fn binary(&mut self) -> Result<&'a [u8], DisconnectReason> {
        let length = self.u16()?;
        self.take(length.into())
    }

    /// Reads UTF-8 without U+0000 [1.5.4-1, -2].
    pub(crate) fn text(&mut self) -> Result<&'a str, DisconnectReason> {
        match str::from_utf8(self.binary()?) {
            Ok(text) if !text.as_bytes().contains(&0) => Ok(text),
            _ => refuse(code::MALFORMED, "a string that is not UTF-8, or contains U+0000"),
        }
    }

    pub(crate) fn end(&self) -> Result<(), DisconnectReason> {
        if self.0.is_empty() { Ok(()) } else { refuse(code::MALFORMED, "a packet with trailing bytes") }
    }

    /// Visits a packet's properties, if its version has any. User properties are always `allowed`.
    pub(crate) fn properties(
        &mut self,
        version: ProtocolVersion,
        allowed: &[u8],
        visit: &mut dyn FnMut(Property<'a>),
    ) -> Result<(), DisconnectReason> {
        if version != ProtocolVersion::V5 {
            return Ok(());
        }
        let length = self.variable(version)?;
        let mut all = PacketCursor(self.take(length as usize)?);
        let mut seen = 0_u64;
        while !all.0.is_empty() {
            let one = all.property()?;
            if one.id != property::USER {
                if !allowed.contains(&one.id) {
                    return refuse(code::MALFORMED, "a property that is not allowed in its packet type");
                } else if seen >> one.id & 1 == 1 {
                    return refuse(code::PROTOCOL_ERROR, "a property twice");
                }
                seen |= 1 << one.id;
            }
            visit(one);
        }
        Ok(())
    }

    /// Splits off the properties of an MQTT 5 packet without reading them.
    pub(super) fn unchecked_properties(&mut self) -> Result<Self, DisconnectReason> {
        let length = self.any_variable()?;
        self.take(length as usize).map(Self)
    }

    /// Reads one of the properties that a client may send.
    pub(crate) fn property(&mut self) -> Result<Property<'a>, DisconnectReason> {
        use property::*;

        let before = self.0;
        let mut one = Property { id: self.byte()?, ..Property::default() };
        match one.id {
            PAYLOAD_FORMAT | WANTS_PROBLEMS | WANTS_RESPONSE => one.number = self.byte()?.into(),
            RECEIVE_MAXIMUM | ALIAS_MAXIMUM | ALIAS => one.number = self.u16()?.into(),
            MESSAGE_EXPIRY | SESSION_EXPIRY | WILL_DELAY | PACKET_MAXIMUM => {
                one.number = u32::from(self.u16()?) << 16 | u32::from(self.u16()?);
            }
            SUBSCRIPTION_ID => one.number = self.variable(ProtocolVersion::V5)?,
            CONTENT_TYPE | RESPONSE_TOPIC | METHOD | SERVER_REFERENCE | REASON_STRING => {
                one.text = self.text()?
            }
            CORRELATION_DATA | METHOD_DATA => one.bytes = self.binary()?,
            USER => {
                one.name = self.text()?;
                one.text = self.text()?;
            }
            _ => return refuse(code::MALFORMED, "an unknown property"),
        }
        one.encoded = &before[..before.len() - self.0.len()];

        match (one.id, one.number) {
            (PAYLOAD_FORMAT | WANTS_PROBLEMS | WANTS_RESPONSE, 2..)
            | (RECEIVE_MAXIMUM | PACKET_MAXIMUM | SUBSCRIPTION_ID, 0) => {
                refuse(code::PROTOCOL_ERROR, "a property with a forbidden value")
            }
            (RESPONSE_TOPIC, _) if !is_name(one.text) => {
                refuse(code::PROTOCOL_ERROR, "an invalid response topic")
            }
            _ => Ok(one),
        }
    }
}

/// Whether MQTT allows the text as a topic name [3.3.2-2, 4.7.3-1].
pub(crate) fn is_name(topic: &str) -> bool {
    !topic.is_empty() && !topic.bytes().any(|byte| byte == b'+' || byte == b'#')
}

/// A packet's first byte and lengths.
pub(crate) struct FixedHeader {
    pub(crate) first: u8,
    /// The offset of the body.
    pub(crate) start: usize,
    /// The length of the whole packet.
    pub(crate) end: usize,
}

impl FixedHeader {
    /// Returns `None` if the header is incomplete.
    pub(crate) fn read(bytes: &[u8], version: ProtocolVersion) -> Result<Option<Self>, DisconnectReason> {
        let mut cursor = PacketCursor(bytes);
        match cursor.byte().and_then(|first| Ok((first, cursor.variable(version)?))) {
            Ok((first, length)) => {
                let start = bytes.len() - cursor.0.len();
                Ok(Some(Self { first, start, end: start + length as usize }))
            }
            Err(TRUNCATED) => Ok(None),
            Err(refusal) => Err(refusal),
        }
    }
}

pub(crate) const TRUNCATED: DisconnectReason =
    DisconnectReason { code: code::MALFORMED, text: "a truncated packet" };
