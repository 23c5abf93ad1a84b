//! The live page's server, on thread 0. It sends the node the same requests as the admin socket does.
//!
//! Routing, access check and responses are in `web`, which has no sockets. This module has the sockets, the
//! clock and the users file, and samples the counters every few seconds.
//!
//! Invariants:
//! - The node does not depend on the page: failing to bind the port only logs a warning.
//! - The API always needs a login. Without users that is the page's key, and the server answers only on
//!   loopback.
//! - Clients, bodies and watchers are bounded. A client that does not read is disconnected.
//! - An idle node stays idle: a sample is taken only after a commit.

mod answer;
mod auth;
mod entrance;
mod id_counts;
mod objects;
pub(crate) mod standby;
mod watch;

use std::cell::RefCell;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fogfun_core::admin::{AdminAnswer, AdminReply, AdminRequest, IncompleteReasons, Status};
use fogfun_http::server::request::ErrorResponse;
use fogfun_module::Application;
use fogfun_process::clock::{self, ClockAnchor};
use fogfun_process::inbox::Inbox;
use fogfun_process::platform::platform;
use fogfun_web::columns::UnitsByTopic;
use fogfun_web::flow::{FlowBox, MessageCounts, declared_flows, first_message, places, topics};
use fogfun_web::now::{self, MessageCountHistory, OverviewInputs, SAMPLE_MS};
use hyper::StatusCode;
use serde_json::Value;
use smol::channel::Receiver;
use smol::{LocalExecutor, Timer};

use self::entrance::{Entrance, PageSockets};
use super::{PAGE_ADDRESS, admin};
use crate::connections::timeout::timeout;
use crate::dev::is_under_dev;
use crate::event::ShellEvent;
use crate::http::server::{HttpServer, RequestsPerConnection};
use crate::sensors;

/// Concurrent clients. Further connections get 503. A browser opens up to six.
const CLIENTS_MAX: usize = 32;
/// How long the node may take to answer: a change is answered when it is durable.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(30);
/// How long a search of the journal may take.
const SEARCH_ANSWER_TIME_MAX: Duration = Duration::from_secs(600);

pub(crate) struct PageServerOptions<'a> {
    pub(crate) address: SocketAddr,
    pub(crate) application: &'a Application,
    pub(crate) data: PathBuf,
    pub(crate) clock: &'a Arc<ClockAnchor>,
    pub(crate) inbox: &'a Arc<Inbox<ShellEvent>>,
    /// Signals that an epoch was committed since the last receive.
    pub(crate) commits: Receiver<()>,
}

/// What the page's tasks share; all of them run on thread 0.
struct PageState {
    inbox: Arc<Inbox<ShellEvent>>,
    clock: Arc<ClockAnchor>,
    started: Instant,
    entrance: Entrance,
    places: Vec<FlowBox>,
    declared_flows: MessageCounts,
    id_counter: id_counts::IdCounter,
    function_types: Vec<String>,
    first_message: Option<String>,
    is_dry_run: bool,
    topics: Value,
    units: UnitsByTopic,
    history: RefCell<MessageCountHistory>,
    /// Counts the clients that receive server-sent events: each holds a weak reference.
    watchers: Rc<()>,
    server: Rc<HttpServer>,
}

/// Serves until the executor is dropped. Returns the page's address.
pub(crate) fn listen(
    start: PageServerOptions<'_>,
    executor: &Rc<LocalExecutor<'static>>,
) -> Result<SocketAddr, String> {
    let (entrance, PageSockets { address: here, listeners }) = Entrance::open(start.address, &start.data)?;
    // `fogfun dev` prints the whole link instead.
    if !is_under_dev() {
        log_address(here);
    }

    let application = start.application;
    let server = HttpServer::new(CLIENTS_MAX, RequestsPerConnection::Many, start.inbox);
    let shared = Rc::new(PageState {
        inbox: Arc::clone(start.inbox),
        clock: Arc::clone(start.clock),
        started: Instant::now(),
        entrance,
        places: places(application),
        declared_flows: declared_flows(application),
        id_counter: id_counts::IdCounter::default(),
        function_types: application.function_types().map(ToString::to_string).collect(),
        first_message: first_message(application),
        is_dry_run: application.is_dry,
        topics: topics(application),
        units: UnitsByTopic::new(application),
        history: RefCell::default(),
        watchers: Rc::default(),
        server: Rc::clone(&server),
    });

    executor.spawn(sample(Rc::clone(&shared), start.commits)).detach();
    for listener in listeners {
        let shared = Rc::clone(&shared);
        let handler = async move |request| answer::answer(&shared, request).await;
        server.serve("page", listener, executor, handler).detach();
    }
    Ok(here)
}

