//! Schedules of three boards' schedulers, whose links and helpers the test drives by hand.

use std::collections::{BTreeMap, BTreeSet};

use embassy_time::Duration;
use fogfun_core::compute::helper::{FunctionSource, HelperFunctions};
use fogfun_core::compute::message::{AttemptId, HelperOutcome};
use fogfun_core::compute::request::HelperRequest;
use fogfun_core::compute::response::{InvocationResult, invocations_in, steps};
use fogfun_core::compute::{cost, request};
use fogfun_core::function::{Directory, StatefulFunction};
use fogfun_core::state::value::encode;
use fogfun_core::value::key_group::WorkerIndex;
use fogfun_core::value::{Address, TypeName};

use super::dispatcher::{BUSY_ROUND, CALLS_PER_HELPER, IDLE_ROUND};
use super::io::HelperJob;
use super::*;
use crate::peer_info::ComputeInfo;

const LIMIT: Duration = Duration::from_secs(5);
const TERM: u64 = 7;

/// Board 0 leads. Each board has two helpers. A request's id is its number.
struct Boards {
    now: Instant,
    schedulers: Vec<Scheduler>,
    /// Boards that neither send nor receive.
    silent: BTreeSet<usize>,
    /// The number of the request that each board's helper is running.
    running: BTreeMap<(usize, usize), u64>,
    answers: Vec<(u64, HelperOutcome)>,
    loads: Vec<(usize, ComputeInfo)>,
    submitted: u64,
}

impl Boards {
    fn new(modules: &[u64]) -> Self {
        Self::with_cores(2, modules)
    }

    fn with_cores(cores: u16, modules: &[u64]) -> Self {
        let now = Instant::from_secs(1);
        let has_peers = modules.len() > 1;
        let scheduler = |(board, &module): (u64, &u64)| {
            Scheduler::new(
                now,
                SchedulerSettings {
                    board: BoardId(board),
                    module,
                    cores,
                    helpers: 2,
                    invocation_max: LIMIT,
                    has_peers,
                },
            )
        };
        let mut boards = Self {
            now,
            schedulers: (0..).zip(modules).map(scheduler).collect(),
            silent: BTreeSet::new(),
            running: BTreeMap::new(),
            answers: Vec::new(),
            loads: Vec::new(),
            submitted: 0,
        };
        boards.tell(0, ComputeInput::Lead { term: TERM });
        boards
    }

    fn submit(&mut self, count: usize) {
        for _ in 0..count {
            self.submitted += 1;
            let address = Address::new(TypeName::from_static("a/b"), &self.submitted.to_string()).unwrap();
            let request = HelperRequest::new(&address, 0, 0, 0).encode();
            self.tell(
                0,
                ComputeInput::Submit(HelperJob { worker: WorkerIndex(0), number: self.submitted, request }),
            );
        }
    }

    fn tell(&mut self, board: usize, input: ComputeInput) {
        self.schedulers[board].handle_input(self.now, input);
        self.drain(board);
    }

    fn drain(&mut self, board: usize) {
        while let Some(output) = self.schedulers[board].poll_output() {
            match output {
                ComputeOutput::Send { to, message } => self.carry(board, to.0.try_into().unwrap(), message),
                ComputeOutput::Broadcast(message) => {
                    (1..self.schedulers.len()).for_each(|to| self.carry(board, to, message.clone()));
                }
                ComputeOutput::Answer { number, outcome, .. } => self.answers.push((number, outcome)),
                ComputeOutput::Start { helper, request } => {
                    let number = HelperRequest::decode(&request).unwrap().id.parse().unwrap();
                    assert_eq!(self.running.insert((board, helper), number), None);
                }
                ComputeOutput::Kill { helper, why } => self.end(board, helper, HelperOutcome::Ended(why)),
                ComputeOutput::Load(load) => self.loads.push((board, load)),
            }
        }
    }

    fn carry(&mut self, from: usize, to: usize, message: SchedulerMessage) {
        let mut bytes = Vec::new();
        message.encode(&mut bytes);
        if !self.silent.contains(&from) && !self.silent.contains(&to) {
            let from = BoardId(from as u64);
            let message = SchedulerMessage::decode(&bytes).unwrap();
            self.tell(to, ComputeInput::Message { from, message });
        }
    }

    fn end(&mut self, board: usize, helper: usize, outcome: HelperOutcome) {
        self.running.remove(&(board, helper)).unwrap();
        self.tell(board, ComputeInput::Finished { helper, outcome });
    }

