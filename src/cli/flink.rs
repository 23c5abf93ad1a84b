//! The commands `serve`, `flink files` and `flink move`.
//!
//! The node carries a move out by itself. `flink move` only orders it, and then shows the status.

use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use super::arguments::{FlinkCommand, FlinkFiles, FlinkMove, Serve};
use super::load::{address, is_this_machine, module_text};
use super::status::of_running;
use super::words::count;
use super::{Exit, Failure, ask, print};
use crate::Module;
use crate::admin::judgement::{AlarmKind, judge};
use crate::admin::{AdminRequest, FlinkStatus, FlinkStep, Status};
use crate::connector::moving::GATEWAY;
use crate::flink::files::{self, MODULE};
use crate::flink::{Edge, order};
use crate::host::process::clock::wall_ms;
use crate::host::storage::files::{read_small, read_small_text};
use crate::module::{Application, Specification};

pub(super) fn serve(module: Module, arguments: &Serve) -> Result<Exit, Failure> {
    let wrong = || Failure::usage(format!("--listen {}: expected PORT or ADDRESS:PORT", arguments.listen));
    let address = address(&arguments.listen).ok_or_else(wrong)?;
    if arguments.request_mib == 0 {
        return Err(Failure::usage("--request-mib 0: expected at least 1".to_owned()));
    }
    crate::host::commands::flink::serve(
        link(module, arguments.module.as_deref())?,
        address,
        arguments.request_mib.saturating_mul(1 << 20),
    )?;
    Ok(Exit::Done)
}

/// Reads no password of a broker, which a machine beside Flink does not have.
fn link(module: Module, path: Option<&Path>) -> Result<Application, Failure> {
    let (name, text) = module_text(module.embedded(), path)?;
    let application = Specification::parse(&name, &text, &|name| std::env::var(name).ok())
        .map(|specification| specification.with_zone_file(&read_small))
        .and_then(|specification| specification.with_files_of_endpoints(&read_small))
        .and_then(|specification| Application::link(module, specification));
    Ok(application.map_err(|errors| errors.to_string())?)
}

pub(super) fn flink(module: Module, command: &FlinkCommand) -> Result<Exit, Failure> {
    match command {
        FlinkCommand::Files(arguments) => write_files(module, arguments),
        FlinkCommand::Move(arguments) if arguments.discard => discard(arguments),
        FlinkCommand::Move(arguments) if arguments.cancel => cancel(&arguments.data),
        FlinkCommand::Move(arguments) => begin(arguments),
    }
}

fn write_files(module: Module, arguments: &FlinkFiles) -> Result<Exit, Failure> {
    let FlinkFiles { directory, module: path, functions, data } = arguments;
    if directory.is_file() {
        return Err(Failure::usage(format!("{} is a file: name a directory first", directory.display())));
    }
    let deployment = link(module, path.as_deref())?.deployment()?;
    let own = format!("fogfun/{}\"", deployment.own_topic());
    if read_small_text(&directory.join(MODULE)).is_ok_and(|before| !before.contains(&own)) {
        return Err(format!(
            "{} has the files of another `name`: choose a new directory",
            directory.display()
        )
        .into());
    }
    let mut last = "Start `serve` and Flink.";
    let (url, offset_ms) = match &deployment.edge {
        Edge::Node(config) => {
            let need = |Failure(exit, text)| {
                Failure(exit, format!("{text}. The files need the node's time: see `--data`"))
            };
            let status = active(data).map_err(need)?;
            let flink = gateway(&status)?;
            if flink.name != config.name {
                return Err(format!(
                    "the node uses the name `{}`, and this module `{}`",
                    flink.name, config.name
                )
                .into());
            }
            last = match flink.step {
                FlinkStep::Here if flink.has_missed_move => {
                    "This `name` has had its move: see `fogfun status`."
                }
                FlinkStep::Here => "Start `serve` and Flink, then run `fogfun flink move`.",
                FlinkStep::Check => "Start `serve` and Flink with these files; the move waits for them.",
                _ => "Restart Flink from its last checkpoint.",
            };
            (config.functions.as_str(), clock_offset(&status, data, directory)?)
        }
        Edge::Kafka(_) => ("http://functions:8000", 0),
    };
    let read = |path: &Path| {
        read_small_text(path).map_err(|error| std::io::Error::other(format!("{}: {error}", path.display())))
    };
    let url = functions.as_deref().unwrap_or(url);
    for (name, text) in files::files(&deployment, url, offset_ms, &read)? {
        let path = directory.join(name);
        if name != MODULE && path.exists() {
            let differs =
                ", which differs from a new one: check its addresses, or remove it and run this again";
            let is_same = read_small_text(&path).is_ok_and(|kept| kept == text);
            print(&format!("kept {}{}", path.display(), if is_same { "" } else { differs }));
            continue;
        }
        // The module may hold Kafka's password.
        let mode =
            [(MODULE, 0o600), (".sh", 0o755)].iter().find(|it| name.ends_with(it.0)).map_or(0o644, |it| it.1);
        let mut options = fs::File::options();
        fs::create_dir_all(directory)
            .and_then(|()| options.write(true).create(true).truncate(true).mode(mode).open(&path))
            .and_then(|mut file| file.write_all(text.as_bytes()))
            .map_err(|error| format!("{}: {error}", path.display()))?;
        print(&format!("wrote {}", path.display()));
    }
    let places =
        [url.split('/').nth(2).unwrap_or_default(), &files::own_cluster(&deployment).bootstrap[0].host];
    if let Some(place) = places.into_iter().find(|place| is_this_machine(place)) {
        print(&format!(
            "Flink must run on this machine, and not in compose.yaml's containers, to reach {place}."
        ));
    }
    print(&format!(
        "The topics {} must exist: see create-topics.sh. {last}",
        files::topics(&deployment).join(", ")
    ));
    Ok(Exit::Done)
}

