# Sourced by the trials with Home Assistant, whose first argument is its year: installs and starts the real
# Home Assistant and Zigbee2MQTT. Sets $work, $fogfun and $thermostat, and ends the processes in `started`.
#
# 2024.3.3 is the newest version for Debian 12's Python 3.11. 2026.12.2 needs python3.14, or micromamba to fetch
# that from conda-forge. Home Assistant is installed from PyPI into the directory HOME_ASSISTANT (for 2026:
# HOME_ASSISTANT_2026), which is reused, or else into a temporary one; so is Zigbee2MQTT from npm, with
# ZIGBEE2MQTT. FOGFUN and FOGFUN_EXAMPLES save the build.
# shellcheck disable=SC2034 # The trials use the variables.

. tests/trials/support/claims

year=${1:-2024}
fail() { printf 'FAILED: %s\n' "$1" >&2; tail -n 20 "$work"/*.log >&2 2>/dev/null || true; exit 1; }
skip() { printf '!!! SKIPPED: %s is not installed; Home Assistant %s was NOT tried\n' "$1" "$year"; exit 0; }
PATH=$PATH:/usr/sbin
for program in mosquitto mosquitto_pub mosquitto_sub mosquitto_rr python3.11 npm; do
    command -v "$program" >/dev/null || skip "$program"
done

work=$(mktemp -d)
declare -A started
finish() {
    for process in "${started[@]}"; do kill "$process" 2>/dev/null || true; done
    for process in "${started[@]}"; do wait "$process" 2>/dev/null || true; done
    rm -rf "$work"
}
trap finish EXIT

install_2024() {
    python3.11 -m venv "$home"
    # With a later josepy, the web server answers each request with 500.
    "$home/bin/pip" install --quiet homeassistant==2024.3.3 paho-mqtt==1.6.1 aiohttp-cors==0.7.0 janus==1.0.0 josepy==1.14.0
}
install_2026() {
    export PIP_ROOT_USER_ACTION=ignore
    if command -v python3.14 >/dev/null; then
        python3.14 -m venv "$home"
    else
        command -v micromamba >/dev/null || skip "python3.14 or micromamba"
        micromamba create --quiet --yes --prefix "$home" --channel conda-forge python=3.14 pip
    fi
    # Without the package's own constraints, pip backtracks for minutes.
    "$home/bin/pip" install --quiet --no-compile --no-deps homeassistant==2026.12.2
    "$home/bin/pip" install --quiet --no-compile --prefer-binary \
        --constraint "$home/lib/python3.14/site-packages/homeassistant/package_constraints.txt" \
        homeassistant==2026.12.2 paho-mqtt aiohasupervisor ifaddr cronsim securetar
}
case $year in
    2024) home=${HOME_ASSISTANT:-$work/home-assistant} ;;
    2026) home=${HOME_ASSISTANT_2026:-$work/home-assistant} ;;
    *) fail "the argument is 2024 or 2026" ;;
esac
"$home/bin/python" -c 'import homeassistant, paho' 2>/dev/null || "install_$year"
zigbee=${ZIGBEE2MQTT:-$work/zigbee2mqtt}
# Later versions need Node 22. The packages' scripts would compile drivers for the radio.
[ -d "$zigbee/node_modules" ] || npm install --silent --no-save --no-audit --ignore-scripts --prefix "$zigbee" zigbee2mqtt@2.2.1

built=${CARGO_TARGET_DIR:-target}/trials
fogfun=${FOGFUN:-$built/fogfun}
thermostat=${FOGFUN_EXAMPLES:-$built/examples}/thermostat
[ -n "${FOGFUN:-}" ] || cargo build --locked --profile trials --bin fogfun
[ -n "${FOGFUN_EXAMPLES:-}" ] || cargo build --locked --profile trials --example thermostat

# crash NAME: kills a process of `started`.
crash() {
    kill -KILL "${started[$1]}"
    wait "${started[$1]}" 2>/dev/null || true
    unset "started[$1]"
}

# start_home_assistant PORT [AUTHORITY USER PASSWORD]
start_home_assistant() {
    # Home Assistant copies the certificate into a folder with a fixed name under TMPDIR.
    coproc user {
        TMPDIR=$work PYTHONPATH=$PWD/tests/trials/support \
            exec "$home/bin/python" tests/trials/home-assistant/entities.py "$@" 2>"$work/home-assistant.log"
    }
    started[user]=$!
}
# user COMMAND...: tests/trials/home-assistant/entities.py lists the commands.
user() {
    local answer="Home Assistant has ended"
    echo "$*" >&"${user[1]}"
    read -r -u "${user[0]}" answer || true
    [ "$answer" = ok ] || fail "$*: $answer"
}

# start_zigbee SETTINGS: starts Zigbee2MQTT with these keys under `mqtt`, which are separated by commas.
start_zigbee() {
    mkdir -p "$work/zigbee"
    cat >"$work/zigbee/configuration.yaml" <<END
version: 4
homeassistant: {enabled: true}
mqtt: {$1, version: $([ "$year" = 2024 ] && echo 4 || echo 5)}
advanced: {log_output: [console]}
END
    NODE_PATH=$zigbee/node_modules ZIGBEE2MQTT_DATA=$work/zigbee node tests/trials/home-assistant/zigbee2mqtt.js >>"$work/zigbee.log" 2>&1 &
    started[zigbee]=$!
}
bridge_is() { user shows binary_sensor.zigbee2mqtt_bridge_connection_state "$1" - connectivity Zigbee2MQTT Bridge; }
