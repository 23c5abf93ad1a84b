//! Admin views of ids: their waiting messages, timers, states and dead letters.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::admin::{
    AdminReply, AdminRequest, AdminValue, DeadLetterFilter, IdCalls, IdEntry, StateFilter, TimerEntry,
};
use fogfun_core::function::{FunctionError, PersistedTable, PersistedValue};
use fogfun_core::value::{TypedValue, Value};

use super::bench::*;

const WORD: PersistedValue<String> = PersistedValue::new("word");
const TABLE: PersistedTable<i64, i64> = PersistedTable::new("table");

/// `after <ms> <text>` schedules a text, `tell <id>` sends to another id, `rows <count>` fills a table,
/// `say <text>` publishes, `fail <why>` fails, and `nothing` does nothing. Any other text is stored.
fn bench(workers: usize) -> Bench {
    let mut limits = limits();
    limits.attempts_max = 2;
    Bench::new(
        workers,
        limits,
        module(|context, text| {
            let own = context.self_address().clone();
            match text.splitn(3, ' ').collect::<Vec<_>>()[..] {
                ["after", ms, text] => {
                    context.send_after_with_token(Duration::from_millis(ms.parse().unwrap()), own, text, ms)
                }
                ["tell", id] => context.send(address("test/b", id), "told"),
                ["rows", count] => {
                    (0..count.parse().unwrap()).try_for_each(|row| TABLE.set(context, &row, row))
                }
                ["say", text] => context.egress(&OUT, text),
                ["fail", why] => Err(FunctionError::new(why)),
                ["nothing"] => Ok(()),
                _ => WORD.set(context, text.to_owned()),
            }
        }),
    )
}

fn send(bench: &mut Bench, id: &str, text: &str) {
    bench.send(&address("test/a", id), text);
    bench.settle();
}

/// The answer of an id's worker, or of all of them, once it is committed.
fn asked(bench: &mut Bench, id: Option<&str>, question: AdminRequest) -> AdminReply {
    let Some(id) = id else { return bench.ask_all(question) };
    bench.ask(id, question).unwrap_or_else(|| {
        bench.commit();
        bench.answer().unwrap()
    })
}

fn why(bench: &mut Bench, id: &str) -> IdCalls {
    let question =
        AdminRequest::Why { function_type: Some("test/a".into()), id: Some(id.into()), query: None };
    match asked(bench, Some(id), question) {
        AdminReply::Why(calls) => *calls,
        other => panic!("{other:?}"),
    }
}

fn text(value: &AdminValue) -> String {
    let bytes = BASE64_STANDARD.decode(&value.bytes).unwrap();
    String::decode(&bytes).unwrap()
}

#[test]
fn an_id_that_fails_says_so_and_what_waits() {
    let mut bench = bench(1);
    send(&mut bench, "x", "fail at-7");
    send(&mut bench, "x", "next");
    let failing = why(&mut bench, "x");
    assert_eq!((failing.trouble.as_deref(), failing.waiting_count), (Some("fails"), 2));
    assert_eq!(text(&failing.waiting[1].value), "next");
    bench.pass_time(Duration::from_secs(1));
    bench.settle();
    let given_up = why(&mut bench, "x");
    assert_eq!(given_up.last_at_ms, Some(bench.now.as_millis()));
    assert_eq!(given_up.trouble.as_deref(), Some("1 dead letter"));
}

#[test]
fn timers_of_all_workers_are_listed_in_the_order_in_which_they_fire() {
    let mut bench = bench(2);
    let ids: Vec<String> = (0..2).flat_map(|worker| ids_of(worker, 2).take(3)).collect();
    for (place, id) in ids.iter().enumerate() {
        send(&mut bench, id, &format!("after {} tick", 1_000 * (1 + place * 5 % 7)));
    }
    let page = |bench: &mut Bench, id: Option<String>, after| {
        let question = AdminRequest::Timers { function_type: None, id, after, entries_max: 4 };
        match asked(bench, None, question) {
            AdminReply::Timers { now_ms, timers, next, .. } => {
                assert_eq!(now_ms, bench.now.as_millis());
                (timers, next)
            }
            other => panic!("{other:?}"),
        }
    };
    let (first, next) = page(&mut bench, None, None);
    let (rest, end) = page(&mut bench, None, next);
    assert_eq!((first.len(), rest.len(), end), (4, 2, None));
    let all: Vec<TimerEntry> = first.into_iter().chain(rest).collect();
    assert!(all.is_sorted_by_key(|timer| timer.due_ms));
    assert_eq!(all.iter().map(|timer| &timer.id).collect::<BTreeSet<_>>(), ids.iter().collect());
    let (own, _) = page(&mut bench, Some(ids[0].clone()), None);
    assert_eq!((own.len(), text(&own[0].value).as_str(), own[0].token.as_deref()), (1, "tick", Some("1000")));
    let first =
        bench.statuses().into_iter().flat_map(|status| status.next_timers).min_by_key(|timer| timer.due_ms);
    assert_eq!(first.as_ref(), Some(&all[0]), "the status has the next ones");
}

