"""Tests questions on three boards on loopback, while leaders are killed and frozen."""

import json
import os
import urllib.error

import pytest
from processes import Bed, Node, claim, cluster_options, crash_leader, freeze_leader, serving, until
from web_servers import KeyedService, Relay, fetch

CUSTOMERS = ["ada", "bob", "eve"]
ORDERS_PER_ROUND = 5

MODULE = """
kind: fogfun.python.v1/app
spec: {file: app.py}
---
kind: fogfun.http.v1/ingress
spec: {id: shop/http, port: "${PORT}"}
"""

APP = """
from __future__ import annotations
from fogfun import App, Failed, Function, Output, Reject, on_request

app = App("shop")

class Stock(Function, app=app):
    taken: int = 0

    def take(self, number: int) -> int:
        self.taken += 1
        if number < 0:
            raise Reject("no such article")
        return number

class Customer(Function, app=app):
    ends: list[str] = []
    bank = Output("${BANK}/{id}", dict, answer=str)
    signed = Output("${BANK}/{id}", dict, answer=str, headers={"Authorization": "Bearer {token}"})
    closed = Output("${CLOSED}", method="GET", answer=str)

    @on_request
    def order(self, *, number: int):
        self.ask_all([Stock.of(id).take for id in "ab"], number, timeout=600).then(self.taken, number)
        self.ask(Stock.of("a").take, -1, timeout=600).then(self.ended, "refused", number)
        self.ask(self.closed, timeout=2).then(self.silent, number)

    def taken(self, answers: list[int | Failed], number: int):
        assert answers == [number, number], answers
        self.ask(self.bank, {"fields": {"number": number}}, timeout=600).then(self.ended, "paid", number)

    def ended(self, answer: str | int | Failed, kind: str, number: int):
        self.ends.append(f"{kind} {number} {answer.rejected if isinstance(answer, Failed) else 'answered'}")

    def silent(self, answer: str | Failed, number: int):
        # It is `rejected` unless a takeover has come between.
        self.ends.append(f"silent {number} {'failed' if isinstance(answer, Failed) else 'answered'}")

    @on_request
    def books(self):
        return self.ends

    @on_request
    def pay(self):
        return self.ask(self.bank, {}, timeout=60).then(self.paid)

    @on_request
    def pay_signed(self):
        return self.ask(self.signed, {}, token="topsecret", timeout=60).then(self.paid)

    def paid(self, answer: str | Failed):
        return answer.reason if isinstance(answer, Failed) else "paid"
"""


class Shop:
    """Three boards, a bank behind a relay, and a service that never answers."""

    def __init__(self, bed: Bed, program: str) -> None:
        self.bank = KeyedService()
        self.relay = Relay(self.bank.port)
        self.orders = 0
        self.nodes: list[Node] = []
        os.environ.update(BANK=f"http://127.0.0.1:{self.relay.port}", CLOSED=f"http://127.0.0.1:{bed.port()}")
        bed.write("app.py", APP)
        bed.write("app.yaml", MODULE)
        for number, options in enumerate(cluster_options(bed, program, 3)):
            self.nodes.append(Node(bed, program, f"node{number}", "app.yaml", *options, ports=["PORT"]))

    def leader(self) -> Node:
        return serving(self.nodes)

    def post(self, path: str, body: object, headers: dict[str, str]) -> str:
        headers = {"content-type": "application/json", **headers}
        while True:
            try:
                port = self.leader().ports["PORT"]
                return fetch(port, f"/shop/customer/{path}", json.dumps(body).encode(), headers)
            except (ConnectionError, urllib.error.URLError) as error:
                if getattr(error, "code", 503) != 503:
                    raise

    def reply(self, path: str) -> str:
        return self.post(path, {}, {"prefer": "wait=60"})

    def order(self) -> None:
        for _ in range(ORDERS_PER_ROUND):
            self.orders += 1
            for customer in CUSTOMERS:
                self.post(f"{customer}/order", {"number": self.orders}, {"idempotency-key": str(self.orders)})

    def check_books(self) -> None:
        numbers = list(range(1, self.orders + 1))
        kinds = [("paid", "answered"), ("refused", True), ("silent", "failed")]
        expected = sorted(f"{kind} {number} {outcome}" for kind, outcome in kinds for number in numbers)
        until("no question is open", lambda: "shop/" not in self.leader().ask("timers"), pause=0.5)
        for customer in CUSTOMERS:
            ends = sorted(json.loads(self.reply(f"{customer}/books")))
            assert ends == expected, f"{customer}: {ends}"
            assert sorted(self.bank.numbers()[customer]) == numbers, self.bank.numbers()
        taken = self.leader().ask("state", "get", "shop/stock", "a", "taken").split()
        assert str(self.orders * len(CUSTOMERS)) in taken, taken
        assert "shop/" not in self.leader().ask("dlq", "list")


def crash_all(nodes: list[Node]) -> None:
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start()


@pytest.mark.http_egress
def test_each_question_is_continued_once(bed: Bed, fogfun: str) -> None:
    shop = Shop(bed, fogfun)
    for fault in [crash_leader, freeze_leader, crash_all] * 2:
        shop.order()
        with shop.relay.losing_answers():
            shop.order()
            until("the bank has answered", lambda: shop.relay.withheld, pause=0.01)
            fault(shop.nodes)
    shop.check_books()
    assert len(shop.bank.repeats) >= 6, f"only {len(shop.bank.repeats)} requests were repeated"
    count = 4 * shop.orders * len(CUSTOMERS)
    claim(f"each of {count} questions is continued once, through 4 takeovers and 2 kills of all boards")
    claim(f"the bank has charged each order once, and has seen {len(shop.bank.repeats)} repeats")
    check_commands(shop)


def check_commands(shop: Shop) -> None:
    leader = shop.leader()
    with shop.relay.losing_answers():
        shop.post("zoe/pay", {}, {})
        until("the bank has answered", lambda: shop.relay.withheld, pause=0.01)
        assert "the timeout of shop/bank {}, then paid()" in leader.ask("timers")
        assert "paid() waits for an answer" in leader.ask("state", "get", "shop/customer", "zoe")
    until("`why` has the answer", lambda: "answers {} with 204" in leader.ask("why", "shop/customer", "zoe"))
    claim("`timers` and `state` show an open question, and `why` shows its answer")
