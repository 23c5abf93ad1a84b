//! The command `status`: is all well, and if not, what should the operator do? The exit code is 4 if the node
//! is degraded or stalled. `--healthy` is the check for service managers, and `--ready` that for rollouts.

mod all_values;
mod http;

use std::io::{self, IsTerminal};
use std::path::Path;

use fogfun_advice::copies::{ReplicaSummary, computes, copies};
use fogfun_advice::health::{HealthReport, Problem, THIS_BOARD, judge, results_waiting};
use fogfun_advice::health_check;
use fogfun_advice::methods::describe_skips;
use fogfun_advice::probes::{StatusOutcome, readiness};
use fogfun_advice::processes::{summarise_processes, summarise_replicas};
use fogfun_advice::sites;
use fogfun_core::admin::DeadLetterKind;
use fogfun_core::admin::status::{ClusterStatus, JournalStatus};
use fogfun_core::admin::wording::shell_quoted;
use fogfun_core::admin::{AdminRequest, LISTENER_NAME, Status};
use fogfun_host::operator::page_key;
use fogfun_host::ram;
use fogfun_process::clock::{LocalTime, wall_ms};
use fogfun_process::logger::printable;

use self::all_values::print_all;
use crate::cli::display::terminal::{BOLD, ColourMode, FAINT, RED, paint, put, size, wrap};
use crate::cli::display::words::{bytes, clock, count, duration, grouped, is_or_are};
use crate::cli::node::ask;
use crate::cli::node::data::{addressed_as, with_data, with_data_in};
use crate::cli::{Exit, Failure, arguments, print};

pub(crate) fn status(arguments: &arguments::Status) -> Result<Exit, Failure> {
    if arguments.ready && (arguments.healthy || arguments.serves) {
        return Err(Failure::usage("--ready is a separate check: leave out --healthy and --serves"));
    }
    if arguments.ready {
        let observation = StatusOutcome::Answered(Box::new(ask_running_node(&arguments.data)?));
        print(&readiness(&observation)?);
        return Ok(Exit::Done);
    }
    if arguments.healthy || arguments.serves {
        return healthy(arguments);
    }

    let (line, source) = ask::line_and_source(&arguments.data, &AdminRequest::Status)?;
    let is_running = source == ask::ReplySource::Running;
    let status = Status::decode(&line)?;

    let mut report = judge(&status, wall_ms());
    let has_obstacles = status.node.cluster.as_ref().is_some_and(ClusterStatus::has_obstacles);
    let is_degraded =
        status.node.degraded.is_some() || has_obstacles || report.problems.iter().any(Problem::is_of_board);
    let exit = if is_degraded || is_running && report.is_stalled() { Exit::Degraded } else { Exit::Done };

    if arguments.json {
        print(&line);
        return Ok(exit);
    }

    if !is_running {
        report.headline = headline_without_node(&arguments.data);
    }
    let colour = ColourMode::choose();
    let problems_max = if arguments.all { usize::MAX } else { PROBLEMS_MAX };
    let mut lines = answer_for_terminal(&report, &arguments.data, problems_max);

    let mut rows = rows(&status, is_running);
    for (_, text) in &mut rows {
        *text = with_data_in(text, &arguments.data);
    }
    if !is_running {
        rows.push(("Storage", format!("not checked: {}", with_data("fogfun doctor", &arguments.data))));
    }
    if ram::holds(&arguments.data) {
        let command = with_data("fogfun doctor", &arguments.data);
        rows.insert(0, ("Data", format!("in RAM, so a reboot erases all state: {command}")));
    }
    // The link has the page's key, and output that does not go to a terminal may end in a log.
    if io::stdout().is_terminal() {
        rows.extend(page_rows(&status, &arguments.data));
    }
    lines.extend(
        rows.iter()
            .map(|(name, text)| format!("{}{text}", paint(&format!("{name:<NAME_CHARS$}"), FAINT, colour))),
    );

    if !arguments.all {
        let command = with_data("fogfun status --all", &arguments.data);
        lines.push(format!("{}{command}", paint("More       ", FAINT, colour)));
    }

    put(&format!("{}\n", lines.join("\n")));
    if arguments.all {
        print_all(&serde_json::from_slice(line.as_bytes()).unwrap_or_default());
    }
    Ok(exit)
}

