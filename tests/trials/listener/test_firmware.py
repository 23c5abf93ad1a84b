"""The listener's TLS with the libraries of small devices, and with idle ones."""

import contextlib
import pathlib
import random
import socket
import ssl
import subprocess

import pytest
from authority import Authority, tls_key
from connection import Connection, dial
from device import CONNACK, CONNECT, PUBLISH, SUBACK, SUBSCRIBE, packet, text
from processes import PATIENCE_SECONDS, Bed, Node, claim, cluster_options, serving, until

LIBRARIES = {"mbedtls": ["-lmbedtls", "-lmbedx509", "-lmbedcrypto"], "bearssl": ["-lbearssl"]}
NO_LIMIT = 16_384
# A connection that has sent this byte is in the middle of its ClientHello.
HANDSHAKE = b"\x16"
VALUE = random.Random(1).randbytes(40_000)
REQUEST = packet(CONNECT, 0, text("MQTT") + b"\4\2\0\0" + text(""))
REQUEST += packet(SUBSCRIBE, 2, b"\0\1" + text("large") + b"\0")
ANSWER = packet(CONNACK, 0, b"\0\0") + packet(SUBACK, 0, b"\0\1\0")
ANSWER += packet(PUBLISH, 1, text("large") + VALUE)


def start_listener(bed: Bed, program: str, keys: str, *options: object) -> Node:
    module = f"kind: fogfun.mqtt.v1/listener\nspec: {{address: 127.0.0.1, {keys}, "
    module += tls_key("'${TLS}'") + "}\n"
    name = f"node{len(bed.processes)}"
    return Node(bed, program, name, bed.write(f"{name}.yaml", module), *options, ports=["TLS"])


