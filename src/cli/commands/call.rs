//! The command `call`: calls a method of one object or of all objects of a class, and prints the answers.
//!
//! A call is not idempotent. So the command never repeats one, and each failure says whether the call has had
//! an effect, and whether it can still happen.

use std::collections::BTreeSet;

use fogfun_core::admin::objects::{ArgumentTexts, Class, Method, ObjectAsk, ObjectRequest, OperatorCall};
use fogfun_core::admin::wording::{count, shell_quoted};
use fogfun_core::admin::{AdminRequest, AdminValue, StateFilter};
use fogfun_host::operator::calls::{self, OperatorCallOutcome};
use fogfun_process::logger::printable;

use super::dlq::remedy_for_failures;
use super::state::objects::{ASKS_MAX, ask_object, ask_objects};
use super::state::table;
use crate::cli::arguments::Call;
use crate::cli::display::decode;
use crate::cli::node::data::with_data;
use crate::cli::node::{addresses, ask};
use crate::cli::{Exit, Failure, print, print_error};

pub(crate) fn call(command: &Call) -> Result<Exit, Failure> {
    let Call { function_type, data, .. } = command;
    let (id, name, words) = match &command.words[..] {
        [name, words @ ..] if command.all_ids => (None, name, words),
        [id, name, words @ ..] => (Some(id), name, words),
        _ => {
            return Err(Failure::usage(
                "expected TYPE ID METHOD [ARGUMENTS], or TYPE METHOD [ARGUMENTS] --all-ids",
            ));
        }
    };
    let Some(class) = addresses::class_of(data, function_type) else {
        let unknown = addresses::check_type(data, function_type).err();
        return Err(Failure(Exit::NotFound, unknown.unwrap_or_else(|| calls::no_class(function_type))));
    };
    let method = calls::method_of(function_type, &class, name).map_err(Failure::usage)?;
    let arguments = arguments_of(method, words).map_err(Failure::usage)?;
    let call = OperatorCall { name: name.clone(), arguments, may_create: false };
    match id {
        Some(id) => call_one(command, &class, id, call),
        None => call_all(command, &call),
    }
}

/// Matches the words with the method's parameters: `NAME=VALUE` by its name, and any other word by its place.
fn arguments_of(method: &Method, words: &[String]) -> Result<ArgumentTexts, String> {
    let signature = calls::signature_of(method);
    let mut in_order = method.parameters.iter();
    let mut arguments = ArgumentTexts::new();
    for word in words {
        let (name, text) = match word.split_once('=').filter(|(name, _)| is_name(name)) {
            Some(named) => named,
            None => {
                let next =
                    in_order.next().ok_or_else(|| format!("{signature} has no parameter for `{word}`"))?;
                (next.name.as_str(), word.as_str())
            }
        };
        if arguments.insert(name.to_owned(), text.to_owned()).is_some() {
            return Err(format!("{signature} has got two values for `{name}`"));
        }
    }
    calls::check_arguments(method, &arguments)?;
    Ok(arguments)
}

fn is_name(word: &str) -> bool {
    word.starts_with(|first: char| first.is_alphabetic() || first == '_')
        && word.chars().all(|letter| letter.is_alphanumeric() || letter == '_')
}

fn call_one(command: &Call, class: &Class, id: &str, call: OperatorCall) -> Result<Exit, Failure> {
    let Call { function_type, yes, data, .. } = command;
    let may_create = calls::may_create(function_type, class, id, *yes).map_err(Failure::usage)?;
    let address = format!("{function_type}/{id}");
    let why = with_data(&format!("fogfun why {}", shell_quoted(&address)), data);
    check_node(command)?;
    let answer =
        ask_object(data, [function_type, id], ObjectRequest::Call(OperatorCall { may_create, ..call }))
            .map_err(|Failure(exit, text)| {
                Failure(exit, format!("{text}\n{}. See: {why}", OperatorCallOutcome::Unknown))
            })?;

    let is_behind_failures = answer.is_behind_failures;
    let outcome = OperatorCallOutcome::from_answer(answer);
    Err(match &outcome {
        OperatorCallOutcome::Returned(value) => {
            print(&shown(value));
            return Ok(Exit::Done);
        }
        OperatorCallOutcome::NoObject => Failure(
            Exit::NotFound,
            format!("not found: {address} has no state. To call it anyway, which may create it, add --yes"),
        ),
        OperatorCallOutcome::Invalid(_) => Failure::usage(outcome.to_string()),
        OperatorCallOutcome::Deferred | OperatorCallOutcome::Running => {
            Failure(Exit::Degraded, format!("{outcome}. See: {why}"))
        }
        OperatorCallOutcome::Unknown => format!("{outcome}. See: {why}").into(),
        OperatorCallOutcome::NotDelivered(_) if is_behind_failures => {
            format!("{outcome}\n{}", remedy_for_failures(data, function_type)).into()
        }
        OperatorCallOutcome::Interrupted(_)
        | OperatorCallOutcome::Failed(_)
        | OperatorCallOutcome::FailedLater(_)
        | OperatorCallOutcome::NotDelivered(_) => outcome.to_string().into(),
    })
}

/// Fails if the node is stopped, or if it refuses even a read, as a standby does. After that, an error means
/// that a call may have been stored.
fn check_node(Call { function_type, data, .. }: &Call) -> Result<(), Failure> {
    let states = StateFilter { function_type: Some(function_type.clone()), ..StateFilter::default() };
    let read = AdminRequest::StateList { states, after: None, entries_max: 1 };
    let Some(line) = ask::running(data, &read)? else {
        return Err(OperatorCallOutcome::NotDelivered("the node is stopped".to_owned()).to_string().into());
    };
    ask::decode_reply(&line, &mut ask::ReplyCaveats::default()).map(drop)
}

