"""A hub holds the sites that its board promises. Prints its memory and times."""

import statistics
import time

import pytest
from authority import Authority
from light_sites import LightSite, LightSites, lines_of_users, names
from processes import Bed, Node, claim, until

MODULE = """kind: fogfun.mqtt.v1/listener
spec:
  port: ${PORT}
  tls: {port: "${TLS_PORT}", certificateFile: server.pem, keyFile: server.key}
  usersFile: users
  accessFile: access
  sites:
    sessions: [{clientId: "%u-trial-hub", topics: ["down/%u"]}]
"""


def seconds_until(hub: Node, words: str, pause: float) -> float:
    begin = time.monotonic()
    until(f"status says {words}", lambda: words in hub.ask("status"), pause=pause)
    return time.monotonic() - begin


@pytest.mark.hub
@pytest.mark.needs("openssl")
@pytest.mark.parametrize(("board", "count", "has_tls"), [("rpi3bplus", 200, True), ("server", 2_000, False)])
def test_a_hub_holds_its_sites(bed: Bed, fogfun: str, board: str, count: int, has_tls: bool) -> None:
    authority = Authority(bed, "localhost")
    tls = authority.context() if has_tls else None
    bed.write("access", "pattern write up/%u\npattern read down/%u\n")
    bed.write("users", lines_of_users(names(count)))
    hub = Node(
        bed, fogfun, "hub", bed.write("hub.yaml", MODULE), "--board", board, ports=["PORT", "TLS_PORT"]
    )
    port = hub.ports["TLS_PORT" if has_tls else "PORT"]
    sites = LightSites([LightSite(name) for name in names(count)], ["127.0.0.1"], port, tls)
    all_well = f"{count:,} of {count:,} sites are well"
    seconds_until(hub, all_well, 1)
    status_seconds = statistics.median(seconds_until(hub, all_well, 0) for _ in range(5))
    memory = hub.figure("status", "RssAnon")
    sites.check()
    sites.stop()
    started = hub.log().count("ready")
    hub.crash()
    begin = time.monotonic()
    until("the hub is ready", lambda: hub.log().count("ready") > started, pause=0.01)
    start_seconds = time.monotonic() - begin
    seconds_until(hub, f"0 of {count:,} sites are well", 0.1)
    transport = "with TLS" if has_tls else "without TLS"
    claim(
        f"--board {board} has {count:,} sites {transport} in {memory / 1e6:.1f} MB. "
        f"`status` takes {status_seconds:.2f} s, and a start after a kill {start_seconds:.2f} s"
    )
