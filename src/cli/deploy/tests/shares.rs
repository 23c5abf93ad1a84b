//! Tests what `deploy` decides about a snapshot directory whose share is missing or dead.

use super::*;
use crate::cli::deploy::board::place::SnapshotPath;
use crate::cli::deploy::shares::SnapshotShares;

const PATH: &str = "/mnt/backup/home";
const MOUNTED: &str = "mount /mnt/backup";
const USING: &str = "mount /mnt/backup;snapshots /mnt/backup/home";
const EXISTS: &str = "exists yes";
const DEAD: &str = "failure Host is down";
const BLOCKING: &str = "failure Host is down\nblocks-start yes";

fn shares<'b>(boards: &'b [BoardFacts], answers: &[&str]) -> SnapshotShares<'b> {
    SnapshotShares(
        boards
            .iter()
            .zip(answers)
            .map(|(board, answer)| (board, SnapshotPath::parse(board, PATH, answer)))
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
    let script = calls::ScriptCall::Probe.script(Some(BackendChoice::Service), "a");
    let (functions, _) = script.rsplit_once('\n').unwrap();
    let script = format!("{functions}\ncontent() {{ echo \"$0\"; }}; writable_path {PATH}");
    for (mounts, expected) in [
        ("nas:/b /mnt/backup nfs4 rw 0 0", "/mnt"),
        ("//nas/b /mnt/backup/ cifs nofail", "/mnt"),
        ("#nas:/b /mnt/backup nfs rw", PATH),
        ("/dev/sda1 /mnt/backup fuseblk rw", PATH),
        ("nas:/b /mnt/back nfs rw", PATH),
        ("nas:/b /mnt nfs rw\nnas:/root / nfs rw", PATH),
    ] {
        let output = Command::new("bash").args(["-c", &script, mounts]).output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap().trim(), expected, "{mounts}");
    }
}
