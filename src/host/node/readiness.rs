//! Tells the member thread which code and MQTT users files this board has, and whether its functions work.
//! Tells the workers and the gateway to Flink which boards are unreachable or run another module.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fogfun_advice::health::obstacles;
use fogfun_cluster::MemberInput;
use fogfun_cluster::peer_info::BoardFault;
use fogfun_core::admin::status::ClusterStatus;
use fogfun_core::admin::{AdminAnswer, AdminRequest};
use fogfun_core::connector::ConnectorRole;
use fogfun_core::connector::flink_move::{BoardsUnreadyForMove, GATEWAY};
use fogfun_core::connector::io::{ConnectorIndex, DriverMessage};
use fogfun_core::value::key_group::KeyGroup;
use fogfun_disk::files::hash;
use fogfun_engine::RoutedInput;
use fogfun_module::Application;
use fogfun_process::inbox::Inbox;
use fogfun_process::unblock;
use fogfun_worker::io::Broadcast;
use smol::{LocalExecutor, Timer};

use crate::cluster::member::{MemberCommand, MemberInbox};
use crate::event::ShellEvent;
use crate::operator::admin;
use crate::programs::fingerprint::{hash_binary, hash_programs};

/// Starts a task that reports this board's code fingerprints, users files and function faults to the member
/// thread. It keeps running when the board becomes active.
pub(super) fn watch(
    module: &Arc<Application>,
    executor: &LocalExecutor<'static>,
    main: &Arc<Inbox<ShellEvent>>,
    commands: &Arc<Inbox<MemberCommand>>,
) {
    let module = Arc::clone(module);
    let main = Arc::clone(main);
    let commands = Arc::clone(commands);

    let task = async move {
        let report_code = async |binary: &Option<(String, u64)>| {
            let module = Arc::clone(&module);
            let programs = unblock(move || hash_programs(&module)).await;
            commands.input(MemberInput::Code(binary.iter().cloned().chain(programs).collect()));
        };
        let binary = unblock(hash_binary).await;
        report_code(&binary).await;

        let mut starts = None;
        let files = module.listener.iter().flat_map(|listener| [&listener.users_file, &listener.access_file]);
        let users: Vec<PathBuf> = files.flatten().cloned().collect();
        while !module.endpoints.is_empty() || !users.is_empty() {
            let files = users.clone();
            if !files.is_empty()
                && let Ok(hash) =
                    unblock(move || files.iter().try_fold(0, |seed, file| hash(file, seed))).await
            {
                commands.input(MemberInput::Users(hash));
            }

            if !module.endpoints.is_empty()
                && let Some(AdminAnswer::Status(status)) = admin::request(&main, AdminRequest::Status).await
            {
                let seen = obstacles::seen(&status).into_iter().map(|it| BoardFault::new(it.kind, &it.text));
                commands.input(MemberInput::Seen(seen.collect()));
                // Fingerprint the code again whenever a program has restarted, because it then runs the files
                // that are on disk now.
                let now: u64 = status.node.programs.iter().map(|program| program.starts).sum();
                if starts.replace(now).is_some_and(|before| before != now) {
                    report_code(&binary).await;
                }
            }

            Timer::after(POLL_INTERVAL).await;
        }
    };
    executor.spawn(task).detach();
}

/// If the module has a gateway to Flink, starts a task that tells it which members are not ready for a move.
pub(super) fn watch_for_gateway(
    module: &Application,
    executor: &LocalExecutor<'static>,
    main: &Arc<Inbox<ShellEvent>>,
    commands: &Arc<Inbox<MemberCommand>>,
) {
    let gateway = module.connectors().iter().position(|it| it.role() == ConnectorRole::Gateway);
    let Some(connector) = gateway.map(ConnectorIndex) else { return };
    let main = Arc::clone(main);
    let commands = Arc::clone(commands);

    let task = async move {
        loop {
            let main = Arc::clone(&main);
            commands.push(MemberCommand::Status(Box::new(move |cluster: ClusterStatus| {
                let group = KeyGroup::from_id(GATEWAY.as_str());
                let message = DriverMessage::new(lagging_boards(&cluster));
                main.push(ShellEvent::DriverMessage { connector, group, message });
            })));
            Timer::after(POLL_INTERVAL).await;
        }
    };
    executor.spawn(task).detach();
}

/// If module.yaml renames states or function types, starts a task that notifies the workers as soon as all
/// members run this same module.
pub(super) fn watch_modules(
    module: &Application,
    executor: &LocalExecutor<'static>,
    main: &Arc<Inbox<ShellEvent>>,
    commands: &Arc<Inbox<MemberCommand>>,
) {
    let is_done = Arc::new(AtomicBool::new(module.renames().is_empty()));
    let main = Arc::clone(main);
    let commands = Arc::clone(commands);
    let task = async move {
        while !is_done.load(Ordering::Relaxed) {
            let main = Arc::clone(&main);
            let is_done = Arc::clone(&is_done);
            commands.push(MemberCommand::Status(Box::new(move |cluster: ClusterStatus| {
                if !cluster.boards.is_empty() && lagging_boards(&cluster).0.is_empty() {
                    is_done.store(true, Ordering::Relaxed);
                    main.push(ShellEvent::Deliver(RoutedInput::EveryWorker(Broadcast::SameModule)));
                }
            })));
            Timer::after(POLL_INTERVAL).await;
        }
    };
    executor.spawn(task).detach();
}

/// Lists the boards that may not support a move to Flink. A board that runs the same module supports it.
fn lagging_boards(cluster: &ClusterStatus) -> BoardsUnreadyForMove {
    let silent = cluster.boards.iter().filter(|board| board.away_ms.is_some() || board.version.is_none());
    let away = silent.map(|board| format!("the board {} is unreachable", board.name));
    let other = cluster.other_module.iter().map(|name| format!("the board {name} runs a different module"));
    BoardsUnreadyForMove(away.chain(other).collect())
}

/// The interval between requests for the board's own status. Each request visits every function instance in
/// memory.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
