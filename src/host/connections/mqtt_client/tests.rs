//! Tests the client against a broker on loopback that each test plays packet by packet.

use std::net::{TcpListener, TcpStream};

use fogfun_module::Specification;
use fogfun_mqtt::codec::Publish;
use fogfun_mqtt::config::Qos;
use smol::Async;
use smol::future::zip;
use smol::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

/// A timeout that a passing test never reaches, even on a slow machine.
pub(crate) const LONG: Duration = Duration::from_secs(60);

/// Runs a test on this thread. A test polls its broker first, so the broker is never late.
pub(crate) fn run<T>(test: impl Future<Output = T>) -> T {
    smol::block_on(timeout(LONG, test)).expect("the test ends")
}

pub(crate) struct MockBroker {
    listener: Async<TcpListener>,
    pub(crate) broker: BrokerConfig,
    pub(crate) directory: tempfile::TempDir,
}

/// The broker's end of a connection.
pub(crate) struct Peer {
    stream: Async<TcpStream>,
    protocol: Protocol,
    received: BytesMut,
    /// Everything that has arrived.
    pub(crate) transcript: Vec<u8>,
}

impl MockBroker {
    pub(crate) fn new(protocol: Protocol) -> Self {
        let listener = Async::<TcpListener>::bind(([127, 0, 0, 1], 0)).unwrap();
        let port = listener.get_ref().local_addr().unwrap().port();
        let broker = BrokerConfig {
            host: "127.0.0.1".into(),
            port,
            protocol,
            tls: None,
            web_socket_path: None,
            alpn: None,
        };
        Self { listener, broker, directory: tempfile::tempdir().unwrap() }
    }

    /// A module with an egress for each of `users`. Their password file has changed from `old` to `new`.
    pub(crate) fn module(&self, users: &[&str]) -> Specification {
        let port = self.broker.port;
        let file = self.directory.path().join("password");
        std::fs::write(&file, "new\n").unwrap();
        let egress = |(at, user)| {
            format!(
                "kind: fogfun.mqtt.v1/egress\nspec: {{id: a/out{at}, clientId: out{at}, \
                 address: 'mqtt://127.0.0.1:{port}', user: {user}, passwordFile: '{}'}}\n",
                file.display()
            )
        };
        let yaml = users.iter().enumerate().map(egress).collect::<Vec<_>>().join("---\n");
        Specification::parse("m", &yaml, &|_| None).unwrap().with_files(&|_| Ok(b"old".to_vec())).unwrap()
    }

    pub(crate) async fn accept(&self) -> Peer {
        let (stream, _) = self.listener.accept().await.unwrap();
        Peer { stream, protocol: self.broker.protocol, received: BytesMut::new(), transcript: Vec::new() }
    }

    /// Accepts a connection, and answers its CONNECT with `ack`.
    pub(crate) async fn answer(&self, ack: ConnAck) -> (Peer, Connect) {
        let mut peer = self.accept().await;
        let Some(Packet::Connect(connect)) = peer.receive().await else { panic!("no CONNECT") };
        peer.send(&Packet::ConnAck(ack)).await;
        (peer, connect)
    }

    /// Accepts a login that is followed by DISCONNECT.
    pub(crate) async fn short_login(&self, ack: ConnAck) -> Connect {
        let (mut peer, connect) = self.answer(ack).await;
        assert_eq!(peer.receive().await, Some(Packet::Disconnect { reason: 0 }));
        connect
    }

    fn dialer(&self) -> BrokerDialer<'_> {
        BrokerDialer { broker: &self.broker, password_file: None, answer_time_max: LONG }
    }
}

impl Peer {
    /// Returns `None` when the client has closed.
    pub(crate) async fn receive(&mut self) -> Option<Packet> {
        loop {
            if let Some(packet) = codec::read(&mut self.received, self.protocol, u32::MAX).unwrap() {
                return Some(packet);
            }
            let mut chunk = [0; 1024];
            let count = self.stream.read(&mut chunk).await.ok().filter(|count| *count > 0)?;
            self.received.extend_from_slice(&chunk[..count]);
            self.transcript.extend_from_slice(&chunk[..count]);
        }
    }

    pub(crate) async fn send(&mut self, packet: &Packet) {
        let mut bytes = BytesMut::new();
        codec::write(packet, self.protocol, &mut bytes);
        self.stream.write_all(&bytes).await.unwrap();
    }
}

