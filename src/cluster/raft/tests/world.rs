//! A seeded simulation of boards with slow disks and a faulty network, in virtual time, with its checkers.
//!
//! A crash loses some or all unsynced data. Messages are lost, delayed and reordered; links fail in one or
//! both directions; connections close; boards are suspended; members change; bases are folded and copied.

use std::collections::{BTreeMap, VecDeque};

use super::disk::{Disk, add, at};
use super::*;

mod plan;
mod scenes;

pub(super) use plan::{Plan, Plant};
pub(super) use scenes::Scene;

/// A healthy cluster commits at least this many entries in a second.
const PROGRESS_ENTRIES: usize = 10;
/// Boards with syncs of up to 100 ms get four further seconds to recover, and those with 20 ms get none.
const SYNC_MICROS_PER_EXTRA_SECOND: u64 = 25_000;

/// Draws a number below `count`. With `Rng::usize` or `Rng::shuffle`, a seed would give another run on a
/// 32-bit machine.
fn below(random: &mut fastrand::Rng, count: usize) -> usize {
    usize::try_from(random.u64(..count as u64)).unwrap()
}

struct Board {
    raft: Option<Raft>,
    disk: Disk,
    write: Option<LogWrite>,
    /// Counts crashes. Events for an earlier process are dropped.
    life: u64,
    sleeps_until: Instant,
    stalls_until: Instant,
    /// The commit index that this process has reported.
    committed: u64,
    lead: Option<u64>,
    proposed: VecDeque<(u64, ReplicatedEntry)>,
    number: u64,
    /// The latest leadership check, and the highest term that had a leader when it was asked.
    question: (u64, u64),
}

enum Event {
    Arrive {
        from: usize,
        to: usize,
        connection: u64,
        message: RaftMessage,
    },
    Synced {
        board: usize,
        life: u64,
    },
    Copied {
        from: usize,
        to: usize,
        connection: u64,
    },
    Open {
        a: usize,
        b: usize,
    },
    Start {
        board: usize,
    },
    Client,
    Trouble,
    Fold,
    Reshape,
    /// A flapping link closes and reopens.
    Flap {
        a: usize,
        b: usize,
    },
}

pub(super) struct World {
    pub(super) now: Instant,
    random: fastrand::Rng,
    plan: Plan,
    boards: Vec<Board>,
    events: BTreeMap<(Instant, u64), Event>,
    number: u64,
    blocked: Vec<Vec<bool>>,
    open: Vec<Vec<bool>>,
    connection: Vec<Vec<u64>>,
    arrived: Vec<Vec<Instant>>,
    is_repaired: bool,
    /// The committed entries from index 2 on, each with the checksum of the log up to it.
    pub(super) history: Vec<(ReplicatedEntry, u64)>,
    leaders: BTreeMap<u64, usize>,
    led: u64,
    pub(super) counts: Counts,
    pub(super) wrong: Option<String>,
}

/// Counts the events of a run, so that a test can check that it exercised them.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Counts {
    pub(super) leads: u64,
    pub(super) crashes: u64,
    pub(super) published: u64,
    pub(super) confirmed: u64,
    pub(super) copies: u64,
    pub(super) members: u64,
    pub(super) messages: u64,
}

impl World {
    pub(super) fn new(seed: u64, plan: Plan) -> Self {
        let count = at(plan.boards);
        let now = Instant::from_secs(1000);
        let members = Members::new((1..=plan.members).map(BoardId));
        let founded = Disk {
            folded: FoldedPrefix { position: EntryPosition { term: 1, index: 1 }, members },
            term_and_vote: TermAndVote { term: 1, vote: 0 },
            ..Disk::default()
        };
        let board = |index: u64| Board {
            raft: None,
            disk: if index < plan.members { founded.clone() } else { Disk::default() },
            write: None,
            life: 0,
            sleeps_until: now,
            stalls_until: now,
            committed: 0,
            lead: None,
            proposed: VecDeque::new(),
            number: 0,
            question: (0, 0),
        };
        let mut world = Self {
            now,
            random: fastrand::Rng::with_seed(seed),
            boards: (0..plan.boards).map(board).collect(),
            events: BTreeMap::new(),
            number: 0,
            blocked: vec![vec![false; count]; count],
            open: vec![vec![false; count]; count],
            connection: vec![vec![0; count]; count],
            arrived: vec![vec![now; count]; count],
            is_repaired: false,
            history: Vec::new(),
            leaders: BTreeMap::new(),
            led: 0,
            counts: Counts::default(),
            wrong: None,
            plan,
        };
        (0..count).for_each(|board| world.start(board));
        world.after(0, Event::Client);
        world.after(300_000, Event::Trouble);
        world.after(200_000, Event::Fold);
        world.after(900_000, Event::Reshape);
        world
    }

