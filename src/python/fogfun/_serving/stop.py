"""Runs the program's `atexit` handlers at SIGTERM, because libraries release their pins and ports there.

`sys.exit` would first wait for the application's threads, and would go on answering calls meanwhile.
"""

from __future__ import annotations

import atexit
import gc
import os
import signal
import sys
import threading
import time
from typing import Callable

from . import forks

_STOPPING = threading.Lock()
_FORKING_THREAD = threading.local()
# Half of the time that the node leaves a program for its stop.
_WAIT_SECONDS_MAX = 1
_THREADS: dict[threading.Thread, Callable[[], None]] = {}


def handle_sigterm() -> None:
    """Does nothing if the application has a handler of its own. Only the main thread can set one."""
    if threading.current_thread() is not threading.main_thread():
        return
    if signal.getsignal(signal.SIGTERM) != signal.SIG_DFL:
        return

    os.register_at_fork(before=_block_signal, after_in_parent=_restore_mask, after_in_child=_reset_in_child)
    signal.signal(signal.SIGTERM, _stop)


def end_at_stop(thread: threading.Thread, ask_to_end: Callable[[], None]) -> None:
    """Makes the stop end this running thread, so that Python closes what it keeps in a `threading.local`."""
    _THREADS[thread] = ask_to_end


def has_begun() -> bool:
    return _STOPPING.locked()


def _stop(*_: object) -> None:
    # A service manager and the node may both send the signal.
    if not _STOPPING.acquire(blocking=False):
        return

    try:
        # Once a handler has closed a device, a call could fail until it becomes a dead letter.
        forks.shut_down_sockets()
        _run_handlers()
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        signal.raise_signal(signal.SIGTERM)


def _run_handlers() -> None:
    """Runs the handler of `multiprocessing` last, and waits for it and for threads only for a limited time.

    The signal also kills the workers of a `Pool`. An idle one holds a lock, for which that handler then waits
    for ever. A thread may hang too, so the application's handlers come first.
    """
    end_children = getattr(sys.modules.get("multiprocessing.util"), "_exit_function", None)
    if end_children:
        atexit.unregister(end_children)
    atexit._run_exitfuncs()

    deadline = time.monotonic() + _WAIT_SECONDS_MAX
    ending = _THREADS.copy()
    for ask_to_end in ending.values():
        ask_to_end()

    if end_children:
        children = threading.Thread(target=end_children, daemon=True)
        children.start()
        children.join(deadline - time.monotonic())

    for thread in ending:
        thread.join(deadline - time.monotonic())
    if ending:
        # A connection of `sqlite3` is part of a reference cycle, so only a collection closes it.
        gc.collect()


def _block_signal() -> None:
    """Python discards a handled signal that reaches a child just after the fork, so it has to wait."""
    _FORKING_THREAD.mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])


def _restore_mask() -> None:
    signal.pthread_sigmask(signal.SIG_SETMASK, _FORKING_THREAD.mask)


def _reset_in_child() -> None:
    """Leaves the `atexit` handlers to the parent."""
    if signal.getsignal(signal.SIGTERM) is _stop:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
    _restore_mask()
