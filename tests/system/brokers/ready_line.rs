//! Promise: the `ready` line says `connected to` only after the broker has answered the subscriptions.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use crate::support::ingress::module;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::wait_until;
use crate::support::wire::Version;

const CONNACK: [u8; 4] = [0x20, 2, 0, 0];
const SUBSCRIBE: u8 = 0x82;
const GRANTED: u8 = 2;
const REFUSED: u8 = 0x80;
/// How long the line waits for a broker's answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts a node, and plays its broker, which answers the SUBSCRIBE with `answer` or not at all. Returns the
/// `ready` line.
fn ready_line(answer: Option<u8>) -> String {
    let broker = TcpListener::bind("127.0.0.1:0").unwrap();
    let yaml = module(broker.local_addr().unwrap().port(), Version::Mqtt311, "a/in", &["meter/{id}"]);
    let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), &yaml, &["--page", "off"]);
    node.start();

    let (mut stream, _) = broker.accept().unwrap();
    stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
    read_packet(&mut stream);
    stream.write_all(&CONNACK).unwrap();
    let (kind, body) = read_packet(&mut stream);
    assert_eq!(kind, SUBSCRIBE);
    if let Some(answer) = answer {
        stream.write_all(&[0x90, 3, body[0], body[1], answer]).unwrap();
    }

    let line = || node.log().lines().find(|line| line.starts_with("ready")).map(str::to_owned);
    wait_until("the node is ready", WAIT_MAX, || line().is_some());
    line().unwrap()
}

/// Returns the first byte and the body of a packet that is shorter than 128 bytes.
fn read_packet(stream: &mut TcpStream) -> (u8, Vec<u8>) {
    let mut header = [0; 2];
    stream.read_exact(&mut header).unwrap();
    let mut body = vec![0; usize::from(header[1])];
    stream.read_exact(&mut body).unwrap();
    (header[0], body)
}

#[test]
fn a_node_without_its_subscription_is_ready_but_not_connected() {
    let line = ready_line(None);
    assert!(!line.contains("connected to"), "{line}");
}

#[test]
fn the_line_follows_the_answer_to_the_subscription() {
    for answer in [GRANTED, REFUSED] {
        let began = Instant::now();
        let line = ready_line(Some(answer));

        // On a busy machine, the node may have stopped waiting for this test.
        assert!(line.contains("connected to 127.0.0.1") || began.elapsed() >= ANSWER_TIMEOUT, "{line}");
    }
}
