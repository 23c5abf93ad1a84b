//! Counts the results that miss their subscribers.
//!
//! To MQTT, a topic without a subscriber is no fault. But a hub promises that results wait for its sites, so
//! one that reaches nothing there shows a wrong topic, a missing user or a missing right.

use fogfun_core::admin::{AlarmKind, LostResult};

use super::context::{ListenerContext, quoted};

/// How far a result has come that no ingress takes. The worst comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reach {
    /// The result has QoS 1 or 2, and no client of a hub has got it.
    Lost,
    /// At most subscribers with QoS 0 have got it, which may only be watching.
    Unheard,
    /// A subscriber has got the result, or finds it retained.
    Heard,
}

impl Reach {
    pub(super) fn count(self, topic: &str, context: &mut ListenerContext<'_>) {
        if self == Self::Heard {
            return;
        }
        context.common.status.unheard += 1;
        topic.clone_into(&mut context.common.status.unheard_topic);
        if self == Self::Lost {
            let lost = &mut context.common.lost_results;
            lost.retain(|earlier| earlier.topic != topic);
            lost.truncate(LOST_TOPICS_MAX - 1);
            lost.insert(0, LostResult { topic: topic.to_owned(), at_ms: context.now.as_millis() });
            let text = format!("a result on {} is lost: it reached no site and no subscriber", quoted(topic));
            context.worker.event(AlarmKind::ResultsUnheard, &text);
        }
    }
}

/// Chosen: more than `status` names, so that the mend of one topic shows the next.
const LOST_TOPICS_MAX: usize = 16;
