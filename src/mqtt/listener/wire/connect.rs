//! A client's CONNECT, checked against the listener's limits.

use smol_str::SmolStr;
use xxhash_rust::xxh3::xxh3_64;

use crate::codec::cursor::{DisconnectReason, FixedHeader, ProtocolVersion, code, refuse};
use crate::codec::fields::kind;
use crate::codec::reader::{ConnectFields, WillFields};
use crate::listener::config::ListenerConfig;
use crate::listener::io::LoginCredentials;
use crate::listener::records::record::{Record, RecordFields};
use crate::listener::records::will::Will;
use crate::listener::storage_format::CLIENT_ID_BYTES_MAX;
use crate::web_socket::is_request;

#[derive(Debug)]
pub(crate) struct Connect {
    pub(crate) version: ProtocolVersion,
    /// Whether the client is a Mosquitto bridge, which sets the top bit of its protocol level.
    pub(crate) is_bridge: bool,
    /// The client id; empty if the listener must assign one.
    pub(crate) client_id: SmolStr,
    pub(crate) is_clean_start: bool,
    pub(crate) keep_alive_s: u16,
    /// How long the client wants its session kept after the connection.
    pub(crate) expiry_s: u32,
    receive_maximum: Option<u16>,
    pub(crate) packet_bytes_max: u32,
    pub(crate) will: Option<Will>,
    pub(crate) login: Option<LoginCredentials>,
    pub(crate) run_id: Option<RunId>,
}

/// The hash of the random id that a site (a remote node) sends in CONNECT. It changes whenever the site
/// restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RunId(u64);

impl Connect {
    /// Reads the first packet of a connection, and returns it with its length; `None` if it is incomplete.
    /// Sets `version` as soon as that is known, since the answer to an error depends on it.
    pub(crate) fn read(
        bytes: &[u8],
        version: &mut ProtocolVersion,
    ) -> Result<Option<(Self, usize)>, DisconnectReason> {
        if bytes.first().is_some_and(|first| is_request(*first)) {
            return refuse(code::PROTOCOL_ERROR, "an HTTP request; for WebSocket, set `webSocket: true`");
        }
        if bytes.first().is_some_and(|first| first & 0xF0 != kind::CONNECT || *first == TLS_HANDSHAKE) {
            return refuse(code::PROTOCOL_ERROR, "something other than CONNECT, perhaps a TLS handshake");
        }
        let Some(header) = FixedHeader::read(bytes, *version)? else { return Ok(None) };
        if header.end > CONNECT_BYTES_MAX {
            return refuse(code::TOO_LARGE, "a CONNECT of more than 16 KiB");
        }
        let Some(packet) = bytes.get(..header.end) else { return Ok(None) };
        let fields = ConnectFields::read(packet, header.start, version)?;
        Ok(Some((Self::from_fields(fields, *version)?, header.end)))
    }

    /// Returns how many records may be in flight to this client.
    pub(crate) fn window(&self, config: &ListenerConfig) -> u16 {
        // A clean session repeats no record after a reconnect, so it needs no small window.
        let is_configured = self.version != ProtocolVersion::V5 && !self.is_clean_start;
        let wanted = if is_configured { Some(config.in_flight_max) } else { self.receive_maximum };
        wanted.unwrap_or(u16::MAX).min(ListenerConfig::WINDOW_MAX)
    }

    /// Builds a `Connect` from the parsed fields, or refuses it if it breaks one of the listener's own
    /// limits.
    fn from_fields(fields: ConnectFields<'_>, version: ProtocolVersion) -> Result<Self, DisconnectReason> {
        let ConnectFields {
            is_bridge,
            is_clean_start,
            keep_alive_s,
            properties,
            client_id,
            will,
            user,
            password,
        } = fields;
        let is_v5 = version == ProtocolVersion::V5;
        let expiry_s = properties.expiry_s;
        let packet_bytes_max = properties.packet_bytes_max.unwrap_or(u32::MAX);

        if client_id.len() > CLIENT_ID_BYTES_MAX {
            return refuse(code::CLIENT_ID_INVALID, "a client id of more than 255 bytes");
        } else if client_id.is_empty() && !is_v5 && !is_clean_start {
            return refuse(code::CLIENT_ID_INVALID, "a request for a persistent session without a client id");
        } else if connack_bytes_max(client_id, expiry_s) > (packet_bytes_max as usize) {
            return refuse(code::TOO_LARGE, "a Maximum Packet Size that is too small for CONNACK");
        }

        Ok(Self {
            version,
            is_bridge,
            client_id: client_id.into(),
            is_clean_start,
            keep_alive_s,
            expiry_s,
            receive_maximum: properties.receive_maximum,
            packet_bytes_max,
            will: will.map(|will| will_of(will, keep_alive_s)),
            // Some clients send an empty name if they have no login.
            login: (!user.is_empty())
                .then(|| LoginCredentials { user: user.to_owned(), password: password.to_vec() }),
            run_id: properties.run_id.map(RunId::from_text),
        })
    }
}

impl RunId {
    fn from_text(text: &str) -> Self {
        Self(xxh3_64(text.as_bytes()))
    }
}

fn will_of(will: WillFields<'_>, keep_alive_s: u16) -> Will {
    let WillFields { topic, payload, qos, retain, delay_s, expiry_s, properties } = will;
    let properties = &properties[..];
    let record =
        Record::new(&RecordFields { topic, payload, qos, retain, properties, ..RecordFields::default() });
    Will::new(record, delay_s, expiry_s, keep_alive_s)
}

/// The bytes of MQTT 5's CONNACK, which may name an assigned client id and a lowered expiry.
fn connack_bytes_max(client_id: &str, expiry_s: u32) -> usize {
    18 + if client_id.is_empty() { 40 } else { 0 } + if expiry_s == 0 { 0 } else { 5 }
}

/// The first byte that a client of TLS sends.
const TLS_HANDSHAKE: u8 = 0x16;
/// The largest CONNECT, in bytes (chosen: a will is short).
pub(super) const CONNECT_BYTES_MAX: usize = 16 * 1024;
