//! The counting workload: publishes records during faults. `checks` then judges the outcome.

mod arrivals;
mod checks;
mod meddler;
mod recovery;
pub(super) mod unproven_releases;

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use embassy_time::Duration;
use fogfun_core::admin::{AdminReply, AdminRequest};
use fogfun_core::fake::endpoint::Endpoint;
use fogfun_core::remote::health::OUTAGE_GRACE;
use fogfun_core::state::key::KeyKind;
use fogfun_core::value::{Address, TypeName, Value};
use fogfun_module::Application;
use fogfun_mqtt::config::Qos;
use fogfun_mqtt::fake_broker::BrokerSettings;

use self::checks::check_answer;
use self::meddler::SimulatedOperator;
use self::recovery::Recovery;
use super::{BETWEEN_CHECKS, FaultSelection, SimulationCase, settle};
use crate::client::Client;
use crate::counting::{
    CLOSES, FAILS, FAILS_ONCE, GARBAGE, MISNAMES, OVERSIZED, PANICS, counting, counting_in_one_session,
    counting_remotely, counting_renamed,
};
use crate::simulation::planted_mistakes::PlantedMistake;
use crate::simulation::{FaultPlan, RecentEvents, Simulation, SimulationPlan, below};
use crate::swarm::{self, Trouble};

/// The number of counters.
pub(super) const IDS: u64 = 7;
/// The indexes of the clients.
pub(super) const PUBLISHER: usize = 0;
pub(super) const SUBSCRIBER: usize = 1;

/// What the workload publishes and which faults it injects: drawn from the seed, unless the case fixes it.
struct Scenario {
    plan: SimulationPlan,
    qos_in: Qos,
    qos_out: Qos,
    records: u64,
    remote: bool,
    fails: bool,
    /// Whether the broker sometimes loses the egress session, which allows duplicates.
    loses_sessions: bool,
    drops: bool,
    /// Whether the broker sometimes restores an older save of the ingress session, which loses records.
    restores: bool,
    /// Whether the broker sometimes forgets the subscriptions of the ingress.
    forgets: bool,
    /// Whether the ingress is renamed for a while.
    renames: bool,
    /// The number of the record from which on ingress and egress share one session.
    shares_from: Option<u64>,
    oversizes: bool,
    /// Whether records are published much faster than they are processed.
    bursts: bool,
    garbage: bool,
    posts: bool,
    meddles: bool,
    /// Whether a member's log loses its end, after a quarter of the run.
    loses_log_end: bool,
    /// Whether the majority of boards is lost halfway through the run.
    begins_anew: bool,
    /// Whether a follower, which may be the survivor of that loss, misses all records before it.
    survivor_lags: bool,
    /// Whether the operator recovers a board by mistake halfway through the run.
    errs: bool,
    /// Whether the operator restores a snapshot halfway through the run.
    goes_back: bool,
    /// Whether the operator starts a clone of a standby halfway through the run.
    clones: bool,
}

/// The node's sessions at the broker, and what the run has done to them.
struct BrokerSessions {
    ingress: Option<usize>,
    egress: Option<usize>,
    /// The records of the ingress that restored saves have lost.
    forgotten: usize,
    is_renamed: bool,
}

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    Scenario::new(case).run(recorder)
}

