//! The command `run`: starts a node from a module, a board profile and a data directory.

use std::sync::Arc;
use std::time::Duration;

use fogfun_cluster::raft::DISK_TURN_TIME;
use fogfun_disk::base::is_of_first_version;
use fogfun_host::cluster::key::ClusterKey;
use fogfun_host::cluster::reexec::{end_process, replace_process};
use fogfun_host::dev::is_under_dev;
use fogfun_host::node::member::{self, ClusterOptions};
use fogfun_host::node::snapshot_status::SnapshotStatus;
use fogfun_host::node::start::{self, StartOptions};
use fogfun_host::operator::admin;
use fogfun_host::snapshots::SnapshotTask;
use fogfun_host::snapshots::place::Destination;
use fogfun_host::{compute, dry_run};
use fogfun_module::{Application, BoardProfile, compared_text, parse_duration};
use fogfun_process::SpawnError;
use fogfun_process::logger;
use fogfun_process::signals::ReloadCheck;
use xxhash_rust::xxh3::xxh3_64;

use crate::cli::application::load::{
    is_this_machine, metrics_address, module_text, page_address, print_warnings,
};
use crate::cli::application::module_file::keep_declarations;
use crate::cli::application::replica_options::use_replicas;
use crate::cli::application::wiring;
use crate::cli::arguments::{Run, SNAPSHOT_INTERVAL_VARIABLE};
use crate::cli::node::repair::needs_copy;
use crate::cli::{Exit, Failure};
use crate::loading::board::fit_to_hardware;
use crate::loading::module_file::ModuleFile;
use crate::loading::{keep_first_client_ids, link, specification};
use crate::{Module, loading};

pub(crate) fn run(module: Module, arguments: &Run) -> Result<Exit, Failure> {
    logger::set_data(&arguments.data);
    let board = board_with(&arguments.board, arguments.workers)?;
    let metrics = arguments.metrics.as_deref().map(metrics_address).transpose()?;
    let page = page_address(&arguments.page)?;

    let file = ModuleFile::read(&module.built_in(), arguments.module.as_deref())?;
    let review = file.review_or_recall(&arguments.data)?;
    let (name, text) = file.with(&review.wiring);
    let reload = reload(&module, arguments, &board, text.clone());
    let mut application = link(module, &name, &text, &board, Some(&arguments.data))?;
    print_warnings(&application, &review);

    if arguments.peers.is_none() && is_of_first_version(&arguments.data) {
        keep_first_client_ids(&mut application);
    }
    if is_under_dev() {
        application.specification.allow_breakpoints();
        application.specification.use_own_client_ids();
    }
    application.edits = file.edits(&review);
    use_replicas(&mut application, arguments.replicas.as_deref(), arguments.replica_secret.as_deref())?;
    if arguments.for_dry_run {
        dry_run::prepare(&mut application)?;
    }
    let application = Arc::new(application);

    let others = others(arguments, &application, &text)?;
    let data = arguments.data.clone();
    let kept = keep_snapshots(arguments)?;
    let board = fit_to_hardware(&arguments.board, board, &data);

    if file.has_wiring()
        && let Err(error) = wiring::keep(&data, &file.whole_wiring(&review.wiring))
    {
        log::warn!(
            "cannot store the application's wiring (its ingresses and egresses), which the node needs if the \
             application fails at a later start: {error}"
        );
    }

    // Logs the warnings about the code, and stores its declarations (classes, fields and methods). If the
    // directory is locked, another node runs there, whose declarations must not be replaced.
    if !admin::is_locked(&data) {
        review.unserved.iter().chain(review.warnings_of_node()).for_each(|finding| log::warn!("{finding}"));
        keep_declarations(&data, review.declarations_of_node());
    }

    let compute = compute::ComputeOptions { mode: arguments.compute, module_text: text };
    let start = StartOptions {
        reload: Some(reload),
        metrics,
        page,
        kept,
        compute,
        ..StartOptions::new(application, board, data)
    };
    match others {
        None => start::serve(start)?,
        Some(others) => member::serve(start, others)?,
    }
    Ok(Exit::Done)
}

/// Starts periodic snapshots if `--snapshots` is given.
fn keep_snapshots(arguments: &Run) -> Result<SnapshotStatus, Failure> {
    let kept = SnapshotStatus::default();
    if let Some(place) = &arguments.snapshots {
        let wrong = format!("--every {}: expected a duration such as `1h` or `30min`", arguments.every);
        let every = parse_duration(&arguments.every).filter(|every| !every.is_zero());
        let every = every.ok_or(Failure::usage(wrong))?;
        if let Ok(number) = arguments.every.trim().parse::<u64>() {
            log::warn!(
                "the interval between snapshots is {number} without a unit, which means milliseconds. Add a \
                 unit to --every or {SNAPSHOT_INTERVAL_VARIABLE}, as in {number}s or {number}min"
            );
        }
        let data = arguments.data.clone();
        let place = Destination::parse(place)?;
        let task = SnapshotTask { data, place, every, keep: arguments.keep };
        task.spawn(kept.clone()).map_err(SpawnError)?;
    }
    Ok(kept)
}

