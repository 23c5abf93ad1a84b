//! Lists the listener's clients with their subscriptions, for the live page.

use fogfun_core::admin::{AdminValue, ClientEntry, ClientQuery, SubscriptionEntry};

use super::filter_tree::matches;
use super::sessions::session::Session;
use super::sessions::table::SessionTable;

/// The most subscriptions of each client in a list of clients. A device has fewer.
const SUBSCRIPTIONS_LISTED_MAX: usize = 8;
/// The most subscriptions in the reply about one client. A search finds the others.
const SUBSCRIPTIONS_OF_ONE_MAX: usize = 500;

/// Returns the first matching clients, in the order of their ids.
pub(super) fn list(sessions: &SessionTable, query: &ClientQuery) -> Vec<ClientEntry> {
    let is_candidate = |session: &&Session| {
        // A clean session without a connection exists only to hold a will.
        (session.is_persistent || session.connection.is_some())
            && query.id.as_ref().is_none_or(|id| session.id == *id)
            && query.after.as_ref().is_none_or(|after| session.id.as_str() > after.as_str())
    };
    let candidates = sessions.in_order_of_ids().filter(is_candidate);

    let wanted = query.text.as_deref().unwrap_or_default().trim().to_lowercase();
    let entries = candidates.filter_map(|session| entry(session, query, &wanted));
    entries.take(query.entries_max as usize).collect()
}

/// Describes a client if it matches `wanted`, the query's text in lower case. If only some of its
/// subscriptions match, it has those. A subscription matches if it contains the text, or if it receives the
/// text as a topic.
fn entry(session: &Session, query: &ClientQuery, wanted: &str) -> Option<ClientEntry> {
    let has_text = |text: &str| wanted.is_empty() || text.to_lowercase().contains(wanted);
    let is_named =
        query.id.is_none() && (has_text(&session.id) || session.user.as_deref().is_some_and(has_text));
    let is_wanted = |filter: &str| is_named || has_text(filter) || matches(&filter.to_lowercase(), wanted);

    let listed_max = if query.id.is_some() { SUBSCRIPTIONS_OF_ONE_MAX } else { SUBSCRIPTIONS_LISTED_MAX };
    let mut entry = ClientEntry { client: session.status(), ..ClientEntry::default() };
    for (filter, options) in session.filters.iter().filter(|(filter, _)| is_wanted(filter)) {
        entry.subscriptions_count += 1;
        if entry.subscriptions.len() < listed_max {
            let filter = AdminValue::beginning(filter).to_owned();
            entry.subscriptions.push(SubscriptionEntry { filter, qos: options.qos() as u8 });
        }
    }
    (is_named || query.id.is_some() || entry.subscriptions_count > 0).then_some(entry)
}
