"""The time zone that module.yaml names. The node sends its rules along, for systems without zone files."""

from __future__ import annotations

import io
import struct
from datetime import datetime, timedelta, timezone, tzinfo
from datetime import time as TimeOfDay
from functools import lru_cache
from typing import NamedTuple


class Zone(NamedTuple):
    name: str
    """The IANA name, such as `Europe/Berlin`."""
    rules: bytes
    """A TZif file, or a rule as in the variable `TZ`."""


def local_time(seconds: float, zone: Zone | None) -> datetime:
    """Returns a Unix time in the zone, by default the system's."""
    if zone is None:
        return datetime.fromtimestamp(seconds).astimezone()
    return datetime.fromtimestamp(seconds, _load(zone))


def in_zone(time: datetime, zone: Zone | None) -> datetime:
    """Converts a time to the zone, by default the system's. A naive time is meant in that zone."""
    if zone is None:
        return time.astimezone()
    if time.tzinfo is None:
        return time.replace(tzinfo=_load(zone))
    return time.astimezone(_load(zone))


def with_fixed_offset(local: datetime) -> datetime:
    """Python subtracts two times of one zone by the wall clock, which is wrong at a change of summer time."""
    return local.replace(tzinfo=timezone(local.utcoffset() or timedelta(), local.tzname() or ""), fold=0)


def occurrences(time: datetime, zone: Zone | None) -> tuple[float, float]:
    """Returns the first and the last Unix time that a time can mean. They differ in an hour that repeats.

    A naive time is meant in the zone. A time that is skipped is read with the earlier offset.
    """
    if time.tzinfo is None and zone is not None:
        time = in_zone(time, zone)
    first = time.timestamp()
    return first, max(first, time.replace(fold=1).timestamp())


def timer_delay(time: datetime | TimeOfDay, now: datetime, zone: Zone | None) -> timedelta:
    """Returns how long it is until the next occurrence of a time, or zero if there is none."""
    first, last = occurrences(time if isinstance(time, datetime) else _with_next_date(time, now), zone)
    due = first if first >= now.timestamp() else last
    delay = timedelta(seconds=max(due - now.timestamp(), 0))
    milliseconds = -(-delay // timedelta(milliseconds=1))
    # The SDK cuts a float off at whole milliseconds. Half a one more keeps that from losing one.
    return timedelta(milliseconds=milliseconds + 0.5)


def _with_next_date(time: TimeOfDay, now: datetime) -> datetime:
    """Goes by what the clock shows, so that a daily timer does not fire twice in an hour that repeats."""
    shown = now.astimezone(time.tzinfo) if time.tzinfo else now
    is_today = time.replace(tzinfo=None) > shown.time()
    return datetime.combine(shown.date() + timedelta(days=0 if is_today else 1), time)


@lru_cache(maxsize=16)
def _load(zone: Zone) -> tzinfo:
    """Prefers the system's file, as the node does."""
    # Only an application with a zone pays for this import.
    from zoneinfo import ZoneInfo

    try:
        loaded: tzinfo = ZoneInfo(zone.name)
    except (KeyError, OSError, ValueError):
        if not zone.rules:
            raise
        file = zone.rules if zone.rules.startswith(b"TZif") else _file_with_rule(zone.rules)
        loaded = ZoneInfo.from_file(io.BytesIO(file), key=zone.name)
    return loaded


def _file_with_rule(rule: bytes) -> bytes:
    """Returns a TZif file (RFC 9636) that lists no change, so that the rule at its end always holds."""
    # The counts say that one type of local time follows, and one byte of its name.
    header = b"TZif2" + bytes(15) + struct.pack(">6L", 0, 0, 0, 0, 1, 1)
    block = header + bytes(6) + bytes(1)
    return block + block + b"\n" + rule + b"\n"
