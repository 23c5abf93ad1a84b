//! Tests what `deploy` decides about a snapshot directory whose share is missing or dead.

use std::fs;
use std::os::unix::fs::symlink;

use super::*;
use crate::cli::commands::deploy::board::place::SnapshotPathFacts;
use crate::cli::commands::deploy::shares::{SnapshotDirectories, abandoned_place};

const PATH: &str = "/mnt/backup/home";
const MOUNTED: &str = "mount /mnt/backup";
const USING: &str = "mount /mnt/backup;snapshots /mnt/backup/home";
const EXISTS: &str = "exists yes";
const DEAD: &str = "failure Host is down";
const BLOCKING: &str = "failure Host is down\nblocks-start yes\nfailed-mount /mnt/backup";

fn shares<'b>(boards: &'b [BoardFacts], answers: &[&str]) -> SnapshotDirectories<'b> {
    SnapshotDirectories(
        boards
            .iter()
            .zip(answers)
            .map(|(board, answer)| (board, SnapshotPathFacts::parse(board, PATH, answer)))
            .collect(),
    )
}

fn remembered() -> DeploySettings {
    DeploySettings::default()
}

fn named() -> DeploySettings {
    DeploySettings { names_snapshots: true, ..DeploySettings::default() }
}

#[test]
fn a_board_without_state_does_not_start_without_its_remembered_share() {
    let refusal =
        |facts, answer, settings| shares(&boards(&[facts]), &[answer]).refusal_of_first_start(&settings);
    let text = refusal("mount /mnt/back", "", remembered()).unwrap();
    assert!(text.contains("/etc/fstab") && text.contains("--unset snapshots"), "{text}");
    assert!(refusal(MOUNTED, DEAD, named()).unwrap().contains("Host is down"));

    assert_eq!(refusal("", "", named()), None);
    assert_eq!(refusal(MOUNTED, "", remembered()), None);
    assert_eq!(refusal("", EXISTS, remembered()), None);
    assert_eq!(refusal("mount /nas", "real-path /nas/pi/home", remembered()), None);
}

#[test]
fn a_new_card_creates_no_directory_in_place_of_the_share_of_the_others() {
    let creates = |own, other, settings| {
        let boards = boards(&[own, other]);
        shares(&boards, &["", EXISTS]).is_set_up_by(&boards[0], &settings)
    };
    assert!(!creates("", USING, remembered()));
    assert!(!creates("", USING, named()));
    assert!(!creates(USING, USING, named()));

    assert!(creates(MOUNTED, USING, remembered()));
    assert!(creates("", "snapshots /mnt/backup/home", named()));
    assert!(creates("", "", remembered()), "the directory is new to all boards");
}

#[test]
fn a_share_of_fstab_gets_its_directory_only_once_it_is_mounted() {
    let unmounted = boards(&[""]);
    assert!(!shares(&unmounted, &["in-fstab yes"]).is_set_up_by(&unmounted[0], &named()));

    let mounted = boards(&[USING]);
    let creates = |answer, settings| shares(&mounted, &[answer]).is_created_again_by(&mounted[0], &settings);
    assert!(creates("", named()));
    assert!(!creates("", remembered()) && !creates(EXISTS, named()));
}

#[test]
fn a_dead_share_stops_an_update_only_if_it_is_new_or_no_node_could_start() {
    let refusal = |facts, answer| shares(&boards(&[facts]), &[answer]).refusal_of_restart(&remembered());
    assert_eq!(refusal(USING, DEAD), None);
    assert!(refusal(MOUNTED, DEAD).is_some());
    let text = refusal(USING, BLOCKING).unwrap();
    assert!(text.contains("fogfun deploy --unset snapshots\n"), "{text}");
    assert!(text.contains("umount -cfl /mnt/backup'"), "{text}");
}

#[test]
fn snapshots_that_reach_no_share_get_a_warning() {
    let warning = |facts, answer| shares(&boards(&[facts]), &[answer]).warnings(&remembered()).concat();
    assert!(warning("mount /mnt/back", EXISTS).contains("would be lost with its disk"));
    assert!(warning("snapshots /mnt/backup/home", "").contains("until you mount the share"));
    assert!(warning(USING, BLOCKING).contains("cannot restart"));
    assert_eq!(warning(USING, EXISTS), "");
}

#[test]
fn the_sandbox_of_a_service_opens_further_only_for_a_network_share() {
    for (mounts, expected) in [
        ("nas:/b /mnt/backup nfs4 rw 0 0", "/mnt"),
        ("//nas/b /mnt/backup/ cifs nofail", "/mnt"),
        ("#nas:/b /mnt/backup nfs rw", PATH),
        ("/dev/sda1 /mnt/backup fuseblk rw", PATH),
        ("nas:/b /mnt/back nfs rw", PATH),
        ("nas:/b /mnt nfs rw\nnas:/root / nfs rw", PATH),
    ] {
        let code = format!("content() {{ echo '{mounts}'; }}; writable_path {PATH}");
        assert_eq!(on_board(BackendChoice::Service, &code).trim(), expected, "{mounts}");
    }
}

#[test]
fn a_service_does_not_need_a_network_share_that_its_directory_links_to() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().canonicalize().unwrap();
    symlink("mnt/backup", root.join("link")).unwrap();

    let root = root.to_str().unwrap();
    let code =
        format!("content() {{ echo 'nas:/b {root}/mnt/backup nfs rw'; }}; writable_path {root}/link/home");
    assert_eq!(on_board(BackendChoice::Service, &code).trim(), format!("{root}/mnt"));
}

