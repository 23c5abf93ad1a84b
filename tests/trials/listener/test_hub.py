"""A hub of three boards knows its five real sites and 2,000 light ones.

Each fault must be named at the hub within a minute, and go away when it is mended. Numbers travel both ways
meanwhile, and the books must be exact. `south` has a session for each direction, and the others have one.
"""

import json
import os
import shutil
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
from connection import Connection, dial
from light_sites import LightSite, LightSites, lines_of_users, names
from processes import Bed, Node, claim, serving, until
from rack import ADDRESSES, Board, build_network, drop_at_switch, drop_data_for, plug_in, run
from runner.namespaces import isolated
from test_sites import ACCESS, APP, expect_runs, order, password

HOSTS = ["north", "south", "east", "west", "late", "clone"]
ADDRESS_OF = {host: f"10.88.0.{11 + number}" for number, host in enumerate(HOSTS)}
LIGHT_SITES = 2_000
BATCH = 50
NAMED_WITHIN_SECONDS = 60
AWAY_MAX_SECONDS = 40
HUB = f"""kind: fogfun.mqtt.v1/listener
spec:
  address: 0.0.0.0
  usersFile: users
  accessFile: access
  sites:
    except: trial
    awayMax: {AWAY_MAX_SECONDS} s
    sessions:
      - {{clientId: "%u-trial-hub", topics: ["down/%u"]}}
      - {{clientId: "%u-trial-out"}}
"""
SITE = """kind: fogfun.mqtt.v1/listener
spec: {address: 0.0.0.0, anonymous: true}
---
kind: fogfun.mqtt.v1/broker
spec:
  name: hub
  address: mqtt://hub
  user: ${SITE}
  passwordFile: ${SITE}.password
  oneSession: ${ONE_SESSION}
  report: true
"""


class Site(Node):
    def __init__(self, bed: Bed, program: str, host: str, user: str) -> None:
        self.user = user
        self.sent_up = 0
        self.sent_down = 0
        variables = [f"SITE={user}", f"ONE_SESSION={str(user != 'south').lower()}"]
        through = ["nsenter", f"--net=/run/netns/{host}", "env", *variables]
        super().__init__(bed, program, host, "site.yaml", through=through)

    def books(self) -> Any:
        return order(ADDRESS_OF[self.name], self.user, self.sent_up)

    def is_connected(self) -> bool:
        return bool(self.sessions().get("trial/hub", {}).get("connection") == "connected")


