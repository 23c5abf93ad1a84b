"""What a home needs of its only broker, tried with real clients."""

import random
import resource
import socket
import ssl

import pytest
from authority import Authority, tls_key
from connection import Connection, dial
from counting import LOOPBACK, Counting
from paho.mqtt import client as mqtt
from processes import claim, skipped, until

ADA = ("ada", "correct horse")
LAMP = ("lamp", "grüße:1")
ACCESS = """
user ada
topic readwrite #
topic read $fogfun/#

user lamp
topic read lamp/#
"""
METRICS = """---
kind: fogfun.metrics.v1/mqtt
spec: {address: listener, node: home, interval: 1 s}
"""
# The one cipher suite that Tasmota offers by default.
TASMOTA_CIPHER = "ECDHE-RSA-AES128-GCM-SHA256"
LARGE_BYTES = 3_000_000
DISCONNECT = 14


def has_ipv6():
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


class Home:
    def __init__(self, bed, program):
        self.bed = bed
        self.authority = Authority(bed)
        self.tls_port = bed.port()
        bed.run("mosquitto_passwd", "-c", "-b", "users", *ADA).check_returncode()
        bed.run("mosquitto_passwd", "-H", "sha512", "-b", "users", *LAMP).check_returncode()
        bed.write("access.acl", ACCESS)
        keys = ['address: "::"' if has_ipv6() else LOOPBACK, tls_key(self.tls_port)]
        keys += ["usersFile: users", "accessFile: access.acl", f"packetBytesMax: {LARGE_BYTES + 1_000}"]
        # A write beyond the limit of file sizes then fails, as one to a full disk does.
        through = ["env", "--ignore-signal=XFSZ"]
        self.node = Counting(bed, program, keys=", ".join(keys), documents=METRICS, through=through)
        self.node.wait_until_serving()

    def connect(self, name, login=ADA, **options):
        return Connection(dial(self.node.port, **options), name, login=login)

    def connect_with_tls(self, name, context=None, **options):
        stream = dial(self.tls_port, tls=context or self.authority.context(), **options)
        return Connection(stream, name, login=ADA)

    def mosquitto(self, program, *options, port=None, login=ADA):
        there = ["-h", "127.0.0.1", "-p", port or self.node.port, "-u", login[0], "-P", login[1]]
        return self.bed.run(program, *there, "-q", 1, *options)

    def publish_with_paho(self, topic, payload, context):
        client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2)
        client.tls_set_context(context)
        client.username_pw_set(*ADA)
        client.connect("127.0.0.1", self.tls_port)
        record = client.publish(topic, payload, qos=2)
        until("paho has published", lambda: client.loop() == 0 and record.is_published(), pause=0.01)
        client.disconnect()

    def check_passwords(self):
        for login in (ADA, LAMP):
            self.mosquitto("mosquitto_sub", "-t", "lamp/set", "-E", login=login).check_returncode()
        refused = self.mosquitto("mosquitto_pub", "-t", "lamp/set", "-n", login=("ada", "wrong"))
        assert "Connection Refused" in refused.stderr, refused
        claim("both kinds of hashes of mosquitto_passwd admit the right password, and a wrong one is refused")

    def check_tls_versions(self):
        old = self.authority.context(ssl.TLSVersion.TLSv1_2)
        old.set_ciphers(TASMOTA_CIPHER)
        for version, context in (("TLSv1.2", old), ("TLSv1.3", self.authority.context())):
            with self.connect_with_tls("hears", context) as subscriber:
                assert subscriber.stream.version() == version
                subscriber.subscribe(f"out/{version}", 1)
                self.publish_with_paho(f"in/{version}", "7", context)
                assert subscriber.receive() == (f"out/{version}", b"1 7")
            options = ["--cafile", self.authority.file, "--tls-version", version.lower(), "-t", "version"]
            self.mosquitto("mosquitto_pub", *options, "-r", "-m", version, port=self.tls_port)
            heard = self.mosquitto("mosquitto_sub", *options, "-C", 1, "-W", 60, port=self.tls_port)
            assert heard.stdout == f"{version}\n", heard
        claim("paho and Mosquitto's clients use TLS 1.3, and TLS 1.2 with an RSA key and Tasmota's cipher")

    def check_plain_client_at_tls_port(self):
        plain = self.mosquitto("mosquitto_pub", "-t", "lamp/set", "-n", port=self.tls_port)
        assert plain.returncode != 0, plain
        until("status names the plain client", lambda: "does not speak TLS" in self.node.ask("status"))
        claim("a plain client at the TLS port is closed, and status says that it does not speak TLS")

    def check_large_record(self):
        value = random.randbytes(LARGE_BYTES)
        with self.connect_with_tls("slow", is_slow=True) as slow, self.connect_with_tls("source") as source:
            slow.subscribe("large", 1)
            assert source.publish("large", value, retain=True)
            # The slow reader has read nothing yet, and holds up no other client.
            assert source.publish("large", b"behind it")
            assert slow.receive() == ("large", value)
            assert slow.receive() == ("large", b"behind it")
        claim(f"with a raised packetBytesMax, {LARGE_BYTES} bytes reach a slow reader over TLS unchanged")
        self.node.crash()
        self.node.wait_until_serving()
        with self.connect("late") as late:
            late.subscribe("large", 1)
            assert late.receive() == ("large", value)
        claim("that record is still retained after a kill")

    def served_certificate(self):
        with self.connect_with_tls("new") as client:
            return client.stream.getpeercert(binary_form=True)

    def check_certificates(self):
        with self.connect_with_tls("old") as old:
            self.bed.write("server.pem", "-----BEGIN CERTIFICATE-----\nMIID")
            self.node.wait_for_event("certificate-unread")
            assert self.served_certificate() == self.authority.issued
            claim("a broken certificate raises an alarm, and leaves the old one in force")
            self.authority.issue()
            until("the certificate is renewed", lambda: self.served_certificate() == self.authority.issued)
            old.ping()
        claim("new clients get a renewed certificate without a restart, and old ones stay connected")

    def check_access_list(self):
        with self.connect("ada") as ada, self.connect("lamp", LAMP) as lamp:

            def heard_by_lamp():
                """The last record is allowed by both lists, and shows that the others have been decided."""
                for topic in ("lamp/set", "door/set", "lamp/end"):
                    assert ada.publish(topic, b"on")
                return [topic for topic, _ in iter(lamp.receive, ("lamp/end", b"on"))]

            lamp.subscribe("+/+", 1)
            assert not lamp.publish("state", b"on")
            assert heard_by_lamp() == ["lamp/set"]
            self.bed.write("next.acl", ACCESS + "topic deny lamp/set\ntopic read door/#\ntopic write state\n")
            (self.bed.directory / "next.acl").replace(self.bed.directory / "access.acl")
            until("the lamp may write", lambda: lamp.publish("state", b"on"))
            assert heard_by_lamp() == ["door/set"]
        claim("a changed access list grants and withdraws rights of a client that stays connected")

    def check_removed_user(self):
        guest = ("guest", "for a day")
        self.bed.run("mosquitto_passwd", "-b", "users", *guest).check_returncode()
        with self.connect("ada") as ada, self.connect("guest", guest) as removed:
            self.bed.run("mosquitto_passwd", "-D", "users", "guest").check_returncode()
            self.node.wait_for_event("client-revoked")
            assert removed.stream.recv(1)[0] >> 4 == DISCONNECT
            ada.ping()
        claim("a new user gets in at once, and a removed one is disconnected while the others stay")

    def check_addresses(self):
        if not has_ipv6():
            skipped('this machine has no IPv6; `address: "::"` was NOT tried')
            return
        with self.connect("four") as four, self.connect("six", host="::1") as six:
            with self.connect_with_tls("six-tls", host="::1") as source:
                four.subscribe("news")
                six.subscribe("news")
                source.send("news", b"hello")
                assert four.receive() == six.receive() == ("news", b"hello")
            clients = self.node.ask("status", "--json")
            assert "::ffff:" not in clients, "status shows an IPv4 client with an IPv6 address"
        claim('`address: "::"` serves IPv4 and IPv6')

    def check_metrics(self):
        online = self.mosquitto("mosquitto_sub", "-t", "$fogfun/home/status", "-C", 1, "-W", 60)
        assert online.stdout == "online\n", online
        with self.connect("watches") as watcher:
            watcher.subscribe("$fogfun/home/functions_in_total/counting/count")
            assert watcher.publish("in/metrics", b"1")
            before = int(watcher.receive()[1])
            assert watcher.publish("in/metrics", b"2")
            assert int(watcher.receive()[1]) > before
        claim("metrics with `address: listener` reach a subscriber, and follow the functions")

    def limit_files(self, bytes_max):
        resource.prlimit(self.node.process.pid, resource.RLIMIT_FSIZE, (bytes_max, resource.RLIM_INFINITY))

    def check_full_disk(self):
        with self.connect("sensor") as sensor, self.connect("lamp") as lamp:
            lamp.subscribe("hall/set")
            lamp.subscribe("out/disk", 1)
            self.limit_files(0)
            sensor.send("in/disk", b"1", 1)
            until("status names the failed write", lambda: "File too large" in self.node.ask("status"))
            with self.connect_with_tls("switch") as switch, self.connect("newcomer") as newcomer:
                newcomer.subscribe("hall/set")
                for number in range(100):
                    value = b"%d" % number
                    switch.send("hall/set", value, retain=number % 2 == 1)
                    assert lamp.receive() == newcomer.receive() == ("hall/set", value)
            # This fails if a PUBACK comes first.
            sensor.ping()
            claim("while no write succeeds, clients connect and QoS 0 passes, but nothing is acknowledged")
            self.limit_files(resource.RLIM_INFINITY)
            assert sensor.acknowledgement()
            assert lamp.receive() == ("out/disk", b"1 1")
        claim("when writes succeed again, the waiting record is acknowledged and counted")


@pytest.mark.listener
@pytest.mark.needs("mosquitto", "mosquitto-clients", "openssl", "iproute2")
@pytest.mark.namespaces("--net", "--map-root-user")
def test_the_listener_can_be_the_only_broker_of_a_home(bed, counting):
    home = Home(bed, counting)
    home.check_passwords()
    home.check_tls_versions()
    home.check_plain_client_at_tls_port()
    home.check_large_record()
    home.check_certificates()
    home.check_access_list()
    home.check_removed_user()
    home.check_addresses()
    home.check_metrics()
    home.check_full_disk()
