//! Reads `deploy.env` and `deploy.conf` as Docker Compose and the dotenv libraries read such a file, but
//! expands no `$`.
//!
//! ```text
//! export A=1        # A comment begins a line, or follows a blank or a closing quote.
//! B=a#b
//! C='as it stands'
//! D="with \", \\ and \n"
//! ```
//! A value in quotes may have several lines. If a name is set twice, the last value wins. A line ends with
//! LF, CR LF or CR.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use fogfun_core::value::text::{SAVE_AS_UTF_8, is_garbled};
use fogfun_disk::files::read_small_text;

pub(crate) const VARIABLES_FILE: &str = "deploy.env";
const LINE_ENDS: [char; 2] = ['\n', '\r'];

pub(crate) type Variables = BTreeMap<String, String>;

/// A syntax error in `deploy.env` or `deploy.conf`. The messages never quote the line, which may be secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SyntaxError {
    #[error("expected NAME=value")]
    NoAssignment,
    #[error("the value has no closing quote")]
    Unclosed,
    #[error("only a comment may follow the closing quote; put the whole value in the other kind of quotes")]
    AfterQuote,
    #[error("this line is not UTF-8: {SAVE_AS_UTF_8}")]
    Encoding,
    #[error("systemd would read this line differently: {remedy}")]
    NotForSystemd { remedy: &'static str },
    #[error("systemd would take the next line for a part of this comment: remove the backslash at its end")]
    ContinuedComment,
}

/// Reads the variables from the file at `path`. A missing file counts as empty.
pub(crate) fn read(path: &Path) -> Result<Variables, String> {
    let file = path.display();
    let text = match read_small_text(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        text => text.map_err(|error| format!("{file}: {error}"))?,
    };
    parse(&text).map_err(|(line, mistake)| format!("{file}:{line}: {mistake}"))
}

/// Parses `NAME=value` lines. An error has the number of the line on which the faulty assignment begins.
pub(crate) fn parse(text: &str) -> Result<Variables, (usize, SyntaxError)> {
    parse_for(Reader::Deploy, text)
}

/// Like [`parse`], but refuses what systemd would read differently in an `EnvironmentFile`.
pub(crate) fn parse_for_systemd(text: &str) -> Result<Variables, (usize, SyntaxError)> {
    parse_for(Reader::Systemd, text)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reader {
    Deploy,
    Systemd,
}

impl Reader {
    fn skip_blanks(self, text: &str) -> &str {
        match self {
            Self::Deploy => text.trim_start(),
            Self::Systemd => text.trim_ascii_start(),
        }
    }

    fn is_comment(self, line: &str) -> bool {
        line.starts_with('#') || self == Self::Systemd && line.starts_with(';')
    }
}

fn parse_for(reader: Reader, text: &str) -> Result<Variables, (usize, SyntaxError)> {
    // A CR in quotes belongs to the value, unless the file has no other line ends.
    let line_end = if text.contains('\n') { "\r\n" } else { "\r" };
    let text = text.replace(line_end, "\n");

    let mut variables = Variables::new();
    let mut rest = reader.skip_blanks(&text);
    while !rest.is_empty() {
        let number = text[..text.len() - rest.len()].matches(LINE_ENDS).count() + 1;
        if reader.is_comment(rest) {
            let (comment, after) = first_line(rest);
            if reader == Reader::Systemd && comment.ends_with('\\') {
                return Err((number, SyntaxError::ContinuedComment));
            }
            rest = after;
        } else {
            let (name, value, after) = assignment(rest).map_err(|mistake| (number, mistake))?;
            if is_garbled(&value) {
                return Err((number, SyntaxError::Encoding));
            }
            let source = &rest[..rest.len() - after.len()];
            if reader == Reader::Systemd && as_systemd_reads(source).as_ref() != Some(&value) {
                return Err((number, SyntaxError::NotForSystemd { remedy: remedy_for_systemd(source) }));
            }
            variables.insert(name.to_owned(), value);
            rest = after;
        }
        rest = reader.skip_blanks(rest);
    }
    Ok(variables)
}

/// Returns the value of one assignment as systemd reads it, or `None` if systemd ignores the line. It knows
/// no comment after a value, no `export`, and other escapes.
fn as_systemd_reads(assignment: &str) -> Option<String> {
    let (_, right) = assignment.split_once('=').filter(|(name, _)| is_name(name.trim_ascii_end()))?;
    let right = right.trim_ascii();
    let within = |quote| right.strip_prefix(quote)?.strip_suffix(quote);
    if let Some(value) = within('\'') {
        return Some(value.to_owned());
    }

    let quoted = within('"');
    let mut value = String::new();
    let mut letters = quoted.unwrap_or(right).chars();
    while let Some(letter) = letters.next() {
        if letter != '\\' {
            value.push(letter);
            continue;
        }
        match letters.next() {
            None | Some('\n') => {}
            Some(next) if quoted.is_none() || "\"\\`$".contains(next) => value.push(next),
            Some(next) => value.extend(['\\', next]),
        }
    }
    Some(value)
}

fn remedy_for_systemd(assignment: &str) -> &'static str {
    if assignment.split_whitespace().next() == Some("export") {
        "leave out `export`"
    } else if assignment.contains(|letter: char| letter.is_whitespace() && !letter.is_ascii()) {
        "remove its invisible space, which may have come from a web page"
    } else if assignment.contains('\\') {
        "put the value in single quotes, and begin a new line in place of a `\\n` that means a line break"
    } else {
        "give its comment a line of its own"
    }
}

