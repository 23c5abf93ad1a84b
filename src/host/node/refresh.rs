//! Republishes the fields that Home Assistant shows, after the broker may have lost retained values.
//!
//! A field is published only when it changes. So after each connect, a task reads the retained values of the
//! fields that are entities, through a separate connection. It then asks each object whose value is missing
//! or differs to publish that field again.
//!
//! A comparison that fails is attempted a few times. If objects have not answered, it is also repeated when
//! a program begins to serve, however late that is.
//!
//! Invariants:
//! - A republished value can act as a command. So the task never republishes an `Output`, a field published
//!   to a named broker, or a topic that the module subscribes to.
//! - An object publishes its field's current value when it handles the request to republish, so an old value
//!   never overwrites a newer one. A wrong comparison only causes an unnecessary publish.
//! - The task's requests occupy the workers at most a fifth of the time.

use std::cell::Cell;
use std::collections::HashMap;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fogfun_advice::table::{Row, RowReader};
use fogfun_core::admin::objects::{Class, Field, ObjectAsk, ObjectRequest};
use fogfun_core::admin::{AdminAnswer, AdminReply, AdminRequest};
use fogfun_core::connector::ConnectorConfig;
use fogfun_core::connector::io::ConnectorIndex;
use fogfun_module::{Application, Declared};
use fogfun_mqtt::codec::{Connect, Filter, Packet, RetainHandling};
use fogfun_mqtt::config::{EgressConfig, Qos, Role, SessionConfig};
use fogfun_process::inbox::Inbox;
use serde_json::Value;
use smol::channel::{Receiver, Sender};
use smol::future::or;
use smol::{LocalExecutor, Task, Timer};
use xxhash_rust::xxh3::xxh3_64;

use crate::connections::mqtt_client::{ClientError, Dialer, REFUSED};
use crate::connections::timeout::timeout;
use crate::event::Event;
use crate::operator::{admin, declarations};

/// The handle of the task that republishes the retained values that a broker has lost. Dropping it stops the
/// task.
pub(super) struct Refresh {
    application: Arc<Application>,
    connected: Sender<()>,
    serving: Sender<()>,
    serving_since: Rc<Cell<Instant>>,
    _task: Task<()>,
}

struct Comparison {
    application: Arc<Application>,
    inbox: Arc<Inbox<Event>>,
    data: PathBuf,
    /// Holds a signal if a session has connected since the last attempt began.
    connected: Receiver<()>,
    /// Holds a signal if a program has begun to serve since the last attempt began.
    serving: Receiver<()>,
    /// When a program last began to serve, or else when the task started.
    serving_since: Rc<Cell<Instant>>,
}

#[derive(Debug, thiserror::Error)]
enum ComparisonError {
    #[error(transparent)]
    Broker(#[from] ClientError),
    #[error("{0}")]
    Node(String),
    #[error("{0}. The node compares them again when a program starts")]
    Unanswered(String),
}

/// The hash of each retained value, by the hash of its topic.
type RetainedHashes = HashMap<u64, u64>;

impl Refresh {
    /// Starts the task that republishes lost retained values. Returns `None` in a dry run, or if no egress
    /// has Home Assistant entities to refresh.
    pub(super) fn start(
        application: &Arc<Application>,
        executor: &LocalExecutor<'static>,
        inbox: &Arc<Inbox<Event>>,
        data: PathBuf,
    ) -> Option<Self> {
        if application.is_dry || !application.at_brokers.iter().any(|it| egress_of_entities(it).is_some()) {
            return None;
        }
        let (connected, connected_receiver) = smol::channel::bounded(1);
        let (serving, serving_receiver) = smol::channel::bounded(1);
        let serving_since = Rc::new(Cell::new(Instant::now()));
        let comparison = Comparison {
            application: Arc::clone(application),
            inbox: Arc::clone(inbox),
            data,
            connected: connected_receiver,
            serving: serving_receiver,
            serving_since: Rc::clone(&serving_since),
        };
        Some(Self {
            application: Arc::clone(application),
            connected,
            serving,
            serving_since,
            _task: executor.spawn(comparison.repeat()),
        })
    }

    /// Called when a process or a replica of a program begins to serve.
    pub(super) fn on_serving(&self) {
        self.serving_since.set(Instant::now());
        let _is_woken_already = self.serving.try_send(());
    }

