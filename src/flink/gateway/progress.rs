//! The stored form of a move to Flink: one byte for its phase, and then its [`MoveProgress`] as CBOR.

use fogfun_core::connector::flink_move::MovePhase;
use fogfun_core::state::value::encode;
use minicbor::bytes::ByteVec;
use minicbor::{Decode, Encode};

use super::guard::{ResultHoldState, StateLossGuard};

/// How far the application's move to Flink has got. It is stored after one byte for the phase.
#[derive(Default, Encode, Decode)]
pub(super) struct MoveProgress {
    #[n(0)]
    pub(super) step: MoveStep,
    #[n(1)]
    pub(super) number: u64,
    /// Whether the operator has agreed, with `--yes`, that states which Flink's functions refuse stay on the
    /// node.
    #[n(2)]
    pub(super) may_leave: bool,
    /// The storage key after which the move reads its next page of state; `None` once all state has been
    /// read.
    #[n(3)]
    pub(super) cursor: Option<ByteVec>,
    /// How many records with states or timers were sent to Flink and have not been acknowledged yet.
    #[n(4)]
    pub(super) awaited: u64,
    /// How many state entries, and how many timers, have been sent to Flink.
    #[n(5)]
    pub(super) states: u64,
    #[n(6)]
    pub(super) timers: u64,
    /// The kinds of state entries that Flink's functions refuse, and that stay on the node. A kind is a hash
    /// of function type, state name and value type.
    #[n(7)]
    pub(super) left: Vec<u64>,
    /// Descriptions of the states that stay on the node, or the reasons why the last move was aborted.
    #[n(8)]
    pub(super) findings: Vec<String>,
    /// The job's `name` from module.yaml when the move began. It does not follow later changes of the module,
    /// because queued records are addressed to the topics of this name.
    #[n(9)]
    pub(super) name: String,
    /// Whether Flink's results are held back or released (the guard's [`ResultHoldState`]). The format has
    /// it in these two fields, and not in `guard`.
    #[n(10)]
    is_held: bool,
    #[n(11)]
    released_ms: Option<u64>,
    /// Whether the node's data was restored to an earlier state, so that all traffic with Flink waits for the
    /// operator.
    #[n(12)]
    #[cbor(default)]
    pub(super) is_outdated: bool,
    #[n(18)]
    #[cbor(default)]
    pub(super) guard: StateLossGuard,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Encode, Decode)]
#[cbor(index_only)]
pub(super) enum MoveStep {
    #[default]
    #[n(0)]
    Here,
    #[n(1)]
    Check,
    #[n(2)]
    Rest,
    #[n(3)]
    States,
    #[n(4)]
    Timers,
    #[n(5)]
    Moved,
}

impl MoveProgress {
    pub(super) fn at(step: MoveStep) -> Self {
        Self { step, ..Self::default() }
    }

    pub(super) fn from_stored(stored: &[u8]) -> Option<Self> {
        let mut progress: Self = minicbor::decode(stored.get(1..)?).ok()?;
        progress.guard.restore(match progress.released_ms {
            _ if progress.is_held => ResultHoldState::Held,
            Some(at_ms) => ResultHoldState::Released { at_ms },
            None => ResultHoldState::Open,
        });
        Some(progress)
    }

    pub(super) fn store(&mut self, out: &mut Vec<u8>) {
        self.is_held = self.guard.is_held();
        self.released_ms = self.guard.released_ms();
        out.push(self.phase() as u8);
        encode(&*self, out);
    }

    pub(super) fn phase(&self) -> MovePhase {
        match self.step {
            MoveStep::Here | MoveStep::Check => MovePhase::Here,
            MoveStep::Rest | MoveStep::States => MovePhase::Resting,
            MoveStep::Moved if !self.is_outdated => MovePhase::Away,
            MoveStep::Timers | MoveStep::Moved => MovePhase::Leaving,
        }
    }
}

/// Returns a move's `stored` progress with `is_outdated` set, for data that was restored to an earlier state.
/// `None` if no move to Flink had begun.
pub fn outdated(stored: &[u8]) -> Option<Vec<u8>> {
    let mut progress =
        MoveProgress::from_stored(stored).filter(|progress| progress.step != MoveStep::Here)?;
    progress.is_outdated = true;
    let mut value = Vec::new();
    progress.store(&mut value);
    Some(value)
}

#[cfg(test)]
mod tests {
    use embassy_time::Instant;

    use super::*;

    #[test]
    fn the_progress_is_stored_with_its_hold() {
        let mut progress = MoveProgress { name: "home".to_owned(), ..MoveProgress::at(MoveStep::Moved) };
        progress.guard.send_marks(Instant::MIN, 8);
        progress.guard.on_discarded();
        progress.guard.hold();
        let mut stored = Vec::new();
        progress.store(&mut stored);
        assert!(MoveProgress::from_stored(&stored).unwrap().guard.is_returning());
    }

    #[test]
    fn the_fields_between_those_of_the_last_release_and_the_guard_are_skipped() {
        let stored =
            b"\0\x8f\x05\x07\xf4\xf6\x00\x01\x02\x80\x80\x64home\xf4\xf6\xf4\x81\x09\x83\x01\x01\x80";
        assert_eq!(MoveProgress::from_stored(stored).unwrap().number, 7);
    }

    #[test]
    fn the_progress_of_the_last_release_is_read_with_its_hold() {
        let read = |hold: &[u8]| {
            let stored = [b"\0\x8d\x05\x07\xf4\xf6\x00\x01\x02\x80\x80\x64home", hold, b"\xf4"].concat();
            let MoveProgress { step, number, guard, .. } = MoveProgress::from_stored(&stored).unwrap();
            assert!(step == MoveStep::Moved && number == 7);
            (guard.is_held(), guard.released_ms())
        };
        assert_eq!(read(b"\xf4\xf6"), (false, None));
        assert_eq!(read(b"\xf5\xf6"), (true, None));
        assert_eq!(read(b"\xf4\x09"), (false, Some(9)));
    }
}
