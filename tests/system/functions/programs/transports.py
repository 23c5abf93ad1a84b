"""Runs random requests in frames and as StateFun's protocol has them, and compares their effects.

The node's code makes the frames. It reads each request behind its length from this program's output, where
the length 0 ends a frame. This program's input is the socket for the frames and their replies.
"""

from __future__ import annotations

import random
import socket
import struct
import sys
from typing import Any

import fogfun
from fogfun._calls.errors import explain
from fogfun._calls.headers import encode_headers
from fogfun._serving.batch import Handler, wait_on_thread
from fogfun._serving.frames import Link
from fogfun._values.wire import field, fields
from statefun.request_reply_pb2 import FromFunction, ToFunction
from tests.values.test_wire import NAMES, act, any_request, bound

RESULT = 100
# Only a frame tells the time, so only its reply says how that went on.
TIMES = 1002
OWN_FIELD = b"\xc2\x3e"
EXTENSIONS = [b"", b"\x08\x01", b"\x08\x01\x12\x03UTC\x1a\x04UTC0"]


def request(chance: random.Random) -> bytes:
    batch = ToFunction.FromString(any_request(chance)).invocation
    for invocation in batch.invocations:
        if chance.random() < 0.5:
            invocation.MergeFromString(field(OWN_FIELD, encode_headers([("topic", chance.choice(NAMES))])))
    return field(b"\xa2\x06", batch.SerializeToString() + field(OWN_FIELD, chance.choice(EXTENSIONS)))


def handler(seed: int) -> Handler:
    chance = random.Random(seed)

    def function(context: Any, message: Any) -> None:
        fogfun.send_egress(context, "a/seen", repr([message.encoded_headers, message.time_zone is None]))
        act(chance, context, message)
        if chance.random() < 0.1:
            raise chance.choice([ValueError, fogfun.Reject])("as drawn")

    return Handler(bound(function))


def effects(reply: bytes) -> Any:
    """Protobuf merges the results, and the last mutation of a state counts."""
    decoded = FromFunction.FromString(reply)
    result = decoded.invocation_result
    kinds = [result.outgoing_messages, result.delayed_invocations, result.outgoing_egresses]
    return (
        {mutation.state_name: mutation.SerializeToString() for mutation in result.state_mutations},
        [[effect.SerializeToString() for effect in kind] for kind in kinds],
        [(number, content) for number, content in fields(reply) if number not in (RESULT, TIMES)],
    )


def over_http(serving: Handler, encoded: bytes) -> Any:
    try:
        return effects(serving.handle_sync(encoded, lambda: False))
    except (ValueError, fogfun.Reject) as error:
        return explain(error)[0]


def compare(seed: int, node: socket.socket) -> None:
    chance = random.Random(seed)
    requests = [request(chance) for _ in range(chance.randint(1, 5))]
    for encoded in [*requests, b""]:
        sys.stdout.buffer.write(struct.pack("<I", len(encoded)) + encoded)
    sys.stdout.buffer.flush()
    link = Link(node, handler(seed))
    for number, call in link.receive().items():
        next(link.answer(number, call, wait_on_thread).__await__(), None)
    found = [effects(reply[13:]) if reply[:1] == b"R" else reply[13:].decode() for reply in link._replies]
    serving = handler(seed)
    assert found == [over_http(serving, encoded) for encoded in requests], f"seed {seed}"
    link.flush()


if __name__ == "__main__":
    first, count = map(int, sys.argv[1:])
    with socket.socket(fileno=0) as connection:
        for each in range(first, first + count):
            compare(each, connection)
