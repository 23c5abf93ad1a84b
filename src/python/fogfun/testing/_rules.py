"""What the node refuses, for a `Harness`. Each check raises `ValueError`.

The command `fogfun` judges what depends on module.yaml. A harness without that file runs without the command,
so the limits of src/core/limits, src/core/remote/reply.rs and src/mqtt/topic.rs have copies here.
tests/system/functions/programs/agreement.py holds the harness and a node to the same cases.
"""

from __future__ import annotations

import re
import unicodedata
import warnings
from typing import Any

from statefun import Message
from statefun.kafka_egress_pb2 import KafkaProducerRecord

from .._calls.clients import CLIENT
from .._classes.parameters import REQUEST
from .._questions.selection import LIST_TYPE
from .._values.typed import KAFKA_RECORD, NOTHING_AT
from ._module import Module
from ._routing import default_topic

BODY_BYTES_MAX = 512 * 1024
"""The default of an endpoint's `payload_max_bytes`."""
VALUE_BYTES_MAX = 256 * 1024

_NAME_BYTES_MAX = 120
_ID_BYTES_MAX = 160
_STATE_NAME_BYTES_MAX = 64
_TYPENAME_BYTES_MAX = 1024
_STATES_MAX = 1024
_TOKEN_BYTES_MAX = 128
_DELAY_MS_MAX = 100 * 365 * 24 * 60 * 60 * 1000
_EFFECTS_BYTES_MAX = 4 * 1024 * 1024
_TOPIC_BYTES_MAX = 65_535
_TOPIC_SLASHES_MAX = 200
# About what the node counts for a message or record besides its value. A timer counts twice.
_EFFECT_BYTES = 136


def check_size(what: str, content: str | bytes, bytes_max: int) -> None:
    _check_count(what, len(content.encode() if isinstance(content, str) else content), bytes_max)


def check_reply(reply: bytes, bytes_max: int) -> None:
    if len(reply) > bytes_max:
        raise ValueError(
            f"for `payload_max_bytes`, the reply is {len(reply)} bytes long; the limit is {bytes_max}."
            " Split the work over several calls, so that each sends, stores and closes less, or raise that"
            " limit"
        )


def check_input(message: Message) -> None:
    _check_address(message.target_typename, message.target_id)
    check_size("a value", message.raw_value() or b"", VALUE_BYTES_MAX)


def check_specs(specs: list[Any]) -> None:
    if len(specs) > _STATES_MAX:
        raise ValueError(f"more than {_STATES_MAX} states of one function type")
    for spec in specs:
        check_size(f"the state name `{spec.name}`", spec.name, _STATE_NAME_BYTES_MAX)
        check_size(f"the type name of state `{spec.name}`", spec.type.typename, _TYPENAME_BYTES_MAX)
        if (spec.after_call or spec.after_write) and spec.duration <= 0:
            raise ValueError(f"state `{spec.name}` cannot expire after {spec.duration} ms")


def check_result(result: Any, module: Module | None) -> None:
    """Checks what makes the node discard all effects of a call."""
    timers = [sent for sent in result.delayed_invocations if not sent.is_cancellation_request]
    for sent in result.delayed_invocations:
        check_size("a cancellation token", sent.cancellation_token, _TOKEN_BYTES_MAX)
        if sent.is_cancellation_request and not sent.cancellation_token:
            raise ValueError("a cancellation token is empty")
        if not 0 <= sent.delay_in_ms <= _DELAY_MS_MAX:
            raise ValueError("a delay must be between 0 and 100 years")
    for sent in [*result.outgoing_messages, *timers]:
        function = f"{sent.target.namespace}/{sent.target.type}"
        _check_address(function, sent.target.id)
        if module and function not in (CLIENT, LIST_TYPE) and not module.endpoint(function):
            raise ValueError(f"unknown function type `{function}`: no endpoint in module.yaml serves it")
    for sent in result.outgoing_egresses:
        egress = f"{sent.egress_namespace}/{sent.egress_type}"
        _check_name(egress)
        if module and egress not in module.egresses:
            raise ValueError(f"unknown egress `{egress}`: module.yaml has {module.egresses}")
    sent_all = [*result.outgoing_messages, *timers, *result.outgoing_egresses]
    values = [("a value", sent.argument) for sent in sent_all]
    values += [(f"a value of state `{it.state_name}`", it.state_value) for it in result.state_mutations]
    total = _EFFECT_BYTES * (len(values) + len(result.delayed_invocations))
    for what, typed in values:
        size = len(typed.typename.encode()) + len(typed.value)
        _check_count(what, size, VALUE_BYTES_MAX)
        total += size
    _check_count("the sum of a call's effects", total, _EFFECTS_BYTES_MAX)


