//! Performs the requests of the HTTP egresses, on thread 0. [`fogfun_http::egress`] decides what is sent.
//!
//! Invariant: every request is answered by exactly one parcel, within the egress's timeout and the time
//! for the body. No request for a question leaves after its timeout, be it a repeat or a redirect.
//!
//! A redirect is followed only if it keeps the method (301, 307, 308) and stays at the same server. Another
//! server would get the secrets in the URL, and a 302 or 303 often leads to a login page, whose 200 would
//! count as a delivery.

use std::cell::{Cell, RefCell};
use std::io::Write as _;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fogfun_core::connector::format::Format;
use fogfun_core::connector::io::{ConnectorIndex, Parcel};
use fogfun_core::connector::probe::Verdict;
use fogfun_core::remote::call::CallFailure;
use fogfun_core::remote::config::Transport;
use fogfun_core::remote::url::Url;
use fogfun_core::value::credentials::Secret;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::question::BODY_BYTES_MAX;
use fogfun_http::client::{Failure, redirect};
use fogfun_http::egress::{
    Answered, BodyFormat, Cause, EgressConfig, Filled, Mask, OWN_HEADERS, Outcome, REQUESTS_MAX, Reply,
    Request,
};
use fogfun_module::Specification;
use fogfun_process::clock::wall_ms;
use fogfun_process::inbox::Inbox;
use fogfun_storage::files::read_small;
use hyper::{Method, Response};
use smol::{LocalExecutor, Timer};

use super::client::{HttpClient, Route, WholeBody};
use crate::connections::driver::{ConnectorDriver, DriverStart};
use crate::connections::{dial, tls};
use crate::event::Event;
use crate::programs::is_under_dev;

pub fn start(node: &DriverStart<'_>) -> Box<dyn ConnectorDriver> {
    let configs = node.application.of_kind::<EgressConfig>().into_iter();
    let egress = |(connector, config)| {
        let egress = Egress::new(config, node.executor, node.inbox);
        (connector, Rc::new(Egress { is_dry: node.application.is_dry, ..egress }))
    };
    Box::new(Egresses {
        egresses: configs.map(egress).collect(),
        executor: Rc::clone(node.executor),
        inbox: Arc::clone(node.inbox),
        is_started: false,
    })
}

pub(crate) fn examine(module: &Specification) -> Vec<Verdict> {
    module.of_kind::<EgressConfig>().iter().map(|(_, config)| config.verdict(&probe(config))).collect()
}

/// Tries an egress for `doctor`, without giving its server a record. It connects, and with `format: influx`
/// it sends an empty batch, which also tests the URL and the login.
fn probe(config: &Arc<EgressConfig>) -> Outcome {
    let executor = Rc::new(LocalExecutor::new());
    let egress = Egress::new(Arc::clone(config), &executor, &Arc::new(Inbox::default()));
    smol::block_on(executor.run(async {
        if config.format == BodyFormat::Influx {
            return egress.perform(&Request::of_points(0, Bytes::new())).await.0;
        }
        let is_tls = config.url.is_tls();
        let tls = async { if is_tls { Ok(Some(Arc::new(tls::read(&config.tls).await?))) } else { Ok(None) } };
        match dial::open(config.url.server(), tls, CONNECT_TIME_MAX).await {
            Ok(_) => Outcome::Taken,
            Err(error) => Outcome::failed(Cause::Unreachable, error.to_string()),
        }
    }))
}

struct Egresses {
    egresses: Vec<(ConnectorIndex, Rc<Egress>)>,
    executor: Rc<LocalExecutor<'static>>,
    inbox: Arc<Inbox<Event>>,
    /// An offline command never starts its servers, and sends nothing.
    is_started: bool,
}

impl ConnectorDriver for Egresses {
    fn start(&mut self) -> Result<(), String> {
        self.is_started = true;
        Ok(())
    }

    fn handle_parcel(&mut self, connector: ConnectorIndex, parcel: &Parcel) {
        if !self.is_started {
            return;
        }
        let Some(request) = parcel.get::<Request>().cloned() else { return };
        let Some((_, egress)) = self.egresses.iter().find(|(own, _)| *own == connector) else {
            unreachable!("only an HTTP egress sends this parcel")
        };
        let egress = Rc::clone(egress);
        let inbox = Arc::clone(&self.inbox);
        let task = async move {
            let (outcome, reply) = egress.perform(&request).await;
            let parcel = Parcel::new(Answered { number: request.number, outcome, reply });
            inbox.push(Event::Parcel { connector, group: egress.group, parcel });
        };
        self.executor.spawn(task).detach();
    }
}

struct Egress {
    config: Arc<EgressConfig>,
    group: KeyGroup,
    client: HttpClient,
    route: Route,
    secrets: RefCell<Option<Rc<Secrets>>>,
    /// When the secret files are read again.
    secrets_due: Cell<Instant>,
    /// Whether each request is printed, for `fogfun dev`.
    is_shown: bool,
    /// Whether each request is only printed. A result then counts as taken, and a question is rejected.
    is_dry: bool,
}

