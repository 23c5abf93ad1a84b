"""Where windows begin and end. All times are Unix milliseconds.

src/core/function/windows/calendar.rs is its twin.

A window reaches from one boundary to a later one. The step decides where the boundaries are:

- If the step divides an hour, a boundary is each moment at which the local clock shows a multiple of it. So
  the hour that repeats at the end of summer time has windows of its own.
- A longer step has one boundary for each multiple in local time, counted from a Monday's midnight. A time
  that repeats counts at its first occurrence, and one that is skipped is read with the earlier offset.

The *shift*, which users know as the windows' offset, moves all these times of the local clock.
"""

from __future__ import annotations

from functools import lru_cache

from .._values.zones import Zone, local_time

SECOND = 1000
HOUR = 3600 * SECOND
DAY = 24 * HOUR
_FIRST_MONDAY = 4 * DAY


def is_step(step: int) -> bool:
    """Whether the boundaries of this step fall on the same times of each day."""
    if step <= 0 or step % SECOND:
        return False
    return HOUR % step == 0 or step % DAY == 0 or (step % HOUR == 0 and DAY % step == 0)


def windows_at(time: int, size: int, step: int, zone: Zone | None, shift: int = 0) -> list[tuple[int, int]]:
    """Returns the start and the end of each window that contains `time`, the earliest first."""
    steps = size // step
    # A change of the offset may remove a boundary, or move one past `time`.
    reach = (steps + 3) * step
    find = _short_boundaries if step <= HOUR else _long_boundaries
    boundaries = sorted(find(time, reach, step, shift, zone))
    return [(start, end) for start, end in zip(boundaries, boundaries[steps:]) if start <= time < end]


@lru_cache(maxsize=64)
def fingerprint(time: int, size: int, step: int, zone: Zone | None, shift: int) -> tuple[int, ...]:
    """Returns what decides the windows that contain `time`.

    The zone counts by its offsets from UTC one size before that time, at it, and one size after it.
    """
    return (size, step, shift, *(_offset(time + away, zone) for away in (-size, 0, size)))


def _short_boundaries(time: int, reach: int, step: int, shift: int, zone: Zone | None) -> set[int]:
    offsets = {_offset(time - reach, zone), _offset(time + reach, zone)}
    boundaries = set()
    for offset in offsets:
        nearest = time - (time + offset - shift) % step
        for boundary in range(nearest - reach, nearest + reach, step):
            if len(offsets) == 1 or _offset(boundary, zone) == offset:
                boundaries.add(boundary)
    return boundaries


def _long_boundaries(time: int, reach: int, step: int, shift: int, zone: Zone | None) -> set[int]:
    local = time + _offset(time, zone)
    nearest = local - (local - _FIRST_MONDAY - shift) % step
    return {_moment_of(boundary, zone) for boundary in range(nearest - reach, nearest + reach, step)}


def _moment_of(local: int, zone: Zone | None) -> int:
    earlier = _offset(local - DAY, zone)
    later = _offset(local + DAY, zone)
    if earlier == later or _offset(local - earlier, zone) == earlier:
        return local - earlier
    is_skipped = _offset(local - later, zone) != later
    return local - (earlier if is_skipped else later)


def _offset(time: int, zone: Zone | None) -> int:
    offset = local_time(time // SECOND, zone).utcoffset()
    return int(offset.total_seconds()) * SECOND if offset else 0
