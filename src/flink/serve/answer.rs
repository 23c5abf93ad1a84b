//! Writes functions' effects into the reply to Flink. Those for the node become records on its Kafka topic.

use std::sync::Arc;

use fogfun_core::admin::failure::Failure;
use fogfun_core::admin::reasons::NAMESPACE_NOT_IN_FLINK;
use fogfun_core::admin::{AdminValue, DeadLetterKind, EventText};
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::connector::flink_move::{FAILED, OPERATION};
use fogfun_core::function::effects::{DelayedEffect, Effects};
use fogfun_core::limits::VALUE_BYTES_DEFAULT;
use fogfun_core::remote::server::ResponseBuilder;
use fogfun_core::state::key::CONNECTOR_TYPE;
use fogfun_core::state::value::{DeadLetter, Envelope, encode_dead_letter, encode_operation};
use fogfun_core::value::message::{EgressRecord, Headers, Message};
use fogfun_core::value::question::QUESTION_TYPENAME;
use fogfun_core::value::topic_records::{KAFKA_PRODUCER_RECORD, KafkaRecord};
use fogfun_core::value::{Address, TypedValue};
use fogfun_kafka::config::Role;
use fogfun_kafka::producer_record;

use crate::files::tag_of;
use crate::parcel::{Parcel, key_of};
use crate::{DOOR, FlinkApplication, IngressEgressMode, topic_out};

pub(super) struct FlinkResponse {
    deployment: Arc<FlinkApplication>,
    topic: String,
    /// The hashes of the namespaces for which Flink's module has endpoints, from the request's URL; `None` if
    /// the URL has none.
    pub(super) namespaces: Option<String>,
    pub(super) response: ResponseBuilder,
    /// A log line for each dead letter of this request, up to `LOGGED_MAX`.
    pub(super) dead_letters: Vec<EventText>,
}

impl FlinkResponse {
    pub(super) fn new(deployment: Arc<FlinkApplication>) -> Self {
        Self {
            topic: deployment.own_topic(),
            namespaces: None,
            deployment,
            response: ResponseBuilder::default(),
            dead_letters: Vec::new(),
        }
    }

    /// Directs the records for the node to the topic of the job called `name`. Writing to any other topic
    /// would make Flink's job fail.
    pub(super) fn write_for(&mut self, name: &str) {
        if let IngressEgressMode::Node(_) = self.deployment.edge {
            self.topic = topic_out(name);
        }
    }

    /// Whether Flink can deliver a message to this function. A message to an unreachable function would make
    /// Flink's job fail.
    pub(super) fn reaches(&self, target: &Address) -> bool {
        self.knows(target.function_type().namespace())
    }

    pub(super) fn knows(&self, namespace: &str) -> bool {
        self.namespaces.as_ref().is_none_or(|known| known.contains(&tag_of(namespace)))
    }

    /// Moves all effects of an invocation of `sender`, except its state changes, into the reply to Flink.
    /// `wall_ms` is the invocation's Unix time.
    pub(super) fn add(&mut self, sender: &Address, wall_ms: u64, effects: &mut Effects) {
        let from_sender = |argument| Envelope::new(Some(sender.clone()), argument, None);
        for Message { target, argument, .. } in effects.messages.drain(..) {
            if *target.function_type() == REPLY_TYPE {
                self.for_node(sender.id(), &Parcel::message(&target, &from_sender(argument)));
            } else if !self.reaches(&target) {
                self.dead_letter(&target, from_sender(argument), NAMESPACE_NOT_IN_FLINK, 1);
            } else {
                self.response.send(&target, &argument);
            }
        }

        for effect in effects.delayed.drain(..) {
            match effect {
                DelayedEffect::Cancel { token } => self.response.cancel(&token),
                DelayedEffect::Send { delay, message: Message { target, argument, .. }, token } => {
                    let delay_ms = u64::try_from(delay.as_nanos().div_ceil(1_000_000)).unwrap_or(0);
                    if *target.function_type() == REPLY_TYPE || !self.reaches(&target) {
                        self.delay_at_door(delay_ms, &target, &from_sender(argument), token.as_deref());
                    } else {
                        self.response.send_after(delay_ms, &target, &argument, token.as_deref());
                    }
                }
            }
        }

        for effect in effects.operations.drain(..) {
            let mut bytes = Vec::new();
            encode_operation(&effect.operation, &effect.request, &mut bytes);
            self.send_to_node(sender, TypedValue::new(OPERATION, bytes));
        }

        for EgressRecord { egress, value } in effects.egress.drain(..) {
            let Ok(target) = Address::new(CONNECTOR_TYPE, egress.as_str()) else { continue };
            let mut record = from_sender(value);
            if record.value.typename == QUESTION_TYPENAME {
                // Record when this request to a web service was made, so that its timeout counts from now,
                // however long it waits in Kafka.
                Headers::stamp(&mut record.headers, wall_ms);
            }
            self.egress(sender.id(), &target, record);
        }
    }

