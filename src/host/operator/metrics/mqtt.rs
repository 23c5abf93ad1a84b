//! Publishes metrics to a broker, over a connection of their own: a task on thread 0.
//!
//! Some brokers refuse topics that begin with `$`, so the first connection is only a test. It has no will,
//! and publishes `offline` to the status topic without retain. If the broker refuses that, the next
//! connection tries `fogfun/<node>/status`, and the two alternate.
//!
//! `$fogfun/<node>/status` is `online` after CONNACK, and `offline` is the will. However the node ends, the
//! socket closes without a DISCONNECT, so the broker publishes the will.
//!
//! Invariants:
//! - The node never waits for this task, which requests the status like any client.
//! - The publisher shares nothing with a session. It has its own client id, starts clean, and uses QoS 0
//!   except for the status, whose PUBACK shows whether publishing is allowed.
//! - Values are read at most once per interval, even across reconnects, and not while the previous ones are
//!   unwritten. So at most one reading waits for the broker.
//! - No PUBLISH or will is retained before the broker has accepted the topics, and none under `fogfun/…`
//!   before that choice is durable.
//! - A new connection publishes every value once, then only changes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fogfun_advice::metrics;
use fogfun_core::admin::AlarmKind;
use fogfun_core::backoff::DecorrelatedBackoff;
use fogfun_core::connector::io::ConnectorNotice;
use fogfun_engine::RoutedInput;
use fogfun_module::DeclaredSettings;
use fogfun_mqtt::client::metrics::{
    PublishedMetrics, TopicPrefixChoice, VALUES_MAX, connect, is_node_name, prefix, status_topic,
};
use fogfun_mqtt::client::reconnect::RECONNECT;
use fogfun_mqtt::codec::{Packet, Publish, Will};
use fogfun_mqtt::config::{MetricsConfig, MetricsRoot, Qos, SessionConfig};
use fogfun_process::inbox::Inbox;
use fogfun_process::unblock;
use fogfun_worker::io::Broadcast;
use smol::{LocalExecutor, Timer};

use super::topics::remember_plain;
use crate::connections::mqtt_client::{BrokerClient, BrokerDialer, ClientError};
use crate::event::ShellEvent;
use crate::sensors;

/// The timeout for CONNACK, and for the PUBACK of the topic test. A longer one tolerates an overloaded
/// broker; a shorter one retries sooner.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

/// Publishes until the executor is dropped. Fails if the node's name is not a valid topic level, or if a
/// session has the same client id at the same broker.
pub(super) fn publish(
    declared: &DeclaredSettings<MetricsConfig>,
    data: &Path,
    sessions: &[DeclaredSettings<SessionConfig>],
    seed: u64,
    executor: &Rc<LocalExecutor<'static>>,
    inbox: &Arc<Inbox<ShellEvent>>,
) -> Result<(), String> {
    let config = &declared.config;
    let node = node_name(config).map_err(|error| error.to_string())?;
    let client_id = connect(config, &node).client_id;
    let is_same = |session: &SessionConfig| {
        session.client_id == client_id
            && (&session.broker.host, session.broker.port) == (&config.broker.host, config.broker.port)
    };
    if let Some(session) = sessions.iter().find(|session| is_same(session)) {
        let name = &session.name;
        return Err(format!(
            "the metrics and `{name}` have the same client id `{client_id}` at the same broker"
        ));
    }
    log::info!("metrics at {} under {}", config.broker.place(), prefix(config.root, &node));
    let publisher = MetricsPublisher::new(declared, node, data, seed, inbox);
    let inbox = Arc::clone(inbox);
    let read =
        async move || super::measured(&inbox).await.map(|(status, board)| metrics::values(&status, &board));
    executor.spawn(publisher.run(read)).detach();
    Ok(())
}

