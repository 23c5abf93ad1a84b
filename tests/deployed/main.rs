//! Promise: on later days, `deploy` loses no setting, tells a version that fails, and has a way back.
//!
//! The board of `board.sh` runs the real scripts and a real node. It has no network, and gets protobuf from
//! the laptop. `tests/trials/deploy` has several boards with systemd or Docker.
//!
//! The board is an overlay on this machine's system, which must be Debian. So a plain `cargo test` leaves
//! these tests out, and `.ci/run deployed` runs them as root.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests say failure by a panic")]

mod converted_state;
mod own_mosquitto;
#[path = "../support/mod.rs"]
mod support;
mod upgrade_snapshot;

use std::process::Command;

use support::fetched::python_sdk;
use support::scratch;

#[used]
#[expect(unsafe_code, reason = "the loader calls it before `main`, when there is only one thread")]
#[unsafe(link_section = ".init_array")]
static CLEAN_ENVIRONMENT: unsafe extern "C" fn() = support::environment::clean;

#[test]
fn a_board_with_its_own_protobuf_gets_only_the_sdk() {
    on_board(
        r#"cp -r "$LAPTOP_PYTHON"/../lib/*/site-packages/google /usr/lib/python3/dist-packages
        deploy 0 attic
        counts '1 none'
        cd /opt/fogfun/1/venv/lib/*/site-packages
        test -d statefun
        test ! -e google"#,
    );
}

#[test]
fn the_board_keeps_what_another_folder_lacks_until_it_is_unset() {
    on_board(
        r#"echo 'export UNIT="Wh #1" # since May' >deploy.env
        printf Garden7 >cloud-token
        deploy 0 attic --snapshots /run/share
        counts '1 Wh #1 Garden7'

        mkdir ../clone && cp app.py ../clone && cd ../clone
        deploy 0 attic
        said 'keep    UNIT' && said 'keep    cloud-token' && said 'keep    snapshots' && said already || exit 1
        ! said Garden7 && ! said Wh || exit 1

        echo 'assert os.getcwd().endswith("clone")' >>app.py
        deploy 1 --snapshots /run/other --unset UNIT
        ! grep -r /run/other deploy.conf /etc/default/fogfun /etc/systemd/system/fogfun.service.d || exit 1
        counts '2 Wh #1 Garden7'

        cp ../home/app.py .
        deploy 0 --unset UNIT --unset cloud-token --unset snapshots
        counts '3 none False'
        ! grep -r /run/share /etc/default/fogfun /etc/systemd/system/fogfun.service.d"#,
    );
}

#[test]
fn the_board_becomes_the_broker_and_keeps_the_devices_password_through_back() {
    on_board(
        r#"logs_in() { mosquitto_pub -h 127.0.0.1 -u devices -P "$1" -q 1 -t test -n; }
        echo BROKER=nas >deploy.env
        deploy 1 attic --listener
        said '--unset BROKER'
        rm deploy.env
        touch /run/mosquitto-enabled
        deploy 1 attic --listener
        said 'systemctl disable --now mosquitto'
        rm /run/mosquitto-enabled
        deploy 0 attic --listener
        first=$(<devices-password)
        logs_in "$first"
        ! logs_in wrong && test ! -e module.yaml || exit 1

        ! "$FOGFUN" passwd --random --file devices-users devices --on attic || exit 1
        "$FOGFUN" passwd --random --file devices-users lamp --on attic
        starts=$(</run/starts)
        printf 'second\r\n' >devices-password
        deploy 0
        logs_in second
        deploy 0
        ! said devices-users || exit 1
        mkdir ../clone && cp app.py ../clone && cd ../clone
        deploy 0 attic
        said 'keep    listener' && said already && grep -x second devices-password || exit 1
        test "$starts" = "$(</run/starts)"

        deploy 0 --unset listener
        ! logs_in second || exit 1
        deploy 0 --back
        said 'add     listener'
        logs_in second
        ! logs_in "$first" || exit 1"#,
    );
}

#[test]
fn a_listener_of_the_application_keeps_the_user_devices_and_reports_no_removal() {
    on_board(
        r#"deploy 0 attic --listener
        printf '%s\n' 'kind: fogfun.python.v1/app' 'spec: {file: app.py}' --- \
            'kind: fogfun.mqtt.v1/broker' 'spec: {address: "mqtt://${BROKER:-localhost}"}' --- \
            'kind: fogfun.mqtt.v1/listener' \
            'spec: {address: 0.0.0.0, usersFile: devices-users, inFlightMax: 1000}' >module.yaml
        "$FOGFUN" passwd --file devices-users devices <devices-password
        for _ in first second; do
            deploy 0
            ! said remove || exit 1
        done
        mosquitto_pub -h 127.0.0.1 -u devices -P "$(<devices-password)" -q 1 -t test -n"#,
    );
}

#[test]
fn a_board_leaves_its_own_mosquitto_as_deploy_advises_and_without_a_warning() {
    on_board(
        r#"sed -i 's/import App,/import App, on,/' app.py
        printf '\n    @on("home/{id}/door")\n    def moved(self, event: str):\n        self.total += 1\n' >>app.py
        mosquitto >/dev/null 2>&1 &
        until mosquitto_pub -h 127.0.0.1 -t test -n; do sleep 0.1; done
        deploy 0 attic
        deploy 1 --listener
        said 'says that all is well' && said 'systemctl disable --now mosquitto' || exit 1

        kill $! && wait $!
        deploy 0 --listener
        said 'localhost:1883 is stopped'
        ! said warning && ! said 'cannot reach' || exit 1
        mosquitto_pub -h 127.0.0.1 -u devices -P "$(<devices-password)" -q 1 -t home/a/door -m open
        counts '2 none'"#,
    );
}

#[test]
fn a_version_whose_calls_fail_is_named_and_can_be_taken_back() {
    on_board(
        r#"echo UNIT=Wh >deploy.env
        deploy 0 attic
        deploy 1 --back
        (set +x; while sleep 0.2; do call note || true; done) >/dev/null 2>&1 &
        echo UNIT=kWh >deploy.env
        sed -i 's/len("noted")/lenn("noted")/' app.py
        deploy 4
        said Traceback && said "name 'lenn' is not defined" && said 'fogfun deploy --back' || exit 1
        until "$FOGFUN" dlq list --on attic | grep lenn; do sleep 1; done
        kill $!

        deploy 0 --back
        said 'change  UNIT' && said 'fogfun dlq retry --type home/room --yes --on attic' || exit 1
        counts '1 Wh False'
        sed -i 's/total/count_of_calls/' app.py
        deploy 1 --dry-run
        grep '^warning: app.py.*total' ../said
        said 'seems renamed'
        deploy 1 --back
        said 'no previous version'"#,
    );
}

/// The update changes `UNIT`, and does not start. Each line of /run/starts has a version and its `UNIT`.
const FAILS_WITH_NEW_VARIABLE: &str = r#"
    echo UNIT=Wh >deploy.env
    deploy 0 attic
    cp app.py ../good.py
    old=$(tail -n 1 /run/starts)
    echo UNIT=kWh >deploy.env
    echo 'assert os.getcwd().endswith("home")' >>app.py
    deploy 1
    counts '1 Wh'
    ! grep -x "${old% *} kWh" /run/starts || exit 1
    cp ../good.py app.py
    deploy 0
    systemctl restart fogfun
    counts '2 kWh'
"#;

#[test]
fn the_old_code_never_starts_with_the_new_variables() {
    on_board(FAILS_WITH_NEW_VARIABLE);
}

#[test]
fn the_variables_of_an_earlier_deploy_move_into_the_version() {
    on_board(
        r#"echo UNIT=Wh >deploy.env
        deploy 0 attic
        drop_ins=/etc/systemd/system/fogfun.service.d
        mv /opt/fogfun/1/variables /etc/fogfun/deploy.env
        sed -i /^EnvironmentFile/d $drop_ins/installed.conf
        echo EnvironmentFile=-/etc/fogfun/deploy.env >>$drop_ins/deploy.conf

        rm deploy.env
        echo '# A new version.' >>app.py
        deploy 0
        counts '1 Wh'
        test ! -e /etc/fogfun/deploy.env
        deploy 0 --back
        counts '2 Wh'"#,
    );
}

#[test]
fn back_leads_past_a_failed_fix_to_the_version_that_has_worked() {
    on_board(
        r#"deploy 0 attic
        (set +x; while sleep 0.2; do call note || true; done) >/dev/null 2>&1 &
        for _ in {1..30}; do call count; done
        sed -i 's/len("noted")/{}["one"]/' app.py
        deploy 4
        deploy 4
        said 'its calls fail'
        sed -i 's/"one"/"two"/' app.py
        deploy 4
        said 'fogfun deploy --back'
        deploy 0 --back
        grep -F 'len("noted")' /opt/fogfun/[0-9]*/app/app.py

        deploy 4
        "$FOGFUN" deploy --accept || true
        test ! -e /opt/fogfun/deploy/unproven"#,
    );
}

