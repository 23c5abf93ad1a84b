//! Relays on loopback, with a plain socket in the leader's place.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpStream};

use fogfun_core::admin::AlarmKind;
use fogfun_mqtt::listener::ListenerConfig;
use rustix::net::sockopt;

use super::*;
use crate::connections::relaying::CHUNK_BYTES;

const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const TEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A relay on a thread of its own, which ends when this is dropped.
struct Follower {
    relay: Arc<RelayState>,
    address: SocketAddr,
    _stop: Sender<()>,
}

impl Follower {
    fn start(connections_max: usize) -> Self {
        let config = ListenerConfig { address: Some(HERE), port: 0, ..ListenerConfig::default() };
        let ports = Ports::bind(&config).unwrap();
        let relay = RelayState::new(Arc::default());
        let address = ports.iter().next().unwrap().0.local_addr().unwrap();
        let (_stop, stopped) = smol::channel::bounded(1);
        let running = Arc::clone(&relay);
        std::thread::spawn(move || {
            let stopped = async { format!("{:?}", stopped.recv().await) };
            smol::block_on(or(stopped, running.run(&ports, connections_max)))
        });
        Self { relay, address, _stop }
    }

    fn follow(&self, term: u64, to: SocketAddr) {
        self.relay.set_routes(ListenerRoutes {
            leader: Some(RouteToLeader { term, from: HERE, to }),
            ..ListenerRoutes::default()
        });
    }

    fn client(&self) -> TcpStream {
        let mut client = TcpStream::connect(self.address).unwrap();
        client.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
        let _closed_already = client.write_all(b"hello\n");
        client
    }

    fn alarm(&self) -> AlarmKind {
        let mut events = VecDeque::new();
        self.relay.main.take_waiting(&mut events, Some(TEST_TIMEOUT));
        let Some(ShellEvent::Alarm { kind, .. }) = events.pop_front() else { panic!("no alarm") };
        kind
    }
}

fn leader() -> (TcpListener, SocketAddr) {
    let leader = TcpListener::bind((HERE, 0)).unwrap();
    sockopt::set_socket_timeout(&leader, sockopt::Timeout::Recv, Some(TEST_TIMEOUT)).unwrap();
    let address = leader.local_addr().unwrap();
    (leader, address)
}

/// Accepts a connection, and reads its PROXY line and the client's first bytes.
fn passed(leader: &TcpListener) -> (BufReader<TcpStream>, String) {
    let mut stream = BufReader::new(leader.accept().unwrap().0);
    let mut lines = String::new();
    (0..2).for_each(|_| assert_ne!(stream.read_line(&mut lines).unwrap(), 0));
    (stream, lines.strip_suffix("hello\n").unwrap().to_owned())
}

fn is_closed(mut client: TcpStream) -> bool {
    client.read(&mut [0]).map_or_else(|error| error.kind() == ErrorKind::ConnectionReset, |count| count == 0)
}

#[test]
fn a_client_waits_for_a_leader_and_its_bytes_pass_both_ways_to_their_end() {
    let follower = Follower::start(8);
    let (leader, address) = leader();
    let mut client = follower.client();
    follower.follow(1, address);
    let (mut passed, line) = passed(&leader);
    let ports = (client.local_addr().unwrap().port(), follower.address.port());
    let (addresses, waited_ms) = line.split_once(" run=").unwrap().0.rsplit_once(' ').unwrap();
    assert_eq!(addresses, format!("PROXY TCP4 127.0.0.1 127.0.0.1 {} {}", ports.0, ports.1));
    assert!(waited_ms.parse::<u32>().is_ok(), "{line}");
    let sent: Vec<u8> = (0..=u8::MAX).cycle().take(5 * CHUNK_BYTES + 1).collect();
    let mut up = Vec::new();
    let mut down = Vec::new();
    client.write_all(&sent).unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    passed.read_to_end(&mut up).unwrap();
    passed.into_inner().write_all(&up).unwrap();
    client.read_to_end(&mut down).unwrap();
    assert_eq!(down, sent);
}

#[test]
fn the_time_in_the_kernels_queue_counts_although_the_client_has_sent_and_closed_since() {
    let follower = Follower::start(8);
    let (leader, address) = leader();
    let begin = std::time::Instant::now();
    let mut client = TcpStream::connect(follower.address).unwrap();
    // This time is what the test measures.
    std::thread::sleep(Duration::from_millis(200));
    client.write_all(b"hello\n").unwrap();
    drop(client);
    follower.follow(1, address);
    let (_, line) = passed(&leader);
    let waited_ms: u128 = line.split(' ').nth(6).unwrap().parse().unwrap();
    assert!((170..begin.elapsed().as_millis() + 30).contains(&waited_ms), "{line}");
}

