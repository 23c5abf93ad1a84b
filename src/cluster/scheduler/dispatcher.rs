//! The leader's side: gives each request to the least loaded board, and to another if that board fails.
//!
//! The dispatcher probes all boards in rounds. Messages on a link stay in order, so an offer that does not
//! list an earlier call proves that the call was lost. A board that misses [`SILENT_ROUNDS`] rounds loses all
//! its calls. Counting rounds instead of time keeps a suspended leader from blaming the others.

use std::collections::{BTreeMap, VecDeque};

use embassy_time::{Duration, Instant};
use fogfun_core::compute::message::{
    AttemptId, CapacityOffer, CapacityProbe, HelperOutcome, SchedulerMessage,
};

use super::io::{ComputeOutput, HelperJob, SchedulerSettings};
use crate::BoardId;

pub(super) struct Dispatcher {
    settings: SchedulerSettings,
    term: u64,
    /// The boards that may get calls: they have recently answered a probe, and run the same module.
    boards: BTreeMap<BoardId, BoardCapacity>,
    /// Requests that wait because no board has room for them. The workers limit how many they submit.
    waiting: VecDeque<PendingJob>,
    /// The unanswered calls by number, each with the board to which it was sent.
    calls: BTreeMap<u64, (BoardId, PendingJob)>,
    last_call: u64,
    round: u64,
    round_began: Instant,
    /// When the dispatcher last stopped being idle.
    busy_since: Instant,
    pub(super) replies_ignored: u64,
    pub(super) outputs: VecDeque<ComputeOutput>,
}

#[derive(Default)]
struct BoardCapacity {
    helpers: usize,
    /// The latest round of the dispatcher's probes that the board has answered.
    round: u64,
    calls: usize,
    last_call: u64,
}

struct PendingJob {
    job: HelperJob,
    /// How often a call with this request was lost.
    losses: u32,
}

impl Dispatcher {
    pub(super) fn new(now: Instant, settings: SchedulerSettings, term: u64) -> Self {
        let mut dispatcher = Self {
            settings,
            term,
            boards: BTreeMap::new(),
            waiting: VecDeque::new(),
            calls: BTreeMap::new(),
            last_call: 0,
            round: 0,
            round_began: now,
            busy_since: now,
            replies_ignored: 0,
            outputs: VecDeque::new(),
        };
        dispatcher.begin_round(now);
        dispatcher
    }

    pub(super) fn submit(&mut self, now: Instant, job: HelperJob) {
        if self.is_idle() {
            self.busy_since = now;
        }
        self.waiting.push_back(PendingJob { job, losses: 0 });
        self.assign();
    }

    pub(super) fn handle_offer(&mut self, from: BoardId, offer: &CapacityOffer) {
        let CapacityProbe { term, round, last_call } = offer.probe;
        if term != self.term || self.round >= round.saturating_add(SILENT_ROUNDS) {
            return;
        }
        if offer.module != self.settings.module {
            return self.lose(from);
        }
        let board = self.boards.entry(from).or_default();
        board.helpers = offer.helpers.into();
        board.round = round;
        self.take_back(from, |number| number <= last_call && !offer.held.contains(&number));
        self.assign();
    }

    pub(super) fn handle_reply(&mut self, from: BoardId, ticket: AttemptId, outcome: HelperOutcome) {
        let is_open = ticket == self.ticket(ticket.number)
            && self.calls.get(&ticket.number).is_some_and(|(board, _)| *board == from);
        let Some((_, PendingJob { job, .. })) = is_open.then(|| self.calls.remove(&ticket.number)).flatten()
        else {
            self.replies_ignored += 1;
            return;
        };
        self.boards.entry(from).and_modify(|board| board.calls -= 1);
        self.outputs.push_back(ComputeOutput::Answer { worker: job.worker, number: job.number, outcome });
        self.assign();
    }

