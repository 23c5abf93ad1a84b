//! Ends the broker sessions that module.yaml no longer names, each by a login with a clean start.
//!
//! If a current session has the same client id at another address, both addresses may belong to one broker,
//! and a clean start would destroy the live session. So the client first connects without a clean start, and
//! waits to see whether another client takes the client id back.
//!
//! Failed attempts are retried with backoff for at most `TIME_MAX`, and again after the node's next start.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fogfun_core::admin::AlarmKind;
use fogfun_core::admin::status::FormerSessionStatus;
use fogfun_core::backoff::Backoff;
use fogfun_core::limits::Limit;
use fogfun_engine::RoutedInput;
use fogfun_module::{Application, Specification};
use fogfun_mqtt::client::former_session::SessionToDiscard;
use fogfun_mqtt::config::BrokerConfig;
use fogfun_mqtt::listener::ListenerConfig;
use fogfun_process::inbox::Inbox;
use fogfun_worker::io::{SessionCleanupRequest, WorkerIndex, WorkerInput};
use smol::{LocalExecutor, Task, Timer};

use super::dial;
use super::listener::relay::RelayState;
use super::mqtt_client::{BrokerDialer, ClientError};
use crate::event::ShellEvent;

/// The environment variable that names a host whose broker was removed, so that the node does not try to
/// delete its sessions there. `fogfun deploy` sets it when it removes Mosquitto from a stack.
const REMOVED_BROKER: &str = "FOGFUN_REMOVED_BROKER";
/// The timeout from opening the socket to CONNACK.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(20);
/// How long to wait for another client to take the MQTT client id back. A displaced client reconnects much
/// sooner.
const TAKEN_BACK_WITHIN: Limit<Duration> =
    Limit { real: Duration::from_millis(10_000), tiny: Duration::from_millis(200) };
/// The waits between attempts (chosen to suit a restarting broker and a removed one).
const RETRY: Limit<Backoff> =
    Limit { real: Backoff::millis(1_000, 600_000), tiny: Backoff::millis(1, 600_000) };
/// The node stops trying to delete a former session after failing for this long.
const TIME_MAX: Limit<Duration> =
    Limit { real: Duration::from_secs(24 * 3_600), tiny: Duration::from_secs(1) };

#[derive(Debug, PartialEq)]
enum CleanupOutcome {
    Ended,
    /// The session is not deleted, because the module still uses the same broker and client id under another
    /// address.
    InUse,
    /// There is no session left to delete: the broker was removed, or FogFun's listener now has its address.
    Replaced,
    /// All attempts failed for too long.
    GivenUp,
}

#[derive(Default)]
pub(crate) struct SessionCleanup {
    /// Knows the other boards' addresses, in a cluster.
    relay: Option<Arc<RelayState>>,
    /// For each session that could not be deleted yet, by its name and broker: why the last attempt failed.
    failing: Rc<RefCell<BTreeMap<(String, String), String>>>,
    /// Owned here so that the tasks end with the node. In a cluster the executor outlives the node.
    tasks: Vec<Task<()>>,
}

impl SessionCleanup {
    pub(crate) fn new(relay: Option<Arc<RelayState>>) -> Self {
        Self { relay, ..Self::default() }
    }

    /// Deletes the MQTT sessions in `leaving` one by one, then posts [`WorkerInput::Left`].
    pub(crate) fn begin(
        &mut self,
        worker: WorkerIndex,
        leaving: Box<SessionCleanupRequest>,
        module: &Arc<Application>,
        executor: &Rc<LocalExecutor<'static>>,
        inbox: &Arc<Inbox<ShellEvent>>,
    ) {
        let failing = Rc::clone(&self.failing);
        let module = Arc::clone(module);
        let inbox = Arc::clone(inbox);
        let relay = self.relay.clone();

        let task = async move {
            for former in leaving.formers.get::<Vec<SessionToDiscard>>().into_iter().flatten() {
                let key = (former.name.clone(), former.broker.place());
                let on_error =
                    |error: ClientError| drop(failing.borrow_mut().insert(key.clone(), error.to_string()));
                let outcome = end(former, &module, relay.as_deref(), on_error).await;
                failing.borrow_mut().remove(&key);

                let name = &former.name;
                let broker = former.broker.place();
                match outcome {
                    CleanupOutcome::Ended => log::info!(
                        "`{name}` no longer uses the broker {broker}, so the node \
                         deleted its MQTT session there, with any queued records. Only a FogFun hub that \
                         declares the session keeps it"
                    ),
                    CleanupOutcome::InUse => {
                        log::info!("keeping the MQTT session of `{name}` at {broker}: it is still in use")
                    }
                    CleanupOutcome::Replaced => {}
                    CleanupOutcome::GivenUp => {
                        let text = format!(
                            "{broker} still has the MQTT session of `{name}`, which no longer uses that \
                             broker; the node tries again to delete the session at its next start"
                        );
                        inbox.push(ShellEvent::Alarm { kind: AlarmKind::SessionNotEnded, text: text.into() });
                        return;
                    }
                }
            }

            inbox.push(ShellEvent::Deliver(RoutedInput::Worker(worker, WorkerInput::Left(leaving))));
        };
        self.tasks.push(executor.spawn(task));
    }

