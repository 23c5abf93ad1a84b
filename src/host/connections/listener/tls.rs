//! TLS between a client and the listener. It ends here, at the leader, also if a follower passes the
//! connection on.

use std::collections::VecDeque;
use std::io::{self, BufRead, ErrorKind, IoSlice, Write};
use std::net::TcpStream;
use std::sync::Arc;

use bytes::Bytes;
use rustls::server::NoServerSessionStorage;
use rustls::{AlertDescription, ServerConfig, ServerConnection};

use crate::host::connections::stream::consume;
use crate::host::connections::tls::{certificates, private_key, provider};
use crate::mqtt::listener::TlsConfig;

/// Reads the certificate and its key, and checks that they belong together.
pub fn server_config(files: &TlsConfig) -> Result<Arc<ServerConfig>, String> {
    let chain = certificates(&files.certificate_file).map_err(|error| error.to_string())?;
    let key = private_key(&files.key_file, None).map_err(|error| error.to_string())?;
    let builder =
        ServerConfig::builder_with_provider(Arc::new(provider())).with_safe_default_protocol_versions();
    let config = builder.and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key));
    let mut config = config.map_err(|error| describe_files(files, &error))?;
    // MQTT connections last long, so a resumed session would save little and cost memory.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.max_fragment_size = Some(RECORD_BYTES_MAX);
    Ok(Arc::new(config))
}

fn describe_files(files: &TlsConfig, error: &rustls::Error) -> String {
    let certificate = files.certificate_file.display();
    let key = files.key_file.display();
    match error {
        rustls::Error::InconsistentKeys(_) => {
            format!("the key in {key} does not belong to the first certificate in {certificate}")
        }
        rustls::Error::NoCertificatesPresented => format!("{certificate} has no certificate"),
        rustls::Error::InvalidCertificate(_) => format!(
            "{certificate}: {error}; it must be of X.509 version 3, which `openssl x509 -req` writes only with `-extfile`"
        ),
        _ => format!(
            "{key}: {error}; use a key for RSA with at least 2,048 bits, ECDSA P-256 or P-384, or Ed25519"
        ),
    }
}

/// The TLS of one connection.
pub(super) struct Tls {
    connection: ServerConnection,
}

/// What the bytes of one read have brought.
pub(super) struct Decrypted {
    pub(super) bytes: Vec<u8>,
    pub(super) end: Option<End>,
}

pub(super) enum End {
    /// The client has ended TLS in the orderly way.
    Closed,
    /// TLS has failed, for this reason.
    Failed(String),
}

impl Tls {
    pub(super) fn new(config: Arc<ServerConfig>) -> io::Result<Self> {
        let mut connection = ServerConnection::new(config).map_err(io::Error::other)?;
        connection.set_buffer_limit(Some(ENCRYPTED_BYTES_MAX));
        Ok(Self { connection })
    }

    pub(super) fn decrypt(&mut self, mut encrypted: &[u8]) -> Decrypted {
        let mut bytes = Vec::new();
        let mut end = None;
        while !encrypted.is_empty() && end.is_none() {
            end = self.decrypt_some(&mut encrypted, &mut bytes).err();
        }
        // rustls frees the buffer of a large record only at its next read.
        let _would_block = self.connection.read_tls(&mut NoBytes);
        Decrypted { bytes, end }
    }

    pub(super) fn wants_write(&self) -> bool {
        self.connection.wants_write()
    }

    /// Encrypts and writes `unwritten` until it is empty, or until the socket would block.
    pub(super) fn write(
        &mut self,
        unwritten: &mut VecDeque<Bytes>,
        mut stream: &TcpStream,
    ) -> io::Result<()> {
        loop {
            while self.connection.wants_write() {
                self.connection.write_tls(&mut stream)?;
            }
            if unwritten.is_empty() {
                return Ok(());
            }
            let slices: Vec<_> = unwritten.iter().take(SLICES_MAX).map(|bytes| IoSlice::new(bytes)).collect();
            match self.connection.writer().write_vectored(&slices)? {
                0 => return Err(ErrorKind::WriteZero.into()),
                taken => consume(unwritten, taken),
            }
        }
    }

    /// Tells the client that the connection ends, unless it has been told before.
    pub(super) fn say_close(&mut self) {
        self.connection.send_close_notify();
    }

    fn decrypt_some(&mut self, encrypted: &mut &[u8], bytes: &mut Vec<u8>) -> Result<(), End> {
        match self.connection.read_tls(encrypted) {
            Ok(0) => return Err(End::Closed),
            Ok(_) => {}
            Err(error) => return Err(End::Failed(error.to_string())),
        }
        self.connection.process_new_packets().map_err(|error| End::Failed(describe_failure(&error)))?;
        let mut reader = self.connection.reader();
        loop {
            let count = match reader.fill_buf() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Ok([]) | Err(_) => return Err(End::Closed),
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
struct NoBytes;

impl io::Read for NoBytes {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(ErrorKind::WouldBlock.into())
    }
}

fn describe_failure(error: &rustls::Error) -> String {
    use AlertDescription::{BadCertificate, CertificateExpired, CertificateUnknown, UnknownCA};
    match error {
        rustls::Error::InvalidMessage(_) => {
            "it does not speak TLS; switch that on in the client, or use the other port".to_owned()
        }
        rustls::Error::AlertReceived(UnknownCA) => {
            "it does not trust the certificate; give it the certificate of the authority".to_owned()
        }
        rustls::Error::AlertReceived(CertificateExpired) => {
            "by its clock, the certificate has expired".to_owned()
        }
        rustls::Error::AlertReceived(BadCertificate | CertificateUnknown) => {
            "it refuses the certificate; check that this has the host name which the client uses".to_owned()
        }
        _ => error.to_string(),
    }
}

/// The largest TLS record that the listener sends, in bytes. Tasmota on an ESP8266 has a buffer of this size.
const RECORD_BYTES_MAX: usize = 1_024;
/// The encrypted bytes that wait for the socket, in addition to the unencrypted ones.
const ENCRYPTED_BYTES_MAX: usize = 16 * 1024;
const SLICES_MAX: usize = 16;
