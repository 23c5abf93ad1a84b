//! Notices the function types whose answers keep arriving after their questions have ended.
//!
//! Such a question has taken effect, although its asker was told that it failed. Nothing here is stored.

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};
use fogfun_core::admin::LateAnswers;
use fogfun_core::function::effects::Effects;
use fogfun_core::state::base::BaseRead;
use fogfun_core::value::question::ANSWER_TYPENAME;
use fogfun_core::value::{Address, TypeName};

use super::instances::InstanceIndex;
use super::{CONNECTOR_TYPE, InvocationMonitor, Worker};

/// Has at most one entry for each function type that has answered.
#[derive(Default)]
pub(super) struct LateAnswerWatch {
    by_asked: BTreeMap<TypeName, LateSeries>,
}

struct LateSeries {
    count: u64,
    ends_at: Instant,
}

impl LateAnswerWatch {
    pub(super) fn note(&mut self, now: Instant, asked: &Address) {
        // An egress reports its own failures.
        if *asked.function_type() == CONNECTOR_TYPE {
            return;
        }

        self.by_asked.retain(|_, series| now < series.ends_at);
        let count = self.by_asked.get(asked.function_type()).map_or(1, |series| series.count + 1);
        self.by_asked.insert(asked.function_type().clone(), LateSeries { count, ends_at: now + PAUSE_MAX });
    }

    pub(super) fn status(&self, now: Instant) -> Vec<LateAnswers> {
        let lasting = self.by_asked.iter().filter(|(_, it)| now < it.ends_at && it.count >= REPORTED_MIN);
        lasting.map(|(asked, series)| LateAnswers { asked: asked.to_string(), count: series.count }).collect()
    }
}

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Notes a late answer if an object in Rust has handled its first message with these effects. A helper
    /// process reports only the effects, and an answer that is in time changes the open questions.
    pub(super) fn note_if_late(&mut self, now: Instant, index: InstanceIndex, effects: &Effects) {
        if effects.is_empty()
            && let Some(waiting) = self.instances.at(index).mailbox.in_memory().next()
            && waiting.envelope.value.typename == ANSWER_TYPENAME
            && let Some(asked) = &waiting.envelope.caller
        {
            self.late_answers.note(now, asked);
        }
    }
}

/// A series of late answers ends after this long without one. Chosen: a monitor that polls `status` sees it.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// The shortest series that `status` reports. Chosen: an occasional timeout needs no operator.
const REPORTED_MIN: u64 = 3;
