"""Adds up readings, and passes each on to the id `total`. Its replies and states contain the time."""

from datetime import timedelta

import fogfun
from statefun import IntType, StatefulFunctions, StringType, ValueSpec, message_builder

WATTS_MAX = 100_000

functions = StatefulFunctions()


@functions.bind("home/meter", specs=[ValueSpec("sum", IntType), ValueSpec("times", StringType)])
def meter(context, message):
    text = str(fogfun.value(message))
    if int(text) > WATTS_MAX:
        raise ValueError("too much")
    context.storage.sum = (context.storage.sum or 0) + int(text)
    context.storage.times = f"{context.storage.times or ''} {fogfun.now(context):%S.%f}"
    if context.address.id == "total":
        return
    onward = message_builder("home/meter", "total", str_value=text)
    for _ in range(3):
        context.send(onward)
    context.send_after(timedelta(milliseconds=20), onward)
    reply = f"{context.storage.sum} at{context.storage.times}"
    context.send(message_builder(context.caller.typename, context.caller.id, str_value=reply))


fogfun.serve(functions)
