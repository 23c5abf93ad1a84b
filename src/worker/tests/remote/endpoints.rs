//! Endpoints that break, hang or fail, and which messages are blamed for it.

use super::*;

#[test]
fn a_message_on_which_the_connection_closes_is_a_dead_letter_with_others_beside_it_and_without() {
    for is_alone in [false, true] {
        let mut bench = bench(&Ear::default(), 1);
        let mut endpoint = endpoint();
        for text in ["count", "closes", "count"] {
            bench.send(&address("remote/a", "x"), text);
        }
        for _ in 0..10 {
            if !is_alone {
                bench.send(&address("remote/a", "y"), "count");
            }
            answer_for(&mut bench, Duration::from_secs(1), |body| match says(body, "closes") {
                true => failed(AttemptFailureKind::Broken),
                false => endpoint.answer(body),
            });
        }
        assert_eq!(count(&mut bench, "x"), long(2), "alone: {is_alone}");
        let letters = bench.events_of("dead-letter");
        assert!(letters.len() == 1 && letters[0].contains("the connection broke"), "{letters:?}");
    }
}

#[test]
fn a_dead_letter_keeps_its_functions_error_if_the_last_attempt_breaks() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    bench.send(&address("remote/a", "x"), "own");
    bench.send(&address("remote/a", "x"), "closes");
    let mut error = Some(answered(500, Some("text/plain"), b"its own fault".to_vec()));
    answer_for(&mut bench, Duration::from_secs(20), |body| match (says(body, "own"), says(body, "closes")) {
        (false, false) => endpoint.answer(body),
        (true, false) => error.take().unwrap_or(failed(AttemptFailureKind::Broken)),
        (_, true) => failed(AttemptFailureKind::Broken),
    });
    let letters = bench.events_of("dead-letter");
    let [first, second] = &letters[..] else { panic!("{letters:?}") };
    assert!(first.contains("the connection broke") && first.contains("its own fault"), "{first}");
    assert!(!second.contains("its own fault"), "{second}");
}

#[test]
fn where_every_connection_closes_the_endpoint_is_down_and_no_message_is_given_up() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    for id in ["x", "y", "z"] {
        bench.send(&address("remote/a", id), "count");
    }
    // As a container's proxy does while the container is away.
    answer_for(&mut bench, Duration::from_secs(600), |_| failed(AttemptFailureKind::Broken));
    assert!(bench.events_of("dead-letter").is_empty());
    assert!(!bench.events_of("endpoint-down").is_empty());
    answer_for(&mut bench, Duration::from_secs(2), |body| endpoint.answer(body));
    assert_eq!([count(&mut bench, "x"), count(&mut bench, "z")], [long(1), long(1)]);
}

#[test]
fn a_first_answer_that_does_not_come_delays_other_addresses_only_briefly() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    for id in ["slow", "b", "c"] {
        bench.send(&address("remote/a", id), "count");
    }
    bench.settle();
    assert_eq!(bench.calls.len(), 1);
    bench.calls.clear();
    bench.pass_time(Duration::from_secs(1));
    bench.settle();
    answer_all(&mut bench, &mut endpoint);
    assert_eq!([count(&mut bench, "b"), count(&mut bench, "c")], [long(1), long(1)]);
}

#[test]
fn who_waits_for_a_probe_is_not_held_for_a_leader_who_waits_behind_him() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    let pass = |bench: &mut Bench, millis| {
        bench.pass_time(Duration::from_millis(millis));
        bench.settle();
    };
    bench.send(&address("remote/a", "x"), "count");
    bench.settle();
    bench.end_call(|_| failed(AttemptFailureKind::Unreachable));
    bench.send(&address("remote/a", "y"), "count");
    // Now y leads, and x waits for the next probe on its own.
    pass(&mut bench, 1_000);
    pass(&mut bench, 300);
    assert!(says(&bench.calls[0].1.body, "y"));
    bench.end_call(|_| failed(AttemptFailureKind::TimedOut));
    // y leads again, behind x.
    pass(&mut bench, 100);
    pass(&mut bench, 1_000);
    answer_all(&mut bench, &mut endpoint);
    assert_eq!([count(&mut bench, "x"), count(&mut bench, "y")], [long(1), long(1)]);
}

