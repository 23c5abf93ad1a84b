//! Uses the brokers to detect an active board that this board cannot reach directly.
//!
//! The active board uses the cluster's client ids, and a broker gives an id to the client that connected
//! last. So the watch connects with each id, neither publishes nor acknowledges anything, and waits. An
//! active session takes its id back as soon as its board runs. The broker's session is unchanged, but records
//! with QoS 0 that arrive during the watch are lost. A broker that is a FogFun hub instead refuses the
//! watch's connection while the node that uses the id is alive.

use std::time::{Duration, Instant};

use fogfun_module::{DeclaredSettings, Specification};
use fogfun_mqtt::client::reason::may_be_in_use;
use fogfun_mqtt::codec::Connect;
use fogfun_mqtt::config::SessionConfig;
use fogfun_process::spawn_thread;
use smol::Timer;
use smol::channel::{Receiver, Sender, TryRecvError};

use super::mqtt_client::{BrokerDialer, ClientError};

/// Connects with each of the cluster's client ids, on one thread per id. After this is dropped, the threads
/// stop reconnecting.
pub(crate) struct ActiveBoardDetector {
    /// The client ids that another client has taken back. Closed when all threads have ended.
    in_use: Receiver<String>,
    gives_up_at: Instant,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ActiveBoardVerdict {
    Pending,
    InUse {
        client_id: String,
    },
    /// The watch is over, and no other client has taken one of the client ids back. Brokers that did not
    /// answer are ignored.
    Nothing,
}

impl ActiveBoardDetector {
    /// Starts to watch, until `until`, whether another board uses the cluster's client ids at the brokers.
    /// `cluster` is the identity in those ids.
    pub(crate) fn begin(module: &Specification, cluster: u64, until: Instant) -> Self {
        let (sender, in_use) = smol::channel::bounded(1);
        for session in module.sessions() {
            let session = session.clone();
            let sender = sender.clone();
            let body = move || smol::block_on(watch_session(&session, cluster, until, &sender));
            if let Err(error) = spawn_thread("rivals", body) {
                log::warn!("cannot ask a broker whether another board is active: {error}");
            }
        }
        Self { in_use, gives_up_at: until + OVERTIME_MAX }
    }

    pub(crate) fn poll(&mut self) -> ActiveBoardVerdict {
        match self.in_use.try_recv() {
            Ok(client_id) => ActiveBoardVerdict::InUse { client_id },
            Err(TryRecvError::Empty) if Instant::now() < self.gives_up_at => ActiveBoardVerdict::Pending,
            Err(TryRecvError::Empty | TryRecvError::Closed) => ActiveBoardVerdict::Nothing,
        }
    }
}

/// Connects with one session's client id, and sends the id to `in_use` if another client takes it back.
/// Retries a failed connection until `until`, since the broker may be stalling too.
async fn watch_session(
    session: &DeclaredSettings<SessionConfig>,
    cluster: u64,
    until: Instant,
    in_use: &Sender<String>,
) {
    let client_id = session.client_id_of(cluster);
    loop {
        let error = match is_taken_back(session, &client_id, until).await {
            Ok(true) => {
                let _one_is_enough = in_use.try_send(client_id);
                return;
            }
            Ok(false) => return,
            Err(error) => error,
        };
        Timer::after(RETRY_PAUSE).await;
        if until <= Instant::now() || in_use.is_closed() {
            log::warn!("cannot ask a broker whether another board is active: {error}");
            return;
        }
    }
}

async fn is_taken_back(
    session: &DeclaredSettings<SessionConfig>,
    client_id: &str,
    until: Instant,
) -> Result<bool, ClientError> {
    let connect = Connect::from_session(session, client_id.to_owned());
    let client = match BrokerDialer::new(session).take_over(connect).await {
        Ok(Some(client)) => client,
        Ok(None) => return Ok(false),
        Err(ClientError::Refused(_, ack)) if may_be_in_use(ack.reason) => return Ok(true),
        Err(error) => return Err(error),
    };
    let left = until.saturating_duration_since(Instant::now());
    Ok(client.wait_for_takeover(left.max(HOLD_MIN)).await)
}

/// The minimum time to stay connected under one of the cluster's client ids. An active board that
/// was disconnected by that reconnects within 300 ms, and its handshake takes as long again on a small board.
const HOLD_MIN: Duration = Duration::from_secs(2);
/// The pause after a failed attempt to reach a broker.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long to wait for a connection attempt that is still running when the watch for an active board ends.
/// `cluster recover` waits as long.
const OVERTIME_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use fogfun_mqtt::codec::ConnAck;
    use fogfun_mqtt::config::Protocol;

    use super::*;
    use crate::connections::mqtt_client::tests::{LONG, MockBroker, RESUMED, run};

    fn watch(mock: &MockBroker) -> ActiveBoardDetector {
        ActiveBoardDetector::begin(&mock.module(&["me"]), 7, Instant::now() + LONG)
    }

    fn client_id_in_use(watch: &ActiveBoardDetector) -> String {
        run(watch.in_use.recv()).unwrap()
    }

    #[test]
    fn an_active_board_is_found_after_the_password_has_changed() {
        let mock = MockBroker::new(Protocol::V5);
        let watch = watch(&mock);
        // The connection closes at once, as if the active board had taken its client id back.
        let connect = run(mock.answer(RESUMED)).1;
        assert_eq!((connect.login, connect.clean_start), (Some(("me".into(), "new".into())), false));
        assert_eq!(client_id_in_use(&watch), "out0");
    }

    #[test]
    fn an_active_board_is_found_if_its_hub_keeps_the_session_for_it() {
        let mock = MockBroker::new(Protocol::V5);
        let watch = watch(&mock);
        let _peer = run(mock.answer(ConnAck { reason: 0x85, session_present: false, ..RESUMED }));
        assert_eq!(client_id_in_use(&watch), "out0");
    }

    #[test]
    fn an_active_board_is_found_although_it_and_the_broker_stall_at_first() {
        let mock = MockBroker::new(Protocol::V5);
        let mut watch = watch(&mock);
        drop(run(mock.accept()));
        let (peer, _) = run(mock.answer(RESUMED));
        std::thread::sleep(HOLD_MIN + Duration::from_millis(500));
        assert_eq!(watch.poll(), ActiveBoardVerdict::Pending);
        drop(peer);
        assert_eq!(client_id_in_use(&watch), "out0");
    }
}
