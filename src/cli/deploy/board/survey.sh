# What `fogfun deploy` and `--on` read on a board, as root. facts.rs parses the lines. Nothing here changes
# the board. A fact that cannot be read gets no line. ssh.rs sets $connection to SSH_CONNECTION.
#
# The basic tools may be GNU's or those of uutils, so the scripts use only options that both have.
home=/opt/fogfun/deploy data=/var/lib/fogfun settings=/etc/default/fogfun

has() { command -v "$1" >/dev/null; }
fact() { [ -z "$2" ] || printf '%s %s\n' "$1" "$2"; }
content() { cat "$@" 2>/dev/null || true; }
encoded() { content "$1" | base64 | tr -d '\n'; }
# file_fact NAME PATH
file_fact() { [ ! -s "$2" ] || fact file "$(encoded "$2") $1"; }
# The words of the service's command line: the program is the first, and the module the third.
service_word() {
    systemctl show --property=ExecStart fogfun 2>/dev/null | sed -n 's/.*argv\[\]=//p' | cut -d ' ' -f "$1"
}
installed() { service_word 3 | grep -oE '^/opt/fogfun/[0-9]+' || true; }
service_options() { content $settings | sed -n 's/^FOGFUN_OPTIONS=//p' | tail -n 1 | tr -d "\"'"; }
service_option() { service_options | sed -nE "s/.*--$1 +([^ ]+).*/\1/p"; }
label() { docker inspect --format "{{index .Config.Labels \"$2\"}}" "$1" 2>/dev/null; }
# setting_of BUNDLE NAME
setting_of() { content "$home/$1/settings" | tr ' ' '\n' | sed -n "s/^$2=//p"; }
# version_in DIRECTORY: a folder that was installed by hand has no digest.
version_in() {
    [ -d "$1/app" ] || return 0
    { content "$1/deployed" "$1/app/.deployed"; echo 'version by-hand'; } | sed -n 's/^version //p' | sed -n 1p
}
# is_unproven DIRECTORY
is_unproven() { [ -f "$home/unproven/$(version_in "$1")" ]; }
is_rust() { [ -e "$1/app/Cargo.toml" ] && [ -e "$1/fogfun" ]; }
# formats_of DIRECTORY: prints nothing unless that version's own program names its FogFun and its formats.
formats_of() { ! is_rust "$1" || timeout 20 "$1/fogfun" describe-formats 2>/dev/null </dev/null | grep '^fogfun ' || true; }
# has_same_fogfun DIRECTORY DIRECTORY: whether the program of each version reads what the other has stored.
has_same_fogfun() {
    ! cmp -s "$1/fogfun" "$2/fogfun" || return 0
    formats=$(formats_of "$1")
    [ "$formats" ] && [ "$formats" = "$(formats_of "$2")" ]
}

# One step runs at a time, also if the command that began it has lost its connection.
lock() {
    exec 9>/run/fogfun-deploy.lock
    flock --nonblock 9 || { echo 'Waiting for an earlier step on this board to end.' >&2; flock 9; }
}

probe() {
    container=$(container) program=$(service_word 1)
    if [ "$container" ]; then
        fact container "$container"
        fact status "$(docker exec "$container" /fogfun status --json --data $data 2>/dev/null)"
        [ "$(docker inspect --format '{{.State.Health.Status}}' "$container" 2>&1)" != starting ] || fact starting yes
        fact snapshots "$(setting_of current snapshots)"
    else
        fact program "$program"
        if systemctl --quiet is-active fogfun 2>/dev/null; then
            fact status "$("$program" status --json --data $data 2>/dev/null)"
        fi
        fact snapshots "$(service_option snapshots)"
        [ ! -d $home/current ] || fact stack-error "$(stack_error)"
    fi
}

# Prints why this board has no container of the stack. Only a manager with a majority knows that.
stack_error() {
    tasks=$(timeout 10 docker node ps --no-trunc --format '{{.Name}} {{.CurrentState}}: {{.Error}}' 2>&1) ||
        tasks="_fogfun. ${tasks//$'\n'/ }"
    sed -nE 's/.*_fogfun\.[^ ]* +(.*: .+)/\1/p' <<<"$tasks" | sed -n 1p
}

