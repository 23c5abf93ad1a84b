//! What passes between the workers and a *gateway*: the connector through which an application moves to
//! another engine, and which then carries all messages to and from its functions.
//!
//! ```text
//! gateway ─ MoveQuery ─▶ workers ─ MoveReport ─▶ gateway    the move: phases, counts, pages of state
//! workers ── RELAYED, TIMER ──▶ gateway                     messages and timers for the functions
//! gateway ── results, replies, OPERATION, FAILED ──▶ workers
//! ```
//! The gateway stores the [`MovePhase`], and each worker reads it when the node starts. A change of phase
//! reaches the other workers over their channels, so none acts on it in an earlier epoch than the one that
//! stores it.

use crate::admin::AdminRequest;
use crate::state::key::Key;
use crate::state::value::StateValue;
use crate::value::TypeName;

/// The name of the gateway, the connector to Flink. A module has at most one.
pub const GATEWAY: TypeName = TypeName::from_static(NAME);
const NAME: &str = "fogfun/flink";

/// The key under which the gateway stores the [`MovePhase`] of the move to Flink, in the value's first byte.
/// If the key is missing, the phase is `Here`.
pub const PHASE_KEY: Key<'static> = Key::Accepted { id: NAME, incarnation: u64::MAX, number: u64::MAX };

/// A key that is stored once a move to Flink has begun, to keep older versions of FogFun from running the
/// functions on outdated state. They read the key as an async operation of an invalid function type, so their
/// start fails with an error that quotes that type.
pub const FENCE_KEY: Key<'static> =
    Key::AsyncOperation { id: NAME, function_type: " has moved to Flink: run a newer FogFun ", number: 0 };

#[inline]
pub fn is_phase_key(key: &[u8]) -> bool {
    key.ends_with(&[u8::MAX; 8]) && Key::decode(key) == Some(PHASE_KEY)
}

/// The stage of a move to Flink. It determines where the functions run, and what a worker does with messages
/// and timers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[repr(u8)]
pub enum MovePhase {
    #[default]
    Here = 0,
    /// The node drains before the move: ingresses are closed and timers are held back, but waiting messages
    /// still run on the node.
    Resting = 1,
    /// The ingresses are still closed. Messages and all timers are forwarded to Flink.
    Leaving = 2,
    /// The move is complete. The ingresses are open, and their messages are forwarded to Flink.
    Away = 3,
}

impl MovePhase {
    /// Reads the value of [`PHASE_KEY`]. An unknown phase from a later version keeps the ingresses closed.
    pub fn decode(value: &[u8]) -> Self {
        match value.first() {
            None | Some(0) => Self::Here,
            Some(2) => Self::Leaving,
            Some(3) => Self::Away,
            Some(_) => Self::Resting,
        }
    }

    #[inline]
    pub fn has_left(self) -> bool {
        matches!(self, Self::Leaving | Self::Away)
    }

    pub fn closes_ingresses(self) -> bool {
        matches!(self, Self::Resting | Self::Leaving)
    }

