//! The check of `doctor` on whether helper processes (`--compute`) would pay off, from the measured time of
//! each function's calls.

use fogfun_core::admin::Status;
use fogfun_core::compute::cost::OFFLOAD_THRESHOLD_US;

use crate::cli::display::check_result::CheckResult;
use crate::cli::display::words::grouped;

/// Returns `None` until the node has measured an embedded function.
pub(super) fn compute(status: &Status) -> Option<CheckResult> {
    let costs = || status.functions().filter_map(|function| Some((function.cost_us?, function)));
    let (cost_us, dearest) = costs().max_by_key(|(cost_us, _)| *cost_us)?;
    let takes = |name: &str, cost_us| format!("{name} takes {} µs per invocation", grouped(cost_us));
    let pays = format!("helper processes pay off from {OFFLOAD_THRESHOLD_US} µs");
    let text = format!("{}; {pays}", takes(&dearest.function_type, cost_us));
    let wasted =
        costs().find(|(cost_us, function)| function.in_helpers && *cost_us < OFFLOAD_THRESHOLD_US / 2);
    Some(match wasted {
        Some((cost_us, cheap)) => CheckResult::warn(
            CHECK,
            format!(
                "{}, which is less than a call to a helper process costs; {pays}",
                takes(&cheap.function_type, cost_us)
            ),
            "`--compute auto` keeps such fast functions on the active board",
        ),
        None if status.node.compute.is_none() && cost_us >= OFFLOAD_THRESHOLD_US => {
            let advice = "`--compute auto` uses all cores and boards; it is safe if the functions keep no \
                          data outside their state";
            CheckResult { advice: Some(advice.to_owned()), ..CheckResult::ok(CHECK, text) }
        }
        None => CheckResult::ok(CHECK, text),
    })
}

const CHECK: &str = "compute";

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cli::display::check_result::Severity;

    fn found(cost_us: Option<u64>, in_helpers: bool) -> Option<(Severity, String, bool)> {
        let function = json!({ "function_type": "a/b", "cost_us": cost_us, "in_helpers": in_helpers });
        let node = json!({ "compute": in_helpers.then(|| json!({})) });
        let line = compute(&json!({ "node": node, "workers": [{ "functions": [function] }] }).into())?;
        Some((line.severity, line.text, line.advice.is_some()))
    }

    #[test]
    fn the_advice_follows_the_measured_cost() {
        assert_eq!(found(None, false), None);
        let dear = "a/b takes 1,200 µs per invocation; helper processes pay off from 250 µs".to_owned();
        assert_eq!(found(Some(1_200), false), Some((Severity::Ok, dear.clone(), true)));
        assert_eq!(found(Some(1_200), true), Some((Severity::Ok, dear, false)));
        assert!(matches!(found(Some(20), false), Some((Severity::Ok, _, false))));
        assert!(matches!(found(Some(20), true), Some((Severity::Warn, _, true))));
    }
}
