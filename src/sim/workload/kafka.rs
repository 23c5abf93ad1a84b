//! Counts from Kafka to Kafka, while connections break, leaders move and brokers forget producers.
//!
//! Each key's records carry 1, 2, 3 …, and its function answers with its count and that number. So the
//! results must be `1 1`, `2 2`, `3 3` …: a record or result that is lost, repeated or overtaken shows.

use std::collections::BTreeMap;
use std::sync::Arc;

use embassy_time::Duration;
use fogfun_core::admin::{AdminReply, ConnectorStatus};
use fogfun_core::function::{Context, FunctionError, PersistedValue};
use fogfun_core::value::{TypeName, TypedValue};
use fogfun_kafka::fake_broker::{KafkaMistake, PartitionLog};
use fogfun_module::{Application, Module};

use super::books::status;
use super::{FaultSelection, SimulationCase, settle};
use crate::counting::linked;
use crate::simulation::planted_mistakes::PlantedMistake;
use crate::simulation::{RecentEvents, Simulation};
use crate::swarm::{MEMORY_BYTES_LITTLE, Trouble};

pub(super) fn run(case: &SimulationCase, recorder: Option<RecentEvents>) -> Result<Simulation, String> {
    let mut random = fastrand::Rng::with_seed(case.seed ^ 0x6aff);
    let mut plan = case.plan(case.seed ^ 0x6aff);
    plan.faults.kafka_fails_one_in = [0, 4, 20][usize::from(random.u8(0..3))];
    if case.manner != FaultSelection::Swarm {
        plan.crash_one_in = 300;
        plan.faults.kafka_fails_one_in = 4;
        plan.limits.memory_bytes = MEMORY_BYTES_LITTLE;
        plan.fit_memory();
    }
    if case.leaves_out(Trouble::Disconnect) {
        plan.faults.kafka_fails_one_in = 0;
    }
    let mistake = if let PlantedMistake::Kafka(mistake) = case.mistake { Some(mistake) } else { None };
    if mistake == Some(KafkaMistake::SendsAsFollower) {
        plan.mistake = PlantedMistake::CommitsAsFollower;
    }
    let mut books = KafkaRun::new(Simulation::new(plan, application(MODULE), Vec::new()));
    books.simulation.set_recorder(recorder);
    let kafka = books.simulation.kafka();
    kafka.mistake = mistake;
    kafka.batch_bytes_max = random.bool().then_some(1_000);
    kafka.topic("in")[0].write(&[("0".to_owned(), "before the start".to_owned())], None);
    if random.u8(0..4) == 0 && !case.leaves_out(Trouble::ClockJump) {
        books.simulation.advance_wall_clocks(Duration::from_secs(2 * 3600));
    }
    books.await_start()?;

    for step in 0..case.records {
        if step == case.records / 2 {
            books.simulation.kafka().topic("in").push(PartitionLog::led_by(2));
            let brief = &mut books.simulation.kafka().topic("brief")[0];
            brief.write(&[("brief".to_owned(), "expired".to_owned())], None);
            brief.start = brief.end;
        }
        let partition = usize::from(random.u8(0..if step < case.records / 2 { 2 } else { 3 }));
        let is_flood = step == case.records / 3 && !case.leaves_out(Trouble::Flood);
        let count = if is_flood { FLOOD_RECORDS } else { random.u32(1..8) };
        let keys: Vec<_> =
            (0..count).map(|_| (3 * usize::from(random.u8(0..4)) + partition).to_string()).collect();
        books.write(partition, &keys, [None, None, Some(true), Some(false)][usize::from(random.u8(0..4))]);
        books.pass(Duration::from_millis(random.u64(0..600)));
    }
    books.simulation.heal();
    let KafkaRun { mut simulation, written } = books;
    settle(&mut simulation, 0, |simulation| {
        check_results(simulation, &written)?;
        let kafka = simulation.kafka();
        let ends: Vec<_> = kafka.topic("in").iter().map(|log| log.end).collect();
        if (0..).zip(ends).any(|(index, end)| kafka.group.get(&("in".to_owned(), index)) != Some(&end)) {
            return Err(format!("the group's offsets are behind: {:?}", kafka.group));
        }
        match ["dead-letter", "kafka-doubt", "kafka-gap"].map(|kind| simulation.logged.get(kind)) {
            [Some(unexpected), ..] | [_, Some(unexpected), _] => Err(format!("logged: {unexpected:?}")),
            [.., None] => Err("a record has expired, and nothing says so".to_owned()),
            _ => Ok(()),
        }
    })?;
    Ok(simulation)
}

