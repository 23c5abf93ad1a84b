//! One tick of a schedule, as its progress stores it.

use minicbor::{Decode, Encode};

#[derive(Encode, Decode, Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Tick {
    #[n(0)]
    pub(super) time_ms: u64,
    /// The earlier ticks that got no message of their own.
    #[n(1)]
    pub(super) missed: u64,
}
