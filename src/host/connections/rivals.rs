//! Uses the brokers to detect an active board that this board cannot reach directly.
//!
//! The active board uses the cluster's client ids, and a broker gives an id to the client that connected
//! last. So the check connects with each id, neither publishes nor acknowledges anything, and waits. An
//! active session takes its id back within moments. It loses nothing, and the broker's session is unchanged.

use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use super::mqtt_client::{ClientError, Dialer};
use crate::host::process::spawn_thread;
use crate::module::{Declared, Specification};
use crate::mqtt::codec::Connect;
use crate::mqtt::config::SessionConfig;

/// Returns a client id that another client is using, if any. `cluster` is the identity in the cluster's
/// client ids. Brokers that do not answer are ignored.
pub(in crate::host) fn find(module: &Specification, cluster: u64) -> Option<String> {
    let (sender, found) = channel();
    for session in &module.sessions {
        let (session, sender) = (session.clone(), sender.clone());
        let check = move || drop(sender.send(smol::block_on(client_id_in_use(&session, cluster))));
        // If no thread can be started, this session stays unchecked.
        let _no_thread = spawn_thread("rivals", check);
    }
    drop(sender);
    let until = Instant::now() + TIME_MAX;
    while let Ok(taken) = found.recv_timeout(until.saturating_duration_since(Instant::now())) {
        match taken {
            Ok(Some(client_id)) => return Some(client_id),
            Ok(None) => {}
            Err(error) => log::info!("cannot ask a broker whether another board is active: {error}"),
        }
    }
    None
}

async fn client_id_in_use(
    session: &Declared<SessionConfig>,
    cluster: u64,
) -> Result<Option<String>, ClientError> {
    let client_id = session.client_id_of(cluster);
    let connect = Connect::of_session(session, client_id.clone());
    let Some(client) = Dialer::of(session).take_over(connect).await? else { return Ok(None) };
    Ok(client.wait_for_takeover(TAKEN_BACK_WITHIN).await.then_some(client_id))
}

/// A disconnected session reconnects within 300 ms, and its handshake takes a small board as long (chosen).
const TAKEN_BACK_WITHIN: Duration = Duration::from_secs(2);
/// The timeout for the whole check, which the operator waits for.
const TIME_MAX: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::connections::mqtt_client::tests::{MockBroker, RESUMED, run};
    use crate::mqtt::config::Protocol;

    #[test]
    fn an_active_board_is_found_after_the_password_has_changed() {
        let mock = MockBroker::new(Protocol::V5);
        let module = mock.module(&["me"]);
        let found = std::thread::spawn(move || find(&module, 7));
        // The connection closes at once, as if the active board had taken its client id back.
        let connect = run(mock.answer(RESUMED)).1;
        assert_eq!((connect.login, connect.clean_start), (Some(("me".into(), "new".into())), false));
        assert_eq!(found.join().unwrap().as_deref(), Some("out0"));
    }
}
