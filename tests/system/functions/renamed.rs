//! Promise: `status` names a function that its program no longer has, and the states that no function uses.
//! The commands that it advises drop the messages, and rename or delete the states.

use super::stage::{FUNCTIONS, Stage};
use crate::support::node::WAIT_MAX;
use crate::support::wait_until;

#[test]
fn messages_for_a_renamed_function_are_named_and_can_be_dropped() {
    let Some(mut stage) = Stage::with_python("onFailure: block") else { return };
    stage.start(&[]);
    ["a", "a", "b", "c"].iter().for_each(|id| stage.send(&format!("old/{id}"), "count"));
    assert_eq!(stage.ask("counter/a", "count"), "1");
    wait_until("status names the function", WAIT_MAX, || {
        let status = stage.says(&["status"]);
        status.contains("home/old fails for every id") && status.contains("fogfun messages drop home/old")
    });
    assert!(!stage.says(&["status"]).contains("on every message"));
    assert!(stage.says(&["messages", "drop", "home/old"]).starts_with("waiting messages: 4;"));
    assert_eq!(stage.says(&["messages", "drop", "home/old", "--id", "a", "--yes"]), "dropped: 2");
    assert_eq!(stage.says(&["messages", "drop", "home/old", "--yes"]), "dropped: 2");
    assert!(stage.says(&["status"]).starts_with("All is well"));

    stage.send("old/a", "count");
    stage.node.kill();
    assert_eq!(stage.says(&["messages", "drop", "home/old", "--yes"]), "dropped: 1");
    assert_eq!(stage.node.command(&["messages", "drop", "home/old"]).status.code(), Some(3));
}

#[test]
fn states_that_the_program_no_longer_uses_are_named_and_can_be_renamed_or_deleted() {
    let Some(mut stage) = Stage::with_python("onFailure: block") else { return };
    stage.node.add_arguments(&["--workers", "2"]);
    stage.start(&[]);
    for id in ["a", "b", "c"] {
        assert_eq!(stage.ask(&format!("counter/{id}"), "count"), "1");
    }
    stage.node.kill();
    let renamed = FUNCTIONS.replace("home/counter", "home/meter");
    stage.node.write_file("functions.py", &renamed);
    stage.start(&[]);
    wait_for_status(&stage, "3 ids have states of home/counter, and");
    assert!(stage.says(&["status"]).contains("fogfun state rename home/counter NEW_TYPE --data"));
    let doctor = String::from_utf8(stage.node.command(&["doctor"]).stdout).unwrap();
    assert!(doctor.contains("states-unused: 3 ids have states of home/counter"), "{doctor}");
    assert!(
        stage.says(&["state", "delete", "home/counter", "--all-ids"]).starts_with("found: the states of 3")
    );

    assert_eq!(stage.ask("meter/a", "count"), "1");
    assert_eq!(stage.ask("meter/a", "count"), "2");
    let rename = ["state", "rename", "home/counter", "home/meter"];
    let refused = stage.node.command(&rename);
    assert!(!refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("--replace"));
    assert_eq!(
        stage.says(&[&rename[..], &["--replace"]].concat()),
        "moved: the states of 3 ids replaced: 1 state"
    );
    assert!(stage.says(&["status"]).starts_with("All is well"));
    assert_eq!([stage.ask("meter/a", "count"), stage.ask("meter/b", "count")], ["2", "2"]);

    // A stopped node cannot know that the program has no such state.
    stage.node.kill();
    assert_eq!(
        stage.says(&["state", "rename", "home/meter", "count", "my total"]),
        "moved: the states of 3 ids"
    );
    stage.start(&[]);
    wait_for_status(&stage, "3 ids have the state `my total` of home/meter, which");
    let delete = ["state", "delete", "home/meter", "my total", "--all-ids", "--yes"];
    assert_eq!(stage.says(&delete), "deleted: the states of 3 ids");
    assert_eq!(stage.node.command(&delete).status.code(), Some(3));
    assert_eq!(stage.ask("meter/c", "count"), "1");
    assert!(stage.says(&["status"]).starts_with("All is well"));
}

#[test]
fn a_rename_to_a_name_that_the_program_lacks_is_refused_and_loses_no_count() {
    let Some(mut stage) = Stage::with_python("onFailure: block") else { return };
    stage.start(&[]);
    assert_eq!(stage.ask("counter/a", "count"), "1");
    let module = stage.read("module.yaml");
    let restart = |stage: &mut Stage, spec: &str| {
        stage.node.kill();
        stage.node.set_module(&format!("{module}---\nkind: fogfun.state.v1/rename\nspec: {{{spec}}}\n"));
        stage.start(&[]);
    };
    restart(&mut stage, "function: home/counter, state: total, formerly: count");
    stage.send("counter/a", "count");
    wait_for_status(&stage, "the program has no state `total`");
    stage.node.write_file("functions.py", &FUNCTIONS.replace("home/counter", "home/meter"));
    restart(&mut stage, "function: home/metre, formerly: home/counter");
    stage.send("meter/a", "count");
    wait_for_status(&stage, "the program has no function `home/metre`");
    restart(&mut stage, "function: home/meter, formerly: home/counter");
    assert_eq!(stage.ask("meter/a", "count"), "4");
}

#[test]
fn the_timer_of_windows_follows_their_state() {
    let Some(mut stage) = Stage::with_python("onFailure: block") else { return };
    stage.node.write_file("functions.py", WINDOWS);
    stage.start(&[]);
    stage.send("room/a", "add");
    wait_until("the timer is set", WAIT_MAX, || stage.says(&["timers"]).contains("before"));
    stage.node.kill();
    let moved = stage.says(&["state", "rename", "home/room", "before", "after"]);
    assert_eq!(moved, "moved: the states of 1 id, 1 timer");
    assert!(!stage.says(&["timers"]).contains("before"));
}

const WINDOWS: &str = r#"
import fogfun
from statefun import StatefulFunctions

functions = StatefulFunctions()
days = fogfun.Windows("before", 86400, lateness=3600, on_close=lambda context, window: None)

@functions.bind("home/room", specs=[days])
def room(context, message):
    days.add(context, 1)

fogfun.serve(functions)
"#;

fn wait_for_status(stage: &Stage, text: &str) {
    wait_until(&format!("status says `{text}`"), WAIT_MAX, || stage.says(&["status"]).contains(text));
}
