//! Tests the pure parts of `deploy`. `tests/trials/deploy` runs the command on real systems.

mod address;
mod brokers;
mod later_days;
mod newer_states;
mod outputs;
mod shares;
mod versions;

use std::collections::BTreeSet;
use std::process::Command;

use fogfun_document::yaml::{self, Yaml};
use fogfun_module::Specification;

use super::BackendChoice;
use super::application::broker::{self, with_login};
use super::application::release::{BuiltBinary, ReleaseFiles};
use super::application::{Application, warning_of_missing_code};
use super::board::calls;
use super::board::facts::{BoardFacts, ClusterRole, NodeFacts};
use super::board::mounts::PAGE_USERS_TARGET;
use super::checks;
use super::on;
use super::rollout::plan::{self, RolloutAction, RolloutGoal, RolloutStep};
use super::rollout::report;
use super::settings::DeploySettings;
use super::swarm::checks::warning_of_share;
use super::swarm::stack::{self, Stack};

const FRESH: &str = "architecture arm64;free-kib 9000000;has systemd;has adduser;has procps;has python3";
const MEMBER: &str = "has fogfun;build 2;data yes;boards 3;name home;version old;secret cluster-key=one";

/// Boards named a, b and c, each with these facts besides those of a fresh system.
fn boards(facts: &[&str]) -> Vec<BoardFacts> {
    let board = |(name, facts)| {
        BoardFacts::parse(name, &format!("address {name};{FRESH};{facts}").replace(';', "\n"))
    };
    ["a", "b", "c"].into_iter().zip(facts).map(board).collect()
}

/// A sound cluster in which a is active.
fn cluster(facts: [&str; 3]) -> Vec<BoardFacts> {
    let mut boards = boards(&facts.map(|facts| format!("{MEMBER};{facts}")).each_ref().map(String::as_str));
    for (board, role) in
        boards.iter_mut().zip([ClusterRole::Active, ClusterRole::Standby, ClusterRole::Standby])
    {
        board.node = NodeFacts { role, cluster: Some(1), voters: 3, reached: 3, ..NodeFacts::default() };
    }
    boards
}

