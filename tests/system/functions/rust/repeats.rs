//! A method with `message_id` gets no repeat of a record. Python's `test_repeats.py` has the same cases.

use std::ops::Range;
use std::time::Duration;

use fogfun::Module;
use fogfun::objects::Harness;
use fogfun::objects::prelude::*;
use serde::Deserialize;

use super::{assert_says, failure, harness};

#[derive(Deserialize)]
struct Sale {
    cents: u32,
}

#[derive(Default, State)]
struct Till {
    cents: u32,
    calls: u32,
}

#[function("home/till")]
impl Till {
    #[on("till/{id}", message_id = "uuid")]
    fn sold(&mut self, sale: Sale) {
        self.cents += sale.cents;
    }

    #[on("till/{id}")]
    #[on("nested/{id}", message_id = "/meta/n", remembered = 2)]
    #[on("odd/{id}", message_id = "a/b~c")]
    #[on("dotted/{id}", message_id = "meta.n")]
    #[on("lossy/{id}", message_id = "n", qos = 0)]
    #[on("shared", id = "{/till}", message_id = "n")]
    #[on("yaml/{id}", format = "json", message_id(jsonPointer = "/n"))]
    fn called(&mut self) {
        self.calls += 1;
    }
}

/// Publishes the payloads, and returns how many calls the till `a` has counted.
fn calls(topic: &str, payloads: &[&str]) -> Result<u32> {
    let mut harness = harness::<Till>();
    for payload in payloads {
        harness.publish(topic, payload)?;
    }
    Ok(harness.object::<Till>("a")?.calls)
}

