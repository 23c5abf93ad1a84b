use fogfun_core::value::TypeName;
use proptest::prelude::*;

use super::*;

fn pattern(text: &str) -> TopicPattern {
    TopicPattern::parse(text).unwrap()
}

fn captured(text: &str, topic: &str) -> Option<Vec<(String, String)>> {
    let pattern = pattern(text);
    let captures = pattern.captures(topic)?;
    Some(captures.map(|(name, part)| (name.to_owned(), part.to_owned())).collect())
}

#[test]
fn a_captured_level_is_subscribed_as_a_plus() {
    let parsed = pattern("$share/g/fridge/{id}/+/#");
    assert_eq!(parsed.filter, "$share/g/fridge/+/+/#");
    assert!(parsed.is_shared());
    assert_eq!(parsed.capture_names().collect::<Vec<_>>(), ["id"]);
    assert_eq!(
        captured("{house}/fridge/{id}/#", "h/fridge/7/a/b").unwrap(),
        [("house".into(), "h".into()), ("id".into(), "7".into())]
    );
    assert_eq!(captured("fridge/{id}", "fridge/").unwrap(), [("id".into(), String::new())]);
    assert_eq!(captured("fridge/{id}", "fridge"), None);
    assert_eq!(captured("fridge/{id}", "fridge/1/2"), None);
}

#[test]
fn a_capture_may_have_text_around_it() {
    let parsed = pattern("z/ä{id}_ä");
    assert_eq!((parsed.filter.as_str(), parsed.example().as_str()), ("z/+", "z/äkitchen_ä"));
    assert_eq!(captured("z/ä{id}_ä", "z/äa_b_ä").unwrap(), [("id".into(), "a_b".into())]);
    for topic in ["z/ä_ä", "z/ä", "z/a_ä", "z/äa"] {
        assert!(parsed.filter_matches(topic) && !parsed.matches(topic), "{topic}");
    }
}

#[test]
fn an_invalid_pattern_is_rejected() {
    for (text, error) in [
        ("", "a topic must not be empty"),
        ("a/#/b", "`#` or `{name...}` must be the last level"),
        ("a/{id...}/b", "`#` or `{name...}` must be the last level"),
        ("{a}/{a...}", "the capture `a` occurs twice"),
        ("a/b+", "`b+`: a wildcard must fill a whole level"),
        ("a/{a}-{b}", "`{a}-{b}`: a level may have one capture of the form `{name}`"),
        ("a/{id", "`{id`: a level may have one capture of the form `{name}`"),
        ("a/{}", "`` is not a valid capture name: use a letter, then letters, digits, `_` or `-`"),
        ("{a}/{a}", "the capture `a` occurs twice"),
        ("$share/g", "a shared subscription must have the form `$share/group/filter`"),
        ("$share//a", "a shared subscription must have the form `$share/group/filter`"),
        ("$share", "a shared subscription must have the form `$share/group/filter`"),
        ("a\0", "a topic must not contain the control character or non-character U+0000"),
    ] {
        assert_eq!(TopicPattern::parse(text).unwrap_err().to_string(), error, "{text}");
    }
    let long = "x".repeat(TOPIC_BYTES_MAX + 1);
    assert_eq!(TopicPattern::parse(&long), Err(TopicError::TooLong { bytes: long.len() }));
}

#[test]
fn a_template_is_filled_with_its_caller() {
    let caller = Address::new(TypeName::from_static("example/fridge"), "kitchen").unwrap();
    let filled = |text, caller| TopicTemplate::parse(text).and_then(|template| template.fill(caller));
    let fill = |text| filled(text, Some(&caller));
    assert_eq!(
        fill("out/{caller.namespace}/{caller.type}/{caller.id}").unwrap(),
        "out/example/fridge/kitchen"
    );
    assert_eq!(fill("alarm").unwrap(), "alarm");
    assert_eq!(filled("alarm", None).unwrap(), "alarm");
    assert_eq!(filled("{caller.id}", None), Err(TopicError::NoCaller));
    assert_eq!(fill("a/{caller.id"), Err(TopicError::Unclosed));
    assert_eq!(fill("a/caller.id}"), Err(TopicError::Unclosed));
    assert_eq!(fill("a/+"), Err(TopicError::WildcardInName));
    assert_eq!(
        TopicTemplate::parse("{caller.ID}").unwrap_err().to_string(),
        "there is no placeholder `{caller.ID}`; there are `{caller.id}`, `{caller.type}`, `{caller.namespace}`"
    );
    let wild = Address::new(TypeName::from_static("a/b"), "#").unwrap();
    assert_eq!(filled("out/{caller.id}", Some(&wild)), Err(TopicError::WildcardInName));
    let unnamed = Address::new(TypeName::from_static("a/b"), "").unwrap();
    assert_eq!(filled("{caller.id}", Some(&unnamed)), Err(TopicError::Empty));
}

