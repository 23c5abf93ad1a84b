"""Runs one request of StateFun's protocol, as the SDK's `RequestReplyHandler` does, with the same bytes.

    ToFunction           100 batch: 1 target, 2 state (1 name, 2 value), 3 invocation, 1000 extension
    extension            1 the node takes a partial reply, 2 name of the time zone, 3 its rules
    invocation           1 caller, 2 argument, 1000 the headers of a record
    FromFunction         100 result: 1 mutation, 2 message, 3 delayed message, 4 egress message
                         1000 stop: 1 messages handled, 2 the next one's error, 3 it is a rejection
    mutation             1 is a change and no deletion, 2 name, 3 value
    message              1 target, 2 argument
    delayed message      1 delay in ms, 2 target, 3 argument, 10 is a cancellation, 11 token
    egress message       1 namespace, 2 type, 3 argument
    target, caller       1 namespace, 2 type, 3 id

The fields 1000 are FogFun's own. It expects canonical requests, as a node writes them.
"""

from __future__ import annotations

import inspect
import os
import shlex
import time
from functools import lru_cache
from operator import itemgetter
from typing import Any, Awaitable, Callable, NamedTuple

from statefun import Message, SdkAddress, StatefulFunctions
from statefun.core import parse_typename
from statefun.request_reply_pb2 import Address, FromFunction
from statefun.request_reply_v3 import collect_failure

from ._context import CallContext, storage_class
from ._describe import DESCRIBE, description
from ._errors import FAILED_TICK, Reject, report
from ._headers import schedule_of
from ._loop import wait_on_loop
from ._states import JSON_TYPE, JsonCell
from ._unawaited import never_awaited, watch_coroutines
from ._values import Cell, LazyMessage, OtherType, Value, encoded_value, read_value
from ._windows import WINDOWS_MESSAGE, handle_windows_message
from ._wire import checked, field, fields, text_field, varint
from ._zones import Zone

# Seconds after which a batch checks that the node still waits for it. Quick batches never pay for the check.
_CHECK_AFTER = 0.1

_FIRST_BYTE = itemgetter(0)
_Wait = Callable[[Awaitable[Any]], Awaitable[Any]]


class Abandoned(Exception):
    """The node has given up the call, and will send its messages again."""


class _Extension(NamedTuple):
    takes_partial_reply: bool
    zone: Zone | None


class Handler:
    def __init__(self, functions: StatefulFunctions, clock: Callable[[], float] | None = None) -> None:
        """`clock` returns the Unix time, in place of the system's."""
        self._bound: dict[str, Any] = functions._functions
        self._clock = clock
        self._storage_class = lru_cache(maxsize=1024)(storage_class)
        watch_coroutines()

    def is_async(self) -> bool:
        return any(function.is_async for function in self._bound.values())

    def handle_sync(self, request: bytes, is_abandoned: Callable[[], bool]) -> bytes:
        """Needs no event loop on this thread, because `_blocking` never suspends."""
        try:
            self._run_batch(request, is_abandoned, _blocking).send(None)
        except StopIteration as end:
            reply: bytes = end.value
            return reply
        raise AssertionError("a batch on a thread was suspended")

    async def handle(self, request: bytes, is_abandoned: Callable[[], bool]) -> bytes:
        return await self._run_batch(request, is_abandoned, lambda awaitable: awaitable)

    async def _run_batch(self, request: bytes, is_abandoned: Callable[[], bool], wait: _Wait) -> bytes:
        address, states, invocations, extension = _read_batch(request)
        if request.startswith(DESCRIBE):
            return description(self._bound.get(address.typename))
        function = self.function(address.typename)
        declared = function.storage_spec
        if not states.keys() >= declared.names:
            missing = [spec for spec in declared.specs if spec.name not in states]
            return bytes(collect_failure(missing).SerializeToString())
        effects = _Effects(declared.specs, states)
        make_storage = self._storage_class(function)
        clock = self._clock or time.time
        check_from = time.monotonic() + _CHECK_AFTER
        for handled, invocation in enumerate(invocations):
            if check_from < time.monotonic() and is_abandoned():
                raise Abandoned
            parts = dict(fields(invocation))
            storage = make_storage(effects.new_cells(), address.typename)
            context = CallContext(address, storage, clock(), extension.zone)
            context._caller = _read_address(parts[1]) if parts.get(1) else None
            message = LazyMessage(address.typename, address.id, read_value(parts.get(2, b"")))
            message._headers = parts.get(1000, b"")
            message._zone = extension.zone
            try:
                try:
                    if message._value.typename == WINDOWS_MESSAGE:
                        result = handle_windows_message(declared.specs, context, message)
                    else:
                        result = function.fun(context, message)
                    if result is not None:
                        await _finish(result, wait)
                except OtherType as error:
                    raise effects.name_state(error, address).with_traceback(error.__traceback__) from None
                finally:
                    context._end()
                if context._unawaited:
                    raise never_awaited(context._unawaited)
                effects.add(context)
            except BaseException as error:
                # Written past `__setattr__`, which an exception may forbid.
                vars(error)[FAILED_TICK] = schedule_of(message._headers)
                says_more_than_failure = handled > 0 or isinstance(error, Reject)
                if extension.takes_partial_reply and says_more_than_failure:
                    return effects.encode() + _stop(handled, error)
                raise
        return effects.encode()

    def function(self, typename: str) -> Any:
        if typename not in self._bound:
            raise LookupError(
                f"this program has no function {typename}, only {', '.join(sorted(self._bound))}. Correct"
                " the name in `targets` or in the sender. Messages already sent to it wait until you bind"
                " it, or become dead letters"
            )
        return self._bound[typename]


