"""Mocks of cloud brokers get a backlog of results, and their commands pass meanwhile.

The settings are those of docs/reference/brokers.md. The node is never restarted.
"""

import shutil
import ssl
import time
from pathlib import Path

import pytest
from authority import Authority
from connection import Connection, dial
from mocks import AwsIotCore, Cloud, ThingsBoard
from processes import Bed, Node, claim, until

pytestmark = [pytest.mark.clouds, pytest.mark.needs("openssl")]

MODULE = """kind: fogfun.python.v1/app
spec: {{file: app.py}}
---
kind: fogfun.mqtt.v1/listener
spec: {{port: {port}}}
---
kind: fogfun.mqtt.v1/broker
spec: {{name: cloud, oneSession: true, {keys}}}
"""
BACKLOG = 5_000
RESULTS_PER_COMMAND = 100


class Device:
    """A node whose results have waited for its cloud, which is now reachable."""

    def __init__(self, bed: Bed, program: str, cloud: Cloud, keys: str, rate: str, results: int) -> None:
        port = bed.port()
        shutil.copy(Path(__file__).with_name("clouds_app.py"), bed.directory / "app.py")
        module = bed.write("module.yaml", MODULE.format(port=port, keys=keys))
        self.node = Node(bed, program, "device", module, through=["env", f"RATE={rate}"])
        self.pump = Connection(until("the node listens", lambda: dial(port), transient=(OSError,)), "pump")
        self.pump.subscribe("pump", 1)
        self.pump.publish("order", b"%d" % results)
        until("the results wait", lambda: self.waiting() == results, pause=1)
        cloud.open()
        until("the node subscribes", lambda: cloud.subscriber)

    def waiting(self) -> int:
        return sum(session["outbox_entries"] for session in self.node.sessions().values())

    def require_health(self) -> None:
        until("no result waits", lambda: self.waiting() == 0, pause=1)
        until("all is well", lambda: self.node.ask("status").startswith("All is well"), pause=1)


def drain(bed: Bed, program: str, cloud: Cloud, keys: str, rate: str) -> None:
    device = Device(bed, program, cloud, keys, rate, BACKLOG)
    start = time.monotonic()
    slowest = 0.0
    commands = BACKLOG // RESULTS_PER_COMMAND
    for number in range(1, commands + 1):
        sent = time.monotonic()
        cloud.command(f"v1/devices/me/rpc/request/{number}", number)
        assert int(device.pump.receive()[1]) == number
        slowest = max(slowest, time.monotonic() - sent)
        assert number > 1 or len(cloud.results) < BACKLOG / 2, "the first command has waited for the backlog"
        status = device.node.ask("status")
        assert not status.startswith("Stalled"), status
        count = number * RESULTS_PER_COMMAND
        until(f"{count} results have arrived", lambda count=count: len(cloud.results) >= count)
    seconds = time.monotonic() - start
    device.require_health()
    assert cloud.results == list(range(BACKLOG))
    assert cloud.over_limit == 0, cloud.over_limit
    assert cloud.connections == cloud.CONNECTIONS_MAX, cloud.connections
    claim(
        f"{type(cloud).__name__} with `rate: {rate}` has {BACKLOG} results once and in order after"
        f" {seconds:.0f} s, without a reconnect; the slowest of {commands} commands took {slowest:.1f} s"
    )


def aws_iot_core(bed: Bed) -> tuple[Cloud, str]:
    """Returns the mock, and the keys of its broker document."""
    Authority(bed)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(bed.directory / "server.pem", bed.directory / "server.key")
    tls.set_alpn_protocols([AwsIotCore.ALPN])
    cloud = AwsIotCore(bed.port(), tls)
    return cloud, f"address: 'mqtts://localhost:{cloud.port}', caFile: authority.pem, alpn: {AwsIotCore.ALPN}"


def test_aws_gets_a_backlog_within_its_rate(bed: Bed, fogfun: str) -> None:
    drain(bed, fogfun, *aws_iot_core(bed), "90/s")


def test_aws_gets_all_results_without_a_rate(bed: Bed, fogfun: str) -> None:
    results = 350
    cloud, keys = aws_iot_core(bed)
    device = Device(bed, fogfun, cloud, keys, "", results)
    device.require_health()
    assert sorted(cloud.results) == list(range(results))
    assert cloud.over_limit > 0
    claim(f"AwsIotCore has discarded {cloud.over_limit} records, and has all {results} results in the end")


def test_things_board_gets_a_backlog_within_its_rate(bed: Bed, fogfun: str) -> None:
    cloud = ThingsBoard(bed.port())
    drain(bed, fogfun, cloud, f"address: 'mqtt://127.0.0.1:{cloud.port}', user: token", "9/s")
