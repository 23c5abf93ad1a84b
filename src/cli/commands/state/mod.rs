//! The command `state list|get|set|delete|rename|export|import`.

mod all_objects;
mod declarations;
mod migrate;
pub(crate) mod objects;
pub(crate) mod suspected_renames;
pub(crate) mod table;

use std::path::Path;

use fogfun_core::admin::objects::{Class, Field};
use fogfun_core::admin::wording::shell_quoted;
use fogfun_core::admin::{AdminReply, AdminRequest, AdminValue, StateEntry, StateFilter, ended};
use fogfun_core::limits::VALUE_BYTES_DEFAULT;
use serde_json::json;

use crate::cli::arguments::{StateCommand, StateDelete, StateList, StateSet};
use crate::cli::display::decode;
use crate::cli::node::data::with_data;
use crate::cli::node::{addresses, ask};
use crate::cli::{Exit, Failure, print, print_error};

/// The most entries that `get` shows for one address.
const ENTRIES_OF_ADDRESS_MAX: u32 = 10_000;
/// How many bytes of a very long value `state list` shows.
const SHORTENED_BYTES: usize = 60;
const BUILTIN_NAMESPACE: &str = "io.statefun.types/";
const BUILTIN_NAMES: [&str; 6] = ["bool", "int", "long", "float", "double", "string"];

pub(crate) fn state(command: StateCommand) -> Result<Exit, Failure> {
    match command {
        StateCommand::List(list) => self::list(list),
        StateCommand::Get(get) => {
            let function_type = get.function_type.clone();
            let request = match get.name {
                Some(name) => {
                    let name = stored_name(&get.data, &function_type, name);
                    AdminRequest::StateGet { function_type, id: get.id, name }
                }
                None => AdminRequest::StateList {
                    states: StateFilter::new(function_type, get.id),
                    after: None,
                    entries_max: ENTRIES_OF_ADDRESS_MAX,
                },
            };

            ask::shown(&get.data, &request, |reply| {
                if matches!(&reply, AdminReply::State { entries, .. } if entries.is_empty()) {
                    addresses::warn_of_unknown_type(&get.data, &get.function_type);
                }
                show(reply, get.json, true)
            })
        }
        StateCommand::Set(set) => self::set(set),
        StateCommand::Delete(delete) if delete.all_objects => all_objects::remove(delete),
        StateCommand::Delete(delete) if delete.all_ids => migrate::delete_for_all_ids(delete),
        StateCommand::Delete(delete) => self::delete(delete),
        StateCommand::Rename(rename) => migrate::rename(rename),
        StateCommand::Release(release) => self::suspected_renames::release(release),
        StateCommand::Export(export) => table::export(&export),
        StateCommand::Import(import) => table::import(&import),
    }
}

/// Returns the name under which a field is stored. A renamed field keeps its old name in storage, and
/// commands accept both names.
fn stored_name(data: &Path, function_type: &str, name: String) -> String {
    let class = addresses::class_of(data, function_type).unwrap_or_default();
    class.field(&name).map_or(name, |field| field.state.clone())
}

/// Lists states. The node scans a limited number per request, so this may send many requests.
fn list(list: StateList) -> Result<Exit, Failure> {
    let StateList { function_type, id, prefix, find, mut after, max, data, json } = list;
    let states = StateFilter { function_type, id, id_prefix: prefix, text: find };
    let mut lacks = ask::ReplyCaveats::default();
    let mut found = Vec::new();
    loop {
        let entries_max = max.saturating_sub(u32::try_from(found.len()).unwrap_or(u32::MAX));
        let request = AdminRequest::StateList { states: states.clone(), after, entries_max };
        let AdminReply::State { entries, next } = ask::part(&data, &request, &mut lacks)? else {
            return Err(ask::unexpected());
        };
        found.extend(entries);
        after = next;
        if after.is_none() || found.len() >= max.max(1) as usize {
            break;
        }
    }
    if found.is_empty()
        && let Some(function_type) = &states.function_type
    {
        addresses::warn_of_unknown_type(&data, function_type);
    }
    let has_more = after.is_some();
    let exit = show(AdminReply::State { entries: found, next: after }, json, false)?;
    if has_more {
        let name = states.function_type.as_deref().map_or_else(|| "TYPE".into(), shell_quoted);
        let export = with_data(&format!("fogfun state export {name}"), &data);
        print_error(&format!(
            "The list ends at --max. Raise --max, or get all objects of a type with `{export}`."
        ));
    }
    ask::whole(&lacks, exit)
}

