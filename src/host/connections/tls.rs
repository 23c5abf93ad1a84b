//! TLS with rustls and ring. Trusted authorities and the client certificate come from PEM files.
//!
//! A private key may be encrypted (PKCS#8 with PBES2, as `openssl pkcs8 -topk8` and `openssl req` write it).
//! It is decrypted in memory.

use std::io;
use std::path::Path;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::value::credentials::{Secret, TlsFiles};
use fogfun_core::value::text::without_bom;
use fogfun_disk::files::read_provided;
use fogfun_process::unblock;
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName};
use rustls::{AlertDescription, CertificateError, ClientConfig, ClientConnection, RootCertStore};

use self::verifier::{CertificateVerifier, is_of_authority};

pub mod expiry;
mod verifier;

/// Returns ring's cryptography.
#[allow(deprecated, reason = "from 0.23.48 on, rustls warns that ring has no post-quantum key exchange")]
pub(crate) fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

pub(crate) fn connection(config: Arc<ClientConfig>, host: &str) -> Result<Box<ClientConnection>, TlsError> {
    // Strip the interface from a link-local address.
    let host = host.split('%').next().unwrap_or(host);
    let name = ServerName::try_from(host.to_owned()).map_err(|_| TlsError::Name(host.to_owned()))?;
    ClientConnection::new(config, name).map(Box::new).map_err(TlsError::Rustls)
}

/// Explains a failed handshake, with advice for the common certificate mistakes.
pub fn cause(error: &io::Error) -> String {
    let inner = as_rustls_error(error);
    let Some(rustls::Error::InvalidCertificate(certificate)) = inner else {
        // A port without TLS answers in its own protocol, or hangs up.
        let what = match (inner, error.kind()) {
            (Some(garbled @ rustls::Error::InvalidMessage(_)), _) => describe(garbled),
            (None, io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
                "the other side hung up".to_owned()
            }
            _ => return error.to_string(),
        };
        return format!("{what}; check that the server uses TLS on this port");
    };

    let why = match certificate {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => "it has expired",
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "it is not valid yet: is this board's clock right?"
        }
        CertificateError::UnknownIssuer => {
            "the CA that issued it is not trusted: set `caFile` to the certificate of that CA"
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "it is for another host name than the address in module.yaml, which must be among its \
            `subjectAltName`. For a device, set `caFile` to a copy of the device's certificate"
        }
        other if is_of_authority(other) => {
            "it is self-signed or a CA certificate: to trust it, set `caFile` to a copy of it"
        }
        other if is_of_older_version(other) => {
            "it is of X.509 version 1, and version 3 is needed: sign it with `openssl x509 … -extfile`"
        }
        _ => return error.to_string(),
    };
    format!("invalid peer certificate: {why}")
}

/// Converts a server's TLS alert about the client certificate into a handshake error, because under TLS 1.3
/// that alert arrives only after the handshake. Returns any other error unchanged.
pub(crate) fn with_late_refusal(error: io::Error) -> io::Error {
    let Some(rustls::Error::AlertReceived(alert)) = as_rustls_error(&error) else { return error };
    let why = match alert {
        AlertDescription::CertificateExpired => "the node's certificate has expired",
        AlertDescription::CertificateRevoked => "the node's certificate is revoked",
        AlertDescription::CertificateRequired => "it needs a client certificate",
        AlertDescription::UnknownCA => "it does not trust the CA of the node's certificate",
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate => "it does not accept the node's certificate",
        _ => return error,
    };
    io::Error::new(
        error.kind(),
        TlsError::Handshake(format!("the server refused the connection, because {why}")),
    )
}

/// Returns the rustls error inside a stream's I/O error, if any.
pub(crate) fn as_rustls_error(error: &io::Error) -> Option<&rustls::Error> {
    match error.get_ref()?.downcast_ref()? {
        TlsError::Rustls(error) => Some(error),
        _ => None,
    }
}

/// Describes an error for users. rustls's own messages contain the names and fields of Rust types.
pub(super) fn describe(error: &rustls::Error) -> String {
    let text = error.to_string().replace("Other(OtherError(", "");
    let text = text.split(['(', ')', '{']).next().unwrap_or_default();
    let mut words = String::new();
    let mut previous = ' ';
    for letter in text.trim_end().chars() {
        if letter.is_ascii_uppercase() && (previous.is_ascii_lowercase() || previous.is_ascii_digit()) {
            words.push(' ');
        }
        words.push(letter.to_ascii_lowercase());
        previous = letter;
    }
    words
}