    /// Lets the helpers of these boards respond until they have nothing left.
    fn work(&mut self, boards: &[usize]) {
        while let Some(&(board, helper)) = self.running.keys().find(|(board, _)| boards.contains(board)) {
            self.end(board, helper, invoked());
        }
    }

    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(due) =
            self.schedulers.iter().filter_map(Scheduler::poll_timeout).min().filter(|due| *due <= end)
        {
            self.now = self.now.max(due);
            for board in 0..self.schedulers.len() {
                self.schedulers[board].handle_timeout(self.now);
                self.drain(board);
            }
        }
        self.now = end;
    }

    fn busy(&self) -> Vec<usize> {
        self.running.keys().map(|(board, _)| *board).collect()
    }

    #[track_caller]
    fn assert_each_answered_once(&self) {
        let mut numbers: Vec<u64> = self.answers.iter().map(|(number, _)| *number).collect();
        numbers.sort_unstable();
        assert_eq!(numbers, (1..=self.submitted).collect::<Vec<_>>());
    }
}

fn invoked() -> HelperOutcome {
    let mut response = Vec::new();
    encode(&InvocationResult::Invoked(1, Vec::new()), &mut response);
    HelperOutcome::Returned(response)
}

#[test]
fn requests_spread_over_all_boards_and_wait_beyond_their_queues() {
    let mut boards = Boards::new(&[1, 1, 1]);
    boards.submit(3);
    assert_eq!(boards.busy(), [0, 1, 2]);
    boards.submit(10 * CALLS_PER_HELPER);
    assert_eq!(boards.busy(), [0, 0, 1, 1, 2, 2]);
    boards.work(&[0, 1, 2]);
    boards.assert_each_answered_once();
}

#[test]
fn replies_leave_in_batches_only_while_calls_are_queued() {
    let mut boards = Boards::new(&[1]);
    boards.submit(2 * CALLS_PER_HELPER);
    let answers = [(); 8].map(|()| {
        boards.end(0, 0, invoked());
        boards.answers.len()
    });
    assert_eq!(answers, [0, 0, 0, 0, 0, 0, 7, 7]);
    boards.pass(runner::REPLY_DELAY_MAX);
    assert_eq!(boards.answers.len(), 8);
    boards.work(&[0]);
    boards.assert_each_answered_once();
}

#[test]
fn a_board_with_another_module_is_not_asked() {
    let mut boards = Boards::new(&[1, 2, 1]);
    boards.submit(20);
    assert_eq!(boards.busy(), [0, 0, 2, 2]);
    let call = SchedulerMessage::Call(AttemptId { term: TERM, module: 1, number: 99 }, Vec::new());
    boards.carry(0, 1, call);
    assert_eq!(boards.busy(), [0, 0, 2, 2], "it also refuses a call");
}

#[test]
fn a_closed_link_moves_its_calls_at_once() {
    let mut boards = Boards::new(&[1, 1, 1]);
    boards.submit(12);
    boards.silent.insert(1);
    boards.tell(0, ComputeInput::Closed { board: BoardId(1) });
    boards.work(&[0, 2]);
    boards.assert_each_answered_once();
}

#[test]
fn a_silent_board_loses_its_calls_within_four_rounds_and_its_late_replies_are_ignored() {
    let mut boards = Boards::new(&[1, 1, 1]);
    boards.silent.insert(1);
    boards.submit(12);
    boards.work(&[0, 2]);
    assert_eq!(boards.answers.len(), 8, "the other ids do not wait");
    boards.pass(BUSY_ROUND * 4);
    boards.work(&[0, 2]);
    boards.assert_each_answered_once();

    boards.silent.clear();
    boards.pass(IDLE_ROUND);
    boards.submit(3);
    assert_eq!(boards.busy(), [0, 1, 2], "it computes again");
    boards.silent.insert(1);
    boards.work(&[0, 2]);
    boards.pass(BUSY_ROUND * 5);
    boards.silent.clear();
    boards.work(&[1, 0, 2]);
    boards.assert_each_answered_once();
    assert_eq!(boards.schedulers[0].replies_ignored(), 1);
}

#[test]
fn a_call_or_reply_that_a_link_has_lost_is_found_by_the_next_probe() {
    for loses_reply in [false, true] {
        let mut boards = Boards::new(&[1, 1]);
        boards.silent.extend((!loses_reply).then_some(1));
        boards.submit(2);
        boards.silent.insert(1);
        boards.work(&[0, 1]);
        boards.silent.clear();
        boards.pass(BUSY_ROUND);
        boards.work(&[0, 1]);
        boards.assert_each_answered_once();
    }
}

#[test]
fn only_the_called_board_answers_a_call_and_only_with_its_term_and_module() {
    let mut boards = Boards::new(&[1, 1, 1]);
    boards.submit(2);
    let right = AttemptId { term: TERM, module: 1, number: 2 };
    let wrong =
        [(1, AttemptId { term: TERM - 1, ..right }), (1, AttemptId { module: 2, ..right }), (2, right)];
    for (from, ticket) in wrong {
        boards.carry(from, 0, SchedulerMessage::Reply(ticket, invoked()));
    }
    assert_eq!(boards.answers, []);
    (0..2).for_each(|_| boards.carry(1, 0, SchedulerMessage::Reply(right, invoked())));
    assert_eq!(boards.answers, [(2, invoked())]);
}

