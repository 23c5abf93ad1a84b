//! Knows which functions an outage cuts off from their records, so that their windows can wait for them.
//!
//! The *sources* are the ingresses at brokers, at Kafka and at the listener. A function is *cut off* while it
//! has a source, and all its sources are away. If no source names the function, other functions or routers
//! may pass it readings, so it has all sources of the module.
//!
//! A source is away until it first reaches its peer, and whenever it has lost it. The listener is never away,
//! because the node cannot tell a device's outage from a dead device.
//!
//! A function is also cut off while a closed intake holds up any of its sources. The listener stops all its
//! clients if one worker is closed. A function that no source names may get its readings from any worker.
//!
//! After either kind of outage, the peers need time to deliver what they have queued. So an outage counts for
//! as long again as it has lasted, up to a limit.
//!
//! Each worker has its own copy, which the others update by broadcasts. Nothing here is stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use embassy_time::{Duration, Instant};
use fogfun_core::connector::ConnectorConfig;
use fogfun_core::value::TypeName;
use fogfun_core::value::key_group::Placement;

use crate::io::{ConnectorIndex, WorkerIndex};

/// How long an outage still counts after its end, at most. A window waits as long after a downtime.
const DELIVERY_TIME_MAX: Duration = Duration::from_secs(120);

/// The sources of a module, and their outages. The default has no source, so it cuts no function off.
#[derive(Default)]
pub(super) struct SourceOutages {
    sources: BTreeMap<ConnectorIndex, Source>,
    /// The sources of each function that one of them names.
    by_function: BTreeMap<TypeName, Vec<ConnectorIndex>>,
    closed_intakes: BTreeMap<WorkerIndex, Outage>,
}

struct Source {
    /// The worker whose intake takes its records; `None` at the listener, which depends on all workers.
    worker: Option<WorkerIndex>,
    unreachable: Outage,
}

struct Outage {
    since: Option<Instant>,
    /// Until when the peers may be delivering the records of earlier outages.
    delivers_until: Instant,
}

impl SourceOutages {
    pub(super) fn new(now: Instant, module: &[Arc<dyn ConnectorConfig>], placement: Placement) -> Self {
        let mut outages = Self::default();
        for (index, config) in module.iter().enumerate() {
            let Some(targets) = config.subscribers() else { continue };
            let mut source = Source { worker: None, unreachable: Outage::NONE };
            if !config.brokers().is_empty() {
                source.worker = Some(placement.owner_of(config.home_id()));
                source.unreachable.begin(now);
            }

            outages.sources.insert(ConnectorIndex(index), source);
            for target in targets {
                outages.by_function.entry(target).or_default().push(ConnectorIndex(index));
            }
        }
        outages
    }

    pub(super) fn is_source(&self, connector: ConnectorIndex) -> bool {
        self.sources.contains_key(&connector)
    }

    pub(super) fn on_lost(&mut self, now: Instant, source: ConnectorIndex) {
        if let Some(source) = self.sources.get_mut(&source) {
            source.unreachable.begin(now);
        }
    }

    pub(super) fn on_reached(&mut self, now: Instant, source: ConnectorIndex) {
        if let Some(source) = self.sources.get_mut(&source) {
            source.unreachable.end(now);
        }
    }

    pub(super) fn on_intake(&mut self, now: Instant, worker: WorkerIndex, is_closed: bool) {
        let closure = self.closed_intakes.entry(worker).or_insert(Outage::NONE);
        if is_closed { closure.begin(now) } else { closure.end(now) }
    }

    pub(super) fn is_cut_off(&self, now: Instant, function_type: &TypeName) -> bool {
        let is_away = |source: &Source| source.unreachable.counts_at(now);
        let Some(own) = self.by_function.get(function_type) else {
            let are_all_away = !self.sources.is_empty() && self.sources.values().all(is_away);
            return are_all_away || self.is_intake_closed(now, None);
        };

        let mut own = own.iter().map(|source| &self.sources[source]);
        own.clone().all(is_away) || own.any(|source| self.is_intake_closed(now, source.worker))
    }

    /// Whether a closure counts for the intake of this worker, or without one for that of any worker.
    fn is_intake_closed(&self, now: Instant, worker: Option<WorkerIndex>) -> bool {
        match worker {
            Some(worker) => self.closed_intakes.get(&worker).is_some_and(|closure| closure.counts_at(now)),
            None => self.closed_intakes.values().any(|closure| closure.counts_at(now)),
        }
    }
}

impl Outage {
    const NONE: Self = Self { since: None, delivers_until: Instant::MIN };

    fn begin(&mut self, now: Instant) {
        self.since.get_or_insert(now);
    }

    fn end(&mut self, now: Instant) {
        if let Some(since) = self.since.take() {
            let delivery_time = now.saturating_duration_since(since).min(DELIVERY_TIME_MAX);
            self.delivers_until = self.delivers_until.max(now + delivery_time);
        }
    }

