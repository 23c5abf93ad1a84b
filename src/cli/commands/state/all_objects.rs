//! The command `state delete TYPE --all-objects`: removes each object, as `state delete TYPE ID` does.
//!
//! The removal is not atomic, but repeating it removes the rest. An object with retained topics is never
//! removed directly in storage, because only its states tell which ids still have topics to clear.

use std::collections::BTreeSet;
use std::path::Path;

use fogfun_core::admin::objects::{Class, ObjectAsk, ObjectRequest};
use fogfun_core::admin::questions::TOKEN_PREFIX;
use fogfun_core::admin::wording::{count, shell_quoted};
use fogfun_core::admin::{Action, AdminRequest, Migration, TimerEntry, ended};

use super::objects::{ASKS_MAX, ask_objects};
use super::{migrate, table};
use crate::cli::arguments::StateDelete;
use crate::cli::commands::timers;
use crate::cli::node::addresses::{class_of, warn_of_unknown_type};
use crate::cli::node::ask;
use crate::cli::node::data::with_data;
use crate::cli::{Exit, Failure, print};

pub(crate) fn remove(arguments: StateDelete) -> Result<Exit, Failure> {
    let StateDelete { function_type, names, all_ids, yes, data, .. } = arguments;
    if all_ids || !names.is_empty() {
        return Err(Failure::usage("--all-objects takes only a function type: expected TYPE --all-objects"));
    }

    let class = class_of(&data, &function_type);
    let (mut ids, lacks) = ids_of(&data, &function_type)?;
    // The controls of a fixed id are announced before it has a state.
    if let Some(class) = class.as_ref().filter(|class| class.fields.iter().any(|field| field.has_entity)) {
        ids.extend(class.id.clone());
    }
    let ids = Vec::from_iter(ids);

    let with_ended_objects = migrate::count_ids(&data, &function_type, Some(ended::STATE))?;
    if with_ended_objects > 0 {
        let delete =
            format!("fogfun state delete {} {} --all-ids", shell_quoted(&function_type), ended::STATE);
        print(&format!(
            "stays: the ended objects of {}, which will still finish",
            count(with_ended_objects, "id")
        ));
        print(&format!("to lose that work too: {}", with_data(&delete, &data)));
    }
    if ids.is_empty() {
        warn_of_unknown_type(&data, &function_type);
        let further = if with_ended_objects > 0 { "further " } else { "" };
        let text = format!("not found: no id of {function_type} has a {further}state or a timer");
        return Err(ask::whole(&lacks, Failure(Exit::NotFound, text))?);
    }

    let objects = count(ids.len() as u64, "object");
    if !yes {
        print(&format!("found: {objects}"));
        if let Some(class) = class.filter(|class| !class.own_topics.is_empty()) {
            print(&format!("their topics: {}", class.own_topics.join(", ")));
        }
        print("add --yes to remove them permanently");
        return ask::whole(&lacks, Exit::Done);
    }

    let rest = match &class {
        Some(class) => ask_to_remove(&data, &function_type, class, &ids)?,
        None => &ids,
    };
    for id in rest {
        ask::count(
            &data,
            &AdminRequest::ObjectDelete { function_type: function_type.clone(), id: id.clone() },
        )?;
    }

    match class {
        Some(_) => print(&format!("removed: {objects}")),
        None => print(&format!("removed: the states and timers of {objects}")),
    }
    migrate::report_left(&data, &Migration { function_type, name: None, action: Action::Delete })?;
    ask::whole(&lacks, Exit::Done)
}

/// Returns the ids whose present object has a state, or a timer that it has set for itself.
fn ids_of(data: &Path, function_type: &str) -> Result<(BTreeSet<String>, ask::ReplyCaveats), Failure> {
    let mut ids = BTreeSet::new();
    // Timers are read first, so the list also has an object whose timer fires meanwhile and stores a state.
    let mut lacks = ask::ReplyCaveats::default();
    let mut after = None;
    loop {
        let page = timers::read(data, Some(function_type), None, after, TIMERS_IN_PAGE, &mut lacks)?;
        // A timeout may be that of an ended object. Otherwise its object has a state too.
        let is_timeout =
            |timer: &TimerEntry| timer.token.as_ref().is_some_and(|it| it.starts_with(TOKEN_PREFIX));
        let own = page.timers.into_iter().filter(|it| it.is_own() && !is_timeout(it));
        ids.extend(own.map(|timer| timer.id));
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    let lacks = table::visit_rows(data, function_type, None, |row| {
        ids.insert(row.id.clone());
        Ok(())
    })?;
    Ok((ids, lacks))
}

/// Asks the objects to remove themselves, until one does not. Returns the ids that are left to remove
/// directly.
fn ask_to_remove<'i>(
    data: &Path,
    function_type: &str,
    class: &Class,
    mut ids: &'i [String],
) -> Result<&'i [String], Failure> {
    while !ids.is_empty() {
        let (batch, rest) = ids.split_at(ids.len().min(ASKS_MAX));
        let ask = |id: &String| ObjectAsk { id: id.clone(), request: ObjectRequest::Remove {} };
        let answers = ask_objects(data, function_type, batch.iter().map(ask).collect())?;
        match answers.into_iter().find_map(|it| Some((it.id, it.error.or(it.unanswered)?))) {
            None => ids = rest,
            Some(_) if class.own_topics.is_empty() => break,
            Some((id, why)) => {
                let direct = format!("fogfun state delete {} --all-ids", shell_quoted(function_type));
                return Err(Failure::from(format!(
                    "{function_type}/{id} was not removed: {why}. Only a running class can clear its topics \
                     and entities, so repeat this command while the node runs it. To delete only the states: {}",
                    with_data(&direct, data)
                )));
            }
        }
    }
    Ok(ids)
}

const TIMERS_IN_PAGE: u32 = 1_000;
