"""The function of an `Output`, which gets committed results as `Delivery` objects.

The program serves that function as a function type without state. The node invokes it with one message, a
JSON array of results. A `Reject` refuses one of them, and any other exception makes the node try again.
"""

from __future__ import annotations

import inspect
import sys
import threading
import traceback
from dataclasses import dataclass
from queue import SimpleQueue
from typing import Any, Callable, Generic, Mapping, TypeVar

from .._calls.context import CallContext
from .._calls.errors import Reject, place_in_stack, refusal_from
from .._codecs.codec import Codec, convert
from .._codecs.unused import UNUSED, UnusedAttributes
from .._serving import forks, stop
from .._values.json import read_json
from .._values.key_advice import advise_key
from .._values.typed import CONTENT, TYPENAME
from .declarations import Place

T_co = TypeVar("T_co", covariant=True)

DELIVERIES = "fogfun.types/deliveries"
"""The type of the node's message. No other sender uses it."""

_OPTIONS = "`batch`, `refused`, `give_up_after`, `rate`, `timeout` and `name`"
_OPTIONS_WITH_ANSWER = "`refused`, `rate`, `requests_max` and `name`"


@dataclass(frozen=True)
class Delivery(Generic[T_co]):
    """A committed result or question, as the function of an `Output` gets it."""

    __module__ = "fogfun"

    key: str
    """A text that identifies this result or question. A repeat of it has the same key."""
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
    answer: Any
    """The type that an asked function returns, or `None` if the function gets results."""
    refused: tuple[Any, ...]


def declare_receiver(
    function: Callable[..., Any],
    type: Any,
    answer: Any,
    name: str | None,
    refused: Any,
    others: Mapping[str, Any],
) -> Receiver:
    """`others` has the keyword arguments of the `Output` that do not apply to this function."""
    place = Place()
    for option, value in others.items():
        if value is not None and answer is None:
            raise place.error(f"an output to a function has no `{option}`. Its options are {_OPTIONS}")
        if value is not None:
            raise place.error(
                f"a function with an `answer` has no `{option}`. Its options are {_OPTIONS_WITH_ANSWER}, and"
                " each `ask` has its own `timeout`"
            )

    if not name:
        name = str(getattr(function, "__name__", ""))
        if not name.isidentifier():
            raise place.error('this function has no name, under which its results could wait: add `name="…"`')
    if type is None:
        raise place.error(f"an output needs the type of its values, as in `Output({name}, int)`")
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise place.error(f"`{name}` has `yield`, so a call would not run its code")
    if not _takes_one_argument(function):
        argument = "the list of deliveries" if answer is None else "a delivery"
        raise place.error(f"`{name}` must take one argument, {argument}. Define it outside the class")

    refused = refused or ()
    if not isinstance(refused, (list, tuple)) or not all(map(is_exception_class, refused)):
        raise place.error("`refused` must be a list of exception classes, such as `[ValueError]`")
    return Receiver(function, name, type, answer, tuple(refused))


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
    """Converts a result of the node's message, which has the keys `key`, `id` and `value`.

    A question also has an `asker`. It never becomes a dead letter.
    """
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
        retry = "" if "asker" in plain else ", and run `fogfun dlq retry`"
        raise Reject(
            f"the value has the attribute `{key}`, which its dataclass does not declare. If you have"
            f" renamed it, {advise_key(key)}{retry}"
        )
    return Delivery(plain["key"], plain["id"], value)


class Deliverer:
    """Runs the function one call at a time, and always on the same thread, as `sqlite3` requires."""

    def __init__(self, receiver: Receiver, codec: Codec) -> None:
        self._receiver = receiver
        self._codec = codec
        self._running = threading.Lock()
        self._thread = CallThread(receiver)

    def handle(self, context: CallContext) -> None:
        if context.argument[TYPENAME] != DELIVERIES:
            raise Reject(
                f"`{self._receiver.name}` does not accept messages: call the `Output` of this function"
            )
        batch = [read_delivery(self._codec, it) for it in read_json(context.argument[CONTENT])]

        # The node gives up a call after its endpoint's timeout, but cannot stop it.
        if not self._running.acquire(blocking=False):
            raise TimeoutError(
                "its last call has exceeded the endpoint's `transport.call` in module.yaml, and has not"
                f" returned{self._thread.place()}"
            )
        try:
            self._thread.call(batch)
        except self._receiver.refused as error:
            raise refusal_from(error) from None
        finally:
            self._running.release()


class CallThread:
    """A lasting thread for the function of an output. Its owner makes one call at a time."""

    def __init__(self, receiver: Receiver) -> None:
        self._receiver = receiver
        # `None` ends the thread.
        self._arguments: SimpleQueue[Delivery[Any] | list[Delivery[Any]] | None] = SimpleQueue()
        self._outcomes: SimpleQueue[tuple[Any, BaseException | None]] = SimpleQueue()
        # What the running call of an `async` function has returned. Its code runs on the shared loop.
        self._awaited: object = None
        # A daemon, so that a hung function does not keep the program from ending.
        self._thread = threading.Thread(target=self._work, name=receiver.name, daemon=True)

    def call(self, argument: Delivery[Any] | list[Delivery[Any]]) -> Any:
        """Waits for the function, and returns or raises what it does."""
        if self._thread.ident is None:
            self._thread.start()
            stop.end_at_stop(self._thread, lambda: self._arguments.put(None))
        self._arguments.put(argument)

        returned, error = self._outcomes.get()
        if error is not None:
            raise error
        return returned

    def place(self) -> str:
        """Names the line of the user's code that the call has reached. An asker gets none of its text."""
        stack = _stack_of_coroutine(self._awaited)
        if not stack and (frame := sys._current_frames().get(self._thread.ident or 0)):
            stack = traceback.extract_stack(frame)
        return place_in_stack(stack, quotes_code=self._receiver.answer is None)

    def _work(self) -> None:
        for argument in iter(self._arguments.get, None):
            returned, error = self._run(argument)
            if forks.is_child:
                forks.end_child(error)
            self._outcomes.put((returned, error))

    def _run(self, argument: object) -> tuple[Any, BaseException | None]:
        try:
            returned = self._receiver.function(argument)
            while inspect.isawaitable(returned):
                from .._serving.loop import wait_on_loop

                self._awaited = returned
                returned = wait_on_loop(returned)
            if inspect.isgenerator(returned) or inspect.isasyncgen(returned):
                raise TypeError(f"`{self._receiver.name}` has returned a generator, whose code has not run")
        except BaseException as error:
            return None, error
        finally:
            self._awaited = None
        return returned, None


def _stack_of_coroutine(coroutine: Any) -> traceback.StackSummary:
    """Returns the frames of the coroutine and of those that it awaits, the outermost first."""
    lines = []
    while frame := getattr(coroutine, "cr_frame", None):
        lines.append((frame, frame.f_lineno))
        coroutine = coroutine.cr_await
    return traceback.StackSummary.extract(iter(lines))
