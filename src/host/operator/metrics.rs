//! Metrics for Prometheus: `GET /metrics` on its own port, served on thread 0. `mqtt` publishes them to a
//! broker, and `listener` to the node's own listener.
//!
//! The port has no login and is read-only. It is off by default, and listens on loopback unless an address is
//! given.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyper::{Method, Request, Response, StatusCode};
use smol::{Async, LocalExecutor};

use super::admin;
use crate::admin::metrics::{self, HostSensors};
use crate::admin::{AdminAnswer, AdminRequest, Status};
use crate::host::connections::timeout::timeout;
use crate::host::event::Event;
use crate::host::http::server::{HttpServer, RequestsPerConnection, ResponseBody};
use crate::host::process::inbox::Inbox;
use crate::host::process::sensors;
use crate::http::server::answer;
use crate::module::Application;
use crate::mqtt::listener::ListenerConfig;

mod listener;
mod mqtt;
mod topics;

pub use mqtt::node_name;
pub use topics::root;

/// Concurrent clients. Further connections get 503.
const CLIENTS_MAX: usize = 4;
/// How long the node may take to report its status. Scrapers wait 10 s.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

pub(in crate::host) fn listen(
    address: SocketAddr,
    executor: &Rc<LocalExecutor<'static>>,
    inbox: &Arc<Inbox<Event>>,
) -> Result<(), String> {
    let listener = Async::<TcpListener>::bind(address);
    let listener = listener.map_err(|error| format!("metrics at {address}: {error}"))?;
    log::info!("metrics at http://{}/metrics", listener.get_ref().local_addr().unwrap_or(address));
    let server = HttpServer::new(CLIENTS_MAX, RequestsPerConnection::One, inbox);
    let inbox = Arc::clone(inbox);
    server.serve("metrics", listener, executor, async move |request| respond(&inbox, request).await).detach();
    Ok(())
}

/// Starts to publish the metrics over MQTT, if the module asks for that.
pub(in crate::host) fn publish(
    application: &Application,
    data: &Path,
    seed: u64,
    executor: &Rc<LocalExecutor<'static>>,
    inbox: &Arc<Inbox<Event>>,
) -> Result<(), String> {
    let Some(config) = &application.metrics else { return Ok(()) };
    match application.of_kind::<ListenerConfig>().pop().filter(|_| config.broker.is_listener()) {
        Some((index, _)) => listener::publish(config, index, executor, inbox),
        None => mqtt::publish(config, data, &application.sessions, seed, executor, inbox),
    }
}

async fn respond<B>(inbox: &Inbox<Event>, request: Request<B>) -> Response<ResponseBody> {
    let (status, body) = match (request.method(), request.uri().path()) {
        (&Method::GET, "/metrics") => match timeout(ANSWER_TIME_MAX, measured(inbox)).await {
            Some(measured) => {
                let (status, board) = measured.unwrap_or_default();
                (StatusCode::OK, metrics::page(&status, &board))
            }
            None => (StatusCode::SERVICE_UNAVAILABLE, "the node does not answer\n".to_owned()),
        },
        (&Method::GET, _) => (StatusCode::NOT_FOUND, "metrics are at /metrics\n".to_owned()),
        _ => (StatusCode::METHOD_NOT_ALLOWED, "only GET\n".to_owned()),
    };
    answer::whole(status, Some(CONTENT_TYPE), body.into()).map(ResponseBody::Whole)
}

/// The node's status and the board's sensors; `None` if the node is about to end.
async fn measured(inbox: &Inbox<Event>) -> Option<(Box<Status>, HostSensors)> {
    let AdminAnswer::Status(status) = admin::request(inbox, AdminRequest::Status).await? else { return None };
    Some((status, smol::unblock(sensors::read).await))
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::net::{Shutdown, TcpStream};

    use smol::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Sends `request`, closes the sending side as `nc -N` does, and reads until the server closes.
    fn response(request: &str) -> String {
        let executor = Rc::new(LocalExecutor::new());
        let inbox = Arc::new(Inbox::default());
        let listener = Async::<TcpListener>::bind(([127, 0, 0, 1], 0)).unwrap();
        let address = listener.get_ref().local_addr().unwrap();
        let node = Arc::clone(&inbox);
        let server = HttpServer::new(CLIENTS_MAX, RequestsPerConnection::One, &inbox);
        let handler = async move |request| respond(&inbox, request).await;
        let _listener = server.serve("metrics", listener, &executor, handler);
        let client = async {
            let mut stream = Async::<TcpStream>::connect(address).await.unwrap();
            let mut text = String::new();
            stream.write_all(request.as_bytes()).await.unwrap();
            stream.get_ref().shutdown(Shutdown::Write).unwrap();
            stream.read_to_string(&mut text).await.unwrap();
            text
        };
        // A node that drops every request is about to end, and gets a page of zeros.
        let node = async {
            loop {
                node.take(&mut VecDeque::new());
                smol::Timer::after(Duration::from_millis(1)).await;
            }
        };
        smol::block_on(executor.run(smol::future::or(client, node)))
    }

    #[test]
    fn only_a_get_of_the_metrics_is_served() {
        for (line, status, body) in [
            ("GET /metrics HTTP/1.1", "200 OK", "\nfogfun_serving 0\n"),
            ("GET /metrics?x=1 HTTP/1.0", "200 OK", "\nfogfun_serving 0\n"),
            ("GET /metricsx HTTP/1.1", "404 Not Found", "metrics are at /metrics\n"),
            ("POST /metrics HTTP/1.1", "405 Method Not Allowed", "only GET\n"),
        ] {
            let text = response(&format!("{line}\r\n\r\n"));
            assert!(text.lines().next().is_some_and(|first| first.ends_with(status)), "{line}: {text}");
            assert!(text.contains(CONTENT_TYPE) && text.contains(body), "{line}: {text}");
        }
        assert!(response("nonsense\r\n\r\n").starts_with("HTTP/1.1 400"));
    }
}
