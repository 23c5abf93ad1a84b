"""The program's end of the connection on which a node sends the calls of many ids at once.

A frame is a pickle of plain values: the new calls by their numbers, and the numbers of the calls that the
node has given up. A reply has a kind, a length, its call's number, and a `FromFunction` or an error's text.

A node may send *extra* calls beyond its limit on concurrent calls, while the replies say that no call blocks.
A frame then has their numbers too. The program declines such a call unless it can run it alone.
"""

from __future__ import annotations

import io
import os
import pickle
import socket
import struct
import threading
from collections import deque
from typing import Any

from .._calls.errors import report
from .batch import Abandoned, Call, Handler, Wait

OFFER_VARIABLE = "FOGFUN_FRAMES"
_EXTRA_CALLS_VARIABLE = "FOGFUN_EXTRA_CALLS"
_VERSION = "1"
_READ_BYTES = 64 * 1024
# Half of the calls that a function has in flight by default. The node applies these replies and sends the
# next calls while the other half runs. With whole frames, node and program would take turns.
_REPLIES_HELD_MAX = 12
# That half while the node sends extra calls.
_EXTRA_REPLIES_HELD_MAX = 48
# The node sets only a little memory aside for the reply to an extra call. So after a longer reply than this,
# the program declines such calls.
_EXTRA_REPLY_BYTES_MAX = 32 * 1024
_FRAME_HEAD = struct.Struct("<3xQ")
_REPLY_HEAD = struct.Struct("<cIQ")


def offered_path(socket_path: str) -> str | None:
    """Returns where to listen for frames, if the node offers this version of them."""
    if os.environ.get(OFFER_VARIABLE) != _VERSION:
        return None
    return os.path.splitext(socket_path)[0] + ".fast"


class Link:
    """One thread at a time receives. Any thread may answer and flush."""

    def __init__(self, connection: socket.socket, handler: Handler) -> None:
        connection.setblocking(True)
        self._connection = connection
        self._handler = handler
        self._awaited: set[int] = set()
        self._is_awaited = self._awaited.__contains__
        self._unblocked_kind = b"Q" if os.environ.get(_EXTRA_CALLS_VARIABLE) == _VERSION else b"R"
        self.extra: set[int] = set()
        """The numbers of the extra calls that have not begun."""
        self.is_last_reply_large = False
        self._replies: deque[bytes] = deque()
        self._sending = threading.Lock()

    def receive(self) -> dict[int, Call]:
        """Waits for a frame, and returns the calls of all that have arrived. Raises `EOFError` at the end."""
        calls: dict[int, Call] = {}
        received = bytearray(self._read())
        while received:
            while len(received) < _FRAME_HEAD.size:
                received += self._read()
            length = _FRAME_HEAD.size + _FRAME_HEAD.unpack_from(received)[0]
            while len(received) < length:
                received += self._read()
            new, abandoned, *extra = _PlainUnpickler(io.BytesIO(received[:length])).load()
            del received[:length]
            calls.update(new)
            self.extra.update(*extra)
            self._awaited.update(new)
            self._awaited.difference_update(abandoned)
        return calls

    async def answer(self, number: int, call: Call, wait: Wait, is_alone: bool = False) -> None:
        """Runs a call. Its reply leaves with the next `flush` at the latest.

        `is_alone` says that no other call is running, so that the reply asks for extra calls.
        """
        held_max = _REPLIES_HELD_MAX
        if number in self.extra:
            self.extra.remove(number)
            held_max = _EXTRA_REPLIES_HELD_MAX

        try:
            body = await self._handler.run(call, number, self._is_awaited, wait)
            kind = self._unblocked_kind if is_alone else b"R"
        except Abandoned:
            return
        except BaseException as error:
            # `sys.exit()` in a function fails its message, like any other exception.
            body = report(error)
            kind = b"E"
        self._awaited.discard(number)
        self.is_last_reply_large = len(body) > _EXTRA_REPLY_BYTES_MAX
        self._replies.append(_REPLY_HEAD.pack(kind, len(body), number) + body)
        if len(self._replies) >= held_max:
            self.flush()

    def decline(self, number: int) -> None:
        """Returns an extra call to the node, with the next `flush`."""
        self.extra.remove(number)
        self._awaited.discard(number)
        self._replies.append(_REPLY_HEAD.pack(b"D", 0, number))

    def flush(self) -> None:
        if not self._replies:
            return
        with self._sending:
            replies = [self._replies.popleft() for _ in range(len(self._replies))]
            try:
                self._connection.sendall(b"".join(replies))
            except OSError:
                # The node has closed the connection, and repeats the calls.
                return

    def _read(self) -> bytes:
        try:
            received = self._connection.recv(_READ_BYTES)
        except OSError:
            received = b""
        if not received:
            self._awaited.clear()
            self._connection.close()
            raise EOFError
        return received


class _PlainUnpickler(pickle.Unpickler):
    """A pickle can run code only through a name that it imports."""

    def find_class(self, module: str, name: str) -> Any:
        raise pickle.UnpicklingError(f"a frame holds only plain values, but this one names {module}.{name}")
