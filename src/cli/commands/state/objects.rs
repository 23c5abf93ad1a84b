//! Sets or resets a field of an object, or removes an object with its states, timers and retained topics.
//!
//! The command asks the object to make the change itself. If the object does not answer, the request is
//! withdrawn, and the command edits the stored states directly.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_advice::table::{cell_of, direct_reset_of, naive_time, reset_of};
use fogfun_core::admin::ended::{self, Ended};
use fogfun_core::admin::objects::{
    Class, CorrectedValues, ExpectedValue, Field, Kind, ObjectAnswer, ObjectAsk, ObjectRequest, not_corrected,
};
use fogfun_core::admin::questions::TOKEN_PREFIX;
use fogfun_core::admin::wording::{count, shell_quoted};
use fogfun_core::admin::{
    AdminReply, AdminRequest, AdminValue, DeadLetterFilter, DeadLetterKind, StateEntry, StateFilter,
    TimerEntry,
};

use crate::cli::commands::timers;
use crate::cli::display::decode;
use crate::cli::node::addresses::{class_of, warn_of_unknown_type};
use crate::cli::node::ask;
use crate::cli::node::data::with_data;
use crate::cli::{Exit, Failure, print, print_error};

/// Sends requests to objects of one function type, and returns their answers in any order.
pub(crate) fn ask_objects(
    data: &Path,
    function_type: &str,
    asks: Vec<ObjectAsk>,
) -> Result<Vec<ObjectAnswer>, Failure> {
    match ask::reply(data, &AdminRequest::Objects { function_type: function_type.to_owned(), asks })? {
        AdminReply::Objects { answers } => Ok(answers),
        _ => Err(ask::unexpected()),
    }
}

pub(crate) fn ask_object(
    data: &Path,
    [function_type, id]: [&str; 2],
    request: ObjectRequest,
) -> Result<ObjectAnswer, Failure> {
    let asks = vec![ObjectAsk { id: id.to_owned(), request }];
    ask_objects(data, function_type, asks)?.pop().ok_or_else(ask::unexpected)
}

/// Fails if `id` has no state yet, and is not valid for a new object of this class: its fields could not be
/// published under that id, or would overwrite the topics of another object.
pub(crate) fn check_id(data: &Path, address: [&str; 2], class: &Class) -> Result<(), Failure> {
    let [function_type, id] = address;
    if !states_of(data, address)?.is_empty() {
        return Ok(());
    }
    match &class.id {
        Some(own) if own != id => {
            Err(Failure(Exit::NotFound, format!("not found: {function_type} has the fixed id `{own}`")))
        }
        _ => class.check_id(id).map_err(Failure::usage),
    }
}

fn states_of(data: &Path, [function_type, id]: [&str; 2]) -> Result<Vec<StateEntry>, Failure> {
    let states = StateFilter::new(function_type.to_owned(), id.to_owned());
    match ask::reply(data, &AdminRequest::StateList { states, after: None, entries_max: LISTED_MAX })? {
        AdminReply::State { entries, .. } => Ok(entries),
        _ => Err(ask::unexpected()),
    }
}

/// Asks the object to set a field. If no object runs, returns the reason, and the caller must edit the state
/// directly.
pub(crate) fn correct(
    data: &Path,
    address: [&str; 2],
    field: &Field,
    text: &str,
) -> Result<Option<String>, Failure> {
    let state = field.state.clone();
    let request = ObjectRequest::Correct { state, text: Some(text.to_owned()), expected: ExpectedValue::Any };
    let answer = ask_object(data, address, request)?;
    if let Some(error) = answer.error {
        return Err(Failure::usage(error));
    }
    if let Some(why) = answer.unanswered.as_ref().filter(|_| !answer.has_no_object) {
        return Err(not_corrected(why).into());
    }
    if answer.unanswered.is_some() {
        let stored = entry_of(data, address, field)?;
        warn_of_naive_time(field, stored.as_ref().map(|entry| &entry.value), text);
        return Ok(answer.unanswered);
    }

    if let Some(CorrectedValues { before, after: Some(after) }) = &answer.corrected {
        warn_of_naive_time(field, before.as_ref(), &cell_of(after).text);
    }

    let shown = |value: &Option<AdminValue>| value.as_ref().map_or_else(|| "none".to_owned(), decode::show);
    let set = match &answer.corrected {
        Some(values) => format!("set to {}", shown(&values.after)),
        None => "set".to_owned(),
    };
    let earlier = match &answer.corrected {
        _ if answer.is_new => format!("{} is a new object", address.join("/")),
        Some(values) => format!("it was {}", shown(&values.before)),
        None => "the object has not reported the earlier value".to_owned(),
    };
    print(&format!("{set}; {earlier}"));
    if let Some(topic) = field.topic_of(address[1]) {
        print(&format!("published to {topic}"));
    }
    Ok(None)
}