impl Scenario {
    fn new(case: &SimulationCase) -> Self {
        let mut random = fastrand::Rng::with_seed(case.seed ^ 0xface);
        let qos = [Qos::ExactlyOnce, Qos::ExactlyOnce, Qos::AtLeastOnce];
        let mut scenario = Self {
            plan: case.plan(case.seed),
            qos_in: qos[below(&mut random, 3)],
            qos_out: qos[below(&mut random, 3)],
            records: case.records,
            remote: random.u8(0..3) == 0 && !case.leaves_out(Trouble::RemoteFunction),
            fails: random.bool() && !case.leaves_out(Trouble::FailingFunction),
            loses_sessions: random.u8(0..8) == 0 && !case.leaves_out(Trouble::LostSession),
            meddles: random.bool() && !case.leaves_out(Trouble::Meddler),
            drops: random.u8(0..8) == 0 && !case.leaves_out(Trouble::FullQueue),
            bursts: false,
            garbage: false,
            restores: false,
            forgets: false,
            renames: false,
            shares_from: None,
            oversizes: false,
            posts: false,
            loses_log_end: case.boards == 3
                && case.seed.is_multiple_of(3)
                && !case.leaves_out(Trouble::LostLogEnd),
            begins_anew: false,
            survivor_lags: false,
            errs: false,
            goes_back: false,
            clones: case.boards > 1
                && case.seed % CLONES_ONE_IN == 3
                && !case.leaves_out(Trouble::ClonedCard),
        };
        if scenario.drops {
            scenario.plan.faults.broker.queue_max = QUEUE_FEW;
            scenario.bursts = true;
        }
        let floods = random.u8(0..8) == 0 && !case.leaves_out(Trouble::Flood);
        if floods && case.manner == FaultSelection::Swarm {
            scenario.flood();
            scenario.bursts |= random.bool();
        }
        // A slow function would not finish a flood in the time that the checker waits.
        scenario.plan.faults.endpoint_turns_slow =
            case.seed.is_multiple_of(2) && !floods && !case.leaves_out(Trouble::SlowFunction);
        let garbage = random.u8(0..6) == 0 && !case.leaves_out(Trouble::Garbage);
        let is_kept = !scenario.drops && !scenario.loses_sessions;
        scenario.restores = random.u8(0..6) == 0 && is_kept && !case.leaves_out(Trouble::RestoredSave);
        // The checker cannot know whether a record that the broker dropped was oversized.
        let oversizes = random.u8(0..4) == 0 && !case.leaves_out(Trouble::OversizedRecord);
        scenario.oversizes = oversizes && !scenario.drops;
        // The checker cannot know whether a record that the broker lost was garbage. And if an endpoint fails
        // nearly every call, the node deliberately gives up on messages later than the checker waits.
        scenario.garbage =
            garbage && !scenario.drops && !scenario.restores && !scenario.oversizes && !scenario.remote;
        scenario.posts = random.u8(0..3) == 0 && !case.leaves_out(Trouble::Post);
        let mut random = fastrand::Rng::with_seed(case.seed ^ 0xf042e7);
        scenario.forgets = random.u8(0..6) == 0 && !case.leaves_out(Trouble::ForgottenSubscription);
        if scenario.forgets && !scenario.drops {
            // While the run waits for a new subscription, QoS 1 repeats pile up for a paused subscriber.
            scenario.plan.faults.broker.queue_max = usize::MAX;
        }
        // Dead letters of an ingress are counted by its name.
        let keeps_name = scenario.garbage || scenario.oversizes || scenario.drops || scenario.restores;
        let renames = random.u8(0..6) == 0 && !case.leaves_out(Trouble::RenamedIngress);
        scenario.renames =
            renames && !keeps_name && !scenario.remote && !scenario.meddles && case.boards == 1;
        if case.boards > 1 && case.seed.is_multiple_of(LOSS_ONE_IN) && !case.leaves_out(Trouble::LostMajority)
        {
            scenario.restart();
        }
        let errs = case.boards > 1 && case.seed % ERRS_ONE_IN == 1;
        scenario.errs = errs && !case.leaves_out(Trouble::MistakenRecovery);
        // The board that was recovered by mistake would also confirm some posts.
        scenario.posts &= !scenario.errs;
        if case.boards > 1 && case.seed % LOSS_ONE_IN == 2 && !case.leaves_out(Trouble::Restore) {
            scenario.restart();
            scenario.begins_anew = false;
            scenario.goes_back = true;
        }
        match case.manner {
            FaultSelection::Swarm => scenario.with_sessions(case),
            FaultSelection::Plain(mistake) => scenario.plain(mistake),
        }
    }

