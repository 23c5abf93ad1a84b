//! Reads bytes as a WebSocket server and as a client would, whole and in pieces.

use std::collections::VecDeque;

use fogfun::mqtt::web_socket::{ClientHandshake, FrameDecoder, ServerConnection, Side};

/// The first byte is the size of the pieces. Where the network cuts the bytes must change nothing.
pub fn run(data: &[u8]) {
    let Some((&size, bytes)) = data.split_first() else { return };
    let [whole, piece] = [bytes.len().max(1), usize::from(size) + 1];
    assert_eq!(as_server(bytes, piece), as_server(bytes, whole));
    assert_eq!(as_client(bytes, piece), as_client(bytes, whole));
}

/// Returns the origin and the bytes for MQTT.
fn as_server(bytes: &[u8], piece: usize) -> (Option<String>, Vec<u8>) {
    let mut server = ServerConnection::default();
    let unwritten = &mut VecDeque::new();
    let mut all = (None, Vec::new());
    for piece in bytes.chunks(piece) {
        let received = server.receive(piece.to_vec(), unwritten);
        assert!(received.origin.is_none() || all.1.is_empty(), "the origin is known before any packet");
        all.0 = all.0.or(received.origin);
        all.1.extend(received.mqtt);
        server.answer_ping(unwritten);
    }
    assert!(unwritten.len() <= 2, "a client that does not read is owed only the answer and the close");
    all
}

fn as_client(bytes: &[u8], piece: usize) -> Vec<u8> {
    let head = ClientHandshake::new([0; 16]).read_answer(bytes).ok().flatten().unwrap_or(0);
    let mut decoder = FrameDecoder::new(Side::Server);
    let mut mqtt = Vec::new();
    for piece in bytes[head..].to_vec().chunks_mut(piece) {
        let length = decoder.decode(piece);
        mqtt.extend_from_slice(&piece[..length]);
    }
    mqtt
}