/// Unix time less the runtime time of the functions, which continues from the node's.
fn clock_offset(status: &Status, data: &Path, directory: &Path) -> Result<i64, Failure> {
    if ["here", "check"].contains(&gateway(status)?.step.as_str()) {
        return measure_offset(wall_ms, || Ok(active(data)?.node.runtime_ms));
    }
    // A board that was off may have fallen behind since, and the functions' time must not go back.
    let path = directory.join(MODULE);
    let before = read_small_text(&path).ok().and_then(|text| files::offset_in(&text));
    let lost = format!(
        "{}: not found. After a move the new files take the time from the old one: copy it here from Flink's machine",
        path.display()
    );
    Ok(before.ok_or(lost)?)
}

/// Returns Unix time less runtime time. The node's answer may be delayed, so the quickest of several counts.
/// The wall clock is read first: the remaining error then never sets the functions' time back.
fn measure_offset(
    wall_ms: impl Fn() -> u64,
    runtime_ms: impl Fn() -> Result<u64, Failure>,
) -> Result<i64, Failure> {
    let mut quickest_ms = u64::MAX;
    let mut offset_ms = 0;
    for _ in 0..CLOCK_READINGS {
        let asked_ms = wall_ms();
        let answer_ms = runtime_ms()?;
        let took_ms = wall_ms().abs_diff(asked_ms);
        if took_ms < quickest_ms {
            quickest_ms = took_ms;
            offset_ms = asked_ms.cast_signed() - answer_ms.cast_signed();
        }
    }
    Ok(offset_ms)
}

fn begin(FlinkMove { yes, data, .. }: &FlinkMove) -> Result<Exit, Failure> {
    let status = active(data)?;
    let flink = gateway(&status)?;
    if flink.has_restarted || flink.is_outdated {
        if !*yes && flink.is_outdated {
            let what = "This node's data has gone back in time";
            return Err(format!("{what}. With `--yes` the node delivers results that may repeat.").into());
        } else if !*yes {
            let (what, advice) = flink.restart_words();
            return Err(format!("{what}. {advice}").into());
        }
        give(data, order::MOVE_ANYWAY)?;
    } else if flink.is_here() {
        print(
            "From step 2 on, no messages come in. Until step 3 is done, you can cancel with `fogfun flink move --cancel`.",
        );
        give(data, if *yes { order::MOVE_ANYWAY } else { order::MOVE })?;
    }
    let flink = watch(data)?;
    if flink.is_here() {
        return Err(format!("The application stays on the node:\n- {}", flink.findings.join("\n- ")).into());
    }
    flink.findings.iter().for_each(|finding| print(&format!("left behind: {finding}")));
    let states = count(flink.states, "state");
    let timers = count(flink.timers, "timer");
    print(&format!("The application runs on Flink, with {states} and {timers} from this node."));
    Ok(Exit::Done)
}

