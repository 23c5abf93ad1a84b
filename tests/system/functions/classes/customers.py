"""Asks a function whose question says what it does. The files `down` and `hang` stand for outages."""

from __future__ import annotations

import os
import time

from fogfun import App, Delivery, Failed, Function, Output, Reject, on_request

app = App("home", processes=2)


def find(tag: Delivery[str]) -> object:
    with open("calls", "a") as file:
        file.write(f"{tag.value} {tag.key}\n")
    if os.path.exists("down"):
        raise ConnectionError("the database is down")
    if tag.value == "exit" and not os.path.exists("exited"):
        open("exited", "w").close()
        os._exit(1)
    if tag.value in ("stranger", "exit"):
        raise Reject("unknown tag")
    while tag.value == "hang" and os.path.exists("hang"):
        time.sleep(0.05)
    return {"list": [7], "large": "a" * 300_000}.get(tag.value, f"owner of {tag.value}")


class Charger(Function, app=app):
    lookup = Output(find, str, answer=str)
    heard: str = ""

    @on_request
    def look(self, words: str) -> str:
        tag, seconds = words.split()
        return self.ask(self.lookup, tag, timeout=int(seconds)).then(self.found)

    @on_request
    def plug(self, tag: str) -> str:
        self.ask(self.lookup, tag, timeout=600).then(self.found)
        return "asked"

    def found(self, owner: str | Failed) -> str:
        if isinstance(owner, Failed):
            owner = f"{'rejected' if owner.rejected else 'unknown'}, {owner.status}: {owner.reason}"
        self.heard += f"{owner};"
        return owner

    @on_request
    def read(self, _: str) -> str:
        return self.heard
