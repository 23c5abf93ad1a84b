//! Sends admin requests to the running node, or answers them from the data directory if none runs.

use std::io::ErrorKind;
use std::path::Path;

use fogfun_core::admin::sentences::is_unknown_request;
use fogfun_core::admin::{AdminReply, AdminRequest, Status};
use fogfun_disk::base::under_way;
use fogfun_host::node::start;
use fogfun_host::operator::admin;
use fogfun_module::BoardProfile;
use fogfun_process::logger::printable;
use fogfun_process::platform::platform;

use super::repair;
use crate::cli::{Exit, Failure, print_error};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReplySource {
    Running,
    AtRest { is_degraded: bool },
}

/// Why the replies to a command may be incomplete or out of date.
#[derive(Default)]
pub(crate) struct ReplyCaveats {
    groups: fogfun_core::admin::IncompleteReasons,
    /// Whether a reply was read from the data directory of a stopped node whose storage has lost data.
    is_degraded: bool,
}

/// Returns the reply as a line of JSON, and whether a running node or the data directory answered.
pub(crate) fn line_and_source(data: &Path, request: &AdminRequest) -> Result<(String, ReplySource), Failure> {
    if let Some(line) = running(data, request)? {
        return Ok((line, ReplySource::Running));
    }
    let was_locked = admin::is_locked(data);
    match at_rest(data, request) {
        // A node has just started and locked the directory.
        Err(failure) if !was_locked && admin::is_locked(data) => {
            Ok((running(data, request)?.ok_or(failure)?, ReplySource::Running))
        }
        answer => answer.map(|(line, is_degraded)| (line, ReplySource::AtRest { is_degraded })),
    }
}

/// Asks the running node; `None` if no node runs.
pub(crate) fn running(data: &Path, request: &AdminRequest) -> Result<Option<String>, Failure> {
    let answer = admin::once_started(data, || match admin::ask(data, request) {
        // A node that re-executes itself drops its connections, so a read-only request is sent once more.
        Err(error) if request.only_reads() && ENDED.contains(&error.kind()) => admin::ask(data, request),
        answer => answer,
    });
    answer.map_err(|error| {
        let is_late = matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut);
        match (is_late && *request != AdminRequest::Status).then(|| commit_failure(data)).flatten() {
            Some(why) => format!(
                "writes to storage fail ({why}); the command takes effect if the node can write again before \
                 it stops: see `fogfun status`"
            )
            .into(),
            None => format!("{}: {}", admin::socket_path(data).display(), describe(&error)).into(),
        }
    })
}

fn commit_failure(data: &Path) -> Option<String> {
    let line = admin::ask(data, &AdminRequest::Status).ok()??;
    Status::decode(&line).ok()?.node.control?.write_blocked
}

fn describe(error: &std::io::Error) -> String {
    match error.kind() {
        ErrorKind::PermissionDenied => format!("permission denied: {}", platform().remedy_to_ask()),
        kind if ENDED.contains(&kind) => {
            "the node exited before it answered; the command may have taken effect: check with `fogfun status`"
                .to_owned()
        }
        ErrorKind::WouldBlock | ErrorKind::TimedOut => {
            "the node is running but does not answer: restart it, and if this happens again, check its disk"
                .to_owned()
        }
        _ => error.to_string(),
    }
}

/// Answers from the data directory of a stopped node.
fn at_rest(data: &Path, request: &AdminRequest) -> Result<(String, bool), Failure> {
    let answer = start::ask_offline(BoardProfile::default(), data, request.clone());
    answer.map_err(|error| match under_way(data) {
        Some(upgrade) => format!("the node is starting: {upgrade} ({error})").into(),
        None if repair::is_damaged(data) => Failure(Exit::Degraded, error.to_string()),
        None => error.into(),
    })
}

