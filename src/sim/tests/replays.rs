//! Replays of simulated runs. Each result depends on the order and the time of all earlier calls of its id.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::compute::ComputeMode;
use fogfun_core::function::{
    Answer, Context, Expiration, FunctionError, Handlers, PersistedValue, Window, Windows,
};
use fogfun_core::journal::{JournalEntry, JournalEvent, RecordedOutcome};
use fogfun_core::remote::call::{CallAttempt, CallOutcome};
use fogfun_core::value::key_group::{Placement, WorkerIndex};
use fogfun_core::value::{Address, TypeName};
use fogfun_module::{Application, BoardProfile, Module};
use fogfun_mqtt::config::Qos;
use fogfun_store::fake::base::SimBase;
use fogfun_store::fake::disk::SimDisk;
use fogfun_worker::replay::{Replay, ReplayReport, ReplayShell};
use fogfun_worker::{NoMonitor, Worker, WorkerConfig};

use super::seeds;
use crate::client::Client;
use crate::counting::linked;
use crate::effort::quick_or_thorough;
use crate::simulation::Simulation;
use crate::{commands, swarm};

const RING: TypeName = TypeName::from_static("tree/node");
const OUT: TypeName = TypeName::from_static("tree/out");
const WINDOWS: Windows = Windows::tumbling("windows", Duration::from_secs(1));
const MODULE: &str = r"
kind: fogfun.mqtt.v1/ingress
spec: {id: tree/in, address: mqtt://broker, topics: [{topic: 'tree-in/{id}', format: text, targets: [tree/node]}]}
---
kind: fogfun.mqtt.v1/egress
spec: {id: tree/out, address: mqtt://broker, topic: 'out/{caller.id}', format: text}
";
const BANK: TypeName = TypeName::from_static("tree/bank");
const BANK_DOCUMENT: &str = "---
kind: fogfun.http.v1/egress
spec: {id: tree/bank, url: 'http://web/', format: text, answers: true}";

/// Ids that pass a count-down around, at once or with a timer of `delay_ms`.
fn ring(delay_ms: u64) -> Arc<Application> {
    let pass_on = move |context: &mut Context<'_>, hops: String| {
        let hops: u64 = hops.parse().unwrap();
        let life = Expiration::AfterWrite(Duration::from_secs(1));
        let seen = hops + context.now_ms() + context.now().timestamp().as_millisecond().cast_unsigned();
        let digest = PersistedValue::<u64>::with_expiration("digest", life);
        let digest = digest.update(context, |digest| (digest.unwrap_or(0) * 31 + seen) % 1_000_003)?;
        context.egress(&OUT, digest.to_string())?;
        WINDOWS.add(context, digest as f64)?;
        let Some(left) = hops.checked_sub(1).map(|left| left.to_string()) else { return Ok(()) };
        let next = Address::new(RING, &(digest % 4).to_string())?;
        match digest % 5 {
            0 => context.cancel("timer"),
            1 => context.send_after_with_token(Duration::from_millis(delay_ms), next, left, "timer"),
            2 => context.send_after(Duration::from_millis(delay_ms), next, left),
            _ => context.send(next, left),
        }
    };
    let report = |context: &mut Context<'_>, window: Window| -> Result<(), FunctionError> {
        context.egress(&OUT, window.value.mean().to_string())
    };
    linked(Module::new().bind(RING, Handlers::new().on(pass_on).on_window(&WINDOWS, report)), MODULE)
}

/// Returns the journal of each board that has made calls, in a run with the faults that the seed draws. Every
/// second run has three boards, and the wall clock is set back and forth in all.
fn record(
    seed: u64,
    application: Arc<Application>,
    mut payload: impl FnMut() -> String,
) -> Vec<Vec<JournalEntry>> {
    let mut plan = swarm::plan(seed, &BTreeSet::new());
    plan.boards = if seed.is_multiple_of(2) { 3 } else { 1 };
    let journals = Some(vec![Vec::new(); plan.boards]);
    let mut simulation = Simulation::new(plan, application, vec![Client::connect("publisher")]);
    simulation.journals = journals;
    assert!(simulation.run_until_subscribed());
    let mut random = fastrand::Rng::with_seed(seed);
    for _ in 0..40 {
        if random.u8(0..8) == 0 {
            simulation.set_clock_step(random.choice([0, -40_000, -3_000, 3_000, 3_600_000]).unwrap());
        }
        if random.u8(0..16) == 0 {
            simulation.end_active_board();
            simulation.run_until(simulation.now() + embassy_time::Duration::from_secs(random.u64(0..8)));
        }
        let topic = format!("tree-in/{}", random.u8(0..4));
        simulation.client(0).publish(&topic, payload().as_bytes(), Qos::ExactlyOnce, vec![]);
        simulation
            .run_until(simulation.now() + embassy_time::Duration::from_millis(random.u64(0..15).pow(2)));
    }
    simulation.set_clock_step(0);
    simulation.heal();
    simulation.run_until(simulation.now() + embassy_time::Duration::from_secs(120));
    let journals =
        simulation.journals.unwrap().into_iter().map(|bytes| JournalEntry::decode_all(&bytes).unwrap());
    journals.filter(|journal| applied_calls(journal) > 0).collect()
}

fn applied_calls(journal: &[JournalEntry]) -> u64 {
    let is_applied = |entry: &&JournalEntry| matches!(&entry.event, JournalEvent::Call(call) if !matches!(call.outcome, RecordedOutcome::Failed(_)));
    journal.iter().filter(is_applied).count() as u64
}

