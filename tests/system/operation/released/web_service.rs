//! A web service for the requests that wait in released data.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};

use crate::support::http::response;

#[derive(Debug)]
pub(super) struct Request {
    /// The path with its query.
    pub(super) path: String,
    pub(super) body: String,
    pub(super) idempotency_key: String,
}

/// Answers each request with this status, and with its path and body. Returns the port and the requests.
pub(super) fn serve_echo(status: u16) -> (u16, Receiver<Request>) {
    serve(status, |request| format!("{} {}", request.path, request.body))
}

/// Answers each request with this status and the text from `answer_to`. Returns the port and the requests.
pub(super) fn serve(status: u16, answer_to: fn(&Request) -> String) -> (u16, Receiver<Request>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let (sender, requests) = channel();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut reader = BufReader::new(&stream);
            let lines = reader.by_ref().lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let Some(path) = head.first().and_then(|line| line.split(' ').nth(1)) else { continue };
            let header = |wanted: &str| {
                let mut headers = head.iter().filter_map(|line| line.split_once(": "));
                headers.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).unwrap().1
            };
            let mut body = String::new();
            reader.take(header("content-length").parse().unwrap()).read_to_string(&mut body).unwrap();
            let idempotency_key = header("idempotency-key").to_owned();
            let request = Request { path: path.to_owned(), body, idempotency_key };
            let answer = response(status, "text/plain", answer_to(&request).as_bytes());
            _ = sender.send(request);
            _ = (&stream).write_all(&answer);
        }
    });
    (port, requests)
}
