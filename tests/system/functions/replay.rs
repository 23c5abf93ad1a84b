//! Promise: the journal outlives a restart, and a replay in Python differs only where the code does.

use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;

use super::stage::{FRAMES, Stage, path_with_python, python};
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::{boards, ingress, wait_until};

const FOGFUN: &str = env!("CARGO_BIN_EXE_fogfun");
const PLUG: &str = include_str!("programs/plug.py");
const BILLS: &str = include_str!("classes/bills.py");
const METER: &str = include_str!("programs/meter.py");

fn stage() -> Option<Stage> {
    let stage = Stage::with_python("")?;
    stage.node.write_file("functions.py", METER);
    Some(stage)
}

/// Returns the exit code, and all that the command has printed.
fn replay(stage: &Stage, arguments: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(FOGFUN);
    command.current_dir(stage.node.module_path().parent().unwrap());
    command.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/src/python")).envs([FRAMES]);
    command.env("PATH", path_with_python().unwrap());
    let output = command.arg("replay").args(arguments).arg("--data").arg(stage.node.data()).output().unwrap();
    (output.status.code(), String::from_utf8([output.stderr, output.stdout].concat()).unwrap())
}

fn assert_replay(stage: &Stage, arguments: &[&str], code: i32, expected: &str) {
    let (found, said) = replay(stage, arguments);
    assert!(found == Some(code) && said.contains(expected), "{found:?}: {said}");
}

#[test]
fn a_night_is_explained_replayed_and_kept_as_a_test() {
    let Some(mut stage) = stage() else { return };
    stage.start(&[FRAMES]);
    stage.ask("meter/x", "5");
    stage.ask("meter/x", "65535");
    let why = |stage: &Stage| stage.says(&["why", "home/meter", "total", "--since", "1h", "--find", "65535"]);
    wait_until("the timer has fired", WAIT_MAX, || why(&stage).contains("its timer"));
    stage.node.stop();
    assert!(why(&stage).contains("→ home/meter/x: "), "{}", why(&stage));
    stage.says(&["state", "set", "home/meter", "x", "sum", "100"]);
    stage.start(&[FRAMES]);
    assert!(stage.ask("meter/x", "7").starts_with("107 at "));
    assert_replay(&stage, &[], 0, "3 records replayed. 3 results are the same, and none differs.\n");
    assert!(!replay(&stage, &[]).1.to_lowercase().contains("gap"));

    assert_replay(&stage, &["--save", "night.replay"], 0, "Saved");
    assert_replay(&stage, &["--save", "functions.py"], 1, "exists already");
    stage.node.write_file("functions.py", &METER.replace("WATTS_MAX = 100_000", "WATTS_MAX = 10_000"));
    assert_replay(&stage, &["night.replay"], 1, "1 result is the same, and 4 differ:");
    assert_replay(&stage, &["night.replay", "--accept"], 0, "ValueError: too much");
    assert_replay(&stage, &["night.replay"], 0, "3 results are the same");
    assert!(stage.ask("meter/x", "1").starts_with("108 at "), "no replay has changed the node");

    stage.says(&["why", "--erase"]);
    assert!(stage.says(&["why", "home/meter", "x"]).starts_with("No calls"));
}

#[test]
fn a_question_that_has_moved_to_another_class_gets_its_recorded_answer() {
    let Some(mut stage) = Stage::with_app(BILLS) else { return };
    stage.start(&[]);
    for (id, kwh) in [("a", "1"), ("b", "2"), ("a", "3")] {
        stage.send(&format!("charger/{id}/stop"), kwh);
    }
    wait_until("all are billed", WAIT_MAX, || stage.read("bills").lines().count() == 3);
    stage.node.stop();

    let split = BILLS.replace("self.bill(kwh)", "Ledger.of(self.id).bill(kwh)");
    stage.node.write_file("app.py", &split);
    assert_replay(&stage, &[], 0, "6 results are the same, and none differs");
    stage.node.write_file("app.py", &split.replace("{kwh} kWh", "{min(kwh, 2)} kWh"));
    assert_replay(&stage, &[], 1, "5 results are the same, and 2 differ");

    // The answer may depend on the id, so another id does not get it.
    stage.node.write_file("app.py", &split.replace("of(self.id)", "of('all')"));
    assert_replay(&stage, &[], 1, "0 results are the same");
}

