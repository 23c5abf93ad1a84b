"""Counts the readings of each room, and reports those that ask for it."""

import fogfun
from statefun import Context, IntType, Message, StatefulFunctions, ValueSpec

functions = StatefulFunctions()


@functions.bind("home/room", specs=[ValueSpec("count", IntType)])
def room(context: Context, message: Message) -> None:
    context.storage.count = (context.storage.count or 0) + 1
    reading = fogfun.value(message)
    text = reading["text"] if isinstance(reading, dict) else reading
    if text == "report":
        fogfun.send_egress(context, "home/reports", f"reading {context.storage.count}")


fogfun.serve(functions)