#[test]
fn back_leads_past_a_version_that_has_failed_only_after_its_watch() {
    on_board(
        r#"deploy 0 attic
        sed -i 's/len("noted")/lenn("noted")/' app.py
        deploy 0
        (set +x; while sleep 0.2; do call note || true; done) >/dev/null 2>&1 &
        until "$FOGFUN" dlq list --on attic | grep lenn; do sleep 1; done
        echo '# A fix that misses.' >>app.py
        deploy 4
        said 'The running version did not work' && said 'its calls fail' || exit 1
        deploy 0 --back
        grep -F 'len("noted")' /opt/fogfun/[0-9]*/app/app.py"#,
    );
}

/// Gives `note` an output to a function, whose database is the directory /run/database, and keeps calling it.
const WRITES_ROWS: &str = r#"
    install -d -o fogfun /run/database
    sed -i 's/import App,/import App, Output,/; s/len("noted")/self.book(1)/' app.py
    sed -i 's|^class Room.*|def write(batch):\n    rows = open("/run/database/rows", "a")\n    print(batch, file=rows)\n\n&|' app.py
    sed -i 's/^    total: .*/&\n    book = Output(write, int)/' app.py
    deploy 0 attic
    (set +x; while sleep 0.2; do call note || true; done) >/dev/null 2>&1 &
    until [ -s /run/database/rows ]; do sleep 0.1; done
