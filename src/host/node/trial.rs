//! Probes whether a board of a cluster can use the module's brokers and endpoints.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::admin::judgement::obstacles::{NO_BROKER, NO_FUNCTIONS};
use crate::cluster::peer_info::Fault;
use crate::host::connections::dial;
use crate::host::operator::examine;
use crate::module::{Application, Declared};
use crate::mqtt::config::SessionConfig;
use crate::remote::url::Server;

/// Probes all brokers in the background, then calls `tell` with the number of sessions that this board could
/// serve. `board` makes the client ids unique.
pub(super) fn count_sessions(
    module: &Arc<Application>,
    board: u64,
    tell: impl FnOnce(usize) + Send + 'static,
) {
    let module = Arc::clone(module);
    let count = move || {
        let refused = refusals(&module, &format!("trial-{board:016x}"));
        tell(module.sessions.len() - refused.iter().map(|(sessions, _)| sessions).sum::<usize>());
    };
    smol::unblock(count).detach();
}

/// Probes all endpoints in the background, and all brokers if `board` is given. Then calls `tell` with those
/// that this board cannot use.
pub(super) fn find_obstacles(
    module: &Arc<Application>,
    board: Option<u64>,
    tell: impl FnOnce(Vec<Fault>) + Send + 'static,
) {
    let module = Arc::clone(module);
    let find = move || {
        let refused = board.into_iter().flat_map(|board| refusals(&module, &format!("ready-{board:016x}")));
        tell(refused.map(|(_, obstacle)| obstacle).chain(unreachable_endpoints(&module)).collect());
    };
    smol::unblock(find).detach();
}

/// Probes each broker once per login. Returns the failures, each with the number of sessions that it affects.
fn refusals(module: &Application, name: &str) -> Vec<(usize, Fault)> {
    let mut logins = Vec::<(&Declared<SessionConfig>, usize)>::new();
    for session in &module.sessions {
        let is_same = |other: &Declared<SessionConfig>| {
            (&other.broker, &other.user, other.password_file())
                == (&session.broker, &session.user, session.password_file())
        };
        match logins.iter_mut().find(|(other, _)| is_same(other)) {
            Some((_, count)) => *count += 1,
            None => logins.push((session, 1)),
        }
    }
    failures(logins, |(session, count)| {
        let error = examine::log_in(session, name).err()?;
        let what = format!("There is no connection to the broker {}", session.broker.place());
        Some((count, obstacle(NO_BROKER, &what, &error)))
    })
}

/// Connects once to each server of an endpoint's URL, and sends nothing.
fn unreachable_endpoints(module: &Application) -> Vec<Fault> {
    let servers: BTreeSet<Server> = module.endpoints.iter().filter_map(|it| it.config.url.server()).collect();
    failures(servers, |server| {
        let error = smol::block_on(dial::open(&server, async { Ok(None) }, CONNECT_TIME_MAX)).err()?;
        Some(obstacle(NO_FUNCTIONS, "Functions do not answer", &error))
    })
}

/// Runs all probes at the same time, since each may wait for a timeout.
fn failures<P: Send, F: Send>(
    probes: impl IntoIterator<Item = P>,
    run: impl Fn(P) -> Option<F> + Sync,
) -> Vec<F> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = probes.into_iter().map(|probe| scope.spawn(|| run(probe))).collect();
        threads.into_iter().filter_map(|thread| thread.join().ok().flatten()).collect()
    })
}

fn obstacle(kind: &str, what: &str, error: &dyn std::error::Error) -> Fault {
    let error = error.to_string();
    let cause = error.split_once(" (os error").map_or(&*error, |(cause, _)| cause);
    Fault::new(kind, &format!("{what}: {cause}"))
}

/// Shorter than a leader waits before it hands over, so that a standby knows by then of an outage they share.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(4);
