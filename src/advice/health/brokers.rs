//! Problems of the brokers and other peers of ingresses and egresses.

use std::collections::BTreeMap;

use fogfun_core::admin::sentences::connection_cause;
use fogfun_core::admin::wording::{duration, without_error_number};
use fogfun_core::admin::{ConnectionStatus, ConnectorStatus, LostSession, Reconnections};

use super::questions::OF_SLOW_ASKED_FUNCTION;
use super::{AlarmKind, GRACE_MS, HANGS_AFTER_MS, Problem, Status, UnixTimeConverter, because, earlier};

/// Returns one problem per broker or other peer, however many sessions it has.
pub(super) fn check_brokers(status: &Status, clock: &UnixTimeConverter) -> Vec<Problem> {
    let mut problems = BTreeMap::<String, Problem>::new();
    let mut absent: Vec<_> = status.connectors().filter(|connector| !connector.is_connected()).collect();
    // A broker's problem quotes only its first session, so sort the sessions that have an error to the front.
    absent.sort_by_key(|connector| connector.last_error.is_none());
    for connector in absent {
        let since = connector.away_since_ms;
        if since.is_some_and(|since| clock.age_ms(since) < GRACE_MS) {
            continue;
        }

        let place = place_of(connector);
        let since_ms = since.and_then(|since| clock.wall(since));
        let problem = describe_disconnected(connector);
        let merged = problems.entry(format!("{} {place}", problem.kind)).or_insert(problem);
        merged.since_ms = earlier(merged.since_ms, since_ms);
    }

    for connector in status.connectors() {
        let Some(since) = connector.silent_since_ms.filter(|since| clock.age_ms(*since) >= HANGS_AFTER_MS)
        else {
            continue;
        };
        let place = place_of(connector);
        let text = format!("The broker {place} is connected, but does not answer");
        let advice = "Check the broker and the network. Results wait in the node. Messages with QoS 1 or 2 \
            wait only while the broker keeps the node's session.";
        let problem = Problem::new(AlarmKind::BrokerSilent, text, advice).with_command("fogfun doctor");
        let merged = problems.entry(format!("disconnected {place}")).or_insert(problem);
        merged.since_ms = earlier(merged.since_ms, clock.wall(since));
    }

    for connector in status.connectors() {
        let is_lasting = |series: &Reconnections| {
            series.count >= RECONNECTIONS_MIN
                && series.is_recent(clock.runtime_ms)
                && clock.age_ms(series.first_ms) >= GRACE_MS
        };
        if let Some(series) = connector.reconnections.filter(is_lasting) {
            let problem = describe_reconnections(connector, series);
            let problem = Problem { since_ms: clock.wall(series.first_ms), ..problem };
            problems.entry(format!("disconnected {}", place_of(connector))).or_insert(problem);
        }
    }

    problems.into_values().collect()
}

fn describe_reconnections(connector: &ConnectorStatus, series: Reconnections) -> Problem {
    let place = place_of(connector);
    let text = format!("The node keeps reconnecting to the broker {place}, {} times so far", series.count);
    let problem = if series.is_for_backlog {
        let advice = "Each connection brings a backlog with QoS 0 records. Until that ends, live records count \
            as queued, and those with QoS 0 may be lost. Delete `queue_qos0_messages` from Mosquitto's \
            configuration.";
        Problem::new(AlarmKind::Reconnecting, text, advice)
    } else {
        let last_error = connector.last_error.as_deref().unwrap_or_default();
        let text = because(text, without_error_number(connection_cause(last_error, place)));
        let advice = "Check the network, and read the broker's log. Meanwhile, live records may count as \
            queued, and those with QoS 0 may be lost.";
        Problem::new(AlarmKind::Reconnecting, text, advice)
    };
    problem.with_command("fogfun doctor")
}