    /// Lists the former MQTT sessions that could not be deleted at their brokers yet.
    pub(crate) fn status(&self) -> Vec<FormerSessionStatus> {
        let failing = self.failing.borrow().clone();
        let entry = |((name, broker), last_error)| FormerSessionStatus { name, broker, last_error };
        failing.into_iter().map(entry).collect()
    }
}

async fn end(
    former: &SessionToDiscard,
    module: &Specification,
    relay: Option<&RelayState>,
    mut on_error: impl FnMut(ClientError),
) -> CleanupOutcome {
    if std::env::var(REMOVED_BROKER).is_ok_and(|host| host == former.broker.host) {
        return CleanupOutcome::Replaced;
    }
    // Log in with the password file of the module's first current session at the same broker, if there is
    // one.
    let neighbour = module.at_brokers.iter().find(|session| session.broker.place() == former.broker.place());
    let password_file = neighbour.and_then(|session| session.password_file());
    let dialer = BrokerDialer { broker: &former.broker, password_file, answer_time_max: ANSWER_TIME_MAX };
    let begin = Instant::now();
    let mut failures = 0;
    if former.is_shared {
        // A current session has the same client id at another address, which may be the same broker. Give
        // that session time to connect first.
        Timer::after(TAKEN_BACK_WITHIN.get()).await;
    }
    loop {
        if let Some(listener) = &module.listener
            && is_listener(&former.broker, listener, relay).await
        {
            return CleanupOutcome::Replaced;
        }
        match attempt(former, dialer).await {
            Ok(outcome) => return outcome,
            Err(_) if begin.elapsed() >= TIME_MAX.get() => return CleanupOutcome::GivenUp,
            Err(error) => on_error(error),
        }
        failures += 1;
        Timer::after(RETRY.get().nth(failures).into()).await;
    }
}

/// Whether the broker's address now leads to FogFun's MQTT listener, on this board or a connected cluster
/// peer.
async fn is_listener(broker: &BrokerConfig, listener: &ListenerConfig, relay: Option<&RelayState>) -> bool {
    if broker.port != listener.port {
        return false;
    }
    let Some(own) = listener.address else { return false };
    let listens = |at: &SocketAddr| {
        own == at.ip()
            || own.is_unspecified() && is_of_this_board(*at)
            || !own.is_loopback() && relay.is_some_and(|relay| relay.is_linked(at.ip()))
    };
    dial::resolve(&broker.host, broker.port).await.is_ok_and(|all| all.iter().any(listens))
}

/// Whether `at` is an address of this board. Only a local address can be both the source and the destination
/// of a socket. Connecting a UDP socket sends nothing.
///
/// Binding alone proves nothing with `ip_nonlocal_bind`, which is common with keepalived. With IPv6 the
/// kernel chooses a local destination as the source by itself; with IPv4 it would choose the first address of
/// the subnet.
fn is_of_this_board(at: SocketAddr) -> bool {
    let from: IpAddr = if at.is_ipv4() { at.ip() } else { [0_u8; 16].into() };
    let source = UdpSocket::bind(SocketAddr::new(from, 0))
        .and_then(|it| it.connect(at).and_then(|()| it.local_addr()));
    source.is_ok_and(|source| source.ip() == at.ip())
}

async fn attempt(former: &SessionToDiscard, dialer: BrokerDialer<'_>) -> Result<CleanupOutcome, ClientError> {
    if former.is_shared
        && dialer.connect(former.connect()).await?.0.wait_for_takeover(TAKEN_BACK_WITHIN.get()).await
    {
        return Ok(CleanupOutcome::InUse);
    }
    dialer.end_session(former.connect()).await.map(|()| CleanupOutcome::Ended)
}

