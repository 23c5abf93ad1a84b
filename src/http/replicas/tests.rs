use std::sync::Arc;

use bytes::Bytes;
use fogfun_core::remote::call::{AttemptFailureKind, CallAttempt, CallNumber, CallOutcome, EndpointIndex};
use fogfun_core::remote::outcome::CONTENT_TYPE;
use fogfun_core::remote::url::Url;
use fogfun_core::value::credentials::Secret;
use hyper::{Response, StatusCode};

use super::Credentials;
use super::wire::{self, CALL_KINDS, FAILURES, ReplicaRequest};
use crate::FullBody;
use crate::server::answer;

fn reply(body: &'static [u8]) -> CallOutcome {
    let content_type = Some(CONTENT_TYPE.to_owned());
    CallOutcome::Answered {
        status: 200,
        content_type,
        body: Bytes::from_static(body),
        unix_us: Some(7),
        takes_extra_calls: false,
    }
}

fn error(text: &'static str) -> CallOutcome {
    let content_type = Some("text/plain".to_owned());
    CallOutcome::Answered {
        status: 500,
        content_type,
        body: text.into(),
        unix_us: None,
        takes_extra_calls: false,
    }
}

fn credentials(version: u64, secret: Option<&str>) -> Credentials {
    Credentials { version, secret: secret.map(|secret| Secret(secret.to_owned())) }
}

fn url() -> Url {
    Url::parse("http://replica:8000/").unwrap()
}

fn received(response: Response<FullBody>) -> CallOutcome {
    wire::read_response(&response.map(|body| body.0.unwrap_or_default()))
}

#[test]
fn a_call_and_each_outcome_cross_the_wire_unchanged() {
    let own = credentials(1, Some("open"));
    for (_, kind) in CALL_KINDS {
        let endpoint = EndpointIndex(2);
        let reply_bytes_max = Some(9);
        let url = Arc::new(url());
        let call = CallAttempt {
            number: CallNumber(0),
            endpoint,
            url,
            body: Bytes::new(),
            kind,
            reply_bytes_max,
            is_extra: false,
        };
        let request = wire::request(&own, &call.url, Some(&call)).unwrap();
        assert_eq!(
            wire::read_request(&own, &request).unwrap(),
            ReplicaRequest::Call { endpoint, kind, reply_bytes_max }
        );
    }
    let failures = FAILURES.iter().map(|&(_, failure)| CallOutcome::Failed { failure, text: "why".into() });
    for outcome in failures.chain([reply(b"x"), error("y")]) {
        assert_eq!(received(wire::response(outcome.clone())), outcome);
    }
}

#[test]
fn a_replica_refuses_another_secret_another_version_and_a_web_page() {
    let own = credentials(1, Some("open"));
    let probe = |of: &Credentials| wire::request(of, &url(), None).unwrap();
    let status = |request| wire::read_request(&own, &request).map_err(|refusal| refusal.status.as_u16());
    assert_eq!(status(probe(&own)), Ok(ReplicaRequest::Probe));
    assert_eq!(status(probe(&credentials(1, None))), Err(401));
    assert_eq!(status(probe(&credentials(2, Some("shut")))), Err(401));
    assert_eq!(status(probe(&credentials(2, Some("open")))), Err(503));
    let mut of_page = probe(&own);
    of_page.headers_mut().insert("origin", "http://example.org".try_into().unwrap());
    assert_eq!(status(of_page), Err(403));
}

#[test]
fn the_answer_of_a_proxy_or_another_server_is_no_outcome_of_a_program() {
    assert!(matches!(received(wire::probe_response()), CallOutcome::Answered { .. }));
    let failure = |status| match received(answer::text(status, "hello")) {
        CallOutcome::Failed { failure, .. } => failure,
        answered => panic!("{answered:?}"),
    };
    for status in [StatusCode::OK, StatusCode::INTERNAL_SERVER_ERROR, StatusCode::BAD_GATEWAY] {
        assert_eq!(failure(status), AttemptFailureKind::Unreachable, "{status}");
    }
    assert_eq!(failure(StatusCode::PAYLOAD_TOO_LARGE), AttemptFailureKind::Refused);
}
