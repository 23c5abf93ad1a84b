//! How long items have waited in a node's queues, and the share of records that its ingresses, egresses and
//! listener refuse.

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct QueueStatus {
    pub kind: QueueKind,
    /// The function type, the ingress, the egress or the quoted client id. Empty for timers.
    pub name: String,
    /// The items that wait. For timers it includes those that are not due yet.
    pub length: u64,
    /// How long the oldest item has waited, or for how long a timer has been due.
    pub age_ms: u64,
    /// Whether the oldest item has waited for a minute or more, and the queue is not catching up.
    pub is_behind: bool,
}

#[derive(Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
#[serde(rename_all = "kebab-case")]
pub enum QueueKind {
    #[default]
    Mailboxes,
    Timers,
    Operations,
    Results,
    Questions,
    Subscriber,
    /// The records that an ingress may read from Kafka.
    Kafka,
}

/// How many items an ingress, an egress or the listener has handled in the last minutes, and how many it
/// refused.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(default)]
pub struct RefusalStatus {
    pub name: String,
    pub all: u64,
    pub refused: u64,
    /// The reason of the last refusal.
    pub reason: String,
}

impl RefusalStatus {
    pub fn is_mostly_refused(&self) -> bool {
        self.refused >= REFUSALS_MIN && self.refused > self.all / 2
    }
}

/// The fewest refused messages that are reported. With fewer, their percentage means little.
const REFUSALS_MIN: u64 = 10;

impl QueueStatus {
    /// Names the items of the queue, as in "the results for example/out".
    pub fn items(&self) -> String {
        let name = &self.name;
        match self.kind {
            QueueKind::Mailboxes => format!("the messages for {name}"),
            QueueKind::Timers => "the timers".to_owned(),
            QueueKind::Operations => format!("the operations of {name}"),
            QueueKind::Results => format!("the results for {name}"),
            QueueKind::Questions => format!("the questions to {name}"),
            QueueKind::Subscriber => format!("the messages for the client {name}"),
            QueueKind::Kafka => format!("the records in Kafka for {name}"),
        }
    }
}

impl QueueKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Mailboxes => "mailboxes",
            Self::Timers => "timers",
            Self::Operations => "operations",
            Self::Results => "results",
            Self::Questions => "questions",
            Self::Subscriber => "subscriber",
            Self::Kafka => "kafka",
        }
    }
}
