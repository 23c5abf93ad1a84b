//! Performs one call within its timeout: connects, sends the request, follows redirects, reads the response.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fogfun_core::remote::call::{AttemptFailure, AttemptFailureKind, CallAttempt, CallOutcome};
use fogfun_core::remote::config::TransportSettings;
use fogfun_core::remote::outcome::judge;
use fogfun_core::remote::url::Url;
use fogfun_http::client::{Headers, PartialBody, WireObserver, redirect};
use hyper::Response;
use hyper::body::{Body, Incoming};
use hyper::header::CONTENT_TYPE;
use smol::Timer;

use super::connection::{self, Connection};
use super::failure;
use super::pool::{ConnectionPermit, PoolKey};
use super::socket::SocketActivity;
use super::{ClientState, CompleteBodyMarker, ConnectionSettings, MakeRequest};
use crate::connections::timeout::timeout;

pub(super) async fn perform(
    shared: &Rc<ClientState>,
    call: &CallAttempt,
) -> Result<CallOutcome, AttemptFailure> {
    let Some(endpoint) = shared.endpoints.get(call.endpoint.0) else {
        unreachable!("workers call only endpoints that the module declares")
    };
    let exchange = Exchange::new(shared, &endpoint.route);
    let headers = endpoint.headers().await;
    let attempted = match &*headers {
        Ok(headers) => exchange.attempt(call, headers).await,
        Err(error) => Err(AttemptFailure::new(AttemptFailureKind::Unreachable, error.to_string())),
    };
    // The programs' supervisor treats `Unreachable` as proof that no process received the request. So for a
    // program, report `Broken` instead if the request was already sent once.
    if endpoint.config.is_program() {
        attempted.map_err(|failure| exchange.in_doubt(failure))
    } else {
        attempted
    }
}

pub(super) async fn send(
    shared: &Rc<ClientState>,
    route: &ConnectionSettings,
    url: &Url,
    request: MakeRequest<'_>,
    deadline: Instant,
    body_time_max: Duration,
) -> Result<Response<Bytes>, AttemptFailure> {
    let exchange = Exchange::new(shared, route);
    let asked = timeout(deadline.saturating_duration_since(Instant::now()), exchange.ask(url, request)).await;
    let (response, lease) = match asked.unwrap_or_else(|| Err(exchange.late())) {
        Ok(answered) => answered,
        // If a valid status line arrived, it decides the outcome, even if the rest of the response is broken.
        Err(failure) => {
            let response = exchange.tapped.take().and_then(|it| it.tap.take()?.response());
            return response.ok_or_else(|| exchange.in_doubt(failure));
        }
    };
    let (mut head, mut incoming) = response.into_parts();
    let mut body = Vec::new();
    let read = read_beginning(&mut incoming, &mut body, route.transport.payload_bytes_max);
    if timeout(body_time_max, read).await == Some(BodyCompleteness::Whole) {
        drop(incoming);
        exchange.keep(lease);
        head.extensions.insert(CompleteBodyMarker);
    }
    Ok(Response::from_parts(head, body.into()))
}

/// Sends a request, and returns the whole response. It follows no redirect, and the caller limits its time.
pub(super) async fn fetch(
    shared: &Rc<ClientState>,
    route: &ConnectionSettings,
    url: &Url,
    request: MakeRequest<'_>,
    bytes_max: usize,
) -> Result<Response<Bytes>, AttemptFailure> {
    let exchange = Exchange::new(shared, route);
    let (response, lease) = exchange.ask(url, request).await.map_err(|failure| exchange.in_doubt(failure))?;
    let response = exchange.read_whole(response, &lease, bytes_max).await?;
    exchange.keep(lease);
    Ok(response)
}

struct Exchange<'a> {
    shared: &'a Rc<ClientState>,
    route: &'a ConnectionSettings,
    /// Whether the call has a connection. Without one, a timeout is `Unreachable` instead of `TimedOut`.
    is_connected: Cell<bool>,
    was_sent: Cell<bool>,
    /// The traffic of the last connection on which the response's bytes were recorded, so that the status
    /// line can be read even if the rest is malformed.
    tapped: Cell<Option<Rc<SocketActivity>>>,
}

/// A connection with a request in flight.
struct LeasedConnection {
    slot: ConnectionPermit,
    connection: Connection,
}

