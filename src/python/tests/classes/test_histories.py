"""Deques, named tuples and the items that a process remembers."""

from __future__ import annotations

import json
import random
import unittest
from collections import deque
from typing import Any
from unittest import mock
from uuid import UUID

from fogfun._classes import known_entries
from fogfun._classes.fields import StoredField
from fogfun.testing import Harness

from tests.classes.test_operator_texts import operate
from tests.support import load

CARD = """from __future__ import annotations
from collections import deque
from dataclasses import dataclass
from datetime import datetime
from typing import List, NamedTuple, Optional, Tuple
from uuid import UUID
from fogfun import *
app = App("city")
class Sample(NamedTuple):
    celsius: float
    rpm: int
class Card(Function, app=app):
    recent: deque[Sample] = deque(maxlen=60)
    shown = Output("shown", deque[Sample])
    @on("in/{id}")
    def reading(self, sample: Sample):
        self.recent.append(sample)
    def run(self, code: str):
        exec(code, globals(), {"self": self})
    def take(self, samples: deque[Sample], id: UUID):
        self.shown(samples)
    def last(self) -> Sample:
        return self.recent[-1]
    def got(self, sample: Sample | Failed):
        self.shown([sample._replace(rpm=0)])
"""
RECENT = "recent: deque[Sample] = deque(maxlen=60)"
# Each step changes `self.recent`, which is a deque or a list. The test runs it on a plain one too.
STEPS = [
    "self.recent.append(ITEM)",
    "self.recent.append(ITEM); del self.recent[0]",
    "self.recent.extend([ITEM, ITEM, ITEM])",
    "self.recent = type(self.recent)([*self.recent, ITEM][-70:])",
    "self.recent = self.recent.copy(); self.recent.append(ITEM)",
    "self.recent[len(self.recent) // 2] = ITEM",
    "self.recent.append(ITEM); self.recent.reverse()",
    "self.recent.append(ITEM); self.recent.pop(); self.recent.pop()",
    "len(self.recent)",
]


class Plain:
    """Stands for an object whose field is bounded like that of the class."""

    def __init__(self, maxlen: int | None) -> None:
        self.maxlen = maxlen
        self.recent: Any = []

    def __setattr__(self, name: str, value: Any) -> None:
        vars(self)[name] = deque(value, self.maxlen) if name == "recent" and self.maxlen else value


def recent(harness: Harness, id: str = "a") -> Any:
    return harness.state("city/card", id, "recent")


class Types(unittest.TestCase):
    def test_a_payload_is_an_array_or_an_object_and_the_field_keeps_the_newest(self) -> None:
        city = Harness(load(CARD))
        for rpm in range(70):
            city.publish("in/a", [20, rpm] if rpm % 2 else {"rpm": rpm, "celsius": "20", "other": 1})
        self.assertEqual([it.rpm for it in recent(city)], list(range(10, 70)))
        self.assertRegex(city.publish("in/a", {"rpm": 1}).skipped[0], "celsius")

        city.reload(load(CARD, ("maxlen=60", "maxlen=2"), ("rpm: int", "rpm: int\n    bar: float = 1")))
        self.assertEqual(list(recent(city)), [(20, 68, 1), (20, 69, 1)])

    def test_the_code_before_an_added_item_reads_the_longer_rows(self) -> None:
        city = Harness(load(CARD, ("rpm: int", "rpm: int\n    bar: float = 1")))
        city.publish("in/a", [20, 1, 3])
        city.reload(load(CARD))
        self.assertEqual(list(recent(city)), [(20, 1)])

    def test_they_are_arguments_results_and_answers(self) -> None:
        city = Harness(load(CARD))
        city.publish("in/a", [20, 1])
        code = f"Card.of('b').take(self.recent, UUID('{UUID(int=7)}'))"
        self.assertEqual(city.call("city/card", "a", "run", code).published, [("shown", [[20, 1]])])
        code = "self.ask(Card.of('a').last, timeout=9).then(self.got)"
        self.assertEqual(city.call("city/card", "b", "run", code).published, [("shown", [[20, 0]])])

    def test_what_would_lose_its_bound_or_its_form_is_refused(self) -> None:
        for field, code, text in [
            (RECENT, "self.recent = deque(maxlen=5)", "must be a deque with `maxlen=60`"),
            ("recent: dict[str, deque[int]] = {}", "self.recent['a'] = deque(maxlen=5)", "without `maxlen`"),
            (RECENT, "self.recent.append((1, 2, 3))", r"`recent\[0\]` must be a `Sample`"),
        ]:
            with self.subTest(code), self.assertRaisesRegex(TypeError, text):
                Harness(load(CARD, (RECENT, field))).call("city/card", "a", "run", code)

    def test_the_error_for_an_array_names_the_way_with_bytes(self) -> None:
        with self.assertRaisesRegex(Exception, "declare `bytes`.*frombuffer"):
            load(CARD, (RECENT, "recent: array = None"), ("import *", "import *\nfrom array import array"))


