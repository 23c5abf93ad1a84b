//! Summarises the quiet dead letters, which are skipped records and probable repeats.

use std::collections::BTreeMap;

use fogfun_core::admin::{DeadLetterSummary, Status};
use serde_json::{Value, json};

use super::CurrentTime;

/// Returns one entry for each kind and function type or ingress, summed over the workers.
pub(crate) fn summarise(status: &Status, clock: CurrentTime) -> Vec<Value> {
    let mut by_place = BTreeMap::<(&str, &str), Vec<&DeadLetterSummary>>::new();
    for group in status.dead_letters().filter(|group| group.is_quiet() && group.letters > 0) {
        by_place.entry((&group.of, &group.kind)).or_default().push(group);
    }

    let entry = |((of, kind), groups): ((&str, &str), Vec<&DeadLetterSummary>)| {
        let count: u64 = groups.iter().map(|group| group.letters).sum();
        let newest = groups.iter().filter_map(|group| group.newest.as_ref()).max_by_key(|it| it.at_ms);
        let newest = newest.map(|it| {
            json!({ "id": it.id, "topic": it.topic, "reason": it.reason, "at_ms": clock.wall(it.at_ms) })
        });
        json!({ "of": of, "kind": kind, "count": count, "newest": newest })
    };
    by_place.into_iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_skipped_records_of_all_workers_are_one_entry_with_the_newest_reason() {
        let worker = |reason: &str, at_ms: u64| {
            let newest = json!({ "id": "x", "reason": reason, "at_ms": at_ms });
            let group = |kind| json!({ "of": "a/f", "kind": kind, "letters": 2, "newest": newest });
            json!({ "dead_letter_piles": [group("skipped"), group("")] })
        };
        let status = json!({ "workers": [worker("new", 9), worker("old", 3)] }).into();

        let newest = json!({ "id": "x", "topic": null, "reason": "new", "at_ms": 99 });
        assert_eq!(
            summarise(&status, CurrentTime { runtime_ms: 10, wall_ms: 100 }),
            [json!({ "of": "a/f", "kind": "skipped", "count": 4, "newest": newest })]
        );
    }
}
