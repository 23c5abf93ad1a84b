//! A search finds the words of each row, although its cheap tests see only the recorded bytes.

use fogfun_advice::declared_fields::DeclaredFields;
use fogfun_advice::rows::CallRow;
use fogfun_core::admin::{ended, windows};
use fogfun_core::remote::method::CALL_TYPENAME;
use fogfun_core::value::json::JSON_TYPENAME;

use super::causes::changed;
use super::*;
use crate::text_search::OWN_WORDS;

fn varied_values() -> Vec<TypedValue> {
    let typed = |typename: &'static str, text: &str| TypedValue::new(typename, text.as_bytes());
    vec![
        2_345_678_i64.into(),
        9_999.999_6_f64.into(),
        true.into(),
        "Küche ON".into(),
        typed(JSON_TYPENAME, r#"{"hour": {"mean": 4999.99996, "peak": 7e3}, "open": false, "by": null}"#),
        typed(JSON_TYPENAME, &format!("[{}1]", "1,".repeat(400))),
        typed("a/binary", &"\u{1}".repeat(700)),
        typed(CALL_TYPENAME, r#"{"method": "dim", "args": [3]}"#),
        typed(CALL_TYPENAME, r#"{"method": "fogfun.remove"}"#),
        typed(ended::TYPENAME, "{\"name\": \"f4240-1f\", \"values\": []}\n"),
        typed(
            windows::MESSAGE_TYPENAME,
            r#"{"windows":"items","closed":{"start":0,"end":1,"value":{"count":2,"sum":17554,"first_time":0}}}"#,
        ),
    ]
}

/// A call that receives, stores and sends the value.
fn call_with(second: u64, value: &TypedValue) -> Vec<u8> {
    let mut write = state("level", "0", None, Some("0"));
    if let RecordedEffect::State { after: Some(after), .. } = &mut write {
        after.typename.clone_from(&value.typename);
        after.value = value.bytes().into();
    }
    let sent = SentMessage { target: address("y"), value: value.clone(), delay_us: Some(1), token: None };
    let effects = vec![write, RecordedEffect::Send(sent), RecordedEffect::Cancel("off".into())];
    changed(&call(second, Some("bath"), "x", "", effects), |call| call.messages[0].value = value.clone())
}

#[test]
fn each_line_and_each_word_of_a_row_finds_its_call() {
    let values = varied_values();
    let data = stored((0..).zip(&values).map(|(second, value)| call_with(second, value)).collect());
    let all = search(&data, None, CallQuery::default()).calls;
    assert_eq!(all.len(), values.len());

    for call in all {
        for line in CallRow::new(&call, None, &DeclaredFields::default()).texts() {
            for text in line.split('…').chain(line.split(' ')) {
                let found =
                    search(&data, None, CallQuery { text: Some(text.into()), ..CallQuery::default() });
                assert!(seconds(&found).contains(&(call.at_ms / 1000)), "`{text}` of `{line}`");
            }
        }
    }
}

#[test]
fn the_cheap_test_knows_each_word_that_the_wording_adds() {
    let sources = [
        include_str!("../../advice/rows/mod.rs"),
        include_str!("../../advice/rows/summary.rs"),
        include_str!("../../core/admin/ended.rs"),
        include_str!("../../core/admin/questions.rs"),
        include_str!("../../core/admin/windows.rs"),
        include_str!("../../core/value/call.rs"),
    ];
    let code = sources.iter().flat_map(|source| source.lines().take_while(|line| *line != "#[cfg(test)]"));
    let code = code.filter(|line| !line.trim_start().starts_with(['/', '#']));

    // Only a phrase is shown. A single word in quotes may also be a key of JSON.
    let phrases = code.flat_map(|line| line.split('"').skip(1).step_by(2)).filter(|it| it.contains(' '));
    let fixed = phrases.flat_map(|phrase| phrase.split(['{', '}']).step_by(2));
    let words = fixed.flat_map(|text| text.split(|letter: char| !letter.is_ascii_alphabetic()));
    let unknown: Vec<_> = words.filter(|word| !OWN_WORDS.contains(&word.to_lowercase())).collect();
    assert_eq!(unknown, [""; 0]);
}
