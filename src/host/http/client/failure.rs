//! Converts socket, TLS and hyper errors into the failure of a call.

use std::error::Error;
use std::io::{self, ErrorKind};

use fogfun_core::remote::call::{AttemptFailure, AttemptFailureKind};

use crate::connections::tls;

pub(super) fn unreachable(error: &io::Error) -> AttemptFailure {
    AttemptFailure::new(AttemptFailureKind::Unreachable, chain(error))
}

pub(super) fn convert_hyper_error(error: hyper::Error) -> AttemptFailure {
    let of_socket = error.source().and_then(|source| source.downcast_ref::<io::Error>());
    // hyper reports a malformed chunk with these error kinds.
    let is_wrong = |error: &io::Error| {
        matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::InvalidData)
            && tls::as_rustls_error(error).is_none()
    };
    let kind = if error.is_parse() || of_socket.is_some_and(is_wrong) {
        AttemptFailureKind::BadResponse
    } else {
        AttemptFailureKind::Broken
    };
    AttemptFailure::new(kind, chain(&error))
}

/// Formats an error and its sources, without repeating any.
fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let more = cause.to_string();
        if !text.ends_with(&more) {
            text = format!("{text}: {more}");
        }
        next = cause.source();
    }
    text
}
