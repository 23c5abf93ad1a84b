//! Log output: lines on stderr, each with a priority if systemd reads them.

use std::borrow::Cow;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use fogfun_core::admin::wording::with_data_in;
use log::{Level, LevelFilter, Log, Metadata, Record};

static DATA: OnceLock<PathBuf> = OnceLock::new();

/// Installs the logger; `FOGFUN_LOG` is `off`, `error`, `warn`, `info` (the default), `debug` or `trace`.
pub fn install() {
    let level = std::env::var("FOGFUN_LOG").ok().and_then(|text| text.parse().ok());
    let stream = std::env::var("JOURNAL_STREAM");
    let logger = Logger { journal: stream.is_ok_and(|stream| is_stderr(&stream)) };
    if log::set_boxed_logger(Box::new(logger)).is_ok() {
        log::set_max_level(level.unwrap_or(LevelFilter::Info));
    }
}

/// Lets each command that the log advises name this data directory, so that it can be pasted.
pub fn set_data(data: &Path) {
    DATA.get_or_init(|| data.to_owned());
}

/// Whether stderr has this `DEVICE:INODE`. Children of a service inherit `JOURNAL_STREAM` even if they write
/// elsewhere, as the terminals of some desktops do.
fn is_stderr(stream: &str) -> bool {
    let stderr = rustix::fs::fstat(std::io::stderr());
    stderr.is_ok_and(|stderr| stream == format!("{}:{}", stderr.st_dev, stderr.st_ino))
}

struct Logger {
    journal: bool,
}

impl Log for Logger {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &Record<'_>) {
        let text =
            DATA.get().map_or_else(|| record.args().to_string(), |data| with_data_in(record.args(), data));
        let text = printable(&text, &[]);
        let line = match (self.journal, record.level()) {
            (true, level) => format!("<{}>{text}\n", priority(level)),
            (false, Level::Info) => format!("{text}\n"),
            (false, level) => format!("{}: {text}\n", level.as_str().to_lowercase()),
        };
        // A failure to write to stderr cannot be reported anywhere.
        let _gone = std::io::stderr().lock().write_all(line.as_bytes());
    }

    fn flush(&self) {}
}

/// Escapes control characters (except `kept`) and invisible or bidirectional characters in JSON's notation.
/// So an id cannot control a terminal, imitate another id, or forge a line in systemd's journal.
pub fn printable<'a>(text: &'a str, kept: &[char]) -> Cow<'a, str> {
    let is_unprintable =
        |character: char| !kept.contains(&character) && (character.is_control() || is_deceptive(character));
    if !text.contains(is_unprintable) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        if is_unprintable(character) {
            for unit in character.encode_utf16(&mut [0; 2]) {
                shown.push_str(&format!("\\u{unit:04x}"));
            }
        } else {
            shown.push(character);
        }
    }
    Cow::Owned(shown)
}

/// Whether a character is invisible, reorders text or breaks a line. Excludes the two zero-width joiners,
/// which some scripts and emoji need.
fn is_deceptive(character: char) -> bool {
    matches!(character, '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
        || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{fff9}'..='\u{fffb}')
        || matches!(character, '\u{e0000}'..='\u{e007f}')
}

/// The syslog priority that `sd-daemon(3)` reads in front of a line.
fn priority(level: Level) -> u8 {
    match level {
        Level::Error => 3,
        Level::Warn => 4,
        Level::Info => 6,
        Level::Debug | Level::Trace => 7,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_id_passes_for_another() {
        let text = "attic\u{202e}nehctik\u{200b} a\u{feff} \u{e0041}\n\u{1b}[2J";
        let shown = "attic\\u202enehctik\\u200b a\\ufeff \\udb40\\udc41\n\\u001b[2J";
        assert_eq!(printable(text, &['\n']), shown);
        assert_eq!(printable("größer 👩\u{200d}🌾", &[]), "größer 👩\u{200d}🌾");
    }
}
