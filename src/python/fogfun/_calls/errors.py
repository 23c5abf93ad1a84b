"""What the node and the log learn of a function's exception."""

from __future__ import annotations

import os
import sys
import traceback
import zlib
from typing import Any, Iterable, NamedTuple

from .._values.key_advice import advise_key

FAILED_TICK = "_fogfun_schedule"
"""The attribute of a function's exception that has a note for its summary, if the message was a tick."""
OF_ASKED_FUNCTION = "_fogfun_asked"
"""The attribute that marks an exception of an asked function, whose summary then quotes no code.

That summary becomes the reason of a `Failed`, which the asker may publish. A line that connects to a database
often has the password.
"""

_CAUSE_CHARACTERS_MAX = 400
_TRACEBACK_BYTES_MAX = 4096
# The most exceptions of a chain that a traceback shows.
_CHAIN_MAX = 8
PACKAGE_FOLDERS = {"site-packages", "dist-packages"}
# The type and the lines of each error so far. The program's code bounds their number.
_SEEN: dict[Any, object] = {}
# The unused attributes that the log has named. Stored data could have any number of them.
_UNUSED_LOGGED: set[tuple[str, str, str]] = set()
_UNUSED_MAX = 256

UNUSED: dict[str, set[tuple[str, str]]] = {}
"""For each function type, the states and unused attributes that its next reply names to the node."""


class Reject(Exception):
    """Makes the message a dead letter at once, without further attempts: `raise fogfun.Reject("why")`.

    As with any exception, nothing that the call has stored or sent takes effect.
    """

    __module__ = "fogfun"


class Refuse(Reject):
    """Answers a waiting HTTP client with a status from 400 to 499 and the reason, without a dead letter.

    Raised, it undoes the call, and is a plain `Reject` if no client waits. Returned, it commits the call.
    The status 503 says that running the method again is harmless, so a repeat with the same key does that.
    """

    __module__ = "fogfun"

    def __init__(self, reason: object = "", status: int = 422) -> None:
        if not isinstance(status, int) or not (400 <= status <= 499 or status == 503):
            raise ValueError(f"`Refuse` takes a status from 400 to 499, or 503, not {status!r}")
        super().__init__(reason)
        self.status = int(status)


class EarlierReject(Reject):
    """Repeats the summary of a `Reject` that an earlier call has caught."""


class Skipped:
    """What a function returns for a record that lacks a field. The reply tells the node of it."""

    def __init__(self, reason: str, method: str = "") -> None:
        self.reason = reason
        self.method = method
        self.is_kept = False
        """Whether the node should keep the record, because it was meant for a method and none takes it."""


class Failure(NamedTuple):
    """An exception as the node keeps it."""

    cause: str
    place: str
    site: int
    """Names the mistake. It stays the same for other values, and if its line moves."""
    traceback: bytes


def show_skipped(reason: str) -> None:
    if "FOGFUN_DEV" in os.environ:
        print(f"skipped {reason}", file=sys.stderr)


def report_unused(typename: str, state: str, attribute: str) -> None:
    """Tells the log and `status` of a stored attribute that its dataclass no longer declares."""
    unused = (typename, state, attribute)
    if unused not in _UNUSED_LOGGED:
        if len(_UNUSED_LOGGED) >= _UNUSED_MAX:
            return
        _UNUSED_LOGGED.add(unused)
        print(
            f"the state `{state}` of {typename} has the attribute `{attribute}`, which its dataclass does not"
            f" declare. Its value is kept. If you have renamed it, {advise_key(attribute)}",
            file=sys.stderr,
        )
    # The node may discard a reply, so each load is reported.
    UNUSED.setdefault(typename, set()).add((state, attribute))


def report(error: BaseException) -> bytes:
    """Returns the summary for the node. Prints the traceback too, unless it is known or a rejection's."""
    if isinstance(error, EarlierReject):
        return str(error).encode()

    if not isinstance(error, Reject) and _is_new(error, traceback.walk_tb(error.__traceback__)):
        print(explain(error)[1], file=sys.stderr)
    return _summary(error).encode(errors="backslashreplace")


def report_outside_call(error: Exception) -> None:
    """Prints an error that fails no call. Its task or its pool of threads might keep it to itself."""
    stack = list(traceback.walk_stack(sys._getframe()))
    if _is_new(error, stack):
        frames = _without_machinery(traceback.StackSummary.extract(reversed(stack)))
        print(f"{type(error).__name__}: {error}{_place(frames)}", file=sys.stderr)


def refusal_from(error: BaseException) -> Reject:
    """Returns a rejection that the node quotes as it would quote `error`."""
    return EarlierReject(_summary(error).encode(errors="backslashreplace").decode())


def place_in_stack(stack: Iterable[traceback.FrameSummary], *, quotes_code: bool) -> str:
    """Names the innermost line of the user's own code in the stack of a call that still runs."""
    return _place(_without_machinery(stack), quotes_code=quotes_code)


def explain(error: BaseException) -> tuple[str, str]:
    """Returns a one-line summary (the cause, then the line of user code) and the full traceback."""
    listed = "".join(traceback.format_list(_frames_of(error)))
    return _summary(error), f"Traceback (most recent call last):\n{listed}{_message(error)}"