"#;

#[test]
fn back_leads_past_versions_whose_output_function_fails() {
    let script = r#"sed -i 's/print(batch/print(typo/' app.py
        deploy 4
        said 'The output `home/write` is failing with a new error: NameError'
        echo '# A fix that misses.' >>app.py
        deploy 4
        rm /run/database/rows
        deploy 0 --back
        until [ -s /run/database/rows ]; do sleep 0.1; done"#;
    on_board(&[WRITES_ROWS, script].concat());
}

#[test]
fn a_database_that_is_down_does_not_fail_an_update() {
    let script = r#"mv /run/database /run/away
        until "$FOGFUN" status --json --on attic | grep FileNotFoundError >/dev/null; do sleep 0.1; done
        sed -i '1i # Each line moves.' app.py
        deploy 0
        said Deployed && said 'the output `home/write` still fails'"#;
    on_board(&[WRITES_ROWS, script].concat());
}

#[test]
fn after_an_update_that_has_not_started_only_the_second_back_goes_back() {
    on_board(
        r#"echo UNIT=Wh >deploy.env
        deploy 0 attic
        echo UNIT=kWh >deploy.env
        deploy 0
        echo 'assert os.getcwd().endswith("home")' >>app.py
        deploy 1
        deploy 0 --back
        said 'runs already'
        counts '1 kWh'
        deploy 0 --back
        counts '2 Wh'"#,
    );
}

#[test]
fn a_busy_application_that_gets_no_calls_is_no_success() {
    on_board(
        r#"deploy 0 attic
        (set +x; while sleep 0.1; do call note || true; done) >/dev/null 2>&1 &
        for _ in {1..30}; do call count; done
        sed -i 's/def note/def noet/; s/class Room/class Rom/; s/total/calls/' app.py
        deploy 4
        said 'it gets no calls' && said 'fogfun deploy --back'"#,
    );
}

/// Gives the application a listener with the user `meter`, a topic, and a file that only the module names.
const WITH_LISTENER: &str = r#"
    cat >module.yaml <<'END'
