//! Workloads that expose any lost, repeated or reordered message under the faults that a seed draws.
//!
//! Each workload publishes records during faults, then stops the faults and waits until all counts match.
//! Matching counts show exactly-once processing; reaching them within virtual minutes shows liveness.
//!
//! | guarantee | checker |
//! |---|---|
//! | state changes exactly once | every count equals the published records minus the dead letters |
//! | results arrive once, in order | every topic carries 1, 2, 3 … (QoS 1: after deduplication by id) |
//! | outputs leave in the order of their calls | the topics of four outputs together carry 1, 2, 3 … |
//! | FIFO between addresses | a mirror fails on any but the next number, which leaves a dead letter |
//! | one invocation at a time | a checker sees every invocation and its worker |
//! | nothing is lost silently | published = applied + dead letters + drops counted by the broker |
//! | admin changes are durable | every acknowledged value is there at the end |
//! | nothing leaves before its sync | [`watch`](super::watch) compares the wire with the durable log |
//! | a cancelled timer never fires | a door publishes only the timer that it has set last |
//! | closed windows come first | a meter has got each window once and in order before its next reading |
//! | a question has one answer | each ticket is published once, with what the server has done |
//! | a session that ends is billed | each session has one bill, with all its answers and windows |
//! | a database gets each result once | a table with a unique key has 1, 2, 3 … of every id |
//! | no duration ends early | a timer's result, or the loss of a state, comes after its time |
//! | each tick counts once | every tick follows the one before by its period, and none comes early |
//! | records come before overdue timers | a steady sensor raises no alarm; due times only rise |
//! | damage gives no wrong result | every topic carries 1, 2, 3 …, and ends early only in a damaged group |
//! | a hanging function stops no other | a third of the harmless records have their result within a second |
//! | a slow peer stops no other object | a door counts all its records before the peer has half its results |
//! | a downtime costs a device no command | each lamp gets 1, 2, 3 …, and a client that had left gets none |
//! | a late cut loses only what it may | a crash spares readings that are old, or precede an awaited change |
//! | a lower limit loses nothing | ids with a large state count on once it is raised, and others meanwhile |
//! | a burst ends | more ids than fit in memory are woken together, and each counts its message once |
//! | memory is bounded | every worker's account is checked after every event |
//! | liveness | all checks pass within virtual minutes after the last fault |

use std::collections::BTreeSet;

use embassy_time::Duration;
use fogfun_core::compute::ComputeMode;

use super::simulation::planted_mistakes::{ListenerMistake, PlantedMistake};
use super::simulation::{EventCounts, RecentEvents, Simulation, SimulationPlan};
use super::swarm::{self, Trouble};

mod books;
mod bursts;
mod database;
mod downtime;
mod growth;
mod http;
mod kafka;
mod lamps;
mod listener;
mod lists;
mod order;
mod questions;
mod readings;
mod schedules;
mod sessions;
mod sick;
mod sizes;
mod slow_peers;
mod timers;
mod trees;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Workload {
    /// [`counting`](super::counting): counters, mirrors on other workers, dead letters and admin requests.
    Counting,
    /// [`commands`](super::commands): random trees of commands.
    Trees,
    /// Timers, expiring state and records for an absent broker, beyond the memory account.
    Growth,
    /// Long timers and expiring state, over power cuts and clocks that are synchronised late.
    Timers,
    /// Counters, while bases are damaged.
    Damage,
    /// Counters in a program that hangs on some messages.
    Hangs,
    /// Counters in processes and replicas that end, hang, start slowly or have another version.
    Programs,
    /// Ticks for one id and for all ids, over power cuts and clocks that are guessed or jump.
    Schedules,
    /// Steady sensors with alarms, and timers and ticks for one id, over power cuts.
    Downtime,
    /// Counters between two topics of Kafka.
    Kafka,
    /// Counters between clients of the listener.
    Listener,
    /// Timers that switch clients of the listener, over restarts and takeovers.
    Lamps,
    /// Counters whose results leave as HTTP requests and as points.
    Http,
    /// Questions to a web service, and their answers.
    Questions,
    /// Readings with QoS 0 in epochs that are cut late, over crashes and takeovers.
    Readings,
    /// Counters, some with a large state, while the limits on sizes go down and up.
    Sizes,
    /// Timers and messages for more ids at once than the memory account holds.
    Bursts,
    /// Commands through several outputs that share a session.
    Order,
    /// Counters whose results reach a database through outputs to functions.
    Database,
    /// A door beside meters whose results outrun a broker, a web service, a function or Kafka.
    SlowPeers,
    /// Questions to a function of the application, and their answers.
    AskedFunctions,
    /// Sessions that end with open questions and windows.
    Sessions,
    /// Objects that ask for the list of their class.
    Lists,
}

