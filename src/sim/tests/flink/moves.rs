//! Simulated boards move to the stand-in, over the simulated Kafka.

use std::collections::{BTreeMap, BTreeSet};

use embassy_time::{Duration, Instant};
use fogfun_core::admin::{
    AdminReply, AdminRequest, DeadLetterEntry, DeadLetterFilter, FlinkStatus, WorkerStatus,
};
use fogfun_core::connector::flink_move::GATEWAY;
use fogfun_core::fake::endpoint::Endpoint;
use fogfun_flink::files::{NAMESPACES, tag_of};
use fogfun_flink::order;
use fogfun_flink::parcel::Parcel;
use fogfun_kafka::fake_broker::PartitionLog;

use super::job::Job;
use super::{Value, application, far};
use crate::effort::quick_or_thorough;
use crate::simulation::{Simulation, SimulationPlan};
use crate::swarm::{self, Trouble};

mod older;
mod questions;
mod restarts;
mod start;

const FOR_ALL_IDS: &str = "---\nkind: fogfun.schedule.v1/ingress\nspec:\n  id: test/clock\n  schedules:\n    \
                           - {name: nightly, every: 24h, ids: all, targets: [far/other]}\n";

struct Rig {
    simulation: Simulation,
    job: Job,
    /// The job reads no partition beyond a parcel for which this holds.
    stops_at: fn(&Parcel) -> bool,
    is_transactional: bool,
    /// How far the clock of `serve` is ahead of the node's, which each hello tells it until states arrive.
    skew_ms: u64,
    checkpoint_at: Instant,
    /// The number of `count` commands for each id.
    counts: BTreeMap<String, i64>,
}

impl Rig {
    fn new(plan: SimulationPlan, more: &str) -> Self {
        let simulation = Simulation::new(plan, application(more), Vec::new());
        let mut simulation = simulation.with_endpoint(far(&[("old", i64::TYPENAME)]));
        for topic in ["in", "far", "out", "home.in", "home.out"] {
            simulation.kafka().topic(topic);
        }
        let job = Job::new(application(""));
        let checkpoint_at = simulation.now();
        let counts = BTreeMap::new();
        Self {
            simulation,
            job,
            stops_at: |_| false,
            is_transactional: true,
            skew_ms: 0,
            checkpoint_at,
            counts,
        }
    }

    /// A board with up to three workers and no faults, on which 12 ids have counted once.
    fn calm(more: &str) -> Self {
        Self::calm_boards(1, more)
    }

    fn calm_boards(boards: usize, more: &str) -> Self {
        let mut plan = swarm::plan(1, &Trouble::ALL.into());
        plan.boards = boards;
        plan.workers = 3..=3;
        plan.delay_max = Duration::from_micros(500);
        let mut rig = Self::new(plan, more);
        rig.count_all();
        rig.pass(300);
        rig
    }

    fn moved() -> Self {
        let mut rig = Self::calm("");
        assert_eq!(rig.attempt(order::MOVE).step, "moved");
        rig
    }

    fn write(&mut self, topic: &str, id: &str, text: &str) {
        let partition = partition_of(id);
        self.simulation.kafka().topic(topic)[partition].write(&[(id.to_owned(), text.to_owned())], None);
    }

    fn count(&mut self, id: &str) {
        let count = self.counts.entry(id.to_owned()).or_default();
        *count += 1;
        let text = format!("count {count}");
        self.write("in", id, &text);
    }

    fn count_all(&mut self) {
        (0..12).for_each(|id| self.count(&id.to_string()));
    }

    /// The parcels that the node has written, partition after partition.
    fn parcels(&mut self) -> Vec<Parcel> {
        let records = self.simulation.kafka().topic("home.in").iter().flat_map(PartitionLog::records);
        records.map(|record| Parcel::decode(&record.value.unwrap()).unwrap()).collect()
    }

