# The facts about a board that runs FogFun as a service.

# directory_of SLOT: `fogfun install` has chosen the directory of the version that runs.
directory_of() { if [ "$1" = current ]; then installed; else echo "$home/$1"; fi; }

# writable_path PLACE: systemd starts no service if a path that it must make writable fails or hangs. So for a
# network share, this prints the directory that contains its mount point, unless that is the root.
writable_path() {
    local share parent
    share=$(first_on_the_way "$1" is_line_of "$(network_mounts)")
    parent=${share%/*}
    echo "${parent:-$1}"
}

# Prints the mount points of network shares, including those that are not mounted yet.
network_mounts() {
    local target type
    content /proc/mounts /etc/fstab | sed '/^\s*#/d' | while read -r _ target type _; do
        case $type in
            nfs | nfs4 | cifs | smb3 | fuse | fuse.*) echo "${target%/}" ;;
        esac
    done
}

# is_line_of TEXT LINE
is_line_of() { grep -qxF -- "$2" <<<"$1"; }

# start_needs PLACE
start_needs() { [ "$(writable_path "$1")" = "$1" ]; }

# Prints how the board's own settings lift the ProtectHome=yes and PrivateTmp=yes of FogFun's unit.
survey_sandbox() {
    local unit
    unit=$(systemctl show --property=LoadState,ProtectHome,PrivateTmp,BindPaths fogfun 2>/dev/null)
    # systemd reads no drop-in before the unit is installed.
    [[ $unit = *LoadState=loaded* ]] || unit=$(content $drop_ins/*.conf)
    case $(sed -n 's/^ProtectHome=//p' <<<"$unit" | tail -n 1) in
        no | false | off | 0 | read-only) fact lifted ProtectHome ;;
        tmpfs) sed -n 's/^BindPaths=//p' <<<"$unit" | tr ' ' '\n' | cut -d : -f 2 | sed -E 's/^-?/unprotected /' ;;
    esac
    case $(sed -n 's/^PrivateTmp=//p' <<<"$unit" | tail -n 1) in
        no | false | off | 0) fact lifted PrivateTmp ;;
    esac
}

# survey_backend HOST...
survey_backend() {
    for host; do getent hosts "$host" >/dev/null || fact unresolved "$host"; done
    [ ! -d /run/systemd/system ] || fact has systemd
    for tool in adduser npm python3; do ! has $tool || fact has $tool; done
    [ ! -x /bin/kill ] || fact has procps
    ! python3 -I -c 'import ensurepip' 2>/dev/null || fact has python3-venv
    ! python3 -I -c 'import google.protobuf' 2>/dev/null || fact has python3-protobuf
    [ -z "$container" ] || fact other-mode yes
    [ ! -d $data/log ] || [ -e $home/restoring ] || fact data yes
    content $settings | grep -E '^[A-Za-z_0-9]+=' | sed 's/^/variable /'
    fact deployed-variables "$(encoded "$(variables_file)")"
    fact declarations "$(encoded $data/declarations)"
    fact boards "$(service_option boards)"
    fact peers "$(service_option peers)"
    key=$(service_option cluster-key)
    fact secret "cluster-key=$(content "${key:-/etc/fogfun/cluster.key}")"
    fact secret "devices-password=$(content $home/devices-password)"
    listening_ports /proc "$(id -u fogfun 2>/dev/null || echo none)" | sed 's/^/deployed-port /'
    survey_sandbox
    [ -x "$program" ] || return 0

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
    survey_version "$1"
}

# files NAME...: prints these files of the service's folder.
files() {
    folder=$(installed)/app
    for name; do file_fact "$name" "$folder/$name"; done
}
