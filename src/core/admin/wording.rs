//! Wording that the commands and the page share.

use std::path::Path;

/// Appends `--data` to a `fogfun` command, so that the operator can copy it into a shell.
pub fn with_data(command: &str, data: &Path) -> String {
    if command.starts_with("fogfun ") && data != Path::new("data") {
        format!("{command} --data {}", shell_quoted(&data.to_string_lossy()))
    } else {
        command.to_owned()
    }
}

/// Adds `--data` to each command that the text advises, so that the operator can copy it.
pub fn with_data_in(text: &impl ToString, data: &Path) -> String {
    complete_commands(&text.to_string(), |command| with_data(command, data))
}

/// Applies `complete` to each command in backticks that works on this node's data, and does not name it yet.
///
/// An advice marks a command for another machine by the words that follow it: see `ELSEWHERE`.
pub fn complete_commands(text: &str, complete: impl Fn(&str) -> String) -> String {
    let mut completed = String::new();
    let mut rest = text;
    while let Some(start) = rest.find("`fogfun ")
        && let Some((command, after)) = rest[start + 1..].split_once('`')
    {
        completed.push_str(&rest[..=start]);
        let is_elsewhere = ELSEWHERE.iter().any(|words| after.starts_with(words));
        if lacks_data(command) && !is_elsewhere {
            completed.push_str(&complete(command));
        } else {
            completed.push_str(command);
        }
        completed.push('`');
        rest = after;
    }
    completed + rest
}

fn lacks_data(command: &str) -> bool {
    let arguments = command.strip_prefix("fogfun ").unwrap_or(command);
    let names_node = arguments.split(' ').any(|word| word == "--data" || word == "--on");
    !names_node && COMMANDS_WITH_DATA.iter().any(|name| arguments.starts_with(name))
}

/// The words with which an advice says that its command is for another machine.
const ELSEWHERE: [&str; 3] = [" there", " at the site", " on "];

/// The commands that read or change a data directory. `passwd` is left out, because its advice may concern
/// the listener's users, who are in a file of their own.
const COMMANDS_WITH_DATA: [&str; 18] = [
    "call",
    "cluster add",
    "cluster hand-over",
    "cluster recover",
    "cluster remove",
    "cluster status",
    "dlq",
    "doctor",
    "flink",
    "messages",
    "sites",
    "snapshot create",
    "snapshot restore",
    "state",
    "status",
    "timers",
    "top",
    "why",
];

/// Returns `word`, quoted for a shell if necessary.
pub fn shell_quoted(word: &str) -> String {
    // The only error is a NUL, which no shell can pass to a program.
    shlex::try_quote(&word.replace('\0', "")).unwrap_or_default().into_owned()
}

/// Removes the number that the standard library appends to an error of the operating system.
pub fn without_error_number(error: &str) -> &str {
    error.split_once(" (os error").map_or(error, |(cause, _)| cause)
}

/// Formats a number with thousands separators, such as `12,345`.
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a number with its noun in singular or plural: `1 message`, `12 messages`.
pub fn count(number: u64, of: &str) -> String {
    format!("{} {of}{}", grouped(number), if number == 1 { "" } else { "s" })
}

/// Returns the verb that agrees with a number: `1 is`, `12 are`.
pub fn is_or_are(number: u64) -> &'static str {
    if number == 1 { "is" } else { "are" }
}

/// Formats a duration in one unit, rounded down: `59 seconds`, `3 minutes`, `2 hours`, `9 days`.
pub fn duration(ms: u64) -> String {
    let seconds = ms / 1000;
    match seconds {
        0..60 => count(seconds, "second"),
        60..3_600 => count(seconds / 60, "minute"),
        3_600..172_800 => count(seconds / 3_600, "hour"),
        _ => count(seconds / 86_400, "day"),
    }
}

/// The message that this program was built without a feature, and how to add it.
pub fn lacks_feature(feature: &str) -> String {
    format!(
        "this program was built without the feature `{feature}`; add it to the `features` of `fogfun` in Cargo.toml"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_is_singular() {
        for (number, expected) in [(0, "0 boards are"), (1, "1 board is"), (1_001, "1,001 boards are")] {
            assert_eq!(format!("{} {}", count(number, "board"), is_or_are(number)), expected);
        }
    }

    #[test]
    fn only_the_commands_for_this_nodes_data_get_its_directory() {
        let with = |text: &str| with_data_in(&text, Path::new("/d"));
        assert_eq!(
            with("A stray ` and `fogfun why`, or `fogfun dlq list --reason id`."),
            "A stray ` and `fogfun why --data /d`, or `fogfun dlq list --reason id --data /d`."
        );
        for text in [
            "`fogfun check`, `fogfun cluster key FILE` and `journalctl -k`",
            "`fogfun state list --data DIRECTORY` or `fogfun status --on attic`",
            "`fogfun status` at the site, `fogfun dlq list` there, or `fogfun status` on that board",
            "cut off: `fogfun status",
        ] {
            assert_eq!(with(text), text);
        }
    }

    #[test]
    fn a_command_can_be_pasted_into_a_shell() {
        let with = |command, data| with_data(command, Path::new(data));
        assert_eq!(with("fogfun top", "/var/lib/fogfun"), "fogfun top --data /var/lib/fogfun");
        assert_eq!(with("fogfun top", "ada's data"), r#"fogfun top --data "ada's data""#);
        assert_eq!(
            [with("fogfun top", "data"), with("journalctl -k", "/a")],
            ["fogfun top", "journalctl -k"]
        );
    }
}