    fn pass(&mut self, ms: u64) {
        let end = self.simulation.now() + Duration::from_millis(ms);
        let slice = (ms / 20).clamp(10, 200);
        while self.simulation.now() < end {
            self.simulation.run_until(self.simulation.now() + Duration::from_millis(slice));
            self.job.now_ms += slice;
            self.job.wall_offset_ms = self.simulation.true_wall_ms() - self.job.now_ms;
            (0..2).for_each(|partition| self.read(partition));
            self.job.run();
            if self.checkpoint_at <= self.simulation.now() {
                self.checkpoint_at = self.simulation.now() + Duration::from_millis(200);
                let records = self.job.commit();
                self.publish(records, self.is_transactional.then_some(true));
            }
        }
    }

    fn read(&mut self, partition: usize) {
        let log = &self.simulation.kafka().topic("home.in")[partition];
        let job = &mut self.job;
        let first = job.state.offsets[partition];
        let records = if first < log.end { log.records() } else { Vec::new() };
        for record in records.into_iter().filter(|record| first <= record.offset) {
            let key = record.key.unwrap();
            let value = record.value.unwrap();
            match Parcel::decode(&value).unwrap() {
                parcel if (self.stops_at)(&parcel) => return,
                Parcel::Hello(hello) if job.state.values.len() <= 1 => {
                    job.now_ms = hello.sent_ms + self.skew_ms
                }
                _ => {}
            }
            job.read(std::str::from_utf8(&key).unwrap(), &value);
            job.run();
            job.state.offsets[partition] = record.offset + 1;
        }
    }

    fn publish(&mut self, records: Vec<(String, String, Vec<u8>)>, transaction: Option<bool>) {
        let mut partitions = [Vec::new(), Vec::new()];
        for (topic, key, value) in records {
            assert_eq!(topic, "home.out");
            partitions[fogfun_kafka::pair::partition_of(key.as_bytes(), 2).unwrap()].push((key, value));
        }
        for (log, records) in self.simulation.kafka().topic("home.out").iter_mut().zip(partitions) {
            records.chunks(9).for_each(|batch| log.write_bytes(batch, transaction));
        }
    }

    /// Returns the number of records that the job had written in vain.
    fn crash_job(&mut self) -> usize {
        let records = self.job.crash();
        let count = records.len();
        self.publish(records, Some(false));
        count
    }

    fn order(&mut self, name: &str) {
        self.simulation.ask(&AdminRequest::Trigger { ingress: GATEWAY.to_string(), name: name.to_owned() });
    }

    fn workers(&mut self) -> Vec<WorkerStatus> {
        let replies = self.simulation.ask_workers(&AdminRequest::Status).into_iter();
        replies
            .filter_map(|reply| if let AdminReply::Status(status) = reply { Some(*status) } else { None })
            .collect()
    }

    fn status(&mut self) -> FlinkStatus {
        let mut sessions = self.workers().into_iter().flat_map(|worker| worker.connectors);
        sessions.find_map(|session| session.flink).unwrap_or_default()
    }

    fn until(&mut self, holds: impl Fn(&FlinkStatus) -> bool) -> FlinkStatus {
        for round in 0..2_000 {
            let status = self.status();
            if holds(&status) {
                return status;
            }
            self.pass(if round < 1_000 { 10 } else { 1_000 });
        }
        panic!("waited in vain: {:?}", self.status());
    }

    /// Orders a move, and waits for its end.
    fn attempt(&mut self, name: &str) -> FlinkStatus {
        self.order(name);
        self.until(|status| status.is_here() || status.has_moved())
    }

    /// Checks that a move ends on the node for this reason, and that the node goes on.
    #[track_caller]
    fn assert_refused(&mut self, why: &str) {
        let status = self.attempt(order::MOVE);
        assert!(status.is_here() && status.findings.concat().contains(why), "{status:?}");
        self.count_all();
        self.assert_balanced();
    }