#[test]
fn a_program_knows_that_it_is_replayed() {
    let Some(mut stage) = stage() else { return };
    let reply = "reply = 'dry run: ' + os.environ.get('FOGFUN_DRY_RUN', 'no')  # ";
    stage.node.write_file("functions.py", &format!("import os\n{}", METER.replace("reply = ", reply)));
    stage.start(&[FRAMES]);
    assert_eq!(stage.ask("meter/x", "5"), "dry run: no");
    stage.node.stop();
    assert_replay(&stage, &[], 1, "dry run: 1");
}

/// The file has version 1, and every later FogFun must read it.
#[test]
fn a_saved_stretch_keeps_working() {
    let Some(stage) = stage() else { return };
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/meter.replay");
    assert_replay(&stage, &[file], 0, "3 records replayed. 3 results are the same");
    assert_replay(&stage, &["functions.py"], 1, "functions.py: this file is not a saved part");
}

#[test]
fn the_last_line_says_that_calls_were_not_compared() {
    let Some(mut stage) = stage() else { return };
    let with_spec = METER.replace("specs=[", "specs=[ValueSpec('large', StringType), ");
    let with_large_state =
        with_spec.replace("    onward = ", "    context.storage.large = 'x' * 150_000\n    onward = ");
    stage.node.write_file("functions.py", &with_large_state);
    stage.start(&[FRAMES]);
    stage.ask("meter/x", "5");
    stage.node.stop();
    stage.says(&["why", "--erase"]);
    stage.start(&[FRAMES]);
    stage.ask("meter/x", "7");
    stage.node.stop();
    let (code, said) = replay(&stage, &[]);
    assert!(code == Some(0) && said.contains("1 call left out"), "{code:?}: {said}");
    assert!(said.lines().last().unwrap().contains("were not compared"), "{said}");
}

#[test]
fn a_replay_follows_the_renames_of_the_module() {
    let Some(mut stage) = stage() else { return };
    stage.start(&[FRAMES]);
    stage.ask("meter/x", "5");
    stage.node.stop();
    stage.says(&["why", "--erase"]);
    stage.start(&[FRAMES]);
    assert!(stage.ask("meter/x", "7").starts_with("12 at "));
    stage.node.stop();
    let renamed = METER.replace("home/meter", "home/gauge").replace("\"sum\"", "\"total\"");
    stage.node.write_file("functions.py", &renamed.replace("storage.sum", "storage.total"));
    let renames = [
        "{function: home/gauge, state: total, formerly: sum}",
        "{function: home/gauge, formerly: home/meter}",
    ]
    .map(|spec| format!("---\nkind: fogfun.state.v1/rename\nspec: {spec}\n"));
    stage.node.set_module(&(stage.read("module.yaml") + &renames.concat()));
    assert_replay(&stage, &[], 0, "1 result is the same, and none differs.");
}

#[test]
fn commands_wait_while_the_node_has_no_room_for_them() {
    let Some(mut stage) = stage() else { return };
    stage.start(&[FRAMES]);
    stage.ask("meter/x", "5");
    let connect = |_| UnixStream::connect(stage.node.data().join("admin.sock")).unwrap();
    let mut idle: Vec<_> = (0..40).map(connect).collect();
    let refusal = std::io::read_to_string(idle.pop().unwrap()).unwrap();
    assert!(refusal.contains("busy"), "{refusal}");
    let search = || {
        let mut command = Command::new(FOGFUN);
        command.args(["why", "--since", "1h", "--data"]).arg(stage.node.data());
        command.stdout(std::process::Stdio::null()).spawn().unwrap()
    };
    let searches: Vec<_> = std::iter::repeat_with(search).take(20).collect();
    drop(idle);
    for mut search in searches {
        assert!(search.wait().unwrap().success());
    }
}

/// A node of `programs/plug.py` with a listener.
struct Plug {
    node: Node,
    port: u16,
    environment: [String; 2],
}

impl Plug {
    fn new(mut node: Node) -> Option<Self> {
        let port = free_port();
        node.set_module(&format!(
            "kind: fogfun.python.v1/app\nspec: {{file: app.py}}\n---\n\
             kind: fogfun.mqtt.v1/listener\nspec: {{address: 127.0.0.1, port: {port}}}\n"
        ));
        node.write_file("app.py", PLUG);
        let environment = [
            format!("PATH={}:{}", python()?.parent()?.display(), std::env::var("PATH").unwrap()),
            concat!("PYTHONPATH=", env!("CARGO_MANIFEST_DIR"), "/src/python").to_owned(),
        ];
        node.start_through(&["env", &environment[0], &environment[1]]);
        node.add_arguments(&["--page", "off"]);
        Some(Self { node, port, environment })
    }