/// Whether rustls refuses a certificate because it is not of X.509 version 3. rustls has no variant for that.
pub(super) fn is_of_older_version(error: &CertificateError) -> bool {
    format!("{error:?}").contains("UnsupportedCertVersion")
}

/// Runs [`config`] on another thread, because decrypting a key may take a second.
pub async fn read(files: &TlsFiles) -> io::Result<ClientConfig> {
    let files = files.clone();
    Ok(unblock(move || config(&files)).await?)
}

/// Builds a configuration that trusts the authorities and presents the client certificate in `files`.
pub fn config(files: &TlsFiles) -> Result<ClientConfig, TlsError> {
    let provider = Arc::new(provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(TlsError::Rustls)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier(files)?));
    let Some((certificate, key)) = &files.client else {
        return Ok(builder.with_no_client_auth());
    };
    let chain = certificates(certificate)?;
    let key = private_key(key, files.key_password.as_ref())?;
    builder.with_client_auth_cert(chain, key).map_err(TlsError::Rustls)
}

pub(super) fn private_key(
    path: &Path,
    password: Option<&Secret>,
) -> Result<PrivateKeyDer<'static>, TlsError> {
    let wrong = |text: String| TlsError::File { path: path.display().to_string(), text };
    let pem = read_provided(path).map_err(|error| wrong(error.to_string()))?;
    let text = String::from_utf8_lossy(without_bom(&pem));
    let Some(encrypted) = encrypted_part(&text) else {
        return PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| wrong(describe_pem(&error)));
    };
    let Some(password) = password else {
        return Err(wrong("the key is encrypted and no password is given".to_owned()));
    };
    let encrypted = BASE64_STANDARD
        .decode(encrypted.split_whitespace().collect::<String>())
        .map_err(|error| wrong(format!("invalid PEM: {error}")))?;
    let decrypted = EncryptedPrivateKeyInfoRef::try_from(encrypted.as_slice())
        .map_err(|error| wrong(format!("the key's encryption is not supported: {error}")))?
        .decrypt(password.0.as_bytes())
        .map_err(|_| wrong("the password does not decrypt the key".to_owned()))?;
    Ok(PrivatePkcs8KeyDer::from(decrypted.as_bytes().to_vec()).into())
}

fn encrypted_part(pem: &str) -> Option<&str> {
    let (_, rest) = pem.split_once("-----BEGIN ENCRYPTED PRIVATE KEY-----")?;
    rest.split_once("-----END").map(|(part, _)| part)
}

fn verifier(files: &TlsFiles) -> Result<CertificateVerifier, TlsError> {
    let mut roots = RootCertStore::empty();
    let named = files.ca.as_deref().map(certificates).transpose()?.unwrap_or_default();
    for certificate in &named {
        roots.add(certificate.clone()).map_err(TlsError::Rustls)?;
    }
    if files.ca.is_none() {
        // Skip system certificates that rustls cannot parse.
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    if roots.is_empty() {
        return Err(TlsError::NoRoots);
    }
    Ok(CertificateVerifier { roots, named, algorithms: provider().signature_verification_algorithms })
}

pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let wrong = |text: String| TlsError::File { path: path.display().to_string(), text };
    let pem = read_provided(path).map_err(|error| wrong(error.to_string()))?;
    let certificates = CertificateDer::pem_slice_iter(without_bom(&pem));
    certificates.collect::<Result<_, _>>().map_err(|error| wrong(describe_pem(&error)))
}

/// Describes a PEM error for users. The library's own messages contain lists of bytes.
fn describe_pem(error: &pem::Error) -> String {
    match error {
        pem::Error::MissingSectionEnd { .. } => {
            "it is truncated: the line `-----END …-----` is missing".to_owned()
        }
        pem::Error::IllegalSectionStart { .. } => "its line `-----BEGIN …-----` is damaged".to_owned(),
        pem::Error::Base64Decode(_) => "its Base64 is damaged".to_owned(),
        _ => error.to_string(),
    }
}

/// The TLS configuration is unusable. A retry may succeed once the file has been corrected.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("{path}: {text}")]
    File { path: String, text: String },
    #[error(
        "no certificate authority to trust: found none on the system, and none in the file set in module.yaml"
    )]
    NoRoots,
    #[error("`{0}` is not a valid TLS server name")]
    Name(String),
    /// The handshake with a server failed, for this cause.
    #[error("TLS: {0}")]
    Handshake(String),
    #[error("{}", describe(.0))]
    Rustls(rustls::Error),
}

