//! An ended object with an open question, stored replies, a deque of `NamedTuple`s, and results that expire.
//! The node was ended by SIGKILL. Its program is `tests/released/9552750/rentals/app.py`.

use std::io::{Read as _, Write as _};
use std::path::Path;
use std::time::Duration;

use super::python::{MODULE, path_with_sdk};
use super::{begin_request, json_state, unpack};
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::node::{Node, WAIT_MAX};
use crate::support::subscriber::Subscriber;
use crate::support::wait_until;
use crate::support::wire::{Qos, Version};

/// Ada's ride has ended while it waits for the tariff of `north`, and Bob's has begun with the same id.
#[test]
fn an_ended_object_gets_its_answer_and_leaves_the_next_one_alone() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let bills = subscribe(&broker, "bill/7");
    let Some(mut node) = start(&broker, free_port()) else { return };

    assert_eq!(first_text(&bills), "Ada 1500", "{}", node.log_tail());
    node.stop();
    let states = node.ask(&["state", "get", "park/ride", "7"]);
    let [customer] = &states["entries"].as_array().unwrap()[..] else { panic!("{states}") };
    assert_eq!(customer["value"]["text"], "Bob");
}

/// The bike has moved in the minutes 1 to 7, each time with a key. It keeps its last five positions.
#[test]
fn a_repeat_gets_its_stored_reply_and_a_new_request_continues_the_deque() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let port = free_port();
    let Some(mut node) = start(&broker, port) else { return };

    assert_eq!(post_move(port, "m2", r#"{"minute": 2, "km": 0.5}"#), [1, 2]);
    assert_eq!(post_move(port, "m7", r#"{"minute": 7, "km": 1.75}"#), [3, 4, 5, 6, 7]);
    assert_eq!(post_move(port, "m8", r#"{"minute": 8, "km": 2.0}"#), [4, 5, 6, 7, 8]);

    node.stop();
    let track = json_state(&node.ask(&["state", "list"]), "7", "track");
    assert_eq!(track, serde_json::json!([[4, 1.0], [5, 1.25], [6, 1.5], [7, 1.75], [8, 2.0]]));
}

/// The broker was frozen, so the outbox has the lock's code, which expires after a year.
#[test]
fn a_result_that_has_not_expired_is_published() {
    let Some(broker) = Mosquitto::start(Tuning::Tuned) else { return };
    let codes = subscribe(&broker, "lock/7/code");
    let Some(mut node) = start(&broker, free_port()) else { return };

    assert_eq!(first_text(&codes), "4711", "{}", node.log_tail());
    node.stop();
}

/// The outbox also has the command to unlock, which expires after three seconds.
#[test]
fn a_result_that_has_expired_becomes_a_dead_letter() {
    let Some(mut broker) = Mosquitto::start(Tuning::Tuned) else { return };
    broker.stop();
    let Some(mut node) = start(&broker, free_port()) else { return };
    std::thread::sleep(Duration::from_secs(3));

    broker.start_again();
    wait_until("the command is a dead letter", 4 * WAIT_MAX, || !node.dead_letters().is_empty());
    node.stop();
    let letters = node.dead_letters();
    assert!(matches!(&letters[..], [it] if it.reason.ends_with("It may have arrived")), "{letters:?}");
}

fn start(broker: &Mosquitto, http_port: u16) -> Option<Node> {
    let path = path_with_sdk()?;
    let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), "", &["--page", "off"]);
    unpack("9552750/rentals", &node);

    let address = format!("127.0.0.1:{}", broker.port);
    let web = http_port.to_string();
    node.start_with(&[("PATH", &path), ("PYTHONPATH", MODULE), ("BROKER", &address), ("WEB", &web)]);
    node.wait_ready();
    Some(node)
}

fn subscribe(broker: &Mosquitto, topic: &str) -> Subscriber {
    Subscriber::start(broker.port, Version::Mqtt5, "subscriber", topic, Qos::ExactlyOnce)
}

fn first_text(subscriber: &Subscriber) -> String {
    let records = subscriber.wait_for(1, 4 * WAIT_MAX, Duration::ZERO);
    records.first().map(|record| record.text().to_owned()).unwrap_or_default()
}

/// Returns the minutes in the reply.
fn post_move(port: u16, key: &str, body: &str) -> Vec<u32> {
    let mut stream = begin_request(port, "POST /park/bike/7/move HTTP/1.1");
    let headers = format!("content-type: application/json\r\nprefer: wait=30\r\nidempotency-key: {key}\r\n");
    write!(stream, "{headers}content-length: {}\r\n\r\n{body}", body.len()).unwrap();

    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}
