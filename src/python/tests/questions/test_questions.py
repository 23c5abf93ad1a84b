"""Questions between objects. P1 to P9 are the schedules of docs/internals/protocols/questions.md."""

from __future__ import annotations

import json
import random
import unittest
from typing import Any

from fogfun import Failed, Output, Reject
from fogfun._values.typed import LazyMessage, Value
from fogfun.testing import Effects, Harness

from tests.support import DOOR, load

SHOP = """from fogfun import *
app = App("shop")
class Stock(Function, app=app):
    taken: int = 0
    log = Output("stock/{id}", str)
    def reserve(self, count: int) -> int:
        self.taken += count
        self.log("reserved")
        self.after(100).reserve(0)
        if count > 9:
            raise Reject("too many")
        return self.taken
class Order(Function, app=app):
    note: str = ""
    bank = Output("https://bank.example/pay", int, answer=str)
    log = Output("order/{id}", str)
    def place(self, count: int, tag: str = ""):
        self.ask(Stock.of("a").reserve, count, timeout=5).then(self.reserved, tag)
    def reserved(self, answer: int | Failed, tag: str):
        self.log(f"{tag}{self.note}{answer}")
    def pay(self):
        self.ask(self.bank, 990, timeout=60).then(self.paid)
    def paid(self, answer: str | Failed):
        self.log(repr(answer))
    def place_all(self, ids: list[str], tag: str = ""):
        self.ask_all([Stock.of(id).reserve for id in ids], 1, timeout=5).then(self.all_reserved, tag)
    def all_reserved(self, answers: list[int | Failed], tag: str):
        self.log(tag + ",".join(map(str, answers)))
"""
ORDER = ("shop/order", "o")
TIMED_OUT = "the timeout has passed"


def logged(effects: Effects) -> list[str]:
    return [value for topic, value in effects.published if topic.startswith("order/")]


class Shop(Harness):
    """Lets a test choose the order of messages and timers."""

    def __init__(self, *edits: tuple[str, str]) -> None:
        super().__init__(load(SHOP, *edits))

    def begin(self, method: str, *args: Any) -> Effects:
        """Calls the order, and delivers nothing."""
        call = self._classes[ORDER[0]].methods[method].encode_call(args, {})
        return self._call(LazyMessage(*ORDER, call), ORDER)

    def step(self, index: int = 0) -> Effects:
        return self._pass_on(*self._waiting.pop(index))

    def timeouts(self) -> list[Any]:
        return self._clock.set_by(ORDER[0])

    def fire(self, timer: Any) -> Effects:
        self._clock.remove(timer)
        return self._pass_on(timer.message, timer.sender)

    def open(self) -> dict[str, Any]:
        """The open questions, without the entry that counts failed continuations."""
        entries = json.loads(self.state(*ORDER, "_questions") or "{}")
        return {ticket: question for ticket, question in entries.items() if ticket != "failed"}