impl From<TlsError> for io::Error {
    fn from(error: TlsError) -> Self {
        Self::other(error)
    }
}

/// Writes keys and certificates for a server, a client, their new authority, and an unrelated authority.
#[cfg(test)]
pub(crate) fn fresh_certificates() -> Option<tempfile::TempDir> {
    let script = "
        openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.pem -subj /CN=authority -days 2
        openssl req -x509 -newkey rsa:2048 -nodes -keyout other.key -out other.pem -subj /CN=other -days 2
        printf 'subjectAltName=DNS:localhost,IP:127.0.0.1\\nbasicConstraints=CA:FALSE\\n' > extensions
        for name in server client; do
          openssl req -newkey rsa:2048 -nodes -keyout $name.key -out $name.csr -subj /CN=$name
          openssl x509 -req -in $name.csr -CA ca.pem -CAkey ca.key -CAcreateserial -out $name.pem -days 2 -extfile extensions
        done
        openssl pkcs8 -topk8 -in client.key -out encrypted.key -passout pass:secret
        openssl pkcs8 -topk8 -in client.key -out scrypt.key -passout pass:secret -scrypt";
    run_openssl(script)
}

/// Runs an OpenSSL script in a new temporary directory, and returns the directory. Reports the test as
/// skipped if OpenSSL is not installed.
#[cfg(test)]
fn run_openssl(script: &str) -> Option<tempfile::TempDir> {
    use std::process::Command;

    if Command::new("openssl").arg("version").output().is_err() {
        crate::skipped::skipped("openssl is not installed (Debian: apt install openssl)");
        return None;
    }
    let directory = tempfile::tempdir().unwrap();
    let output = Command::new("sh").args(["-ec", script]).current_dir(&directory).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Some(directory)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::client::danger::ServerCertVerifier;
    use rustls::pki_types::UnixTime;

    use super::*;

    #[test]
    fn a_self_signed_certificate_needs_its_file_and_its_dates() {
        let script = "for name in own other; do
            openssl req -x509 -newkey ed25519 -nodes -keyout key -out $name -subj /CN=home -days 2 \
              -addext subjectAltName=DNS:home
            done";
        let Some(directory) = run_openssl(script) else { return };
        let presented = &certificates(&directory.path().join("own")).unwrap()[0];
        let check = |ca: &str, host: &'static str, days: i64| {
            let files = TlsFiles { ca: Some(directory.path().join(ca)), ..TlsFiles::default() };
            let seconds = UnixTime::now().as_secs().saturating_add_signed(days * 86_400);
            let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
            let checked = verifier(&files).unwrap().verify_server_cert(
                presented,
                &[],
                &host.try_into().unwrap(),
                &[],
                now,
            );
            checked.err().map(|error| cause(&TlsError::Rustls(error).into()))
        };
        assert_eq!(check("own", "home", 1), None);
        assert!(check("other", "home", 1).unwrap().contains("to a copy of it"));
        assert_eq!(check("own", "shed", 1), None);
        assert!(check("own", "home", 3).unwrap().contains("has expired"));
        assert!(check("own", "home", -1).unwrap().contains("not valid yet"));
    }

    #[test]
    fn only_the_exact_certificate_spares_a_server_its_host_name_and_its_issuer() {
        let Some(directory) = fresh_certificates() else { return };
        let presented = &certificates(&directory.path().join("server.pem")).unwrap()[0];
        let check = |ca: &str| {
            let files = TlsFiles { ca: Some(directory.path().join(ca)), ..TlsFiles::default() };
            let host = "bridge".try_into().unwrap();
            let checked =
                verifier(&files).unwrap().verify_server_cert(presented, &[], &host, &[], UnixTime::now());
            checked.err().map(|error| cause(&TlsError::Rustls(error).into()))
        };
        assert_eq!(check("server.pem"), None);
        assert!(check("ca.pem").unwrap().contains("another host name"));
        assert!(check("client.pem").is_some());
    }

    #[test]
    fn an_error_of_rustls_is_shown_in_words() {
        let shown = |error: rustls::Error| TlsError::Rustls(error).to_string();
        assert_eq!(shown(CertificateError::BadSignature.into()), "invalid peer certificate: bad signature");
        let missing = rustls::InvalidMessage::MissingData("u8");
        assert_eq!(shown(missing.into()), "received corrupt message of type missing data");
    }
}
