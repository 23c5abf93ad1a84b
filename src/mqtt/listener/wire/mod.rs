//! The listener's side of the wire: the packets of one client, and a connection until it has a session.
//!
//! | file | has |
//! |---|---|
//! | [`handshakes`] | the connections whose CONNECT is incomplete, or waits to be admitted |
//! | [`outdated_connections`] | the rule for a connection that its client has given up |
//! | [`address_check`] | the CONNECT of keepalived's check, which leaves no trace |
//! | [`connect`], [`reader`] | the CONNECT, and the packets that follow it |
//! | [`writer`] | the packets for the client, and the answers that wait for a commit |
//!
//! These files do not know sessions or subscribers.

pub(super) mod address_check;
pub(super) mod connect;
pub(super) mod handshakes;
pub(super) mod outdated_connections;
pub(super) mod reader;
pub(super) mod writer;
