//! The command `dlq list|show|retry|drop|add`.
//!
//! A key or an address is retried or dropped at once. Filter options may match more dead letters than the
//! operator expects, so without `--yes` the command only counts them.

use std::path::Path;
use std::time::{Duration, Instant};

use fogfun_core::admin::objects::SET_ASIDE_MINUTES;
use fogfun_core::admin::wording::shell_quoted;
use fogfun_core::admin::{
    AdminReply, AdminRequest, ConnectorStatus, DeadLetterEntry, DeadLetterFilter, LETTER_BATCH_PAUSE, Status,
};
use fogfun_core::state::key::CONNECTOR_TYPE;
use fogfun_host::operator::admin;

use crate::cli::arguments::{DlqAdd, DlqCommand, DlqDrop, DlqList, DlqRetry, DlqShow};
use crate::cli::display::decode;
use crate::cli::node::ask;
use crate::cli::node::data::with_data;
use crate::cli::{Exit, Failure, print};

pub(crate) fn dlq(command: DlqCommand) -> Result<Exit, Failure> {
    match command {
        DlqCommand::List(list) => list_letters(list),
        DlqCommand::Show(show) => show_letter(show),
        DlqCommand::Retry(retry) => retry_letters(retry),
        DlqCommand::Drop(drop) => drop_letters(drop),
        DlqCommand::Add(add) => add_letters(add),
    }
}

fn list_letters(list: DlqList) -> Result<Exit, Failure> {
    let letters = filter(None, list.function_type, list.id, list.reason);
    let request = AdminRequest::DeadLetterList { letters, after: list.after, entries_max: list.max };
    let mut lacks = ask::ReplyCaveats::default();
    let (letters, next) = listed(ask::part(&list.data, &request, &mut lacks)?)?;
    if list.json {
        print(&admin::to_line(&AdminReply::DeadLetters { letters, next }));
        return ask::whole(&lacks, Exit::Done);
    }
    let rows: Vec<Vec<String>> = letters.iter().map(row).collect();
    print(&ask::table(&["KEY", "FUNCTION TYPE", "ID", "TOPIC", "ATTEMPTS", "REASON"], &rows));
    if let Some(next) = next {
        print(&format!("there are more: --after {next}"));
    }
    ask::whole(&lacks, Exit::Done)
}

fn show_letter(show: DlqShow) -> Result<Exit, Failure> {
    let letters = DeadLetterFilter::from_key(show.key);
    let request = AdminRequest::DeadLetterList { letters, after: None, entries_max: 1 };
    let mut lacks = ask::ReplyCaveats::default();
    let (letters, next) = listed(ask::part(&show.data, &request, &mut lacks)?)?;
    let Some(letter) = letters.first() else {
        ask::whole(&lacks, ())?;
        return Err(Failure(Exit::NotFound, "not found".to_owned()));
    };

    if show.json {
        print(&admin::to_line(&AdminReply::DeadLetters { letters, next }));
        return ask::unless_degraded(&lacks);
    }

    print(&ask::table(
        &["FIELD", "VALUE"],
        &[
            ("key", letter.key.clone()),
            ("function type", letter.function_type.clone()),
            ("id", letter.id.clone()),
            ("caller", letter.caller.clone().unwrap_or_default()),
            ("topic", letter.topic.clone().unwrap_or_default()),
            ("reason", letter.reason.clone()),
            ("kind of reason", letter.kind.clone()),
            ("attempts", letter.attempts.to_string()),
            ("at (runtime, ms)", letter.at_ms.to_string()),
            ("type", letter.value.typename.clone()),
            ("value", decode::show(&letter.value)),
        ]
        .map(|(field, value)| vec![field.to_owned(), value]),
    ));
    ask::unless_degraded(&lacks)
}