/// The contents of the secret files, and a mask for them and for the secrets in `module.yaml`.
struct Secrets {
    files: Vec<Secret>,
    mask: Mask,
}

impl Egress {
    fn new(
        config: Arc<EgressConfig>,
        executor: &Rc<LocalExecutor<'static>>,
        inbox: &Arc<Inbox<Event>>,
    ) -> Self {
        let needs_body = config.answers || config.meaning.field.is_some();
        let transport = Transport {
            call: config.timeout,
            connect: config.timeout.min(CONNECT_TIME_MAX),
            read: None,
            write: None,
            pool_size: u16::try_from(REQUESTS_MAX).unwrap_or(u16::MAX),
            pool_ttl: IDLE_TIME_MAX,
            payload_bytes_max: if needs_body { JSON_BYTES_MAX } else { ANSWER_BYTES_MAX },
            redirects_max: 0,
            tls: config.tls.clone(),
            headers: Vec::new(),
        };
        let header_names =
            config.header_names.iter().cloned().chain(OWN_HEADERS.map(str::to_owned)).collect();
        Self {
            group: KeyGroup::of(config.name.as_str()),
            config,
            client: HttpClient::new(Vec::new(), executor, Arc::clone(inbox)),
            route: Route::of_egress(transport, header_names),
            secrets: RefCell::new(None),
            secrets_due: Cell::new(Instant::now()),
            is_shown: is_under_dev(),
            is_dry: false,
        }
    }

    async fn perform(&self, request: &Request) -> (Outcome, Option<Reply>) {
        let secrets = match self.secrets().await {
            Ok(secrets) => secrets,
            Err(text) => return (Outcome::failed(Cause::Denied, text), None),
        };
        let filled = match request.fill(&self.config, &secrets.files) {
            Ok(filled) => filled,
            Err(error) => return (Outcome::failed(Cause::Unfit, error.to_string()), None),
        };
        if self.is_dry {
            self.show(request, &filled.url, "not sent", &secrets.mask);
            if request.is_question() {
                return (Outcome::failed(Cause::Unfit, "a dry run sends no request".to_owned()), None);
            }
            return (Outcome::Taken, None);
        }
        let answer = smol::future::or(self.follow(request, &filled), outlast_question(request)).await;
        let outcome = match &answer {
            Ok(response) if request.is_question() && is_cut_short(response) => {
                Outcome::failed(Cause::Unanswered, "the body of the answer is incomplete".to_owned())
            }
            Ok(response) => Outcome::of_response(response, &self.config.meaning, &secrets.mask, wall_ms()),
            Err(failure) => Outcome::of_failure(failure, &secrets.mask),
        };
        let reply = match &answer {
            Ok(response) if request.is_question() => {
                Some(Reply { status: response.status().as_u16(), body: response.body().clone() })
            }
            _ => None,
        };
        if self.is_shown {
            let status = answer.map_or("no answer".to_owned(), |response| response.status().to_string());
            self.show(request, &filled.url, &status, &secrets.mask);
        }
        // The operator may be correcting a secret file.
        if outcome != Outcome::Taken {
            self.secrets_due.set(Instant::now());
        }
        // The name may have moved to another address, while a server at the old one still answers.
        if matches!(&outcome, Outcome::Failed(it) if !it.cause.is_refusal() && it.cause != Cause::SeeOther) {
            self.client.close_idle();
        }
        (outcome, reply)
    }

    async fn follow(&self, request: &Request, filled: &Filled) -> Result<Response<Bytes>, Failure> {
        let deadline = Instant::now() + self.config.timeout;
        let meaning = &self.config.meaning;
        let needs_body = request.is_question() || meaning.field.is_some();
        let body_time_max = if needs_body { self.config.timeout } else { BODY_TIME_MAX };
        let send = async |url: &Url| {
            let is_sent = Cell::new(false);
            let make = || {
                if let Some(ends) = request.question_ends {
                    check_question(ends, is_sent.replace(true))?;
                }
                filled.to(url).map_err(|error| Failure::new(CallFailure::Malformed, error.to_string()))
            };
            self.client.send(&self.route, url, &make, deadline, body_time_max).await
        };
        let mut moved = None;
        for _ in 0..REDIRECTS_MAX {
            let url = moved.as_ref().unwrap_or(&filled.url);
            let response = send(url).await?;
            let is_final = response.status() == 302 || meaning.names(response.status());
            let is_followed = |next: &Url| !is_final && next.tls == url.tls && next.server == url.server;
            match redirect(url, &response).and_then(Result::ok).filter(is_followed) {
                Some(next) => moved = Some(next),
                None => return Ok(response),
            }
        }
        send(moved.as_ref().unwrap_or(&filled.url)).await
    }

