//! The interface between the worker and a call protocol (remote or helper) during one address's turn.
//!
//! A call protocol reads messages and states, schedules addresses and emits calls. Only the worker applies
//! effects and makes dead letters, so a protocol cannot change what an epoch commits.

use embassy_time::{Duration, Instant};
use fogfun_core::admin::failure::Failure;
use fogfun_core::function::effects::Effects;
use fogfun_core::function::{Context, FunctionError};
use fogfun_core::state::base::BaseRead;
use fogfun_core::support::DataFeatures;

use super::delayed::Timers;
use super::functions::FunctionTable;
use super::instances::{Instance, InstanceIndex, Instances};
use super::journal_buffer::JournalBuffer;
use super::memory::MemoryAccount;
use super::outputs::OutputQueue;
use super::storage::Storage;
use super::{InvocationMonitor, WorkerConfig};

/// The parts of the worker that the code for remote calls or helper processes may use while it handles the
/// address at `index`.
pub(super) struct CallContext<'a, B> {
    pub(super) now: Instant,
    pub(super) index: InstanceIndex,
    pub(super) config: &'a WorkerConfig,
    pub(super) account: &'a MemoryAccount,
    pub(super) instances: &'a mut Instances,
    pub(super) storage: &'a mut Storage<B>,
    pub(super) timers: &'a mut Timers,
    pub(super) functions: &'a mut FunctionTable,
    pub(super) journal: &'a mut JournalBuffer,
    pub(super) monitor: &'a dyn InvocationMonitor,
    pub(super) outputs: &'a mut OutputQueue,
    /// The features that all members of the cluster support.
    pub(super) features: DataFeatures,
}

/// What the worker must do with an address after the code for remote calls or helper processes has handled
/// it.
#[must_use]
pub(super) enum NextAction {
    /// The address is already queued or suspended, so the worker has nothing to do.
    Nothing,
    Retry(Duration),
    /// Retry a message that exceeds a size limit. The text describes the limit.
    RetryTooLarge(Duration, String),
    WaitForMemory(usize),
    WaitForFewerIds,
    WaitForRepair,
    /// The address has states that exceed a size limit. The text describes the limit.
    WaitForLimit(String),
    /// Make the first message a dead letter, with this reason.
    GiveUp(Failure),
}

/// Why none of an invocation's effects were applied.
pub(crate) enum ApplyError {
    /// The effects need this many bytes, which exceeds the worker's free memory at the moment.
    NoRoom(usize),
    /// The effects send messages to idle ids, but ids with waiting messages already use all the memory
    /// allowed for them.
    TooManyIds,
    Failed(FunctionError),
}

impl<B: BaseRead> CallContext<'_, B> {
    pub(super) fn instance(&mut self) -> &mut Instance {
        self.instances.at(self.index)
    }

    pub(super) fn requeue(&mut self) -> NextAction {
        self.instances.requeue(self.index);
        NextAction::Nothing
    }

    /// Collects the effects in the reply of a remote function or helper process. `read` replays them on a
    /// `Context`, which validates them like those of a local invocation.
    pub(super) fn collect<T>(
        &mut self,
        effects: &mut Effects,
        read: impl FnOnce(&mut Context<'_>) -> T,
    ) -> T {
        let Instance { address, states, .. } = self.instances.at(self.index);
        let now_ms = self.now.as_millis();
        let sizes = self.config.limits.sizes;
        let mut view = self.storage.view(address, states, now_ms, sizes);
        effects.clear();
        let context =
            Context::new(address, None, None, now_ms, effects, &mut view, &*self.config.application);
        read(&mut context.with_sizes(sizes))
    }

    pub(super) fn check_tokens(&mut self, effects: &Effects) -> Result<(), FunctionError> {
        self.timers.check_tokens(self.storage.base(), &self.instances.at(self.index).address, effects)
    }
}
