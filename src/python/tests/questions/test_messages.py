"""The messages of questions as a node sees them: their form, repeats, and the limits on a state."""

from __future__ import annotations

import contextlib
import io
import json
import unittest
from typing import Any

from fogfun import Reject
from fogfun._values.wire import field, fields, varint
from statefun import StringType
from statefun.request_reply_pb2 import FromFunction, ToFunction, TypedValue
from statefun.utils import to_typed_value

from tests.calls.test_calls import on_thread
from tests.questions.test_questions import ASK, ORDER, SHOP, Shop
from tests.support import load

STOCK = ("shop/stock", "a")
BANK = ("fogfun/session", "shop/bank")
OF_TEXTS = ("list[int | Failed]", "list[str | Failed]")
# What the state keeps free for each answer that has yet to come.
RESERVED_BYTES = 40
AMPLE = 10_000

Sizes = tuple[int, int]
"""The most bytes of one state, and of all states of an id."""


class Node:
    """Calls the order, and keeps its states. Without `limits` it tells none, as Flink does."""

    def __init__(self, *edits: tuple[str, str], limits: Sizes | None = None) -> None:
        self.app = load(SHOP, *edits)
        self.limits = limits
        self.removes_rejection = True
        self.takes_carried_continuations = False
        self.states = {"note": to_typed_value(StringType, "a note"), "_questions": None, "_ended": None}
        self.tickets: list[str] = []
        self.notes: dict[int, Any] = {}
        self.unread: list[tuple[str, str]] = []

    def call(self, method: str, *args: Any) -> Any:
        return self.send("call", {"method": method, "args": args}, ORDER)

    def answer(self, number: int, caller: tuple[str, str] = STOCK, **content: Any) -> Any:
        return self.send("answer", {"ticket": self.tickets[number], **content}, caller)

    def send(self, kind: str, content: Any, caller: tuple[str, str]) -> Any:
        """Returns the result of the reply."""
        with contextlib.redirect_stderr(io.StringIO()):
            reply = on_thread(self.app, self.request(kind, content, caller))
        self.notes = dict(fields(reply))
        if 1000 in self.notes:
            raise Reject(dict(fields(self.notes[1000]))[2].decode())
        if 1005 in self.notes:
            note = dict(fields(self.notes[1005]))
            self.unread.append((note[2].decode(), note[3].decode()))
        result = FromFunction.FromString(reply).invocation_result
        self.states.update((it.state_name, it.state_value) for it in result.state_mutations)
        sent = [it.argument for it in (*result.outgoing_messages, *result.outgoing_egresses)]
        self.tickets += [content_of(it)["ticket"] for it in sent if it.typename == "fogfun.types/question"]
        return result

    def request(self, kind: str, content: Any, caller: tuple[str, str]) -> bytes:
        value = TypedValue(
            typename=f"fogfun.types/{kind}", has_value=True, value=json.dumps(content).encode()
        )
        batch = ToFunction.InvocationBatchRequest(
            target=address(*ORDER),
            state=[{"state_name": name, "state_value": it} for name, it in self.states.items()],
            invocations=[{"caller": address(*caller), "argument": value}],
        )
        extension = b"\x08\x01"
        if self.removes_rejection:
            extension += b"\x38\x01"
        if self.takes_carried_continuations:
            extension += b"\x40\x01"
        if self.limits:
            extension += b"\x20" + varint(self.limits[0]) + b"\x28" + varint(self.limits[1])
        return field(b"\xa2\x06", batch.SerializeToString() + field(b"\xc2\x3e", extension))

    def stored_bytes(self, name: str) -> int:
        return len(self.states[name].typename) + len(self.states[name].value)


def address(function: str, id: str) -> dict[str, str]:
    namespace, _, name = function.partition("/")
    return {"namespace": namespace, "type": name, "id": id}


def content_of(value: Any) -> Any:
    assert value.has_value
    return json.loads(value.value)


def log_of(result: Any) -> list[str]:
    return [StringType.serializer().deserialize(it.argument.value) for it in result.outgoing_egresses]


