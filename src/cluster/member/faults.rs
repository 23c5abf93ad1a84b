//! The faults of its storage that a board gossips, so that `status` on every board shows them.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::FaultKind;
use fogfun_store::{StoreFailure, StoreStatus};

use crate::peer_info::BoardFault;
use crate::replicated::MemberStatus;

/// The faults of this board's storage that need the operator's attention; `None` if there are none.
pub(super) fn detect(
    now: Instant,
    store: Option<&StoreStatus>,
    member: &MemberStatus,
) -> Option<Vec<BoardFault>> {
    let hangs = member.writes_since.is_some_and(|since| now >= since + HANGS_AFTER);
    Some(faults_of(store, member.write_blocked.as_deref(), hangs)).filter(|faults| !faults.is_empty())
}

fn faults_of(store: Option<&StoreStatus>, write_blocked: Option<&str>, hangs: bool) -> Vec<BoardFault> {
    let fault = BoardFault::new;
    let of_log = store.and_then(|store| store.write_blocked.as_ref());
    let disk = match (of_log, write_blocked) {
        (Some((StoreFailure::DiskFull, text)), _) => Some(fault(FaultKind::DiskFull, text)),
        (Some((StoreFailure::ReadOnly, text)), _) => Some(fault(FaultKind::ReadOnly, text)),
        (Some((StoreFailure::Other, text)), _) => Some(fault(FaultKind::WriteFailed, text)),
        // The log is writable, but the database cannot store the log's entries.
        (None, Some(text)) if store.is_some_and(|store| store.is_disk_full_for_base) => {
            Some(fault(FaultKind::DiskFull, text))
        }
        (None, Some(text)) => Some(fault(FaultKind::BaseFull, text)),
        (None, None) => hangs.then(|| fault(FaultKind::DiskHangs, "")),
    };
    let lost = store.and_then(StoreStatus::lost).map(|lost| fault(FaultKind::Degraded, &lost));
    disk.into_iter().chain(lost).collect()
}

/// A write that takes this long is reported to the operator.
const HANGS_AFTER: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use fogfun_core::state::epoch::Epoch;

    use super::*;

    fn store(write_blocked: Option<StoreFailure>) -> StoreStatus {
        StoreStatus {
            bytes_written: 0,
            syncs: 0,
            segments: 0,
            spares: 0,
            log_bytes: 0,
            epoch: Epoch(0),
            folded: Epoch(0),
            write_blocked: write_blocked.map(|failure| (failure, "log-1: no".repeat(100))),
            is_disk_full_for_base: false,
            degraded: None,
            lacks: None,
            given_up: None,
            needs_copy: None,
            damaged: None,
        }
    }

    #[test]
    fn a_fault_has_one_kind_and_a_short_text() {
        let kinds = |write_blocked, text, hangs| {
            let faults = faults_of(Some(&store(write_blocked)), text, hangs);
            assert!(faults.iter().all(|fault| fault.text.chars().count() <= BoardFault::TEXT_CHARS_MAX));
            faults.into_iter().map(|fault| fault.kind).collect::<Vec<_>>()
        };
        assert_eq!(kinds(None, None, false), [""; 0]);
        assert_eq!(kinds(Some(StoreFailure::DiskFull), Some("Full"), true), [FaultKind::DiskFull]);
        assert_eq!(kinds(Some(StoreFailure::ReadOnly), None, false), [FaultKind::ReadOnly]);
        assert_eq!(kinds(None, Some("the node's database is full"), false), [FaultKind::BaseFull]);
        assert_eq!(kinds(None, None, true), [FaultKind::DiskHangs]);
        let without_space = StoreStatus { is_disk_full_for_base: true, ..store(None) };
        assert_eq!(
            faults_of(Some(&without_space), Some("the node's database is full"), false)[0].kind,
            FaultKind::DiskFull
        );
        let damaged = StoreStatus { damaged: Some("a/f/1".to_owned()), ..store(None) };
        assert_eq!(faults_of(Some(&damaged), None, false)[0].text, "the node's database is damaged: a/f/1");
    }
}