class Schedules(unittest.TestCase):
    def test_an_answer_sees_the_present_fields_and_leaves_nothing_behind(self) -> None:
        shop = Shop()
        shop.begin("place", 2, "x")
        shop.set_state(*ORDER, "note", " later ")
        self.assertEqual(logged(shop.deliver()), ["x later 2"])
        self.assertEqual((shop.state(*ORDER, "_questions"), shop.timeouts()), (None, []))

    def test_p1_an_answer_after_the_timeout_is_dropped(self) -> None:
        shop = Shop()
        shop.begin("place", 2)
        self.assertEqual(logged(shop.fire(*shop.timeouts())), [TIMED_OUT])
        late = shop.deliver()
        self.assertEqual(logged(late), [])
        self.assertRegex(*late.skipped, r"shop/stock/a to reserve\(2\) arrived after its timeout")

    def test_p1_a_late_answer_is_not_taken_for_that_of_the_next_question(self) -> None:
        shop = Shop()
        shop.begin("place", 2)
        late = shop._waiting.pop()
        shop.advance(5)
        shop._waiting.append(late)
        shop.begin("place", 2)
        self.assertEqual(logged(shop.deliver()), ["4"])

    def test_p2_a_timer_that_fires_although_it_was_cancelled_does_nothing(self) -> None:
        shop = Shop()
        shop.begin("place", 2)
        [timer] = shop.timeouts()
        shop.advance(1)
        shop.begin("place", 2)
        self.assertEqual(logged(shop.fire(timer)), [])
        self.assertEqual(logged(shop.deliver()), ["4"])

    def test_p3_a_rejection_is_undone_and_no_dead_letter(self) -> None:
        shop = Shop(("{answer}", "{answer!r}"))
        shop.call("shop/stock", "a", "reserve", 1)
        effects = shop.call(*ORDER, "place", 10)
        self.assertEqual(effects.published, [("order/o", repr(Failed("too many", rejected=True)))])
        self.assertEqual((shop.state("shop/stock", "a", "taken"), effects.delayed[1:]), (1, []))

    def test_p4_a_continuation_that_fails_keeps_its_answer(self) -> None:
        for error in ["1 / 0", "raise Reject('no')"]:
            fails = 'self.log(f"{tag}{self.note}{answer}")'
            shop = Shop((fails, f"self.note = 'undone'; {fails}; {error}"))
            shop.begin("place", 2)
            self.assertEqual(logged(shop.step()) + logged(shop.step()), [])
            self.assertEqual((shop.open(), shop.timeouts()), ({}, []))
            dead_letter = shop._waiting[0]
            with self.assertRaises((ZeroDivisionError, Reject)):
                shop.step()
            shop.reload(load(SHOP))
            shop._waiting.append(dead_letter)
            self.assertEqual(logged(shop.advance(10)), ["2"])

    def test_p5_stored_names_cover_an_edit(self) -> None:
        shop = Shop()
        shop.begin("place", 2, "x")
        renames = [
            (".reserved,", ".held,"),
            ("def reserved", "@stored(name='reserved')\n    def held"),
            (".reserve", ".take"),
            ("def reserve(", "@stored(name='reserve')\n    def take("),
            ("int | Failed, tag: str", "float | Failed, tag: str, more: int = 0"),
        ]
        shop.reload(load(SHOP, *renames))
        self.assertEqual(logged(shop.deliver()), ["x2.0"])

    def test_p5_a_continuation_that_no_longer_fits_waits_as_a_dead_letter(self) -> None:
        for edit, expected in [
            (("reserved", "held"), "Order has no method `reserved`"),
            (("answer: int |", "answer: str |"), "answer does not fit Order.reserved.*retry the dead letter"),
            (("Failed, tag: str", "Failed, tag: str, more: int"), "no longer fits Order.reserved"),
        ]:
            shop = Shop()
            shop.begin("place", 2)
            shop.reload(load(SHOP, edit))
            shop.step(), shop.step()
            dead_letter = shop._waiting[0]
            with self.assertRaisesRegex(Reject, expected):
                shop.step()
            shop.reload(load(SHOP))
            shop._waiting.append(dead_letter)
            self.assertEqual(logged(shop.advance(10)), ["2"])

    def test_p6_a_question_times_out_although_its_egress_is_gone(self) -> None:
        shop = Shop()
        shop.call(*ORDER, "pay")
        shop._clock.remove(*shop._clock.set_by("fogfun/session"))
        self.assertEqual(logged(shop.advance(61)), [])
        self.assertEqual(logged(shop.advance(1)), [repr(Failed(TIMED_OUT))])

    def test_p7_only_a_function_can_send_what_looks_like_an_answer(self) -> None:
        shop = Shop()
        shop.begin("place", 2)
        content = json.dumps({"ticket": f"{next(iter(shop.open()))}.0", "value": 7}).encode()
        message = LazyMessage(*ORDER, Value("fogfun.types/answer", True, content))
        for caller in [None, ("fogfun/http", "client")]:
            with self.assertRaises(Reject):
                shop._call(message, caller)
        self.assertEqual(logged(shop.deliver()), ["2"])

    def test_p8_an_answer_without_room_is_a_failure_that_names_its_size(self) -> None:
        shop = Shop(
            ("count: int) -> int", "count: int) -> str"),
            ("return self.taken", "return 'x' * 10_000"),
            ("list[int | Failed]", "list[str | Failed]"),
            ("map(str, answers)", "'ok' if it else it.reason[:30] for it in answers"),
        )
        [line] = logged(shop.call(*ORDER, "place_all", [str(number) for number in range(900)]))
        fates = line.split(",")
        self.assertEqual(set(fates), {"ok", "the answer is 10013 bytes long"})
        self.assertEqual((len(fates), fates.count("ok"), shop.open(), shop.timeouts()), (900, 23, {}, []))

    def test_p8_a_continuation_that_fails_fits_its_message(self) -> None:
        shop = Shop(
            ("count: int) -> int", "count: int) -> str"),
            ("return self.taken", "return 'x' * 100_000"),
            ("list[int | Failed]", "list[str | Failed]"),
            ('self.log(tag + ",".join(map(str, answers)))', "raise ValueError(sum(map(bool, answers)))"),
        )
        with self.assertRaisesRegex(ValueError, "^2$"):
            shop.call(*ORDER, "place_all", ["a", "b", "c"])
        self.assertEqual((shop.open(), shop.timeouts()), ({}, []))

    def test_p8_a_question_is_refused_if_the_state_has_no_room_for_its_failures(self) -> None:
        with self.assertRaisesRegex(Reject, "exceed the limits on its state"):
            Shop().begin("place_all", ["a"] * 1000, "x" * 230_000)

    def test_p9_a_continuation_that_rejects_runs_again_only_as_a_retried_dead_letter(self) -> None:
        logs = 'self.log(f"{tag}{self.note}{answer}")'
        edits = [
            (logs, f"if not self.note: raise TooEarly\n        {logs}"),
            ("app =", "class TooEarly(Reject): pass\napp ="),
        ]
        for form in ["    def ", "    async def "]:
            shop = Shop(*edits, ("    def ", form))
            shop.begin("place", 2)
            shop.step(), shop.step()
            shop.set_state(*ORDER, "note", "later ")

            [dead_letter] = shop._waiting
            with self.assertRaises(Reject) as caught:
                shop.step()
            self.assertEqual(type(caught.exception).__name__, "TooEarly")
            self.assertEqual((shop.open(), shop.timeouts()), ({}, []))

            shop._waiting.append(dead_letter)
            self.assertEqual(logged(shop.deliver()), ["later 2"])

    def test_questions_that_an_earlier_version_has_stored_go_on(self) -> None:
        shop = Shop()
        tricky = '\t\n"x": {},'
        for tag in ["1", tricky, "3"]:
            shop.begin("place", 1, tag)
        shop.set_state(*ORDER, "_questions", json.dumps(shop.open()).encode())
        shop.step(1), shop.step(2)
        self.assertEqual([it["then"]["args"] for it in shop.open().values()], [["1"], ["3"]])
        self.assertEqual(logged(shop.deliver()), ["12", "33"])

    def test_ask_all_keeps_the_answers_that_have_come_in_time(self) -> None:
        shop = Shop()
        shop.call("shop/stock", "b", "reserve", 4)
        shop.begin("place_all", ["a", "b", "c"])
        shop.step(1), shop.step(2)
        self.assertEqual(logged(shop.fire(*shop.timeouts())), [f"{TIMED_OUT},5,{TIMED_OUT}"])
        self.assertEqual(len(shop.deliver().skipped), 2)

    def test_each_question_is_continued_once_in_any_order_of_events(self) -> None:
        shop = Shop()
        for seed in range(30):
            choose = random.Random(seed)
            tags = [f"{number}:" for number in range(8)]
            to_ask, timers, continued = tags[:], {}, []
            while to_ask or timers or shop._waiting:
                event = choose.randrange(6)
                if event == 0 and to_ask:
                    question = choose.choice([("place", 1), ("place", 10), ("place_all", ["a", "b", "a"])])
                    shop.begin(*question, to_ask.pop())
                    timers.update((timer.number, timer) for timer in shop.timeouts())
                    shop._clock.now_ms += choose.randrange(2)
                elif event == 1 and timers:
                    continued += logged(shop.fire(timers.pop(choose.choice(list(timers)))))
                elif shop._waiting:
                    continued += logged(shop.step(choose.randrange(len(shop._waiting))))
            self.assertEqual(sorted(text[:2] for text in continued), tags, seed)
            self.assertEqual(shop.open(), {})


