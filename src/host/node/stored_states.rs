//! Lists the function types and state names that the workers have stored, a page at a time.

use std::time::Duration;

use fogfun_core::admin::suspected_rename::UnrelatedNames;
use fogfun_core::admin::{AdminAnswer, AdminReply, AdminRequest, IncompleteReasons, StoredStates};
use fogfun_process::inbox::Inbox;
use smol::Timer;

use crate::event::ShellEvent;
use crate::operator::admin;

/// Passes the counts of each page to `visit`, so a name may come several times. Skips states that cannot be
/// read. Returns `None` if a page could not be listed.
pub(super) async fn visit_stored(
    inbox: &Inbox<ShellEvent>,
    mut visit: impl FnMut(StoredStates),
) -> Option<()> {
    let mut after = None;
    loop {
        let reply = ask(inbox, AdminRequest::StoredStates { after, only: None }).await?;
        let AdminReply::StoredStates { states, next } = reply else { return None };
        states.into_iter().for_each(&mut visit);
        if next.is_none() {
            return Some(());
        }
        after = next;
        Timer::after(PAGE_PAUSE).await;
    }
}

pub(super) async fn await_end_of_migration(inbox: &Inbox<ShellEvent>) {
    while let Some(AdminReply::Migration { status: Some(status) }) =
        ask(inbox, AdminRequest::MigrationProgress).await
        && status.is_running
    {
        Timer::after(MIGRATION_POLL_INTERVAL).await;
    }
}

pub(super) async fn unrelated_names(inbox: &Inbox<ShellEvent>) -> Option<UnrelatedNames> {
    let AdminReply::StoredJson { json } = ask(inbox, AdminRequest::UnrelatedNamesGet).await? else {
        return None;
    };
    Some(UnrelatedNames::parse(&json))
}

async fn ask(inbox: &Inbox<ShellEvent>, request: AdminRequest) -> Option<AdminReply> {
    let AdminAnswer::Reply(reply) = admin::request(inbox, request).await? else { return None };
    IncompleteReasons::default().take(reply)
}

/// The pause after each page of results. Listing one page takes a Raspberry Pi about as long.
const PAGE_PAUSE: Duration = Duration::from_millis(10);
const MIGRATION_POLL_INTERVAL: Duration = Duration::from_millis(100);
