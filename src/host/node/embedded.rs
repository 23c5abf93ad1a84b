//! Runs a node on a background thread of another program, and releases everything when it stops.

use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};

use fogfun_process::inbox::Inbox;
use fogfun_process::{AbortOnPanic, SpawnError};

use super::error::RunError;
use super::start::{StartOptions, StartPurpose, assemble};
use super::threads::Teardown;
use crate::event::ShellEvent;

#[derive(Debug)]
pub struct EmbeddedNode {
    inbox: Arc<Inbox<ShellEvent>>,
    thread: JoinHandle<Result<(), RunError>>,
}

impl EmbeddedNode {
    /// Starts a node on a new thread. Returns once the node has recovered its state and opened its ports.
    pub fn start(start: StartOptions) -> Result<Self, RunError> {
        let (started, outcome) = mpsc::sync_channel(1);
        let body = move || {
            let _guard = AbortOnPanic;
            let teardown = Teardown::default();
            let start = StartOptions { embedded: Some(teardown.clone()), ..start };
            let result = assemble(start, StartPurpose::Serve, None).and_then(|(shell, store)| {
                teardown.defer(move || drop(store.join()));
                let inbox = shell.inbox();
                shell.run_with(&|| drop(started.send(Arc::clone(&inbox))))
            });
            teardown.run();
            result
        };
        let thread = thread::Builder::new()
            .name("fogfun".into())
            .stack_size(STACK_BYTES)
            .spawn(body)
            .map_err(SpawnError)?;
        match outcome.recv() {
            Ok(inbox) => Ok(Self { inbox, thread }),
            Err(_) => {
                join(thread)?;
                unreachable!("a node opens its ports or fails")
            }
        }
    }

    pub fn is_running(&self) -> bool {
        !self.thread.is_finished()
    }

    /// Stops the node as SIGTERM would, and waits for its threads.
    pub fn stop(self) -> Result<(), RunError> {
        self.inbox.push(ShellEvent::Stop);
        join(self.thread)
    }
}

/// The stack size of the embedded node's thread 0. It equals the usual size of a main thread, where thread 0
/// normally runs.
const STACK_BYTES: usize = 8 * 1024 * 1024;

fn join(thread: JoinHandle<Result<(), RunError>>) -> Result<(), RunError> {
    thread.join().unwrap_or_else(|_| unreachable!("a panic aborts the process"))
}