    /// Injects faults, then removes them and checks that all voters catch up and commits continue.
    pub(super) fn judge(mut self) -> Self {
        match self.plan.scene {
            Some(scene) => {
                self.play(scene);
                self.plan.scene = None;
            }
            None => self.run(self.plan.trouble),
        }
        self.heal();
        self.run(Duration::from_secs(3));
        let mut middle = self.history.len();
        self.run(Duration::from_secs(1));

        // Each election waits for syncs, so slow disks lose more of them, and each loss doubles the wait.
        for _ in 0..self.plan.sync / SYNC_MICROS_PER_EXTRA_SECOND {
            if self.history.len() < middle + PROGRESS_ENTRIES {
                middle = self.history.len();
                self.run(Duration::from_secs(1));
            }
        }

        if self.wrong.is_none() && self.history.len() < middle + PROGRESS_ENTRIES {
            let boards: Vec<String> = self.boards.iter().map(|board| self.describe(board)).collect();
            self.wrong(format!(
                "stuck: {middle} entries are committed, and no more once all is well: {boards:#?}"
            ));
        }
        let most = self.boards.iter().max_by_key(|board| board.committed).unwrap();
        let voters = most.raft.as_ref().unwrap().members().voters.clone();
        for index in 0..self.boards.len() {
            let committed = self.boards[index].committed;
            if self.wrong.is_none() && voters.contains(&id(index)) && committed < middle as u64 {
                self.wrong(format!("board {} has {committed} of {middle} entries", id(index).0));
            }
        }
        self
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.wrong.is_none() {
            let due = |board: &Board| {
                board.raft.as_ref()?.poll_timeout().map(|due| due.max(board.sleeps_until).max(self.now))
            };
            let timeout =
                self.boards.iter().enumerate().filter_map(|(index, board)| Some((due(board)?, index))).min();
            let event = self.events.first_key_value().map(|((at, _), _)| *at).unwrap();
            match timeout {
                Some((at, board)) if at <= event && at <= end => {
                    self.now = at;
                    self.handle(board, |raft, now| raft.handle_timeout(now));
                }
                _ if event <= end => {
                    let ((at, _), event) = self.events.pop_first().unwrap();
                    self.now = at;
                    self.step(event);
                }
                _ => break,
            }
        }
        self.now = self.now.max(end);
    }

    fn step(&mut self, event: Event) {
        let asleep = match &event {
            Event::Arrive { to, .. } | Event::Copied { to, .. } => Some(*to),
            Event::Synced { board, .. } => Some(*board),
            _ => None,
        };
        if let Some(until) =
            asleep.map(|board| self.boards[board].sleeps_until).filter(|until| self.now < *until)
        {
            return self.after((until - self.now).as_micros(), event);
        }
        match event {
            Event::Arrive { from, to, connection, mut message } => {
                if self.connection[from][to] != connection || self.blocked[from][to] {
                    return;
                }
                if let Rpc::AppendAck { round, .. } = &mut message.rpc
                    && self.plan.plant == Some(Plant::LateYes)
                {
                    *round = u64::MAX;
                }
                match (self.plan.plant, &mut message.rpc) {
                    (Some(Plant::DeposesTheLiving), Rpc::RequestVote { election, .. }) => {
                        *election = ElectionKind::HandedOver
                    }
                    (Some(Plant::ForgetsWhatOthersHad), Rpc::AppendEntries { had, .. }) => *had = None,
                    _ => {}
                }
                self.input(to, RaftInput::Message { from: id(from), message });
            }
            Event::Synced { board, life } => {
                if self.boards[board].life == life {
                    let write = self.boards[board].write.take().unwrap();
                    self.boards[board].disk.write(&write);
                    if self.plan.plant != Some(Plant::AnswersBeforeSync) {
                        self.handle(board, Raft::handle_written);
                    }
                    if self.plan.plant == Some(Plant::PublishesOwnSync) && self.boards[board].lead.is_some() {
                        let synced = self.boards[board].raft.as_ref().unwrap().synced();
                        self.publish(board, synced);
                    }
                }
            }
            Event::Copied { from, to, connection } => self.copy(from, to, connection),
            Event::Open { a, b } => self.open(a, b),
            Event::Start { board } => self.start(board),
            Event::Client => {
                (0..self.boards.len()).for_each(|board| self.propose(board));
                let pause = self.random.u64(500..12_000);
                self.after(pause, Event::Client);
            }
            Event::Trouble if self.is_repaired => {}
            Event::Trouble => {
                self.trouble();
                let pause = self.random.u64(20_000..500_000);
                self.after(pause, Event::Trouble);
            }
            Event::Fold => {
                let board = below(&mut self.random, self.boards.len());
                self.fold(board);
                self.after(50_000, Event::Fold);
            }
            Event::Reshape if self.plan.reshapes && !self.is_repaired => {
                let mut boards: Vec<BoardId> = (0..self.boards.len()).map(id).collect();
                for last in 1..boards.len() {
                    boards.swap(last, below(&mut self.random, last + 1));
                }
                boards.truncate([1, 3, 3, 5][below(&mut self.random, 4)]);
                for board in 0..self.boards.len() {
                    self.input(board, RaftInput::Members { wanted: boards.iter().copied().collect() });
                }
                self.after(700_000, Event::Reshape);
            }
            Event::Reshape => {}
            Event::Flap { a, b } => {
                let pause = self.random.u64(1_000..50_000);
                self.close(a, b, pause);
                if self.plan.scene.is_some() {
                    self.after(pause + 100_000, Event::Flap { a, b });
                }
            }
        }
    }