#[test]
fn messages_that_hang_keep_no_endpoint_down_that_answers() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    bench.send(&address("remote/a", "hangs"), "count");
    bench.settle();
    bench.end_call(|_| failed(AttemptFailureKind::TimedOut));
    bench.send(&address("remote/a", "good"), "count");
    bench.settle();
    assert!(bench.calls.is_empty(), "the endpoint seems to be down");
    bench.pass_time(Duration::from_secs(1));
    bench.settle();
    let asked = bench.end_call(|body| endpoint.answer(body));
    assert!(asked.invocations.is_empty(), "a knock, which cannot hang");
    bench.settle();
    bench.calls.retain(|(_, call)| !says(&call.body, "hangs"));
    answer_all(&mut bench, &mut endpoint);
    assert_eq!(count(&mut bench, "good"), long(1));
}

#[test]
fn once_the_states_are_known_no_address_waits_for_the_first_to_be_done() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    for id in ["slow", "b", "c"] {
        bench.send(&address("remote/a", id), "count");
    }
    bench.settle();
    bench.end_call(|body| endpoint.answer(body));
    bench.settle();
    let slow = bench.calls.iter().position(|(_, call)| says(&call.body, "slow")).unwrap();
    bench.calls.remove(slow);
    answer_all(&mut bench, &mut endpoint);
    assert_eq!([count(&mut bench, "b"), count(&mut bench, "c")], [long(1), long(1)]);
    assert_eq!(endpoint.negotiated, 1);
}

#[test]
fn a_function_that_hangs_leaves_places_to_the_others_at_its_url() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    bench.send(&address("shared/hangs", "quick"), "count");
    bench.settle();
    answer_all(&mut bench, &mut endpoint);
    for id in 0..40 {
        bench.send(&address("shared/hangs", &id.to_string()), "count");
    }
    bench.settle();
    // Neither another function nor an address that was quick before waits.
    for function_type in ["shared/other", "shared/hangs"] {
        bench.send(&address(function_type, "quick"), "count");
        bench.settle();
        let (_, call) = bench.calls.last().unwrap();
        assert!(says(&call.body, "quick"), "{function_type}");
    }
    let status = &bench.status(0).endpoints[0];
    assert_eq!((status.in_flight, status.places, status.waiting), (7, 8, 35));
}

#[test]
fn how_many_messages_have_an_answer_that_fits_is_learnt() {
    const LETTERS: usize = 5_000;
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    for _ in 0..LETTERS {
        bench.send(&address("shared/a", "x"), "count");
    }
    bench.settle();
    let mut runs = 0;
    while !bench.calls.is_empty() {
        let invocations = bench.end_call(|body| match body.len() {
            ..5_000 => endpoint.answer(body),
            _ => failed(AttemptFailureKind::TooLarge),
        });
        runs += invocations.invocations.len();
        bench.settle();
    }
    assert_eq!(bench.status(0).messages_waiting, 0);
    assert!(runs < LETTERS * 3 / 2, "{runs} runs");
}

#[test]
fn errors_of_a_whole_endpoint_are_no_errors_of_its_messages() {
    const IDS: [&str; 5] = ["a", "b", "c", "d", "e"];
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    let send = |bench: &mut Bench| {
        for id in IDS {
            bench.send(&address("remote/a", id), "count");
        }
    };
    send(&mut bench);
    answer_for(&mut bench, Duration::from_secs(1), |body| endpoint.answer(body));
    for _ in 0..20 {
        send(&mut bench);
        answer_for(&mut bench, Duration::from_secs(1), |_| answered(500, None, b"no such module".to_vec()));
    }
    assert_eq!(bench.events_of("dead-letter"), [""; 0]);
    assert!(bench.events_of("endpoint-failing")[0].contains("no such module"));
    answer_for(&mut bench, Duration::from_secs(5), |body| endpoint.answer(body));
    for id in IDS {
        assert_eq!(count(&mut bench, id), long(21));
    }
    let up = bench.events_of("endpoint-up");
    assert!(up.len() == 1 && up[0].contains("http://endpoint/a"), "{up:?}");
}

#[test]
fn a_function_whose_calls_fail_slowly_is_soon_known_to_fail_for_every_id() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    for id in 0..200 {
        bench.send(&address("remote/a", &id.to_string()), "bad");
    }
    bench.settle();

    // The calls take turns, as in a program with one thread. Each takes a quarter of a second.
    for _ in 0..40 {
        bench.pass_time(Duration::from_millis(250));
        bench.end_call(|body| endpoint.answer(body));
        bench.settle();
    }

    assert_eq!(bench.status(0).endpoints[0].failing.len(), 1);
    assert_eq!(bench.events_of("dead-letter"), [""; 0]);
}

