//! Warns before the results that wait for a worker's egresses fill their storage, which stops all functions.

use fogfun_core::admin::status::HostStatus;
use fogfun_core::admin::wording::duration;
use fogfun_core::admin::{ConnectorStatus, IntakeLimit, WorkerStatus};

use super::questions::OF_SLOW_ASKED_FUNCTION;
use super::{AlarmKind, Problem};

pub(super) fn check_backlogs(node: &HostStatus, worker: &WorkerStatus) -> Option<Problem> {
    // The egress with the largest backlog reports the storage that all of them fill.
    let waiting = worker.connectors.iter().filter(|egress| egress.backlog_percent.is_some());
    let largest = waiting
        .clone()
        .max_by_key(|it| (it.backlog_percent, it.backlog_full_in_ms.is_some(), it.outbox_entries));
    let (egress, percent, is_slow) = match largest {
        Some(egress) => (egress, egress.backlog_percent?.min(100), egress.outrun_since_ms.is_some()),
        None => (slow_egress_with_full_backlog(worker)?, 100, true),
    };
    let is_soon = percent > 0 && egress.backlog_full_in_ms.is_some_and(|ms| ms < SOON_MS);
    if percent < PERCENT_MIN && !is_soon {
        return None;
    }

    let outlook = match egress.backlog_full_in_ms {
        _ if percent == 100 => {
            ". So all functions stop, and the node accepts no records until some results have left".to_owned()
        }
        Some(ms) => format!(". It will be full in about {}, and then all functions stop", duration(ms)),
        None => ". When it is full, all functions stop".to_owned(),
    };
    let name = &egress.name;
    let mut text = match waiting.count() {
        0 | 1 => format!("The results that wait for {name} fill {percent} % of its storage{outlook}"),
        all => format!(
            "The results that wait for {all} egresses fill {percent} % of their storage, and {name} has the \
             most{outlook}"
        ),
    };

    let smaller_disk = node.cluster.as_ref().and_then(|cluster| cluster.smaller_disk.as_ref());
    if let Some(board) = smaller_disk.filter(|_| egress.is_backlog_bound_by_disk) {
        text = format!("{text}. The limit is the free space on the disk of {board}");
    }

    let advice = if egress.asks_function() {
        OF_SLOW_ASKED_FUNCTION
    } else if is_slow && egress.calls_function {
        "The output's function is too slow. Send less, make it faster, or raise its `batch`. You lose the \
         results if you drop them."
    } else if is_slow {
        "Their receiver is too slow. Send less, or make it faster. For an HTTP server, also raise \
         `requestsMax` (`requests_max` in Python and Rust). You lose the results if you drop them."
    } else if egress.is_backlog_bound_by_disk {
        "To keep the results, bring their receiver back, or make room on the disk. You lose them if you drop \
         them."
    } else if egress.has_expiry {
        "To keep the results, bring their receiver back, or raise `base_bytes` in the board profile. You lose \
         results if you drop them, or lower the egress's `giveUpAfter` (`give_up_after` in Python and Rust)."
    } else if egress.is_on_demand || egress.peer.is_none() {
        "To keep the results, bring their receiver back, or raise `base_bytes` in the board profile. You lose \
         results if you drop them, or set the egress's `giveUpAfter` (`give_up_after` in Python and Rust)."
    } else {
        "To keep the results, bring the broker back, or raise `base_bytes` in the board profile. You lose them \
         if you drop them."
    };
    Some(
        Problem::new(AlarmKind::BacklogFilling, text, advice)
            .with_command(&format!("fogfun messages drop {name}")),
    )
}

/// A backlog that is full at a start, or when its peer returns, cannot grow. So the worker does not find its
/// egress outrun, and only the closed intake shows that the peer is too slow.
fn slow_egress_with_full_backlog(worker: &WorkerStatus) -> Option<&ConnectorStatus> {
    if worker.intake_closed.as_ref()?.why != IntakeLimit::Backlog {
        return None;
    }
    let sending = worker.connectors.iter().filter(|it| it.is_connected() && it.outbox_entries > 0);
    sending.max_by_key(|egress| egress.outbox_entries)
}

/// `status` warns once an egress's waiting results fill this percentage of its storage. The free space then
/// lasts nine times as long as the outage has lasted so far.
const PERCENT_MIN: u64 = 10;
/// If an egress's storage will be full within this time, `status` warns from 1 % full. Chosen: a weekend.
const SOON_MS: u64 = 3 * 86_400_000;
