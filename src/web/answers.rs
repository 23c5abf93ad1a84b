//! Converts admin replies to the JSON of the HTTP API: values as text, times as Unix milliseconds.

use fogfun_advice::copies::{ReplicaSummary, computes, copies};
use fogfun_advice::declared_fields::DeclaredFields;
use fogfun_advice::processes::servers;
use fogfun_advice::rows::{CallRow, expiry_line};
use fogfun_advice::value::{key, shown};
use fogfun_core::admin::objects::{Choice, Class, Declarations};
use fogfun_core::admin::{
    AdminReply, AdminRequest, CallEntry, ClientEntry, DeadLetterEntry, DeadLetterGroup, DeadLetterKind,
    GapEntry, IdCalls, IdEntry, Series, StateEntry, Status, Steps, TimerEntry,
};
use fogfun_core::connector::REPLY_TYPE;
use fogfun_core::value::Address;
use fogfun_http::server::request::ErrorResponse;
use hyper::StatusCode;
use serde_json::{Value, json};

use super::columns::{self, UnitsByTopic};
use super::{CurrentTime, cells};

/// `declared` gives the rows of calls the names of fields and values.
pub fn answer(
    request: &AdminRequest,
    reply: AdminReply,
    declared: &Declarations,
    clock: CurrentTime,
) -> Result<Value, ErrorResponse> {
    match reply {
        AdminReply::State { entries, .. } => states(&entries, clock)
            .pop()
            .ok_or_else(|| ErrorResponse::new(StatusCode::NOT_FOUND, "there is no such state")),
        AdminReply::Ids { ids, next } => {
            let ids: Vec<Value> = ids.iter().map(|entry| id_entry(entry, clock)).collect();
            Ok(json!({ "ids": ids, "next": next }))
        }
        AdminReply::Why(calls) => {
            let asked = if let AdminRequest::Why { function_type, .. } = request {
                function_type.as_deref()
            } else {
                None
            };
            let mut answer = why(&calls, asked.unwrap_or_default(), &DeclaredFields::new(declared), clock);
            if let AdminRequest::Why { function_type: Some(function_type), id: Some(id), .. } = request {
                answer["type"] = function_type.as_str().into();
                answer["id"] = id.as_str().into();
            }
            Ok(answer)
        }
        AdminReply::Timers { timers, next, .. } => {
            let timers: Vec<Value> = timers.iter().map(|entry| timer(entry, clock)).collect();
            Ok(json!({ "timers": timers, "next": next }))
        }
        AdminReply::DeadLetters { mut letters, next } => {
            if let AdminRequest::DeadLetterNewest { entries_max, .. } = request {
                letters.sort_by(|one, other| other.recency().cmp(&one.recency()));
                letters.truncate(*entries_max as usize);
            }
            let letters: Vec<Value> = letters.iter().map(|entry| letter(entry, clock)).collect();
            Ok(json!({ "letters": letters, "next": next }))
        }
        AdminReply::DeadLetterGroups { groups } => {
            let groups: Vec<Value> = groups.iter().map(|entry| group(entry, clock)).collect();
            Ok(json!({ "groups": groups }))
        }
        AdminReply::Clients { clients } => {
            let next = match (request, clients.last()) {
                (AdminRequest::ClientList { clients: query }, Some(last))
                    if clients.len() == query.entries_max as usize =>
                {
                    Some(&last.client.id)
                }
                _ => None,
            };
            Ok(json!({ "clients": clients.iter().map(client).collect::<Vec<_>>(), "next": next }))
        }
        AdminReply::Done { count } => Ok(json!({ "count": count })),
        AdminReply::Error { text } => Err(ErrorResponse::new(StatusCode::BAD_REQUEST, text)),
        AdminReply::Damaged { .. } => unreachable!("the caller has already unwrapped a `Damaged` reply"),
        AdminReply::Migration { .. }
        | AdminReply::StoredStates { .. }
        | AdminReply::Objects { .. }
        | AdminReply::StoredJson { .. }
        | AdminReply::LetterBatch { .. }
        | AdminReply::Retained { .. } => {
            unreachable!("the page sends no request that has this reply")
        }
        AdminReply::Status(_) => unreachable!("a status is read as it is"),
    }
}