kind: fogfun.python.v1/app
spec: {file: app.py}
---
kind: fogfun.mqtt.v1/broker
spec: {address: listener}
---
kind: fogfun.mqtt.v1/listener
spec: {port: 1884, usersFile: devices}
---
kind: fogfun.http.v1/egress
spec: {id: home/cloud, format: text, url: 'http://127.0.0.1:9/{file:token}'}
END
    printf '\n    @on("meter/{id}")\n    def pulse(self, count: int): pass\n' >>app.py
    sed -i 's/import App, Function,/& on,/' app.py
    echo Garden7 >token
    meter=$("$FOGFUN" passwd --file devices --random meter)
    logs_in() { mosquitto_pub -p 1884 -u "$1" -P "$2" -t test -n; }
"#;

#[test]
fn all_that_a_version_lacks_is_listed_and_named_files_stay() {
    let script = r#"touch prices.csv
        deploy 0 attic
        mkdir ../clone && cp app.py module.yaml ../clone && cd ../clone
        sed -i s/meter/metre/ app.py
        deploy 0 attic
        said 'remove  the file prices.csv' && said 'remove  the subscription to meter/+' || exit 1
        said 'keep    token' && said 'keep    devices' || exit 1
        grep Garden7 /opt/fogfun/2/app/token"#;
    on_board(&format!("{WITH_LISTENER}{script}"));
}

#[test]
fn a_restore_says_where_the_logins_come_from() {
    let script = r#"deploy 0 attic
        "$FOGFUN" snapshot create - --on attic >../backup
        new_card
        deploy 0 --restore ../backup --dry-run
        said 'they come from the file `devices`'"#;
    on_board(&format!("{WITH_LISTENER}{script}"));
}

#[test]
fn only_an_order_removes_a_user_and_no_version_brings_one_back() {
    let script = r#"deploy 0 attic
        mkdir ../clone && cp app.py module.yaml ../clone && cd ../clone
        lamp=$("$FOGFUN" passwd --file devices --random lamp)
        echo '# A new version.' >>app.py
        deploy 0 attic
        said 'add     in devices: lamp' && said 'keep    in devices: meter' || exit 1
        logs_in meter "$meter" && logs_in lamp "$lamp" || exit 1

        starts=$(wc -l </run/starts)
        door=$("$FOGFUN" passwd --file devices --random door --on attic)
        "$FOGFUN" passwd --file devices --delete meter --on attic
        logs_in door "$door" && ! logs_in meter "$meter" || exit 1
        grep ^door: devices && ! grep ^meter: devices || exit 1
        deploy 0
        said already && test "$(wc -l </run/starts)" = "$starts" || exit 1

        cd ../home
        deploy 0 --back
        deploy 0
        said already && logs_in door "$door" && logs_in lamp "$lamp" && ! logs_in meter "$meter""#;
    on_board(&format!("{WITH_LISTENER}{script}"));
}

#[test]
fn a_site_gets_only_its_own_files_and_a_failure_stops_the_others() {
    on_board(
        r#"mkdir -p sites/{east,north,south}
        echo boards=away >sites/east/deploy.conf
        echo UNIT=shared >deploy.env
        for site in north south; do
            echo boards=pi@$site >sites/$site/deploy.conf
            printf "of-$site" >sites/$site/cloud-token
        done
        echo UNIT=Wh >sites/north/deploy.env
        deploy 2
        deploy 2 pi@north
        deploy 4 east north
        said 'east   skipped' && said 'north  updated' || exit 1
        counts '1 Wh of-north'
        ! grep -r of-south /opt/fogfun || exit 1
        "$FOGFUN" state list --on north | grep home/room

        (set +x; while sleep 0.2; do call note || true; done) >/dev/null 2>&1 &
        for _ in {1..30}; do call note; done
        sed -i 's/len("noted")/lenn("noted")/' app.py
        for _ in first again; do
            deploy 4 --all
            said 'north  failed' && said 'south  not started' && said 'fogfun deploy north --back' || exit 1
        done
        said 'east   not started'
        deploy 2 --all --back
        deploy 4 north east --back
        said 'north  went back'
        counts '2 Wh of-north'"#,
    );
}

