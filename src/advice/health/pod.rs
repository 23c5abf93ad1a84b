//! Advice for Kubernetes pods, for the cases in which the advice for a board is impossible or harmful.

/// Advice for a pod that was removed from the cluster. It gets an empty data directory only with a new
/// volume.
pub(super) const REJOIN: &str =
    "To rejoin, check that another board is active. Then delete this pod's volume claim, and the pod.";
/// Advice for a removed pod whose state may be needed. The snapshot goes to stdout, because a pod has no
/// directory for it.
pub(super) const SAVE_AND_REJOIN: &str = "To rejoin, delete the pod's volume claim, and then the pod. If you need its state, first save the output of `fogfun snapshot create -`.";
/// Warns against deleting pods: a restarted pod gets the newest files, even if those broke the rollout.
pub(super) const ROLLOUT: &str = "During a rollout this is expected. If the rollout has stopped, read the log of the pod that is not ready, and apply the corrected folder with `kubectl`. Do not delete the pods that still serve.";

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::health::{Problem, judge};

    fn first_problem(cluster: Value) -> Problem {
        judge(&json!({ "node": { "platform": "pod", "cluster": cluster } }).into(), 0).problems.remove(0)
    }

    #[test]
    fn a_removed_pod_needs_a_new_volume() {
        let problem = first_problem(json!({ "outside": "replaced" }));
        assert!(problem.advice.contains("volume claim") && problem.command.is_none(), "{problem:?}");
    }

    #[test]
    fn a_rollout_is_not_to_be_pushed_on_by_hand() {
        let boards = json!([{ "name": "fogfun-2", "other_code": ["functions.py"] }]);
        let problem = first_problem(json!({ "serves": "fogfun-2", "majority": 2, "boards": boards }));
        assert!(problem.advice.ends_with("Do not delete the pods that still serve."), "{problem:?}");
    }
}
