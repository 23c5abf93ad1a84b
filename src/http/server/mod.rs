//! The HTTP server's logic: interprets requests, builds responses, and bounds what clients may use.
//!
//! This module does no I/O. `host::http::server` has the sockets and the clock.

use std::time::Duration;

use fogfun_core::limits::Limit;

pub mod answer;
pub mod body;
pub mod queues;
pub mod request;

/// Open connections over all of the module's ports. The server answers a further one with 503 and closes it.
/// Each costs about 20 KiB while a request is read.
pub const CONNECTIONS_MAX: Limit<usize> = Limit { real: 64, tiny: 4 };
/// Requests that workers have not answered yet; further ones get 503. This exceeds the bound on connections
/// because a client may disconnect early.
pub const REQUESTS_MAX: usize = 256;
/// Bytes of the bodies of all unanswered requests; further ones get 503. They do not count towards the node's
/// memory budget.
pub const BODY_BYTES_MAX: Limit<usize> = Limit { real: 4 * 1024 * 1024, tiny: 10_000 };
/// Bytes of a request line and headers at most; more is answered 431.
pub const HEAD_BYTES_MAX: usize = 16 * 1024;
/// Bytes of a connection's read buffer.
pub const CONNECTION_BUFFER_BYTES: usize = 32 * 1024;

const _: () = assert!(HEAD_BYTES_MAX <= CONNECTION_BUFFER_BYTES);

/// The timeouts of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// The time from the accept or the last response until the next request's headers must be complete. It
    /// closes slow and idle connections.
    pub head: Duration,
    /// The time from the end of the headers until the body must be complete. After that the server answers
    /// 408.
    pub body: Duration,
    /// How long a client may read nothing of its response before the server closes the connection.
    pub write: Duration,
    /// How long a request waits for its record's commit before the server answers 503, so that stalled
    /// storage cannot keep clients waiting.
    pub commit: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        let seconds = Duration::from_secs;
        Self { head: seconds(10), body: seconds(10), write: seconds(10), commit: seconds(30) }
    }
}

/// The response to a new connection when `CONNECTIONS_MAX` connections are already open.
pub const TOO_MANY_CONNECTIONS: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nretry-after: 1\r\nconnection: close\r\n\
content-type: text/plain; charset=utf-8\r\ncontent-length: 27\r\n\r\nall connections are in use\n";

/// The response to a request whose headers are too long or too many.
pub const HEAD_TOO_LARGE: &[u8] = b"HTTP/1.1 431 Request Header Fields Too Large\r\nconnection: close\r\n\
    content-type: text/plain; charset=utf-8\r\ncontent-length: 93\r\n\r\n\
    the request has too many or too long headers; send fewer, or delete the cookies of this host\n";

/// The response without a body that hyper writes by itself, and that [`HEAD_TOO_LARGE`] replaces.
pub const HEAD_TOO_LARGE_BARE: &[u8] =
    b"HTTP/1.1 431 Request Header Fields Too Large\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
