//! What `status` learns of a program's methods.

use std::sync::Arc;

use fogfun_core::admin::{MethodStatus, SkippedId};
use fogfun_core::value::message::{Headers, Message};

use super::*;

/// The fields with which a reply says that its first message was skipped for the reason `why`.
const SKIPS_FIRST: &[u8] = b"\xc8\x3e\x01\xda\x3e\x07\x08\x00\x1a\x03why";

/// A bench whose program has declared its states.
fn started() -> (Bench, Endpoint) {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    bench.send(&address("program/a", "first"), "count");
    bench.settle();
    answer_all(&mut bench, &mut endpoint);
    (bench, endpoint)
}

fn send_record(bench: &mut Bench, id: &str, method: &str) {
    let mut headers = Headers::new();
    headers.push("method", method.as_bytes());
    let target = address("program/a", id);
    let group = target.key_group();
    let message =
        Message { target, caller: None, argument: "count".into(), headers: Some(Arc::new(headers)) };
    bench.workers[0].deliver(bench.now, group, message.into());
    bench.settle();
}

fn reply_with(bench: &mut Bench, fields: &[u8]) {
    bench.end_call(|_| answered(200, Some("application/octet-stream"), fields.to_vec()));
    bench.settle();
}

fn method(bench: &mut Bench, name: &str) -> MethodStatus {
    let mut methods = bench.status(0).endpoints.into_iter().flat_map(|endpoint| endpoint.methods);
    methods.find(|method| method.name == name).unwrap_or_default()
}

#[test]
fn a_skipped_record_counts_for_its_own_method_until_the_code_is_reloaded() {
    let (mut bench, _) = started();
    for (name, reply) in [("plug", SKIPS_FIRST), ("door", b""), ("plug", SKIPS_FIRST), ("door", SKIPS_FIRST)]
    {
        send_record(&mut bench, "x", name);
        reply_with(&mut bench, reply);
    }
    let plug = method(&mut bench, "plug");
    assert_eq!((plug.skipped, plug.has_taken_record, plug.skip_reason.as_deref()), (2, false, Some("why")));
    assert!(method(&mut bench, "door").has_taken_record);
    bench.tell(0, WorkerInput::Broadcast(Broadcast::Reloaded));
    assert_eq!(method(&mut bench, "plug").skipped, 0);
}

#[test]
fn kept_records_of_sites_have_a_bounded_group_that_closes_no_intake() {
    const KEEPS_FIRST: &[u8] = b"\xc8\x3e\x01\xda\x3e\x09\x08\x00\x1a\x03why\x20\x01";
    let (mut bench, _) = started();
    bench.wait_when_full();
    let letters_max = bench.limits.dead_letters_max as u64;
    for reply in [vec![SKIPS_FIRST], vec![KEEPS_FIRST; bench.limits.dead_letters_max + 2]].concat() {
        send_record(&mut bench, "x", "plug");
        reply_with(&mut bench, reply);
        bench.live();
    }
    bench.restart(1);
    let status = bench.status(0);
    let groups: Vec<_> =
        status.dead_letter_piles.iter().map(|it| (&*it.kind, it.letters, it.dropped)).collect();
    assert_eq!(groups, [("skipped", letters_max, 2)]);
    assert_eq!(status.intake_closed, None);
}

#[test]
fn the_recent_skips_are_bounded_and_end_with_a_record_that_the_method_takes() {
    let (mut bench, _) = started();
    let mut recent_after = |reply: &[u8], times: usize| {
        for _ in 0..times {
            send_record(&mut bench, "x", "plug");
            reply_with(&mut bench, reply);
            bench.commit();
        }
        method(&mut bench, "plug").recent_skips_ms.len()
    };
    assert_eq!(recent_after(b"", 1), 0);
    assert_eq!(recent_after(SKIPS_FIRST, MethodStatus::RECENT_RECORDS + 1), MethodStatus::RECENT_RECORDS);
    assert_eq!(recent_after(b"", 1), 0);
}

#[test]
fn an_id_whose_recent_records_were_all_skipped_is_named_whatever_other_ids_send() {
    let (mut bench, _) = started();
    let mut ids_after = |id: &str, reply: &[u8]| {
        send_record(&mut bench, id, "plug");
        reply_with(&mut bench, reply);
        bench.commit();
        let ids = method(&mut bench, "plug").skipped_ids;
        Vec::from_iter(ids.into_iter().map(|it| format!("{} of {}: {}", it.records, it.id, it.reason)))
    };
    for _ in 1..SkippedId::RECORDS_MIN {
        ids_after("ash", SKIPS_FIRST);
        assert!(ids_after("elm", b"").is_empty());
    }
    // These exceed the bound.
    for number in 0..300 {
        ids_after(&number.to_string(), SKIPS_FIRST);
    }
    assert_eq!(ids_after("ash", SKIPS_FIRST), ["10 of ash: why"]);
    assert!(ids_after("ash", b"").is_empty());
}

#[test]
fn an_unused_attribute_is_listed_once() {
    let (mut bench, _) = started();
    for id in ["x", "y"] {
        send_record(&mut bench, id, "plug");
        reply_with(&mut bench, b"\xe2\x3e\x06\x0a\x01s\x12\x01a");
    }
    let [unused] = &bench.status(0).endpoints[0].unused_attributes[..] else { panic!("one attribute") };
    assert_eq!([&unused.function_type, &unused.state, &unused.attribute], ["program/a", "s", "a"]);
}

#[test]
fn an_id_waits_through_a_timeout_and_a_probe_until_its_message_is_answered() {
    let (mut bench, mut endpoint) = started();
    let answered_ms = bench.status(0).endpoints[0].answered_ms;
    bench.pass_time(Duration::from_secs(1));
    let since_ms = bench.now.as_millis();
    send_record(&mut bench, "x", "plug");
    bench.pass_time(Duration::from_secs(120));
    bench.end_call(|_| failed(AttemptFailureKind::TimedOut));
    bench.pass_time(Duration::from_secs(60));
    bench.settle();
    assert!(bench.end_call(|body| endpoint.answer(body)).invocations.is_empty());
    bench.settle();
    assert_eq!(method(&mut bench, "plug").waiting_since_ms, [since_ms]);
    assert_eq!(bench.status(0).endpoints[0].answered_ms, answered_ms);
    bench.end_call(|_| answered(500, None, Vec::new()));
    assert_eq!(method(&mut bench, "plug").waiting, 0);
}

#[test]
fn a_slow_call_is_remembered_unless_it_has_waited_for_a_start() {
    let (mut bench, _) = started();
    for name in ["restarted", "slow"] {
        send_record(&mut bench, "x", name);
        bench.pass_time(Duration::from_secs(40));
        if name == "restarted" {
            let endpoint = bench.calls[0].1.endpoint;
            bench.tell(0, WorkerInput::Broadcast(Broadcast::Serving(endpoint, ProcessIndex(0))));
        }
        reply_with(&mut bench, b"");
    }
    let longest = ["restarted", "slow"].map(|name| method(&mut bench, name).longest_ms);
    assert_eq!(longest, [None, Some(40_000)]);
}
