//! The command `timers cancel`: finds one timer of an id, and cancels it.
//!
//! A timer that sets itself in a loop needs two precautions. It is not listed while its call runs, so the
//! command waits for the end of that call. And it has a new key each time, so it is also sought by its token.

use std::path::Path;
use std::time::{Duration, Instant};

use fogfun_core::admin::{AdminRequest, TimerEntry};
use fogfun_host::operator::admin;

use super::{TimerPage, due, read};
use crate::cli::display::decode;
use crate::cli::node::{addresses, ask};
use crate::cli::{Exit, Failure, print};

/// The most timers of one id that the command searches.
const OF_ID_MAX: u32 = 10_000;
/// How long the command waits for a timer's call to end. Chosen: longer than most web requests of a method.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Cancels the one timer for this address that `which` names.
pub(super) fn cancel(data: &Path, address: [&str; 2], which: Option<&str>) -> Result<Exit, Failure> {
    let [function_type, id] = address;
    let mut lacks = ask::ReplyCaveats::default();
    let list = || read(data, Some(function_type), Some(id), None, OF_ID_MAX, &mut lacks);
    let page = repeat_until(data, list, |page| is_conclusive(page, which))?;

    if !is_conclusive(&page, which) {
        return Err(still_firing(&page, address));
    }
    if page.timers.is_empty() {
        addresses::warn_of_unknown_type(data, function_type);
        return Err(Failure(
            Exit::NotFound,
            format!("not found: no timer is pending for {function_type}/{id}"),
        ));
    }

    let is_wanted = |timer: &&TimerEntry| which.is_none_or(|which| is_named(timer, which));
    let exit = match page.timers.iter().filter(is_wanted).collect::<Vec<_>>()[..] {
        [timer] => return cancel_listed(data, timer, page.now_ms),
        [] => Exit::NotFound,
        _ => Exit::Usage,
    };
    print_names(&page);
    Err(Failure(exit, "add one of these timers after the id".to_owned()))
}

/// Whether the list is enough to select a timer. While one is firing, the user may mean that one, unless
/// `which` names a listed timer.
fn is_conclusive(page: &TimerPage, which: Option<&str>) -> bool {
    let has_named = which.is_some_and(|which| page.timers.iter().any(|timer| is_named(timer, which)));
    has_named || !page.is_firing
}

/// Prints the id's other timers, and returns the failure for an id that has not finished a timer's call.
fn still_firing(page: &TimerPage, [function_type, id]: [&str; 2]) -> Failure {
    let mut text = format!(
        "not found: {function_type}/{id} has not finished the call of a timer that has fired. If that call \
         sets the timer again, repeat this command while the node runs, or correct the code"
    );
    if !page.timers.is_empty() {
        print_names(page);
        text.push_str(". To cancel another timer, add one of these timers after the id");
    }
    Failure(Exit::NotFound, text)
}

/// Cancels a timer that was listed at `now_ms`, or else the one that has replaced it.
fn cancel_listed(data: &Path, timer: &TimerEntry, now_ms: u64) -> Result<Exit, Failure> {
    let message = decode::show_message(&timer.value);
    let cancel_by = |key: &str| {
        let request = AdminRequest::timer_cancellation(&timer.caller, key).ok_or_else(ask::unexpected)?;
        ask::count(data, &request)
    };

    if cancel_by(&timer.key)? > 0 {
        print(&format!("cancelled: {message}, which was due {}", due(timer.due_ms, now_ms)));
        return Ok(Exit::Done);
    }
    if let Some(token) = &timer.token
        && repeat_until(data, || cancel_by(token), |count| *count > 0)? > 0
    {
        print(&format!("cancelled: {message}, which had just been set again"));
        return Ok(Exit::Done);
    }

    Err(Failure(
        Exit::NotFound,
        "not found: the timer has just fired or been replaced. To stop one that sets itself in a fast loop, \
         repeat this command, or correct its code"
            .to_owned(),
    ))
}

/// Repeats a request for up to [`CALL_TIMEOUT`], until its reply is the expected one. Returns the last reply.
/// A stopped node is asked once, because its timers do not change.
fn repeat_until<T>(
    data: &Path,
    mut request: impl FnMut() -> Result<T, Failure>,
    is_expected: impl Fn(&T) -> bool,
) -> Result<T, Failure> {
    let begin = Instant::now();
    loop {
        let reply = request()?;
        if is_expected(&reply) || begin.elapsed() >= CALL_TIMEOUT || !admin::is_locked(data) {
            return Ok(reply);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn print_names(page: &TimerPage) {
    let row = |timer: &TimerEntry| {
        vec![name_of(timer), due(timer.due_ms, page.now_ms), decode::show_message(&timer.value)]
    };
    let rows: Vec<_> = page.timers.iter().map(row).collect();
    print(&ask::table(&["TIMER", "DUE", "MESSAGE"], &rows));
}

/// Returns the name by which `timers cancel` selects a timer: its token, or else its storage key. The prefix
/// `TYPE.` is removed from the token of a class's timer, which leaves the method with its key.
fn name_of(timer: &TimerEntry) -> String {
    let Some(token) = &timer.token else { return timer.key.clone() };
    token.strip_prefix(&format!("{}.", timer.function_type)).unwrap_or(token).to_owned()
}

fn is_named(timer: &TimerEntry, which: &str) -> bool {
    let name = name_of(timer);
    name == which
        || name.split_once(':').is_some_and(|(method, _)| method == which)
        || timer.token.as_deref() == Some(which)
        || timer.key == which
}