impl Workload {
    pub const ALL: [Self; 23] = [
        Self::Counting,
        Self::Trees,
        Self::Growth,
        Self::Timers,
        Self::Damage,
        Self::Hangs,
        Self::Programs,
        Self::Schedules,
        Self::Downtime,
        Self::Kafka,
        Self::Listener,
        Self::Lamps,
        Self::Http,
        Self::Questions,
        Self::Readings,
        Self::Sizes,
        Self::Bursts,
        Self::Order,
        Self::Database,
        Self::SlowPeers,
        Self::AskedFunctions,
        Self::Sessions,
        Self::Lists,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Counting => "counting",
            Self::Trees => "trees",
            Self::Growth => "growth",
            Self::Timers => "timers",
            Self::Damage => "damage",
            Self::Hangs => "hangs",
            Self::Programs => "programs",
            Self::Schedules => "schedules",
            Self::Downtime => "downtime",
            Self::Kafka => "kafka",
            Self::Listener => "listener",
            Self::Lamps => "lamps",
            Self::Http => "http",
            Self::Questions => "questions",
            Self::Readings => "readings",
            Self::Sizes => "sizes",
            Self::Bursts => "bursts",
            Self::Order => "order",
            Self::Database => "database",
            Self::SlowPeers => "slow-peers",
            Self::AskedFunctions => "asked-functions",
            Self::Sessions => "sessions",
            Self::Lists => "lists",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|workload| workload.name() == name)
    }

    /// The default number of records to publish.
    pub fn records(self) -> u64 {
        match self {
            Self::Counting => 150,
            Self::Downtime | Self::Http | Self::Questions | Self::Sizes | Self::Programs => 60,
            Self::Trees | Self::Timers | Self::Hangs | Self::Schedules | Self::Kafka | Self::Listener => 40,
            Self::SlowPeers | Self::AskedFunctions | Self::Sessions | Self::Lists => 40,
            Self::Growth | Self::Damage => 100,
            Self::Order | Self::Database => 30,
            Self::Lamps | Self::Readings | Self::Bursts => 3,
        }
    }
}

/// How the faults of a run are chosen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FaultSelection {
    /// The seed draws the faults.
    Swarm,
    /// QoS 2 in both directions, crashes, and only those further faults that expose this mistake.
    Plain(PlantedMistake),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SimulationCase {
    pub workload: Workload,
    pub seed: u64,
    /// The number of boards. Several boards form a cluster.
    pub boards: usize,
    pub compute: ComputeMode,
    pub records: u64,
    pub without: BTreeSet<Trouble>,
    /// The planted mistake. [`planted`](Self::planted) also selects the faults that expose it.
    pub mistake: PlantedMistake,
    pub manner: FaultSelection,
}

/// The result of a run that passed all checks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PassedRun {
    pub counts: EventCounts,
    pub virtual_time: Duration,
    /// Invocations, those undone by a crash included.
    pub invocations: u64,
    /// The highest memory use of any worker, in percent of its bound.
    pub memory_percent_max: usize,
    /// The hash of everything that happened: equal cases, equal hashes.
    pub trace: u64,
}

impl SimulationCase {
    /// Creates a case with all the faults that the seed draws.
    pub fn new(workload: Workload, seed: u64) -> Self {
        Self {
            workload,
            seed,
            boards: 1,
            compute: ComputeMode::Leader,
            records: workload.records(),
            without: BTreeSet::new(),
            mistake: PlantedMistake::None,
            manner: FaultSelection::Swarm,
        }
    }

    /// Creates a case with a planted mistake and the faults that expose it.
    pub fn planted(seed: u64, mistake: PlantedMistake) -> Self {
        let boards = if mistake.is_of_boards() { 3 } else { 1 };
        let workload = match mistake {
            PlantedMistake::OperatesAfterUnknown => Workload::Trees,
            PlantedMistake::AgesFreshData | PlantedMistake::ForgetsCancellation => Workload::Timers,
            PlantedMistake::ForgetsTombstone => Workload::Timers,
            PlantedMistake::TrustsBase | PlantedMistake::HidesDamage => Workload::Damage,
            PlantedMistake::KeepsHungProgram | PlantedMistake::BlamesNoMessage => Workload::Hangs,
            PlantedMistake::BlamesBystanders | PlantedMistake::TrustsSilentReplica => Workload::Programs,
            PlantedMistake::NotesTickLate | PlantedMistake::ForgetsTicks => Workload::Schedules,
            PlantedMistake::TrustsGuess | PlantedMistake::ShortensPage => Workload::Schedules,
            PlantedMistake::FiresBeforeRecords | PlantedMistake::SortsOwnTimersOnly => Workload::Downtime,
            PlantedMistake::HoldsLiveTimers => Workload::Downtime,
            PlantedMistake::DefersAwaited | PlantedMistake::ForgetsLateCut => Workload::Readings,
            PlantedMistake::Kafka(_) => Workload::Kafka,
            PlantedMistake::Http(_) => Workload::Http,
            PlantedMistake::Delivery(_) => Workload::Database,
            PlantedMistake::DeletesQuestionLate | PlantedMistake::CallsSilenceRejected => Workload::Questions,
            PlantedMistake::Listener(ListenerMistake::ForgetsRoster | ListenerMistake::KeepsRoster) => {
                Workload::Lamps
            }
            _ if mistake.name().is_some_and(|name| name.starts_with("listener-")) => Workload::Listener,
            _ => Workload::Counting,
        };
        let compute = if mistake.is_of_helpers() { ComputeMode::All } else { ComputeMode::Leader };
        Self { boards, compute, mistake, manner: FaultSelection::Plain(mistake), ..Self::new(workload, seed) }
    }