    /// The results of each id.
    fn results(&mut self) -> BTreeMap<String, Vec<String>> {
        let mut results = BTreeMap::<_, Vec<_>>::new();
        for record in self.simulation.kafka().topic("out").iter().flat_map(PartitionLog::records) {
            let [key, value] =
                [record.key, record.value].map(|it| String::from_utf8(it.unwrap().into()).unwrap());
            results.entry(key).or_default().push(value);
        }
        results
    }

    fn check_books(&mut self) -> Result<(), String> {
        let results = self.results();
        for (id, &count) in &self.counts {
            let of = |suffix: &str| results.get(&format!("{id}{suffix}")).cloned().unwrap_or_default();
            let own: Vec<_> =
                (1..=count).map(|n| format!("{n} {n} {} {}", n * (n + 1) / 2, n.min(3))).collect();
            let echoes: Vec<_> = (1..=count).map(|n| format!("{n} {n}")).collect();
            // Timers and operations may overtake each other.
            let has_each_once = |results: Vec<String>| {
                let pairs = results.iter().map(|result| result.split_once(' ').unwrap());
                let (counts, mut numbers): (Vec<i64>, Vec<i64>) =
                    pairs.map(|it| (it.0.parse::<i64>().unwrap(), it.1.parse::<i64>().unwrap())).unzip();
                numbers.sort_unstable();
                counts == numbers && numbers.into_iter().eq(1..=count)
            };
            if of("") != own
                || of("-echo") != echoes
                || !has_each_once(of("-late"))
                || !has_each_once(of("-operated"))
            {
                return Err(format!(
                    "{id} has {count} records, and {:?}",
                    ["", "-echo", "-late", "-operated"].map(of)
                ));
            }
        }
        Ok(())
    }

    #[track_caller]
    fn assert_balanced(&mut self) {
        for _ in 0..300 {
            if self.check_books().is_ok() {
                break;
            }
            self.pass(2_000);
        }
        // What comes once too often comes late.
        self.pass(3_000);
        assert_eq!((self.check_books(), self.simulation.violations()), (Ok(()), Vec::new()));
    }

    fn letters(&mut self) -> Vec<DeadLetterEntry> {
        let list = AdminRequest::DeadLetterList {
            letters: DeadLetterFilter::default(),
            after: None,
            entries_max: 99,
        };
        let Some(AdminReply::DeadLetters { letters, .. }) = self.simulation.ask(&list) else { panic!() };
        letters
    }
}

fn partition_of(key: &str) -> usize {
    key.bytes().map(usize::from).sum::<usize>() % 2
}

fn is_state(parcel: &Parcel) -> bool {
    matches!(parcel, Parcel::States(states) if states.trial.is_none())
}

fn is_message_or_timer(parcel: &Parcel) -> bool {
    matches!(parcel, Parcel::Message(_) | Parcel::Timer(..))
}

/// Moves under load, while boards, disks, connections, Kafka and the job fail.
fn moves_through_faults(seed: u64, boards: usize) {
    // A move is refused if storage is damaged, or if the clocks disagree.
    let mut plan = swarm::plan(seed, &BTreeSet::from([Trouble::RottenBit, Trouble::ClockJump]));
    let mut random = fastrand::Rng::with_seed(seed);
    plan.boards = boards;
    plan.faults.kafka_fails_one_in = [0, 4, 20][random.usize(0..3)];
    let mut rig = Rig::new(plan, "");
    for step in 0..80 {
        (0..random.u8(0..5)).for_each(|_| rig.count(&random.u8(0..20).to_string()));
        match random.u8(0..20) {
            _ if step == 15 => rig.order(order::MOVE),
            0 | 1 => _ = rig.crash_job(),
            2 => rig.simulation.stop_kafka(Duration::from_millis(random.u64(0..2_000))),
            _ => {}
        }
        rig.pass(random.u64(0..600));
    }
    rig.simulation.heal();
    let status = rig.attempt(order::MOVE);
    assert!(status.has_moved() && !status.has_restarted, "seed {seed}: {status:?}");
    rig.count_all();
    rig.assert_balanced();
    assert_eq!(rig.letters(), [], "seed {seed}");
    assert!(!rig.status().has_restarted && !restarts::has_gap(&mut rig), "seed {seed}");
}

