use std::collections::BTreeMap;

use super::*;

/// Boards 1, 2, … with links between some of them.
struct Cluster {
    now: Instant,
    tables: BTreeMap<BoardId, GossipTable>,
    links: BTreeSet<(BoardId, BoardId)>,
    members: Members,
    /// The value that each board reports besides its links.
    synced: BTreeMap<BoardId, u64>,
    bytes: usize,
}

impl Cluster {
    fn new(boards: u64) -> Self {
        let now = Instant::from_secs(9);
        let boards = (1..=boards).map(BoardId);
        let table = |board| (board, GossipTable::new(now, board, 1_000, PeerInfo::default()));
        let tables = boards.clone().map(table).collect();
        let members = Members::new(boards);
        let links = BTreeSet::new();
        let synced = BTreeMap::new();
        Self { now, tables, links, members, synced, bytes: 0 }
    }

    fn link(&mut self, one: u64, other: u64) {
        for (from, to) in [(one, other), (other, one)].map(|(from, to)| (BoardId(from), BoardId(to))) {
            self.links.insert((from, to));
            self.tables.get_mut(&from).unwrap().handle_opened(to);
        }
        self.deliver(|_| true);
    }

    fn cut(&mut self, one: u64, other: u64) {
        let is_cut = |(from, to): &(BoardId, BoardId)| [(one, other), (other, one)].contains(&(from.0, to.0));
        self.links.retain(|link| !is_cut(link));
    }

    fn peer_info(&self, board: BoardId) -> PeerInfo {
        let hears = self.links.iter().filter(|(from, _)| *from == board).map(|(_, to)| *to).collect();
        PeerInfo { synced: self.synced.get(&board).copied().unwrap_or(0), hears, ..PeerInfo::default() }
    }

    fn deliver(&mut self, mut arrives: impl FnMut(BoardId) -> bool) {
        let boards: Vec<BoardId> = self.tables.keys().copied().collect();
        for from in boards {
            while let Some((to, bytes)) = self.tables.get_mut(&from).unwrap().poll_output() {
                self.bytes += bytes.len();
                if arrives(to) && self.links.contains(&(from, to)) {
                    self.tables.get_mut(&to).unwrap().handle_gossip(&bytes).unwrap();
                }
            }
        }
    }

    fn pass(&mut self, turns: u64, mut arrives: impl FnMut(BoardId) -> bool) {
        for _ in 0..turns {
            self.now += TURN_EVERY;
            for board in self.tables.keys().copied().collect::<Vec<_>>() {
                let peer_info = self.peer_info(board);
                self.tables.get_mut(&board).unwrap().handle_timeout(self.now, peer_info, &self.members);
            }
            self.deliver(&mut arrives);
        }
    }

    /// Whether `board` has the current row of board `of`.
    fn knows(&self, board: u64, of: u64) -> bool {
        self.tables[&BoardId(board)].get(BoardId(of)) == Some(&self.peer_info(BoardId(of)))
    }

    fn is_settled(&self) -> bool {
        let boards = || self.tables.keys().map(|board| board.0);
        boards().all(|board| boards().all(|of| self.knows(board, of)))
    }
}

#[test]
fn a_board_hears_through_a_third_of_one_that_it_does_not_hear() {
    let mut cluster = Cluster::new(3);
    cluster.link(1, 2);
    cluster.link(2, 3);
    cluster.pass(3, |_| true);
    assert!(cluster.is_settled());
    cluster.synced.insert(BoardId(3), 7);
    cluster.pass(2, |_| true);
    assert!(cluster.knows(1, 3), "{:?}", cluster.tables[&BoardId(1)].get(BoardId(3)));
    let hears = |board: u64| cluster.tables[&BoardId(1)].get(BoardId(board)).unwrap().hears.clone();
    assert_eq!([hears(2), hears(3)], [[1, 3].map(BoardId).into(), [BoardId(2)].into()]);
}

#[test]
fn all_boards_know_the_same_in_the_end_whatever_is_lost() {
    for seed in 0..crate::effort::quick_or_thorough(30, 300) {
        let mut random = fastrand::Rng::with_seed(seed);
        let boards = random.u64(3..=7);
        let mut cluster = Cluster::new(boards);
        // A permanent chain of links, and others that come and go.
        (1..boards).for_each(|board| cluster.link(board, board + 1));
        for _ in 0..30 {
            let one = random.u64(1..=boards);
            let other = random.u64(1..=boards);
            match random.u8(0..3) {
                0 if one != other => cluster.link(one, other),
                1 if one.abs_diff(other) > 1 => cluster.cut(one, other),
                _ => drop(cluster.synced.insert(BoardId(one), random.u64(..))),
            }
            cluster.pass(1, |_| random.bool());
        }
        cluster.pass(10 * 6 * 7, |_| true);
        assert!(cluster.is_settled(), "seed {seed}");
    }
}