/// Returns the cluster settings, or `None` for a single board.
fn others(arguments: &Run, application: &Application, text: &str) -> Result<Option<ClusterOptions>, Failure> {
    let usage = |text: &str| Failure::usage(text);
    let Some(peers) = &arguments.peers else {
        let is_alone = arguments.boards.is_none() && arguments.cluster_key.is_none();
        return if is_alone { Ok(None) } else { Err(usage("a cluster needs --peers NAME,NAME,…")) };
    };

    let path = arguments.cluster_key.as_ref();
    let path =
        path.ok_or_else(|| usage("--peers needs --cluster-key FILE; `fogfun cluster key FILE` creates one"))?;
    let key = ClusterKey::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
    let boards = arguments.boards.filter(|boards| [3, 5, 7].contains(boards));
    let boards = boards.ok_or_else(|| usage("--peers needs --boards 3, 5 or 7, the size of the cluster"))?;
    let peers: Vec<String> = peers.split(',').map(|peer| peer.trim().to_owned()).collect();

    if let Some(place) = application.brokers().into_iter().find(|broker| is_this_machine(&broker.host))
        && !peers.iter().all(|peer| is_this_machine(peer))
    {
        return Err(usage(&format!(
            "{place} would be a different broker on each board; use an address that all boards can reach"
        )));
    }
    if application.listener.as_ref().is_some_and(|it| it.is_loopback())
        && !peers.iter().all(|it| is_this_machine(it))
    {
        return Err(usage(
            "the listener would be reachable only on the active board; give it `address: 0.0.0.0`",
        ));
    }

    let port = arguments.cluster_port;
    let replace_after = seconds("--replace-after", arguments.replace_after, 1)?;
    // To compare their data, the boards compact their logs one after another. The interval must let all of
    // them finish, or they would report different log entries.
    let turns = DISK_TURN_TIME.as_secs() * boards as u64;
    let compare_every = seconds("--compare-every", arguments.compare_every, turns)?;
    let replace = if arguments.exit_when_deposed { end_process } else { replace_process };

    let types = application.function_types().map(|name| xxh3_64(name.as_str().as_bytes()));
    let module = types.fold(xxh3_64(compared_text(text).as_bytes()), |module, name| module ^ name);
    Ok(Some(ClusterOptions {
        key,
        peers,
        port,
        boards,
        module,
        replace_after,
        compare_every,
        replace,
        needs_copy,
    }))
}

fn seconds(option: &str, seconds: u64, least: u64) -> Result<Duration, Failure> {
    if !(least..=SECONDS_MAX).contains(&seconds) {
        let text = format!("{option} {seconds}: must be {least} to {SECONDS_MAX} seconds (one year)");
        return Err(Failure::usage(text));
    }
    Ok(Duration::from_secs(seconds))
}

/// The longest time that an option accepts: ample in practice, and too short to overflow a clock.
const SECONDS_MAX: u64 = 365 * 24 * 3600;

/// Returns the SIGHUP handler, which reports files that changed since the start or would fail a restart.
fn reload(module: &Module, arguments: &Run, started: &BoardProfile, before: String) -> ReloadCheck {
    let built_in = module.built_in();
    let path = arguments.module.clone();
    let name = arguments.board.clone();
    let workers = arguments.workers;
    let started = started.clone();
    Arc::new(move || {
        let mut words = Vec::new();
        match board_with(&name, workers) {
            Ok(board) if board == started => {}
            Ok(_) => words.push(format!("the board profile {name} has changed: restart needed")),
            Err(Failure(_, text)) => words.push(format!("a restart would fail: {text}")),
        }
        let now = module_text(&built_in, path.as_deref());
        match now {
            Err(Failure(_, text)) => words.push(format!("a restart would fail: {text}")),
            Ok((name, text)) => {
                if let Err(errors) = specification(&name, &text, &started) {
                    words.push(format!("a restart would fail: {errors}"));
                }
                if text != before {
                    words.push(format!("{name} has changed: restart needed"));
                }
            }
        }
        words
    })
}

fn board_with(name: &str, workers: Option<u16>) -> Result<BoardProfile, Failure> {
    let board = loading::board::load(name)?;
    let Some(workers) = workers else { return Ok(board) };
    board.with_workers(workers).map_err(|errors| Failure::usage(errors.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_out_of_range_is_refused_by_name() {
        assert_eq!(seconds("--compare-every", 9, 9).map_err(|_| "refused"), Ok(Duration::from_secs(9)));
        for wrong in [0, 8, SECONDS_MAX + 1, u64::MAX] {
            let Err(Failure(exit, text)) = seconds("--compare-every", wrong, 9) else { panic!("{wrong}") };
            assert!(matches!(exit, Exit::Usage) && text.starts_with("--compare-every"), "{text}");
        }
    }
}
