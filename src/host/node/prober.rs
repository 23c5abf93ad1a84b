//! Probes whether a board of a cluster can use the module's brokers and endpoints.
//!
//! A broker may replace every client id by the user name, as Mosquitto does with `use_username_as_clientid`.
//! A probe's login then takes over the leader's session, and a clean start would destroy it. The probe
//! detects such a broker, because the broker reports a session for a client id that was never used. The
//! leader takes its session back, and from then on this board only opens a socket to that broker.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fogfun_cluster::peer_info::BoardFault;
use fogfun_core::admin::FaultKind;
use fogfun_core::admin::wording::without_error_number;
use fogfun_core::connector::ConnectorConfig;
use fogfun_core::connector::probe::ProbePurpose;
use fogfun_core::remote::url::ServerAddress;
use fogfun_module::{DeclaredSettings, Specification};
use fogfun_mqtt::codec::Connect;
use fogfun_mqtt::config::SessionConfig;
use fogfun_process::detach;

use crate::connections::mqtt_client::{BrokerDialer, ClientError};
use crate::connections::{dial, network, probe};

/// The brokers and endpoints that a board probes.
pub(super) struct Prober {
    logins: Vec<BrokerLogin>,
    /// The connectors other than MQTT sessions that log in to a server, such as Kafka's. Each brings its own
    /// probes.
    others: Vec<Arc<dyn ConnectorConfig>>,
    servers: BTreeSet<ServerAddress>,
}

/// A login at a broker, which is probed once for all sessions that use it.
struct BrokerLogin {
    first: DeclaredSettings<SessionConfig>,
    sessions: usize,
    /// Whether the broker is known to replace the client id.
    replaces_id: AtomicBool,
}

impl Prober {
    pub(super) fn new(module: &Specification) -> Arc<Self> {
        let mut logins = Vec::<BrokerLogin>::new();
        for session in module.at_brokers.iter().filter(|session| !session.is_shared_outbox()) {
            let wanted = (&session.broker, &session.user, session.password_file());
            match logins
                .iter_mut()
                .find(|it| (&it.first.broker, &it.first.user, it.first.password_file()) == wanted)
            {
                Some(login) => login.sessions += 1,
                None => logins.push(BrokerLogin {
                    first: session.clone(),
                    sessions: 1,
                    replaces_id: false.into(),
                }),
            }
        }
        Arc::new(Self {
            logins,
            others: module.connectors().into_iter().filter(|config| config.login().is_some()).collect(),
            servers: module.endpoints.iter().filter_map(|it| it.config.url.server()).collect(),
        })
    }

    /// Probes all brokers in the background, then calls `report` with the number of sessions whose broker
    /// this board can log in to.
    pub(super) fn count_sessions(self: &Arc<Self>, report: impl FnOnce(usize) + Send + 'static) {
        let prober = Arc::clone(self);
        let count = move || {
            let all = 0..prober.logins.len() + prober.others.len();
            report(concurrently(all, |index| prober.served(index)).iter().sum());
        };
        detach(count);
    }

    /// Probes `logins[index]`, or an entry of `others` if `index` is past the logins. Returns how many
    /// sessions use it, or `None` if the probe fails.
    fn served(&self, index: usize) -> Option<usize> {
        match self.logins.get(index) {
            Some(login) => smol::block_on(login.probe("trial")).ok().map(|()| login.sessions),
            None => obstacle_of(&self.others[index - self.logins.len()]).is_none().then_some(1),
        }
    }

    /// Probes all endpoints in the background, and the brokers if asked. Then calls `report` with those that
    /// this board cannot use.
    pub(super) fn find_obstacles(
        self: &Arc<Self>,
        with_brokers: bool,
        report: impl FnOnce(Vec<BoardFault>) + Send + 'static,
    ) {
        let prober = Arc::clone(self);
        let find = move || {
            let count = if with_brokers { prober.logins.len() + prober.others.len() } else { 0 };
            let brokers = concurrently(0..count, |index| prober.broker_obstacle(index));
            report([brokers, concurrently(&prober.servers, endpoint_obstacle)].concat());
        };
        detach(find);
    }

    /// Probes `logins[index]`, or an entry of `others` if `index` is past the logins, and returns the fault
    /// if this board cannot use that broker. Entries of `others` that share a login are probed only once.
    fn broker_obstacle(&self, index: usize) -> Option<BoardFault> {
        let Some(index) = index.checked_sub(self.logins.len()) else { return self.logins[index].obstacle() };
        let config = &self.others[index];
        if self.others[..index].iter().any(|earlier| earlier.login() == config.login()) {
            return None;
        }
        Some(BoardFault::new(FaultKind::NoBroker, &obstacle_of(config)?))
    }
}

/// Runs the probes of a connector, and returns why this board cannot use its peer.
fn obstacle_of(config: &Arc<dyn ConnectorConfig>) -> Option<String> {
    Arc::clone(config).probes(ProbePurpose::Login, fastrand::u64(..)).into_iter().find_map(|mut each| {
        probe::run(&mut *each);
        each.obstacle()
    })
}

impl BrokerLogin {
    fn obstacle(&self) -> Option<BoardFault> {
        let error = smol::block_on(self.probe("ready")).err()?;
        let what = format!("There is no connection to the broker {}", self.first.broker.place());
        Some(obstacle(FaultKind::NoBroker, &what, &error))
    }

