//! The faults and obstacles that a board gossips, so that `status` on every board shows them.

use std::sync::PoisonError;

use super::{MemberThread, Ticks, now};
use crate::admin::judgement::{BASE_FULL, DEGRADED, DISK_FULL, DISK_HANGS, READ_ONLY, WRITE_FAILED};
use crate::admin::status::FaultStatus;
use crate::cluster::membership::Stage;
use crate::cluster::peer_info::{Fault, PeerInfo};
use crate::cluster::{BoardId, MemberStatus, Members};
use crate::store::{StoreFailure, StoreStatus};

impl MemberThread {
    /// This board's faults that need the operator; `None` if there are none.
    pub(super) fn faults(&self, member: &MemberStatus) -> Option<Vec<Fault>> {
        let store = self.store.lock().unwrap_or_else(PoisonError::into_inner);
        let hangs = member.writes_since.is_some_and(|since| since + HANGS_AFTER <= now());
        let faults = faults_of(store.as_ref(), member.write_blocked.as_deref(), hangs);
        (!faults.is_empty()).then_some(faults)
    }

    /// This board's obstacles.
    pub(super) fn obstacles(&self, members: &Members) -> Vec<Fault> {
        let store = self.store.lock().unwrap_or_else(PoisonError::into_inner);
        let whole = self.table.checkpoints().whole(members);
        let differs = whole.is_some_and(|whole| whole.other.contains(&self.own()));
        let found = store.as_ref().and_then(|store| store.damaged.as_deref());
        self.fitness.obstacles(found.or(differs.then_some("this board's state differs from the majority's")))
    }

    /// The faults or obstacles that `board` last reported. Empty if it is away, since they may be outdated.
    pub(super) fn told(
        &self,
        board: BoardId,
        which: fn(&PeerInfo) -> &Option<Vec<Fault>>,
    ) -> Vec<FaultStatus> {
        let peer_info = self.table.of(board).filter(|_| self.is_here(board));
        let faults = peer_info.and_then(|peer_info| which(peer_info).as_deref()).unwrap_or_default();
        faults.iter().cloned().map(|Fault { kind, text }| FaultStatus { kind, text }).collect()
    }

    /// During founding, describes the peers whose `--boards` differs from this board's.
    pub(super) fn of_other_number(&self) -> Option<String> {
        let Stage::Founding(_) = self.membership.stage() else { return None };
        let own = self.membership.boards() as u64;
        let others = self.table.others().filter(|(board, _)| self.is_here(*board));
        let others = others.filter_map(|(board, peer_info)| {
            Some((board, peer_info.boards.filter(|boards| *boards != own)?))
        });
        let others: Vec<_> =
            others.map(|(board, boards)| format!("{} with --boards {boards}", self.name_of(board))).collect();
        (!others.is_empty())
            .then(|| format!("this board was started with --boards {own}, and {}", others.join(", ")))
    }
}

fn faults_of(store: Option<&StoreStatus>, write_blocked: Option<&str>, hangs: bool) -> Vec<Fault> {
    let fault = Fault::new;
    let of_log = store.and_then(|store| store.write_blocked.as_ref());
    let disk = match (of_log, write_blocked) {
        (Some((StoreFailure::DiskFull, text)), _) => Some(fault(DISK_FULL, text)),
        (Some((StoreFailure::ReadOnly, text)), _) => Some(fault(READ_ONLY, text)),
        (Some((StoreFailure::Other, text)), _) => Some(fault(WRITE_FAILED, text)),
        // The log is writable, but cannot be folded.
        (None, Some(text)) => Some(fault(BASE_FULL, text)),
        (None, None) => hangs.then(|| fault(DISK_HANGS, "")),
    };
    let lost = store.and_then(StoreStatus::lost).map(|lost| fault(DEGRADED, &lost));
    disk.into_iter().chain(lost).collect()
}

/// A write that takes this long is reported to the operator.
const HANGS_AFTER: Ticks = Ticks::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::epoch::Epoch;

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
            degraded: None,
            lacks: None,
            damaged: None,
        }
    }

    #[test]
    fn a_fault_has_one_kind_and_a_short_text() {
        let kinds = |write_blocked, text, hangs| {
            let faults = faults_of(Some(&store(write_blocked)), text, hangs);
            assert!(faults.iter().all(|fault| fault.text.chars().count() <= Fault::TEXT_CHARS_MAX));
            faults.into_iter().map(|fault| fault.kind).collect::<Vec<_>>()
        };
        assert_eq!(kinds(None, None, false), [""; 0]);
        assert_eq!(kinds(Some(StoreFailure::DiskFull), Some("Full"), true), [DISK_FULL]);
        assert_eq!(kinds(Some(StoreFailure::ReadOnly), None, false), [READ_ONLY]);
        assert_eq!(kinds(None, Some("the base is full"), false), [BASE_FULL]);
        assert_eq!(kinds(None, None, true), [DISK_HANGS]);
        let damaged = StoreStatus { damaged: Some("a/f/1".to_owned()), ..store(None) };
        assert_eq!(faults_of(Some(&damaged), None, false)[0].text, "the base is damaged: a/f/1");
    }
}
