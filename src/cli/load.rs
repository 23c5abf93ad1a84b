//! The commands `run` and `check`, which start from a module, a board profile and a data directory.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use argh::FromArgs;
use fogfun_cluster::raft::DISK_TURN_TIME;
use fogfun_core::admin::CertificateStatus;
use fogfun_core::connector::ConnectorRole;
use fogfun_disk::base::is_of_first_version;
use fogfun_host::cluster::key::ClusterKey;
use fogfun_host::cluster::reexec::{end_process, replace_process};
use fogfun_host::connections::tls;
use fogfun_host::dev::is_under_dev;
use fogfun_host::node::member::{self, ClusterOptions};
use fogfun_host::node::snapshot_status::SnapshotStatus;
use fogfun_host::node::start::{self, StartOptions};
use fogfun_host::operator::{PAGE_ADDRESS, admin};
use fogfun_host::snapshots::SnapshotTask;
use fogfun_host::snapshots::place::Destination;
use fogfun_host::{compute, dry_run};
use fogfun_module::{
    Application, BoardProfile, EmbeddedModuleYaml, Specification, compared_text, parse_duration,
};
use fogfun_mqtt::config::IDENTITY;
use fogfun_process::SpawnError;
use fogfun_process::clock::wall_ms;
use fogfun_process::signals::ReloadCheck;
use fogfun_schedule::SchedulesConfig;
use fogfun_schedule::rule::ScheduleRule;
use xxhash_rust::xxh3::xxh3_64;

use super::arguments::{Check, Command, CommandLine, Run, SNAPSHOT_INTERVAL_VARIABLE};
use super::classes::class_lines;
use super::describe::describe;
use super::harness::serve_harness;
use super::launch::LaunchSettings;
use super::module_file::keep_declarations;
use super::repair::needs_copy;
use super::replica_options::use_replicas;
use super::start_check::try_programs;
use super::{Exit, Failure, print, print_error, suspected_renames, wiring};
use crate::loading::board::fit_to_hardware;
use crate::loading::module_file::{ModuleFile, OBJECTS_MARK};
use crate::loading::review::Review;
use crate::loading::{keep_first_client_ids, link, specification};
use crate::{Module, loading};

