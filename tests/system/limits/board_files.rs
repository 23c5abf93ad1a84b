//! Promise: the base grows with every file of `boards/`, whatever the word size and the page size.
//!
//! Real processes, a real Mosquitto. `FOGFUN_EXAMPLES` runs the node as another processor.

use std::path::Path;
use std::process::Command;

use crate::support;
use crate::support::node::WAIT_MAX;
use crate::support::skipped::skipped;
use crate::support::trouble::Rig;

const FOLDS: usize = 3;
const IDS_PER_FOLD: usize = 20;
const STATE_BYTES: usize = 10_000;

#[test]
fn every_board_file_gives_a_base_that_grows_through_folds() {
    let files = Path::new(env!("CARGO_MANIFEST_DIR")).join("boards").read_dir().unwrap();
    let paths = files.map(|file| file.unwrap().path());
    let boards: Vec<_> = paths.filter(|path| path.extension().is_some_and(|end| end == "toml")).collect();
    assert_eq!(boards.len(), fogfun::module::BOARD_NAMES.len());
    for board in boards {
        println!("{}", board.display());
        let Some(rig) = Rig::start(&std::fs::read_to_string(board).unwrap()) else { return };
        assert_base_grows(rig);
    }
}

#[test]
fn a_first_start_works_with_pages_of_16_and_64_kibibytes() {
    const SOURCE: &str = "#include <unistd.h>\nextern long __sysconf(int);\n\
        long sysconf(int name) { return name == _SC_PAGESIZE ? PAGE : __sysconf(name); }\n";
    for page_bytes in [16_384, 65_536] {
        let Some(rig) = Rig::start("") else { return };
        let source = rig.node.write_file("pages.c", SOURCE);
        let library = source.with_extension("so");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", &format!("-DPAGE={page_bytes}"), "-o"]).args([&library, &source]);
        if !compiler.status().is_ok_and(|status| status.success()) {
            return skipped("another page size needs a C compiler and glibc");
        }
        assert_base_grows(start_anew(rig, &["env", &format!("LD_PRELOAD={}", library.display())]));
    }
}

#[test]
fn a_map_that_finds_no_address_space_is_halved() {
    let Some(rig) = Rig::start("") else { return };
    let rig = start_anew(rig, &["prlimit", "--as=6000000000"]);
    assert!(rig.node.log().contains("no address space for a database of"), "{}", rig.node.log_tail());
    assert_base_grows(rig);
}

/// Starts the node with an empty data directory, through another program.
fn start_anew(mut rig: Rig, through: &[&str]) -> Rig {
    rig.node.stop();
    std::fs::remove_dir_all(rig.node.data()).unwrap();
    rig.node.start_through(through);
    rig.node.start();
    support::wait_until("the ingress is connected", WAIT_MAX, || {
        rig.session("counting/in")["connection"] == "connected"
    });
    rig
}

fn assert_base_grows(mut rig: Rig) {
    let snapshots = support::scratch("folds");
    let text = format!("{:x<STATE_BYTES$}", "keep");
    for fold in 1..=FOLDS {
        let ids: Vec<String> = (0..IDS_PER_FOLD).map(|id| format!("{fold}-{id}")).collect();
        rig.send(&ids.iter().map(|id| (id.as_str(), text.as_str())).collect::<Vec<_>>());
        ids.iter().for_each(|id| rig.wait_records(id, &["1 1"]));
        // A snapshot folds the log.
        let (code, said) = rig.command(&["snapshot", "create", snapshots.path().to_str().unwrap()]);
        assert_eq!(code, Some(0), "{said}\n{}", rig.node.log_tail());
    }
    rig.node.stop();
    let base_bytes = rig.node.data().join("base/data.mdb").metadata().unwrap().len();
    assert!(base_bytes >= (FOLDS * IDS_PER_FOLD * STATE_BYTES) as u64, "{base_bytes}");
    let listed = rig.node.ask(&["state", "list", "--max", "1000"]);
    let kept = listed["entries"].as_array().unwrap().iter().filter(|entry| entry["name"] == "kept");
    assert_eq!(kept.count(), FOLDS * IDS_PER_FOLD);
}
