//! The expiry of idempotency keys, message ids and announcements, and the reuse of a key.

mod message_ids;

use std::time::Duration;

use fogfun_core::connector::OfferOutcome;
use fogfun_core::state::key::Key;
use fogfun_core::value::message::{Headers, METHOD};
use fogfun_http::connector::{CommitNotice, PostedRecord};

use super::bench::*;
use crate::io::{ConnectorIndex, ShellRequest};

fn bench() -> Bench {
    let mut bench = Bench::new(1, limits(), module(|context, text| context.egress(&OUT, text.to_owned())));
    bench.show_in_home_assistant("°C");
    bench
}

/// Posts a record, and returns whether it was taken for a repeat.
fn post(bench: &mut Bench, id: &str, key: &str) -> bool {
    outcome_of(bench, keyed(id, key)) == OfferOutcome::Repeated
}

fn keyed(id: &str, key: &str) -> PostedRecord {
    let target = address("test/a", id);
    let idempotency = Some((key.into(), 32));
    PostedRecord { target, value: "1".into(), headers: None, idempotency, reply_to: None }
}

fn outcome_of(bench: &mut Bench, record: PostedRecord) -> OfferOutcome {
    bench.take(record);
    bench.live();
    let [ShellRequest::DriverMessage { message, .. }] = &bench.heard_over_http()[..] else {
        panic!("no answer")
    };
    let Some(CommitNotice::Taken { taken, .. }) = message.get() else { panic!("no outcome") };
    taken.clone()
}

/// Lets days pass and the sweep finish. Returns the numbers of stored scopes and announcements.
fn after_days(bench: &mut Bench, days: u64) -> (usize, usize) {
    bench.pass_time(Duration::from_hours(24 * days));
    for _ in 0..20 {
        bench.commit();
        bench.fold();
    }
    (
        bench.stored(|key| matches!(key, Key::Seen { .. })),
        bench.stored(|key| matches!(key, Key::Announced { .. })),
    )
}

#[test]
fn keys_and_announcements_end_a_month_after_their_last_use() {
    let mut bench = bench();
    for id in 0..20 {
        assert!(!post(&mut bench, &id.to_string(), "first"));
    }
    assert_eq!(after_days(&mut bench, 30), (20, 20));
    assert!(post(&mut bench, "0", "first") && !post(&mut bench, "19", "second"));
    assert_eq!(after_days(&mut bench, 1), (2, 1));
    assert!(post(&mut bench, "19", "first") && !post(&mut bench, "2", "first"));
    bench.restart(3);
    assert_eq!(after_days(&mut bench, 31), (0, 0));
}

#[test]
fn a_key_with_another_body_or_method_is_refused_each_time() {
    let mut bench = bench();
    let mut offer = |body: &str, method: &str, trace: &str| {
        let mut headers = Headers::new();
        headers.push(METHOD, method.as_bytes());
        headers.push("header.traceparent", trace.as_bytes());
        let record = PostedRecord { value: body.into(), headers: Some(headers.into()), ..keyed("x", "key") };
        outcome_of(&mut bench, record)
    };
    assert_eq!(offer("1", "add", "a"), OfferOutcome::Accepted);
    for _ in 0..2 {
        assert_eq!(offer("2", "add", "a"), OfferOutcome::Reused);
        assert_eq!(offer("1", "take", "a"), OfferOutcome::Reused);
    }
    assert_eq!(offer("1", "add", "b"), OfferOutcome::Repeated);
    assert!(bench.status(0).dead_letter_piles.is_empty());
}

#[test]
fn a_key_that_is_used_between_the_sweep_and_the_cut_stays() {
    let mut bench = bench();
    post(&mut bench, "x", "first");
    bench.fold();
    bench.pass_time(Duration::from_hours(24 * 40));
    bench.commit();
    post(&mut bench, "x", "second");
    assert_eq!(after_days(&mut bench, 0), (1, 1));
    assert!(post(&mut bench, "x", "second"));
}

#[test]
fn keys_of_released_versions_still_count_and_get_an_end() {
    let mut bench = bench();
    for id in ["x", "y"] {
        let key = Key::Seen { id, scope: b"http\0test/a" }.to_vec();
        let value = xxhash_rust::xxh3::xxh3_64(b"old").to_be_bytes().to_vec();
        let worker = &mut bench.workers[0];
        worker.storage.write(key, Some(value));
    }
    bench.commit();
    bench.restart(1);
    assert!(post(&mut bench, "x", "old"));
    assert_eq!(after_days(&mut bench, 20), (2, 0));
    assert_eq!(after_days(&mut bench, 20), (1, 0));
    assert_eq!(after_days(&mut bench, 20), (0, 0));
}

#[test]
fn an_ingress_keeps_its_message_ids_while_its_broker_is_away() {
    let mut bench = bench();
    for id in ["test/in", "test/removed"] {
        let key = Key::Seen { id, scope: b"in/x" };
        bench.workers[0].drive(bench.now, ConnectorIndex(0), |_, port| {
            assert!(port.keys().remember(&key, &[1; 8]).is_empty())
        });
    }
    assert_eq!(after_days(&mut bench, 100), (1, 0));
    assert_eq!(bench.stored(|key| matches!(key, Key::Seen { id: "test/in", .. })), 1);
}