    /// Draws whether the run has one session. The checker knows a lost or restored session only for one
    /// direction.
    fn with_sessions(mut self, case: &SimulationCase) -> Self {
        let keeps_sessions = !self.loses_sessions && !self.restores && !self.renames;
        if keeps_sessions && case.seed.is_multiple_of(SHARES_ONE_IN) && !case.leaves_out(Trouble::OneSession)
        {
            let changes = case.boards == 1 && case.seed.is_multiple_of(2 * SHARES_ONE_IN);
            self.shares_from = Some(if changes { self.records / 2 + 1 } else { 0 });
        }
        self
    }

    fn in_one_session(&self) -> Arc<Application> {
        counting_in_one_session(self.qos_in as u8, self.qos_out as u8, self.remote)
    }

    /// Plans the loss of a majority. Disables other causes of lost or repeated records, which the checker
    /// could not tell apart from it.
    fn restart(&mut self) {
        self.begins_anew = true;
        self.plan.faults.broker.queue_max = BrokerSettings::default().queue_max;
        self.fails = false;
        self.loses_sessions = false;
        self.drops = false;
        self.meddles = false;
        self.garbage = false;
        self.restores = false;
        self.oversizes = false;
        self.posts = false;
        self.forgets = false;
        self.renames = false;
    }

    /// Reduces the scenario to QoS 2 in both directions, crashes, and the faults that expose `mistake`.
    fn plain(mut self, mistake: PlantedMistake) -> Self {
        self.plan.faults = FaultPlan::default();
        self.plan.crash_one_in = 300;
        self.plan.store_crash_one_in = 20;
        self.qos_in = Qos::ExactlyOnce;
        self.qos_out = Qos::ExactlyOnce;
        self.remote = false;
        self.fails = false;
        self.loses_sessions = false;
        self.drops = false;
        self.meddles = false;
        self.garbage = mistake == PlantedMistake::Forgets(KeyKind::Dropped);
        self.bursts = false;
        self.restores = false;
        self.oversizes = false;
        self.forgets = mistake == PlantedMistake::TrustsSession;
        self.renames = mistake == PlantedMistake::TrustsFormer;
        self.posts = matches!(mistake, PlantedMistake::AnswersPostsEarly | PlantedMistake::ForgetsReplies);
        self.loses_log_end = mistake == PlantedMistake::ForgetsLogEnd;
        self.begins_anew = matches!(mistake, PlantedMistake::RecoveredAndBack | PlantedMistake::IdsAgain);
        self.errs = mistake == PlantedMistake::MistakeWins;
        self.goes_back = mistake == PlantedMistake::WaitsForEver;
        self.clones = mistake == PlantedMistake::SeeksTwinOnlyAtStart;
        if mistake == PlantedMistake::GuardOutlives {
            // No crashes: if the broker reuses packet ids at once, a record that it resends after a crash is
            // indistinguishable from an equal earlier record.
            self.plan.faults.broker.packet_ids_max = PACKET_IDS_FEW;
            self.plan.crash_one_in = 0;
            self.plan.store_crash_one_in = 0;
            self.plan.disconnect_one_in = 0;
        }
        if mistake == PlantedMistake::RepeatsSlowBatch {
            // No crashes: a node that starts measures the function's speed anew.
            self.remote = true;
            self.bursts = true;
            self.plan.faults.endpoint_turns_slow = true;
            self.plan.crash_one_in = 0;
            self.plan.store_crash_one_in = 0;
        }
        if mistake == PlantedMistake::SharesNoMemory {
            self.flood();
        }
        if mistake == PlantedMistake::IgnoresFullLog {
            // The base stays full until the faults stop.
            self.flood();
            self.plan.store.log_bytes_max = 8 * 1024;
            self.plan.faults.base_full_one_in = 1;
            self.plan.crash_one_in = 0;
            self.plan.store_crash_one_in = 0;
        }
        self.expose_on_boards(mistake);
        if matches!(mistake, PlantedMistake::ResendsWithDup | PlantedMistake::InUseIsRefusal) {
            // Connections break with records in flight, of which only some arrive.
            self.plan.faults.broker.trusts_dup = true;
            self.plan.faults.loses_tails = true;
            self.plan.disconnect_one_in = 20;
        }
        if matches!(mistake, PlantedMistake::HearsOldSession | PlantedMistake::HidesLosses) {
            // The broker loses sessions, and broken connections lose the bytes in transit.
            self.loses_sessions = true;
            self.plan.faults.loses_tails = true;
            self.plan.disconnect_one_in = 20;
        }
        self
    }

