//! Reads a client's CONNECT.

use smol_str::SmolStr;
use xxhash_rust::xxh3::xxh3_64;

use crate::codec::RUN_ID_PROPERTY;
use crate::codec::cursor::{Cursor, Header, Refusal, Version, code, is_name, refuse};
use crate::codec::fields::{kind, property};
use crate::listener::io::Login;
use crate::listener::records::record::{Parts, Record};
use crate::listener::records::will::Will;
use crate::listener::storage_format::CLIENT_ID_BYTES_MAX;
use crate::web_socket::is_request;

#[derive(Debug)]
pub(crate) struct Connect {
    pub(crate) version: Version,
    /// Whether the client is a Mosquitto that bridges, and says so in its protocol level.
    pub(crate) is_bridge: bool,
    /// Empty if the listener is to assign one.
    pub(crate) client_id: SmolStr,
    pub(crate) is_clean_start: bool,
    pub(crate) keep_alive_s: u16,
    /// How long the client wants its session kept after the connection.
    pub(crate) expiry_s: u32,
    pub(crate) receive_maximum: u16,
    pub(crate) packet_bytes_max: u32,
    pub(crate) will: Option<Will>,
    pub(crate) login: Option<Login>,
    pub(crate) run_id: Option<RunId>,
}

/// The hash of the text by which a CONNECT names its run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RunId(u64);

impl Connect {
    /// Reads the first packet of a connection, and returns it with its length; `None` if it is incomplete.
    /// Sets `version` as soon as that is known, since the answer to an error depends on it.
    pub(crate) fn read(bytes: &[u8], version: &mut Version) -> Result<Option<(Self, usize)>, Refusal> {
        if bytes.first().is_some_and(|first| is_request(*first)) {
            return refuse(code::PROTOCOL_ERROR, "an HTTP request; for WebSocket, set `webSocket: true`");
        }
        if bytes.first().is_some_and(|first| first & 0xF0 != kind::CONNECT || *first == TLS_HANDSHAKE) {
            return refuse(code::PROTOCOL_ERROR, "bytes that are no CONNECT, as of TLS");
        }
        let Some(header) = Header::read(bytes, *version)? else { return Ok(None) };
        if header.end > CONNECT_BYTES_MAX {
            return refuse(code::TOO_LARGE, "a CONNECT of more than 16 KiB");
        }
        let Some(body) = bytes.get(header.start..header.end) else { return Ok(None) };
        let mut body = Cursor(body);
        let name = body.binary()?;
        let level = body.byte()?;
        *version = match (name, level) {
            (b"MQIsdp", 3 | 0x83) => Version::V31,
            (b"MQTT", 4 | 0x84) => Version::V311,
            (b"MQTT", 5) => Version::V5,
            (b"MQTT" | b"MQIsdp", _) => {
                // The client of a later version reads the refusal in the form of MQTT 5.
                if level & 0x7F > 5 {
                    *version = Version::V5;
                }
                return refuse(code::UNSUPPORTED_VERSION, "an unknown version of MQTT");
            }
            _ => return refuse(code::MALFORMED, "another protocol's name"),
        };
        Header::read(bytes, *version)?;
        if header.first != kind::CONNECT && *version != Version::V31 {
            return refuse(code::MALFORMED, "a CONNECT with forbidden flags");
        }
        Ok(Some((Self { is_bridge: level >= 0x80, ..Self::read_body(body, *version)? }, header.end)))
    }