pub(crate) fn headline_without_node(data: &Path) -> String {
    format!("No node runs on the directory `{}`", data.display())
}

pub(crate) fn answer_for_terminal(report: &HealthReport, data: &Path, problems_max: usize) -> Vec<String> {
    answer(report, data, problems_max, size().0.min(LINE_CHARS_MAX), ColourMode::choose())
}

/// Formats the headline and each problem: what is wrong, since when, and what to do.
pub(crate) fn answer(
    report: &HealthReport,
    data: &Path,
    problems_max: usize,
    width: usize,
    colour: ColourMode,
) -> Vec<String> {
    let mut lines = vec![paint(&report.headline, BOLD, colour), String::new()];
    let now = LocalTime::from_wall_ms(wall_ms());
    for problem in report.problems.iter().take(problems_max) {
        let mark = paint("!", RED, colour);
        let describe = wrap(&with_data_in(&describe(problem, now), data), width.saturating_sub(INDENT.len()));
        lines.extend(describe.iter().enumerate().map(|(at, line)| match at {
            0 => format!("{mark} {line}"),
            _ => format!("{INDENT}{line}"),
        }));
        let mut advice = wrap(&with_data_in(problem.advice, data), width.saturating_sub(INDENT.len()));
        // A command has its own line and is never wrapped, so that it can be copied.
        advice.extend(problem.command.as_deref().map(|command| with_data(command, data)));
        lines.extend(advice.iter().map(|line| format!("{INDENT}{}", paint(line.trim_end(), FAINT, colour))));
    }
    if report.problems.len() > problems_max {
        let command = with_data("fogfun status --all", data);
        lines.push(format!("{INDENT}and {} more: {command}", report.problems.len() - problems_max));
    }
    if !report.problems.is_empty() {
        lines.push(String::new());
    }
    lines
}

fn describe(problem: &Problem, now: LocalTime) -> String {
    match problem.since_ms {
        Some(since) => format!("{} (since {})", problem.text, clock(LocalTime::from_wall_ms(since), now)),
        None => problem.text.clone(),
    }
}

/// The summary below the problems.
fn rows(status: &Status, is_running: bool) -> Vec<(&'static str, String)> {
    let node = &status.node;
    let waiting = waiting(status);
    if !is_running {
        return vec![("Waiting", waiting)];
    }

    let boards = boards(status).into_iter().chain(compared(status).map(|words| ("Compared", words)));
    let boards = boards.chain(lower_limits(status).map(|words| ("Sizes", words)));
    let boards = boards.chain(fewer_features(status).map(|words| ("Features", words)));
    let own = copies(node).into_iter().find(|copy| copy.is_here).and_then(|copy| copy.computes);
    let own = own.or_else(|| node.compute.as_ref().map(computes));
    let boards = boards.chain(own.map(|words| ("Computes", words)));
    if let Some(cluster) = &node.cluster
        && !node.serving
    {
        let http = cluster.http_relay.iter().flat_map(self::http::standby_rows);
        return boards
            .chain(crate::cli::display::listener::standby_row(status))
            .chain(http)
            .chain(not_shown(status))
            .collect();
    }

    let sessions = connected_sessions(status);
    let uptime = duration(node.uptime_ms);
    let written = bytes(node.store.as_ref().map_or(0, |store| store.bytes_written));
    let memory = bytes(status.sum(|worker| worker.memory_bytes));
    let mut rows = vec![
        ("Running", format!("for {uptime}{sessions}")),
        (
            "Messages",
            format!("{} came in, {} went out", grouped(status.records_in()), grouped(status.records_out())),
        ),
        ("Waiting", waiting),
        ("Memory", format!("{memory} of {}", bytes(status.sum(|worker| worker.memory_bytes_max)))),
        ("Storage", format!("{written} written since the start")),
    ];

    rows.splice(3..3, oldest(status).iter().flat_map(|words| wrapped_row("Oldest", words)));
    rows.splice(2..2, describe_skips(status).iter().flat_map(|words| wrapped_row("Skipped", words)));
    rows.extend(describe_reuses(status).iter().flat_map(|words| wrapped_row("Kept", words)));
    rows.extend(describe_ended_timers(status).iter().flat_map(|words| wrapped_row("Kept", words)));
    rows.extend(summarise_processes(node).iter().flat_map(|words| wrapped_row("Processes", words)));
    rows.extend(summarise_replicas(node).map(|words| ("Replicas", words)));
    rows.extend(node.journal.as_ref().map(|journal| ("Journal", journal_words(journal))));
    rows.extend(catch_up(status).map(|words| ("Catch-up", words)));
    rows.extend(
        sites::summarise(status).iter().flat_map(|sites| wrapped_row("Sites", &sites::summary(sites))),
    );
    rows.extend(crate::cli::display::listener::rows(status));
    rows.extend(self::http::rows(&node.http.served));
    rows.extend(status.connectors().find_map(|connector| Some(("Clock", connector.clock.clone()?))));
    rows.extend(next_tick(status).map(|words| ("Next tick", words)));
    rows.extend(status.migration().map(|it| ("States", format!("`{}`: {}", it.command, it.progress()))));
    rows.extend(status.flink().map(|flink| ("Flink", flink.words())));
    rows.extend(boards);
    rows
}

