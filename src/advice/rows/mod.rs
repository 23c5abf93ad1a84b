//! The words of a recorded call or an expiry in the live page. The journal's search reads the same words.

mod line;
pub mod summary;

use fogfun_core::admin::wording::{count, grouped};
use fogfun_core::admin::{AdminValue, CallEntry, ChangeEntry, ExpiryEntry, SentEntry};
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::state::key::CONNECTOR_TYPE;
use fogfun_core::value::Address;
use serde::Serialize;
use serde_json::{Value, json};

pub use self::line::Line;
use self::line::{CallLink, Span};
use self::summary::{Difference, Style, differences, summarise};
use crate::declared_fields::{DeclaredField, DeclaredFields};
use crate::value::{key, shown};

#[derive(Serialize, Debug)]
pub struct CallRow {
    pub message: Line,
    pub sender: Line,
    pub changes: Vec<ChangeLine>,
    pub sent: Vec<Line>,
    /// Why the call has failed, or why its message was not handled or not read.
    pub problems: Vec<String>,
    pub notes: Vec<String>,
}

#[derive(Serialize, Debug)]
pub struct ChangeLine {
    /// The name of the state. It is empty in the line that says that nothing has changed.
    pub state: String,
    pub line: Line,
    /// The line without the old value, as one searches for it: `heating yes`.
    #[serde(skip)]
    outcome: String,
}

impl CallRow {
    /// `cause` is the call that has led to the message, if the journal has it.
    pub fn new(call: &CallEntry, cause: Option<&CallEntry>, fields: &DeclaredFields) -> Self {
        let changed = call.changes.iter().filter(|change| !change.is_unchanged);
        let lines =
            |change: &ChangeEntry| change_lines(change, fields.find(&call.function_type, &change.name));
        let mut row = Self {
            message: message(call),
            sender: sender(call, cause),
            changes: changed.flat_map(lines).collect(),
            sent: call.sent.iter().map(|sent| sent_line(call, sent)).collect(),
            problems: problems(call),
            notes: notes(call),
        };

        let nothing = |words| Line::soft(if call.left_out > 0 { "not recorded" } else { words });
        if row.changes.is_empty() {
            let line = nothing("nothing changed");
            row.changes.push(ChangeLine { state: String::new(), line, outcome: String::new() });
        }
        if row.sent.is_empty() && row.problems.is_empty() {
            row.sent.push(nothing("nothing sent"));
        }
        row
    }

    /// The text of each line.
    pub fn texts(&self) -> impl Iterator<Item = String> {
        let changes = self.changes.iter().flat_map(|change| [change.line.text(), change.outcome.clone()]);
        let lines = [&self.message, &self.sender].into_iter().chain(&self.sent).map(Line::text);
        lines.chain(changes).chain(self.problems.iter().chain(&self.notes).cloned())
    }
}

pub fn expiry_line(expiry: &ExpiryEntry, field: Option<&DeclaredField>) -> Line {
    let name = Line::plain(place(&expiry.name, &expiry.subkey, field)).into_strong();
    let was = summarise(&labelled(&expiry.value, field), Style::State);
    name.and(Line::plain(" has expired. It was ")).and(was).and(Line::plain("."))
}

fn message(call: &CallEntry) -> Line {
    let batch =
        call.batch_size.map(|size| format!("a batch of {} messages, the last: ", grouped(size.into())));
    let line = batch.map_or_else(Line::default, Line::plain);

    let value = summarise(&shown(&call.value), Style::Message);
    match &call.method {
        Some(method) => line.and(Line::plain(format!("{method}("))).and(value).and(Line::plain(")")),
        None => line.and(value),
    }
}

fn sender(call: &CallEntry, cause: Option<&CallEntry>) -> Line {
    let named = |lead, name: &str| Line::plain(lead).and([Span::Name(name.to_owned())]);
    // The internal address of an HTTP client means nothing to the operator.
    let caller = call.caller.as_deref().and_then(Address::split).filter(|it| it.0 != REPLY_TYPE.as_str());

    match (&call.schedule, caller, &call.topic) {
        (Some(schedule), ..) => named("a tick of ", schedule),
        (_, Some((function_type, egress)), _) if function_type == CONNECTOR_TYPE.as_str() => {
            named("from ", short_name(call, egress))
        }
        (_, Some((function_type, id)), _) => {
            // The cause of a question's failure is the call that has asked, and none of the sender's.
            let cause = cause.filter(|cause| cause.function_type == function_type && cause.id == id);
            let name = short_name(call, function_type);
            let link = CallLink {
                text: if name == id { id.to_owned() } else { format!("{name}/{id}") },
                function_type: function_type.to_owned(),
                id: id.to_owned(),
                order: cause.map(|cause| cause.at_ms),
                rank: cause.map(|cause| cause.rank),
            };
            Line::plain(if call.is_timer { "a timer of " } else { "from " }).and([Span::Link(link)])
        }
        (_, None, Some(topic)) => named("from ", topic),
        (_, None, None) => Line::plain("from outside"),
    }
}

