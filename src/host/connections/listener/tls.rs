//! TLS between a client and the listener. The leader terminates TLS, even if a follower forwards the
//! connection.
//!
//! Devices have small buffers, and rustls fixes the size of records when a connection is created. So the
//! connection is created only when the ClientHello is complete, with the limit that the client asks for.

mod certificate;
mod framing;

use std::collections::VecDeque;
use std::io::{self, BufRead, ErrorKind, Write};
use std::net::TcpStream;
use std::sync::Arc;

use bytes::Bytes;
pub use certificate::{CertificateError, server_config};
use rustls::{AlertDescription, ServerConfig, ServerConnection};

use crate::connections::stream::consume;
use crate::connections::tls::describe;

/// The TLS of one connection.
pub(super) enum TlsConnection {
    /// The ClientHello is incomplete.
    Hello {
        config: Arc<ServerConfig>,
        received: Vec<u8>,
    },
    Begun(Box<TlsSession>),
}

/// The TLS of a connection whose ClientHello has arrived.
pub(super) struct TlsSession {
    connection: ServerConnection,
    /// The unwritten part of the answer to the ClientHello. It precedes all that `connection` has to write.
    first_flight: Vec<u8>,
}

/// The result of decrypting the bytes of one read.
#[derive(Default)]
pub(super) struct Plaintext {
    pub(super) bytes: Vec<u8>,
    pub(super) end: Option<TlsCloseReason>,
}

pub(super) enum TlsCloseReason {
    /// The client has ended TLS in the orderly way.
    Closed,
    /// TLS has failed, for this reason.
    Failed(String),
}

impl TlsConnection {
    pub(super) fn new(config: Arc<ServerConfig>) -> Self {
        Self::Hello { config, received: Vec::new() }
    }

    pub(super) fn decrypt(&mut self, encrypted: &[u8]) -> Plaintext {
        let (config, received) = match self {
            Self::Begun(encryption) => return encryption.decrypt(encrypted),
            Self::Hello { config, received } => (config, received),
        };
        received.extend_from_slice(encrypted);
        let Some(limit) = framing::requested_limit(received) else { return Plaintext::default() };
        match TlsSession::begin(config, limit, received) {
            Ok((encryption, decrypted)) => {
                *self = Self::Begun(Box::new(encryption));
                decrypted
            }
            Err(error) => {
                Plaintext { bytes: Vec::new(), end: Some(TlsCloseReason::Failed(error.to_string())) }
            }
        }
    }

    pub(super) fn is_handshaking(&self) -> bool {
        match self {
            Self::Hello { .. } => true,
            Self::Begun(encryption) => encryption.connection.is_handshaking(),
        }
    }

    pub(super) fn wants_write(&self) -> bool {
        match self {
            Self::Hello { .. } => false,
            Self::Begun(encryption) => {
                !encryption.first_flight.is_empty() || encryption.connection.wants_write()
            }
        }
    }

    /// Encrypts and writes `unwritten` until it is empty, or until the socket would block.
    pub(super) fn write(&mut self, unwritten: &mut VecDeque<Bytes>, stream: &TcpStream) -> io::Result<()> {
        match self {
            Self::Hello { .. } => Ok(()),
            Self::Begun(encryption) => encryption.write(unwritten, stream),
        }
    }

    /// Queues TLS's `close_notify` alert for the client, unless it was queued before.
    pub(super) fn say_close(&mut self) {
        if let Self::Begun(encryption) = self {
            encryption.connection.send_close_notify();
        }
    }
}

impl TlsSession {
    /// Creates the TLS connection, and answers the ClientHello in `hello`. No TLS record of this connection
    /// will contain more than `limit` bytes.
    fn begin(config: &ServerConfig, limit: usize, hello: &[u8]) -> io::Result<(Self, Plaintext)> {
        let mut config = config.clone();
        config.max_fragment_size = Some(framing::RECORD_HEADER_BYTES + limit);
        let mut connection = ServerConnection::new(Arc::new(config)).map_err(io::Error::other)?;
        connection.set_buffer_limit(Some(ENCRYPTED_BYTES_MAX));
        let mut encryption = Self { connection, first_flight: Vec::new() };
        let decrypted = encryption.decrypt(hello);
        let mut flight = Vec::new();
        while encryption.connection.wants_write() {
            encryption.connection.write_tls(&mut flight)?;
        }
        encryption.first_flight = framing::align_messages(&flight, limit);
        Ok((encryption, decrypted))
    }

