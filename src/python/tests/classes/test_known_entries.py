"""Long lists, sets, dictionaries and deques behave as plain ones, whatever a process remembers of them."""

from __future__ import annotations

import json
import random
import unittest
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import product
from types import SimpleNamespace
from typing import Any
from unittest import mock

from fogfun._classes import known_entries
from fogfun._classes.known_entries import Memory
from fogfun.testing import Harness

from tests.support import load, quick_or_thorough

CARD = """from collections import deque
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from typing import Any
from fogfun import *
app = App("city")
@dataclass
class Room:
    celsius: float
    tags: list[str] = field(default_factory=list)
@dataclass
class Door:
    is_open: bool
@dataclass(slots=True)
class Slim:
    number: int
def at(seconds): return datetime.fromtimestamp(1_800_000_000 + seconds, timezone.utc)
KEPT = []
class Card(Function, app=app):
    rows: FIELD
    def run(self, code: str):
        exec(code, {**globals(), "self": self})
"""
# In a step, `NEW` is a new item, `ANY` the position or the key of a present one, and `N` a number.
LIST_STEPS = [
    "self.rows.append(NEW)",
    "self.rows.append(NEW); del self.rows[0]",
    "self.rows.insert(ANY, NEW); del self.rows[-1]",
    "self.rows[ANY] = NEW",
    "self.rows[0] = NEW; self.rows[-1] = NEW",
    "self.rows[ANY] = self.rows[0]",
    "self.rows.reverse()",
    "self.rows = self.rows.copy(); self.rows.append(NEW)",
    "self.rows.extend(NEW for _ in range(30))",
    "len(self.rows)",
]
DEQUE_STEPS = [
    *LIST_STEPS[:2],
    *LIST_STEPS[3:],
    *["self.rows.append(NEW); self.rows.append(NEW); assert len(self.rows) > 9"] * 4,
    "self.rows.append(self.rows.popleft())",
    "self.rows.append(self.rows[0]); self.rows.append(self.rows[-1])",
    "self.rows.popleft(); self.rows.append(NEW); self.rows.rotate(2)",
    "self.rows.append(NEW); assert deque(self.rows) == self.rows and self.rows[0] in self.rows",
    "self.rows += [NEW]",
]
DICT_STEPS = [
    "self.rows[ANY] = NEW",
    "self.rows['ä, N'] = NEW",
    "del self.rows[ANY]",
    "self.rows['moved N'] = self.rows.pop(ANY)",
    "self.rows['twin N'] = self.rows[ANY]",
    "self.rows = dict(reversed(self.rows.items()))",
    "len(self.rows)",
]
SET_STEPS = [
    "self.rows.add(NEW)",
    "self.rows.remove(max(self.rows))",
    "self.rows |= {NEW, NEW}",
    "len(self.rows)",
]
# Each type of item, with a new one and the ways to change one in place.
ITEMS = {
    "int": ("N % 3", []),
    "datetime": ("at(N)", []),
    "float | str": ("[N / 8, 'N'][N % 2]", []),
    "tuple[int, list[int]]": ("(N, [1])", ["IT[1].append(7)", "IT[1].clear()"]),
    "Room": ("Room(N / 8)", ["IT.celsius += 1", "IT.tags.append('a')", "IT.tags = ['b']"]),
    "Room | Door": (
        "[Room(N / 8), Door(True)][N % 2]",
        ["vars(IT).update(dict.fromkeys(list(vars(IT))[1:], ['c']))"],
    ),
    "Slim": ("Slim(N)", ["IT.number += 1"]),
    "dict[str, list[int]]": (
        "{'a': [N]}",
        ["IT['b N'] = IT.pop(next(iter(IT)))", "IT[next(iter(IT))].append(7)"],
    ),
    "Any": ("{'a': [N, True]}", ["IT['a'][1] = 1", "IT['a'][0] = {'b': 0.0}"]),
}
KINDS = {
    "list[%s] = []": (LIST_STEPS, "self.rows = [NEW for _ in range(200)]"),
    "deque[%s] = deque(maxlen=200)": (DEQUE_STEPS, "self.rows.extend(NEW for _ in range(200))"),
    "dict[str, %s] = {}": (DICT_STEPS, "self.rows = {f'key {it}': NEW for it in range(200)}"),
}


