//! The opening handshake: a client's HTTP request, and the server's answer.

use base64::prelude::{BASE64_STANDARD, Engine};
use httparse::{EMPTY_HEADER, Header, Status};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

/// Whether a connection that begins with this byte speaks HTTP. No CONNECT and no TLS begins with it.
pub fn is_request(first: u8) -> bool {
    first == b'G'
}

/// A request that the server accepts.
#[derive(Debug)]
pub(super) struct UpgradeRequest {
    /// The length of the HTTP request line and headers, in bytes.
    pub(super) length: usize,
    pub(super) answer: String,
    /// The header `Origin`, which a browser sets and a web page cannot change.
    pub(super) origin: Option<String>,
}

impl UpgradeRequest {
    /// Parses a WebSocket upgrade request, or returns `None` while it is incomplete. The error says what the
    /// client has sent. Any path is accepted, because clients differ in their defaults.
    pub(super) fn read(bytes: &[u8]) -> Result<Option<Self>, &'static str> {
        let mut headers = [EMPTY_HEADER; HEADERS_MAX];
        let mut request = httparse::Request::new(&mut headers);
        let length = match request.parse(head_of(bytes)) {
            Ok(Status::Complete(length)) => length,
            Ok(Status::Partial) if bytes.len() < HEAD_BYTES_MAX => return Ok(None),
            Ok(Status::Partial) => return Err("an HTTP request of more than 16 KiB"),
            Err(_) => return Err("a malformed HTTP request"),
        };
        let headers = &*request.headers;
        if request.method != Some("GET") || !lists(headers, "upgrade", "websocket") {
            return Err("an HTTP request that is not a WebSocket upgrade");
        }
        if !lists(headers, "sec-websocket-version", "13") {
            return Err("an unknown version of WebSocket");
        }
        let key = joined(headers, "sec-websocket-key").ok_or("a WebSocket request without a key")?;
        // A client that offers no subprotocol must get none.
        let protocol = match PROTOCOLS.iter().find(|name| lists(headers, PROTOCOL_HEADER, name)) {
            Some(name) => format!("Sec-WebSocket-Protocol: {name}\r\n"),
            None if joined(headers, PROTOCOL_HEADER).is_none() => String::new(),
            None => return Err("a request for a WebSocket subprotocol other than `mqtt`"),
        };
        let proof = proof_of(&key);
        let answer = format!(
            "HTTP/1.1 101 Switching Protocols\r\n{UPGRADE}Sec-WebSocket-Accept: {proof}\r\n{protocol}\r\n"
        );
        Ok(Some(Self { length, answer, origin: joined(headers, "origin") }))
    }
}

/// The HTTP response to a request that is not a valid WebSocket upgrade. It has a readable text, because a
/// person may have typed the listener's address into a browser.
pub(super) const REFUSAL: &str = "HTTP/1.1 400 Bad Request\r\nSec-WebSocket-Version: 13\r\n\
    Connection: close\r\nContent-Type: text/plain\r\n\r\nThis port accepts only MQTT and MQTT over WebSocket.\n";

/// A client's side of the handshake.
#[derive(Debug)]
pub struct ClientHandshake {
    key: String,
}

/// Why a server's response does not open a WebSocket.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpgradeError {
    #[error(
        "the WebSocket request was answered with HTTP status {0}; check the path in `address`, and that a \
         proxy passes `Upgrade` on to a running broker"
    )]
    Status(u16),
    #[error("the response is not a WebSocket handshake; check the scheme and the port in `address`")]
    Malformed,
}

impl ClientHandshake {
    pub fn new(random: [u8; 16]) -> Self {
        Self { key: BASE64_STANDARD.encode(random) }
    }

    /// Builds the HTTP upgrade request. It has no `Origin`, because the node is not a web page. It has a
    /// `User-Agent`, because the firewalls of some proxies refuse a request without one.
    pub fn request(&self, host: &str, port: u16, is_encrypted: bool, path: &str) -> String {
        // Strip the `%interface` suffix of a link-local IPv6 address, which means nothing to the server.
        let host = host.split('%').next().unwrap_or(host);
        let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        let default_port = if is_encrypted { 443 } else { 80 };
        let port = if port == default_port { String::new() } else { format!(":{port}") };
        format!(
            "GET {path} HTTP/1.1\r\nHost: {host}{port}\r\n{UPGRADE}Sec-WebSocket-Key: {}\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: mqtt\r\nUser-Agent: fogfun\r\n\r\n",
            self.key
        )
    }

    /// Checks the server's HTTP response. Returns the length of its headers, or `None` while they are
    /// incomplete.
    pub fn read_answer(&self, bytes: &[u8]) -> Result<Option<usize>, UpgradeError> {
        let mut headers = [EMPTY_HEADER; HEADERS_MAX];
        let mut answer = httparse::Response::new(&mut headers);
        let length = match answer.parse(head_of(bytes)) {
            Ok(Status::Complete(length)) => length,
            Ok(Status::Partial) if bytes.len() < HEAD_BYTES_MAX => return Ok(None),
            _ => return Err(UpgradeError::Malformed),
        };
        if let Some(code) = answer.code.filter(|code| *code != SWITCHING_PROTOCOLS) {
            return Err(UpgradeError::Status(code));
        }
        let is_proven = joined(answer.headers, "sec-websocket-accept") == Some(proof_of(&self.key));
        let is_plain = joined(answer.headers, "sec-websocket-extensions").is_none();
        let is_upgraded = lists(answer.headers, "upgrade", "websocket");
        if is_proven && is_plain && is_upgraded { Ok(Some(length)) } else { Err(UpgradeError::Malformed) }
    }
}

/// Truncates the bytes to the size limit, so that the result does not depend on how they were split into
/// reads.
fn head_of(bytes: &[u8]) -> &[u8] {
    bytes.get(..HEAD_BYTES_MAX).unwrap_or(bytes)
}

/// Returns the values of all headers with this name as one list, as HTTP defines it.
fn joined(headers: &[Header<'_>], name: &str) -> Option<String> {
    let named = headers.iter().filter(|header| header.name.eq_ignore_ascii_case(name));
    let values: Vec<_> = named.map(|header| String::from_utf8_lossy(header.value)).collect();
    (!values.is_empty()).then(|| values.join(","))
}

fn lists(headers: &[Header<'_>], name: &str, word: &str) -> bool {
    joined(headers, name).is_some_and(|list| list.split(',').any(|it| it.trim().eq_ignore_ascii_case(word)))
}

/// Computes `Sec-WebSocket-Accept` from the client's key. It only shows that the server understood the
/// request, and protects no secret.
fn proof_of(key: &str) -> String {
    let text = format!("{key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11");
    BASE64_STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, text.as_bytes()))
}

const UPGRADE: &str = "Upgrade: websocket\r\nConnection: Upgrade\r\n";
const PROTOCOL_HEADER: &str = "sec-websocket-protocol";
/// The WebSocket subprotocols that the server accepts. Clients of MQTT 3.1 offer `mqttv3.1`.
const PROTOCOLS: [&str; 2] = ["mqtt", "mqttv3.1"];
const SWITCHING_PROTOCOLS: u16 = 101;
/// The most bytes of HTTP headers (chosen: the same as for a CONNECT; a browser sends the cookies of all
/// ports of a host).
const HEAD_BYTES_MAX: usize = 16 * 1024;
/// The most HTTP headers in a handshake (chosen: a browser sends about 15, and each proxy adds a few).
const HEADERS_MAX: usize = 64;
