//! A worker's memory use, and its progress when the account is full.

use std::sync::Arc;
use std::time::Duration;

use fogfun_core::function::{FunctionError, PersistedTable, PersistedValue};
use fogfun_core::limits::WorkerLimits;
use fogfun_core::state::value::Envelope;
use fogfun_core::value::message::Headers;
use fogfun_core::value::{TypedValue, UnknownFields};
use fogfun_http::connector::PostedRecord;
use fogfun_mqtt::record::MqttRecord;

use super::bench::*;
use crate::io::{Broadcast, WorkerInput};

fn tight() -> WorkerLimits {
    WorkerLimits {
        memory_bytes: 64 * 1024,
        sizes: super::bench::with_effects(16 * 1024),
        channel_bytes: 300,
        ..limits()
    }
}

fn is_open(bench: &mut Bench) -> bool {
    bench.status(0).connectors.iter().all(|connector| connector.intake_open)
}

#[test]
fn what_comes_in_while_an_epoch_is_in_flight_fills_one_frame_and_no_more() {
    let limits = WorkerLimits { epoch_bytes: 16 * 1024, ..limits() };
    let mut bench = Bench::new(1, limits, module(|_, _| Ok(())));
    let x = address("test/a", "x");
    bench.send(&x, "the first");
    bench.cut();
    while bench.counter(0, "epoch-full") == 0 {
        let value = "x".repeat(100).into();
        bench.take(PostedRecord {
            target: x.clone(),
            value,
            headers: None,
            idempotency: None,
            reply_to: None,
        });
    }
    assert_eq!(bench.counter(0, "intake-closed"), 0);
    assert!(!bench.run(0, 1), "nothing is invoked either");
    bench.gather();
    bench.tell_committed();
    assert!(bench.run(0, 1));
    let before = bench.log_bytes();
    bench.commit();
    let bytes = bench.log_bytes() - before;
    assert!((4 * 1024..=16 * 1024).contains(&bytes), "{bytes}");
}

#[test]
fn a_state_that_each_call_overwrites_counts_once_towards_its_epoch() {
    const HISTORY: PersistedValue<String> = PersistedValue::new("history");
    let limits = WorkerLimits { epoch_bytes: 16 * 1024, ..limits() };
    let mut bench = Bench::new(1, limits, module(|context, _| HISTORY.set(context, "x".repeat(4_000))));
    let x = address("test/a", "x");
    bench.send(&x, "the first");
    bench.cut();

    for _ in 0..20 {
        bench.send(&x, "another");
        assert!(!bench.run(0, 100), "the call is not put off");
    }
    assert_eq!(bench.counter(0, "epoch-full"), 0);
}

#[test]
fn a_full_log_closes_the_intake_and_stops_invocations() {
    let mut bench = Bench::new(1, limits(), module(|_, _| Ok(())));
    bench.send(&address("test/a", "x"), "waits");
    bench.tell(0, WorkerInput::Broadcast(Broadcast::LogFull(true)));
    assert!(!is_open(&mut bench) && !bench.run(0, 1));
    assert_eq!(bench.status(0).messages_waiting, 1);
    bench.tell(0, WorkerInput::Broadcast(Broadcast::LogFull(false)));
    assert!(is_open(&mut bench));
    bench.run(0, 1);
    assert_eq!(bench.status(0).messages_waiting, 0);
}

#[test]
fn a_start_with_a_full_log_invokes_nothing_in_its_first_turn() {
    let mut bench = Bench::new(1, limits(), module(|_, _| Ok(())));
    bench.send(&address("test/a", "x"), "waits");
    bench.commit();
    bench.is_log_full = true;
    bench.restart(1);
    assert!(!is_open(&mut bench) && !bench.run(0, 1));
    assert_eq!(bench.status(0).messages_waiting, 1);
}

#[test]
fn a_long_mailbox_is_spilled_and_comes_back_in_order_with_its_counts() {
    let ear = Ear::default();
    let heard = ear.clone();
    let mut bench = Bench::new(
        1,
        tight(),
        module(move |context, text| {
            heard.hear(context, text);
            Ok(())
        }),
    );
    let target = address("test/a", "x");
    for number in 0..300 {
        bench.send(&target, number.to_string());
    }
    bench.commit();
    assert!(bench.fold_wanted);
    bench.fold();
    let status = bench.status(0);
    assert!(status.messages_spilled > 100, "{status:?}");
    assert_eq!(status.messages_waiting, 300);
    for number in 300..320 {
        bench.send(&target, number.to_string());
    }
    assert_eq!(bench.status(0).messages_waiting, 320);
    for _ in 0..40 {
        bench.run(0, 4);
    }
    assert_eq!(bench.status(0).messages_waiting, 160);
    bench.commit();
    bench.restart(1);
    assert_eq!(bench.status(0).messages_waiting, 160);
    bench.live();
    let in_order: Vec<String> = (0..320).map(|number| format!("x {number}")).collect();
    assert_eq!(ear.take(), in_order);
    let status = bench.status(0);
    assert_eq!((status.messages_waiting, status.messages_spilled), (0, 0));
}