def _summary(error: BaseException) -> str:
    return _cause(error) + _place(_frames_of(error), quotes_code=OF_ASKED_FUNCTION not in vars(error))


def failure_of(error: BaseException) -> Failure | None:
    """Returns `None` unless a line of the user's code has raised the error in this call."""
    frame = _innermost(_frames_of(error))
    if frame is None or isinstance(error, EarlierReject) or OF_ASKED_FUNCTION in vars(error):
        return None

    mistake = (type(error).__qualname__, os.path.basename(frame.filename), frame.name, frame.line)
    site = zlib.crc32(ascii(mistake).encode())
    return Failure(_cause(error), _line_of(frame, quotes_code=True), site, _traceback(error, frame))


def _traceback(error: BaseException, quoted: traceback.FrameSummary) -> bytes:
    """Lists the frames of an error and its causes. Other lines and a cause's message may hold a secret."""
    parts = []
    for link in reversed(_chain_of(error)):
        lines = ["Traceback (most recent call last):"]
        for frame in _frames_of(link):
            lines.append(f'  File "{frame.filename}", line {frame.lineno}, in {frame.name}')
            if link is error and (frame.filename, frame.lineno) == (quoted.filename, quoted.lineno):
                lines.append(f"    {frame.line}")
        # Many calls show this traceback, so their own messages stand beside it.
        lines.append(type(link).__qualname__)
        parts.append("\n".join(lines))

    whole = "\n\nThat led to the next exception.\n\n".join(parts).encode(errors="backslashreplace")
    if len(whole) <= _TRACEBACK_BYTES_MAX:
        return whole
    half = _TRACEBACK_BYTES_MAX // 2 - 4
    return whole[:half].rpartition(b"\n")[0] + b"\n  ...\n" + whole[-half:].partition(b"\n")[2]


def _chain_of(error: BaseException) -> list[BaseException]:
    chain = [error]
    while len(chain) < _CHAIN_MAX:
        last = chain[-1]
        earlier = last.__cause__ if last.__suppress_context__ else last.__context__
        if earlier is None:
            break
        chain.append(earlier)
    return chain


def _frames_of(error: BaseException) -> list[traceback.FrameSummary]:
    return _without_machinery(traceback.extract_tb(error.__traceback__))


def _message(error: BaseException) -> str:
    return "".join(traceback.format_exception_only(type(error), error)).strip()


def _cause(error: BaseException) -> str:
    # For a missing module, `traceback` lists every folder of `sys.path` to suggest a similar name. That is
    # too slow for each failed call, so only the log's first traceback has the suggestion.
    is_missing_module = isinstance(error, ModuleNotFoundError)
    message = f"{type(error).__name__}: {error}" if is_missing_module else _message(error)

    # The node quotes only the beginning of a summary, which must still reach the user's line.
    cause = " ".join(message.split())
    if len(cause) > _CAUSE_CHARACTERS_MAX:
        cause = cause[:_CAUSE_CHARACTERS_MAX] + "…"
    return cause + str(vars(error).get(FAILED_TICK, ""))


def _is_new(error: BaseException, stack: Iterable[tuple[Any, int]]) -> bool:
    """Whether no error of this type has come this way yet. Retries and other ids repeat a traceback."""
    lines = frozenset((frame.f_code, line) for frame, line in stack)
    mark = object()
    return _SEEN.setdefault((type(error), lines), mark) is mark


def _without_machinery(frames: Iterable[traceback.FrameSummary]) -> list[traceback.FrameSummary]:
    files = [
        sys.modules[name].__file__ or "" for name in ("asyncio", "statefun", "fogfun") if name in sys.modules
    ]
    return [frame for frame in frames if not any(_is_beside(frame.filename, file) for file in files)]


def _place(frames: list[traceback.FrameSummary], *, quotes_code: bool = True) -> str:
    """Names the innermost line of the user's own code."""
    frame = _innermost(frames)
    return "" if frame is None else f" ({_line_of(frame, quotes_code=quotes_code)})"


def _innermost(frames: list[traceback.FrameSummary]) -> traceback.FrameSummary | None:
    own = [frame for frame in frames if is_of_user(frame.filename)]
    if not own:
        # The program is itself an installed package, or has no file. Its outermost frame is the function.
        outside = [frame for frame in frames if not _is_of_python(frame.filename)] or frames
        own = [frame for frame in outside if frame.filename == outside[0].filename]
    return own[-1] if own else None


def _line_of(frame: traceback.FrameSummary, *, quotes_code: bool) -> str:
    code = f": {frame.line}" if quotes_code else ""
    return f"{os.path.basename(frame.filename)}, line {frame.lineno}, in {frame.name}{code}"


def is_of_user(path: str) -> bool:
    """Compiled libraries and generated code name files that do not exist."""
    return os.path.isfile(path) and not _is_installed(path) and not _is_of_python(path)


def _is_of_python(path: str) -> bool:
    return _is_beside(path, os.__file__) and not _is_installed(path)


def _is_installed(path: str) -> bool:
    return not PACKAGE_FOLDERS.isdisjoint(path.split(os.sep))


def _is_beside(path: str, file: str) -> bool:
    """Whether `path` is in the folder of `file`, or below it."""
    return os.path.abspath(path).startswith(os.path.dirname(os.path.abspath(file)) + os.sep)
