//! The command `replay`: gets the calls from a node's journal, and saves them or runs this folder's code on
//! them.

mod conversion;
mod lines;
mod shell;

use std::fs;
use std::io::{self, Write};
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fogfun_disk::files::{read_small, replace_file_with};
use fogfun_journal::recording::{ChecksumWriter, Recording};
use fogfun_module::{Application, Specification};
use fogfun_worker::replay::ComparisonSide;

use super::deploy;
use crate::Module;
use crate::cli::application::environment::DRY_RUN_VARIABLE;
use crate::cli::application::load;
use crate::cli::application::temporary::TemporaryDirectory;
use crate::cli::arguments::Replay;
use crate::cli::display::terminal::fit;
use crate::cli::display::{span, words};
use crate::cli::node::excerpt::{STANDARD_OUTPUT, excerpt, nothing_recorded};
use crate::cli::{Exit, Failure, print, print_error};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(3);

pub(crate) fn replay(module: Module, arguments: &Replay) -> Result<Exit, Failure> {
    let Replay { file, since, until, on, save, accept, .. } = arguments;
    if file.is_some() && (since.is_some() || until.is_some() || on.is_some() || save.is_some()) {
        return Err(Failure::usage(
            "a file is always replayed completely: leave out --since, --until, --on and --save",
        ));
    }
    if *accept && file.is_none() {
        return Err(Failure::usage("--accept needs a file: write one with `fogfun replay --save FILE`"));
    }
    let Some(path) = save else { return run(module, arguments) };
    if path != STANDARD_OUTPUT && path.exists() {
        return Err(format!("{} exists already: delete it, or choose another name", path.display()).into());
    }
    if path == STANDARD_OUTPUT {
        copy(arguments, &mut io::stdout().lock())?;
        return Ok(Exit::Done);
    }
    let mut said = String::new();
    write(path, &mut |file| {
        let (span, bytes) = copy(arguments, file)?;
        said = format!("Saved the calls {} in {} ({}).", covered(&span), path.display(), words::bytes(bytes));
        Ok(())
    })?;
    print(&said);
    Ok(Exit::Done)
}

fn run(module: Module, arguments: &Replay) -> Result<Exit, Failure> {
    let recording = recording(arguments)?;
    print_error(&format!("Replaying the calls {}. Nothing is published.", covered(&recording.span)));
    print_error("A function that calls a service or switches a pin by itself will do so again.");
    print_error(&format!("To prevent that, let it check the variable {DRY_RUN_VARIABLE}, which is now 1."));

    let application = Arc::new(link(module, arguments)?);
    let mut new = arguments.accept.then(|| Recording::new(recording.span.clone()));
    let mut shown = Instant::now();
    let mut progress = |percent| {
        if shown.elapsed() >= PROGRESS_INTERVAL {
            print_error(&format!("{percent} % replayed"));
            shown = Instant::now();
        }
    };

    let scratch = TemporaryDirectory::guarded()?;
    let (report, notes) =
        shell::replay(&application, &recording, new.as_mut(), &scratch.path, &mut progress)?;

    print(&lines::format_report(&report).join("\n"));
    notes.iter().for_each(|note| print(&fit(note, usize::MAX)));
    if report.gaps.count + report.busy.count + report.calls_left_out > 0 {
        print("The calls in the gaps were not compared, so the new code may differ there.");
    }
    if report.calls == 0 {
        return Err(nothing_recorded(&covered(&recording.span)));
    }

    if let (Some(new), Some(path)) = (&mut new, &arguments.file) {
        write(path, &mut |file| Ok(new.save(file)?))?;
        let has_failures =
            report.results.first.iter().any(|it| it.side == ComparisonSide::New && it.result.is_err());
        let warning = if has_failures { ", INCLUDING THE DEAD LETTERS above" } else { "" };
        print(&format!("{} now expects the new results{warning}.", path.display()));
        return Ok(Exit::Done);
    }
    Ok(if report.has_differences() { Exit::Failed } else { Exit::Done })
}

/// Loads the application to replay. It reads no password file, since a replay connects to no broker.
fn link(module: Module, arguments: &Replay) -> Result<Application, Failure> {
    let (name, text) = load::module_text(&module.built_in(), arguments.module.as_deref())?;
    let specification = Specification::parse(&name, &text, &|name| std::env::var(name).ok());
    let linked = specification.and_then(|it| Application::link(module, it.with_zone_file(&read_small)));
    Ok(linked.map_err(|errors| errors.to_string())?)
}

fn recording(arguments: &Replay) -> Result<Recording, Failure> {
    if let Some(path) = &arguments.file {
        let bytes = fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
        return Ok(Recording::decode(&bytes).map_err(|error| format!("{}: {error}", path.display()))?);
    }
    let Some(board) = &arguments.on else { return Ok(excerpt(arguments)?.read()) };
    let mut bytes = Vec::new();
    fetch(board, arguments, &mut bytes)?;
    Ok(Recording::decode(&bytes).map_err(|error| format!("{board}: {error}"))?)
}

/// Streams the recorded calls from the journal, here or on the board of `--on`, into `to`. Returns the period
/// that they cover and their size in bytes.
fn copy(arguments: &Replay, to: &mut dyn Write) -> Result<(RangeInclusive<u64>, u64), Failure> {
    let mut checker = ChecksumWriter::new(to);
    match &arguments.on {
        Some(board) => fetch(board, arguments, &mut checker)?,
        None => excerpt(arguments)?.save(&mut checker)?,
    }
    let source = arguments.on.as_deref().unwrap_or("the journal");
    Ok((checker.span().map_err(|error| format!("{source}: {error}"))?, checker.bytes))
}

/// Fetches the recorded calls from `board` over SSH. `--since` and `--until` are passed as Unix seconds,
/// because the board may have another time zone.
fn fetch(board: &str, arguments: &Replay, to: &mut dyn Write) -> Result<(), Failure> {
    let [since, until] = span::parse(arguments.since.as_deref(), arguments.until.as_deref())?;
    let mut line = format!("replay --save {STANDARD_OUTPUT}");
    for (option, unix_ms) in [("--since", since), ("--until", until)] {
        if let Some(unix_ms) = unix_ms {
            line += &format!(" {option} {:010}.{:03}", unix_ms / 1000, unix_ms % 1000);
        }
    }
    deploy::on::output(board, &line.split(' ').collect::<Vec<_>>(), to)
}

fn covered(span: &RangeInclusive<u64>) -> String {
    span::words(Some(*span.start()), Some(*span.end()))
}

/// Replaces a file atomically. A recording may show what people did at home, so only its owner may read it.
fn write(path: &Path, content: &mut dyn FnMut(&mut dyn Write) -> Result<(), Failure>) -> Result<(), Failure> {
    let mut failure = None;
    let written = replace_file_with(path, &mut |file| {
        failure = content(file).err();
        if failure.is_some() { Err(io::ErrorKind::Other.into()) } else { Ok(()) }
    });
    written.map_err(|error| failure.unwrap_or_else(|| format!("{}: {error}", path.display()).into()))
}
