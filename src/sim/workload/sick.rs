//! Counts while a part is sick but alive: a base is damaged, or a program hangs or ends.

use std::collections::{BTreeMap, BTreeSet};

use embassy_time::Duration;
use fogfun_core::fake::endpoint::HANGS;
use fogfun_core::value::key_group::KeyGroup;
use fogfun_mqtt::codec::Publish;
use fogfun_mqtt::config::Qos;

use super::books::{PUBLISHER, SUBSCRIBER};
use super::{FaultSelection, SimulationCase, settle};
use crate::client::Client;
use crate::counting::{CLOSES, check_sequences, counting, counting_by_program, mirror_of, mirrored};
use crate::simulation::planted_mistakes::PlantedMistake;
use crate::simulation::{RecentEvents, Simulation};

/// On one board each result is right or withheld, and the groups without damage go on. On several boards
/// nothing is withheld, and the damaged board repairs itself.
pub(super) fn damage(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut plan = case.plan(case.seed ^ 0xca2d);
    // Frequent folds bring the states into the base.
    plan.store.log_bytes_max = plan.store.log_bytes_max.min(LOG_BYTES);
    let mut run = Run::new(Simulation::new(plan, counting(2, 2), clients()), case, recorder)?;
    let mut damaged = BTreeSet::new();
    for number in 0..case.records {
        run.count();
        match run.random.u8(0..WEAR_ONE_IN) {
            0 if case.records / 3 < number => damaged.extend(run.simulation.wear()),
            1 => run.simulation.remember_bases(),
            _ => {}
        }
        run.pass(200);
    }
    let is_stopped = |id: &str| case.boards == 1 && damaged.contains(&KeyGroup::from_id(id));
    let is_withheld = |id: &str| ["sim/in", "sim/out", id].into_iter().any(is_stopped);
    run.finish(is_withheld, |simulation| match simulation.logged.get("dead-letter") {
        Some(letters) => Err(format!("damage has made dead letters: {letters:?}")),
        None if case.boards > 1 && simulation.has_damage() => Err("a base is still damaged".to_owned()),
        None => Ok(()),
    })
}

/// One id, or every id of a function, hangs the program on each message. The others count exactly, and get
/// a fair share of the program's time.
pub(super) fn hangs(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut plan = case.plan(case.seed ^ 0x4a25);
    plan.faults.hangs_block_all = !case.seed.is_multiple_of(3);
    let (application, endpoint) = counting_by_program("");
    let simulation = Simulation::new(plan, application, clients()).with_endpoint(endpoint);
    let mut run = Run::new(simulation, case, recorder)?;
    let is_one_id = case.seed.is_multiple_of(2);
    for number in 0..case.records {
        let topic = if is_one_id { "in/stuck".to_owned() } else { format!("stuck/{}", number % IDS) };
        run.publish(&topic, HANGS);
        run.count();
        run.pass(200);
    }
    run.simulation.heal();
    run.simulation.run_until(run.simulation.now() + Duration::from_secs(QUARANTINED_SECONDS));
    let mut prompt = 0;
    for _ in 0..SAMPLES {
        run.pass(3_000);
        prompt += usize::from(run.is_served_within(Duration::from_secs(1)));
    }
    if prompt < SAMPLES / 3 {
        return Err(format!("only {prompt} of {SAMPLES} harmless messages were answered within a second"));
    }
    run.finish(
        |_| false,
        |simulation| {
            if is_one_id && !simulation.logged.contains_key("dead-letter") {
                return Err("no hanging message is given up".to_owned());
            }
            check_letters(simulation)
        },
    )
}

/// Processes and replicas fall sick all the time, and bad messages for ever new ids may end or hang them. No
/// good message becomes a dead letter, and once the boards are sound each is served within a bound.
pub(super) fn programs(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0x9406);
    let mut plan = case.plan(case.seed ^ 0x51c4);
    plan.faults.programs_sicken = true;
    // A silent replica shows best beside a sound one, under the shorter bound.
    let shows_silence = case.manner == FaultSelection::Plain(PlantedMistake::TrustsSilentReplica);
    let replicas = random.u8(0..5).saturating_sub(1);
    plan.faults.replicas = if shows_silence { 2 } else { replicas.into() };
    plan.faults.hangs_block_all = random.bool();
    plan.faults.ends_take_replica = random.bool();
    let processes = if plan.faults.replicas == 0 { random.u8(1..=2) } else { 1 };
    let keys = format!("  processes: {processes}\n  retry: {{attempts: 2}}\n");
    // A function that keeps hanging is in quarantine with all its ids, so it is not that of the good ones.
    let bad = [None, Some(("stuck/", HANGS)), Some(("stuck/", CLOSES)), Some(("in/stuck", CLOSES))];
    let bad = if shows_silence { None } else { bad[usize::from(random.u8(0..4))] };
    let publish_bad = |run: &mut Run, id: u64| {
        if let Some((topic, text)) = bad {
            run.publish(&format!("{topic}{id}"), text);
        }
    };
    let (application, endpoint) = counting_by_program(&keys);
    let simulation = Simulation::new(plan, application, clients()).with_endpoint(endpoint);
    let mut run = Run::new(simulation, case, recorder)?;
    for number in 0..case.records {
        if random.u8(0..BAD_ONE_IN) == 0 {
            publish_bad(&mut run, number);
        }
        run.count();
        run.pass(if random.bool() { 10 } else { 1_000 });
    }
    run.simulation.heal();
    run.simulation.run_until(run.simulation.now() + Duration::from_secs(QUARANTINED_SECONDS));
    let bound = if bad.is_some() { SERVED_BESIDE_BAD_WITHIN } else { SERVED_WITHIN };
    for number in (case.records..).take(SAMPLES) {
        run.pass(2_000);
        if random.u8(0..BAD_ONE_IN) == 0 {
            publish_bad(&mut run, number);
        }
        let is_served = run.is_served_within(bound);
        check_letters(&run.simulation)?;
        if !is_served {
            return Err(format!("a healthy id was not served within {} s", bound.as_secs()));
        }
    }
    run.finish(|_| false, check_letters)
}

