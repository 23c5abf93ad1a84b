//! Runs the module's asynchronous operations on smol's thread pool, so that they do not block thread 0. The
//! workers bound their number.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use fogfun_core::function::{AsyncOperation, panicked};
use fogfun_core::value::TypedValue;
use fogfun_engine::RoutedInput;
use fogfun_process::inbox::Inbox;
use fogfun_process::unblock;
use fogfun_worker::io::{OperationNumber, WorkerIndex, WorkerInput};
use smol::LocalExecutor;

use crate::event::ShellEvent;

/// Starts an operation. Its result arrives as a [`WorkerInput::Operated`].
pub fn begin(
    executor: &LocalExecutor<'static>,
    inbox: &Arc<Inbox<ShellEvent>>,
    worker: WorkerIndex,
    number: OperationNumber,
    operation: Arc<dyn AsyncOperation>,
    request: TypedValue,
) {
    let inbox = Arc::clone(inbox);
    let run = unblock(move || {
        catch_unwind(AssertUnwindSafe(|| operation.run(&request)))
            .unwrap_or_else(|panic| Err(panicked(&*panic)))
            .map_err(|error| error.to_string())
    });
    executor
        .spawn(async move {
            let result = run.await;
            inbox.push(ShellEvent::Deliver(RoutedInput::Worker(
                worker,
                WorkerInput::Operated { number, result },
            )));
        })
        .detach();
}
