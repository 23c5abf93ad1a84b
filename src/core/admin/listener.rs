//! The status of the listener, the node's own MQTT server. Counts are since the node started.

use serde::{Deserialize, Serialize};

use super::alarm_kind::AlarmKeyword;
use super::sites::{RivalStatus, SiteReport, SitesStatus};

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct ListenerStatus {
    pub is_serving: bool,
    pub connected: u64,
    /// The number of persistent sessions whose client is not connected.
    pub absent: u64,
    /// Records that clients have published, without repeats.
    pub received: u64,
    /// Records from clients that matched no ingress. The ingresses count the other records.
    pub without_ingress: u64,
    /// Records from clients that had at least one subscriber.
    pub relayed: u64,
    /// Records from clients that the access list denied.
    pub forbidden: u64,
    /// Records of clients with QoS 1 or 2 that wait for their acknowledgement.
    pub unacknowledged: u64,
    pub sent: u64,
    /// Records for subscribers that are unsent or in flight.
    pub queued: u64,
    /// The bytes of storage that the queues use.
    pub queued_bytes: u64,
    /// Records lost to a full queue, to the end of a persistent session, or to the switch from an external
    /// broker to the listener. It includes records refused for their topic or size, and QoS 0 records dropped
    /// because the node accepted no input.
    pub dropped: u64,
    /// Records that were not delivered because they had expired, were larger than their subscriber allows,
    /// were only in memory when the subscriber's connection closed, or were a bridge's notification of its
    /// state.
    pub discarded: u64,
    pub repeats: u64,
    pub repeats_without_dup: u64,
    pub retained: u64,
    pub retained_bytes: u64,
    /// Records of clients that reached no ingress and no subscriber, and were not retained.
    pub unrouted: u64,
    /// The topic of the last unrouted record, and the most similar topic of an ingress.
    pub unrouted_topic: String,
    pub nearest_topic: Option<String>,
    /// Counts the functions' results that had no receiver: they were not retained, and matched no ingress and
    /// no subscriber. A subscriber with QoS 0 counts as a receiver only of a result with QoS 0.
    pub unheard: u64,
    /// The topic of the last result that `unheard` counts.
    pub unheard_topic: String,
    /// The number of subscribers that have not reconnected since the node, or the standby board that relayed
    /// their connection, stopped. The listener keeps results for them for one minute.
    pub expected: u64,
    /// The results that are kept in memory for the `expected` clients.
    pub kept_results: u64,
    /// How often the listener has processed a client session's packets, queued records or timeouts.
    pub turns: u64,
    pub memory_bytes: u64,
    pub memory_bytes_max: u64,
    /// Up to 100 clients, those with losses or queues first.
    pub clients: Vec<ClientStatus>,
    /// The id of a client that publishes with QoS 2 without a persistent session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clean_with_qos_2: Option<String>,
    /// The client sessions that module.yaml lists, in its order, and then those of the sites (remote nodes).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub declared: Vec<DeclaredStatus>,
    /// The sessions in use whose client id looks like that of a site (a remote node), but that are not
    /// declared, and so can expire.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub undeclared: Vec<ClientStatus>,
    /// The status of the remote sites that connect to this node. Set if the listener has a pattern for their
    /// names, and has read their sessions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sites: Option<SitesStatus>,
    /// The listener's latest problem of each kind, the oldest first.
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

/// Selects the clients that match every field that is set.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct ClientQuery {
    pub id: Option<String>,
    /// Text to find in a client's id, user or subscriptions, ignoring case. With `id`, it selects among that
    /// client's subscriptions.
    pub text: Option<String>,
    /// The id after which the list begins.
    pub after: Option<String>,
    pub entries_max: u32,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
pub struct ClientEntry {
    pub client: ClientStatus,
    /// The first of the client's matching subscriptions, and the number of all that match.
    pub subscriptions: Vec<SubscriptionEntry>,
    pub subscriptions_count: u64,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct SubscriptionEntry {
    pub filter: String,
    pub qos: u8,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct DeclaredStatus {
    pub id: String,
    pub user: Option<String>,
    /// Whether the session belongs to the site (remote node) that `user` identifies.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_site: bool,
    /// Whether the client has connected since the session began.
    pub has_connected: bool,
    /// When the client left or the session began, in milliseconds of runtime time. `None` while connected.
    pub away_since_ms: Option<u64>,
    /// When the session expires, in milliseconds of runtime time. Set while the site's user is not in
    /// `usersFile`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
    pub queued: u64,
    pub queued_bytes: u64,
    /// The session's `queueBytesMax`, or less if all queues together would fill their storage earlier.
    pub queued_bytes_max: u64,
    pub dropped: u64,
    /// The number of this client's queued records that were lost when a snapshot was restored. They are
    /// reported until the operator accepts the loss.
    pub lost_in_restore: u64,
    /// The declared topics that the access list does not let the client read.
    pub unreadable: Vec<String>,
    /// The last topic on which the access list denied this client a publish on this connection, if it still
    /// denies it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unwritable: Option<String>,
    /// The last topic on which the client published on this connection without reaching any receiver, if the
    /// topic still has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unrouted: Option<String>,
    /// Why a login with this client id was last refused since the client disconnected.
    pub refusal: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rival: Option<RivalStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub report: Option<SiteReport>,
    /// When the site's own status report arrived at this hub, in milliseconds of runtime time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reported_ms: Option<u64>,
    /// Whether the site's newest status report could not be decoded.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_invalid_report: bool,
}

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct ListenerTrouble {
    pub kind: AlarmKeyword,
    pub text: String,
    pub count: u64,
    /// When the problem last occurred, in milliseconds of runtime time.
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
