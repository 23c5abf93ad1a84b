//! Distinguishes WebSocket clients from plain ones, and extracts the MQTT from their frames.
//!
//! A connection's first byte shows whether it is a WebSocket, after decryption on a TLS port. So a follower's
//! relay passes these connections on like any other, and the listener sees only MQTT.

use fogfun_core::admin::AlarmKind;
use fogfun_core::connector::io::ConnectionNumber;
use fogfun_mqtt::listener::io::ListenerInput;
use fogfun_mqtt::web_socket::{CloseReason, ReadResult};

use super::socket::ClientSocket;
use super::{ListenerSockets, socket_of};

impl ListenerSockets {
    /// Handles the unencrypted bytes of a connection that uses WebSocket, or whose first byte has yet to show
    /// whether it does.
    pub(super) fn on_framed(&mut self, connection: ConnectionNumber, bytes: Vec<u8>) {
        let Some(socket) = socket_of(&mut self.slots, connection) else { return };
        let ReadResult { origin, mqtt, end } = socket.unframe(bytes);
        let is_listed = |origin: &String| self.config.web_socket.as_ref().is_some_and(|it| it.lists(origin));
        if let Some(origin) = origin.filter(|origin| !is_listed(origin)) {
            self.inputs.push(ListenerInput::ForeignOrigin { connection, origin });
        }
        if !mqtt.is_empty() {
            self.inputs.push(ListenerInput::Received { connection, bytes: mqtt.into() });
        }
        if let Some(CloseReason::Invalid(what)) = end {
            let text = format!("a client at {} sent {what}", socket.peer.ip());
            self.inputs.push(ListenerInput::Trouble { kind: AlarmKind::ClientRefused, text });
        }
        if end.is_some() {
            self.hang_up(connection);
        } else if socket.is_upgrading() {
            self.bound_upgrades();
        } else if socket.owes_bytes() {
            self.change(connection, &|_| ());
        }
    }

    fn bound_upgrades(&mut self) {
        if self.slots.iter().flatten().filter(|socket| socket.is_upgrading()).count() > UPGRADES_MAX {
            self.make_room(ClientSocket::is_upgrading);
        }
    }
}

/// The most connections with an incomplete WebSocket request. Each may use 16 KiB, like an incomplete
/// CONNECT.
const UPGRADES_MAX: usize = 64;
