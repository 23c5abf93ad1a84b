//! Lets the commands that only read name a function type without its namespace, as in `why boiler cellar`.
//!
//! A command that changes data needs the whole name, so that a script never acts on another function type
//! after an edit of the application.

use std::path::Path;

use fogfun_host::operator::declarations;

use super::arguments::{Command, DlqCommand, StateCommand};
use super::commands::status::ask_running_node;
use super::commands::why;
use super::node::addresses::{CANCEL, warn_of_unknown_type};
use super::{Exit, Failure};

/// Adds the namespace to the function type of a command that only reads. Fails if several types have the
/// name. If none has it, the command runs unchanged.
pub(super) fn complete(command: &mut Command) -> Result<(), Failure> {
    // The other commands list the application's types themselves when they find nothing. With an id or a
    // search, `why` refuses a bare name before it gets that far.
    let needs_warning = match command {
        Command::Why(arguments) => arguments.address.len() > 1 || why::query(arguments)?.is_search(),
        Command::Dlq(_) => true,
        _ => false,
    };
    let Some((name, data)) = function_type_of(command).filter(|(name, _)| !name.contains('/')) else {
        return Ok(());
    };

    match only_type_named(name, &known_types(data))? {
        Some(function_type) => *name = function_type,
        None if needs_warning => warn_of_unknown_type(data, name),
        None => {}
    }
    Ok(())
}

/// Returns the function type and the data directory of a command that only reads.
fn function_type_of(command: &mut Command) -> Option<(&mut String, &Path)> {
    match command {
        Command::Why(why) if !why.erase => Some((why.address.first_mut()?, &why.data)),
        Command::Timers(timers) => {
            Some((timers.address.first_mut().filter(|word| *word != CANCEL)?, &timers.data))
        }
        Command::State(state) => match &mut state.command {
            StateCommand::List(list) => Some((list.function_type.as_mut()?, &list.data)),
            StateCommand::Get(get) => Some((&mut get.function_type, &get.data)),
            StateCommand::Export(export) => Some((&mut export.function_type, &export.data)),
            _ => None,
        },
        Command::Dlq(dlq) => match &mut dlq.command {
            DlqCommand::List(list) => Some((list.function_type.as_mut()?, &list.data)),
            _ => None,
        },
        _ => None,
    }
}

/// Returns the declared function types, and those that a running node lists in its status.
fn known_types(data: &Path) -> Vec<String> {
    let declared = declarations::read(data);
    let mut types: Vec<String> = declared.objects.into_keys().collect();
    types.extend(declared.functions);

    let status = ask_running_node(data).unwrap_or_default();
    for function in status.workers.iter().flat_map(|worker| &worker.functions) {
        if !types.contains(&function.function_type) {
            types.push(function.function_type.clone());
        }
    }
    types
}

/// Finds the type whose own name is `name`, or else the type of the class `name`: `heat_pump` for `HeatPump`.
fn only_type_named(name: &str, known: &[String]) -> Result<Option<String>, Failure> {
    let types_where = |matches: &dyn Fn(&str) -> bool| -> Vec<&str> {
        let has_name =
            |function_type: &&str| function_type.split_once('/').is_some_and(|(_, own)| matches(own));
        known.iter().map(String::as_str).filter(has_name).collect()
    };
    let mut candidates = types_where(&|own| own == name);
    if candidates.is_empty() {
        candidates = types_where(&|own| own.replace('_', "").eq_ignore_ascii_case(name));
    }

    if candidates.len() > 1 {
        let text =
            format!("several function types are named `{name}`; give one of {}", candidates.join(", "));
        return Err(Failure(Exit::NotFound, text));
    }
    Ok(candidates.first().map(|&function_type| function_type.to_owned()))
}

#[cfg(test)]
mod tests {
    use argh::FromArgs;
    use fogfun_core::admin::objects::Declarations;

    use super::*;
    use crate::cli::arguments::CommandLine;

    fn command(line: &str, data: &Path) -> Command {
        let words: Vec<&str> = line.split(' ').chain(["--data", data.to_str().unwrap()]).collect();
        CommandLine::from_args(&["fogfun"], &words).unwrap().command
    }

    fn completed(line: &str) -> Result<String, String> {
        let data = tempfile::tempdir().unwrap();
        let declared = r#"{"objects": {"home/boiler": {}, "home/heat_pump": {}, "home/room": {}},
            "functions": ["shop/room"]}"#;
        std::fs::write(data.path().join(Declarations::FILE_NAME), declared).unwrap();

        let mut command = command(line, data.path());
        complete(&mut command).map_err(|Failure(_, text)| text)?;
        Ok(function_type_of(&mut command).unwrap().0.clone())
    }

    #[test]
    fn a_command_that_reads_accepts_a_name_that_one_type_has() {
        for line in [
            "why boiler cellar",
            "state list boiler",
            "state get boiler cellar",
            "state export boiler",
            "timers boiler",
            "dlq list --type boiler",
        ] {
            assert_eq!(completed(line).as_deref(), Ok("home/boiler"), "{line}");
        }
    }

    #[test]
    fn the_name_of_a_class_finds_its_type() {
        assert_eq!(completed("why HeatPump cellar").as_deref(), Ok("home/heat_pump"));
    }

    #[test]
    fn a_name_that_several_types_have_lists_them() {
        assert!(completed("why room").unwrap_err().ends_with("give one of home/room, shop/room"));
    }

    #[test]
    fn a_whole_or_an_unknown_name_stays() {
        for name in ["shop/boiler", "oiler", "home"] {
            assert_eq!(completed(&format!("state list {name}")).as_deref(), Ok(name));
        }
    }

    #[test]
    fn a_command_that_changes_data_needs_the_namespace() {
        for line in [
            "state set boiler cellar power true",
            "state delete boiler cellar --yes",
            "state import boiler file",
            "call boiler cellar reset",
            "timers cancel boiler cellar",
            "dlq retry --type boiler",
            "dlq drop --type boiler",
            "messages drop boiler",
            "why boiler --erase",
        ] {
            assert!(function_type_of(&mut command(line, Path::new("data"))).is_none(), "{line}");
        }
    }
}
