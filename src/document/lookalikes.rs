//! Finds the characters that come with text from a blog or a word processor, and that look like others.
//!
//! YAML treats them as ordinary letters. They cause only a warning, because they may be intended.

/// Returns a warning and its help if an unquoted YAML value begins with a typographic quote, or has an
/// invisible character.
pub(crate) fn explain_plain_value(text: &str) -> Option<(String, String)> {
    let Some(quote) = text.chars().next().filter(|first| QUOTES.contains(first)) else {
        return explain_value(text);
    };
    Some((format!("the typographic quote {quote} is part of this value"), QUOTES_HELP.to_owned()))
}

/// Returns the warning and its help for a value with a character that cannot be seen.
pub(crate) fn explain_value(text: &str) -> Option<(String, String)> {
    // Between words, a no-break space is ordinary typography.
    let is_padded = text.starts_with(NO_BREAK_SPACE) || text.ends_with(NO_BREAK_SPACE);
    let found = text.chars().find(|letter| INVISIBLE.contains(letter));
    let code = u32::from(found.or(is_padded.then_some(NO_BREAK_SPACE))?);
    let message = format!("the invisible character U+{code:04X} is part of this value");
    Some((message, "type the value again".to_owned()))
}

/// Returns help for an error in this line, if the line has typographic quotes or an invisible character.
pub(crate) fn help_for_line(line: &str) -> Option<String> {
    let code = line.split(" #").next().unwrap_or(line);
    if code.contains(QUOTES) {
        return Some(format!("this line has typographic quotes: {QUOTES_HELP}"));
    }
    let found = code.chars().find(|letter| *letter == NO_BREAK_SPACE || INVISIBLE.contains(letter))?;
    Some(format!("this line has the invisible character U+{:04X}: type it again", u32::from(found)))
}

/// The marks that open a quotation in some language. `’` is left out, because it is also the apostrophe.
const QUOTES: [char; 7] = ['“', '”', '„', '‘', '‚', '«', '»'];
const QUOTES_HELP: &str = "write the straight quotes `\"` or `'` instead";
const NO_BREAK_SPACE: char = '\u{a0}';
/// The soft hyphen, the zero-width space, the marks of direction, the word joiner and the byte order mark.
const INVISIBLE: [char; 6] = ['\u{ad}', '\u{200b}', '\u{200e}', '\u{200f}', '\u{2060}', '\u{feff}'];
