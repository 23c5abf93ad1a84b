use std::io::{Read, Write};
use std::net::TcpStream;

use fogfun_cluster::Frame;

use super::*;

/// A board that has only links, and no state machine.
struct Board {
    links: PeerLinks,
    events: Vec<LinkEvent>,
}

const KEY: [u8; 32] = [7; 32];
const WAIT_MAX: Duration = Duration::from_secs(20);

impl Board {
    fn new(board: u64, peers: &[u16]) -> Self {
        Self::start(board, 100 + board, 0, peers)
    }

    fn start(board: u64, start: u64, port: u16, peers: &[u16]) -> Self {
        let peers: Vec<String> = peers.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let links = PeerLinks::open(&ClusterKey::new(KEY), board, start, port, &peers).unwrap();
        Self { links, events: Vec::new() }
    }

    fn port(&self) -> u16 {
        self.links.port()
    }

    fn turn(&mut self) {
        self.links.turn(Some(Duration::from_millis(1)));
        self.events.extend(std::iter::from_fn(|| self.links.poll_event()));
    }

    fn linked(&self) -> Vec<u64> {
        self.links.links.keys().copied().collect()
    }

    fn frames(&self) -> Vec<&[u8]> {
        let frames = self.events.iter().filter_map(|event| match event {
            LinkEvent::Frame { frame, .. } => Some(&frame[..]),
            _ => None,
        });
        frames.collect()
    }

    fn is_shut_out(&self) -> bool {
        self.events.iter().any(|event| matches!(event, LinkEvent::ShutOut { .. }))
    }

    fn alarms(&self, wanted: &str) -> usize {
        let is_wanted =
            |event: &&LinkEvent| matches!(event, LinkEvent::Alarm { kind, .. } if *kind == wanted);
        self.events.iter().filter(is_wanted).count()
    }
}

/// Drives the boards until `holds` is true. Panics with `what` on a timeout.
fn turn_until(what: &str, boards: &mut [Board], holds: impl Fn(&[Board]) -> bool) {
    let begin = Instant::now();
    while !holds(boards) {
        boards.iter_mut().for_each(Board::turn);
        if begin.elapsed() > WAIT_MAX {
            let status: Vec<_> = boards.iter().map(|board| (board.links.status(), &board.events)).collect();
            panic!("in vain: {what}: {status:#?}");
        }
    }
}

fn turn_for(time: Duration, boards: &mut [Board]) {
    let begin = Instant::now();
    while begin.elapsed() < time {
        boards.iter_mut().for_each(Board::turn);
    }
}

/// Two linked boards, of which the first has dialled.
fn pair() -> [Board; 2] {
    let second = Board::new(2, &[]);
    let mut boards = [Board::new(1, &[second.port()]), second];
    turn_until("a link", &mut boards, |boards| boards.iter().all(|board| board.linked().len() == 1));
    boards
}

#[test]
fn two_boards_have_one_link_whichever_names_the_other() {
    for identities in [[1, 2, 3], [3, 2, 1], [2, 3, 1]] {
        // The first board names no peer. The last names all boards, including itself.
        let first = Board::new(identities[0], &[]);
        let second = Board::new(identities[1], &[first.port()]);
        let own = listen(0).unwrap().local_addr().unwrap().port();
        let last = Board::start(identities[2], 1, own, &[own, first.port(), second.port()]);
        let mut boards = [first, second, last];
        turn_until("two links each", &mut boards, |boards| {
            boards.iter().all(|board| board.linked().len() == 2)
        });
        turn_for(Duration::from_millis(200), &mut boards);
        turn_until("no further connection", &mut boards, |boards| {
            boards.iter().all(|board| board.links.connections.len() == 2)
        });
        for board in &boards {
            let is_change =
                |event: &&LinkEvent| matches!(event, LinkEvent::Opened { .. } | LinkEvent::Closed { .. });
            assert_eq!(board.events.iter().filter(is_change).count(), 2, "{:?}", board.events);
        }
    }
}

