//! What a server has said to a question, and how its body becomes that of the answer.
//!
//! The body is decompressed. JSON is then read as at an ingress, and a text in its declared charset.
//! Invariant: a successful answer never has the body of a redirect response.

use bytes::Bytes;
use encoding_rs::{Encoding, UTF_8};
use fogfun_core::connector::format::{PayloadFormat, PayloadReader};
use fogfun_core::remote::call::{AttemptFailure, AttemptFailureKind};
use fogfun_core::value::question::{AnswerFormat, BODY_BYTES_MAX, RawAnswer, body_too_long};
use hyper::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Response, StatusCode};

use crate::client::PartialBody;

/// The longest body that an egress reads, before and after its decompression. Chosen: if `delivered` checks a
/// field of the response, the body must be read even if it echoes the whole request.
pub const REPLY_BYTES_MAX: usize = 256 * 1024;
const _: () = assert!(REPLY_BYTES_MAX > BODY_BYTES_MAX);
const ENCODINGS: [&str; 3] = ["gzip", "x-gzip", "deflate"];

/// The server's HTTP response to a question, or what an asked function has returned. Secrets in its body are
/// not masked.
#[derive(Debug, Clone)]
pub struct Reply {
    /// `None` for a function.
    status: Option<StatusCode>,
    charset: Option<&'static Encoding>,
    /// The decompressed body, or why there is none.
    body: Result<Bytes, String>,
}

impl Reply {
    pub fn from_response(response: &Response<Bytes>) -> Self {
        let body = decompressed(response).map_err(|failure| match failure.kind {
            AttemptFailureKind::TooLarge => body_too_long(),
            _ => format!("the body of the answer cannot be read: {}", failure.text),
        });
        Self { status: Some(response.status()), charset: charset(response), body }
    }

    /// `json` is what the function has returned, or why that is no valid answer.
    pub(super) fn from_function(json: Result<Bytes, String>) -> Self {
        Self { status: None, charset: None, body: json }
    }

    pub(super) fn is_of_function(&self) -> bool {
        self.status.is_none()
    }

    /// Adds the status and the body to an answer. A body that cannot be read is a failure.
    pub(super) fn add_to(&self, mut answer: RawAnswer, format: AnswerFormat) -> RawAnswer {
        answer.status = self.status.map(|status| status.as_u16());
        let is_redirect = self.status.is_some_and(|status| status.is_redirection());
        match &self.body {
            _ if is_redirect && answer.failure.is_none() => answer.with_body(b""),
            Ok(body) => answer.with_body(&self.decode(body, format)),
            Err(_) if answer.failure.is_some() => answer,
            Err(reason) => answer.unknown(reason),
        }
    }

    fn decode(&self, body: &Bytes, format: AnswerFormat) -> Bytes {
        let decoded = match format {
            AnswerFormat::Raw => None,
            AnswerFormat::Json => PayloadFormat::Json.check(body, None, PayloadReader::Method).ok().flatten(),
            AnswerFormat::Text => {
                let (text, _, has_replaced) = self.charset.unwrap_or(UTF_8).decode(body);
                (!has_replaced).then(|| text.into_owned().into())
            }
        };
        decoded.unwrap_or_else(|| body.clone())
    }
}

/// Returns the body without its `Content-Encoding`. Some servers compress although no request asks for it.
/// Others name a charset in that header, so an unknown encoding means none.
pub(super) fn decompressed(response: &Response<Bytes>) -> Result<Bytes, AttemptFailure> {
    let values = response.headers().get_all(CONTENT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    let mut names = values.flat_map(|value| value.split(',')).map(str::trim);
    let known = |name: &str| ENCODINGS.into_iter().find(|known| known.eq_ignore_ascii_case(name));
    let Some(encoding) = names.find_map(known) else {
        return Ok(response.body().clone());
    };
    let headers = HeaderMap::from_iter([(CONTENT_ENCODING, HeaderValue::from_static(encoding))]);
    let mut body = PartialBody::new(&headers, 0, REPLY_BYTES_MAX)?;
    body.take(response.body().clone(), true)?;
    body.end()
}

fn charset(response: &Response<Bytes>) -> Option<&'static Encoding> {
    let content_type = response.headers().get(CONTENT_TYPE)?.to_str().ok()?;
    let mut parameters = content_type.split(';').filter_map(|parameter| parameter.split_once('='));
    let (_, label) = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("charset"))?;
    Encoding::for_label_no_replacement(label.trim().trim_matches('"').as_bytes())
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    fn answer(status: u16, header: (&str, &str), body: &[u8], format: AnswerFormat) -> RawAnswer {
        let head = Response::builder().status(status).header(header.0, header.1);
        Reply::from_response(&head.body(Bytes::copy_from_slice(body)).unwrap())
            .add_to(RawAnswer::default(), format)
    }

    fn gzip(body: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(body).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn a_text_is_decoded_by_its_charset_and_bytes_are_not() {
        for (charset, body, text) in [
            ("ISO-8859-1", &b"21 \xb0C"[..], "21 °C"),
            ("unknown", "21 °C".as_bytes(), "21 °C"),
            ("\"windows-1251\"", b"\xe4\xe0", "да"),
            ("utf-16", b"\xfe\xff\0o\0k", "ok"),
        ] {
            let header = ("content-type", &*format!("text/plain; Charset={charset}"));
            assert_eq!(answer(200, header, body, AnswerFormat::Text).body.unwrap(), text);
            assert_eq!(answer(200, header, body, AnswerFormat::Raw).body_bytes(), body);
        }
    }

    #[test]
    fn json_is_utf_8_whatever_its_header_says() {
        let json = r#"["żółty"]"#;
        for charset in ["ISO-8859-1", "utf-16"] {
            let header = ("content-type", &*format!("application/json; charset={charset}"));
            assert_eq!(answer(200, header, json.as_bytes(), AnswerFormat::Json).body.unwrap(), json);
        }
    }

    #[test]
    fn only_json_is_corrected_as_a_payload_is() {
        let body = |format| answer(200, ("server", "boiler"), b"[nan, \"\xb0C\"]", format).body;
        assert_eq!(body(AnswerFormat::Json).unwrap(), r#"[null, ["not UTF-8",[176,67]]]"#);
        assert_eq!(body(AnswerFormat::Text), None);
    }

    #[test]
    fn gzip_is_decompressed_within_a_bound() {
        let read = |body: &[u8]| answer(200, ("content-encoding", "gzip"), body, AnswerFormat::Text);
        assert_eq!(read(&gzip(b"ok")).body.unwrap(), "ok");
        assert_eq!(read(&gzip(&vec![b' '; 10 * REPLY_BYTES_MAX])).failure, Some(body_too_long()));
        assert!(read(b"not gzip, and long enough").failure.unwrap().contains("cannot be read"));
    }

    #[test]
    fn an_unknown_encoding_means_none() {
        let read =
            |encoding, body: &[u8]| answer(200, ("content-encoding", encoding), body, AnswerFormat::Text);
        for encoding in ["UTF-8", "none", "identity, binary", ""] {
            assert_eq!(read(encoding, b"ok").body.unwrap(), "ok");
        }
        assert_eq!(read("utf-8, GZip", &gzip(b"ok")).body.unwrap(), "ok");
    }

    #[test]
    fn the_page_of_a_redirect_that_counts_as_delivered_is_left_out() {
        let answer = answer(303, ("location", "/7"), b"<p>See other</p>", AnswerFormat::Text);
        assert_eq!((answer.status, answer.body.as_deref()), (Some(303), Some("")));
    }
}
