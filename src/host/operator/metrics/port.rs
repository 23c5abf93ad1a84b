//! The metrics port: `/metrics` for Prometheus, and the probes `/healthz` and `/readyz`.
//!
//! The port has a thread of its own, and opens before the node reads its data. So the probes answer during a
//! long recovery, and while a function or a takeover blocks thread 0.
//!
//! The port has no login and is read-only. It is off by default, and listens on loopback unless an address is
//! given. At most one of its requests waits in the node's inbox, however long the node is silent.

use std::cell::Cell;
use std::convert::Infallible;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use fogfun_advice::metrics;
use fogfun_advice::probes::{self, StatusOutcome};
use fogfun_core::admin::{AdminAnswer, AdminRequest, Status};
use fogfun_http::server::answer;
use fogfun_process::inbox::Inbox;
use fogfun_process::{AbortOnPanic, SpawnError, spawn_thread, unblock};
use hyper::{Method, Request, Response, StatusCode};
use smol::channel::{Receiver, Sender};
use smol::lock::Mutex;
use smol::{Async, LocalExecutor};

use crate::connections::timeout::timeout;
use crate::event::ShellEvent;
use crate::http::server::{HttpServer, RequestsPerConnection, ResponseBody};
use crate::sensors;

/// Concurrent clients. Further connections get 503, so requests that wait for a busy node must leave room for
/// `/healthz`.
const CLIENTS_MAX: usize = 16;
/// How long `/metrics` waits for the node's status. Scrapers wait 10 s.
const METRICS_TIME_MAX: Duration = Duration::from_secs(10);
/// How long `/readyz` waits for the node's status.
const READINESS_TIME_MAX: Duration = Duration::from_secs(4);
/// How long `/healthz` waits for the node's status. By default a kubelet waits 1 s.
const HEALTH_TIME_MAX: Duration = Duration::from_millis(500);
const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";
const TEXT_TYPE: &str = "text/plain; charset=utf-8";

/// The inbox of thread 0, once the node accepts admin requests.
type NodeInbox = Arc<OnceLock<Arc<Inbox<ShellEvent>>>>;

/// The HTTP port for `/metrics`, `/healthz` and `/readyz`. Dropping it closes the port.
pub struct MetricsPort {
    address: SocketAddr,
    invocation_max: Duration,
    inbox: NodeInbox,
    /// The thread, and the channel whose closing ends it. `None` while the port is not open.
    server: Option<(JoinHandle<()>, Sender<Infallible>)>,
}

impl MetricsPort {
    /// Opens the port if it is free. If not, `attach` tries again, because the previous process may hold the
    /// port until it releases the data directory.
    pub fn new(address: SocketAddr, invocation_max: Duration) -> Self {
        let mut port = Self { address, invocation_max, inbox: NodeInbox::default(), server: None };
        let _attach_tries_again = port.open();
        port
    }

    /// Passes requests to the node from now on. Fails if the port still cannot be opened.
    pub(crate) fn attach(&mut self, inbox: &Arc<Inbox<ShellEvent>>) -> Result<(), String> {
        self.inbox.get_or_init(|| Arc::clone(inbox));
        if self.server.is_none() {
            self.open()?;
        }
        log::info!("metrics at http://{}/metrics", self.address);
        Ok(())
    }

    fn open(&mut self) -> Result<(), String> {
        let listener = Async::<TcpListener>::bind(self.address);
        let listener = listener.map_err(|error| format!("metrics at {}: {error}", self.address))?;
        self.address = listener.get_ref().local_addr().unwrap_or(self.address);
        let routes = MetricsRoutes {
            inbox: Arc::clone(&self.inbox),
            invocation_max: self.invocation_max,
            unanswered: Mutex::new(None),
            asked_at: Cell::new(Instant::now()),
        };
        let (stop, stopped) = smol::channel::bounded(1);
        let thread = spawn_thread("metrics", move || serve(listener, routes, &stopped))
            .map_err(|error| SpawnError(error).to_string())?;
        self.server = Some((thread, stop));
        Ok(())
    }
}