impl<'a> Exchange<'a> {
    fn new(shared: &'a Rc<ClientState>, route: &'a ConnectionSettings) -> Self {
        Self {
            shared,
            route,
            is_connected: Cell::new(false),
            was_sent: Cell::new(false),
            tapped: Cell::new(None),
        }
    }

    fn transport(&self) -> &TransportSettings {
        &self.route.transport
    }

    /// Turns `Unreachable` into `Broken` if the request was already sent once, because the server may have
    /// executed that first attempt.
    fn in_doubt(&self, failure: AttemptFailure) -> AttemptFailure {
        let has_gone = failure.kind == AttemptFailureKind::Unreachable && self.was_sent.get();
        if has_gone { AttemptFailure::new(AttemptFailureKind::Broken, failure.text) } else { failure }
    }

    fn late(&self) -> AttemptFailure {
        let time = self.transport().call;
        if self.is_connected.get() {
            AttemptFailure::new(AttemptFailureKind::TimedOut, format!("no complete answer within {time:?}"))
        } else {
            AttemptFailure::new(AttemptFailureKind::Unreachable, format!("no connection within {time:?}"))
        }
    }

    async fn attempt(&self, call: &CallAttempt, headers: &Headers) -> Result<CallOutcome, AttemptFailure> {
        timeout(self.transport().call, self.follow(call, headers)).await.unwrap_or_else(|| Err(self.late()))
    }

    async fn follow(&self, call: &CallAttempt, headers: &Headers) -> Result<CallOutcome, AttemptFailure> {
        let mut url = Arc::clone(&call.url);
        let mut redirects = 0;
        loop {
            let (response, lease) = self.ask(&url, &|| headers.request(call, &url)).await?;
            let redirects_max = self.transport().redirects_max;
            let next = if redirects_max > 0 { redirect(&url, &response) } else { None };
            let Some(next) = next else {
                return self.answer(call, response, lease).await;
            };
            let next = next?;
            if redirects == redirects_max {
                let text = format!("redirected more than {redirects_max} times, most recently to {next}");
                return Err(AttemptFailure::new(AttemptFailureKind::Unreachable, text));
            }
            redirects += 1;
            self.shared.calls.borrow_mut().redirects += 1;
            if response.body().is_end_stream() {
                self.keep(lease);
            }
            url = Arc::new(next);
        }
    }

    /// Sends the request, on an idle connection if there is one, and awaits the head of the response.
    async fn ask(
        &self,
        url: &Url,
        request: MakeRequest<'_>,
    ) -> Result<(Response<Incoming>, LeasedConnection), AttemptFailure> {
        let calls = &self.shared.calls;
        let origin = PoolKey::new(self.route.index, url);
        let slot = self.shared.pool.enter(origin, usize::from(self.transport().pool_size));
        calls.borrow_mut().calls_beyond_the_pool += u64::from(slot.is_beyond);
        if let Some(mut connection) = slot.reuse(Instant::now()) {
            self.is_connected.set(true);
            calls.borrow_mut().connections_reused += 1;
            let received = connection.traffic.received();
            match self.send(&mut connection, request).await {
                Ok(response) => return Ok((response, LeasedConnection { slot, connection })),
                Err(failure) => {
                    let was_closed = failure.kind == AttemptFailureKind::Broken
                        && connection.traffic.received() == received;
                    if !was_closed {
                        return Err(failure);
                    }
                    calls.borrow_mut().calls_repeated_on_a_fresh_connection += 1;
                }
            }
        }
        self.is_connected.set(false);
        let mut connection = connection::open(self.shared, self.route, url).await?;
        self.is_connected.set(true);
        let response = self.send(&mut connection, request).await?;
        Ok((response, LeasedConnection { slot, connection }))
    }

    async fn send(
        &self,
        connection: &mut Connection,
        request: MakeRequest<'_>,
    ) -> Result<Response<Incoming>, AttemptFailure> {
        let request = request()?;
        let traffic = Rc::clone(&connection.traffic);
        traffic.begin();
        self.was_sent.set(true);
        unless_quiet(self.transport(), &traffic, async {
            connection.ready().await?;
            if let Some(names) = &self.route.header_names {
                traffic.tap.replace(Some(WireObserver::new(Arc::clone(names))));
                self.tapped.set(Some(Rc::clone(&traffic)));
            }
            connection.sender.send_request(request).await.map_err(failure::convert_hyper_error)
        })
        .await
    }