/// Describes why an ingress or egress has no connection.
fn describe_disconnected(connector: &ConnectorStatus) -> Problem {
    let name = &connector.name;
    let place = place_of(connector);
    let last_error = connector.last_error.as_deref().unwrap_or_default();
    let error = without_error_number(connection_cause(last_error, place));

    if connector.connection == ConnectionStatus::TakenOver {
        let text = format!(
            "Another client uses the client id of {name} at {place}, so this node stays disconnected"
        );
        let advice = "Give each node a unique `clientId`, or none, and each site its own `user`. Was the \
            data directory copied to a second board? If the broker allows a device only one connection, \
            add `oneSession: true` to the broker's document in module.yaml.";
        Problem::new(AlarmKind::TakenOver, text, advice)
    } else if connector.peer.is_some() {
        let advice = if connector.is_on_demand && !connector.has_expiry && !connector.answers_questions {
            "Check that the server is running, and that its address and login are right. The node \
             retries automatically. To limit the wait, set `giveUpAfter` (`give_up_after` in Python and \
             Rust)."
        } else {
            "Check that the server is running, and that its address and login are right. The node \
             retries automatically."
        };
        Problem::new(AlarmKind::PeerAway, because(format!("{name} cannot reach {place}"), error), advice)
            .with_connector(name)
    } else {
        let text = because(format!("There is no connection to the broker {place}"), error);
        let advice = if connector.is_id_refused {
            "The broker refuses this client id. If two boards run as this site, stop one, or give it a \
             different user. Otherwise choose a `clientId` that the broker accepts. The node \
             reconnects automatically."
        } else if connector.is_refused {
            "Check the user name and password. The node reconnects automatically. Messages with QoS 1 or \
             2 wait only while the broker keeps the node's session."
        } else if connector.has_tls_failed {
            "Correct the certificate, or the TLS files listed in module.yaml. The node reconnects \
             automatically. Messages with QoS 1 or 2 wait only while the broker keeps the node's session."
        } else if place.starts_with("localhost:") {
            "Check that the broker is running. The node reconnects automatically. Messages with QoS 1 or \
             2 wait only while the broker keeps the node's session. To use the built-in broker instead, \
             write `address: listener` in each ingress and egress. For Python classes and Rust objects, \
             add a listener to module.yaml."
        } else {
            "Check that the broker is running and listens for other machines. The node reconnects \
             automatically. Messages with QoS 1 or 2 wait only while the broker keeps the node's session."
        };
        Problem::new(AlarmKind::Disconnected, text, advice).with_command("fogfun doctor")
    }
}

/// Returns one problem per broker that has lost the session of an ingress in the last hour.
pub(super) fn check_lost_sessions(status: &Status, clock: &UnixTimeConverter) -> Vec<Problem> {
    let mut by_broker = BTreeMap::new();
    for connector in status.connectors() {
        if let Some(lost) = connector.lost_session.filter(|lost| lost.is_recent(clock.runtime_ms)) {
            let merged = by_broker.entry(place_of(connector)).or_insert(lost);
            merged.from_ms = merged.from_ms.zip(lost.from_ms).map(|(one, other)| one.min(other));
            merged.until_ms = merged.until_ms.max(lost.until_ms);
        }
    }
    by_broker.into_iter().map(|(place, lost)| describe_lost_session(place, lost, clock)).collect()
}

fn describe_lost_session(
    place: &str,
    LostSession { from_ms, until_ms }: LostSession,
    clock: &UnixTimeConverter,
) -> Problem {
    let period = match from_ms {
        Some(from_ms) => {
            format!("a period of {}", duration(until_ms.saturating_sub(from_ms).max(1_000)))
        }
        None => format!("the node's downtime, and until {} ago", duration(clock.age_ms(until_ms))),
    };
    let text = format!("The broker {place} lost the node's session, so messages may be missing for {period}");
    let advice = "Older messages that were still queued at the broker are lost too. Send them again if you \
        can, and check the broker's persistence and `sessionExpiry`. This notice clears after an hour, or \
        with a restart.";
    let since_ms = from_ms.and_then(|from_ms| clock.wall(from_ms));
    Problem { since_ms, ..Problem::new(AlarmKind::SessionLost, text, advice) }
}

/// Returns the address of a connector's server or broker. Falls back to the connector's name, because the
/// status of the first release has no broker addresses.
pub(super) fn place_of(connector: &ConnectorStatus) -> &String {
    let broker = Some(&connector.broker).filter(|broker| !broker.is_empty());
    connector.peer.as_ref().or(broker).unwrap_or(&connector.name)
}

/// Reports ingresses that are connected, but whose subscriptions were refused.
pub(super) fn check_subscriptions(status: &Status) -> Vec<Problem> {
    let problem = |connector: &ConnectorStatus| {
        let place = &connector.broker;
        let topics = connector.subscriptions_refused.join(", ");
        let text = format!("The broker {place} does not let {} subscribe to {topics}", connector.name);
        let advice = "Allow the topics in the broker's access list (ACL). The node retries every minute.";
        (!topics.is_empty()).then(|| Problem::new(AlarmKind::SubscriptionRefused, text, advice))
    };
    status.connectors().filter_map(problem).collect()
}

