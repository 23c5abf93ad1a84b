//! Every board's side: queues calls, gives them to idle helpers, and kills a helper that times out.
//!
//! The runner may drop any call that has not started. The dispatcher notices at its next probe.
//!
//! Under load, replies leave in batches: a reply waits while more calls are queued than replies. The helpers
//! stay busy meanwhile, and the threads on the way wake once for several calls.

use std::collections::VecDeque;

use embassy_time::{Duration, Instant};
use fogfun_core::compute::message::{Message, Offer, Outcome, Probe, Ticket};
use fogfun_core::compute::{cost, request, response};

use super::dispatcher::CALLS_PER_HELPER;
use super::io::{ComputeOutput, Settings};
use super::load::Load;
use crate::BoardId;
use crate::peer_info::ComputeInfo;

pub(super) struct Runner {
    settings: Settings,
    queue: VecDeque<(Caller, Vec<u8>)>,
    /// What each helper is doing.
    helpers: Vec<Option<RunningCall>>,
    /// When a call becomes slow, so that a spare helper takes the next one.
    spare_at: Option<Instant>,
    /// Replies that have not left yet, each with the time at which it was ready.
    replies: Vec<(Instant, Caller, Outcome)>,
    /// When and why a helper last failed to start, unless one has responded since.
    failure: Option<(Instant, String)>,
    load: Load,
    pub(super) outputs: VecDeque<ComputeOutput>,
}

#[derive(Clone, Copy)]
struct Caller {
    board: BoardId,
    ticket: Ticket,
}

struct RunningCall {
    caller: Caller,
    function_type: String,
    began: Instant,
    /// `None` once the helper is being killed.
    deadline: Option<Instant>,
}

impl Runner {
    pub(super) fn new(now: Instant, settings: Settings) -> Self {
        let mut runner = Self {
            settings,
            queue: VecDeque::new(),
            helpers: (0..settings.helpers).map(|_| None).collect(),
            spare_at: None,
            replies: Vec::new(),
            failure: None,
            load: Load::new(now),
            outputs: VecDeque::new(),
        };
        runner.report(now);
        runner
    }

    pub(super) fn handle_call(&mut self, now: Instant, board: BoardId, ticket: Ticket, request: Vec<u8>) {
        if ticket.module == self.settings.module && self.queue.len() < self.helpers.len() * CALLS_PER_HELPER {
            self.queue.push_back((Caller { board, ticket }, request));
            self.start(now);
        }
    }

    /// Answers with an offer. A board that cannot start its queued calls gives them up.
    pub(super) fn handle_probe(&mut self, now: Instant, from: BoardId, probe: Probe) {
        let is_slow =
            |helper: &Option<RunningCall>| helper.as_ref().is_some_and(|it| now >= it.began + STALLED);
        let is_available = !self.is_failing(now) && !self.helpers.iter().all(is_slow);
        if !is_available {
            self.queue.clear();
        }
        self.start(now);
        self.send_replies();
        let running = self.helpers.iter().flatten().map(|running| running.caller);
        let callers = running.chain(self.queue.iter().map(|(caller, _)| *caller));
        let held = callers.filter(|caller| (caller.board, caller.ticket.term) == (from, probe.term));
        let offer = Offer {
            probe,
            module: self.settings.module,
            helpers: if is_available { self.settings.helpers } else { 0 },
            held: held.map(|caller| caller.ticket.number).collect(),
        };
        self.outputs.push_back(ComputeOutput::Send { to: from, message: Message::Offer(offer) });
    }

    pub(super) fn finish(&mut self, now: Instant, helper: usize, outcome: Outcome) {
        let RunningCall { caller, function_type, .. } = self.release(now, helper);
        if let Outcome::Returned(response) = &outcome {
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
            // The last invocation of a call begins within `BATCH_US`.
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
        self.helpers.iter().flatten().map(|running| running.began + SLOW)
    }

    fn replies_due(&self) -> Option<Instant> {
        self.replies.first().map(|(ready, ..)| *ready + REPLY_DELAY_MAX)
    }

    fn send_replies(&mut self) {
        for (_, Caller { board, ticket }, outcome) in self.replies.drain(..) {
            self.outputs
                .push_back(ComputeOutput::Send { to: board, message: Message::Reply(ticket, outcome) });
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

/// A call that has run for this long leaves its core to a spare helper. A batch takes half as long.
pub(super) const SLOW: Duration = Duration::from_micros(2 * cost::BATCH_US);
/// How long a reply waits for others. Chosen: it is less than the time that the queue takes.
pub(super) const REPLY_DELAY_MAX: Duration = Duration::from_millis(20);
/// A board whose helpers have all been in one call for this long gives its queue to the other boards.
pub(super) const STALLED: Duration = Duration::from_millis(100);
/// The pause before a board tries again to start a helper.
pub(super) const FAILURE_PAUSE: Duration = Duration::from_secs(1);