fn seeds(by_default: u64) -> impl Iterator<Item = u64> {
    let number = |name| std::env::var(name).ok().and_then(|value| value.parse().ok());
    let seeds = number("SEED").map_or(0..number("SEEDS").unwrap_or(by_default), |seed| seed..seed + 1);
    seeds.inspect(|seed| println!("SEED={seed}"))
}

#[test]
fn a_board_moves_through_all_faults() {
    seeds(quick_or_thorough(3, 30)).for_each(|seed| moves_through_faults(seed, 1));
}

#[test]
fn three_boards_move_through_all_faults() {
    seeds(quick_or_thorough(1, 8)).for_each(|seed| moves_through_faults(seed, 3));
}

#[test]
fn a_move_goes_on_after_a_crash_in_each_step() {
    for step in ["check", "rest", "states", "timers", "moved"] {
        for ms in [0, 10, 120] {
            let mut rig = Rig::calm("");
            rig.write("in", "watched", "watch 60000");
            rig.order(order::MOVE);
            rig.until(|status| status.step == step);
            rig.count_all();
            rig.pass(ms);
            rig.simulation.crash_now();
            rig.crash_job();
            let status = rig.until(FlinkStatus::has_moved);
            assert!(status.states > 0 && status.timers > 0, "{step}: {status:?}");
            rig.count_all();
            rig.assert_balanced();
        }
    }
}

#[test]
fn before_a_move_the_gateway_writes_nothing() {
    let mut rig = Rig::calm("");
    rig.assert_balanced();
    assert!(rig.status().is_here() && rig.parcels().is_empty());
}

#[test]
fn m1_nothing_runs_on_flink_before_every_state_has_its_receipt() {
    let mut rig = Rig::calm("");
    rig.write("in", "watched", "watch 3000");
    rig.stops_at = |parcel| is_state(parcel) && matches!(parcel, Parcel::States(states) if states.id == "9");
    rig.order(order::MOVE);
    rig.until(|status| status.step == "states");
    rig.count_all();
    rig.pass(20_000);
    let status = rig.status();
    assert!(status.step == "states" && status.awaited > 0, "{status:?}");
    assert!(!rig.parcels().iter().any(is_message_or_timer) && !rig.results().contains_key("watched"));
    rig.stops_at = |_| false;
    rig.assert_balanced();
    assert_eq!(rig.results()["watched"].len(), 1);
}

#[test]
fn m2_results_of_an_aborted_transaction_are_not_delivered() {
    let mut rig = Rig::moved();
    rig.checkpoint_at = Instant::MAX;
    rig.count_all();
    rig.pass(3_000);
    assert!(rig.crash_job() >= 12);
    rig.checkpoint_at = Instant::MIN;
    rig.assert_balanced();
}

#[test]
fn m3_a_flink_without_transactions_is_refused() {
    let mut rig = Rig::calm("");
    rig.is_transactional = false;
    rig.assert_refused("execution.checkpointing.interval");
    assert!(!rig.parcels().iter().any(is_state));
    rig.is_transactional = true;
    assert!(rig.attempt(order::MOVE).has_moved());
}

#[test]
fn m4_waiting_messages_and_operations_end_on_the_node() {
    let mut rig = Rig::calm("");
    rig.write("in", "busy", "busy 8000");
    rig.pass(1_000);
    rig.order(order::MOVE);
    rig.until(|status| status.step == "rest" && status.messages > 0);
    rig.until(|status| status.step != "rest");
    rig.until(FlinkStatus::has_moved);
    assert!(rig.results()["busy"][0].parse::<u64>().unwrap() >= 8_000);
    assert!(!rig.parcels().iter().any(|parcel| matches!(parcel, Parcel::Message(_))));
}