class _Effects:
    """The effects of those messages of a batch that have succeeded."""

    def __init__(self, specs: list[Any], states: dict[str, Value | None]) -> None:
        self._specs = specs
        self._states = states
        self._changed: set[str] = set()
        self._sent: list[bytes] = []

    def new_cells(self) -> dict[str, Any]:
        """Returns the states for the next message. Its changes count only once it is added."""
        cells: dict[str, Any] = {}
        for spec in self._specs:
            cell = Cell(spec.type, self._states[spec.name])
            cells[spec.name] = JsonCell(spec.name, cell) if spec.type.typename == JSON_TYPE else cell
        return cells

    def add(self, context: Any) -> None:
        """Adds all effects of a call, or none if one of them is invalid."""
        cells = context._storage._cells
        for cell in cells.values():
            if type(cell) is JsonCell:
                cell.finish()
        sent = []
        for message in context._outgoing_messages:
            sent.append(field(b"\x12", _message(message)))
        for delayed in context._outgoing_delayed_messages:
            sent.append(field(b"\x1a", _delayed(delayed)))
        for record in context._outgoing_egress_messages:
            sent.append(field(b"\x22", _egress(record)))
        self._sent += sent
        for name, cell in cells.items():
            if cell.dirty:
                self._states[name] = cell.typed_value
                self._changed.add(name)

    def encode(self) -> bytes:
        parts = []
        for spec in self._specs:
            if spec.name in self._changed:
                parts.append(field(b"\x0a", _mutation(spec.name, self._states[spec.name])))
        # Protobuf writes its fields by their number, which is in the first byte. The sort is stable.
        parts += sorted(self._sent, key=_FIRST_BYTE)
        return field(b"\xa2\x06", b"".join(parts)) if parts else b""

    def name_state(self, error: OtherType, address: SdkAddress) -> TypeError:
        spec = next(spec for spec in self._specs if self._states[spec.name] is error.stored)
        command = shlex.join(["fogfun", "state", "delete", address.typename, address.id, spec.name])
        # The remedy comes first, because `status` quotes only the beginning.
        return TypeError(
            f"the state `{spec.name}` has an old type: rename it, or run `{command}`. It is declared as"
            f" {spec.type.typename}, but holds a value of type {error.stored.typename}"
        )


async def _finish(result: Any, wait: _Wait) -> None:
    """Runs what a function has returned instead of running it, as an `async def` under a decorator does."""
    while inspect.isawaitable(result):
        result = await wait(result)
    if inspect.isgenerator(result):
        raise _never_runs(result.gi_code)
    if inspect.isasyncgen(result):
        raise _never_runs(result.ag_code)


async def _blocking(awaitable: Awaitable[Any]) -> Any:
    return wait_on_loop(awaitable)


def _never_runs(code: Any) -> TypeError:
    return TypeError(
        f"`{code.co_name}` has `yield`, so a call does not run its code: send each value with `fogfun.send`"
        f" or `fogfun.send_egress` instead ({os.path.basename(code.co_filename)}, line {code.co_firstlineno})"
    )


def _stop(handled: int, error: BaseException) -> bytes:
    count = b"\x08" + varint(handled) if handled else b""
    rejection = b"\x18\x01" if isinstance(error, Reject) else b""
    return field(b"\xc2\x3e", count + field(b"\x12", report(error)) + rejection)


def _read_batch(request: bytes) -> tuple[SdkAddress, dict[str, Any], list[bytes], _Extension]:
    target = extension = b""
    states = {}
    invocations = []
    for number, content in fields(dict(fields(request)).get(100, b"")):
        if number == 1:
            target = content
        elif number == 2:
            state = dict(fields(content))
            states[state.get(1, b"").decode()] = read_value(state[2]) if 2 in state else None
        elif number == 3:
            invocations.append(content)
        elif number == 1000:
            extension = content
    return _read_address(target), states, invocations, _read_extension(extension)


@lru_cache(maxsize=4)
def _read_extension(encoded: bytes) -> _Extension:
    parts = dict(fields(encoded))
    zone = Zone(parts[2].decode(), parts.get(3, b"")) if 2 in parts else None
    return _Extension(bool(parts.get(1)), zone)


def _read_address(encoded: bytes) -> SdkAddress:
    parts = dict(fields(encoded))
    namespace, name = parts.get(1, b"").decode(), parts.get(2, b"").decode()
    return SdkAddress(namespace, name, parts.get(3, b"").decode(), f"{namespace}/{name}")


def _mutation(name: str, value: Value | None) -> bytes:
    named = field(b"\x12", name.encode())
    return named if value is None else b"\x08\x01" + named + field(b"\x1a", value.encoded)


def _message(message: Message) -> bytes:
    return field(b"\x0a", _target(message)) + field(b"\x12", encoded_value(message))


def _egress(message: Any) -> bytes:
    return _typename(message.typename) + field(b"\x1a", encoded_value(message))


def _delayed(delayed: Any) -> bytes:
    token, message = delayed.cancellation_token, delayed.message
    if delayed.is_cancellation:
        return b"\x50\x01" + _token(token)
    return (
        (b"\x08" + varint(delayed.duration) if delayed.duration else b"")
        + field(b"\x12", _target(message))
        + field(b"\x1a", encoded_value(message))
        + (b"" if token is None else _token(token))
    )


def _token(token: Any) -> bytes:
    return text_field(b"\x5a", checked(token, str, FromFunction.DelayedInvocation, "cancellation_token"))


def _target(message: Message) -> bytes:
    target_id = checked(message.target_id, str, Address, "id")
    return _typename(message.target_typename) + text_field(b"\x1a", target_id)


@lru_cache(maxsize=256)
def _typename(typename: str) -> bytes:
    namespace, name = parse_typename(typename)
    return text_field(b"\x0a", namespace) + text_field(b"\x12", name)
