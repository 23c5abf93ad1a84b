//! Adds the stored [step](steps) of sliding windows to those windows, if their program does not declare it.
//!
//! A Python package of 0.1.7 knows only the windows' own state, so it would lose the readings of the step.

use embassy_time::Instant;
use fogfun_core::function::effects::{Change, Mutation, StateAccess, StateValue};
use fogfun_core::function::steps;
use fogfun_core::state::base::BaseRead;
use fogfun_core::value::payload::Payload;
use smol_str::SmolStr;

use super::functions::RemoteIndex;
use super::instances::{Instance, InstanceIndex};
use super::{InvocationMonitor, Worker};

impl<B: BaseRead, N: InvocationMonitor> Worker<B, N> {
    /// Must precede each request to a remote function, which then has all readings.
    #[inline]
    pub(super) fn join_undeclared_steps(
        &mut self,
        now: Instant,
        index: InstanceIndex,
        function: RemoteIndex,
    ) {
        for (windows, step) in self.remote.specs(function).undeclared_steps().to_vec() {
            self.join_step(now, index, windows, step);
        }
    }

    #[cold]
    fn join_step(&mut self, now: Instant, index: InstanceIndex, windows_name: SmolStr, step_name: SmolStr) {
        let Instance { address, states, .. } = self.instances.at(index);
        let mut view = self.storage.view(address, states, now.as_millis(), self.config.limits.sizes);

        // The request reads the windows too, and reports why they cannot be read.
        let Ok(Some(step)) = view.entry(&step_name, &[]).map(Option::<&_>::cloned) else { return };
        let Ok(Some(windows)) = view.entry(&windows_name, &[]).map(Option::<&_>::cloned) else { return };
        if step.typename != windows.typename {
            return;
        }

        // A step that has begun beside other windows is only deleted, so that it can never match later ones.
        let subkey = Payload::default;
        let mut mutations = vec![Mutation { name: step_name, change: Change::Delete { subkey: subkey() } }];
        if let Some(joined) = steps::with_step(&windows.value, &step.value) {
            let value = StateValue { value: joined.into(), ..windows };
            mutations.push(Mutation { name: windows_name, change: Change::Put { subkey: subkey(), value } });
        }
        for mutation in mutations {
            states.apply(address, mutation, self.account.limit());
        }

        self.instances.touch(index);
        self.epochs.mark_deferrable(now);
        self.journal.outdate_baselines();
    }
}
