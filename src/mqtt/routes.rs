//! Which filters an ingress subscribes to, and which of its topic entries get a record.
//!
//! A broker may deliver a record once for each filter that matches. So the ingress subscribes only to the
//! filters that no other one covers, and itself gives a record to each of its topic entries that matches.
//!
//! Two of these filters may still overlap, as `a/+` and `+/b` do. Each of them then has a *subscription
//! identifier* of MQTT 5. A broker sends a copy of the record for each filter, or one copy with all
//! identifiers. A copy goes only to the topics that its filters serve, so each topic gets the record once.

use xxhash_rust::xxh3::xxh3_64;

use crate::config::{IngressTopics, Qos, RetainedPolicy, Subscription, TopicPattern};

/// One subscription at the broker, which serves all of the ingress's topic entries that its filter covers.
pub struct WidestFilter<'a> {
    /// The index of the ingress's first topic entry with this filter.
    pub index: usize,
    pub pattern: &'a TopicPattern,
    pub qos: Qos,
    pub retained: RetainedPolicy,
    /// The subscription identifier, if the filter overlaps another one.
    pub identifier: Option<u32>,
}

/// Returns the filters to subscribe to, in the order of the topics.
pub fn filters(topics: &[Subscription]) -> Vec<WidestFilter<'_>> {
    let mut filters = widest(topics.iter().enumerate());
    let unshared: Vec<_> = filters.iter().map(|it| it.pattern).filter(|it| !it.is_shared()).collect();
    for filter in &mut filters {
        let overlaps = |other: &&TopicPattern| *other != filter.pattern && other.overlaps(filter.pattern);
        if !filter.pattern.is_shared() && unshared.iter().any(overlaps) {
            filter.identifier = Some(identifier_of(filter.pattern));
        }
        for topic in topics.iter().filter(|topic| filter.pattern.contains(&topic.pattern)) {
            filter.qos = filter.qos.max(topic.qos);
            if topic.retained == RetainedPolicy::Taken {
                filter.retained = RetainedPolicy::Taken;
            }
        }
    }
    filters
}

fn widest<'a>(topics: impl Iterator<Item = (usize, &'a Subscription)>) -> Vec<WidestFilter<'a>> {
    let mut filters: Vec<WidestFilter<'_>> = Vec::new();
    for (index, Subscription { pattern, qos, retained, .. }) in topics {
        if !filters.iter().any(|filter| filter.pattern.contains(pattern)) {
            filters.retain(|filter| !pattern.contains(filter.pattern));
            filters.push(WidestFilter { index, pattern, qos: *qos, retained: *retained, identifier: None });
        }
    }
    filters
}

/// Derives a filter's subscription identifier from its text alone. It must stay the same when the module
/// changes, because records queued at the broker still carry it.
fn identifier_of(pattern: &TopicPattern) -> u32 {
    let below_max = xxh3_64(pattern.filter.as_bytes()) % u64::from(IDENTIFIER_MAX);
    u32::try_from(below_max).unwrap_or(0) + 1
}

/// The greatest Variable Byte Integer.
const IDENTIFIER_MAX: u32 = (1 << 28) - 1;

/// One received copy of a record, with the subscription identifiers that say for which filters the broker
/// sent it.
pub(crate) struct ReceivedCopy<'a> {
    /// The subscribed filters that match the record. It is empty if the copy has the identifier of none of
    /// them, and so counts as the only copy.
    filters: Vec<WidestFilter<'a>>,
    identifiers: &'a [u32],
}

impl<'a> ReceivedCopy<'a> {
    pub(crate) fn new(topics: &'a IngressTopics, name: &str, identifiers: &'a [u32]) -> Self {
        let mut filters = Vec::new();
        if !identifiers.is_empty() {
            filters = widest(topics.with_filter_for(name).filter(|(_, topic)| !topic.pattern.is_shared()));
            // If no current filter has one of these identifiers, the record was queued for a filter that has
            // since been replaced. Treat it as the only copy.
            if !filters.iter().any(|filter| identifiers.contains(&identifier_of(filter.pattern))) {
                filters.clear();
            }
        }
        Self { filters, identifiers }
    }

