//! Promise: a `program` in module.yaml serves functions like any endpoint, and starts and ends with the node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, test_kill_process};

use super::stage::python;
use crate::support::mosquitto::{Mosquitto, Tuning};
use crate::support::node::{self, Node};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::subscriber::Subscriber;
use crate::support::wire::{Qos, Version};
use crate::support::{Seeded, books, wait_until};

const IDS: u64 = 10;
const RECORDS: u64 = 60;
const GOOD: usize = 150;

#[test]
fn its_functions_count_once_whatever_is_killed() {
    let Some(mut stage) = Stage::new() else { return };
    let mut seeded = Seeded::from_environment(0xF09F);
    stage.start();
    let out = stage.subscriber();
    let script =
        (1..=RECORDS).flat_map(|number| (0..IDS).map(move |id| record(&id.to_string(), &number.to_string())));
    let publishing = publish(Pace::new(stage.broker.port, 300), script.collect());
    for _ in 0..3 {
        std::thread::sleep(Duration::from_millis(seeded.within(100, 400)));
        wait_until("the program runs", node::WAIT_MAX, || {
            stage.pids().len() % 2 == 0 && !stage.pids().is_empty()
        });
        let program = stage.pids()[stage.pids().len() - 2];
        // The program may have ended already.
        let _ended = kill_process(program, Signal::KILL);
        std::thread::sleep(Duration::from_millis(seeded.within(100, 400)));
        stage.node.kill();
        stage.node.start_with(&stage.environment());
        stage.node.wait_ready();
    }
    publishing.join().unwrap();
    let expected: BTreeMap<String, u64> = (0..IDS).map(|id| (format!("out/{id}"), RECORDS)).collect();
    let total = usize::try_from(IDS * RECORDS).unwrap();
    let records = out.wait_for(total, Duration::from_secs(60), Duration::from_secs(1));
    let verdict = books::check(&records, &expected);
    assert!(verdict.is_ok(), "{}\n{}", verdict.unwrap_err(), stage.node.log_tail());
    assert!(stage.node.dead_letters().is_empty());
    stage.node.stop();
    stage.wait_none_left();
}

#[test]
fn nothing_of_it_outlives_a_node_that_is_killed_or_stopped() {
    let Some(mut stage) = Stage::new() else { return };
    for ends in [Node::kill, Node::stop] {
        let earlier = stage.pids().len();
        stage.start();
        wait_until("the program runs", node::WAIT_MAX, || earlier + 2 <= stage.pids().len());
        assert!(stage.pids()[earlier..].iter().all(|pid| runs(*pid)));
        ends(&mut stage.node);
        stage.wait_none_left();
    }
}

#[test]
fn a_message_that_fails_or_ends_it_is_a_dead_letter_that_says_why() {
    let Some(mut stage) = Stage::new() else { return };
    stage.start();
    let out = stage.subscriber();
    // One after the other, because the program's end could break every attempt of the message that raises.
    for (round, (id, bad)) in (1..).zip([("a", "raise"), ("b", "end")]) {
        // Other messages succeed, which shows the node that the program itself works.
        let good = (0..GOOD).map(|_| record("c", "count"));
        let script = [record(id, bad), record(id, "count")].into_iter().chain(good).collect();
        publish(Pace::new(stage.broker.port, 50), script).join().unwrap();
        let total = round * (1 + GOOD);
        assert_eq!(out.wait_for(total, Duration::from_secs(60), Duration::ZERO).len(), total);
    }
    let letters: BTreeMap<String, String> =
        stage.node.dead_letters().into_iter().map(|letter| (letter.id, letter.reason)).collect();
    let raised = &letters["a"];
    let ended = &letters["b"];
    assert!(
        raised.starts_with("ValueError: this was asked for (functions.py, line 16, in counter")
            && raised.ends_with("attempt 2)"),
        "{raised}"
    );
    assert!(ended.contains("last words (exit status: 3)"), "{ended}");
    let log = stage.node.log();
    assert!(log.contains("ValueError: this was asked for\n"), "the traceback is in the log: {log}");
    assert!(log.contains("\\u001b[2J last words") && !log.contains('\u{1b}'), "a program steers no terminal");
    let status = stage.node.status().0;
    let program = &status["node"]["programs"][0];
    assert_eq!(program["state"], "serving", "{program:#}");
    assert!(program["starts"].as_u64().unwrap() >= 2, "{program:#}");
    assert!(program["output"].to_string().contains("last words"), "{program:#}");
}

