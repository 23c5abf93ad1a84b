"""The other side of an HTTP egress, on loopback: two real databases, a service that honours
`Idempotency-Key`, and a relay that loses their answers."""

import collections
import contextlib
import http.server
import json
import socket
import threading
import urllib.parse
import urllib.request

from processes import PATIENCE_SECONDS, until

# Debian's build and the makers' own have opposite keys for the report of usage.
INFLUXDB = """
reporting-enabled = false
reporting-disabled = true
bind-address = "127.0.0.1:{backup_port}"
[meta]
dir = "influxdb/meta"
[data]
dir = "influxdb/data"
wal-dir = "influxdb/wal"
[monitor]
store-enabled = false
[http]
bind-address = "127.0.0.1:{port}"
"""
WITHOUT_PROXY = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def fetch(port, path, body=None, headers=None, timeout=PATIENCE_SECONDS):
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", body, headers or {})
    with WITHOUT_PROXY.open(request, timeout=timeout) as answer:
        return answer.read().decode()


def in_background(target, *arguments):
    threading.Thread(target=target, args=arguments, daemon=True).start()


class Database:
    """A server's process. Its `numbers()` returns each sensor's values of `number`, oldest first."""

    def __init__(self, bed, name, port, command):
        self.bed = bed
        self.name = name
        self.port = port
        self.command = command
        self.start()

    def start(self):
        self.process = self.bed.start(self.name, *self.command)
        until(f"{self.name} answers", lambda: fetch(self.port, "/ping") == "", transient=[OSError])

    def restart(self, signal):
        self.process.send_signal(signal)
        self.process.wait()
        self.start()


class InfluxDb(Database):
    def __init__(self, bed):
        port = bed.port()
        settings = bed.write("influxdb.conf", INFLUXDB.format(port=port, backup_port=bed.port()))
        super().__init__(bed, "InfluxDB", port, ["influxd", "-config", settings])
        self.query("CREATE DATABASE trial")

    def query(self, text):
        form = urllib.parse.urlencode({"db": "trial", "q": text}).encode()
        return json.loads(fetch(self.port, "/query", form))["results"][0].get("series", [])

    def numbers(self):
        found = self.query("SELECT number FROM readings GROUP BY sensor")
        return {series["tags"]["sensor"]: [number for _, number in series["values"]] for series in found}


class VictoriaMetrics(Database):
    def __init__(self, bed):
        port = bed.port()
        options = [f"-httpListenAddr=127.0.0.1:{port}", "-storageDataPath=victoria"]
        options.append("-dedup.minScrapeInterval=1ms")
        super().__init__(bed, "VictoriaMetrics", port, ["victoria-metrics", *options])

    def numbers(self):
        fetch(self.port, "/internal/force_flush")
        points = collections.defaultdict(list)
        export = fetch(self.port, "/api/v1/export?match[]=readings_number&end=2100-01-01T00:00:00Z")
        for line in export.splitlines():
            block = json.loads(line)
            points[block["metric"]["sensor"]] += zip(block["timestamps"], block["values"], strict=True)
        return {sensor: [number for _, number in sorted(found)] for sensor, found in points.items()}


class KeyedService:
    """Counts the first request with each key, and notes which requests repeat a key."""

    def __init__(self):
        self.counted = {}
        self.repeats = []
        self.lock = threading.Lock()
        service = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self):
                length = int(self.headers["content-length"])
                body = self.rfile.read(length)
                if len(body) == length:
                    service.note(self.headers["idempotency-key"], (self.path, body))
                    self.send_response(204)
                    self.end_headers()

            def handle(self):
                with contextlib.suppress(ConnectionError):
                    super().handle()

            def log_message(self, *_):
                pass

        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.port = server.server_port
        in_background(server.serve_forever)

    def note(self, key, request):
        with self.lock:
            if key in self.counted:
                self.repeats.append((key, request))
            else:
                self.counted[key] = request

    def numbers(self):
        """Returns the numbers of the counted requests by sensor, in the order of their arrival."""
        numbers = collections.defaultdict(list)
        with self.lock:
            for path, body in self.counted.values():
                numbers[urllib.parse.unquote(path[1:])].append(json.loads(body)["fields"]["number"])
        return numbers


class Relay:
    """Passes bytes to a server unchanged. It can withhold the answers, so that a fault comes at the worst
    moment: the server has carried out a request, and the node does not know that."""

    def __init__(self, server_port):
        self.server_port = server_port
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.is_withholding = False
        self.withheld = []
        self.lock = threading.Lock()
        in_background(self.accept)

    @contextlib.contextmanager
    def losing_answers(self):
        """No answer passes within this block. At its end, each connection that has lost one is cut."""
        self.is_withholding = True
        yield
        with self.lock:
            self.is_withholding = False
            while self.withheld:
                cut(self.withheld.pop())

    def accept(self):
        while True:
            in_background(self.serve, self.listener.accept()[0])

    def serve(self, node):
        address = ("127.0.0.1", self.server_port)
        with contextlib.suppress(OSError), socket.create_connection(address) as server:
            in_background(self.pass_requests, node, server)
            while answer := server.recv(65_536):
                with self.lock:
                    if self.is_withholding:
                        self.withheld.append(node)
                    else:
                        node.sendall(answer)
        cut(node)
        node.close()

    def pass_requests(self, node, server):
        with contextlib.suppress(OSError):
            while request := node.recv(65_536):
                server.sendall(request)
        cut(server)


def cut(stream):
    with contextlib.suppress(OSError):
        stream.shutdown(socket.SHUT_RDWR)
