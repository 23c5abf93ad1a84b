//! Exhaustive search of the interleavings on three boards, within a budget. At any point a message may arrive
//! or be lost, and a write may be synced or torn by a power cut. Only each link keeps its order.
//!
//! Random runs find the likely bugs; this search finds the remaining ones with short schedules. It runs the
//! real state machine, not a model. Time stands still and timeouts play no part: any board may start an
//! election at any point, and boards vote even while they have a leader.

use std::collections::{BTreeMap, HashSet};
use std::fmt;

use bytes::Bytes;
use foldhash::fast::FixedState;
use xxhash_rust::xxh3::xxh3_64;

use super::disk::{Disk, at};
use super::*;

/// How many events of each limited kind may still happen.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Budget {
    pub(super) elections: u8,
    /// Entries that a leader's node appends, not counting the first entry of each term.
    pub(super) entries: u8,
    pub(super) crashes: u8,
    /// A planted mistake: a vote is sent before it is durable.
    pub(super) is_hasty: bool,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Sender, receiver, and the number of earlier messages that are lost.
    Arrives(usize, usize, usize),
    Synced(usize),
    Stands(usize),
    Appends(usize),
    /// The board, and how many entries of its write in flight survive. `None`: the whole write is lost.
    Crashes(usize, Option<usize>),
}

#[derive(Clone)]
struct Board {
    raft: Raft,
    disk: Disk,
    write: Option<LogWrite>,
    /// Covers the other fields and the board's messages in flight.
    hash: u64,
}

#[derive(Clone)]
struct State {
    boards: [Board; 3],
    /// The messages in flight, by sender and receiver.
    links: [[VecDeque<RaftMessage>; 3]; 3],
    /// The entries that any board has reported as committed, from index 2 on.
    committed: Vec<ReplicatedEntry>,
    leaders: BTreeMap<u64, usize>,
    left: Budget,
    steps: Vec<Step>,
}

fn hash(what: fmt::Arguments<'_>) -> u64 {
    xxh3_64(what.to_string().as_bytes())
}

const NOW: Instant = Instant::from_secs(1000);

impl State {
    fn new(left: Budget) -> Self {
        let members = Members::new((1..=3).map(BoardId));
        let disk = Disk {
            folded: FoldedPrefix { position: EntryPosition { term: 1, index: 1 }, members },
            term_and_vote: TermAndVote { term: 1, vote: 0 },
            ..Disk::default()
        };
        let boards = [0, 1, 2].map(|index| Board::start(index, disk.clone()));
        let links = Default::default();
        let leaders = BTreeMap::new();
        Self { boards, links, committed: Vec::new(), leaders, left, steps: Vec::new() }
    }

    /// Equal states have equal hashes, whichever steps led to them.
    fn hash(&self) -> u64 {
        hash(format_args!("{:?}{:?}", self.boards.each_ref().map(|board| board.hash), self.left))
    }

    fn hash_board(&mut self, index: usize) {
        let Board { raft, disk, write, hash: known } = &mut self.boards[index];
        let Raft { term_and_vote, log, disk: disk_state, role, committed, committed_known, had, .. } = raft;
        let here =
            format_args!("{term_and_vote:?}{log:?}{disk_state:?}{role:?}{committed}{committed_known}{had:?}");
        *known = hash(format_args!(
            "{here}{:?}{:?}{write:?}{:?}",
            disk.term_and_vote, disk.entries, self.links[index]
        ));
    }

    fn steps(&self) -> Vec<Step> {
        let links = (0..3).flat_map(|from| (0..3).map(move |to| (from, to)));
        let arrives = |(from, to): (usize, usize)| {
            (0..self.links[from][to].len()).map(move |lost| Step::Arrives(from, to, lost))
        };
        let mut steps: Vec<Step> = links.flat_map(arrives).collect();
        for (index, Board { raft, write, .. }) in self.boards.iter().enumerate() {
            let leads = matches!(&raft.role, Role::Leader(_));
            steps.extend(write.is_some().then_some(Step::Synced(index)));
            // Boards are symmetric, so board 0 can always be the first candidate.
            let may_stand = index == 0 || self.steps.iter().any(|step| matches!(step, Step::Stands(_)));
            steps.extend((self.left.elections > 0 && !leads && may_stand).then_some(Step::Stands(index)));
            steps.extend((self.left.entries > 0 && leads).then_some(Step::Appends(index)));
            if self.left.crashes > 0 {
                steps.push(Step::Crashes(index, None));
                let entries = write.as_ref().map(|write| write.entries.len());
                steps.extend(
                    entries.into_iter().flat_map(|all| 0..=all).map(|kept| Step::Crashes(index, Some(kept))),
                );
            }
        }
        steps
    }

