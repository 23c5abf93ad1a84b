//! Message counts per route since the start: ingress to function, function to function, function to egress.
//!
//! Senders and receivers are indices, so counting is one increment.

use fogfun_core::admin::FlowStatus;
use fogfun_core::admin::flow_keys::{EGRESS_PREFIX, FUNCTION_PREFIX, INGRESS_PREFIX};
use fogfun_core::state::epoch::Epoch;

use super::FunctionIndex;

/// One row of counts per sender.
#[derive(Default, Debug)]
pub(crate) struct FlowCounters {
    from_ingresses: Vec<SenderCounts>,
    from_functions: Vec<SenderCounts>,
}

#[derive(Default, Debug)]
struct SenderCounts {
    to_functions: Vec<u64>,
    to_egresses: Vec<EgressCounts>,
}

#[derive(Default, Debug)]
struct EgressCounts {
    results: u64,
    /// The epochs with a result that is not a reading, and the last of them.
    prompt_commits: u64,
    last_prompt: Epoch,
}

impl FlowCounters {
    pub(crate) fn came_in(&mut self, ingress: usize, to: FunctionIndex) {
        add(&mut entry(&mut self.from_ingresses, ingress).to_functions, to.0);
    }

    pub(crate) fn passed(&mut self, from: FunctionIndex, to: FunctionIndex) {
        add(&mut entry(&mut self.from_functions, from.0).to_functions, to.0);
    }

    pub(crate) fn went_out(&mut self, from: FunctionIndex, egress: usize) {
        self.route_out(from, egress).results += 1;
    }

    /// Notes that a result needs a prompt commit of `epoch`.
    pub(crate) fn needs_commit(&mut self, from: FunctionIndex, egress: usize, epoch: Epoch) {
        let counts = self.route_out(from, egress);
        counts.prompt_commits += u64::from(counts.last_prompt != epoch);
        counts.last_prompt = epoch;
    }

    #[inline]
    fn route_out(&mut self, from: FunctionIndex, egress: usize) -> &mut EgressCounts {
        entry(&mut entry(&mut self.from_functions, from.0).to_egresses, egress)
    }

    /// `connectors` and `functions` map indices to names.
    pub(crate) fn status(&self, connectors: &[&str], functions: &[&str]) -> Vec<FlowStatus> {
        let connector = |index: usize| connectors.get(index).copied().unwrap_or_default();
        let function = |index: usize| functions.get(index).copied().unwrap_or_default();
        let mut flows = Vec::new();
        let from_ingresses = self.from_ingresses.iter().enumerate();
        let from_functions = self.from_functions.iter().enumerate();
        let rows = from_ingresses.map(|(index, row)| (format!("{INGRESS_PREFIX}{}", connector(index)), row));
        let rows = rows
            .chain(from_functions.map(|(index, row)| (format!("{FUNCTION_PREFIX}{}", function(index)), row)));
        for (from, SenderCounts { to_functions, to_egresses }) in rows {
            for (index, &count) in to_functions.iter().enumerate().filter(|(_, count)| **count > 0) {
                let to = format!("{FUNCTION_PREFIX}{}", function(index));
                flows.push(FlowStatus { from: from.clone(), to, count, prompt_commits: 0 });
            }
            for (index, counts) in to_egresses.iter().enumerate().filter(|(_, counts)| counts.results > 0) {
                let to = format!("{EGRESS_PREFIX}{}", connector(index));
                let EgressCounts { results: count, prompt_commits, .. } = *counts;
                flows.push(FlowStatus { from: from.clone(), to, count, prompt_commits });
            }
        }
        flows
    }
}

#[inline]
fn add(counts: &mut Vec<u64>, index: usize) {
    *entry(counts, index) += 1;
}

/// The entry at `index`. The list grows to have one.
#[inline]
pub(super) fn entry<T: Default>(entries: &mut Vec<T>, index: usize) -> &mut T {
    if index >= entries.len() {
        grow(entries, index);
    }
    &mut entries[index]
}

/// Extends the list to include `index`. It is not inlined, because it runs once per index, while `entry` runs
/// for every message.
#[cold]
fn grow<T: Default>(entries: &mut Vec<T>, index: usize) {
    entries.resize_with(index + 1, T::default);
}