#[test]
fn messages_that_are_all_bad_do_not_stop_their_function_for_ever() {
    const IDS: [&str; 5] = ["a", "b", "c", "d", "e"];
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    for id in IDS {
        bench.send(&address("remote/a", id), "bad");
        bench.send(&address("remote/a", id), "count");
    }
    answer_for(&mut bench, Duration::from_secs(40), |body| endpoint.answer(body));
    assert_eq!(bench.events_of("dead-letter").len(), IDS.len());
    for id in IDS {
        assert_eq!(count(&mut bench, id), long(1));
    }
}

#[test]
fn an_endpoint_that_is_up_again_is_told_once_with_how_long_it_was_down_and_who_waited() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    for id in ["x", "y", "z"] {
        bench.send(&address("remote/a", id), "count");
    }
    answer_for(&mut bench, Duration::from_secs(60), |_| failed(AttemptFailureKind::Unreachable));
    assert!(bench.events_of("endpoint-up").is_empty());
    answer_for(&mut bench, Duration::from_secs(2), |body| endpoint.answer(body));
    let up = bench.events_of("endpoint-up");
    assert!(up.len() == 1 && up[0].ends_with(" s; messages for 3 ids had to wait"), "{up:?}");
    let is_long = ["59", "60"].iter().any(|time| up[0].contains(&format!("/a answers again after {time} s")));
    assert!(is_long, "{up:?}");
}

#[test]
fn after_an_outage_of_replicas_no_address_waits_for_the_call_of_another() {
    let ear = Ear::default();
    let mut bench = bench(&ear, 1);
    bench.send(&address("remote/a", "a"), "count");
    bench.settle();
    let replicas = bench.calls[0].1.endpoint;
    answer_all(&mut bench, &mut endpoint());
    for id in ["a", "b"] {
        bench.send(&address("remote/a", id), "count");
    }
    bench.settle();
    while !bench.calls.is_empty() {
        bench.end_call(|_| failed(AttemptFailureKind::Unreachable));
        bench.settle();
    }
    bench.tell(0, WorkerInput::Broadcast(Broadcast::Serving(replicas, ProcessIndex(0))));
    bench.settle();
    assert_eq!(bench.calls.len(), 2);
}

#[test]
fn a_batch_that_a_proxy_refuses_is_split_and_its_large_message_waits_alone() {
    let mut bench = bench(&Ear::default(), 1);
    let mut endpoint = endpoint();
    for text in ["count", "count", "oversized"] {
        bench.send(&address("remote/a", "x"), text);
    }
    for _ in 0..10 {
        bench.send(&address("remote/a", "y"), "count");
        answer_for(&mut bench, Duration::from_secs(1), |body| match says(body, "oversized") {
            true => failed(AttemptFailureKind::Refused),
            false => endpoint.answer(body),
        });
    }
    let status = bench.status(0);
    assert_eq!((status.messages_waiting, status.endpoints[0].down_since_ms), (1, None));
    assert!(status.endpoints[0].refused.is_some() && bench.events_of("dead-letter").is_empty());
    assert_eq!((count(&mut bench, "x"), count(&mut bench, "y")), (long(2), long(10)));
}

#[test]
fn when_functions_begin_to_serve_the_backoff_ends() {
    let ear = Ear::default();
    let mut endpoint = endpoint();
    let mut bench = bench(&ear, 1);
    for id in ["a", "b", "c"] {
        bench.send(&address("remote/a", id), "count");
    }
    bench.settle();
    while !bench.calls.is_empty() {
        bench.end_call(|_| failed(AttemptFailureKind::Unreachable));
        bench.settle();
    }
    let called = bench.calls.len();
    for index in 0..3 {
        let endpoint = fogfun_core::remote::call::EndpointIndex(index);
        bench.tell(0, WorkerInput::Broadcast(Broadcast::Serving(endpoint, ProcessIndex(0))));
    }
    bench.settle();
    assert_eq!((called, bench.calls.is_empty()), (0, false), "without any time having passed");
    answer_all(&mut bench, &mut endpoint);
    assert!(["a", "b", "c"].iter().all(|id| count(&mut bench, id) == long(1)));
}
