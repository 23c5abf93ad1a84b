//! Shell requests that wait for a commit: admin answers, replies, and the parcels of connectors.

use std::collections::VecDeque;

use super::io::ShellRequest;
use crate::state::epoch::Epoch;

/// Requests in epoch order, each with the epoch whose data it reveals.
#[derive(Default)]
pub(super) struct Promises(VecDeque<(Epoch, ShellRequest)>);

impl Promises {
    pub(super) fn push(&mut self, awaited: Epoch, request: ShellRequest) {
        self.0.push_back((awaited, request));
    }

    /// Returns the next request that may leave now that `committed` is durable.
    pub(super) fn pop(&mut self, committed: Epoch) -> Option<ShellRequest> {
        self.0.pop_front_if(|(awaited, _)| *awaited <= committed).map(|(_, request)| request)
    }

    /// Whether an admin answer waits, which cuts the epoch at once. Other requests wait for the regular cut.
    pub(super) fn are_urgent(&self) -> bool {
        self.0.iter().any(|(_, request)| matches!(request, ShellRequest::Admin { .. }))
    }
}
