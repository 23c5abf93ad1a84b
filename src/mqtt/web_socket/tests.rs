//! The key, the proof and the masked frame come from the examples of RFC 6455.

use std::collections::VecDeque;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;

const REQUEST: &str = "GET /any HTTP/1.1\r\nHost: pi\r\nupgrade: WebSocket\r\nConnection: keep-alive, Upgrade\r\n\
    Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n";
const MASK: Option<[u8; 4]> = Some([0x37, 0xFA, 0x21, 0x3D]);

fn written(unwritten: &mut VecDeque<Bytes>) -> Vec<u8> {
    unwritten.drain(..).flatten().collect()
}

/// Returns the answer to the request with these further headers.
fn upgrade(server: &mut ServerConnection, headers: &str) -> (String, ReadResult) {
    let unwritten = &mut VecDeque::new();
    let received = server.receive(format!("{REQUEST}{headers}\r\n").into(), unwritten);
    (String::from_utf8(written(unwritten)).unwrap(), received)
}

fn open() -> ServerConnection {
    let mut server = ServerConnection::default();
    upgrade(&mut server, "");
    server
}

#[test]
fn the_answer_proves_the_key_and_chooses_an_offered_subprotocol() {
    for (offered, chosen) in [("chat, mqtt", "mqtt"), ("mqttv3.1", "mqttv3.1")] {
        let (answer, _) =
            upgrade(&mut ServerConnection::default(), &format!("Sec-WebSocket-Protocol: {offered}\r\n"));
        assert!(answer.contains("\r\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n"), "{answer}");
        assert!(answer.ends_with(&format!("\r\nSec-WebSocket-Protocol: {chosen}\r\n\r\n")), "{answer}");
    }
    assert!(!upgrade(&mut ServerConnection::default(), "").0.contains("Protocol:"));
}

#[test]
fn every_origin_is_reported_however_it_is_written() {
    for (headers, origin) in [
        ("", None),
        ("ORIGIN: null\r\n", Some("null")),
        ("Origin:\r\n", Some("")),
        ("Origin: http://pi\r\nOrigin: http://other\r\n", Some("http://pi,http://other")),
    ] {
        assert_eq!(upgrade(&mut ServerConnection::default(), headers).1.origin.as_deref(), origin);
    }
}

#[test]
fn other_requests_are_refused_and_nothing_behind_them_is_read() {
    let cookie = format!("Cookie: {}\r\n", "x".repeat(16 * 1024));
    for request in [
        format!("{REQUEST}Sec-WebSocket-Protocol: chat\r\n"),
        format!("{REQUEST}{cookie}"),
        format!("{REQUEST}{}", "A: b\r\n".repeat(64)),
        REQUEST.replace(": 13", ": 8"),
        REQUEST.replace("Key", "Lock"),
        "GET / HTTP/1.1\r\nHost: pi\r\n".to_owned(),
    ] {
        let unwritten = &mut VecDeque::new();
        let mut server = ServerConnection::default();
        let received = server.receive(format!("{request}\r\n").into(), unwritten);
        assert!(matches!(received.end, Some(CloseReason::Invalid(_))), "{request}");
        assert!(written(unwritten).starts_with(b"HTTP/1.1 400 "));
        assert_eq!(server.receive(frame(Opcode::Binary, b"x", MASK).into(), unwritten).mqtt, b"");
    }
}

#[test]
fn the_host_has_its_port_unless_that_is_the_default_of_the_scheme() {
    for (port, is_encrypted, host) in
        [(80, false, "hub"), (443, true, "hub"), (443, false, "hub:443"), (80, true, "hub:80")]
    {
        let request = ClientHandshake::new([1; 16]).request("hub", port, is_encrypted, "/");
        assert!(request.contains(&format!("\r\nHost: {host}\r\n")), "{request}");
    }
}

