"""Functions that tests/system/functions/programs.rs has a node start. They count; some messages make them fail, or end the process."""

import os
import subprocess

import fogfun
from statefun import LongType, StatefulFunctions, ValueSpec

functions = StatefulFunctions()


@functions.bind("home/counter", specs=[ValueSpec("count", LongType)])
def counter(context, message):
    text = fogfun.value(message)
    if text == "raise":
        raise ValueError("this was asked for")
    if text == "end":
        print("\x1b[2J last words")
        os._exit(3)
    context.storage.count = (context.storage.count or 0) + 1
    fogfun.send_egress(context, "home/counts", f"{context.storage.count} {text}")


@functions.bind("home/sensor")
def sensor(context, message):
    record = fogfun.record(message)
    where = f"{record.topic} {record.captures['room']} {record.retained} {record.properties}"
    fogfun.send_egress(context, "home/counts", f"{where} {record.payload}")


if __name__ == "__main__":
    # What a program starts ends with the node, too.
    child = subprocess.Popen(["sleep", "1000"])
    with open(os.environ["PIDS"], "a", encoding="utf-8") as pids:
        pids.write(f"{os.getpid()}\n{child.pid}\n")
    fogfun.serve(functions)
