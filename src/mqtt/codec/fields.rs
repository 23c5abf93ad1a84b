//! The parts of the wire format that the client and the listener share: kinds of packets, properties,
//! lengths, strings and the layout of PUBLISH.

use bytes::BufMut;

/// The first byte of each kind of packet, with its fixed flags.
pub(crate) mod kind {
    pub(crate) const CONNECT: u8 = 0x10;
    pub(crate) const CONNACK: u8 = 0x20;
    pub(crate) const PUBLISH: u8 = 0x30;
    pub(crate) const PUBACK: u8 = 0x40;
    pub(crate) const PUBREC: u8 = 0x50;
    pub(crate) const PUBREL: u8 = 0x62;
    pub(crate) const PUBCOMP: u8 = 0x70;
    pub(crate) const SUBSCRIBE: u8 = 0x82;
    pub(crate) const SUBACK: u8 = 0x90;
    pub(crate) const UNSUBSCRIBE: u8 = 0xA2;
    pub(crate) const UNSUBACK: u8 = 0xB0;
    pub(crate) const PINGREQ: u8 = 0xC0;
    pub(crate) const PINGRESP: u8 = 0xD0;
    pub(crate) const DISCONNECT: u8 = 0xE0;
}

/// The identifiers of MQTT 5's properties.
pub(crate) mod property {
    pub(crate) const PAYLOAD_FORMAT: u8 = 1;
    pub(crate) const MESSAGE_EXPIRY: u8 = 2;
    pub(crate) const CONTENT_TYPE: u8 = 3;
    pub(crate) const RESPONSE_TOPIC: u8 = 8;
    pub(crate) const CORRELATION_DATA: u8 = 9;
    pub(crate) const SUBSCRIPTION_ID: u8 = 11;
    pub(crate) const SESSION_EXPIRY: u8 = 17;
    pub(crate) const ASSIGNED_ID: u8 = 18;
    pub(crate) const METHOD: u8 = 21;
    pub(crate) const METHOD_DATA: u8 = 22;
    pub(crate) const WANTS_PROBLEMS: u8 = 23;
    pub(crate) const WILL_DELAY: u8 = 24;
    pub(crate) const WANTS_RESPONSE: u8 = 25;
    pub(crate) const SERVER_REFERENCE: u8 = 28;
    pub(crate) const REASON_STRING: u8 = 31;
    pub(crate) const RECEIVE_MAXIMUM: u8 = 33;
    pub(crate) const ALIAS_MAXIMUM: u8 = 34;
    pub(crate) const ALIAS: u8 = 35;
    pub(crate) const USER: u8 = 38;
    pub(crate) const PACKET_MAXIMUM: u8 = 39;
    pub(crate) const SHARED_AVAILABLE: u8 = 42;
}

/// The fields of a PUBLISH that precede its properties, and the sizes needed to compute its length.
pub(crate) struct PublishLayout<'a> {
    /// DUP, QoS and RETAIN, as in the first byte.
    pub(crate) flags: u8,
    pub(crate) topic: &'a [u8],
    /// The packet id; `None` with QoS 0.
    pub(crate) id: Option<u16>,
    /// The length of the properties; `None` before MQTT 5.
    pub(crate) property_bytes: Option<usize>,
    pub(crate) payload_bytes: usize,
}

impl PublishLayout<'_> {
    #[inline]
    pub(crate) fn packet_bytes(&self) -> usize {
        let remaining = self.remaining_length();
        1 + variable_bytes(remaining) + remaining
    }

    /// Appends the packet up to its Property Length. The caller appends the properties and the payload.
    #[inline]
    pub(crate) fn put_start(&self, out: &mut impl BufMut) {
        out.put_u8(kind::PUBLISH | self.flags);
        put_variable(out, self.remaining_length());
        put_binary(out, self.topic);
        if let Some(id) = self.id {
            out.put_u16(id);
        }
        if let Some(bytes) = self.property_bytes {
            put_variable(out, bytes);
        }
    }

    #[inline]
    fn remaining_length(&self) -> usize {
        let id = if self.id.is_some() { 2 } else { 0 };
        let properties = self.property_bytes.map_or(0, |bytes| variable_bytes(bytes) + bytes);
        2 + self.topic.len() + id + properties + self.payload_bytes
    }
}

/// A Variable Byte Integer has more than four bytes.
pub(crate) struct OverlongNumber;

/// Decodes a Variable Byte Integer into its size and its value. Returns `None` if it is incomplete.
#[inline]
pub(crate) fn read_variable(bytes: &[u8]) -> Result<Option<(usize, u32)>, OverlongNumber> {
    let mut number = 0;
    for place in 0..4 {
        let Some(byte) = bytes.get(place) else { return Ok(None) };
        number |= u32::from(byte & 0x7F) << (7 * place);
        if byte & 0x80 == 0 {
            return Ok(Some((place + 1, number)));
        }
    }
    Err(OverlongNumber)
}

/// Appends a Variable Byte Integer.
#[inline]
pub(crate) fn put_variable(out: &mut impl BufMut, mut number: usize) {
    loop {
        let [low, ..] = number.to_le_bytes();
        number >>= 7;
        if number == 0 {
            return out.put_u8(low);
        }
        out.put_u8(low | 0x80);
    }
}

/// Returns the size of a Variable Byte Integer.
#[inline]
fn variable_bytes(number: usize) -> usize {
    (1..4).find(|bytes| number < 1 << (7 * bytes)).unwrap_or(4)
}

/// Appends a string or binary data with its length.
#[inline]
pub(crate) fn put_binary(out: &mut impl BufMut, bytes: &[u8]) {
    let Ok(length) = u16::try_from(bytes.len()) else {
        unreachable!("a string of more than 65,535 bytes was refused where it came in")
    };
    out.put_u16(length);
    out.put_slice(bytes);
}