#[test]
fn m5_states_that_no_function_takes_are_listed_and_stay_only_with_consent() {
    for (declared, why) in
        [(&[][..], "does not declare it"), (&[("old", String::TYPENAME)], "with another type")]
    {
        let mut rig = Rig::calm("");
        rig.job.far = Some(far(declared));
        ["old", "one"].into_iter().for_each(|text| rig.write("far", "remote", text));
        rig.pass(2_000);
        rig.assert_refused("the state `old` of far/counter");
        assert!(rig.status().findings[0].ends_with(why) && !rig.parcels().iter().any(is_state));
        let status = rig.attempt(order::MOVE_ANYWAY);
        assert!(status.has_moved() && status.findings.len() == 1, "{status:?}");
        rig.write("far", "remote", "two");
        rig.assert_balanced();
        assert_eq!(rig.results()["remote"], ["1 one", "2 two"]);
    }
}

#[test]
fn states_that_are_refused_for_one_reason_share_a_finding() {
    let mut rig = Rig::calm("");
    rig.job.far = Some(Endpoint::new(|_| Some(Box::new(super::echo)), Vec::new()));
    ["old", "one"].into_iter().for_each(|text| rig.write("far", "remote", text));
    rig.pass(2_000);
    rig.assert_refused(
        "`old` of far/counter, the state `count` of far/counter: the function does not declare it",
    );
}

#[test]
fn m6_a_second_attempt_needs_new_topics_and_a_new_job() {
    for (has_new_job, has_new_topics) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut rig = Rig::calm("");
        rig.stops_at =
            |parcel| is_state(parcel) && matches!(parcel, Parcel::States(states) if states.id == "9");
        rig.order(order::MOVE);
        rig.until(|status| status.states > 0);
        rig.pass(2_000);
        rig.order(order::CANCEL);
        rig.stops_at = |_| false;
        rig.count_all();
        rig.assert_balanced();
        if has_new_job {
            rig.job = Job::new(application(""));
        }
        if has_new_topics {
            for topic in ["home.in", "home.out"] {
                *rig.simulation.kafka().topic(topic) = vec![PartitionLog::led_by(0), PartitionLog::led_by(1)];
            }
            rig.job.state.offsets = [0; 2];
            rig.job.state.values.retain(|(address, _), _| address.id() == "hello");
        }
        if has_new_job && has_new_topics {
            assert!(rig.attempt(order::MOVE).has_moved());
            rig.count_all();
            rig.assert_balanced();
        } else {
            rig.assert_refused("were used for another move");
        }
    }
}

#[test]
fn a_move_can_be_cancelled_until_all_states_have_arrived() {
    for step in ["check", "rest", "states", "timers"] {
        let mut rig = Rig::calm("");
        rig.write("in", "watched", "watch 60000");
        rig.order(order::MOVE);
        rig.until(|status| status.step == step);
        rig.count_all();
        rig.order(order::CANCEL);
        rig.simulation.crash_now();
        rig.assert_balanced();
        let status = rig.status();
        assert_eq!(status.step, if step == "timers" { "moved" } else { "here" });
        assert_eq!(status.findings.concat().contains("change `name`"), step == "states", "{status:?}");
        if matches!(step, "check" | "rest") {
            assert!(rig.attempt(order::MOVE).has_moved());
        }
    }
}

#[test]
fn what_cannot_run_on_flink_is_refused_by_name() {
    Rig::calm(FOR_ALL_IDS).assert_refused("the schedule `nightly` has `ids: all`");
    let blocks = "---\nkind: io.statefun.endpoints.v2/http\n\
                  spec: {functions: far/strict, urlPathTemplate: 'http://far:1/', onFailure: block}\n";
    Rig::calm(blocks).assert_refused("far/strict has `onFailure: block`");

    let mut rig = Rig::calm("");
    (0..3).for_each(|_| rig.write("in", "large", "grow 6000"));
    rig.pass(2_000);
    rig.assert_refused("test/counter/large has more than 16384 bytes");
}