    async fn answer(
        &self,
        call: &CallAttempt,
        response: Response<Incoming>,
        lease: LeasedConnection,
    ) -> Result<CallOutcome, AttemptFailure> {
        let bytes_max = call.reply_bytes_max.unwrap_or(self.transport().payload_bytes_max);
        let (head, body) = self.read_whole(response, &lease, bytes_max).await?.into_parts();
        let content_type = head.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let outcome = CallOutcome::Answered {
            status: head.status.as_u16(),
            content_type: content_type.map(str::to_owned),
            body,
            unix_us: None,
            takes_extra_calls: false,
        };
        let retry = &self.shared.endpoints[call.endpoint.0].config.retry;
        if !self.route.renews_connections || judge(&outcome, retry).is_ok() {
            self.keep(lease);
        }
        Ok(outcome)
    }

    async fn read_whole(
        &self,
        response: Response<Incoming>,
        lease: &LeasedConnection,
        bytes_max: usize,
    ) -> Result<Response<Bytes>, AttemptFailure> {
        let (head, mut incoming) = response.into_parts();
        let body = PartialBody::new(&head.headers, incoming.size_hint().lower(), bytes_max)?;
        let read = read(&mut incoming, body);
        let body = unless_quiet(self.transport(), &lease.connection.traffic, read).await?;
        Ok(Response::from_parts(head, body))
    }

    fn keep(&self, lease: LeasedConnection) {
        let LeasedConnection { slot, connection } = lease;
        let now = Instant::now();
        let since = if self.route.renews_connections { connection.opened_at } else { now };
        let expiry = since + connection.ttl;
        if now < expiry && !connection.sender.is_closed() {
            slot.keep(connection, expiry);
            self.shared.sweep();
        }
    }
}

pub(super) async fn read(incoming: &mut Incoming, mut body: PartialBody) -> Result<Bytes, AttemptFailure> {
    while let Some(frame) = poll_fn(|context| Pin::new(&mut *incoming).poll_frame(context)).await {
        // Ignore trailers.
        if let Ok(data) = frame.map_err(failure::convert_hyper_error)?.into_data() {
            body.take(data, incoming.is_end_stream())?;
        }
    }
    body.end()
}

#[derive(PartialEq)]
enum BodyCompleteness {
    Whole,
    /// Only the beginning of the body was read. The rest is still on the connection, or lost.
    Part,
}

/// Appends at most `bytes_max` bytes of a body to `body`.
async fn read_beginning(incoming: &mut Incoming, body: &mut Vec<u8>, bytes_max: usize) -> BodyCompleteness {
    while let Some(frame) = poll_fn(|context| Pin::new(&mut *incoming).poll_frame(context)).await {
        let Ok(frame) = frame else { return BodyCompleteness::Part };
        body.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
        if body.len() > bytes_max {
            body.truncate(bytes_max);
            return BodyCompleteness::Part;
        }
    }
    BodyCompleteness::Whole
}

/// Runs `work`, and fails if the connection is idle for longer than the transport's read or write timeout.
async fn unless_quiet<T>(
    transport: &TransportSettings,
    traffic: &SocketActivity,
    work: impl Future<Output = Result<T, AttemptFailure>>,
) -> Result<T, AttemptFailure> {
    let Some(interval) = [transport.read, transport.write].into_iter().flatten().min() else {
        return work.await;
    };
    let quiet = async {
        loop {
            let idle_max = if traffic.is_blocked() { transport.write } else { transport.read };
            let since = traffic.quiet_since().elapsed();
            match idle_max {
                Some(idle_max) if since >= idle_max => return Err(idle_timeout(traffic, idle_max)),
                Some(idle_max) => Timer::after((idle_max - since).min(interval)).await,
                None => Timer::after(interval).await,
            };
        }
    };
    smol::future::or(work, quiet).await
}

fn idle_timeout(traffic: &SocketActivity, idle_max: Duration) -> AttemptFailure {
    let text = if traffic.is_blocked() {
        format!("the server stopped reading the request for {idle_max:?}")
    } else {
        format!("the server sent nothing for {idle_max:?}")
    };
    AttemptFailure::new(AttemptFailureKind::TimedOut, text)
}
