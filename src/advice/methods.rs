//! Merges the workers' statistics on a program's methods. Each worker counts only the calls of its own ids.

use std::collections::BTreeMap;

use fogfun_core::admin::wording::grouped;
use fogfun_core::admin::{EndpointStatus, MethodStatus, Status};

use crate::session_problems::{first_of, in_backticks};

/// Describes each method that has skipped, for lack of a JSON key, all its recent records or all those of an
/// id. This does not count as a problem: a button's method rightly skips all reports until the next press,
/// and a lamp has no temperature.
pub fn describe_skips(status: &Status) -> Vec<String> {
    let describe = |method: MethodStatus| {
        let recent = format!("the last {} records", MethodStatus::RECENT_RECORDS);
        let (records, reason) = if skips_all(&method) {
            let records = match method.skipped {
                _ if method.has_taken_record => recent,
                1 => "the only record".to_owned(),
                count => format!("all {} records", grouped(count)),
            };
            (records, method.skip_reason.as_deref().unwrap_or_default())
        } else {
            let skipped =
                || method.skipped_ids.iter().filter(|it| it.records >= MethodStatus::RECENT_RECORDS);
            let ids: Vec<_> = skipped().map(|it| in_backticks(&it.id)).collect();
            let reason = skipped().next()?.reason.as_str();
            (format!("{recent} of {}", first_of(&ids, IDS_NAMED_MAX, ", ")), reason)
        };
        let is_single = !method.has_taken_record && method.skipped == 1;
        let on = if is_single { "on" } else { "for example on" };
        Some(format!("{records} for {}, {on} {reason}", title(&method)))
    };
    collect(status).into_iter().filter_map(describe).collect()
}

/// Names a method that has skipped all its records, or all the recent ones, because they lack a JSON key.
pub fn only_skipping(status: &Status) -> Option<String> {
    collect(status).iter().find(|method| skips_all(method)).map(title)
}

/// Returns why each of those methods has skipped its last record.
pub fn skip_reasons(status: &Status) -> Vec<String> {
    collect(status).into_iter().filter(skips_all).filter_map(|method| method.skip_reason).collect()
}

pub(crate) fn collect(status: &Status) -> Vec<MethodStatus> {
    joined(status.workers.iter().flat_map(|worker| &worker.endpoints))
}

pub(crate) fn title(method: &MethodStatus) -> String {
    format!("`{}` of {}", method.name, method.function_type)
}

fn skips_all(method: &MethodStatus) -> bool {
    if !method.has_taken_record {
        return method.skipped > 0;
    }
    // Count only the skips since the method last handled a record, which may have happened on another worker.
    let taken_at_ms = method.taken_at_ms.unwrap_or(0);
    let in_a_row = method.recent_skips_ms.iter().filter(|at_ms| **at_ms >= taken_at_ms).count();
    in_a_row >= MethodStatus::RECENT_RECORDS
}

/// Merges the statistics of these endpoints into one entry per method.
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
    sum.taken_at_ms = sum.taken_at_ms.max(method.taken_at_ms);
    sum.skipped += method.skipped;
    sum.recent_skips_ms.extend(&method.recent_skips_ms);
    if sum.skip_reason.is_none() {
        sum.skip_reason.clone_from(&method.skip_reason);
    }
    sum.skipped_ids.extend_from_slice(&method.skipped_ids);
    sum.longest_ms = sum.longest_ms.max(method.longest_ms);
    sum.waiting += method.waiting;
    sum.waiting_since_ms.extend(&method.waiting_since_ms);
}

/// The most ids that one description names. Chosen: the names fit into a line of a terminal.
const IDS_NAMED_MAX: usize = 5;
