//! The command `timers cancel`: finds one timer of an id, and cancels it.
//!
//! A timer that sets itself in a fast loop needs two precautions. It is absent while its function runs, so a
//! request that finds nothing is repeated. And it has a new key each time, so it is also sought by its token.

use std::path::Path;
use std::time::Duration;

use fogfun_core::admin::{AdminRequest, TimerEntry};
use fogfun_host::operator::admin;

use super::{TimerPage, due, read};
use crate::cli::{Exit, Failure, addresses, ask, decode, print};

/// The most timers of one id that the command searches.
const OF_ID_MAX: u32 = 10_000;
/// How often a running node is asked for a timer that it does not have. Chosen: with the pause, this delays
/// "not found" by a fifth of a second, in which a small board finishes many calls.
const ATTEMPTS_MAX: u32 = 20;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(10);

/// Cancels the one timer for this address that `which` names.
pub(super) fn cancel(data: &Path, address: [&str; 2], which: Option<&str>) -> Result<Exit, Failure> {
    let is_wanted = |timer: &&TimerEntry| which.is_none_or(|which| is_named(timer, which));
    let [function_type, id] = address;
    let mut lacks = ask::ReplyCaveats::default();
    let list = || read(data, Some(function_type), Some(id), None, OF_ID_MAX, &mut lacks);
    let page = repeat_until(data, list, |page| page.timers.iter().any(|timer| is_wanted(&timer)))?;

    if page.timers.is_empty() {
        addresses::warn_of_unknown_type(data, function_type);
        return Err(Failure(
            Exit::NotFound,
            format!("not found: no timer is pending for {function_type}/{id}"),
        ));
    }
    match page.timers.iter().filter(is_wanted).collect::<Vec<_>>()[..] {
        [timer] => cancel_listed(data, timer, page.now_ms),
        [] => Err(ask_for_name(&page, Exit::NotFound)),
        _ => Err(ask_for_name(&page, Exit::Usage)),
    }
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
         correct its code"
            .to_owned(),
    ))
}

/// Repeats a request for a short time, until its reply is the expected one. Returns the last reply. A stopped
/// node is asked once, because its timers do not change.
fn repeat_until<T>(
    data: &Path,
    mut request: impl FnMut() -> Result<T, Failure>,
    is_expected: impl Fn(&T) -> bool,
) -> Result<T, Failure> {
    for _ in 1..ATTEMPTS_MAX {
        let reply = request()?;
        if is_expected(&reply) || !admin::is_locked(data) {
            return Ok(reply);
        }
        std::thread::sleep(ATTEMPT_PAUSE);
    }
    request()
}

/// Prints the id's timers with their names, and returns the failure that asks for one of them.
fn ask_for_name(page: &TimerPage, exit: Exit) -> Failure {
    let row = |timer: &TimerEntry| {
        vec![name_of(timer), due(timer.due_ms, page.now_ms), decode::show_message(&timer.value)]
    };
    let rows: Vec<_> = page.timers.iter().map(row).collect();
    print(&ask::table(&["TIMER", "DUE", "MESSAGE"], &rows));
    Failure(exit, "add one of these timers after the id".to_owned())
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
