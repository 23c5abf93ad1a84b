use std::thread::JoinHandle;
use std::time::Instant as WallInstant;

use fogfun_cluster::checkpoint::CheckpointHash;
use fogfun_cluster::peer_info::PeerInfo;
use fogfun_cluster::repair::RepairHistory;
use fogfun_cluster::{
    EntryPosition, FoldedPrefix, MemberSettings, MemberStart, RaftStart, ReplicatedInput, membership,
};
use fogfun_core::state::epoch::{Epoch, EpochTimestamp};
use fogfun_store::{LogEntry, LogFill, ReplicatedEntry, StoreCommand, StoreEvent, TermAndVote};

use super::*;
use crate::cluster::key::ClusterKey;

/// An in-memory disk that syncs immediately and outlives the process.
#[derive(Clone, Default)]
struct Disk {
    folded: FoldedPrefix,
    term_and_vote: TermAndVote,
    entries: Vec<ReplicatedEntry>,
    checkpoint: Option<CheckpointHash>,
    repaired_ms: Option<u64>,
    /// The data directory. Without one, each process has an empty one.
    data: Option<PathBuf>,
}

/// A board's process: a member thread with its links, and its outputs so far.
struct Board {
    id: u64,
    port: u16,
    disk: Arc<Mutex<Disk>>,
    inbox: Arc<Inbox<MemberCommand>>,
    outputs: Arc<Mutex<Vec<MemberOutput>>>,
    thread: Option<JoinHandle<()>>,
}

const WAIT_MAX: Duration = Duration::from_secs(20);

impl Board {
    fn start(id: u64, port: u16, peers: &[String], disk: Arc<Mutex<Disk>>) -> Self {
        let key = ClusterKey::parse(KEY).unwrap();
        let links = PeerLinks::open(&key, id, fastrand::u64(..), port, peers).unwrap();
        let port = links.port();
        let Disk { folded, term_and_vote, entries, checkpoint, repaired_ms, data } =
            disk.lock().unwrap().clone();
        let raft = RaftStart { id: BoardId(id), term_and_vote, folded, entries, lost_end: None, seed: id };
        let inbox = Arc::<Inbox<MemberCommand>>::default();
        let outputs = Arc::<Mutex<Vec<MemberOutput>>>::default();
        let own_disk = Arc::clone(&disk);
        let own_inbox = Arc::clone(&inbox);
        let own_outputs = Arc::clone(&outputs);
        let emit = move |event| match event {
            MemberReport::Member(MemberOutput::Replicated(ReplicatedOutput::Store(
                StoreCommand::Write { follows, entries, term_and_vote },
            ))) => {
                let mut disk = own_disk.lock().unwrap();
                disk.entries.truncate(usize::try_from(follows).unwrap());
                disk.entries.extend(entries);
                disk.term_and_vote = term_and_vote.unwrap_or(disk.term_and_vote);
                let synced = disk.entries.len() as u64;
                own_inbox.input(ReplicatedInput::Store(StoreEvent::Appended { synced, log: LogFill::Room }));
            }
            MemberReport::Member(MemberOutput::Replicated(ReplicatedOutput::Store(
                StoreCommand::FoldUpTo { .. },
            ))) => {
                let epoch = Epoch(0);
                let log = LogFill::Room;
                let folded = StoreEvent::Folded { epoch, complete: true, log, damage: None, digest: None };
                own_inbox.input(ReplicatedInput::Store(folded));
            }
            MemberReport::Member(output) => own_outputs.lock().unwrap().push(output),
            _ => {}
        };
        let checkpoint_every = Ticks::from_secs(600);
        let start = MemberStart {
            raft,
            log: LogFill::Room,
            checkpoint,
            checkpoint_every,
            committed: 0,
            base_reaches: 0,
            write_blocked: None,
        };
        let member = Member::new(
            now(),
            start,
            MemberSettings {
                membership: membership::MembershipSettings {
                    boards: 3,
                    replace_after: Ticks::from_secs(20),
                    left_behind: None,
                    brings: None,
                    at_seconds: 0,
                    served: Vec::new(),
                },
                repairs: RepairHistory::default(),
                failure: None,
                takeovers: 0,
                about: PeerInfo { repaired_ms, ..PeerInfo::default() },
                wall_ms: wall_ms(),
                sessions: 0,
            },
        );
        let empty = tempfile::tempdir().unwrap();
        let wiring = MemberWiring {
            inbox: Arc::clone(&inbox),
            emit: Box::new(emit),
            replace: Box::new(|_| {}),
            store: Arc::default(),
            set_aside: Vec::new(),
            names: BoardNames::read(data.as_deref().unwrap_or(empty.path())),
            support: StoredCapabilities::read(empty.path()),
        };
        let member = MemberThread::new(member, links, wiring);
        let thread = Some(std::thread::spawn(move || member.run()));
        Self { id, port, disk, inbox, outputs, thread }
    }