/// The link to a page on loopback, and with `--on` the tunnel that it needs.
fn page_rows(status: &Status, data: &Path) -> Vec<(&'static str, String)> {
    let Some(address) = status.node.page.filter(|address| address.ip().is_loopback()) else {
        return Vec::new();
    };

    let link = ("Page", page_key::link(address, data));
    match addressed_as() {
        None => vec![link],
        // No tunnel to the board reaches a container's loopback.
        Some(_) if status.node.platform.is_contained() => Vec::new(),
        Some(login) => {
            let tunnel = shell_quoted(&format!("{}:{address}", address.port()));
            vec![link, ("", format!("while this runs: ssh -L {tunnel} {}", shell_quoted(&login)))]
        }
    }
}

/// Returns the end of the row "Running", which is empty without MQTT sessions.
fn connected_sessions(status: &Status) -> String {
    let mqtt = || status.connectors().filter(|it| it.peer.is_none() && it.shares.is_none());
    let connected = mqtt().filter(|connector| connector.is_connected()).count();
    let stopped =
        status.workers.iter().flat_map(|worker| &worker.stopped).flat_map(|stopped| &stopped.connectors);
    let closed = stopped.filter(|name| *name != LISTENER_NAME).count() as u64;
    match mqtt().count() as u64 + closed {
        0 => String::new(),
        all => format!(", {connected} of {} connected", count(all, "MQTT session")),
    }
}

fn next_tick(status: &Status) -> Option<String> {
    let first = status.schedules().next()?;
    let time = first.sending.as_ref().or(first.next.as_ref())?;
    let name = printable(&first.name, &[]);
    let is_under_way = first.sending.is_some() || first.next_ms.is_some_and(|at_ms| at_ms < wall_ms());
    Some(format!("{time} (`{name}`){}", if is_under_way { ", under way" } else { "" }))
}

/// Names the queues whose oldest items have waited for more than a moment.
fn oldest(status: &Status) -> Option<String> {
    let mut queues = status.queues();
    queues.retain(|queue| queue.age_ms >= 10_000);
    queues.sort_by_key(|queue| std::cmp::Reverse(queue.age_ms));
    let ages =
        queues.iter().take(3).map(|queue| format!("{} among {}", duration(queue.age_ms), queue.items()));
    (!queues.is_empty()).then(|| printable(&ages.collect::<Vec<_>>().join(", "), &[]).into_owned())
}

fn wrapped_row(name: &'static str, words: &str) -> Vec<(&'static str, String)> {
    let names = std::iter::once(name).chain(std::iter::repeat(""));
    names.zip(wrap(words, LINE_CHARS_MAX - NAME_CHARS)).collect()
}

fn journal_words(journal: &JournalStatus) -> String {
    let sizes = format!("{} stored, {} in memory", bytes(journal.stored_bytes), bytes(journal.waiting_bytes));
    match &journal.not_stored {
        Some(why) => format!("{sizes}; new calls are not stored: {why}"),
        None => sizes,
    }
}