/// Warns if `text` is a time without a zone, unless the field has held such a time before.
fn warn_of_naive_time(field: &Field, before: Option<&AdminValue>, text: &str) {
    let naive = |text: &str| naive_time(text.trim_matches('"'));
    let was_naive = before.is_some_and(|value| naive(&cell_of(value).text).is_some());

    if field.kind == Kind::Timestamp
        && !was_naive
        && let Some(time) = naive(text)
    {
        print_error(&format!(
            "warning: this time has no zone, so a method cannot compare it with a time that has one. To give \
             it a zone, set it again with your offset from UTC, as in `{time}+02:00`"
        ));
    }
}

/// Deletes the value of a published field, and has its object publish the default.
pub(crate) fn reset(data: &Path, address: [&str; 2], field: &Field) -> Result<Exit, Failure> {
    let Some(stored) = entry_of(data, address, field)? else {
        return Err(Failure(Exit::NotFound, "not found".to_owned()));
    };
    let topic = field.topic_of(&stored.id).unwrap_or_default();
    let answer = ask_object(data, address, reset_of(field))?;
    let direct_reset = if answer.unanswered.is_some() { direct_reset_of(field, &stored) } else { None };
    if let Some(why) = answer.unanswered.or(answer.error) {
        let remedy = if direct_reset.is_some() { ". Repeat this command later to publish it" } else { "" };
        let StateEntry { function_type, id, name, .. } = stored;
        ask::reply(data, &direct_reset.unwrap_or(AdminRequest::StateDelete { function_type, id, name }))?;
        print_error(&format!("warning: the default was not published to {topic}, because {why}{remedy}"));
    }
    print("deleted: 1");
    Ok(Exit::Done)
}

fn entry_of(data: &Path, address: [&str; 2], field: &Field) -> Result<Option<StateEntry>, Failure> {
    entry_named(data, address, &field.state)
}

fn entry_named(
    data: &Path,
    [function_type, id]: [&str; 2],
    name: &str,
) -> Result<Option<StateEntry>, Failure> {
    let function_type = function_type.to_owned();
    let id = id.to_owned();
    let get = AdminRequest::StateGet { function_type, id, name: name.to_owned() };
    match ask::reply(data, &get)? {
        AdminReply::State { entries, .. } => Ok(entries.into_iter().next()),
        _ => Err(ask::unexpected()),
    }
}

/// Lists what removing the object would delete and what it would keep, and with `yes` removes it.
pub(crate) fn remove(data: &Path, address: [&str; 2], yes: bool) -> Result<Exit, Failure> {
    let [function_type, id] = address;
    let class = class_of(data, function_type);
    let preview = RemovalPreview::read(data, address, class.as_ref())?;
    if preview.is_empty() {
        warn_of_unknown_type(data, function_type);
        let mut text = format!("not found: {function_type}/{id} has no state and no timer");
        if !preview.ended.is_empty() {
            text = format!(
                "not found: {function_type}/{id} has only {}",
                describe_ended(data, address, &preview.ended)
            );
        }
        // An earlier removal that deleted the states directly may have left the object's retained topics.
        if yes && !preview.topics.is_empty() {
            let answer = ask_object(data, address, ObjectRequest::Remove {})?;
            if answer.error.or(answer.unanswered).is_none() {
                text += "; any retained topics that it had left were cleared";
            }
        }
        return Err(Failure(Exit::NotFound, text));
    }

    preview.print(address);
    if !yes {
        print("add --yes to remove it permanently");
        return Ok(Exit::Done);
    }

    if let Some(class) = &class {
        let answer = ask_object(data, address, ObjectRequest::Remove {})?;
        if let Some(error) = answer.error {
            return Err(error.into());
        }
        let Some(why) = answer.unanswered else {
            print("removed");
            return Ok(Exit::Done);
        };
        if let Some(warning) = class.uncleared(&why) {
            print_error(&format!("warning: {warning}. Repeat this command later to clear them"));
        }
    }

    ask::count(
        data,
        &AdminRequest::ObjectDelete { function_type: function_type.to_owned(), id: id.to_owned() },
    )?;
    print("removed its states and timers");
    Ok(Exit::Done)
}

fn ended_objects(data: &Path, [function_type, id]: [&str; 2]) -> Result<Vec<Ended>, Failure> {
    let entry = entry_named(data, [function_type, id], ended::STATE)?;
    let content = entry.and_then(|entry| BASE64_STANDARD.decode(entry.value.bytes).ok());
    Ok(ended::objects(&content.unwrap_or_default()).collect())
}

