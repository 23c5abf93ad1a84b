"""MQTT.js in Chromium and paho use WebSocket, plain and with TLS, while nodes are killed."""

import os
import shutil
import sys

import pytest
from authority import Authority, tls_key
from counting import LOOPBACK, MODULE, Counting
from processes import Node, claim, cluster_options, kill, serving, until
from runner.namespaces import OWN_PROCESSES
from test_clients import HERE, Route, Trial

KILLS = 3
# The trial has a network namespace of its own, so these ports are free.
PAGE_PORT, WEB_SOCKET_PORT = 8080, 9001
OWN_PAGE, FOREIGN_PAGE = f"http://localhost:{PAGE_PORT}", f"http://127.0.0.1:{PAGE_PORT}"


def tls_port(port):
    return port + 10_000


def open_page(route, url, origin=OWN_PAGE):
    return [
        route.start("node", HERE / "with_browser.js", url, route.protocol, route.qos, route.name, origin)
    ] * 2


def browser(route, port):
    return open_page(route, f"ws://127.0.0.1:{port}/mqtt")


def browser_at_9001(route, _port):
    return open_page(route, f"ws://127.0.0.1:{WEB_SOCKET_PORT}")


def browser_with_tls(route, port):
    return open_page(route, f"wss://127.0.0.1:{tls_port(port)}")


def foreign_page(route, port):
    return open_page(route, f"ws://127.0.0.1:{port}", FOREIGN_PAGE)


def paho(route, port, scheme="ws"):
    arguments = [port, route.protocol, route.qos, route.name, scheme]
    return [route.start(sys.executable, HERE / "with_paho.py", *arguments)] * 2


def paho_with_tls(route, port):
    return paho(route, tls_port(port), "wss")


def keys(port, all_ports, more=""):
    """paho names the server as its origin."""
    of_paho = [
        it for own in all_ports for it in (f"http://127.0.0.1:{own}", f"https://127.0.0.1:{tls_port(own)}")
    ]
    return f"{LOOPBACK}, {tls_key(tls_port(port))}, webSocket: {{{more}origins: {[OWN_PAGE, *of_paho]}}}"


class Boards:
    """Three boards on loopback. They share a module, in which the ports are variables."""

    def __init__(self, bed, program):
        ports = [bed.port() for _ in range(3)]
        own_keys = keys(0, ports).replace(str(tls_port(0)), "'${TLS}'", 1)
        module = bed.write("boards.yaml", MODULE.replace("PORT", "'${PLAIN}'").replace(LOOPBACK, own_keys))
        nodes = {}
        for port, options in zip(ports, cluster_options(bed, program, 3)):
            through = ["env", f"PLAIN={port}", f"TLS={tls_port(port)}"]
            nodes[port] = Node(bed, program, f"board-{port}", module, *options, through=through)
        self.active = serving(nodes.values())
        self.port, self.other_port = (port for port in ports if nodes[port] is not self.active)

    def crash(self):
        self.active.kill()


def check_books(trial):
    for route in trial.routes:
        route.books.check(trial.published)
        for process in route.processes:
            process.stdin.close()
            kill(process)


def check_one_node(bed, program):
    port = bed.port()
    node = Counting(bed, program, keys=keys(port, [port], f"port: {WEB_SOCKET_PORT}, "), port=port)
    cases = [(browser_at_9001, "311"), (browser_with_tls, "5"), (paho, "5"), (paho_with_tls, "311")]
    foreign = Route(bed, port, foreign_page, "311", 2)
    foreign.publish([1])
    trial = Trial(bed, node, [Route(bed, port, *case, 2) for case in cases])
    until(
        "the foreign page is refused",
        lambda: "Not authorized" in (bed.directory / f"{foreign.name}.log").read_text(),
    )
    assert f"`{FOREIGN_PAGE}`" in (bed.directory / "node.log").read_text()
    assert not foreign.read().is_subscribed and foreign.name not in node.ask(
        "state", "list", "counting/count"
    )
    kill(foreign.publisher)
    claim("a page of another origin is refused, and the log names it")
    kills = 0
    while kills < KILLS:
        kills += trial.kill_under_load()
    check_books(trial)
    kill(node.process)
    claim(
        f"Chromium and paho, with ws:// and wss://, have {trial.published} records once after {KILLS} kills"
    )


def check_standbys(bed, program):
    boards = Boards(bed, program)
    cases = [(boards.port, browser, "5"), (boards.port, paho_with_tls, "5")]
    cases += [(boards.other_port, browser_with_tls, "311"), (boards.other_port, paho, "311")]
    trial = Trial(bed, boards, [Route(bed, *case, 2) for case in cases])
    trial.kill_under_load()
    check_books(trial)
    claim(f"through standbys they have {trial.published} records once, across a takeover")


@pytest.mark.web_socket
@pytest.mark.needs("chromium", "mosquitto-clients", "openssl", "iproute2")
@pytest.mark.namespaces("--net", "--map-root-user", *OWN_PROCESSES)
def test_clients_over_web_socket_keep_exact_books(bed, counting, node_modules):
    os.environ["CHROMIUM"] = shutil.which("chromium")
    Authority(bed)
    pages = node_modules / "mqtt/dist"
    bed.start("pages", sys.executable, "-m", "http.server", "--bind", "127.0.0.1", "-d", pages, PAGE_PORT)
    check_one_node(bed, counting)
    check_standbys(bed, counting)
