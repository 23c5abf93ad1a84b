"""Routes a record by its topic for a `Harness`, as an ingress does, and finds the topic of a result."""

from __future__ import annotations

import base64
import re
from datetime import datetime
from functools import cached_property
from typing import Any, Iterator, NamedTuple, Sequence, Tuple

from .._classes.deliveries import Delivery
from .._classes.topics import match_topic
from .._values.plain import message_json, to_plain
from ._module import Module


class Published(Tuple[str, Any]):
    """A result. It equals the pair of its topic and its value, whatever its time is."""

    topic: str
    """For an HTTP egress, which has no topics, this is the id of the egress."""
    value: Any
    """If the topic has a placeholder besides `{id}`, this is the payload's text."""
    typed_value: Any
    """The value as a bool, a number, a text, bytes, a list or a dictionary, whatever the topic is."""
    time: datetime
    broker: str | None
    """The name of the egress's broker, if that has one."""
    parameters: dict[str, Any]
    """What fills the named placeholders of a web service's URL and headers."""

    # Unlike a `property`, this lets the harness assign the attribute.
    @cached_property
    def delivery(self) -> Delivery[Any]:
        """What the function of the output would get. Its key is unique within the harness."""
        raise AttributeError(
            f"`{self.topic}` has no `delivery`, because it does not go to a function: select the entries by"
            " their `topic`"
        )


class RoutedRecord(NamedTuple):
    targets: list[tuple[str, str]]
    captures: dict[str, str]
    method: str | None
    value: Any
    message_id: Any


def published(
    module: Module | None, sender: tuple[str, str], egress: str, value: Any, time: datetime
) -> Published:
    """`value` is a pair of topic and payload if the function has named a topic."""
    topic, value = value if isinstance(value, tuple) else ("", value)
    known = _with_topics(module, egress)
    topic = topic or default_topic(module, sender, egress) or egress
    result = Published((topic, value))
    result.topic = topic
    result.value = value
    result.typed_value = value
    result.time = time
    result.broker = known.get("broker") if known else None
    result.parameters = {}
    return result


def default_topic(module: Module | None, sender: tuple[str, str], egress: str) -> str:
    """Returns the topic that the egress gives a result of `sender`, or an empty text if it has none."""
    known = _with_topics(module, egress)
    return _filled(known["topic"], sender) if known and known["topic"] else ""


def _with_topics(module: Module | None, egress: str) -> Any:
    return module and (module.mqtt_egresses.get(egress) or module.kafka_egresses.get(egress))


def _filled(topic: str, sender: tuple[str, str]) -> str:
    namespace, _, name = sender[0].partition("/")
    caller = {"namespace": namespace, "type": name, "id": sender[1]}
    return re.sub(r"\{caller\.(\w+)\}", lambda found: caller[found[1]], topic)


class Incoming(NamedTuple):
    topic: str
    payload: Any
    key: str | None
    retained: bool
    queued: bool
    properties: Sequence[tuple[str, str]]
    qos: int = 2


def entries_for(module: Module, topic: str, broker: str | None) -> list[int]:
    """Returns the positions of the module's topics that get a test's record. There must be one."""
    matching = [
        at for at, entry in enumerate(module.topics) if match_topic(entry["topic"], topic) is not None
    ]
    if not matching:
        filters = [entry["topic"] for entry in module.topics]
        raise ValueError(f"no ingress subscribes to `{topic}`; the application has {filters}")
    brokers = [module.topics[position].get("broker") for position in matching]
    if broker not in brokers:
        raise ValueError(f"`{topic}` comes from another broker: pass `broker={brokers[0]!r}`")
    return [position for position, its_broker in zip(matching, brokers) if its_broker == broker]


def returning(result: Any) -> Incoming:
    """Returns a result, as `Module.judge` describes it, as the record that a subscriber gets."""
    payload = base64.b64decode(result["payload"])
    return Incoming(
        result["topic"],
        payload,
        None,
        retained=False,
        queued=False,
        properties=result["properties"],
        qos=result["qos"],
    )


def route(module: Module, record: Incoming, entries: list[int]) -> Iterator[RoutedRecord]:
    """Raises `ValueError` if the ingress would make a dead letter."""
    payload = _to_bytes(record.payload)
    properties = [(name, _to_bytes(text).decode(errors="replace")) for name, text in record.properties]
    envelope = {"topic": record.topic, "retained": bool(record.retained), "queued": record.queued}
    for position in entries:
        decoded = module.decode(position, {**envelope, "qos": record.qos, "properties": properties}, payload)
        if decoded is None:
            continue

        id, value, message_id = decoded
        entry = module.topics[position]
        captures = match_topic(entry["topic"], record.topic) or {}
        targets = [(function, _key(record) if id is None else id) for function in entry["targets"]]
        yield RoutedRecord(targets, captures, entry.get("method"), value, message_id)


def _key(record: Incoming) -> str:
    if not record.key:
        raise ValueError(f"a record on the Kafka topic `{record.topic}` needs a `key`")
    return record.key


def _to_bytes(payload: Any) -> bytes:
    plain = to_plain(payload)
    if plain is None or isinstance(plain, str):
        return (plain or "").encode()
    return bytes(plain) if isinstance(plain, (bytes, bytearray)) else message_json(plain)