#[test]
fn nothing_is_invoked_in_vain_while_only_the_broker_can_make_room() {
    let mut bench = with_stalled_broker(64 * 1024);
    while percent(&mut bench) < 72 {
        overfill_outbox(&mut bench);
    }
    for id in 0..4 {
        bench.send(&address("test/a", &id.to_string()), "long");
    }
    for _ in 0..100 {
        bench.run(0, 16);
        bench.commit();
        bench.fold();
    }
    assert!(bench.status(0).messages_waiting > 0);
    let waited = bench.counter(0, "waited-for-memory");
    assert!((0..10).all(|_| !bench.run(0, 16)), "the worker rests");
    assert_eq!(bench.counter(0, "waited-for-memory"), waited);
}

#[test]
fn a_spilled_mailbox_is_read_back_a_part_of_the_account_at_a_time() {
    let mut bench = Bench::new(1, tight(), module(|_, _| Ok(())));
    for _ in 0..5 {
        for _ in 0..20 {
            bench.send(&address("test/a", "x"), format!("{:1000}", ""));
        }
        bench.commit();
        bench.fold();
    }
    assert!(bench.status(0).messages_spilled > 70);
    while bench.run(0, 1) {
        let status = bench.status(0);
        let percent = status.memory_bytes * 100 / status.memory_bytes_max;
        assert!(percent <= 40, "{percent} % with {} letters left", status.messages_waiting);
    }
    assert_eq!(bench.status(0).messages_waiting, 0);
}

#[test]
fn a_start_whose_account_is_full_grants_no_credit_until_a_fold() {
    let full = id_of(0, 2);
    let other = id_of(1, 2);
    let to_full = full.clone();
    let function = module(move |context, text| {
        if text == "tell" {
            context.send(address("test/a", &to_full), "told")?;
        }
        Ok(())
    });
    let mut bench = Bench::new(2, WorkerLimits { channel_bytes: 4 * 1024, ..tight() }, function);
    for _ in 0..30 {
        bench.send(&address("test/a", &full), format!("{:1000}", ""));
    }
    bench.commit();
    bench.restart(2);
    bench.send(&address("test/a", &other), "tell");
    bench.run(1, 1);
    assert_eq!((bench.status(1).messages_unsent, bench.under_way(1, 0)), (1, 0));
    bench.fold();
    bench.settle();
    assert_eq!(bench.status(1).messages_unsent, 0);
}

#[test]
fn letters_of_addresses_that_wait_do_not_keep_other_workers_waiting() {
    let target = id_of(0, 2);
    let other = id_of(1, 2);
    let function = module(move |context, text| match text {
        "tell" => {
            for _ in 0..3 {
                context.send(address("test/a", &target), "told")?;
            }
            Ok(())
        }
        "told" => Ok(()),
        _ => Err(FunctionError::new("not yet")),
    });
    let mut bench = Bench::new(2, tight(), function);
    // One message each, so no mailbox is long enough to spill.
    for id in ids_of(0, 2).skip(1).take(40) {
        bench.send(&address("test/a", &id), format!("{:300}", ""));
    }
    bench.run(0, 40);
    bench.send(&address("test/a", &other), "tell");
    bench.run(1, 1);
    bench.commit();
    bench.settle();
    assert!(bench.status(1).messages_unsent > 0, "letters fill their share");
    assert!(bench.fold_wanted);
    bench.fold();
    bench.settle();
    assert_eq!(bench.status(1).messages_unsent, 0);
}

const GONE: PersistedValue<i64> = PersistedValue::new("gone");

#[test]
fn two_addresses_that_flood_each_other_over_tiny_channels_come_to_the_end() {
    let left = id_of(0, 2);
    let right = id_of(1, 2);
    let other = {
        let left = left.clone();
        let right = right.clone();
        move |id: &str| if id == left { right.clone() } else { left.clone() }
    };
    // A message `n` makes two of `n - 1` to the other side, each of half a kilobyte.
    let mut bench = Bench::new(
        2,
        tight(),
        module(move |context, text| {
            let depth: u32 = text.trim().parse().unwrap();
            let count = GONE.get(context)?.unwrap_or(0);
            GONE.set(context, count + 1)?;
            for _ in 0..if depth == 0 { 0 } else { 2 } {
                context.send(
                    address("test/a", &other(context.self_address().id())),
                    format!("{:500}", depth - 1),
                )?;
            }
            Ok(())
        }),
    );
    for _ in 0..2 {
        bench.send(&address("test/a", &left), "9");
        bench.send(&address("test/a", &right), "9");
    }
    bench.live();
    let invocations: u64 = (0..2).map(|worker| bench.counter(worker, "invocations")).sum();
    assert_eq!(invocations, 4 * (1024 - 1), "{:?}", bench.statuses());
    for status in bench.statuses() {
        assert_eq!((status.messages_waiting, status.messages_unsent), (0, 0));
    }
}

