//! The option `--address`.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};

use fogfun_mqtt::listener::{ListenerConfig, TlsConfig, is_address_check};

use super::*;
use crate::cli::commands::deploy::address::checks::check_absent_board;
use crate::cli::commands::deploy::address::{CONTROL, SharedAddress, describe};
use crate::cli::commands::deploy::application::values::{DEVICES_PASSWORD, StoredSettings};
use crate::cli::commands::deploy::rollout::devices;

const SHARED: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 50);

/// A cluster at 10.0.0.1 to 10.0.0.3 that runs the new version.
fn lan() -> Vec<BoardFacts> {
    let mut boards = cluster(["version new;has keepalived"; 3]);
    for (number, board) in (1..).zip(&mut boards) {
        board.note(&format!("address 10.0.0.{number}\ninterface eth0 10.0.0.{number}/24 wired"));
    }
    boards
}

fn sharing(address: Ipv4Addr) -> Application {
    let listener =
        ListenerConfig { address: Some(Ipv4Addr::UNSPECIFIED.into()), ..ListenerConfig::default() };
    Application { has_listener: true, listener: Some(listener), shared_address: Some(address), ..home() }
}

/// Leaves out the boards of [`lan`] that `boards` lacks.
fn settings_for(boards: &[BoardFacts]) -> DeploySettings {
    let mut settings = settings(BackendChoice::Service, &lan());
    settings.absent.clone_from(&settings.boards);
    settings.absent.retain(|login| boards.iter().all(|board| board.login != *login));
    settings
}

fn set_up(boards: &mut [BoardFacts]) {
    let shared = SharedAddress::new(&settings_for(boards), &sharing(SHARED), boards).unwrap();
    for board in boards {
        board.network.shared_settings = shared.settings_for(board);
        board.network.runs_keepalived = true;
    }
}

fn plan_for(application: &Application, boards: &[BoardFacts]) -> String {
    let settings = settings_for(boards);
    let goal = RolloutGoal::new("new".to_owned(), None, &settings, application, boards);
    outline(&plan::steps(&settings, &goal, &files(), boards), boards)
}

#[test]
fn the_address_is_set_once_and_removed_from_all_boards() {
    let mut boards = lan();
    assert_eq!(plan_for(&sharing(SHARED), &boards), "share bca");
    set_up(&mut boards);
    assert_eq!(plan_for(&sharing(SHARED), &boards), "");
    boards[1].network.runs_keepalived = false;
    assert_eq!(plan_for(&sharing(SHARED), &boards), "share b");
    assert_eq!(plan_for(&home(), &boards), "remove bca");
}

#[test]
fn a_board_that_was_absent_starts_after_the_others_know_it() {
    let mut boards = lan();
    set_up(&mut boards[..2]);
    assert_eq!(plan_for(&sharing(SHARED), &boards), "share ba, share c");
}

#[test]
fn an_absent_board_stays_a_peer() {
    let mut boards = lan();
    set_up(&mut boards);
    assert_eq!(plan_for(&sharing(SHARED), &boards[..2]), "");
}

#[test]
fn only_setting_the_address_works_without_a_board() {
    let problems = |application: &Application, boards: &[BoardFacts]| {
        checks::run(&settings_for(boards), application, &files(), boards).problems.concat()
    };
    let mut boards = lan();
    assert_eq!(problems(&sharing(SHARED), &boards[..2]), "");
    set_up(&mut boards);
    assert_eq!(problems(&sharing(SHARED), &boards[..2]), "");
    for application in [home(), sharing(Ipv4Addr::new(10, 0, 0, 51))] {
        assert!(problems(&application, &boards[..2]).contains("needs all boards"));
    }
}

