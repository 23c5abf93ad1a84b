//! Opens a connection to an endpoint within the connect timeout, and runs hyper on it.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fogfun_core::remote::call::{AttemptFailure, AttemptFailureKind};
use fogfun_core::remote::url::{ServerAddress, Url};
use fogfun_http::FullBody;
use fogfun_http::client::{CONNECTION_BUFFER_BYTES, HEAD_BYTES_MAX};
use hyper::client::conn::http1::{self, Builder, SendRequest};
use rustls::ClientConfig;
use smol::Task;
use smol::future::or;

use super::failure;
use super::socket::{Socket, SocketActivity};
use super::{ClientState, ConnectionSettings, TLS_FILES_AGE_MAX};
use crate::connections::{dial, tls};

/// An HTTP connection. Dropping it closes the socket.
pub(super) struct Connection {
    pub(super) sender: SendRequest<FullBody>,
    pub(super) traffic: Rc<SocketActivity>,
    pub(super) opened_at: Instant,
    /// The route's `pool_ttl` with jitter, so that connections that were opened together expire apart.
    pub(super) ttl: Duration,
    /// hyper's connection task, which does the I/O for `sender`.
    driver: Task<hyper::Result<()>>,
}

impl Connection {
    /// Waits until a request may be sent. If the connection has closed, returns the driver's error, which has
    /// the cause: for example a server that rejects the client certificate after the handshake.
    pub(super) async fn ready(&mut self) -> Result<(), AttemptFailure> {
        if self.sender.ready().await.is_ok() {
            return Ok(());
        }
        (&mut self.driver).await.map_err(failure::convert_hyper_error)?;
        Err(AttemptFailure::new(
            AttemptFailureKind::Broken,
            "the server closed the connection before the request was sent",
        ))
    }
}

pub(super) async fn open(
    shared: &ClientState,
    route: &ConnectionSettings,
    url: &Url,
) -> Result<Connection, AttemptFailure> {
    let tls = async { if url.tls { tls_config(route).await.map(Some) } else { Ok(None) } };
    let opened = dial::open(&url.server, tls, route.transport.connect).await;
    let stream = opened.map_err(|error| failure::unreachable(&error))?;
    let mut socket = Socket::new(stream, Rc::clone(&shared.scratch), Rc::clone(&shared.counters));
    let is_of_egress = route.header_names.is_some();
    if is_of_egress {
        socket.discard_unsent(route.transport.call);
    }
    let is_of_remote_function = !is_of_egress && matches!(url.server, ServerAddress::Tcp { .. });
    let silence_limit = is_of_remote_function.then(|| socket.limit_silence(route.transport.connect));
    let traffic = socket.traffic();

    let mut builder = Builder::new();
    builder
        .allow_spaces_after_header_name_in_responses(is_of_egress)
        .allow_obsolete_multiline_headers_in_responses(is_of_egress)
        .ignore_invalid_headers_in_responses(is_of_egress);
    let (sender, connection) = handshake(builder, socket).await.map_err(failure::convert_hyper_error)?;
    let Some(executor) = shared.executor.upgrade() else {
        return Err(AttemptFailure::new(AttemptFailureKind::Broken, "the node is stopping"));
    };
    let driver = match silence_limit {
        Some(limit) => executor.spawn(or(connection, async { match limit.await {} })),
        None => executor.spawn(connection),
    };
    let ttl = route.transport.pool_ttl.mul_f64(1.0 + fastrand::f64() * TTL_JITTER);
    Ok(Connection { sender, traffic, opened_at: Instant::now(), ttl, driver })
}

/// The largest random extension of `pool_ttl`, as a fraction of it.
const TTL_JITTER: f64 = 0.2;

/// Returns hyper's request sender, and the future that does its I/O.
pub(super) async fn handshake(
    mut builder: Builder,
    socket: Socket,
) -> hyper::Result<(SendRequest<FullBody>, http1::Connection<Socket, FullBody>)> {
    builder.max_buf_size(CONNECTION_BUFFER_BYTES).max_header_size(HEAD_BYTES_MAX).handshake(socket).await
}

/// Returns the route's TLS configuration, which is cached for [`TLS_FILES_AGE_MAX`].
async fn tls_config(route: &ConnectionSettings) -> io::Result<Arc<ClientConfig>> {
    let known = route.tls.borrow().clone();
    if let Some((read, config)) = known
        && read.elapsed() < TLS_FILES_AGE_MAX
    {
        return Ok(config);
    }
    let files = route.files.borrow().clone();
    let mut config = tls::read(&files).await?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    let config = Arc::new(config);
    *route.tls.borrow_mut() = Some((Instant::now(), Arc::clone(&config)));
    Ok(config)
}