    fn has_output(&self, is_wanted: impl Fn(&MemberOutput) -> bool) -> bool {
        self.outputs.lock().unwrap().iter().any(is_wanted)
    }

    fn leads(&self) -> bool {
        self.has_output(|output| matches!(output, MemberOutput::Leads { .. }))
            && !self.has_output(|output| matches!(output, MemberOutput::Restart(_)))
    }

    /// Closes the board's sockets and drops its memory, as SIGKILL would.
    fn kill(&mut self) {
        self.inbox.push(MemberCommand::Status(Box::new(|_| std::panic::resume_unwind(Box::new("killed")))));
        self.thread.take().unwrap().join().unwrap_err();
    }

    /// Ends the board's thread, as its node does after a clean stop.
    fn end(&mut self) {
        self.inbox.input(MemberInput::End);
        self.thread.take().unwrap().join().unwrap();
    }

    fn may_stop(&self) -> bool {
        self.has_output(|output| matches!(output, MemberOutput::MayStop))
    }

    fn status(&self) -> ClusterStatus {
        let (answer, answered) = std::sync::mpsc::channel();
        self.inbox.push(MemberCommand::Status(Box::new(move |status| answer.send(status).unwrap())));
        answered.recv_timeout(WAIT_MAX).unwrap()
    }

    /// The number of boards that this one reaches, including itself.
    fn boards_here(&self) -> usize {
        self.status().boards.iter().filter(|it| it.away_ms.is_none()).count()
    }

    fn committed(&self) -> usize {
        let outputs = self.outputs.lock().unwrap();
        outputs
            .iter()
            .filter(|output| {
                matches!(
                    output,
                    MemberOutput::Replicated(ReplicatedOutput::Coordinator(StoreEvent::Appended { .. }))
                )
            })
            .count()
    }

    /// Appends epochs as a node does, each after the previous one is committed.
    fn append(&self, epochs: std::ops::RangeInclusive<u64>) {
        for epoch in epochs {
            let before = self.committed();
            let epoch = Epoch(epoch);
            let time = EpochTimestamp::default();
            let frame = LogEntry::Frame { view: 1, epoch, time, sections: Vec::new() };
            self.inbox.input(ReplicatedInput::Coordinator(StoreCommand::Append(vec![frame])));
            wait_until("a commit", || self.committed() > before);
        }
    }
}

const KEY: &str = "fogfun0707070707070707070707070707070707070707070707070707070707070707d6655631";

fn wait_until(what: &str, holds: impl Fn() -> bool) -> Duration {
    let begin = WallInstant::now();
    while !holds() {
        assert!(begin.elapsed() < WAIT_MAX, "in vain: {what}");
        std::thread::sleep(Duration::from_millis(1));
    }
    begin.elapsed()
}

fn leader(boards: &[Board]) -> Option<usize> {
    boards.iter().position(|board| board.thread.is_some() && board.leads())
}

fn frames(board: &Board) -> Vec<ReplicatedEntry> {
    let disk = board.disk.lock().unwrap();
    disk.entries.iter().filter(|entry| entry.kind == ReplicatedEntry::FRAME).cloned().collect()
}

/// Starts three boards on these disks, and returns them with their addresses.
fn three(disks: [Disk; 3]) -> (Vec<Board>, Vec<String>) {
    let mut boards = Vec::new();
    let mut peers = Vec::new();
    for (id, disk) in [5, 3, 8].into_iter().zip(disks) {
        let board = Board::start(id, 0, &peers, Arc::new(Mutex::new(disk)));
        peers.push(format!("127.0.0.1:{}", board.port));
        boards.push(board);
    }
    (boards, peers)
}

