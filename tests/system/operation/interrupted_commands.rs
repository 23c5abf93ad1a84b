//! Promise: if the node ends during a command, a read is repeated, and a change is reported as doubtful.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use fogfun_disk::files::FileDisk;
use fogfun_host::operator::admin::socket_path;

use crate::support::scratch;

#[test]
fn a_node_that_ends_meanwhile_may_have_done_what_was_said() {
    let data = scratch("ending");
    let _locked = FileDisk::open(&data.path().join("log")).unwrap();
    let node = UnixListener::bind(socket_path(data.path())).unwrap();
    std::thread::spawn(move || drop(node.accept().unwrap()));
    let output = command(&["cluster", "add"], data.path());
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("may have taken effect"), "{output:?}");
}

#[test]
fn a_question_waits_for_a_node_that_re_executes_itself() {
    const STATUS: &str = "{\"node\":{}}\n";
    let data = scratch("ending");
    let _locked = FileDisk::open(&data.path().join("log")).unwrap();
    let path = socket_path(data.path());
    let old = UnixListener::bind(&path).unwrap();
    std::thread::spawn(move || {
        let asked = old.accept().unwrap();
        std::fs::remove_file(&path).unwrap();
        drop(asked);
        // The new program replays its log.
        std::thread::sleep(Duration::from_millis(200));
        let (mut asked, _) = UnixListener::bind(path).unwrap().accept().unwrap();
        BufReader::new(&asked).read_line(&mut String::new()).unwrap();
        asked.write_all(STATUS.as_bytes()).unwrap();
    });
    let output = command(&["status", "--json"], data.path());
    assert_eq!(output.stdout, STATUS.as_bytes(), "{output:?}");
}

fn command(words: &[&str], data: &Path) -> Output {
    Command::new(env!("CARGO_BIN_EXE_fogfun")).args(words).arg("--data").arg(data).output().unwrap()
}
