//! Reports the ids, ingresses and egresses that are blocked by damaged key groups in the LMDB database.

use fogfun_core::admin::{LISTENER_NAME, Status, Stopped};
use fogfun_core::limits::KEY_GROUPS;
use fogfun_core::value::key_group::named;

use super::{AlarmKind, Problem};

pub(super) fn check_stopped_groups(status: &Status) -> Option<Problem> {
    let stopped = || status.workers.iter().filter_map(|worker| worker.stopped.as_ref());
    let groups: Vec<u16> = stopped().flat_map(|stopped| stopped.groups.iter().copied()).collect();
    let messages: u64 = stopped().map(|stopped| stopped.messages).sum();
    let connectors = || stopped().flat_map(|stopped| &stopped.connectors);
    let stops_listener = stopped().any(Stopped::includes_listener);

    let what = if stops_listener {
        "The listener passes only QoS 0 between its clients, because damaged data blocks its storage and"
    } else {
        "Damaged data blocks"
    };
    let mut text = format!("{what} the ids in {}; messages that wait for them: {messages}", named(&groups));
    for connector in connectors().filter(|connector| *connector != LISTENER_NAME) {
        text += &format!("; {connector} does not connect");
    }
    // For a stopped node, the damage may hide which ingresses and egresses are stored in these key groups, so
    // add a general warning if none was found.
    if !status.node.serving && stopped().all(|stopped| stopped.connectors.is_empty()) {
        text += "; any ingress or egress stored there is blocked too";
    }
    let results: u64 = stopped().map(|stopped| stopped.results).sum();
    if results > 0 {
        text += &format!("; results stored for the blocked egresses: at least {results}");
    }

    let stops_all = groups.len() == usize::from(KEY_GROUPS);
    let halts = stops_all || stops_listener;
    let advice = if stops_all {
        "No function runs until the data is repaired. The messages are delivered after the repair."
    } else if stops_listener {
        "Devices must keep their other messages until the repair. On a single board, the repair may delete \
         all persistent sessions, and lose the records that are queued for them."
    } else {
        "All other ids keep running. The messages are delivered after the repair."
    };

    let problem = (!groups.is_empty())
        .then(|| Problem { halts, ..Problem::new(AlarmKind::KeyGroupsStopped, text, advice) })?;
    // A cluster member repairs itself by copying another board's state, so it needs no command.
    let is_alone = status.node.cluster.is_none() && status.node.needs_copy().is_none();
    Some(if is_alone { problem.with_command("fogfun doctor --accept") } else { problem })
}

#[cfg(test)]
mod tests {
    use crate::health::judge;

    #[test]
    fn a_node_is_stalled_if_damage_stops_its_listener() {
        let worker = serde_json::json!({ "stopped": { "groups": [0], "sessions": ["fogfun/listener"] } });
        let judged =
            judge(&serde_json::json!({ "node": { "serving": true }, "workers": [worker] }).into(), 0);
        assert_eq!(judged.headline, "Stalled: 1 problem needs attention");
        let problem = &judged.problems[0];
        assert!(problem.text.starts_with("The listener passes only QoS 0"), "{problem:?}");
        assert!(!problem.text.contains("broker") && !problem.advice.contains("keep running"), "{problem:?}");
        assert!(problem.advice.contains("may delete all persistent sessions"), "{problem:?}");
        assert_eq!(problem.command.as_deref(), Some("fogfun doctor --accept"));
    }

    #[test]
    fn a_node_is_stalled_if_damage_stops_every_key_group() {
        let judged = |end: u16| {
            let worker = |groups: Vec<u16>| serde_json::json!({ "stopped": { "groups": groups } });
            let workers = [worker((0..64).collect()), worker((64..end).collect())];
            let judged =
                judge(&serde_json::json!({ "node": { "serving": true }, "workers": workers }).into(), 0);
            (judged.headline, judged.problems[0].advice.contains("keep running"))
        };
        assert_eq!(judged(127), ("Running, but 1 problem needs attention".to_owned(), true));
        assert_eq!(judged(128), ("Stalled: 1 problem needs attention".to_owned(), false));
    }
}