class Forms(unittest.TestCase):
    """A later version reads these messages, and the node reads some of them."""

    def test_a_question_to_an_object_has_a_timer_and_an_answer(self) -> None:
        effects = Shop().call(*ORDER, "place", 2, "x")
        timer = effects.delayed[0]
        ticket = timer[3]["ticket"]
        waits_for = 'shop/stock/a reserve(2), then reserved("x")'
        self.assertEqual(timer, (5, *ORDER, {"ticket": ticket, "waits_for": waits_for}))
        question = {"ticket": f"{ticket}.0", "call": {"method": "reserve", "args": [2]}}
        answer = {"ticket": f"{ticket}.0", "question": "reserve(2)", "value": 2}
        self.assertEqual(effects.messages, [(*STOCK, question), (*ORDER, answer)])
        self.assertEqual(effects.cancelled, [f"fogfun.question:{ticket}"])

    def test_a_question_to_a_service_tells_its_timeout_and_the_format_of_its_answer(self) -> None:
        for answer, format in [("bool | int | float | str", "text"), ("dict", "json"), ("bytes", "raw")]:
            node = Node(("answer=str", f"answer={answer!r}"))
            [sent] = node.call("pay").outgoing_egresses
            expected = {
                "ticket": node.tickets[0],
                "value": 990,
                "timeout_ms": 60_000,
                "answer_format": format,
            }
            self.assertEqual(content_of(sent.argument), expected)

    def test_a_continuation_that_fails_is_sent_with_all_its_answers(self) -> None:
        node = Node(("self.log(tag +", "self.log(1 / 0 +"))
        node.call("place_all", ["a"], "x")
        [sent] = node.answer(0, value=7).outgoing_messages
        then = {"method": "all_reserved", "args": ["x"]}
        continuation = content_of(sent.argument)
        self.assertEqual(continuation.pop("owner").keys(), {"name", "holds"})
        self.assertEqual(continuation, {"then": then, "answers": [{"value": 7}], "is_list": True})

    def test_a_timer_tells_briefly_what_it_waits_for(self) -> None:
        no_body = ('pay", int,', 'pay", method="GET",')
        for statement, expected in [
            ("self.ask(self.bank, timeout=5).then(self.paid)", "shop/bank, then paid()"),
            ("self.place_all(['a', 'b'])", 'shop/stock/a reserve(1) and 1 more, then all_reserved("")'),
            (
                "self.ask(self.place, 1, tag='x', timeout=5).then(self.reserved, 'y' * 300)",
                f'shop/order/o place(1, tag="x"), then reserved("{"y" * 190}…',
            ),
        ]:
            [timer] = Node((ASK, statement), no_body).call("place", 1).delayed_invocations
            self.assertEqual(content_of(timer.argument)["waits_for"], expected)


class Repeats(unittest.TestCase):
    def test_a_second_answer_does_not_replace_the_first(self) -> None:
        node = Node()
        node.call("place_all", ["a", "b"])
        node.answer(0, value=1)
        self.assertFalse(node.answer(0, value=9).state_mutations)
        self.assertEqual(log_of(node.answer(1, value=2)), ["1,2"])

    def test_a_second_answer_of_a_service_continues_nothing_and_is_counted(self) -> None:
        node = Node()
        node.call("pay")
        self.assertEqual(log_of(node.answer(0, BANK, status=200, body="paid")), ["'paid'"])
        self.assertEqual(log_of(node.answer(0, BANK, status=200, body="paid")), [])
        self.assertIn(b"the answer of shop/bank to a question arrived after", node.notes[1003])


