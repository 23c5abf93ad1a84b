//! Data and versions that are older than a move.

use fogfun_core::connector::flink_move::FENCE_KEY;
use fogfun_core::state::key::{Key, address_of};
use fogfun_flink::order;

use super::Rig;

/// Three boards, since the simulator takes snapshots only of a cluster.
fn cluster() -> Rig {
    let mut rig = Rig::calm_boards(3, "");
    rig.assert_balanced();
    rig
}

fn count_once_more(rig: &mut Rig) {
    rig.count_all();
    rig.assert_balanced();
}

#[test]
fn a_snapshot_from_after_the_move_passes_nothing_until_the_operator_agrees() {
    let mut rig = cluster();
    assert!(rig.attempt(order::MOVE).has_moved());
    let snapshot = rig.simulation.snapshot();
    count_once_more(&mut rig);
    assert!(rig.simulation.restore_from(snapshot));
    let before = (rig.parcels(), rig.results());
    rig.write("in", "later", "time 0");
    rig.pass(40_000);
    assert!(rig.status().is_outdated);
    assert_eq!((rig.parcels(), rig.results()), before);
    rig.order(order::MOVE_ANYWAY);
    rig.pass(40_000);
    let status = rig.status();
    assert!(!status.is_outdated && !status.has_restarted, "{status:?}");
    assert!(rig.results().contains_key("later"));
}

#[test]
fn a_snapshot_from_before_the_end_of_the_move_is_noticed() {
    for is_moving in [false, true] {
        let mut rig = cluster();
        if is_moving {
            rig.order(order::MOVE);
            rig.until(|status| status.step == "states");
        }
        let snapshot = rig.simulation.snapshot();
        assert!(!rig.attempt(order::MOVE).has_missed_move);
        count_once_more(&mut rig);
        assert!(rig.simulation.restore_from(snapshot));
        let status = rig.until(|status| status.has_missed_move);
        assert!(status.is_here(), "{status:?}");
        assert_eq!(status.findings.concat().contains("was rolled back"), is_moving);
    }
}

/// Every released version fails its start at an operation without a valid address.
#[test]
fn released_versions_cannot_start_once_the_node_rests_unless_the_move_is_cancelled() {
    let Key::AsyncOperation { id, function_type, .. } = FENCE_KEY else { panic!() };
    assert_eq!(address_of(function_type, id), None);
    let is_fenced = |rig: &mut Rig| rig.simulation.snapshot().unwrap().0.contains_key(&FENCE_KEY.to_vec());
    for ends in [order::MOVE, order::CANCEL] {
        let mut rig = cluster();
        assert!(!is_fenced(&mut rig));
        rig.order(order::MOVE);
        rig.until(|status| status.step == "rest");
        assert!(is_fenced(&mut rig));
        let status = rig.attempt(ends);
        assert_eq!((is_fenced(&mut rig), status.has_moved()), (ends == order::MOVE, ends == order::MOVE));
        assert!(!status.has_missed_move);
    }
}