#[test]
fn three_boards_found_a_cluster_and_go_on_without_the_one_that_led() {
    let (mut boards, peers) = three(Default::default());
    wait_until("a leader", || leader(&boards).is_some());
    let first = leader(&boards).unwrap();
    boards[first].inbox.input(ReplicatedInput::Built);
    boards[first].append(1..=20);

    boards[first].kill();
    let pause = wait_until("another leader", || leader(&boards).is_some());
    assert!(pause < Duration::from_millis(500), "a closed connection is acted on at once: {pause:?}");
    eprintln!("another board led {pause:?} after the death");
    let second = leader(&boards).unwrap();
    assert_eq!(frames(&boards[second]).len(), 20, "what was committed is there");
    boards[second].inbox.input(ReplicatedInput::Built);
    boards[second].append(21..=40);

    // The first leader comes back and catches up.
    let Board { id, port, ref disk, .. } = boards[first];
    boards[first] = Board::start(id, port, &peers, Arc::clone(disk));
    wait_until("a third copy", || frames(&boards[first]).len() == 40);

    // An exiting leader hands over.
    boards[second].end();
    wait_until("a third leader", || leader(&boards).is_some());
    let third = leader(&boards).unwrap();
    assert_eq!(frames(&boards[third]), frames(&boards[second]));
    boards.iter_mut().filter(|board| board.thread.is_some()).for_each(Board::kill);
}

#[test]
fn boards_that_are_down_since_the_start_are_named_after_their_peers() {
    let (mut boards, peers) = three(Default::default());
    wait_until("a leader", || leader(&boards).is_some());
    let at = leader(&boards).unwrap();
    wait_until("its log", || !boards[at].disk.lock().unwrap().entries.is_empty());
    boards.iter_mut().for_each(Board::kill);
    let Board { id, port, ref disk, .. } = boards[at];
    let mut alone = Board::start(id, port, &peers, Arc::clone(disk));
    assert!(alone.status().starting);
    let other = boards[(at + 1) % 3].port.to_string();
    wait_until("names", || {
        alone.status().boards.iter().filter(|board| board.name.contains(&other)).count() == 2
    });
    wait_until("the end of its start", || !alone.status().starting);
    alone.kill();
}

#[test]
fn a_restarted_board_knows_the_names_of_the_others_at_once() {
    let data = tempfile::tempdir().unwrap();
    let disk = Disk { data: Some(data.path().to_owned()), ..Disk::default() };
    let (mut boards, peers) = three([Disk::default(), Disk::default(), disk]);
    let is_saved = || BoardNames::read(data.path()).get(BoardId(5)).as_ref() == Some(&peers[0]);
    let has_both = || is_saved() && BoardNames::read(data.path()).get(BoardId(3)).as_ref() == Some(&peers[1]);
    wait_until("names and log", || has_both() && !boards[2].disk.lock().unwrap().entries.is_empty());
    boards.iter_mut().for_each(Board::kill);
    let mut alone = Board::start(8, 0, &[], Arc::clone(&boards[2].disk));
    let names: Vec<_> = alone.status().boards.into_iter().map(|board| board.name).collect();
    assert_eq!(names, [&peers[1], &peers[0], "this board"]);
    alone.kill();
}

#[test]
fn a_board_says_that_it_waits_while_the_others_hang_with_open_links() {
    let (mut boards, _) = three(Default::default());
    wait_until("a leader", || leader(&boards).is_some());
    wait_until("the end of the start", || !boards[0].status().starting);
    let gate = Arc::new(Mutex::new(()));
    let closed = gate.lock().unwrap();
    for board in &boards[1..] {
        let gate = Arc::clone(&gate);
        board.inbox.push(MemberCommand::Status(Box::new(move |_| drop(gate.lock()))));
    }
    wait_until("its reason", || boards[0].status().waits.is_some());
    drop(closed);
    wait_until("a leader again", || boards[0].status().waits.is_none());
    boards.iter_mut().for_each(Board::kill);
}

