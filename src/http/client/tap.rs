//! Watches the bytes of one request and its answer, to be more tolerant than hyper.
//!
//! hyper writes the names of headers in lower case, which small devices do not recognise. It also rejects a
//! whole answer for one bad header, although the device has carried out the request.

use std::sync::Arc;

use bytes::Bytes;
use hyper::header::{HeaderName, HeaderValue};
use hyper::{Response, StatusCode};

use super::HEAD_BYTES_MAX;

pub struct WireObserver {
    /// Header names, spelled as they must be sent. The first case-insensitive match is used.
    names: Arc<[String]>,
    /// The part of the respelled request head that is not written to the socket yet; `None` before the first
    /// write.
    unsent: Option<Vec<u8>>,
    /// The beginning of the answer.
    received: Vec<u8>,
}

impl WireObserver {
    pub fn new(names: Arc<[String]>) -> Self {
        Self { names, unsent: None, received: Vec::new() }
    }

    /// Returns the rest of the respelled head, to write in place of the same number of leading `bytes`. At
    /// the first call, `bytes` must contain the complete request head.
    pub fn respell(&mut self, bytes: &[u8]) -> &[u8] {
        self.unsent.get_or_insert_with(|| {
            let mut head = Vec::new();
            for line in lines(bytes).take_while(|line| !is_blank(line)) {
                let name = line.split(|byte| *byte == b':').next().unwrap_or_default();
                let mut names = self.names.iter().map(String::as_bytes);
                head.extend_from_slice(names.find(|it| it.eq_ignore_ascii_case(name)).unwrap_or(name));
                head.extend_from_slice(&line[name.len()..]);
            }
            head
        })
    }

    pub fn on_written(&mut self, count: usize) {
        if let Some(unsent) = &mut self.unsent {
            unsent.drain(..count.min(unsent.len()));
        }
    }

    /// Records the beginning of the response. Ignores bytes that arrive before the request is written.
    pub fn on_read(&mut self, bytes: &[u8]) {
        if self.unsent.is_some() {
            self.received.extend(bytes.iter().take(HEAD_BYTES_MAX - self.received.len()));
        }
    }

    /// Leniently parses the received bytes into a response, skipping invalid headers. Returns `None` without
    /// a final (non-1xx) status line.
    pub fn response(&self) -> Option<Response<Bytes>> {
        let mut lines = lines(self.received.trim_ascii_start());
        loop {
            let mut response = Response::new(Bytes::new());
            *response.status_mut() = status(lines.next()?)?;
            for (name, value) in lines.by_ref().take_while(|line| !is_blank(line)).filter_map(header) {
                response.headers_mut().insert(name, value);
            }
            if !response.status().is_informational() {
                *response.body_mut() = lines.flatten().copied().collect();
                return Some(response);
            }
        }
    }
}

fn lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.split_inclusive(|byte| *byte == b'\n')
}

fn is_blank(line: &[u8]) -> bool {
    line.trim_ascii().is_empty()
}

fn status(line: &[u8]) -> Option<StatusCode> {
    let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    if !words.next()?.get(..5)?.eq_ignore_ascii_case(b"HTTP/") {
        return None;
    }
    StatusCode::from_bytes(words.next()?.split(|byte| !byte.is_ascii_digit()).next()?).ok()
}

fn header(line: &[u8]) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = str::from_utf8(line).ok()?.split_once(':')?;
    Some((name.trim().parse().ok()?, value.trim().parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_change_however_little_the_socket_takes() {
        let request = b"PUT /api-key HTTP/1.1\r\napi-key: api-key\r\n\r\napi-key: 1";
        let mut tap = WireObserver::new(["API-Key".to_owned()].into());
        let mut written = Vec::new();
        for (at, byte) in request.iter().enumerate() {
            written.push(*tap.respell(&request[at..]).first().unwrap_or(byte));
            tap.on_written(1);
        }
        assert_eq!(written, b"PUT /api-key HTTP/1.1\r\nAPI-Key: api-key\r\n\r\napi-key: 1");
    }

    #[test]
    fn only_a_final_status_line_is_an_answer() {
        for (answer, expected) in [
            ("\r\nhttp/1.2  200OK", Some(200)),
            ("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 404\nno colon\n\n", Some(404)),
            ("HTTP/1.1 100 Continue\r\n\r\n", None),
            ("HTTP/1.1 20", None),
            ("SMTP 200 OK\r\n", None),
        ] {
            let mut tap = WireObserver::new([].into());
            tap.respell(b"GET / HTTP/1.1\r\n\r\n");
            tap.on_read(answer.as_bytes());
            assert_eq!(tap.response().map(|it| it.status().as_u16()), expected, "{answer}");
        }
    }
}
