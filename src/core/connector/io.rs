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

/// The index of an ingress or egress among all connectors of the module.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConnectorIndex(pub usize);

/// An input for a connector, from its worker or from the I/O shell. A connector ignores inputs that do not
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
    /// The connection is slow, but bytes are still being transferred. The I/O shell sends this at most once a
    /// second.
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
    /// The entries that the session has appended to the log are synced to disk, up to this number.
    Synced {
        record: u64,
    },
    /// The worker tells the connector whether it may accept new records. It may until the first such input.
    Intake(IntakeState),
    /// Tells this session to stay disconnected too: another session of this node at the same broker has found
    /// that another node uses its client id. It applies only to a session that has not had a lasting
    /// connection.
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
    /// Answers [`PeerApi::leave`](super::PeerApi::leave): the sessions that the module no longer uses have
    /// been deleted at their brokers.
    Left,
    /// Answers [`FunctionApi::list_ids`](super::FunctionApi::list_ids).
    Ids(IdPage),
    /// The operator asks to fire the schedule of this name now.
    Trigger(String),
    Notice(ConnectorNotice),
    /// Stop accepting records. Disconnect cleanly once all committed records are acknowledged, or at
    /// `deadline`.
    Stop {
        deadline: Instant,
    },
}

/// A connector's request to the I/O shell to open, use or close a connection.
#[derive(Debug)]
pub enum SocketRequest {
    /// Open a socket to the session's MQTT broker, once the board is confirmed as the leader. Answered by
    /// `Connected` or `Disconnected` of this number.
    Connect {
        connection: ConnectionNumber,
    },
    /// Opens a socket like `Connect`, but without first confirming that this board is the leader. It is for a
    /// connector that chooses its own peers, and whose connections do no harm if a deposed leader opens them.
    Open {
        connection: ConnectionNumber,
        peer: Box<ConnectTarget>,
    },
    Transmit {
        connection: ConnectionNumber,
        bytes: Bytes,
    },
    /// Close a socket once all transmitted bytes are written.
    Close {
        connection: ConnectionNumber,
    },
    /// Resume or pause reading the sockets. While the worker accepts no records, a peer could otherwise send
    /// more than the connector can buffer.
    Read {
        is_wanted: bool,
    },
    /// Reports whether the connector can reach its peer. If it cannot, another board may take over.
    Reached {
        is_reached: bool,
    },
    /// Reports, once after each start, that the broker has confirmed or refused all of the session's
    /// subscriptions. The log's `ready` line waits for it.
    Subscribed,
}

/// The other end of a connection.
#[derive(Clone, Debug)]
pub struct ConnectTarget {
    pub host: String,
    pub port: u16,
    pub tls: Option<TlsFiles>,
    /// The path of the request, if the connection carries MQTT over WebSocket.
    pub web_socket_path: Option<String>,
    /// The ALPN protocol to offer in the TLS handshake.
    pub alpn: Option<String>,
    /// The idle time after which the connector itself pings the peer. `None` if it sends no pings.
    pub keep_alive: Option<Duration>,
    /// The file with the password. It is read for each connection, and passed to the connector as
    /// [`ConnectorInput::Password`].
    pub password_file: Option<PathBuf>,
}

/// Identifies a connection. Each attempt gets a new number, so late events of an old one can be ignored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct ConnectionNumber(pub u64);

/// A type-erased message between a connector and its driver, the code that owns its sockets. Only these two
/// know its type.
pub struct DriverMessage(Box<dyn DriverMessageBody>);

trait DriverMessageBody: Any + fmt::Debug + Send {}

impl<T: Any + fmt::Debug + Send> DriverMessageBody for T {}

impl DriverMessage {
    pub fn new(contents: impl Any + fmt::Debug + Send) -> Self {
        Self(Box::new(contents))
    }

    /// Returns the contents if they have this type.
    pub fn get<T: Any>(&self) -> Option<&T> {
        (&*self.0 as &dyn Any).downcast_ref()
    }
}

