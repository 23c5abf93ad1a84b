//! What passes between a connector and the world outside its worker.

use std::any::Any;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use embassy_time::Instant;
use smol_str::SmolStr;

use crate::state::epoch::Epoch;
use crate::value::credentials::{Secret, TlsFiles};
use crate::value::{Address, TypeName};

/// The position of an ingress or egress among all connectors of the module.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConnectorIndex(pub usize);

/// An input for a connector, from its worker or from the shell. A connector ignores inputs that do not
/// concern it.
#[derive(Debug)]
pub enum ConnectorInput {
    /// The shell opened a socket (and finished TLS) for a [`SocketRequest::Connect`] or `Open`.
    Connected {
        connection: ConnectionNumber,
    },
    /// Bytes arrived. They need not be whole packets.
    Received {
        connection: ConnectionNumber,
        bytes: Bytes,
    },
    /// The link is slow, but bytes are still being transferred. The shell sends this at most once a second.
    Moved {
        connection: ConnectionNumber,
    },
    /// Precedes `Disconnected` if this node closed the connection because no bytes were transferred.
    TimedOut {
        connection: ConnectionNumber,
    },
    /// The socket is closed, or could not be opened.
    Disconnected {
        connection: ConnectionNumber,
        cause: String,
    },
    /// The epoch is committed. The session may acknowledge its input and publish its output.
    Committed {
        epoch: Epoch,
    },
    /// Session entries are durable up to this number.
    Synced {
        record: u64,
    },
    /// The worker opens or closes the intake, which is open at first.
    Intake(Intake),
    /// Another session of this node at the same broker stays disconnected, because another node uses its
    /// client id. A new session must stay disconnected too.
    GiveWay {
        until: Instant,
    },
    /// The current content of the password file, for the next connection.
    Password(Secret),
    /// Precedes `Disconnected` if its cause was the TLS handshake.
    TlsFailed {
        connection: ConnectionNumber,
        cause: String,
    },
    /// Answers [`PeerApi::leave`](super::PeerApi::leave): the former sessions have been ended.
    Left,
    /// Answers [`FunctionApi::list_ids`](super::FunctionApi::list_ids).
    Ids(IdPage),
    /// The operator asks to fire the schedule of this name now.
    Trigger(String),
    Notice(Notice),
    /// Stop accepting records. Disconnect cleanly once all committed records are acknowledged, or at
    /// `deadline`.
    Stop {
        deadline: Instant,
    },
}

/// A request for the shell about the connections that a connector opens.
#[derive(Debug)]
pub enum SocketRequest {
    /// Open a socket to the session's MQTT broker, once the board is confirmed as the leader. Answered by
    /// `Connected` or `Disconnected` of this number.
    Connect {
        connection: ConnectionNumber,
    },
    /// Like `Connect`, but without the leadership check. It is for a connector that chooses its own peers,
    /// and whose connections do no harm if a deposed leader opens them.
    Open {
        connection: ConnectionNumber,
        peer: Box<Peer>,
    },
    Transmit {
        connection: ConnectionNumber,
        bytes: Bytes,
    },
    /// Close a socket once all transmitted bytes are written.
    Close {
        connection: ConnectionNumber,
    },
    /// Resume or pause reading the sockets. A peer may send more than a closed intake can hold.
    Read {
        is_wanted: bool,
    },
    /// Reports whether the connector can reach its peer. If it cannot, another board may take over.
    Reached {
        is_reached: bool,
    },
}

/// The other end of a connection.
#[derive(Clone, Debug)]
pub struct Peer {
    pub host: String,
    pub port: u16,
    pub tls: Option<TlsFiles>,
    /// The path of the request, if the connection carries MQTT over WebSocket.
    pub web_socket_path: Option<String>,
    /// The ALPN protocol to offer in the TLS handshake.
    pub alpn: Option<String>,
    /// The idle time after which the connector itself asks whether the peer is alive, if it does.
    pub keep_alive: Option<Duration>,
    /// Read for each connection, and passed on as [`ConnectorInput::Password`].
    pub password_file: Option<PathBuf>,
}

/// Identifies a connection. Each attempt gets a new number, so late events of an old one can be ignored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct ConnectionNumber(pub u64);

/// A value that a connector and its driver in the shell exchange. Only these two know its type.
pub struct Parcel(Box<dyn Contents>);

trait Contents: Any + fmt::Debug + Send {}

