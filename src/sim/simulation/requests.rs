//! The requests of HTTP egresses on their way to the [server](crate::web_server), and their faults.
//!
//! The server may be away, forget a request, handle it long after its timeout, or answer with garbage or an
//! error although it has handled it. A request outlives the process that has sent it.

use bytes::Bytes;
use embassy_time::{Duration, Instant};
use fogfun_core::backoff::ticks;
use fogfun_core::connector::io::{ConnectorIndex, DriverMessage};
use fogfun_core::value::credentials::Secret;
use fogfun_http::egress::{
    EgressConfig, FailureCause, OutgoingRequest, Reply, RequestOutcome, RequestReport, ResponseRules,
    SecretMask,
};
use fogfun_worker::io::WorkerInput;
use hyper::{Response, StatusCode};

use super::planted_mistakes::PlantedMistake;
use super::{BoardEvent, BoardIndex, Event, Simulation};
use crate::web_server::{EgressMistake, WebServer};

#[derive(Default)]
pub(super) struct WebRoutes {
    server: WebServer,
    down_until: Option<Instant>,
}

/// A request that reaches the server.
#[derive(Debug)]
pub(super) struct WebRequest {
    url: String,
    request: OutgoingRequest,
    /// `None` if the egress gets something else than the server's answer.
    asker: Option<RequestOrigin>,
}

#[derive(Clone, Copy, Debug)]
struct RequestOrigin {
    board: BoardIndex,
    /// The start of the board's process.
    start: u64,
    connector: ConnectorIndex,
    number: u64,
}

impl Simulation {
    pub(crate) fn web_server(&mut self) -> &mut WebServer {
        &mut self.web.server
    }

    pub(super) fn send_request(
        &mut self,
        board: BoardIndex,
        connector: ConnectorIndex,
        request: &OutgoingRequest,
    ) {
        let egresses = self.application.connectors_of_kind::<EgressConfig>();
        let Some((_, config)) = egresses.iter().find(|(own, _)| *own == connector) else {
            unreachable!("only an HTTP egress sends requests")
        };
        let asker =
            RequestOrigin { board, start: self.boards[board.0].start, connector, number: request.number };
        let soon = self.now + Duration::from_ticks(self.random.u64(1..=1 + self.plan.delay_max.as_ticks()));
        let url = match request.fill(config, &vec![Secret("secret".to_owned()); config.secret_files.len()]) {
            Ok(filled) => filled.url.to_string(),
            Err(error) => {
                return self.answer(
                    soon,
                    asker,
                    RequestOutcome::failed(FailureCause::Unfit, error.to_string()),
                );
            }
        };
        if Some(self.now) < self.web.down_until && !self.is_healing {
            return self.answer(
                soon,
                asker,
                RequestOutcome::failed(FailureCause::Unreachable, "refused".to_owned()),
            );
        }
        let question_ends = request.question_ends.unwrap_or(Instant::MAX);
        let request = self.plant_in_request(asker, request.clone());
        let mut sent = WebRequest { url, request, asker: Some(asker) };
        let mut arrival = Some(soon);
        if self.chance(self.plan.faults.endpoint_fails_one_in) {
            let timeout = (self.now + ticks(config.result_timeout())).min(question_ends).max(self.now);
            let late = timeout + Duration::from_millis(self.random.u64(0..LATE_MS_MAX));
            let silence = RequestOutcome::failed(FailureCause::Unanswered, "no answer".to_owned());
            let (at, outcome);
            (arrival, at, outcome) = match self.random.u8(0..6) {
                0 => (None, timeout, silence),
                1 => (Some(late), timeout, silence),
                2 => (
                    Some(soon),
                    soon,
                    RequestOutcome::failed(FailureCause::Unanswered, "not HTTP".to_owned()),
                ),
                3 => (Some(soon), soon, self.garbage(&[408, 500, 502, 599])),
                4 => (None, soon, self.garbage(&[302, 401, 429, 503])),
                _ => {
                    self.web.down_until =
                        Some(self.now + Duration::from_millis(self.random.u64(0..DOWN_MS_MAX)));
                    (self.random.bool().then_some(soon), soon, silence)
                }
            };
            sent.asker = None;
            self.answer(at, asker, outcome);
        }
        if let Some(at) = arrival {
            self.schedule_at(at, Event::Web(Box::new(sent)));
        }
    }

