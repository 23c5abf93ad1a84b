//! Tests TLS against a real broker, and the bound on bytes that a broker does not read.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use fogfun_core::value::credentials::TlsFiles;
use fogfun_mqtt::client::session::ConnectorInput;
use fogfun_mqtt::config::SessionConfig;

use super::*;
use crate::connections::tls::fresh_certificates;
use crate::node::shell::test_session;
use crate::skipped::skipped_without_broker;

const CONNECTION: (ConnectorIndex, ConnectionNumber) = (ConnectorIndex(0), ConnectionNumber(1));

/// A Mosquitto that requires client certificates of a newly created authority. Dropping it stops the process.
struct Mosquitto {
    child: Child,
    directory: tempfile::TempDir,
    port: u16,
}

impl Drop for Mosquitto {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

impl Mosquitto {
    /// Reports a skip and returns `None` if Mosquitto or OpenSSL is not installed.
    fn start() -> Option<Self> {
        let places = ["/usr/sbin/mosquitto", "/usr/bin/mosquitto"];
        let Some(program) = places.into_iter().find(|path| Path::new(path).exists()) else {
            skipped_without_broker();
            return None;
        };
        let directory = fresh_certificates()?;
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let path = directory.path().display();
        let config = format!(
            "listener {port} 127.0.0.1\nallow_anonymous true\ncafile {path}/ca.pem\ncertfile {path}/server.pem\n\
             keyfile {path}/server.key\nrequire_certificate true\nuser root\n"
        );
        std::fs::write(directory.path().join("mosquitto.conf"), config).unwrap();
        let mut child = Command::new(program)
            .arg("-c")
            .arg(directory.path().join("mosquitto.conf"))
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        while std::net::TcpStream::connect(("127.0.0.1", port)).is_err() {
            assert_eq!(child.try_wait().unwrap(), None, "Mosquitto has ended");
            std::thread::sleep(Duration::from_millis(5));
        }
        Some(Self { child, directory, port })
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }
}

/// Connects, sends `send`, and collects the posted inputs until the connection ends or `enough` is true.
fn talk(
    session: Arc<SessionConfig>,
    send: &[u8],
    enough: impl Fn(&[u8]) -> bool,
) -> (Vec<u8>, Option<String>) {
    let inbox = Arc::new(Inbox::default());
    let executor = Rc::new(LocalExecutor::new());
    let mut network = BrokerConnections::new(
        vec![peer_of_session(&session, None)],
        Rc::clone(&executor),
        Arc::clone(&inbox),
    );
    network.connect(CONNECTION.0, CONNECTION.1);
    let mut got = Vec::new();
    let mut events = VecDeque::new();
    smol::block_on(executor.run(async {
        loop {
            smol::future::yield_now().await;
            std::future::poll_fn(|context| {
                match network.poll_readable(context, None) || inbox.is_ready(context.waker()) {
                    true => std::task::Poll::Ready(()),
                    false => std::task::Poll::Pending,
                }
            })
            .await;
            inbox.take(&mut events);
            for event in events.drain(..) {
                let ShellEvent::Network { input, .. } = event else { unreachable!() };
                match input {
                    ConnectorInput::Connected { .. } => {
                        network.transmit(CONNECTION.0, CONNECTION.1, Bytes::copy_from_slice(send));
                    }
                    ConnectorInput::Disconnected { cause, .. } => return (got, Some(cause)),
                    ConnectorInput::Moved { .. } | ConnectorInput::TimedOut { .. } => {}
                    ConnectorInput::TlsFailed { .. } => {}
                    _ => unreachable!(),
                }
            }
            while let Some((session, connection, bytes)) = network.receive() {
                network.taken(session, connection, bytes.len());
                got.extend_from_slice(&bytes);
            }
            if enough(&got) {
                return (got, None);
            }
            network.flush();
        }
    }))
}

const CONNECT: &[u8] = b"\x10\x0d\x00\x04MQTT\x04\x02\x00\x3c\x00\x01t";

#[test]
fn tls_with_a_client_certificate_reaches_a_real_broker() {
    let Some(broker) = Mosquitto::start() else { return };
    let client = Some((broker.file("client.pem"), broker.file("client.key")));
    let right = TlsFiles { ca: Some(broker.file("ca.pem")), client: client.clone(), key_password: None };
    let (got, cause) = talk(test_session(broker.port, Some(right)), CONNECT, |got| got.len() >= 4);
    assert_eq!((&got[..], cause), (&b"\x20\x02\x00\x00"[..], None), "CONNACK, accepted");

    let stranger = TlsFiles { ca: Some(broker.file("other.pem")), client, key_password: None };
    let (_, cause) = talk(test_session(broker.port, Some(stranger)), CONNECT, |_| false);
    assert!(cause.unwrap().contains("invalid peer certificate"), "an authority that we do not trust");

    let nameless = TlsFiles { ca: Some(broker.file("ca.pem")), client: None, key_password: None };
    let (_, cause) = talk(test_session(broker.port, Some(nameless)), CONNECT, |_| false);
    assert!(cause.unwrap().to_lowercase().contains("certificate"), "the broker wants ours");
}

#[test]
fn a_broker_that_does_not_read_is_left() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let flood = vec![0; 2 * OUTGOING_BYTES_MAX];
    let (_, cause) = talk(test_session(port, None), &flood, |_| false);
    assert_eq!(cause.unwrap(), "the broker stopped reading from the connection");
}

#[test]
fn a_refused_connection_is_reported() {
    let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let (_, cause) = talk(test_session(port, None), b"", |_| false);
    assert!(cause.unwrap().contains("refused"));
}

#[test]
fn the_alpn_name_is_in_the_client_hello() {
    let Some(directory) = fresh_certificates() else { return };
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let tls = TlsFiles { ca: Some(directory.path().join("ca.pem")), ..TlsFiles::default() };
    let mut session = test_session(listener.local_addr().unwrap().port(), Some(tls));
    Arc::make_mut(&mut session).broker.alpn = Some("x-amzn-mqtt-ca".to_owned());
    let client = std::thread::spawn(move || talk(session, b"", |_| false));
    let (mut stream, _) = listener.accept().unwrap();
    let mut acceptor = rustls::server::Acceptor::default();
    let accepted = loop {
        assert_ne!(acceptor.read_tls(&mut stream).unwrap(), 0);
        if let Some(accepted) = acceptor.accept().map_err(|(error, _)| error).unwrap() {
            break accepted;
        }
    };
    assert_eq!(accepted.client_hello().alpn().unwrap().collect::<Vec<_>>(), [b"x-amzn-mqtt-ca"]);
    drop(stream);
    client.join().unwrap();
}

#[test]
fn tcp_probes_only_a_connection_without_a_long_keep_alive() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let session = test_session(listener.local_addr().unwrap().port(), None);
    for (seconds, is_probed) in [(None, true), (Some(30), true), (Some(31), false), (Some(1_200), false)] {
        let peer =
            ConnectTarget { keep_alive: seconds.map(Duration::from_secs), ..peer_of_session(&session, None) };
        let stream = smol::block_on(open_peer(&peer)).unwrap();
        assert_eq!(rustix::net::sockopt::socket_keepalive(&stream), Ok(is_probed), "{seconds:?}");
    }
}
