//! What `serve` answers to the stand-in, without a node.

use embassy_time::Instant;
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::connector::flink_move::FAILED;
use fogfun_core::remote::request::encode_request;
use fogfun_core::remote::server::BatchRequest;
use fogfun_core::state::value::{Envelope, decode_dead_letter, decode_unsent};
use fogfun_flink::files::{NAMESPACES, tag_of};
use fogfun_flink::parcel::Parcel;
use fogfun_flink::serve::OpenRequest;

use super::job::Job;
use super::*;

pub(super) fn send(job: &mut Job, function_type: &TypeName, id: &str, texts: &[&str]) {
    for text in texts {
        job.send(Address::new(function_type.clone(), id).unwrap(), (*text).to_owned().into());
    }
}

/// Runs the job, and returns each result's text or dead letter's reason.
pub(super) fn run(job: &mut Job) -> Vec<String> {
    job.run();
    let describe = |(_, _, value): (_, _, Vec<u8>)| {
        let Ok(Parcel::Message(message)) = Parcel::decode(&value) else { panic!() };
        match decode_unsent(&message).unwrap() {
            (_, Envelope { value: argument, .. }) if argument.typename == FAILED => {
                format!("dead: {}", decode_dead_letter(argument.bytes()).unwrap().reason)
            }
            (target, Envelope { value: argument, .. }) => {
                argument.get().unwrap_or_else(|_| format!("to {target}"))
            }
        }
    };
    job.commit().into_iter().map(describe).collect()
}

#[track_caller]
pub(super) fn assert_begin(results: &[String], expected: &[&str]) {
    let matches = results.iter().zip(expected).all(|(result, expected)| result.starts_with(expected));
    assert!(matches && results.len() == expected.len(), "{results:?}");
}

#[test]
fn a_message_that_fails_or_panics_has_no_effects_and_its_batch_goes_on() {
    let mut job = Job::new(application(""));
    send(&mut job, &COUNTER, "a", &["fail 9", "panic 0", "time 0"]);
    assert_begin(&run(&mut job), &["dead: it is too early", "dead: ", "0"]);
    assert!(job.state.values.is_empty());
}

#[test]
fn an_entry_expires_and_then_leaves_flink_without_a_further_message() {
    let mut job = Job::new(application(""));
    send(&mut job, &COUNTER, "a", &["note 1", "note 2"]);
    run(&mut job);
    for (now_ms, expected) in [(99_000, "Some(2)"), (100_000, "None")] {
        job.now_ms = now_ms;
        send(&mut job, &COUNTER, "a", &["recall 0"]);
        assert_eq!(run(&mut job), [expected]);
    }
    assert!(job.state.values.is_empty() && job.state.timers.is_empty());
}

#[test]
fn a_function_sees_the_wall_clock_in_the_zone_of_the_module() {
    let mut job = Job::new(application("\n---\nkind: fogfun.time.v1/settings\nspec: {timeZone: Asia/Tokyo}"));
    job.now_ms = 5_000;
    send(&mut job, &COUNTER, "a", &["date 0"]);
    assert_eq!(run(&mut job), ["2026-01-01T09:00:05"]);
}

#[test]
fn a_function_sees_no_time_before_its_last_write() {
    let mut job = Job::new(application(""));
    job.now_ms = 5_000;
    send(&mut job, &COUNTER, "a", &["grow 1"]);
    run(&mut job);
    job.now_ms = 4_000;
    send(&mut job, &COUNTER, "a", &["time 0"]);
    assert_eq!(run(&mut job), ["5000"]);
}

#[test]
fn an_address_cannot_outgrow_its_bound() {
    let mut job = Job::new(application(""));
    send(&mut job, &COUNTER, "a", &["grow 9000", "grow 9000", "grow 10", "time 0"]);
    assert_begin(&run(&mut job), &["dead: on Flink the state of an address must not exceed", "0"]);
    assert!(job.state.values.values().all(|state| (9_010..9_300).contains(&state.value.len())));
}