    pub(super) fn handle_web_request(&mut self, WebRequest { url, request, asker }: WebRequest) {
        let (status, body) = self.web.server.handle(&url, &request);
        let scripted = self.web.server.scripted(&url, &request);
        let status = scripted.as_ref().map_or(status, |(status, _)| *status);
        if let Some(asker) = asker {
            let at = self.now + Duration::from_ticks(self.random.u64(0..=self.plan.delay_max.as_ticks()));
            let at = at + self.slowness_for(asker.connector);
            let receipt = || Bytes::from([b"receipt for ", &request.body[..]].concat());
            let content = || scripted.map_or_else(receipt, |(_, body)| body.into());
            let reply = request.is_question().then(|| Reply::from_response(&response(status, content())));
            self.answer_with(at, asker, judged(status, None, body.into()), reply);
        }
    }

    /// An answer with one of these statuses, random bytes, and a `Retry-After` that may be nonsense.
    fn garbage(&mut self, statuses: &[u16; 4]) -> RequestOutcome {
        let status = statuses[usize::from(self.random.u8(0..4))];
        let retry_after =
            ["0", "3", "soon", "Sun, 06 Nov 1994 08:49:37 GMT"][usize::from(self.random.u8(0..4))];
        let body: Vec<u8> = (0..self.random.u16(0..400)).map(|_| self.random.u8(..)).collect();
        judged(status, Some(retry_after), body.into())
    }

    fn answer(&mut self, at: Instant, asker: RequestOrigin, outcome: RequestOutcome) {
        self.answer_with(at, asker, outcome, None);
    }

    fn answer_with(
        &mut self,
        at: Instant,
        RequestOrigin { board, start, connector, number }: RequestOrigin,
        mut outcome: RequestOutcome,
        reply: Option<Reply>,
    ) {
        if start != self.boards[board.0].start {
            return;
        }
        let is_silence =
            matches!(&outcome, RequestOutcome::Failed(failure) if failure.cause == FailureCause::Unanswered);
        match self.plan.mistake {
            PlantedMistake::Http(EgressMistake::TrustsSilence) if is_silence => {
                outcome = RequestOutcome::Taken
            }
            PlantedMistake::CallsSilenceRejected if is_silence => outcome = judged(400, None, Bytes::new()),
            _ => {}
        }
        let input = WorkerInput::DriverMessage {
            connector,
            message: DriverMessage::new(RequestReport { number, outcome, reply, see_other: None }),
        };
        self.schedule_for(board, at, BoardEvent::Worker { worker: self.owner(board, connector), input });
    }

    fn plant_in_request(&self, asker: RequestOrigin, mut request: OutgoingRequest) -> OutgoingRequest {
        match (self.plan.mistake, &mut request.key) {
            (PlantedMistake::Http(EgressMistake::RenewsKey), Some(key)) => *key += &asker.start.to_string(),
            (PlantedMistake::Http(EgressMistake::SharesTimes), None) => {
                let text = String::from_utf8_lossy(&request.body).into_owned();
                let in_seconds = |line: &str| format!("{}000000000\n", &line[..line.len() - 9]);
                request.body = text.lines().map(in_seconds).collect::<String>().into();
            }
            _ => {}
        }
        request
    }
}

fn response(status: u16, body: Bytes) -> Response<Bytes> {
    let mut response = Response::new(body);
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or_default();
    response
}

fn judged(status: u16, retry_after: Option<&'static str>, body: Bytes) -> RequestOutcome {
    let mut response = response(status, body);
    if let Some(text) = retry_after {
        response.headers_mut().insert("retry-after", hyper::header::HeaderValue::from_static(text));
    }
    RequestOutcome::from_response(
        &response,
        &ResponseRules::default(),
        &SecretMask::new(std::iter::empty()),
        super::WALL_MS,
    )
}

/// The longest time by which a request outlives its timeout, in milliseconds.
const LATE_MS_MAX: u64 = 5_000;
/// The longest outage of the server, in milliseconds.
const DOWN_MS_MAX: u64 = 20_000;
