"""The function of an `Output` with an `answer`, which gets each question as one `Delivery`.

The program serves that function as a function type without state. The node invokes it with one attempt at a
question, and reads a *verdict* from the one record of the reply. An exception in place of a verdict makes the
node try again. src/core/value/asked_function.rs describes both.

The node gives up a call at a timeout, but cannot stop it. So only this process knows which calls still run.
"""

from __future__ import annotations

import inspect
import threading
from typing import Any, get_origin

from .._calls.context import CallContext
from .._calls.errors import OF_ASKED_FUNCTION, Reject
from .._codecs.answers import ZONE
from .._codecs.codec import Codec, convert
from .._codecs.hints import evaluate, signature
from .._values.json import read_json
from .._values.plain import state_tree_json
from .._values.typed import CONTENT, TYPENAME, LazyEgressMessage, Value
from .._values.zones import Zone
from .declarations import Place
from .deliveries import CallThread, Delivery, Receiver, read_delivery

ASKED = "fogfun.types/asked"
"""The type of the node's message. No other sender uses it."""
ANSWER_BYTES_MAX = 120 * 1024
"""As in src/core/value/question.rs."""

_RETURNED = "fogfun.asked/returned"
_UNFIT_ANSWER = "fogfun.asked/unfit-answer"
_REFUSED = "fogfun.asked/refused"
_UNFIT_QUESTION = "fogfun.asked/unfit-question"
_BUSY = "fogfun.asked/busy"
# The node keeps less of a reason, and a longer one might not fit into the reply.
_REASON_CHARACTERS_MAX = 2000


def check_parameter(receiver: Receiver) -> None:
    """Refuses a function that expects one `Delivery` without `answer`, or anything else with `answer`."""
    place = Place()
    try:
        first = next(iter(signature(receiver.function).parameters.values()))
        names = getattr(inspect.unwrap(receiver.function), "__globals__", place.globals)
        hint = evaluate(first.annotation, names)
    except Exception:
        # A built-in function may have no signature, and the file may define the type after the class.
        return

    takes_one = (get_origin(hint) or hint) is Delivery
    if receiver.answer is None and takes_one:
        raise place.error(
            f"without `answer`, `{receiver.name}` gets a list: write `{first.name}: list[Delivery[…]]`."
            " To ask this function, give its `Output` an `answer=TYPE`"
        )
    if receiver.answer is not None and not takes_one and hint is not first.empty:
        raise place.error(
            f"with `answer`, `{receiver.name}` gets one delivery: write `{first.name}: Delivery[…]`, and read"
            f" `{first.name}.value`"
        )


def encode_answer(codec: Codec, returned: Any, zone: Zone | None) -> bytes:
    """Raises `ValueError` with the reason of the `Failed` that the asker gets instead."""
    ZONE.set(zone)
    try:
        encoded = state_tree_json(convert(codec.dump, returned, "answer"))
    except Exception as error:
        raise ValueError(f"the function's answer does not fit its type: {error}") from None
    if len(encoded) > ANSWER_BYTES_MAX:
        raise ValueError(f"the function's answer has more than {ANSWER_BYTES_MAX} bytes: ask for less")
    return encoded


class Answerer:
    """Runs at most one call for each asker, and in all at most as many as the node allows.

    Threads last, so that each can keep a connection in a `threading.local`.
    """

    def __init__(self, receiver: Receiver, codec: Codec, answer_codec: Codec) -> None:
        self._receiver = receiver
        self._codec = codec
        self._answer_codec = answer_codec
        self._lock = threading.Lock()
        # The keys are the addresses of the askers. The oldest call is first.
        self._running: dict[str, CallThread] = {}
        self._idle: list[CallThread] = []

    def handle(self, context: CallContext) -> None:
        if context.argument[TYPENAME] != ASKED:
            raise Reject(
                f"`{self._receiver.name}` does not accept messages: ask the `Output` of this function"
            )
        verdict = self._judge(read_json(context.argument[CONTENT]), context.time_zone)
        context.send_egress(LazyEgressMessage("fogfun/verdict", verdict))

    def _judge(self, asked: dict[str, Any], zone: Zone | None) -> Value:
        try:
            delivery = read_delivery(self._codec, asked)
        except Reject as error:
            return _verdict(_UNFIT_QUESTION, f"the question does not fit the function's type: {error}")

        asker = f"{asked['asker']}/{asked['id']}"
        with self._lock:
            if asker in self._running:
                return self._busy_with(asker)
            if len(self._running) >= asked["calls_max"]:
                return self._busy_with(next(iter(self._running)))
            thread = self._running[asker] = self._idle.pop() if self._idle else CallThread(self._receiver)

        try:
            returned = thread.call(delivery)
        except Reject as error:
            # The asker may show this reason to a client, so it names no line of the code.
            return _verdict(_REFUSED, str(error) or "the function has rejected the question")
        except self._receiver.refused as error:
            return _verdict(_REFUSED, f"{type(error).__name__}: {error}")
        except BaseException as error:
            vars(error)[OF_ASKED_FUNCTION] = True
            raise
        finally:
            with self._lock:
                self._idle.append(self._running.pop(asker))

        try:
            return Value(_RETURNED, True, encode_answer(self._answer_codec, returned, zone))
        except ValueError as error:
            return _verdict(_UNFIT_ANSWER, str(error))

    def _busy_with(self, asker: str) -> Value:
        return _verdict(_BUSY, f"its call for {asker} has not returned{self._running[asker].place()}")


def _verdict(typename: str, reason: str) -> Value:
    return Value(typename, True, reason[:_REASON_CHARACTERS_MAX].encode(errors="backslashreplace"))
