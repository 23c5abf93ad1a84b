//! What a site, a node that connects to the MQTT listener of another node, reports to that node, its hub; and
//! what the hub's status says about its sites.
//!
//! A report is sent as JSON. Site and hub may run different versions, so it is read leniently, like a status.

use serde::{Deserialize, Serialize};

use super::alarm_kind::AlarmKeyword;
use super::lenient;

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct SiteReport {
    /// The first line of the site's `status`.
    pub headline: String,
    /// The problems that need attention, the worst first.
    pub alarms: Vec<ReportedAlarm>,
    /// Names a method of the site's application that has skipped all the records it recently received.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skipping: Option<String>,
    pub fogfun_version: String,
    pub application_version: String,
    /// The free space on the disk of the data directory.
    pub free_bytes: Option<u64>,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct ReportedAlarm {
    pub kind: AlarmKeyword,
    pub text: String,
}

/// The part of a hub's status that concerns its sites in general, not one client session.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct SitesStatus {
    /// How long a site may be disconnected before `status` reports it as a problem.
    pub away_max_ms: u64,
    pub left_out: Vec<LeftOutSite>,
    /// The latest topics on which the hub published a result that nothing received, newest first. A topic is
    /// left out once a session declared in the module subscribes to it.
    pub lost_results: Vec<LostResult>,
    /// The topic of a buffered result that is lost unless a subscriber reconnects within a minute of the
    /// node's start.
    pub awaited_topic: Option<String>,
    /// Whether the listener has no `accessFile`, and therefore refuses the sites.
    pub lacks_access_list: bool,
}

/// The last result on one topic that a hub published with QoS 1 or 2 and that reached no site, subscriber or
/// ingress.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct LostResult {
    pub topic: String,
    /// When the result was lost, in milliseconds of runtime time.
    pub at_ms: u64,
}

/// A site (a downstream node) for which the MQTT listener could not create all its sessions.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct LeftOutSite {
    pub user: String,
    pub why: String,
}

/// A second client that tried to use a site's session while the first client was still connected. Times are
/// in milliseconds of runtime time.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct RivalStatus {
    pub address: String,
    /// The network address of the first client, which held the session.
    pub holder_address: String,
    pub first_refused_ms: u64,
    pub last_refused_ms: u64,
    /// When the site's MQTT session last passed between the two clients that compete for it.
    pub taken_ms: Option<u64>,
}

impl SiteReport {
    /// An MQTT packet size that is enough for any [bounded](Self::bounded) status report of a site.
    pub const PACKET_BYTES_MAX: usize = 4_096;
    /// Describes a payload that [`decode`](Self::decode) refuses.
    pub const INVALID: &str = "a report that is not JSON of at most 4 KiB with a `headline`";

    pub fn encode(&self) -> String {
        serde_json::to_value(self).unwrap_or_default().to_string()
    }

    /// Returns `None` for a payload that is too large, or is not a JSON object with a headline.
    pub fn decode(payload: &[u8]) -> Option<Self> {
        if payload.len() > Self::PACKET_BYTES_MAX {
            return None;
        }
        let report: Self = lenient::read(&serde_json::from_slice(payload).ok()?).ok()?;
        (!report.headline.is_empty()).then(|| report.bounded())
    }

    /// Returns the report with its alarm list and texts truncated. Alarm kinds and versions are reduced to
    /// plain words, because they become labels of metrics.
    #[must_use]
    pub fn bounded(&self) -> Self {
        let alarm = |alarm: &ReportedAlarm| ReportedAlarm {
            kind: word(&alarm.kind.to_string()).into(),
            text: line(&alarm.text),
        };
        Self {
            headline: line(&self.headline),
            alarms: self.alarms.iter().take(ALARMS_MAX).map(alarm).collect(),
            skipping: self.skipping.as_deref().map(line),
            fogfun_version: word(&self.fogfun_version),
            application_version: word(&self.application_version),
            free_bytes: self.free_bytes,
        }
    }
}

