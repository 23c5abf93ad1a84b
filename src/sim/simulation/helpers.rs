//! Drives each board's scheduler and its helpers, and tampers with the replies between boards.
//!
//! While faults last, helpers are slow, crash and fail to start. Replies are repeated, and those of earlier
//! terms return. In every third run the last board has another module, whose functions do nothing. A checker
//! sees that no address has two requests at a time.

use std::collections::BTreeMap;

use embassy_time::{Duration, Instant};
use fogfun_cluster::BoardId;
use fogfun_cluster::scheduler::Scheduler;
use fogfun_cluster::scheduler::io::{ComputeInput, ComputeOutput, HelperJob, SchedulerSettings};
use fogfun_core::compute::ComputeMode;
use fogfun_core::compute::helper::HelperFunctions;
use fogfun_core::compute::message::{AttemptId, CapacityOffer, HelperOutcome, SchedulerMessage};
use fogfun_core::compute::request::HelperRequest;
use fogfun_core::compute::response::InvocationResult;
use fogfun_core::state::value::encode;
use fogfun_worker::CRASHES_MAX;
use fogfun_worker::io::{WorkerIndex, WorkerInput};

use super::event::{BoardEvent, BoardIndex, PeerMessage};
use super::planted_mistakes::PlantedMistake;
use super::{PipeId, Simulation};

/// The part of a board's process that exists only with `--compute`.
pub(super) struct HelperProcesses {
    scheduler: Scheduler,
    processes: [HelperFunctions; HELPERS as usize],
    /// The address of each open request.
    open: BTreeMap<(WorkerIndex, u64), FunctionAddress>,
    /// The address of each call to another board, and whether its reply has arrived.
    called: BTreeMap<u64, (FunctionAddress, bool)>,
    /// Ignored replies that a planted mistake applies in place of the address's next one.
    ghosts: BTreeMap<FunctionAddress, HelperOutcome>,
}

/// What the faults remember across processes.
#[derive(Default)]
pub(super) struct HelperFaults {
    /// The last reply that a board has received with each call number.
    replies: BTreeMap<(BoardIndex, u64), (AttemptId, HelperOutcome)>,
    /// How often a helper has crashed with a request of each address.
    crashes: BTreeMap<FunctionAddress, u64>,
}

/// A function type and an id.
type FunctionAddress = (String, String);

impl HelperProcesses {
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.scheduler.poll_timeout()
    }
}

impl Simulation {
    pub(super) fn start_helpers(&mut self, index: BoardIndex) {
        if self.plan.compute == ComputeMode::Leader {
            return;
        }
        let board = self.id_of(index);
        let has_peers = self.boards.len() > 1;
        // Helpers always respond here. The time limit has tests of its own.
        let invocation_max = Duration::MAX;
        let settings = SchedulerSettings {
            board,
            module: MODULE,
            cores: 1,
            helpers: HELPERS,
            invocation_max,
            has_peers,
        };
        self.boards[index.0].invocations.start_clock();
        self.boards[index.0].helpers = Some(HelperProcesses {
            scheduler: Scheduler::new(self.now, settings),
            processes: Default::default(),
            open: BTreeMap::new(),
            called: BTreeMap::new(),
            ghosts: BTreeMap::new(),
        });
    }

    /// Sends a worker's request on its way to the scheduler.
    pub(super) fn submit(&mut self, index: BoardIndex, job: HelperJob) {
        let board = &mut self.boards[index.0];
        let name = name_of(&job.request);
        let Some(HelperProcesses { open, .. }) = &mut board.helpers else {
            unreachable!("workers share the mode")
        };
        if open.values().any(|other| *other == name) {
            board.watch.violation("an address has two requests at a time".to_owned());
        }
        open.insert((job.worker, job.number), name);
        let at = self.arrival(PipeId::Compute(index));
        self.schedule_for(index, at, BoardEvent::Compute(ComputeInput::Submit(job)));
    }

    pub(super) fn send_to_scheduler(&mut self, index: BoardIndex, input: ComputeInput) {
        if let Some(HelperProcesses { scheduler, .. }) = &mut self.boards[index.0].helpers {
            scheduler.handle_input(self.now, input);
        }
    }

    pub(super) fn fire_scheduler_timer(&mut self, index: BoardIndex) {
        if let Some(HelperProcesses { scheduler, .. }) = &mut self.boards[index.0].helpers
            && scheduler.poll_timeout().is_some_and(|due| due <= self.now)
        {
            scheduler.handle_timeout(self.now);
        }
    }

    /// Delivers a message from another board, a reply together with its stale copies.
    pub(super) fn receive_compute(&mut self, index: BoardIndex, from: BoardId, message: SchedulerMessage) {
        let SchedulerMessage::Reply(ticket, outcome) = message else {
            return self.send_to_scheduler(index, ComputeInput::Message { from, message });
        };
        let earlier = self.tampering.replies.insert((index, ticket.number), (ticket, outcome.clone()));
        if let Some((old, outcome)) = earlier.filter(|(old, _)| old.term < ticket.term && self.may_fail()) {
            let old = if self.plan.mistake == PlantedMistake::TakesOlderTerm { ticket } else { old };
            self.receive_reply(index, from, old, outcome);
        }
        if self.chance(REPEATS_ONE_IN) {
            self.receive_reply(index, from, ticket, outcome.clone());
        }
        self.receive_reply(index, from, ticket, outcome);
    }