#[cfg(test)]
mod tests {
    use fogfun_core::value::credentials::Secret;
    use fogfun_mqtt::config::Protocol;
    use smol::future::{or, zip};

    use super::*;
    use crate::cluster::routes::ListenerRoutes;
    use crate::connections::mqtt_client::tests::{ACCEPTED, MockBroker, NOT_AUTHORIZED, RESUMED, run};

    fn former(mock: &MockBroker) -> SessionToDiscard {
        let broker = mock.broker.clone();
        let login = Some(("me".into(), Secret("old".into())));
        SessionToDiscard { name: "a/old".into(), broker, client_id: "old".into(), login, is_shared: false }
    }

    #[test]
    fn a_session_is_ended_by_a_clean_start_with_the_current_password() {
        for mock in [Protocol::V5, Protocol::V311].map(MockBroker::new) {
            let former = former(&mock);
            let module = mock.module(&["me"]);
            let (connect, outcome) = run(zip(mock.short_login(ACCEPTED), end(&former, &module, None, drop)));
            assert_eq!((&*connect.client_id, connect.login), ("old", Some(("me".into(), "new".into()))));
            assert_eq!(
                (connect.clean_start, connect.session_expiry_seconds, outcome),
                (true, 0, CleanupOutcome::Ended)
            );
        }
    }

    #[test]
    fn a_broker_that_refuses_or_closes_is_asked_ever_more_rarely_until_the_time_is_over() {
        let mock = MockBroker::new(Protocol::V5);
        let begin = Instant::now();
        let mut failures = 0;
        let broker = async {
            loop {
                mock.answer(NOT_AUTHORIZED).await;
                mock.accept().await;
            }
        };
        let outcome = run(or(broker, end(&former(&mock), &mock.module(&["me"]), None, |_| failures += 1)));
        assert_eq!(outcome, CleanupOutcome::GivenUp);
        assert!(failures <= 10 && begin.elapsed() >= TIME_MAX.get(), "{failures}");
    }

    #[test]
    fn a_session_that_lives_at_another_address_of_its_broker_is_left_alone() {
        let mock = MockBroker::new(Protocol::V5);
        let former = SessionToDiscard { is_shared: true, ..former(&mock) };
        let module = mock.module(&["me"]);
        // The connection closes at once: the session's owner takes the client id back.
        let (connect, outcome) =
            run(zip(async { mock.answer(RESUMED).await.1 }, end(&former, &module, None, drop)));
        assert_eq!((connect.clean_start, outcome), (false, CleanupOutcome::InUse));
    }

    #[test]
    fn the_listener_of_this_or_a_linked_board_is_no_former_broker() {
        let broker = MockBroker::new(Protocol::V5).broker.clone();
        let relay = RelayState::new(Arc::default());
        let is_at = |address: [u8; 4], port| {
            let listener =
                ListenerConfig { address: Some(address.into()), port, ..ListenerConfig::default() };
            run(is_listener(&broker, &listener, Some(&relay)))
        };
        assert!(is_at([0; 4], broker.port) && !is_at([0; 4], 1) && !is_at([192, 0, 2, 1], broker.port));
        relay.set_routes(ListenerRoutes { linked: vec![[127, 0, 0, 1].into()], ..ListenerRoutes::default() });
        assert!(is_at([192, 0, 2, 1], broker.port));
    }

    /// The kernel reaches 127.0.0.5 from 127.0.0.1, like any second address of a subnet.
    #[test]
    fn a_second_address_of_a_subnet_is_of_this_board() {
        assert!(is_of_this_board(([127, 0, 0, 5], 1883).into()));
    }

    #[test]
    fn a_client_id_that_is_not_taken_back_is_free() {
        let mock = MockBroker::new(Protocol::V311);
        let former = SessionToDiscard { is_shared: true, ..former(&mock) };
        let module = mock.module(&["me"]);
        let broker = async { [mock.short_login(RESUMED).await, mock.short_login(ACCEPTED).await] };
        let (connects, outcome) = run(zip(broker, end(&former, &module, None, drop)));
        assert_eq!(
            (connects.map(|connect| connect.clean_start), outcome),
            ([false, true], CleanupOutcome::Ended)
        );
    }
}
