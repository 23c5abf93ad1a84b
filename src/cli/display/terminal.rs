//! The terminal: size, colours, questions, wrapping and redrawing in place.

use std::fmt::Write as _;
use std::io::{self, BufRead as _, IsTerminal as _};

use fogfun_process::logger::printable;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ColourMode {
    On,
    Off,
}

pub(crate) const BOLD: &str = "1";
pub(crate) const FAINT: &str = "2";
pub(crate) const RED: &str = "1;31";
pub(crate) const YELLOW: &str = "33";

impl ColourMode {
    /// Colour is off without a terminal, and if `NO_COLOR` is set.
    pub(crate) fn choose() -> Self {
        let is_refused = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        if can_draw() && !is_refused { Self::On } else { Self::Off }
    }
}

/// Whether standard output is a terminal that understands escape sequences.
pub(crate) fn can_draw() -> bool {
    let is_dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
    !is_dumb && io::stdout().is_terminal()
}

/// Asks a question whose answer is yes or no. Returns `None` without a terminal.
pub(crate) fn confirm(question: &str) -> Option<bool> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return None;
    }
    // Taking the lock first keeps another thread from asking before this question is answered.
    let mut input = io::stdin().lock();
    eprint!("{question} [y/N] ");
    let mut answer = String::new();
    Some(input.read_line(&mut answer).is_ok() && matches!(answer.trim(), "y" | "Y" | "yes"))
}

/// Returns the terminal's columns and rows, or [`NO_TERMINAL`].
pub(crate) fn size() -> (usize, usize) {
    match rustix::termios::tcgetwinsize(io::stdout()) {
        Ok(size) if size.ws_col > 0 && size.ws_row > 0 => (size.ws_col.into(), size.ws_row.into()),
        _ => NO_TERMINAL,
    }
}

/// The size assumed for a pipe or file. Longer lines are hard to read.
const NO_TERMINAL: (usize, usize) = (100, 50);

pub(crate) fn paint(text: &str, style: &str, colour: ColourMode) -> String {
    match colour {
        ColourMode::On => format!("\x1b[{style}m{text}\x1b[0m"),
        ColourMode::Off => text.to_owned(),
    }
}

/// Wraps text into lines of at most `width` characters; a longer word gets its own line. Control characters
/// are escaped.
pub(crate) fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    let mut used = 0;
    for word in words(&printable(text, &[])) {
        let length = word.chars().count();
        if used > 0 && used + 1 + length > width {
            lines.push(String::new());
            used = 0;
        }
        let Some(line) = lines.last_mut() else { unreachable!("`lines` is never empty") };
        if used > 0 {
            line.push(' ');
            used += 1;
        }
        line.push_str(word);
        used += length;
    }
    lines
}

/// Splits text at its blanks. A command in backticks counts as one word, so that it can be copied.
fn words(text: &str) -> Vec<&str> {
    let mut words = Vec::new();
    let mut start = 0;
    let mut is_in_command = false;
    for (at, mark) in text.match_indices([' ', '`']) {
        if mark == "`" {
            is_in_command = !is_in_command && text[at..].starts_with("`fogfun ");
        } else if !is_in_command {
            words.push(&text[start..at]);
            start = at + 1;
        }
    }
    words.push(&text[start..]);
    words
}

/// Truncates text to one line of at most `width` characters. Control characters are escaped.
pub(crate) fn fit(text: &str, width: usize) -> String {
    let text = printable(text, &[]);
    match text.char_indices().nth(width) {
        Some(_) => text.chars().take(width.saturating_sub(1)).chain(['…']).collect(),
        None => text.into_owned(),
    }
}

/// Returns the output that replaces the last `drawn` lines with `lines`.
pub(crate) fn redraw(lines: &[String], drawn: usize) -> String {
    let mut text = String::new();
    if drawn > 0 {
        let _ = write!(text, "\x1b[{drawn}A\r");
    }
    for line in lines {
        let _ = writeln!(text, "{line}\x1b[K");
    }
    // Erases the rest of a previous, longer table.
    text.push_str("\x1b[J");
    text
}

/// Writes and flushes. A closed pipe (`fogfun demo | head`) is ignored, because the exit code still matters.
#[cfg(not(test))]
pub(crate) fn put(text: &str) {
    use std::io::Write as _;
    let mut stdout = io::stdout().lock();
    let _ = stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush());
}

/// Writes with `print!`, because the test runner captures no other output.
#[cfg(test)]
pub(crate) fn put(text: &str) {
    print!("{text}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_break_between_words_and_lose_none() {
        let text = "The broker attic:1883 is away\nfor long";
        for width in 1..50 {
            let lines = wrap(text, width);
            assert_eq!(lines.join(" "), "The broker attic:1883 is away\\u000afor long");
            assert!(
                lines.iter().all(|line| line.chars().count() <= width || !line.contains(' ')),
                "{lines:?}"
            );
        }
        assert_eq!(wrap("größer als", 10), ["größer als"]);
        assert_eq!(wrap("", 10), [""]);
        assert_eq!([fit("größer", 6), fit("größer", 5)], ["größer", "größ…"]);
    }
}
