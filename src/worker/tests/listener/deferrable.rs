//! Which changes may wait for a late cut, or for another commit.

use super::*;

/// The function obeys each word of a text. A number sets its timer to that many seconds.
fn obedient(workers: usize) -> (Rig, usize) {
    let function = module(|context, text| {
        for word in text.split(' ') {
            let own = context.self_address().clone();
            match (word, word.parse()) {
                (_, Ok(seconds)) => {
                    context.send_after_with_token(Duration::from_secs(seconds), own, "due", "t")?
                }
                ("replace", _) => {
                    context.send_after_with_token(Duration::from_secs(60), own, "other", "t")?
                }
                ("cancel", _) => context.cancel("t")?,
                ("send", _) => context.send(own, "reading")?,
                ("result", _) => context.egress(&OUT, word)?,
                _ => {}
            }
        }
        Ok(())
    });
    let specification = Specification::parse("module.yaml", MODULE, &|_| None).unwrap();
    let mut rig = Rig::new();
    rig.bench.application = Arc::new(Application::link(function, specification).unwrap());
    rig.crash_to(workers);
    let client = rig.connect(clean("sensor"));
    (rig, client)
}

#[test]
fn only_harmless_effects_of_a_reading_are_deferrable() {
    for (before, seconds_between, text, expected) in [
        ("reading", 1, "reading", true),
        ("reading", 1, "send", true),
        ("reading", 1, "cancel", true),
        ("reading", 1, "result", false),
        ("reading", 1, "60", false),
        ("60", 1, "60", true),
        ("60", 1, "cancel 60", true),
        ("60", 1, "60 cancel", false),
        ("60", 1, "cancel", false),
        ("60", 1, "replace", false),
        ("60", 1, "50", false),
        ("60", 30, "60", false),
        ("10", 1, "10", false),
    ] {
        for workers in [1, 4] {
            let (mut rig, client) = obedient(workers);
            rig.send(client, publish(0, 0, "in/a", before));
            rig.wait(1_000 * seconds_between);
            rig.send(client, publish(0, 0, "in/a", text));
            assert_eq!(rig.bench.is_deferrable(), expected, "`{text}` after `{before}`, {workers} workers");
        }
    }
}

#[test]
fn an_acknowledgement_commits_the_readings_before_it() {
    for record in [publish(2, 1, "in/b", "x"), publish(2, 1, "unheard", "x"), publish(2, 1, "number/a", "x")]
    {
        let (mut rig, client) = obedient(1);
        rig.send(client, publish(0, 0, "in/a", "reading"));
        assert!(rig.bench.is_deferrable());
        rig.send(client, record);
        assert!(!rig.bench.is_deferrable());
    }
}

#[test]
fn a_record_with_qos_0_that_becomes_a_dead_letter_is_deferrable() {
    let (mut rig, client) = obedient(1);
    rig.send(client, publish(0, 0, "number/a", "x"));
    assert!(rig.bench.is_deferrable());
    assert_eq!(rig.bench.status(0).dead_letters, 1);
}

#[test]
fn the_cancellation_of_a_timer_in_its_mailbox_is_not_deferrable() {
    let (mut rig, client) = obedient(1);
    rig.send(client, publish(0, 0, "in/a", "1"));
    rig.wait(900);
    rig.send(client, publish(0, 0, "in/a", "cancel"));
    rig.bench.pass_time(Duration::from_millis(100));
    rig.bench.commit();
    assert!(!rig.bench.is_deferrable());
}

#[test]
fn a_packet_id_that_pubcomp_frees_waits_for_another_commit() {
    let mut rig = Rig::with_settings(1, limits(), &MODULE.replace("qos: 1", "qos: 2"), |_| ());
    let client = rig.subscriber(persistent("reader"), "out/#", 2);
    rig.publish("in/a", "x", 0);
    assert_eq!(rig.hears(client), ["out/a x q2 #1"]);
    rig.send(client, ack(PUBREC, 1));
    rig.live();
    rig.send(client, ack(PUBCOMP, 1));
    let before = rig.bench.log_records();
    rig.wait(9_000);
    assert_eq!(rig.bench.log_records(), before);
    rig.wait(1_000);
    assert!(rig.bench.log_records() > before);
}
