//! Ends the batch of an address whose messages the operator has dropped.
//!
//! The address keeps its place in whichever queue it waits. At its next turn it finds no message, and only
//! then returns what it holds, so no queue needs a way to remove it.

use crate::store::BaseRead;

use super::super::instances::InstanceIndex;
use super::super::{Notes, Worker};
use super::{Batch, Holds};

impl<B: BaseRead, N: Notes> Worker<B, N> {
    /// Forgets all that an address's batch knows about its messages. A call in flight will be ignored.
    pub(in crate::worker) fn drop_batch(&mut self, at: InstanceIndex) {
        let Some(batch) = self.remote.batches.get_mut(&at) else { return };
        let Batch { function, began, permit, is_granted, .. } = *batch;
        let holds = std::mem::replace(&mut batch.holds, Holds::Nothing);
        let is_dropped = matches!(holds, Holds::Request(_));
        *batch = Batch { permit, is_granted, is_dropped, holds, ..Batch::new(function, began) };
        if !is_dropped {
            self.discard_reply(at);
        }
    }
}
