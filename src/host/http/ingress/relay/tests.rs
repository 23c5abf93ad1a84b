//! A relay on loopback, with a plain socket in the leader's place. The relay runs only while a test awaits
//! something, and is like a frozen process otherwise.

use std::net::{IpAddr, Ipv4Addr};

use smol::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const TEST_TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST: &[u8] = b"POST /a/b/c HTTP/1.1\r\n\r\n";

struct Rig {
    relay: HttpRelay,
    leader: Async<TcpListener>,
}

impl Rig {
    /// Runs `test` beside a relay whose port is open and leads to the leader.
    fn run(test: impl AsyncFnOnce(&Self)) -> Self {
        let relay = HttpRelay::new(vec![("a/in".to_owned(), (HERE, 0).into())], Arc::default());
        let rig = Self { relay, leader: Async::<TcpListener>::bind((HERE, 0)).unwrap() };
        let relaying = async { match rig.relay.run().await {} };
        let testing = async {
            rig.follow(rig.route(1)).await;
            test(&rig).await;
        };
        assert!(smol::block_on(timeout(TEST_TIMEOUT, or(relaying, testing))).is_some(), "{:?}", rig.status());
        rig
    }

    fn route(&self, term: u64) -> HttpRoute {
        HttpRoute::To(RouteToLeader { term, from: HERE, to: self.leader.get_ref().local_addr().unwrap() })
    }

    async fn follow(&self, route: HttpRoute) {
        self.relay.route_setter()(vec![route]);
        while self.relay.ports[0].route.get() != route {
            yield_now().await;
        }
    }

    fn address(&self) -> SocketAddr {
        let PortState::Open { listener, .. } = &*self.relay.ports[0].socket.borrow() else {
            panic!("closed")
        };
        listener.local_addr().unwrap()
    }

    /// Connects and sends a request, while the relay does not run.
    fn client(&self) -> Async<TcpStream> {
        let mut client = TcpStream::connect(self.address()).unwrap();
        client.write_all(REQUEST).unwrap();
        Async::new(client).unwrap()
    }

    /// Returns a client, and the leader's side of its connection after the request.
    async fn passed(&self) -> (Async<TcpStream>, Async<TcpStream>) {
        let client = self.client();
        let (mut passed, _) = self.leader.accept().await.unwrap();
        let mut request = [0; REQUEST.len()];
        passed.read_exact(&mut request).await.unwrap();
        assert_eq!(request, REQUEST);
        (client, passed)
    }

    fn status(&self) -> HttpRelayStatus {
        self.relay.status().unwrap()
    }
}

/// All that comes until the connection ends in any way.
async fn rest(mut stream: Async<TcpStream>) -> String {
    let mut bytes = Vec::new();
    let _reset = stream.read_to_end(&mut bytes).await;
    String::from_utf8(bytes).unwrap()
}

async fn assert_refused(client: Async<TcpStream>, why: &str) {
    let answer = rest(client).await;
    let is_unavailable = answer.starts_with("HTTP/1.1 503 ") && answer.contains("\r\nretry-after: 1\r\n");
    assert!(is_unavailable && answer.contains(why), "{answer}");
}

#[test]
fn a_client_gets_the_leaders_answer_and_no_other() {
    Rig::run(async |rig| {
        let (client, mut passed) = rig.passed().await;
        assert_eq!((rig.status().connections_open, rig.status().passed), (1, 1));
        passed.write_all(b"202").await.unwrap();
        drop(passed);
        assert_eq!(rest(client).await, "202");
    });
}

#[test]
fn the_request_of_a_client_that_has_closed_reaches_the_leader() {
    Rig::run(async |rig| {
        drop(rig.client());
        let (passed, _) = rig.leader.accept().await.unwrap();
        assert_eq!(rest(passed).await.as_bytes(), REQUEST);
    });
}

#[test]
fn a_new_term_closes_a_connection_without_an_answer() {
    Rig::run(async |rig| {
        let (client, _silent) = rig.passed().await;
        rig.follow(rig.route(2)).await;
        assert_eq!(rest(client).await, "");
        rig.passed().await;
    });
}

