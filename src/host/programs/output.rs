//! A program's output: lines are logged at a limited rate, and the last ones are kept for `status`.
//!
//! If a starting process writes the same lines as the previous start, which failed, they are not logged
//! again.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use fogfun_core::admin::wording;
use smol::Timer;
use smol::io::AsyncReadExt;

use super::shim::ProgramExit;

/// Longer lines are truncated.
const LINE_BYTES_MAX: usize = 1_000;
/// The number of lines kept: enough for a short Python traceback.
const LINES_KEPT: usize = 30;
/// The most lines of a failed start that are kept, so that the next start's identical lines need not be
/// logged. Enough for a long traceback.
const START_LINES_MAX: usize = 100;
/// The burst size of the log's rate limit, which protects SD cards from wear.
const LOGGED_AT_ONCE: f64 = 200.0;
const LOGGED_PER_SECOND: f64 = 10.0;
/// The bytes of one read, which is what a pipe holds.
const READ_BYTES: usize = 64 * 1024;
/// The pause after each read, in which the thread handles records. A program that writes more than
/// [`READ_BYTES`] in this time (6 MB/s) has to wait.
const READ_PAUSE: Duration = Duration::from_millis(10);
/// How long a process may keep answering calls after some output, for that output to still count as the cause
/// of its exit.
const DYING_TIME_MAX: Duration = Duration::from_secs(2);
/// How Python ends after an uncaught exception.
const STATUS_OF_EXCEPTION: i32 = 1;

/// The last lines of a program.
pub(super) struct OutputTail {
    name: String,
    kept: VecDeque<String>,
    /// The number of kept lines that the current process wrote, and that may explain its exit.
    own: usize,
    written_at: Instant,
    /// The incomplete last line.
    begun: Vec<u8>,
    /// The output of the previous process, if it exited before it began to serve.
    failed_start: Vec<String>,
    /// The output of the current process so far. `None` once it serves.
    start: Option<Vec<String>>,
    /// The number of lines of `start` that are not logged, because they repeat `failed_start`.
    repeated: usize,
    room: f64,
    refilled_at: Instant,
    left_out: u64,
}

impl OutputTail {
    pub(super) fn new(name: String) -> Self {
        Self {
            name,
            kept: VecDeque::new(),
            own: 0,
            written_at: Instant::now(),
            begun: Vec::new(),
            failed_start: Vec::new(),
            start: None,
            repeated: 0,
            room: LOGGED_AT_ONCE,
            refilled_at: Instant::now(),
            left_out: 0,
        }
    }

    /// Splits the program's output into lines, logs them, and keeps the last ones. Lines that would be
    /// neither logged nor kept are only counted, so that a flood costs little.
    pub(super) fn take(&mut self, bytes: &[u8]) {
        self.written_at = Instant::now();
        self.refill();
        let mut pieces = bytes.split_inclusive(|byte| *byte == b'\n');
        let last: Vec<&[u8]> = pieces.by_ref().rev().take(LINES_KEPT + 1).collect();
        while self.room >= 1.0
            && let Some(piece) = pieces.next()
        {
            self.take_piece(piece);
        }
        if let skipped @ 1.. = pieces.count() {
            self.begun.clear();
            self.left_out += skipped as u64;
        }
        last.into_iter().rev().for_each(|piece| self.take_piece(piece));
    }

    /// Marks the start of a new process.
    pub(super) fn begin(&mut self) {
        self.failed_start = self.start.replace(Vec::new()).unwrap_or_default();
        self.repeated = 0;
        self.own = 0;
    }

    /// Called when the process begins to serve. Logs the lines that were held back as repeats of a failed
    /// start.
    pub(super) fn end_start(&mut self) {
        self.log_repeated();
        self.forget_start();
    }

    /// Forgets the last failed start, so that all output of the next start is logged.
    pub(super) fn forget_start(&mut self) {
        self.start = None;
        self.repeated = 0;
    }

    /// Called when the process answers. If it last wrote output a while ago, that output no longer counts as
    /// the cause of a later exit.
    pub(super) fn on_answer(&mut self, now: Instant) {
        if now > self.written_at + DYING_TIME_MAX {
            self.own = 0;
        }
    }

    /// Flushes an incomplete line after the program has exited.
    pub(super) fn end(&mut self) {
        if !self.begun.is_empty() {
            self.end_line();
        }
    }

    /// Called when a process that has served exits with `status`. Unless an exception has ended it, its last
    /// traceback is that of a failed call, and does not explain the exit.
    pub(super) fn on_exit_after_serving(&mut self, status: &ProgramExit) {
        if status.code != Some(STATUS_OF_EXCEPTION) && self.ends_with_traceback() {
            self.own = 0;
        }
    }