    fn counts_at(&self, now: Instant) -> bool {
        self.since.is_some() || now < self.delivers_until
    }
}

#[cfg(test)]
mod tests {
    use fogfun_core::wiring::Wiring;
    use fogfun_core::{Context, FunctionError, TypedValue};
    use fogfun_module::{Application, Module, Specification};

    use super::*;

    const METER: TypeName = TypeName::from_static("test/meter");
    const TOTAL: TypeName = TypeName::from_static("test/total");
    const DOOR: TypeName = TypeName::from_static("test/door");

    fn ignore(_: &mut Context<'_>, _: &TypedValue) -> Result<(), FunctionError> {
        Ok(())
    }

    fn at(seconds: u64) -> Instant {
        Instant::from_secs(seconds)
    }

    /// Each ingress is its address, and the name of its target. Returns their indices too.
    fn outages_of(ingresses: &[(&str, &str)]) -> (SourceOutages, Vec<ConnectorIndex>) {
        let mut yaml = "kind: fogfun.mqtt.v1/listener\nspec: {anonymous: true}\n".to_owned();
        for (number, (address, target)) in ingresses.iter().enumerate() {
            yaml += &format!(
                "---\nkind: fogfun.mqtt.v1/ingress\nspec: {{id: test/in{number}, {address} \
                 topics: [{{topic: 'in/{{id}}', format: text, targets: [test/{target}]}}]}}\n"
            );
        }
        let functions = Module::new().function("test/meter", || ignore).function("test/door", || ignore);
        let specification = Specification::parse("module.yaml", &yaml, &|_| None);
        let linked = specification.and_then(|specification| Application::link(functions, specification));
        let module = linked.map_err(|errors| errors.to_string()).unwrap().connectors();

        let index_of = |number| module.iter().position(|it| it.name().as_str() == format!("test/in{number}"));
        let indices = (0..ingresses.len()).map(|number| ConnectorIndex(index_of(number).unwrap())).collect();
        (SourceOutages::new(at(0), &module, Placement::new(2)), indices)
    }

    #[test]
    fn a_function_is_cut_off_only_while_all_its_sources_are_away() {
        let (north, south) = ("address: 'mqtt://north',", "address: 'mqtt://south',");
        let (mut outages, sources) = outages_of(&[(north, "meter"), (south, "meter"), (south, "door")]);
        let cut_off = |outages: &SourceOutages| [METER, DOOR, TOTAL].map(|it| outages.is_cut_off(at(0), &it));
        assert_eq!(cut_off(&outages), [true, true, true]);

        outages.on_reached(at(0), sources[0]);
        assert_eq!(cut_off(&outages), [false, true, false]);

        outages.on_lost(at(0), sources[0]);
        outages.on_reached(at(0), sources[2]);
        assert_eq!(cut_off(&outages), [true, false, false]);
    }

    #[test]
    fn neither_the_listener_nor_a_module_without_sources_cuts_a_function_off() {
        let (outages, _) =
            outages_of(&[("address: 'mqtt://north',", "meter"), ("address: listener,", "meter")]);
        assert!(!outages.is_cut_off(at(0), &METER));
        assert!(!outages_of(&[]).0.is_cut_off(at(0), &METER));
    }

    #[test]
    fn a_closed_intake_cuts_off_the_functions_whose_sources_it_holds_up() {
        let (mut outages, sources) =
            outages_of(&[("address: 'mqtt://north',", "meter"), ("address: listener,", "door")]);
        outages.on_reached(at(0), sources[0]);
        let cut_off =
            |outages: &SourceOutages, now| [METER, DOOR, TOTAL].map(|it| outages.is_cut_off(now, &it));
        let of_meter = outages.sources[&sources[0]].worker.unwrap();
        let other = WorkerIndex(1 - of_meter.0);

        outages.on_intake(at(10), other, true);
        assert_eq!(cut_off(&outages, at(10)), [false, true, true]);
        outages.on_intake(at(10), other, false);

        outages.on_intake(at(20), of_meter, true);
        outages.on_intake(at(30), of_meter, false);
        assert_eq!(cut_off(&outages, at(39)), [true; 3]);
        assert_eq!(cut_off(&outages, at(40)), [false; 3]);
    }

    #[test]
    fn a_source_stays_away_for_as_long_as_its_outage_lasted_up_to_a_limit() {
        let (mut outages, sources) = outages_of(&[("address: 'mqtt://north',", "meter")]);
        outages.on_reached(at(30), sources[0]);
        assert_eq!([59, 60].map(|it| outages.is_cut_off(at(it), &METER)), [true, false]);

        outages.on_lost(at(100), sources[0]);
        outages.on_reached(at(1000), sources[0]);
        // A further short outage does not shorten the wait.
        outages.on_lost(at(1001), sources[0]);
        outages.on_reached(at(1002), sources[0]);
        assert_eq!([1119, 1120].map(|it| outages.is_cut_off(at(it), &METER)), [true, false]);
    }
}