impl fmt::Debug for DriverMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// News for all connectors of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConnectorNotice {
    /// The metrics broker refuses topics that begin with `$`, so the node's status moves from `$fogfun/…` to
    /// `fogfun/…`.
    PlainMetrics,
    /// A reading of the wall clock. It is sent at the start and then each second, if a connector
    /// [follows the clock](super::ConnectorConfig::follows_clock).
    Clock(WallClock),
    /// For how long the board was off, if runtime time has missed that. It is `None` at the start, until the
    /// clock is synchronised.
    Downtime(Option<embassy_time::Duration>),
    /// The free space on the disk has been measured. Only the listener gets this.
    DiskFree { bytes: u64 },
    /// The operator has accepted a loss of data with `doctor --accept`.
    LossAccepted,
    /// A flow-control notice between the MQTT listener and the connector `of`. An ingress reports that it has
    /// stopped or resumed accepting records. The listener tells an egress that one of its held-back results
    /// now has a subscriber.
    Intake { of: ConnectorIndex, is_closed: bool },
    /// The ingress `of` has reached or lost its peer. The workers need this for the timers of windows, and do
    /// not pass it on.
    Source { of: ConnectorIndex, is_reached: bool },
    /// The [listener](super::ConnectorRole::Listener) has begun to admit clients.
    ExchangeServes,
    /// Flink, to which the functions have moved, stopped answering or answers again.
    Functions { are_away: bool },
    /// A worker's catch-up after a downtime has changed which timers and ticks are held back. Only that
    /// worker's connectors get this notice.
    Hold(TimerHold),
    /// An egress is no longer [outrun](super::FunctionApi::take_outrun_egress). Only ingresses get this.
    CaughtUp { egress: ConnectorIndex },
    /// The worker's thread was stalled for seconds, so the records in its sockets may be old. Only that
    /// worker's connectors get this notice.
    Frozen,
}

/// Which due timers and schedule ticks are held back while the node catches up after a downtime.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum TimerHold {
    #[default]
    Nothing,
    /// All timers and schedule ticks wait until the records queued during the node's downtime are handled.
    Everything,
    /// Timers and ticks wait if they were due after this runtime time, in milliseconds. It is negative for a
    /// tick that was due before runtime time began.
    After(i64),
}

impl TimerHold {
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
    pub source: ClockSyncStatus,
}

/// The evidence that the wall clock is right, if there is any.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClockSyncStatus {
    Synchronised,
    /// The clock was synchronised earlier in this boot.
    OnceSynchronised,
    /// A hardware clock shows the same time.
    Battery,
    /// The machine is not a small board, so its clock is trusted although the kernel has never reported a
    /// synchronisation. Many virtual machines never report one.
    Host,
    /// Nothing suggests that the clock is right.
    Guess,
}

/// A connector's request for the next page of a function type's addresses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IdQuery {
    /// Identifies the listing that this query continues. A connector may list several function types, with
    /// one open query for the pages of each listing, and one for each single id.
    pub number: usize,
    pub function_type: TypeName,
    pub ids: IdSelection,
    /// The name and value of the header that marks the connector's messages for this listing.
    pub header: (&'static str, SmolStr),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum IdSelection {
    /// The ids that have state, after this cursor. The cursor is the `next` of the previous page, or empty
    /// for the first page. It stays valid across restarts.
    After(Vec<u8>),
    /// Lists nothing: the connector has already sent its message to this single id, and asks only for flow
    /// control. The answer is an empty page.
    Only(SmolStr),
}

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct IdPage {
    pub number: usize,
    /// May be empty although more pages follow.
    pub addresses: Vec<Address>,
    /// The addresses of this page whose mailboxes still have a message with the query's header.
    pub busy: Vec<Address>,
    /// The id of [`IdSelection::Only`], if the page answers such a query.
    pub only: Option<SmolStr>,
    /// The damaged key groups that this page skipped.
    pub damaged: Vec<u16>,
    /// `None` after the last page.
    pub next: Option<Vec<u8>>,
}

/// Whether an ingress may accept records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IntakeState {
    Open,
    /// New records wait until the current epoch ends.
    Paused,
    /// Records wait until memory or storage is free. Records without a delivery guarantee may be dropped.
    Closed,
}

/// How a connector must treat its session at the peer when the node starts, depending on what the store still
/// has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionStart {
    /// The session resumes normally, because the store contains everything that it has told the broker.
    Resume,
    /// Like [`Resume`](Self::Resume), on a board that the cluster has elected. The previous user of the
    /// client id is about to stop, so the session always reconnects instead of leaving the id to that user.
    TakeOver,
    /// The store has lost state that brokers have seen. So an egress starts a clean session, the ids of
    /// accepted records are forgotten, and duplicates are possible. This decision is written to the store's
    /// log before the first epoch is written; otherwise a crash after that epoch would hide the loss.
    Clean,
    /// The board continues without the rest of its cluster. The other boards may still be active with the
    /// same client ids, so the session changes nothing at the broker until it has seen that no other client
    /// takes the id back. With `is_clean` it then proceeds as for [`Clean`](Self::Clean).
    Alone { is_clean: bool },
}