    /// Plans the faults that expose a mistake of a cluster.
    fn expose_on_boards(&mut self, mistake: PlantedMistake) {
        if mistake.is_of_boards() {
            // The leader changes often, while the previous leader still runs.
            self.plan.faults.cables_fail_one_in = 50;
            self.plan.faults.freezes_one_in = 500;
            self.plan.faults.hangs_one_in = 2;
            self.plan.disconnect_one_in = 50;
            self.plan.crash_one_in = 3_000;
            self.plan.store_crash_one_in = 200;
        }
        if matches!(mistake, PlantedMistake::HalfACopy | PlantedMistake::CopyBehindFold) {
            // Logs are short, disks are lost often, and folds continue during a copy.
            self.plan.faults.disks_lost_one_in = 1;
            self.plan.store.log_bytes_max = 8 * 1024;
            self.plan.crash_one_in = 300;
        }
        // This fault hits the board that is active when the other faults stop.
        self.plan.faults.route_stays_lost = mistake == PlantedMistake::ServesWithoutBroker;
        if mistake == PlantedMistake::ServesWithoutFunctions {
            self.remote = true;
            self.plan.faults.endpoint_stays_lost = true;
        }
        if mistake == PlantedMistake::IdsAgain {
            // Two boards deliver results undisturbed while the third falls behind.
            self.survivor_lags = true;
            self.plan.faults.cables_fail_one_in = 0;
            self.plan.faults.freezes_one_in = 0;
            self.plan.faults.hangs_one_in = 0;
            self.plan.disconnect_one_in = 0;
        }
        if mistake == PlantedMistake::VoteFreed {
            // Boards crash during elections.
            self.plan.crash_one_in = 100;
            self.plan.delay_max = Duration::from_millis(3);
        }
        if mistake == PlantedMistake::ForgetsTime {
            // No crashes: a crash may hit the only board that knew the latest runtime time.
            self.plan.crash_one_in = 0;
            self.plan.store_crash_one_in = 0;
            self.plan.faults.freezes_one_in = 200;
        }
        if mistake == PlantedMistake::ConnectsLate {
            // Connections break with records in flight, and another board quickly takes them over.
            self.plan.disconnect_one_in = 20;
            self.plan.delay_max = Duration::from_millis(3);
        }
    }

    /// Plans many records, little memory and long epochs.
    fn flood(&mut self) {
        self.records *= FLOOD_RECORDS;
        self.plan.limits.memory_bytes = swarm::MEMORY_BYTES_LITTLE;
        self.plan.pause = Duration::from_millis(20);
        self.plan.fit_memory();
    }