#[test]
fn a_board_that_says_nothing_for_long_is_gone() {
    let mut boards = pair();
    let links = &mut boards[0].links;
    links.give_up_late(Instant::now() + SILENCE_MAX / 2);
    assert_eq!(links.boards(), [2]);
    links.give_up_late(Instant::now() + SILENCE_MAX);
    assert!(links.boards().is_empty());
    boards[0].turn();
    assert!(boards[0].events.contains(&LinkEvent::Closed { board: 2 }));
}

#[test]
fn a_board_with_a_new_disk_has_the_name_of_the_old_one() {
    let first = Board::new(1, &[]);
    let new = |board: u64| {
        let mut board = Board::new(board, &[first.port()]);
        board.links.own.host = "cellar".to_owned();
        board
    };
    let second = new(2);
    let third = new(3);
    let mut boards = [first, second];
    turn_until("a link", &mut boards, |boards| boards[0].linked() == [2]);
    let [first, second] = boards;
    drop(second);
    let mut boards = [first, third];
    turn_until("the next", &mut boards, |boards| boards[0].linked() == [3]);
    assert_eq!(boards[0].links.name_of(3).as_deref(), Some("cellar"));
}

#[test]
fn frames_come_whole_and_in_order() {
    let mut boards = pair();
    let frames: Vec<Bytes> = (0..300_usize)
        .map(|number| {
            vec![number.to_le_bytes()[0]; if number == 200 { 5_000_000 } else { number * 7 }].into()
        })
        .collect();
    frames.iter().for_each(|frame| boards[0].links.send(2, frame.clone()));
    boards[1].links.send(1, frames[9].clone());
    turn_until("all frames", &mut boards, |boards| boards[1].frames().len() == frames.len());
    assert!(boards[1].frames() == frames);
    assert_eq!(boards[0].frames(), [&frames[9][..]]);
}

#[test]
fn a_closed_link_is_reported_at_once_and_a_restarted_peer_is_found() {
    let [first, second] = pair();
    let port = second.port();
    drop(second);
    let mut boards = [first];
    let begin = Instant::now();
    turn_until("the end of the link", &mut boards, |boards| {
        boards[0].events.contains(&LinkEvent::Closed { board: 2 })
    });
    assert!(begin.elapsed() < Duration::from_secs(1));
    let [first] = boards;
    let mut boards = [first, Board::start(2, 777, port, &[])];
    turn_until("a new link", &mut boards, |boards| {
        boards[0].events.last() == Some(&LinkEvent::Opened { board: 2 })
    });
}

#[test]
fn a_board_that_dns_omits_is_found_at_its_last_address() {
    let [mut first, second] = pair();
    let port = second.port();
    drop(second);
    first.links.peers =
        vec![PeerAddress::parse(&format!("127.0.0.1:{}", first.port()), Instant::now()).unwrap()];
    let mut boards = [first, Board::start(2, 777, port, &[])];
    turn_until("a new link", &mut boards, |boards| boards[1].linked() == [1]);
}

#[test]
fn a_board_is_called_by_its_hosts_name_if_no_other_has_that() {
    let first = Board::new(1, &[]);
    let mut second = Board::new(2, &[first.port()]);
    second.links.own.host = "attic".to_owned();
    let third = Board::new(3, &[first.port(), second.port()]);
    let mut boards = [first, second, third];
    turn_until("all links", &mut boards, |boards| boards.iter().all(|board| board.linked().len() == 2));
    let called = |board| boards[0].links.name_of(board).unwrap();
    assert_eq!((called(2), called(3)), ("attic".to_owned(), format!("127.0.0.1:{}", boards[2].port())));
}

