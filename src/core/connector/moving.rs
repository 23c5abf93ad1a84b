//! What passes between the workers and a *gateway*: the connector through which an application moves to
//! another engine, and which then carries all messages to and from its functions.
//!
//! ```text
//! gateway ── Query ──▶ workers ── Report ──▶ gateway        the move: phases, counts, pages of state
//! workers ── RELAYED, TIMER ──▶ gateway                     messages and timers for the functions
//! gateway ── results, replies, OPERATION, FAILED ──▶ workers
//! ```
//! The gateway stores the [`Phase`], and each worker reads it at a start. A change reaches the other workers
//! over their channels, so none of them acts on it in an earlier epoch than the one that stores it.

use crate::admin::AdminRequest;
use crate::state::key::Key;
use crate::state::value::StateValue;
use crate::value::TypeName;

/// The name of the gateway. A module has at most one.
pub const GATEWAY: TypeName = TypeName::from_static(NAME);
const NAME: &str = "fogfun/flink";

/// The gateway's key whose value begins with the [`Phase`]. Without it the phase is `Here`.
pub const PHASE_KEY: Key<'static> = Key::Accepted { id: NAME, incarnation: u64::MAX, number: u64::MAX };

/// The gateway stores this key unless the phase is `Here`. It keeps older versions, which know no phases,
/// from running the functions on outdated state. They read the key as an operation of an invalid function
/// type, so their start fails with an error that quotes it.
pub const FENCE_KEY: Key<'static> =
    Key::AsyncOperation { id: NAME, function_type: " has moved to Flink: run a newer FogFun ", number: 0 };

#[inline]
pub fn is_phase_key(key: &[u8]) -> bool {
    key.ends_with(&[u8::MAX; 8]) && Key::decode(key) == Some(PHASE_KEY)
}

/// Where the functions run, which determines what a worker does with messages and timers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[repr(u8)]
pub enum Phase {
    #[default]
    Here = 0,
    /// The ingresses are closed, and timers are held. Waiting messages still run here.
    Resting = 1,
    /// The ingresses are closed. Messages and all timers go to the gateway.
    Leaving = 2,
    /// The ingresses are open, and their messages go to the gateway.
    Away = 3,
}

impl Phase {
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

    /// Why a worker in this phase does not answer the request, if it does not.
    pub fn refusal(self, request: &AdminRequest) -> Option<&'static str> {
        use AdminRequest::*;
        match request {
            StateList { .. } | IdList { .. } | StateGet { .. } | Timers { .. } | Why { .. } => {
                self.has_left().then_some(MOVED)
            }
            StateSet { .. } | StateDelete { .. } | MessageSend { .. } if self.has_left() => Some(MOVED),
            Objects { .. } | ObjectDelete { .. } | TimerCancel { .. } | RecordSend { .. }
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
            | RecordSend { .. }
            | DeadLetterRetry { .. }
            | MessageSend { .. } => self.closes_ingresses().then_some(MOVING),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Query {
    /// Every worker enters this phase, and then counts what it holds.
    Census(Phase),
    /// Asks for the state entries after this key. The empty key asks for the first page.
    States(Vec<u8>),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Report {
    Census(Census),
    /// Unexpired entries by key, and the key for the next query; `None` after the last page.
    States(Vec<(Vec<u8>, StateValue)>, Option<Vec<u8>>),
    /// Why a worker cannot hand over all its data.
    Obstacle(String),
}

/// The sums over all workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Census {
    /// Messages and operations that have yet to run.
    pub waiting: u64,
    /// Timers, and messages that have not reached the gateway's outbox or their worker.
    pub undelivered: u64,
    /// The messages that have entered and left the channels between workers since the start.
    pub sent: u64,
    pub received: u64,
}

/// The parcel by which the shell of a cluster tells the gateway which boards could not continue a move.
#[derive(Debug)]
pub struct LaggingBoards(pub Vec<String>);

/// The parcel by which the gateway tells the shell that the node calls no function any more.
#[derive(Debug)]
pub struct FunctionsLeft;

/// The type of a message that is sent to the gateway instead of its target. The original target is stored as
/// the caller. The bytes are those of an unsent message.
pub const RELAYED: &str = "fogfun.types/relayed";
/// The type of a timer for the gateway: its due time (u64 BE), then the bytes of a delayed message.
pub const TIMER: &str = "fogfun.types/timer";
/// The type of a message by which an address starts an operation on the node. The bytes are as on storage.
pub const OPERATION: &str = "fogfun.types/operation";
/// The type of a message by which an address stores a dead letter on the node. The bytes are as on storage.
pub const FAILED: &str = "fogfun.types/failed";

const MOVED: &str = "the application has moved to Flink, which now stores its state and timers";
const MOVING: &str = "the application is moving to Flink: wait, or run `fogfun flink move --cancel`";
/// Why a worker does not migrate states.
pub const IS_MOVING: &str = "the application is moving to Flink";
/// The beginning of the reason why a node does not start with a module that Flink cannot run.
pub const HAS_MOVED: &str = "this application has moved to Flink";
/// Why a node that has moved does not start without the document for Flink.
pub const NO_GATEWAY: &str = "this application has moved to Flink, or is moving, but module.yaml has no \
    document of kind `fogfun.flink.v1/cluster`: restore that document";