#[test]
fn slow_functions_keep_their_helpers_and_hold_up_no_other_request() {
    let mut boards = Boards::new(&[1, 1]);
    boards.submit(20);
    boards.work(&[0]);
    boards.pass(runner::STALLED_AFTER + BUSY_ROUND);
    boards.work(&[0]);
    assert_eq!((boards.answers.len(), boards.busy()), (18, vec![1, 1]));
    boards.submit(20);
    boards.work(&[0]);
    assert_eq!(boards.answers.len(), 38, "a stalled board gets no calls");
    boards.work(&[1]);
    boards.assert_each_answered_once();
}

#[test]
fn a_spare_helper_takes_over_while_a_call_is_slow() {
    let mut boards = Boards::with_cores(1, &[1]);
    boards.submit(3);
    assert_eq!(boards.busy(), [0]);
    boards.pass(runner::SLOW_AFTER);
    (0..2).for_each(|_| boards.end(0, 1, invoked()));
    assert_eq!((boards.answers.len(), boards.busy()), (2, vec![0]));
}

#[test]
fn a_helper_that_exceeds_the_time_limit_is_ended() {
    let mut boards = Boards::new(&[1]);
    boards.submit(1);
    boards.pass(LIMIT);
    assert_eq!(boards.answers, []);
    boards.pass(Duration::from_micros(cost::BATCH_US));
    assert_eq!(boards.answers, [(1, HelperOutcome::Ended("no response within 5000 ms".to_owned()))]);
}

#[test]
fn a_helper_that_cannot_start_blames_no_request_and_is_reported() {
    let mut boards = Boards::new(&[1]);
    boards.submit(1);
    boards.running.clear();
    boards.tell(0, ComputeInput::NotStarted { helper: 0, why: "no memory".to_owned() });
    boards.pass(runner::FAILURE_PAUSE - BUSY_ROUND);
    assert_eq!((boards.busy(), &boards.answers), (vec![], &vec![]));
    boards.pass(BUSY_ROUND * 2);
    assert_eq!(boards.loads.last().unwrap().1.failure.as_deref(), Some("no memory"));
    boards.work(&[0]);
    boards.assert_each_answered_once();
    boards.pass(Duration::from_secs(1));
    assert_eq!(boards.loads.last().unwrap().1.failure, None);
}

#[test]
fn a_board_reports_its_load_and_then_needs_no_timer() {
    let mut boards = Boards::new(&[1]);
    boards.submit(1);
    boards.pass(Duration::from_millis(500));
    boards.work(&[0]);
    boards.pass(Duration::from_secs(10));
    let loads: Vec<_> =
        boards.loads.iter().map(|(_, load)| (load.busy_percent, &load.functions[..])).collect();
    assert_eq!(loads, [(0, &[][..]), (25, &[("a/b".to_owned(), 1)]), (0, &[])]);
    assert_eq!(boards.schedulers[0].poll_timeout(), None);
}

#[test]
fn messages_have_these_bytes() {
    let mut bytes = Vec::new();
    SchedulerMessage::Reply(AttemptId { term: 1, module: 2, number: 3 }, HelperOutcome::Returned(vec![4]))
        .encode(&mut bytes);
    assert_eq!(bytes, [0x82, 3, 0x82, 0x83, 1, 2, 3, 0x82, 0, 0x81, 0x41, 4]);
}

struct NoFunctions;

impl Directory for NoFunctions {
    fn binds_function(&self, _: &TypeName) -> bool {
        false
    }

    fn has_egress(&self, _: &TypeName) -> bool {
        false
    }

    fn has_operation(&self, _: &TypeName) -> bool {
        false
    }
}

impl FunctionSource for NoFunctions {
    fn make_function(&self, _: &TypeName) -> Option<Box<dyn StatefulFunction>> {
        None
    }
}

proptest::proptest! {
    #![proptest_config(crate::properties::seeded())]

    #[test]
    fn any_bytes_are_refused_or_read_without_a_panic(bytes: Vec<u8>) {
        let _ = (SchedulerMessage::decode(&bytes), invocations_in(&bytes), request::function_type_of(&bytes));
        assert!((1..=bytes.len().max(1)).contains(&steps(&bytes).count()));
        let response = HelperFunctions::default().respond(&NoFunctions, &bytes, &|| 0);
        assert!(matches!(steps(&response).collect::<Vec<_>>()[..], [InvocationResult::Failed(_)]));
    }
}
