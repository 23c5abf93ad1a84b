//! The connector that replaces an ingress or egress in a dry run.
//!
//! The stand-in converts records as the real connector does, so one that cannot be converted becomes a dead
//! letter here too. It stores nothing, and has the dry run's driver print each record.

use std::collections::VecDeque;
use std::sync::Arc;

use embassy_time::Instant;
use fogfun_core::admin::objects::ANNOUNCE_TYPENAME;
use fogfun_core::admin::{AlarmKind, ConnectorStatus};
use fogfun_core::connector::io::{ConnectorInput, DriverMessage, IntakeState};
use fogfun_core::connector::{
    Connector, ConnectorCondition, ConnectorConfig, ConnectorRole, ConnectorStart, NOT_AN_EGRESS,
    OutboxPolicy, OutgoingValue, SendError, WorkerApi,
};
use fogfun_core::remote::config::ServedTypes;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::TypeName;
use fogfun_module::DeclaredSettings;
use fogfun_mqtt::codec::Publish;
use fogfun_mqtt::config::{Qos, Role, SessionConfig};
use fogfun_mqtt::connector::records;
use fogfun_mqtt::format::outbox_of;
use fogfun_mqtt::publish::ReceivedPublish;

#[derive(Debug)]
pub(super) enum StandInConfig {
    Mqtt(DeclaredSettings<SessionConfig>),
    /// Replaces an egress that is not MQTT, and prints its records.
    Printer(Arc<dyn ConnectorConfig>),
}

/// The state of the MQTT client that receives real records for an ingress of a dry run. The client sends it
/// to the ingress as a driver message; every other driver message from it is a [`Publish`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum SubscriberState {
    /// The first attempt to connect and subscribe is still in progress.
    Connecting,
    Subscribed,
    Failed,
}

/// A line of text that a connector of a dry run sends to its driver to be printed.
#[derive(Debug)]
pub(super) struct PrintedLine(pub(super) String);

/// Encodes a record from a dry run's keyboard as a trigger name. The trigger carries it to the ingress.
pub fn typed_record(topic: &str, payload: &str) -> String {
    format!("{topic}{END_OF_TOPIC}{payload}")
}

/// Returns a topic as `dev` prints it: prefixed with the name of its broker, if the broker has a name.
pub fn shown_topic(broker: Option<&str>, topic: &str) -> String {
    broker.map_or_else(|| topic.to_owned(), |name| format!("{name}: {topic}"))
}

impl ConnectorConfig for StandInConfig {
    fn name(&self) -> &TypeName {
        match self {
            Self::Mqtt(session) => &session.name,
            Self::Printer(egress) => egress.name(),
        }
    }

    fn role(&self) -> ConnectorRole {
        match self {
            Self::Mqtt(session) => session.role(),
            Self::Printer(_) => ConnectorRole::Egress,
        }
    }

    fn place(&self) -> String {
        match self {
            Self::Mqtt(session) if !session.is_egress() => session.broker.place(),
            _ => "the terminal".to_owned(),
        }
    }

    fn outbox_policy(&self) -> Option<OutboxPolicy<'_>> {
        None
    }

    fn open(self: Arc<Self>, _: Instant, _: ConnectorStart<'_>) -> Box<dyn Connector> {
        let connection = (self.role() == ConnectorRole::Ingress).then_some(SubscriberState::Connecting);
        Box::new(DryRunConnector {
            config: self,
            connection,
            intake: IntakeState::Open,
            held: VecDeque::new(),
            received: 0,
        })
    }

    fn targets(&self) -> Vec<ServedTypes> {
        let Self::Mqtt(session) = self else { return Vec::new() };
        let Role::Ingress { subscriptions } = &session.role else { return Vec::new() };
        subscriptions.iter().flat_map(|topic| &topic.targets).cloned().map(ServedTypes::Function).collect()
    }
}

struct DryRunConnector {
    config: Arc<StandInConfig>,
    /// The state of an ingress's connection to its broker. `None` for an egress.
    connection: Option<SubscriberState>,
    intake: IntakeState,
    /// The received records that wait for the next flush, or until the worker accepts records again.
    held: VecDeque<Publish>,
    /// How many records an ingress has accepted. A record counts once, even if several topics match it.
    received: u64,
}