fn log_address(here: SocketAddr) {
    log::info!("the page is at http://{here}/");
    if here.ip().is_loopback() {
        log::info!("in a terminal, `fogfun status` prints the link that opens the page");
    }
    if here.ip() == PAGE_ADDRESS.ip() {
        log::info!("{}", platform().way_to_page(&sensors::host_name(), here.port()));
    }
}

/// Samples the counters every few seconds while the node commits.
async fn sample(shared: Rc<PageState>, commits: Receiver<()>) {
    loop {
        if let Ok(status) = shared.status().await {
            shared.history.borrow_mut().take(shared.uptime_ms(), &status);
        }
        if commits.recv().await.is_err() {
            return;
        }
        Timer::after(Duration::from_millis(SAMPLE_MS)).await;
    }
}

impl PageState {
    /// Sends an admin request to the node. Fails if the reply is incomplete because stored data is damaged.
    async fn ask(&self, request: AdminRequest) -> Result<AdminReply, ErrorResponse> {
        let mut lacks = IncompleteReasons::default();
        let reply = self.ask_for_part(request, &mut lacks).await?;
        if lacks.text().is_some() { Err(damaged(&lacks)) } else { Ok(reply) }
    }

    /// Sends an admin request, and returns the part of the reply that comes from undamaged storage. Records
    /// in `lacks` what is missing.
    async fn ask_for_part(
        &self,
        request: AdminRequest,
        lacks: &mut IncompleteReasons,
    ) -> Result<AdminReply, ErrorResponse> {
        match self.request(request).await? {
            AdminAnswer::Reply(reply) => lacks.take(reply).ok_or_else(|| damaged(lacks)),
            AdminAnswer::Uncommitted(reply, why) => {
                lacks.commit_failure = Some(why);
                lacks.take(reply).ok_or_else(|| damaged(lacks))
            }
            AdminAnswer::Status(_) => Err(unexpected()),
        }
    }

    async fn status(&self) -> Result<Status, ErrorResponse> {
        match self.request(AdminRequest::Status).await? {
            AdminAnswer::Status(status) => Ok(*status),
            AdminAnswer::Reply(_) | AdminAnswer::Uncommitted(..) => Err(unexpected()),
        }
    }

    async fn request(&self, request: AdminRequest) -> Result<AdminAnswer, ErrorResponse> {
        // A search ends when its client goes away.
        let is_search =
            matches!(&request, AdminRequest::Why { query: Some(query), .. } if query.wants_calls());
        let time_max = if is_search { SEARCH_ANSWER_TIME_MAX } else { ANSWER_TIME_MAX };
        let answer = timeout(time_max, admin::request(&self.inbox, request)).await.flatten();
        let text = "the node does not answer: it is stopping, or its storage hangs";
        answer.ok_or_else(|| ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, text))
    }

    async fn now(&self) -> Result<Value, ErrorResponse> {
        let status = self.status().await?;
        let id_counts = self.id_counter.counts(self).await;
        let uptime_ms = self.uptime_ms();
        self.history.borrow_mut().catch_up(uptime_ms);
        let around = OverviewInputs {
            board: &self.entrance.board,
            data: &self.entrance.data,
            clock: self.time(),
            uptime_ms,
            storage_bytes: sensors::storage_bytes(&self.entrance.data),
            places: &self.places,
            declared_flows: &self.declared_flows,
            id_counts: &id_counts,
            first_message: self.first_message.as_deref(),
            is_dry_run: self.is_dry_run,
        };
        Ok(now::now(&status, &self.history.borrow(), &around))
    }

    fn uptime_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn time(&self) -> fogfun_web::CurrentTime {
        fogfun_web::CurrentTime { runtime_ms: self.clock.now().as_millis(), wall_ms: clock::wall_ms() }
    }
}

fn damaged(lacks: &IncompleteReasons) -> ErrorResponse {
    ErrorResponse::new(StatusCode::INTERNAL_SERVER_ERROR, lacks.text().unwrap_or_default())
}

fn unexpected() -> ErrorResponse {
    ErrorResponse::new(StatusCode::INTERNAL_SERVER_ERROR, "the node's reply does not match the request")
}