fn retry_letters(retry: DlqRetry) -> Result<Exit, Failure> {
    let letters = filter(retry.key, retry.function_type, retry.id, retry.reason);
    let Some(count) = count(&retry.data, &letters, retry.yes, "send them again")? else {
        return Ok(Exit::Done);
    };
    let (sent, refusal) =
        run_batches(&retry.data, &letters, |letters| AdminRequest::DeadLetterRetry { letters }, count)?;
    if sent > 0 || refusal.is_none() {
        print(&format!("sent again: {sent}"));
    }
    refusal.map_or(Ok(Exit::Done), |text| Err(ask::refusal(text)))
}

fn drop_letters(drop: DlqDrop) -> Result<Exit, Failure> {
    let letters = filter(drop.key, drop.function_type, drop.id, drop.reason);
    if count(&drop.data, &letters, drop.yes, "drop them permanently")?.is_some() {
        let (dropped, _) =
            run_batches(&drop.data, &letters, |letters| AdminRequest::DeadLetterDrop { letters }, u64::MAX)?;
        print(&format!("dropped: {dropped}"));
    }
    Ok(Exit::Done)
}

/// Repeats a request until it has gone through all matching dead letters. Returns how many it has affected,
/// and why it has left one, if it has.
///
/// It stops early once it has affected `count_max`. A stopped node is opened anew for each request, so it
/// cannot tell which letters have failed again.
fn run_batches(
    data: &Path,
    letters: &DeadLetterFilter,
    request: fn(DeadLetterFilter) -> AdminRequest,
    count_max: u64,
) -> Result<(u64, Option<String>), Failure> {
    let request = request(DeadLetterFilter { command: Some(fastrand::u64(..)), ..letters.clone() });
    let mut total = 0;
    let mut first_refusal = None;
    loop {
        let AdminReply::LetterBatch { count, has_more, refusal } = ask::reply(data, &request)? else {
            return Err(ask::unexpected());
        };
        total += count;
        first_refusal = first_refusal.or(refusal);
        if !has_more || total >= count_max {
            return Ok((total, first_refusal));
        }
        std::thread::sleep(LETTER_BATCH_PAUSE);
    }
}

fn add_letters(DlqAdd { name, data }: DlqAdd) -> Result<Exit, Failure> {
    let outcome = add_result(&data, &name);
    let waiting = AdminRequest::MessageCount { function_type: name.clone(), id: None };
    if outcome.is_err()
        && let Ok(count @ 1..) = ask::count(&data, &waiting)
    {
        return add_messages(&data, &name, count);
    }
    outcome
}

/// Turns a function's failing messages into dead letters. It polls, because an id's next message qualifies
/// only after it has failed too. It stops at `count_max`, because bad messages may keep arriving.
fn add_messages(data: &Path, function_type: &str, count_max: u64) -> Result<Exit, Failure> {
    let request = AdminRequest::MessageSetAside { function_type: function_type.to_owned() };
    let mut count = 0;
    let mut last_found = Instant::now();
    let mut outcome = Ok(Exit::Done);
    while outcome.is_ok() && count < count_max && last_found.elapsed() < FAILURE_AWAITED {
        match ask::count(data, &request) {
            Ok(0) => std::thread::sleep(Duration::from_millis(20)),
            Ok(more) => {
                count += more;
                last_found = Instant::now();
            }
            Err(failure) => outcome = Err(failure),
        }
    }
    if count > 0 {
        let list = with_data(&format!("fogfun dlq list --type {}", shell_quoted(function_type)), data);
        print(&format!("new dead letters: {count}; `{list}` shows them"));
    } else if outcome.is_ok() {
        let text = format!(
            "not found: no waiting message of {function_type} is known to cause a failure. If the endpoint \
             also fails without messages, fix the endpoint; `fogfun status` shows its error"
        );
        return Err(Failure(Exit::NotFound, text));
    }
    outcome
}

/// Tells the operator how an import or a call can get past the failing messages of a class.
pub(crate) fn remedy_for_failures(data: &Path, function_type: &str) -> String {
    let name = shell_quoted(function_type);
    let set = with_data(&format!("fogfun state set {name} ID FIELD VALUE"), data);
    let add = with_data(&format!("fogfun dlq add {name}"), data);
    let retry = with_data(&format!("fogfun dlq retry --type {name} --yes"), data);
    format!(
        "If a wrong field is the cause, correct it. The waiting messages then run in their order: {set}\n\
         Or make dead letters of them: {add}\n\
         Then try again within {SET_ASIDE_MINUTES} minutes, which does the same with those that have come \
         meanwhile.\n\
         When the cause is fixed, send them again, unless they would overwrite newer values: {retry}"
    )
}

