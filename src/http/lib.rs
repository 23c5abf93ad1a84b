//! HTTP without sockets, threads or a clock: the settings of ports, and the meaning of requests and
//! responses.
//!
//! `server` handles incoming records, `egress` sends results, and `client` calls functions in other
//! processes. `replicas` carries those calls to other machines. The host does the I/O.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};

pub mod client;
pub mod config;
pub mod connector;
#[cfg(feature = "connectors")]
pub mod egress;
#[cfg(feature = "connectors")]
pub mod reader;
pub mod replicas;
pub mod server;

/// A request's or an answer's body, in one piece.
pub struct FullBody(pub Option<Bytes>);

impl Body for FullBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.0.take().map(|bytes| Ok(Frame::data(bytes))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(Bytes::is_empty)
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.0.as_ref().map_or(0, |bytes| bytes.len() as u64))
    }
}

#[cfg(test)]
#[path = "../../tests/support/effort.rs"]
mod effort;
#[cfg(test)]
#[path = "../../tests/support/properties.rs"]
mod properties;
