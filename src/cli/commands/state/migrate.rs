//! The commands `state rename` and `state delete --all-ids`: begin a migration, and follow it to its end.
//!
//! The node does the work, so a migration that has started finishes even if this command exits.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use fogfun_core::admin::wording::shell_quoted;
use fogfun_core::admin::{Action, AdminReply, AdminRequest, IncompleteReasons, Migration, MigrationStatus};
use fogfun_host::node::start;
use fogfun_module::BoardProfile;

use super::declarations;
use crate::cli::arguments::{StateDelete, StateRename};
use crate::cli::commands::timers;
use crate::cli::display::terminal::{can_draw, put, redraw};
use crate::cli::display::words::count;
use crate::cli::node::addresses::class_of;
use crate::cli::node::ask;
use crate::cli::node::data::with_data;
use crate::cli::{Exit, Failure, print, print_error};

pub(crate) fn rename(arguments: StateRename) -> Result<Exit, Failure> {
    let StateRename { function_type, names, replace, data } = arguments;
    let (name, to) = match &names[..] {
        [to] => (None, to.clone()),
        [name, to] => (Some(name.clone()), to.clone()),
        _ => return Err(Failure::usage("expected OLD_TYPE NEW_TYPE, or TYPE OLD_NAME NEW_NAME")),
    };
    let migration = Migration { function_type, name, action: Action::Rename { to, replace } };
    let status = run(&data, &migration)?;
    let changed = status.changed;
    let mut moved = Vec::new();
    if changed.entries > 0 {
        moved.push(format!("the states of {}", count(changed.ids, "id")));
    }
    let others =
        [(changed.timers, "timer"), (changed.messages, "message"), (changed.dead_letters, "dead letter")];
    moved.extend(others.iter().filter(|(number, _)| *number > 0).map(|(number, of)| count(*number, of)));
    if moved.is_empty() {
        return report_no_states(&migration, &status);
    }
    declarations::follow(&data, &migration);
    print(&format!("moved: {}", moved.join(", ")));
    if status.found.conflicts > 0 {
        print(&format!("replaced: {}", count(status.found.conflicts, "state")));
    }
    Ok(Exit::Done)
}

/// Runs `state delete --all-ids`. Without `--yes` it only counts the ids that have such states, and prints
/// the commands to delete or rename them.
pub(crate) fn delete_for_all_ids(arguments: StateDelete) -> Result<Exit, Failure> {
    let StateDelete { function_type, mut names, yes, data, .. } = arguments;
    let name = names.pop();
    if !names.is_empty() {
        return Err(Failure::usage("--all-ids takes no id: expected TYPE, or TYPE NAME"));
    }
    let action = if yes { Action::Delete } else { Action::Count };
    let migration = Migration { function_type, name, action };
    let status = run(&data, &migration)?;
    if yes {
        return report_deletion(&data, &migration, &status);
    }
    let ids = status.found.ids;
    if ids == 0 {
        return report_no_states(&migration, &status);
    }
    let to = if migration.name.is_some() { "NEW_NAME" } else { "NEW_TYPE" };
    let command = |action| with_data(&Migration { action, ..migration.clone() }.command(), &data);
    print(&format!("found: the states of {}", count(ids, "id")));
    if migration.name.is_none() {
        let names = stored_names(&data, &migration.function_type)?;
        print(&format!("all of these would go: {}", Vec::from_iter(names).join(", ")));
        let one = Migration { name: Some("NAME".to_owned()), ..migration.clone() };
        print(&format!("to see what only one of them has: {}", with_data(&one.command(), &data)));
    }
    print(&format!("to delete them permanently: {}", command(Action::Delete)));
    print(&format!("to rename them: {}", command(Action::Rename { to: to.to_owned(), replace: false })));
    if let Some(command) = command_for_objects(&data, &migration) {
        print(&format!("to remove the objects, with their timers, topics and entities: {command}"));
    }
    Ok(Exit::Done)
}