/// Combines the state, calls and timers of one id.
pub fn id(
    [function_type, id]: [&str; 2],
    (entries, next): (&[StateEntry], Option<String>),
    calls: &IdCalls,
    timers: &[TimerEntry],
    clock: CurrentTime,
) -> Value {
    let mut states = states(entries, clock);
    if let Some(last) = states.last_mut()
        && next.is_some()
    {
        last["is_all"] = false.into();
    }
    let waiting = calls.waiting.iter().map(|waiting| {
        json!({ "from": from(waiting.caller.as_deref(), waiting.topic.as_deref(), false), "value": shown(&waiting.value) })
    });
    json!({
        "type": function_type,
        "id": id,
        "last_ms": calls.last_at_ms.map(|at| clock.wall(at)),
        "trouble": calls.trouble,
        "states": states,
        "timers": timers.iter().map(|entry| timer(entry, clock)).collect::<Vec<_>>(),
        "waiting": waiting.collect::<Vec<_>>(),
        "waiting_count": calls.waiting_count,
    })
}

/// Describes each class, by its function type.
pub fn classes(declared: &Declarations, units: &UnitsByTopic) -> Value {
    declared.objects.iter().map(|(name, it)| (name, class(declared, name, it, units))).collect()
}

fn class(declared: &Declarations, function_type: &str, class: &Class, units: &UnitsByTopic) -> Value {
    let field = |field| {
        let mut described = columns::field(field, units);
        let choices = declared.choices(function_type, field);
        described["choices"] = choices.map(|choices| choices.iter().map(choice).collect::<Vec<_>>()).into();
        described["allows_none"] = declared.allows_none(function_type, field).into();
        described["item_names"] = declared.item_names(function_type, field).into();
        described
    };
    json!({ "fields": class.fields.iter().map(field).collect::<Vec<_>>(), "topics": class.own_topics, "methods": class.methods })
}

fn choice(Choice { label, value, text }: &Choice) -> Value {
    json!({ "label": label, "value": value, "text": text })
}

/// Lists the cluster's boards as JSON, or only this board if it runs alone. `own` is this board's name.
pub fn boards(status: &Status, own: &str) -> Value {
    let mut boards = copies(&status.node);
    if boards.is_empty() {
        let computes = status.node.compute.as_ref().map(computes);
        let alone = ReplicaSummary {
            name: own.to_owned(),
            is_here: true,
            serves: true,
            computes,
            ..ReplicaSummary::default()
        };
        boards.push(alone);
    }
    boards.iter_mut().filter(|board| board.is_here).for_each(|board| own.clone_into(&mut board.name));
    json!({ "boards": boards })
}

/// Lists the processes of the programs, each with the last lines that it has printed.
pub fn programs(status: &Status) -> Value {
    // The servers begin with the processes, in the same order.
    let processes = status.node.programs.iter().zip(servers(&status.node));
    let programs = processes.map(
        |(process, server)| json!({ "name": server.name, "state": server.state, "lines": process.output }),
    );
    json!({ "programs": programs.collect::<Vec<_>>() })
}

/// A state's value as JSON, for the response to the request that deletes the state.
pub fn held(entries: &[StateEntry]) -> Value {
    entries.first().map_or(Value::Null, |entry| shown(&entry.value))
}

