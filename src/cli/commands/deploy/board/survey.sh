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
is_rust() { [ -e "$1/app/Cargo.toml" ] && [ -e "$1/fogfun" ]; }

# listening_ports DIRECTORY [UID]: prints the TCP ports in the network of this process of /proc, or of /proc itself.
listening_ports() {
    content "$1"/net/tcp{,6} | while read -r _ local _ state _ _ _ user _; do
        [ "$user" = "${2:-$user}" ] || continue
        [ "$state" != 0A ] || echo $((16#${local#*:}))
    done
}

# One step runs at a time, even if the command that began it has lost its connection.
lock() {
    exec 9>/run/fogfun-deploy.lock
    flock --nonblock 9 || { echo 'Waiting for an earlier step on this board to finish.' >&2; flock 9; }
}

probe() {
    probe_shared_address
    container=$(container) program=$(service_word 1)
    if [ "$container" ]; then
        fact container "$container"
        fact status "$(docker exec "$container" /fogfun status --json --data $data 2>/dev/null)"
        [ "$(docker inspect --format '{{.State.Health.Status}}' "$container" 2>&1)" != starting ] || fact starting yes
        fact snapshots "$(setting_of current snapshots)"
        images=$(docker inspect --format '{{.Image}} {{.Config.Image}}' "$container" 2>&1)
        [ "$images" != "$(content $home/new/image) $(setting_of new image)" ] || fact runs-staged yes
    else
        fact program "$program"
        if systemctl --quiet is-active fogfun 2>/dev/null; then
            fact status "$("$program" status --json --data $data 2>/dev/null)"
        fi
        ! cmp -s $home/new/deployed "$(installed)/app/.deployed" || fact runs-staged yes
        fact snapshots "$(service_option snapshots)"
        [ -d $home/current ] || return 0
        fact stack-error "$(stack_error)"
        [ "$program" ] || ! docker version >/dev/null 2>&1 || fact snapshots "$(setting_of current snapshots)"
    fi
}

# Prints why this board has no container of the stack. Only a manager with a majority knows that.
stack_error() {
    tasks=$(timeout 10 docker node ps --no-trunc --format '{{.Name}} {{.CurrentState}}: {{.Error}}' 2>&1) ||
        { echo "${tasks//$'\n'/ }"; return; }
    sed -nE 's/.*_fogfun\.[^ ]* +(.*: .+)/\1/p' <<<"$tasks" | sed -n 1p
}

# survey HOST...
survey() {
    lock
    probe
    survey_formats
    survey_network
    fact hostname "$(uname -n)"
    fact architecture "$(dpkg --print-architecture 2>/dev/null)"
    LC_ALL=C df -Pk /opt /var/lib 2>/dev/null | sed -nE 's/.* ([0-9]+) +[0-9]+% .*/free-kib \1/p'
    content /proc/mounts | while read -r _ target _; do [ "$target" = / ] || fact mount "$target"; done
    fact variable "$(readlink /etc/localtime | sed -n 's,.*/zoneinfo/,TZ=,p')"
    listening_ports /proc | sed 's/^/port /'
    [ ! -d $home/previous ] || fact unfinished yes
    fact serial "$(content $home/serial)"
    fact passed "$(encoded $home/passed)"
    fact restored "$(content $home/restored)"
    list_versions
    survey_backend "$@"
    return 0
}

# Prints the version and the data features of the node that runs. An early build can name only its version.
survey_formats() {
    local node=("$program")
    if [ "$container" ]; then
        node=(docker exec "$container" /fogfun)
    elif ! systemctl --quiet is-active fogfun 2>/dev/null; then
        return
    fi
    fact running "$({ "${node[@]}" describe-formats || "${node[@]}" --version; } 2>/dev/null </dev/null | grep '^fogfun ')"
}

# survey_version DIRECTORY: prints the facts about the version that runs.
survey_version() {
    fact module "$(encoded "$1/app/module.yaml")"
    (cd "$1/app" && find . \( -name node_modules -o -name __pycache__ -o -name $'*\n*' \) -prune -o -type f -print) |
        sed 's,^\./,in-folder ,'
    fact unproven "$(encoded "$home/unproven/$(version_in "$1")")"
}

survey_versions() {
    lock
    list_versions
}

# Prints what each slot of versions.rs holds. Slots often share a program, which is then started only once.
list_versions() {
    local -A formats
    for slot in back previous current new; do
        kept=$(directory_of $slot)
        [ -d "$kept" ] || continue
        fact "kept $slot exists" yes
        fact "kept $slot version" "$(version_in "$kept")"
        fact "kept $slot serial" "$(content "$kept/serial")"
        fact "kept $slot successor" "$(content "$kept/successor")"
        [ ! -e "$kept/returning" ] || fact "kept $slot returning" yes
        [ -f "$kept/fogfun" ] || continue
        checksum=$(cksum <"$kept/fogfun")
        fact "kept $slot checksum" "$checksum"
        is_rust "$kept" || continue
        fact "kept $slot rust" yes
        [ "${formats[$checksum]}" ] ||
            formats[$checksum]=$(timeout 20 "$kept/fogfun" describe-formats 2>/dev/null </dev/null | grep '^fogfun ')
        fact "kept $slot formats" "${formats[$checksum]}"
    done
    for mark in "$home"/unproven/*; do
        [ ! -f "$mark" ] || fact unproven-version "${mark##*/}"
    done
}

no_answer='no answer within 20 s'
# answer_of COMMAND...: prints the first line of its output, or $no_answer. The kernel may be unable to end a
# process that waits for a share, so that process keeps neither the connection nor the lock.
answer_of() {
    local answer
    read -r -t 20 answer < <(LC_ALL=C exec timeout -s KILL 21 "$@" 2>&1 </dev/null 9>&-) ||
        [ $? = 1 ] || answer=$no_answer
    echo "$answer"
}

# failure_of PATH: prints why its file system does not work, or nothing.
failure_of() {
    local answer
    answer=$(answer_of stat -f -c works "$1")
    case $answer in
        works | *'No such file'* | *'Permission denied'*) ;;
        '') echo "$no_answer" ;;
        *) echo "${answer##*: }" ;;
    esac
}

