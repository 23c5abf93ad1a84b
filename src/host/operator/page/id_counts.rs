//! Counts the ids of each function for the flow diagram.
//!
//! A count reads the key of every state, so it runs only when a client asks, and its result is reused.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use fogfun_core::admin::{AdminReply, AdminRequest};
use fogfun_web::flow::IdCounts;

use super::PageState;

/// The most requests of one count. Each covers 5,000 states, and a larger node reports a lower bound.
const REQUESTS_MAX: usize = 40;
/// The counts are cached for this many times as long as counting took, so that counting takes 1 % of the
/// time.
const PAUSE_FACTOR: u32 = 100;
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest time for which the counts are cached, even if counting took long because the node was busy.
const PAUSE_MAX: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct IdCounter {
    counts: RefCell<IdCounts>,
    valid_until: Cell<Option<Instant>>,
}

impl IdCounter {
    /// Returns the last counts, or counts again if they are too old.
    pub(super) async fn counts(&self, shared: &PageState) -> IdCounts {
        let start = Instant::now();
        if self.valid_until.get().is_none_or(|until| until <= start) {
            // Extend the validity now, so that other clients get the earlier counts while this count runs.
            self.valid_until.set(Some(start + PAUSE_MAX));
            let counts = count(shared).await;
            self.counts.replace(counts);
            let pause = (PAUSE_FACTOR * start.elapsed()).clamp(PAUSE_MIN, PAUSE_MAX);
            self.valid_until.set(Some(Instant::now() + pause));
        }
        self.counts.borrow().clone()
    }
}

/// Counts the stored ids of each function type. Stops early, with an incomplete result, at states that cannot
/// be read.
async fn count(shared: &PageState) -> IdCounts {
    let classes = shared.declarations().await.objects.into_keys().collect();
    let mut counts = IdCounts { classes, ..IdCounts::default() };
    let mut after = None;
    for _ in 0..REQUESTS_MAX {
        let reply = shared.ask(AdminRequest::StoredStates { after, only: None }).await;
        let Ok(AdminReply::StoredStates { states, next }) = reply else { break };
        for stored in states.into_iter().filter(|stored| stored.name.is_none()) {
            *counts.by_function.entry(stored.function_type).or_default() += stored.ids;
        }
        if next.is_none() {
            counts.is_complete = true;
            break;
        }
        after = next;
    }
    counts
}
