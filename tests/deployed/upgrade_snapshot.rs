//! Promise: before `deploy` changes FogFun's version, the old FogFun writes a snapshot for a downgrade.

use super::on_board;

/// Deploys the application, and builds a newer package whose FogFun is the one under test.
pub(super) const NEWER_PACKAGE: &str = r#"
    mkdir -p ../bin/{upper,work} ../package/{DEBIAN,usr/bin} ../release
    mount -t overlay -o "lowerdir=/usr/bin,upperdir=$PWD/../bin/upper,workdir=$PWD/../bin/work" board /usr/bin
    printf '#!/bin/sh\nexec %s "$@"\n' "$FOGFUN" | install /dev/stdin ../package/usr/bin/fogfun
    printf '%s\n' 'Package: stand-in' 'Version: 1' 'Architecture: all' >../package/DEBIAN/control
    dpkg-deb --build ../package "../release/fogfun_1+29990101_$(dpkg --print-architecture).deb"
    snapshot=/opt/fogfun/deploy/before-upgrade.snapshot
    deploy 0 attic
    counts '1 none'
    test ! -e $snapshot
"#;

#[test]
fn each_upgrade_replaces_only_the_snapshot_of_the_previous_one() {
    let script = r#"deploy 0 --release ../release --dry-run
        said 'write a snapshot' && test ! -e $snapshot || exit 1
        "$FOGFUN" snapshot create /opt/fogfun/deploy --on attic
        deploy 0 --release ../release
        said $snapshot
        counts '2 none'

        systemctl stop fogfun
        deploy 0 --release ../release
        test "$(ls /opt/fogfun/deploy/*snapshot* | wc -l)" = 2
        counts '3 none'
        cp $snapshot ../backup
        new_card
        deploy 0 --restore ../backup
        counts '3 none'"#;
    on_board(&[NEWER_PACKAGE, script].concat());
}

#[test]
fn an_upgrade_continues_without_room_or_with_a_broken_node() {
    let script = r#"echo earlier >$snapshot
        is_kept() { said 'continues without a snapshot' && test "$(cat $snapshot*)" = earlier; }
        program df <<<'echo "card 9000000 1 $((512 * 1024)) 90% /"'
        deploy 0 --release ../release
        said 'less than 512 MiB free' && is_kept || exit 1
        dpkg --status stand-in
        rm /usr/local/sbin/df

        broken=$(echo /opt/fogfun/[0-9]*/fogfun)
        rm "$broken"
        printf '#!/bin/sh\n[ "$1" != snapshot ] || { echo part; exit 1; }\nexec %s "$@"\n' "$FOGFUN" |
            install /dev/stdin "$broken"
        deploy 0 --release ../release
        is_kept
        counts '2 none'"#;
    on_board(&[NEWER_PACKAGE, script].concat());
}

#[test]
fn a_program_in_rust_gets_a_snapshot_only_with_a_different_fogfun() {
    // Each program is a script around FogFun's own binary.
    on_board(
        r#"mkdir src && touch src/main.rs
        printf '%s\n' '[package]' 'name = "home"' >Cargo.toml
        build() {
            printf '#!/bin/sh\n%s\nexec %s "$@"\n' "$1" "$FOGFUN" |
                install -D /dev/stdin "target/$(uname -m)-unknown-linux-gnu/release/home"
        }
        program cargo <<<'exit 1'
        snapshot=/opt/fogfun/deploy/before-upgrade.snapshot
        for code in '# first' '# second'; do
            build "$code"
            deploy 0 attic
            test ! -e $snapshot
        done
        counts '1 none'
        build '[ "$1" != describe-formats ] || exec echo fogfun 9.9.9'
        deploy 0
        "$FOGFUN" snapshot inspect $snapshot | grep 'home/room: 1 id'"#,
    );
}