#[test]
fn without_a_leader_new_clients_get_503_and_passed_ones_are_closed_later() {
    Rig::run(async |rig| {
        let (client, _silent) = rig.passed().await;
        let begin = Instant::now();
        rig.follow(HttpRoute::NoLeader).await;
        assert_refused(rig.client(), "no board is active").await;
        assert_eq!(rest(client).await, "");
        assert!(begin.elapsed() >= LEADERLESS_TIME_MAX);
        assert_eq!(rig.status().last_refusal, "a/in: a client got 503: no board is active");
    });
}

#[test]
fn a_leader_that_does_not_listen_gives_503() {
    Rig::run(async |rig| {
        // The socket of a client does not listen, and keeps other tests off its port.
        let other = TcpStream::connect(rig.leader.get_ref().local_addr().unwrap()).unwrap();
        rig.follow(HttpRoute::To(RouteToLeader { term: 2, from: HERE, to: other.local_addr().unwrap() }))
            .await;
        assert_refused(rig.client(), "cannot reach the active board").await;
    });
}

#[test]
fn requests_that_have_waited_at_a_frozen_follower_are_not_passed() {
    Rig::run(async |rig| {
        let (mut kept, passed) = rig.passed().await;
        kept.write_all(REQUEST).await.unwrap();
        let new = rig.client();
        // This time is what the test measures. The relay runs on this thread.
        std::thread::sleep(WAIT_MAX + Duration::from_millis(100));
        assert_refused(new, "waited at this standby").await;
        assert_eq!(rest(kept).await, "");
        assert_eq!(rest(passed).await, "");
        assert_eq!(rest(rig.leader.accept().await.unwrap().0).await, "");
        assert_eq!(rig.status().not_passed, 2);
    });
}

#[test]
fn a_connection_that_was_idle_passes_its_next_request() {
    Rig::run(async |rig| {
        let (mut client, mut passed) = rig.passed().await;
        Timer::after(WAIT_MAX + Duration::from_millis(100)).await;
        client.write_all(b"next").await.unwrap();
        client.get_ref().shutdown(Shutdown::Write).unwrap();
        let mut next = String::new();
        passed.read_to_string(&mut next).await.unwrap();
        assert_eq!(next, "next");
    });
}

#[test]
fn clients_beyond_the_bound_get_503() {
    Rig::run(async |rig| {
        let mut open = Vec::new();
        for _ in 0..CONNECTIONS_MAX.get() {
            open.push(rig.passed().await);
        }
        assert_refused(Async::<TcpStream>::connect(rig.address()).await.unwrap(), "are in use").await;
    });
}

#[test]
fn a_circle_ends_at_the_bound() {
    Rig::run(async |rig| {
        rig.follow(HttpRoute::To(RouteToLeader { term: 2, from: HERE, to: rig.address() })).await;
        rest(rig.client()).await;
        assert!(rig.status().last_refusal.contains("are in use"), "{:?}", rig.status());
    });
}

#[test]
fn a_port_without_a_route_is_closed_and_status_says_why() {
    Rig::run(async |rig| {
        let (client, _silent) = rig.passed().await;
        let address = rig.address();
        rig.follow(HttpRoute::Closed("it is older")).await;
        assert_eq!(rest(client).await, "");
        while TcpStream::connect(address).is_ok() {
            Timer::after(Duration::from_millis(10)).await;
        }
        assert_eq!(rig.status().closed, ["port 0 is closed here: it is older"]);
    });
}

#[test]
fn a_new_leader_gets_the_port_with_the_clients_that_wait_there() {
    let rig = Rig::run(async |_| {});
    let _client = rig.client();
    let (_, port) = rig.relay.take_ports().pop().unwrap();
    let port = Async::new(port).unwrap();
    let (mut accepted, _) = smol::block_on(port.accept()).unwrap();
    let mut request = [0; REQUEST.len()];
    smol::block_on(accepted.read_exact(&mut request)).unwrap();
    assert_eq!(request, REQUEST);
}