    fn decrypt(&mut self, mut encrypted: &[u8]) -> Plaintext {
        let mut bytes = Vec::new();
        let mut end = None;
        while !encrypted.is_empty() && end.is_none() {
            end = self.decrypt_some(&mut encrypted, &mut bytes).err();
        }
        // Make an empty read, because rustls frees the buffer of a large TLS record only at its next read.
        let _would_block = self.connection.read_tls(&mut EmptyStream);
        Plaintext { bytes, end }
    }

    fn write(&mut self, unwritten: &mut VecDeque<Bytes>, mut stream: &TcpStream) -> io::Result<()> {
        while !self.first_flight.is_empty() {
            let written = stream.write(&self.first_flight)?;
            self.first_flight = self.first_flight[written..].to_vec();
        }
        loop {
            while self.connection.wants_write() {
                self.connection.write_tls(&mut stream)?;
            }
            if unwritten.is_empty() {
                return Ok(());
            }
            self.encrypt(unwritten)?;
            if !self.connection.wants_write() {
                return Err(ErrorKind::WriteZero.into());
            }
        }
    }

    /// Encrypts as much as rustls has room for. Each write to rustls begins a new record.
    fn encrypt(&mut self, unwritten: &mut VecDeque<Bytes>) -> io::Result<()> {
        while !unwritten.is_empty() {
            let mut record = [0; DATA_BYTES_MAX];
            let mut length = 0;
            for bytes in unwritten.iter().take(SLICES_MAX) {
                length += (&mut record[length..]).write(bytes)?;
            }
            match self.connection.writer().write(&record[..length])? {
                0 => break,
                taken => consume(unwritten, taken),
            }
        }
        Ok(())
    }

    fn decrypt_some(&mut self, encrypted: &mut &[u8], bytes: &mut Vec<u8>) -> Result<(), TlsCloseReason> {
        match self.connection.read_tls(encrypted) {
            Ok(0) => return Err(TlsCloseReason::Closed),
            Ok(_) => {}
            Err(error) => return Err(TlsCloseReason::Failed(error.to_string())),
        }
        self.connection
            .process_new_packets()
            .map_err(|error| TlsCloseReason::Failed(describe_failure(&error)))?;
        let mut reader = self.connection.reader();
        loop {
            let count = match reader.fill_buf() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Ok([]) | Err(_) => return Err(TlsCloseReason::Closed),
                Ok(plain) => {
                    bytes.extend_from_slice(plain);
                    plain.len()
                }
            };
            reader.consume(count);
        }
    }
}

/// A stream in which no bytes have arrived.
struct EmptyStream;

impl io::Read for EmptyStream {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(ErrorKind::WouldBlock.into())
    }
}

fn describe_failure(error: &rustls::Error) -> String {
    use AlertDescription::{BadCertificate, CertificateExpired, CertificateUnknown, UnknownCA};
    match error {
        rustls::Error::InvalidMessage(_) => {
            "it does not speak TLS; enable TLS in the client, or use a port without TLS".to_owned()
        }
        rustls::Error::AlertReceived(UnknownCA) => {
            "it does not trust the certificate; install the CA certificate on the client".to_owned()
        }
        rustls::Error::AlertReceived(CertificateExpired) => {
            "the certificate has expired according to the client's clock".to_owned()
        }
        rustls::Error::AlertReceived(BadCertificate | CertificateUnknown) => {
            "it refuses the certificate; check that the certificate contains the host name that the \
             client uses"
                .to_owned()
        }
        rustls::Error::PeerIncompatible(_) => {
            let error = describe(error);
            format!(
                "{error}; the client needs TLS 1.2 or 1.3 with ECDHE, AES-GCM or ChaCha20, and support for \
                 the certificate's key type"
            )
        }
        _ => describe(error),
    }
}

/// The reason that is reported if a client disconnects during the handshake. Many devices send no TLS alert.
pub(super) const HUNG_UP: &str = "it disconnected during the handshake; check that it trusts the \
    certificate, that its clock is right, and that its buffer is large enough for the certificate";
/// The most bytes of MQTT in one TLS record, because a device may have a small buffer without asking for a
/// limit (chosen: the buffer of Tasmota on an ESP8266).
const DATA_BYTES_MAX: usize = 1_024;
/// The most encrypted bytes that rustls may buffer for one socket, in addition to the queue of unencrypted
/// ones.
const ENCRYPTED_BYTES_MAX: usize = 16 * 1024;
const SLICES_MAX: usize = 16;
