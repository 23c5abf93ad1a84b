//! Promise: `status` counts the results that wait for a broker, whether or not a node runs.

use crate::support::mosquitto::free_port;
use crate::support::node::WAIT_MAX;
use crate::support::trouble::Rig;
use crate::support::{scratch, wait_until};

#[test]
fn results_that_wait_for_a_broker_are_counted_at_rest() {
    let absent_egress = |module: String| {
        let (before, egress) = module.rsplit_once("127.0.0.1:").unwrap();
        format!("{before}127.0.0.1:{}\n{}", free_port(), egress.split_once('\n').unwrap().1)
    };
    let Some(mut rig) = Rig::start_with("", "", absent_egress) else { return };
    wait_until("the ingress is subscribed", WAIT_MAX, || rig.broker.has_subscription("counting-in", "in/+"));
    rig.send(&[("a", "1"), ("a", "2"), ("b", "1")]);
    let counts_them = |rig: &Rig| rig.command(&["status"]).1.contains("3 results to send");
    wait_until("the results wait", WAIT_MAX, || counts_them(&rig));
    rig.node.stop();
    assert!(counts_them(&rig), "{}", rig.command(&["status"]).1);

    let module = rig.node.module_path();
    let doctor = |rig: &Rig| rig.command(&["doctor", module.to_str().unwrap()]).1;
    assert!(!doctor(&rig).contains("egress-removed"));
    rig.node.set_module(&std::fs::read_to_string(&module).unwrap().replace("counting/out", "counting/new"));
    let said = doctor(&rig);
    assert!(said.contains("warn  egress-removed") && said.contains("names: counting/out"), "{said}");

    let snapshots = scratch("snapshots");
    let (_, file) = rig.command(&["snapshot", "create", snapshots.path().to_str().unwrap()]);
    std::fs::remove_dir_all(rig.node.data()).unwrap();
    let (_, said) = rig.command(&["snapshot", "restore", file.trim()]);
    assert!(said.contains("the node sends 3 results from the snapshot"), "{said}");
}
