//! Promise: the commands take `app.py` in place of a `module.yaml`.

use std::fs;

use super::{PROMPT, SERVING, User};
use crate::support::mosquitto::free_port;
use crate::support::node::WAIT_MAX;
use crate::support::skipped::skipped;
use crate::support::wait_until;

const COUNT: &str = "self.count += 1";

#[test]
fn dev_stops_at_a_breakpoint_and_follows_the_wiring() {
    let Some(mut user) = User::with_python() else { return };
    user.create("--app");
    user.edit("app.py", COUNT, &format!("breakpoint()\n        {COUNT}"));
    user.start_serving();
    user.enter("app/hall/temperature 21.5");
    user.expect("(Pdb) ");
    user.enter("p celsius * 2");
    user.expect("43.0\n(Pdb) ");
    user.enter("c");
    user.expect("reading 1: 21.5");

    user.edit("app.py", "breakpoint()\n        ", "");
    user.expect(SERVING);
    user.edit("app.py", "celsius: float", "*, celsius: float");
    user.expect(PROMPT);
    user.enter(r#"app/hall/temperature {"battery": 90}"#);
    user.expect("`celsius`");
    let has_skipped_line = |user: &User| user.run("fogfun status").unwrap().contains("Skipped ");
    wait_until("the status names the method", WAIT_MAX, || has_skipped_line(&user));
    user.enter(r#"app/hall/temperature {"celsius": 7.5}"#);
    user.expect("reading 2: 7.5");
    assert!(!has_skipped_line(&user));
    assert!(user.run("fogfun why").unwrap().contains(r#"reading({"celsius":7.5})"#));
    let status = user.run("fogfun status --json").unwrap();
    assert!(status.contains(r#"["records-skipped",1]"#), "{status}");
}

#[test]
fn dev_holds_a_class_with_a_renamed_field_until_the_field_has_its_stored_name() {
    let Some(mut user) = User::with_python() else { return };
    user.create("--app");
    user.start_serving();
    user.enter("app/hall/temperature 7.5");
    user.expect("reading 1: 7.5");
    assert!(!user.run("fogfun check 2>&1").unwrap().contains("warning"));

    user.run("sed -i 's/count: int/total: int/; s/self.count/self.total/g' app.py").unwrap();
    user.expect("and save the file");
    user.enter("app/hall/temperature 8.5");
    assert!(user.run("fogfun check 2>&1").unwrap().contains("so app/room will wait"));
    let output = user.output();
    let reloads: Vec<_> = output.lines().filter(|line| line.ends_with("changed: reloading")).collect();
    assert_eq!(reloads, ["app.py changed: reloading"], "keeping the declarations is no edit");

    let rename = "kind: fogfun.python.v1/app\nspec: {file: app.py}\n---\n\
                  kind: fogfun.state.v1/rename\nspec: {function: app/room, state: total, formerly: count}\n";
    user.save("other.yaml", rename);
    assert!(!user.run("fogfun check other.yaml 2>&1").unwrap().contains("warning"));

    user.edit("app.py", "total: int = 0", "total: int = __import__('fogfun').Field(0, name='count')");
    user.expect("reading 2: 8.5");
}

#[test]
fn a_warning_ends_when_the_states_are_renamed_or_deleted() {
    let Some(mut user) = User::with_python() else { return };
    user.create("--app");
    user.start_serving();
    let declarations = user.directory.join("data/declarations");
    wait_until("the declarations are kept", WAIT_MAX, || declarations.exists());
    user.enter("app/hall/temperature 7.5");
    user.expect("reading 1: 7.5");
    for (old, new, command) in [
        ("count: int", "total: int", "rename app/room count total"),
        ("class Room", "class Place", "rename app/room app/place"),
        ("class Place", "class Hall", "delete app/place --all-ids --yes"),
    ] {
        // The edits go to a copy, so that `dev` does not reload.
        user.run(&format!(
            "[ -d ../edited ] || install -Dm644 app.py ../edited/app.py; sed -i 's/{old}/{new}/' ../edited/app.py"
        ))
        .unwrap();
        let check = || user.run("fogfun check ../edited/app.py --data data 2>&1").unwrap();
        assert!(check().contains("is gone"), "{new}");
        user.run(&format!("fogfun state {command}")).unwrap();
        assert!(!check().contains("warning"), "{}", check());
    }
}

#[test]
fn the_warning_of_a_deleted_class_stays_while_its_timers_wait() {
    let Some(mut user) = User::with_python() else { return };
    user.create("--app");
    user.edit("app.py", COUNT, &format!("{COUNT}\n        self.after(3600).reading(0)"));
    user.start_serving();
    let declarations = user.directory.join("data/declarations");
    wait_until("the declarations are kept", WAIT_MAX, || declarations.exists());
    user.enter("app/hall/temperature 7.5");
    user.expect("reading 1: 7.5");
    user.interrupt();
    user.edit("app.py", "class Room", "class Place");
    let warns = || user.run("fogfun check").unwrap().contains("the class Room is gone");
    let delete = || user.run("fogfun state delete app/room --all-ids --yes");

    let said = delete().unwrap();
    assert!(said.starts_with("deleted: the states of 1 id\nleft: 1 timer and 0 messages\n"), "{said}");
    assert!(said.contains("fogfun messages drop --yes app/room"), "{said}");
    assert!(warns());
    assert!(delete().unwrap_err().contains("left: 1 timer"));
    assert!(warns());

    // Moving the timer away spares the test an hour.
    let rename = "fogfun state rename app/room app/place";
    user.run(&format!("cp data/declarations .. && {rename} && cp ../declarations data")).unwrap();
    assert!(warns());
    assert!(!delete().unwrap_err().contains("left:"));
    assert!(!warns());
}

#[test]
fn a_mistake_in_a_question_passes_check_and_fails_its_call() {
    let Some(mut user) = User::with_python() else { return };
    user.create("--app");
    user.edit("app.py", COUNT, "self.ask(Room.of('attic').reading, 1, timeout=5)");
    user.run("fogfun check").unwrap();
    user.start_serving();
    user.enter("app/hall/temperature 7.5");
    user.expect("Room has no continuation");
}

#[test]
fn check_fails_for_a_method_that_never_runs_and_survives_damaged_declarations() {
    let Some(mut user) = User::with_python() else { return };
    user.create("--app");
    let said = user.run("mkdir old && echo '[' >old/declarations && fogfun check --data old 2>&1").unwrap();
    assert!(said.contains("warning: cannot compare") && said.contains("valid: "), "{said}");
    user.edit("app.py", "    @on(", "    @on('leak/{id}')\n    def reading(self): ...\n\n    @on(");
    let refusal = user.run("fogfun check").unwrap_err();
    assert!(refusal.contains("app.py:") && refusal.contains("reading"), "{refusal}");
}

#[test]
fn check_prints_the_wiring_and_misses_no_application() {
    let Some(mut user) = User::with_python() else { return };
    user.create("--app");
    let printed = user.run("fogfun check --wiring >printed.yaml && fogfun check printed.yaml").unwrap();
    assert!(printed.contains("Functions: app/*"), "{printed}");
    user.save("module.yaml", "kind: fogfun.mqtt.v1/listener\nspec: {}\n");
    let refusal = user.run("fogfun check").unwrap_err();
    let (_, lines) = refusal.split_once("Add these lines to it:").unwrap();
    user.edit("module.yaml", "{}", &format!("{{}}{lines}"));
    assert!(user.run("fogfun check --wiring app.py").unwrap().contains("address: 'listener'"));
}

/// Two classes read the same topic.
const HOUSE: &str = r#"
from fogfun import App, Function, on, on_request

app = App("home", port=HTTP_PORT)

class Room(Function, app=app):
    humidity: float = 0

    @on("air/{id}")
    def air(self, *, humidity: float) -> None:
        self.humidity = humidity

class Fan(Function, app=app):
    @on("air/{id}")
    def air(self, *, humidity: float) -> None: ...

    @on_request
    def boost(self, *, minutes: int) -> None: ...
"#;
const EXAMPLE: &str = r#"air/kitchen {"humidity": 21.5}"#;

fn user_with_house() -> Option<User> {
    let mut user = User::with_python()?;
    let module = format!(
        "kind: fogfun.python.v1/app\nspec: {{file: app.py}}\n---\n\
         kind: fogfun.mqtt.v1/listener\nspec: {{address: 127.0.0.1, port: {}}}\n",
        user.port
    );
    let app = HOUSE.replace("HTTP_PORT", &free_port().to_string());

    user.directory.push("house");
    fs::create_dir(&user.directory).unwrap();
    fs::write(user.directory.join("module.yaml"), module).unwrap();
    fs::write(user.directory.join("app.py"), app).unwrap();
    Some(user)
}

/// Starts `dev` with the house, and sends the example record.
fn user_with_running_house() -> Option<User> {
    let mut user = user_with_house()?;
    user.start_as("env -u BROKER fogfun dev --page off");
    user.expect(PROMPT);
    user.expect(SERVING);
    user.enter(EXAMPLE);
    wait_until("the room has the reading", WAIT_MAX, || {
        user.run("fogfun state get home/room kitchen").is_ok()
    });
    Some(user)
}

#[test]
fn check_lists_the_classes_with_their_topics() {
    let Some(user) = user_with_house() else { return };
    let printed = user.run("env -u BROKER fogfun check").unwrap();
    let lines = "Functions: home/*\n  home/fan   reads air/{id}\n  home/room  reads air/{id}\n";
    assert!(printed.contains(lines), "{printed}");
}

#[test]
fn dev_suggests_the_fields_that_a_method_declares() {
    let Some(user) = user_with_running_house() else { return };
    let output = user.output();
    assert!(output.contains(&format!("for example:\n    {EXAMPLE}\n")), "{output}");
    assert!(output.contains(r#"curl --json '{"minutes": 1}' http://"#), "{output}");
}

#[test]
fn a_record_that_two_classes_read_at_the_listener_comes_in_once() {
    let Some(user) = user_with_running_house() else { return };
    let status = user.run("fogfun status").unwrap();
    assert!(status.contains(" 1 came in"), "{status}");
}

#[test]
fn commands_that_read_accept_the_bare_name_of_a_class() {
    let Some(mut user) = user_with_running_house() else { return };
    wait_until("the call is recorded", WAIT_MAX, || user.run("fogfun why room kitchen").is_ok());
    assert!(user.run("fogfun state delete room kitchen --yes").is_err());

    user.interrupt();
    assert!(user.run("fogfun state get room kitchen").unwrap().contains("21.5"));
    for command in ["fogfun why rom", "fogfun state get rom kitchen"] {
        let error = user.run(command).unwrap_err();
        assert_eq!(error.matches("it has home/fan, home/room").count(), 1, "{error}");
    }
}

#[test]
fn status_names_the_sessions_only_on_a_terminal() {
    let Some(user) = user_with_running_house() else { return };
    let on_terminal = "../venv/bin/python -c 'import pty, sys; pty.spawn(sys.argv[1:])'";
    let shown = user.run(&format!("{on_terminal} fogfun status --all")).unwrap();
    assert!(shown.contains("sessions home/mqtt received") && !shown.contains("latency counts"), "{shown}");

    let piped = user.run("fogfun status --all").unwrap();
    assert!(piped.contains("sessions 0 received") && piped.contains("commit_latency counts 7"), "{piped}");
}

#[test]
fn an_export_escapes_control_codes_only_on_a_terminal() {
    let Some(user) = user_with_running_house() else { return };
    user.run(r#"fogfun state set home/room "$(printf 'a\033[2Jb')" humidity 3"#).unwrap();
    let on_terminal = "../venv/bin/python -c 'import pty, sys; pty.spawn(sys.argv[1:])'";
    let shown = user.run(&format!("{on_terminal} fogfun state export home/room")).unwrap();
    assert!(shown.contains(r"a\u001b[2Jb") && !shown.contains('\x1b'), "{shown}");

    let piped = user.run("fogfun state export home/room").unwrap();
    assert!(piped.contains("a\x1b[2Jb"), "{piped}");
}

#[test]
fn no_command_imports_the_application_as_root_under_sudo() {
    let Some(mut user) = User::with_python() else { return };
    if !rustix::process::geteuid().is_root() {
        return skipped("this user is not root");
    }
    user.create("--app");
    user.save("app.py", "open('imported', 'w')");
    user.run("mkdir data && touch data/wiring").unwrap();
    for command in ["run", "dev", "check --start", "serve", "flink files flink"] {
        let refusal = user.run(&format!("SUDO_UID=1000 fogfun {command}")).unwrap_err();
        assert!(refusal.ends_with("without sudo\n"), "{command}: {refusal}");
    }
    user.run("SUDO_UID=1000 fogfun install . --dry-run --root ../root").unwrap();
    assert!(!user.directory.join("imported").exists());
}
