//! An operator who sets states and retries dead letters during a run, and a subscriber that stops reading.

use std::collections::BTreeMap;

use fogfun_core::admin::{AdminReply, AdminRequest, AdminValue, DeadLetterFilter};
use fogfun_core::value::Value;

use super::{IDS, SUBSCRIBER, state_of};
use crate::simulation::Simulation;

/// The operator, and the changes that the node has acknowledged.
pub(super) struct SimulatedOperator {
    random: fastrand::Rng,
    /// The last value that was acknowledged, by id.
    set: BTreeMap<String, i64>,
}

impl SimulatedOperator {
    pub(super) fn new(seed: u64) -> Self {
        Self { random: fastrand::Rng::with_seed(seed ^ 0xadd), set: BTreeMap::new() }
    }

    pub(super) fn meddle(&mut self, simulation: &mut Simulation) -> Result<(), String> {
        let id = self.random.u64(0..IDS).to_string();
        match self.random.u8(0..40) {
            0 => self.set_state(simulation, id)?,
            1 => {
                let letters = match self.random.bool() {
                    true => DeadLetterFilter::from_key(format!("sim/counter/{id}")),
                    false => DeadLetterFilter::default(),
                };
                simulation.ask(&AdminRequest::DeadLetterRetry { letters });
            }
            2 => simulation.client(SUBSCRIBER).set_reading(false),
            3..6 => simulation.client(SUBSCRIBER).set_reading(true),
            _ => {}
        }
        Ok(())
    }

    fn set_state(&mut self, simulation: &mut Simulation, id: String) -> Result<(), String> {
        let value = self.random.i64(0..1_000_000);
        let question = AdminRequest::StateSet {
            function_type: "sim/counter".to_owned(),
            id: id.clone(),
            name: "note".to_owned(),
            value: AdminValue::new(i64::TYPENAME, &value.encode()),
            expected: None,
        };
        match simulation.ask(&question) {
            Some(AdminReply::State { .. }) => self.set.insert(id, value),
            Some(other) => return Err(format!("{other:?} is no answer to a state that is set")),
            // An unanswered request may still have taken effect.
            None => self.set.remove(&id),
        };
        Ok(())
    }

    /// Checks that every acknowledged value is stored.
    pub(super) fn check(&self, simulation: &mut Simulation) -> Result<(), String> {
        for (id, &value) in &self.set {
            let found: Option<i64> = state_of(simulation, "sim/counter", id, "note");
            if found != Some(value) {
                return Err(format!("{id} was set to {value} and is {found:?}"));
            }
        }
        Ok(())
    }
}