class RememberedItems(unittest.TestCase):
    def test_seeded_calls_failures_edits_and_other_processes_agree_with_a_plain_list(self) -> None:
        for seed in range(12):
            dice = random.Random(seed)
            maxlen = dice.choice([None, 60])
            kind, item = dice.choice(
                [("Sample", "({0} / 8, {0})"), ("Tuple[float, str]", "({0}, 'ä, [{0}')"), ("int", "{0} % 3")]
            )
            field = f"recent: deque[{kind}] = deque(maxlen=60)" if maxlen else f"recent: List[{kind}] = []"
            with self.subTest(seed=seed, field=field):
                self.play(dice, Harness(load(CARD, (RECENT, field))), Plain(maxlen), item)

    def play(self, dice: random.Random, city: Harness, plain: Plain, item: str) -> None:
        other_process = known_entries.Memory(1_000_000)
        steps = [f"self.recent.extend([{item.format(7)}] * 200)", *dice.choices(STEPS, k=150)]
        for step in steps:
            code = step.replace("ITEM", item.format(dice.randrange(1000)))
            fate = dice.randrange(12)
            if fate == 0:
                with self.assertRaises(KeyError):
                    city.call("city/card", "a", "run", f"{code}; self.recent = self.recent; raise KeyError")
            elif fate == 1:
                plain.recent = list(plain.recent)[::-1]
                operate(city, "fogfun.correct", state="recent", text=json.dumps(list(plain.recent)))

            with mock.patch.object(
                known_entries, "MEMORY", other_process if fate == 2 else known_entries.MEMORY
            ):
                city.call("city/card", "a", "run", code)
            exec(code, {}, {"self": plain})
            self.assertEqual(list(recent(city)), list(plain.recent), code)

    def test_the_hit_rate_falls_gradually_beyond_the_memory(self) -> None:
        for machines, least in [(10, 1.0), (11, 0.75), (20, 0.35)]:
            city = Harness(load(CARD, ("append(sample)", "append(min(self.recent))")))
            ids = [str(number) for number in range(machines)]
            for id in ids:
                city.call("city/card", id, "run", "self.recent.extend([(20.5, 1000)] * 60)")

            field: Any = city._classes["city/card"].fields["recent"]
            rows = recent(city, "0")
            size = field._entries.learn(rows, field.pack(rows)[2]).memory_bytes()
            loads: list[int] = []
            with mock.patch.object(known_entries, "MEMORY", known_entries.Memory(10 * size)):
                self.count_whole_loads(city, ids, loads)
            hit_rate = 1 - len(loads) / (20 * machines)
            self.assertGreaterEqual(hit_rate, least, machines)

    def count_whole_loads(self, city: Harness, ids: list[str], loads: list[int]) -> None:
        field: StoredField = city._classes["city/card"].fields["recent"]
        convert = field._load

        def counting(plain: Any) -> Any:
            loads.extend([1] * (len(plain) == 60))
            return convert(plain)

        for id in ids:
            city.publish(f"in/{id}", [20.5, 1000])
        with mock.patch.object(field, "_load", counting):
            for id in ids * 20:
                city.publish(f"in/{id}", [20.5, 1000])
