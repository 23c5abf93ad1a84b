//! Promise: the board's own Mosquitto keeps the records for a node that is down, and loses nothing by that.

use super::on_board;
use super::upgrade_snapshot::NEWER_PACKAGE;

/// Adds a service `mosquitto` with Debian's configuration, and a topic to the application. Each start of the
/// broker adds a line to /run/broker-starts.
const BROKER: &str = r#"
    mv /usr/local/sbin/systemctl /usr/local/sbin/systemctl-of-node
    program systemctl <<'END'
case $* in
    '--quiet is-active mosquitto') ! flock --nonblock /run/broker.lock true ;;
    'show --property=ExecMainStartTimestampMonotonic --value mosquitto') tail -n 1 /run/broker-starts ;;
    'stop mosquitto')
        ! systemctl --quiet is-active mosquitto || kill "$(</run/broker.pid)"
        flock /run/broker.lock true
        ;;
    'restart mosquitto')
        systemctl stop mosquitto
        python3 -c 'import time; print(time.monotonic_ns() // 1000)' >>/run/broker-starts
        [[ ! -e /run/refuses || ! -e /etc/mosquitto/conf.d/00-fogfun.conf ]] || exit 1
        exec </dev/null >/run/broker.log 2>&1 9>&-
        (flock 8; exec mosquitto -c /etc/mosquitto/mosquitto.conf) 8>/run/broker.lock &
        echo $! >/run/broker.pid
        until mosquitto_pub -t ready -n; do kill -0 $! || exit; sleep 0.1; done
        ;;
    *mosquitto) false ;;
    *) exec systemctl-of-node "$@" ;;
esac
END
    mkdir /etc/mosquitto/conf.d
    install -d -o mosquitto /run/broker
    printf '%s\n' 'persistence true' 'persistence_location /run/broker/' 'include_dir /etc/mosquitto/conf.d' \
        >/etc/mosquitto/mosquitto.conf
    settings=/etc/mosquitto/conf.d/00-fogfun.conf
    has_started() { test "$(wc -l </run/broker-starts)" = "$1" && systemctl --quiet is-active mosquitto; }
    sed -i 's/import App,/import App, on,/' app.py
    printf '\n    @on("home/{id}/door")\n    def moved(self, event: str):\n        self.total += 1\n' >>app.py
"#;

#[test]
fn a_stock_mosquitto_keeps_more_than_a_thousand_records_after_one_restart() {
    let script = r#"systemctl restart mosquitto
        mosquitto_pub -q 1 -r -t lamp -m on
        deploy 0 attic
        said 'Mosquitto now queues' && has_started 2 || exit 1
        test "$(mosquitto_sub -t lamp -C 1 -W 60)" = on
        echo '# A new version.' >>app.py
        deploy 0
        ! said Mosquitto && has_started 2 || exit 1

        systemctl stop fogfun
        seq 1500 | mosquitto_pub -q 1 -t home/a/door -l
        systemctl restart fogfun
        until "$FOGFUN" state get home/room a total --on attic | grep -w 1500; do sleep 0.5; done

        "$FOGFUN" uninstall
        test ! -e $settings && has_started 2"#;
    on_board(&[BROKER, script].concat());
}

#[test]
fn an_upgrade_of_the_package_configures_mosquitto_for_an_unchanged_application() {
    let script = r#"rm $settings
        install ../package/usr/bin/fogfun /usr/bin/
        sed -i 's,=/opt/fogfun/1/fogfun,=/usr/bin/fogfun,' /etc/systemd/system/fogfun.service.d/installed.conf
        deploy 0 --release ../release
        test -e $settings && ! said 'start the new version' && ! said 'install FOLDER'"#;
    on_board(&[BROKER, "systemctl restart mosquitto", NEWER_PACKAGE, script].concat());
}

#[test]
fn the_owners_limit_stays_and_nothing_restarts_without_persistence() {
    let script = r#"printf '%s\n' 'persistence false' 'max_queued_bytes 5000' >/etc/mosquitto/conf.d/own.conf
        systemctl restart mosquitto
        deploy 0 attic
        said 'persistence is off' && has_started 1 || exit 1
        grep ^max_inflight_messages $settings && ! grep max_queued $settings"#;
    on_board(&[BROKER, script].concat());
}

#[test]
fn a_mosquitto_that_refuses_the_file_runs_again_without_it() {
    let script = r#"systemctl restart mosquitto
        touch /run/refuses
        deploy 0 attic
        said 'runs without them again' && test ! -e $settings && has_started 3"#;
    on_board(&[BROKER, script].concat());
}

#[test]
fn an_untried_edit_of_the_owner_prevents_the_restart() {
    let script = r#"systemctl restart mosquitto
        echo 'listner 1884' >/etc/mosquitto/conf.d/own.conf
        deploy 0 attic
        said 'your own configuration has changed' && has_started 1"#;
    on_board(&[BROKER, script].concat());
}

#[test]
fn a_mosquitto_that_the_application_does_not_use_is_left_alone() {
    let script = r#"systemctl restart mosquitto
        "$FOGFUN" install
        mosquitto -p 1884 >/dev/null 2>&1 &
        echo BROKER=localhost:1884 >deploy.env
        deploy 0 attic
        test ! -e $settings && has_started 1 || exit 1

        systemctl stop mosquitto
        rm deploy.env
        deploy 0 --unset BROKER --listener
        test ! -e $settings && ! systemctl --quiet is-active mosquitto"#;
    on_board(&[BROKER, script].concat());
}