def stored(city: Harness, id: str = "a") -> bytes:
    return bytes(city._states["city/card", id]["rows"].value)


def run(city: Harness, code: str, id: str = "a") -> None:
    city.call("city/card", id, "run", code)


@contextmanager
def conversions(city: Harness) -> Iterator[list[int]]:
    """Collects the number of entries in each load of a whole field."""
    field = city._classes["city/card"].fields["rows"]
    convert = field._load
    counts: list[int] = []
    with mock.patch.object(field, "_load", lambda plain: counts.append(len(plain)) or convert(plain)):
        yield counts


class Agreement(unittest.TestCase):
    def test_seeded_calls_store_what_plain_values_give(self) -> None:
        cases = [
            (kind % item, [*steps, *(it.replace("IT", "self.rows[ANY]") for it in changes * 3)], fill, new)
            for kind, (steps, fill) in KINDS.items()
            for item, (new, changes) in ITEMS.items()
        ]
        cases.append(
            ("set[str] = set()", SET_STEPS, "self.rows = {f'id {it}' for it in range(200)}", "'id N'")
        )
        for seed, (field, steps, fill, new) in enumerate(cases):
            with self.subTest(field):
                dice = random.Random(seed)
                self.play(dice, field, [fill, *dice.choices(steps, k=quick_or_thorough(30, 500))], new)

    def play(self, dice: random.Random, field: str, steps: list[str], new: str) -> None:
        city = Harness(load(CARD, ("FIELD", field), postponed=False))
        card = city._classes["city/card"]
        rows = card.fields["rows"]
        names = {**card.methods["run"].function.__globals__, "self": SimpleNamespace(rows=rows.load(None))}
        memories = [Memory(10_000_000), Memory(10_000_000)]
        for step in steps:
            place = f"list(self.rows)[{dice.randrange(50)}]" if "{}" in field else str(dice.randrange(50))
            code = step.replace("NEW", new).replace("ANY", place).replace("N", str(dice.randrange(1000)))
            fate = dice.randrange(10)
            # Another process takes some of the calls, and each process learns at its first miss.
            memory = mock.patch.object(known_entries, "MEMORY", memories[fate == 0])
            with memory, mock.patch.object(known_entries, "_ADMITS_ONE_IN", 1):
                if fate == 1:
                    with self.assertRaises(KeyError):
                        run(city, f"{code}; self.rows = self.rows; raise KeyError")
                run(city, code)

            exec(code, names)
            expected = rows.pack(names["self"].rows)
            self.assertEqual(stored(city), expected[2], code)
            names["self"].rows = rows.load(expected)

    def test_an_item_that_is_changed_after_its_call_is_not_stored(self) -> None:
        city = Harness(load(CARD, ("FIELD", "list[Room] = []"), postponed=False))
        run(city, "self.rows = [Room(it) for it in range(50)]")
        run(city, "KEPT.append(self.rows[3])")
        run(city, "KEPT[0].tags.append('stray')")
        run(city, "assert self.rows[3].tags == []")
        self.assertNotIn(b"stray", stored(city))

    def test_a_wrong_entry_is_named_by_its_place(self) -> None:
        for field, code, text in [
            ("list[Room] = []", "self.rows[40].celsius = 'warm'", r"`rows\[40\].celsius` must be a number"),
            ("list[Room] = []", "self.rows[40].colour = 'red'", "`colour` would not be stored"),
            ("deque[Room] = deque()", "self.rows.append(7)", r"`rows\[50\]` must be a `Room`"),
        ]:
            city = Harness(load(CARD, ("FIELD", field), postponed=False))
            run(city, "self.rows.extend(Room(it) for it in range(50))")
            run(city, "len(self.rows)")
            with self.subTest(code), self.assertRaisesRegex(TypeError, text):
                run(city, code)