/// Groups entries, which are in key order, into one item per state name.
fn states(entries: &[StateEntry], clock: CurrentTime) -> Vec<Value> {
    let one = |entries: &[StateEntry]| {
        let first = entries.first()?;
        let expires = |entry: &StateEntry| entry.expires_in_ms.map(|after| clock.wall_ms + after);
        if entries.len() == 1 && first.subkey.is_empty() {
            return Some(
                json!({ "name": first.name, "value": shown(&first.value), "expires_ms": expires(first) }),
            );
        }
        let pairs = entries.iter().map(|entry| {
            json!({ "key": key(&entry.subkey), "value": shown(&entry.value), "expires_ms": expires(entry) })
        });
        Some(json!({ "name": first.name, "entries": pairs.collect::<Vec<_>>(), "is_all": true }))
    };
    entries.chunk_by(|one, other| one.name == other.name).filter_map(one).collect()
}

fn id_entry(entry: &IdEntry, clock: CurrentTime) -> Value {
    let states = entry.states.iter().map(|state| {
        let mut entry_json = json!({ "name": state.name, "value": shown(&state.value) });
        entry_json["cell"] = cells::format_state(state).into();
        if let Some(entries) = state.entries {
            entry_json["entries"] = entries.into();
        }
        entry_json
    });
    json!({
        "type": entry.function_type,
        "id": entry.id,
        "last_ms": entry.last_at_ms.map(|at| clock.wall(at)),
        "trouble": entry.trouble,
        "ended": entry.ended,
        "states": states.collect::<Vec<_>>(),
    })
}

fn client(entry: &ClientEntry) -> Value {
    let mut client = json!(entry.client);
    client["subscriptions"] = json!(entry.subscriptions);
    client["subscriptions_count"] = entry.subscriptions_count.into();
    client
}

fn why(calls: &IdCalls, function_type: &str, fields: &DeclaredFields, clock: CurrentTime) -> Value {
    let expired = calls.expired.iter().map(|it| {
        json!({
            "at_ms": it.unix_ms,
            "order": it.at_ms,
            "name": it.name,
            "key": if it.subkey.is_empty() { Value::Null } else { key(&it.subkey) },
            "was": shown(&it.value),
            "line": expiry_line(it, fields.find(function_type, &it.name)),
        })
    });
    json!({
        "last_ms": calls.last_at_ms.map(|at| clock.wall(at)),
        "since_ms": calls.since_unix_ms,
        "calls": calls.calls.iter().map(|it| call(it, it.causes.first(), fields)).collect::<Vec<_>>(),
        "has_more": calls.has_more,
        "gaps": calls.gaps.iter().map(gap).collect::<Vec<_>>(),
        "expired": expired.collect::<Vec<_>>(),
        "series": calls.series.iter().map(series).collect::<Vec<_>>(),
        "steps": calls.steps.iter().map(steps).collect::<Vec<_>>(),
        "uncharted": calls.uncharted,
        "chart_gaps": calls.chart_gaps.iter().map(gap).collect::<Vec<_>>(),
    })
}

fn gap(gap: &GapEntry) -> Value {
    json!({
        "from_ms": gap.from_unix_ms,
        "to_ms": gap.until_unix_ms,
        "until_ms": gap.until_unix_ms,
        "cause": gap.cause,
        "newer_calls": gap.newer_calls,
        "is_clock_step": gap.is_clock_step,
    })
}

fn series(series: &Series) -> Value {
    let number = |text: &str| text.parse::<f64>().ok();
    let points =
        series.points.iter().rev().map(|it| json!([it.unix_ms, it.number.as_deref().and_then(number)]));
    json!({ "name": series.name, "points": points.collect::<Vec<_>>() })
}

fn steps(steps: &Steps) -> Value {
    let plain = |value| {
        let shown = shown(value);
        shown.get("json").unwrap_or(&shown["text"]).clone()
    };
    let points = steps.points.iter().rev().map(|it| json!([it.unix_ms, it.value.as_ref().map(plain)]));
    json!({ "name": steps.name, "points": points.collect::<Vec<_>>() })
}

