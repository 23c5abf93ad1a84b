"""The function of an `Output`, which gets committed results as `Delivery` objects.

The program serves that function as a function type without state. The node invokes it with one message, a
JSON array of results. A `Reject` refuses one of them, and any other exception makes the node try again.
"""

from __future__ import annotations

import inspect
import sys
import threading
from dataclasses import dataclass
from queue import SimpleQueue
from typing import Any, Callable, Generic, Mapping, TypeVar

from .._calls.context import CallContext
from .._calls.errors import Reject, place_of_frame, refusal_from
from .._codecs.codec import Codec, convert
from .._codecs.unused import UNUSED, UnusedAttributes
from .._serving import forks, stop
from .._values.json import read_json
from .._values.typed import CONTENT, TYPENAME
from .declarations import Place

T_co = TypeVar("T_co", covariant=True)

DELIVERIES = "fogfun.types/deliveries"
"""The type of the node's message. No other sender uses it."""

_OPTIONS = "`batch`, `refused`, `give_up_after`, `rate`, `timeout` and `name`"


@dataclass(frozen=True)
class Delivery(Generic[T_co]):
    """A committed result, as the function of an `Output` gets it."""

    __module__ = "fogfun"

    key: str
    """A text that identifies this result. A repeat of the result has the same key."""
    id: str
    """The id of the object that has sent the value."""
    value: T_co


@dataclass(frozen=True)
class Receiver:
    """What an `Output` declares about its function. Outputs that share a function must be equal."""

    function: Callable[..., Any]
    name: str
    """The name under which the results wait."""
    type: Any
    refused: tuple[Any, ...]


def declare_receiver(
    function: Callable[..., Any], type: Any, name: str | None, refused: Any, others: Mapping[str, Any]
) -> Receiver:
    """`others` has the keyword arguments of the `Output` that do not apply to a function."""
    place = Place()
    for option, value in others.items():
        if value is not None:
            raise place.error(f"an output to a function has no `{option}`. Its options are {_OPTIONS}")

    if not name:
        name = str(getattr(function, "__name__", ""))
        if not name.isidentifier():
            raise place.error('this function has no name, under which its results could wait: add `name="…"`')
    if type is None:
        raise place.error(f"an output needs the type of its values, as in `Output({name}, int)`")
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise place.error(f"`{name}` has `yield`, so a call would not run its code")
    if not _takes_one_argument(function):
        raise place.error(
            f"`{name}` must take one argument, the list of deliveries. Define it outside the class"
        )

    refused = refused or ()
    if not isinstance(refused, (list, tuple)) or not all(map(is_exception_class, refused)):
        raise place.error("`refused` must be a list of exception classes, such as `[ValueError]`")
    return Receiver(function, name, type, tuple(refused))


def is_exception_class(value: object) -> bool:
    return isinstance(value, type) and issubclass(value, Exception)


def _takes_one_argument(function: Callable[..., Any]) -> bool:
    try:
        inspect.signature(function).bind([])
    except TypeError:
        return False
    except ValueError:
        # Some built-in functions have no signature.
        return True
    return True


def read_delivery(codec: Codec, plain: dict[str, Any]) -> Delivery[Any]:
    """Converts a result of the node's message, which has the keys `key`, `id` and `value`."""
    unused = UnusedAttributes()
    outer = UNUSED.set(unused)
    try:
        value = convert(codec.load, plain["value"], "value")
    except Exception as error:
        # No retry makes the value readable, so it becomes a dead letter and holds up no other.
        raise refusal_from(error) from None
    finally:
        UNUSED.reset(outer)

    if unused.new_keys:
        key = unused.new_keys[0]
        raise Reject(
            f"the value has the attribute `{key}`, which its dataclass does not declare. If you have"
            f' renamed it, write `Annotated[…, Key("{key}")]`, and run `fogfun dlq retry`'
        )
    return Delivery(plain["key"], plain["id"], value)


class Deliverer:
    """Runs the function one call at a time, and always on the same thread, as `sqlite3` requires."""

    def __init__(self, receiver: Receiver, codec: Codec) -> None:
        self._receiver = receiver
        self._codec = codec
        self._running = threading.Lock()
        # `None` ends the thread.
        self._batches: SimpleQueue[list[Delivery[Any]] | None] = SimpleQueue()
        self._errors: SimpleQueue[BaseException | None] = SimpleQueue()
        # A daemon, so that a hung function does not keep the program from ending.
        self._thread = threading.Thread(target=self._work, name=receiver.name, daemon=True)

    def handle(self, context: CallContext) -> None:
        if context.argument[TYPENAME] != DELIVERIES:
            raise Reject(f"`{self._receiver.name}` takes no messages: call the `Output` of this function")
        batch = [read_delivery(self._codec, it) for it in read_json(context.argument[CONTENT])]

        # The node gives up a call after its endpoint's timeout, but cannot stop it.
        if not self._running.acquire(blocking=False):
            frame = sys._current_frames().get(self._thread.ident or 0)
            raise TimeoutError(
                "its last call has exceeded the endpoint's `transport.call` in module.yaml, and has not"
                f" returned{place_of_frame(frame)}"
            )
        try:
            if self._thread.ident is None:
                self._thread.start()
                stop.end_at_stop(self._thread, lambda: self._batches.put(None))
            self._batches.put(batch)
            error = self._errors.get()
        finally:
            self._running.release()

        if error is not None:
            raise refusal_from(error) if isinstance(error, self._receiver.refused) else error

    def _work(self) -> None:
        for batch in iter(self._batches.get, None):
            error = self._call(batch)
            if forks.is_child:
                forks.end_child(error)
            self._errors.put(error)

    def _call(self, batch: list[Delivery[Any]]) -> BaseException | None:
        try:
            returned = self._receiver.function(batch)
            while inspect.isawaitable(returned):
                from .._serving.loop import wait_on_loop

                returned = wait_on_loop(returned)
            if inspect.isgenerator(returned) or inspect.isasyncgen(returned):
                raise TypeError(f"`{self._receiver.name}` has returned a generator, whose code has not run")
        except BaseException as error:
            return error
        return None
