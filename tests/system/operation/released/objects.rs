//! The data of an object in Rust, which `tests/released/0d7a165/shelf` wrote before it was ended by SIGKILL.
//!
//! The shelf `a` has ten fields, a table, a retained value, two keyed timers, an open window with two
//! readings, and an open question to a web service. The timers and the question's timeout last 50 years.

use std::sync::mpsc::Receiver;
use std::time::{Duration, UNIX_EPOCH};

use super::unpack;
use super::web_service::{Request, serve};
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX, example};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::subscriber::Subscriber;
use crate::support::wire::{Qos, Version};

const SAMPLES: [Sample; 7] = [
    Sample { archive: "0d7a165/objects", key: "8209854706ec64c1-1c-1-ffdb139e" },
    Sample { archive: "da97ada/objects", key: "51962a5886efd096-1c-1-ffdb139e" },
    Sample { archive: "8a4b1a8/objects", key: "196b6ed23969c7dc-1c-1-ffdb139e" },
    Sample { archive: "54eec73/objects", key: "b56fdc48c788fb02-1c-1-ffdb139e" },
    Sample { archive: "fab3bac/objects", key: "a263faf8d959acca-1c-1-ffdb139e" },
    Sample { archive: "5141983/objects", key: "1e18fbe7790857f1-1c-1-ffdb139e" },
    Sample { archive: "9552750/objects", key: "714ca88dd1b280c9-1c-1-ffdb139e" },
];

/// The Unix time of the first reading in the open window.
const FIRST_READING_SECONDS: u64 = 1_780_000_000;
const DAY_SECONDS: u64 = 86_400;

struct Sample {
    archive: &'static str,
    /// The `Idempotency-Key` with which the sample's commit sends the open question. With another key, the
    /// supplier would deliver twice.
    key: &'static str,
}

/// A node on a sample, the port of its listener, and the requests that its supplier gets.
struct Shelf {
    node: Node,
    port: u16,
    requests: Receiver<Request>,
}

impl Shelf {
    fn start(archive: &str) -> Self {
        let mut node = Node::new(&example("released_shelf"), "", &["--page", "off"]);
        unpack(archive, &node);
        let port = free_port();
        let (web, requests) = serve(200, |_| "1200".to_owned());
        node.start_with(&[("PORT", &port.to_string()), ("SUPPLIER", &format!("http://127.0.0.1:{web}/"))]);
        node.wait_ready();
        Self { node, port, requests }
    }

    fn publish(&self, method: &str, payloads: &[&str]) {
        let records = payloads.iter().map(|&payload| ToPublish {
            topic: format!("shelf/a/{method}"),
            payload: payload.to_owned().into(),
            properties: Vec::new(),
        });
        publish(Pace::new(self.port, 10), records.collect()).join().unwrap();
    }

    /// All results are retained, so the subscriber may come after them. On a machine without a trusted clock,
    /// a stored question first waits a minute for one.
    #[track_caller]
    fn assert_result(&self, topic: &str, expected: &str) {
        let subscriber = Subscriber::start(self.port, Version::Mqtt5, topic, topic, Qos::ExactlyOnce);
        let records = subscriber.wait_for(1, 4 * WAIT_MAX, Duration::from_millis(100));
        let texts = Vec::from_iter(records.iter().map(|record| record.text()));
        assert_eq!(texts, [expected], "{}", self.node.log_tail());
    }

    /// Returns the argument of each reminder that `fogfun timers` lists.
    fn reminders(&self) -> Vec<u32> {
        let listed = String::from_utf8(self.node.command(&["timers"]).stdout).unwrap();
        let arguments = listed.split("remind(").skip(1).map(|rest| rest.split_once(')').unwrap().0);
        let mut numbers = Vec::from_iter(arguments.map(|argument| argument.parse().unwrap()));
        numbers.sort_unstable();
        numbers
    }

    fn assert_healthy_and_stop(&mut self) {
        assert!(self.node.status().0["node"]["degraded"].is_null(), "{}", self.node.log_tail());
        self.node.stop();
        assert!(self.node.dead_letters().is_empty(), "{}", self.node.log_tail());
    }
}

#[test]
fn fields_the_table_and_the_retained_value_are_whole() {
    for Sample { archive, .. } in SAMPLES {
        let mut shelf = Shelf::start(archive);
        shelf.assert_result("shelf/a/count", "1");
        shelf.publish("show", &["now"]);
        let expected = concat!(
            "Shelf { count: 1, large: 18446744073709551615, kilos: 0.30000000000000004, open: true, ",
            r#"label: "Süd", missing: None, since: Some(2026-05-28T20:26:40Z), bytes: [0, 255], "#,
            r#"prices: {"tea": -3}, phase: Filled { by: "ann" } } [("rice", 2), ("tea", 7)]"#,
        );
        shelf.assert_result("out/a/fields", expected);
        shelf.assert_healthy_and_stop();
    }
}

#[test]
fn the_continuation_gets_the_answer_and_its_stored_argument() {
    for Sample { archive, key } in SAMPLES {
        let mut shelf = Shelf::start(archive);
        shelf.assert_result("out/a/answer", "tea Ok(1200)");
        let request = shelf.requests.try_recv().unwrap();
        assert_eq!([request.body, request.idempotency_key], ["12", key]);
        shelf.assert_healthy_and_stop();
    }
}

#[test]
fn stored_timers_keep_their_arguments_due_times_and_keys() {
    for Sample { archive, .. } in SAMPLES {
        let mut shelf = Shelf::start(archive);
        // The answer cancels the question's timeout, and shows that the node has loaded its timers.
        shelf.assert_result("out/a/answer", "tea Ok(1200)");
        assert_eq!(shelf.reminders(), [17, 18]);
        let answer = shelf.node.ask(&["timers"]);
        let timers = answer["timers"].as_array().unwrap().iter();
        let reminders =
            timers.filter(|timer| timer["token"].as_str().is_some_and(|it| it.contains("remind")));
        let due_days = reminders.map(|timer| timer["due_ms"].as_u64().unwrap() / 1_000 / DAY_SECONDS);
        assert_eq!(Vec::from_iter(due_days), [50 * 365; 2], "{answer}");

        shelf.publish("hurry", &["17"]);
        shelf.assert_result("out/a/timer", "reminder 17");
        assert_eq!(shelf.reminders(), [18]);
        shelf.assert_healthy_and_stop();
    }
}

/// From 2028 on, the window's silence has passed, so its timer may close it first, with the same result.
#[test]
fn later_readings_close_the_open_window() {
    for Sample { archive, .. } in SAMPLES {
        let mut shelf = Shelf::start(archive);
        let seconds = UNIX_EPOCH.elapsed().unwrap().as_secs().max(FIRST_READING_SECONDS + DAY_SECONDS);
        let reading = format!("[{seconds}, 9]");
        // The first reading leaps ahead, and the second confirms it.
        shelf.publish("weigh", &[&reading, &reading]);
        shelf.assert_result("out/a/window", "2026-05-28T00:00:00Z 2 3.75");
        shelf.assert_healthy_and_stop();
    }
}
