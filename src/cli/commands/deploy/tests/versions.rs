//! Tests which versions a board keeps, and to which it returns.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::cli::commands::deploy::BackendChoice;
use crate::cli::commands::deploy::board::calls::ScriptCall;
use crate::cli::commands::deploy::board::facts::BoardFacts;
use crate::cli::commands::deploy::versions::{
    BackSlotAction, BinaryComparison, IncomingVersion, InstalledVersions, StagingPlan, VersionSlot,
};

/// Each part is a slot with a digest and further pairs of key and value, or `unproven` with a digest.
pub(super) fn facts(parts: &str) -> String {
    let mut facts = Vec::new();
    for part in parts.split(", ") {
        let words: Vec<&str> = part.split(' ').collect();
        let [slot, digest, pairs @ ..] = &words[..] else { panic!("{part}") };
        if *slot == "unproven" {
            facts.push(format!("unproven-version {digest}"));
            continue;
        }
        facts.push(format!("kept {slot} version {digest}"));
        facts.extend(pairs.iter().map(|pair| format!("kept {slot} {}", pair.replace('=', " "))));
    }
    facts.join(";")
}

fn versions(parts: &str) -> InstalledVersions {
    BoardFacts::parse("a", &facts(parts).replace(';', "\n")).deployed.versions
}

fn candidates(parts: &str) -> Vec<String> {
    versions(parts).candidates().into_iter().map(|candidate| candidate.version).collect()
}

fn incoming(digest: &str) -> IncomingVersion<'_> {
    IncomingVersion { digest, is_returning: false, lacks_program: false, replaces_unproven: false }
}

#[test]
fn a_new_version_is_unproven_unless_it_has_worked_before() {
    let unproven = |incoming| versions("current one").staging(&incoming).unproven;
    assert_eq!(unproven(incoming("two")), ["two"]);
    assert_eq!(unproven(IncomingVersion { replaces_unproven: true, ..incoming("two") }), ["one", "two"]);
    assert!(unproven(incoming("one")).is_empty());
    assert!(unproven(IncomingVersion { is_returning: true, ..incoming("zero") }).is_empty());
}

#[test]
fn a_second_run_keeps_the_version_from_before_the_first() {
    let expected = StagingPlan { program: None, saves_current: false, unproven: vec!["three".to_owned()] };
    assert_eq!(versions("previous one, current two").staging(&incoming("three")), expected);
    assert!(versions("back one, current two").staging(&incoming("three")).saves_current);
}

#[test]
fn a_version_from_a_board_gets_the_program_that_is_kept_for_it() {
    let program =
        |parts| versions(parts).staging(&IncomingVersion { lacks_program: true, ..incoming("one") }).program;
    assert_eq!(
        program("back one rust=yes, previous two rust=yes, current two rust=yes"),
        Some(VersionSlot::Back)
    );
    assert_eq!(program("current two rust=yes, new one rust=yes"), Some(VersionSlot::New));
    assert_eq!(program("back zero rust=yes, current two rust=yes"), Some(VersionSlot::Current));
    assert_eq!(program("back one, current two"), None);
}

#[test]
fn only_a_version_that_has_worked_is_kept_for_back() {
    let successor = || "three".to_owned();
    let retirement = |rest| versions(&format!("back one successor=two, current three, {rest}")).retirement();
    assert_eq!(retirement("previous two"), BackSlotAction::Replaced { successor: successor() });
    assert_eq!(retirement("previous two, unproven two"), BackSlotAction::Relinked { successor: successor() });
    assert_eq!(retirement("previous by-hand, unproven by-hand"), BackSlotAction::Unchanged);
    assert_eq!(retirement("previous three"), BackSlotAction::Unchanged, "the update has returned");
    assert_eq!(retirement("previous two, new three returning=yes"), BackSlotAction::Emptied);
    assert_eq!(retirement("new three"), BackSlotAction::Unchanged, "the step was cut off after its rename");
}

#[test]
fn back_leads_neither_to_an_unproven_version_nor_past_a_change_by_hand() {
    assert_eq!(candidates("back one successor=two, current two"), ["one"]);
    assert_eq!(candidates("back one successor=two, previous two, current three"), ["one", "two"]);
    assert_eq!(candidates("back one successor=two, previous two, current three, unproven two"), ["one"]);
    assert_eq!(candidates("current two, new one returning=yes"), ["one"]);
    assert!(candidates("back one successor=two, current by-hand, new three").is_empty());
}

