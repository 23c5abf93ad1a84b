//! The HTTP client's logic: builds requests to endpoints and reads their responses, in bounded memory.
//!
//! This module does no I/O. `host::http::client` has the sockets and the clock.

mod body;
mod redirect;
mod request;
mod tap;

pub use self::body::PartialBody;
pub use self::redirect::{location, redirect};
pub use self::request::{Headers, InvalidHeader, is_reserved_header};
pub use self::tap::WireObserver;

/// Bytes of a response's status line and headers, or of its trailers, at most. More is
/// [`BadResponse`](fogfun_core::remote::call::AttemptFailureKind::BadResponse). hyper accepts 100 headers.
pub const HEAD_BYTES_MAX: usize = 16 * 1024;
/// Bytes of a connection's read and write buffers. Smaller buffers make large bodies slow.
pub const CONNECTION_BUFFER_BYTES: usize = 64 * 1024;

const _: () = assert!(HEAD_BYTES_MAX <= CONNECTION_BUFFER_BYTES);
