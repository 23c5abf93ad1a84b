"""A counter for the tests of programs. Its messages slow, hang or end it, or start other processes."""

import asyncio
import ctypes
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
    if os.environ.get("SICK"):
        raise OSError("this board is sick")
    if word in ("note", "hold"):
        with Path(f"note-{context.address.id}").open("a") as notes:
            print(os.getpid(), file=notes)
    if word == "hold":
        # This kind of library keeps the interpreter's lock during a call.
        ctypes.PyDLL(None).sleep(int(argument))
    elif word == "raise":
        raise ValueError("as asked")
    elif word == "spin":
        sum(range(int(argument)))
    elif word == "block":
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
