//! The processes of a program, under the real [`Supervisor`], on a board or in a replica.
//!
//! Some messages end a process or hang it. A sick process also does so by itself, or starts slowly or not at
//! all. Sickness never strikes at a suspect's call, because no rule could tell that from a bad message.
//! A process mostly asks for extra calls, and declines a third of them.

use embassy_time::{Duration, Instant};
use fogfun_core::remote::call::{AttemptFailureKind, CallAttempt, CallKind, CallOutcome, EndpointIndex};
use fogfun_core::remote::config::UrlTemplate;
use fogfun_supervisor::{
    AttemptNumber, CallTarget, Caller, ProcessNumber, Supervisor, SupervisorInput, SupervisorOutput,
    SupervisorRole,
};
use fogfun_worker::io::{Broadcast, WorkerIndex, WorkerInput};

use super::Simulation;
use super::event::{BoardEvent, BoardIndex, ProgramEvent, SupervisorHost};
use super::planted_mistakes::PlantedMistake;

/// A supervisor and its processes.
pub(super) struct Programs {
    pub(super) supervisor: Supervisor,
    processes: Vec<Process>,
    /// When the next [`ProgramEvent::Timeout`] is due.
    timer: Option<Instant>,
}

#[derive(Default)]
struct Process {
    /// Counts starts and ends, so that the events of an earlier process are dropped.
    life: u64,
    is_running: bool,
    /// Whether it answers no call.
    is_blocked: bool,
    attempts: Vec<AttemptNumber>,
}

impl Simulation {
    pub(super) fn is_program(&self, endpoint: EndpointIndex) -> bool {
        matches!(self.application.endpoints[endpoint.0].url, UrlTemplate::Program(_))
    }

    /// A board starts its programs at the first call, so that a standby costs no events.
    pub(super) fn call_program(&mut self, board: BoardIndex, worker: WorkerIndex, mut call: CallAttempt) {
        let host = SupervisorHost::Board(board);
        if self.boards[board.0].programs.is_none() && self.plan.faults.replicas == 0 {
            self.start_programs(host, SupervisorRole::Node);
        } else if self.boards[board.0].programs.is_none() {
            self.start_programs(host, SupervisorRole::NodeWithReplicas);
            self.find_replicas(board);
        }
        if self.plan.mistake == PlantedMistake::BlamesBystanders && call.kind != CallKind::Probe {
            call.kind = CallKind::Ordinary;
        }
        self.supervise(host, SupervisorInput::Call(Caller::Worker(worker), call));
    }

    pub(super) fn start_programs(&mut self, host: SupervisorHost, role: SupervisorRole) {
        let endpoints = self.application.endpoints.iter().map(|endpoint| endpoint.config.clone()).collect();
        let supervisor = Supervisor::new(self.now, role, endpoints);
        let processes = supervisor.processes().map(|_| Process::default()).collect();
        *self.programs(host) = Some(Programs { supervisor, processes, timer: None });
        self.drain_supervisor(host);
    }

    pub(super) fn handle_program(&mut self, host: SupervisorHost, event: ProgramEvent) {
        let now = self.now;
        let Some(programs) = self.programs(host) else { return };
        match event {
            ProgramEvent::Input(input) => self.supervise(host, input),
            ProgramEvent::Timeout => {
                programs.timer.take_if(|due| *due <= now);
                programs.supervisor.handle_timeout(now);
                self.drain_supervisor(host);
            }
            ProgramEvent::Starts { process, life } | ProgramEvent::Runs { process, life, .. }
                if life != programs.processes[process.0].life => {}
            ProgramEvent::Starts { process, .. } if self.is_unlucky() => self.end_process(host, process),
            ProgramEvent::Starts { process, .. } => self.supervise(host, SupervisorInput::Listens(process)),
            ProgramEvent::Runs { process, attempt, call, .. } => self.run_call(host, process, attempt, &call),
        }
    }

    pub(super) fn supervise(&mut self, host: SupervisorHost, input: SupervisorInput) {
        let input = match input {
            SupervisorInput::Broke(attempt, text)
                if self.plan.mistake == PlantedMistake::BlamesBystanders =>
            {
                SupervisorInput::Attempted(
                    attempt,
                    CallOutcome::Failed { failure: AttemptFailureKind::Broken, text },
                )
            }
            input => input,
        };
        let now = self.now;
        if let Some(programs) = self.programs(host) {
            programs.supervisor.handle_input(now, input);
            self.drain_supervisor(host);
        }
    }

