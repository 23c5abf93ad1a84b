//! Keeps a second board away from the session of a site whose first board is alive.
//!
//! ```text
//! second ── CONNECT ─▶ listener ── PUBREL 65535 ─▶ first
//!        ◀─ refused ──          ◀─ PUBCOMP 65535 ─
//! ```
//! MQTT gives a session to the newest connection. Two boards would so share a site's records, and release
//! each other's packet ids. A new connection alone proves nothing, since a site also reconnects after a power
//! cut or a change of its address, while the old connection still looks alive. So the listener *probes* the
//! old one with a packet that every client answers. Only an answer keeps the new connection out.
//!
//! | the old connection | the new one |
//! |---|---|
//! | answers | is refused, and `status` names the site if that goes on |
//! | ends | gets the session at once |
//! | stays silent | gets the session after [`ANSWER_TIME`], as it would have without a probe |
//! | answers after that | keeps the session, and `status` names the site |
//!
//! `status` also names a site when an earlier [run](crate::listener::runs) gets its session back.

use embassy_time::Duration;
use fogfun_core::admin::AlarmKind;
use fogfun_core::state::epoch::Epoch;

use super::Server;
use crate::codec::fields::kind;
use crate::config::Qos;
use crate::listener::connection::{Arrival, Connection};
use crate::listener::context::{ListenerContext, advance};
use crate::listener::cursor::code;
use crate::listener::handshakes::Replaced;
use crate::listener::queue::UNUSED_ID;
use crate::listener::runs::Succession;
use crate::listener::session::Session;
use crate::listener::writer::{Answer, turn_away};

impl Server {
    /// Probes the site that has the client id of `arrival`, if it is connected. Returns whether it is.
    pub(super) fn probe(&mut self, arrival: &Arrival, context: &mut ListenerContext<'_>) -> bool {
        let Some(connection) = self.probed_connection(&arrival.connect.client_id) else { return false };
        connection.writer.answer(
            Epoch::default(),
            Answer::new(kind::PUBREL, UNUSED_ID, code::SUCCESS),
            context,
        );
        true
    }

    /// Keeps the socket of a silent site open when `arrival` takes its session, since its link may be slow.
    pub(super) fn await_late_answer(&mut self, arrival: &Arrival, context: &ListenerContext<'_>) {
        let client_id = arrival.connect.client_id.clone();
        let Some(connection) = self.probed_connection(&client_id) else { return };
        connection.writer.leaves_socket = true;
        let number = connection.writer.connection;
        let closes_at = context.now + LATE_ANSWER_TIME;
        let replaced =
            Replaced { client_id, address: connection.peer.ip(), successor: arrival.peer.ip(), closes_at };
        self.handshakes.await_late_answer(number, replaced);
        advance(&mut self.sweep_at, closes_at);
    }

    /// Refuses the connections that wait for the session of a site which has answered a probe.
    pub(super) fn refuse_rivals(&mut self, session_number: u64, context: &mut ListenerContext<'_>) {
        let Some(session) = self.sessions.get(session_number).filter(|it| it.is_site()) else { return };
        let Some(holder) = &session.connection else { return };
        while let Some(rival) = self.handshakes.take_held(&session.id) {
            let address = rival.peer.ip();
            let text = format!("a second board at {address} is refused, because {} is alive", session.name());
            context.worker.event(AlarmKind::SiteRunsTwice, &text);
            if let Some(notes) = context.common.notes.get_mut(&session.id) {
                notes.on_rival(context.now, address, holder.peer.ip());
            }
            let wire = &mut context.common.wire;
            turn_away(rival.connection, rival.connect.version, code::CLIENT_ID_INVALID, wire);
        }
    }

    /// Ends the wait for the answer of a site whose connection has ended.
    pub(super) fn end_probe(&mut self, session_number: u64, context: &ListenerContext<'_>) {
        if let Some(session) = self.sessions.get(session_number).filter(|session| session.is_site())
            && let Some(arrival) = self.handshakes.take_held(&session.id)
        {
            self.handshakes.hold(context.now, arrival);
            advance(&mut self.sweep_at, context.now);
        }
    }

    /// Returns the open connection with this client id, if it is a site's and can answer a probe.
    fn probed_connection(&mut self, client_id: &str) -> Option<&mut Connection> {
        let session = self.sessions.with_id(client_id)?;
        // A device without QoS 2 does not know PUBREL.
        if !session.declared.as_ref().is_some_and(|it| it.is_site && it.qos_max == Qos::ExactlyOnce) {
            return None;
        }
        let session = self.sessions.touch(session.session_number)?;
        session.connection.as_deref_mut().filter(|connection| connection.is_open())
    }
}

/// Prepares the session of a site for a connection that may come from another board than the last one.
pub(super) fn note_run(session: &mut Session, arrival: &Arrival, context: &mut ListenerContext<'_>) {
    if !session.is_site() {
        return;
    }
    let Some(notes) = context.common.notes.get_mut(&session.id) else { return };
    let address = arrival.peer.ip();
    match notes.runs.on_connected(arrival.connect.run_id, address) {
        Succession::Continues => return,
        Succession::Unknown => {}
        Succession::ReturnsAfter(other) => {
            notes.on_taken(context.now, other, address);
            let name = session.name();
            let text = format!("a second board at {other} has had the session of {name} at {address}");
            context.worker.event(AlarmKind::SiteRunsTwice, &text);
        }
    }
    session.unreleased.keep_fingerprints(context);
}

/// Chosen: a mobile link answers within it, and Tasmota waits 4 s for its CONNACK.
pub(super) const ANSWER_TIME: Duration = Duration::from_secs(3);
/// Chosen: a link that is slower carries no records either.
const LATE_ANSWER_TIME: Duration = Duration::from_secs(20);
