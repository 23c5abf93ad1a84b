//! Runs on every board: queues calls, gives them to idle helper processes, and kills one that times out.
//!
//! The runner may drop any call that has not started. The dispatcher notices at its next probe.
//!
//! Under load, replies leave in batches: a reply waits while more calls are queued than replies. The helpers
//! stay busy meanwhile, and the threads on the way wake once for several calls.

use std::collections::VecDeque;

use embassy_time::{Duration, Instant};
use fogfun_core::compute::message::{
    AttemptId, CapacityOffer, CapacityProbe, HelperOutcome, SchedulerMessage,
};
use fogfun_core::compute::{cost, request, response};

use super::dispatcher::CALLS_PER_HELPER;
use super::io::{ComputeOutput, SchedulerSettings};
use super::load::HelperLoad;
use crate::BoardId;
use crate::peer_info::ComputeInfo;

pub(super) struct HelperPool {
    settings: SchedulerSettings,
    queue: VecDeque<(Caller, Vec<u8>)>,
    /// The call that each helper process is running; `None` if it is idle.
    helpers: Vec<Option<RunningCall>>,
    /// When the next running call begins to count as slow, so that an idle helper process may start a queued
    /// call.
    spare_at: Option<Instant>,
    /// Replies that wait to be sent in a batch, each with the time at which it was ready.
    replies: Vec<(Instant, Caller, HelperOutcome)>,
    /// When and why a helper process last failed to start. Cleared when any helper responds.
    failure: Option<(Instant, String)>,
    load: HelperLoad,
    pub(super) outputs: VecDeque<ComputeOutput>,
}

#[derive(Clone, Copy)]
struct Caller {
    board: BoardId,
    ticket: AttemptId,
}

struct RunningCall {
    caller: Caller,
    function_type: String,
    began: Instant,
    /// When the call times out and its helper process is killed; `None` once the kill has been requested.
    deadline: Option<Instant>,
}

impl HelperPool {
    pub(super) fn new(now: Instant, settings: SchedulerSettings) -> Self {
        let mut runner = Self {
            settings,
            queue: VecDeque::new(),
            helpers: (0..settings.helpers).map(|_| None).collect(),
            spare_at: None,
            replies: Vec::new(),
            failure: None,
            load: HelperLoad::new(now),
            outputs: VecDeque::new(),
        };
        runner.report(now);
        runner
    }

    pub(super) fn handle_call(&mut self, now: Instant, board: BoardId, ticket: AttemptId, request: Vec<u8>) {
        if ticket.module == self.settings.module && self.queue.len() < self.helpers.len() * CALLS_PER_HELPER {
            self.queue.push_back((Caller { board, ticket }, request));
            self.start(now);
        }
    }

    /// Answers the leader's probe with an offer: this board's number of helper processes, and the calls that
    /// it holds. A board that cannot start its queued calls drops them, and offers no helpers.
    pub(super) fn handle_probe(&mut self, now: Instant, from: BoardId, probe: CapacityProbe) {
        let is_slow =
            |helper: &Option<RunningCall>| helper.as_ref().is_some_and(|it| now >= it.began + STALLED_AFTER);
        let is_available = !self.is_failing(now) && !self.helpers.iter().all(is_slow);
        if !is_available {
            self.queue.clear();
        }
        self.start(now);
        self.send_replies();
        let running = self.helpers.iter().flatten().map(|running| running.caller);
        let callers = running.chain(self.queue.iter().map(|(caller, _)| *caller));
        let held = callers.filter(|caller| (caller.board, caller.ticket.term) == (from, probe.term));
        let offer = CapacityOffer {
            probe,
            module: self.settings.module,
            helpers: if is_available { self.settings.helpers } else { 0 },
            held: held.map(|caller| caller.ticket.number).collect(),
        };
        self.outputs.push_back(ComputeOutput::Send { to: from, message: SchedulerMessage::Offer(offer) });
    }

    pub(super) fn finish(&mut self, now: Instant, helper: usize, outcome: HelperOutcome) {
        let RunningCall { caller, function_type, .. } = self.release(now, helper);
        if let HelperOutcome::Returned(response) = &outcome {
            self.load.count(function_type, response::invocations_in(response));
            self.failure = None;
        }
        self.replies.push((now, caller, outcome));
        self.start(now);
        if self.queue.len() <= self.replies.len() {
            self.send_replies();
        }
    }

