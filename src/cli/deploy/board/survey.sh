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

# survey HOST...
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
    survey_backend "$@"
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

# newest_snapshot PATH...
newest_snapshot() {
    for path; do
        [ ! -f "$path" ] || echo "$path"
        [ ! -d "$path" ] || find "${path%/}/" -maxdepth 1 -name '*.snapshot' | LC_ALL=C sort | tail -n 1
    done
}
