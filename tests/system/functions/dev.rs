//! Promise: `fogfun new` and `fogfun dev` run a first function without a broker, and a reload loses nothing.

#[expect(dead_code, reason = "compiles the template's `main`, and runs its test")]
#[path = "../../../src/cli/templates/main.rs"]
mod rust_template;

mod classes;
mod layouts;
mod real_broker;

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use fogfun::host::operator::admin;
use rustix::process::{Pid, Signal, kill_process};

use crate::support;
use crate::support::fetched::{is_there, javascript_sdk, kept, python_sdk};
use crate::support::mosquitto::{Mosquitto, Tuning, free_port};
use crate::support::publisher::{Pace, ToPublish, publish};
use crate::support::subscriber::Subscriber;
use crate::support::wire::{Qos, Version};
use crate::support::{scratch, wait_until};

const WAIT_MAX: Duration = Duration::from_secs(60);
const PROMPT: &str = "Save a file to reload it";
const SERVING: &str = "` is serving";

/// Runs `console` blocks, types the `>` lines of `text` blocks, and expects all other lines of both. Any
/// other block changes the file that the text before it names last.
#[test]
fn the_tutorial_works_line_by_line() {
    let Some(mut user) = User::with_python() else { return };
    user.path.insert_str(0, &format!("{}/venv/bin:", user.home.path().display()));
    let parts: Vec<&str> = include_str!("../../../docs/guide/tutorial.md").split("```").collect();
    assert!(parts.len() > 20);
    for [prose, block] in parts.as_chunks().0 {
        let (language, body) = block.split_once('\n').unwrap();
        let file = prose.rsplit('`').nth(1).unwrap_or_default();
        match language {
            "console" => follow_commands(&mut user, body),
            "text" => body.lines().for_each(|line| match line.strip_prefix("> ") {
                Some(typed) => user.enter(typed),
                None => user.expect(&line.strip_suffix('…').map_or(format!("{line}\n"), str::to_owned)),
            }),
            "diff" => {
                let (old, new) = body[1..].trim_end().split_once("\n+").unwrap();
                user.edit(file, old, new);
                user.expect(SERVING);
            }
            _ => {
                user.save(file, body);
                user.expect(SERVING);
            }
        }
    }
    user.interrupt();
}

fn follow_commands(user: &mut User, block: &str) {
    let mut output = String::new();
    for line in block.lines() {
        match line.strip_prefix("$ ") {
            Some("fogfun dev") => user.start_serving(),
            // The headline names a broker that is a second late, as it is during a slow sync.
            Some(command @ "fogfun status") => wait_until("no answer is late", WAIT_MAX, || {
                output = user.run(command).unwrap();
                !output.contains("Running, and waiting for an answer")
            }),
            Some(command) if command.starts_with("cd ") => user.directory.push(&command[3..]),
            Some(command) => output = user.run(command).unwrap(),
            None => assert!(output.contains(line.trim_end_matches('…')), "{output}"),
        }
    }
}

#[test]
fn reloads_lose_no_record_even_with_qos_0_and_a_single_attempt() {
    const RECORDS: usize = 200;
    let Some(mut user) = User::with_python() else { return };
    user.create("");
    user.edit("module.yaml", "  program:", "  retry: {attempts: 1}\n  program:");
    user.edit("functions.py", "    celsius =", "    import time; time.sleep(0.01)\n    celsius =");
    user.start_serving();
    // Like Mosquitto's tools, both clients have no id.
    let out = Subscriber::start(user.port, Version::Mqtt5, "", "app/+/report", Qos::ExactlyOnce);
    let pace = Pace { qos: Qos::AtMostOnce, client_id: String::new(), ..Pace::new(user.port, 70) };
    let record = |number: usize| ToPublish {
        topic: "app/a/temperature".into(),
        payload: number.to_string().into(),
        properties: Vec::new(),
    };
    let publishing = publish(pace, (1..=RECORDS).map(record).collect());
    for (old, new) in [("°C", "°D"), ("°D", "°E"), ("°E", "°F")] {
        let saved = Instant::now();
        user.edit("functions.py", old, new);
        user.expect(SERVING);
        user.enter("app/b/temperature 1");
        user.expect(new);
        println!("new answer after {:?}", saved.elapsed());
    }
    publishing.join().unwrap();
    let records = out.wait_for(RECORDS + 3, WAIT_MAX, Duration::ZERO);
    assert_eq!(records.len(), RECORDS + 3);
    for (number, record) in (1..).zip(records.iter().filter(|record| record.topic == "app/a/report")) {
        assert!(record.text().starts_with(&format!("reading {number}: {number}.0 ")), "{}", record.text());
    }
}

