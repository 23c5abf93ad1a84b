//! The command `why`: past calls of one id or of all, each with its message, its cause and its effects.

use std::path::Path;

use fogfun_core::admin::{AdminReply, AdminRequest, AdminValue, CallEntry, CallQuery, GapEntry, IdCalls};
use fogfun_host::journal;
use fogfun_host::node::start::require_data;
use fogfun_host::operator::admin::to_line;
use fogfun_host::process::clock::wall_ms;

use super::arguments::Why;
use super::terminal::{BOLD, Colour, FAINT, RED, YELLOW, fit, paint, put, size};
use super::words::{count, duration};
use super::{Exit, Failure, ask, decode, print, span};

pub(super) fn why(arguments: Why) -> Result<Exit, Failure> {
    let mut query = query(&arguments)?;
    let CallQuery { since_unix_ms, until_unix_ms, .. } = query;
    let Why { address, since, full, max, erase, data, json, .. } = arguments;
    let (function_type, id) = named(&address)?;
    let is_search = query.is_search();
    if is_search && let Some(word) = function_type.as_ref().filter(|word| !word.contains('/')) {
        return Err(Failure::usage(format!(
            "`{word}` is no function type such as home/door; put a time or a text with a space in quotes"
        )));
    }
    if erase && (is_search || function_type.is_some()) {
        return Err(Failure::usage("--erase deletes the whole journal: name no function, time or text"));
    }
    if erase {
        return erase_journal(&data);
    }
    let max = max.unwrap_or(if since.is_some() { CALLS_OF_A_SPAN } else { LATEST_CALLS });
    query.calls_max = Some(u32::try_from(max).unwrap_or(u32::MAX));
    // A node of an earlier version refuses a query, and still answers the plain question.
    let query = (is_search || full || max > CallQuery::CALLS_BY_DEFAULT as usize).then_some(query);
    let question = AdminRequest::Why { function_type: function_type.clone(), id: id.clone(), query };
    ask::shown(&data, &question, |reply| {
        let AdminReply::Why(mut history) = reply else {
            return Err(ask::unexpected());
        };
        history
            .calls
            .retain(|call| function_type.as_ref().is_none_or(|wanted| *wanted == call.function_type));
        truncate(&mut history, max);
        if json {
            print(&to_line(&AdminReply::Why(history)));
            return Ok(Exit::Done);
        }
        let screen = Screen {
            width: if full { usize::MAX } else { size().0 },
            colour: Colour::choose(),
            now_ms: history.now_ms,
            is_of_one: id.is_some(),
        };
        if is_search && history.has_more {
            print("Earlier calls match too. To see them, give an earlier --until.");
        } else if let Some((wanted, begin)) = since_unix_ms.zip(history.since_unix_ms)
            && wanted < begin
            && !history.calls.is_empty()
        {
            print(&format!("This board's journal begins at {}.", span::time(begin)));
        }
        put(&format!("{}\n", screen.lines(&history).join("\n")));
        if history.calls.is_empty() && is_search {
            print(&format!("It was searched {}.", span::words(since_unix_ms, until_unix_ms)));
        }
        if history.calls.is_empty() && function_type.is_some() {
            print_recent_addresses(&data);
        }
        Ok(if history.calls.is_empty() { Exit::NotFound } else { Exit::Done })
    })
}

/// Returns the times and the text that the options ask for.
pub(super) fn query(arguments: &Why) -> Result<CallQuery, Failure> {
    let [since_unix_ms, until_unix_ms] = span::parse(arguments.since.as_deref(), arguments.until.as_deref())?;
    let text = arguments.find.clone();
    Ok(CallQuery { since_unix_ms, until_unix_ms, text, is_whole: arguments.full, ..CallQuery::default() })
}

fn truncate(history: &mut IdCalls, calls_max: usize) {
    if let Some(left_out) = history.calls.get(calls_max) {
        history.gaps.retain(|gap| Some(gap.until_unix_ms) > left_out.unix_ms);
        history.has_more = true;
    }
    history.calls.truncate(calls_max);
}

