"""Runs an application with large states, a large fan-out and many endpoints, while its nodes are killed.

As root, it gives each node a control group that caps its memory.
"""

import collections
import sys
import time
import urllib.error

import large_shop
import pytest
from memory_cap import MemoryCap
from processes import Node, claim, cluster_options, serving, until
from web_servers import fetch

pytestmark = pytest.mark.large

# As much as the `memory_bytes` of the board `server`. The page cache counts too.
CAP_BYTES = 1024 * 1024 * 1024
# The backlog takes a minute of CPU time, of which a busy machine gives little.
BACKLOG_SECONDS = 1_200
SELLERS = [f"seller-{number}" for number in range(4)]
ENDPOINT = """
kind: io.statefun.endpoints.v2/http
spec: {functions: FUNCTION, urlPathTemplate: "http://127.0.0.1:PORT/statefun"}
"""
INGRESS = """
kind: fogfun.http.v1/ingress
spec: {id: shop/in, port: "${PORT}"}
"""


class Application:
    def __init__(self, bed, program, boards):
        self.sent = collections.Counter()
        self.peak_bytes = 0
        port = bed.port()
        bed.start("shop", sys.executable, "-B", large_shop.__file__, port)
        endpoints = [
            ENDPOINT.replace("FUNCTION", name).replace("PORT", str(port)) for name in large_shop.FUNCTIONS
        ]
        module = bed.write("module.yaml", "---".join([*endpoints, INGRESS]))
        self.nodes = []
        for number, options in enumerate(cluster_options(bed, program, boards)):
            options += ["--board", "server"]
            cap = MemoryCap(bed, CAP_BYTES)
            node = Node(bed, program, f"node{number}", module, *options, through=cap.through, ports=["PORT"])
            self.nodes.append(node)

    def running(self):
        return [node for node in self.nodes if node.process.returncode is None]

    def status(self):
        return serving(self.nodes).status()

    def send(self, function, id):
        self.sent[function, id] += 1
        headers = {"content-type": "text/plain", "idempotency-key": str(self.sent[function, id])}

        def post():
            fetch(serving(self.nodes).ports["PORT"], f"/{function}/{id}", b"go", headers)
            return True

        until("the record is accepted", post, transient=(ConnectionError, urllib.error.URLError))

    def order(self, times=1):
        for seller in SELLERS * times:
            self.send("shop/dashboard", seller)

    def kill(self, node):
        self.peak_bytes = max(self.peak_bytes, node.figure("status", "VmHWM"))
        node.kill()

    def restart(self, node, board="server"):
        self.kill(node)
        node.command[-1] = board
        node.start()

    def state_rows(self, function):
        """A page of the list ends early if its values are large."""
        node = serving(self.nodes)
        after = []
        while True:
            listed = node.ask("state", "list", function, "--max", 2 * large_shop.CUSTOMERS, *after)
            yield from map(str.split, listed.splitlines())
            after = listed.partition("there may be more:")[2].split()
            if not after:
                return

    def counts(self, function):
        rows = self.state_rows(function)
        return {row[1]: int(row[3]) for row in rows if row[:1] == [function] and row[2] == "count"}

    def waiting(self):
        return [worker["messages_waiting"] for worker in self.status().get("workers", [])]

    def check_books(self):
        until("no message waits", lambda: self.waiting() == [0], seconds=BACKLOG_SECONDS, pause=0.5)
        assert self.status()["workers"][0]["dead_letters"] == 0, serving(self.nodes).ask("dlq", "list")
        orders = {seller: self.sent["shop/dashboard", seller] for seller in SELLERS}
        for function in ["shop/dashboard", *large_shop.STEPS]:
            assert self.counts(function) == orders, f"{function}: {self.counts(function)} of {orders}"
        told = self.counts("shop/customer")
        told.pop("newcomer", None)
        told = collections.Counter(told.values())
        assert told == {self.sent["shop/article", "4711"]: large_shop.CUSTOMERS}, told

    def endure_kills(self):
        for number in range(8):
            self.order(times=2)
            if number in (2, 6):
                self.send("shop/article", "4711")
            time.sleep(number / 4)
            self.restart(serving(self.nodes))
        self.check_books()
        claim("states and messages of 5 MiB, and two messages to 20,000 ids, count once through 8 kills")

    def wait_under_lower_limits(self):
        """Returns what `status` says while the dashboards wait."""
        self.order()
        self.send("shop/customer", "newcomer")
        handled = self.sent["shop/customer", "newcomer"]
        until("a small id goes on", lambda: self.counts("shop/customer").get("newcomer") == handled, pause=1)
        until("all dashboards wait", lambda: "4 ids wait" in serving(self.nodes).ask("status"))
        said = " ".join(serving(self.nodes).ask("status").split())
        assert "5242880 bytes long; the limit is 262144. Raise `memory_bytes`" in said, said
        return said

    def print_peak(self):
        print(f"  the largest node had {self.peak_bytes >> 20} MiB resident, with mapped files")


def test_one_board_keeps_large_states_whole(bed, fogfun):
    application = Application(bed, fogfun, 1)
    application.endure_kills()

    node = serving(application.nodes)
    application.order()
    created = bed.run(fogfun, "snapshot", "create", "--data", node.name)
    created.check_returncode()
    application.kill(node)
    (bed.directory / node.name).rename(bed.directory / "former")
    bed.run(fogfun, "snapshot", "restore", created.stdout.strip(), "--data", node.name).check_returncode()
    node.start()
    application.check_books()
    claim("a snapshot under load has the large values whole")

    application.restart(node, "generic")
    application.wait_under_lower_limits()
    application.restart(node)
    application.check_books()
    claim("with less memory only the large ids wait, `status` names the setting, and nothing is lost")
    application.print_peak()


def test_three_boards_keep_large_states_whole(bed, fogfun):
    application = Application(bed, fogfun, 3)
    application.endure_kills()

    leader = serving(application.nodes)
    standby = next(node for node in application.nodes if node is not leader)
    application.restart(standby, "generic")
    until(
        "the leader names the smaller board",
        lambda: "less memory" in serving(application.nodes).ask("status"),
    )
    # The limits follow what `status` shows within two seconds.
    time.sleep(3)
    assert "These boards have less memory" in application.wait_under_lower_limits()
    application.restart(standby)
    application.check_books()
    claim("a smaller member lowers the limits, and the large ids go on when it has more memory")

    time.sleep(3)
    for node in application.nodes:
        application.kill(node)
    for node in application.nodes[:2]:
        node.start()
    application.order()
    application.check_books()
    claim("after a power cut that one board does not survive, the other two keep the limits")
    application.print_peak()