#[test]
fn programs_are_compatible_only_if_both_name_the_same_formats() {
    let binary = |old: &str, new: &str| {
        versions(&format!("back one successor=two{old}, current two{new}")).candidates()[0].binary
    };
    assert_eq!(binary("", " checksum=1"), BinaryComparison::Same);
    assert_eq!(binary(" rust=yes checksum=1", " rust=yes checksum=1"), BinaryComparison::Same);
    assert_eq!(
        binary(" rust=yes checksum=1 formats=6", " rust=yes checksum=2 formats=6"),
        BinaryComparison::Compatible
    );
    assert_eq!(
        binary(" rust=yes checksum=1 formats=6", " rust=yes checksum=2 formats=7"),
        BinaryComparison::Other
    );
    assert_eq!(binary(" rust=yes checksum=1", " rust=yes checksum=2"), BinaryComparison::Other);
    assert_eq!(binary("", " rust=yes checksum=2 formats=6"), BinaryComparison::Other);
}

#[test]
fn a_staged_program_prevents_the_return_only_where_it_may_have_run() {
    let staged = versions("previous one, current one, new two rust=yes checksum=2");
    assert!(staged.may_return(&[VersionSlot::Current]));
    assert!(!staged.may_return(&[VersionSlot::Current, VersionSlot::New]));
    assert!(!versions("current one").may_return(&[VersionSlot::Current]));
}

#[test]
fn a_board_returns_only_to_a_program_with_the_fogfun_that_it_runs() {
    let board = r#"
        home=.
        lock() { :; }
        installed() { echo current; }
        mkdir -p {previous,current}/app
        touch {previous,current}/app/Cargo.toml
        printf '#!/bin/sh\n%s' "$1" >previous/fogfun
        printf '#!/bin/sh\n%s' "$0" >current/fogfun
        chmod +x {previous,current}/fogfun
    "#;
    for mode in [BackendChoice::Service, BackendChoice::Swarm] {
        let script = ScriptCall::Versions.script(Some(mode), "a");
        let (functions, call) = script.rsplit_once('\n').unwrap();
        let script = format!("{functions}{board}{call}");
        let may_return = |[old, new]: [&str; 2]| {
            let home = tempfile::tempdir().unwrap();
            let output = Command::new("bash").args(["-c", &script, new, old]).current_dir(&home).output();
            let facts = BoardFacts::parse("a", &String::from_utf8(output.unwrap().stdout).unwrap());
            facts.deployed.versions.may_return(&[VersionSlot::Current])
        };
        let known = "echo fogfun 0.1.1 features 6";
        assert!(may_return(["exit 2", "exit 2"]));
        assert!(!may_return(["exit 2", "exit 2 # Other code."]));
        assert!(may_return([known, &format!("{known} # Other code.")]));
        assert!(!may_return([known, "echo fogfun 0.1.1 features 7"]));
    }
}

/// Runs commands of the service's script in `home`, which stands for the board's directory of versions.
fn run_steps(home: &Path, commands: &str) {
    let script = ScriptCall::Versions.script(Some(BackendChoice::Service), "a");
    let (functions, _) = script.rsplit_once('\n').unwrap();
    let script = format!("{functions}\nset -euo pipefail\nhome=$PWD\n{commands}");
    let output = Command::new("bash").args(["-c", &script]).current_dir(home).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_repeated_stage_keeps_the_version_that_the_first_has_saved() {
    let home = tempfile::tempdir().unwrap();
    let commands = r#"
        for needs_root in receive adopt_variables service_option variables_file; do
            eval "$needs_root() { :; }"
        done
        installed() { echo running; }
        settings=running/app
        mkdir -p running/app
        for version in one two; do
            echo $version >running/app/version
            stage '' known '' save baseline two
        done
    "#;
    run_steps(home.path(), commands);
    assert_eq!(fs::read_to_string(home.path().join("previous/app/version")).unwrap(), "one\n");
}

#[test]
fn a_repeated_finish_keeps_the_version_for_back() {
    let home = tempfile::tempdir().unwrap();
    let commands = "
        mkdir back previous
        echo zero >back/version
        echo one >previous/version
        finish replace two
        finish replace two
    ";
    run_steps(home.path(), commands);
    assert_eq!(fs::read_to_string(home.path().join("back/version")).unwrap(), "one\n");
    assert_eq!(fs::read_to_string(home.path().join("back/successor")).unwrap(), "two\n");
}
