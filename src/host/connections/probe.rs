//! Runs a connector's test of its server on real sockets, one request and response at a time.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::Duration;

use bytes::Bytes;
use fogfun_core::connector::io::{ConnectorInput, SocketRequest};
use fogfun_core::connector::probe::PeerProbe;

use crate::connections::network::{open_peer, read_password};
use crate::connections::stream::Stream;
use crate::connections::timeout::timeout;

/// Runs `probe` until it has ended.
pub fn run(probe: &mut dyn PeerProbe) {
    let mut streams = BTreeMap::new();
    let mut requests = VecDeque::from(probe.take_requests());
    while let Some(request) = requests.pop_front() {
        let (connection, result) = match request {
            SocketRequest::Open { connection, peer } => {
                if let Some(password) = smol::block_on(read_password(peer.password_file.clone())) {
                    probe.handle_input(ConnectorInput::Password(password));
                }
                let opened =
                    smol::block_on(open_peer(&peer)).map(|stream| streams.insert(connection, stream));
                (connection, opened.map(|_| ConnectorInput::Connected { connection }))
            }
            SocketRequest::Transmit { connection, bytes } if streams.contains_key(&connection) => {
                let answer = smol::block_on(timeout(ANSWER_TIME_MAX, exchange(&streams[&connection], bytes)));
                let answer = answer.unwrap_or_else(|| Err(io::Error::other("the broker does not answer")));
                (connection, answer.map(|bytes| ConnectorInput::Received { connection, bytes }))
            }
            _ => continue,
        };
        let ended = |error: io::Error| ConnectorInput::Disconnected { connection, cause: error.to_string() };
        probe.handle_input(result.unwrap_or_else(ended));
        let next = probe.take_requests();
        let is_answered = |it: &SocketRequest| matches!(it, SocketRequest::Transmit { connection: of, .. } if *of == connection);
        if probe.awaits(connection) && !next.iter().any(is_answered) {
            requests.push_front(SocketRequest::Transmit { connection, bytes: Bytes::new() });
        }
        requests.extend(next);
    }
}

/// Writes `bytes`, which may be empty, and reads once.
async fn exchange(stream: &Stream, bytes: Bytes) -> io::Result<Bytes> {
    stream.write_all(&mut Some(bytes).filter(|bytes| !bytes.is_empty()).into_iter().collect()).await?;
    let mut buffer = vec![0; 16 * 1024];
    match stream.read(&mut buffer).await? {
        0 => Err(io::Error::other("closed by the broker")),
        count => Ok(Bytes::from(buffer).slice(..count)),
    }
}

const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
