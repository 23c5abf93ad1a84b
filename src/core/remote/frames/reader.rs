//! Splits the bytes from a program into the outcomes of its calls. Numbers are little-endian.
//!
//! | bytes | content |
//! |---|---|
//! | 1 | `R` if the body is a `FromFunction`, or `E` if it is the text of an exception |
//! | | `Q` is an `R` from a program that takes extra calls, and `D` declines such a call |
//! | 4 | the length of the body |
//! | 8 | the number of the call |
//! | | the body |
//!
//! The reader holds one body at most. It skips one that exceeds its call's size limit, or that no call waits
//! for.

use crate::remote::call::{AttemptFailureKind, CallOutcome};
use crate::remote::outcome::CONTENT_TYPE;

#[derive(Default)]
pub struct ReplyReader {
    /// The bytes of the current reply's header that have arrived so far.
    head: Vec<u8>,
    /// The bytes of the current body that have not arrived.
    missing: usize,
    /// The reply that is being read. `None` while an oversized or unwanted reply is discarded.
    reply: Option<ReplyFrame>,
}

/// The number of a call, and its outcome in the same form as for a call over HTTP.
pub type Answer = (u64, CallOutcome);

struct ReplyFrame {
    number: u64,
    status: u16,
    content_type: &'static str,
    takes_extra_calls: bool,
    body: Vec<u8>,
}

/// The bytes are not a valid reply, so the connection cannot be used any more.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the program sent the invalid byte {0} where a reply must begin")]
pub struct UnknownFrameKind(u8);

impl ReplyReader {
    /// Consumes `input` until one call's reply is complete, and returns it. `bytes_max` returns the size
    /// limit for a call's reply, or `None` if that call no longer waits.
    pub fn read(
        &mut self,
        input: &mut &[u8],
        bytes_max: &dyn Fn(u64) -> Option<usize>,
    ) -> Result<Option<Answer>, UnknownFrameKind> {
        loop {
            let part = take(input, self.missing);
            self.missing -= part.len();
            if let Some(reply) = &mut self.reply {
                reply.body.extend_from_slice(part);
            }
            if self.missing > 0 {
                return Ok(None);
            }
            if let Some(ReplyFrame { number, status, content_type, takes_extra_calls, body }) =
                self.reply.take()
            {
                let content_type = Some(content_type.to_owned());
                let body = body.into();
                let outcome =
                    CallOutcome::Answered { status, content_type, body, unix_us: None, takes_extra_calls };
                return Ok(Some((number, outcome)));
            }
            self.head.extend_from_slice(take(input, HEAD_BYTES - self.head.len()));
            let Ok(head) = self.head[..].try_into() else { return Ok(None) };
            self.head.clear();
            if let Some(refusal) = self.begin(head, bytes_max)? {
                return Ok(Some(refusal));
            }
        }
    }

    /// Parses a reply's header, and prepares to read its body. Returns the call's failure if it is declined,
    /// or if the body is too long.
    fn begin(
        &mut self,
        head: [u8; HEAD_BYTES],
        bytes_max: &dyn Fn(u64) -> Option<usize>,
    ) -> Result<Option<Answer>, UnknownFrameKind> {
        let [kind, a, b, c, d, number @ ..] = head;
        let (status, content_type) = match kind {
            b'R' | b'Q' | b'D' => (200, CONTENT_TYPE),
            b'E' => (500, "text/plain"),
            _ => return Err(UnknownFrameKind(kind)),
        };
        let number = u64::from_le_bytes(number);
        self.missing = u32::from_le_bytes([a, b, c, d]) as usize;
        let Some(bound) = bytes_max(number) else { return Ok(None) };
        if kind == b'D' {
            return Ok(Some((number, CallOutcome::DECLINED)));
        }
        if self.missing > bound {
            let text = format!("it is {} bytes long; the limit is {bound}", self.missing);
            return Ok(Some((number, CallOutcome::Failed { failure: AttemptFailureKind::TooLarge, text })));
        }

        let body = Vec::with_capacity(self.missing);
        self.reply = Some(ReplyFrame { number, status, content_type, takes_extra_calls: kind == b'Q', body });
        Ok(None)
    }
}

fn take<'a>(input: &mut &'a [u8], most: usize) -> &'a [u8] {
    let (taken, rest) = input.split_at(most.min(input.len()));
    *input = rest;
    taken
}

const HEAD_BYTES: usize = 13;
