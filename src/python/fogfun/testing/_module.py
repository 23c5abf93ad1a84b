"""What a `Harness` knows of module.yaml. The command `fogfun` reads the file, as the node would."""

from __future__ import annotations

import base64
import inspect
import itertools
import os
import re
import sys
import warnings
from datetime import datetime
from pathlib import Path
from typing import Any, Callable, cast

from statefun import StatefulFunctions

from .._application.app import App, classes_of, settings_of
from .._application.wiring import wiring
from .._classes.topics import match_topic
from .._serving.batch import bound_functions
from .._values.typed import Value
from .._values.zones import Zone, in_zone
from ._pipe import shared_pipe

_SHOWN_CHARACTERS_MAX = 300
_HARNESS_NUMBERS = itertools.count()


class Module:
    def __init__(self, path: str | os.PathLike[str], app: App | None = None) -> None:
        documents = wiring(app, _main_file(app).name) if app else ""
        variables = _missing_variables(app) if app else ()
        self._version = (os.getpid(), os.path.abspath(path), os.stat(path).st_mtime_ns, documents, variables)
        self._pipe = shared_pipe(*self._version)
        described = self._pipe.description
        self._endpoints = {endpoint["functions"]: endpoint for endpoint in described["endpoints"]}
        self._folder = Path(path).absolute().parent
        self._targets: list[str] = described.get("targets", [])
        self.all_schedules: list[Any] = described.get("schedules", [])
        self.zone = read_zone(described.get("timeZone"))
        self.kafka_topics = {entry["topic"] for entry in described.get("kafkaTopics", [])}
        self.topics = described["mqttTopics"] + described.get("kafkaTopics", [])
        self.egresses: list[str] = described["egresses"]
        self.mqtt_egresses = {egress["id"]: egress for egress in described["mqttEgresses"]}
        self.kafka_egresses = {egress["id"]: egress for egress in described.get("kafkaEgresses", [])}
        self.http_egresses = {egress["id"]: egress for egress in described.get("httpEgresses", [])}
        self.asked_functions: list[str] = described.get("askedFunctions", [])

    @classmethod
    def beside(cls, functions: StatefulFunctions) -> Module | None:
        """Finds the module.yaml that serves these functions: beside their file, or in a folder above it."""
        if isinstance(functions, App):
            file = _main_file(functions)
            module_yaml = file.with_name("module.yaml")
            is_named = module_yaml.is_file() and _names_app(module_yaml, file.name)
            return cls(module_yaml if is_named else file, functions)
        bound = bound_functions(functions)
        path = next((path for function in bound.values() for path in _modules_above(function.fun)), None)
        # Only its own binary knows the functions of an application in Rust.
        if path is None or path.with_name("Cargo.toml").exists():
            return None
        try:
            module = cls(path)
            if any(map(module.endpoint, bound)):
                return module
            reason = f"no endpoint serves {', '.join(bound)}"
        except (OSError, ValueError) as error:
            reason = str(error)
        warnings.warn(f"the harness checks nothing against {path}: {reason}", stacklevel=4)
        return None

    def endpoint(self, function: str) -> Any:
        return self._endpoints.get(function) or self._endpoints.get(function.partition("/")[0] + "/*")

    def check_targets(self, functions: StatefulFunctions) -> None:
        """Refuses a target that `functions` lacks, if they are those of the file that its `program` runs."""
        for target in self._targets:
            endpoint = self.endpoint(target)
            file = self._folder / endpoint["server"].split()[-1] if endpoint else None
            if file and target not in bound_functions(functions) and _is_global_of(file, functions):
                bound = ", ".join(sorted(bound_functions(functions)))
                raise LookupError(f"module.yaml has the target {target}, but {file.name} binds only {bound}")

    def schedules(self, name: str) -> list[Any]:
        named = [schedule for schedule in self.all_schedules if schedule["name"] == name]
        if not named:
            names = [schedule["name"] for schedule in self.all_schedules]
            raise ValueError(f"unknown schedule `{name}`: module.yaml has {names}")
        return named

    def ticks(self, schedule: int, after_ms: int, until_ms: int) -> tuple[list[tuple[int, str]], int]:
        """Returns the first ticks of a schedule in a span, and the time up to which they are complete.

        Each is a Unix time and its text. The node's own code computes them.
        """
        described = shared_pipe(*self._version, "--ticks", f"{after_ms}..{until_ms}").description
        found = described["schedules"][schedule]
        return [(time_ms, text) for time_ms, text in found["ticks"]], found["ticksUntil"]

    def decode(
        self, entry: int, record: dict[str, Any], payload: bytes
    ) -> tuple[str | None, Value, Any] | None:
        """Returns the id, the value and the message id that an entry of `topics` makes of a record.

        Kafka's record has no id. Returns `None` if the entry ignores the record.
        """
        request = {**record, "entry": entry, "payload": base64.b64encode(payload).decode()}
        answer = self._pipe.ask({"decode": request})
        if answer is None:
            return None
        value = Value(answer["typename"], True, base64.b64decode(answer["value"]))
        return answer["id"], value, answer.get("messageId")

    def new_memory_of_ids(self) -> Callable[[int, Any], str | None]:
        """Returns a function that remembers a message id at a time, and says why its record does not count.

        It raises `ValueError` where a node would raise an alarm. It keeps its process through a `reload`.
        """
        harness = next(_HARNESS_NUMBERS)

        def remember(now_ms: int, message_id: Any) -> str | None:
            request = {"harness": harness, "now_ms": now_ms, **message_id}
            return cast("str | None", self._pipe.ask({"remember": request}))

        return remember

    def judge(self, sender: tuple[str, str], egress: str, typed: Any, topic: str = "") -> Any:
        """Returns the record of an MQTT egress, with the `entries` of `topics` that get it.

        Raises `ValueError`, which names `topic`, if the egress would make a dead letter of this value.
        """
        value = base64.b64encode(typed.value).decode() if typed.has_value else None
        sent = {"function": sender[0], "id": sender[1], "typename": typed.typename, "value": value}
        try:
            return self._pipe.ask({"judge": {"egress": egress, **sent}})
        except ValueError as error:
            to = f" to `{topic[:_SHOWN_CHARACTERS_MAX]}`" if topic else ""
            refusal = f"the egress `{egress}` cannot send the value{to}: {error}"
            # A node refuses an id such as `../a` in a URL, but released tests expect no error for it.
            if egress not in self.http_egresses or not _has_inner_dot_segment(sender[1]):
                raise ValueError(refusal) from None
            warnings.warn(refusal, stacklevel=2)
            return None

    def answer_list(self, question: bytes, objects: dict[str, dict[str, Any]]) -> bytes:
        """Returns the answer to the question for a list. `objects` has the states of each id of its class."""
        encoded = {
            id: {name: [it.typename, base64.b64encode(it.value).decode()] for name, it in states.items()}
            for id, states in objects.items()
        }
        answer: str = self._pipe.ask({"list": {"question": question.decode(), "objects": encoded}})
        return answer.encode()

    def captures(self, function: str, topic: str) -> dict[str, str]:
        patterns = [known["topic"] for known in self.topics if function in known["targets"]]
        for pattern in patterns:
            captures = match_topic(pattern, topic)
            if captures is not None:
                return captures
        raise ValueError(f"no ingress sends the topic `{topic}` to `{function}`; it gets {patterns}")


