//! Dead letters beyond those that are indexed in memory: their bounds, their index, and commands in batches.

use std::time::Duration;

use fogfun_core::admin::{
    AdminReply, AdminRequest, DeadLetterFilter, DeadLetterKind, DeadLetterSummary, FullGroup,
};
use fogfun_core::connector::DeadLetterReason;
use fogfun_core::function::FunctionError;
use fogfun_core::limits::WorkerLimits;
use fogfun_core::state::key::{CONNECTOR_TYPE, Key};
use fogfun_core::state::value::Envelope;
use fogfun_core::support::ClusterCapabilities;
use fogfun_core::value::Address;
use fogfun_core::value::message::Headers;

use super::bench::*;
use crate::io::{Broadcast, WorkerInput};

const IN_MEMORY: usize = 40;
const FLOOR_BYTES: usize = 512 * 1024;
const SHARE_BYTES: u64 = 4 * 1024 * 1024;
/// With its key and reason, a letter has a little more. So the floor holds about 125, and the share 1,000.
const PAYLOAD_BYTES: usize = 4_096;

/// A node whose functions fail until `is_fixed` is told. Each message is a number, padded with spaces.
struct Plant {
    bench: Bench,
    ear: Ear,
    is_fixed: Ear,
    sent: usize,
}

impl Plant {
    fn new() -> Self {
        let limits = WorkerLimits {
            dead_letters_max: IN_MEMORY,
            dead_letter_bytes_max: FLOOR_BYTES,
            dead_letter_share_bytes: SHARE_BYTES,
            attempts_max: 1,
            ..limits()
        };
        let ear = Ear::default();
        let heard = ear.clone();
        let is_fixed = Ear::default();
        let succeeds = is_fixed.clone();
        let invoke = module(move |context, text| {
            heard.hear(context, text.trim());
            if succeeds.is_told() { Ok(()) } else { Err(FunctionError::new(text.trim())) }
        });
        Self { bench: Bench::new(1, limits, invoke), ear, is_fixed, sent: 0 }
    }

    /// Makes `count` dead letters, one each millisecond, for seven ids.
    fn fail(&mut self, function_type: &'static str, count: usize) {
        for _ in 0..count {
            let target = address(function_type, &format!("id{}", self.sent % 7));
            self.bench.send(&target, format!("{:<PAYLOAD_BYTES$}", self.sent));
            self.bench.live();
            self.bench.pass_time(Duration::from_millis(1));
            self.sent += 1;
        }
    }

    /// Adds dead letters directly, so that they can have any kind.
    fn add(&mut self, target: &Address, kind: DeadLetterKind, count: usize) {
        for _ in 0..count {
            let letter = Envelope::new(None, " ".repeat(PAYLOAD_BYTES).into(), None);
            self.bench.workers[0].dead_letter(
                self.bench.now,
                target,
                letter,
                DeadLetterReason::new(kind, "why"),
                1,
            );
            self.bench.live();
        }
    }

    fn tell_short_of_room(&mut self, is_short_of_room: bool) {
        let support =
            ClusterCapabilities { is_short_of_room, ..ClusterCapabilities::newest(self.bench.limits.sizes) };
        self.bench.tell(0, WorkerInput::Broadcast(Broadcast::Support(support)));
    }

    fn group(&mut self, of: &str) -> DeadLetterSummary {
        let mut groups = self.bench.status(0).dead_letter_piles.into_iter();
        groups.find(|group| group.of == of).unwrap_or_default()
    }

    /// The numbers of a type's dead letters, ascending.
    fn kept(&mut self, function_type: &str) -> Vec<usize> {
        let list =
            AdminRequest::DeadLetterList { letters: of_type(function_type), after: None, entries_max: 9_999 };
        let AdminReply::DeadLetters { letters, .. } = self.bench.ask_all(list) else { panic!("no list") };
        let mut numbers: Vec<usize> = letters.iter().map(|letter| letter.reason.parse().unwrap()).collect();
        numbers.sort_unstable();
        numbers
    }

    /// Repeats a request until its command is done. Returns the count of each batch.
    fn run(&mut self, request: fn(DeadLetterFilter) -> AdminRequest, letters: DeadLetterFilter) -> Vec<u64> {
        self.sent += 1;
        let request = request(DeadLetterFilter { command: Some(self.sent as u64), ..letters });
        let mut counts = Vec::new();
        while counts.len() < 1_000 {
            let AdminReply::LetterBatch { count, has_more, .. } = self.bench.ask_all(request.clone()) else {
                panic!("no batch")
            };
            self.bench.live();
            counts.push(count);
            if !has_more {
                return counts;
            }
        }
        panic!("the command never ends");
    }

