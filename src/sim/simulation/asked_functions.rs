//! The calls of asked functions, and their faults. The application's own function never runs. In its place,
//! each call charges the [server](crate::web_server) under its key, and returns a receipt.
//!
//! A call may fail before or after its effect, or hang beyond the question's timeout. It still takes effect
//! if its process has ended. As the code around a real function does, this turns a call away while one for
//! the same id runs, or as many as the node allows.

use std::collections::{BTreeMap, BTreeSet};

use embassy_time::{Duration, Instant};
use fogfun_core::connector::io::{ConnectorIndex, DriverMessage};
use fogfun_core::value::asked_function::FunctionVerdict;
use fogfun_http::egress::{OutgoingRequest, QuestionCall, QuestionCallEnd};
use fogfun_worker::io::WorkerInput;

use super::{BoardEvent, BoardIndex, Event, Simulation};

#[derive(Default)]
pub(super) struct AskedRoutes {
    /// The ids for which each function runs, including the calls that the node has given up.
    running: BTreeMap<FunctionProcess, BTreeSet<String>>,
    /// The asker of each call whose report the node awaits, by the call's number.
    awaited: BTreeMap<FunctionProcess, BTreeMap<u64, String>>,
}

/// An asked function in one process of a board.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct FunctionProcess {
    board: BoardIndex,
    /// The start of the board's process.
    start: u64,
    connector: ConnectorIndex,
}

/// The next step of a call.
#[derive(Debug)]
pub(super) enum AskedStep {
    Return { process: FunctionProcess, call: QuestionCall },
    TimeOut { process: FunctionProcess, call: QuestionCall },
}

impl Simulation {
    pub(super) fn start_asked_call(
        &mut self,
        board: BoardIndex,
        connector: ConnectorIndex,
        call: &QuestionCall,
    ) {
        let process = FunctionProcess { board, start: self.boards[board.0].start, connector };
        let id = &call.argument.id;
        let awaited = self.asked.awaited.entry(process).or_default();
        if awaited.len() >= call.argument.calls_max || awaited.values().any(|other| other == id) {
            self.boards[board.0].watch.violation(format!("a call for {id} begins beside {awaited:?}"));
        }
        awaited.insert(call.number, id.clone());

        let running = self.asked.running.entry(process).or_default();
        if running.len() >= call.argument.calls_max || !running.insert(id.clone()) {
            let busy = FunctionVerdict::Busy("an earlier call has not returned".to_owned());
            return self.report_asked_call(process, call, QuestionCallEnd::Verdict(busy));
        }

        let hangs = self.chance(self.plan.faults.endpoint_fails_one_in.saturating_mul(HANG_RARITY));
        let delay_max = if hangs { HANG_MAX } else { self.plan.delay_max };
        let returns_at = self.now + Duration::from_ticks(self.random.u64(1..=1 + delay_max.as_ticks()));
        if call.ends < returns_at {
            self.schedule_asked_step(
                call.ends.max(self.now),
                AskedStep::TimeOut { process, call: call.clone() },
            );
        }
        self.schedule_asked_step(returns_at, AskedStep::Return { process, call: call.clone() });
    }

    /// The function runs on, but the node awaits no report.
    pub(super) fn abort_asked_call(&mut self, board: BoardIndex, connector: ConnectorIndex, number: u64) {
        let process = FunctionProcess { board, start: self.boards[board.0].start, connector };
        if let Some(awaited) = self.asked.awaited.get_mut(&process) {
            awaited.remove(&number);
        }
    }

    pub(super) fn handle_asked_step(&mut self, step: AskedStep) {
        match step {
            AskedStep::TimeOut { process, call } => {
                self.report_asked_call(process, &call, QuestionCallEnd::TimedOut);
            }
            AskedStep::Return { process, call } => {
                self.asked.running.entry(process).or_default().remove(&call.argument.id);
                let end = self.run_asked_function(&call);
                self.report_asked_call(process, &call, end);
            }
        }
    }

    fn schedule_asked_step(&mut self, at: Instant, step: AskedStep) {
        self.schedule_at(at, Event::Asked(Box::new(step)));
    }

    fn run_asked_function(&mut self, call: &QuestionCall) -> QuestionCallEnd {
        let fails = self.chance(self.plan.faults.endpoint_fails_one_in);
        if fails && self.random.bool() {
            return QuestionCallEnd::Raised("the server is down".to_owned());
        }

        let Ok(text) = serde_json::from_str::<String>(call.argument.value.get()) else {
            unreachable!("the workload asks with texts")
        };
        let key = Some(call.argument.key.clone());
        let request = OutgoingRequest { key, ..OutgoingRequest::from_points(0, text.clone().into()) };
        let url = format!("http://web/charges/{}", call.argument.id);
        let verdict = match self.web_server().handle(&url, &request) {
            _ if fails => return QuestionCallEnd::Failed("the connection broke".to_owned()),
            (400, reason) => FunctionVerdict::Refused(reason.to_owned()),
            _ => FunctionVerdict::Returned(format!(r#""receipt for {text}""#).into_bytes().into()),
        };
        QuestionCallEnd::Verdict(verdict)
    }

    fn report_asked_call(&mut self, process: FunctionProcess, call: &QuestionCall, end: QuestionCallEnd) {
        let FunctionProcess { board, start, connector } = process;
        let is_awaited = self.asked.awaited.entry(process).or_default().remove(&call.number).is_some();
        if !is_awaited || start != self.boards[board.0].start {
            return;
        }

        let input = WorkerInput::DriverMessage { connector, message: DriverMessage::new(call.report(end)) };
        let at = self.now + self.slowness_for(connector);
        self.schedule_for(board, at, BoardEvent::Worker { worker: self.owner(board, connector), input });
    }
}

/// A call hangs this many times less often than it fails, so that calls still get through.
const HANG_RARITY: u32 = 4;
/// The longest time for which a call hangs. It exceeds the workload's short timeout, and a takeover.
const HANG_MAX: Duration = Duration::from_secs(8);
