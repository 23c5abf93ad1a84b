//! Boards whose disks have lost entries without a trace or the whole log, or are full at a start.

use super::*;

/// The term of the first leader.
const TERM: u64 = 2;

/// What a board finds whose log has the first leader's first entry and this many frames.
fn found(at: usize, frames: usize) -> MemberStart {
    let entry = |kind| ReplicatedEntry { term: TERM, kind, payload: Bytes::new() };
    let mut entries = vec![entry(ReplicatedEntry::LEADS)];
    entries.resize(1 + frames, entry(ReplicatedEntry::FRAME));
    let raft = RaftStart {
        id: BoardId(at as u64 + 1),
        term_and_vote: TermAndVote { term: TERM, vote: 1 },
        folded: FoldedPrefix {
            position: EntryPosition { term: 1, index: 1 },
            members: Members::new([1, 2, 3].map(BoardId)),
        },
        entries,
        lost_end: None,
        seed: 7 + at as u64,
    };
    MemberStart {
        raft,
        log: LogFill::Room,
        checkpoint: None,
        checkpoint_every: COMPARE_EVERY,
        committed: 0,
        base_reaches: 0,
        write_blocked: None,
    }
}

fn without_log(at: usize) -> MemberStart {
    let mut start = found(at, 0);
    start.raft.entries.clear();
    start.raft.term_and_vote = TermAndVote::default();
    start.raft.lost_end = Some(EntryPosition::ANY);
    start
}

impl Cluster {
    fn restart(&mut self, at: usize, start: MemberStart) {
        let board = &mut self.boards[at];
        board.member = ReplicatedStore::new(self.now, start);
        board.leads = false;
        board.heard.clear();
        self.reconnect(at);
    }

    fn reconnect(&mut self, at: usize) {
        for other in (0..self.boards.len()).filter(|other| *other != at) {
            self.input(at, RaftInput::Opened { board: BoardId(other as u64 + 1) });
            self.input(other, RaftInput::Opened { board: BoardId(at as u64 + 1) });
        }
    }

    /// Commits five frames on boards 0 and 1. Board 1 loses the last three, and leads while board 0 is away.
    fn after_unnoticed_loss(prepare_first: impl FnOnce(&mut Self)) -> Self {
        let mut cluster = Self::led();
        cluster.isolate(2);
        (1..=5).for_each(|epoch| cluster.append(epoch));
        cluster.isolate(0);
        cluster.restart(1, found(1, 2));
        cluster.pass(Duration::from_secs(10));
        assert_eq!(cluster.leader(), Some(1));
        prepare_first(&mut cluster);
        cluster.cut.clear();
        cluster.reconnect(0);
        cluster.pass(Duration::from_secs(2));
        cluster
    }

    /// The number in each contradiction that the board has reported.
    fn contradictions(&self, at: usize) -> Vec<u64> {
        let entries = |output: &ReplicatedOutput| match output {
            ReplicatedOutput::Raft(RaftEvent::Contradicted { entries }) => Some(*entries),
            _ => None,
        };
        self.boards[at].heard.iter().filter_map(entries).collect()
    }
}

#[test]
fn a_running_board_keeps_and_counts_the_committed_entries_that_its_leader_lacks() {
    let cluster = Cluster::after_unnoticed_loss(|_| ());
    assert_eq!(cluster.contradictions(0), [3]);
    assert_eq!(cluster.boards[0].member.raft.last(), EntryPosition { term: TERM, index: 7 });
    assert_eq!(cluster.leader(), Some(1));
}

#[test]
fn a_restarted_board_keeps_and_counts_the_entries_that_its_log_proves_committed() {
    let cluster = Cluster::after_unnoticed_loss(|cluster| cluster.restart(0, found(0, 5)));
    assert_eq!(cluster.contradictions(0), [2], "nothing proves the last frame");
    assert_eq!(cluster.boards[0].member.raft.last(), EntryPosition { term: TERM, index: 7 });
}

#[test]
fn a_noted_commit_protects_the_last_frame() {
    let start = MemberStart { committed: 5, ..found(0, 3) };
    assert_eq!(Cluster::after_unnoticed_loss(|cluster| cluster.restart(0, start)).contradictions(0), [1]);
}

#[test]
fn a_board_that_has_folded_the_lost_entries_notices_their_loss() {
    let cluster = Cluster::after_unnoticed_loss(|cluster| {
        let mut start = found(0, 0);
        start.raft.entries.clear();
        start.raft.folded.position = EntryPosition { term: TERM, index: 7 };
        cluster.restart(0, start);
    });
    assert_eq!(cluster.contradictions(0), [3]);
}

#[test]
fn a_frame_that_may_be_uncommitted_is_truncated_without_a_report() {
    let cluster = Cluster::after_unnoticed_loss(|cluster| cluster.restart(0, found(0, 3)));
    assert_eq!(cluster.contradictions(0), [0; 0]);
    assert_eq!(cluster.boards[0].member.raft.last(), cluster.boards[1].member.raft.last());
}

#[test]
fn a_board_without_its_log_elects_no_board_that_lacks_a_committed_entry() {
    let mut cluster = Cluster::led();
    cluster.isolate(2);
    cluster.append(1);
    cluster.isolate(0);
    cluster.restart(1, without_log(1));
    cluster.pass(Duration::from_secs(30));
    assert_eq!(cluster.leader(), None);

    cluster.cut.clear();
    cluster.pass(Duration::from_secs(10));
    assert_eq!(cluster.leader(), Some(0));
    assert!(!cluster.boards[1].member.status().is_log_damaged);
    cluster.isolate(0);
    cluster.pass(Duration::from_secs(10));
    assert!(matches!(cluster.leader(), Some(1 | 2)), "the repaired board votes again");
}

#[test]
fn a_board_without_its_log_helps_no_leader_until_a_majority_has_told_its_terms() {
    let mut cluster = Cluster::led();
    cluster.isolate(2);
    cluster.restart(1, without_log(1));
    cluster.node_events(0);
    cluster.append(1);
    cluster.pass(Duration::from_secs(5));
    assert_eq!(cluster.node_events(0), ["deposed"], "board 2 may lead in a later term");
}

#[test]
fn a_board_without_its_log_can_be_recovered() {
    let mut cluster = Cluster::led();
    cluster.isolate(1);
    cluster.boards[1].member = ReplicatedStore::new(cluster.now, without_log(1));
    assert!(cluster.boards[1].member.recover(cluster.now, 0));
    cluster.settle();
    assert!(cluster.boards[1].leads && !cluster.boards[1].member.status().is_log_damaged);
}

#[test]
fn a_board_that_starts_on_a_full_disk_follows_and_acknowledges_only_what_it_has_written() {
    let mut cluster = Cluster::led();
    cluster.isolate(2);
    cluster.boards[1].hangs = true;
    cluster.node_events(0);
    cluster.append(1);
    cluster.boards[1].asked = None;
    cluster.restart(1, MemberStart { write_blocked: Some("no space".to_owned()), ..found(1, 1) });
    cluster.pass(Duration::from_secs(2));
    let status = cluster.boards[1].member.status();
    assert_eq!((status.leader, status.write_blocked.as_deref()), (Some(BoardId(1)), Some("no space")));
    assert_eq!(cluster.node_events(0), [""; 0]);

    cluster.answer(1, true);
    assert_eq!(cluster.node_events(0), ["appended 3"]);
}
