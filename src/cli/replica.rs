//! The command `replica`: an HTTP server for a node, in front of the module's programs.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use fogfun_core::remote::call::{Call, CallNumber};
use fogfun_core::remote::program::{Process, Program};
use fogfun_core::remote::url::Url;
use fogfun_host::http::client::HttpClient;
use fogfun_host::http::server::{HttpServer, RequestsPerConnection, ResponseBody};
use fogfun_host::programs::{Programs, fingerprint};
use fogfun_http::Whole;
use fogfun_http::replicas::Credentials;
use fogfun_http::replicas::wire::{self, Asked};
use fogfun_http::server::answer;
use fogfun_http::server::request::Refusal;
use fogfun_module::Specification;
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};

use super::load::{listen_address, module_text};
use super::replica_options::credentials;
use super::trial::with_programs;
use super::{Exit, Failure, arguments, stateless};
use crate::Module;
use crate::loading::link_functions;

/// Listens once all programs serve, and ends if one does not start. So an orchestrator sees both.
pub(super) fn replica(module: Module, arguments: &arguments::Replica) -> Result<Exit, Failure> {
    let address = listen_address(&arguments.listen)?;
    if !address.ip().is_loopback() && arguments.secret.is_none() {
        return Err(Failure::usage(format!(
            "--listen {address} needs --secret FILE, because a caller can run any function. \
             `fogfun cluster key FILE` creates such a file"
        )));
    }
    let (name, text) = module_text(module.embedded(), arguments.module.as_deref())?;
    let application = link_functions(module, &name, &text, &|name| std::env::var(name).ok())?;
    let credentials = credentials(&application, arguments.secret.as_deref())?;
    let inbox = Arc::default();
    with_programs(&application, &inbox, |executor, programs, client| {
        programs.serve_as_replica();
        let server =
            HttpServer::with_bodies(CONNECTIONS_MAX, RequestsPerConnection::Many, BODIES_BYTES_MAX, &inbox);
        let replica = Rc::new(Replica {
            credentials,
            module: application.specification.clone(),
            checked_start: Cell::new(None),
            has_other_code: Cell::new(false),
            programs: programs.clone(),
            client,
            server: Rc::clone(&server),
        });
        let handler = async move |request| {
            let response = replica.respond(request).await;
            response.unwrap_or_else(|refusal| answer::refused(&refusal, "GET, POST")).map(ResponseBody::Whole)
        };
        stateless::run(executor, &inbox, async {
            programs.all_serve().await?;
            let listener = stateless::listen(address)?;
            stateless::announce(&listener);
            Ok(server.serve("replica", listener, executor, handler))
        })
    })?;
    Ok(Exit::Done)
}

struct Replica {
    credentials: Credentials,
    module: Specification,
    /// The latest start of a process after which the code was compared with the version.
    checked_start: Cell<Option<Instant>>,
    has_other_code: Cell<bool>,
    programs: Programs,
    client: HttpClient,
    server: Rc<HttpServer>,
}

impl Replica {
    async fn respond(&self, mut request: Request<Incoming>) -> Result<Response<Whole>, Refusal> {
        let Asked::Call { endpoint, trial, reply_bytes_max } =
            wire::read_request(&self.credentials, &request)?
        else {
            for program in self.module.endpoints.iter().filter_map(|endpoint| endpoint.program()) {
                self.least_busy(program)?;
            }
            return Ok(wire::probe_response());
        };
        let Some(program) = self.module.endpoints.get(endpoint.0).and_then(|endpoint| endpoint.program())
        else {
            return Err(Refusal::new(StatusCode::BAD_REQUEST, "that endpoint has no program"));
        };
        let mut held = self.server.read_body(request.body_mut(), BODIES_BYTES_MAX).await?;
        let url = Arc::new(Url::of_process(self.least_busy(program)?));
        let call = Call { number: CallNumber(0), endpoint, url, body: held.bytes(), trial, reply_bytes_max };
        Ok(wire::response(self.client.perform(&call).await))
    }

    fn least_busy(&self, program: &Arc<Program>) -> Result<Process, Refusal> {
        let process = self.check_code().and_then(|()| self.programs.least_busy(program));
        process.map_err(|why| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why))
    }

    /// A process that starts again reads the files of that time, which the version may no longer describe.
    fn check_code(&self) -> Result<(), String> {
        let latest_start = self.programs.latest_start();
        if latest_start > self.checked_start.get() && !self.has_other_code.get() {
            self.checked_start.set(latest_start);
            self.has_other_code.set(fingerprint::of_code(&self.module) != self.credentials.version);
        }
        if self.has_other_code.get() {
            return Err("its code has changed since it started: restart the replica".to_owned());
        }
        Ok(())
    }
}

/// A node has one connection for each call in flight. Chosen: half of the usual limit of open files.
const CONNECTIONS_MAX: usize = 512;
/// The memory that a node with the highest limits has for all calls of one worker.
const BODIES_BYTES_MAX: usize = 256 * 1024 * 1024;
