//! The messages of one request from Flink: which is next, what it is, and how often it has failed.

use std::sync::Arc;
use std::time::Duration;

use fogfun_core::backoff::Backoff;
use fogfun_core::function::check_size;
use fogfun_core::limits::SizeLimits;
use fogfun_core::remote::call::CallAttempt;
use fogfun_core::remote::config::RetryPolicy;
use fogfun_core::remote::server::BatchRequest;
use fogfun_core::state::value::{Envelope, decode_delayed, decode_unsent};
use fogfun_core::value::message::Headers;
use fogfun_core::value::{Address, TypeName};
use fogfun_kafka::config::Role;

use super::answer::FlinkResponse;
use crate::parcel::{MovedStates, Parcel, TransferReceipt};
use crate::{DOOR, FlinkApplication, IngressEgressMode, RECORD_OF};

/// What the HTTP server must do next for a request from Flink.
#[derive(Debug)]
pub enum NextRequestStep {
    Call(CallAttempt),
    Wait(Duration),
    /// Answer with this `FromFunction`.
    Reply(Vec<u8>),
    /// Answer with 503 for this reason, so that Flink repeats the request.
    Unavailable(String),
}

pub(super) struct Batch<'a> {
    pub(super) deployment: Arc<FlinkApplication>,
    pub(super) request: BatchRequest<'a>,
    /// The address that the request is for. If that exceeds FogFun's limits, the address of `fogfun/door`
    /// stands in for it.
    pub(super) address: Address,
    pub(super) now_ms: u64,
    pub(super) wall_ms: u64,
    /// The time since the request arrived, which was at `now_ms`.
    pub(super) elapsed_ms: u64,
    pub(super) answer: FlinkResponse,
    /// The position of the next message, and the number of its failed attempts.
    next: usize,
    pub(super) failures: u32,
    /// The total time that this request has paused between retries.
    paused: Duration,
    /// Whether half of Flink's timeout for the request has passed. Its remaining messages then become dead
    /// letters.
    pub(super) is_late: bool,
}

pub(super) enum BatchItem {
    Message(Envelope),
    States(MovedStates),
    /// A delayed message that the address sent to itself, to delete its expired state entries.
    Sweep,
    /// A timer from the address to itself, which `fogfun/door` has set during a move.
    MovedTimer {
        token: String,
        due_ms: u64,
    },
    /// A message that must become a dead letter instead of reaching the function, and the reason.
    Invalid(Envelope, String),
}

impl<'a> Batch<'a> {
    pub(super) fn new(deployment: Arc<FlinkApplication>, request: BatchRequest<'a>, now_ms: u64) -> Self {
        let address = request.target.to_address().unwrap_or_else(|_| own_address(DOOR, ""));
        let answer = FlinkResponse::new(Arc::clone(&deployment));
        Self {
            deployment,
            request,
            address,
            now_ms,
            wall_ms: now_ms,
            elapsed_ms: 0,
            answer,
            next: 0,
            failures: 0,
            paused: Duration::ZERO,
            is_late: false,
        }
    }

    /// The message at `ahead` positions after the next unhandled one; 0 gives that one itself.
    pub(super) fn peek(&self, ahead: usize) -> Option<BatchItem> {
        let envelope = self.request.message(self.next + ahead)?;
        let caller = envelope.caller.as_ref();
        let typename = envelope.value.typename.as_str();
        let opened = if typename == SWEEP && caller == Some(&self.address) {
            Ok(BatchItem::Sweep)
        } else if typename == Parcel::TYPENAME && caller.is_some_and(|door| *door.function_type() == DOOR) {
            open_parcel(envelope.value.bytes())
        } else if let Err(error) = check_size(&envelope.value, &SizeLimits::DEFAULT) {
            Err(error.to_string())
        } else if let (None, Some(topic)) = (caller, typename.strip_prefix(RECORD_OF)) {
            self.decode_record(topic, &envelope).map(BatchItem::Message)
        } else {
            Ok(BatchItem::Message(envelope.clone()))
        };
        Some(match opened {
            Ok(BatchItem::Message(message)) if self.answer.response.byte_count() > EFFECTS_BYTES_MAX => {
                BatchItem::Invalid(message, "the effects of its batch are too large: retry it".to_owned())
            }
            Ok(BatchItem::Message(message)) if self.is_late => {
                BatchItem::Invalid(message, "its batch took too long: retry it".to_owned())
            }
            Ok(item) => item,
            Err(why) => BatchItem::Invalid(envelope, why),
        })
    }