    fn trouble(&mut self) {
        let count = self.boards.len();
        let a = below(&mut self.random, count);
        let b = (a + 1 + below(&mut self.random, count - 1)) % count;
        let pause = self.random.u64(1_000..1_000_000);
        let leader = self.boards.iter().position(|board| board.lead.is_some());
        match self.random.u32(..14) {
            0..=2 => self.crash(a),
            3 => {
                if let Some(leader) = leader {
                    self.crash(leader);
                }
            }
            4 => self.blocked[a][b] = true,
            5 => {
                self.blocked[a][b] = true;
                self.blocked[b][a] = true;
            }
            6 => {
                let both = self.random.bool();
                for other in (0..count).filter(|other| *other != a) {
                    self.blocked[a][other] = true;
                    self.blocked[other][a] |= both;
                }
            }
            7 => self.close(a, b, pause),
            // Isolates a board by closing all its connections.
            8 => (0..count).for_each(|other| self.close(leader.unwrap_or(a), other, pause)),
            9 => self.boards[a].sleeps_until = self.now + Duration::from_micros(3 * pause),
            10 => self.boards[a].stalls_until = self.now + Duration::from_micros(2 * pause),
            _ => self.blocked.iter_mut().for_each(|row| row.fill(false)),
        }
    }

    fn heal(&mut self) {
        self.is_repaired = true;
        self.plan.loss_per_mille = 0;
        self.blocked.iter_mut().for_each(|row| row.fill(false));
        for a in 0..self.boards.len() {
            self.boards[a].sleeps_until = self.now;
            self.boards[a].stalls_until = self.now;
            self.start(a);
            (0..a).for_each(|b| self.close(a, b, 1_000));
        }
    }

    fn crash(&mut self, index: usize) {
        let board = &mut self.boards[index];
        if board.raft.take().is_none() {
            return;
        }
        self.counts.crashes += 1;
        board.life += 1;
        // A part of the unsynced write may have reached the disk.
        if let Some(mut write) = board.write.take()
            && self.random.bool()
        {
            write.entries.truncate(below(&mut self.random, write.entries.len() + 1));
            board.disk.write(&write);
        }
        if self.plan.plant == Some(Plant::LyingDisks) {
            board.disk.entries.truncate(below(&mut self.random, board.disk.entries.len() + 1));
        }
        board.lead = None;
        board.sleeps_until = self.now;
        let pause = self.random.u64(1_000..800_000);
        (0..self.boards.len()).for_each(|other| self.close(index, other, pause));
        self.after(pause, Event::Start { board: index });
    }

    fn start(&mut self, index: usize) {
        let board = &mut self.boards[index];
        if board.raft.is_some() {
            return;
        }
        let Disk { term_and_vote, folded, entries, .. } = board.disk.clone();
        board.committed = folded.position.index;
        board.question = (0, 0);
        board.proposed.clear();
        let seed = self.random.u64(..);
        let start = RaftStart { id: id(index), term_and_vote, folded, entries, lost_end: None, seed };
        board.raft = Some(Raft::new(self.now, start));
        (0..self.boards.len()).for_each(|other| self.open(index, other));
    }

