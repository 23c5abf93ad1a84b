"""A standby passes a TLS client on without decrypting it.

Three boards run on loopback. The trial reads all packets there, so it needs a network namespace of its own.
"""

import collections
import socket
import ssl
import struct
import subprocess
import threading

import pytest
from authority import Authority, tls_key
from connection import Connection, dial
from counting import MODULE
from processes import Node, claim, cluster_options, serving, until

LOGIN = ("ada", "a password that no other bytes resemble")
ETHERTYPE_IPV4 = 0x0800
SOL_PACKET, PACKET_STATISTICS = 263, 6


class Capture:
    """Collects the payload of TCP on loopback, by source and destination port."""

    def __enter__(self):
        self.streams = collections.defaultdict(bytes)
        self.socket = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4 << 20)
        self.socket.bind(("lo", ETHERTYPE_IPV4))
        self.thread = threading.Thread(target=self.collect, daemon=True)
        self.thread.start()
        return self

    def __exit__(self, *_):
        # A datagram marks the end, because the boards use only TCP.
        with socket.socket(type=socket.SOCK_DGRAM) as marker:
            marker.sendto(b"end", ("127.0.0.1", 9))
        _, dropped = struct.unpack("II", self.socket.getsockopt(SOL_PACKET, PACKET_STATISTICS, 8))
        self.is_complete = dropped == 0
        if self.is_complete:
            self.thread.join()

    def collect(self):
        while (packet := self.socket.recv(1 << 17))[9] != socket.IPPROTO_UDP:
            if packet[9] == socket.IPPROTO_TCP:
                segment = packet[4 * (packet[0] & 15) :]
                self.streams[struct.unpack(">HH", segment[:4])] += segment[4 * (segment[12] >> 4) :]


def bytes_between(boards, tls):
    """Uses a function through a standby. Returns the streams between boards, unless it must be repeated."""
    active = serving(boards)
    standby = next(board for board in boards if board is not active)
    with Capture() as capture:
        stream = dial(standby.ports["TLS" if tls else "PLAIN"], tls=tls)
        own_port = stream.getsockname()[1]
        with Connection(stream, "client", login=LOGIN) as client:
            client.subscribe("out/a", 1)
            assert client.publish("in/a", b"7")
            assert client.receive()[1].endswith(b" 7")
    between = {ports: data for ports, data in capture.streams.items() if own_port not in ports}
    # The standby's PROXY line names the client's port. Without that line, the leadership has moved.
    was_passed_on = any(
        data.startswith(b"PROXY ") and b" %d " % own_port in data[:108] for data in between.values()
    )
    return list(between.values()) if was_passed_on and capture.is_complete else None


def shows_password(boards, tls):
    streams = until(
        "a client is served through a standby",
        lambda: bytes_between(boards, tls),
        transient=(ConnectionError, ssl.SSLEOFError),
    )
    return any(LOGIN[1].encode() in stream for stream in streams)


@pytest.mark.listener
@pytest.mark.needs("mosquitto", "openssl", "iproute2")
@pytest.mark.namespaces("--net", "--map-root-user")
def test_a_standby_relays_tls_without_decrypting_it(bed, counting):
    interfaces = subprocess.check_output(["ip", "-oneline", "link", "show", "up"]).splitlines()
    assert len(interfaces) == 1, "the network namespace is not new"
    authority = Authority(bed)
    bed.run("mosquitto_passwd", "-c", "-b", "users", *LOGIN).check_returncode()
    keys = "'${PLAIN}', usersFile: users, " + tls_key("'${TLS}'")
    bed.write("module.yaml", MODULE.replace("PORT", keys))
    boards = [
        Node(bed, counting, f"board{number}", "module.yaml", *options, ports=["PLAIN", "TLS"])
        for number, options in enumerate(cluster_options(bed, counting, 3))
    ]
    assert not shows_password(boards, authority.context())
    assert shows_password(boards, None), "the capture misses the password of a plain client"
    claim("a standby serves a TLS client, whose password no byte between boards shows; a plain one's does")
