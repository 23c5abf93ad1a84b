//! The listener's part of the status. Counts are since the start.

use serde::{Deserialize, Serialize};

use super::alarm_kind::AlarmKeyword;
use super::sites::{RivalStatus, SiteReport, SitesStatus};

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct ListenerStatus {
    pub is_serving: bool,
    /// The boards that the listener waits for before it stores its first key.
    pub older_boards: Vec<String>,
    pub connected: u64,
    /// Persistent sessions without a connection.
    pub absent: u64,
    /// Records that clients have published, without repeats.
    pub received: u64,
    /// Records of clients that no ingress has taken. The ingresses count the others.
    pub without_ingress: u64,
    /// Records of clients that have had a subscriber.
    pub relayed: u64,
    /// Records of clients that the access list has forbidden.
    pub forbidden: u64,
    /// Records of clients with QoS 1 or 2 that wait for their acknowledgement.
    pub unacknowledged: u64,
    pub sent: u64,
    /// Records for subscribers that are unsent or in flight.
    pub queued: u64,
    /// The storage that queues take.
    pub queued_bytes: u64,
    /// Records that full queues, persistent sessions that have ended, or a move from a broker have lost, and
    /// those that were refused for their topic or size, or with QoS 0 have not reached a closed intake.
    pub dropped: u64,
    /// Records that had expired, were larger than their subscriber allows, were only in memory when its
    /// connection ended, or told a bridge's state.
    pub discarded: u64,
    pub repeats: u64,
    pub repeats_without_dup: u64,
    pub retained: u64,
    pub retained_bytes: u64,
    /// Records of clients that reached no ingress and no subscriber, and were not retained.
    pub unrouted: u64,
    /// The topic of the last such record, and the topic of an ingress that is most like it.
    pub unrouted_topic: String,
    pub nearest_topic: Option<String>,
    /// Results that were not retained, and reached no ingress and no subscriber. A subscriber with QoS 0
    /// counts only for a result with QoS 0.
    pub unheard: u64,
    /// The topic of the last such result.
    pub unheard_topic: String,
    /// Clients that a downtime or a standby has cut off, and that have not returned. They have a minute.
    pub expected: u64,
    /// The results of that minute that are kept in memory for the clients that return.
    pub kept_results: u64,
    /// How often a session was visited for its packets, records or timeouts.
    pub turns: u64,
    pub memory_bytes: u64,
    pub memory_bytes_max: u64,
    /// Up to 100 clients, those with losses or queues first.
    pub clients: Vec<ClientStatus>,
    /// The id of a client that publishes with QoS 2 without a persistent session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clean_with_qos_2: Option<String>,
    /// The sessions that module.yaml lists, in its order, and then those of the sites.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub declared: Vec<DeclaredStatus>,
    /// The sessions in use that have the client id of a site, and can expire although others are declared.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub undeclared: Vec<ClientStatus>,
    /// Set if the listener has a pattern of sites, and has read their sessions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sites: Option<SitesStatus>,
    /// The latest event of each kind, the oldest first.
    pub troubles: Vec<ListenerTrouble>,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct ClientStatus {
    pub id: String,
    pub user: Option<String>,
    /// `None` while the client is absent.
    pub address: Option<String>,
    pub is_kept: bool,
    pub uses_qos_2: bool,
    pub queued: u64,
    pub dropped: u64,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct DeclaredStatus {
    pub id: String,
    pub user: Option<String>,
    /// Whether the session is one of the site `user`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_site: bool,
    /// Whether the client has connected since the session began.
    pub has_connected: bool,
    /// When the client left or the session began, in milliseconds of runtime time. `None` while connected.
    pub away_since_ms: Option<u64>,
    /// When the session ends, in milliseconds of runtime time. Set while `usersFile` lacks the site's user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
    pub queued: u64,
    pub queued_bytes: u64,
    /// The session's `queueBytesMax`, or less if all queues together would fill their storage earlier.
    pub queued_bytes_max: u64,
    pub dropped: u64,
    /// The records that a restored snapshot had queued, until the operator accepts their loss.
    pub lost_in_restore: u64,
    /// The declared topics that the access list does not let the client read.
    pub unreadable: Vec<String>,
    /// The last topic that the client has tried to write since it connected, and still may not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unwritable: Option<String>,
    /// The last topic that the client has written since it connected, and that still has no receiver.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unrouted: Option<String>,
    /// Why a login with this client id was last refused, during the present absence.
    pub refusal: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rival: Option<RivalStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub report: Option<SiteReport>,
    /// When the report came, in milliseconds of runtime time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reported_ms: Option<u64>,
    /// Whether the newest report could not be read.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_invalid_report: bool,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct ListenerTrouble {
    pub kind: AlarmKeyword,
    pub text: String,
    pub count: u64,
    /// In milliseconds of runtime time.
    pub last_ms: u64,
}

impl DeclaredStatus {
    /// How full the queue is.
    pub fn percent(&self) -> u64 {
        self.queued_bytes.saturating_mul(100) / self.queued_bytes_max.max(1)
    }
}

impl ListenerStatus {
    /// The troubles of the last ten minutes before the runtime time `now_ms`, the newest first.
    pub fn recent(&self, now_ms: u64) -> impl Iterator<Item = &ListenerTrouble> {
        self.troubles.iter().rev().filter(move |trouble| now_ms.saturating_sub(trouble.last_ms) < 600_000)
    }
}
