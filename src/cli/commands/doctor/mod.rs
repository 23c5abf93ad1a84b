//! The command `doctor`: checks that the board can run the module.

mod accept;
mod advice;
mod board;
mod examine;
mod judge;
mod processes;
mod writes;

use std::path::Path;

use fogfun_core::admin::wording::duration;
use fogfun_core::admin::{AdminRequest, AlarmKind, CertificateStatus, FlinkStatus, Status, WorkerStatus};
use fogfun_core::connector::probe::ProbePurpose;
use fogfun_host::connections::listener::{
    files_needed, lack_of_files, remedy, remedy_for_tls, remedy_for_web_socket,
};
use fogfun_host::connections::{broker_probe, probe, tls};
use fogfun_host::drivers::DRIVERS;
use fogfun_host::node::start;
use fogfun_host::{hardware, sensors};
use fogfun_module::{BoardProfile, EmbeddedModuleYaml, Specification};
use fogfun_process::platform::platform;
use fogfun_process::{clock, cores};
use fogfun_store::io::WITHOUT_LOG;

use super::install::mosquitto;
use crate::cli::application::load;
use crate::cli::arguments::Doctor;
use crate::cli::display::check_result::{CheckResult, Severity};
use crate::cli::display::listener;
use crate::cli::node::ask;
use crate::cli::node::data::{with_data, with_data_in};
use crate::cli::node::launch::as_node;
use crate::cli::node::repair::{self, DatabaseCondition};
use crate::cli::{Exit, Failure, print};
use crate::loading::module_file::{ModuleFile, has_application};
use crate::{Module, loading};

pub(crate) fn doctor(module: &Module, arguments: &Doctor) -> Result<Exit, Failure> {
    if arguments.accept {
        return accept::accept(&arguments.data);
    }
    let mut report = examine(module, arguments)?;
    complete_commands(&mut report, &arguments.data);

    let worst = report.iter().map(|line| line.severity).max().unwrap_or(Severity::Ok);
    if arguments.json {
        print(&serde_json::json!({ "worst": worst, "findings": report }).to_string());
    } else {
        for CheckResult { check, severity, text, advice, .. } in &report {
            let severity = match severity {
                Severity::Ok => "ok  ",
                Severity::Warn => "warn",
                Severity::Fail => "FAIL",
            };
            print(&format!("{severity}  {check}: {text}"));
            if let Some(advice) = advice {
                print(&format!("      {advice}"));
            }
        }
    }
    Ok(match worst {
        _ if report.iter().any(|line| line.is_damage) => Exit::Degraded,
        Severity::Fail => Exit::Failed,
        Severity::Ok | Severity::Warn => Exit::Done,
    })
}

/// Gives each advised command the data directory, so that it works when it is pasted.
fn complete_commands(report: &mut [CheckResult], data: &Path) {
    for advice in report.iter_mut().filter_map(|line| line.advice.as_mut()) {
        *advice = with_data_in(advice, data);
    }
}

fn examine(module: &Module, arguments: &Doctor) -> Result<Vec<CheckResult>, Failure> {
    let board = loading::board::load(&arguments.board)?;
    let (running, unreachable) = match ask::running(&arguments.data, &AdminRequest::Status) {
        Ok(running) => (running, None),
        Err(Failure(_, error)) => (None, Some(error)),
    };
    let (status, mut report) = examine_node(arguments, &board, running.as_deref(), unreachable);
    let (specification, of_module) = examine_module(module, arguments, &board);
    report.push(of_module);
    report.extend(examine_machine(specification.as_ref()));
    report.extend(disk(&arguments.data, &board));
    report.push(self::board::check(arguments));
    if let Some(specification) = &specification {
        report.extend(offsets(specification, &status));
        report.extend(running.is_none().then(|| removed_egresses(specification, &status)).flatten());
        report.extend(for_flink(specification, &status));
        report.extend(ports(specification, running.is_some()));
        report.extend(certificates(specification));
        report.extend(examine_brokers(specification, &status));
    }
    Ok(report)
}

