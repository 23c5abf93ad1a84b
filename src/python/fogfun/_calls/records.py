"""What a function can read of its call: the time, and the value, record or tick in its message."""

import json
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from time import time as _unix_time
from typing import Any, Dict, List, Optional, Tuple

from statefun import Context, Message

from .._values.json import read_json
from .._values.typed import BUILT_IN, RECORD_TYPE
from .._values.zones import in_zone, local_time
from .context import CallContext
from .headers import as_text, read_raw_headers, schedule_of, with_prefix


@dataclass(frozen=True)
class Record:
    """A record as an ingress took it."""

    __module__ = "fogfun"

    topic: str
    """For example `home/kitchen/humidity`. Empty if the record has none, as over HTTP."""
    captures: Dict[str, str]
    """The values of the placeholders: `{"room": "kitchen"}` for `topic: home/{room}/humidity`."""
    retained: bool
    """Whether the broker had retained the record from before the node subscribed."""
    properties: List[Tuple[str, str]]
    """MQTT 5's user properties, Kafka's headers or HTTP's `fogfun-property-…`, in order. Names may repeat."""
    payload: Any
    """The payload, decoded by the ingress's `format`: a number, a string, a JSON value or bytes."""
    time: datetime = field(default_factory=lambda: datetime.now().astimezone(), compare=False)
    """When the node took the record, in the application's zone; of a tick, `Tick.time`. Retries keep it."""
    timestamp: Optional[datetime] = field(default=None, compare=False, repr=False)
    """The time that a Kafka record has from its writer or its broker. `None` for any other record."""
    headers: List[Tuple[str, bytes]] = field(default_factory=list, compare=False, repr=False)
    """The `properties` with their values as unchanged bytes, for Kafka's headers that are not text."""
    queued: bool = field(default=False, compare=False, repr=False)
    """Whether the record has waited while the node was away. The first live ones after a queue count too."""
    _now: Optional[float] = field(default=None, compare=False, repr=False)
    """When the call began, in Unix seconds."""

    def is_older_than(self, age: timedelta | float) -> bool:
        """Whether the record is `queued`, or its `time` differs from now by more than these seconds."""
        seconds = age.total_seconds() if isinstance(age, timedelta) else age
        now = _unix_time() if self._now is None else self._now
        return self.queued or abs(now - self.time.timestamp()) > seconds

    @property
    def user(self) -> Optional[str]:
        """The user that a proxy has named for this HTTP request, or `None`."""
        # The sender of a record from MQTT or Kafka chooses its properties.
        return None if self.topic else dict(self.properties).get("user") or None


@dataclass(frozen=True)
class Tick:
    """The message of a schedule."""

    __module__ = "fogfun"

    schedule: str
    """The schedule's `name`; without one, the value of `cron`, `every` or `at`."""
    time: datetime
    """When the tick was due, in the schedule's time zone. After a downtime that is earlier than now."""
    missed: int
    """How many ticks just before this one got no message."""


def now(context: Context) -> datetime:
    """Returns the time at which this call began, in the time zone of module.yaml, or else the board's."""
    if isinstance(context, CallContext):
        return local_time(context.unix_seconds, context.time_zone)
    # The SDK's own handler notes no time, and passes no zone on.
    return local_time(_unix_time(), None)


def tick(message: Message) -> Optional[Tick]:
    """Returns the tick of a schedule, or `None` for any other message, whatever its value looks like."""
    if schedule_of(getattr(message, "encoded_headers", b"")) is None:
        return None
    try:
        said = value(message)
        return Tick(said["schedule"], datetime.fromisoformat(said["time"]), said["missed"])
    except (KeyError, TypeError, ValueError):
        # A router has sent a value of its own.
        return None


def record(message: Message) -> Record:
    """Returns the record that a message came from, with its topic, captures and time.

    Raises `TypeError` for a message from a function or a timer.
    """
    raw = read_raw_headers(getattr(message, "encoded_headers", b""))
    headers = as_text(raw)
    named = dict(headers)
    # Records that an earlier version has stored have no time.
    zone = getattr(message, "time_zone", None)
    time = local_time(int(named["time"]) / 1000 if "time" in named else _unix_time(), zone)
    if "schedule" in named and (due := tick(message)):
        time = in_zone(due.time, zone) if zone else due.time
    if message.value_typename() == RECORD_TYPE:
        return _described(message, time)
    if not headers or "token" in named:
        raise TypeError(
            "this message is not a record. One from a function or a timer has `context.caller`. In a test,"
            " pass `topic` or `time` to `send`. Without `program`, the topic needs"
            f" `valueType: {RECORD_TYPE}`"
        )
    captures, properties = dict(with_prefix(headers, "capture.")), with_prefix(headers, "property.")
    is_retained = named.get("retained") == "true"
    return Record(
        named.get("topic", ""),
        captures,
        is_retained,
        properties,
        value_or_bytes(message),
        time,
        timestamp=_timestamp(named["timestamp"], zone) if "timestamp" in named else None,
        headers=with_prefix(raw, "property."),
        queued=named.get("queued") == "true",
        _now=getattr(message, "unix_seconds", None),
    )


def _timestamp(unix_ms: str, zone: Any) -> Optional[datetime]:
    try:
        return local_time(int(unix_ms) / 1000, zone)
    except (ValueError, OverflowError, OSError):
        # Kafka takes any number, such as nanoseconds, but a datetime ends with the year 9999.
        return None


def _described(message: Message, time: datetime) -> Record:
    fields = json.loads(message.raw_value() or b"{}")
    payload = fields["payload"]
    if fields["format"] == "raw":
        import base64

        payload = base64.b64decode(payload)
    properties = [(name, text) for name, text in fields["properties"]]
    headers = [(name, text.encode()) for name, text in properties]
    origin = (fields["topic"], fields["captures"], fields["retained"])
    is_queued = fields.get("queued", False)
    now = getattr(message, "unix_seconds", None)
    return Record(*origin, properties, payload, time, headers=headers, queued=is_queued, _now=now)


def value_or_bytes(message: Message) -> Any:
    """A type of the program's own need not be JSON."""
    try:
        return value(message)
    except ValueError:
        return message.raw_value()


def value(message: Message) -> Any:
    """Returns a message's number, string, boolean, bytes, JSON value or record payload; `None` if empty."""
    raw = message.raw_value()
    if raw is None:
        return None
    typename = message.value_typename()
    if typename == RECORD_TYPE:
        return record(message).payload
    known = BUILT_IN.get(typename)
    return message.as_type(known) if known else read_json(raw)
