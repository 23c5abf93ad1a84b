//! The inputs and outputs that the listener exchanges with the code that owns its sockets, in batches.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use embassy_time::Instant;
use fogfun_core::admin::AlarmKind;
use fogfun_core::connector::io::ConnectionNumber;

use super::access::AccessList;

#[derive(Debug, Clone)]
pub enum ListenerInput {
    /// The operator has run `doctor --accept`, so `status` stops reporting the records lost in a restore.
    LossAccepted,
    /// The access list, at the start and after each change of its file. A listener with `accessFile` accepts
    /// no clients until it has received this.
    Access(Arc<AccessList>),
    /// All users of `usersFile`, at the start and once the file has stopped changing after an edit. Only a
    /// listener with sites gets this input, and it accepts no clients until then.
    Users(Arc<BTreeSet<String>>),
    /// The users found in a changed `usersFile` while checking a login. The file may be half written, so this
    /// adds sites but removes none. This input comes before that login is admitted.
    SomeUsers(Arc<BTreeSet<String>>),
    /// These users have been removed from the file of users, or have another password now.
    Revoked(Vec<String>),
    /// The I/O layer has a problem for `status` to show, such as a file that it cannot read.
    Trouble {
        kind: AlarmKind,
        text: String,
    },
    /// The problem of this kind that `Trouble` reported is resolved, so `status` stops showing it.
    TroubleEnded {
        kind: AlarmKind,
    },
    /// A test asks the queue of each session to check its invariants.
    #[cfg(feature = "testing")]
    CheckInvariants,
    /// The node's metrics that have changed, as topics and payloads. An empty payload clears a topic.
    Metrics(Vec<(String, String)>),
    /// A client has connected. Connection numbers ascend. If a standby board has forwarded the connection,
    /// this input comes again before the first bytes, with the client's own address and time of arrival.
    Opened {
        connection: ConnectionNumber,
        peer: SocketAddr,
        /// When the connection first reached any board, on the runtime clock. It may have waited there.
        reached: Instant,
        route: ClientRoute,
    },
    /// The client of a new connection speaks TLS. This input comes before the first bytes.
    Encrypted {
        connection: ConnectionNumber,
    },
    /// The client of a new connection speaks WebSocket, and names an `origin` that module.yaml does not list.
    /// This input comes before the first bytes.
    ForeignOrigin {
        connection: ConnectionNumber,
        origin: String,
    },
    /// The I/O layer closed a new connection at once, because `connections_max` connections are already open.
    TurnedAway {
        peer: SocketAddr,
        connections_max: usize,
    },
    Received {
        connection: ConnectionNumber,
        bytes: Bytes,
    },
    /// The link is slow but alive: the client is receiving a large record, or has sent part of a TLS record.
    Moved {
        connection: ConnectionNumber,
    },
    /// Answers [`SocketCommand::Admit`] with the result of the login check, once this board is confirmed as
    /// the leader.
    Admitted {
        connection: ConnectionNumber,
        is_login_right: bool,
    },
    /// The socket has not accepted all transmitted bytes yet. `Drained` follows once it has.
    Congested {
        connection: ConnectionNumber,
    },
    /// The socket has accepted all transmitted bytes. Answers [`SocketCommand::Drain`], or follows
    /// `Congested`.
    Drained {
        connection: ConnectionNumber,
    },
    /// The client has closed the connection, or it has broken.
    Closed {
        connection: ConnectionNumber,
    },
    /// A connection that a standby board forwarded has closed. The client may be alive, if only the standby
    /// stopped.
    Interrupted {
        connection: ConnectionNumber,
    },
}

/// The way on which a connection reaches the listener. If a device returns on another route, the listener
/// assumes that a board has failed, and not the device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientRoute {
    /// The client is connected to the active board.
    Direct,
    /// A standby forwards the connection. It draws this number anew whenever it has dropped its clients.
    Standby(u64),
}

/// The listener's commands for its sockets. One for a closed connection has no effect, except that an `Admit`
/// without a login is still answered.
#[derive(Debug, Clone)]
pub enum SocketCommand {
    /// The listener has read its sessions. Accept connections from now on.
    Ready,
    /// Check the login, if there is one, confirm that this board is still the leader, and answer with
    /// `Admitted`.
    Admit {
        connection: ConnectionNumber,
        login: Option<LoginCredentials>,
    },
    Transmit {
        connection: ConnectionNumber,
        bytes: Bytes,
    },
    /// Report when the socket has taken all transmitted bytes.
    Drain {
        connection: ConnectionNumber,
    },
    /// Resume or pause reading the socket.
    Read {
        connection: ConnectionNumber,
        is_wanted: bool,
    },
    /// Close the socket after the transmitted bytes are written, or at once if many are still unwritten. No
    /// input answers this.
    Close {
        connection: ConnectionNumber,
    },
}

#[derive(Clone)]
pub struct LoginCredentials {
    pub user: String,
    /// The password as bytes, because MQTT does not require it to be text.
    pub password: Vec<u8>,
}

impl std::fmt::Debug for LoginCredentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}
