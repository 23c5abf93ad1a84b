//! Tells the operator of refused requests, in the log and in `status`. Most devices show no response.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Instant;

use fogfun_core::admin::status::HttpServerStatus;
use fogfun_core::admin::{AlarmKind, EventText};
use fogfun_http::server::request::Refusal;
use fogfun_process::inbox::Inbox;
use hyper::Request;

use crate::event::Event;

pub(super) struct Refusals {
    inbox: Arc<Inbox<Event>>,
    last: RefCell<Option<(Instant, String)>>,
}

impl Refusals {
    pub(super) fn new(inbox: Arc<Inbox<Event>>) -> Self {
        Self { inbox, last: RefCell::new(None) }
    }

    /// Reports a request that the ingress or egress `port` has read and refused.
    pub(super) fn report_request<B>(&self, port: &str, request: &Request<B>, refusal: &Refusal) {
        // Fields may hold a password, and may follow the path without a `?`.
        let path = request.uri().path().split(['&', '=']).next().unwrap_or_default();
        let asked = shortened(&format!("{} {path}", request.method()));
        let status = refusal.status.as_u16();
        self.report(port, &format!("`{asked}` got {status}: {}", shortened(&refusal.text)));
    }

    /// Reports a refusal at the ingress or egress `port`. The node logs it at a limited rate.
    pub(super) fn report(&self, port: &str, why: &str) {
        let text = EventText::about(port, why);
        *self.last.borrow_mut() = Some((Instant::now(), text.to_string()));
        self.inbox.push(Event::Alarm { kind: AlarmKind::HttpRefused, text });
    }

    pub(super) fn add_status(&self, status: &mut HttpServerStatus) {
        (status.last_refusal, status.last_refusal_age_ms) = self.last().unwrap_or_default();
    }

    /// The last refusal, and its age in milliseconds.
    pub(super) fn last(&self) -> Option<(String, u64)> {
        let (at, text) = self.last.borrow().clone()?;
        Some((text, u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX)))
    }
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(QUOTED_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// A request line may have 16 KiB. Chosen: room for every reason with its remedy.
const QUOTED_CHARS_MAX: usize = 240;
