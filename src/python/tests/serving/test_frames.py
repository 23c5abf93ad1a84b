"""Tests of calls in frames, on threads and on the event loop."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import io
import os
import pickle
import re
import socket
import struct
import sys
import threading
import time
import unittest
from typing import Any
from unittest import mock

import fogfun
from fogfun._serving.batch import Handler, wait_in_task
from fogfun._serving.frames import Link
from fogfun._serving.server import _serve_frames
from fogfun._values.wire import fields
from statefun import StatefulFunctions, ValueSpec

PATIENCE_SECONDS = 60
SECONDS = 1_000_000_000.5


def call(*texts: bytes) -> Any:
    messages = [(None, (fogfun.BYTES.typename, True, text), b"") for text in texts]
    return SECONDS, ("a", "f", "x"), {"last": None}, messages, b"\x08\x01"


def frame(calls: dict[int, Any], *abandoned: int, extra: tuple[int, ...] = ()) -> bytes:
    content = pickle.dumps((calls, abandoned, extra) if extra else (calls, abandoned), protocol=3)[2:]
    return b"\x80\x04\x95" + struct.pack("<Q", len(content)) + content


class OnTheLoop(unittest.TestCase):
    def setUp(self) -> None:
        self.may_go_on = threading.Event()
        self.threads: dict[bytes, int] = {}
        self.times: list[float] = []
        functions = StatefulFunctions()
        functions.register(
            "a/f", functools.partial(type(self).function, self), [ValueSpec("last", fogfun.BYTES)]
        )
        self.node, program = socket.socketpair()
        self.node.settimeout(PATIENCE_SECONDS)
        self.replies = self.node.makefile("rb")
        for cleanup in [self.node.close, self.replies.close, self.may_go_on.set]:
            self.addCleanup(cleanup)
        _serve_frames(program, Handler(functions))

    async def function(self, context: Any, message: Any) -> None:
        if message.raw_value() == b"wait":
            await asyncio.get_running_loop().run_in_executor(None, self.may_go_on.wait)
        self.note(context, message.raw_value())

    def note(self, context: Any, text: bytes) -> None:
        self.threads[text] = threading.get_ident()
        self.times.append(fogfun.now(context).timestamp())
        context.storage.last = text
        if text == b"send":
            fogfun.send_egress(context, "a/out", 1)
        if text == b"slow":
            time.sleep(0.11)
        if text == b"exit":
            sys.exit(3)

    def ask(self, sent: bytes, replies: int) -> dict[int, bytes]:
        """Returns the kind and the body of the next replies, by their numbers."""
        self.node.sendall(sent)
        found = {}
        for _ in range(replies):
            kind, length, number = struct.unpack("<cIQ", self.replies.read(13))
            found[number] = kind + self.replies.read(length)
        return found

    def test_a_call_that_waits_holds_up_none_before_or_behind_it_and_keeps_its_thread(self) -> None:
        calls = {1: call(b"a"), 2: call(b"before", b"wait", b"after"), 3: call(b"wait"), 4: call(b"b")}
        self.assertEqual(self.ask(frame(calls), 2).keys(), {1, 4})
        self.assertEqual(self.ask(frame({5: call(b"c")}), 1).keys(), {5})
        self.may_go_on.set()
        self.assertEqual(self.ask(b"", 2).keys(), {2, 3})
        self.assertEqual(self.threads[b"before"], self.threads[b"after"])

    def test_a_failure_concerns_only_its_call(self) -> None:
        with contextlib.redirect_stderr(io.StringIO()):
            found = self.ask(frame({1: call(b"exit"), 2: call(b"a")}), 2)
        self.assertRegex(found[1], rb"^ESystemExit: 3 \(test_frames.py")
        self.assertRegex(found[2], b"^R")

    def test_a_batch_that_the_node_has_given_up_ends(self) -> None:
        sent = frame({1: call(b"slow", b"skipped")}) + frame({2: call(b"slow", b"slow")}, 1)
        self.assertEqual(self.ask(sent, 1).keys(), {2})
        self.assertNotIn(b"skipped", self.threads)

    def test_a_call_begins_at_the_nodes_time_which_goes_on_within_the_batch(self) -> None:
        reply = self.ask(frame({1: call(b"a", b"b")}), 1)[1]
        self.assertEqual(self.times[0], SECONDS)
        self.assertTrue(SECONDS < self.times[1] < SECONDS + PATIENCE_SECONDS)
        elapsed_us = round((self.times[1] - SECONDS) * 1e6)
        self.assertEqual(fields(reply[1:])[-1], (1002, elapsed_us.to_bytes(8, "little")))

    def test_each_message_has_a_result_unless_that_repeats_a_large_state(self) -> None:
        found = self.ask(frame({1: call(b"a", b"b", b"c"), 2: call(b"a" * 300_000, b"b", b"c")}), 2)
        *results, _times = fields(found[1][1:])
        self.assertEqual([result[-1:] for _, result in results], [b"a", b"b", b"c"])
        self.assertEqual(fields(found[2][1:])[:-1], results[-1:])

    def test_the_result_of_a_message_has_all_its_effects(self) -> None:
        *results, _times = fields(self.ask(frame({1: call(b"send", b"a")}), 1)[1][1:])
        self.assertEqual([sorted(dict(fields(result))) for _, result in results], [[1, 4], [1]])


class OnThreads(OnTheLoop):
    def function(self, context: Any, message: Any) -> None:
        if message.raw_value() == b"wait":
            self.may_go_on.wait()
        self.note(context, message.raw_value())

    @mock.patch("fogfun._serving.threads._TICK_SECONDS", 2 * PATIENCE_SECONDS)
    def test_a_type_that_is_known_to_block_needs_no_watcher(self) -> None:
        self.ask(frame({1: call(b"slow"), 2: call(b"slow")}), 2)
        self.assertEqual(self.ask(frame({3: call(b"wait"), 4: call(b"a")}), 1).keys(), {4})


class ExtraCalls(OnThreads):
    """The node of these tests offers extra calls. The inherited tests hold for it too."""

    def setUp(self) -> None:
        with mock.patch.dict(os.environ, FOGFUN_EXTRA_CALLS="1"):
            super().setUp()

    def ask(self, sent: bytes, replies: int) -> dict[int, bytes]:
        found = super().ask(sent, replies)
        self.kinds = {number: reply[:1] for number, reply in found.items()}
        return {number: re.sub(b"^Q", b"R", reply) for number, reply in found.items()}

    def test_extra_calls_are_declined_after_a_large_reply(self) -> None:
        self.ask(frame({1: call(b"x" * 40_000), 2: call(b"behind"), 3: call(b"usual")}, extra=(1, 2)), 3)
        self.assertEqual([number for number, kind in self.kinds.items() if kind == b"D"], [2])

    def test_extra_calls_are_declined_while_another_call_blocks(self) -> None:
        self.ask(frame({1: call(b"wait"), 2: call(b"behind"), 3: call(b"usual")}, extra=(1, 2)), 2)
        self.assertEqual(self.kinds, {2: b"D", 3: b"R"})
        self.ask(frame({4: call(b"later"), 5: call(b"usual")}, extra=(4,)), 2)
        self.assertEqual(self.kinds, {4: b"D", 5: b"R"})
        self.assertEqual(self.threads.keys(), {b"usual"})

        self.may_go_on.set()
        self.assertEqual(self.ask(b"", 1).keys(), {1})
        for number in range(6, 1000):
            self.ask(frame({number: call(b"usual")}), 1)
            if self.kinds[number] == b"Q":
                return
        self.fail("the program asks for no extra calls again")


class Sending(unittest.TestCase):
    def test_half_of_a_full_frame_is_answered_before_the_other_half_runs(self) -> None:
        functions = StatefulFunctions()
        writes: list[int] = []
        connection = mock.Mock()
        functions.register("a/f", lambda _context, _message: writes.append(connection.sendall.call_count))
        link = Link(connection, Handler(functions))
        for number in range(24):
            asyncio.run(link.answer(number, call(b"a"), wait_in_task))
        self.assertEqual(writes, [0] * 12 + [1] * 12)

        writes.clear()
        link.extra.update(range(96))
        for number in range(96):
            asyncio.run(link.answer(number, call(b"a"), wait_in_task))
        self.assertEqual(writes, [2] * 48 + [3] * 48)


class Receiving(unittest.TestCase):
    def receive(self, *parts: bytes) -> Any:
        return Link(mock.Mock(recv=mock.Mock(side_effect=parts)), Handler(StatefulFunctions())).receive()

    def test_a_frame_may_be_split_anywhere(self) -> None:
        whole = frame({1: call(b"a")})
        for at in range(1, len(whole)):
            self.assertEqual(self.receive(whole[:at], whole[at:]), {1: call(b"a")})

    def test_a_frame_cannot_name_code(self) -> None:
        with self.assertRaisesRegex(pickle.UnpicklingError, "only plain values"):
            self.receive(frame({1: len}))
