"""Writes an application's wiring as documents of module.yaml.

The text is the same on every board. A comment names the Python line of each part, for the node's errors.
"""

from __future__ import annotations

import json
import re
from typing import Any, Callable, Iterator, List, Mapping, Tuple

from .._classes.declarations import Place
from .._classes.inputs import Kind, Mark
from .._classes.members import Members
from .._classes.methods import Method
from .._classes.topics import placeholders
from .._serving.batch import bound_functions
from .._values.states import JSON_TYPE
from .._values.typed import BYTES
from .app import App, classes_of, settings_of

_Entries = List[Tuple[Any, Place]]


def wiring(app: App, file: str) -> str:
    """`file` is the name by which the node starts the program."""
    egresses = _egresses(app, _sources(app))
    return "---\n".join([*_settings(app, file), *_ingresses(app), *egresses])


def _settings(app: App, file: str) -> Iterator[str]:
    settings = settings_of(app)
    program = ["python3", "-m", "fogfun", file]
    keys = {"program": program, "processes": settings.processes, "retry": settings.retry}
    others = [name for name in bound_functions(app) if not name.startswith(f"{app.name}/")]
    for functions in [f"{app.name}/*", *others]:
        yield _document("io.statefun.endpoints.v2/http", {"functions": functions, **keys}, settings.place)
    if settings.zone:
        yield _document("fogfun.time.v1/settings", {"timeZone": settings.zone}, settings.place)


def _ingresses(app: App) -> Iterator[str]:
    settings = settings_of(app)
    place = settings.place
    _entries(app, "message", _check_message)
    _entries(app, "forget", _check_last_method)
    yield from _mqtt_ingresses(app, _entries(app, "topic", _topic))
    if topics := _entries(app, "kafka", _kafka_topic):
        kafka = {"id": f"{app.name}/kafka", "address": "${KAFKA:-localhost:9092}"}
        yield _document("io.statefun.kafka.v1/ingress", kafka, place) + _list("topics", _merged(topics))
    if schedules := _entries(app, "schedule", _schedule):
        spec: dict[str, Any] = {"id": f"{app.name}/schedules", **settings.position}
        yield _document("fogfun.schedule.v1/ingress", spec, place) + _list("schedules", schedules)
    if methods := _entries(app, "request", _request):
        targets = sorted({path.rpartition("/")[0] for path, _ in methods})
        spec = {"id": f"{app.name}/http", "port": settings.port, "targets": targets}
        spec["rawMethods"] = _raw_methods(app) or None
        yield _document("fogfun.http.v1/ingress", spec, place) + _list("methods", methods)


def _raw_methods(app: App) -> list[str]:
    """Returns the methods for requests that get a body as it was sent."""
    return [
        f"{members.typename}/{method.name}"
        for members in classes_of(app).values()
        for method in members.methods.values()
        if method.is_request and method.reader.takes_bytes
    ]


def _mqtt_ingresses(app: App, topics: _Entries) -> Iterator[str]:
    """Each broker has one ingress."""
    by_broker: dict[str | None, _Entries] = {}
    for entry, place in topics:
        by_broker.setdefault(entry.pop("broker"), []).append((entry, place))
    for broker, entries in by_broker.items():
        spec = {"id": f"{app.name}/{broker}" if broker else settings_of(app).ingress, "broker": broker}
        place = entries[0][1] if broker else settings_of(app).place
        with_keys = {**spec, "methodKeys": _method_keys(app) or None}
        yield _document("fogfun.mqtt.v1/ingress", with_keys, place) + _list("topics", entries)


def _method_keys(app: App) -> dict[str, list[str]]:
    """Returns the keys that each method with a message id takes, by which the node recognises a copy."""
    return {
        f"{members.typename}/{method.name}": keys
        for members in classes_of(app).values()
        for method in members.methods.values()
        if any(mark.keys.get("messageId") for mark in method.marked("topic"))
        and (keys := method.reader.taken_keys) is not None
    }


def _egresses(app: App, sources: Mapping[str, Mapping[str, Any]]) -> Iterator[str]:
    """Equal outputs share an egress."""
    written: dict[str, Any] = {}
    bool_topics = _bool_topics(app)
    for output in (output for members in classes_of(app).values() for output in members.outputs if output.to):
        first = written.setdefault(output.id, output)
        if first is output:
            kind, spec = output.document(bool_topics)
            if kind == "fogfun.mqtt.v1/egress":
                spec.update(sources.get(output.id, {}))
            yield _document(kind, spec, output.place)
        elif first.document(bool_topics) != output.document(bool_topics):
            raise output.place.error(
                f"this output differs from the one at {first.place}, but both would be the egress"
                f' {output.id}: make them equal, or give one `Output` a `name="…"`'
            )


def _sources(app: App) -> dict[str, dict[str, Any]]:
    """Returns the keys that tell the node whether an egress serves an output or only fields, by its id."""
    sources: dict[str, dict[str, Any]] = {}
    for members in classes_of(app).values():
        of_fields = {field.output for field in members.fields.values()}
        for output in members.outputs:
            source = sources.setdefault(output.id, {"source": "field"})
            if output not in of_fields:
                source["source"] = "output"
            if output.has_keywords_in_topic():
                source["sourceTopic"] = output.to
    return sources


