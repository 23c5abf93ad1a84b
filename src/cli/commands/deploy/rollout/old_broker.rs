//! Before the boards become the broker, waits until the node has read what the old broker has queued for it.
//!
//! MQTT does not tell a client the length of its queue. But a broker sends its queue as fast as the node
//! accepts it. So the queue is empty when the node accepts records, and only a few arrive. Busy devices never
//! leave such a pause, so it is also enough that the node keeps up for a long time.
//!
//! A board's own Mosquitto must stop before `deploy` begins, because the listener needs its port. So the user
//! waits for that queue, and `deploy` does not.

use std::thread;
use std::time::{Duration, Instant};

use fogfun_core::admin::{ConnectorStatus, Status};

use super::{HaltReason, POLL_INTERVAL, Rollout};
use crate::cli::application::load::is_this_machine;
use crate::cli::commands::deploy::board::facts::BoardFacts;

/// Chosen: ample for a small board to read the 100,000 records of a full Mosquitto.
const READ_TIMEOUT: Duration = Duration::from_secs(600);
/// Chosen: they take longer than the 30 s that a node waits at most before it connects again.
const DISCONNECTED_POLLS_MAX: u32 = 35;
/// Chosen: a tenth of what a node on an SD card reads from a queue in a second, with Mosquitto's defaults.
const QUIET_RECORDS_MAX: u64 = 50;
/// Chosen: an overloaded node accepts records only briefly.
const QUIET_POLLS_MIN: u32 = 3;
/// Chosen: at 500 records a second, the node has read a full Mosquitto by then.
const ACCEPTING_POLLS_MIN: u32 = 200;

/// Whether `broker`, a `host:port`, is on one of the boards and was stopped there. A stack's Mosquitto never
/// counts, because it runs until `deploy` removes it.
pub(super) fn is_stopped_on_a_board(broker: &str, boards: &[BoardFacts]) -> bool {
    let statuses = boards.iter().filter_map(|board| board.node.status.as_deref());
    let is_reached = statuses.flat_map(Status::connectors).any(|it| it.broker == broker && it.is_connected());
    if is_reached || boards.iter().any(|board| board.deployed.has_mosquitto) {
        return false;
    }

    let Some((host, port)) = broker.rsplit_once(':') else { return false };
    let Ok(port) = port.parse() else { return false };
    let without_domain = host.split_once('.').map_or(host, |(name, _)| name);
    let is_host = |board: &BoardFacts| {
        is_this_machine(broker) || board.is_called(host) || board.is_called(without_domain)
    };
    boards.iter().any(|board| is_host(board) && !board.has_foreign_port(port))
}

pub(super) fn await_read(rollout: &Rollout<'_>) -> Result<(), HaltReason> {
    let brokers = &rollout.goal.brokers_to_read;
    let names = brokers.join(" and ");
    let begin = Instant::now();
    let mut watch = QueueWatch::default();

    while begin.elapsed() < READ_TIMEOUT {
        match watch.handle_poll(rollout.active_status()?.as_deref(), brokers) {
            QueueProgress::Reading => {}
            QueueProgress::Read => return Ok(()),
            QueueProgress::Unreachable => {
                let text =
                    format!("warning: no node reaches {names}, so any messages queued there are lost.");
                rollout.ssh.console.warn(&text);
                return Ok(());
            }
        }

        if watch.disconnected_polls == 1 {
            rollout.ssh.console.say(&format!(
                "    The node cannot reach {names}. If messages wait there, press Ctrl-C and start that broker."
            ));
        }
        thread::sleep(POLL_INTERVAL);
    }

    Err(HaltReason::Paused(format!(
        "The node is still reading its queue at {names}. `fogfun status --on {}` says why it is slow. To \
         deploy a fix first, use --unset listener --unset address.",
        rollout.boards[0].login
    )))
}

/// Counts the latest polls in a row that have found the same. It is pure.
#[derive(Default)]
pub(crate) struct QueueWatch {
    disconnected_polls: u32,
    accepting_polls: u32,
    quiet_polls: u32,
    received: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum QueueProgress {
    Reading,
    Read,
    Unreachable,
}

impl QueueWatch {
    /// Takes the status of the active node, if there is one.
    pub(crate) fn handle_poll(&mut self, status: Option<&Status>, brokers: &[String]) -> QueueProgress {
        let sessions =
            || status.into_iter().flat_map(Status::connectors).filter(|it| brokers.contains(&it.broker));
        let received: u64 = sessions().map(|session| session.received).sum();
        let is_connected = status.is_some() && sessions().all(ConnectorStatus::is_connected);
        let is_accepting = is_connected && sessions().all(|it| it.intake_open);
        let is_quiet = is_accepting && received.abs_diff(self.received) <= QUIET_RECORDS_MAX;

        self.received = received;
        self.disconnected_polls = if is_connected { 0 } else { self.disconnected_polls + 1 };
        self.accepting_polls = if is_accepting { self.accepting_polls + 1 } else { 0 };
        self.quiet_polls = if is_quiet { self.quiet_polls + 1 } else { 0 };

        if self.quiet_polls >= QUIET_POLLS_MIN || self.accepting_polls >= ACCEPTING_POLLS_MIN {
            QueueProgress::Read
        } else if self.disconnected_polls >= DISCONNECTED_POLLS_MAX {
            QueueProgress::Unreachable
        } else {
            QueueProgress::Reading
        }
    }
}
