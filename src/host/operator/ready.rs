//! The end of a node's start: when it counts as serving, and the `ready` line in the log.
//!
//! ```text
//!             each session has connected or failed              each connected ingress has subscribed
//! Connecting ─────────────────────────────────────▶ Subscribing ─────────────────────────────────────▶ Over
//!                       the node serves                                  the line is logged
//! ```
//! A script may publish as soon as the line says `connected to`, and a broker discards a record that has no
//! subscriber yet. So the line waits for the subscriptions, but nothing else does. Each wait for a broker's
//! answer ends after [`ANSWER_TIMEOUT`].

use std::collections::BTreeSet;

use embassy_time::{Duration, Instant};
use fogfun_core::connector::io::ConnectorIndex;
use fogfun_module::Application;
use fogfun_mqtt::client::session::ConnectorInput;

pub(crate) struct StartProgress {
    phase: StartPhase,
    /// What the line says about the functions, if the application has any.
    functions: Option<String>,
    /// One entry for each of the application's sessions at brokers, in order.
    sessions: Vec<StartingSession>,
}

#[derive(PartialEq, Eq, Debug)]
pub(crate) enum StartStep {
    /// The node now counts as serving, for `status` and for the service manager.
    Serve,
    LogReady(String),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum StartPhase {
    Connecting,
    Subscribing { until: Instant },
    Over,
}

struct StartingSession {
    broker: String,
    attempt: FirstConnectOutcome,
    /// Whether the session has subscriptions that its broker has not answered yet.
    must_subscribe: bool,
}

/// The outcome of a session's first attempt to connect.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FirstConnectOutcome {
    UnderWay,
    /// The socket is open. The start waits for the broker's answer until the time `until`.
    Unanswered {
        until: Instant,
    },
    Failed,
    /// The broker has accepted the login.
    Reached,
}

impl StartProgress {
    pub(crate) fn new(application: &Application) -> Self {
        let functions = match &Vec::from_iter(application.function_types())[..] {
            [] => None,
            [only] => Some(format!("function {only}")),
            several => Some(format!("{} functions", several.len())),
        };
        let sessions = application.at_brokers.iter().map(|session| StartingSession {
            broker: session.broker.place(),
            attempt: FirstConnectOutcome::UnderWay,
            // The owner of a shared session is its first ingress, and subscribes for the others.
            must_subscribe: session.owner().is_none() && !session.subscriptions().is_empty(),
        });
        Self { phase: StartPhase::Connecting, functions, sessions: sessions.collect() }
    }

    pub(crate) fn on_input(&mut self, now: Instant, connector: ConnectorIndex, input: &ConnectorInput) {
        let Some(session) = self.sessions.get_mut(connector.0) else { return };
        match input {
            ConnectorInput::Connected { .. } if session.attempt == FirstConnectOutcome::UnderWay => {
                session.attempt = FirstConnectOutcome::Unanswered { until: now + ANSWER_TIMEOUT };
            }
            ConnectorInput::Disconnected { .. } => session.attempt = FirstConnectOutcome::Failed,
            _ => {}
        }
    }

    /// A session in a damaged key group never connects, but reports an outcome too.
    pub(crate) fn on_reached(&mut self, connector: ConnectorIndex, is_reached: bool) {
        if let Some(session) = self.sessions.get_mut(connector.0) {
            session.attempt =
                if is_reached { FirstConnectOutcome::Reached } else { FirstConnectOutcome::Failed };
        }
    }

