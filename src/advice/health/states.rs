//! Problems of stored states: those that no function uses, and a migration or rename that is stuck.

use std::collections::BTreeSet;

use fogfun_core::admin::sentences::serves_classes;
use fogfun_core::admin::{
    Action, Migration, NameCheck, RenameStatus, SuspectedRename, UnusedAttribute, UnusedStates,
};

use super::{AlarmKind, Problem, Status, because};

pub(super) fn check_states(status: &Status) -> Vec<Problem> {
    let mut problems = Vec::from_iter(check_migration(status));
    let mut seen = Vec::new();
    for rename in status.workers.iter().flat_map(|worker| &worker.renames) {
        if !seen.contains(&rename) {
            seen.push(rename);
            problems.push(describe_rename(status, rename));
        }
    }
    let suspects = &status.node.suspected_renames;
    for suspect in suspects {
        problems.push(Problem::new(AlarmKind::MigrationUnfinished, suspect.text(), SuspectedRename::ADVICE));
    }
    let has_classes = status.node.programs.iter().any(|program| serves_classes(&program.program));
    for unused in &status.node.unused_states {
        if suspects.iter().any(|it| it.former() == (&unused.function_type, unused.name.as_deref())) {
            continue;
        }
        // The advice differs for Python classes. A node that uses `--replicas` lists no programs, so also
        // check the program that is recorded with the states.
        problems.push(describe_unused(
            unused,
            has_classes || unused.program.as_deref().is_some_and(serves_classes),
        ));
    }
    let endpoints = status.workers.iter().flat_map(|worker| &worker.endpoints);
    let attributes: BTreeSet<_> = endpoints.flat_map(|endpoint| &endpoint.unused_attributes).collect();
    problems.extend(attributes.into_iter().map(describe_unused_attribute));
    problems
}

fn describe_rename(
    status: &Status,
    RenameStatus { rename, is_declared, problem, name_check }: &RenameStatus,
) -> Problem {
    let kind = AlarmKind::MigrationUnfinished;
    if !is_declared {
        let text = format!(
            "{} does not run, because the module does not declare the rename of {rename}",
            rename.function_type
        );
        let advice = "Its messages wait, because old code would find no state. Install the version with the rename, or declare the opposite rename. If the old code is gone for good, free the former name with `fogfun state delete TYPE [NAME] --all-ids --yes`.";
        return Problem::new(kind, text, advice);
    }
    match name_check {
        NameCheck::Passed => {}
        NameCheck::Unanswered => {
            let text = format!("The program has not yet confirmed the rename of {rename}");
            return Problem::new(
                kind,
                text,
                "Messages wait until it answers. If this persists, check the node's log.",
            );
        }
        NameCheck::Failed => {
            let advice = "Messages wait, because the code would find no state. Use the same new name in module.yaml and in the code, and restart the node.";
            return Problem::new(kind, rename.mismatch(), advice);
        }
    }
    if let Some(problem) = problem {
        let text = format!("Cannot rename {rename}: {problem}");
        let advice = "The function's messages wait. Remove the cause, and run the command that follows. To keep the states under the new name, delete the old ones with `fogfun state delete --all-ids`.";
        return Problem::new(kind, text, advice).with_command(&rename.migration().command());
    }
    let mut text = format!("The rename of {rename} waits until every board has this module");
    let boards =
        status.node.cluster.iter().flat_map(|cluster| cluster.other_module.iter().chain(&cluster.away));
    let boards: Vec<&str> = boards.map(String::as_str).collect();
    if !boards.is_empty() {
        text = format!("{text}; it waits for {}", boards.join(", "));
    }
    let advice = "The function's messages wait. Start the new version on every board, or remove a lost board with `fogfun cluster remove`.";
    Problem::new(kind, text, advice)
}

/// Reports stored states that no function reads. The usual cause is a rename, so the suggested command
/// renames them, with a placeholder for the new name.
fn describe_unused(unused: &UnusedStates, has_classes: bool) -> Problem {
    let (placeholder, advice) = match unused.name {
        Some(_) if has_classes => (
            "NEW_NAME",
            "If you have renamed a field, keep its stored name by adding `name=\"OLD_NAME\"` to the arguments of its `Field`, or run the command that follows, with the new name for NEW_NAME. Otherwise delete the state with `fogfun state delete TYPE NAME --all-ids`.",
        ),
        None if has_classes => (
            "NEW_TYPE",
            "If you have renamed a class, keep its stored name with `name=\"OLD_NAME\"` after `app=app`, or run the command that follows, with the new type for NEW_TYPE. Otherwise delete the states with `fogfun state delete TYPE --all-ids`.",
        ),
        Some(_) => (
            "NEW_NAME",
            "If the state was renamed, run the command that follows, with the new name for NEW_NAME. Otherwise delete it with `fogfun state delete TYPE NAME --all-ids`.",
        ),
        None => (
            "NEW_TYPE",
            "If the function was renamed, run the command that follows, with the new type for NEW_TYPE. Otherwise delete the states with `fogfun state delete TYPE --all-ids`.",
        ),
    };
    let rename = Migration {
        function_type: unused.function_type.clone(),
        name: unused.name.clone(),
        action: Action::Rename { to: placeholder.to_owned(), replace: false },
    };
    Problem::new(AlarmKind::StatesUnused, unused.text(), advice).with_command(&rename.command())
}

