//! Promise: a class whose state seems renamed waits, and no total starts again at zero.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use fogfun_core::admin::Status;

use super::classes::{Home, replace_by_app, wait_subscribed};
use super::stage::Stage;
use crate::support::mosquitto::free_port;
use crate::support::node::{Node, WAIT_MAX};
use crate::support::{boards, ingress, wait_until};

const METER: &str = "
import os
from fogfun import App, Field, Function, on_request
app = App('home')
class Meter(Function, app=app):
    total: int = 0
    spare: str | None = None
    @on_request
    def add(self, number: int) -> int:
        self.total += number
        return self.total
class Other(Function, app=app):
    @on_request
    def pid(self) -> int:
        return os.getpid()
";
const NESTED_METER: &str = "
import os
from dataclasses import dataclass
from typing import Annotated
from fogfun import App, Function, Key, on_request
app = App('home')
@dataclass
class Totals:
    kwh: int = 0
class Meter(Function, app=app):
    totals: Totals = Totals()
    @on_request
    def add(self, number: int) -> int:
        self.totals.kwh += number
        return self.totals.kwh
class Other(Function, app=app):
    @on_request
    def pid(self) -> int:
        return os.getpid()
";
const PUBLISHING_METER: &str = "
from fogfun import App, Field, Function, on
app = App('home')
class Meter(Function, app=app):
    total: int = Field(0, publish='out/{id}')
    @on('in/{id}')
    def pulse(self, number: int):
        self.total += number
";

fn meter() -> String {
    format!("from __future__ import annotations{METER}")
}

fn with_renamed_field() -> String {
    meter().replace("total", "energy")
}

fn with_stored_name() -> String {
    with_renamed_field().replace("int = 0", "int = Field(0, name='total')")
}

/// Returns a running node whose meter `north` has counted 500.
fn counted() -> Option<Stage> {
    let mut stage = Stage::with_app(&meter())?;
    stage.start(&[]);
    assert_eq!(stage.ask("meter/north/add", "500"), "500");
    Some(stage)
}

fn restart_with(stage: &mut Stage, code: &str) {
    stage.node.stop();
    stage.node.write_file("app.py", code);
    stage.start(&[]);
}

fn restart_program_with(stage: &Stage, code: &str) {
    let pid = stage.ask("other/main/pid", "");
    stage.node.write_file("app.py", code);
    assert!(Command::new("kill").args(["-KILL", &pid]).status().unwrap().success());
}

fn is_holding(node: &Node) -> bool {
    !Status::from(node.status().0).node.suspected_renames.is_empty()
}

/// Waits for the alarm, and checks that the other class goes on. Returns what `status` says.
fn wait_held(stage: &Stage) -> String {
    wait_until("the class waits", WAIT_MAX, || is_holding(&stage.node));
    stage.ask("other/main/pid", "");
    stage.says(&["status"])
}

/// Checks that no line of the log advises only `name=`, which would leave the waiting messages behind.
fn assert_log_advises_state_rename(stage: &Stage) {
    wait_until("the log has the alarm", WAIT_MAX, || stage.node.log().contains("state rename"));
    for line in stage.node.log().lines().filter(|line| line.contains("name=")) {
        assert!(line.contains("state rename"), "{line}");
    }
}

fn run(stage: &Stage, command: &[&str]) {
    let output = stage.node.command(command);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && !errors.contains("cannot be updated"), "{errors}");
}

#[test]
fn messages_that_a_held_class_leaves_behind_are_moved_back() {
    let Some(mut stage) = counted() else { return };
    let renamed = meter().replace("Meter", "Plug");
    restart_with(&mut stage, &renamed);
    stage.send("plug/north/add", "1");
    wait_held(&stage);

    restart_with(&mut stage, &renamed.replacen("app=app", "app=app, name='meter'", 1));
    let status = || String::from_utf8(stage.node.command(&["status"]).stdout).unwrap();
    wait_until("status names the remedy", WAIT_MAX, || {
        status().contains("state rename home/plug home/meter")
    });
    assert!(!status().contains("messages drop"), "{}", status());
    run(&stage, &["state", "rename", "home/plug", "home/meter"]);
    assert_eq!(stage.ask("meter/north/add", "1"), "502");
}