impl Drop for MetricsPort {
    fn drop(&mut self) {
        if let Some((thread, stop)) = self.server.take() {
            stop.close();
            let _aborts_on_panic = thread.join();
        }
    }
}

fn serve(listener: Async<TcpListener>, routes: MetricsRoutes, stopped: &Receiver<Infallible>) {
    let _guard = AbortOnPanic;
    let executor = Rc::new(LocalExecutor::new());
    let routes = Rc::new(routes);
    // Give the server a dummy inbox: a stopping node does not wait for this server, so it needs no events
    // from it.
    let server = HttpServer::new(CLIENTS_MAX, RequestsPerConnection::One, &Arc::default());
    let handler = async move |request| routes.respond(request).await;
    let _accepting = server.serve("metrics", listener, &executor, handler);
    // `smol::block_on` would take over smol's reactor, so thread 0's events would have to pass through this
    // thread.
    let _closed = smol::future::block_on(executor.run(stopped.recv()));
}

struct MetricsRoutes {
    inbox: NodeInbox,
    invocation_max: Duration,
    /// The channel for the node's answer to the latest status request, until that answer is received. No new
    /// request is sent before then.
    unanswered: Mutex<Option<Receiver<AdminAnswer>>>,
    /// When the node was last asked.
    asked_at: Cell<Instant>,
}

impl MetricsRoutes {
    async fn respond<B>(&self, request: Request<B>) -> Response<ResponseBody> {
        if request.method() != Method::GET {
            return line(StatusCode::METHOD_NOT_ALLOWED, "only GET");
        }
        match request.uri().path() {
            "/metrics" => self.metrics().await,
            "/healthz" => {
                answer_probe(probes::health(&self.observe(HEALTH_TIME_MAX).await, self.invocation_max))
            }
            "/readyz" => answer_probe(probes::readiness(&self.observe(READINESS_TIME_MAX).await)),
            _ => line(StatusCode::NOT_FOUND, "this port serves only /metrics, /healthz and /readyz"),
        }
    }

    async fn metrics(&self) -> Response<ResponseBody> {
        let page = match self.observe(METRICS_TIME_MAX).await {
            StatusOutcome::Starting => return line(StatusCode::SERVICE_UNAVAILABLE, "the node is starting"),
            StatusOutcome::Answered(status) => metrics::page(&status, &unblock(sensors::read).await),
            StatusOutcome::Silent(_) => {
                return line(StatusCode::SERVICE_UNAVAILABLE, "the node does not answer");
            }
            StatusOutcome::Stopping => metrics::page(&Status::default(), &metrics::HostSensors::default()),
        };
        answer::whole(StatusCode::OK, Some(METRICS_TYPE), page.into()).map(ResponseBody::Whole)
    }

    async fn observe(&self, wait_max: Duration) -> StatusOutcome {
        let Some(inbox) = self.inbox.get() else { return StatusOutcome::Starting };
        if inbox.is_closed() {
            return StatusOutcome::Stopping;
        }
        match timeout(wait_max, self.ask(inbox)).await {
            Some(Some(AdminAnswer::Status(status))) => StatusOutcome::Answered(status),
            Some(_) => StatusOutcome::Stopping,
            None => StatusOutcome::Silent(self.asked_at.get().elapsed()),
        }
    }

    /// Asks for the status, once the node has answered the previous request. Returns `None` if the node drops
    /// the request, because it is about to end.
    async fn ask(&self, inbox: &Inbox<ShellEvent>) -> Option<AdminAnswer> {
        let mut unanswered = self.unanswered.lock().await;
        if let Some(previous) = unanswered.as_ref() {
            let _outdated = previous.recv().await;
        }
        let (answer, answered) = smol::channel::bounded(1);
        self.asked_at.set(Instant::now());
        inbox.push(ShellEvent::Admin { request: AdminRequest::Status, answer });
        let answer = unanswered.insert(answered).recv().await;
        *unanswered = None;
        answer.ok()
    }
}

fn line(status: StatusCode, text: &str) -> Response<ResponseBody> {
    answer::whole(status, Some(TEXT_TYPE), format!("{text}\n").into()).map(ResponseBody::Whole)
}