fn check_letters(simulation: &Simulation) -> Result<(), String> {
    match simulation.logged.get("dead-letter").into_iter().flatten().find(|text| !text.contains("stuck")) {
        Some(text) => Err(format!("a harmless message is a dead letter: {text}")),
        None => Ok(()),
    }
}

struct Run {
    simulation: Simulation,
    random: fastrand::Rng,
    /// The records published for each counter.
    published: BTreeMap<String, i64>,
    received: Vec<Publish>,
}

impl Run {
    fn new(
        mut simulation: Simulation,
        case: &SimulationCase,
        recorder: Option<RecentEvents>,
    ) -> Result<Self, String> {
        simulation.set_recorder(recorder);
        if !simulation.run_until_subscribed() {
            return Err("the ingress never subscribes".to_owned());
        }
        let random = fastrand::Rng::with_seed(case.seed ^ 0x51c);
        Ok(Self { simulation, random, published: BTreeMap::new(), received: Vec::new() })
    }

    fn publish(&mut self, topic: &str, text: &str) {
        self.simulation.client(PUBLISHER).publish(topic, text.as_bytes(), Qos::ExactlyOnce, vec![]);
    }

    /// Publishes a record for a counter. Returns the topic and the count of its result.
    fn count(&mut self) -> (String, i64) {
        let id = self.random.u64(0..IDS).to_string();
        self.publish(&format!("in/{id}"), "counts");
        (format!("out/{id}"), *self.published.entry(id).and_modify(|count| *count += 1).or_insert(1))
    }

    fn pass(&mut self, time_ms_max: u64) {
        let time = Duration::from_millis(self.random.u64(0..time_ms_max));
        self.simulation.run_until(self.simulation.now() + time);
    }

    /// Publishes a record, and returns whether it has its result in time.
    fn is_served_within(&mut self, time_max: Duration) -> bool {
        let (topic, count) = self.count();
        let end = self.simulation.now() + time_max;
        while self.simulation.now() < end {
            self.simulation.run_until(self.simulation.now() + CHECK_INTERVAL);
            self.received.extend(self.simulation.client(SUBSCRIBER).take_received());
            if self.received.iter().any(|it| it.topic == topic && it.payload == count.to_string()) {
                return true;
            }
        }
        false
    }

    /// Waits until every topic has carried 1, 2, 3 … up to its count. A withheld id's topic may end earlier.
    fn finish(
        mut self,
        is_withheld: impl Fn(&str) -> bool,
        check: impl Fn(&Simulation) -> Result<(), String>,
    ) -> Result<Simulation, String> {
        let mut expected = BTreeMap::new();
        for (id, &count) in self.published.iter().filter(|(id, _)| !is_withheld(id)) {
            expected.insert(format!("out/{id}"), count);
            if !is_withheld(&mirror_of(id)) {
                expected.insert(format!("mirror/{}", mirror_of(id)), mirrored(count));
            }
        }
        self.simulation.heal();
        settle(&mut self.simulation, 0, |simulation| {
            self.received.extend(simulation.client(SUBSCRIBER).take_received());
            check_sequences(&self.received, &expected).and_then(|()| check(simulation))
        })?;
        Ok(self.simulation)
    }
}

fn clients() -> Vec<Client> {
    let mut subscriber = Client::connect("subscriber");
    subscriber.subscribe("out/#");
    subscriber.subscribe("mirror/#");
    vec![Client::connect("publisher"), subscriber]
}

const IDS: u64 = 8;
const LOG_BYTES: u64 = 8 * 1024;
/// After the first third of the records, one in this many is followed by damage.
const WEAR_ONE_IN: u8 = 20;
/// After this time every worker has put the hanging messages into quarantine.
const QUARANTINED_SECONDS: u64 = 120;
const SAMPLES: usize = 30;
const BAD_ONE_IN: u8 = 3;
/// Enough for a hang that takes two timeouts to find, and for starts that fail or are slow.
const SERVED_WITHIN: Duration = Duration::from_secs(20);
/// A good message may also wait for a start for each bad one before it.
const SERVED_BESIDE_BAD_WITHIN: Duration = Duration::from_secs(120);
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
