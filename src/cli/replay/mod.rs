//! The command `replay`: gets a stretch of a journal, and saves it or runs this folder's code over it.

mod lines;

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fogfun_core::admin::AdminRequest;
use fogfun_core::journal::GapCause;
use fogfun_host::commands;
use fogfun_host::journal::stretch::Stretch;
use fogfun_host::node::start::require_data;
use fogfun_host::process::clock::wall_ms;
use fogfun_host::storage::files::read_small;
use fogfun_module::{Application, Specification};
use fogfun_worker::replay::Side;

use super::arguments::Replay;
use super::temporary::TemporaryDirectory;
use super::{Exit, Failure, ask, deploy, load, print, print_error, span, words};
use crate::Module;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);
/// The file for `--save` that stands for the standard output.
const STANDARD_OUTPUT: &str = "-";

pub(super) fn replay(module: Module, arguments: &Replay) -> Result<Exit, Failure> {
    let Replay { file, since, until, on, save, accept, .. } = arguments;
    if file.is_some() && (since.is_some() || until.is_some() || on.is_some() || save.is_some()) {
        return Err(Failure::usage("a file is replayed whole: leave out --since, --until, --on and --save"));
    }
    if *accept && file.is_none() {
        return Err(Failure::usage("--accept needs a file: write one with `fogfun replay --save FILE`"));
    }
    let Some(path) = save else { return run(module, arguments) };
    if path != STANDARD_OUTPUT && path.exists() {
        return Err(format!("{} exists already: delete it, or choose another name", path.display()).into());
    }
    let stretch = stretch(arguments)?;
    let covered = covered(&stretch);
    let bytes = stretch.encode();
    if path == STANDARD_OUTPUT {
        io::stdout().write_all(&bytes)?;
    } else {
        write(path, &bytes)?;
        print(&format!(
            "Saved the calls {covered} in {} ({}).",
            path.display(),
            words::bytes(bytes.len() as u64)
        ));
    }
    Ok(Exit::Done)
}

fn run(module: Module, arguments: &Replay) -> Result<Exit, Failure> {
    let stretch = stretch(arguments)?;
    print_error(&format!("Replaying the calls {}. Nothing is published.", covered(&stretch)));
    print_error("A function that calls a service or switches a pin by itself will do so again.");
    let application = Arc::new(link(module, arguments)?);
    let mut new = arguments.accept.then(|| Stretch::new(stretch.span.clone()));
    let mut shown = Instant::now();
    let mut progress = |percent| {
        if shown.elapsed() >= PROGRESS_INTERVAL {
            print_error(&format!("{percent} % replayed"));
            shown = Instant::now();
        }
    };
    let scratch = TemporaryDirectory::guarded()?;
    let report =
        commands::replay::replay(&application, &stretch, new.as_mut(), &scratch.path, &mut progress)?;
    print(&lines::of_report(&report).join("\n"));
    if report.calls == 0 {
        return Err(nothing_recorded(&covered(&stretch)));
    }
    if let (Some(new), Some(path)) = (new, &arguments.file) {
        write(path, &new.encode())?;
        let has_failures = report.results.first.iter().any(|it| it.side == Side::New && it.result.is_err());
        let warning = if has_failures { ", INCLUDING THE DEAD LETTERS above" } else { "" };
        print(&format!("{} now expects the new results{warning}.", path.display()));
        return Ok(Exit::Done);
    }
    Ok(if report.has_differences() { Exit::Failed } else { Exit::Done })
}

/// Reads no password file, since a replay logs in nowhere.
fn link(module: Module, arguments: &Replay) -> Result<Application, Failure> {
    let (name, text) = load::module_text(module.embedded(), arguments.module.as_deref())?;
    let is_of_board = arguments.on.is_some() || arguments.file.is_some();
    let of_boards = if is_of_board { deploy::variables()? } else { Vec::new() };
    let variable = |name: &str| {
        let of_board = of_boards.iter().rfind(|(known, _)| known == name).map(|(_, value)| value.clone());
        std::env::var(name).ok().or(of_board)
    };
    let specification = Specification::parse(&name, &text, &variable);
    let linked = specification.and_then(|it| Application::link(module, it.with_zone_file(&read_small)));
    Ok(linked.map_err(|errors| errors.to_string())?)
}

fn stretch(arguments: &Replay) -> Result<Stretch, Failure> {
    if let Some(path) = &arguments.file {
        let bytes = fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
        return Ok(Stretch::decode(&bytes).map_err(|error| format!("{}: {error}", path.display()))?);
    }
    let [since, until] = span::parse(arguments.since.as_deref(), arguments.until.as_deref())?;
    if let Some(board) = &arguments.on {
        return fetch(board, [("--since", since), ("--until", until)]);
    }
    require_data(&arguments.data)?;
    let wanted_end = until.unwrap_or(u64::MAX).min(wall_ms());
    // If the node cannot write its newest calls, the stretch ends early.
    ask::running(&arguments.data, &AdminRequest::JournalFlush)?;
    let stretch = Stretch::of_journal(&arguments.data, since.unwrap_or(0)..=until.unwrap_or(u64::MAX))?;
    if stretch.span.is_empty() {
        return Err(nothing_recorded(&span::words(since, until)));
    }
    if *stretch.span.end() < wanted_end && !stretch.ends_with_stop() {
        print_error(&span::gap(*stretch.span.end(), wanted_end, GapCause::Interrupted.text()));
    }
    Ok(stretch)
}

/// Passes the times as Unix seconds, because the board may have another time zone.
fn fetch(board: &str, times: [(&str, Option<u64>); 2]) -> Result<Stretch, Failure> {
    let mut line = format!("replay --save {STANDARD_OUTPUT}");
    for (option, unix_ms) in times {
        if let Some(unix_ms) = unix_ms {
            line += &format!(" {option} {:010}.{:03}", unix_ms / 1000, unix_ms % 1000);
        }
    }
    let mut bytes = Vec::new();
    deploy::on::output(board, &line.split(' ').collect::<Vec<_>>(), &mut bytes)?;
    Ok(Stretch::decode(&bytes).map_err(|error| format!("{board}: {error}"))?)
}

fn covered(stretch: &Stretch) -> String {
    span::words(Some(*stretch.span.start()), Some(*stretch.span.end()))
}

fn nothing_recorded(span: &str) -> Failure {
    let text =
        format!("this board's journal has no call to replay {span}; in a cluster, each board has its own");
    Failure(Exit::NotFound, text)
}

/// Replaces a file whole or not at all. It says what people did at home, so only its owner may read it.
fn write(path: &Path, bytes: &[u8]) -> Result<(), String> {
    let partial = path.with_added_extension("partial");
    let opened = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&partial);
    let written = opened.and_then(|mut file| file.write_all(bytes)).and_then(|()| fs::rename(&partial, path));
    written.map_err(|error| format!("{}: {error}", path.display()))
}
