//! A record of the outbox is not published after its expiry.

use std::num::NonZeroU64;

use super::bench::*;
use super::*;

const LIMIT: Duration = Duration::from_secs(3);
const OUTAGE: Duration = Duration::from_secs(80);
const PUBREL_1: Packet = Packet::PubRel { id: 1, reason: 0 };
const PUBCOMP_1: Packet = Packet::PubComp { id: 1, reason: 0 };

fn send_command(bench: &mut Bench, qos: Qos) {
    let expires_at_ms = NonZeroU64::new((bench.now + LIMIT).as_millis());
    bench.send(OutboxRecord { expires_at_ms, ..out(qos, "open") });
}

/// The command has left into a silent link.
fn with_unacknowledged(qos: Qos) -> Bench {
    let mut bench = speaker();
    send_command(&mut bench, qos);
    bench.commit();
    assert_eq!(publishes(&bench.said()).len(), 1);
    bench
}

fn reconnect_after(bench: &mut Bench, time: Duration, session_present: bool) {
    bench.lose_connection();
    bench.now += time;
    bench.connack(session_present);
    bench.sync();
    bench.commit();
}

/// The clock of the new process is before the expiry.
fn restart(bench: &Bench) -> Bench {
    Bench::recover(egress(Protocol::V5, Qos::ExactlyOnce), SessionStart::Resume, bench.log.clone())
}

fn assert_given_up(bench: &mut Bench) {
    bench.commit();
    assert_eq!(publishes(&bench.said()), []);
    assert!(matches!(&bench.refused[..], [it] if it.ends_with("may have arrived")), "{:?}", bench.refused);
    assert_eq!(bench.session.outbox_entries(), 0);
}

#[test]
fn an_unacknowledged_record_is_sent_again_only_within_its_limit() {
    let mut bench = with_unacknowledged(Qos::AtLeastOnce);
    reconnect_after(&mut bench, Duration::from_secs(1), true);
    assert_eq!(publishes(&bench.said()).len(), 1);

    reconnect_after(&mut bench, OUTAGE, true);
    assert_given_up(&mut bench);
}

#[test]
fn the_packet_id_of_an_expired_record_is_released_before_its_dead_letter() {
    let mut bench = with_unacknowledged(Qos::ExactlyOnce);
    reconnect_after(&mut bench, OUTAGE, true);
    assert_eq!(bench.said()[1..], [PUBREL_1]);
    assert!(bench.refused.is_empty());

    bench.receive(&PUBCOMP_1);
    assert_given_up(&mut bench);
}

#[test]
fn a_crash_during_the_release_loses_no_dead_letter_and_repeats_none() {
    let mut bench = with_unacknowledged(Qos::ExactlyOnce);
    reconnect_after(&mut bench, OUTAGE, true);

    let mut bench = restart(&bench);
    bench.connack(true);
    assert!(bench.sent.contains(&PUBREL_1));
    bench.receive(&PUBCOMP_1);
    assert_given_up(&mut bench);

    let mut bench = restart(&bench);
    bench.connack(true);
    assert_eq!((bench.session.outbox_entries(), bench.refused.len()), (0, 0));
}

#[test]
fn a_lost_session_needs_no_release() {
    let mut bench = with_unacknowledged(Qos::ExactlyOnce);
    reconnect_after(&mut bench, OUTAGE, false);
    assert!(!bench.sent.contains(&PUBREL_1));
    assert_given_up(&mut bench);
}

#[test]
fn a_record_that_the_broker_has_acknowledged_is_released_after_its_expiry_too() {
    let mut bench = with_unacknowledged(Qos::ExactlyOnce);
    bench.receive(&Packet::PubRec { id: 1, reason: 0 });
    reconnect_after(&mut bench, OUTAGE, true);
    assert!(bench.sent.contains(&PUBREL_1));

    bench.receive(&PUBCOMP_1);
    assert_eq!((bench.session.outbox_entries(), bench.refused.len()), (0, 0));
}

#[test]
fn a_broker_that_disconnects_at_each_release_does_not_block_the_outbox() {
    let mut bench = with_unacknowledged(Qos::ExactlyOnce);
    for _ in 0..7 {
        bench.now += OUTAGE;
        reconnect_after(&mut bench, Duration::MIN, true);
    }
    assert_given_up(&mut bench);
}

#[test]
fn a_record_that_expires_before_its_first_publish_does_not_claim_to_have_arrived() {
    for qos in [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce] {
        let mut bench = speaker();
        send_command(&mut bench, qos);
        bench.now += LIMIT;
        bench.commit();
        assert_eq!(bench.said(), []);
        assert_eq!(bench.refused, ["it waited longer than `giveUpAfter` (`give_up_after`)"]);
    }
}

#[test]
fn a_stored_record_waits_for_the_length_of_the_downtime() {
    for (downtime, is_published) in [(OUTAGE, false), (Duration::from_secs(1), true)] {
        let mut bench = restart(&with_unacknowledged(Qos::AtLeastOnce));
        bench.input(ConnectorInput::Notice(ConnectorNotice::Downtime(None)));
        bench.connack(true);
        assert_eq!(publishes(&bench.said()), []);

        bench.input(ConnectorInput::Notice(ConnectorNotice::Downtime(Some(downtime))));
        assert_eq!(publishes(&bench.said()).len(), usize::from(is_published));
        assert_eq!(bench.refused.len(), usize::from(!is_published));
    }
}

#[test]
fn a_stored_record_waits_a_minute_for_a_clock_at_most() {
    let mut bench = speaker();
    bench.send(OutboxRecord { expires_at_ms: Some(NonZeroU64::MAX), ..out(Qos::AtLeastOnce, "code") });
    bench.commit();

    let mut bench = restart(&bench);
    bench.input(ConnectorInput::Notice(ConnectorNotice::Downtime(None)));
    bench.now += Duration::from_secs(55);
    bench.connack(true);
    assert_eq!(publishes(&bench.said()), []);
    bench.wait(Duration::from_secs(5));
    assert_eq!(publishes(&bench.said()).len(), 1);
}
