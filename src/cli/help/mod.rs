//! Parses the command line, and helps where that fails: the overview of commands, `-h`, and a suggestion for
//! a mistyped command or option. The help of each command comes from `arguments`.

use argh::{EarlyExit, FromArgs, SubCommands};
use fogfun_core::value::suggest;

use super::arguments::{Command, CommandLine, STANDARD_STREAM};
use super::node::addresses::takes_value;

/// Returns the command, or the help or error to print. `name` is that of the running program.
pub(super) fn parse(name: &str, words: &[&str]) -> Result<CommandLine, EarlyExit> {
    match words {
        [] => return Err(EarlyExit { output: overview(name), status: Err(()) }),
        ["--help" | "-h" | "help"] => return Err(EarlyExit { output: overview(name), status: Ok(()) }),
        _ => {}
    }
    let error = match CommandLine::from_args(&[name], &with_negative_value(with_dash_as_file(words))) {
        Err(EarlyExit { output, status: Err(()) }) => output,
        parsed => return parsed,
    };
    // Finds the longest prefix of the arguments that parses. The word after it is the one that is wrong.
    let longest = (0..=words.len()).rev().find_map(|count| Some((count, help_of(name, &words[..count])?)));
    let Some((count, help)) = longest else { return Err(error.into()) };
    let output = match words.get(count) {
        Some(&"-h") if count == 0 => return parse(name, &["-h"]),
        Some(&"-h") => return Err(EarlyExit { output: help, status: Ok(()) }),
        Some(word) => match suggest::nearest(word, names_in(&help)).filter(|near| near != word) {
            Some(near) => format!("{}\nDid you mean `{near}`?", error.trim_end()),
            None => format!("{}\n`--help` lists the commands and their options.", error.trim_end()),
        },
        None => error,
    };
    Err(output.into())
}

/// Moves the `-` of `snapshot` or `state import` behind a `--`, because the parser would otherwise read it as
/// an option.
fn with_dash_as_file<'w>(words: &[&'w str]) -> Vec<&'w str> {
    let mut words = words.to_vec();
    let before_dash = words.windows(2).position(|pair| pair[0] != "--data" && pair[1] == STANDARD_STREAM);
    if let Some(before_dash) = before_dash
        && (words.starts_with(&["snapshot"]) || words.starts_with(&["state", "import"]))
        && !words.contains(&"--")
    {
        words.remove(before_dash + 1);
        words.extend(["--", STANDARD_STREAM]);
    }
    words
}

/// Moves a negative value of `state set` or `call` behind a `--`, because the parser would read it as an
/// option. The values after it move too, and so keep their order.
fn with_negative_value(mut words: Vec<&str>) -> Vec<&str> {
    let is_negative = |word: &&str| word.strip_prefix('-').is_some_and(|rest| rest.parse::<f64>().is_ok());
    if let Some(at) = words.iter().position(is_negative)
        && (words.starts_with(&["state", "set"]) || words.starts_with(&["call"]))
        && !words.contains(&"--")
    {
        let mut values = vec!["--"];
        let mut rest = words.split_off(at).into_iter();
        while let Some(word) = rest.next() {
            if takes_value(word) {
                words.push(word);
                words.extend(rest.next());
            } else if word.starts_with('-') && !is_negative(&word) {
                words.push(word);
            } else {
                values.push(word);
            }
        }
        words.extend(values);
    }
    words
}

/// Returns the `--help` text of the command that `words` name, or `None` if they do not parse.
fn help_of(name: &str, words: &[&str]) -> Option<String> {
    let exit = CommandLine::from_args(&[name], &[words, &["--help"]].concat()).err()?;
    exit.status.is_ok().then_some(exit.output)
}

/// Returns the commands and options that a help lists: the first words of the lines with the least indent.
fn names_in(help: &str) -> impl Iterator<Item = &str> {
    help.lines().filter_map(|line| line.strip_prefix("  ")?.split([' ', ',']).next())
}

fn overview(name: &str) -> String {
    let mut lines = vec![
        format!("Usage: {name} COMMAND [OPTIONS]"),
        String::new(),
        "Run stateful functions on small boards, with MQTT in and out, exactly once.".to_owned(),
    ];
    for (task, commands) in TASKS {
        lines.push(format!("\n{task}:"));
        lines.extend(commands.iter().map(|command| line_of(command)));
    }
    if cfg!(feature = "sim") {
        lines.push(format!("\nWork on FogFun:\n{}", line_of("sim")));
    }
    lines.push(format!("\nTo begin: {name} new --app home && cd home && {name} dev"));
    lines.push(format!("To query the node on another board, add --on: {name} status --on pi@attic"));
    lines.push(format!("`{name} COMMAND --help` lists the options of a command, with an example."));
    lines.join("\n")
}

