//! Tests which states `--back` finds that the earlier version does not declare.

use serde_json::{Value, json};

use crate::cli::commands::deploy::newer_states::compare;

fn titles(earlier: &Value, running: &Value) -> Vec<String> {
    let states = compare(&earlier.to_string(), &running.to_string()).unwrap();
    states.iter().map(|it| format!("{} {} {}", it.function_type, it.state, it.title)).collect()
}

fn with_room(mut room: Value) -> Value {
    room["name"] = "Room".into();
    json!({ "classes": { "home/room": room } })
}

#[test]
fn new_fields_tables_and_windows_are_named() {
    let earlier = with_room(json!({ "fields": { "a": { "name": "a" }, "gone": { "name": "gone" } } }));
    let running = with_room(json!({
        "fields": { "a": { "name": "renamed" }, "b": { "name": "total" } },
        "tables": { "c": { "name": "PRICES" } },
        "windows": { "hourly": false },
    }));
    assert_eq!(
        titles(&earlier, &running),
        ["home/room b Room.total", "home/room c Room.PRICES", "home/room hourly Room.hourly"]
    );
}

#[test]
fn the_fields_of_a_new_class_are_named_unless_it_was_a_function() {
    let running = with_room(json!({ "fields": { "a": { "name": "a" } } }));
    assert_eq!(titles(&json!({ "classes": {} }), &running), ["home/room a Room.a"]);
    assert!(titles(&json!({ "classes": {}, "functions": ["home/room"] }), &running).is_empty());
}

#[test]
fn missing_declarations_do_not_count_as_empty_ones() {
    assert_eq!(compare("", &with_room(json!({})).to_string()), None);
}
