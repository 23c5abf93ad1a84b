//! Reports two symptoms, whatever their cause: queues that lag, and messages that are mostly refused.
//!
//! Late means a minute behind and not catching up. The components that own the queues, ingresses and egresses
//! measure lateness and refusals with [`fogfun_core::watch`].
//!
//! Invariants:
//! - Lateness and refusals do not count as stalls. So they never fail `--healthy`, and cause no takeover.
//! - A symptom that another problem explains is not reported twice.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use fogfun_core::admin::wording::{count, duration, grouped};
use fogfun_core::admin::{ConnectorStatus, LISTENER_NAME, QueueKind, QueueStatus, RefusalStatus};

use super::progress::has_need_of_its_own;
use super::questions::{OF_SLOW_ASKED_FUNCTION, recent_failures};
use super::{AlarmKind, Problem, Status, UnixTimeConverter, followed_by, short_with_remedy};

/// Reports the symptoms that none of the `reported` problems explains.
pub(super) fn check_symptoms(
    status: &Status,
    clock: &UnixTimeConverter,
    reported: &[Problem],
) -> Vec<Problem> {
    // A hung program holds up only its functions. Any other stall may explain all lateness and refusals.
    if reported.iter().any(|problem| problem.halts && !problem.kind.is_of_remote_functions()) {
        return Vec::new();
    }
    let causes = KnownCauses { status, clock, reported };
    let mut late = status.queues();
    late.retain(|queue| queue.is_behind && !causes.explain_lateness(queue));
    // Backlogged mailboxes also delay timers and Kafka's records, so those are not reported.
    if late.iter().any(|queue| queue.kind == QueueKind::Mailboxes) {
        late.retain(|queue| !matches!(queue.kind, QueueKind::Timers | QueueKind::Kafka));
    }
    let refused = status.refusals().filter(|it| it.is_mostly_refused() && !causes.explain_refusals(&it.name));

    let mut problems = check_small_windows(status, &mut late);
    problems.extend(late.iter().map(|queue| describe_late(queue, status)));
    problems.extend(refused.map(|refusals| describe_refused(refusals, status)));
    problems
}

/// Removes the queues that a broker's small window holds up from `late`. Returns one problem for each of
/// their sessions, about the queue that is furthest behind.
fn check_small_windows(status: &Status, late: &mut Vec<QueueStatus>) -> Vec<Problem> {
    let egress_and_window = |queue: &QueueStatus| {
        let egress =
            status.connectors().find(|it| queue.kind == QueueKind::Results && it.name == queue.name)?;
        Some((egress, egress.full_window.filter(|window| *window < u64::from(AMPLE_WINDOW))?))
    };
    let mut held_up: Vec<_> = late.extract_if(.., |queue| egress_and_window(queue).is_some()).collect();
    held_up.sort_by_key(|queue| Reverse(queue.age_ms));

    let mut sessions = BTreeSet::new();
    let mut problems = Vec::new();
    for queue in &held_up {
        let Some((egress, window)) = egress_and_window(queue) else { continue };
        let session = egress.shares.as_ref().unwrap_or(&egress.name);
        if !sessions.insert(session) {
            continue;
        }

        let advice = if egress.shares.is_some() {
            "Raise the broker's limit of messages in flight. If the broker is Mosquitto, set \
             `max_inflight_messages 1000` in mosquitto.conf, and restart it, unless it has a bridge. That \
             helps only with MQTT 5, the default. If you cannot change the broker, write `oneSession: false` \
             in the broker's document in module.yaml, and restart the node. Each output and field then has \
             its own connection, and keeps only its own order. That helps only if several of them are busy."
        } else {
            "Send less, or raise the broker's limit of messages in flight. If the broker is Mosquitto, set \
             `max_inflight_messages 1000` in mosquitto.conf, and restart it, unless it has a bridge. That \
             helps only with MQTT 5, the default."
        };
        let symptom = describe_late(queue, status).text;
        let text =
            format!("{symptom}; the session {session} may have only {} in flight", count(window, "result"));
        problems.push(Problem::new(AlarmKind::ResultsLate, text, advice));
    }
    problems
}

/// With this many results in flight, a session carries about 1,000 a second even on a slow card. With fewer,
/// the disk's sync time limits its rate.
const AMPLE_WINDOW: u16 = 100;

fn describe_late(queue: &QueueStatus, status: &Status) -> Problem {
    let slow_egress = egress_that_holds(queue, status);
    let (kind, advice) = match queue.kind {
        QueueKind::Kafka if slow_egress.is_some() => {
            (AlarmKind::ResultsLate, advice_for_slow_receiver(slow_egress))
        }
        QueueKind::Mailboxes | QueueKind::Timers => (
            AlarmKind::FunctionBehind,
            "Nothing is lost, but results and timers are late. Make the function faster, send it fewer \
             messages, or give its program more `processes`.",
        ),
        QueueKind::Kafka => (
            AlarmKind::FunctionBehind,
            "Kafka deletes unread records at the end of the topic's retention. Make the functions faster, or \
             give their program more `processes` or replicas.",
        ),
        QueueKind::Operations => (
            AlarmKind::FunctionBehind,
            "They wait for running operations to finish. Give each operation or task a timeout, or start \
             fewer.",
        ),
        QueueKind::Results | QueueKind::Questions => (
            AlarmKind::ResultsLate,
            advice_for_slow_receiver(status.connectors().find(|it| it.name == queue.name)),
        ),
        QueueKind::Subscriber => (
            AlarmKind::ResultsLate,
            "The client is connected, but reads or acknowledges too slowly. Restart it, or subscribe it to \
             fewer topics. A full queue loses its oldest messages. If it has a persistent session with MQTT \
             3.1.1 and acknowledges in batches, as Telegraf does, raise the listener's `inFlightMax` instead.",
        ),
    };

    let age = duration(queue.age_ms);
    let mut text = format!("{} are {age} late, and not catching up", queue.items());
    text[..1].make_ascii_uppercase();
    if queue.kind != QueueKind::Timers {
        text += &format!(" ({} waiting)", grouped(queue.length));
    }
    if let Some(egress) = slow_egress {
        text += &format!(", because {} cannot send their results fast enough", egress.name);
    }

    let command = (queue.kind == QueueKind::Mailboxes).then(|| "fogfun top".to_owned());
    Problem { command, ..Problem::new(kind, text, advice) }
}

