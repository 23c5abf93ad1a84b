"""Simulates meters and their radio. `python3 town.py` prints a day of two meters, for `fogfun dev`."""

from __future__ import annotations

import json
import random
import sys
from datetime import datetime, timedelta, timezone
from typing import Any, Iterator

INTERVAL = timedelta(minutes=30)
READINGS_PER_UPLINK = 12
HISTORY = 24


class House:
    """Every tenth house leaks, and every seventh gets a new meter on its third day."""

    def __init__(self, number: int, start: datetime) -> None:
        self.id = f"0004a30b{number:08x}"
        self.topic = f"application/town/device/{self.id}/event/up"
        self.leaks = number % 10 == 1
        self.used = 0
        """The litres between the first and the last reading of each of its meters."""
        self._number = number
        self._random = random.Random(number)
        self._time = start
        self._install(serial=number)

    def uplinks(self, round: int, *, is_last: bool) -> list[dict[str, Any]]:
        """Lets six hours pass. The radio may lose or repeat an uplink, but loses no two in a row."""
        for _ in range(READINGS_PER_UPLINK):
            self._time += INTERVAL
            is_awake = self._time.hour >= 5
            litres = self.leaks + (self._random.randrange(30) if is_awake else 0)
            self.used += litres if self._history else 0
            self._dial += litres
            # ChirpStack writes each decoded number with a fraction.
            self._history.append({"time": self._time.isoformat(), "litres": float(self._dial)})
        uplink = {
            "fCnt": round,
            "object": {"serial": float(self._serial), "history": self._history[-HISTORY:]},
        }
        if round == 10 and self._number % 7 == 0:
            self._install(serial=1_000_000 + self._number)
        may_be_lost = round % 2 == 1 and not is_last
        return [uplink] * self._random.choice([0, 1, 2] if may_be_lost else [1, 1, 2])

    def _install(self, serial: int) -> None:
        self._serial = serial
        self._dial = self._random.randrange(100_000)
        self._history: list[dict[str, Any]] = []


def records(houses: list[House], rounds: int) -> Iterator[str]:
    for round in range(rounds):
        for house in houses:
            for uplink in house.uplinks(round, is_last=round == rounds - 1):
                yield f"{house.topic} {json.dumps(uplink)}"


if __name__ == "__main__":
    meters, rounds = map(int, sys.argv[1:]) if sys.argv[1:] else (2, 4)
    start = datetime.now(timezone.utc).replace(minute=0, second=0, microsecond=0) - rounds * timedelta(
        hours=6
    )
    houses = [House(number, start) for number in range(meters)]
    print(*records(houses, rounds), sep="\n")
    print(sum(house.used for house in houses), file=sys.stderr)