#[test]
fn an_idle_cluster_is_quiet() {
    let mut cluster = Cluster::new(3);
    [(1, 2), (1, 3), (2, 3)].into_iter().for_each(|(one, other)| cluster.link(one, other));
    cluster.pass(20, |_| true);
    cluster.bytes = 0;
    cluster.pass(60, |_| true);
    assert!(cluster.bytes < 60 * 50, "{} bytes in a minute", cluster.bytes);
}

#[test]
fn a_board_whose_clock_was_set_back_is_believed() {
    let mut cluster = Cluster::new(3);
    [(1, 2), (1, 3), (2, 3)].into_iter().for_each(|(one, other)| cluster.link(one, other));
    cluster.synced.insert(BoardId(1), 5);
    cluster.pass(3, |_| true);
    let peer_info = PeerInfo { version: "2".to_owned(), ..PeerInfo::default() };
    cluster.tables.insert(BoardId(1), GossipTable::new(cluster.now, BoardId(1), 3, peer_info));
    cluster.synced.insert(BoardId(1), 4);
    cluster.cut(1, 2);
    cluster.link(1, 2);
    cluster.pass(3, |_| true);
    assert!(cluster.is_settled(), "{:?}", cluster.tables[&BoardId(2)].get(BoardId(1)));
}

#[test]
fn foreign_peers_are_forgotten_and_garbage_is_refused() {
    let mut cluster = Cluster::new(2);
    cluster.link(1, 2);
    let foreign_peer = |board| PeerEntry { board: BoardId(board), number: 1, peer_info: PeerInfo::default() };
    let foreign_peers: Vec<PeerEntry> = (10..99).map(foreign_peer).collect();
    let table = cluster.tables.get_mut(&BoardId(1)).unwrap();
    table.handle_gossip(&encode(foreign_peers.iter())).unwrap();
    assert_eq!(table.rows.len(), BOARDS_MAX);
    assert_eq!(table.handle_gossip(b"garbage"), Err(MalformedPeerInfo));
    assert_eq!(table.handle_gossip(&vec![0x80; TABLE_BYTES_MAX + 1]), Err(MalformedPeerInfo));
    cluster.pass(1, |_| true);
    assert_eq!(cluster.tables[&BoardId(1)].rows.len(), 2);
}

#[test]
fn a_later_version_may_say_more() {
    let mut bytes = minicbor::Encoder::new(Vec::new());
    bytes.array(1).unwrap().array(4).unwrap().u64(7).unwrap().u64(1).unwrap();
    // The fields of this version are followed by two unknown ones, and its row by one.
    bytes.array(102).unwrap().str("attic").unwrap().str("9.0").unwrap().u64(1).unwrap();
    bytes.array(0).unwrap().u64(5).unwrap().u64(4).unwrap().array(0).unwrap();
    for _ in 7..100 {
        bytes.null().unwrap();
    }
    bytes.map(1).unwrap().u8(1).unwrap().str("new").unwrap().str("newer").unwrap().str("newest").unwrap();
    let mut table = GossipTable::new(Instant::MIN, BoardId(1), 1, PeerInfo::default());
    table.handle_gossip(bytes.writer()).unwrap();
    assert_eq!(
        table.get(BoardId(7)).map(|peer_info| (&peer_info.host[..], peer_info.synced)),
        Some(("attic", 5))
    );
}

#[test]
fn a_repair_withdraws_a_boards_earlier_digests() {
    let members = Members::new([1, 2, 3].map(BoardId));
    let mut table = GossipTable::new(Instant::MIN, BoardId(9), 1, PeerInfo::default());
    let mut differing = |board, number, index, digest, repaired_ms| {
        let position = crate::EntryPosition { term: 1, index };
        let checkpoint = Some(CheckpointHash { position, digest, runtime_ms: 0 });
        let peer_info = PeerInfo { checkpoint, repaired_ms, ..PeerInfo::default() };
        table
            .handle_gossip(&encode([PeerEntry { board: BoardId(board), number, peer_info }].iter()))
            .unwrap();
        table.checkpoints().whole(&members).map_or(0, |whole| whole.other.len())
    };
    assert_eq!(
        [differing(1, 1, 5, 7, None), differing(2, 1, 5, 7, None), differing(3, 1, 5, 8, None)],
        [0, 0, 1]
    );
    assert_eq!([differing(3, 2, 6, 9, None), differing(3, 3, 6, 4, Some(1))], [1, 0]);
}

