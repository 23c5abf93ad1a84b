"""Large records and a backlog cross a link of 24 kbit/s with TLS.

The site has a network namespace, and the kernel slows the link in both directions. A link that loses nothing
must carry everything on its first connections.
"""

import json
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from authority import Authority, tls_key
from connection import Connection, dial
from processes import Bed, Node, claim, until
from runner.namespaces import isolated

LARGE_BYTES = 240_000
APP = "kind: fogfun.python.v1/app\nspec: {file: app.py}\n---\n"
HUB = f"""kind: fogfun.mqtt.v1/listener
spec:
  address: 0.0.0.0
  anonymous: true
  {tls_key(8883)}
"""
SITE = """kind: fogfun.mqtt.v1/broker
spec: {name: hub, address: "mqtts://hub", caFile: authority.pem, oneSession: true}
"""
NETWORK = """
mount -t tmpfs none /run
printf '127.0.0.1 localhost\\n10.89.0.1 hub\\n' >hosts
mount --bind hosts /etc/hosts
ip link set lo up
ip netns add site
ip link add link0 type veth peer name link0 netns site
for side in '1' '2 ip netns exec site'; do
    set -- $side
    address=10.89.0.$1
    shift
    "$@" ip address add $address/24 dev link0
    "$@" ip link set link0 gso_max_segs 1 up
    "$@" tc qdisc add dev link0 root tbf rate 24kbit burst 1600 latency 3s
    "$@" nft 'add table ip link; add chain ip link in { type filter hook input priority 0; }'
    "$@" nft 'add rule ip link in iifname link0 numgen random mod 100 < LOSS_PERCENT drop'
done
"""


def cross(what: str, hub: Connection, site: Node, sizes: list[int], padding: int = 0) -> set[str]:
    """Orders results of these sizes from the site, and watches its status until all have arrived.

    Returns the headlines of that status.
    """
    start = time.monotonic()
    hub.publish("down", json.dumps({"sizes": sizes, "padding": " " * padding}).encode())
    headlines = set()
    with ThreadPoolExecutor() as pool:
        arrived = pool.submit(lambda: [int(hub.receive()[1]) for _ in sizes])
        while not arrived.done():
            status = site.ask("status")
            headline = status.splitlines()[0]
            if "need" in headline and headline not in headlines:
                print(status, flush=True)
            headlines.add(headline)
            time.sleep(2)
    assert arrived.result() == list(range(len(sizes)))
    assert not any(headline.startswith("Stalled") for headline in headlines), headlines
    claim(f"{what} in {time.monotonic() - start:.0f} s; the site's status said {sorted(headlines)}")
    return headlines


def read_slowly(hub: Connection) -> None:
    """Plays a device that sends nothing while a record arrives, for four times its keep-alive."""
    with Connection(dial(1883, is_slow=True), "display", keep_alive=5) as display:
        display.subscribe("picture")
        hub.publish("picture", bytes(LARGE_BYTES) + b"end")
        received = b""
        while not received.endswith(b"end"):
            chunk = display.stream.recv(LARGE_BYTES // 200)
            assert chunk, "the listener has cut the record off"
            received += chunk
            time.sleep(0.1)
        display.ping()
    claim("the listener keeps a client that is silent while it reads a large record")


@pytest.mark.slow_link
@pytest.mark.root
@pytest.mark.needs("iproute2", "nftables", "openssl")
@pytest.mark.parametrize("loss_percent", [0, 5])
@isolated
def test_large_records_and_a_backlog_cross_a_slow_link(bed: Bed, fogfun: str, loss_percent: int) -> None:
    network = bed.run("sh", "-ec", NETWORK.replace("LOSS_PERCENT", str(loss_percent)))
    assert network.returncode == 0, network.stderr
    Authority(bed, "hub")
    shutil.copy(Path(__file__).with_name("slow_app.py"), bed.directory / "app.py")
    Node(bed, fogfun, "hub", bed.write("hub.yaml", APP + HUB))
    hub = Connection(until("the hub listens", lambda: dial(1883), transient=(OSError,)), "trial")
    hub.subscribe("arrived", 1)
    read_slowly(hub)
    inside = ["ip", "netns", "exec", "site", "env", "SITE=1"]
    site = Node(bed, fogfun, "site", bed.write("site.yaml", APP + SITE), through=inside)
    until("the site has subscribed", site.is_subscribed, pause=1)
    headlines = cross("a large record has gone up", hub, site, [LARGE_BYTES, 10])
    headlines |= cross("a large record has come down", hub, site, [10], padding=LARGE_BYTES)
    headlines |= cross("a backlog has drained", hub, site, [150] * 1_000)
    assert loss_percent or not any("need" in headline for headline in headlines), headlines

    errors = {name: it["last_error"] for name, it in site.sessions().items() if it["last_error"]}
    assert loss_percent or not errors, errors
    claim(f"the errors of the site's sessions are {errors}")
