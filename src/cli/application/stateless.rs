//! What `serve` and `replica` share: a process without a node, which runs until SIGTERM or SIGINT.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;

use fogfun_host::event::ShellEvent;
use fogfun_host::operator::alarms::Alarms;
use fogfun_process::inbox::Inbox;
use fogfun_process::notify::ServiceManager;
use fogfun_process::{clock, signals};
use smol::{Async, LocalExecutor, Task};

use crate::cli::Failure;

/// Binds the port of `--listen`.
pub(crate) fn listen(address: SocketAddr) -> Result<Async<TcpListener>, Failure> {
    let listener = Async::<TcpListener>::bind(address);
    listener.map_err(|error| format!("cannot listen at {address}: {error}; see `--listen`").into())
}

/// Starts the server with `start`, and runs it until SIGTERM or SIGINT. Logs the events that arrive in
/// `inbox`.
pub(crate) fn run(
    executor: &Rc<LocalExecutor<'static>>,
    inbox: &Arc<Inbox<ShellEvent>>,
    start: impl Future<Output = Result<Task<()>, Failure>>,
) -> Result<(), Failure> {
    let supervisor = ServiceManager::from_environment();
    let stopped = Arc::clone(inbox);
    let watching = signals::watch(executor, move || stopped.push(ShellEvent::Stop), &supervisor, None);
    watching.map_err(|error| format!("cannot handle signals: {error}"))?;
    let serve = async {
        let _listening = start.await?;
        supervisor.ready();
        std::future::pending().await
    };
    let log = async {
        log_until_stop(inbox).await;
        Ok(())
    };
    smol::block_on(executor.run(smol::future::or(log, serve)))
}

/// Logs the server's address.
pub(crate) fn announce(listener: &Async<TcpListener>) {
    if let Ok(address) = listener.get_ref().local_addr() {
        log::info!("serving the functions at http://{address}");
    }
}

async fn log_until_stop(inbox: &Inbox<ShellEvent>) {
    let mut alarms = Alarms::default();
    let mut events = VecDeque::new();
    loop {
        poll_fn(|context| if inbox.is_ready(context.waker()) { Poll::Ready(()) } else { Poll::Pending })
            .await;
        inbox.take(&mut events);
        alarms.handle_timeout(clock::now()).iter().for_each(|line| log::warn!("{line}"));
        for event in events.drain(..) {
            match event {
                ShellEvent::Stop => return,
                ShellEvent::Alarm { kind, text } if alarms.count_event(clock::now(), kind, &text) => {
                    log::warn!("{kind}: {text}");
                }
                _ => {}
            }
        }
    }
}
