//! Damaged key groups: a function gets the state that was committed, or it is not invoked.

use std::collections::BTreeMap;
use std::time::Duration;

use fogfun_core::admin::{AdminReply, AdminRequest, StateFilter};
use fogfun_core::function::PersistedValue;
use fogfun_core::state::key::{Key, group_of};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_mqtt::client::session::ReceivedPublish;
use fogfun_mqtt::config::Qos;
use fogfun_mqtt::record::MqttRecord;
use fogfun_store::fake::base::SimBase;
use fogfun_store::fake::disk::SimDisk;

use super::bench::*;
use crate::effort::quick_or_thorough;

const COUNT: PersistedValue<i64> = PersistedValue::new("count");
const IDS: usize = 40;

/// `later` sets a timer and `out` publishes. Any other text counts, from 0 if the state cannot be read.
fn counting(ear: &Ear, workers: usize) -> Bench {
    let ear = ear.clone();
    let function = module(move |context, text| match text {
        "later" => context.send_after(Duration::from_secs(5), context.self_address().clone(), "add"),
        "out" => context.egress(&OUT, MqttRecord::new("t", "x").qos(Qos::ExactlyOnce)),
        _ => {
            let count = COUNT.get(context).ok().flatten().unwrap_or(0) + 1;
            ear.hear(context, &count.to_string());
            let _ignored = COUNT.set(context, count);
            Ok(())
        }
    });
    Bench::new(workers, limits(), function)
}

fn send_to_all(bench: &mut Bench, text: &str) {
    (0..IDS).for_each(|id| bench.send(&address("test/a", &id.to_string()), text));
}

fn copy(bench: &Bench) -> SimBase {
    bench.base.copied(&SimDisk::default())
}

/// Makes the base lose a whole group, and restarts. Returns the base as it was.
fn lose_group(bench: &mut Bench, id: &str) -> SimBase {
    bench.live();
    bench.fold();
    let whole = copy(bench);
    bench
        .base
        .read_as(&SimBase::new(&SimDisk::default()), |key| group_of(key) == Some(KeyGroup::from_id(id)));
    bench.restart(bench.workers.len());
    whole
}

/// Restarts with storage that returns the right entries again.
fn repair(bench: &mut Bench, whole: &SimBase) {
    bench.live();
    bench.base.read_as(whole, |_| true);
    bench.restart(bench.workers.len());
    bench.live();
}

/// Each id has a count of 2, a stored message and a stored timer when the damage comes, and then gets one
/// more message. The error names an id that has not counted 1 to 5, each once.
fn count_through_damage(seed: u64, plant: fn(&SimBase)) -> Result<(), String> {
    let ear = Ear::default();
    let mut random = fastrand::Rng::with_seed(seed);
    let mut bench = counting(&ear, random.usize(1..4));
    let mut versions = Vec::new();
    for text in ["add", "add", "later"] {
        versions.push(copy(&bench));
        send_to_all(&mut bench, text);
        bench.live();
        bench.fold();
    }
    send_to_all(&mut bench, "add");
    bench.commit();
    bench.fold();
    let whole = copy(&bench);
    let hit = KeyGroup::from_id(&random.usize(0..IDS).to_string());
    match random.u8(0..3) {
        0 => drop(bench.base.rot(random.usize(..100_000))),
        1 => bench.base.damage(|key| group_of(key) == Some(hit) && u64::from(key[2]) % 2 == seed % 2),
        _ => bench.base.read_as(&versions[random.usize(0..3)], |key| group_of(key) == Some(hit)),
    }
    let before = whole.values();
    let after = bench.base.values();
    let hit: Vec<_> =
        before.keys().filter(|key| before.get(*key) != after.get(*key)).map(|key| group_of(key)).collect();
    plant(&bench.base);
    bench.restart(random.usize(1..4));
    send_to_all(&mut bench, "add");
    bench.pass_time(Duration::from_secs(10));
    bench.live();
    let mut counts = BTreeMap::<String, String>::new();
    let mut expect = |of_id: &dyn Fn(&str) -> Option<&'static str>| {
        for (id, count) in ear.take().iter().filter_map(|heard| heard.split_once(' ')) {
            counts.entry(id.to_owned()).or_default().push_str(count);
        }
        let wrong = counts.iter().find(|(id, counted)| of_id(id).is_some_and(|right| right != *counted));
        wrong.map_or(Ok(()), |(id, counted)| Err(format!("seed {seed}: id {id} has counted {counted}")))
    };
    // A key whose group number has changed also damages the group that it now names.
    let stopped: Vec<u16> =
        bench.statuses().into_iter().filter_map(|status| status.stopped).flat_map(|of| of.groups).collect();
    assert!(stopped.len() <= 2, "seed {seed}: {stopped:?}");
    expect(&|id| match KeyGroup::from_id(id) {
        group if hit.contains(&Some(group)) || stopped.contains(&group.number()) => Some("12"),
        _ => Some("12345"),
    })?;
    assert_eq!(bench.events_of("dead-letter").len() + bench.events_of("invocation-failed").len(), 0);
    repair(&mut bench, &whole);
    bench.pass_time(Duration::from_secs(10));
    bench.live();
    expect(&|_| Some("12345"))
}

