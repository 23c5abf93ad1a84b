//! Handles one HTTP request: passes its record to a worker, and responds with an acknowledgement, a
//! function's reply, a refusal or a timeout.

use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fogfun_core::connector::OfferOutcome;
use fogfun_core::connector::format::PayloadReader;
use fogfun_core::connector::io::DriverMessage;
use fogfun_core::connector::replies::{FINAL_FAILURE, read_refusal};
use fogfun_core::connector::{FAILURE_TYPENAME, REFUSAL_TYPENAME};
use fogfun_core::limits::{MEMORY_SETTING, SizeLimits};
use fogfun_core::value::message::METHOD;
use fogfun_core::value::percent::percent_decoded;
use fogfun_core::value::{Address, TypedValue, suggest};
use fogfun_http::FullBody;
use fogfun_http::config::{HttpConfig, HttpIngress, HttpRole};
use fogfun_http::connector::{AcceptRequest, PostedRecord};
use fogfun_http::server::body::PartialBody;
use fogfun_http::server::request::{self, ErrorResponse, RequestHead};
use fogfun_http::server::{REQUESTS_MAX, answer};
use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode};
use smol::channel::{Receiver, Sender};

use super::ServerState;
use crate::connections::timeout::timeout;
use crate::event::ShellEvent;
use crate::http::server::HangUp;

pub(super) enum Answer {
    Taken(OfferOutcome),
    Replied(TypedValue),
}

/// An HTTP request in flight: the worker has not yet accepted or refused its record, or its client waits for
/// a function's reply.
pub(super) struct RequestInFlight {
    /// Closed once the client has its response or has disconnected.
    answers: Sender<Answer>,
    /// The addresses of which one gets the reply, if the client waits. The repeats of a request share them.
    clients: [Option<Address>; 2],
    is_taken: bool,
    is_replied: bool,
    /// Keeps the body's bytes counted against the server's memory limit until the worker has taken the
    /// record.
    body: Option<PartialBody>,
}

pub(super) async fn answer(
    shared: &Rc<ServerState>,
    config: &HttpConfig,
    mut request: Request<Incoming>,
) -> Response<FullBody> {
    shared.counters.borrow_mut().requests += 1;
    let (answered, methods) = match &config.role {
        HttpRole::Ingress(ingress) => (take(shared, config, ingress, &mut request).await, ingress.methods()),
        HttpRole::PlaygroundEgress { .. } => (fetch(shared, &request), "GET"),
    };
    shared.refusals.note_request(&config.name, &request, answered.as_ref().err());
    answered.unwrap_or_else(|refusal| {
        match refusal.status {
            StatusCode::SERVICE_UNAVAILABLE => shared.counters.borrow_mut().unavailable += 1,
            _ => shared.counters.borrow_mut().refused += 1,
        }
        answer::refused(&refusal, methods)
    })
}

pub(super) fn taken(shared: &ServerState, request: u64, taken: OfferOutcome) {
    let mut under_way = shared.under_way.borrow_mut();
    let Some(entry) = under_way.get_mut(&request) else { return };
    entry.is_taken = true;
    entry.body = None;
    // The channel has room for both the worker's answer and the function's reply, so an error means that the
    // client has disconnected.
    if entry.answers.try_send(Answer::Taken(taken)).is_err() {
        shared.counters.borrow_mut().answers_unheard += u64::from(!entry.is_replied);
        under_way.remove(&request);
    }
}

/// Passes a function's reply to the clients with this id. Returns whether one was still waiting.
pub(super) fn replied(shared: &ServerState, client: &str, value: &TypedValue) -> bool {
    let mut is_heard = false;
    for entry in shared.under_way.borrow_mut().values_mut() {
        if !entry.is_replied && entry.clients.iter().flatten().any(|it| it.id() == client) {
            entry.is_replied = entry.answers.try_send(Answer::Replied(value.clone())).is_ok();
            is_heard |= entry.is_replied;
        }
    }
    is_heard
}