    pub(crate) fn on_subscribed(&mut self, connector: ConnectorIndex) {
        if let Some(session) = self.sessions.get_mut(connector.0) {
            session.must_subscribe = false;
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        match self.phase {
            StartPhase::Connecting => self.sessions.iter().filter_map(StartingSession::poll_timeout).min(),
            StartPhase::Subscribing { until } => Some(until),
            StartPhase::Over => None,
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        for session in &mut self.sessions {
            if session.poll_timeout().is_some_and(|until| until <= now) {
                session.attempt = FirstConnectOutcome::Failed;
            }
        }
    }

    pub(crate) fn poll_step(&mut self, now: Instant) -> Option<StartStep> {
        match self.phase {
            StartPhase::Connecting if self.sessions.iter().all(StartingSession::has_outcome) => {
                self.phase = StartPhase::Subscribing { until: now + ANSWER_TIMEOUT };
                Some(StartStep::Serve)
            }
            StartPhase::Subscribing { until }
                if until <= now || !self.sessions.iter().any(StartingSession::is_subscribing) =>
            {
                let line = self.ready_line();
                self.phase = StartPhase::Over;
                self.sessions = Vec::new();
                Some(StartStep::LogReady(line))
            }
            StartPhase::Connecting | StartPhase::Subscribing { .. } | StartPhase::Over => None,
        }
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.phase != StartPhase::Connecting
    }

    pub(crate) fn is_over(&self) -> bool {
        self.phase == StartPhase::Over
    }

    /// Lists the functions, and how far the node has come with each broker.
    fn ready_line(&self) -> String {
        let mut connected = Vec::new();
        let mut unsubscribed = Vec::new();
        let mut away = Vec::new();
        for broker in BTreeSet::from_iter(self.sessions.iter().map(|session| session.broker.as_str())) {
            let sessions = || self.sessions.iter().filter(|session| session.broker == broker);
            if !sessions().any(|session| session.attempt == FirstConnectOutcome::Reached) {
                away.push(broker);
            } else if sessions().any(|session| session.must_subscribe) {
                unsubscribed.push(broker);
            } else {
                connected.push(broker);
            }
        }

        let mut words = vec!["ready".to_owned()];
        words.extend(self.functions.clone());
        for (state, brokers) in [
            ("connected to", connected),
            ("no subscription yet at", unsubscribed),
            ("no connection yet to", away),
        ] {
            if !brokers.is_empty() {
                words.push(format!("{state} {}", brokers.join(", ")));
            }
        }
        words.join(", ")
    }
}

impl StartingSession {
    fn poll_timeout(&self) -> Option<Instant> {
        match self.attempt {
            FirstConnectOutcome::Unanswered { until } => Some(until),
            FirstConnectOutcome::UnderWay | FirstConnectOutcome::Failed | FirstConnectOutcome::Reached => {
                None
            }
        }
    }

    fn has_outcome(&self) -> bool {
        matches!(self.attempt, FirstConnectOutcome::Failed | FirstConnectOutcome::Reached)
    }

    fn is_subscribing(&self) -> bool {
        self.must_subscribe && self.attempt == FirstConnectOutcome::Reached
    }
}

/// How long the start waits for a broker's answer to the login, and then for its answers to the subscriptions
/// (chosen: several round trips to a cloud).
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use fogfun_core::connector::io::ConnectionNumber;
    use fogfun_core::function::testing::Nothing;
    use fogfun_module::{Module, Specification};

    use super::*;

    const NOW: Instant = Instant::from_secs(1);
    const INGRESS: ConnectorIndex = ConnectorIndex(0);
    const EGRESS: ConnectorIndex = ConnectorIndex(1);
    const CONNECTED: &str = "ready, function a/f, connected to cellar:1883, no connection yet to attic:1";
    const UNSUBSCRIBED: &str =
        "ready, function a/f, no subscription yet at cellar:1883, no connection yet to attic:1";

    /// `INGRESS` and `EGRESS` are at the broker `cellar`. Another egress has failed to reach `attic`.
    fn start() -> StartProgress {
        let yaml = [
            "ingress\nspec: {id: a/in, address: mqtt://cellar, topics: [{topic: 't/{id}', format: number, targets: [a/f]}]}\n",
            "egress\nspec: {id: a/out, address: mqtt://cellar}\n",
            "egress\nspec: {id: b/out, address: mqtt://attic:1}\n",
        ]
        .map(|document| format!("kind: fogfun.mqtt.v1/{document}"))
        .join("---\n");
        let specification = Specification::parse("m", &yaml, &|_| None).unwrap();
        let module = Module::new().function("a/f", || Nothing);

        let mut start = StartProgress::new(&Application::link(module, specification).unwrap());
        start.on_reached(ConnectorIndex(2), false);
        start
    }

    fn steps(start: &mut StartProgress, now: Instant) -> Vec<StartStep> {
        start.handle_timeout(now);
        std::iter::from_fn(|| start.poll_step(now)).collect()
    }

    fn line(text: &str) -> StartStep {
        StartStep::LogReady(text.to_owned())
    }

    #[test]
    fn an_open_socket_is_no_connection_and_delays_the_line_only_briefly() {
        let mut start = start();
        start.on_reached(EGRESS, false);
        start.on_input(NOW, INGRESS, &ConnectorInput::Connected { connection: ConnectionNumber(1) });
        assert_eq!(steps(&mut start, NOW), []);

        let timeout = start.poll_timeout().unwrap();
        let away = line("ready, function a/f, no connection yet to attic:1, cellar:1883");
        assert_eq!(steps(&mut start, timeout), [StartStep::Serve, away]);
    }

    #[test]
    fn only_the_line_waits_for_the_subscriptions() {
        let mut start = start();
        start.on_reached(INGRESS, true);
        start.on_reached(EGRESS, true);
        assert_eq!(steps(&mut start, NOW), [StartStep::Serve]);
        assert!(start.is_serving());

        start.on_subscribed(INGRESS);
        assert_eq!(steps(&mut start, NOW), [line(CONNECTED)]);
    }

    #[test]
    fn an_unanswered_subscription_delays_the_line_only_briefly() {
        let mut start = start();
        start.on_reached(INGRESS, true);
        start.on_reached(EGRESS, true);
        steps(&mut start, NOW);

        assert_eq!(start.poll_timeout(), Some(NOW + ANSWER_TIMEOUT));
        assert_eq!(steps(&mut start, NOW + ANSWER_TIMEOUT), [line(UNSUBSCRIBED)]);
        assert_eq!(start.poll_timeout(), None);
    }

    #[test]
    fn a_broker_is_connected_if_its_ingresses_have_subscribed() {
        let mut start = start();
        start.on_reached(INGRESS, true);
        start.on_subscribed(INGRESS);
        start.on_reached(EGRESS, false);
        assert_eq!(steps(&mut start, NOW), [StartStep::Serve, line(CONNECTED)]);
    }

    #[test]
    fn a_connected_egress_does_not_hide_a_refused_ingress() {
        let mut start = start();
        start.on_reached(INGRESS, false);
        start.on_reached(EGRESS, true);
        assert_eq!(steps(&mut start, NOW), [StartStep::Serve, line(UNSUBSCRIBED)]);
    }
}
