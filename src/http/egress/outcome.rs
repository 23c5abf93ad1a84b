//! What an answer of the server, or the lack of one, means for a request's records.
//!
//! Only this file turns a status into a [`FailureCause`]. The rest of the egress decides by that.

use bytes::Bytes;
use embassy_time::Duration;
use fogfun_core::admin::failure::Failure;
use fogfun_core::remote::call::{self, AttemptFailureKind};
use fogfun_core::value::credentials::Secret;
use fogfun_core::value::question::is_refusal_status;
use hyper::header::{DATE, HeaderName, LOCATION, RETRY_AFTER};
use hyper::{HeaderMap, Response, StatusCode};
use jiff::fmt::rfc2822::DateTimeParser;

use super::mask::SecretMask;
use super::meaning::ResponseRules;
use super::reply::{Reply, decompressed};

/// The host's report to the connector on how one HTTP request ended.
#[derive(Debug, Clone)]
pub struct RequestReport {
    pub number: u64,
    pub outcome: RequestOutcome,
    /// The server's response. Set only if the record is a question and the server responded.
    pub reply: Option<Reply>,
    /// The path to which the server redirected a question to fetch its answer.
    pub see_other: Option<Secret>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum RequestOutcome {
    /// The server accepted the request: its response matches `delivered`, which by default is every 2xx.
    Taken,
    Failed(RequestFailure),
}

#[derive(Debug, Clone, PartialEq)]
pub struct RequestFailure {
    pub cause: FailureCause,
    /// What happened, for the operator. It contains no secret.
    pub text: String,
    /// The status of the answer, if there was one.
    pub(crate) status: Option<u16>,
    /// The pause that the server asks for.
    pub(crate) retry_after: Option<Duration>,
    /// Whether the server may have carried out the request.
    pub(crate) may_have_effect: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureCause {
    /// There was no connection, so the server has not seen the request.
    Unreachable,
    /// The request timed out, its connection broke, or the answer was not HTTP. The server may have processed
    /// it.
    Unanswered,
    /// 429 or 503: the server asks for fewer requests.
    Busy,
    /// 408, 425 or another 5xx.
    Failing,
    /// An asked function has raised an error, which may concern only this question.
    Raised,
    /// 303, unless it leads to a login: the server has carried out the request (RFC 9110, 15.4.4).
    SeeOther,
    /// Most redirects, or a success that does not fit `delivered`: the egress's settings are wrong.
    Denied,
    /// 401: the egress's secret is wrong.
    Unauthorized,
    /// 403, which may concern the egress's secret or only this URL.
    Forbidden,
    /// 404 or 410, which may concern all URLs of the egress or only this one.
    Missing,
    /// A 4xx without another cause, such as 402 or 412. It may concern the settings or only this record.
    /// Also a 304 to a question.
    Declined,
    /// 409: a server that honours the `Idempotency-Key` sends this while it still processes an earlier
    /// attempt.
    Conflict,
    /// 400, 413, 414, 415, 422 or 431: the server will never accept this record. Also a 302 that does not
    /// lead to a login page, because the server may have carried out the request, and would do so at each
    /// retry. Also 401 and 403 if the record supplied its own credentials.
    Refused,
    /// The module lists the status under `refused`. The record is given up even if the response suggests that
    /// the egress's settings are wrong.
    Listed,
    /// No valid request can be built from the record.
    Unfit,
}

impl RequestOutcome {
    pub fn failed(cause: FailureCause, text: String) -> Self {
        let may_have_effect = cause == FailureCause::Unanswered;
        Self::Failed(RequestFailure { cause, text, status: None, retry_after: None, may_have_effect })
    }