struct NoShell;

impl ReplayShell for NoShell {
    fn call(&mut self, _: &CallAttempt, _: u64) -> CallOutcome {
        panic!("all functions are embedded")
    }

    fn record(&mut self, _: &JournalEntry) {}
}

fn replay(journal: &[JournalEntry], since_unix_ms: u64, application: Arc<Application>) -> ReplayReport {
    let config = WorkerConfig {
        index: WorkerIndex(0),
        placement: Placement::new(1),
        application,
        limits: BoardProfile::default().worker_limits(0),
        seed: 0,
        suspects: Vec::new(),
        compute: ComputeMode::Leader,
        renames: Vec::new(),
    };
    let new_worker = || Box::new(Worker::new(config.clone(), SimBase::new(&SimDisk::default()), NoMonitor));
    let end = journal.iter().max_by_key(|entry| entry.runtime_us).unwrap().unix_ms;
    let shell = &mut NoShell;
    let mut replay = Replay::new(since_unix_ms, &new_worker, shell);
    journal.iter().for_each(|entry| replay.push(entry.clone()).unwrap());
    replay.finish(end).unwrap()
}

/// Replays the journal whole, and from its middle. Returns the report of the whole.
fn assert_same(seed: u64, journal: &[JournalEntry], application: &Arc<Application>) -> ReplayReport {
    let [_, whole] = [journal[journal.len() / 2].unix_ms, 0].map(|since| {
        let report = replay(journal, since, Arc::clone(application));
        let counts = [report.results.count, report.states.count, report.unknown.count, report.calls_left_out];
        assert_eq!(counts, [0; 4], "seed {seed}, since {since}");
        report
    });
    assert_eq!(whole.calls, applied_calls(journal), "seed {seed}");
    whole
}

#[test]
fn unchanged_code_shows_no_difference_and_a_planted_change_does() {
    let mut crashes = 0;
    let mut takeovers = 0;
    let mut steps_back = 0;
    for seed in seeds(quick_or_thorough(15, 100)) {
        let journals = record(seed, ring(50), || "6".to_owned());
        let mut more_results_than_records = false;
        let mut differences = 0;
        for journal in &journals {
            let report = assert_same(seed, journal, &ring(50));
            more_results_than_records |= report.same_results > report.inputs;
            differences += replay(journal, 0, ring(51)).results.count;
            crashes += report.gaps.count - 1;
            let is_step_back =
                |pair: &&[JournalEntry]| pair[1].runtime_us > 0 && pair[1].unix_ms + 2_000 < pair[0].unix_ms;
            steps_back += journal.windows(2).filter(is_step_back).count();
        }
        assert!(more_results_than_records && differences > 0, "seed {seed}");
        takeovers += journals.len() - 1;
    }
    assert!(crashes > 0 && takeovers > 0 && steps_back > 0, "{crashes}, {takeovers}, {steps_back}");
}

/// Ids that ask each of these texts at each record, under tickets that count, and publish the answers.
fn asking(texts: &'static [&'static str]) -> Arc<Application> {
    let ask = move |context: &mut Context<'_>, _: String| -> Result<(), FunctionError> {
        for text in texts {
            let ticket =
                PersistedValue::<i64>::new("asked").update(context, |count| count.unwrap_or(0) + 1)?;
            context.ask(&BANK, *text, &format!("{text} {ticket}"), Duration::from_secs(2))?;
        }
        Ok(())
    };
    let publish = |context: &mut Context<'_>, answer: Answer<String>| {
        let text = answer.ticket.split(' ').next().unwrap();
        context.egress(&OUT, format!("{text}: {}", answer.result.unwrap_or_else(|failed| failed.reason)))
    };
    let handlers = Handlers::new().on(ask).on_answer(&BANK, publish);
    linked(Module::new().bind(RING, handlers), &format!("{MODULE}{BANK_DOCUMENT}"))
}

#[test]
fn a_replay_gives_each_question_its_recorded_answer_and_a_new_one_its_timeout() {
    let mut timeouts = 0;
    let mut left_out = 0;
    for seed in seeds(quick_or_thorough(4, 30)) {
        for journal in &record(seed, asking(&["old"]), String::new) {
            assert_same(seed, journal, &asking(&["old"]));
            for different in replay(journal, 0, asking(&["new", "old"])).results.first {
                let output = different.result.unwrap();
                let text = String::from_utf8_lossy(output.value.bytes()).into_owned();
                let is_timeout =
                    text.ends_with("new: the timeout has passed, because a replay sends no request");
                assert!(
                    is_timeout || output.to == BANK.as_str() && text.contains("new"),
                    "seed {seed}: {text}"
                );
                timeouts += u32::from(is_timeout);
            }
            let without = replay(journal, 0, asking(&[])).results.first;
            left_out += without.iter().filter(|it| it.result.as_ref().unwrap().to == OUT.as_str()).count();
        }
    }
    assert!(timeouts > 0 && left_out > 0, "{timeouts}, {left_out}");
}

#[test]
fn trees_with_tables_and_operations_show_no_difference() {
    for seed in seeds(quick_or_thorough(5, 30)) {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut tokens = 0;
        let tree = || commands::text(&commands::draw(&mut random, 4, &mut tokens));
        let journals = record(seed, commands::application(), tree);
        let same =
            journals.iter().map(|journal| assert_same(seed, journal, &commands::application()).same_results);
        assert!(same.sum::<u64>() > 0, "seed {seed}");
    }
}
