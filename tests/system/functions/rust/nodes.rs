//! Objects on real nodes: beside Python, after Python, under an operator, and on three boards.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::{fs, thread};

use super::assert_says;
use crate::functions::classes::{Home, wait_subscribed};
use crate::functions::objects::{
    check_reports_of_corrections, check_tables_of_spreadsheets, expect, import_of, run, topics, wait_topic,
};
use crate::support::mosquitto::free_port;
use crate::support::node::{self, Node, WAIT_MAX};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::{boards, http, ingress, wait_until};

/// Returns a node of tests/applications/objects.rs without a `module.yaml`.
fn node_of(home: &Home) -> Node {
    let mut node = Node::new(&node::example("objects"), "", &[]);
    fs::remove_file(node.module_path()).unwrap();
    home.prepare(&mut node);
    node
}

/// Lets the next start run this `app.py` on the stock binary, or without one the objects in Rust.
fn use_program(node: &mut Node, python: Option<&str>) {
    if let Some(code) = python {
        node.set_binary(Path::new(env!("CARGO_BIN_EXE_fogfun")));
        node.write_file("app.py", code);
    } else {
        node.set_binary(&node::example("objects"));
        fs::remove_file(node.module_path().with_file_name("app.py")).unwrap();
    }
}

fn start(node: &mut Node, variables: &[(&str, &str)]) {
    node.start_with(variables);
    node.wait_ready();
    wait_subscribed(node);
}

/// A web service that handles each `Idempotency-Key` once. While it is closed, it answers 503.
#[derive(Clone, Default)]
struct WebService {
    is_open: Arc<AtomicBool>,
    /// The body of each request, by its key.
    handled: Arc<Mutex<BTreeMap<String, String>>>,
}

impl WebService {
    /// Returns the URL. `answer` gets the body.
    fn serve(&self, answer: fn(&str) -> (u16, &str)) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let service = self.clone();
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let service = service.clone();
                thread::spawn(move || while service.respond(&stream, answer).is_some() {});
            }
        });
        url
    }

    fn respond(&self, mut stream: &TcpStream, answer: fn(&str) -> (u16, &str)) -> Option<()> {
        let mut reader = BufReader::new(stream);
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let header = |name| head.iter().find_map(|line| line.strip_prefix(name));
        let mut body = vec![0; header("Content-Length: ")?.parse().ok()?];
        reader.read_exact(&mut body).ok()?;
        let body = String::from_utf8(body).ok()?;
        let (status, text) = if self.is_open.load(Ordering::SeqCst) {
            self.handled.lock().unwrap().insert(header("Idempotency-Key: ")?.to_owned(), body.clone());
            answer(&body)
        } else {
            (503, "")
        };
        stream.write_all(&http::response(status, "text/plain", text.as_bytes())).ok()
    }
}

#[test]
fn an_object_in_rust_reports_what_a_correction_has_replaced() {
    let Some(home) = Home::new("#") else { return };
    let mut node = node_of(&home);
    start(&mut node, &[]);
    check_reports_of_corrections(&node);
}

