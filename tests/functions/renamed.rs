//! Promise: `status` names a function that its program no longer has, and the command that drops its
//! messages.

use super::stage::Stage;
use crate::support::node::PATIENCE;
use crate::support::wait_until;

#[test]
fn messages_for_a_renamed_function_are_named_and_can_be_dropped() {
    let Some(mut stage) = Stage::with_python("onFailure: block") else { return };
    stage.start(&[]);
    ["a", "a", "b", "c"].iter().for_each(|id| stage.send(&format!("old/{id}"), "count"));
    assert_eq!(stage.ask("counter/a", "count"), "1");
    wait_until("status names the function", PATIENCE, || {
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