/// Reports the problems that ingresses and egresses list in their status, such as a blocked Kafka partition.
/// Those that may be temporary are reported only after `GRACE_MS`.
pub(super) fn check_problems(status: &Status, clock: &UnixTimeConverter) -> Vec<Problem> {
    let mut problems = Vec::new();
    for connector in status.connectors() {
        for reported in &connector.problems {
            let kind = reported.kind.known().unwrap_or(AlarmKind::KafkaWaits);
            let age_ms = clock.age_ms(reported.since_ms);
            let Some(advice) = advice_for(kind, connector, age_ms) else { continue };

            let problem = Problem::new(kind, format!("{}: {}", connector.name, reported.text), advice);
            let problem =
                if matches!(problem.kind, AlarmKind::KafkaGap | AlarmKind::KafkaShrunk | AlarmKind::Restored)
                {
                    problem.with_command("fogfun doctor --accept")
                } else {
                    problem
                };
            problems.push(Problem {
                since_ms: clock.wall(reported.since_ms),
                ..problem.with_connector(&connector.name)
            });
        }
    }
    problems
}

/// Returns the advice for a connector's problem; `None` while the problem may still be temporary.
fn advice_for(kind: AlarmKind, connector: &ConnectorStatus, age_ms: u64) -> Option<&'static str> {
    let advice = match kind {
        AlarmKind::KafkaGap => GAP_ADVICE,
        AlarmKind::Restored => {
            "Results that the hub had already received count twice there. Correct the hub's state if \
             that matters, and then clear this alarm while the node runs."
        }
        AlarmKind::KafkaShrunk => {
            "Kafka has lost records that this node has already read. Increase the topic's \
             replication factor. If you recreated the topic, give the ingress a new id \
             (docs/reference/kafka.md). Then accept the loss while the node runs."
        }
        AlarmKind::KafkaTransaction => {
            "Later records wait until the producer finishes the transaction, or it times out. \
             `kafka-transactions.sh find-hanging` finds abandoned transactions."
        }
        AlarmKind::KafkaQuota => {
            "Raise the quota of this user or `client.id` at Kafka. Waiting results are kept, but \
             unread records can still expire in Kafka."
        }
        AlarmKind::KafkaBatch => {
            "The partition is blocked. Give the node more memory, or skip the batch with `skipTo` \
             (docs/reference/kafka.md)."
        }
        AlarmKind::ResultsHeld => {
            "Point the subscribers at the node, with QoS 1 or 2. Five minutes after its start, the \
             node sends the results even if no subscriber is there."
        }
        AlarmKind::OtherKind => {
            "Give this egress another `id` (`name` in Python), and put the earlier egress back until \
             its results are sent. Or drop them with `fogfun messages drop`, which loses them."
        }
        AlarmKind::ResultsRefused => {
            "Correct the cause, such as the access list at the receiver, and then retry the dead \
             letters. The node retries the waiting results automatically, and nothing is lost. If \
             the results are wrong, drop the dead letters: the waiting results then become dead \
             letters."
        }
        AlarmKind::ResultsLate if connector.calls_function => OF_SLOW_ASKED_FUNCTION,
        AlarmKind::ResultsLate => {
            "The server accepts requests, but seems to hang. Look for the cause in its log. Each \
             question waits until its timeout."
        }
        _ if age_ms < GRACE_MS => return None,
        AlarmKind::HttpFailing if connector.asks_function() => {
            "Fix the cause. The node repeats each question until its timeout, and its caller then gets a \
             failure. If other callers wait behind a slow call, raise `requests_max`; the calls must then \
             share no connection. Only a restart ends a call that hangs, so set timeouts in the function."
        }
        AlarmKind::HttpFailing if connector.answers_questions => {
            "Look for the cause in the server's log. The node repeats each question until its timeout, and \
             its caller then gets a failure. If this status is an ordinary answer, list it under `refused`."
        }
        AlarmKind::HttpHeld if connector.answers_questions => {
            "Correct the egress's URL, its login or the server; a changed egress needs a restart. The node \
             repeats each question until its timeout, and its caller then gets a failure."
        }
        AlarmKind::HttpFailing if connector.calls_function && connector.has_expiry => {
            "Fix the cause. The node retries each result until it expires and becomes a dead letter. If \
             the function will never accept this result, `fogfun dlq add` with the name above makes it a \
             dead letter now, and lets up to 500 more refusals follow. A call that hangs holds up the later \
             results even then: restart the node, and set timeouts in the function."
        }
        AlarmKind::HttpFailing if connector.calls_function => {
            "Fix the cause. The node retries, and nothing is lost. If the function will never accept this \
             result, `fogfun dlq add` with the name above makes it a dead letter, and lets up to 500 more \
             refusals follow. A call that hangs holds up the later results even then: restart the node, and \
             set timeouts in the function."
        }
        AlarmKind::HttpHeld if connector.has_expiry => {
            "Correct the egress's URL, its login or the server; a changed egress needs a restart. \
             The node retries each result until it expires and becomes a dead letter."
        }
        AlarmKind::HttpHeld => {
            "Correct the egress's URL, its login or the server; a changed egress needs a restart. \
             The node retries automatically, and nothing is lost. To limit the wait, set \
             `giveUpAfter` (`give_up_after` in Python and Rust)."
        }
        AlarmKind::HttpFailing if connector.has_expiry => {
            "Look for the cause in the server's log. The node retries until the result expires. If the \
             server will never accept this result, `fogfun dlq add` with the name above makes it a \
             dead letter now. To automate that, set `refused`."
        }
        AlarmKind::HttpFailing => {
            "Look for the cause in the server's log. The node retries, and nothing is lost. If the \
             server will never accept this result, `fogfun dlq add` with the name above makes it a \
             dead letter. To automate that, set `refused` or `giveUpAfter` (`give_up_after` in \
             Python and Rust)."
        }
        AlarmKind::KafkaWaits if connector.flink.is_some() => {
            "Run `fogfun flink files`, which creates the topics, or check the user's rights at Kafka. Nothing is lost."
        }
        AlarmKind::KafkaWaits => {
            "Check the topic and the user's rights at Kafka. The node retries automatically, and \
             nothing is lost."
        }
        _ => GENERAL_ADVICE,
    };
    Some(advice)
}