fn call(call: &CallEntry, cause: Option<&CallEntry>, fields: &DeclaredFields) -> Value {
    let chain = call.causes.iter().enumerate();
    let causes = chain.map(|(position, cause)| self::call(cause, call.causes.get(position + 1), fields));

    let changes = call.changes.iter().map(|change| {
        json!({
            "name": change.name,
            "key": if change.subkey.is_empty() { Value::Null } else { key(&change.subkey) },
            "was": change.before.as_ref().map(shown),
            "now": change.after.as_ref().map(shown),
            "is_unchanged": change.is_unchanged,
        })
    });

    let sent = call.sent.iter().map(|sent| {
        json!({
            "to": sent.to,
            "value": shown(&sent.value),
            "delay_ms": sent.delay_ms,
            "topic": sent.topic,
            "payload": sent.payload.as_ref().map(shown),
        })
    });

    json!({
        "type": call.function_type,
        "id": call.id,
        "at_ms": call.unix_ms,
        "order": call.at_ms,
        "rank": call.rank,
        "first_ms": call.unix_ms,
        "times": call.times,
        "batch_size": call.batch_size,
        "from": match &call.schedule {
            Some(schedule) => json!({ "schedule": schedule }),
            None => from(call.caller.as_deref(), call.topic.as_deref(), call.is_timer),
        },
        "method": call.method,
        "message": shown(&call.value),
        "changes": changes.collect::<Vec<_>>(),
        "sent": sent.collect::<Vec<_>>(),
        "cancelled": call.cancelled,
        "left_out": call.left_out,
        "took_us": call.took_us,
        "attempt": call.attempt,
        "failed": call.failure().map(|failure| failure.to_string()),
        "headline": call.failed,
        "traceback": call.traceback,
        "has_unknown_cause": call.has_unknown_cause,
        "refused": call.refused,
        "skipped": call.skipped,
        "unread": call.unread,
        "has_more_causes": call.has_more_causes,
        "causes": causes.collect::<Vec<_>>(),
        "row": CallRow::new(call, cause, fields),
    })
}

/// A message's sender. The internal address of an HTTP client is omitted: it means nothing to the operator.
fn from(caller: Option<&str>, topic: Option<&str>, is_timer: bool) -> Value {
    let address = caller.and_then(Address::split);
    match (address.filter(|(function_type, _)| *function_type != REPLY_TYPE.as_str()), topic) {
        (Some((function_type, id)), _) if is_timer => {
            json!({ "type": function_type, "id": id, "timer": true })
        }
        (Some((function_type, id)), _) => json!({ "type": function_type, "id": id }),
        (None, Some(topic)) => json!({ "topic": topic }),
        (None, None) => json!({}),
    }
}

pub(super) fn timer(timer: &TimerEntry, clock: CurrentTime) -> Value {
    json!({
        "key": timer.key,
        "due_ms": clock.wall(timer.due_ms),
        "type": timer.function_type,
        "id": timer.id,
        "from": timer.caller,
        "value": shown(&timer.value),
        "token": timer.token,
    })
}

fn letter(letter: &DeadLetterEntry, clock: CurrentTime) -> Value {
    json!({
        "key": letter.key,
        "type": letter.function_type,
        "id": letter.id,
        "topic": letter.topic,
        "from": from(letter.caller.as_deref(), letter.topic.as_deref(), false),
        "value": shown(&letter.value),
        "reason": letter.reason,
        "at_ms": clock.wall(letter.at_ms),
        "attempts": letter.attempts,
    })
}

fn group(group: &DeadLetterGroup, clock: CurrentTime) -> Value {
    json!({
        "key": group.key,
        "reason": group.failure.to_string(),
        "headline": group.failure.cause,
        "detail": group.failure.detail,
        "newest_id": group.newest_id,
        "kind": group.kind,
        "type": group.function_type,
        "id": group.id,
        "topic": group.topic,
        "count": group.count,
        "first_ms": clock.wall(group.first_at_ms),
        "last_ms": clock.wall(group.last_at_ms),
        "order": group.last_at_ms,
        "hint": DeadLetterKind::from_keyword(&group.kind).and_then(hint),
        "newest": shown(&group.value),
    })
}

