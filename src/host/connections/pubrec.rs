//! Detects a PUBREC in outgoing bytes, for the failpoints `before-pubrec` and `after-pubrec`.

use fogfun_mqtt::codec::fixed_header;

/// Whether a sequence of whole MQTT packets contains a PUBREC.
pub(crate) fn has_pubrec(mut packets: &[u8]) -> bool {
    while let Some(first) = packets.first() {
        if first & 0xF0 == 0x50 {
            return true;
        }
        let Ok(Some((start, length))) = fixed_header(packets) else { break };
        packets = packets.get(start + length..).unwrap_or_default();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pubrec_is_found_behind_other_packets_and_only_as_a_packet() {
        let publish = [0x30, 5, 0, 1, b'a', 0x50, 0x50];
        assert!(!has_pubrec(&publish));
        assert!(has_pubrec(&[&publish[..], &[0x50, 2, 0, 7]].concat()));
        assert!(!has_pubrec(&[0x30, 0xFF, 0xFF, 0xFF, 0xFF, 0x50]));
        assert!(!has_pubrec(&[]));
    }
}