fn add_result(data: &Path, egress: &str) -> Result<Exit, Failure> {
    if ask::count(data, &AdminRequest::DeadLetterAdd { egress: egress.to_owned() })? == 0 {
        let text = format!("not found: no result of `{egress}` is failing");
        return Err(Failure(Exit::NotFound, text));
    }
    let connector = connector_status(data, egress);
    if connector.as_ref().is_some_and(ConnectorStatus::asks_function) {
        print("failed questions: 1; the sender gets the failure as the answer, so there is no dead letter");
        return Ok(Exit::Done);
    }

    let list = with_data(&format!("fogfun dlq list --id {}", shell_quoted(egress)), data);
    print(&format!("new dead letters: 1; `{list}` shows it"));
    if connector.is_some_and(|it| it.calls_function) {
        print("The function may have stored this result, so `fogfun dlq retry` keeps its key.");
        print("If a call still hangs, later results wait until it returns or the node restarts.");
    } else {
        print("A question is not listed: its sender gets the failure as the answer.");
    }
    Ok(Exit::Done)
}

fn connector_status(data: &Path, egress: &str) -> Option<ConnectorStatus> {
    let Ok(Some(line)) = ask::running(data, &AdminRequest::Status) else { return None };
    let status = Status::decode(&line).ok()?;
    status.connectors().find(|it| it.name == egress).cloned()
}

fn filter(
    key: Option<String>,
    function_type: Option<String>,
    id: Option<String>,
    reason: Option<String>,
) -> DeadLetterFilter {
    DeadLetterFilter { key, function_type, id, reason, ..DeadLetterFilter::default() }
}

/// Returns the number of matching dead letters, or prints it and returns `None` if `--yes` is missing.
fn count(data: &Path, letters: &DeadLetterFilter, yes: bool, what: &str) -> Result<Option<u64>, Failure> {
    if *letters == DeadLetterFilter::default() {
        let text = "select dead letters by a key, an address, --type, --id or --reason; `fogfun dlq list` \
                    shows these";
        return Err(Failure::usage(text));
    }
    let (count, _) =
        run_batches(data, letters, |letters| AdminRequest::DeadLetterCount { letters }, u64::MAX)?;
    if count == 0 {
        let text = "not found: no dead letter matches; `fogfun dlq list` shows the type and id of each. A \
                    record that an ingress refused has the type fogfun/session. Quiet ones, and those \
                    with a reused message id, need --reason or their key";
        return Err(Failure(Exit::NotFound, text.to_owned()));
    }
    let is_named = letters.key.is_some();
    if !is_named && !yes {
        print(&format!("dead letters: {count}; add --yes to {what}"));
    }
    Ok((is_named || yes).then_some(count))
}

fn listed(reply: AdminReply) -> Result<(Vec<DeadLetterEntry>, Option<String>), Failure> {
    match reply {
        AdminReply::DeadLetters { letters, next } => Ok((letters, next)),
        _ => Err(ask::unexpected()),
    }
}

fn row(letter: &DeadLetterEntry) -> Vec<String> {
    // An undeliverable result is stored under its egress's id, so the row shows its sender to tell it apart.
    let sender = if letter.function_type == CONNECTOR_TYPE.as_str() { letter.caller.as_ref() } else { None };
    vec![
        letter.key.clone(),
        letter.function_type.clone(),
        letter.id.clone(),
        letter.topic.clone().or_else(|| sender.map(|sender| format!("(from {sender})"))).unwrap_or_default(),
        letter.attempts.to_string(),
        letter.reason.clone(),
    ]
}

/// How long `dlq add` waits for the next message to fail. Chosen: a function on a small board fails sooner,
/// even while it writes tracebacks.
const FAILURE_AWAITED: Duration = Duration::from_secs(3);