impl Connector for DryRunConnector {
    fn handle_input(&mut self, _: Instant, input: ConnectorInput) {
        match input {
            ConnectorInput::Intake(intake) => self.intake = intake,
            ConnectorInput::Stop { .. } => self.intake = IntakeState::Closed,
            ConnectorInput::Trigger(name) => {
                if let Some((topic, payload)) = name.split_once(END_OF_TOPIC) {
                    self.held.push_back(Publish::new(topic.to_owned(), payload.to_owned(), Qos::AtMostOnce));
                }
            }
            _ => {}
        }
    }

    fn handle_driver_message(&mut self, message: &DriverMessage, _: &mut dyn WorkerApi) {
        if let Some(publish) = message.get::<Publish>() {
            self.held.push_back(publish.clone());
        } else if let Some(connection) = message.get() {
            self.connection = Some(*connection);
        }
    }

    fn flush(&mut self, _: Instant, worker: &mut dyn WorkerApi) {
        while self.intake == IntakeState::Open
            && let Some(publish) = self.held.pop_front()
        {
            self.received += 1;
            self.accept(publish, worker);
        }
        while self.held.len() > HELD_MAX {
            self.held.pop_front();
            worker.event(
                AlarmKind::Qos0Dropped,
                "dropped a record, because the node is not accepting \
                records right now",
            );
        }
    }

    fn handle_outgoing(
        &mut self,
        _: Instant,
        value: OutgoingValue<'_>,
        worker: &mut dyn WorkerApi,
    ) -> Result<(), SendError> {
        match &*self.config {
            StandInConfig::Mqtt(_) if value.envelope.value.typename == ANNOUNCE_TYPENAME => {}
            StandInConfig::Mqtt(session) => {
                let Role::Egress(egress) = &session.role else {
                    return Err(SendError::Unfit(NOT_AN_EGRESS.to_owned()));
                };
                let Envelope { caller, value: argument, .. } = value.envelope;
                let record = outbox_of(egress, caller.as_ref(), argument, value.message_id)
                    .map_err(|error| SendError::Unfit(error.to_string()))?;
                show("out", &shown_topic(session.broker_name(), &record.topic), &record.payload, worker);
            }
            StandInConfig::Printer(egress) => {
                let (topic, record) = egress.show(&value).map_err(SendError::Unfit)?;
                show("out", &topic, &record, worker);
            }
        }
        Ok(())
    }

    fn accept_again(&mut self, undecoded: &Envelope, worker: &mut dyn WorkerApi) {
        if let StandInConfig::Mqtt(session) = &*self.config {
            records::accept_again(session, undecoded, worker);
        }
    }

    fn condition(&self) -> ConnectorCondition {
        ConnectorCondition {
            is_away: self.connection == Some(SubscriberState::Failed),
            ..ConnectorCondition::default()
        }
    }

    fn status(&self, general: ConnectorStatus) -> Option<ConnectorStatus> {
        let subscribing = self.connection == Some(SubscriberState::Connecting);
        Some(ConnectorStatus { subscribing, received: self.received, ..general })
    }
}

impl DryRunConnector {
    fn accept(&self, publish: Publish, worker: &mut dyn WorkerApi) {
        let StandInConfig::Mqtt(session) = &*self.config else { return };
        let received = ReceivedPublish {
            topic: String::from_utf8_lossy(&publish.topic).into(),
            payload: publish.payload,
            qos: publish.qos,
            retain: publish.retain,
            is_queued: false,
            user_properties: publish.user_properties,
            response_topic: publish.response_topic,
            correlation_data: publish.correlation_data,
            subscription_ids: publish.subscription_ids,
            had_by: Vec::new(),
        };
        show("in", &shown_topic(session.broker_name(), &received.topic), &received.payload, worker);
        records::accept(session, &received, worker);
    }
}

fn show(label: &str, topic: &str, payload: &[u8], worker: &mut dyn WorkerApi) {
    let payload = String::from_utf8_lossy(payload).replace('\n', " ");
    worker.send_now(DriverMessage::new(PrintedLine(format!("{label:<4} {topic} {payload}"))));
}

/// The most records that may wait while the worker accepts none (chosen: at most 20 MiB). Beyond that, the
/// oldest is dropped.
const HELD_MAX: usize = 64;
/// Separates topic and payload of a record from the keyboard. MQTT forbids this character in a topic.
const END_OF_TOPIC: char = '\0';