    /// Closes a connection at both ends, and drops its messages in flight.
    fn close(&mut self, a: usize, b: usize, pause: u64) {
        for (from, to) in [(a, b), (b, a)] {
            if std::mem::take(&mut self.open[from][to]) {
                self.connection[from][to] += 1;
                self.input(from, RaftInput::Closed { board: id(to) });
            }
        }
        self.after(pause, Event::Open { a, b });
    }

    fn open(&mut self, a: usize, b: usize) {
        let is_there = |board: usize| self.boards[board].raft.is_some();
        if a == b || self.open[a][b] || !is_there(a) || !is_there(b) {
            return;
        }
        self.open[a][b] = true;
        self.open[b][a] = true;
        self.input(a, RaftInput::Opened { board: id(b) });
        self.input(b, RaftInput::Opened { board: id(a) });
    }

    fn fold(&mut self, index: usize) {
        let board = &mut self.boards[index];
        let Some(raft) = &board.raft else { return };
        if !self.plan.folds || board.write.is_some() {
            return;
        }
        let is_planted = self.plan.plant == Some(Plant::FoldsUncommitted);
        let bound = if is_planted { board.disk.last() } else { raft.committed().min(raft.synced()) };
        let before = board.disk.folded.position.index;
        let up_to = bound.saturating_sub(self.random.u64(..20)).max(before);
        board.disk.fold(up_to);
        match self.plan.plant {
            Some(Plant::VoteFreed) => board.disk.term_and_vote = TermAndVote::default(),
            Some(Plant::MarkWithoutTerm) => board.disk.folded.position.term = 1,
            _ => {}
        }
        let sum = board.disk.sum;
        let up_to = board.disk.folded.position.index;
        let known = up_to.checked_sub(2).and_then(|place| self.history.get(at(place)));
        if before < up_to && known.is_none_or(|(_, known)| *known != sum) {
            return self.wrong(format!("State Machine Safety: the base of {} at {up_to}", id(index).0));
        }
        self.handle(index, |raft, now| raft.handle_folded(now, up_to));
    }

    fn copy(&mut self, from: usize, to: usize, connection: u64) {
        if self.connection[from][to] != connection {
            return;
        }
        if self.boards[to].write.is_some() || self.blocked[from][to] {
            return self.after(5_000, Event::Copied { from, to, connection });
        }
        let Disk { folded, sum, .. } = self.boards[from].disk.clone();
        let Board { raft: Some(raft), disk, .. } = &mut self.boards[to] else { return };
        let index = folded.position.index;
        if raft.committed() < index {
            if raft.log.position(index) == Some(folded.position) {
                disk.fold(index);
            } else {
                disk.entries.clear();
            }
            disk.folded = folded.clone();
            disk.sum = sum;
            self.counts.copies += 1;
        }
        self.input(to, RaftInput::Copied(folded));
    }

    fn propose(&mut self, index: usize) {
        let led = self.led;
        let board = &mut self.boards[index];
        let (Some(raft), true) = (&mut board.raft, board.sleeps_until <= self.now) else { return };
        let lead = match self.plan.plant {
            Some(Plant::ProposesAgain) => board.lead.map(|_| raft.term()),
            _ => board.lead,
        };
        let Some(term) = lead else { return };
        if board.proposed.len() >= 64 {
            return;
        }
        let size = if self.random.u32(..50) == 0 { 3_000 } else { 16 + below(&mut self.random, 84) };
        let mut payload = vec![7; size];
        payload[..8].copy_from_slice(&board.lead.unwrap().to_be_bytes());
        payload[8..16].copy_from_slice(&board.number.to_be_bytes());
        let entry = ReplicatedEntry { term, kind: ReplicatedEntry::FRAME, payload: payload.into() };
        if let Some(place) = raft.propose(self.now, vec![entry.clone()]) {
            board.number += 1;
            board.proposed.push_back((place, entry));
        }
        let question = board.question.0 + 1;
        board.question = (question, led);
        if self.plan.plant == Some(Plant::AnswersAlone) {
            return self.confirmed(index, question);
        }
        self.input(index, RaftInput::Confirm { question });
    }

    fn input(&mut self, board: usize, input: RaftInput) {
        self.handle(board, |raft, now| raft.handle_input(now, input));
    }