    /// Judges a response. The beginning of its body is enough. `unix_ms` is the board's time.
    pub fn from_response(
        response: &Response<Bytes>,
        meaning: &ResponseRules,
        mask: &SecretMask,
        unix_ms: u64,
    ) -> Self {
        let status = response.status();
        let body = decompressed(response).unwrap_or_default();
        if meaning.is_delivery(status, &body) {
            return Self::Taken;
        }

        let headers = response.headers();
        let location = if status.is_redirection() { header(headers, &LOCATION) } else { None };
        let text = describe_response(response, &body, mask);
        let is_listed = meaning.refused.contains(status);
        let (cause, text) = match (status.as_u16(), location) {
            _ if is_listed => (FailureCause::Listed, text),
            (200..=299 | 303, _) if meaning.delivered.is_some() => {
                (FailureCause::Denied, format!("{text}. {NO_DELIVERY}"))
            }
            (301 | 307 | 308, _) => (FailureCause::Denied, format!("{text}. {NOT_FOLLOWED}")),
            (302 | 303, Some(to)) if is_login(to) => (FailureCause::Denied, format!("{text}. {LOGIN}")),
            (302, Some(_)) => (FailureCause::Refused, format!("{text}. {NO_PROOF}")),
            (303, Some(_)) => (FailureCause::SeeOther, text),
            (401 | 403, _) if meaning.has_own_login => (FailureCause::Refused, text),
            _ => (FailureCause::from_status(status), text),
        };

        let is_refusal = is_refusal_status(status.as_u16());
        let is_listed_success = is_listed && status.is_success();
        Self::Failed(RequestFailure {
            cause,
            text,
            status: Some(status.as_u16()),
            retry_after: retry_after(headers, unix_ms),
            may_have_effect: !(is_refusal || is_listed_success),
        })
    }

    /// Judges the last response to a question. A redirect that was not followed fails the question without a
    /// retry, because the server might carry out the request again at each retry.
    pub fn from_answer(
        response: &Response<Bytes>,
        meaning: &ResponseRules,
        mask: &SecretMask,
        unix_ms: u64,
    ) -> Self {
        let Self::Failed(mut failure) = Self::from_response(response, meaning, mask, unix_ms) else {
            return Self::Taken;
        };
        if response.status() == StatusCode::NOT_MODIFIED {
            failure.cause = FailureCause::Declined;
            failure.may_have_effect = false;
        } else if response.status().is_redirection() && failure.cause != FailureCause::Listed {
            failure.cause = FailureCause::Refused;
            failure.text = format!("{}. {QUESTION_NOT_FOLLOWED}", describe_response(response, b"", mask));
        }
        Self::Failed(failure)
    }

    /// Judges an attempt that ended without a response.
    pub fn from_failure(failure: &call::AttemptFailure, mask: &SecretMask) -> Self {
        let text = mask.quote(&failure.text);
        match failure.kind {
            AttemptFailureKind::Unreachable => Self::failed(FailureCause::Unreachable, text),
            _ => Self::failed(FailureCause::Unanswered, format!("the request got no valid answer: {text}")),
        }
    }
}

impl RequestFailure {
    /// The site of a response is its status, because its body may differ for each request.
    pub(crate) fn value(&self) -> Failure {
        let site = self.status.map(u64::from);
        Failure { site, ..Failure::new(&self.text) }
    }

    /// Whether a bad point may have caused the failure. A 5xx other than 500 concerns the server or a
    /// gateway, not a point.
    pub(super) fn may_be_of_point(&self) -> bool {
        self.cause.is_refusal() || self.status == Some(500) && self.retry_after.is_none()
    }

    /// Whether a working server declined only this request. An unknown path or a redirect does not count,
    /// because either may be a configuration mistake.
    pub(super) fn is_ordinary_refusal(&self) -> bool {
        match self.cause {
            FailureCause::Declined | FailureCause::Conflict | FailureCause::Listed => true,
            FailureCause::Refused => !self.may_have_effect,
            _ => false,
        }
    }

    /// Whether the server rejected the form of the request, so that the next request may fail in the same
    /// way.
    pub(super) fn is_of_request(&self) -> bool {
        self.cause == FailureCause::Refused
            || self.cause == FailureCause::Declined && matches!(self.status, Some(405 | 406 | 411))
    }

    /// Returns a sentence to append to the error, which suggests the setting in `module.yaml` that handles
    /// this status.
    pub(super) fn remedy(&self) -> String {
        match self.status {
            Some(429) => ". Set `rate` to the server's limit".to_owned(),
            Some(status @ (302 | 303)) => {
                format!(". If that means success, write `delivered: [2xx, {status}]`")
            }
            Some(status @ (200..=299 | 400 | 402..=499)) => {
                format!(". To turn such results into dead letters, write `refused: [{status}]`")
            }
            _ => String::new(),
        }
    }
}

impl FailureCause {
    fn from_status(status: StatusCode) -> Self {
        match status.as_u16() {
            400 | 413 | 414 | 415 | 422 | 431 => Self::Refused,
            401 => Self::Unauthorized,
            403 => Self::Forbidden,
            404 | 410 => Self::Missing,
            409 => Self::Conflict,
            429 | 503 => Self::Busy,
            other if is_refusal_status(other) => Self::Declined,
            400.. => Self::Failing,
            _ => Self::Denied,
        }
    }

