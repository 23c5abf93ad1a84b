//! The live page and its HTTP API, without sockets: routing, access check and responses.
//!
//! ```text
//! GET /            ─→ files: compressed at build time
//! GET /v1/…        ─→ asked: an admin request     ─→ answers: JSON, with Unix times
//! PUT, POST …      ─→ access: token, origin, user ─→ asked ─→ answers
//! ```
//! docs/reference/page-api.md specifies the API. `host::operator::page` owns the sockets and
//! queries the node. The page's HTML, CSS and JavaScript are in the folder `page`.

#![allow(missing_docs, reason = "the crate is internal, and an item that needs no words gets none")]

fogfun_core::tiny_limits_in_tests!();

pub mod access;
pub mod answers;
pub mod cells;
pub mod columns;
pub mod contents;
pub mod files;
pub mod flow;
pub mod now;
mod quiet_letters;
pub mod retained;
pub mod routes;
pub mod sorted_ids;

/// The current time in milliseconds, as runtime time and as Unix time.
#[derive(Clone, Copy, Debug)]
pub struct CurrentTime {
    pub runtime_ms: u64,
    pub wall_ms: u64,
}

impl CurrentTime {
    /// Converts a past or future runtime time to Unix time.
    fn wall(self, runtime_ms: u64) -> u64 {
        (self.wall_ms + runtime_ms).saturating_sub(self.runtime_ms)
    }
}
