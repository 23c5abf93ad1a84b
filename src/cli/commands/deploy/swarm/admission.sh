# Keeps devices from the stack's Mosquitto until the node has subscribed. admission.rs says when.
#
# The firewall drops their packets, as if the board were still off. A refused login would make some devices give up.
# A reboot removes the rules, and so does a timer, in case `deploy` never returns.
held=/run/fogfun-devices-held

# firewall iptables|ip6tables WORD...: the table `mangle` sees a packet before Docker forwards it.
firewall() { "$1" --wait --table mangle "${@:2}"; }
jump_to_hold=(PREROUTING --protocol tcp --dport 1883 --match addrtype --dst-type LOCAL --jump FOGFUN-HOLD)

# hold_devices SECONDS BOARD...: the nodes connect from these addresses, or from this board's container.
hold_devices() {
    enter new
    # The download must not use up the time.
    [ -z "$mosquitto" ] || docker image inspect "$mosquitto" >/dev/null 2>&1 || quietly docker pull "$mosquitto"
    admit_devices

    local token=$BASHPID
    echo "$token" >$held
    (
        trap '' HUP
        sleep "$1"
        [ "$(content $held)" != "$token" ] || admit_devices
    ) </dev/null >/dev/null 2>&1 9>&- &

    add_hold iptables "${@:2}" ||
        echo 'warning: iptables does not work here, so readings that arrive before the node has subscribed are lost.'
    add_hold ip6tables 2>/dev/null || true
}

# add_hold iptables|ip6tables BOARD...
add_hold() {
    firewall "$1" --new-chain FOGFUN-HOLD || return
    firewall "$1" --append FOGFUN-HOLD --in-interface docker_gwbridge --jump RETURN || return
    for board in "${@:2}"; do
        firewall "$1" --append FOGFUN-HOLD --source "$board" --jump RETURN || return
    done
    firewall "$1" --append FOGFUN-HOLD --jump DROP && firewall "$1" --insert "${jump_to_hold[@]}"
}

admit_devices() {
    for tool in iptables ip6tables; do
        firewall $tool --numeric --list FOGFUN-HOLD >/dev/null 2>&1 || continue
        firewall $tool --flush FOGFUN-HOLD
        firewall $tool --delete "${jump_to_hold[@]}" 2>/dev/null || true
        firewall $tool --delete-chain FOGFUN-HOLD
    done
    rm -f $held
}
