//! The certificates, keys and secrets of connections, as `module.yaml` names them.

use std::path::PathBuf;

use super::text::decode_whole;

/// The PEM files of a TLS connection.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct TlsFiles {
    /// Trust these authorities instead of the system's.
    pub ca: Option<PathBuf>,
    /// Our certificate and its private key.
    pub client: Option<(PathBuf, PathBuf)>,
    /// The password of an encrypted private key (PKCS#8); never printed.
    pub key_password: Option<Secret>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CertificateUse {
    Presented,
    Trusted,
}

/// Text that `Debug` does not show.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl Secret {
    /// Reads a file's content without a byte order mark and the final line ending. `None` if that is empty,
    /// or neither UTF-8 nor UTF-16.
    pub fn from_file_content(bytes: Vec<u8>) -> Option<Self> {
        let text = decode_whole(&bytes).ok()?;
        let secret = text.strip_suffix('\n').unwrap_or(&text);
        let secret = secret.strip_suffix('\r').unwrap_or(secret);
        (!secret.is_empty()).then(|| Self(secret.to_owned()))
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("<secret>")
    }
}

/// Compares two secrets in constant time.
pub fn is_same(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len()
        && one.iter().zip(other).fold(0, |found, (one, other)| found | (one ^ other)) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_the_same_however_an_editor_has_saved_it() {
        let utf16 = "\u{feff}grün\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [b"gr\xc3\xbcn".to_vec(), b"\xef\xbb\xbfgr\xc3\xbcn\r\n".to_vec(), utf16] {
            assert_eq!(Secret::from_file_content(bytes).unwrap().0, "grün");
        }
        assert_eq!(Secret::from_file_content(b"gr\xfcn".to_vec()), None, "its letter would be a guess");
        assert_eq!(Secret::from_file_content(b"\xef\xbb\xbf\n".to_vec()), None);
    }
}
