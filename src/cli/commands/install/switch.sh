#!/bin/sh
# Switches the service to a prepared version, or leaves it as it was: switch.sh VERSION DROP_IN FIRST_START
#
# FIRST_START is a drop-in below /run, so a power cut returns to the old version. Renaming DROP_IN is the
# commit.
version=$1 drop_in=$2 first_start=$3

end_first_start() {
    rm -f "$first_start"
    systemctl daemon-reload
}

# A drop-in only adds to the EnvironmentFile list. So the first start resets that list, and leaves out the old
# version's file.
first_start_settings() {
    if grep -qs ^EnvironmentFile= "$drop_in"; then
        printf '[Service]\nEnvironmentFile=\n'
        systemctl cat fogfun | grep ^EnvironmentFile= | grep -v '=/opt/fogfun/[0-9]'
    fi
    cat "$version/trial.conf"
}

starts() {
    settings=$(first_start_settings) && mkdir -p "${first_start%/*}" "${drop_in%/*}" || return
    printf '%s\n' "$settings" >"$first_start" && systemctl daemon-reload || return
    if ! systemctl show --property=ExecStart fogfun | grep -qF "/${version##*/}/app/module.yaml"; then
        # shellcheck disable=SC2016 # The backquotes are text.
        echo 'Another drop-in sets ExecStart. Remove it there: `systemctl cat fogfun` shows the file.'
        return 1
    fi
    is_stopped=true
    systemctl --quiet restart fogfun 2>/dev/null && return
    show_start
    return 1
}

# journald may store the last lines of an exited process without the unit, so the identifier is matched too.
show_start() {
    journalctl --sync
    of_systemd=INVOCATION_ID=$(systemctl show --property=InvocationID --value fogfun)
    first=$(journalctl --output=export "$of_systemd" | sed -n '/^__CURSOR=/{s///p;q;}')
    journalctl --quiet --output=cat --cursor="$first" SYSLOG_IDENTIFIER=fogfun + "$of_systemd" | tail -n 40
}

commit() {
    systemctl --quiet enable fogfun && cp "$version/service.conf" "$drop_in.new" && sync &&
        mv "$drop_in.new" "$drop_in"
}

before=$(systemctl is-active fogfun) is_stopped=false
if starts && commit; then
    sync
    end_first_start
    exit 0
fi
end_first_start
if "$is_stopped"; then
    case $before in
        inactive | failed) systemctl stop fogfun ;;
        *) systemctl restart fogfun || echo 'The previous version does not start either.' ;;
    esac
fi
exit 1