/// Leaves out the namespace if it is that of the call.
fn short_name<'a>(call: &CallEntry, name: &'a str) -> &'a str {
    match (name.split_once('/'), call.function_type.split_once('/')) {
        (Some((namespace, rest)), Some((own, _))) if namespace == own => rest,
        _ => name,
    }
}

fn change_lines(change: &ChangeEntry, field: Option<&DeclaredField>) -> Vec<ChangeLine> {
    // A default of `None` is not stored.
    let is_none_unless_stored = field.is_some_and(|field| field.default.is_none());
    let value = |stored: &Option<AdminValue>| match stored {
        Some(value) => Some(labelled(value, field)),
        None => is_none_unless_stored.then(|| json!({ "json": null, "text": "null" })),
    };

    let line = |Difference { path, was, now }| {
        let name = if path.is_empty() { place(&change.name, &change.subkey, field) } else { path };
        let name = Line::soft(name).and(Line::plain(" "));
        let (was, now) = match (was, now) {
            (_, None) => (Line::default(), Line::plain("cleared")),
            (None, Some(now)) => (Line::default(), now.into_strong()),
            (Some(was), Some(now)) => (was.and(Line::plain(" → ")), now.into_strong()),
        };
        let outcome = name.text() + &now.text();
        ChangeLine { state: change.name.clone(), line: name.and(was).and(now), outcome }
    };
    differences(value(&change.before).as_ref(), value(&change.after).as_ref()).into_iter().map(line).collect()
}

/// The name of a field or a state, and the entry's key if it is a table.
fn place(state: &str, subkey: &str, field: Option<&DeclaredField>) -> String {
    let name = field.map_or(state, |field| &field.name);
    if subkey.is_empty() {
        return name.to_owned();
    }
    format!("{name} {}", summarise(&key(subkey), Style::Message).text())
}

/// Lets a summary show the value by the name of its choice, if it has one.
fn labelled(value: &AdminValue, field: Option<&DeclaredField>) -> Value {
    let mut shown = shown(value);
    let plain = shown.get("json").unwrap_or(&shown["text"]);
    let choice = field.and_then(|field| field.choices.iter().find(|choice| choice.value == *plain));
    if let Some(choice) = choice {
        shown["call"] = choice.label.as_str().into();
    } else if field.is_some() && plain.is_null() {
        // The `null` of a field is no unit struct, whatever its type is called.
        shown["call"] = Value::Null;
    }
    shown
}

/// A result at an MQTT egress is shown as its subscribers see it.
fn sent_line(call: &CallEntry, sent: &SentEntry) -> Line {
    let is_reply = Address::split(&sent.to).is_some_and(|(to, _)| to == REPLY_TYPE.as_str());
    let receiver = if is_reply { "the client" } else { short_name(call, &sent.to) };
    let value = summarise(&shown(sent.payload.as_ref().unwrap_or(&sent.value)), Style::Message);
    let delay = sent.delay_ms.map(|ms| Line::soft(" in ").and([Span::Delay(ms)]));

    let to = Line::soft("to ").and([Span::Strong(sent.topic.as_deref().unwrap_or(receiver).to_owned())]);
    to.and(Line::plain(" ")).and(value).and(delay.unwrap_or_default())
}

fn problems(call: &CallEntry) -> Vec<String> {
    let reasons = [
        ("Failed", &call.failed),
        ("Refused", &call.refused),
        ("Skipped", &call.skipped),
        ("Not read", &call.unread),
    ];
    reasons.into_iter().filter_map(|(word, reason)| Some(format!("{word}: {}", reason.as_ref()?))).collect()
}

fn notes(call: &CallEntry) -> Vec<String> {
    let mut notes = Vec::new();
    if call.failed.is_some() && call.attempt > 1 {
        notes.push(format!("tried {}", count(call.attempt.into(), "time")));
    }
    if !call.cancelled.is_empty() {
        notes.push(format!("cancelled {}", count(call.cancelled.len() as u64, "timer")));
    }
    notes
}

#[cfg(test)]
mod tests;
