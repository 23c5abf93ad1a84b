"""Counts the temperature readings of each room. Run it with `fogfun dev`."""

import fogfun
from statefun import Context, IntType, Message, StatefulFunctions, ValueSpec

functions = StatefulFunctions()


@functions.bind("example/room", specs=[ValueSpec("count", IntType)])
def room(context: Context, message: Message) -> None:
    celsius = fogfun.value(message)
    # Each room has its own storage, which survives restarts and crashes.
    count = (context.storage.count or 0) + 1
    context.storage.count = count
    fogfun.send_egress(context, "example/reports", f"reading {count}: {celsius} °C")


if __name__ == "__main__":
    fogfun.serve(functions)