    fn run(self, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
        let seed = self.plan.seed;
        let (mut simulation, mut sessions) = self.set_up();
        simulation.set_recorder(recorder);
        let mut random = fastrand::Rng::with_seed(seed ^ 0x5eed);
        if !simulation.run_until_subscribed() {
            return Err("the ingress never subscribes".to_owned());
        }
        // Boards take over from a leader that answers, and writes no frames.
        if self.plan.mistake == PlantedMistake::ForgetsTime {
            for _ in 0..30 {
                simulation.run_until(simulation.now() + Duration::from_secs(1));
                status(&mut simulation);
            }
        }
        if self.survivor_lags {
            simulation.let_follower_fall_behind();
        }
        let mut published = PublishedCounts::default();
        let mut meddler = SimulatedOperator::new(seed);
        let mut recovery = None;
        let mut lagging = None;
        for number in 0..self.records {
            if self.loses_log_end && number == self.records / 4 {
                lagging = simulation.prepare_log_loss();
            }
            if let Some(lagging) = lagging.take_if(|_| number == self.records / 3) {
                simulation.lose_log_end(&lagging)?;
            }
            if number == self.records / 2 {
                recovery = self.disturb_boards(&mut simulation, &published)?;
            }
            self.publish(number, &mut simulation, &mut published, &mut random)?;
            self.disturb_sessions(number, &mut simulation, &mut sessions, &mut random)?;
            if self.plan.boards > 1 && recovery.is_none() && number % ASKED_ONE_IN == 0 {
                check_answer(&mut simulation, &random.u64(0..IDS).to_string())?;
            }
            if self.meddles {
                meddler.meddle(&mut simulation)?;
            }
            let pause = Duration::from_micros(random.u64(0..20_000) / if self.bursts { 50 } else { 1 });
            simulation.run_until(simulation.now() + pause);
        }
        simulation.heal();
        simulation.client(SUBSCRIBER).set_reading(true);
        let grace_checks =
            u32::try_from(OUTAGE_GRACE.as_ticks() / BETWEEN_CHECKS.as_ticks()).unwrap_or(u32::MAX);
        let late = 2 * published.unbearable + grace_checks * published.hopeless;
        let settled = settle(&mut simulation, late, |simulation| match &recovery {
            Some(recovery) => recovery.check(simulation, &published.counts),
            None => self.check(simulation, &published, sessions.forgotten),
        });
        settled
            .and_then(|()| meddler.check(&mut simulation))
            .map_err(|error| self.explained(&mut simulation, &error))?;
        Ok(simulation)
    }

    fn set_up(&self) -> (Simulation, BrokerSessions) {
        let mut subscriber = Client::connect("subscriber");
        subscriber.subscribe("out/#");
        subscriber.subscribe("mirror/#");
        let clients = vec![Client::connect("publisher"), subscriber];
        let qos_in = self.qos_in as u8;
        let qos_out = self.qos_out as u8;
        let (application, endpoint) = match self.remote {
            true => counting_remotely(qos_in, qos_out),
            false => (counting(qos_in, qos_out), Endpoint::new(|_| None, Vec::new())),
        };
        let application = if self.shares_from == Some(0) { self.in_one_session() } else { application };
        let session = |name| application.at_brokers.iter().position(|session| session.name.as_str() == name);
        let sessions = BrokerSessions {
            ingress: session(INGRESS),
            egress: session(EGRESS),
            forgotten: 0,
            is_renamed: false,
        };
        let mut plan = self.plan.clone();
        if self.garbage {
            leave_little_room_for_dead_letters(&mut plan);
        }
        // After a restart, a board relies on its wall clock to know how long ago it was recovered.
        plan.faults.clock_jumps &= !self.errs && !self.begins_anew;
        let simulation = Simulation::new(plan, application, clients);
        (simulation.with_endpoint(endpoint), sessions)
    }

    /// Does what the operator does halfway through the run. Returns the recovery, if one has begun.
    fn disturb_boards(
        &self,
        simulation: &mut Simulation,
        published: &PublishedCounts,
    ) -> Result<Option<Recovery>, String> {
        let mut recovery = None;
        if self.begins_anew {
            recovery = Some(Recovery::begin(simulation, published.counts.clone())?);
        }
        if self.goes_back {
            recovery = Some(Recovery::restore(simulation, published.counts.clone())?);
        }
        if self.clones {
            simulation.start_clone()?;
        }
        if self.errs {
            simulation.recover_by_mistake();
        }
        Ok(recovery)
    }

