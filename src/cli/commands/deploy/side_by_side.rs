//! Runs one job for several boards or sites at once.

use std::panic::resume_unwind;
use std::thread;

/// Returns the results in the order of the items. If no thread can be started for an item, its job runs on
/// the calling thread.
pub(super) fn side_by_side<I: Sync, T: Send>(items: &[I], job: impl Fn(&I) -> T + Sync) -> Vec<T> {
    let job = &job;
    thread::scope(|scope| {
        let start = |item| (item, thread::Builder::new().spawn_scoped(scope, move || job(item)));
        let started: Vec<_> = items.iter().map(start).collect();
        let mut results = Vec::new();
        for (item, thread) in started {
            results.push(match thread {
                Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
                Err(_) => job(item),
            });
        }
        results
    })
}
