//! The live page of a standby: the boards, and the calls from when this board was active.
//!
//! A standby does not proxy the active board's page, because each board has its own users, and by default
//! serves the page only on loopback. Its own routes are below `/v1/standby/`. They only read, and need this
//! board's key or one of its users.
//!
//! All other routes get 503 with the name of the active board. That needs no key: a script has only that of
//! the active board, and every account here can see this board's peers anyway.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use fogfun_advice::referral;
use fogfun_core::admin::{AdminAnswer, AdminRequest, Status};
use fogfun_http::server::request::ErrorResponse;
use fogfun_process::clock::wall_ms;
use fogfun_process::inbox::Inbox;
use fogfun_web::columns::UnitsByTopic;
use fogfun_web::routes::Route;
use fogfun_web::{CurrentTime, answers, now};
use hyper::body::Incoming;
use hyper::{Request, Response, StatusCode};
use serde_json::{Value, json};
use smol::LocalExecutor;

use super::answer::{admit, file_answer, json_answer, me, secured};
use super::auth::Login;
use super::entrance::{Entrance, PageSockets};
use super::{CLIENTS_MAX, unexpected};
use crate::event::ShellEvent;
use crate::http::server::{HttpServer, RequestsPerConnection, ResponseBody};
use crate::operator::{admin, declarations};

const OWN_ROUTES: &str = "/v1/standby/";

/// The bound port of a standby's page.
pub(crate) struct StandbyPage {
    entrance: Entrance,
    sockets: PageSockets,
}

struct StandbyState {
    entrance: Entrance,
    port: u16,
    inbox: Arc<Inbox<ShellEvent>>,
}

impl StandbyPage {
    pub(crate) fn open(address: SocketAddr, data: &Path) -> Option<Self> {
        let opened = Entrance::open(address, data);
        let (entrance, sockets) =
            opened.inspect_err(|why| log::warn!("cannot serve the live page: {why}")).ok()?;
        log::info!("this board's page is at http://{}/", sockets.address);
        Some(Self { entrance, sockets })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.sockets.address
    }

    /// Serves until the future is dropped, which frees the port.
    pub(crate) async fn serve(self, inbox: &Arc<Inbox<ShellEvent>>) -> Infallible {
        let executor = Rc::new(LocalExecutor::new());
        let server = HttpServer::new(CLIENTS_MAX, RequestsPerConnection::One, inbox);
        let port = self.sockets.address.port();
        let state = Rc::new(StandbyState { entrance: self.entrance, port, inbox: Arc::clone(inbox) });

        for listener in self.sockets.listeners {
            let state = Rc::clone(&state);
            server
                .serve("page", listener, &executor, async move |request| state.answer(request).await)
                .detach();
        }
        executor.run(std::future::pending()).await
    }
}

impl StandbyState {
    async fn answer(&self, request: Request<Incoming>) -> Response<ResponseBody> {
        let path = request.uri().path();
        let is_for_active = path.starts_with("/v1/") && !path.starts_with(OWN_ROUTES);
        if is_for_active && self.entrance.authenticator.check_user(request.headers()).await.is_ok() {
            return secured(self.refer().await);
        }
        admit(&self.entrance, request, async |login, request| self.serve(login, request).await).await
    }

    async fn serve(
        &self,
        login: &Login,
        request: &Request<Incoming>,
    ) -> Result<Response<ResponseBody>, ErrorResponse> {
        let uri =
            request.uri().to_string().replacen(OWN_ROUTES, "/v1/", 1).parse().map_err(|_| unexpected())?;
        let Entrance { board, data, .. } = &self.entrance;

        let value = match Route::read(request.method(), &uri, &[])? {
            Route::File(file) => return file_answer(file, request.headers()),
            Route::Me => me(login, None),
            Route::Boards => answers::boards(&self.status().await?, board),
            Route::Now => now::of_standby(&self.status().await?, board, data, wall_ms()),
            Route::Admin(why @ AdminRequest::Why { .. }) => self.why(why).await?,
            _ => return Ok(self.refer().await),
        };
        Ok(json_answer(StatusCode::OK, &value))
    }

    async fn why(&self, request: AdminRequest) -> Result<Value, ErrorResponse> {
        let AdminAnswer::Reply(reply) = self.ask(request.clone()).await? else { return Err(unexpected()) };
        let declared = declarations::read_aside(self.entrance.data.clone()).await;

        let clock = CurrentTime { runtime_ms: 0, wall_ms: wall_ms() };
        let mut answer = answers::answer(&request, reply, &declared, clock)?;
        answer["classes"] = answers::classes(&declared, &UnitsByTopic::default());
        // The node's clock does not run on a standby.
        answer["last_ms"] = Value::Null;
        Ok(answer)
    }

    async fn refer(&self) -> Response<ResponseBody> {
        let text = match self.status().await {
            Ok(status) => {
                let active = status.node.cluster.as_ref().and_then(|cluster| cluster.serves.as_deref());
                referral::for_page(&status.node.platform, active, self.port)
            }
            Err(refusal) => refusal.text,
        };
        json_answer(StatusCode::SERVICE_UNAVAILABLE, &json!({ "error": text, "is_standby": true }))
    }

    async fn status(&self) -> Result<Status, ErrorResponse> {
        match self.ask(AdminRequest::Status).await? {
            AdminAnswer::Status(status) => Ok(*status),
            AdminAnswer::Reply(_) | AdminAnswer::Uncommitted(..) => Err(unexpected()),
        }
    }

    async fn ask(&self, request: AdminRequest) -> Result<AdminAnswer, ErrorResponse> {
        let answer = admin::request(&self.inbox, request).await;
        answer.ok_or_else(|| ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, "the node is stopping"))
    }
}
