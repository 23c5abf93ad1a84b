//! Turns requests into a frame: a pickle of protocol 4 that holds only plain values, and names no class.
//!
//! ```text
//! frame     ({number: call, …}, (number of an abandoned call, …)), and the numbers of any extra calls
//! call      (Unix seconds, address, {name: value or None, …}, (message, …), encoded extension)
//! message   (the caller's address or None, value, encoded headers)
//! address   (namespace, name, id)
//! value     (typename, has_value, bytes), and the encoded `TypedValue` if that has unknown fields
//! ```
//! Most calls have the same names, types and extension. A frame has each of them once, and then refers to the
//! pickle's memo, so that Python decodes and hashes it once.
//!
//! Source: the opcodes are those of Python's `pickletools`.

use crate::value::protobuf::{FieldValue, Reader};

/// Builds one frame: a Python pickle that carries a batch of calls to a program.
pub struct FrameWriter<'a> {
    out: Vec<u8>,
    /// The opcode and the content of each object in the pickle's memo.
    memo: Vec<(u8, &'a [u8])>,
    extra: Vec<u64>,
}

impl Default for FrameWriter<'_> {
    fn default() -> Self {
        let mut out = Vec::with_capacity(FRAME_BYTES_FIRST);
        out.extend_from_slice(&[PROTO, 4, FRAME]);
        out.resize(HEAD_BYTES, 0);
        out.push(MARK);
        Self { out, memo: Vec::new(), extra: Vec::new() }
    }
}

impl<'a> FrameWriter<'a> {
    /// Adds a call. `request` is a `ToFunction` as [`request`](crate::remote::request) encodes it.
    pub fn call(&mut self, number: u64, unix_seconds: f64, request: &'a [u8]) {
        let batch = FieldReader::new(request).bytes(100);
        let mut batch = FieldReader::new(batch);
        self.number(number);
        self.out.extend_from_slice(&[MARK, BINFLOAT]);
        self.out.extend_from_slice(&unix_seconds.to_be_bytes());
        self.address(batch.bytes(1));
        self.out.push(MARK);
        while let Some(state) = batch.take(2) {
            self.state(state);
        }
        self.out.extend_from_slice(&[DICT, MARK]);
        while let Some(invocation) = batch.take(3) {
            self.message(invocation);
        }
        self.out.push(TUPLE);
        self.memoized(BINBYTES, batch.bytes(1_000));
        self.out.push(TUPLE);
    }

    /// Marks a call as [extra](crate::remote::call::CallAttempt::is_extra). Only a program that has asked for
    /// such calls can read the frame then.
    pub fn mark_extra(&mut self, number: u64) {
        self.extra.push(number);
    }

    /// Whether this frame has reached its size limit, so that further calls belong in the next frame.
    pub fn is_full(&self) -> bool {
        self.out.len() >= FRAME_BYTES_FULL
    }

    /// Completes the frame, and appends the numbers of the earlier calls for which the node no longer waits.
    pub fn finish(mut self, abandoned: &[u64]) -> Vec<u8> {
        self.out.push(DICT);
        self.numbers(abandoned);
        if self.extra.is_empty() {
            self.out.extend_from_slice(&[TUPLE2, STOP]);
        } else {
            let extra = std::mem::take(&mut self.extra);
            self.numbers(&extra);
            self.out.extend_from_slice(&[TUPLE3, STOP]);
        }

        let length = ((self.out.len() - HEAD_BYTES) as u64).to_le_bytes();
        self.out[HEAD_BYTES - length.len()..HEAD_BYTES].copy_from_slice(&length);
        self.out
    }

    fn numbers(&mut self, numbers: &[u64]) {
        self.out.push(MARK);
        for &number in numbers {
            self.number(number);
        }
        self.out.push(TUPLE);
    }

    fn state(&mut self, encoded: &'a [u8]) {
        let mut state = FieldReader::new(encoded);
        self.memoized(BINUNICODE, state.bytes(1));
        match state.take(2) {
            Some(value) => self.value(value),
            None => self.out.push(NONE),
        }
    }

    fn message(&mut self, encoded: &'a [u8]) {
        let mut invocation = FieldReader::new(encoded);
        match invocation.take(1) {
            Some(caller) => self.address(caller),
            None => self.out.push(NONE),
        }
        self.value(invocation.bytes(2));
        self.sized(BINBYTES, invocation.bytes(1_000));
        self.out.push(TUPLE3);
    }

