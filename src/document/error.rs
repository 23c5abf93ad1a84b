//! Compiler-style errors and warnings for configuration files: the mistake, its position and a remedy.
//!
//! ```text
//! module.yaml:4:3: unknown key `topcis`
//!   4 |   topcis:
//!     |   ^^^^^^
//!   help: did you mean `topics`?
//! ```
//!
//! Errors are text, not an enum, because only the operator reads them and no code branches on them.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fogfun_core::limits::LOAD_ERRORS_MAX;

use super::environment::LeadingVariable;
use super::origin::{self, SourceLanguage};

/// All errors in a `module.yaml` or board file, in file order. `Display` prints each with its line and a
/// remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadErrors {
    #[doc(hidden)]
    pub errors: Vec<LoadError>,
    omitted: usize,
}

impl LoadErrors {
    /// Creates a single error without a position, for example for an unreadable file.
    pub fn of_file(file: &str, message: impl Into<String>, help: Option<String>) -> Self {
        let mut errors = ErrorCollector::new(Arc::new(SourceFile::new(file, "")));
        errors.add(Span::NOWHERE, message, help);
        errors.into_errors()
    }

    /// Returns the errors that `other` has too, if there are any.
    #[doc(hidden)]
    pub fn shared_with(mut self, other: &Self) -> Option<Self> {
        self.errors.retain(|error| other.errors.contains(error));
        (!self.errors.is_empty()).then_some(Self { omitted: 0, ..self })
    }
}

impl std::error::Error for LoadErrors {}

impl fmt::Display for LoadErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, error) in self.errors.iter().enumerate() {
            if index > 0 {
                f.write_str("\n\n")?;
            }
            write!(f, "{error}")?;
        }
        if self.omitted > 0 {
            write!(f, "\n\nand {} more", self.omitted)?;
        }
        Ok(())
    }
}

/// One error, or one warning that a setting is not applied as written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadError {
    severity: Severity,
    file: String,
    pub place: Span,
    source_line: String,
    pub message: String,
    help: Option<String>,
}

/// An error prevents the start; a warning does not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Severity {
    Error,
    Warning,
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Span { line, column, length } = self.place;
        let severity = match self.severity {
            Severity::Error => "",
            Severity::Warning => "warning: ",
        };
        if line == 0 {
            write!(f, "{}: {severity}{}", self.file, self.message)?;
        } else if column == 0 {
            write!(f, "{}:{line}: {severity}{}", self.file, self.message)?;
        } else {
            write!(f, "{}:{line}:{column}: {severity}{}", self.file, self.message)?;
            let width = line.to_string().len().max(3);
            write!(f, "\n{line:width$} | {}\n{:width$} | ", self.source_line, "")?;
            // Copy tabs, so that the caret lines up with the text above.
            for character in self.source_line.chars().take(column - 1) {
                f.write_str(if character == '\t' { "\t" } else { " " })?;
            }
            let rest = self.source_line.chars().count().saturating_sub(column - 1).max(1);
            f.write_str(&"^".repeat(length.clamp(1, rest)))?;
        }
        if let Some(help) = &self.help {
            write!(f, "\n  help: {}", help.replace('\n', "\n        "))?;
        }
        Ok(())
    }
}

/// A span within one line of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Span {
    /// The line, counted from 1. Zero means no position.
    pub line: usize,
    /// The column in characters, counted from 1. Zero means the whole line.
    pub column: usize,
    /// How many characters an error marks.
    pub length: usize,
}

impl Span {
    pub const NOWHERE: Self = Self { line: 0, column: 0, length: 0 };
}

#[derive(Debug, PartialEq, Eq, Default)]
pub struct SourceFile {
    file: String,
    text: String,
}

impl SourceFile {
    pub fn new(file: &str, text: &str) -> Self {
        Self { file: file.to_owned(), text: text.to_owned() }
    }

    /// Converts a byte range into a position.
    pub fn place(&self, range: std::ops::Range<usize>) -> Span {
        let before = self.text.get(..range.start).unwrap_or(&self.text);
        let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
        let covered = self.text.get(range).unwrap_or_default();
        Span {
            line: before.matches('\n').count() + 1,
            column: before.get(line_start..).unwrap_or_default().chars().count() + 1,
            length: covered.lines().next().unwrap_or_default().chars().count(),
        }
    }

    fn line(&self, line: usize) -> &str {
        line.checked_sub(1).and_then(|index| self.text.lines().nth(index)).unwrap_or_default()
    }
}

