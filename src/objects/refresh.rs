//! Makes the broker and Home Assistant show what the objects hold, for classes in Python and objects in Rust.
//!
//! A field is published only when it changes. So after each connect, this state machine compares the fields
//! that are entities with their retained values, and their settings with those that were last announced. It
//! then asks the objects to publish or announce the difference. After a lost session, it also fills the empty
//! topics of the other published fields. docs/internals/protocols/objects.md has the rule.
//!
//! | file | decides |
//! |---|---|
//! | this one | when an attempt begins, and how long it rests between its requests |
//! | `attempt` | the order of an attempt's requests |
//! | `rule` | what each object must publish and announce |
//! | `settings` | which entities have changed |
//! | `plain_fields` | when the fields that are not entities are restored |
//! | `retained` | whether a retained value equals a stored one |
//!
//! Invariants:
//! - Only an object publishes or announces its fields, when it handles the request. So an old value never
//!   overwrites a newer one, and an announcement never follows a removal.
//! - One request is open at a time, and the requests occupy the workers at most a fifth of the time.

mod attempt;
mod plain_fields;
mod retained;
mod rule;
mod settings;

use std::collections::BTreeSet;
use std::sync::Arc;

use attempt::{RefreshAttempt, RefreshFailure, RefreshScope};
pub use attempt::{RefreshIoRequest, RefreshIoResponse};
use embassy_time::{Duration, Instant};
use fogfun_core::connector::io::ConnectorIndex;
use fogfun_module::{Application, DeclaredSettings};
use fogfun_mqtt::config::SessionConfig;
pub use retained::RetainedValues;

/// Decides which fields are published or announced again.
pub struct FieldRefresh {
    application: Arc<Application>,
    state: RefreshState,
    /// When the next comparison may begin, if one is needed.
    compares_at: Option<Instant>,
    /// When the stored settings are next updated without a comparison.
    reads_settings_at: Option<Instant>,
    /// Whether the last comparison could not read the stored settings, and so has announced nothing.
    owes_announcements: bool,
    /// Whether objects did not answer in the last comparison.
    awaits_program: bool,
    failures: u32,
    /// When a program last began to serve, or else when the node started.
    serving_since: Instant,
    /// The egresses that have reached their broker since the start.
    connected: BTreeSet<ConnectorIndex>,
    warning: Option<String>,
}

enum RefreshState {
    Idle,
    Resting { attempt: Box<RefreshAttempt>, until: Instant },
    Waiting { attempt: Box<RefreshAttempt>, since: Instant },
}

/// What the shell reports to [`FieldRefresh`].
pub enum RefreshInput {
    /// An ingress or egress has reached its broker.
    Connected(ConnectorIndex),
    /// A process or a replica of a program has begun to serve.
    Serving,
    /// The outcome of the open [`RefreshIoRequest`].
    Response(RefreshIoResponse),
}

/// What [`FieldRefresh`] needs from the shell.
pub enum RefreshOutput {
    /// The shell must answer each request with a [`RefreshInput::Response`].
    Request(RefreshIoRequest),
    /// A line for the log.
    Warning(String),
}

impl FieldRefresh {
    /// Returns `None` in a dry run, and for an application without classes.
    pub fn new(now: Instant, application: &Arc<Application>) -> Option<Self> {
        if application.is_dry || !application.has_classes() {
            return None;
        }
        let is_at_listener = application.at_listener.iter().any(is_compared);
        Some(Self {
            application: Arc::clone(application),
            state: RefreshState::Idle,
            compares_at: is_at_listener.then_some(now + SETTLE_TIME),
            reads_settings_at: Some(now),
            owes_announcements: false,
            awaits_program: false,
            failures: 0,
            serving_since: now,
            connected: BTreeSet::new(),
            warning: None,
        })
    }

    /// Takes an input. Call [`poll_output`](Self::poll_output) afterwards.
    pub fn handle_input(&mut self, now: Instant, input: RefreshInput) {
        match input {
            RefreshInput::Connected(connector) => self.on_connected(now, connector),
            RefreshInput::Serving => {
                self.serving_since = now;
                if self.awaits_program {
                    self.compare_by(now + SETTLE_TIME);
                }
            }
            RefreshInput::Response(response) => self.on_response(now, response),
        }
    }

