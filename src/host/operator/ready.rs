//! The `ready` line: the node's functions, and which brokers it has reached.

use std::collections::BTreeMap;

use crate::module::Application;
use crate::mqtt::session::SessionInput;

/// The outcome of a session's first attempt to connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::host) enum Attempt {
    UnderWay,
    Failed,
    Reached,
}

impl Attempt {
    pub(in crate::host) fn on_input(&mut self, input: &SessionInput) {
        match input {
            SessionInput::Connected { .. } => *self = Self::Reached,
            SessionInput::Disconnected { .. } => *self = Self::Failed,
            _ => {}
        }
    }
}

/// `attempts` has one entry per session of the application, in order.
pub(in crate::host) fn words(application: &Application, attempts: &[Attempt]) -> String {
    let mut brokers = BTreeMap::new();
    for (session, attempt) in application.sessions.iter().zip(attempts) {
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
    let (reached, away) = (those(Attempt::Reached), those(Attempt::Failed));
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
    use super::*;
    use crate::function::testing::Nothing;
    use crate::module::{Module, Specification};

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
        let attempts = [Attempt::Failed, Attempt::Reached, Attempt::Failed];
        let expected = "ready, function a/f, connected to cellar:1883, no connection yet to attic:1";
        assert_eq!(words(&application, &attempts), expected);
    }
}