/// The usual remedy for a dead letter of this kind.
fn hint(kind: DeadLetterKind) -> Option<&'static str> {
    match kind {
        DeadLetterKind::NotUtf8 | DeadLetterKind::NotJson | DeadLetterKind::NotNumber => Some(
            "The payload has another format than the application expects on this topic. Correct the \
                application and send them again, or correct the device and drop them.",
        ),
        DeadLetterKind::Topic | DeadLetterKind::Id => Some(
            "The application finds no function or no id for these messages. Correct its topic or its `id` \
                and send them again, or correct the device and drop them.",
        ),
        DeadLetterKind::Reused => Some(
            "Send them again if they are new messages, as after a restart of the device's counter. Drop them \
                if they are repeats with a new time.",
        ),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use base64::prelude::{BASE64_STANDARD, Engine};
    use fogfun_core::admin::AdminValue;
    use fogfun_core::value::Value as _;

    use super::*;

    const CLOCK: CurrentTime = CurrentTime { runtime_ms: 5_000, wall_ms: 1_700_000_000_000 };

    fn entry(name: &str, subkey: &str, number: i64) -> StateEntry {
        StateEntry {
            key: String::new(),
            function_type: "a/b".to_owned(),
            id: "1".to_owned(),
            name: name.to_owned(),
            subkey: BASE64_STANDARD.encode(subkey.as_bytes()),
            value: AdminValue::new(i64::TYPENAME, &number.encode()),
            expires_in_ms: None,
        }
    }

    #[test]
    fn the_hint_for_dead_letters_depends_on_their_kind_alone() {
        let has_hint = |kind: &str, reason: &str| {
            let letters = json!({
                "key": "", "function_type": "a/b", "kind": kind, "failure": { "cause": reason }, "count": 1,
                "newest_id": "", "first_at_ms": 0, "last_at_ms": 0, "value": AdminValue::new("a/c", b""),
            });
            group(&serde_json::from_value(letters).unwrap(), CLOCK)["hint"].is_string()
        };
        for reason in ["KeyError: 'timeout'", "it is late, and no retry can count it"] {
            let hints = ["failed", "of-a-later-version", "not-json", "id"].map(|kind| has_hint(kind, reason));
            assert_eq!(hints, [false, false, true, true], "{reason}");
        }
    }

    #[test]
    fn states_of_one_name_are_one_table() {
        let entries = [entry("count", "", 1), entry("votes", "no", 2), entry("votes", "yes", 3)];
        let entry_json = states(&entries, CLOCK);
        assert_eq!((entry_json.len(), &entry_json[0]["value"]["json"]), (2, &json!(1)));
        assert_eq!(entry_json[1]["entries"][1]["key"]["text"], "yes");
        let get = AdminRequest::StateGet { function_type: "a/b".into(), id: "1".into(), name: "x".into() };
        let missing = answer(
            &get,
            AdminReply::State { entries: Vec::new(), next: None },
            &Declarations::default(),
            CLOCK,
        );
        assert_eq!(missing.map_err(|refusal| refusal.status.as_u16()), Err(404));
    }

    #[test]
    fn a_sender_is_told_as_a_person_knows_it() {
        assert_eq!(from(Some("a/b/x/y"), None, true), json!({ "type": "a/b", "id": "x/y", "timer": true }));
        assert_eq!(from(Some("fogfun/http/00-1"), None, false), json!({}));
        assert_eq!(from(None, Some("in/1"), false), json!({ "topic": "in/1" }));
    }

    #[test]
    fn times_are_times_of_day() {
        assert_eq!(CLOCK.wall(4_000), 1_699_999_999_000);
        assert_eq!(CLOCK.wall(65_000), 1_700_000_060_000, "a timer is due later");
    }
}