#[test]
fn clients_without_the_key_are_refused_and_counted_and_block_no_link() {
    let [first, second] = pair();
    let port = first.port();
    let key = ClusterKey::new([8; 32]);
    let links = PeerLinks::open(&key, 3, 1, 0, &[format!("127.0.0.1:{port}")]).unwrap();
    let mut boards = [first, second, Board { links, events: Vec::new() }];
    turn_until("a refusal", &mut boards, |boards| boards[0].links.foreign_peers > 0);
    let failures: Vec<_> = boards[2].links.status().not_reached.into_values().collect();
    assert_eq!(failures, [LinkFailure::OtherKey { address: format!("127.0.0.1:{port}") }]);

    // One client sends garbage, and the others send nothing.
    let mut foreign_peers: Vec<TcpStream> =
        (0..3 * HANDSHAKES_MAX.get()).map(|_| TcpStream::connect(("127.0.0.1", port)).unwrap()).collect();
    foreign_peers[2 * HANDSHAKES_MAX.get()].write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
    let [first, second, _] = boards;
    let mut boards = [first, second, Board::new(3, &[port])];
    turn_until("a link in spite of them", &mut boards, |boards| boards[0].linked() == [2, 3]);
    turn_until("their end", &mut boards, |boards| {
        boards[0].links.foreign_peers > 3 * HANDSHAKES_MAX.get() as u64
    });
    for mut foreign_peer in foreign_peers {
        while foreign_peer.read(&mut [0; 1024]).is_ok_and(|count| count > 0) {}
    }
    assert_eq!(boards[0].linked(), [2, 3]);
    assert!(boards[0].frames().is_empty());
}

/// Opens a raw connection with the right key and the id `board`, on which a test can send anything.
fn odd_board(boards: &mut [Board], board: u64, features: DataFeatures) -> Connection {
    let (client, _) = ClusterKey::new(KEY).tls().unwrap();
    let address = SocketAddr::from(([127, 0, 0, 1], boards[0].port()));
    let mut odd = Connection::dial(address, &client).unwrap();
    let handshake = HandshakeMessage {
        board,
        start: 1,
        port: 1,
        host: "attic".to_owned(),
        checks: false,
        cluster: 0,
        age_us: 0,
        shut_out: Vec::new(),
        features,
    };
    odd.push(handshake.encode());
    let begin = Instant::now();
    while !odd.is_proven() || odd.wants_write() {
        assert!(begin.elapsed() < WAIT_MAX);
        boards.iter_mut().for_each(Board::turn);
        odd.write().unwrap();
        odd.read(&mut [0; 1024], 1024, &mut Vec::new()).unwrap();
    }
    odd
}

#[test]
fn half_a_frame_is_a_sign_of_life_and_one_too_long_ends_the_link() {
    let mut boards = [Board::new(9, &[])];
    let mut odd = odd_board(&mut boards, 4, DataFeatures::ALL);
    turn_until("its link", &mut boards, |boards| boards[0].linked() == [4]);
    boards[0].events.clear();
    // A valid length, followed by only a part of the frame.
    odd.push_bytes(&[200, 0, 0, 0, 1, 2, 3]);
    turn_until("a sign of life", &mut boards, |boards| boards[0].events == [LinkEvent::Heard { board: 4 }]);
    odd.push_bytes(&[0; 197]);
    turn_until("the frame", &mut boards, |boards| boards[0].frames().len() == 1);
    odd.push_bytes(&u32::MAX.to_le_bytes());
    turn_until("the end", &mut boards, |boards| boards[0].linked().is_empty());
    assert_eq!(boards[0].frames().len(), 1);
}

#[test]
fn a_board_of_the_last_release_gets_its_link() {
    let mut boards = [Board::new(9, &[])];
    let _released = odd_board(&mut boards, 4, DataFeatures::LAST_RELEASE);
    turn_until("a verdict", &mut boards, |boards| !boards[0].events.is_empty());
    assert_eq!(boards[0].events[0], LinkEvent::Opened { board: 4 });
    assert_eq!(boards[0].links.boards(), [4]);
    assert!(boards[0].links.too_old().is_empty());
}

#[test]
fn an_older_board_is_named_while_it_runs_and_no_frame_passes_in_either_direction() {
    for features in [0, 16].map(DataFeatures) {
        let mut boards = [Board::new(9, &[])];
        let mut older = odd_board(&mut boards, 4, features);
        turn_until("a verdict", &mut boards, |boards| !boards[0].events.is_empty());
        assert_eq!(boards[0].links.too_old(), ["attic"]);
        assert!(boards[0].links.boards().is_empty());

        boards[0].links.send(4, Frame::Join.encode());
        assert_eq!(boards[0].links.status().links[0].waiting_bytes, 0);

        older.push(Frame::Join.encode());
        older.write().unwrap();
        drop(older);
        turn_until("its end", &mut boards, |boards| boards[0].links.too_old().is_empty());
        assert_eq!((boards[0].events.len(), boards[0].alarms("board-too-old")), (1, 1));
    }
}