pub(super) fn run(module: Module, arguments: &Run) -> Result<Exit, Failure> {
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
        shares_machine: peers.iter().any(|peer| is_this_machine(peer)),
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

/// Returns whether `place`, a host with an optional port, is on the loopback interface.
pub(super) fn is_this_machine(place: &str) -> bool {
    let address = place.parse().or_else(|_| place.parse().map(|address: SocketAddr| address.ip()));
    let is_name = || place.split(':').next() == Some("localhost");
    address.map_or_else(|_| is_name(), |address: IpAddr| address.is_loopback())
}

pub(super) fn check(module: Module, arguments: &Check) -> Result<Exit, Failure> {
    if arguments.translate {
        let (name, text) = module_text(&module.built_in(), arguments.module.as_deref())?;
        print(&fogfun_module::translate(&name, &text).map_err(|errors| errors.to_string())?);
        return Ok(Exit::Done);
    }

    let board = loading::board::load(&arguments.board)?;
    let file = ModuleFile::read(&module.built_in(), arguments.module.as_deref())?;
    let describes = arguments.describe || arguments.ticks.is_some();
    // Python's test harness has imported the application already, and passes its wiring in `FOGFUN_WIRING`.
    let review = match std::env::var("FOGFUN_WIRING") {
        Ok(wiring) if describes => Review { wiring, ..Review::default() },
        _ if describes => Review { wiring: file.ask()?, ..Review::default() },
        _ => accept(file.review(&arguments.data)?)?,
    };

    if arguments.wiring {
        return print_wiring(&file, &review);
    }

    let (name, text) = file.with(&review.wiring);
    if describes {
        // Parses the module without reading its password files, which a machine that only runs tests lacks.
        let parsed = Specification::parse(&name, &text, &|name: &str| std::env::var(name).ok());
        let parsed =
            parsed.and_then(|parsed| parsed.with_board(&board)).map_err(|errors| errors.to_string())?;
        print(&describe(&parsed, arguments.ticks.as_ref()).to_string());
        if std::env::var_os("FOGFUN_HARNESS").is_some() {
            serve_harness(&parsed)?;
        }
        return Ok(Exit::Done);
    }

    suspected_renames::check(&review, &arguments.data)?;
    let application = link(module, &name, &text, &board, None)?;
    print_warnings(&application, &review);
    check_tls(&application)?;
    if arguments.start {
        try_programs(&application)?;
    }

    print(&format!("valid: {name}"));
    print_contents(&application, &review);
    for obstacle in &application.flink_incompatibilities {
        print(&format!("It cannot move to Flink: {obstacle}"));
    }
    print_next_ticks(&application);

    if !arguments.start
        && file.app.is_none()
        && application.endpoints.iter().any(|endpoint| endpoint.is_program())
    {
        print(
            "Your code was not checked. `fogfun check --start` also starts it and looks for its functions.",
        );
    }
    if application.endpoints.iter().any(|endpoint| !endpoint.is_program()) {
        print("Functions behind a URL were not called, so their names and code are not checked.");
    }
    Ok(Exit::Done)
}

fn print_wiring(file: &ModuleFile, review: &Review) -> Result<Exit, Failure> {
    if !file.has_wiring() {
        return Err(format!("{} names no Python application", file.name).into());
    }
    let wiring = file.whole_wiring(&review.wiring);
    print(file.own_documents.documents(wiring.trim_start_matches(OBJECTS_MARK)).trim_end());
    Ok(Exit::Done)
}

/// Loads each certificate and key, and warns of certificates that expire soon or have expired.
fn check_tls(application: &Application) -> Result<(), Failure> {
    let connectors = application.connectors();
    let connectors = connectors.iter().map(|config| (config.name().as_str(), config.tls_files()));
    let metrics = application.metrics.iter().map(|metrics| ("metrics", metrics.broker.tls.as_ref()));
    let endpoints = application.endpoints.iter().map(|endpoint| {
        (
            "an endpoint",
            Some(&endpoint.transport.tls).filter(|files| files.ca.is_some() || files.client.is_some()),
        )
    });
    for (name, files) in connectors.chain(metrics).chain(endpoints) {
        files.map(tls::config).transpose().map_err(|error| format!("{name}: {error}"))?;
    }
    if let Some(tls) = application.listener.as_ref().and_then(|listener| listener.tls.as_ref()) {
        fogfun_host::connections::listener::server_config(tls)
            .map_err(|error| format!("the listener: {error}"))?;
    }

    for certificate in tls::expiry::read(&application.certificate_files()) {
        if let Some(warning) = certificate.warning(wall_ms()) {
            print_error(&format!("warning: {warning}. {}", CertificateStatus::ADVICE));
        }
    }
    Ok(())
}

/// Prints the warnings about the code, such as the effect of edits on stored data. Fails if a method is
/// marked to receive an input but can never be called.
fn accept(review: Review) -> Result<Review, Failure> {
    review.warnings().for_each(|warning| print_error(&format!("warning: {warning}")));
    if review.unserved.is_empty() { Ok(review) } else { Err(review.unserved.join("\n").into()) }
}

/// Prints the ingresses, egresses and functions under the names that their author has given them.
fn print_contents(application: &Application, review: &Review) {
    let list = |names: Vec<String>| if names.is_empty() { "none".to_owned() } else { names.join(", ") };
    let declared = application.connectors().into_iter().filter(|it| it.role() != ConnectorRole::SharedOutbox);
    let connectors = declared.map(|config| config.name().to_string()).collect();
    print(&format!("Ingresses and egresses: {}", list(connectors)));
    let namespaces = application.namespaces().map(|namespace| format!("{namespace}/*"));
    let functions = application.function_types().map(ToString::to_string).chain(namespaces).collect();
    print(&format!("Functions: {}", list(functions)));
    for line in class_lines(application, review.declarations.as_deref().unwrap_or_default()) {
        print(&line);
    }
    for session in application.sessions().filter(|session| !session.client_id.contains(IDENTITY)) {
        if let Some(broker) = session.broker_name() {
            let whose = if session.shared.is_some() { "the shared session" } else { session.name.as_str() };
            print(&format!("At the broker `{broker}`, {whose} has the client id {}", session.client_id));
        }
    }
}

/// Prints the next three times of each schedule.
fn print_next_ticks(application: &Application) {
    for (_, config) in application.connectors_of_kind::<SchedulesConfig>() {
        for schedule in &config.schedules {
            let next = |after_ms: &u64| schedule.rule.next(*after_ms, &config.zone);
            let times = std::iter::successors(next(&wall_ms()), next).take(3);
            let times = match times.map(|time_ms| config.zone.format(time_ms)).collect::<Vec<_>>().join(", ")
            {
                _ if matches!(schedule.rule, ScheduleRule::Start) => "at each start".to_owned(),
                none if none.is_empty() => "never again".to_owned(),
                times => times,
            };
            print(&format!("{} `{}`: {times}", config.name, schedule.name));
        }
    }
}

pub(super) fn listen_address(text: &str) -> Result<SocketAddr, Failure> {
    address(text).ok_or_else(|| Failure::usage(format!("--listen {text}: expected PORT or ADDRESS:PORT")))
}

fn metrics_address(text: &str) -> Result<SocketAddr, Failure> {
    let wrong = || Failure::usage(format!("--metrics {text}: expected PORT or ADDRESS:PORT"));
    address(text).ok_or_else(wrong)
}

/// Parses `--page`. Returns `None` for `off`.
pub(super) fn page_address(text: &str) -> Result<Option<SocketAddr>, Failure> {
    let wrong = || Failure::usage(format!("--page {text}: expected PORT, ADDRESS, ADDRESS:PORT or `off`"));
    let alone = || text.parse::<IpAddr>().ok().map(|address| SocketAddr::new(address, PAGE_ADDRESS.port()));
    match text {
        "off" => Ok(None),
        text => address(text).or_else(alone).map(Some).ok_or_else(wrong),
    }
}

/// Parses `ADDRESS:PORT`, or a port on the loopback interface.
fn address(text: &str) -> Option<SocketAddr> {
    let on_loopback = text.parse::<u16>().map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
    on_loopback.ok().or_else(|| text.parse().ok())
}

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

fn print_warnings(application: &Application, review: &Review) {
    let of_sites = application.warning_of_unreached_sites(&review.topics);
    let further = of_sites.filter(|warning| !application.warnings.contains(warning));
    application.warnings.iter().chain(&further).for_each(|warning| print_error(&warning.to_string()));
}

/// Returns how the node on a data directory was started, if this process can see that.
pub(super) fn run_of_node(data: &Path) -> Option<(LaunchSettings, Run)> {
    let launch = LaunchSettings::from_running_node(data)?;
    match CommandLine::from_args(&["fogfun"], &launch.arguments()).ok()?.command {
        Command::Run(run) => Some((launch, run)),
        _ => None,
    }
}

/// Returns the name and text of the module, with the ingresses and egresses of its Python application, which
/// it imports.
pub(super) fn module_text(
    built_in: &EmbeddedModuleYaml,
    path: Option<&Path>,
) -> Result<(String, String), Failure> {
    let file = ModuleFile::read(built_in, path)?;
    Ok(file.with(&file.ask()?))
}

pub(super) fn board_with(name: &str, workers: Option<u16>) -> Result<BoardProfile, Failure> {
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