/// Gathers errors while a file is read.
#[derive(Debug)]
pub struct ErrorCollector {
    source: Arc<SourceFile>,
    errors: Vec<LoadError>,
    omitted: usize,
    /// The warnings found so far. They need no limit, because the number of values in the file bounds them.
    warnings: Vec<LoadError>,
    /// The environment variable `TZ`, which schedules use unless they specify a zone.
    pub time_zone: Option<String>,
    /// The value of [`PLAYGROUND_ADDRESS_VARIABLE`].
    pub playground_address: Option<String>,
    /// The values of the environment variables that the file uses. They may be secrets.
    pub variables: Vec<String>,
    /// The place of each value that begins with a variable, and that variable.
    pub leading_variables: Vec<(Span, LeadingVariable)>,
}

impl ErrorCollector {
    pub fn new(source: Arc<SourceFile>) -> Self {
        Self {
            source,
            errors: Vec::new(),
            omitted: 0,
            warnings: Vec::new(),
            time_zone: None,
            playground_address: None,
            variables: Vec::new(),
            leading_variables: Vec::new(),
        }
    }

    /// Resolves a path relative to the file's directory.
    pub fn beside(&self, path: &str) -> PathBuf {
        Path::new(&self.source.file).parent().unwrap_or(Path::new("")).join(path)
    }

    /// Formats the line number of `place`, for an error at another position that refers to it.
    pub fn line(&self, place: Span) -> String {
        match origin::find(&self.source.text, place.line) {
            Some((file, line)) => format!("line {line} of {file}"),
            None => format!("line {}", place.line),
        }
    }

    /// Whether the line of `place` was generated by a Python application, not written by the user.
    pub fn is_wiring(&self, place: Span) -> bool {
        origin::find(&self.source.text, place.line).is_some()
    }

    /// Returns the language of the file from which the line of `place` comes.
    pub fn language(&self, place: Span) -> SourceLanguage {
        match origin::find(&self.source.text, place.line) {
            None => SourceLanguage::Yaml,
            Some((file, _)) if Path::new(file).extension().is_some_and(|it| it == "rs") => {
                SourceLanguage::Rust
            }
            Some(_) => SourceLanguage::Python,
        }
    }

    pub fn add(&mut self, place: Span, message: impl Into<String>, help: impl Into<Option<String>>) {
        if self.errors.len() >= LOAD_ERRORS_MAX {
            self.omitted += 1;
            return;
        }
        let pasted = super::lookalikes::help_for_line(self.source.line(place.line));
        let help = match (help.into(), pasted) {
            (Some(help), Some(pasted)) => Some(format!("{pasted}\n{help}")),
            (help, pasted) => help.or(pasted),
        };
        let error = self.load_error(Severity::Error, place, message.into(), help);
        self.errors.push(error);
    }

    /// Counts errors that are not worth describing, because enough of their kind are described.
    pub fn omit(&mut self, count: usize) {
        self.omitted += count;
    }

    /// Adds an error, and returns `None` for the value that could not be read.
    pub fn reject<T>(
        &mut self,
        place: Span,
        message: impl Into<String>,
        help: impl Into<Option<String>>,
    ) -> Option<T> {
        self.add(place, message, help);
        None
    }

    /// Adds a warning, which does not prevent the start.
    pub fn warn(&mut self, place: Span, message: impl Into<String>, help: impl Into<Option<String>>) {
        let warning = self.load_error(Severity::Warning, place, message.into(), help.into());
        self.warnings.push(warning);
    }

    /// The warnings so far, in the order of the file.
    pub fn take_warnings(&mut self) -> Vec<LoadError> {
        in_order(std::mem::take(&mut self.warnings))
    }

    /// Adds an error only if there is none yet, because it may just be a consequence of an earlier one.
    pub fn add_if_first(&mut self, place: Span, message: &str, help: String) {
        if self.errors.is_empty() {
            self.add(place, message, help);
        }
    }

    /// Returns `value`, or the errors if there are any.
    pub fn finish<T>(self, value: T) -> Result<T, LoadErrors> {
        if self.errors.is_empty() { Ok(value) } else { Err(self.into_errors()) }
    }

