"""The programs that manage a board's network change its addresses, while the boards share one."""

import time

from engines import Engine, run, until
from holders import Devices, await_cluster, holder, holds
from user import User

# A keepalived that hears no holder takes the address within this time.
ELECTION_SECONDS = 8
OF_OTHER_SUBNET = "192.0.2.1/24"


def own_address_is_lost(user: User, devices: Devices) -> None:
    """dhcpcd removes a board's own address at each loss of the link."""
    board = holder(user)
    change_address(board, "delete", f"{board.address}/24")
    until("the board without its own address gives up the shared one", lambda: not holds(board))
    devices.check(f"{board.name} loses its own address, and gives up the shared one")

    change_address(board, "add", OF_OTHER_SUBNET)
    change_address(board, "add", f"{board.address}/24")
    user.type(f"ssh root@{board.name} systemctl restart fogfun-address")
    time.sleep(ELECTION_SECONDS)
    assert not holds(board), f"{board.name} does not hear the holder"
    change_address(board, "delete", OF_OTHER_SUBNET)
    await_cluster(user)
    devices.check("its own address returns as the second of its interface")


def beside_network_manager(user: User, devices: Devices) -> None:
    """NetworkManager runs on each board until its next boot, as it does on Raspberry Pi OS."""
    for board in user.site.lan.engines:
        profile = f"con-name lan ifname eth0 ipv4.method manual ipv4.addresses {board.address}/24"
        on_board = f"ssh root@{board.name}"
        user.type(f"{on_board} systemctl start NetworkManager")
        user.type(f"{on_board} nmcli connection add type ethernet {profile} ipv6.method disabled")
        user.type(f"{on_board} nmcli connection up lan")
        assert_settled(user)
    devices.check("NetworkManager takes over the network of each board")

    for command in (
        "nmcli connection up lan",
        "nmcli device reapply eth0",
        "systemctl restart NetworkManager",
    ):
        user.type(f"ssh root@{holder(user).name} {command}")
        assert_settled(user)
        devices.check(f"`{command}` runs on the holder")

    board = holder(user)
    board.cable("down")
    show_own = board.host.inside("ip", "address", "show", "to", board.address)
    until("NetworkManager removes the board's own address", lambda: not run(*show_own))
    board.cable("up")
    assert_settled(user)
    devices.check("the holder's cable is out until NetworkManager has removed its address")


def assert_settled(user: User) -> None:
    time.sleep(ELECTION_SECONDS)
    await_cluster(user)
    user.expect("fogfun status --on attic || [ $? = 4 ]", f"is on pi@{holder(user).name}")


def change_address(board: Engine, verb: str, address: str) -> None:
    run(*board.host.inside("ip", "address", verb, address, "dev", "eth0"))
