"""A method with `message_id` gets no repeat. tests/system/functions/rust/repeats.rs has the same cases."""

from __future__ import annotations

import re
import unittest
from typing import Any

from fogfun._classes.declarations import DeclarationError
from fogfun.testing import Harness

from tests.support import load

TILL = """from fogfun import *
app = App("shop")
class Till(Function, app=app):
    cents: int = 0
    calls: int = 0
    @on("till/{id}", message_id="uuid")
    def sold(self, *, cents: int):
        self.cents += cents
    @on("till/{id}")
    @on("nested/{id}", message_id="/meta/n", remembered=2)
    @on("odd/{id}", message_id="a/b~c")
    @on("dotted/{id}", message_id="meta.n")
    @on("lossy/{id}", message_id="n", qos=0)
    @on("shared", id="{/till}", message_id="n")
    def called(self):
        self.calls += 1
"""
SALE = {"uuid": "x", "cents": 5}


def calls(topic: str, *payloads: Any) -> Any:
    """Publishes the payloads, and returns how many calls the till `a` has counted."""
    harness = Harness(load(TILL))
    for payload in payloads:
        harness.publish(topic, payload)
    return harness.state("shop/till", "a", "calls")


def sell(harness: Harness, cents: int, ids: range, pause: float) -> int:
    """Publishes a sale for each message id, each after a pause in seconds. Returns how many of them count."""
    counted = 0
    for id in ids:
        harness.advance(pause)
        counted += not harness.publish("till/a", {"uuid": id, "cents": cents}).skipped
    return counted


class Repeats(unittest.TestCase):
    def test_only_the_method_with_a_message_id_gets_no_repeat(self) -> None:
        harness = Harness(load(TILL))
        skipped = [harness.publish("till/a", {"uuid": uuid, "cents": 5}).skipped for uuid in "xyx"]
        self.assertEqual([harness.state("shop/till", "a", name) for name in ("cents", "calls")], [10, 3])
        self.assertEqual(skipped, [[], [], ["till/a: shop/till has had the message id `x` already"]])

    def test_the_repeat_of_a_record_beyond_those_remembered_counts_again(self) -> None:
        one, two, three = ({"meta": {"n": n}} for n in (1, 2, 3))
        self.assertEqual(calls("nested/a", one, two, one, two), 2)
        self.assertEqual(calls("nested/a", one, two, three, one), 4)

    def test_a_resent_queue_counts_once_until_slow_records_follow_it(self) -> None:
        harness = Harness(load(TILL))
        self.assertEqual(sell(harness, 1, range(100), 0.02), 100)
        self.assertEqual(sell(harness, 1, range(100, 120), 1), 20)
        self.assertEqual(sell(harness, 1, range(120), 0.02), 0)

        self.assertEqual(sell(harness, 1, range(120, 190), 1), 70)
        self.assertEqual(sell(harness, 1, range(158, 190), 1), 0)
        self.assertEqual(sell(harness, 1, range(157, 158), 1), 1)
        self.assertEqual(sell(harness, 1, range(1), 1), 1)
        self.assertEqual(harness.state("shop/till", "a", "cents"), 192)

    def test_a_reused_id_does_not_count_and_the_tenth_in_a_row_raises(self) -> None:
        harness = Harness(load(TILL))
        sell(harness, 1, range(20), 1)
        self.assertEqual(sell(harness, 2, range(11, 21), 1), 1)
        for words in ("with another payload", "already"):
            skipped = harness.publish("till/a", {"uuid": 0, "cents": 2}).skipped
            self.assertEqual(skipped, [f"till/a: shop/till has had the message id `0` {words}"])
        self.assertEqual(sell(harness, 2, range(9), 1), 0)
        with self.assertRaisesRegex(ValueError, "the message id `9` is reused with another payload"):
            sell(harness, 2, range(9, 10), 1)

    def test_the_repeats_of_a_radio_are_not_in_the_row_of_a_restarted_counter(self) -> None:
        harness = Harness(load(TILL))
        sell(harness, 1, range(15), 1)
        sell(harness, 2, range(14, 15), 1)
        for number in range(9):
            sell(harness, 3, range(number, number + 1), 1)
            sell(harness, 4, range(number, number + 1), 1)
        with self.assertRaisesRegex(ValueError, "the message id `9` is reused"):
            sell(harness, 3, range(9, 10), 1)

    def test_a_constant_id_raises_at_its_tenth_reuse(self) -> None:
        harness = Harness(load(TILL))
        for cents in range(1, 11):
            sell(harness, cents, range(1), 1)
        with self.assertRaisesRegex(ValueError, "the message id `0` is reused"):
            sell(harness, 11, range(1), 1)

    def test_a_key_may_contain_the_characters_of_a_pointer(self) -> None:
        self.assertEqual(calls("odd/a", {"a/b~c": 1}, {"a/b~c": 1}), 1)

    def test_objects_that_share_a_topic_do_not_share_message_ids(self) -> None:
        self.assertEqual(calls("shared", *({"till": till, "n": 1} for till in "baa")), 1)

    def test_harnesses_do_not_share_message_ids(self) -> None:
        app = load(TILL)
        for harness in (Harness(app), Harness(app)):
            harness.publish("till/a", SALE)
            self.assertEqual(harness.state("shop/till", "a", "cents"), 5)

    def test_message_ids_outlast_an_edit_that_adds_a_class_on_the_topic(self) -> None:
        stock = TILL.partition('"shop")\n')[2].replace("Till", "Stock")
        harness = Harness(load(TILL))
        harness.publish("till/a", SALE)
        harness.reload(load(TILL, ("class Till", f"{stock}class Till")))
        harness.publish("till/a", SALE)
        self.assertEqual([harness.state(f"shop/{name}", "a", "cents") for name in ("stock", "till")], [5, 5])

    def test_a_record_without_its_message_id_raises(self) -> None:
        for payload in ({"cents": 5}, {"uuid": "", "cents": 5}):
            with self.assertRaisesRegex(ValueError, "dead letter: the record has no message id: .* `/uuid`"):
                calls("till/a", payload)

    def test_a_nested_key_that_is_written_with_dots_gets_its_pointer(self) -> None:
        with self.assertRaisesRegex(ValueError, "For a nested key, write `/meta/n`"):
            calls("dotted/a", {"meta": {"n": 1}})

    def test_a_method_with_qos_0_gets_no_repeat(self) -> None:
        self.assertEqual(calls("lossy/a", {"n": 1}, {"n": 1}), 1)