#[test]
fn a_token_that_is_in_use_is_replaced() {
    let mut job = Job::new(application(""));
    send(&mut job, &COUNTER, "a", &["watch 10", "watch 20"]);
    run(&mut job);
    send(&mut job, &COUNTER, "a", &["watch 30"]);
    run(&mut job);
    assert_eq!(job.state.timers.iter().map(|timer| timer.0).collect::<Vec<_>>(), [30]);
}

#[test]
fn a_reply_to_a_waiting_client_goes_to_the_node() {
    let mut job = Job::new(application(""));
    let caller = Address::new(REPLY_TYPE, "7").ok();
    let envelope = Envelope::new(caller, "reply 1".to_owned().into(), None);
    job.read("a", &Parcel::message(&Address::new(COUNTER, "a").unwrap(), &envelope).encode());
    assert_eq!(run(&mut job), ["to fogfun/http/7"]);
}

#[test]
fn the_door_passes_on_nothing_at_which_flink_would_fail() {
    let mut job = Job::new(application(""));
    let envelope = Envelope::new(None, "time 0".to_owned().into(), None);
    let stranger = Address::new(TypeName::from_static("no/endpoint"), "a").unwrap();
    for record in [Parcel::message(&stranger, &envelope).encode(), b"junk".to_vec(), Vec::new()] {
        job.read("a", &record);
    }
    let not_parcel = "dead: the record is not a parcel";
    assert_begin(&run(&mut job), &["dead: the application has no such function", not_parcel, not_parcel]);
}

#[test]
fn only_the_bad_messages_of_a_remote_function_are_given_up() {
    let mut job = Job::new(application(""));
    send(&mut job, &FAR, "a", &["one", "fail", "two", "close", "three"]);
    assert_begin(&run(&mut job), &["1 one", "dead: ", "2 two", "dead: ", "3 three"]);
    assert!(job.refusals.is_empty());
}

#[test]
fn a_message_that_ends_its_program_is_given_up_unless_the_program_stays_down() {
    let mut job = Job::new(application(""));
    job.step_ms = 500;
    job.restart_ms = 30_000;
    send(&mut job, &FAR, "a", &["one", "close", "two"]);
    assert_begin(&run(&mut job), &["1 one", "dead: ", "2 two"]);
    assert!(job.refusals.is_empty());
    job.restart_ms = 100_000;
    send(&mut job, &FAR, "a", &["close"]);
    assert!(run(&mut job).is_empty() && job.refusals.len() == 1);
}

#[test]
fn messages_for_an_endpoint_that_is_down_wait_in_flink() {
    let mut job = Job::new(application(""));
    job.far = None;
    send(&mut job, &FAR, "a", &["one"]);
    for _ in 0..20 {
        job.now_ms += 60_000;
        assert!(run(&mut job).is_empty());
    }
    job.far = Some(far(&[]));
    assert_eq!((run(&mut job), job.refusals.len()), (vec!["1 one".to_owned()], 20));
}

#[test]
fn flink_learns_nothing_of_the_states_that_a_function_declares() {
    let mut job = Job::new(application(""));
    for (count, state) in (1..).zip([("batch", i64::TYPENAME), ("batch", "com.example/types/Foo")]) {
        job.crash();
        job.far = Some(far(&[state]));
        send(&mut job, &FAR, "a", &["one"]);
        assert_eq!(run(&mut job), [format!("{count} one")]);
    }
    assert!(job.state.values.keys().all(|(_, name)| name == "fogfun_state"));
}

#[test]
fn bad_messages_for_many_ids_hold_flink_up_only_briefly() {
    let mut job = Job::new(application(""));
    (0..50).for_each(|id| send(&mut job, &FAR, &id.to_string(), &["fail"]));
    let at_once = run(&mut job).len();
    job.now_ms += 31_000;
    assert!(at_once < 50 && at_once + run(&mut job).len() == 50);
}

