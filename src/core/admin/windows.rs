//! What the node knows of the state and the messages of time windows (aggregations): how to recognise them,
//! and how to describe them as text, without their internal fields.

use std::sync::Arc;

use serde_json::{Value, json};

use crate::value::TypedValue;
use crate::value::message::Headers;

pub const STATE_TYPENAME: &str = "fogfun.types/windows";
pub const MESSAGE_TYPENAME: &str = "fogfun.types/windows-message";
/// The prefix of the cancellation tokens of the timers that close time windows.
pub const TOKEN_PREFIX: &str = "windows-";
/// The header of a window's timer that has fired during an outage of its function's brokers, or just after.
const AWAY_HEADER: &str = "away";

/// Adds the header to a timer that tells its windows that an outage may be delaying their readings.
pub fn mark_away(headers: &mut Option<Arc<Headers>>) {
    Arc::make_mut(headers.get_or_insert_default()).push(AWAY_HEADER, b"true".as_slice());
}

/// Whether these are the headers of a timer with [`mark_away`].
pub fn is_away(headers: Option<&Headers>) -> bool {
    headers.is_some_and(|headers| headers.bytes(AWAY_HEADER).is_some())
}

/// Whether a message is a closed window. Its last member is then an object, where the timer has a number.
#[inline]
pub fn is_closed_window(message: &TypedValue) -> bool {
    message.typename == MESSAGE_TYPENAME && message.bytes().ends_with(b"}}")
}

/// Whether a message is a timer that waits for the end of an outage. Its last member is then `true`.
#[inline]
pub fn awaits_link(message: &TypedValue) -> bool {
    message.typename == MESSAGE_TYPENAME && message.bytes().ends_with(b"true}")
}

/// Describes the state or an internal message of time windows for the operator. Returns `None` for a value of
/// any other type. `time` formats Unix milliseconds.
pub fn text(typename: &str, bytes: &[u8], time: &dyn Fn(u64) -> String) -> Option<String> {
    // A long value may have been truncated.
    let json = || serde_json::from_slice::<Value>(bytes).ok();
    match typename {
        STATE_TYPENAME => {
            Some(json().and_then(|it| state(&it, time)).unwrap_or_else(|| "open windows".into()))
        }
        MESSAGE_TYPENAME => {
            Some(json().and_then(|it| message(&it, time)).unwrap_or_else(|| "a window".into()))
        }
        _ => None,
    }
}

fn state(state: &Value, time: &dyn Fn(u64) -> String) -> Option<String> {
    if let Some(span) = state.get("span") {
        let step = json!({"start": span[0], "end": span[1], "value": state["value"]});
        return Some(format!("further readings for the open windows: {}", window(&step, time)?));
    }

    let open = state["open"].as_array()?;
    let Some(first) = open.first() else { return Some("no open window".to_owned()) };
    let more = if open.len() > 1 { format!(", and {} more", open.len() - 1) } else { String::new() };
    Some(format!("open window: {}{more}", window(first, time)?))
}

fn message(message: &Value, time: &dyn Fn(u64) -> String) -> Option<String> {
    let name = message["windows"].as_str()?;
    Some(match message.get("closed") {
        Some(closed) => format!("window {name}: {}", window(closed, time)?),
        None if message.get("removal").is_some() => "forget(), after the last windows".to_owned(),
        None => format!("close the due windows of {name}"),
    })
}

/// The figures come before the times, because a narrow row shows only the beginning.
fn window(window: &Value, time: &dyn Fn(u64) -> String) -> Option<String> {
    let value = &window["value"];
    let content = match (value["count"].as_f64(), value["sum"].as_f64(), value.get("first_time")) {
        (Some(count), Some(sum), Some(_)) => format!("count {count}, mean {}", Value::from(sum / count)),
        _ => value.to_string(),
    };
    Some(format!("{content} (from {} to {})", time(window["start"].as_u64()?), time(window["end"].as_u64()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_are_told_without_their_clocks() {
        let text = |typename, json: &str| text(typename, json.as_bytes(), &|ms| format!("{}s", ms / 1000));
        let window = r#"{"start":1000,"end":2000,"value":{"count":2,"sum":5.0,"first_time":1001}}"#;
        let state = format!(r#"{{"clock":1500,"open":[{window},{window}],"timer":{{"due":7}}}}"#);
        assert_eq!(
            text(STATE_TYPENAME, &state).unwrap(),
            "open window: count 2, mean 2.5 (from 1s to 2s), and 1 more"
        );
        assert_eq!(text(STATE_TYPENAME, &state[..30]).unwrap(), "open windows");
        let step = r#"{"span":[1000,2000],"value":{"count":2,"sum":5.0,"first_time":1001}}"#;
        assert_eq!(
            text(STATE_TYPENAME, step).unwrap(),
            "further readings for the open windows: count 2, mean 2.5 (from 1s to 2s)"
        );
        let closed = r#"{"windows":"hours","closed":{"start":0,"end":1000,"value":["a"]}}"#;
        assert_eq!(text(MESSAGE_TYPENAME, closed).unwrap(), r#"window hours: ["a"] (from 0s to 1s)"#);
        let timer = r#"{"windows":"hours","due":1790000000000}"#;
        assert_eq!(text(MESSAGE_TYPENAME, timer).unwrap(), "close the due windows of hours");
        assert_eq!(text("a/b", timer), None);
    }
}
