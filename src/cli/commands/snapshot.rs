//! The command `snapshot`: the whole state in one file, or in a stream for a container without a shell.

use std::fs::File;
use std::io::{BufRead, IsTerminal, Read, Write};
use std::os::fd::AsFd;
use std::path::Path;

use fogfun_core::admin::wording::shell_quoted;
use fogfun_core::connector::flink_move::{MovePhase, is_phase_key};
use fogfun_core::state::frame::take_record;
use fogfun_core::state::key::Key;
use fogfun_host::node::snapshot::{IncomingSnapshot, ReadError};
use fogfun_host::snapshots::place::Destination;
use fogfun_host::snapshots::{self, RestoreOutcome};
use fogfun_module::RestoreImpact;
use fogfun_process::clock::{LocalTime, wall_ms};

use crate::cli::arguments::{STANDARD_STREAM, SnapshotCommand};
use crate::cli::display::words::{bytes, clock_with_seconds, count, grouped};
use crate::cli::node::ask::table;
use crate::cli::node::data::{is_step_of_deploy, with_data};
use crate::cli::{Exit, Failure, print};

pub(crate) fn snapshot(command: &SnapshotCommand) -> Result<Exit, Failure> {
    match command {
        SnapshotCommand::Create(arguments) => {
            let lacks = match arguments.place.as_str() {
                STANDARD_STREAM => create_on_standard_output(&arguments.data)?,
                place => create_in(&Destination::parse(place)?, &arguments.data)?,
            };
            if let Some(lacks) = lacks {
                let text = format!("the snapshot is incomplete, so keep your older ones: {lacks}");
                return Err(Failure(Exit::Degraded, text));
            }
        }
        SnapshotCommand::List(arguments) => {
            list(&Destination::parse(arguments.place.as_deref().unwrap_or("."))?)?
        }
        SnapshotCommand::Inspect(arguments) => return read(&arguments.file, inspect),
        SnapshotCommand::Restore(arguments) => {
            let RestoreOutcome { lacks, has_moved, impact } =
                read(&arguments.file, |input, file| Ok(snapshots::restore(input, file, &arguments.data)?))?;

            if !is_step_of_deploy() {
                print(&format!("{} has the state of the snapshot: start the node", arguments.data.display()));
            }
            print_impact(&impact, &arguments.data);
            if has_moved {
                let go_on = with_data("fogfun flink move --yes", &arguments.data);
                print(&format!(
                    "the application runs on Flink, whose state is not restored: results since the snapshot \
                     will repeat, and records may count twice\n\
                     the node forwards no messages until you run `{go_on}`"
                ));
            }
            if let Some(lacks) = lacks {
                let accept = with_data("fogfun doctor --accept", &arguments.data);
                print(&format!(
                    "the snapshot is incomplete: {lacks}\nthe node is degraded until you run `{accept}`"
                ));
            }
        }
    }
    Ok(Exit::Done)
}

fn print_impact(impact: &RestoreImpact, data: &Path) {
    print("all records that the node received or queued after this snapshot are lost, and cannot be counted");
    for queue in &impact.lost {
        let records = count(queue.records, "queued record");
        print(&format!("the listener's client `{}` loses {records}", queue.client_id.escape_debug()));
    }
    if impact.repeated > 0 {
        let results = count(impact.repeated, "result");
        print(&format!("the node sends {results} from the snapshot, which may have been delivered already"));
    }
    if impact.needs_acceptance() {
        let accept = with_data("fogfun doctor --accept", data);
        print(&format!("`status` reports this until you run `{accept}` while the node runs"));
    }
}

/// Saves a snapshot in `place`, and prints its name. If it is incomplete, returns what is missing from it.
fn create_in(place: &Destination, data: &Path) -> Result<Option<String>, Failure> {
    let saved = place.save(IncomingSnapshot::open(&mut snapshots::request(data)?)?)?;
    print(&place.show(&saved.name));
    Ok(saved.lacks)
}

/// Writes a snapshot to standard output, each block once it is verified. If the snapshot is incomplete,
/// returns what is missing from it.
fn create_on_standard_output(data: &Path) -> Result<Option<String>, Failure> {
    let stdout = std::io::stdout();
    if stdout.is_terminal() {
        return Err(Failure::usage(format!(
            "standard output is a terminal: add `> FILE`. {WITHOUT_TERMINAL}"
        )));
    }
    let failed = |error: std::io::Error| format!("standard output: {error}; the snapshot is incomplete");
    let mut output = File::from(stdout.as_fd().try_clone_to_owned().map_err(failed)?);
    let mut input = snapshots::request(data)?;
    let lacks = match IncomingSnapshot::open(&mut input)?.read(&mut |block, _| output.write_all(block)) {
        Err(ReadError::NotTaken(error)) => return Err(failed(error).into()),
        read => read?,
    };
    if output.metadata().is_ok_and(|output| output.is_file()) {
        output.sync_all().map_err(failed)?;
    }
    Ok(lacks)
}