# failed_mount PATH: prints the first mount point on the way to PATH that does not work, or nothing.
failed_mount() { first_on_the_way "$1" is_failed_mount; }

is_failed_mount() { [[ $(content /proc/mounts) = *" ${1// /\\040} "* && $(failure_of "$1") ]]; }

# first_on_the_way PATH TEST...: prints the first directory on the way to PATH that passes the test, or nothing.
# The test gets the directory as its last argument. This follows the links itself, because `realpath` would wait
# for a share that hangs.
first_on_the_way() {
    local path='' rest=$1/ links=0 name target
    # Linux follows at most 40 links, too.
    while [ "$rest" ] && [ $links -le 40 ]; do
        name=${rest%%/*} rest=${rest#*/}
        case $name in
            '' | .) continue ;;
            ..) path=${path%/*}; continue ;;
        esac

        path+=/$name
        if "${@:2}" "$path"; then
            echo "$path"
            return
        fi

        target=$(answer_of readlink "$path")
        case $target in
            '') continue ;;
            "$no_answer") return ;;
            /*) path= ;;
            *) path=${path%/*} ;;
        esac
        rest=$target/$rest links=$((links + 1))
    done
}

# has_dead_mount PATH: a container keeps the mount with which it has started, even after the board's unmount.
has_dead_mount() {
    local process
    process=$(docker inspect --format '{{.State.Pid}}' "$(container)" 2>/dev/null) || return
    [ "$(failure_of "/proc/$process/root$1")" ]
}

# survey_place PATH: `start_needs` is a back end's, so `--on` runs without it.
survey_place() {
    # Both of these may wait for a share, so they run at the same time.
    fact failed-mount "$(failed_mount "$1")" &
    failure=$(failure_of "$1")
    if [ "$failure" ]; then
        fact failure "$failure"
        [ "$failure" != "$no_answer" ] || fact hangs yes
        ! has start_needs || ! start_needs "$1" || fact blocks-start yes
    else
        [ ! -e "$1" ] || fact exists yes
        ! has_dead_mount "$1" || fact dead-mount yes
        fact real-path "$(realpath -m "$1")"
        content /etc/fstab | while read -r device target _ || [ "$device" ]; do
            [[ $device = '#'* || $target != /?* || $1/ != "${target%/}"/* ]] || fact in-fstab yes
        done
    fi
    wait $!
}

# snapshots PATH...: prints those at the first path that has any, with the newest last.
snapshots() {
    for path; do
        [ ! -f "$path" ] || { echo "$path"; return; }
        [ -d "$path" ] || continue
        ! find "${path%/}/" -maxdepth 1 -name '*.snapshot' | LC_ALL=C sort | grep . || return 0
    done
}
