//! The `ready` line in the log: the node's functions, and which brokers it has reached.

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};
use fogfun_module::Application;
use fogfun_mqtt::client::session::ConnectorInput;

/// The outcome of a session's first attempt to connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FirstConnectOutcome {
    UnderWay,
    /// The socket is open. The `ready` line waits for the broker's answer until the time `until`.
    Unanswered {
        until: Instant,
    },
    Failed,
    /// The broker has accepted the login.
    Reached,
}

impl FirstConnectOutcome {
    pub(crate) fn on_input(&mut self, now: Instant, input: &ConnectorInput) {
        match input {
            ConnectorInput::Connected { .. } if *self == Self::UnderWay => {
                *self = Self::Unanswered { until: now + ANSWER_TIMEOUT };
            }
            ConnectorInput::Disconnected { .. } => *self = Self::Failed,
            _ => {}
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        match *self {
            Self::Unanswered { until } => Some(until),
            Self::UnderWay | Self::Failed | Self::Reached => None,
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        if self.poll_timeout().is_some_and(|until| until <= now) {
            *self = Self::Failed;
        }
    }

    pub(crate) fn is_over(&self) -> bool {
        matches!(self, Self::Failed | Self::Reached)
    }
}

/// How long the `ready` line waits for a broker that accepted the connection but does not answer (chosen).
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the log's `ready` line, which lists the functions and the brokers that are or are not connected.
/// `attempts` has one entry per session of the application, in order.
pub(crate) fn words(application: &Application, attempts: &[FirstConnectOutcome]) -> String {
    let mut brokers = BTreeMap::new();
    for (session, attempt) in application.at_brokers.iter().zip(attempts) {
        let best = brokers.entry(session.broker.place()).or_insert(*attempt);
        *best = (*best).max(*attempt);
    }
    let those = |wanted| {
        let places = brokers.iter().filter(|(_, attempt)| **attempt == wanted);
        places.map(|(place, _)| place.as_str()).collect::<Vec<_>>().join(", ")
    };
    let functions = application.function_types().map(ToString::to_string).collect::<Vec<_>>();
    let mut words = vec!["ready".to_owned()];
    match &functions[..] {
        [] => {}
        [only] => words.push(format!("function {only}")),
        several => words.push(format!("{} functions", several.len())),
    }
    let reached = those(FirstConnectOutcome::Reached);
    let away = those(FirstConnectOutcome::Failed);
    if !reached.is_empty() {
        words.push(format!("connected to {reached}"));
    }
    if !away.is_empty() {
        words.push(format!("no connection yet to {away}"));
    }
    words.join(", ")
}

#[cfg(test)]
mod tests {
    use fogfun_core::function::testing::Nothing;
    use fogfun_module::{Module, Specification};

    use super::*;

    #[test]
    fn an_open_socket_is_no_connection_and_delays_the_line_only_briefly() {
        let now = Instant::from_secs(1);
        let connection = fogfun_core::connector::io::ConnectionNumber(1);
        let mut attempt = FirstConnectOutcome::UnderWay;
        attempt.on_input(now, &ConnectorInput::Connected { connection });
        attempt.handle_timeout(now);
        assert!(!attempt.is_over());
        attempt.handle_timeout(attempt.poll_timeout().unwrap());
        assert_eq!(attempt, FirstConnectOutcome::Failed);
    }

    #[test]
    fn a_broker_is_reached_if_one_of_its_sessions_is() {
        let yaml = [
            "ingress\nspec: {id: a/in, address: mqtt://cellar, topics: [{topic: 't/{id}', format: number, targets: [a/f]}]}\n",
            "egress\nspec: {id: a/out, address: mqtt://cellar}\n",
            "egress\nspec: {id: b/out, address: mqtt://attic:1}\n",
        ]
        .map(|document| format!("kind: fogfun.mqtt.v1/{document}"))
        .join("---\n");
        let specification = Specification::parse("m", &yaml, &|_| None).unwrap();
        let module = Module::new().function("a/f", || Nothing);
        let application = Application::link(module, specification).unwrap();
        let attempts =
            [FirstConnectOutcome::Failed, FirstConnectOutcome::Reached, FirstConnectOutcome::Failed];
        let expected = "ready, function a/f, connected to cellar:1883, no connection yet to attic:1";
        assert_eq!(words(&application, &attempts), expected);
    }
}
