//! Filters as a tree of topic levels: those of all client sessions, or those of an ingress.
//!
//! A topic visits only the branches that match it. Filters have at most 201 levels, which bounds recursion.

use fogfun_core::limits::TOPIC_SLASHES_MAX;
use smol_str::SmolStr;

use super::small_map::SmallMap;
use crate::config::Qos;
use crate::topic::refused_character;

#[derive(Clone, Default, Debug)]
pub(crate) struct FilterTree<Options = SubscriptionOptions> {
    /// The subtrees, by the next topic level. The wildcards are the children `+` and `#`.
    children: SmallMap<SmolStr, Self>,
    /// The subscribers whose filter ends here, by their numbers.
    subscribers: SmallMap<u64, Options>,
}

/// The options of one subscription.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct SubscriptionOptions {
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

impl<Options: Copy + Default> FilterTree<Options> {
    pub(crate) fn insert(&mut self, filter: &str, subscriber: u64, options: Options) {
        let mut node = self;
        for level in filter.split('/') {
            if node.children.get(level).is_none() {
                node.children.insert(level.into(), Self::default());
            }
            let Some(child) = node.children.get_mut(level) else { unreachable!("it was just inserted") };
            node = child;
        }
        node.subscribers.insert(subscriber, options);
    }

    pub(super) fn remove(&mut self, filter: &str, subscriber: u64) {
        let (level, rest) = split(filter);
        let Some(child) = self.children.get_mut(level) else { return };
        match rest {
            Some(rest) => child.remove(rest, subscriber),
            None => _ = child.subscribers.remove(&subscriber),
        }
        if child.children.is_empty() && child.subscribers.is_empty() {
            self.children.remove(level);
        }
    }

    /// Appends the subscriptions that match a topic.
    pub(crate) fn find(&self, topic: &str, found: &mut Vec<(u64, Options)>) {
        if !topic.starts_with('$') {
            return self.find_levels(Some(topic), found);
        }
        // No wildcard matches a first level that begins with `$` [4.7.2-1].
        let (level, rest) = split(topic);
        if let Some(child) = self.children.get(level) {
            child.find_levels(rest, found);
        }
    }

    fn find_levels(&self, levels: Option<&str>, found: &mut Vec<(u64, Options)>) {
        if let Some(all) = self.wildcard("#") {
            found.extend_from_slice(all.subscribers.as_slice());
        }
        let Some((level, rest)) = levels.map(split) else {
            return found.extend_from_slice(self.subscribers.as_slice());
        };
        if let Some(child) = self.children.get(level) {
            child.find_levels(rest, found);
        }
        if let Some(any) = self.wildcard("+") {
            any.find_levels(rest, found);
        }
    }

    /// Returns the child for the wildcard `name`. Wildcards sort before letters and digits, so a look at the
    /// first child usually rules one out without a search.
    fn wildcard(&self, name: &str) -> Option<&Self> {
        let (first, _) = self.children.as_slice().first()?;
        if name.as_bytes().first() < first.as_bytes().first() { None } else { self.children.get(name) }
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

fn split(levels: &str) -> (&str, Option<&str>) {
    // Levels are so short that this is faster than `split_once`.
    let slash = levels.bytes().position(|byte| byte == b'/');
    slash.map_or((levels, None), |at| (&levels[..at], Some(&levels[at + 1..])))
}