    pub(super) fn on_connected(&self, connector: ConnectorIndex) {
        if self.application.at_brokers.get(connector.0).and_then(egress_of_entities).is_some() {
            let _is_woken_already = self.connected.try_send(());
        }
    }
}

/// Returns the session's egress if its Home Assistant entities can be refreshed. Excludes a broker with
/// `oneSession`, which may close the node's connection when a second connection opens.
fn egress_of_entities(session: &Declared<SessionConfig>) -> Option<&EgressConfig> {
    let Role::Egress(egress) = &session.role else { return None };
    let is_usual = session.broker_name().is_none() && !session.has_one_session();
    (is_usual && egress.retain && !egress.home_assistant.is_empty()).then_some(egress)
}

impl Comparison {
    async fn repeat(self) {
        let mut woken = self.connected.recv().await;
        while woken.is_ok() {
            let outcome = self.run_with_retries().await;
            if let Err(why) = &outcome {
                log::warn!(
                    "cannot compare the fields that Home Assistant shows with the broker's retained values, \
                     so they may be out of date: {why}"
                );
            }
            woken = match outcome {
                Err(ComparisonError::Unanswered(_)) => or(self.connected.recv(), self.serving.recv()).await,
                _ => self.connected.recv().await,
            };
        }
    }

    async fn run_with_retries(&self) -> Result<(), ComparisonError> {
        for _ in 1..ATTEMPTS_MAX {
            match self.run().await {
                Ok(()) => return Ok(()),
                Err(ComparisonError::Unanswered(_)) => {
                    timeout(RETRY_PAUSE, self.serving.recv()).await;
                }
                Err(_) => {
                    Timer::after(RETRY_PAUSE).await;
                }
            }
        }
        self.run().await
    }

    async fn run(&self) -> Result<(), ComparisonError> {
        // Wait before comparing, because the other sessions connect at about the same time and still have
        // results to publish.
        Timer::after(SETTLE).await;
        let _is_covered = self.connected.try_recv();
        let _is_covered = self.serving.try_recv();
        let mut outcome = Ok(());
        for (function_type, class) in declarations::read_aside(self.data.clone()).await.objects {
            let is_repeated = |field: &&Field| self.session_of(field).is_some();
            let fields: Vec<_> = class.fields.iter().filter(is_repeated).collect();
            let Some(session) = fields.first().and_then(|field| self.session_of(field)) else { continue };
            let retained = read_retained(session, &fields).await?;
            outcome = outcome.and(self.refresh(&function_type, &class, &fields, &retained).await);
        }
        outcome
    }

    fn session_of(&self, field: &Field) -> Option<&Declared<SessionConfig>> {
        if field.has_broker {
            return None;
        }
        let template = field.topic_of("{caller.id}")?;
        let has_topic = |egress: &EgressConfig| egress.topic.as_ref().is_some_and(|it| it.text == template);
        self.application.at_brokers.iter().find(|session| egress_of_entities(session).is_some_and(has_topic))
    }

    async fn refresh(
        &self,
        function_type: &str,
        class: &Class,
        fields: &[&Field],
        retained: &RetainedHashes,
    ) -> Result<(), ComparisonError> {
        let mut outcome = Ok(());
        let mut reader = RowReader::new(function_type, Some(class));
        while let Some(request) = reader.next_request() {
            let AdminReply::State { entries, next } = self.ask(request).await? else { break };
            let rows = reader.take(entries, next);
            let asks: Vec<_> = rows.iter().filter_map(|row| self.ask_of(row, fields, retained)).collect();
            for asks in asks.chunks(ASKS_MAX) {
                let request =
                    AdminRequest::Objects { function_type: function_type.to_owned(), asks: asks.to_vec() };
                if let Some(why) = why_unanswered(&self.ask(request).await?) {
                    outcome = Err(ComparisonError::Unanswered(why.to_owned()));
                }
            }
        }
        outcome
    }

    fn ask_of(&self, row: &Row, fields: &[&Field], retained: &RetainedHashes) -> Option<ObjectAsk> {
        let is_outdated = |field: &&&Field| {
            let topic = field.topic_of(&row.id).unwrap_or_default();
            let held =
                row.cells.get(&field.state).map(|cell| cell.text.as_bytes()).filter(|it| !it.is_empty());
            retained.get(&xxh3_64(topic.as_bytes())).copied() != held.map(hash_of)
                && !self.application.mqtt().any(|session| session.pattern_of(&topic).is_some())
        };
        let states: Vec<_> = fields.iter().filter(is_outdated).map(|field| field.state.clone()).collect();
        (!states.is_empty())
            .then(|| ObjectAsk { id: row.id.clone(), request: ObjectRequest::Refresh { states } })
    }

