//! The records, calls, results and faults of a [`Run`](super::Run), in the application's terms.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fogfun_core::function::effects::{Change, DelayedEffect, Effects};
use fogfun_core::function::{Context, FunctionError, OperationResult, StatefulFunction};
use fogfun_core::value::{Builtin, TypedValue};

/// The last lines that a failure shows.
const LINES_MAX: usize = 60;
const VALUE_CHARACTERS_MAX: usize = 120;

/// Clones share the lines. The transcript is off, and costs nothing, until a failed seed is repeated.
#[derive(Clone, Default, Debug)]
pub(super) struct Transcript(Arc<Mutex<Option<VecDeque<String>>>>);

impl Transcript {
    pub(super) fn start(&self) {
        *self.lines() = Some(VecDeque::new());
    }

    /// Turns the transcript off, and returns its last lines.
    pub(super) fn finish(&self) -> Vec<String> {
        self.lines().take().unwrap_or_default().into()
    }

    pub(super) fn add(&self, line: impl FnOnce() -> String) {
        if let Some(lines) = self.lines().as_mut() {
            if lines.len() == LINES_MAX {
                lines.pop_front();
            }
            lines.push_back(line());
        }
    }

    /// Returns a function that behaves like `function`, and writes each of its calls into the transcript.
    pub(super) fn observe(&self, mut function: Box<dyn StatefulFunction>) -> Box<dyn StatefulFunction> {
        let transcript = self.clone();
        Box::new(move |context: &mut Context<'_>, message: &TypedValue| {
            let result = function.invoke(context, message);
            transcript.add(|| call(context, message, &result));
            result
        })
    }

    fn lines(&self) -> MutexGuard<'_, Option<VecDeque<String>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn call(context: &Context<'_>, message: &TypedValue, result: &Result<(), FunctionError>) -> String {
    let mut line = format!("call     {} with {}", context.self_address(), shown(message));
    if let Some(caller) = context.caller() {
        let _always = write!(line, " from {caller}");
    }
    let outcomes = match result {
        Ok(()) => described(context.effects()),
        Err(error) => vec![format!("fails: {error}")],
    };
    for outcome in outcomes {
        let _always = write!(line, "\n           {outcome}");
    }
    line
}

fn described(effects: &Effects) -> Vec<String> {
    let mut lines = Vec::new();
    for mutation in &effects.mutations {
        let name = &mutation.name;
        lines.push(match &mutation.change {
            Change::Put { subkey, value } => {
                format!("sets {name}{} to {}", key(subkey), text(&value.typename, &value.value))
            }
            Change::Delete { subkey } => format!("removes {name}{}", key(subkey)),
            Change::Clear => format!("clears {name}"),
        });
    }
    for message in &effects.messages {
        lines.push(format!("sends {} to {}", shown(&message.argument), message.target));
    }
    for delayed in &effects.delayed {
        lines.push(match delayed {
            DelayedEffect::Send { delay, message, .. } => {
                format!("sends {} to {} after {delay:?}", shown(&message.argument), message.target)
            }
            DelayedEffect::Cancel { token } => format!("cancels the timer `{token}`"),
        });
    }
    for operation in &effects.operations {
        lines.push(format!("starts {} with {}", operation.operation, shown(&operation.request)));
    }
    for record in &effects.egress {
        lines.push(format!("sends {} out through {}", shown(&record.value), record.egress));
    }
    lines
}

fn key(subkey: &[u8]) -> String {
    if subkey.is_empty() { String::new() } else { format!("[{}]", payload(subkey)) }
}

/// A built-in value as text, or another value's type name and bytes.
fn shown(value: &TypedValue) -> String {
    if let Ok(result) = value.get::<OperationResult>() {
        return payload(result.to_string().as_bytes());
    }
    match Builtin::decode(&value.typename, value.bytes()) {
        Some(Ok(_)) => text(&value.typename, value.bytes()),
        _ => format!("{} {}", value.typename, payload(value.bytes())),
    }
}

fn text(typename: &str, bytes: &[u8]) -> String {
    match Builtin::decode(typename, bytes) {
        Some(Ok(builtin)) => payload(builtin.to_string().as_bytes()),
        _ => payload(bytes),
    }
}

/// The beginning of some bytes: as they are if they are printable, and else with escapes.
pub(super) fn payload(bytes: &[u8]) -> String {
    let mut text = match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains(char::is_control) => text.to_owned(),
        _ => bytes.escape_ascii().to_string(),
    };
    if let Some((end, _)) = text.char_indices().nth(VALUE_CHARACTERS_MAX) {
        text.truncate(end);
        text.push('…');
    }
    text
}