#[test]
fn mistakes_are_explained_and_records_wait_for_the_fix() {
    let Some(mut user) = User::with_python() else { return };
    user.create("");
    user.start_serving();
    user.enter("wrong/topic 1");
    user.expect("no ingress subscribes to `wrong/topic`");
    user.edit("functions.py", "def room", "dfe room");
    user.expect("SyntaxError");
    user.enter("app/a/temperature 1");
    user.expect("in   app/a/temperature 1");
    user.edit("functions.py", "dfe room", "def room");
    user.expect("reading 1:");
    user.edit("module.yaml", "topics:", "topcis:");
    user.expect("Nothing was reloaded");
    user.enter("app/a/temperature 1");
    user.expect("reading 2:");
}

#[test]
fn a_typed_name_fires_a_schedule() {
    let Some(mut user) = User::with_python() else { return };
    user.create("");
    let schedules = "[{name: good night, cron: '0 0 0 1 1 * 2090', targets: [app/room], id: hall}]";
    let module = fs::read_to_string(user.directory.join("module.yaml")).unwrap();
    let clock = format!("kind: fogfun.schedule.v1/ingress\nspec: {{id: app/clock, schedules: {schedules}}}");
    user.save("module.yaml", &format!("{module}---\n{clock}\n"));
    let print =
        "    tick = fogfun.value(message); return print(context.address.id, tick['schedule'], flush=True)";
    user.edit("functions.py", "    celsius =", &format!("{print}\n    celsius ="));
    user.start_serving();
    user.expect("To fire a schedule now, type its name");
    user.enter("goodnight");
    user.expect(r#"the schedules are ["good night"]"#);
    user.enter("good night");
    user.expect("hall good night");
}

#[test]
fn check_and_the_harness_refuse_a_target_that_the_program_does_not_bind() {
    const HARNESS: &str = "../venv/bin/python -c 'import fogfun.testing, functions; fogfun.testing.Harness(functions.functions)'";
    let Some(mut user) = User::with_python() else { return };
    user.create("");
    for command in ["fogfun check --start", HARNESS] {
        user.run(command).unwrap();
        user.edit("functions.py", "app/room", "app/hall");
        let refusal = user.run(command).unwrap_err();
        assert!(refusal.contains("app/room") && refusal.contains("only app/hall"), "{refusal}");
        user.edit("functions.py", "app/hall", "app/room");
    }
}

#[test]
fn check_refuses_a_rename_to_a_name_that_the_program_lacks() {
    let Some(mut user) = User::with_python() else { return };
    user.create("");
    let rename = "kind: fogfun.state.v1/rename\nspec: {function: app/rom, formerly: app/old}\n---\n#";
    user.edit("module.yaml", "# Records in.", rename);
    assert!(user.run("fogfun check --start").unwrap_err().contains("has no function `app/rom`"));
}

#[test]
fn dev_says_that_its_http_requests_are_real() {
    let Some(mut user) = User::with_python() else { return };
    user.create("");
    let egress = "kind: fogfun.http.v1/egress\nspec: {id: app/web, url: 'http://${BROKER}/', format: text}";
    user.edit("module.yaml", "# Records in.", &format!("{egress}\n---\n#"));
    user.start();
    user.expect("`app/web` sends real HTTP requests. Give --dry-run");
}

#[test]
fn check_warns_if_the_rest_of_a_topic_takes_the_records_of_an_egress() {
    let user = User::new();
    for (topic, host, warns) in [
        ("'z/{name...}'", "a", true),
        ("'z/{name...}'", "b", false),
        ("'y/{name...}'", "a", false),
        ("'z/#', id: all", "a", false),
        ("'z/{room}/{name}', id: '{room}/{name}'", "a", false),
    ] {
        let module = format!(
            "kind: io.statefun.endpoints.v2/http\nspec: {{functions: a/*, program: sh}}\n---\n\
             kind: fogfun.mqtt.v1/egress\nspec: {{id: a/out, address: 'mqtt://{host}', topic: 'z/{{caller.id}}/set', format: json}}\n---\n\
             kind: fogfun.mqtt.v1/ingress\n\
             spec: {{id: a/in, address: 'mqtt://a', topics: [{{topic: {topic}, format: json, targets: [a/f]}}]}}\n"
        );
        fs::write(user.directory.join("module.yaml"), module).unwrap();
        let said = user.run("fogfun check").unwrap();
        assert_eq!(said.contains("also receives what `a/out` publishes"), warns, "{topic}: {said}");
    }
}

#[test]
fn check_warns_of_a_declared_session_whose_user_is_unknown() {
    let user = User::new();
    user.run("fogfun passwd --file users --random north").unwrap();
    for (name, warns) in [("north", false), ("nroth", true)] {
        let module = format!(
            "kind: fogfun.mqtt.v1/listener\nspec: {{usersFile: users, sessions: [{{clientId: a, user: {name}}}]}}\n"
        );
        fs::write(user.directory.join("module.yaml"), module).unwrap();
        let said = user.run("fogfun check").unwrap();
        assert_eq!(said.contains("does not contain the user `nroth`"), warns, "{said}");
    }
}

#[test]
fn passwd_names_its_file_and_check_warns_of_an_exception_that_is_not_in_it() {
    let user = User::new();
    let said = user.run("fogfun passwd --file users --random office 2>&1 >/dev/null").unwrap();
    assert!(said.contains("Wrote users."), "{said}");
    for (name, warns) in [("off*", false), ("ofice", true)] {
        let sites = format!("{{except: '{name}', sessions: [{{clientId: '%u'}}]}}");
        let keys = format!("usersFile: users, accessFile: access, sites: {sites}");
        let module = format!("kind: fogfun.mqtt.v1/listener\nspec: {{{keys}}}\n");
        fs::write(user.directory.join("access"), "pattern from/%u/#\n").unwrap();
        fs::write(user.directory.join("module.yaml"), module).unwrap();
        let said = user.run("fogfun check").unwrap();
        assert_eq!(said.contains("which is listed under `except`"), warns, "{said}");
    }
}

#[test]
fn check_warns_once_if_an_output_with_keywords_reaches_no_site() {
    let Some(user) = User::with_python() else { return };
    user.run("fogfun passwd --file users --random north").unwrap();
    for (name, text) in [
        ("module.yaml", include_str!("../../../examples/shops/hub/module.yaml")),
        ("access", include_str!("../../../examples/shops/hub/access")),
    ] {
        fs::write(user.directory.join(name), text).unwrap();
    }
    for (topic, warnings) in [("to/{id}/{fridge}", 0), ("set/{id}/{fridge}", 1), ("set/{id}", 1)] {
        let app = include_str!("../../../examples/shops/hub/app.py").replace("to/{id}/{fridge}", topic);
        fs::write(user.directory.join("app.py"), app).unwrap();
        let said = user.run("fogfun check").unwrap();
        assert_eq!(said.matches("is queued for the sites").count(), warnings, "{said}");
    }
}

#[test]
fn check_names_what_it_has_found_in_a_new_application() {
    let Some(mut user) = User::with_python() else { return };
    user.create("");
    let said = user.run("fogfun check").unwrap();
    for part in ["valid: module.yaml\n", "app/readings", "Functions: app/*\n", "`fogfun check --start`"] {
        assert!(said.contains(part), "{part}: {said}");
    }
    assert!(!said.contains("behind a URL"), "{said}");
}

#[test]
fn the_examples_work_and_results_are_shown_for_an_id_with_slashes() {
    let (Some(mut user), Some(broker)) = (User::with_python(), Mosquitto::start(Tuning::Tuned)) else {
        return;
    };
    let port = free_port();
    user.port = broker.port;
    user.create("");
    let module = format!(
        "kind: io.statefun.endpoints.v2/http
spec: {{functions: app/*, program: python3 functions.py}}
---
kind: fogfun.mqtt.v1/broker
spec: {{address: 'mqtt://${{BROKER}}'}}
---
kind: fogfun.mqtt.v1/ingress
spec:
  id: app/in
  topics:
    - {{topic: radio, format: json, id: '{{/model}}/{{/sensor/id}}', targets: [app/room]}}
    - {{topic: 'z/#', format: text, id: other, targets: [app/room]}}
---
kind: fogfun.mqtt.v1/egress
spec: {{id: app/reports, topic: 'z/{{caller.id}}/set', format: text}}
---
kind: fogfun.http.v1/ingress
spec: {{id: app/hooks, port: {port}, targets: [app/room]}}
---
kind: fogfun.schedule.v1/ingress
spec: {{id: app/clock, schedules: [{{name: far, cron: '0 0 0 1 1 * 2090', targets: [app/room], ids: all}}]}}
"
    );
    user.save("module.yaml", &module);
    user.edit("functions.py", "    celsius =", "    if context.address.id == 'other': return\n    celsius =");
    user.start();
    let example = r#"radio {"model": "a", "sensor": {"id": "a"}, "your_field": 1}"#;
    user.expect(example);
    user.expect(&format!("curl -d your_field=1 http://127.0.0.1:{port}/app/room/kitchen"));
    user.expect("Replace the example's payload with one that your function expects.");
    user.enter("far");
    user.expect("No id of app/room has state");
    user.enter(example);
    user.expect("out  z/a/a/set reading 1:");
    user.enter("z/lamp on");
    user.expect("in   z/lamp on");
    user.enter("far");
    user.expect("tick far");
    user.enter("z/lamp off");
    user.expect("in   z/lamp off");
    assert_eq!(user.output().matches("No id of").count(), 1);
    assert_eq!(user.output().matches("z/a/a/set reading 1:").count(), 1);
}

#[test]
fn the_example_request_names_the_fixed_id_of_a_class() {
    let Some(mut user) = User::with_python() else { return };
    let port = free_port();
    let app = format!(
        "from fogfun import App, Function, on_request
app = App('garden', port={port})
class Pump(Function, app=app, id='well'):
    @on_request
    def toggle(self): pass
"
    );
    fs::write(user.directory.join("app.py"), app).unwrap();

    user.start();
    user.expect(&format!("http://127.0.0.1:{port}/garden/pump/well/toggle"));
}

#[test]
fn a_data_file_is_reloaded_and_a_file_that_the_function_writes_is_not() {
    let Some(mut user) = User::with_python() else { return };
    user.create("");
    user.save("unit.txt", "K");
    let own = "UNIT = open('unit.txt').read()\nopen('own.yaml', 'a+').write('x')\nfunctions =";
    user.edit("functions.py", "functions =", own);
    user.edit("functions.py", "°C", "{UNIT}, {len(open('own.yaml').read())} starts");
    user.start_serving();
    user.save("unit.txt", "°F");
    user.expect("unit.txt changed");
    user.expect(SERVING);
    user.enter("app/a/temperature 1");
    user.expect("reading 1: 1.0 °F, 2 starts");
    assert_eq!(user.output().matches("changed: reloading").count(), 1);
}

#[test]
fn a_changed_type_of_a_state_needs_no_restart_and_an_old_value_has_a_remedy() {
    let Some(mut user) = User::with_python() else { return };
    user.create("");
    user.start_serving();
    user.enter("app/old/temperature 1");
    user.expect("reading 1:");
    user.edit("functions.py", "\"count\", IntType", "\"count\", fogfun.JSON");
    user.expect(SERVING);
    user.enter("app/new/temperature 1");
    user.expect("app/new/report reading 1:");
    user.enter("app/old/temperature 2");
    user.expect("dead-letter: ");
    user.expect("Traceback");
    let remedy = "fogfun state delete app/room old count";
    user.expect(&format!("`{remedy}`"));
    user.expect("io.statefun.types/int (functions.py, line ");
    wait_until("status has the whole remedy", WAIT_MAX, || {
        let status = user.run("fogfun status").unwrap_or_else(|text| text);
        status.split_whitespace().collect::<Vec<_>>().join(" ").contains(&format!("`{remedy}`"))
    });
    assert_eq!(user.output().matches("Traceback").count(), 1);
    user.run(remedy).unwrap();
    user.enter("app/old/temperature 3");
    user.expect("app/old/report reading 1: 3.0");
}

#[test]
fn a_running_broker_is_used_and_state_survives_a_killed_dev() {
    let (Some(mut user), Some(broker)) = (User::with_python(), Mosquitto::start(Tuning::Tuned)) else {
        return;
    };
    user.port = broker.port;
    user.create("");
    for count in 1..=2 {
        user.start();
        // Typed before the node has subscribed.
        user.enter("app/a/temperature 1");
        user.expect(&format!("out  app/a/report reading {count}:"));
        assert!(!user.output().contains("No broker runs"));
        user.kill();
        // The node holds the lock until its last sync, which comes after it has removed its socket.
        wait_until("the node stops", WAIT_MAX, || !admin::is_locked(&user.directory.join("data")));
    }
}

#[test]
fn a_module_moves_from_the_temporary_broker_to_the_listener_and_dev_logs_in() {
    let Some(mut user) = User::with_python() else { return };
    user.create("");
    user.start_serving();
    user.enter("app/a/temperature 1");
    user.expect("out  app/a/report reading 1:");
    user.run("echo secret >password && fogfun passwd --file users ada <password").unwrap();
    let module = fs::read_to_string(user.directory.join("module.yaml")).unwrap();
    let module =
        module.replace("mqtt://${BROKER:-localhost}", "listener\n  user: ada\n  passwordFile: password");
    let listener = format!("kind: fogfun.mqtt.v1/listener\nspec: {{port: {}, usersFile: users}}", user.port);
    for (count, comment) in [(2, ""), (3, "# The node restarts.")] {
        user.save("module.yaml", &format!("{module}---\n{listener}\n{comment}\n"));
        user.expect(PROMPT);
        user.enter("app/a/temperature 1");
        user.expect("in   app/a/temperature 1");
        user.expect(&format!("out  app/a/report reading {count}:"));
    }
    assert!(!user.output().contains("cannot show"));
    user.interrupt();
    assert_eq!(user.run("ls .. | grep -c fogfun-dev || true").unwrap(), "0\n");
}

#[test]
fn dev_without_a_login_or_with_a_wrong_one_says_what_helps() {
    const HINT: &str = "the listener requires a login; give an ingress `user` and `passwordFile`";
    let Some(mut user) = User::with_python() else { return };
    user.create("");
    user.run("echo secret >right && echo other >wrong && fogfun passwd --file users ada <right").unwrap();
    let module = fs::read_to_string(user.directory.join("module.yaml")).unwrap();
    let listener = format!("kind: fogfun.mqtt.v1/listener\nspec: {{port: {}, usersFile: users}}", user.port);
    let with = |login: &str| {
        let module = module.replace("mqtt://${BROKER:-localhost}", &format!("listener{login}"));
        format!("{module}---\n{listener}\n")
    };
    user.save("module.yaml", &with(""));
    user.start();
    user.expect(&format!("Records are not shown: {HINT}"));
    user.expect(PROMPT);
    user.enter("app/a/temperature 1");
    user.expect(&format!("Not sent: {HINT}"));
    assert!(!user.output().contains("login-refused"));
    user.save("module.yaml", &with("\n  user: ada\n  passwordFile: wrong"));
    user.expect("bad user name or password");
    user.expect(PROMPT);
    user.enter("app/a/temperature 1");
    user.expect("Not sent: the record on `app/a/temperature`");
    user.save("module.yaml", &with("\n  user: ada\n  passwordFile: right"));
    user.expect(PROMPT);
    user.enter("app/a/temperature 1");
    user.expect("out  app/a/report reading 1:");
}

#[test]
fn a_missing_python_module_comes_with_a_remedy() {
    let Some(mut user) = User::with_python() else { return };
    user.run("rm venv/lib/*/site-packages/fogfun.pth").unwrap();
    user.create("");
    user.start();
    user.expect("pip install");
}

#[test]
fn the_javascript_application_runs_and_passes_its_test() {
    let Some(modules) = is_there("the javascript SDK", javascript_sdk()) else { return };
    let mut user = User::new();
    user.create("--javascript");
    std::os::unix::fs::symlink(modules, user.directory.join("node_modules")).unwrap();
    user.run("node --test").unwrap();
    user.run("fogfun check --start").unwrap();
    let misspelt = "sed s,app/room,app/rom, module.yaml >other.yaml && fogfun check --start other.yaml";
    assert!(user.run(misspelt).unwrap_err().contains("does not serve the target `app/rom`"));
    user.start();
    user.enter(r#"app/a/temperature {"temperature": 21.5}"#);
    user.expect("out  app/a/report reading 1: 21.5 °C");
}

/// A script stands in for Cargo, because a real build takes minutes. It runs the example `fridge`.
#[test]
fn a_rust_application_is_rebuilt_and_a_failed_build_keeps_the_node() {
    let mut user = User::new();
    let fridge = support::node::example("fridge");
    let cargo = format!(
        "#!/bin/sh\n[ $1 = run ] && shift 5 && exec '{}' \"$@\" module.yaml\n! grep -q broken src/main.rs\n",
        fridge.display()
    );
    user.save("script", &cargo);
    user.run("install script bin/cargo").unwrap();
    user.create("--rust");
    user.edit("module.yaml", "app/room", "example/fridge");
    user.edit("module.yaml", "app/reports", "example/statistics");
    assert!(user.run("fogfun check").unwrap().contains("example/fridge"), "the project's program checks");
    user.start();
    user.expect(PROMPT);
    for (count, old, new, sign) in
        [(1, "Counts", "broken", "Nothing was reloaded"), (2, "broken", "Counts", "ready")]
    {
        user.edit("src/main.rs", old, new);
        user.expect(sign);
        user.enter("app/a/temperature 1");
        user.expect(&format!(r#""count":{count}"#));
    }
}

#[test]
fn the_link_to_the_page_is_printed_once_with_its_key() {
    let Some(mut user) = User::with_python() else { return };
    user.create("--app");
    user.start_serving();

    let key = user.run("cat data/page-key").unwrap();
    user.expect(&format!("/#key={key}"));
    assert_eq!(user.output().matches("page is at").count(), 1, "{}", user.output());
    user.interrupt();
}

#[test]
fn a_project_with_objects_does_not_run_without_cargo() {
    let user = User::new();
    user.run("fogfun new --rust --app app").unwrap();
    let error = user.run("cd app; PATH=../bin fogfun run").unwrap_err();
    assert!(error.contains("cargo cannot be started"), "{error}");
}

#[test]
fn new_overwrites_nothing_and_wrong_use_is_explained() {
    let user = User::new();
    user.run("fogfun new app").unwrap();
    assert!(user.run("cat app/.gitignore").unwrap().contains("/data/"));
    for (command, error) in [
        ("fogfun new app --rust", "is not empty"),
        ("fogfun new 'a b'", "not a valid name"),
        ("fogfun new fogfun", "reserved"),
        ("fogfun new b --rust --javascript", "not both"),
        ("fogfun dev", "fogfun new --app NAME"),
        ("fogfun dev --dry-run --live", "not both"),
    ] {
        assert!(user.run(command).unwrap_err().contains(error), "{command}");
    }
}

/// A developer with a terminal and an editor.
struct User {
    home: tempfile::TempDir,
    directory: PathBuf,
    path: String,
    /// The broker's port.
    port: u16,
    dev: Option<Child>,
    /// The length of the output of `dev` at the user's last action.
    seen: usize,
}

impl User {
    fn new() -> Self {
        let home = scratch("dev");
        let path = format!("{}/bin:{}", home.path().display(), std::env::var("PATH").unwrap());
        let user =
            Self { directory: home.path().to_owned(), home, path, port: free_port(), dev: None, seen: 0 };
        user.run(concat!("mkdir bin && ln -s '", env!("CARGO_BIN_EXE_fogfun"), "' bin/fogfun")).unwrap();
        user
    }

    /// Installs FogFun as pipx does: binary and module in a virtual environment, and a link on `PATH`.
    fn with_python() -> Option<Self> {
        let python = is_there("the python SDK", python_sdk())?;
        let module = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/python");
        let user = Self::new();
        user.run(&format!(
            "{python:?} -m venv --without-pip venv
            ln -L bin/fogfun venv/bin || cp bin/fogfun venv/bin
            ln -sf ../venv/bin/fogfun bin/fogfun
            cd venv/lib/*/site-packages
            ls -d {module:?} {:?}/lib/*/site-packages >fogfun.pth",
            kept("sdk-python")
        ))
        .unwrap();
        Some(user)
    }

    fn shell(&self, script: &str) -> Command {
        let mut command = Command::new("/bin/sh");
        command.args(["-ec", script]).current_dir(&self.directory).env("PATH", &self.path);
        command.env("TMPDIR", self.home.path());
        command.env("BROKER", format!("127.0.0.1:{}", self.port));
        command
    }

    fn run(&self, script: &str) -> Result<String, String> {
        let output = self.shell(script).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    fn create(&mut self, options: &str) {
        self.run(&format!("fogfun new app {options}")).unwrap();
        self.directory.push("app");
    }

    fn start(&mut self) {
        self.start_as("fogfun dev --page 0");
    }

    fn start_as(&mut self, command: &str) {
        let log = File::create(self.home.path().join("output")).unwrap();
        let mut command = self.shell(&format!("exec {command} 2>&1"));
        self.dev = Some(command.stdin(Stdio::piped()).stdout(log).spawn().unwrap());
        self.seen = 0;
    }

    fn start_serving(&mut self) {
        self.start();
        for text in ["No broker runs", PROMPT, SERVING] {
            self.expect(text);
        }
    }

    fn output(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.home.path().join("output")).unwrap_or_default()).into_owned()
    }

    /// Waits until `dev` has printed `text` since the user's last action.
    fn expect(&self, text: &str) {
        wait_until(text, WAIT_MAX, || self.output().get(self.seen..).is_some_and(|new| new.contains(text)));
    }

    fn enter(&mut self, line: &str) {
        self.seen = self.output().len();
        writeln!(self.dev.as_ref().unwrap().stdin.as_ref().unwrap(), "{line}").unwrap();
    }

    fn save(&mut self, file: &str, text: &str) {
        self.seen = self.output().len();
        fs::write(self.directory.join(".draft"), text).unwrap();
        fs::rename(self.directory.join(".draft"), self.directory.join(file)).unwrap();
    }

    fn edit(&mut self, file: &str, old: &str, new: &str) {
        let text = fs::read_to_string(self.directory.join(file)).unwrap();
        assert!(text.contains(old), "{file} lacks `{old}`");
        self.save(file, &text.replace(old, new));
    }

    fn interrupt(&mut self) {
        let mut dev = self.dev.take().unwrap();
        kill_process(Pid::from_child(&dev), Signal::INT).unwrap();
        assert!(dev.wait().unwrap().success() || std::thread::panicking());
    }

    fn kill(&mut self) {
        let mut dev = self.dev.take().unwrap();
        dev.kill().unwrap();
        dev.wait().unwrap();
    }
}

impl Drop for User {
    fn drop(&mut self) {
        if self.dev.is_some() {
            self.interrupt();
        }
        println!("{}", self.output());
    }
}
