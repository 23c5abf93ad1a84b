# The steps of `fogfun deploy` on a board that runs FogFun as a service.
drop_ins=/etc/systemd/system/fogfun.service.d

# install_folder PROGRAM FOLDER. With exit code 4 the node runs, and the caller judges its status.
install_folder() {
    FOGFUN_SDK=$home/new/sdk "$1" install "$2" 2>&1 | sed -u -e '/^The application is installed/,$d; /^copy /d; /^$/d' \
        -e 's/shows the whole log/on the board &/; s,^/etc/default/fogfun\.,deploy.env and &,' || [ $? = 4 ]
}

# install_bundle BUNDLE
install_bundle() {
    # The folder's links to virtual environments lead here.
    mkdir -p "$home/$1/venv"
    touch "$home/$1/venv/pyvenv.cfg"
    install_folder "$(program_of "$1")" "$home/$1/app"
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
    install_package $home/fogfun.deb
    rm $home/fogfun.deb
    if [ "$(installed)" ] && [ "$(service_word 1)" != /usr/bin/fogfun ]; then
        install_folder /usr/bin/fogfun "$(installed)/app"
    fi
}

# stage PLACE new|known
stage() {
    receive
    [ -e $settings ] || "$(program_of new)" install >/dev/null
    prepare_place fogfun "$@"
    [ ! -d $home/previous ] || return 0
    mkdir $home/part
    content $variables >$home/part/variables
    content $home/serial >$home/part/serial
    service_option snapshots >$home/part/snapshots
    running=$(installed)
    [ -z "$running" ] || cp -a "$running/app" $home/part/
    ! is_rust "$running" || cp -a "$running/fogfun" $home/part/
    keep previous
}

# with_snapshot WORD...: runs the command `snapshot`.
with_snapshot() {
    export_bucket_keys $settings $home/new/variables
    "$(program_of new)" snapshot "$@"
}

# write_options OPTIONS
write_options() {
    [ "${1# }" != "$(service_options)" ] || return 0
    { grep -v ^FOGFUN_OPTIONS= $settings || true; echo "FOGFUN_OPTIONS=${1# }"; } | write $settings
}

# configure BUNDLE PLACE: without a place, the node writes no snapshots.
configure() {
    if [ "$2" != "$(service_option snapshots)" ]; then
        write_options "$(service_options | sed -E 's/ *--snapshots +[^ ]+//')${2:+ --snapshots $2}"
    fi
    writable=
    [[ $2 != /* ]] || writable=ReadWritePaths=-$2
    printf '[Service]\nEnvironmentFile=-%s\n%s\n' $variables "$writable" | write $drop_ins/deploy.conf
    chmod 644 $drop_ins/deploy.conf
    write $variables <"$home/$1/variables"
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
    configure new "$2"
    [ -z "$3" ] || set_peers "$3"
    cp $home/new/deployed $home/new/app/.deployed
    if install_bundle new; then
        echo "$1" | write $home/serial
        return
    fi
    if ! systemctl --quiet is-active fogfun; then
        # The board has no old application, or that does not start with the new options either.
        write $settings <<<"$before"
        configure previous "$(service_option snapshots)"
    fi
    return 1
}

# A board keeps its peers, because its data may belong to the cluster by now.
revert() {
    old=$home/previous
    [ -d $old ] && ! has_new_program "$(installed)" || return 0
    [ -d $old/app ] || [ -e /etc/fogfun/module.yaml ] || return 0
    before=$(content $variables $settings)
    # An earlier `deploy` has not noted the place.
    [ -e $old/snapshots ] || service_option snapshots >$old/snapshots
    configure previous "$(cat $old/snapshots)"
    content $old/serial | write $home/serial
    if [ "$(content "$(installed)/app/.deployed")" = "$(content $old/app/.deployed)" ]; then
        [ "$before" != "$(content $variables $settings)" ] || return 0
    elif [ -d $old/app ]; then
        install_bundle previous
        return
    else
        rm $drop_ins/installed.conf
    fi
    systemctl daemon-reload
    systemctl restart fogfun
}

finish() { retire "$(installed)"; }
last_words() { journalctl --quiet --output=cat --identifier=fogfun --lines=30; }
