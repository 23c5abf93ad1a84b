//! The command `why`: past calls of one id or of all, each with its message, its cause and its effects.

mod screen;

use std::path::Path;

use fogfun_advice::referral;
use fogfun_core::admin::{AdminReply, AdminRequest, CallQuery, IdCalls, Period, Status};
use fogfun_host::node::start::require_data;
use fogfun_host::operator::admin::to_line;

use self::screen::{EntryFormatter, address_of};
use crate::cli::arguments::Why;
use crate::cli::display::span;
use crate::cli::display::terminal::{ColourMode, put, size};
use crate::cli::node::ask;
use crate::cli::node::data::addressed_as;
use crate::cli::{Exit, Failure, print};

pub(crate) fn why(arguments: Why) -> Result<Exit, Failure> {
    let mut query = query(&arguments)?;
    let CallQuery { since_unix_ms, until_unix_ms, .. } = query;
    let Why { address, since, full, max, erase, data, json, .. } = arguments;
    let (function_type, id) = named(&address)?;
    let is_search = query.is_search();
    let asks_for_expiries = query.text.as_ref().is_some_and(|text| text.to_lowercase().contains("expire"));

    if is_search && let Some(word) = function_type.as_ref().filter(|word| !word.contains('/')) {
        return Err(Failure::usage(format!(
            "`{word}` is not a function type such as home/door; if a time or a search term has a space, put it \
             in quotes"
        )));
    }
    if erase && (is_search || function_type.is_some()) {
        return Err(Failure::usage(
            "--erase deletes the whole journal of function calls: name no function, time or text",
        ));
    }
    if erase {
        return erase_journal(&data);
    }

    let max = max.unwrap_or(if since.is_some() { CALLS_OF_A_SPAN } else { LATEST_CALLS });
    query.calls_max = Some(u32::try_from(max).unwrap_or(u32::MAX));
    let request =
        AdminRequest::Why { function_type: function_type.clone(), id: id.clone(), query: Some(query) };

    ask::shown(&data, &request, |reply| {
        let AdminReply::Why(mut history) = reply else {
            return Err(ask::unexpected());
        };
        history
            .calls
            .retain(|call| function_type.as_ref().is_none_or(|wanted| *wanted == call.function_type));
        truncate(&mut history, max);
        if json {
            // The mark only serves the text. The JSON lists each write with both of its values.
            for change in history.calls.iter_mut().flat_map(|call| &mut call.changes) {
                change.is_unchanged = false;
            }
            print(&to_line(&AdminReply::Why(history)));
            return Ok(Exit::Done);
        }

        let screen = EntryFormatter {
            width: if full { usize::MAX } else { size().0 },
            colour: ColourMode::choose(),
            now_ms: history.now_ms,
            is_of_one: id.is_some(),
            is_full: full,
        };

        print_start_note(&history, is_search, since_unix_ms);
        let is_empty = history.calls.is_empty() && history.expired.is_empty();
        put(&format!("{}\n", screen.lines(&history).join("\n")));

        if is_empty && is_search {
            print(&format!("It was searched {}.", span::words(since_unix_ms, until_unix_ms)));
        }
        if asks_for_expiries && id.is_none() {
            print("Expired states are shown only for one id: name its function type and the id.");
        }
        if is_empty && let Some(sentence) = when_active(&history.active, since_unix_ms) {
            print(&sentence);
        }
        if is_empty && let Some(function_type) = &function_type {
            crate::cli::node::addresses::warn_of_unknown_type(&data, function_type);
            print_recent_addresses(&data);
        }
        print_other_journals(&data, history.has_more);
        Ok(if is_empty { Exit::NotFound } else { Exit::Done })
    })
}

/// Says why the list begins later than the user may expect, if it does.
fn print_start_note(history: &IdCalls, is_search: bool, since_unix_ms: Option<u64>) {
    if is_search && history.has_more {
        print("Earlier function calls match too. To see them, give an earlier --until.");
    } else if let Some((wanted, begin)) = since_unix_ms.zip(history.since_unix_ms)
        && wanted < begin
        && !history.calls.is_empty()
    {
        print(&format!("This board's journal of function calls begins at {}.", span::time(begin)));
    }
}

/// Names the other boards that have calls. The active board does so once its own calls are all listed.
fn print_other_journals(data: &Path, has_more: bool) {
    // With `--on`, the command itself asks the other boards.
    if addressed_as().is_some() {
        return;
    }

    let Ok(Some(line)) = ask::running(data, &AdminRequest::Status) else { return };
    let Ok(status) = Status::decode(&line) else { return };
    if (status.is_standby() || !has_more)
        && let Some(text) = referral::for_journal(&status)
    {
        print(&text);
    }
}