    /// Returns the secrets, after reading their files if that is due.
    async fn secrets(&self) -> Result<Rc<Secrets>, String> {
        let known = self.secrets.borrow().clone();
        if let Some(known) = known.filter(|it| it.files.is_empty() || Instant::now() < self.secrets_due.get())
        {
            return Ok(known);
        }
        let paths = self.config.secret_files.clone();
        let files = smol::unblock(move || read_secrets(&paths)).await?;
        self.secrets_due.set(Instant::now() + SECRETS_AGE_MAX);
        let secrets = Rc::new(Secrets { mask: Mask::new(self.config.secrets.iter().chain(&files)), files });
        *self.secrets.borrow_mut() = Some(Rc::clone(&secrets));
        Ok(secrets)
    }

    /// Prints a request as `dev` prints a record: a label, the place, and the payload.
    fn show(&self, request: &Request, url: &Url, status: &str, mask: &Mask) {
        let EgressConfig { method, url: template, .. } = &*self.config;
        let body = shown_body(method, request);
        let place = format!("{}{}", template.origin(), mask.quote(&url.path));
        let line = format!("http {method} {place} {} -> {status}", mask.quote(&body));
        let _terminal_closed = writeln!(std::io::stdout(), "{line}");
    }
}

/// Decides whether a question may leave on a connection that is ready. The client would repeat a request
/// whose idle connection has broken, but the egress must learn that the server may have carried that out.
fn check_question(ends: embassy_time::Instant, is_repeat: bool) -> Result<(), Failure> {
    if is_repeat {
        return Err(Failure::new(CallFailure::Broken, "the server has closed the connection"));
    }
    if embassy_time::Instant::now() >= ends {
        return Err(Failure::new(CallFailure::TimedOut, "the timeout of the question has passed"));
    }
    Ok(())
}

/// Ends the request of a question soon after its timeout. A server that hangs would otherwise hold all
/// connections with questions that have failed already.
async fn outlast_question(request: &Request) -> Result<Response<Bytes>, Failure> {
    let Some(ends) = request.question_ends else { return std::future::pending().await };
    let left = ends.saturating_duration_since(embassy_time::Instant::now());
    Timer::after(Duration::from_micros(left.as_micros()) + LATE_ANSWER_TIME_MAX).await;
    Err(Failure::new(CallFailure::TimedOut, "no answer within the timeout of a question"))
}

/// Whether a repeat may bring the rest of a success. It would not help if the body is too long.
fn is_cut_short(response: &Response<Bytes>) -> bool {
    response.status().is_success()
        && response.extensions().get::<WholeBody>().is_none()
        && response.body().len() <= BODY_BYTES_MAX
}

/// Escapes the bytes of a raw body, so that the framing of a typed value shows.
fn shown_body(method: &Method, request: &Request) -> String {
    match request.format {
        _ if method == Method::GET => String::new(),
        BodyFormat::Single(Format::Raw) => request.body.escape_ascii().to_string(),
        _ => String::from_utf8_lossy(&request.body).into_owned(),
    }
}

fn read_secrets(paths: &[PathBuf]) -> Result<Vec<Secret>, String> {
    let read = |path: &PathBuf| {
        let bytes =
            read_small(path).map_err(|error| format!("`{}` cannot be read: {error}", path.display()))?;
        let secret = Secret::of_file(bytes).filter(|Secret(text)| EgressConfig::check_secret(text).is_ok());
        secret.ok_or_else(|| format!("`{}` is not one short line of text", path.display()))
    };
    paths.iter().map(read).collect()
}

const CONNECT_TIME_MAX: Duration = Duration::from_secs(10);
/// How long an idle connection is kept. Chosen: routers forget a silent connection after about a minute.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);
/// Of a longer answer only this much is read, and its connection is closed.
const ANSWER_BYTES_MAX: usize = 16 * 1024;
/// The longest answer with `answers`, or if `delivered` names a field. Chosen: a service may echo the whole
/// result.
const JSON_BYTES_MAX: usize = 256 * 1024;
const _: () = assert!(JSON_BYTES_MAX > BODY_BYTES_MAX);
/// How long a request waits for a body that only explains the status.
const BODY_TIME_MAX: Duration = Duration::from_secs(2);
/// Chosen: a server that is only a little late keeps its connection, and its answer is counted.
const LATE_ANSWER_TIME_MAX: Duration = Duration::from_secs(1);
const REDIRECTS_MAX: usize = 5;
/// Secret files are read again after this time, and after each failure.
const SECRETS_AGE_MAX: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dev_shows_the_bytes_that_the_server_gets() {
        let shown = |method, format, body: &'static str| {
            let format = BodyFormat::Single(format);
            shown_body(&method, &Request { format, ..Request::of_points(0, body.into()) })
        };
        assert_eq!(shown(Method::POST, Format::Raw, "\n\x08on & off"), r"\n\x08on & off");
        assert_eq!(shown(Method::POST, Format::Text, "Küche"), "Küche");
        assert_eq!(shown(Method::GET, Format::Raw, "on"), "");
    }
}