    /// Draws a record, and publishes or posts it.
    fn publish(
        &self,
        number: u64,
        simulation: &mut Simulation,
        published: &mut PublishedCounts,
        random: &mut fastrand::Rng,
    ) -> Result<(), String> {
        // These records require that neither the broker nor the bound on dead letters drops any.
        let misnames = self.fails && !self.drops && !self.restores && !self.garbage;
        let id = random.u64(0..IDS).to_string();
        let properties = vec![("n".to_owned(), number.to_string())];
        let payload = match random.u8(0..30) {
            0 if self.fails => FAILS.as_bytes(),
            1 if self.fails => PANICS.as_bytes(),
            2..6 if self.fails => FAILS_ONCE.as_bytes(),
            6 if self.fails => CLOSES.as_bytes(),
            6..12 if self.garbage => FAILS.as_bytes(),
            12..18 if self.garbage => GARBAGE,
            18 if misnames => MISNAMES[0].as_bytes(),
            // The egress stalls for seconds until it has identified this record. With little memory, the
            // whole worker stalls.
            19 if misnames => MISNAMES[1].as_bytes(),
            _ => COUNTS,
        };
        if MISNAMES.iter().any(|misnames| misnames.as_bytes() == payload) {
            // The egress is counted like an id: its extra record must become a dead letter.
            *published.counts.entry(EGRESS.to_owned()).or_default() += 1;
            published.unbearable += u32::from(payload == MISNAMES[1].as_bytes());
        }
        let is_hopeless = [FAILS, PANICS, CLOSES].iter().any(|text| text.as_bytes() == payload);
        published.hopeless += u32::from(self.remote && is_hopeless);
        let oversized = [b'x'; OVERSIZED.1];
        let (id, payload) = match random.u8(0..20) {
            0 if self.oversizes && !MISNAMES.iter().any(|misnames| misnames.as_bytes() == payload) => {
                (OVERSIZED.0.to_owned(), &oversized[..])
            }
            _ => (id, payload),
        };
        if self.posts && payload == COUNTS && random.bool() {
            let counter = Address::new(COUNTER, &id).map_err(|error| error.to_string())?;
            simulation.post(counter, String::from_utf8_lossy(payload).into_owned().into());
        } else {
            simulation.client(PUBLISHER).publish(&format!("in/{id}"), payload, self.qos_in, properties);
        }
        if payload == GARBAGE {
            published.garbage += 1;
        } else {
            *published.counts.entry(id).or_default() += 1;
        }
        Ok(())
    }

    /// Lets the broker lose parts of sessions, and renames the ingress.
    fn disturb_sessions(
        &self,
        number: u64,
        simulation: &mut Simulation,
        sessions: &mut BrokerSessions,
        random: &mut fastrand::Rng,
    ) -> Result<(), String> {
        let BrokerSessions { ingress, egress, .. } = *sessions;
        match (self.restores, random.u8(0..60), ingress) {
            (true, 0 | 1, Some(ingress)) => simulation.save_session(ingress),
            (true, 2, Some(ingress)) => {
                simulation.run_until(simulation.now() + SAVE_AGE);
                sessions.forgotten += simulation.restore_session(ingress);
            }
            _ => {}
        }
        if let (true, 0, Some(egress)) = (self.loses_sessions, random.u8(0..50), egress) {
            simulation.lose_session(egress);
        }
        if let (true, 0, Some(ingress)) = (self.forgets, number % FORGOTTEN_ONE_IN, ingress) {
            // Records published while the session has no subscription would never reach the node.
            simulation.run_until(simulation.now() + SAVE_AGE);
            simulation.forget_subscriptions(ingress);
            if !simulation.run_until_subscribed() {
                return Err("the ingress never subscribes again".to_owned());
            }
        }
        if number > 0 && self.shares_from == Some(number) {
            simulation.restart_with(self.in_one_session());
        }
        if let (true, Some(ingress)) = (self.renames, ingress)
            && number.is_multiple_of(self.records / 3)
            && simulation.run_until_drained(ingress)
        {
            sessions.is_renamed = !sessions.is_renamed;
            let make = if sessions.is_renamed { counting_renamed } else { counting };
            if !simulation.change_application(make(self.qos_in as u8, self.qos_out as u8), ingress) {
                return Err("the ingress with another name never subscribes".to_owned());
            }
        }
        Ok(())
    }
}