class Forms(unittest.TestCase):
    def test_async_methods_ask_and_answer(self) -> None:
        shop = Shop(("    def ", "    async def "))
        self.assertEqual(logged(shop.call(*ORDER, "place", 2)), ["2"])
        self.assertEqual(logged(shop.call(*ORDER, "place", 10)), ["too many"])
        self.assertEqual(shop.state("shop/stock", "a", "taken"), 2)

    def test_an_object_can_ask_itself_and_pass_an_answer_on(self) -> None:
        relay = """def relay(self, count: int):
        return self.ask(Stock.of("a").reserve, count, timeout=3).then(self.relayed)
    def relayed(self, answer: int | Failed):
        return answer and answer * 100
    def pay("""
        shop = Shop(('Stock.of("a").reserve', "self.relay"), ("def pay(", relay))
        self.assertEqual(logged(shop.call(*ORDER, "place", 2)), ["200"])
        self.assertEqual(logged(shop.call(*ORDER, "place", 10)), ["too many"])

    def test_a_failed_that_is_returned_to_an_http_client_is_an_error_without_its_words(self) -> None:
        asking = """@on_request
    def buy(self):
        return self.ask(self.bank, 1, timeout=3).then(self.bought)
    def bought(self, answer: str | Failed):
        return answer
    def pay("""
        shop = Shop(("def pay(", asking))
        shop.request("/shop/order/o/buy")
        effects = shop.answer("bank", Failed("refused", True, 400, "internals"))
        self.assertEqual([(type, value) for type, _, value in effects.messages], [("fogfun/http", b"final")])

    def test_a_reject_in_a_continuation_does_not_claim_to_have_undone_the_asked_method(self) -> None:
        relay = """def relay(self, count: int):
        return self.ask(Stock.of("a").reserve, count, timeout=3).then(self.relayed)
    def relayed(self, answer: int | Failed):
        raise Reject("no")
    def pay("""
        shop = Shop(('Stock.of("a").reserve', "self.relay"), ("def pay(", relay), ("{answer}", "{answer!r}"))
        self.assertEqual(logged(shop.call(*ORDER, "place", 2)), [repr(Failed("no", rejected=False))])

    def test_only_a_continuation_that_makes_its_own_failed_can_claim_no_effect(self) -> None:
        relay = """def relay(self, count: int):
        return self.ask(Stock.of("a").reserve, count, timeout=3).then(self.relayed)
    def relayed(self, answer: int | Failed):
        return RESULT
    def pay("""
        for result, rejected in [("answer", False), ("Failed(answer.reason, rejected=True)", True)]:
            edits = [('Stock.of("a").reserve', "self.relay"), ("def pay(", relay), ("{answer}", "{answer!r}")]
            shop = Shop(*edits, ("RESULT", result))
            self.assertEqual(logged(shop.call(*ORDER, "place", 10)), [repr(Failed("too many", rejected))])

    def test_the_open_questions_of_an_id_have_a_bound(self) -> None:
        shop = Shop()
        shop.begin("place_all", ["a"] * 1000)
        with self.assertRaisesRegex(Reject, "1001 answers; the limit is 1000. Ask fewer"):
            shop.begin("place", 1)

    def test_a_class_that_never_asks_has_no_further_state(self) -> None:
        own = ("def still_open", "def ask(self): pass\n    def still_open")
        words = ("def still_open", "def log(self, job: FailedJob): job.ask()\n    def still_open")
        for app in [load(DOOR), load(DOOR, own), load(DOOR, words, ("app =", "FailedJob = int\napp ="))]:
            self.assertEqual([it.name for it in app._functions["home/door"].storage_spec.specs], ["count"])

    def test_each_type_that_admits_a_failure_makes_a_continuation(self) -> None:
        others = [("str | Failed", "str"), ("list[int | Failed]", "list[int]")]
        aliases = ("class Stock", "from typing import Any\nEarly = 'int | Failed'\nclass Stock")
        for hint in ["Any", "object", "Early", "Defined_later"]:
            source = SHOP + "Defined_later = Early"
            shop = Harness(load(source, *others, aliases, ("answer: int | Failed", f"answer: {hint}")))
            self.assertEqual(logged(shop.call(*ORDER, "place", 2)), ["2"], hint)

    def test_an_egress_of_a_subclass_of_output_has_that_class(self) -> None:
        class Own(Output[str]):
            pass

        self.assertIsInstance(Own.egress("shop/bank", str), Own)

    def test_the_harness_names_the_open_questions(self) -> None:
        shop = Shop()
        shop.call(*ORDER, "pay")
        with self.assertRaisesRegex(LookupError, "o asks shop/bank"):
            shop.answer("bank", "ok", id="other")
        self.assertEqual(logged(shop.answer("shop/bank", "ok", id="o")), ["'ok'"])
        self.assertEqual(logged(shop.advance(100)), [])