#[test]
fn a_clone_that_has_missed_the_original_at_its_start_is_shut_out_when_they_meet() {
    for clone_dials in [true, false] {
        let mut original = Board::start(9, 3, 0, &[]);
        let peers = if clone_dials { vec![original.port()] } else { Vec::new() };
        let mut clone = Board::start(9, 2, 0, &peers);
        assert_eq!(clone.links.check_for_clones(None, Duration::from_millis(100)), None);
        if !clone_dials {
            let address = format!("127.0.0.1:{}", clone.port());
            original.links.peers.push(PeerAddress::parse(&address, Instant::now()).unwrap());
        }
        let mut boards = [original, clone];
        turn_until("a verdict", &mut boards, |boards| boards.iter().any(Board::is_shut_out));
        turn_for(Duration::from_millis(100), &mut boards);
        assert_eq!(boards.each_ref().map(Board::is_shut_out), [false, true]);
    }
}

#[test]
fn a_third_board_shuts_out_one_of_two_twins_that_do_not_know_each_other() {
    for witness in [1, 10] {
        let witness = Board::new(witness, &[]);
        let mut boards = [Board::start(9, 3, 0, &[witness.port()]), witness];
        turn_until("a link", &mut boards, |boards| boards[1].linked() == [9]);
        let [original, witness] = boards;
        let mut boards = [original, Board::start(9, 2, 0, &[witness.port()]), witness];
        turn_until("the clone's end", &mut boards, |boards| boards[1].is_shut_out());
        turn_until("the original's link", &mut boards, |boards| {
            boards[2].links.links.get(&9).is_some_and(|link| link.start == 3)
        });
        assert!(!boards[0].is_shut_out() && boards[1].linked().is_empty());
    }
}

#[test]
fn a_peer_that_accepts_connections_and_sends_no_handshake_is_stalled() {
    let frozen = Board::new(2, &[]);
    let mut boards = [Board::new(1, &[frozen.port()])];
    turn_until("a stall", &mut boards, |boards| boards[0].links.stalled_peer().is_some());
    drop(frozen);
    turn_until("its end", &mut boards, |boards| boards[0].links.stalled_peer().is_none());
}

/// Runs the startup check on `first` while driving `second`. Returns the result, and `second`.
fn check_for_clones(
    first: &mut Board,
    second: Board,
    brings: Option<u64>,
) -> (Option<DataDirectoryConflict>, Board) {
    let is_over = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        let other = scope.spawn(|| {
            let mut boards = [second];
            while !is_over.load(std::sync::atomic::Ordering::Relaxed) {
                boards[0].turn();
            }
            let [second] = boards;
            second
        });
        let found = first.links.check_for_clones(brings, WAIT_MAX);
        is_over.store(true, std::sync::atomic::Ordering::Relaxed);
        (found, other.join().unwrap())
    })
}

#[test]
fn a_board_looks_whether_another_one_goes_on_with_what_it_has() {
    let mut lives = Board::new(9, &[]);
    lives.links.join(5);
    let port = lives.port();
    let found = |board, brings, lives| {
        let (found, lives) = check_for_clones(&mut Board::start(board, 1, 0, &[port]), lives, brings);
        assert_eq!(lives.events, [], "it hears nothing of that");
        let why =
            found.map(|(DataDirectoryConflict::Twin { why } | DataDirectoryConflict::Cluster { why })| why);
        (why.map(|text| text.split_once(' ').unwrap().1.to_owned()), lives)
    };
    let copy = Some("is running with a copy of this data directory".to_owned());
    let restored = Some("is still running with the state from which this one was copied".to_owned());
    let (on_a_copy, lives) = found(9, None, lives);
    let (on_another, lives) = found(8, None, lives);
    let (with_a_state, lives) = found(8, Some(8), lives);
    let (with_its_state, lives) = found(8, Some(5), lives);
    assert_eq!([on_a_copy, on_another, with_a_state, with_its_state], [copy, None, None, restored]);

    // After the check, links open normally.
    let mut next = Board::new(7, &[port]);
    let (found, lives) = check_for_clones(&mut next, lives, None);
    assert_eq!(found, None);
    turn_until("a link", &mut [next, lives], |boards| boards.iter().all(|board| board.linked().len() == 1));
}

