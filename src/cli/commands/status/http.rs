//! What `status` says about the module's HTTP ports.

use fogfun_core::admin::status::{HttpRelayStatus, HttpServerStatus};
use fogfun_process::logger::printable;

use crate::cli::display::words::{count, duration, grouped};

/// Returns the rows of `status` that say how many HTTP requests were refused, and why the last one was. There
/// are none if no request was refused.
pub(crate) fn rows(served: &HttpServerStatus) -> Vec<(&'static str, String)> {
    if served.last_refusal.is_empty() {
        return Vec::new();
    }
    let refused = served.refused + served.unavailable + served.connections_refused;
    let age = duration(served.last_refusal_age_ms);
    vec![
        ("HTTP", format!("{} refused, the last {age} ago:", count(refused, "request"))),
        ("", printable(&served.last_refusal, &[]).to_string()),
    ]
}

/// The rows of a standby, which passes its HTTP connections on to the active board.
pub(crate) fn standby_rows(relay: &HttpRelayStatus) -> Vec<(&'static str, String)> {
    let HttpRelayStatus { connections_open: open, connections_max: bound, .. } = relay;
    let passed = count(relay.passed, "connection");
    let mut rows =
        vec![("HTTP", format!("{passed} forwarded to the active board; {open} open, at most {bound}"))];
    rows.extend(relay.closed.iter().map(|text| ("", printable(text, &[]).to_string())));
    if relay.not_passed > 0 {
        let age = duration(relay.last_refusal_age_ms);
        rows.push(("", format!("{} not forwarded, the last {age} ago:", grouped(relay.not_passed))));
        rows.push(("", printable(&relay.last_refusal, &[]).to_string()));
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_shown_with_the_last_reason() {
        assert_eq!(rows(&HttpServerStatus::default()), []);
        let served = HttpServerStatus {
            refused: 4,
            unavailable: 1,
            last_refusal: "home/web: `POST /a` got 404: no \u{1b}function".to_owned(),
            last_refusal_age_ms: 3_000,
            ..HttpServerStatus::default()
        };
        let rows = rows(&served);
        assert_eq!(rows[0], ("HTTP", "5 requests refused, the last 3 seconds ago:".to_owned()));
        assert!(rows[1].1.starts_with("home/web: `POST /a` got 404") && !rows[1].1.contains('\u{1b}'));
    }
}