ASK = 'self.ask(Stock.of("a").reserve, count, timeout=5).then(self.reserved, tag)'


class Mistakes(unittest.TestCase):
    def test_the_call_that_asks_wrongly_names_the_remedy(self) -> None:
        for old, new, expected in [
            (".then(self.reserved, tag)", "", ":18: a question needs a continuation: add `.then"),
            (", count, timeout=5", ", count", "missing .* 'timeout'"),
            (".reserve, count,", ".reserve(count),", "name the method without calling it"),
            (".reserve, count", ".resreve, count", "has no method `resreve`"),
            ("self.reserved, tag", "lambda answer: None", "without parentheses"),
            ("self.reserved, tag", "self.reserved(tag)", r"reserved\(\) missing"),
            ("self.reserved, tag", "self.all_reserved, tag", r"must take `answers: … \| Failed`"),
            ("answer: int | Failed", "answer: int", "a question can fail"),
            (" | Failed", "", r"no continuation: add a method with `answer: … \| Failed`"),
        ]:
            with self.subTest(new), self.assertRaisesRegex((TypeError, AttributeError), expected):
                Shop((old, new)).call(*ORDER, "place", 1)

    def test_what_only_a_call_shows_says_how_to_ask(self) -> None:
        for statement, expected in [
            ("question = self.ask(self.pay, timeout=5)", ":18: a question needs a continuation"),
            ("if self.ask(self.pay, timeout=5): pass", "name its method with `.then"),
            ("self.ask(self.pay, timeout=0).then(self.paid)", "above zero"),
            ("self.ask(self.after(1).pay, timeout=5).then(self.paid)", "a timer cannot be asked"),
            ("self.ask(self.log, 'x', timeout=5).then(self.paid)", "`answer=TYPE`"),
            ("self.ask(self.bank, timeout=5).then(self.paid)", "has one value"),
            ("self.ask(self.bank, 'x', timeout=5).then(self.paid)", "must be a whole number"),
            ("self.ask(self.pay, timeout=5).then(Order.of('b').paid)", "a method of `self`"),
            ("self.ask(self.pay, 1, timeout=5).then(self.paid)", "do not fit Order.pay: too many"),
            ("self.bank(1)", r"write `self.ask\(self.bank"),
        ]:
            with self.subTest(statement), self.assertRaisesRegex((TypeError, ValueError), expected):
                Shop((ASK, statement)).call(*ORDER, "place", 1)
