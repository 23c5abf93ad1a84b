"""Chargers that look up customers, either in a function or in the same function behind a URL.

Run as a script, this file is the web service behind that URL.
"""

from __future__ import annotations

import json
import os
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from fogfun import App, Delivery, Failed, Function, Output, on_request

app = App("bench", port=int(os.environ["PORT"]))


@dataclass
class Customer:
    tag: int
    email: str


def find_customer(tag: Delivery[int]) -> Customer:
    if os.path.exists("outage"):
        raise ConnectionError("the database is down")
    return Customer(tag.value, f"{tag.value}@example.org")


class Charger(Function, app=app):
    open: int = 0
    wrong: int = 0
    function = Output(find_customer, int, answer=Customer)
    url = Output("http://127.0.0.1:${SERVICE_PORT}/", int, format="json", answer=Customer, requests_max=1)

    @on_request
    def look_up(self, *, peer: str, count: int) -> None:
        self.open += count
        for tag in range(count):
            self.ask(self.url if peer == "url" else self.function, tag, timeout=3600).then(self.found, tag)

    def found(self, customer: Customer | Failed, tag: int) -> None:
        self.open -= 1
        if isinstance(customer, Failed) or customer.tag != tag:
            self.wrong += 1

    @on_request
    def progress(self) -> dict[str, int]:
        return {"open": self.open, "wrong": self.wrong}


class Service(BaseHTTPRequestHandler):
    """Keeps its connection, logs nothing, and answers with one write."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        tag = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        customer = find_customer(Delivery(self.headers["Idempotency-Key"], "", tag))
        body = json.dumps(vars(customer)).encode()
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", int(os.environ["SERVICE_PORT"])), Service).serve_forever()
