//! Parses and re-splits the unencrypted records of a TLS handshake. rustls neither reports the record size
//! that a client asks for, nor can it start each handshake message in a new record.
//!
//! | part | type | version | length | content |
//! |---|---|---|---|---|
//! | record | 1 byte | 2 bytes | 2 bytes | any part of a sequence of messages |
//! | message | 1 byte | | 3 bytes | |
//! | extension of a ClientHello | 2 bytes | | 2 bytes | |
//!
//! This module refuses nothing: rustls reads the same bytes afterwards.

/// Returns the maximum record size that the client requests in the ClientHello at the start of `received`.
/// Returns `None` while the ClientHello is incomplete.
pub(super) fn requested_limit(received: &[u8]) -> Option<usize> {
    let (messages, rest) = join_records(received);
    if let Some(hello) = take_message(&mut messages.as_slice()) {
        return Some(limit_of(hello).unwrap_or(CONTENT_BYTES_MAX));
    }
    let may_go_on = matches!(rest, [] | [HANDSHAKE, ..]) && received.len() < HELLO_BYTES_MAX;
    if may_go_on { None } else { Some(CONTENT_BYTES_MAX) }
}

/// Starts a new record for each unencrypted message of the server's first flight, as OpenSSL does. A message
/// is then cut only if it exceeds `limit`. mbedTLS before 3.6.3 cannot join the parts of a message.
pub(super) fn align_messages(flight: &[u8], limit: usize) -> Vec<u8> {
    let (messages, rest) = join_records(flight);
    let mut messages = messages.as_slice();
    let mut records = Vec::new();
    while let Some(message) = take_message(&mut messages) {
        for part in message.chunks(limit) {
            let [.., high, low] = part.len().to_be_bytes();
            records.extend([HANDSHAKE, 3, 3, high, low]);
            records.extend_from_slice(part);
        }
    }
    records.extend_from_slice(rest);
    records
}

/// Returns the content of the complete handshake records with which `bytes` begins, and what follows them.
fn join_records(mut bytes: &[u8]) -> (Vec<u8>, &[u8]) {
    let mut messages = Vec::new();
    while let Some(([HANDSHAKE, _, _], mut rest)) = bytes.split_first_chunk::<3>()
        && let Some(content) = take_vector(&mut rest, 2)
    {
        messages.extend_from_slice(content);
        bytes = rest;
    }
    (messages, bytes)
}

/// Returns the maximum TLS record size that the ClientHello requests. Two extensions can request one; if both
/// do, the lower size counts.
fn limit_of(hello: &[u8]) -> Option<usize> {
    let mut rest = hello.get(SESSION_ID_OFFSET..)?;
    let _session_id = take_vector(&mut rest, 1)?;
    let _cipher_suites = take_vector(&mut rest, 2)?;
    let _compression_methods = take_vector(&mut rest, 1)?;
    let mut extensions = take_vector(&mut rest, 2)?;
    let mut limit = CONTENT_BYTES_MAX;
    while let Some(kind) = extensions.split_off(..2) {
        let requested = match (number(kind), take_vector(&mut extensions, 2)?) {
            (MAX_FRAGMENT_LENGTH, &[exponent @ 1..=4]) => 256 << exponent,
            // In TLS 1.3, this limit includes a byte for the type of the content.
            (RECORD_SIZE_LIMIT, size @ [_, _]) => number(size).max(RECORD_SIZE_LIMIT_MIN) - 1,
            _ => continue,
        };
        limit = limit.min(requested);
    }
    Some(limit)
}

/// Consumes one handshake message from the start of `bytes`, and returns it with its header.
fn take_message<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = number(bytes.get(1..MESSAGE_HEADER_BYTES)?);
    bytes.split_off(..MESSAGE_HEADER_BYTES + length)
}

/// Consumes a length prefix and that many bytes, and returns the bytes.
fn take_vector<'a>(bytes: &mut &'a [u8], length_bytes: usize) -> Option<&'a [u8]> {
    let length = number(bytes.split_off(..length_bytes)?);
    bytes.split_off(..length)
}