    fn ends_with_traceback(&self) -> bool {
        let head = self.lines_before_last().find(|line| !line.starts_with(' '));
        head.is_some_and(|line| line.starts_with("Traceback"))
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = &str> {
        self.kept.iter().map(String::as_str)
    }

    /// Returns why the current process exited, according to its output. That is the last line, as in a Python
    /// traceback, plus the location in the user's code. Node.js prints its version last, after the error and
    /// the stack.
    pub(super) fn cause(&self) -> Option<String> {
        let last = self.own_lines().find(|line| !line.is_empty())?;
        let is_error =
            |line: &&str| line.split([':', ' ']).next().is_some_and(|word| word.ends_with("Error"));
        let error = if last.starts_with("Node.js v") { self.own_lines().find(is_error) } else { None };
        let Some(error) = error else {
            let place = self.place_in_python();
            return Some(place.map_or_else(|| last.to_owned(), |place| format!("{last}, in {place}")));
        };
        let stack = self.own_lines().take_while(|line| *line != error);
        let is_own = |line: &&str| {
            line.starts_with("at ") && !["node:", "node_modules"].iter().any(|other| line.contains(other))
        };
        let place = stack.filter(is_own).last();
        Some(place.map_or_else(|| error.to_owned(), |place| format!("{error}, {place}")))
    }

    /// Returns the user's innermost file and line, if the output ends with a traceback of Python.
    fn place_in_python(&self) -> Option<String> {
        let frames = self.lines_before_last().take_while(|line| line.starts_with(' '));
        frames.filter_map(|line| line.trim().strip_prefix("File \"")?.split_once("\", ")).find_map(
            |(path, rest)| {
                let is_own = !path.starts_with('<') && !path.contains("/lib/python");
                let file = path.rsplit('/').next()?;
                let line = rest.split(',').next()?;
                is_own.then(|| format!("{file}, {line}"))
            },
        )
    }

    /// Returns the current process's lines before its last non-empty one, newest first and with their
    /// indentation. In a Python traceback, these are the frames and then the heading.
    fn lines_before_last(&self) -> impl Iterator<Item = &String> {
        self.kept.iter().rev().take(self.own).skip_while(|line| line.is_empty()).skip(1)
    }

    /// Returns the lines that may explain the end of the current process, newest first.
    pub(super) fn own_lines(&self) -> impl Iterator<Item = &str> {
        self.kept.iter().rev().take(self.own).map(|line| line.trim())
    }

    /// Appends `piece` to the current line, and completes the line if `piece` ends with a newline. It
    /// contains no other newline.
    fn take_piece(&mut self, piece: &[u8]) {
        let room = LINE_BYTES_MAX.saturating_sub(self.begun.len());
        let text = piece.strip_suffix(b"\n").unwrap_or(piece);
        self.begun.extend_from_slice(text.get(..room).unwrap_or(text));
        if text.len() < piece.len() {
            self.end_line();
        }
    }

    fn end_line(&mut self) {
        let line = String::from_utf8_lossy(&std::mem::take(&mut self.begun)).trim_end().to_owned();
        let is_repeating = self.start.as_ref().is_some_and(|start| start.len() == self.repeated);
        if is_repeating && self.failed_start.get(self.repeated) == Some(&line) {
            self.repeated += 1;
        } else {
            self.log_repeated();
            self.log(&line);
        }
        if let Some(start) = self.start.as_mut().filter(|start| start.len() < START_LINES_MAX) {
            start.push(line.clone());
        }
        if self.kept.len() >= LINES_KEPT {
            self.kept.pop_front();
        }
        self.kept.push_back(line);
        self.own = (self.own + 1).min(LINES_KEPT);
    }

    /// Logs the lines that were held back as repeats of the previous, failed start, because this start turns
    /// out to differ from it.
    fn log_repeated(&mut self) {
        for line in std::mem::take(&mut self.failed_start).iter().take(std::mem::take(&mut self.repeated)) {
            self.log(line);
        }
    }

    fn log(&mut self, line: &str) {
        if self.admit_line() {
            log::info!("{}: {line}", self.name);
        }
    }

    fn refill(&mut self) {
        let now = Instant::now();
        self.room += now.duration_since(self.refilled_at).as_secs_f64() * LOGGED_PER_SECOND;
        self.room = self.room.min(LOGGED_AT_ONCE);
        self.refilled_at = now;
    }

    fn admit_line(&mut self) -> bool {
        if self.room < 1.0 {
            self.left_out += 1;
            return false;
        }
        self.room -= 1.0;
        if self.left_out > 0 {
            let lines = wording::count(self.left_out, "line");
            log::warn!("{}: skipped {lines} of output to limit the log rate", self.name);
            self.left_out = 0;
        }
        true
    }
}

/// Passes all bytes to `take` until the end of the stream.
pub(super) async fn read(mut from: impl smol::io::AsyncRead + Unpin, take: impl Fn(&[u8])) {
    let mut buffer = vec![0; READ_BYTES];
    while let Ok(count @ 1..) = from.read(&mut buffer).await {
        take(buffer.get(..count).unwrap_or_default());
        Timer::after(READ_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_bounded_and_the_last_are_kept() {
        let mut output = OutputTail::new("test".to_owned());
        output.take(b"first\nsec");
        output.take(b"ond\n\xff\n");
        output.take(&[b'x'; 3 * LINE_BYTES_MAX]);
        output.take(b"\nValueError: cause\n\n");
        assert_eq!(output.cause().as_deref(), Some("ValueError: cause"));
        let lines: Vec<&str> = output.lines().collect();
        assert_eq!(lines[..3], ["first", "second", "\u{fffd}"]);
        assert_eq!(lines[3].len(), LINE_BYTES_MAX);
        output.begin();
        assert_eq!(output.cause().as_deref(), None);
        for _ in 0..1_000 {
            output.take(b"more\n");
        }
        output.take(b"unfinished");
        output.end();
        assert_eq!((output.lines().count(), output.cause().as_deref()), (LINES_KEPT, Some("unfinished")));
        assert!(output.left_out > 700);
    }

    #[test]
    fn a_crash_of_node_js_names_its_error_and_the_users_line() {
        let mut output = OutputTail::new("test".to_owned());
        output.take(
            b"/app/f.js:1\nconst rooms = roomz;\n              ^\n\nReferenceError: roomz is not defined\n",
        );
        output.take(
            b"    at load (/app/node_modules/x/a.js:3:1)\n    at Object.<anonymous> (/app/f.js:1:15)\n",
        );
        output
            .take(b"    at Module._compile (node:internal/modules/cjs/loader:1521:14)\n\nNode.js v20.20.2\n");
        let cause = "ReferenceError: roomz is not defined, at Object.<anonymous> (/app/f.js:1:15)";
        assert_eq!(output.cause().as_deref(), Some(cause));
    }

    #[test]
    fn a_crash_of_python_names_the_users_line() {
        let mut output = OutputTail::new("test".to_owned());
        output.take(
            b"Traceback (most recent call last):\n  File \"/app/f.py\", line 2, in <module>\n    import a\n",
        );
        output.take(b"  File \"/usr/lib/python3/a.py\", line 9, in <module>\n    import b\nImportError: b\n");
        assert_eq!(output.cause().as_deref(), Some("ImportError: b, in f.py, line 2"));
        output.take(b"last words\n");
        assert_eq!(output.cause().as_deref(), Some("last words"));
    }

    #[test]
    fn an_error_that_the_process_has_outlived_is_not_the_cause_of_its_end() {
        let mut output = OutputTail::new("test".to_owned());
        output.take(b"ValueError: one message fails\n");
        output.on_answer(output.written_at + DYING_TIME_MAX);
        assert_eq!(output.cause().as_deref(), Some("ValueError: one message fails"));
        output.on_answer(output.written_at + 2 * DYING_TIME_MAX);
        assert_eq!((output.cause(), output.lines().count()), (None, 1));
    }

    #[test]
    fn the_traceback_of_a_failed_call_is_not_the_cause_of_a_later_crash() {
        let cause = |text: &str, status: &str| {
            let mut output = OutputTail::new("test".to_owned());
            output.take(text.as_bytes());
            output.on_exit_after_serving(&ProgramExit::parse(status.to_owned()));
            output.cause()
        };
        let traceback = "Traceback (most recent call last):\n  File \"/a/f.py\", line 2, in f\nKeyError: 7\n";
        assert_eq!(cause(traceback, "signal: 9 (SIGKILL)"), None);
        assert_eq!(cause(traceback, "exit status: 3"), None);
        let uncaught = std::process::Command::new("false").status().unwrap().to_string();
        assert_eq!(cause(traceback, &uncaught).as_deref(), Some("KeyError: 7, in f.py, line 2"));
        let last_words = format!("{traceback}last words\n");
        assert_eq!(cause(&last_words, "exit status: 3").as_deref(), Some("last words"));
    }

    #[test]
    fn a_start_that_fails_as_before_is_not_logged_again() {
        let mut output = OutputTail::new("test".to_owned());
        let mut held_back = |text: &str, serves: bool| {
            output.begin();
            output.take(text.as_bytes());
            if serves {
                output.end_start();
            }
            output.repeated
        };
        let starts = [
            ("a\nb\n", false),
            ("a\nb\n", false),
            ("a\nb\n", false),
            ("a\nc\n", false),
            ("a\n", true),
            ("a\n", false),
        ];
        assert_eq!(starts.map(|(text, serves)| held_back(text, serves)), [0, 2, 2, 0, 0, 0]);
    }

    #[test]
    fn the_last_lines_of_a_flood_are_kept_whole() {
        let mut output = OutputTail::new("test".to_owned());
        output.take(b"begun");
        let flood: String = (0..10_000).map(|line| format!("{line}\n")).collect();
        output.take(format!("{flood}la").as_bytes());
        output.take(b"st\n");
        let expected = (9_971..10_000).map(|line| line.to_string()).chain(["last".to_owned()]);
        assert_eq!(output.lines().collect::<Vec<_>>(), expected.collect::<Vec<_>>());
    }
}
