//! Performs the requests of the HTTP egresses, on thread 0. [`fogfun_http::egress`] decides what is sent.
//!
//! Invariants:
//! - Unless it is abandoned, every request is answered by exactly one driver message to its connector, within
//!   the egress's timeout and the time for the body. A question (a request whose response a function awaits)
//!   is answered by its own timeout at the latest.
//! - Once a question's outcome is reported, none of its bytes are sent any more, be it by a retry, a redirect
//!   or the kernel's retransmission.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fogfun_core::connector::format::PayloadFormat;
use fogfun_core::connector::io::{ConnectorIndex, DriverMessage};
use fogfun_core::connector::probe::ProbeVerdict;
use fogfun_core::limits::DELAY_MS_MAX;
use fogfun_core::remote::call::{AttemptFailure, AttemptFailureKind};
use fogfun_core::remote::config::TransportSettings;
use fogfun_core::value::credentials::Secret;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_core::value::question::BODY_BYTES_MAX;
use fogfun_disk::files::read_small;
use fogfun_http::egress::{
    AbortRequest, BodyFormat, EgressConfig, FailureCause, FilledRequest, OWN_HEADERS, OutgoingRequest,
    REPLY_BYTES_MAX, Reply, RequestOutcome, RequestReport, SecretMask,
};
use fogfun_module::Specification;
use fogfun_process::clock::wall_ms;
use fogfun_process::inbox::Inbox;
use fogfun_process::unblock;
use hyper::{Method, Response};
use smol::{LocalExecutor, Task, Timer};

use super::client::{CompleteBodyMarker, ConnectionSettings, HttpClient};
use crate::connections::driver::{ConnectorDriver, DriverContext};
use crate::connections::{dial, tls};
use crate::dev::is_under_dev;
use crate::event::ShellEvent;

pub fn start(node: &DriverContext<'_>) -> Box<dyn ConnectorDriver> {
    let configs = node.application.connectors_of_kind::<EgressConfig>().into_iter();
    let egress = |(connector, config)| {
        let egress = EgressClient::new(config, node.executor, node.inbox);
        (connector, Rc::new(EgressClient { is_dry: node.application.is_dry, ..egress }))
    };
    Box::new(EgressDriver {
        egresses: configs.map(egress).collect(),
        executor: Rc::clone(node.executor),
        inbox: Arc::clone(node.inbox),
        running: BTreeMap::new(),
        is_started: false,
    })
}

pub(crate) fn examine(module: &Specification) -> Vec<ProbeVerdict> {
    module
        .connectors_of_kind::<EgressConfig>()
        .iter()
        .map(|(_, config)| config.verdict(&probe(config)))
        .collect()
}

/// Tries an egress for `doctor`, without giving its server a record. It connects, and with `format: influx`
/// it sends an empty batch, which also tests the URL and the login.
fn probe(config: &Arc<EgressConfig>) -> RequestOutcome {
    let executor = Rc::new(LocalExecutor::new());
    let egress = EgressClient::new(Arc::clone(config), &executor, &Arc::new(Inbox::default()));
    smol::block_on(executor.run(async {
        if config.format == BodyFormat::Influx {
            return egress.perform(&OutgoingRequest::from_points(0, Bytes::new())).await.outcome;
        }
        let is_tls = config.url.is_tls();
        let tls = async { if is_tls { Ok(Some(Arc::new(tls::read(&config.tls).await?))) } else { Ok(None) } };
        match dial::open(config.url.server(), tls, CONNECT_TIME_MAX).await {
            Ok(_) => RequestOutcome::Taken,
            Err(error) => RequestOutcome::failed(FailureCause::Unreachable, error.to_string()),
        }
    }))
}

struct EgressDriver {
    egresses: Vec<(ConnectorIndex, Rc<EgressClient>)>,
    executor: Rc<LocalExecutor<'static>>,
    inbox: Arc<Inbox<ShellEvent>>,
    /// The requests by connector and number. Dropping one ends it.
    running: BTreeMap<(usize, u64), Task<()>>,
    /// Whether `start` was called. An offline command never calls it, so the egresses then send nothing.
    is_started: bool,
}

