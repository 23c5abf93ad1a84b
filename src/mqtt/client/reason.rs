//! Explains a broker's reason codes to the operator.

use crate::config::Protocol;

/// Formats a reason code, for example `the broker says 0x87, not authorized`.
pub fn describe_reason(reason: u8) -> String {
    match meaning(reason) {
        "" => format!("the broker says 0x{reason:02X}"),
        meaning => format!("the broker says 0x{reason:02X}, {meaning}"),
    }
}

/// Explains a CONNACK that refuses a CONNECT of this protocol version.
pub fn describe_connack(protocol: Protocol, reason: u8) -> String {
    match (protocol, reason) {
        (Protocol::V5, 0x01 | 0x84) => {
            "this broker speaks only MQTT 3.1.1: write `protocol: 3.1.1`".to_owned()
        }
        (Protocol::V311, 0x01) => "this broker does not speak MQTT 3.1.1: leave out `protocol`".to_owned(),
        _ if may_be_in_use(reason) => {
            describe_reason(reason) + ". A hub sends this code while another board runs as this site"
        }
        _ => describe_reason(reason),
    }
}

/// Whether this is the CONNACK reason code that a hub sends while another board is connected as the same
/// site.
pub fn may_be_in_use(reason: u8) -> bool {
    matches!(reason, 0x02 | 0x85)
}

/// Appends the consequence and the remedy to `sign`, a text that describes how the broker throttles the
/// client.
pub(super) fn describe_throttling(sign: &str) -> String {
    format!(
        "{sign}; the results wait and are sent again. If the broker has a rate limit, set `rate` in the \
         egress"
    )
}

/// The reason codes with which a broker asks the client to send a record again later.
pub(super) const RATE_TOO_HIGH: u8 = 0x96;
pub(super) const QUOTA_EXCEEDED: u8 = 0x97;

/// An MQTT 3.1.1 broker may close the connection on an MQTT 5 CONNECT. A broker that is starting may too.
pub(super) const CONNECT_UNANSWERED: &str = "the broker closes the connection instead of answering CONNECT. If it speaks only MQTT 3.1.1, write `protocol: 3.1.1`";

/// The reason names of MQTT 5 (2.4). Codes 1 to 5 are the CONNACK return codes of MQTT 3.1.1 (3.2.2.3).
fn meaning(reason: u8) -> &'static str {
    match reason {
        0x01 | 0x84 => "unsupported protocol version",
        0x02 | 0x85 => "client id not valid",
        0x03 | 0x88 => "server unavailable",
        0x04 | 0x86 => "bad user name or password",
        0x05 | 0x87 => "not authorized",
        0x81 => "malformed packet",
        0x82 => "protocol error",
        0x89 => "server busy",
        0x8A => "banned",
        0x8B => "server shutting down",
        0x8C => "bad authentication method",
        0x8D => "keep alive timeout",
        0x8E => "session taken over",
        0x8F => "topic filter invalid",
        0x90 => "topic name invalid",
        0x91 => "packet identifier in use",
        0x93 => "receive maximum exceeded",
        0x95 => "packet too large",
        0x96 => "message rate too high",
        0x97 => "quota exceeded",
        0x98 => "administrative action",
        0x99 => "payload format invalid",
        0x9A => "retain not supported",
        0x9B => "QoS not supported",
        0x9C | 0x9D => "use another server",
        0x9E => "shared subscriptions not supported",
        0x9F => "connection rate exceeded",
        0xA2 => "wildcard subscriptions not supported",
        _ => "",
    }
}