    /// Returns why this admin request is refused in this phase of the move to Flink. `None` if it is allowed.
    pub fn refusal(self, request: &AdminRequest) -> Option<&'static str> {
        use AdminRequest::*;
        match request {
            StateList { .. } | IdList { .. } | StateGet { .. } | Timers { .. } | Why { .. } => {
                self.has_left().then_some(MOVED)
            }
            StateSet { .. } | StateDelete { .. } | MessageSend { .. } if self.has_left() => Some(MOVED),
            Objects { .. }
            | ObjectDelete { .. }
            | TimerCancel { .. }
            | CorrectionCancel { .. }
            | RecordSend { .. }
                if self.has_left() =>
            {
                Some(MOVED)
            }
            Migrate { .. } | StoredStates { .. } if self.has_left() => Some(MOVED),
            StateSet { .. }
            | StateDelete { .. }
            | Migrate { .. }
            | Objects { .. }
            | ObjectDelete { .. }
            | TimerCancel { .. }
            | CorrectionCancel { .. }
            | RecordSend { .. }
            | DeadLetterRetry { .. }
            | MessageSend { .. } => self.closes_ingresses().then_some(MOVING),
            Status
            | JournalFlush
            | JournalErase
            | MigrationProgress
            | StoredStates { .. }
            | EntitySettingsGet
            | EntitySettingsSet { .. }
            | UnrelatedNamesGet
            | UnrelatedNamesSet { .. }
            | RetainedList { .. }
            | ClientList { .. }
            | Binds { .. }
            | DeadLetterList { .. }
            | DeadLetterGroups
            | DeadLetterNewest { .. }
            | DeadLetterCount { .. }
            | DeadLetterDrop { .. }
            | DeadLetterAdd { .. }
            | MessageCount { .. }
            | MessageDrop { .. }
            | ClientQueueCount { .. }
            | ClientQueueDrop { .. }
            | MessageSetAside { .. }
            | Trigger { .. }
            | AcceptDegraded
            | Snapshot
            | Recover
            | AddBoards
            | RemoveBoards { .. }
            | HandOver { .. } => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum MoveQuery {
    /// Every worker enters this phase of the move, and then reports how many messages and timers it still
    /// has.
    Remaining(MovePhase),
    /// Asks for the state entries after this key. The empty key asks for the first page.
    States(Vec<u8>),
}

#[derive(Clone, Debug, PartialEq)]
pub enum MoveReport {
    Remaining(RemainingCounts),
    /// A page of unexpired state entries with their keys, and the key for the next query, which is `None`
    /// after the last page.
    States(Vec<(Vec<u8>, StateValue)>, Option<Vec<u8>>),
    /// Why a worker cannot hand over all its data.
    Obstacle(String),
}

/// The messages and timers that remain on the node during a move to Flink, summed over all workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct RemainingCounts {
    /// Messages and async operations that have yet to run.
    pub waiting: u64,
    /// Timers, and messages that have not reached the gateway's outbox or their worker.
    pub undelivered: u64,
    /// How many messages have entered the channels between workers since the start; `received` have left
    /// them.
    pub sent: u64,
    pub received: u64,
}

/// Tells the connector to Flink which boards of the cluster could not continue a move after a takeover.
#[derive(Debug)]
pub struct BoardsUnreadyForMove(pub Vec<String>);

/// Tells the I/O shell that the functions have moved to Flink, so that the node calls none of them any more.
#[derive(Debug)]
pub struct FunctionsMovedNotice;

/// The type name of a message that is redirected to the gateway, to be forwarded to Flink. Its original
/// target is stored as the caller, and its bytes have the encoding that storage uses for `Unsent` keys'
/// values.
pub const RELAYED: &str = "fogfun.types/relayed";
/// The type name of a timer that is handed to the gateway for Flink. Its bytes are the due time (u64 BE),
/// then the encoded delayed message.
pub const TIMER: &str = "fogfun.types/timer";
/// The type name of a message by which a function on Flink starts an async operation on the node. The
/// operation is encoded as on storage.
pub const OPERATION: &str = "fogfun.types/operation";
/// The type name of a message by which a function on Flink stores a dead letter on the node. The dead letter
/// is encoded as on storage.
pub const FAILED: &str = "fogfun.types/failed";

const MOVED: &str = "the application has moved to Flink, which now stores its state and timers";
const MOVING: &str = "the application is moving to Flink: wait, or run `fogfun flink move --cancel`";
/// The error with which a worker refuses a state migration during a move to Flink.
pub const IS_MOVING: &str = "the application is moving to Flink";
/// The beginning of the start error of a node that has moved to Flink, if Flink cannot run its new module.
pub const HAS_MOVED: &str = "this application has moved to Flink";
/// The start error of a node that has moved to Flink, if module.yaml no longer configures the Flink cluster.
pub const NO_GATEWAY: &str = "this application has moved to Flink, or is moving, but module.yaml has no \
    document of kind `fogfun.flink.v1/cluster`: restore that document";
