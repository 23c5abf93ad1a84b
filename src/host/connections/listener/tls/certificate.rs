//! Reads the listener's certificate and key.

use std::sync::Arc;

use fogfun_mqtt::listener::TlsConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{InconsistentKeys, ServerConfig};

use crate::connections::tls::{TlsError, certificates, describe, is_of_older_version, private_key, provider};

/// Reads the certificate and its key, and checks that they belong together.
pub fn server_config(files: &TlsConfig) -> Result<Arc<ServerConfig>, CertificateError> {
    let chain = certificates(&files.certificate_file)?;
    let key = private_key(&files.key_file, None)?;
    let certified = certified_key(chain, key)
        .map_err(|source| CertificateError::Unfit { files: Box::new(files.clone()), source })?;
    let mut config = ServerConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
    // MQTT connections last long, so a resumed session would save little and cost memory.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, rustls::Error> {
    let certified = CertifiedKey::new(chain, provider().key_provider.load_private_key(key)?);
    match certified.keys_match() {
        // rustls can serve a certificate older than X.509 version 3, but cannot parse it to compare the keys.
        // So search it for the bytes of the public key, which has only one encoding in DER.
        Err(rustls::Error::InvalidCertificate(error)) if is_of_older_version(&error) => {
            let public_key = certified.key.public_key().ok_or(InconsistentKeys::Unknown)?;
            if !certified.end_entity_cert()?.windows(public_key.len()).any(|part| *part == *public_key) {
                return Err(InconsistentKeys::KeyMismatch.into());
            }
        }
        checked => checked?,
    }
    Ok(certified)
}

fn describe_files(files: &TlsConfig, error: &rustls::Error) -> String {
    let certificate = files.certificate_file.display();
    let key = files.key_file.display();
    let words = describe(error);
    match error {
        rustls::Error::InconsistentKeys(_) => {
            format!("the key in {key} does not belong to the first certificate in {certificate}")
        }
        rustls::Error::NoCertificatesPresented => format!("{certificate} contains no certificate"),
        rustls::Error::InvalidCertificate(_) => {
            format!("{certificate}: {words}; issue the certificate again")
        }
        _ => format!(
            "{key}: {words}; use one of these key types: RSA with at least 2,048 bits, ECDSA P-256 or \
             P-384, or Ed25519"
        ),
    }
}

/// Why the listener cannot serve TLS.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    #[error(transparent)]
    Read(#[from] TlsError),
    #[error("{}", describe_files(files, source))]
    Unfit { files: Box<TlsConfig>, source: rustls::Error },
    #[error(transparent)]
    Versions(#[from] rustls::Error),
}