    /// Sends an admin request, and then rests, so that this background task does not slow down messages.
    async fn ask(&self, request: AdminRequest) -> Result<AdminReply, ComparisonError> {
        let sent = Instant::now();
        let reply = match admin::request(&self.inbox, request).await {
            Some(AdminAnswer::Reply(AdminReply::Error { text })) => return Err(ComparisonError::Node(text)),
            Some(AdminAnswer::Reply(AdminReply::Damaged { rest: Some(rest), .. })) => *rest,
            Some(AdminAnswer::Reply(reply)) => reply,
            _ => return Err(ComparisonError::Node("the node is not committing changes".to_owned())),
        };
        Timer::after(rest_after(&reply, sent..Instant::now(), self.serving_since.get())).await;
        Ok(reply)
    }
}

/// Returns four times the work of a request that was open during `open`. Waiting does not count as work,
/// neither for a timeout nor for a program's start.
fn rest_after(reply: &AdminReply, open: Range<Instant>, serving_since: Instant) -> Duration {
    if why_unanswered(reply).is_some() {
        return Duration::ZERO;
    }
    let work_began = open.start.max(serving_since);
    4 * open.end.duration_since(work_began)
}

fn why_unanswered(reply: &AdminReply) -> Option<&str> {
    let AdminReply::Objects { answers } = reply else { return None };
    answers.iter().find_map(|answer| answer.unanswered.as_deref())
}

/// Reads the broker's retained values of `fields`, on a separate connection. MQTT does not signal the last
/// retained value, so this stops when none has arrived for a moment.
async fn read_retained(
    session: &Declared<SessionConfig>,
    fields: &[&Field],
) -> Result<RetainedHashes, ClientError> {
    let client_id = format!("{}-read", session.client_id_of(fastrand::u64(..)));
    let (mut client, _) =
        Dialer::of(session).connect(Connect::of_session(session, client_id).clean()).await?;
    let filter = |field: &&Field| {
        let levels = field.topic.as_deref().unwrap_or_default().split('/');
        let levels: Vec<_> = levels.map(|level| if level.contains("{id}") { "+" } else { level }).collect();
        Filter { filter: levels.join("/"), qos: Qos::AtMostOnce, retain_handling: RetainHandling::Always }
    };
    client.send(&[Packet::Subscribe { id: 1, filters: fields.iter().map(filter).collect() }]).await?;
    let mut retained = RetainedHashes::new();
    let mut quiet_at = Instant::now() + QUIET;
    while retained.len() < TOPICS_MAX
        && let Some(packet) = client.receive_until(quiet_at).await?
    {
        match packet {
            Packet::Publish(publish) => {
                if publish.retain {
                    quiet_at = Instant::now() + QUIET;
                }
                if publish.payload.is_empty() {
                    retained.remove(&xxh3_64(&publish.topic));
                } else {
                    retained.insert(xxh3_64(&publish.topic), hash_of(&publish.payload));
                }
            }
            Packet::SubAck { reasons, .. } => {
                if let Some(reason) = reasons.iter().find(|reason| **reason >= REFUSED) {
                    return Err(ClientError::Reason(*reason));
                }
                quiet_at = Instant::now() + QUIET;
            }
            _ => {}
        }
    }
    client.disconnect().await;
    Ok(retained)
}

/// Hashes a value after normalising its JSON, because a stored value and its published payload may spell the
/// same number or JSON differently.
fn hash_of(text: &[u8]) -> u64 {
    match serde_json::from_slice::<Value>(text) {
        Ok(Value::Number(number)) => number.as_f64().unwrap_or_default().to_bits(),
        Ok(Value::String(text)) => xxh3_64(text.as_bytes()),
        Ok(json) => xxh3_64(json.to_string().as_bytes()),
        Err(_) => xxh3_64(text),
    }
}

const SETTLE: Duration = Duration::from_secs(1);
const QUIET: Duration = Duration::from_secs(1);
/// How often the comparison with the broker's retained values is attempted. Chosen: the attempts outlast a
/// short failure, and a lasting one, such as a refused subscription, costs only a few connections.
const ATTEMPTS_MAX: u32 = 4;
const RETRY_PAUSE: Duration = Duration::from_secs(5);
const ASKS_MAX: usize = 50;
/// The most retained topics whose hashes are kept, in about 9 MB. Further topics count as missing at the
/// broker.
const TOPICS_MAX: usize = 400_000;

#[cfg(test)]
mod tests {
    use fogfun_core::admin::objects::ObjectAnswer;

    use super::*;

    #[test]
    fn only_work_is_followed_by_a_rest() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let answered = AdminReply::Objects { answers: vec![ObjectAnswer::default()] };
        let late = ObjectAnswer { unanswered: Some("no answer".to_owned()), ..ObjectAnswer::default() };
        let timed_out = AdminReply::Objects { answers: vec![ObjectAnswer::default(), late] };
        assert_eq!(rest_after(&answered, at(2)..at(6), at(0)), Duration::from_secs(16));
        assert_eq!(rest_after(&answered, at(2)..at(6), at(5)), Duration::from_secs(4));
        assert_eq!(rest_after(&timed_out, at(2)..at(7), at(0)), Duration::ZERO);
    }

    #[test]
    fn only_the_spelling_of_a_value_may_differ() {
        for (held, payload) in
            [("12.50", "12.5"), ("20", "20.0"), (r#"{"a": 1}"#, r#"{"a":1}"#), (r#""on""#, "on")]
        {
            assert_eq!(hash_of(held.as_bytes()), hash_of(payload.as_bytes()), "{held}");
        }
        for (held, payload) in [("true", "false"), ("20", "21"), ("eco", "Eco")] {
            assert_ne!(hash_of(held.as_bytes()), hash_of(payload.as_bytes()), "{held}");
        }
    }
}