#[test]
fn a_flink_that_is_silent_or_has_another_module_or_time_is_refused() {
    let mut rig = Rig::calm("");
    rig.stops_at = |_| true;
    rig.assert_refused("has not answered");

    let egress = "---\nkind: io.statefun.kafka.v1/egress\nspec: {id: test/more, address: 'kafka:9092'}\n";
    Rig::calm(egress).assert_refused("`serve` and this node have different functions");

    let mut rig = Rig::calm("");
    rig.skew_ms = 60_000;
    rig.assert_refused("the time at `serve`");
}

#[test]
fn timers_and_expiry_times_move_with_their_tokens() {
    let mut rig = Rig::calm("");
    for id in ["kept", "cancelled", "replaced"] {
        rig.write("in", id, "time 0");
        rig.write("in", id, "watch 30000");
    }
    rig.write("in", "brief", "note 7");
    rig.pass(10_000);
    assert_eq!(rig.attempt(order::MOVE).timers, 3);
    rig.write("in", "cancelled", "unwatch 0");
    rig.write("in", "replaced", "watch 50000");
    rig.pass(80_000);
    rig.write("in", "brief", "recall 0");
    rig.pass(12_000);
    rig.write("in", "brief", "recall 0");
    rig.pass(2_000);
    let results = rig.results();
    let waits = ["kept", "cancelled", "replaced"].map(|id| {
        let times: Vec<u64> = results[id].iter().map(|time| time.parse().unwrap()).collect();
        times[1..].iter().map(|time| (time - times[0]) / 10_000).collect::<Vec<_>>()
    });
    assert_eq!(waits, [vec![3], vec![], vec![6]]);
    assert_eq!(results["brief"], ["Some(7)", "None"]);
}

#[test]
fn a_removal_cancels_the_own_timers_that_have_moved() {
    let mut rig = Rig::calm("");
    for topic in ["in", "far"] {
        rig.write(topic, topic, "remind 30000");
        rig.write(topic, topic, "delegate 30000");
    }
    rig.pass(10_000);
    assert_eq!(rig.attempt(order::MOVE).timers, 4);

    rig.write("in", "in", "forget 0");
    rig.write("far", "far", "forget 0");
    rig.pass(40_000);
    assert_eq!(rig.results()["in"], ["1 delegate 30000"]);
    assert_eq!(rig.results()["far"], ["1 delegate 30000"]);
    assert_eq!(rig.letters(), []);
}

#[test]
fn a_message_that_fails_on_flink_is_a_dead_letter_on_the_node_and_can_be_retried() {
    let mut rig = Rig::moved();
    rig.write("in", "0", "fail 30000");
    rig.count_all();
    rig.assert_balanced();
    let [letter] = &rig.letters()[..] else { panic!() };
    assert_eq!(
        (&*letter.function_type, &*letter.id, &*letter.reason),
        ("test/counter", "0", "it is too early")
    );
    assert!(letter.attempts > 1);
    rig.pass(30_000);
    rig.simulation.ask(&AdminRequest::DeadLetterRetry { letters: DeadLetterFilter::default() });
    rig.pass(3_000);
    assert!(rig.letters().is_empty() && rig.results()["0"].ends_with(&["fixed".to_owned()]));
}

#[test]
fn a_moved_node_says_where_state_and_timers_are_and_keeps_neither_in_memory() {
    let mut rig = Rig::moved();
    rig.simulation.crash_now();
    rig.count_all();
    rig.assert_balanced();
    let function_type = "test/counter".to_owned();
    let id = "0".to_owned();
    let name = "count".to_owned();
    for question in [
        AdminRequest::Why { function_type: Some(function_type.clone()), id: Some(id.clone()), query: None },
        AdminRequest::Timers { function_type: None, id: None, after: None, entries_max: 9 },
        AdminRequest::StateGet { function_type: function_type.clone(), id: id.clone(), name: name.clone() },
        AdminRequest::StateDelete { function_type, id, name },
    ] {
        let reply = rig.simulation.ask(&question);
        assert!(
            matches!(&reply, Some(AdminReply::Error { text }) if text.contains("moved to Flink")),
            "{reply:?}"
        );
    }
    assert!(rig.workers().iter().all(|worker| worker.messages_delayed + worker.messages_waiting == 0));
}