/// Opens a snapshot, and passes it to `take` with a name for errors.
fn read<T>(file: &str, take: impl FnOnce(&mut dyn Read, &str) -> Result<T, Failure>) -> Result<T, Failure> {
    if file != STANDARD_STREAM {
        if Path::new(file).is_dir() {
            let list = format!("fogfun snapshot list {}", shell_quoted(file));
            return Err(format!("`{file}` is a directory: name one of the files that `{list}` shows").into());
        }
        let (place, name) = Destination::from_text(file)?;
        let mut input = place.open(&name)?;
        return take(&mut *input, file);
    }
    let mut stdin = std::io::stdin().lock();
    if stdin.is_terminal() {
        return Err(Failure::usage(format!(
            "standard input is a terminal: add `< FILE`. {WITHOUT_TERMINAL}"
        )));
    }
    if stdin.fill_buf().is_ok_and(<[u8]>::is_empty) {
        let text = "standard input is empty: add `< FILE`. `kubectl` and `docker` pass it on only with `-i`";
        return Err(text.to_owned().into());
    }
    take(&mut stdin, "standard input")
}

const WITHOUT_TERMINAL: &str = "Run `kubectl` or `docker` without `-t`, since a terminal changes the bytes";

fn list(place: &Destination) -> Result<(), Failure> {
    let mut rows = Vec::new();
    for (name, size) in place.list()? {
        let mut input = place.open(&name)?;
        let mut row = match IncomingSnapshot::open(&mut *input) {
            Ok(IncomingSnapshot { head, position, .. }) => {
                let note = head.lacks.map(|_| "incomplete".to_owned());
                [made(head.made_ms), grouped(position.entry), bytes(size)].into_iter().chain(note).collect()
            }
            Err(error) => vec![error.to_string()],
        };
        drop(input);
        row.insert(0, name);
        rows.push(row);
    }
    print(&table(&["FILE", "MADE", "INDEX", "SIZE", ""], &rows));
    Ok(())
}

fn inspect(input: &mut dyn Read, file: &str) -> Result<Exit, Failure> {
    describe(input, file, &mut print)
}

/// Reads and verifies the whole snapshot, and passes on the lines that describe its contents.
pub(crate) fn describe(
    input: &mut dyn Read,
    file: &str,
    print: &mut dyn FnMut(&str),
) -> Result<Exit, Failure> {
    let incoming = IncomingSnapshot::open(input).map_err(|error| format!("{file}: {error}"))?;
    let when = made(incoming.head.made_ms);
    let identity = incoming.head.identity;
    let entry = grouped(incoming.position.entry);
    let epoch = incoming.position.epoch;
    print(&format!("made   {when}\nnode   {identity:016x}\nindex  {entry}, epoch {epoch}"));

    let mut size = 0;
    let mut phase = MovePhase::Here;
    let mut functions = std::collections::BTreeMap::<String, u64>::new();
    let mut sessions = std::collections::BTreeSet::new();
    let mut last = Vec::new();
    let lacks = incoming
        .read(&mut |block, part| {
            size += block.len() as u64;
            let mut records = &part.records[..];
            while let Some((key, value)) = take_record(&mut records) {
                if is_phase_key(key) {
                    phase = MovePhase::decode(value.unwrap_or_default());
                }
                if let Some(Key::Session { id }) = Key::decode(key) {
                    sessions.insert(id.to_owned());
                }
                // The states of one address are adjacent.
                if let Some(Key::State { id, function_type, .. }) = Key::decode(key)
                    && last != [id, function_type]
                {
                    last = vec![id.to_owned(), function_type.to_owned()];
                    *functions.entry(function_type.to_owned()).or_default() += 1;
                }
            }
            Ok(())
        })
        .map_err(|error| format!("{file}: {error}"))?;

    match phase {
        MovePhase::Here => {}
        MovePhase::Resting => print("flink  a move was under way; a restore cancels it"),
        MovePhase::Leaving | MovePhase::Away => {
            print("flink  moved: Flink has the states and timers, so those in this snapshot are outdated")
        }
    }
    for (function, ids) in functions {
        print(&format!("state  {function}: {}", count(ids, "id")));
    }
    for session in sessions {
        print(&format!("mqtt   {session}"));
    }

    let whole = lacks.as_ref().map_or_else(|| "yes".to_owned(), |lacks| format!("no: {lacks}"));
    print(&format!("size   {}\nintact {whole}", bytes(size)));
    Ok(if lacks.is_some() { Exit::Degraded } else { Exit::Done })
}

/// Extracts the names of function types, ingresses and egresses from the output of [`describe`]. It parses
/// text, because that output may come from a board over SSH.
pub(crate) fn names_in(description: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for line in description.lines() {
        if let Some(state) = line.strip_prefix("state  ") {
            names.extend(state.rsplit_once(": ").map(|(function, _)| function));
        }
        names.extend(line.strip_prefix("mqtt   "));
    }
    names
}

fn made(at_ms: u64) -> String {
    clock_with_seconds(LocalTime::from_wall_ms(at_ms), LocalTime::from_wall_ms(wall_ms()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_refused_with_the_command_that_lists_its_snapshots() {
        let Failure(_, text) = read(".", |_, _| Ok(())).unwrap_err();
        assert_eq!(text, "`.` is a directory: name one of the files that `fogfun snapshot list .` shows");
    }
}
