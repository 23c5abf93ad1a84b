//! Decides whether a recorded call has the text that a search looks for.
//!
//! A call matches if the text is in one of its whole values, or in the words of its row in the live page.
//! Both take long to write, so two cheap tests come first. They pass each call that may match.

use fogfun_advice::declared_fields::DeclaredFields;
use fogfun_advice::rows::CallRow;
use fogfun_advice::rows::summary::format_number;
use fogfun_core::admin::{FieldChange, ended, windows};
use fogfun_core::journal::{JournalEntry, RecordedCall, RecordedEffect, RecordedOutcome, RecordedOutput};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::{Address, Builtin, TypedValue};
use memchr::memmem::Finder;

use super::changes::is_change;
use super::shown_call::{CallFormatter, changed_fields, method_of, text_of};

/// The words that the wording of a call adds to its recorded bytes. A test compares them with the sources.
pub(super) const OWN_WORDS: &str = "
    a after an and announce answered answers are asks at batch bytes call cancelled changed check cleared
    client close continuations continues count dead delete dlq dropped due egress empty ended entities entries
    entry expired failed failure false fields fogfun for forget from further get has have id import in inf is it
    its keeps key last letters lists mean messages method more nan next no none not nothing null objects of on
    open outside post publish put patch questions read readings recorded refused rejects remove request reset
    returned rows runs s sent set skipped step table tasks the then tick timeout timers times to topic tried
    true unknown until value waits was which windows with yes again";

pub(super) struct TextSearch {
    wanted: String,
    /// The runs of letters in the text that only the recorded bytes can supply.
    words: Vec<Finder<'static>>,
    /// The runs of digits in the text. A binary or a rounded number may supply them too.
    numbers: Vec<String>,
}

impl TextSearch {
    pub(super) fn new(text: &str, fields: &DeclaredFields) -> Self {
        let text = text.to_lowercase();
        let added = fields.words().chain([OWN_WORDS]).collect::<Vec<_>>().join(" ").to_lowercase();
        let runs = |is_in_run: fn(&char) -> bool| {
            text.split(move |letter| !is_in_run(&letter)).filter(|run| !added.contains(run))
        };

        Self {
            words: runs(char::is_ascii_alphabetic).map(|word| Finder::new(word).into_owned()).collect(),
            numbers: runs(char::is_ascii_digit).map(str::to_owned).collect(),
            wanted: searched(&text),
        }
    }

    /// Whether an encoded entry has all the words.
    pub(super) fn may_be_in(&self, encoded: &[u8]) -> bool {
        let lower_case = encoded.to_ascii_lowercase();
        self.words.iter().all(|word| word.find(&lower_case).is_some())
    }

    pub(super) fn is_in_call(
        &self,
        entry: &JournalEntry,
        call: &RecordedCall,
        encoded: &[u8],
        fields: &DeclaredFields,
    ) -> bool {
        if !self.may_be_in(encoded) || !self.numbers.iter().all(|digits| may_show(call, encoded, digits)) {
            return false;
        }
        if self.is_in_values(call, fields) {
            return true;
        }

        let Some(shown) = CallFormatter::default().call(entry, call) else { return false };
        let row = CallRow::new(&shown, None, fields);

        // Among the calls of all ids, a row begins with its address.
        let name = searched(&short_name(&call.address));
        let after_name = self.wanted.strip_prefix(&name).filter(|rest| !rest.is_empty());
        row.texts().any(|text| self.is_in(&text))
            || after_name.is_some_and(|rest| searched(&row.message.text()).starts_with(rest))
    }

    pub(super) fn is_in(&self, text: &str) -> bool {
        searched(text).contains(&self.wanted)
    }

    /// Whether the text is the address, with or without its namespace or its type.
    pub(super) fn names(&self, address: &Address) -> bool {
        [&address.to_string(), &short_name(address), address.id()]
            .into_iter()
            .any(|name| searched(name) == self.wanted)
    }

    /// Looks in the whole values, each after its name, as `why --full` prints them.
    fn is_in_values(&self, call: &RecordedCall, fields: &DeclaredFields) -> bool {
        let is_in_message = |message: &Envelope| {
            let tick = message.schedule().map(|name| format!("tick of {name}"));
            let topic = message.topic().or(tick.as_deref()).unwrap_or_default();
            let text = text_of(&message.value.typename, message.value.bytes());
            self.is_in_named(topic, &text)
                || method_of(message)
                    .is_some_and(|method| self.is_in_named(topic, &format!("{method}({text})")))
        };

        let word = if call.refusal.is_some() { "refused" } else { "failed" };
        matches!(&call.outcome, RecordedOutcome::Failed(reason) if self.is_in_named(word, reason))
            || call.detail.iter().chain(&call.traceback).any(|text| self.is_in(text))
            || call.skipped.as_ref().is_some_and(|reason| self.is_in_named("skipped", reason))
            || call.unread.as_ref().is_some_and(|reason| self.is_in_named("not read", reason))
            || call.messages.iter().any(is_in_message)
            || (0..call.effects().len()).any(|position| self.is_in_effect(call, position, fields))
    }