#[test]
fn the_status_shows_a_flink_that_is_silent_has_trouble_or_has_lost_its_state() {
    let mut rig = Rig::moved();
    assert!(rig.status().round_trip_ms.is_some());
    rig.stops_at = |_| true;
    rig.pass(40_000);
    assert!(rig.status().silent_since_ms.is_some());
    rig.stops_at = |_| false;
    rig.job.path = format!("/{NAMESPACES}{}/0", tag_of("far"));
    assert!(
        rig.until(|status| status.trouble.is_some()).trouble.unwrap().starts_with("test/*: Flink's module")
    );
    rig.job.path.clear();
    rig.until(|status| status.trouble.is_none());
    rig.job.far = None;
    rig.write("far", "remote", "one");
    let status = rig.until(|status| status.trouble.is_some());
    assert!(status.trouble.unwrap().contains("far/counter") && !status.has_restarted);
    rig.job = Job::new(application(""));
    rig.until(|status| status.has_restarted);
}

#[test]
fn ticks_are_missed_instead_of_gathering_while_flink_is_silent() {
    let schedule = "---\nkind: fogfun.schedule.v1/ingress\nspec:\n  id: test/clock\n  schedules:\n    \
                    - {every: 2s, id: ticked, targets: [test/echo]}\n";
    let mut rig = Rig::calm(schedule);
    assert!(rig.attempt(order::MOVE).has_moved());
    let ticks =
        |rig: &mut Rig| rig.parcels().into_iter().filter(|it| matches!(it, Parcel::Message(_))).count();
    rig.stops_at = |_| true;
    rig.pass(60_000);
    let before = ticks(&mut rig);
    assert!((10..).contains(&rig.status().unanswered));
    rig.pass(60_000);
    assert_eq!(ticks(&mut rig), before);
    rig.stops_at = |_| false;
    rig.pass(10_000);
    // Those of the last 10 s are late, but not missed.
    assert!((5..=12).contains(&(ticks(&mut rig) - before)));
}

#[test]
fn the_leader_refuses_a_move_that_a_board_could_not_go_on_with() {
    for is_checking in [false, true] {
        let mut rig = Rig::calm_boards(3, "");
        rig.assert_balanced();
        if is_checking {
            rig.order(order::MOVE);
            rig.until(|status| status.step == "check");
        }
        rig.simulation.let_boards_lag(vec!["the board attic is away".to_owned()]);
        let status = rig.until(|status| !status.lagging_boards.is_empty());
        assert!(status.words().contains("attic"), "{status:?}");
        rig.assert_refused("the board attic is away");
        assert!(!rig.parcels().iter().any(is_state));
        rig.simulation.let_boards_lag(Vec::new());
        rig.pass(100);
        assert!(rig.attempt(order::MOVE).has_moved());
    }
}

#[test]
fn results_of_a_job_without_its_checkpoint_wait_for_the_operator() {
    let mut rig = Rig::moved();
    rig.job = Job::new(application(""));
    rig.until(|status| status.has_restarted);
    rig.pass(1_000);
    rig.simulation.crash_now();
    rig.write("in", "later", "time 0");
    rig.pass(40_000);
    assert!(rig.status().has_restarted && !rig.results().contains_key("later"));
    rig.order(order::MOVE_ANYWAY);
    rig.pass(40_000);
    assert!(!rig.status().has_restarted && rig.results().contains_key("later"));
}

#[test]
fn a_board_that_loses_time_after_the_check_still_moves() {
    let mut rig = Rig::calm("");
    rig.order(order::MOVE);
    rig.until(|status| status.step == "rest");
    rig.skew_ms = 60_000;
    assert!(rig.until(|status| status.is_here() || status.has_moved()).has_moved());
}
