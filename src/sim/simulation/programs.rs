//! A program that serves functions, and hangs on some messages. Its supervisor judges as the host's does.

use embassy_time::Duration;
use fogfun_core::remote::call::{Call, CallFailure, CallOutcome, EndpointIndex, Trial};
use fogfun_core::remote::config::UrlTemplate;
use fogfun_core::remote::hangs::{Finding, Hangs, Sent};
use fogfun_core::remote::program::ProcessIndex;
use fogfun_engine::Delivery;
use fogfun_worker::io::{Broadcast, WorkerIndex, WorkerInput};

use super::Simulation;
use super::event::{BoardEvent, BoardIndex, ProgramEvent};
use super::faults::CALL_TIME_MS;
use super::sabotage::Sabotage;

/// The program of one board's process.
#[derive(Default)]
pub(super) struct Program {
    hangs: Hangs,
    is_starting: bool,
    /// Whether a message has blocked all calls.
    is_blocked: bool,
    /// The calls under way. The first suspect among them has the turn.
    calls: Vec<Pending>,
    attempts: u64,
}

struct Pending {
    worker: WorkerIndex,
    call: Call,
    is_suspect: bool,
    /// The number of the attempt that the current process has got.
    sent: Option<(u64, Sent)>,
}

impl Simulation {
    pub(super) fn is_program(&self, endpoint: EndpointIndex) -> bool {
        matches!(self.application.endpoints[endpoint.0].url, UrlTemplate::Program(_))
    }

    pub(super) fn call_program(&mut self, board: BoardIndex, worker: WorkerIndex, call: Call) {
        let is_suspect = matches!(call.trial, Trial::Suspect | Trial::Suspects);
        self.boards[board.0].program.calls.push(Pending { worker, call, is_suspect, sent: None });
        self.send_calls(board);
    }

    pub(super) fn handle_program(&mut self, board: BoardIndex, event: ProgramEvent) {
        let program = &mut self.boards[board.0].program;
        let find =
            |attempt| program.calls.iter().position(|it| it.sent.is_some_and(|sent| sent.0 == attempt));
        match event {
            ProgramEvent::Serves => {
                program.is_starting = false;
                self.send(
                    board,
                    Delivery::EveryWorker(Broadcast::Serving(EndpointIndex(0), ProcessIndex(0))),
                );
            }
            ProgramEvent::Runs(attempt) => {
                let (Some(at), Some(endpoint), false) =
                    (find(attempt), &mut self.endpoint, program.is_blocked)
                else {
                    return;
                };
                match endpoint.answer(&program.calls[at].call.body) {
                    CallOutcome::Failed { .. } => program.is_blocked = self.plan.faults.hangs_block_all,
                    answer => self.end_attempt(board, at, answer),
                }
            }
            ProgramEvent::TimesOut(attempt) => {
                let Some(at) = find(attempt) else { return };
                self.end_attempt(board, at, failed(CallFailure::TimedOut));
            }
        }
        self.send_calls(board);
    }

    fn send_calls(&mut self, board: BoardIndex) {
        let program = &mut self.boards[board.0].program;
        let timeout = Duration::from_millis(CALL_TIME_MS);
        let turn = program.calls.iter().position(|it| it.is_suspect);
        let first = program.attempts;
        for (at, pending) in program.calls.iter_mut().enumerate() {
            if !program.is_starting && pending.sent.is_none() && (!pending.is_suspect || Some(at) == turn) {
                pending.sent = Some((program.attempts, program.hangs.send(pending.call.trial, timeout)));
                program.attempts += 1;
            }
        }
        for attempt in first..program.attempts {
            let took = Duration::from_millis(self.random.u64(0..WORK_MS_MAX));
            self.schedule_for(board, self.now + took, BoardEvent::Program(ProgramEvent::Runs(attempt)));
            self.schedule_for(
                board,
                self.now + timeout,
                BoardEvent::Program(ProgramEvent::TimesOut(attempt)),
            );
        }
    }

    fn end_attempt(&mut self, board: BoardIndex, at: usize, mut outcome: CallOutcome) {
        let program = &mut self.boards[board.0].program;
        let Some((_, sent)) = program.calls[at].sent else { return };
        let failure = matches!(outcome, CallOutcome::Failed { .. }).then_some(CallFailure::TimedOut);
        let finding = match (self.plan.sabotage, program.hangs.judge(self.now, sent, failure)) {
            (Sabotage::KeepsHungProgram, _) => Finding::Nothing,
            (Sabotage::BlamesNoMessage, Finding::MessageHangs) => Finding::ProgramHangs,
            (_, finding) => finding,
        };
        if finding == Finding::MessageHangs {
            outcome = failed(CallFailure::Hung);
        }
        let Pending { worker, call, .. } = program.calls.remove(at);
        let input = WorkerInput::Called { call: call.number, outcome };
        self.schedule_for(board, self.now, BoardEvent::Worker { worker, input });
        if finding != Finding::Nothing {
            self.replace_program(board);
        }
    }

    fn replace_program(&mut self, board: BoardIndex) {
        let program = &mut self.boards[board.0].program;
        program.is_starting = true;
        program.is_blocked = false;
        program.hangs.on_start();
        // The interrupted calls queue behind the earlier suspects.
        program.calls.sort_by_key(|pending| !pending.is_suspect);
        for pending in &mut program.calls {
            let is_interrupted = pending.sent.take().is_some() && pending.call.trial != Trial::Probe;
            pending.is_suspect |= is_interrupted && program.hangs.suspects_all();
        }
        self.counts.programs_replaced += 1;
        let start = Duration::from_millis(self.random.u64(0..START_MS_MAX));
        self.schedule_for(board, self.now + start, BoardEvent::Program(ProgramEvent::Serves));
    }
}

fn failed(failure: CallFailure) -> CallOutcome {
    CallOutcome::Failed { failure, text: "no answer".to_owned() }
}

const WORK_MS_MAX: u64 = 20;
const START_MS_MAX: u64 = 500;