impl RivalStatus {
    /// Whether a second client keeps trying to connect to a site's session that is already in use.
    pub fn persists(&self, now_ms: u64) -> bool {
        self.last_refused_ms.saturating_sub(self.first_refused_ms) >= RIVAL_GRACE_MS && !self.has_left(now_ms)
    }

    /// Whether the site's MQTT session recently passed between the two clients that compete for it.
    pub fn has_taken(&self, now_ms: u64) -> bool {
        self.taken_ms.is_some_and(|at_ms| now_ms.saturating_sub(at_ms) < TAKEN_SHOWN_MS)
    }

    /// Whether the second client that wanted a site's session has stopped trying to connect.
    pub fn has_left(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.last_refused_ms) >= RIVAL_SILENCE_MS
    }
}

fn line(text: &str) -> String {
    let mut line = text.replace(char::is_control, " ");
    if line.len() > LINE_BYTES_MAX {
        line.truncate(line.floor_char_boundary(LINE_BYTES_MAX - '…'.len_utf8()));
        line.push('…');
    }
    line.shrink_to_fit();
    line
}

fn word(text: &str) -> String {
    let is_plain = |letter: &char| letter.is_ascii_alphanumeric() || "-_.+".contains(*letter);
    text.chars().filter(is_plain).take(WORD_BYTES_MAX).collect()
}

/// The most alarms that a site lists in its report to the hub. Chosen: the headline still counts all alarms,
/// and a report uses less than 2 KB of the hub's memory.
const ALARMS_MAX: usize = 5;
const LINE_BYTES_MAX: usize = 240;
const WORD_BYTES_MAX: usize = 40;
/// How long two clients may compete for a site's session before that is reported. Chosen: a site with three
/// boards has two clients for a few seconds during a takeover.
const RIVAL_GRACE_MS: u64 = 5_000;
/// A second client that wanted a site's session counts as gone after this long without an attempt. Chosen:
/// FogFun retries within 30 s.
const RIVAL_SILENCE_MS: u64 = 45_000;
/// How long `status` reports that a site's MQTT session passed between two boards. Chosen, not measured.
const TAKEN_SHOWN_MS: u64 = 600_000;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_largest_report_fits_into_its_packet_and_survives_the_link() {
        for text in ["\"".repeat(9_000), "ü\n".repeat(9_000), "a".repeat(9_000)] {
            let alarm = ReportedAlarm { kind: "k".repeat(9_000).into(), text: text.clone() };
            let report = SiteReport {
                headline: text.clone(),
                skipping: Some(text),
                alarms: vec![alarm; 100],
                fogfun_version: "1".repeat(9_000),
                application_version: "2".repeat(9_000),
                free_bytes: Some(u64::MAX),
            };
            let payload = report.bounded().encode();
            assert!(payload.len() + 100 < SiteReport::PACKET_BYTES_MAX, "{}", payload.len());
            assert_eq!(SiteReport::decode(payload.as_bytes()), Some(report.bounded()));
        }
    }

    #[test]
    fn a_report_of_another_version_is_read_and_its_texts_are_single_lines() {
        let alarms = json!([{ "kind": "a/#b", "text": "one\ntwo\u{1b}[2J" }]);
        let payload = json!({ "headline": "Stalled", "alarms": alarms, "later": [1] }).to_string();
        let report = SiteReport::decode(payload.as_bytes()).unwrap();
        assert_eq!(
            report.alarms,
            [ReportedAlarm { kind: "ab".to_owned().into(), text: "one two [2J".into() }]
        );
        assert_eq!(report.free_bytes, None);
    }

    #[test]
    fn other_payloads_are_no_reports() {
        let large = json!({ "headline": "a".repeat(SiteReport::PACKET_BYTES_MAX) }).to_string();
        for payload in ["", "{}", "[]", "well", r#"{"headline": 1}"#, &large] {
            assert_eq!(SiteReport::decode(payload.as_bytes()), None, "{payload}");
        }
    }
}
