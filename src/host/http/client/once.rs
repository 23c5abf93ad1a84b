//! A single blocking request on its own connection.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fogfun_core::remote::call::AttemptFailure;
use fogfun_core::remote::url::Url;
use fogfun_core::value::credentials::TlsFiles;
use fogfun_http::FullBody;
use fogfun_http::client::PartialBody;
use hyper::body::Body;
use hyper::client::conn::http1::Builder;
use hyper::{Request, Response};

use super::socket::{READ_BYTES, Socket};
use super::{connection, exchange, failure};
use crate::connections::timeout::timeout;
use crate::connections::{dial, tls};

/// Sends `request` to the server of `url`, and returns the complete response or the reason for the failure.
pub(crate) fn ask_once(
    url: &Url,
    files: &TlsFiles,
    request: Request<FullBody>,
    bytes_max: usize,
    time_max: Duration,
) -> Result<Response<Bytes>, RequestError> {
    let answered = async {
        let config = async { if url.tls { Ok(Some(Arc::new(tls::read(files).await?))) } else { Ok(None) } };
        let opened = dial::open(&url.server, config, CONNECT_TIME_MAX).await;
        let stream = opened.map_err(|error| failure::unreachable(&error))?;
        let socket = Socket::new(stream, Rc::new(RefCell::new(vec![0; READ_BYTES])), Rc::default());
        let (mut sender, driver) =
            connection::handshake(Builder::new(), socket).await.map_err(failure::convert_hyper_error)?;
        let driven = async {
            driver.await.map_err(failure::convert_hyper_error)?;
            std::future::pending().await
        };
        let answered = async {
            let (head, mut incoming) =
                sender.send_request(request).await.map_err(failure::convert_hyper_error)?.into_parts();
            let body = PartialBody::new(&head.headers, incoming.size_hint().lower(), bytes_max)?;
            Ok(Response::from_parts(head, exchange::read(&mut incoming, body).await?))
        };
        smol::future::or(driven, answered).await
    };
    let answered = smol::block_on(timeout(time_max, answered));
    answered.ok_or(RequestError::TimedOut(time_max))?.map_err(RequestError::Failed)
}

const CONNECT_TIME_MAX: Duration = Duration::from_secs(20);

/// Why a request got no complete response.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
    #[error("{}", .0.text)]
    Failed(AttemptFailure),
}