    /// Reassigns the calls of `board` to the other boards, and sends it no more calls until it answers a
    /// probe again.
    pub(super) fn lose(&mut self, board: BoardId) {
        self.take_back(board, |_| true);
        self.boards.remove(&board);
        self.assign();
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let busy = (!self.is_idle()).then(|| self.round_began.max(self.busy_since) + BUSY_ROUND);
        busy.into_iter().chain(self.settings.has_peers.then_some(self.round_began + IDLE_ROUND)).min()
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        if self.poll_timeout().is_some_and(|due| due <= now) {
            self.begin_round(now);
        }
    }

    fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.calls.is_empty()
    }

    fn begin_round(&mut self, now: Instant) {
        self.round += 1;
        self.round_began = now;
        let silent = self.boards.iter().filter(|(_, board)| self.round > board.round + SILENT_ROUNDS);
        for board in silent.map(|(board, _)| *board).collect::<Vec<_>>() {
            self.lose(board);
        }
        let probe = CapacityProbe { term: self.term, round: self.round, last_call: self.last_call };
        self.outputs.push_back(ComputeOutput::Send {
            to: self.settings.board,
            message: SchedulerMessage::Probe(probe),
        });
        if self.settings.has_peers {
            self.outputs.push_back(ComputeOutput::Broadcast(SchedulerMessage::Probe(probe)));
        }
    }

    /// Moves lost calls to the front of the queue, in their order.
    fn take_back(&mut self, from: BoardId, is_lost: impl Fn(u64) -> bool) {
        let lost = self.calls.extract_if(.., |number, (board, _)| *board == from && is_lost(*number));
        for (_, (_, PendingJob { job, losses })) in lost.collect::<Vec<_>>().into_iter().rev() {
            self.boards.entry(from).and_modify(|board| board.calls -= 1);
            self.waiting.push_front(PendingJob { job, losses: losses.saturating_add(1) });
        }
    }

    fn assign(&mut self) {
        while let Some(to) = self.waiting.front().and_then(|first| self.choose(first))
            && let Some(board) = self.boards.get_mut(&to)
            && let Some(pending) = self.waiting.pop_front()
        {
            self.last_call += 1;
            board.calls += 1;
            board.last_call = self.last_call;
            let message = SchedulerMessage::Call(self.ticket(self.last_call), pending.job.request.clone());
            self.outputs.push_back(ComputeOutput::Send { to, message });
            self.calls.insert(self.last_call, (to, pending));
        }
    }

    /// Chooses the board with the fewest calls per helper. Boards with equally few take turns.
    fn choose(&self, pending: &PendingJob) -> Option<BoardId> {
        // A request that was lost repeatedly goes to the leader's own helper processes. If it is too large
        // for a slow link, it would make each board look unresponsive in turn.
        let avoids = |board: BoardId| pending.losses >= LOSSES_MAX && board != self.settings.board;
        let with_room =
            self.boards.iter().filter(|(_, board)| board.calls < board.helpers * CALLS_PER_HELPER);
        let rank = |id: BoardId, board: &BoardCapacity| {
            (avoids(id), board.calls * 1024 / board.helpers, board.last_call)
        };
        with_room.min_by_key(|(id, board)| rank(**id, board)).map(|(id, _)| *id)
    }

    fn ticket(&self, number: u64) -> AttemptId {
        AttemptId { term: self.term, module: self.settings.module, number }
    }
}

/// The most unanswered calls that a board gets for each of its helper processes. Eight invocations of 1 ms
/// keep a helper busy while a loaded leader answers. More would leave more ids waiting when a board fails.
pub(super) const CALLS_PER_HELPER: usize = 8;
/// How often the dispatcher probes the boards while requests are unanswered.
pub(super) const BUSY_ROUND: Duration = Duration::from_millis(50);
/// How often an idle dispatcher probes the other boards. A board that joins gets calls after at most this
/// time.
pub(super) const IDLE_ROUND: Duration = Duration::from_secs(1);
/// After a board has left this many probes unanswered, its calls go to other boards. If a board loses power,
/// its calls wait for at most one probe interval more than this: 0.2 s.
const SILENT_ROUNDS: u64 = 3;
/// Once a request has been lost this many times, it goes to the leader's own helper processes if they have
/// room.
const LOSSES_MAX: u32 = 2;
