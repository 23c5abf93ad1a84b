//! Finds the stored values that the version of `--back` would not read, and asks the user before it runs.
//!
//! A version that has moved its values into a new field may leave the old field outdated or empty, so that
//! the earlier code computes wrong results. Only the user knows whether that is so. A board keeps the
//! declarations of the earlier version, so the comparison needs neither an import nor a build of its code.

use std::collections::BTreeMap;
use std::io::{self, Read};

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::board::facts::{BoardFacts, active, newest};
use super::board::ssh::{ScriptStdin, Ssh, StderrTarget};
use super::console::Console;
use super::on::{at, exit_of, with_data_of_service};
use crate::cli::display::terminal;
use crate::cli::{Exit, Failure};

const RISK: &str = "If they have replaced older fields, the previous version finds outdated values or \
                    defaults in those, and computes wrong results. The newer values stay stored.";
const UNKNOWN: &str = "warning: the boards have not recorded the previous version's fields, so check \
                       yourself that it can read the current state.";

/// A field, table or window that only the running version declares.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct NewerState {
    pub(super) function_type: String,
    /// The name under which it is stored.
    pub(super) state: String,
    /// Its name in the code, such as `Charger.meter`.
    pub(super) title: String,
}

/// Names the states with values that the `earlier` declarations lack. Returns whether there are any.
pub(super) fn announce(ssh: &Ssh, earlier: &str, boards: &[BoardFacts]) -> Result<bool, Failure> {
    let Some(newest) = newest(boards) else { return Ok(false) };
    let Some(running) = &newest.deployed.declarations else { return Ok(false) };
    let Some(states) = compare(earlier, running) else {
        ssh.console.warn(UNKNOWN);
        return Ok(false);
    };

    let board = active(boards).unwrap_or(newest);
    let mut lines = Vec::new();
    for state in states {
        let NewerState { function_type, title, .. } = &state;
        match count_values(ssh, board, &state)? {
            Exit::NotFound => {}
            Exit::Done => lines.push(format!("    {title} of {function_type}")),
            _ => {
                lines.push(format!("    {title} of {function_type} (the board cannot tell if it has values)"))
            }
        }
    }

    if !lines.is_empty() {
        let heading = "The previous version does not declare these fields, which have stored values:";
        ssh.console.say(&format!("\n{heading}\n{}\n{RISK}", lines.join("\n")));
    }
    Ok(!lines.is_empty())
}

/// Fails unless the user agrees on a terminal.
pub(super) fn confirm(console: &Console) -> Result<(), String> {
    let question = match console {
        Console::Site(name) => format!("Go back at {name} anyway?"),
        Console::Output | Console::Errors => "Go back anyway?".to_owned(),
    };
    match terminal::confirm(&question) {
        Some(true) => Ok(()),
        Some(false) => Err("Nothing was changed.".to_owned()),
        None => Err("Nothing was changed. To go back anyway, add --yes.".to_owned()),
    }
}

/// Returns the states that only `running` declares, or `None` if one of the JSON texts cannot be read.
pub(super) fn compare(earlier: &str, running: &str) -> Option<Vec<NewerState>> {
    let earlier: StateDeclarations = serde_json::from_str(earlier).ok()?;
    let running: StateDeclarations = serde_json::from_str(running).ok()?;

    let mut newer = Vec::new();
    for (function_type, class) in &running.classes {
        // A function of StateFun's SDK may have any state.
        if earlier.functions.contains(function_type) {
            continue;
        }
        let known = earlier.classes.get(function_type).map(ClassStates::names).unwrap_or_default();
        for (state, name) in class.names().into_iter().filter(|(state, _)| !known.contains_key(state)) {
            newer.push(NewerState {
                function_type: function_type.clone(),
                state: state.to_owned(),
                title: format!("{}.{name}", class.name),
            });
        }
    }
    Some(newer)
}

/// Lets the board count the ids that have the state, which is all that `state delete` does without `--yes`.
/// Returns that command's exit code.
fn count_values(ssh: &Ssh, board: &BoardFacts, state: &NewerState) -> Result<Exit, Failure> {
    let words =
        with_data_of_service(&["state", "delete", "--all-ids", "--", &state.function_type, &state.state]);
    let Ok(call) = at(board, &words) else { return Ok(Exit::Failed) };
    let mut discard = |output: &mut dyn Read| io::copy(output, &mut io::sink()).map(drop);
    let ended = ssh.call(&board.login, &call, ScriptStdin::None, StderrTarget::Returned, &mut discard)?;
    Ok(exit_of(Some(ended.code)))
}

/// The part of an application's declarations that names its states.
#[derive(Deserialize)]
struct StateDeclarations {
    classes: BTreeMap<String, ClassStates>,
    /// The function types that are not classes.
    #[serde(default)]
    functions: Vec<String>,
}

/// Each map is keyed by the names under which the states are stored.
#[derive(Deserialize, Default)]
#[serde(default)]
struct ClassStates {
    name: String,
    fields: BTreeMap<String, NamedState>,
    tables: BTreeMap<String, NamedState>,
    windows: BTreeMap<String, IgnoredAny>,
}

#[derive(Deserialize)]
struct NamedState {
    name: String,
}

impl ClassStates {
    /// Returns each state's name in the code, by its stored name.
    fn names(&self) -> BTreeMap<&str, &str> {
        let named = self.fields.iter().chain(&self.tables).map(|(state, it)| (&**state, &*it.name));
        let windows = self.windows.keys().map(|state| (&**state, &**state));
        named.chain(windows).collect()
    }
}