#[test]
fn code_is_compared_by_name() {
    let with = |code: &[(&str, u64)]| {
        let code = Some(code.iter().map(|(name, hash)| ((*name).to_owned(), *hash)).collect());
        PeerInfo { code, ..PeerInfo::default() }
    };
    let own = with(&[("binary for arm", 1), ("f.py", 2)]);
    assert_eq!(own.other_code(&with(&[("binary for aarch64", 3), ("f.py", 4)])), ["f.py"]);
    assert_eq!(own.other_code(&with(&[("binary for arm", 3), ("f.py", 2)])), ["binary for arm"]);
    assert_eq!(own.other_code(&PeerInfo::default()), ["version of FogFun"]);
}

#[test]
fn support_is_what_all_members_have_and_the_last_result_for_an_unheard_one() {
    const MIB: u64 = 1 << 20;
    let table = |board, row| GossipTable::new(Instant::MIN, BoardId(board), 1, row);
    let mut own = table(1, PeerInfo::for_this_version(900 * MIB));
    let newer = PeerInfo { features: Some(u8::MAX), ..PeerInfo::for_this_version(500 * MIB) };
    let released = PeerInfo { features: Some(16), ..PeerInfo::for_this_version(950 * MIB) };
    for mut other in [table(2, newer), table(3, PeerInfo::default()), table(4, released)] {
        other.handle_opened(BoardId(1));
        own.handle_gossip(&other.poll_output().unwrap().1).unwrap();
    }
    let support = |features, memory_mib: u64| ClusterCapabilities {
        is_short_of_room: false,
        features,
        sizes: SizeLimits::from_memory(memory_mib * MIB),
    };
    let unknown = support(DataFeatures::LAST_RELEASE, 700);
    let found = |boards: &[u64]| own.support(&Members::new(boards.iter().copied().map(BoardId)), unknown);
    assert_eq!(found(&[1]), support(DataFeatures::ALL, 900));
    assert_eq!(found(&[1, 2]), support(DataFeatures::ALL, 500));
    assert_eq!(found(&[1, 2, 3]), support(DataFeatures::LAST_RELEASE, 0));
    assert_eq!(found(&[1, 4]), support(DataFeatures::LAST_RELEASE, 900));
    assert_eq!(found(&[1, 2, 4]), support(DataFeatures::LAST_RELEASE, 500));

    let short = PeerInfo { is_short_of_room: Some(true), ..PeerInfo::default() }.support();
    assert!(found(&[1]).common(short).is_short_of_room);
    assert!(!own.support(&Members::new([1, 9].map(BoardId)), short).is_short_of_room);
    assert_eq!(found(&[1, 5]), unknown);
}

#[test]
fn the_free_space_of_a_majority_leaves_out_the_smallest_boards_and_those_that_are_away() {
    let table = |board, row| GossipTable::new(Instant::MIN, BoardId(board), 1, row);
    let mut own = table(1, PeerInfo::default());
    for (board, free_bytes) in [(2, Some(100)), (3, Some(900)), (4, Some(500)), (5, None)] {
        let mut other = table(board, PeerInfo { free_bytes, ..PeerInfo::default() });
        other.handle_opened(BoardId(1));
        own.handle_gossip(&other.poll_output().unwrap().1).unwrap();
    }
    let found = |voters: &[u64], away: &[u64]| {
        let members = Members::new(voters.iter().copied().map(BoardId));
        let found = own.free_bytes_of_majority(&members, |board| !away.contains(&board.0));
        found.map(|(bytes, board)| (bytes, board.0))
    };

    assert_eq!(found(&[1], &[]), None);
    assert_eq!(found(&[1, 2, 3], &[]), Some((900, 3)));
    assert_eq!(found(&[1, 2, 3], &[3]), Some((100, 2)));
    assert_eq!(found(&[1, 2, 5], &[]), None, "a board of the last release is roomy");
    assert_eq!(found(&[1, 2, 3, 4, 5], &[]), Some((900, 3)));
    assert_eq!(found(&[1, 2, 3, 4, 5], &[5]), Some((500, 4)));
}