#[test]
fn a_renamed_field_waits_through_restarts_until_it_has_its_stored_name() {
    let Some(mut stage) = counted() else { return };
    for _ in 0..2 {
        restart_with(&mut stage, &with_renamed_field());
        stage.send("meter/north/add", "1");
        let status = wait_held(&stage);
        assert!(status.contains("home/meter waits") && status.contains("name=\"total\""), "{status}");
    }
    assert!(stage.node.log().contains("Is it a rename? If so,"), "{}", stage.node.log_tail());
    restart_with(&mut stage, &with_stored_name());
    assert_eq!(stage.ask("meter/north/add", "1"), "503");
}

#[test]
fn a_program_that_restarts_alone_is_compared_before_it_gets_a_call() {
    let Some(stage) = counted() else { return };
    restart_program_with(&stage, &with_renamed_field());
    stage.send("meter/north/add", "1");
    wait_held(&stage);
    restart_program_with(&stage, &with_stored_name());
    assert_eq!(stage.ask("meter/north/add", "1"), "502");
}

#[test]
fn a_program_that_is_mended_after_the_start_of_the_node_is_compared() {
    let Some(mut stage) = counted() else { return };
    restart_with(&mut stage, "import nothing_like_this");
    stage.send("meter/north/add", "1");
    stage.node.write_file("app.py", &with_renamed_field());
    wait_held(&stage);
    run(&stage, &["state", "rename", "home/meter", "total", "energy"]);
    assert_eq!(stage.ask("meter/north/add", "1"), "502");
}

#[test]
fn a_renamed_class_keeps_its_waiting_messages_when_its_states_are_moved() {
    let Some(mut stage) = counted() else { return };
    restart_with(&mut stage, &meter().replace("Meter", "Plug"));
    stage.send("plug/north/add", "1");
    let status = wait_held(&stage);
    assert!(status.contains("fogfun state rename home/meter home/plug"), "{status}");
    assert_log_advises_state_rename(&stage);
    run(&stage, &["state", "rename", "home/meter", "home/plug"]);
    assert_eq!(stage.ask("plug/north/add", "1"), "502");
}

#[test]
fn a_program_that_restarts_alone_with_a_renamed_class_gets_the_same_advice() {
    let Some(stage) = counted() else { return };
    restart_program_with(&stage, &meter().replace("Meter", "Plug"));
    wait_held(&stage);
    assert_log_advises_state_rename(&stage);
}

#[test]
fn a_class_that_is_renamed_with_its_field_waits_until_both_have_moved() {
    let Some(home) = Home::new("out/#") else { return };
    let mut node = Node::new(Path::new(env!("CARGO_BIN_EXE_fogfun")), "", &[]);
    home.prepare(&mut node);
    replace_by_app(&node, PUBLISHING_METER);
    node.start();
    wait_subscribed(&node);
    ingress::send(home.broker.port, "in/north", "500", false);
    home.out.wait_for(1, WAIT_MAX, Duration::ZERO);

    node.stop();
    node.write_file("app.py", &PUBLISHING_METER.replace("Meter", "Plug").replace("total", "energy"));
    node.start();
    ingress::send(home.broker.port, "in/north", "1", false);
    wait_until("the class waits", WAIT_MAX, || is_holding(&node));
    assert!(node.command(&["state", "rename", "home/meter", "home/plug"]).status.success());
    wait_until("the field waits", WAIT_MAX, || {
        Status::from(node.status().0).node.suspected_renames.iter().any(|it| it.name.is_some())
    });
    assert!(node.command(&["state", "rename", "home/plug", "total", "energy"]).status.success());
    let totals: Vec<_> =
        home.out.wait_for(2, WAIT_MAX, Duration::ZERO).iter().map(|it| it.text().to_owned()).collect();
    assert_eq!(totals, ["500", "501"]);
}

#[test]
fn a_released_class_keeps_all_values_and_runs_with_the_earlier_code_too() {
    let Some(mut stage) = counted() else { return };
    assert_eq!(stage.node.command(&["state", "release", "home/meter"]).status.code(), Some(3));

    restart_with(&mut stage, &with_renamed_field());
    wait_held(&stage);
    run(&stage, &["state", "release", "home/meter"]);
    assert_eq!(stage.ask("meter/north/add", "1"), "1");
    restart_with(&mut stage, &meter());
    assert_eq!(stage.ask("meter/north/add", "1"), "501");
}

