//! The process's limit of open files, and the part of it that connections leave to storage.
//!
//! The kernel gives each new file the lowest free descriptor number. The node refuses a connection if it
//! would get one of the highest numbers. So those stay free for storage and the admin socket, and no
//! component needs to count the sockets of the others.

use std::io;
use std::os::fd::AsRawFd;

use rustix::event::{EventfdFlags, eventfd};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the soft limit as far as the hard limit allows. The usual soft limit of 1,024 exists only for
/// programs that use `select`.
pub fn raise_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let raised = maximum.unwrap_or(RAISED_MAX).min(RAISED_MAX);
    if limit() < raised {
        let _stays_lower = setrlimit(Resource::Nofile, Rlimit { current: Some(raised), maximum });
    }
}

pub fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Fails if a further connection would take one of the files that are reserved for storage.
pub fn check_room() -> io::Result<()> {
    let limit = limit();
    let reserved = (limit / 8).min(RESERVED_MAX);
    let lowest_free = eventfd(0, EventfdFlags::CLOEXEC)?.as_raw_fd().unsigned_abs();
    if u64::from(lowest_free) < limit - reserved {
        return Ok(());
    }
    let remedy = "raise `LimitNOFILE` or `ulimit -Hn`";
    Err(io::Error::other(format!("the limit of {limit} open files allows no more connections; {remedy}")))
}

/// The highest value to which the open-file limit is raised: Linux's default of `fs.nr_open`. Some containers
/// allow a billion, but child programs inherit the limit, and may try to close each descriptor below it.
const RAISED_MAX: u64 = 1 << 20;
/// The most file descriptors that connections leave free for storage. Chosen: several times what log
/// compaction, a snapshot and the journal of past calls open together.
const RESERVED_MAX: u64 = 128;
