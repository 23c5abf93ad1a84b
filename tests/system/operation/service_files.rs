//! Promise: the settings that FogFun ships or advises let a node start on a small machine, and stop cleanly.
//!
//! These tests read the files; they start neither systemd nor Docker.

/// The word after each occurrence of `key`.
fn values<'t>(text: &'t str, key: &str) -> Vec<&'t str> {
    text.split(key).skip(1).filter_map(|rest| rest.split_whitespace().next()).collect()
}

#[test]
fn a_writable_path_may_be_absent() {
    let paths = values(include_str!("../../../docs/reference/snapshots.md"), "ReadWritePaths=");
    assert!(!paths.is_empty() && paths.iter().all(|path| path.starts_with('-')), "{paths:?}");
}

#[test]
fn no_service_of_the_stack_needs_more_than_one_core() {
    for cores in values(include_str!("../../../cross/stack.yaml"), "cpus:") {
        assert!(cores.trim_matches(['"', ',']).parse::<f64>().unwrap() <= 1.0, "{cores}");
    }
}

#[test]
fn each_service_manager_allows_the_longest_stop_that_the_manual_names() {
    let seconds = |text: &str, key: &str| values(text, key)[0].trim_end_matches('s').parse::<u32>().unwrap();
    let manual = include_str!("../../../docs/reference/commands.md");
    let in_cluster = seconds(manual, "A board of a cluster can need about");
    let alone = seconds(manual, "one with a slow disk up to");
    let (_, stack) = include_str!("../../../cross/stack.yaml").split_once("\n  fogfun:").unwrap();
    let (_, compose) = include_str!("../../../cross/compose.yaml").split_once("\n  node:").unwrap();
    let unit = include_str!("../../../cross/systemd/fogfun.service");
    assert!(in_cluster < seconds(unit, "TimeoutStopSec="));
    assert!(in_cluster < seconds(stack, "stop_grace_period:"));
    assert!(alone < seconds(compose, "stop_grace_period:"));
}
