"""Sends plain values from a function of StateFun's SDK: as messages, timers and records."""

from __future__ import annotations

from datetime import datetime, timedelta
from datetime import time as TimeOfDay
from typing import Any

from statefun import BoolType, Context, DoubleType, EgressMessage, LongType, Message, StringType
from statefun.request_reply_pb2 import TypedValue

from .._values.plain import message_json, to_plain, without_nan
from .._values.states import JSON_TYPE
from .._values.typed import BYTES, NOTHING_AT, LazyEgressMessage, LazyMessage, Value, kafka_record, to_value
from .._values.zones import timer_delay
from .records import now

# `bool` comes before `int`, because it is a subclass of that.
_SCALARS = {str: StringType, bool: BoolType, int: LongType, float: DoubleType, bytes: BYTES, bytearray: BYTES}


def send(context: Context, function: str, id: str, value: Any) -> None:
    """Sends bytes or any JSON-compatible value to a function: `send(context, "home/room", "kitchen", 21.5)`.

    Dates and times become ISO text, a `Decimal` a `float`, a dataclass a dictionary, and an `Enum` its
    `value`. numpy's values become Python's. That also holds inside lists and dictionaries.
    """
    context.send(message_to(function, id, value))


def send_after(
    context: Context,
    delay: timedelta | float,
    function: str,
    id: str,
    value: Any,
    cancellation_token: str = "",
) -> None:
    """Sends a message after `delay`, a timedelta or seconds.

    `context.cancel_delayed_message(token)` cancels it, and a new message with that token replaces it.
    """
    later = delay if isinstance(delay, timedelta) else timedelta(seconds=to_plain(delay))
    context.send_after(later, message_to(function, id, value), cancellation_token)


def send_at(
    context: Context,
    time: datetime | TimeOfDay,
    function: str,
    id: str,
    value: Any,
    cancellation_token: str = "",
) -> None:
    """Sends a message at `time`, or at once if that has passed. A naive time is meant in the zone of `now`.

    A time of day, such as `time(7)`, means its next occurrence. For "in ten minutes", use `send_after`.
    The timer is a delay from `now(context)`, so it does not follow a later step of the clock.
    """
    if not isinstance(time, (datetime, TimeOfDay)):
        raise TypeError(
            f"`send_at` needs a datetime or a time of day, not {time!r}: "
            "see `datetime.combine`, `time.fromisoformat` or `send_after`"
        )
    delay = timer_delay(time, now(context), getattr(context, "time_zone", None))
    send_after(context, delay, function, id, value, cancellation_token)


def send_egress(context: Context, egress: str, value: Any, topic: str | None = None) -> None:
    """Publishes a value with the topic and format that the egress has in `module.yaml`.

    With `topic`, publishes to that topic instead: strings and bytes unchanged, other values as JSON.
    `None` is an empty payload, except with `topic` at an egress with `format: json`, where it is `null`.
    In Kafka, the key is the sender's id. An HTTP egress sends the value as a body, and has no topics.
    """
    context.send_egress(_egress_message(context, egress, value, topic))


def message_to(function: str, id: str, value: Any) -> Message:
    # The handler would find these mistakes after the function has returned, and could name no line.
    if not isinstance(id, (str, bytes)):
        raise TypeError(f"the id {id!r} is not a string: write `str(id)`")
    _check_name(function)
    value = to_plain(value)
    if value is None:
        return Message(function, id, TypedValue(typename=JSON_TYPE))
    return LazyMessage(function, id, _to_sent_value(value))


def _egress_message(context: Context, egress: str, value: Any, topic: str | None) -> EgressMessage:
    _check_name(egress)
    value = to_plain(value)
    if value is None and topic is None:
        return EgressMessage(egress, TypedValue(typename=JSON_TYPE))
    if value is None and topic:
        return EgressMessage(egress, TypedValue(typename=NOTHING_AT, has_value=True, value=topic.encode()))
    if topic is None:
        return LazyEgressMessage(egress, _to_sent_value(without_nan(value)))
    payload = value if isinstance(value, (str, bytes, bytearray)) else message_json(value)
    return LazyEgressMessage(egress, kafka_record(topic, context.address.id, payload))


def _check_name(name: str) -> None:
    if "/" not in name:
        raise ValueError(f"`{name}` is not of the form `namespace/name`")


def _to_sent_value(value: Any) -> Value:
    if type(value) is not dict:
        for python, kind in _SCALARS.items():
            if isinstance(value, python):
                return to_value(kind, value)
    return Value(JSON_TYPE, True, message_json(value))