#[test]
fn a_tree_of_messages_wider_than_memory_comes_to_its_end() {
    // Message `n` goes to addresses of their own, two for each.
    let mut bench = Bench::new(
        1,
        tight(),
        module(|context, text| {
            let node: u32 = text.trim().parse().unwrap();
            for child in [2 * node, 2 * node + 1] {
                if child < 1024 {
                    context.send(address("test/a", &(child % 100).to_string()), format!("{child:300}"))?;
                }
            }
            Ok(())
        }),
    );
    bench.send(&address("test/a", "1"), "1");
    bench.live();
    assert_eq!(bench.counter(0, "invocations"), 1023);
    assert_eq!(bench.status(0).messages_waiting, 0);
    assert!(bench.counter(0, "waited-for-memory") > 0, "nothing had to wait: nothing was shown");
}

const BIG: PersistedTable<u32, String> = PersistedTable::new("big");

#[test]
fn states_read_by_many_addresses_stay_within_the_account() {
    // Each address knows 10 KiB; the account holds six of them.
    let mut bench = Bench::new(
        1,
        tight(),
        module(|context, text| {
            if text == "fill" {
                for key in 0..10 {
                    BIG.set(context, &key, "z".repeat(1024))?;
                }
                return Ok(());
            }
            let entries = BIG.entries(context)?.len();
            assert_eq!(entries, 10);
            BIG.set(context, &0, "y".repeat(1024))
        }),
    );
    let ids: Vec<String> = (0..40).map(|number| number.to_string()).collect();
    for id in &ids {
        bench.send(&address("test/a", id), "fill");
        bench.live();
    }
    bench.commit();
    bench.fold();
    bench.restart(1);
    for _ in 0..3 {
        for id in &ids {
            bench.send(&address("test/a", id), "read");
        }
    }
    let mut most = 0;
    for _ in 0..2_000 {
        let more = bench.run(0, 1);
        let status = bench.status(0);
        most = most.max(status.memory_bytes);
        if !more {
            bench.commit();
            if bench.fold_wanted {
                bench.fold();
            }
        }
    }
    let status = bench.status(0);
    assert_eq!(status.messages_waiting, 0, "{status:?}");
    assert!(most <= status.memory_bytes_max, "{most} of {}", status.memory_bytes_max);
}

#[test]
fn folded_objects_leave_memory_before_the_worker_asks_for_another_fold() {
    const COUNT: PersistedValue<i64> = PersistedValue::new("count");
    let limits = WorkerLimits { memory_bytes: 512 * 1024, ..limits() };
    let mut bench = Bench::new(1, limits, module(|context, _| COUNT.set(context, 1)));

    let mut ids = 0..;
    let mut objects_per_fold = Vec::new();
    for _ in 0..4 {
        let mut objects = 0;
        while !bench.fold_wanted {
            bench.send(&address("test/a", &format!("{:05}", ids.next().unwrap())), "count");
            bench.settle();
            bench.commit();
            objects += 1;
        }
        bench.fold();
        objects_per_fold.push(objects);
    }

    // Before the first fold, no folded object takes any room.
    let first = objects_per_fold[0];
    assert!(objects_per_fold.iter().all(|objects| 10 * objects >= 9 * first), "{objects_per_fold:?}");
}

#[test]
fn the_intake_closes_and_opens_with_a_gap_between() {
    let mut limits = limits();
    limits.messages_max = 10;
    let mut bench = Bench::new(1, limits, module(|_, _| Ok(())));
    for number in 0..10 {
        assert!(is_open(&mut bench), "after {number}");
        bench.send(&address("test/a", "x"), "letter");
    }
    assert!(!is_open(&mut bench));
    bench.run(0, 1);
    assert!(is_open(&mut bench), "below the bound of letters");
    let mut bench = Bench::new(1, tight(), module(|_, _| Ok(())));
    let mut used = 0;
    while is_open(&mut bench) {
        used = bench.status(0).memory_bytes;
        bench.send(&address("test/a", "x"), "z".repeat(1024));
    }
    let limit = bench.status(0).memory_bytes_max;
    assert!(
        limit * 60 / 100 < used && used <= limit * 65 / 100,
        "closed above 65 %, not at {used} of {limit}"
    );
    while !is_open(&mut bench) {
        used = bench.status(0).memory_bytes;
        bench.run(0, 1);
    }
    let opened = bench.status(0).memory_bytes;
    assert!(opened <= limit / 2 && used + 1024 > limit / 2, "opened below 50 %, not at {opened}");
    assert_eq!((bench.counter(0, "intake-closed"), bench.counter(0, "intake-opened")), (1, 1));
}