    /// Tests the login at the broker, and leaves no session behind. The client id is the session's, with
    /// `name` and a random number appended.
    async fn probe(&self, name: &str) -> Result<(), ClientError> {
        let session = &self.first;
        if self.replaces_id.load(Ordering::Relaxed) {
            network::open(&session.broker).await?.finish();
            return Ok(());
        }
        let client_id = format!("{}-{name}-{:016x}", session.client_id_of(0), fastrand::u64(..));
        let dialer = BrokerDialer::new(session);
        let connect = Connect::from_session(session, client_id);
        if !self.may_be_client_id() {
            return dialer.end_session(connect).await;
        }
        if let Some(client) = dialer.take_over(connect).await? {
            client.disconnect().await;
            self.replaces_id.store(true, Ordering::Relaxed);
            log::warn!(
                "the broker {} replaces the client id of `{}` with the user name, so a test login \
                 by this board disconnects the active board. This board now checks only that the broker is \
                 reachable, not that the password works",
                session.broker.place(),
                session.name
            );
        }
        Ok(())
    }

    /// Whether the broker might replace the client id with this login's user name, or with the name in its
    /// certificate. That is ruled out if several sessions share the login, since they would disconnect each
    /// other.
    fn may_be_client_id(&self) -> bool {
        let has_certificate = self.first.broker.tls.as_ref().is_some_and(|tls| tls.client.is_some());
        self.sessions == 1 && (self.first.user.is_some() || has_certificate)
    }
}

/// Connects once to the server of an endpoint's URL, and sends nothing.
fn endpoint_obstacle(server: &ServerAddress) -> Option<BoardFault> {
    let error = smol::block_on(dial::open(server, async { Ok(None) }, CONNECT_TIME_MAX)).err()?;
    Some(obstacle(FaultKind::NoFunctions, "Functions do not answer", &error))
}

/// Runs all probes at the same time, since each may wait for a timeout.
fn concurrently<P: Send, F: Send>(
    probes: impl IntoIterator<Item = P>,
    run: impl Fn(P) -> Option<F> + Sync,
) -> Vec<F> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = probes.into_iter().map(|probe| scope.spawn(|| run(probe))).collect();
        threads.into_iter().filter_map(|thread| thread.join().ok().flatten()).collect()
    })
}

fn obstacle(kind: FaultKind, what: &str, error: &dyn std::error::Error) -> BoardFault {
    let error = error.to_string();
    let cause = without_error_number(&error);
    BoardFault::new(kind, &format!("{what}: {cause}"))
}

/// The timeout of a test connection to an endpoint. It is shorter than the time that a leader waits before it
/// hands over, so a standby that has the same outage has detected it by then.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(4);

#[cfg(test)]
mod tests {
    use fogfun_mqtt::config::Protocol;
    use smol::future::zip;

    use super::*;
    use crate::connections::mqtt_client::tests::{ACCEPTED, MockBroker, RESUMED, run};

    #[test]
    fn a_login_that_sessions_share_is_probed_once_with_the_current_password() {
        let mock = MockBroker::new(Protocol::V5);
        let prober = Prober::new(&mock.module(&["me", "me"]));
        let [login] = &prober.logins[..] else { panic!("one login") };
        let (connect, probed) = run(zip(mock.short_login(ACCEPTED), login.probe("ready")));
        assert!(probed.is_ok() && connect.clean_start && connect.client_id.starts_with("out0-ready-"));
        assert_eq!(connect.login, Some(("me".into(), "new".into())));
    }

    #[test]
    fn a_kafka_that_closes_each_connection_is_one_obstacle() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || listener.incoming().for_each(drop));
        let egress =
            |id| format!("kind: io.statefun.kafka.v1/egress\nspec: {{id: {id}, address: '{address}'}}");
        let module =
            Specification::parse("m", &["a/b", "a/c"].map(egress).join("\n---\n"), &|_| None).unwrap();
        let (sender, found) = std::sync::mpsc::channel();
        Prober::new(&module).find_obstacles(true, move |obstacles| sender.send(obstacles).unwrap());
        let [obstacle] = &found.recv().unwrap()[..] else { panic!("one obstacle") };
        assert_eq!(obstacle.kind, FaultKind::NoBroker);
        assert!(obstacle.text.starts_with(&format!("There is no connection to Kafka at {address}: ")));
    }

    #[test]
    fn a_probe_removes_the_session_that_it_has_created() {
        let mock = MockBroker::new(Protocol::V5);
        let prober = Prober::new(&mock.module(&["me"]));
        let client_id = || {
            let broker = async { [mock.short_login(ACCEPTED).await, mock.short_login(ACCEPTED).await] };
            let ([first, second], probed) = run(zip(broker, prober.logins[0].probe("ready")));
            assert!(probed.is_ok() && !first.clean_start);
            assert_eq!(second, first.clean());
            second.client_id
        };
        assert_ne!(client_id(), client_id());
    }

    #[test]
    fn a_broker_that_replaces_the_client_id_gets_one_login_that_keeps_the_session() {
        let mock = MockBroker::new(Protocol::V5);
        let prober = Prober::new(&mock.module(&["me"]));
        let login = &prober.logins[0];
        let (connect, probed) = run(zip(mock.short_login(RESUMED), login.probe("ready")));
        assert!(probed.is_ok() && !connect.clean_start && connect.packet_bytes_max.is_none());
        assert_eq!(u64::from(connect.session_expiry_seconds), login.first.session_expiry.as_secs());
        let (packet, probed) = run(zip(async { mock.accept().await.receive().await }, login.probe("ready")));
        assert!(probed.is_ok() && packet.is_none());
    }
}
