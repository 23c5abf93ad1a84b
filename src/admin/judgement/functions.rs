//! Problems of single functions whose messages wait: they fail for every id, or no longer exist.

use std::collections::BTreeMap;

use super::{Clock, GRACE_MS, Need, Status, because, earlier};

/// Returns one need per remote function that fails for every id, while its endpoint answers.
pub(super) fn of_failing(status: &Status, clock: &Clock) -> Vec<Need> {
    let mut needs = BTreeMap::<&str, Need>::new();
    let endpoints = status.workers.iter().flat_map(|worker| &worker.endpoints);
    for endpoint in endpoints.filter(|endpoint| endpoint.down_since_ms.is_none()) {
        for function in endpoint.failing.iter().filter(|function| GRACE_MS <= clock.age_ms(function.since_ms))
        {
            let name = &function.function_type;
            let need = needs.entry(name).or_insert_with(|| {
                let text = because(format!("{name} fails for every id"), &function.error);
                let advice = "Fix the function: its messages wait. If it was renamed or removed, drop them.";
                let need = Need::new("endpoint-failing", format!("{text} (at {})", endpoint.url), advice);
                need.with_command(&drop_command(name))
            });
            need.since_ms = earlier(need.since_ms, clock.wall(function.since_ms));
        }
    }
    needs.into_values().collect()
}

pub(super) fn of_unbound(status: &Status) -> Vec<Need> {
    let mut waiting = BTreeMap::<&str, u64>::new();
    for (function_type, count) in status.workers.iter().flat_map(|worker| &worker.messages_unbound) {
        *waiting.entry(function_type).or_default() += count;
    }
    let need = |(function_type, count)| {
        let text = format!("{count} messages wait for {function_type}, and the module has no such function");
        let advice = "Add the function to the module again, and they are delivered. Or drop them.";
        Need::new("messages_unbound", text, advice).with_command(&drop_command(function_type))
    };
    waiting.into_iter().map(need).collect()
}

/// An HTTP client chooses the name of the function that it sends to, so the name is quoted.
fn drop_command(function_type: &str) -> String {
    format!("fogfun messages drop {}", crate::admin::wording::quoted(function_type))
}