#[test]
fn a_message_that_always_times_out_is_a_dead_letter() {
    let mut job = Job::new(application(""));
    send(&mut job, &FAR, "a", &["hang", "one"]);
    assert_begin(&run(&mut job), &["dead: ", "1 one"]);
}

#[test]
fn a_batch_that_would_outlast_flinks_patience_ends_with_dead_letters() {
    let mut job = Job::new(application(""));
    job.step_ms = 3_600_000;
    send(&mut job, &COUNTER, "a", &["time 0"; 9]);
    assert_begin(&run(&mut job), &[&["0"; 8][..], &["dead: its batch took too long"]].concat());
}

#[test]
fn a_message_for_a_namespace_that_flink_lacks_is_a_dead_letter() {
    let mut job = Job::new(application(""));
    job.path = format!("/{NAMESPACES}{}/0", tag_of("far"));
    let envelope = Envelope::new(None, "time 0".to_owned().into(), None);
    job.read("a", &Parcel::message(&Address::new(COUNTER, "a").unwrap(), &envelope).encode());
    send(&mut job, &COUNTER, "b", &["operated 1"]);
    send(&mut job, &FAR, "c", &["one"]);
    let lacks = "dead: Flink's module lacks this namespace";
    assert_begin(&run(&mut job), &[lacks, lacks, "1 one"]);
}

#[test]
fn a_call_that_hangs_is_named_after_ten_seconds() {
    let mut endpoint = application("").flink_endpoint().unwrap();
    let envelope = Envelope::new(None, "one".to_owned().into(), None);
    let target = Address::new(FAR, "a").unwrap();
    let body = encode_request(&target, [("fogfun_state", None)].into_iter(), [&envelope].into_iter());
    let mut exchange = OpenRequest::new(&endpoint, BatchRequest::decode(&body).unwrap(), 0);
    exchange.advance(&mut endpoint, Instant::MIN, None);
    assert_eq!(endpoint.trouble(Instant::from_secs(9)), None);
    assert_eq!(endpoint.trouble(Instant::from_secs(12)).unwrap(), "far/counter/a has not answered for 12 s");
    drop(exchange);
    assert_eq!(endpoint.trouble(Instant::from_secs(13)), None);
}

#[test]
fn functions_that_would_share_their_state_are_refused() {
    let module = functions().function("a.b/c", || echo).function("a/b.c", || echo);
    assert!(link(module, KAFKA).deployment().err().unwrap().to_string().contains("`a.b.c`"));
}

#[test]
fn without_a_node_flink_reads_and_writes_the_topics_of_the_module() {
    let mut job = Job::new(link(functions(), KAFKA));
    for value in [&b"one"[..], b"\xff", b"fail", b"two"] {
        job.send(Address::new(FAR, "a").unwrap(), TypedValue::new("fogfun.topics/far", value));
    }
    job.run();
    let records = job.commit().into_iter();
    let records: Vec<_> =
        records.map(|it| format!("{} {} {}", it.0, it.1, String::from_utf8(it.2).unwrap())).collect();
    let dead = "test-in.dead-letters a {";
    assert_begin(&records, &["out a 1 one", dead, dead, "out a 2 two"]);
    assert!(records[2].contains("this message fails"), "{records:?}");
}

#[test]
fn without_a_node_what_needs_one_is_refused_by_name() {
    let module = functions().operation("test/operation", |request: &TypedValue| Ok(request.clone()));
    let mqtt = "---\nkind: fogfun.mqtt.v1/egress\nspec: {id: test/lamp, address: 'mqtt://broker'}\n";
    let error = link(module, &format!("{KAFKA}{mqtt}")).deployment().err().unwrap().to_string();
    assert!(error.contains("`test/lamp`") && error.contains("the operation `test/operation`"), "{error}");
}