    /// Returns the next output that is due at `now`.
    pub fn poll_output(&mut self, now: Instant) -> Option<RefreshOutput> {
        if let Some(warning) = self.warning.take() {
            return Some(RefreshOutput::Warning(warning));
        }
        if now < self.poll_timeout()? {
            return None;
        }
        let mut attempt = match std::mem::replace(&mut self.state, RefreshState::Idle) {
            RefreshState::Resting { attempt, .. } | RefreshState::Waiting { attempt, .. } => attempt,
            RefreshState::Idle => self.begin(now),
        };
        let Some(request) = attempt.next_request() else {
            self.finish(now, &attempt);
            return self.poll_output(now);
        };
        self.state = RefreshState::Waiting { attempt, since: now };
        Some(RefreshOutput::Request(request))
    }

    /// When the next output is due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        match self.state {
            RefreshState::Idle => self.compares_at.into_iter().chain(self.reads_settings_at).min(),
            RefreshState::Resting { until, .. } => Some(until),
            RefreshState::Waiting { .. } => None,
        }
    }

    fn on_connected(&mut self, now: Instant, connector: ConnectorIndex) {
        let Some(session) = self.application.at_brokers.get(connector.0) else { return };
        if !is_compared(session) {
            return;
        }
        let is_first = self.connected.insert(connector);
        if is_first || plain_fields::may_repeat(session) {
            self.compare_by(now + SETTLE_TIME);
        }
    }

    fn compare_by(&mut self, latest: Instant) {
        self.compares_at = Some(self.compares_at.map_or(latest, |at| at.min(latest)));
    }

    fn begin(&mut self, now: Instant) -> Box<RefreshAttempt> {
        let mut scope = RefreshScope::Settings;
        if self.compares_at.is_some_and(|at| at <= now) {
            scope = RefreshScope::Comparison;
            self.compares_at = None;
            self.awaits_program = false;
        }
        Box::new(RefreshAttempt::new(now, &self.application, scope))
    }

    /// Rests for four times the work of the request. Waiting does not count as work, neither for the broker,
    /// nor for a timeout or a program's start.
    fn on_response(&mut self, now: Instant, response: RefreshIoResponse) {
        let RefreshState::Waiting { mut attempt, since } =
            std::mem::replace(&mut self.state, RefreshState::Idle)
        else {
            unreachable!("the shell responds only to a request")
        };
        let mut until = now;
        if response.is_work() {
            until += now.saturating_duration_since(since.max(self.serving_since)) * 4;
        }
        attempt.handle_response(response);
        self.state = RefreshState::Resting { attempt, until };
    }

    fn finish(&mut self, now: Instant, attempt: &RefreshAttempt) {
        self.reads_settings_at = (!attempt.has_settings()).then_some(now + SETTINGS_PAUSE);
        match attempt.scope {
            RefreshScope::Settings if self.owes_announcements && attempt.has_settings() => {
                self.compare_by(now)
            }
            RefreshScope::Settings => {}
            RefreshScope::Comparison => {
                self.owes_announcements = !attempt.has_settings();
                match &attempt.failure {
                    Some(failure) => self.on_failure(now, attempt.began, failure),
                    None => self.failures = 0,
                }
            }
        }
    }

    fn on_failure(&mut self, now: Instant, began: Instant, failure: &RefreshFailure) {
        self.awaits_program = matches!(failure, RefreshFailure::Unanswered(_));
        if self.awaits_program && self.serving_since > began {
            self.compare_by(now + SETTLE_TIME);
        }
        self.failures += 1;
        if self.failures < ATTEMPTS_MAX {
            return self.compare_by(now + RETRY_PAUSE);
        }
        self.failures = 0;
        self.warning = Some(format!(
            "cannot compare the published fields with the broker's retained values, so those may be missing \
             or out of date: {failure}"
        ));
    }
}

fn is_compared(egress: &DeclaredSettings<SessionConfig>) -> bool {
    !settings::entities_of(egress).is_empty() || plain_fields::is_plain(egress)
}

/// The wait before a comparison, because the other sessions connect at about the same time and still have
/// results to publish.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// How often a comparison is attempted. Chosen: the attempts outlast a short failure, and a lasting one, such
/// as a refused subscription, costs only a few connections.
const ATTEMPTS_MAX: u32 = 4;
const RETRY_PAUSE: Duration = Duration::from_secs(6);
/// The pause between two reads of the stored settings while the worker refuses them, as it does until the
/// last board of a cluster is upgraded.
const SETTINGS_PAUSE: Duration = Duration::from_secs(30);