    /// The next state; `None` if the step has no effect. Panics if an invariant is violated.
    fn after(&self, step: Step) -> Option<Self> {
        let mut next = self.clone();
        next.steps.push(step);
        let index = match step {
            Step::Arrives(from, to, lost) => {
                let message = next.links[from][to].drain(..=lost).next_back()?;
                next.input(to, RaftInput::Message { from: id(from), message });
                to
            }
            Step::Synced(index) => {
                let Board { disk, write, .. } = &mut next.boards[index];
                disk.write(&write.take()?);
                next.boards[index].raft.handle_written(NOW);
                index
            }
            Step::Stands(index) => {
                next.left.elections -= 1;
                let message = RaftMessage { term: next.boards[index].raft.term(), rpc: Rpc::TimeoutNow };
                next.input(index, RaftInput::Message { from: id(index), message });
                index
            }
            Step::Appends(index) => {
                next.left.entries -= 1;
                let raft = &mut next.boards[index].raft;
                let payload = Bytes::from(vec![next.left.entries]);
                raft.propose(
                    NOW,
                    vec![ReplicatedEntry { term: raft.term(), kind: ReplicatedEntry::FRAME, payload }],
                )?;
                index
            }
            Step::Crashes(index, kept) => {
                next.left.crashes -= 1;
                let Board { disk, write, .. } = &mut next.boards[index];
                if let (Some(kept), Some(mut write)) = (kept, write.take()) {
                    write.entries.truncate(kept);
                    disk.write(&write);
                }
                next.boards[index] = Board::start(index, next.boards[index].disk.clone());
                index
            }
        };
        next.drain(index);
        next.forget_answers_to(index);
        (0..3).for_each(|index| next.hash_board(index));
        Some(next)
    }

    /// Drops responses that are older than the receiver's durable term, since they have no effect.
    fn forget_answers_to(&mut self, index: usize) {
        let term = self.boards[index].disk.term_and_vote.term;
        let is_of_use = |message: &RaftMessage| {
            term <= message.term || matches!(message.rpc, Rpc::RequestVote { .. } | Rpc::AppendEntries { .. })
        };
        self.links.iter_mut().for_each(|links| links[index].retain(is_of_use));
    }

    fn input(&mut self, index: usize, input: RaftInput) {
        self.boards[index].raft.handle_input(NOW, input);
    }

    fn drain(&mut self, index: usize) {
        while let Some(output) = self.boards[index].raft.poll_output() {
            match output {
                RaftOutput::Event(RaftEvent::Send { to, message }) => {
                    self.links[index][at(to.0 - 1)].push_back(message);
                }
                RaftOutput::Write(write) => {
                    if self.left.is_hasty
                        && let Some(term_and_vote) = write.term_and_vote
                    {
                        self.boards[index].raft.disk.term_and_vote = term_and_vote;
                        self.boards[index].raft.send_durable_replies(NOW);
                    }
                    self.boards[index].write = Some(write);
                }
                RaftOutput::Committed { index: up_to } => {
                    let log = &self.boards[index].raft.log;
                    for (place, entry) in (2..=up_to).zip(log.from(2, u64::MAX)) {
                        match self.committed.get(at(place - 2)) {
                            Some(known) => assert_eq!(*known, entry, "State Machine Safety: entry {place}"),
                            None => self.committed.push(entry),
                        }
                    }
                }
                _ => {}
            }
        }
        let raft = &self.boards[index].raft;
        if matches!(raft.role, Role::Leader(_)) {
            let leader = *self.leaders.entry(raft.term()).or_insert(index);
            assert_eq!(leader, index, "Election Safety: two leaders in term {}", raft.term());
        }
    }
}

impl Board {
    fn start(index: usize, disk: Disk) -> Self {
        let Disk { term_and_vote, folded, entries, .. } = disk.clone();
        let start = RaftStart { id: id(index), term_and_vote, folded, entries, lost_end: None, seed: 0 };
        Self { raft: Raft::new(NOW, start), disk, write: None, hash: 0 }
    }
}

fn id(index: usize) -> BoardId {
    BoardId(index as u64 + 1)
}

/// The result of a search.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Searched {
    pub(super) states: usize,
    /// The largest number of committed entries in any state.
    pub(super) committed: usize,
}

/// Searches up to `states_max` states breadth-first. An error lists the steps to a violation.
pub(super) fn search(budget: Budget, states_max: usize) -> Result<Searched, String> {
    let mut seen = HashSet::with_hasher(FixedState::default());
    let mut open = VecDeque::from([State::new(budget)]);
    let mut committed = 0;
    while let Some(state) = open.pop_front()
        && seen.len() < states_max
    {
        for step in state.steps() {
            let next = catch_unwind(AssertUnwindSafe(|| state.after(step)));
            let next = next.map_err(|panic| {
                let text = panic.downcast_ref::<String>().cloned().unwrap_or_default();
                format!("{text}: {:?}, {step:?}", state.steps)
            })?;
            if let Some(next) = next.filter(|next| seen.insert(next.hash())) {
                committed = committed.max(next.committed.len());
                open.push_back(next);
            }
        }
    }
    Ok(Searched { states: seen.len(), committed })
}
