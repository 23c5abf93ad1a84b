"""A counter for the tests of programs. Its messages slow, hang or end it, or start other processes."""

import asyncio
import gc
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import fogfun
from statefun import Context, LongType, Message, StatefulFunctions, ValueSpec

functions = StatefulFunctions()
COUNT = [ValueSpec("count", LongType)]


@functions.bind("home/counter", specs=COUNT)
def counter(context: Context, message: Message) -> None:
    word, _, argument = fogfun.value(message).partition(" ")
    if word == "block":
        time.sleep(float(argument))
    elif word == "exit":
        sys.exit(3)
    elif word == "end":
        os._exit(3)
    elif word == "stop-once" and not Path("stopped").exists():
        Path("stopped").touch()
        signal.raise_signal(signal.SIGSTOP)
    elif word == "fork":
        fork(argument)
    elif word == "flood":
        subprocess.Popen(["timeout", "100", "yes"])
    elif word == "daemon":
        subprocess.run(["sh", "-c", "sleep 100 & echo $! >daemon"], start_new_session=True, check=True)
    elif word == "batch":
        for text in argument.split():
            fogfun.send(context, "home/counter", context.address.id, text)
    elif word == "large":
        fogfun.send(context, "home/counter", "other", bytes(3_000_000))
    elif word == "garbage":
        link = next(found for found in gc.get_objects() if type(found).__name__ == "Link")
        link._replies.append(b"this is no reply")
    context.storage.count = (context.storage.count or 0) + int(os.environ.get("STEP", "1"))
    if context.caller and context.caller != context.address:
        fogfun.send(context, context.caller.typename, context.caller.id, str(context.storage.count))


def fork(how: str) -> None:
    """Notes the exit code of a child that leaves the function in this way."""
    if child := os.fork():
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        Path("child").write_text(str(code))
    elif how == "exit":
        sys.exit(7)
    elif how == "raise":
        raise ValueError


async def waiter(context: Context, message: Message) -> None:
    await asyncio.sleep(0.2)
    counter(context, message)


if __name__ == "__main__":
    # With one `async` function, all functions share an event loop.
    if os.environ.get("ASYNC"):
        functions.bind("home/waiter", specs=COUNT)(waiter)
    fogfun.serve(functions)
