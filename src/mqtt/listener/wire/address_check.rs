//! Recognises the CONNECT with which keepalived checks each second that a board serves.
//!
//! Its client id is one byte too long. So the listener of every version refuses it, and no client can have
//! that id. The check differs from other refusals only in that it is neither logged nor counted.

/// The packet without the blanks that pad its client id to 256 bytes.
const UNPADDED: &[u8] = b"\x10\x8c\x02\0\x04MQTT\x04\x02\0\x05\x01\0fogfun-address-check";

/// Whether the first bytes of a connection are the check of `fogfun deploy --address`.
pub fn is_address_check(bytes: &[u8]) -> bool {
    bytes.starts_with(UNPADDED)
}