def _bool_topics(app: App) -> set[str]:
    """Returns the MQTT topics whose methods all take the payload as a bool."""
    methods = (method for members in classes_of(app).values() for method in members.methods.values())
    readers = [(mark.keys["topic"], it.reader) for it in methods for mark in it.marked("topic")]
    return {topic for topic, _ in readers} - {topic for topic, reader in readers if not reader.takes_bool}


def _entries(app: App, kind: Kind, entry: Callable[[Members, Method, Mark], Any]) -> _Entries:
    entries = []
    for members in classes_of(app).values():
        for method in members.methods.values():
            for mark in method.marked(kind):
                try:
                    entries.append((entry(members, method, mark), mark.place))
                except TypeError as error:
                    raise mark.place.error(f"{method.title}: {error}") from None
    return entries


def _topic(members: Members, method: Method, mark: Mark) -> dict[str, Any]:
    id = mark.keys["id"] or _default_id(members, placeholders(mark.keys["topic"]))
    format = "json" if "{/" in id else method.reader.format
    if mark.keys.get("messageId"):
        method.reader.check_fits_message_id()
        format = "json"
    if format == "number" and method.reader.takes_none:
        # As a number, `null` would not reach the method.
        format = "text"
    decoding = _decoding(format, is_exact=method.reader.takes_int)
    return {**mark.keys, "id": id, **decoding, "targets": [members.typename], "method": method.name}


def _kafka_topic(members: Members, method: Method, mark: Mark) -> dict[str, Any]:
    decoding = _decoding(method.reader.format, is_exact=method.reader.takes_int)
    return {**mark.keys, **decoding, "targets": [members.typename]}


def _decoding(format: str, *, is_exact: bool) -> dict[str, Any]:
    if format == "number" and is_exact:
        return {"format": format, "valueType": JSON_TYPE}
    return {"format": format, "valueType": BYTES.typename if format == "raw" else None}


def _merged(entries: _Entries) -> _Entries:
    """A Kafka ingress has one entry for each topic."""
    merged: dict[str, tuple[Any, Place]] = {}
    for entry, place in entries:
        first, first_place = merged.setdefault(entry["topic"], (entry, place))
        if entry["format"] != first["format"]:
            raise place.error(f"{first_place} reads this topic as {first['format']}: use the same type here")
        first["valueType"] = first["valueType"] or entry["valueType"]
        if entry["ignoreTombstones"]:
            first["ignoreTombstones"] = True
        first["targets"] = list(dict.fromkeys(first["targets"] + entry["targets"]))
    return list(merged.values())


def _default_id(members: Members, captures: list[str]) -> str:
    if "id" in captures:
        return "{id}"
    if members.id:
        return members.id
    if len(captures) == 1:
        return f"{{{captures[0]}}}"
    raise TypeError(
        "the topic does not say which object gets the record:"
        ' write `{id}` in it, or give `on` or the class an `id="…"`'
    )


def _schedule(members: Members, method: Method, mark: Mark) -> dict[str, Any]:
    for parameter in method.parameters:
        if parameter.name not in method.tick_parameters and parameter.default is parameter.empty:
            raise TypeError(
                f"a schedule cannot fill `{parameter.name}`: give it a default or the type `Tick`"
            )
    id = mark.keys["id"] or members.id
    if id == "all" and members.id != "all":
        raise TypeError(
            'to call all objects, leave out `id="all"`. For the one object of that name, move it to the class'
        )
    if not id and not members.fields and not members.windows:
        raise TypeError('a class without fields has no objects to call: give it an `id="…"`')
    route = {"targets": [members.typename], "id": id, "ids": None if id else "all"}
    return {"name": method.name, **mark.keys, **route}


def _request(members: Members, method: Method, _mark: Mark) -> str:
    # A reader checks the parameters.
    _ = method.reader
    return f"{members.typename}/{method.name}"


def _check_message(members: Members, method: Method, _mark: Mark) -> None:
    _ = method.reader
    if any(other.marked("message") for other in members.methods.values() if other is not method):
        raise TypeError("only one method of a class can have `@on_message`")


def _check_last_method(members: Members, method: Method, _mark: Mark) -> None:
    if method is not members.last_method:
        raise TypeError("only one method of a class can have `@on_forget`")
    if any(it.default is it.empty for it in method.parameters):
        raise TypeError("`@on_forget` passes no argument: read the fields of `self`")
    if any(mark.kind not in ("forget", "stored") for mark in method.marks):
        raise TypeError("a method with `@on_forget` can have no other input: let that one call `forget()`")


def _document(kind: str, spec: Mapping[str, Any], place: Place) -> str:
    keys = (f"  {key}: {_flow(value)}\n" for key, value in spec.items() if value is not None)
    return f"kind: {kind}  # {place}\nspec:\n{''.join(keys)}"


def _list(key: str, entries: _Entries) -> str:
    return f"  {key}:\n" + "".join(f"    - {_flow(entry)}  # {place}\n" for entry, place in entries)


def _flow(value: Any) -> str:
    """Writes a value in one line of YAML."""
    if isinstance(value, Mapping):
        pairs = (f"{_flow(key)}: {_flow(item)}" for key, item in value.items() if item is not None)
        return "{" + ", ".join(pairs) + "}"
    if isinstance(value, (list, tuple)):
        return "[" + ", ".join(map(_flow, value)) + "]"
    if isinstance(value, str) and re.fullmatch(r"(?!null$|true$|false$)[a-z][\w./-]*", value):
        return value
    return json.dumps(value, ensure_ascii=False)