    fn wait_for(&self, why: &[&str], text: &str) {
        let said = || String::from_utf8(self.node.command(&[&["why"], why].concat()).stdout).unwrap();
        let unwrapped = || said().split_whitespace().collect::<Vec<_>>().join(" ");
        wait_until(&format!("`why` says: {text}"), WAIT_MAX, || unwrapped().contains(text));
    }

    /// Replays the journal with the code that these replacements make.
    fn assert_replay(&self, edits: &[(&str, &str)], expected: &[&str]) {
        self.node.write_file(
            "app.py",
            &edits.iter().fold(PLUG.to_owned(), |code, (old, new)| code.replace(old, new)),
        );
        let mut command = Command::new("env");
        command.args(&self.environment);
        command.args([FOGFUN, "replay", "--data"]).arg(self.node.data());
        let output = command.current_dir(self.node.module_path().parent().unwrap()).output().unwrap();
        let said = String::from_utf8([output.stderr, output.stdout].concat()).unwrap();
        assert!(expected.iter().all(|text| said.contains(text)), "{edits:?}: {said}");
    }
}

#[test]
fn records_that_nothing_handled_are_explained_and_replayed_as_the_new_code_reads_them() {
    let Some(mut plug) = Plug::new(Node::new(Path::new(FOGFUN), "", &[])) else { return };

    // Over HTTP, the journal shows the records of a batch as one call, and cannot say which was skipped.
    plug.node.start_with(&[FRAMES]);
    plug.node.wait_ready();
    for (topic, payload) in [
        ("power/a", "21.5"),
        ("power/a", r#"{"watts": 7}"#),
        ("power/a", ""),
        ("state/a", r#"{"Mode": "eco"}"#),
        ("rooms/a", "hall bath attic kitchen cellar study porch"),
    ] {
        ingress::send(plug.port, topic, payload, false);
    }
    for text in [
        "is not a decimal number",
        "refused: the payload is empty",
        "skipped: ",
        "seen has expired; it was true",
    ] {
        plug.wait_for(&["home/plug", "a"], text);
    }
    plug.wait_for(&["--find", "skipped"], "needs `mode`");
    plug.wait_for(&["--find", "expired"], "only for one id");
    assert!(plug.node.command(&["why", "home/plug", "a", "--find", "expired"]).status.success());
    plug.node.stop();

    plug.assert_replay(&[], &["2 results are the same, and none differs."]);
    plug.assert_replay(&[("def power", "def reading")], &["2 results are the same, and none differs."]);
    plug.assert_replay(
        &[("watts: float", "*, watts: float")],
        &["out/a 7.0 W", "The new code skips 1 record"],
    );
    plug.assert_replay(
        &[("watts: float", "watts: str")],
        &[r#"out/a {"watts": 7} W"#, "were recorded as numbers"],
    );
    plug.assert_replay(&[("*, mode: str", "mode: str")], &["1 differs:", r#"out/a {"Mode":"eco"}"#]);
    plug.assert_replay(&[("names: str", "names: int")], &["a dead letter of home/plug/a: `hall"]);
}

#[test]
fn a_board_that_loses_its_majority_keeps_its_calls() {
    let places = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let plugs = boards::with_binary(Path::new(FOGFUN), "", &places).into_iter().map(Plug::new);
    let Some(plugs) = plugs.collect::<Option<Vec<_>>>() else { return };
    let (mut boards, ports): (Vec<_>, Vec<_>) = plugs.into_iter().map(|plug| (plug.node, plug.port)).unzip();
    boards.iter_mut().for_each(|board| board.start_with(&[]));
    boards.iter_mut().for_each(Node::wait_ready);
    boards::wait_for_equal_copies(&boards);
    let active = boards::serving(&boards, None);
    let why = |id| {
        String::from_utf8(boards[active].command(&["why", "home/plug", id, "--since", "1h"]).stdout).unwrap()
    };
    ingress::send(ports[active], "power/a", "21.5", false);
    wait_until("the call is made", WAIT_MAX, || why("a").contains("21.5 W"));
    let others = || (0..3).filter(|board| *board != active).map(|board| &boards[board]);
    let restarts = || boards[active].log().matches("; restarting").count();
    let before = restarts();
    others().for_each(Node::freeze);
    wait_until("the board steps down", WAIT_MAX, || restarts() > before);
    wait_until("the standby has the call", WAIT_MAX, || {
        why("a").contains("21.5 W") && why("a").contains("Gap")
    });
    assert!(why("b").contains("This board was active from "), "{}", why("b"));
    others().for_each(Node::thaw);
}
