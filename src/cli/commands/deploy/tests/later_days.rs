//! Tests what `deploy` decides on boards that have a past: remembered settings, new cards, and the way back.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use fogfun_core::admin::Status;
use serde_json::{Value, json};

use super::*;
use crate::cli::application::env_file::Variables;
use crate::cli::commands::deploy::application::outline::ModuleSummary;
use crate::cli::commands::deploy::application::users::UserList;
use crate::cli::commands::deploy::application::values::{self, StoredSettings};
use crate::cli::commands::deploy::back;
use crate::cli::commands::deploy::board::mounts;
use crate::cli::commands::deploy::on::CommandRouting;
use crate::cli::commands::deploy::restore;
use crate::cli::commands::deploy::rollout::takeover;
use crate::cli::commands::deploy::service::peers;
use crate::cli::commands::deploy::settings::site::Site;
use crate::cli::commands::deploy::swarm::machines::lost_machines;
use crate::cli::commands::deploy::watch::{Baseline, UpdateVerdict};
use crate::cli::help;

fn variables(pairs: &[(&str, &str)]) -> Variables {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn with_variables(text: &str) -> String {
    format!("name home;deployed-variables {}", BASE64_STANDARD.encode(text))
}

/// The cluster of a, b and c, in which a has a new card, and b is active.
fn with_new_card(old: &str) -> Vec<BoardFacts> {
    let mut all = cluster(["", old, old]);
    all[0] = boards(&["hostname a"]).remove(0);
    all[1].node.role = ClusterRole::Active;
    all[1].node.reached = 2;
    all
}

#[test]
fn an_unknown_fact_is_no_obstacle() {
    let board =
        BoardFacts::parse("a", &format!("{FRESH};free-kib ?").replace("free-kib 9", "9").replace(';', "\n"));
    assert_eq!(board.free_mib, None);
    assert_eq!(problems(BackendChoice::Service, &home(), &[board]), "");
}

#[test]
fn dockers_command_is_named_where_it_is_a_package() {
    let facts = ["lacks-docker-cli yes", "has docker.io;lacks-docker-cli yes", ""];
    let text = problems(BackendChoice::Swarm, &home(), &boards(&facts));
    assert!(
        text.contains("a is missing docker.io, docker-cli. b is missing docker-cli. c is missing docker.io."),
        "{text}"
    );
}

#[test]
fn the_users_variables_come_back_from_a_board_as_they_were_sent() {
    for mode in [BackendChoice::Service, BackendChoice::Swarm] {
        let own = variables(&[("A", r#"a\n "b" #c $d"#), ("TZ", "UTC"), ("EMPTY", "")]);
        let text = values::encode(&own, &variables(&[("BROKER", "10.0.0.1")]), mode);
        let board = boards(&[&format!("{};variable TZ=UTC;mosquitto yes", with_variables(&text))]);
        let remembered = StoredSettings::remembered(mode, &board).unwrap();
        assert_eq!((remembered.variables, remembered.broker.as_deref()), (own, Some("10.0.0.1")));
    }
}

#[test]
fn what_an_earlier_deploy_has_derived_is_not_the_users() {
    let facts = format!("{};variable TZ=UTC;mosquitto yes", with_variables("A=1\nBROKER=b\nTZ=UTC\n"));
    let remembered = StoredSettings::remembered(BackendChoice::Swarm, &boards(&[&facts])).unwrap();
    assert_eq!(remembered.variables, variables(&[("A", "1")]));
}

#[test]
fn a_board_that_has_missed_a_deployment_does_not_bring_a_setting_back() {
    let old = format!("{};serial 4;snapshots /old", with_variables("GONE=1"));
    let new = format!("{};serial 5", with_variables("A=1"));
    let boards = cluster([&old, &new, &new]);
    let remembered = StoredSettings::remembered(BackendChoice::Service, &boards).unwrap();
    assert_eq!((remembered.variables, remembered.snapshots), (variables(&[("A", "1")]), None));
    let goal = RolloutGoal::new(
        "old".to_owned(),
        None,
        &settings(BackendChoice::Service, &boards),
        &home(),
        &boards,
    );
    assert_eq!((goal.serial, goal.snapshots_of(&boards[0])), (5, None));
}

#[test]
fn only_unset_removes_a_setting_and_no_value_is_shown() {
    let before = StoredSettings {
        variables: variables(&[
            ("KEPT", "secret"),
            ("GONE", "secret"),
            ("NEW", "secret"),
            ("SAME", "secret"),
        ]),
        files: [("page-users".to_owned(), b"secret".to_vec())].into(),
        snapshots: Some("/mnt/home".to_owned()),
        ..StoredSettings::default()
    };
    let own = variables(&[("NEW", "other secret"), ("SAME", "secret"), ("ADDED", "secret")]);
    let settings = DeploySettings { unset: vec!["GONE".to_owned()], ..DeploySettings::default() };
    let kept = before.kept(&settings, &own, &|_| false);
    let mut after = kept.clone();
    after.variables.extend(own);
    let expected = [
        "add     ADDED",
        "remove  GONE",
        "keep    KEPT (only on the boards)",
        "change  NEW",
        "keep    page-users (only on the boards)",
        "keep    snapshots: /mnt/home (only on the boards)",
    ];
    assert_eq!(before.changes(&after, &kept).iter().map(ToString::to_string).collect::<Vec<_>>(), expected);
}

#[test]
fn a_file_of_a_board_never_leads_out_of_the_folder() {
    let names = ["/etc/fogfun/tls/a.key", PAGE_USERS_TARGET, "/run/secrets/mqtt-password", "../a.key"];
    assert_eq!(names.map(mounts::name_in_folder), [Some("tls/a.key"), Some("page-users"), None, None]);
}

#[test]
fn the_broker_keeps_its_address_while_a_board_may_have_it() {
    let boards = with_new_card("other-address vpn");
    let all = settings(BackendChoice::Swarm, &boards);
    let broker = |settings, before| broker::address(settings, "home", before, &boards[..]).unwrap();
    assert_eq!(
        [Some("a"), Some("vpn"), Some("gone"), None].map(|it| broker(&all, it)),
        ["a", "vpn", "a", "a"]
    );
    let without = DeploySettings { absent: vec!["d".to_owned()], ..all.clone() };
    assert_eq!(broker(&without, Some("d")), "d");

    let at = |address: &str| StoredSettings { broker: Some(address.to_owned()), ..StoredSettings::default() };
    let texts = report::announcements(&all, &at("gone"), &at("a")).join("\n");
    assert!(texts.contains("The broker moves from gone to a"), "{texts}");
}

#[test]
fn another_time_zone_of_the_boards_is_announced() {
    let announcement = |before: &str, after: &str| {
        let stored = |zone| {
            let text = values::encode(&variables(&[]), &variables(&[("TZ", zone)]), BackendChoice::Swarm);
            StoredSettings::from_variables(&text, BackendChoice::Swarm, false, &[]).unwrap()
        };
        report::announcements(&DeploySettings::default(), &stored(before), &stored(after)).concat()
    };

    assert!(announcement("Europe/Berlin", "Asia/Tokyo").contains("from Europe/Berlin to Asia/Tokyo"));
    assert_eq!(announcement("Asia/Tokyo", "Asia/Tokyo"), "");
}

#[test]
fn peers_stay_if_another_computer_has_other_names_for_the_boards() {
    let boards = cluster(["hostname x", "hostname y", "hostname z"]);
    let peers = |before| peers::peers(&settings(BackendChoice::Service, &boards), before, &boards).unwrap();
    assert_eq!([Some("z,y,x"), Some("x,y,lost"), None].map(peers), ["z,y,x", "a,b,c", "a,b,c"]);
}

#[test]
fn a_new_card_takes_its_place_before_another_board_stops() {
    assert_eq!(
        plan(BackendChoice::Service, &with_new_card("build 1")),
        "write b, install a, prepare a, start a, replace a, install cb, prepare cb, start cb, wait acb, \
         clean acb"
    );
    let boards = with_new_card("version new;stack new;node 2;machine Down 1 a;machine Ready 2 b");
    let settings = settings(BackendChoice::Swarm, &boards);
    let steps = plan::steps(
        &settings,
        &RolloutGoal { broker: Some(0), keeps_broker: true, ..goal(BackendChoice::Swarm) },
        &files(),
        &boards,
    );
    assert_eq!(
        outline(&steps, &boards),
        "remove b, join a, install a, prepare a, keep a, start a, admit a, start a, replace a, wait acb, clean acb"
    );
    assert_eq!(steps[5].action.describe(&boards[0], &files()), "a: start the broker");
    assert_eq!(lost_machines(&settings, &boards), ["1"]);
}

#[test]
fn a_board_that_may_return_is_never_replaced() {
    let boards = with_new_card("node 2;machine Down 4 shed");
    let all = settings(BackendChoice::Swarm, &boards);
    let without = DeploySettings { absent: vec!["d".to_owned()], ..all.clone() };
    let lost = |settings, away: &[&str]| {
        let away: Vec<String> = away.iter().map(|name| (*name).to_owned()).collect();
        plan::member_to_replace(&away, settings, &boards).cloned()
    };
    assert_eq!(lost(&all, &["shed", "a"]).unwrap(), "a");
    assert_eq!(lost(&all, &["c", "shed"]).unwrap(), "shed");
    assert_eq!(lost(&without, &["shed"]), None);
    assert!(lost_machines(&without, &boards).is_empty());
}

#[test]
fn the_same_version_is_installed_again_where_it_does_not_serve() {
    let mut boards = cluster(["version new", "version new;lost-packages yes", "version new"]);
    boards[2].node.has_idle_program = true;
    assert_eq!(plan(BackendChoice::Service, &boards), "prepare bca, start bc, wait bca, clean bca");
}

#[test]
fn without_a_dead_board_the_others_stop_one_by_one() {
    let mut boards = cluster([""; 3]);
    let settings =
        DeploySettings { absent: vec!["c".to_owned()], ..settings(BackendChoice::Service, &boards) };
    boards.pop();
    assert_eq!(checks::run(&settings, &home(), &files(), &boards).problems, [""; 0]);
    assert!(plan::may_stop(0, &settings, &boards));
    boards[1].node.role = ClusterRole::Waiting;
    assert!(!plan::may_stop(0, &settings, &boards));
    let none = StoredSettings::default();
    let text = report::announcements(&settings, &none, &none).concat();
    assert!(text.contains("will pause") && text.contains("A rename of states waits"), "{text}");
}

#[test]
fn a_restore_comes_before_any_start_and_refuses_state() {
    let restore = |mode, facts: &[&str]| {
        let boards = boards(facts);
        let settings = DeploySettings { restore: Some("file".to_owned()), ..settings(mode, &boards) };
        let problems = checks::run(&settings, &home(), &files(), &boards).removals.concat();
        (
            outline(&plan::steps(&settings, &goal(mode), &files(), &boards), &boards),
            problems.contains("has state"),
        )
    };
    assert!(restore(BackendChoice::Service, &[""; 3]).0.contains("prepare abc, restore a, start abc"));
    assert!(restore(BackendChoice::Swarm, &[""; 3]).0.contains("prepare abc, restore a, deploy a"));
    assert!(restore(BackendChoice::Service, &["", "data yes", ""]).1);
    assert!(restore(BackendChoice::Swarm, &["", "", "volume home_data"]).1);
    assert!(restore(BackendChoice::Service, &["data yes;restored other"]).1);
    assert!(
        restore(BackendChoice::Service, &["restored file"]).0.contains("restore a"),
        "the state was set aside"
    );
    let (steps, is_refused) = restore(BackendChoice::Service, &["data yes;restored file"]);
    assert!(!is_refused && !steps.contains("restore"), "{steps}");
}

#[test]
fn back_leads_to_the_version_before_the_latest() {
    let goal = |facts: [&str; 3]| back::choose(&cluster(facts)).map(|(_, candidate)| candidate.version);
    let kept = |parts: &str| versions::facts(&format!("current old, {parts}"));
    let back = &kept("back one serial=1 successor=old");
    assert_eq!(goal([&kept("back zero successor=old"), back, ""]).unwrap(), "one", "a has missed a version");
    let staged = format!("{back};{}", kept("previous old serial=2"));
    assert_eq!(goal([staged.as_str(); 3]).unwrap(), "old", "a failed run has returned by itself");
    let broken = format!("{staged};unproven e30=");
    assert_eq!(goal([broken.as_str(); 3]).unwrap(), "one", "it has returned to a version that does not work");
    assert_eq!(goal([&staged, &format!("{staged};version new"), &staged]).unwrap(), "old");
    assert_eq!(goal([kept("new old returning=yes, previous bad serial=3").as_str(); 3]).unwrap(), "old");
    assert!(goal([""; 3]).unwrap_err().contains("no previous version"));
    let other = &format!("{back};{}", kept("back one rust=yes"));
    assert!(goal([back, other, back]).unwrap_err().contains("different or unknown FogFun"));
    let compatible = &format!("{other};{}", kept("back one formats=6, current old formats=6"));
    assert_eq!(goal([compatible.as_str(); 3]).unwrap(), "one");
    assert!(goal([compatible, "", compatible]).unwrap_err().contains("no longer has the binary"));
}

#[test]
fn the_first_ready_board_with_the_earlier_version_takes_over_while_a_majority_remains() {
    let successor = |boards: &[BoardFacts]| {
        takeover::choose(&settings(BackendChoice::Swarm, boards), boards)
            .map(|(_, board)| board.login.clone())
    };
    let good = "runs-staged yes";
    assert_eq!(successor(&cluster(["", "", good])).unwrap(), "c");
    assert_eq!(successor(&cluster([""; 3])), None);
    assert_eq!(successor(&cluster([good, "", good])), None);

    let mut starting = cluster(["", "", good]);
    starting[2].node.obstacle = Some("its program starts".to_owned());
    assert_eq!(successor(&starting), None);
    let mut without_b = cluster(["", "", good]);
    without_b[1].node.role = ClusterRole::Stopped;
    assert_eq!(successor(&without_b), None);
}

#[test]
fn back_is_refused_only_across_a_new_rename() {
    let module = "kind: fogfun.mqtt.v1/broker\nspec: {address: '${BROKER}'}\n";
    let renamed =
        format!("{module}---\nkind: fogfun.state.v1/rename\nspec: {{function: a/new, formerly: a/old}}\n");
    assert!(back::refusal_of_renames(module, &renamed).unwrap().contains("`a/old` to `a/new`"));
    assert_eq!(back::refusal_of_renames(&renamed, &renamed), None);
    assert_eq!(back::refusal_of_renames(&renamed, module), None);
}

/// A node that has run for a minute, and whose function a/f has got `calls`.
fn node(calls: u64, cause: Option<&str>) -> Status {
    let failures = cause.map_or(json!({}), |cause| json!({ "a/f": { "cause": cause } }));
    node_with(calls, u64::from(cause.is_some()), &failures)
}

fn node_with(calls: u64, failed_calls: u64, failures: &Value) -> Status {
    let function = json!({ "function_type": "a/f", "in": calls, "invocation_failures": failed_calls });
    let worker = json!({ "functions": [function], "endpoints": [{ "failures_by_type": failures }] });
    json!({ "node": { "uptime_ms": 60_000 }, "workers": [worker] }).into()
}

/// Returns the verdict, and the seconds that it takes.
fn verdict(baseline: &Baseline, now: &Status) -> (UpdateVerdict, u64) {
    let kept = Baseline::decode(&baseline.encode());
    (0..).find_map(|seconds| Some((kept.judge(now, Duration::from_secs(seconds), 0)?, seconds))).unwrap()
}

fn blames(before: &Status, now: &Status) -> bool {
    verdict(&Baseline::new(before), now).0 != UpdateVerdict::Works
}

#[test]
fn only_a_failure_of_a_new_kind_blames_the_update() {
    let bad_reading = node(9, Some("ValueError: 'x' is no number (app.py, line 9, in pulse: float(text))"));
    let moved = node(9, Some("ValueError: 'yy' is no number (app.py, line 12, in pulse: float(text))"));
    let typo = node(9, Some("NameError: name 'whh' is not defined (app.py, line 9, in pulse: whh)"));
    let well = node(9, None);
    assert!(blames(&well, &typo) && blames(&bad_reading, &typo));
    assert!(matches!(verdict(&Baseline::default(), &typo), (UpdateVerdict::Fails(_), 0)));
    assert!(!blames(&bad_reading, &moved) && !blames(&typo, &well));
}

#[test]
fn the_site_that_a_program_names_decides_whether_a_failure_is_new() {
    let failing =
        |cause: &str, site: &str| node_with(9, 1, &json!({ "a/f": { "cause": cause, "site": site } }));
    assert!(blames(&failing("KeyError: 'tmep'", "1"), &failing("KeyError: 'tepm'", "2")));
    assert!(!blames(&failing("KeyError: hall", "1"), &failing("KeyError: attic", "1")));
}

#[test]
fn a_function_that_failed_on_a_board_without_sites_blames_no_update() {
    let now = node(9, Some("KeyError: 'hall'"));
    assert!(!blames(&node_with(9, 1, &Value::Null), &now));

    let stored = Baseline::decode(r#"{"failures":{"a/f":["KeyError: "]}}"#);
    assert_eq!(verdict(&stored, &now).0, UpdateVerdict::Works);
}

#[test]
fn a_version_whose_function_only_fails_after_its_watch_has_not_worked() {
    let typo = Some("NameError: name 'whh' is not defined (app.py, line 9, in pulse: whh)");
    let passed = Baseline::default();
    let of_fix = passed.review(&node(0, typo)).unwrap();
    assert!(matches!(verdict(&of_fix, &node(0, typo)).0, UpdateVerdict::Fails(_)));
    assert_eq!([node(0, None), node(9, typo)].map(|now| passed.review(&now)), [None, None]);
    assert_eq!(passed.accepting(&node(0, typo)).review(&node(0, typo)), None, "the user has accepted that");
}

#[test]
fn a_function_that_hangs_is_named_although_another_works() {
    let hanging = |calls: u64| -> Status {
        let functions = json!([{ "function_type": "a/f", "in": calls }, { "function_type": "a/g", "in": 9 }]);
        json!({ "workers": [{ "functions": functions, "endpoints": [{ "unanswered": "a/f/x" }] }] }).into()
    };
    assert_eq!(verdict(&Baseline::default(), &hanging(0)), (UpdateVerdict::Hangs("a/f/x".to_owned()), 30));
    assert_eq!(verdict(&Baseline::default(), &hanging(1)), (UpdateVerdict::Works, 6));
}

#[test]
fn a_board_takes_only_the_site_that_it_remembers() {
    let is_refused = |facts, name: Option<&str>, has_home| {
        let settings =
            DeploySettings { site: Site { name: name.map(str::to_owned) }, ..DeploySettings::default() };
        checks::check_site(&settings, has_home, &boards(&["", facts])).is_some()
    };
    let of_south = [Some("north"), None, Some("south")].map(|name| is_refused("site south", name, false));
    assert_eq!(of_south, [true, true, false]);
    assert_eq!([true, false].map(|has_home| is_refused("site .", Some("test"), has_home)), [true, false]);
    assert!(!is_refused("site .", None, true) && !is_refused("", Some("north"), true));
}

#[test]
fn a_quiet_home_is_not_kept_waiting() {
    let seconds = |(before, now)| verdict(&Baseline::new(&node(before, None)), &node(now, None)).1;
    assert_eq!([(0, 0), (2, 0), (60, 0), (0, 1)].map(seconds), [1, 1, 6, 6]);
}

#[test]
fn silence_blames_the_update_only_of_a_busy_application() {
    let mut baseline = Baseline::new(&node(60, None));
    assert_eq!(verdict(&baseline, &node(0, None)).0, UpdateVerdict::Works);
    baseline.is_busy = true;
    assert_eq!(verdict(&baseline, &node(0, None)), (UpdateVerdict::Silent, 30));
    assert_eq!(verdict(&baseline, &node(1, None)), (UpdateVerdict::Works, 6));
    let after_backlog = baseline.judge(&node(9, None), Duration::from_secs(30), 9);
    assert_eq!(after_backlog, Some(UpdateVerdict::Silent));
}

#[test]
fn a_connection_that_was_missing_before_does_not_blame_the_update() {
    let disconnected: Status = json!({ "workers": [{ "sessions": [{ "name": "a/in" }] }] }).into();
    assert_eq!(verdict(&Baseline::new(&node(0, None)), &disconnected).0, UpdateVerdict::Disconnected);
    assert!(!blames(&disconnected, &disconnected));
}

#[test]
fn a_snapshot_must_share_a_name_with_the_application() {
    let application =
        Application { names: vec!["home/in".to_owned()], namespaces: vec!["old".to_owned()], ..home() };
    let is_own = |description| restore::require_own(description, &application).is_ok();
    assert!(is_own("whole  yes") && is_own("state  old/room: 2 ids") && is_own("mqtt   a/b\nmqtt   home/in"));
    assert!(!is_own("state  garden/bed: 1 id") && !is_own("mqtt   garden/in"));
}

#[test]
fn a_version_with_the_variables_of_an_earlier_deploy_is_installed_again() {
    let boards = cluster(["version new", "version new;lacks-own-variables yes", "version new"]);
    assert_eq!(plan(BackendChoice::Service, &boards), "prepare bca, start b, wait bca, clean bca");
}

#[test]
fn the_running_module_says_which_files_are_secret() {
    let module = "kind: fogfun.mqtt.v1/listener\nspec: {usersFile: ./devices.txt}\n---\n\
                  kind: fogfun.http.v1/egress\nspec: {id: a/out, format: text, url: 'http://h/{file:${KEY}}'}\n";
    let facts = format!("{};module {}", with_variables("KEY=token"), BASE64_STANDARD.encode(module));
    let outline = ModuleSummary::running(BackendChoice::Service, &boards(&[&facts])[0]);
    assert_eq!(outline.users_file.as_deref(), Some("devices.txt"));
    let names = ["token", "devices.txt", "north.password", "prices.csv"];
    assert_eq!(names.map(|name| outline.is_secret(name)), [true, true, true, false]);
}

#[test]
fn a_board_that_has_missed_a_user_gets_the_newest_list_without_a_restart() {
    let old = UserList::default().with(&UserList::parse(b"lamp:1"));
    let new = old.with(&UserList::parse(b"lamp:2"));
    let with = |list: &UserList| {
        format!("version new;in-folder users;file {} users", BASE64_STANDARD.encode(list.text()))
    };
    let boards = cluster([&with(&old), &with(&new), &with(&new)]);
    assert_eq!(UserList::from_boards("users", &boards).unwrap(), new);
    let goal = RolloutGoal { user_lists: [("users".to_owned(), new)].into(), ..goal(BackendChoice::Service) };
    let steps = plan::steps(&settings(BackendChoice::Service, &boards), &goal, &files(), &boards);
    assert_eq!(outline(&steps, &boards), "update a");
}

#[test]
fn the_nodes_learn_for_good_that_the_stack_has_lost_its_broker() {
    let mut derived = variables(&[("BROKER", "10.0.0.1")]);
    for has_mosquitto in [true, false] {
        let text = values::encode(&Variables::new(), &derived, BackendChoice::Swarm);
        let mut application = home();
        application.note_removed_broker(
            &StoredSettings::from_variables(&text, BackendChoice::Swarm, has_mosquitto, &[]).unwrap(),
        );
        derived = application.derived;
        assert_eq!(derived, variables(&[(values::REMOVED_BROKER, "10.0.0.1")]));
    }
}

#[test]
fn mosquitto_may_take_the_port_of_the_listener_but_of_no_other_program() {
    let application = Application { mosquitto: Some("a".to_owned()), ..home() };
    let is_refused =
        |facts| problems(BackendChoice::Swarm, &application, &cluster([facts; 3])).contains("port 1883");
    assert_eq!(["port 1883", "port 1883;own-port 1883"].map(is_refused), [true, false]);
}

#[test]
fn the_parsed_command_decides_which_boards_are_asked() {
    for (line, target) in [
        ("why --find --erase", CommandRouting::Journals),
        ("why --erase", CommandRouting::Named),
        ("why -- --since", CommandRouting::LatestCalls),
        ("why --since 3h --json", CommandRouting::OneJournal),
        ("status --data d", CommandRouting::Status),
        ("status --json", CommandRouting::Named),
        ("snapshot list", CommandRouting::Place),
        ("cluster add", CommandRouting::Active),
    ] {
        let words: Vec<&str> = line.split(' ').collect();
        assert_eq!(
            CommandRouting::from_command(&help::parse("fogfun", &words).unwrap().command).unwrap(),
            target,
            "{line}"
        );
    }
}

#[test]
fn a_variable_may_replace_neither_the_options_of_deploy_nor_hours_by_milliseconds() {
    let is_refused = |options: &str, snapshots: Option<&str>| {
        let variables = variables(&[("FOGFUN_OPTIONS", options)]);
        let application = Application { variables, snapshots: snapshots.map(str::to_owned), ..home() };
        problems(BackendChoice::Service, &application, &boards(&[""])).contains("would replace")
    };
    assert!(is_refused("--keep 48", Some("/mnt/home")));
    assert!(!is_refused("--keep 48", None) && !is_refused("--snapshots /mnt/home", Some("/mnt/home")));

    let is_interval = |text| {
        let own = variables(&[("FOGFUN_SNAPSHOTS_EVERY", text)]);
        checks::check_variables(&DeploySettings::default(), &own, &|_| false).is_ok()
    };
    assert_eq!(["60", "60min"].map(is_interval), [false, true]);
}

#[test]
fn the_commands_on_a_board_get_the_secret_of_a_bucket_as_the_service_does() {
    let secret = r#"it's "a" \ $ecret="#;
    let file =
        BackendChoice::Service.backend().encode_variable("AWS_SECRET", secret) + "AWS_A='a\"'\nAWS_B=b\n";
    let script = r#"export_bucket_keys <(echo "$0"); printf '%s|' "$AWS_SECRET" "$AWS_A" "$AWS_B""#;
    let script = [include_str!("../board/on.sh"), script].concat();
    let output = Command::new("bash").args(["-c", &script, &file]).output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("{secret}|a\"|b|"));
}

#[test]
fn a_site_restores_no_directory_that_has_snapshots_of_several_nodes() {
    let files = ["1-a", "2-b", "3-b"].map(|name| format!("/mnt/fogfun-{name}.snapshot"));
    let east = Site { name: Some("east".to_owned()) };
    let refusal = restore::choose(&files, &east).unwrap_err();
    assert!(refusal.contains(&files[0]) && refusal.contains(&files[2]) && !refusal.contains(&files[1]));
    assert_eq!(restore::choose(&files[1..], &east), Ok(Some(&files[2])));
    assert_eq!(restore::choose(&files, &Site::default()), Ok(Some(&files[2])));
}

#[test]
fn a_board_with_another_system_is_reported_once() {
    for mode in [BackendChoice::Service, BackendChoice::Swarm] {
        let text = problems(mode, &home(), &[BoardFacts::parse("a", "")]);
        assert_eq!(text.matches("needs Raspberry Pi OS").count(), 1, "{text}");
    }
}