class Limits(unittest.TestCase):
    def tightest(self, node: Node, awaited: int) -> list[tuple[Sizes, Sizes]]:
        """Returns the limits that just admit a node's states, each with those that have one byte less."""
        one = node.stored_bytes("_questions") + awaited * RESERVED_BYTES
        both = one + node.stored_bytes("note")
        return [((one, AMPLE), (one - 1, AMPLE)), ((AMPLE, both), (AMPLE, both - 1))]

    def asked(self, limits: Sizes | None = None) -> Node:
        node = Node(OF_TEXTS, limits=limits)
        node.call("place_all", ["a", "b"])
        return node

    def test_a_question_needs_room_for_a_failure_of_each_answer(self) -> None:
        for enough, too_little in self.tightest(self.asked(), awaited=2):
            self.assertEqual(len(self.asked(enough).tickets), 2)
            with self.assertRaisesRegex(Reject, "exceed the limits on its state by 1 bytes"):
                self.asked(too_little)

    def test_an_answer_is_kept_if_it_fits_and_else_is_a_failure_that_the_node_is_told(self) -> None:
        text = "x" * 100
        unlimited = self.asked()
        unlimited.answer(0, value=text)
        for enough, too_little in self.tightest(unlimited, awaited=1):
            node = self.asked(enough)
            node.answer(0, value=text)
            self.assertEqual((log_of(node.answer(1, value="b")), node.unread), ([f"{text},b"], []))
            node = self.asked(too_little)
            node.answer(0, value=text)
            [(asked, reason)] = node.unread
            self.assertRegex(f"{asked}: {reason}", "^shop/stock: the answer is 113 bytes long")
            self.assertEqual(log_of(node.answer(1, value="b")), [f"{reason},b"])
            self.assertEqual(node.stored_bytes("_questions"), 0)

    def test_the_node_is_told_the_service_whose_answer_was_not_read(self) -> None:
        twice = ("self.ask(self.bank,", "self.ask_all([self.bank] * 2,")
        node = Node(
            twice, ("answer: str | Failed", "answer: object"), ("=str)", "=int)"), limits=(400, AMPLE)
        )
        node.call("pay")
        node.answer(0, BANK, status=200, body="1" * 400)
        node.answer(1, BANK, status=200, body="soon")
        self.assertEqual([asked for asked, _ in node.unread], ["shop/bank"] * 2)

    def test_the_message_of_a_continuation_that_fails_loses_only_its_largest_answer(self) -> None:
        node = Node(OF_TEXTS, ("self.log(tag +", "self.log(1 / 0 +"), limits=(500, AMPLE))
        node.call("place_all", ["a", "b"])
        node.answer(1, value="b")
        [sent] = node.answer(0, value="a" * 500).outgoing_messages
        expected = [{"failure": "too large", "bytes": 513}, {"value": "b"}]
        self.assertEqual(content_of(sent.argument)["answers"], expected)


class Rejections(unittest.TestCase):
    def rejected(self, node: Node) -> Any:
        """Returns the message of a continuation that has rejected, and would succeed if it ran again."""
        node.app = load(SHOP, ('self.log(f"{tag}{self.note}{answer}")', "raise Reject('no' * 150)"))
        node.call("place", 2)
        [sent] = node.answer(-1, value=2).outgoing_messages
        node.app = load(SHOP)
        return content_of(sent.argument)

    def test_the_message_repeats_the_reason_until_the_node_removes_its_first_key(self) -> None:
        node = Node()
        message = self.rejected(node)
        with self.assertRaisesRegex(Reject, r"^fogfun.Reject: (no)+ \(.*in reserved"):
            node.send("continuation", message, ORDER)

        del message[next(iter(message))]
        self.assertEqual(log_of(node.send("continuation", message, ORDER)), ["a note2"])

    def test_an_older_node_can_still_retry_the_message(self) -> None:
        node = Node()
        message = self.rejected(node)
        node.removes_rejection = False
        self.assertEqual(log_of(node.send("continuation", message, ORDER)), ["a note2"])
        self.assertNotIn("rejection", self.rejected(node))

    def test_p10_an_answer_or_a_timeout_with_a_reason_closes_its_question_without_running(self) -> None:
        for kind in ("answer", "timeout"):
            node = Node()
            node.call("place", 2)
            ticket = node.tickets[-1] if kind == "answer" else node.tickets[-1].rpartition(".")[0]
            result = node.send(kind, {"rejection": "it has crashed", "ticket": ticket, "value": 2}, STOCK)
            self.assertEqual((log_of(result), list(content_of(node.states["_questions"]))), ([], ["failed"]))

            [sent] = result.outgoing_messages
            with self.assertRaisesRegex(Reject, "^it has crashed$"):
                node.send("continuation", content_of(sent.argument), ORDER)

    def test_a_long_reason_displaces_no_answer(self) -> None:
        message = self.rejected(Node(limits=(300, AMPLE)))
        self.assertEqual((message["rejection"], message["answers"]), ("Reject", [{"value": 2}]))