/// On a standby, returns a row that names the active board as the place to look for problems with messages. A
/// standby does not know them, because the boards exchange only what decides which one is active.
fn not_shown(status: &Status) -> Option<(&'static str, String)> {
    let active = status.node.cluster.as_ref()?.serves.as_ref().filter(|name| *name != THIS_BOARD)?;
    Some(("Not shown", format!("problems with messages and results: ask {}", printable(active, &[]))))
}

/// What timers and ticks wait for after a downtime, if the application has any.
fn catch_up(status: &Status) -> Option<String> {
    let has_any = status.sum(|worker| worker.messages_delayed) > 0 || status.schedules().next().is_some();
    let awaited = status.workers.iter().find_map(|worker| worker.timers_wait_for.as_ref())?;
    has_any.then(|| format!("timers and ticks wait for {}", printable(awaited, &[])))
}

fn waiting(status: &Status) -> String {
    // While Flink's results are held back, the gateway's lag is left out, because it also counts test records
    // and Kafka's transaction markers.
    let reading =
        status.connectors().filter(|it| !it.flink.as_ref().is_some_and(|flink| flink.has_restarted));
    let kinds = [
        (reading.filter_map(|connector| connector.lag).fold(0, u64::saturating_add), "record", " in Kafka"),
        (status.listener().map_or(0, |listener| listener.unacknowledged), "record", " to acknowledge"),
        (status.sum(|worker| worker.messages_waiting + worker.messages_unsent), "message", ""),
        (results_waiting(status), "result", " to send"),
        (status.sum(|worker| worker.messages_delayed), "timer", ""),
        (
            letters_of(status, DeadLetterKind::Skipped),
            "skipped record",
            " for `fogfun dlq retry --reason skipped`",
        ),
    ];
    let kinds = kinds.iter().filter(|(number, ..)| *number > 0);
    let words: Vec<_> = kinds.map(|&(number, what, tail)| count(number, what) + tail).collect();
    let words = if words.is_empty() { "nothing".to_owned() } else { words.join(", ") };
    words
        + if status.is_on_flink() { " on this node; Flink's messages and timers are not counted" } else { "" }
}

/// Counts the records with a reused message id that raise no alarm.
fn describe_reuses(status: &Status) -> Option<String> {
    let kind = DeadLetterKind::ReusedQuiet;
    let letters = letters_of(status, kind);
    let repeats = count(letters, "probable repeat");
    (letters > 0).then(|| format!("{repeats} with another payload: `fogfun dlq list --reason {kind}`"))
}

fn describe_ended_timers(status: &Status) -> Option<String> {
    let kind = DeadLetterKind::EndedTimer;
    let letters = letters_of(status, kind);
    let timers = count(letters, "timer");
    (letters > 0).then(|| format!("{timers} of ended objects: `fogfun dlq list --reason {kind}`"))
}

fn letters_of(status: &Status, kind: DeadLetterKind) -> u64 {
    status.dead_letters().filter(|group| group.kind == kind.as_str()).map(|group| group.letters).sum()
}

/// Lists the boards that force lower size limits on the cluster than this board would allow.
fn lower_limits(status: &Status) -> Option<String> {
    let boards = status.node.cluster.as_ref()?.lower_limits.join(", ");
    (!boards.is_empty()).then(|| format!("limited by less memory on {boards}"))
}

/// Lists the boards that keep the cluster from storing newer kinds of data.
fn fewer_features(status: &Status) -> Option<String> {
    let boards = status.node.cluster.as_ref()?.fewer_features.join(", ");
    (!boards.is_empty()).then(|| format!("limited by an older FogFun on {boards}"))
}

/// Summarises how current the boards' copies of the state are; `None` outside a cluster.
fn boards(status: &Status) -> Option<(&'static str, String)> {
    let copies = copies(&status.node);
    let (away, here): (Vec<_>, Vec<_>) = copies.iter().partition(|copy| copy.away_ms.is_some());
    let behind = here.iter().filter(|copy| copy.lacks > 0 || copy.keeps_no_copy || copy.flaw.is_some());
    let describe = |copy: &&ReplicaSummary| match copy.flaw.or(copy.keeps_no_copy.then_some("keeps no copy"))
    {
        Some(flaw) => format!("{} {flaw}", copy.name),
        None => format!("{} is {} behind", copy.name, count(copy.lacks, "epoch")),
    };
    let mut words: Vec<String> = behind.map(describe).collect();
    let current = here.len() - words.len();
    let are = is_or_are(current as u64);
    words.insert(0, format!("{current} of {} {are} up to date", copies.len()));
    let names = &status.node.cluster.as_ref()?.away;
    words.extend((!away.is_empty()).then(|| format!("unreachable: {}", names.join(", "))));
    (!copies.is_empty()).then(|| ("Boards", words.join("; ")))
}