/// Returns a command with the first sentence of its description.
fn line_of(command: &str) -> String {
    let info = Command::COMMANDS.iter().find(|info| info.name == command);
    let description = info.map_or("", |info| info.description);
    let sentence = description.split(". ").next().unwrap_or_default().trim_end_matches('.');
    format!("  {command:<11}{sentence}")
}

/// The commands by task, the everyday ones first.
const TASKS: [(&str, &[&str]); 6] = [
    ("Build an application", &["new", "dev", "check", "demo"]),
    ("Run it", &["run", "replica", "deploy", "install", "uninstall"]),
    ("See what it does", &["status", "sites", "logs", "why", "replay", "top", "timers", "doctor"]),
    ("Manage its data", &["state", "call", "dlq", "messages", "snapshot"]),
    ("Add users and boards", &["passwd", "cluster"]),
    ("Move to Flink", &["flink", "serve"]),
];

#[cfg(test)]
mod reference;

#[cfg(test)]
mod tests {
    use super::*;

    fn exit_of(line: &str) -> EarlyExit {
        let words: Vec<&str> = line.split_whitespace().collect();
        parse("fogfun", &words).err().unwrap()
    }

    #[test]
    fn the_overview_lists_each_command_that_this_program_runs_once() {
        let overview = exit_of("--help").output;
        let mut listed: Vec<&str> = names_in(&overview).collect();
        let mut commands: Vec<&str> = Command::COMMANDS.iter().map(|info| info.name).collect();
        commands.retain(|name| *name != "sim" || cfg!(feature = "sim"));
        listed.sort_unstable();
        commands.sort_unstable();
        assert_eq!(listed, commands);
        assert_eq!(exit_of(""), EarlyExit { output: overview, status: Err(()) });
    }

    #[test]
    fn the_help_leads_a_newcomer_to_a_class() {
        for line in ["--help", "new --help"] {
            assert!(exit_of(line).output.contains(" new --app home"), "{}", exit_of(line).output);
        }
    }

    #[test]
    fn the_short_option_asks_for_help_unless_it_is_a_value() {
        for command in ["", "status", "state list", "run module.yaml --page off"] {
            assert_eq!(exit_of(&format!("{command} -h")), exit_of(&format!("{command} --help")), "{command}");
        }
        assert!(parse("fogfun", &["timers", "--id", "-h"]).is_ok());
    }

    #[test]
    fn a_dash_is_the_file_of_a_snapshot_wherever_it_stands() {
        for line in
            ["snapshot create - --data d", "snapshot create --data d -", "snapshot create --data d -- -"]
        {
            let words: Vec<&str> = line.split(' ').collect();
            assert_eq!(with_dash_as_file(&words), ["snapshot", "create", "--data", "d", "--", "-"]);
            assert!(parse("fogfun", &words).is_ok(), "{line}");
        }
        for unchanged in [["snapshot", "create", "--data", "-"], ["timers", "--json", "--id", "-"]] {
            assert_eq!(with_dash_as_file(&unchanged), unchanged);
        }
    }

    #[test]
    fn negative_values_keep_their_order_and_options_their_values() {
        for (given, expected) in [
            ("call a/b c move 1 -2 --data d 3 -4 --yes", "call a/b c move 1 --data d --yes -- -2 3 -4"),
            ("state set a/b c n -5 --type long", "state set a/b c n --type long -- -5"),
        ] {
            assert_eq!(with_negative_value(given.split(' ').collect()).join(" "), expected);
        }
    }

    #[test]
    fn the_help_says_that_keep_deletes_manual_snapshots() {
        for (line, expected) in [
            ("run --help", "including those of `snapshot create`"),
            ("snapshot create --help", "`run --keep` deletes this one"),
        ] {
            let help = exit_of(line).output;
            let words: Vec<&str> = help.split_whitespace().collect();
            assert!(words.join(" ").contains(expected), "{help}");
        }
    }

    #[test]
    fn a_mistyped_command_or_option_gets_a_suggestion() {
        for (line, expected) in [
            ("stauts", "Did you mean `status`?"),
            ("snapshot craete", "Did you mean `create`?"),
            ("status --all --jsno", "Did you mean `--json`?"),
            ("frobnicate", "`--help`"),
        ] {
            let exit = exit_of(line);
            assert!(exit.status.is_err() && exit.output.contains(expected), "{line}: {}", exit.output);
        }
    }
}
