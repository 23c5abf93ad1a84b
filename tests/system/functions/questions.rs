//! Promise: a web service gets no request that its asker believes to be without effect, or has given up. An
//! asker gets the service's answer, and the operator learns of one that it cannot read.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use super::stage::Stage;
use crate::support::node::WAIT_MAX;
use crate::support::wait_until;

const APP: &str = "
from __future__ import annotations
import os
from typing import List, Optional
from fogfun import App, Failed, Function, Output, Reject, on_request
app = App('home')
class Order(Function, app=app):
    bank = Output('http://BANK/pay', str, answer=str)
    @on_request
    def pay(self, seconds: str):
        return self.ask(self.bank, seconds, timeout=int(seconds)).then(self.paid)
    def paid(self, answer: str | Failed):
        return answer if answer else 'rejected' if answer.rejected else 'unknown'
    prices = Output('http://BANK/prices?page={page}', method='GET', answer=List[Optional[float]], headers={'Key': '{key}'})
    @on_request
    def look(self, _: str):
        return self.ask(self.prices, page=2, key='top' + 'secret', timeout=25).then(self.seen)
    def seen(self, prices: List[Optional[float]] | Failed):
        return str(prices) if prices else f'{prices.status} {prices.reason}'
    last: str = ''
    @on_request
    def order(self, _: str):
        self.ask(self.bank, 'tea', timeout=600).then(self.note)
    def note(self, answer: str | Failed):
        self.last = str(answer)
    @on_request
    def noted(self, _: str):
        return self.last
    @on_request
    def book(self, _: str):
        return self.ask(self.hold, timeout=600).then(self.booked)
    def hold(self) -> str:
        return 'held'
    def booked(self, answer: str | Failed):
        RUNS.append(answer)
        if len(RUNS) == 1:
            raise Reject('too early')
        self.last = f'{answer} in run {len(RUNS)}'
    @on_request
    def risk(self, how: str):
        return self.ask(self.hold, timeout=600).then(self.risked, how)
    def risked(self, answer: str | Failed, how: str):
        if not os.path.exists(os.path.dirname(__file__) + '/mended'):
            if how == 'exit':
                os._exit(1)
            self.last = 'x' * 20_000_000
        return answer
    @on_request
    def flood(self, _: str):
        return self.ask(self.hold_all, timeout=600).then(self.paid)
    def hold_all(self) -> str:
        return self.ask_all([self.hold] * 1001, timeout=600).then(self.held)
    def held(self, answers: List[str | Failed]) -> str:
        return 'held'
    @on_request
    def stumble(self, _: str):
        return self.ask(self.lose, timeout=600).then(self.told)
    @on_request
    def fumble(self, _: str):
        self.lose()
    def lose(self) -> str:
        return {'a': 'secret'}['b']
    def told(self, answer: str | Failed):
        return answer.reason
RUNS = []
";

fn with_bank() -> Option<(Stage, TcpListener)> {
    let bank = TcpListener::bind("127.0.0.1:0").unwrap();
    bank.set_nonblocking(true).unwrap();
    let code = APP.replace("BANK", &bank.local_addr().unwrap().to_string());
    let mut stage = Stage::with_app(&code)?;
    stage.start(&[]);
    Some((stage, bank))
}

/// Accepts connections until one has a request, and returns it with that request's path, and its header `Key`
/// or else its body.
fn next_request(bank: &TcpListener) -> (TcpStream, String) {
    let mut found = None;
    wait_until("the bank gets a request", WAIT_MAX, || {
        found = bank.accept().ok().and_then(|(stream, _)| read_request(&stream).map(|text| (stream, text)));
        found.is_some()
    });
    found.unwrap()
}

/// Returns `None` if the node closes the connection instead.
fn read_request(stream: &TcpStream) -> Option<String> {
    stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
    let mut reader = BufReader::new(stream);
    let head: Vec<_> = reader.by_ref().lines().map(Result::unwrap).take_while(|it| !it.is_empty()).collect();
    let header = |name| head.iter().find_map(|line| line.strip_prefix(name));
    let mut body = String::new();
    reader
        .take(header("Content-Length: ").unwrap_or("0").parse().unwrap())
        .read_to_string(&mut body)
        .unwrap();
    Some(format!("{} {}", head.first()?.split(' ').nth(1)?, header("Key: ").unwrap_or(&body)))
}