    fn is_in_effect(&self, call: &RecordedCall, position: usize, fields: &DeclaredFields) -> bool {
        let is_in_value =
            |name: &str, value: &TypedValue| self.is_in_named(name, &text_of(&value.typename, value.bytes()));

        match &call.effects()[position] {
            RecordedEffect::State { name, before, after, .. } => {
                let texts = [before, after].map(|it| it.as_ref().map(|it| text_of(&it.typename, &it.value)));
                let is_in_whole =
                    |name: &str| self.is_in_change(name, texts[0].as_deref(), texts[1].as_deref());
                let is_in_part = |FieldChange { path, before, after }: &FieldChange| {
                    self.is_in_change(&format!("{name}{path}"), before.as_deref(), after.as_deref())
                };
                let field = fields.find(call.address.function_type().as_str(), name);

                // Parsing both values is slow, so compare their parts only for a path or an arrow.
                let is_found = is_in_whole(name)
                    || field.is_some_and(|field| field.name != *name && is_in_whole(&field.name))
                    || self.wanted.contains(['.', '[', '→'])
                        && changed_fields(before.as_ref(), after.as_ref()).iter().any(is_in_part);
                is_found && is_change(call, position)
            }
            RecordedEffect::Send(sent) => is_in_value(&sent.target.to_string(), &sent.value),
            RecordedEffect::Cancel(token) => self.is_in_named("timer cancelled", token),
            RecordedEffect::Output(RecordedOutput { published: Some((topic, payload)), .. }) => {
                self.is_in_named(topic, &text_of("", payload))
            }
            RecordedEffect::Output(output) => is_in_value(&output.to, &output.value),
        }
    }

    /// Matches a state's new value, or `before → after`. A part of a long old value alone would find each
    /// call that follows the wanted one.
    fn is_in_change(&self, name: &str, before: Option<&str>, after: Option<&str>) -> bool {
        let [before, after] = [before, after].map(|text| text.unwrap_or("nothing"));
        self.is_in_named(name, after)
            || self.wanted.contains('→') && self.is_in_named(name, &format!("{before} → {after}"))
    }

    fn is_in_named(&self, name: &str, text: &str) -> bool {
        self.is_in(&format!("{name}: {text}"))
    }
}

/// The address without its namespace.
fn short_name(address: &Address) -> String {
    format!("{}/{}", address.function_type().name(), address.id())
}

/// Normalises a text for searching (lower case, without whitespace and the signs around names and values),
/// so that text copied from `why` or the page matches however a device formats its JSON.
fn searched(text: &str) -> String {
    text.to_lowercase().replace([' ', '\u{a0}', '\n', '\r', '\t', '"', '`', ':', '=', '{', '}', '(', ')'], "")
}

/// Whether the words of a call may contain these digits.
fn may_show(call: &RecordedCall, encoded: &[u8], digits: &str) -> bool {
    // A row counts bytes, entries, messages, timers and attempts.
    let count_max = encoded.len().max(call.attempt as usize);
    if digits.parse().is_ok_and(|number: usize| number <= count_max)
        || memchr::memmem::find(encoded, digits.as_bytes()).is_some()
    {
        return true;
    }

    let is_in = |value: &TypedValue| may_write(&value.typename, value.bytes(), digits);
    let is_in_effect = |effect: &RecordedEffect| match effect {
        RecordedEffect::State { subkey, before, after, .. } => {
            subkey.as_ref().is_some_and(|subkey| !subkey.is_empty())
                || before.iter().chain(after).any(|state| may_write(&state.typename, &state.value, digits))
        }
        RecordedEffect::Send(sent) => is_in(&sent.value),
        RecordedEffect::Output(output) => is_in(&output.value),
        RecordedEffect::Cancel(_) => false,
    };
    call.messages.iter().any(|message| is_in(&message.value)) || call.effects().iter().any(is_in_effect)
}

/// Whether the words of a value may contain these digits, although its bytes do not.
fn may_write(typename: &str, bytes: &[u8], digits: &str) -> bool {
    if let Some(Ok(value)) = Builtin::decode(typename, bytes) {
        let text = value.to_string();
        return text.contains(digits) || text.contains('.') && format_number(&text).contains(digits);
    }

    let is_rounded = |five: &[u8]| five[0] == b'.' && five[1..].iter().all(u8::is_ascii_digit);
    let has_exponent = |two: &[u8]| two[0].is_ascii_digit() && two[1].eq_ignore_ascii_case(&b'e');
    let has_mean = [windows::STATE_TYPENAME, windows::MESSAGE_TYPENAME, ended::TYPENAME].contains(&typename);
    let is_binary = bytes.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace());
    has_mean || is_binary || bytes.windows(5).any(is_rounded) || bytes.windows(2).any(has_exponent)
}
