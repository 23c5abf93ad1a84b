# The facts and the steps for `fogfun deploy --address`, which both back ends share. network.rs parses the facts.
shared_home=/opt/fogfun/address shared_unit=/etc/systemd/system/fogfun-address.service

shared_setting() { content $shared_home/settings | tr ' ' '\n' | sed -n "s/^$1=//p"; }
shared_address() { shared_setting address; }

# Every board has the shared address on `lo`, and only the holder has it on another interface.
holds_shared_address() { ip -o -4 address show to "$(shared_address)" | grep -qvE '^[0-9]+: lo '; }

# If the board has lost the own address that the others know, the service is active and only waits for it.
runs_keepalived() {
    [ "$(ip -o -4 address show to "$(shared_setting own)")" ] &&
        systemctl --quiet is-active fogfun-address && starts_at_boot fogfun-address
}

probe_shared_address() {
    [ "$(shared_address)" ] || return 0
    fact shared-settings "$(cat $shared_home/settings)"
    ! holds_shared_address || fact holds-shared yes
    ! runs_keepalived || fact runs-keepalived yes
}

starts_at_boot() { systemctl --quiet is-enabled "$1" 2>/dev/null; }

# The shared address is never among the board's own, or it could become the address of a peer.
survey_network() {
    local shared address addresses other interface medium process
    shared=$(shared_address)
    read -r _ _ address _ <<<"$connection"
    [[ -z $shared || $address != "$shared" ]] || fact reached-at-shared yes
    addresses=$(hostname -I 2>/dev/null | tr ' ' '\n' | grep -vxF -e "$shared")
    case $address in '' | 127.* | *:* | "$shared") read -r address <<<"$addresses" ;; esac
    fact address "$address"
    for other in $addresses; do fact other-address "$other"; done

    ip -o -4 address show scope global 2>/dev/null | while read -r _ interface _ address _; do
        medium=wired
        [ ! -e "/sys/class/net/$interface/phy80211" ] || medium=wireless
        fact interface "$interface $address $medium"
    done

    ! has keepalived || fact has keepalived
    grep -lsx keepalived /proc/[0-9]*/comm | while read -r process; do
        ! content "${process%comm}cmdline" | tr '\0' ' ' | grep -v /fogfun-address/ | grep -q keepalived ||
            fact other-keepalived yes
    done

    # Debian enables keepalived's own service, but that starts only if it has a configuration.
    if [ -s /etc/keepalived/keepalived.conf ] && starts_at_boot keepalived; then
        fact other-keepalived yes
    fi
    if starts_at_boot mosquitto && ! systemctl --quiet is-active mosquitto; then
        fact stopped-mosquitto yes
    fi
}

# neighbour ADDRESS: prints the hardware address of the machine that answers for it, or nothing. The datagram only
# makes the kernel ask by ARP, which even a machine with a firewall answers.
neighbour() {
    ip neighbour flush to "$1" >/dev/null
    echo >"/dev/udp/$1/9"
    sleep 3
    ip neighbour show to "$1" | sed -nE 's/.* lladdr ([^ ]+).*/\1/p'
}

# share_address SETTINGS CONTROL UNIT: takes the texts of these three files. The settings are written last, so that
# the next run repeats a step that a power cut has interrupted.
share_address() {
    # The old settings say which address the service must remove.
    [ ! -e $shared_unit ] || systemctl stop fogfun-address
    install -d -m 755 ${shared_home%/*} $shared_home
    write $shared_home/control 755 <<<"$2"
    write $shared_unit 644 <<<"$3"
    write $shared_home/settings 644 <<<"$1"

    systemctl daemon-reload
    systemctl --quiet enable --now fogfun-address
    sync -f $shared_home $shared_unit
}

unshare_address() {
    [ ! -e $shared_unit ] || systemctl --quiet disable --now fogfun-address
    rm -rf $shared_unit $shared_home
    systemctl daemon-reload
    sync -f /etc /opt
}