#[test]
fn an_address_that_a_board_cannot_hold_is_refused() {
    for (address, fact, expected) in [
        ("10.0.0.2", "", "own address of b"),
        ("10.0.0.50", "other-address 10.0.0.50", "own address of c"),
        ("10.0.1.50", "", "subnet of a (10.0.0.1/24)"),
        ("10.0.0.0", "", "subnet"),
        ("10.0.0.255", "", "subnet"),
        ("10.0.0.50", "other-keepalived yes", "c runs another keepalived"),
        ("10.0.0.50", "reached-at-shared yes", "c is the shared address"),
        ("10.0.0.50", "port 1883", "c has a program listening on port 1883"),
        ("10.0.0.50", "stopped-mosquitto yes", "c would start Mosquitto at its next boot"),
    ] {
        let mut boards = lan();
        boards[2].note(fact);
        let text = problems(BackendChoice::Service, &sharing(address.parse().unwrap()), &boards);
        assert!(text.contains(expected), "{expected}: {text}");
    }

    let text = problems(BackendChoice::Service, &sharing(SHARED), &boards(&[""]));
    assert!(text.contains("at least three boards") && text.contains("install -y keepalived"), "{text}");
}

#[test]
fn a_version_without_a_plain_listener_is_refused() {
    let mut only_tls = sharing(SHARED);
    only_tls.listener.as_mut().unwrap().tls =
        Some(TlsConfig { port: 1883, certificate_file: "pem".into(), key_file: "key".into() });
    assert!(problems(BackendChoice::Service, &only_tls, &lan()).contains("`port: off`"));

    let at_broker = Application { shared_address: Some(SHARED), ..home() };
    assert!(problems(BackendChoice::Service, &at_broker, &lan()).contains("--unset address"));
}

#[test]
fn the_address_of_an_absent_board_is_refused_wherever_it_is_known() {
    let own = Ipv4Addr::new(10, 0, 0, 3);
    for (resolved, fact) in
        [(&[own][..], ""), (&[], "peers 10.0.0.1,10.0.0.2,10.0.0.3"), (&[], "manager-address 10.0.0.3")]
    {
        let mut boards = lan();
        boards[0].note(fact);
        assert!(check_absent_board("c", resolved, own, &boards[..2]).unwrap().contains("cut that board off"));
        assert_eq!(check_absent_board("c", resolved, SHARED, &boards[..2]), None);
    }
    assert!(check_absent_board("c", &[], SHARED, &lan()[..2]).unwrap().contains("is unknown"));
}

#[test]
fn a_board_that_would_not_take_the_address_over_is_named() {
    let mut boards = lan();
    set_up(&mut boards);
    boards[2].network.holds_shared = true;
    assert_eq!(describe(SHARED, &boards[0], Some(&boards[1..])).unwrap(), "10.0.0.50 is on c");

    boards[1].network.runs_keepalived = false;
    assert!(describe(SHARED, &boards[0], Some(&boards[1..])).unwrap_err().contains("cannot move to b,"));
}

#[test]
fn a_board_that_is_asked_alone_reports_its_keepalived_and_not_the_others() {
    for (facts, is_well, expected) in [
        ("holds-shared yes;runs-keepalived yes", true, "10.0.0.50 is on a."),
        ("runs-keepalived yes", true, "is not on a, whose keepalived runs"),
        ("holds-shared yes", false, "cannot move to a,"),
        ("", false, "Devices cannot connect unless another board holds it"),
    ] {
        let outcome = describe(SHARED, &boards(&[facts])[0], None);
        assert_eq!(outcome.is_ok(), is_well, "{facts}");
        let (Ok(text) | Err(text)) = outcome;
        assert!(text.contains(expected) && text.contains("other boards were not asked"), "{text}");
    }
}

#[test]
fn a_probe_reports_the_address_and_a_keepalived_that_lacks_the_boards_own() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("settings"), "address=10.0.0.50 own=10.0.0.1\n").unwrap();
    for (present, runs_keepalived) in [("10.0.0.1", true), ("10.0.0.9", false)] {
        let code = format!(
            "shared_home='{}'; systemctl() {{ :; }}; docker() {{ :; }}
            ip() {{ [ $6 != {present} ] || echo '2: eth0 inet'; }}; probe",
            directory.path().display()
        );
        let board = BoardFacts::parse("a", &on_board(BackendChoice::Service, &code));
        assert_eq!(board.network.shared_address(), Some(SHARED));
        assert_eq!(board.network.runs_keepalived, runs_keepalived);
    }
}