#[test]
fn one_of_two_copies_that_begin_together_goes_on() {
    for round in 0..12 {
        let ports = [0; 2].map(|_| TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port());
        let decided = Arc::new(std::sync::atomic::AtomicUsize::new(0));
        // The second board starts before, during or after the first board's check.
        let checks = [([1, 3][round % 2], 0, ports[0]), (2, round as u64 * 2, ports[1])].map(
            |(start, after_ms, port)| {
                let decided = Arc::clone(&decided);
                std::thread::spawn(move || {
                    std::thread::sleep(Duration::from_millis(after_ms));
                    let mut board = Board::start(9, start, port, &ports);
                    let found = board.links.check_for_clones(None, WAIT_MAX);
                    decided.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                    while found.is_none() && decided.load(std::sync::atomic::Ordering::Relaxed) < 2 {
                        board.turn();
                    }
                    found.is_none()
                })
            },
        );
        let continues = checks.map(|check| check.join().unwrap());
        assert!(continues[0] != continues[1], "round {round}: {continues:?}");
    }
}

#[test]
fn a_copy_that_was_to_give_way_and_went_on_is_found() {
    let mut lower = [Board::start(9, 1, 0, &[])];
    let port = lower[0].port();
    lower[0].links.twins.begin_check();
    let greater =
        std::thread::spawn(move || Board::start(9, 2, 0, &[port]).links.check_for_clones(None, WAIT_MAX));
    // The other board may already have dialled again.
    turn_until("a first answer", &mut lower, |lower| {
        (lower[0].links.connections.len() as u64) < lower[0].links.connections_made
    });
    // The board stalls before it goes on.
    std::thread::sleep(Duration::from_millis(500));
    lower[0].links.twins.end_check();
    turn_until("a decision", &mut lower, |_| greater.is_finished());
    assert!(greater.join().unwrap().is_some());
}

#[test]
fn a_peer_that_does_not_read_blocks_nothing_and_its_queue_is_bounded() {
    let [mut first, second] = pair();
    let frame = Bytes::from(vec![1; 1024 * 1024]);
    let sent = 64;
    for _ in 0..sent {
        first.links.send(2, frame.clone());
        first.turn();
    }
    let status = first.links.status();
    let dropped = status.links[0].frames_dropped;
    assert!(dropped > 0, "{status:?}");
    assert!(
        first
            .links
            .connections
            .values()
            .all(|contact| contact.connection.outgoing_bytes() <= QUEUE_BYTES_MAX)
    );
    assert_eq!(first.alarms("link-full"), 1, "once");
    let mut boards = [first, second];
    turn_until("the rest", &mut boards, |boards| boards[1].frames().len() as u64 == sent - dropped);
}

#[test]
fn a_frame_larger_than_the_queue_displaces_no_heartbeat() {
    let mut boards = pair();
    for bytes in [10, QUEUE_BYTES_MAX + 1, 10] {
        boards[0].links.send(2, vec![1; bytes].into());
    }
    assert_eq!(boards[0].links.status().links[0].frames_dropped, 0);
    turn_until("all frames", &mut boards, |boards| boards[1].frames().len() == 3);
}

#[test]
fn a_blocked_turn_is_woken() {
    let [first, mut second] = pair();
    let waker = first.links.waker().clone();
    // Echoes each frame, and stops at an empty one.
    let echo = std::thread::spawn(move || {
        let mut links = first.links;
        loop {
            links.turn(None);
            while let Some(event) = links.poll_event() {
                match event {
                    LinkEvent::Frame { frame, .. } if frame.is_empty() => return links,
                    LinkEvent::Frame { board, frame } => links.send(board, frame),
                    _ => {}
                }
            }
        }
    });
    for _ in 0..3 {
        waker.wake_by_ref();
    }
    second.links.send(1, Bytes::from_static(b"?"));
    let mut boards = [second];
    turn_until("an answer", &mut boards, |boards| boards[0].frames() == [b"?"]);
    boards[0].links.send(1, Bytes::new());
    boards[0].turn();
    echo.join().unwrap();
}
