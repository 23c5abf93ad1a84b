//! Reads the expiry dates of the module's certificates, which rustls checks but does not expose.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use fogfun_core::admin::CertificateStatus;
use fogfun_core::value::credentials::CertificateUse;
use fogfun_process::clock::wall_ms;
use pkcs8::der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use pkcs8::der::{Decode, Reader, SliceReader, Tag, Tagged};

pub type CertificateFiles = BTreeMap<PathBuf, CertificateUse>;

/// For each file, returns the dates of the certificate that expires first. Skips a file that cannot be read,
/// because the connection that needs the file reports the error.
pub fn read(files: &CertificateFiles) -> Vec<CertificateStatus> {
    files.iter().filter_map(|(path, used)| first_to_end(path, *used, wall_ms())).collect()
}

/// The current expiry dates of the certificate files, also after a renewal. A thread reads the files, so that
/// a slow disk does not hold up `status`.
pub struct CertificateWatch(Arc<Mutex<Vec<CertificateStatus>>>);

impl CertificateWatch {
    pub(crate) fn start(files: CertificateFiles) -> Self {
        let newest = Arc::new(Mutex::new(read(&files)));
        let watch = Arc::downgrade(&newest);
        if !files.is_empty() {
            let follow = move || {
                loop {
                    std::thread::sleep(READ_EVERY);
                    let Some(newest) = watch.upgrade() else { return };
                    let certificates = read(&files);
                    *newest.lock().unwrap_or_else(PoisonError::into_inner) = certificates;
                }
            };
            if let Err(error) = std::thread::Builder::new().name("certificates".to_owned()).spawn(follow) {
                log::warn!("`status` will not notice a renewed certificate: {error}");
            }
        }
        Self(newest)
    }

    pub(crate) fn status(&self) -> Vec<CertificateStatus> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

fn first_to_end(path: &Path, used: CertificateUse, now_ms: u64) -> Option<CertificateStatus> {
    let certificates = super::certificates(path).ok()?;
    let mut all: Vec<_> = certificates.iter().filter_map(|der| CertificateValidity::parse(der)).collect();
    if used == CertificateUse::Trusted {
        if all.len() > AUTHORITIES_MAX {
            return None;
        }
        // Ignore a CA certificate if the file has one with the same subject that expires later: during a
        // renewal, the file contains both.
        let others = all.clone();
        all.retain(|it| {
            !others.iter().any(|other| other.subject == it.subject && other.ends_ms > it.ends_ms)
        });
        let is_recent = |it: &CertificateValidity<'_>| now_ms < it.ends_ms + EXPIRED_SHOWN_MS;
        if all.iter().any(is_recent) {
            all.retain(is_recent);
        }
    }
    let CertificateValidity { begins_ms, ends_ms, .. } = all.into_iter().min_by_key(|it| it.ends_ms)?;
    Some(CertificateStatus { file: path.display().to_string(), begins_ms, ends_ms })
}

#[derive(Clone)]
struct CertificateValidity<'a> {
    subject: &'a [u8],
    begins_ms: u64,
    ends_ms: u64,
}

impl<'a> CertificateValidity<'a> {
    /// Parses the subject and the validity dates of a DER certificate (RFC 5280, section 4.1).
    fn parse(certificate: &'a [u8]) -> Option<Self> {
        let signed = *elements(AnyRef::from_der(certificate).ok()?)?.first()?;
        let mut fields = elements(signed)?;
        // Drop the optional version field, so that the others have fixed positions. It is the only
        // context-specific field before the subject.
        fields.retain(|field| !field.tag().is_context_specific());
        let [_serial, _algorithm, _issuer, validity, subject, ..] = fields[..] else { return None };
        let [begins, ends] = elements(validity)?[..] else { return None };
        Some(Self {
            subject: subject.value(),
            begins_ms: unix_ms(begins).unwrap_or(0),
            ends_ms: unix_ms(ends)?,
        })
    }
}

fn elements(sequence: AnyRef<'_>) -> Option<Vec<AnyRef<'_>>> {
    let mut reader = SliceReader::new(sequence.value()).ok()?;
    let mut elements = Vec::new();
    while !reader.is_finished() {
        elements.push(AnyRef::decode(&mut reader).ok()?);
    }
    Some(elements)
}

fn unix_ms(time: AnyRef<'_>) -> Option<u64> {
    let since_1970 = match time.tag() {
        Tag::UtcTime => time.decode_as::<UtcTime>().ok()?.to_unix_duration(),
        _ => time.decode_as::<GeneralizedTime>().ok()?.to_unix_duration(),
    };
    Some(since_1970.as_secs() * 1000)
}

const READ_EVERY: Duration = Duration::from_secs(10);
/// How long an expired CA certificate is reported if its file has a later one. After 14 days, a connection
/// that needs it has raised its own alarm.
const EXPIRED_SHOWN_MS: u64 = 14 * 86_400_000;
/// A CA file with more certificates than this gets no expiry warning. It is treated as a system bundle, in
/// which some unused CA is always about to expire.
const AUTHORITIES_MAX: usize = 20;

#[cfg(test)]
mod tests {
    use super::super::run_openssl;
    use super::*;

    #[test]
    fn the_first_end_of_a_file_counts_unless_an_authority_is_renewed() {
        let script = "
            new() { openssl req -x509 -newkey ed25519 -nodes -keyout key -subj /CN=$1 -days $2; }
            new home 2 > old; new home 20000 > new; new shed 9 > shed
            cat new old shed > all
            for _ in $(seq 21); do cat shed; done > bundle";
        let Some(directory) = run_openssl(script) else { return };
        let days = |file: &str, used| {
            let first = first_to_end(&directory.path().join(file), used, wall_ms())?;
            Some((first.ends_ms - first.begins_ms) / 86_400_000)
        };
        assert_eq!(days("new", CertificateUse::Presented), Some(20_000));
        assert_eq!(days("all", CertificateUse::Presented), Some(2));
        assert_eq!(days("all", CertificateUse::Trusted), Some(9));
        assert_eq!(days("bundle", CertificateUse::Trusted), None);
        assert_eq!(days("key", CertificateUse::Presented), None);
    }

    #[test]
    fn an_authority_beside_a_later_one_is_ignored_14_days_after_its_end() {
        let script = "
            new() { openssl req -x509 -newkey ed25519 -nodes -keyout key -subj /CN=$1 -days $2; }
            (new old 100; new home 200) > all";
        let Some(directory) = run_openssl(script) else { return };
        let on_day = |day: u64, used| {
            let first = first_to_end(&directory.path().join("all"), used, wall_ms() + day * 86_400_000)?;
            Some((first.ends_ms - first.begins_ms) / 86_400_000)
        };
        let ends = [90, 113, 115, 201, 300].map(|day| on_day(day, CertificateUse::Trusted));
        assert_eq!(ends, [100, 100, 200, 200, 100].map(Some));
        assert_eq!(on_day(115, CertificateUse::Presented), Some(100));
    }
}