    /// Whether this copy of the record is meant for `topic`. It is if it has the identifier of the first
    /// subscribed filter that covers the topic, or has no known identifier.
    pub(crate) fn is_for(&self, topic: &Subscription) -> bool {
        let serving = self.filters.iter().find(|filter| filter.pattern.contains(&topic.pattern));
        serving.is_none_or(|filter| self.identifiers.contains(&identifier_of(filter.pattern)))
    }
}

impl Subscription {
    /// Returns a name that identifies this topic entry within its ingress: its pattern, targets and method.
    /// It omits the payload format and the target id, so that a dead letter still finds the entry after those
    /// are corrected.
    pub fn route_name(&self) -> String {
        let mut words = vec![self.pattern.text.as_str()];
        words.extend(self.targets.iter().map(|target| target.as_str()));
        words.extend(self.method.as_deref());
        words.join(" ")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::config::{IdSource, PayloadFormat};

    fn topics(patterns: &[impl AsRef<str>]) -> IngressTopics {
        let topic = |pattern: &str| Subscription {
            pattern: TopicPattern::parse(pattern).unwrap(),
            qos: Qos::ExactlyOnce,
            retained: RetainedPolicy::Taken,
            format: PayloadFormat::Raw,
            value_type: None,
            targets: Vec::new(),
            method: None,
            id: IdSource::None,
            message_id: None,
        };
        patterns.iter().map(|pattern| topic(pattern.as_ref())).collect::<Vec<_>>().into()
    }

    #[test]
    fn only_filters_that_overlap_have_identifiers_and_keep_them_in_any_order() {
        let identifiers = |patterns: &[&str]| -> Vec<_> {
            filters(&topics(patterns)).iter().map(|filter| filter.identifier).collect()
        };
        let first = identifiers(&["z/{id}", "{id}/status", "a/b/c", "$share/g/z/+"]);
        assert!(matches!(first[..], [Some(one), Some(other), None, None] if one != other));
        assert_eq!(identifiers(&["+/status", "z/+"]), [first[1], first[0]]);
    }

    #[test]
    fn a_record_that_was_queued_for_a_former_filter_goes_to_all_topics() {
        let topics = topics(&["z/#", "+/status"]);
        let former = [identifier_of(&TopicPattern::parse("z/+").unwrap())];
        for identifiers in [&former[..], &[]] {
            assert!(
                topics.iter().all(|topic| ReceivedCopy::new(&topics, "z/status", identifiers).is_for(topic))
            );
        }
    }

    proptest! {
        #![proptest_config(crate::properties::seeded())]

        #[test]
        fn each_matching_topic_gets_a_record_once_however_the_broker_copies_it(
            patterns in prop::collection::vec("(a|b|\\$a|\\+|a\\{x\\})(/(a|b|\\+)){0,2}(/#)?", 1..6),
            name in "(a|b|ab|\\$a)(/(a|b|)){0,2}",
            sends_one_copy: bool,
        ) {
            let topics = topics(&patterns);
            let subscribed = filters(&topics).into_iter().filter(|it| it.pattern.filter_matches(&name));
            let mut copies: Vec<Vec<u32>> = subscribed.map(|it| Vec::from_iter(it.identifier)).collect();
            if sends_one_copy {
                copies = vec![copies.concat()];
            }
            let one_by_one = topics.iter().filter(|topic| topic.pattern.matches(&name));
            prop_assert!(topics.matching(&name).eq(one_by_one));
            for topic in topics.matching(&name) {
                let taken = copies.iter().filter(|copy| ReceivedCopy::new(&topics, &name, copy).is_for(topic));
                prop_assert_eq!(taken.count(), 1, "{}", &topic.pattern.text);
            }
        }
    }
}
