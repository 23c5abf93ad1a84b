//! Tables and buffers that are larger than the memory account.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use fogfun_core::admin::{AdminReply, AdminRequest};
use fogfun_core::function::{Expiration, PersistedAppendingBuffer, PersistedTable};
use fogfun_core::limits::WorkerLimits;
use fogfun_core::state::base::{BaseError, BaseRead};
use fogfun_core::state::key::Key;

use super::bench::*;
use crate::effort::quick_or_thorough;
use crate::table::CachedTable;

const LIFE_MS: u64 = 60_000;
const LIFE: Expiration = Expiration::AfterWrite(Duration::from_millis(LIFE_MS));
const TABLE: PersistedTable<String, i64> = PersistedTable::with_expiration("table", LIFE);
const BUFFER: PersistedAppendingBuffer<i64> = PersistedAppendingBuffer::with_expiration("buffer", LIFE);

/// A message is a list of commands, separated by commas. The account has 128 KiB.
fn bench(ear: &Ear) -> Bench {
    let ear = ear.clone();
    let function = module(move |context, text| {
        let mut read = Vec::new();
        for command in text.split(',') {
            match command.split(' ').collect::<Vec<_>>()[..] {
                ["put", key, value] => TABLE.set(context, key, value.parse().unwrap())?,
                ["remove", key] => TABLE.remove(context, key)?,
                ["clear"] => TABLE.clear(context)?,
                ["append", value] => BUFFER.append(context, value.parse().unwrap())?,
                ["empty"] => BUFFER.clear(context)?,
                ["get", key] => read.extend(TABLE.get(context, key)?),
                ["values"] => read.extend(TABLE.values(context)?),
                ["view"] => read.extend(BUFFER.view(context)?),
                ["any", name] => read.push(context.had_entries(name)?.into()),
                _ => unreachable!("{command}"),
            }
        }
        ear.hear(context, &format!("{read:?}"));
        Ok(())
    });
    Bench::new(1, WorkerLimits { memory_bytes: 128 * 1024, attempts_max: 1, ..limits() }, function)
}

fn run(bench: &mut Bench, id: &str, text: &str) {
    bench.send(&address("test/a", id), text);
    bench.live();
    assert!(bench.workers[0].memory_bytes() <= bench.limits.memory_bytes);
}

/// Fills the table and the buffer of `x`.
fn fill(bench: &mut Bench, entries: usize) {
    for first in (0..entries).step_by(50) {
        let commands: Vec<_> = (first..first + 50).map(|at| format!("put {at} {at},append {at}")).collect();
        run(bench, "x", &commands.join(","));
    }
}

fn stored(bench: &mut Bench) -> usize {
    bench.fold();
    bench.stored(|key| matches!(key, Key::State { id: "x", .. }))
}

#[test]
fn large_tables_and_buffers_work_by_the_entry_and_refuse_the_rest() {
    let is_nightly = std::env::var_os("FOGFUN_NIGHTLY").is_some();
    for &entries in if is_nightly { &[10_000, 100_000, 1_000_000][..] } else { &[10_000] } {
        let ear = Ear::default();
        let mut bench = bench(&ear);
        fill(&mut bench, entries);
        bench.restart(1);
        ear.take();
        run(&mut bench, "x", "get 7,get 9999,get none,remove 8,append 0,append 1");
        run(&mut bench, "x", "get 8");
        assert_eq!(ear.take(), ["x [7, 9999]", "x []"]);
        for (command, advice) in
            [("values", "to read whole"), ("view", "to read whole"), ("put a 1,clear", "to clear")]
        {
            run(&mut bench, "x", command);
            let reason = bench.events_of("dead-letter").pop().unwrap();
            assert!(reason.contains(advice) && reason.contains("`memory_bytes`"), "{reason}");
            run(&mut bench, "y", "put a 1,values");
            assert_eq!(ear.take().pop().unwrap(), "y [1]");
        }
        assert_eq!(stored(&mut bench), 2 * entries + 1);
    }
}

#[test]
fn a_table_of_any_size_has_entries_until_they_are_removed_or_expire() {
    let ear = Ear::default();
    let mut bench = bench(&ear);
    fill(&mut bench, 2_000);
    run(&mut bench, "y", "put a 1");
    bench.fold();
    bench.restart(1);
    ear.take();
    run(&mut bench, "x", "any table,any buffer,any other");
    run(&mut bench, "y", "any table,remove a");
    run(&mut bench, "y", "any table,put b 1");
    run(&mut bench, "y", "any table");
    assert_eq!(ear.take(), ["x [1, 1, 0]", "y [1]", "y [0]", "y [1]"]);
    bench.pass_time(Duration::from_millis(LIFE_MS));
    run(&mut bench, "x", "any table");
    run(&mut bench, "y", "any table");
    assert_eq!(ear.take(), ["x [0]", "y [0]"]);
}

#[test]
fn the_limit_of_a_clear_counts_whole_keys() {
    for (id, refusals) in [("x".to_owned(), 0), ("x".repeat(160), 1)] {
        let mut bench = bench(&Ear::default());
        for _ in 0..10 {
            run(&mut bench, &id, &["append 1"; 50].join(","));
        }
        bench.fold();
        bench.restart(1);
        run(&mut bench, &id, "empty");
        assert_eq!(bench.events_of("dead-letter").len(), refusals);
    }
}