impl ConnectorDriver for EgressDriver {
    fn start(&mut self) -> Result<(), String> {
        self.is_started = true;
        Ok(())
    }

    fn handle_driver_message(&mut self, connector: ConnectorIndex, message: &DriverMessage) {
        if !self.is_started {
            return;
        }
        if let Some(AbortRequest(number)) = message.get() {
            self.running.remove(&(connector.0, *number));
        }
        let Some(request) = message.get::<OutgoingRequest>().cloned() else { return };
        let Some((_, egress)) = self.egresses.iter().find(|(own, _)| *own == connector) else {
            unreachable!("only an HTTP egress sends this parcel")
        };
        let egress = Rc::clone(egress);
        let inbox = Arc::clone(&self.inbox);
        let key = (connector.0, request.number);
        let task = async move {
            let message = DriverMessage::new(egress.perform(&request).await);
            inbox.push(ShellEvent::DriverMessage { connector, group: egress.group, message });
        };
        self.running.retain(|_, task| !task.is_finished());
        self.running.insert(key, self.executor.spawn(task));
    }
}

struct EgressClient {
    config: Arc<EgressConfig>,
    group: KeyGroup,
    client: HttpClient,
    route: ConnectionSettings,
    secrets: RefCell<Option<Rc<Secrets>>>,
    /// When the secret files are read again.
    secrets_due: Cell<Instant>,
    /// Whether each request is printed, for `fogfun dev`.
    is_shown: bool,
    /// Whether this is a dry run, in which each request is printed instead of sent. A result then counts as
    /// delivered, and a question (a request whose response a function awaits) is rejected.
    is_dry: bool,
}

/// The contents of the secret files, and a mask that hides them and the secrets of `module.yaml` in messages.
struct Secrets {
    files: Vec<Secret>,
    mask: SecretMask,
}

impl EgressClient {
    fn new(
        config: Arc<EgressConfig>,
        executor: &Rc<LocalExecutor<'static>>,
        inbox: &Arc<Inbox<ShellEvent>>,
    ) -> Self {
        let needs_body = config.answers || config.meaning.field.is_some();
        let transport = TransportSettings {
            call: config.result_timeout(),
            connect: config.result_timeout().min(CONNECT_TIME_MAX),
            read: None,
            write: None,
            pool_size: u16::try_from(config.places.count()).unwrap_or(u16::MAX),
            pool_ttl: IDLE_TIME_MAX,
            payload_bytes_max: if needs_body { REPLY_BYTES_MAX } else { ANSWER_BYTES_MAX },
            redirects_max: 0,
            tls: config.tls.clone(),
            headers: Vec::new(),
        };
        let header_names =
            config.header_names.iter().cloned().chain(OWN_HEADERS.map(str::to_owned)).collect();
        Self {
            group: KeyGroup::from_id(config.name.as_str()),
            config,
            client: HttpClient::new(Vec::new(), executor, Arc::clone(inbox)),
            route: ConnectionSettings::for_egress(transport, header_names),
            secrets: RefCell::new(None),
            secrets_due: Cell::new(Instant::now()),
            is_shown: is_under_dev(),
            is_dry: false,
        }
    }

