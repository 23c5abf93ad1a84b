//! What the listener and its sockets exchange: parcels with a `Vec` of inputs, or a `Vec` of outputs.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use embassy_time::Instant;
use fogfun_core::admin::AlarmKind;
use fogfun_core::connector::io::ConnectionNumber;

use super::access::AccessList;

#[derive(Debug, Clone)]
pub enum Input {
    /// The operator has run `doctor --accept`.
    LossAccepted,
    /// The members of the cluster that are not known to read the listener's keys. A listener that has never
    /// stored any begins to serve once there are none.
    OlderBoards(Vec<String>),
    /// The access list, at the start and after each change of its file. A listener with `accessFile` begins
    /// to serve once it has one.
    Access(Arc<AccessList>),
    /// The users of `usersFile`, at the start and whenever the file has settled after a change. A listener
    /// with sites begins to serve once it has them, and no other gets them.
    Users(Arc<BTreeSet<String>>),
    /// The users that a login has found in a changed file, which may be half written. This input comes before
    /// that login is admitted.
    SomeUsers(Arc<BTreeSet<String>>),
    /// These users have been removed from the file of users, or have another password now.
    Revoked(Vec<String>),
    /// The shell has a problem for `status` to show, such as a file that it cannot read.
    Trouble {
        kind: AlarmKind,
        text: String,
    },
    /// The trouble of this kind is over.
    TroubleEnded {
        kind: AlarmKind,
    },
    /// The node's metrics that have changed, as topics and payloads. An empty payload clears a topic.
    Metrics(Vec<(String, String)>),
    /// A client has connected. Numbers ascend. If a follower has passed the connection on, this input comes
    /// again before the first bytes, with the client's own address and time.
    Opened {
        connection: ConnectionNumber,
        peer: SocketAddr,
        reached: Reached,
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
    /// The shell has closed a new connection, because it has `connections_max` others.
    TurnedAway {
        peer: SocketAddr,
        connections_max: usize,
    },
    Received {
        connection: ConnectionNumber,
        bytes: Bytes,
    },
    /// The link is slow, but bytes still cross it: the client is receiving a large record, or sends a part of
    /// a TLS record.
    Moved {
        connection: ConnectionNumber,
    },
    /// Answers [`Output::Admit`], once this board is confirmed as the leader.
    Admitted {
        connection: ConnectionNumber,
        is_login_right: bool,
    },
    /// The socket has not accepted all transmitted bytes yet. `Drained` follows once it has.
    Congested {
        connection: ConnectionNumber,
    },
    /// Answers [`Output::Drain`], or follows `Congested`.
    Drained {
        connection: ConnectionNumber,
    },
    /// The client has closed the connection, or it has broken.
    Closed {
        connection: ConnectionNumber,
    },
    /// A connection that a follower passed on has ended, perhaps only because that follower has stopped.
    Interrupted {
        connection: ConnectionNumber,
    },
}

/// When a connection first reached a board, in runtime time. It may have waited there for long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reached {
    At(Instant),
    /// The connection arrived before this time, at which a follower passed it on. Followers of older versions
    /// do not report a connection's age.
    Before(Instant),
}

impl Reached {
    pub fn latest(self) -> Instant {
        match self {
            Self::At(time) | Self::Before(time) => time,
        }
    }
}

/// An output for a connection that is closed has no effect, except for `Admit` without a login.
#[derive(Debug, Clone)]
pub enum Output {
    /// The listener has read its sessions. Accept connections from now on.
    Ready,
    /// Check the login, if there is one, and then this board's leadership.
    Admit {
        connection: ConnectionNumber,
        login: Option<Login>,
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
pub struct Login {
    pub user: String,
    /// MQTT allows any bytes.
    pub password: Vec<u8>,
}

impl std::fmt::Debug for Login {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}
