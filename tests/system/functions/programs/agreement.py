"""Cases in which the harness and a node must agree. A case is the id of `home/case`, and runs at `start`.

As a program this file serves the cases. With `harness`, `ticks` or `kafka` it prints what the node must do.
"""

import asyncio
import json
import sys
from datetime import date, timedelta
from decimal import Decimal

import fogfun
from fogfun import send, send_after, send_egress
from fogfun.testing import Harness
from statefun import (
    IntType,
    StatefulFunctions,
    ValueSpec,
    egress_message_builder,
    kafka_egress_message,
    simple_type,
)

KIB = 1024
OWN = simple_type("home/own", bytes, bytes)
# The limit of a value includes the name of its type.
LARGEST = bytes(256 * KIB - len(fogfun.BYTES.typename))


def say(context, text):
    send_egress(context, "home/said", text)


def echo(context, text, seconds=None, token=""):
    if seconds is None:
        send(context, "home/echo", context.address.id, text)
    else:
        send_after(context, seconds, "home/echo", context.address.id, text, token)


def timers(context):
    echo(context, "replaced", 0.001, "one")
    echo(context, "cancelled", 0.001, "two")
    echo(context, "last", 0.05, "one")
    context.cancel_delayed_message("two")


def expiry(context):
    context.storage.brief = context.storage.kept = 1
    send_after(context, 0.05, "home/case", context.address.id, "states")


def foreign_token(context):
    echo(context, "never", 3600, "held")
    send(context, "home/thief", context.address.id, None)


def undone(context):
    context.storage.kept = 1
    say(context, "never")
    send_egress(context, "home/nowhere", 1)


def not_undone(context):
    context.storage.kept = 1
    send_egress(context, "home/number", "text")


def timer_in_the_past(context):
    yesterday = fogfun.now(context) - timedelta(days=1)
    fogfun.send_at(context, yesterday, "home/echo", context.address.id, "late")


async def awaited(context):
    await asyncio.sleep(0.001)
    say(context, "awaited")


def yielding(context):
    yield 1


def reject(context):
    context.storage.kept = 1
    raise fogfun.Reject("implausible")


def out(egress, value, topic=None):
    return lambda c: send_egress(c, f"home/{egress}", value, topic)


def to(function, id="x", value=None):
    return lambda c: send(c, function, id, value)


def store(name, value):
    return lambda c: setattr(c.storage, name, value)


# Each case: what it does, and what it says.
ACCEPTED = {
    "messages": (lambda c: [echo(c, text) for text in "abc"], ["a", "b", "c"]),
    "timers": (timers, ["last"]),
    "expiry": (expiry, ["None 1"]),
    "timer-in-the-past": (timer_in_the_past, ["late"]),
    "awaited": (awaited, ["awaited"]),
    "date": (lambda c: say(c, date(2027, 3, 1)), ["2027-03-01"]),
    "decimal": (out("number", Decimal("0.25")), []),
    "state": (store("kept", 1), []),
    "longest-id": (to("home/sink", "ä" * 80), []),
    "longest-token": (lambda c: echo(c, "fired", 0, "t" * 128), ["fired"]),
    "largest-message": (to("home/sink", value=LARGEST), []),
    "largest-state": (store("blob", LARGEST), []),
    "many-effects": (lambda c: [c.cancel_delayed_message("t") for _ in range(10_000)], []),
    "reply": (to("fogfun/http", "gone"), []),
    "number": (out("number", 1), []),
    "no-number": (out("number", None), []),
    "infinite-text": (out("text", float("inf")), []),
    "bytes-as-json": (out("json", b"[1]"), []),
    "own-type": (lambda c: c.send_egress(egress_message_builder("home/raw", b"\xff", OWN)), []),
    "own-topic": (out("bare", b"\xff\0\0\0", "ä b/" * 200), []),
    "kafka-number": (out("kafka-number", 1), []),
    "kafka-tombstone": (out("kafka-number", None), []),
    "kafka-packed": (lambda c: c.send_egress(kafka_egress_message("home/kafka-number", "t", 7)), []),
    "kafka-own-topic": (out("kafka-bare", 1, "A.1_-" + "a" * 244), []),
}