fn ids(bench: &mut Bench, ids: StateFilter, entries_max: u32) -> Vec<IdEntry> {
    let mut all = Vec::new();
    let mut after = None;
    loop {
        let question = AdminRequest::IdList { ids: ids.clone(), after, entries_max };
        let AdminReply::Ids { ids, next } = asked(bench, None, question) else { panic!("a list of ids") };
        assert!(ids.len() <= entries_max as usize);
        all.extend(ids);
        match next {
            Some(next) => after = Some(next),
            None => return all,
        }
    }
}

#[test]
fn each_id_is_found_once_wherever_its_states_are() {
    for workers in [1, 2] {
        let mut bench = bench(workers);
        // Some are in the base alone, some in the log alone, some in memory, and one has no state.
        for id in 0..120 {
            send(&mut bench, &format!("room {id}"), &format!("Was {id}"));
            if id == 60 {
                bench.commit();
                bench.fold();
                bench.restart(workers);
            }
            if id == 90 {
                bench.commit();
                bench.restart(workers);
            }
        }
        send(&mut bench, "stateless", "nothing");
        send(&mut bench, "room 7", "rows 30");
        let all = ids(&mut bench, StateFilter::default(), 7);
        let names: BTreeSet<&str> = all.iter().map(|entry| entry.id.as_str()).collect();
        assert_eq!((all.len(), names.len()), (121, 121));
        let entry = |id: &str| all.iter().find(|entry| entry.id == id).unwrap();
        let states: Vec<_> =
            entry("room 7").states.iter().map(|state| (&state.name[..], state.entries)).collect();
        assert_eq!(states, [("word", None), ("table", Some(10))], "a long table is counted in part");
        assert_eq!(entry("stateless").states, []);
        assert!(entry("stateless").last_at_ms.is_some() && entry("room 1").last_at_ms.is_none());
        let found = |bench: &mut Bench, filter| {
            let found: BTreeSet<String> = ids(bench, filter, 5).into_iter().map(|entry| entry.id).collect();
            found.into_iter().collect::<Vec<_>>()
        };
        let text = StateFilter { text: Some("WAS 11".into()), ..StateFilter::default() };
        let expected = ["room 11", "room 110", "room 111", "room 112", "room 113", "room 114", "room 115"];
        let expected = [&expected[..], &["room 116", "room 117", "room 118", "room 119"]].concat();
        assert_eq!(found(&mut bench, text), expected);
        // Wherever one question ends, the next one leaves out nothing.
        for id in (0..120).filter(|id| *id != 7) {
            let text = StateFilter { text: Some(format!("was {id}")), ..StateFilter::default() };
            assert!(found(&mut bench, text).contains(&format!("room {id}")), "{id}");
        }
        let prefix = StateFilter { id_prefix: Some("st".into()), ..StateFilter::default() };
        assert_eq!(found(&mut bench, prefix), ["stateless"]);
        let prefix = StateFilter { id_prefix: Some("room 11".into()), ..StateFilter::default() };
        assert_eq!(found(&mut bench, prefix), expected);
        let other = StateFilter { function_type: Some("test/b".into()), ..StateFilter::default() };
        assert_eq!(found(&mut bench, other), [""; 0]);
        let too_long = StateFilter { id: Some("x".repeat(500)), ..StateFilter::default() };
        assert_eq!(found(&mut bench, too_long), [""; 0]);
    }
}