impl<T: Any + fmt::Debug + Send> Contents for T {}

impl Parcel {
    pub fn new(contents: impl Any + fmt::Debug + Send) -> Self {
        Self(Box::new(contents))
    }

    /// Returns the contents if they have this type.
    pub fn get<T: Any>(&self) -> Option<&T> {
        (&*self.0 as &dyn Any).downcast_ref()
    }
}

impl fmt::Debug for Parcel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// News for all connectors of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Notice {
    /// The metrics broker refuses topics that begin with `$`, so the node's status moves from `$fogfun/…` to
    /// `fogfun/…`.
    PlainMetrics,
    /// Comes at the start and then each second, if a connector
    /// [follows the clock](super::ConnectorConfig::follows_clock).
    Clock(WallClock),
    /// The operator ran `doctor --accept`.
    LossAccepted,
    /// The intake closed or opened for the records that other connectors post to this ingress, or that this
    /// egress posts.
    Intake { of: ConnectorIndex, is_closed: bool },
    /// The [listener](super::ConnectorRole::Listener) has begun to admit clients.
    ExchangeServes,
    /// Flink, to which the functions have moved, stopped answering or answers again.
    Functions { are_away: bool },
    /// The worker started or finished catching up after a downtime. Only that worker's connectors get this
    /// notice.
    Hold(Hold),
    /// The worker has not run for seconds, so the records in its sockets may be old. Only that worker's
    /// connectors get this notice.
    Frozen,
}

/// Which timers and ticks must wait although they are due.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Hold {
    #[default]
    Nothing,
    /// All timers and ticks wait until the records from the downtime are handled.
    Everything,
    /// Timers and ticks wait if they were due after this runtime time, in milliseconds. It is negative for a
    /// tick that was due before runtime time began.
    After(i64),
}

impl Hold {
    /// Whether a timer or tick that was due at this runtime time may be sent.
    pub fn releases(self, due_ms: i64) -> bool {
        match self {
            Self::Nothing => true,
            Self::Everything => false,
            Self::After(last_ms) => due_ms <= last_ms,
        }
    }
}

/// A reading of the wall clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WallClock {
    pub at: Instant,
    pub unix_ms: u64,
    pub source: ClockSource,
}

/// Why the wall clock may be right.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClockSource {
    Synchronised,
    /// The clock was synchronised earlier in this boot.
    OnceSynchronised,
    /// A hardware clock shows the same time.
    Battery,
    /// The machine is not a small board, and has never reported a synchronisation. Many virtual machines do
    /// not.
    Host,
    /// Nothing suggests that the clock is right.
    Guess,
}

/// Asks for the next addresses of a function.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IdQuery {
    /// Identifies one of the connector's listings. Each listing has one query at a time.
    pub number: usize,
    pub function_type: TypeName,
    pub ids: Ids,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Ids {
    /// The ids that have state, after this cursor. The cursor is the `next` of the previous page, or empty
    /// for the first page. It stays valid across restarts.
    After(Vec<u8>),
    /// Only this id, to which the connector has already sent its message. The answer is an empty page.
    Only(SmolStr),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IdPage {
    pub number: usize,
    /// May be empty although more pages follow.
    pub addresses: Vec<Address>,
    /// The damaged key groups that this page skipped.
    pub damaged: Vec<u16>,
    /// `None` after the last page.
    pub next: Option<Vec<u8>>,
}

/// Whether an ingress may accept records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Intake {
    Open,
    /// Records wait for the next cut.
    Paused,
    /// Records wait until memory or storage is free. Records without a delivery guarantee may be dropped.
    Closed,
}

/// What the store knows of a connector's session with its peer when the node starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionStart {
    /// The store contains everything that the session has told the broker.
    Resume,
    /// Like [`Resume`](Self::Resume), on a board that the cluster has elected. The previous user of the
    /// client id is about to stop, so the session always reconnects instead of leaving the id to that user.
    TakeOver,
    /// The store has lost state that brokers have seen. An egress starts clean and accepted ids are
    /// forgotten, so repeats are possible. A session entry records this before the first frame; otherwise a
    /// crash after that frame would hide the loss.
    Clean,
    /// The board continues without the rest of its cluster. The other boards may still be active with the
    /// same client ids, so the session changes nothing at the broker until it has seen that no other client
    /// takes the id back. With `is_clean` it then proceeds as for [`Clean`](Self::Clean).
    Alone { is_clean: bool },
}