# survey service|swarm HOST...
survey() {
    lock
    probe
    read -r _ _ address _ <<<"$connection"
    addresses=$(hostname -I 2>/dev/null)
    case $address in '' | 127.* | *:*) read -r address _ <<<"$addresses" ;; esac
    fact address "$address"
    for other in $addresses; do fact other-address "$other"; done
    fact hostname "$(uname -n)"
    fact architecture "$(dpkg --print-architecture 2>/dev/null)"
    LC_ALL=C df -Pk /opt /var/lib 2>/dev/null | sed -nE 's/.* ([0-9]+) +[0-9]+% .*/free-kib \1/p'
    content /proc/mounts | while read -r _ target _; do [ "$target" = / ] || fact mount "$target"; done
    fact variable "$(readlink /etc/localtime | sed -n 's,.*/zoneinfo/,TZ=,p')"
    content /proc/net/tcp{,6} | while read -r _ local _ state _; do
        [ "$state" != 0A ] || fact port $((16#${local#*:}))
    done
    [ ! -d $home/previous ] || fact unfinished yes
    fact serial "$(content $home/serial)"
    fact passed "$(encoded $home/passed)"
    fact restored "$(content $home/restored)"
    "survey_$1" "${@:2}"
    return 0
}

# is_successor DIRECTORY: whether `--back` leads from that version to the one in `back`.
is_successor() { [ -d "$1" ] && [ "$(content $home/back/successor)" = "$(version_in "$1")" ]; }

# survey_kept RUNNING: lists the versions to which `--back` may lead from the one in this directory.
survey_kept() {
    fact module "$(encoded "$1/app/module.yaml")"
    (cd "$1/app" && find . \( -name node_modules -o -name __pycache__ -o -name $'*\n*' \) -prune -o -type f -print) |
        sed 's,^\./,in-folder ,'
    fact unproven "$(encoded "$home/unproven/$(version_in "$1")")"
    for slot in new previous back; do
        kept=$home/$slot binary=same
        [ -d "$kept/app" ] || continue
        [ $slot != new ] || [ -e "$kept/returning" ] || continue
        [ $slot != previous ] || ! is_unproven "$kept" || continue
        # Another tool has changed the board since.
        [ $slot != back ] || is_successor "$1" || is_successor $home/previous || continue
        if [ $slot != new ] && { is_rust "$1" || is_rust "$kept"; }; then
            cmp -s "$1/fogfun" "$kept/fogfun" || binary=compatible
            has_same_fogfun "$1" "$kept" || binary=other
        fi
        serial=$(content "$kept/serial")
        fact kept "$slot $(version_in "$kept") ${serial:-0} $binary"
    done
}

survey_service() {
    for host; do getent hosts "$host" >/dev/null || fact unresolved "$host"; done
    [ ! -d /run/systemd/system ] || fact has systemd
    for tool in adduser npm python3; do ! has $tool || fact has $tool; done
    [ ! -x /bin/kill ] || fact has procps
    ! python3 -I -c 'import ensurepip' 2>/dev/null || fact has python3-venv
    ! python3 -I -c 'import google.protobuf' 2>/dev/null || fact has python3-protobuf
    [ ! -d /etc/mosquitto/conf.d ] || grep -qrs ^max_queued_messages /etc/mosquitto || fact lossy-broker yes
    [ -z "$container" ] || fact other-mode yes
    [ ! -d $data/log ] || [ -e $home/restoring ] || fact data yes
    content $settings | grep -E '^[A-Za-z_0-9]+=' | sed 's/^/variable /'
    fact deployed-variables "$(encoded "$(variables_file)")"
    fact declarations "$(encoded $data/declarations)"
    fact boards "$(service_option boards)"
    fact peers "$(service_option peers)"
    key=$(service_option cluster-key)
    fact secret "cluster-key=$(content "${key:-/etc/fogfun/cluster.key}")"
    [ -x "$program" ] || return 0

    "$program" status --help | grep -q -e --ready || fact ancient yes
    if [ "$program" = /usr/bin/fogfun ]; then
        dpkg --status fogfun | sed -n 's/^Version: .*+/build /p; s/^Status: .* ok installed$/has fogfun/p'
    else
        fact build "$("$program" --version | cut -s -d + -f 2)"
        fact has fogfun
    fi
    app=$(dirname "$(service_word 3)")
    if [ -e "$app/.deployed" ]; then
        cat "$app/.deployed"
    else
        content "$app"/{module.yaml,app.py} | sed -nE "s/.*(id: *[\"']?|App\([\"'])([A-Za-z0-9_.-]+)[/\"'].*/name \2\n/p"
    fi
    [ -z "$(installed)" ] || survey_installed "$(installed)"
}

survey_installed() {
    # A new Python looks for its packages in another directory of the environment.
    has_packages='import os, sysconfig; assert os.path.isdir(sysconfig.get_path("purelib"))'
    [ ! -d "$1/venv" ] || "$1/venv/bin/python3" -I -c "$has_packages" 2>/dev/null || fact lost-packages yes
    [ "$(own_variables)" ] || fact lacks-own-variables yes
    fact wiring "$(encoded $data/wiring)"
    survey_kept "$1"
}

# files NAME...: prints these files of the service's folder.
files() {
    folder=$(installed)/app
    for name; do file_fact "$name" "$folder/$name"; done
}

survey_swarm() {
    [ ! -d $data/log ] || fact other-mode yes
    # Since Debian 13, the package docker.io has only the engine.
    if has dockerd && ! has docker; then
        fact has docker.io
        fact lacks-docker-cli yes
    elif ! has docker && { grep -qsE '^(1[3-9]|[2-9][0-9])' /etc/debian_version || apt-cache show docker-cli 2>/dev/null | grep -q ^Version; }; then
        fact lacks-docker-cli yes
    fi
    docker version >/dev/null 2>&1 || return 0
    fact has docker.io
    fact node "$(docker info --format '{{.Swarm.NodeID}}')"
    docker node ls --format 'machine {{.Status}} {{.ID}} {{.Hostname}}' 2>/dev/null
    fact build "$(content $home/build)"
    [ ! -e $home/build ] || [ -z "$(docker images --quiet fogfun-python:latest)" ] || fact has fogfun
    [ -e $home/restoring ] || docker volume ls --quiet | sed 's/^/volume /'
    for secret in mqtt-password devices-password replica-secret; do
        fact secret "$secret=$(content $home/{current,new,previous,back}/$secret | sed -n 1p)"
    done
    name=$(content $home/current/deployed | sed -n 's/^name //p')
    if [ "$container" ]; then
        name=$(label "$container" com.docker.stack.namespace)
        [ -d $home ] || fact by-hand yes
        docker port "$container" | sed 's/.*:/own-port /'
        for file in declarations wiring; do
            fact $file "$(docker cp "$container:$data/$file" - 2>/dev/null | tar -xO 2>/dev/null | encoded -)"
        done
        [ "$(docker inspect --format '{{.Image}}' "$container")" != "$(content $home/current/image)" ] ||
            grep ^version $home/current/deployed
    fi
    fact name "$name"
    docker service inspect "${name}_fogfun" 2>/dev/null \
        --format $'stack {{index .Spec.Labels "fogfun.stack"}}\nboards {{index .Spec.Labels "fogfun.boards"}}'
    [ ! -d $home/current ] || survey_current $home/current
}

survey_current() {
    fact snapshots "$(setting_of current snapshots)"
    fact deployed-variables "$(encoded "$1/variables")"
    grep -E '^(site|own) ' "$1/deployed"
    fact mosquitto "$(setting_of current mosquitto)"
    [ ! -e "$1/replica-secret" ] || fact replicas yes
    while read -r file target; do file_fact "$target" "$1/$file"; done <"$1/mounts"
    file_fact access.acl "$1/mosquitto/access.acl"
    survey_kept "$1"
}

# newest_snapshot PATH...
newest_snapshot() {
    for path; do
        [ ! -f "$path" ] || echo "$path"
        [ ! -d "$path" ] || find "${path%/}/" -maxdepth 1 -name '*.snapshot' | LC_ALL=C sort | tail -n 1
    done
}
