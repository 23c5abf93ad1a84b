//! The listener against the specifications of MQTT 5 and 3.1.1, from outside: bytes over TCP to a real node.
//!
//! The cases are text, in `cases/`, and name the statements of MQTT 5 that they check. [`script`] explains
//! and plays them; [`packet`] is their codec, which shares nothing with the node's.
//! docs/internals/protocols/mqtt-conformance.md lists the statements that have no case.

mod packet;
mod script;

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use self::packet::Version;
use self::script::{Case, Run};
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX};

const FOGFUN: &str = env!("CARGO_BIN_EXE_fogfun");

const CONNECT: &str = include_str!("cases/connect.txt");
const HABITS: &str = include_str!("cases/habits.txt");
const LOGIN: &str = include_str!("cases/login.txt");
const MALFORMED: &str = include_str!("cases/malformed.txt");
const PUBLISH: &str = include_str!("cases/publish.txt");
const SUBSCRIBE: &str = include_str!("cases/subscribe.txt");
const TIME: &str = include_str!("cases/time.txt");

/// The 251 normative statements of MQTT 5.0 (OASIS Standard of 7 March 2019).
const STATEMENTS: &str = "1.5.4-1…3 1.5.5-1 1.5.7-1 2.1.3-1 2.2.1-2…6 2.2.2-1 3.1.0-1…2 3.1.2-1…30 \
    3.1.3-1…12 3.1.4-1…6 3.2.0-1…2 3.2.2-1…22 3.3.1-1…13 3.3.2-1…20 3.3.4-1…10 3.4.2-1…3 3.5.2-1…3 3.6.1-1 \
    3.6.2-1…3 3.7.2-1…3 3.8.1-1 3.8.3-1…5 3.8.4-1…8 3.9.2-1…2 3.9.3-1…2 3.10.1-1 3.10.3-1…2 3.10.4-1…6 \
    3.11.2-1…2 3.11.3-1…2 3.12.4-1 3.14.0-1 3.14.1-1 3.14.2-1…4 3.14.4-1…3 3.15.1-1 3.15.2-1…3 4.1.0-1…2 \
    4.2-1 4.3.1-1 4.3.2-1…5 4.3.3-1…13 4.4.0-1…2 4.5.0-1…2 4.6.0-1…6 4.7.0-1 4.7.1-1…2 4.7.2-1 4.7.3-1…4 \
    4.8.2-1…6 4.9.0-1…3 4.12.0-1…7 4.12.1-1…2 4.13.1-1 4.13.2-1 6.0.0-1…4";

#[test]
fn sessions_and_wills_conform() {
    Listener::start().play_in_turn(CONNECT);
}

#[test]
fn records_and_handshakes_conform() {
    Listener::start().play_in_turn(PUBLISH);
}

#[test]
fn subscriptions_conform() {
    Listener::start().play_in_turn(SUBSCRIBE);
}

#[test]
fn the_habits_of_real_clients_work() {
    Listener::start().play_in_turn(HABITS);
}

#[test]
fn logins_conform() {
    Listener::start_with_user("lamp", "secret-of-lamp").play_in_turn(LOGIN);
}

#[test]
fn a_malformed_packet_gets_its_reason_code_and_no_other_client_notices() {
    let listener = Listener::start();
    let mut bystander = Run::new(Version::Mqtt5, listener.port, WAIT_MAX);
    bystander.play("a connects");
    bystander.play("a subscribes +/+ 00");
    listener.play_in_turn(MALFORMED);
    bystander.play("a hears-nothing");
}

#[test]
fn keep_alive_delays_and_expiries_conform() {
    let listener = Listener::start();
    let cases = Case::all_in(TIME);
    std::thread::scope(|scope| {
        for case in &cases {
            for version in case.versions() {
                let listener = &listener;
                scope.spawn(move || listener.play(case, version));
            }
        }
    });
}

#[test]
fn each_statement_of_mqtt_5_has_a_case_or_a_reason_to_have_none() {
    let page = include_str!("../../../docs/internals/protocols/mqtt-conformance.md");
    let (departures, others) = page.split_once("## Statements that do not apply").unwrap();
    let cases = [CONNECT, LOGIN, MALFORMED, PUBLISH, SUBSCRIBE, TIME].into_iter().flat_map(Case::all_in);
    let tested: BTreeSet<String> = cases.flat_map(|case| statements_in(case.claim)).collect();
    let all = statements_in(STATEMENTS);
    let excused = statements_in(others);
    assert_eq!(all.len(), 251);
    let none = BTreeSet::new();
    assert_eq!(&(&all - &tested) - &excused, none, "neither tested nor excused");
    assert_eq!(&tested & &excused, none, "both tested and excused");
    assert_eq!(&(&(&tested | &excused) | &statements_in(departures)) - &all, none, "no such statement");
}

/// The statements that a text names, as `3.1.2-7` or `3.1.2-7…9`.
fn statements_in(text: &str) -> BTreeSet<String> {
    let words = text.split(|letter: char| !letter.is_ascii_digit() && !".-…".contains(letter));
    let ranges = words.filter_map(|word| {
        let (section, numbers) = word.split_once('-').filter(|(section, _)| section.contains('.'))?;
        let (first, last) = numbers.split_once('…').unwrap_or((numbers, numbers));
        Some(
            (first.parse::<u8>().ok()?..=last.parse().ok()?).map(move |number| format!("{section}-{number}")),
        )
    });
    ranges.flatten().collect()
}

/// A node with a listener and nothing else.
struct Listener {
    node: Node,
    port: u16,
}

impl Listener {
    fn start() -> Self {
        let mut listener = Self::new("");
        listener.node.start();
        listener
    }

    fn start_with_user(user: &str, password: &str) -> Self {
        let mut listener = Self::new("  usersFile: users\n");
        let mut passwd = Command::new(FOGFUN);
        passwd.args(["passwd", user, "--file"]).arg(listener.node.write_file("users", ""));
        let mut passwd = passwd.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        writeln!(passwd.stdin.take().unwrap(), "{password}").unwrap();
        assert!(passwd.wait().unwrap().success());
        listener.node.start();
        listener
    }

    fn new(keys: &str) -> Self {
        let port = free_port();
        let module = format!("kind: fogfun.mqtt.v1/listener\nspec:\n  port: {port}\n{keys}");
        Self { node: Node::new(Path::new(FOGFUN), &module, &["--page", "off"]), port }
    }

    fn play_in_turn(&self, cases: &str) {
        for case in Case::all_in(cases) {
            case.versions().for_each(|version| self.play(&case, version));
        }
    }

    fn play(&self, case: &Case<'_>, version: Version) {
        if let Err(failure) = case.play(version, self.port, WAIT_MAX) {
            panic!("{failure}\n{}", self.node.log_tail());
        }
    }
}