    fn index_keys(&mut self) -> usize {
        self.bench.fold();
        self.bench.stored(|key| matches!(key, Key::LetterIndex { .. }))
    }
}

fn of_type(function_type: &str) -> DeadLetterFilter {
    DeadLetterFilter { function_type: Some(function_type.to_owned()), ..DeadLetterFilter::default() }
}

fn retry(letters: DeadLetterFilter) -> AdminRequest {
    AdminRequest::DeadLetterRetry { letters }
}

#[test]
fn letters_within_the_share_are_all_kept_and_a_retry_delivers_each_once_in_order() {
    let mut plant = Plant::new();
    plant.fail("test/a", 400);
    plant.bench.restart(1);
    assert_eq!(plant.kept("test/a"), Vec::from_iter(0..400));

    plant.ear.take();
    plant.is_fixed.tell();
    let batches = plant.run(retry, of_type("test/a"));
    assert!(batches.len() > 1, "an epoch cannot hold them all");
    let mut heard = plant.ear.take();
    heard.sort_by_key(|line| line[..3].to_owned());
    let of_id = |id| (id..400).step_by(7).map(move |number| format!("id{id} {number}"));
    assert_eq!(heard, Vec::from_iter((0..7).flat_map(of_id)));
    assert_eq!((plant.bench.status(0).dead_letters, plant.index_keys()), (0, 0));
}

#[test]
fn a_retry_does_not_repeat_the_letters_that_fail_again() {
    let mut plant = Plant::new();
    plant.fail("test/a", 400);
    assert_eq!(plant.run(retry, of_type("test/a")).iter().sum::<u64>(), 400);
    assert_eq!(plant.ear.take().len(), 800);
    assert_eq!(plant.kept("test/a"), Vec::from_iter(0..400));
}

#[test]
fn a_retry_that_is_faster_than_the_fold_leaves_room_for_live_records() {
    let mut plant = Plant::new();
    plant.add(&address("test/a", "x"), DeadLetterKind::Failed, 900);
    plant.bench.fold();

    let request = retry(DeadLetterFilter { command: Some(1), ..of_type("test/a") });
    for batch in 0..20 {
        plant.bench.ask_all(request.clone());
        plant.bench.settle();
        plant.bench.commit();
        assert_eq!(plant.bench.status(0).intake_closed, None, "batch {batch}");
    }
    assert!(plant.bench.fold_wanted, "without a fold, the retry would stay slow");
}

#[test]
fn a_count_and_a_drop_select_only_their_letters() {
    let mut plant = Plant::new();
    plant.fail("test/a", 200);
    plant.fail("test/b", 100);
    let counted = plant.run(|letters| AdminRequest::DeadLetterCount { letters }, of_type("test/b"));
    let dropped = plant.run(|letters| AdminRequest::DeadLetterDrop { letters }, of_type("test/a"));
    assert_eq!((counted.iter().sum::<u64>(), dropped.iter().sum::<u64>()), (100, 200));

    plant.bench.restart(1);
    assert_eq!((plant.group("test/a").letters, plant.group("test/b").letters), (0, 100));
}

#[test]
fn a_few_letters_store_no_index_and_many_take_no_memory() {
    let mut plant = Plant::new();
    plant.fail("test/a", IN_MEMORY);
    assert_eq!(plant.index_keys(), 0);
    assert!(plant.bench.workers[0].dead_letters.memory_bytes() > 0);

    plant.fail("test/a", 100);
    assert!(plant.index_keys() > 140);
    plant.bench.restart(1);
    assert_eq!(plant.bench.workers[0].dead_letters.memory_bytes(), 0);
    let group = plant.group("test/a");
    assert_eq!((group.letters, group.newest.unwrap().reason.as_str()), (140, "139"));
}

#[test]
fn the_letters_of_an_address_are_counted_after_a_change_of_the_workers() {
    let mut plant = Plant::new();
    plant.fail("test/a", 140);
    plant.bench.restart(3);
    assert_eq!(plant.bench.statuses().iter().map(|status| status.dead_letters).sum::<u64>(), 140);

    let target = address("test/a", "id3");
    let worker = &plant.bench.workers[plant.bench.owner(&target)];
    assert_eq!(worker.dead_letters.count_at(&target, &worker.storage), Some(20));
}