    fn handle(&mut self, index: usize, handle: impl FnOnce(&mut Raft, Instant)) {
        let now = self.now;
        let Some(raft) = &mut self.boards[index].raft else { return };
        handle(raft, now);
        self.drain(index);
        let Some(raft) = &self.boards[index].raft else { return };
        if let Role::Leader(_) = &raft.role {
            let term = raft.term();
            let leader = *self.leaders.entry(term).or_insert(index);
            if leader != index {
                self.wrong(format!("Election Safety: {} and {} in term {term}", id(leader).0, id(index).0));
            }
        }
    }

    fn drain(&mut self, index: usize) {
        while let Some(output) = self.boards[index].raft.as_mut().and_then(Raft::poll_output) {
            match output {
                RaftOutput::Event(RaftEvent::Send { to, message }) => self.send(index, at(to.0 - 1), message),
                RaftOutput::Write(write) => self.write(index, write),
                RaftOutput::Committed { index: up_to } => self.committed(index, up_to),
                RaftOutput::Leads { term, up_to, is_degraded } => {
                    self.counts.leads += 1;
                    self.led = self.led.max(term);
                    let board = &mut self.boards[index];
                    board.lead = Some(term);
                    board.number = 0;
                    board.proposed.clear();
                    if is_degraded || board.disk.last() < up_to {
                        self.wrong(format!(
                            "Leader Completeness: {} lacks entries in term {term}",
                            id(index).0
                        ));
                    }
                }
                RaftOutput::Event(RaftEvent::Follows { .. })
                    if self.plan.plant == Some(Plant::ProposesAgain) => {}
                RaftOutput::Event(RaftEvent::Follows { .. })
                    if self.plan.plant == Some(Plant::CommitsAsFollower) => {}
                RaftOutput::Event(RaftEvent::Follows { .. }) => self.boards[index].lead = None,
                RaftOutput::Event(RaftEvent::LogRepaired) => unreachable!("no board knows of damage"),
                RaftOutput::Event(RaftEvent::Confirmed { question }) => self.confirmed(index, question),
                RaftOutput::Event(RaftEvent::Contradicted { .. }) => {
                    self.wrong(format!("State Machine Safety: the leader contradicts {}", id(index).0));
                }
                RaftOutput::Event(RaftEvent::Copy { from }) => {
                    let from = at(from.0 - 1);
                    let pause = self.random.u64(1_000..200_000);
                    let connection = self.connection[from][index];
                    self.after(pause, Event::Copied { from, to: index, connection });
                }
            }
        }
    }

    fn send(&mut self, from: usize, to: usize, message: RaftMessage) {
        self.counts.messages += 1;
        if self.plan.plant == Some(Plant::LeadsDeaf) && matches!(message.rpc, Rpc::AppendEntries { .. }) {
            let raft = self.boards[from].raft.as_mut().unwrap();
            raft.handle_input(self.now, RaftInput::Heard { board: id(to) });
        }
        // The payloads in this simulation are not valid frames, so they would not decode.
        let is_real = !matches!(&message.rpc, Rpc::AppendEntries { entries, .. } if !entries.iter().all(ReplicatedEntry::is_understood));
        if self.random.u32(..100) == 0 && is_real {
            assert_eq!(RaftMessage::decode(message.encode().into()).as_ref(), Ok(&message));
        }
        if !self.open[from][to]
            || self.blocked[from][to]
            || self.random.u32(..1000) < self.plan.loss_per_mille
        {
            return;
        }
        let mut due = self.now + Duration::from_micros(self.random.u64(100..=self.plan.delay));
        if self.plan.is_in_order {
            due = due.max(self.arrived[from][to]);
            self.arrived[from][to] = due;
        }
        let connection = self.connection[from][to];
        self.after((due - self.now).as_micros(), Event::Arrive { from, to, connection, message });
    }

    fn write(&mut self, index: usize, write: LogWrite) {
        let board = &mut self.boards[index];
        let time = self.random.u64(1_000..=self.plan.sync);
        let time = time.max(board.stalls_until.saturating_duration_since(self.now).as_micros());
        if self.plan.plant == Some(Plant::AnswersBeforeSync) {
            // The disk gets the merged writes later.
            match &mut board.write {
                Some(earlier) => {
                    let kept = at(write.follows.saturating_sub(earlier.follows));
                    earlier.entries.truncate(kept);
                    earlier.follows = earlier.follows.min(write.follows);
                    earlier.entries.extend(write.entries);
                    earlier.term_and_vote = write.term_and_vote.or(earlier.term_and_vote);
                }
                None => {
                    board.write = Some(write);
                    let life = board.life;
                    self.after(time, Event::Synced { board: index, life });
                }
            }
            return self.boards[index].raft.as_mut().unwrap().handle_written(self.now);
        }
        assert!(board.write.replace(write).is_none(), "one write at a time");
        let life = board.life;
        self.after(time, Event::Synced { board: index, life });
    }