struct KafkaRun {
    simulation: Simulation,
    /// The number of records for each key, without aborted ones.
    written: BTreeMap<String, u64>,
}

impl KafkaRun {
    fn new(simulation: Simulation) -> Self {
        Self { simulation, written: BTreeMap::new() }
    }

    /// Waits until the ingress has fixed where `latest` is.
    fn await_start(&mut self) -> Result<(), String> {
        for _ in 0..START_SECONDS_MAX {
            self.pass(Duration::from_secs(1));
            if self.connectors().iter().any(|session| session.lag.is_some()) {
                return Ok(());
            }
        }
        Err("the ingress never begins to read".to_owned())
    }

    fn connectors(&mut self) -> Vec<ConnectorStatus> {
        let sessions =
            |reply| if let AdminReply::Status(status) = reply { status.connectors } else { Vec::new() };
        status(&mut self.simulation).into_iter().flat_map(sessions).collect()
    }

    /// Writes a batch with the next record of each of these keys.
    fn write(&mut self, partition: usize, keys: &[String], transaction: Option<bool>) {
        let record = |key: &String| {
            let count = self.written.entry(key.clone()).or_default();
            *count += u64::from(transaction != Some(false));
            (key.clone(), count.to_string())
        };
        let records: Vec<_> = keys.iter().map(record).collect();
        self.simulation.kafka().topic("in")[partition].write(&records, transaction);
    }

    fn pass(&mut self, time: Duration) {
        self.simulation.run_until(self.simulation.now() + time);
    }
}

fn check_results(simulation: &mut Simulation, written: &BTreeMap<String, u64>) -> Result<(), String> {
    let mut counts = BTreeMap::<String, u64>::new();
    for record in simulation.kafka().topic("out").iter().flat_map(PartitionLog::records) {
        let [key, value] = [record.key, record.value]
            .map(|it| String::from_utf8_lossy(&it.unwrap_or_default()).into_owned());
        let count = counts.entry(key.clone()).or_default();
        *count += 1;
        if value != format!("{count} {count}") {
            return Err(format!("result {count} of key {key} is `{value}`"));
        }
    }
    match written.iter().find(|(key, count)| counts.get(*key).unwrap_or(&0) != *count) {
        Some((key, count)) => Err(format!("key {key} has {:?} results, not {count}", counts.get(key))),
        None => Ok(()),
    }
}

fn application(yaml: &str) -> Arc<Application> {
    fn count(context: &mut Context<'_>, message: &TypedValue) -> Result<(), FunctionError> {
        const COUNT: PersistedValue<i64> = PersistedValue::new("count");
        let count = COUNT.update(context, |count| count.unwrap_or(0) + 1)?;
        context.egress(&TypeName::from_static("sim/out"), format!("{count} {}", message.get::<String>()?))
    }
    linked(Module::new().function("sim/counter", || count), yaml)
}

const MODULE: &str = "
kind: io.statefun.kafka.v1/ingress
spec:
  id: sim/in
  address: kafka:9092
  consumerGroupId: sim
  startupPosition: {type: latest}
  topics:
    - {topic: in, format: text, targets: [sim/counter]}
    - {topic: brief, format: text, targets: [sim/counter]}
---
kind: io.statefun.kafka.v1/egress
spec: {id: sim/out, address: 'kafka:9092', topic: out, format: text}
";
/// A batch whose messages exceed a small worker's memory.
const FLOOD_RECORDS: u32 = 300;
const START_SECONDS_MAX: u32 = 3_600;

#[cfg(test)]
mod tests;