#[test]
fn a_letter_counts_with_what_it_takes() {
    fn headers(count: usize, name: &str, value: &[u8]) -> Envelope {
        let mut headers = Headers::new();
        (0..count).for_each(|_| headers.push(name, value));
        Envelope::new(None, TypedValue::default(), Some(Arc::new(headers)))
    }
    let letters: [fn() -> Envelope; 6] = [
        || headers(1_030, "", b""),
        || headers(1_030, "property.of a name that is long", b"x"),
        || headers(1_030, "property.", &[7; 39]),
        || Envelope { caller: Some(address("test/a", &"x".repeat(100))), ..headers(0, "", b"") },
        || Envelope {
            value: TypedValue::new("a/type-name-that-is-long", vec![7; 39]),
            ..headers(0, "", b"")
        },
        || {
            let unknown_fields = UnknownFields::copy_from(&[0x22, 0]);
            Envelope { value: TypedValue { unknown_fields, ..TypedValue::default() }, ..headers(0, "", b"") }
        },
    ];
    for (at, letter) in letters.into_iter().enumerate() {
        let mut made = None;
        let taken = allocation_counter::measure(|| made = Some(letter()));
        let counted = made.unwrap().heap_bytes();
        let taken = usize::try_from(taken.bytes_current).unwrap();
        assert!(taken <= counted, "letter {at}: {taken} bytes are taken, {counted} are counted");
    }
}

/// Functions that send a kilobyte or three to a broker that is away, or do nothing.
fn with_stalled_broker(memory_bytes: usize) -> Bench {
    let function = module(|context, text| match text {
        "out" => context.egress(&OUT, MqttRecord::new("t", "x".repeat(1_000))),
        "long" => context.egress(&OUT, MqttRecord::new("t", "x".repeat(3_000))),
        _ => Ok(()),
    });
    Bench::new(1, WorkerLimits { memory_bytes, ..tight() }, function)
}

/// Adds a result to the outbox beyond its share, as a start with less memory does.
fn overfill_outbox(bench: &mut Bench) {
    bench.limits.memory_bytes *= 100;
    bench.restart(1);
    bench.send(&address("test/a", "x"), "out");
    bench.live();
    bench.fold();

    bench.limits.memory_bytes /= 100;
    bench.restart(1);
    bench.live();
}

fn percent(bench: &mut Bench) -> u64 {
    let status = bench.status(0);
    status.memory_bytes * 100 / status.memory_bytes_max
}

#[test]
fn a_fold_that_frees_nothing_is_not_repeated_for_each_record() {
    let mut bench = with_stalled_broker(256 * 1024);
    while percent(&mut bench) < 45 {
        overfill_outbox(&mut bench);
    }
    let before = bench.counter(0, "fold-wanted");
    for number in 0..200 {
        bench.send(&address("test/a", &(number % 10).to_string()), "nothing");
        bench.live();
    }
    let folds = bench.counter(0, "fold-wanted") - before;
    assert!(folds <= 3, "{folds} folds for 200 records");
    assert!(is_open(&mut bench));
}

#[test]
fn an_outbox_beyond_its_share_closes_the_intake_early() {
    let mut bench = with_stalled_broker(256 * 1024);
    while is_open(&mut bench) {
        overfill_outbox(&mut bench);
    }
    let used = percent(&mut bench);
    assert!((45..=50).contains(&used), "the intake closed at {used} % of the account");
}

#[test]
fn a_node_that_takes_nothing_in_says_why_and_folds_seldom() {
    let mut bench = with_stalled_broker(64 * 1024);
    while is_open(&mut bench) {
        overfill_outbox(&mut bench);
    }
    let closed = bench.status(0).intake_closed.unwrap();
    assert_eq!((closed.why.as_str(), closed.since_ms), ("records", bench.now.as_millis()));
    assert!(bench.events_of("nothing-comes-in").is_empty(), "it may be over in a moment");
    let before = bench.counter(0, "fold-wanted");
    for _ in 0..100 {
        bench.pass_time(Duration::from_secs(1));
        bench.send(&address("test/a", "y"), "nothing");
        bench.live();
    }
    let [text] = bench.events_of("nothing-comes-in")[..] else { panic!("it is told once") };
    assert!(text.contains("wait for a broker") && text.contains("`memory_bytes`"), "{text}");
    let folds = bench.counter(0, "fold-wanted") - before;
    assert!((5..=12).contains(&folds), "{folds} folds in 100 s");
}