/// Runs Bash code that may use and replace the functions of a board's script, and returns its output.
fn on_board(mode: BackendChoice, code: &str) -> String {
    let script = calls::ScriptCall::Probe.script(Some(mode), "a");
    let (functions, _) = script.rsplit_once('\n').unwrap();
    let output = Command::new("bash").args(["-c", &format!("{functions}\n{code}")]).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

fn settings(mode: BackendChoice, boards: &[BoardFacts]) -> DeploySettings {
    let boards = boards.iter().map(|board| board.login.clone()).collect();
    DeploySettings { name: "home".to_owned(), boards, mode, ..DeploySettings::default() }
}

fn files() -> ReleaseFiles {
    ReleaseFiles {
        fogfun: vec![BuiltBinary { path: "file".into(), architecture: "arm64", build: Some("2".to_owned()) }],
        ..ReleaseFiles::default()
    }
}

fn home() -> Application {
    Application { name: "home".to_owned(), system_packages: vec!["python3"], ..Application::default() }
}

fn problems(mode: BackendChoice, application: &Application, boards: &[BoardFacts]) -> String {
    checks::run(&settings(mode, boards), application, &files(), boards).problems.join("\n")
}

fn steps(mode: BackendChoice, boards: &[BoardFacts]) -> Vec<RolloutStep> {
    plan::steps(&settings(mode, boards), &goal(mode), &files(), boards)
}

fn goal(mode: BackendChoice) -> RolloutGoal {
    RolloutGoal {
        version: "new".to_owned(),
        stack: (mode == BackendChoice::Swarm).then(|| "new".to_owned()),
        ..RolloutGoal::default()
    }
}

/// Gives the first word of each step, and its boards.
fn outline(steps: &[RolloutStep], boards: &[BoardFacts]) -> String {
    let line = |step: &RolloutStep| {
        let names: String = step.boards.iter().map(|&at| boards[at].login.as_str()).collect();
        format!("{} {names}", step.action.describe(&boards[0], &files()).split(' ').nth(1).unwrap())
    };
    steps.iter().map(line).collect::<Vec<_>>().join(", ")
}

fn plan(mode: BackendChoice, boards: &[BoardFacts]) -> String {
    outline(&steps(mode, boards), boards)
}

#[test]
fn older_boards_are_upgraded_first_and_the_active_board_is_last() {
    let boards = cluster(["build 1", "build 3", "build 1"]);
    assert_eq!(
        plan(BackendChoice::Service, &boards),
        "install ca, prepare bca, start bca, wait bca, clean bca"
    );
}

#[test]
fn the_active_board_writes_a_snapshot_before_the_first_board_is_upgraded() {
    for mode in [BackendChoice::Service, BackendChoice::Swarm] {
        let old = "node 1;stack new;build 1";
        assert!(plan(mode, &cluster([old; 3])).starts_with("write a, install bca"));
        assert!(plan(mode, &cluster([old, "node 1", old])).starts_with("install ca"), "a repeated run");
        assert!(!plan(mode, &cluster(["node 1"; 3])).contains("write"), "the same FogFun");
    }
}

#[test]
fn a_new_board_neither_needs_a_snapshot_nor_counts_as_upgraded() {
    let plan = |facts: &[&str]| plan(BackendChoice::Service, &boards(facts));
    assert!(plan(&[""]).starts_with("install a"));
    assert!(plan(&["has fogfun;build 2", "data yes;build 1", ""]).starts_with("write b, install"));
}

#[test]
fn a_second_run_takes_only_the_steps_that_are_left() {
    let switched = "version new;unfinished yes";
    let plan = |facts| plan(BackendChoice::Service, &cluster(facts));
    assert_eq!(
        plan(["unfinished yes", switched, "unfinished yes"]),
        "prepare bca, start ca, wait bca, clean bca"
    );
    assert_eq!(plan([switched, "version new", switched]), "clean ca");
    assert_eq!(plan(["version new"; 3]), "");
    assert!(plan(["unfinished yes", "", ""]).starts_with("clean a, prepare"));
}

#[test]
fn a_half_installed_package_is_installed_again() {
    assert!(plan(BackendChoice::Service, &boards(&["build 2"])).starts_with("install a"));
}

#[test]
fn a_swarm_is_formed_once_and_new_code_leaves_its_stack_alone() {
    assert!(
        plan(BackendChoice::Swarm, &boards(&[""; 3]))
            .starts_with("create a, join bc, install abc, prepare abc, deploy a")
    );
    assert!(
        plan(BackendChoice::Swarm, &boards(&["", "node 2;machine Ready 2 b", ""]))
            .starts_with("join ac, install")
    );
    assert_eq!(
        plan(BackendChoice::Swarm, &cluster(["node 1;stack new"; 3])),
        "prepare bca, start bca, wait bca, clean bca"
    );
}

#[test]
fn the_way_back_takes_all_boards_and_never_undoes_an_upgrade() {
    let boards = cluster(["node 1;build 1", "node 2;version new", "node 3"]);
    let settings = settings(BackendChoice::Swarm, &boards);
    let after =
        |failed| outline(&plan::way_back(failed, &settings, &goal(BackendChoice::Swarm), &boards), &boards);
    assert_eq!(
        [RolloutAction::Upgrade, RolloutAction::Stage, RolloutAction::Switch].map(after),
        ["", "", "return a, return abc"]
    );
}

#[test]
fn a_board_stops_only_if_the_others_keep_a_majority() {
    let mut boards = cluster([""; 3]);
    let settings = settings(BackendChoice::Service, &boards);
    let may_stop = |boards: &[BoardFacts]| [0, 1, 2].map(|at| plan::may_stop(at, &settings, boards));
    assert_eq!(may_stop(&boards), [true; 3]);
    boards[2].node.role = ClusterRole::Waiting;
    assert_eq!(may_stop(&boards), [false, false, true]);
    boards[0].node.reached = 1;
    assert!(may_stop(&boards)[0], "a board without a majority has none to lose");
}

#[test]
fn all_that_is_missing_is_listed_at_once() {
    let application = Application { local_broker: Some(1883), system_packages: vec!["npm"], ..home() };
    let text = problems(
        BackendChoice::Service,
        &application,
        &boards(&["free-kib 5200", "architecture armhf", "boards 3;running fogfun 0.1.0"]),
    );
    for part in [
        "BROKER=HOST",
        "a has 5 MiB",
        "install -y npm",
        "cross/package --install armhf\n",
        "c runs a FogFun older than 0.1.7",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
fn a_cluster_that_is_older_than_the_last_release_must_be_stopped_first() {
    let too_old = "running fogfun 0.1.5+20270104.gfab3bac features 13";
    let text = problems(BackendChoice::Service, &home(), &cluster([too_old; 3]));
    assert_eq!(text.matches("sudo systemctl stop fogfun").count(), 3, "{text}");
    let text = problems(BackendChoice::Swarm, &home(), &cluster([too_old; 3]));
    assert_eq!(text.matches("sudo docker service rm home_fogfun").count(), 1, "{text}");

    let released = cluster(["running fogfun 0.1.7 features 18"; 3]);
    let stopped = boards(&[format!("{MEMBER};build 1").as_str(); 3]);
    let alone = boards(&[&format!("has fogfun;build 1;data yes;name home;{too_old}")]);
    for boards in [&released, &stopped, &alone] {
        assert_eq!(problems(BackendChoice::Service, &home(), boards), "");
    }
    assert!(plan(BackendChoice::Service, &stopped).starts_with("write a, install abc"));
}

#[test]
fn a_board_names_the_features_of_a_node_only_while_that_runs() {
    let survey =
        |setting: &str| on_board(BackendChoice::Service, &format!("program=node; {setting}; survey_formats"));
    let released = "node() { echo fogfun 0.1.7 features 18; }";
    let early = r#"node() { [ "$1" = --version ] && echo fogfun 0.1.0; }"#;
    assert_eq!(survey(&format!("{released}; systemctl() {{ true; }}")), "running fogfun 0.1.7 features 18\n");
    assert_eq!(survey(&format!("{early}; systemctl() {{ true; }}")), "running fogfun 0.1.0\n");
    assert_eq!(survey(&format!("{early}; systemctl() {{ false; }}")), "");
    assert_eq!(
        survey(r#"container=one; docker() { echo fogfun "$@"; }"#),
        "running fogfun exec one /fogfun describe-formats\n"
    );
}

#[test]
fn a_swarm_needs_no_image_for_an_application_that_is_all_in_rust() {
    let needs_image = |application: Application, facts| {
        let boards = boards(&["", facts, ""]);
        let problems = checks::run(
            &settings(BackendChoice::Swarm, &boards),
            &application,
            &ReleaseFiles::default(),
            &boards,
        )
        .problems;
        problems.concat().contains("No current image")
    };
    let rust = || Application { package: Some("home".to_owned()), ..home() };
    assert!(!needs_image(rust(), ""));
    assert!(needs_image(rust(), "has fogfun;build 2"), "a new card gets the image of the others");
    assert!(needs_image(Application { has_programs: true, ..rust() }, ""));
    assert!(needs_image(Application { has_dockerfile: true, ..rust() }, ""));
    assert!(needs_image(home(), ""));
}

#[test]
fn boards_that_do_not_belong_together_are_refused() {
    let of_service = |boards: &[BoardFacts]| problems(BackendChoice::Service, &home(), boards);
    assert_eq!(of_service(&cluster([""; 3])), "");
    assert_eq!(of_service(&boards(&["data yes;name home", "", ""])), "");
    for (facts, expected) in [
        (&["data yes", "", "data yes"][..], "c and a both have state"),
        (&["data yes", MEMBER, MEMBER], "a and b both have state"),
        (&[MEMBER, "secret cluster-key=two", ""], "different clusters"),
        (&["name garden"], "has the application `garden`"),
        (&[MEMBER], "Name all of them"),
        (&["", "address a", ""], "same machine"),
        (&["has fogfun;build 3", "", ""], "No current package"),
    ] {
        assert!(of_service(&boards(facts)).contains(expected), "{expected}");
    }
    let text = problems(
        BackendChoice::Swarm,
        &home(),
        &boards(&["node 1;machine Ready 1 a;machine Ready 4 shed", "node 2", ""]),
    );
    assert!(text.contains("b is in a Swarm, but") && text.contains("with shed"), "{text}");
}

#[test]
fn a_swarm_binds_the_directory_that_stays_without_its_share() {
    let places = ["/mnt/backup/home", "/backup/home", "/var/lib/home", "/home", "s3://bucket/a"];
    let bound = [Some("/mnt/backup"), Some("/backup"), Some("/var/lib/home"), Some("/home"), None];
    assert_eq!(places.map(stack::bound_directory), bound);
    let board = BoardFacts::parse("a", "mount /mnt\nmount /mnt/backup");
    assert_eq!(warning_of_share("/mnt/backup/home", &board), None);
    let warning = warning_of_share("/mnt/backup/pis/home", &board).unwrap();
    assert!(warning.contains("write --snapshots /mnt/backup."), "{warning}");
}

fn stack_with(broker: Option<&str>, targets: &[&str]) -> Stack {
    let secrets = targets.iter().map(|target| ("f".to_owned(), (*target).to_owned())).collect();
    Stack { secrets, node: "n".to_owned(), broker: broker.map(str::to_owned) }
}

#[test]
fn both_stacks_are_fitted_to_the_application() {
    for broker in [None, Some("b")] {
        let settings = settings(BackendChoice::Swarm, &boards(&[""; 3]));
        let application =
            Application { snapshots: Some("/mnt/home".to_owned()), ports: vec![8090], ..home() };
        let stack = stack_with(broker, &[PAGE_USERS_TARGET]).whole(&settings, &application);
        let text = stack.to_string();
        for part in [
            "invalid/home:n",
            r#""--boards","3""#,
            r#""--snapshots","/mnt/home""#,
            r#""published":8094"#,
            "home-0-n",
        ] {
            assert_eq!(text.matches(part).count(), 1, "{part}: {text}");
        }
        assert!(!text.contains("functions") && !text.contains("MODULE") && !text.contains("8883"), "{text}");
        assert_eq!(text.contains("home-mosquitto-acl-b"), broker.is_some());
        assert_eq!(stack::ports_in(&format!("{stack:#}")), application.ports);
    }
}

#[test]
fn the_ports_are_found_in_a_stack() {
    assert_eq!(stack::ports_in(include_str!("../../../../../cross/stack-listener.yaml")), [1883, 8883]);
    assert_eq!(stack::ports_in(include_str!("../../../../../cross/stack.yaml")), [0; 0]);
}

#[test]
fn the_stack_has_the_settings_of_the_shipped_one() {
    /// Lists each value with its path, in an order that does not depend on that of the keys.
    fn values(node: &Yaml, path: &str) -> BTreeSet<String> {
        match &node.value {
            yaml::Value::Mapping(entries) => {
                entries.iter().flat_map(|it| values(&it.value, &format!("{path}/{}", it.key))).collect()
            }
            yaml::Value::Sequence(items) => items.iter().flat_map(|item| values(item, path)).collect(),
            _ => BTreeSet::from([format!("{path} {}", node.text().unwrap_or_default())]),
        }
    }
    let settings_in = |text: &str| {
        let mut all = values(stack::read(text).unwrap().find("services").unwrap(), "");
        let own = ["image", "command", "env", "configs", "secrets", "deploy/labels"]
            .map(|it| format!("/fogfun/{it}"));
        all.retain(|line| !line.starts_with("/functions") && !own.iter().any(|key| line.starts_with(key)));
        all
    };
    let image = format!("${{MOSQUITTO_IMAGE:-{}}}", stack::IMAGE_OF_MOSQUITTO);
    let shipped = include_str!("../../../../../cross/stack.yaml").replace(&image, stack::IMAGE_OF_MOSQUITTO);
    let built = stack_with(Some("b"), &[]).whole(&settings(BackendChoice::Swarm, &boards(&[""; 3])), &home());
    assert_eq!(settings_in(&built.to_string()), settings_in(&shipped));
}

#[test]
fn replicas_have_the_image_and_the_secrets_of_the_node_but_not_its_key() {
    for broker in [None, Some("b")] {
        let application = Application { has_replicas: true, ..home() };
        let stack = stack_with(broker, &[PAGE_USERS_TARGET, stack::REPLICA_SECRET_TARGET]);
        let services =
            &stack.whole(&settings(BackendChoice::Swarm, &boards(&[""; 3])), &application)["services"];
        assert!(services["fogfun"].to_string().contains(r#""--replicas","http://tasks.functions:8000""#));
        assert_eq!(services["functions"]["image"], services["fogfun"]["image"]);
        let secrets = services["functions"]["secrets"].as_array().unwrap();
        assert_eq!(secrets.iter().map(|secret| &secret["source"]).collect::<Vec<_>>(), ["file-1"]);
    }
}

#[test]
fn only_the_broker_of_the_stack_gets_its_login() {
    let module =
        with_login("  address: mqtt://${BROKER}\nspec: {address: '${BROKER}'}\n  address: mqtt://nas\n");
    let file = "passwordFile: /run/secrets/mqtt-password";
    let expected = format!(
        "  user: fogfun\n  {file}\n  address: mqtt://${{BROKER}}\n\
         spec: {{user: fogfun, {file}, address: '${{BROKER}}'}}\n  address: mqtt://nas\n"
    );
    assert_eq!(module, expected);
}

#[test]
fn ids_and_values_stay_text_in_a_remote_command() {
    let words = ["living room", "", "it's", "$(echo no)", "*", "a;b\nc", "~", "Küche"];
    let output = Command::new("sh")
        .arg("-c")
        .arg(format!("printf '%s|' {}", calls::line_of(&words)))
        .output()
        .unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), words.join("|") + "|");
}

#[test]
fn on_is_an_option_unless_it_is_a_value() {
    assert_eq!(on::split(&["why", "--on", "attic", "a/b"]), Some(("attic", vec!["why", "a/b"])));
    assert_eq!(on::split(&["timers", "--id", "--on", "a/b"]), None);
    assert_eq!(on::split(&["why", "--", "--on", "x"]), None);

    let (board, words) = on::split(&["call", "a/b", "c", "add", "-5", "--on", "attic", "6"]).unwrap();
    assert_eq!((board, words.join(" ").as_str()), ("attic", "call a/b c add -5 6"));
    let mut call = crate::cli::help::parse("fogfun", &on::with_data_of_service(&words)).unwrap().command;
    assert!(crate::cli::node::data::uses_data(&mut call));
    assert_eq!(on::CommandRouting::from_command(&call).unwrap(), on::CommandRouting::Active);
}

#[test]
fn a_function_that_no_endpoint_serves_needs_a_cargo_package() {
    let fridge = include_str!("../../../../../examples/fridge/listener.yaml");
    let warning = |functions: &str| {
        let spec = format!("{{functions: {functions}, urlPathTemplate: 'http://functions:8000/'}}");
        let text = format!("{fridge}---\nkind: io.statefun.endpoints.v2/http\nspec: {spec}\n");
        warning_of_missing_code(&Specification::parse("module.yaml", &text, &|_| None).unwrap())
    };
    assert!(warning("example/oven").unwrap().contains("no endpoint serves `example/fridge`"));
    assert_eq!(warning("example/fridge"), None);
    assert_eq!(warning("example/*"), None);
}

#[test]
fn the_base_image_for_rust_has_the_file_of_its_time_zone() {
    let directory = tempfile::tempdir().unwrap();
    // The script sees every file as present, so that the test needs no tzdata.
    let code = format!(
        r#"cd '{}' || exit; home=.; touch base; printf 'A=1\nTZ=Etc/GMT+9\n' >variables
        [() {{ false; }}; install() {{ echo "$3"; }}; docker() {{ :; }}; build_base"#,
        directory.path().display()
    );
    let copies = on_board(BackendChoice::Swarm, &code);
    assert!(copies.contains("/context/system/usr/share/zoneinfo/Etc/GMT+9\n"), "{copies}");
}