    fn load_error(
        &self,
        severity: Severity,
        place: Span,
        message: String,
        help: Option<String>,
    ) -> LoadError {
        let source_line = without_secrets(self.source.line(place.line));
        let source_line = source_line.chars().take(SOURCE_LINE_CHARACTERS_MAX).collect();
        let message = without_url_password(&message);
        let help = help.as_deref().map(without_url_password);
        let message = shortened(&message);
        let help = help.map(|help| help.split('\n').map(shortened).collect::<Vec<_>>().join("\n"));
        let is_added = origin::separator_line(&self.source.text).is_some_and(|line| place.line > line);
        let (file, place) = match origin::find(&self.source.text, place.line) {
            Some((file, line)) => (self.beside(file).display().to_string(), Span { line, ..Span::NOWHERE }),
            None if is_added => (self.source.file.clone(), Span::NOWHERE),
            None => (self.source.file.clone(), place),
        };
        LoadError { severity, file, place, source_line, message, help }
    }

    fn into_errors(self) -> LoadErrors {
        assert!(!self.errors.is_empty(), "errors are reported where there are some");
        LoadErrors { errors: in_order(self.errors), omitted: self.omitted }
    }
}

/// Suggests one of the `known` names for `word`, or gives `remedy` if no name is known.
pub fn help_or(word: &str, known: &[&str], remedy: &str) -> String {
    if known.is_empty() { remedy.to_owned() } else { super::suggest::help(word, known.iter().copied()) }
}

/// Leaves out the middle of a long text, which quotes a key or value.
fn shortened(text: &str) -> String {
    if text.len() <= 3 * KEPT_BYTES {
        return text.to_owned();
    }
    let head = text.floor_char_boundary(KEPT_BYTES);
    let tail = text.floor_char_boundary(text.len() - KEPT_BYTES);
    format!("{} … ({} more bytes) … {}", &text[..head], tail - head, &text[tail..])
}

/// Sorts by position and removes duplicates.
fn in_order(mut found: Vec<LoadError>) -> Vec<LoadError> {
    found.sort_by_key(|error| (error.place.line, error.place.column));
    found.dedup();
    found
}

/// Masks the value in a source line if its key is named like a secret.
fn without_secrets(line: &str) -> String {
    let line = without_url_password(line);
    let is_part = |character: char| character.is_alphanumeric() || character == '_';
    let names_secret = |key: &str| {
        let key = key.trim_end_matches(['"', '\'', ' ']);
        let key = key.rsplit(|character| !is_part(character)).next().unwrap_or_default().to_lowercase();
        let is_like =
            ["passwor", "secret", "token", "authorization", "apikey"].iter().any(|word| key.contains(word));
        // An HTTP header's secret is under the key `value`.
        key == "value" || is_like && !key.ends_with("file")
    };
    // Kafka's `sasl.jaas.config` has `password=…`.
    match line.match_indices([':', '=']).find(|(colon, _)| names_secret(&line[..*colon])) {
        Some((colon, _)) => starred(&line, colon + 1..line.len()),
        None => line,
    }
}

/// Masks the password in URLs such as `mqtt://user:password@host`, and a query, which may have a key.
pub fn without_url_password(text: &str) -> String {
    let ends_word = |character: char| character.is_whitespace() || "\"'`".contains(character);
    let of_word = |word: &str| {
        let word = starred(word, password_in(word).unwrap_or_default());
        starred(&word, query_in(word.trim_end_matches(ends_word)).unwrap_or_default())
    };
    text.split_inclusive(ends_word).map(of_word).collect()
}

fn password_in(word: &str) -> Option<std::ops::Range<usize>> {
    let authority = word.find("://").map_or(0, |scheme| scheme + "://".len());
    let password = authority + word[authority..].find(':')? + 1;
    Some(password..word.rfind('@')?)
}

/// Finds the query from its first value on.
fn query_in(word: &str) -> Option<std::ops::Range<usize>> {
    let query = word.find('?')?;
    Some(query + word[query..].find('=')? + 1..word.len())
}

/// Replaces each character in `range` by a star, which keeps column numbers valid.
fn starred(text: &str, range: std::ops::Range<usize>) -> String {
    let star = |(at, character): (usize, char)| {
        if range.contains(&at) && !character.is_whitespace() { '*' } else { character }
    };
    text.char_indices().map(star).collect()
}

/// The environment variable with the default address of the ports of StateFun's playground.
pub const PLAYGROUND_ADDRESS_VARIABLE: &str = "FOGFUN_PLAYGROUND_ADDRESS";
/// Source lines in a report are truncated to this length.
const SOURCE_LINE_CHARACTERS_MAX: usize = 200;
/// The bytes that a long message keeps at each of its ends.
const KEPT_BYTES: usize = 200;