#[test]
fn the_command_that_opens_a_closed_directory_can_be_pasted() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().canonicalize().unwrap();
    fs::create_dir_all(root.join("my disks/stick/backup")).unwrap();
    symlink("my disks/stick/backup", root.join("link")).unwrap();

    let root = root.to_str().unwrap();
    let code = format!("as_user() {{ [[ $5 != *disks* ]]; }}; prepare_place fogfun {root}/link/home new");
    let message = on_board(BackendChoice::Service, &code);
    assert!(message.contains(&format!("`sudo chmod o+x {root}/my\\ disks`")), "{message}");
}

#[test]
fn a_swarm_cannot_give_up_a_share_for_which_docker_waits() {
    let boards = boards(&[USING, &format!("{USING};container 1")]);
    let swarm = settings(BackendChoice::Swarm, &boards);
    assert_eq!(abandoned_place(&boards[0], None, &swarm), Some(PATH));
    assert_eq!(abandoned_place(&boards[0], Some("/mnt/other/home"), &swarm), Some(PATH));
    assert_eq!(abandoned_place(&boards[0], Some(PATH), &swarm), None);
    assert_eq!(abandoned_place(&boards[1], None, &swarm), None);
    assert_eq!(abandoned_place(&boards[0], None, &remembered()), None);

    let refusal = |answer| shares(&boards, &[answer]).refusal_of_abandoned();
    assert!(refusal("failure late\nhangs yes\nfailed-mount /nas").unwrap().ends_with("umount -cfl /nas'"));
    assert!(!refusal("failure late\nhangs yes").unwrap().contains("umount"));
    assert_eq!(refusal(BLOCKING), None);
}

#[test]
fn the_failed_mount_is_never_a_disk_that_links_to_it() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().canonicalize().unwrap();
    let nas = root.join("my nas");
    fs::create_dir(root.join("ssd")).unwrap();
    symlink(&nas, root.join("ssd/absolute")).unwrap();
    symlink("../ssd/./absolute/", root.join("ssd/relative")).unwrap();
    symlink("circle", root.join("ssd/circle")).unwrap();

    let mounts = r#"content() { printf 'device %s type\n' "${PWD// /\\040}"/{ssd,'my\040nas'}; }
        failure_of() { [[ $1 != *'my nas' ]] || echo 'Host is down'; }"#;
    let nas = nas.to_str().unwrap();
    for (path, expected) in
        [("my nas", nas), ("ssd/absolute", nas), ("ssd/relative", nas), ("ssd", ""), ("ssd/circle", "")]
    {
        let code = format!("cd '{}'; {mounts}; failed_mount \"$PWD/{path}/home\"", root.display());
        assert_eq!(on_board(BackendChoice::Swarm, &code).trim(), expected, "{path}");
    }
}

#[test]
fn a_directory_that_the_service_cannot_see_is_refused_only_if_it_is_newly_given() {
    let judge = |facts: &str, settings| {
        let boards = boards(&[facts]);
        let shares = shares(&boards, &["real-path /home/pi/nas/home"]);
        let warns = shares.warnings(&settings).concat().contains("ProtectHome");
        (shares.refusal_of_hidden(&settings).is_some(), warns)
    };
    assert_eq!(judge("", named()), (true, true));
    assert_eq!(judge("", remembered()), (false, true));
    assert_eq!(judge("name home", remembered()), (true, true));
    assert_eq!(judge(&format!("name home;{USING}"), remembered()), (false, true));
    assert_eq!(judge(USING, named()), (false, true));
    assert_eq!(judge("", DeploySettings { mode: BackendChoice::Swarm, ..named() }), (false, false));
}

#[test]
fn the_effective_settings_of_the_unit_decide_what_is_hidden() {
    let bound = "loaded\nProtectHome=tmpfs\nBindPaths=/a:/b:rbind -/nas:/home/pi/nas:rbind";
    for (unit, drop_in, path, is_hidden) in [
        ("not-found\nProtectHome=no", "", "/home/pi/nas", true),
        ("not-found\nProtectHome=no", "ProtectHome=false", "/home/pi/nas", false),
        ("loaded\nProtectHome=yes", "", "/root/nas", true),
        ("loaded\nProtectHome=yes", "", "/homes/nas", false),
        ("loaded\nProtectHome=read-only", "", "/home/pi/nas", false),
        ("loaded\nProtectHome=tmpfs\nBindPaths=", "", "/home/pi/nas", true),
        (bound, "", "/home/pi/nas", false),
        (bound, "", "/home/pi/other", true),
        ("loaded\nProtectHome=no\nPrivateTmp=yes", "", "/var/tmp/backup", true),
        ("loaded\nProtectHome=yes\nPrivateTmp=no", "", "/tmp/backup", false),
        ("not-found\nPrivateTmp=no", "", "/tmp/backup", true),
    ] {
        let code = format!(
            "systemctl() {{ echo 'LoadState={unit}'; }}; content() {{ echo '{drop_in}'; }}; survey_sandbox"
        );
        let board = BoardFacts::parse("a", &on_board(BackendChoice::Service, &code));
        let place = SnapshotPathFacts::parse(&board, path, "");
        assert_eq!(place.hidden_in.is_some(), is_hidden, "{unit} {path}");
    }
}
