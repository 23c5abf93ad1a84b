//! Boards whose helper processes cannot start.

use fogfun_core::admin::status::{ComputeStatus, HostStatus};

use super::{AlarmKind, Problem, THIS_BOARD, because};

pub(super) fn check_helpers(node: &HostStatus) -> Vec<Problem> {
    let boards = node.cluster.iter().flat_map(|cluster| &cluster.boards);
    let others = boards.filter(|board| board.name != THIS_BOARD && board.away_ms.is_none());
    let others = others.map(|board| (board.name.as_str(), &board.compute));
    let problem = |(name, compute): (&str, &Option<ComputeStatus>)| {
        let why = compute.as_ref()?.failure.as_ref()?;
        let text = because(format!("Helper processes do not start on {name}"), why);
        let advice = "See that board's log, or run with `--compute leader`. Messages wait until a board has \
            working helpers, the processes that run Rust functions for `--compute`.";
        Some(Problem::new(AlarmKind::HelperFailed, text, advice))
    };
    [(THIS_BOARD, &node.compute)].into_iter().chain(others).filter_map(problem).collect()
}

#[cfg(test)]
mod tests {
    use fogfun_core::admin::Status;
    use serde_json::json;

    use super::*;

    #[test]
    fn each_board_whose_helpers_fail_is_named_once() {
        let failing = json!({ "failure": "exit status: 2" });
        let well = json!({ "cores": 4 });
        let board = |name: &str, compute| json!({ "name": name, "compute": compute });
        let boards = [board("this board", &failing), board("attic", &failing), board("cellar", &well)];
        let status = Status::from(json!({ "node": { "compute": failing, "cluster": { "boards": boards } } }));
        let texts: Vec<_> = check_helpers(&status.node).into_iter().map(|problem| problem.text).collect();
        let failure_text = |name| format!("Helper processes do not start on {name}: exit status: 2");
        assert_eq!(texts, [failure_text("this board"), failure_text("attic")]);
    }
}