/// Reports records that Kafka deleted unread, for ingresses that are not running.
pub(super) fn check_gaps(status: &Status) -> Vec<Problem> {
    let problem = |text: &String| {
        Problem::new(AlarmKind::KafkaGap, text.clone(), GAP_ADVICE).with_command("fogfun doctor --accept")
    };
    status.workers.iter().flat_map(|worker| &worker.gaps).map(problem).collect()
}

/// A start or a restart of the broker takes fewer connections than these.
const RECONNECTIONS_MIN: u64 = 5;

const GAP_ADVICE: &str = "The node cannot read those records any more. Increase the topic's retention, and \
    accept the loss while the node runs.";

/// For a kind that no connector reports today. A new kind needs an arm in `advice_for`.
const GENERAL_ADVICE: &str = "Look for the cause in the node's log.";

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The kinds of all `ConnectorProblem`s that the connectors build.
    const REPORTED: [AlarmKind; 13] = [
        AlarmKind::HttpFailing,
        AlarmKind::HttpHeld,
        AlarmKind::KafkaBatch,
        AlarmKind::KafkaGap,
        AlarmKind::KafkaQuota,
        AlarmKind::KafkaShrunk,
        AlarmKind::KafkaTransaction,
        AlarmKind::KafkaWaits,
        AlarmKind::OtherKind,
        AlarmKind::Restored,
        AlarmKind::ResultsHeld,
        AlarmKind::ResultsLate,
        AlarmKind::ResultsRefused,
    ];

    fn lasting_advice(kind: AlarmKind) -> &'static str {
        advice_for(kind, &ConnectorStatus::default(), GRACE_MS).unwrap()
    }

    #[test]
    fn each_kind_that_a_connector_reports_has_its_own_advice() {
        let mut seen = BTreeSet::from([GENERAL_ADVICE]);
        for kind in REPORTED {
            assert!(seen.insert(lasting_advice(kind)), "{kind} has no advice of its own");
        }
    }

    #[test]
    fn an_alarm_that_is_not_listed_gets_no_advice_about_kafka() {
        assert_eq!(lasting_advice(AlarmKind::BrokerSilent), GENERAL_ADVICE);
    }
}
