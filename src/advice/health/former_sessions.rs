//! MQTT sessions that were removed from module.yaml, but still have results to send or remain at the broker.

use fogfun_core::admin::status::{FormerSessionStatus, HostStatus};
use fogfun_core::admin::{FIELDS_OUTBOX, OUTPUTS_OUTBOX};

use super::{AlarmKind, GRACE_MS, Problem, Status, UnixTimeConverter, because};

pub(super) fn check_former_sessions(node: &HostStatus) -> Vec<Problem> {
    let problem = |FormerSessionStatus { name, broker, last_error }: &FormerSessionStatus| {
        let what = format!("The broker {broker} queues messages for {name}, which no longer uses it");
        let advice = "The node deletes that ingress's or egress's old MQTT session automatically once it can \
            connect. If the broker is gone for good, ignore this.";
        Problem::new(AlarmKind::FormerSession, because(what, last_error), advice)
    };
    node.former_sessions.iter().map(problem).collect()
}

/// Reports each shared session that cannot connect, although a connected egress waits for its results.
pub(super) fn check_former_outboxes(status: &Status, clock: &UnixTimeConverter) -> Vec<Problem> {
    let mut problems = Vec::new();
    for owner in status.connectors().filter(|connector| !connector.is_connected()) {
        let name = &owner.name;
        let waiting = status.connectors().find(|it| it.waits_for.as_ref() == Some(name) && it.is_connected());
        let Some(egress) = waiting else { continue };
        if owner.away_since_ms.is_some_and(|since| clock.age_ms(since) < GRACE_MS) {
            continue;
        }

        let text = format!(
            "{} sends nothing, because its earlier results wait in the session {name}, which cannot connect",
            egress.name
        );
        let advice = "The node reconnects automatically. If the broker refuses that session's client id, allow \
            it until the results are sent. Drop them only if you cannot.";
        // The results that an ingress has kept from `oneSession` cannot be dropped.
        let is_shared_outbox = [OUTPUTS_OUTBOX, FIELDS_OUTBOX].contains(&name.as_str());
        let command = is_shared_outbox.then(|| format!("fogfun messages drop {name}"));
        problems.push(Problem { command, ..Problem::new(AlarmKind::FormerSession, text, advice) });
    }
    problems
}

pub(super) fn check_removed_egresses(status: &Status) -> Option<Problem> {
    let results = status.sum(|worker| worker.records_without_session);
    let wait = if results == 1 { "result waits" } else { "results wait" };
    let names = status.workers.iter().flat_map(|worker| worker.egresses_without_session.clone());
    let is_listener = names.clone().eq([fogfun_core::admin::LISTENER_NAME]);
    let text = format!("{results} {wait} for an egress that is no longer in the module");
    let advice = if is_listener {
        "They are queued for clients of the listener. Put the listener back until the clients have received \
         them. To discard them instead, give it `sessionExpiry: 1 s`."
    } else {
        "If you have renamed the function of a Python `Output`, give the `Output` its former name, such as \
         `name=\"write\"` for `shop/write`, and restart. Otherwise put the egress (the `Output` in Python and \
         Rust) back under that name, with a receiver that works, and restart. Remove it again once the \
         results are sent. Only if its receiver is gone for good, drop them."
    };
    let first = names.clone().find(|name| name != fogfun_core::admin::LISTENER_NAME);
    let command = first.map(|name| format!("fogfun messages drop {name}"));
    let text = because(text, &Vec::from_iter(names).join(", "));
    (results > 0).then(|| Problem { command, ..Problem::new(AlarmKind::EgressRemoved, text, advice) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_that_cannot_be_ended_is_told() {
        let connector = FormerSessionStatus {
            name: "a/old".into(),
            broker: "old:1883".into(),
            last_error: "refused".into(),
        };
        let node = HostStatus { former_sessions: vec![connector], ..HostStatus::default() };
        let problems = check_former_sessions(&node);
        assert!(
            problems[0].text.contains("old:1883") && problems[0].text.contains("a/old"),
            "{}",
            problems[0].text
        );
        assert!(check_former_sessions(&HostStatus::default()).is_empty());
    }
}
