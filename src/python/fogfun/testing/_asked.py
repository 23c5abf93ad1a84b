"""The web services and functions that a `Harness` asks, and what a node does with answers."""

from __future__ import annotations

import base64
import json
import re
from typing import Any

from statefun import Message

from .._classes.asked_functions import ANSWER_BYTES_MAX, encode_answer
from .._classes.outputs import AskedFunction, Egress
from .._codecs.outside import OutsideCodecs
from .._questions.answers import EGRESS
from .._questions.asking import ANSWER, CONTINUATION, TIMED_OUT, TOKEN_PREFIX
from .._questions.carried import encode_carried
from .._questions.failed import Failed
from .._values.plain import message_json
from .._values.typed import LazyMessage, Value
from .._values.zones import Zone
from ._clock import Address, Clock, Timer
from ._module import Module

# A text is matched too, so that these words stay as they are within it.
_TEXT_OR_NOT_FINITE = re.compile(rb'("(?:\\.|[^"\\])*")(\s*:)?|[+-]?(?:nan|infinity|inf)\b', re.IGNORECASE)


def take_question(clock: Clock, module: Module | None, asker: Address, sent: Any) -> None:
    """Checks a question. It waits as the timer of its own timeout."""
    egress = f"{sent.egress_namespace}/{sent.egress_type}"
    question = json.loads(sent.argument.value)
    if module:
        if egress not in module.asked_functions and not module.http_egresses.get(egress, {}).get("answers"):
            raise ValueError(f"`{egress}` gives no answers: it must be an HTTP egress with `answers: true`")
        module.judge(asker, egress, sent.argument)
    # The format rides along for `answer_question`.
    asked = {"ticket": question["ticket"], "answer_format": question.get("answer_format")}
    timeout = _answer(asker, {**asked, "failure": TIMED_OUT})
    clock.add(Timer(clock.now_ms + question["timeout_ms"], (EGRESS, egress), "", timeout))


def answer_question(
    clock: Clock, outputs: list[Egress], egress: str, id: str | None, answer: Any, zone: Zone | None
) -> tuple[Message, Address]:
    """Ends the oldest open question to an egress. Returns the message for its asker, and its sender."""
    waiting = clock.set_by(EGRESS)
    fitting = (it for it in waiting if egress in (it.sender[1], it.sender[1].partition("/")[2]))
    timer = next((it for it in fitting if id in (None, it.message.target_id)), None)
    if timer is None:
        others = [f"{it.message.target_id} asks {it.sender[1]}" for it in waiting]
        raise LookupError(f"no question waits for `{egress}`. The open ones are {others}")
    clock.remove(timer)
    asked = json.loads(timer.message.raw_value() or b"")
    function = next(
        (it for it in outputs if isinstance(it, AskedFunction) and it.id == timer.sender[1]), None
    )
    if function and not isinstance(answer, Failed):
        content = {"ticket": asked["ticket"], **_returned(function, answer, zone)}
    else:
        content = {"ticket": asked["ticket"], **_response(answer, asked["answer_format"])}
    return _answer((timer.message.target_typename, timer.message.target_id), content), timer.sender


def with_whole_ticket(clock: Clock, message: Message) -> Message:
    """Gives an answer with a short ticket its continuation back, from the timer of its question."""
    if message.value_typename() != ANSWER:
        return message
    answer = json.loads(message.raw_value() or b"")
    ticket, _, suffix = answer["ticket"].rpartition(".")
    timer = clock.find(message.target_id, TOKEN_PREFIX + ticket)
    if suffix != "0" or not timer or timer.message.value_typename() != CONTINUATION:
        return message

    question = json.loads(timer.message.raw_value() or b"")
    del question["ticket"]
    question["answers"] = [None]
    answer["ticket"] = f"{ticket}.{encode_carried(question)}"
    return _answer((message.target_typename, message.target_id), answer)


def _returned(function: AskedFunction, answer: Any, zone: Zone | None) -> dict[str, Any]:
    try:
        return {"body": encode_answer(function.answer_codec, answer, zone).decode()}
    except ValueError as error:
        return {"failure": str(error)}


def _response(answer: Any, format: str | None) -> dict[str, Any]:
    if isinstance(answer, Failed):
        return {
            "failure": answer.reason,
            "rejected": answer.rejected,
            "status": answer.status,
            "body": answer.body,
        }
    if answer is None or isinstance(answer, str):
        body = (answer or "").encode()
    else:
        body = answer if isinstance(answer, bytes) else message_json(OutsideCodecs({}).dump_any(answer))
    if format == "json":
        body = _corrected_json(body)
    if len(body) > ANSWER_BYTES_MAX:
        reason = f"the body of the answer has more than {ANSWER_BYTES_MAX} bytes: ask for less"
        return {"failure": reason, "status": 200}
    return {"status": 200, "base64": base64.b64encode(body).decode()}


def _corrected_json(body: bytes) -> bytes:
    """Reads invalid UTF-8 and NaN as the node does. A body that is still no JSON stays as it is."""
    corrected = _TEXT_OR_NOT_FINITE.sub(_corrected_part, re.sub(b"^\\xef\\xbb\\xbf", b"", body))
    try:
        json.loads(corrected.decode(errors="surrogateescape"))
    except ValueError:
        return body
    return corrected


def _corrected_part(found: re.Match[bytes]) -> bytes:
    if not found[1]:
        return b"null"
    if found[2]:
        return found[0]
    try:
        found[1].decode()
    except UnicodeDecodeError:
        return message_json(["not UTF-8", list(found[1][1:-1])])
    return found[1]


def _answer(asker: Address, content: dict[str, Any]) -> Message:
    return LazyMessage(*asker, Value(ANSWER, True, message_json(content)))
