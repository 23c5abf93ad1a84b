//! The command `serve`: an HTTP server for Flink in front of the module's functions, on one thread.
//!
//! The path of a request ends with the difference between Unix time and runtime time (the functions' clock),
//! in milliseconds.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use fogfun_core::admin::AlarmKind;
use fogfun_core::remote::outcome::CONTENT_TYPE;
use fogfun_core::remote::server;
use fogfun_flink::serve::{EndpointState, NextRequestStep, OpenRequest};
use fogfun_host::event::ShellEvent;
use fogfun_host::http::server::{HttpServer, RequestsPerConnection, ResponseBody};
use fogfun_host::programs::{ProgramRunner, role_of};
use fogfun_http::server::answer;
use fogfun_http::server::request::{ErrorResponse, refuse_pages};
use fogfun_module::Application;
use fogfun_process::clock;
use fogfun_process::inbox::Inbox;
use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use smol::Timer;
use smol::lock::Semaphore;

use crate::Module;
use crate::cli::application::load::{listen_address, module_text};
use crate::cli::application::replica_options::use_replicas;
use crate::cli::application::start_check::with_programs;
use crate::cli::application::stateless;
use crate::cli::arguments::Serve;
use crate::cli::{Exit, Failure};
use crate::loading::link_functions;

pub(crate) fn serve(module: Module, arguments: &Serve) -> Result<Exit, Failure> {
    let address = listen_address(&arguments.listen)?;
    if arguments.request_mib == 0 {
        return Err(Failure::usage("--request-mib 0: expected at least 1".to_owned()));
    }
    let (name, text) = module_text(&module.built_in(), arguments.module.as_deref())?;
    let mut application = link_functions(module, &name, &text, &|name| std::env::var(name).ok())?;
    use_replicas(&mut application, arguments.replicas.as_deref(), arguments.replica_secret.as_deref())?;
    serve_until_signal(application, address, arguments.request_mib.saturating_mul(1 << 20))?;
    Ok(Exit::Done)
}

/// Serves until SIGTERM or SIGINT. Flink repeats the requests that are under way then.
fn serve_until_signal(
    application: Application,
    address: SocketAddr,
    request_bytes_max: usize,
) -> Result<(), Failure> {
    let application = Arc::new(application);
    let inbox = Arc::<Inbox<ShellEvent>>::default();
    let endpoint = RefCell::new(application.flink_endpoint()?);
    let listener = stateless::listen(address)?;
    let pools =
        application.endpoints.iter().map(|it| Semaphore::new(it.transport.pool_size.into())).collect();
    with_programs(&application, role_of(&application), &inbox, |executor, programs| {
        let bodies_bytes_max = request_bytes_max.saturating_mul(4);
        let server =
            HttpServer::with_bodies(CONNECTIONS_MAX, RequestsPerConnection::Many, bodies_bytes_max, &inbox);
        let shared = Rc::new(ServerState {
            endpoint,
            programs: Rc::clone(programs),
            pools,
            request_bytes_max,
            server: Rc::clone(&server),
            inbox: Arc::clone(&inbox),
        });
        let handler = async move |request| {
            let response = match shared.respond(request).await {
                Ok(reply) => answer::whole(StatusCode::OK, Some(CONTENT_TYPE), reply.into()),
                Err(refusal) => answer::refused(&refusal, "POST"),
            };
            response.map(ResponseBody::Whole)
        };
        stateless::announce(&listener);
        stateless::run(executor, &inbox, async { Ok(server.serve("serve", listener, executor, handler)) })
    })
}

struct ServerState {
    endpoint: RefCell<EndpointState>,
    programs: Rc<ProgramRunner>,
    /// One semaphore per endpoint, which limits its concurrent calls to `pool_size`.
    pools: Vec<Semaphore>,
    request_bytes_max: usize,
    server: Rc<HttpServer>,
    inbox: Arc<Inbox<ShellEvent>>,
}

impl ServerState {
    async fn respond(&self, mut request: Request<Incoming>) -> Result<Vec<u8>, ErrorResponse> {
        refuse_pages(&[], request.headers())?;
        if request.method() != Method::POST {
            return Err(ErrorResponse::new(
                StatusCode::METHOD_NOT_ALLOWED,
                "this is an endpoint for Flink StateFun",
            ));
        }

        let path = request.uri().path().to_owned();
        let offset_ms = path.rsplit('/').next().and_then(|last| last.parse().ok());
        let now_ms = clock::wall_ms().saturating_sub_signed(offset_ms.unwrap_or(0)).min(u64::MAX / 2);

        let read = self.server.read_body(request.body_mut(), self.request_bytes_max).await;
        let mut held = read.map_err(|refusal| self.explain(refusal))?;
        let body = held.bytes();
        let request = server::BatchRequest::decode(&body);
        let request =
            request.map_err(|error| ErrorResponse::new(StatusCode::BAD_REQUEST, error.to_string()))?;

        let mut exchange = OpenRequest::new(&self.endpoint.borrow(), request, now_ms);
        let mut outcome = None;
        exchange.read_path(&path);
        loop {
            exchange.set_wall_ms(clock::wall_ms());
            let next = exchange.advance(&mut self.endpoint.borrow_mut(), clock::now(), outcome.take());
            let events = std::mem::take(&mut self.endpoint.borrow_mut().events);
            events.into_iter().for_each(|(kind, text)| self.inbox.push(ShellEvent::Alarm { kind, text }));

            match next {
                NextRequestStep::Call(call) => {
                    let _permit = self.pools[call.endpoint.0].acquire().await;
                    outcome = Some(self.programs.perform(&call).await);
                }
                NextRequestStep::Wait(pause) => _ = Timer::after(pause).await,
                NextRequestStep::Reply(reply) => return Ok(reply),
                NextRequestStep::Unavailable(text) => {
                    return Err(ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, text));
                }
            }
        }
    }

    /// Raises an alarm for a request that is too large, because Flink would retry it forever.
    fn explain(&self, mut refusal: ErrorResponse) -> ErrorResponse {
        if refusal.status == StatusCode::PAYLOAD_TOO_LARGE {
            refusal.text += ". Flink's job waits until you run `serve` with a higher `--request-mib`";
            self.inbox.push(ShellEvent::Alarm {
                kind: AlarmKind::RequestTooLarge,
                text: refusal.text.clone().into(),
            });
        }
        refusal
    }
}

/// The most connections that `serve` accepts; Flink opens 16 per function type and task. Chosen: half of the
/// usual limit of open files.
const CONNECTIONS_MAX: usize = 512;