fn delete(delete: StateDelete) -> Result<Exit, Failure> {
    let StateDelete { function_type, names, yes, data, .. } = delete;
    match &names[..] {
        [id] => objects::remove(&data, [&function_type, id], yes),
        [id, name] => {
            let class = addresses::class_of(&data, &function_type).unwrap_or_default();
            if let Some(field) = class.field(name).filter(|field| field.topic.is_some()) {
                return objects::reset(&data, [&function_type, id], field);
            }
            let id = id.clone();
            let name = stored_name(&data, &function_type, name.clone());
            let request = AdminRequest::StateDelete { function_type: function_type.clone(), id, name };
            ask::done(&data, &request, "deleted")
                .inspect_err(|_| addresses::warn_of_unknown_type(&data, &function_type))
        }
        _ => Err(Failure::usage(
            "expected TYPE ID for an object, TYPE ID NAME for one state, TYPE --all-objects, or TYPE [NAME] --all-ids",
        )),
    }
}

/// Lets the object set a field of its class. Any other state is edited directly.
fn set(mut set: StateSet) -> Result<Exit, Failure> {
    set.value_type = set.value_type.map(full_typename).transpose()?;
    let class = addresses::class_of(&set.data, &set.function_type).unwrap_or_default();
    let is_its_type = |field: &&Field| set.value_type.as_ref().is_none_or(|given| *given == field.typename);
    let Some(field) = class.field(&set.name).filter(is_its_type) else { return set_directly(set, &class) };
    objects::check_id(&set.data, [&set.function_type, &set.id], &class)?;
    let Some(why) = objects::correct(&set.data, [&set.function_type, &set.id], field, &set.value)? else {
        return Ok(Exit::Done);
    };
    field.check_text(&set.value).map_err(Failure::usage)?;
    let warning = field.unchecked(&set.id, &why);
    let value_type = Some(field.typename.clone());
    let exit = set_directly(StateSet { name: field.state.clone(), value_type, ..set }, &class)?;
    print_error(&format!("warning: {warning}. Repeat this command later to complete it"));
    Ok(exit)
}

/// Writes a state without calling its function. Without `--type`, the value keeps its current type.
fn set_directly(set: StateSet, class: &Class) -> Result<Exit, Failure> {
    let StateSet { function_type, id, name, value, value_type, data } = set;
    let typename = match value_type {
        Some(typename) => typename,
        None => {
            let place = (function_type.clone(), id.clone(), name.clone());
            let get = AdminRequest::StateGet { function_type: place.0, id: place.1, name: place.2 };
            let held = entries(ask::reply(&data, &get)?)?.into_iter().next();
            if held.is_none() && !class.fields.is_empty() {
                let fields = table::names_of(class);
                return Err(Failure(
                    Exit::NotFound,
                    format!("{function_type} has no field `{name}`; its fields are {fields}"),
                ));
            }
            if held.is_none() {
                addresses::check_type(&data, &function_type).map_err(|text| Failure(Exit::NotFound, text))?;
            }
            let text = format!(
                "there is no `{name}` yet; to create it, give the type that its function reads: --type io.statefun.types/long"
            );
            held.ok_or(Failure(Exit::NotFound, text))?.value.typename
        }
    };

    let value = AdminValue::read(&value, &typename).map_err(|error| Failure::usage(error.to_string()))?;
    let shown = decode::show(&value);
    let request =
        AdminRequest::StateSet { function_type: function_type.clone(), id, name, value, expected: None };
    let before = entries(ask::reply(&data, &request)?)?;

    if let Some(before) = before.first() {
        print(&format!("set to {shown}; it was {}", decode::show(&before.value)));
    } else {
        print(&format!("set to {shown}; there was none"));
        addresses::warn_of_unknown_type(&data, &function_type);
    }
    Ok(Exit::Done)
}

