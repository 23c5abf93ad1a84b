//! The expiry of the certificates that a node presents or trusts, and the warning about it.

use serde::{Deserialize, Serialize};

use super::wording::duration;

/// The certificate that expires first among those in one file.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct CertificateStatus {
    pub file: String,
    /// When the certificate becomes valid, in Unix milliseconds.
    pub begins_ms: u64,
    pub ends_ms: u64,
}

impl CertificateStatus {
    pub const ADVICE: &str = "Renew the certificate and replace the file on every board. Connections fail \
        with an expired certificate. If the file contains several certificates, remove an old one that is no \
        longer used.";

    /// Returns a warning if the certificate has expired, or expires within 14 days. A short-lived certificate
    /// causes the warning only in the last fifth of its validity.
    pub fn warning(&self, wall_ms: u64) -> Option<String> {
        let Self { file, begins_ms, ends_ms } = self;
        let notice_ms = NOTICE_MS.min(ends_ms.saturating_sub(*begins_ms) / 5);
        match ends_ms.checked_sub(wall_ms) {
            Some(left_ms) if left_ms > notice_ms => None,
            Some(left_ms) => Some(format!("The certificate in {file} expires in {}", duration(left_ms))),
            None => Some(format!("The certificate in {file} expired {} ago", duration(wall_ms - ends_ms))),
        }
    }
}

const DAY_MS: u64 = 86_400_000;
const NOTICE_MS: u64 = 14 * DAY_MS;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_begins_14_days_before_the_end_or_in_the_last_fifth() {
        let on_day = |day: u64, last_day: u64| {
            let file = "a.pem".to_owned();
            CertificateStatus { file, begins_ms: 0, ends_ms: last_day * DAY_MS }.warning(day * DAY_MS)
        };
        assert_eq!(on_day(350, 365), None);
        assert_eq!(on_day(351, 365).unwrap(), "The certificate in a.pem expires in 14 days");
        assert_eq!(on_day(368, 365).unwrap(), "The certificate in a.pem expired 3 days ago");
        assert_eq!(on_day(7, 10), None);
        assert_eq!(on_day(8, 10).unwrap(), "The certificate in a.pem expires in 2 days");
    }
}
