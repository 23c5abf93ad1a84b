//! Signals: SIGTERM and SIGINT stop the node, SIGHUP makes it check its files.
//!
//! A reload does not change the running node. Brokers' certificates and passwords are reread at every
//! connection anyway; functions, sessions and bounds are fixed at the start. A reload reports whether
//! module.yaml or the board file has changed, and whether the node would start with them.

use std::rc::Rc;
use std::sync::Arc;

use async_signal::{Signal, Signals};
use smol::LocalExecutor;
use smol::stream::StreamExt;

use super::children::reap_orphans;
use super::notify::ServiceManager;
use crate::unblock;

/// Checks the files that a node was started from. Returns warnings for the operator; none if nothing changed.
pub type ReloadCheck = Arc<dyn Fn() -> Vec<String> + Send + Sync>;

/// Handles signals. The first SIGTERM or SIGINT stops the node gracefully; the second exits at once.
/// Process 1 also reaps orphans.
pub fn watch(
    executor: &Rc<LocalExecutor<'static>>,
    stop: impl Fn() + 'static,
    supervisor: &ServiceManager,
    reload: Option<&ReloadCheck>,
) -> std::io::Result<()> {
    let mut signals = Signals::new([Signal::Term, Signal::Int, Signal::Hup])?;
    let supervisor = supervisor.clone();
    let reload = reload.cloned();
    let watch = async move {
        let mut stopping = false;
        while let Some(signal) = signals.next().await {
            match signal {
                Err(_) => {}
                Ok(Signal::Hup) if stopping => {}
                Ok(Signal::Hup) => check_files(&supervisor, reload.clone()).await,
                Ok(_) if stopping => std::process::exit(1),
                Ok(_) => {
                    stopping = true;
                    log::info!("stopping");
                    supervisor.stopping();
                    stop();
                }
            }
        }
    };
    executor.spawn(watch).detach();
    executor.spawn(reap_orphans()).detach();
    Ok(())
}

async fn check_files(supervisor: &ServiceManager, reload: Option<ReloadCheck>) {
    supervisor.reloading();
    // Check the files on another thread, because their disk may stall.
    let words = unblock(move || reload.map(|reload| reload()).unwrap_or_default()).await;
    for line in &words {
        log::warn!("reload: {line}");
    }
    let unchanged = "no file has changed since the start; certificates are reloaded for each connection";
    log::info!(
        "reload: {}",
        if words.is_empty() {
            unchanged
        } else {
            "the running application was \
        not changed"
        }
    );
    supervisor.status(words.first().map_or("serving", String::as_str));
    supervisor.ready();
}