#[test]
fn deploy_and_the_node_warn_of_a_hub_whose_results_reach_no_site() {
    let hub = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/shops/hub");
    on_board(&format!(
        r#"cp {hub:?}/{{access,app.py,module.yaml}} .
        "$FOGFUN" passwd --file users --random north
        deploy 0 attic --dry-run
        ! said 'no egress publishes to a topic that is queued for the sites' || exit 1
        sed -i 's|"to/|"set/|' app.py
        deploy 0 attic --dry-run
        said 'no egress publishes to a topic that is queued for the sites'

        "$FOGFUN" run >../log 2>&1 &
        until grep -s ^ready ../log; do kill -0 $!; sleep 0.1; done
        grep 'no egress publishes to a topic that is queued for the sites' ../log"#
    ));
}

#[test]
fn a_board_keeps_its_site_and_the_values_of_that() {
    on_board(
        r#"mkdir -p sites/{north,south,tariffs}
        echo 31 >sites/tariffs/berlin
        echo boards=pi@north >sites/north/deploy.conf
        echo boards=north.local >sites/south/deploy.conf
        echo UNIT=shared >deploy.env
        printf shared >cloud-token
        echo UNIT=Wh >sites/north/deploy.env
        printf own >sites/north/cloud-token
        deploy 0 north
        test "$(ls /opt/fogfun/1/app/sites)" = tariffs
        deploy 1 south
        said 'is a board of the site `north`'
        deploy 0 south --new-user --dry-run
        deploy 1 away
        said 'sites are: north, south.'

        rm sites/north/{deploy.env,cloud-token}
        deploy 0 north
        said 'keep    UNIT' && said 'keep    cloud-token' && said already || exit 1
        deploy 0 north --unset UNIT
        echo boards=away >sites/south/deploy.conf
        deploy 4 north south --back
        said 'north  left alone'
        counts '1 shared own'
        echo secret >sites/tariffs/west.password
        deploy 1 north
        said 'sites/tariffs is not a site'"#,
    );
}

#[test]
fn a_board_becomes_another_user_at_a_named_broker_only_on_request() {
    on_board(
        r#"cat >module.yaml <<'END'
kind: fogfun.python.v1/app
spec: {file: app.py}
---
kind: fogfun.mqtt.v1/broker
spec: {name: hub, address: 'mqtt://127.0.0.1:9', user: '${SHOP}'}
---
kind: fogfun.mqtt.v1/egress
spec: {id: home/out, broker: hub, format: text, topic: out}
END
        echo SHOP=north >deploy.env
        deploy 4 attic
        echo SHOP=south >deploy.env
        deploy 1
        said 'the user `north` at the broker `hub`' && said 'Nothing was changed' || exit 1
        deploy 0 --new-user --dry-run"#,
    );
}

#[test]
fn the_snapshot_of_another_application_is_refused() {
    on_board(
        r#"deploy 0 attic
        counts '1 none'
        "$FOGFUN" snapshot create - --on attic >../backup
        new_card
        rm deploy.conf
        sed -i 's/App("home")/App("garden")/' app.py
        deploy 1 attic --restore ../backup
        said 'another application' && test ! -e /opt/fogfun"#,
    );
}

#[test]
fn a_new_card_continues_from_a_snapshot_with_one_command() {
    on_board(
        r#"deploy 0 attic
        counts '1 none'
        "$FOGFUN" snapshot create - --on attic >backup
        deploy 1 --restore backup
        said 'has state'

        head -c -9 backup >../damaged
        for useless in ../damaged /run/missing s3://bucket/backup; do
            deploy 1 --restore $useless
            ! said 'has state' || exit 1
        done

        new_card
        deploy 1 --restore ../damaged
        test ! -e /opt/fogfun
        deploy 0 --restore backup
        counts '2 none'
        ! find /opt/fogfun -name backup | grep ."#,
    );
}