#[test]
fn an_operator_corrects_exports_imports_and_removes_an_object() {
    let Some(home) = Home::new("#") else { return };
    let mut node = node_of(&home);
    start(&mut node, &[]);
    ingress::send(home.broker.port, "in/007", "5", false);
    wait_until("three values and two entities are there", WAIT_MAX, || topics(&home.out).len() == 5);
    ingress::send(home.broker.port, "out/007/open/set", "", false);
    wait_until("why has the skip", WAIT_MAX, || run(&node, "why city/meter/007").1.contains("skipped"));

    expect(&node, "state set city/meter/007 tariff 12,50", 2, "`tariff` cannot take this value");
    expect(&node, r#"state set city/meter/007 places [{"street":"a","no":1}]"#, 2, "has no field `0.no`");
    expect(&node, "state set city/meter/007 litres 70", 0, "set to 70; it was 5");
    wait_topic(&home.out, "out/007/litres", "70");
    expect(&node, "timers city/meter", 0, "reading(0)");
    expect(&node, &import_of(&node, "id;checked\n1;\n2;soon\n"), 1, "line 3, column `checked`");
    let table =
        "ID;Tariff;Checked;Places;litres\n007;0,35;31.12.2026;\"[{\"\"street\"\": \"\"a\"\"}]\";\n08;;;;9\n";
    expect(&node, &import_of(&node, table), 0, "new: 1 object (08)\nchanged: tariff of 1 object");
    wait_topic(&home.out, "out/08/litres", "9");
    let (_, exported) = run(&node, "state export city/meter");
    assert!(exported.contains(r#"007,70,true,0.35,,2026-12-31,,"[{""street"":""a""}]""#), "{exported}");

    for id in ["007", "08"] {
        expect(&node, &format!("state delete city/meter {id} --yes"), 0, "removed");
    }
    wait_until("all topics are cleared", WAIT_MAX, || topics(&home.out).is_empty());
    assert_eq!(node.ask(&["timers"])["timers"], serde_json::json!([]));
    expect(&node, &import_of(&node, &exported), 0, "new: 2 objects");
    assert_eq!(run(&node, "state export city/meter").1, exported);
}

#[test]
fn a_table_survives_a_spreadsheet() {
    let Some(home) = Home::new("#") else { return };
    let mut node = node_of(&home);
    start(&mut node, &[]);
    check_tables_of_spreadsheets(&node);
}

#[test]
fn an_object_with_only_a_table_gets_its_ticks_and_an_export_names_the_table() {
    let Some(home) = Home::new("#") else { return };
    let mut node = node_of(&home);
    start(&mut node, &[("OBJECTS", "gate")]);
    ingress::send(home.broker.port, "in/north", "0", false);
    wait_topic(&home.out, "out/north", "[0]");
    expect(&node, "state export city/gate", 0, "leaves out the table or buffer `seen`");
    // The call that removes the object writes to the table too.
    ingress::send(home.broker.port, "in/north", "255", false);
    wait_until("the table is gone", WAIT_MAX, || !run(&node, "state list city/gate").1.contains("north"));
}

#[test]
fn an_operator_imports_a_local_time_and_gets_a_renamed_field_by_either_name() {
    let Some(home) = Home::new("#") else { return };
    let mut node = node_of(&home);
    start(&mut node, &[("OBJECTS", "visits")]);
    let import = import_of(&node, "id;seen\na;31.12.2026 10:00\n").replace("city/meter", "city/visit");
    expect(&node, &import, 0, "new: 1 object");
    for name in ["seen", "time"] {
        expect(&node, &format!("state get city/visit a {name}"), 0, "2026-12-31T09:00:00Z");
    }
    expect(&node, "state set city/visit a seen 2026-07-01T10:00:00", 0, "2026-07-01T08:00:00Z");
    expect(&node, "state set city/visit a seen 46387.5", 2, "`seen` cannot take this value");
    expect(&node, r#"state set city/visit a planned [["2026-07-01T10:00",1]]"#, 0, "2026-07-01T08:00:00Z");
    expect(&node, r#"state set city/visit a planned [["2026-07-01T10:00","NaN"]]"#, 2, "cannot take");
}

#[test]
fn a_float_field_accepts_the_word_that_an_export_writes_for_infinity() {
    let Some(home) = Home::new("#") else { return };
    let mut node = node_of(&home);
    start(&mut node, &[]);

    expect(&node, &import_of(&node, "id,tariff\na,inf\n"), 0, "new: 1 object");
    expect(&node, "state export city/meter", 0, ",inf");
}

#[test]
fn each_language_continues_the_timers_windows_and_questions_of_the_other() {
    let Some(home) = Home::new("out/#") else { return };
    let depot = WebService::default();
    let url = depot.serve(|_| (200, "north"));
    let variables = [("OBJECTS", "parcel"), ("DEPOT", url.as_str())];
    let mut node = node_of(&home);
    let switch_to = |language: &str, node: &mut Node| {
        use_program(node, (language == "Python").then_some(include_str!("../classes/parcel.py")));
        start(node, &variables);
    };
    let send = |topic: &str, payload: &str| ingress::send(home.broker.port, topic, payload, false);
    let timers = |node: &Node| run(node, "timers").1;
    // The digest of a long key must be the same too.
    let key = "ü".repeat(40);

    switch_to("Python", &mut node);
    for (id, former, language) in [("a", "Python", "Rust"), ("b", "Rust", "Python")] {
        let scan =
            |seconds: i64| send(&format!("scan/{id}"), &format!(r#"{{"grams": 1, "seconds": {seconds}}}"#));
        depot.is_open.store(false, Ordering::SeqCst);
        scan(1_700_000_000);
        send(&format!("leave/{id}"), &key);
        wait_until("the timers wait", WAIT_MAX, || timers(&node).matches("never").count() == 2);
        node.kill();

        switch_to(language, &mut node);
        depot.is_open.store(true, Ordering::SeqCst);
        scan(1_700_000_001);
        scan(1_700_003_600);
        send(&format!("cancel/{id}"), &key);
        let texts = || home.out.records().iter().map(|it| it.text().to_owned()).collect::<Vec<_>>();
        let has = |text: &str| texts().iter().filter(|it| it.ends_with(text)).count() == 1;
        wait_until("all has been continued", WAIT_MAX, || {
            // On a slow machine, the former language has fired its timer itself.
            has(&format!("timer of {former}"))
                && has(&format!("{language}: question of {former}, north"))
                && has(&format!("{language}: 2 of 3 scans"))
                && !timers(&node).contains("never")
        });
    }
    assert!(node.dead_letters().is_empty(), "{}", node.log_tail());
    assert!(!node.log().contains("is gone"), "{}", node.log_tail());
}

#[test]
fn each_language_continues_the_history_of_the_other() {
    let Some(home) = Home::new("out/#") else { return };
    let mut node = node_of(&home);
    let python = Some(include_str!("../classes/machine.py"));
    let mut history = Vec::new();

    // Each later turn replaces only some of the 100 samples, so the others must have been read.
    for (program, readings) in [(python, 100), (None, 20), (python, 20), (None, 20)] {
        use_program(&mut node, program);
        start(&mut node, &[("OBJECTS", "plant")]);
        for _ in 0..readings {
            let sample = (history.len() as f64, 0.1 * history.len() as f64);
            ingress::send(home.broker.port, "machine/press", &serde_json::to_string(&sample).unwrap(), false);
            history.push(sample);
        }

        let newest = &history[history.len() - 100..];
        wait_until("the newest samples are stored", WAIT_MAX, || stored_history(&node) == newest);
        assert!(node.dead_letters().is_empty(), "{}", node.log_tail());
        node.kill();
    }
}

fn stored_history(node: &Node) -> Vec<(f64, f64)> {
    let output = node.command(&["state", "export", "plant/machine", "--json"]);
    let mut row: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    serde_json::from_value(row["recent"].take()).unwrap_or_default()
}

#[test]
fn python_and_rust_ask_each_other_in_one_module_and_a_rejection_raises_no_alarm() {
    let Some(home) = Home::new("out/#") else { return };
    let mut node = node_of(&home);
    node.write_file("app.py", include_str!("../classes/mixed.py"));
    start(&mut node, &[("OBJECTS", "mixed")]);
    ingress::send(home.broker.port, "order/1", "4", false);
    wait_topic(&home.out, "out/1", "1200 cents, 1000 grams");
    ingress::send(home.broker.port, "order/2", "4", false);
    wait_topic(&home.out, "out/2", "rejected: sold out");
    expect(&node, "status", 0, "All is well");
    expect(&node, "state export shop/stock", 0, "id,sold\ntea,4");
}

/// Returns the status and the body that a waiting client gets.
fn post_to_desk(port: u16, path: &str, json: &str) -> String {
    let mut client = TcpStream::connect(("127.0.0.1", port)).unwrap();
    let head = "host: a\r\nconnection: close\r\nprefer: wait=60\r\ncontent-type: application/json";
    let length = json.len();
    write!(client, "POST /hotel/desk/{path} HTTP/1.1\r\n{head}\r\ncontent-length: {length}\r\n\r\n{json}")
        .unwrap();
    let response = std::io::read_to_string(client).unwrap();
    format!("{} {}", &response[9..12], response.split_once("\r\n\r\n").unwrap().1.trim_end())
}

#[test]
fn a_function_knows_that_it_is_replayed() {
    let Some(home) = Home::new("out/#") else { return };
    let mut node = node_of(&home);
    let port = free_port();
    let variables = [("OBJECTS", "desk"), ("PORT", &port.to_string())];
    node.start_with(&variables);
    node.wait_ready();
    assert_eq!(post_to_desk(port, "a/dry_run", "{}"), "200 dry run:");
    node.stop();

    let mut replay = Command::new(node::example("objects"));
    replay.current_dir(node.module_path().parent().unwrap()).envs(variables);
    let output = replay.args(["replay", "--data"]).arg(node.data()).output().unwrap();
    assert_says(&format!("{output:?}"), "dry run: 1");
}

#[test]
fn a_client_gets_the_reason_of_a_rejection_and_status_names_a_failed_task() {
    let Some(home) = Home::new("out/#") else { return };
    let mut node = node_of(&home);
    let port = free_port();
    node.start_with(&[("OBJECTS", "desk"), ("PORT", &port.to_string())]);
    node.wait_ready();
    let post = |path, json| post_to_desk(port, path, json);
    assert_eq!(post("a/check_in", "2"), "200 2");
    assert_eq!(post("a/check_in", "2"), "422 the house is full");
    assert_says(&post("a/check_in", "{}"), "422 Desk::check_in cannot read `guests`");
    assert_eq!(post("typo/guests", "{}"), "200 0");
    assert_eq!(run(&node, "state export hotel/desk").1.trim_end(), "id,guests\na,2");
    assert_eq!(node.ask(&["dlq", "list"])["letters"], serde_json::json!([]));

    assert_says(&post("a/receipt", "{}"), "500 the request failed, and is kept as a dead letter");
    assert_says(&run(&node, "status").1, "A question to hotel/printer failed: out of paper");
    assert_says(&run(&node, "why hotel/desk/a").1, "runs hotel/printer null");
}

#[test]
fn the_orders_are_paid_once_on_three_boards_through_kills() {
    pay_orders_through_kills("leader");
}

#[test]
fn the_orders_are_paid_once_while_all_boards_compute() {
    pay_orders_through_kills("all");
}

/// Each fourth order has three articles, which the bank declines. The stock of 100 suffices for all.
fn pay_orders_through_kills(compute: &str) {
    const ORDERS: usize = 60;
    let Some(home) = Home::new("order/+/report") else { return };
    let bank = WebService::default();
    bank.is_open.store(true, Ordering::SeqCst);
    let url = bank.serve(|cents| if ["2700", "3000"].contains(&cents) { (402, "") } else { (200, "7") });
    let places = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut boards = boards::with_binary(Path::new(&node::example("order")), "", &places);
    for board in &mut boards {
        home.prepare(board);
        board.add_arguments(&["--compute", compute]);
        board.start_with(&[("BANK_URL", &url)]);
    }
    boards.iter_mut().for_each(Node::wait_ready);
    boards::wait_for_equal_copies(&boards);
    wait_subscribed(&boards[boards::serving(&boards, None)]);
    let order = |number: usize| {
        let count = if number.is_multiple_of(4) { 3 } else { 1 };
        let payload = format!(r#"{{"article": "tea", "count": {count}, "customer": "c{}"}}"#, number % 5);
        ToPublish { topic: format!("order/{number}/place"), payload: payload.into(), properties: Vec::new() }
    };
    for half in [0..ORDERS / 2, ORDERS / 2..ORDERS] {
        let before = home.out.count();
        let publisher = publish(Pace::new(home.broker.port, 100), half.map(order).collect());
        wait_until("an order is reported", WAIT_MAX, || home.out.count() > before);
        let active = boards::serving(&boards, None);
        boards[active].kill();
        publisher.join().unwrap();
        boards::serving(&boards, Some(active));
        boards[active].start_with(&[("BANK_URL", &url)]);
        boards[active].wait_ready();
    }

    let reports = home.out.wait_for(ORDERS, WAIT_MAX, std::time::Duration::from_millis(300));
    let paid = reports.iter().filter(|report| report.text() == "paid with 7").count();
    assert_eq!(
        (reports.len(), topics(&home.out).len(), paid),
        (ORDERS, ORDERS, 45),
        "{}",
        boards::logs(&boards)
    );
    assert_eq!(bank.handled.lock().unwrap().len(), ORDERS);
    // A kill can hide a refusal, after which the order keeps its articles.
    let sold = paid + 3 * reports.iter().filter(|report| report.text() == "unknown").count();
    let active = &boards[boards::serving(&boards, None)];
    let stock = || run(active, "state export shop/stock").1;
    wait_until("the stock matches the orders", WAIT_MAX, || stock().contains(&format!("tea,{sold}")));
    assert_eq!(run(active, "state export shop/customer").1.matches(",12").count(), 5);
}