/// Responds with the next record in a queue of the playground's egress.
fn fetch(shared: &ServerState, request: &Request<Incoming>) -> Result<Response<FullBody>, ErrorResponse> {
    if *request.method() != Method::GET {
        let text = "records are fetched with `GET /<topic>`";
        return Err(ErrorResponse::new(StatusCode::NOT_FOUND, text));
    }
    request::refuse_pages(&[], request.headers())?;
    let path = request.uri().path();
    let topic = percent_decoded(path.strip_prefix('/').unwrap_or(path)).unwrap_or_default();
    let mut queues = shared.queues.borrow_mut();
    match queues.pop(&topic) {
        Ok(Some(payload)) => {
            shared.counters.borrow_mut().fetched += 1;
            Ok(answer::fetched(payload))
        }
        Ok(None) => Ok(answer::text(StatusCode::NOT_FOUND, &format!("no records are waiting in `{topic}`"))),
        Err(topics) => {
            let help = suggest::help(&topic, topics.iter().copied());
            Err(ErrorResponse::new(StatusCode::NOT_FOUND, format!("there is no topic `{topic}`; {help}")))
        }
    }
}

/// Reads the request's body. If the body is too large, the refusal says which setting to raise.
async fn read_body(
    shared: &ServerState,
    ingress: &HttpIngress,
    request: &mut Request<Incoming>,
) -> Result<PartialBody, ErrorResponse> {
    let value_bytes = shared.sizes.value_bytes;
    let (bytes_max, setting) = match ingress.payload_bytes_max {
        Some(own) if own < value_bytes => (own, "`payloadBytesMax`"),
        _ => (value_bytes, MEMORY_SETTING),
    };
    shared.server.read_body(request.body_mut(), bytes_max).await.map_err(|mut refusal| {
        if refusal.status == StatusCode::PAYLOAD_TOO_LARGE && bytes_max < SizeLimits::HIGHEST.value_bytes {
            refusal.text = format!("{}. Raise {setting}", refusal.text);
        }
        refusal
    })
}

/// Passes the request's record to a worker, and responds with the outcome.
async fn take(
    shared: &Rc<ServerState>,
    port: &HttpConfig,
    ingress: &HttpIngress,
    request: &mut Request<Incoming>,
) -> Result<Response<FullBody>, ErrorResponse> {
    let begin = Instant::now();
    let method = request.method();
    let uri = request.uri();
    let headers = request.headers();
    let asked = request::read(ingress, &*shared.application, method, uri, headers)?;
    let body = read_body(shared, ingress, request).await?;

    let wait = asked.wait;
    let has_user = asked.headers.as_ref().is_some_and(|headers| headers.user().is_some());
    let (waiting, answers) = hand_over(shared, port, asked, body)?;
    let outcome = outcome(shared, &answers, request.extensions().get(), begin, wait).await;
    drop(waiting);

    let mut counters = shared.counters.borrow_mut();
    match outcome {
        Answer::Taken(OfferOutcome::Accepted | OfferOutcome::Joined) => {
            counters.accepted += 1;
            Ok(answer::accepted(ingress.dialect, wait))
        }
        Answer::Taken(OfferOutcome::Repeated) => {
            counters.repeated += 1;
            Ok(answer::repeated())
        }
        Answer::Taken(OfferOutcome::Reused) => {
            // The hash of a request does not tell which of its parts differs.
            let text = if has_user {
                "another user has used this `idempotency-key`, or it was used before with another body or \
                 method, so this request did not count: repeat a request unchanged, and give each new request \
                 a new key, such as a UUID"
            } else {
                "this `idempotency-key` was used before with another body or method: repeat a request \
                 unchanged, and give each new request a new key"
            };
            Err(ErrorResponse::new(StatusCode::UNPROCESSABLE_ENTITY, text))
        }
        Answer::Taken(OfferOutcome::Refused(text)) => {
            Err(ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, text))
        }
        Answer::Replied(value) if value.typename == FAILURE_TYPENAME => {
            counters.replied += 1;
            // Do not send the reason: it quotes the program's code, and this port has no authentication.
            let text = if value.bytes() == FINAL_FAILURE {
                "the request failed, and may have taken effect. This is final, and there is no dead letter: \
                 `fogfun why` shows the cause"
            } else {
                "the request failed, and is kept as a dead letter: `fogfun dlq list` shows why. There is none if \
                 an operator has dropped the request"
            };
            Ok(answer::text(StatusCode::INTERNAL_SERVER_ERROR, text))
        }
        Answer::Replied(value) if value.typename == REFUSAL_TYPENAME => {
            counters.replied += 1;
            let (status, reason) = read_refusal(value.bytes());
            let status = StatusCode::from_u16(status).unwrap_or(StatusCode::UNPROCESSABLE_ENTITY);
            Ok(answer::refused(&ErrorResponse::new(status, reason), ingress.methods()))
        }
        Answer::Replied(value) => {
            counters.replied += 1;
            Ok(answer::replied(&value, wait))
        }
    }
}

