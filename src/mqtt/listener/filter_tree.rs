//! The filters of client sessions, and their options.

use fogfun_core::limits::TOPIC_SLASHES_MAX;
use smol_str::SmolStr;

use crate::config::Qos;
use crate::level_tree::LevelTree;
use crate::topic::refused_character;

pub(super) type FilterTree = LevelTree<SubscriptionOptions>;

/// The options of one subscription.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(super) struct SubscriptionOptions {
    /// The Subscription Options byte of an MQTT 5 SUBSCRIBE.
    pub(super) bits: u8,
    /// The subscription identifier, or 0.
    pub(super) identifier: u32,
}

impl SubscriptionOptions {
    /// The option bits for a Mosquitto bridge's subscriptions: No Local and Retain As Published.
    pub(super) const OF_BRIDGE: u8 = 0x0C;
    /// The options (QoS 2) of a subscription that module.yaml declares, until the client subscribes to it
    /// itself.
    pub(super) const OF_DECLARED: Self = Self { bits: Qos::ExactlyOnce as u8, identifier: 0 };

    /// Raises QoS 0 to QoS 1, so that records are queued while the client is absent.
    pub(super) fn queueing(self) -> Self {
        if self.qos() == Qos::AtMostOnce { Self { bits: self.bits | 1, ..self } } else { self }
    }

    pub(super) fn at_most(self, qos_max: Qos) -> Self {
        Self { bits: self.bits & !3 | self.qos().min(qos_max) as u8, ..self }
    }

    pub(super) fn qos(self) -> Qos {
        Qos::from_number(self.bits & 3).unwrap_or(Qos::ExactlyOnce)
    }

    pub(super) fn is_no_local(self) -> bool {
        self.bits & 4 != 0
    }

    pub(super) fn keeps_retain(self) -> bool {
        self.bits & 8 != 0
    }

    /// Whether a SUBSCRIBE with these options asks for the retained values [3.3.1-9 to -11].
    pub(super) fn wants_retained(self, is_new: bool) -> bool {
        self.bits >> 4 == 0 || self.bits >> 4 == 1 && is_new
    }
}

pub(super) fn matches(filter: &str, topic: &str) -> bool {
    matches_by(filter, topic, |wanted, level| wanted == level)
}

/// Whether a filter matches a topic. `is_level` compares each level of the filter that is not a wildcard.
pub(super) fn matches_by(filter: &str, topic: &str, is_level: impl Fn(&str, &str) -> bool) -> bool {
    if topic.starts_with('$') && filter.starts_with(['+', '#']) {
        return false;
    }
    let mut levels = topic.split('/');
    for wanted in filter.split('/') {
        match (wanted, levels.next()) {
            ("#", _) => return true,
            (_, Some(level)) if wanted == "+" || is_level(wanted, level) => {}
            _ => return false,
        }
    }
    levels.next().is_none()
}

/// Whether the listener accepts this filter [4.7.1-1, -2].
pub fn is_filter(filter: &str) -> bool {
    let slashes = filter.bytes().filter(|byte| *byte == b'/').count();
    let is_valid = |(at, level): (usize, &str)| {
        level == "+" || level == "#" && at == slashes || !level.contains(['+', '#'])
    };
    let is_plain = !filter.is_empty() && slashes <= TOPIC_SLASHES_MAX && refused_character(filter).is_none();
    is_plain && filter.split('/').enumerate().all(is_valid)
}

/// About the memory that a filter takes, in the tree and in its session, if it shares no level.
pub(super) fn filter_bytes(filter: &str) -> usize {
    64 + 2 * filter.len() + filter.split('/').count() * size_of::<(SmolStr, FilterTree)>()
}