/// Returns the value in a form that [`parse`] reads back unchanged.
pub(crate) fn written(value: &str) -> String {
    if value.contains(['#', '"', '\'', '\n', '\r']) || value != value.trim() {
        format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""))
    } else {
        value.to_owned()
    }
}

/// Parses the `NAME=value` at the start of `text`, and returns the name, the value and the remaining lines.
fn assignment(text: &str) -> Result<(&str, String, &str), SyntaxError> {
    let (left, right) =
        text.split_once('=').filter(|(left, _)| !left.contains(LINE_ENDS)).unwrap_or_default();
    let name = match left.split_whitespace().collect::<Vec<_>>()[..] {
        [name] | ["export", name] if is_name(name) => name,
        _ if is_garbled(left) => return Err(SyntaxError::Encoding),
        _ => return Err(SyntaxError::NoAssignment),
    };
    let start = right.trim_start_matches([' ', '\t']);
    let (value, after) = if let Some(inside) = start.strip_prefix('\'') {
        let (value, after) = inside.split_once('\'').ok_or(SyntaxError::Unclosed)?;
        (value.to_owned(), after)
    } else if let Some(inside) = start.strip_prefix('"') {
        unescape(inside)?
    } else {
        let (line, rest) = first_line(right);
        let end = [" #", "\t#"].iter().filter_map(|comment| line.find(comment)).min().unwrap_or(line.len());
        return Ok((name, line[..end].trim().to_owned(), rest));
    };
    let (tail, rest) = first_line(after);
    let tail = tail.trim_start();
    if tail.is_empty() || tail.starts_with('#') {
        Ok((name, value, rest))
    } else {
        Err(SyntaxError::AfterQuote)
    }
}

/// Returns the value before the closing double quote, and the text after that.
fn unescape(text: &str) -> Result<(String, &str), SyntaxError> {
    let mut value = String::new();
    let mut letters = text.chars();
    loop {
        match letters.next().ok_or(SyntaxError::Unclosed)? {
            '"' => return Ok((value, letters.as_str())),
            '\\' => match letters.next().ok_or(SyntaxError::Unclosed)? {
                'n' => value.push('\n'),
                letter @ ('"' | '\\' | '$') => value.push(letter),
                letter => value.extend(['\\', letter]),
            },
            letter => value.push(letter),
        }
    }
}

fn first_line(text: &str) -> (&str, &str) {
    text.split_once(LINE_ENDS).unwrap_or((text, ""))
}

pub(crate) fn is_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

/// Whether a board's variable can be used on this computer too. Variables such as `PATH` cannot, because they
/// contain paths on the board.
pub(crate) fn is_portable(name: &str) -> bool {
    !["PATH", "HOME", "TMPDIR"].contains(&name) && !["PYTHON", "LD_"].iter().any(|it| name.starts_with(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_what_other_tools_read() {
        for (line, value) in [
            ("A=a#b", "a#b"),
            ("A=#b", "#b"),
            ("A= # none", ""),
            ("# K\u{fffd}che\nA=a # K\u{fffd}che", "a"),
            ("A=two words \t# since May", "two words"),
            ("export  A = $HOME\r\n", "$HOME"),
            (r##"A="Garden #7"# "new""##, "Garden #7"),
            (r#"A='"\n' # it's so"#, r#""\n"#),
            (r#"A="\"\\n\n\d""#, "\"\\n\n\\d"),
            ("A='one\r\nB=two'", "one\nB=two"),
            ("# one\rA=first\rA='two\rlines'\r", "two\nlines"),
            ("A=first\r# one\rA=appended\n", "appended"),
            ("A='a\rb'\n", "a\rb"),
            ("A=first\n\n  # A=none\nA=last=x", "last=x"),
        ] {
            assert_eq!(parse(line), Ok(Variables::from([("A".to_owned(), value.to_owned())])), "{line}");
        }
    }

    #[test]
    fn only_what_systemd_reads_differently_is_refused_for_it() {
        for line in
            ["A=a#b", "A = it's ", r"A='C:\new # one'", r#"A="\"\\\$\d""#, "A='one\ntwo'", "A=", "A=1\r"]
        {
            let text = format!("# a comment\n{line}\n");
            assert_eq!(parse_for_systemd(&text), parse(&text), "{line}");
        }
        assert_eq!(parse_for_systemd("; a comment\nA=1"), parse("A=1"));

        for (lines, remedy) in [
            (&["A=a # b", "A='a' # 'b'"][..], "a line of its own"),
            (&["export A=1"], "leave out `export`"),
            (&[r"A=C:\new", "A=a\\", r#"A="a\nb""#, r#"A="\`""#], "in single quotes"),
            (&["A=secret\u{a0}", "\u{a0}A=1"], "invisible space"),
        ] {
            for line in lines {
                let (number, error) = parse_for_systemd(&format!("# a comment\n{line}\nB=1")).unwrap_err();
                assert!(number == 2 && error.to_string().contains(remedy), "{line}: {error}");
            }
        }
        assert_eq!(parse_for_systemd("# in C:\\\nA=1"), Err((1, SyntaxError::ContinuedComment)));
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        for (line, mistake) in [
            ("TOKEN\nB=1", SyntaxError::NoAssignment),
            ("export\rB=1", SyntaxError::NoAssignment),
            ("set B=1", SyntaxError::NoAssignment),
            ("B=\"open\nC=1", SyntaxError::Unclosed),
            ("B='it's'", SyntaxError::AfterQuote),
            ("B=gr\u{fffd}n", SyntaxError::Encoding),
            ("B\0=\0x\0", SyntaxError::Encoding),
        ] {
            assert_eq!(parse(&format!("A='1\n2'\n{line}")), Err((3, mistake)));
        }
    }
}
