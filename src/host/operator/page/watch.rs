//! Server-sent events: the overview and the state of one id, whenever either changes.
//!
//! The next event is made only after the socket has taken the last one. A slow client therefore skips updates
//! and delays nothing. The login is checked again before each event, so a stream ends with its user.

use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use fogfun_http::server::request::ErrorResponse;
use hyper::{HeaderMap, StatusCode};
use serde_json::Value;
use smol::Timer;
use xxhash_rust::xxh3::xxh3_64;

use super::PageState;

/// Concurrent watchers. Each queries the node once a second.
const WATCHERS_MAX: usize = 16;
const INTERVAL: Duration = Duration::from_secs(1);
/// An event is sent at least this often, so that a proxy keeps the connection open.
const SILENCE_MAX: Duration = Duration::from_secs(15);

pub(super) struct EventStream {
    shared: Rc<PageState>,
    /// The headers of the request, which contain the login.
    headers: HeaderMap,
    /// The function type and id whose state this client watches, if any.
    state: Option<(String, String)>,
    /// Hashes of the last events sent: the overview and the id's state.
    sent_hashes: [u64; 2],
    sent_at: Option<Instant>,
    _slot: Weak<()>,
}

impl EventStream {
    pub(super) fn new(
        shared: &Rc<PageState>,
        headers: HeaderMap,
        state: Option<(String, String)>,
    ) -> Result<Self, ErrorResponse> {
        if Rc::weak_count(&shared.watchers) >= WATCHERS_MAX {
            let text = format!("{WATCHERS_MAX} clients are already watching: poll `/v1/now` instead");
            return Err(ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, text));
        }
        let slot = Rc::downgrade(&shared.watchers);
        Ok(Self {
            shared: Rc::clone(shared),
            headers,
            state,
            sent_hashes: [0; 2],
            sent_at: None,
            _slot: slot,
        })
    }

    /// Waits for a change. Returns `None`, which ends the stream, if the login is no longer valid or
    /// the node no longer answers.
    pub(super) async fn next(mut self) -> Option<(Bytes, Self)> {
        loop {
            if self.sent_at.is_some() {
                Timer::after(INTERVAL).await;
            }
            self.shared
                .entrance
                .authenticator
                .authenticate(&self.headers, &self.shared.entrance.key)
                .await
                .ok()?;

            let is_due = self.sent_at.is_none_or(|at| at.elapsed() >= SILENCE_MAX);
            let mut events = String::new();
            let now = self.shared.now().await.ok()?;
            self.add(0, "now", &now, is_due, &mut events);
            if let Some((function_type, id)) = self.state.clone() {
                let state = self.shared.id(function_type, id).await.ok()?;
                self.add(1, "state", &state, false, &mut events);
            }
            if !events.is_empty() {
                self.sent_at = Some(Instant::now());
                return Some((events.into(), self));
            }
        }
    }

    fn add(&mut self, index: usize, name: &str, value: &Value, is_due: bool, events: &mut String) {
        // Fields that change merely with time do not count as a change.
        let mut lasting = value.clone();
        if let Some(fields) = lasting.as_object_mut() {
            fields.retain(|field, _| !["time_ms", "started_ms", "card"].contains(&field.as_str()));
        }
        let hash = xxh3_64(lasting.to_string().as_bytes());
        if is_due || self.sent_hashes[index] != hash {
            self.sent_hashes[index] = hash;
            events.push_str(&format!("event: {name}\ndata: {value}\n\n"));
        }
    }
}
