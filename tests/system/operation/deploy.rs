//! Promise: `deploy` and `--on` report truly what a board answers, and leave nothing on the laptop.
//!
//! Scripts stand in for ssh, sudo and the board's FogFun. `tests/trials/deploy` uses the real ones.

use super::install::run;
use crate::support::fetched::is_there;
use crate::support::scratch;

/// The board's login shell is xargs, which knows nothing but quotes. Its login prints a line before and after
/// each command. Its FogFun has the function `answer` for all commands but the probe's.
const LAPTOP: &str = r#"
    mkdir bin tmp
    program() { printf '#!/bin/sh\n%s\n' "$2" >"bin/$1" && chmod +x "bin/$1"; }
    answer() { program on-board "[ \"\$2\" != --json ] || exit; $1"; }
    program ssh 'for last; do board=$word word=$last; done
        case $last in "sh "*) ;; *) exit ;; esac
        printf "%s\n" "$last" | tee -a commands >"command$$"
        printf Hello; BOARD=$board LAPTOP=$PPID xargs -a "command$$" sh -c "\"\$@\"; echo \$? >code$$" shell
        echo Goodbye; exit "$(cat "code$$")"'
    program id 'echo 1000'
    program sudo 'shift; exec "$@"'
    program docker 'exit 1'
    program systemctl 'echo "argv[]=on-board run"'
    export PATH="$PWD/bin:$PATH" TMPDIR="$PWD/tmp"
"#;
/// A sudo that wants the password `it's secret`, and on the board `shed` another one.
const WITH_PASSWORD: &str = r#"
    program sudo 'wanted="it'\''s secret"; [ "$BOARD" != shed ] || wanted=other
        case $1 in
            -n) echo Passwort fehlt >&2; exit 1 ;;
            -S) IFS= read -r typed; [ "$typed" = "$wanted" ] || { echo Falsch >&2; exit 1; }
                [ "$4" != -v ] || exec touch validated; shift 4 ;;
            *) rm validated || exit ;;
        esac
        exec "$@"'
"#;
/// Runs its first argument on a terminal, and answers each prompt with the next one.
const TYPIST: &str = r#"
    cat >typist.py <<'END'
import os, pty, sys
answers = sys.argv[2:]
def read(terminal):
    text = os.read(terminal, 4096)
    if b"password for" in text:
        os.write(terminal, answers.pop(0).encode() + b"\n")
    return text
sys.exit(os.waitstatus_to_exitcode(pty.spawn(["sh", "-ec", sys.argv[1]], read)))
END
"#;
const STATUS: &str = r#""$FOGFUN" status --on attic"#;

#[test]
fn a_refusal_of_sudo_is_recognised_whatever_its_words() {
    let refusal = on_laptop(&format!("{WITH_PASSWORD}setsid --wait {STATUS}")).unwrap_err();
    assert!(refusal.contains("needs root") && refusal.contains("on a terminal"), "{refusal}");
    let failure = on_laptop(&format!("answer 'echo a name is required >&2; exit 1'\n{STATUS}")).unwrap_err();
    assert!(failure.contains("a name is required") && !failure.contains("needs root"), "{failure}");
}

#[test]
fn a_password_is_asked_for_once_and_is_in_no_command_or_file() {
    let Some(_) = is_there("Python", on_laptop("python3 -c 'import pty'")) else { return };
    let script = r#"
        echo boards=attic cellar shed >deploy.conf
        answer 'echo "calls of $BOARD"'
        python3 typist.py '"$FOGFUN" why --since 3h --on attic >calls' wrong "it's secret" other
        cat calls
        python3 typist.py '"$FOGFUN" cluster status --on attic' "it's secret"
        rm bin/sudo
        ! grep -r secret ."#;
    let output = on_laptop(&format!("{WITH_PASSWORD}{TYPIST}{script}")).unwrap();
    let prompts = |board| output.matches(&format!("password for {board}")).count();
    assert_eq!(["attic", "cellar", "shed"].map(prompts), [3, 0, 1], "{output}");
    assert!(output.contains("On cellar:\ncalls of cellar\n\nOn shed:\ncalls of shed\n"), "{output}");
    assert_eq!(output.matches("calls of attic").count(), 2, "{output}");
    assert!(output.contains("Falsch") && !output.contains("secret"), "{output}");
}

