"""A hub of three boards and three sites keep exact books both ways.

Each has a network namespace. `north` has one session. `south` goes through nginx with wss://, and changes to
one session in an outage. `east` comes late, and keeps a session for each direction. The trial reaches each
site on its local side, which no cut touches. The seed draws the faults, not their timing.
"""

import json
import random
import shutil
import time
from pathlib import Path

import pytest
from authority import Authority
from connection import Connection, dial
from processes import Node, claim, kill, serving, until
from rack import ADDRESSES, Board, build_network, drop_at_switch, plug_in, run
from runner.namespaces import isolated
from runner.selection import unless_short

SITES = {"north": "10.88.0.11", "south": "10.88.0.12", "east": "10.88.0.13"}
PROXY = "10.88.0.20"
BATCH = 200
# A day of ten values a minute.
BACKLOG = 14_400
SESSION_EXPIRY_SECONDS = 3
APP = "kind: fogfun.python.v1/app\nspec: {file: app.py}\n---\n"
HUB = """kind: fogfun.mqtt.v1/listener
spec:
  address: 0.0.0.0
  usersFile: users
  accessFile: access
  webSocket: true
  sessionExpiry: EXPIRY s
  sessions:
"""
SESSIONS = """    - {clientId: SITE-trial-hub, user: SITE, topics: [down/SITE]}
    - {clientId: SITE-trial-out, user: SITE}
"""
ACCESS = "user trial\ntopic #\npattern write up/%u\npattern read down/%u\n"
SITE = """kind: fogfun.mqtt.v1/listener
spec: {address: 0.0.0.0, anonymous: true}
---
kind: fogfun.mqtt.v1/ingress
spec: {id: trial/hub, keepAlive: 4 s}
---
kind: fogfun.mqtt.v1/broker
spec: {name: hub, user: "${SITE}", passwordFile: "${SITE}.password", PLACE}
"""
OWN_SESSION = """---
kind: fogfun.mqtt.v1/egress
spec: {id: trial/out, keepAlive: 4 s}
"""
NGINX = """daemon off; master_process off; pid nginx.pid; error_log stderr;
events {}
http {
  access_log off;
  client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
  upstream boards { SERVERS }
  server {
    listen 443 ssl; ssl_certificate server.pem; ssl_certificate_key server.key;
    location /mqtt {
      proxy_pass http://boards; proxy_http_version 1.1; proxy_connect_timeout 1s; proxy_read_timeout 1d;
      proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;
    }
  }
}
"""


def password(bed, user):
    return (bed.directory / f"{user}.password").read_text()


def order(host, name, last, login=()):
    """Has one end send the numbers up to `last`, and returns its books."""

    def attempt():
        with Connection(dial(1883, host=host), "trial", login=login) as client:
            client.subscribe(f"books/{name}", 1)
            client.publish(f"order/{name}", b"%d" % last)
            books = json.loads(client.receive()[1])
            return books if books["sent"] == last else None

    return until(f"{host} answers for {name}", attempt, transient=(OSError,))


def write_module(bed, name, *, has_one_session):
    keys = (
        "address: 'wss://proxy/mqtt', caFile: authority.pem" if name == "south" else "address: 'mqtt://hub'"
    )
    if has_one_session:
        return bed.write(f"{name}.yaml", APP + SITE.replace("PLACE", f"{keys}, oneSession: true"))
    return bed.write(f"{name}.yaml", APP + SITE.replace("PLACE", keys) + OWN_SESSION)


class Site(Node):
    def __init__(self, bed, program, name):
        self.sent_up, self.sent_down = 0, 0
        self.first_down, self.runs_of_old_cards = 1, []
        module = write_module(bed, name, has_one_session=name == "north")
        through = ["nsenter", f"--net=/run/netns/{name}", "env", f"SITE={name}"]
        super().__init__(bed, program, name, module, "--board", "site.toml", through=through)

    def books(self):
        """The answer needs the site's listener, function and disk, as its local control does."""
        return order(SITES[self.name], self.name, self.sent_up)

    def waiting(self):
        return sum(session["outbox_entries"] for session in self.sessions().values())


