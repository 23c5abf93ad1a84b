"""Keeps a child that a function has forked away from the node's calls.

A child inherits the program's sockets, and the stack of the thread that serves them. So it loses the sockets
at once, and ends when it leaves the function.
"""

from __future__ import annotations

import contextlib
import os
import socket
import sys
import traceback
import weakref
from typing import NoReturn

is_child = False
"""Whether this process is a fork of one that serves a node."""

_SOCKETS: weakref.WeakSet[socket.socket] = weakref.WeakSet()


def watch() -> None:
    """Begins to treat each fork as a function's child. A web server's own forks serve calls, too."""
    os.register_at_fork(after_in_child=_leave_sockets)


def guarded(connection: socket.socket) -> socket.socket:
    """Returns the socket, which no child will be able to use."""
    _SOCKETS.add(connection)
    return connection


def shut_down_sockets() -> None:
    """Disconnects this process from the node, even while other threads use the sockets."""
    for connection in list(_SOCKETS):
        # A socket may be closed already.
        with contextlib.suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)


def end_child(error: BaseException | None) -> NoReturn:
    """Ends the child as Python ends a script, but leaves the program's `atexit` handlers to the parent."""
    code = 0 if error is None else 1
    try:
        if isinstance(error, SystemExit):
            if error.code is None or isinstance(error.code, int):
                code = error.code or 0
            else:
                print(error.code, file=sys.stderr)
        elif error is not None:
            traceback.print_exception(type(error), error, error.__traceback__)
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(code & 0xFF)


def _leave_sockets() -> None:
    """Replaces the descriptors. After closing one, its socket could reach a file that gets its number."""
    global is_child
    is_child = True
    with open(os.devnull, "rb") as nothing:
        for connection in _SOCKETS:
            # A socket may be closed already.
            with contextlib.suppress(OSError):
                os.dup2(nothing.fileno(), connection.fileno(), inheritable=False)