/// Checks the node and its LMDB base, and returns its status too. `running` is the status line of a running
/// node, and `unreachable` is the error if querying it failed.
fn examine_node(
    arguments: &Doctor,
    board: &BoardProfile,
    running: Option<&str>,
    unreachable: Option<String>,
) -> (Status, Vec<CheckResult>) {
    let mut status = Status::default();
    let mut node = |answer: &str, not_serving| {
        status = Status::decode(answer).unwrap_or_default();
        judge::node(&status, not_serving, &arguments.data)
    };

    // The LMDB base is checked first, because reading a stopped node's status locks the data directory until
    // this process exits.
    let has_data = ["log", "base"].iter().any(|name| arguments.data.join(name).is_dir());
    let base = (has_data && unreachable.is_none())
        .then(|| if running.is_some() { CheckResult::ok("base", NOT_READ) } else { base(&arguments.data) });

    let mut report = match (running, unreachable) {
        (Some(answer), _) => node(answer, "starting or stopping"),
        (None, Some(error)) => vec![CheckResult::fail("node", "cannot be queried", error)],
        _ if !has_data => vec![CheckResult::ok("node", NONE_RUNS)],
        // LMDB may crash the process if it reads a damaged page.
        _ if base.as_ref().is_some_and(|base| base.severity == Severity::Fail) => {
            vec![CheckResult::warn("node", "not running; its state was not examined", "see the next check")]
        }
        // Opens the stopped node's data, to report the problems that it would have when it starts.
        _ => match start::ask_offline(board.clone(), &arguments.data, AdminRequest::Status) {
            Ok((found, _)) => node(&found, NONE_RUNS),
            Err(error) => {
                vec![CheckResult::fail("node", format!("not running, and cannot start: {error}"), RESTORE)]
            }
        },
    };
    report.extend(base);

    if let Some(status) = running.and_then(|answer| Status::decode(answer).ok()) {
        report.extend(advice::compute(&status));
        report.extend(processes::check(&status, cores::count(), cores::processes()));
        report.extend(writes::check(&status, &hardware::read(&arguments.data)));
        report.extend(listener::check(&status));
    }
    (status, report)
}

/// Loads the module that `doctor` was given, or else that of the running node, or else the default one.
fn examine_module(
    module: &Module,
    arguments: &Doctor,
    board: &BoardProfile,
) -> (Option<Specification>, CheckResult) {
    let built_in = module.built_in();
    let of_node = if arguments.module.is_some() { None } else { module_of_node(&built_in, &arguments.data) };
    let is_given = arguments.module.is_some() || of_node.is_none() && built_in.specification.is_some();
    let specification = of_node.unwrap_or_else(|| {
        let (name, text) = load::module_text(&built_in, arguments.module.as_deref())?;
        Ok((loading::specification(&name, &text, board)?, name))
    });
    match specification {
        Ok((specification, name)) => {
            let text = format!("{name} is valid; its functions were not checked");
            (Some(specification), CheckResult::ok("module", text))
        }
        Err(Failure(_, error)) if !is_given => {
            let advice = "pass a module.yaml to check its brokers, endpoints and ports too";
            (None, CheckResult::warn("module", error, advice))
        }
        Err(Failure(_, error)) => (None, CheckResult::fail("module", error, "see `fogfun check`")),
    }
}

fn examine_machine(specification: Option<&Specification>) -> Vec<CheckResult> {
    let sensors = sensors::read();
    let platform = platform();
    let mut report = vec![
        judge::clock(clock::proven_wall_ms().is_some(), &platform),
        judge::memory_groups(examine::has_memory_groups(), examine::command_line_file(), &platform),
        judge::temperature(sensors.temperature_milli),
        judge::power(&sensors),
        judge::page_size(fogfun_process::page_bytes()),
    ];
    let connections = specification.map_or(0, connections);
    let config = specification.and_then(|it| it.listener.as_deref());
    let lack = config.and_then(lack_of_files);
    let for_clients = config.map_or(0, files_needed);
    report.push(judge::descriptors(examine::descriptors_max(), connections, for_clients, lack, &platform));
    report
}

fn certificates(specification: &Specification) -> Vec<CheckResult> {
    let now_ms = clock::wall_ms();
    let line = |certificate: CertificateStatus| match certificate.warning(now_ms) {
        Some(text) if certificate.ends_ms < now_ms => {
            CheckResult::fail("certificate", text, CertificateStatus::ADVICE)
        }
        Some(text) => CheckResult::warn("certificate", text, CertificateStatus::ADVICE),
        None => {
            let left = duration(certificate.ends_ms - now_ms);
            CheckResult::ok("certificate", format!("{} is valid for {left}", certificate.file))
        }
    };
    tls::expiry::read(&specification.certificate_files()).into_iter().map(line).collect()
}

