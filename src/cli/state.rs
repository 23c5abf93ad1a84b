//! The command `state list|get|set|delete|rename`.

use fogfun_core::admin::{AdminReply, AdminRequest, AdminValue, StateEntry, StateFilter};
use fogfun_core::limits::VALUE_BYTES_DEFAULT;
use serde_json::json;

use super::arguments::{StateCommand, StateDelete, StateSet};
use super::{Exit, Failure, ask, decode, migrate, print};

/// The most entries that `get` shows for one address.
const ENTRIES_OF_ADDRESS_MAX: u32 = 10_000;
/// What a list shows of a very long value.
const SHORTENED_BYTES: usize = 60;
const BUILTIN_NAMESPACE: &str = "io.statefun.types/";
const BUILTIN_NAMES: [&str; 6] = ["bool", "int", "long", "float", "double", "string"];

pub(super) fn state(command: StateCommand) -> Result<Exit, Failure> {
    match command {
        StateCommand::List(list) => {
            let states = StateFilter {
                function_type: list.function_type,
                id: list.id,
                id_prefix: list.prefix,
                text: list.find,
            };
            let mut after = list.after;
            let mut lacks = ask::Lacks::default();
            loop {
                let question =
                    AdminRequest::StateList { states: states.clone(), after, entries_max: list.max };
                match ask::part(&list.data, &question, &mut lacks)? {
                    // The search used up its budget without a match.
                    AdminReply::State { entries, next: Some(next) } if entries.is_empty() => {
                        after = Some(next)
                    }
                    found => return ask::whole(&lacks, show(found, list.json, false)?),
                }
            }
        }
        StateCommand::Get(get) => {
            let question = match get.name {
                Some(name) => AdminRequest::StateGet { function_type: get.function_type, id: get.id, name },
                None => AdminRequest::StateList {
                    states: StateFilter::of(get.function_type, get.id),
                    after: None,
                    entries_max: ENTRIES_OF_ADDRESS_MAX,
                },
            };
            ask::shown(&get.data, &question, |reply| show(reply, get.json, true))
        }
        StateCommand::Set(set) => self::set(set),
        StateCommand::Delete(delete) if delete.all_ids => migrate::delete_for_all_ids(delete),
        StateCommand::Delete(delete) => self::delete(delete),
        StateCommand::Rename(rename) => migrate::rename(rename),
    }
}

fn delete(delete: StateDelete) -> Result<Exit, Failure> {
    let StateDelete { function_type, names, data, .. } = delete;
    let Ok([id, name]) = <[String; 2]>::try_from(names) else {
        return Err(Failure::usage("expected TYPE ID NAME for one id, or TYPE [NAME] --all-ids"));
    };
    ask::done(&data, &AdminRequest::StateDelete { function_type, id, name }, "deleted")
}

/// Without `--type`, the value keeps its current type.
fn set(set: StateSet) -> Result<Exit, Failure> {
    let StateSet { function_type, id, name, value, value_type, data } = set;
    let typename = match value_type {
        Some(typename) => full_typename(typename)?,
        None => {
            let place = (function_type.clone(), id.clone(), name.clone());
            let get = AdminRequest::StateGet { function_type: place.0, id: place.1, name: place.2 };
            let held = entries(ask::reply(&data, &get)?)?.into_iter().next();
            let text = format!(
                "there is no `{name}` yet; to create it, give the type that its function reads: --type io.statefun.types/long"
            );
            held.ok_or(Failure(Exit::NotFound, text))?.value.typename
        }
    };
    let value = AdminValue::read(&value, &typename).map_err(|error| Failure::usage(error.to_string()))?;
    let shown = decode::show(&value);
    let before = entries(ask::reply(
        &data,
        &AdminRequest::StateSet { function_type, id, name, value, expected: None },
    )?)?;
    match before.first() {
        Some(before) => print(&format!("set to {shown}; it was {}", decode::show(&before.value))),
        None => print(&format!("set to {shown}; there was none")),
    }
    Ok(Exit::Done)
}

/// Completes `long` to StateFun's name for it, and refuses a name that no function would read.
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

/// The node's reply with the field `more` of released versions, and the decoded values beside the base64.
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
    json!({ "answer": "state", "entries": entries, "next": next, "more": next.is_some() }).to_string()
}

/// A table's key or a list's index as the live page shows it; `None` if there is none, or if it is binary.
fn subkey_text(entry: &StateEntry) -> Option<String> {
    let shown = fogfun_advice::value::key(&entry.subkey);
    shown["text"].as_str().filter(|text| !text.is_empty()).map(str::to_owned)
}

/// Keeps a list readable. `state get` shows a value whole.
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
        decode::show(&entry.value),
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
        assert_eq!(json["more"], false);
    }
}