class Cost(unittest.TestCase):
    def test_a_known_field_is_not_loaded_again(self) -> None:
        for field, fill, change in [
            ("dict[str, datetime] = {}", "{str(it): at(it) for it in range(99)}", "self.rows['7'] = at(0)"),
            ("list[Room | Door] = []", "[Room(it) for it in range(99)]", "self.rows[7].tags.append('a')"),
            ("set[str] = set()", "{f'id {it}' for it in range(99)}", "self.rows.add(str(len(self.rows)))"),
            (
                "deque[Room] = deque()",
                "deque(map(Room, range(99)))",
                "self.rows.append(max(self.rows, key=id))",
            ),
        ]:
            city = Harness(load(CARD, ("FIELD", field), postponed=False))
            with self.subTest(field), mock.patch.object(known_entries, "MEMORY", Memory(1_000_000)):
                run(city, f"self.rows = {fill}")
                with conversions(city) as counts:
                    for _ in range(5):
                        run(city, change)
                self.assertEqual([count for count in counts if count > 1], [99])

    def test_an_append_to_a_deque_needs_no_memory(self) -> None:
        city = Harness(load(CARD, ("FIELD", "deque[int] = deque(maxlen=99)"), postponed=False))
        run(city, "self.rows.extend(range(99))")
        with mock.patch.object(known_entries, "MEMORY", Memory(0)), conversions(city) as counts:
            run(city, "self.rows.append(self.rows[-1] + self.rows.popleft()); assert len(self.rows) == 99")
        self.assertEqual((max(counts), json.loads(stored(city))), (1, [*range(1, 99), 98]))


class Lines(unittest.TestCase):
    def city_with(self, content: bytes, field: str = "deque[list[int]] = deque(maxlen=40)") -> Harness:
        city = Harness(load(CARD, ("FIELD", field), postponed=False))
        run(city, "self.rows.extend([[0]] * 40)")
        city._states["city/card", "a"]["rows"].value = content
        return city

    def test_json_in_any_other_layout_loses_only_its_oldest_item(self) -> None:
        rows: list[Any] = [[number, 1] for number in range(40)]
        lines = b"[\t\n%b]" % b",\n".join(json.dumps(row).encode() for row in rows)
        layouts = [json.dumps(rows, indent=indent).encode() for indent in (None, 0, 2, "\t")]
        by_hand = [lines.replace(b",\n", b",", 1), lines.replace(b"0, 1", b"0,\n1", 1), lines[:-1] + b"\n]"]
        for content in [lines, *layouts, *by_hand]:
            with self.subTest(content[:30]):
                city = self.city_with(content)
                run(city, "self.rows.append([7])")
                self.assertEqual(list(city.state("city/card", "a", "rows")), [*rows[1:], [7]])

    def test_a_call_that_only_reads_leaves_the_one_line_of_an_earlier_version(self) -> None:
        content = json.dumps([[1]] * 40).encode()
        city = self.city_with(content)
        run(city, "list(self.rows)")
        self.assertEqual(stored(city), content)

    def test_items_of_an_old_type_are_refused_before_a_new_one_joins_them(self) -> None:
        city = self.city_with(b"[\t\n%b]" % b",\n".join([b"1.5"] * 40))
        with self.assertRaisesRegex(TypeError, "has an old type"):
            run(city, "self.rows.append([7])")

    def test_a_call_that_only_reads_keeps_the_items_that_a_smaller_maxlen_hides(self) -> None:
        for maxlen, code in product([5, 40], ["len(self.rows)", "self.rows[-1]", "sum(self.rows)"]):
            city = Harness(load(CARD, ("FIELD", "deque[int] = deque(maxlen=300)"), postponed=False))
            run(city, "self.rows.extend(range(300))")
            city.reload(load(CARD, ("FIELD", f"deque[int] = deque(maxlen={maxlen})"), postponed=False))
            run(city, code)
            self.assertEqual(json.loads(stored(city)), list(range(300)))
            run(city, "self.rows.popleft()")
            self.assertEqual(json.loads(stored(city)), list(range(301 - maxlen, 300)))

    def test_several_threads_can_read_one_deque(self) -> None:
        city = Harness(load(CARD, ("FIELD", "deque[datetime] = deque()"), postponed=False))
        run(city, "self.rows.extend(map(at, range(2000)))")
        code = """from concurrent.futures import ThreadPoolExecutor
with ThreadPoolExecutor(4) as pool:
    assert list(pool.map(lambda rows: len(sorted(rows)), [self.rows] * 4)) == [2000] * 4"""
        with mock.patch.object(known_entries, "MEMORY", Memory(0)):
            run(city, code)
