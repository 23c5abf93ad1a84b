use super::*;

fn update(published: &mut PublishedMetrics, values: &[(&str, f64)]) -> Vec<String> {
    let values = values.iter().map(|(name, value)| ((*name).to_owned(), *value)).collect();
    published.update(values).iter().map(|(name, payload)| format!("{name}={payload}")).collect()
}

#[test]
fn a_value_is_published_once_and_again_when_it_changes() {
    let mut published = PublishedMetrics::default();
    assert_eq!(update(&mut published, &[("a", 1.0), ("b", 0.5)]), ["a=1", "b=0.5"]);
    assert_eq!(update(&mut published, &[("a", 2.0), ("b", 0.5)]), ["a=2"]);
    assert!(update(&mut published, &[("a", 2.0), ("b", 0.5)]).is_empty());
}

#[test]
fn a_value_that_is_gone_is_cleared_once() {
    let mut published = PublishedMetrics::default();
    update(&mut published, &[("a", 1.0), ("b", 1.0)]);
    assert_eq!(update(&mut published, &[("b", 1.0)]), ["a="]);
    assert!(update(&mut published, &[("b", 1.0)]).is_empty());
}

#[test]
fn a_node_is_one_level_of_a_topic() {
    assert!(is_node_name("kitchen") && is_node_name("pi.local"));
    for name in ["", "a/b", "a+", "#", "a\n", &"x".repeat(NODE_BYTES_MAX + 1)] {
        assert!(!is_node_name(name), "{name:?}");
    }
}
