//! Publishes metrics to a broker: a task on thread 0 that drives a [`MetricsPublisher`] over one socket.
//!
//! The node never waits for this task, which requests the status like any client and writes without blocking.
//! However the node ends, the socket closes without a DISCONNECT, so the broker publishes the will.

use std::collections::{BTreeMap, VecDeque};
use std::future::pending;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use smol::{LocalExecutor, Timer};

use crate::admin::metrics;
use crate::connector::io::Notice;
use crate::host::connections::network::{open, read_password};
use crate::host::connections::stream::Stream;
use crate::host::event::Event;
use crate::host::process::clock::Clock;
use crate::host::process::inbox::Inbox;
use crate::host::process::sensors;
use crate::module::Declared;
use crate::mqtt::config::{MetricsConfig, SessionConfig};
use crate::mqtt::metrics::{MetricsInput, MetricsOutput, MetricsPublisher, client_id, is_node_name, prefix};
use crate::worker::io::Broadcast;

use super::topics::remember_plain;

/// Bytes per read. A client without subscriptions receives little.
const READ_BYTES: usize = 1024;

/// Publishes until the executor is dropped. Fails if the node's name is not a valid topic level, or if a
/// session has the same client id at the same broker.
pub(in crate::host) fn publish(
    declared: &Declared<MetricsConfig>,
    data: &Path,
    sessions: &[Declared<SessionConfig>],
    seed: u64,
    clock: &Arc<Clock>,
    executor: &Rc<LocalExecutor<'static>>,
    inbox: &Arc<Inbox<Event>>,
) -> Result<(), String> {
    let config = &declared.config;
    let node = node_name(config)?;
    let client_id = client_id(config, &node);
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
    let publisher = MetricsPublisher::new(Arc::clone(config), &node, seed, clock.now());
    let (config, clock, inbox) = (Arc::clone(config), Arc::clone(clock), Arc::clone(inbox));
    let task = Task {
        config,
        data: data.to_owned(),
        password_file: declared.password_file().map(Path::to_owned),
        clock,
        inbox,
        publisher,
        stream: None,
        outgoing: VecDeque::new(),
        is_unwritten: false,
    };
    executor.spawn(task.run()).detach();
    Ok(())
}

/// Returns the name from module.yaml, or else the host name.
pub fn node_name(config: &MetricsConfig) -> Result<String, String> {
    let name = config.node.clone().unwrap_or_else(sensors::host_name);
    if is_node_name(&name) {
        return Ok(name);
    }
    Err(format!(
        "the host name `{name}` is not a valid topic level: write `node: …` in `fogfun.metrics.v1/mqtt`"
    ))
}

struct Task {
    config: Arc<MetricsConfig>,
    data: PathBuf,
    password_file: Option<PathBuf>,
    clock: Arc<Clock>,
    inbox: Arc<Inbox<Event>>,
    publisher: MetricsPublisher,
    stream: Option<Stream>,
    outgoing: VecDeque<Bytes>,
    /// Whether the publisher still awaits [`MetricsInput::Written`].
    is_unwritten: bool,
}

impl Task {
    async fn run(mut self) {
        while self.do_outputs().await {
            self.wait().await;
        }
    }

    /// Returns false if the node no longer answers.
    async fn do_outputs(&mut self) -> bool {
        while let Some(output) = self.publisher.poll_output() {
            match output {
                MetricsOutput::Connect => {
                    let input = self.connect().await;
                    self.publisher.handle_input(self.clock.now(), input);
                }
                MetricsOutput::Transmit(bytes) => {
                    self.outgoing.push_back(bytes);
                    self.is_unwritten = true;
                }
                MetricsOutput::Close => self.forget(),
                MetricsOutput::Read => {
                    let Some(values) = self.read().await else { return false };
                    self.publisher.handle_input(self.clock.now(), MetricsInput::Values(values));
                }
                MetricsOutput::Settle => {
                    let input = self.settle().await;
                    self.publisher.handle_input(self.clock.now(), input);
                }
                MetricsOutput::Event { kind, text } => self.inbox.push(Event::Happened { kind, text }),
            }
        }
        true
    }

    async fn connect(&mut self) -> MetricsInput {
        match open(&self.config.broker).await {
            Ok(stream) => {
                if let Some(password) = read_password(self.password_file.clone()).await {
                    self.publisher.handle_input(self.clock.now(), MetricsInput::Password(password));
                }
                self.stream = Some(stream);
                MetricsInput::Connected
            }
            Err(error) => MetricsInput::Disconnected { cause: error.to_string() },
        }
    }

    async fn settle(&self) -> MetricsInput {
        let (data, config) = (self.data.clone(), Arc::clone(&self.config));
        match smol::unblock(move || remember_plain(&data, &config.broker)).await {
            Ok(()) => {
                self.inbox.push(Event::Broadcast(Broadcast::Notice(Notice::PlainMetrics)));
                MetricsInput::Settled
            }
            Err(error) => MetricsInput::Disconnected { cause: format!("{}: {error}", self.data.display()) },
        }
    }

    async fn read(&self) -> Option<BTreeMap<String, f64>> {
        let (status, board) = super::measured(&self.inbox).await?;
        Some(metrics::values(&status, &board))
    }

    /// Waits for the socket or for the publisher's timeout.
    async fn wait(&mut self) {
        let due = self.publisher.poll_timeout();
        let now = self.clock.now();
        let timer = async {
            match due {
                Some(at) => {
                    let micros = at.as_micros().saturating_sub(now.as_micros());
                    Timer::after(Duration::from_micros(micros)).await;
                    None
                }
                None => pending().await,
            }
        };
        let (stream, outgoing, is_unwritten) = (&self.stream, &mut self.outgoing, &mut self.is_unwritten);
        let moved = async {
            match stream {
                Some(stream) => Some(move_bytes(stream, outgoing, is_unwritten).await),
                None => pending().await,
            }
        };
        // The timer goes first, so that a broker that keeps sending cannot starve it.
        let moved = smol::future::or(timer, moved).await;
        let now = self.clock.now();
        match moved {
            None => self.publisher.handle_timeout(now),
            Some(Ok(input)) => self.publisher.handle_input(now, input),
            Some(Err(error)) => {
                self.forget();
                self.publisher.handle_input(now, MetricsInput::Disconnected { cause: error.to_string() });
            }
        }
    }

    fn forget(&mut self) {
        self.stream = None;
        self.outgoing.clear();
        self.is_unwritten = false;
    }
}

/// Writes and reads until everything is written or some bytes have arrived.
async fn move_bytes(
    stream: &Stream,
    outgoing: &mut VecDeque<Bytes>,
    is_unwritten: &mut bool,
) -> io::Result<MetricsInput> {
    let mut buffer = [0; READ_BYTES];
    let write = async {
        if !*is_unwritten {
            pending::<()>().await;
        }
        stream.write_all(outgoing).await?;
        *is_unwritten = false;
        Ok(MetricsInput::Written)
    };
    let read = async {
        match stream.read(&mut buffer).await? {
            0 => Err(io::Error::new(ErrorKind::UnexpectedEof, "closed by the broker")),
            count => {
                Ok(MetricsInput::Received(Bytes::copy_from_slice(buffer.get(..count).unwrap_or_default())))
            }
        }
    };
    smol::future::or(write, read).await
}
