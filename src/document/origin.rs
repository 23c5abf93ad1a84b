//! Maps a line of the YAML that an application generated (its wiring) back to the line of Python or Rust.
//!
//! A comment such as `  # app.py:12` gives the source of its own line, and of the next lines without one.

/// The line that separates the user's documents in a module's text from those that the application generated.
pub const SEPARATOR: &str = "--- # The application has printed the rest.";

/// The language in which the user wrote a setting. Advice uses its spelling.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SourceLanguage {
    Yaml,
    Python,
    Rust,
}

/// The number of the [`SEPARATOR`]'s line, counted from 1.
pub fn separator_line(text: &str) -> Option<usize> {
    text.lines().position(|line| line == SEPARATOR).map(|index| index + 1)
}

/// Returns the source file and line from which line `number` of the YAML `text` was generated.
pub fn find(text: &str, number: usize) -> Option<(&str, usize)> {
    let wiring = text.lines().take(number).skip(separator_line(text)?);
    wiring.filter_map(split).last().map(|(_, file, line)| (file, line))
}

/// Removes the source comments (`# app.py:12`) from a module's text, because most edits of the code change
/// them.
pub fn without_origins(text: &str) -> String {
    let lines: Vec<&str> = text.lines().map(|line| split(line).map_or(line, |(yaml, ..)| yaml)).collect();
    lines.join("\n")
}

fn split(line: &str) -> Option<(&str, &str, usize)> {
    let (yaml, comment) = line.rsplit_once("  # ")?;
    let (file, number) = comment.rsplit_once(':')?;
    Some((yaml, file, number.parse().ok()?))
}