/// Builds the journal search from `--since`, `--until`, `--find` and `--full`.
pub(crate) fn query(arguments: &Why) -> Result<CallQuery, Failure> {
    let [since_unix_ms, until_unix_ms] = span::parse(arguments.since.as_deref(), arguments.until.as_deref())?;
    let text = arguments.find.clone();
    Ok(CallQuery { since_unix_ms, until_unix_ms, text, is_whole: arguments.full, ..CallQuery::default() })
}

fn truncate(history: &mut IdCalls, calls_max: usize) {
    if let Some(left_out) = history.calls.get(calls_max) {
        history.gaps.retain(|gap| gap.newer_calls <= calls_max as u64);
        history.expired.retain(|expiry| expiry.at_ms > left_out.at_ms);
        history.has_more = true;
    }
    history.calls.truncate(calls_max);
}

/// Lists the periods in which this board was active, around `since_unix_ms` or else the latest ones. `active`
/// has the newest first.
fn when_active(active: &[Period], since_unix_ms: Option<u64>) -> Option<String> {
    let later =
        active.iter().take_while(|it| since_unix_ms.is_some_and(|since| it.from_unix_ms > since)).count();
    let first = later.saturating_sub(1).min(active.len().saturating_sub(PERIODS_SHOWN_MAX));
    let mut periods = Vec::new();
    for period in active.iter().skip(first).take(PERIODS_SHOWN_MAX).rev() {
        periods.push(format!(
            "from {} to {}",
            span::time(period.from_unix_ms),
            span::time(period.until_unix_ms)
        ));
    }
    let others = if active.len() > periods.len() { ", and at other times" } else { "" };
    let periods = periods.join(", ");
    (!active.is_empty()).then(|| {
        format!(
            "This board was active {periods}{others}, as far as its journal of function calls shows. \
             In a cluster, each board records only the calls made while it was active."
        )
    })
}

/// Prints the addresses of recent calls, so that the user can check the spelling.
fn print_recent_addresses(data: &Path) {
    let request = AdminRequest::Why { function_type: None, id: None, query: None };
    let Ok((line, _)) = ask::line_and_source(data, &request) else { return };
    let Ok(AdminReply::Why(history)) = AdminReply::decode(line.as_bytes()) else { return };
    let mut addresses = Vec::new();
    for address in history.calls.iter().map(address_of) {
        if addresses.len() < ADDRESSES_SHOWN_MAX && !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    if !addresses.is_empty() {
        print(&format!("The latest calls were for {}.", addresses.join(", ")));
    }
}

fn erase_journal(data: &Path) -> Result<Exit, Failure> {
    require_data(data)?;
    // If no active node erases the journal of calls, this command deletes the files itself. That is safe on a
    // standby, which records no calls.
    if !ask::journal_job(data, &AdminRequest::JournalErase)? {
        fogfun_journal::erase(data)?;
    }
    print("The journal is erased.");
    Ok(Exit::Done)
}

/// Parses a function type and id, given as two arguments or as one address.
fn named(words: &[String]) -> Result<(Option<String>, Option<String>), Failure> {
    let owned = |text: &str| Some(text.to_owned());
    match words {
        [] => Ok((None, None)),
        [one] => Ok(match one.match_indices('/').nth(1) {
            Some((end, _)) => (owned(&one[..end]), owned(&one[end + 1..])),
            None => (owned(one), None),
        }),
        [function_type, id] => Ok((owned(function_type), owned(id))),
        _ => Err(Failure::usage("expected a function type and an id: put an id with spaces in quotes")),
    }
}

const LATEST_CALLS: usize = 10;
const CALLS_OF_A_SPAN: usize = 1_000;
const ADDRESSES_SHOWN_MAX: usize = 5;
const PERIODS_SHOWN_MAX: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_one_word_or_two() {
        let named = |words: &[&str]| {
            let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
            named(&words).map(|(function_type, id)| [function_type, id].map(Option::unwrap_or_default))
        };
        for words in [&["a/f", "x/y"][..], &["a/f/x/y"]] {
            assert_eq!(named(words).unwrap(), ["a/f", "x/y"]);
        }
        assert_eq!(named(&["a/f"]).unwrap(), ["a/f", ""]);
        assert!(named(&["a/f", "x", "y"]).is_err());
    }
}
