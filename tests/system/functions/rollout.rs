//! Promise: a changed program fails the health check until it has served once, and never after that.

use super::stage::Stage;
use crate::support::node::WAIT_MAX;
use crate::support::wait_until;

const LISTENS: &str = "import os, socket, time\nassert os.environ['SENSOR'] == 'there'\n\
                       s = socket.socket(socket.AF_UNIX)\ns.bind(os.environ['FOGFUN_SOCKET'])\n\
                       s.listen(9)\ntime.sleep(1000)\n";

#[test]
fn only_a_version_that_has_never_served_fails_the_checks() {
    let Some(mut stage) = Stage::with_python("") else { return };
    let checks = |stage: &Stage| {
        ["--healthy", "--ready"].map(|it| stage.node.command(&["status", it]).status.success())
    };
    for version in [LISTENS, &format!("{LISTENS}# The second version.\n")] {
        stage.node.write_file("functions.py", version);
        stage.start(&[("SENSOR", "there")]);
        wait_until("the version passes", WAIT_MAX, || checks(&stage) == [true; 2]);
        stage.node.kill();
    }

    stage.node.write_file("functions.py", "import forgotten");
    stage.start(&[]);
    wait_until("the program ends", WAIT_MAX, || stage.program()["ended"].is_string());
    assert_eq!(checks(&stage), [false; 2]);
    let said = String::from_utf8(stage.node.command(&["status", "--healthy"]).stderr).unwrap();
    assert!(said.contains("No module named 'forgotten'"), "{said}");
    stage.node.kill();

    stage.node.write_file("functions.py", LISTENS);
    stage.start(&[("SENSOR", "unplugged")]);
    wait_until("the first version passes without serving", WAIT_MAX, || checks(&stage) == [true; 2]);
    assert_eq!(stage.program()["has_never_served"], true);
}
