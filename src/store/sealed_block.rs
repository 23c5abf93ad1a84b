//! A self-checking block: a magic, a length, a checksum, then CBOR with numbered fields.
//!
//! ```text
//!  0  magic              8 bytes
//!  8  length of the CBOR u32 LE
//! 12  CRC32C             u32 LE, over bytes 0..12 and the CBOR
//! 16  CBOR
//! ```

use fogfun_core::state::value::encode;

/// Bytes of the head before the CBOR.
pub const HEAD_BYTES: usize = 16;

pub fn seal<T: minicbor::Encode<()>>(out: &mut Vec<u8>, magic: [u8; 8], value: &T) {
    let start = out.len();
    out.extend_from_slice(&magic);
    out.extend_from_slice(&[0; HEAD_BYTES - 8]);
    encode(value, out);
    let Ok(length) = u32::try_from(out.len() - start - HEAD_BYTES) else {
        unreachable!("what is sealed at a time is small")
    };
    out[start + 8..start + 12].copy_from_slice(&length.to_le_bytes());
    let checksum = checksum(&out[start..start + 12], &out[start + HEAD_BYTES..]);
    out[start + 12..start + HEAD_BYTES].copy_from_slice(&checksum.to_le_bytes());
}

/// Decodes the block that [`seal`] wrote at the start of `bytes`; `None` if it is invalid.
pub fn unseal<'b, T: minicbor::Decode<'b, ()>>(bytes: &'b [u8], magic: [u8; 8]) -> Option<T> {
    let (head, rest) = bytes.split_first_chunk::<HEAD_BYTES>()?;
    let stored = u32::from_le_bytes([head[12], head[13], head[14], head[15]]);
    let body = rest.get(..usize::try_from(length(head)).ok()?)?;
    if head[..8] != magic || checksum(&head[..12], body) != stored {
        return None;
    }
    minicbor::decode(body).ok()
}

/// The length of the CBOR that a block's head states. The checksum has not been verified, so it may be wrong.
pub fn length(head: &[u8; HEAD_BYTES]) -> u32 {
    u32::from_le_bytes([head[8], head[9], head[10], head[11]])
}

fn checksum(head: &[u8], body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(head), body)
}