/// Returns the name from module.yaml, or else the host name.
pub fn node_name(config: &MetricsConfig) -> Result<String, InvalidNodeName> {
    let name = config.node.clone().unwrap_or_else(sensors::host_name);
    if is_node_name(&name) {
        return Ok(name);
    }
    Err(InvalidNodeName { name })
}

/// Returns an alarm if `values`, the number of metrics, exceeds the number that is published over MQTT.
pub(super) fn left_out(values: usize) -> Option<ShellEvent> {
    (values > VALUES_MAX.get()).then(|| {
        let text =
            format!("only {VALUES_MAX} of {values} metrics are published over MQTT; Prometheus gets all");
        ShellEvent::Alarm { kind: AlarmKind::MetricsLeftOut, text: text.into() }
    })
}

struct MetricsPublisher {
    config: DeclaredSettings<MetricsConfig>,
    node: String,
    data: PathBuf,
    inbox: Arc<Inbox<ShellEvent>>,
    choice: TopicPrefixChoice,
    backoff: DecorrelatedBackoff,
    /// The earliest time at which the metrics are read again.
    read_due: Instant,
}

/// The event that reports why a connection has ended.
struct ConnectionFailure {
    kind: AlarmKind,
    text: String,
}

impl From<ClientError> for ConnectionFailure {
    fn from(error: ClientError) -> Self {
        let kind = if matches!(error, ClientError::Refused(..)) {
            AlarmKind::MetricsRefused
        } else {
            AlarmKind::MetricsDisconnected
        };
        Self { kind, text: error.to_string() }
    }
}

impl MetricsPublisher {
    fn new(
        config: &DeclaredSettings<MetricsConfig>,
        node: String,
        data: &Path,
        seed: u64,
        inbox: &Arc<Inbox<ShellEvent>>,
    ) -> Self {
        Self {
            config: config.clone(),
            node,
            data: data.to_owned(),
            inbox: Arc::clone(inbox),
            choice: TopicPrefixChoice::new(config.root),
            backoff: RECONNECT.decorrelated(seed),
            read_due: Instant::now(),
        }
    }

    /// Publishes the metrics that `read` returns, until it returns `None`.
    async fn run(mut self, read: impl AsyncFn() -> Option<BTreeMap<String, f64>>) {
        while self.config.root == MetricsRoot::Dollar
            && let Err(failure) = self.choose_root().await
        {
            self.pause(failure).await;
        }
        if self.choice.root() == MetricsRoot::Plain {
            let text =
                format!("the broker refuses topics that begin with `$`: metrics are under {}", self.prefix());
            self.event(AlarmKind::MetricsMoved, text);
        }
        while let Err(error) = self.publish(&read).await {
            self.pause(error.into()).await;
        }
    }

    /// Tests on a new connection whether the broker accepts the current topic root, `$fogfun/` or `fogfun/`.
    /// If it accepts `fogfun/`, saves that choice in the data directory.
    async fn choose_root(&mut self) -> Result<(), ConnectionFailure> {
        let topic = self.status_topic();
        let (client, qos) = self.connect(None).await.inspect_err(|_| self.choice.on_unreachable())?;
        if let Err(error) = test_topic(client, topic.clone(), qos).await {
            let is_refused = match error {
                ClientError::Reason(reason) => self.choice.on_rejected(Some(reason)),
                ClientError::Closed | ClientError::Io(_) => self.choice.on_rejected(None),
                _ => false,
            };
            let text = format!("cannot publish to {topic} ({error}); trying {}", self.status_topic());
            return Err(if is_refused {
                ConnectionFailure { kind: AlarmKind::MetricsRefused, text }
            } else {
                error.into()
            });
        }
        if self.choice.root() == MetricsRoot::Plain {
            let data = self.data.clone();
            let broker = self.config.broker.clone();
            unblock(move || remember_plain(&data, &broker)).await.map_err(|error| ConnectionFailure {
                kind: AlarmKind::MetricsDisconnected,
                text: format!("{}: {error}", self.data.display()),
            })?;
            self.inbox.push(ShellEvent::Deliver(RoutedInput::EveryWorker(Broadcast::Notice(
                ConnectorNotice::PlainMetrics,
            ))));
        }
        Ok(())
    }

