//! The replicas that all boards call. One may be killed, lose its power, or run another version for a while.

use std::collections::BTreeMap;
use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::remote::call::{CallAttempt, CallNumber, CallOutcome};
use fogfun_core::remote::url::{ServerAddress, Url};
use fogfun_supervisor::{AttemptNumber, Caller, ProbeResult, ReplicaUrls, SupervisorInput, SupervisorRole};

use super::event::{BoardEvent, BoardIndex, ProgramEvent, SupervisorHost};
use super::planted_mistakes::PlantedMistake;
use super::programs::{Programs, unreachable};
use super::{Event, Simulation, below};

#[derive(Default)]
pub(super) struct Replica {
    /// `None` during an outage.
    pub(super) programs: Option<Programs>,
    outage: Option<Outage>,
    /// Counts starts and ends, so that the events of an earlier process are dropped.
    life: u64,
    requests: BTreeMap<CallNumber, Request>,
    requests_taken: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outage {
    Killed,
    /// Nothing answers, and no connection breaks until the replica is back.
    NoPower,
    OtherVersion,
}

/// An attempt by one start of a board.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Request {
    board: BoardIndex,
    start: u64,
    attempt: AttemptNumber,
}

impl Simulation {
    /// The first board that looks for the replicas starts them.
    pub(super) fn find_replicas(&mut self, board: BoardIndex) {
        for replica in self.replicas.len()..self.plan.faults.replicas {
            self.replicas.push(Replica::default());
            self.start_replica(replica);
        }
        let url = |port| Url {
            tls: false,
            server: ServerAddress::Tcp { host: "replicas".to_owned(), port },
            path: "/".to_owned(),
        };
        let urls = (0..).take(self.replicas.len()).map(url).collect();
        self.supervise(SupervisorHost::Board(board), SupervisorInput::Found { named: url(0), urls });
    }

    pub(super) fn start_replica(&mut self, replica: usize) {
        self.break_requests(replica);
        self.replicas[replica].outage = None;
        self.start_programs(SupervisorHost::Replica(replica), SupervisorRole::Replica);
    }

    /// Begins an outage, and returns its end. A single replica is soon back, because all ids wait for it.
    pub(super) fn sicken_replica(&mut self, replica: usize) -> Instant {
        let until = self.within(if self.replicas.len() > 1 { OUTAGE_MS_MAX } else { SHORT_OUTAGE_MS_MAX });
        let outage = [Outage::Killed, Outage::NoPower, Outage::OtherVersion][below(&mut self.random, 3)];
        self.end_replica(replica, outage, until);
        until
    }

    pub(super) fn kill_replica(&mut self, replica: usize, until: Instant) {
        self.end_replica(replica, Outage::Killed, until);
    }

    pub(super) fn probe_replica(&mut self, board: BoardIndex, peer: Arc<ReplicaUrls>) {
        let replica = &self.replicas[index_of(&peer)];
        let obstacle = replica.programs.as_ref().and_then(|programs| programs.supervisor.obstacle());
        let took = if replica.outage == Some(Outage::NoPower) { PROBE_TIME_MAX } else { LATENCY };
        let result = match replica.outage {
            None => obstacle.map_or(ProbeResult::Passed, ProbeResult::Refused),
            Some(Outage::NoPower) if self.plan.mistake == PlantedMistake::TrustsSilentReplica => {
                ProbeResult::Passed
            }
            Some(Outage::NoPower | Outage::Killed) => ProbeResult::Unanswered("no answer".to_owned()),
            Some(Outage::OtherVersion) => ProbeResult::Refused("other code".to_owned()),
        };
        let event = BoardEvent::Program(ProgramEvent::Input(SupervisorInput::Probed(peer, result)));
        self.schedule_for(board, self.now + took, event);
    }

    pub(super) fn send_to_replica(
        &mut self,
        board: BoardIndex,
        peer: &ReplicaUrls,
        attempt: AttemptNumber,
        call: CallAttempt,
    ) {
        let request = Request { board, start: self.boards[board.0].start, attempt };
        let replica = &mut self.replicas[index_of(peer)];
        if matches!(replica.outage, Some(Outage::Killed | Outage::OtherVersion)) {
            return self.respond(request, SupervisorInput::Attempted(attempt, unreachable("refused")));
        }
        replica.requests_taken += 1;
        let number = CallNumber(replica.requests_taken);
        replica.requests.insert(number, request);
        self.supervise(
            SupervisorHost::Replica(index_of(peer)),
            SupervisorInput::Call(Caller::Shell, CallAttempt { number, ..call }),
        );
    }

    pub(super) fn cancel_at_replicas(&mut self, board: BoardIndex, attempt: AttemptNumber) {
        let request = Request { board, start: self.boards[board.0].start, attempt };
        for replica in 0..self.replicas.len() {
            let cancelled = self.replicas[replica].requests.extract_if(.., |_, it| *it == request).next();
            if let Some((number, _)) = cancelled {
                self.supervise(SupervisorHost::Replica(replica), SupervisorInput::Cancel(number));
            }
        }
    }

    pub(super) fn answer_from_replica(&mut self, replica: usize, number: CallNumber, outcome: CallOutcome) {
        let Some(request) = self.replicas[replica].requests.remove(&number) else {
            unreachable!("a call has one outcome, and a cancelled one has none")
        };
        self.respond(request, SupervisorInput::Attempted(request.attempt, outcome));
    }

    pub(super) fn schedule_in_replica(&mut self, replica: usize, at: Instant, event: ProgramEvent) {
        self.schedule_at(
            at,
            Event::Replica { replica, life: self.replicas[replica].life, event: Box::new(event) },
        );
    }

    pub(super) fn handle_replica(&mut self, replica: usize, life: u64, event: ProgramEvent) {
        if life == self.replicas[replica].life {
            self.handle_program(SupervisorHost::Replica(replica), event);
        }
    }

    fn end_replica(&mut self, index: usize, outage: Outage, until: Instant) {
        let replica = &mut self.replicas[index];
        replica.programs = None;
        replica.outage = Some(outage);
        replica.life += 1;
        if outage != Outage::NoPower {
            self.break_requests(index);
        }
        self.schedule_at(until, Event::ReplicaStarts(index));
    }

    fn break_requests(&mut self, replica: usize) {
        for request in std::mem::take(&mut self.replicas[replica].requests).into_values() {
            self.respond(request, SupervisorInput::Broke(request.attempt, "reset".to_owned()));
        }
    }

    fn respond(&mut self, Request { board, start, .. }: Request, input: SupervisorInput) {
        let event = Box::new(BoardEvent::Program(ProgramEvent::Input(input)));
        self.schedule_at(self.now + LATENCY, Event::Board { board, start, event });
    }
}

fn index_of(peer: &ReplicaUrls) -> usize {
    let ServerAddress::Tcp { port, .. } = peer.url.server else { unreachable!("a replica has a port") };
    port.into()
}

const LATENCY: Duration = Duration::from_millis(1);
const PROBE_TIME_MAX: Duration = Duration::from_secs(1);
const OUTAGE_MS_MAX: u64 = 40_000;
const SHORT_OUTAGE_MS_MAX: u64 = 3_000;
