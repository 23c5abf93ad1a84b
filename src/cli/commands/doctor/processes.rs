//! The check of `doctor` on whether a program is limited by running on one core.

use std::ops::RangeInclusive;

use fogfun_core::admin::Status;
use fogfun_core::admin::status::ProgramStatus;

use crate::cli::display::check_result::CheckResult;

/// Judges the busiest process. Returns `None` if the node has started none. `fitting` is the number of
/// processes that `processes: cores` starts.
pub(super) fn check(status: &Status, cores: usize, fitting: usize) -> Option<CheckResult> {
    let processes = &status.node.programs;
    let measured = processes.iter().filter_map(|process| Some((process.cpu_percent?, process)));
    let (percent, busiest) = measured.max_by_key(|(percent, _)| *percent)?;
    let text = format!("`{}` uses {percent} % of a core", busiest.program);
    if !ONE_CORE_PERCENT.contains(&percent) {
        return Some(CheckResult::ok(CHECK, text));
    }
    let advice = match ids_at(status, busiest) {
        0 => return Some(CheckResult::ok(CHECK, text)),
        1 => "one id handles one message at a time, so only a faster function or more ids help",
        _ if processes.len() < fitting => {
            "to use all cores, write `App(…, processes=\"cores\")`, or `processes: cores` beside `program` in module.yaml"
        }
        _ if processes.iter().any(is_idle) => {
            "another process has little to do, because each id always uses the same process. More ids spread \
             more evenly"
        }
        _ if fitting < cores => {
            "`processes: cores` starts one process for each 64 MiB of the memory limit: raise that limit"
        }
        _ => "each core has a process. To use other boards too, run replicas (docs/guide/cores.md)",
    };
    Some(CheckResult::warn(CHECK, format!("{text}, which limits its functions"), advice))
}

fn is_idle(process: &ProgramStatus) -> bool {
    process.cpu_percent.is_none_or(|percent| percent < ONE_CORE_PERCENT.start() / 2)
}

/// Counts the ids that have a call in flight or waiting at the program to which `process` belongs.
fn ids_at(status: &Status, process: &ProgramStatus) -> u64 {
    let endpoints = status.workers.iter().flat_map(|worker| &worker.endpoints);
    let own = endpoints.filter(|endpoint| endpoint.program.as_ref() == Some(&process.program));
    own.map(|endpoint| endpoint.in_flight + endpoint.waiting).sum()
}

const CHECK: &str = "processes";
/// The CPU use of a process that saturates one core. A program that uses more runs threads in parallel, as in
/// Go or Java.
const ONE_CORE_PERCENT: RangeInclusive<u64> = 80..=120;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn advice(percent: u64, ids: u64, cores: usize) -> Option<String> {
        let node = json!({ "programs": [{ "program": "f.py", "cpu_percent": percent }] });
        let worker = json!({ "endpoints": [{ "program": "f.py", "in_flight": ids }] });
        check(&json!({ "node": node, "workers": [worker] }).into(), cores, cores).unwrap().advice
    }

    #[test]
    fn a_full_core_for_which_ids_wait_names_the_setting_that_helps() {
        assert!(advice(98, 9, 4).unwrap().contains("processes: cores"));
        assert!(advice(98, 9, 1).unwrap().contains("replicas"));
        assert!(advice(98, 1, 4).unwrap().contains("one id"));
        assert_eq!([advice(40, 9, 4), advice(300, 9, 4), advice(98, 0, 4)], [None, None, None]);
    }

    #[test]
    fn an_idle_process_beside_a_full_one_needs_more_ids_and_no_more_boards() {
        let programs = json!([{ "program": "f.py #1", "cpu_percent": 99 }, { "program": "f.py #2" }]);
        let worker = json!({ "endpoints": [{ "program": "f.py #1", "in_flight": 5 }] });
        let status = json!({ "node": { "programs": programs }, "workers": [worker] }).into();
        assert!(check(&status, 2, 2).unwrap().advice.unwrap().contains("More ids"));
    }

    #[test]
    fn a_memory_limit_that_leaves_cores_unused_is_named() {
        let node = json!({ "programs": [{ "program": "f.py", "cpu_percent": 99 }] });
        let worker = json!({ "endpoints": [{ "program": "f.py", "in_flight": 5 }] });
        let status = json!({ "node": node, "workers": [worker] }).into();
        let share = format!("each {} MiB", fogfun_process::cores::PROCESS_BYTES >> 20);
        assert!(check(&status, 4, 1).unwrap().advice.unwrap().contains(&share));
    }
}