/// Tests a login at the broker of each MQTT session, and the connections of the other ingresses and egresses,
/// such as Kafka's.
fn examine_brokers(specification: &Specification, status: &Status) -> Vec<CheckResult> {
    let mut report = Vec::new();
    for session in specification.sessions() {
        if let Some(line) = judge::session_in_use(session, status) {
            report.push(line);
            continue;
        }
        let members = specification.at_brokers.iter().filter(|it| it.owner() == Some(&session.name));
        let roles: Vec<_> =
            members.chain([session]).filter(|it| !it.is_shared_outbox()).map(|it| &it.role).collect();
        report.extend(judge::broker(session, &roles, &broker_probe::probe(session)));
    }
    if mosquitto::has_endangered_bridge(specification.sessions().map(|session| session.broker.place())) {
        report.push(judge::endangered_bridge());
    }
    for config in specification.connectors() {
        for mut each in config.probes(ProbePurpose::Doctor(status), fastrand::u64(..)) {
            probe::run(&mut *each);
            report.push(each.verdict().into());
        }
    }
    // Flink's two topics are probed one by one, mostly with the same outcome.
    report.dedup();
    for examine in DRIVERS.iter().filter_map(|driver| driver.examine) {
        report.extend(examine(specification).into_iter().map(CheckResult::from));
    }
    report
}

/// Loads the running node's module with its variables and board profile, and also returns the file's name.
fn module_of_node(
    built_in: &EmbeddedModuleYaml,
    data: &Path,
) -> Option<Result<(Specification, String), Failure>> {
    let (launch, run) = load::run_of_node(data)?;
    let default = built_in.specification.is_none().then_some(Path::new("module.yaml"));
    let path = run.module.as_deref().or(default).map(|path| launch.path(path));
    // Without a module file, the node may be another binary with a built-in module, which cannot be loaded
    // here.
    let lacks_file = path.as_deref().and_then(Path::parent).is_some_and(|it| !has_application(it));
    let is_named_as_default =
        run.module.as_deref().is_none_or(|path| path.ends_with("module.yaml") && has_objects(data));
    if lacks_file && is_named_as_default && built_in.objects.is_none() {
        return None;
    }
    as_node(data, || {
        let file = launch.path(run.board.as_ref());
        let existing = if file.is_file() { file.to_str() } else { None };
        let board = loading::board::load(existing.unwrap_or(&run.board))?;
        let file = ModuleFile::read(built_in, path.as_deref())?;
        let (name, text) = file.with(&file.recall(data)?);
        Ok((loading::specification_in(&|name| launch.variable(name), &name, &text, &board)?, name))
    })
}

fn has_objects(data: &Path) -> bool {
    !fogfun_host::operator::declarations::read(data).objects.is_empty()
}

const NONE_RUNS: &str = "not running on this data directory";
const RESTORE: &str = "if the data is damaged, restore a snapshot (docs/reference/snapshots.md)";

const NOT_READ: &str =
    "not read by this command: the running node checks it, and reports damage under `node`";

/// Reads the whole database of a stopped node.
fn base(data: &Path) -> CheckResult {
    let accept = with_data("fogfun doctor --accept", data);
    match repair::examine(data) {
        Ok(DatabaseCondition::Sound) => CheckResult::ok("base", "all checksums match"),
        Ok(DatabaseCondition::Repairable(losses)) if losses.is_empty() => {
            let advice = format!("replace the storage; `{accept}` rebuilds the database");
            CheckResult::damage("base", "damaged, but every entry can be recovered", advice)
        }
        Ok(DatabaseCondition::Repairable(losses)) => {
            let advice = format!(
                "replace the storage; restore a snapshot, or keep what can be read: `{accept}` (docs/reference/alarms.md)"
            );
            CheckResult::damage("base", format!("damaged: {}", losses.join("; ")), advice)
        }
        Ok(DatabaseCondition::NeedsCopy) => {
            CheckResult::damage("base", "damaged", repair::advice_for_member(data))
        }
        Ok(DatabaseCondition::LogLost) => CheckResult::damage(
            "log",
            "no log file is left, so all changes since the last compaction are lost",
            WITHOUT_LOG,
        ),
        Err(error) => CheckResult::fail("base", format!("not read: {error}"), RESTORE),
    }
}

fn disk(data: &Path, board: &BoardProfile) -> Vec<CheckResult> {
    let Some(directory) = examine::nearest(data) else {
        return vec![CheckResult::fail(
            "storage",
            format!("{}: no such path", data.display()),
            "name another `--data`",
        )];
    };
    let wrong = |name: &str, error: std::io::Error| {
        let advice = match error.kind() {
            std::io::ErrorKind::StorageFull => "free some space: the check writes 8 MiB".to_owned(),
            std::io::ErrorKind::ReadOnlyFilesystem => {
                "name a `--data` on a disk or volume that can be written".to_owned()
            }
            _ => platform().remedy_to_write(),
        };
        CheckResult::fail(name, format!("{}: {error}", directory.display()), advice)
    };
    vec![
        examine::free_bytes(&directory)
            .map_or_else(|error| wrong("free-space", error), |free| judge::free_space(free, board)),
        examine::storage(&directory)
            .map_or_else(|error| wrong("storage", error), |storage| judge::storage(&storage)),
    ]
}