/// Replaces the line of `energy` by the advised one, and adds the advised imports.
fn with_pasted_advice(code: &str, stage: &Stage) -> String {
    let advice = wait_held(stage).split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(advice.contains("`fogfun state release home/meter --data "), "{advice}");
    let remedy = Status::from(stage.node.status().0).node.suspected_renames.remove(0).remedy;
    let (line, imports) = remedy.split_once("`, with ").unwrap();
    let imports: Vec<_> = imports.split('`').skip(1).step_by(2).collect();

    let old = code.lines().map(str::trim).find(|it| it.starts_with("energy:")).unwrap();
    format!("{}\n{}", imports.join("\n"), code.replace(old, line.strip_prefix("write `").unwrap()))
}

#[test]
fn the_advice_for_a_rename_works_when_it_is_pasted() {
    let without_field = METER.replace("Field, ", "");
    let with_options = METER.replace("int = 0", "int = Field(0, expires=None)");
    let without_key = NESTED_METER.replace("Key, ", "").replace("from typing import Annotated", "");
    for (code, old) in [(without_field, "total"), (with_options, "total"), (without_key, "kwh")] {
        let Some(mut stage) = Stage::with_app(&code) else { return };
        stage.start(&[]);
        assert_eq!(stage.ask("meter/north/add", "500"), "500");

        let renamed = code.replace(old, "energy");
        restart_with(&mut stage, &renamed);
        let pasted = with_pasted_advice(&renamed, &stage);
        restart_with(&mut stage, &pasted);
        assert_eq!(stage.ask("meter/north/add", "1"), "501", "{pasted}");
    }
}

#[test]
fn a_renamed_attribute_waits_until_it_has_its_key_or_is_released() {
    let Some(mut stage) = Stage::with_app(NESTED_METER) else { return };
    stage.start(&[]);
    assert_eq!(stage.ask("meter/north/add", "500"), "500");

    let renamed = NESTED_METER.replace("kwh", "energy");
    restart_with(&mut stage, &renamed);
    stage.send("meter/north/add", "1");
    assert!(wait_held(&stage).contains("Key(\"kwh\")"));
    restart_with(&mut stage, &renamed.replace("energy: int", "energy: Annotated[int, Key('kwh')]"));
    assert_eq!(stage.ask("meter/north/add", "1"), "502");

    restart_with(&mut stage, &renamed);
    wait_held(&stage);
    run(&stage, &["state", "release", "home/meter"]);
    assert_eq!(stage.ask("meter/north/add", "1"), "1");
    restart_with(&mut stage, NESTED_METER);
    assert_eq!(stage.ask("meter/north/add", "1"), "503");
}

#[test]
fn only_the_records_that_waited_behind_a_hold_are_queued() {
    let counts_queued =
        |code: &str| code.replace("+= number", "+= number * (10 if self.record.queued else 1)");
    let Some(mut stage) = counted() else { return };
    restart_with(&mut stage, &counts_queued(&with_renamed_field()));
    wait_held(&stage);
    stage.send("meter/north/add", "1");

    run(&stage, &["state", "rename", "home/meter", "total", "energy"]);
    wait_until("the class runs", WAIT_MAX, || !is_holding(&stage.node));
    assert_eq!(stage.ask("meter/north/add", "1"), "511");
}

#[test]
fn the_preview_of_deleting_a_whole_class_names_its_fields() {
    let Some(stage) = counted() else { return };
    let preview = stage.says(&["state", "delete", "home/meter", "--all-ids"]);
    assert!(preview.contains("all of these would go: total to see"), "{preview}");
}

#[test]
fn an_unrelated_field_starts_after_the_old_values_are_deleted() {
    let Some(mut stage) = counted() else { return };
    restart_with(&mut stage, &with_renamed_field());
    stage.send("meter/north/add", "1");
    wait_held(&stage);
    run(&stage, &["state", "delete", "home/meter", "total", "--all-ids", "--yes"]);
    assert_eq!(stage.ask("meter/north/add", "1"), "2");
}