#[test]
fn a_board_stops_when_the_others_can_go_on() {
    let (mut boards, peers) = three(Default::default());
    wait_until("a leader", || leader(&boards).is_some());
    wait_until("all links", || boards[1].boards_here() == 3);
    boards[0].kill();
    wait_until("the end of one link", || boards[1].boards_here() == 2);
    boards[1].inbox.input(MemberInput::Leave);
    boards[1].status();
    assert!(!boards[1].may_stop(), "the third could not go on alone");

    let Board { id, port, ref disk, .. } = boards[0];
    boards[0] = Board::start(id, port, &peers, Arc::clone(disk));
    wait_until("its end", || boards[1].may_stop());
    boards.iter_mut().for_each(Board::kill);
}

#[test]
fn when_all_boards_stop_the_leader_commits_and_goes_first() {
    let (mut boards, _) = three(Default::default());
    wait_until("a leader", || leader(&boards).is_some());
    wait_until("all links", || boards.iter().all(|board| board.boards_here() == 3));
    let active = leader(&boards).unwrap();
    let standby = (active + 1) % 3;
    boards[(active + 2) % 3].kill();
    wait_until("the end of its links", || [standby, active].iter().all(|&it| boards[it].boards_here() == 2));

    boards[standby].inbox.input(MemberInput::Leave);
    boards[active].inbox.input(MemberInput::Leave);
    wait_until("the leader's turn", || boards[active].may_stop());
    boards[active].append(1..=1);
    assert!(!boards[standby].may_stop());

    boards[active].end();
    wait_until("the standby's turn", || boards[standby].may_stop());
    assert!(!boards[standby].leads());
    boards[standby].kill();
}

#[test]
fn two_boards_with_state_stay_apart_and_a_third_waits_for_the_operator() {
    let disk = |id| Disk {
        folded: FoldedPrefix {
            members: fogfun_cluster::Members::founder(BoardId(id), 0, 0),
            ..FoldedPrefix::default()
        },
        ..Disk::default()
    };
    let (mut boards, _) = three([disk(5), disk(3), Disk::default()]);
    let waits = |board: &Board| board.status().waits.unwrap_or_default().contains("have separate data");
    wait_until("the third to hear of both", || waits(&boards[2]));
    for board in &boards[..2] {
        wait_until("a leader of its own", || board.leads());
        wait_until("the other's refusal", || board.status().refused.len() == 1);
        assert_eq!(board.status().boards.len(), 1);
    }
    boards.iter_mut().for_each(Board::kill);
}

#[test]
fn a_comparison_is_not_shown_once_a_member_or_a_base_is_replaced() {
    let compared = |index, repaired_ms, wait: Duration| {
        let position = EntryPosition { term: index, index };
        let checkpoint = Some(CheckpointHash { position, digest: 7, runtime_ms: 0 });
        let disk = Disk { checkpoint, repaired_ms, ..Disk::default() };
        let (mut boards, _) = three([disk.clone(), disk.clone(), disk]);
        let has_gossip = |status: ClusterStatus| {
            status.committed > 1 && status.boards.iter().all(|board| board.version.is_some())
        };
        wait_until("a commit", || has_gossip(boards[0].status()));
        let begin = WallInstant::now();
        let same = || boards[0].status().compared.map(|compared| compared.same.len());
        wait_until("two rounds of gossip", || same() == Some(3) || begin.elapsed() >= wait);
        let same = same();
        boards.iter_mut().for_each(Board::kill);
        same
    };
    // Entry 1 names the members.
    assert_eq!(compared(1, Some(1), WAIT_MAX), Some(3));
    let two_rounds = Duration::from_secs(3);
    assert_eq!([compared(0, None, two_rounds), compared(1, Some(u64::MAX), two_rounds)], [None, None]);
}

#[test]
fn idle_boards_fold_for_one_whose_base_does_not_open() {
    let (mut boards, peers) = three(Default::default());
    wait_until("three members", || boards.iter().all(|board| board.status().committed > 1));
    boards[0].kill();
    let mut links = PeerLinks::open(&ClusterKey::parse(KEY).unwrap(), 99, 1, 0, &peers).unwrap();
    let about = PeerInfo { folded: 2, ..PeerInfo::default() };
    let source = rescue::find_source(&mut links, BoardId(5), about).unwrap();
    let status = boards.iter().find(|board| board.id == source).unwrap().status();
    let own = status.boards.iter().find(|board| board.name == "this board").unwrap();
    assert!(own.folded >= Some(2), "{own:?}");
    boards[1..].iter_mut().for_each(Board::kill);
}