fn describe_unused_attribute(
    UnusedAttribute { function_type, state, attribute }: &UnusedAttribute,
) -> Problem {
    let text = format!(
        "The state `{state}` of {function_type} was read with the attribute `{attribute}`, which its dataclass does not declare"
    );
    let advice = "Its value is kept. If you have renamed it, keep its stored name, as in `Annotated[float, Key(\"OLD_NAME\")]`, with `from typing import Annotated` and `from fogfun import Key`. Otherwise remove it with `fogfun state set`, and restart the node.";
    Problem::new(AlarmKind::StatesUnused, text, advice)
}

fn check_migration(status: &Status) -> Option<Problem> {
    let migration = status.migration()?;
    let text = format!("`{}` is not finished", migration.command);
    if let Some(problem) = &migration.problem {
        let advice = "The functions whose states this command changes are paused, and their messages wait. \
            The command continues when the cause is fixed.";
        return Some(
            Problem::new(AlarmKind::MigrationUnfinished, because(text, problem), advice)
                .with_command("fogfun doctor"),
        );
    }
    let advice = "The node finishes it when it starts. To finish it now, repeat the command.";
    (!status.node.serving)
        .then(|| Problem::new(AlarmKind::MigrationUnfinished, text, advice).with_command(&migration.command))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::health::judge;

    #[test]
    fn unused_states_come_with_a_command_that_a_shell_can_read() {
        let unused = json!([
            { "function_type": "home/old", "ids": 2000 },
            { "function_type": "home/meter", "name": "last day", "ids": 1, "program": "python3 f.py" },
        ]);
        let problems =
            judge(&json!({ "node": { "serving": true, "unused_states": unused } }).into(), 0).problems;
        let [function, state] = &problems[..] else { panic!("{problems:?}") };
        assert_eq!(function.text, "2000 ids have states of home/old, and the module has no such function");
        assert_eq!(function.command.as_deref(), Some("fogfun state rename home/old NEW_TYPE"));
        let text = "1 id has the state `last day` of home/meter, which `python3 f.py` does not declare";
        assert_eq!(state.text, text);
        assert_eq!(state.command.as_deref(), Some("fogfun state rename home/meter 'last day' NEW_NAME"));
        assert!(
            problems.iter().all(|problem| problem.advice.contains("fogfun state delete")),
            "{problems:?}"
        );
    }

    #[test]
    fn a_migration_is_awaited_while_it_runs_and_needs_the_operator_when_it_does_not() {
        let judged = |is_serving: bool, problem: Option<&str>| {
            let node = json!({ "serving": is_serving, "control": { "epoch_committed": 1 } });
            let migration =
                json!({ "command": "fogfun state rename a/b a/c", "is_running": true, "problem": problem });
            judge(&json!({ "node": node, "workers": [{ "migration": migration }] }).into(), 0)
        };
        assert_eq!(judged(true, None).headline, "Running, and waiting for `fogfun state rename a/b a/c`");
        assert_eq!(judged(false, None).problems[0].command.as_deref(), Some("fogfun state rename a/b a/c"));
        let text = "`fogfun state rename a/b a/c` is not finished: storage is damaged";
        assert_eq!(judged(true, Some("storage is damaged")).problems[0].text, text);
    }

    #[test]
    fn a_user_of_classes_is_first_told_to_keep_the_stored_name() {
        let unused = json!([{ "function_type": "home/old" }, { "function_type": "home/meter", "name": "a" }]);
        for (program, has_classes) in [("python3 -m fogfun app.py", true), ("python3 f.py", false)] {
            let node = json!({ "unused_states": unused, "programs": [{ "program": program }] });
            let problems = judge(&json!({ "node": node }).into(), 0).problems;
            let first_remedies =
                problems.iter().map(|problem| problem.advice.split("command").next().unwrap());
            assert_eq!(first_remedies.map(|it| it.contains("name=")).collect::<Vec<_>>(), [has_classes; 2]);
        }
    }

    #[test]
    fn an_unused_attribute_is_named_once_for_all_workers() {
        let unused = json!([{ "function_type": "home/meter", "state": "last", "attribute": "kwh" }]);
        let worker = json!({ "endpoints": [{ "unused_attributes": unused }] });
        let report = judge(&json!({ "node": { "serving": true }, "workers": [worker, worker] }).into(), 0);
        let [problem] = &report.problems[..] else { panic!("{report:?}") };
        assert!(
            problem.text.contains("`last` of home/meter") && problem.text.contains("`kwh`"),
            "{problem:?}"
        );
        assert!(problem.advice.contains("Key(") && !problem.halts, "{problem:?}");
    }
}
