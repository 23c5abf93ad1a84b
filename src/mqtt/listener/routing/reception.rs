//! Counts the results of egresses that reach no subscriber.
//!
//! In MQTT, a topic without a subscriber is not an error. But a hub promises that results wait for its sites,
//! so a result that reaches no client there indicates a wrong topic, a missing user or a missing permission.

use fogfun_core::admin::{AlarmKind, LostResult};

use crate::config::Qos;
use crate::listener::access::TopicAction;
use crate::listener::context::{ListenerContext, ListenerState, quoted_excerpt};
use crate::listener::filter_tree::SubscriptionOptions;
use crate::listener::records::record::RecordFields;
use crate::listener::sessions::session::Session;
use crate::listener::sessions::table::SessionTable;

/// Whether subscribers received a result that no ingress subscribes to. The variants are ordered from worst
/// to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ResultReception {
    /// The result has QoS 1 or 2, and reached no client although this listener is a hub that sends to sites.
    Lost,
    /// No subscriber received the result, or only QoS 0 subscribers, which may be just debugging tools.
    Unheard,
    /// A subscriber received the result, or it was retained for later subscribers.
    Heard,
}

impl ResultReception {
    pub(crate) fn count(self, topic: &str, context: &mut ListenerContext<'_>) {
        if self == Self::Heard {
            return;
        }
        context.state.status.unheard += 1;
        topic.clone_into(&mut context.state.status.unheard_topic);
        if self == Self::Lost {
            let lost = &mut context.state.lost_results;
            lost.retain(|earlier| earlier.topic != topic);
            lost.truncate(LOST_TOPICS_MAX - 1);
            lost.insert(0, LostResult { topic: topic.to_owned(), at_ms: context.now.as_millis() });
            let text = format!(
                "a result on {} is lost: it reached no site and no subscriber",
                quoted_excerpt(topic)
            );
            context.worker.event(AlarmKind::ResultsUnheard, &text);
        }
    }
}

pub(super) fn reception_of(
    result: &RecordFields<'_>,
    found: &[(u64, SubscriptionOptions)],
    sessions: &SessionTable,
    state: &ListenerState,
) -> ResultReception {
    let sends_to_sites = state.config.sites.as_ref().is_some_and(|sites| sites.topics().next().is_some());
    // Retaining the result does not help a site that is already subscribed: it never asks for the retained
    // value.
    let has_site = || found.iter().any(|(number, _)| sessions.get(*number).is_some_and(Session::is_site));
    let must_arrive = sends_to_sites && result.qos() != Qos::AtMostOnce && (!result.retain || has_site());
    if must_arrive && !is_received(result.topic, found, sessions, state) {
        ResultReception::Lost
    } else if result.retain || is_heard(result.qos(), found) {
        ResultReception::Heard
    } else {
        ResultReception::Unheard
    }
}

/// Whether one of these subscribers may read the topic, and is connected or has a queue.
pub(crate) fn is_received(
    topic: &str,
    found: &[(u64, SubscriptionOptions)],
    sessions: &SessionTable,
    state: &ListenerState,
) -> bool {
    found.iter().any(|(session_number, options)| {
        sessions.get(*session_number).is_some_and(|session| {
            let is_there = session.connection.is_some() || session.queue.stores(options.qos());
            is_there && state.allows(session.identity(), TopicAction::Read, topic)
        })
    })
}

/// Whether a result with this QoS reaches a subscriber. A QoS 0 subscriber may be just a debugging tool, so
/// it counts only if the result has QoS 0 too.
pub(crate) fn is_heard(qos: Qos, found: &[(u64, SubscriptionOptions)]) -> bool {
    found.iter().any(|(_, options)| qos.min(Qos::AtLeastOnce) <= options.qos())
}

/// The most topics of lost results that are remembered (chosen: more than `status` lists, so that fixing one
/// topic reveals the next).
const LOST_TOPICS_MAX: usize = 16;