    /// Runs the case. The error is the first broken guarantee. A failed assertion in a state machine panics.
    pub fn run(&self) -> Result<PassedRun, CaseError> {
        self.run_recorded(None)
    }

    /// Like [`run`](Self::run), and records the last events as text.
    pub fn run_recorded(&self, recorder: Option<RecentEvents>) -> Result<PassedRun, CaseError> {
        let simulation = match self.workload {
            Workload::Counting => books::run(self, recorder),
            Workload::Trees => trees::run(self, recorder),
            Workload::Growth => growth::run(self, recorder),
            Workload::Timers => timers::run(self, recorder),
            Workload::Damage => sick::damage(self, recorder),
            Workload::Hangs => sick::hangs(self, recorder),
            Workload::Programs => sick::programs(self, recorder),
            Workload::Schedules => schedules::run(self, recorder),
            Workload::Downtime => downtime::run(self, recorder),
            Workload::Kafka => kafka::run(self, recorder),
            Workload::Listener => listener::run(self, recorder),
            Workload::Lamps => lamps::run(self, recorder),
            Workload::Http => http::run(self, recorder),
            Workload::Questions => questions::of_service(self, recorder),
            Workload::AskedFunctions => questions::of_function(self, recorder),
            Workload::Sessions => sessions::run(self, recorder),
            Workload::Lists => lists::run(self, recorder),
            Workload::Readings => readings::run(self, recorder),
            Workload::Sizes => sizes::run(self, recorder),
            Workload::Bursts => bursts::run(self, recorder),
            Workload::Order => order::run(self, recorder),
            Workload::Database => database::run(self, recorder),
            Workload::SlowPeers => slow_peers::run(self, recorder),
        }
        .map_err(CaseError::Violation)?;
        Ok(PassedRun {
            counts: simulation.counts,
            virtual_time: simulation.now() - embassy_time::Instant::from_ticks(0),
            invocations: simulation.invocations(),
            memory_percent_max: simulation.memory_percent_max,
            trace: simulation.trace(),
        })
    }

    /// The command line that repeats this case.
    pub fn command(&self) -> String {
        let mut command = format!("fogfun sim --seed {}", self.seed);
        if let Some(name) = self.mistake.name() {
            command += &format!(" --plant {name}");
        } else {
            command += &format!(" --workload {}", self.workload.name());
        }
        if self.boards != Self::planted(self.seed, self.mistake).boards {
            command += &format!(" --boards {}", self.boards);
        }
        if self.compute != Self::planted(self.seed, self.mistake).compute {
            command += &format!(" --compute {}", self.compute.name());
        }
        if self.records != self.workload.records() {
            command += &format!(" --records {}", self.records);
        }
        if !self.without.is_empty() {
            let names: Vec<&str> = self.without.iter().map(|trouble| trouble.name()).collect();
            command += &format!(" --without {}", names.join(","));
        }
        command
    }

    /// Draws the case's plan, which the workload may then adjust.
    fn plan(&self, seed: u64) -> SimulationPlan {
        let mut plan = swarm::plan(seed, &self.without);
        plan.boards = self.boards;
        plan.compute = self.compute;
        plan.mistake = self.mistake;
        plan
    }

    fn leaves_out(&self, trouble: Trouble) -> bool {
        self.without.contains(&trouble)
    }
}

/// Why a case fails.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum CaseError {
    /// A checker has found a broken guarantee.
    #[error("{0}")]
    Violation(String),
    /// `hunt::attempt` has caught a panic.
    #[error("an assertion: {0}")]
    Assertion(String),
}

/// Runs until `check` passes, for at most `CHECKS_MAX + late` checks. Any violation also fails the run.
fn settle(
    simulation: &mut Simulation,
    late: u32,
    mut check: impl FnMut(&mut Simulation) -> Result<(), String>,
) -> Result<(), String> {
    let mut checked = Ok(());
    // The check must pass again after a clean restart.
    for is_first in [true, false] {
        for _ in 0..CHECKS_MAX + late {
            simulation.run_until(simulation.now() + BETWEEN_CHECKS);
            checked = check(simulation).and_then(|()| simulation.check_copies());
            if checked.is_ok() {
                break;
            }
        }
        if checked.is_err() {
            break;
        }
        if is_first {
            simulation.stop();
        }
    }
    simulation.violations().into_iter().next().map_or(checked, Err)
}

/// How often the counts are checked after the last fault before the run fails.
const CHECKS_MAX: u32 = 60;
const BETWEEN_CHECKS: Duration = Duration::from_secs(5);
