//! The body of a response, decompressed as it arrives and bounded in size.

use std::io::{self, ErrorKind, Write};

use bytes::Bytes;
use flate2::write::MultiGzDecoder;
use flate2::{Decompress, FlushDecompress, Status};
use fogfun_core::remote::call::{AttemptFailure, AttemptFailureKind};
use hyper::HeaderMap;
use hyper::header::CONTENT_ENCODING;

/// The most bytes reserved before a body arrives, whatever length the server announces.
const BODY_BYTES_FIRST: usize = 64 * 1024;
/// Bytes decompressed at a time.
const PIECE_BYTES: usize = 16 * 1024;
/// A body of fewer bytes is copied, so that it does not hold on to a connection's read buffer.
const COPIED_BYTES_MAX: usize = 16 * 1024;

/// A response body that is being received.
pub struct PartialBody {
    sink: BodyDecoder,
    /// The body, if it arrived uncompressed in one piece. A large one is not copied.
    whole: Option<Bytes>,
    received: usize,
    bytes_max: usize,
}

impl PartialBody {
    /// Starts a body of at least `announced` bytes.
    pub fn new(headers: &HeaderMap, announced: u64, bytes_max: usize) -> Result<Self, AttemptFailure> {
        let announced = usize::try_from(announced).unwrap_or(usize::MAX);
        let sink = BodyDecoder::new(headers, bytes_max, announced.min(BODY_BYTES_FIRST))?;
        if announced > bytes_max {
            return Err(AttemptFailure::announced_too_large(announced, bytes_max));
        }
        Ok(Self { sink, whole: None, received: 0, bytes_max })
    }

    /// Adds the next piece of the body. `is_last` is true for the final piece.
    pub fn take(&mut self, data: Bytes, is_last: bool) -> Result<(), AttemptFailure> {
        let is_whole = is_last && self.received == 0 && matches!(self.sink, BodyDecoder::Identity(_));
        self.received += data.len();
        if self.received > self.bytes_max {
            return Err(AttemptFailure::too_large(self.bytes_max));
        }
        if is_whole {
            let is_small = data.len() < COPIED_BYTES_MAX;
            self.whole = Some(if is_small { Bytes::copy_from_slice(&data) } else { data });
            return Ok(());
        }
        self.sink.take(&data).map_err(|error| wrong(&error, self.bytes_max))
    }

    /// Returns the complete body.
    pub fn end(self) -> Result<Bytes, AttemptFailure> {
        match self.whole {
            Some(whole) => Ok(whole),
            None if self.received == 0 => Ok(Bytes::new()),
            None => self.sink.finish().map_err(|error| wrong(&error, self.bytes_max)),
        }
    }
}

fn wrong(error: &io::Error, bytes_max: usize) -> AttemptFailure {
    if error.kind() == ErrorKind::FileTooLarge {
        AttemptFailure::too_large(bytes_max)
    } else {
        malformed(format!("the body is not compressed as the response says: {error}"))
    }
}

fn malformed(text: String) -> AttemptFailure {
    AttemptFailure::new(AttemptFailureKind::BadResponse, text)
}

enum BodyDecoder {
    Identity(BoundedBuffer),
    Gzip(Box<MultiGzDecoder<BoundedBuffer>>),
    Deflate(Box<DeflateDecoder>),
}

impl BodyDecoder {
    fn new(headers: &HeaderMap, bytes_max: usize, room: usize) -> Result<Self, AttemptFailure> {
        let mut values = headers.get_all(CONTENT_ENCODING).iter();
        let first = values.next();
        let second = values.next();
        let name = first.map_or("", |value| value.to_str().unwrap_or("?")).trim();
        let mut into = BoundedBuffer { bytes: Vec::new(), bytes_max };
        match name.to_ascii_lowercase().as_str() {
            "" | "identity" if second.is_none() => {
                into.bytes.reserve(room);
                Ok(Self::Identity(into))
            }
            "gzip" | "x-gzip" if second.is_none() => Ok(Self::Gzip(Box::new(MultiGzDecoder::new(into)))),
            "deflate" if second.is_none() => {
                Ok(Self::Deflate(Box::new(DeflateDecoder { state: None, is_ended: false, into })))
            }
            _ => Err(malformed(format!("compressed as `{name}`, which was not asked for"))),
        }
    }

    fn take(&mut self, data: &[u8]) -> io::Result<()> {
        match self {
            Self::Identity(bounded) => bounded.write_all(data),
            Self::Gzip(decoder) => decoder.write_all(data),
            Self::Deflate(inflate) => inflate.take(data),
        }
    }

    fn finish(self) -> io::Result<Bytes> {
        let bounded = match self {
            Self::Identity(bounded) => bounded,
            // Verifies gzip's length and checksum.
            Self::Gzip(decoder) => decoder.finish()?,
            Self::Deflate(inflate) if inflate.is_ended => inflate.into,
            Self::Deflate(_) => return Err(ErrorKind::UnexpectedEof.into()),
        };
        Ok(bounded.bytes.into())
    }
}

/// Decodes `deflate`: a zlib stream as RFC 9110 specifies, or the raw deflate stream that some servers send.
struct DeflateDecoder {
    state: Option<Decompress>,
    is_ended: bool,
    into: BoundedBuffer,
}

impl DeflateDecoder {
    fn take(&mut self, mut data: &[u8]) -> io::Result<()> {
        let Some(first) = data.first() else { return Ok(()) };
        // Detects a zlib header by its compression method, 8. A raw deflate stream does not begin like that,
        // because it would be a stored block with non-zero padding.
        let state = self.state.get_or_insert_with(|| Decompress::new(first & 0x0f == 8));
        let mut piece = vec![0; PIECE_BYTES];
        loop {
            let taken = state.total_in();
            let given = state.total_out();
            let status = state.decompress(data, &mut piece, FlushDecompress::None)?;
            let taken = usize::try_from(state.total_in() - taken).unwrap_or(usize::MAX);
            let given = usize::try_from(state.total_out() - given).unwrap_or(usize::MAX);
            data = data.get(taken..).unwrap_or_default();
            self.into.write_all(piece.get(..given).unwrap_or_default())?;
            self.is_ended |= status == Status::StreamEnd;
            if self.is_ended && !data.is_empty() {
                return Err(io::Error::new(ErrorKind::InvalidData, "extra bytes follow the stream"));
            }
            if self.is_ended || (given < piece.len() && data.is_empty()) {
                return Ok(());
            }
            if taken == 0 && given == 0 {
                return Err(io::Error::new(ErrorKind::InvalidData, "it cannot be decompressed"));
            }
        }
    }
}

/// A buffer that refuses writes beyond its bound.
#[derive(Debug)]
struct BoundedBuffer {
    bytes: Vec<u8>,
    bytes_max: usize,
}

impl Write for BoundedBuffer {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if data.len() > self.bytes_max - self.bytes.len() {
            return Err(ErrorKind::FileTooLarge.into());
        }
        self.bytes.extend_from_slice(data);
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
