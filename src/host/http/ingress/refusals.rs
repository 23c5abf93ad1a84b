//! Reports refused requests in the log and in `status`, because most devices do not display the response.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use fogfun_core::admin::status::HttpServerStatus;
use fogfun_core::admin::{AlarmKind, EventText};
use fogfun_core::value::TypeName;
use fogfun_core::watch::RecentOutcomes;
use fogfun_http::server::request::ErrorResponse;
use fogfun_process::inbox::Inbox;
use hyper::Request;

use crate::event::ShellEvent;

pub(super) struct RefusalReporter {
    inbox: Arc<Inbox<ShellEvent>>,
    last: RefCell<Option<(Instant, String)>>,
    by_port: RefCell<BTreeMap<TypeName, RecentOutcomes>>,
    started: Instant,
}

impl RefusalReporter {
    pub(super) fn new(inbox: Arc<Inbox<ShellEvent>>) -> Self {
        Self { inbox, last: RefCell::new(None), by_port: RefCell::default(), started: Instant::now() }
    }

    /// Counts a request that the ingress or egress `port` has read, and reports it if it was refused.
    pub(super) fn note_request<B>(
        &self,
        port: &TypeName,
        request: &Request<B>,
        refusal: Option<&ErrorResponse>,
    ) {
        let mut by_port = self.by_port.borrow_mut();
        let outcomes = by_port.entry(port.clone()).or_default();
        let Some(refusal) = refusal else { return outcomes.count(self.now(), 1) };
        // Cut form fields off the path before it is reported: they may contain a password, and some devices
        // append them without a `?`.
        let path = request.uri().path().split(['&', '=']).next().unwrap_or_default();
        let asked = shortened(&format!("{} {path}", request.method()));
        let status = refusal.status.as_u16();
        let text = format!("`{asked}` got {status}: {}", shortened(&refusal.text));
        // Do not count a health check or a browser's visit as a refused record. They are recognised by a safe
        // method, such as GET, and a path too short to contain an id.
        let levels_max = if request.uri().query().is_some() { 1 } else { 2 };
        let is_probe = request.method().is_safe() && path.trim_matches('/').split('/').count() <= levels_max;
        if !is_probe {
            outcomes.count(self.now(), 1);
            outcomes.refuse(self.now(), 1, &text);
        }
        self.report(port.as_str(), &text);
    }

    /// Reports a refusal at the ingress or egress `port`. The node logs it at a limited rate.
    pub(super) fn report(&self, port: &str, why: &str) {
        let text = EventText::about(port, why);
        *self.last.borrow_mut() = Some((Instant::now(), text.to_string()));
        self.inbox.push(ShellEvent::Alarm { kind: AlarmKind::HttpRefused, text });
    }

    pub(super) fn add_status(&self, status: &mut HttpServerStatus) {
        (status.last_refusal, status.last_refusal_age_ms) = self.last().unwrap_or_default();
        let by_port = self.by_port.borrow();
        status.refusals = by_port.iter().map(|(port, it)| it.status(self.now(), port.as_str())).collect();
    }

    /// The last refusal, and its age in milliseconds.
    pub(super) fn last(&self) -> Option<(String, u64)> {
        let (at, text) = self.last.borrow().clone()?;
        Some((text, u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX)))
    }

    fn now(&self) -> embassy_time::Instant {
        embassy_time::Instant::from_secs(self.started.elapsed().as_secs())
    }
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(QUOTED_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// The most characters of a request line or reason that a report quotes, since a request line may have
/// 16 KiB. Chosen: room for every reason with its remedy.
const QUOTED_CHARS_MAX: usize = 240;

#[cfg(test)]
mod tests {
    use hyper::StatusCode;

    use super::*;

    #[test]
    fn refused_records_count_for_the_share_and_health_checks_do_not() {
        let refusals = RefusalReporter::new(Arc::default());
        let port = TypeName::from_static("a/in");
        let refusal = ErrorResponse::new(StatusCode::NOT_FOUND, "no such function");
        for (method, path, refusal) in [
            ("POST", "/a/f/1", None),
            ("POST", "/a/g/1", Some(&refusal)),
            ("POST", "/", Some(&refusal)),
            ("GET", "/a/g/1", Some(&refusal)),
            ("GET", "/health", Some(&refusal)),
            ("GET", "/api/health", Some(&refusal)),
        ] {
            let request = Request::builder().method(method).uri(path).body(()).unwrap();
            refusals.note_request(&port, &request, refusal);
        }
        let mut status = HttpServerStatus::default();
        refusals.add_status(&mut status);
        assert_eq!((status.refusals[0].refused, status.refusals[0].all), (3, 4));
    }
}