#[test]
fn dead_letters_of_one_reason_are_one_group_that_can_be_sent_again() {
    let mut bench = bench(2);
    for (id, why) in [("1", "fail price"), ("2", "fail price"), ("3", "fail price"), ("3", "fail time")] {
        send(&mut bench, id, why);
        bench.pass_time(Duration::from_secs(1));
        bench.settle();
    }
    let groups = |bench: &mut Bench| match asked(bench, None, AdminRequest::DeadLetterGroups) {
        AdminReply::DeadLetterGroups { mut groups } => {
            groups.sort_by(|one, other| one.failure.cause.cmp(&other.failure.cause));
            groups
        }
        other => panic!("{other:?}"),
    };
    let found = groups(&mut bench);
    let told: Vec<_> =
        found.iter().map(|group| (&group.failure.cause[..], group.count, group.id.as_deref())).collect();
    assert_eq!(told, [("price", 3, None), ("time", 1, Some("3"))]);
    assert!(found[0].first_at_ms < found[0].last_at_ms);
    let letters = DeadLetterFilter { group: Some(found[0].key.clone()), ..DeadLetterFilter::default() };
    let dropped = asked(&mut bench, None, AdminRequest::DeadLetterDrop { letters });
    assert_eq!(dropped, AdminReply::Done { count: 3 });
    assert_eq!(groups(&mut bench), found[1..]);
}

#[test]
fn the_newest_dead_letters_of_a_group_are_listed_whatever_their_ids() {
    let mut bench = bench(1);
    let ids = ["e", "b", "g", "a", "f", "c", "d"];
    for (id, why) in ids.map(|id| (id, "fail price")).into_iter().chain([("h", "fail time")]) {
        send(&mut bench, id, why);
        bench.pass_time(Duration::from_secs(1));
        bench.settle();
    }
    let AdminReply::DeadLetterGroups { groups } = bench.ask_all(AdminRequest::DeadLetterGroups) else {
        panic!("groups of dead letters")
    };
    let group = groups.into_iter().find(|group| group.failure.cause == "price").unwrap().key;

    let reply = bench.ask_all(AdminRequest::DeadLetterNewest { group, entries_max: 3 });
    let AdminReply::DeadLetters { letters, .. } = reply else { panic!("{reply:?}") };
    let listed: BTreeSet<_> = letters.iter().map(|letter| letter.id.as_str()).collect();
    assert_eq!(listed, BTreeSet::from(["f", "c", "d"]));
}

#[test]
fn a_reason_that_names_each_id_and_value_is_one_reason() {
    let mut bench = bench(2);
    for id in ["kitchen", "cellar", "attic"] {
        for value in [17, 4] {
            // A function's reason is one word here.
            send(&mut bench, id, &format!("fail {id}:`{id}-{value}`is-{value}-too-much"));
            bench.pass_time(Duration::from_secs(1));
            bench.settle();
        }
    }
    send(&mut bench, "attic", "fail attic:is-not-there");
    bench.pass_time(Duration::from_secs(1));
    bench.settle();
    let AdminReply::DeadLetterGroups { groups } = asked(&mut bench, None, AdminRequest::DeadLetterGroups)
    else {
        panic!("groups of dead letters")
    };
    let mut counts: Vec<u64> = groups.iter().map(|group| group.count).collect();
    counts.sort_unstable();
    assert_eq!(counts, [1, 6]);
}

#[test]
fn each_way_that_messages_take_is_counted() {
    let mut bench = bench(2);
    let here = id_of(0, 2);
    let there = id_of(1, 2);
    for text in [format!("tell {here}"), format!("tell {there}"), "say hello".to_owned(), "word".to_owned()] {
        send(&mut bench, &here, &text);
    }
    bench.take(fogfun_http::connector::PostedRecord {
        target: address("test/a", &here),
        value: TypedValue::from("over HTTP"),
        headers: None,
        idempotency: None,
        reply_to: None,
    });
    let flows = bench.statuses().into_iter().flat_map(|status| status.flows);
    let flows: BTreeSet<String> =
        flows.map(|flow| format!("{} {} {}", flow.from, flow.to, flow.count)).collect();
    let expected = ["fn:test/a fn:test/b 2", "fn:test/a out:test/out 1", "in:http fn:test/a 1"];
    assert_eq!(flows, expected.map(str::to_owned).into());
}
