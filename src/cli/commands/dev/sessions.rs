//! Deletes the node's MQTT sessions at the brokers when `dev` exits, unless it was a dry run.
//!
//! A broker would otherwise queue the records of real devices, and the next `dev` would act on them days
//! later.
//!
//! | situation | the sessions |
//! |---|---|
//! | `dev` is killed, or its node restarts | stay, as after any crash |
//! | another node has served the data directory, or has it now | stay, because that node needs them |
//! | the module names a client id | that one stays, because the service may have the same id |

use std::path::Path;
use std::time::Duration;

use fogfun_disk::dev_mark;
use fogfun_disk::files::FileDisk;
use fogfun_module::DeclaredSettings;
use fogfun_mqtt::config::SessionConfig;

use super::console::end_session;
use crate::cli::{print, print_error};

/// Deletes the node's `sessions` at their brokers, unless another node may need them. `identity` is that of
/// the stopped node, whose data directory is `data`.
pub(super) fn end(sessions: &[&DeclaredSettings<SessionConfig>], data: &Path, identity: u64) {
    if sessions.is_empty() {
        return;
    }

    // The lock keeps `run` from resuming an MQTT session that is about to be deleted.
    let lock = FileDisk::open_waiting(&data.join("log"), Duration::ZERO);
    let shown = data.display();
    if lock.is_err() || !dev_mark::is_set(data) {
        return print(&format!(
            "The MQTT sessions at the broker are kept, because `fogfun run` may use the data directory \
             `{shown}` too. {QUEUES}"
        ));
    }

    let mut unreachable = Vec::new();
    for session in sessions {
        let place = session.broker.place();
        if session.names_client_id() {
            print(&format!(
                "The session of `{}` is kept, because it has a `clientId`. {QUEUES}",
                session.name
            ));
        } else if !unreachable.contains(&place)
            && let Err(error) = end_session(session, identity)
        {
            print_error(&format!(
                "warning: cannot delete the sessions at {place}: {error}. {QUEUES} To avoid that, delete \
                 the data directory `{shown}`."
            ));
            unreachable.push(place);
        }
    }
}

const QUEUES: &str = "The broker queues records for the next start.";