#[test]
fn a_wrong_password_costs_one_attempt() {
    let Some(_) = is_there("Python", on_laptop("python3 -c 'import pty'")) else { return };
    // Like PAM, this sudo counts the end of its input as a failure.
    let script = r#"program sudo '[ "$1" = -S ] || exit 1
            while printf %s "$4" >&2; do
                read -r typed; [ "$typed" != right ] || { shift 4; exec "$@"; }
                echo failure >>attempts; echo Falsch >&2; [ "$typed" ] || exit 1
            done'
        answer 'echo well'
        python3 typist.py '"$FOGFUN" state list --on attic >answer' wrong right
        cat attempts answer"#;
    let output = on_laptop(&format!("{TYPIST}{script}")).unwrap();
    assert!(output.contains("Falsch") && output.ends_with("failure\nwell\n"), "{output}");
    assert_eq!(output.matches("failure").count(), 1, "{output}");
}

#[test]
fn the_output_is_that_of_the_command_alone_and_whole() {
    let script = r#"head -c 300000 /dev/urandom >state
        answer 'cat state'
        "$FOGFUN" snapshot create - --on attic >fetched
        cmp state fetched"#;
    on_laptop(script).unwrap();
    // The stand-in for ssh exits with 0 all the same.
    let cut_off = r#"answer 'cat state'; head -c 300000 /dev/zero >state
        mv bin/ssh bin/whole; program ssh 'whole "$@" | head -c 200000'
        "$FOGFUN" snapshot create - --on attic >fetched"#;
    assert!(on_laptop(cut_off).unwrap_err().contains("cut off"));
}

#[test]
fn the_advice_of_a_board_can_be_pasted_on_the_laptop() {
    let script = r#"answer 'exec "$FOGFUN" "$@"'
        mkdir data
        "$FOGFUN" new home >/dev/null
        BROKER=127.0.0.1:1 "$FOGFUN" run home/module.yaml --data "$PWD/data" --page off 2>log & node=$!
        until "$FOGFUN" status --serves --data "$PWD/data"; do kill -0 $node; sleep 0.1; done
        "$FOGFUN" status --on attic --data "$PWD/data" || true
        kill $node; wait"#;
    let output = on_laptop(script).unwrap();
    assert!(output.contains("/data --on attic\n"), "{output}");
}

#[test]
fn the_latest_calls_are_found_on_the_board_that_was_active() {
    let script = r#"echo boards=attic cellar shed >deploy.conf
        answer 'case "$BOARD $*" in shed*--until*) echo the calls ;; *) exit 3 ;; esac'
        "$FOGFUN" why a/b --on attic"#;
    assert!(on_laptop(script).unwrap().contains("On shed:\nthe calls\n"));
}

#[test]
fn logs_shows_the_service_or_the_container_and_follows_on_request() {
    let script = r#"program journalctl 'echo "journal $*"'
        "$FOGFUN" logs --on attic
        "$FOGFUN" logs --on attic -n 7 --follow
        program docker 'case $* in logs*) echo "docker $*" >&2 ;; ps*) echo c1 ;; esac'
        "$FOGFUN" logs --on attic 2>/dev/null"#;
    let output = on_laptop(script).unwrap();
    for part in ["--lines=50 SYSLOG", "--lines=7 --follow SYSLOG", "docker logs --tail 50 c1\n"] {
        assert!(output.contains(part), "{part}: {output}");
    }
}

#[test]
fn a_killed_command_leaves_no_temporary_directory() {
    // cat ends with the last process that the command has started.
    let script = r#"program sudo 'ls tmp >before; kill -KILL $LAPTOP'
        "$FOGFUN" deploy attic | cat; test -s before; rmdir tmp"#;
    on_laptop(script).unwrap();
}

fn on_laptop(script: &str) -> Result<String, String> {
    run(scratch("deploy").path(), &format!("{LAPTOP}{script}"))
}
