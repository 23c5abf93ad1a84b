//! Questions to an HTTP egress, before, during and after a move.

use super::*;

const BANK: &str = "---\nkind: fogfun.http.v1/egress\n\
                    spec: {id: test/bank, url: 'http://web/', format: text, answers: true}\n";

#[test]
fn q11_an_answer_waits_while_the_states_are_on_their_way() {
    let mut rig = Rig::calm(BANK);
    rig.job = Job::new(application(BANK));
    rig.simulation.web_server().fails_for = Some("http://web/".to_owned());
    rig.write("in", "asker", "ask 1");
    rig.pass(300);
    rig.stops_at = |parcel| matches!(parcel, Parcel::States(states) if states.trial.is_none());
    rig.order(order::MOVE);
    rig.until(|status| status.step == "states");
    rig.pass(1_000);
    rig.simulation.web_server().fails_for = None;
    rig.pass(10_000);
    rig.stops_at = |_| false;
    rig.until(FlinkStatus::has_moved);
    rig.pass(10_000);
    rig.write("in", "asker", "ask 2");
    rig.pass(10_000);
    assert_eq!(rig.results()["asker"], ["1 receipt for 1", "2 receipt for 2"]);
    rig.assert_balanced();
}

#[test]
fn q7_a_question_whose_timeout_passes_in_kafka_is_not_sent() {
    let mut rig = Rig::calm(BANK);
    rig.job = Job::new(application(BANK));
    assert!(rig.attempt(order::MOVE).has_moved());

    rig.checkpoint_at = rig.simulation.now() + Duration::from_secs(15);
    rig.write("in", "hasty", "hurry 10000");
    rig.write("in", "patient", "hurry 30000");
    rig.pass(25_000);
    assert_eq!(rig.results()["hasty"], ["1 failed"]);
    assert_eq!(rig.results()["patient"], ["1 receipt for 30000"]);
    assert_eq!(rig.simulation.web_server().taken("http://web/"), [b"30000"]);
}
