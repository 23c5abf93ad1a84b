"""An application: the classes of one program, and the settings that they share."""

from __future__ import annotations

from functools import partial
from typing import Any, Literal, Mapping, NamedTuple

from statefun import StatefulFunctions
from statefun.storage import make_address_storage_spec

from .._calls.context import ENDED
from .._classes.declarations import Place, timedelta_as_text
from .._classes.members import Members
from .._classes.outputs import FunctionEgress
from .._serving.batch import BoundClass, bound_functions
from .dispatch import Dispatcher
from .endings import finish_ending


class App(StatefulFunctions):
    """`name` is the namespace of the function types. `@app.bind` adds a function of StateFun's SDK.

    `zone` is a time zone such as `"Europe/Berlin"`. Schedules by the sun need `latitude` and `longitude`.
    Methods with `@on_request` are served at `port`. `retry` has the keys of an endpoint's `retry`.
    `ingress` is the id of the MQTT ingress, with which a converted application keeps its queued records.
    `processes` is the number of processes that run the classes, or `"cores"` for one on each core.
    """

    def __init__(
        self,
        name: str,
        *,
        zone: str | None = None,
        latitude: float | None = None,
        longitude: float | None = None,
        port: int = 8090,
        retry: Mapping[str, Any] | None = None,
        ingress: str | None = None,
        processes: int | Literal["cores"] | None = None,
    ) -> None:
        super().__init__()
        self.name = name
        ingress = ingress if ingress and "/" in ingress else f"{name}/{ingress or 'mqtt'}"
        position = {"latitude": latitude, "longitude": longitude}
        retry = retry and {key: timedelta_as_text(value) for key, value in retry.items()}
        self._settings = Settings(Place(), zone, position, port, retry, processes, ingress)
        self._classes: dict[str, Members] = {}
        self._function_outputs: dict[str, FunctionEgress] = {}


class Settings(NamedTuple):
    place: Place
    zone: str | None
    position: dict[str, float | None]
    port: int
    retry: Mapping[str, Any] | None
    processes: int | str | None
    ingress: str


def settings_of(app: App) -> Settings:
    return app._settings


def classes_of(app: App) -> dict[str, Members]:
    """The keys are the function types."""
    return app._classes


def function_outputs_of(app: App) -> dict[str, FunctionEgress]:
    """The keys are the function types as which the program serves the functions of these outputs."""
    return app._function_outputs


def add_class(app: App, dispatcher: Dispatcher) -> None:
    members = dispatcher.members
    if members.typename in bound_functions(app):
        raise members.place.error(f'{members.typename} exists already: give this class `name="…"`')
    if members.typename.count("/") != 1:
        raise members.place.error("the name of an application or a class must not contain a slash")
    app._classes[members.typename] = members
    specs: list[Any] = dispatcher.specs
    storage = make_address_storage_spec(specs)
    handle: Any = dispatcher.handle
    bound = BoundClass(handle, storage, members.is_async)
    bound.forget = partial(finish_ending, members)
    bound.object_states = storage.names - {ENDED}
    bound_functions(app)[members.typename] = bound
    for output in members.outputs:
        if isinstance(output, FunctionEgress):
            _add_function_output(app, output)


def _add_function_output(app: App, output: FunctionEgress) -> None:
    """Outputs with the same function share one egress, so that its calls never overlap."""
    for other in app._function_outputs.values():
        if other.receiver == output.receiver:
            return
        if other.receiver.function == output.receiver.function:
            raise output.place.error(
                f"the output at {other.place} has this function too, but another type, `answer`, `refused`"
                " or `name`: make them equal, or write a function for each"
            )
    if output.function_type in bound_functions(app):
        raise output.place.error(f'another function has the name {output.id} too: add `name="…"` here')

    app._function_outputs[output.function_type] = output
    handle: Any = output.handler()
    bound_functions(app)[output.function_type] = BoundClass(handle, make_address_storage_spec([]), False)
