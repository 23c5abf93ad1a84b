//! One test for each schedule in the table of the crate.

mod processes;
mod replicas;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use embassy_time::{Duration, Instant};
use fogfun_core::admin::AlarmKind;
use fogfun_core::remote::call::{
    AttemptFailureKind, CallAttempt, CallKind, CallNumber, CallOutcome, EndpointIndex,
};
use fogfun_core::remote::config::{
    BatchLimits, EndpointConfig, OnFailure, RetryPolicy, ServedTypes, TransportSettings, UrlTemplate,
};
use fogfun_core::remote::outcome::CONTENT_TYPE;
use fogfun_core::remote::program::{ProcessIndex, Program, ProgramProcess};
use fogfun_core::remote::url::Url;
use fogfun_core::value::credentials::TlsFiles;

use super::{
    AttemptNumber, CallTarget, Caller, ReplicaUrls, Supervisor, SupervisorInput, SupervisorOutput,
    SupervisorRole,
};

const TIMEOUT_MS: u64 = 8_000;
const CONNECT_MS: u64 = 3_000;
const HEAD_START_MS: u64 = TIMEOUT_MS / 4;

/// A supervisor of one program, and what it has asked for. Tests name calls by their numbers.
struct Bench {
    supervisor: Supervisor,
    program: Arc<Program>,
    now: Instant,
    sent: BTreeMap<u64, (AttemptNumber, CallTarget)>,
    outcomes: BTreeMap<u64, CallOutcome>,
    probes: Vec<Arc<ReplicaUrls>>,
    starts: usize,
    ends: usize,
    notices: usize,
    alarms: Vec<(AlarmKind, String)>,
}

impl Bench {
    fn new(role: SupervisorRole, processes: usize) -> Self {
        let program = Arc::new(Program { words: vec!["f.py".to_owned()], directory: "/".into(), processes });
        let mut bench = Self {
            supervisor: Supervisor::new(Instant::MIN, role, vec![Arc::new(endpoint(&program))]),
            program,
            now: Instant::MIN,
            sent: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            probes: Vec::new(),
            starts: 0,
            ends: 0,
            notices: 0,
            alarms: Vec::new(),
        };
        bench.drain();
        bench
    }

    fn tell(&mut self, input: SupervisorInput) {
        self.supervisor.handle_input(self.now, input);
        self.drain();
    }

    fn call(&mut self, number: u64, kind: CallKind) {
        self.tell(SupervisorInput::Call(Caller::Shell, self.attempt(number, kind)));
    }

    fn extra_call(&mut self, number: u64) {
        let call = CallAttempt { is_extra: true, ..self.attempt(number, CallKind::Ordinary) };
        self.tell(SupervisorInput::Call(Caller::Shell, call));
    }

    fn attempt(&self, number: u64, kind: CallKind) -> CallAttempt {
        let url = Arc::new(Url::from_process(ProgramProcess {
            program: Arc::clone(&self.program),
            index: ProcessIndex(0),
        }));
        let endpoint = EndpointIndex(0);
        CallAttempt {
            number: CallNumber(number),
            endpoint,
            url,
            body: Bytes::new(),
            kind,
            reply_bytes_max: None,
            is_extra: false,
        }
    }

    fn calls(&mut self, numbers: &[u64]) {
        numbers.iter().for_each(|number| self.call(*number, CallKind::Ordinary));
    }

    fn finish(&mut self, number: u64, outcome: CallOutcome) {
        let (attempt, _) = self.sent.remove(&number).unwrap();
        self.tell(SupervisorInput::Attempted(attempt, outcome));
    }

    fn answer(&mut self, number: u64) {
        self.finish(number, reply(b""));
    }

    fn break_connection(&mut self, number: u64) {
        let (attempt, _) = self.sent.remove(&number).unwrap();
        self.tell(SupervisorInput::Broke(attempt, "reset".to_owned()));
    }

    fn pass(&mut self, time_ms: u64) {
        let end = self.now + Duration::from_millis(time_ms);
        while let Some(due) = self.supervisor.poll_timeout().filter(|due| *due <= end) {
            self.now = self.now.max(due);
            self.supervisor.handle_timeout(self.now);
            self.drain();
        }
        self.now = end;
    }

    fn under_way(&self) -> Vec<u64> {
        self.sent.keys().copied().collect()
    }

    fn failures(&self) -> Vec<(u64, AttemptFailureKind)> {
        let failure = |(number, outcome): (&u64, &CallOutcome)| match outcome {
            CallOutcome::Failed { failure, .. } => Some((*number, *failure)),
            CallOutcome::Answered { .. } => None,
        };
        self.outcomes.iter().filter_map(failure).collect()
    }

    fn drain(&mut self) {
        while let Some(output) = self.supervisor.poll_output() {
            match output {
                SupervisorOutput::Start(_) => self.starts += 1,
                SupervisorOutput::End(_) => self.ends += 1,
                SupervisorOutput::Send(attempt, place, call) => {
                    assert!(
                        self.sent.insert(call.number.0, (attempt, place)).is_none(),
                        "two attempts at once"
                    );
                }
                SupervisorOutput::Abandon(abandoned) => {
                    self.sent.retain(|_, (attempt, _)| *attempt != abandoned)
                }
                SupervisorOutput::Probe(peer) => self.probes.push(peer),
                SupervisorOutput::Called(_, number, outcome) => {
                    assert!(self.outcomes.insert(number.0, outcome).is_none(), "two outcomes");
                }
                SupervisorOutput::Serving(..) => self.notices += 1,
                SupervisorOutput::Alarm(kind, text) => self.alarms.push((kind, text.to_string())),
            }
        }
    }
}

fn endpoint(program: &Arc<Program>) -> EndpointConfig {
    let millis = std::time::Duration::from_millis;
    EndpointConfig {
        functions: ServedTypes::Namespace("test".to_owned()),
        url: UrlTemplate::Program(Arc::clone(program)),
        batch: BatchLimits { invocations_max: 1, bytes_max: 1 },
        transport: TransportSettings {
            call: millis(TIMEOUT_MS),
            connect: millis(CONNECT_MS),
            read: None,
            write: None,
            pool_size: 1,
            pool_ttl: millis(0),
            payload_bytes_max: 1,
            redirects_max: 0,
            tls: TlsFiles::default(),
            headers: Vec::new(),
        },
        sets_payload: false,
        retry: RetryPolicy {
            attempts_max: 1,
            backoff_first: millis(0),
            backoff_max: millis(0),
            down_statuses: Vec::new(),
        },
        on_failure: OnFailure::DeadLetter,
    }
}

fn reply(body: &'static [u8]) -> CallOutcome {
    let content_type = Some(CONTENT_TYPE.to_owned());
    CallOutcome::Answered {
        status: 200,
        content_type,
        body: Bytes::from_static(body),
        unix_us: None,
        takes_extra_calls: false,
    }
}

fn failed(failure: AttemptFailureKind, text: &str) -> CallOutcome {
    CallOutcome::Failed { failure, text: text.to_owned() }
}