class Trial:
    def __init__(self, bed: Bed, program: str) -> None:
        self.bed = bed
        self.program = program
        bed.write("users", lines_of_users(names(LIGHT_SITES)))
        for user in ["trial", *HOSTS[:4]]:
            self.add_user(user)
        bed.write("access", ACCESS)
        bed.write("site.yaml", APP + SITE)
        shutil.copy(Path(__file__).with_name("sites_app.py"), bed.directory / "app.py")
        module = bed.write("hub.yaml", APP + HUB)
        bed.run(self.program, "cluster", "key", "cluster.key").check_returncode()
        key = bed.directory / "cluster.key"
        self.boards = [
            Board(bed, self.program, it, module, key, "--board", "server") for it in range(len(ADDRESSES))
        ]
        self.active = serving(self.boards, pause=1)
        (bed.directory / "east").mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", str(bed.directory / "east"))
        self.sites = {host: Site(bed, program, host, host) for host in HOSTS[:4]}
        self.light = LightSites([LightSite(name) for name in names(LIGHT_SITES)], ADDRESSES, 1883, None)
        self.rounds = 0

    def add_user(self, user: str) -> None:
        made = self.bed.run(self.program, "passwd", "--file", "users", "--random", user)
        self.bed.write(f"{user}.password", made.stdout)

    def login(self) -> tuple[str, str]:
        return "trial", password(self.bed, "trial").strip()

    def table(self) -> Any:
        self.light.check()
        return json.loads(self.active.ask("sites", "--json") or '{"summary": "", "sites": []}')

    def expect_all_well(self, what: str) -> None:
        count = LIGHT_SITES + len(self.sites)
        summary = f"{count:,} of {count:,} sites are well"
        begin = time.monotonic()
        until(f"{summary} {what}", lambda: self.table()["summary"] == summary, pause=2)
        claim(f"{summary} {what}, after {time.monotonic() - begin:.0f} s")
        assert summary in self.active.ask("status")

    def expect_named(self, name: str, kind: str, words: str, seconds: int = NAMED_WITHIN_SECONDS) -> None:
        def is_named() -> bool:
            sick = [site for site in self.table()["sites"] if site["health"] == "sick"]
            return [(it["name"], it["problems"][0]["kind"], words in it["detail"]) for it in sick] == [
                (name, kind, True)
            ]

        begin = time.monotonic()
        until(f"the hub names only {name}", is_named, seconds=seconds, pause=2)
        claim(f"the hub names {name} ({kind}) after {time.monotonic() - begin:.0f} s")
        assert f"The site `{name}`" in self.active.ask("status", "--all")
        self.bed.run(self.program, "status", "--healthy", "--data", self.active.name).check_returncode()

    def books_at_hub(self, site: Site) -> Any:
        return order(self.active.address, site.user, site.sent_down, self.login())

    def send_down(self, site: Site) -> None:
        site.sent_down += BATCH
        self.books_at_hub(site)

    def send(self, *, but: Sequence[str] = ()) -> None:
        """Returns while the numbers are still on their way. The sites in `but` only get some."""
        for site in self.sites.values():
            self.send_down(site)
            if site.name not in but:
                site.sent_up += BATCH
                site.books()

    def send_to_all(self) -> None:
        self.rounds += 1
        self.light.send_next()
        self.books_of_light_sites()
        self.send()

    def books_of_light_sites(self) -> list[Any]:
        with Connection(dial(1883, host=self.active.address), "trial", login=self.login()) as client:
            client.subscribe("books/#", 0)
            books = []
            for first in range(0, LIGHT_SITES, 100):
                for site in self.light.sites[first : first + 100]:
                    client.send(f"order/{site.user}", b"%d" % self.rounds)
                books += [json.loads(client.receive()[1]) for _ in self.light.sites[first : first + 100]]
            return books

    def check_new_site(self) -> None:
        self.send_to_all()
        self.add_user("late")
        order(self.active.address, "late", BATCH, self.login())
        late = next(site for site in self.table()["sites"] if site["name"] == "late")
        assert (late["health"], late["queued"]) == ("unknown", BATCH), late
        self.sites["late"] = Site(self.bed, self.program, "late", "late")
        self.sites["late"].sent_down = BATCH
        self.expect_all_well("with one that `passwd` has added under traffic")

    def check_full_disk(self) -> None:
        east = self.sites["east"]
        filler = self.bed.directory / "east" / "filler"
        self.bed.run("dd", "if=/dev/zero", f"of={filler}", "bs=64k")

        def write_more() -> bool:
            """The log has room of its own, which has to be used up first."""
            with dial(1883, host=ADDRESS_OF["east"]) as stream:
                stream.settimeout(2)
                Connection(stream, "filler").publish("filler", os.urandom(500_000), retain=True)
            return False

        until(
            "east cannot write", lambda: "Stalled" in east.ask("status") or write_more(), transient=(OSError,)
        )
        self.expect_named("east", "site-alarm", "Cannot write to storage")
        self.send(but=["east"])
        filler.unlink()
        self.expect_all_well("when the disk has room again")

    def check_dead_site(self) -> None:
        self.send()
        self.sites["west"].kill()
        self.send(but=["west"])
        self.expect_named("west", "site-away", "has been offline", AWAY_MAX_SECONDS + 10)
        self.sites["west"].start()
        self.expect_all_well("when the site runs again")

    def check_clone(self) -> None:
        north = self.sites["north"]
        north.freeze()
        shutil.copytree(
            self.bed.directory / "north",
            self.bed.directory / "clone",
            ignore=shutil.ignore_patterns("*.sock"),
        )
        north.thaw()
        clone = Site(self.bed, self.program, "clone", "north")
        self.send()
        self.expect_named("north", "site-runs-twice", f"{ADDRESS_OF['north']} and {ADDRESS_OF['clone']}")
        self.send()
        assert "another board runs as this site" in " ".join(clone.ask("status").split())
        clone.kill()
        self.expect_all_well("when the clone has stopped")

    def check_clone_in_an_outage(self) -> None:
        """A second board has the session while records of the first lack their acknowledgements."""
        north = self.sites["north"]
        self.check_books_of(north)
        drop_data_for(ADDRESS_OF["north"])
        north.sent_up += BATCH
        north.books()
        self.check_books_of(north)
        drop_at_switch(["forward"], ADDRESS_OF["north"])
        shutil.rmtree(self.bed.directory / "clone")
        clone = Site(self.bed, self.program, "clone", "north")
        until("the clone has the session", clone.is_connected)
        clone.kill()
        # The old connection would still bring the acknowledgements.
        until("north gives its connection up", lambda: not north.is_connected(), pause=1)
        drop_at_switch([], ADDRESS_OF["north"])
        self.send()
        self.expect_named("north", "site-runs-twice", "and both used its session")
        self.check_books_of(north)
        claim("records in flight count once, although a clone has had the session")

    def check_takeover(self) -> None:
        self.send_to_all()
        old = self.active
        old.kill()
        self.active = serving(self.boards, pause=1)
        old.start()
        self.expect_all_well("at the next active board")
        self.send_to_all()

    def check_books_of(self, site: Site) -> None:
        expect_runs(f"{site.name} has all", site.books, [[1, site.sent_down]])
        expect_runs(f"the hub has all of {site.name}", lambda: self.books_at_hub(site), [[1, site.sent_up]])
        assert not json.loads(site.ask("dlq", "list", "--json"))["letters"]

    def check_books(self) -> None:
        for site in self.sites.values():
            self.check_books_of(site)
        numbers = list(range(1, self.rounds + 1))
        until("the light sites have all", lambda: all(site.received == numbers for site in self.light.sites))
        books = [{"sent": self.rounds, "runs": [[1, self.rounds]]}] * LIGHT_SITES
        until("the hub has all of the light sites", lambda: self.books_of_light_sites() == books, pause=2)
        claim("every number has arrived once and in order, in both directions")


@pytest.mark.hub
@pytest.mark.root
@pytest.mark.needs("iproute2", "nftables", "openssl")
@isolated
def test_a_hub_names_the_faults_of_its_sites(bed: Bed, fogfun: str) -> None:
    build_network()
    for host, address in ADDRESS_OF.items():
        plug_in(host, address)
    hosts = "".join(f"{address} hub\n" for address in ADDRESSES) + "127.0.0.1 localhost\n"
    # The trial has a mount namespace of its own.
    run("mount", "--bind", str(bed.write("hosts", hosts)), "/etc/hosts")
    try:
        trial = Trial(bed, fogfun)
        trial.expect_all_well("at the start")
        trial.check_new_site()
        trial.check_full_disk()
        trial.check_dead_site()
        trial.check_clone()
        trial.check_clone_in_an_outage()
        trial.check_takeover()
        trial.check_books()
    finally:
        bed.run("umount", "--lazy", "east")
