//! Promise: `fogfun install FOLDER` prepares a version that runs without the folder and its environment.
//!
//! These tests install below a directory, with `--root`. `tests/trials/install/service` does so with a
//! real systemd.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::fetched::{is_there, kept, python_sdk};
use crate::support::mosquitto::free_port;
use crate::support::scratch;

const INSTALL: &str = "venv/bin/fogfun install 'mein Büro' --root root";
/// The command that systemd would run before the first start, with the drop-in's `PATH`.
const START_CHECK: &str = r#"
    setting() { sed -n "s/^$1=//p" root/opt/fogfun/*/trial.conf | sed "s|/opt/|$PWD/root/opt/|g"; }
    env -i $(setting Environment) FOGFUN_BOARD=generic sh -c "$(setting ExecStartPre)""#;

#[test]
fn an_installed_application_needs_nothing_of_its_folder() {
    let Some(home) = home_with_application() else { return };
    let run = |script: &str| run(home.path(), script);
    run("cd 'mein Büro'
        mkdir -p ../shared data/log data/base .venv && touch .venv/pyvenv.cfg data/rooms.json
        echo 'WORD = 1' >../shared/words.py && ln -s ../shared shared && ln -s . circle && ln -s nowhere .#lock
        sed -i 's/^import fogfun/import fogfun, shared.words/' functions.py
        sed -i 's|python3|.venv/bin/python|' module.yaml
        (umask 077 && echo secret >password)
        echo fogfun==0.1.0 >>requirements.txt
        echo '-e git+file:///nowhere@1234#egg=fogfun' >>requirements.txt
        echo '# Editable Git install with no remote (fogfun==0.1.4)' >>requirements.txt
        echo '-e /nowhere' >>requirements.txt")
    .unwrap();
    assert!(!run(INSTALL).unwrap().contains("pip install"));
    run("cmp 'mein Büro/module.yaml' root/opt/fogfun/1/app/module.yaml && rm -r 'mein Büro' shared venv")
        .unwrap();
    assert!(run(START_CHECK).unwrap().contains("is serving"));
    let start =
        "run /opt/fogfun/1/app/module.yaml --data /var/lib/fogfun --board ${FOGFUN_BOARD} $FOGFUN_OPTIONS\n";
    assert!(run("cat root/etc/systemd/system/*.d/installed.conf").unwrap().contains(start));
    assert_eq!(run("cd root/opt/fogfun/1 && stat -c %a . app/password").unwrap(), "750\n640\n");
    assert_eq!(run("ls root/opt/fogfun/1/app/data").unwrap(), "rooms.json\n");
}

#[test]
fn of_a_data_directory_only_the_users_files_are_copied() {
    let Some(home) = home_with_application() else { return };
    let run = |script: &str| run(home.path(), script);
    run("mkdir -p app/data && touch app/data/rooms.json log").unwrap();
    let module = format!(
        "kind: fogfun.http.v1/ingress\nspec: {{id: a/in, port: {}}}\n---\n\
         kind: io.statefun.endpoints.v2/http\n\
         spec: {{functions: a/*, urlPathTemplate: 'http://127.0.0.1:{}'}}\n",
        free_port(),
        free_port()
    );
    fs::write(home.path().join("app/module.yaml"), module).unwrap();

    // A real node writes the files, so that this test notices a new one.
    run(r#"cd app
        "$FOGFUN" passwd --random ada --data data
        "$FOGFUN" run --page 127.0.0.1:0 >../log 2>&1 &
        until grep -q ^ready ../log; do kill -0 $! || { cat ../log; exit 1; }; sleep 0.1; done
        kill $! && wait $!"#)
    .unwrap();
    run("venv/bin/fogfun install app --root root").unwrap();
    assert_eq!(run("ls -A root/opt/fogfun/1/app/data").unwrap(), "rooms.json\n");
}

#[test]
fn variables_are_installed_as_utf_8_or_refused_with_their_line() {
    let Some(home) = home_with_application() else { return };
    let install = |variables: &[u8]| {
        fs::write(home.path().join("variables"), variables).unwrap();
        run(home.path(), "venv/bin/fogfun install 'mein Büro' --root root --variables variables")
    };

    let refusal = install(b"# K\xfcche\nROOM=K\xfcche\n").unwrap_err();
    assert!(refusal.contains("variables: line 2 is not UTF-8"), "{refusal}");

    let utf_16 = Vec::from_iter("\u{feff}ROOM=Küche\n".encode_utf16().flat_map(u16::to_le_bytes));
    install(&utf_16).unwrap();
    assert_eq!(run(home.path(), "cat root/opt/fogfun/*/variables").unwrap(), "ROOM=Küche\n");
}

