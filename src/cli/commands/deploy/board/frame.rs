//! Separates the output of a script on a board from what the board's login prints around it. It is pure.
//!
//! ```text
//! Welcome to the attic\n   MARK\n   the script's output   MARK 0\n   Goodbye\n
//! ```
//! The mark is random, and the number is the script's exit code. If the closing mark is missing, the output
//! was cut off.

use std::io::{self, Read};

/// A reader that yields only the script's output. It returns each byte as soon as the byte cannot be part of
/// the closing mark.
pub(crate) struct ScriptOutputReader<'m, R> {
    source: R,
    mark: &'m str,
    /// Bytes that were read from the source, and not passed on.
    pending: Vec<u8>,
    progress: ReadProgress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadProgress {
    NotBegun,
    Begun,
    Ended { code: i32 },
}

const READ_BYTES: usize = 64 * 1024;
/// The longest text after the closing mark: a space, an exit code of three digits and a newline.
const END_BYTES_MAX: usize = 5;

impl<'m, R: Read> ScriptOutputReader<'m, R> {
    pub(crate) fn new(source: R, mark: &'m str) -> Self {
        Self { source, mark, pending: Vec::new(), progress: ReadProgress::NotBegun }
    }

    /// Reads the source to its end, and returns whether the script began and finished.
    pub(crate) fn finish(mut self) -> io::Result<ReadProgress> {
        io::copy(&mut self, &mut io::sink())?;
        io::copy(&mut self.source, &mut io::sink())?;
        Ok(self.progress)
    }

    /// Consumes a mark at the front of the pending bytes, and returns the number of pending bytes that are
    /// output.
    fn advance(&mut self) -> usize {
        if self.progress == ReadProgress::NotBegun {
            let begin = format!("{}\n", self.mark);
            self.pending.drain(..before(begin.as_bytes(), &self.pending));
            if !self.pending.starts_with(begin.as_bytes()) {
                return 0;
            }
            self.pending.drain(..begin.len());
            self.progress = ReadProgress::Begun;
        }
        if let Some(code) = self.pending.strip_prefix(self.mark.as_bytes()).and_then(exit_code) {
            self.progress = ReadProgress::Ended { code };
        }
        before(self.mark.as_bytes(), &self.pending)
    }
}

impl<R: Read> Read for ScriptOutputReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.advance().min(buffer.len());
            if count > 0 || matches!(self.progress, ReadProgress::Ended { .. }) {
                buffer[..count].copy_from_slice(&self.pending[..count]);
                self.pending.drain(..count);
                return Ok(count);
            }
            if self.pending.len() > self.mark.len() + END_BYTES_MAX {
                return Err(io::Error::other("the end of the board's answer is corrupt"));
            }
            let mut more = vec![0; buffer.len().min(READ_BYTES)];
            match self.source.read(&mut more)? {
                0 => return Ok(0),
                count => self.pending.extend_from_slice(&more[..count]),
            }
        }
    }
}

/// Returns the number of bytes before `mark`, or before a prefix of `mark` at the end of `bytes`.
fn before(mark: &[u8], bytes: &[u8]) -> usize {
    let may_be_mark = |at: &usize| bytes[*at..].iter().zip(mark).all(|(one, other)| one == other);
    (0..bytes.len()).find(may_be_mark).unwrap_or(bytes.len())
}

fn exit_code(after_mark: &[u8]) -> Option<i32> {
    let end = after_mark.iter().position(|byte| *byte == b'\n')?;
    str::from_utf8(&after_mark[..end]).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads a stream that arrives in two parts.
    fn read(stream: &str, split: usize) -> (String, ReadProgress) {
        let (first, second) = stream.as_bytes().split_at(split);
        let mut frame = ScriptOutputReader::new(first.chain(second), "MARK");
        let mut output = String::new();
        frame.read_to_string(&mut output).unwrap();
        (output, frame.finish().unwrap())
    }

    #[test]
    fn only_the_output_between_the_marks_counts_wherever_the_stream_is_split() {
        let stream = "Hello MARK!MARK\nMAR\nMAMARK 130\nGoodbye\n";
        for split in 0..=stream.len() {
            assert_eq!(
                read(stream, split),
                ("MAR\nMA".to_owned(), ReadProgress::Ended { code: 130 }),
                "{split}"
            );
        }
    }

    #[test]
    fn a_stream_that_is_cut_off_has_no_exit_code() {
        assert_eq!(read("Hello\nMAR", 0), (String::new(), ReadProgress::NotBegun));
        assert_eq!(read("MARK\ndataMARK 1", 0), ("data".to_owned(), ReadProgress::Begun));
    }
}