/// Reports the stored Kafka offsets that conflict with this module, so that the node would refuse to start.
fn offsets(specification: &Specification, status: &Status) -> Vec<CheckResult> {
    let mut report = Vec::new();
    for refusal in status.workers.iter().flat_map(|worker| specification.offset_refusals(&worker.offsets)) {
        let advice = "the node does not start with this module";
        report.push(CheckResult::fail("offsets", refusal.as_str(), advice));
    }
    let mut of_module = WorkerStatus::default();
    specification.connectors().iter().for_each(|config| config.add_status(&mut of_module));
    if !of_module.offsets.is_empty() && status.is_standby() {
        report.push(CheckResult::ok(
            "offsets",
            "the stored Kafka offsets were not compared with the module: only the active board can do that",
        ));
    }
    report
}

/// Finds the unsent results of egresses that this module no longer has. A stopped node knows no module, so
/// its status lists every egress that has results.
fn removed_egresses(specification: &Specification, at_rest: &Status) -> Option<CheckResult> {
    let connectors = specification.connectors();
    let with_results = at_rest.workers.iter().flat_map(|worker| &worker.egresses_without_session);
    let is_removed = |name: &&str| connectors.iter().all(|config| config.home_id() != *name);
    let removed: Vec<&str> = with_results.map(String::as_str).filter(is_removed).collect();
    let text = format!("results wait for an egress that the module no longer names: {}", removed.join(", "));
    let advice = "keep the egress in the module, with an `address` or `url` that works, until they are sent";
    (!removed.is_empty()).then(|| CheckResult::warn(AlarmKind::EgressRemoved.as_str(), text, advice))
}

/// Lists the features that Flink cannot run, if the module configures a move to Flink. Only a running node
/// reports whether that move has happened.
fn for_flink(specification: &Specification, status: &Status) -> Vec<CheckResult> {
    let has_left = status.flink().is_some_and(FlinkStatus::has_left);
    let obstacles = specification.gateway.iter().flat_map(|_| specification.incompatibilities_in_documents());
    let line = |text| match has_left {
        true => CheckResult::fail(
            "flink",
            text,
            "the application has moved to Flink, and the node does not start with this module",
        ),
        false => CheckResult::warn(
            "flink",
            text,
            "this prevents a move to Flink; after a move, it prevents the node from starting",
        ),
    };
    obstacles.map(line).collect()
}

fn ports(specification: &Specification, is_running: bool) -> Vec<CheckResult> {
    let of = |name: &str, address: std::net::SocketAddr, advice: fn(u16, &std::io::Error) -> String| {
        let name = format!("port {name}");
        match std::net::TcpListener::bind(address) {
            Ok(_) => CheckResult::ok(&name, format!("{address} is free")),
            Err(error) if is_running && error.kind() == std::io::ErrorKind::AddrInUse => {
                CheckResult::ok(&name, format!("{address} is in use, as expected while the node runs"))
            }
            Err(error) => {
                CheckResult::fail(&name, format!("{address}: {error}"), advice(address.port(), &error))
            }
        }
    };
    let listener = specification.listener.iter().flat_map(|listener| {
        let ip = listener.addresses()[0].ip();
        let with_tls = listener.tls.as_ref().map(|tls| of("listener", (ip, tls.port).into(), remedy_for_tls));
        let plain = listener.has_plain_port().then(|| of("listener", (ip, listener.port).into(), remedy));
        let further =
            listener.web_socket_port().map(|port| of("listener", (ip, port).into(), remedy_for_web_socket));
        plain.into_iter().chain(with_tls).chain(further)
    });
    let advice = |_, _: &_| {
        let how = platform().unless_contained(" (see `ss -ltnp`)");
        format!("stop the program that is using the port{how}, or choose another `port`")
    };
    let http =
        specification.http_ports().into_iter().map(|(name, address)| of(name.as_str(), address, advice));
    http.chain(listener).collect()
}

/// Sockets that a module may have open at the same time.
fn connections(specification: &Specification) -> u64 {
    let endpoints = specification.endpoints.iter().map(|endpoint| u64::from(endpoint.transport.pool_size));
    let of_connectors: usize = specification.connectors().iter().map(|config| config.sockets_max()).sum();
    of_connectors as u64 + endpoints.sum::<u64>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_advised_command_names_the_data_directory_once() {
        let advised = |advice| CheckResult::warn("writes", "many", advice);
        let mut report = ["see `fogfun why`", "see `fogfun why --data 'my data'`"].map(advised);
        complete_commands(&mut report, Path::new("my data"));
        assert_eq!(report, ["see `fogfun why --data 'my data'`"; 2].map(advised));
    }
}