    /// Publishes on one connection, until it fails or `read` returns `None`.
    async fn publish(
        &mut self,
        read: &impl AsyncFn() -> Option<BTreeMap<String, f64>>,
    ) -> Result<(), ClientError> {
        let topic = self.status_topic();
        let prefix = self.prefix();
        let mut published = PublishedMetrics::default();
        let (mut client, qos) = self.connect(Some(Will { topic: &topic, payload: b"offline" })).await?;
        client.send(&[retained(topic.clone(), "online".to_owned(), qos)]).await?;
        loop {
            while let Some(packet) = client.receive_until(self.read_due).await? {
                if let Packet::PubAck { reason: reason @ 0x80.., .. } = packet {
                    self.event(
                        AlarmKind::MetricsRefused,
                        format!("the broker refuses {topic} (0x{reason:02X}); check its access list"),
                    );
                }
            }
            let Some(values) = read().await else { return Ok(()) };
            self.read_due = Instant::now() + self.config.interval;
            if let Some(event) = left_out(values.len()) {
                self.inbox.push(event);
            }
            let packet = |(name, payload)| retained(format!("{prefix}{name}"), payload, Qos::AtMostOnce);
            self.backoff.reset();
            client.send(&published.update(values).into_iter().map(packet).collect::<Vec<_>>()).await?;
        }
    }

    /// Returns a connection, and the QoS for the status topic.
    async fn connect(&self, will: Option<Will<'_>>) -> Result<(BrokerClient, Qos), ClientError> {
        let broker = &self.config.broker;
        let password_file = self.config.password_file();
        let dialer = BrokerDialer { broker, password_file, answer_time_max: ANSWER_TIME_MAX };
        let (client, ack) = dialer.connect_with_will(connect(&self.config, &self.node), will).await?;
        Ok((client, ack.qos_max.min(Qos::AtLeastOnce)))
    }

    async fn pause(&mut self, failure: ConnectionFailure) {
        self.event(failure.kind, failure.text);
        Timer::after(self.backoff.pause().into()).await;
    }

    fn event(&self, kind: AlarmKind, text: String) {
        self.inbox.push(ShellEvent::Alarm { kind, text: text.into() });
    }

    fn prefix(&self) -> String {
        prefix(self.choice.root(), &self.node)
    }

    fn status_topic(&self) -> String {
        status_topic(self.choice.root(), &self.node)
    }
}

/// Publishes `offline` without retain, and waits until the broker has accepted it.
async fn test_topic(mut client: BrokerClient, topic: String, qos: Qos) -> Result<(), ClientError> {
    client.send(&[Packet::Publish(Publish::new(topic, "offline", qos))]).await?;
    if qos == Qos::AtMostOnce {
        // QoS 0 has no PUBACK, so PINGRESP serves as the answer.
        client.send(&[Packet::PingReq]).await?;
    }
    let answer = |packet| match packet {
        Packet::PubAck { reason: ..0x80, .. } => Some(Ok(())),
        Packet::PubAck { reason, .. } => Some(Err(ClientError::Reason(reason))),
        Packet::PingResp if qos == Qos::AtMostOnce => Some(Ok(())),
        _ => None,
    };
    client.wait_for(answer).await?
}

fn retained(topic: String, payload: String, qos: Qos) -> Packet {
    Packet::Publish(Publish { retain: true, ..Publish::new(topic, payload, qos) })
}

/// The name of the node is not a valid topic level.
#[derive(Debug, thiserror::Error)]
#[error("the host name `{name}` is not a valid topic level: write `node: …` in `fogfun.metrics.v1/mqtt`")]
pub struct InvalidNodeName {
    name: String,
}

#[cfg(test)]
mod tests;
