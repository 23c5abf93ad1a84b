//! Promise: a web service gets no request that its asker believes to be without effect, or has given up.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use super::stage::Stage;
use crate::support::node::PATIENCE;
use crate::support::wait_until;

const APP: &str = "
from __future__ import annotations
from fogfun import App, Failed, Function, Output, on_request
app = App('home')
class Order(Function, app=app):
    bank = Output('http://BANK/pay', str, answer=str)
    @on_request
    def pay(self, seconds: str):
        return self.ask(self.bank, seconds, timeout=int(seconds)).then(self.paid)
    def paid(self, answer: str | Failed):
        return answer if answer else 'rejected' if answer.rejected else 'unknown'
";

fn with_bank() -> Option<(Stage, TcpListener)> {
    let bank = TcpListener::bind("127.0.0.1:0").unwrap();
    bank.set_nonblocking(true).unwrap();
    let code = APP.replace("BANK", &bank.local_addr().unwrap().to_string());
    let mut stage = Stage::with_app(&code)?;
    stage.start(&[]);
    Some((stage, bank))
}

/// Accepts connections until one has a request, and returns it with that request's path and body.
fn next_request(bank: &TcpListener) -> (TcpStream, String) {
    let mut found = None;
    wait_until("the bank gets a request", PATIENCE, || {
        found = bank.accept().ok().and_then(|(stream, _)| read_request(&stream).map(|text| (stream, text)));
        found.is_some()
    });
    found.unwrap()
}

/// Returns `None` if the node closes the connection instead.
fn read_request(stream: &TcpStream) -> Option<String> {
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut reader = BufReader::new(stream);
    let head: Vec<_> = reader.by_ref().lines().map(Result::unwrap).take_while(|it| !it.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("Content-Length: "))?;
    let mut body = String::new();
    reader.take(length.parse().unwrap()).read_to_string(&mut body).unwrap();
    Some(format!("{} {body}", head[0].split(' ').nth(1)?))
}

fn respond(mut stream: &TcpStream, head: &str) {
    // A second write would fail if the node has closed the connection.
    stream.write_all(format!("HTTP/1.1 {head}\r\ncontent-length: 4\r\n\r\npaid").as_bytes()).unwrap();
}

#[test]
fn a_refusal_after_a_lost_answer_on_a_kept_connection_is_no_rejection() {
    let Some((stage, bank)) = with_bank() else { return };
    let server = thread::spawn(move || {
        let (kept, _) = next_request(&bank);
        respond(&kept, "200 OK");
        assert_eq!(read_request(&kept).unwrap(), "/pay 21");
        drop(kept);
        respond(&next_request(&bank).0, "402 Paid Already");
    });
    assert_eq!(stage.ask("order/a/pay", "20"), "paid");
    assert_eq!(stage.ask("order/a/pay", "21"), "unknown");
    server.join().unwrap();
}

#[test]
fn a_request_that_hangs_ends_with_its_question_and_keeps_no_other_waiting() {
    let Some((stage, bank)) = with_bank() else { return };
    assert_eq!(stage.ask("order/a/pay", "3"), "unknown");
    let (_hanging, _) = next_request(&bank);
    let server = thread::spawn(move || respond(&next_request(&bank).0, "200 OK"));
    assert_eq!(stage.ask("order/a/pay", "20"), "paid");
    server.join().unwrap();
}

#[test]
fn a_redirect_after_the_timeout_is_not_followed() {
    let Some((stage, bank)) = with_bank() else { return };
    assert_eq!(stage.ask("order/a/pay", "3"), "unknown");
    let (late, request) = next_request(&bank);
    assert_eq!(request, "/pay 3");
    respond(&late, "307 Elsewhere\r\nlocation: /elsewhere\r\nconnection: close");
    stage.send("order/a/pay", "20");
    assert_eq!(next_request(&bank).1, "/pay 20");
}