    async fn perform(&self, request: &OutgoingRequest) -> RequestReport {
        let unsent =
            |outcome| RequestReport { number: request.number, outcome, reply: None, see_other: None };
        let secrets = match before_timeout(request, self.secrets()).await {
            Some(Ok(secrets)) => secrets,
            Some(Err(text)) => return unsent(RequestOutcome::failed(FailureCause::Denied, text)),
            None => {
                return unsent(RequestOutcome::failed(
                    FailureCause::Denied,
                    "the secret files are not read yet".to_owned(),
                ));
            }
        };
        let mut filled = match request.fill(&self.config, &secrets.files) {
            Ok(filled) => filled,
            Err(error) => return unsent(RequestOutcome::failed(FailureCause::Unfit, error.to_string())),
        };

        let mask = secrets.mask.with(request.secrets(&self.config));
        let line = self.is_shown.then(|| self.line(request, &filled, &mask));
        if self.is_dry {
            show(&self.line(request, &filled, &mask), "not sent");
            if request.is_question() {
                return unsent(RequestOutcome::failed(
                    FailureCause::Unfit,
                    "a dry run sends no request".to_owned(),
                ));
            }
            return unsent(RequestOutcome::Taken);
        }

        let has_left = Cell::new(false);
        let answer = before_timeout(request, self.follow(request, &mut filled, &has_left)).await;
        let outcome = match &answer {
            Some(Ok(response)) => self.judge(request, response, &mask),
            Some(Err(failure)) => RequestOutcome::from_failure(failure, &mask),
            None if has_left.get() => {
                RequestOutcome::failed(FailureCause::Unanswered, "the server did not answer".to_owned())
            }
            None => RequestOutcome::failed(
                FailureCause::Unreachable,
                "could not connect to the server".to_owned(),
            ),
        };

        let response = answer.and_then(Result::ok);
        if let Some(line) = line {
            show(&line, &response.as_ref().map_or("no answer".to_owned(), |it| it.status().to_string()));
        }

        // After a failure, read the secret files again for the next request, because the operator may be
        // correcting one.
        if outcome != RequestOutcome::Taken {
            self.secrets_due.set(Instant::now());
        }
        // Close idle connections, so that the retry resolves the host name again. The name may have moved to
        // another address, while a server at the old one still answers.
        if matches!(&outcome, RequestOutcome::Failed(it) if !it.cause.is_refusal() && it.cause != FailureCause::SeeOther)
        {
            self.client.close_idle();
        }

        let reply = if request.is_question() { response.as_ref().map(Reply::from_response) } else { None };
        RequestReport { number: request.number, outcome, reply, see_other: filled.see_other }
    }

    fn judge(
        &self,
        request: &OutgoingRequest,
        response: &Response<Bytes>,
        mask: &SecretMask,
    ) -> RequestOutcome {
        if !request.is_question() {
            RequestOutcome::from_response(response, &self.config.meaning, mask, wall_ms())
        } else if is_cut_short(response) {
            RequestOutcome::failed(
                FailureCause::Unanswered,
                "the body of the answer is incomplete".to_owned(),
            )
        } else {
            RequestOutcome::from_answer(response, &self.config.meaning, mask, wall_ms())
        }
    }

    /// Sends a request, and follows its redirects. `has_left` is set while the latest request has been sent
    /// and awaits its response.
    async fn follow(
        &self,
        request: &OutgoingRequest,
        filled: &mut FilledRequest,
        has_left: &Cell<bool>,
    ) -> Result<Response<Bytes>, AttemptFailure> {
        let time_max = match self.config.timeout {
            None if request.is_question() => BEYOND_ANY_QUESTION,
            _ => self.config.result_timeout(),
        };
        let deadline = Instant::now() + time_max;
        let needs_body = request.is_question() || self.config.meaning.field.is_some();
        let body_time_max = if needs_body { time_max } else { BODY_TIME_MAX };

        let mut redirects = 0;
        loop {
            has_left.set(false);
            let make = || {
                // The client repeats a request whose idle connection has broken. Fail a question (a request
                // whose response a function awaits) instead, because the server may already have carried it
                // out.
                if has_left.replace(true) && request.is_question() {
                    return Err(AttemptFailure::new(
                        AttemptFailureKind::Broken,
                        "the server closed the connection",
                    ));
                }
                filled
                    .request()
                    .map_err(|error| AttemptFailure::new(AttemptFailureKind::BadResponse, error.to_string()))
            };
            let response = self.client.send(&self.route, &filled.url, &make, deadline, body_time_max).await?;

            if redirects == REDIRECTS_MAX || !filled.follow(&response, &self.config) {
                return Ok(response);
            }
            redirects += 1;
        }
    }