/// The result of the last comparison of the boards' copies of the state.
pub(crate) fn compared(status: &Status) -> Option<String> {
    let cluster = status.node.cluster.as_ref().filter(|cluster| cluster.outside.is_none())?;
    let compared = cluster.compared.as_ref()?;
    let boards = count(compared.same.len() as u64, "board");
    Some(match compared.is_newest {
        true => format!("{boards} have identical copies"),
        false => format!("{boards} had identical copies {} ago", duration(compared.age_ms)),
    })
}

/// Answers `--healthy` and `--serves`. A stopped node passes neither.
fn healthy(arguments: &arguments::Status) -> Result<Exit, Failure> {
    let status = ask_running_node(&arguments.data)?;
    let report = judge(&status, wall_ms());
    let has_copy = status.node.cluster.is_some() && !arguments.serves;
    if !status.node.serving && !has_copy {
        return Err(Failure(Exit::Failed, report.headline));
    }
    if !arguments.serves {
        health_check::check(&status, &report)?;
    }
    print(&report.headline);
    report.problems.iter().for_each(|problem| print(&problem.text));
    Ok(Exit::Done)
}

/// Returns the status of the running node, and fails if none runs.
pub(crate) fn ask_running_node(data: &Path) -> Result<Status, Failure> {
    let line = ask::running(data, &AdminRequest::Status)?;
    let line = line.ok_or_else(|| format!("{}: no node runs", data.display()))?;
    Ok(Status::decode(&line)?)
}

