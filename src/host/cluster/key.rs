//! The cluster key: 32 random bytes that every board has in a file, and the TLS configuration based on them.
//!
//! The bytes are the seed of one Ed25519 key. Both ends of a link present its raw public key (RFC 7250) and
//! prove that they have the private key. So there are no names, expiry dates or authorities to get wrong.
//!
//! As text the key is one word, so that a double click selects it: `fogfun`, then the bytes and their
//! checksum in hex.

use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

use fogfun_disk::files::{random, read_small_text};
use rustls::client::AlwaysResolvesClientRawPublicKeys;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::ring::{cipher_suite, sign};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::AlwaysResolvesServerRawPublicKeys;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig,
    SignatureScheme,
};

#[derive(Clone, PartialEq, Eq)]
pub struct ClusterKey([u8; 32]);

impl ClusterKey {
    pub fn random() -> std::io::Result<Self> {
        random().map(Self)
    }

    #[cfg(test)]
    pub(super) fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    pub fn parse(text: &str) -> Result<Self, ClusterKeyError> {
        let digits = text.trim().strip_prefix(PREFIX).ok_or(ClusterKeyError::NoKey)?;
        let bytes = hex::decode(digits).map_err(|_| ClusterKeyError::Misspelled)?;
        let (key, sum) = bytes.split_first_chunk::<32>().ok_or(ClusterKeyError::Misspelled)?;
        if sum != crc32c::crc32c(key).to_be_bytes() {
            return Err(ClusterKeyError::Misspelled);
        }
        Ok(Self(*key))
    }

    pub fn read(path: &Path) -> Result<Self, ClusterKeyError> {
        Self::parse(&read_small_text(path)?)
    }

    pub fn text(&self) -> String {
        let sum = crc32c::crc32c(&self.0).to_be_bytes();
        format!("{PREFIX}{}", hex::encode([&self.0[..], &sum].concat()))
    }

    /// Writes a file that only its owner can read. Never overwrites a file, since its key may be in use.
    pub fn write(&self, path: &Path) -> std::io::Result<()> {
        let mut options = std::fs::OpenOptions::new();
        let mut file = options.write(true).create_new(true).mode(0o600).open(path)?;
        writeln!(file, "{}", self.text())?;
        file.sync_all()
    }

    /// The TLS configurations for outgoing and for incoming connections.
    #[allow(deprecated, reason = "from 0.23.48 on, rustls warns that ring has no post-quantum key exchange")]
    pub(super) fn tls(&self) -> Result<(Arc<ClientConfig>, Arc<ServerConfig>), Error> {
        let provider = Arc::new(CryptoProvider {
            // ChaCha20 is fast on processors without AES instructions, such as a Raspberry Pi 3 or 4.
            cipher_suites: vec![cipher_suite::TLS13_CHACHA20_POLY1305_SHA256],
            ..rustls::crypto::ring::default_provider()
        });
        let secret = PrivatePkcs8KeyDer::from([PKCS8_BEFORE_SEED, &self.0].concat());
        let secret = sign::any_eddsa_type(&secret)?;
        let public = secret.public_key().ok_or(Error::General("a key without a public half".into()))?;
        let public = CertificateDer::from(public.as_ref().to_vec());
        let algorithms = provider.signature_verification_algorithms;
        let same = Arc::new(ClusterKeyVerifier { public: public.clone(), algorithms });
        let own = Arc::new(CertifiedKey::new(vec![public], secret));

        let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::<ClusterKeyVerifier>::clone(&same))
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(Arc::clone(&own))));
        client.enable_sni = false;
        client.resumption = rustls::client::Resumption::disabled();
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(same)
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(own)));
        server.send_tls13_tickets = 0;
        Ok((Arc::new(client), Arc::new(server)))
    }
}

impl std::fmt::Debug for ClusterKey {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("ClusterKey")
    }
}

/// Why a key file could not be loaded.
#[derive(Debug, thiserror::Error)]
pub enum ClusterKeyError {
    #[error(transparent)]
    File(#[from] std::io::Error),
    #[error("not a cluster key: create one with `fogfun cluster key FILE`")]
    NoKey,
    #[error("the cluster key has a missing, extra or wrong character: copy it again")]
    Misspelled,
}

/// A TLS verifier that accepts a peer only if it has the same cluster key as this board.
#[derive(Debug)]
struct ClusterKeyVerifier {
    public: CertificateDer<'static>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ClusterKeyVerifier {
    fn check(&self, shown: &CertificateDer<'_>) -> Result<(), Error> {
        let is_same = *shown == self.public;
        is_same.then_some(()).ok_or(CertificateError::ApplicationVerificationFailure.into())
    }

    fn check_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = SubjectPublicKeyInfoDer::from(shown.as_ref());
        verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
    }
}

/// The error for TLS 1.2 callbacks, which never run because that version is not offered.
const NO_TLS12: Error = Error::PeerIncompatible(rustls::PeerIncompatible::Tls12NotOfferedOrEnabled);

impl ServerCertVerifier for ClusterKeyVerifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(shown).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(NO_TLS12)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, shown, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

impl ClientCertVerifier for ClusterKeyVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(shown).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(NO_TLS12)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_signature(message, shown, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

const PREFIX: &str = "fogfun";
/// The PKCS #8 header that precedes an Ed25519 seed (RFC 8410).
const PKCS8_BEFORE_SEED: &[u8] = &[0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_key_survives_copy_and_paste_and_a_typo_is_detected() {
        let key = ClusterKey::new([0xa7; 32]);
        let text = key.text();
        assert_eq!(
            ClusterKey::parse(&format!(" {}\r\n", text.to_uppercase().replace("FOGFUN", "fogfun"))).unwrap(),
            key
        );
        assert!(
            text.chars().all(|letter| letter.is_ascii_alphanumeric()),
            "a double click selects it: {text}"
        );
        for wrong in [&text[..text.len() - 1], &text[..text.len() - 8], &text.replacen('a', "b", 1), "fogfun"]
        {
            assert!(matches!(ClusterKey::parse(wrong), Err(ClusterKeyError::Misspelled)), "{wrong}");
        }
        assert!(matches!(ClusterKey::parse("password"), Err(ClusterKeyError::NoKey)));
    }

    #[test]
    fn a_key_file_is_its_owners_and_is_not_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        let key = ClusterKey::new([1; 32]);
        key.write(&path).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        ClusterKey::new([2; 32]).write(&path).unwrap_err();
        assert_eq!(ClusterKey::read(&path).unwrap(), key);
    }
}
