//! A standby board's response at the web page's address: 503, with the name of the active board.
//!
//! A standby does not proxy the active board's page, because each board has its own users, and by default
//! serves the page only on loopback. The notice needs a user's login if the board has users. It needs no key:
//! a browser has only that of the active board, and every account here can see this board's peers anyway.

use std::convert::Infallible;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use fogfun_advice::referral;
use fogfun_core::admin::{AdminAnswer, AdminRequest};
use fogfun_http::server::request::ErrorResponse;
use fogfun_process::inbox::Inbox;
use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use smol::{Async, LocalExecutor};

use super::auth::Authenticator;
use super::{CLIENTS_MAX, answer};
use crate::event::ShellEvent;
use crate::http::server::{HttpServer, RequestsPerConnection};
use crate::operator::admin;
use crate::users::USERS_FILE;

/// Answers at `address` until the future is dropped, which frees the port. A port in use is left alone.
pub(crate) async fn serve(
    address: Option<SocketAddr>,
    data: &Path,
    inbox: &Arc<Inbox<ShellEvent>>,
) -> Infallible {
    let executor = Rc::new(LocalExecutor::new());
    let authenticator = address.map(|address| Rc::new(Authenticator::new(data.join(USERS_FILE), address)));
    if let Some(authenticator) = authenticator
        && let Ok(listener) = Async::<TcpListener>::bind(authenticator.address())
    {
        let server = HttpServer::new(CLIENTS_MAX, RequestsPerConnection::One, inbox);
        let inbox = Arc::clone(inbox);
        let handler = async move |request: Request<Incoming>| {
            let refusal = match authenticator.check_user(request.headers()).await {
                Ok(_) => refer(&inbox, authenticator.address().port()).await,
                Err(refusal) => refusal,
            };
            answer::refused(&refusal)
        };
        server.serve("page", listener, &executor, handler).detach();
    }
    executor.run(std::future::pending()).await
}

async fn refer(inbox: &Inbox<ShellEvent>, port: u16) -> ErrorResponse {
    let text = match admin::request(inbox, AdminRequest::Status).await {
        Some(AdminAnswer::Status(status)) => {
            let active = status.node.cluster.as_ref().and_then(|cluster| cluster.serves.as_deref());
            referral::for_page(&status.node.platform, active, port)
        }
        _ => "the node is stopping".to_owned(),
    };
    ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, text)
}