fn stored_names(data: &Path, function_type: &str) -> Result<BTreeSet<String>, Failure> {
    let mut names = BTreeSet::new();
    let mut after = None;
    loop {
        let request = AdminRequest::StoredStates { after, only: Some(function_type.to_owned()) };
        let AdminReply::StoredStates { states, next } = ask::reply(data, &request)? else {
            return Err(ask::unexpected());
        };

        names.extend(states.into_iter().filter_map(|stored| stored.name));
        if next.is_none() {
            return Ok(names);
        }
        after = next;
    }
}

/// Counts the ids that have this state of a function type, or any of its states.
pub(crate) fn count_ids(data: &Path, function_type: &str, name: Option<&str>) -> Result<u64, Failure> {
    let migration = Migration {
        function_type: function_type.to_owned(),
        name: name.map(str::to_owned),
        action: Action::Count,
    };
    Ok(run(data, &migration)?.found.ids)
}

/// Returns the command that removes the objects, if the migration is about all states of a class.
fn command_for_objects(data: &Path, migration: &Migration) -> Option<String> {
    if migration.name.is_some() || class_of(data, &migration.function_type).is_none() {
        return None;
    }
    let function_type = shell_quoted(&migration.function_type);
    Some(with_data(&format!("fogfun state delete {function_type} --all-objects --yes"), data))
}

fn report_deletion(data: &Path, migration: &Migration, status: &MigrationStatus) -> Result<Exit, Failure> {
    let ids = status.changed.ids;
    if ids > 0 {
        print(&format!("deleted: the states of {}", count(ids, "id")));
    }
    report_left(data, migration)?;
    if ids == 0 {
        return report_no_states(migration, status);
    }
    if let Some(command) = command_for_objects(data, migration) {
        print("any retained topics and Home Assistant entities of these ids stay");
        print(&format!("to remove each object that has a state or a timer, with its topics: {command}"));
    }
    if let Some(topic) = topic_of_field(data, migration) {
        print_error(&format!(
            "warning: the deleted values stay retained on {topic} until each object publishes the field again"
        ));
    }
    Ok(Exit::Done)
}

/// Returns the field's topic, if the migration is about a published field.
fn topic_of_field(data: &Path, migration: &Migration) -> Option<String> {
    let class = class_of(data, &migration.function_type)?;
    class.field(migration.name.as_deref()?)?.topic.clone()
}

/// Prints what a deletion has left. `check` keeps warning of the removed type until no timers or messages are
/// left either, which may take a repeated command that finds no states.
pub(crate) fn report_left(data: &Path, migration: &Migration) -> Result<(), Failure> {
    let left = if migration.name.is_none() { waiting_for(data, &migration.function_type)? } else { None };
    if let Some(left) = left {
        let command =
            |verb| with_data(&format!("fogfun {verb} {}", shell_quoted(&migration.function_type)), data);
        print(&format!("left: {left}"));
        print(&format!("to see when the timers are due: {}", command("timers")));
        print(&format!(
            "to delete the messages, and timers that are due: {}",
            command("messages drop --yes")
        ));
    } else {
        declarations::follow(data, migration);
    }
    Ok(())
}

/// Describes the timers and messages of a function type, if it has any.
fn waiting_for(data: &Path, function_type: &str) -> Result<Option<String>, Failure> {
    // Timers are counted first, so a timer that fires in between is counted as a message.
    let mut lacks = ask::ReplyCaveats::default();
    let page = timers::read(data, Some(function_type), None, None, COUNTED_TIMERS_MAX, &mut lacks)?;
    let request = AdminRequest::MessageCount { function_type: function_type.to_owned(), id: None };
    let messages = ask::count(data, &request)?;
    if page.timers.is_empty() && messages == 0 {
        return Ok(None);
    }
    let at_least = if page.next.is_some() { "at least " } else { "" };
    let timers = count(page.timers.len() as u64, "timer");
    Ok(Some(format!("{at_least}{timers} and {}", count(messages, "message"))))
}

fn report_no_states(migration: &Migration, status: &MigrationStatus) -> Result<Exit, Failure> {
    if !status.has_freed_name {
        return Err(not_found(migration));
    }
    print("freed: the old name of an earlier rename had no states, and can be used again");
    Ok(Exit::Done)
}