#[test]
fn the_client_accepts_only_the_answer_to_its_own_key() {
    let offer = ClientHandshake::new([1; 16]);
    let request = offer.request("fe80::1%eth0", 9001, false, "/mqtt?a=b");
    assert!(request.starts_with("GET /mqtt?a=b HTTP/1.1\r\nHost: [fe80::1]:9001\r\n"), "{request}");
    assert!(request.contains("\r\nUser-Agent: fogfun\r\n"), "{request}");
    let unwritten = &mut VecDeque::new();
    assert_eq!(ServerConnection::default().receive(request.into(), unwritten).origin, None);
    let answer = written(unwritten);
    assert_eq!(offer.read_answer(&answer[..answer.len() - 1]), Ok(None));
    assert_eq!(offer.read_answer(&answer), Ok(Some(answer.len())));
    assert_eq!(ClientHandshake::new([2; 16]).read_answer(&answer), Err(UpgradeError::Malformed));
    assert_eq!(offer.read_answer(b"HTTP/1.1 502 Bad Gateway\r\n\r\n"), Err(UpgradeError::Status(502)));
}

#[test]
fn frames_have_these_bytes() {
    assert_eq!(frame(Opcode::Pong, b"Hello", MASK), b"\x8a\x85\x37\xfa\x21\x3d\x7f\x9f\x4d\x51\x58"[..]);
    assert_eq!(header(Opcode::Binary, 125, None), [0x82, 125]);
    assert_eq!(header(Opcode::Binary, 256, None), [0x82, 126, 1, 0]);
    assert_eq!(header(Opcode::Binary, 65_536, None), [0x82, 127, 0, 0, 0, 0, 0, 1, 0, 0]);
}

#[test]
fn a_ping_may_stand_between_the_frames_of_a_message() {
    let frames = [&b"\x02\x02ab"[..], b"\x89\x01p", b"\x00\x00", b"\x80\x01c", b"\x8a\x01q", b"\x88\x00"];
    let mut bytes = [&frames.concat(), &b"\x82\x01d"[..]].concat();
    let mut decoder = FrameDecoder::new(Side::Server);
    let length = decoder.decode(&mut bytes);
    assert_eq!((&bytes[..length], decoder.end()), (&b"abc"[..], Some(CloseReason::Closed)));
    assert_eq!(decoder.take_ping().unwrap(), b"p");
}

#[test]
fn a_forbidden_frame_ends_the_connection_behind_the_bytes_before_it() {
    for forbidden in [
        &b"\x81\x80...."[..],
        b"\xc2\x80....",
        b"\x83\x80....",
        b"\x82\x00",
        b"\x80\x80....",
        b"\x02\x80....\x82\x80....",
        b"\x09\x80....",
        b"\x89\xfe\x00\x7e....",
        b"\x82\xff\x80\0\0\0\0\0\0\0....",
    ] {
        let unwritten = &mut VecDeque::new();
        let received = open().receive([&frame(Opcode::Binary, b"ok", MASK), forbidden].concat(), unwritten);
        assert!(
            received.mqtt == b"ok" && matches!(received.end, Some(CloseReason::Invalid(_))),
            "{forbidden:?}"
        );
        assert_eq!(written(unwritten), b"\x88\x02\x03\xea");
    }
}

#[test]
fn a_client_that_pings_and_does_not_read_is_owed_one_pong() {
    let unwritten = &mut VecDeque::new();
    let mut server = open();
    for number in 0..100 {
        server.receive(frame(Opcode::Ping, &[number], MASK).into(), unwritten);
        server.answer_ping(unwritten);
    }
    assert_eq!(written(unwritten), [0x8A, 1, 0]);
    assert!(server.answer_ping(unwritten));
    assert_eq!(written(unwritten), [0x8A, 1, 99]);
}

proptest! {
    #![proptest_config(crate::properties::seeded())]

    #[test]
    fn the_bytes_arrive_however_frames_and_reads_cut_them(
        parts in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 0..6),
        mask: [u8; 4],
        read_bytes in 1..400_usize,
    ) {
        let mut bytes = format!("{REQUEST}\r\n").into_bytes();
        bytes.extend(parts.iter().flat_map(|part| frame(Opcode::Binary, part, Some(mask))));
        let mut server = ServerConnection::default();
        let reads = bytes.chunks(read_bytes).map(|read| server.receive(read.to_vec(), &mut VecDeque::new()));
        prop_assert_eq!(reads.flat_map(|received| received.mqtt).collect::<Vec<_>>(), parts.concat());
    }
}