/// Passes a record to its worker. Dropping the [`WaitingClient`] cancels the wait for an answer.
fn hand_over(
    shared: &Rc<ServerState>,
    port: &HttpConfig,
    asked: RequestHead,
    mut body: PartialBody,
) -> Result<(WaitingClient, Receiver<Answer>), ErrorResponse> {
    let unavailable = |text: &str| ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, text);
    let RequestHead { target, body: body_type, headers, idempotency, wait } = asked;
    let method = headers.as_ref().and_then(|headers| headers.text(METHOD));
    let value = body.value(body_type, PayloadReader::from_method(method))?;
    if shared.server.is_stopping() {
        return Err(unavailable("the node is stopping"));
    }
    if shared.under_way.borrow().len() >= REQUESTS_MAX {
        return Err(unavailable("too many requests are in progress; try again later"));
    }
    let request = shared.records.get();
    shared.records.set(request + 1);
    let group = target.key_group();
    let mut record =
        PostedRecord { target, value, headers: headers.map(Arc::new), idempotency, reply_to: None };
    record.reply_to = wait.and_then(|_| record.keyed_client().or_else(|| shared.waiter_of(request)));

    let clients = [record.reply_to.clone(), record.former_client()];
    let (sender, answers) = smol::channel::bounded(2);
    let entry =
        RequestInFlight { answers: sender, clients, is_taken: false, is_replied: false, body: Some(body) };
    let earlier = shared.under_way.borrow_mut().insert(request, entry);
    assert!(earlier.is_none(), "a request's number is its own");
    let Some(&(connector, _)) = shared.ports.iter().find(|(_, other)| other.name == port.name) else {
        unreachable!("the server listens only at the module's ports")
    };
    let message = DriverMessage::new(AcceptRequest { request, record });
    shared.inbox.push(ShellEvent::DriverMessage { connector, group, message });
    Ok((WaitingClient { shared: Rc::clone(shared), request }, answers))
}

/// Waits for the function's reply. If none arrives in time or the client hangs up, returns whether the record
/// was accepted.
async fn outcome(
    shared: &ServerState,
    answers: &Receiver<Answer>,
    hang_up: Option<&HangUp>,
    begin: Instant,
    wait: Option<Duration>,
) -> Answer {
    let mut is_accepted = false;
    loop {
        let until =
            if is_accepted { begin + wait.unwrap_or_default() } else { begin + shared.server.times.commit };
        let came = async { answers.recv().await.ok() };
        let stop = async {
            if !is_accepted {
                // Until the record is accepted, keep waiting even if the node is stopping, because workers
                // commit and answer before they stop.
                std::future::pending::<()>().await;
            }
            match hang_up {
                Some(hang_up) => smol::future::or(shared.server.until_stop(), hang_up.wait()).await,
                None => shared.server.until_stop().await,
            }
            None
        };
        let left = until.saturating_duration_since(Instant::now());
        match timeout(left, smol::future::or(came, stop)).await.flatten() {
            Some(Answer::Taken(OfferOutcome::Accepted | OfferOutcome::Joined)) if wait.is_some() => {
                is_accepted = true
            }
            Some(answer) => return answer,
            None if is_accepted => return Answer::Taken(OfferOutcome::Accepted),
            None => {
                let text = "the record was not stored in time, but may still be stored: send it again with \
                    the same `idempotency-key`";
                return Answer::Taken(OfferOutcome::Refused(text.to_owned()));
            }
        }
    }
}

/// A waiting client. Dropped when the client has its response or has disconnected.
struct WaitingClient {
    shared: Rc<ServerState>,
    request: u64,
}

impl Drop for WaitingClient {
    fn drop(&mut self) {
        let mut under_way = self.shared.under_way.borrow_mut();
        match under_way.get(&self.request) {
            // Keep the entry until the worker has answered, so that the request still counts towards the
            // limit on requests in flight.
            Some(entry) if !entry.is_taken => drop(entry.answers.close()),
            _ => drop(under_way.remove(&self.request)),
        }
    }
}