/// The egress whose slow peer keeps the records of this queue in Kafka.
fn egress_that_holds<'a>(queue: &QueueStatus, status: &'a Status) -> Option<&'a ConnectorStatus> {
    let named = |name: &str| status.connectors().find(|it| it.name == name);
    if queue.kind == QueueKind::Kafka { named(named(&queue.name)?.held_by.as_ref()?) } else { None }
}

fn advice_for_slow_receiver(egress: Option<&ConnectorStatus>) -> &'static str {
    if egress.is_some_and(ConnectorStatus::asks_function) {
        OF_SLOW_ASKED_FUNCTION
    } else if egress.is_some_and(|egress| egress.calls_function) {
        "Send less, make the output's function faster, or raise its `batch`. If the output has a `rate`, \
         raise it."
    } else {
        "Send less, or make the receiver faster. If the egress has a `rate`, raise it. For an HTTP server, \
         also raise `requestsMax` (`requests_max` in Python and Rust). The requests of one id are always \
         sent one at a time."
    }
}

fn describe_refused(
    RefusalStatus { name, all, refused, reason }: &RefusalStatus,
    status: &Status,
) -> Problem {
    let place = if name == LISTENER_NAME { "the listener" } else { name };
    let text =
        format!("At {place}, {} of the last {} messages were refused", grouped(*refused), grouped(*all));
    let text = followed_by(format!("{text}; the last one"), &short_with_remedy(reason));
    let advice = if name == LISTENER_NAME {
        "Correct the client, or allow its topic in the access list. This notice clears when most recent \
         messages are accepted."
    } else if calls_function(status, name) {
        "Correct the sender, or the output's function. This notice clears when most recent messages are \
         accepted, or 15 minutes after the last refusal."
    } else {
        "Correct the sender, or the settings of the receiver. If an HTTP server's status is an ordinary \
         answer to a question, list it under the egress's `refused`. This notice clears when most recent \
         messages are accepted, or 15 minutes after the last refusal."
    };
    Problem::new(AlarmKind::MostlyRefused, text, advice)
}

fn calls_function(status: &Status, egress: &str) -> bool {
    status.connectors().any(|connector| connector.name == egress && connector.calls_function)
}

/// Checks whether an already reported problem explains why work is late or refused.
struct KnownCauses<'a> {
    status: &'a Status,
    clock: &'a UnixTimeConverter,
    reported: &'a [Problem],
}

impl KnownCauses<'_> {
    fn explain_lateness(&self, queue: &QueueStatus) -> bool {
        let holds_messages = |kind: AlarmKind| {
            kind.is_of_remote_functions()
                || matches!(
                    kind,
                    AlarmKind::MessagesUnbound | AlarmKind::ValueTooLarge | AlarmKind::KeyGroupsStopped
                )
        };
        let are_messages_held = self.status.migration().is_some()
            || self.reported.iter().any(|problem| holds_messages(problem.kind));
        match queue.kind {
            QueueKind::Mailboxes | QueueKind::Timers => are_messages_held,
            QueueKind::Kafka => {
                let is_moving = self.status.flink().is_some_and(|it| !it.is_here() && !it.has_moved());
                are_messages_held || is_moving || self.concern_connector(&queue.name)
            }
            QueueKind::Results | QueueKind::Questions => self.concern_connector(&queue.name),
            QueueKind::Operations | QueueKind::Subscriber => false,
        }
    }

    fn explain_refusals(&self, name: &str) -> bool {
        if name == LISTENER_NAME {
            let kinds = [AlarmKind::PacketTooLarge, AlarmKind::ListenerFull, AlarmKind::ClientsShutOut];
            return self.reported.iter().any(|problem| kinds.contains(&problem.kind));
        }
        self.status
            .dead_letters()
            .any(|group| group.of == name && !group.kind.is_empty() && !group.is_quiet() && group.letters > 0)
            || recent_failures(self.status, self.clock).any(|failed| failed.asked == name)
            || self.concern_connector(name)
    }

    fn concern_connector(&self, name: &str) -> bool {
        let named = |name: &str| self.status.connectors().find(|it| it.name == name);
        let Some(connector) = named(name) else { return false };
        let former_owner = connector.waits_for.as_deref().and_then(named);

        has_need_of_its_own(connector, self.clock)
            || former_owner.is_some_and(|owner| has_need_of_its_own(owner, self.clock))
    }
}