/// Calls the objects in the order of their ids. One that fails does not stop the others.
fn call_all(command: &Call, call: &OperatorCall) -> Result<Exit, Failure> {
    let Call { function_type, yes, data, .. } = command;

    let mut ids = BTreeSet::new();
    let lacks = table::visit_rows(data, function_type, None, |row| {
        ids.insert(row.id.clone());
        Ok(())
    })?;
    let ids = Vec::from_iter(ids);
    if ids.is_empty() {
        let text = format!("not found: no id of {function_type} has a state");
        return Err(ask::whole(&lacks, Failure(Exit::NotFound, text))?);
    }

    let objects = count(ids.len() as u64, "object");
    if !yes {
        print(&format!("found: {objects}\nadd --yes to call `{}` of each", call.name));
        return ask::whole(&lacks, Exit::Done);
    }

    check_node(command)?;
    let mut counts = OutcomeCounts::default();
    let mut rest = &ids[..];
    while !rest.is_empty() {
        let (batch, later) = rest.split_at(rest.len().min(ASKS_MAX));
        call_batch(command, call, batch, &mut counts).map_err(|Failure(exit, text)| match later.first() {
            Some(next) => Failure(exit, format!("{text}\nThe ids from `{next}` on were not called.")),
            None => Failure(exit, text),
        })?;
        rest = later;
    }

    let OutcomeCounts { answered, unfinished } = counts;
    if answered < ids.len() {
        let mut text = format!("answered: {answered} of {objects}");
        if unfinished > 0 {
            text +=
                &format!("\nmay still take effect: {}, so do not repeat those", count(unfinished, "call"));
        }
        return Err(text.into());
    }
    print(&format!("called: {objects}"));
    ask::whole(&lacks, Exit::Done)
}

#[derive(Default)]
struct OutcomeCounts {
    answered: usize,
    /// The calls without an answer that may still take effect.
    unfinished: u64,
}

/// Prints a line for each id, and counts the outcomes. Fails if further calls are useless.
fn call_batch(
    command: &Call,
    call: &OperatorCall,
    ids: &[String],
    counts: &mut OutcomeCounts,
) -> Result<(), Failure> {
    let ask = |id: &String| ObjectAsk { id: id.clone(), request: ObjectRequest::Call(call.clone()) };
    let span = format!("the ids from `{}` to `{}`", ids[0], ids[ids.len() - 1]);
    let mut answers = ask_objects(&command.data, &command.function_type, ids.iter().map(ask).collect())
        .map_err(|Failure(exit, text)| {
            Failure(exit, format!("{text}\nFor {span}, {}.", OperatorCallOutcome::Unknown))
        })?;
    answers.sort_by(|one, other| one.id.cmp(&other.id));
    let is_behind_failures = answers.iter().any(|answer| answer.is_behind_failures);
    let remedy = remedy_for_failures(&command.data, &command.function_type);

    let outcomes: Vec<_> =
        answers.into_iter().map(|it| (it.id.clone(), OperatorCallOutcome::from_answer(it))).collect();
    match outcomes.first() {
        Some((_, first)) if outcomes.iter().all(|(_, it)| matches!(it, OperatorCallOutcome::Invalid(_))) => {
            return Err(Failure::usage(first.to_string()));
        }
        Some((_, first))
            if outcomes.iter().all(|(_, it)| matches!(it, OperatorCallOutcome::NotDelivered(_))) =>
        {
            let text = format!("For {span}, {first}.");
            return Err(if is_behind_failures { format!("{text}\n{remedy}") } else { text }.into());
        }
        _ => {}
    }

    for (id, outcome) in outcomes {
        let id = printable(&id, &[]);
        if let OperatorCallOutcome::Returned(value) = &outcome {
            print(&format!("{id}: {}", shown(value)));
            counts.answered += 1;
        } else {
            print_error(&format!("{id}: {outcome}"));
            counts.unfinished += u64::from(outcome.is_unfinished());
        }
    }
    if is_behind_failures {
        print_error(&format!("{remedy}\nCall only the ids whose call will not happen, one by one."));
    }
    Ok(())
}

/// Formats an answer as JSON. A method without a result has returned `null`.
fn shown(value: &AdminValue) -> String {
    match decode::show(value) {
        json if json == "null" => "done".to_owned(),
        json => json,
    }
}

#[cfg(test)]
mod tests {
    use fogfun_core::admin::objects::Parameter;

    use super::*;

    #[test]
    fn words_fill_the_parameters_in_order_or_by_name() {
        let parameter = |name: &str, is_required| Parameter { name: name.to_owned(), is_required };
        let parameters = vec![parameter("litres", true), parameter("note", false)];
        let method = Method { name: "refill".to_owned(), parameters };
        for (line, expected) in [
            ("5", r#"{"litres": "5"}"#),
            ("note=a=b 5", r#"{"litres": "5", "note": "a=b"}"#),
            ("5 1+1=2", r#"{"litres": "5", "note": "1+1=2"}"#),
            ("note=x", "`refill(litres, [note])` needs a value for `litres`"),
            ("5 nute=x", "`refill(litres, [note])` has no parameter `nute`"),
            ("5 a b", "`refill(litres, [note])` has no parameter for `b`"),
            ("5 litres=6", "`refill(litres, [note])` has got two values for `litres`"),
        ] {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let found = arguments_of(&method, &words).map_or_else(|error| error, |it| format!("{it:?}"));
            assert_eq!(found, expected);
        }
    }
}
