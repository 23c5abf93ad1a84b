//! What the worker must know about the outbox of an ingress or egress.

use std::time::Duration;

use super::shared_session::EgressOrderingKey;
use crate::value::TypeName;

/// How the worker treats the values for one connector. It has no default, so that each kind decides each
/// field.
#[derive(Clone, Copy, Debug)]
pub struct OutboxPolicy<'a> {
    /// Whether the egress preserves order only per sender. The worker then limits each sender's
    /// [part of the outbox](super::Connector::queue_of), and other senders may overtake a sender that has
    /// reached its limit.
    pub orders_by_sender: bool,
    /// Whether values [expire](super::Connector::check_expired) in the egress's backlog. No work then
    /// waits for a slow peer, because a result's age must count from its cause.
    pub has_expiring_backlog: bool,
    /// The owner of the [shared session](super::shared_session) to which the egress passes its results, if it
    /// has no outbox of its own. The worker then limits the egress's part of that outbox, and delivers
    /// messages from the owner ahead of the egress's backlog.
    pub outbox_owner: Option<&'a TypeName>,
    /// The results of the egresses with the same key leave in the order in which their worker has got them.
    pub order_key: Option<EgressOrderingKey<'a>>,
    /// Whether the egress's peer may drop repeats by their message ids. Each start of the node then skips
    /// some ids at random, so that a copy of the data directory does not reuse the original's ids for new
    /// results.
    pub skips_message_ids: bool,
    /// Whether the egress [answers](super::FunctionApi::answer) questions. The worker rejects questions to
    /// other egresses.
    pub answers_questions: bool,
    /// Whether the egress accepts an `HttpRequest`. If it does not, the worker turns such a value into a dead
    /// letter.
    pub takes_requests: bool,
    /// The time that the egress's `rate` leaves between two results; zero without a `rate`.
    pub rate_interval: Duration,
}

/// Whether results with this `giveUpAfter` can afford to wait for a late commit.
pub fn outlasts_late_commit(give_up_after: Option<Duration>) -> bool {
    give_up_after.is_none_or(|age| age >= READING_LIFETIME_MIN)
}

/// An egress whose results expire sooner has no readings (chosen: even the longest `epoch_late_ms` takes less
/// than a tenth of this time).
const READING_LIFETIME_MIN: Duration = Duration::from_secs(60);