/// Shows how the names are spelt.
fn print_recent_addresses(data: &Path) {
    let question = AdminRequest::Why { function_type: None, id: None, query: None };
    let Ok(AdminReply::Why(history)) = ask::reply(data, &question) else { return };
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
    // A standby refuses this, and has only the files.
    let reply = ask::running(data, &AdminRequest::JournalErase)?.unwrap_or_default();
    if !matches!(AdminReply::decode(reply.as_bytes()), Ok(AdminReply::Done { .. })) {
        journal::erase(data)?;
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

struct Screen {
    width: usize,
    colour: Colour,
    /// Runtime time.
    now_ms: u64,
    /// Whether the command asked about a single id.
    is_of_one: bool,
}

impl Screen {
    /// Lists the calls oldest first.
    fn lines(&self, history: &IdCalls) -> Vec<String> {
        let mut lines = Vec::new();
        let mut gaps = history.gaps.iter().rev().peekable();
        for call in history.calls.iter().rev() {
            while let Some(gap) = gaps.next_if(|gap| Some(gap.from_unix_ms) < call.unix_ms) {
                lines.push(self.gap(gap));
            }
            lines.extend(self.call(call));
        }
        lines.extend(gaps.map(|gap| self.gap(gap)));
        if history.calls.is_empty() {
            lines.push(match history.since_ms {
                Some(since) => format!(
                    "No calls match. The journal begins at {}.",
                    self.time(history.since_unix_ms, since)
                ),
                None => "No calls: this board has no journal.".to_owned(),
            });
        }
        if history.waiting_count > 0 {
            lines.push(format!("{} still to be handled; next:", count(history.waiting_count, "message")));
            let next = history.waiting.iter().take(WAITING_SHOWN_MAX);
            lines.extend(next.map(|letter| {
                let from = letter.topic.as_ref().or(letter.caller.as_ref());
                self.line(from.map_or("from outside", |from| from), &shown(&letter.value))
            }));
        }
        lines.extend(history.is_calling.then(|| "A call is under way, and has no answer yet.".to_owned()));
        if let Some(trouble) = &history.trouble {
            lines.push(paint(&fit(&format!("Now: {trouble}."), self.width), RED, self.colour));
        }
        lines
    }

    fn call(&self, call: &CallEntry) -> Vec<String> {
        let to = if self.is_of_one { String::new() } else { format!(" → {}", address_of(call)) };
        let time = self.time(call.unix_ms, call.at_ms);
        let head = match call.batch_size {
            Some(size) => {
                let values: Vec<String> = call.batch.iter().map(shown).collect();
                let more = if values.len() < size as usize { ", …" } else { "" };
                format!("{time}  a batch of {size} messages{to}: {}{more}", values.join(", "))
            }
            None => format!("{time}  {}{to}: {}", sender_of(call), message_of(call)),
        };
        let mut lines = vec![paint(&fit(&head, self.width), BOLD, self.colour)];
        for change in &call.changes {
            let known =
                |value: &Option<AdminValue>| value.as_ref().map_or_else(|| "nothing".to_owned(), shown);
            let values = format!("{} → {}", known(&change.before), known(&change.after));
            lines.push(self.line(&change.name, &values));
        }
        for sent in &call.sent {
            let to =
                if sent.to == address_of(call) { "itself" } else { sent.topic.as_ref().unwrap_or(&sent.to) };
            let when = sent.delay_ms.map_or_else(String::new, |delay| format!(" in {}", duration(delay)));
            lines.push(
                self.line(&format!("to {to}{when}"), &shown(sent.payload.as_ref().unwrap_or(&sent.value))),
            );
        }
        lines.extend(call.cancelled.iter().map(|token| self.line("timer cancelled", token)));
        if call.left_out > 0 {
            lines.push(self.line("and", &format!("{} more", call.left_out)));
        }
        if let Some(reason) = &call.failed {
            let failure = format!("{INDENT}failed, attempt {}: {reason}", call.attempt);
            lines.push(paint(&fit(&failure, self.width), RED, self.colour));
        }
        lines.extend(self.causes(call));
        lines
    }

    /// Of a timer that sets itself again and again, only the last round is shown.
    fn causes(&self, call: &CallEntry) -> Vec<String> {
        let mut causes: Vec<&CallEntry> = call.causes.iter().collect();
        causes.dedup_by(|one, other| one.is_timer && one.caller == other.caller && one.value == other.value);
        let line = |cause: &CallEntry| {
            let time = self.time(cause.unix_ms, cause.at_ms);
            let name = format!("after {time}  {} → {}", sender_of(cause), address_of(cause));
            paint(&self.line(&name, &message_of(cause)), FAINT, self.colour)
        };
        causes.into_iter().map(line).collect()
    }

    fn gap(&self, gap: &GapEntry) -> String {
        paint(&span::gap(gap.from_unix_ms, gap.until_unix_ms, &gap.cause), YELLOW, self.colour)
    }

    fn line(&self, name: &str, text: &str) -> String {
        fit(&format!("{INDENT}{name}: {text}"), self.width)
    }

    /// A node without a journal gives only the runtime time.
    fn time(&self, unix_ms: Option<u64>, runtime_ms: u64) -> String {
        span::time(
            unix_ms.unwrap_or_else(|| wall_ms().saturating_sub(self.now_ms.saturating_sub(runtime_ms))),
        )
    }
}

fn address_of(call: &CallEntry) -> String {
    format!("{}/{}", call.function_type, call.id)
}

fn sender_of(call: &CallEntry) -> &str {
    match (call.is_timer, &call.topic, &call.caller) {
        (true, ..) => "its timer",
        (_, Some(topic), _) => topic,
        (_, None, Some(caller)) => caller,
        (_, None, None) => "from outside",
    }
}

fn message_of(call: &CallEntry) -> String {
    match &call.method {
        Some(method) => format!("{method}({})", shown(&call.value)),
        None => shown(&call.value),
    }
}

fn shown(value: &AdminValue) -> String {
    format!("{}{}", decode::show(value), if value.is_cut { "…" } else { "" })
}

/// As wide as a time of day and the spaces after it.
const INDENT: &str = "          ";
const LATEST_CALLS: usize = 10;
const CALLS_OF_A_SPAN: usize = 1_000;
const ADDRESSES_SHOWN_MAX: usize = 5;
const WAITING_SHOWN_MAX: usize = 3;

#[cfg(test)]
mod tests {
    use fogfun_core::admin::{ChangeEntry, SentEntry};

    use super::*;

    fn number(number: i64) -> AdminValue {
        AdminValue::read(&number.to_string(), "io.statefun.types/long").unwrap()
    }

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

    #[test]
    fn a_call_is_told_from_what_came_to_what_went_out() {
        let changes = vec![ChangeEntry {
            name: "count".to_owned(),
            subkey: String::new(),
            before: None,
            after: Some(number(1)),
        }];
        let sent = |to: &str, delay_ms| SentEntry {
            to: to.to_owned(),
            value: number(7),
            delay_ms,
            ..SentEntry::default()
        };
        let call = CallEntry {
            function_type: "a/f".to_owned(),
            id: "x".to_owned(),
            topic: Some("in/x".to_owned()),
            value: number(3),
            changes,
            sent: vec![sent("a/out", None), sent("a/f/x", Some(60_000))],
            ..CallEntry::default()
        };
        let screen = Screen { width: 60, colour: Colour::Off, now_ms: 0, is_of_one: true };
        let lines = screen.call(&call);
        assert!(lines[0].ends_with("  in/x: 3"), "{lines:?}");
        let expected = ["count: nothing → 1", "to a/out: 7", "to itself in 1 minute: 7"];
        assert_eq!(lines[1..4].iter().map(|line| line.trim()).collect::<Vec<_>>(), expected);
        let caused = screen.call(&CallEntry { causes: vec![call.clone()], ..call.clone() });
        assert!(caused[4].ends_with("  in/x → a/f/x: 3"), "{caused:?}");
        let failed = screen.call(&CallEntry { failed: Some("x".repeat(99)), ..call });
        assert!(failed.iter().all(|line| line.chars().count() <= 60), "{failed:?}");
    }
}
