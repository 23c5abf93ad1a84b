//! The listener's rows in the tables of `tests::symptoms`.

use super::access::{guarded, login};
use super::*;
use crate::tests::symptoms::{Gate, Queue, status_of};

pub(in crate::tests) fn subscriber() -> Queue {
    let mut rig = Rig::new();
    let client = rig.subscriber(clean("slow"), "news", 1);
    let mut acknowledged = 0;
    Box::new(move |arriving, leaving| {
        (0..arriving).for_each(|_| rig.publish("news", "text", 0));
        for _ in 0..leaving {
            acknowledged += 1;
            rig.send(client, ack(PUBACK, acknowledged));
        }
        rig.send(client, PINGREQ);
        rig.wait(1_000);
        status_of(&mut rig.bench)
    })
}

pub(in crate::tests) fn absent_subscriber() -> Queue {
    let mut rig = Rig::new();
    let client = rig.subscriber(persistent("away"), "news", 1);
    rig.hang_up(client);
    unread(rig)
}

pub(in crate::tests) fn sleeping_subscriber() -> Queue {
    let mut rig = Rig::with(|config| config.queue_bytes_max = 8_000);
    rig.subscriber(Hello { keep_alive: 0, ..persistent("display") }, "news", 1);
    unread(rig)
}

fn unread(mut rig: Rig) -> Queue {
    Box::new(move |arriving, _| {
        (0..arriving).for_each(|_| rig.publish("news", "text", 0));
        rig.wait(1_000);
        status_of(&mut rig.bench)
    })
}

#[test]
fn a_client_that_vanishes_is_not_behind_while_its_keep_alive_runs_out() {
    let mut rig = Rig::new();
    rig.subscriber(Hello { keep_alive: 300, ..clean("phone") }, "news", 1);
    rig.publish("news", "text", 0);
    rig.wait(100_000);
    let queues = status_of(&mut rig.bench).queues();
    assert!(queues.iter().any(|queue| queue.age_ms >= 100_000 && !queue.is_behind), "{queues:?}");
}

#[test]
fn a_logger_that_acknowledges_in_batches_is_told_the_key_with_which_it_keeps_up() {
    for (in_flight_max, is_behind) in [(20, true), (100, false)] {
        let mut rig = Rig::with(|config| config.in_flight_max = in_flight_max);
        let logger = rig.subscriber(persistent("logger"), "news", 1);
        let meter = rig.connect(clean("meter"));
        let mut acknowledged = 0;
        for _ in 0..30 {
            rig.send(meter, publish(QOS_1, 1, "news", "7.5").repeat(50));
            rig.wait(10_000);
            let batch = acknowledged + 1..=acknowledged + u16::try_from(rig.heard(logger).len()).unwrap();
            acknowledged = *batch.end();
            rig.send(logger, batch.flat_map(|id| ack(PUBACK, id)).collect::<Vec<_>>());
        }

        let problems = fogfun_advice::health::judge(&status_of(&mut rig.bench), 0).problems;
        let names_key = problems.iter().any(|problem| problem.advice.contains("`inFlightMax`"));
        assert_eq!((names_key, acknowledged < 1_500), (is_behind, is_behind), "{problems:?}");
    }
}

pub(in crate::tests) fn forbidden_topic() -> Gate {
    let mut rig = guarded();
    let client = rig.connect(login("lamp"));
    gate(rig, client, [("stat/lamp", "on"), ("cmnd/door", "open")])
}

pub(in crate::tests) fn unreadable_payload() -> Gate {
    let mut rig = Rig::new();
    let client = rig.connect(clean("meter"));
    gate(rig, client, [("in/a", "1"), ("number/a", "many")])
}

fn gate(mut rig: Rig, client: usize, [of_good, of_bad]: [(&'static str, &'static str); 2]) -> Gate {
    Box::new(move |good, bad| {
        for (topic, payload) in [vec![of_good; good], vec![of_bad; bad]].concat() {
            rig.send(client, publish(0, 0, topic, payload));
        }
        rig.wait(1_000);
        status_of(&mut rig.bench)
    })
}
