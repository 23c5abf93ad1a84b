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

/// Adds `--data` to each `fogfun doctor --accept` that the text advises, so that the operator can copy the
/// command.
pub fn with_data_in(text: &impl ToString, data: &Path) -> String {
    const ACCEPT: &str = "fogfun doctor --accept";
    text.to_string().replace(&format!("`{ACCEPT}`"), &format!("`{}`", with_data(ACCEPT, data)))
}

/// Returns `word`, quoted for a shell if necessary.
pub fn shell_quoted(word: &str) -> String {
    let is_plain = word.chars().all(|letter| letter.is_ascii_alphanumeric() || "_./:@%+-".contains(letter));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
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
    fn a_command_can_be_pasted_into_a_shell() {
        let with = |command, data| with_data(command, Path::new(data));
        assert_eq!(with("fogfun top", "/var/lib/fogfun"), "fogfun top --data /var/lib/fogfun");
        assert_eq!(with("fogfun top", "ada's data"), r"fogfun top --data 'ada'\''s data'");
        assert_eq!(
            [with("fogfun top", "data"), with("journalctl -k", "/a")],
            ["fogfun top", "journalctl -k"]
        );
    }
}