    /// Checks a board's committed entries against the history, and publishes those that it proposed.
    fn committed(&mut self, index: usize, up_to: u64) {
        let before = self.boards[index].committed;
        assert!(before < up_to, "what is committed grows");
        self.boards[index].committed = up_to;
        let raft = self.boards[index].raft.as_ref().unwrap();
        let first = before.max(raft.log.before().index) + 1;
        for (place, entry) in (first..=up_to).zip(raft.log.from(first, u64::MAX / 2)) {
            match self.history.get(at(place - 2)) {
                Some((known, _)) if *known == entry => {}
                Some(_) => {
                    return self.wrong(format!("State Machine Safety: entry {place} of {}", id(index).0));
                }
                None => {
                    let sum = self.history.last().map_or(0, |(_, sum)| *sum);
                    self.counts.members += u64::from(entry.kind == ReplicatedEntry::MEMBERS);
                    self.history.push((entry.clone(), add(sum, &entry)));
                    if !self.is_next(&entry) {
                        return self.wrong(format!("entry {place} comes twice, or out of order"));
                    }
                }
            }
        }
        if self.boards[index].lead.is_some() {
            self.publish(index, up_to);
        }
    }

    /// Checks that each leader's committed entries are a prefix of its proposals, without repeats.
    fn is_next(&self, entry: &ReplicatedEntry) -> bool {
        let frames = self.history.iter().rev().map(|(entry, _)| entry);
        let before = frames.filter(|entry| entry.kind == ReplicatedEntry::FRAME).nth(1);
        let head = |entry: &ReplicatedEntry| {
            let word = |at: usize| u64::from_be_bytes(*entry.payload[at..].first_chunk().unwrap());
            (word(0), word(8))
        };
        entry.kind != ReplicatedEntry::FRAME
            || match (before.map(head), head(entry)) {
                (Some((term, number)), now) if term == now.0 => now.1 == number + 1,
                (before, now) => now.1 == 0 && before.is_none_or(|(term, _)| term < now.0),
            }
    }

    fn publish(&mut self, index: usize, up_to: u64) {
        while let Some((place, entry)) =
            self.boards[index].proposed.pop_front_if(|(place, _)| *place <= up_to)
        {
            self.counts.published += 1;
            let is_committed = self.history.get(at(place - 2)).is_some_and(|(known, _)| *known == entry);
            let copies = self.boards.iter().filter(|board| board.disk.has(place, &entry)).count();
            let majority = self.boards[index].raft.as_ref().unwrap().members().majority();
            // A voter that was added in the same step counts only from the next entry on.
            if !is_committed || copies + usize::from(self.plan.reshapes) < majority {
                return self.wrong(format!(
                    "{} publishes entry {place}, which {copies} disks have and {majority} must: {is_committed}",
                    id(index).0
                ));
            }
        }
    }

    fn confirmed(&mut self, index: usize, question: u64) {
        let board = &self.boards[index];
        let term = board.raft.as_ref().unwrap().term();
        self.counts.confirmed += 1;
        if question == board.question.0 && term < board.question.1 {
            self.wrong(format!(
                "{} is told that it leads in {term}, and {} had begun",
                id(index).0,
                self.led
            ));
        }
    }

    fn describe(&self, board: &Board) -> String {
        let Some(raft) = &board.raft else { return "down".to_owned() };
        let leader = raft.leader();
        let last = raft.last();
        let committed = raft.committed();
        let stands_in = raft.election_at.saturating_duration_since(self.now).as_millis();
        format!(
            "{}, {leader:?} in {}, {last:?}, committed {committed}, synced {}, stands in {stands_in} ms, {} lost, {:?}",
            raft.id.0,
            raft.term(),
            raft.synced(),
            raft.elections,
            raft.had,
        )
    }

    fn after(&mut self, micros: u64, event: Event) {
        self.number += 1;
        self.events.insert((self.now + Duration::from_micros(micros), self.number), event);
    }

    fn wrong(&mut self, what: String) {
        self.wrong.get_or_insert(format!("at {}: {what}", self.now.as_micros()));
    }
}

fn id(index: usize) -> BoardId {
    BoardId(index as u64 + 1)
}