#[test]
fn damage_stops_only_its_key_group_and_a_repair_delivers_all_that_waited() {
    (0..quick_or_thorough(6, 60)).for_each(|seed| count_through_damage(seed, |_| ()).unwrap());
}

#[test]
fn a_reader_that_skips_the_checks_is_found_out() {
    assert!((0..10).any(|seed| count_through_damage(seed, SimBase::skip_checks).is_err()));
}

#[test]
fn a_function_that_ignores_a_failed_read_has_no_effect() {
    let ear = Ear::default();
    let mut bench = counting(&ear, 1);
    send_to_all(&mut bench, "add");
    bench.live();
    bench.fold();
    let whole = copy(&bench);
    bench.restart(1);
    // The group passes its check, and is damaged afterwards.
    bench.send(&address("test/other", "7"), "out");
    bench.damage(|key| matches!(key, Key::State { id: "7", .. }));
    bench.send(&address("test/a", "7"), "add");
    bench.live();
    assert_eq!(bench.status(0).stopped.unwrap().messages, 1);
    ear.take();
    repair(&mut bench, &whole);
    assert_eq!(ear.take(), ["7 2"]);
}

#[test]
fn a_start_checks_no_group_in_which_it_has_nothing_to_do() {
    let mut bench = counting(&Ear::default(), 1);
    send_to_all(&mut bench, "add");
    send_to_all(&mut bench, "later");
    lose_group(&mut bench, "7");
    assert_eq!(bench.status(0).stopped, None);
    bench.send(&address("test/a", "7"), "add");
    assert_eq!(bench.status(0).stopped.unwrap().groups, [KeyGroup::from_id("7").number()]);
}

#[test]
fn a_list_says_which_groups_it_leaves_out() {
    let mut bench = counting(&Ear::default(), 2);
    send_to_all(&mut bench, "add");
    send_to_all(&mut bench, "later");
    lose_group(&mut bench, "7");
    let damaged = vec![KeyGroup::from_id("7").number()];
    let timers = AdminRequest::Timers { function_type: None, id: None, after: None, entries_max: 1 };
    assert!(matches!(bench.ask_all(timers), AdminReply::Damaged { groups, .. } if groups == damaged));
    bench.restart(2);
    let list = AdminRequest::StateList { states: StateFilter::default(), after: None, entries_max: 100 };
    let AdminReply::Damaged { groups, rest: Some(rest) } = bench.ask_all(list) else { panic!("it is whole") };
    let others = (0..IDS).filter(|id| KeyGroup::from_id(&id.to_string()) != KeyGroup::from_id("7")).count();
    assert!(matches!(*rest, AdminReply::State { entries, next: None } if entries.len() == others));
    assert_eq!(groups, damaged);
    let get = AdminRequest::StateGet { function_type: "test/a".into(), id: "7".into(), name: "count".into() };
    let refused = bench.ask("7", get).or_else(|| {
        bench.commit();
        bench.answer()
    });
    assert_eq!(refused, Some(AdminReply::Damaged { groups, rest: None }));
}

#[test]
fn records_for_an_egress_in_a_damaged_group_wait_for_the_repair() {
    let waiting = |bench: &mut Bench| -> u64 {
        bench
            .statuses()
            .iter()
            .flat_map(|status| &status.connectors)
            .map(|connector| connector.outbox_entries)
            .sum()
    };
    let mut bench = counting(&Ear::default(), 1);
    bench.send(&address("test/a", "x"), "out");
    let whole = lose_group(&mut bench, OUT.as_str());
    bench.send(&address("test/a", "x"), "out");
    bench.live();
    assert_eq!(bench.status(0).stopped.unwrap().connectors, [OUT.as_str()]);
    repair(&mut bench, &whole);
    assert_eq!((waiting(&mut bench), bench.events_of("dead-letter").len()), (2, 0));
}

#[test]
fn a_record_whose_message_id_cannot_be_looked_up_waits_for_the_repair() {
    let receive = |bench: &mut Bench, time: &str| {
        let publish = ReceivedPublish {
            topic: "stamped/a".into(),
            payload: "add".into(),
            qos: Qos::AtLeastOnce,
            retain: false,
            is_queued: false,
            user_properties: vec![("time".into(), time.into())],
            response_topic: None,
            correlation_data: None,
            subscription_ids: Vec::new(),
            had_by: Vec::new(),
        };
        bench.receive(&publish);
        bench.live();
    };
    let ear = Ear::default();
    let mut bench = counting(&ear, 1);
    receive(&mut bench, "first");
    bench.fold();
    let whole = copy(&bench);
    bench.damage(|key| matches!(key, Key::Seen { .. }));
    receive(&mut bench, "first");
    receive(&mut bench, "second");
    assert_eq!(ear.take(), ["a 1"]);
    repair(&mut bench, &whole);
    assert_eq!((ear.take(), bench.events_of("dead-letter").len()), (vec!["a 2".to_owned()], 0));
}