/// A recursive reference implementation of MQTT 4.7.
fn naive_match(filter: &[&str], topic: &[&str], first: bool) -> bool {
    let hidden = first && topic.first().is_some_and(|level| level.starts_with('$'));
    match (filter.split_first(), topic.split_first()) {
        (Some((&"#", [])), _) => !hidden,
        (Some((level, filter)), Some((part, topic))) => {
            (level == part || *level == "+" && !hidden) && naive_match(filter, topic, false)
        }
        (None, None) => true,
        _ => false,
    }
}

/// All topics of up to `levels` levels, over an alphabet that exercises every rule.
fn topics(levels: usize) -> Vec<String> {
    let mut all: Vec<String> = ["", "a", "b", "$c"].map(String::from).to_vec();
    let mut last = all.clone();
    for _ in 1..levels {
        last = last
            .iter()
            .flat_map(|topic| ["", "a", "b", "$c"].map(|part| format!("{topic}/{part}")))
            .collect();
        all.extend(last.iter().cloned());
    }
    all
}

fn filters() -> impl Strategy<Value = String> {
    let level = prop_oneof![Just("a"), Just("b"), Just("$c"), Just("+"), Just("")];
    (prop::collection::vec(level, 0..4), any::<bool>()).prop_map(|(mut levels, rest)| {
        if rest || levels.join("/").is_empty() {
            levels.push("#");
        }
        levels.join("/")
    })
}

proptest! {
    #![proptest_config(crate::properties::seeded())]

    #[test]
    fn a_captured_rest_is_what_the_wildcard_matches(topic in "[a$ä/]{0,8}") {
        prop_assert_eq!(pattern("{first}/{rest...}").filter, "+/#");
        let (first, rest) = topic.split_once('/').unwrap_or((&topic, ""));
        let expected = vec![("first".to_owned(), first.to_owned()), ("rest".to_owned(), rest.to_owned())];
        prop_assert_eq!(captured("{first}/{rest...}", &topic), captured("+/#", &topic).map(|_| expected));
    }
}

proptest! {
    #![proptest_config(crate::properties::seeded())]

    #[test]
    fn matching_is_what_mqtt_says(filter in filters()) {
        let parsed = pattern(&filter);
        let levels: Vec<&str> = filter.split('/').collect();
        for topic in topics(4) {
            let parts: Vec<&str> = topic.split('/').collect();
            prop_assert_eq!(parsed.captures(&topic).is_some(), naive_match(&levels, &parts, true), "{} {}", filter, topic);
        }
    }

    #[test]
    fn overlap_is_a_topic_that_both_take(one in filters(), other in filters()) {
        let one = pattern(&one);
        let other = pattern(&other);
        let shared = topics(5).iter().any(|topic| one.captures(topic).is_some() && other.captures(topic).is_some());
        prop_assert_eq!(one.overlaps(&other), shared, "{} {}", one.text, other.text);
        prop_assert_eq!(other.overlaps(&one), shared);
    }

    #[test]
    fn a_filter_brings_all_records_of_one_that_it_contains(wide in filters(), narrow in filters()) {
        let wide = pattern(&wide);
        let narrow = pattern(&narrow);
        if wide.contains(&narrow) {
            prop_assert!(topics(4).iter().all(|topic| wide.matches(topic) || !narrow.matches(topic)));
        }
    }

    #[test]
    fn no_text_makes_the_parsers_panic(text in "[a{}+#/$share\\PC\0]{0,40}") {
        if let Ok(parsed) = TopicPattern::parse(&text) {
            prop_assert_eq!(parsed.levels.len(), text.split('/').count() - if parsed.is_shared() { 2 } else { 0 });
            let _ = parsed.captures(&text).map(Iterator::count);
        }
        let _ = TopicTemplate::parse(&text);
    }
}