# Each case: what it does, and words that both errors contain.
REFUSED = {
    "exception": (lambda c: 1 / 0, "division by zero"),
    "rejection": (reject, "implausible"),
    "yield": (yielding, "has `yield`"),
    "state-date": (store("kept", date(2027, 3, 1)), "date.fromisoformat"),
    "target-unknown": (to("other/echo"), "unknown function type `other/echo`"),
    "target-unbound": (lambda c: send(c, "home/ecko", c.address.id, 1), "has no function home/ecko"),
    "target-three-parts": (to("home/a/b"), "not of the form"),
    "target-long": (to("home/" + "a" * 116), "120"),
    "timer-target": (lambda c: send_after(c, 1, "other/echo", "x", 1), "unknown function type"),
    "id-long": (to("home/sink", "ä" * 80 + "a"), "160"),
    "id-number": (to("home/sink", 7), "not a string"),
    "message-large": (to("home/sink", value=LARGEST + b"x"), "262145 bytes"),
    "record-large": (out("raw", LARGEST + b"x"), "262145 bytes"),
    "state-large": (store("blob", LARGEST + b"x"), "state `blob` is 262145 bytes long"),
    "reply-large": (lambda c: [out("raw", LARGEST)(c) for _ in range(3)], "524288"),
    "effects-many": (lambda c: [c.cancel_delayed_message("t") for _ in range(40_000)], "4194304"),
    "state-name": (lambda c: send(c, "home/long-name", c.address.id, 1), "64"),
    "state-life": (lambda c: send(c, "home/no-life", c.address.id, 1), "cannot expire after -1000 ms"),
    "delay-negative": (lambda c: echo(c, "never", -1), "delay"),
    "delay-long": (lambda c: echo(c, "never", timedelta(days=36_501)), "100 years"),
    "token-long": (lambda c: echo(c, "never", 1, "t" * 129), "129 bytes"),
    "token-empty": (lambda c: c.cancel_delayed_message(""), "token is empty"),
    "token-foreign": (foreign_token, "`held`"),
    "egress-unknown": (undone, "unknown egress `home/nowhere`"),
    "egress-ingress": (out("in", 1), "unknown egress"),
    "text-as-number": (not_undone, "not a finite number"),
    "bool-as-number": (out("number", True), "not a finite number"),
    "list-as-number": (out("number", [1]), "not a finite number"),
    "nan-as-json": (out("json", float("nan")), "not a finite number"),
    "bytes-not-json": (out("json", b"NaN"), "is not JSON"),
    "bytes-not-text": (out("text", b"\xff"), "not UTF-8"),
    "packed-number": (lambda c: c.send_egress(kafka_egress_message("home/text", "t", 7)), "is binary"),
    "packed-type": (lambda c: c.send_egress(kafka_egress_message("home/text", "t", 7, IntType)), "is binary"),
    "topic-missing": (out("bare", 1), "names a topic"),
    "topic-wildcard": (out("bare", None, "a/#"), "`#`"),
    "topic-of-id+": (out("text", 1), "`+`"),
    "topic-control": (out("bare", 1, "a\n"), "U+000A"),
    "topic-deep": (out("bare", 1, "/" * 201), "200 slashes"),
    "topic-long": (out("bare", 1, "a" * 65_536), "65535"),
    "kafka-text-as-number": (out("kafka-number", "text"), "not a finite number"),
    "kafka-topic-missing": (out("kafka-bare", 1), "names a topic"),
    "kafka-topic-slash": (out("kafka-bare", 1, "a/b"), "`a/b` is not a Kafka topic"),
    "kafka-topic-dots": (out("kafka-bare", None, ".."), "`..` is not a Kafka topic"),
    "kafka-topic-long": (out("kafka-bare", 1, "a" * 250), "1 to 249"),
}

# Each schedule: the ids that get its tick after two cases. Only the case `state` leaves a state.
TICKS = {"one": ["fixed"], "all": ["state"], "unknown": None}

functions = StatefulFunctions()
BRIEF = ValueSpec("brief", IntType, expire_after_write=timedelta(milliseconds=1))


@functions.bind("home/case", specs=[BRIEF, ValueSpec("kept", IntType), ValueSpec("blob", fogfun.BYTES)])
def case(context, message):
    command = fogfun.value(message)
    if tick := fogfun.tick(message):
        offset = fogfun.record(message).time.strftime("%z")
        say(context, f"{tick.schedule} {tick.time:%z} {offset} {tick.missed}")
    elif command == "start":
        return {**ACCEPTED, **REFUSED}[context.address.id][0](context)
    elif command == "states":
        say(context, f"{context.storage.brief} {context.storage.kept}")
    else:
        send(context, "fogfun/http", context.caller.id, str(context.storage.kept))


def ignore(context, message):
    pass


functions.register("home/sink", ignore)
functions.register("home/echo", lambda context, message: say(context, fogfun.value(message)))
functions.register("home/thief", lambda context, message: echo(context, "never", 1, "held"))
functions.register("home/long-name", ignore, [ValueSpec("s" * 65, IntType)])
functions.register("home/no-life", ignore, [ValueSpec("s", IntType, expire_after_call=timedelta(seconds=-1))])


def in_harness(name):
    harness, said, error = Harness(functions), [], ""
    try:
        sent = harness.send("home/case", name, "start").egress + harness.advance(60).egress
        said = [text for egress, text in sent if egress == "home/said"]
    except Exception as raised:
        error = str(raised)
    words = REFUSED[name][1] if name in REFUSED else None
    assert words in error if words else (error, said) == ("", ACCEPTED[name][1]), (name, error, said)
    kept = harness.send("home/case", name, "kept", caller=("fogfun/http", "client")).messages[0][2]
    return {"name": name, "error": words, "said": said, "kept": kept}


def kafka_record_in_harness():
    harness = Harness(functions)
    assert harness.send("home/echo", "x", "hello", topic="words").egress == [("home/said", "hello")]
    try:
        harness.send("home/sink", "x", "hello", topic="words")
    except ValueError as error:
        return str(error)


def ticks_in_harness():
    harness = Harness(functions)
    for name in ["state", "number"]:
        harness.send("home/case", name, "start")
    said = []
    for name, ids in TICKS.items():
        try:
            texts = [text for _, text in harness.tick(name).egress]
        except ValueError as error:
            assert ids is None and "unknown schedule" in str(error), error
            continue
        assert texts == [f"{name} +0530 +0530 0"] * len(ids), texts
        said += [(f"said/{id}", text) for id, text in zip(ids, texts)]
    return said


if __name__ == "__main__":
    if sys.argv[1:] == ["harness"]:
        print(json.dumps([in_harness(name) for name in [*ACCEPTED, *REFUSED]]))
    elif sys.argv[1:] == ["ticks"]:
        print(json.dumps(ticks_in_harness()))
    elif sys.argv[1:] == ["kafka"]:
        print(json.dumps(kafka_record_in_harness()))
    else:
        fogfun.serve(functions)
