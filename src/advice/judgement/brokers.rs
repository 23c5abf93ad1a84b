//! Problems of the brokers and other peers of ingresses and egresses.

use std::collections::BTreeMap;

use fogfun_core::admin::sentences::connection_cause;
use fogfun_core::admin::wording::without_error_number;
use fogfun_core::admin::{ConnectionStatus, ConnectorStatus};

use super::{AlarmKind, Clock, GRACE_MS, HANGS_AFTER_MS, Problem, Status, because, earlier};

/// Returns one problem per broker or other peer, however many sessions it has.
pub(super) fn of_brokers(status: &Status, clock: &Clock) -> Vec<Problem> {
    let mut problems = BTreeMap::<String, Problem>::new();
    let mut absent: Vec<_> = status.connectors().filter(|connector| !connector.is_connected()).collect();
    // The first session of a broker gives the text, so that must be one which knows a cause.
    absent.sort_by_key(|connector| connector.last_error.is_none());
    for connector in absent {
        let since = connector.away_since_ms;
        if since.is_some_and(|since| clock.age_ms(since) < GRACE_MS) {
            continue;
        }
        let name = &connector.name;
        let place = place_of(connector);
        let since_ms = since.and_then(|since| clock.wall(since));
        let last_error = connector.last_error.as_deref().unwrap_or_default();
        let error = without_error_number(connection_cause(last_error, place));
        let problem = if connector.connection == ConnectionStatus::TakenOver {
            let text = format!(
                "Another client uses the client id of {name} at {place}, so this node stays disconnected"
            );
            let advice = "Give each node a `clientId` of its own, or none, and each site its own `user`. Was the data directory copied to a second board? If the broker allows a device only one connection, write `oneSession: true` in its document.";
            Problem::new(AlarmKind::TakenOver, text, advice)
        } else if connector.peer.is_some() {
            let advice = if connector.is_on_demand {
                "Check that the other side is running, and the settings for it. The node tries again by itself. `giveUpAfter` limits the wait."
            } else {
                "Check that the other side is running, and the settings for it. The node tries again by itself."
            };
            Problem::new(AlarmKind::PeerAway, because(format!("{name} cannot reach {place}"), error), advice)
                .of_connector(name)
        } else {
            let text = because(format!("There is no connection to the broker {place}"), error);
            let advice = if connector.is_id_refused {
                "If two boards run as this site, stop one, or give it a user of its own. Otherwise choose a `clientId` that the broker accepts. The node reconnects by itself."
            } else if connector.is_refused {
                "Check the user name and password. The node reconnects by itself, and nothing with QoS 1 or 2 is lost."
            } else if connector.has_tls_failed {
                "Correct the certificate, or the files that module.yaml names. The node reconnects by itself, and nothing with QoS 1 or 2 is lost."
            } else if place.starts_with("localhost:") {
                "Check that the broker is running. The node reconnects by itself, and nothing with QoS 1 or 2 is lost. To do without a broker, write `address: listener` in each ingress and egress."
            } else {
                "Check that the broker is running and listens for other machines. The node reconnects by itself, and nothing with QoS 1 or 2 is lost."
            };
            Problem::new(AlarmKind::Disconnected, text, advice).with_command("fogfun doctor")
        };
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
        let advice = "Check the broker and the network. Results wait, and nothing with QoS 1 or 2 is lost.";
        let problem = Problem::new(AlarmKind::BrokerSilent, text, advice).with_command("fogfun doctor");
        let merged = problems.entry(format!("disconnected {place}")).or_insert(problem);
        merged.since_ms = earlier(merged.since_ms, clock.wall(since));
    }
    problems.into_values().collect()
}

/// The first released version does not name its brokers.
pub(super) fn place_of(connector: &ConnectorStatus) -> &String {
    let broker = Some(&connector.broker).filter(|broker| !broker.is_empty());
    connector.peer.as_ref().or(broker).unwrap_or(&connector.name)
}