    /// Whether the server will never accept the request as it is.
    pub fn is_refusal(self) -> bool {
        matches!(self, Self::Refused | Self::Listed)
    }

    /// Whether this cause fails a question without a retry. An ordinary result may be kept for a retry
    /// instead, because no function waits to hear of its failure.
    pub(super) fn ends_question(self) -> bool {
        matches!(self, Self::Refused | Self::Listed | Self::Missing | Self::Declined | Self::Unfit)
    }

    /// Whether this cause is blamed on the egress's settings, and so affects the results of every sender.
    pub(super) fn is_of_settings(self) -> bool {
        matches!(self, Self::Denied | Self::Unauthorized | Self::Declined)
    }

    /// Whether the failure may concern only the URL or the headers of this record.
    pub(super) fn may_be_of_url(self) -> bool {
        matches!(self, Self::Forbidden | Self::Missing)
    }

    /// Whether the failure lasts until the operator changes the egress or the server.
    pub(crate) fn needs_operator(self) -> bool {
        self.is_of_settings() || self.may_be_of_url() || self == Self::SeeOther
    }
}

/// Describes the status, followed by the target of a redirect or else by the beginning of the body.
fn describe_response(response: &Response<Bytes>, body: &[u8], mask: &SecretMask) -> String {
    let status = response.status();
    let detail = match header(response.headers(), &LOCATION) {
        // A query may carry a secret of the server, such as a signed login.
        Some(location) if status.is_redirection() => {
            format!("to {}", location.split('?').next().unwrap_or_default())
        }
        _ => String::from_utf8_lossy(body).into_owned(),
    };
    let line = format!("{} {}", status.as_u16(), status.canonical_reason().unwrap_or_default());
    match mask.quote(&detail) {
        quote if quote.is_empty() => format!("the server answers {}", line.trim_end()),
        quote => format!("the server answers {}: {quote}", line.trim_end()),
    }
}

/// Whether the target of a redirect looks like a login page: it contains a word such as `login`, or a
/// parameter with a URL to return to.
pub(super) fn is_login(location: &str) -> bool {
    let location = location.to_ascii_lowercase().replace("%2f", "/").replace("%3a", ":");
    let query = location.split_once('?').map_or("", |(_, query)| query);
    let mut values = query.split(['&', '=']);
    let joined = location.replace(['-', '_'], "");
    let mut words = location.split(|letter: char| !letter.is_ascii_alphabetic());
    let names_return = |(name, value): (&str, &str)| {
        value.contains('/') && RETURN_PARTS.iter().any(|part| name.contains(part))
    };
    values.any(|value| value.starts_with('/') || value.contains("://"))
        || query.split('&').filter_map(|parameter| parameter.split_once('=')).any(names_return)
        || LOGIN_PARTS.iter().any(|part| joined.contains(part))
        || words.any(|word| LOGIN_WORDS.contains(&word))
}

/// Reads seconds or a date. A date is compared with the server's own clock, if the response has that.
fn retry_after(headers: &HeaderMap, unix_ms: u64) -> Option<Duration> {
    let text = header(headers, &RETRY_AFTER)?.trim();
    let seconds = text.parse().ok().or_else(|| {
        let now = header(headers, &DATE).and_then(unix_seconds).unwrap_or(unix_ms / 1000);
        Some(unix_seconds(text)?.saturating_sub(now))
    })?;
    Some(Duration::from_secs(seconds.min(RETRY_AFTER_SECONDS_MAX)))
}

fn unix_seconds(date: &str) -> Option<u64> {
    DateTimeParser::new().parse_timestamp(date).ok()?.as_second().try_into().ok()
}

fn header<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

const NOT_FOLLOWED: &str = "The node follows at most five redirects, and none to another server";
const QUESTION_NOT_FOLLOWED: &str = "A question follows at most five redirects, none to another server or to what \
                                     looks like a login page, and a 302 only if its method is GET";
const NO_PROOF: &str = "If the server has carried out the request, write `delivered: [2xx, 302]`";
const NO_DELIVERY: &str = "That does not fit `delivered`";
const LOGIN: &str = "That looks like a login page";
const LOGIN_PARTS: [&str; 8] =
    ["authenticat", "authoriz", "login", "logon", "oauth", "session/new", "sessions/new", "signin"];
const RETURN_PARTS: [&str; 4] = ["continue", "next", "redirect", "return"];
/// Words that mark a URL as a login page. They count only as whole words, because many other words contain
/// them.
const LOGIN_WORDS: [&str; 4] = ["auth", "oidc", "saml", "sso"];
/// The longest pause that a server can ask for. Chosen: one wrong answer must not stop an egress for days.
const RETRY_AFTER_SECONDS_MAX: u64 = 3_600;

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(status: u16, headers: &[(&str, &str)], body: &'static str) -> RequestFailure {
        let response = headers.iter().fold(Response::builder(), |it, (name, value)| it.header(*name, *value));
        let response = response.status(status).body(Bytes::from(body)).unwrap();
        let mask = SecretMask::new([Secret("topsecret".to_owned())].iter());
        match RequestOutcome::from_response(&response, &ResponseRules::default(), &mask, 784_111_767_000) {
            RequestOutcome::Failed(failure) => failure,
            RequestOutcome::Taken => panic!("{status} is taken"),
        }
    }