#[test]
fn an_unrelated_field_starts_beside_the_old_one_and_code_may_return_to_names_with_values() {
    let Some(mut stage) = counted() else { return };
    restart_with(&mut stage, &with_renamed_field());
    wait_held(&stage);
    restart_with(&mut stage, &with_renamed_field().replace("    spare", "    total: int = 0\n    spare"));
    assert_eq!(stage.ask("meter/north/add", "1"), "1");
    restart_with(&mut stage, &with_renamed_field());
    assert_eq!(stage.ask("meter/north/add", "1"), "2");
    restart_with(&mut stage, &meter());
    assert_eq!(stage.ask("meter/north/add", "1"), "501");
}

#[test]
fn a_renamed_field_without_values_is_released() {
    let Some(mut stage) = counted() else { return };
    restart_with(&mut stage, &meter().replace("spare", "note"));
    assert_eq!(stage.ask("meter/north/add", "1"), "501");
    assert!(!stage.node.log().contains("seems renamed"), "{}", stage.node.log_tail());
    assert!(!std::fs::read_to_string(stage.node.data().join("declarations")).unwrap().contains("spare"));
}

#[test]
fn check_fails_only_for_install_and_only_if_values_would_be_left_behind() {
    let Some(mut stage) = counted() else { return };
    stage.node.stop();
    let check = |code: &str, variables: &[(&str, &str)]| {
        stage.node.write_file("app.py", code);
        let python = super::stage::python().unwrap();
        let output = Command::new(env!("CARGO_BIN_EXE_fogfun"))
            .args(["check", "--data"])
            .args([stage.node.data(), stage.node.module_path()])
            .env("PATH", python.parent().unwrap())
            .env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/src/python"))
            .envs(variables.iter().copied())
            .output()
            .unwrap();
        let errors = String::from_utf8(output.stderr).unwrap();
        if output.status.success() { Ok(errors.contains("will wait")) } else { Err(errors) }
    };
    let of_install = [("FOGFUN_INSTALLING", "1")];
    assert_eq!(check(&with_renamed_field(), &[]), Ok(true));
    assert_eq!(check(&meter().replace("spare", "note"), &[]), Ok(false));
    assert_eq!(check(&meter().replace("spare", "note"), &of_install), Ok(false));
    let refusal = check(&with_renamed_field(), &of_install).unwrap_err();
    assert!(refusal.contains("seems renamed to `energy`") && refusal.contains("name=\"total\""), "{refusal}");
    assert!(!refusal.contains("fogfun state"), "{refusal}");
}

#[test]
fn after_a_rolling_update_the_leader_holds_the_class_and_a_later_leader_releases_it() {
    let Some(home) = Home::new("out/#") else { return };
    let places = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut boards = boards::with_binary(Path::new(env!("CARGO_BIN_EXE_fogfun")), "", &places);
    for board in &mut boards {
        home.prepare(board);
        replace_by_app(board, PUBLISHING_METER);
        board.start_with(&[]);
    }
    boards.iter_mut().for_each(Node::wait_ready);
    boards::wait_for_equal_copies(&boards);
    wait_subscribed(&boards[boards::serving(&boards, None)]);
    let pulse = |number: &str| ingress::send(home.broker.port, "in/north", number, false);
    pulse("500");
    home.out.wait_for(1, WAIT_MAX, Duration::ZERO);

    for number in 0..boards.len() {
        boards[number].stop();
        boards[number].write_file("app.py", &PUBLISHING_METER.replace("total", "energy"));
        boards[number].start();
        boards::wait_for_equal_copies(&boards);
    }
    pulse("1");
    let leader = boards::serving(&boards, None);
    wait_until("the class waits", WAIT_MAX, || is_holding(&boards[leader]));
    let rename = ["state", "rename", "home/meter", "total", "energy"];
    wait_until("the leader knows all boards", WAIT_MAX, || boards[leader].command(&rename).status.success());
    home.out.wait_for(2, WAIT_MAX, Duration::ZERO);

    boards[leader].stop();
    pulse("1");
    let totals: Vec<_> =
        home.out.wait_for(3, WAIT_MAX, Duration::ZERO).iter().map(|it| it.text().to_owned()).collect();
    assert_eq!(totals, ["500", "501", "502"]);
}