/// Returns the decoded reply. An error, or a reply that leaves out damaged data, becomes a failure.
pub(crate) fn reply(data: &Path, request: &AdminRequest) -> Result<AdminReply, Failure> {
    let mut lacks = ReplyCaveats::default();
    let reply = part(data, request, &mut lacks)?;
    whole(&ReplyCaveats { is_degraded: false, ..lacks }, reply)
}

/// Like [`reply`], and passes the reply to `show`. Fails after showing it if it was read from a stopped node
/// whose storage has lost data.
pub(crate) fn shown(
    data: &Path,
    request: &AdminRequest,
    show: impl FnOnce(AdminReply) -> Result<Exit, Failure>,
) -> Result<Exit, Failure> {
    let mut lacks = ReplyCaveats::default();
    let reply = part(data, request, &mut lacks)?;
    let shown = if lacks.groups.text().is_none() { show(reply) } else { Ok(Exit::Degraded) };
    whole(&lacks, shown)?
}

/// Like [`reply`], but if some data is damaged, returns the intact part of the reply and notes the damage in
/// `lacks`. The caller shows that part, and then calls [`whole`] to report the damage.
pub(crate) fn part(
    data: &Path,
    request: &AdminRequest,
    lacks: &mut ReplyCaveats,
) -> Result<AdminReply, Failure> {
    let (line, source) = line_and_source(data, request)?;
    lacks.is_degraded |= source == ReplySource::AtRest { is_degraded: true };
    decode_reply(&line, lacks)
}

/// Decodes a reply, and notes in `lacks` what it leaves out. An error of the node becomes a failure.
pub(crate) fn decode_reply(line: &str, lacks: &mut ReplyCaveats) -> Result<AdminReply, Failure> {
    if lacks.groups.commit_failure.is_none() {
        lacks.groups.commit_failure = admin::commit_failure(line);
        if let Some(warning) = lacks.groups.commit_warning() {
            print_error(&format!("warning: {warning}"));
        }
    }
    match AdminReply::decode(line.as_bytes()).map(|reply| lacks.groups.take(reply)) {
        Ok(Some(AdminReply::Error { text })) => Err(refusal(text)),
        Ok(Some(reply)) => Ok(reply),
        Ok(None) => Err(Failure(Exit::Degraded, lacks.groups.text().unwrap_or_default())),
        Err(error) => Err(Failure(Exit::Failed, format!("cannot read the node's reply: {error}"))),
    }
}

/// Explains a node's error.
pub(crate) fn refusal(text: String) -> Failure {
    if is_unknown_request(&text) {
        return "the running node is an older version without this command: update and restart it"
            .to_owned()
            .into();
    }
    Failure(Exit::Failed, text)
}

/// Sends a request about the call journal's files. Returns whether an active node has carried it out.
pub(crate) fn journal_job(data: &Path, request: &AdminRequest) -> Result<bool, Failure> {
    let line = running(data, request)?.unwrap_or_default();
    match AdminReply::decode(line.as_bytes()) {
        Ok(AdminReply::Error { text }) if is_unknown_request(&text) => Err(refusal(text)),
        reply => Ok(matches!(reply, Ok(AdminReply::Done { .. }))),
    }
}

/// Fails if the replies have left out damaged data, or came from a stopped node that has lost data.
pub(crate) fn whole<T>(lacks: &ReplyCaveats, result: T) -> Result<T, Failure> {
    let lost = || {
        lacks.is_degraded.then(|| "storage has lost data, so this answer may be incomplete or old".to_owned())
    };
    lacks.groups.text().or_else(lost).map_or(Ok(result), |text| Err(Failure(Exit::Degraded, text)))
}

/// Like [`whole`], but ignores damaged key groups, for a command that found everything it asked for. Fails
/// only if the replies came from a stopped node that has lost data.
pub(crate) fn unless_degraded(lacks: &ReplyCaveats) -> Result<Exit, Failure> {
    whole(&ReplyCaveats { is_degraded: lacks.is_degraded, ..ReplyCaveats::default() }, Exit::Done)
}