#[test]
fn a_client_that_leaves_closes_the_leaders_side_and_a_follower_that_stops_resets_it() {
    let follower = Follower::start(8);
    let (leader, address) = leader();
    follower.follow(1, address);
    let leaving = follower.client();
    let (mut of_leaving, _) = passed(&leader);
    let _staying = follower.client();
    let (mut of_staying, _) = passed(&leader);
    drop(leaving);
    assert_eq!(of_leaving.read(&mut [0]).unwrap(), 0);
    drop(follower);
    assert_eq!(of_staying.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[test]
fn a_client_is_not_passed_in_a_circle() {
    let one = Follower::start(8);
    let other = Follower::start(8);
    one.follow(1, other.address);
    other.follow(2, one.address);
    assert!(is_closed(one.client()));
    assert_eq!(other.alarm(), "relay-failed");
    assert_eq!([&one, &other].map(|it| it.relay.counts()[1]), [0, 1]);
}

#[test]
fn a_new_term_closes_what_was_passed_and_so_does_a_long_time_without_a_leader() {
    let follower = Follower::start(8);
    let (leader, address) = leader();
    follower.follow(1, address);
    let client = follower.client();
    let _silent = passed(&leader);
    follower.follow(2, address);
    assert!(is_closed(client));
    let client = follower.client();
    let _silent = passed(&leader);
    follower.relay.set_routes(ListenerRoutes::default());
    assert!(is_closed(client));
}

#[test]
fn the_number_of_a_run_is_new_for_each_follower_and_after_it_has_dropped_its_clients() {
    let (leader, address) = leader();
    let connect = |follower: &Follower| {
        follower.follow(1, address);
        let client = follower.client();
        let (passed, line) = passed(&leader);
        (client, passed, line.split_once(" run=").unwrap().1.to_owned())
    };
    let one = Follower::start(8);
    let other = Follower::start(8);
    let (client, _silent, run) = connect(&one);
    assert_eq!(connect(&one).2, run);
    assert_ne!(connect(&other).2, run);

    one.relay.set_routes(ListenerRoutes::default());
    assert!(is_closed(client));
    assert_ne!(connect(&one).2, run);
}

#[test]
fn the_proxy_line_has_this_text() {
    let [client, own] = ["192.0.2.7:50000", "192.0.2.1:1883"].map(|address| address.parse().unwrap());
    let line = |transport| proxy_line(client, own, embassy_time::Duration::from_millis(7), transport, 9);
    assert_eq!(line(Transport::Plain), "PROXY TCP4 192.0.2.7 192.0.2.1 50000 1883 7 run=9\r\n");
    assert_eq!(line(Transport::Tls), "PROXY TCP4 192.0.2.7 192.0.2.1 50000 1883 7 tls run=9\r\n");
}

#[test]
fn a_silent_connection_gives_its_place_to_a_new_client() {
    let follower = Follower::start(1);
    let (leader, address) = leader();
    follower.follow(1, address);
    let silent = TcpStream::connect(follower.address).unwrap();
    let _client = follower.client();
    passed(&leader);
    assert!(is_closed(silent));
}

#[test]
fn clients_beyond_the_bound_are_closed_and_counted() {
    let follower = Follower::start(1);
    let (leader, address) = leader();
    follower.follow(1, address);
    let _first = (follower.client(), passed(&leader));
    assert!(is_closed(follower.client()));
    assert_eq!((follower.alarm(), follower.relay.counts()), (AlarmKind::ListenerFull, [1, 1]));
}

#[test]
fn a_leader_believes_only_a_whole_proxy_line_of_a_linked_board() {
    let relay = RelayState::new(Arc::default());
    relay.set_routes(ListenerRoutes { linked: vec![HERE], ..ListenerRoutes::default() });
    for (client, own, transport) in [
        ("192.0.2.7:50000", "192.0.2.1:1883", Transport::Plain),
        ("[2001:db8::7]:1", "[2001:db8::1]:8883", Transport::Tls),
    ] {
        let client = client.parse().unwrap();
        let waited = embassy_time::Duration::from_secs(7);
        let line = proxy_line(client, own.parse().unwrap(), waited, transport, u64::MAX);
        let route = ClientRoute::Standby(u64::MAX);
        let bytes = format!("{line}\x10\n").into_bytes();
        let expected = ProxyLine { peer: client, waited, transport, route, length: line.len() };
        assert_eq!(relay.client_of(HERE, &bytes), Some(expected));
        assert_eq!(relay.client_of(client.ip(), &bytes), None);
        assert!((0..line.len()).all(|length| relay.client_of(HERE, &bytes[..length]).is_none()));
    }
    assert_eq!(relay.client_of(HERE, b"PROXY TCP4 192.0.2.7 192.0.2.1 50000 1883\r\n"), None);
    assert_eq!(relay.client_of(HERE, b"PROXY UNKNOWN\r\n"), None);
}