#[test]
fn only_a_changed_password_is_announced() {
    let boards = lan();
    let settings = settings_for(&boards);
    let files = [(DEVICES_PASSWORD.to_owned(), b"old\n".to_vec())].into();
    let before = StoredSettings { has_listener: true, files, ..StoredSettings::default() };

    for (password, is_announced) in [("old", false), ("new", true)] {
        let application = Application { devices_password: Some(password.to_owned()), ..sharing(SHARED) };
        let goal = RolloutGoal::new("new".to_owned(), None, &settings, &application, &boards);
        let text = devices::announce(&settings, &before, &application, &goal, &boards).concat();
        assert_eq!(text.contains("Each device is disconnected"), is_announced, "{text}");
    }
}

#[test]
fn the_survey_reports_a_mosquitto_that_is_only_stopped() {
    for (true_of_mosquitto, is_reported) in [("none", false), ("is-enabled", true), ("is-*", false)] {
        let code = format!(
            "systemctl() {{ [[ $2 == {true_of_mosquitto} && $3 == mosquitto ]]; }}; connection=; survey_network"
        );
        let board = BoardFacts::parse("a", &on_board(BackendChoice::Service, &code));
        assert_eq!(board.network.has_stopped_mosquitto, is_reported, "{true_of_mosquitto}");
    }
}

#[test]
fn a_cable_is_preferred_and_wifi_gets_a_warning() {
    let shared = SharedAddress::new(&settings_for(&lan()), &sharing(SHARED), &lan()).unwrap();
    let mut board = BoardFacts::parse("a", "interface wlan0 10.0.0.9/24 wireless");
    assert!(shared.wireless_warning(&board).is_some());
    board.note("interface eth0 10.0.0.1/24 wired");
    assert_eq!(shared.wireless_warning(&board), None);
    assert!(shared.settings_for(&board).unwrap().contains(" interface=eth0 own=10.0.0.1 "));
}

#[test]
fn a_second_address_in_the_subnet_changes_nothing_whichever_comes_first() {
    let mut boards = lan();
    set_up(&mut boards);
    boards[0].note("interface eth0 10.0.0.11/24 wired");
    for _ in 0..2 {
        boards[0].network.interfaces.reverse();
        let shared = SharedAddress::new(&settings_for(&boards), &sharing(SHARED), &boards).unwrap();
        assert!(boards.iter().all(|board| shared.is_set_up_on(board)));
    }
}

#[test]
fn the_survey_never_reports_the_shared_address_as_a_boards_own() {
    for reached_at in ["127.0.0.1", "10.0.0.1", "10.0.0.50"] {
        let code = format!(
            "shared_address() {{ echo 10.0.0.50; }}; hostname() {{ echo '10.0.0.50 10.0.0.1 '; }}
            ip() {{ :; }}; systemctl() {{ false; }}; connection='pc 1 {reached_at} 22'; survey_network"
        );
        let board = BoardFacts::parse("a", &on_board(BackendChoice::Service, &code));
        assert_eq!(board.address(), "10.0.0.1");
        assert!(!board.has_address("10.0.0.50"));
        assert_eq!(board.network.is_reached_at_shared, reached_at == "10.0.0.50");
    }
}

#[test]
fn the_check_sends_what_the_listener_recognises_and_accepts_only_its_answer() {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let directory = tempfile::tempdir().unwrap();
    let settings = format!("port={}", server.local_addr().unwrap().port());
    std::fs::write(directory.path().join("settings"), settings).unwrap();
    // Without its timeout, the check does not depend on this machine's speed.
    std::fs::write(directory.path().join("control"), CONTROL.replace("-t 0.9", "")).unwrap();

    for code in [0, 2, 5] {
        let mut check =
            Command::new("bash").arg(directory.path().join("control")).arg("check").spawn().unwrap();
        let (mut stream, _) = server.accept().unwrap();
        let mut connect = [0; 3 + 268];
        stream.read_exact(&mut connect).unwrap();
        stream.write_all(&[0x20, 2, 0, code]).unwrap();
        drop(stream);
        assert!(is_address_check(&connect));
        assert_eq!(check.wait().unwrap().success(), code == 2);
    }
}