#[test]
fn the_operator_deletes_a_large_state_in_parts() {
    let mut bench = bench(&Ear::default());
    fill(&mut bench, 2_000);
    let place = || ["test/a", "x", "buffer"].map(str::to_owned);
    let [function_type, id, name] = place();
    let reply = bench.ask_all(AdminRequest::StateGet { function_type, id, name });
    assert!(matches!(reply, AdminReply::Error { text } if text.contains("state list")));
    let [function_type, id, name] = place();
    let delete = AdminRequest::StateDelete { function_type, id, name };
    let repeats = (0..20).position(|_| {
        bench.live();
        !matches!(bench.ask_all(delete.clone()), AdminReply::Error { text } if text.contains("repeat"))
    });
    assert!(matches!(repeats, Some(1..)), "{repeats:?}");
    assert_eq!(stored(&mut bench), 2_000);
}

#[test]
fn expired_entries_of_a_busy_address_leave_storage() {
    let mut bench = bench(&Ear::default());
    for round in 0..400 {
        run(&mut bench, "x", &format!("put {round} 1,append 1"));
        bench.pass_time(Duration::from_millis(LIFE_MS / 10));
        assert!(round % 10 != 0 || stored(&mut bench) <= 60, "round {round}");
    }
}

#[test]
fn a_key_that_is_too_long_to_set_is_absent() {
    let ear = Ear::default();
    run(&mut bench(&ear), "x", &format!("get {0},remove {0}", "k".repeat(600)));
    assert_eq!(ear.take(), ["x []"]);
}

#[test]
fn appending_finds_the_end_of_a_buffer_without_reading_it() {
    /// A base with the elements in a range, which counts its reads.
    struct Elements(std::ops::Range<u64>, Cell<u32>);
    impl BaseRead for Elements {
        fn get(&self, _: &[u8], _: &mut Vec<u8>) -> Result<bool, BaseError> {
            unreachable!()
        }

        fn seek(
            &self,
            from: &[u8],
            visit: &mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>,
        ) -> Result<(), BaseError> {
            self.1.update(|reads| reads + 1);
            let number = u64::from_be_bytes(from.try_into().unwrap()).max(self.0.start);
            assert!(number >= self.0.end || visit(&number.to_be_bytes(), &[]).is_break());
            Ok(())
        }
    }
    for mut range in (0..70).map(|end| 0..end).chain([0..1_000_000, 5_000_000..6_000_000]) {
        let base = Elements(range.clone(), Cell::new(0));
        let last = CachedTable::new(Vec::new()).last(&base).unwrap();
        assert_eq!(last, range.next_back().map(|number| number.to_be_bytes()[..].into()));
        assert!(base.1.get() <= 42, "{} reads", base.1.get());
    }
}

/// A table and a buffer: each value with its expiry time.
#[derive(Clone, Default)]
struct Model(BTreeMap<&'static str, (i64, u64)>, Vec<(i64, u64)>);

impl Model {
    /// Draws a command, applies it, and adds what it reads to `read`.
    fn draw(&mut self, random: &mut fastrand::Rng, now_ms: u64, read: &mut Vec<i64>) -> String {
        let Self(table, buffer) = self;
        table.retain(|_, (_, until)| now_ms < *until);
        buffer.retain(|(_, until)| now_ms < *until);
        let key = ["", "a", "b", "c", "d"][random.usize(0..5)];
        let value = random.i64(0..1_000);
        match random.u8(0..24) {
            0..6 => {
                table.insert(key, (value, now_ms + LIFE_MS));
                format!("put {key} {value}")
            }
            6..12 => {
                buffer.push((value, now_ms + LIFE_MS));
                format!("append {value}")
            }
            12..14 => {
                table.remove(key);
                format!("remove {key}")
            }
            14 => {
                table.clear();
                "clear".to_owned()
            }
            15 => {
                buffer.clear();
                "empty".to_owned()
            }
            16..20 => {
                read.extend(table.get(key).map(|entry| entry.0));
                format!("get {key}")
            }
            _ => {
                read.extend(table.values().chain(&*buffer).map(|entry| entry.0));
                "values,view".to_owned()
            }
        }
    }
}

#[test]
fn tables_and_buffers_match_a_model_across_folds_evictions_and_crashes() {
    match_a_model(bench, 1);
}

#[test]
fn tables_and_buffers_in_helpers_match_a_model() {
    match_a_model(|ear| bench(ear).with_helpers(), 4);
}

/// Each step sends up to `messages_max` messages.
fn match_a_model(bench: fn(&Ear) -> Bench, messages_max: u8) {
    for seed in 0..quick_or_thorough(6, 60) {
        let mut random = fastrand::Rng::with_seed(seed);
        let ear = Ear::default();
        let mut bench = bench(&ear);
        let mut model = Model::default();
        let mut committed = Model::default();
        for step in 0..200 {
            let mut expected = Vec::new();
            for _ in 0..random.u8(1..=messages_max) {
                let now_ms = bench.now.as_millis();
                let mut read = Vec::new();
                let commands: Vec<_> =
                    (0..random.u8(1..4)).map(|_| model.draw(&mut random, now_ms, &mut read)).collect();
                bench.send(&address("test/a", "x"), commands.join(","));
                expected.push(format!("x {read:?}"));
            }
            bench.settle();
            while !bench.jobs.is_empty() {
                bench.end_job(None);
                bench.settle();
            }
            assert_eq!(ear.take(), expected, "seed {seed}, step {step}");
            for _ in 0..random.u8(0..4) {
                let folded = bench.workers[0].epochs.folded();
                match random.u8(0..12) {
                    0..4 => {
                        bench.commit();
                        committed = model.clone();
                    }
                    4 | 5 => bench.fold(),
                    6 => bench.begin_fold(|at| at % 2 == step % 2),
                    7 | 8 => bench.workers[0].instances.evict(folded, 0, |_| false),
                    9 | 10 => bench.pass_time(Duration::from_millis(random.u64(0..LIFE_MS / 2))),
                    _ => {
                        bench.restart(1);
                        model = committed.clone();
                    }
                }
            }
        }
    }
}