    fn address(&mut self, encoded: &'a [u8]) {
        let mut address = FieldReader::new(encoded);
        self.memoized(BINUNICODE, address.bytes(1));
        self.memoized(BINUNICODE, address.bytes(2));
        self.sized(BINUNICODE, address.bytes(3));
        self.out.push(TUPLE3);
    }

    fn value(&mut self, encoded: &'a [u8]) {
        let mut value = FieldReader::new(encoded);
        self.out.push(MARK);
        self.memoized(BINUNICODE, value.bytes(1));
        self.out.push(if value.take(2).is_some() { NEWTRUE } else { NEWFALSE });
        self.sized(BINBYTES, value.bytes(3));
        if value.next.is_some() {
            self.sized(BINBYTES, encoded);
        }
        self.out.push(TUPLE);
    }

    /// Writes a string or bytes that other calls in the frame are likely to repeat. A repeat is written as a
    /// reference to the pickle's memo.
    fn memoized(&mut self, opcode: u8, content: &'a [u8]) {
        let known = self.memo.iter().position(|known| *known == (opcode, content));
        // An index into the pickle's memo has one byte, so an object that does not fit into the memo is
        // written in full.
        let Ok(index) = u8::try_from(known.unwrap_or(self.memo.len())) else {
            return self.sized(opcode, content);
        };
        if known.is_some() {
            self.out.extend_from_slice(&[BINGET, index]);
        } else {
            self.sized(opcode, content);
            self.out.extend_from_slice(&[BINPUT, index]);
            self.memo.push((opcode, content));
        }
    }

    fn number(&mut self, number: u64) {
        self.out.extend_from_slice(&[LONG1, 8]);
        self.out.extend_from_slice(&number.to_le_bytes());
    }

    fn sized(&mut self, opcode: u8, content: &[u8]) {
        let Ok(length) = u32::try_from(content.len()) else { unreachable!("a request is bounded") };
        self.out.push(opcode);
        self.out.extend_from_slice(&length.to_le_bytes());
        self.out.extend_from_slice(content);
    }
}

/// Reads the fields of a canonical protobuf message, which has them in ascending order and omits default
/// values.
struct FieldReader<'a> {
    /// The number and the bytes of the next field. A boolean has no bytes.
    next: Option<(u32, &'a [u8])>,
    rest: Reader<'a>,
}

impl<'a> FieldReader<'a> {
    fn new(message: &'a [u8]) -> Self {
        let mut fields = Self { next: None, rest: Reader::new(message) };
        fields.advance();
        fields
    }

    /// Consumes the next field if it has this number.
    fn take(&mut self, number: u32) -> Option<&'a [u8]> {
        let (_, bytes) = self.next.take_if(|(next, _)| *next == number)?;
        self.advance();
        Some(bytes)
    }

    fn bytes(&mut self, number: u32) -> &'a [u8] {
        self.take(number).unwrap_or_default()
    }

    fn advance(&mut self) {
        self.next = self.rest.next().and_then(Result::ok).map(|field| match field.value {
            FieldValue::Bytes(bytes) => (field.number, bytes),
            _ => (field.number, &[][..]),
        });
    }
}

/// No further call is added to a frame of this size. Chosen: each side holds a copy, and the frame fits into
/// the socket's buffer.
const FRAME_BYTES_FULL: usize = 64 * 1024;
/// The initial capacity of a frame. Chosen: enough for as many small calls as one function may have in
/// flight.
const FRAME_BYTES_FIRST: usize = 8 * 1024;
/// The size of a pickle's header: two opcodes, the protocol number, and the length of the rest.
const HEAD_BYTES: usize = 11;

const PROTO: u8 = 0x80;
const FRAME: u8 = 0x95;
const STOP: u8 = b'.';
const MARK: u8 = b'(';
const DICT: u8 = b'd';
const TUPLE: u8 = b't';
const TUPLE2: u8 = 0x86;
const TUPLE3: u8 = 0x87;
const NONE: u8 = b'N';
const NEWTRUE: u8 = 0x88;
const NEWFALSE: u8 = 0x89;
const LONG1: u8 = 0x8a;
const BINFLOAT: u8 = b'G';
const BINUNICODE: u8 = b'X';
const BINBYTES: u8 = b'B';
const BINPUT: u8 = b'q';
const BINGET: u8 = b'h';