    #[test]
    fn an_answer_is_quoted_without_secrets() {
        assert_eq!(failure(401, &[], "no topsecret\n").text, "the server answers 401 Unauthorized: no ***");
        assert_eq!(failure(599, &[], "").text, "the server answers 599");
        let moved = failure(302, &[("location", "https://b/topsecret?sso=1")], "");
        assert_eq!(moved.text, format!("the server answers 302 Found: to https://b/***. {LOGIN}"));
    }

    #[test]
    fn a_302_or_303_is_repeated_only_if_it_leads_to_a_login() {
        let causes = |to| [302, 303].map(|status| failure(status, &[("location", to)], "").cause);
        for to in [
            "/done",
            "/authors/7",
            "/api/sessions/17",
            "https://b/thanks?id=7",
            "/",
            "/v2?zone=Europe%2FBerlin",
        ] {
            assert_eq!(causes(to), [FailureCause::Refused, FailureCause::SeeOther], "{to}");
        }
        for to in [
            "/Login.aspx",
            "/users/sign_in",
            "/session/new",
            "https://sso.b/",
            "/anmelden?ziel=%2Fhook",
            "/?next=/a",
            "/index.php?return=admin/hook",
            "/portal?rd=https%3A%2F%2Fb%2Fhook",
        ] {
            assert_eq!(causes(to), [FailureCause::Denied; 2], "{to}");
        }
        assert_eq!(failure(303, &[], "").cause, FailureCause::Denied);
    }

    #[test]
    fn only_a_refusal_shows_that_a_request_has_had_no_effect() {
        for status in [400, 401, 402, 403, 404, 412, 429, 451] {
            assert!(!failure(status, &[], "").may_have_effect, "{status}");
        }
        for status in [301, 302, 303, 408, 409, 425, 500, 503] {
            assert!(failure(status, &[("location", "/done")], "").may_have_effect, "{status}");
        }
    }

    #[test]
    fn a_redirect_that_is_not_followed_ends_a_question() {
        for status in 300..=308 {
            let response = Response::builder().status(status).header("location", "/authorizations/7");
            let response = response.body(Bytes::new()).unwrap();
            let outcome = RequestOutcome::from_answer(
                &response,
                &ResponseRules::default(),
                &SecretMask::new([].iter()),
                0,
            );
            let RequestOutcome::Failed(failure) = outcome else { panic!("{status} is taken") };
            assert!(failure.cause.ends_question(), "{status}");
            assert_eq!([failure.is_ordinary_refusal(), !failure.may_have_effect], [status == 304; 2]);
        }
    }

    #[test]
    fn retry_after_is_seconds_or_a_date_and_at_most_an_hour() {
        let seconds = |headers: &[_]| failure(429, headers, "").retry_after.map(|wait| wait.as_secs());
        let date = ("retry-after", "Sun, 06 Nov 1994 08:49:37 GMT");
        assert_eq!(seconds(&[("retry-after", "7")]), Some(7));
        assert_eq!(seconds(&[("retry-after", "18446744073709551615")]), Some(3_600));
        assert_eq!(seconds(&[date]), Some(10));
        assert_eq!(seconds(&[date, ("date", "Sun, 06 Nov 1994 08:48:37 GMT")]), Some(60));
        assert_eq!(seconds(&[("retry-after", "-1")]), None);
    }
}