#[test]
fn a_new_card_does_not_begin_empty_beside_its_backup() {
    on_board(
        r#"deploy 0 attic --snapshots /run/share
        counts '1 none'
        "$FOGFUN" snapshot create /run/share/home --on attic
        new_card
        deploy 1
        said '--restore /run/share/home'

        # Only the board has the share, and only after it is mounted.
        mv /run/share /run/stick
        deploy 0 --dry-run
        said 'begins empty'
        deploy 1 --restore /run/share
        said 'Is its disk mounted?'
        mkdir /run/share
        sed -i 's|exec env|exec unshare --mount sh -c '\''mount --bind /run/stick /run/share; "$@"'\'' - env|' "$(command -v ssh)"
        deploy 0 --restore /run/share
        said 'home/room: 1 id'
        counts '2 none'

        deploy 1 --restore /run/share
        said 'has state'
        truncate --size -9 /run/stick/home/*.snapshot
        deploy 1 --restore /run/share
        ! said 'has state'"#,
    );
}

#[test]
fn a_new_card_stops_without_its_share_until_the_user_decides() {
    on_board(
        r#"echo snapshots=/unmounted-share >deploy.conf
        deploy 1 attic --dry-run
        said '/etc/fstab' && said '--unset snapshots' || exit 1
        deploy 0 attic --dry-run --snapshots /unmounted-share
        deploy 0 attic --dry-run --unset snapshots"#,
    );
}

#[test]
fn snapshots_do_not_move_to_a_directory_that_the_service_cannot_see() {
    on_board(
        r#"deploy 0 attic --snapshots /run/share
        sed -i 's|^snapshots=.*|snapshots=/run/user/nas|' deploy.conf
        deploy 1
        said ProtectHome
        test ! -e /run/user/nas
        deploy 1 --dry-run --snapshots /var/tmp/backup
        said PrivateTmp"#,
    );
}

#[test]
fn a_closed_directory_above_the_snapshots_is_named() {
    on_board(
        r#"install -d -m 750 /run/media
        mkdir /run/media/stick
        deploy 1 attic --snapshots /run/media/stick
        said 'may not enter /run/media.'
        test ! -e /run/media/stick/home
        chmod o+x /run/media
        deploy 0 attic --snapshots /run/media/stick"#,
    );
}

#[test]
fn a_failed_clean_up_rolls_nothing_back() {
    on_board(
        r#"deploy 2 attic,cellar
        said 'not commas'
        deploy 0 attic
        echo UNIT=Wh >deploy.env
        program mv <<<'[[ $* != */deploy/back ]] && exec /bin/mv "$@"'
        deploy 1
        said 'Run the same command again'
        counts '1 Wh'
        rm /usr/local/sbin/mv
        deploy 0"#,
    );
}