    /// Converts a record that Flink has read from Kafka into a value, according to its topic's `format`.
    fn decode_record(&self, name: &str, record: &Envelope) -> Result<Envelope, String> {
        let all = if let IngressEgressMode::Kafka(all) = &self.deployment.edge { &all[..] } else { &[] };
        let mut topics = all.iter().flat_map(|config| match &config.role {
            Role::Ingress(ingress) => &ingress.topics[..],
            Role::Egress(_) => &[],
        });
        let topic =
            topics.rfind(|topic| topic.name == name && topic.targets.contains(self.address.function_type()));
        let topic =
            topic.ok_or_else(|| format!("module.yaml does not send the topic `{name}` to this function"))?;
        let payload = record.value.value.as_ref().map(|value| value.to_bytes()).unwrap_or_default();
        let argument =
            topic.format.check(&payload, topic.value_type.as_deref(), topic.reader).and_then(|fixed| {
                topic.format.decode(fixed.as_ref().unwrap_or(&payload), topic.value_type.clone())
            });
        let mut headers = Headers::new();
        headers.push("topic", name.as_bytes());
        Ok(Envelope::new(None, argument.map_err(|error| error.to_string())?, Some(headers.into())))
    }

    pub(super) fn consume(&mut self, count: usize) {
        self.next += count;
        self.failures = 0;
    }

    /// Makes a dead letter of the next message, which is `letter`.
    pub(super) fn dead_letter(&mut self, letter: Envelope, why: &str) {
        self.answer.dead_letter(&self.address, letter, why, self.failures.max(1));
        self.consume(1);
    }

    /// Consumes the next message, which carries states from the node, and sends the node the `receipt` for
    /// them.
    pub(super) fn acknowledge(&mut self, receipt: TransferReceipt) {
        self.answer.for_node(self.address.id(), &Parcel::Receipt(receipt));
        self.consume(1);
    }

    /// The pause before the next attempt. Flink's request has a timeout, so the pauses for all its messages
    /// together are limited to `PAUSES_MAX`.
    pub(super) fn pause(&mut self, retry: &RetryPolicy) -> NextRequestStep {
        let wanted =
            Duration::from(Backoff::configured(retry.backoff_first, retry.backoff_max).nth(self.failures));
        let pause = wanted.min(PAUSES_MAX - self.paused);
        self.paused += pause;
        NextRequestStep::Wait(pause)
    }

    /// Answers a request for a function that cannot run: its messages become dead letters with the reason
    /// `why`, and states from the node are refused.
    pub(super) fn refuse_all(&mut self, why: &str) -> NextRequestStep {
        while let Some(item) = self.peek(0)
            && self.answer.response.byte_count() < REPLY_BYTES_MAX
        {
            match item {
                BatchItem::Message(letter) | BatchItem::Invalid(letter, _) => self.dead_letter(letter, why),
                BatchItem::States(states) => self.acknowledge(states.receipt(Some(why))),
                BatchItem::Sweep | BatchItem::MovedTimer { .. } => self.consume(1),
            }
        }
        self.finish()
    }

    pub(super) fn finish(&mut self) -> NextRequestStep {
        match std::mem::take(&mut self.answer.response) {
            response if response.byte_count() < REPLY_BYTES_MAX => NextRequestStep::Reply(response.finish()),
            _ => NextRequestStep::Unavailable(format!("the reply has more than {REPLY_BYTES_MAX} bytes")),
        }
    }
}

fn open_parcel(bytes: &[u8]) -> Result<BatchItem, String> {
    match Parcel::decode(bytes).map_err(|error| error.to_string())? {
        Parcel::Message(message) => decode_unsent(&message).map(|(_, envelope)| BatchItem::Message(envelope)),
        Parcel::States(states) => Some(BatchItem::States(states)),
        Parcel::Timer(_, due_ms, delayed) => decode_delayed(&delayed)
            .and_then(|(.., token)| Some(BatchItem::MovedTimer { token: token?.to_string(), due_ms })),
        _ => None,
    }
    .ok_or_else(|| "the parcel is not meant for a function".to_owned())
}

/// An address of one of FogFun's own functions. `id` is that of a valid address.
pub(super) fn own_address(function_type: TypeName, id: &str) -> Address {
    let Ok(address) = Address::new(function_type, id) else { unreachable!("the id has been checked") };
    address
}

pub(super) const SWEEP: &str = "fogfun.types/sweep";
/// Further messages of a batch become dead letters once its reply has this many bytes.
const EFFECTS_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The size limit of a reply to Flink. It leaves room for the effects, plus dead letters for all messages of
/// the largest request.
const REPLY_BYTES_MAX: usize = crate::files::PAYLOAD_BYTES_MAX - 1024;
/// The limit of all pauses between retries within one request together (chosen: enough for three messages by
/// default).
const PAUSES_MAX: Duration = Duration::from_secs(5);
