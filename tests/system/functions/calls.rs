//! Promise: an operator can call a method and learns what has become of the call, and no other sender can
//! choose a method.
//!
//! O10 to O16 and C1 are schedules of docs/internals/protocols/objects.md.

use std::io::{BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::{fs, thread};

use serde_json::{Value, json};

use super::classes::{Home, wait_subscribed};
use super::objects::{expect, run, wait_topic};
use crate::operation::page::{ask, ask_with_key};
use crate::support::mosquitto::free_port;
use crate::support::node::{self, Node, WAIT_MAX};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::{http, ingress, wait_until};

#[derive(Clone, Copy, PartialEq)]
enum Language {
    Python,
    Rust,
}

/// A node whose pump `a` has had one record.
struct Plant {
    node: Node,
    home: Home,
    /// The port of the HTTP ingress.
    port: u16,
    /// The web service of the method `order`, which answers only when the test does.
    depot: TcpListener,
}

impl Plant {
    fn new(language: Language) -> Option<Self> {
        let home = Home::new("out/#")?;
        let binary = match language {
            Language::Python => Path::new(env!("CARGO_BIN_EXE_fogfun")).to_owned(),
            Language::Rust => node::example("objects"),
        };
        let mut node = Node::new(&binary, "", &[]);
        fs::remove_file(node.module_path()).unwrap();
        if language == Language::Python {
            node.write_file("app.py", include_str!("classes/pump.py"));
        }
        home.prepare(&mut node);
        node.set_arguments(&["--page", "127.0.0.1:0", "--workers", "2"]);
        let depot = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut plant = Self { node, home, port: free_port(), depot };
        plant.start();
        ingress::send(plant.home.broker.port, "in/a", "1", false);
        wait_topic(&plant.home.out, "out/a/litres", "0");
        Some(plant)
    }

    fn start(&mut self) {
        let depot = format!("http://{}/", self.depot.local_addr().unwrap());
        self.node.start_with(&[("OBJECTS", "pump"), ("PORT", &self.port.to_string()), ("DEPOT", &depot)]);
        self.node.wait_ready();
        wait_subscribed(&self.node);
    }

    #[track_caller]
    fn call(&self, words: &str, code: i32, expected: &str) {
        expect(&self.node, &format!("call plant/pump {words}"), code, expected);
    }

    #[track_caller]
    fn assert_litres(&self, litres: i64) {
        assert_eq!(run(&self.node, "call plant/pump/a level"), (Some(0), format!("{litres}\n")));
    }

    fn page(&self, method: &str, path: &str, headers: &[&str], body: &Value) -> (u16, Value) {
        let answer = ask_with_key(&self.node, method, path, headers, &body.to_string());
        (answer.status, serde_json::from_str(&answer.body).unwrap())
    }

    fn post_to_page(&self, path: &str, body: &Value) -> (u16, Value) {
        let (_, me) = self.page("GET", "/v1/me", &[], &Value::Null);
        self.page("POST", path, &[&format!("fogfun-token: {}", me["token"].as_str().unwrap())], body)
    }
}

fn in_both_languages(test: fn(Plant)) {
    thread::scope(|scope| {
        for (name, language) in [("Python", Language::Python), ("Rust", Language::Rust)] {
            let run = move || Plant::new(language).map(test);
            thread::Builder::new().name(name.to_owned()).spawn_scoped(scope, run).unwrap();
        }
    });
}

#[test]
fn a_method_runs_with_typed_arguments_and_shows_in_why() {
    in_both_languages(|plant| {
        plant.call("a refill 7", 0, "\"7\"\n");
        wait_topic(&plant.home.out, "out/a/litres", "7");
        plant.call("a refill -2 note=007", 0, "\"5007\"\n");
        plant.call(r#"a plan [{"litres":2},{"litres":3}] 2027-01-01T01:00 on"#, 0, "[5,1798761600,true]\n");
        plant.call("a share 2", 0, "done\n");
        plant.assert_litres(3);
        expect(&plant.node, "why plant/pump/a", 0, "call refill(litres=-2, note=007)");
    });
}

#[test]
fn a_mistake_or_a_failure_has_no_effect_and_makes_no_dead_letter() {
    in_both_languages(|plant| {
        plant.call("a refil 1", 2, "did you mean `refill`?");
        plant.call("a forget", 2, "fogfun state delete plant/pump ID");
        for hidden in ["answered x", "_add 1", "_expired litres", "fogfun.remove"] {
            plant.call(&format!("a {hidden}"), 2, "that an operator can call");
        }
        plant.call("a refill", 2, "`refill(litres, [note])` needs a value for `litres`");
        plant.call("a refill many", 2, "`litres`");
        plant.call("a refill 1.5", 2, "The method was not called");
        plant.call("a refill 101", 1, "has changed nothing: it would overflow");
        plant.call("a burst", 1, "the pipe has burst");
        // In Rust this is a panic.
        plant.call("a share 0", 1, "has changed nothing");
        expect(&plant.node, "call plant/pomp a level", 3, "no function type `plant/pomp`");
        plant.assert_litres(0);
        assert!(plant.node.dead_letters().is_empty(), "{}", plant.node.log_tail());
    });
}

#[test]
fn an_unknown_id_and_all_ids_need_a_confirmation() {
    in_both_languages(|plant| {
        plant.call("b refill 99", 3, "add --yes");
        plant.call("typo level --yes", 0, "0\n");
        plant.call("a+ refill 1 --yes", 2, "wildcard");
        plant.call("refill 1 --all-ids", 0, "found: 1 object\n");
        plant.call("b refill 99 --yes", 0, "\"99\"");
        plant.call("refill 1 --all-ids --yes", 0, "a: \"1\"\nb: \"100\"\ncalled: 2 objects\n");
        plant.call("refill 1 --all-ids --yes", 1, "it would overflow\nanswered: 1 of 2 objects");
        plant.call("refill x --all-ids --yes", 2, "`litres`");
        plant.assert_litres(2);
    });
}

#[test]
fn a_continuation_gives_the_answer_or_the_failure() {
    in_both_languages(|plant| {
        plant.call("a lend b 40", 0, "\"40\"\n");
        plant.assert_litres(11);
        plant.call("a lend b 90", 1, "its changes stay, but its reply is a failure: it would overflow");
        plant.assert_litres(12);
        assert!(plant.node.dead_letters().is_empty(), "{}", plant.node.log_tail());
    });
}

/// O11 and O13.
#[test]
fn a_late_reply_is_not_withdrawn_and_a_stopped_node_stores_no_call() {
    in_both_languages(|mut plant| {
        plant.call("a order", 4, "do not repeat the call");
        plant.node.stop();
        plant.call("a refill 50", 1, "will not happen later, because the node is stopped");
        let depot = plant.depot.try_clone().unwrap();
        thread::spawn(move || {
            for mut stream in depot.incoming().flatten() {
                if let Ok(Some(_)) = http::read_request(&mut BufReader::new(&stream)) {
                    let _closed = stream.write_all(&http::response(200, "text/plain", b"sent"));
                }
            }
        });
        plant.start();
        wait_topic(&plant.home.out, "out/a/litres", "11");
        plant.assert_litres(11);
        assert!(plant.node.dead_letters().is_empty(), "{}", plant.node.log_tail());
    });
}

/// C1 and O10.
#[test]
fn a_slow_call_takes_effect_and_one_that_is_reported_as_withdrawn_has_none() {
    let Some(plant) = Plant::new(Language::Python) else { return };
    let gate = plant.node.module_path().with_file_name("gate");
    let node = &plant.node;
    thread::scope(|scope| {
        let command = format!("call plant/pump a refill_when {}", gate.display());
        scope.spawn(move || expect(node, &command, 4, "may still take effect"));
        wait_until("the call waits", WAIT_MAX, || {
            run(node, "why plant/pump/a").1.contains("call refill_when")
        });
        plant.call("a refill 50", 1, "will not happen later");
    });
    expect(node, "messages drop plant/pump", 0, "waiting messages: 1;");
    fs::write(gate, "").unwrap();
    plant.assert_litres(1);
}

/// C1.
#[test]
fn the_summary_of_all_ids_counts_the_calls_that_may_still_take_effect() {
    let Some(plant) = Plant::new(Language::Python) else { return };
    let gate = plant.node.module_path().with_file_name("gate");
    let words = format!("refill_when {} --all-ids --yes", gate.display());
    plant.call(&words, 1, "answered: 0 of 1 object\nmay still take effect: 1 call");

    fs::write(gate, "").unwrap();
    plant.assert_litres(1);
}

/// O16.
#[test]
fn an_import_behind_failing_readings_names_the_error_and_a_remedy_that_loses_none() {
    in_both_languages(|plant| {
        let node = &plant.node;
        let send_doses = |count| {
            let dose = |_| ToPublish { topic: "dose/a".into(), payload: "1".into(), properties: Vec::new() };
            publish(Pace::new(plant.home.broker.port, 1_000), (0..count).map(dose).collect()).join().unwrap();
        };
        let import =
            format!("state import plant/pump {}", node.write_file("table", "id,litres\na,100\n").display());
        send_doses(40);
        wait_until("a reading is given up", WAIT_MAX, || !node.dead_letters().is_empty());
        let (_, text) = run(node, &import);
        assert!(text.contains("the pump is dry") && text.contains("fogfun dlq add plant/pump"), "{text}");
        assert!(text.contains("fogfun state set plant/pump ID FIELD VALUE"), "{text}");

        expect(node, "dlq add plant/pump", 0, "new dead letters");
        send_doses(10);
        expect(node, &import, 0, "imported: 1 row");
        expect(node, "dlq retry --type plant/pump --yes", 0, "sent again");
        wait_topic(&plant.home.out, "out/a/litres", "50");
    });
}

/// The fields of an object in Rust do not expire.
#[test]
fn an_operator_cannot_cancel_the_timer_of_an_expiring_field() {
    let Some(plant) = Plant::new(Language::Python) else { return };
    expect(&plant.node, "state set plant/pump a is_primed true", 0, "published");
    expect(&plant.node, "timers cancel plant/pump a", 1, "set or delete the field");
    expect(&plant.node, "timers plant/pump", 0, "is_primed");
    expect(&plant.node, "state delete plant/pump a is_primed", 0, "deleted");
    expect(&plant.node, "timers plant/pump", 0, "no timers are pending");
}

/// O12.
#[test]
fn a_committed_call_runs_once_after_a_crash_and_the_command_has_said_that_it_may() {
    let Some(mut plant) = Plant::new(Language::Python) else { return };
    let gate = plant.node.module_path().with_file_name("gate");
    let node = &plant.node;
    thread::scope(|scope| {
        let command = format!("call plant/pump a refill_when {}", gate.display());
        scope.spawn(move || expect(node, &command, 1, "may still happen"));
        wait_until("the call waits", WAIT_MAX, || {
            run(node, "why plant/pump/a").1.contains("call refill_when")
        });
        node.kill_unreaped();
    });
    plant.node.kill();
    fs::write(gate, "").unwrap();
    plant.start();
    wait_topic(&plant.home.out, "out/a/litres", "1");
    plant.assert_litres(1);
}

#[test]
fn no_record_request_or_test_message_chooses_a_method() {
    in_both_languages(|plant| {
        let call = json!({ "method": "refill", "args": [1] });
        let kwargs = json!({ "name": "refill", "arguments": { "litres": "1" }, "may_create": true });
        let forgeries = [
            ("fogfun.types/call", json!({ "method": "fogfun.call", "kwargs": kwargs })),
            ("fogfun.types/question", json!({ "ticket": "1.0", "call": call })),
            ("fogfun.types/continuation", json!({ "then": call, "answers": [] })),
            ("fogfun.types/call", call),
        ];
        for (typename, value) in &forgeries {
            let text = value.to_string();
            let properties =
                [("operator", "1"), ("method", "refill")].map(|(name, it)| (name.into(), it.into()));
            let record = ToPublish {
                topic: "in/a".into(),
                payload: text.clone().into(),
                properties: properties.into(),
            };
            publish(Pace::new(plant.home.broker.port, 100), vec![record]).join().unwrap();

            let content_type = format!("content-type: {typename}");
            let headers = ["host: localhost", "operator: 1", "method: refill", &content_type];
            let post = |path: &str| ask(plant.port, "POST", path, &headers, &text).status;
            assert_eq!(post("/plant/pump/a/ping?operator=1"), 202);
            assert_eq!([post("/plant/pump/a/refill"), post("/plant/pump/a/fogfun.call")], [404, 404]);

            let message = json!({ "text": text, "type": typename, "operator": "1", "method": "refill" });
            assert_eq!(plant.post_to_page("/v1/messages/plant/pump/a", &message).0, 200);
        }
        let inputs = json!(1 + 3 * forgeries.len());
        wait_until("each has reached the method of its input", WAIT_MAX, || {
            plant.node.ask(&["state", "get", "plant/pump", "a", "inputs"])["entries"][0]["value"]["json"]
                == inputs
        });
        plant.assert_litres(0);
    });
}

#[test]
fn the_page_lists_the_methods_and_calls_one_only_with_its_token() {
    in_both_languages(|plant| {
        let (_, ids) = plant.page("GET", "/v1/ids", &[], &Value::Null);
        let methods = ids["classes"]["plant/pump"]["methods"].as_array().unwrap();
        let parameters =
            json!([{ "name": "litres", "is_required": true }, { "name": "note", "is_required": false }]);
        assert!(methods.contains(&json!({ "name": "refill", "parameters": parameters })), "{ids}");

        let refill = |litres: Value| json!({ "method": "refill", "arguments": { "litres": litres } });
        assert_eq!(plant.page("POST", "/v1/calls/plant/pump/a", &[], &refill(json!("1"))).0, 403);
        let post = |id: &str, body: Value| plant.post_to_page(&format!("/v1/calls/plant/pump/{id}"), &body);
        let (status, answer) = post("a", refill(json!("4")));
        assert_eq!((status, &answer["value"]["json"]), (200, &json!("4")));
        for (id, body, status) in [
            ("a", json!([]), 400),
            ("a", json!({ "method": "forget" }), 400),
            ("a", refill(json!(4)), 400),
            ("a", refill(json!("many")), 400),
            ("a", refill(json!("100")), 422),
            ("b", refill(json!("1")), 404),
            ("b", json!({ "method": "level", "may_create": true }), 200),
        ] {
            assert_eq!(post(id, body.clone()).0, status, "{body}");
        }
        plant.assert_litres(4);
    });
}
