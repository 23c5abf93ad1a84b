//! Promise: the board that takes over finishes a rename that the active board has begun. A rename in
//! module.yaml loses no record while the boards are updated one by one.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;

use serde_json::{Value, json};

use crate::support::boards::{self, serving, wait_for_equal_copies};
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::wait_until;

/// A worker moves about a hundred states in a step, so the rename has dozens of steps.
const IDS: u64 = 3_000;

#[test]
fn a_rename_is_whole_although_the_active_board_dies_in_it() {
    let places = [0, 1, 2].map(|_| format!("127.0.0.1:{}", free_port()));
    let module = "kind: fogfun.schedule.v1/ingress\nspec:\n  id: counting/never\n  schedules:\n    \
                  - {name: never, cron: '0 0 0 1 1 * 2099', id: x, targets: [counting/count]}\n";
    let mut boards = boards::new("counting", module, &places);
    boards.iter_mut().for_each(Node::start);
    let first = serving(&boards, None);
    wait_for_equal_copies(&boards);
    fill(&boards[first]);

    let mut admin = Admin::new(&boards[first]);
    let action = json!({ "rename": { "to": "counting/count", "replace": false } });
    let migration = json!({ "function_type": "counting/relay", "name": null, "action": action });
    admin.ask(&json!({ "ask": "migrate", "migration": migration }));
    wait_until("the first states have moved", WAIT_MAX, || {
        let progress = admin.ask(&json!({ "ask": "migration-progress" }));
        progress["status"]["changed"]["entries"].as_u64().is_some_and(|entries| entries > 0)
    });
    // The answer to a read waits until all that has happened before is committed.
    admin.ask(&json!({ "ask": "message-count", "function_type": "counting/relay" }));
    boards[first].kill();

    let second = &boards[serving(&boards, Some(first))];
    let found = |function_type| second.command(&["state", "delete", function_type, "--all-ids"]);
    wait_until("the rename is finished", WAIT_MAX, || found("counting/relay").status.code() == Some(3));
    let moved = String::from_utf8(found("counting/count").stdout).unwrap();
    assert!(moved.starts_with("found: the states of 3,000 ids"), "{moved}\n{}", boards::logs(&boards));

    boards[first].start();
    wait_for_equal_copies(&boards);
    let active = &boards[serving(&boards, None)];
    let output = active.command(&["state", "rename", "counting/count", "count", "total"]);
    assert_eq!(String::from_utf8_lossy(&output.stdout), "moved: the states of 3,000 ids\n", "{output:?}");
    assert_eq!(
        active.ask(&["state", "get", "counting/count", "7", "total"])["entries"][0]["value"]["json"],
        1
    );
}

#[test]
fn a_rename_in_the_module_waits_for_the_last_board_and_loses_no_record() {
    let places = [0, 1, 2].map(|_| format!("127.0.0.1:{}", free_port()));
    let port = free_port();
    let old = format!(
        "kind: fogfun.http.v1/ingress\nspec: {{id: counting/in, port: {port}}}\n---\n\
         kind: fogfun.mqtt.v1/listener\nspec: {{address: 127.0.0.1, port: '${{MQTT}}', anonymous: true}}\n---\n\
         kind: fogfun.mqtt.v1/egress\nspec: {{id: counting/out, address: listener, topic: out, format: text}}\n"
    );
    let new = format!(
        "{old}---\nkind: fogfun.state.v1/rename\nspec: {{function: counting/count, formerly: counting/relay}}\n"
    );
    let mut boards = boards::new("counting", &old, &places);
    for board in &mut boards {
        board.start_through(&["env", &format!("MQTT={}", free_port())]);
        board.start();
    }
    Admin::new(&boards[serving(&boards, None)]).set_to_one("a");
    wait_for_equal_copies(&boards);
    boards.iter_mut().for_each(Node::kill);
    for board in &mut boards[..2] {
        board.set_module(&new);
        board.start();
    }
    wait_until("a record is accepted", WAIT_MAX, || post(port).is_ok_and(|line| line.contains(" 202 ")));

    boards[2].start();
    wait_until("status names the board with the old module", WAIT_MAX, || {
        let status = boards[serving(&boards, None)].command(&["status"]).stdout;
        let status = String::from_utf8(status).unwrap();
        status.contains("The rename of counting/relay") && status.contains("a different module")
    });
    assert!(boards[serving(&boards, None)].counts_of("counting/count").is_empty());

    boards[2].kill();
    boards[2].set_module(&new);
    boards[2].start();
    wait_until("the record counts on from the old state", WAIT_MAX, || {
        boards[serving(&boards, None)].counts_of("counting/count").get("a") == Some(&2)
    });
}

/// Sends the same record each time, and returns the first line of the answer.
fn post(port: u16) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(WAIT_MAX))?;
    stream.write_all(
        b"POST /counting/count/a HTTP/1.1\r\nhost: x\r\nidempotency-key: 1\r\n\
          content-type: text/plain\r\ncontent-length: 1\r\n\r\n2",
    )?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    Ok(line)
}

/// Gives every id a state. Each request waits for its commit, so several clients ask at once.
fn fill(board: &Node) {
    const CLIENTS: usize = 12;
    std::thread::scope(|scope| {
        for client in 0..CLIENTS {
            let mut admin = Admin::new(board);
            scope.spawn(move || {
                for id in (0..IDS).skip(client).step_by(CLIENTS) {
                    admin.set_to_one(&id.to_string());
                }
            });
        }
    });
}

/// A connection to a board's admin socket.
struct Admin(BufReader<UnixStream>);

impl Admin {
    fn new(board: &Node) -> Self {
        let stream = UnixStream::connect(board.data().join("admin.sock")).unwrap();
        stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
        Self(BufReader::new(stream))
    }

    fn set_to_one(&mut self, id: &str) {
        let one = json!({ "typename": "io.statefun.types/long", "bytes": "CQEAAAAAAAAA" });
        self.ask(&json!({
            "ask": "state-set", "function_type": "counting/relay", "id": id, "name": "count", "value": one,
        }));
    }

    fn ask(&mut self, request: &Value) -> Value {
        self.0.get_mut().write_all(format!("{request}\n").as_bytes()).unwrap();
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        let reply: Value = serde_json::from_str(&line).unwrap();
        assert_ne!(reply["answer"], "error", "{request}: {reply}");
        reply
    }
}