#[test]
fn the_status_warns_at_half_and_then_only_the_largest_group_loses_its_oldest_after_the_first_ten() {
    let mut plant = Plant::new();
    plant.fail("test/b", 200);
    plant.fail("test/a", 250);
    assert_eq!(plant.group("test/a").full, None);
    plant.fail("test/a", 100);
    assert_eq!(plant.group("test/a").full, Some(FullGroup::Filling));

    plant.fail("test/a", 700);
    plant.bench.restart(1);
    plant.fail("test/a", 250);
    let group = plant.group("test/a");
    assert_eq!((group.letters + group.dropped, group.full), (1_300, Some(FullGroup::Drops)));
    assert!((780..820).contains(&group.letters), "{}", group.letters);
    let first_newest = 210 + usize::try_from(group.dropped).unwrap();
    assert_eq!(plant.kept("test/a"), Vec::from_iter((200..210).chain(first_newest..1_500)));

    plant.fail("test/b", 100);
    assert_eq!((plant.group("test/b").letters, plant.group("test/b").dropped), (300, 0));
    assert!(plant.group("test/a").letters <= group.letters - 99);
}

#[test]
fn while_a_board_is_short_of_room_groups_above_the_floor_neither_grow_nor_shrink() {
    let mut plant = Plant::new();
    plant.fail("test/a", 300);
    plant.tell_short_of_room(true);
    plant.fail("test/a", 100);
    plant.fail("test/b", 200);
    let letters = plant.group("test/a").letters;
    assert!((299..=300).contains(&letters), "{letters}");
    assert!((120..128).contains(&plant.group("test/b").letters));

    plant.tell_short_of_room(false);
    plant.fail("test/a", 50);
    assert_eq!(plant.group("test/a").letters, letters + 50);
}

#[test]
fn a_module_that_waits_stops_at_the_share_but_never_for_quiet_letters() {
    let mut plant = Plant::new();
    plant.bench.wait_when_full();
    plant.add(&address("test/b", "x"), DeadLetterKind::Skipped, 200);
    assert!((120..128).contains(&plant.group("test/b").letters));

    plant.fail("test/a", 900);
    assert_eq!(plant.bench.status(0).intake_closed, None);
    plant.fail("test/a", 60);
    let group = plant.group("test/a");
    assert_eq!((group.dropped, group.full), (0, Some(FullGroup::Waits)));
    assert!(plant.bench.status(0).intake_closed.is_some());
}

#[test]
fn expired_results_stay_within_the_floor_and_refused_ones_wait_as_early_as_ever() {
    let mut plant = Plant::new();
    let egress = |name| Address::new(CONNECTOR_TYPE, name).unwrap();
    plant.add(&egress("test/late"), DeadLetterKind::Expired, 200);
    assert!((120..128).contains(&plant.group("test/late").letters));

    plant.add(&egress("test/strict"), DeadLetterKind::Refused, IN_MEMORY);
    assert!(plant.bench.workers[0].dead_letters.would_drop(&egress("test/strict"), DeadLetterKind::Refused));
}

#[test]
fn the_newest_letters_of_a_group_are_found_without_the_others() {
    let mut plant = Plant::new();
    plant.fail("test/a", 150);
    let worker = &plant.bench.workers[0];
    let reason = |key: &Vec<u8>| {
        let value = worker.storage.read(key).unwrap().unwrap();
        fogfun_core::state::value::decode_dead_letter(&value).unwrap().reason.cause
    };
    let newest = worker.dead_letters.newest_keys(30, &worker.storage);
    assert_eq!(
        Vec::from_iter(newest.iter().map(reason)),
        Vec::from_iter((120..150).map(|it| it.to_string()))
    );
}

#[test]
fn a_letter_with_qos_0_and_a_skipped_record_cause_no_commit_of_their_own() {
    let cases = [
        ("0", DeadLetterKind::Failed, true),
        ("1", DeadLetterKind::Skipped, true),
        ("1", DeadLetterKind::Failed, false),
    ];
    for (qos, kind, is_late) in cases {
        let mut plant = Plant::new();
        plant.bench.live();
        let mut headers = Headers::new();
        headers.push("qos", qos.as_bytes());
        let letter = Envelope::new(None, "nan".into(), Some(headers.into()));

        let worker = &mut plant.bench.workers[0];
        worker.dead_letter(
            plant.bench.now,
            &address("test/a", "x"),
            letter,
            DeadLetterReason::new(kind, "why"),
            1,
        );
        assert_eq!(worker.epochs.is_deferrable(), is_late, "{qos} {kind}");
    }
}