fn not_found(Migration { function_type, name, .. }: &Migration) -> Failure {
    let text = match name {
        Some(name) => format!("no id of {function_type} has a state `{name}`"),
        None => format!("no id of {function_type} has a state"),
    };
    Failure(Exit::NotFound, format!("{text}; `fogfun state list` shows the stored states"))
}

/// Runs a migration on the running node, or else directly on the data directory, and returns its final
/// status.
fn run(data: &Path, migration: &Migration) -> Result<MigrationStatus, Failure> {
    let begin = AdminRequest::Migrate { migration: migration.clone() };
    let command = migration.command();
    if ask::running(data, &AdminRequest::Status)?.is_none() {
        let first = begin.clone();
        let client = move |ask: &dyn Fn(AdminRequest) -> Option<String>| {
            follow(first, &command, &|request| ask(request).ok_or_else(|| "no answer".to_owned().into()))
        };
        return start::with_offline_node(BoardProfile::default(), data, &begin, client)?.0;
    }
    follow(begin, &command, &|request| match ask::running(data, &request) {
        Ok(Some(line)) => Ok(line),
        Ok(None) => Err(format!("the node has stopped. {GOES_ON}").into()),
        Err(Failure(exit, text)) => Err(Failure(
            exit,
            format!("{text}. If the change has started, the node continues it without this command"),
        )),
    })
}

/// Starts a migration with the request `begin`, and shows its progress until it finishes. `command` is its
/// command line, and `ask` sends a request and returns the reply.
fn follow(
    begin: AdminRequest,
    command: &str,
    ask: &dyn Fn(AdminRequest) -> Result<String, Failure>,
) -> Result<MigrationStatus, Failure> {
    let mut progress = ProgressDisplay::new();
    let mut status = decode(&ask(begin)?, command)?;
    while status.is_running {
        if let Some(problem) = &status.problem {
            return Err(format!("{problem}. {GOES_ON}").into());
        }
        progress.show(&status);
        std::thread::sleep(POLL_INTERVAL);
        status = decode(&ask(AdminRequest::MigrationProgress)?, command)?;
    }
    match status.problem.take() {
        Some(refusal) => Err(refusal.into()),
        None => Ok(status),
    }
}

fn decode(line: &str, command: &str) -> Result<MigrationStatus, Failure> {
    let mut lacks = IncompleteReasons::default();
    match lacks.take(AdminReply::decode(line.as_bytes())?) {
        Some(AdminReply::Migration { status: Some(status) }) if status.command == command => Ok(*status),
        Some(AdminReply::Migration { .. }) => {
            Err(format!("the node has restarted, or has begun another change. {GOES_ON}").into())
        }
        Some(AdminReply::Error { text }) => Err(text.into()),
        Some(_) => Err(ask::unexpected()),
        None => Err(Failure(Exit::Degraded, lacks.text().unwrap_or_default())),
    }
}

/// Shows a migration's progress: on a terminal as one line that is redrawn and finally erased, and otherwise
/// as a new line every few seconds.
struct ProgressDisplay {
    shown_at: Instant,
    is_drawn: bool,
}

impl ProgressDisplay {
    fn new() -> Self {
        Self { shown_at: Instant::now(), is_drawn: false }
    }

    fn show(&mut self, status: &MigrationStatus) {
        if can_draw() {
            put(&redraw(&[status.progress()], usize::from(self.is_drawn)));
            self.is_drawn = true;
        } else if self.shown_at.elapsed() >= LINE_INTERVAL {
            print(&status.progress());
            self.shown_at = Instant::now();
        }
    }
}

impl Drop for ProgressDisplay {
    fn drop(&mut self) {
        if self.is_drawn {
            put(&redraw(&[], 1));
        }
    }
}

const GOES_ON: &str = "Either nothing was changed, or the node finishes the change as soon as it can: \
                       check with `fogfun status`";
/// The most timers that are counted when reporting what a deletion has left. Chosen: one page of a list.
const COUNTED_TIMERS_MAX: u32 = 100;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The time between two lines of progress if the output is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(2);