/// Reports ingresses that are connected, but whose subscriptions were refused.
pub(super) fn of_subscriptions(status: &Status) -> Vec<Problem> {
    let problem = |connector: &ConnectorStatus| {
        let place = &connector.broker;
        let topics = connector.subscriptions_refused.join(", ");
        let text = format!("The broker {place} does not let {} subscribe to {topics}", connector.name);
        let advice = "Allow the topics in the broker's access list (ACL). The node retries every minute.";
        (!topics.is_empty()).then(|| Problem::new(AlarmKind::SubscriptionRefused, text, advice))
    };
    status.connectors().filter_map(problem).collect()
}

/// Reports what is wrong with single topics. What may pass by itself gets some time.
pub(super) fn of_problems(status: &Status, clock: &Clock) -> Vec<Problem> {
    let mut problems = Vec::new();
    for connector in status.connectors() {
        for reported in &connector.problems {
            let kind = reported.kind.known().unwrap_or(AlarmKind::KafkaWaits);
            let advice = match kind {
                AlarmKind::KafkaGap => GAP_ADVICE,
                AlarmKind::Restored => {
                    "The hub counts those that it had already got a second time. Correct its state if that matters, and then accept this while the node runs."
                }
                AlarmKind::KafkaShrunk => {
                    "Kafka has lost records that this node has counted. Give the topic replicas. If you have created it again, read it under a new id (docs/reference/kafka.md). Then accept the loss while the node runs."
                }
                AlarmKind::KafkaTransaction => {
                    "Later records wait until its writer ends it, or it times out. `kafka-transactions.sh find-hanging` finds lost ones."
                }
                AlarmKind::KafkaQuota => {
                    "Raise the quota of this user or `client.id` at Kafka. What waits is kept, but Kafka's retention goes on."
                }
                AlarmKind::KafkaBatch => {
                    "The partition waits. Give the node more memory, or skip the batch with `skipTo` (docs/reference/kafka.md)."
                }
                AlarmKind::ResultsHeld => {
                    "Point the subscribers at the node, with QoS 1 or 2. Five minutes after the start the results leave without them."
                }
                AlarmKind::OtherKind => {
                    "Give this egress another `id`, and put the earlier one back until they are sent, or drop them with `fogfun messages drop`."
                }
                AlarmKind::ResultsRefused => {
                    "Correct the cause, such as the access list at the other side, and then retry the dead letters. The node retries these results by itself, and nothing is lost. If they are wrong, drop the dead letters: these then take their place."
                }
                _ if clock.age_ms(reported.since_ms) < GRACE_MS => continue,
                AlarmKind::HttpHeld => {
                    "Correct the egress's `url`, its login or the server; a change in module.yaml needs a restart. The node tries again by itself, and nothing is lost. `giveUpAfter` limits the wait."
                }
                AlarmKind::HttpFailing => {
                    "Look for the cause in the server's log. The node tries again by itself, and nothing is lost. If the server will never take this result, `fogfun dlq add` with the name above sets it aside. The keys `refused` and `giveUpAfter` do that by themselves."
                }
                _ if connector.flink.is_some() => {
                    "Run `fogfun flink files`, which creates the topics, or check the user's rights at Kafka. Nothing is lost."
                }
                _ => {
                    "Check the topic and the user's rights at Kafka. The node tries again by itself, and nothing is lost."
                }
            };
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
                ..problem.of_connector(&connector.name)
            });
        }
    }
    problems
}

/// Reports the gaps of ingresses that do not run.
pub(super) fn of_gaps(status: &Status) -> Vec<Problem> {
    let problem = |text: &String| {
        Problem::new(AlarmKind::KafkaGap, text.clone(), GAP_ADVICE).with_command("fogfun doctor --accept")
    };
    status.workers.iter().flat_map(|worker| &worker.gaps).map(problem).collect()
}

const GAP_ADVICE: &str = "Those records are lost to this node. Have Kafka keep records longer, and accept the loss while the node runs.";
