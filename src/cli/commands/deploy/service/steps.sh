# The steps of `fogfun deploy` on a board that runs FogFun as a service.
#
# A version is the directory that `fogfun install` makes, with its code, variables and secret files. That command
# switches to it with one rename. The node's options belong to the board.

# install_bundle BUNDLE
install_bundle() {
    # The folder has links in place of its virtual environments, and they point to this directory.
    mkdir -p "$home/$1/venv"
    touch "$home/$1/venv/pyvenv.cfg"
    install_version "$(program_of "$1")" "$home/$1/app" "$home/$1/variables"
}

# install_version PROGRAM FOLDER VARIABLES
install_version() { run_install "$1" "$2" --variables "$3"; }

# run_install PROGRAM ARGUMENT...: with exit code 4 the node runs, and the caller judges its status.
run_install() {
    FOGFUN_IN_DEPLOY=yes FOGFUN_SDK=$home/new/sdk "$1" install "${@:2}" 2>&1 || [ $? = 4 ]
}

# Moves the variables that a `deploy` of 0.1.0 has stored into the installed version, as `install --variables`
# would. They may be the only copy of a password.
adopt_variables() {
    [ -e $shared_variables ] || return 0
    if [ "$(installed)" ] && [ -z "$(own_variables)" ]; then
        file_of_version=$(installed)/variables
        write "$file_of_version" <$shared_variables
        { cat $drop_ins/installed.conf; echo "EnvironmentFile=$file_of_version"; } | write $drop_ins/installed.conf
        sync $drop_ins
    fi
    systemctl daemon-reload
    rm $shared_variables
}

# program_of BUNDLE: only a program in Rust brings its own FogFun. Any other application gets the one that runs.
program_of() {
    running=$(service_word 1)
    if is_rust "$home/$1"; then
        echo "$home/$1/fogfun"
    elif [ "$running" = /usr/bin/fogfun ] || [ ! -x "$running" ]; then
        echo /usr/bin/fogfun
    elif is_rust "$(installed)" && [ ! -e "$home/$1/app/Cargo.toml" ] && [ -x /usr/bin/fogfun ]; then
        echo /usr/bin/fogfun
    else
        # `install` deletes the running version, and an older one then misses its own binary.
        mkdir -p $home/new/installer
        cp "$running" $home/new/installer/fogfun
        echo $home/new/installer/fogfun
    fi
}

# A fresh system installs its updates by itself, and holds dpkg's lock meanwhile. This waits for 15 minutes.
install_package() {
    for try in {1..450}; do
        ! output=$(LC_ALL=C dpkg --install "$1" 2>&1 >/dev/null) || return 0
        [[ $output = *'locked by another process'* ]] || break
        [ "$try" != 1 ] || echo 'Waiting for another program that installs packages.'
        sleep 2
    done
    echo "$output"
    return 1
}

# Takes the package from standard input.
upgrade() {
    mkdir -p $home
    cat >$home/fogfun.deb
    # The package restarts the node.
    install_package $home/fogfun.deb
    rm $home/fogfun.deb
    if [ "$(installed)" ] && [ "$(service_word 1)" != /usr/bin/fogfun ]; then
        adopt_variables
        install_version /usr/bin/fogfun "$(installed)/app" "$(own_variables | grep . || echo /dev/null)"
    elif [ "$(installed)" ]; then
        # The new FogFun may have settings for the board's Mosquitto, even if the application is unchanged.
        run_install /usr/bin/fogfun
    fi
}

# of_running_node WORD...: runs a command with the node's own FogFun.
of_running_node() { "$(service_word 1)" "$@"; }

create_place() { prepare_place fogfun "$1" new; }