class Firmware:
    def __init__(self, bed: Bed, program: str) -> None:
        self.bed = bed
        self.program = program
        self.authority = Authority(bed)
        for name, libraries in LIBRARIES.items():
            source = pathlib.Path(__file__).with_name(f"with_{name}.c")
            subprocess.run(["gcc", source, "-o", bed.directory / name, *libraries], check=True)
        self.node = self.start()

    def start(self, connections_max: int = 1_024) -> Node:
        keys = f"port: {self.bed.port()}, connectionsMax: {connections_max}"
        node = start_listener(self.bed, self.program, keys)
        until("the node serves", node.sessions)
        self.retain(node)
        return node

    def connect(self, node: Node) -> Connection:
        return Connection(dial(node.ports["TLS"], tls=self.authority.context()), "")

    def retain(self, node: Node) -> None:
        with self.connect(node) as client:
            assert client.publish("large", VALUE, retain=True)

    def read_with(self, library: str, node: Node, limit: int, trusted: object) -> None:
        with socket.create_connection(("127.0.0.1", node.ports["TLS"])) as stream:
            command = [self.bed.directory / library, stream.fileno(), limit, len(ANSWER), trusted]
            answer = subprocess.check_output(
                list(map(str, command)), input=REQUEST, pass_fds=[stream.fileno()], timeout=PATIENCE_SECONDS
            )
        assert answer == ANSWER, f"{library} with a limit of {limit} has read {answer[:40]!r}"

    def check_mbedtls(self) -> None:
        for limit in (NO_LIMIT, 4_096, 1_024):
            self.read_with("mbedtls", self.node, limit, self.authority.file)
        claim("mbedTLS reads a large value, without a limit and with one that the certificate fits into")

    def check_bearssl(self) -> None:
        modulus = self.bed.run("openssl", "x509", "-in", "server.pem", "-noout", "-modulus").stdout
        for limit in (NO_LIMIT, 2_048, 1_024, 512):
            self.read_with("bearssl", self.node, limit, modulus.removeprefix("Modulus="))
        claim("BearSSL reads it with Tasmota's cipher, with Tasmota's buffers and with those of 512 bytes")

    def check_unasked_limit(self) -> None:
        with dial(self.node.ports["TLS"], tls=self.authority.context()) as stream:
            stream.sendall(REQUEST)
            # Each read returns one record.
            assert all(0 < len(stream.recv(NO_LIMIT)) <= 1_024 for _ in range(20))
        claim("a client that asks for no limit gets its data in records of at most 1 KiB")

    def check_hang_up(self) -> None:
        dial(self.node.ports["TLS"]).close()
        self.retain(self.node)
        assert "tls-failed" not in self.node.ask("status", "--json")
        with dial(self.node.ports["TLS"]) as stream:
            stream.sendall(HANDSHAKE)
        until("the log names the handshake", lambda: "disconnected during the handshake" in self.node.log())
        claim("the log names a client that leaves its handshake, but no health check")

    def check_idle_connections(self) -> None:
        # The default memory has room for the TLS of about 550 connections.
        for node, count, sent in ((self.node, 600, HANDSHAKE), (self.start(connections_max=4), 8, b"")):
            with self.connect(node) as earlier, contextlib.ExitStack() as idle:
                for _ in range(count):
                    idle.enter_context(dial(node.ports["TLS"])).sendall(sent)
                    earlier.ping()
                self.retain(node)
                earlier.ping()
        claim("idle connections give their places to a new client, and a connected client keeps its own")

    def check_version_1(self) -> None:
        signed = ["-CA", self.authority.file, "-CAkey", "authority.key", "-out", "server.pem"]
        request = ["-new", "-key", "server.key", "-subj", "/CN=localhost"]
        # OpenSSL 3.2 and later write version 1 only with this option, which earlier ones lack.
        if self.bed.run("openssl", "req", "-x509v1", "-config", "/dev/null", *request, *signed).returncode:
            self.bed.run("openssl", "req", *request, "-out", "server.csr").check_returncode()
            self.bed.run("openssl", "x509", "-req", "-in", "server.csr", *signed).check_returncode()
        assert "Version: 1" in self.bed.run("openssl", "x509", "-in", "server.pem", "-text").stdout
        self.read_with("mbedtls", self.start(), NO_LIMIT, self.authority.file)
        assert "does not belong" in self.refusal("tls: {certificateFile: server.pem, keyFile: authority.key}")
        claim("a certificate of version 1 is served, but not with another key")

    def refusal(self, keys: str) -> str:
        module = self.bed.write("wrong.yaml", f"kind: fogfun.mqtt.v1/listener\nspec: {{{keys}}}\n")
        return str(self.bed.run(self.program, "check", module).stderr)

    def check_only_tls(self) -> None:
        assert "has no port" in self.refusal("port: off")
        cluster = cluster_options(self.bed, self.program, 3)
        boards = [start_listener(self.bed, self.program, "port: off", *options) for options in cluster]

        def all_serve() -> bool:
            for board in boards:
                self.retain(board)
            return True

        serving(boards)
        until("each board serves a client", all_serve, transient=(ConnectionError, ssl.SSLEOFError))
        sockets = self.bed.run("ss", "-Hltnp").stdout.splitlines()
        for board, options in zip(boards, cluster):
            addresses = [line.split()[3] for line in sockets if f"pid={board.process.pid}," in line]
            assert {int(it.rpartition(":")[2]) for it in addresses} == {board.ports["TLS"], options[-1]}
        claim("with `port: off`, three boards have no plain port, and each serves clients with TLS")


@pytest.mark.listener
@pytest.mark.needs("gcc", "libmbedtls-dev", "libbearssl-dev", "openssl", "iproute2")
def test_the_tls_libraries_of_small_devices_connect(bed, counting):
    firmware = Firmware(bed, counting)
    firmware.check_mbedtls()
    firmware.check_bearssl()
    firmware.check_unasked_limit()
    firmware.check_hang_up()
    firmware.check_idle_connections()
    firmware.check_version_1()
    firmware.check_only_tls()
