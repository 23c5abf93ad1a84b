//! Keeps a second board with the same login, such as a clone, from taking over a live site's session.
//!
//! ```text
//! second ── CONNECT ─▶ listener ── PUBREL 65535 ─▶ first
//!        ◀─ refused ──          ◀─ PUBCOMP 65535 ─
//! ```
//! MQTT gives a session to the newest connection. Two boards would therefore share a site's records, and
//! release each other's packet ids. A new connection alone proves nothing, since a site also reconnects after
//! a power cut or a change of its address, while the old connection still looks alive. So the listener
//! *probes* the old one with a packet that every client answers. Only an answer keeps the new connection out.
//!
//! | the old connection | the new one |
//! |---|---|
//! | answers | is refused, and `status` reports the site if that continues |
//! | closes | gets the session at once |
//! | stays silent | gets the session after [`ANSWER_TIME`], as it would have without a probe |
//! | answers after that | keeps the session, and `status` reports the site |

use embassy_time::{Duration, Instant};
use fogfun_core::admin::AlarmKind;
use fogfun_core::state::epoch::Epoch;

use super::Hub;
use crate::codec::cursor::code;
use crate::codec::fields::kind;
use crate::config::Qos;
use crate::listener::context::ListenerContext;
use crate::listener::sessions::connection::Connection;
use crate::listener::sessions::queue::UNUSED_ID;
use crate::listener::sessions::session::Session;
use crate::listener::sessions::table::SessionTable;
use crate::listener::wire::handshakes::{CompletedConnect, PendingConnects, ReplacedConnection, client_name};
use crate::listener::wire::writer::{PendingAck, turn_away};

/// If the client id of `arrival` belongs to a connected site, sends that site a PUBREL to test whether it is
/// alive. Returns until when the new connection must wait for the answer.
pub(crate) fn send(
    arrival: &CompletedConnect,
    sessions: &mut SessionTable,
    context: &mut ListenerContext<'_>,
) -> Option<Instant> {
    let connection = probed_connection(&arrival.connect.client_id, sessions)?;
    let probe = PendingAck::new(kind::PUBREL, UNUSED_ID, code::SUCCESS);
    connection.writer.answer(Epoch::default(), probe, context);
    Some(context.now + ANSWER_TIME)
}

/// Keeps a site's old socket open when `arrival` takes over its session, because the answer to the liveness
/// probe may only be delayed by a slow link. Returns when that socket is to be closed.
pub(crate) fn await_late_answer(
    now: Instant,
    arrival: &CompletedConnect,
    sessions: &mut SessionTable,
    handshakes: &mut PendingConnects,
) -> Option<Instant> {
    let client_id = arrival.connect.client_id.clone();
    let connection = probed_connection(&client_id, sessions)?;
    connection.writer.leaves_socket = true;
    let closes_at = now + LATE_ANSWER_TIME;
    let replaced = ReplacedConnection {
        client_id,
        address: connection.peer.ip(),
        successor: arrival.peer.ip(),
        closes_at,
    };
    handshakes.keep_replaced(connection.writer.connection, replaced);
    Some(closes_at)
}

/// Cancels the liveness probe of a site whose connection has just closed. Returns the new connection that was
/// waiting for the probe's answer, if there is one.
pub(crate) fn cancel(session: &Session, handshakes: &mut PendingConnects) -> Option<CompletedConnect> {
    if session.is_site() { handshakes.take_held(&session.id) } else { None }
}

impl Hub {
    /// Refuses the new connections that wait for a site's session, because the site has answered the probe on
    /// its existing connection. They must come from a second board.
    pub(crate) fn on_probe_answered(
        &mut self,
        session: &Session,
        handshakes: &mut PendingConnects,
        context: &mut ListenerContext<'_>,
    ) {
        let Some(site) = self.sites.get_mut(&session.id) else { return };
        let Some(holder) = &session.connection else { return };
        while let Some(second) = handshakes.take_held(&session.id) {
            let address = second.peer.ip();
            let text =
                format!("a second board at {address} is refused: {} is still connected", session.name());
            context.worker.event(AlarmKind::SiteRunsTwice, &text);
            site.on_second_board(context.now, address, holder.peer.ip());
            let wire = &mut context.state.wire;
            turn_away(second.connection, second.connect.version, code::CLIENT_ID_INVALID, wire);
        }
    }

    /// Returns whether these bytes from a site's replaced connection contain the answer to its liveness
    /// probe, and if so reports that two boards act as this site. The bytes may begin in the middle of a
    /// packet.
    pub(crate) fn take_late_answer(
        &mut self,
        replaced: &ReplacedConnection,
        bytes: &[u8],
        context: &mut ListenerContext<'_>,
    ) -> bool {
        let is_answer =
            |it: &[u8]| matches!(it, [kind::PUBCOMP, 2..=4, id @ ..] if id == UNUSED_ID.to_be_bytes());
        if !bytes.windows(4).any(is_answer) {
            return false;
        }
        let ReplacedConnection { client_id, address, successor, .. } = replaced;
        let id = client_name(client_id);
        let text = format!(
            "a second board at {successor} took over the session, although {id} at {address} is still running"
        );
        context.worker.event(AlarmKind::SiteRunsTwice, &text);
        if let Some(site) = self.sites.get_mut(client_id) {
            site.on_taken(context.now, *successor, *address);
        }
        true
    }
}

/// Returns the open connection with this client id, if it is a site's and can answer a PUBREL sent as a
/// probe.
fn probed_connection<'a>(client_id: &str, sessions: &'a mut SessionTable) -> Option<&'a mut Connection> {
    let session = sessions.with_id(client_id)?;
    // A device without QoS 2 does not know PUBREL.
    if !session.declared.as_ref().is_some_and(|it| it.is_site && it.qos_max == Qos::ExactlyOnce) {
        return None;
    }
    let session = sessions.touch(session.session_number)?;
    session.connection.as_deref_mut().filter(|connection| connection.is_open())
}

/// How long a new connection waits while the site's existing connection is tested for an answer (chosen: a
/// mobile link answers within it, and Tasmota waits 4 s for its CONNACK).
const ANSWER_TIME: Duration = Duration::from_secs(3);
/// How long a site's replaced connection stays open for a late answer, which would reveal a second board
/// (chosen: a slower link cannot carry records either).
const LATE_ANSWER_TIME: Duration = Duration::from_secs(20);