    fn read_body(mut body: Cursor<'_>, version: Version) -> Result<Self, Refusal> {
        use property::*;
        let flags = body.byte()?;
        let keep_alive_s = body.u16()?;
        let [is_reserved, is_clean_start, has_will, has_password, has_user] =
            [1, 2, 4, 0x40, 0x80].map(|bit| flags & bit != 0);
        let will_qos = flags >> 3 & 3;
        let is_v5 = version == Version::V5;
        // MQTT 3.1 does not prescribe the value of unused bits.
        let has_unused = version != Version::V31 && (is_reserved || !has_will && flags & 0x38 != 0);
        if has_unused || has_will && will_qos == 3 || has_password && !has_user && !is_v5 {
            return refuse(code::MALFORMED, "a CONNECT with forbidden flags");
        }
        let mut expiry_s = if is_v5 || is_clean_start { 0 } else { u32::MAX };
        let mut receive_maximum = if is_v5 || is_clean_start { u16::MAX } else { RECEIVE_MAXIMUM_V311 };
        let mut packet_bytes_max = u32::MAX;
        let mut has_method = false;
        let mut has_data = false;
        let mut run_id = None;
        let limits = [SESSION_EXPIRY, RECEIVE_MAXIMUM, PACKET_MAXIMUM, ALIAS_MAXIMUM];
        let allowed = [limits, [WANTS_PROBLEMS, WANTS_RESPONSE, METHOD, METHOD_DATA]];
        body.properties(version, allowed.as_flattened(), &mut |one| match one.id {
            SESSION_EXPIRY => expiry_s = one.number,
            RECEIVE_MAXIMUM => receive_maximum = u16::try_from(one.number).unwrap_or(u16::MAX),
            PACKET_MAXIMUM => packet_bytes_max = one.number,
            METHOD => has_method = true,
            METHOD_DATA => has_data = true,
            USER if one.name == RUN_ID_PROPERTY => run_id = Some(RunId::of(one.text)),
            _ => {}
        })?;
        let client_id = body.text()?;
        let will = has_will.then(|| read_will(&mut body, version, flags, keep_alive_s)).transpose()?;
        // In MQTT 3.1 the length of the packet takes precedence over these two flags.
        let is_omitted = |body: &Cursor<'_>| version == Version::V31 && body.0.is_empty();
        let user = if has_user && !is_omitted(&body) { body.text()? } else { "" };
        let password = if has_password && !is_omitted(&body) { body.binary()? } else { &[] };
        body.end()?;
        if has_method {
            return refuse(code::BAD_METHOD, "a request for enhanced authentication");
        } else if has_data {
            return refuse(code::PROTOCOL_ERROR, "authentication data without a method");
        } else if client_id.len() > CLIENT_ID_BYTES_MAX {
            return refuse(code::CLIENT_ID_INVALID, "a client id of more than 255 bytes");
        } else if client_id.is_empty() && !is_v5 && !is_clean_start {
            return refuse(code::CLIENT_ID_INVALID, "no client id, and asks for a persistent session");
        } else if connack_bytes_max(client_id, expiry_s) > (packet_bytes_max as usize) {
            return refuse(code::TOO_LARGE, "a Maximum Packet Size that is too small for CONNACK");
        }
        Ok(Self {
            version,
            is_bridge: false,
            client_id: client_id.into(),
            is_clean_start,
            keep_alive_s,
            expiry_s,
            receive_maximum,
            packet_bytes_max,
            will,
            // Some clients send an empty name if they have no login.
            login: (!user.is_empty()).then(|| Login { user: user.to_owned(), password: password.to_vec() }),
            run_id,
        })
    }
}

impl RunId {
    fn of(text: &str) -> Self {
        Self(xxh3_64(text.as_bytes()))
    }
}

fn read_will(body: &mut Cursor<'_>, version: Version, flags: u8, keep_alive_s: u16) -> Result<Will, Refusal> {
    use property::*;
    let mut delay_s = 0;
    let mut expiry_s = None;
    let mut properties = Vec::new();
    let allowed =
        [WILL_DELAY, MESSAGE_EXPIRY, PAYLOAD_FORMAT, CONTENT_TYPE, RESPONSE_TOPIC, CORRELATION_DATA];
    body.properties(version, &allowed, &mut |one| match one.id {
        WILL_DELAY => delay_s = one.number,
        MESSAGE_EXPIRY => expiry_s = Some(one.number),
        _ => properties.extend_from_slice(one.encoded),
    })?;
    let topic = body.text()?;
    let payload = body.binary()?;
    if !is_name(topic) {
        return refuse(code::TOPIC_INVALID, "a will whose topic is empty or has a wildcard");
    }
    let qos = flags >> 3 & 3;
    let retain = flags & 0x20 != 0;
    let properties = &properties[..];
    let record = Record::new(&Parts { topic, payload, qos, retain, properties, ..Parts::default() });
    Ok(Will::new(record, delay_s, expiry_s, keep_alive_s))
}

/// The bytes of MQTT 5's CONNACK, which may name an assigned client id and a lowered expiry.
fn connack_bytes_max(client_id: &str, expiry_s: u32) -> usize {
    18 + if client_id.is_empty() { 40 } else { 0 } + if expiry_s == 0 { 0 } else { 5 }
}

/// The first byte that a client of TLS sends.
const TLS_HANDSHAKE: u8 = 0x16;
/// The largest CONNECT, in bytes (chosen: a will is short).
pub(super) const CONNECT_BYTES_MAX: usize = 16 * 1024;
/// The window of a persistent session whose client cannot announce one, as at Mosquitto. A reconnect repeats
/// all records in the window. A clean session repeats none, so only its socket bounds it.
const RECEIVE_MAXIMUM_V311: u16 = 20;
