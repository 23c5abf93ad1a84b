//! The command `sim`: runs FogFun's workloads in the simulator until a seed fails or the time is up.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use fogfun_cluster::members::MEMBERS_MAX;
use fogfun_core::compute::ComputeMode;
use fogfun_host::operator::admin::to_line;
use fogfun_sim::hunt::{self, ShrunkCase};
use fogfun_sim::simulation::planted_mistakes::PlantedMistake;
use fogfun_sim::swarm::Trouble;
use fogfun_sim::workload::{PassedRun, SimulationCase, Workload};
use serde::Serialize;

use crate::cli::arguments::Sim;
use crate::cli::{Exit, Failure, print, print_error};

/// The totals of all runs so far.
#[derive(Clone, Default, Serialize)]
struct RunTotals {
    runs: u64,
    seeds: u64,
    seconds: f64,
    virtual_hours: f64,
    crashes: u64,
    disconnects: u64,
    store_failures: u64,
    broker_restarts: u64,
    events: u64,
    invocations: u64,
    memory_percent_max: usize,
    /// A hash over the traces of all runs, in order. Equal builds of equal sources give the same hash.
    trace: String,
    #[serde(skip)]
    hash: u64,
    failure: Option<FailedSeed>,
}

#[derive(Clone, Serialize)]
struct FailedSeed {
    seed: u64,
    workload: &'static str,
    reason: String,
    shrunk_reason: String,
    shrunk_events: Vec<String>,
    command: String,
}

pub(crate) fn sim(arguments: &Sim) -> Result<Exit, Failure> {
    let cases = CaseGenerator::new(arguments)?;
    // The simulated nodes log hundreds of lines for each seed, which would hide the report.
    if std::env::var_os("FOGFUN_LOG").is_none() {
        log::set_max_level(log::LevelFilter::Off);
    }
    let golden = if cfg!(target_pointer_width = "64") { fogfun_sim::golden::check() } else { Ok(()) };
    let end = arguments.minutes.map(|minutes| Instant::now() + Duration::from_secs(60) * minutes);
    let mut sum = RunTotals::default();
    keep_panics_quiet();
    let found = search(&cases, end, arguments.json, &mut sum);
    let _hook = std::panic::take_hook();
    sum.trace = format!("{:016x}", sum.hash);
    if let Some((case, reason)) = &found {
        sum.failure = Some(failed(case, reason));
    }
    if arguments.json {
        print(&to_line(&sum));
    } else {
        print(&line(&sum, found.is_some()));
        if let Some(failure) = &sum.failure {
            print(&report(failure));
        }
    }
    // Fails if the reference seeds gave other traces than the recorded ones. A seed in a bug report is useful
    // only if it gives the same run on every machine.
    golden?;
    Ok(if found.is_some() { Exit::Failed } else { Exit::Done })
}

struct CaseGenerator {
    first: u64,
    seeds: Option<u64>,
    boards: Option<usize>,
    compute: Option<ComputeMode>,
    workloads: Vec<Workload>,
    records: Option<u64>,
    without: BTreeSet<Trouble>,
    mistake: PlantedMistake,
}

impl CaseGenerator {
    fn new(arguments: &Sim) -> Result<Self, Failure> {
        let usage = |what: &str, name: &str, known: Vec<&str>| {
            Failure::usage(format!("unknown {what} `{name}`; choose from {}", known.join(", ")))
        };

        let workloads = match &arguments.workload {
            None => Workload::ALL.to_vec(),
            Some(name) => vec![Workload::named(name).ok_or_else(|| {
                usage("workload", name, Workload::ALL.iter().map(|workload| workload.name()).collect())
            })?],
        };

        let names = arguments.without.iter().flat_map(|list| list.split(','));
        let without = names
            .map(|name| {
                Trouble::named(name).ok_or_else(|| {
                    usage("fault", name, Trouble::ALL.iter().map(|trouble| trouble.name()).collect())
                })
            })
            .collect::<Result<_, _>>()?;

        let mistake = match &arguments.plant {
            None => PlantedMistake::None,
            Some(name) => PlantedMistake::named(name).ok_or_else(|| {
                usage("mistake", name, PlantedMistake::NAMED.iter().map(|(name, _)| *name).collect())
            })?,
        };

        let seeds = match (arguments.seeds, arguments.seed, arguments.minutes) {
            (None, Some(_), None) => Some(1),
            (None, None, None) => Some(SEEDS),
            (seeds, _, _) => seeds,
        };

        let boards = arguments.boards;
        if boards.is_some_and(|boards| ![1, 3, 5, MEMBERS_MAX].contains(&boards)) {
            let text = format!("--boards must be 1, 3, 5 or {MEMBERS_MAX}");
            return Err(Failure::usage(text));
        }

        let first = arguments.seed.unwrap_or(0);
        let compute = arguments.compute;
        Ok(Self { first, seeds, boards, compute, workloads, records: arguments.records, without, mistake })
    }