/// The most problems shown without `--all`, so that the output fits a small terminal.
const PROBLEMS_MAX: usize = 2;
/// The width at which `status` wraps its text even on a wider terminal, because longer lines are hard to
/// read.
const LINE_CHARS_MAX: usize = 100;
/// The width of the column with the names of the rows.
const NAME_CHARS: usize = 11;
const INDENT: &str = "  ";

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn a_command_has_its_own_line_even_if_it_would_fit_behind_the_advice() {
        let worker = serde_json::json!({ "messages_unbound": [["a/f", 1]] });
        let status = serde_json::json!({ "node": { "serving": true }, "workers": [worker] }).into();
        let lines = answer(&judge(&status, 0), Path::new("data"), usize::MAX, 500, ColourMode::choose());
        assert!(lines.iter().any(|line| line.contains("1 message waits for a/f")), "{lines:?}");
        let command = lines.iter().find(|line| line.contains("fogfun messages drop")).unwrap();
        assert!(!command.contains("Add the function"), "{command}");
    }

    #[test]
    fn a_command_within_an_advice_has_the_data_directory_and_stays_on_one_line() {
        let letters = serde_json::json!([{ "of": "a/in", "kind": "reused", "letters": 10 }]);
        let status = serde_json::json!({ "workers": [{ "dead_letter_piles": letters }] }).into();
        for width in 20..100 {
            let lines = answer(&judge(&status, 0), Path::new("my data"), 1, width, ColourMode::choose());
            let command = "`fogfun dlq retry --reason reused --yes --data 'my data'`";
            assert!(lines.iter().any(|line| line.contains(command)), "{lines:?}");
        }
    }

    #[test]
    fn a_single_skipped_record_is_not_called_an_example() {
        let method = serde_json::json!({
            "function_type": "a/f", "name": "m", "skipped": 1, "skip_reason": "t: why",
        });
        let status = serde_json::json!({ "workers": [{ "endpoints": [{ "methods": [method] }] }] }).into();
        assert_eq!(describe_skips(&status), ["the only record for `m` of a/f, on t: why"]);
    }

    #[test]
    fn a_catch_up_is_shown_only_if_there_are_timers() {
        let with_timers = |count: u64| {
            let worker = serde_json::json!({ "messages_delayed": count, "timers_wait_for": "a queue" });
            catch_up(&serde_json::json!({ "workers": [worker] }).into())
        };
        assert_eq!(with_timers(1).as_deref(), Some("timers and ticks wait for a queue"));
        assert_eq!(with_timers(0), None);
    }

    #[test]
    fn a_standby_names_the_board_that_knows_about_results() {
        let status = serde_json::json!({ "node": { "cluster": { "serves": "attic" } } }).into();
        let row = ("Not shown", "problems with messages and results: ask attic".to_owned());
        assert_eq!(rows(&status, true).last(), Some(&row));
    }

    #[test]
    fn results_that_wait_for_a_broker_are_counted() {
        assert_eq!(waiting(&Status::default()), "nothing");
        let worker = serde_json::json!({ "messages_delayed": 1, "sessions": [{ "outbox_entries": 3 }] });
        let status = serde_json::json!({ "workers": [worker] }).into();
        assert_eq!(waiting(&status), "3 results to send, 1 timer");
    }

    #[test]
    fn skipped_records_are_shown_only_while_no_worker_has_run_their_method() {
        let with_other_worker = |other: Value| {
            let method = serde_json::json!({ "name": "m", "skipped": 2, "skip_reason": "t: it needs `a`" });
            let workers = [method, other].map(|mut method| {
                method["function_type"] = "a/f".into();
                serde_json::json!({ "endpoints": [{ "methods": [method] }] })
            });
            describe_skips(&serde_json::json!({ "workers": workers }).into())
        };
        let row = "all 3 records for `m` of a/f, for example on t: it needs `a`";
        assert_eq!(with_other_worker(serde_json::json!({ "name": "m", "skipped": 1 })), [row]);
        assert_eq!(with_other_worker(serde_json::json!({ "name": "n", "has_taken_record": true })).len(), 1);
        assert!(with_other_worker(serde_json::json!({ "name": "m", "has_taken_record": true })).is_empty());
    }

    #[test]
    fn a_method_that_once_took_a_record_is_shown_when_the_workers_together_have_skipped_the_recent_ones() {
        let with_record_at = |taken_at_ms: u64| {
            let skipping = serde_json::json!({ "skipped": 50, "recent_skips_ms": Vec::from_iter(10..60) });
            let taking = serde_json::json!({ "has_taken_record": true, "taken_at_ms": taken_at_ms });
            let workers = [skipping.clone(), skipping, taking].map(|mut method| {
                method["function_type"] = "a/f".into();
                method["name"] = "m".into();
                method["skip_reason"] = "t: it needs `a`".into();
                serde_json::json!({ "endpoints": [{ "methods": [method] }] })
            });
            describe_skips(&serde_json::json!({ "workers": workers }).into())
        };
        assert_eq!(
            with_record_at(9),
            ["the last 100 records for `m` of a/f, for example on t: it needs `a`"]
        );
        assert!(with_record_at(11).is_empty());
    }

    #[test]
    fn ids_whose_records_are_skipped_are_a_row_but_leave_the_first_line_alone() {
        let ids = [("button", 99), ("lamp", 100), ("plug", 101)].map(|(id, records)| {
            let reason = format!("{id}: why");
            serde_json::json!({ "id": id, "reason": reason, "records": records })
        });
        let method = serde_json::json!({
            "function_type": "a/f", "name": "m", "has_taken_record": true, "skipped_ids": ids,
        });
        let workers = serde_json::json!([{ "endpoints": [{ "methods": [method] }] }]);
        let status = serde_json::json!({ "node": { "serving": true }, "workers": workers }).into();
        let row = "the last 100 records of `lamp`, `plug` for `m` of a/f, for example on lamp: why";
        assert_eq!(describe_skips(&status), [row]);
        assert_eq!(judge(&status, 0).headline, "All is well");
    }

    #[test]
    fn the_boards_with_fewer_features_are_named() {
        let status = serde_json::json!({ "node": { "cluster": { "fewer_features": ["attic"] } } }).into();
        assert_eq!(fewer_features(&status).unwrap(), "limited by an older FogFun on attic");
    }
}