    /// Sends a delayed message wrapped to `fogfun/door`, which forwards it when it is due. So it keeps its
    /// caller, and Flink need not know its target.
    pub(super) fn delay_at_door(
        &mut self,
        delay_ms: u64,
        to: &Address,
        message: &Envelope,
        token: Option<&str>,
    ) {
        let Ok(door) = Address::new(DOOR, to.id()) else { return };
        let parcel = TypedValue::new(Parcel::TYPENAME, Parcel::message(to, message).encode());
        self.response.send_after(delay_ms, &door, &parcel, token);
    }

    fn egress(&mut self, sender: &str, egress: &Address, value: Envelope) {
        let IngressEgressMode::Kafka(all) = &self.deployment.edge else {
            return self.for_node(sender, &Parcel::message(egress, &value));
        };
        for config in all.iter().filter(|config| config.name.as_str() == egress.id()) {
            let Role::Egress(settings) = &config.role else { continue };
            return match producer_record(settings, &value) {
                Ok(record) => self.response.egress(config.name.namespace(), config.name.name(), &record),
                Err(why) => self.dead_letter(egress, value, &why.to_string(), 1),
            };
        }
    }

    pub(super) fn dead_letter(&mut self, target: &Address, mut letter: Envelope, why: &str, attempts: u32) {
        let why = &why[..why.floor_char_boundary(REASON_BYTES_MAX)];
        if self.dead_letters.len() < LOGGED_MAX {
            let function_type = target.function_type().as_str();
            let subject = if function_type == CONNECTOR_TYPE.as_str() { target.id() } else { function_type };
            self.dead_letters.push(EventText::at(subject, target, why));
        }

        // Drop an oversized value from the dead letter. Kafka would refuse the record, which would make
        // Flink's job fail.
        letter.value.value.take_if(|value| value.len() > VALUE_BYTES_DEFAULT);

        if let IngressEgressMode::Kafka(_) = self.deployment.edge {
            let json = serde_json::json!({
                "function_type": target.function_type().as_str(),
                "id": target.id(),
                "caller": letter.caller.map(|caller| caller.to_string()),
                "reason": why,
                "attempts": attempts,
                "value": AdminValue::new(&letter.value.typename, letter.value.bytes()),
            });
            return self.write(target.id(), json.to_string().as_bytes());
        }

        let dead = DeadLetter {
            letter,
            reason: Failure::new(why),
            kind: DeadLetterKind::Failed.as_str().into(),
            attempts,
            at_ms: 0,
        };
        let mut bytes = Vec::new();
        encode_dead_letter(&dead, &mut bytes);
        self.send_to_node(target, TypedValue::new(FAILED, bytes));
    }

    fn send_to_node(&mut self, address: &Address, argument: TypedValue) {
        let envelope = Envelope::new(Some(address.clone()), argument, None);
        self.for_node(address.id(), &Parcel::message(address, &envelope));
    }

    /// Writes a record to the node's topic, keyed by the id `sender`, so that the records of one id share a
    /// partition and keep their order.
    pub(super) fn for_node(&mut self, sender: &str, parcel: &Parcel) {
        self.write(sender, &parcel.encode());
    }

    fn write(&mut self, id: &str, value: &[u8]) {
        let record = KafkaRecord { key: key_of(id), value, topic: &self.topic }.encode();
        self.response.egress(DOOR.namespace(), &self.topic, &TypedValue::new(KAFKA_PRODUCER_RECORD, record));
    }
}

const REASON_BYTES_MAX: usize = 2_048;
/// The most dead letters that are logged for one request from Flink.
const LOGGED_MAX: usize = 10;