def check_total(states: dict[str, Any], mutations: Any, bytes_max: int) -> None:
    """Checks that the states of an id do not grow beyond the endpoint's `payload_max_bytes`."""
    after = {**states, **{mutation.state_name: mutation.state_value for mutation in mutations}}
    if _total_bytes(after) > _total_bytes(states):
        _check_count("for `payload_max_bytes`, the total of the states", _total_bytes(after), bytes_max)


def _total_bytes(states: dict[str, Any]) -> int:
    return sum(len(typed.typename.encode()) + len(typed.value) for typed in states.values())


def check_published(sender: tuple[str, str], sent: Any, module: Module | None) -> Any:
    """Checks what makes an egress turn one record into a dead letter. Returns what `Module.judge` does."""
    name, typed = f"{sent.egress_namespace}/{sent.egress_type}", sent.argument
    if not module:
        _check_topic(_named_topic(typed))
        return None
    if typed.typename == REQUEST and name not in module.http_egresses:
        raise ValueError("only an HTTP egress has named placeholders: send the plain value")
    return module.judge(sender, name, typed, _named_topic(typed) or default_topic(module, sender, name))


def _named_topic(typed: Any) -> str:
    if typed.typename == NOTHING_AT:
        return str(typed.value.decode())
    if typed.typename == KAFKA_RECORD:
        return str(KafkaProducerRecord.FromString(typed.value).topic)
    return ""


def warn_of_unused(egress: Any, value: Any) -> None:
    """`egress` is the description of an HTTP egress."""
    shapes = [egress["path"], *(shape for _, shape in egress["headers"])]
    if egress["method"] == "GET" and value not in (None, "", b"") and "{value}" not in " ".join(shapes):
        unused = f"a GET has no body, so the value for `{egress['id']}` goes nowhere: use placeholders"
        warnings.warn(unused, stacklevel=2)


def _check_count(what: str, size: int, bytes_max: int) -> None:
    if size > bytes_max:
        raise ValueError(f"{what} is {size} bytes long; the limit is {bytes_max}")


def _check_address(function: str, id: str) -> None:
    _check_name(function)
    check_size(f"the id `{id[:40]}…`", id, _ID_BYTES_MAX)


def _check_name(name: str) -> None:
    check_size(f"the name `{name[:40]}…`", name, _NAME_BYTES_MAX)
    if not re.fullmatch("[^/]+/[^/]+", name):
        raise ValueError(f"`{name}` is not of the form `namespace/name`")


def _check_topic(topic: str) -> None:
    check_size("a topic", topic, _TOPIC_BYTES_MAX)
    if "+" in topic or "#" in topic:
        raise ValueError(f"the topic `{topic}` has a wildcard, `+` or `#`")
    if topic.count("/") > _TOPIC_SLASHES_MAX:
        raise ValueError(f"a topic may have at most {_TOPIC_SLASHES_MAX} slashes")
    for code in map(ord, topic):
        if unicodedata.category(chr(code)) == "Cc" or 0xFDD0 <= code <= 0xFDEF or code & 0xFFFE == 0xFFFE:
            raise ValueError(f"a topic must not contain the control character or non-character U+{code:04X}")
