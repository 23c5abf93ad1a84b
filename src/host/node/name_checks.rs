//! Checks that the programs' code declares the new name of each rename in module.yaml, and tells the workers.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::admin::{AlarmKind, NameCheck};
use fogfun_core::wiring::Wiring;
use fogfun_engine::RoutedInput;
use fogfun_module::Application;
use fogfun_process::inbox::Inbox;
use fogfun_worker::io::Broadcast;
use smol::channel::{Receiver, Sender};
use smol::{LocalExecutor, Task};

use crate::connections::timeout::timeout;
use crate::event::ShellEvent;
use crate::programs::ProgramRunner;
use crate::programs::declaration::check_name;

/// The handle of the task that checks whether the programs declare the new names that renames in module.yaml
/// introduce. Dropping it stops the task.
pub(super) struct RenameCheckTask {
    wake: Sender<()>,
    _task: Task<()>,
}

impl RenameCheckTask {
    pub(super) fn start(
        application: &Arc<Application>,
        executor: &LocalExecutor<'static>,
        inbox: &Arc<Inbox<ShellEvent>>,
        programs: Rc<ProgramRunner>,
    ) -> Self {
        let (wake, woken) = smol::channel::bounded(1);
        let task = repeat(Arc::clone(application), Arc::clone(inbox), programs, woken);
        Self { wake, _task: executor.spawn(task) }
    }

    /// Checks again when a program starts serving, because its code may have changed.
    pub(super) fn on_broadcast(&self, broadcast: Broadcast) {
        if matches!(broadcast, Broadcast::Serving(..)) {
            let _already_pending = self.wake.try_send(());
        }
    }
}

async fn repeat(
    application: Arc<Application>,
    inbox: Arc<Inbox<ShellEvent>>,
    programs: Rc<ProgramRunner>,
    woken: Receiver<()>,
) {
    loop {
        let mut have_all_passed = true;
        for (index, rename) in application.renames().iter().enumerate() {
            let check = check_name(&application, &programs, rename).await;
            have_all_passed &= check == NameCheck::Passed;
            if check == NameCheck::Failed {
                inbox.push(ShellEvent::Alarm {
                    kind: AlarmKind::MigrationUnfinished,
                    text: rename.mismatch().into(),
                });
            }
            inbox.push(ShellEvent::Deliver(RoutedInput::EveryWorker(Broadcast::NameChecked(index, check))));
        }
        if !have_all_passed {
            timeout(RETRY_PAUSE, woken.recv()).await;
        } else if woken.recv().await.is_err() {
            return;
        }
    }
}

/// The delay before a rename whose check has not passed is checked again, because the program's error may be
/// temporary.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