# stage PLACE new|known PROGRAM save|leave BASELINE UNPROVEN...: calls.rs explains the words.
stage() {
    receive "$3"
    ! is_rust $home/new || require_start $home/new/fogfun
    [ ! -e $home/new/devices-password ] || set_devices_password <$home/new/devices-password
    adopt_variables
    mark_unproven "${@:5}"
    [ -e $settings ] || "$(program_of new)" install >/dev/null
    prepare_place fogfun "$1" "$2"
    [ "$4" = save ] && [ ! -d $home/previous ] || return 0
    mkdir $home/part
    content "$(variables_file)" >$home/part/variables
    content $home/serial >$home/part/serial
    service_option snapshots >$home/part/snapshots
    [[ ! -f $data/declarations || -L $data/declarations ]] || cp $data/declarations $home/part/
    running=$(installed)
    [ -z "$running" ] || cp -a "$running/app" $home/part/
    ! is_rust "$running" || cp -a "$running/fogfun" $home/part/
    keep previous
}

# set_users NAME: takes a list of users from standard input. It belongs to no version, so each one gets it.
set_users() {
    list=$(installed)/app/$1
    [ "$(installed)" ] || return 0
    mkdir -p "${list%/*}"
    (umask 027; cat >"$list.new")
    chgrp fogfun "$list.new"
    sync "$list.new"
    for bundle in new previous back; do
        [ ! -e "$home/$bundle/app/$1" ] || write "$home/$bundle/app/$1" <"$list.new"
    done
    mv "$list.new" "$list"
    sync "${list%/*}"
}

# Takes the password from standard input.
set_devices_password() { write $home/devices-password; }

# with_snapshot WORD...: runs the command `snapshot`.
with_snapshot() {
    export_bucket_keys $settings $home/new/variables
    FOGFUN_IN_DEPLOY=yes FOGFUN_ON=$login "$(program_of new)" snapshot "$@"
}

# write_options OPTIONS
write_options() {
    [ "${1# }" != "$(service_options)" ] || return 0
    { grep -v ^FOGFUN_OPTIONS= $settings || true; echo "FOGFUN_OPTIONS=${1# }"; } | write $settings 600
}

# configure PLACE: without a place, the node writes no snapshots.
configure() {
    if [ "$1" != "$(service_option snapshots)" ]; then
        write_options "$(service_options | sed -E 's/ *--snapshots +[^ ]+//')${1:+ --snapshots $1}"
    fi
    writable=
    [[ $1 != /* ]] || writable=ReadWritePaths=-$(writable_path "$1")
    printf '[Service]\n%s\n' "$writable" | write $drop_ins/deploy.conf
    chmod 644 $drop_ins/deploy.conf
}

# set_peers PEERS
set_peers() {
    key=$(service_option cluster-key)
    if [ -z "$key" ]; then
        key=/etc/fogfun/cluster.key
        [ -s $key ] || write $key <$home/new/cluster-key
        chown fogfun $key
    fi
    options=$(service_options | sed -E 's/ *--(peers|boards|cluster-key) +[^ ]+//g')
    options+=" --peers $1 --boards $(tr , '\n' <<<"$1" | grep -c .) --cluster-key $key"
    write_options "$options"
}

# switch SERIAL PLACE PEERS
switch() {
    before=$(cat $settings)
    configure "$2"
    [ -z "$3" ] || set_peers "$3"
    cp $home/new/deployed $home/new/app/.deployed
    if install_bundle new; then
        echo "$1" | write $home/serial
        return
    fi
    if ! systemctl --quiet is-active fogfun; then
        # The board has no old application, or that does not start with the new options either.
        write $settings 600 <<<"$before"
        configure "$(service_option snapshots)"
    fi
    return 1
}

# A board keeps its peers, because its data may belong to the cluster by now.
revert() {
    old=$home/previous
    [ -d $old/app ] || [ -e /etc/fogfun/module.yaml ] || return 0
    before=$(content $settings)
    # An earlier `deploy` has not noted the place.
    [ -e $old/snapshots ] || service_option snapshots >$old/snapshots
    configure "$(cat $old/snapshots)"
    content $old/serial | write $home/serial
    if [ "$(content "$(installed)/app/.deployed")" = "$(content $old/app/.deployed)" ]; then
        [ "$before" != "$(content $settings)" ] || return 0
    elif [ -d $old/app ]; then
        install_bundle previous
        return
    else
        rm $drop_ins/installed.conf
    fi
    systemctl daemon-reload
    systemctl restart fogfun
}

finish() { retire "$@"; }
last_words() { journalctl --quiet --output=cat --identifier=fogfun --lines=30; }