fn respond(stream: &TcpStream, head: &str) {
    respond_with(stream, head, "paid");
}

fn respond_with(mut stream: &TcpStream, head: &str, body: &str) {
    // A second write would fail if the node has closed the connection.
    let response = format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    stream.write_all(response.as_bytes()).unwrap();
}

/// Gives each response on a connection of its own. The thread returns the requests.
fn serve(bank: TcpListener, responses: &'static [(&str, &str)]) -> thread::JoinHandle<Vec<String>> {
    let answer = move |(head, body): &(&str, &str)| {
        let (stream, request) = next_request(&bank);
        respond_with(&stream, &format!("{head}\r\nconnection: close"), body);
        request
    };
    thread::spawn(move || responses.iter().map(answer).collect())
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

/// A reset also discards what the kernel has not delivered yet, which a plain close would keep sending.
#[test]
fn the_connection_is_reset_when_the_asker_learns_of_the_timeout() {
    let Some((stage, bank)) = with_bank() else { return };
    let server = thread::spawn(move || next_request(&bank).0);
    assert_eq!(stage.ask("order/a/pay", "3"), "unknown");
    let read = server.join().unwrap().read(&mut [0]);
    assert_eq!(read.unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[test]
fn a_question_that_has_found_no_server_is_rejected() {
    let Some((stage, bank)) = with_bank() else { return };
    // A socket that does not listen any more keeps its port from other tests.
    rustix::net::shutdown(&bank, rustix::net::Shutdown::Read).unwrap();
    assert_eq!(stage.ask("order/a/pay", "1"), "rejected");
}

#[test]
fn a_303_leads_to_the_answer_and_only_its_get_is_repeated() {
    let Some((stage, bank)) = with_bank() else { return };
    let server = serve(bank, &[("303 See\r\nlocation: /7", "<p>"), ("503 Busy", ""), ("200 OK", "receipt")]);
    assert_eq!(stage.ask("order/a/pay", "25"), "receipt");
    assert_eq!(server.join().unwrap(), ["/pay 25", "/7 ", "/7 "]);
}

#[test]
fn a_302_is_followed_only_by_a_get_and_no_redirect_to_another_server() {
    let Some((stage, bank)) = with_bank() else { return };
    let responses = &[
        ("302 Found\r\nlocation: /7", "<p>"),
        ("303 See\r\nlocation: http://127.0.0.1:1/7", "<p>"),
        ("302 Found\r\nlocation: /today", "<p>"),
        ("200 OK", "[nan, 1.5]"),
    ];
    let server = serve(bank, responses);
    assert_eq!([stage.ask("order/a/pay", "24"), stage.ask("order/a/pay", "25")], ["unknown"; 2]);
    assert_eq!(stage.ask("order/a/look", "-"), "[None, 1.5]");
    assert_eq!(
        server.join().unwrap(),
        ["/pay 24", "/pay 25", "/prices?page=2 topsecret", "/today topsecret"]
    );
}

#[test]
fn an_answer_that_does_not_fit_is_named_everywhere_and_a_secret_nowhere() {
    let Some((stage, bank)) = with_bank() else { return };
    let server = serve(bank, &[("200 OK", "<html>")]);
    assert!(stage.ask("order/a/look", "-").starts_with("200 the body of the answer does not fit"));
    server.join().unwrap();
    assert!(stage.says(&["status"]).contains("An answer from home/prices could not be read"));
    assert!(stage.node.log().contains("could not read an answer from `home/prices`"));
    stage.send("order/a/look", "-");
    wait_until("the question is open", WAIT_MAX, || stage.says(&["timers"]).contains("key=***"));
    let why = stage.says(&["why", "home/order", "a", "--full"]);
    assert!(why.contains("not read: the body of the answer") && why.contains("page=2 key=***"), "{why}");
    assert!(!(why + &stage.says(&["timers"]) + &stage.node.log()).contains("topsecret"));
}

#[test]
fn status_reports_an_asked_class_that_has_reached_the_limit_on_its_questions() {
    let Some((stage, _bank)) = with_bank() else { return };
    assert_eq!(stage.ask("order/a/flood", "-"), "rejected");
    let status = stage.says(&["status"]);
    assert!(status.contains("A question to home/order failed: this id would wait for"), "{status}");

    let words = status.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains("The questions of one call count, as do those of `ask_all`"), "{status}");
    assert!(words.contains("reached FogFun's limit") && !words.contains("Fix the service"), "{status}");
}

#[test]
fn only_the_operator_learns_the_line_at_which_an_asked_method_raises() {
    let Some((stage, _bank)) = with_bank() else { return };
    assert_eq!(stage.ask("order/a/stumble", "-"), "KeyError: 'b'");
    assert!(stage.says(&["status"]).contains("lose:"));
}

#[test]
fn a_message_that_the_operator_sets_aside_keeps_the_site_of_its_failure() {
    let Some((stage, _bank)) = with_bank() else { return };
    stage.send("order/a/fumble", "-");
    wait_until("it is a dead letter", WAIT_MAX, || {
        stage.says(&["dlq", "add", "home/order"]);
        !stage.node.dead_letters().is_empty()
    });

    let status = fogfun::admin::Status::from(stage.node.status().0);
    let failure = status.dead_letters().find_map(|group| group.newest.clone()?.failure).unwrap();
    assert_eq!((failure.cause.as_str(), failure.site.is_some()), ("KeyError: 'b'", true));
}

#[test]
fn q14_the_answer_follows_a_class_that_was_renamed_meanwhile() {
    let Some((mut stage, bank)) = with_bank() else { return };
    stage.send("order/a/order", "-");
    let _unanswered = next_request(&bank);
    stage.node.stop();
    let renamed = stage.read("app.py").replace("class Order", "class Purchase");
    stage.node.write_file("app.py", &renamed);
    assert!(stage.node.command(&["state", "rename", "home/order", "home/purchase"]).status.success());
    let server = serve(bank, &[("200 OK", "receipt")]);
    stage.start(&[]);
    wait_until("the continuation has run", WAIT_MAX, || stage.ask("purchase/a/noted", "-") == "receipt");
    server.join().unwrap();
}

#[test]
fn p9_a_continuation_that_rejects_runs_again_only_when_its_dead_letter_is_retried() {
    let Some((stage, _bank)) = with_bank() else { return };
    stage.send("order/a/book", "-");
    wait_until("there is a dead letter", WAIT_MAX, || stage.says(&["dlq", "list"]).contains("too early"));

    assert!(stage.node.command(&["dlq", "retry", "home/order/a"]).status.success());
    assert_eq!(stage.ask("order/a/noted", "-"), "held in run 2");
}

#[test]
fn p10_a_continuation_that_exits_or_stores_too_much_is_the_dead_letter_and_no_timeout_follows() {
    let Some((stage, _bank)) = with_bank() else { return };
    let request =
        |how| stage.post(&format!("order/{how}/risk"), "prefer: wait=30\r\nidempotency-key: k\r\n", how);
    for how in ["state", "exit"] {
        // Python starts again after each of the five attempts.
        wait_until("the client has a failure", 5 * WAIT_MAX, || request(how).starts_with("HTTP/1.1 500"));
    }
    let letters = stage.node.dead_letters();
    assert_eq!(letters.len(), 2);
    assert!(letters.iter().any(|letter| letter.reason.contains("exit status: 1, after 5 attempts")));
    assert!(stage.says(&["dlq", "show", &letters[0].key]).contains(r#"after the answer "held""#));
    assert!(!stage.says(&["timers"]).contains("risked"));

    stage.node.write_file("mended", "");
    for how in ["state", "exit"] {
        assert!(stage.node.command(&["dlq", "retry", &format!("home/order/{how}")]).status.success());
        wait_until("the client has the answer", WAIT_MAX, || request(how).ends_with("held"));
    }
}