class Mistakes(unittest.TestCase):
    def test_a_mistake_names_its_line_and_its_remedy(self) -> None:
        for arguments, words in [
            ("message_id=True", "`message_id` needs a JSON key or pointer"),
            ('message_id=""', "`message_id` needs a JSON key or pointer"),
            (
                'message_id="{/uuid}"',
                "`message_id` is a JSON key or pointer, not a template: remove the braces",
            ),
            ("remembered=5", "`remembered` counts message ids: add `message_id"),
            ('message_id="n", remembered=0', "`remembered` must be a whole number from 1 to 1024, not 0"),
            (
                'message_id="n", remembered=1025',
                "`remembered` must be a whole number from 1 to 1024, not 1025",
            ),
            ('message_id="n", remembered=True', "`remembered` must be a whole number"),
            ('message_id="till", id="{/till}"', "`till` chooses the object"),
        ]:
            with self.subTest(arguments), self.assertRaisesRegex(DeclarationError, f":6: {re.escape(words)}"):
                load(TILL, ('message_id="uuid"', arguments))

    def test_a_payload_that_is_not_json_is_refused(self) -> None:
        for annotation in ("int", "str", "bytes"):
            with (
                self.subTest(annotation),
                self.assertRaisesRegex(DeclarationError, ":6: .* `\\*` before `cents`"),
            ):
                Harness(load(TILL, ("*, cents: int", f"cents: {annotation}")))

    def test_the_whole_payload_may_be_a_dict(self) -> None:
        harness = Harness(load(TILL, ("*, cents: int", "sale: dict"), ("+= cents", '+= sale["cents"]')))
        for _ in range(2):
            harness.publish("till/a", SALE)
        self.assertEqual(harness.state("shop/till", "a", "cents"), 5)
