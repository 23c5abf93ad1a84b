"""The decorators that say which input calls a method. They only mark it, so it stays an ordinary method."""

from __future__ import annotations

import inspect
from datetime import datetime, timedelta
from datetime import time as TimeOfDay
from typing import Any, Callable, Literal, NamedTuple, TypeVar

from .._calls.context import SERVED
from .declarations import Place, duration_text
from .message_ids import message_id_keys

F = TypeVar("F", bound=Callable[..., Any])
Kind = Literal["topic", "kafka", "schedule", "request", "message", "stored", "window", "forget"]


class Mark(NamedTuple):
    kind: Kind
    keys: dict[str, Any]
    """The decorator's arguments, by their names in module.yaml."""
    place: Place


DECORATED: list[tuple[Mark, Any]] = []
"""Each mark with its function, so that `check` can name those that no application serves."""


def on(
    topic: str,
    *,
    id: str | None = None,
    qos: Literal[0, 1, 2] | None = None,
    retained: Literal["taken", "ignored"] | None = None,
    broker: str | None = None,
    message_id: str | None = None,
    remembered: int | None = None,
) -> Callable[[F], F]:
    """Calls the method for each record on an MQTT topic, in which `{id}` chooses the object.

    A parameter takes the whole payload. Parameters after `*` take JSON fields, or the topic's captures.
    `id` chooses the object in another way: `"hall"`, `"{floor}-{room}"`, or `"{/device}"` for a JSON field.
    `broker` is the name of a broker in module.yaml.

    `message_id` is a JSON key such as `"uuid"`, or a pointer such as `"/meta/uuid"`, whose value differs in
    each record. The method then gets no repeat of its object's last `remembered` records, by default 32, and
    none of a record that the broker resends.
    """
    if not isinstance(topic, str):
        raise Place().error('`on` needs a topic, as in `@on("door/{id}")`')
    keys = {"topic": topic, "id": id, "qos": qos, "retained": retained, "broker": broker}
    return _marker("topic", **keys, messageId=message_id_keys(message_id, remembered, id))


def on_kafka(topic: str, *, ignore_tombstones: bool | None = None) -> Callable[[F], F]:
    """Calls the method for each record of a Kafka topic, as `on` does. The record's key is the id."""
    return _marker("kafka", topic=topic, ignoreTombstones=ignore_tombstones)


def on_schedule(
    *,
    every: timedelta | float | None = None,
    at: TimeOfDay | str | None = None,
    cron: str | None = None,
    offset: timedelta | float | None = None,
    missed: Literal["one", "all", "none"] | None = None,
    id: str | None = None,
) -> Callable[[F], F]:
    """Calls the method `every` so many seconds, `at` a time such as `"07:30"` or `"sunset"`, or by `cron`.

    Without an `id` here or at the class, it calls each object that has a stored field. The method may take
    the `Tick`.
    """
    if isinstance(at, TimeOfDay):
        at = at.isoformat("seconds" if at.second else "minutes")
    keys = {"every": duration_text(every), "at": at, "cron": cron, "offset": duration_text(offset)}
    return _marker("schedule", **keys, missed=missed, id=id)


def on_request(method: F | None = None) -> F:
    """Calls the method for `POST /APP/CLASS/ID/METHOD`. A client that waits gets what it returns."""
    return _mark_bare("request", method)


def on_message(method: F | None = None) -> F:
    """Calls the method for each value that names no method, as one from a function of StateFun's SDK."""
    return _mark_bare("message", method)


def on_forget(method: F | None = None) -> F:
    """Calls the method once after `forget()`, when the last continuation and the last window have run."""
    return _mark_bare("forget", method)


def stored(*, name: str | None = None, token: str | None = None) -> Callable[[F], F]:
    """Lets a renamed method keep its former `name`, or take the timers that the SDK has set with `token`."""
    return _marker("stored", name=name, token=token)


def on_window(
    size: timedelta | float,
    *,
    step: timedelta | float | None = None,
    offset: timedelta | float = 0,
    lateness: timedelta | float = 0,
    silence: timedelta | float | None = None,
    weighted: bool = False,
    reduce: Callable[[Any, Any], Any] | None = None,
    initial: Any = None,
    name: str | None = None,
) -> Callable[[Callable[[Any, Any], Any]], WindowMethod]:
    """Calls the method with each closed window. `self.METHOD.add(value)` counts a reading.

    The arguments are those of `Windows`.
    """
    options = dict(size=size, step=step, lateness=lateness, weighted=weighted, reduce=reduce, initial=initial)
    mark = Mark("window", {**options, "offset": offset, "silence": silence}, Place())
    return lambda method: WindowMethod(method, name, mark)


class WindowMethod:
    def __init__(self, method: Callable[[Any, Any], Any], name: str | None, mark: Mark) -> None:
        self.method = method
        self.state = name or method.__name__.lower()
        self.mark = mark
        self.options = mark.keys
        DECORATED.append((mark, method))

    def __get__(self, instance: Any, owner: object = None) -> OpenWindows:
        return OpenWindows(instance, self.state)


class OpenWindows:
    def __init__(self, instance: Any, state: str) -> None:
        self._instance = instance
        self._state = state

    def add(self, value: Any, time: datetime | str | float | None = None) -> None:
        """Counts a reading at `time`, by default its arrival. Raises `Late` if its windows have closed."""
        SERVED[type(self._instance)].windows[self._state].add(self._instance.context, value, time)


def marks_of(method: Any) -> tuple[Mark, ...]:
    return getattr(method, "_fogfun_marks", ())


def _marker(kind: Kind, **keys: Any) -> Callable[[F], F]:
    mark = Mark(kind, keys, Place())

    def add(method: F) -> F:
        if not inspect.isfunction(method):
            raise mark.place.error("this decorator needs an ordinary method")
        vars(method)["_fogfun_marks"] = (mark, *marks_of(method))
        DECORATED.append((mark, method))
        return method

    return add


def _mark_bare(kind: Kind, method: F | None) -> F:
    if method is None:
        raise Place().error(f"write `@on_{kind}` without parentheses")
    return _marker(kind)(method)