/// Prints the progress until the move has ended, also across a restart of the node.
fn watch(data: &Path) -> Result<FlinkStatus, Failure> {
    let mut shown = <[String; 3]>::default();
    let mut shown_at = Instant::now();
    let mut heard_at = Instant::now();
    loop {
        match active(data) {
            Ok(status) => {
                let flink = gateway(&status)?;
                if flink.is_here() || flink.has_moved() {
                    return Ok(flink.clone());
                }
                let needs = judge(&status, wall_ms()).needs.into_iter();
                let mut needs = needs.filter(|need| {
                    need.kind.is_of_flink()
                        || need.session.as_deref() == Some(GATEWAY.as_str())
                        || flink.step == FlinkStep::Rest && need.kind != AlarmKind::DeadLetter
                });
                let need = needs.next().map(|need| format!("  {}. {}", need.text, need.advice));
                let now = [flink.step.to_string(), flink.words(), need.unwrap_or_default()];
                if now[0] != shown[0] || now != shown && Duration::from_secs(1) <= shown_at.elapsed() {
                    let changed = now.iter().zip(&shown).skip(1).filter(|(now, shown)| now != shown);
                    changed.filter(|(line, _)| !line.is_empty()).for_each(|(line, _)| print(line));
                    shown = now;
                    shown_at = Instant::now();
                }
                heard_at = Instant::now();
            }
            Err(Failure(exit, text)) if Duration::from_secs(60) < heard_at.elapsed() => {
                return Err(Failure(exit, format!("{text}. The move goes on wherever the node runs next")));
            }
            Err(_) => {}
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn cancel(data: &Path) -> Result<Exit, Failure> {
    if gateway(&active(data)?)?.is_here() {
        return Err(Failure(Exit::NotFound, "no move is under way".to_owned()));
    }
    give(data, order::CANCEL)?;
    let status = active(data)?;
    let flink = gateway(&status)?;
    if !flink.is_here() {
        return Err("It is too late to cancel: Flink has all states, and runs the functions."
            .to_owned()
            .into());
    }
    print(&format!("The application stays on the node:\n- {}", flink.findings.join("\n- ")));
    Ok(Exit::Done)
}

fn discard(FlinkMove { cancel, yes, data, .. }: &FlinkMove) -> Result<Exit, Failure> {
    if *cancel || *yes {
        return Err(Failure::usage("--discard goes with neither --yes nor --cancel"));
    }
    let status = active(data)?;
    let flink = gateway(&status)?;
    if !flink.has_restarted {
        return Err(Failure(Exit::NotFound, "no results of a restarted job are held back".to_owned()));
    }
    if !flink.has_moved() || flink.is_outdated {
        let text = "The move has not ended, or this node's data has gone back in time, so the held records \
                    include some that the node needs. Go on with `fogfun flink move --yes`.";
        return Err(text.to_owned().into());
    }
    give(data, order::DISCARD)?;
    let given_at = Instant::now();
    while gateway(&active(data)?)?.has_restarted {
        if Duration::from_secs(order::DISCARD_SECONDS_MAX + 1) < given_at.elapsed() {
            let text = "The results are still held back. Check that Kafka answers and that Flink's job is \
                        stopped, and run this again.";
            return Err(text.to_owned().into());
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    // A discard that a crash undid would hold the next job's results back again.
    give(data, order::COMMIT)?;
    print(
        "The held results are discarded. Now start the job from its last checkpoint before the wrong start, as \
         with `start.sh --from CHECKPOINT`. Do that even if the job has returned to it already: its results since \
         then were discarded too, and come again only that way.",
    );
    Ok(Exit::Done)
}

/// Returns once the gateway has committed what the order changes.
fn give(data: &Path, order: &str) -> Result<u64, Failure> {
    ask::count(data, &AdminRequest::Trigger { ingress: GATEWAY.to_string(), name: order.to_owned() })
}

fn active(data: &Path) -> Result<Status, Failure> {
    let status = of_running(data)?;
    if !status.node.serving {
        return Err(format!("{}; run this on the active board", judge(&status, wall_ms()).headline).into());
    }
    Ok(status)
}

fn gateway(status: &Status) -> Result<&FlinkStatus, Failure> {
    let missing =
        "the node's module.yaml has no document `fogfun.flink.v1/cluster`: add it, and restart the node";
    status.flink().ok_or_else(|| missing.to_owned().into())
}

/// How often the node is asked for its time (chosen).
const CLOCK_READINGS: usize = 5;

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_late_answer_of_the_node_does_not_shift_the_time_on_flink() {
        let runtime_ms = Cell::new(0);
        let wall_ms = || 1_000_000 + runtime_ms.get();
        // The first request and its answer are each held up for 3 s.
        let ask = || {
            let delay_ms = if runtime_ms.get() == 0 { 3_000 } else { 0 };
            let answer_ms = runtime_ms.get() + delay_ms;
            runtime_ms.set(answer_ms + delay_ms);
            Ok(answer_ms)
        };
        assert_eq!(measure_offset(wall_ms, ask).ok(), Some(1_000_000));
    }
}
