//! The command `replica`: an HTTP server for a node, in front of the module's programs.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use fogfun_core::remote::call::{CallAttempt, CallNumber};
use fogfun_core::remote::program::{ProcessIndex, ProgramProcess};
use fogfun_core::remote::url::Url;
use fogfun_host::http::server::{HttpServer, RequestsPerConnection, ResponseBody};
use fogfun_host::programs::{ProgramRunner, SupervisorRole, fingerprint};
use fogfun_http::FullBody;
use fogfun_http::replicas::Credentials;
use fogfun_http::replicas::wire::{self, ReplicaRequest};
use fogfun_http::server::answer;
use fogfun_http::server::request::ErrorResponse;
use fogfun_module::Specification;
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};

use crate::Module;
use crate::cli::application::load::{listen_address, module_text};
use crate::cli::application::replica_options::credentials;
use crate::cli::application::start_check::with_programs;
use crate::cli::application::stateless;
use crate::cli::{Exit, Failure, arguments};
use crate::loading::link_functions;

/// Opens the port only once all programs are ready, and exits if one does not start, so that an orchestrator
/// can detect both.
pub(crate) fn replica(module: Module, arguments: &arguments::Replica) -> Result<Exit, Failure> {
    let address = listen_address(&arguments.listen)?;
    if !address.ip().is_loopback() && arguments.secret.is_none() {
        return Err(Failure::usage(format!(
            "--listen {address} needs --secret FILE, because a caller can run any function. \
             `fogfun cluster key FILE` creates such a file"
        )));
    }

    let (name, text) = module_text(&module.built_in(), arguments.module.as_deref())?;
    let application = link_functions(module, &name, &text, &|name| std::env::var(name).ok())?;
    let credentials = credentials(&application, arguments.secret.as_deref())?;

    let inbox = Arc::default();
    with_programs(&application, SupervisorRole::Replica, &inbox, |executor, programs| {
        let server =
            HttpServer::with_bodies(CONNECTIONS_MAX, RequestsPerConnection::Many, BODIES_BYTES_MAX, &inbox);
        let replica = Rc::new(Replica {
            credentials,
            module: application.specification.clone(),
            checked_listens: Cell::new(0),
            has_other_code: Cell::new(false),
            programs: Rc::clone(programs),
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
    /// How often the programs' processes had started when the code on disk was last compared with the version
    /// that this replica serves. A higher count triggers a new comparison.
    checked_listens: Cell<u64>,
    has_other_code: Cell<bool>,
    programs: Rc<ProgramRunner>,
    server: Rc<HttpServer>,
}

impl Replica {
    async fn respond(&self, mut request: Request<Incoming>) -> Result<Response<FullBody>, ErrorResponse> {
        let ReplicaRequest::Call { endpoint, kind, reply_bytes_max } =
            wire::read_request(&self.credentials, &request)?
        else {
            self.check_code()?;
            return match self.programs.obstacle() {
                Some(why) => Err(ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, why)),
                None => Ok(wire::probe_response()),
            };
        };
        let Some(program) = self.module.endpoints.get(endpoint.0).and_then(|endpoint| endpoint.program())
        else {
            return Err(ErrorResponse::new(StatusCode::BAD_REQUEST, "that endpoint has no program"));
        };
        let mut held = self.server.read_body(request.body_mut(), BODIES_BYTES_MAX).await?;
        // Process 0 is only a placeholder: the supervisor chooses which of the program's processes gets the
        // call.
        let url = Arc::new(Url::from_process(ProgramProcess {
            program: Arc::clone(program),
            index: ProcessIndex(0),
        }));
        let call = CallAttempt {
            number: CallNumber(0),
            endpoint,
            url,
            body: held.bytes(),
            kind,
            reply_bytes_max,
            is_extra: false,
        };
        self.check_code()?;
        let outcome = self.programs.perform(&call).await;
        // Checks again, because the program may have restarted with changed code and run the call with it.
        self.check_code()?;
        Ok(wire::response(outcome))
    }

    /// Refuses calls once the code on disk differs from the replica's version, because a restarted process
    /// loads the files as they are then.
    fn check_code(&self) -> Result<(), ErrorResponse> {
        let listens = self.programs.listens();
        if listens > self.checked_listens.replace(listens) && !self.has_other_code.get() {
            self.has_other_code.set(fingerprint::hash_code(&self.module) != self.credentials.version);
        }
        if self.has_other_code.get() {
            let why = "the replica's code has changed since it started: restart the replica";
            return Err(ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, why));
        }
        Ok(())
    }
}

/// A node has one connection for each call in flight. Chosen: half of the usual limit of open files.
const CONNECTIONS_MAX: usize = 512;
/// The limit on request bodies in memory. It equals what a node with the highest limits allows for all calls
/// of one worker.
const BODIES_BYTES_MAX: usize = 256 * 1024 * 1024;
