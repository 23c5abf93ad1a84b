//! A worker's functions: one object per type, created for its first message and again after a panic.
//!
//! An instance caches the index of its function, so a message needs no lookup by name.
//!
//! Invariant: a type keeps its index and its counters as long as the worker lives.

use std::collections::{BTreeMap, HashMap};

use fogfun_core::admin::{FlowStatus, FunctionStatus};
use fogfun_core::compute::ComputeMode;
use fogfun_core::function::StatefulFunction;
use fogfun_core::function::effects::Effects;
use fogfun_core::remote::call::EndpointIndex;
use fogfun_core::value::TypeName;
use fogfun_core::wiring::FunctionBinding;
use foldhash::fast::FixedState;

use super::flows::FlowCounters;
use super::{FunctionIndex, WorkerConfig};

#[derive(Default)]
pub(crate) struct FunctionTable {
    functions: Vec<FunctionSlot>,
    /// Each function's name and its counters since the process started.
    counts: Vec<FunctionStatus>,
    indices: HashMap<TypeName, FunctionIndex, FixedState>,
    /// The buffer that invocations write to, kept to save allocations.
    effects: Effects,
    flows: FlowCounters,
}

/// The stable index of a remote function type at one process of its endpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RemoteIndex(pub(crate) usize);

/// What a type is bound to.
pub(crate) enum ResolvedFunction<'a> {
    Embedded(&'a mut dyn StatefulFunction),
    /// An embedded function that may run in helper processes. The worker creates the function object only
    /// when it must invoke the function itself.
    Movable(&'a mut Option<Box<dyn StatefulFunction>>),
    Remote(RemoteIndex),
    Nowhere,
}

enum FunctionSlot {
    /// Not created yet, or discarded after a panic.
    Unmade,
    Made(Box<dyn StatefulFunction>),
    Movable(Option<Box<dyn StatefulFunction>>),
    Remote(RemoteIndex),
    Unbound,
}

impl FunctionTable {
    pub(crate) fn index_of(&mut self, function_type: &TypeName) -> FunctionIndex {
        if let Some(&index) = self.indices.get(function_type) {
            return index;
        }
        let index = FunctionIndex(self.functions.len());
        self.functions.push(FunctionSlot::Unmade);
        self.counts
            .push(FunctionStatus { function_type: function_type.to_string(), ..FunctionStatus::default() });
        self.indices.insert(function_type.clone(), index);
        index
    }

    /// Returns the function of `function_type` at `index`, and creates it on first use. If it is a remote
    /// function, `remote` is called then to register it.
    pub(crate) fn at(
        &mut self,
        index: FunctionIndex,
        function_type: &TypeName,
        WorkerConfig { application, compute, .. }: &WorkerConfig,
        remote: impl FnOnce(EndpointIndex) -> Option<RemoteIndex>,
    ) -> ResolvedFunction<'_> {
        let function = &mut self.functions[index.0];
        if matches!(function, FunctionSlot::Unmade) {
            *function = match application.binding(function_type) {
                Some(FunctionBinding::Embedded) if *compute != ComputeMode::Leader => {
                    FunctionSlot::Movable(None)
                }
                Some(FunctionBinding::Embedded) => {
                    application.make_function(function_type).map_or(FunctionSlot::Unbound, FunctionSlot::Made)
                }
                Some(FunctionBinding::Remote(endpoint)) => {
                    remote(endpoint).map_or(FunctionSlot::Unbound, FunctionSlot::Remote)
                }
                None => FunctionSlot::Unbound,
            };
        }
        match function {
            FunctionSlot::Made(function) => ResolvedFunction::Embedded(&mut **function),
            FunctionSlot::Movable(function) => ResolvedFunction::Movable(function),
            FunctionSlot::Remote(index) => ResolvedFunction::Remote(*index),
            FunctionSlot::Unbound | FunctionSlot::Unmade => ResolvedFunction::Nowhere,
        }
    }

    pub(crate) fn counts(&mut self, index: FunctionIndex) -> &mut FunctionStatus {
        &mut self.counts[index.0]
    }

    pub(crate) fn effects(&mut self) -> &mut Effects {
        &mut self.effects
    }

    pub(crate) fn flows(&mut self) -> &mut FlowCounters {
        &mut self.flows
    }

    /// The messages that invocations have consumed since the start.
    pub(crate) fn invocations(&self) -> u64 {
        self.counts.iter().map(|counts| counts.r#in).sum()
    }

    pub(crate) fn flow_status(&self, connectors: &[&str]) -> Vec<FlowStatus> {
        let names: Vec<&str> = self.counts.iter().map(|counts| counts.function_type.as_str()).collect();
        self.flows.status(connectors, &names)
    }

    /// Returns the status of each function type. `cost` gives a function's measured time per invocation in
    /// microseconds, and whether helper processes invoke it.
    pub(crate) fn status(
        &self,
        cost: impl Fn(FunctionIndex) -> (Option<u64>, bool),
    ) -> BTreeMap<String, FunctionStatus> {
        let of = |(index, counts): (usize, &FunctionStatus)| {
            let (cost_us, is_sent_out) = cost(FunctionIndex(index));
            let in_helpers = is_sent_out && matches!(self.functions[index], FunctionSlot::Movable(_));
            (counts.function_type.clone(), FunctionStatus { cost_us, in_helpers, ..counts.clone() })
        };
        self.counts.iter().enumerate().map(of).collect()
    }

    /// Discards a function that panicked, because its fields may be inconsistent.
    pub(crate) fn forget(&mut self, index: FunctionIndex) {
        self.functions[index.0] = FunctionSlot::Unmade;
    }
}