fn describe_ended(data: &Path, [function_type, id]: [&str; 2], objects: &[Ended]) -> String {
    let objects = count(objects.iter().filter(|it| !it.name.is_empty()).count() as u64, "ended object");
    let delete =
        format!("fogfun state delete {} {} {}", shell_quoted(function_type), shell_quoted(id), ended::STATE);
    format!("{objects}, which will still finish. To lose that work too: {}", with_data(&delete, data))
}

struct RemovalPreview {
    states: Vec<String>,
    timers: Vec<String>,
    topics: Vec<String>,
    staying: Vec<String>,
    /// The ended objects of the id, which stay too.
    ended: Vec<Ended>,
}

impl RemovalPreview {
    fn read(data: &Path, [function_type, id]: [&str; 2], class: Option<&Class>) -> Result<Self, Failure> {
        let mut lacks = ask::ReplyCaveats::default();
        let mut entries = states_of(data, [function_type, id])?;
        let ended = ended_objects(data, [function_type, id])?;
        let ends_in_place = ended.iter().any(|object| object.in_place);
        entries.retain(|entry| entry.name != ended::STATE && !ends_in_place);
        let name = |entry: &StateEntry| {
            class.and_then(|it| it.field(&entry.name)).map_or(&entry.name, |it| &it.name).clone()
        };
        let mut states: Vec<_> = entries.iter().map(name).collect();
        states.dedup();

        let pending = timers::read(data, Some(function_type), Some(id), None, LISTED_MAX, &mut lacks)?.timers;
        let (mut own, of_others): (Vec<_>, Vec<_>) = pending.into_iter().partition(TimerEntry::is_own);
        own.retain(|timer| {
            !ended.iter().any(|object| object.in_place || object.has_timeout(timer.token.as_deref()))
        });
        let filled =
            |topics: &[String]| topics.iter().map(|topic| topic.replace("{id}", id)).collect::<Vec<_>>();
        let other_topics = class.map(|class| filled(&class.other_topics)).unwrap_or_default();

        let mut staying: Vec<_> =
            other_topics.iter().map(|topic| format!("the retained topic {topic}")).collect();
        staying.extend(
            of_others
                .iter()
                .map(|timer| format!("a timer of {}, which will call this object again", timer.caller)),
        );
        // This one ends with a command, so nothing may follow it.
        let of_ended = (!ended.is_empty()).then(|| describe_ended(data, [function_type, id], &ended));
        if own.iter().any(|timer| timer.token.as_ref().is_some_and(|token| token.starts_with(TOKEN_PREFIX))) {
            staying.push("its requests that still await an answer, which may still be sent".to_owned());
        }

        let function_type = function_type.to_owned();
        let id = Some(id.to_owned());
        let letters = DeadLetterFilter {
            function_type: Some(function_type.clone()),
            id: id.clone(),
            ..Default::default()
        };
        let reason = Some(DeadLetterKind::Skipped.to_string());
        let skipped = DeadLetterFilter { reason, ..letters.clone() };
        let counts = [
            (AdminRequest::MessageCount { function_type, id }, "waiting message"),
            (AdminRequest::DeadLetterCount { letters }, "dead letter"),
            (AdminRequest::DeadLetterCount { letters: skipped }, "skipped record"),
        ];
        for (question, what) in counts {
            if let number @ 1.. = ask::count(data, &question)? {
                staying.push(count(number, what));
            }
        }
        staying.extend(of_ended);

        Ok(Self {
            states,
            timers: own.iter().map(|timer| decode::show_message(&timer.value)).collect(),
            topics: class.map(|class| filled(&class.own_topics)).unwrap_or_default(),
            staying,
            ended,
        })
    }

    fn is_empty(&self) -> bool {
        self.states.is_empty() && self.timers.is_empty()
    }

    fn print(&self, address: [&str; 2]) {
        print(&format!("{}:", address.join("/")));
        let lines = [
            ("states", &self.states),
            ("timers", &self.timers),
            ("topics", &self.topics),
            ("stays", &self.staying),
        ];
        for (name, items) in lines.into_iter().filter(|(_, items)| !items.is_empty()) {
            print(&format!("  {name:<8}{}", items.join(", ")));
        }
    }
}

/// The objects in one request. Chosen: a small board answers them well within the request's 5 s.
pub(crate) const ASKS_MAX: usize = 100;
/// The most states and timers that a preview lists. The removal deletes all of them.
const LISTED_MAX: u32 = 200;
