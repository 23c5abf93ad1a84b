//! Compresses large frames in the log, because each byte wears an SD card.
//!
//! ```text
//! length of the frame u32 LE │ the frame as one LZ4 block
//! ```
//! Type names and key prefixes repeat in each record, so a frame of counters shrinks to about a quarter. Only
//! the segment holds the compressed form: the store, Raft and other boards see the frame.

use fogfun_core::state::frame::MalformedFrame;
use lz4_flex::block;

/// Whether the store compresses large frames in its log. It reads both forms, so the choice may change at any
/// start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CompressionMode {
    None,
    /// Compresses with LZ4, which costs CPU time on the store's thread and writes fewer bytes.
    Lz4,
}

/// Appends the compressed frame and returns `true`, or leaves `out` unchanged if the frame is to stay plain.
pub(super) fn compress(out: &mut Vec<u8>, frame: &[u8]) -> bool {
    let length = u32::try_from(frame.len()).unwrap_or(u32::MAX);
    if !(FRAME_BYTES_MIN..=FRAME_BYTES_MAX).contains(&frame.len()) {
        return false;
    }
    let start = out.len();
    out.extend_from_slice(&length.to_le_bytes());
    let block_start = out.len();
    out.resize(block_start + block::get_maximum_output_size(frame.len()), 0);
    let end = block::compress_into(frame, &mut out[block_start..]).map(|bytes| block_start + bytes);
    let end = end.ok().filter(|end| end - start < frame.len());
    out.truncate(end.unwrap_or(start));
    end.is_some()
}

pub(super) fn decompress(payload: &[u8]) -> Result<Vec<u8>, MalformedFrame> {
    let (length, block) = payload.split_first_chunk().ok_or(MalformedFrame)?;
    let length = usize::try_from(u32::from_le_bytes(*length)).map_err(|_| MalformedFrame)?;
    if length > FRAME_BYTES_MAX {
        return Err(MalformedFrame);
    }
    block::decompress(block, length).ok().filter(|frame| frame.len() == length).ok_or(MalformedFrame)
}

/// A frame smaller than one page is not compressed: a sync writes whole pages, so that would seldom save one.
const FRAME_BYTES_MIN: usize = 4096;
/// A larger frame is not compressed, which bounds the memory that a start needs to decompress one. This limit
/// is part of the format and must never shrink. Chosen: some 5,000 records of one epoch.
const FRAME_BYTES_MAX: usize = 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    fn compressed(frame: &[u8]) -> Option<Vec<u8>> {
        let mut out = vec![7];
        let is_compressed = compress(&mut out, frame);
        assert_eq!((out[0], out.len() > 1), (7, is_compressed));
        is_compressed.then(|| out.split_off(1))
    }

    #[test]
    fn a_frame_comes_back_as_it_was() {
        for frame in [b"io.statefun.types/long".repeat(200), vec![0; FRAME_BYTES_MAX]] {
            assert!(decompress(&compressed(&frame).unwrap()).unwrap() == frame);
        }
    }

    #[test]
    fn small_large_and_random_frames_stay_as_they_are() {
        let mut noise = vec![0; 3 * FRAME_BYTES_MIN];
        fastrand::Rng::with_seed(1).fill(&mut noise);
        assert_eq!(compressed(&noise), None);
        assert_eq!(compressed(&[0; FRAME_BYTES_MIN - 1]), None);
        assert_eq!(compressed(&vec![0; FRAME_BYTES_MAX + 1]), None);
    }

    #[test]
    fn a_wrong_length_or_a_cut_block_is_malformed() {
        let payload = compressed(&[3; 5_000]).unwrap();
        for length in [0, 4_999, 5_001, u32::MAX] {
            assert!(decompress(&[&length.to_le_bytes(), &payload[4..]].concat()).is_err(), "{length}");
        }
        assert!((0..payload.len()).all(|end| decompress(&payload[..end]).is_err()));
    }
}
