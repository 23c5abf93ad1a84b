//! Promise: what the listener has acknowledged counts once and reaches persistent sessions, whenever it is
//! killed.
//!
//! This is the real node of `cargo test`. It needs no other program, and a wait only guards against a hang.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests say failure by a panic")]

mod support;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::support::effort::HANG;
use crate::support::module_yaml::at_listener;
use crate::support::mosquitto::free_port;
use crate::support::node::{self, Node};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::subscriber::Subscriber;
use crate::support::wire::{Qos, Version};
use crate::support::{books, wait_until};

const IDS: usize = 10;
const RECORDS: usize = 3_000;

#[used]
#[expect(unsafe_code, reason = "the loader calls it before `main`, when there is only one thread")]
#[unsafe(link_section = ".init_array")]
static CLEAN_ENVIRONMENT: unsafe extern "C" fn() = support::environment::clean;

#[test]
fn each_record_counts_once_through_kills() {
    let port = free_port();
    let mut node = Node::new(&node::example("counting"), &at_listener(port), &[]);
    node.set_wait_max(HANG);
    node.start();
    let present = Subscriber::start(port, Version::Mqtt5, "present", "out/#", Qos::ExactlyOnce);
    let absent = || Subscriber::start(port, Version::Mqtt311, "absent", "out/#", Qos::ExactlyOnce);
    drop(absent());
    let record = |index: usize| ToPublish {
        topic: format!("in/{}", index % IDS),
        payload: (1 + index / IDS).to_string().into(),
        properties: Vec::new(),
    };
    let publishing = publish(Pace::new(port, 1_000), (0..RECORDS).map(record).collect());
    for (kill, workers) in [(1, "3"), (2, "1"), (3, "2")] {
        wait_until("results come", HANG, || kill * RECORDS / 5 <= present.count());
        node.kill();
        node.set_arguments(&["--workers", workers]);
        node.start();
    }
    wait_until("all records are acknowledged", HANG, || publishing.is_finished());
    publishing.join().unwrap();
    node.kill();
    node.start();
    let expected: BTreeMap<_, _> = (0..IDS).map(|id| (format!("out/{id}"), (RECORDS / IDS) as u64)).collect();
    for subscriber in [present, absent()] {
        let records = subscriber.wait_for(RECORDS, HANG, Duration::from_millis(200));
        assert_eq!(books::check(&records, &expected), Ok(()), "{}", node.log_tail());
    }
}
