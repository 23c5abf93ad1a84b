//! Decompresses the records of a batch, up to a size limit: a few kilobytes may expand to gigabytes.

use std::io::Read;

use bytes::Buf;
use ruzstd::decoding::StreamingDecoder;
use ruzstd::decoding::errors::FrameDecoderError;

use super::BatchError::{self, Malformed, TooLarge};

/// Decompresses `input` to at most `bytes_max` bytes. `codec` is Kafka's number: 1 gzip, 2 snappy, 3 lz4, 4
/// zstd.
pub(super) fn inflate(codec: u16, input: &[u8], bytes_max: usize) -> Result<Vec<u8>, BatchError> {
    let mut out = BoundedOutput { bytes: Vec::new(), bytes_max };
    match codec {
        1 => out.copy(&mut flate2::bufread::MultiGzDecoder::new(input))?,
        2 => snappy(input, &mut out)?,
        3 => lz4(input, &mut out)?,
        4 => zstd(input, &mut out)?,
        _ => return Err(Malformed),
    }
    out.bytes.shrink_to_fit();
    Ok(out.bytes)
}

struct BoundedOutput {
    bytes: Vec<u8>,
    bytes_max: usize,
}

impl BoundedOutput {
    fn copy(&mut self, from: &mut dyn Read) -> Result<(), BatchError> {
        let room = (self.bytes_max - self.bytes.len()) as u64;
        from.take(room + 1).read_to_end(&mut self.bytes).map_err(|_| Malformed)?;
        if self.bytes.len() > self.bytes_max { Err(TooLarge(self.bytes_max)) } else { Ok(()) }
    }

    /// Grows the output by `count` zero bytes, and returns them for the decompressor to fill. Fails beyond
    /// `bytes_max`.
    fn extend(&mut self, count: usize) -> Result<&mut [u8], BatchError> {
        let start = self.bytes.len();
        if count > self.bytes_max - start {
            return Err(TooLarge(self.bytes_max));
        }
        self.bytes.resize(start + count, 0);
        Ok(&mut self.bytes[start..])
    }
}

/// Decompresses both forms of Snappy: Java's clients write a header and blocks with their lengths, while
/// librdkafka writes one bare block.
fn snappy(input: &[u8], out: &mut BoundedOutput) -> Result<(), BatchError> {
    let mut block = |block: &[u8]| {
        let room = out.extend(snap::raw::decompress_len(block).map_err(|_| Malformed)?)?;
        snap::raw::Decoder::new().decompress(block, room).map(drop).map_err(|_| Malformed)
    };
    let Some(mut rest) = input.strip_prefix(b"\x82SNAPPY\0") else { return block(input) };
    take(&mut rest, 8)?;
    while let Ok(length) = rest.try_get_u32() {
        block(take(&mut rest, length as usize)?)?;
    }
    Ok(())
}

/// Reads an LZ4 frame of independent blocks. Skips the frame's checksums, because the batch's checksum
/// already protects the data.
fn lz4(input: &[u8], out: &mut BoundedOutput) -> Result<(), BatchError> {
    let Some([flags, sizes, rest @ ..]) = input.strip_prefix(b"\x04\x22\x4d\x18") else {
        return Err(Malformed);
    };
    let mut rest = rest;
    let block_bytes_max = 1 << (8 + 2 * (sizes >> 4 & 7));
    let if_flag = |flag: u8, bytes: usize| if flags & flag == 0 { 0 } else { bytes };
    take(&mut rest, if_flag(0x08, 8) + 1)?;
    let mut inflated = vec![0; out.bytes_max.min(block_bytes_max)];
    loop {
        let length = rest.try_get_u32_le().map_err(|_| Malformed)?;
        if length == 0 {
            return Ok(());
        }
        let mut block = take(&mut rest, (length & !LZ4_STORED) as usize)?;
        if length & LZ4_STORED == 0 {
            block = match lz4_flex::block::decompress_into(block, &mut inflated) {
                Ok(count) => &inflated[..count],
                Err(lz4_flex::block::DecompressError::OutputTooSmall { .. }) => {
                    return Err(TooLarge(inflated.len()));
                }
                Err(_) => return Err(Malformed),
            };
        }
        out.extend(block.len())?.copy_from_slice(block);
        take(&mut rest, if_flag(0x10, 4))?;
    }
}

fn zstd(mut input: &[u8], out: &mut BoundedOutput) -> Result<(), BatchError> {
    while !input.is_empty() {
        match StreamingDecoder::new_with_max_window_size(&mut input, ZSTD_WINDOW_BYTES_MAX as u64) {
            Ok(mut decoder) => out.copy(&mut decoder)?,
            Err(FrameDecoderError::WindowSizeTooBig { .. }) => return Err(TooLarge(ZSTD_WINDOW_BYTES_MAX)),
            Err(_) => return Err(Malformed),
        }
    }
    Ok(())
}

fn take<'a>(input: &mut &'a [u8], count: usize) -> Result<&'a [u8], BatchError> {
    input.split_off(..count).ok_or(Malformed)
}

/// Marks an LZ4 block that is not compressed.
const LZ4_STORED: u32 = 1 << 31;
/// The largest zstd window that is accepted, which covers compression levels up to 19. The decoder allocates
/// only as much of it as the batch fills, and only during one call.
const ZSTD_WINDOW_BYTES_MAX: usize = 8 * 1024 * 1024;
