#!/bin/bash
# Keeps the address of `fogfun deploy --address` on a board that serves: control start|stop|check
# shellcheck disable=SC2154 # The file `settings` defines these variables.
set -eu
# `deploy` writes the variables address, interface, own, boards and port into this file.
. "${0%/*}/settings"
run=/run/fogfun-address kernel=/proc/sys/net/ipv4/conf/all

# Succeeds if FogFun's listener answers through this board. A frozen or cut-off board still has an open port.
# The listener refuses this CONNECT for the length of its client id, and does not count it. A Mosquitto that has
# taken the port gives another answer. Bash drops the zero byte of the answer.
check() {
    exec 3<>"/dev/tcp/127.0.0.1/$port"
    printf '\x10\x8c\x02\0\4MQTT\4\2\0\5\1\0%-256s' fogfun-address-check >&3
    read -r -t 0.9 -N 3 answer <&3
    [ "$answer" = $'\x20\x02\x02' ]
}

configuration() {
    cat <<END
global_defs {
  enable_script_security
  script_user nobody
}
vrrp_script serves {
  script "$0 check"
  interval 1
  # A takeover or a quick restart does not move the address.
  fall 5
  rise 1
  init_fail
}
# dhcpcd removes a board's own address at each loss of the link. Without it, the ARP requests for the adverts have
# the sender 0.0.0.0, which the other boards take for a conflict with their addresses. The option track_src_ip
# does not prevent that. This command fails while the address is missing.
vrrp_script has_own_address {
  script "$(command -v ip) route get $own from $own"
  interval 1
}
vrrp_instance fogfun {
  interface $interface
  virtual_router_id $((${address##*.} % 255 + 1))
  # A board that returns does not take the address back.
  state BACKUP
  nopreempt
  advert_int 1
  # This shortens a takeover from 3.6 to 3 s. A device's TCP retries after about 3.3 s, and then only after 6.6 s.
  priority 254
  # Without this, the devices can stay with a board that was cut off from the others.
  garp_master_refresh 5
  # keepalived receives only at this address. Its default is the interface's first, which the others may not know.
  unicast_src_ip $own
  # With multicast, a router with the same id would move the address.
  unicast_peer {
$(tr , '\n' <<<"$boards" | grep -vxF "$own")
  }
  # With this scope, Avahi does not announce the address under the board's name.
  virtual_ipaddress {
    $address/32 scope host
  }
  track_script {
    serves
    has_own_address
  }
}
END
}

start() {
    # After a power cut, a board may boot before the router that gives it its own address.
    until [ "$(ip -o -4 address show dev "$interface" to "$own" 2>/dev/null)" ]; do sleep 1; done

    # With the address on `lo`, a former holder can still send, so its devices reconnect at once. These two
    # settings keep it from answering ARP for the address.
    mkdir -p $run
    cp $kernel/{arp_ignore,arp_announce} $run/
    echo 1 >$kernel/arp_ignore
    echo 2 >$kernel/arp_announce
    ip address replace "$address/32" dev lo scope host

    configuration >$run/keepalived.conf
    exec keepalived --dont-fork --vrrp --use-file $run/keepalived.conf --pid $run/parent.pid --vrrp_pid $run/vrrp.pid
}

# A keepalived that is killed leaves the address behind.
stop() {
    for device in "$interface" lo; do
        ip address delete "$address/32" dev "$device" 2>/dev/null || true
    done
    for setting in arp_ignore arp_announce; do
        [ ! -s $run/$setting ] || cat $run/$setting >$kernel/$setting
    done
    rm -rf $run
}

case $1 in
    check) check 2>/dev/null ;;
    start) start ;;
    stop) stop ;;
esac