    /// Drops the call of a helper that could not start, and starts no call for a while.
    pub(super) fn fail(&mut self, now: Instant, helper: usize, why: String) {
        self.release(now, helper);
        self.failure = Some((now, why));
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let deadlines = self.helpers.iter().flatten().filter_map(|running| running.deadline);
        deadlines.chain(self.spare_at).chain(self.replies_due()).chain(self.load.poll_timeout()).min()
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        for (helper, running) in self.helpers.iter_mut().enumerate() {
            if running.as_mut().and_then(|running| running.deadline.take_if(|due| *due <= now)).is_some() {
                let why = format!("no response within {} ms", self.settings.invocation_max.as_millis());
                self.outputs.push_back(ComputeOutput::Kill { helper, why });
            }
        }
        self.start(now);
        if self.replies_due().is_some_and(|due| due <= now) {
            self.send_replies();
        }
        if self.load.poll_timeout().is_some_and(|due| due <= now) {
            self.report(now);
        }
    }

    fn start(&mut self, now: Instant) {
        while !self.is_failing(now)
            && self.quick_until().filter(|until| now < *until).count() < self.settings.cores.into()
            && let Some(helper) = self.helpers.iter().position(Option::is_none)
            && let Some((caller, request)) = self.queue.pop_front()
        {
            let function_type = request::function_type_of(&request).to_owned();
            // A call is a batch whose last invocation begins within `BATCH_US`, so add that to the time limit
            // of one invocation.
            let deadline =
                (now + Duration::from_micros(cost::BATCH_US)).checked_add(self.settings.invocation_max);
            self.helpers[helper] = Some(RunningCall { caller, function_type, began: now, deadline });
            self.load.begin(now);
            self.outputs.push_back(ComputeOutput::Start { helper, request });
        }
        let has_spare = !self.queue.is_empty() && self.helpers.iter().any(Option::is_none);
        self.spare_at = self.quick_until().filter(|until| has_spare && now < *until).min();
    }

    /// When each running call begins to count as slow.
    fn quick_until(&self) -> impl Iterator<Item = Instant> {
        self.helpers.iter().flatten().map(|running| running.began + SLOW_AFTER)
    }

    fn replies_due(&self) -> Option<Instant> {
        self.replies.first().map(|(ready, ..)| *ready + REPLY_DELAY_MAX)
    }

    fn send_replies(&mut self) {
        for (_, Caller { board, ticket }, outcome) in self.replies.drain(..) {
            self.outputs.push_back(ComputeOutput::Send {
                to: board,
                message: SchedulerMessage::Reply(ticket, outcome),
            });
        }
    }

    fn release(&mut self, now: Instant, helper: usize) -> RunningCall {
        let Some(running) = self.helpers[helper].take() else { unreachable!("a start is answered once") };
        self.load.end(now);
        running
    }

    fn is_failing(&self, now: Instant) -> bool {
        self.failure.as_ref().is_some_and(|(at, _)| now < *at + FAILURE_PAUSE)
    }

    fn report(&mut self, now: Instant) {
        let (busy_percent, functions) = self.load.close(now, self.settings.cores);
        self.outputs.push_back(ComputeOutput::Load(ComputeInfo {
            module: self.settings.module,
            cores: self.settings.cores,
            busy_percent,
            functions,
            queued: self.queue.len() as u64,
            failure: self.failure.as_ref().map(|(_, why)| why.clone()),
        }));
    }
}

/// A call that has run for this long no longer counts against `cores`, so a spare helper process may start
/// another call. A normal batch of invocations takes half as long.
pub(super) const SLOW_AFTER: Duration = Duration::from_micros(2 * cost::BATCH_US);
/// The longest time that a reply is held back to be sent with others (chosen: less than the queued calls take
/// to run).
pub(super) const REPLY_DELAY_MAX: Duration = Duration::from_millis(20);
/// If every helper process of a board has been stuck in its current call for this long, the board drops its
/// queued calls, and the leader reassigns them.
pub(super) const STALLED_AFTER: Duration = Duration::from_millis(100);
/// After a helper process has failed to start, the board starts no call for this long.
pub(super) const FAILURE_PAUSE: Duration = Duration::from_secs(1);