#[test]
fn a_program_that_cannot_run_says_why_and_its_messages_wait() {
    let Some(mut stage) = Stage::new() else { return };
    let broken = stage.directory().join("functions.py");
    let source = std::fs::read_to_string(&broken).unwrap();
    std::fs::write(&broken, "import nothing_like_this\n").unwrap();
    stage.start();
    let out = stage.subscriber();
    publish(Pace::new(stage.broker.port, 300), vec![record("a", "count")]).join().unwrap();
    let why = "ModuleNotFoundError: No module named 'nothing_like_this', in functions.py, line 1";
    wait_until("the status says why", node::WAIT_MAX, || {
        let answer = stage.node.command(&["status"]);
        String::from_utf8_lossy(&answer.stdout).replace("\n  ", " ").contains(why)
    });
    let starts = || stage.node.status().0["node"]["programs"][0]["starts"].as_u64();
    wait_until("it has failed again", node::WAIT_MAX, || starts() >= Some(3));
    assert_eq!(out.count(), 0);
    std::fs::write(&broken, source).unwrap();
    out.wait_for(1, Duration::from_secs(60), Duration::ZERO);
    assert_eq!(stage.node.log().matches("Traceback").count(), 1, "{}", stage.node.log_tail());
    assert!(stage.node.dead_letters().is_empty());
}

#[test]
fn a_function_sees_where_a_record_came_from() {
    let Some(mut stage) = Stage::new() else { return };
    stage.start();
    let out = stage.subscriber();
    let property = ("unit".to_owned(), "°C".to_owned());
    let record = ToPublish {
        topic: "home/attic/warmth".to_owned(),
        payload: r#"{"t": 4.5, "h": nan}"#.into(),
        properties: vec![property],
    };
    publish(Pace::new(stage.broker.port, 300), vec![record]).join().unwrap();
    let records = out.wait_for(1, Duration::from_secs(60), Duration::ZERO);
    assert_eq!(records[0].topic, "out/attic/warmth");
    assert_eq!(records[0].text(), "home/attic/warmth attic False [('unit', '°C')] {'t': 4.5, 'h': None}");
}

#[test]
fn the_python_module_passes_its_own_tests() {
    let Some(python) = python() else { return };
    let mut tests = Command::new(python);
    tests.args(["-m", "unittest"]).env("FOGFUN", env!("CARGO_BIN_EXE_fogfun"));
    let output = tests.current_dir(sources().join("src/python")).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// A broker, and a node whose module names a program.
struct Stage {
    broker: Mosquitto,
    node: Node,
}

impl Stage {
    fn new() -> Option<Self> {
        let broker = Mosquitto::start(Tuning::Tuned)?;
        let python = python()?;
        let module = module(broker.port, &python);
        let node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), &module, &["--page", "off"]);
        let functions =
            std::fs::read_to_string(sources().join("tests/system/functions/programs/functions.py")).unwrap();
        node.write_file("functions.py", &functions);
        node.write_file("pids", "");
        Some(Self { broker, node })
    }

    fn directory(&self) -> PathBuf {
        self.node.module_path().parent().unwrap().to_owned()
    }

    fn environment(&self) -> [(&'static str, &'static str); 2] {
        [("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/src/python")), ("PIDS", "pids")]
    }

    fn start(&mut self) {
        self.node.start_with(&self.environment());
        self.node.wait_ready();
        wait_until("the ingress is subscribed", node::WAIT_MAX, || {
            self.broker.has_subscription("programs-in", "in/+")
        });
    }

    fn subscriber(&self) -> Subscriber {
        Subscriber::start(self.broker.port, Version::Mqtt5, "out", "out/#", Qos::ExactlyOnce)
    }

    /// Two process ids per start: the program's and its child's.
    fn pids(&self) -> Vec<Pid> {
        let text = std::fs::read_to_string(self.directory().join("pids")).unwrap();
        text.lines().map(|pid| Pid::from_raw(pid.parse().unwrap()).unwrap()).collect()
    }

    fn wait_none_left(&self) {
        let begin = Instant::now();
        wait_until("all that was started has ended", Duration::from_secs(10), || {
            !self.pids().into_iter().any(runs)
        });
        assert!(begin.elapsed() < Duration::from_secs(5));
    }
}

/// Whether the process exists and is not a zombie.
fn runs(pid: Pid) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero())).unwrap_or_default();
    test_kill_process(pid).is_ok() && !status.contains(") Z ")
}

fn record(id: &str, text: &str) -> ToPublish {
    ToPublish { topic: format!("in/{id}"), payload: text.to_owned().into(), properties: Vec::new() }
}

fn sources() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn module(broker: u16, python: &Path) -> String {
    format!(
        "kind: io.statefun.endpoints.v2/http
spec:
  functions: home/*
  program: {} functions.py
  retry: {{attempts: 2}}
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: home/in
  address: mqtt://127.0.0.1:{broker}
  clientId: programs-in
  topics:
    - topic: in/{{id}}
      format: text
      targets: [home/counter]
    - topic: home/{{room}}/{{sensor}}
      format: json
      valueType: fogfun.types/record
      id: '{{room}}/{{sensor}}'
      targets: [home/sensor]
---
kind: fogfun.mqtt.v1/egress
spec:
  id: home/counts
  address: mqtt://127.0.0.1:{broker}
  clientId: programs-out
  topic: out/{{caller.id}}
  format: text
",
        python.display()
    )
}
