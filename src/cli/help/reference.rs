//! Turns the help of each command into its section of docs/reference/commands.md. Only its test compiles
//! this module. With `BLESS=1`, that test rewrites the page.

use std::fmt::Write as _;

use super::{TASKS, help_of};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/commands.md");
const BEGIN: &str = "<!-- Generated from `--help`: see src/cli/help/reference.rs. -->\n";
const END: &str = "\n<!-- End of the generated part. -->";

/// The command reference explains these options once, so its tables leave them out.
const COMMON_OPTIONS: [&str; 2] = ["--data", "--help, help"];

/// The column at which the description of an argument starts in the output of `--help`.
const MEANING_COLUMN: usize = 20;

/// Where the reference says more about a command.
const DETAILS: [(&str, &str); 23] = [
    ("dev", "[What `dev` does](#what-dev-does)"),
    ("run", "[Signals](#signals), [Three boards](cluster.md) and [Metrics](metrics.md)"),
    ("replica", "[Replicas](compute.md#replicas)"),
    ("deploy", "[Deploying and installing](install.md#fogfun-deploy)"),
    ("install", "[Your application](install.md#your-application)"),
    ("status", "[Alarms](alarms.md) and [Health checks](#health-checks)"),
    ("sites", "[The health of sites](listener.md#the-health-of-sites)"),
    ("why", "[The journal](journal.md#why)"),
    ("replay", "[The journal](journal.md#replay)"),
    ("doctor", "[What `doctor` checks](#what-doctor-checks)"),
    ("state set", "[Changing a state](#changing-a-state)"),
    ("state rename", "[Renaming and deleting for all ids](#renaming-and-deleting-for-all-ids)"),
    ("call", "[Calling a method](objects.md#calling-a-method)"),
    ("dlq list", "[the kinds of reason](alarms.md#functions-and-dead-letters)"),
    ("snapshot create", "[Snapshots](snapshots.md)"),
    ("snapshot restore", "[After a restore](snapshots.md#after-a-restore)"),
    ("passwd", "[the listener](listener.md#users) and [the users on boards](install.md#users)"),
    ("cluster recover", "[Two of three are lost for good](cluster.md#two-of-three-are-lost-for-good)"),
    ("cluster add", "[Add or remove boards](cluster.md#add-or-remove-boards)"),
    ("cluster remove", "[Replace a board](cluster.md#replace-a-board-or-its-disk)"),
    ("flink files", "[The files](flink.md#the-files)"),
    ("flink move", "[The move](flink.md#the-move)"),
    ("serve", "[Flink](flink.md#serve)"),
];

#[test]
fn the_page_of_commands_has_the_help_of_each() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (head, rest) = page.split_once(BEGIN).unwrap();
    let (written, tail) = rest.split_once(END).unwrap();
    let mut sections = String::new();
    for (task, commands) in TASKS {
        writeln!(sections, "\n## {task}").unwrap();
        for command in commands {
            write_command(&mut sections, command);
        }
    }
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(PAGE, [head, BEGIN, &sections, END, tail].concat()).unwrap();
    } else {
        assert!(written == sections, "commands.md is outdated: run `BLESS=1 cargo test --lib cli::help`");
    }
}

/// Writes the section of a command, or those of its subcommands if it has any.
fn write_command(page: &mut String, command: &str) {
    let words: Vec<&str> = command.split(' ').collect();
    let help = help_of("fogfun", &words).unwrap();
    let blocks: Vec<&str> = help.split("\n\n").collect();
    let block = |title: &str| blocks.iter().find_map(|block| block.strip_prefix(title)).unwrap_or_default();
    let subcommands = entries_of(block("Commands:\n"));
    if !subcommands.is_empty() {
        for (subcommand, _) in subcommands {
            write_command(page, &format!("{command} {subcommand}"));
        }
        return;
    }

    let usage = block("Usage: ").replace(" [--]", "");
    let mut description = prose_of(&[blocks[1], block("Notes:\n")].join(" "));
    if let Some((_, links)) = DETAILS.iter().find(|(name, _)| *name == command) {
        write!(description, " See {links}.").unwrap();
    }
    writeln!(page, "\n### `fogfun {command}`\n\n`{usage}`\n\n{description}").unwrap();

    let mut arguments = entries_of(block("Positional Arguments:\n"));
    arguments.extend(entries_of(block("Options:\n")));
    arguments.retain(|(name, _)| !COMMON_OPTIONS.contains(&name.as_str()));
    if !arguments.is_empty() {
        page.push_str("\n| argument | meaning |\n|---|---|\n");
    }
    for (name, meaning) in arguments {
        writeln!(page, "| `{name}` | {} |", prose_of(&meaning)).unwrap();
    }
}

/// Returns the names and meanings of a list in a help. A meaning may continue on further lines.
fn entries_of(list: &str) -> Vec<(String, String)> {
    let mut entries: Vec<(String, String)> = Vec::new();
    for line in list.lines() {
        // After a long option name, the description starts on the next line.
        let is_only_name = line.get(MEANING_COLUMN - 1..MEANING_COLUMN) != Some(" ");
        let (name, meaning) = if is_only_name { (line, "") } else { line.split_at(MEANING_COLUMN) };
        if !name.trim().is_empty() {
            entries.push((name.trim().to_owned(), String::new()));
        }
        write!(entries.last_mut().unwrap().1, " {meaning}").unwrap();
    }
    entries
}

/// Joins the lines of a text, and sets its options as code, because a renderer may turn `--` into a dash.
fn prose_of(text: &str) -> String {
    let mut words = Vec::new();
    let mut is_in_code = false;
    for word in text.split_whitespace() {
        if word.starts_with("--") && !is_in_code {
            let option = word.trim_end_matches(|letter: char| !letter.is_alphanumeric());
            words.push(format!("`{option}`{}", &word[option.len()..]));
        } else {
            words.push(word.to_owned());
        }
        if word.matches('`').count() % 2 == 1 {
            is_in_code = !is_in_code;
        }
    }
    words.join(" ")
}