def read_zone(described: Any) -> Zone | None:
    return Zone(described["name"], base64.b64decode(described["rules"])) if described else None


def in_zone_of(schedule: Any, time: datetime) -> datetime:
    """Converts a time to the zone of a schedule. A naive time is meant in that zone."""
    # The command names only the file if it has no built-in rules for the zone.
    name = (schedule["zoneFile"] or "").partition("/zoneinfo/")[2]
    zone = read_zone(schedule.get("timeZone")) or (Zone(name, b"") if name else None)
    try:
        return in_zone(time, zone)
    except (KeyError, RuntimeError):
        warnings.warn(f"this Python has no time zone {name}; the tick uses the system's", stacklevel=3)
        return in_zone(time, None)


def _missing_variables(app: App) -> tuple[tuple[str, str], ...]:
    """A test needs no secret URL, so the harness supplies a value for such a variable."""
    outputs = (output for members in classes_of(app).values() for output in members.outputs)
    return tuple(pair for output in outputs for pair in output.missing_variable().items())


def _main_file(app: App) -> Path:
    """An `app.py` may import its `App` from another file."""
    main = Path(getattr(sys.modules.get("app"), "__file__", None) or settings_of(app).place.file)
    return main if _is_global_of(main, app) else Path(settings_of(app).place.file)


def _names_app(module_yaml: Path, file: str) -> bool:
    words = re.findall(r"[\w.-]+", module_yaml.read_text(errors="replace"))
    return "fogfun.python.v1" in words and file in words


def _is_global_of(file: Path, functions: StatefulFunctions) -> bool:
    names = getattr(sys.modules.get(file.stem), "__dict__", {})
    is_that_file = Path(names.get("__file__") or "").resolve() == file.resolve()
    return is_that_file and any(named is functions for named in names.values())


def _has_inner_dot_segment(id: str) -> bool:
    segments = re.split(r"[/\\]", id)
    return len(segments) > 1 and ("." in segments or ".." in segments)


def _modules_above(code: Any) -> list[Path]:
    file = getattr(inspect.unwrap(code), "__globals__", {}).get("__file__")
    paths = [folder / "module.yaml" for folder in Path(file).absolute().parents] if file else []
    return [path for path in paths if path.is_file()]