pub(crate) const ACCEPTED: ConnAck = ConnAck {
    session_present: false,
    reason: 0,
    receive_maximum: None,
    qos_max: Qos::ExactlyOnce,
    retain_available: true,
    subscription_ids_available: true,
    packet_bytes_max: None,
    session_expiry_seconds: None,
    keep_alive_seconds: None,
    wants_reports: false,
    is_declared: false,
};
pub(crate) const RESUMED: ConnAck = ConnAck { session_present: true, ..ACCEPTED };
pub(crate) const NOT_AUTHORIZED: ConnAck = ConnAck { reason: 0x87, ..ACCEPTED };

fn anonymous() -> Connect {
    Connect::new(Protocol::V5, "test".to_owned())
}

/// Both ends of a connection whose broker asks for a keep alive of one second.
async fn connected() -> (Peer, BrokerClient) {
    let mock = MockBroker::new(Protocol::V5);
    let ack = ConnAck { keep_alive_seconds: Some(1), ..ACCEPTED };
    let ((peer, _), client) = zip(mock.answer(ack), mock.dialer().connect(anonymous())).await;
    (peer, client.unwrap().0)
}

#[test]
fn every_login_reads_the_password_file_and_falls_back_to_the_first_password() {
    let mock = MockBroker::new(Protocol::V5);
    let session = &mock.module(&["me"]).at_brokers[0];
    let password = || {
        let login = BrokerDialer::new(session).end_session(Connect::from_session(session, "test".to_owned()));
        run(zip(mock.short_login(ACCEPTED), login)).0.login.unwrap().1
    };
    assert_eq!(password(), "new");
    std::fs::write(session.password_file().unwrap(), "newer").unwrap();
    assert_eq!(password(), "newer");
    std::fs::remove_file(session.password_file().unwrap()).unwrap();
    assert_eq!(password(), "old");
}

#[test]
fn a_refused_login_has_the_brokers_reason() {
    let mock = MockBroker::new(Protocol::V5);
    let error = run(zip(mock.answer(NOT_AUTHORIZED), mock.dialer().end_session(anonymous()))).1.unwrap_err();
    assert!(matches!(error, ClientError::Refused(..)));
    assert_eq!(error.to_string(), "the broker says 0x87, not authorized");
}

#[test]
fn a_connect_without_an_answer_times_out() {
    let mock = MockBroker::new(Protocol::V5);
    let dialer = BrokerDialer { answer_time_max: Duration::from_millis(10), ..mock.dialer() };
    assert!(matches!(run(dialer.end_session(anonymous())), Err(ClientError::Silent)));
}

#[test]
fn a_broker_is_kept_as_long_as_it_answers_pings() {
    let (mut peer, mut client) = run(connected());
    let broker = async {
        for _ in 0..3 {
            assert_eq!(peer.receive().await, Some(Packet::PingReq));
            peer.send(&Packet::PingResp).await;
        }
    };
    let receive = async {
        for _ in 0..3 {
            assert_eq!(client.receive().await.unwrap(), Packet::PingResp);
        }
        client.receive().await
    };
    assert!(matches!(run(zip(broker, receive)).1, Err(ClientError::Silent)));
}

#[test]
fn a_broker_that_does_not_read_blocks_the_sender_and_is_given_up() {
    let (_peer, mut client) = run(connected());
    let large = [Packet::Publish(Publish::new("t", vec![0; 1 << 20], Qos::AtMostOnce))];
    let error = (0..256).find_map(|_| run(client.send(&large)).err());
    assert!(matches!(error, Some(ClientError::Silent)) && client.outgoing.len() == 1);
}

#[test]
fn an_oversized_packet_is_skipped_without_being_held() {
    let (mut peer, mut client) = run(connected());
    let publish = |bytes| Packet::Publish(Publish::new("t", vec![0; bytes], Qos::AtMostOnce));
    let broker = async {
        peer.send(&publish(4 * PACKET_BYTES_MAX as usize)).await;
        peer.send(&publish(1)).await;
    };
    assert_eq!(run(zip(broker, client.receive())).1.unwrap(), publish(1));
    assert!(client.received.capacity() < PACKET_BYTES_MAX as usize);
}
