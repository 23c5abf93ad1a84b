//! Joins what the workers have seen of a program's methods. Each worker knows only its own ids.

use std::collections::BTreeMap;

use fogfun_core::admin::{EndpointStatus, MethodStatus, Status};

/// Returns the methods that have skipped records, and have run for none.
pub fn only_skipping(status: &Status) -> Vec<MethodStatus> {
    let mut methods = joined(status.workers.iter().flat_map(|worker| &worker.endpoints));
    methods.retain(|method| method.skipped > 0 && !method.has_taken_record);
    methods
}

/// Returns each method of these endpoints once.
pub(crate) fn joined<'a>(endpoints: impl Iterator<Item = &'a EndpointStatus>) -> Vec<MethodStatus> {
    let mut all = BTreeMap::<(&str, &str), MethodStatus>::new();
    for method in endpoints.flat_map(|endpoint| &endpoint.methods) {
        let key = (method.function_type.as_str(), method.name.as_str());
        all.entry(key).and_modify(|sum| add(sum, method)).or_insert_with(|| method.clone());
    }
    all.into_values().collect()
}

fn add(sum: &mut MethodStatus, method: &MethodStatus) {
    sum.has_taken_record |= method.has_taken_record;
    sum.skipped += method.skipped;
    if sum.skip_reason.is_none() {
        sum.skip_reason.clone_from(&method.skip_reason);
    }
    sum.longest_ms = sum.longest_ms.max(method.longest_ms);
    sum.waiting += method.waiting;
    sum.waiting_since_ms.extend(&method.waiting_since_ms);
}