#[test]
fn only_the_method_with_a_message_id_gets_no_repeat() -> Result {
    let mut harness = harness::<Till>();
    for uuid in ["x", "y", "x"] {
        harness.publish("till/a", format!(r#"{{"uuid": "{uuid}", "cents": 5}}"#))?;
    }
    let till = harness.object::<Till>("a")?;
    assert_eq!((till.cents, till.calls), (10, 3));
    Ok(())
}

#[test]
fn the_repeat_of_a_record_beyond_those_remembered_counts_again() -> Result {
    let [one, two, three] = [1, 2, 3].map(|n| format!(r#"{{"meta": {{"n": {n}}}}}"#));
    assert_eq!(calls("nested/a", &[&one, &two, &one, &two])?, 2);
    assert_eq!(calls("nested/a", &[&one, &two, &three, &one])?, 4);
    Ok(())
}

/// Publishes a sale for each message id, each after a pause. Returns how many of them count.
fn sell(harness: &mut Harness, cents: u32, ids: Range<u32>, pause: Duration) -> Result<u32> {
    let before = harness.object::<Till>("a")?.cents;
    for id in ids {
        harness.advance(pause)?;
        harness.publish("till/a", format!(r#"{{"uuid": {id}, "cents": {cents}}}"#))?;
    }
    Ok((harness.object::<Till>("a")?.cents - before) / cents)
}

#[test]
fn a_resent_queue_counts_once_until_slow_records_follow_it() -> Result {
    let mut harness = harness::<Till>();
    let fast = Duration::from_millis(20);
    assert_eq!(sell(&mut harness, 1, 0..100, fast)?, 100);
    assert_eq!(sell(&mut harness, 1, 100..120, Duration::from_secs(1))?, 20);
    assert_eq!(sell(&mut harness, 1, 0..120, fast)?, 0);

    assert_eq!(sell(&mut harness, 1, 120..190, Duration::from_secs(1))?, 70);
    assert_eq!(sell(&mut harness, 1, 158..190, Duration::from_secs(1))?, 0);
    assert_eq!(sell(&mut harness, 1, 157..158, Duration::from_secs(1))?, 1);
    assert_eq!(sell(&mut harness, 1, 0..1, Duration::from_secs(1))?, 1);
    Ok(())
}

#[test]
fn a_reused_id_does_not_count_and_the_tenth_in_a_row_fails() -> Result {
    let mut harness = harness::<Till>();
    let pause = Duration::from_secs(1);
    sell(&mut harness, 1, 0..20, pause)?;
    assert_eq!(sell(&mut harness, 2, 11..21, pause)?, 1);
    for _ in 0..2 {
        assert_eq!(sell(&mut harness, 2, 0..9, pause)?, 0);
    }
    let reason = failure(sell(&mut harness, 2, 9..10, pause));
    assert_says(&reason, "the message id `9` is reused with another payload");
    Ok(())
}

#[test]
fn the_repeats_of_a_radio_are_not_in_the_row_of_a_restarted_counter() -> Result {
    let mut harness = harness::<Till>();
    let pause = Duration::from_secs(1);
    sell(&mut harness, 1, 0..15, pause)?;
    sell(&mut harness, 2, 14..15, pause)?;
    for number in 0..9 {
        sell(&mut harness, 3, number..number + 1, pause)?;
        sell(&mut harness, 4, number..number + 1, pause)?;
    }
    assert_says(&failure(sell(&mut harness, 3, 9..10, pause)), "the message id `9` is reused");
    Ok(())
}

#[test]
fn a_key_may_contain_the_characters_of_a_pointer() -> Result {
    assert_eq!(calls("odd/a", &[r#"{"a/b~c": 1}"#; 2])?, 1);
    Ok(())
}

#[test]
fn objects_that_share_a_topic_do_not_share_message_ids() -> Result {
    let of_a = r#"{"till": "a", "n": 1}"#;
    assert_eq!(calls("shared", &[r#"{"till": "b", "n": 1}"#, of_a, of_a])?, 1);
    Ok(())
}

#[test]
fn the_harness_drops_a_repeat_by_the_form_of_module_yaml() -> Result {
    assert_eq!(calls("yaml/a", &[r#"{"n": 1}"#; 2])?, 1);
    Ok(())
}

#[test]
fn a_record_without_its_message_id_fails() {
    let reason = "the record has no message id: there is nothing at the JSON pointer `/uuid`";
    assert_says(&failure(calls("till/a", &[r#"{"cents": 5}"#])), reason);
    assert_says(&failure(calls("till/a", &[r#"{"uuid": "", "cents": 5}"#])), reason);
}

#[test]
fn a_nested_key_that_is_written_with_dots_gets_its_pointer() {
    let reason = failure(calls("dotted/a", &[r#"{"meta": {"n": 1}}"#]));
    assert_says(&reason, "For a nested key, write `/meta/n`");
}

#[test]
fn a_method_with_qos_0_gets_no_repeat() -> Result {
    assert_eq!(calls("lossy/a", &[r#"{"n": 1}"#; 2])?, 1);
    Ok(())
}

#[derive(Default, State)]
struct Mistaken {
    calls: u32,
}

#[function("home/mistaken")]
impl Mistaken {
    #[on("bare/{id}", message_id)]
    #[on("empty/{id}", message_id = "")]
    #[on("braces/{id}", message_id = "{/uuid}")]
    #[on("alone/{id}", remembered = 5)]
    #[on("none/{id}", message_id = "n", remembered = 0)]
    #[on("many/{id}", message_id = "n", remembered = 1025)]
    #[on("same", message_id = "till", id = "{/till}")]
    fn called(&mut self) {
        self.calls += 1;
    }

    #[on("number/{id}", message_id = "n")]
    fn counted(&mut self, calls: u32) {
        self.calls = calls;
    }
}

#[test]
fn a_mistake_with_a_message_id_names_its_line_and_its_remedy() {
    let printed = Module::from(App::new("home").with::<Mistaken>()).built_in().objects.unwrap();
    let source = include_str!("repeats.rs");
    for (topic, words) in [
        ("bare/", "`message_id` needs a JSON key or pointer"),
        ("empty/", "`message_id` needs a JSON key or pointer"),
        ("braces/", "`message_id` is a JSON key or pointer, not a template: remove the braces"),
        ("alone/", "`remembered` counts message ids: add `message_id"),
        ("none/", "`remembered` must be a whole number from 1 to 1024, not 0"),
        ("many/", "`remembered` must be a whole number from 1 to 1024, not 1025"),
        ("same", "`till` chooses the object"),
        ("number/", "with `message_id` the payload is JSON"),
    ] {
        let line = 1 + source.lines().position(|line| line.contains(&format!("#[on(\"{topic}"))).unwrap();
        assert_says(&printed, &format!("repeats.rs:{line}: {words}"));
    }
}