fn answer_probe(outcome: Result<String, impl std::error::Error>) -> Response<ResponseBody> {
    match outcome {
        Ok(why) => line(StatusCode::OK, &why),
        Err(why) => line(StatusCode::SERVICE_UNAVAILABLE, &why.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::io::{Read, Write};
    use std::net::{Shutdown, TcpStream};

    use serde_json::json;

    use super::*;

    fn port() -> MetricsPort {
        MetricsPort::new(([127, 0, 0, 1], 0).into(), Duration::from_secs(5))
    }

    /// Sends a request, closes the sending side as `nc -N` does, and reads until the server closes.
    fn response(address: SocketAddr, line: &str) -> String {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(format!("{line}\r\n\r\n").as_bytes()).unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        text
    }

    fn assert_answer(port: &MetricsPort, line: &str, status: &str, body: &str) {
        let text = response(port.address, line);
        assert!(text.split(' ').nth(1) == Some(status) && text.contains(body), "{line}: {text}");
    }

    #[test]
    fn only_a_get_of_the_three_paths_is_served() {
        let mut port = port();
        let inbox = Arc::<Inbox<ShellEvent>>::default();
        port.attach(&inbox).unwrap();
        // A node that is about to end gets a page of zeros.
        inbox.close();
        assert_answer(&port, "GET /metrics HTTP/1.1", "200", METRICS_TYPE);
        assert_answer(&port, "GET /metrics?x=1 HTTP/1.0", "200", "\nfogfun_serving 0\n");
        assert_answer(&port, "GET /healthz HTTP/1.1", "200", "the node is stopping\n");
        assert_answer(&port, "GET /readyz HTTP/1.1", "503", "the node is stopping\n");
        assert_answer(&port, "GET /metricsx HTTP/1.1", "404", "serves only /metrics, /healthz and /readyz\n");
        assert_answer(&port, "POST /metrics HTTP/1.1", "405", "only GET\n");
        assert_answer(&port, "nonsense", "400", "");
    }

    #[test]
    fn a_node_that_still_reads_its_data_is_healthy_and_not_ready() {
        let port = port();
        assert_answer(&port, "GET /healthz HTTP/1.1", "200", "the node is starting\n");
        assert_answer(&port, "GET /readyz HTTP/1.1", "503", "the node is starting\n");
        assert_answer(&port, "GET /metrics HTTP/1.1", "503", "the node is starting\n");
    }

    #[test]
    fn a_busy_node_is_asked_once_and_its_late_answer_does_not_count() {
        let mut port = port();
        let inbox = Arc::<Inbox<ShellEvent>>::default();
        port.attach(&inbox).unwrap();
        for _ in 0..2 {
            assert_answer(&port, "GET /healthz HTTP/1.1", "200", "the node is busy\n");
        }
        let answer_one = |node: serde_json::Value| {
            let mut events = VecDeque::new();
            while events.is_empty() {
                inbox.take_waiting(&mut events, None);
            }
            let [ShellEvent::Admin { answer, .. }] = &*events.make_contiguous() else {
                panic!("one request waits")
            };
            answer.try_send(AdminAnswer::Status(Box::new(json!({ "node": node }).into()))).unwrap();
        };
        answer_one(json!({ "serving": false }));
        let address = port.address;
        let client = std::thread::spawn(move || response(address, "GET /readyz HTTP/1.1"));
        answer_one(json!({ "serving": true }));
        assert!(client.join().unwrap().ends_with("the node runs\n"));
    }

    #[test]
    fn a_port_that_the_previous_process_still_had_opens_later() {
        let previous = port();
        let mut port = MetricsPort::new(previous.address, Duration::from_secs(5));
        let inbox = Arc::default();
        assert!(port.attach(&inbox).unwrap_err().starts_with("metrics at 127.0.0.1:"));
        drop(previous);
        // A child process of another test may hold the socket between its fork and its exec.
        let begin = Instant::now();
        while port.attach(&inbox).is_err() {
            assert!(begin.elapsed() < Duration::from_secs(10));
            std::thread::yield_now();
        }
    }
}
