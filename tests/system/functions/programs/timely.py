"""Notes each run in the file `runs`, and each tick in `ticks`.

With a time as its argument, it lets the harness pass three seconds from just before that time instead.
"""

import sys
import time
from datetime import datetime, timedelta
from pathlib import Path

import fogfun
from fogfun.testing import Harness
from statefun import StatefulFunctions, ValueSpec

FOLDER = Path(__file__).parent
functions = StatefulFunctions()


def note(name: str, text: str) -> None:
    with open(FOLDER / name, "a") as file:
        print(text, file=file)


@functions.bind("home/service", specs=[ValueSpec("done", fogfun.JSON)])
def service(context, message) -> None:
    text = fogfun.value(message)
    if text == "report":
        zones = f"{fogfun.now(context):%z} {fogfun.record(message).time:%z}"
        fogfun.send(context, "fogfun/http", context.caller.id, " ".join([*context.storage.done, zones]))
        return
    note("runs", text)
    context.storage.done = [*(context.storage.done or []), text]
    while text == "held" and not (FOLDER / "go").exists():
        time.sleep(0.01)
    if text == "flaky" and not (FOLDER / "failed").exists():
        note("failed", "")
        raise OSError("the service is down")
    if text == "implausible":
        raise fogfun.Reject("no such reading")


@functions.bind("home/clock")
def clock(context, message) -> None:
    note("ticks", f"{fogfun.value(message)['time']} {fogfun.now(context).tzinfo}")


if __name__ == "__main__":
    if sys.argv[1:]:
        start = datetime.fromisoformat(sys.argv[1]) - timedelta(milliseconds=1)
        Harness(functions, start=start).advance(3, schedules=True)
    else:
        fogfun.serve(functions)