fn number(big_endian: &[u8]) -> usize {
    big_endian.iter().fold(0, |number, byte| number * 256 + usize::from(*byte))
}

pub(super) const RECORD_HEADER_BYTES: usize = 5;
const MESSAGE_HEADER_BYTES: usize = 4;
/// The offset of the session id in a ClientHello: after the message header, a version and 32 random bytes.
const SESSION_ID_OFFSET: usize = MESSAGE_HEADER_BYTES + 2 + 32;
/// The type of a record with handshake messages.
const HANDSHAKE: u8 = 22;
/// The type number of the TLS extension `max_fragment_length` (RFC 6066).
const MAX_FRAGMENT_LENGTH: usize = 1;
/// The type number of the TLS extension `record_size_limit` (RFC 8449), and the lowest limit that it allows.
const RECORD_SIZE_LIMIT: usize = 28;
const RECORD_SIZE_LIMIT_MIN: usize = 64;
/// The most bytes of content that TLS allows in a record.
const CONTENT_BYTES_MAX: usize = 16 * 1024;
/// The most bytes to buffer of an incomplete ClientHello. A longer one is treated as requesting no record
/// size (chosen: four times a ClientHello with a post-quantum key).
const HELLO_BYTES_MAX: usize = 8 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    fn vector(content: &[u8]) -> Vec<u8> {
        [&u16::try_from(content.len()).unwrap().to_be_bytes(), content].concat()
    }

    fn message(content: &[u8]) -> Vec<u8> {
        [vec![1, 0], vector(content)].concat()
    }

    fn records(messages: &[u8], limit: usize) -> Vec<u8> {
        messages.chunks(limit).flat_map(|part| [vec![HANDSHAKE, 3, 3], vector(part)].concat()).collect()
    }

    fn hello(extensions: &[u8]) -> Vec<u8> {
        message(&[vec![3; 34], vec![0, 0, 2, 0xC0, 0x2F, 1, 0], vector(extensions)].concat())
    }

    #[test]
    fn the_lowest_valid_limit_of_a_hello_counts() {
        let limit = |extensions: &[u8]| requested_limit(&records(&hello(extensions), 512)).unwrap();
        assert_eq!(limit(&[]), 16_384);
        assert_eq!(limit(&[0, 23, 0, 0, 0, 1, 0, 1, 1]), 512);
        assert_eq!(limit(&[0, 28, 0, 2, 1, 1, 0, 1, 0, 1, 4]), 256);
        assert_eq!(limit(&[0, 28, 0, 2, 0, 0]), 63);
        assert_eq!(limit(&[0, 28, 0, 2, 255, 255, 0, 1, 0, 1, 200]), 16_384);
        assert_eq!(limit(&[0, 1, 0, 9, 1]), 16_384);
    }

    #[test]
    fn a_hello_may_arrive_in_any_parts() {
        let received = records(&hello(&[0, 1, 0, 1, 2]), 3);
        for length in 0..received.len() {
            assert_eq!(requested_limit(&received[..length]), None);
        }
        assert_eq!(requested_limit(&received), Some(1_024));
    }

    #[test]
    fn neither_plain_mqtt_nor_an_endless_hello_is_awaited() {
        assert!(requested_limit(&[0x10]).is_some());
        assert!(requested_limit(&records(&[255; HELLO_BYTES_MAX], 512)).is_some());
    }

    #[test]
    fn only_a_message_beyond_the_limit_is_cut() {
        let messages = [80, 500, 900, 0].map(|length| message(&vec![7; length]));
        let encrypted = vec![23, 3, 3, 0, 1, HANDSHAKE];
        let flight = [records(&messages.concat(), 512), encrypted.clone()].concat();
        let aligned = messages.map(|message| records(&message, 512)).concat();
        assert_eq!(align_messages(&flight, 512), [aligned, encrypted].concat());
    }
}