#[test]
fn a_variable_that_systemd_would_read_with_its_comment_is_refused_before_any_change() {
    let Some(home) = home_with_application() else { return };
    fs::write(home.path().join("variables"), "BROKER=nas\nTOKEN=secret # since May\n").unwrap();
    for option in ["--dry-run", ""] {
        let command =
            format!("venv/bin/fogfun install 'mein Büro' --root root --variables variables {option}");
        let refusal = run(home.path(), &command).unwrap_err();
        assert!(
            refusal.contains("variables:2: systemd would read") && !refusal.contains("secret"),
            "{refusal}"
        );
    }
    assert!(!home.path().join("root/opt").exists());
}

#[test]
fn only_root_can_read_the_settings_even_if_they_were_open() {
    let home = scratch("install");
    let script = r#"for _ in new existing; do
            "$FOGFUN" install --root root >/dev/null
            stat -c %a root/etc/default/fogfun
            chmod 644 root/etc/default/fogfun
        done"#;
    assert_eq!(run(home.path(), script).unwrap(), "600\n600\n");
}

#[test]
fn a_new_folder_keeps_secret_files_out_of_git_and_the_image() {
    let home = scratch("install");
    let run = |script: &str| run(home.path(), script);
    let Some(_) = is_there("git", run("git --version")) else { return };
    run(r#""$FOGFUN" new --app app && cd app && git init -q
        mkdir -p sites/north users && touch users/rooms.py
        touch .env ca-key.pem devices-password sites/north/north.password sites/north/deploy.env"#)
    .unwrap();

    // Git reads the patterns of this `.dockerignore` as Docker does, unless they match a directory.
    let others = |list: &str| run(&format!("git -C app ls-files --others --exclude-from={list}")).unwrap();
    let code = ".dockerignore\n.gitignore\nDockerfile\napp.py\nrequirements.txt\ntest_app.py\n";
    assert_eq!(others(".gitignore"), format!("{code}users/rooms.py\n"));
    run("rm -r app/users").unwrap();
    assert_eq!(others(".dockerignore"), code);
}

#[test]
fn an_update_replaces_the_version_only_once_it_is_prepared() {
    let Some(home) = home_with_application() else { return };
    let run = |script: &str| run(home.path(), script);
    let versions = "grep -o '[0-9]*/app' root/etc/systemd/system/*.d/installed.conf && ls root/opt/fogfun";
    run(INSTALL).unwrap();
    run("truncate -s 300M 'mein Büro/film'").unwrap();
    assert!(run(INSTALL).unwrap_err().contains("film: the folder is larger than 256 MiB"));
    assert_eq!(run(versions).unwrap(), "1/app\n1\nlock\n");

    // The installed binary is in no virtual environment, and takes the SDK from the previous version.
    run("rm -r 'mein Büro/film' venv && sed -i '1i import missing' 'mein Büro/functions.py'").unwrap();
    assert!(
        !run("root/usr/local/bin/fogfun install 'mein Büro' --root root").unwrap().contains("pip install")
    );
    assert_eq!(run(versions).unwrap(), "2/app\n2\nlock\n");
    let refusal = run(START_CHECK).unwrap_err();
    assert!(refusal.contains("does not start") && refusal.contains("No module named 'missing'"), "{refusal}");
}

#[test]
fn an_update_keeps_the_packages_until_the_requirements_change() {
    let Some(home) = home_with_application() else { return };
    let run = |script: &str| run(home.path(), script);
    run(INSTALL).unwrap();
    // These files stand in for a package and its script, because pip takes many seconds.
    run(r#"cd root/opt/fogfun/1/venv
        printf '#!%s\nimport sensor' "$PWD/bin/python3" >bin/sensor && chmod +x bin/sensor
        cd lib/*/site-packages && touch sensor.py fogfun/outdated.py"#)
    .unwrap();
    run("touch 'mein Büro/rooms.py'").unwrap();
    let output = run(INSTALL).unwrap();
    assert!(!output.contains("sed: -e"), "{output}");
    run("cd root/opt/fogfun/2 && venv/bin/sensor && ls app/__pycache__/rooms.*.pyc").unwrap();
    run("ls root/opt/fogfun/2/venv/lib/*/*/fogfun/outdated.py").unwrap_err();

    run("echo '# changed' >>'mein Büro/requirements.txt'").unwrap();
    run(INSTALL).unwrap();
    run("cd root/opt/fogfun/3/venv && test ! -e bin/sensor").unwrap();
}

#[test]
fn a_binary_beside_the_package_warns_and_replaces_its_older_copy() {
    let home = scratch("install");
    let script = r#""$FOGFUN" new app && rm app/*.py app/requirements.txt
        mkdir -p root/lib/systemd/system root/etc/systemd/system root/usr/local/bin
        touch root/lib/systemd/system/fogfun.service root/usr/local/bin/fogfun
        echo 'ExecStart=/usr/local/bin/fogfun run' >root/etc/systemd/system/fogfun.service
        "$FOGFUN" install app --root root
        test -s root/usr/local/bin/fogfun"#;
    assert!(run(home.path(), script).unwrap().contains("sudo /usr/bin/fogfun install FOLDER"));
}

#[test]
fn only_an_unoptimised_binary_warns_of_its_speed() {
    let home = scratch("install");
    let output = run(home.path(), "\"$FOGFUN\" install --dry-run --root root").unwrap();
    assert_eq!(output.contains("this FogFun is not optimised"), cfg!(debug_assertions), "{output}");
}

#[test]
fn a_wrong_folder_is_refused_before_anything_is_written() {
    let home = scratch("install");
    let refusal = run(home.path(), "\"$FOGFUN\" install nowhere --root root").unwrap_err();
    assert!(refusal.contains("nowhere/module.yaml") && refusal.contains("fogfun new"), "{refusal}");
    assert_eq!(fs::read_dir(home.path()).unwrap().count(), 0);
}

/// Returns a home with the binary in a virtual environment, as pip leaves it, and a new application.
fn home_with_application() -> Option<tempfile::TempDir> {
    is_there("the python SDK", python_sdk())?;
    let home = scratch("install");
    is_there("the system's Python", run(home.path(), "/usr/bin/python3 -c 'import venv'"))?;
    let script = format!(
        "mkdir -p venv/bin && touch venv/pyvenv.cfg && ln -s {:?} venv/lib
        ln \"$FOGFUN\" venv/bin || cp \"$FOGFUN\" venv/bin
        venv/bin/fogfun new app && mv app 'mein Büro'",
        kept("sdk-python").join("lib")
    );
    run(home.path(), &script).unwrap();
    Some(home)
}

pub(super) fn run(directory: &Path, script: &str) -> Result<String, String> {
    let mut command = Command::new("/bin/sh");
    command.args(["-ec", script]).current_dir(directory).env("FOGFUN", env!("CARGO_BIN_EXE_fogfun"));
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}