    fn receive_reply(&mut self, index: BoardIndex, from: BoardId, ticket: AttemptId, outcome: HelperOutcome) {
        // The answers that are ready must leave before a ghost can take their place.
        self.drain_scheduler(index);
        let Some(HelperProcesses { scheduler, called, ghosts, .. }) = &mut self.boards[index.0].helpers
        else {
            return;
        };
        let before = scheduler.replies_ignored();
        let message = SchedulerMessage::Reply(ticket, outcome.clone());
        scheduler.handle_input(self.now, ComputeInput::Message { from, message });
        let is_ignored = before < scheduler.replies_ignored();
        self.counts.replies_ignored += u64::from(is_ignored);
        let is_current = self.tampering.replies.get(&(index, ticket.number)).is_some_and(|it| it.0 == ticket);
        if !is_current {
            return;
        }
        let Some((name, has_arrived)) = called.get_mut(&ticket.number) else { return };
        let mistake = match std::mem::replace(has_arrived, true) {
            true => PlantedMistake::TakesReplyTwice,
            false => PlantedMistake::TakesLateReply,
        };
        if is_ignored && self.plan.mistake == mistake {
            ghosts.insert(name.clone(), outcome);
        }
    }

    pub(super) fn drain_scheduler(&mut self, index: BoardIndex) {
        while let Some(helpers) = &mut self.boards[index.0].helpers
            && let Some(output) = helpers.scheduler.poll_output()
        {
            match output {
                ComputeOutput::Send { to, message } => {
                    if let SchedulerMessage::Call(ticket, request) = &message {
                        helpers.called.insert(ticket.number, (name_of(request), false));
                    }
                    let message = self.as_other_module(index, message);
                    self.send_to_peer(index, to, PeerMessage::Compute(message));
                }
                ComputeOutput::Broadcast(message) => {
                    for to in self.connected(index) {
                        self.send_to_peer(index, to, PeerMessage::Compute(message.clone()));
                    }
                }
                ComputeOutput::Answer { worker, number, outcome } => {
                    let ghost =
                        helpers.open.remove(&(worker, number)).and_then(|it| helpers.ghosts.remove(&it));
                    let outcome = ghost.unwrap_or(outcome);
                    self.send_to_worker(index, worker, WorkerInput::Computed { number, outcome });
                }
                ComputeOutput::Start { helper, request } => self.run_helper(index, helper, &request),
                ComputeOutput::Kill { .. } => unreachable!("there is no time limit"),
                ComputeOutput::Load(_) => continue,
            }
            if self.draws_crash(index, self.plan.crash_one_in) {
                self.crash(index);
            }
        }
    }

    fn run_helper(&mut self, index: BoardIndex, helper: usize, request: &[u8]) {
        self.counts.helper_calls += 1;
        let fails = self.chance(NOT_STARTED_ONE_IN);
        let crashes = self.chance(HELPER_CRASHES_ONE_IN);
        // More crashes would make a dead letter of a message that the workload expects to count.
        let crashed = self.tampering.crashes.entry(name_of(request)).or_default();
        let crashes = crashes && *crashed + 1 < CRASHES_MAX;
        *crashed += u64::from(crashes);
        let board = &mut self.boards[index.0];
        let Some(HelperProcesses { processes, .. }) = &mut board.helpers else { return };
        let input = if fails {
            ComputeInput::NotStarted { helper, why: "no memory".to_owned() }
        } else if crashes {
            processes[helper] = HelperFunctions::default();
            ComputeInput::Finished { helper, outcome: HelperOutcome::Ended("it aborted".to_owned()) }
        } else {
            let clock_us = || board.invocations.in_helper();
            let response = processes[helper].respond(&*self.application, request, &clock_us);
            ComputeInput::Finished { helper, outcome: HelperOutcome::Returned(response) }
        };
        let took_us_max = if self.chance(self.plan.faults.slow_one_in) { SLOW_US_MAX } else { QUICK_US_MAX };
        let took = Duration::from_micros(self.random.u64(0..took_us_max));
        self.schedule_for(index, self.now + took, BoardEvent::Compute(input));
    }

    /// Alters what the last board tells a leader, if this run gives that board another module.
    fn as_other_module(&self, index: BoardIndex, message: SchedulerMessage) -> SchedulerMessage {
        if index.0 + 1 < self.boards.len() || !self.plan.seed.is_multiple_of(3) {
            return message;
        }
        let module = if self.plan.mistake == PlantedMistake::TakesOtherModule { MODULE } else { MODULE + 1 };
        match message {
            SchedulerMessage::Offer(offer) => SchedulerMessage::Offer(CapacityOffer { module, ..offer }),
            SchedulerMessage::Reply(ticket, _) => {
                let mut response = Vec::new();
                encode(&InvocationResult::Invoked(0, Vec::new()), &mut response);
                SchedulerMessage::Reply(AttemptId { module, ..ticket }, HelperOutcome::Returned(response))
            }
            SchedulerMessage::Probe(_) | SchedulerMessage::Call(..) => message,
        }
    }
}

fn name_of(request: &[u8]) -> FunctionAddress {
    HelperRequest::decode(request).map(|request| (request.function_type, request.id)).unwrap_or_default()
}

const MODULE: u64 = 1;
const HELPERS: u16 = 2;
const REPEATS_ONE_IN: u32 = 20;
const HELPER_CRASHES_ONE_IN: u32 = 50;
const NOT_STARTED_ONE_IN: u32 = 200;
/// How long a call takes at most, in microseconds. A slow one stalls its helper.
const QUICK_US_MAX: u64 = 2_000;
const SLOW_US_MAX: u64 = 500_000;
