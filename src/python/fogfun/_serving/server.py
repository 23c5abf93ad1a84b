"""Serves functions to the node that started this program: StateFun's HTTP protocol, and frames if it offers them."""

import os
import socket
import sys
import threading
from typing import Any, Callable, Optional

from statefun import StatefulFunctions

from . import forks, logs, stop
from .batch import Handler
from .frames import Link, offered_path
from .http import READ_BYTES, Requests, response_to
from .threads import OnThreads

SOCKET_VARIABLE = "FOGFUN_SOCKET"


def serve(functions: StatefulFunctions, path: Optional[str] = None) -> None:
    """Serves `functions` until the node stops this program. `path` overrides the node's UNIX socket.

    Calls for different ids run concurrently on threads, or on one event loop if any function is `async`.
    """
    path = path or os.environ.get(SOCKET_VARIABLE)
    if not path:
        program = os.path.basename(sys.argv[0])
        sys.exit(
            f"FogFun starts this program by itself: run `fogfun dev` in its directory.\n"
            f"`module.yaml` names it with `program: python3 {program}`."
        )
    forks.watch()
    stop.handle_sigterm()
    logs.before_serving()
    start_serving = _serving(functions)
    # The node looks for this socket as soon as the other one accepts.
    if path == os.environ.get(SOCKET_VARIABLE) and (frames_path := offered_path(path)):
        _start_thread(_accept_frames, _listen(frames_path), Handler(functions))
    listener = _listen(path)
    while True:
        start_serving(forks.guarded(listener.accept()[0]))


class RequestReplyHandler:
    """Answers requests in a server of your own, in place of the SDK's class of this name.

    It adds what `serve` adds: the application's time zone, changes in place, and errors for lost effects.
    """

    def __init__(self, functions: StatefulFunctions) -> None:
        self._handler = Handler(functions)

    def handle_sync(self, request_bytes: bytes) -> bytes:
        return self._handler.handle_sync(bytes(request_bytes), lambda: False)

    async def handle_async(self, request_bytes: bytes) -> bytes:
        return await self._handler.handle(bytes(request_bytes), lambda: False)


def _listen(path: str) -> socket.socket:
    listener = forks.guarded(socket.socket(socket.AF_UNIX))
    # A program may have set a default timeout for its own sockets.
    listener.setblocking(True)
    try:
        os.unlink(path)
    except FileNotFoundError:
        pass
    listener.bind(path)
    listener.listen(128)
    return listener


def _accept_frames(listener: socket.socket, handler: Handler) -> None:
    with listener:
        try:
            connection = listener.accept()[0]
        except OSError:
            if stop.has_begun():
                return
            raise
        _serve_frames(forks.guarded(connection), handler)


def _serve_frames(connection: socket.socket, handler: Handler) -> None:
    link = Link(connection, handler)
    if handler.is_async():
        from .tasks import OnTasks

        OnTasks(link, connection.fileno()).serve()
    else:
        OnThreads(link).serve()


def _serving(functions: StatefulFunctions) -> Callable[[socket.socket], Any]:
    """Returns a function that serves a connection in the background."""
    handler = Handler(functions)
    if not handler.is_async():
        return lambda connection: _start_thread(_serve_on_thread, connection, handler)
    from .tasks import serve_http_on_loop

    return lambda connection: serve_http_on_loop(connection, handler)


def _start_thread(target: Callable[..., None], *arguments: Any) -> None:
    threading.Thread(target=target, args=arguments, daemon=True).start()


def _serve_on_thread(connection: socket.socket, handler: Handler) -> None:
    requests = Requests(connection)
    with connection:
        try:
            while received := connection.recv(READ_BYTES):
                request = requests.add(received)
                if request is not None:
                    connection.sendall(response_to(handler.handle_sync, request, requests.is_abandoned))
        except OSError:
            # The node closed the connection and will retry the call.
            return
