//! A site's reports. The head of `client/report.rs` lists when they are sent.

use fogfun_core::admin::ReportedAlarm;

use super::bench::*;
use super::*;

const MINUTE: Duration = Duration::from_secs(60);

/// A session whose hub has just accepted it. Its incarnation is not on disk yet.
fn site() -> Bench {
    let mut bench = Bench::new(egress(Protocol::V5, Qos::ExactlyOnce));
    bench.wants_reports = true;
    bench.connack(false);
    bench
}

fn report(headline: &str, alarms: &[AlarmKind]) -> SiteReport {
    let alarm = |kind: &AlarmKind| ReportedAlarm { kind: (*kind).into(), text: String::new() };
    SiteReport {
        headline: headline.to_owned(),
        alarms: alarms.iter().map(alarm).collect(),
        ..SiteReport::default()
    }
}

/// Offers the report after `pause`. Returns whether the hub gets it.
fn is_sent(bench: &mut Bench, pause: Duration, report: &SiteReport) -> bool {
    bench.now += pause;
    bench.said();
    bench.session.offer_report(bench.now, report.clone());
    bench.drain();
    match &bench.said()[..] {
        [] => false,
        [Packet::Publish(publish)] => {
            assert_eq!((&publish.topic[..], publish.qos), (&b"$fogfun/report"[..], Qos::AtMostOnce));
            assert_eq!(SiteReport::decode(&publish.payload).as_ref(), Some(report));
            true
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_report_waits_for_no_disk_and_no_backlog_and_stores_nothing() {
    let mut bench = site();
    assert!(is_sent(&mut bench, MINUTE, &report("well", &[])));
    assert!(!bench.session.is_ready() && !bench.session.is_dirty());
    bench.sync();
    (0..100).for_each(|_| bench.send(out(Qos::ExactlyOnce, "x")));
    bench.commit();
    assert!(is_sent(&mut bench, MINUTE, &report("full", &[AlarmKind::Latched])));
}

#[test]
fn a_site_whose_free_disk_alone_changes_reports_once_a_day() {
    let mut bench = site();
    let with_free = |free| SiteReport { free_bytes: Some(free), ..report("well", &[]) };
    let sent = (0..30 * 24 * 6).filter(|free| is_sent(&mut bench, MINUTE * 10, &with_free(*free)));
    assert_eq!(sent.count(), 30);
}

#[test]
fn a_flapping_alarm_has_a_bound_and_its_last_state_arrives() {
    let mut bench = site();
    let states = [report("well", &[]), report("full", &[AlarmKind::Latched])];
    let sent = (0..24 * 60).filter(|minute| is_sent(&mut bench, MINUTE, &states[minute % 2]));
    assert!((144..=155).contains(&sent.count()));
    assert!((0..10).any(|_| is_sent(&mut bench, MINUTE, &report("lost", &[AlarmKind::Degraded]))));
}

#[test]
fn the_hub_never_has_good_news_while_a_flapping_alarm_is_on() {
    let mut bench = site();
    let mut is_well_at_hub = false;
    for _ in 0..200 {
        is_well_at_hub |= is_sent(&mut bench, MINUTE, &report("well", &[]));
        is_well_at_hub &= !is_sent(&mut bench, MINUTE, &report("full", &[AlarmKind::Latched]));
        assert!(!is_well_at_hub);
    }
    assert!((0..20).any(|_| is_sent(&mut bench, MINUTE, &report("well", &[]))));
}

#[test]
fn changing_words_hold_up_no_new_alarm() {
    let mut bench = site();
    let second = Duration::from_secs(1);
    let sent = (0..100).filter(|count| is_sent(&mut bench, second, &report(&count.to_string(), &[])));
    assert_eq!(sent.count(), 6);
    assert!(is_sent(&mut bench, second, &report("full", &[AlarmKind::Latched])));
}

#[test]
fn each_connection_gets_the_report_of_its_own_time() {
    let mut bench = site();
    let well = report("well", &[]);
    assert!(is_sent(&mut bench, MINUTE, &well));
    bench.lose_connection();
    assert!(!is_sent(&mut bench, Duration::MIN, &report("away", &[AlarmKind::Disconnected])));
    bench.connack(true);
    assert!(is_sent(&mut bench, Duration::MIN, &well));
}

#[test]
fn a_broker_that_does_not_ask_gets_no_report_and_the_log_says_so_once() {
    let mut bench = speaker();
    bench.events.clear();
    assert!(!(0..3).any(|_| is_sent(&mut bench, MINUTE, &report("well", &[]))));
    assert_eq!(bench.events, ["publish-refused"]);
    assert_eq!(bench.session.status().last_error, None);
}

#[test]
fn only_a_hub_gets_a_run_id_and_each_connection_of_a_run_has_the_same() {
    for is_at_hub in [false, true] {
        let mut bench = Bench::new(SessionConfig { is_at_hub, ..egress(Protocol::V5, Qos::ExactlyOnce) });
        let mut run_ids = Vec::new();
        for _ in 0..2 {
            bench.input(ConnectorInput::Connected { connection: bench.connection });
            let Packet::Connect(connect) = bench.said().remove(0) else { panic!("no CONNECT") };
            run_ids.push(connect.run_id);
            bench.lose_connection();
        }
        assert_eq!(run_ids[0].is_some(), is_at_hub);
        assert_eq!(run_ids[0], run_ids[1]);
    }
}

#[test]
fn a_site_takes_a_flapping_link_to_its_hub_for_no_second_board() {
    for is_site in [false, true] {
        let mut bench = Bench::new(egress(Protocol::V5, Qos::ExactlyOnce));
        bench.wants_reports = is_site;
        for _ in 0..20 {
            bench.connack(true);
            bench.lose_connection();
        }
        assert_eq!(bench.events.contains(&"session-taken-over"), !is_site);
    }
}