    fn drain_supervisor(&mut self, host: SupervisorHost) {
        while let Some(output) = self.programs(host).as_mut().and_then(|it| it.supervisor.poll_output()) {
            self.carry_out_supervision(host, output);
        }
        let Some(programs) = self.programs(host) else { return };
        if let Some(due) = programs.supervisor.poll_timeout()
            && programs.timer.is_none_or(|timer| due < timer)
        {
            programs.timer = Some(due);
            self.schedule_program(host, due.max(self.now), ProgramEvent::Timeout);
        }
    }

    fn carry_out_supervision(&mut self, host: SupervisorHost, output: SupervisorOutput) {
        match (output, host) {
            (SupervisorOutput::Start(process), _) => self.start_process(host, process),
            (SupervisorOutput::End(process), _) => {
                self.counts.programs_replaced += 1;
                self.end_process(host, process);
            }
            (SupervisorOutput::Send(attempt, CallTarget::Process(process), call), _) => {
                self.send_to_process(host, process, attempt, call);
            }
            (
                SupervisorOutput::Send(attempt, CallTarget::Replica(peer), call),
                SupervisorHost::Board(board),
            ) => {
                self.send_to_replica(board, &peer, attempt, call);
            }
            (SupervisorOutput::Probe(peer), SupervisorHost::Board(board)) => self.probe_replica(board, peer),
            (SupervisorOutput::Abandon(attempt), SupervisorHost::Board(board)) => {
                self.cancel_at_replicas(board, attempt)
            }
            (
                SupervisorOutput::Called(Caller::Worker(worker), call, mut outcome),
                SupervisorHost::Board(board),
            ) => {
                if let CallOutcome::Failed { failure: failure @ AttemptFailureKind::Hung, .. } = &mut outcome
                    && self.plan.mistake == PlantedMistake::BlamesNoMessage
                {
                    *failure = AttemptFailureKind::TimedOut;
                }
                let input = WorkerInput::Called { call, outcome };
                self.schedule_for(board, self.now, BoardEvent::Worker { worker, input });
            }
            (SupervisorOutput::Called(Caller::Shell, call, outcome), SupervisorHost::Replica(replica)) => {
                self.answer_from_replica(replica, call, outcome);
            }
            (SupervisorOutput::Serving(endpoint, process), SupervisorHost::Board(board)) => {
                // Workers must hear of it after the outcomes that came before it.
                for worker in (0..self.boards[board.0].workers()).map(WorkerIndex) {
                    let input = WorkerInput::Broadcast(Broadcast::Serving(endpoint, process));
                    self.schedule_for(board, self.now, BoardEvent::Worker { worker, input });
                }
            }
            (SupervisorOutput::Serving(..) | SupervisorOutput::Abandon(_), SupervisorHost::Replica(_))
            | (SupervisorOutput::Alarm(..), _) => {}
            (output, _) => unreachable!("{output:?} is not for {host:?}"),
        }
    }

    fn start_process(&mut self, host: SupervisorHost, number: ProcessNumber) {
        let stays_hung = self.plan.mistake == PlantedMistake::KeepsHungProgram;
        let process = self.process(host, number);
        let life = process.life + 1;
        let is_blocked = process.is_blocked && stays_hung;
        *process = Process { life, is_running: true, is_blocked, attempts: Vec::new() };
        let time_ms_max = if self.is_unlucky() { SLOW_START_MS_MAX } else { START_MS_MAX };
        let at = self.within(time_ms_max);
        self.schedule_program(host, at, ProgramEvent::Starts { process: number, life });
    }

    /// Breaks the connections of a process, and reports its end somewhat later.
    fn end_process(&mut self, host: SupervisorHost, number: ProcessNumber) {
        let process = self.process(host, number);
        if !std::mem::take(&mut process.is_running) {
            return;
        }
        process.life += 1;
        for attempt in std::mem::take(&mut process.attempts) {
            let broke = SupervisorInput::Broke(attempt, "closed".to_owned());
            self.schedule_program(host, self.now, ProgramEvent::Input(broke));
        }
        let time_ms_max = if self.is_unlucky() { LATE_END_MS_MAX } else { WORK_MS_MAX };
        let at = self.within(time_ms_max);
        self.schedule_program(
            host,
            at,
            ProgramEvent::Input(SupervisorInput::Ended(number, "killed".to_owned())),
        );
    }

    fn send_to_process(
        &mut self,
        host: SupervisorHost,
        number: ProcessNumber,
        attempt: AttemptNumber,
        call: CallAttempt,
    ) {
        let process = self.process(host, number);
        if !process.is_running {
            let refused = SupervisorInput::Attempted(attempt, unreachable("refused"));
            return self.schedule_program(host, self.now, ProgramEvent::Input(refused));
        }
        process.attempts.push(attempt);
        let event = ProgramEvent::Runs { process: number, life: process.life, attempt, call };
        let at = self.within(WORK_MS_MAX);
        self.schedule_program(host, at, event);
    }