    /// Returns the secrets, after reading their files if that is due.
    async fn secrets(&self) -> Result<Rc<Secrets>, String> {
        let known = self.secrets.borrow().clone();
        if let Some(known) = known.filter(|it| it.files.is_empty() || Instant::now() < self.secrets_due.get())
        {
            return Ok(known);
        }
        let paths = self.config.secret_files.clone();
        let files = unblock(move || read_secrets(&paths)).await?;
        self.secrets_due.set(Instant::now() + SECRETS_AGE_MAX);
        let secrets =
            Rc::new(Secrets { mask: SecretMask::new(self.config.secrets.iter().chain(&files)), files });
        *self.secrets.borrow_mut() = Some(Rc::clone(&secrets));
        Ok(secrets)
    }

    /// Formats a request the way `dev` prints a record: a label, the URL, and the payload.
    fn line(
        &self,
        request: &OutgoingRequest,
        FilledRequest { url, method, .. }: &FilledRequest,
        mask: &SecretMask,
    ) -> String {
        let place = format!("{}{}", self.config.url.origin(), mask.quote(&url.path));
        format!("http {method} {place} {}", mask.quote(&shown_body(method, request)))
    }
}

fn show(line: &str, status: &str) {
    let _terminal_closed = writeln!(std::io::stdout(), "{line} -> {status}");
}

/// Runs `work`. If the request is a question (a function awaits its response), drops `work` at the question's
/// timeout and returns `None`. Other requests have no such timeout.
async fn before_timeout<T>(request: &OutgoingRequest, work: impl Future<Output = T>) -> Option<T> {
    let Some(ends) = request.question_ends else { return Some(work.await) };
    let left = ends.saturating_duration_since(embassy_time::Instant::now());
    let timeout = async {
        Timer::after(Duration::from_micros(left.as_micros())).await;
        None
    };
    smol::future::or(timeout, async { Some(work.await) }).await
}

/// Whether a successful response has an incomplete body that a retry could complete. A retry would not help
/// if the body is too long.
fn is_cut_short(response: &Response<Bytes>) -> bool {
    response.status().is_success()
        && response.extensions().get::<CompleteBodyMarker>().is_none()
        && response.body().len() <= BODY_BYTES_MAX
}

/// Escapes the bytes of a raw body, so that the framing of a typed value shows.
fn shown_body(method: &Method, request: &OutgoingRequest) -> String {
    match request.format {
        _ if method == Method::GET => String::new(),
        BodyFormat::Single(PayloadFormat::Raw) => request.body.escape_ascii().to_string(),
        _ => String::from_utf8_lossy(&request.body).into_owned(),
    }
}

fn read_secrets(paths: &[PathBuf]) -> Result<Vec<Secret>, String> {
    let read = |path: &PathBuf| {
        let bytes =
            read_small(path).map_err(|error| format!("`{}` cannot be read: {error}", path.display()))?;
        let secret =
            Secret::from_file_content(bytes).filter(|Secret(text)| EgressConfig::check_secret(text).is_ok());
        secret.ok_or_else(|| format!("`{}` is not one short line of text", path.display()))
    };
    paths.iter().map(read).collect()
}

const CONNECT_TIME_MAX: Duration = Duration::from_secs(10);
/// How long an idle connection is kept. Chosen: routers forget a silent connection after about a minute.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);
/// Only this much of a longer response is read, and its connection is then closed.
const ANSWER_BYTES_MAX: usize = 16 * 1024;
/// How long to wait for the response's body if it is needed only to explain the status code.
const BODY_TIME_MAX: Duration = Duration::from_secs(2);
const BEYOND_ANY_QUESTION: Duration = Duration::from_millis(2 * DELAY_MS_MAX);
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
            shown_body(&method, &OutgoingRequest { format, ..OutgoingRequest::from_points(0, body.into()) })
        };
        assert_eq!(shown(Method::POST, PayloadFormat::Raw, "\n\x08on & off"), r"\n\x08on & off");
        assert_eq!(shown(Method::POST, PayloadFormat::Text, "Küche"), "Küche");
        assert_eq!(shown(Method::GET, PayloadFormat::Raw, "on"), "");
    }
}