/// Counts of published records, or of the dead letters that they became.
#[derive(Default)]
struct PublishedCounts {
    /// Records by id.
    counts: BTreeMap<String, i64>,
    /// Unreadable records.
    garbage: i64,
    /// Records whose result makes the broker close the connection, until the egress gives it up.
    unbearable: u32,
    /// Records that always fail in a remote function. When only these remain, the function looks broken, and
    /// the node gives up on each after [`OUTAGE_GRACE`].
    hopeless: u32,
}

const INGRESS: &str = "sim/in";
/// The broker forgets subscriptions at one in this many records.
const FORGOTTEN_ONE_IN: u64 = 50;
/// One in this many runs has one session, and half of those change to it.
const SHARES_ONE_IN: u64 = 4;
/// One in this many cluster runs loses the majority of boards.
const LOSS_ONE_IN: u64 = 5;
/// One in this many cluster runs has a mistaken recovery.
const ERRS_ONE_IN: u64 = 25;
/// One in this many cluster runs has a clone.
const CLONES_ONE_IN: u64 = 10;
/// The workload reads a count after one in this many records.
const ASKED_ONE_IN: u64 = 5;
/// The payload of a record that only increments the count.
const COUNTS: &[u8] = b"counts";
const COUNTER: TypeName = TypeName::from_static("sim/counter");
const EGRESS: &str = "sim/out";
/// A small range of packet ids: more than are in flight at a time, fewer than a run needs.
const PACKET_IDS_FEW: u16 = 29;
/// The minimum age of a save that the broker restores: its handshakes have finished by then.
const SAVE_AGE: Duration = Duration::from_secs(2);
/// The factor by which a flood multiplies the records.
const FLOOD_RECORDS: u64 = 4;
/// A small bound for a dead-letter group.
const DEAD_LETTERS_FEW: usize = 4;
/// A small floor for a dead-letter group, which holds a few more letters than its index in memory.
const DEAD_LETTER_FLOOR_BYTES_FEW: usize = 768;
/// A small share for all dead letters of a worker, which is less than the floors of three groups.
const DEAD_LETTER_SHARE_BYTES_FEW: u64 = 2_048;
/// Records that a short queue of the broker holds.
const QUEUE_FEW: usize = 8;

/// Lets only a few dead letters fit into memory, so that their index is stored. The seed draws whether all of
/// them fit into their share, whether some do, or whether there is no share.
fn leave_little_room_for_dead_letters(plan: &mut SimulationPlan) {
    let mut random = fastrand::Rng::with_seed(plan.seed ^ 0xdead1e77);
    let limits = &mut plan.limits;
    limits.dead_letters_max = DEAD_LETTERS_FEW;
    match random.u8(0..4) {
        0 => limits.dead_letter_share_bytes = 0,
        1 => {}
        _ => {
            limits.dead_letter_bytes_max = DEAD_LETTER_FLOOR_BYTES_FEW;
            limits.dead_letter_share_bytes = DEAD_LETTER_SHARE_BYTES_FEW;
        }
    }
}

pub(super) fn status(simulation: &mut Simulation) -> Vec<AdminReply> {
    simulation.ask_workers(&AdminRequest::Status)
}

/// The state `count` of an address; 0 if there is none.
pub(super) fn count_of(simulation: &mut Simulation, function_type: &str, id: &str) -> i64 {
    state_of(simulation, function_type, id, "count").unwrap_or(0)
}

pub(super) fn state_of<T: Value>(
    simulation: &mut Simulation,
    function_type: &str,
    id: &str,
    name: &str,
) -> Option<T> {
    let question = AdminRequest::StateGet {
        function_type: function_type.to_owned(),
        id: id.to_owned(),
        name: name.to_owned(),
    };
    match simulation.ask(&question)? {
        AdminReply::State { entries, .. } => {
            let entry = entries.first()?;
            T::decode(&BASE64_STANDARD.decode(&entry.value.bytes).ok()?).ok()
        }
        _ => None,
    }
}
