//! Keeps devices from a Mosquitto that has no session of the node, until the node has subscribed there.
//!
//! Devices keep their readings while the broker is away, and reconnect sooner than the node. A new broker
//! would acknowledge these readings and drop them. `admission.sh` has the steps on the broker's board.

use std::thread;
use std::time::{Duration, Instant};

use fogfun_core::admin::Status;

use super::stack::PORT_OF_MOSQUITTO;
use crate::cli::commands::deploy::board::calls::BoardChange;
use crate::cli::commands::deploy::board::facts::BoardFacts;
use crate::cli::commands::deploy::rollout::plan::PlanInputs;
use crate::cli::commands::deploy::rollout::{HaltReason, POLL_INTERVAL, Rollout};

/// How long `deploy` waits for the subscription. Chosen: four times the node's longest pause between two
/// attempts to connect.
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(120);
/// When a board admits the devices by itself, if the nodes must restart before they use its broker. Chosen:
/// enough for an update of five small boards.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(600);

/// Whether the plan starts a broker without the node's session, while devices may have kept readings.
pub(super) fn is_needed(plan: &PlanInputs<'_>) -> bool {
    let Some(at) = plan.goal.broker else { return false };
    let name = &plan.settings.name;
    let has_run = plan.settings.restore.is_some() || plan.boards.iter().any(|board| board.has_state(name));
    let was_unused = plan.boards.iter().any(|board| board.swarm.lacks_mosquitto);
    has_run && (was_unused || !plan.boards[at].has_broker(name))
}

pub(super) fn hold(rollout: &Rollout<'_>, board: &BoardFacts) -> Result<(), HaltReason> {
    let others = rollout.boards.iter().filter(|other| other.login != board.login);
    let boards: Vec<String> = others.flat_map(BoardFacts::ipv4_addresses).map(|it| it.to_string()).collect();
    let timeout = if rollout.goal.keeps_broker { SUBSCRIBE_TIMEOUT } else { UPDATE_TIMEOUT };
    rollout.change(board, BoardChange::HoldDevices { timeout, boards: &boards })
}

pub(super) fn admit(rollout: &Rollout<'_>, board: &BoardFacts) -> Result<(), HaltReason> {
    if let Some(host) = &rollout.application.mosquitto {
        await_subscription(rollout, &format!("{host}:{PORT_OF_MOSQUITTO}"))?;
    } else if let Some(restored) = rollout.goal.left_brokers.first() {
        await_subscription(rollout, restored)?;
    }
    rollout.change(board, BoardChange::AdmitDevices)
}

fn await_subscription(rollout: &Rollout<'_>, broker: &str) -> Result<(), HaltReason> {
    let begin = Instant::now();
    while begin.elapsed() < SUBSCRIBE_TIMEOUT {
        if rollout.active_status()?.is_some_and(|status| is_subscribed(&status, broker)) {
            return Ok(());
        }
        thread::sleep(POLL_INTERVAL);
    }
    rollout.ssh.console.warn(
        "warning: the node has not subscribed within two minutes, and the devices are admitted anyway. The \
         broker drops their readings until the node subscribes.",
    );
    Ok(())
}

pub(crate) fn is_subscribed(status: &Status, broker: &str) -> bool {
    let mut sessions = status.connectors().filter(|session| session.broker == broker).peekable();
    sessions.peek().is_some()
        && sessions.all(|it| it.is_connected() && !it.subscribing && it.silent_since_ms.is_none())
}