    fn run_call(
        &mut self,
        host: SupervisorHost,
        number: ProcessNumber,
        attempt: AttemptNumber,
        call: &CallAttempt,
    ) {
        if self.process(host, number).is_blocked {
            return;
        }
        if call.is_extra && call.number.0.is_multiple_of(3) {
            self.process(host, number).attempts.retain(|other| *other != attempt);
            return self.supervise(host, SupervisorInput::Attempted(attempt, CallOutcome::DECLINED));
        }
        if self.plan.faults.programs_sicken
            && call.kind == CallKind::Ordinary
            && self.next_sickness <= self.now
        {
            return self.sicken(host, number);
        }
        let Some(endpoint) = &mut self.endpoint else { unreachable!("see `with_endpoint`") };
        match (endpoint.answer(&call.body), host) {
            (CallOutcome::Failed { failure: AttemptFailureKind::TimedOut, .. }, _) => {
                self.process(host, number).is_blocked = self.plan.faults.hangs_block_all;
            }
            (CallOutcome::Failed { .. }, SupervisorHost::Replica(replica))
                if self.plan.faults.ends_take_replica =>
            {
                let until = self.within(START_MS_MAX);
                self.kill_replica(replica, until);
            }
            (CallOutcome::Failed { .. }, _) => self.end_process(host, number),
            (mut answer, _) => {
                // A replica's response does not pass this on.
                if let (CallOutcome::Answered { takes_extra_calls, .. }, SupervisorHost::Board(_)) =
                    (&mut answer, host)
                {
                    *takes_extra_calls = !call.number.0.is_multiple_of(8);
                }
                self.process(host, number).attempts.retain(|other| *other != attempt);
                self.supervise(host, SupervisorInput::Attempted(attempt, answer));
            }
        }
    }

    /// One process or replica is sick at a time.
    fn sicken(&mut self, host: SupervisorHost, number: ProcessNumber) {
        self.counts.sicknesses += 1;
        let mut until = self.now;
        match (self.random.u8(0..4), host) {
            (0 | 1, SupervisorHost::Replica(replica)) => until = self.sicken_replica(replica),
            (0 | 2, _) => self.end_process(host, number),
            _ => self.process(host, number).is_blocked = true,
        }
        self.next_sickness = until + Duration::from_secs(self.random.u64(SOUND_SECONDS));
    }

    /// Bad luck comes at most once in a while, so that a healthy id can be served within a bound.
    fn is_unlucky(&mut self) -> bool {
        let may_be = self.plan.faults.programs_sicken && self.next_bad_luck <= self.now;
        let is_unlucky = may_be && self.random.u8(0..UNLUCKY_ONE_IN) == 0;
        if is_unlucky {
            self.next_bad_luck = self.now + Duration::from_secs(SOUND_SECONDS.start);
        }
        is_unlucky
    }

    /// Draws a time from now on.
    pub(super) fn within(&mut self, time_ms_max: u64) -> Instant {
        self.now + Duration::from_millis(self.random.u64(0..time_ms_max))
    }

    fn schedule_program(&mut self, host: SupervisorHost, at: Instant, event: ProgramEvent) {
        match host {
            SupervisorHost::Board(board) => self.schedule_for(board, at, BoardEvent::Program(event)),
            SupervisorHost::Replica(replica) => self.schedule_in_replica(replica, at, event),
        }
    }

    fn programs(&mut self, host: SupervisorHost) -> &mut Option<Programs> {
        match host {
            SupervisorHost::Board(board) => &mut self.boards[board.0].programs,
            SupervisorHost::Replica(replica) => &mut self.replicas[replica].programs,
        }
    }

    fn process(&mut self, host: SupervisorHost, number: ProcessNumber) -> &mut Process {
        let Some(programs) = self.programs(host) else { unreachable!("{host:?} runs") };
        &mut programs.processes[number.0]
    }
}

pub(super) fn unreachable(why: &str) -> CallOutcome {
    CallOutcome::Failed { failure: AttemptFailureKind::Unreachable, text: why.to_owned() }
}

const WORK_MS_MAX: u64 = 20;
const START_MS_MAX: u64 = 500;
/// Longer than a call waits for a start.
const SLOW_START_MS_MAX: u64 = 4_000;
/// Longer than a broken call waits for the report of the end.
const LATE_END_MS_MAX: u64 = 1_000;
/// The chance of bad luck: a start is slow or fails, or an end is reported late.
const UNLUCKY_ONE_IN: u8 = 5;
/// The time between two sicknesses.
const SOUND_SECONDS: std::ops::Range<u64> = 8..20;
