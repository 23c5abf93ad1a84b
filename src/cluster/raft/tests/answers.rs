//! Which answers of the other boards a leader or a candidate counts. The test acts as those boards.

use bytes::Bytes;

use super::*;

const NOW: Instant = Instant::from_secs(1000);
/// The index of the first entry of the leader's term.
const FIRST: u64 = 2;
/// The last entry of all boards before the election.
const LAST: EntryPosition = EntryPosition { term: 1, index: FIRST - 1 };

/// Board 1 as the leader, with a disk that syncs at once.
struct LeaderBench {
    raft: Raft,
    /// The round of the latest heartbeat.
    round: u64,
    confirmed: Vec<u64>,
}

impl LeaderBench {
    /// Elects the leader of this many boards, and commits its first entry.
    fn new(boards: u64) -> Self {
        let mut bench = Self::before_election(boards);
        bench.receive(2, Rpc::TimeoutNow);
        for board in 2..=boards {
            bench.grant_vote(board, ElectionKind::HandedOver);
        }

        for board in 2..=boards {
            bench.acknowledge(board, FIRST, 0);
        }
        assert_eq!(bench.raft.committed(), FIRST);
        bench
    }

    fn before_election(boards: u64) -> Self {
        let start = RaftStart {
            id: BoardId(1),
            term_and_vote: TermAndVote { term: 1, vote: 0 },
            folded: FoldedPrefix { position: LAST, members: Members::new((1..=boards).map(BoardId)) },
            entries: Vec::new(),
            lost_end: None,
            seed: 0,
        };
        Self { raft: Raft::new(NOW, start), round: 0, confirmed: Vec::new() }
    }

    fn grant_vote(&mut self, board: u64, election: ElectionKind) {
        let rpc = Rpc::VoteGranted { election, last: LAST, committed: 1, runtime_ms: 0, runtime_term: 0 };
        let message = RaftMessage { term: LAST.term + 1, rpc };
        self.input(RaftInput::Message { from: BoardId(board), message });
    }

    fn acknowledge(&mut self, board: u64, index: u64, round: u64) {
        self.receive(board, Rpc::AppendAck { synced: index, held: index, round });
    }

    fn receive(&mut self, board: u64, rpc: Rpc) {
        let message = RaftMessage { term: self.raft.term(), rpc };
        self.input(RaftInput::Message { from: BoardId(board), message });
    }

    fn input(&mut self, input: RaftInput) {
        self.raft.handle_input(NOW, input);
        self.drain();
    }

    fn drain(&mut self) {
        while let Some(output) = self.raft.poll_output() {
            match output {
                RaftOutput::Write(_) => self.raft.handle_written(NOW),
                RaftOutput::Event(RaftEvent::Confirmed { question }) => self.confirmed.push(question),
                RaftOutput::Event(RaftEvent::Send { message, .. }) => {
                    if let Rpc::AppendEntries { round, .. } = message.rpc {
                        self.round = round;
                    }
                }
                _ => {}
            }
        }
    }
}

#[test]
fn a_leader_that_is_cut_off_is_not_confirmed_by_the_answer_to_an_earlier_heartbeat() {
    let mut leader = LeaderBench::new(3);
    let earlier = leader.round;

    // The followers may have elected another leader since they sent these answers.
    leader.input(RaftInput::Confirm { question: 1 });
    leader.acknowledge(2, FIRST, earlier);
    leader.acknowledge(3, FIRST, earlier);
    assert!(leader.confirmed.is_empty());

    leader.acknowledge(2, FIRST, leader.round);
    assert_eq!(leader.confirmed, [1]);
}

#[test]
fn after_a_log_mismatch_the_earlier_acknowledgements_of_a_follower_commit_nothing() {
    let mut leader = LeaderBench::new(5);
    let round = leader.round;
    let term = leader.raft.term();
    let entry = ReplicatedEntry { term, kind: ReplicatedEntry::FRAME, payload: Bytes::new() };
    let index = leader.raft.propose(NOW, vec![entry]).unwrap();
    leader.drain();

    // Board 2 acknowledges the entry and then loses it, so only two of the five disks have it.
    leader.acknowledge(2, index, round);
    leader.receive(2, Rpc::LogMismatch { common: FIRST, round });
    leader.acknowledge(3, index, round);
    assert_eq!(leader.raft.committed(), FIRST);

    leader.acknowledge(2, index, round);
    assert_eq!(leader.raft.committed(), index);
}

#[test]
fn a_pre_vote_that_arrives_during_the_election_is_not_a_vote() {
    let mut candidate = LeaderBench::before_election(3);
    candidate.raft.campaign(NOW, ElectionKind::PreVote);
    candidate.grant_vote(2, ElectionKind::PreVote);
    assert_eq!(candidate.raft.term(), LAST.term + 1);

    candidate.grant_vote(3, ElectionKind::PreVote);
    assert!(matches!(candidate.raft.role, Role::Candidate(_)));
}