pub(crate) fn unexpected() -> Failure {
    Failure(Exit::Failed, "the node's reply does not match the request".to_owned())
}

/// Returns the count of an [`AdminReply::Done`].
pub(crate) fn count(data: &Path, request: &AdminRequest) -> Result<u64, Failure> {
    match reply(data, request)? {
        AdminReply::Done { count } => Ok(count),
        _ => Err(unexpected()),
    }
}

/// Repeats a request that affects a limited number of items each time, and adds that number to `done`. Stops
/// when `done` reaches `total`, or a request affects nothing.
pub(crate) fn repeat(data: &Path, request: &AdminRequest, total: u64, done: &mut u64) -> Result<(), Failure> {
    while *done < total
        && let more @ 1.. = count(data, request)?
    {
        *done += more;
    }
    Ok(())
}

/// Sends the request, and prints `word` with the number of affected items. Fails with "not found" for zero.
pub(crate) fn done(data: &Path, request: &AdminRequest, word: &str) -> Result<Exit, Failure> {
    match count(data, request)? {
        0 => Err(Failure(Exit::NotFound, "not found".to_owned())),
        count => {
            crate::cli::print(&format!("{word}: {count}"));
            Ok(Exit::Done)
        }
    }
}

/// Formats a table. Each column is as wide as its widest cell, up to [`COLUMN_CHARS_MAX`].
pub(crate) fn table(head: &[&str], rows: &[Vec<String>]) -> String {
    let printed = |row: &Vec<String>| row.iter().map(|cell| printable(cell, &[]).into_owned()).collect();
    let rows: Vec<Vec<String>> = rows.iter().map(printed).collect();
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count());
        cells.chain(head.get(column).map(|cell| cell.chars().count())).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..head.len()).map(|column| width(column).min(COLUMN_CHARS_MAX)).collect();
    let head: Vec<String> = head.iter().map(|&cell| cell.to_owned()).collect();
    let mut text = String::new();
    for row in std::iter::once(&head).chain(&rows) {
        let cells: Vec<String> =
            row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
        text.push_str(cells.join("  ").trim_end());
        text.push('\n');
    }
    text
}

/// The errors of a connection whose node has exited.
const ENDED: [ErrorKind; 3] = [ErrorKind::UnexpectedEof, ErrorKind::ConnectionReset, ErrorKind::BrokenPipe];
/// The widest column. A longer cell overflows in its own row only, because a value may be megabytes long.
const COLUMN_CHARS_MAX: usize = 100;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_line_up() {
        let rows = [vec!["a".to_owned(), "größer".to_owned(), "x".to_owned()]];
        assert_eq!(super::table(&["ID", "V", "T"], &rows), "ID  V       T\na   größer  x\n");
    }

    #[test]
    fn no_id_steers_a_terminal_or_begins_a_line() {
        let rows = [vec!["a\u{1b}[2J\nb\u{9b}c\u{7f}".to_owned(), "x".to_owned()]];
        let text = "ID                              V\na\\u001b[2J\\u000ab\\u009bc\\u007f  x\n";
        assert_eq!(super::table(&["ID", "V"], &rows), text);
    }

    #[test]
    fn a_cell_may_be_as_long_as_a_value() {
        let long = "x".repeat(70_000);
        let rows = [vec![long.clone(), "a".to_owned()], vec!["y".to_owned(), "b".to_owned()]];
        let text = super::table(&["V", "T"], &rows);
        assert!(text.contains(&format!("\n{long}  a\ny ")));
        assert_eq!(text.lines().last().map(str::len), Some(super::COLUMN_CHARS_MAX + 3));
    }

    #[test]
    fn an_empty_directory_is_not_a_missing_one() {
        let data = tempfile::tempdir().unwrap();
        let error = |data: &Path| line_and_source(data, &AdminRequest::Status).unwrap_err().1;
        assert!(error(data.path()).contains("no node has run in this directory yet"));
        assert!(error(&data.path().join("typo")).contains("no such directory"));
    }
}