class Trial:
    def __init__(self, bed, program, seed):
        self.bed, self.random = bed, random.Random(seed)
        for user in ["trial", *SITES]:
            made = bed.run(program, "passwd", "--file", "users", "--random", user)
            bed.write(f"{user}.password", made.stdout.split()[-1])
        bed.write("access", ACCESS)
        bed.write("site.toml", "invocation_max_ms = 2000\n")
        shutil.copy(Path(__file__).with_name("sites_app.py"), bed.directory / "app.py")
        sessions = "".join(SESSIONS.replace("SITE", name) for name in SITES)
        module = bed.write("hub.yaml", APP + HUB.replace("EXPIRY", str(SESSION_EXPIRY_SECONDS)) + sessions)
        bed.run(program, "cluster", "key", "cluster.key").check_returncode()
        self.boards = [Board(bed, program, number, module, "cluster.key") for number in range(len(ADDRESSES))]
        Authority(bed, "proxy")
        servers = " ".join(f"server {address}:1883 max_fails=0;" for address in ADDRESSES)
        settings = bed.write("nginx.conf", NGINX.replace("SERVERS", servers))
        self.nginx_command = [
            "nsenter",
            "--net=/run/netns/proxy",
            "nginx",
            "-p",
            bed.directory,
            "-c",
            settings,
        ]
        self.nginx = bed.start("nginx", *self.nginx_command)
        cut("east")
        self.sites = [Site(bed, program, name) for name in SITES]

    def books_at_hub(self, site):
        login = ("trial", password(self.bed, "trial"))
        return order(self.host, site.name, site.sent_down, login)

    def declared(self):
        workers = serving(self.boards).status()["workers"]
        sessions = (it for worker in workers for it in worker["sessions"])
        listener = next(it["listener"] for it in sessions if it.get("listener"))
        return {session["id"]: session for session in listener["declared"]}

    def send(self, sites, count=BATCH):
        """Returns while the numbers are still on their way."""
        self.host = serving(self.boards).address
        for site in sites:
            site.sent_up += count
            site.sent_down += count
            site.books()
            self.books_at_hub(site)

    def balance(self, sites, what):
        self.host = serving(self.boards).address
        for site in sites:
            up = [*site.runs_of_old_cards, [1, site.sent_up]]
            expect_runs(f"{site.name} has all", site.books, [[site.first_down, site.sent_down]])
            expect_runs(f"the hub has all of {site.name}", lambda site=site: self.books_at_hub(site), up)
        claim(f"{what}: " + ", ".join(f"{it.name} {it.sent_up} up and {it.sent_down} down" for it in sites))

    def check_faults(self):
        connected = self.sites[:2]
        self.send(self.sites)
        self.balance(connected, "over mqtt:// and through nginx")
        faults = [Site.crash, self.cut_site, self.take_over, self.restart_nginx] * 2
        self.random.shuffle(faults)
        for fault in faults:
            self.random.shuffle(connected)
            self.send(connected)
            fault(connected[-1])
        self.balance(connected, "through two kills, cuts, takeovers and restarts of nginx")

    def cut_site(self, site):
        cut("east", site.name)
        self.wait_until_away([site])
        cut("east")

    def take_over(self, _site):
        board = next(board for board in self.boards if board.address == self.host)
        board.kill()
        serving(self.boards)
        board.start()

    def restart_nginx(self, _site):
        kill(self.nginx)
        self.nginx = self.bed.start("nginx", *self.nginx_command)

    def wait_until_away(self, sites):
        ids = [f"{site.name}-trial-{it}" for site in sites for it in ("hub", "out")]

        def are_away():
            declared = self.declared()
            return all(declared[id].get("away_since_ms") is not None for id in ids)

        until("the hub misses the sites", are_away, pause=0.5, transient=(KeyError, StopIteration))

    def check_first_connection(self):
        waiting = self.declared()["east-trial-hub"]
        assert (waiting["has_connected"], waiting["queued"]) == (False, BATCH), waiting
        cut()
        self.balance(self.sites[2:], "a site that connects for the first time")

    def check_long_outage(self):
        self.send(self.sites)
        cut(*SITES)
        self.wait_until_away(self.sites)
        self.send(self.sites)
        self.take_over(None)
        time.sleep(2 * SESSION_EXPIRY_SECONDS)
        self.send(self.sites)
        cut()
        self.balance(self.sites, "an outage beyond sessionExpiry, with a takeover and local control in it")

    def check_backlog(self):
        north, south = self.sites[:2]
        self.send([north, south])
        cut("north", "south")
        self.wait_until_away([north, south])
        for _ in range(BACKLOG // 1_200):
            self.send([north], 1_200)
        self.send([south])
        write_module(self.bed, "south", has_one_session=True)
        south.crash()
        until("north says that the hub is away", lambda: "no connection" in north.ask("status"), pause=1)
        cut()
        until("the backlog has begun to drain", lambda: north.waiting() < BACKLOG, pause=0.1)
        north.crash()
        self.take_over(None)
        self.balance(
            [north, south], "a day's backlog with a kill and a takeover, and a change to one session"
        )
        for site in (north, south):
            until("all is well", lambda site=site: site.ask("status").startswith("All is well"), pause=1)
        declared = self.declared()
        assert not declared["north-trial-out"]["has_connected"], declared
        assert declared["south-trial-out"]["away_since_ms"] is not None, declared

    def check_new_card(self, site):
        until("the hub's queue is empty", lambda: not self.declared()[f"{site.name}-trial-hub"]["queued"])
        kill(site.process)
        shutil.rmtree(self.bed.directory / site.name)
        site.runs_of_old_cards.append([1, site.sent_up])
        site.sent_up = BATCH
        site.first_down = site.sent_down + 1
        site.sent_down += BATCH
        self.books_at_hub(site)
        site.start()
        self.balance([site], "a new card finds its queue")


def cut(*names):
    """Cuts these sites off from the hub and the proxy, and reconnects the others."""
    drop_at_switch(["forward"] if names else [], "{" + ", ".join(SITES[name] for name in names) + "}")


def expect_runs(what, books, expected):
    def is_balanced():
        runs = books()["runs"]
        assert len(runs) <= len(expected), f"numbers are lost, repeated or out of order: {runs}"
        return runs == expected

    until(what, is_balanced, pause=0.5)


@pytest.mark.sites
@pytest.mark.root
@pytest.mark.needs("iproute2", "nftables", "nginx-light", "openssl")
@pytest.mark.parametrize("seed", [1, *unless_short(2, 3, 4, 5)])
@isolated
def test_a_hub_and_its_sites_keep_exact_books(bed, fogfun, seed):
    build_network()
    for name, address in [*SITES.items(), ("proxy", PROXY)]:
        plug_in(name, address)
    hosts = "".join(f"{address} hub\n" for address in ADDRESSES) + f"{PROXY} proxy\n127.0.0.1 localhost\n"
    # The trial has a mount namespace of its own.
    run("mount", "--bind", str(bed.write("hosts", hosts)), "/etc/hosts")
    trial = Trial(bed, fogfun, seed)
    trial.check_faults()
    trial.check_first_connection()
    trial.check_long_outage()
    trial.check_backlog()
    trial.check_new_card(trial.sites[0])
    trial.check_new_card(trial.sites[2])