/// Expands a short type name such as `long` to `io.statefun.types/long`. Refuses any other name without a
/// namespace, because no function would read such a value.
fn full_typename(given: String) -> Result<String, Failure> {
    let short = given.strip_prefix(BUILTIN_NAMESPACE).unwrap_or(&given);
    if BUILTIN_NAMES.contains(&short) {
        return Ok(format!("{BUILTIN_NAMESPACE}{short}"));
    }
    if short.contains('/') {
        return Ok(given);
    }
    let known = BUILTIN_NAMES.join(", ");
    Err(Failure::usage(format!("--type {given}: expected {known}, or your own type as namespace/name")))
}

fn entries(reply: AdminReply) -> Result<Vec<StateEntry>, Failure> {
    match reply {
        AdminReply::State { entries, .. } => Ok(entries),
        _ => Err(ask::unexpected()),
    }
}

fn show(reply: AdminReply, json: bool, must_exist: bool) -> Result<Exit, Failure> {
    let AdminReply::State { entries, next } = reply else {
        return Err(ask::unexpected());
    };
    let found = if must_exist && entries.is_empty() { Exit::NotFound } else { Exit::Done };
    if json {
        print(&as_json(&entries, next.as_deref()));
        return Ok(found);
    }
    if found == Exit::NotFound {
        return Err(Failure(found, "not found".to_owned()));
    }
    let mut rows: Vec<Vec<String>> = entries.iter().map(row).collect();
    if !must_exist {
        rows.iter_mut().flatten().for_each(shorten);
    }
    print(&ask::table(&["FUNCTION TYPE", "ID", "NAME", "ENTRY", "VALUE", "TYPE", "EXPIRES IN"], &rows));
    if let Some(next) = next {
        print(&format!("there may be more: --after {next}"));
    }
    Ok(found)
}

/// Encodes state entries for `--json`. It adds each decoded value beside its base64.
fn as_json(entries: &[StateEntry], next: Option<&str>) -> String {
    let decoded = |entry: &StateEntry| {
        let mut json = json!(entry);
        let shown = fogfun_advice::value::shown(&entry.value);
        for form in ["text", "json"] {
            if let Some(value) = shown.get(form) {
                json["value"][form] = value.clone();
            }
        }
        if let Some(text) = subkey_text(entry) {
            json["subkey_text"] = text.into();
        }
        json
    };
    let entries: Vec<_> = entries.iter().map(decoded).collect();
    json!({ "answer": "state", "entries": entries, "next": next }).to_string()
}

/// A table's key or a list's index as the live page shows it; `None` if there is none, or if it is binary.
fn subkey_text(entry: &StateEntry) -> Option<String> {
    let shown = fogfun_advice::value::key(&entry.subkey);
    shown["text"].as_str().filter(|text| !text.is_empty()).map(str::to_owned)
}

/// Truncates a very long value for `state list`. `state get` shows it in full.
fn shorten(cell: &mut String) {
    if cell.len() > VALUE_BYTES_DEFAULT {
        let left_out = cell.split_off(cell.floor_char_boundary(SHORTENED_BYTES));
        *cell += &format!("… and {} more characters", left_out.chars().count());
    }
}

fn row(entry: &StateEntry) -> Vec<String> {
    let expires = entry.expires_in_ms.map_or_else(String::new, |ms| format!("{} s", ms.div_ceil(1000)));
    vec![
        entry.function_type.clone(),
        entry.id.clone(),
        entry.name.clone(),
        subkey_text(entry).unwrap_or_else(|| entry.subkey.clone()),
        if entry.name == ended::STATE { decode::tell(&entry.value) } else { decode::show(&entry.value) },
        entry.value.typename.clone(),
        expires,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_and_a_tables_key_are_shown_decoded() {
        let entry = StateEntry {
            key: String::new(),
            function_type: "a/b".to_owned(),
            id: "x".to_owned(),
            name: "days".to_owned(),
            subkey: "c2F0dXJkYXk=".to_owned(),
            value: AdminValue::new("a/json", br#"{"kwh":12}"#),
            expires_in_ms: None,
        };
        assert_eq!(row(&entry)[3], "saturday");
        let json: serde_json::Value = serde_json::from_str(&as_json(&[entry], None)).unwrap();
        let entry = &json["entries"][0];
        assert_eq!([&entry["subkey"], &entry["subkey_text"]], ["c2F0dXJkYXk=", "saturday"]);
        assert_eq!(entry["value"]["bytes"], "eyJrd2giOjEyfQ==");
        assert_eq!(entry["value"]["json"], json!({ "kwh": 12 }));
    }
}