#[test]
fn a_share_may_belong_to_the_user_of_another_board() {
    on_board(
        r#"deploy 0 attic
        counts '1 none'
        install -d -o 4001 /run/share/home
        "$FOGFUN" snapshot create /run/share/home --on attic
        chown 4001 /run/share/home/*
        echo 'FOGFUN_OPTIONS=--every 1s' >>/etc/default/fogfun
        deploy 0 --snapshots /run/share
        test "$(stat -c %u /run/share/home)" = 4001
        until [ "$("$FOGFUN" snapshot list --on attic | grep -c '\.snapshot')" -gt 1 ]; do
            ! grep 'cannot create a snapshot' /run/log || exit 1
            sleep 1
        done"#,
    );
}

#[test]
fn an_update_closes_the_settings_and_the_snapshots_to_other_accounts() {
    on_board(
        r#"as_other() { setpriv --reuid 4002 --regid 4002 --clear-groups "$@"; }
        install -d -o 4001 /run/share/home
        deploy 0 attic --snapshots /run/share
        until ls /run/share/home/*.snapshot; do sleep 0.1; done
        ! as_other rm -f /run/share/home/*.snapshot && ! as_other cat /etc/default/fogfun || exit 1

        chmod -t /run/share/home
        chmod 644 /etc/default/fogfun
        echo UNIT=Wh >deploy.env
        deploy 0
        ! as_other rm -f /run/share/home/*.snapshot && ! as_other cat /etc/default/fogfun"#,
    );
}

#[test]
fn the_files_of_other_users_neither_stop_the_pruning_nor_displace_a_snapshot() {
    on_board(
        r#"own() { find /run/share/home -user fogfun -name '*.snapshot' | sort; }
        # Waits until the node has written three more snapshots, and has pruned.
        renew() {
            for _ in 1 2 3; do
                newest=$(own | tail -n 1)
                call count
                while [ "$(own | tail -n 1)" = "$newest" ]; do sleep 0.1; done
            done
            timeout 60 bash -c "$(declare -f own)"'; until [ "$(own | wc -l)" = 2 ]; do sleep 0.1; done'
        }
        install -d -o 4001 -m 1777 /run/share/home
        echo 'FOGFUN_OPTIONS=--every 1s --keep 2' >>/etc/default/fogfun
        deploy 0 attic --snapshots /run/share
        renew
        for year in 2001 2002 9001 9002; do
            install -o 4002 -m 600 /dev/null "/run/share/home/fogfun-$year-${newest##*-}"
        done
        renew
        ! grep 'cannot create a snapshot' /run/log || exit 1

        chown fogfun /run/share/home
        renew
        test "$(find /run/share/home -user 4002 | wc -l)" = 2"#,
    );
}

#[test]
fn a_package_waits_for_the_lock_of_dpkg() {
    on_board(
        r#"mkdir -p ../package/DEBIAN ../release
        printf '%s\n' 'Package: stand-in' 'Version: 1' 'Architecture: all' >../package/DEBIAN/control
        dpkg-deb --build ../package "../release/fogfun_1+29990101_$(dpkg --print-architecture).deb"
        holder='import fcntl, time
with open("/var/lib/dpkg/lock-frontend", "w") as lock:
    fcntl.lockf(lock, fcntl.LOCK_EX)
    open("/run/locked", "w")
    while "Waiting for another program" not in open("../said").read():
        time.sleep(0.1)'
        touch ../said
        python3 -c "$holder" &
        until [ -e /run/locked ]; do sleep 0.1; done
        deploy 0 attic --release ../release
        dpkg --status stand-in"#,
    );
}

#[test]
fn a_program_in_rust_is_built_unless_the_user_has_a_current_one() {
    // The stand-in for cargo takes FogFun's own binary as the result of the build.
    on_board(
        r#"mkdir src && touch src/main.rs
        printf '%s\n' '[package]' 'name = "home"' >Cargo.toml
        triple=$(uname -m)-unknown-linux-gnu
        program cargo <<<'exit 1'
        program rustc <<<'echo /missing'
        deploy 1 attic
        said "rustup target add $triple"

        program rustc <<<'echo /run'
        deploy 1 attic
        said '`cargo build` failed' && said 'Nothing was changed' || exit 1

        program cargo <<<'echo "$*" >>/run/builds; install -D "$FOGFUN" "$8/$6/release/$4"'
        deploy 0 attic
        counts '1 none'
        test -d /opt/fogfun/*/app/src && test ! -e /opt/fogfun/*/app/target || exit 1
        grep -x "build --release --bin home --target $triple --target-dir target/deploy/cargo" /run/builds

        rm /run/builds
        install -D "$FOGFUN" "target/$triple/release/home"
        deploy 0
        said already
        said "use target/$triple/release/home"
        test ! -e /run/builds
        touch -d '1 hour ago' "target/$triple/release/home"
        deploy 0
        test -e /run/builds

        started=$(cat /run/node.pid)
        install /bin/false "target/$triple/release/home"
        deploy 1
        said 'The program does not start on this board'
        kill -0 "$started""#,
    );
}

/// Runs a script in the folder of an application. All its processes end with it, or after ten minutes.
fn on_board(script: &str) {
    let python = python_sdk().unwrap();
    let home = scratch("deployed");
    let mut command = Command::new("timeout");
    command.args(["-sKILL", "600", "unshare", "--mount", "--net", "--pid", "--fork", "--kill-child"]);
    command.args([
        "--mount-proc",
        "bash",
        "-ec",
        &format!("exec 2>&1\n{}{script}", include_str!("board.sh")),
    ]);
    command.current_dir(home.path());
    command.env_remove("CARGO_TARGET_DIR");
    command.env("FOGFUN", env!("CARGO_BIN_EXE_fogfun"));
    command.env("LAPTOP_PYTHON", python.parent().unwrap());
    command.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/src/python"));
    let output = command.output().unwrap();
    let said = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}\n{}", String::from_utf8_lossy(&said), output.status);
}
