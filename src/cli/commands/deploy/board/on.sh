# What `--on` and `fogfun logs` run on a board. calls.rs adds the line that calls one function.

drop_ins=/etc/systemd/system/fogfun.service.d
# Where a `deploy` of 0.1.0 has stored the variables of all versions.
shared_variables=/etc/fogfun/deploy.env

own_variables() { sed -n 's/^EnvironmentFile=//p' $drop_ins/installed.conf 2>/dev/null || true; }
# Prints the name of the file with the variables of the installed version.
variables_file() { own_variables | grep . || echo $shared_variables; }

# Reads lines NAME=value as systemd does, for which a backslash escapes only between double quotes.
without_quotes() { sed -E -e '/^\w+="/{s/="(.*)"$/=\1/; s/\\(["\\])/\1/g; b;}' -e "s/^(\\w+)='(.*)'\$/\\1=\\2/"; }

# export_bucket_keys FILE...: sets the variables for s3:// as the service has them.
export_bucket_keys() {
    while IFS= read -r assignment; do
        export "${assignment?}"
    done < <(cat "$@" 2>/dev/null | grep -E '^AWS_[A-Z_]+=' | without_quotes)
}

# in_service PROGRAM LOGIN WORD...
in_service() {
    export_bucket_keys /etc/default/fogfun "$(variables_file)"
    FOGFUN_ON=$2 "$1" "${@:3}"
}

# in_container ID LOGIN WORD...
in_container() {
    terminal=
    [ ! -t 0 ] || terminal=--tty
    docker exec --interactive $terminal --env "FOGFUN_ON=$2" "$1" /fogfun "${@:3}"
}

container() { docker ps --quiet --filter 'name=_fogfun\.' --filter volume=/var/lib/fogfun 2>/dev/null | sed -n 1p; }
latest_container() { docker ps --latest --quiet --filter 'name=_fogfun\.' 2>/dev/null; }
replica() { docker ps --quiet --filter label=fogfun.replica 2>/dev/null | sed -n 1p; }
latest_replica() { docker ps --latest --quiet --filter label=fogfun.replica 2>/dev/null; }

# logs LINES FOLLOW: FOLLOW is --follow, or empty.
logs() {
    if [ "$(container)" ] || { [ "$(latest_container)" ] && ! systemctl --quiet is-active fogfun 2>/dev/null; }; then
        [ -z "$(latest_replica)" ] || container_log replica "$@" | sed -u 's/^/replica: /' &
        # Without a follow, the two logs come one after the other.
        [ "$2" ] || wait
        container_log container "$@"
    elif systemctl cat fogfun >/dev/null 2>&1; then
        service_log "$@"
    else
        echo "This machine has neither FogFun's service nor a container of its stack." >&2
        [ ! -d /opt/fogfun/deploy/current ] || echo "\`fogfun status --on\` says why its node does not start." >&2
        return 3
    fi
}

service_log() {
    if compgen -G '/run/log/journal/*/system.journal' >/dev/null; then
        echo 'This board keeps its log in RAM, as Raspberry Pi OS does, so a reboot erases it.' \
            'To keep it, see docs/reference/install.md.' >&2
    fi
    # journald may store the last lines of an exited process without the unit, but with the identifier.
    journalctl --no-pager --no-hostname --lines="$1" ${2:+"$2"} SYSLOG_IDENTIFIER=fogfun + UNIT=fogfun.service
}

# container_log container|replica LINES FOLLOW: after an update, waits five minutes for the new container.
container_log() {
    shown=$($1)
    [ "$shown" ] || shown=$("latest_$1")
    docker logs --tail "$2" ${3:+"$3"} "$shown" 2>&1 || return
    [ "$3" ] || return 0
    for _ in {1..300}; do
        sleep 1
        running=$($1)
        if [ "$running" ] && [ "$running" != "$shown" ]; then
            container_log "$1" all "$3"
            return
        fi
    done
}