    fn generate(&self, seed: u64) -> Vec<SimulationCase> {
        let adjust = |case: SimulationCase| SimulationCase {
            boards: self.boards.unwrap_or(case.boards),
            compute: self.compute.unwrap_or(case.compute),
            records: self.records.unwrap_or(case.records),
            without: self.without.clone(),
            ..case
        };
        match self.mistake {
            PlantedMistake::None => {
                self.workloads.iter().map(|&workload| adjust(SimulationCase::new(workload, seed))).collect()
            }
            mistake => vec![adjust(SimulationCase::planted(seed, mistake))],
        }
    }
}

/// Runs the cases in order, prints progress periodically, and returns the first case that fails.
fn search(
    cases: &CaseGenerator,
    end: Option<Instant>,
    is_json: bool,
    sum: &mut RunTotals,
) -> Option<(SimulationCase, String)> {
    let begin = Instant::now();
    let is_terminal = std::io::stderr().is_terminal();
    let mut reported_at = begin;
    let every = if is_terminal { Duration::from_secs(1) } else { Duration::from_secs(30) };
    let mut seed = cases.first;
    while cases.seeds.is_none_or(|seeds| seed - cases.first < seeds)
        && end.is_none_or(|end| Instant::now() < end)
    {
        for case in cases.generate(seed) {
            let ended = hunt::attempt(&case, None);
            sum.seconds = begin.elapsed().as_secs_f64();
            sum.runs += 1;
            match ended {
                Ok(passed) => sum.add(&passed),
                Err(reason) => return Some((case, with_place(reason.to_string()))),
            }
        }
        seed += 1;
        sum.seeds += 1;
        if reported_at.elapsed() >= every && !is_json {
            reported_at = Instant::now();
            progress(&line(sum, false), is_terminal);
        }
    }
    None
}

impl RunTotals {
    fn add(&mut self, passed: &PassedRun) {
        let counts = passed.counts;
        self.virtual_hours += passed.virtual_time.as_micros() as f64 / 3.6e9;
        self.crashes += counts.crashes;
        self.disconnects += counts.disconnects;
        self.store_failures += counts.store_failures;
        self.broker_restarts += counts.broker_restarts;
        self.events += counts.events;
        self.invocations += passed.invocations;
        self.memory_percent_max = self.memory_percent_max.max(passed.memory_percent_max);
        self.hash = self.hash.rotate_left(7) ^ passed.trace;
    }
}

fn line(sum: &RunTotals, has_failed: bool) -> String {
    let seconds = sum.seconds.max(0.001);
    format!(
        "{} seeds, {} runs, {:.0} runs/s, {:.1} virtual hours ({:.0} times real time), {} crashes, {} broken \
         connections, {} failed writes, {} invocations; {}",
        sum.seeds,
        sum.runs,
        sum.runs as f64 / seconds,
        sum.virtual_hours,
        sum.virtual_hours * 3600.0 / seconds,
        sum.crashes,
        sum.disconnects,
        sum.store_failures,
        sum.invocations,
        if has_failed { "the last one FAILED" } else { "all checks passed" },
    )
}

fn progress(line: &str, is_terminal: bool) {
    use std::io::Write;
    let text = if is_terminal { format!("\r{line}\x1b[K") } else { format!("{line}\n") };
    let _closed = std::io::stderr().write_all(text.as_bytes());
}

/// Shrinks the failing case and collects the details for the report.
fn failed(case: &SimulationCase, reason: &str) -> FailedSeed {
    print_error(&format!("seed {} fails; shrinking the case", case.seed));
    let found = hunt::shrink(case).unwrap_or_else(|| ShrunkCase {
        case: case.clone(),
        reason: "the failure did not repeat: the run is not deterministic".to_owned(),
        events: Vec::new(),
        tries: 0,
    });
    FailedSeed {
        seed: case.seed,
        workload: case.workload.name(),
        reason: reason.to_owned(),
        shrunk_reason: with_place(found.reason),
        shrunk_events: found.events,
        command: found.case.command(),
    }
}

fn report(failure: &FailedSeed) -> String {
    format!(
        "\nseed {} of workload {} fails: {}\n\nsmaller: {}\nits last events:\n{}\n\nrepeat it:  {}",
        failure.seed,
        failure.workload,
        failure.reason,
        failure.shrunk_reason,
        failure.shrunk_events.join("\n"),
        failure.command
    )
}

static PANIC_PLACE: Mutex<Option<String>> = Mutex::new(None);

/// Replaces panic messages by a record of the last location: shrinking a case may panic dozens of times.
fn keep_panics_quiet() {
    std::panic::set_hook(Box::new(|panic| {
        let place = panic.location().map(ToString::to_string);
        *PANIC_PLACE.lock().unwrap_or_else(PoisonError::into_inner) = place;
    }));
}

fn with_place(reason: String) -> String {
    match PANIC_PLACE.lock().unwrap_or_else(PoisonError::into_inner).take() {
        Some(place) => format!("{reason} (at {place})"),
        None => reason,
    }
}

/// The default number of seeds.
const SEEDS: u64 = 1_000;
