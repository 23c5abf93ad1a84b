//! Shrinks a failing run to make it easier to read.
//!
//! Shrinking bisects the number of records, disables each kind of fault that the failure does not need, and
//! bisects the records again. Everything else stays as the seed drew it, so the smaller run usually fails for
//! the same reason. Since that is not certain, the result carries the smaller run's own reason.

use std::panic::{AssertUnwindSafe, catch_unwind};

use fogfun_core::function::panic_text;

use super::simulation::RecentEvents;
use super::swarm::Trouble;
use super::workload::{CaseError, FaultSelection, PassedRun, SimulationCase};

/// A failing case after shrinking.
#[derive(Clone, Debug)]
pub struct ShrunkCase {
    pub case: SimulationCase,
    pub reason: String,
    pub events: Vec<String>,
    /// How many runs the shrinking took.
    pub tries: u32,
}

/// Runs a case, and reports a failed assertion in a state machine like any other failure.
pub fn attempt(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<PassedRun, CaseError> {
    catch_unwind(AssertUnwindSafe(|| case.run_recorded(recorder)))
        .unwrap_or_else(|payload| Err(CaseError::Assertion(panic_text(&*payload))))
}

/// Makes a failing case smaller; `None` if it does not fail.
pub fn shrink(case: &SimulationCase) -> Option<ShrunkCase> {
    let mut tries = 0;
    let case = smaller(case, &mut tries, &mut |candidate| attempt(candidate, None).is_err());
    let recorder = RecentEvents::default();
    let reason = attempt(&case, Some(recorder.clone())).err()?.to_string();
    Some(ShrunkCase { case, reason, events: recorder.lines(), tries: tries + 1 })
}

fn smaller(
    case: &SimulationCase,
    tries: &mut u32,
    fails: &mut dyn FnMut(&SimulationCase) -> bool,
) -> SimulationCase {
    let mut fails = |candidate: &SimulationCase| {
        *tries += 1;
        *tries <= TRIES_MAX && fails(candidate)
    };
    let mut least = case.clone();
    shrink_records(&mut least, &mut fails);
    let troubles: &[Trouble] = if case.manner == FaultSelection::Swarm { &Trouble::ALL } else { &[] };
    for &trouble in troubles {
        let mut candidate = least.clone();
        if candidate.without.insert(trouble) && fails(&candidate) {
            least = candidate;
        }
    }
    shrink_records(&mut least, &mut fails);
    least
}

fn shrink_records(least: &mut SimulationCase, fails: &mut dyn FnMut(&SimulationCase) -> bool) {
    let mut too_few = 0;
    while too_few + 1 < least.records {
        let records = too_few + (least.records - too_few) / 2;
        let candidate = SimulationCase { records, ..least.clone() };
        if fails(&candidate) {
            *least = candidate;
        } else {
            too_few = records;
        }
    }
}

/// The most runs spent on shrinking one case. More would take hours instead of minutes.
const TRIES_MAX: u32 = 60;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::Workload;

    #[test]
    fn what_is_not_needed_is_left_out() {
        let case = SimulationCase::new(Workload::Counting, 1);
        let fails = |candidate: &SimulationCase| {
            candidate.records >= 17
                && !candidate.without.contains(&Trouble::Crash)
                && !candidate.without.contains(&Trouble::LostTail)
        };
        let mut tries = 0;
        let least = smaller(&case, &mut tries, &mut { fails });
        assert_eq!(least.records, 17);
        let kept = Trouble::ALL.into_iter().filter(|trouble| !least.without.contains(trouble));
        assert_eq!(kept.collect::<Vec<_>>(), [Trouble::LostTail, Trouble::Crash]);
        assert!(tries <= TRIES_MAX);
    }

    #[test]
    fn what_never_fails_again_stays_whole() {
        let case = SimulationCase::new(Workload::Trees, 1);
        assert_eq!(smaller(&case, &mut 0, &mut |_| false), case);
    }
}
